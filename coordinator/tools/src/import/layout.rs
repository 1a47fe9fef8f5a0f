//! Where the table lies in a text: its separator, its header, and what stands above, between and below its rows.

use super::moment::{self, ORDERS};
use super::number::{self, Decimal};
use super::record::{Reader, Record, Records};
use anyhow::bail;
use std::collections::{BTreeMap, BTreeSet};
use std::io::BufRead;

const SEPARATORS: [u8; 4] = *b",;\t|";
/// Records that tell how a file is laid out.
const SAMPLE_RECORDS: usize = 300;
/// Units of measurement in small letters.
const UNITS: [&str; 37] = [
    "s", "ms", "us", "min", "h", "d", "m", "mm", "cm", "km", "g", "kg", "t", "l", "ml", "a", "ma", "v", "mv", "kv",
    "w", "kw", "mw", "wh", "kwh", "mwh", "hz", "khz", "mhz", "pa", "hpa", "kpa", "bar", "mbar", "k", "c", "f",
];

#[derive(Debug, Clone, PartialEq)]
pub struct Layout {
    pub separator: u8,
    /// Of the columns; made up without a header.
    pub names: Vec<String>,
    pub header_line: Option<u64>,
    /// Of the first row.
    pub first_line: u64,
    /// Lines that are no rows, and why.
    pub notes: Vec<String>,
}

/// How the beginning of a file is laid out. `separator`: as somebody has said.
///
/// # Errors
/// When there is nothing in it.
pub fn find(sample: &str, separator: Option<u8>) -> anyhow::Result<Layout> {
    let (sample, first_line, said) = match sample.lines().next().and_then(|line| line.trim().strip_prefix("sep=")) {
        Some(mark) if mark.len() == 1 => {
            (sample.split_once(['\n', '\r']).map_or("", |(_, rest)| rest), 2, Some(mark.as_bytes()[0]))
        }
        _ => (sample, 1, None),
    };
    let wanted = separator.or(said);
    let candidates = wanted.map_or_else(|| SEPARATORS.to_vec(), |wanted| vec![wanted]);
    let read = candidates.iter().map(|separator| (*separator, records(sample, *separator, first_line)));
    // Where most rows have the same number of fields; of equals, the one with more.
    let best = read.max_by_key(|(_, records)| {
        let (width, count) = usual_width(records);
        if width > 1 { (count, width) } else { (0, 0) }
    });
    let Some((separator, records)) = best.filter(|(_, records)| !records.is_empty()) else {
        bail!("there are no rows in it");
    };
    let (width, _) = usual_width(&records);
    let is_value = |text: &str| {
        number::parse(text, Decimal::Point).or(number::parse(text, Decimal::Comma)).is_some()
            || ORDERS.iter().any(|order| moment::parse(text, *order).is_some())
    };
    let filled = |record: &Record| record.fields().filter(|field| !field.is_empty()).count();
    let is_row =
        |record: &Record| record.len() >= width && filled(record) >= width.min(2) && record.fields().any(is_value);
    let first_row = records.iter().position(is_row);
    // Names are all different; what stands above them, or units below, are mostly not.
    let above = &records[..first_row.unwrap_or(records.len())];
    let names = |record: &Record| record.fields().filter(|field| !field.is_empty()).collect::<BTreeSet<_>>().len();
    let is_header = |record: &&Record| record.len() >= width && names(record) * 2 > width;
    let header = above.iter().filter(is_header).max_by_key(|record| (names(record), std::cmp::Reverse(record.line)));
    let mut notes = Vec::new();
    let Some(header) = header else {
        let first = first_row.map_or(first_line, |row| records[row].line);
        if first > first_line {
            notes.push(format!("lines before {first}, above the rows, are left out"));
        }
        let names = (1..=width).map(|place| format!("column_{place}")).collect();
        return Ok(Layout { separator, names, header_line: None, first_line: first, notes });
    };
    if records.first().is_some_and(|first| first.line < header.line) {
        notes.push(format!("what stands above the header in line {} is left out", header.line));
    }
    let mut below = records.iter().skip_while(|record| record.line <= header.line);
    let mut first = below.next();
    if let Some(units) = first.filter(|record| is_units(record)) {
        notes.push(format!("line {}, with units, is left out", units.line));
        first = below.next();
    }
    let first_line = first.map_or(header.line + 1, |record| record.line);
    let mut names = header.fields().map(str::to_owned).collect::<Vec<_>>();
    while names.last().is_some_and(String::is_empty) {
        names.pop();
    }
    Ok(Layout { separator, names, header_line: Some(header.line), first_line, notes })
}

fn records(sample: &str, separator: u8, first_line: u64) -> Vec<Record> {
    let mut records = Records::new(sample.as_bytes(), separator, first_line);
    let mut found = Vec::new();
    // What is wrong with a record is said when it is read in earnest.
    while let Ok(Some(record)) = records.read() {
        if !is_no_row(&record) {
            found.push(record);
        }
        if found.len() == SAMPLE_RECORDS {
            break;
        }
    }
    found
}

/// The most frequent number of fields, and how many records have it.
fn usual_width(records: &[Record]) -> (usize, usize) {
    let mut counts = BTreeMap::<usize, usize>::new();
    records.iter().for_each(|record| *counts.entry(record.len()).or_default() += 1);
    counts.into_iter().max_by_key(|(width, count)| (*count, *width)).unwrap_or((0, 0))
}

