//! JSON: objects one behind the other, in lines of their own, in an array or just so. Each is a row, its members are columns.

use crate::names::{Timeliness, plain_name, timeliness};
use crate::options::ReadOptions;
use crate::profile::Profile;
use crate::record::{COLUMNS_MAX, LeftOut, Reader, Record};
use crate::time::moment;
use anyhow::{Context, bail};
use serde::de::IgnoredAny;
use std::collections::HashMap;
use std::io::BufRead;

/// Of one object: a brace that is not closed would take the rest of the file.
pub const OBJECT_BYTES_MAX: usize = 64 << 20;

/// Of the objects around a time.
const TIME_DEPTH_MAX: usize = 3;

/// What begins a comment, or the fence that chats put around a text: such lines are left out.
const ASIDE: [u8; 3] = *b"#/`";

/// Whether a text begins as JSON does.
pub fn begins(sample: &str) -> bool {
    let mut start = sample.trim_start();
    while start.as_bytes().first().is_some_and(|first| ASIDE.contains(first)) {
        start = start.split_once('\n').map_or("", |(_, rest)| rest.trim_start());
    }
    start.starts_with('{') || start.strip_prefix('[').is_some_and(|rest| rest.trim_start().starts_with(['{', '[']))
}

/// The members of all objects.
#[derive(Debug, Clone, Default)]
pub struct Members {
    pub names: Vec<String>,
    places: HashMap<String, usize>,
    /// Of which columns values are kept as JSON.
    is_json: Vec<bool>,
    /// The nested objects whose members are columns, because the time is among them.
    pub opened: Vec<String>,
}

impl Members {
    /// Opens the way to the time of the first row. An envelope may have a time of its own, but has few members.
    fn open(&mut self, object: &str, options: &ReadOptions) {
        for _ in 0..TIME_DEPTH_MAX {
            let own = self.values_in(object, "");
            let is_dated = own.iter().any(|(_, value)| !is_nested(value) && holds_time(value));
            let inner = own.iter().find(|(name, value)| {
                let name = plain_name(name);
                let is_kept = options.existing(&name).is_some()
                    || options.given_type(&name).is_some()
                    || options.is_skipped(&name)
                    || options.new_name(&name) != name;
                value.starts_with('{')
                    && holds_time(value)
                    && !is_kept
                    && (!is_dated || parts(value).len() > 2 * own.len())
            });
            self.opened.extend(inner.map(|(name, _)| name.clone()));
        }
    }

    fn values_in<'a>(&self, object: &'a str, prefix: &str) -> Vec<(String, &'a str)> {
        let mut values = Vec::new();
        for (mut name, value) in parts(object) {
            name.insert_str(0, prefix);
            match value.starts_with('{') && self.opened.contains(&name) {
                true => values.extend(self.values_in(value, &format!("{name}/"))),
                false if value == "null" && self.opened.contains(&name) => {}
                false => values.push((name, value)),
            }
        }
        values
    }

    fn place(&mut self, name: &str) -> anyhow::Result<usize> {
        if let Some(place) = self.places.get(name) {
            return Ok(*place);
        }
        if self.names.len() == COLUMNS_MAX {
            bail!("its objects have more than {COLUMNS_MAX} different members");
        }
        self.places.insert(name.to_owned(), self.names.len());
        self.names.push(name.to_owned());
        Ok(self.names.len() - 1)
    }
}

