//! The gateway's half of a commit.
//!
//! 1. All rows are on their nodes, but for a few that the next call takes along (`Transaction::enter`).
//! 2. Every participant votes, unless there is only one and no record is needed. After a no, or no answer, the gateway
//!    aborts everywhere. A node that fails is left out instead if other replicas have its rows.
//! 3. The leader gets a `CommitRequest`, and from then on only the leader may end the transaction.
//! 4. If its answer is lost, the gateway asks for the outcome under its next lease.
//!
//! `voting` decides which of these comes next, and this file carries it out.

use super::state::Transaction;
use crate::Cluster;
use crate::voting::{Input, Output, Voting};
use catalog::{CatalogChange, Gate};
use chrono::DateTime;
use cluster::Link;
use cluster::errors::{cut_short, not_decided, wrong_answer};
use cluster::leader::{Answer, CommitById, CommitRequest, DeferredLock, Protocol, Request, Stage, Verdict};
use cluster::locks::{Mode, Object, Term, Wanted};
use cluster::running::Phase;
use cluster::tasks::the_living;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use proto::failpoint::Bug;
use proto::{
    ChunkId, CommitSeq, Error, NodeName, NodeTransactions, Result, Shortcut, SqlState, TableId, boxed, failpoint,
};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use types::PgType;

/// More rows than this do not travel through a leader in another process.
const RELAYED_BYTES_MAX: usize = 4 << 10;
/// More rows than this do not travel with a commit in one phase, which hides all later commits while its node stages them.
const ONE_PHASE_BYTES_MAX: usize = 32 << 10;

/// What the gateway knows of a commit's end under its own lease.
enum Ended {
    Answered(Result<CommitSeq>),
    InDoubt(Error),
}

impl Transaction {
    /// On return the transaction has happened, durably and on all nodes, and the next snapshot shows it. Goes on when
    /// the future is dropped.
    ///
    /// # Errors
    /// Nothing happened; except under 08007, where it is not known.
    #[boxed]
    pub async fn commit(mut self) -> Result<CommitSeq> {
        if let Err(error) = self.complete_changes() {
            Box::pin(self.abort()).await;
            return Err(error);
        }
        if !self.has_changes() {
            let outcome = self.check_undone_keys().await.map(|()| self.snapshot.seq());
            // Nodes that hold nothing of it any more are to forget it.
            self.abort().await;
            return outcome;
        }
        let (cluster, id, before) = (Arc::clone(&self.cluster), self.id, self.cluster.snapshot());
        let ended = cluster.mirror.see_through(AssertUnwindSafe(run(self)).catch_unwind());
        match ended.await.map_err(|_| cut_short())? {
            Ended::Answered(answer) => answer,
            Ended::InDoubt(error) => Box::pin(cluster.ask_outcome(id, before)).await.unwrap_or(Err(error)),
        }
    }

    /// Adds the changes of the catalog that only the commit makes, and checks all against the newest catalog.
    fn complete_changes(&mut self) -> Result<()> {
        if !self.unchecked.is_empty() || !self.deferred.is_empty() {
            return Err(Error::internal("rows were not checked against an exclusion constraint"));
        }
        if self.holds_load() {
            return Err(Error::internal("the rows of a load were not staged"));
        }
        self.note_new_sequences()?;
        self.note_own_positions()?;
        self.mark_rewrites()?;
        if self.changes.is_empty() { Ok(()) } else { self.check_assumptions(&self.changes, &self.cluster.catalog()) }
    }

