//! INSERT, UPDATE and DELETE through a view that shows rows of one table as they are. The statement becomes one about that
//! table: the view's columns are replaced by what they stand for, and its condition is added. The table is written with the
//! rights of the view's owner, as it is read.

use super::assign::{parsed_expr, parsed_query, quoted};
use crate::sql::pgcatalog::is_of_single_rows;
use crate::sql::session::Session;
use crate::sql::session::ddl::object_name;
use crate::sql::session::parse::{Command, Parsed, fold};
use crate::sql::session::relations::{bound_in, bound_relation};
use catalog::{CatalogState, Privilege, Relation, ViewDef};
use proto::{Error, Result, SqlState, TableId};
use sqlparser::ast::{
    Assignment, AssignmentTarget, BinaryOperator, Expr, FromTable, GroupByExpr, Ident, ObjectName, ObjectNamePart,
    OnConflict, OnConflictAction, OnInsert, Query, Select, SelectItem, SetExpr, Statement, TableAliasWithoutColumns,
    TableFactor, TableObject, TableWithJoins, VisitorMut,
};
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::walk::visit_mut;

/// Views over views.
const DEPTH_MAX: usize = 16;

/// The statement about the table behind the view it names; `None` when it names none.
///
/// # Errors
/// `55000` for a view that shows something else, `42501`, and `0A000` for what cannot be said of the table.
pub(in crate::sql::session) async fn through(session: &mut Session, parsed: &Parsed) -> Result<Option<Arc<Parsed>>> {
    let Command::Sql(statement) = &parsed.command else { return Ok(None) };
    if !matches!(statement, Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_)) {
        return Ok(None);
    }
    let catalog = session.catalog().await;
    let mut found: Option<Statement> = None;
    for _ in 0..DEPTH_MAX {
        let statement = found.as_ref().unwrap_or(statement);
        let Some((name, alias)) = target(statement) else { break };
        let named = object_name(name);
        let relation = match bound_relation(&named) {
            Some((_, relation)) => catalog.relation_by_id(relation),
            None => session.find(&catalog, &named),
        };
        let Some(Relation::View(view)) = relation else { break };
        let role = match bound_relation(&named).and_then(|(outer, _)| catalog.relation_by_id(outer)) {
            Some(outer) => outer.owner().to_owned(),
            None => session.current_user().to_owned(),
        };
        let shown = Shown::of(&catalog, view, alias.unwrap_or_else(|| view.name.clone()));
        let shown = shown.map_err(|error| worded(error, statement))?;
        shown.check_rights(&catalog, &role, statement)?;
        found = Some(shown.rewritten(statement)?);
    }
    Ok(found.map(|statement| Arc::new(Parsed { command: Command::Sql(statement), ..parsed.clone() })))
}

/// The columns of a view that stand for columns of a table; none when the view computes its rows.
pub(in crate::sql::session) fn updatable_columns(catalog: &CatalogState, view: TableId) -> Vec<String> {
    updatable_within(catalog, view, DEPTH_MAX)
}

fn updatable_within(catalog: &CatalogState, view: TableId, depth: usize) -> Vec<String> {
    let Some(Relation::View(view)) = catalog.relation_by_id(view) else { return Vec::new() };
    let Ok(shown) = Shown::of(catalog, view, view.name.clone()) else { return Vec::new() };
    let below = match catalog.relation_by_id(shown.base) {
        Some(Relation::Table(_)) => None,
        _ if depth == 0 => return Vec::new(),
        _ => Some(updatable_within(catalog, shown.base, depth - 1)),
    };
    let is_stored = |column: &&Column| match (&column.stored, &below) {
        (Some(name), Some(below)) => below.contains(name),
        (stored, _) => stored.is_some(),
    };
    shown.columns.iter().filter(is_stored).map(|column| column.name.clone()).collect()
}

/// The relation that is written, and its alias.
fn target(statement: &Statement) -> Option<(&ObjectName, Option<String>)> {
    let item = match statement {
        Statement::Insert(insert) => {
            let TableObject::TableName(name) = &insert.table else { return None };
            return Some((name, insert.table_alias.as_ref().map(|alias| fold(&alias.alias))));
        }
        Statement::Update(update) => &update.table,
        Statement::Delete(delete) => match &delete.from {
            FromTable::WithFromKeyword(tables) | FromTable::WithoutKeyword(tables) => tables.first()?,
        },
        _ => return None,
    };
    match &item.relation {
        TableFactor::Table { name, alias, .. } => Some((name, alias.as_ref().map(|alias| fold(&alias.name)))),
        _ => None,
    }
}

/// A column of a view.
struct Column {
    name: String,
    /// Over the table, under the view's alias.
    expr: Expr,
    /// Of the table; `None` for one that is computed.
    stored: Option<String>,
}

