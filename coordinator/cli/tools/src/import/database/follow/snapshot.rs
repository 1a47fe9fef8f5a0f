//! Snapshots that have an exact position in the stream of a slot.

use super::slot::{self, Slot};
use crate::client::connection::{Connection, ServerError};
use anyhow::{Context, bail};
use proto::{Rng, SqlState, SystemRng};
use syntax::literal;
use tokio_postgres::types::PgLsn;

/// For the access node's sessions on the data nodes, which do not get its settings. No server sees a deadlock that spans two of them, as
/// with a statement that compresses several chunks, so only a timeout ends it.
const REMOTE_SETTINGS: &str = "SELECT pg_catalog.set_config('lock_timeout', '10s', true), \
    pg_catalog.set_config('statement_timeout', '0', true), \
    pg_catalog.set_config('idle_in_transaction_session_timeout', '0', true)";

/// How long the open transactions of the source are awaited. No change is applied meanwhile.
#[derive(Clone, Copy)]
pub enum Patience {
    Endless,
    Short,
}

/// It shows exactly the commits up to its position.
pub struct Snapshot {
    pub position: u64,
    /// No transaction from this one on is visible.
    end_xid: u32,
    open_xids: Vec<u32>,
}

/// A temporary slot, whose snapshot other sessions can take for as long as its own does nothing.
struct Export {
    connection: Connection,
    slot_name: String,
    position: String,
    snapshot_name: String,
}

/// Takes one for each slot, and leaves the session of its server in it. The access node then reads each data node at that node's
/// snapshot. Together they may show part of a distributed transaction, and the streams have the rest.
pub async fn take(slots: &[Slot<'_>], patience: Patience) -> anyhow::Result<Vec<Snapshot>> {
    end(slots).await?;
    // The access node commits first, so the last snapshot has the chunks of all rows that the others show.
    let mut exports = Vec::new();
    for slot in slots.iter().rev() {
        exports.insert(0, Export::create(slot, patience).await.with_context(|| slot.place())?);
    }
    let adopt = |export: &Export| format!("SET TRANSACTION SNAPSHOT {}", literal(&export.snapshot_name));
    let mut remote = Vec::new();
    for (slot, export) in slots.iter().zip(&exports) {
        if let Some(node) = slot.node {
            remote.extend([node.remote(&adopt(export)), node.remote(REMOTE_SETTINGS)]);
        }
    }
    for (slot, export) in slots.iter().zip(&exports) {
        let mut statements = vec![adopt(export)];
        if slot.node.is_none() {
            statements.extend_from_slice(&remote);
        }
        slot.server.begin_with(&statements.join("; ")).await.with_context(|| slot.place())?;
    }
    let mut snapshots = Vec::new();
    for (slot, export) in slots.iter().zip(exports) {
        snapshots.push(export.close(slot).await.with_context(|| slot.place())?);
    }
    Ok(snapshots)
}

/// Closes the snapshots of all servers.
pub async fn end(slots: &[Slot<'_>]) -> anyhow::Result<()> {
    for slot in slots {
        slot.server.end().await.with_context(|| slot.place())?;
    }
    Ok(())
}

/// Whether `take` has failed only because its patience was short.
pub fn has_given_up(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<ServerError>()
        .is_some_and(|error| SqlState::parse(error.code()) == SqlState::LOCK_NOT_AVAILABLE)
}

impl Snapshot {
    /// Whether a transaction of the stream has committed before it. The stream itself tells that only after the last change.
    pub fn shows(&self, xid: u32) -> bool {
        xid.wrapping_sub(self.end_xid).cast_signed() < 0 && !self.open_xids.contains(&xid)
    }
}

impl Export {
    async fn create(slot: &Slot<'_>, patience: Patience) -> anyhow::Result<Export> {
        let (mut connection, slot_name) = (slot.server.replication().await?, slot::name(SystemRng.next_u64(), None));
        if let Patience::Short = patience {
            connection.rows("SET lock_timeout = '1s'").await?;
        }
        let create = format!("CREATE_REPLICATION_SLOT {slot_name} TEMPORARY LOGICAL test_decoding EXPORT_SNAPSHOT");
        let answer = slot.after_open_transactions(connection.rows(&create)).await?.concat();
        let [_, Some(position), Some(name), ..] = &answer[..] else { bail!("it has exported no snapshot") };
        Ok(Export { connection, slot_name, position: position.clone(), snapshot_name: name.clone() })
    }

    /// The session of the slot's server must have taken the snapshot.
    async fn close(mut self, slot: &Slot<'_>) -> anyhow::Result<Snapshot> {
        self.connection.rows(&format!("DROP_REPLICATION_SLOT {}", self.slot_name)).await?;
        let query = "SELECT $1::text::pg_lsn, \
                greatest(pg_catalog.txid_snapshot_xmin(s), pg_catalog.txid_snapshot_xmax(s)), \
                ARRAY(SELECT pg_catalog.txid_snapshot_xip(s)) \
            FROM pg_catalog.txid_current_snapshot() AS s";
        let row = slot.server.row(query, &[&self.position]).await?;
        Ok(Snapshot {
            position: row.get::<_, PgLsn>(0).into(),
            end_xid: row.get::<_, i64>(1) as u32,
            open_xids: row.get::<_, Vec<i64>>(2).into_iter().map(|xid| xid as u32).collect(),
        })
    }
}
