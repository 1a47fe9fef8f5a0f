//! Queries. This file has their bodies, VALUES and limits. `select` has the clauses of a SELECT, with `from`, `functions`
//! (in FROM), `grouping` and `ordering`; `sets` has set operations, and `with` the named queries, with SEARCH and
//! CYCLE in `traversal`. `locks` has FOR UPDATE and FOR SHARE, and `equal_rows` serves TABLESAMPLE.
//! `stored_rows` gives whole rows the types under which a new table stores them.

mod added_column;
mod equal_rows;
mod from;
mod functions;
mod grouping;
mod locks;
mod ordering;
mod populated;
mod quoted_label;
mod returned;
mod select;
mod sets;
mod stored_rows;
mod traversal;
mod with;

use crate::scope::{Clause, Level, NamedColumn, Role};
use crate::{Binder, errors};
use proto::{Error, Result, SqlState};
use std::rc::Rc;
use syntax::ast::{self, SelectClause};
use tree::{Body, Column, Constant, Expr, FromEntry, FromItem, Query, Rows, Select};
use types::PgType;

pub use added_column::add_grouped_column;
pub(crate) use from::Item;
pub(crate) use locks::check_lockable;
pub use returned::are_fields;
pub use stored_rows::bind_to_store;
pub(crate) use with::{NamedQuery, in_order_of_use, mentions};

