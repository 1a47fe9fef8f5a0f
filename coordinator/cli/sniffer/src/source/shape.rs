//! The ways in which a JSON value holds rows.

use super::json_string;
use crate::objects::{has_time, holds_time, is_nested, is_time, items, parts, string};
use crate::record::COLUMNS_MAX;
use crate::time::moment;

/// Names, and values as JSON.
pub type Members = Vec<(String, String)>;
pub type Lists<'a> = Vec<(String, Vec<&'a str>)>;

/// A row is made of its key, its value in each list, and its members. Any of the three may be absent.
#[derive(Default)]
pub struct Shape<'a> {
    pub keys: Vec<String>,
    pub lists: Lists<'a>,
    pub rows: Vec<&'a str>,
    /// For the values of rows that are arrays.
    pub names: Vec<String>,
    /// The members beside the rows that gave them names or times.
    pub siblings: Vec<String>,
}

impl<'a> Shape<'a> {
    /// An array of objects or of arrays. Its `siblings` may have the names of its columns, and further columns.
    pub fn of_array(mut rows: Vec<&'a str>, siblings: &Lists<'a>) -> Shape<'a> {
        if !rows[0].starts_with('[') {
            return Shape { rows, ..Shape::default() };
        }
        let first = items(rows[0]);
        let named = siblings.iter().find(|(name, _)| is_list_of_names(name));
        let mut names = named.map_or_else(Vec::new, |(_, names)| names.iter().map(|name| column_name(name)).collect());
        if rows.len() > 1
            && first.iter().all(|name| name.starts_with('"') && string(name).starts_with(char::is_alphabetic))
            && !has_time(rows[0])
            && has_time(rows[1])
        {
            names = items(rows.remove(0)).into_iter().map(string).collect();
        }
        let times = siblings
            .iter()
            .find(|(_, values)| values.len() == rows.len() && is_time(&string(values[0])) && !has_time(rows[0]));
        Shape {
            siblings: named.iter().chain(&times).map(|(name, _)| name.clone()).collect(),
            lists: times.iter().map(|(_, times)| ("time".to_owned(), times.clone())).collect(),
            rows,
            names,
            keys: Vec::new(),
        }
    }

    /// An object with a member for each row, or with one such object for each column.
    pub fn of_object(members: &[(String, &'a str)]) -> Option<Shape<'a>> {
        let [(_, first), _, ..] = members else { return None };
        let keyed = || {
            let (keys, rows) = members.iter().cloned().unzip();
            Shape { keys, rows, ..Shape::default() }
        };
        if members.iter().all(|(key, _)| is_time(key)) {
            return Some(keyed());
        }
        let keys_of = |value: &str| {
            value.starts_with('{').then(|| parts(value).into_iter().map(|(key, _)| key).collect::<Vec<_>>())
        };
        let keys = keys_of(first).filter(|keys| keys.len() > 1)?;
        if members.iter().any(|(_, value)| keys_of(value).as_ref() != Some(&keys)) {
            return None;
        }
        let values = |object: &'a str| parts(object).into_iter().map(|(_, value)| value).collect::<Vec<_>>();
        let is_flat = !values(first).into_iter().any(is_nested);
        if is_flat && members.len() < COLUMNS_MAX && keys.iter().all(|key| is_time(key) || key.parse::<u64>().is_ok()) {
            let lists = members.iter().map(|(name, column)| (name.clone(), values(column))).collect();
            return Some(Shape { keys, lists, ..Shape::default() });
        }
        (is_flat && members.len() > 2 && has_time(first)).then(keyed)
    }

    pub fn len(&self) -> usize {
        self.lists.first().map_or(self.rows.len(), |(_, values)| values.len())
    }

    pub fn row(&self, at: usize) -> Members {
        let key = self
            .keys
            .get(at)
            .map(|key| (if is_time(&self.keys[0]) { "time" } else { "key" }.to_owned(), json_string(key)));
        let listed = self.lists.iter().map(|(name, values)| (name.clone(), values[at].to_owned()));
        key.into_iter()
            .chain(listed)
            .chain(self.rows.get(at).into_iter().flat_map(|row| members_of(row, &self.names)))
            .collect()
    }

    pub fn has_times(&self) -> bool {
        [0, self.len() - 1].into_iter().flat_map(|at| self.row(at)).any(|(_, value)| holds_time(&value))
    }

    /// The member that has a time of day, if that never steps back and so belongs to one date.
    pub fn clock(&self) -> Option<String> {
        let read = |value: &str| moment::time_of_day(&string(value));
        let (name, _) = self.row(0).into_iter().find(|(_, value)| read(value).is_some())?;
        let clocks = (0..self.len()).map(|at| read(&self.row(at).iter().find(|(own, _)| *own == name)?.1));
        clocks.is_sorted().then_some(name)
    }
}

pub fn is_list_of_names(name: &str) -> bool {
    ["columns", "column_names", "columnNames", "fields", "headers", "header", "legend"].contains(&name)
}

/// A column may be described by an object.
fn column_name(value: &str) -> String {
    let members = if value.starts_with('{') { parts(value) } else { Vec::new() };
    let name =
        ["name", "text", "label", "title", "id"].iter().find_map(|key| members.iter().find(|(own, _)| own == key));
    string(name.map_or(value, |(_, name)| name))
}

/// The arrays of plain values in an object, and in the objects that it wraps.
pub fn lists_in<'a>(object: &'a str, depth: usize, lists: &mut Lists<'a>) {
    for (name, value) in parts(object).into_iter().filter(|(_, value)| is_nested(value)) {
        let values = if value.starts_with('[') { items(value) } else { vec![value] };
        match values[..] {
            [only] if only.starts_with('{') && depth > 0 && !(is_list_of_names(&name) && value.starts_with('[')) => {
                lists_in(only, depth - 1, lists)
            }
            [first, ..] if !is_nested(first) || is_list_of_names(&name) && value.starts_with('[') => {
                lists.push((name, values))
            }
            _ => {}
        }
    }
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
