//! Foreign keys at work. While a statement writes it is noted which keys its rows refer to, and which keys of its table went;
//! at its end, or at the commit, each is looked for in the cluster's key cache, and else with one query (`key_lookups`).
//!
//! A transaction that refers to a key and one that takes it away both lock it until they end, and then look at what is committed:
//! so neither misses the other. A transaction that keeps its snapshot also looks at the newest rows, and does so again when it commits.

use crate::assign::internal;
use crate::constraints::key_lookups::{KeyRows, Place, Visibility};
use crate::constraints::referring_rows::{Change, change_referring};
use crate::context::Session;
use crate::rules::pending_keys::{KeyEvent, Keys};
use arrow::array::BooleanArray;
use arrow::compute::filter_record_batch;
use catalog::CatalogState;
use cluster::locks::Mode;
use definitions::{ForeignKeyDef, ReferenceAction, TableDef};
use futures::TryStreamExt;
use gateway::KeyUse;
use gateway::ingest::Addresses;
use pgcatalog::privileges::may_see_values;
use proto::{ColumnId, Error, Result, Shortcut, SqlState, boxed};
use std::collections::VecDeque;
use std::sync::Arc;
use types::PgType;

/// More keys bypass the key cache: one query for all of them costs little for each.
const CACHED_KEYS_MAX: usize = 8192;
/// How often a removal of keys waits for a transaction that changes a row which still refers to one.
const WAITS_MAX: usize = 16;

/// The referring table, and the referenced one.
type Tables = (Arc<TableDef>, Arc<TableDef>);

/// Looks for all keys that are due.
///
/// # Errors
/// `23503`; of what ON DELETE and ON UPDATE do to the rows that refer.
#[boxed]
pub async fn check_pending(session: &mut Session, at_commit: bool) -> Result<()> {
    let isolated = !session.statement().reads_committed;
    let mut has_old_snapshot = isolated;
    let (mut queue, mut checks) = (VecDeque::new(), VecDeque::new());
    loop {
        // Each action's keys are queued by themselves, because two actions may change one key in turn.
        let mut due = session.state().pending_keys.lock().take(at_commit);
        if at_commit && !due.is_empty() {
            if std::mem::take(&mut has_old_snapshot) {
                Box::pin(check_in_snapshot(session, &mut due)).await?;
            }
            // Nothing is read in it any more.
            session.transaction().lock().await.refresh_for_commit()?;
            // The transaction's own faults come before those of concurrent ones.
            due.sort_by_key(|keys| keys.deferred && keys.event.acts(&keys.key));
        }
        for keys in due {
            // A row may refer to a key that an action has yet to write, or be changed by one.
            match keys.event == KeyEvent::Referred && !keys.deferred {
                true => checks.push_back(keys),
                false => queue.push_back(keys),
            }
        }
        let Some(mut keys) = queue.pop_front().or_else(|| checks.pop_front()) else { return Ok(()) };
        if keys.rows.is_empty() {
            continue;
        }
        keys.follow_columns(&*session.catalog().await);
        match keys.event {
            KeyEvent::Referred => Box::pin(check_referred(session, &keys, at_commit)).await.map_err(|error| {
                let is_removed = keys.holds_in_snapshot && error.code == SqlState::FOREIGN_KEY_VIOLATION;
                if is_removed { concurrent_update() } else { error }
            })?,
            KeyEvent::Deleted | KeyEvent::Updated => {
                let depth = *session.triggers_depth();
                *session.triggers_depth() = depth + 1;
                session.state().fired.lock().is_in_action = true;
                let reacted = Box::pin(react(session, &keys, at_commit)).await;
                session.state().fired.lock().is_in_action = false;
                *session.triggers_depth() = depth;
                reacted?;
                if !at_commit && let Some(newest) = Box::pin(newest_tables(session, &keys)).await? {
                    Box::pin(check_new_references(session, &keys, newest)).await?;
                }
            }
        }
        if keys.has_partitions() {
            let catalog = session.catalog().await;
            keys.for_detached(&catalog).into_iter().for_each(|more| queue.push_front(more));
        }
        if isolated && !at_commit {
            session.state().pending_keys.lock().repeat_at_commit(keys)?;
        }
    }
}

/// A transaction that keeps its snapshot may refer only to keys that it sees. The other checks at its commit look at the newest rows.
async fn check_in_snapshot(session: &mut Session, due: &mut [Keys]) -> Result<()> {
    for keys in due.iter_mut().filter(|keys| keys.deferred && keys.event == KeyEvent::Referred) {
        session.refresh().await?;
        keys.follow_columns(&*session.catalog().await);
        let Some(tables) = tables(session, keys).await else { continue };
        // PostgreSQL looks for the keys of a partitioned table in the newest rows alone.
        if tables.1.partition.scheme.is_some() {
            continue;
        }
        let is_cached = uses_key_cache(session, keys, &tables);
        Box::pin(find_referred(session, keys, &tables, is_cached, Visibility::Transaction)).await?;
        keys.holds_in_snapshot = true;
    }
    Ok(())
}

