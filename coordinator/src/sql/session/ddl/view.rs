//! Views: the query's text as it was written, and the same bound to what it reads.

use super::bound::Bound;
use super::bound::bind;
use super::column_type::reads;
use super::columns::checked_name;
use super::drop::drop_dependants;
use super::table::temporary_schema;
use super::{no_relation, object_name, skip_or};
use crate::sql::session::Session;
use crate::sql::session::expression::any_part;
use crate::sql::session::parse::{ViewChange, fold, is_on};
use crate::sql::session::query;
use crate::sql::session::relations::bound_name;
use crate::sql::session::temporary;
use crate::sql::session::write::quoted;
use catalog::{CatalogChange, CatalogState, ColumnNames, Relation, ViewDef, errors};
use engine::semantics::Reading;
use engine::{ColumnDef, ColumnSource, TableDef};
use proto::{ColumnId, Error, Result, SqlState, TableId};
use service::Notice;
use sqlparser::ast::{CreateTableOptions, CreateView, Expr, Query, SqlOption, Statement, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use syntax::print;

pub async fn create(session: &mut Session, create: &CreateView) -> Result<&'static str> {
    session.check_writable("CREATE VIEW")?;
    define(session, create).await?;
    Ok("CREATE VIEW")
}

/// A view, or that of a continuous aggregate.
pub async fn define(session: &mut Session, create: &CreateView) -> Result<TableId> {
    let is_barrier = is_barrier(&create.options)?;
    let (schema, name) = object_name(&create.name);
    let name = checked_name(name)?;
    let catalog = session.catalog().await;
    let search_path = session.search_path();
    let bound = bind(&catalog, &session.database, &search_path, &create.query)?;
    let of_temporary = |id: &TableId| match catalog.relation_by_id(*id) {
        Some(Relation::Table(table)) => temporary::is_temporary(&table.schema),
        Some(Relation::View(view)) => temporary::is_temporary(&view.schema),
        Some(Relation::Sequence(_)) | None => false,
    };
    let asked = create.temporary || temporary::is_named(schema.as_deref());
    let is_temporary = asked || bound.reads.keys().any(of_temporary);
    if is_temporary && !asked {
        session.notice(Notice::notice(format!("view \"{name}\" will be a temporary view")));
    }
    let schema = match is_temporary {
        true => temporary_schema(session, schema.as_deref()).await?,
        false => session.target_schema(schema.as_deref()).await?,
    };
    let catalog = session.catalog().await;
    let Described { sql, bound, reads, columns } = described(session, create, bound).await?;
    let existing = catalog.relation(&session.database, &schema, &name).map(|found| match found {
        Relation::View(view) if create.materialized == catalog.aggregates().contains_key(&view.id) => Ok(view.clone()),
        _ => Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a view"))),
    });
    let replaced = match (existing, create.or_replace) {
        (Some(existing), true) => Some(existing?),
        _ => None,
    };
    if let Some(replaced) = &replaced {
        session.check_owner_of("view", &name, &replaced.owner).await?;
        check_replacement(&replaced.columns, &columns)?;
        check_not_circular(&catalog, replaced, reads.keys().copied().collect())?;
    }
    let replaces = replaced.is_some();
    let (id, owner) = match replaced {
        Some(replaced) => (replaced.id, replaced.owner.clone()),
        None => (TableId(session.new_oid()), session.current_user().to_owned()),
    };
    let view = ViewDef {
        id,
        database: session.database.clone(),
        schema,
        name,
        owner,
        sql,
        bound,
        columns,
        reads,
        is_barrier,
        reading: has_date(&create.query).then(|| Reading::of(&session.settings())),
        comment: None,
    };
    session.change(if replaces { CatalogChange::ReplaceView(view) } else { CatalogChange::CreateView(view) }).await?;
    Ok(id)
}

/// Whether one of its texts may be one.
fn has_date(query: &Query) -> bool {
    let is_date = |value: &Value| matches!(value, Value::SingleQuotedString(text) if text.bytes().filter(u8::is_ascii_digit).count() > 3);
    any_part(query, |part| match part {
        Expr::Value(value) => is_date(&value.value),
        Expr::TypedString(typed) => is_date(&typed.value.value),
        _ => false,
    })
}

