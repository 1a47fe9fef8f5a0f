//! One data node as the coordinator sees it: up or down. `Link` is itself a `DataNode`, so that everybody above calls a
//! node through it: a call to a node that is down fails at once, a call without an answer takes the node down until the
//! next handshake, and every error names its node.
//!
//! A query without an answer takes nobody down by itself: what one query does to its connection must not end the work of
//! others. The node is asked, and is down when `hello`, which has another connection, fails too.
//!
//! When a node goes down, all calls under way to it end: nobody waits for a machine that is known to be silent.

mod calls;
mod disk;
mod mirrored;

pub use disk::{DISK_CHECK_INTERVAL, DISK_REMEDY, DISK_STALL_TIMEOUTS};

use crate::runtime::timeout;
use crate::{Reads, Timeouts};
use disk::NodeDisk;
use futures::StreamExt;
use futures::stream::BoxStream;
use parking_lot::{Mutex, RwLock};
use proto::{
    CommitMode, CommitSeq, DataNode, Error, NodeControl, NodeName, NodeStatus, NodeUsage, Reaction, ReplicaId, Result,
    SqlState, SubTxn, TxnId,
};
use std::collections::BTreeSet;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// A node whose disk works may take so many times its timeout for rows and votes, because it may have to write segments first.
const STAGE_PATIENCE: u32 = 30;

/// A handle; clones share the state.
#[derive(Clone)]
pub struct Link {
    shared: Arc<Shared>,
    /// Where queries over this handle note which chunks they read.
    reads: Option<Arc<Reads>>,
    /// Queries over this handle do not see what their transaction has staged on the node.
    hides_own_changes: bool,
}

struct Shared {
    name: NodeName,
    timeouts: Timeouts,
    state: RwLock<State>,
    acknowledged: Mutex<Acknowledged>,
    disk: Mutex<NodeDisk>,
    /// It is locked before `state`.
    mirrored: Mutex<mirrored::Mirrored>,
}

struct State {
    /// `None`: down, for `reason`.
    node: Option<Arc<dyn DataNode>>,
    /// Where clients fetch rows; `None`: nowhere.
    flight_addr: Option<String>,
    reason: Error,
    /// Counts the times it came up, so that a late failure of an earlier connection does not take down a new one.
    generation: u64,
    /// Fires when this generation goes down.
    down: CancellationToken,
    /// As of its last hello.
    damaged: BTreeSet<ReplicaId>,
    /// Its version and usage, as of its last hello.
    report: Option<(String, NodeUsage)>,
    protocol: u32,
    /// A handshake has ended in this leadership, well or not.
    was_tried: bool,
    /// What the log has last told the operator to do about it, unless it has been up since.
    logged_remedy: Option<String>,
}

impl Link {
    /// Down until the first handshake.
    pub fn new(name: NodeName, timeouts: Timeouts) -> Link {
        let reason = Error::new(SqlState::CONNECTION_FAILURE, "not connected yet");
        let state = RwLock::new(State {
            node: None,
            flight_addr: None,
            reason,
            generation: 0,
            down: CancellationToken::new(),
            damaged: BTreeSet::new(),
            report: None,
            protocol: 0,
            was_tried: false,
            logged_remedy: None,
        });
        Link {
            shared: Arc::new(Shared {
                name,
                timeouts,
                state,
                acknowledged: Mutex::default(),
                disk: Mutex::default(),
                mirrored: Mutex::default(),
            }),
            reads: None,
            hides_own_changes: false,
        }
    }

    pub fn hiding_own_changes(self, hides_own_changes: bool) -> Link {
        Link { hides_own_changes, ..self }
    }

    pub fn noting(self, reads: Option<Arc<Reads>>) -> Link {
        Link { reads, ..self }
    }

    pub fn name(&self) -> &NodeName {
        &self.shared.name
    }

    pub fn timeouts(&self) -> &Timeouts {
        &self.shared.timeouts
    }

    pub fn is_up(&self) -> bool {
        self.shared.state.read().node.is_some()
    }

    /// Tells one time of being up from the next; `None` while it is down.
    pub fn generation(&self) -> Option<u64> {
        let state = self.shared.state.read();
        state.node.as_ref().map(|_| state.generation)
    }

    /// Whether it was ever up in this leadership, and so refuses earlier leaders.
    pub fn is_fenced(&self) -> bool {
        self.shared.state.read().generation > 0
    }

    /// Before its first handshake has ended, being down says nothing about the node.
    pub fn was_tried(&self) -> bool {
        self.shared.state.read().was_tried
    }

    /// True once for each remedy, until the node has been up again.
    pub fn should_log_remedy(&self, remedy: &str) -> bool {
        self.shared.state.write().logged_remedy.replace(remedy.to_owned()).is_none_or(|logged| logged != remedy)
    }

