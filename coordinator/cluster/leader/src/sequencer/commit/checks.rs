//! What must hold when a transaction takes its place in the order of commits, and what is noted of it then.

use crate::sequencer::Sequencer;
use crate::sequencer::log::{Position, Record};
use crate::sequencer::replicas::CommitHints;
use catalog::{CatalogChange, CatalogState};
use cluster::Link;
use cluster::errors::replicas_changed;
use cluster::leader::{CommitRequest, DeferredLock};
use cluster::runtime::sleep;
use consensus::ELECTION_TICKS;
use definitions::{ChunkDef, KeyDef};
use proto::failpoint::Bug;
use proto::{ChunkId, CommitSeq, Error, NodeControl, Reaction, Result, SqlState, TableId};
use std::sync::Arc;

/// A record that was appended, and is not durable yet.
pub(crate) struct Appended {
    pub(crate) seq: CommitSeq,
    pub(crate) position: Position,
    /// With the record's changes.
    pub(crate) catalog: Arc<CatalogState>,
}

impl Sequencer {
    /// # Errors
    /// `40001` if the statement would have waited for the lock, or would have had another catalog.
    pub(crate) fn take_deferred(&self, lock: &DeferredLock) -> Result<()> {
        let is_taken = Bug::CommitTakesNoLock.is_on() || self.locks.try_acquire(&lock.wanted)?;
        if is_taken && (self.catalog().seq() == lock.catalog || Bug::CommitIgnoresCatalog.is_on()) {
            return Ok(());
        }
        let text = "could not serialize access due to a concurrent change of definitions";
        Err(Error::new(SqlState::SERIALIZATION_FAILURE, text).reaction(Reaction::Abort))
    }

    /// Only the leader says that a node is down. Otherwise one gateway with a broken route would throw replicas away.
    ///
    /// # Errors
    /// 08006 when the commit lacks a node that its gateway cannot reach, although it answers here and has not restarted.
    pub(crate) async fn check_unreached(&self, request: &CommitRequest) -> Result<()> {
        for (node, generation) in &request.unreached {
            let Ok(link) = self.nodes.link(node) else { continue };
            let is_lacking =
                !request.participants.contains_key(node) && request.holders.involves(&self.catalog(), node);
            if is_lacking && !link.is_avoided() && link.hello().await.is_ok() && link.generation() == Some(*generation)
            {
                return Err(Error::new(
                    SqlState::CONNECTION_FAILURE,
                    format!("this server cannot reach data node \"{node}\""),
                )
                .detail("The node is up, and the leader reaches it.")
                .hint("Connect to another server.")
                .reaction(Reaction::Abort));
            }
        }
        Ok(())
    }

    /// Before replicas are marked. The former leader may still believe that it leads, and would read from a node that
    /// is not fenced what is about to be changed elsewhere.
    pub(crate) async fn outlast_former_leader(&self) {
        let assured_until = self.replication.began + self.options.raft_tick * ELECTION_TICKS;
        let rest = assured_until.saturating_sub(self.clock.elapsed());
        if !rest.is_zero() && !self.nodes.all().iter().all(Link::is_fenced) {
            sleep(rest).await;
        }
    }

