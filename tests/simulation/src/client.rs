//! A session. It calls its gateway in the order in which the SQL layer does: sync, begin, lock, refresh, work, commit.

use crate::executor::{Host, between, now, one_of, percent, sleep_ms};
use crate::history::{Attempt, Read, View};
use crate::tables::{self, Key, REPLICATED, RowId, SINGLE};
use crate::world::{Stage, World};
use arrow::array::RecordBatch;
use catalog::testing::WEEK_US;
use cluster::ingest::Addresses;
use cluster::txn::locks::{AdvisoryKey, Mode, Object, Owner, Term, Wanted};
use cluster::txn::{Cluster, InjectedBug, Transaction};
use proto::{ChunkId, CommitSeq, Error, Result, SqlState, TableId, WriteKind};
use std::sync::Arc;

pub struct Client {
    world: Arc<World>,
    server: usize,
    owner: Owner,
    /// The snapshot of its previous read.
    refreshed: CommitSeq,
    _running: Arc<()>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Write {
    Insert,
    /// Others want the same unique keys.
    Contend,
    /// It also removes a row.
    Replace,
    Idempotent(u64),
    UnderTransactionLock,
    UnderSessionLock,
    /// It locks the oldest row, and does not change it.
    UnderRowLock,
    Alter,
}

impl Client {
    pub fn new(world: &Arc<World>, server: usize, number: usize) -> Client {
        let (owner, _running) = (Owner::session((100 * (server + 1) + number) as i32), Arc::clone(&world.clients));
        Client { world: Arc::clone(world), server, owner, refreshed: CommitSeq::ZERO, _running }
    }

    pub async fn run(mut self) {
        while self.world.stage() < Stage::Settling {
            // Clients come in bursts, so that few transactions are enough to meet each other.
            let rest_ms = 250 - now().as_millis() as u64 % 250;
            sleep_ms(rest_ms..rest_ms + 25).await;
            let Some(cluster) = self.world.cluster(self.server).filter(|_| self.world.has_faults()) else { continue };
            if let Err(error) = self.act(&cluster).await {
                tracing::info!(%error, detail = ?error.detail, "a statement has failed");
                check_error(&error);
                self.world.count(&format!("error {}", error.code));
            }
        }
    }

    /// Starts a statement that does nothing, because a wrong snapshot may be given for only a moment.
    pub async fn probe(self) {
        if let Some(cluster) = self.world.cluster(self.server) {
            let _ = self.begin(&cluster).await;
        }
    }

    async fn act(&mut self, cluster: &Arc<Cluster>) -> Result<()> {
        match between(0..22) {
            0..4 => self.read(cluster).await,
            4..8 => self.write(cluster, Write::Insert).await,
            8..10 => self.write(cluster, Write::Contend).await,
            10 => self.write(cluster, Write::Replace).await,
            11 => self.write(cluster, Write::Idempotent(now().as_secs() / 2)).await,
            12..16 => self.write(cluster, Write::UnderTransactionLock).await,
            16..18 => self.write(cluster, Write::Alter).await,
            18..20 => self.write(cluster, Write::UnderRowLock).await,
            _ => self.with_session_lock(cluster).await,
        }
    }

    async fn begin(&self, cluster: &Arc<Cluster>) -> Result<Transaction> {
        let known = self.world.history.lock().known;
        cluster.wait_for_lease().await?;
        let txn = cluster.begin_for(self.owner);
        assert!(
            txn.snapshot().seq() >= known,
            "a statement misses the commit {known}, which a client knew before it began"
        );
        if !cluster.is_remote() {
            self.world.check_nodes_know(cluster, txn.snapshot().seq());
        }
        Ok(txn)
    }

    async fn read(&mut self, cluster: &Arc<Cluster>) -> Result<()> {
        let (mut txn, table) = (self.begin(cluster).await?, one_of(&[REPLICATED, REPLICATED, SINGLE]));
        txn.align_snapshot().await?;
        if percent(20) {
            sleep_ms(100..500).await;
        }
        let changed = cluster.changed(txn.catalog(), &tables::aggregate(table, self.refreshed)).await;
        let mut read =
            Read { table, view: view_of(&txn), rows: Vec::new(), unchanged: Vec::new(), refreshed: self.refreshed };
        for (chunk, batch) in scan(&mut txn, table).await? {
            read.rows.extend(tables::ids(&batch));
            if !changed.contains_key(&chunk) {
                read.unchanged.extend(tables::ids(&batch));
            }
        }
        self.refreshed = read.view.snapshot;
        self.world.history.lock().add_read(read);
        self.world.count("read");
        Ok(())
    }

