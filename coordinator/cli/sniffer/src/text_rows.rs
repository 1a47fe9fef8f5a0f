//! The rows of a text, and where they end. A legend or totals may follow them, but no line among them is left out silently.

use crate::column::is_missing_time;
use crate::layout::{Class, Layout, lines_are};
use crate::names::{has_word, plain_name};
use crate::options::OddLines;
use crate::properties;
use crate::record::{LeftOut, Reader, Record, Records, SPACES, excerpt};
use anyhow::bail;
use std::io::BufRead;

/// A last line with one of these words closes a report.
const CLOSINGS: &str = "end eof ende fin trailer footer rows records lines count checksum generated exported copyright";
/// So many lines with values below the table may be another table.
const TABLE_LINES_MIN: u64 = 3;

pub struct Rows<R> {
    records: Records<R>,
    layout: Layout,
    odd_lines: Option<OddLines>,
    /// The last line of the previous row.
    previous_line: Option<u64>,
    /// The first line that may be a row of NULLs, and the first such line since the previous row.
    empty_line: Option<u64>,
    recent_empty_line: Option<u64>,
    count: u64,
    /// Among the rows.
    skipped: LeftOut,
    /// The note about the lines below the rows.
    below: Option<String>,
    stated_zone: Option<String>,
}

impl<R: BufRead> Rows<R> {
    pub fn new(input: R, layout: &Layout, odd_lines: Option<OddLines>, has_guards: bool) -> anyhow::Result<Rows<R>> {
        let mut records = Records::new(input, layout.separator, 1);
        records.has_guards = has_guards;
        records.skip_to(layout.first_line)?;
        Ok(Rows {
            records,
            layout: layout.clone(),
            odd_lines,
            previous_line: None,
            empty_line: None,
            recent_empty_line: None,
            count: 0,
            skipped: LeftOut::default(),
            below: None,
            stated_zone: None,
        })
    }

    fn next(&mut self) -> anyhow::Result<Option<Record>> {
        while self.layout.end_line.is_none_or(|end| self.records.line() < end) {
            match self.records.read()? {
                Some(record) if self.is_empty_row(&record) => {
                    let is_empty_text = self.layout.names.len() == 1 && record.value(0).is_some();
                    if is_empty_text || self.layout.keeps_empty_rows {
                        return Ok(Some(record));
                    }
                    self.recent_empty_line.get_or_insert(record.line);
                }
                Some(record) if record.is_decoration() => {}
                record => return Ok(record),
            }
        }
        Ok(None)
    }

    /// Whether a line has no value, but the form of a row. Spreadsheets write such lines for gaps, and databases for rows of NULLs.
    fn is_empty_row(&self, record: &Record) -> bool {
        let is_wide = record.len() >= self.layout.fields_min || self.layout.is_sheet;
        let has_null_words = || self.layout.anchor.is_some() && record.has_only_nulls();
        is_wide && (record.is_blank() || has_null_words())
    }

