//! Users' functions and procedures. A call is bound by what the routine declares (`calls`), and that is what a definition
//! stores. Before a statement is lowered, `inline` looks at the routines as they are then, and `template` at their bodies.
//! In the `call_places`, no body becomes a sub-query.
//! A body with a role or a search path of its own is bound `inside` its routine, and gets a `seal` if that role may read more.
//!
//! Users' `operators` and `casts` become calls of their `support` functions. An aggregate is compiled into a `fold` when it is inlined,
//! and an operator or a cast that applies to the `elements` of an array into a program.

mod call_places;
mod calls;
mod casts;
mod elements;
mod flatten;
mod fold;
mod inline;
mod inside;
mod operators;
mod result_domain;
mod seal;
mod substitute;
mod support;
mod template;

use crate::{Binder, BoundQuery, Domains, Environment, Meaning, Variable, Variables};
use proto::Result;
use std::sync::Arc;
use syntax::ast;
use tree::derived::Derived;
use tree::signatures::{Overload, instantiate};
use tree::{Expr, Program, Stored, StoredBody, Volatility};
use types::{Collation, DomainRef, PgType};

pub use calls::{bind_call_with, bind_default, bind_procedure_call};
pub(crate) use casts::UserCasts;
pub use casts::with_user_cast;
pub use inline::{inline, inline_expression};
pub(crate) use substitute::Ids;
pub use support::{FoundSupport, check_initial, find_support};

/// Everything about a routine that a plan may depend on.
#[derive(Debug, Clone, PartialEq)]
pub struct Routine {
    pub oid: u32,
    pub name: String,
    pub kind: RoutineKind,
    pub parameters: Vec<RoutineParameter>,
    /// The last parameter is an array of any number of arguments.
    pub is_variadic: bool,
    /// The type of a value that it returns.
    pub result: PgType,
    /// The named columns of the result, if it has such.
    pub columns: Vec<(String, PgType)>,
    /// For each column of the result, named or not: its domain. Missing entries mean none.
    pub column_domains: Vec<Option<DomainRef>>,
    /// For each column of the result, named or not: the dimensions of a polymorphic array, if the body tells them.
    pub dimensions: Vec<Option<usize>>,
    pub returns_set: bool,
    pub volatility: Volatility,
    pub strict: bool,
    /// Its polymorphic types are replaced by those of one call.
    pub is_instance: bool,
    /// That of the arguments of one call, which its parameters and variables take.
    pub collation: Option<Collation>,
    /// It was found through the search path, in a schema before `pg_catalog`.
    pub precedes_builtins: bool,
    /// It has a role or settings of its own.
    pub has_environment: bool,
    /// The text of its body.
    pub source: String,
    /// Its body, if that was bound when the routine was created.
    pub stored: Option<StoredBody>,
    pub derived: Option<Derived>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum RoutineKind {
    Function,
    Procedure,
    Trigger,
    Aggregate,
}

#[derive(Debug, Clone, PartialEq)]
pub struct RoutineParameter {
    /// Empty if it has none.
    pub name: String,
    pub ty: PgType,
    pub default: Option<Stored>,
    /// The caller checks their constraints.
    pub domains: Domains,
}

/// What there is to inline of a routine.
pub enum RoutineBody {
    /// One query that only reads.
    Query(Box<ast::SelectStmt>),
    Program(Arc<Program>),
    /// That shows only in the catalog of [`crate::Catalog::inside`].
    Inside,
    /// Nothing: the session runs it.
    Statements,
}

impl Routine {
    /// Its arguments, as the first statement of a body in SQL sees them.
    pub fn variables(&self) -> Variables {
        let variable = |own: &RoutineParameter| Variable {
            qualifier: Some(self.name.clone()),
            name: own.name.clone(),
            ty: own.ty.clone(),
        };
        let domains =
            self.parameters.iter().map(|own| own.domains.clone().called_in(self.collation, &own.ty)).collect();
        let meaning = match self.stored.clone() {
            Some(body) => Meaning::Stored { body, position: 0, wants_one_row: false },
            None => Meaning::Written,
        };
        Variables { all: self.parameters.iter().map(variable).collect(), domains, meaning, ..Variables::default() }
    }

    /// `rank` is the position of its schema in the search path.
    fn overload(&self, rank: usize) -> Overload {
        let parameters =
            self.parameters.iter().map(|it| (it.name.as_str(), &it.ty, it.domains.whole, it.default.is_some()));
        Overload::new(parameters, self.is_variadic, rank)
    }

    pub(crate) fn is_aggregate(&self) -> bool {
        self.kind == RoutineKind::Aggregate
    }

    /// For an ordered-set aggregate, how many direct arguments it takes.
    pub(crate) fn direct_count(&self) -> Option<usize> {
        if let Some(Derived::Aggregate(def)) = &self.derived { def.direct_count } else { None }
    }

    pub(crate) fn is_polymorphic(&self) -> bool {
        self.parameters.iter().any(|own| own.ty.is_polymorphic())
    }

    /// The routine with the types of one call in the place of polymorphic ones.
    pub(crate) fn called_with(mut self: Arc<Self>, args: &[Expr]) -> Result<Arc<Routine>> {
        if !self.is_polymorphic() {
            return Ok(self);
        }
        let Routine { parameters, result, columns, dimensions, is_instance, .. } = Arc::make_mut(&mut self);
        *is_instance = true;
        let dimensions = &*dimensions;
        let told = || dimensions.iter().copied().chain(std::iter::repeat(None));
        let mut results = columns.iter_mut().map(|(_, ty)| ty).zip(told()).collect::<Vec<_>>();
        match result {
            PgType::Composite(fields) => results.extend(fields.iter_mut().map(|(_, ty)| ty).zip(told())),
            other => results.push((other, told().next().flatten())),
        }
        let given = args.iter().map(|arg| arg.ty.clone()).collect::<Vec<_>>();
        instantiate(parameters.iter_mut().map(|own| &mut own.ty).collect(), results, &given).ok_or_else(|| {
            proto::Error::new(proto::SqlState::DATATYPE_MISMATCH, "could not determine polymorphic type")
        })?;
        Ok(self)
    }

    /// The type of each column of its rows.
    pub(crate) fn column_types(&self) -> Vec<PgType> {
        match &self.columns[..] {
            [] => vec![self.result.clone()],
            columns => columns.iter().map(|(_, ty)| ty.clone()).collect(),
        }
    }
}

/// The query of a function in SQL, with the columns that the function returns.
///
/// # Errors
/// Those of the query; `42P13` when it returns something else.
pub fn bind_body(routine: &Routine, body: &ast::SelectStmt, environment: &Environment) -> Result<BoundQuery> {
    let variables = routine.variables();
    let environment = Environment { variables: &variables, ..*environment };
    let mut binder = Binder::new(&environment, &[]);
    let query = binder.returned(body, routine)?;
    if binder.parameters.len() > variables.all.len() {
        let message = format!("there is no parameter ${}", binder.parameters.len());
        return Err(proto::Error::new(proto::SqlState::UNDEFINED_PARAMETER, message));
    }
    binder.finish(query, 0)
}
