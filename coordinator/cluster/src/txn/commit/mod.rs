//! How a transaction ends.
//!
//! 1. All rows are on their nodes, but for a few that the next call takes along (`Staging::arrived`), and no
//!    replica of its chunks gets in sync from here on (`Transaction::enter`).
//! 2. One participant, no change of the catalog and no idempotency key: the participant decides alone.
//! 3. Else every participant votes; one no, or no answer: abort everywhere, nothing was logged. A node that fails is left
//!    out instead if other replicas have its rows; the record then marks its own as behind.
//! 4. Under the commit lock: the changes are checked against the newest catalog, a sequence is taken, `Commit` is
//!    appended (`Cluster::decide`). Durable, it is the commit point.
//! 5. The catalog is shown, participants are told; who cannot be told is down, and is told before it comes up.
//! 6. The sequence is closed. Snapshots show the transaction as soon as no earlier sequence is open.
//! 7. Only then are its locks released.
//!
//! `core` decides which of these comes next; this file carries out what it says, with links, log, sequence and catalog.

pub(super) mod core;

use self::core::{Commit, Input, Output};
use super::cluster::Cluster;
use super::link::Link;
use super::listing::Phase;
use super::log::{Position, unknown_outcome};
use super::record::{Machine, Record};
use super::transaction::Transaction;
use crate::ingest::{NewChunks, Stage};
use catalog::{CatalogChange, CatalogState};
use definitions::{ChunkDef, KeyDef};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use proto::{ChunkId, CommitMode, CommitSeq, DataNode, Error, NodeName, Reaction, Result, SqlState, TableId, TxnId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::failpoint;

/// How often a session looks whether a lost node is back to tell how a commit ended.
const RESOLVE_INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn run(mut txn: Transaction) -> Result<CommitSeq> {
    txn.staging.close();
    txn.begin_commit();
    let settled = send_rows(&mut txn, Rows::ToCommit).await;
    let mut ending = Ending::new(&mut txn);
    let outputs = ending.commit.step(settled);
    let repeated = Arc::clone(&ending.repeated);
    let cluster = Arc::clone(&ending.cluster);
    let ended = ending.carry_out(outputs).await;
    cluster.note_moment();
    if let (Ok(seq), Some(known)) = (&ended, txn.own_keys.take_known()) {
        cluster.key_cache.write().share(known, *seq);
    }
    match repeated.get() {
        Some(former) => cluster.happened_before(*former).await,
        None => ended,
    }
}

/// Tells all participants to forget the transaction. One that cannot be told now is told when it comes up.
pub(super) async fn abort(txn: &mut Transaction) {
    txn.staging.give_up_waiting();
    txn.staging.forget_unsent();
    let settled = send_rows(txn, Rows::Sent).await;
    let mut ending = Ending::new(txn);
    let outputs = match settled {
        Input::LeadershipLost => ending.commit.step(settled),
        _ => ending.commit.give_up(),
    };
    // It says that the transaction was aborted.
    let _ = ending.carry_out(outputs).await;
}

enum Rows {
    Sent,
    /// Those that were sent, on every replica that is to vote.
    ToCommit,
    All,
}

/// Waits until its rows are on their nodes: not on a node that hangs when there is nothing more to commit here.
async fn send_rows(txn: &mut Transaction, rows: Rows) -> Input {
    let cluster = Arc::clone(&txn.cluster);
    let arrived = async {
        match rows {
            Rows::Sent => txn.staging.arrived().await,
            Rows::ToCommit => txn.enter().await,
            Rows::All => txn.staging.flush().await,
        }
    };
    tokio::select! {
        biased;
        settled = arrived => Input::Settled(settled),
        () = cluster.ended.cancelled() => {
            txn.ended = true;
            Input::LeadershipLost
        }
    }
}

/// The end of a transaction, and what it needs to come about.
struct Ending<'a> {
    commit: Commit,
    txn: &'a mut Transaction,
    cluster: Arc<Cluster>,
    links: BTreeMap<NodeName, Link>,
    /// Where its record is, and the catalog with it.
    decided: Option<(Position, Arc<CatalogState>)>,
    /// The commit that had its key: this one was given up.
    repeated: Arc<OnceLock<CommitSeq>>,
    calls: FuturesUnordered<BoxFuture<'static, Input>>,
    /// Answers that were there at once.
    inputs: VecDeque<Input>,
}

