//! The coordinator's core: catalog, log, sequence and nodes, opened together and closed together.

use super::change_map::ChangeMaps;
use super::clocks::Clocks;
use super::coordinator::{Coordinator, Met, Seat};
use super::exports::Exports;
use super::history::History;
use super::key_cache::KeyCache;
use super::listing::Progress;
use super::locks::{Locks, Owner};
use super::log::{DecisionLog, Position};
use super::nodes::{NodeConnector, Nodes};
use super::options::ClusterOptions;
use super::owed::{Owed, Running};
use super::record::{Machine, Record};
use super::replicas::Replication;
use super::sequence::Sequence;
use super::sequence_cache::SequenceCache;
use super::serializable::Changes;
use super::status::Roster;
use super::transaction::Transaction;
use crate::ingest::{ComputedKeys, NewChunks};
use arrow::array::RecordBatch;
use catalog::{Catalog, CatalogChange, CatalogState};
use definitions::TableDef;
use futures::future::join_all;
use parking_lot::{Mutex, RwLock};
use proto::{Clock, ClusterId, CommitSeq, DataNode, Error, NodeName, Result, Rng};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::Vfs;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// How long a new leadership waits for its nodes before it serves clients.
const NODES_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a new leadership waits for the records of its members before it serves clients.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the others wait for a node that does not answer.
const HORIZON_TIMEOUT: Duration = Duration::from_secs(1);

pub struct Cluster {
    pub(super) clock: Arc<dyn Clock>,
    pub(super) options: ClusterOptions,
    pub(super) id: ClusterId,
    pub(super) epoch: u64,
    pub(super) log: Arc<dyn DecisionLog>,
    /// What all appended records add up to, durable or not. Holding it is the commit lock: validate, take a sequence,
    /// append, in one order for all.
    pub(super) tip: Mutex<Machine>,
    /// `tip`'s catalog, for those who must not take the commit lock.
    pub(super) newest: RwLock<Arc<CatalogState>>,
    /// What is durable, hence shown.
    pub(super) catalog: Catalog,
    pub(super) sequence: Sequence,
    /// Noted and looked at under the commit lock.
    pub(super) changes: Mutex<Changes>,
    pub(super) change_maps: RwLock<ChangeMaps>,
    pub(super) key_cache: RwLock<KeyCache>,
    pub(super) running: Mutex<Running>,
    pub(super) locks: Arc<Locks>,
    pub(super) progress: Mutex<Progress>,
    pub(super) owed: Mutex<Owed>,
    pub(super) nodes: Nodes,
    pub(super) new_chunks: NewChunks,
    computed_keys: OnceLock<Box<dyn ComputedKeys>>,
    pub(super) sequence_cache: SequenceCache,
    pub(super) exports: Mutex<Exports>,
    pub(super) history: Mutex<History>,
    pub(super) replication: Replication,
    next_oid: AtomicU32,
    next_hypertable: AtomicU32,
    next_job: AtomicU32,
    /// Names in the middle of `add_node`.
    pub(super) joining: Mutex<BTreeSet<NodeName>>,
    pub(super) tasks: Mutex<JoinSet<()>>,
    pub(super) stop: CancellationToken,
    met: OnceLock<Met>,
    /// Of the coordinators' group.
    pub(super) clocks: OnceLock<Arc<Clocks>>,
    pub(super) roster: OnceLock<Arc<Roster>>,
    /// The log cannot go on, by `end`: nothing is committed any more, and a commit whose record failed stays open.
    pub(super) ended: CancellationToken,
    end: OnceLock<Error>,
}

impl Cluster {
    /// Opens the directory of a coordinator that is alone, or makes a new cluster in it.
    ///
    /// # Errors
    /// Those of `Coordinator::open`.
    pub async fn open(
        vfs: Arc<dyn Vfs>,
        clock: Arc<dyn Clock>,
        rng: Arc<dyn Rng>,
        dir: &Path,
        connector: Arc<dyn NodeConnector>,
        options: ClusterOptions,
    ) -> Result<Arc<Cluster>> {
        Coordinator::open(vfs, clock, rng, dir, Seat::alone(), connector, options)?.lead().await
    }

