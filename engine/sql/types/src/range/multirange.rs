//! Multiranges: their operators, and their text and binary forms. A column holds their text, as it does that of ranges.
//!
//! ```text
//! number of ranges i32 | for each range: length i32, its binary form
//! ```

use super::{Cut, Point, Range, RangeType};
use crate::numeric::{Decimal, Integer, Numeric};
use crate::plain::{insufficient, is_space, wrong_length};
use crate::{Formatter, TimeContext};
use proto::budget::{ARRAYS, Charge, allowance};
use proto::{Error, Result, SqlState};

/// The lower and the upper cuts of its ranges. Each cut is less than the next, so no two ranges touch.
#[derive(Debug, Clone)]
pub struct Multirange(Vec<(Cut, Cut)>);

/// The union of the ranges.
impl FromIterator<Range> for Multirange {
    fn from_iter<I: IntoIterator<Item = Range>>(ranges: I) -> Multirange {
        let mut ranges: Vec<_> = ranges.into_iter().filter_map(|range| range.0).collect();
        ranges.sort();
        ranges.dedup_by(|next, kept| {
            let touches = next.0 <= kept.1;
            if touches && next.1 >= kept.1 {
                kept.1 = next.1.clone();
            }
            touches
        });
        Multirange(ranges)
    }
}

impl Multirange {
    pub fn ranges(&self) -> impl Iterator<Item = Range> {
        self.0.iter().map(|(lower, upper)| Range::of(lower, upper))
    }

    /// The smallest range that contains it.
    pub fn hull(&self) -> Range {
        self.0.first().zip(self.0.last()).map_or(Range::EMPTY, |(first, last)| Range::of(&first.0, &last.1))
    }

    /// Its ranges that end after the cut.
    fn after(&self, cut: &Cut) -> &[(Cut, Cut)] {
        &self.0[self.0.partition_point(|(_, upper)| upper <= cut)..]
    }

    pub fn contains_point(&self, point: Point) -> bool {
        let cut = Cut::At(point, super::Side::Before);
        self.after(&cut).first().is_some_and(|(lower, _)| *lower <= cut)
    }

    pub fn contains(&self, other: &Multirange) -> bool {
        other
            .0
            .iter()
            .all(|(from, to)| self.after(from).first().is_some_and(|(lower, upper)| lower <= from && to <= upper))
    }

    pub fn overlaps(&self, other: &Multirange) -> bool {
        let (few, many) = if self.0.len() < other.0.len() { (self, other) } else { (other, self) };
        few.0.iter().any(|(from, to)| many.after(from).first().is_some_and(|(lower, _)| lower < to))
    }

    pub fn union(&self, other: &Multirange) -> Multirange {
        self.ranges().chain(other.ranges()).collect()
    }

    pub fn intersection(&self, other: &Multirange) -> Multirange {
        let parts = self.0.iter().flat_map(|(lower, upper)| {
            let met = other.after(lower).iter().take_while(move |(from, _)| from < upper);
            met.map(move |(from, to)| Range::of(from.max(lower), upper.min(to)))
        });
        parts.collect()
    }

    pub fn difference(&self, other: &Multirange) -> Multirange {
        let starts = [&Cut::BelowAll].into_iter().chain(other.0.iter().map(|(_, upper)| upper));
        let ends = other.0.iter().map(|(lower, _)| lower).chain([&Cut::AboveAll]);
        self.intersection(&starts.zip(ends).map(|(start, end)| Range::of(start, end)).collect())
    }

    /// Bytes that sort as the multiranges do. A multirange of one range, or of none, has the key of that range.
    pub fn sort_key(&self) -> Vec<u8> {
        self.0.iter().flat_map(|(lower, upper)| upper.key_after(&lower.key_after(&[]))).collect()
    }
}

