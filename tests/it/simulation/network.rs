//! The machines of the data nodes, and calls to them that come late, never, or without an answer.

use async_trait::async_trait;
use bytes::Bytes;
use cluster::NodeConnector;
use dice::Dice;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use node::{Node, NodeOptions};
use proto::copies::{CopyRequest, Publication, PublishRequest};
use proto::statistics::{ChangedSeries, ChangesRequest, Sample, SampleRequest};
use proto::tier::{ReplicaMove, SetAccess, TierStats};
use proto::{
    ChunkLayout, ChunkStats, ChunkWrite, ClusterId, CommitMode, CommitSeq, DataNode, Digest, Error, FragmentRequest,
    FragmentStream, FrameStream, NodeAddress, NodeChunks, NodeControl, NodeIdentity, NodeName, NodeQueries,
    NodeReplicas, NodeStatus, NodeTransactions, Publisher, Publishers, Reaction, ReplicaId, Result, SqlState, SubTxn,
    SystemClock, SystemRng, TxnId, TxnOutcome, WriteStream,
};
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use storage::vfs::Loss;
use storage::{SimVfs, Store, StoreOptions};

const DIR: &str = "/node";
/// The interval of a timer that must not fire.
pub const NEVER: Duration = Duration::from_hours(24);

/// How calls to a machine fare.
#[derive(Clone, Copy, Default)]
pub struct Line {
    /// Of requests, and of answers.
    pub lost_percent: usize,
    pub late_percent: usize,
}

pub struct Machine {
    pub name: NodeName,
    pub line: Mutex<Line>,
    /// The next call of this name never arrives, and is never answered.
    pub swallows: Mutex<Option<&'static str>>,
    /// The next call of this name has its effect, but its answer is lost.
    pub loses_answer: Mutex<Option<&'static str>>,
    dice: Dice,
    disk: Mutex<SimVfs>,
    process: Mutex<Option<Arc<Node>>>,
}

impl Machine {
    pub fn new(name: &str, seed: u64) -> Machine {
        Machine {
            name: name.into(),
            line: Mutex::default(),
            swallows: Mutex::default(),
            loses_answer: Mutex::default(),
            dice: Dice::new(seed),
            disk: Mutex::new(SimVfs::new(seed)),
            process: Mutex::default(),
        }
    }

    pub fn disk(&self) -> SimVfs {
        self.disk.lock().unwrap().clone()
    }

    fn process(&self) -> Option<Arc<Node>> {
        self.process.lock().unwrap().clone()
    }

    fn runs(&self, node: &Arc<Node>) -> bool {
        self.process().is_some_and(|now| Arc::ptr_eq(&now, node))
    }

    /// Unless it runs. Half of its processes seal and merge rows all the time.
    pub fn start(&self) {
        if self.process().is_some() {
            return;
        }
        let store = StoreOptions {
            seal_bytes: if self.dice.percent(50) { 2 << 10 } else { 1 << 20 },
            spill_bytes: if self.dice.percent(50) { 256 } else { 1 << 20 },
            merge_segments_min: if self.dice.percent(70) { 2 } else { 1000 },
            window_length: 4,
            window_segment_bytes: 2 << 10,
            // What a power cut loses must not depend on the speed of the machine.
            sync_delay: NEVER,
            address_pin: Duration::from_millis(50),
            reserve_bytes: 0,
            ..StoreOptions::default()
        };
        let options = NodeOptions { store, query_threads: 1, ..NodeOptions::default() };
        let (disk, clock) = (Arc::new(self.disk()), Arc::new(SystemClock::new()));
        let node = Node::open(disk, clock, Arc::new(SystemRng), Path::new(DIR), Arc::new(Nobody), options);
        *self.process.lock().unwrap() = Some(Arc::new(node.expect("a node starts on whatever a crash has left")));
    }

    /// What the process still does goes to a disk that nobody looks at, and nobody hears of it. `loss`: power went.
    pub fn crash(&self, loss: Option<Loss>) {
        let dead = self.process.lock().unwrap().take();
        let next = self.disk().fork();
        loss.map_or_else(|| next.kill_process(), |loss| next.restart_with(loss));
        *self.disk.lock().unwrap() = next;
        tokio::task::spawn_blocking(move || drop(dead));
    }

    /// Of a machine that is down.
    pub fn replace_disk(&self, disk: SimVfs) {
        *self.disk.lock().unwrap() = disk;
    }

