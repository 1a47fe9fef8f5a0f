//! A transaction as a session holds it: a snapshot, the catalog with its own changes, rows staged on nodes.

use super::free_keys::FreeKeys;
use super::journal::{Journal, UncheckedWrite};
use super::migration::Effect;
use super::rewrites::Rewrites;
use super::watch::Watches;
use crate::groups::Load;
use crate::key_cache::OwnKeys;
use crate::staging::{Staging, Waiter};
use crate::{Cluster, RowName, RowTurn};
use catalog::{CatalogChange, CatalogState};
use cluster::admin::Notifications;
use cluster::cells::Written;
use cluster::leader::{DeferredLock, Notice, Request, Touched, wait};
use cluster::locks::Owner;
use cluster::running::Phase;
use cluster::{Reads, Snapshot};
use definitions::{KeyDef, TableDef};
use proto::failpoint::Bug;
use proto::{ChunkId, CommitSeq, Error, NodeName, OwnChanges, Result, Shortcuts, SqlState, TableId, TxnId, boxed};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Queues are for transactions of few rows.
const TURNS_MAX: usize = 64;
/// Of an idempotency key, without the names of its database and role.
const KEY_BYTES_MAX: usize = 64;

/// Dropping it aborts it in the background.
pub struct Transaction {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) id: TxnId,
    /// Who takes locks for it.
    pub(crate) owner: Owner,
    pub(crate) snapshot: Arc<Snapshot>,
    pub(crate) exports_count: usize,
    /// The newest when the snapshot was taken.
    pub(crate) base: Arc<CatalogState>,
    /// `base` and the transaction's own changes.
    pub(crate) view: Arc<CatalogState>,
    pub(crate) changes: Vec<CatalogChange>,
    pub(crate) touched: Arc<Touched>,
    /// Of hypertables. What a savepoint has taken back stays.
    pub(crate) written: Arc<Written>,
    /// Chunks whose rows it has made history, with the snapshot that showed them.
    pub(crate) archived: BTreeMap<ChunkId, CommitSeq>,
    /// See [`Transaction::take_uncounted`].
    pub(crate) uncounted: BTreeMap<TableId, proto::TimeRanges>,
    /// The catalog by which replicas are chosen: no older than `base` once `follow_replicas` has run.
    pub(crate) followed: Arc<CatalogState>,
    /// That of its first write. Kept so that a replica that leaves is not removed while it has rows of this transaction.
    pub(crate) first_snapshot: Option<Arc<Snapshot>>,
    /// `touched` may not agree with `followed`.
    pub(crate) must_follow: bool,
    /// The time that it has gone back to.
    pub(crate) as_of_us: Option<i64>,
    /// The keys that rows were checked against, of tables that others know.
    pub(crate) keys: BTreeMap<TableId, Vec<KeyDef>>,
    /// Its part of the key cache.
    pub(crate) own_keys: OwnKeys,
    /// Chunks of `touched` that only this transaction knows.
    pub(crate) private: BTreeSet<ChunkId>,
    /// New chunks that concurrent transactions may write to as well.
    pub(crate) shared: BTreeSet<(TableId, ChunkId)>,
    /// What of the above goes when the transaction is taken back to a savepoint.
    pub(crate) journal: Journal,
    pub(crate) staging: Staging,
    /// In the queues at rows that it holds. They are released with its locks.
    pub(crate) turns: Vec<RowTurn>,
    pub(crate) watches: Watches,
    pub(crate) rewrites: Rewrites,
    /// Its writes to tables with exclusion constraints.
    pub(crate) unchecked: Vec<UncheckedWrite>,
    /// See [`Transaction::add_mark`].
    pub(crate) marks: Vec<proto::SubTxn>,
    /// These have passed all constraints but the deferred ones.
    pub(crate) deferred: Vec<UncheckedWrite>,
    pub(crate) notifications: Option<Notifications>,
    /// It need not be durable when `commit` returns.
    pub(crate) asynchronous: bool,
    /// It has a client's writes, which must not commit during a restore. The cluster's own upkeep may.
    pub(crate) is_client_write: bool,
    /// What it has read; `None` when that may change before it commits.
    pub(crate) reads: Option<Arc<Reads>>,
    pub(crate) free_keys: FreeKeys,
    /// Under which it happens once, however often it is tried.
    pub(crate) key: Option<String>,
    pub(crate) deferred_lock: Option<DeferredLock>,
    pub(crate) load: Option<Box<Load>>,
    /// The writes that it commits, if it is a group. Otherwise 0.
    pub(crate) members_count: u32,
    pub(crate) ended: bool,
    /// It was dropped and is being aborted. When that is cut short (the runtime ends), nothing more is tried.
    pub(super) dropped: bool,
}

