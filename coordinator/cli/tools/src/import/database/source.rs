//! The database that is brought over, at one snapshot at a time. Nothing is written to its tables.

use super::super::connection::server_error;
use crate::client::connection::Connection;
use crate::client_tls::{self, SslMode};
use anyhow::{Context, anyhow, bail};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use syntax::literal;
use tokio_postgres::config::{Host, SslMode as Asked};
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Config, Row, SimpleQueryMessage};
use types::Collation;

/// Texts as the server reads them back, and an error in the place of rows that a policy would hide. Older sources lack the
/// last two timeouts. TimescaleDB leaves tiered rows out unless it is asked for them. Constraint exclusion would call the
/// functions of users' checks.
const SETTINGS: &str = "SET TimeZone = 'UTC'; SET DateStyle = 'ISO'; SET IntervalStyle = 'postgres'; SET extra_float_digits = 3; \
    SET bytea_output = 'hex'; SET lc_monetary = 'C'; SET standard_conforming_strings = on; SET row_security = off; \
    SET statement_timeout = 0; SET idle_in_transaction_session_timeout = 0; SET jit = off; SET search_path = pg_catalog; \
    SET quote_all_identifiers = off; SET lock_timeout = 0; SET constraint_exclusion = off; \
    SELECT pg_catalog.set_config(name, '0', false) FROM pg_settings WHERE name IN ('idle_session_timeout', 'transaction_timeout'); \
    SELECT pg_catalog.set_config(name, 'on', false) FROM pg_settings WHERE name = 'timescaledb.enable_tiered_reads'";

/// The fifth column is the search path under which definitions are printed: names in `public`, and those of extensions wherever
/// they are, are written without their schema. The last is the database's locale, whose column depends on the version and the provider.
const FACTS: &str = "SELECT pg_catalog.current_database()::text, pg_catalog.current_setting('server_version'), \
    (SELECT extversion FROM pg_extension WHERE extname = 'timescaledb'), pg_catalog.has_table_privilege('pg_authid', 'SELECT'), \
    (SELECT pg_catalog.concat_ws(', ', 'public', pg_catalog.string_agg(extnamespace::regnamespace::text, ', ')) \
        FROM pg_extension WHERE extname LIKE 'timescaledb%'), session_user::text, \
    EXISTS (SELECT FROM pg_extension WHERE extname = 'pg_cron') AND pg_catalog.current_setting('is_superuser')::bool, \
    (SELECT coalesce(own ->> 'datlocale', own ->> 'daticulocale', own ->> 'datcollate') \
        FROM pg_database d, pg_catalog.to_jsonb(d) AS own WHERE datname = pg_catalog.current_database())";

/// They may lie in any schema.
const CHUNKS: &str = "SELECT c.oid FROM _timescaledb_catalog.chunk, pg_class c JOIN pg_namespace n ON n.oid = relnamespace \
    WHERE (nspname, relname) = (schema_name, table_name)";

/// Of a data node, which may be down for good.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

const FORM: &str = "the source is written postgres://user:password@host:port/database";
const LOST: &str = "the connection to the source is lost";

pub struct SourceDatabase {
    pub client: Client,
    /// Its address without user and password.
    pub name: String,
    pub version: String,
    pub has_timescaledb: bool,
    /// It has `pg_cron`, and the role sees all its jobs.
    pub shows_cron_jobs: bool,
    objects: String,
    printing_path: String,
    target_database: String,
    has_snapshot: AtomicBool,
    config: Config,
    mode: SslMode,
    ca_file: Option<PathBuf>,
}

impl SourceDatabase {
    /// # Errors
    /// When it cannot be reached, or is too old. None tells the password.
    pub async fn open(address: &str, ca_file: Option<&Path>, target_database: &str) -> anyhow::Result<SourceDatabase> {
        let (address, verifying) = without_verification(address);
        if address.contains("sslrootcert=") || (verifying.is_some() && ca_file.is_none()) {
            bail!("to check the source's certificate, name its CA with --source-ca-file");
        }
        let mut config = address.parse::<Config>().map_err(|_| anyhow!(FORM))?;
        if let (None, Ok(password)) = (config.get_password(), std::env::var("SERIATIM_SOURCE_PASSWORD")) {
            config.password(password);
        }
        let mode = match config.get_ssl_mode() {
            _ if ca_file.is_some() => verifying.unwrap_or(SslMode::VerifyFull),
            Asked::Disable => SslMode::Disable,
            Asked::Prefer => SslMode::Prefer,
            _ => SslMode::Require,
        };
        SourceDatabase::connect(config, mode, ca_file, target_database).await
    }