/// The members of the file, and what JSON says about their types.
///
/// # Errors
/// For what is no JSON, and for anything but objects.
pub fn looked_over(input: impl BufRead, options: &ReadOptions) -> anyhow::Result<(Members, Vec<Profile>)> {
    let (mut objects, mut members) = (Objects::new(input), Members::default());
    let wants_json = options.existing.iter().any(|(_, ty)| ty.starts_with("json"));
    let mut profiles = Vec::<Profile>::new();
    while let Some((_, object)) = objects.next()? {
        if members.names.is_empty() && !options.wants_no_time_column() && options.rows_in.as_deref() != Some(".") {
            members.open(&object, options);
        }
        for (name, value) in members.values_in(&object, "") {
            let place = members.place(&name)?;
            profiles.resize(members.names.len(), Profile::default());
            let profile = &mut profiles[place];
            match value.as_bytes().first() {
                Some(b'{' | b'[') => profile.typed = Some("jsonb"),
                // For a column of JSON, a string that is no JSON itself keeps its quotes.
                Some(b'"')
                    if wants_json
                        && options.existing(&plain_name(&name)).is_some_and(|(_, ty)| ty.starts_with("json"))
                        && check(&string(value)).is_err() =>
                {
                    profile.typed = Some("jsonb")
                }
                Some(b'n' | b'"') => {}
                _ => profile.has_points = true,
            }
        }
    }
    if members.names.is_empty() {
        bail!("there are no rows in it");
    }
    members.is_json = profiles.iter().map(|profile| profile.typed.is_some()).collect();
    Ok((members, profiles))
}

/// Reads objects as rows.
pub struct Rows<R> {
    objects: Objects<R>,
    members: Members,
}

impl<R: BufRead> Rows<R> {
    pub fn new(input: R, members: &Members) -> Rows<R> {
        Rows { objects: Objects::new(input), members: members.clone() }
    }
}

impl<R: BufRead> Reader for Rows<R> {
    fn read(&mut self) -> anyhow::Result<Option<Record>> {
        let Some((line, object)) = self.objects.next()? else { return Ok(None) };
        let mut values = vec![(None, false); self.members.names.len()];
        for (name, value) in self.members.values_in(&object, "") {
            let place = *self.members.places.get(&name).context("the file has changed meanwhile")?;
            values[place] = match value.as_bytes().first() {
                Some(b'n') => (None, false),
                Some(b'"') if !self.members.is_json[place] => (Some(string(value)), true),
                _ => (Some(value.to_owned()), false),
            };
        }
        let mut record = Record::at(line);
        for (value, is_quoted) in &values {
            record.push_value(value.as_deref());
            record.note_quotes(*is_quoted);
        }
        Ok(Some(record))
    }

    fn notes(&self) -> Vec<String> {
        Vec::from_iter(self.objects.comments.note("no object"))
    }
}

/// The texts of objects, each of them checked.
struct Objects<R> {
    input: R,
    line: u64,
    comments: LeftOut,
}

impl<R: BufRead> Objects<R> {
    fn new(input: R) -> Objects<R> {
        Objects { input, line: 1, comments: LeftOut::default() }
    }

    /// With the line where it begins.
    fn next(&mut self) -> anyhow::Result<Option<(u64, String)>> {
        let (mut object, mut depth, mut in_string, mut escaped, mut start) = (Vec::new(), 0_u32, false, false, 0);
        loop {
            let Some(byte) = self.input.fill_buf()?.first().copied() else {
                if depth > 0 {
                    bail!("line {start}: an object is not closed");
                }
                return Ok(None);
            };
            self.input.consume(1);
            self.line += u64::from(byte == b'\n');
            if depth == 0 {
                match byte {
                    b'{' => (depth, start) = (1, self.line),
                    // Between objects of an array.
                    b'[' | b',' | b']' | b' ' | b'\t' | b'\r' | b'\n' => continue,
                    aside if ASIDE.contains(&aside) => {
                        let rest = self.input.fill_buf()?.iter().take(200).take_while(|byte| **byte != b'\n');
                        self.comments.add(
                            self.line,
                            &String::from_utf8_lossy(&[&byte].into_iter().chain(rest).copied().collect::<Vec<_>>()),
                        );
                        self.input.skip_until(b'\n')?;
                        self.line += 1;
                        continue;
                    }
                    _ => bail!("line {}: there is something else than objects", self.line),
                }
                object.push(byte);
                continue;
            }
            object.push(byte);
            if object.len() > OBJECT_BYTES_MAX {
                bail!("line {start}: an object of more than {} MiB", OBJECT_BYTES_MAX >> 20);
            }
            match byte {
                _ if escaped => escaped = false,
                b'\\' => escaped = in_string,
                b'"' => in_string = !in_string,
                b'{' | b'[' if !in_string => depth += 1,
                b'}' | b']' if !in_string => depth -= 1,
                _ => {}
            }
            if depth == 0 {
                let text = String::from_utf8(object).with_context(|| format!("line {start}"))?;
                check(&text).with_context(|| format!("the object in line {start}"))?;
                return Ok(Some((start, text)));
            }
        }
    }
}

