//! The data nodes of a multi-node source, as its access node lists them.
//!
//! The access node's WAL has no rows of distributed hypertables, so each data node gets a slot. Rows are still read through the access
//! node, whose sessions on the data nodes take the snapshots of those slots.

use super::super::printable;
use super::super::source::SourceDatabase;
use crate::import::Import;
use crate::import::connection::server_error;
use anyhow::{Context, ensure};
use syntax::literal;

const NODES: &str = "SELECT srvname::text AS name, options ->> 'host' AS host, (options ->> 'port')::int AS port, \
        options ->> 'dbname' AS database, coalesce((options ->> 'available')::bool, true) AS is_available, rolsuper AS is_trusted, \
        (SELECT extnamespace::regnamespace::text FROM pg_extension WHERE extname = 'timescaledb') AS schema \
    FROM pg_foreign_server JOIN pg_foreign_data_wrapper w ON w.oid = srvfdw JOIN pg_roles r ON r.oid = srvowner, \
        LATERAL (SELECT pg_catalog.jsonb_object_agg(option_name, option_value) FROM pg_catalog.pg_options_to_table(srvoptions)) AS own (options) \
    WHERE fdwname = 'timescaledb_fdw' ORDER BY 1";

/// It differs between any two databases, also between a server and its copy.
const IDENTITY: &str = "pg_catalog.concat_ws(' ', extract(epoch FROM pg_catalog.pg_postmaster_start_time()), \
    pg_catalog.current_setting('port'), pg_catalog.current_database())";

pub struct DataNode {
    pub name: String,
    /// Otherwise `alter_data_node` has told the access node to do without it.
    is_available: bool,
    /// A superuser has chosen its address.
    is_trusted: bool,
    host: String,
    port: u16,
    database: String,
    /// TimescaleDB's, at the access node.
    schema: String,
}

/// None for a source that is a single server.
pub async fn list(source: &SourceDatabase) -> anyhow::Result<Vec<DataNode>> {
    let mut nodes = Vec::new();
    for row in source.client.query(NODES, &[]).await.map_err(|error| server_error(&error))? {
        nodes.push(DataNode {
            name: row.get("name"),
            is_available: row.get("is_available"),
            is_trusted: row.get("is_trusted"),
            host: row.try_get("host")?,
            port: row.try_get::<_, i32>("port")?.try_into()?,
            database: row.try_get("database")?,
            schema: row.try_get("schema")?,
        });
    }
    Ok(nodes)
}

/// Opens a session on each data node that the access node reads from.
pub async fn connect(source: &SourceDatabase, args: &Import) -> anyhow::Result<Vec<(DataNode, SourceDatabase)>> {
    let (nodes, mut connected) = (list(source).await?, Vec::new());
    // The flag's value may hold a password, and is never shown.
    let is_known = |flag: &String| nodes.iter().any(|node| node.address_in(flag).is_some());
    ensure!(
        args.source_data_node.iter().all(is_known),
        "--source-data-node takes NAME=URL, for a data node of the source"
    );
    for node in nodes.into_iter().filter(|node| node.is_available) {
        let opened = async {
            let server = node.open(source, args).await?;
            node.check_identity(source, &server).await.map(|()| server)
        };
        let server = opened.await.with_context(|| {
            let name = printable(&node.name);
            format!("the data node {name} (--source-data-node {name}=postgres://… gives it another address or login)")
        })?;
        connected.push((node, server));
    }
    Ok(connected)
}

impl DataNode {
    /// The session has no snapshot.
    pub async fn open(&self, source: &SourceDatabase, args: &Import) -> anyhow::Result<SourceDatabase> {
        let server = match args.source_data_node.iter().find_map(|flag| self.address_in(flag)) {
            Some(address) => SourceDatabase::open(address, args.source_ca_file.as_deref(), "").await?,
            None => {
                ensure!(self.is_trusted, "its owner is no superuser, and could have the password sent to any host");
                source.with_same_login(&self.host, self.port, &self.database).await?
            }
        };
        server.end().await.map(|()| server)
    }

    /// A statement with which the access node runs this one on the data node, in its own transaction.
    pub fn remote(&self, statement: &str) -> String {
        let (statement, name) = (literal(statement), literal(&self.name));
        format!("CALL {}.distributed_exec({statement}::text, ARRAY[{name}]::name[], true)", self.schema)
    }

    fn address_in<'a>(&self, flag: &'a str) -> Option<&'a str> {
        flag.strip_prefix(self.name.as_str())?.strip_prefix('=')
    }

    /// An address such as `localhost` can mean another server here than at the access node, and its stream would have other rows.
    async fn check_identity(&self, source: &SourceDatabase, server: &SourceDatabase) -> anyhow::Result<()> {
        let identity = literal(server.row(&format!("SELECT {IDENTITY}"), &[]).await?.get(0));
        let complaint = literal(&format!("{} is another database", server.name));
        let check = literal(&format!("BEGIN IF {IDENTITY} <> {identity} THEN RAISE '%', {complaint}; END IF; END"));
        source.client.batch_execute(&self.remote(&format!("DO {check}"))).await.map_err(|error| server_error(&error))
    }
}
