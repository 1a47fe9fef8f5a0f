//! Strict functions that are computed row by row. The Rust types of the arguments and of the result give their Arrow types.

use crate::raise;
use crate::scalar::Call;
use crate::scalar::output::Output;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Float32Array, Float64Array, Int32Array, Int64Array, UInt32Array,
};
use arrow::datatypes::{DataType, Float32Type, Float64Type, Int32Type, Int64Type, UInt32Type};
use proto::{Error, Result, SqlState};
use std::sync::Arc;
use textsearch::{Configuration, HeadlineOptions, Query, Vector, Weight};
use types::pg_type::cube::Cube;
use types::pg_type::point::Point;

/// `by_row!("name", |a: A, b: B| -> R { … })`. The block gets references to the arguments, and may use `?`. A name before the
/// closure stands for the [`Call`].
macro_rules! by_row {
    ($name:expr, $($call:ident,)? |$($argument:ident: $ty:ty),+| -> $result:ty $body:block) => {
        crate::scalar::Function::fixed(
            $name,
            [$(<$ty as $crate::extensions::rows::Argument>::arrow()),+],
            <$result as $crate::extensions::rows::Returned>::ARROW,
            |call| {
                $(let $call = call;)?
                let mut args = call.args.iter();
                $(let mut $argument = $crate::extensions::rows::Reader::<$ty>::new(args.next())?;)+
                let values = (0..call.rows).map(|row| -> proto::Result<Option<$result>> {
                    $(let Some($argument) = $argument.at(row)? else { return Ok(None) };)+
                    let value: $result = $body;
                    Ok(Some(value))
                });
                <$result as $crate::extensions::rows::Returned>::column(call, values)
            },
        )
    };
}
pub(crate) use by_row;

pub(crate) trait Argument: Sized {
    fn arrow() -> DataType {
        DataType::Utf8
    }

    /// The row is not NULL.
    fn read(values: &ArrayRef, row: usize) -> Result<Self>;
}

type Column = datafusion::common::Result<ArrayRef>;

pub(crate) trait Returned: Sized {
    const ARROW: DataType = DataType::Utf8;

    fn column(call: &Call, values: impl Iterator<Item = Result<Option<Self>>>) -> Column;
}

/// The values of an argument. A constant is read only once.
pub(crate) struct Reader<T> {
    values: ArrayRef,
    last: Option<T>,
}

impl<T: Argument> Reader<T> {
    pub fn new(argument: Option<&datafusion::logical_expr::ColumnarValue>) -> datafusion::common::Result<Reader<T>> {
        Ok(Reader { values: argument.expect("the overload has fixed the arguments").to_array(1)?, last: None })
    }

    pub fn at(&mut self, row: usize) -> Result<Option<&T>> {
        let last_row = self.values.len() - 1;
        if last_row > 0 || self.last.is_none() {
            let row = row.min(last_row);
            let is_valid = self.values.is_valid(row) && !self.values.data_type().is_null();
            self.last = is_valid.then(|| T::read(&self.values, row)).transpose()?;
        }
        Ok(self.last.as_ref())
    }
}

macro_rules! numbers {
    ($($ty:ty: $arrow:ident, $array:ty $(, $primitive:ty)?;)+) => {$(
        impl Returned for $ty {
            const ARROW: DataType = DataType::$arrow;

            fn column(_: &Call, values: impl Iterator<Item = Result<Option<Self>>>) -> Column {
                Ok(Arc::new(<$array>::from(values.collect::<Result<Vec<_>>>().map_err(raise)?)))
            }
        }

        $(impl Argument for $ty {
            fn arrow() -> DataType {
                DataType::$arrow
            }

            fn read(values: &ArrayRef, row: usize) -> Result<Self> {
                Ok(values.as_primitive::<$primitive>().value(row))
            }
        })?
    )+};
}

numbers! {
    bool: Boolean, BooleanArray;
    f32: Float32, Float32Array, Float32Type;
    f64: Float64, Float64Array, Float64Type;
    i32: Int32, Int32Array, Int32Type;
    i64: Int64, Int64Array, Int64Type;
    u32: UInt32, UInt32Array, UInt32Type;
}

impl Argument for bool {
    fn arrow() -> DataType {
        DataType::Boolean
    }

    fn read(values: &ArrayRef, row: usize) -> Result<bool> {
        Ok(values.as_boolean().value(row))
    }
}

macro_rules! texts {
    ($($ty:ty: $read:expr $(, $write:expr)?;)+) => {$(
        impl Argument for $ty {
            fn read(values: &ArrayRef, row: usize) -> Result<Self> {
                $read(values.as_string::<i32>().value(row))
            }
        }

        $(impl Returned for $ty {
            fn column(call: &Call, values: impl Iterator<Item = Result<Option<Self>>>) -> Column {
                Output::try_of(call, values.map(|value| Some(value.transpose()?.map($write))))?.texts()
            }
        })?
    )+};
}

texts! {
    String: |text: &str| Ok(text.to_owned()), std::convert::identity;
    Cube: Cube::parse, |cube| cube.text();
    Point: Point::parse, Point::text;
    Vector: Vector::parse, |vector| vector.to_string();
    Query: Query::parse, |query| query.to_string();
    Configuration: Configuration::parse;
    HeadlineOptions: HeadlineOptions::parse;
    Weight: Weight::parse;
}

impl<T: Returned> Returned for Option<T> {
    const ARROW: DataType = T::ARROW;

    fn column(call: &Call, values: impl Iterator<Item = Result<Option<Self>>>) -> Column {
        T::column(call, values.map(|value| value.map(Option::flatten)))
    }
}

impl<T: Argument> Argument for Vec<T> {
    fn arrow() -> DataType {
        DataType::new_list(T::arrow(), true)
    }

    fn read(values: &ArrayRef, row: usize) -> Result<Self> {
        let elements = values.as_list::<i32>().value(row);
        if elements.null_count() > 0 {
            return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "cannot work with arrays containing NULLs"));
        }
        (0..elements.len()).map(|at| T::read(&elements, at)).collect()
    }
}
