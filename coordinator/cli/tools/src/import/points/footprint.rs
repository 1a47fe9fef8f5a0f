//! The rows that a step of an export has written to. A later run leaves the step out only if they still have as many values.

use super::sender::Route;
use super::target::Target;
use super::windows::shown;
use crate::import::connection::SqlError;
use crate::import::table::{Table, quoted};
use lineprotocol::{Line, SERIES, TIME};
use std::collections::{BTreeMap, BTreeSet};
use syntax::literal;
use xxhash_rust::xxh3::Xxh3;

const SERIES_PER_QUERY: usize = 5000;

/// It has an entry for each series of the step, so the length of a step bounds it.
#[derive(Default)]
pub struct Footprint {
    /// By their schemas and names.
    tables: BTreeMap<String, BTreeMap<String, Written>>,
    /// That of the latest point.
    series: String,
    pub values_count: u64,
}

#[derive(Default)]
struct Written {
    fields: BTreeSet<String>,
    /// The first and the last time of each series. Other steps have its other times.
    times_ns: BTreeMap<String, (i64, i64)>,
}

impl Footprint {
    /// Takes a line whose fields have the names of their columns.
    pub fn add(&mut self, route: &Route, line: &Line<'_>) {
        let Route::Lines(schema) = route else { return };
        let written = entry(entry(&mut self.tables, schema, BTreeMap::new), &line.measurement, Written::default);
        for (name, _) in &line.fields {
            if !written.fields.contains(&**name) {
                written.fields.insert(name.to_string());
            }
        }
        self.series.clear();
        line.push_series(&mut self.series);
        let (first_ns, last_ns) = entry(&mut written.times_ns, &self.series, || (line.time_ns, line.time_ns));
        (*first_ns, *last_ns) = (line.time_ns.min(*first_ns), line.time_ns.max(*last_ns));
        self.values_count += line.fields.len() as u64;
    }

    /// A digest of how many values each field has in those rows now. `None` if the role finds none in some table.
    pub async fn seal(&self, target: &mut Target<'_>) -> anyhow::Result<Option<i64>> {
        let mut digest = Xxh3::new();
        for (schema, tables) in &self.tables {
            for (name, written) in tables {
                let table = Table { schema: schema.clone(), name: name.clone() };
                for series in Vec::from_iter(&written.times_ns).chunks(SERIES_PER_QUERY) {
                    let counts = match target.rows::<1>(&counting(&table, &written.fields, series)).await {
                        Ok(mut rows) => rows.pop(),
                        Err(error) if SqlError::code_of(&error).is_some_and(|code| code.class() == "42") => None,
                        Err(error) => return Err(error),
                    };
                    let Some([counts]) = counts else { return Ok(None) };
                    digest.update(counts.as_bytes());
                }
            }
        }
        Ok(Some(digest.digest().cast_signed()))
    }
}

/// A query for the number of each field's values in the times of these series. It gives no row if they have none.
fn counting(table: &Table, fields: &BTreeSet<String>, series: &[(&String, &(i64, i64))]) -> String {
    // A row has the microsecond in which its point lies.
    let time = |ns: i64| format!("'{}'::timestamptz", shown(ns.saturating_sub(ns.rem_euclid(1000))));
    let (mut names, mut ranges, mut min_ns, mut max_ns) = (Vec::new(), Vec::new(), i64::MAX, i64::MIN);
    for &(name, &(first_ns, last_ns)) in series {
        names.push(literal(name));
        ranges.push(format!("({}, {}, {})", literal(name), time(first_ns), time(last_ns)));
        (min_ns, max_ns) = (min_ns.min(first_ns), max_ns.max(last_ns));
    }
    let counts = Vec::from_iter(fields.iter().map(|name| format!("pg_catalog.count(t.{})", quoted(name))));
    format!(
        "SELECT ARRAY[{}]::text FROM {} AS t JOIN (VALUES {}) AS f (series, first_time, last_time) \
             ON t.{SERIES} = f.series AND t.\"{TIME}\" BETWEEN f.first_time AND f.last_time \
         WHERE t.{SERIES} IN ({}) AND t.\"{TIME}\" BETWEEN {} AND {} HAVING pg_catalog.count(*) > 0",
        counts.join(", "),
        table.sql(),
        ranges.join(", "),
        names.join(", "),
        time(min_ns),
        time(max_ns)
    )
}

/// Copies the name only if it is new.
pub fn entry<'a, T>(map: &'a mut BTreeMap<String, T>, name: &str, new: impl FnOnce() -> T) -> &'a mut T {
    if !map.contains_key(name) {
        map.insert(name.to_owned(), new());
    }
    map.get_mut(name).expect("it has just been inserted")
}