impl<'a> Ending<'a> {
    fn new(txn: &'a mut Transaction) -> Ending<'a> {
        let links = txn.staging.links().into_iter().map(|link| (link.name().clone(), link)).collect::<BTreeMap<_, _>>();
        Ending {
            commit: Commit::begin(
                links.keys().cloned().collect(),
                !txn.changes.is_empty() || txn.key.is_some() || txn.entry.as_ref().is_some_and(|entry| entry.marks),
                txn.asynchronous,
            ),
            cluster: Arc::clone(&txn.cluster),
            txn,
            links,
            decided: None,
            repeated: Arc::default(),
            calls: FuturesUnordered::new(),
            inputs: VecDeque::new(),
        }
    }

    async fn carry_out(mut self, mut outputs: Vec<Output>) -> Result<CommitSeq> {
        loop {
            for output in outputs {
                match output {
                    Output::Answer(answer) => {
                        failpoint::soon("c8");
                        return answer;
                    }
                    Output::SendRows => self.inputs.push_back(send_rows(self.txn, Rows::All).await),
                    output => self.perform(output),
                }
            }
            let input = match self.inputs.pop_front() {
                Some(input) => input,
                None => tokio::select! {
                    biased;
                    input = self.calls.next() => input.expect("until it answers, the core waits for something"),
                    () = self.cluster.ended.cancelled() => {
                        // Whoever leads next finds out, and tells; nothing may be told from here any more.
                        self.txn.ended = true;
                        Input::LeadershipLost
                    }
                },
            };
            let input = match input {
                Input::Voted(node, no @ Err(_)) => self.failed_vote(node, no),
                input => input,
            };
            outputs = self.commit.step(input);
            if outputs.contains(&Output::OutcomeLeft) {
                // It may yet commit below later snapshots: no reader and no catch-up must meet it before a handshake.
                self.links.iter().for_each(|(node, link)| take_down(link, self.txn.id, unknown(node)));
            }
        }
    }

    fn failed_vote(&mut self, node: NodeName, no: Result<()>) -> Input {
        if let no @ Err(_) = self.txn.staging.tolerate(&node, no) {
            return Input::Voted(node, no);
        }
        self.links.remove(&node);
        Input::LeftOut(node)
    }

    fn perform(&mut self, output: Output) {
        let (cluster, id) = (Arc::clone(&self.cluster), self.txn.id);
        if let Some(phase) = phase_of(&output)
            && let Some((_, now)) = cluster.progress.lock().get_mut(&id.number)
        {
            *now = phase;
        }
        match output {
            Output::Prepare(node) => {
                let (link, unsent) = (self.links[&node].clone(), self.txn.staging.unsent(&node));
                self.call(async move {
                    failpoint::pass("c3");
                    the_living().await;
                    failpoint::soon("c4");
                    let vote = match unsent {
                        Some(Stage { sub, writes }) => link.stage_and_prepare(id, sub, writes).await,
                        None => link.prepare(id).await,
                    };
                    Input::Voted(node, vote)
                });
            }
            Output::Abort(node) => {
                let link = self.links[&node].clone();
                self.call(async move { Input::Aborted(node, link.abort(id).await) });
            }
            Output::Decide => {
                failpoint::pass("c5");
                // From here on the log says how it ended, and nobody may abort it, not even a panic.
                self.txn.ended = true;
                let placed = cluster.decide(self.txn, &self.repeated).map(|(seq, position, catalog)| {
                    self.decided = Some((position, catalog));
                    seq
                });
                self.txn.ended = placed.is_ok();
                let left_out = self.links.extract_if(.., |node, _| self.txn.staging.left_out().contains_key(node));
                self.inputs.extend(left_out.map(|(node, _)| Input::LeftOut(node)));
                self.inputs.push_back(Input::Placed(placed));
            }
            Output::TakeSequence => {
                let tip = cluster.tip.lock();
                let checked = cluster.check_commit(&tip, self.txn).and_then(|()| self.txn.check_no_marks(&tip.catalog));
                let placed = checked.map(|()| cluster.place(self.txn));
                self.inputs.push_back(Input::Placed(placed));
            }
            Output::Sync => {
                let position = self.decided().0;
                failpoint::pass("c6");
                self.call(async move {
                    let recorded = cluster.log.sync(position).await;
                    failpoint::pass("c7");
                    Input::Recorded(recorded)
                });
            }
            Output::Owe(seq) => cluster.owed.lock().owe_commit(id, seq, self.links.keys().cloned()),
            Output::Publish => {
                cluster.catalog.publish(Arc::clone(&self.decided().1));
                self.txn.log_dropped_chunks();
            }
            Output::Commit(node, seq, mode) => {
                let link = self.links[&node].clone();
                let unsent = (mode != CommitMode::Prepared).then(|| self.txn.staging.unsent(&node)).flatten();
                self.call(async move {
                    the_living().await;
                    failpoint::soon("c9");
                    let outcome = match unsent {
                        Some(Stage { sub, writes }) => match link.stage_and_commit(id, sub, writes, seq, mode).await {
                            Ok(false) => return Input::Declined,
                            outcome => outcome.map(drop),
                        },
                        None => link.commit(id, seq, mode).await,
                    };
                    match mode {
                        CommitMode::Prepared => Input::Told(node, outcome),
                        _ => Input::Committed { outcome, node_up: link.is_up() },
                    }
                });
            }
            Output::Acknowledged(node) => cluster.owed.lock().acknowledged(&id, &node),
            Output::TakeDown(node, error) => take_down(&self.links[&node], id, error),
            Output::OweOutcome(node) => cluster.owed.lock().owe_outcome(id, node),
            Output::OutcomeKnown => cluster.owed.lock().outcome_known(&id),
            Output::OutcomeLeft => cluster.owed.lock().outcome_left(&id),
            Output::Ask { node, later } => {
                let link = self.links[&node].clone();
                self.call(async move {
                    if later {
                        tokio::time::sleep(RESOLVE_INTERVAL).await;
                    }
                    Input::Outcome(link.outcome(id).await)
                });
            }
            Output::LimitAsking => {
                let limit = cluster.options.resolve_timeout;
                self.call(async move {
                    tokio::time::sleep(limit).await;
                    Input::TimeUp
                });
            }
            Output::OweAbort(node) => cluster.owed.lock().owe_abort(node, id),
            Output::LogFailed(error) => {
                tracing::error!(%error, txn = %id, "the two-phase log failed");
                // It stays among the running.
                self.txn.ended = true;
                cluster.end(error);
            }
            Output::Close(seq) => cluster.sequence.close(seq),
            Output::End => {
                self.txn.end();
                if self.decided.is_some() {
                    failpoint::pass("c10");
                    cluster.finish_commits();
                }
            }
            Output::Await(seq) => self.call(async move {
                cluster.wait_visible(seq).await;
                if cluster.snapshot() >= seq { Input::Visible } else { Input::LeadershipLost }
            }),
            Output::Unlock => self.txn.unlock(),
            Output::SendRows | Output::Answer(_) => unreachable!("the loop does it"),
        }
    }

    fn call(&self, call: impl Future<Output = Input> + Send + 'static) {
        self.calls.push(Box::pin(call));
    }

    fn decided(&self) -> &(Position, Arc<CatalogState>) {
        self.decided.as_ref().expect("the record was appended")
    }
}

impl Drop for Ending<'_> {
    /// A bug must not leave a sequence open, behind which no commit would be seen any more. Who leads next begins from the
    /// log, and finds out how this one ended.
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.cluster.log.resign(&Error::internal("a commit ended in a panic"));
        }
    }
}

