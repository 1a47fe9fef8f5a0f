//! `pg_trgm`. A word is a run of letters and digits. Its trigrams are those of its lower case, with two blanks before it and one after
//! it. The similarity of two sets of trigrams is the size of their intersection divided by that of their union.

use crate::extensions::rows::{Argument, Reader, by_row};
use crate::options::similarity_thresholds;
use crate::raise;
use crate::scalar::{Call, Function};
use crate::types::{BOOL, FLOAT4, TEXT, text_array};
use arrow::array::{ArrayRef, AsArray, BooleanArray, Float32Array, ListBuilder, StringBuilder};
use patterns::regexp::is_alphanumeric;
use proto::Result;
use proto::budget::{Charge, PATTERNS, allowance};
use proto::letter_case::small;
use std::sync::Arc;

/// What the work on a text takes for each of its bytes. Short texts are not counted.
const BYTES_PER_BYTE: usize = 48;
const UNCOUNTED_BYTES_MAX: usize = 4096;

pub(crate) fn functions() -> Vec<Function> {
    vec![
        by_row!("similarity", |a: Text, b: Text| -> f32 { a.similarity(b) }),
        by_row!("word_similarity", |a: Text, b: Text| -> f32 { a.within(b, Extent::Trigrams) }),
        by_row!("strict_word_similarity", |a: Text, b: Text| -> f32 { a.within(b, Extent::Words) }),
        by_row!("similarity_dist", |a: Text, b: Text| -> f32 { 1.0 - a.similarity(b) }),
        by_row!("word_similarity_dist", |a: Text, b: Text| -> f32 { 1.0 - a.within(b, Extent::Trigrams) }),
        by_row!("strict_word_similarity_dist", |a: Text, b: Text| -> f32 { 1.0 - a.within(b, Extent::Words) }),
        by_row!("similarity_op", call, |a: Text, b: Text| -> bool { reaches(call, 0, a.similarity(b)) }).stable(),
        by_row!("word_similarity_op", call, |a: Text, b: Text| -> bool {
            reaches(call, 1, a.within(b, Extent::Trigrams))
        })
        .stable(),
        by_row!("strict_word_similarity_op", call, |a: Text, b: Text| -> bool {
            reaches(call, 2, a.within(b, Extent::Words))
        })
        .stable(),
        Function::fixed("similar_to_any", [TEXT, text_array()], BOOL, |call| quantified(call, true)).stable(),
        Function::fixed("similar_to_all", [TEXT, text_array()], BOOL, |call| quantified(call, false)).stable(),
        Function::fixed("show_limit", [], FLOAT4, |call| {
            Ok(Arc::new(Float32Array::from_value(similarity_thresholds(call.config)[0] as f32, call.rows)))
        })
        .stable(),
        Function::fixed("show_trgm", [TEXT], text_array(), shown),
    ]
}

fn reaches(call: &Call, threshold: usize, similarity: f32) -> bool {
    f64::from(similarity) >= similarity_thresholds(call.config)[threshold]
}

/// `text % ANY (texts)` if a match is `decisive`, and else `text % ALL (texts)`.
fn quantified(call: &Call, decisive: bool) -> datafusion::common::Result<ArrayRef> {
    let (mut texts, lists) = (Reader::<Text>::new(call.args.first())?, call.array(1)?);
    let answers = lists.as_list::<i32>().iter().enumerate().map(|(row, others)| {
        let Some(others) = others else { return Ok(None) };
        let (text, mut answer) = (texts.at(row)?, Some(!decisive));
        for other in others.as_string::<i32>() {
            match text.zip(other) {
                Some((text, other)) if reaches(call, 0, text.similarity(&Text::new(other)?)) == decisive => {
                    return Ok(Some(decisive));
                }
                Some(_) => {}
                None => answer = None,
            }
        }
        Ok(answer)
    });
    Ok(Arc::new(BooleanArray::from(answers.collect::<Result<Vec<_>>>().map_err(raise)?)))
}

/// Three characters of ASCII, or a hash of others. `show_trgm` sorts the bytes as signed.
type Trigram = [i8; 3];

struct Text {
    /// In the order of the text, each with whether it is the first of a word.
    sequence: Vec<(Trigram, bool)>,
    /// Sorted and distinct.
    set: Vec<Trigram>,
    _memory: Option<Charge>,
}

/// What a part of a text consists of.
#[derive(Clone, Copy, PartialEq)]
enum Extent {
    Trigrams,
    Words,
}

impl Argument for Text {
    fn read(values: &ArrayRef, row: usize) -> Result<Text> {
        Text::new(values.as_string::<i32>().value(row))
    }
}