/// Tables as they are to this transaction; `None` when one went meanwhile.
async fn tables(session: &mut Session, keys: &Keys) -> Option<Tables> {
    tables_in(&*session.catalog().await, keys)
}

fn tables_in(catalog: &CatalogState, keys: &Keys) -> Option<Tables> {
    let (referring, referenced) =
        (catalog.table_by_id(keys.table)?.clone(), catalog.table_by_id(keys.key.references)?.clone());
    let is_there = referring.foreign_keys.iter().any(|key| key.oid == keys.key.oid);
    is_there.then_some((referring, referenced))
}

/// Returns whether it has taken a new lock.
async fn lock_keys(session: &mut Session, keys: &Keys, usage: KeyUse) -> Result<bool> {
    use PgType::{Date, Int2, Int4, Int8, Text, Uuid, Varchar};
    let Some((referring, referenced)) = tables(session, keys).await else { return Ok(false) };
    let key = &keys.key;
    let has_one_text = |id: &ColumnId| {
        let column = referenced.column_by_id(*id);
        column.is_some_and(|column| matches!(column.ty, Int2 | Int4 | Int8 | Text | Varchar(_) | Uuid | Date))
    };
    let are_named = key.referenced.iter().all(has_one_text) && compares_stored_values(key, &referring, &referenced);
    let named = (keys.rows.in_memory().filter(|_| are_named), key.columns.len());
    let (transaction, limit) = (session.transaction(), session.caller().variables.lock_timeout());
    transaction.lock().await.lock_referenced(key.references, named, usage, limit).await
}

/// Takes a new snapshot, where the isolation level or the commit allows it.
async fn look_anew(session: &mut Session, at_commit: bool) -> Result<()> {
    match at_commit {
        true => session.transaction().lock().await.refresh_for_commit(),
        false => session.refresh().await,
    }
}

/// The tables as they are now, if the transaction keeps a snapshot that lacks commits. If those have changed a column of the foreign
/// key, the newest rows are left to the check at the commit.
async fn newest_tables(session: &mut Session, keys: &Keys) -> Result<Option<Tables>> {
    if session.statement().reads_committed {
        return Ok(None);
    }
    let (known, transaction) = (tables(session, keys).await, session.transaction());
    let mut transaction = transaction.lock().await;
    let (snapshot, catalog) = transaction.newest().await?;
    let Some((known, newest)) = known.zip(tables_in(&catalog, keys)) else { return Ok(None) };
    let keeps = |known: &TableDef, newest: &TableDef, columns: &[ColumnId]| {
        columns.iter().all(|id| known.column_by_id(*id) == newest.column_by_id(*id))
    };
    let is_alike = keeps(&known.0, &newest.0, &keys.key.columns) && keeps(&known.1, &newest.1, &keys.key.referenced);
    let is_ahead = snapshot.seq() > transaction.snapshot().seq();
    Ok((is_alike && is_ahead).then_some(newest))
}

async fn check_referred(session: &mut Session, keys: &Keys, at_commit: bool) -> Result<()> {
    let is_newly_locked = lock_keys(session, keys, KeyUse::Refer).await?;
    look_anew(session, at_commit && is_newly_locked).await?;
    let Some(tables) = tables(session, keys).await else { return Ok(()) };
    let is_cached = uses_key_cache(session, keys, &tables);
    let referred = find_referred(session, keys, &tables, is_cached, Visibility::Statement).await?;
    let Some(referred) = referred else { return Ok(()) };
    let ((_, referenced), key, transaction) = (tables, &keys.key, session.transaction());
    if !at_commit
        && let Some((_, newest)) = newest_tables(session, keys).await?
        && Box::pin(referred.missing_in(session, Place::newest(&newest, &key.referenced))).await?.is_some()
    {
        return Err(concurrent_update());
    }
    for rows in referred.rows.in_memory().filter(|_| is_cached).unwrap_or_default() {
        transaction.lock().await.cache_keys(&referenced, &key.referenced, rows.columns());
    }
    Ok(())
}

fn uses_key_cache(session: &mut Session, keys: &Keys, (referring, referenced): &Tables) -> bool {
    let fits = keys.rows.rows_count() <= CACHED_KEYS_MAX && compares_stored_values(&keys.key, referring, referenced);
    session.shortcuts().takes(Shortcut::KeyCache, fits)
}

