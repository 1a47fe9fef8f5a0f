//! The node itself: the verbs of `DataNode` on a store, and what other nodes may ask.

use crate::chunks::Chunks;
use crate::copies::Copies;
use crate::disks::WatchedDisk;
use crate::flight_tickets::Offers;
use crate::imports::Imports;
use crate::index_scans::IndexScans;
use crate::queries::Queries;
use crate::votes::Votes;
use arrow::datatypes::SchemaRef;
use async_trait::async_trait;
use bytes::Bytes;
use exec::change::Resolver;
use exec::{EngineOptions, Executor};
use futures::stream::{BoxStream, try_unfold};
use futures::{StreamExt, TryStreamExt};
use proto::flight::{BatchStream, TicketServer};
use proto::health::DiskHealth;
use proto::metrics::METRICS;
use proto::statistics::{ChangedSeries, ChangesRequest, Sample, SampleRequest};
use proto::{
    Changed, ChunkLayout, ChunkStats, ChunkWrite, Clock, ClusterId, CommitMode, CommitSeq, Error, FetchRequest,
    FragmentRequest, FragmentStream, NodeChunks, NodeControl, NodeIdentity, NodeQueries, NodeStatus, NodeTransactions,
    Offer, Publisher, Publishers, ReplicaId, Result, Rng, Round, Shortcut, SqlState, SubTxn, TxnId, TxnOutcome,
    TxnStep, WriteStream, cost, in_place,
};
use resources::Spill;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use storage::participant::{Resolve, change, stage, staged, step_all};
use storage::{StorageError, Store, StoreOptions, Vfs};
use tokio::runtime::{Handle, RuntimeFlavor};
use types::{TimeZone, ZoneFiles};

#[derive(Debug, Clone)]
pub struct NodeOptions {
    pub store: StoreOptions,
    pub engine: EngineOptions,
    /// What queries may put on disk for lack of memory, in the folder `spill` beside the store. 0: nothing.
    pub spill_bytes_max: u64,
    /// Threads that compute queries.
    pub query_threads: usize,
    /// Threads that may read chunks for queries at the same time.
    pub reader_threads: usize,
}

impl Default for NodeOptions {
    fn default() -> Self {
        NodeOptions {
            store: StoreOptions::default(),
            engine: EngineOptions::default(),
            spill_bytes_max: 0,
            query_threads: std::thread::available_parallelism().map_or(2, usize::from),
            reader_threads: 32,
        }
    }
}

/// Must not be dropped without `close` when its log is to be marked clean; nothing is lost either way.
pub struct Node {
    pub(crate) store: Arc<Store>,
    pub(crate) clock: Arc<dyn Clock>,
    /// See `NodeControl::process`.
    process: u64,
    queries: Arc<Queries>,
    resolver: Arc<Resolve<'static>>,
    offers: Offers,
    votes: Arc<Votes>,
    index_scans: Arc<IndexScans>,
    pub(crate) imports: Arc<Imports>,
    pub(crate) copies: Arc<Copies>,
    flight_addr: OnceLock<String>,
    disk: Option<Arc<WatchedDisk>>,
    /// Where a commit of one round waits for its fsync.
    commits: Way,
    is_stopping: AtomicBool,
}