/// A view whose rows are rows of one relation.
struct Shown<'a> {
    view: &'a ViewDef,
    alias: String,
    base: TableId,
    columns: Vec<Column>,
    condition: Option<Expr>,
    /// All columns of the table under their own names, and no others: expressions mean the same over both.
    is_whole: bool,
}

fn not_updatable(view: &ViewDef, why: &str) -> Error {
    let text = format!("cannot update view \"{}\"", view.name);
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text)
        .detail(format!("{why} are not automatically updatable."))
}

/// The same for another statement.
fn worded(error: Error, statement: &Statement) -> Error {
    let verb = match statement {
        Statement::Insert(_) => "cannot insert into view",
        Statement::Delete(_) => "cannot delete from view",
        _ => return error,
    };
    Error { message: error.message.replacen("cannot update view", verb, 1), ..error }
}

impl<'a> Shown<'a> {
    fn of(catalog: &CatalogState, view: &'a ViewDef, alias: String) -> Result<Shown<'a>> {
        let Query { with, body, limit_clause, fetch, .. } = parsed_query(&view.bound)?;
        if with.is_some() {
            return Err(not_updatable(view, "Views containing WITH"));
        }
        if limit_clause.is_some() || fetch.is_some() {
            return Err(not_updatable(view, "Views containing LIMIT or OFFSET"));
        }
        let select = match *body {
            SetExpr::Select(select) => *select,
            _ => return Err(not_updatable(view, "Views containing UNION, INTERSECT, or EXCEPT")),
        };
        let Select { distinct, projection, from, selection, group_by, having, .. } = select;
        if distinct.is_some() {
            return Err(not_updatable(view, "Views containing DISTINCT"));
        }
        let groups = !matches!(&group_by, GroupByExpr::Expressions(by, _) if by.is_empty());
        if groups || having.is_some() {
            return Err(not_updatable(
                view,
                if groups { "Views containing GROUP BY" } else { "Views containing HAVING" },
            ));
        }
        let single = "Views that do not select from a single table or view";
        let [TableWithJoins { relation: TableFactor::Table { name, alias: inner, args: None, .. }, joins }] = &from[..]
        else {
            return Err(not_updatable(view, single));
        };
        let base = bound_relation(&object_name(name)).filter(|_| joins.is_empty()).map(|(_, base)| base);
        let found = base.and_then(|base| catalog.relation_by_id(base)).ok_or_else(|| not_updatable(view, single))?;
        let names = found.column_names();
        if view.reads.get(&found.id()) != Some(&names) {
            return Err(Error::unsupported(format!(
                "writing through view \"{}\", whose table has other columns now,",
                view.name
            )));
        }
        // `FROM t AS x (b, a)` gives the first columns other names.
        let mut aliases = inner.iter().flat_map(|alias| &alias.columns).map(|column| fold(&column.name));
        let visible = names.iter().map(|(_, name)| (aliases.next().unwrap_or_else(|| name.clone()), name.clone()));
        let visible = visible.collect::<Vec<_>>();
        let inner = inner.as_ref().map_or_else(|| found.name().to_owned(), |alias| fold(&alias.name));
        let mut over_table = Qualified { inner, alias: alias.clone(), columns: &visible, simple: true };
        let mut exprs = Vec::new();
        for item in projection {
            match item {
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => exprs.push(expr),
                SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..) => {
                    exprs.extend(visible.iter().map(|(name, _)| Expr::Identifier(Ident::with_quote('"', name))));
                }
                _ => return Err(not_updatable(view, "Views like this one")),
            }
        }
        if exprs.len() != view.columns.len() {
            return Err(Error::internal("a view has a column for each of its expressions"));
        }
        let columns = exprs.into_iter().zip(&view.columns).map(|(mut expr, column)| {
            let _: ControlFlow<()> = visit_mut(&mut expr, &mut over_table);
            let stored = match &expr {
                Expr::CompoundIdentifier(parts) if parts.len() == 2 => Some(fold(&parts[1])),
                _ => None,
            };
            Column { name: column.name.clone(), expr, stored }
        });
        let columns = columns.collect::<Vec<_>>();
        let mut condition = selection;
        let _: ControlFlow<()> = visit_mut(&mut condition, &mut over_table);
        if !over_table.simple {
            return Err(Error::unsupported(format!(
                "writing through view \"{}\", which has sub-queries or aggregates,",
                view.name
            )));
        }
        let is_whole = columns.len() == names.len()
            && columns
                .iter()
                .zip(&names)
                .all(|(column, (_, name))| column.stored.as_ref() == Some(name) && column.name == *name);
        Ok(Shown { view, alias, base: found.id(), columns, condition, is_whole })
    }

