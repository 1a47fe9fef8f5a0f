//! Texts of Arrow's arrays against a constant. The answer for a NULL is arbitrary.

use arrow::array::{Array, StringArray};
use arrow::buffer::BooleanBuffer;
use arrow::compute::contains;

/// The mask of the texts that equal `wanted`. Lengths and the first eight bytes are compared without a branch.
pub fn equal(texts: &StringArray, wanted: &str) -> Vec<u64> {
    let (offsets, bytes, wanted) = (texts.value_offsets(), texts.value_data(), wanted.as_bytes());
    let head = |bytes: &[u8]| match bytes.first_chunk() {
        Some(eight) => u64::from_le_bytes(*eight),
        None => bytes.iter().rev().fold(0, |head, byte| head << 8 | u64::from(*byte)),
    };
    let (wanted_head, counted) = (head(wanted), head(&[0xff; 8][..wanted.len().min(8)]));
    let is_equal = |start: usize, end: usize| match wanted.len() {
        0 => start == end,
        length => {
            let begins_alike = (end - start == length) & (head(&bytes[start..]) & counted == wanted_head);
            if length <= 8 { begins_alike } else { begins_alike && bytes[start..end] == *wanted }
        }
    };
    let word = |(starts, ends): (&[i32], &[i32])| {
        let rows = starts.iter().zip(ends).enumerate();
        rows.fold(0, |word, (at, (start, end))| word | u64::from(is_equal(*start as usize, *end as usize)) << at)
    };
    offsets.chunks(64).zip(offsets[1..].chunks(64)).map(word).collect()
}

/// `LIKE`, for a pattern of several pieces with `%` between them. Arrow would compile a regular expression for each batch.
pub fn like(texts: &StringArray, pattern: &str) -> Option<BooleanBuffer> {
    if pattern.contains(['_', '\\']) || !pattern.trim_matches('%').contains('%') {
        return None;
    }
    let pieces = pattern.split('%').collect::<Vec<_>>();
    let [first, inner @ .., last] = &pieces[..] else { return None };
    let rest_of = |row: usize| {
        let middle = texts.value(row).strip_prefix(first)?.strip_suffix(last)?;
        // `contains` is much quicker than `split_once`.
        inner.iter().all(|piece| middle.contains(piece)).then_some(())?;
        inner.iter().try_fold(middle, |rest, piece| Some(rest.split_once(piece)?.1))
    };
    let longest = pieces.iter().max_by_key(|piece| piece.len())?;
    let candidates = contains(texts, &StringArray::new_scalar(longest)).ok()?;
    Some(BooleanBuffer::collect_bool(texts.len(), |row| candidates.value(row) && rest_of(row).is_some()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_match_as_in_arrow() {
        let texts = StringArray::from(vec!["x", "", "a", "aa", "aéa", "aéaéa", "éa\naé", "aééa", "éaé"]).slice(1, 8);
        for pattern in ["a%a", "aé%éa", "%aé%éa%", "a%é%", "%é%%é", "a%é%é%a", "%a%a%a%"] {
            let expected = arrow::compute::like(&texts, &StringArray::new_scalar(pattern)).unwrap();
            assert_eq!(like(&texts, pattern).as_ref(), Some(expected.values()), "{pattern}");
        }
    }
}
