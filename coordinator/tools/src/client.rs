//! The command lines of clients: where the server is and who comes in, and what `import` can be told.

use crate::client_tls::{self, SslMode};
use anyhow::{Context, bail};
use std::path::PathBuf;
use std::time::Duration;
use tokio_postgres::Client;
use tokio_postgres::config::ChannelBinding;

/// Start-up options of the sessions that back up, restore and import. They are idle while files are read and written.
pub const NO_IDLE_TIMEOUTS: &str = "-c idle_session_timeout=0 -c idle_in_transaction_session_timeout=0";

/// A machine that is switched off must not keep a client from trying the next one.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// How a client comes in.
#[derive(Clone, clap::Args)]
#[command(disable_help_flag = true)]
pub struct Login {
    /// Where the server listens. Of several addresses, separated by commas, the first that lets one in is used
    #[arg(long, default_value = "127.0.0.1:5433", env = "SERIATIM_SQL_ADDR", value_name = "HOST:PORT")]
    pub sql_addr: String,

    /// The server's host, or several separated by commas [default: that of --sql-addr]
    #[arg(long, short = 'h', value_name = "HOST")]
    pub host: Option<String>,

    /// The server's port [default: that of --sql-addr]
    #[arg(long, short = 'p', value_name = "PORT")]
    pub port: Option<u16>,

    /// Takes only a server with a certificate of the CA in this file. Without --sslmode, the connection must be encrypted and
    /// the certificate be for the host that was asked for
    #[arg(long, env = "PGSSLROOTCERT", value_name = "FILE")]
    pub ca_file: Option<PathBuf>,

    /// Whether to encrypt and what to check, as in libpq [default: prefer, with --ca-file verify-full]
    #[arg(long, env = "PGSSLMODE", value_name = "MODE")]
    pub sslmode: Option<SslMode>,

    /// Who you are; the password is the environment variable PGPASSWORD
    #[arg(long, short = 'U', default_value = "postgres", env = "PGUSER", value_name = "ROLE")]
    pub user: String,

    /// [default: the one named like the role]
    #[arg(long, short = 'd', env = "PGDATABASE", value_name = "NAME")]
    pub database: Option<String>,

    /// Print help, as does -h without a host
    #[arg(long = "help", action = clap::ArgAction::Help)]
    _help: Option<bool>,
}

impl Login {
    /// The host and the port of each server, in the order in which they are tried.
    fn addresses(&self) -> anyhow::Result<Vec<(&str, u16)>> {
        let mut addresses = Vec::new();
        for address in self.sql_addr.split(',') {
            let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
            let (host, port) = parts.with_context(|| format!("\"{address}\" is not HOST:PORT"))?;
            addresses.push((host, self.port.unwrap_or(port)));
        }
        Ok(match &self.host {
            Some(hosts) => hosts.split(',').map(|host| (host, addresses[0].1)).collect(),
            None => addresses,
        })
    }

    /// One login for each server.
    pub(crate) fn for_each_server(&self) -> anyhow::Result<Vec<Login>> {
        let login =
            |(host, port): (&str, u16)| Login { sql_addr: format!("{host}:{port}"), host: None, ..self.clone() };
        Ok(self.addresses()?.into_iter().map(login).collect())
    }

    /// # Errors
    /// An address without a port, or a value of `PGCHANNELBINDING` that libpq does not know.
    pub fn config(&self, application_name: &str) -> anyhow::Result<tokio_postgres::Config> {
        let mut config = tokio_postgres::Config::new();
        for (host, port) in self.addresses()? {
            config.host(host.trim_matches(['[', ']', ' '])).port(port);
        }
        config.application_name(application_name).connect_timeout(CONNECT_TIMEOUT);
        config.user(&self.user).dbname(self.database.as_ref().unwrap_or(&self.user));
        if let Ok(password) = std::env::var("PGPASSWORD") {
            config.password(password);
        }
        if let Some(binding) = std::env::var_os("PGCHANNELBINDING") {
            config.channel_binding(match binding.to_str() {
                Some("disable") => ChannelBinding::Disable,
                Some("prefer") => ChannelBinding::Prefer,
                Some("require") => ChannelBinding::Require,
                _ => bail!("PGCHANNELBINDING must be disable, prefer or require"),
            });
        }
        Ok(config)
    }

    /// # Errors
    /// When there is no server, or it does not let one in.
    pub async fn connect(&self, config: &tokio_postgres::Config) -> anyhow::Result<Client> {
        let usual = match self.ca_file {
            Some(_) => SslMode::VerifyFull,
            None if std::env::var("PGREQUIRESSL").is_ok_and(|value| value.starts_with('1')) => SslMode::Require,
            None => SslMode::Prefer,
        };
        let places = self.for_each_server()?.into_iter().map(|login| login.sql_addr).collect::<Vec<_>>();
        client_tls::connect(config, self.sslmode.unwrap_or(usual), self.ca_file.as_deref(), &places.join(" or ")).await
    }
}

#[derive(clap::Args)]
pub struct Import {
    /// CSV and the like, packed with gzip or zstd or not; folders of them. Or a database of a TimescaleDB or a PostgreSQL:
    /// `postgres://user@host:port/database`, whose password may be the environment variable SERIATIM_SOURCE_PASSWORD
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,

    /// Where the rows go: `name` or `schema.name`
    #[arg(long, short = 't', value_name = "NAME")]
    pub table: Option<String>,

    /// Makes the table; with a column of times it becomes a hypertable
    #[arg(long)]
    pub create: bool,

    /// Says what was understood and shows the first rows, and writes nothing
    #[arg(long)]
    pub dry_run: bool,

    /// How many rows --dry-run shows
    #[arg(long, default_value_t = 5, value_name = "COUNT")]
    pub rows: usize,

    /// Between fields: one character, or `tab` [default: found out]
    #[arg(long, value_name = "CHARACTER")]
    pub separator: Option<String>,

    /// Which part of a date in numbers comes first [default: found out]
    #[arg(long, value_name = "ORDER")]
    pub date_order: Option<crate::import::Order>,

    /// What stands before the fraction of a number [default: found out]
    #[arg(long, value_name = "MARK")]
    pub decimal: Option<crate::import::Decimal>,

    /// Where clocks of times without an offset were
    #[arg(long, default_value = "UTC", value_name = "ZONE")]
    pub time_zone: String,

    /// Takes this column as text, whatever it looks like
    #[arg(long, value_name = "COLUMN")]
    pub text: Vec<String>,

    /// Leaves this column out; of a database, the rows of this table
    #[arg(long, value_name = "COLUMN")]
    pub skip: Vec<String>,

    /// Loads a file although it was loaded before
    #[arg(long)]
    pub again: bool,

    /// Encrypts the connection to a source database, and takes only one with a certificate of the CA in this file
    #[arg(long, value_name = "FILE")]
    pub source_ca_file: Option<PathBuf>,

    /// That load at the same time [default: one for each core]
    #[arg(long, value_name = "COUNT")]
    pub connections: Option<std::num::NonZeroUsize>,

    #[command(flatten)]
    pub login: Login,
}
