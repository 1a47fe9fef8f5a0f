//! The split block Bloom filter that Parquet's specification describes. A hash picks one block, and one bit in each of its words.

use super::key::{Class, Values};
use arrow::array::{Array, ArrayRef};
use proto::{KeyList, ScalarRef};
use xxhash_rust::xxh3::xxh3_64;

pub(super) const BLOCK_BYTES: usize = 32;
/// So many blocks of a file are read together.
pub(super) const PAGE_BLOCKS: usize = 512;
/// About one lookup in 2,500 is a false positive.
const BITS_PER_TERM: usize = 20;
const SALTS: [u32; 8] =
    [0x47b6_137b, 0x4497_4d91, 0x8824_ad5b, 0xa2b7_289d, 0x7054_95c7, 0x2df1_424b, 0x9efc_4947, 0x5c6b_fb31];

/// Eight little-endian words.
pub(super) type Block = [u8; BLOCK_BYTES];

pub(super) fn blocks_for(terms_count: usize) -> usize {
    (terms_count * BITS_PER_TERM).div_ceil(8 * BLOCK_BYTES).max(1)
}

pub(super) fn block_of(hash: u64, blocks_count: usize) -> usize {
    (((hash >> 32) * blocks_count as u64) >> 32) as usize
}

fn bits(hash: u64) -> [u32; 8] {
    SALTS.map(|salt| 1 << ((hash as u32).wrapping_mul(salt) >> 27))
}

pub(super) fn insert(block: &mut Block, hash: u64) {
    for (word, bit) in block.as_chunks_mut::<4>().0.iter_mut().zip(bits(hash)) {
        *word = (u32::from_le_bytes(*word) | bit).to_le_bytes();
    }
}

pub(super) fn contains(block: &Block, hash: u64) -> bool {
    block.as_chunks::<4>().0.iter().zip(bits(hash)).all(|(word, bit)| u32::from_le_bytes(*word) & bit != 0)
}

/// A filter of integers or texts in memory.
pub struct ValueFilter {
    class: Class,
    blocks: Vec<Block>,
}

impl ValueFilter {
    /// `None` for values of another type.
    pub fn of(array: &ArrayRef) -> Option<ValueFilter> {
        let (values, count) = (Values::of(array)?, blocks_for(array.len()));
        let mut blocks = vec![[0; BLOCK_BYTES]; count];
        for value in (0..array.len()).filter_map(|at| values.get(at)) {
            let hash = hash_of(value)?;
            insert(&mut blocks[block_of(hash, count)], hash);
        }
        Some(ValueFilter { class: values.class(), blocks })
    }

    pub fn may_have_any(&self, keys: &KeyList) -> bool {
        let has = |hash: u64| contains(&self.blocks[block_of(hash, self.blocks.len())], hash);
        (0..keys.len()).map(|at| keys.get(at)).any(|key| Class::of(key) != self.class || hash_of(key).is_none_or(has))
    }
}

/// `None` for a float, because equal ones may have other bits.
fn hash_of(value: ScalarRef<'_>) -> Option<u64> {
    match value {
        ScalarRef::Int(value) => Some(xxh3_64(&value.to_le_bytes())),
        ScalarRef::Bytes(bytes) => Some(xxh3_64(bytes)),
        ScalarRef::Float(_) => None,
    }
}