    pub fn is_damaged(&self, replica: ReplicaId) -> bool {
        self.shared.state.read().damaged.contains(&replica)
    }

    pub fn damaged(&self) -> BTreeSet<ReplicaId> {
        self.shared.state.read().damaged.clone()
    }

    /// The node's version and usage, as of its last hello.
    pub fn report(&self) -> Option<(String, NodeUsage)> {
        self.shared.state.read().report.clone()
    }

    pub fn note_report(&self, status: &NodeStatus) {
        let mut state = self.shared.state.write();
        (state.report, state.protocol) = (Some((status.build.clone(), status.usage.clone())), status.protocol);
    }

    /// The wire version of the node's build, or 0 before its first hello.
    pub fn protocol(&self) -> u32 {
        self.shared.state.read().protocol
    }

    /// Why the node is down; `None` when it is up.
    pub fn down_reason(&self) -> Option<Error> {
        let state = self.shared.state.read();
        state.node.is_none().then(|| state.reason.clone())
    }

    /// Where clients that were offered rows of this node fetch them.
    pub fn flight_addr(&self) -> Option<String> {
        self.shared.state.read().flight_addr.clone()
    }

    /// What the node has acknowledged in this leadership.
    pub fn acknowledged(&self) -> &Mutex<Acknowledged> {
        &self.shared.acknowledged
    }

    pub fn disk(&self) -> &Mutex<NodeDisk> {
        &self.shared.disk
    }

    /// Commits a transaction without rows. `false`: the node is short of memory and has done
    /// nothing.
    pub async fn commit_marker(&self, txn: TxnId, seq: CommitSeq) -> Result<bool> {
        let call = |node: Arc<dyn DataNode>| async move {
            node.stage_and_commit(txn, SubTxn::FIRST, Vec::new(), seq, CommitMode::OnePhase).await
        };
        self.call(self.shared.timeouts.commit, Reaction::Resolve, call).await
    }

    pub fn set_up(&self, node: Arc<dyn DataNode>, flight_addr: Option<String>) {
        let mut state = self.shared.state.write();
        state.flight_addr = flight_addr;
        state.generation += 1;
        state.was_tried = true;
        state.logged_remedy = None;
        if state.node.is_none() {
            state.down = CancellationToken::new();
        }
        state.node = Some(node);
    }

    pub fn set_down(&self, reason: Error) {
        let mut state = self.shared.state.write();
        state.node = None;
        state.down.cancel();
        state.reason = reason;
        state.was_tried = true;
    }

    fn up(&self) -> Result<(Arc<dyn DataNode>, u64, CancellationToken)> {
        let state = self.shared.state.read();
        match &state.node {
            Some(node) => Ok((Arc::clone(node), state.generation, state.down.clone())),
            None => {
                let text = format!("data node \"{}\" is not available", self.shared.name);
                let mut error = Error::new(SqlState::CONNECTION_FAILURE, text).detail(state.reason.message.clone());
                error.hint.clone_from(&state.reason.hint);
                Err(error.reaction(Reaction::Abort))
            }
        }
    }

    /// Takes the node down, unless it came up anew since, and says so in the caller's words.
    fn lost(&self, generation: u64, cause: Error) -> Error {
        let mut state = self.shared.state.write();
        if state.generation == generation && state.node.is_some() {
            tracing::warn!(node = %self.shared.name, %cause, "lost a data node");
            state.node = None;
            state.down.cancel();
            state.reason = cause.clone();
        }
        drop(state);
        self.connection_lost(cause)
    }

    fn connection_lost(&self, cause: Error) -> Error {
        let text = format!("connection to data node \"{}\" was lost", self.shared.name);
        let detail = cause.detail.unwrap_or(cause.message);
        Error::new(SqlState::CONNECTION_FAILURE, text).detail(detail).reaction(cause.reaction)
    }

    async fn call<T, F: Future<Output = Result<T>>>(
        &self,
        limit: Duration,
        on_silence: Reaction,
        make: impl FnOnce(Arc<dyn DataNode>) -> F,
    ) -> Result<T> {
        let (node, generation, down) = self.up()?;
        // Each layer would hold a copy of an unpinned call.
        let answer = answered(limit, on_silence, self.unless_down(&down, on_silence, pin!(make(node)))).await;
        match answer {
            Ok(answer) => Ok(answer),
            Err(error) if is_loss(&error) => Err(self.lost(generation, error)),
            Err(error) => Err(self.refusal(generation, error)),
        }
    }

    /// A short call that may be repeated.
    async fn ask<T, F: Future<Output = Result<T>>>(&self, make: impl FnOnce(Arc<dyn DataNode>) -> F) -> Result<T> {
        self.call(self.shared.timeouts.call, Reaction::Retry, make).await
    }