/// # Errors
/// For other options: a view reads with the rights of its owner.
fn is_barrier(options: &CreateTableOptions) -> Result<bool> {
    let CreateTableOptions::With(options) = options else { return Ok(false) };
    let read = |option: &SqlOption| match option {
        SqlOption::KeyValue { key, value } => (fold(key), is_on(&value.to_string())),
        SqlOption::Ident(name) => (fold(name), true),
        other => (other.to_string(), true),
    };
    with_options(false, &options.iter().map(read).collect::<Vec<_>>())
}

fn with_options(mut is_barrier: bool, options: &[(String, bool)]) -> Result<bool> {
    for (name, is_on) in options {
        match name.as_str() {
            "security_barrier" => is_barrier = *is_on,
            "security_invoker" | "check_option" if !is_on => {}
            "security_invoker" | "check_option" => {
                return Err(Error::unsupported(format!("the option {name} of a view")));
            }
            _ => {
                let text = format!("unrecognized parameter \"{name}\"");
                return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, text));
            }
        }
    }
    Ok(is_barrier)
}

pub async fn alter(
    session: &mut Session,
    name: &(Option<String>, String),
    if_exists: bool,
    change: &ViewChange,
) -> Result<&'static str> {
    session.check_writable("ALTER VIEW")?;
    let catalog = session.catalog().await;
    let mut view = match session.find(&catalog, name) {
        Some(Relation::View(view)) if !catalog.aggregates().contains_key(&view.id) => ViewDef::clone(view),
        Some(_) => return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a view", name.1))),
        None => return skip_or(session, if_exists, no_relation(name)).map(|()| "ALTER VIEW"),
    };
    session.check_owner_of("view", &view.name, &view.owner).await?;
    match change {
        ViewChange::Options(options) => view.is_barrier = with_options(view.is_barrier, options)?,
        ViewChange::RenameColumn(old, new) => {
            let place = |name: &str| view.columns.iter().position(|column| column.name == name);
            let missing = || Error::new(SqlState::UNDEFINED_COLUMN, format!("column \"{old}\" does not exist"));
            let at = place(old).ok_or_else(missing)?;
            if place(new).is_some() {
                return Err(errors::column_exists(new, &view.name));
            }
            view.columns[at].name = checked_name(new.clone())?;
            (view.sql, view.bound) = (named(&view.sql, &view.columns), named(&view.bound, &view.columns));
        }
    }
    session.change(CatalogChange::ReplaceView(view)).await?;
    Ok("ALTER VIEW")
}

/// The query, with these names for its columns.
fn named(query: &str, columns: &[ColumnDef]) -> String {
    let names = columns.iter().map(|column| quoted(&column.name)).collect::<Vec<_>>();
    format!("SELECT * FROM ({query}) AS named({})", names.join(", "))
}

/// What a view's statement says of it.
pub struct Described {
    pub sql: String,
    pub bound: String,
    pub reads: BTreeMap<TableId, ColumnNames>,
    pub columns: Vec<ColumnDef>,
}

/// # Errors
/// Of the query, and of more names than it has columns.
pub async fn described(session: &mut Session, create: &CreateView, bound: Bound) -> Result<Described> {
    let plan = query::prepare(session, &Statement::Query(Box::new(bound.query.clone())), &[]).await?;
    if !plan.params().is_empty() {
        return Err(Error::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
    }
    let output = plan.columns();
    if create.columns.len() > output.len() {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "CREATE VIEW specifies more column names than columns"));
    }
    let names = output.iter().enumerate().map(|(n, column)| match create.columns.get(n) {
        Some(given) => fold(&given.name),
        None => column.name.clone(),
    });
    let names = names.collect::<Vec<_>>();
    let columns = output.iter().zip(&names).enumerate().map(|(n, (column, name))| ColumnDef {
        id: ColumnId(n as u32 + 1),
        name: name.clone(),
        ty: column.ty.clone(),
        nullable: true,
        default: None,
        missing: None,
        comment: None,
        source: ColumnSource::Given,
    });
    let columns = columns.collect::<Vec<_>>();
    let text = |query: &Query| match create.columns.is_empty() {
        true => print(query),
        false => named(&print(query), &columns),
    };
    let (sql, bound, reads) = (text(&create.query), text(&bound.query), bound.reads);
    Ok(Described { sql, bound, reads, columns })
}

