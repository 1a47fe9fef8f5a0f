//! InfluxDB's line protocol. As on the HTTP port, the lines of one series and time become one row, in which later values count.

use super::{InputFile, json_string, listed, write_object};
use crate::column::wider;
use crate::layout::Class;
use crate::options::{OddLines, ReadOptions};
use crate::record::{COLUMNS_MAX, LeftOut};
use crate::time::Form;
use crate::time::moment::{Moment, Offset};
use anyhow::{bail, ensure};
use lineprotocol::export::{Section, is_statement};
use lineprotocol::{Line, Lines, NANOS, OPEN_STRING, SERIES, TIME, Value};
use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Read, Seek, Write};
use xxhash_rust::xxh3::xxh3_64;

pub const KIND: &str = "line protocol";
const MEASUREMENTS_MAX: usize = 10_000;
const POINT_BYTES_MAX: usize = 16 << 20;
/// A string may have line ends.
const POINT_LINES_MAX: u64 = 1000;
/// So much of the file is merged in memory at a time. A larger file is first partitioned by a hash of series and time.
const PARTITION_BYTES: u64 = 16 << 20;
const PARTITIONS_MAX: u64 = 512;
const NO_TIME: i64 = i64::MIN;

/// Names, and values as JSON.
type Members = Vec<(String, String)>;

impl ReadOptions {
    /// The unit of the times of line protocol, if `--time-format` gives one.
    ///
    /// # Errors
    /// For a format that is no such unit.
    pub fn unit_ns(&self) -> anyhow::Result<Option<i64>> {
        Ok(match self.time_format {
            None => None,
            Some(Form::Unix(unit)) => Some(1000_i64.pow(3 - unit as u32)),
            Some(_) => bail!("for line protocol, --time-format takes unix, unix-ms, unix-us or unix-ns"),
        })
    }
}

/// Whether most of its first lines are points.
pub(super) fn begins(sample: &str) -> bool {
    let start =
        sample.split_inclusive('\n').filter(|line| !is_statement(line.as_bytes())).take(200).collect::<String>();
    let (mut lines, mut line) = (Lines::new(start.as_bytes(), None, NO_TIME), Line::default());
    let sound = std::iter::from_fn(|| {
        Some(
            lines.read(&mut line)?.is_ok()
                && !line.measurement.contains('=')
                && !Class::of(&line.measurement).is_value(),
        )
    })
    .collect::<Vec<_>>();
    2 * sound.iter().filter(|is_sound| **is_sound).count() + usize::from(sound.first() == Some(&true)) > sound.len()
}

pub(super) fn rows_of(file: &InputFile, options: &ReadOptions) -> anyhow::Result<InputFile> {
    let count = file.contents.bytes / PARTITION_BYTES + 1;
    ensure!(
        count <= PARTITIONS_MAX,
        "it has more than {} GiB of line protocol; use --points",
        (PARTITIONS_MAX * PARTITION_BYTES) >> 30
    );
    let mut partitions = (0..count).map(|_| tempfile::tempfile().map(BufWriter::new)).collect::<Result<Vec<_>, _>>()?;
    let (mut counts, mut types) = (BTreeMap::<String, u64>::new(), BTreeMap::new());
    let is_wanted = |name: &str| options.rows_in.as_deref().is_none_or(|wanted| wanted == name || wanted == ".");
    let (mut has_nanos, mut first_section) = (false, None);
    let left_out = visit_points(file, options, |line, section| {
        *counts.entry(line.measurement.to_string()).or_default() += 1;
        ensure!(counts.len() <= MEASUREMENTS_MAX, "it has more than {MEASUREMENTS_MAX} measurements");
        if !is_wanted(&line.measurement) || options.rows_in.is_none() && counts.len() > 1 {
            return Ok(());
        }
        let first = first_section.get_or_insert_with(|| section.clone());
        ensure!(
            first == section,
            "line {}: the points of the databases or retention policies {} would overwrite each other. \
             Export each by itself, or choose one with --first-row and --last-row",
            line.number,
            listed(&[first.name(), section.name()])
        );
        has_nanos |= line.time_ns != NO_TIME && line.time_ns % 1000 != 0;
        // Lines without a time are never merged.
        let mut key = format!(
            "{:?} {} {} ",
            line.measurement,
            line.time_ns,
            if line.time_ns == NO_TIME { line.number } else { 0 }
        );
        line.push_series(&mut key);
        let partition = &mut partitions[(xxh3_64(key.as_bytes()) % count) as usize];
        serde_json::to_writer(partition, &(key, members(line, options, &mut types)))?;
        ensure!(types.len() <= COLUMNS_MAX, "it has more than {COLUMNS_MAX} tags and fields");
        Ok(())
    })?;
    let (taken, others) = counts.keys().cloned().partition::<Vec<_>, _>(|name| is_wanted(name));
    ensure!(
        !taken.is_empty() && (taken.len() == 1 || options.rows_in.is_some()),
        "it has the measurements {}. Say --rows-in with one of them, or --rows-in . for all in one table",
        listed(&[taken, others].concat())
    );
    let mut rows_count = 0;
    let rows = InputFile::temporary(file.label.clone(), |out| {
        partitions.into_iter().try_for_each(|partition| merge(partition, out).map(|count| rows_count += count))
    })?;
    let merged_count = taken.iter().map(|name| counts[name]).sum::<u64>() - rows_count;
    let notes = [
        Some(format!("the rows are the points of {}", listed(&taken))),
        (!others.is_empty()).then(|| format!("left out: the points of {}", listed(&others))),
        left_out.note("no point"),
        (merged_count > 0)
            .then(|| format!("{merged_count} of the lines are merged into others of the same series and time")),
        options
            .time_format
            .is_none()
            .then(|| "the unit of each time is taken from its size; --time-format names it".to_owned()),
        (has_nanos && !types.contains_key(NANOS)).then(|| "times are cut to microseconds".to_owned()),
    ];
    Ok(InputFile { kind: Some(KIND), types, notes: notes.into_iter().flatten().collect(), ..rows })
}

