//! One transaction's rows on their way to the nodes.
//!
//! Invariants
//! - A few rows without keys are not sent at once: mostly they are all that the transaction writes on their node, and its end
//!   takes them along, which saves a call. Whatever else there is to do there sends them first. So may all that the last
//!   statement writes, when one node gets it or it only inserts; its end then says whether somebody stood in its way.
//! - A node's first block is acknowledged before its next is sent, which then says that it continues: so a node that
//!   restarted in between refuses it, and no transaction commits by half. `ranks` says which nodes are called side by side.
//! - At most `BLOCKS_IN_FLIGHT` blocks are under way to a node; the client waits for the oldest.
//! - Every call is waited for before the transaction ends or is taken back to a savepoint, so that none can arrive after
//!   its abort or discard. A lane with a call whose answer was lost can only be aborted.
//! - A node that fails while others have all that it was sent is left out: it gets nothing more and has no vote. That is no
//!   error here; whether each chunk has a replica left, the transaction looks after.

mod keyed;
mod ranks;
mod waiter;

pub(crate) use waiter::Waiter;

use crate::ingest::Block;
use cluster::Link;
use cluster::errors::is_node_failure;
use cluster::leader::Stage;
use cluster::runtime::spawn;
use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use proto::cost::passed_on;
use proto::{
    ChunkWrite, Error, NodeName, NodeTransactions, Reaction, Result, Shortcuts, SqlState, SubTxn, TxnId, WriteKind,
    failpoint,
};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;
use tokio::task::{JoinError, JoinHandle};

/// One being written by the node, one on the wire.
const BLOCKS_IN_FLIGHT: usize = 2;
/// A larger block is sent at once, unless the commit comes next: the node is to work on it while the client goes on.
const UNSENT_BYTES_MAX: usize = 32 << 10;

pub(crate) struct Staging {
    txn: TxnId,
    /// What is sent now belongs to it.
    sub: SubTxn,
    lanes: BTreeMap<NodeName, Lane>,
    /// The nodes that have unsent keys to judge, in the order in which they are asked unless the votes come first.
    judges: VecDeque<NodeName>,
    /// With the reason.
    left_out: BTreeMap<NodeName, Error>,
    waiter: Waiter,
    /// The transaction ends with the statement that writes now, or has ended with it.
    is_last_statement: bool,
    change: Option<Box<keyed::ChangeCall>>,
    /// Those that the transaction's writes and its commit may take.
    pub(crate) shortcuts: Shortcuts,
}

/// Whether it only adds rows without keys, which no other transaction can hold.
fn is_plain(write: &ChunkWrite) -> bool {
    write.kind == WriteKind::Insert && write.layout.keys.is_empty()
}

/// Nobody else can stand in the way of its rows, so that nothing is to be told of them before the end; or the end comes
/// next.
fn may_stay_unsent(writes: &[ChunkWrite], is_last_statement: bool) -> bool {
    match is_last_statement {
        true => writes.iter().all(|it| matches!(it.kind, WriteKind::Insert | WriteKind::Delete | WriteKind::Change)),
        false => writes.iter().all(is_plain) && are_few(writes),
    }
}

fn are_few<'a>(writes: impl IntoIterator<Item = &'a ChunkWrite>) -> bool {
    writes.into_iter().map(|write| write.body.len()).sum::<usize>() <= UNSENT_BYTES_MAX
}

struct Lane {
    link: Link,
    /// The link's, when the lane began.
    generation: Option<u64>,
    /// Other nodes got all that this one got.
    is_replicated: bool,
    /// All that there is for the node so far.
    unsent: Option<Stage>,
    /// The node has acknowledged a block.
    started: bool,
    /// Nobody knows whether a block arrived, or still will.
    lost: bool,
    /// The first and the last sub-transaction that had a block for it, of those that were not discarded.
    subs: Option<(SubTxn, SubTxn)>,
    under_way: VecDeque<Call>,
}

