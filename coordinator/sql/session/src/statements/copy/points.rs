//! The points of an agent's request: a COPY into many tables at once. The tables are locked together, the rows of each pass its
//! `Writer`, and then they are staged together.

use super::{defaults, generated_column, is_computed};
use crate::session::Session;
use arrow::array::{ArrayRef, RecordBatch, new_null_array};
use arrow_clients::incoming;
use catalog::{CatalogState, Privilege, Relation};
use cluster::locks::Mode;
use definitions::{ColumnDef, TableDef};
use gateway::TableRows;
use proto::upsert::{ColumnRule, Overwrite};
use proto::{ColumnId, Error, Result, Shortcut, SqlState};
use service::{KnownPoints, OutputColumn, Points};
use std::sync::Arc;
use types::{PgType, TimeContext};
use write::{Context, RowCoercion, Target, Writer};

/// How often tables are looked up, if each wait for their locks leaves a name to another table.
const LOOKUPS_MAX: usize = 8;
/// Rows are staged when they have this many cells. A table may have far more columns than its points, so a small request can
/// have many.
const HELD_CELLS_MAX: usize = 1 << 20;
/// A column without rows takes about as much memory as this many cells.
const COLUMN_CELLS: usize = 32;

/// As `PointTables::writable_columns`.
pub async fn writable_columns(
    session: &mut Session,
    schema: &str,
    names: &[&str],
) -> Result<Vec<Result<Vec<OutputColumn>>>> {
    let mut all = Vec::with_capacity(names.len());
    for table in locked(session, schema, names).await?.1 {
        all.push(async { columns_of(session, &table?).await }.await);
    }
    Ok(all)
}

async fn columns_of(session: &mut Session, table: &Arc<TableDef>) -> Result<Vec<OutputColumn>> {
    let columns = table.columns.iter().filter(|column| !is_computed(column)).collect::<Vec<_>>();
    permitted(session, table, &columns).await?;
    Ok(columns.iter().map(|column| OutputColumn::computed(column.name.clone(), column.ty.clone())).collect())
}

/// As `PointTables::write_points`. Returns the number of rows for each table, or `None` if it was left out.
pub async fn write(
    session: &mut Session,
    schema: &str,
    tables: &[Points],
    known: KnownPoints,
) -> Result<Vec<Option<u64>>> {
    let mut counts = Vec::with_capacity(tables.len());
    while counts.len() < tables.len() {
        let written = write_first(session, schema, &tables[counts.len()..], known).await;
        counts.extend(written.map_err(|error| session.txn.block.hidden_keys.conceal(error))?);
    }
    Ok(counts)
}

/// Writes to as many of the tables as can be staged together, and to at least one.
async fn write_first(
    session: &mut Session,
    schema: &str,
    tables: &[Points],
    known: KnownPoints,
) -> Result<Vec<Option<u64>>> {
    let names = tables.iter().map(|points| points.table.as_str()).collect::<Vec<_>>();
    let (catalog, found) = locked(session, schema, &names).await?;
    let (snapshot, _, reads) = session.read_directly(None).await?;
    if known == KnownPoints::Unlikely {
        session.txn.begin_load(&found.iter().flatten().map(|table| &**table).collect::<Vec<_>>()).await;
    }
    let (transaction, shortcuts) = (session.txn.handle(), session.txn.shortcuts());
    let (mut held, mut counts, mut cells_count) = (Vec::new(), Vec::new(), 0);
    for (points, table) in tables.iter().zip(found) {
        let table = table?;
        // Such a trigger sees the rows of earlier tables, and may redefine later ones.
        let goes_alone = table.triggers.iter().any(|trigger| trigger.each_statement && !trigger.after);
        if goes_alone && !counts.is_empty() {
            break;
        }
        let places = places_of(&table, points)?;
        let given = places.iter().map(|at| table.columns[*at].id).collect::<Vec<_>>();
        let applies =
            reads.is_none() && known != KnownPoints::NotReplaced && transaction.lock().await.can_upsert(&table);
        let rules = shortcuts.attempt(Shortcut::Overwrites, || {
            point_rules(&catalog, session.txn.current_user(), &table, &given, &points.key).filter(|_| applies)
        });
        if known != KnownPoints::Unlikely && rules.is_none() && !points.key.is_empty() {
            counts.push(None);
            continue;
        }
        let rows = admitted(session, &table, points, &places, &given).await?;
        let rows_count = rows.as_ref().map_or(0, RecordBatch::num_rows);
        counts.push(Some(rows_count as u64));
        cells_count += table.columns.len() * (COLUMN_CELLS + rows_count);
        held.extend(rows.map(|rows| (table, rows, rules.map(|rules| Overwrite { snapshot: snapshot.seq(), rules }))));
        if goes_alone || cells_count >= HELD_CELLS_MAX {
            break;
        }
    }
    let all = held
        .iter()
        .map(|(table, rows, overwrite)| TableRows { table, rows: rows.clone(), overwrite: overwrite.as_ref() })
        .collect::<Vec<_>>();
    let mut transaction = transaction.lock().await;
    transaction.set_shortcuts(shortcuts);
    transaction.write_all(&all).await.map(|()| counts)
}

