//! CREATE VIEW and ALTER VIEW. The query is bound once, here, and kept as a tree.

use crate::Context;
use crate::column::{column_domain, query_domains};
use crate::errors::{
    invalid_table, invalid_value, no_relation, not_allowed, syntax_error, undefined_column, wrong_object,
};

use crate::names::checked_name;
use crate::new_relation::{id_at, schema_for};
use catalog::{CatalogChange, CatalogState, Relation, ViewDef, errors, temporary};
use definitions::ColumnDef;
use definitions::view::ViewQuery;
use proto::{Error, Result, SqlState, TableId};
use service::Notice;
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::{AlterTableCmd, AlterTableStmt, DefElem, ViewStmt};
use tree::{CheckOption, StoredQuery};
use types::PgType;

pub async fn create(session: &mut dyn Context, create: &ViewStmt) -> Result<&'static str> {
    session.check_writable("CREATE VIEW")?;
    define(session, create).await?;
    Ok("CREATE VIEW")
}

/// A view, or that of a continuous aggregate.
pub async fn define(session: &mut dyn Context, create: &ViewStmt) -> Result<TableId> {
    let (schema, name) = create.name.schema_and_name();
    let name = checked_name(name)?;
    let (query, columns) = bound(session, create, false).await?;
    let asked = create.temporary || temporary::is_named(schema.as_deref());
    let is_temporary = asked || reads_temporary(&*session.catalog().await, &query);
    if is_temporary && !asked {
        session.notice(Notice::notice(format!("view \"{name}\" will be a temporary view")));
    }
    let schema = schema_for(session, schema.as_deref(), is_temporary).await?;
    let catalog = session.catalog().await;
    let existing = catalog.relation(session.database(), &schema, &name).map(|found| match found {
        Relation::View(view) if create.materialized == catalog.aggregates().contains_key(&view.id) => Ok(view.clone()),
        _ => Err(wrong_object(format!("\"{name}\" is not a view"))),
    });
    let replaced = match (existing, create.or_replace) {
        (Some(existing), true) => Some(existing?),
        _ => None,
    };
    if let Some(replaced) = &replaced {
        session.check_owner_of("view", &name, &replaced.owner).await?;
        check_replacement(&catalog, &replaced.columns, &columns)?;
        check_not_circular(&catalog, replaced, query.reads().into_iter().collect())?;
    }
    let replaces = replaced.is_some();
    let (id, owner) = match replaced {
        Some(replaced) => (replaced.id, replaced.owner.clone()),
        None => (TableId(session.new_oid()), session.current_user().to_owned()),
    };
    let database = session.database().to_owned();
    let mut view = ViewDef {
        id,
        database,
        schema,
        name,
        owner,
        query,
        columns,
        is_barrier: false,
        is_invoker: false,
        options: Vec::new(),
        check_option: None,
        comment: None,
        triggers: Vec::new(),
    };
    if !create.materialized {
        set_options(&mut view, &create.options, false)?;
    }
    session.change(if replaces { CatalogChange::ReplaceView(view) } else { CatalogChange::CreateView(view) }).await?;
    Ok(id)
}

pub fn reads_temporary(catalog: &CatalogState, query: &ViewQuery) -> bool {
    let mut read = query.reads().into_iter().filter_map(|id| catalog.relation_by_id(id));
    read.any(|found| temporary::is_temporary(found.place().1))
}

/// # Errors
/// `22023` for an unknown option or an invalid value.
fn set_options(view: &mut ViewDef, options: &[DefElem], resets: bool) -> Result<()> {
    for DefElem { name, value, .. } in options {
        let value = value.as_deref().or((!resets).then_some("true")).map(str::to_lowercase);
        let switch = || match value.as_deref() {
            Some("true" | "t" | "yes" | "y" | "on" | "1") => Ok(true),
            Some("false" | "f" | "no" | "n" | "off" | "0") | None => Ok(false),
            Some(other) => Err(invalid_value(format!("invalid value for boolean option \"{name}\": {other}"))),
        };
        match (name.as_str(), value.as_deref()) {
            ("security_barrier", _) => view.is_barrier = switch()?,
            ("security_invoker", _) => view.is_invoker = switch()?,
            ("check_option", Some("local")) => view.check_option = Some(CheckOption::Local),
            ("check_option", Some("cascaded")) => view.check_option = Some(CheckOption::Cascaded),
            ("check_option", Some(other)) if !matches!(other, "false" | "off" | "0" | "no") => {
                return Err(invalid_value(format!("invalid value for enum option \"{name}\": {other}")));
            }
            ("check_option", _) => view.check_option = None,
            _ => return Err(invalid_value(format!("unrecognized parameter \"{name}\""))),
        }
        view.options.retain(|option| option.split('=').next() != Some(name.as_str()));
        let kept = value.filter(|_| name != "check_option" || view.check_option.is_some());
        view.options.extend(kept.map(|value| format!("{name}={value}")));
    }
    if view.check_option.is_some()
        && let Err(kind) = view.query.bound()?.as_simple()
    {
        let text = "WITH CHECK OPTION is supported only on automatically updatable views";
        return Err(not_allowed(text).hint(format!("{kind} are not automatically updatable.")));
    }
    Ok(())
}

