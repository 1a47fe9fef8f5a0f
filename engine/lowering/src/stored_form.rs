//! The form in which columns keep their values. The binder has given the values their types; a plan may hold them otherwise.

use arrow::array::{Array, ArrayRef, AsArray, ListArray};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::DataType;
use proto::{Error, Result, SqlState};
use types::{ColumnBuilder, PgType, TimeContext, limited_column, numeric};

/// Brings values to the form in which their type is stored. `name` is their column's, for errors.
///
/// # Errors
/// `22001`, `22P02`, … where a value does not fit.
pub fn fitted_array(name: &str, ty: &PgType, array: &ArrayRef, context: TimeContext) -> Result<ArrayRef> {
    let (wanted, dimensions) = (ty.arrow(), |ty| functions::lists::innermost(ty).1);
    let array = match array.data_type() == &wanted {
        true => array.clone(),
        // Arrow would make each element a row of its own.
        false
            if let Some(lists) = array.as_list_opt::<i32>()
                && dimensions(lists.data_type()) != dimensions(&wanted)
                && wanted.is_nested() =>
        {
            if lists.iter().flatten().any(|list| !list.is_empty()) {
                return Err(types::other_dimensions(dimensions(lists.data_type()), dimensions(&wanted)));
            }
            let mut builder = ColumnBuilder::new(ty, context, array.len());
            for list in lists.iter() {
                match list {
                    Some(_) => builder.append_str("{}")?,
                    None => builder.append_null(),
                }
            }
            builder.finish()
        }
        false
            if let (Some(lists), PgType::Array(element), DataType::List(item)) =
                (array.as_list_opt::<i32>(), ty, &wanted)
                && matches!(ty.innermost().0, PgType::Numeric(_)) =>
        {
            let (offsets, elements) = (lists.offsets().clone(), fitted_array(name, element, lists.values(), context)?);
            std::sync::Arc::new(ListArray::new(item.clone(), offsets, elements, lists.nulls().cloned()))
        }
        false if *array.data_type() == numeric::FREE => numeric::to_decimals(array, &wanted)?,
        false if wanted == numeric::FREE => numeric::to_free(array)?,
        // By default Arrow turns a value that it cannot convert into NULL.
        false => cast_with_options(array, &wanted, &CastOptions { safe: false, ..CastOptions::default() }).map_err(
            |error| Error::new(SqlState::DATATYPE_MISMATCH, format!("column \"{name}\" is of type {ty}: {error}")),
        )?,
    };
    match ty {
        ty if ty.has_length() || ty.has_own_text() => {
            let mut builder = ColumnBuilder::new(ty, context, array.len());
            for text in array.as_string::<i32>() {
                match text {
                    Some(text) => builder.append_str(text)?,
                    None => builder.append_null(),
                }
            }
            Ok(builder.finish())
        }
        ty if ty.without_limits().is_some() => limited_column(&array, ty),
        _ => Ok(array),
    }
}

/// The form in which values are stored in a key, whose bytes the nodes compare: a `bpchar` has no trailing blanks there.
///
/// # Errors
/// For values of another Arrow type than that of `ty`.
pub fn key_array(ty: &PgType, array: &ArrayRef) -> Result<ArrayRef> {
    match ty.innermost().0 {
        PgType::Bpchar(None) => functions::text::padding::without_blanks(array).map_err(functions::error::to_error),
        _ => Ok(array.clone()),
    }
}