/// A coordinator that dies at a failpoint sends nothing more.
async fn the_living() {
    if failpoint::is_dying() {
        std::future::pending().await
    }
}

/// Where a transaction is from this output on.
fn phase_of(output: &Output) -> Option<Phase> {
    match output {
        Output::Prepare(_) => Some(Phase::Preparing),
        Output::Decide | Output::Commit(_, _, CommitMode::OnePhase | CommitMode::Asynchronous) => Some(Phase::Deciding),
        Output::Commit(_, _, CommitMode::Prepared) => Some(Phase::Committing),
        Output::Abort(_) => Some(Phase::Aborting),
        Output::Ask { .. } | Output::LogFailed(_) => Some(Phase::Unknown),
        _ => None,
    }
}

/// Tells an up node of a durable decision, as the transaction itself would.
pub(super) async fn push(cluster: &Cluster, txn: TxnId, seq: CommitSeq, link: &Link) {
    match link.commit(txn, seq, CommitMode::Prepared).await {
        Ok(()) => cluster.owed.lock().acknowledged(&txn, link.name()),
        Err(error) => take_down(link, txn, error),
    }
}

fn take_down(link: &Link, txn: TxnId, error: Error) {
    if link.is_up() {
        tracing::error!(node = %link.name(), %txn, %error, "a data node has not confirmed a commit");
        link.set_down(error);
    }
}

/// What a session is told of a one-round commit that its node did not answer for.
fn unknown(node: &NodeName) -> Error {
    let text = format!("connection to data node \"{node}\" was lost while it committed");
    Error::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, text)
        .detail("Whether the transaction was committed is not known.")
        .reaction(Reaction::Resolve)
}

/// The same, when the node was no longer waited for.
fn leadership_lost_meanwhile() -> Error {
    let text = "this coordinator does not lead any more: whether the transaction was committed is not known";
    Error::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, text).reaction(Reaction::Resolve)
}

/// What a transaction rests on, and what must still hold when it commits.
pub(super) struct Claims<'a> {
    /// Chunks written to.
    pub(super) touched: &'a BTreeMap<ChunkId, Arc<ChunkDef>>,
    /// Those of them that only this transaction knows.
    pub(super) private: &'a BTreeSet<ChunkId>,
    /// The keys that rows were checked against.
    pub(super) keys: &'a BTreeMap<TableId, Vec<KeyDef>>,
}

