//! The logs of programs: each entry begins with its time and goes on in free text, perhaps over several lines, or is a line
//! of `key=value`.

use super::{InputFile, json_string, write_object};
use crate::layout::Class;
use crate::names::{Timeliness, is_among, plain_name, timeliness};
use crate::objects::{end_of_part, string};
use crate::options::{OddLines, ReadOptions};
use crate::record::{COLUMNS_MAX, LeftOut};
use crate::time::{ABBREVIATIONS, Start, moment};
use anyhow::{bail, ensure};
use std::io::BufRead;

const ENTRY_BYTES_MAX: usize = 16 << 20;
/// Before the first entry.
const BANNER_LINES_MAX: usize = 5;
const TIME_BYTES_MAX: usize = 48;
const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];

/// Unlike the rows of a table, messages differ in their number of words, and most of these are no values.
pub(super) fn begins(sample: &str) -> bool {
    let entries = sample.trim_start().lines().take(1000).map(entry);
    let banner = sample.trim_start().lines().take_while(|line| entry(line).is_none()).take(BANNER_LINES_MAX + 1);
    let is_header = |line: &str| timeliness(&plain_name(line)) > Timeliness::None || line.contains(SEPARATORS);
    if banner.clone().count() > BANNER_LINES_MAX
        || banner.clone().any(is_header)
        || entries.clone().flatten().next().is_none_or(|(_, message)| message.contains('\r'))
    {
        return false;
    }
    let messages =
        entries.flatten().map(|(_, message)| message.split_whitespace().collect::<Vec<_>>()).collect::<Vec<_>>();
    let texts_count = messages.iter().flatten().filter(|word| Class::of(word) == Class::Text).count();
    let words_count = messages.iter().flatten().count();
    match messages.iter().all(|words| words.len() == messages[0].len()) {
        true => messages[0].len() > 3 && 3 * texts_count > 2 * words_count,
        false => 2 * texts_count > words_count,
    }
}

/// Whether most of its first lines are `key=value key="a value"`.
pub(super) fn has_pairs(sample: &str) -> bool {
    let lines = sample.lines().filter(|line| !line.trim().is_empty()).take(1000);
    4 * lines.clone().filter(|line| pairs(line).is_some_and(|pairs| pairs.len() > 1)).count() > 3 * lines.count()
}

/// Names, and values as JSON. A time may stand before them.
fn pairs(line: &str) -> Option<Vec<(String, String)>> {
    let (mut pairs, mut rest) = entry(line)
        .map_or((Vec::new(), line.trim()), |(time, rest)| (vec![("time".to_owned(), json_string(time))], rest.trim()));
    while !rest.is_empty() && pairs.len() < COLUMNS_MAX {
        let (name, text) = rest
            .split_once('=')
            .filter(|(name, _)| name.chars().all(|c| c.is_alphanumeric() || "_-.@/".contains(c)))?;
        let end = match text.strip_prefix('"') {
            Some(quoted) => 1 + end_of_part(quoted, true),
            None => text.find(char::is_whitespace).unwrap_or(text.len()),
        };
        let value = text[..end].trim_end_matches(SEPARATORS);
        if pairs.iter().any(|(known, _)| known == name)
            || !value.starts_with('"') && value.contains('=') && value.contains(SEPARATORS)
        {
            return None;
        }
        pairs.push((name.to_owned(), json_string(&string(value))));
        rest = text[end..].trim_start_matches(SEPARATORS).trim_start();
    }
    rest.is_empty().then_some(pairs)
}