pub async fn alter(session: &mut dyn Context, alter: &AlterTableStmt) -> Result<&'static str> {
    let (name, if_exists) = (&alter.name.schema_and_name(), alter.if_exists);
    session.check_writable("ALTER VIEW")?;
    let catalog = session.catalog().await;
    let mut view = match session.find(&catalog, name) {
        Some(Relation::View(view)) if !catalog.aggregates().contains_key(&view.id) => ViewDef::clone(view),
        Some(_) => return Err(wrong_object(format!("\"{}\" is not a view", name.1))),
        None => {
            return session.skip_missing(&catalog, name, if_exists, no_relation(name)).map(|()| "ALTER VIEW");
        }
    };
    session.check_owner_of("view", &view.name, &view.owner).await?;
    match &alter.commands[..] {
        [AlterTableCmd::RelOptions { options, resets }] => set_options(&mut view, options, *resets)?,
        [AlterTableCmd::RenameColumn { old, new }] => rename_column(&mut view, &old.folded(), &new.folded())?,
        _ => return Err(Error::unsupported("this change of a view").hint("Create the view again.")),
    }
    session.change(CatalogChange::ReplaceView(view)).await?;
    Ok("ALTER VIEW")
}

/// # Errors
/// `42703` if the view has no such column, `42701` if it has one of the new name.
pub fn rename_column(view: &mut ViewDef, old: &str, new: &str) -> Result<()> {
    let place = |name: &str| view.columns.iter().position(|column| column.name == name);
    let missing = || undefined_column(format!("column \"{old}\" does not exist"));
    let at = place(old).ok_or_else(missing)?;
    if place(new).is_some() {
        return Err(errors::column_exists(new, &view.name));
    }
    view.columns[at].name = checked_name(new.to_owned())?;
    let mut stored = view.query.bound()?.clone();
    stored.rename_column(at, &view.columns[at].name);
    view.query = ViewQuery::new(stored);
    Ok(())
}

/// The query of a view or a materialized view, and its columns under the names that the statement gives them.
///
/// # Errors
/// Of the query, and of more names than it has columns.
pub async fn bound(
    session: &mut dyn Context,
    create: &ViewStmt,
    stores_rows: bool,
) -> Result<(ViewQuery, Vec<ColumnDef>)> {
    let context = session.query_context().await?;
    let (bound, mut stored) = session.server().engine.bind(&context, |environment| {
        let bound = match stores_rows {
            true => binder::bind_to_store(&create.query, environment)?,
            false => binder::bind_query(&create.query, &[], environment)?,
        };
        let stored = binder::store_query(bound.query.clone(), environment.catalog)?;
        Ok((bound, stored))
    })?;
    if !bound.parameters.is_empty() {
        return Err(Error::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
    }
    if create.columns.len() > stored.query.columns.len() {
        return Err(syntax_error("CREATE VIEW specifies more column names than columns"));
    }
    let collations = bound.collations.clone();
    // What cannot be planned, or may not be read, is refused now.
    session.check_query(Arc::new(bound), false).await?;
    for (at, given) in create.columns.iter().enumerate() {
        stored.rename_column(at, &checked_name(given.folded())?);
    }
    let (catalog, mut columns) = (session.catalog().await, columns_of(&stored));
    for (column, domain) in columns.iter_mut().zip(query_domains::of_query(session, &create.query).await?) {
        column.domain = column_domain::recorded(&catalog, domain, false);
    }
    for (column, collation) in columns.iter_mut().zip(collations) {
        column.collation = collation;
        catalog.check_type_usage(session.current_user(), &column.ty, column.domain.get())?;
    }
    Ok((ViewQuery::new(stored), columns))
}

pub fn columns_of(stored: &StoredQuery) -> Vec<ColumnDef> {
    let columns = stored.query.columns.iter().enumerate();
    columns.map(|(at, column)| ColumnDef::new(id_at(at), &column.name, column.ty.external())).collect()
}

/// An enum may have got further labels.
fn is_same_type(old: &PgType, new: &PgType) -> bool {
    old == new || (old.innermost().0.as_user_type().is_some() && old.same_as(new))
}

/// What uses the view keeps working: the columns there were stay as they are, and new ones come behind them.
fn check_replacement(catalog: &CatalogState, before: &[ColumnDef], after: &[ColumnDef]) -> Result<()> {
    let refused = |message: String| Err(invalid_table(message));
    if after.len() < before.len() {
        return refused("cannot drop columns from view".to_owned());
    }
    for (old, new) in before.iter().zip(after) {
        if old.name != new.name {
            return refused(format!("cannot change name of view column \"{}\" to \"{}\"", old.name, new.name));
        }
        // The views above it rely on the domain's constraints.
        let domain = |column: &ColumnDef| column.domain.get().and_then(|own| catalog.domain(own.oid));
        let loses_domain = domain(old).is_some_and(|own| domain(new).is_none_or(|other| other.oid != own.oid));
        if loses_domain || !is_same_type(&old.ty, &new.ty) {
            let name =
                |column: &ColumnDef| domain(column).map_or_else(|| column.ty.to_string(), |own| own.name.clone());
            let (column, from, to) = (&old.name, name(old), name(new));
            return refused(format!("cannot change data type of view column \"{column}\" from {from} to {to}"));
        }
        let orders = [old, new].map(|column| column.collation.filter(|own| own.is_linguistic()));
        if orders[0] != orders[1] {
            let [from, to] = [old, new].map(|column| column.collation.map_or("default", |own| own.name()));
            let column = &old.name;
            return refused(format!("cannot change collation of view column \"{column}\" from \"{from}\" to \"{to}\""));
        }
    }
    Ok(())
}

fn check_not_circular(catalog: &CatalogState, view: &ViewDef, mut reads: Vec<TableId>) -> Result<()> {
    let mut seen = BTreeSet::new();
    while let Some(id) = reads.pop() {
        if id == view.id {
            let message = format!("infinite recursion detected in rules for relation \"{}\"", view.name);
            return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        if let (true, Some(Relation::View(read))) = (seen.insert(id), catalog.relation_by_id(id)) {
            reads.extend(read.query.reads());
        }
    }
    Ok(())
}
