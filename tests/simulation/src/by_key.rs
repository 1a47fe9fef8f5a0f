//! The engine's part of a write by key, for the three changes that the clients make. The real one needs DataFusion.

use crate::model::Change;
use crate::tables::{self, Key, Row};
use bytes::Bytes;
use definitions::TableDef;
use proto::ipc::encode_body;
use proto::{ChunkWrite, CommitSeq, OwnChanges, Resolved, SubTxn, TxnId, WriteKind};
use serde::{Deserialize, Serialize};
use storage::Store;

/// The body of a `WriteKind::Change`.
#[derive(Serialize, Deserialize)]
pub struct Request {
    pub table: TableDef,
    pub key: Key,
    pub change: Change,
    pub value: i64,
    pub snapshot: CommitSeq,
    pub own_until: Option<SubTxn>,
    pub wants_identity: bool,
}

impl Request {
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap().into()
    }
}

/// The row that a change has found, out of `Changed::deleted`.
pub fn old_row(deleted: &[u8]) -> Option<Row> {
    serde_json::from_slice(deleted).unwrap()
}

/// As `exec::change::Resolver::resolve`, except that it always returns the old row.
pub fn resolve(store: &Store, txn: TxnId, write: &ChunkWrite) -> Option<Resolved> {
    let Request { table, key, change, value, snapshot, own_until, wants_identity } =
        serde_json::from_slice(&write.body).unwrap();
    let batches = tables::scan(store, write.chunk, snapshot, own_until.map(|until| OwnChanges { txn, until })).ok()?;
    let mut found = tables::find(&batches, key);
    let (old, address) = found.pop().unzip();
    let removal = address.map(|address| (WriteKind::Delete, address.project(&[1, 2]).unwrap()));
    let new = change.successor(old, value).map(|row| (WriteKind::Insert, tables::batch(&table, &[(key, row)])));
    let writes = removal.into_iter().chain(new);
    let writes = writes.map(|(kind, rows)| ChunkWrite { kind, body: encode_body(&rows).unwrap(), ..write.clone() });
    let deleted = serde_json::to_vec(&old).unwrap().into();
    found.is_empty().then(|| Resolved { writes: writes.collect(), deleted, wants_identity, met: None })
}
