//! Names in a query, resolved as PostgreSQL resolves them, before DataFusion plans it. Works on the syntax tree: each
//! column gets the relation it belongs to, `*` its columns, a key of ORDER BY or GROUP BY the column it means.
//!
//! A statement passes [`bind`], then `semantics::rewrite`. `from` finds out what a FROM shows, `select` what the clauses
//! of a SELECT mean by a name, `expression` what stands in them, `documents` its rows as JSON, `windows` what OVER does, `aggregates` tells calls over
//! sub-queries apart, `dependent` says which columns a primary key in GROUP BY brings along; `with` looks after queries
//! named by WITH, `sets` after EXCEPT ALL and INTERSECT ALL, `limits` after FETCH.
//!
//! It is not a type checker, and it reports no unknown names: what it does not know stays as it is, and the planner says
//! so.
//!
//! Invariants
//! - No two columns of one relation have the same name for the planner. A number that clients never see tells them apart
//!   (`semantics::numbered_name`).
//! - A name from an outer query cannot be taken for one of an inner query.

mod aggregates;
mod dependent;
mod documents;
mod expression;
mod from;
mod limits;
mod scope;
mod select;
mod sets;
#[cfg(test)]
mod tests;
mod windows;
mod with;

use crate::semantics::numbered_name;
use proto::{Error, Result};
use scope::{Around, Column, Columns, folded, relation_name};
use sqlparser::ast::{
    Expr, ObjectName, OrderBy, OrderByKind, Query, Select, SelectItem, SetExpr, Statement, Value, ValueWithSpan,
    Visitor,
};
use std::cell::Cell;
use std::collections::HashSet;
use std::ops::ControlFlow;
use syntax::walk;

/// What is known of stored relations.
pub trait StoredRelations {
    /// The names of a relation's columns in their order; `None` when nobody knows it.
    fn columns(&self, schema: Option<&str>, relation: &str) -> Option<Vec<String>>;

    /// The columns of a table's primary key; none without one.
    fn primary_key(&self, _schema: Option<&str>, _relation: &str) -> Vec<String> {
        Vec::new()
    }
}

/// Resolves the names of a query in place.
///
/// # Errors
/// Ambiguous names, and what PostgreSQL refuses of USING, WITH RECURSIVE and aliases; `0A000` for what cannot be planned
/// with PostgreSQL's meaning.
pub fn bind(statement: &mut Statement, relations: &dyn StoredRelations) -> Result<()> {
    let Statement::Query(query) = statement else { return Ok(()) };
    let mut names = ColumnNames { relations, queries_count: 0, names: HashSet::new(), named: HashSet::new() };
    let _ = walk::visit(query, &mut names);
    // Without a sub-query, no name can be taken for one of another query.
    let names = if names.queries_count > 1 { names.names } else { HashSet::new() };
    let binder = Binder { relations, column_names: names, next: Cell::new(0) };
    binder.query(query, &Around::default()).map(|_| ())
}

struct Binder<'a> {
    relations: &'a dyn StoredRelations,
    /// Names that columns have anywhere in the statement.
    column_names: HashSet<String>,
    next: Cell<usize>,
}

impl Binder<'_> {
    /// The output columns of a query.
    fn query(&self, query: &mut Query, around: &Around) -> Result<Columns> {
        let named;
        let around = match &mut query.with {
            Some(with) => {
                named = self.with(with, around)?;
                &named
            }
            None => around,
        };
        let columns = match query.body.as_mut() {
            SetExpr::Select(select) => self.select(select, query.order_by.as_mut(), around)?,
            body => {
                let columns = self.body(body, around)?;
                if let Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) = &mut query.order_by {
                    keys.iter_mut().try_for_each(|key| by_position(&mut key.expr, &columns))?;
                }
                columns
            }
        };
        limits::fetch(query)?;
        if let Some(with) = &mut query.with {
            with::compute_once(with, around);
        }
        Ok(columns)
    }

    fn body(&self, body: &mut SetExpr, around: &Around) -> Result<Columns> {
        match body {
            SetExpr::Select(select) => self.select(select, None, around),
            SetExpr::Query(query) => self.query(query, around),
            SetExpr::SetOperation { left, right, .. } => {
                let columns = self.body(left, around)?;
                self.body(right, around)?;
                sets::count_equal_rows(body, columns.as_deref())?;
                Ok(columns)
            }
            SetExpr::Values(values) => {
                for value in values.rows.iter_mut().flat_map(|row| row.content.iter_mut()) {
                    self.expression(value, around)?;
                }
                let width = values.rows.first().map_or(0, |row| row.content.len());
                Ok(Some((1..=width).map(|number| Column::of(format!("column{number}"))).collect()))
            }
            _ => Ok(None),
        }
    }

    /// A name that nothing else in the statement has.
    fn unique(&self, name: &str) -> String {
        self.next.set(self.next.get() + 1);
        numbered_name(name, self.next.get())
    }

    fn is_column(&self, name: &str) -> bool {
        self.column_names.contains(name)
    }
}

/// Behind a set operation ORDER BY can name its output columns only.
fn by_position(key: &mut Expr, columns: &Columns) -> Result<()> {
    let (Expr::Identifier(name), Some(columns)) = (&*key, columns) else { return Ok(()) };
    let name = folded(name);
    let mut found = columns.iter().enumerate().filter(|(_, column)| column.name == name);
    match (found.next(), found.next()) {
        (Some(_), Some(_)) => Err(scope::ambiguous(&name)),
        (Some((at, _)), None) => {
            *key = Expr::Value(ValueWithSpan::from(Value::Number((at + 1).to_string(), false)));
            Ok(())
        }
        (None, _) => Ok(()),
    }
}

/// A query of our own, as a frame for parts of the statement.
fn parsed(sql: &str) -> Result<Query> {
    let parser = syntax::parser(sql);
    let query = parser.and_then(|mut parser| parser.parse_query());
    query.map(|query| *query).map_err(|error| Error::internal(error.to_string()))
}

/// All names of columns in a statement, and how many queries it has.
struct ColumnNames<'a> {
    relations: &'a dyn StoredRelations,
    queries_count: usize,
    names: HashSet<String>,
    /// By WITH: no stored relations are meant.
    named: HashSet<String>,
}

impl Visitor for ColumnNames<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        self.queries_count += 1;
        let named = query.with.iter().flat_map(|with| &with.cte_tables).map(|cte| folded(&cte.alias.name));
        self.named.extend(named);
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        let aliases = select.projection.iter().filter_map(|item| match item {
            SelectItem::ExprWithAlias { alias, .. } => Some(folded(alias)),
            _ => None,
        });
        self.names.extend(aliases);
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, relation: &ObjectName) -> ControlFlow<()> {
        if let Some((schema, name)) = relation_name(relation)
            && (schema.is_some() || !self.named.contains(&name))
        {
            self.names.extend(self.relations.columns(schema.as_deref(), &name).unwrap_or_default());
        }
        ControlFlow::Continue(())
    }
}