    /// For a transaction that reads nothing, and only inserts into this table. It need not catch up with the leader or lock the table
    /// first, because its commit fails with `40001` if that would have made a difference. `false`: it must do both.
    pub fn defer_lock(&mut self, table: TableId) -> bool {
        let (catalog, cluster) = (&self.base, &self.cluster);
        // The leader may be gone, and only a commit with a record can find out afterwards how it has ended.
        let needs_record = catalog.table_by_id(table).is_some_and(|table| catalog.placement(table).factor > 1);
        // A node may be back, and its replica would fall behind for nothing.
        let has_all_nodes = catalog.nodes().all(|node| cluster.node_up(&node.name));
        if !(needs_record && has_all_nodes && cluster.is_remote()) {
            return false;
        }
        let (object, term) = (Object::Table(catalog.root_of(table)), Term::Transaction(self.id.number));
        let wanted = Wanted { owner: self.owner, object, mode: Mode::RowExclusive, term };
        cluster.locks.assume(&wanted);
        self.deferred_lock = Some(DeferredLock { wanted, catalog: catalog.seq() });
        true
    }

    /// Forgets everything, here and on the nodes.
    #[boxed]
    pub async fn abort(mut self) {
        abort(&mut self).await;
    }

    /// Once it has committed. Rows that retention has removed leave no other trace.
    fn log_dropped_chunks(&self) {
        let job = self.changes.iter().find_map(|change| match change {
            CatalogChange::EndRun { job, .. } => Some(*job),
            _ => None,
        });
        let mut dropped = BTreeMap::<TableId, BTreeSet<ChunkId>>::new();
        for change in &self.changes {
            if let CatalogChange::DropChunk { table, chunk } = change {
                dropped.entry(*table).or_default().insert(*chunk);
            }
        }
        for (id, ids) in dropped {
            let Some(table) = self.base.table_by_id(id) else { continue };
            let Some(hypertable) = &table.hypertable else { continue };
            let is_time = table.column_by_id(hypertable.time_column).is_some_and(|column| {
                matches!(column.ty.unlimited(), PgType::Timestamptz | PgType::Timestamp | PgType::Date | PgType::Uuid)
            });
            let shown = |bound: i64| match DateTime::from_timestamp_micros(bound) {
                Some(time) if is_time => time.to_rfc3339(),
                _ => bound.to_string(),
            };
            for chunk in self.base.chunks(id).only(&ids) {
                let (name, start, end) = (chunk.name(hypertable), shown(chunk.time.start()), shown(chunk.time.end()));
                tracing::info!(table = %self.base.shown_name(table), chunk = %name, %start, %end, job, "dropped a chunk");
            }
        }
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        if self.ended {
            return;
        }
        if self.dropped || self.staging.is_empty() || tokio::runtime::Handle::try_current().is_err() {
            self.end(Vec::new());
            return;
        }
        // The same transaction again, so that it stays among the running until the nodes were told.
        let mut rest = Transaction::at(Arc::clone(&self.cluster), self.id, self.owner, Arc::clone(&self.snapshot));
        std::mem::swap(&mut rest.staging, &mut self.staging);
        rest.dropped = true;
        self.cluster.spawn(async move { abort(&mut rest).await });
    }
}

async fn run(mut txn: Transaction) -> Ended {
    txn.staging.close();
    txn.announce();
    txn.set_phase(Phase::Preparing);
    let ended = Ending::new(&mut txn).carry_out(Rows::ToCommit).await;
    failpoint::soon("c8");
    ended
}

/// Tells all participants to forget the transaction. One that cannot be told now is told by the leader.
async fn abort(txn: &mut Transaction) {
    txn.staging.forget_unsent();
    if txn.staging.is_empty() {
        return end(txn, Vec::new()).await;
    }
    txn.staging.give_up_waiting();
    Box::pin(Ending::new(txn).carry_out(Rows::ToAbort)).await;
}

