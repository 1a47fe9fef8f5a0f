//! The forms in which catalogs write things down, as far as no catalog is needed to read or write them: qualified names, lists
//! of options, sizes, and the widths of chunks.

use crate::error::invalid;
use crate::lists::element;
use crate::raise;
use crate::scalar::{Call, Function, Overload};
use crate::types::{BOOL, INT8, INTERVAL, NUMERIC, TEXT, text_array};
use arrow::array::{ArrayRef, AsArray, Int64Array, ListBuilder, StringArray, StringBuilder};
use arrow::datatypes::{DataType, IntervalMonthDayNano, IntervalMonthDayNanoType};
use datafusion::common::Result;
use proto::{Error, SqlState};
use std::sync::Arc;
use types::numeric::{Numbers, Numeric};

/// The two columns of `pg_options_to_table`, as lists.
pub const OPTION_COLUMNS: [&str; 2] = ["option_names", "option_values"];

pub fn functions() -> Vec<Function> {
    let [names, values] = OPTION_COLUMNS;
    let options = |types: &[DataType]| element(types.first()?).map(|_| Overload::new([text_array()], text_array()));
    vec![
        Function::fixed("parse_ident", [TEXT, BOOL], text_array(), parse_ident),
        Function::new(names, options, |call| option_parts(call, |name, _| Some(name))),
        Function::new(values, options, |call| option_parts(call, |_, value| value)),
        Function::fixed("pg_size_pretty", [NUMERIC], TEXT, pretty_sizes),
        Function::fixed("interval_to_usec", [INTERVAL], INT8, interval_to_usec),
    ]
}

fn parse_ident(call: &Call) -> Result<ArrayRef> {
    let (texts, strict) = (call.array(0)?, call.array(1)?);
    let mut lists = ListBuilder::new(StringBuilder::new());
    for (text, strict) in texts.as_string::<i32>().iter().zip(strict.as_boolean()) {
        let names = text.zip(strict).map(|(text, strict)| split_ident(text, strict)).transpose().map_err(raise)?;
        lists.append_option(names.map(|names| names.into_iter().map(Some)));
    }
    Ok(Arc::new(lists.finish()))
}

/// One part of each `name=value`. An option without `=` has no value.
fn option_parts(call: &Call, part: for<'a> fn(&'a str, Option<&'a str>) -> Option<&'a str>) -> Result<ArrayRef> {
    let mut lists = ListBuilder::new(StringBuilder::new());
    for options in call.array(0)?.as_list::<i32>().iter() {
        for option in options.iter().flat_map(|options| options.as_string::<i32>().iter().flatten()) {
            let (name, value) = option.split_once('=').map_or((option, None), |(name, value)| (name, Some(value)));
            lists.values().append_option(part(name, value));
        }
        lists.append(options.is_some());
    }
    Ok(Arc::new(lists.finish()))
}

fn pretty_sizes(call: &Call) -> Result<ArrayRef> {
    let sizes = Numbers::new(&call.array(0)?).map_err(raise)?;
    let text = |row: usize| -> proto::Result<Option<String>> { sizes.get(row)?.as_ref().map(with_unit).transpose() };
    Ok(Arc::new((0..call.rows).map(text).collect::<proto::Result<StringArray>>().map_err(raise)?))
}

/// As `extract(epoch FROM …)` counts: a year has 365.25 days, and each further month 30.
fn interval_to_usec(call: &Call) -> Result<ArrayRef> {
    const DAY_US: i128 = 86_400_000_000;
    let microseconds = |IntervalMonthDayNano { months, days, nanoseconds }| {
        let (years, months) = (i128::from(months / 12), i128::from(months % 12));
        let us = years * DAY_US * 1461 / 4 + (months * 30 + i128::from(days)) * DAY_US + i128::from(nanoseconds / 1000);
        i64::try_from(us).map_err(|_| raise(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "bigint out of range")))
    };
    let intervals = call.array(0)?;
    let intervals = intervals.as_primitive::<IntervalMonthDayNanoType>().iter();
    Ok(Arc::new(intervals.map(|interval| interval.map(microseconds).transpose()).collect::<Result<Int64Array>>()?))
}

/// `"Schema".table` into its names; bare ones are lower-cased. Not strict: what follows a name is ignored.
///
/// # Errors
/// 22023 for what is no list of identifiers.
pub fn split_ident(text: &str, strict: bool) -> proto::Result<Vec<String>> {
    let bad = || invalid(format!("string is not a valid identifier: \"{text}\""));
    let mut names = Vec::new();
    let mut rest = text.trim_start();
    loop {
        if let Some(quoted) = rest.strip_prefix('"') {
            let mut name = String::new();
            let mut chars = quoted.char_indices().peekable();
            let mut end = None;
            while let Some((at, c)) = chars.next() {
                match c {
                    '"' if chars.next_if(|(_, next)| *next == '"').is_some() => name.push('"'),
                    '"' => {
                        end = Some(at + 1);
                        break;
                    }
                    c => name.push(c),
                }
            }
            rest = &quoted[end.ok_or_else(bad)?..];
            names.push(name);
        } else {
            let is_part = |c: char| c.is_alphanumeric() || c == '_' || c == '$';
            let end = rest.find(|c| !is_part(c)).unwrap_or(rest.len());
            if end == 0 || rest.starts_with(|c: char| c.is_ascii_digit()) {
                return Err(bad());
            }
            names.push(rest[..end].to_lowercase());
            rest = &rest[end..];
        }
        rest = rest.trim_start();
        match rest.strip_prefix('.') {
            Some(more) => rest = more.trim_start(),
            None if rest.is_empty() || !strict => return Ok(names),
            None => return Err(bad()),
        }
    }
}

/// What `pg_size_pretty` gives for a `bigint`.
pub fn size_pretty(bytes: i64) -> String {
    with_unit(&Numeric::from_integer(bytes)).expect("dividing an integer does not overflow")
}

/// Halves round away from zero; a unit is used up to ten times the next.
fn with_unit(bytes: &Numeric) -> proto::Result<String> {
    let (mut size, mut unit) = (bytes.clone(), "bytes");
    let (kibi, limit) = (Numeric::from_integer(1024), Numeric::from_integer(10 * 1024));
    let mut divisor = Numeric::from_integer(1);
    for next in ["kB", "MB", "GB", "TB", "PB"] {
        if size.abs() < limit {
            break;
        }
        // The quotient keeps one more bit for the rounding, so that the size is rounded only once.
        let halves = bytes.whole_quotient(&divisor.times(&Numeric::from_integer(512))?)?;
        size = halves.plus(&Numeric::from_integer(halves.signum()))?.whole_quotient(&Numeric::from_integer(2))?;
        divisor = divisor.times(&kibi)?;
        unit = next;
    }
    Ok(format!("{size} {unit}"))
}

#[cfg(test)]
mod tests {
    use super::size_pretty;

    /// From PostgreSQL 15: `SELECT pg_size_pretty(…::bigint)`.
    #[test]
    fn sizes_print_as_postgres_prints_them() {
        let cases = [(0, "0 bytes"), (8192, "8192 bytes"), (10239, "10239 bytes"), (10240, "10 kB"), (16384, "16 kB")];
        for (bytes, text) in cases {
            assert_eq!(size_pretty(bytes), text);
        }
        assert_eq!(size_pretty(10 * 1024 * 1024 - 1), "10 MB");
        assert_eq!(size_pretty(3_145_728), "3072 kB");
        assert_eq!(size_pretty(1 << 40), "1024 GB");
    }
}
