//! The keys by which values are compared. `comparison` names the key of each type. Most keys are computed beside the other
//! functions of their type. `collated` has the keys of collations, which the binder asks for.

pub mod canonical;
pub mod collated;
pub mod comparison;
mod enumeration;
pub mod nested_keys;

use crate::scalar::output::Output;
use crate::scalar::{Call, Function};
use crate::types::{BYTEA, TEXT};
use arrow::array::{ArrayRef, AsArray};
use types::pg_type::cube::{CUBE_KEY, Cube};
use types::pg_type::{tid, vector};

pub(crate) fn functions() -> Vec<Function> {
    let own = vec![canonical::function(), cube_key(), tid_key(), vector_key()];
    let shapes = vec![
        Function::fixed(comparison::GEOMETRY_KEY, [BYTEA], BYTEA, |call| shape_keys(call, false)),
        Function::fixed(comparison::GEOGRAPHY_KEY, [BYTEA], BYTEA, |call| shape_keys(call, true)),
    ];
    [own, shapes, collated::functions(), enumeration::functions(), nested_keys::functions()].concat()
}

fn cube_key() -> Function {
    Function::fixed(CUBE_KEY, [TEXT], BYTEA, |call| {
        let texts = call.array(0)?;
        let keys = texts.as_string::<i32>().iter().map(|text| Some(Cube::parse(text?).map(|cube| cube.key())));
        Output::try_of(call, keys)?.binaries()
    })
}

fn tid_key() -> Function {
    Function::fixed(tid::TID_KEY, [TEXT], BYTEA, |call| {
        let texts = call.array(0)?;
        Output::of(call, texts.as_string::<i32>().iter().map(|text| text.map(tid::key)))?.binaries()
    })
}

fn shape_keys(call: &Call, is_geography: bool) -> datafusion::common::Result<ArrayRef> {
    let shapes = call.array(0)?;
    let keys = shapes.as_binary::<i32>().iter().map(|shape| Some(geometry::order_key(shape?, is_geography)));
    Output::of(call, keys)?.binaries()
}

fn vector_key() -> Function {
    Function::fixed(comparison::VECTOR_KEY, [BYTEA], BYTEA, |call| {
        let ordered = |value: f32| if value < 0.0 { !value.to_bits() } else { value.to_bits() | 1 << 31 };
        let key = |stored: &[u8]| vector::elements(stored).map(ordered).flat_map(u32::to_be_bytes).collect::<Vec<_>>();
        let vectors = call.array(0)?;
        Output::of(call, vectors.as_binary::<i32>().iter().map(|stored| stored.map(key)))?.binaries()
    })
}