    /// Opens a database of another server, with the same role, password and encryption.
    pub async fn with_same_login(&self, host: &str, port: u16, database: &str) -> anyhow::Result<SourceDatabase> {
        let mut config = Config::new();
        config.host(host).port(port).dbname(database).user(self.config.get_user().unwrap_or_default());
        config.channel_binding(self.config.get_channel_binding()).connect_timeout(CONNECT_TIMEOUT);
        if let Some(password) = self.config.get_password() {
            config.password(password);
        }
        SourceDatabase::connect(config, self.mode, self.ca_file.as_deref(), &self.target_database).await
    }

    async fn connect(
        mut config: Config,
        mode: SslMode,
        ca_file: Option<&Path>,
        target_database: &str,
    ) -> anyhow::Result<SourceDatabase> {
        let host = match config.get_hosts().first().context(FORM)? {
            Host::Tcp(name) => name.clone(),
            Host::Unix(folder) => folder.display().to_string(),
        };
        if config.get_ports().is_empty() {
            config.port(5432);
        }
        let place = format!("{host}:{}", config.get_ports()[0]);
        config.application_name("seriatim import");
        let client = client_tls::connect(&config, mode, ca_file, &place).await?;
        client.batch_execute(SETTINGS).await.map_err(|error| server_error(&error))?;
        let facts = client.query_one(FACTS, &[]).await.map_err(|error| server_error(&error))?;
        let (database, postgres, timescaledb): (&str, &str, Option<&str>) = (facts.get(0), facts.get(1), facts.get(2));
        let major =
            |version: &str| version.split(|c: char| !c.is_ascii_digit()).next().and_then(|n| n.parse::<u32>().ok());
        if major(postgres) < Some(13) || timescaledb.is_some_and(|version| major(version) < Some(2)) {
            bail!("the source must be PostgreSQL 13 or later, with TimescaleDB 2 or none; pg_dump brings older ones");
        }
        let objects = include_str!("objects.sql")
            .replace("{roles}", if facts.get(3) { "pg_authid" } else { "pg_roles" })
            .replace("{collation}", &literal(collation_for(facts.get(7))))
            .replace("{chunks}", if timescaledb.is_some() { CHUNKS } else { "SELECT 0::oid LIMIT 0" });
        config.dbname(database).user(facts.get::<_, &str>(5));
        let source = SourceDatabase {
            name: format!("postgres://{place}/{database}"),
            version: format!(
                "PostgreSQL {postgres}{}",
                timescaledb.map(|v| format!(", TimescaleDB {v}")).unwrap_or_default()
            ),
            has_timescaledb: timescaledb.is_some(),
            shows_cron_jobs: facts.get(6),
            objects,
            printing_path: facts.get(4),
            target_database: target_database.to_owned(),
            client,
            has_snapshot: AtomicBool::new(false),
            config,
            mode,
            ca_file: ca_file.map(Path::to_owned),
        };
        source.renew().await?;
        Ok(source)
    }

    /// Whether it has the extensions among these flags of a query.
    pub fn serves(&self, flags: &[&str]) -> bool {
        (self.has_timescaledb || !flags.contains(&"timescaledb"))
            && (self.shows_cron_jobs || !flags.contains(&"pg_cron"))
    }

    /// Opens the snapshot that these statements take.
    pub async fn begin_with(&self, take: &str) -> anyhow::Result<()> {
        self.has_snapshot.store(true, Ordering::Relaxed);
        let begin = format!("BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY; {take}; SAVEPOINT start");
        self.client.batch_execute(&begin).await.map_err(|error| server_error(&error))
    }

    /// Goes on at a new snapshot.
    pub async fn renew(&self) -> anyhow::Result<()> {
        self.end().await?;
        self.begin_with("SELECT 1").await
    }

