//! Regular expressions over columns: the operators `~` and `~*`, and functions. `list` has the functions that return arrays.

mod list;

use super::letter_case::ascii_lower;
use super::like_pattern::SHORT_PATTERN_BYTES_MAX;
use crate::columns::text_at;
use crate::error::invalid;
use crate::options::shortcuts;
use crate::raise;
use crate::scalar::output::Output;
use crate::scalar::{Call, Function, Overload};
use crate::types::{BOOL, INT4, TEXT};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int32Array};
use arrow::datatypes::{DataType, Int32Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, Like, lit};
use patterns::regexp::{Groups, Options, Regex, Steps};
use proto::{Error, Shortcut};
use std::ops::Range;
use std::sync::Arc;

pub fn functions() -> Vec<Function> {
    let mut functions = vec![
        Function::fixed("regexp_is_match", [TEXT, TEXT], BOOL, |call| is_match(call, ""))
            .simplify(|a, _| as_like(a, false)),
        Function::fixed("regexp_imatch", [TEXT, TEXT], BOOL, |call| is_match(call, "i"))
            .simplify(|a, _| as_like(a, true)),
        Function::fixed("regexp_like", [TEXT, TEXT, TEXT], BOOL, |call| is_match(call, "")).optional(1),
        Function::new("regexp_replace", replace_types, replace),
        Function::fixed("regexp_group", [TEXT, TEXT], TEXT, group),
        Function::fixed("regexp_count", [TEXT, TEXT, INT4, TEXT], INT4, count).optional(2),
        // `(text, pattern, start, n, flags, group)`, all but two optional.
        Function::fixed("regexp_substr", [TEXT, TEXT, INT4, INT4, TEXT, INT4], TEXT, substr).optional(4),
        // As `regexp_substr`, with "the end?" before the flags.
        Function::fixed("regexp_instr", [TEXT, TEXT, INT4, INT4, INT4, TEXT, INT4], INT4, instr).optional(5),
    ];
    functions.extend(list::functions());
    functions
}

/// As many of `args` as there are types, `required` at least.
fn optional(types: &[DataType], args: &[DataType], required: usize, result: DataType) -> Option<Overload> {
    (required..=args.len()).contains(&types.len()).then(|| Overload::new(&args[..types.len()], result))
}

/// `(text, pattern, replacement)`, then flags, or `start [, n [, flags]]`.
fn replace_types(types: &[DataType]) -> Option<Overload> {
    match types {
        [_, _, _, fourth, rest @ ..] if fourth.is_integer() || !rest.is_empty() => {
            optional(types, &[TEXT, TEXT, TEXT, INT4, INT4, TEXT], 4, TEXT)
        }
        types => optional(types, &[TEXT, TEXT, TEXT, TEXT], 3, TEXT),
    }
}

/// The arguments of a call, and a pattern that is compiled once for as long as it stays the same from row to row.
struct Rows {
    arrays: Vec<ArrayRef>,
    compiled: Option<(String, String, Regex)>,
    steps: Steps,
    may_walk: bool,
}

impl Rows {
    fn new(call: &Call) -> Result<Rows> {
        let arrays = call.arrays()?;
        let offsets = arrays[0].as_string::<i32>().value_offsets();
        let steps = Steps::new((offsets[offsets.len() - 1] - offsets[0]) as usize);
        Ok(Rows {
            arrays,
            compiled: None,
            steps,
            may_walk: shortcuts(call.config).takes_always(Shortcut::OwnExpressions),
        })
    }

    fn has_null(&self, row: usize) -> bool {
        self.arrays.iter().any(|array| array.is_null(row))
    }

    /// Of a row without NULLs; empty when there is no such argument.
    fn text(&self, index: usize, row: usize) -> &str {
        self.arrays.get(index).and_then(|array| text_at(array, row)).unwrap_or("")
    }

    fn number(&self, index: usize, row: usize, default: i32) -> i32 {
        self.arrays.get(index).map_or(default, |array| array.as_primitive::<Int32Type>().value(row))
    }

