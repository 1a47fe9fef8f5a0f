//! PRIMARY KEY, UNIQUE and unique indexes out of `CREATE TABLE`, `ALTER TABLE` and `CREATE UNIQUE INDEX`: which columns,
//! and the name PostgreSQL would give where the statement gives none. Keys are checked where rows are staged.

use crate::errors::{constraint_exists, not_allowed, undefined_column, undefined_object, wrong_object, wrong_state};
use crate::names::{checked_name, free_name};
use crate::{Context, validation};
use binder::Violation;
use catalog::{CatalogChange, CatalogState, ColumnAlteration, errors};
use cluster::locks::Mode;
use definitions::{KeyDef, KeyKind, Sorting, TableDef};
use proto::{ColumnId, Error, Lsn, Result, SqlState};
use std::sync::Arc;
use std::time::Duration;
use syntax::ast::{ConstrType, Constraint, Ident, Location};
use tree::{Coercion, ExprKind, Stored, StoredColumn};
use types::PgType;
use types::range::RangeType;

/// PostgreSQL's limit on the columns of an index.
pub const COLUMNS_MAX: usize = 32;
/// For so long new writers queue behind an index that waits for an open transaction. They then pass it for a while.
const PATIENCE: Duration = Duration::from_millis(200);

/// A key as a statement asks for it.
pub struct Wanted {
    pub name: Option<String>,
    pub kind: KeyKind,
    pub columns: Vec<String>,
    /// These three are as in [`KeyDef`].
    pub orders: Vec<(bool, bool)>,
    pub sorting: Vec<Sorting>,
    pub has_equal_nulls: bool,
    pub location: Location,
}

/// Whether it is a key that the session enforces, as it does an exclusion constraint.
pub fn is_deferrable(constraint: &Constraint) -> bool {
    matches!(constraint.kind, ConstrType::Key { .. }) && constraint.attributes.may_be_deferred()
}

/// Those that are not deferrable.
///
/// # Errors
/// As [`of_constraint`].
pub fn among(constraints: &[Constraint]) -> Result<Vec<Wanted>> {
    constraints
        .iter()
        .filter(|own| !is_deferrable(own))
        .filter_map(|constraint| of_constraint(constraint).transpose())
        .collect()
}

/// Those of another table that are over columns, without their names.
pub fn of_other(table: &TableDef) -> Vec<Wanted> {
    let name = |id: &ColumnId| table.column_by_id(*id).map(|column| column.name.clone());
    let wanted = |key: &KeyDef| Wanted {
        name: None,
        kind: key.kind,
        columns: key.columns.iter().filter_map(name).collect(),
        orders: key.orders.clone(),
        sorting: key.sorting.clone(),
        has_equal_nulls: key.has_equal_nulls,
        location: Location::default(),
    };
    table.keys.iter().filter(|key| key.is_over_columns()).map(wanted).collect()
}

/// `None`: another kind of constraint.
///
/// # Errors
/// `0A000` for a deferrable key with NULLS NOT DISTINCT.
pub fn of_constraint(constraint: &Constraint) -> Result<Option<Wanted>> {
    let ConstrType::Key { is_primary, columns, nulls_distinct } = &constraint.kind else { return Ok(None) };
    check_timing(constraint, !nulls_distinct)?;
    Ok(Some(Wanted {
        name: constraint.name.as_ref().map(Ident::folded),
        kind: if *is_primary { KeyKind::Primary } else { KeyKind::Unique },
        columns: columns.iter().map(Ident::folded).collect(),
        orders: Vec::new(),
        sorting: Vec::new(),
        has_equal_nulls: !nulls_distinct,
        location: constraint.location,
    }))
}

fn check_timing(constraint: &Constraint, has_equal_nulls: bool) -> Result<()> {
    if has_equal_nulls && constraint.attributes.may_be_deferred() {
        return Err(
            Error::unsupported("a DEFERRABLE key with NULLS NOT DISTINCT").hint("Leave one of the two clauses out.")
        );
    }
    Ok(())
}