    /// Closes the snapshot, if one is open.
    pub async fn end(&self) -> anyhow::Result<()> {
        if self.has_snapshot.swap(false, Ordering::Relaxed) {
            self.client.batch_execute("ROLLBACK").await.context(LOST)?;
        }
        Ok(())
    }

    /// Opens another session, which takes replication commands and prints values as this one does.
    pub async fn replication(&self) -> anyhow::Result<Connection> {
        if !matches!(self.config.get_hosts(), [Host::Tcp(_)]) {
            bail!("to follow a source, name one host, and no Unix socket");
        }
        let (ca_file, open) = (self.ca_file.as_deref(), Connection::open_for_replication);
        let mut connection = client_tls::negotiate(&self.config, self.mode, ca_file, &self.name, open).await?;
        connection.rows(SETTINGS).await?;
        Ok(connection)
    }

    /// The only row of a query.
    pub async fn row(&self, query: &str, parameters: &[&(dyn ToSql + Sync)]) -> anyhow::Result<Row> {
        self.client.query_one(query, parameters).await.map_err(|error| server_error(&error).context("the source"))
    }

    /// The rows of a query, which may name what `objects.sql` defines. Its own names are resolved in `pg_catalog` alone, when
    /// its cursor is declared, so that it calls no function or operator of the source's users.
    ///
    /// # Errors
    /// The source's.
    pub async fn ask(&self, query: &str) -> anyhow::Result<Vec<Row>> {
        self.fetch(query, self.client.query("FETCH ALL FROM asked", &[])).await
    }

    /// As `ask`, with the values of all types as text.
    pub async fn ask_texts(&self, query: &str) -> anyhow::Result<Vec<SimpleQueryMessage>> {
        self.fetch(query, self.client.simple_query("FETCH ALL FROM asked")).await
    }

    async fn fetch<T>(
        &self,
        query: &str,
        rows: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> anyhow::Result<T> {
        let declare = format!("DECLARE asked NO SCROLL CURSOR FOR {}{query}", self.objects);
        let asked = async {
            self.client.execute(&declare, &[&self.target_database]).await?;
            self.client
                .execute("SELECT pg_catalog.set_config('search_path', $1, false)", &[&self.printing_path])
                .await?;
            let rows = rows.await?;
            self.client.batch_execute("CLOSE asked; SET search_path = pg_catalog").await.map(|()| rows)
        };
        asked.await.map_err(|error| server_error(&error))
    }

    /// Goes on at the same snapshot without its locks, also after a statement has failed.
    ///
    /// # Errors
    /// When the connection is gone.
    pub async fn recover(&self) -> anyhow::Result<()> {
        self.client.batch_execute("ROLLBACK TO start").await.context(LOST)
    }
}

/// The name of our collation that comes closest to a locale such as `en_US.UTF-8` or `de-AT`.
fn collation_for(locale: &str) -> &'static str {
    let tag = locale.split(['.', '@']).next().unwrap_or_default().replace('_', "-");
    if matches!(tag.as_str(), "C" | "POSIX" | "PG-UNICODE-FAST") {
        return "default";
    }
    let starts = tag.rmatch_indices('-').map(|(at, _)| &tag[..at]);
    let found = [tag.as_str()].into_iter().chain(starts).find_map(|tag| Collation::named(&format!("{tag}-x-icu")));
    found.map_or("und-x-icu", Collation::name)
}

/// The client library knows no `sslmode` that checks certificates. Returns the URL with `require` in its place, and the mode.
fn without_verification(address: &str) -> (String, Option<SslMode>) {
    let Some((place, query)) = address.rsplit_once('?') else { return (address.to_owned(), None) };
    let (mut parameters, mut mode) = (query.split('&').collect::<Vec<_>>(), None);
    for parameter in &mut parameters {
        mode = match *parameter {
            "sslmode=verify-ca" => Some(SslMode::VerifyCa),
            "sslmode=verify-full" => Some(SslMode::VerifyFull),
            _ => continue,
        };
        *parameter = "sslmode=require";
    }
    (format!("{place}?{}", parameters.join("&")), mode)
}
