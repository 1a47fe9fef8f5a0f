//! CHECK constraints, and the expressions of generated columns: what they may say, and what becomes of them when columns get
//! other names or go.

use super::columns::{checked_name, unserved};
use super::names::free_name;
use super::object_name;
use crate::sql::session::Session;
use crate::sql::session::expression::{any_part, calls_over_rows, has_query};
use crate::sql::session::parse::{Command, fold, parse};
use crate::sql::session::query::rows_of;
use crate::sql::session::relations::unchecked_name;
use crate::sql::session::write::{RowExpressions, parsed_expr, quoted};
use arrow::array::AsArray;
use binder::returns_rows;
use catalog::CatalogChange;
use cluster::txn::locks::Mode;
use datafusion::logical_expr::Volatility;
use engine::{CheckDef, ColumnSource, IndexItem, PgType, TableDef, TriggerDef};
use futures::StreamExt;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{CheckConstraint, ColumnDef as ColumnAst, ColumnOption, Expr, Ident, TableConstraint, VisitorMut};
use std::ops::ControlFlow;
use syntax::print;
use syntax::walk::{visit_expressions, visit_mut};

/// A constraint as a statement asks for it.
pub struct Wanted {
    name: Option<String>,
    condition: Expr,
}

impl Wanted {
    pub fn parts(self) -> (Option<String>, Expr) {
        (self.name, self.condition)
    }
}

/// Those among a column's own constraints.
pub fn of_column(ast: &ColumnAst) -> Vec<Wanted> {
    let checks = ast.options.iter().filter_map(|option| match &option.option {
        ColumnOption::Check(check) => {
            let name = option.name.as_ref().or(check.name.as_ref()).map(fold);
            Some(Wanted { name, condition: (*check.expr).clone() })
        }
        _ => None,
    });
    checks.collect()
}

/// `None`: another kind of constraint.
pub fn of_constraint(constraint: &TableConstraint) -> Option<Wanted> {
    let TableConstraint::Check(CheckConstraint { name, expr, .. }) = constraint else { return None };
    Some(Wanted { name: name.as_ref().map(fold), condition: (**expr).clone() })
}

/// Puts the constraint among the table's, and checks what it says.
///
/// # Errors
/// `42710` for a name that is taken, `42804` for what is no condition, `0A000` for a sub-query.
pub async fn add(session: &mut Session, table: &mut TableDef, wanted: Wanted) -> Result<CheckDef> {
    let Wanted { name, mut condition } = wanted;
    super::time_constants::bind(&mut condition, Some(&*table), &session.times()?);
    check_of_one_row(&condition, "check constraint")?;
    let expressions = RowExpressions::prepare(session, table, vec![condition.clone()]).await?;
    if *expressions.type_of(0) != PgType::Bool {
        let text = format!("argument of CHECK must be type boolean, not type {}", expressions.type_of(0));
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, text));
    }
    let named = table.columns.iter().filter(|column| mentions(&condition, &column.name));
    let named = named.map(|column| column.name.clone()).collect::<Vec<_>>();
    let taken = |name: &str| table.checks.iter().any(|check| check.name == name) || table.key(name).is_some();
    let name = match name {
        Some(name) if taken(&name) => {
            let text = format!("constraint \"{name}\" for relation \"{}\" already exists", table.name);
            return Err(Error::new(SqlState::DUPLICATE_OBJECT, text));
        }
        Some(name) => checked_name(name)?,
        // Of several columns none is named.
        None => free_name(&table.name, if named.len() == 1 { &named } else { &[] }, "check", taken),
    };
    let check = CheckDef { oid: session.new_oid(), name, condition: print(&condition) };
    table.checks.push(check.clone());
    Ok(check)
}

/// # Errors
/// Of the expressions of the table's generated columns: `42P17` for one that reads another generated column.
pub async fn check_computed(session: &mut Session, table: &TableDef) -> Result<()> {
    for column in &table.columns {
        let ColumnSource::Computed(text) = &column.source else { continue };
        let expression = parsed_expr(text)?;
        check_of_one_row(&expression, "column generation expression")?;
        let is_computed = |other: &&engine::ColumnDef| matches!(other.source, ColumnSource::Computed(_));
        if let Some(other) = table.columns.iter().filter(is_computed).find(|other| mentions(&expression, &other.name)) {
            let text = format!("cannot use generated column \"{}\" in column generation expression", other.name);
            let detail = "A generated column cannot reference another generated column.";
            return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, text).detail(detail));
        }
        if calls_mutable(&expression) {
            let text = "generation expression is not immutable";
            return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, text));
        }
        RowExpressions::prepare(session, table, vec![expression]).await?;
    }
    Ok(())
}

