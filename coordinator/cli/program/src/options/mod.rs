//! What a process with SQL is told on its command line and in its environment.

mod tier;

pub use self::tier::Tier;

use crate::group::Group;
use crate::security::TlsFiles;
use crate::{args, memory};
use anyhow::Context;
use gateway::BackupDestination;
use leader::membership::{ServerIdentity, ServerSeat};
use network::tls::Encryption;
use proto::{NodeName, SqlState};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const SUPERUSER_PASSWORD: &str = "SERIATIM_SUPERUSER_PASSWORD";
/// The default of `--history`, for the demo, which has no such flag.
const HISTORY: Duration = Duration::from_secs(20 * 60);
/// The same for `--purge-within`.
const PURGE_WITHIN: Duration = Duration::from_hours(24);

pub struct ClusterOptions {
    pub data_dir: PathBuf,
    pub sql_addr: SocketAddr,
    /// `None`: this coordinator is alone.
    pub group: Option<Group>,
    /// `None`: this is no `server`.
    pub server: Option<Place>,
    /// Add the built-in nodes at once.
    pub attach: bool,
    pub trust: bool,
    pub insecure: bool,
    pub superuser_password: Option<String>,
    pub connections_max: usize,
    pub query_memory_bytes: usize,
    /// 0: queries do not spill.
    pub spill_bytes_max: u64,
    /// Of all nodes that live in this process together.
    pub write_memory_bytes: usize,
    /// Names of the nodes that live in this process.
    pub local_nodes: Vec<NodeName>,
    /// Where the first of them listens, and a second on the next port; `None`: they do not.
    pub node_addr: Option<SocketAddr>,
    pub http_addr: Option<SocketAddr>,
    pub copy_dir: Option<PathBuf>,
    pub test_clock_file: Option<PathBuf>,
    pub tls: Option<TlsFiles>,
    pub backups: Option<Arc<dyn BackupDestination>>,
    pub tier: Tier,
    pub alerts: rules::NotifierOptions,
    pub core: cluster::ClusterOptions,
}

impl ClusterOptions {
    /// Two built-in nodes, no password.
    pub fn new(data_dir: PathBuf, sql_addr: SocketAddr) -> ClusterOptions {
        ClusterOptions {
            data_dir,
            sql_addr,
            group: None,
            server: None,
            attach: true,
            trust: false,
            insecure: false,
            superuser_password: None,
            connections_max: 1000,
            query_memory_bytes: memory::default_query_memory_bytes(),
            spill_bytes_max: memory::SPILL_MIB << 20,
            write_memory_bytes: memory::default_write_memory_bytes(),
            local_nodes: vec![NodeName::from("dn1"), NodeName::from("dn2")],
            http_addr: None,
            copy_dir: None,
            node_addr: None,
            test_clock_file: None,
            tls: None,
            backups: None,
            tier: Tier::default(),
            alerts: rules::NotifierOptions::default(),
            core: cluster::ClusterOptions {
                history: HISTORY,
                purge_within: Some(PURGE_WITHIN),
                ..cluster::ClusterOptions::default()
            },
        }
    }

    /// The group, if it is one of servers.
    pub fn servers(&self) -> Option<&Group> {
        self.server.as_ref().and(self.group.as_ref())
    }

    /// Between the members of the cluster.
    pub fn encryption(&self) -> Encryption {
        Encryption::new(self.tls.as_ref().map(TlsFiles::tls), self.insecure)
    }

    /// # Errors
    /// When a file that it names cannot be used.
    pub fn from_args(args: args::Sql) -> anyhow::Result<ClusterOptions> {
        let superuser_password = match &args.superuser_password_file {
            Some(file) => {
                let text = std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
                Some(text.trim_end_matches(['\r', '\n']).to_owned())
            }
            None => std::env::var(SUPERUSER_PASSWORD).ok(),
        };
        let key_file = args.backup_key_file.as_deref();
        let backups =
            args.backup_to.as_deref().map(|root| tools::backup::Scheduled::open(root, key_file)).transpose()?;
        Ok(ClusterOptions {
            trust: args.trust,
            insecure: args.insecure,
            superuser_password: superuser_password.filter(|password| !password.is_empty()),
            connections_max: args.connections_max,
            query_memory_bytes: args.query_memory.bytes(),
            spill_bytes_max: args.query_memory.spill_bytes_max(),
            http_addr: args.http_addr,
            copy_dir: args.copy_dir,
            tls: args.tls.open()?,
            backups,
            alerts: args.alerts.options()?,
            core: cluster::ClusterOptions {
                replicas: args.replication.options(),
                history: args.history,
                slot_age_max: args.slot_age_max,
                purge_within: Some(args.purge_within),
                tier: cluster::TierOptions { bucket: args.tier.bucket()?, keep: args.tier_keep },
                ..args.timeouts.options()
            },
            tier: args.tier,
            ..ClusterOptions::new(args.data_dir, args.sql_addr)
        })
    }
}

/// What is known of a server before its directories are opened.
pub struct Place {
    pub identity: ServerIdentity,
    pub address: String,
    pub zone: Option<String>,
    pub seeds: Vec<String>,
    /// The cluster that it has just joined.
    pub joined: Option<proto::ClusterId>,
}

impl Place {
    pub fn seat(&self, nodes: Vec<(NodeName, u16)>) -> ServerSeat {
        ServerSeat {
            identity: self.identity.clone(),
            address: self.address.clone(),
            zone: self.zone.clone(),
            seeds: self.seeds.clone(),
            nodes,
        }
    }
}

/// The error of a directory that cannot be opened, with the way to get over damage in this kind of process.
pub fn cannot_open(dir: &Path, options: &ClusterOptions, mut error: proto::Error) -> anyhow::Error {
    if error.code == SqlState::DATA_CORRUPTED {
        error = error.hint(match (options.servers(), &options.group) {
            (Some(_), _) => "Move the whole data directory aside and start this server with an empty one. The other servers fill it.",
            (None, Some(_)) => "The other coordinators go on without this one. To have all again, restore a backup into a new cluster.",
            (None, None) => "`seriatim verify` lists all the damage. Put good copies of the files back, or restore a backup.",
        });
    }
    anyhow::Error::new(error).context(format!("cannot open {}", dir.display()))
}
