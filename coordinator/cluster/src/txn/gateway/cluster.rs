//! The cluster as the sessions of one server see it.

use super::key_cache::KnownKeys;
use crate::ingest::ComputedKeys;
use crate::txn::leader::requests::{Report, lease_ended, wrong_answer};
use crate::txn::leader::{Answer, Leader, Notice, Request, wait};
use crate::txn::locks::{Locks, Owner};
use crate::txn::tasks::repeat_for;
use crate::txn::{
    ClusterOptions, Coordinator, Link, ListedTransaction, Mirror, NodeConnector, Seat, Sequencer, Succession,
    Transaction,
};
use arrow::array::RecordBatch;
use catalog::{CatalogChange, CatalogState};
use definitions::TableDef;
use futures::future::join_all;
use parking_lot::{Mutex, RwLock};
use proto::{Clock, Error, NodeName, QueryId, Result, Rng};
use std::ops::Deref;
use std::path::Path;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use vfs::Vfs;

/// How often a gateway reports to the leader, and has its mirror updated although no statement arrives.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// Between attempts to reach a node that only this gateway has lost.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(100);

/// A gateway's side of the cluster. It lives as long as a lease.
pub struct Cluster {
    pub(crate) mirror: Arc<Mirror>,
    pub(crate) leader: Arc<dyn Leader>,
    /// If the leader is in this process.
    sequencer: Option<Arc<Sequencer>>,
    pub(crate) locks: Arc<Locks>,
    pub(crate) key_cache: RwLock<KnownKeys>,
    pub(crate) succession: OnceLock<Arc<Succession>>,
    computed_keys: OnceLock<Box<dyn ComputedKeys>>,
    next_query: AtomicU64,
    /// Counts the ids that were asked for after the lease had ended.
    pub(crate) void_ids: AtomicU32,
    /// Keeps reports in the order in which they were made.
    reporting: Mutex<()>,
}

impl Deref for Cluster {
    type Target = Mirror;

    fn deref(&self) -> &Mirror {
        &self.mirror
    }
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

    /// The gateway of a lease with a leader in another process. `leader` installs its updates in `mirror`.
    pub fn new(mirror: Arc<Mirror>, leader: Arc<dyn Leader>) -> Arc<Cluster> {
        let cluster = Cluster::of(mirror, leader, None);
        repeat_for(&cluster, REPORT_INTERVAL, |cluster| async move {
            cluster.report();
            // It fails only when the lease has ended.
            let _ = cluster.leader.sync().await;
        });
        // A probe that gets no answer ends the calls that wait for that node.
        repeat_for(&cluster, cluster.options.check_interval, |cluster| async move { cluster.nodes.probe().await });
        repeat_for(&cluster, RECONNECT_INTERVAL, |cluster| async move { cluster.reconnect().await });
        cluster
    }

    /// The gateway in the leader's process, which reads the leader's own mirror.
    pub(crate) fn beside(sequencer: Arc<Sequencer>, leader: Arc<dyn Leader>) -> Arc<Cluster> {
        Cluster::of(Arc::clone(&sequencer.mirror), leader, Some(sequencer))
    }

    fn of(mirror: Arc<Mirror>, leader: Arc<dyn Leader>, sequencer: Option<Arc<Sequencer>>) -> Arc<Cluster> {
        Arc::new(Cluster {
            locks: Arc::new(Locks::new(Arc::clone(&mirror), Arc::clone(&leader))),
            mirror,
            leader,
            sequencer,
            key_cache: RwLock::default(),
            succession: OnceLock::new(),
            computed_keys: OnceLock::new(),
            next_query: AtomicU64::new(1),
            void_ids: AtomicU32::new(0),
            reporting: Mutex::new(()),
        })
    }

    /// The leader's side, if it is in this process. It is for the wiring of a process, and never for sessions.
    pub fn sequencer(&self) -> Option<&Arc<Sequencer>> {
        self.sequencer.as_ref()
    }

    /// Whether the leader is in another process.
    pub fn is_remote(&self) -> bool {
        self.sequencer.is_none()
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
        let rows = crate::ingest::without_key_blanks(table, rows, || self.catalog().cluster_version());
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

    /// Unique among all gateways of this leader.
    pub fn next_query(&self) -> QueryId {
        QueryId::new(self.lease.into(), self.next_query.fetch_add(1, Ordering::Relaxed))
    }

    /// Waits until the mirror is certain to have all that was committed anywhere before this call.
    ///
    /// # Errors
    /// The lease has ended.
    pub async fn wait_for_lease(&self) -> Result<()> {
        self.leader.sync().await
    }

    /// Tells the leader which snapshots and transactions are in use here.
    pub fn report(&self) {
        if self.is_remote() {
            let _in_order = self.reporting.lock();
            let running = self.running.lock().report();
            self.leader.notify(Notice::Report(Report { oldest: self.sequence.oldest_by_database(), ..running }));
        }
    }

    /// The open transactions of all servers, by id.
    pub fn transactions(&self) -> Result<Vec<ListedTransaction>> {
        self.report();
        let Answer::Transactions(all) = wait(self.leader.call(Request::ListTransactions))? else {
            return Err(wrong_answer());
        };
        Ok(all)
    }

    /// The nodes that are up, and that this server has not reached for so long.
    pub fn unreachable_nodes(&self, at_least: Duration) -> Vec<NodeName> {
        let is_unreachable =
            |link: &Link| link.unreached_since().is_some_and(|since| since + at_least <= self.clock.elapsed());
        self.nodes.all().into_iter().filter(is_unreachable).map(|link| link.name().clone()).collect()
    }

    async fn reconnect(&self) {
        join_all(self.nodes.all().into_iter().map(|link| async move { link.reconnect(self).await })).await;
    }

    /// Whether jobs may act on this server's wall clock. They run only on the leader.
    pub fn is_clock_trusted(&self) -> bool {
        self.sequencer().is_some_and(|sequencer| sequencer.is_clock_trusted())
    }

    /// One round of this process's housekeeping, for tests.
    pub async fn tick(&self) {
        match &self.sequencer {
            Some(sequencer) => sequencer.tick().await,
            None => self.reconnect().await,
        }
    }

    /// Waits for commits and aborts under way, and gives up the lease. In the leader's process it closes the leader too.
    pub async fn close(&self) {
        if let Some(sequencer) = &self.sequencer {
            return sequencer.close().await;
        }
        self.stop.cancel();
        self.all_tasks().await;
        self.end(lease_ended());
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if self.is_remote() {
            self.end(lease_ended());
        }
    }
}