/// # Errors
/// For an expression that needs other rows than its own, or gives several.
pub fn check_of_one_row(expression: &Expr, place: &str) -> Result<()> {
    if has_query(expression) {
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot use subquery in {place}")));
    }
    let has_window = |part: &Expr| matches!(part, Expr::Function(call) if call.over.is_some());
    let refused = visit_expressions(expression, |part| match part {
        Expr::Function(call) if call.over.is_some() => ControlFlow::Break(("42P20", "window")),
        Expr::Function(_) if returns_rows(part) => ControlFlow::Break(("0A000", "set-returning")),
        Expr::Function(_) if calls_over_rows(part) && !any_part(part, has_window) => {
            ControlFlow::Break(("42803", "aggregate"))
        }
        _ => ControlFlow::Continue(()),
    });
    refused.break_value().map_or(Ok(()), |(code, kind)| {
        Err(Error::new(SqlState::new(code), format!("{kind} functions are not allowed in {place}s")))
    })
}

/// Whether it may have another value in another statement.
pub fn calls_mutable(expression: &Expr) -> bool {
    let is_of_session = |name: &str| {
        name.starts_with("current_")
            || ["localtime", "localtimestamp", "session_user", "user", "version"].contains(&name)
    };
    any_part(expression, |part| match part {
        Expr::Function(call) => {
            let name = object_name(&call.name).1;
            is_of_session(&name)
                || engine::functions::volatility(&name).is_some_and(|kind| kind != Volatility::Immutable)
        }
        Expr::Identifier(name) => {
            name.quote_style.is_none() && ["current_role", "current_schema"].contains(&&*fold(name))
        }
        _ => false,
    })
}

/// Whether an expression names the column.
pub fn mentions(expression: &Expr, column: &str) -> bool {
    let found = visit_expressions(expression, |part| match part {
        Expr::Identifier(name) if fold(name) == column => ControlFlow::Break(()),
        Expr::CompoundIdentifier(path) if path.last().is_some_and(|name| fold(name) == column) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

struct Renamer<'a> {
    old: &'a str,
    new: &'a str,
}

impl VisitorMut for Renamer<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let last = match expr {
            Expr::Identifier(name) => Some(name),
            Expr::CompoundIdentifier(path) => path.last_mut(),
            _ => None,
        };
        if let Some(name) = last.filter(|name| fold(name) == self.old) {
            *name = Ident::with_quote('"', self.new);
        }
        ControlFlow::Continue(())
    }
}

/// The text with another name for a column; `None`: it does not name it.
pub fn renamed(text: &str, old: &str, new: &str) -> Result<Option<String>> {
    let mut expression = parsed_expr(text)?;
    if !mentions(&expression, old) {
        return Ok(None);
    }
    let _ = visit_mut(&mut expression, &mut Renamer { old, new });
    Ok(Some(print(&expression)))
}

/// Whether an index named the column.
fn rename_in(items: &mut [IndexItem], condition: &mut Option<String>, old: &str, new: &str) -> Result<bool> {
    let expressions = items.iter_mut().filter_map(|item| match item {
        IndexItem::Expression(text) => Some(text),
        IndexItem::Column { .. } => None,
    });
    let mut changed = false;
    for text in expressions.chain(condition) {
        if let Some(renamed) = renamed(text, old, new)? {
            (*text, changed) = (renamed, true);
        }
    }
    Ok(changed)
}

/// What a column's new name changes beside it.
pub fn renaming(table: &TableDef, old: &str, new: &str) -> Result<Vec<CatalogChange>> {
    let mut changes = Vec::new();
    for check in &table.checks {
        if let Some(condition) = renamed(&check.condition, old, new)? {
            let check = CheckDef { condition, ..check.clone() };
            changes.push(CatalogChange::DropCheck { table: table.id, check: check.name.clone() });
            changes.push(CatalogChange::AddCheck { table: table.id, check });
        }
    }
    for mut index in table.indexes.iter().cloned() {
        if rename_in(&mut index.items, &mut index.condition, old, new)? {
            changes.push(CatalogChange::DropIndex { table: table.id, index: index.name.clone() });
            changes.push(CatalogChange::AddIndex { table: table.id, index });
        }
    }
    for mut key in table.keys.iter().cloned() {
        if let Some(computed) = &mut key.computed
            && rename_in(&mut computed.items, &mut computed.condition, old, new)?
        {
            changes.push(CatalogChange::DropKey { table: table.id, key: key.name.clone() });
            changes.push(CatalogChange::AddKey { table: table.id, key });
        }
    }
    for trigger in &table.triggers {
        let condition = trigger.condition.as_ref().map(|text| renamed(text, old, new)).transpose()?.flatten();
        if condition.is_some() {
            let trigger = TriggerDef { condition, ..trigger.clone() };
            changes.push(CatalogChange::AddTrigger { table: table.id, trigger });
        }
    }
    for column in &table.columns {
        if let ColumnSource::Computed(expression) = &column.source
            && let Some(expression) = renamed(expression, old, new)?
        {
            let source = ColumnSource::Computed(expression);
            changes.push(CatalogChange::SetColumnSource { table: table.id, column: column.id, source });
        }
    }
    Ok(changes)
}

