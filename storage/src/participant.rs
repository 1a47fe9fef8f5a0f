//! The calls of `proto::NodeTransactions` that take more than one call of the store. They may block.

use crate::{StorageError, Store};
use proto::failpoint::Bug;
use proto::{Changed, ChunkWrite, ReplicaId, Resolved, Round, SubTxn, TxnId, TxnOutcome, TxnStep, WriteKind};
use std::borrow::Borrow;

/// Looks up the row of a write by key, and computes its successor. `None` declines.
pub type Resolve<'a> = dyn Fn(TxnId, &ChunkWrite) -> Option<Resolved> + Send + Sync + 'a;

/// As `NodeTransactions::stage`.
pub fn stage(
    store: &Store,
    resolve: &Resolve<'_>,
    txn: TxnId,
    sub: SubTxn,
    continues: bool,
    writes: Vec<ChunkWrite>,
) -> Result<(), StorageError> {
    store.stage(txn, sub, resolved_writes(store, resolve, txn, continues, writes)?)
}

/// What is to be staged for the writes, after a check that they come in their turn.
fn resolved_writes(
    store: &Store,
    resolve: &Resolve<'_>,
    txn: TxnId,
    continues: bool,
    mut writes: Vec<ChunkWrite>,
) -> Result<Vec<ChunkWrite>, StorageError> {
    if let [change @ ChunkWrite { kind: WriteKind::Change, .. }] = &writes[..] {
        // Its statement has counted on one row, and must run again otherwise.
        let resolved = resolve(txn, change)
            .filter(|resolved| !resolved.writes.is_empty() || Bug::MissingRowCountsAsChanged.is_on());
        writes = resolved.ok_or(StorageError::Conflict(change.chunk))?.writes;
    }
    match continues {
        true if store.outcome(txn)? == TxnOutcome::Unknown => Err(StorageError::TxnLost(txn)),
        false if store.holds_rows_of(txn) => {
            Err(StorageError::Txn { txn, reason: "its first rows came twice".to_owned() })
        }
        _ => Ok(writes),
    }
}

/// Adds the rows of each transaction, then takes those that have theirs a step further.
pub fn step_all(store: &Store, resolve: &Resolve<'_>, rounds: Vec<Round>) -> Vec<Result<bool, StorageError>> {
    let mut steps = Vec::with_capacity(rounds.len());
    let staged = rounds.into_iter().map(|Round { txn, stage: rows, step }| {
        if let Some((sub, writes)) = rows {
            // Whatever is committed later waits for the sequence that this one has. A vote only holds up those that came with it.
            let may_wait = |writes: &[ChunkWrite]| {
                !(step == TxnStep::Prepare && store.are_brief(writes)) && store.may_wait(writes)
            };
            if may_wait(&writes) {
                return Ok(false);
            }
            // The size of a row that is changed by its key is known only once it is found.
            let is_by_key = writes.iter().any(|write| write.kind == WriteKind::Change);
            let writes = resolved_writes(store, resolve, txn, false, writes)?;
            if is_by_key && may_wait(&writes) {
                return Ok(false);
            }
            let seq = match step {
                TxnStep::Commit(seq, _) => Some(seq),
                TxnStep::Prepare => None,
            };
            match store.stage_for(txn, sub, seq, writes) {
                Err(StorageError::Overtaken) => return Ok(false),
                staged => staged?,
            }
        }
        steps.push((txn, step));
        Ok(true)
    });
    let staged = staged.collect::<Vec<_>>();
    let mut stepped = store.step_all(&steps).into_iter();
    let outcome = |staged| match staged {
        Ok(true) => stepped.next().expect("each step has an outcome").map(|()| true),
        otherwise => otherwise,
    };
    staged.into_iter().map(outcome).collect()
}

/// As `NodeTransactions::change`.
pub fn change(
    store: &Store,
    resolve: &Resolve<'_>,
    txn: TxnId,
    sub: SubTxn,
    continues: bool,
    write: &ChunkWrite,
) -> Result<Option<Changed>, StorageError> {
    // Without the transaction's earlier rows, "no such row" could be wrong.
    if continues && store.outcome(txn)? == TxnOutcome::Unknown {
        return Err(StorageError::TxnLost(txn));
    }
    let resolved = store.check_epoch(txn.epoch).ok().and_then(|()| resolve(txn, write));
    let Some(Resolved { writes, deleted, wants_identity, met }) = resolved else { return Ok(None) };
    // A lock must be taken on all replicas, which is left to the statement's query.
    let lacks_lock = |row: &ChunkWrite| row.kind == WriteKind::Lock && !store.are_own(txn, row);
    if met.is_some_and(|row| lacks_lock(&row) || store.check_unremoved(txn, &[row]).is_err()) {
        return Ok(None);
    }
    let mut changed = Changed { writes: writes.clone(), deleted, ..Changed::default() };
    if let Some(removal) = changed.writes.first_mut().filter(|write| wants_identity && write.kind == WriteKind::Delete)
    {
        let Ok(identity) = store.identify(txn, removal) else { return Ok(None) };
        removal.body = identity;
    }
    if !writes.is_empty() {
        stage(store, resolve, txn, sub, continues, writes)?;
        changed.predecessor = store.predecessor(txn);
    }
    Ok(Some(changed))
}

/// As `NodeTransactions::staged`. A replica is looked at only when its turn has come, because that may open its files.
pub fn staged(
    store: impl Borrow<Store>,
    txn: TxnId,
    replicas: Vec<ReplicaId>,
) -> impl Iterator<Item = Result<ChunkWrite, StorageError>> {
    replicas.into_iter().flat_map(move |replica| {
        let (writes, error) = match store.borrow().staged(txn, replica) {
            Ok(writes) => (Some(writes), None),
            Err(error) => (None, Some(Err(error))),
        };
        writes.into_iter().flatten().chain(error)
    })
}