impl Transaction {
    pub(crate) fn begin(cluster: Arc<Cluster>, owner: Owner) -> Transaction {
        let id = cluster.txn_id(cluster.running.lock().begin(owner, cluster.clock.now_us()));
        let snapshot = cluster.sequence.read();
        Transaction::at(cluster, id, owner, snapshot)
    }

    pub(super) fn at(cluster: Arc<Cluster>, id: TxnId, owner: Owner, snapshot: Arc<Snapshot>) -> Transaction {
        let waiter = Waiter::new(Arc::clone(&cluster.locks), cluster.epoch, owner);
        // After the snapshot: the catalog must have every chunk that the snapshot shows.
        let base = cluster.catalog.current();
        Transaction {
            id,
            owner,
            snapshot,
            followed: Arc::clone(&base),
            view: Arc::clone(&base),
            base,
            changes: Vec::new(),
            touched: Arc::default(),
            written: Arc::default(),
            archived: BTreeMap::new(),
            uncounted: BTreeMap::new(),
            first_snapshot: None,
            must_follow: false,
            as_of_us: None,
            exports_count: 0,
            keys: BTreeMap::new(),
            private: BTreeSet::new(),
            own_keys: OwnKeys::default(),
            shared: BTreeSet::new(),
            journal: Journal::default(),
            staging: Staging::new(id, waiter),
            turns: Vec::new(),
            watches: Default::default(),
            rewrites: Rewrites::default(),
            asynchronous: Bug::EveryCommitAsynchronous.is_on(),
            is_client_write: false,
            reads: None,
            free_keys: FreeKeys::default(),
            key: None,
            deferred_lock: None,
            load: None,
            members_count: 0,
            ended: false,
            unchecked: Vec::new(),
            marks: Vec::new(),
            deferred: Vec::new(),
            notifications: None,
            dropped: false,
            cluster,
        }
    }

    /// It reads no other database, so it does not keep their dropped chunks. `go_back` lifts that.
    pub fn confined_to(mut self, database: &str) -> Transaction {
        if let Ok(database) = self.base.database(database) {
            self.snapshot = self.snapshot.confined(database.oid);
        }
        self
    }

    /// From now on it is SERIALIZABLE: what it reads is to be noted here, and must be unchanged when it commits.
    pub fn reads(&mut self) -> Arc<Reads> {
        Arc::clone(self.reads.get_or_insert_default())
    }

    /// Its commit then fails with `55000` during a restore, because running the restore again would undo it.
    pub fn set_client_write(&mut self) {
        self.is_client_write = true;
    }

    pub fn id(&self) -> TxnId {
        self.id
    }

    /// The catalog as this transaction sees it: with its own changes and new chunks.
    pub fn catalog(&self) -> &Arc<CatalogState> {
        &self.view
    }

    /// What it reads; whoever goes on reading behind its next statement keeps it.
    pub fn snapshot(&self) -> &Arc<Snapshot> {
        &self.snapshot
    }

    pub fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// How long it waits for another transaction that changes the same rows; `None`: till that ends.
    pub fn set_lock_timeout(&mut self, limit: Option<Duration>) {
        self.staging.set_wait_limit(limit);
    }

    /// Those that its writes and its commit may take from now on.
    pub fn set_shortcuts(&mut self, shortcuts: Shortcuts) {
        self.staging.shortcuts = shortcuts;
    }

    /// Its statement has failed: what is on its way waits for nobody any more.
    pub fn give_up_waiting(&mut self) {
        self.staging.give_up_waiting();
        self.set_waiting(true);
    }

    /// Whether the writes of its statement wait for a transaction that holds their rows or keys. Otherwise they fail at once.
    pub fn set_waiting(&mut self, waits: bool) {
        self.staging.waiter().waits = waits;
    }

    /// It writes for so many members of a group. It waits for no row, and its commit has a record that keeps their number.
    pub fn set_group(&mut self, members_count: usize) {
        self.members_count = members_count as u32;
        self.set_waiting(false);
    }

    pub fn is_group(&self) -> bool {
        self.members_count > 0
    }

    /// A place at the end of the queue at these rows.
    pub fn join_queue(&self, row: RowName) -> RowTurn {
        self.cluster.locks.join_queue(row, self.id.number, self.owner)
    }

    /// The table in which it has lost a race since it was last asked.
    pub fn take_contended(&mut self) -> Option<TableId> {
        let table = self.staging.waiter().contended.lock().take()?;
        Some(self.view.root_of(table))
    }

