//! PostgreSQL's hash of values on little-endian machines. A dump copies rows straight into their partitions, so it loads only if
//! they hash to the same ones here.
//!
//! The algorithm is Bob Jenkins's lookup3, except that the last block leaves the lowest byte of its third word empty.

use super::Value;
use types::PgType;
use types::calendar::{PG_EPOCH_DAYS, PG_EPOCH_US};

const INITIAL: u32 = 0x9e37_79b9 + 3_923_095;
const PARTITION_SEED: u64 = 0x7a5b_2236_7996_dcfd;
const NAN_BITS: u64 = 0x7ff8_0000_0000_0000;
const COMBINING: u64 = 0x49a0_f4dd_15e5_a8e3;

/// NULLs are left out.
pub(super) fn of_key(key: &[Value], types: &[PgType]) -> u64 {
    let hashes = key.iter().zip(types).filter_map(|(value, ty)| of_value(value, ty, PARTITION_SEED));
    hashes.fold(0, |all: u64, hash| all ^ hash.wrapping_add(COMBINING).wrapping_add(all << 54).wrapping_add(all >> 7))
}

/// `None` for NULL. The type is a float, or one that hash partitions take.
pub fn of_value(value: &Value, ty: &PgType, seed: u64) -> Option<u64> {
    Some(match (value, ty.unlimited()) {
        (Value::Int(days), PgType::Date) if ![i32::MIN, i32::MAX].contains(&(*days as i32)) => {
            of_integer(days - i64::from(PG_EPOCH_DAYS), seed)
        }
        (Value::Int(us), PgType::Timestamp | PgType::Timestamptz) if types::is_finite(*us) => {
            of_integer(us.saturating_sub(PG_EPOCH_US), seed)
        }
        (Value::Int(rank), PgType::Float4 | PgType::Float8) => match *rank {
            0 => seed,
            i64::MAX => of_bytes(&NAN_BITS.to_le_bytes(), seed),
            rank => of_bytes(&(rank.unsigned_abs() | (u64::from(rank < 0) << 63)).to_le_bytes(), seed),
        },
        (Value::Int(value), _) => of_integer(*value, seed),
        (Value::Text(text), PgType::Uuid) => of_bytes(&types::parse_uuid(text).ok()?, seed),
        (Value::Text(text), _) => of_bytes(text.as_bytes(), seed),
        (Value::Bytes(bytes), _) => of_bytes(bytes, seed),
        (Value::Min | Value::Max | Value::Null, _) => return None,
    })
}

/// The same for all widths.
fn of_integer(value: i64, seed: u64) -> u64 {
    let (low, high) = (value as u32, (value >> 32) as u32);
    let folded = if value < 0 { low ^ !high } else { low ^ high };
    of_bytes(&folded.to_le_bytes(), seed)
}

/// With the seed 0, the lower half is the 32-bit hash.
pub fn of_bytes(bytes: &[u8], seed: u64) -> u64 {
    let mut state = [INITIAL.wrapping_add(bytes.len() as u32); 3];
    if seed != 0 {
        state[0] = state[0].wrapping_add((seed >> 32) as u32);
        state[1] = state[1].wrapping_add(seed as u32);
        mix(&mut state);
    }
    let (blocks, rest) = bytes.as_chunks::<12>();
    for block in blocks {
        add(&mut state, block);
        mix(&mut state);
    }
    let mut last = [0; 12];
    rest.iter().enumerate().for_each(|(at, byte)| last[at + usize::from(at >= 8)] = *byte);
    add(&mut state, &last);
    for (step, bits) in [14, 11, 25, 16, 4, 14, 24].into_iter().enumerate() {
        let (changed, by) = ((step + 2) % 3, state[(step + 1) % 3]);
        state[changed] = (state[changed] ^ by).wrapping_sub(by.rotate_left(bits));
    }
    (u64::from(state[1]) << 32) | u64::from(state[2])
}

fn mix(state: &mut [u32; 3]) {
    for (step, bits) in [4, 6, 8, 16, 19, 4].into_iter().enumerate() {
        let [a, b, c] = [step % 3, (step + 1) % 3, (step + 2) % 3];
        state[a] = state[a].wrapping_sub(state[c]) ^ state[c].rotate_left(bits);
        state[c] = state[c].wrapping_add(state[b]);
    }
}

fn add(state: &mut [u32; 3], block: &[u8; 12]) {
    for (word, bytes) in state.iter_mut().zip(block.as_chunks::<4>().0) {
        *word = word.wrapping_add(u32::from_le_bytes(*bytes));
    }
}