impl Text {
    fn new(text: &str) -> Result<Text> {
        let memory =
            (text.len() > UNCOUNTED_BYTES_MAX).then(|| PATTERNS.charge(text.len() * BYTES_PER_BYTE)).transpose()?;
        let mut sequence = Vec::with_capacity(text.len() + 1);
        for word in text.split(|c| !is_alphanumeric(c)).filter(|word| !word.is_empty()) {
            let mut window = [' '; 3];
            for next in word.chars().map(small).chain([' ']) {
                window = [window[1], window[2], next];
                sequence.push((trigram(window), window[1] == ' '));
            }
        }
        let mut set = sequence.iter().map(|(trigram, _)| *trigram).collect::<Vec<_>>();
        set.sort_unstable();
        set.dedup();
        Ok(Text { sequence, set, _memory: memory })
    }

    fn has(&self, trigram: Trigram) -> bool {
        self.set.binary_search(&trigram).is_ok()
    }

    /// The similarity to a set of `count` trigrams, of which it has `shared_count`.
    fn score(&self, shared_count: usize, count: usize) -> f32 {
        shared_count as f32 / (self.set.len() + count - shared_count).max(1) as f32
    }

    fn similarity(&self, other: &Text) -> f32 {
        self.score(other.set.iter().filter(|trigram| self.has(**trigram)).count(), other.set.len())
    }

    /// The greatest similarity to a part of `other`. As in PostgreSQL, the search is greedy: the best part that ends at one place
    /// never begins before the best part that ended earlier.
    fn within(&self, other: &Text, extent: Extent) -> f32 {
        let is_shared = other.set.iter().map(|trigram| self.has(*trigram)).collect::<Vec<_>>();
        let ranks = other.sequence.iter().map(|(own, _)| other.set.partition_point(|it| it < own)).collect::<Vec<_>>();
        let is_border = |at: usize| other.sequence.get(at).is_none_or(|(_, is_first)| *is_first);
        let may_end = |at: &usize| if extent == Extent::Words { is_border(at + 1) } else { is_shared[ranks[*at]] };
        let (mut counted_for, mut start, mut greatest) = (vec![usize::MAX; is_shared.len()], 0, 0.0_f32);
        for end in (0..ranks.len()).filter(may_end) {
            if ranks.len() > UNCOUNTED_BYTES_MAX {
                allowance::checkpoint();
            }
            let (mut shared_count, mut count, mut best) = (0, 0, 0.0);
            for (at, rank) in ranks[..=end].iter().copied().enumerate().skip(start).rev() {
                if std::mem::replace(&mut counted_for[rank], end) != end {
                    (shared_count, count) = (shared_count + usize::from(is_shared[rank]), count + 1);
                }
                let score = self.score(shared_count, count);
                if score >= best && (extent == Extent::Trigrams || is_border(at)) {
                    (start, best) = (at, score);
                }
            }
            greatest = greatest.max(best);
        }
        greatest
    }
}

/// The hash is a CRC-32 that looks up the reflected polynomial, but shifts to the left.
fn trigram(characters: [char; 3]) -> Trigram {
    if characters.iter().all(char::is_ascii) {
        return characters.map(|c| c as i8);
    }
    let remainder = |byte: u32| (0..8).fold(byte, |rest, _| (rest >> 1) ^ ((rest & 1) * 0xedb8_8320));
    let step = |crc: u32, byte: u8| remainder((crc >> 24) ^ u32::from(byte)) ^ (crc << 8);
    let crc = characters.iter().fold(u32::MAX, |crc, c| c.encode_utf8(&mut [0; 4]).bytes().fold(crc, step));
    let [low @ .., _] = (!crc).to_le_bytes();
    low.map(u8::cast_signed)
}

fn shown(call: &Call) -> datafusion::common::Result<ArrayRef> {
    let (mut lists, mut memory) = (ListBuilder::new(StringBuilder::new()), PATTERNS.empty_charge());
    for text in call.array(0)?.as_string::<i32>() {
        let set = Text::new(text.unwrap_or_default()).map_err(raise)?.set;
        memory.grow(set.len() * (size_of::<i32>() + "0x000000".len())).map_err(raise)?;
        for bytes @ [a, b, c] in set.into_iter().map(|trigram| trigram.map(i8::cast_unsigned)) {
            match bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b' ') {
                true => lists.values().append_value(String::from_utf8_lossy(&bytes)),
                false => lists.values().append_value(format!("0x{a:02x}{b:02x}{c:02x}")),
            }
        }
        lists.append(text.is_some());
    }
    Ok(Arc::new(lists.finish()))
}
