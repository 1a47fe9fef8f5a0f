//! Queries. This file has their bodies, VALUES and limits. `select` has the clauses of a SELECT, with `from`, `functions`
//! (in FROM), `grouping` and `ordering`; `sets` has set operations, and `with` the named queries, with SEARCH and
//! CYCLE in `traversal`. `locks` has FOR UPDATE and FOR SHARE.

mod added_column;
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
mod traversal;
mod with;

use crate::scope::{Clause, Level, NamedColumn, Role};
use crate::{Binder, errors};
use proto::{Error, Result, SqlState};
use sqlparser::ast::{self, LimitClause, OrderByKind, SetExpr};
use std::rc::Rc;
use tree::{Body, Column, Constant, Expr, FromItem, Query, Rows, Select, Source};
use types::PgType;

pub use added_column::add_grouped_column;
pub(crate) use from::Item;
pub(crate) use locks::{row_locks, unlockable};
pub(crate) use with::{NamedQuery, mentions};

impl Binder<'_> {
    /// A query whose untyped result columns are text.
    pub(crate) fn query(&mut self, written: &ast::Query) -> Result<Query> {
        let query = self.open_query(written)?;
        self.closed(query)
    }

    fn closed(&mut self, mut query: Query) -> Result<Query> {
        if let Body::Select(select) = &mut query.body {
            for (output, column) in select.outputs.iter_mut().zip(&mut query.columns) {
                self.settle_output(output)?;
                column.ty = output.column.ty.clone();
            }
        }
        let typed = |column: &Column| if column.ty == PgType::Unknown { PgType::Text } else { column.ty.clone() };
        let types = query.columns.iter().map(typed).collect::<Vec<_>>();
        self.with_types(query, &types)
    }

    /// A query whose untyped result columns wait for the other side of a set operation.
    pub(crate) fn open_query(&mut self, written: &ast::Query) -> Result<Query> {
        self.with_scope(written.with.as_ref(), |binder| {
            let mut query = binder.after_with(written)?;
            binder.add_locks(&mut query, &written.locks);
            Ok(query)
        })
    }

    fn after_with(&mut self, written: &ast::Query) -> Result<Query> {
        self.environment.catalog.check_interrupt()?;
        let keys = match written.order_by.as_ref().map(|order| &order.kind) {
            None => &[][..],
            Some(OrderByKind::Expressions(keys)) => keys,
            Some(OrderByKind::All(_)) => return Err(errors::syntax("syntax error at or near \"ALL\"")),
        };
        if let SetExpr::Select(select) = written.body.as_ref() {
            return self.in_level(Level::default(), |binder| {
                let query = binder.select(select, keys)?;
                binder.limited(query, written)
            });
        }
        let mut query = self.body(&written.body)?;
        if keys.is_empty() && written.limit_clause.is_none() && written.fetch.is_none() {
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

    fn body(&mut self, written: &SetExpr) -> Result<Query> {
        match written {
            SetExpr::Select(select) => self.in_level(Level::default(), |binder| binder.select(select, &[])),
            SetExpr::Query(query) => self.open_query(query),
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                self.set_operation(left, *op, *set_quantifier, right)
            }
            SetExpr::Values(values) => {
                self.in_level(Level { clause: Clause::Values, ..Level::default() }, |binder| binder.values(values))
            }
            SetExpr::Table(_) => {
                Err(Error::unsupported("TABLE in this place").hint("Write SELECT * FROM instead of TABLE."))
            }
            SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_) => {
                Err(errors::not_allowed("WITH clause containing a data-modifying statement must be at the top level")
                    .hint("Move the write into the WITH at the start of the statement."))
            }
        }
    }

    fn values(&mut self, written: &ast::Values) -> Result<Query> {
        let mut cells = Vec::new();
        for (at, row) in written.rows.iter().enumerate() {
            self.environment.catalog.check_interrupt()?;
            let mut values = Vec::new();
            row.content.iter().try_for_each(|cell| self.add_field(cell, &mut values))?;
            if at == 0 {
                cells.resize(values.len(), Vec::new());
            }
            if values.len() != cells.len() {
                return Err(errors::syntax("VALUES lists must all be the same length"));
            }
            cells.iter_mut().zip(values).for_each(|(column, cell)| column.push(cell));
        }
        let (mut rows, mut columns) = (vec![Vec::new(); written.rows.len()], Vec::new());
        for (cells, number) in cells.into_iter().zip(1..) {
            let (cells, ty) = self.unify("VALUES", cells)?;
            rows.iter_mut().zip(cells).for_each(|(row, cell)| row.push(cell));
            columns.push(self.new_column(format!("column{number}"), ty, Role::Output));
        }
        Ok(Query::new(Body::Values(rows), columns))
    }

    fn limited(&mut self, mut query: Query, written: &ast::Query) -> Result<Query> {
        let (limit, offset) = match &written.limit_clause {
            None => (None, None),
            Some(LimitClause::LimitOffset { limit, offset, limit_by }) if limit_by.is_empty() => {
                (limit.as_ref(), offset.as_ref().map(|offset| &offset.value))
            }
            Some(LimitClause::LimitOffset { .. }) => return Err(errors::syntax("syntax error at or near \"BY\"")),
            Some(LimitClause::OffsetCommaLimit { offset, limit }) => (Some(limit), Some(offset)),
        };
        query.offset = offset.map(|offset| self.rows_count(Clause::Offset, offset)).transpose()?;
        query.limit = match (limit, &written.fetch) {
            (Some(_), Some(_)) => return Err(errors::syntax("multiple LIMIT clauses not allowed")),
            (None, Some(ast::Fetch { percent: true, .. })) => {
                return Err(Error::unsupported("FETCH FIRST with PERCENT")
                    .hint("Compute the number of rows in a subquery: LIMIT (SELECT count(*) / 10 FROM …)."));
            }
            (None, Some(ast::Fetch { quantity: None, .. })) => Some(Expr::integer(PgType::Int8, 1)),
            (Some(limit), None) | (None, Some(ast::Fetch { quantity: Some(limit), .. })) => {
                Some(self.rows_count(Clause::Limit, limit)?)
            }
            (None, None) => None,
        };
        query.with_ties = written.fetch.as_ref().is_some_and(|fetch| fetch.with_ties);
        if query.with_ties && query.order_by.is_empty() {
            return Err(errors::syntax("WITH TIES cannot be specified without ORDER BY clause"));
        }
        if query.with_ties && query.limit.as_ref().and_then(Expr::as_constant) == Some(&Constant::Null) {
            let message = "row count cannot be null in FETCH FIRST ... WITH TIES clause";
            return Err(Error::new(SqlState::new("2201W"), message));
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
    pub(crate) fn derived(&mut self, query: Query) -> Source {
        let columns = query.columns.iter().map(|column| self.new_column(&column.name, column.ty.clone(), Role::Input));
        let columns = columns.collect::<Vec<_>>();
        self.show_columns(&columns);
        Source { name: "subquery".to_owned(), rows: Rows::Query(query), columns, presence: None }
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
