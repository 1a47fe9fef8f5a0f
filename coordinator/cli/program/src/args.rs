//! The command line. Each flag is also an environment variable `SERIATIM_<FLAG>` and a key of the TOML file given by
//! `--config`; a flag wins over the environment, the environment over the file.

use crate::group::GroupArgs;
use crate::manual::{Completions, ManPages};
use crate::memory::{Budget, QueryMemory, WriteMemory};
use crate::recover::Recover;
use crate::replication::Replication;
use crate::security::{CertCommand, MemberTls, SqlTls};
use anyhow::{Context, bail};
use clap::{Parser, Subcommand};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use tools::backup::{Backup, Restore};
use tools::export::Export;
use tools::import::Import;
use tools::rules::RulesCommand;
use tools::safe_to_stop::SafeToStop;
use tools::shell::SqlClient;
use tools::status::Status;

const GLOBAL: &str = "Logging and configuration";

/// Of every interval and timeout.
const TIMEOUT_MIN: Duration = Duration::from_millis(50);

/// A distributed time-series database: hypertables over several plain machines, SQL through Postgres clients.
#[derive(Parser)]
#[command(name = "seriatim", version = proto::version::build(), max_term_width = 110)]
pub struct Args {
    /// What to log, to stderr: `error`, `warn`, `info`, `debug`, or per module as `info,storage=debug`
    #[arg(long, global = true, help_heading = GLOBAL, default_value = "info", env = "SERIATIM_LOG")]
    pub log: String,

    /// How: lines for people, or one JSON object a line
    #[arg(long, global = true, help_heading = GLOBAL, default_value = "text", env = "SERIATIM_LOG_FORMAT")]
    pub log_format: LogFormat,

    /// Where to write who came in, who was turned away and who changed rights, beside the log
    #[arg(long, global = true, help_heading = GLOBAL, env = "SERIATIM_AUDIT_LOG", value_name = "FILE")]
    pub audit_log: Option<PathBuf>,

    /// A TOML file whose keys are the long flags, e.g. `sql-addr = "127.0.0.1:5433"`
    #[arg(long, global = true, help_heading = GLOBAL, env = "SERIATIM_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,

    #[command(subcommand)]
    pub command: Command,
}

#[derive(Clone, Copy, clap::ValueEnum)]
pub enum LogFormat {
    Text,
    Json,
}

#[derive(Subcommand)]
pub enum Command {
    /// Starts a temporary cluster in one process, shows a short tour of it, and opens the console
    Demo(Demo),
    /// Coordinator and two data nodes in one process, durable: the default for one machine
    Embedded(Embedded),
    /// Coordinator and data node in one process: three of them, one on each machine, survive the loss of any one
    Server(Server),
    /// SQL, catalog, planner and transactions; rows live on the data nodes added with add_data_node()
    Coordinator(Coordinator),
    /// A data node: stores chunks and runs its part of each query
    Node(Node),
    /// Runs statements: those of --command, of a script on stdin, or as you type them
    Sql(SqlClient),
    /// Shows the state of a cluster; the exit code is 0 if it is healthy, 1 for a warning, 2 if critical, 3 if unknown
    Status(Status),
    /// Brings tables of text, as people and spreadsheets save them, into a table; or a whole database of a TimescaleDB
    Import(Import),
    /// Writes the rows of a table or a query to a CSV, JSON, Excel or Parquet file
    Export(Export),
    /// Loads, lists, shows and removes files of alerting and recording rules
    #[command(subcommand)]
    Rules(RulesCommand),
    /// Writes the whole cluster, as of one moment, to a folder or to S3: what has changed since the last backup there
    Backup(Backup),
    /// Fills a new cluster, of any number of nodes, from a backup; or restores one table or database into a running one
    Restore(Restore),
    /// Exits with 0 if the cluster can do without a server, and can wait until it can
    SafeToStop(SafeToStop),
    /// Lets one stopped server go on when the others are gone for good. It first says what will be lost
    Recover(Recover),
    /// Makes the certificates by which the machines of a cluster know each other
    #[command(subcommand)]
    Cert(CertCommand),
    /// Reads all files of a stopped node, coordinator or embedded cluster and names what is damaged
    Verify(Verify),
    /// Shows a segment file: rows, order, row groups, and per column the encodings and bytes
    DumpSegment(DumpSegment),
    /// Prints the script with which a shell completes commands and flags
    Completions(Completions),
    /// Writes the man pages of all commands
    Man(ManPages),
}

