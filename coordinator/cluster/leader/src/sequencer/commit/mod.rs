//! The leader's half of a commit. The gateway has staged the rows and collected the votes.
//!
//! 1. The transaction passes the barriers of its chunks: none of their replicas gets in sync from here on.
//! 2. Under the commit lock it is checked against the newest catalog, and takes a sequence (`checks`). If only one
//!    replica of a chunk has voted, its `hints` are written first.
//! 3. With two phases, `Commit` is appended, and is the commit point once it is durable. With one phase, the only
//!    participant decides.
//! 4. The catalog is published and the participants are told. One that cannot be told is down, and is told before it comes up.
//! 5. The sequence is closed. Snapshots show the transaction as soon as no earlier sequence is open.
//! 6. Only then are its locks released, and its gateway answered.
//!
//! `core` decides which of these comes next; this file carries out what it says, with links, log, sequence and catalog.

mod checks;
pub(crate) mod core;

use self::core::{Deciding, Input, Output, unknown};
use crate::sequencer::Sequencer;
use crate::sequencer::census::Taken;
use crate::sequencer::decisions::{take_down, tell};
use crate::sequencer::holdings::Holdings;
use crate::sequencer::log::{Logged, Record};
use crate::sequencer::replicas::CommitHints;
use crate::sequencer::state::Passage;
use catalog::CatalogChange;
use checks::Appended;
use cluster::Link;
use cluster::errors::{cut_short, not_decided, replicas_changed, unanswered, unknown_outcome, wrong_answer};
use cluster::leader::{CommitRequest, Protocol, Stage, Verdict};
use cluster::running::{Phase, lease_of};
use cluster::runtime::{sleep, timeout};
use cluster::tasks::{SeenThrough, the_living};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use proto::failpoint::Bug;
use proto::{CommitMode, CommitSeq, Error, NodeName, NodeTransactions, Result, TxnId, failpoint};
use std::collections::{BTreeMap, VecDeque};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

/// How often the leader looks whether a lost node is back to tell how a commit ended.
const RESOLVE_INTERVAL: Duration = Duration::from_millis(50);

impl Taken {
    /// Goes on when the future is dropped. `holdings` are those of its lease, unless it is the leader's own.
    pub(crate) fn commit(
        self,
        mut request: Box<CommitRequest>,
        holdings: Option<Arc<Holdings>>,
    ) -> SeenThrough<Verdict> {
        let mirror = Arc::clone(&self.sequencer.mirror);
        request.txn = self.id.number;
        let verdict = AssertUnwindSafe(run(self, request, holdings)).catch_unwind();
        mirror.see_through(verdict.map(|verdict| verdict.unwrap_or_else(|_| Verdict::Ended(Err(cut_short())))))
    }
}

async fn run(taken: Taken, mut request: Box<CommitRequest>, holdings: Option<Arc<Holdings>>) -> Verdict {
    let (sequencer, mut links) = (&taken.sequencer, BTreeMap::new());
    for node in request.participants.keys() {
        match sequencer.nodes.link(node) {
            Ok(link) => drop(links.insert(node.clone(), link)),
            Err(_) => drop(request.holders.left_out.insert(node.clone(), replicas_changed())),
        }
    }
    let (core, first) = Deciding::begin(links.keys().cloned().collect(), request.protocol);
    let mut ending = Ending {
        core,
        sequencer: Arc::clone(sequencer),
        id: taken.id,
        passage: holdings.as_ref().and_then(|holdings| holdings.with(request.txn, |held| held.passage.take()).ok()?),
        request,
        holdings,
        links,
        hints: CommitHints::default(),
        appended: None,
        repeated: None,
        calls: FuturesUnordered::new(),
        inputs: VecDeque::new(),
    };
    let verdict = ending.carry_out(vec![first]).await;
    sequencer.history.lock().note_moment(sequencer);
    match ending.repeated {
        Some(former) => {
            sequencer.happened_before(former).await.map_or_else(|error| Verdict::Ended(Err(error)), Verdict::Repeated)
        }
        None => verdict,
    }
}