    /// Whether it has written or locked rows of a table that others know.
    pub fn has_touched(&self, table: TableId) -> bool {
        self.keys.contains_key(&table)
    }

    pub fn has_turn(&self, row: RowName) -> bool {
        self.turns.iter().any(|turn| turn.row == row)
    }

    /// Keeps the turns at rows that it has changed or locked, or some of them.
    pub fn keep_turns(&mut self, turns: impl IntoIterator<Item = RowTurn>) {
        self.turns.extend(turns.into_iter().take(TURNS_MAX - self.turns.len()));
    }

    /// Whether there is anything to commit.
    pub fn has_changes(&self) -> bool {
        !self.changes.is_empty() || self.staging.holds_changes()
    }

    /// Whether it has only read, and has taken no lock.
    pub fn holds_nothing(&self) -> bool {
        let running = self.cluster.running.lock();
        !self.has_changes() && running.open.get(&self.id.number).is_some_and(|open| !open.is_announced)
    }

    /// A new snapshot and catalog, for the next statement of a READ COMMITTED transaction.
    ///
    /// # Errors
    /// When another transaction committed what makes this one's changes impossible.
    pub fn refresh(&mut self) -> Result<()> {
        let snapshot = self.cluster.sequence.read_again(&self.snapshot);
        let base = self.cluster.catalog.current();
        self.view = self.view_over(&base)?;
        (self.base, self.snapshot) = (base, snapshot);
        Ok(())
    }

    /// As `refresh`, at any isolation level, for the checks that come just before the commit.
    ///
    /// # Errors
    /// Also `40001` if what it has read has changed, which the commit could not tell from the new snapshot.
    pub fn refresh_for_commit(&mut self) -> Result<()> {
        let snapshot = Arc::clone(&self.snapshot);
        self.refresh()?;
        let Some(reads) = &self.reads else { return Ok(()) };
        wait(self.cluster.leader.call(Request::CheckReads(reads.at(snapshot.seq())))).map(drop)
    }

    /// The snapshot and the catalog that `refresh` and `align_snapshot` would give it. It keeps its own.
    ///
    /// # Errors
    /// As those.
    pub async fn newest(&mut self) -> Result<(Arc<Snapshot>, Arc<CatalogState>)> {
        let mut snapshot = self.cluster.sequence.read_again(&self.snapshot);
        let base = self.cluster.catalog.current();
        align(&self.cluster, &mut snapshot, &base).await?;
        Ok((snapshot, self.view_over(&base)?))
    }

    /// As `newest`, for a caller that reads no rows.
    pub fn newest_catalog(&self) -> Result<Arc<CatalogState>> {
        self.view_over(&self.cluster.catalog.current())
    }

    fn view_over(&self, base: &Arc<CatalogState>) -> Result<Arc<CatalogState>> {
        if Arc::ptr_eq(base, &self.base) {
            return Ok(Arc::clone(&self.view));
        }
        if self.changes.is_empty() {
            return Ok(Arc::clone(base));
        }
        self.check_assumptions(&self.changes, base)?;
        let mut view = CatalogState::clone(base);
        view.apply_commit(base.seq(), &self.changes)?;
        Ok(Arc::new(view))
    }

    /// The table as this transaction found it and as it is now, if another has changed it since.
    pub fn redefined(&self, table: TableId) -> Option<(Arc<TableDef>, Arc<TableDef>)> {
        let newest = self.cluster.catalog.current();
        let (known, newest) = (self.base.table_by_id(table)?, newest.table_by_id(table)?);
        (!Arc::ptr_eq(known, newest) && known != newest).then(|| (Arc::clone(known), Arc::clone(newest)))
    }

    /// Whether another transaction has dropped the table, or changed the tree of partitions that it is part of, or is now.
    pub fn has_outdated_tree(&self, table: TableId) -> bool {
        let newest = self.cluster.catalog.current();
        let is_in_tree = |catalog: &CatalogState| catalog.table_by_id(table).is_some_and(|it| !it.partition.is_empty());
        if Arc::ptr_eq(&newest, &self.base) {
            return false;
        }
        if !is_in_tree(&newest) && !is_in_tree(&self.base) {
            return self.base.table_by_id(table).is_some() && newest.table_by_id(table).is_none();
        }
        let is_related = |catalog: &CatalogState, other| catalog.root_of(other) == catalog.root_of(table);
        newest.changed_tables(&self.base).into_iter().any(|id| is_related(&self.base, id) || is_related(&newest, id))
    }

    /// Before it reads rows. A commit shows in the catalog a moment before it does in snapshots: in between, a table that it has filled
    /// anew would seem empty, and partials older than they are said to be.
    ///
    /// # Errors
    /// When that commit will not show here any more.
    pub async fn align_snapshot(&mut self) -> Result<()> {
        align(&self.cluster, &mut self.snapshot, &self.base).await
    }

