//! Transactions that append rows under all kinds of locks, and reads of those rows. They tell the `history` what they did and saw.

use crate::executor::{between, now, one_of, percent, sleep_ms};
use crate::history::{Attempt, Read, View};
use crate::session::{Session, scan};
use crate::tables::{self, Key, REPLICATED, Row, RowId, SINGLE};
use catalog::testing::WEEK_US;
use cluster::locks::{AdvisoryKey, Mode, Object, Term, Wanted};
use gateway::ingest::Addresses;
use gateway::{Cluster, Transaction};
use proto::failpoint::Bug;
use proto::{CommitSeq, Result, SqlState, TableId, WriteKind};
use std::sync::Arc;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Write {
    Insert,
    /// Others want the same unique keys.
    Contend,
    /// One row, whose key others may want. It travels with the votes, and the commit takes the lock if it can.
    Autocommit,
    /// It also removes a row.
    Replace,
    Idempotent(u64),
    UnderTransactionLock,
    UnderSessionLock,
    /// It locks the oldest row, and does not change it.
    UnderRowLock,
    Alter,
    /// It writes to one chunk, of which it may also remove a row.
    Asynchronous,
}

/// One transaction. `refreshed` is the snapshot of the session's previous read.
pub async fn run(session: &Session, cluster: &Arc<Cluster>, refreshed: &mut CommitSeq) -> Result<()> {
    match between(0..29) {
        0..4 => read(session, cluster, refreshed).await,
        4..8 => write(session, cluster, Write::Insert).await,
        8..10 => write(session, cluster, Write::Contend).await,
        10 => write(session, cluster, Write::Replace).await,
        11 => write(session, cluster, Write::Idempotent(now().as_secs() / 2)).await,
        12..16 => write(session, cluster, Write::UnderTransactionLock).await,
        16..18 => write(session, cluster, Write::Alter).await,
        18..20 => write(session, cluster, Write::UnderRowLock).await,
        20..25 => write(session, cluster, Write::Autocommit).await,
        25..27 => with_session_lock(session, cluster).await,
        _ => {
            crate::loads::run(session, cluster).await;
            Ok(())
        }
    }
}

/// As `run`, for a session whose commits are mostly asynchronous.
pub async fn run_asynchronous(session: &Session, cluster: &Arc<Cluster>, refreshed: &mut CommitSeq) -> Result<()> {
    match between(0..8) {
        0 => read(session, cluster, refreshed).await,
        1 => write(session, cluster, Write::Insert).await,
        _ => write(session, cluster, Write::Asynchronous).await,
    }
}

async fn read(session: &Session, cluster: &Arc<Cluster>, refreshed: &mut CommitSeq) -> Result<()> {
    let (mut txn, table) = (session.begin(cluster).await?, one_of(&[REPLICATED, REPLICATED, SINGLE]));
    txn.align_snapshot().await?;
    if percent(20) {
        sleep_ms(100..500).await;
    }
    let changed = cluster.changed(txn.catalog(), &tables::aggregate(table, *refreshed)).await;
    let mut read = Read { refreshed: *refreshed, ..Read::new(table, view_of(&txn)) };
    for (chunk, batch) in scan(&mut txn, table, |_| true).await? {
        read.rows.extend(tables::ids(table, &batch));
        if !changed.contains_key(&chunk) {
            read.unchanged.extend(tables::ids(table, &batch));
        }
    }
    *refreshed = read.view.snapshot;
    session.world.history.lock().add_read(read);
    session.world.count("read");
    Ok(())
}

/// The lock ends with the lease, so the session must not go on under another.
async fn with_session_lock(session: &Session, cluster: &Arc<Cluster>) -> Result<()> {
    cluster.locks().acquire(advisory_lock(session, Term::Session), None).await?;
    let first = write(session, cluster, Write::UnderSessionLock).await;
    let next = session.world.cluster(session.server).filter(|_| Bug::AdvisorySurvives.is_on());
    let second = write(session, next.as_ref().unwrap_or(cluster), Write::UnderSessionLock).await;
    cluster.locks().release_session(session.owner);
    first.and(second)
}

fn advisory_lock(session: &Session, term: Term) -> Wanted {
    let object = Object::Advisory { database: "postgres".to_owned(), key: AdvisoryKey::Whole(1) };
    Wanted { owner: session.owner, object, mode: Mode::Exclusive, term }
}

pub async fn write(session: &Session, cluster: &Arc<Cluster>, write: Write) -> Result<()> {
    let unasked = (write == Write::Autocommit).then(|| cluster.begin_for(session.owner));
    let mut txn = match unasked.and_then(|mut txn| txn.defer_lock(REPLICATED).then_some(txn)) {
        Some(txn) => {
            session.world.count("lock left to the commit");
            txn
        }
        None => session.begin(cluster).await?,
    };
    let number = match statements(session, cluster, &mut txn, write).await {
        Ok(number) => number,
        Err(error) => {
            txn.abort().await;
            return Err(error);
        }
    };
    if session.world.has_faults() && percent(5) {
        // The client disconnects.
        return Ok(());
    }
    session.world.history.lock().attempts[number].has_happened = None;
    tracing::info!(attempt = number, txn = %txn.id(), "a commit begins");
    let seq = session.commit(txn).await.inspect_err(|error| {
        let is_certain = error.code != SqlState::TRANSACTION_RESOLUTION_UNKNOWN;
        session.world.history.lock().attempts[number].has_happened = is_certain.then_some(false);
    })?;
    session.world.history.lock().acknowledge(number, seq);
    session.probe_all();
    Ok(())
}