    /// The row's pattern, and what may be spent on it.
    fn regex(&mut self, row: usize, flags: &str) -> Result<(&Regex, &mut Steps)> {
        let pattern = text_at(&self.arrays[1], row).unwrap_or("");
        if self.compiled.as_ref().is_none_or(|(of, with, _)| of != pattern || with != flags) {
            let regex = options(flags).and_then(|options| Regex::new(pattern, options)).map_err(raise)?;
            let regex = if self.may_walk { regex } else { regex.without_walks() };
            self.compiled = Some((pattern.to_owned(), flags.to_owned(), regex));
        }
        let (.., regex) = self.compiled.as_ref().expect("it was set above");
        Ok((regex, &mut self.steps))
    }
}

fn options(flags: &str) -> Result<Options, Error> {
    let mut options = Options::default();
    for flag in flags.chars().filter(|flag| *flag != 'g') {
        let unknown = || invalid(format!("invalid regular expression option: \"{flag}\""));
        options.set(flag).ok_or_else(unknown)?;
    }
    Ok(options)
}

/// # Errors
/// 22023 for the flag `g`, where a function looks for one match or for all anyhow.
fn refuse_global(flags: &str, function: &str) -> Result<()> {
    match flags.contains('g') {
        true => Err(raise(invalid(format!("{function}() does not support the \"global\" option")))),
        false => Ok(()),
    }
}

fn is_match(call: &Call, flags: &str) -> Result<ArrayRef> {
    if let (2, Some(ScalarValue::Utf8(Some(pattern)))) = (call.args.len(), call.scalar(1)) {
        return is_constant_match(call, pattern, flags);
    }
    let mut rows = Rows::new(call)?;
    let mut results = Vec::with_capacity(call.rows);
    for row in 0..call.rows {
        if rows.has_null(row) {
            results.push(None);
            continue;
        }
        let flags = if rows.arrays.len() == 3 { rows.text(2, row).to_owned() } else { flags.to_owned() };
        refuse_global(&flags, "regexp_like")?;
        let texts = Arc::clone(&rows.arrays[0]);
        let (regex, steps) = rows.regex(row, &flags)?;
        results.push(Some(regex.is_match(text_at(&texts, row).unwrap_or(""), steps).map_err(raise)?));
    }
    Ok(Arc::new(BooleanArray::from(results)))
}

fn is_constant_match(call: &Call, pattern: &str, flags: &str) -> Result<ArrayRef> {
    let texts = call.array(0)?;
    let texts = texts.as_string::<i32>();
    let regex = options(flags).and_then(|options| Regex::new(pattern, options)).map_err(raise)?;
    let mut steps = Steps::new(texts.value_data().len());
    let found = texts.iter().map(|text| text.map(|text| regex.is_match(text, &mut steps)).transpose());
    Ok(Arc::new(found.collect::<Result<BooleanArray, Error>>().map_err(raise)?))
}

/// A constant pattern without any sign of a regular expression is one for LIKE, which scans know how to use.
fn as_like(args: &[Expr], case_insensitive: bool) -> Result<Option<Expr>> {
    let [text, Expr::Literal(ScalarValue::Utf8(Some(pattern)), _)] = args else { return Ok(None) };
    let (from_start, body) = match pattern.strip_prefix('^') {
        Some(body) => (true, body),
        None => (false, pattern.as_str()),
    };
    let (to_end, body) = match body.strip_suffix('$') {
        Some(body) => (true, body),
        None => (false, body),
    };
    // psql puts each name in a group.
    let body = body.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')).unwrap_or(body);
    if !(1..=SHORT_PATTERN_BYTES_MAX).contains(&body.len()) || body.contains(|c: char| "\\^$.[]()|*+?{}".contains(c)) {
        return Ok(None);
    }
    let (text, body) = match case_insensitive {
        true if !body.is_ascii() => return Ok(None),
        true => (ascii_lower().call(vec![text.clone()]), body.to_ascii_lowercase()),
        false => (text.clone(), body.to_owned()),
    };
    let any = |is_anchored: bool| if is_anchored { "" } else { "%" };
    let escaped = body.replace('%', "\\%").replace('_', "\\_");
    let pattern = lit(format!("{}{escaped}{}", any(from_start), any(to_end)));
    Ok(Some(Expr::Like(Like::new(false, Box::new(text), Box::new(pattern), None, false))))
}