    fn check_rights(&self, catalog: &CatalogState, role: &str, statement: &Statement) -> Result<()> {
        let (wanted, reads) = match statement {
            Statement::Insert(insert) => (Privilege::Insert, insert.returning.is_some() || insert.on.is_some()),
            Statement::Update(_) => (Privilege::Update, true),
            _ => (Privilege::Delete, true),
        };
        let may = |privilege| catalog.may(role, self.view.id, privilege);
        match may(wanted) && (!reads || may(Privilege::Select)) {
            true => Ok(()),
            false => {
                let text = format!("permission denied for view {}", self.view.name);
                Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text))
            }
        }
    }

    fn name(&self) -> ObjectName {
        bound_in(self.view.id, self.base)
    }

    /// The table in the place of the view.
    fn table(&self) -> Result<TableWithJoins> {
        let from = format!("SELECT 1 FROM {} AS {}", self.name(), quoted(&self.alias));
        match *parsed_query(&from)?.body {
            SetExpr::Select(mut select) => select.from.pop().ok_or_else(|| Error::internal("FROM has a table")),
            _ => Err(Error::internal("a SELECT reads back as one")),
        }
    }

    fn column(&self, name: &str) -> Result<&Column> {
        self.columns.iter().find(|column| column.name == name).ok_or_else(|| {
            let text = format!("column \"{name}\" of relation \"{}\" does not exist", self.view.name);
            Error::new(SqlState::UNDEFINED_COLUMN, text)
        })
    }

    fn stored(&self, name: &str, verb: &str) -> Result<String> {
        self.column(name)?.stored.clone().ok_or_else(|| {
            let text = format!("cannot {verb} column \"{name}\" of view \"{}\"", self.view.name);
            let detail = "View columns that are not columns of their base relation are not updatable.";
            Error::new(SqlState::FEATURE_NOT_SUPPORTED, text).detail(detail)
        })
    }

    /// An expression of the statement, over the table.
    fn over_table<T: syntax::walk::Tree>(&self, tree: &mut T) -> Result<()> {
        if self.is_whole {
            return Ok(());
        }
        let mut columns = Columns { shown: self };
        match visit_mut(tree, &mut columns) {
            ControlFlow::Break(error) => Err(error),
            ControlFlow::Continue(()) => Ok(()),
        }
    }

    fn returning(&self, items: &mut Option<Vec<SelectItem>>) -> Result<()> {
        let Some(given) = items else { return Ok(()) };
        let mut all = Vec::new();
        for mut item in std::mem::take(given) {
            match &mut item {
                SelectItem::Wildcard(_) => all.extend(self.columns.iter().map(|column| SelectItem::ExprWithAlias {
                    expr: column.expr.clone(),
                    alias: Ident::with_quote('"', &column.name),
                })),
                SelectItem::UnnamedExpr(Expr::Identifier(name)) if !self.is_whole => {
                    let alias = Ident::with_quote('"', fold(name));
                    let mut expr = Expr::Identifier(name.clone());
                    self.over_table(&mut expr)?;
                    all.push(SelectItem::ExprWithAlias { expr, alias });
                }
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
                    self.over_table(expr)?;
                    all.push(item);
                }
                _ => return Err(Error::unsupported("this form of RETURNING for a view")),
            }
        }
        *given = all;
        Ok(())
    }

    fn rows(&self, selection: &mut Option<Expr>) -> Result<()> {
        self.over_table(selection)?;
        let nested = |expr: Expr| Box::new(Expr::Nested(Box::new(expr)));
        *selection = match (self.condition.clone(), selection.take()) {
            (Some(own), Some(given)) if self.view.is_barrier => {
                let mut guarded = parsed_expr("CASE WHEN TRUE THEN TRUE END")?;
                if let Expr::Case { conditions, .. } = &mut guarded {
                    (conditions[0].condition, conditions[0].result) = (own, given);
                }
                Some(guarded)
            }
            (Some(own), Some(given)) => {
                Some(Expr::BinaryOp { left: nested(own), op: BinaryOperator::And, right: nested(given) })
            }
            (own, given) => own.or(given),
        };
        Ok(())
    }

    fn assignments(&self, assignments: &mut [Assignment]) -> Result<()> {
        let renamed = |name: &mut ObjectName| {
            let stored = self.stored(&object_name(name).1, "update")?;
            *name = ObjectName(vec![ObjectNamePart::Identifier(Ident::with_quote('"', stored))]);
            Ok::<_, Error>(())
        };
        for assignment in assignments {
            match &mut assignment.target {
                AssignmentTarget::ColumnName(name) => renamed(name)?,
                AssignmentTarget::Tuple(names) => names.iter_mut().try_for_each(renamed)?,
            }
            self.over_table(&mut assignment.value)?;
        }
        Ok(())
    }

    fn rewritten(&self, statement: &Statement) -> Result<Statement> {
        let mut statement = statement.clone();
        match &mut statement {
            Statement::Insert(insert) => {
                if insert.on.is_some() && !self.is_whole {
                    return Err(Error::unsupported("ON CONFLICT for a view that does not show its table as it is"));
                }
                let updates = |on: &OnInsert| {
                    matches!(on, OnInsert::OnConflict(OnConflict { action: OnConflictAction::DoUpdate(_), .. }))
                };
                // The row that it meets may be a hidden one.
                if self.view.is_barrier && insert.on.as_ref().is_some_and(updates) {
                    return Err(Error::unsupported("ON CONFLICT DO UPDATE for a view that is a security barrier"));
                }
                let width = match insert.source.as_deref().map(|source| &*source.body) {
                    Some(SetExpr::Values(values)) => values.rows.first().map_or(0, |row| row.content.len()),
                    _ => self.columns.len(),
                };
                let given = match insert.columns.is_empty() {
                    true => self.columns.iter().take(width).map(|column| column.name.clone()).collect(),
                    false => insert.columns.iter().map(|name| object_name(name).1).collect::<Vec<_>>(),
                };
                if insert.source.is_some() {
                    let stored = given.iter().map(|name| {
                        let stored = self.stored(name, "insert into")?;
                        Ok(ObjectName(vec![ObjectNamePart::Identifier(Ident::with_quote('"', stored))]))
                    });
                    insert.columns = stored.collect::<Result<_>>()?;
                }
                insert.table = TableObject::TableName(self.name());
                let alias = Ident::with_quote('"', &self.alias);
                insert.table_alias = Some(TableAliasWithoutColumns { explicit: true, alias });
                self.returning(&mut insert.returning)?;
            }
            Statement::Update(update) => {
                self.beside(update.from.is_some())?;
                self.assignments(&mut update.assignments)?;
                self.rows(&mut update.selection)?;
                self.returning(&mut update.returning)?;
                update.table = self.table()?;
            }
            Statement::Delete(delete) => {
                self.beside(delete.using.is_some())?;
                self.rows(&mut delete.selection)?;
                self.returning(&mut delete.returning)?;
                delete.from = FromTable::WithFromKeyword(vec![self.table()?]);
            }
            _ => return Err(Error::internal("only these write to a view")),
        }
        Ok(statement)
    }

    /// Names could be of another relation.
    fn beside(&self, has_others: bool) -> Result<()> {
        match has_others && !self.is_whole {
            true => Err(Error::unsupported("other relations beside a view that does not show its table as it is")),
            false => Ok(()),
        }
    }
}