impl Node {
    /// Opens the store in `dir` and starts the query threads. Blocks on the disk. `publishers` are the other nodes.
    ///
    /// # Errors
    /// The store's: a locked or damaged directory, another format. The folder for spilled rows cannot be emptied.
    pub fn open(
        vfs: Arc<dyn Vfs>,
        clock: Arc<dyn Clock>,
        rng: Arc<dyn Rng>,
        dir: &Path,
        publishers: Arc<dyn Publishers>,
        options: NodeOptions,
    ) -> Result<Node> {
        let store = Arc::new(Store::open(vfs, Arc::clone(&clock), Arc::clone(&rng), dir, options.store)?);
        let process = rng.next_u64();
        let mut engine = options.engine;
        if options.spill_bytes_max > 0 {
            engine.spill = Some(Spill::open(&dir.join("spill"), options.spill_bytes_max)?);
        }
        let chunks = Chunks { store: Arc::clone(&store), index_scans: Arc::default() };
        let (index_scans, resolver) = (Arc::clone(&chunks.index_scans), Resolver::new(Arc::new(chunks.clone())));
        let executor = Executor::new(Arc::new(chunks), Arc::clone(&clock), &engine);
        let copies = Arc::new(Copies::new(Arc::clone(&clock), rng, Arc::clone(&publishers)));
        let executor = executor.with_publishers(publishers);
        let resolver = Arc::new(move |txn, change: &ChunkWrite| resolver.resolve(txn, change));
        let offers = Offers::new(engine.memory_bytes, Arc::clone(&clock));
        let queries = Queries::new(executor, options.query_threads, options.reader_threads, Arc::clone(&clock))
            .map_err(|error| Error::new(SqlState::INTERNAL_ERROR, format!("could not start query threads: {error}")))?;
        Ok(Node {
            store,
            clock,
            process,
            queries: Arc::new(queries),
            resolver,
            offers,
            votes: Arc::default(),
            index_scans,
            imports: Arc::default(),
            copies,
            flight_addr: OnceLock::new(),
            disk: None,
            commits: Way::HandedOver,
            is_stopping: AtomicBool::new(false),
        })
    }

    /// `disk` is the file system that the node was opened with.
    pub fn watching(self, disk: Arc<WatchedDisk>) -> Node {
        Node { disk: Some(disk), ..self }
    }

    /// Lets a coordinator in this process give up on a commit whose fsync hangs. That costs a change of threads.
    pub fn with_cancellable_commits(self) -> Node {
        Node { commits: Way::Apart, ..self }
    }

    /// As `NodeControl::disk_health`.
    pub fn health(&self) -> Option<DiskHealth> {
        let mut health = self.disk.as_ref()?.health();
        if self.store.poisoned().is_some() {
            health.fault = Some("the store has stopped after a failure, until the process is restarted".to_owned());
        }
        health.is_stopping = self.is_stopping.load(Ordering::Relaxed);
        Some(health)
    }

    /// Asks the coordinators to prefer other replicas from now on. The node still does whatever it is asked.
    pub fn announce_stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Whether no query reads here, and no open transaction has written here.
    pub async fn is_idle(&self) -> bool {
        let status = self.stored(|store| Ok(store.status())).await.ok();
        self.queries.is_idle() && status.is_none_or(|status| status.staged.is_empty() && status.in_doubt.is_empty())
    }

    /// Clients can fetch rows there from now on: see `NodeStatus::flight_addr`.
    pub fn set_flight_addr(&self, address: String) {
        // It is said once, before the first coordinator comes.
        let _ = self.flight_addr.set(address);
    }

    /// Cuts off what runs; no other query begins.
    pub fn stop_queries(&self) {
        self.queries.stop();
    }

    /// Cuts running queries off and closes the store; calls after it fail.
    ///
    /// # Errors
    /// When the store had failed before, or its log cannot be marked.
    pub async fn close(&self) -> Result<()> {
        self.queries.stop();
        self.stored(|store| store.close()).await
    }

    async fn stage_rows(&self, txn: TxnId, sub: SubTxn, continues: bool, writes: Vec<ChunkWrite>) -> Result<CommitSeq> {
        let (way, resolver) = (self.way_of(&writes), Arc::clone(&self.resolver));
        let stage =
            move |store: &Store| stage(store, &*resolver, txn, sub, continues, writes).map(|()| store.predecessor(txn));
        self.stored_by(way, stage).await
    }

    fn way_of(&self, writes: &[ChunkWrite]) -> Way {
        let shortcuts = writes.first().map(|write| write.shortcuts).unwrap_or_default();
        match shortcuts.takes(Shortcut::InPlaceWrites, self.store.are_brief(writes)) {
            true => Way::InPlace,
            false if !shortcuts.allows(Shortcut::InPlaceWrites) || self.store.may_wait(writes) => Way::Apart,
            false => Way::HandedOver,
        }
    }