/// What uses the view keeps working: the columns there were stay as they are, and new ones come behind them.
fn check_replacement(before: &[ColumnDef], after: &[ColumnDef]) -> Result<()> {
    let refused = |message: String| Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, message));
    if after.len() < before.len() {
        return refused("cannot drop columns from view".to_owned());
    }
    for (old, new) in before.iter().zip(after) {
        if old.name != new.name {
            return refused(format!("cannot change name of view column \"{}\" to \"{}\"", old.name, new.name));
        }
        if old.ty != new.ty {
            let (column, from, to) = (&old.name, &old.ty, &new.ty);
            return refused(format!("cannot change data type of view column \"{column}\" from {from} to {to}"));
        }
    }
    Ok(())
}

fn check_not_circular(catalog: &CatalogState, view: &ViewDef, mut reads: Vec<TableId>) -> Result<()> {
    let mut seen = BTreeSet::new();
    while let Some(id) = reads.pop() {
        if id == view.id {
            let message = format!("infinite recursion detected in rules for relation \"{}\"", view.name);
            return Err(Error::new(SqlState::new("42P17"), message));
        }
        if let (true, Some(Relation::View(read))) = (seen.insert(id), catalog.relation_by_id(id)) {
            reads.extend(read.reads.keys());
        }
    }
    Ok(())
}

/// The views that read a column which is gone now: with CASCADE they go too, without they keep it from going.
pub async fn check_readers(session: &mut Session, table: &TableDef, column: &str, cascade: bool) -> Result<()> {
    let catalog = session.catalog().await;
    let readers = catalog.views().filter(|view| view.reads.contains_key(&table.id)).cloned().collect::<Vec<_>>();
    for view in readers {
        if is_whole(session, &view).await? {
            continue;
        }
        let what = format!("column {column} of table {}", table.name);
        if !cascade {
            let message = format!("cannot drop {what} because other objects depend on it");
            return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .detail(format!("view {} depends on {what}", view.name))
                .hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        drop_dependants(session, view.id, true).await?;
        session.change(CatalogChange::DropView(view.id)).await?;
        session.notice(Notice::notice(format!("drop cascades to view {}", view.name)));
    }
    let dropped = table.column(column).map(|column| column.id);
    let stored = catalog.stored_readers(table.id).map(|(view, query)| {
        let is_read = dropped.map_or(Ok(false), |column| reads(&query.bound, &query.reads, table.id, column));
        Ok((Arc::clone(view), is_read?))
    });
    for (view, is_read) in stored.collect::<Result<Vec<_>>>()? {
        if !is_read {
            continue;
        }
        let what = format!("column {column} of table {}", table.name);
        if !cascade {
            let message = format!("cannot drop {what} because other objects depend on it");
            return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .detail(format!("materialized view {} depends on {what}", view.name))
                .hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        drop_dependants(session, view.id, true).await?;
        session.change(CatalogChange::DropTable(view.id)).await?;
        session.notice(Notice::notice(format!("drop cascades to materialized view {}", view.name)));
    }
    Ok(())
}

/// Whether the view still has all its columns, as the catalog is now.
async fn is_whole(session: &mut Session, view: &ViewDef) -> Result<bool> {
    match query::columns_of(session, &format!("SELECT * FROM {}", bound_name(view.id))).await {
        Ok(types) => Ok(types.len() == view.columns.len()),
        Err(error) if error.code == SqlState::UNDEFINED_COLUMN => Ok(false),
        Err(error) => Err(error),
    }
}
