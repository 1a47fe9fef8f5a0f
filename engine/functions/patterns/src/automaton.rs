//! The one place where a client's pattern is compiled by the `regex` crate. Its memory is charged before it is taken.
//!
//! The crate limits the size of the automaton, but not the trees that it builds first, nor the tables of a search. The trees are
//! estimated from the text. The automaton is tried with a limit that doubles, or grows as far as memory is granted.

use proto::Error;
use proto::budget::{Charge, PATTERNS, allowance};
use regex::{Regex, RegexBuilder};
use std::ops::Deref;

/// The first limit, which is enough for nearly all patterns.
pub const SMALL_BYTES_MAX: usize = 64 << 10;
/// An automaton is kept forwards and backwards. The list that it is built in is freed before a search makes its tables.
const COPIES: usize = 3;
/// The crate's own default for the states that a search remembers.
const CACHE_BYTES_MAX: usize = 2 << 20;
/// What the trees take for a literal character, for any other element, and for a class with much of Unicode in it.
const LITERAL_BYTES: usize = 128;
const ELEMENT_BYTES: usize = 512;
const WIDE_CLASS_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub struct Automaton {
    regex: Regex,
    bytes_max: usize,
    _memory: Charge,
}

#[derive(Debug)]
pub enum Refusal {
    /// What is wrong with the pattern, or that it exceeds the caller's limit.
    Invalid(String),
    Memory(Error),
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        Refusal::Memory(error)
    }
}

impl Automaton {
    /// `source` writes each literal character as `\x{…}`. `bytes_max` is at least [`SMALL_BYTES_MAX`].
    ///
    /// # Errors
    /// See [`Refusal`].
    pub fn compile(source: &str, ignores_case: bool, bytes_max: usize) -> Result<Automaton, Refusal> {
        let count = |text: &str| source.matches(text).count();
        let (literals_count, wide_count) = (count(r"\x{"), count(r"\p") + count(r"\P") + count(r"\w"));
        let signs_count = source.bytes().filter(|byte| br"\.|([^$*+?{".contains(byte)).count();
        // Where case is ignored, a literal becomes a class, and a range gets the other case of all its letters.
        let (literal_bytes, folded_count) = if ignores_case || source.contains('i') {
            (ELEMENT_BYTES, wide_ranges_count(source))
        } else {
            (LITERAL_BYTES, 0)
        };
        let trees_bytes = literals_count * literal_bytes
            + (signs_count - 2 * literals_count) * ELEMENT_BYTES
            + (wide_count + folded_count) * WIDE_CLASS_BYTES;
        let cache_bytes = |limit: usize| CACHE_BYTES_MAX.min(2 * limit);
        let kept_bytes = |limit: usize| source.len() + COPIES * limit + cache_bytes(limit);

        let guess = 4 * source.len() + wide_count * WIDE_CLASS_BYTES;
        let (mut too_small, mut limit) = (0, guess.next_power_of_two().clamp(SMALL_BYTES_MAX, bytes_max));
        loop {
            allowance::checkpoint();
            // One charge for all, so that the pool can tell a pattern that is too large from one that has to wait for others.
            let building = match PATTERNS.charge(trees_bytes + kept_bytes(limit)) {
                Ok(building) => building,
                Err(_) if limit - too_small > SMALL_BYTES_MAX.max(limit / 16) => {
                    limit -= (limit - too_small) / 4;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            let mut builder = RegexBuilder::new(source);
            match builder.case_insensitive(ignores_case).size_limit(limit).dfa_size_limit(cache_bytes(limit)).build() {
                Ok(regex) => {
                    drop(building);
                    // A search notes the ends of each group for each state.
                    let groups_bytes = limit.saturating_mul(regex.captures_len() - 1);
                    let memory = PATTERNS.charge(groups_bytes.saturating_add(kept_bytes(limit)))?;
                    return Ok(Automaton { regex, bytes_max: limit, _memory: memory });
                }
                Err(regex::Error::CompiledTooBig(_)) if limit < bytes_max => {
                    (too_small, limit) = (limit, bytes_max.min(2 * limit));
                }
                // The last line of a syntax error says what it is; the others show the source.
                Err(error) => {
                    return Err(Refusal::Invalid(error.to_string().lines().last().unwrap_or_default().to_owned()));
                }
            }
        }
    }

    pub fn is_small(&self) -> bool {
        self.bytes_max <= SMALL_BYTES_MAX
    }
}

/// The ranges of characters that end beyond Latin-1.
fn wide_ranges_count(source: &str) -> usize {
    let ends = source.split(r"-\x{").skip(1).filter_map(|rest| rest.split('}').next());
    ends.filter(|end| u8::from_str_radix(end, 16).is_err()).count()
}

impl Deref for Automaton {
    type Target = Regex;

    fn deref(&self) -> &Regex {
        &self.regex
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_and_groups_are_counted_before_they_are_expanded() {
        for source in [r"\p{L}".repeat(200_000), "()".repeat(10_000)] {
            assert!(matches!(Automaton::compile(&source, false, 4 << 20), Err(Refusal::Memory(_))));
        }
        let repeated = Automaton::compile(r"^(?:\x{61}{100}){100}$", false, 4 << 20).unwrap();
        assert!(!repeated.is_small() && repeated.is_match(&"a".repeat(10_000)));
        assert!(matches!(Automaton::compile(r"(?:\x{61}{1000}){1000}", false, 1 << 20), Err(Refusal::Invalid(_))));
    }
}