    /// The lock ends with the lease, so the session must not go on under another.
    async fn with_session_lock(&self, cluster: &Arc<Cluster>) -> Result<()> {
        cluster.locks().acquire(self.advisory_lock(Term::Session), None).await?;
        let first = self.write(cluster, Write::UnderSessionLock).await;
        let next = self.world.cluster(self.server).filter(|_| InjectedBug::AdvisorySurvives.is_on());
        let second = self.write(next.as_ref().unwrap_or(cluster), Write::UnderSessionLock).await;
        cluster.locks().release_session(self.owner);
        first.and(second)
    }

    fn advisory_lock(&self, term: Term) -> Wanted {
        let object = Object::Advisory { database: "postgres".to_owned(), key: AdvisoryKey::Whole(1) };
        Wanted { owner: self.owner, object, mode: Mode::Exclusive, term }
    }

    pub async fn write(&self, cluster: &Arc<Cluster>, write: Write) -> Result<()> {
        let mut txn = self.begin(cluster).await?;
        let number = match self.statements(cluster, &mut txn, write).await {
            Ok(number) => number,
            Err(error) => {
                txn.abort().await;
                return Err(error);
            }
        };
        if self.world.has_faults() && percent(5) {
            // The client disconnects.
            return Ok(());
        }
        self.world.history.lock().attempts[number].has_happened = None;
        self.world.note_commit_at(Host::Server(self.server));
        let (id, outcome) = (txn.id(), txn.commit().await);
        tracing::info!(attempt = number, txn = %id, ?outcome, "a commit has ended");
        let seq = outcome.inspect_err(|error| {
            let is_certain = error.code != SqlState::TRANSACTION_RESOLUTION_UNKNOWN;
            self.world.history.lock().attempts[number].has_happened = is_certain.then_some(false);
        })?;
        self.world.history.lock().acknowledge(number, seq);
        self.world.count(if cluster.check().is_ok() { "commit" } else { "commit that outlived its lease" });
        self.world.probe_all();
        Ok(())
    }

    /// Everything before COMMIT. Returns the number of the attempt.
    async fn statements(&self, cluster: &Arc<Cluster>, txn: &mut Transaction, write: Write) -> Result<usize> {
        let term = Term::Transaction(txn.id().number);
        if write == Write::UnderTransactionLock {
            cluster.locks().acquire(self.advisory_lock(term), None).await?;
        }
        let mode = if write == Write::Alter { Mode::AccessExclusive } else { Mode::RowExclusive };
        cluster
            .locks()
            .acquire(Wanted { owner: self.owner, object: Object::Table(REPLICATED), mode, term }, None)
            .await?;
        txn.refresh()?;
        let locked = if write == Write::UnderRowLock { lock_oldest_row(txn).await? } else { None };
        let (number, rows) = self.note_attempt(txn, write, locked);
        match write {
            Write::Alter => txn.change(tables::alter(txn.catalog(), number))?,
            Write::Idempotent(key) => txn.set_key(&[], &key.to_string())?,
            Write::Replace => self.remove_row(txn, number).await?,
            _ => {}
        }
        for (position, key) in rows.into_iter().enumerate() {
            let table = Arc::clone(txn.catalog().table_by_id(key.table).unwrap());
            if position == 0 && write == Write::Insert && key.table == SINGLE {
                txn.set_last_statement();
            }
            txn.write(&table, tables::row(&table, key, (number, position))).await?;
        }
        if write != Write::Insert && percent(30) {
            txn.flush().await?;
            sleep_ms(0..80).await;
        }
        let was_aborted = self.world.history.lock().aborted.contains(&txn.id());
        assert!(
            !was_aborted || cluster.wait_for_lease().await.is_err(),
            "the sweep has aborted a transaction that is running"
        );
        Ok(number)
    }

