//! `vector`. As in pgvector, sums have single precision, and their last digits depend on the order in which they are added.

use super::rows::{Argument, Bytes, Elements, by_row};
use crate::scalar::Function;
use arrow::array::{ArrayRef, AsArray, ListArray};
use arrow::buffer::Buffer;
use arrow::datatypes::{DataType, Float32Type};
use proto::{Error, Result, SqlState};
use std::sync::Arc;
use types::pg_type::vector::{elements, stored};

/// So many partial sums let the compiler use vector instructions.
const LANES: usize = 16;

pub(super) fn functions() -> Vec<Function> {
    vec![
        by_row!("vector_of_array", |all: Elements<f32>| -> Bytes {
            Bytes(stored(all.values().as_primitive::<Float32Type>().iter())?)
        }),
        Function::fixed("vector_to_array", [DataType::Binary], DataType::new_list(DataType::Float32, true), |call| {
            let vectors = call.array(0)?;
            let lists = vectors.as_binary::<i32>().iter().map(|vector| Some(elements(vector?).map(Some)));
            Ok(Arc::new(ListArray::from_iter_primitive::<Float32Type, _, _>(lists)))
        }),
        by_row!("vector_dims", |a: Stored| -> i32 { elements(&a.0).len() as i32 }),
        by_row!("vector_norm", |a: Stored| -> f64 { norm(a) }),
        by_row!("l2_normalize", |a: Stored| -> Bytes {
            let norm = norm(a);
            Bytes(stored(
                elements(&a.0).map(|value| Some(if norm > 0.0 { (f64::from(value) / norm) as f32 } else { 0.0 })),
            )?)
        }),
        by_row!("l1_distance", |a: Stored, b: Stored| -> f64 { sum(a, b, |a, b| (a - b).abs())? }),
        by_row!("l2_distance", |a: Stored, b: Stored| -> f64 { sum(a, b, |a, b| (a - b) * (a - b))?.sqrt() }),
        by_row!("vector_inner_product", |a: Stored, b: Stored| -> f64 { product(a, b)? }),
        by_row!("vector_negative_inner_product", |a: Stored, b: Stored| -> f64 { -product(a, b)? }),
        by_row!("vector_cosine_distance", |a: Squared, b: Squared| -> f64 {
            1.0 - (product(&a.vector, &b.vector)? / (a.square * b.square).sqrt()).clamp(-1.0, 1.0)
        }),
    ]
}

/// A vector where its column has it. A search reads each one once, so a copy would double its time.
struct Stored(Buffer);

impl Argument for Stored {
    fn arrow() -> DataType {
        DataType::Binary
    }

    fn read(values: &ArrayRef, row: usize) -> Result<Stored> {
        let all = values.as_binary::<i32>();
        Ok(Stored(all.values().slice_with_length(all.value_offsets()[row] as usize, all.value_length(row) as usize)))
    }
}

/// A vector and its product with itself, which is thus computed only once for a constant.
struct Squared {
    vector: Stored,
    square: f64,
}

impl Argument for Squared {
    fn arrow() -> DataType {
        DataType::Binary
    }

    fn read(values: &ArrayRef, row: usize) -> Result<Squared> {
        let vector = Stored::read(values, row)?;
        Ok(Squared { square: product(&vector, &vector)?, vector })
    }
}

fn norm(a: &Stored) -> f64 {
    elements(&a.0).map(|value| f64::from(value).powi(2)).sum::<f64>().sqrt()
}

fn product(a: &Stored, b: &Stored) -> Result<f64> {
    sum(a, b, |a, b| a * b)
}

fn sum(a: &Stored, b: &Stored, term: impl Fn(f32, f32) -> f32) -> Result<f64> {
    let (a, b) = (a.0.as_slice(), b.0.as_slice());
    if a.len() != b.len() {
        let message = format!("different vector dimensions {} and {}", elements(a).len(), elements(b).len());
        return Err(Error::new(SqlState::DATA_EXCEPTION, message));
    }
    let ([(a, a_rest), (b, b_rest)], mut sums) = ([a, b].map(|all| all.as_chunks::<{ 4 * LANES }>()), [0.0; LANES]);
    for (a, b) in a.iter().zip(b) {
        sums.iter_mut().zip(elements(a).zip(elements(b))).for_each(|(sum, (a, b))| *sum += term(a, b));
    }
    let rest = elements(a_rest).zip(elements(b_rest)).map(|(a, b)| term(a, b));
    Ok(sums.into_iter().chain(rest).sum::<f32>().into())
}
