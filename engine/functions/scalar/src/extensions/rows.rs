//! Strict functions that are computed row by row. The Rust types of the arguments and of the result give their Arrow types.

use crate::raise;
use crate::scalar::Call;
use crate::scalar::output::Output;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Float32Array, Float64Array, Int32Array, Int64Array, UInt32Array,
};
use arrow::datatypes::{DataType, Float32Type, Float64Type, Int32Type, Int64Type, UInt32Type};
use geometry::plane::Planar;
use geometry::sphere::Spherical;
use geometry::{Bounds, Shape, srid, wkb};
use proto::{Error, Result, SqlState};
use std::marker::PhantomData;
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

    /// Whether the row has the value of the row before. It is worth asking only if reading takes long.
    fn repeats(_values: &ArrayRef, _row: usize) -> bool {
        false
    }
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
    /// The row after the one that was read last.
    next_row: usize,
}

impl<T: Argument> Reader<T> {
    pub fn new(argument: Option<&datafusion::logical_expr::ColumnarValue>) -> datafusion::common::Result<Reader<T>> {
        Ok(Reader {
            values: argument.expect("the overload has fixed the arguments").to_array(1)?,
            last: None,
            next_row: 0,
        })
    }

    pub fn at(&mut self, row: usize) -> Result<Option<&T>> {
        let last_row = self.values.len() - 1;
        if last_row > 0 || self.last.is_none() {
            let row = row.min(last_row);
            let is_valid = self.values.is_valid(row) && !self.values.data_type().is_null();
            let follows = std::mem::replace(&mut self.next_row, row + 1) == row && self.last.is_some();
            if !(is_valid && follows && T::repeats(&self.values, row)) {
                self.last = is_valid.then(|| T::read(&self.values, row)).transpose()?;
            }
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

/// As `texts`, for types with binary columns.
macro_rules! binaries {
    ($($ty:ty: $read:expr $(, $write:expr)?;)+) => {$(
        impl Argument for $ty {
            fn arrow() -> DataType {
                DataType::Binary
            }

            fn read(values: &ArrayRef, row: usize) -> Result<Self> {
                $read(values.as_binary::<i32>().value(row))
            }

            fn repeats(values: &ArrayRef, row: usize) -> bool {
                let values = values.as_binary::<i32>();
                values.value(row) == values.value(row - 1)
            }
        }

        $(impl Returned for $ty {
            const ARROW: DataType = DataType::Binary;

            fn column(call: &Call, values: impl Iterator<Item = Result<Option<Self>>>) -> Column {
                Output::try_of(call, values.map(|value| Some(value.transpose()?.map($write))))?.binaries()
            }
        })?
    )+};
}

pub(crate) struct Bytes(pub Vec<u8>);

binaries! {
    Bytes: |bytes: &[u8]| Ok(Bytes(bytes.to_vec())), |bytes| bytes.0;
    Shape: wkb::decode, |shape| wkb::encode(&shape);
    Bounds: Bounds::decode, |bounds| bounds.encode();
    Planar: |bytes| wkb::decode(bytes).map(Planar::new);
    Spherical: |bytes| Spherical::new(srid::geographic(wkb::decode(bytes)?)?);
}

/// An array that may have NULLs, and whose elements are read one at a time.
pub(crate) struct Elements<T>(ArrayRef, PhantomData<T>);

impl<T: Argument> Elements<T> {
    pub fn without_nulls(&self) -> impl Iterator<Item = Result<T>> {
        (0..self.0.len()).filter(|at| self.0.is_valid(*at)).map(|at| T::read(&self.0, at))
    }

    pub fn values(&self) -> &ArrayRef {
        &self.0
    }
}

impl<T: Argument> Argument for Elements<T> {
    fn arrow() -> DataType {
        Vec::<T>::arrow()
    }

    fn read(values: &ArrayRef, row: usize) -> Result<Self> {
        match values.as_list::<i32>().value(row) {
            elements if elements.data_type().is_nested() => {
                Err(Error::new(SqlState::DATA_EXCEPTION, "array must be 1-D"))
            }
            elements => Ok(Elements(elements, PhantomData)),
        }
    }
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
