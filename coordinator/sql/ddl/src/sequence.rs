//! CREATE, ALTER and DROP SEQUENCE, and the sequences that `serial` and identity columns bring with them.

use crate::Context;
use crate::caller::Name;
use crate::errors::{invalid_value, no_relation, syntax_error, wrong_object};
use crate::lookup::{column_of, owned};
use crate::names::{checked_name, free_name};
use crate::new_relation::schema_for_table;
use crate::removal::dependents;
use crate::type_names::bare_name;
use catalog::{CatalogChange, CatalogState, Object, Relation, SequenceDef, SequencePosition};
use definitions::{ColumnDef, ColumnSource, TableDef};
use proto::{ColumnId, Error, Result, SqlState, TableId};
use service::Notice;
use std::sync::Arc;
use syntax::ast::{QualifiedName, SeqOptElem, SeqOptions, TypeName};
use types::PgType;

/// What `serial` in the place of a type stands for.
pub fn serial_type(ast: &TypeName) -> Option<PgType> {
    Some(match bare_name(ast)? {
        "serial" | "serial4" => PgType::Int4,
        "bigserial" | "serial8" => PgType::Int8,
        "smallserial" | "serial2" => PgType::Int2,
        _ => return None,
    })
}

/// A column that takes its numbers from a sequence of its own, which is still to be made.
pub struct Numbered {
    pub column: ColumnId,
    /// Whether an identity is generated ALWAYS; `None` for `serial`.
    pub always: Option<bool>,
    pub options: Vec<SeqOptElem>,
}

/// Gives the table's numbered columns their defaults; the sequences are to be made behind the table.
pub fn of_table(
    session: &dyn Context,
    catalog: &CatalogState,
    table: &mut TableDef,
    numbered: Vec<Numbered>,
) -> Result<Vec<SequenceDef>> {
    let mut made: Vec<SequenceDef> = Vec::new();
    for Numbered { column, always, options } in numbered {
        let place = table.columns.iter().position(|other| other.id == column);
        let place = place.ok_or_else(|| Error::internal("a numbered column is one of its table"))?;
        if !table.columns[place].ty.is_integer() {
            return Err(invalid_value("identity column type must be smallint, integer, or bigint"));
        }
        let taken = |name: &str| {
            name == table.name
                || made.iter().any(|other| other.name == name)
                || table.key(name).is_some()
                || catalog.relation(&table.database, &table.schema, name).is_some()
                || catalog.has_key(&table.database, &table.schema, name)
        };
        let name = match options.first() {
            Some(SeqOptElem::Name(name)) => checked_name(name.last().folded())?,
            _ => free_name(&table.name, &[table.columns[place].name.clone()], "seq", taken),
        };
        let mut sequence = SequenceDef {
            id: TableId(session.new_oid()),
            database: table.database.clone(),
            schema: table.schema.clone(),
            name,
            owner: table.owner.clone(),
            owned_by: Some((table.id, column)),
            is_identity: always.is_some(),
            ..plain(table.columns[place].ty.clone())
        };
        set(&mut sequence, &options, true)?;
        let of_table = &mut table.columns[place];
        if of_table.default.is_some() {
            let text = format!(
                "multiple default values specified for column \"{}\" of table \"{}\"",
                of_table.name, table.name
            );
            return Err(syntax_error(text));
        }
        of_table.default = Some(sequence.default(&of_table.ty)?);
        of_table.nullable = false;
        if let Some(always) = always {
            of_table.source = ColumnSource::Identity { always };
        }
        made.push(sequence);
    }
    Ok(made)
}

/// An identity column like another table's.
pub fn copied(catalog: &CatalogState, source: &TableDef, column: &ColumnDef, id: ColumnId) -> Option<Numbered> {
    let ColumnSource::Identity { always } = column.source else { return None };
    let sequence = catalog.owned_sequences(source.id, Some(column.id)).pop()?;
    let options = vec![
        SeqOptElem::Increment(sequence.increment),
        SeqOptElem::Min(Some(sequence.min)),
        SeqOptElem::Max(Some(sequence.max)),
        SeqOptElem::Start(sequence.start),
        SeqOptElem::Cycle(sequence.cycle),
    ];
    Some(Numbered { column: id, always: Some(always), options })
}

/// Without a name, an owner and a place.
fn plain(ty: PgType) -> SequenceDef {
    SequenceDef {
        id: TableId(0),
        database: String::new(),
        schema: String::new(),
        name: String::new(),
        owner: String::new(),
        start: 1,
        increment: 1,
        min: 1,
        max: bounds(&ty).1,
        ty,
        cycle: false,
        cache: 1,
        owned_by: None,
        is_identity: false,
        position: SequencePosition { last: 1, is_called: false },
        comment: None,
    }
}

fn bounds(ty: &PgType) -> (i64, i64) {
    match ty {
        PgType::Int2 => (i16::MIN.into(), i16::MAX.into()),
        PgType::Int4 => (i32::MIN.into(), i32::MAX.into()),
        _ => (i64::MIN, i64::MAX),
    }
}