fn visit_points(
    file: &InputFile,
    options: &ReadOptions,
    mut visit: impl FnMut(&Line<'_>, &Section) -> anyhow::Result<()>,
) -> anyhow::Result<LeftOut> {
    let unit_ns = options.unit_ns()?;
    let (mut input, mut text, mut left_out, mut first) = (file.text()?, Vec::new(), LeftOut::default(), 1);
    let mut section = Section::default();
    for last in 1..=options.last_row.unwrap_or(u64::MAX) {
        if Read::take(&mut input, POINT_BYTES_MAX as u64).read_until(b'\n', &mut text)? == 0 {
            break;
        }
        ensure!(text.len() < POINT_BYTES_MAX, "line {first} has more than {} MiB", POINT_BYTES_MAX >> 20);
        let mut line = Line::default();
        let read = Lines::new(&text, unit_ns, NO_TIME)
            .read(&mut line)
            .filter(|_| options.first_row.is_none_or(|row| row <= first));
        match read.map(|read| read.and_then(|()| line.name_columns())) {
            None => section.read_comment(&text),
            Some(Ok(())) => visit(&Line { number: first as usize, ..line }, &section)?,
            Some(Err(OPEN_STRING)) if last - first < POINT_LINES_MAX => continue,
            Some(Err(why)) if first < last => bail!("line {first}: {why}"),
            Some(Err(_)) if is_statement(&text) || options.odd_lines == Some(OddLines::Skip) => {
                left_out.add(first, &String::from_utf8_lossy(&text))
            }
            Some(Err(why)) => bail!("line {first}: {why}. Say --odd-lines skip to leave such lines out"),
        }
        text.clear();
        first = last + 1;
    }
    ensure!(text.is_empty(), "line {first}: {OPEN_STRING}");
    Ok(left_out)
}

/// A table that the HTTP port has made also gets the columns of its key.
fn members(line: &Line<'_>, options: &ReadOptions, types: &mut BTreeMap<String, &'static str>) -> Members {
    let mut members = Members::new();
    let mut add = |name: &str, ty: &'static str, value: String| {
        let known = types.entry(name.to_owned()).or_insert(ty);
        *known = wider(known, ty);
        members.push((name.to_owned(), value));
    };
    let is_in_table = |name: &str| options.existing.iter().any(|(own, _)| own == name);
    if line.time_ns != NO_TIME {
        let time = Moment { local_us: line.time_ns.div_euclid(1000), has_time: true, offset: Offset::Seconds(0) };
        add(TIME, "timestamptz", json_string(&time.text(0)));
    }
    if options.rows_in.as_deref() == Some(".") {
        add("_measurement", "text", json_string(&line.measurement));
    }
    line.tags.iter().for_each(|(name, value)| add(name, "text", json_string(value)));
    for (name, value) in &line.fields {
        match value {
            Value::Float(value) => add(name, "double precision", format!("{value:?}")),
            Value::Integer(value) => add(name, "bigint", value.to_string()),
            Value::Unsigned(value) => add(name, "numeric", value.to_string()),
            Value::Boolean(value) => add(name, "boolean", value.to_string()),
            Value::Text(value) => add(name, "text", json_string(value)),
        }
    }
    if is_in_table(SERIES) {
        let mut series = String::new();
        line.push_series(&mut series);
        add(SERIES, "text", json_string(&series));
    }
    if is_in_table(NANOS) {
        add(NANOS, "smallint", line.time_ns.rem_euclid(1000).to_string());
    }
    members
}

/// Returns the number of rows.
fn merge(partition: BufWriter<File>, out: &mut dyn Write) -> anyhow::Result<u64> {
    let mut partition = partition.into_inner()?;
    partition.rewind()?;
    let (mut rows, mut places) = (Vec::<Members>::new(), HashMap::new());
    for point in serde_json::Deserializer::from_reader(BufReader::new(partition)).into_iter::<(String, Members)>() {
        let (key, members) = point?;
        let place = *places.entry(key).or_insert(rows.len());
        let Some(row) = rows.get_mut(place) else {
            rows.push(members);
            continue;
        };
        for (name, value) in members {
            match row.iter_mut().rfind(|(known, _)| *known == name) {
                Some((_, earlier)) => *earlier = value,
                None => row.push((name, value)),
            }
        }
    }
    rows.iter().try_for_each(|row| write_object(out, row))?;
    Ok(rows.len() as u64)
}