/// `substring(text from pattern)`: the first group of the first match, or all of it where there are no groups.
fn group(call: &Call) -> Result<ArrayRef> {
    let mut rows = Rows::new(call)?;
    let texts = Arc::clone(&rows.arrays[0]);
    let mut output = Output::new(call);
    for row in 0..call.rows {
        if rows.has_null(row) {
            output.null();
            continue;
        }
        let text = text_at(&texts, row).unwrap_or("");
        let (regex, steps) = rows.regex(row, "")?;
        let found = regex.find(text, 0, steps).map_err(raise)?;
        let part = found.and_then(|groups| groups[regex.groups_count().min(1)].clone());
        output.append_option(part.map(|range| &text[range]))?;
    }
    output.texts()
}

/// Where the search for the next match begins: behind this one, and a character on when it is empty.
fn after(text: &str, found: &Range<usize>) -> Option<usize> {
    match found.is_empty() {
        false => Some(found.end),
        true => text[found.end..].chars().next().map(|c| found.end + c.len_utf8()),
    }
}

/// All matches from byte `from` on, one after the other.
fn each_match(
    (regex, steps): (&Regex, &mut Steps),
    text: &str,
    from: usize,
    mut take: impl FnMut(Groups) -> Result<bool>,
) -> Result<()> {
    let mut from = Some(from);
    while let Some(at) = from
        && let Some(groups) = regex.find(text, at, steps).map_err(raise)?
    {
        let whole = whole(&groups);
        if !take(groups)? {
            break;
        }
        from = after(text, &whole);
    }
    Ok(())
}

fn whole(groups: &Groups) -> Range<usize> {
    groups[0].clone().expect("a match has a place")
}

/// The byte offset of a character that is counted from one; `None` beyond the end.
fn offset(text: &str, start: i32) -> Option<usize> {
    let index = start as usize - 1;
    text.char_indices().map(|(offset, _)| offset).chain([text.len()]).nth(index)
}

/// # Errors
/// 22023 when a parameter is outside its limits.
fn check(name: &str, value: i32, least: i32, most: i32) -> Result<()> {
    match (least..=most).contains(&value) {
        true => Ok(()),
        false => Err(raise(invalid(format!("invalid value for parameter \"{name}\": {value}")))),
    }
}

/// `\1` and `\&` in the replacement; the first match only, unless the flags have `g` or a number says which.
fn replace(call: &Call) -> Result<ArrayRef> {
    let mut rows = Rows::new(call)?;
    let (texts, replacements) = (Arc::clone(&rows.arrays[0]), Arc::clone(&rows.arrays[2]));
    let has_start = rows.arrays.get(3).is_some_and(|array| *array.data_type() == INT4);
    let mut output = Output::new(call);
    for row in 0..call.rows {
        if rows.has_null(row) {
            output.null();
            continue;
        }
        let (text, replacement) = (text_at(&texts, row).unwrap_or(""), text_at(&replacements, row).unwrap_or(""));
        let flags = rows.text(if has_start { 5 } else { 3 }, row).to_owned();
        let start = if has_start { rows.number(3, row, 1) } else { 1 };
        // A number given is stronger than the flag.
        let nth = match (rows.arrays.len() > 4, flags.contains('g')) {
            (true, _) => rows.number(4, row, 1),
            (false, is_global) => i32::from(!is_global),
        };
        check("start", start, 1, i32::MAX)?;
        check("n", nth, 0, i32::MAX)?;
        let (mut copied, mut count) = (0, 0);
        if let Some(from) = offset(text, start) {
            each_match(rows.regex(row, &flags)?, text, from, |groups| {
                count += 1;
                if nth > 0 && count < nth {
                    return Ok(true);
                }
                let whole = whole(&groups);
                output.push(&text[copied..whole.start])?;
                put(replacement, text, &groups, &mut output)?;
                copied = whole.end;
                Ok(nth == 0)
            })?;
        }
        output.push(&text[copied..])?;
        output.end();
    }
    output.texts()
}