/// Applies options in PostgreSQL's order, whatever theirs is. Where the sequence goes on when RESTART says so.
fn set(sequence: &mut SequenceDef, options: &[SeqOptElem], is_new: bool) -> Result<Option<i64>> {
    use SeqOptElem as S;
    let last = |of: &dyn Fn(&S) -> Option<Option<i64>>| options.iter().rev().find_map(of);
    if let Some(ty) = options.iter().rev().find_map(|option| if let S::As(ty) = option { Some(ty) } else { None }) {
        if !ty.is_integer() {
            return Err(invalid_value("sequence type must be smallint, integer, or bigint"));
        }
        // Bounds that were the type's stay so.
        let before = bounds(&sequence.ty);
        if sequence.max == before.1 {
            sequence.max = bounds(ty).1;
        }
        if sequence.min == before.0 {
            sequence.min = bounds(ty).0;
        }
        sequence.ty = ty.clone();
    }
    if let Some(Some(by)) = last(&|option| if let S::Increment(by) = option { Some(Some(*by)) } else { None }) {
        if by == 0 {
            return Err(invalid_value("INCREMENT must not be zero"));
        }
        sequence.increment = by;
    }
    if let Some(cycles) =
        options.iter().rev().find_map(|option| if let S::Cycle(on) = option { Some(*on) } else { None })
    {
        sequence.cycle = cycles;
    }
    let (lowest, highest) = bounds(&sequence.ty);
    let rises = sequence.increment > 0;
    let max = last(&|option| if let S::Max(max) = option { Some(*max) } else { None });
    match max {
        Some(max) => sequence.max = max.unwrap_or(if rises { highest } else { -1 }),
        None if is_new => sequence.max = if rises { highest } else { -1 },
        None => {}
    }
    let min = last(&|option| if let S::Min(min) = option { Some(*min) } else { None });
    match min {
        Some(min) => sequence.min = min.unwrap_or(if rises { 1 } else { lowest }),
        None if is_new => sequence.min = if rises { 1 } else { lowest },
        None => {}
    }
    let out = |name: &str, bound| {
        invalid_value(format!("{name} ({bound}) is out of range for sequence data type {}", sequence.ty))
    };
    if !(lowest..=highest).contains(&sequence.max) {
        return Err(out("MAXVALUE", sequence.max));
    }
    if !(lowest..=highest).contains(&sequence.min) {
        return Err(out("MINVALUE", sequence.min));
    }
    let (min, max) = (sequence.min, sequence.max);
    if min >= max {
        return Err(invalid_value(format!("MINVALUE ({min}) must be less than MAXVALUE ({max})")));
    }
    match last(&|option| if let S::Start(start) = option { Some(Some(*start)) } else { None }) {
        Some(Some(start)) => sequence.start = start,
        _ if is_new => sequence.start = if rises { min } else { max },
        _ => {}
    }
    check_within(sequence, "START", sequence.start)?;
    if let Some(Some(cache)) = last(&|option| if let S::Cache(cache) = option { Some(Some(*cache)) } else { None }) {
        if cache <= 0 {
            return Err(invalid_value(format!("CACHE ({cache}) must be greater than zero")));
        }
        sequence.cache = cache;
    }
    if is_new {
        sequence.position = SequencePosition { last: sequence.start, is_called: false };
        return Ok(None);
    }
    let restart = last(&|option| if let S::Restart(at) = option { Some(*at) } else { None });
    let restart = restart.map(|at| at.unwrap_or(sequence.start));
    restart.map_or(Ok(()), |at| check_within(sequence, "RESTART", at))?;
    Ok(restart)
}

fn check_within(sequence: &SequenceDef, name: &str, value: i64) -> Result<()> {
    let (min, max) = (sequence.min, sequence.max);
    match (value < min, value > max) {
        (true, _) => Err(invalid_value(format!("{name} value ({value}) cannot be less than MINVALUE ({min})"))),
        (_, true) => Err(invalid_value(format!("{name} value ({value}) cannot be greater than MAXVALUE ({max})"))),
        _ => Ok(()),
    }
}

pub async fn create(
    session: &mut dyn Context,
    (schema, name): &Name,
    is_temporary: bool,
    if_not_exists: bool,
    options: &SeqOptions,
) -> Result<&'static str> {
    session.check_writable("CREATE SEQUENCE")?;
    let schema = schema_for_table(session, schema.as_deref(), is_temporary).await?;
    let name = checked_name(name.clone())?;
    let catalog = session.catalog().await;
    if if_not_exists && catalog.relation(session.database(), &schema, &name).is_some() {
        session.notice(Notice::notice(format!("relation \"{name}\" already exists, skipping")));
        return Ok("CREATE SEQUENCE");
    }
    let mut sequence = SequenceDef {
        id: TableId(session.new_oid()),
        database: session.database().to_owned(),
        schema,
        name,
        owner: session.current_user().to_owned(),
        ..plain(PgType::Int8)
    };
    set(&mut sequence, &options.settings, true)?;
    if let Some(owner) = &options.owned_by {
        sequence.owned_by = owning_column(session, owner).await?;
    }
    session.change(CatalogChange::CreateSequence(sequence)).await?;
    Ok("CREATE SEQUENCE")
}