/// A block on its way.
enum Call {
    /// Its sender waits for it, and saves a change of threads.
    Awaited(BoxFuture<'static, Result<()>>),
    Spawned(JoinHandle<Result<()>>),
}

impl Call {
    async fn ended(&mut self) -> Result<Result<()>, JoinError> {
        match self {
            Call::Awaited(call) => Ok(call.await),
            Call::Spawned(call) => call.await,
        }
    }
}

impl Lane {
    fn new(link: Link) -> Lane {
        Lane {
            generation: link.generation(),
            is_replicated: true,
            link,
            unsent: None,
            started: false,
            lost: false,
            subs: None,
            under_way: VecDeque::new(),
        }
    }

    async fn send_unsent(&mut self, txn: TxnId, waiter: &Waiter) -> Result<()> {
        match self.unsent.take() {
            Some(stage) => self.enqueue(txn, stage, waiter).await?,
            None => return Ok(()),
        }
        self.wait_first().await
    }

    /// A first block leaves only when somebody waits for it.
    async fn enqueue(&mut self, txn: TxnId, stage: Stage, waiter: &Waiter) -> Result<()> {
        while self.under_way.len() >= if self.started { BLOCKS_IN_FLIGHT } else { 1 } {
            self.wait_oldest().await?;
        }
        let (link, continues, waiter) = (self.link.clone(), self.started, waiter.clone());
        let Stage { sub, writes } = stage;
        let turn = waiter.turn(txn, &writes);
        let is_brief = !waiter.waits && may_stay_unsent(&writes, true) && are_few(&writes);
        let call = async move {
            let stage = || {
                let (link, writes) = (link.clone(), writes.clone());
                async move { link.stage(txn, sub, continues, writes).await }
            };
            match waiter.repeat(txn, &writes, turn, stage).await {
                Ok(predecessor) => waiter.await_visible(predecessor).await,
                Err(error) => Err(Box::pin(waiter.refused(&link, &writes, error)).await),
            }
        };
        let is_awaited = is_brief || !continues;
        let call = call.boxed();
        self.under_way.push_back(if is_awaited { Call::Awaited(call) } else { Call::Spawned(spawn(passed_on(call))) });
        Ok(())
    }

    /// Waits for the node's first block, if that is under way.
    async fn wait_first(&mut self) -> Result<()> {
        if !self.started && !self.under_way.is_empty() {
            self.wait_oldest().await?;
            failpoint::pass("c2");
        }
        Ok(())
    }

    /// Returns the errors.
    async fn wait_all(&mut self) -> Vec<(NodeName, Error)> {
        let mut errors = Vec::new();
        while !self.under_way.is_empty() {
            errors.extend(self.wait_oldest().await.err().map(|error| (self.link.name().clone(), error)));
        }
        errors
    }

    async fn wait_oldest(&mut self) -> Result<()> {
        let outcome = self.take_oldest().await;
        // A later block may have overtaken it and failed. The node then refuses all others, and only that one has the cause.
        if outcome.as_ref().is_err_and(|error| error.code == SqlState::SERIALIZATION_FAILURE)
            && let Err(cause) = self.take_oldest().await
            && cause.code != SqlState::SERIALIZATION_FAILURE
            && !is_node_failure(&cause)
        {
            return Err(cause);
        }
        outcome
    }

    async fn take_oldest(&mut self) -> Result<()> {
        // Taken out only when it has ended: a dropped future leaves it to be waited for.
        let Some(call) = self.under_way.front_mut() else { return Ok(()) };
        let outcome = call.ended().await;
        self.under_way.pop_front();
        let ended =
            |e| Error::internal(format!("a call to {} ended: {e}", self.link.name())).reaction(Reaction::Resolve);
        let outcome = outcome.unwrap_or_else(|e| Err(ended(e)));
        match &outcome {
            Ok(()) => self.started = true,
            Err(error) => self.lost |= is_unanswered(error),
        }
        outcome
    }