    /// Runs a call of the store on a thread that may block. A caller that goes away does not stop it.
    pub(crate) async fn stored<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Store) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T> {
        let store = Arc::clone(&self.store);
        blocking(move || call(&store)).await
    }

    async fn stored_by<T: Send + 'static>(
        &self,
        way: Way,
        call: impl FnOnce(&Store) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T> {
        if way == Way::Apart || Handle::current().runtime_flavor() != RuntimeFlavor::MultiThread {
            return self.stored(call).await;
        }
        let called = in_place::run(|| in_place::blocking_if(way == Way::HandedOver, || call(&self.store)));
        called.ok_or_else(|| Error::internal("a call of the store stopped in a panic"))?.map_err(Error::from)
    }
}

/// Where a call of the store runs. Going to another thread and back takes longer than a small write, and as long as an fsync.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// On the caller's thread, which keeps its other tasks unless the call blocks.
    InPlace,
    /// On the caller's thread, whose other tasks go to another one.
    HandedOver,
    /// On a thread of its own, so that the caller can do something else, or give up.
    Apart,
}

pub(crate) async fn blocking<T: Send + 'static>(
    call: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T> {
    let called = tokio::task::spawn_blocking(cost::passed_to_thread(call)).await;
    called.map_err(|error| Error::internal(format!("a call of the store stopped: {error}")))?.map_err(Error::from)
}

/// Each item is read when it is asked for, on a thread that may block.
pub(crate) fn streamed<T: Send + 'static>(
    items: impl Iterator<Item = Result<T, StorageError>> + Send + 'static,
) -> BoxStream<'static, Result<T>> {
    try_unfold(items, |mut items| blocking(move || Ok(items.next().transpose()?.map(|item| (item, items))))).boxed()
}

/// So that small writes share a change of threads.
fn in_groups(
    mut writes: impl Iterator<Item = Result<ChunkWrite, StorageError>>,
) -> impl Iterator<Item = Result<Vec<ChunkWrite>, StorageError>> {
    const GROUP_BYTES: usize = 256 << 10;
    let mut next = move || {
        let (mut group, mut bytes) = (Vec::new(), 0);
        while bytes < GROUP_BYTES
            && let Some(write) = writes.next().transpose()?
        {
            bytes += write.body.len();
            group.push(write);
        }
        Ok((!group.is_empty()).then_some(group))
    };
    std::iter::from_fn(move || next().transpose())
}

#[async_trait]
impl NodeControl for Node {
    async fn hello(&self) -> Result<NodeStatus> {
        let status = self.stored(|store| Ok(NodeStatus { usage: store.usage(), ..store.status() })).await?;
        let flight_addr = self.flight_addr.get().cloned().unwrap_or_default();
        let build = proto::version::build().to_owned();
        Ok(NodeStatus { build, time_zones: TimeZone::digest(), flight_addr, ..status })
    }

    fn process(&self) -> Option<u64> {
        Some(self.process)
    }

    async fn disk_health(&self) -> Result<Option<DiskHealth>> {
        Ok(self.health())
    }

    async fn attach(&self, identity: NodeIdentity) -> Result<()> {
        self.stored(move |store| store.attach(identity)).await
    }

    async fn fence(&self, cluster: ClusterId, epoch: u64) -> Result<()> {
        self.stored(move |store| store.fence(cluster, epoch)).await
    }

    async fn adopt_time_zones(&self, rules: Bytes) -> Result<()> {
        let files = ZoneFiles::decode(&rules)?;
        tracing::info!(version = files.version, "computing with the coordinator's time zone rules");
        files.install();
        Ok(())
    }

    async fn grant_reserve(&self, txn: TxnId) -> Result<()> {
        self.store.grant_reserve(txn);
        Ok(())
    }

    async fn adopt_version(&self, cluster_version: u32) -> Result<()> {
        self.stored(move |store| store.adopt_version(cluster_version)).await
    }
}

#[async_trait]
impl NodeTransactions for Node {
    async fn stage(&self, txn: TxnId, sub: SubTxn, continues: bool, writes: Vec<ChunkWrite>) -> Result<CommitSeq> {
        METRICS.node_calls.add(1);
        self.stage_rows(txn, sub, continues, writes).await
    }

