//! The cluster as the sessions of one server see it.

use crate::Locks;
use crate::groups::LoadQueues;
use crate::ingest::{ComputedKeys, Router, without_key_blanks};
use crate::key_cache::KnownKeys;
use arrow::array::RecordBatch;
use catalog::{BackupPolicy, CatalogState, Job};
use cluster::errors::{lease_ended, wrong_answer};
use cluster::leader::{Answer, Leader, Notice, Request, Verdict, wait};
use cluster::running::{ListedTransaction, Report};
use cluster::runtime::timeout;
use cluster::tasks::repeat_for;
use cluster::{Link, Mirror};
use definitions::TableDef;
use futures::future::BoxFuture;
use parking_lot::{Mutex, RwLock};
use proto::{CommitSeq, Error, NodeName, Positions, QueryId, Result, TxnId, boxed};
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::ops::Deref;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

/// How often a gateway reports to the leader, and has its mirror updated although no statement arrives.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// Between attempts to reach a node that only this gateway has lost.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(100);

/// A gateway's side of the cluster. It lives as long as a lease.
pub struct Cluster {
    pub(crate) mirror: Arc<Mirror>,
    pub(crate) leader: Arc<dyn Leader>,
    pub(crate) locks: Arc<Locks>,
    pub(crate) key_cache: RwLock<KnownKeys>,
    pub(crate) loads: LoadQueues,
    pub(crate) succession: OnceLock<Arc<Succession>>,
    computed_keys: OnceLock<Box<dyn ComputedKeys>>,
    pub(crate) backups: OnceLock<Arc<dyn BackupDestination>>,
    next_query: AtomicU64,
    pub(crate) positions: OnceLock<Arc<Positions>>,
    pub(crate) next_slot_token: AtomicU64,
    /// The sessions that may have temporary replication slots.
    pub(crate) temporary_slot_pids: Mutex<BTreeSet<i32>>,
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
    /// A `leader` in another process installs its updates in `mirror`. In the leader's process, `mirror` is the leader's own.
    pub fn new(mirror: Arc<Mirror>, leader: Arc<dyn Leader>) -> Arc<Cluster> {
        let cluster = Arc::new(Cluster {
            locks: Arc::new(Locks::new(Arc::clone(&mirror), Arc::clone(&leader))),
            mirror,
            leader,
            key_cache: RwLock::default(),
            loads: LoadQueues::default(),
            succession: OnceLock::new(),
            computed_keys: OnceLock::new(),
            backups: OnceLock::new(),
            next_query: AtomicU64::new(1),
            positions: OnceLock::new(),
            next_slot_token: AtomicU64::new(0),
            temporary_slot_pids: Mutex::default(),
            void_ids: AtomicU32::new(0),
            reporting: Mutex::new(()),
        });
        if !cluster.is_remote() {
            return cluster;
        }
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

    /// Must be called before rows are written to a table with computed keys. Only the first call has an effect.
    pub fn compute_keys_with(&self, keys: impl ComputedKeys) {
        self.computed_keys.get_or_init(|| Box::new(keys));
    }

    /// `rows` have the table's schema. The columns of its computed keys are appended, key by key.
    ///
    /// # Errors
    /// Of evaluating the expressions.
    #[boxed]
    pub async fn with_computed_keys(&self, table: &TableDef, rows: RecordBatch) -> Result<RecordBatch> {
        let rows = without_key_blanks(table, rows);
        if table.computed_keys().next().is_none() {
            return Ok(rows);
        }
        self.keys()?.appended(table, rows).await
    }

    /// Finds the partitions for rows of `table`.
    pub fn router<'a>(&'a self, catalog: &'a CatalogState, table: &'a TableDef) -> Result<Router<'a>> {
        Ok(Router { catalog, table, keys: self.keys()? })
    }

    fn keys(&self) -> Result<&dyn ComputedKeys> {
        self.computed_keys.get().map(Box::as_ref).ok_or_else(|| Error::internal("this cluster cannot compute keys"))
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
    pub async fn sync(&self) -> Result<()> {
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

    /// Asks under the next lease of this server how a commit has ended whose answer was lost.
    /// `after` is a snapshot from before the commit was sent. `None` if no leader answers in time.
    pub(crate) async fn ask_outcome(&self, txn: TxnId, after: CommitSeq) -> Option<Result<CommitSeq>> {
        let mut leases = self.succession.get()?.0.subscribe();
        let asking = async {
            loop {
                let next = leases.borrow_and_update().upgrade();
                if let Some(next) = next.filter(|next| (next.epoch, next.lease) > (self.epoch, self.lease))
                    && let Ok(Answer::Verdict(Verdict::Ended(outcome))) =
                        next.leader.call(Request::Outcome { txn, after }).await
                {
                    proto::mark!("recovery: the next lease tells the outcome of a commit");
                    return Some(outcome);
                }
                leases.changed().await.ok()?;
            }
        };
        timeout(self.options.resolve_timeout, asking).await.ok()?
    }

    /// Waits for the end of the transactions that this server's sessions have open now.
    #[boxed]
    pub async fn open_transactions_ended(&self) {
        let last = self.running.lock().open.keys().next_back().copied().unwrap_or(0);
        let is_open = || self.running.lock().open.range(..=last).any(|(_, open)| open.progress.owner.pid().is_some());
        self.wait_while(is_open).await;
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if self.is_remote() {
            self.end(lease_ended());
        }
    }
}

/// Where a server writes scheduled backups.
pub trait BackupDestination: Debug + Send + Sync {
    fn has_key(&self) -> bool;

    /// Makes one backup, and removes old ones. A dropped future stops it.
    fn write<'a>(&'a self, cluster: Arc<Cluster>, job: &'a Job, policy: &'a BackupPolicy) -> BoxFuture<'a, Result<()>>;

    /// Takes an order from the `write` of another server, and answers well within a second.
    fn answer(&self, cluster: Arc<Cluster>, order: String) -> BoxFuture<'_, Result<String>>;
}

/// Links the leases that one server has, one after the other.
#[derive(Default)]
pub struct Succession(tokio::sync::watch::Sender<Weak<Cluster>>);

impl Succession {
    /// To be called with each new lease, before it runs transactions.
    pub fn publish(self: &Arc<Self>, cluster: &Arc<Cluster>) {
        cluster.succession.get_or_init(|| Arc::clone(self));
        self.0.send_replace(Arc::downgrade(cluster));
    }
}