/// Python writes `NaN` and `Infinity`, which are no JSON, but are numbers here.
pub fn check(object: &str) -> serde_json::Result<()> {
    let Err(error) = serde_json::from_str::<IgnoredAny>(object) else { return Ok(()) };
    if !object.contains("NaN") && !object.contains("Infinity") {
        return Err(error);
    }
    // Every other part is within a string.
    let (mut plain, mut rest, mut in_string) = (String::with_capacity(object.len()), object, false);
    while !rest.is_empty() {
        let length = end_of_part(rest, in_string);
        let part = &rest[..length];
        match in_string {
            true => plain.push_str(part),
            false => plain.push_str(&part.replace("-Infinity", "0").replace("Infinity", "0").replace("NaN", "0")),
        }
        (rest, in_string) = (&rest[length..], !in_string);
    }
    serde_json::from_str::<IgnoredAny>(&plain).map(drop)
}

/// Behind the next quote, if any, that is not escaped.
pub fn end_of_part(text: &str, in_string: bool) -> usize {
    let mut escaped = false;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = in_string,
            b'"' => return at + 1,
            _ => {}
        }
    }
    text.len()
}

/// The members of an object that was checked, with the texts of their values: numbers keep all of their digits.
pub fn parts(object: &str) -> Vec<(String, &str)> {
    let inner = object[1..object.len() - 1].trim();
    let (mut parts, mut rest) = (Vec::new(), inner);
    while !rest.is_empty() {
        let name = &rest[..end(rest, b':')];
        let value = &rest[name.len() + 1..];
        let value = &value[..end(value, b',')];
        parts.push((string(name.trim()), value.trim()));
        rest = rest.get(name.len() + value.len() + 2..).unwrap_or_default();
    }
    parts
}

/// The same for an array.
pub fn items(array: &str) -> Vec<&str> {
    let (mut items, mut rest) = (Vec::new(), array[1..array.len() - 1].trim());
    while !rest.is_empty() {
        let item = &rest[..end(rest, b',')];
        items.push(item.trim());
        rest = rest.get(item.len() + 1..).unwrap_or_default();
    }
    items
}

/// Where `mark` stands that is in no string, object or array, or the end.
fn end(text: &str, mark: u8) -> usize {
    let (mut depth, mut in_string, mut escaped) = (0_u32, false, false);
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = in_string,
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth -= 1,
            _ if byte == mark && depth == 0 => return at,
            _ => {}
        }
    }
    text.len()
}

/// A string without its quotes; one with half a character, which no text has, stays as it is.
pub fn string(text: &str) -> String {
    serde_json::from_str(text).unwrap_or_else(|_| text.to_owned())
}

pub fn is_nested(value: &str) -> bool {
    value.starts_with(['{', '['])
}

pub fn is_time(text: &str) -> bool {
    let is_count = [8, 10, 13, 16, 19].contains(&moment::digits(text).0.len())
        && text.starts_with(['1', '2'])
        && text.parse::<f64>().is_ok();
    is_count || moment::in_any_order(text).is_some()
}

/// Whether an object or an array has a time among its own values.
pub fn has_time(row: &str) -> bool {
    let values =
        if row.starts_with('[') { items(row) } else { parts(row).into_iter().map(|(_, value)| value).collect() };
    values.into_iter().any(|value| is_time_within(value, 0))
}

/// Whether the value is a time, or an object with one inside.
pub fn holds_time(value: &str) -> bool {
    is_time_within(value, TIME_DEPTH_MAX)
}

fn is_time_within(value: &str, depth: usize) -> bool {
    match value.starts_with('{') {
        // Deep inside, a number needs a name that says so.
        true => {
            depth > 0
                && parts(value).iter().any(|(name, value)| {
                    is_time_within(value, depth - 1)
                        && (string(value).parse::<f64>().is_err() || timeliness(&plain_name(name)) > Timeliness::None)
                })
        }
        false => !is_nested(value) && is_time(&string(value)),
    }
}