/// The catalog after the wait for the locks, and each table in it. A table is locked only if the role may insert into it.
async fn locked(
    session: &mut Session,
    schema: &str,
    names: &[&str],
) -> Result<(Arc<CatalogState>, Vec<Result<Arc<TableDef>>>)> {
    session.txn.check_writable("INSERT")?;
    for _ in 0..LOOKUPS_MAX {
        let catalog = session.txn.catalog().await;
        let (role, database) = (session.txn.current_user(), &session.txn.database);
        let found = names
            .iter()
            .map(|name| match catalog.relation(database, schema, name) {
                Some(relation) => insertable(&catalog, role, relation),
                None => Err(ddl::no_relation(&(Some(schema.to_owned()), (*name).to_owned()))),
            })
            .collect::<Vec<_>>();
        let tables = found.iter().flatten().map(|table| &**table).collect::<Vec<_>>();
        session.txn.lock_all_for_rows(&tables, Mode::RowExclusive).await?;
        if Arc::ptr_eq(&catalog, &session.txn.catalog().await) {
            return Ok((catalog, found));
        }
    }
    Err(Error::new(SqlState::SERIALIZATION_FAILURE, "others keep replacing the tables of this request"))
}

fn insertable(catalog: &CatalogState, role: &str, relation: Relation<'_>) -> Result<Arc<TableDef>> {
    catalog.check_trusted_target(role, relation)?;
    // A view would get the same code as a write during a restore, which is worth sending again.
    let table = write::table_of(relation).map_err(|error| Error::new(SqlState::WRONG_OBJECT_TYPE, error.message))?;
    Target::inserting(Arc::clone(table), []).check_rights_of(role, catalog)?;
    Ok(Arc::clone(table))
}

async fn permitted(session: &mut Session, table: &Arc<TableDef>, columns: &[&ColumnDef]) -> Result<Target> {
    let target = Target::inserting(Arc::clone(table), columns.iter().copied());
    target.check_rights(session).await?;
    target.refuse_policies(session, "COPY FROM").await?;
    Ok(target)
}

/// Where the table has the columns of the points.
fn places_of(table: &TableDef, points: &Points) -> Result<Vec<usize>> {
    // Mostly they come in the table's order.
    let (mut own, names) = (table.columns.iter().enumerate(), points.columns.iter().map(|(column, _)| &column.name));
    if let Some(places) = names.clone().map(|name| Some(own.find(|(_, own)| own.name == *name)?.0)).collect() {
        return Ok(places);
    }
    let all = table.columns.iter().map(|column| column.name.as_str()).collect::<Vec<_>>();
    binder::column_positions(&table.name, &all, &names.cloned().collect::<Vec<_>>())
}

/// `None` unless the nodes can overwrite these points, and the role has the privileges that `ON CONFLICT` would take.
fn point_rules(
    catalog: &CatalogState,
    role: &str,
    table: &TableDef,
    given: &[ColumnId],
    key: &[&str],
) -> Option<Vec<ColumnRule>> {
    let may = |privilege| catalog.may_with_columns(role, table.id, privilege, given);
    exec::change::point_rules(table, given, key).filter(|_| may(Privilege::Select) && may(Privilege::Update))
}

/// The rows to stage, if triggers have left any. The columns of the points have these `places`, and the `given` ids.
async fn admitted(
    session: &mut Session,
    table: &Arc<TableDef>,
    points: &Points,
    places: &[usize],
    given: &[ColumnId],
) -> Result<Option<RecordBatch>> {
    let columns = places.iter().map(|at| &table.columns[*at]).collect::<Vec<_>>();
    if let Some(column) = columns.iter().find(|column| is_computed(column)) {
        return Err(generated_column(column));
    }
    let target = permitted(session, table, &columns).await?;
    let (defaults, mut writer) = (defaults(session, table, given).await?, Writer::new(session, table));
    // Where the server has printed the labels, it has printed the series keys, too.
    let progress = writer.begin_load(session, &target, points.normalized.is_some()).await?;
    let context = session.txn.times()?;
    let (coercion, arrays) = (RowCoercion::new(table, context), completed(table, points, places, context)?);
    // The table has its own schema at hand, but that does not allow every NULL.
    let fits = !writer.has_rules()
        && table.columns.iter().zip(&arrays).all(|(column, array)| column.nullable || array.null_count() == 0);
    let rows = RecordBatch::try_new(if fits { table.schema() } else { coercion.schema() }, arrays);
    let mut rows = rows.map_err(|error| Error::internal(error.to_string()))?;
    if let Some((places, defaults)) = &defaults {
        let values = defaults.values(None, &rows).await?;
        rows = coercion.replaced(&rows, places, &values)?;
    }
    writer.pass_new(rows, progress).await
}

/// Every column of the table in its stored form. Those that are not given are NULL.
fn completed(table: &TableDef, points: &Points, places: &[usize], context: TimeContext) -> Result<Vec<ArrayRef>> {
    let (mut arrays, mut rows_count) = (vec![None; table.columns.len()], 0);
    for (&at, (_, values)) in places.iter().zip(&points.columns) {
        let ColumnDef { name, ty, .. } = &table.columns[at];
        let values = incoming(values, ty, &context)?;
        let is_stored_form = *ty == PgType::Jsonb && points.normalized == Some(name.as_str());
        rows_count = values.len();
        arrays[at] =
            Some(if is_stored_form { values } else { RowCoercion::new(table, context).column(at, &values)? });
    }
    let columns = arrays.into_iter().zip(&table.columns);
    Ok(columns.map(|(array, column)| array.unwrap_or_else(|| new_null_array(&column.ty.arrow(), rows_count))).collect())
}
