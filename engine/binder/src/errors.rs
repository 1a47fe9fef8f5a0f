//! PostgreSQL's errors that several parts of the binder raise, and where in the text they point.

use crate::Binder;
use proto::{Error, SqlState};
use sqlparser::ast::{self, Spanned};
use sqlparser::tokenizer::Location;
use std::ops::ControlFlow;
use tree::signatures::Unresolved;
use types::PgType;

macro_rules! errors {
    ($($name:ident $code:literal),* $(,)?) => {
        $(pub(crate) fn $name(message: impl Into<String>) -> Error {
            Error::new(SqlState::new($code), message)
        })*
    };
}

errors!(
    syntax "42601",
    ambiguous_column "42702",
    undefined_column "42703",
    undefined_table "42P01",
    duplicate_alias "42712",
    grouping "42803",
    mismatch "42804",
    wrong_object "42809",
    bad_reference "42P10",
    indeterminate "42P18",
    recursion "42P19",
    windowing "42P20",
    not_allowed "0A000",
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
    unresolved("operator", format!("operator does not exist: {call}"), format!("operator is not unique: {call}"), why)
}

fn unresolved(kind: &str, missing: String, ambiguous: String, why: Unresolved) -> Error {
    const ADVICE: &str = "You might need to add explicit type casts.";
    match why {
        Unresolved::NoMatch => Error::new(SqlState::UNDEFINED_FUNCTION, missing)
            .hint(format!("No {kind} matches the given name and argument types. {ADVICE}")),
        Unresolved::Ambiguous => Error::new(SqlState::new("42725"), ambiguous)
            .hint(format!("Could not choose a best candidate {kind}. {ADVICE}")),
        Unresolved::Polymorphic => mismatch("could not determine polymorphic type because input has type unknown"),
    }
}

/// Points to `location`, unless the error points somewhere already.
pub(crate) fn at(error: Error, location: Location) -> Error {
    match error.location.is_none() && location.line > 0 {
        true => error.location(location.line, location.column),
        false => error,
    }
}

pub(crate) fn at_name(error: Error, name: &ast::ObjectName) -> Error {
    at(error, name.span().start)
}

impl Binder<'_> {
    /// Points to the literal within `expr` that could not be read, or else to `expr`.
    pub(crate) fn located(&mut self, error: Error, expr: &ast::Expr) -> Error {
        let literal = self.unreadable_literal.take();
        if error.location.is_some() {
            return error;
        }
        let found = syntax::walk::visit_expressions(expr, |part| match part {
            ast::Expr::Value(value) | ast::Expr::TypedString(ast::TypedString { value, .. })
                if literal.is_some() && value.value.clone().into_string() == literal =>
            {
                ControlFlow::Break(value.span.start)
            }
            _ => ControlFlow::Continue(()),
        });
        at(error, found.break_value().unwrap_or_else(|| location_of(expr)))
    }
}

/// The parser keeps no position of an operator, so that is given as the end of its left operand.
fn location_of(expr: &ast::Expr) -> Location {
    match expr {
        ast::Expr::BinaryOp { left, .. }
        | ast::Expr::Cast { kind: ast::CastKind::DoubleColon, expr: left, .. }
        | ast::Expr::Like { expr: left, .. }
        | ast::Expr::ILike { expr: left, .. }
        | ast::Expr::InList { expr: left, .. }
        | ast::Expr::Between { expr: left, .. }
            if matches!(**left, ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_) | ast::Expr::Value(_)) =>
        {
            left.span().end
        }
        other => other.span().start,
    }
}