/// The keys of a new table; columns of its primary key become NOT NULL.
pub fn of_table(
    session: &dyn Context,
    catalog: &CatalogState,
    table: &mut TableDef,
    wanted: Vec<Wanted>,
) -> Result<()> {
    // Names are given to the primary key first.
    let (primary, others): (Vec<_>, Vec<_>) = wanted.into_iter().partition(|key| key.kind == KeyKind::Primary);
    if primary.len() > 1 {
        return Err(primary[1].location.mark(errors::several_primary_keys(&table.name)));
    }
    // As in PostgreSQL, constraints over the same columns make one key, under the first name that is given.
    let mut distinct = primary;
    for key in others {
        let repeats = |earlier: &Wanted| {
            earlier.columns == key.columns
                && earlier.has_equal_nulls == key.has_equal_nulls
                && ![earlier.kind, key.kind].contains(&KeyKind::Index)
        };
        match distinct.iter().position(repeats) {
            Some(at) if distinct[at].name.is_none() => distinct[at].name = key.name,
            Some(_) => {}
            None => distinct.push(key),
        }
    }
    for key in distinct {
        let key = resolved(session, catalog, table, key)?.with_folding(table);
        table.add_key(key);
    }
    Ok(())
}

/// # Errors
/// A column that is not there or named twice, a type without an order, a name that is taken.
pub fn resolved(session: &dyn Context, catalog: &CatalogState, table: &TableDef, wanted: Wanted) -> Result<KeyDef> {
    let columns = columns(table, &wanted)?;
    let taken = |name: &str| {
        name == table.name
            || table.key(name).is_some()
            || catalog.relation(&table.database, &table.schema, name).is_some()
            || catalog.has_key(&table.database, &table.schema, name)
    };
    let name = match wanted.name {
        Some(name) if taken(&name) => {
            return Err(Error::new(SqlState::DUPLICATE_TABLE, format!("relation \"{name}\" already exists")));
        }
        Some(name) => checked_name(name)?,
        None => {
            let (columns, label) = name_parts(&wanted);
            free_name(&table.name, columns, label, taken)
        }
    };
    // The key lists a repeated column only once, so the positions would not fit.
    let has_repeats = columns.len() < wanted.columns.len();
    let (orders, sorting) = if has_repeats { (Vec::new(), Vec::new()) } else { (wanted.orders, wanted.sorting) };
    Ok(KeyDef {
        oid: session.new_oid(),
        name,
        kind: wanted.kind,
        columns,
        computed: None,
        orders,
        sorting,
        has_equal_nulls: wanted.has_equal_nulls,
    })
}

/// Adds a key over columns to a table that may have rows.
///
/// # Errors
/// As [`check_rows`].
pub async fn add(session: &mut dyn Context, table: &TableDef, key: KeyDef) -> Result<()> {
    check_rows(session, table, &key).await?;
    store(session, table, key).await
}

/// As [`add`], but writers go on while it compares all rows. They wait only while it looks for the keys that they wrote meanwhile.
pub async fn add_concurrently(session: &mut dyn Context, table: &TableDef, key: KeyDef) -> Result<()> {
    let cluster = Arc::clone(session.cluster());
    let positions = cluster.positions().await;
    // The writers of a tree of partitions are waiting already.
    let Some(positions) = positions.ok().filter(|_| table.partition.is_empty()) else {
        return add(session, table, key).await;
    };
    let transaction = session.transaction();
    let checked = positions.end(transaction.lock().await.snapshot().seq());
    check_distinct(session, table, &key, None).await?;
    session.host().lock_with_backoff(table.id, Mode::ShareRowExclusive, PATIENCE).await?;
    check_rows_since(session, table, &key, Some(checked)).await?;
    store(session, table, key).await
}

async fn store(session: &mut dyn Context, table: &TableDef, key: KeyDef) -> Result<()> {
    let table = crate::lookup::current(session, table.id).await?;
    key.columns.iter().filter_map(|id| table.column_by_id(*id)).try_for_each(|own| check_key_type(&own.ty))?;
    match key.with_folding(&table) {
        key if key.computed.is_some() => super::computed_key::store(session, &table, key).await,
        key => session.change(CatalogChange::AddKey { table: table.id, key }).await,
    }
}