    /// Those that it has rows of.
    pub fn replicas(&self) -> Vec<ReplicaId> {
        let (copy, options) =
            (self.disk().fork(), StoreOptions { background: false, reserve_bytes: 0, ..StoreOptions::default() });
        copy.kill_process();
        Store::open(Arc::new(copy), Arc::new(SystemClock::new()), Arc::new(SystemRng), Path::new(DIR), options)
            .unwrap()
            .chunks()
    }
}

struct Nobody;

impl Publishers for Nobody {
    fn publisher(&self, _: &NodeAddress) -> Result<Arc<dyn Publisher>> {
        Err(Error::internal("simulated nodes do not reach each other"))
    }
}

/// As one coordinator has it.
#[derive(Clone)]
pub struct Network {
    pub machines: Vec<Arc<Machine>>,
    pub dice: Arc<Dice>,
    /// Counts the coordinators; one whose number is not `own` any more is dead.
    pub generation: Arc<AtomicU64>,
    pub own: u64,
}

impl NodeConnector for Network {
    fn connect(&self, name: &NodeName, _: &str) -> Result<Arc<dyn DataNode>> {
        let machine = self.machines.iter().find(|machine| machine.name == *name).expect("one of the three");
        let process = machine.process().as_ref().map(Arc::downgrade).unwrap_or_default();
        Ok(Arc::new(Wire { network: self.clone(), machine: Arc::clone(machine), process }))
    }

    fn are_connected(&self, _: &[NodeName]) -> bool {
        false
    }
}

struct Wire {
    network: Network,
    machine: Arc<Machine>,
    /// Like a gRPC client, it never reaches a later process of the machine.
    process: Weak<Node>,
}

fn lost(reaction: Reaction) -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, "connection to data node was lost").reaction(reaction)
}

impl Wire {
    async fn unless_swallowed(&self, call: &str) {
        let is_swallowed = self.machine.swallows.lock().unwrap().take_if(|name| *name == call).is_some();
        if is_swallowed {
            std::future::pending::<()>().await;
        }
    }

    /// An answer in parts, which breaks off when its node dies.
    async fn stream<T: Send + 'static, F: Future<Output = Result<BoxStream<'static, Result<T>>>> + Send>(
        &self,
        request: impl FnOnce(Arc<Node>) -> F + Send + 'static,
    ) -> Result<BoxStream<'static, Result<T>>> {
        let (parts, node) =
            self.call(Reaction::Retry, |node| async { Ok((request(Arc::clone(&node)).await?, node)) }).await?;
        let machine = Arc::clone(&self.machine);
        let parts = parts.map(Some).chain(stream::iter([None])).filter_map(move |part| {
            std::future::ready(if machine.runs(&node) { part } else { Some(Err(lost(Reaction::Retry))) })
        });
        Ok(parts.boxed())
    }

    /// A request that was sent arrives although its caller, or its coordinator, is gone.
    async fn call<T: Send + 'static, F: Future<Output = Result<T>> + Send>(
        &self,
        on_loss: Reaction,
        request: impl FnOnce(Arc<Node>) -> F + Send + 'static,
    ) -> Result<T> {
        let lost = move || lost(on_loss);
        let (machine, dice) = (Arc::clone(&self.machine), Arc::clone(&self.network.dice));
        let is_alive = self.network.generation.load(Ordering::SeqCst) == self.network.own;
        let is_known = |node: &Arc<Node>| std::ptr::eq(Arc::as_ptr(node), self.process.as_ptr());
        let node = machine.process().filter(|node| is_alive && is_known(node)).ok_or_else(lost)?;
        let called = Arc::clone(&node);
        let arrives = async move || {
            let line = *machine.line.lock().unwrap();
            if dice.percent(line.late_percent) {
                delay(dice.between(1..40)).await;
            }
            !dice.percent(line.lost_percent) && machine.runs(&node)
        };
        let exchange = async move {
            arrives().await.then_some(()).ok_or_else(lost)?;
            let answer = request(called).await;
            arrives().await.then_some(answer).ok_or_else(lost)?
        };
        tokio::spawn(exchange).await.map_err(|_| lost())?
    }
}

/// Each method in the list is the node's, with what its caller is to do when the connection breaks.
macro_rules! calls {
    ($role:ident [$($on_loss:ident $name:ident($($argument:ident: $ty:ty),*) -> $answer:ty;)*] $($others:tt)*) => {
        #[async_trait]
        impl $role for Wire {
            $(async fn $name(&self, $($argument: $ty),*) -> Result<$answer> {
                self.unless_swallowed(stringify!($name)).await;
                let answer = self.call(Reaction::$on_loss, move |node| async move { node.$name($($argument),*).await }).await?;
                let is_lost = self.machine.loses_answer.lock().unwrap().take_if(|name| *name == stringify!($name)).is_some();
                if is_lost { Err(lost(Reaction::$on_loss)) } else { Ok(answer) }
            })*

            $($others)*
        }
    };
}