/// Columns of the view's table get the alias that the table has in the statement.
struct Qualified<'a> {
    inner: String,
    alias: String,
    /// The name of each column in the view's query, and its name in the table.
    columns: &'a [(String, String)],
    /// There is nothing but columns of the row itself.
    simple: bool,
}

impl VisitorMut for Qualified<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.simple = false;
        ControlFlow::Break(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let of_table = |name: &Ident| {
            let column = self.columns.iter().find(|(visible, _)| *visible == fold(name));
            let name = column.map_or_else(|| name.clone(), |(_, stored)| Ident::with_quote('"', stored));
            Expr::CompoundIdentifier(vec![Ident::with_quote('"', &self.alias), name])
        };
        match expr {
            Expr::Identifier(name) => *expr = of_table(name),
            Expr::CompoundIdentifier(parts) if parts.len() == 2 && fold(&parts[0]) == self.inner => {
                *expr = of_table(&parts[1]);
            }
            Expr::Function(function) => {
                let name = object_name(&function.name).1;
                self.simple &= function.over.is_none() && is_of_single_rows(&name);
            }
            Expr::CompoundIdentifier(_) => self.simple = false,
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Columns of the view are replaced by what they stand for.
struct Columns<'a> {
    shown: &'a Shown<'a>,
}

impl VisitorMut for Columns<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        let text = "a sub-query in a change of a view that does not show its table as it is";
        ControlFlow::Break(Error::unsupported(text))
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        let name = match expr {
            Expr::Identifier(name) => fold(name),
            Expr::CompoundIdentifier(parts) if parts.len() == 2 && fold(&parts[0]) == self.shown.alias => {
                fold(&parts[1])
            }
            _ => return ControlFlow::Continue(()),
        };
        match self.shown.columns.iter().find(|column| column.name == name) {
            Some(column) => {
                *expr = match column.stored {
                    Some(_) => column.expr.clone(),
                    None => Expr::Nested(Box::new(column.expr.clone())),
                };
                ControlFlow::Continue(())
            }
            None => {
                let text = format!("column \"{name}\" does not exist");
                ControlFlow::Break(Error::new(SqlState::UNDEFINED_COLUMN, text))
            }
        }
    }
}
