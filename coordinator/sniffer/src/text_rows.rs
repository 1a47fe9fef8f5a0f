//! The rows of a text, and where they end. A legend or totals may follow them, but no line among them is left out silently.

use crate::column::is_missing_time;
use crate::layout::{Class, Layout, lines_are};
use crate::names::is_among;
use crate::options::OddLines;
use crate::record::{Reader, Record, Records};
use anyhow::bail;
use std::io::BufRead;

const TOTALS: &str = "total totals subtotal sum average avg mean summe gesamt insgesamt gesamtsumme \
    mittelwert durchschnitt somme totaal";

pub struct Rows<R> {
    records: Records<R>,
    layout: Layout,
    odd_lines: Option<OddLines>,
    /// The last line of the previous row.
    previous_line: Option<u64>,
    /// The first line among the rows that was left out, and how many were.
    skipped: Option<(u64, u64)>,
    /// The first and the last line below the rows.
    below: Option<(u64, u64)>,
}

impl<R: BufRead> Rows<R> {
    pub fn new(input: R, layout: &Layout, odd_lines: Option<OddLines>) -> anyhow::Result<Rows<R>> {
        let mut records = Records::new(input, layout.separator, 1);
        records.skip_to(layout.first_line)?;
        Ok(Rows { records, layout: layout.clone(), odd_lines, previous_line: None, skipped: None, below: None })
    }

    fn next(&mut self) -> anyhow::Result<Option<Record>> {
        while self.layout.end_line.is_none_or(|end| self.records.line() < end) {
            match self.records.read()? {
                Some(record) if record.is_decoration() => {}
                record => return Ok(record),
            }
        }
        Ok(None)
    }

    /// Why a line is no row. A faulty date is left to the check of its column.
    fn fault(&self, record: &Record) -> Option<String> {
        let width = self.layout.names.len();
        if record.filled_len() > width
            || record.len() < self.layout.fields_min && self.odd_lines != Some(OddLines::Fill)
        {
            return Some(format!("has {} fields where there are {width} columns", record.len()));
        }
        let date = record.get(self.layout.anchor?).trim();
        let is_dated = match is_missing_time(date) {
            true => self.odd_lines != Some(OddLines::Skip) && !is_total(record) && has_values(record),
            false if record.filled_len() > 1 && self.odd_lines.is_none() && date.starts_with(char::is_numeric) => true,
            false => Class::of(date) == Class::Moment,
        };
        (!is_dated && !self.is_named_row(record))
            .then(|| format!("has {:?} where the others have a time", date.chars().take(40).collect::<String>()))
    }

    /// In a list of people or things, a row begins with its name and need not have a date.
    fn is_named_row(&self, record: &Record) -> bool {
        self.layout.anchor != Some(0)
            && self.odd_lines != Some(OddLines::Skip)
            && self.previous_line.is_none_or(|previous| record.line == previous + 1)
            && !record.get(0).is_empty()
            && !record.is_comment()
            && !is_total(record)
            && self.layout.number_columns.iter().all(|at| Class::of(record.get(*at)) != Class::Text)
    }

    /// Passes over the rest, which begins with `record`, unless there are rows in it.
    fn end_at(&mut self, record: &Record, fault: &str) -> anyhow::Result<()> {
        let (line, anchor) = (record.line, self.layout.anchor);
        let is_dated = |record: &Record| anchor.is_some_and(|at| Class::of(record.get(at)) == Class::Moment);
        let is_apart = self.previous_line.is_some_and(|previous| line > previous + 1);
        let is_text = !has_values(record) && !record.get(0).starts_with(char::is_numeric);
        let is_set_off = is_apart || is_total(record) || is_text && (anchor.is_some() || record.filled_len() == 1);
        let (mut is_end, mut last) = (self.previous_line.is_some() && is_set_off && !is_dated(record), line);
        while is_end {
            match self.next() {
                Ok(Some(later)) => {
                    let is_row =
                        self.fault(&later).is_none() && (is_dated(&later) || anchor.is_none() && !is_total(&later));
                    (is_end, last) = (!is_row && (is_apart || !is_dated(&later)), later.line);
                }
                Ok(None) => break,
                Err(_) => self.records.skip_line()?,
            }
        }
        if !is_end {
            let fill =
                if record.len() < self.layout.names.len() { " --odd-lines fill to add empty fields," } else { "" };
            bail!(
                "line {line} {fault}. Say --odd-lines skip to leave such lines out,{fill} or --last-row {} to stop there",
                line - 1
            );
        }
        self.below = Some((line, last));
        Ok(())
    }
}

impl<R: BufRead> Reader for Rows<R> {
    fn read(&mut self) -> anyhow::Result<Option<Record>> {
        while let Some(record) = self.next()? {
            let is_header = self.layout.header.iter().any(|line| line.fields().eq(record.fields()));
            match self.fault(&record) {
                None if !is_header || self.layout.names.len() == 1 => {
                    self.previous_line = Some(record.last_line());
                    return Ok(Some(record));
                }
                Some(fault) if !is_header && !record.is_comment() && self.odd_lines != Some(OddLines::Skip) => {
                    self.end_at(&record, &fault)?
                }
                _ => self.skipped.get_or_insert((record.line, 0)).1 += 1,
            }
        }
        Ok(None)
    }

    fn notes(&self) -> Vec<String> {
        let among = self.skipped.map(|(first, count)| match count {
            1 => format!("line {first} is left out, because it is no row"),
            _ => format!("line {first} and {} more are left out, because they are no rows", count - 1),
        });
        let below = self.below.map(|(first, last)| format!("{} left out, below the table", lines_are(first, last)));
        among.into_iter().chain(below).collect()
    }
}

fn has_values(record: &Record) -> bool {
    record.fields().any(|field| Class::of(field).is_value())
}

/// Whether a row says that it sums up those above.
pub fn is_total(record: &Record) -> bool {
    let first = record.fields().find(|field| !field.is_empty()).unwrap_or_default();
    first.len() < 40
        && first.starts_with(char::is_alphabetic)
        && first
            .to_lowercase()
            .split([' ', ':'])
            .any(|word| is_among(word, TOTALS) || first.len() <= 4 && is_among(word, "min max"))
}