    /// Changes the catalog as this transaction sees it; everybody else sees it after the commit.
    ///
    /// # Errors
    /// The change is refused and not recorded; the transaction may go on.
    pub fn change(&mut self, change: CatalogChange) -> Result<()> {
        self.view.check_readable(&change)?;
        Arc::make_mut(&mut self.view).apply(&change)?;
        if let CatalogChange::Truncate(table) = change {
            let view = Arc::clone(&self.view);
            view.tree(table).iter().for_each(|part| self.note_effect(part.id, Effect::Truncate));
        }
        self.changes.push(change);
        Ok(())
    }

    /// Whether rows were written, so that reads see more than others do.
    pub fn has_rows(&self) -> bool {
        self.staging.holds_changes()
    }

    /// Waits until the nodes have everything that was written so far, and have found nothing wrong with it. Behind the last
    /// statement `commit` may find that out, too.
    #[boxed]
    pub async fn flush(&mut self) -> Result<()> {
        self.staging.end_statement().await?;
        self.check_holders()?;
        self.accept_keys().await
    }

    /// Nothing but `commit` comes behind the next statement, which can be repeated: what another transaction has against it,
    /// `commit` may be the first to find out. It does not wait then, but fails.
    pub fn set_last_statement(&mut self) {
        self.staging.set_last_statement();
    }

    /// What it has written so far, and nothing that it writes later; `None` when that is nothing. Waits for rows on their way.
    #[boxed]
    pub async fn own_changes(&mut self) -> Result<Option<OwnChanges>> {
        self.staging.flush().await?;
        // What a new holder is given must lie below `until`.
        self.follow_replicas().await?;
        let until = self.staging.close_sub()?;
        Ok(self.has_rows().then_some(OwnChanges { txn: self.id, until }))
    }

    /// A crash of its node just after the commit may undo it, as a whole. Only where a single node decides: what several
    /// must agree on, and every change of the catalog, is durable all the same.
    pub fn set_asynchronous(&mut self) {
        self.asynchronous = true;
    }

    /// A transaction with this key happens once within the scope (names of whoever chose the key): when one was committed before, `commit` applies nothing and is right all
    /// the same. Costs the way of several participants even for one.
    ///
    /// # Errors
    /// 54000 for a key that is too long to be remembered.
    pub fn set_key(&mut self, scope: &[&str], key: &str) -> Result<()> {
        if key.len() > KEY_BYTES_MAX {
            let text = format!("an idempotency key of {} bytes is longer than the {KEY_BYTES_MAX} allowed", key.len());
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
        }
        // No name has a zero byte.
        self.key = Some([scope, &[key]].concat().join("\0"));
        Ok(())
    }

    /// The leader sends them when the commit is visible, if the transaction has changes.
    pub fn set_notifications(&mut self, notifications: Notifications) {
        self.notifications = Some(notifications);
    }

    /// See `Locks::announce`.
    pub(crate) fn announce(&self) {
        self.cluster.locks.announce(self.id.number);
    }

    pub(crate) fn set_phase(&self, phase: Phase) {
        self.cluster.running.lock().set_phase(self.id.number, phase);
    }

    /// Ends it without a commit. The `untold` nodes may still have its rows. Returns whether the leader had to be told.
    pub(crate) fn end(&mut self, mut untold: Vec<NodeName>) -> bool {
        let was_announced = self.forget();
        if was_announced {
            untold.extend(self.staging.left_out().keys().cloned());
            self.cluster.leader.notify(Notice::End { txn: self.id.number, untold });
        }
        was_announced
    }

    /// Removes it from the gateway's own tables. Returns whether it was announced.
    pub(crate) fn forget(&mut self) -> bool {
        self.ended = true;
        let open = self.cluster.running.lock().end(self.id.number);
        self.turns.clear();
        open.is_some_and(|open| open.is_announced)
    }
}

impl Cluster {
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
        transaction.lock_for_drops(&changes).await?;
        changes.into_iter().try_for_each(|change| transaction.change(change))?;
        transaction.commit().await.map(drop)
    }
}

/// Moves the snapshot up to the last commit of the catalog that has filled a table anew.
async fn align(cluster: &Cluster, snapshot: &mut Arc<Snapshot>, catalog: &CatalogState) -> Result<()> {
    let rewritten = catalog.rewritten();
    if snapshot.seq() < rewritten {
        cluster.leader.call(Request::AwaitVisible(rewritten)).await?;
        *snapshot = snapshot.later(rewritten);
    }
    Ok(())
}