/// The end of a transaction, and what it needs to come about.
struct Ending {
    core: Deciding,
    sequencer: Arc<Sequencer>,
    id: TxnId,
    request: Box<CommitRequest>,
    holdings: Option<Arc<Holdings>>,
    passage: Option<Passage>,
    links: BTreeMap<NodeName, Link>,
    hints: CommitHints,
    appended: Option<Appended>,
    /// The commit that had its key: this one was given up.
    repeated: Option<CommitSeq>,
    calls: FuturesUnordered<BoxFuture<'static, Input>>,
    /// Answers that were there at once.
    inputs: VecDeque<Input>,
}

impl Ending {
    async fn carry_out(&mut self, mut outputs: Vec<Output>) -> Verdict {
        let sequencer = Arc::clone(&self.sequencer);
        loop {
            for output in outputs {
                match output {
                    Output::Answer(answer) => return Verdict::Ended(answer),
                    Output::HandBack(verdict) => return verdict,
                    Output::Decide | Output::TakeSequence => {
                        let placed = tokio::select! {
                            biased;
                            placed = self.place() => placed.transpose().map_or(Input::NeedsVotes, Input::Placed),
                            () = sequencer.ended.cancelled() => Input::LeadershipLost,
                        };
                        let left_out =
                            self.links.extract_if(.., |node, _| self.request.holders.left_out.contains_key(node));
                        self.inputs.extend(left_out.map(|(node, _)| Input::LeftOut(node)).chain([placed]));
                    }
                    output => self.perform(output),
                }
            }
            let input = match self.inputs.pop_front() {
                Some(input) => input,
                None => tokio::select! {
                    biased;
                    input = self.calls.next() => input.expect("until it answers, the core waits for something"),
                    // Whoever leads next finds out, and tells; nothing may be told from here any more.
                    () = sequencer.ended.cancelled() => Input::LeadershipLost,
                },
            };
            outputs = self.core.step(input);
            if outputs.contains(&Output::OutcomeLeft) {
                // It may yet commit below later snapshots: no reader and no catch-up must meet it before a handshake.
                self.links.iter().for_each(|(node, link)| take_down(link, self.id, unknown(node)));
            }
            if let [Output::Close(seq), Output::OutcomeKnown, .., Output::Answer(Err(_)) | Output::HandBack(_)] =
                outputs[..]
            {
                sequencer.changes.lock().withdraw(self.request.holders.chunks(), seq);
            }
            if let [Output::Unlock, Output::Answer(Ok(_))] = outputs[..]
                && let Some(notifications) = self.request.notifications.take()
            {
                sequencer.mailboxes.publish(notifications);
            }
        }
    }

    /// Returns its sequence, or `None` if it needs votes. It never waits once the sequence is taken.
    async fn place(&mut self) -> Result<Option<CommitSeq>> {
        let (sequencer, request) = (&self.sequencer, &mut *self.request);
        if let Some(lock) = &request.lock {
            self.holdings.as_ref().ok_or_else(not_decided)?.with(request.txn, |_| ())?;
            sequencer.take_deferred(lock)?;
        }
        sequencer.check_unreached(request).await?;
        sequencer.secure_positions().await?;
        if self.passage.is_none() && !Bug::NoBarrier.is_on() {
            let chunks = request.holders.touched.keys().copied().collect();
            self.passage = Some(sequencer.replication.barriers.pass(chunks).await);
        }
        // By what is durable: a commit without a record must not rest on a mark that may still be lost.
        let has_marks = !request.marks(&sequencer.catalog())?.is_empty();
        if request.protocol != Protocol::TwoPhase {
            return if has_marks { Ok(None) } else { sequencer.take_sequence(request) };
        }
        if has_marks {
            proto::mark!("recovery: a commit leaves a replica behind");
            sequencer.outlast_former_leader().await;
        }
        failpoint::pass("c5");
        loop {
            if let Some(appended) = sequencer.decide(request, &mut self.hints, &mut self.repeated)? {
                return Ok(Some(self.appended.insert(appended).seq));
            }
            proto::mark!("recovery: a commit writes hints");
            self.hints.write(sequencer, self.id).boxed().await?;
        }
    }

