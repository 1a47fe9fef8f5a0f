//! The cluster as SQL shows it: whether its tables can take the history, and where the notes are.

use super::endpoint::{Endpoint, Passing, Patience, parsed};
use super::report::say;
use super::sender::Sender;
use super::windows::shown;
use crate::client::Login;
use crate::import::connection::{Connection, SqlError, texts};
use crate::import::notes::{Notes, TRUSTS_OWNER};
use crate::import::table::{Table, quoted};
use crate::import::{Import, load};
use anyhow::{Context, anyhow, bail, ensure};
use lineprotocol::{NAME_BYTES_MAX, SERIES};
use reqwest::{Method, Url};
use syntax::literal;
use tokio_postgres::Client;

pub const DEFAULT_SCHEMA: &str = "public";
const FIRST_USER_OID: u32 = 16_384;

pub struct Target<'a> {
    pub args: &'a Import,
    urls: Vec<Url>,
    login: Login,
    /// `None` in a dry run that has not reached the cluster. All queries are empty then.
    client: Option<Client>,
    notes: Option<Notes>,
}

impl<'a> Target<'a> {
    pub async fn open(args: &'a Import) -> anyhow::Result<Target<'a>> {
        let is_plain = |url: &Url| {
            matches!(url.scheme(), "http" | "https") && !url.authority().contains('@') && url.query().is_none()
        };
        let urls = args.points.http_url.iter().map(|url| parsed(url).ok().filter(is_plain));
        let urls = urls.collect::<Option<Vec<_>>>();
        let urls = urls.context("--http-url has the form https://host:port; -U, PGPASSWORD and -d apply to it too")?;
        let login = args.login.defaulting_to(&urls.iter().filter_map(Url::host_str).collect::<Vec<_>>())?;
        let (mut client, mut notes) = (None, None);
        match load::connect(&login).await {
            Ok(connected) => client = Some(connected),
            Err(error) if args.dry_run => say(&format!("the cluster's tables are not checked: {error:#}")),
            Err(error) => return Err(error),
        }
        if let Some(mut client) = client.as_ref().filter(|_| !args.dry_run) {
            notes = Notes::open(&mut client, None).await?;
            if notes.is_none() {
                say("warning: the role may not create seriatim_imports, so an interrupted import will begin again");
            }
        }
        Ok(Target { args, urls, login, client, notes })
    }

    /// # Errors
    /// If none of the HTTP ports answers as ours does. The source's often has the same number.
    pub async fn sender(&self, posts_max: usize) -> anyhow::Result<Sender> {
        let config = self.login.config("")?;
        let ((password, ca_file), role) = (self.login.for_http(&config)?, config.get_user().unwrap_or_default());
        let (mut servers, mut reached) = (Vec::new(), Err(anyhow!("there is no --http-url")));
        for (turn, url) in self.urls.iter().enumerate() {
            let server = Endpoint::of_cluster(url.clone(), role, password.clone(), ca_file.as_deref())?;
            let answer = server.request(Method::GET, "/ping", &[]).send().await;
            if let Ok(answer) = &answer {
                let version = answer.headers().get("x-influxdb-version");
                ensure!(
                    version.is_some_and(|it| it.as_bytes().ends_with(b"seriatim")),
                    "{url} is not an HTTP port of Seriatim"
                );
            }
            reached = reached.or(answer.map(|_| turn).map_err(anyhow::Error::new));
            servers.push(server);
        }
        let turn = reached.context("cannot connect to --http-url; for https, --ca-file names the cluster's CA")?;
        Ok(Sender::new(servers, turn, config.get_dbname().unwrap_or_default().to_owned(), posts_max))
    }

    /// Creates the schema of a retention policy, and returns its name. Without one, the server would mix its points with the default's.
    pub async fn schema_of(&mut self, policy: &str, is_default: bool) -> anyhow::Result<String> {
        if is_default {
            return Ok(DEFAULT_SCHEMA.to_owned());
        }
        ensure!(
            policy != DEFAULT_SCHEMA && policy.len() <= NAME_BYTES_MAX,
            "retention policy {policy:?} cannot have a schema of its name"
        );
        let query = format!(
            "SELECT {TRUSTS_OWNER}::text, (n.oid::bigint < {FIRST_USER_OID})::text \
             FROM pg_catalog.pg_namespace n JOIN pg_catalog.pg_roles owner ON owner.oid = n.nspowner \
             JOIN pg_catalog.pg_roles me ON me.rolname = current_user WHERE n.nspname = {}",
            literal(policy)
        );
        match self.rows::<2>(&query).await?.first() {
            Some([_, is_built_in]) if is_built_in == "true" => {
                bail!("retention policy {policy:?} has the name of a system schema")
            }
            Some([is_trusted, _]) => ensure!(
                is_trusted == "true",
                "schema {policy:?} belongs to a role that this one does not trust; import as its owner"
            ),
            None if self.args.dry_run => {}
            None => {
                let created = self.run(&format!("CREATE SCHEMA IF NOT EXISTS {}", quoted(policy))).await;
                created.with_context(|| format!("cannot create a schema for the retention policy {policy:?}"))?;
            }
        }
        Ok(policy.to_owned())
    }

    /// The names and types of a table's columns. Warns if its retention policy would drop the points of `first_ns`.
    ///
    /// # Errors
    /// If a point that is sent twice would be stored twice.
    pub async fn check(&mut self, table: &Table, first_ns: i64) -> anyhow::Result<Vec<[String; 2]>> {
        let (columns, name) = (self.columns(table).await?, table.sql());
        if columns.is_empty() {
            return Ok(columns);
        }
        let keys = format!(
            "SELECT 1::text FROM pg_catalog.pg_index i JOIN pg_catalog.pg_attribute a ON attrelid = indrelid \
             WHERE indrelid = {}::regclass AND indisunique AND attname = '{SERIES}' AND attnum = ANY (indkey)",
            literal(&name)
        );
        ensure!(
            !self.rows::<1>(&keys).await?.is_empty(),
            "{name} has no unique key with the column {SERIES}, so a repeated point would be stored twice; rename it, or import into another database"
        );
        let policies = format!(
            "SELECT job_id::text, config ->> 'drop_after' FROM timescaledb_information.jobs \
             WHERE CASE WHEN proc_name = 'policy_retention' AND scheduled AND hypertable_schema = {} AND hypertable_name = {} \
             THEN pg_catalog.now() - (config ->> 'drop_after')::interval > '{}' END",
            literal(&table.schema),
            literal(&table.name),
            shown(first_ns)
        );
        for [job, age] in self.rows(&policies).await? {
            say(&format!(
                "warning: the retention policy of {name} drops all that is older than {age}; alter_job({job}, scheduled => false) pauses it"
            ));
        }
        Ok(columns)
    }

    pub async fn columns(&mut self, table: &Table) -> anyhow::Result<Vec<[String; 2]>> {
        let query = format!(
            "SELECT attname::text, pg_catalog.format_type(atttypid, atttypmod) FROM pg_catalog.pg_attribute \
             WHERE attrelid = pg_catalog.to_regclass({}) AND attnum > 0 AND NOT attisdropped",
            literal(&table.sql())
        );
        if table.name.len() > NAME_BYTES_MAX { Ok(Vec::new()) } else { self.rows(&query).await }
    }

    /// The table of notes, as SQL reads it.
    pub fn notes_name(&self) -> Option<String> {
        self.notes.as_ref().map(|notes| notes.name.clone())
    }

    pub async fn rows<const N: usize>(&mut self, sql: &str) -> anyhow::Result<Vec<[String; N]>> {
        self.patiently(async |mut client| texts(&mut client, sql).await).await
    }

    pub async fn run(&mut self, sql: &str) -> anyhow::Result<()> {
        self.patiently(async |mut client| client.run(sql).await.map(drop)).await
    }

    /// Repeats the work across a failover.
    async fn patiently<T: Default>(&mut self, work: impl AsyncFn(&Client) -> anyhow::Result<T>) -> anyhow::Result<T> {
        let (Some(client), mut patience) = (&mut self.client, Patience::default()) else { return Ok(T::default()) };
        loop {
            match work(client).await {
                Err(error)
                    if SqlError::code_of(&error)
                        .is_none_or(|code| matches!(code.class(), "08" | "40" | "55" | "57" | "58")) =>
                {
                    patience.wait(error.context(Passing)).await?;
                }
                done => return done,
            }
            if let Ok(new) = load::connect(&self.login).await {
                *client = new;
            }
        }
    }
}
