//! Gives SQL its meaning: from a syntax tree to the typed tree of the `tree` crate, by PostgreSQL's rules.
//!
//! The life of a SELECT:
//! 1. `query` binds its WITH, opens a level of the `scope`, and has `query::from` fill that with the names of the FROM.
//! 2. `expr` binds each clause. A name becomes a column, and a function or operator is chosen from `tree::signatures`.
//!    `coerce` inserts the casts, reads each untyped literal, and gives each parameter its type.
//! 3. Aggregates, window functions and set-returning functions become columns of the level that they belong to.
//! 4. `query::grouping` replaces grouped expressions by their keys, and refuses the columns that are left.
//! 5. `collation` adds sort keys wherever texts are ordered otherwise than by their bytes.
//!
//! Before a query is lowered, `routines` puts the bodies of users' functions in the places of their calls, and `locking` adds the calls
//! that lock rows.
//!
//! It knows no session, no transaction and no DataFusion. It looks relations and types up in a [`Catalog`], and `visibility`
//! keeps users' objects out of the product's own SQL.
//!
//! Invariants
//! - The syntax tree is only read.
//! - A mistake gets PostgreSQL's code and message. What PostgreSQL accepts and we do not is `0A000`.

mod catalog;
mod coerce;
mod collation;
mod definition;
mod domains;
mod errors;
mod expr;
mod extensions;
mod folded_names;
mod locking;
mod names;
mod objects;
mod policies;
mod query;
mod routines;
mod scope;
mod stored;
mod system_columns;
mod type_names;
mod unsupported;
mod validation;
mod variables;
mod visibility;
mod whole_rows;
mod write;

use proto::Result;
use scope::{ColumnFacts, Level};
use std::collections::{HashMap, HashSet};
use syntax::ast;
use tree::{ColumnRef, DomainRef, Expr, Query, RelationName};
use types::{Collation, PgType, TimeContext};

pub use catalog::{Catalog, Domain, DomainTrace, PassedColumns, Relation, RelationColumn};
pub use collation::{bind_collation, bind_collation_of};
pub use definition::{DefinedTable, Definition, bind_definition};
pub use domains::{bind_domain_check, constrain, relation_domains, unconstrained};
pub use locking::{with_addresses, with_lock_calls};
pub use policies::bind_policies;
pub use query::{add_grouped_column, are_fields, bind_to_store};
pub use routines::{
    FoundSupport, Routine, RoutineBody, RoutineKind, RoutineParameter, bind_body, bind_call_with, bind_default,
    bind_procedure_call, check_initial, find_support, inline, inline_expression, with_user_cast,
};
pub use stored::{bind_stored, store_query};
pub use type_names::{builtin_type, user_type_name};
pub use unsupported::{is_missing, no_type};
pub use validation::{Violation, are_comparable, as_key, bind_value, bind_violation};
pub use variables::{Conflict, Domains, Meaning, Variable, Variables};
pub use visibility::Visibility;
pub use write::*;

/// What a statement's meaning depends on, besides its text.
#[derive(Clone, Copy)]
pub struct Environment<'a> {
    pub catalog: &'a dyn Catalog,
    /// How constants about time are read.
    pub time: TimeContext,
    pub database: &'a str,
    pub variables: &'a Variables,
    pub visibility: Visibility,
}

#[derive(Debug, Clone)]
pub struct BoundQuery {
    pub query: Query,
    /// The types of `$1 …`.
    pub parameters: Vec<PgType>,
    /// One for each column of the result; `None` where it is computed.
    pub origins: Vec<Option<Origin>>,
    /// Those of the columns of the result. Missing entries mean none.
    pub domains: Vec<Option<DomainRef>>,
    /// As `domains`. `None` is the default collation.
    pub collations: Vec<Option<Collation>>,
    /// A constant was `'now'`, `'today'` or the like.
    pub reads_clock: bool,
    /// A constant was about time, so it might be read differently in another zone or style.
    pub reads_zone: bool,
    /// The table of which its statement writes several rows.
    pub written: Option<proto::TableId>,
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
pub fn bind_query(
    query: &ast::SelectStmt,
    parameters: &[Option<PgType>],
    environment: &Environment,
) -> Result<BoundQuery> {
    let mut binder = Binder::new(environment, parameters);
    let query = binder.outermost_query(query)?;
    let query = binder.closed(query)?;
    binder.finish(query, parameters.len())
}

/// An expression outside any query, such as one of PL/pgSQL, as the query that selects it. With a `target`, it is converted as
/// PL/pgSQL assigns a value.
///
/// # Errors
/// As [`bind_query`].
pub fn bind_expression(expr: &ast::Expr, target: Option<&PgType>, environment: &Environment) -> Result<BoundQuery> {
    let mut binder = Binder::new(environment, &[]);
    let query = binder.selected(expr, |binder, value| match target {
        Some(ty) => binder.assign_through_text(value, ty),
        None => binder.typed(value),
    })?;
    binder.finish(query, 0)
}

/// The built-in or user-defined type of this name. For a domain it is the base type, with the domain to which the caller must
/// [`constrain`] the values.
///
/// # Errors
/// `42704` if there is none.
pub fn bind_type(written: &ast::TypeName, environment: &Environment) -> Result<(PgType, Option<DomainRef>)> {
    Binder::new(environment, &[]).declared_type(written)
}

impl Environment<'_> {
    /// The type of a parameter, with the labels that its enum has now.
    pub fn renewed(&self, mut ty: PgType) -> PgType {
        stored::refresh(&mut ty, self.catalog);
        ty
    }
}