/// What goes with a column.
///
/// # Errors
/// `2BP01` when another column is computed from it, unless `cascade` is given.
pub fn dropping(table: &TableDef, column: &str, cascade: bool) -> Result<Vec<CatalogChange>> {
    let mut changes = Vec::new();
    for check in &table.checks {
        if mentions(&parsed_expr(&check.condition)?, column) {
            changes.push(CatalogChange::DropCheck { table: table.id, check: check.name.clone() });
        }
    }
    for index in &table.indexes {
        let expressions = index.items.iter().filter_map(|item| match item {
            IndexItem::Expression(text) => Some(text),
            IndexItem::Column { .. } => None,
        });
        for text in expressions.chain(&index.condition) {
            if mentions(&parsed_expr(text)?, column) {
                changes.push(CatalogChange::DropIndex { table: table.id, index: index.name.clone() });
                break;
            }
        }
    }
    let refused = |dependent: String| {
        let what = format!("column {column} of table {}", table.name);
        let text = format!("cannot drop {what} because other objects depend on it");
        let detail = format!("{dependent} depends on {what}");
        let error = Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, text).detail(detail);
        Err(error.hint("Use DROP ... CASCADE to drop the dependent objects too."))
    };
    let id = table.column(column).map(|column| column.id);
    for trigger in &table.triggers {
        let condition = trigger.condition.as_ref().map(|text| parsed_expr(text)).transpose()?;
        let is_named = condition.is_some_and(|condition| mentions(&condition, column));
        if !is_named && !trigger.columns.iter().any(|named| Some(*named) == id) {
            continue;
        }
        if !cascade {
            return refused(format!("trigger {} on table {}", trigger.name, table.name));
        }
        changes.push(CatalogChange::DropTrigger { table: table.id, trigger: trigger.name.clone() });
    }
    for other in table.columns.iter().filter(|other| other.name != column) {
        let ColumnSource::Computed(expression) = &other.source else { continue };
        if !mentions(&parsed_expr(expression)?, column) {
            continue;
        }
        if !cascade {
            return refused(format!("column {} of table {}", other.name, table.name));
        }
        changes.push(CatalogChange::DropColumn { table: table.id, column: other.id });
    }
    Ok(changes)
}

/// Keeps writers out and looks at the rows that are there.
///
/// # Errors
/// `error` when there is a row for which the condition is true.
pub async fn refuse_rows(session: &mut Session, table: &TableDef, condition: &str, error: Error) -> Result<()> {
    match first_row(session, table, "1::text", &format!("WHERE {condition}")).await? {
        Some(_) => Err(error),
        None => Ok(()),
    }
}

/// Keeps writers out, and gives the first row of `SELECT <items> FROM <table> <clauses>`, whose items are texts.
pub async fn first_row(
    session: &mut Session,
    table: &TableDef,
    items: &str,
    clauses: &str,
) -> Result<Option<Vec<String>>> {
    session.exclude_writers(table, Mode::ShareRowExclusive).await?;
    let sql = format!("SELECT {items} FROM {} AS {} {clauses} LIMIT 1", unchecked_name(table.id), quoted(&table.name));
    let Some(Command::Sql(statement)) = parse(&sql)?.pop().map(|parsed| parsed.command) else {
        return Err(unserved("this condition"));
    };
    let (_, mut rows) = rows_of(session, &statement).await?;
    while let Some(batch) = rows.next().await {
        let batch = batch?;
        if batch.num_rows() > 0 {
            let texts = batch.columns().iter().map(|column| column.as_string::<i32>().value(0).to_owned());
            return Ok(Some(texts.collect()));
        }
    }
    Ok(None)
}