pub(super) fn rows_of_pairs(file: &InputFile, options: &ReadOptions) -> anyhow::Result<InputFile> {
    let (mut input, mut left_out) = (file.text()?, LeftOut::default());
    let rows = InputFile::temporary(file.label.clone(), |out| {
        for (number, line) in (1..).zip(std::iter::from_fn(|| next_line(&mut input).transpose())) {
            let line = line?;
            match pairs(&line) {
                Some(pairs) if pairs.is_empty() => {}
                Some(pairs) => write_object(out, &pairs)?,
                None if options.odd_lines == Some(OddLines::Skip) => left_out.add(number, &line),
                None => bail!(
                    "line {number} is not made of key=value like the others. Say --odd-lines skip to leave such lines out"
                ),
            }
        }
        Ok(())
    })?;
    let notes = Vec::from_iter(left_out.note("no row"));
    Ok(InputFile { kind: Some("a log of key=value"), is_all_quoted: true, notes, ..rows })
}

fn next_line(input: impl BufRead) -> anyhow::Result<Option<String>> {
    let mut line = String::new();
    let bytes = input.take(ENTRY_BYTES_MAX as u64).read_line(&mut line)?;
    ensure!(bytes < ENTRY_BYTES_MAX, "a line has more than {} MiB", ENTRY_BYTES_MAX >> 20);
    Ok((bytes > 0).then_some(line))
}

/// The longest start of the line that is a time, and the rest.
fn entry(line: &str) -> Option<(&str, &str)> {
    let line = line.strip_prefix('[').unwrap_or(line);
    let ends = line[..line.floor_char_boundary(TIME_BYTES_MAX)]
        .rmatch_indices(|c: char| c.is_whitespace() || c == ']' || SEPARATORS.contains(&c));
    let is_time = |text: &str| {
        // `GET` is also a zone, and `a` a half of the day.
        let last = text.rsplit(' ').next().unwrap_or_default();
        let may_end =
            last.contains(char::is_numeric) || is_among(last, "AM PM am pm UTC GMT") || is_among(last, ABBREVIATIONS);
        may_end
            && text.contains(':')
            && !text.contains(" - ")
            && !text.contains(['[', ']', '('])
            && (moment::in_any_order(text).is_some() || Start::is_needed(text))
    };
    let mut splits = ends.map(|(end, _)| (line[..end].trim_end_matches(':'), &line[end..]));
    let (time, rest) = splits.find(|(time, _)| is_time(time))?;
    let message = rest.strip_prefix(']').unwrap_or(rest).trim_start_matches([' ', '\u{a0}']);
    (!message.starts_with(SEPARATORS)).then_some((time, message))
}

pub(super) fn rows_of(file: &InputFile) -> anyhow::Result<InputFile> {
    let (mut input, mut joined_count) = (file.text()?, 0_u64);
    let mut banner = LeftOut::default();
    let mut rows = InputFile::temporary(file.label.clone(), |out| {
        let (mut time, mut message) = (String::new(), String::new());
        for number in 1.. {
            let line = next_line(&mut input)?.unwrap_or_default();
            let is_end = line.is_empty();
            ensure!(
                message.len() + line.len() < ENTRY_BYTES_MAX,
                "an entry has more than {} MiB",
                ENTRY_BYTES_MAX >> 20
            );
            let padded = format!("{} ", line.trim());
            let Some((next_time, next_message)) = entry(&padded).or(is_end.then_some(("", ""))) else {
                match (line.trim(), time.is_empty()) {
                    ("", _) => {}
                    (text, true) => banner.add(number, text),
                    _ => joined_count += 1,
                }
                message.extend(["\n", line.trim_end()]);
                continue;
            };
            if !time.is_empty() {
                write_object(
                    out,
                    &[("time", &time), ("message", &message)]
                        .map(|(name, value)| (name.to_owned(), json_string(value.trim_end()))),
                )?;
            }
            if is_end {
                break;
            }
            (time, message) = (next_time.to_owned(), next_message.trim_end().to_owned());
        }
        Ok(())
    })?;
    rows.notes.extend(banner.note("no row"));
    rows.types.insert("message".to_owned(), "text");
    rows.notes.push("the text after each time is one message; --separator splits it into columns".to_owned());
    rows.notes.extend(
        (joined_count > 0).then(|| format!("{joined_count} of the lines have no time and continue the message above")),
    );
    Ok(InputFile { kind: Some("a log"), ..rows })
}