    fn perform(&mut self, output: Output) {
        let (sequencer, id) = (Arc::clone(&self.sequencer), self.id);
        if let Some(phase) = phase_of(&output) {
            sequencer.deciding.lock().insert(id.number, phase);
        }
        match output {
            Output::Abort(node) => {
                assert!(self.appended.is_none(), "a transaction whose decision may be in the log is never aborted");
                let link = self.links[&node].clone();
                self.call(async move { Input::Aborted(node, link.abort(id).await) });
            }
            Output::Sync => {
                let position = self.appended().position;
                failpoint::pass("c6");
                self.call(async move {
                    let recorded = sequencer.log.sync(position).await;
                    failpoint::pass("c7");
                    Input::Recorded(recorded)
                });
            }
            Output::Owe(seq) => {
                sequencer.owed.lock().owe_commit(id, seq, self.links.keys().cloned());
                self.hints.commit(&sequencer, seq);
            }
            Output::Publish => {
                sequencer.catalog.publish(Arc::clone(&self.appended().catalog));
                if self.request.changes.iter().any(|change| matches!(change, CatalogChange::Tier(_))) {
                    sequencer.tiering.queued.notify_one();
                }
                if self.request.begins_restore() {
                    sequencer.sequence_cache.reset();
                } else if self.holdings.is_some() {
                    sequencer.sequence_cache.follow(&self.request.changes);
                }
            }
            Output::Commit(node, seq, mode) => {
                let decided = self.appended.as_ref().map(|appended| appended.seq);
                assert_eq!(decided, (mode == CommitMode::Prepared).then_some(seq), "a node is told what the log says");
                let link = self.links[&node].clone();
                let unsent = self.request.rows.take();
                self.call(async move {
                    the_living().await;
                    failpoint::soon("c9");
                    if mode == CommitMode::Prepared {
                        return tell(&sequencer, id, seq, &link).await;
                    }
                    let outcome = match unsent {
                        Some(Stage { sub, writes }) => match link.stage_and_commit(id, sub, writes, seq, mode).await {
                            Ok(false) => return Input::Declined,
                            outcome => outcome.map(drop),
                        },
                        None => link.commit(id, seq, mode).await,
                    };
                    Input::Committed { outcome, node_up: link.is_up() }
                });
            }
            Output::Acknowledged(node) => sequencer.owed.lock().acknowledged(&id, &node),
            Output::Applied(node) => sequencer.owed.lock().applied(&id, &node),
            Output::TakeDown(node, error) => take_down(&self.links[&node], id, error),
            Output::OweOutcome(node) => sequencer.owed.lock().owe_outcome(id, node),
            Output::OutcomeKnown => sequencer.owed.lock().outcome_known(&id),
            Output::OutcomeLeft => sequencer.owed.lock().outcome_left(&id),
            Output::Ask { node, later } => {
                let link = self.links[&node].clone();
                self.call(async move {
                    if later {
                        sleep(RESOLVE_INTERVAL).await;
                    }
                    Input::Outcome(link.outcome(id).await)
                });
            }
            Output::LimitAsking => {
                let limit = sequencer.options.resolve_timeout;
                let link = self.links.values().next().expect("a commit in one round has a node").clone();
                let generation = link.generation();
                self.call(async move {
                    // A node that has refused the commit and stays up is not lost. It may be busy, and has as long as for a commit.
                    let stays_up = async {
                        while generation.is_some() && link.generation() == generation {
                            sleep(RESOLVE_INTERVAL).await;
                        }
                    };
                    let _ = timeout(link.timeouts().commit, stays_up).await;
                    sleep(limit).await;
                    Input::TimeUp
                });
            }
            Output::OweAbort(node) => sequencer.owed.lock().owe_abort(node, id),
            Output::LogFailed(error) => {
                tracing::error!(%error, txn = %id, "the two-phase log failed");
                sequencer.end(error);
            }
            Output::Close(seq) => sequencer.sequence.close(seq),
            Output::End => {
                self.passage = None;
                self.request.holders.left_out.keys().for_each(|node| sequencer.owed.lock().owe_abort(node.clone(), id));
                if self.appended.is_some() {
                    failpoint::pass("c10");
                    sequencer.finish_commits();
                }
            }
            Output::Await(_) if Bug::AnswerBeforeVisible.is_on() => self.inputs.push_back(Input::Visible),
            Output::Await(seq) => self.call(async move {
                sequencer.wait_visible(seq).await;
                if sequencer.snapshot() >= seq { Input::Visible } else { Input::LeadershipLost }
            }),
            Output::Unlock => self.holdings.iter().for_each(|holdings| holdings.release(id.number)),
            Output::Decide | Output::TakeSequence | Output::Answer(_) | Output::HandBack(_) => {
                unreachable!("the loop does it")
            }
        }
    }

