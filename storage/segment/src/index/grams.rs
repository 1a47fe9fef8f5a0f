//! The terms of a trigram index. Each term of a text is also a term of every text that contains it, in whatever case.
//!
//! Trigrams alone would not find an id, because a page of thousands of rows has every trigram of digits. So each run of eight bytes
//! also gives one of its three runs of six: that with the least hash. Neighbors often choose the same one, which halves their number.

use proto::letter_case::caseless;
use xxhash_rust::xxh3::xxh3_64;

const SHORT_BYTES: usize = 3;
const LONG_BYTES: usize = 6;
const CHOICES_COUNT: usize = 3;
/// Further terms of a pattern would cost more to look up than they exclude.
const LOOKED_UP_MAX: usize = 64;

/// The long terms come first.
pub(super) fn of_text(text: &str, add: &mut impl FnMut(u64)) {
    let text = caseless(text);
    let (mut recent, mut chosen) = ([0; CHOICES_COUNT], None);
    for (at, run) in text.as_bytes().windows(LONG_BYTES).enumerate() {
        recent[at % CHOICES_COUNT] = xxh3_64(run);
        let least = recent.into_iter().fold(u64::MAX, u64::min);
        if at + 1 >= CHOICES_COUNT && chosen.replace(least) != Some(least) {
            // Least hashes would crowd the first blocks of a filter.
            add(xxh3_64(&least.to_le_bytes()));
        }
    }
    text.as_bytes().windows(SHORT_BYTES).for_each(|run| add(xxh3_64(run)));
}

/// Terms of any text that contains all these pieces. `None` if they are too short to have one.
pub(super) fn of_pieces(pieces: &[impl AsRef<str>]) -> Option<Vec<u64>> {
    let mut hashes = Vec::new();
    for piece in pieces {
        of_text(piece.as_ref(), &mut |hash| hashes.extend((hashes.len() < LOOKED_UP_MAX).then_some(hash)));
    }
    (!hashes.is_empty()).then_some(hashes)
}