    /// Whether the `refusal` of a discard only means that the node never knew the transaction: its first block waited for
    /// another one in vain.
    fn was_never_admitted(&self, from: SubTxn, refusal: &Error) -> bool {
        let is_unknown = refusal.code == SqlState::SERIALIZATION_FAILURE && refusal.reaction == Reaction::GiveUp;
        is_unknown && !self.started && !self.lost && self.subs.is_some_and(|(first, _)| first >= from)
    }

    /// # Errors
    /// The node's; 08006 when it was lost with a block under way.
    async fn discard(&mut self, txn: TxnId, subs: Range<SubTxn>) -> Result<()> {
        if self.subs.is_none_or(|(_, last)| last < subs.start) {
            return Ok(());
        }
        if self.lost {
            return Err(connection_lost(&self.link));
        }
        self.link.discard(txn, subs.clone()).await?;
        let kept = self.subs.filter(|(first, _)| *first < subs.start);
        self.subs = kept.map(|(first, _)| (first, SubTxn(subs.start.0 - 1)));
        Ok(())
    }
}

fn is_unanswered(error: &Error) -> bool {
    error.code == SqlState::CONNECTION_FAILURE || error.reaction == Reaction::Resolve
}

fn connection_lost(link: &Link) -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, format!("connection to data node \"{}\" was lost", link.name()))
        .detail("What became of the rows sent to it is not known.")
        .reaction(Reaction::Abort)
}

impl Staging {
    pub(crate) fn new(txn: TxnId, waiter: Waiter) -> Staging {
        Staging {
            txn,
            sub: SubTxn::FIRST,
            lanes: BTreeMap::new(),
            judges: VecDeque::new(),
            left_out: BTreeMap::new(),
            waiter,
            is_last_statement: false,
            change: None,
            shortcuts: Shortcuts::default(),
        }
    }

    /// Tells the node which shortcuts it may take with these writes.
    pub(crate) fn attach_shortcuts(&self, writes: &mut [ChunkWrite]) {
        for write in writes {
            write.shortcuts = self.shortcuts;
        }
    }

    pub(crate) fn set_last_statement(&mut self) {
        self.is_last_statement = true;
    }

    /// Its statement is done: who stands in the way of what is unsent is not waited for, as nobody could cancel that.
    pub(crate) fn close(&mut self) {
        self.waiter.waits = !self.is_last_statement;
    }

    /// How long a block waits for a transaction that stands in its way; `None`: till it ends.
    pub(crate) fn set_wait_limit(&mut self, limit: Option<Duration>) {
        self.waiter.limit = limit;
    }

    pub(crate) fn waiter(&mut self) -> &mut Waiter {
        &mut self.waiter
    }

    /// What is sent, or still waits for others, is not wanted any more.
    pub(crate) fn give_up_waiting(&mut self) {
        self.waiter.give_up();
    }

    /// Whether no node was ever called.
    pub(crate) fn is_empty(&self) -> bool {
        self.lanes.is_empty() && self.left_out.is_empty() && self.change.is_none()
    }

    /// Whether nodes hold, or are about to hold, changes of the transaction.
    pub(crate) fn holds_changes(&self) -> bool {
        self.lanes.values().any(|lane| lane.subs.is_some()) || !self.left_out.is_empty()
    }

    /// Nodes that have no part in the transaction any more, and why. They are to be told to abort it.
    pub(crate) fn left_out(&self) -> &BTreeMap<NodeName, Error> {
        &self.left_out
    }

    pub(crate) fn leave_out(&mut self, node: &NodeName, reason: Error) {
        proto::mark!("recovery: a transaction goes on without a node");
        tracing::debug!(txn = %self.txn, %node, %reason, "a transaction goes on without a node");
        for call in self.lanes.remove(node).into_iter().flat_map(|lane| lane.under_way) {
            if let Call::Spawned(call) = call {
                call.abort();
            }
        }
        self.left_out.entry(node.clone()).or_insert(reason);
    }