    fn call(&self, call: impl Future<Output = Input> + Send + 'static) {
        self.calls.push(Box::pin(call));
    }

    fn appended(&self) -> &Appended {
        self.appended.as_ref().expect("the record was appended")
    }
}

impl Drop for Ending {
    /// A bug must not leave a sequence open, behind which no commit would be seen any more. Who leads next begins from the
    /// log, and finds out how this one ended.
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.sequencer.log.resign(&Error::internal("a commit ended in a panic"));
        }
    }
}

/// Where a transaction is from this output on.
fn phase_of(output: &Output) -> Option<Phase> {
    match output {
        Output::Commit(_, _, CommitMode::Prepared) | Output::Await(_) => Some(Phase::Committing),
        Output::Abort(_) => Some(Phase::Aborting),
        Output::Ask { .. } | Output::LogFailed(_) => Some(Phase::Unknown),
        _ => None,
    }
}

impl Sequencer {
    /// Changes the catalog in a transaction of the leader's own. Goes on when the future is dropped.
    ///
    /// # Errors
    /// Nothing happened; except under 08007, where it is not known.
    pub async fn change(self: &Arc<Self>, changes: Vec<CatalogChange>) -> Result<()> {
        self.commit_changes(changes).await.map(drop)
    }

    /// The same, and returns a snapshot that shows the changes.
    pub(crate) async fn commit_changes(self: &Arc<Self>, changes: Vec<CatalogChange>) -> Result<CommitSeq> {
        if changes.is_empty() {
            return Ok(self.snapshot());
        }
        match self.own_txn().commit(Box::new(CommitRequest { changes, ..CommitRequest::default() }), None).await {
            Verdict::Ended(outcome) => outcome,
            _ => Err(wrong_answer()),
        }
    }

    /// How a commit with a record has ended, which an earlier lease sent when its snapshot was `after`.
    ///
    /// # Errors
    /// This leadership has ended. The next one may know.
    pub(crate) async fn outcome(&self, txn: TxnId, after: CommitSeq) -> Result<Verdict> {
        let is_settled = Bug::JoinKeepsFormer.is_on()
            || txn.epoch < self.epoch
            || (txn.epoch == self.epoch && self.leases.lock().is_released(lease_of(txn.number)));
        let found = Some(self.tip.lock().outcome(txn, after)).filter(|_| is_settled && txn.cluster == self.id);
        Ok(Verdict::Ended(match found {
            Some(Logged::Committed(seq)) => Ok(self.happened_before(seq).await?),
            Some(Logged::Absent) => Err(not_decided()),
            Some(Logged::Forgotten) | None => {
                Err(unanswered().detail("The leader no longer remembers the commits of that time."))
            }
        }))
    }

    /// Waits until a commit whose record was appended is certain, and visible.
    async fn happened_before(&self, former: CommitSeq) -> Result<CommitSeq> {
        self.wait_visible(former).await;
        match self.check() {
            Err(end) if self.sequence.snapshot() < former => Err(unknown_outcome(&end)),
            _ => Ok(former),
        }
    }

    /// Notes the decisions that everybody has acknowledged. Nobody waits for it: if the note is lost, they are told again.
    pub(crate) fn finish_commits(&self) {
        let txns = self.owed.lock().told_everybody();
        if txns.is_empty() {
            return;
        }
        let record = Record::Finished { txns: txns.clone() };
        if let Err(error) = self.tip.lock().apply_once(&record, || self.log.note(&record)) {
            return tracing::warn!(%error, "could not note finished transactions");
        }
        let mut owed = self.owed.lock();
        txns.iter().for_each(|txn| owed.finished(txn));
    }
}
