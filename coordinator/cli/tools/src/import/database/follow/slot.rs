//! The replication slots at the source: one on its main server, and one on each data node.

use super::super::printable;
use super::super::source::SourceDatabase;
use super::ledger::Entry;
use super::nodes::DataNode;
use crate::import::say;
use anyhow::bail;
use std::pin::pin;
use std::time::Duration;
use tokio_postgres::types::PgLsn;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const RELEASE_PAUSE: Duration = Duration::from_millis(50);
/// A minute, in which a sender can remove what it has spilled.
const RELEASE_ATTEMPTS_MAX: usize = 1200;
const SILENT_WAIT_MAX: Duration = Duration::from_secs(3);

const OBSTACLE: &str = "SELECT CASE \
    WHEN pg_catalog.current_setting('server_encoding') <> 'UTF8' \
        THEN 'its encoding is not UTF8; stop its writers, and import without --follow' \
    WHEN pg_catalog.pg_is_in_recovery() THEN 'it is a standby; name its primary' \
    WHEN pg_catalog.current_setting('wal_level') <> 'logical' THEN 'set wal_level = logical there, and restart it' END";

pub struct Slot<'a> {
    pub name: String,
    pub server: &'a SourceDatabase,
    /// `None` on a single server and on an access node.
    pub node: Option<&'a DataNode>,
}

/// The slots of the import with this number. That of the main server comes first.
pub fn all<'a>(number: u64, source: &'a SourceDatabase, nodes: &'a [(DataNode, SourceDatabase)]) -> Vec<Slot<'a>> {
    let others = nodes.iter().map(|(node, server)| Slot::new(number, server, Some(node)));
    [Slot::new(number, source, None)].into_iter().chain(others).collect()
}

/// Data nodes can be databases of one server, so each has a name of its own.
pub fn name(number: u64, node: Option<&str>) -> String {
    format!("seriatim_import_{:016x}", node.map_or(number, |node| xxh3_64_with_seed(node.as_bytes(), number)))
}

impl<'a> Slot<'a> {
    pub fn new(number: u64, server: &'a SourceDatabase, node: Option<&'a DataNode>) -> Slot<'a> {
        Slot { name: name(number, node.map(|node| node.name.as_str())), server, node }
    }

    /// Where the ledger has its position.
    pub fn entry(&self) -> Entry {
        self.node.map_or(Entry::Position, |node| Entry::NodePosition(node.name.clone()))
    }

    /// Its server, for messages.
    pub fn place(&self) -> String {
        self.node.map_or("the source".to_owned(), |node| format!("the data node {}", printable(&node.name)))
    }

    /// Fails if its server cannot be followed.
    pub async fn check(&self) -> anyhow::Result<()> {
        if let Some(why) = self.server.row(OBSTACLE, &[]).await?.get::<_, Option<&str>>(0) {
            bail!("{} cannot be followed: {why}", self.place());
        }
        self.server.replication().await.map(drop)
    }

    /// Returns the position at which its stream begins.
    pub async fn create(&self) -> anyhow::Result<u64> {
        let create = "SELECT lsn FROM pg_catalog.pg_create_logical_replication_slot($1, 'test_decoding')";
        Ok(self.after_open_transactions(self.server.row(create, &[&self.name])).await?.get::<_, PgLsn>(0).into())
    }

    /// Whether it can send every commit after this position. PostgreSQL itself would pass over a gap in silence.
    pub async fn reaches(&self, position: u64) -> anyhow::Result<bool> {
        let query = "SELECT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $1 AND wal_status <> 'lost' \
            AND $2::pg_lsn BETWEEN confirmed_flush_lsn AND pg_catalog.pg_current_wal_insert_lsn())";
        Ok(self.server.row(query, &[&self.name, &PgLsn::from(position)]).await?.get(0))
    }

    /// Ends the session that still has the slot. The source may not have noticed that its follower is gone.
    pub async fn release(&self) -> anyhow::Result<()> {
        let end = "SELECT pg_catalog.count(pg_catalog.pg_terminate_backend(active_pid)) \
            FROM pg_replication_slots WHERE slot_name = $1";
        for _ in 0..RELEASE_ATTEMPTS_MAX {
            if self.server.row(end, &[&self.name]).await?.get::<_, i64>(0) == 0 {
                return Ok(());
            }
            tokio::time::sleep(RELEASE_PAUSE).await;
        }
        bail!("another session of {} keeps using the slot {}", self.place(), self.name)
    }

    /// It need not exist.
    pub async fn remove(&self) -> anyhow::Result<()> {
        self.release().await?;
        let remove = "SELECT pg_catalog.count(pg_catalog.pg_drop_replication_slot(slot_name)) \
            FROM pg_replication_slots WHERE slot_name = $1";
        self.server.row(remove, &[&self.name]).await.map(drop)
    }

    /// Awaits the creation of a slot on its server, and explains a delay.
    pub async fn after_open_transactions<T>(&self, creation: impl Future<Output = T>) -> T {
        let mut creation = pin!(creation);
        if let Ok(created) = tokio::time::timeout(SILENT_WAIT_MAX, &mut creation).await {
            return created;
        }
        say(&format!("waiting for the open and the prepared transactions that have written at {}\n", self.place()));
        creation.await
    }
}