/// `t.c` or `s.t.c`; NONE is no column.
async fn owning_column(session: &mut dyn Context, written: &QualifiedName) -> Result<Option<(TableId, ColumnId)>> {
    if written.unqualified() == Some("none") {
        return Ok(None);
    }
    let Some((column, table @ [_, ..])) = written.0.split_last() else {
        return Err(syntax_error("invalid OWNED BY option").hint("Specify OWNED BY table.column or OWNED BY NONE."));
    };
    let (name, column) = (QualifiedName(table.to_vec()).schema_and_name(), column.folded());
    let table = owned(session, &name, false).await?.ok_or_else(|| no_relation(&name))?;
    Ok(Some((table.id, column_of(&table, &column)?.id)))
}

/// The sequence, which the session's role owns. `None` when it is missing and may be.
pub async fn owned_sequence(
    session: &mut dyn Context,
    name: &Name,
    if_exists: bool,
) -> Result<Option<Arc<SequenceDef>>> {
    let catalog = session.catalog().await;
    match session.find(&catalog, name) {
        Some(Relation::Sequence(sequence)) => {
            let sequence = Arc::clone(sequence);
            session.check_owner_of("sequence", &sequence.name, &sequence.owner).await?;
            Ok(Some(sequence))
        }
        Some(_) => Err(wrong_object(format!("\"{}\" is not a sequence", name.1))),
        None => session.skip_missing(&catalog, name, if_exists, no_relation(name)).map(|()| None),
    }
}

pub async fn alter(
    session: &mut dyn Context,
    name: &Name,
    if_exists: bool,
    options: &SeqOptions,
) -> Result<&'static str> {
    session.check_writable("ALTER SEQUENCE")?;
    let Some(sequence) = owned_sequence(session, name, if_exists).await? else { return Ok("ALTER SEQUENCE") };
    let (sequence, position) = locked(session, &sequence).await?;
    let mut altered = SequenceDef::clone(&sequence);
    let restart = set(&mut altered, &options.settings, false)?;
    if let Some(owner) = &options.owned_by {
        altered.owned_by = owning_column(session, owner).await?;
    }
    session.change(CatalogChange::AlterSequence(altered.clone())).await?;
    if let Some(last) = restart {
        restart_at(session, &altered, last).await?;
    } else if !options.settings.is_empty() {
        check_within(&altered, "RESTART", position.last)?;
        session.transaction().lock().await.move_sequence(altered.id, position)?;
    }
    Ok("ALTER SEQUENCE")
}

/// # Errors
/// `2BP01` when columns take their numbers from it and `cascade` is not given.
pub async fn drop(session: &mut dyn Context, name: &Name, if_exists: bool, cascade: bool) -> Result<()> {
    session.check_writable("DROP SEQUENCE")?;
    let catalog = session.catalog().await;
    if session.find(&catalog, name).is_none() {
        let missing = Error::new(SqlState::UNDEFINED_TABLE, format!("sequence \"{}\" does not exist", name.1));
        return session.skip_missing(&catalog, name, if_exists, missing);
    }
    let Some(sequence) = owned_sequence(session, name, false).await? else { return Ok(()) };
    if sequence.is_identity {
        let text =
            format!("cannot drop sequence {} because an identity column of its table requires it", sequence.name);
        return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, text));
    }
    if cascade {
        dependents::drop_dependents(session, Object::Relation(sequence.id)).await?;
    }
    session.change(CatalogChange::DropSequence(sequence.id)).await
}

/// The sequences that belong to a table begin anew: TRUNCATE … RESTART IDENTITY.
pub async fn restart_of(session: &mut dyn Context, table: TableId) -> Result<()> {
    let catalog = session.catalog().await;
    for sequence in catalog.owned_sequences(table, None) {
        let (sequence, _) = locked(session, &sequence).await?;
        restart_at(session, &sequence, sequence.start).await?;
    }
    Ok(())
}

/// Waits for the transactions that use the sequence. Returns it as they have left it, with its position.
async fn locked(session: &mut dyn Context, sequence: &SequenceDef) -> Result<(Arc<SequenceDef>, SequencePosition)> {
    let (transaction, limit) = (session.transaction(), session.caller().variables.lock_timeout());
    let mut transaction = transaction.lock().await;
    let position = transaction.lock_sequence(sequence, limit).await?;
    let catalog = transaction.newest_catalog()?;
    let newest = catalog.sequence(sequence.id).ok_or_else(|| no_relation(&(None, sequence.name.clone())))?;
    Ok((Arc::clone(newest), position))
}

async fn restart_at(session: &mut dyn Context, sequence: &SequenceDef, next: i64) -> Result<()> {
    let transaction = session.transaction();
    let mut transaction = transaction.lock().await;
    transaction.move_sequence(sequence.id, SequencePosition { last: next, is_called: false })
}