    /// A call that takes as long as the transaction is large.
    async fn call_with_rows<T, F: Future<Output = Result<T>>>(
        &self,
        limit: Duration,
        make: impl FnOnce(Arc<dyn DataNode>) -> F,
    ) -> Result<T> {
        let watched = |node: Arc<dyn DataNode>| {
            let mut call = Box::pin(make(node));
            async move {
                loop {
                    match timeout(limit, &mut call).await {
                        Ok(answer) => return answer,
                        Err(_) if self.is_disk_working() => {}
                        Err(_) => return Err(silence(limit, Reaction::Abort)),
                    }
                }
            }
        };
        self.call(limit * STAGE_PATIENCE, Reaction::Abort, watched).await
    }

    async fn unless_down<T>(
        &self,
        down: &CancellationToken,
        on_silence: Reaction,
        call: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        tokio::select! {
            biased;
            answer = call => answer,
            () = down.cancelled() => {
                let reason = self.shared.state.read().reason.message.clone();
                Err(Error::new(SqlState::CONNECTION_FAILURE, reason).reaction(on_silence))
            }
        }
    }

    /// A node's own error. One whose store has stopped, or that has restarted unseen with votes in doubt, needs a handshake.
    /// To the caller, a node whose store has stopped is lost like any other that goes away.
    fn refusal(&self, generation: u64, error: Error) -> Error {
        let has_stopped = error.code == SqlState::IO_ERROR && error.reaction == Reaction::GiveUp;
        if (has_stopped || error.code == SqlState::CANNOT_CONNECT_NOW) && !error.names_node {
            self.lost(generation, error.clone());
        }
        let error = error.on_node(&self.shared.name);
        if has_stopped { Error { code: SqlState::CONNECTION_FAILURE, ..error } } else { error }
    }

    /// A call whose answer is a stream, over another connection than `hello`.
    async fn stream<T: Send + 'static, F: Future<Output = Result<BoxStream<'static, Result<T>>>>>(
        &self,
        make: impl FnOnce(Arc<dyn DataNode>) -> F,
    ) -> Result<BoxStream<'static, Result<T>>> {
        let (node, generation, down) = self.up()?;
        let limit = self.shared.timeouts.call;
        let begun = answered(limit, Reaction::Retry, self.unless_down(&down, Reaction::Retry, pin!(make(node)))).await;
        let items = match begun {
            Ok(items) => items,
            Err(error) => return Err(self.stream_error(generation, error).await),
        };
        let next = move |(link, down, mut items): (Link, CancellationToken, BoxStream<'static, Result<T>>)| async move {
            match link.unless_down(&down, Reaction::Retry, async { items.next().await.transpose() }).await {
                Ok(item) => Ok(item.map(|item| (item, (link, down, items)))),
                Err(error) => Err(link.stream_error(generation, error).await),
            }
        };
        Ok(futures::stream::try_unfold((self.clone(), down, items), next).boxed())
    }

    /// What a stream's error is to its reader. Looks after the node when the stream has lost it.
    async fn stream_error(&self, generation: u64, error: Error) -> Error {
        if !is_loss(&error) {
            return self.refusal(generation, error);
        }
        tracing::warn!(node = %self.shared.name, %error, "a query lost its data node");
        // One without an answer takes the node down.
        let _ = self.hello().await;
        self.connection_lost(error)
    }
}

/// Whether the node did not answer. One that lost another node, in a shuffle, is not lost itself.
fn is_loss(error: &Error) -> bool {
    error.code == SqlState::CONNECTION_FAILURE && !error.names_node
}

async fn answered<T>(limit: Duration, on_silence: Reaction, call: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(limit, call).await.unwrap_or_else(|_| Err(silence(limit, on_silence)))
}

fn silence(limit: Duration, reaction: Reaction) -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, format!("no answer within {} seconds", limit.as_secs_f64()))
        .reaction(reaction)
}

/// What one node has acknowledged in this leadership.
#[derive(Default)]
pub struct Acknowledged {
    /// The highest commit that it has made durable.
    pub seq: CommitSeq,
    /// Its rows may have changed since its last marker.
    pub needs_marker: bool,
}

impl Acknowledged {
    pub fn note_commit(&mut self, seq: CommitSeq, mode: CommitMode, succeeded: bool) {
        self.needs_marker = true;
        if succeeded && mode.is_synced() {
            self.raise(seq);
        }
    }

    pub fn raise(&mut self, seq: CommitSeq) {
        self.seq = self.seq.max(seq);
    }
}

/// A call outside a link, as a handshake makes it.
pub async fn within<T>(limit: Duration, call: impl Future<Output = Result<T>>) -> Result<T> {
    answered(limit, Reaction::Retry, call).await
}