/// `USING INDEX`: removes a unique index, and returns it as the key of the constraint.
pub async fn take_index(
    session: &mut dyn Context,
    table: &TableDef,
    constraint: &Constraint,
    index: &str,
    kind: KeyKind,
) -> Result<KeyDef> {
    if table.is_partitioned() {
        return Err(not_allowed("ALTER TABLE / ADD CONSTRAINT USING INDEX is not supported on partitioned tables")
            .hint("Drop the index, and list the columns in the constraint."));
    }
    let key = match table.key(index) {
        _ if table.constraint(index).is_some_and(definitions::Constraint::has_index) => {
            return Err(wrong_state(format!("index \"{index}\" is already associated with a constraint")));
        }
        Some(key) if let Some(at) = unusually_sorted(key) => {
            let text = format!("index \"{index}\" column number {} does not have default sorting behavior", at + 1);
            return Err(wrong_object(text));
        }
        Some(key) if key.is_over_columns() => key,
        Some(_) => return Err(wrong_object(format!("index \"{index}\" is partial or contains expressions"))),
        None if table.indexes.iter().any(|own| own.name == index) => {
            return Err(wrong_object(format!("\"{index}\" is not a unique index")));
        }
        None if session.catalog().await.has_key(&table.database, &table.schema, index) => {
            return Err(wrong_state(format!("index \"{index}\" does not belong to table \"{}\"", table.name)));
        }
        None => return Err(undefined_object(format!("index \"{index}\" does not exist"))),
    };
    check_timing(constraint, key.has_equal_nulls)?;
    let name = checked_name(constraint.name.as_ref().map_or_else(|| index.to_owned(), Ident::folded))?;
    if table.constraint(&name).is_some_and(|other| !other.has_index()) {
        return Err(constraint_exists(&name, &table.name));
    }
    if name != index {
        let text = format!("ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index \"{index}\" to \"{name}\"");
        session.notice(service::Notice::notice(text));
    }
    session.exclude_writers(table, Mode::ShareRowExclusive).await?;
    if constraint.attributes.may_be_deferred() {
        super::foreign_keys::dropping_key(session, table, key, &format!("index {index}"), false).await?;
    }
    let key = KeyDef { name, kind, ..key.clone() };
    require_values(session, table, &key).await?;
    session.change(CatalogChange::DropKey { table: table.id, key: index.to_owned() }).await?;
    Ok(key)
}

/// The position of the first column that has an order or a collation of its own.
fn unusually_sorted(key: &KeyDef) -> Option<usize> {
    let ordered = key.orders.iter().position(|order| *order != (false, false));
    ordered.into_iter().chain(key.sorting.iter().position(|own| own.collation.is_some())).min()
}

/// Makes the columns of a primary key NOT NULL. Writers are locked out.
pub async fn require_values(session: &mut dyn Context, table: &TableDef, key: &KeyDef) -> Result<()> {
    for column in &table.columns {
        if key.kind == KeyKind::Primary && column.nullable && key.columns.contains(&column.id) {
            validation::not_null(session, table, column).await?;
            let alteration = ColumnAlteration { nullable: Some(false), ..ColumnAlteration::default() };
            session.change(CatalogChange::AlterColumn { table: table.id, column: column.id, alteration }).await?;
        }
    }
    Ok(())
}

/// Whether the rows that are there keep a new key. Writers are kept out from now on.
///
/// # Errors
/// `23505` with a key that rows share; `23502` for a primary key with a NULL in it.
pub async fn check_rows(session: &mut dyn Context, table: &TableDef, key: &KeyDef) -> Result<()> {
    check_rows_since(session, table, key, None).await
}

/// `since` is the position of a snapshot whose rows are known to be distinct.
async fn check_rows_since(session: &mut dyn Context, table: &TableDef, key: &KeyDef, since: Option<Lsn>) -> Result<()> {
    // An old snapshot may lack the table's first chunk.
    session.exclude_writers(table, Mode::ShareRowExclusive).await?;
    if session.catalog().await.chunks(table.id).is_empty() {
        return Ok(());
    }
    let columns = key.columns.iter().filter_map(|id| table.column_by_id(*id)).collect::<Vec<_>>();
    for column in &columns {
        if key.kind == KeyKind::Primary && column.nullable {
            validation::not_null(session, table, column).await?;
        }
    }
    check_distinct(session, table, key, since).await?;
    let blanks = columns.iter().filter(|column| column.ty == PgType::Bpchar(None));
    let trimmed = blanks.map(|column| without_blanks(column.id)).collect::<Result<Vec<_>>>()?;
    // The nodes compare what is stored, and rows that are older than a column have its default nowhere.
    match trimmed.is_empty() && columns.iter().all(|column| column.missing.is_none()) {
        true => Ok(()),
        false => session.rewrite_table(table, &trimmed, Vec::new()).await,
    }
}