    async fn change(&self, txn: TxnId, sub: SubTxn, continues: bool, write: ChunkWrite) -> Result<Option<Changed>> {
        METRICS.node_calls.add(1);
        let (writes, resolver) = (std::slice::from_ref(&write), Arc::clone(&self.resolver));
        let (is_quick, way) = (!self.store.may_wait(writes), self.way_of(writes));
        let change = move |store: &Store| change(store, &*resolver, txn, sub, continues, &write);
        let changed = self.stored_by(way, change).await?;
        Ok(changed.map(|changed| Changed { is_quick: is_quick && !self.store.may_wait(&changed.writes), ..changed }))
    }

    async fn identify(&self, txn: TxnId, claims: Vec<ChunkWrite>) -> Result<Vec<Bytes>> {
        METRICS.node_calls.add(1);
        self.stored_by(self.way_of(&claims), move |store| {
            claims.iter().map(|claim| store.identify(txn, claim)).collect()
        })
        .await
    }

    async fn check_unremoved(&self, txn: TxnId, rows: Vec<ChunkWrite>) -> Result<()> {
        METRICS.node_calls.add(1);
        self.stored_by(self.way_of(&rows), move |store| store.check_unremoved(txn, &rows)).await
    }

    async fn held(&self, txn: TxnId, locks: Vec<ChunkWrite>) -> Result<Vec<(i64, i64, i64)>> {
        METRICS.node_calls.add(1);
        self.stored_by(self.way_of(&locks), move |store| store.held(txn, &locks)).await
    }

    async fn staged(&self, txn: TxnId, replicas: Vec<ReplicaId>) -> Result<WriteStream> {
        METRICS.node_calls.add(1);
        let groups = streamed(in_groups(staged(Arc::clone(&self.store), txn, replicas)));
        Ok(groups.map_ok(|writes| futures::stream::iter(writes).map(Ok)).try_flatten().boxed())
    }

    async fn discard(&self, txn: TxnId, subs: Range<SubTxn>) -> Result<()> {
        self.stored(move |store| store.discard(txn, subs)).await
    }

    async fn prepare(&self, txn: TxnId) -> Result<()> {
        match self.stored_by(Way::InPlace, move |store| Ok(store.is_logged(txn))).await? {
            true => self.votes.prepare(&self.store, txn).await,
            false => self.stored(move |store| store.prepare(txn)).await,
        }
    }

    async fn stage_and_prepare(&self, txn: TxnId, sub: SubTxn, writes: Vec<ChunkWrite>) -> Result<()> {
        self.stage_rows(txn, sub, false, writes).await?;
        self.prepare(txn).await
    }

    async fn stage_and_commit(
        &self,
        txn: TxnId,
        sub: SubTxn,
        writes: Vec<ChunkWrite>,
        seq: CommitSeq,
        mode: CommitMode,
    ) -> Result<bool> {
        let round = Round { txn, stage: Some((sub, writes)), step: TxnStep::Commit(seq, mode) };
        let resolver = Arc::clone(&self.resolver);
        let step =
            move |store: &Store| step_all(store, &*resolver, vec![round]).pop().expect("each round has an outcome");
        self.stored_by(self.commits, step).await
    }

    async fn commit(&self, txn: TxnId, seq: CommitSeq, mode: CommitMode) -> Result<()> {
        let commit = move |store: &Store| store.commit(txn, seq, mode);
        match mode {
            CommitMode::OnePhase | CommitMode::Asynchronous => self.stored_by(self.commits, commit).await,
            // The caller of a prepared commit tells other participants at the same time.
            CommitMode::Prepared => self.stored(commit).await,
            CommitMode::Recorded => self.stored_by(Way::InPlace, commit).await,
        }
    }

    async fn step_all(&self, rounds: Vec<Round>) -> Vec<Result<bool>> {
        let (count, resolver) = (rounds.len(), Arc::clone(&self.resolver));
        let needs_no_disk = |round: &Round| matches!(round.step, TxnStep::Commit(_, CommitMode::Recorded));
        let way = if rounds.iter().all(needs_no_disk) { Way::InPlace } else { Way::Apart };
        let outcomes = self.stored_by(way, move |store| Ok(step_all(store, &*resolver, rounds))).await;
        match outcomes {
            Ok(outcomes) => outcomes.into_iter().map(|outcome| outcome.map_err(Error::from)).collect(),
            Err(error) => vec![Err(error); count],
        }
    }

