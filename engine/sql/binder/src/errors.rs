//! PostgreSQL's errors that several parts of the binder raise, and where in the text they point.

use crate::Binder;
use proto::{Error, SqlState};
use syntax::ast::{self, Location, Node};
use tree::signatures::Unresolved;
use types::PgType;

macro_rules! errors {
    ($($name:ident $code:path),* $(,)?) => {
        $(pub(crate) fn $name(message: impl Into<String>) -> Error {
            Error::new($code, message)
        })*
    };
}

errors!(
    syntax SqlState::SYNTAX_ERROR,
    ambiguous_column SqlState::AMBIGUOUS_COLUMN,
    undefined_column SqlState::UNDEFINED_COLUMN,
    undefined_table SqlState::UNDEFINED_TABLE,
    duplicate_alias SqlState::DUPLICATE_ALIAS,
    grouping SqlState::GROUPING_ERROR,
    mismatch SqlState::DATATYPE_MISMATCH,
    wrong_object SqlState::WRONG_OBJECT_TYPE,
    bad_reference SqlState::INVALID_COLUMN_REFERENCE,
    indeterminate SqlState::INDETERMINATE_DATATYPE,
    recursion SqlState::INVALID_RECURSION,
    windowing SqlState::WINDOWING_ERROR,
    not_allowed SqlState::FEATURE_NOT_SUPPORTED,
);

/// A type as messages name it.
pub(crate) fn type_name(ty: &PgType) -> String {
    ty.external().without_modifiers().to_string()
}

/// `call` is the name with the types of the arguments.
pub(crate) fn no_function(call: &str, why: Unresolved) -> Error {
    unresolved("function", format!("function {call} does not exist"), format!("function {call} is not unique"), why)
}

pub(crate) fn no_operator(symbol: &str, operands: &[&PgType], why: Unresolved) -> Error {
    let mut words = operands.iter().map(|ty| type_name(ty)).collect::<Vec<_>>();
    words.insert(words.len() - 1, symbol.to_owned());
    let call = words.join(" ");
    let error = unresolved(
        "operator",
        format!("operator does not exist: {call}"),
        format!("operator is not unique: {call}"),
        why,
    );
    if symbol == "==" && why == Unresolved::NoMatch { error.hint("Write = to test for equality.") } else { error }
}

fn unresolved(kind: &str, missing: String, ambiguous: String, why: Unresolved) -> Error {
    const ADVICE: &str = "You might need to add explicit type casts.";
    match why {
        Unresolved::NoMatch => Error::new(SqlState::UNDEFINED_FUNCTION, missing)
            .hint(format!("No {kind} matches the given name and argument types. {ADVICE}")),
        Unresolved::Ambiguous => Error::new(SqlState::AMBIGUOUS_FUNCTION, ambiguous)
            .hint(format!("Could not choose a best candidate {kind}. {ADVICE}")),
        Unresolved::Polymorphic => mismatch("could not determine polymorphic type because input has type unknown"),
    }
}

/// Points to `location`, unless the error points somewhere already.
pub(crate) fn at(error: Error, location: Location) -> Error {
    location.mark(error)
}

pub(crate) fn at_name(error: Error, name: &ast::QualifiedName) -> Error {
    at(error, name.location())
}

impl Binder<'_> {
    /// Points to the literal within `expr` that could not be read, or else to `expr`.
    pub(crate) fn located(&mut self, error: Error, expr: &ast::Expr) -> Error {
        let literal = self.unreadable_literal.take();
        if error.location.is_some() {
            return error;
        }
        let found = Node::Expr(expr).find_map(|node| match node {
            Node::Expr(part) if literal.is_some() && part.as_string() == literal.as_deref() => Some(part.location),
            _ => None,
        });
        at(error, found.unwrap_or(expr.location))
    }
}