impl RangeType {
    /// # Errors
    /// `22P02` for a text that is no multirange, and the errors of its ranges.
    pub fn parse_multirange(self, text: &str, context: &TimeContext) -> Result<Multirange> {
        let malformed = |rest: &str, detail: &str| {
            Error::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("malformed multirange literal: \"{text}\""))
                .detail(if rest.is_empty() { "Unexpected end of input." } else { detail })
        };
        let rest = text.trim_start_matches(is_space).strip_prefix('{');
        let mut rest = rest.ok_or_else(|| malformed(text, "Missing left brace."))?.trim_start_matches(is_space);
        let mut ranges = Gathered::new();
        while !rest.starts_with('}') {
            if !ranges.all.is_empty() {
                let next =
                    rest.strip_prefix(',').ok_or_else(|| malformed(rest, "Expected comma or end of multirange."))?;
                rest = next.trim_start_matches(is_space);
            }
            let length = match rest.get(..5) {
                Some(word) if word.eq_ignore_ascii_case("empty") => word.len(),
                _ if rest.starts_with(['[', '(']) => range_length(rest).ok_or_else(|| malformed("", ""))?,
                _ => return Err(malformed(rest, "Expected range start.")),
            };
            ranges.push(self.parse(&rest[..length], context)?)?;
            rest = rest[length..].trim_start_matches(is_space);
        }
        match rest[1..].chars().all(is_space) {
            true => Ok(ranges.all.into_iter().collect()),
            false => Err(malformed(rest, "Junk after closing right brace.")),
        }
    }

    pub fn multirange_text(self, value: &Multirange, formatter: &Formatter) -> String {
        format!("{{{}}}", value.ranges().map(|range| self.text(&range, formatter)).collect::<Vec<_>>().join(","))
    }

    pub(crate) fn read_multirange(self, mut bytes: &[u8]) -> Result<Multirange> {
        let mut ranges = Gathered::new();
        for _ in 0..take_count(&mut bytes)? {
            let length = take_count(&mut bytes)?;
            ranges.push(self.read_binary(bytes.split_off(..length).ok_or_else(insufficient)?)?)?;
        }
        if bytes.is_empty() { Ok(ranges.all.into_iter().collect()) } else { Err(wrong_length()) }
    }

    pub(crate) fn write_multirange(self, value: &Multirange, out: &mut Vec<u8>) -> Result<()> {
        out.extend((value.0.len() as u32).to_be_bytes());
        for range in value.ranges() {
            let mut bytes = Vec::new();
            self.write_binary(&range, &mut bytes)?;
            out.extend((bytes.len() as u32).to_be_bytes());
            out.extend(bytes);
        }
        Ok(())
    }
}

/// The ranges that have been read so far. A bound such as `1e131000` is thousands of times as large as its text.
struct Gathered {
    all: Vec<Range>,
    /// Parameters and loaded rows are read without an allowance.
    memory: Charge,
}

impl Gathered {
    fn new() -> Gathered {
        Gathered { all: Vec::new(), memory: ARRAYS.empty_charge() }
    }

    fn push(&mut self, range: Range) -> Result<()> {
        if self.all.last().is_some_and(|last| is_same(last, &range)) {
            return Ok(());
        }
        for bound in [range.lower(), range.upper()] {
            if let Some(Point::Numeric(Numeric::Finite(Decimal { digits: Integer::Large(digits), .. }))) = bound {
                // A byte for each bit covers the number and the copies of its text.
                allowance::count(digits.bits() as usize);
                self.memory.grow(digits.bits() as usize)?;
            }
        }
        self.all.push(range);
        Ok(())
    }
}

/// Equal numbers may differ in their scales, which the result shows.
fn is_same(one: &Range, other: &Range) -> bool {
    let scales = |range: &Range| {
        [range.lower(), range.upper()].map(|bound| match bound {
            Some(Point::Numeric(Numeric::Finite(number))) => number.scale,
            _ => 0,
        })
    };
    scales(one) == scales(other) && one == other
}

fn take_count(bytes: &mut &[u8]) -> Result<usize> {
    let (count, rest) = bytes.split_first_chunk::<4>().ok_or_else(insufficient)?;
    *bytes = rest;
    Ok(u32::from_be_bytes(*count) as usize)
}

/// The length of the range at the start of the text, with its closing bracket.
fn range_length(text: &str) -> Option<usize> {
    let (mut is_quoted, mut bytes) = (false, text.bytes().enumerate());
    loop {
        match bytes.next()? {
            (_, b'\\') => _ = bytes.next(),
            (_, b'"') => is_quoted = !is_quoted,
            (at, b']' | b')') if !is_quoted => return Some(at + 1),
            _ => {}
        }
    }
}