/// On return the leader has released its locks, so that its client finds them free on any server.
async fn end(txn: &mut Transaction, untold: Vec<NodeName>) {
    if txn.end(untold) && txn.cluster.is_remote() {
        // The end of the lease releases them too.
        let _ = txn.cluster.leader.sync().await;
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Rows {
    /// Those that were sent.
    ToAbort,
    /// Those that were sent, on every replica that is to vote.
    ToCommit,
    All,
}

/// Waits until the rows are on their nodes, and tells whether the commit needs a record.
async fn send_rows(txn: &mut Transaction, rows: Rows) -> Result<bool> {
    if rows == Rows::ToAbort {
        txn.staging.arrived().await?;
        return Err(Error::new(SqlState::SERIALIZATION_FAILURE, "the transaction was aborted"));
    }
    let has_only_rows =
        txn.changes.is_empty() && txn.key.is_none() && txn.deferred_lock.is_none() && txn.members_count == 0;
    let needs_record = !txn.staging.shortcuts.takes(Shortcut::OnePhaseCommits, has_only_rows);
    let bytes_max = if txn.cluster.is_remote() { RELAYED_BYTES_MAX } else { ONE_PHASE_BYTES_MAX };
    let is_too_large = !needs_record && txn.staging.sole_unsent_bytes() > bytes_max;
    if rows == Rows::All || is_too_large || !txn.staging.shortcuts.allows(Shortcut::RowsWithCommit) {
        txn.staging.flush().await?;
    }
    Ok(txn.enter().await?
        || needs_record
        || txn.cluster.is_handing_over.load(Ordering::Relaxed) && !txn.staging.is_empty())
}

struct Ending<'a> {
    core: Voting,
    txn: &'a mut Transaction,
    cluster: Arc<Cluster>,
    links: BTreeMap<NodeName, Link>,
    calls: FuturesUnordered<BoxFuture<'static, Input>>,
}

impl<'a> Ending<'a> {
    fn new(txn: &'a mut Transaction) -> Ending<'a> {
        let (core, cluster) = (Voting::begin(txn.asynchronous), Arc::clone(&txn.cluster));
        Ending { core, txn, cluster, links: BTreeMap::new(), calls: FuturesUnordered::new() }
    }

    async fn carry_out(mut self, rows: Rows) -> Ended {
        let mut next = Some(self.flush(rows).await);
        let ended = 'steps: loop {
            let input = match next.take() {
                Some(input) => input,
                None => self.next_answer().await,
            };
            for output in self.core.step(input) {
                match output {
                    Output::Flush => next = Some(Box::pin(self.flush(Rows::All)).await),
                    Output::Prepare(node) => self.prepare(node),
                    Output::Abort(node) => {
                        let (link, id) = (self.links[&node].clone(), self.txn.id);
                        self.txn.set_phase(Phase::Aborting);
                        self.calls.push(Box::pin(async move { Input::Aborted(node, link.abort(id).await) }));
                    }
                    Output::Send(protocol) => next = Some(self.send(protocol).await),
                    Output::End(untold) => end(self.txn, untold).await,
                    Output::Answer(answer) => break 'steps Ended::Answered(answer),
                    Output::AskOutcome(error) => break 'steps Ended::InDoubt(error),
                }
            }
        };
        self.txn.forget();
        ended
    }

    async fn flush(&mut self, rows: Rows) -> Input {
        let needs_record = tokio::select! {
            biased;
            sent = send_rows(self.txn, rows) => sent,
            () = self.cluster.ended.cancelled() => return Input::LeaseEnded,
        };
        if self.cluster.check().is_err() {
            return Input::LeaseEnded;
        }
        self.links = self.txn.staging.links().into_iter().map(|link| (link.name().clone(), link)).collect();
        failpoint::pass("g1");
        Input::Flushed { participants: self.links.keys().cloned().collect(), needs_record }
    }

    fn prepare(&mut self, node: NodeName) {
        let (link, unsent, id) = (self.links[&node].clone(), self.txn.staging.unsent(&node), self.txn.id);
        let (cluster, touched) = (Arc::clone(&self.cluster), Arc::clone(&self.txn.touched));
        let left_out = self.txn.staging.left_out().clone();
        self.calls.push(Box::pin(async move {
            failpoint::pass("c3");
            the_living().await;
            failpoint::soon("c4");
            let vote = match unsent {
                Some(Stage { sub, writes }) => link.stage_and_prepare(id, sub, writes),
                None => link.prepare(id),
            };
            // A node with a sick disk stays up if another table needs it. This commit may not.
            let passed_over = async {
                let error = link.until_passed_over().await;
                let stands_in = |other: &NodeName| {
                    *other != node && !left_out.contains_key(other) && !cluster.nodes.is_avoided(other)
                };
                touched.values().all(|held| held.nodes().any(stands_in)).then_some(error)
            };
            let vote = tokio::select! {
                biased;
                vote = vote => vote,
                Some(error) = passed_over => Err(error),
            };
            Input::Voted(node, vote)
        }));
    }

    async fn next_answer(&mut self) -> Input {
        let input = tokio::select! {
            biased;
            input = self.calls.next() => input.expect("until it answers, the core waits for something"),
            () = self.cluster.ended.cancelled() => Input::LeaseEnded,
        };
        let Input::Voted(node, no @ Err(_)) = input else { return input };
        if let no @ Err(_) = self.txn.staging.tolerate(&node, no) {
            return Input::Voted(node, no);
        }
        self.links.remove(&node);
        Input::LeftOut(node)
    }

    async fn send(&mut self, protocol: Protocol) -> Input {
        failpoint::pass("g2");
        if self.cluster.check().is_err() {
            return Input::Answered(Verdict::Ended(Err(not_decided())));
        }
        let request = Box::new(self.request(protocol));
        let request = match request.lock.clone() {
            _ if !self.cluster.is_remote() => Request::Commit(request),
            _ if self.txn.base.allows(Gate::Groups) => Request::CommitById(CommitById::from(request)),
            Some(lock) => Request::LockAndCommit(lock, request),
            None => Request::Commit(request),
        };
        // Nobody here may abort it any more, not even a panic.
        self.txn.ended = true;
        let answer = self.cluster.leader.call(request);
        failpoint::soon("g3");
        let verdict = match answer.await {
            Ok(Answer::Verdict(verdict)) => verdict,
            other => {
                // Only the end of the lease makes sure that the request is not taken later.
                self.cluster.end(other.err().unwrap_or_else(wrong_answer));
                if Bug::GatewayAbortsLate.is_on() {
                    for link in self.links.values() {
                        let _ = link.abort(self.txn.id).await;
                    }
                }
                return Input::LeaseEnded;
            }
        };
        failpoint::pass("g4");
        match &verdict {
            Verdict::Declined | Verdict::NeedsVotes => self.txn.ended = false,
            Verdict::Ended(Ok(seq)) => {
                self.txn.share_keys(*seq);
                self.txn.log_dropped_chunks();
            }
            Verdict::Ended(Err(_)) | Verdict::Repeated(_) => {}
        }
        Input::Answered(verdict)
    }

    fn request(&self, protocol: Protocol) -> CommitRequest {
        let txn = &*self.txn;
        let incarnation = |node: &NodeName| txn.followed.node(node).map_or(0, |node| node.incarnation);
        CommitRequest {
            txn: txn.id.number,
            participants: self.links.keys().map(|node| (node.clone(), incarnation(node))).collect(),
            protocol,
            rows: self
                .links
                .keys()
                .next()
                .filter(|_| protocol != Protocol::TwoPhase)
                .and_then(|node| txn.staging.unsent(node)),
            holders: txn.holders(),
            unreached: if self.cluster.is_remote() { self.cluster.nodes.unreached() } else { Vec::new() },
            changes: txn.changes_to_commit(),
            private: txn.private.clone(),
            keys: txn.keys.clone(),
            removals: txn.own_keys.removals.clone(),
            written: Arc::clone(&txn.written),
            archived: txn.archived_drops(),
            reads: txn.reads.as_ref().map(|reads| reads.at(txn.snapshot.seq())),
            key: txn.key.clone(),
            is_client_write: txn.is_client_write,
            notifications: txn.notifications.clone(),
            lock: txn.deferred_lock.clone(),
            members_count: txn.members_count,
        }
    }
}