    fn note_attempt(&self, txn: &Transaction, write: Write, locked: Option<RowId>) -> (usize, Vec<Key>) {
        let mut history = self.world.history.lock();
        let (number, table) = (history.attempts.len(), one_of(&[REPLICATED, REPLICATED, SINGLE]));
        // New chunks are needed every few seconds.
        let start_us = (now().as_secs() / 6) as i64 * WEEK_US;
        let own = |position| Key {
            table,
            time_us: start_us + 1000 + 2 * number as i64 + position,
            partition: one_of(&[0, 1, 2]),
        };
        let shared =
            |partition| Key { table: REPLICATED, time_us: start_us + now().as_millis() as i64 / 250, partition };
        let rows = match write {
            Write::Alter => Vec::new(),
            Write::Contend => one_of(&[[0, 1], [1, 0]]).map(shared).to_vec(),
            _ if percent(60) => vec![own(0)],
            _ => vec![own(0), own(1)],
        };
        history.attempts.push(Attempt {
            txn: txn.id(),
            view: view_of(txn),
            rows: rows.clone(),
            removed: None,
            locked,
            has_advisory_lock: matches!(write, Write::UnderTransactionLock | Write::UnderSessionLock),
            idempotency_key: if let Write::Idempotent(key) = write { Some(key) } else { None },
            has_happened: Some(false),
            acknowledged: None,
        });
        (number, rows)
    }

    async fn remove_row(&self, txn: &mut Transaction, number: usize) -> Result<()> {
        let table = Arc::clone(txn.catalog().table_by_id(REPLICATED).unwrap());
        for (_, batch) in scan(txn, REPLICATED).await? {
            let ids = tables::ids(&batch);
            if let Some(at) = ids.iter().position(|(_, position)| *position > 0) {
                self.world.history.lock().attempts[number].removed = Some(ids[at]);
                return txn.remove(&table, &Addresses::of(&batch.slice(at, 1))?).await;
            }
        }
        Ok(())
    }
}

/// Locks it, and takes the snapshot of the next statement.
async fn lock_oldest_row(txn: &mut Transaction) -> Result<Option<RowId>> {
    let table = Arc::clone(txn.catalog().table_by_id(REPLICATED).unwrap());
    let mut rows = Vec::new();
    for (_, batch) in scan(txn, REPLICATED).await? {
        rows.extend(tables::ids(&batch).into_iter().enumerate().map(|(at, id)| (id, batch.slice(at, 1))));
    }
    let Some((id, row)) = rows.into_iter().min_by_key(|(id, _)| *id) else { return Ok(None) };
    txn.claim(&table, &Addresses::of(&row)?, WriteKind::Lock).await?;
    txn.flush().await?;
    Arc::clone(txn.cluster()).wait_for_lease().await?;
    txn.refresh()?;
    Ok(Some(id))
}

/// No fault of the simulation explains these errors.
fn check_error(error: &Error) {
    let detail = error.detail.as_deref().unwrap_or_default();
    assert!(error.code != SqlState::INTERNAL_ERROR, "an internal error: {error:?}");
    assert!(!detail.contains("the commit was cut short"), "a commit has panicked");
    assert!(!detail.contains("has lost commits"), "a node lacks a transaction that was decided: {detail}");
}

pub fn view_of(txn: &Transaction) -> View {
    View { snapshot: txn.snapshot().seq(), alterations: tables::alterations(txn.catalog()) }
}

async fn scan(txn: &mut Transaction, table: TableId) -> Result<Vec<(ChunkId, RecordBatch)>> {
    let (cluster, snapshot, mut all) = (Arc::clone(txn.cluster()), txn.snapshot().seq(), Vec::new());
    let mut chunks = Arc::new(txn.catalog().chunks(table).iter().cloned().collect::<Vec<_>>());
    txn.replica_choice().await?.apply(None, &mut chunks);
    for chunk in chunks.iter() {
        let batches = tables::fetch(&cluster, chunk, snapshot).await;
        if batches.as_ref().is_err_and(|error| error.code == SqlState::SNAPSHOT_TOO_OLD) {
            assert!(cluster.wait_for_lease().await.is_err(), "the horizon has passed a snapshot whose lease is alive");
        }
        all.extend(batches?.into_iter().map(|batch| (chunk.id, batch)));
    }
    Ok(all)
}
