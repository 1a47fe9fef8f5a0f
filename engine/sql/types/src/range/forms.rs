//! The text and the binary form of a range.
//!
//! ```text
//! flags u8 | for each bound that it has: length i32, the binary form of the subtype
//! ```

use super::{Point, Range, RangeType, float_of_rank, rank_of_float};
use crate::datetime::{
    parse_date, parse_time, parse_timestamp, parse_timestamptz, write_date, write_time, write_timestamp,
    write_timestamptz,
};
use crate::digits::push_integer;
use crate::numeric::Numeric;
use crate::plain::{insufficient, is_space, parse_integer, parse_uuid, uuid_text};
use crate::{ColumnBinary, ColumnBuilder, Formatter, PgType, TimeContext, parse_float8, write_float8};
use proto::{Error, Result, SqlState};
use std::borrow::Cow;

const EMPTY: u8 = 0x01;
const INCLUDES_LOWER: u8 = 0x02;
const INCLUDES_UPPER: u8 = 0x04;
const UNBOUNDED_BELOW: u8 = 0x08;
const UNBOUNDED_ABOVE: u8 = 0x10;

const DELIMITERS: [char; 3] = [',', ')', ']'];

impl RangeType {
    /// # Errors
    /// `22P02` for a text that is no range, and the errors of its bounds.
    pub fn parse(self, text: &str, context: &TimeContext) -> Result<Range> {
        let malformed = |detail: &str| {
            Error::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("malformed range literal: \"{text}\""))
                .detail(detail)
        };
        let start = text.trim_start_matches(is_space);
        if let Some((_, rest)) = start.split_at_checked(5).filter(|(word, _)| word.eq_ignore_ascii_case("empty")) {
            return if rest.chars().all(is_space) {
                Ok(Range::EMPTY)
            } else {
                Err(malformed("Junk after \"empty\" key word."))
            };
        }
        let rest = start.strip_prefix(['[', '(']).ok_or_else(|| malformed("Missing left parenthesis or bracket."))?;
        let (lower, rest) = split_bound(rest).ok_or_else(|| malformed("Unexpected end of input."))?;
        let rest = rest.strip_prefix(',').ok_or_else(|| malformed("Missing comma after lower bound."))?;
        let (upper, end) = split_bound(rest).ok_or_else(|| malformed("Unexpected end of input."))?;
        let rest = end.strip_prefix([']', ')']).ok_or_else(|| malformed("Too many commas."))?;
        if !rest.chars().all(is_space) {
            return Err(malformed("Junk after right parenthesis or bracket."));
        }
        let point = |bound: Option<Cow<str>>| bound.map(|text| self.parse_point(&text, context)).transpose();
        self.between(point(lower)?, point(upper)?, (start.starts_with('['), end.starts_with(']')))
    }

    /// Reads a value of `ty`, which is this range type or its multirange type, and writes it as `formatter` does.
    pub(crate) fn rewritten(
        self,
        ty: &PgType,
        text: &str,
        context: &TimeContext,
        formatter: &Formatter,
    ) -> Result<String> {
        Ok(match ty.as_multirange() {
            Some(_) => self.multirange_text(&self.parse_multirange(text, context)?, formatter),
            None => self.text(&self.parse(text, context)?, formatter),
        })
    }

    fn parse_point(self, text: &str, context: &TimeContext) -> Result<Point> {
        Ok(Point::Integer(match self {
            RangeType::Int4 | RangeType::ContinuousInt4 => parse_integer::<i32>(text, "integer")?.into(),
            RangeType::Int8 | RangeType::ContinuousInt8 => parse_integer(text, "bigint")?,
            RangeType::Numeric => return Numeric::parse(text).map(Point::Numeric),
            RangeType::Date | RangeType::ContinuousDate => parse_date(text, context)?.into(),
            RangeType::Timestamp => parse_timestamp(text, context)?,
            RangeType::Timestamptz => parse_timestamptz(text, context)?,
            RangeType::Float8 => rank_of_float(parse_float8(text)?),
            RangeType::Time => parse_time(text, context)?,
            RangeType::Uuid => return Ok(Point::Text(uuid_text(&parse_uuid(text)?))),
            RangeType::Text => return Ok(Point::Text(text.to_owned())),
        }))
    }

    /// With [`Formatter::UTC`], this is the text that a column holds.
    pub fn text(self, range: &Range, formatter: &Formatter) -> String {
        if range.is_empty() {
            return "empty".to_owned();
        }
        let mut out = Vec::with_capacity(64);
        out.push(if range.includes_lower() { b'[' } else { b'(' });
        self.write_bound(range.lower(), formatter, &mut out);
        out.push(b',');
        self.write_bound(range.upper(), formatter, &mut out);
        out.push(if range.includes_upper() { b']' } else { b')' });
        String::from_utf8(out).expect("bounds are written as UTF-8")
    }

    fn write_bound(self, bound: Option<&Point>, formatter: &Formatter, out: &mut Vec<u8>) {
        let start = out.len();
        match (bound, self) {
            (None, _) => {}
            (Some(Point::Numeric(value)), _) => value.write(out),
            (Some(Point::Integer(days)), RangeType::Date | RangeType::ContinuousDate) => {
                write_date(*days as i32, &formatter.styles, out)
            }
            (Some(Point::Integer(us)), RangeType::Timestamp) => write_timestamp(*us, &formatter.styles, out),
            (Some(Point::Integer(us)), RangeType::Timestamptz) => write_timestamptz(*us, formatter, out),
            (Some(Point::Integer(us)), RangeType::Time) => write_time(*us, out),
            (Some(Point::Integer(rank)), RangeType::Float8) => write_float8(float_of_rank(*rank), out),
            (Some(Point::Text(text)), _) => return write_text_bound(text, out),
            (Some(Point::Integer(value)), _) => push_integer(*value, out),
        }
        if out[start..].contains(&b' ') {
            out.insert(start, b'"');
            out.push(b'"');
        }
    }

    pub(crate) fn read_binary(self, bytes: &[u8]) -> Result<Range> {
        let (flags, mut rest) = bytes.split_first().ok_or_else(insufficient)?;
        let mut bounds = ColumnBuilder::new(self.subtype(), TimeContext::UTC, 2);
        for unbounded in [UNBOUNDED_BELOW, UNBOUNDED_ABOVE] {
            if flags & (EMPTY | unbounded) != 0 {
                bounds.append_null();
                continue;
            }
            let (length, after) = rest.split_first_chunk::<4>().ok_or_else(insufficient)?;
            let (bound, after) =
                after.split_at_checked(u32::from_be_bytes(*length) as usize).ok_or_else(insufficient)?;
            bounds.append_binary(bound)?;
            rest = after;
        }
        if !rest.is_empty() {
            return Err(Error::new(SqlState::PROTOCOL_VIOLATION, "invalid message format"));
        }
        if flags & EMPTY != 0 {
            return Ok(Range::EMPTY);
        }
        let mut points = self.points(&bounds.finish())?;
        self.between(points[0].take(), points[1].take(), (flags & INCLUDES_LOWER != 0, flags & INCLUDES_UPPER != 0))
    }

    pub(crate) fn write_binary(self, range: &Range, out: &mut Vec<u8>) -> Result<()> {
        let flags = [
            (range.is_empty(), EMPTY),
            (range.includes_lower(), INCLUDES_LOWER),
            (range.includes_upper(), INCLUDES_UPPER),
            (range.is_unbounded_below(), UNBOUNDED_BELOW),
            (range.is_unbounded_above(), UNBOUNDED_ABOVE),
        ];
        out.push(flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).sum());
        let bounds = self.point_column(&[range.lower().cloned(), range.upper().cloned()]);
        let bounds = ColumnBinary::new(&bounds, self.subtype())?;
        for row in (0..2).filter(|row| !bounds.is_null(*row)) {
            let mut bound = Vec::new();
            bounds.write(row, &mut bound)?;
            out.extend((bound.len() as u32).to_be_bytes());
            out.extend(bound);
        }
        Ok(())
    }
}