impl Binder<'_> {
    /// A query whose untyped result columns are text.
    pub(crate) fn query(&mut self, written: &ast::SelectStmt) -> Result<Query> {
        let query = self.open_query(written)?;
        self.closed(query)
    }

    pub(crate) fn closed(&mut self, mut query: Query) -> Result<Query> {
        if let Body::Select(select) = &mut query.body {
            for (output, column) in select.outputs.iter_mut().zip(&mut query.columns) {
                self.type_output(output)?;
                column.ty = output.column.ty.clone();
            }
        }
        let typed = |column: &Column| if column.ty == PgType::Unknown { PgType::Text } else { column.ty.clone() };
        let types = query.columns.iter().map(typed).collect::<Vec<_>>();
        self.with_types(query, &types)
    }

    /// A query whose untyped result columns wait for the other side of a set operation.
    pub(crate) fn open_query(&mut self, written: &ast::SelectStmt) -> Result<Query> {
        self.query_under(written.with.as_ref(), written)
    }

    /// As [`Binder::open_query`], with `with` in the place of the query's own.
    pub(crate) fn query_under(&mut self, with: Option<&ast::WithClause>, written: &ast::SelectStmt) -> Result<Query> {
        self.with_scope(with, |binder| {
            let mut query = binder.after_with(written)?;
            binder.add_locks(&mut query, &written.locks)?;
            binder.note_query(&query);
            Ok(query)
        })
    }

    fn after_with(&mut self, written: &ast::SelectStmt) -> Result<Query> {
        self.environment.catalog.check_interrupt()?;
        let keys = &written.order_by;
        if let SelectClause::Select(select) = &written.body {
            return self.in_level(Level::default(), |binder| {
                let query = binder.select(select, keys, written.with_ties)?;
                binder.limited(query, written)
            });
        }
        let mut query = self.body(&written.body)?;
        if keys.is_empty() && written.limit.is_none() && written.offset.is_none() {
            return Ok(query);
        }
        // The parser keeps the clauses within and after parentheses apart.
        let is_limited = query.limit.is_some() || query.offset.is_some();
        if is_limited || (!keys.is_empty() && (!query.order_by.is_empty() || matches!(query.body, Body::Select(_)))) {
            query = self.closed(query)?;
            return self.in_level(Level::default(), |binder| {
                let query = binder.sorted_anew(query, keys)?;
                binder.limited(query, written)
            });
        }
        self.in_level(Level::default(), |binder| {
            binder.sort_result(&mut query, keys)?;
            binder.limited(query, written)
        })
    }

    fn body(&mut self, written: &SelectClause) -> Result<Query> {
        match written {
            SelectClause::Select(select) => self.in_level(Level::default(), |binder| binder.select(select, &[], false)),
            SelectClause::Parenthesized(query) => self.open_query(query),
            SelectClause::SetOperation(operation) => self.set_operation(operation),
            SelectClause::Values(values) => {
                self.in_level(Level { clause: Clause::Values, ..Level::default() }, |binder| binder.values(values))
            }
        }
    }

    fn values(&mut self, written: &[Vec<ast::Expr>]) -> Result<Query> {
        let mut cells = Vec::new();
        for (at, row) in written.iter().enumerate() {
            self.environment.catalog.check_interrupt()?;
            let mut values = Vec::new();
            row.iter().try_for_each(|cell| self.add_field(cell, &mut values))?;
            if at == 0 {
                cells.resize(values.len(), Vec::new());
            }
            if values.len() != cells.len() {
                return Err(errors::syntax("VALUES lists must all be the same length"));
            }
            cells.iter_mut().zip(values).for_each(|(column, cell)| column.push(cell));
        }
        let (mut rows, mut columns) = (vec![Vec::new(); written.len()], Vec::new());
        for (cells, number) in cells.into_iter().zip(1..) {
            let (cells, ty) = self.unify("VALUES", cells)?;
            rows.iter_mut().zip(cells).for_each(|(row, cell)| row.push(cell));
            columns.push(self.new_column(format!("column{number}"), ty, Role::Output));
        }
        Ok(Query::new(Body::Values(rows), columns))
    }

    fn limited(&mut self, mut query: Query, written: &ast::SelectStmt) -> Result<Query> {
        query.offset = written.offset.as_ref().map(|offset| self.rows_count(Clause::Offset, offset)).transpose()?;
        query.limit = written.limit.as_ref().map(|limit| self.rows_count(Clause::Limit, limit)).transpose()?;
        query.with_ties = written.with_ties;
        if query.with_ties && query.order_by.is_empty() {
            return Err(errors::syntax("WITH TIES cannot be specified without ORDER BY clause"));
        }
        // Only the bare word is an error. A count that is computed as NULL means all rows.
        let is_null = |limit: &ast::Expr| matches!(limit.kind, ast::ExprKind::Const(ast::Const::Null));
        if query.with_ties && written.limit.as_ref().is_some_and(is_null) {
            let message = "row count cannot be null in FETCH FIRST ... WITH TIES clause";
            return Err(Error::new(SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, message));
        }
        self.unrepeatable_count += usize::from(query.limit.is_some() || query.offset.is_some());
        Ok(query)
    }

    fn rows_count(&mut self, clause: Clause, written: &ast::Expr) -> Result<Expr> {
        let count = self.in_clause(clause, |binder| binder.expression(written))?;
        if !self.roles_read([&count], self.depth()).is_empty() {
            let error = errors::bad_reference(format!("argument of {} must not contain variables", clause.name()));
            return Err(self.located(error, written));
        }
        match count.as_constant() {
            Some(Constant::Integer(count)) => Ok(Expr::integer(PgType::Int8, *count)),
            _ => self.argument_of(clause.name(), count, &PgType::Int8).map_err(|error| self.located(error, written)),
        }
    }

    /// A SELECT from `query`, whose outputs `compute` makes of its columns. They keep the names of those.
    pub(crate) fn over(
        &mut self,
        query: Query,
        compute: impl FnOnce(&mut Self, &[Column]) -> Result<Vec<Expr>>,
    ) -> Result<Query> {
        self.in_level(Level::default(), |binder| {
            let source = binder.derived(query);
            let values = compute(binder, &source.columns)?;
            let outputs = source.columns.iter().zip(values).map(|(column, value)| binder.computed(&column.name, value));
            let outputs = outputs.collect::<Vec<_>>();
            Ok(selection(Select { from: Some(FromItem::Source(Box::new(source))), outputs, ..Select::default() }))
        })
    }

    /// A query as the only source of the innermost level.
    pub(crate) fn derived(&mut self, query: Query) -> FromEntry {
        let columns = query.columns.iter().map(|column| self.new_column(&column.name, column.ty.clone(), Role::Input));
        let columns = columns.collect::<Vec<_>>();
        self.show_columns(&columns);
        FromEntry { name: "subquery".to_owned(), rows: Rows::Query(query), columns, presence: None }
    }

    fn show_columns(&mut self, columns: &[Column]) {
        let named = |column: &Column| Rc::new(NamedColumn::new(column.name.clone(), column.read()));
        self.level().namespace.columns = columns.iter().map(named).collect();
    }
}

/// The query that shows all outputs.
pub(crate) fn selection(select: Select) -> Query {
    let columns = select.outputs.iter().map(|output| output.column.clone()).collect();
    Query::new(Body::Select(Box::new(select)), columns)
}