calls! {
    NodeControl [
        Retry hello() -> NodeStatus;
        Retry disk_health() -> Option<proto::health::DiskHealth>;
        Retry attach(identity: NodeIdentity) -> ();
        Retry fence(cluster: ClusterId, epoch: u64) -> ();
        Retry adopt_time_zones(rules: Bytes) -> ();
        Retry grant_reserve(txn: TxnId) -> ();
        Retry adopt_version(version: u32) -> ();
    ]

    fn process(&self) -> Option<u64> {
        self.process.upgrade()?.process()
    }
}

calls! {
    NodeTransactions [
        Abort stage(txn: TxnId, sub: SubTxn, continues: bool, writes: Vec<ChunkWrite>) -> CommitSeq;
        Abort change(txn: TxnId, sub: SubTxn, continues: bool, write: ChunkWrite) -> Option<proto::Changed>;
        Retry identify(txn: TxnId, claims: Vec<ChunkWrite>) -> Vec<Bytes>;
        Retry check_unremoved(txn: TxnId, rows: Vec<ChunkWrite>) -> ();
        Retry held(txn: TxnId, locks: Vec<ChunkWrite>) -> Vec<(i64, i64, i64)>;
        Abort discard(txn: TxnId, subs: Range<SubTxn>) -> ();
        Abort prepare(txn: TxnId) -> ();
        Abort stage_and_prepare(txn: TxnId, sub: SubTxn, writes: Vec<ChunkWrite>) -> ();
        Resolve stage_and_commit(txn: TxnId, sub: SubTxn, writes: Vec<ChunkWrite>, seq: CommitSeq, mode: CommitMode) -> bool;
        Resolve commit(txn: TxnId, seq: CommitSeq, mode: CommitMode) -> ();
        Retry abort(txn: TxnId) -> ();
        Retry outcome(txn: TxnId) -> TxnOutcome;
    ]

    async fn staged(&self, txn: TxnId, replicas: Vec<ReplicaId>) -> Result<WriteStream> {
        self.unless_swallowed("staged").await;
        self.stream(move |node| async move { node.staged(txn, replicas).await }).await
    }
}

calls! {
    NodeQueries [
        Retry offer(offer: proto::Offer) -> ();
        Retry sample(request: SampleRequest) -> Sample;
    ]

    async fn execute(&self, fragment: FragmentRequest) -> Result<FragmentStream> {
        self.stream(move |node| async move { node.execute(fragment).await }).await
    }
}

calls! {
    NodeChunks [
        Retry advance_horizon(horizon: CommitSeq, oldest_read: CommitSeq) -> ();
        Retry chunk_stats(chunks: Vec<ReplicaId>) -> Vec<ChunkStats>;
        Retry set_indexes(list: proto::IndexList) -> ();
        Retry index_sizes(chunks: Vec<ReplicaId>) -> Vec<proto::IndexSize>;
        Retry changed_series(request: ChangesRequest) -> Vec<ChangedSeries>;
        Retry last_commits(chunks: Vec<ReplicaId>) -> Vec<CommitSeq>;
        Retry seal_chunks(chunks: Vec<ReplicaId>, layout: ChunkLayout) -> ();
        Retry purge(step: proto::purge::PurgeStep) -> proto::purge::PurgeAnswer;
        Retry drop_chunks(chunks: Vec<ReplicaId>) -> ();
    ]
}

calls! {
    NodeReplicas [
        Retry import(replica: ReplicaId, frames: FrameStream) -> ();
        Retry publish(request: PublishRequest) -> Publication;
        Retry copy(request: CopyRequest) -> u64;
        Retry digest(replica: ReplicaId, snapshot: CommitSeq, sets: SetAccess) -> Digest;
        Retry move_replica(request: ReplicaMove) -> ();
        Retry tier_stats(replicas: Vec<ReplicaId>, with_files: bool) -> Vec<TierStats>;
    ]

    async fn export(&self, replica: ReplicaId, after: CommitSeq, until: CommitSeq, epoch: u64, sets: SetAccess) -> Result<FrameStream> {
        self.stream(move |node| async move { node.export(replica, after, until, epoch, sets).await }).await
    }
}

pub async fn delay(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}