#[derive(clap::Args)]
pub struct Verify {
    /// The directory that the stopped process was given
    #[arg(long, env = "SERIATIM_DATA_DIR", value_name = "DIR")]
    pub data_dir: PathBuf,
}

#[derive(clap::Args)]
pub struct DumpSegment {
    /// A file of a node's `segments` directory
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
}

#[derive(clap::Args)]
pub struct Demo {
    /// Where psql connects
    #[arg(long, default_value = "127.0.0.1:5433", env = "SERIATIM_SQL_ADDR", value_name = "HOST:PORT")]
    pub sql_addr: SocketAddr,

    /// Keep the data here instead of in a scratch directory that is removed at the end; must be empty or new
    #[arg(long, env = "SERIATIM_DATA_DIR", value_name = "DIR")]
    pub data_dir: Option<PathBuf>,

    /// Where the console is served; port 0 takes a free one
    #[arg(long, default_value = "127.0.0.1:0", value_name = "HOST:PORT")]
    pub console_addr: SocketAddr,

    /// Only print the console's address, and open no browser
    #[arg(long)]
    pub no_browser: bool,

    /// Show TimescaleDB's multi-node tutorial instead of the tour, in the database `multinode`
    #[arg(long)]
    pub tutorial: bool,

    /// Stop after the tour or the tutorial instead of waiting for psql
    #[arg(long)]
    pub exit: bool,

    #[command(flatten)]
    pub budget: Budget,
}

#[derive(clap::Args)]
pub struct Sql {
    /// Where the catalog and the two-phase log live (with `embedded` and `server`, the chunks too); made if it does not exist
    #[arg(long, env = "SERIATIM_DATA_DIR", value_name = "DIR")]
    pub data_dir: PathBuf,

    /// Where Postgres clients connect; port 0 takes a free one and prints it
    #[arg(long, default_value = "127.0.0.1:5433", env = "SERIATIM_SQL_ADDR", value_name = "HOST:PORT")]
    pub sql_addr: SocketAddr,

    /// The password of role `postgres`, in a file; read at each start (also: the environment variable
    /// SERIATIM_SUPERUSER_PASSWORD)
    #[arg(long, env = "SERIATIM_SUPERUSER_PASSWORD_FILE", value_name = "FILE")]
    pub superuser_password_file: Option<PathBuf>,

    /// Let every role in without a password; only on a loopback address
    #[arg(long, env = "SERIATIM_TRUST")]
    pub trust: bool,

    /// Listen on an address that other machines reach although nothing is encrypted. With --tls: speak to members that have no
    /// TLS yet, while a cluster changes over
    #[arg(long, env = "SERIATIM_INSECURE")]
    pub insecure: bool,

    /// Client connections served at once
    #[arg(long, default_value_t = 1000, env = "SERIATIM_CONNECTIONS_MAX", value_name = "COUNT")]
    pub connections_max: usize,

    /// HTTP: the console, line protocol, Prometheus, and /livez, /readyz, /safe-to-stop, /leader and /metrics [default: nowhere]
    #[arg(long, env = "SERIATIM_HTTP_ADDR", value_name = "HOST:PORT")]
    pub http_addr: Option<SocketAddr>,

    /// The folder whose files superusers may read and write with COPY [default: none]
    #[arg(long, env = "SERIATIM_COPY_DIR", value_name = "DIR")]
    pub copy_dir: Option<PathBuf>,

    /// Where backup policies write: a folder, or s3://BUCKET/PREFIX with the usual AWS_* variables [default: none]
    #[arg(long, env = "SERIATIM_BACKUP_TO", value_name = "WHERE")]
    pub backup_to: Option<String>,

    /// The file with the key that encrypts those backups [default: none]
    #[arg(long, env = "SERIATIM_BACKUP_KEY_FILE", value_name = "FILE")]
    pub backup_key_file: Option<PathBuf>,

    /// For how long a mistake can be undone with FOR SYSTEM_TIME AS OF, up to 12h. Removed rows and dropped chunks stay for so
    /// long, unless a disk runs short
    #[arg(long, default_value = "20m", env = "SERIATIM_HISTORY", value_name = "TIME", value_parser = history)]
    pub history: Duration,

    /// Deleted rows and dropped columns leave all files within this time after --history has passed them. For a bucket, that
    /// holds if --tier-keep is at most half of it
    #[arg(long, default_value = "24h", env = "SERIATIM_PURGE_WITHIN", value_name = "TIME", value_parser = duration)]
    pub purge_within: Duration,

    /// A replication slot that is further behind is lost, and no longer keeps removed rows and dropped chunks
    #[arg(long, default_value = "24h", env = "SERIATIM_SLOT_AGE_MAX", value_name = "TIME", value_parser = duration)]
    pub slot_age_max: Duration,