/// Fails if rows refer to keys that the snapshot lacks. Returns the keys that it had to look up, if there were any and all exist.
async fn find_referred(
    session: &mut Session,
    keys: &Keys,
    (referring, referenced): &Tables,
    is_cached: bool,
    visibility: Visibility,
) -> Result<Option<KeyRows>> {
    let (key, transaction) = (&keys.key, session.transaction());
    let mut unknown = keys.rows.new_empty();
    match keys.rows.in_memory().filter(|_| is_cached) {
        None => unknown = keys.rows.clone(),
        Some(batches) => {
            for rows in batches {
                let uncached = transaction.lock().await.uncached_keys(referenced, &key.referenced, rows.columns());
                if uncached.contains(&true) {
                    unknown.push(&filter_record_batch(rows, &BooleanArray::from(uncached)).map_err(internal)?)?;
                }
            }
        }
    }
    if unknown.is_empty() {
        return Ok(None);
    }
    let referred =
        Box::pin(KeyRows::of(session, referring, &key.columns, &unknown, key_types(key, referenced))).await?;
    let target = Place::new(referenced, &key.referenced).with(visibility);
    let mut missing = Box::pin(referred.missing_in(session, target)).await?;
    // Another server may have added the keys during a COPY, or just before this COMMIT.
    if missing.is_some() && session.sync_within_statement().await? {
        proto::mark!("retry: a missing key is looked for again");
        session.refresh().await?;
        missing = Box::pin(referred.missing_in(session, target)).await?;
    }
    let Some(missing) = missing else { return Ok(Some(referred)) };
    Box::pin(check_unused(session, key, (referring, referenced), &missing, visibility)).await.map(|()| None)
}

fn key_types(key: &ForeignKeyDef, referenced: &TableDef) -> Vec<PgType> {
    key.referenced.iter().filter_map(|id| referenced.column_by_id(*id)).map(|column| column.ty.clone()).collect()
}

/// Whether values of the two tables are equal if they are stored alike. The key cache relies on that.
fn compares_stored_values(key: &ForeignKeyDef, referring: &TableDef, referenced: &TableDef) -> bool {
    use PgType::{Int2, Int4, Int8, Text, Varchar};
    key.columns.iter().zip(&key.referenced).all(|(own, other)| {
        referring.column_by_id(*own).zip(referenced.column_by_id(*other)).is_some_and(|(own, other)| {
            let pair = (&own.ty, &other.ty);
            own.ty.same_as(&other.ty)
                || matches!(pair, (Int2 | Int4 | Int8, Int2 | Int4 | Int8) | (Text | Varchar(_), Text | Varchar(_)))
        })
    })
}

/// Fails if rows still refer to these missing keys. Those that did may have changed since.
async fn check_unused(
    session: &mut Session,
    key: &ForeignKeyDef,
    (referring, referenced): (&Arc<TableDef>, &Arc<TableDef>),
    missing: &KeyRows,
    visibility: Visibility,
) -> Result<()> {
    let source = Place::new(referring, &key.columns).with(visibility);
    let Some(missing) = missing.present_in(session, source).await? else { return Ok(()) };
    let name = &referring.name;
    let text = format!("insert or update on table \"{name}\" violates foreign key constraint \"{}\"", key.name);
    let key_name = key.name.clone();
    let key = shown_key(session, referring, &missing).await?;
    let detail = format!("{key} is not present in table \"{}\".", referenced.name);
    let error = Error::new(SqlState::FOREIGN_KEY_VIOLATION, text).detail(detail).constraint(&key_name);
    Err(error.of_table(&referring.schema, name, None))
}

/// `Key (a, b)=(1, 2)`, of the first of these keys; only `Key` for a role that may not see the values.
async fn shown_key(session: &mut Session, table: &TableDef, keys: &KeyRows) -> Result<String> {
    let (catalog, ids) = (session.catalog().await, keys.columns.iter().map(|column| column.id).collect::<Vec<_>>());
    if !may_see_values(&catalog, session.current_user(), table, &ids) {
        return Ok("Key".to_owned());
    }
    let rows = keys.first().await?;
    let (formatter, mut values) = (session.times()?.formatter(), Vec::new());
    for (column, array) in keys.columns.iter().zip(rows.columns()) {
        let mut text = Vec::new();
        formatter.format(array, 0, &column.ty, &mut text)?;
        values.push(String::from_utf8_lossy(&text).into_owned());
    }
    let names = keys.columns.iter().map(|column| column.name.as_str()).collect::<Vec<_>>();
    Ok(format!("Key ({})=({})", names.join(", "), values.join(", ")))
}