    /// Begins where the log ends, as the only one who writes it: brings up the nodes that answer soon, and goes on watching
    /// them all. `identity` is for a cluster that has none yet.
    ///
    /// # Errors
    /// The log's. A node that does not answer is none: it stays down and is called again.
    pub(super) async fn begin_leadership(
        clock: Arc<dyn Clock>,
        options: ClusterOptions,
        log: Arc<dyn DecisionLog>,
        mut machine: Machine,
        epoch: u64,
        identity: ClusterId,
        connector: Arc<dyn NodeConnector>,
    ) -> Result<Arc<Cluster>> {
        if machine.catalog.cluster() == ClusterId::NONE {
            let record = Record::Found { cluster: identity };
            log.sync(log.append(&record)?).await?;
            machine.apply(&record)?;
        }
        let cluster = Arc::new(Cluster::new(clock, options, log, machine, epoch, connector));
        let checked = cluster.watch();
        cluster.advance_horizon();
        cluster.watch_disks();
        cluster.keep_replicas();
        cluster.keep_markers();
        cluster.keep_change_maps();
        cluster.repeat(cluster.options.horizon_interval, |cluster| async move { cluster.record_history().await });
        // Who takes longer comes up while clients are served.
        let _ = tokio::time::timeout(NODES_TIMEOUT, checked).await;
        Ok(cluster)
    }

    /// Must be called before rows are written to a table with computed keys. Only the first call has an effect.
    pub fn compute_keys_with(&self, keys: impl ComputedKeys) {
        self.computed_keys.get_or_init(|| Box::new(keys));
    }

    /// `rows` have the table's schema. The columns of its computed keys are appended, key by key.
    ///
    /// # Errors
    /// Of evaluating the expressions.
    pub async fn with_computed_keys(&self, table: &TableDef, rows: RecordBatch) -> Result<RecordBatch> {
        if table.computed_keys().next().is_none() {
            return Ok(rows);
        }
        let keys = self.computed_keys.get().ok_or_else(|| Error::internal("this cluster cannot compute keys"))?;
        keys.appended(table, rows).await
    }

