//! `column_type(value, type)`: a value as it is, whose column tells its Postgres type and nothing else, so that columns
//! from different places can stand for one. A rule that replaces an expression keeps its type with [`typed_like`], and
//! [`check_kept`] finds the rules that forget it.

use crate::raise;
use crate::scalar::{Function, value_and_type};
use crate::types::is_plain_text;
use arrow::datatypes::{Field, FieldRef};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::{Expr, ReturnFieldArgs, lit};
use proto::Error;
use std::sync::Arc;
use types::{PG_TYPE, PgType};

/// It must have no signature in SQL: whoever claimed another type than a value has would get bytes that are none of it.
pub const COLUMN_TYPE: &str = "column_type";

pub(super) fn function() -> Function {
    Function::new(COLUMN_TYPE, value_and_type, |call| call.array(0)).field(field)
}

/// Gives the type of `original` to an expression that takes its place and names no type, such as a CASE.
pub fn typed_like(expr: Expr, original: &Field) -> Expr {
    match original.metadata().get(PG_TYPE) {
        Some(ty) if !have_one_type(original, &Field::new("", original.data_type().clone(), true)) => {
            function().call(vec![expr, lit(ty.clone())])
        }
        _ => expr,
    }
}

/// Compares the columns of a plan before and after `rule`, by name. It does nothing unless the process is under test.
///
/// # Errors
/// Internal if a column has another SQL type than before.
pub fn check_kept(rule: &str, before: &DFSchema, after: &DFSchema) -> Result<()> {
    if !proto::test_mode::is_on() || std::ptr::eq(before, after) {
        return Ok(());
    }
    for (at, (relation, old)) in before.iter().enumerate() {
        let mut columns = after.iter().skip(at).chain(after.iter());
        if let Some((_, new)) = columns.find(|(own, new)| *own == relation && new.name() == old.name())
            && !have_one_type(old, new)
        {
            let message = format!("the rule {rule} has changed a column from {old} to {new}");
            return Err(raise(Error::internal(message)));
        }
    }
    Ok(())
}

fn have_one_type(old: &Field, new: &Field) -> bool {
    (old.data_type() == new.data_type() && old.metadata().get(PG_TYPE) == new.metadata().get(PG_TYPE))
        || PgType::from_field(new).zip(PgType::from_field(old)).is_some_and(|(new, old)| tells(&new, &old))
}

/// Whether values of the type `told` are compared and shown as those of `ty` must be.
pub fn tells(told: &PgType, ty: &PgType) -> bool {
    match (told.innermost().0, ty.innermost().0) {
        // The length decides how many blanks are shown.
        (told, ty @ PgType::Bpchar(_)) => told == ty,
        (told, ty) => told.same_as(ty) || (is_plain_text(told) && is_plain_text(ty)),
    }
}

/// An empty name: Arrow's type says enough.
fn field(args: &ReturnFieldArgs) -> Result<Option<FieldRef>> {
    let given = &args.arg_fields[0];
    let field = Field::new(COLUMN_TYPE, given.data_type().clone(), given.is_nullable());
    Ok(Some(Arc::new(match args.scalar_arguments.get(1).copied().flatten() {
        Some(ScalarValue::Utf8(Some(name))) if !name.is_empty() => {
            field.with_metadata([(PG_TYPE.to_owned(), name.clone())])
        }
        _ => field,
    })))
}