/// Writes a replacement: `\1` to `\9` are groups, `\&` the match, `\\` a backslash, which is also what any other is.
fn put(replacement: &str, text: &str, groups: &Groups, output: &mut Output) -> Result<()> {
    let mut rest = replacement;
    while let Some((before, after)) = rest.split_once('\\') {
        output.push(before)?;
        let group = match after.as_bytes().first() {
            Some(b'&') => Some(0),
            Some(digit @ b'1'..=b'9') => Some(usize::from(digit - b'0')),
            _ => None,
        };
        rest = match (group, after.strip_prefix('\\')) {
            (Some(number), _) => {
                if let Some(Some(range)) = groups.get(number) {
                    output.push(&text[range.clone()])?;
                }
                &after[1..]
            }
            (None, Some(after)) => {
                output.push("\\")?;
                after
            }
            (None, None) => {
                output.push("\\")?;
                after
            }
        };
    }
    output.push(rest)
}

fn count(call: &Call) -> Result<ArrayRef> {
    let mut rows = Rows::new(call)?;
    let texts = Arc::clone(&rows.arrays[0]);
    let mut results = Vec::with_capacity(call.rows);
    for row in 0..call.rows {
        if rows.has_null(row) {
            results.push(None);
            continue;
        }
        let (text, flags) = (text_at(&texts, row).unwrap_or(""), rows.text(3, row).to_owned());
        let start = rows.number(2, row, 1);
        check("start", start, 1, i32::MAX)?;
        refuse_global(&flags, "regexp_count")?;
        let mut count = 0;
        if let Some(from) = offset(text, start) {
            each_match(rows.regex(row, &flags)?, text, from, |_| {
                count += 1;
                Ok(true)
            })?;
        }
        results.push(Some(count));
    }
    Ok(Arc::new(Int32Array::from(results)))
}

/// What `regexp_substr` and `regexp_instr` look for: the bytes of a match or a group; `None` when there is none.
fn nth_match(rows: &mut Rows, row: usize, text: &str, has_end: bool) -> Result<Option<Range<usize>>> {
    let flags_at = if has_end { 5 } else { 4 };
    let (start, nth) = (rows.number(2, row, 1), rows.number(3, row, 1));
    let (flags, group) = (rows.text(flags_at, row).to_owned(), rows.number(flags_at + 1, row, 0));
    check("start", start, 1, i32::MAX)?;
    check("n", nth, 1, i32::MAX)?;
    check("subexpr", group, 0, i32::MAX)?;
    refuse_global(&flags, if has_end { "regexp_instr" } else { "regexp_substr" })?;
    let (mut found, mut count) = (None, 0);
    if let Some(from) = offset(text, start) {
        each_match(rows.regex(row, &flags)?, text, from, |groups| {
            count += 1;
            if count == nth {
                found = groups.get(group as usize).cloned().flatten();
            }
            Ok(count < nth)
        })?;
    }
    Ok(found)
}

fn substr(call: &Call) -> Result<ArrayRef> {
    let mut rows = Rows::new(call)?;
    let texts = Arc::clone(&rows.arrays[0]);
    let mut output = Output::new(call);
    for row in 0..call.rows {
        let text = text_at(&texts, row).unwrap_or("");
        let found = if rows.has_null(row) { None } else { nth_match(&mut rows, row, text, false)? };
        output.append_option(found.map(|range| &text[range]))?;
    }
    output.texts()
}

/// Where a match begins, or what follows it begins; 0 for none.
fn instr(call: &Call) -> Result<ArrayRef> {
    let mut rows = Rows::new(call)?;
    let texts = Arc::clone(&rows.arrays[0]);
    let mut results: Vec<Option<i32>> = Vec::with_capacity(call.rows);
    for row in 0..call.rows {
        if rows.has_null(row) {
            results.push(None);
            continue;
        }
        let (text, end) = (text_at(&texts, row).unwrap_or(""), rows.number(4, row, 0));
        check("endoption", end, 0, 1)?;
        let found = nth_match(&mut rows, row, text, true)?;
        let place = found.map(|range| if end == 1 { range.end } else { range.start });
        results.push(Some(place.map_or(0, |offset| text[..offset].chars().count() as i32 + 1)));
    }
    Ok(Arc::new(Int32Array::from(results)))
}