/// Everything before COMMIT. Returns the number of the attempt.
async fn statements(session: &Session, cluster: &Arc<Cluster>, txn: &mut Transaction, write: Write) -> Result<usize> {
    let term = Term::Transaction(txn.id().number);
    if write == Write::UnderTransactionLock {
        cluster.locks().acquire(advisory_lock(session, term), None).await?;
    }
    let mode = if write == Write::Alter { Mode::AccessExclusive } else { Mode::RowExclusive };
    session.lock(txn, REPLICATED, mode).await?;
    txn.refresh()?;
    let locked = if write == Write::UnderRowLock { lock_oldest_row(txn).await? } else { None };
    let (number, rows) = note_attempt(session, txn, write, locked);
    match write {
        Write::Alter => txn.change(tables::alter(txn.catalog(), number))?,
        Write::Idempotent(key) => txn.set_key(&[], &key.to_string())?,
        Write::Autocommit => txn.set_last_statement(),
        Write::Replace => remove_row(session, txn, number, REPLICATED, None).await?,
        Write::Asynchronous => {
            txn.set_asynchronous();
            if percent(30) {
                remove_row(session, txn, number, SINGLE, Some(rows[0])).await?;
            }
        }
        _ => {}
    }
    for (position, key) in rows.into_iter().enumerate() {
        let table = Arc::clone(txn.catalog().table_by_id(key.table).unwrap());
        if position == 0 && write == Write::Insert && (key.table == SINGLE || percent(50)) {
            txn.set_last_statement();
        }
        txn.write(&table, tables::batch(&table, &[(key, Row::appended((number, position)))])).await?;
    }
    if write != Write::Insert && percent(30) {
        txn.flush().await?;
        sleep_ms(0..80).await;
    }
    let was_aborted = session.world.history.lock().aborted.contains(&txn.id());
    assert!(!was_aborted || cluster.sync().await.is_err(), "the sweep has aborted a transaction that is running");
    Ok(number)
}

pub fn note_attempt(session: &Session, txn: &Transaction, write: Write, locked: Option<RowId>) -> (usize, Vec<Key>) {
    let mut history = session.world.history.lock();
    let (number, table) = (history.attempts.len(), one_of(&[REPLICATED, REPLICATED, SINGLE]));
    // New chunks are needed every few seconds.
    let start_us = (now().as_secs() / 6) as i64 * WEEK_US;
    let own = |position| Key {
        table,
        time_us: start_us + 1000 + 2 * number as i64 + position,
        device: tables::device(one_of(&[0, 1, 2])),
    };
    let shared = |device| Key { table: REPLICATED, time_us: start_us + now().as_millis() as i64 / 250, device };
    let rows = match write {
        Write::Alter => Vec::new(),
        Write::Contend => one_of(&[[0, 1], [1, 0]]).map(tables::device).map(shared).to_vec(),
        Write::Autocommit if percent(50) => vec![shared(tables::device(0))],
        Write::Autocommit => vec![Key { table: REPLICATED, ..own(0) }],
        Write::Asynchronous => {
            let first = Key { table: SINGLE, ..own(0) };
            vec![first, Key { time_us: first.time_us + 1, ..first }]
        }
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
        is_member: false,
        is_asynchronous: write == Write::Asynchronous,
        may_be_lost: false,
    });
    (number, rows)
}

/// From any chunk, or from that of the key.
async fn remove_row(
    session: &Session,
    txn: &mut Transaction,
    number: usize,
    id: TableId,
    beside: Option<Key>,
) -> Result<()> {
    let table = Arc::clone(txn.catalog().table_by_id(id).unwrap());
    for (_, batch) in scan(txn, id, |chunk| beside.is_none_or(|key| key.is_in(chunk.time, &chunk.slots))).await? {
        let ids = tables::ids(id, &batch);
        if let Some(at) = ids.iter().position(|(_, position)| *position > 0) {
            session.world.history.lock().attempts[number].removed = Some(ids[at]);
            return txn.remove(&table, &Addresses::of(&batch.slice(at, 1))?).await;
        }
    }
    Ok(())
}

/// Locks it, and takes the snapshot of the next statement.
async fn lock_oldest_row(txn: &mut Transaction) -> Result<Option<RowId>> {
    let table = Arc::clone(txn.catalog().table_by_id(REPLICATED).unwrap());
    let mut rows = Vec::new();
    for (_, batch) in scan(txn, REPLICATED, |_| true).await? {
        rows.extend(tables::ids(REPLICATED, &batch).into_iter().enumerate().map(|(at, id)| (id, batch.slice(at, 1))));
    }
    let Some((id, row)) = rows.into_iter().min_by_key(|(id, _)| *id) else { return Ok(None) };
    txn.claim(&table, &Addresses::of(&row)?, WriteKind::Lock).await?;
    txn.flush().await?;
    Arc::clone(txn.cluster()).sync().await?;
    txn.refresh()?;
    Ok(Some(id))
}

fn view_of(txn: &Transaction) -> View {
    View::of(txn.catalog(), txn.snapshot().seq())
}