    #[command(flatten)]
    pub tier: crate::options::Tier,

    /// For how long objects that no chunk needs any more stay in the bucket
    #[arg(long, default_value = "12h", env = "SERIATIM_TIER_KEEP", value_name = "TIME", value_parser = duration)]
    pub tier_keep: Duration,

    #[command(flatten)]
    pub alerts: crate::alerts::Alerts,

    #[command(flatten)]
    pub tls: SqlTls,

    #[command(flatten)]
    pub budget: Budget,

    #[command(flatten)]
    pub query_memory: QueryMemory,

    #[command(flatten)]
    pub timeouts: Timeouts,

    #[command(flatten)]
    pub stop: crate::drain::StopTimeout,

    #[command(flatten)]
    pub replication: Replication,
}

/// With units: `500ms`, `3s`, `10min`.
#[derive(clap::Args)]
pub struct Timeouts {
    /// How often data nodes are asked how they are, and lost ones called again
    #[arg(long, default_value = "1s", env = "SERIATIM_NODE_CHECK_INTERVAL", value_name = "TIME", value_parser = duration)]
    node_check_interval: Duration,

    /// A node that does not say hello for so long is down
    #[arg(long, default_value = "3s", env = "SERIATIM_NODE_HELLO_TIMEOUT", value_name = "TIME", value_parser = duration)]
    node_hello_timeout: Duration,

    /// A node that does not take rows for so long is down, unless it reports that its disk works
    #[arg(long, default_value = "60s", env = "SERIATIM_NODE_STAGE_TIMEOUT", value_name = "TIME", value_parser = duration)]
    node_stage_timeout: Duration,

    /// A node that does not prepare or commit for so long is down
    #[arg(long, default_value = "20s", env = "SERIATIM_NODE_COMMIT_TIMEOUT", value_name = "TIME", value_parser = duration)]
    node_commit_timeout: Duration,

    /// A node that does not begin its part of a query, or answer anything else, for so long is down
    #[arg(long, default_value = "30s", env = "SERIATIM_NODE_CALL_TIMEOUT", value_name = "TIME", value_parser = duration)]
    node_call_timeout: Duration,

    /// A disk whose writes hang or crawl for so long is sick, and its server is passed over if others can do its work
    #[arg(long, default_value = "1500ms", env = "SERIATIM_DISK_TIMEOUT", value_name = "TIME", value_parser = duration)]
    disk_timeout: Duration,

    /// How long COMMIT waits to learn how it ended when the only node it wrote to was lost; then it says 08007
    #[arg(long, default_value = "5s", env = "SERIATIM_RESOLVE_TIMEOUT", value_name = "TIME", value_parser = duration)]
    resolve_timeout: Duration,

    /// Coordinators of a group that hear nothing from a leader for so long, and up to twice as long, elect another
    #[arg(long, default_value = "1s", env = "SERIATIM_ELECTION_TIMEOUT", value_name = "TIME", value_parser = duration)]
    election_timeout: Duration,
}

impl Timeouts {
    pub fn options(&self) -> cluster::ClusterOptions {
        let timeouts = cluster::Timeouts {
            hello: self.node_hello_timeout,
            stage: self.node_stage_timeout,
            commit: self.node_commit_timeout,
            call: self.node_call_timeout,
            disk: self.disk_timeout,
            ..cluster::Timeouts::default()
        };
        cluster::ClusterOptions {
            check_interval: self.node_check_interval,
            timeouts,
            resolve_timeout: self.resolve_timeout,
            raft_tick: self.election_timeout / consensus::ELECTION_TICKS,
            ..cluster::ClusterOptions::default()
        }
    }
}

#[derive(clap::Args)]
pub struct Joining {
    /// Any servers of the cluster that this one joins, on port 5434 unless they say
    #[arg(long, env = "SERIATIM_JOIN", value_name = "HOST[:PORT],…", value_delimiter = ',')]
    pub join: Vec<String>,

    /// How long a new server tries to join
    #[arg(long, default_value = "1min", env = "SERIATIM_JOIN_TIMEOUT", value_name = "TIME", value_parser = duration)]
    pub join_timeout: Duration,

    /// Where the other servers reach this one. Without --join, it is the first of a cluster [default: --raft-addr, or this
    /// machine's address on the route to --join]
    #[arg(long, env = "SERIATIM_ADVERTISE", value_name = "HOST[:PORT]", conflicts_with = "peers")]
    pub advertise: Option<String>,

