//! Values on their way to columns. PostgreSQL's assignment casts apply, and as an extension some that it
//! allows only when they are written out.

use super::target::{Generation, TableColumn};
use crate::errors::{self, type_name};
use crate::{Binder, Meaning};
use proto::{Error, Result, SqlState};
use syntax::ast::{self, Const, ExprKind as Form};
use tree::signatures::cast_context;
use tree::{Coercion, Expr};
use types::PgType;

impl Binder<'_> {
    /// A value of a SET list or of VALUES, which may be DEFAULT.
    pub(crate) fn assigned(&mut self, written: &ast::Expr, column: &TableColumn) -> Result<Expr> {
        self.assigned_as(written, column, false)
    }

    /// A value of the VALUES of an INSERT. Unless it is a literal, every cast applies to it: a driver may send a string
    /// parameter for a `uuid`, or an integer for a `boolean`.
    pub(super) fn inserted(&mut self, written: &ast::Expr, column: &TableColumn) -> Result<Expr> {
        let is_literal = match &written.kind {
            _ if written.is_parenthesized => false,
            Form::Const(Const::Number(digits)) => !digits.starts_with('-'),
            other => matches!(other, Form::Const(_)),
        };
        self.assigned_as(written, column, !is_literal)
    }

    fn assigned_as(&mut self, written: &ast::Expr, column: &TableColumn, takes_any_cast: bool) -> Result<Expr> {
        if is_default(written) {
            return self.default_of(column);
        }
        let mut value = match (&written.kind, &column.ty) {
            // An empty array has no type of its own.
            (Form::ArrayExpr(elements), PgType::Array(_)) if elements.is_empty() => {
                Expr::constant(PgType::Unknown, "{}")
            }
            _ => self.expression_for(written, &column.ty)?,
        };
        if takes_any_cast && value.ty != PgType::Unknown && needs_cast(&value.ty, &column.ty) {
            value = self.cast(value, &column.ty.without_modifiers())?;
        }
        self.assign_to(value, column).map_err(|error| self.located(error, written))
    }

    pub(crate) fn default_of(&mut self, column: &TableColumn) -> Result<Expr> {
        if matches!(self.environment.variables.meaning, Meaning::ToStore) {
            return Ok(super::to_store::open_default(column));
        }
        let Some(default) = &column.default else { return Ok(Expr::null(column.ty.clone())) };
        let value = self.instantiate(default, &|_| unreachable!("a default reads no column"))?;
        self.assign_to(value, column)
    }

    /// A `text` is read as the column's type.
    ///
    /// # Errors
    /// `42804` for a value that the column does not take.
    pub(crate) fn assign_to(&mut self, mut value: Expr, column: &TableColumn) -> Result<Expr> {
        // An array with other dimensions than its column goes by its text, which fits only if it is empty.
        if matches!((value.ty.innermost().1, column.ty.innermost().1), (given @ 1.., wanted @ 1..) if given != wanted) {
            let text = self.cast(value, &PgType::Text)?;
            value = self.cast(text, &column.ty.without_modifiers())?;
        }
        if *value.ty.innermost().0 == PgType::Text && needs_cast(&value.ty, &column.ty) {
            value = self.cast(value, &column.ty.without_modifiers())?;
        }
        self.assign(value, &column.ty, |given| {
            let (name, wanted, given) = (&column.name, type_name(&column.ty), type_name(given));
            errors::mismatch(format!("column \"{name}\" is of type {wanted} but expression is of type {given}"))
                .hint("You will need to rewrite or cast the expression.")
        })
    }
}

fn needs_cast(given: &PgType, wanted: &PgType) -> bool {
    !given.same_as(wanted) && cast_context(given, wanted) == Some(Coercion::Explicit)
}

/// The keyword DEFAULT in the place of a value.
pub fn is_default(written: &ast::Expr) -> bool {
    matches!(written.kind, Form::SetToDefault)
}

/// # Errors
/// `428C9` if the column makes its own values, so that an INSERT cannot give it one.
pub(crate) fn check_given(column: &TableColumn) -> Result<()> {
    let name = &column.name;
    let error =
        || Error::new(SqlState::GENERATED_ALWAYS, format!("cannot insert a non-DEFAULT value into column \"{name}\""));
    match column.generation {
        Generation::No | Generation::Identity { always: false } => Ok(()),
        Generation::Identity { always: true } => Err(error()
            .detail(format!("Column \"{name}\" is an identity column defined as GENERATED ALWAYS."))
            .hint("Use OVERRIDING SYSTEM VALUE to override.")),
        Generation::Computed => Err(error().detail(format!("Column \"{name}\" is a generated column."))),
    }
}
