//! The keys of collations, for texts and for the texts within arrays and rows. A key has the type of its value.
//!
//! Both functions take a value, the names of [`tree::COLLATION_KEY`], and the value's type as described.

use crate::raise;
use crate::rows::unpacked;
use crate::scalar::{Call, Function, Overload};
use crate::types::described_type;
use arrow::array::{Array, ArrayRef, AsArray, ListArray, StringArray, StructArray};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use proto::Error;
use std::sync::Arc;
use types::{Collator, PgType};

/// What `string_agg` joins keys with, since no text has it. A fourth argument of [`tree::COLLATION_TEXT`] takes its place.
pub const KEY_SEPARATOR: &str = "\0";

/// Changes a column of texts, given the name of their collation and their type.
type Change<'a> = &'a dyn Fn(&StringArray, &str, &PgType) -> Result<StringArray>;

pub(super) fn functions() -> Vec<Function> {
    vec![Function::new(tree::COLLATION_KEY, same_type, keys), Function::new(tree::COLLATION_TEXT, same_type, texts)]
}

fn same_type(types: &[DataType]) -> Option<Overload> {
    Some(Overload::new(types, types.first()?.clone()))
}

fn keys(call: &Call) -> Result<ArrayRef> {
    let change = |texts: &StringArray, name: &str, ty: &PgType| -> Result<StringArray> {
        let collator = Collator::named(name).map_err(raise)?;
        texts.iter().map(|text| text.map(|text| collator.key(text, ty)).transpose().map_err(raise)).collect()
    };
    changed(&call.array(0)?, &constant(call, 1)?, &described_type(call.scalar(2))?, &change)
}

fn texts(call: &Call) -> Result<ArrayRef> {
    let separator = constant(call, 3)?;
    let text =
        |keys: &str| keys.split(KEY_SEPARATOR).map(Collator::text_of).collect::<Vec<_>>().join(separator.as_str());
    let change = |keys: &StringArray, _: &str, _: &PgType| -> Result<StringArray> {
        Ok(keys.iter().map(|keys| keys.map(text)).collect())
    };
    changed(&call.array(0)?, &constant(call, 1)?, &described_type(call.scalar(2))?, &change)
}

/// An argument that is the same in all rows. It is empty if it is NULL.
fn constant(call: &Call, index: usize) -> Result<String> {
    if let Some(value) = call.scalar(index) {
        return Ok(value.try_as_str().flatten().unwrap_or_default().to_owned());
    }
    let texts = cast(&call.array(index)?, &DataType::Utf8)?;
    let first = texts.as_string::<i32>().iter().next().flatten();
    Ok(first.unwrap_or_default().to_owned())
}

fn changed(values: &ArrayRef, names: &str, ty: &PgType, change: Change<'_>) -> Result<ArrayRef> {
    // A NULL may come without a type.
    if names.is_empty() || values.data_type().is_null() {
        return Ok(Arc::clone(values));
    }
    if let Some(lists) = values.as_list_opt::<i32>() {
        let (item, offsets, elements, nulls) = lists.clone().into_parts();
        return Ok(Arc::new(ListArray::try_new(item, offsets, changed(&elements, names, ty, change)?, nulls)?));
    }
    let ty = ty.innermost().0;
    if let (Some(rows), PgType::Composite(types)) = (values.as_struct_opt(), ty) {
        let (fields, mut columns, nulls) = rows.clone().into_parts();
        for ((column, name), (_, ty)) in columns.iter_mut().zip(names.split(',')).zip(types) {
            *column = changed(column, name, ty, change)?;
        }
        return Ok(Arc::new(StructArray::try_new(fields, columns, nulls)?));
    }
    if let PgType::Row(own) = ty {
        // A key is too long for such a field.
        let is_limited = |ty: &PgType| {
            matches!(ty.innermost(), (PgType::Bpchar(Some(_)), _) | (PgType::Varchar(Some(_)) | PgType::Name, 1..))
        };
        if own.attributes().iter().zip(names.split(',')).any(|((_, ty), name)| !name.is_empty() && is_limited(ty)) {
            let what = format!("ordering rows of type {} by the collation of a field with a limited length", own.name);
            return Err(raise(Error::unsupported(what).hint("Order by the fields instead of the row.")));
        }
        let rows = changed(&unpacked(values, ty)?, names, &ty.unpacked(), change)?;
        let (offsets, bytes, _) = own.pack(rows.as_struct().columns(), rows.len()).map_err(raise)?.into_parts();
        return Ok(cast(&StringArray::try_new(offsets, bytes, rows.logical_nulls())?, values.data_type())?);
    }
    if !ty.is_collatable() {
        return Ok(Arc::clone(values));
    }
    let texts = cast(values, &DataType::Utf8)?;
    Ok(cast(&change(texts.as_string::<i32>(), names, ty)?, values.data_type())?)
}