    /// Run sessions, but store no rows
    #[arg(long, env = "SERIATIM_NO_DATA")]
    pub no_data: bool,

    /// The rack or availability zone of this machine. Replicas and voters go to different zones
    #[arg(long, env = "SERIATIM_ZONE", value_name = "NAME", value_parser = zone_name)]
    pub zone: Option<String>,
}

/// # Errors
/// A name that is empty or long, or that could look like another.
fn zone_name(text: &str) -> Result<String, String> {
    let is_plain = text.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter));
    match is_plain && (1..=63).contains(&text.len()) {
        true => Ok(text.to_owned()),
        false => Err("a zone has 1 to 63 letters, digits, hyphens, underscores or dots, as in eu-west-1a".to_owned()),
    }
}

/// # Errors
/// What is no time, or too short for anybody to answer within.
pub fn duration(text: &str) -> anyhow::Result<Duration> {
    let duration = humantime::parse_duration(text)?;
    if duration < TIMEOUT_MIN {
        bail!("shorter than {TIMEOUT_MIN:?}");
    }
    Ok(duration)
}

/// # Errors
/// What is no time, or longer than nodes keep removed rows for a backup that begins then.
fn history(text: &str) -> anyhow::Result<Duration> {
    Some(humantime::parse_duration(text)?)
        .filter(|length| *length <= Duration::from_hours(12))
        .context("longer than 12h")
}

#[derive(clap::Args)]
pub struct Embedded {
    #[command(flatten)]
    pub sql: Sql,

    #[command(flatten)]
    pub write_memory: WriteMemory,

    /// Do not add the two built-in nodes to the cluster: add_data_node('dn1', host => …) does it
    #[arg(long, env = "SERIATIM_NO_ATTACH")]
    pub no_attach: bool,

    /// For tests: the clock is ahead by the seconds in this file
    #[arg(long, hide = true, value_name = "FILE")]
    pub test_clock_file: Option<PathBuf>,
}

#[derive(clap::Args)]
pub struct Coordinator {
    #[command(flatten)]
    pub sql: Sql,

    #[command(flatten)]
    pub group: GroupArgs,
}

#[derive(clap::Args)]
pub struct Server {
    #[command(flatten)]
    pub sql: Sql,

    #[command(flatten)]
    pub group: GroupArgs,

    #[command(flatten)]
    pub joining: Joining,

    /// Where the other servers reach this one's data node [default: port 5435 on the address of --raft-addr]
    #[arg(long, env = "SERIATIM_NODE_ADDR", value_name = "HOST:PORT")]
    pub node_addr: Option<SocketAddr>,

    #[command(flatten)]
    pub write_memory: WriteMemory,
}

#[derive(clap::Args)]
pub struct Node {
    /// Where the chunks live; made if it does not exist
    #[arg(long, env = "SERIATIM_DATA_DIR", value_name = "DIR")]
    pub data_dir: PathBuf,

    /// Where the coordinator connects; port 0 takes a free one and prints it
    #[arg(long, default_value = "127.0.0.1:5435", env = "SERIATIM_NODE_ADDR", value_name = "HOST:PORT")]
    pub node_addr: SocketAddr,

    /// Where Arrow Flight clients fetch their part of large results [default: nowhere; all rows come from the coordinator]
    #[arg(long, env = "SERIATIM_FLIGHT_ADDR", value_name = "HOST:PORT")]
    pub flight_addr: Option<SocketAddr>,

    /// The same address as clients know it [default: the host that the coordinator knows, and the port of --flight-addr]
    #[arg(long, env = "SERIATIM_FLIGHT_ADVERTISE", value_name = "HOST:PORT", requires = "flight_addr")]
    pub flight_advertise: Option<String>,

    /// Listen on an address that other machines reach although nothing is encrypted. With --tls: speak to members that have no
    /// TLS yet, while a cluster changes over
    #[arg(long, env = "SERIATIM_INSECURE")]
    pub insecure: bool,

    /// Where monitoring asks over HTTP: /livez, /readyz and /metrics [default: nowhere]
    #[arg(long, env = "SERIATIM_HTTP_ADDR", value_name = "HOST:PORT")]
    pub http_addr: Option<SocketAddr>,

    #[command(flatten)]
    pub tls: MemberTls,

    #[command(flatten)]
    pub tier: crate::options::Tier,

    #[command(flatten)]
    pub stop: crate::drain::StopTimeout,

    #[command(flatten)]
    pub budget: Budget,

    #[command(flatten)]
    pub query_memory: QueryMemory,

    #[command(flatten)]
    pub write_memory: WriteMemory,
}