impl BoundQuery {
    /// Its one expression, if it has no other clause and needs no query to compute that.
    pub fn as_expression(&self) -> Option<&Expr> {
        let tree::Body::Select(select) = &self.query.body else { return None };
        let [output] = &select.outputs[..] else { return None };
        let mut is_plain = self.query.expressions().len() == 1 && select.from.is_none() && select.grouping.is_none();
        is_plain &= select.windows.is_empty() && select.sets.is_empty();
        output.value.visit(&mut |part| is_plain &= !matches!(part.kind, tree::ExprKind::Subquery(_)));
        is_plain.then_some(&output.value)
    }
}

/// The state of binding one statement.
struct Binder<'a> {
    environment: &'a Environment<'a>,
    /// The queries that are being bound, the innermost last.
    levels: Vec<Level>,
    /// The queries of WITH that are visible, the innermost last.
    ctes: Vec<query::NamedQuery>,
    ctes_count: u32,
    trace: Option<std::cell::RefCell<Box<dyn DomainTrace + 'a>>>,
    collations: collation::Collations,
    /// By [`ColumnRef`].
    columns: Vec<ColumnFacts>,
    /// The presence columns that some whole row reads.
    presences: HashSet<ColumnRef>,
    /// Of each table in a FROM that is not complete yet, by its presence column.
    ctids: HashMap<ColumnRef, system_columns::ScannedColumns>,
    parameters: Vec<Option<PgType>>,
    mentioned_parameters: HashSet<usize>,
    /// How many constructs so far might give other rows when they are run again.
    unrepeatable_count: usize,
    /// The literal that could not be read, so that the error can point to it.
    unreadable_literal: Option<String>,
    user_casts: std::cell::OnceCell<routines::UserCasts>,
    reads_clock: bool,
    reads_zone: bool,
}

impl<'a> Binder<'a> {
    fn new(environment: &'a Environment<'a>, parameters: &[Option<PgType>]) -> Binder<'a> {
        let declared =
            |ty: &Option<PgType>| ty.clone().filter(|ty| *ty != PgType::Unknown).map(|ty| environment.renewed(ty));
        let variables = environment.variables.all.iter().map(|variable| Some(variable.ty.clone()));
        let mut trace = environment.catalog.domain_trace();
        trace.iter_mut().for_each(|trace| trace.note_parameters(&environment.variables.domains));
        Binder {
            environment,
            levels: Vec::new(),
            ctes: Vec::new(),
            ctes_count: 0,
            trace: trace.map(std::cell::RefCell::new),
            collations: collation::Collations::new(environment.variables),
            columns: Vec::new(),
            presences: HashSet::new(),
            ctids: HashMap::new(),
            parameters: variables
                .chain(parameters.iter().skip(environment.variables.all.len()).map(declared))
                .collect(),
            mentioned_parameters: HashSet::new(),
            unrepeatable_count: 0,
            unreadable_literal: None,
            user_casts: std::cell::OnceCell::new(),
            reads_clock: false,
            reads_zone: false,
        }
    }

    /// `announced_count` is how many parameters the client has announced.
    fn finish(&mut self, mut query: Query, announced_count: usize) -> Result<BoundQuery> {
        self.collate_query(&mut query)?;
        let origins = query.columns.iter().map(|column| self.facts(column.id).origin.clone()).collect();
        let parameters = self.parameter_types(announced_count)?;
        let Binder { reads_clock, reads_zone, .. } = *self;
        Ok(BoundQuery {
            domains: self.domains_of_columns(&query),
            collations: self.collations_of_columns(&query.columns),
            query,
            parameters,
            origins,
            reads_clock,
            reads_zone,
            written: None,
        })
    }

    /// A parameter that was announced without a type and is never used is text. So is one whose uses ask for no type.
    fn parameter_types(&self, announced_count: usize) -> Result<Vec<PgType>> {
        let ty = |(at, ty): (usize, &Option<PgType>)| match ty {
            Some(ty) => Ok(ty.clone()),
            None if at < announced_count || self.mentioned_parameters.contains(&at) => Ok(PgType::Text),
            None => Err(errors::indeterminate(format!("could not determine data type of parameter ${}", at + 1))),
        };
        self.parameters.iter().enumerate().map(ty).collect()
    }
}
