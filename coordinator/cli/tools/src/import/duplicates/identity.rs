//! What makes a row of the file the same as a stored row.

use super::matching::Hashes;
use crate::import::input::Row;
use crate::import::target::{Class, Target};
use std::collections::BTreeSet;
use xxhash_rust::xxh3::xxh3_128;

/// The values from which a key is guessed.
const SAMPLE_VALUES: usize = 20_000;

/// A column whose name ends in one of these words describes a reading, and changes when that is corrected.
const REMARK_WORDS: &str = "status quality qc qualifier flag flags comment comments remark remarks note notes revision";
/// So does one that has only these values.
const STATES: &str = "on off ok yes no true false open closed good bad error fault alarm warning running stopped idle";
/// A column of labels or integers names a series if its name ends in one of these words.
const SERIES_WORDS: &str =
    "id no nr number serial sensor station device dev meter channel node site unit machine host port tag zone room";
/// A column of labels tells events of the same time apart if its name ends in one of these words.
const EVENT_WORDS: &str = "message msg event action";
/// A column of integers also names a series if it keeps its value for so many rows, in front of the readings.
const CONSTANT_ROWS_MIN: usize = 20;

/// Columns are given by their places in the file.
pub struct Identity {
    /// That of `--key`, or else the table's.
    pub key: Option<Vec<usize>>,
    /// In the table's key, NULL differs from NULL, so a row with one has no key. In `--key`, it is a value like any other.
    are_nulls_distinct: bool,
    /// The time and the columns that seem to name the series, or all columns if there is no time. This guess leads to
    /// questions and advice, but it never makes two rows the same.
    likely_key: Vec<usize>,
    /// The labels of the likely key that are in it only because they have one value in the first rows.
    doubtful: Vec<usize>,
    /// The likely key tells the first rows of the file apart.
    pub is_likely_unique: bool,
}

impl Identity {
    /// `new_columns` have no values in the table, so they do not name its series.
    pub fn new(target: &Target, given: Option<Vec<usize>>, first_rows: &[Row], new_columns: &[usize]) -> Identity {
        let all = Vec::from_iter(0..target.columns.len());
        let sample = &first_rows[..first_rows.len().min(SAMPLE_VALUES / all.len())];
        let distinct = |key: &[usize]| {
            let hashes = sample.iter().map(|row| hash(key.iter().map(|at| row.values[*at].as_deref())));
            hashes.collect::<BTreeSet<_>>().len()
        };
        let (are_nulls_distinct, key) = (given.is_none(), given.or_else(|| target.key.clone()));
        let Some(time) = target.time else {
            return Identity {
                key,
                are_nulls_distinct,
                likely_key: all,
                doubtful: Vec::new(),
                is_likely_unique: false,
            };
        };
        let class = |at: usize| target.columns[at].class;
        let last_word = |at: usize| target.columns[at].name.rsplit('_').next();
        let is_named = |at: usize, words: &str| words.split(' ').any(|word| Some(word) == last_word(at));
        let has_states = |at: usize| {
            let is_state = |value: &str| STATES.split(' ').any(|state| state.eq_ignore_ascii_case(value));
            sample.iter().all(|row| row.values[at].as_deref().is_some_and(is_state))
        };
        let is_remark = |at: usize| is_named(at, REMARK_WORDS) || has_states(at);
        let others = all.iter().filter(|at| **at != time && !new_columns.contains(at) && !is_remark(**at));
        let mut likely_key = vec![time];
        let labels = others.clone().copied().filter(|at| class(*at) == Class::Label);
        let (named, unnamed) =
            labels.partition::<Vec<_>, _>(|at| is_named(*at, SERIES_WORDS) || is_named(*at, EVENT_WORDS));
        likely_key.extend(named);
        let mut keys_count = distinct(&likely_key);
        // Any other label may itself be the reading, unless it tells rows apart or stays the same beside the readings.
        let has_numbers = all.iter().any(|at| *at != time && class(*at) != Class::Label);
        let mut doubtful = Vec::new();
        for at in unnamed {
            let count = distinct(&[&likely_key[..], &[at]].concat());
            if count > keys_count {
                likely_key.push(at);
                keys_count = count;
            } else if has_numbers && distinct(&[at]) == 1 {
                likely_key.push(at);
                doubtful.push(at);
            }
        }
        for &at in others.filter(|at| !matches!(class(**at), Class::Float | Class::Label)) {
            let count = distinct(&[&likely_key[..], &[at]].concat());
            let is_part = match (class(at), distinct(&[at])) {
                // The file of one sensor has the same number in every row. But so may a reading, above all in few rows.
                (Class::Integer, 1) => {
                    let has_readings = (at + 1..all.len()).any(|later| later != time && class(later) != Class::Label);
                    is_named(at, SERIES_WORDS) || sample.len() >= CONSTANT_ROWS_MIN && has_readings
                }
                // A series has several rows, unless the file has only one time. This is a row number or a measurement.
                (_, values_count) if values_count == sample.len() && distinct(&[time]) > 1 => false,
                _ => count > keys_count,
            };
            if is_part {
                likely_key.push(at);
                keys_count = count;
            }
        }
        Identity { key, are_nulls_distinct, likely_key, doubtful, is_likely_unique: keys_count == distinct(&all) }
    }

    /// Returns the identity by which rows are similar if they differ only in the doubtful labels, if there are such.
    pub fn but_for_doubtful_labels(&self, target: &Target) -> Option<Identity> {
        let likely_key = (0..target.columns.len()).filter(|at| !self.doubtful.contains(at)).collect();
        let is_needed = self.key.is_none() && !self.doubtful.is_empty();
        is_needed.then(|| Identity { key: None, likely_key, doubtful: Vec::new(), ..*self })
    }

    /// A stored row is of interest only if it has the values of a row of the file in these columns.
    pub fn columns(&self) -> &[usize] {
        self.key.as_ref().unwrap_or(&self.likely_key)
    }

    /// Their names with commas between them, as one word of a shell.
    pub fn names(&self, target: &Target) -> String {
        let names = self.columns().iter().map(|at| target.columns[*at].name.as_str()).collect::<Vec<_>>().join(",");
        match names.chars().all(|c| c.is_alphanumeric() || "_,".contains(c)) {
            true => names,
            false => format!("'{}'", names.replace('\'', "'\"'\"'")),
        }
    }

    pub fn hashes(&self, row: &[Option<&str>]) -> Hashes {
        let of = |places: &Vec<usize>| hash(places.iter().map(|at| row[*at]));
        let key = self.key.as_ref().filter(|key| !self.are_nulls_distinct || key.iter().all(|at| row[*at].is_some()));
        Hashes { key: key.map(of), likely_key: of(&self.likely_key), values: hash(row.iter().copied()) }
    }
}

/// NULL and the end of a value are bytes that UTF-8 does not have.
fn hash<'a>(values: impl Iterator<Item = Option<&'a str>>) -> u128 {
    let mut bytes = Vec::with_capacity(128);
    for value in values {
        bytes.extend_from_slice(value.map_or(&[0xfe], str::as_bytes));
        bytes.push(0xff);
    }
    xxh3_128(&bytes)
}
