//! The rows inside a single JSON document, as web APIs return them: an array of objects or of arrays, one array for each column,
//! or an object whose keys are times.

use super::{InputFile, json_string, listed, write_object};
use crate::objects::{self, OBJECT_BYTES_MAX, items, parts, string};
use crate::record::COLUMNS_MAX;
use crate::time::{moment, stated_zone};
use anyhow::{Context, ensure};
use std::io::{Read, Write};
use std::rc::Rc;

const DEPTH_MAX: usize = 8;
/// So many series of an array are looked into.
const SERIES_MAX: usize = 1000;
/// The objects of a file are series, rather than rows with a list, if they hold this many rows on average.
const SERIES_ROWS_MIN: usize = 10;

type Members = Vec<(String, String)>;

enum Shape<'a> {
    /// With the names for the values of rows that are arrays.
    Rows(Vec<&'a str>, Vec<String>),
    Columns(Vec<(String, Vec<&'a str>)>),
    Keyed(Vec<(String, &'a str)>),
}

struct Candidate<'a> {
    /// Member names with dots between them. The series of one array have the same.
    path: String,
    shape: Shape<'a>,
    /// What tells its series from the others.
    labels: Rc<Members>,
}

#[derive(Default)]
struct Search<'a> {
    candidates: Vec<Candidate<'a>>,
    zone: Option<String>,
}

/// `None` if the file's objects are the rows themselves.
pub(super) fn rows_of(file: &InputFile, wanted: Option<&str>) -> anyhow::Result<Option<InputFile>> {
    let mut bytes = Vec::new();
    file.text()?.take(OBJECT_BYTES_MAX as u64).read_to_end(&mut bytes)?;
    let Some(text) = std::str::from_utf8(&bytes).ok().map(unwrapped).filter(|text| objects::check(text).is_ok()) else {
        ensure!(wanted.is_none(), "--rows-in needs a single JSON document of at most {} MiB", OBJECT_BYTES_MAX >> 20);
        return Ok(None);
    };
    let mut search = Search::default();
    search.visit(text, "", &[], &Rc::default(), 0);
    let mut sizes = std::collections::BTreeMap::<String, (bool, usize)>::new();
    for Candidate { path, shape, .. } in &search.candidates {
        sizes.entry(path.clone()).or_insert_with(|| (shape.has_times(), 0)).1 += shape.len();
    }
    let mut paths = sizes.keys().cloned().collect::<Vec<_>>();
    let path = match wanted {
        Some(".") => return Ok(None),
        Some(wanted) => paths
            .iter()
            .find(|path| *path == wanted)
            .with_context(|| format!("{wanted:?} has no rows, but these have: {}", listed(&paths)))?
            .clone(),
        None => sizes.iter().rev().max_by_key(|(_, size)| **size).map(|(path, _)| path.clone()).unwrap_or_default(),
    };
    let chosen = search.candidates.iter().filter(|candidate| candidate.path == path).collect::<Vec<_>>();
    let Some(first) = chosen.first() else { return Ok(None) };
    let is_plain = path.is_empty() && matches!(&first.shape, Shape::Rows(rows, _) if rows[0].starts_with('{'));
    // Objects may have lists among their members and still be the rows.
    let is_detail =
        wanted.is_none() && !path.is_empty() && !first.shape.has_times() && (text.starts_with('[') || has_time(text));
    let is_record = path.is_empty()
        && text.starts_with('{')
        && !first.shape.has_times()
        && parts(text).iter().any(|(_, value)| !is_nested(value));
    let has_short_lists = wanted.is_none()
        && path.starts_with("[]")
        && sizes.get("").is_some_and(|(_, count)| sizes[&path].1 < SERIES_ROWS_MIN * count);
    if is_plain || is_detail || has_short_lists || is_record {
        return Ok(None);
    }
    let mut rows =
        InputFile::temporary(file.label.clone(), |out| chosen.iter().try_for_each(|candidate| candidate.write(out)))?;
    paths.retain(|other| *other != path && !other.is_empty());
    if !path.is_empty() {
        let others =
            if paths.is_empty() { String::new() } else { format!("; --rows-in also takes {}", listed(&paths)) };
        rows.notes.push(format!("the rows are those of the member {path:?}{others}"));
    }
    Ok(Some(InputFile { kind: Some("JSON"), stated_zone: search.zone, ..rows }))
}

/// Without the comments above it, and the fence that chats put around it.
fn unwrapped(text: &str) -> &str {
    let mut text = text.trim().trim_end_matches('`');
    while text.starts_with(['#', '/', '`']) {
        text = text.split_once('\n').map_or("", |(_, rest)| rest.trim_start());
    }
    text.trim_end()
}

impl<'a> Search<'a> {
    /// `names` are those that the enclosing object gives to columns.
    fn visit(&mut self, value: &'a str, path: &str, names: &[String], labels: &Rc<Members>, depth: usize) {
        if depth > DEPTH_MAX || !is_nested(value) {
            return;
        }
        let candidate = |shape: Shape<'a>| Candidate { path: path.to_owned(), shape, labels: Rc::clone(labels) };
        if value.starts_with('[') {
            let rows = items(value);
            if rows.is_empty() || !rows.iter().all(|row| is_nested(row)) {
                return;
            }
            // An array of arrays of objects is a list of series.
            if rows[0].starts_with('[') && items(rows[0]).first().is_some_and(|first| first.starts_with('{')) {
                return rows.into_iter().for_each(|series| self.visit(series, path, names, labels, depth + 1));
            }
            if rows.len() == 1 || rows.len() <= SERIES_MAX && !has_time(rows[0]) {
                for series in rows.iter().filter(|row| row.starts_with('{')) {
                    let own = parts(series)
                        .into_iter()
                        .filter(|(_, value)| rows.len() > 1 && !value.starts_with('[') && value.len() <= 1000);
                    let labels = labels
                        .iter()
                        .cloned()
                        .chain(own.map(|(name, value)| (name, value.to_owned())))
                        .collect::<Members>();
                    self.visit(series, &format!("{path}[]"), &[], &Rc::new(labels), depth + 1);
                }
            }
            return self.candidates.push(candidate(Shape::Rows(rows, names.to_vec())));
        }
        let members = parts(value);
        if members.len() > 1 && members.iter().all(|(key, _)| is_time(key)) {
            return self.candidates.push(candidate(Shape::Keyed(members)));
        }
        if members.len() > COLUMNS_MAX {
            return;
        }
        let mut columns = Vec::new();
        lists_in(value, DEPTH_MAX / 2, &mut columns);
        let is_names = |name: &str| ["columns", "column_names", "fields", "headers"].contains(&name);
        let names = columns
            .iter()
            .find(|(name, _)| is_names(name))
            .map_or_else(Vec::new, |(_, names)| names.iter().map(|name| string(name)).collect());
        let is_own = |name: &String| members.iter().any(|(own, _)| own == name);
        if let Some(count) =
            columns.iter().filter(|(name, _)| is_own(name) && !is_names(name)).map(|(_, values)| values.len()).max()
        {
            columns.retain(|(_, values)| values.len() == count);
            self.candidates.extend((columns.len() > 1).then(|| candidate(Shape::Columns(columns))));
        }
        for (name, value) in members {
            if self.zone.is_none() && !is_nested(value) && value != "null" {
                self.zone = stated_zone(&name, &string(value));
            }
            self.visit(
                value,
                &if path.is_empty() { name } else { format!("{path}.{name}") },
                &names,
                labels,
                depth + 1,
            );
        }
    }
}

/// The arrays of plain values in an object, and in the objects that it wraps.
fn lists_in<'a>(object: &'a str, depth: usize, lists: &mut Vec<(String, Vec<&'a str>)>) {
    for (name, value) in parts(object).into_iter().filter(|(_, value)| is_nested(value)) {
        let values = if value.starts_with('[') { items(value) } else { vec![value] };
        match values[..] {
            [only] if only.starts_with('{') && depth > 0 => lists_in(only, depth - 1, lists),
            [first, ..] if !is_nested(first) => lists.push((name, values)),
            _ => {}
        }
    }
}

fn is_nested(value: &str) -> bool {
    value.starts_with(['{', '['])
}

fn is_time(text: &str) -> bool {
    let is_count = [8, 10, 13].contains(&moment::digits(text).0.len())
        && text.starts_with(['1', '2'])
        && text.parse::<f64>().is_ok();
    is_count || moment::in_any_order(text).is_some()
}

fn has_time(row: &str) -> bool {
    members_of(row, &[]).iter().any(|(_, value)| !is_nested(value) && is_time(&string(value)))
}

fn members_of(row: &str, names: &[String]) -> Members {
    let name = |at: usize| names.get(at).cloned().unwrap_or_else(|| format!("column_{}", at + 1));
    match row.as_bytes().first() {
        Some(b'{') => {
            let own = parts(row);
            // GeoJSON has the values of a feature among its properties.
            let is_feature = own.iter().any(|(name, value)| name == "type" && *value == "\"Feature\"");
            let flat = own.into_iter().flat_map(|(name, value)| {
                if is_feature && name == "properties" && value.starts_with('{') {
                    parts(value)
                } else {
                    vec![(name, value)]
                }
            });
            flat.map(|(name, value)| (name, value.to_owned())).collect()
        }
        Some(b'[') => items(row).into_iter().enumerate().map(|(at, value)| (name(at), value.to_owned())).collect(),
        _ => vec![("value".to_owned(), row.to_owned())],
    }
}

impl Shape<'_> {
    fn len(&self) -> usize {
        match self {
            Shape::Rows(rows, _) => rows.len(),
            Shape::Columns(columns) => columns[0].1.len(),
            Shape::Keyed(rows) => rows.len(),
        }
    }

    fn row(&self, at: usize) -> Members {
        match self {
            Shape::Rows(rows, names) => members_of(rows[at], names),
            Shape::Columns(columns) => {
                columns.iter().map(|(name, values)| (name.clone(), values[at].to_owned())).collect()
            }
            Shape::Keyed(rows) => {
                [vec![("time".to_owned(), json_string(&rows[at].0))], members_of(rows[at].1, &[])].concat()
            }
        }
    }

    fn has_times(&self) -> bool {
        self.row(0).iter().any(|(_, value)| !is_nested(value) && is_time(&string(value)))
    }
}

impl Candidate<'_> {
    fn write(&self, out: &mut dyn Write) -> anyhow::Result<()> {
        for at in 0..self.shape.len() {
            let (mut row, mut taken) =
                ([self.shape.row(at), self.labels.to_vec()].concat(), std::collections::HashSet::new());
            for (place, (name, value)) in row.iter_mut().enumerate() {
                if !taken.insert(name.clone()) {
                    *name = format!("{name}_{}", place + 1);
                }
                // Each row is one line. A string has no raw line ends.
                *value = value.replace(['\r', '\n'], " ");
            }
            write_object(out, &row)?;
        }
        Ok(())
    }
}