    /// Why a line is no row. A faulty date is left to the check of its column.
    fn fault(&self, record: &Record) -> Option<String> {
        if self.is_empty_row(record) {
            return None;
        }
        let width = self.layout.names.len();
        if record.filled_len() > width
            || record.len() < self.layout.fields_min && self.odd_lines != Some(OddLines::Fill)
        {
            return Some(format!("has {} fields where there are {width} columns", record.len()));
        }
        if record.is_comment()
            && self.layout.number_columns.first() == Some(&0)
            && Class::of(record.get(0)) == Class::Text
        {
            return Some("is a comment".to_owned());
        }
        let date = record.get(self.layout.anchor?).trim();
        let is_dated = match is_missing_time(date) {
            true => self.odd_lines != Some(OddLines::Skip) && !record.is_total() && has_values(record),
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
            && !record.is_total()
            && self.layout.number_columns.iter().all(|at| Class::of(record.get(*at)) != Class::Text)
    }

    /// Monitors repeat their header with the current time in it.
    fn repeats_names(&self, header: &Record, record: &Record) -> bool {
        let is_same = |at: &usize| header.get(*at) == record.get(*at);
        Some(header.line) == self.layout.header_line
            && header.len() == record.len()
            && self
                .layout
                .number_columns
                .last()
                .is_some_and(|at| is_same(at) && Class::of(record.get(*at)) == Class::Text)
            && (0..header.len()).all(|at| {
                is_same(&at) || Class::of(header.get(at)).is_value() || ["AM", "PM"].contains(&header.get(at))
            })
    }

    fn note_zone(&mut self, remark: &Record) {
        if self.stated_zone.is_none() && (remark.filled_len() <= 2 || self.layout.separator == SPACES) {
            self.stated_zone = properties::zone(&[remark], &[]);
        }
    }

    /// Passes over the rest, which begins with `record`, unless there are rows in it.
    fn end_at(&mut self, record: &Record, fault: &str) -> anyhow::Result<()> {
        let (line, anchor) = (record.line, self.layout.anchor);
        let is_dated = |record: &Record| anchor.is_some_and(|at| Class::of(record.get(at)) == Class::Moment);
        let is_apart = self.previous_line.is_some_and(|previous| line > previous + 1);
        let is_text = !has_values(record) && !record.get(0).starts_with(char::is_numeric);
        let is_closing = record.filled_len() < self.layout.fields_min
            && anchor.is_some()
            && has_word(&plain_name(&record.joined()), CLOSINGS);
        let is_set_off =
            is_apart || is_closing || record.is_total() || is_text && (anchor.is_some() || record.filled_len() == 1);
        let (mut is_end, mut last) = (self.previous_line.is_some() && is_set_off && !is_dated(record), line);
        let mut rich_count = 0;
        self.note_zone(record);
        while is_end {
            match self.next() {
                Ok(Some(later)) => {
                    if rich_count < TABLE_LINES_MIN {
                        self.note_zone(&later);
                    }
                    rich_count += u64::from(later.fields().filter(|field| Class::of(field).is_value()).count() > 1);
                    let is_row =
                        self.fault(&later).is_none() && (is_dated(&later) || anchor.is_none() && !later.is_total());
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
        if rich_count > self.count.max(TABLE_LINES_MIN) && !self.layout.is_given {
            bail!(
                "a longer table follows from line {line} on. Say --header-line with the line of its names, or --last-row {} for the {} rows above it",
                line - 1,
                self.count
            );
        }
        let hint = if rich_count >= TABLE_LINES_MIN { "; --header-line reads a table among them" } else { "" };
        self.below =
            Some(format!("{} left out, below the table: {}{hint}", lines_are(line, last), excerpt(&record.joined())));
        Ok(())
    }
}

impl<R: BufRead> Reader for Rows<R> {
    fn read(&mut self) -> anyhow::Result<Option<Record>> {
        while let Some(record) = self.next()? {
            let is_header = self
                .layout
                .header
                .iter()
                .any(|line| line.fields().eq(record.fields()) || self.repeats_names(line, &record));
            match self.fault(&record) {
                None if !is_header || self.layout.names.len() == 1 => {
                    self.empty_line = self.empty_line.or(self.recent_empty_line.take());
                    self.count += 1;
                    self.previous_line = Some(record.last_line());
                    return Ok(Some(record));
                }
                Some(fault) if !is_header && !record.is_comment() && self.odd_lines != Some(OddLines::Skip) => {
                    self.end_at(&record, &fault)?
                }
                _ => self.skipped.add(record.line, &record.joined()),
            }
        }
        Ok(None)
    }

    fn empty_line(&self) -> Option<u64> {
        // Empty lines set a legend apart from the rows.
        self.empty_line.or(self.recent_empty_line.filter(|_| self.below.is_none()))
    }

    fn stated_zone(&self) -> Option<String> {
        self.stated_zone.clone()
    }

    fn notes(&self) -> Vec<String> {
        let count = self.records.guards_count;
        let guards =
            (count > 0).then(|| format!("{count} values lose the apostrophe that guarded them from a spreadsheet"));
        self.skipped.note("no row").into_iter().chain(self.below.clone()).chain(guards).collect()
    }
}

fn has_values(record: &Record) -> bool {
    record.fields().any(|field| Class::of(field).is_value())
}