    /// Takes the transaction's place in the order of commits, with a record. One whose key a commit has had is refused,
    /// and `repeated` says which that was. `None`: its `hints` must be written first.
    pub(crate) fn decide(
        &self,
        request: &mut CommitRequest,
        hints: &mut CommitHints,
        repeated: &mut Option<CommitSeq>,
    ) -> Result<Option<Appended>> {
        let mut tip = self.tip.lock();
        *repeated = request.key.as_deref().and_then(|key| tip.repeats.of(key));
        if repeated.is_some() {
            let text = "a transaction with this idempotency key was committed before";
            return Err(Error::new(SqlState::SERIALIZATION_FAILURE, text));
        }
        self.check_commit(&tip.catalog, request)?;
        let mut marks = request.marks(&tip.catalog)?;
        marks.extend(tip.catalog.overdue_placements_after(&request.changes));
        let Some(hinted) = hints.plan(self, &tip.catalog, &request.holders) else { return Ok(None) };
        let participants = request.remaining().cloned().collect();
        let seq = self.place(request);
        let logged = request.changes.iter().filter(|change| !matches!(change, CatalogChange::Assume(_)));
        let changes = logged.cloned().chain(marks).chain(hinted).collect::<Vec<_>>();
        let (txn, key) = (self.txn_id(request.txn), request.key.clone());
        let members_count = request.members_count;
        let record =
            hints.record(Record::Commit { txn, seq, participants, changes: changes.clone(), key, members_count });
        let appended = tip.apply_once(&record, || self.log.append(&record));
        let position = appended.inspect_err(|_| self.sequence.close(seq))?;
        if !changes.is_empty() {
            let former = std::mem::replace(&mut *self.newest.write(), Arc::clone(&tip.catalog));
            self.changes.lock().note_tables(tip.catalog.tables_with_other_chunks(&former), seq);
            let changes = Arc::<[CatalogChange]>::from(changes);
            self.history.lock().catalogs.push(&tip.catalog, Arc::clone(&changes));
            self.new_chunks.published(added_chunks(&changes));
            self.catalog_log.lock().note(seq, changes, self.sequence.oldest());
        }
        if request.begins_restore() {
            self.skip_ids_of(&tip.catalog);
        }
        Ok(Some(Appended { seq, position, catalog: Arc::clone(&tip.catalog) }))
    }

    /// The same without a record. `None` if it needs one after all.
    pub(crate) fn take_sequence(&self, request: &mut CommitRequest) -> Result<Option<CommitSeq>> {
        let tip = self.tip.lock();
        self.check_commit(&tip.catalog, request)?;
        let marks = request.marks(&tip.catalog)?;
        if request.remaining().count() != 1 {
            return Err(replicas_changed());
        }
        // The end of hints counts only once it is durable.
        let has_hints = request.holders.has_hints(&tip.catalog) || request.holders.has_hints(&self.catalog());
        Ok((marks.is_empty() && !has_hints).then(|| self.place(request)))
    }

    fn check_commit(&self, newest: &CatalogState, request: &CommitRequest) -> Result<()> {
        self.check()?;
        if request.is_client_write {
            newest.check_not_restoring()?;
        }
        self.check_claims(newest, request)?;
        newest.check_new_commit(&request.changes)?;
        self.change_maps.read().check_archived(&request.archived)?;
        request.reads.as_ref().map_or(Ok(()), |reads| self.changes.lock().check(reads))
    }

    /// Every chunk the transaction wrote to must still be there, or become one with this commit.
    fn check_claims(&self, newest: &CatalogState, request: &CommitRequest) -> Result<()> {
        let is_live = |chunk: &Arc<ChunkDef>| {
            request.private.contains(&chunk.id)
                || newest.chunks(chunk.table).contains(chunk)
                || self.new_chunks.is_pending(chunk)
        };
        let lost = |text: &str| Err(Error::new(SqlState::SERIALIZATION_FAILURE, text).reaction(Reaction::Abort));
        if !request.holders.touched.values().all(is_live) && !Bug::DroppedChunkTakesRows.is_on() {
            return lost("could not serialize access due to a concurrent drop of chunks");
        }
        // Rows that are committed were checked against the keys their table has.
        let same_keys = |(table, keys): (&TableId, &Vec<KeyDef>)| {
            newest.table_by_id(*table).is_none_or(|table| table.keys == *keys)
        };
        match request.keys.iter().all(same_keys) {
            true => Ok(()),
            false => lost("could not serialize access due to a concurrent change of a unique key"),
        }
    }

    /// Under the commit lock.
    fn place(&self, request: &CommitRequest) -> CommitSeq {
        let seq = self.sequence.open();
        if !request.removals.is_empty() {
            self.removals.write().note(&request.removals, seq);
        }
        self.change_maps.write().note(&request.written, seq, self.clock.now_us());
        self.changes.lock().note(request.holders.chunks(), seq, self.sequence.oldest());
        let of_hypertables = request.holders.touched.values().filter(|chunk| chunk.time != proto::TimeRange::ALL);
        self.write_shares.lock().note(of_hypertables.map(|chunk| chunk.id));
        seq
    }
}

fn added_chunks(changes: &[CatalogChange]) -> impl Iterator<Item = (TableId, ChunkId)> {
    changes.iter().filter_map(|change| match change {
        CatalogChange::AddChunk(chunk) => Some((chunk.table, chunk.id)),
        _ => None,
    })
}
