//! Gives SQL its meaning: from a syntax tree to the typed tree of the `tree` crate, by PostgreSQL's rules.
//!
//! The life of a SELECT:
//! 1. `query` binds its WITH, opens a level of the `scope`, and has `query::from` fill that with the names of the FROM.
//! 2. `expr` binds each clause. A name becomes a column, and a function or operator is chosen from `tree::signatures`.
//!    `coerce` inserts the casts, reads each untyped literal, and gives each parameter its type.
//! 3. Aggregates, window functions and set-returning functions become columns of the level that they belong to.
//! 4. `query::grouping` replaces grouped expressions by their keys, and refuses the columns that are left.
//!
//! It knows no session, no transaction and no DataFusion. It looks relations and types up in a [`Catalog`].
//!
//! Invariants
//! - The syntax tree is only read.
//! - A mistake gets PostgreSQL's code and message. What PostgreSQL accepts and we do not is `0A000`.

mod coerce;
mod errors;
mod expr;
mod names;
mod query;
mod scope;
#[cfg(test)]
mod tests;
mod type_names;

use proto::{Error, Result};
use scope::{ColumnFacts, Level};
use sqlparser::ast;
use std::collections::HashSet;
use tree::{ColumnRef, Query, RelationName};
use types::{PgType, TimeContext};

pub use expr::{ARGUMENT, returns_rows};
pub use type_names::{builtin_type, interval_type};

/// What the binder asks about stored objects.
pub trait Catalog {
    /// # Errors
    /// When the relation exists and cannot be read.
    fn relation(&self, name: &RelationName) -> Result<Option<Relation>>;

    /// A user-defined type. It is asked for before the built-in ones.
    fn user_type(&self, schema: Option<&str>, name: &str) -> Option<PgType>;

    /// # Errors
    /// When the statement is no longer wanted.
    fn check_interrupt(&self) -> Result<()> {
        Ok(())
    }
}

/// A table or a view.
#[derive(Debug, Clone)]
pub struct Relation {
    /// Where it was found, if that is known.
    pub schema: Option<String>,
    pub columns: Vec<RelationColumn>,
    /// Positions in `columns`.
    pub primary_key: Vec<usize>,
}

#[derive(Debug, Clone)]
pub struct RelationColumn {
    pub name: String,
    pub ty: PgType,
    /// It can be named, but is not part of `*` or of the whole row.
    pub hidden: bool,
    /// The name that qualifies it, if that is not its relation's; empty for none.
    pub relation: Option<String>,
}

/// What a statement's meaning depends on, besides its text.
pub struct Environment<'a> {
    pub catalog: &'a dyn Catalog,
    /// How constants about time are read.
    pub time: TimeContext,
    pub database: &'a str,
}

#[derive(Debug, Clone)]
pub struct BoundQuery {
    pub query: Query,
    /// The types of `$1 …`.
    pub parameters: Vec<PgType>,
    /// One for each column of the result; `None` where it is computed.
    pub origins: Vec<Option<Origin>>,
    pub warnings: Vec<Error>,
    /// A constant was `'now'`, `'today'` or the like.
    pub reads_clock: bool,
    /// A constant was about time, so it might be read differently in another zone or style.
    pub reads_zone: bool,
}

/// Where a column that is passed through unchanged comes from.
#[derive(Debug, Clone, PartialEq)]
pub struct Origin {
    /// The name that its relation has in the FROM.
    pub source: String,
    /// The stored relation, and the column's position in it.
    pub stored: Option<(RelationName, usize)>,
}

/// `parameters` are the types that the client has declared.
///
/// # Errors
/// What PostgreSQL reports when it analyzes a query.
pub fn bind_query(query: &ast::Query, parameters: &[Option<PgType>], environment: &Environment) -> Result<BoundQuery> {
    let mut binder = Binder::new(environment, parameters);
    let query = binder.query(query)?;
    let origins = query.columns.iter().map(|column| binder.facts(column.id).origin.clone()).collect();
    let parameters = binder.parameter_types(parameters.len())?;
    let Binder { warnings, reads_clock, reads_zone, .. } = binder;
    Ok(BoundQuery { query, parameters, origins, warnings, reads_clock, reads_zone })
}

/// The state of binding one statement.
struct Binder<'a> {
    environment: &'a Environment<'a>,
    /// The queries that are being bound, the innermost last.
    levels: Vec<Level>,
    /// The queries of WITH that are visible, the innermost last.
    ctes: Vec<query::NamedQuery>,
    ctes_count: u32,
    /// By [`ColumnRef`].
    columns: Vec<ColumnFacts>,
    /// The presence columns that some whole row reads.
    presences: HashSet<ColumnRef>,
    parameters: Vec<Option<PgType>>,
    /// How many constructs so far might give other rows when they are run again.
    unrepeatable_count: usize,
    /// The literal that could not be read, so that the error can point to it.
    unreadable_literal: Option<String>,
    warnings: Vec<Error>,
    reads_clock: bool,
    reads_zone: bool,
}

impl<'a> Binder<'a> {
    fn new(environment: &'a Environment<'a>, parameters: &[Option<PgType>]) -> Binder<'a> {
        let declared = |ty: &Option<PgType>| ty.clone().filter(|ty| *ty != PgType::Unknown);
        Binder {
            environment,
            levels: Vec::new(),
            ctes: Vec::new(),
            ctes_count: 0,
            columns: Vec::new(),
            presences: HashSet::new(),
            parameters: parameters.iter().map(declared).collect(),
            unrepeatable_count: 0,
            unreadable_literal: None,
            warnings: Vec::new(),
            reads_clock: false,
            reads_zone: false,
        }
    }

    /// A parameter that was announced without a type and is never used is text.
    fn parameter_types(&self, announced_count: usize) -> Result<Vec<PgType>> {
        let ty = |(at, ty): (usize, &Option<PgType>)| match ty {
            Some(ty) => Ok(ty.clone()),
            None if at < announced_count => Ok(PgType::Text),
            None => Err(errors::indeterminate(format!("could not determine data type of parameter ${}", at + 1))),
        };
        self.parameters.iter().enumerate().map(ty).collect()
    }
}
