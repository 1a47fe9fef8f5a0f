//! Statements that write. `target` finds the table and notes the privileges that the statement takes; `assign` brings values to
//! their columns. `insert` with `conflict`, `change` and `merge` bind the statements, `set` their SET lists, and `returning`
//! what they show. `view` leads from a view to its table. `copy` has the condition of a COPY.
//! `with` splits a statement whose WITH writes into parts, and `locking` has SELECT … FOR UPDATE.
//! `current_of` finds the row of a cursor, and `drawn_numbers` the `currval` of a returned row.
//! `to_store` binds the statements of a body that the catalog keeps, and `from_store` completes them when they run.

mod assign;
mod change;
mod conflict;
mod copy;
mod current_of;
mod drawn_numbers;
mod from_store;
mod insert;
mod locking;
mod merge;
mod returning;
mod set;
mod target;
mod to_store;
mod view;
mod with;

pub use assign::is_default;
pub use copy::bind_copy_condition;
pub use locking::{BoundLocking, OverRows, RowsCount, bind_locking};
pub use set::bind_assignment;
pub use target::{Generation, Table, TableColumn, TableKey, Writable, column_positions};
pub use to_store::store_statement;
pub use view::View;
pub use with::{Part, bind_parts, writes_in_with};

use crate::scope::Level;
use crate::{Binder, BoundQuery, Environment, Origin, PassedColumns};
use proto::{Error, Result};
use syntax::ast::{self, Statement};
use tree::{Body, Query, RelationName, Volatility, Write};
use types::{Collation, PgType};

#[derive(Debug, Clone)]
pub struct BoundWrite {
    pub write: Write,
    /// The types of `$1 …`, for all of its queries.
    pub parameters: Vec<PgType>,
    /// One for each column of RETURNING.
    pub origins: Vec<Option<Origin>>,
    /// As [`BoundQuery::domains`], for RETURNING.
    pub domains: Vec<Option<tree::DomainRef>>,
    /// As [`BoundQuery::collations`], for RETURNING.
    pub collations: Vec<Option<Collation>>,
    pub passed: PassedColumns,
    /// As [`BoundQuery::reads_clock`].
    pub reads_clock: bool,
    /// As [`BoundQuery::reads_zone`].
    pub reads_zone: bool,
}

impl BoundWrite {
    /// A query that is made of the statement's parts, with its WITH and all its parameters.
    pub fn query(&self, query: Query) -> BoundQuery {
        let written = self.has_several_rows().then_some(self.write.target.table);
        BoundQuery { parameters: self.parameters.clone(), written, ..BoundQuery::of(query.under(&self.write.with)) }
    }

    /// Whether it may write more than one row.
    pub fn has_several_rows(&self) -> bool {
        let tree::Action::Insert(insert) = &self.write.action else { return true };
        match &insert.rows.body {
            tree::Body::Select(select) => select.from.is_some() || !select.sets.is_empty(),
            tree::Body::Values(rows) => rows.len() > 1,
            tree::Body::SetOperation(_) => true,
        }
    }
}

impl BoundQuery {
    /// A query without parameters that was built rather than bound.
    pub fn of(query: Query) -> BoundQuery {
        let origins = vec![None; query.columns.len()];
        BoundQuery {
            query,
            parameters: Vec::new(),
            origins,
            domains: Vec::new(),
            collations: Vec::new(),
            reads_clock: false,
            reads_zone: false,
            written: None,
        }
    }
}

/// `parameters` are the types that the client has declared.
///
/// # Errors
/// What PostgreSQL reports when it analyzes the statement.
pub fn bind_write(
    statement: &Statement,
    parameters: &[Option<PgType>],
    environment: &Environment,
) -> Result<BoundWrite> {
    let mut binder = Binder::new(environment, parameters);
    let write = match binder.stored_parts()?.and_then(|mut parts| parts.pop()) {
        Some(with::Unfinished::Write(stored)) => *stored,
        _ => binder.write(statement.with(), statement)?,
    };
    binder.finish_write(write, parameters.len())
}

impl Binder<'_> {
    /// `statement` is an INSERT, UPDATE, DELETE or MERGE. Each is bound in a level of its own, whose names are at first none.
    pub(crate) fn write(&mut self, with: Option<&ast::WithClause>, statement: &Statement) -> Result<Write> {
        let mut write = None;
        let named = self.with_scope(with, |binder| {
            write = Some(binder.in_level(Level::default(), |binder| match statement {
                Statement::Insert(insert) => binder.insert(insert),
                Statement::Update(update) => binder.update(update),
                Statement::Delete(delete) => binder.delete(delete),
                Statement::Merge(merge) => binder.merge_into(merge),
                _ => Err(Error::internal("the statement does not write")),
            })?);
            Ok(Query::new(Body::Values(Vec::new()), Vec::new()))
        })?;
        checked(Write { with: named.with, ..write.expect("the closure has succeeded") })
    }

    /// `announced_count` is how many parameters the client has announced.
    pub(crate) fn finish_write(&mut self, mut write: Write, announced_count: usize) -> Result<BoundWrite> {
        self.collate_write(&mut write)?;
        let origin = |column: &tree::Column| {
            let mut origin = self.facts(column.id).origin.clone()?;
            if let Some((name @ RelationName::Target(_), _)) = &mut origin.stored {
                *name = RelationName::CHANGED;
            }
            Some(origin)
        };
        let origins = write.returning.iter().flat_map(|returning| &returning.query.columns).map(origin).collect();
        let parameters = self.parameter_types(announced_count)?;
        Ok(BoundWrite {
            domains: write.returning.iter().flat_map(|returning| self.domains_of_columns(&returning.query)).collect(),
            collations: write.returning.iter().flat_map(|own| self.collations_of_columns(&own.query.columns)).collect(),
            passed: self.trace.as_ref().map(|trace| trace.borrow_mut().passed_columns(&write)).unwrap_or_default(),
            write,
            parameters,
            origins,
            reads_clock: self.reads_clock,
            reads_zone: self.reads_zone,
        })
    }
}

/// # Errors
/// `0A000` if RETURNING reads a volatile query of the WITH, which would run once more for it.
fn checked(write: Write) -> Result<Write> {
    let Some(returning) = &write.returning else { return Ok(write) };
    let read = returning.query.clone().under(&write.with).with;
    if read.iter().flat_map(|cte| cte.query.expressions()).any(|expr| expr.volatility() == Volatility::Volatile) {
        return Err(Error::unsupported("a sub-query in RETURNING that reads a volatile WITH query")
            .hint("Store the rows of the WITH query in a temporary table first."));
    }
    Ok(write)
}