/// Looks for visible rows that share a key, and with `since` only for the keys that were written after that position.
async fn check_distinct(session: &mut dyn Context, table: &TableDef, key: &KeyDef, since: Option<Lsn>) -> Result<()> {
    let duplicate = |since| Violation::Duplicate { columns: key.columns.clone(), since };
    let lacks_changes = [SqlState::SNAPSHOT_TOO_OLD, SqlState::WRONG_OBJECT_TYPE, SqlState::FEATURE_NOT_SUPPORTED];
    let found = match validation::find_visible(session, table, duplicate(since)).await {
        // The history is too short, or the table has none.
        Err(error) if since.is_some() && lacks_changes.contains(&error.code) => {
            validation::find_visible(session, table, duplicate(None)).await?
        }
        found => found?,
    };
    let Some(values) = found else { return Ok(()) };
    let columns = key.columns.iter().filter_map(|id| table.column_by_id(*id));
    let plain = columns.map(|column| column.name.as_str()).collect::<Vec<_>>().join(", ");
    let text = format!("could not create unique index \"{}\"", key.name);
    let detail = format!("Key ({plain})=({}) is duplicated.", values.join(", "));
    Err(Error::new(SqlState::UNIQUE_VIOLATION, text).detail(detail))
}

/// The value of a `bpchar` column as a key stores it.
fn without_blanks(column: ColumnId) -> Result<(ColumnId, Stored)> {
    let value = tree::Expr::new(PgType::Bpchar(None), ExprKind::Parameter(0));
    let text = tree::Expr::new(PgType::Text, ExprKind::Cast(Box::new(value), Coercion::Implicit));
    Ok((column, Stored::new(text, &[StoredColumn::of(column)])?))
}

/// # Errors
/// `0A000` for a hypertable with compression.
pub fn check_uncompressed(table: &TableDef) -> Result<()> {
    if table.hypertable.as_ref().is_some_and(|hypertable| hypertable.compression.is_some()) {
        let text = "operation not supported on hypertables that have compression enabled";
        return Err(not_allowed(text).hint(
            "Decompress all chunks and set timescaledb.compress to false. Enable compression again afterwards.",
        ));
    }
    Ok(())
}

fn columns(table: &TableDef, wanted: &Wanted) -> Result<Vec<ColumnId>> {
    let mut columns: Vec<ColumnId> = Vec::with_capacity(wanted.columns.len());
    for name in &wanted.columns {
        let column = table.column(name).ok_or_else(|| {
            let text = match wanted.kind {
                KeyKind::Index => format!("column \"{name}\" does not exist"),
                _ => format!("column \"{name}\" named in key does not exist"),
            };
            wanted.location.mark(undefined_column(text))
        })?;
        check_key_type(&column.ty)?;
        if columns.contains(&column.id) && wanted.kind != KeyKind::Index {
            let of = if wanted.kind == KeyKind::Primary { "primary key" } else { "unique" };
            let text = format!("column \"{name}\" appears twice in {of} constraint");
            return Err(wanted.location.mark(Error::new(SqlState::DUPLICATE_COLUMN, text)));
        }
        if !columns.contains(&column.id) {
            columns.push(column.id);
        }
    }
    match columns.len() > COLUMNS_MAX {
        true => Err(too_many_columns()),
        false => Ok(columns),
    }
}

pub fn too_many_columns() -> Error {
    Error::new(SqlState::TOO_MANY_COLUMNS, format!("cannot use more than {COLUMNS_MAX} columns in an index"))
}

/// # Errors
/// For a type that no unique key can have.
pub fn check_key_type(ty: &PgType) -> Result<()> {
    if !ty.has_key_text() {
        return check_type(ty);
    }
    match ty.innermost().0 {
        element if element.has_key_text() => Ok(()),
        // The stored texts would not follow a change of the type.
        element if element.as_user_type().is_some() && element.ranges().is_none() => check_type(ty),
        element => check_type(element),
    }
}

/// # Errors
/// For a type whose values the nodes cannot compare.
pub fn check_type(ty: &PgType) -> Result<()> {
    match ty.unlimited() {
        PgType::Json | PgType::Point | PgType::JsonPath => Err(undefined_object(format!(
            "data type {ty} has no default operator class for access method \"btree\""
        ))
        .hint(
            "You must specify an operator class for the index or define a default operator class for the data type.",
        )),
        _ if matches!(ty, PgType::Jsonb | PgType::Array(_) | PgType::Interval | PgType::Row(_) | PgType::Vector(_))
            || ty.ranges() == Some(RangeType::Numeric) =>
        {
            Err(Error::unsupported(format!("a key over type {ty}"))
                .hint("Create a unique index on an expression that gives a text or a number."))
        }
        _ => Ok(()),
    }
}

/// The parts of the name PostgreSQL gives a key.
fn name_parts(wanted: &Wanted) -> (&[String], &'static str) {
    match wanted.kind {
        KeyKind::Primary => (&[], "pkey"),
        KeyKind::Unique => (&wanted.columns, "key"),
        KeyKind::Index => (&wanted.columns, "idx"),
    }
}