    /// What a node's answer means to the transaction: nothing, if the node has failed and can be left out.
    pub(crate) fn tolerate(&mut self, node: &NodeName, answer: Result<()>) -> Result<()> {
        match answer {
            Err(error) if is_node_failure(&error) && self.lanes.get(node).is_none_or(|lane| lane.is_replicated) => {
                self.leave_out(node, error);
                Ok(())
            }
            answer => answer,
        }
    }

    fn tolerate_all(&mut self, errors: Vec<(NodeName, Error)>) -> Result<()> {
        let answers = errors.into_iter().map(|(node, error)| self.tolerate(&node, Err(error))).collect::<Vec<_>>();
        answers.into_iter().collect()
    }

    /// Leaves out nodes that were down since they got their first rows: they may have lost them without knowing it.
    pub(crate) fn leave_out_lost(&mut self) {
        let is_lost = |lane: &&Lane| lane.is_replicated && lane.link.generation() != lane.generation;
        for link in self.lanes.values().filter(is_lost).map(|lane| lane.link.clone()).collect::<Vec<_>>() {
            self.leave_out(link.name(), connection_lost(&link));
        }
    }

    /// What is sent from now on can be taken back by itself.
    ///
    /// # Errors
    /// 54000 when there are no more numbers.
    pub(crate) fn open_sub(&mut self) -> Result<SubTxn> {
        let next = self.sub.0.checked_add(1).filter(|next| *next < u32::MAX);
        let next = next.ok_or_else(|| {
            let text = "cannot have more than 2^32-1 subtransactions in a transaction";
            Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text)
        })?;
        self.sub = SubTxn(next);
        Ok(self.sub)
    }

    /// A number above those of all blocks so far, and at most that of any later block.
    ///
    /// # Errors
    /// As [`Staging::open_sub`].
    pub(crate) fn close_sub(&mut self) -> Result<SubTxn> {
        let is_used = self.lanes.values().any(|lane| lane.subs.is_some_and(|(_, last)| last == self.sub));
        if is_used { self.open_sub() } else { Ok(self.sub) }
    }

    /// Takes back what was sent since `from` was opened, also what failed; what is sent from now on belongs to a new
    /// sub-transaction. Waits for all blocks under way.
    ///
    /// # Errors
    /// Of a node that cannot; others may have done it. It can be repeated, or the transaction aborted.
    pub(crate) async fn discard(&mut self, from: SubTxn) -> Result<()> {
        // What failed is not wanted any more.
        self.give_up_waiting();
        // Where something is unsent, nothing else was ever sent.
        self.lanes.retain(|_, lane| lane.unsent.as_ref().is_none_or(|stage| stage.sub < from));
        let _ = self.flush().await;
        let next = self.open_sub()?;
        let txn = self.txn;
        let told = join_all(self.lanes.values_mut().map(|lane| lane.discard(txn, from..next))).await;
        let errors = self.lanes.keys().zip(told).filter_map(|(node, told)| Some((node.clone(), told.err()?)));
        let (strangers, errors): (Vec<_>, Vec<_>) =
            errors.partition(|(node, error)| self.lanes[node].was_never_admitted(from, error));
        self.lanes.retain(|node, _| strangers.iter().all(|(stranger, _)| stranger != node));
        self.tolerate_all(errors)
    }

    pub(crate) fn sub(&self) -> SubTxn {
        self.sub
    }

    pub(crate) fn links(&self) -> Vec<Link> {
        self.lanes.values().map(|lane| lane.link.clone()).collect()
    }

    /// On return, the node has acknowledged the block if it was its first one, and was not kept for the end of the transaction.
    pub(crate) async fn send(&mut self, link: Link, block: Block) -> Result<()> {
        self.ask_judges().await?;
        let may_stay = may_stay_unsent(&block.writes, self.is_last_statement);
        self.enqueue(link, block, may_stay, &self.waiter.clone()).await?;
        self.wait_firsts().await
    }

    async fn enqueue(&mut self, link: Link, mut block: Block, may_stay: bool, waiter: &Waiter) -> Result<()> {
        self.attach_shortcuts(&mut block.writes);
        let (txn, sub, Block { node, is_replicated, writes, .. }) = (self.txn, self.sub, block);
        if self.left_out.contains_key(&node) {
            return Ok(());
        }
        let lane = self.lanes.entry(node.clone()).or_insert_with(|| Lane::new(link));
        lane.is_replicated &= is_replicated;
        let is_first = lane.subs.is_none() && !lane.started && !lane.lost;
        lane.subs = Some((lane.subs.map_or(sub, |(first, _)| first), sub));
        let stage = Stage { sub, writes };
        // Where the node is down, the statement is to fail, not its commit.
        if is_first && lane.link.is_up() && may_stay {
            lane.unsent = Some(stage);
            return Ok(());
        }
        let sent = match lane.send_unsent(txn, waiter).await {
            Ok(()) => lane.enqueue(txn, stage, waiter).await,
            failed => failed,
        };
        self.tolerate(&node, sent)
    }

    /// Waits for all first blocks that are under way, side by side.
    async fn wait_firsts(&mut self) -> Result<()> {
        let lanes = self.lanes.iter_mut().filter(|(_, lane)| !lane.started);
        let errors =
            join_all(lanes.map(|(node, lane)| lane.wait_first().map(|sent| Some((node.clone(), sent.err()?)))));
        let errors = errors.await.into_iter().flatten().collect();
        self.tolerate_all(errors)
    }

    /// Sends what these nodes have not been sent yet. Only rows that cannot meet another transaction go side by side.
    async fn send_unsent(&mut self, is_wanted: impl Fn(&NodeName) -> bool) -> Result<()> {
        let mut errors = Vec::new();
        for (node, lane) in self.lanes.iter_mut().filter(|(node, _)| is_wanted(node)) {
            let sent = match lane.unsent.take_if(|stage| stage.writes.iter().all(is_plain)) {
                Some(stage) => lane.enqueue(self.txn, stage, &self.waiter).await,
                None => lane.send_unsent(self.txn, &self.waiter).await,
            };
            errors.extend(sent.err().map(|error| (node.clone(), error)));
        }
        self.tolerate_all(errors).and(self.wait_firsts().await)
    }

    /// What the end of the transaction is to take along to the node.
    pub(crate) fn unsent(&self, node: &NodeName) -> Option<Stage> {
        self.lanes.get(node)?.unsent.clone()
    }

    /// The size of what is unsent if there is only one node, and otherwise 0.
    pub(crate) fn sole_unsent_bytes(&self) -> usize {
        let sole = self.lanes.values().next().filter(|_| self.lanes.len() == 1).and_then(|lane| lane.unsent.as_ref());
        sole.map_or(0, |stage| stage.writes.iter().map(|write| write.body.len()).sum())
    }

    /// The transaction is given up: nodes that were never called hear nothing of it.
    pub(crate) fn forget_unsent(&mut self) {
        self.lanes.retain(|_, lane| lane.unsent.is_none());
    }

    /// All blocks that were sent are on their nodes.
    pub(crate) async fn arrived(&mut self) -> Result<()> {
        let changed = self.finish_change().await.map(drop);
        let errors = join_all(self.lanes.values_mut().map(Lane::wait_all)).await.concat();
        self.tolerate_all(errors).and(changed)
    }

    /// As `flush`, at the end of a statement: what it wrote may stay for the end of the transaction that comes next, if that
    /// is a matter of one node, or of replicas.
    pub(crate) async fn end_statement(&mut self) -> Result<()> {
        match self.is_last_statement && (self.lanes.len() == 1 || self.lanes.values().all(|lane| lane.is_replicated)) {
            true => self.arrived().await,
            false => self.flush().await,
        }
    }

    /// All blocks are on their nodes.
    pub(crate) async fn flush(&mut self) -> Result<()> {
        if self.is_empty() {
            return Ok(());
        }
        self.ask_judges().await?;
        self.send_unsent(|_| true).await.and(self.arrived().await)
    }
}