fn write_text_bound(text: &str, out: &mut Vec<u8>) {
    match text.is_empty() || text.contains(|c: char| is_space(c) || "\"\\()[],".contains(c)) {
        true => out.extend(format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\"\"")).into_bytes()),
        false => out.extend_from_slice(text.as_bytes()),
    }
}

/// Which bounds the third argument of a constructor includes.
pub(super) fn parse_brackets(brackets: Option<&str>) -> Result<(bool, bool)> {
    match brackets.map(str::as_bytes) {
        Some(&[lower @ (b'[' | b'('), upper @ (b']' | b')')]) => Ok((lower == b'[', upper == b']')),
        Some(_) => Err(Error::new(SqlState::SYNTAX_ERROR, "invalid range bound flags")
            .hint("Valid values are \"[]\", \"[)\", \"(]\", and \"()\".")),
        None => Err(Error::new(SqlState::DATA_EXCEPTION, "range constructor flags argument must not be null")),
    }
}

/// The bound at the start of `text`, if there is one, and the rest from its delimiter on. `None` if no delimiter follows.
fn split_bound(text: &str) -> Option<(Option<Cow<'_, str>>, &str)> {
    let (bound, rest) = text.split_at(text.find(DELIMITERS)?);
    let unquoted = bound.strip_prefix('"').and_then(|inner| inner.strip_suffix('"')).unwrap_or(bound);
    if !unquoted.contains(['"', '\\']) {
        return Some(((!bound.is_empty()).then_some(Cow::Borrowed(unquoted)), rest));
    }
    let (mut bound, mut is_quoted, mut characters) = (String::new(), false, text.char_indices().peekable());
    loop {
        match characters.next()? {
            (at, next) if !is_quoted && DELIMITERS.contains(&next) => {
                return Some((Some(Cow::Owned(bound)), &text[at..]));
            }
            (_, '\\') => bound.push(characters.next()?.1),
            (_, '"') => match characters.next_if(|(_, next)| is_quoted && *next == '"') {
                Some(_) => bound.push('"'),
                None => is_quoted = !is_quoted,
            },
            (_, other) => bound.push(other),
        }
    }
}
