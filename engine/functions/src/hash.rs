//! `hashtext`, with the values that PostgreSQL gives on little-endian machines. Applications make keys of advisory locks with
//! it. The algorithm is Bob Jenkins's lookup3, except that the last block leaves the lowest byte of its third word empty.

use super::scalar::{Call, Function, Overload};
use arrow::array::{ArrayRef, AsArray, Int32Array};
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::ScalarUDF;
use std::sync::Arc;

const SEED: u32 = 0x9e37_79b9 + 3_923_095;

pub fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![Function::new("hashtext", |_| Some(Overload::new([DataType::Utf8], DataType::Int32)), hashes).udf()]
}

fn hashes(call: &Call) -> Result<ArrayRef> {
    let texts = call.array(0)?;
    let hashes = texts.as_string::<i32>().iter().map(|text| text.map(|text| hash(text.as_bytes()).cast_signed()));
    Ok(Arc::new(hashes.collect::<Int32Array>()))
}

fn hash(bytes: &[u8]) -> u32 {
    let mut state = [SEED.wrapping_add(bytes.len() as u32); 3];
    let (blocks, rest) = bytes.as_chunks::<12>();
    for block in blocks {
        add(&mut state, block);
        for (step, bits) in [4, 6, 8, 16, 19, 4].into_iter().enumerate() {
            let [a, b, c] = [step % 3, (step + 1) % 3, (step + 2) % 3];
            state[a] = state[a].wrapping_sub(state[c]) ^ state[c].rotate_left(bits);
            state[c] = state[c].wrapping_add(state[b]);
        }
    }
    let mut last = [0; 12];
    rest.iter().enumerate().for_each(|(at, byte)| last[at + usize::from(at >= 8)] = *byte);
    add(&mut state, &last);
    for (step, bits) in [14, 11, 25, 16, 4, 14, 24].into_iter().enumerate() {
        let (changed, by) = ((step + 2) % 3, state[(step + 1) % 3]);
        state[changed] = (state[changed] ^ by).wrapping_sub(by.rotate_left(bits));
    }
    state[2]
}

fn add(state: &mut [u32; 3], block: &[u8; 12]) {
    for (word, bytes) in state.iter_mut().zip(block.as_chunks::<4>().0) {
        *word = word.wrapping_add(u32::from_le_bytes(*bytes));
    }
}