    async fn abort(&self, txn: TxnId) -> Result<()> {
        self.stored(move |store| store.abort(txn)).await
    }

    async fn outcome(&self, txn: TxnId) -> Result<TxnOutcome> {
        self.stored(move |store| store.outcome(txn)).await
    }
}

#[async_trait]
impl NodeQueries for Node {
    async fn execute(&self, fragment: FragmentRequest) -> Result<FragmentStream> {
        METRICS.node_calls.add(1);
        self.store.check_epoch(fragment.snapshot.epoch())?;
        match fragment.shuffle.publishes {
            None if fragment.is_brief => Ok(self.queries.start_brief(fragment)),
            None => Ok(self.queries.start(fragment)),
            Some(_) => self.queries.publish(fragment).await,
        }
    }

    async fn offer(&self, offer: Offer) -> Result<()> {
        self.store.check_epoch(offer.fragment.snapshot.epoch())?;
        self.offers.keep(offer)
    }

    async fn sample(&self, request: SampleRequest) -> Result<Sample> {
        self.stored(move |store| store.sample(&request)).await
    }
}

#[async_trait]
impl NodeChunks for Node {
    async fn advance_horizon(&self, horizon: CommitSeq, oldest_read: CommitSeq) -> Result<()> {
        self.stored(move |store| store.advance_horizon(horizon, oldest_read)).await
    }

    async fn chunk_stats(&self, chunks: Vec<ReplicaId>) -> Result<Vec<ChunkStats>> {
        self.stored(move |store| store.chunk_stats(&chunks)).await
    }

    async fn set_indexes(&self, list: proto::IndexList) -> Result<()> {
        self.store.set_indexes(list, &exec::key_maker);
        Ok(())
    }

    async fn index_sizes(&self, chunks: Vec<ReplicaId>) -> Result<Vec<proto::IndexSize>> {
        let scans = self.index_scans.of(&chunks);
        self.stored(move |store| Ok([store.index_sizes(chunks), scans].concat())).await
    }

    async fn changed_series(&self, request: ChangesRequest) -> Result<Vec<ChangedSeries>> {
        self.stored(move |store| store.changed_series(&request)).await
    }

    async fn last_commits(&self, chunks: Vec<ReplicaId>) -> Result<Vec<CommitSeq>> {
        self.stored(move |store| store.last_commits(&chunks)).await
    }

    async fn seal_chunks(&self, chunks: Vec<ReplicaId>, layout: ChunkLayout) -> Result<()> {
        self.stored(move |store| chunks.into_iter().try_for_each(|chunk| store.seal_sorted(chunk, &layout))).await
    }

    async fn purge(&self, step: proto::purge::PurgeStep) -> Result<proto::purge::PurgeAnswer> {
        self.stored(move |store| store.purge(step)).await
    }

    async fn drop_chunks(&self, chunks: Vec<ReplicaId>) -> Result<()> {
        self.stored(move |store| store.drop_chunks(&chunks)).await
    }
}

#[async_trait]
impl TicketServer for Node {
    async fn redeem(&self, ticket: &Bytes) -> Result<(SchemaRef, BatchStream)> {
        let (fragment, rows) = self.offers.find(ticket)?;
        self.store.check_epoch(fragment.snapshot.epoch())?;
        Ok((rows.schema(), self.offers.run(&self.queries, fragment, rows)?))
    }
}

#[async_trait]
impl Publisher for Node {
    async fn fetch(&self, request: FetchRequest) -> Result<FragmentStream> {
        self.store.check_epoch(request.snapshot.epoch())?;
        let identity = self.stored(|store| Ok(store.status().identity)).await?;
        if identity.as_ref() != Some(&request.from) {
            let NodeIdentity { cluster, name } = &request.from;
            let text = format!("this is not data node \"{name}\" of cluster {cluster}");
            return Err(Error::new(SqlState::DATA_NODE_ASSIGNMENT, text));
        }
        self.queries.fetch(request).await
    }

    async fn fetch_copy(&self, ticket: u64) -> Result<proto::FrameStream> {
        self.copies.take(ticket)
    }
}