/// Empty lines, comments, and the fences that chats put around a table.
pub fn is_no_row(record: &Record) -> bool {
    let first = record.get(0);
    record.is_blank() || record.len() == 1 && (first.starts_with("```") || first.starts_with('#'))
}

/// Whether it is a unit of measurement, or the sign of one.
pub fn is_unit(text: &str) -> bool {
    let has_mark = text.contains(['°', '%', '/', 'µ', '²', '³', '€', '$', '℃']);
    let is_short = text.chars().count() <= 8 && !text.contains(|c: char| c.is_ascii_digit());
    UNITS.contains(&text.to_lowercase().as_str()) || has_mark && is_short
}

fn is_units(record: &Record) -> bool {
    let stands_for_one = |field: &str| {
        let inner = field.trim_matches(['(', ')', '[', ']']);
        field.is_empty() || ["-", "--", "n/a"].contains(&inner) || is_unit(inner)
    };
    record.fields().all(stands_for_one)
}

/// The rows of a text, from the first one on.
pub struct Rows<R> {
    records: Records<R>,
    width: usize,
    first_line: u64,
    /// Nothing from here on is a row.
    end_line: Option<u64>,
}

impl<R: BufRead> Rows<R> {
    pub fn new(input: R, layout: &Layout, end_line: Option<u64>) -> Rows<R> {
        let records = Records::new(input, layout.separator, 1);
        Rows { records, width: layout.names.len(), first_line: layout.first_line, end_line }
    }
}

impl<R: BufRead> Reader for Rows<R> {
    fn read(&mut self) -> anyhow::Result<Option<Record>> {
        loop {
            let Some(record) = self.records.read()? else { return Ok(None) };
            if self.end_line.is_some_and(|end| record.line >= end) {
                return Ok(None);
            }
            if record.line < self.first_line || is_no_row(&record) {
                continue;
            }
            let too_many = (self.width..record.len()).any(|place| !record.get(place).is_empty());
            if too_many || (record.len() < self.width && !is_total(&record)) {
                bail!("line {} has {} fields where there are {} columns", record.line, record.len(), self.width);
            }
            return Ok(Some(record));
        }
    }
}

/// Whether a row says that it sums up those above.
pub fn is_total(record: &Record) -> bool {
    const WORDS: [&str; 18] = [
        "total",
        "totals",
        "grand total",
        "subtotal",
        "sum",
        "average",
        "avg",
        "mean",
        "min",
        "max",
        "summe",
        "gesamt",
        "insgesamt",
        "gesamtsumme",
        "mittelwert",
        "durchschnitt",
        "somme",
        "totaal",
    ];
    let first = record.fields().find(|field| !field.is_empty()).unwrap_or_default().to_lowercase();
    WORDS.contains(&first.trim_end_matches([':', ' ']))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROWS: &str = "2026-03-01,alpha,21.5,ok\n2026-03-02,beta,3,warn\n";

    fn found(text: &str) -> (Layout, Vec<u64>) {
        let layout = find(text, None).unwrap();
        let mut rows = Rows::new(text.as_bytes(), &layout, None);
        let mut lines = Vec::new();
        while let Some(row) = rows.read().unwrap() {
            lines.push(row.line);
        }
        (layout, lines)
    }

    #[test]
    fn a_table_is_found_among_what_people_write_around_it() {
        let header = "time,device,temp,state\n";
        let cases = [
            ("plain", format!("{header}{ROWS}"), 1, vec![2, 3]),
            ("a title", format!("Report,,,\n,,,\n{header}{ROWS}"), 3, vec![4, 5]),
            ("export details", format!("# Exported: 2020-02-03\nVersion 3\n\n{header}{ROWS}"), 4, vec![5, 6]),
            ("groups of columns", format!("Where,,What,\n{header}{ROWS}"), 2, vec![3, 4]),
            ("units", format!("{header},-,°C,\n{ROWS}"), 1, vec![3, 4]),
            ("a fence", format!("```csv\n{header}{ROWS}```\n"), 2, vec![3, 4]),
            ("its separator", format!("sep=,\n{header}{ROWS}"), 2, vec![3, 4]),
            ("bare separators", format!("{header}{ROWS},,,\n,,,\n"), 1, vec![2, 3]),
        ];
        for (what, text, header_line, lines) in cases {
            let (layout, found) = found(&text);
            assert_eq!((layout.header_line, found), (Some(header_line), lines), "{what}: {layout:?}");
            assert_eq!(layout.names, ["time", "device", "temp", "state"], "{what}");
        }
        let (layout, lines) = found(ROWS);
        assert_eq!((layout.header_line, lines, layout.names.len()), (None, vec![1, 2], 4));
    }

    #[test]
    fn rows_of_text_alone_are_rows() {
        let (layout, lines) = found("name,score\nann,\nbob,\ncy,3\n");
        assert_eq!((layout.names, lines), (vec!["name".to_owned(), "score".to_owned()], vec![2, 3, 4]));
        let (layout, _) = found("time;temp\n01.03.2026;21,5\n02.03.2026;22,5\n");
        assert_eq!((layout.separator, layout.names.len()), (b';', 2));
    }
}
