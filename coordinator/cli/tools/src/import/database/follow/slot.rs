//! The replication slot at the source, and snapshots that have an exact position in its stream.

use super::super::source::SourceDatabase;
use crate::import::say;
use anyhow::{Context, bail};
use proto::{Rng, SystemRng};
use std::pin::pin;
use std::time::Duration;
use tokio_postgres::types::PgLsn;

const RELEASE_PAUSE: Duration = Duration::from_millis(50);
/// A minute, in which a sender can remove what it has spilled.
const RELEASE_ATTEMPTS_MAX: usize = 1200;
const SILENT_WAIT_MAX: Duration = Duration::from_secs(3);

const OBSTACLE: &str = "SELECT CASE \
    WHEN EXISTS (SELECT FROM pg_foreign_server JOIN pg_foreign_data_wrapper w ON w.oid = srvfdw WHERE fdwname = 'timescaledb_fdw') \
        THEN 'the WAL of an access node has no rows; stop its writers, and import without --follow' \
    WHEN pg_catalog.current_setting('server_encoding') <> 'UTF8' \
        THEN 'its encoding is not UTF8; stop its writers, and import without --follow' \
    WHEN pg_catalog.pg_is_in_recovery() THEN 'it is a standby; name its primary' \
    WHEN pg_catalog.current_setting('wal_level') <> 'logical' THEN 'set wal_level = logical there, and restart it' END";

/// Fails if the source cannot be followed.
pub async fn check(source: &SourceDatabase) -> anyhow::Result<()> {
    if let Some(why) = source.row(OBSTACLE, &[]).await?.get::<_, Option<&str>>(0) {
        bail!("the source cannot be followed: {why}");
    }
    source.replication().await.map(drop)
}

pub struct Slot {
    pub name: String,
}

impl Slot {
    pub fn numbered(number: u64) -> Slot {
        Slot { name: format!("seriatim_import_{number:016x}") }
    }

    /// Returns the position at which its stream begins.
    pub async fn create(&self, source: &SourceDatabase) -> anyhow::Result<u64> {
        let create = "SELECT lsn FROM pg_catalog.pg_create_logical_replication_slot($1, 'test_decoding')";
        Ok(after_open_transactions(source.row(create, &[&self.name])).await?.get::<_, PgLsn>(0).into())
    }

    /// Whether it can send every commit after this position. PostgreSQL itself would pass over a gap in silence.
    pub async fn reaches(&self, source: &SourceDatabase, position: u64) -> anyhow::Result<bool> {
        let query = "SELECT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $1 AND wal_status <> 'lost' \
            AND $2::pg_lsn BETWEEN confirmed_flush_lsn AND pg_catalog.pg_current_wal_insert_lsn())";
        Ok(source.row(query, &[&self.name, &PgLsn::from(position)]).await?.get(0))
    }

    /// Ends the session that still has the slot. The source may not have noticed that its follower is gone.
    pub async fn release(&self, source: &SourceDatabase) -> anyhow::Result<()> {
        let end = "SELECT pg_catalog.count(pg_catalog.pg_terminate_backend(active_pid)) \
            FROM pg_replication_slots WHERE slot_name = $1";
        for _ in 0..RELEASE_ATTEMPTS_MAX {
            if source.row(end, &[&self.name]).await?.get::<_, i64>(0) == 0 {
                return Ok(());
            }
            tokio::time::sleep(RELEASE_PAUSE).await;
        }
        bail!("another session of the source keeps using the slot {}", self.name)
    }

    /// It need not exist.
    pub async fn remove(&self, source: &SourceDatabase) -> anyhow::Result<()> {
        self.release(source).await?;
        let remove = "SELECT pg_catalog.count(pg_catalog.pg_drop_replication_slot(slot_name)) \
            FROM pg_replication_slots WHERE slot_name = $1";
        source.row(remove, &[&self.name]).await.map(drop)
    }
}

/// It shows exactly the commits up to its position.
pub struct Snapshot {
    pub position: u64,
    /// No transaction from this one on is visible.
    end_xid: u32,
    open_xids: Vec<u32>,
}

impl Snapshot {
    /// Gets one from a temporary slot, and leaves the source's session in it.
    pub async fn take(source: &SourceDatabase) -> anyhow::Result<Snapshot> {
        source.end().await?;
        let (mut connection, name) = (source.replication().await?, Slot::numbered(SystemRng.next_u64()).name);
        let create = format!("CREATE_REPLICATION_SLOT {name} TEMPORARY LOGICAL test_decoding EXPORT_SNAPSHOT");
        let answer = after_open_transactions(connection.rows(&create)).await.context("the source")?.concat();
        let [_, Some(position), Some(export), ..] = &answer[..] else { bail!("the source has exported no snapshot") };
        source.begin(Some(export.as_str())).await?;
        connection.rows(&format!("DROP_REPLICATION_SLOT {name}")).await.context("the source")?;
        let query = "SELECT $1::text::pg_lsn, \
                greatest(pg_catalog.txid_snapshot_xmin(s), pg_catalog.txid_snapshot_xmax(s)), \
                ARRAY(SELECT pg_catalog.txid_snapshot_xip(s)) \
            FROM pg_catalog.txid_current_snapshot() AS s";
        let row = source.row(query, &[position]).await?;
        Ok(Snapshot {
            position: row.get::<_, PgLsn>(0).into(),
            end_xid: row.get::<_, i64>(1) as u32,
            open_xids: row.get::<_, Vec<i64>>(2).into_iter().map(|xid| xid as u32).collect(),
        })
    }

    /// Whether a transaction of the stream has committed before it. The stream itself tells that only after the last change.
    pub fn shows(&self, xid: u32) -> bool {
        xid.wrapping_sub(self.end_xid).cast_signed() < 0 && !self.open_xids.contains(&xid)
    }
}

/// Awaits the creation of a slot, and explains a delay.
async fn after_open_transactions<T>(creation: impl Future<Output = T>) -> T {
    let mut creation = pin!(creation);
    if let Ok(created) = tokio::time::timeout(SILENT_WAIT_MAX, &mut creation).await {
        return created;
    }
    say("waiting for the open transactions that have written at the source\n");
    creation.await
}