/// What becomes of rows that refer to keys which are gone.
async fn react(session: &mut Session, keys: &Keys, at_commit: bool) -> Result<()> {
    let Some((referring, referenced)) = tables(session, keys).await else { return Ok(()) };
    session.lock_tables(&[&*referring], Mode::RowExclusive).await?;
    lock_keys(session, keys, KeyUse::Remove).await?;
    look_anew(session, at_commit).await?;
    let key = &keys.key;
    let source = Place::new(&referring, &key.columns);
    let target = Place::new(&referenced, &key.referenced);
    let has_new_keys = keys.event == KeyEvent::Updated && key.on_update == ReferenceAction::Cascade && !keys.deferred;
    let columns = key.referenced.repeat(1 + usize::from(has_new_keys));
    let taken = KeyRows::of(session, &referenced, &columns, &keys.rows, key_types(key, &referenced)).await?;
    // An action is due whoever has the key now. A check, and the second look at the commit, are content with another row.
    let gone = match keys.event.acts(key) && !keys.deferred {
        true => Some(taken.clone()),
        false => taken.missing_in(session, target).await?,
    };
    let Some(mut gone) = gone else { return Ok(()) };
    let sets_some = keys.event == KeyEvent::Deleted && !key.set_on_delete.is_empty();
    let set = if sets_some { &key.set_on_delete } else { &key.columns };
    match keys.action() {
        ReferenceAction::NoAction | ReferenceAction::Restrict => {}
        // The rows were added after the transaction's snapshot, so it has not meant to change them.
        _ if keys.deferred => {
            let left = gone.present_in(session, source).await?;
            return left.map_or(Ok(()), |_| Err(concurrent_update()));
        }
        ReferenceAction::Cascade if keys.event == KeyEvent::Deleted => {
            return change_referring(session, source, &gone, Change::Remove).await;
        }
        ReferenceAction::Cascade => return change_referring(session, source, &gone, Change::SetNewKey).await,
        ReferenceAction::SetNull => return change_referring(session, source, &gone, Change::SetNull(set)).await,
        ReferenceAction::SetDefault => {
            change_referring(session, source, &gone, Change::SetDefault(set)).await?;
            // The default may be one of the keys that went.
            session.refresh().await?;
            match taken.missing_in(session, target).await? {
                Some(missing) => gone = missing,
                None => return Ok(()),
            }
        }
    }
    let Some(left) = still_referred(session, &gone, source, at_commit).await? else { return Ok(()) };
    refuse_removal(session, key, (&referring, &referenced), &left).await
}

/// Fails if rows that the snapshot does not show refer to keys which are gone.
async fn check_new_references(session: &mut Session, keys: &Keys, (referring, referenced): Tables) -> Result<()> {
    let key = &keys.key;
    let (source, target) = (Place::newest(&referring, &key.columns), Place::newest(&referenced, &key.referenced));
    let taken = KeyRows::of(session, &referenced, &key.referenced, &keys.rows, key_types(key, &referenced)).await?;
    let Some(referred) = taken.present_in(session, source).await? else { return Ok(()) };
    let Some(left) = referred.missing_in(session, target).await? else { return Ok(()) };
    match keys.action() {
        ReferenceAction::NoAction | ReferenceAction::Restrict => {
            refuse_removal(session, key, (&referring, &referenced), &left).await
        }
        _ => Err(concurrent_update()),
    }
}

async fn refuse_removal(
    session: &mut Session,
    key: &ForeignKeyDef,
    (referring, referenced): (&Arc<TableDef>, &Arc<TableDef>),
    left: &KeyRows,
) -> Result<()> {
    let (name, other) = (&referenced.name, &referring.name);
    let shown = shown_key(session, referenced, left).await?;
    let constraint = format!("violates foreign key constraint \"{}\" on table \"{other}\"", key.name);
    let text = format!("update or delete on table \"{name}\" {constraint}");
    let detail = format!("{shown} is still referenced from table \"{other}\".");
    let error = Error::new(SqlState::FOREIGN_KEY_VIOLATION, text).detail(detail).constraint(&key.name);
    Err(error.of_table(&referring.schema, other, None))
}

/// Those of the keys that rows refer to. A row counts only once no open transaction is deleting or updating it.
async fn still_referred(
    session: &mut Session,
    gone: &KeyRows,
    source: Place<'_>,
    at_commit: bool,
) -> Result<Option<KeyRows>> {
    for _ in 0..WAITS_MAX {
        let Some(left) = gone.present_in(session, source).await? else { return Ok(None) };
        let rows = left.rows_in(session, source).await?;
        let first = rows.try_filter(|batch| std::future::ready(batch.num_rows() > 0)).try_next().await?;
        let Some(first) = first else { return Ok(Some(left)) };
        let addresses = Addresses::of(&first)?;
        if session.transaction().lock().await.outlast_removers(source.table, &addresses).await? {
            return Ok(Some(left));
        }
        if !session.statement().reads_committed {
            return Err(concurrent_update());
        }
        proto::mark!("retry: a referring row has changed");
        look_anew(session, at_commit).await?;
    }
    gone.present_in(session, source).await
}

pub(crate) fn concurrent_update() -> Error {
    Error::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update")
}
