//! The command lines of clients: where the server is and who comes in, and what `sql` and `import` can be told.

use crate::client_tls::Encrypted;
use anyhow::Context;
use proto::tls::ClientTls;
use std::path::{Path, PathBuf};
use tokio_postgres::config::SslMode;
use tokio_postgres::{Client, NoTls};

/// How a client comes in.
#[derive(clap::Args)]
pub struct Login {
    /// Where the server listens
    #[arg(long, default_value = "127.0.0.1:5433", env = "SERIATIM_SQL_ADDR", value_name = "HOST:PORT")]
    pub sql_addr: String,

    /// Encrypts the connection, and takes only a server with a certificate of the CA in this file, for the host that was
    /// asked for
    #[arg(long, env = "PGSSLROOTCERT", value_name = "FILE")]
    pub ca_file: Option<PathBuf>,

    /// Who you are; the password is the environment variable PGPASSWORD
    #[arg(long, short = 'U', default_value = "postgres", env = "PGUSER", value_name = "ROLE")]
    pub user: String,

    /// [default: the one named like the role]
    #[arg(long, short = 'd', env = "PGDATABASE", value_name = "NAME")]
    pub database: Option<String>,
}

impl Login {
    /// # Errors
    /// An address without a port.
    pub fn config(&self, application_name: &str) -> anyhow::Result<tokio_postgres::Config> {
        let mut config = tokio_postgres::Config::new();
        let address = self.sql_addr.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
        let (host, port) = address.with_context(|| format!("\"{}\" is not HOST:PORT", self.sql_addr))?;
        config.host(host.trim_matches(['[', ']'])).port(port).application_name(application_name);
        config.user(&self.user).dbname(self.database.as_ref().unwrap_or(&self.user));
        if let Ok(password) = std::env::var("PGPASSWORD") {
            config.password(password);
        }
        Ok(config)
    }

    /// # Errors
    /// When there is no server, or it does not let one in.
    pub async fn connect(&self, config: &tokio_postgres::Config) -> anyhow::Result<Client> {
        connect(config, self.ca_file.as_deref(), &self.sql_addr).await
    }
}

/// Encrypted if there is a CA; `place` is for messages.
///
/// # Errors
/// When there is no server, or it does not let one in.
pub async fn connect(config: &tokio_postgres::Config, ca_file: Option<&Path>, place: &str) -> anyhow::Result<Client> {
    let failed = || format!("cannot connect to {place}");
    let Some(file) = ca_file else {
        let (client, connection) = config.connect(NoTls).await.with_context(failed)?;
        tokio::spawn(connection);
        return Ok(client);
    };
    let text = std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    let tls = ClientTls::trusting(&text).with_context(|| format!("cannot use {}", file.display()))?;
    let mut config = config.clone();
    config.ssl_mode(SslMode::Require);
    let (client, connection) = config.connect(Encrypted(tls)).await.with_context(failed)?;
    tokio::spawn(connection);
    Ok(client)
}

#[derive(clap::Args)]
pub struct SqlClient {
    #[command(flatten)]
    pub login: Login,

    /// Runs this and leaves
    #[arg(long, short = 'c', value_name = "SQL")]
    pub command: Option<String>,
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