    /// Finds the partitions for rows of `table`.
    pub fn router<'a>(&'a self, catalog: &'a CatalogState, table: &'a TableDef) -> Result<crate::ingest::Router<'a>> {
        let keys = self.computed_keys.get().ok_or_else(|| Error::internal("this cluster cannot compute keys"))?;
        Ok(crate::ingest::Router { catalog, table, keys: &**keys })
    }

    fn new(
        clock: Arc<dyn Clock>,
        options: ClusterOptions,
        log: Arc<dyn DecisionLog>,
        machine: Machine,
        epoch: u64,
        connector: Arc<dyn NodeConnector>,
    ) -> Cluster {
        let catalog = Arc::clone(&machine.catalog);
        let mut owed = Owed::default();
        for (txn, decision) in &machine.undone {
            owed.owe_commit(*txn, decision.seq, decision.participants.iter().cloned());
        }
        let nodes = Nodes::new(connector, options.timeouts.clone());
        nodes.follow(&catalog);
        let sequence = Sequence::new(epoch);
        Cluster {
            exports: Mutex::default(),
            history: Mutex::new(History::new(options.history, clock.now_us(), &sequence, &machine)),
            replication: Replication::new(clock.elapsed()),
            computed_keys: OnceLock::new(),
            clock,
            id: catalog.cluster(),
            epoch,
            log,
            newest: RwLock::new(Arc::clone(&catalog)),
            sequence,
            changes: Mutex::default(),
            key_cache: RwLock::default(),
            change_maps: RwLock::new(ChangeMaps::new(epoch, &catalog)),
            running: Mutex::default(),
            locks: Arc::default(),
            progress: Mutex::default(),
            owed: Mutex::new(owed),
            nodes,
            new_chunks: NewChunks::new(&catalog),
            sequence_cache: SequenceCache::default(),
            next_oid: AtomicU32::new(catalog.next_oid()),
            next_hypertable: AtomicU32::new(catalog.next_hypertable()),
            next_job: AtomicU32::new(catalog.next_job()),
            joining: Mutex::default(),
            tasks: Mutex::default(),
            stop: CancellationToken::new(),
            ended: CancellationToken::new(),
            end: OnceLock::new(),
            met: OnceLock::new(),
            clocks: OnceLock::new(),
            roster: OnceLock::new(),
            catalog: Catalog::new(catalog),
            tip: Mutex::new(machine),
            options,
        }
    }

    pub fn id(&self) -> ClusterId {
        self.id
    }

    /// The newest durable catalog. A reader who needs rows takes `begin` instead: it reads the snapshot first, so that
    /// the catalog has every chunk the snapshot shows.
    pub fn catalog(&self) -> Arc<CatalogState> {
        self.catalog.current()
    }

    /// Everything committed at or below it can be read on every node that is up.
    pub fn snapshot(&self) -> CommitSeq {
        self.sequence.snapshot()
    }

    pub fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    pub fn node_up(&self, name: &NodeName) -> bool {
        self.nodes.is_up(name)
    }

    pub fn begin(self: &Arc<Self>) -> Transaction {
        self.begin_for(self.locks.nameless())
    }

    /// A transaction of a session that may hold locks, too.
    pub fn begin_for(self: &Arc<Self>, owner: Owner) -> Transaction {
        Transaction::begin(Arc::clone(self), owner)
    }

    /// Changes the catalog in a transaction of its own.
    ///
    /// # Errors
    /// As `Transaction::change` and `Transaction::commit`.
    pub async fn change(self: &Arc<Self>, changes: Vec<CatalogChange>) -> Result<()> {
        let mut transaction = self.begin();
        changes.into_iter().try_for_each(|change| transaction.change(change))?;
        transaction.commit().await.map(drop)
    }

    pub fn locks(&self) -> &Arc<Locks> {
        &self.locks
    }

    /// Never given before, in this cluster.
    pub fn new_oid(&self) -> u32 {
        self.next_oid.fetch_add(1, Ordering::Relaxed)
    }

    pub fn new_hypertable_id(&self) -> u32 {
        self.next_hypertable.fetch_add(1, Ordering::Relaxed)
    }

    /// No number that this catalog has is given from now on.
    pub(super) fn skip_ids_of(&self, catalog: &CatalogState) {
        self.next_oid.fetch_max(catalog.next_oid(), Ordering::Relaxed);
        self.next_hypertable.fetch_max(catalog.next_hypertable(), Ordering::Relaxed);
        self.next_job.fetch_max(catalog.next_job(), Ordering::Relaxed);
        self.new_chunks.skip_to(catalog.next_chunk());
    }

    pub fn new_job_id(&self) -> u32 {
        self.next_job.fetch_add(1, Ordering::Relaxed)
    }

    /// Stops watching nodes and waits for commits and aborts under way. What is not finished is in the log.
    pub async fn close(&self) {
        self.stop.cancel();
        let finish = async {
            self.all_tasks().await;
            self.record_history().await;
            self.record_acknowledged_at_stop().await;
        };
        tokio::select! {
            () = finish => return,
            reason = self.log.ended() => self.end(reason),
        }
        self.all_tasks().await;
    }

    /// Waits until snapshots show the commit; not behind one that failed, which hides all that follow.
    pub(super) async fn wait_visible(&self, seq: CommitSeq) {
        tokio::select! {
            () = self.sequence.passed(seq) => {}
            () = self.ended.cancelled() => {}
        }
    }

    /// Nothing can be committed any more, for this reason.
    pub(super) fn end(&self, reason: Error) {
        if self.end.set(reason.clone()).is_ok() {
            tracing::warn!(%reason, epoch = self.epoch, "the cluster is closed here");
        }
        self.ended.cancel();
    }

    /// # Errors
    /// Why nothing can be committed any more.
    pub(super) fn check(&self) -> Result<()> {
        self.end.get().map_or(Ok(()), |reason| Err(reason.clone()))
    }

    /// Waits until what is shown here is certain to have all that was committed anywhere: not at all, as a rule.
    ///
    /// # Errors
    /// Why nothing can be committed any more.
    pub async fn wait_for_lease(&self) -> Result<()> {
        self.check()?;
        self.log.wait_for_lease().await
    }

    /// Waits until nothing can be committed here any more: another coordinator leads, or the log has failed.
    pub async fn ended(&self) {
        self.ended.cancelled().await;
    }

    /// Fires when `ended` returns.
    pub fn ended_token(&self) -> CancellationToken {
        self.ended.clone()
    }

    /// From now on members of the coordinators' group are noted in the log when they are met for the first time.
    pub(super) fn follow_members(&self, met: Met) {
        let _ = self.met.set(met);
    }

    /// Records the members that were met so far, so that no empty directory can take their places once clients have
    /// written. It does not wait for members that are missing.
    pub(super) async fn record_members(&self) {
        if let Some(position) = self.note_members() {
            // A log that has ended is noticed by `watch`.
            let _ = tokio::time::timeout(MEMBERS_TIMEOUT, self.log.sync(position)).await;
        }
    }

    /// Gives the position of the last record, if there was a new member.
    fn note_members(&self) -> Option<Position> {
        let met = self.met.get()?.lock().clone();
        let (mut tip, mut last) = (self.tip.lock(), None);
        for (member, incarnation) in met {
            let record = Record::Member { member, incarnation };
            if !tip.members.contains_key(&member)
                && let Ok(position) = self.log.append(&record)
            {
                tip.apply(&record).expect("a member is never refused");
                last = Some(position);
            }
        }
        last
    }

    /// The answer comes when every node was called once.
    fn watch(self: &Arc<Self>) -> oneshot::Receiver<()> {
        let (cluster, stop, log) = (Arc::downgrade(self), self.stop.clone(), Arc::clone(&self.log));
        self.spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                reason = log.ended() => {
                    if let Some(cluster) = cluster.upgrade() {
                        cluster.end(reason);
                    }
                }
            }
        });
        let (cluster, stop) = (Arc::downgrade(self), self.stop.clone());
        let interval = self.options.check_interval;
        let (checked, answer) = oneshot::channel();
        let first = Arc::clone(self);
        self.spawn(async move {
            let watching = async {
                first.check_nodes().await;
                drop(first);
                // Nobody waits for it any more if it took long.
                let _ = checked.send(());
                loop {
                    tokio::time::sleep(interval).await;
                    // A cluster that was dropped without `close` ends its watch too.
                    let Some(cluster) = cluster.upgrade() else { return };
                    cluster.tick().await;
                }
            };
            // A node that was being brought up is brought up again by whoever comes next.
            tokio::select! {
                () = stop.cancelled() => {}
                () = watching => {}
            }
        });
        answer
    }

    /// Tells the nodes, as long as the cluster is there, which versions of rows may go.
    fn advance_horizon(self: &Arc<Self>) {
        let mut told = CommitSeq::ZERO;
        self.repeat(self.options.horizon_interval, move |cluster| {
            cluster.note_moment();
            let horizon = cluster.sequence.oldest();
            let is_news = std::mem::replace(&mut told, horizon) < horizon;
            async move {
                let up = cluster.nodes.all().into_iter().filter(|link| is_news && link.is_up());
                let calls = join_all(up.map(|link| async move { link.advance_horizon(horizon).await }));
                // One that misses it hears the next.
                let _ = tokio::time::timeout(HORIZON_TIMEOUT, calls).await;
            }
        });
    }

    /// One round of housekeeping. The watch calls it; tests may.
    pub async fn tick(self: &Arc<Self>) {
        if self.ended.is_cancelled() {
            return;
        }
        self.note_members();
        self.record_acknowledged();
        self.nodes.follow(&self.catalog());
        self.check_nodes().await;
        self.owed.lock().forget_nodes(|node| self.catalog().node(node).is_err());
        self.finish_commits();
        self.drop_garbage().await;
        self.log.flush();
    }
}