impl Claims<'_> {
    /// Every chunk the transaction wrote to must still be there, or become one with this commit.
    pub(super) fn check(&self, newest: &CatalogState, new_chunks: &NewChunks) -> Result<()> {
        let is_live = |chunk: &Arc<ChunkDef>| {
            self.private.contains(&chunk.id)
                || newest.chunks(chunk.table).contains(chunk)
                || new_chunks.is_pending(chunk)
        };
        let lost = |text: &str| Err(Error::new(SqlState::SERIALIZATION_FAILURE, text).reaction(Reaction::Abort));
        if !self.touched.values().all(is_live) {
            return lost("could not serialize access due to a concurrent drop of chunks");
        }
        // Rows that are committed were checked against the keys their table has.
        let same_keys = |(table, keys): (&TableId, &Vec<KeyDef>)| {
            newest.table_by_id(*table).is_none_or(|table| table.keys == *keys)
        };
        match self.keys.iter().all(same_keys) {
            true => Ok(()),
            false => lost("could not serialize access due to a concurrent change of a unique key"),
        }
    }
}

impl Cluster {
    /// Takes the transaction's place in the order of commits. The record is appended, not durable. One whose key a commit
    /// has had is refused, and `repeated` says which that was.
    fn decide(
        &self,
        txn: &mut Transaction,
        repeated: &OnceLock<CommitSeq>,
    ) -> Result<(CommitSeq, Position, Arc<CatalogState>)> {
        let mut tip = self.tip.lock();
        if let Some(former) = txn.key.as_deref().and_then(|key| tip.repeats.of(key)) {
            let _ = repeated.set(former);
            let text = "a transaction with this idempotency key was committed before";
            return Err(Error::new(SqlState::SERIALIZATION_FAILURE, text));
        }
        self.check_commit(&tip, txn)?;
        let marks = txn.marks(&tip.catalog)?;
        let participants = txn.staging.links().iter().map(|link| link.name().clone()).collect();
        let seq = self.place(txn);
        let (changes, key) = ([txn.changes.clone(), marks].concat(), txn.key.clone());
        let record = Record::Commit { txn: txn.id, seq, participants, changes, key };
        let appended = tip.apply_once(&record, || self.log.append(&record));
        let position = appended.inspect_err(|_| self.sequence.close(seq))?;
        *self.newest.write() = Arc::clone(&tip.catalog);
        self.history.lock().note_catalog(&tip.catalog);
        self.new_chunks.published(added_chunks(&txn.changes));
        Ok((seq, position, Arc::clone(&tip.catalog)))
    }

    /// What a transaction answers whose key was committed before, as soon as that is certain.
    async fn happened_before(&self, former: CommitSeq) -> Result<CommitSeq> {
        self.wait_visible(former).await;
        match self.check() {
            Err(end) if self.sequence.snapshot() < former => Err(unknown_outcome(&end)),
            _ => Ok(former),
        }
    }

    fn check_commit(&self, tip: &Machine, txn: &Transaction) -> Result<()> {
        self.check()?;
        if txn.is_client_write {
            tip.catalog.check_not_restoring()?;
        }
        let claims = Claims { touched: &txn.touched, private: &txn.private, keys: &txn.keys };
        claims.check(&tip.catalog, &self.new_chunks)?;
        self.change_maps.read().check_archived(txn)?;
        match &txn.reads {
            Some(reads) => self.changes.lock().check(reads, txn.snapshot().seq(), &txn.base, &tip.catalog),
            None => Ok(()),
        }
    }

    /// Takes the transaction's place in the order of commits, under the commit lock.
    fn place(&self, txn: &Transaction) -> CommitSeq {
        let seq = self.sequence.open();
        self.key_cache.write().note_removals(&txn.own_keys, seq);
        self.change_maps.write().note(&txn.written, seq, self.clock.now_us());
        self.changes.lock().note(txn.touched.keys().copied(), seq, self.sequence.oldest());
        seq
    }

    /// Notes the decisions that everybody has acknowledged. Nobody waits for it: a lost `Done` is told again.
    pub(super) fn finish_commits(&self) {
        let done = self.owed.lock().told_everybody();
        for txn in done {
            let record = Record::Done { txn };
            let mut tip = self.tip.lock();
            if let Err(error) = self.log.note(&record) {
                tracing::warn!(%error, "could not note a finished transaction");
                return;
            }
            tip.apply(&record).expect("Done is never refused");
            drop(tip);
            self.owed.lock().finished(&txn);
        }
    }
}

pub(super) fn added_chunks(changes: &[CatalogChange]) -> impl Iterator<Item = (TableId, ChunkId)> {
    changes.iter().filter_map(|change| match change {
        CatalogChange::AddChunk(chunk) => Some((chunk.table, chunk.id)),
        _ => None,
    })
}
