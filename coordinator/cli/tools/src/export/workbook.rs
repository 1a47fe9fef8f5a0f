//! Rows as the one sheet of an xlsx workbook. The library keeps a row in memory, and those before it in a temporary file.
//!
//! No cell is ever a formula or a link. A number or a time that Excel has no value for becomes text, and the user is told.

use super::{Encoder, Target};
use crate::client::connection::{Column, Row};
use anyhow::{Context, bail, ensure};
use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta};
use rust_xlsxwriter::{Format, Workbook};
use std::collections::BTreeSet;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use tokio_postgres::types::Type;

/// Excel's limit, less the header. No result has more columns than a sheet.
const ROWS_MAX: u32 = 1_048_575;
/// In units of UTF-16.
const TEXT_LENGTH_MAX: usize = 32_767;
const DIGITS_MAX: usize = 15;
const DAY_ZERO: NaiveDateTime = NaiveDate::from_ymd_opt(1899, 12, 30).expect("it is a date").and_time(NaiveTime::MIN);
/// From March 1900, before which spreadsheets count days differently, to the end of 9999.
const DAYS: Range<f64> = 61.0..2_958_466.0;
const DAY_US: f64 = 86_400e6;
/// Upper bounds of the XML for a cell with any number, and of that for a byte of a text.
const CELL_XML_BYTES: u64 = 400;
const ESCAPE_BYTES: u64 = 7;

const NOT_FINITE: &str = "NaN, infinity and numbers beyond Excel's range are written as text";
const TOO_PRECISE: &str =
    "numbers of more than 15 digits are written as text; to compute with them, round them or cast them to float";
const NO_SUCH_TIME: &str = "times that Excel does not have, such as those before March 1900, are written as text";
const MICROSECONDS: &str = "spreadsheets round its times to milliseconds; to keep the microseconds, cast them to text";

pub struct Sheet {
    workbook: Workbook,
    /// Each with the format of its numbers.
    columns: Vec<(Column, Format)>,
    /// With it, a text stays one when somebody edits its cell.
    text_format: Format,
    rows_count: u32,
    xml_bytes_max: u64,
    /// With the positions of their columns.
    notes: BTreeSet<(u16, &'static str)>,
}

enum Cell {
    Text,
    Bool(bool),
    Number(f64),
}

impl Sheet {
    pub fn new(columns: Vec<Column>) -> anyhow::Result<Sheet> {
        let (mut workbook, text_format) = (Workbook::new(), Format::new().set_num_format("@"));
        let sheet = workbook.add_worksheet_with_constant_memory()?.set_freeze_panes(1, 0)?;
        let mut formatted = Vec::new();
        for (at, column) in (0..).zip(columns) {
            let pattern = pattern(&column);
            sheet.write_string_with_format(0, at, &column.name, &text_format.clone().set_bold())?;
            // A number that is wider than its column is shown as ###.
            sheet.set_column_width(at, (column.name.len().max(pattern.len()).max(DIGITS_MAX) + 2) as f64)?;
            formatted.push((column, Format::new().set_num_format(pattern)));
        }
        Ok(Sheet { workbook, columns: formatted, text_format, rows_count: 0, xml_bytes_max: 0, notes: BTreeSet::new() })
    }

    fn append(&mut self, row: Row) -> anyhow::Result<()> {
        ensure!(
            self.rows_count < ROWS_MAX,
            "a sheet of Excel holds at most {ROWS_MAX} rows below its header; select fewer with --query, or export to .csv.gz or .parquet"
        );
        self.rows_count += 1;
        let (sheet, line) = (self.workbook.worksheet_from_index(0)?, self.rows_count);
        for ((at, (column, format)), value) in (0..).zip(&self.columns).zip(row) {
            let Some(value) = value else { continue };
            self.xml_bytes_max += CELL_XML_BYTES + ESCAPE_BYTES * value.len() as u64;
            let (cell, note) = cell(column, &value);
            self.notes.extend(note.map(|note| (at, note)));
            match cell {
                Cell::Text if value.encode_utf16().count() > TEXT_LENGTH_MAX => bail!(
                    "column \"{}\" of row {line} is longer than the {TEXT_LENGTH_MAX} characters that a cell of Excel holds; \
                     shorten it with --query, or choose another format",
                    column.name
                ),
                Cell::Text => sheet.write_string_with_format(line, at, value, &self.text_format)?,
                Cell::Bool(truth) => sheet.write_boolean(line, at, truth)?,
                Cell::Number(number) => sheet.write_number_with_format(line, at, number, format)?,
            };
        }
        Ok(())
    }
}

impl Encoder for Sheet {
    fn row(&mut self, row: Row, _: &mut Target) -> anyhow::Result<()> {
        with_temporary_file(|| self.append(row))
    }

    fn finish(&mut self, out: &mut Target) -> anyhow::Result<()> {
        // Not every reader knows ZIP64, so only a sheet that may need it gets it.
        self.workbook.use_zip_large_file(self.xml_bytes_max > u64::from(u32::MAX));
        with_temporary_file(|| Ok(self.workbook.save_to_writer(out)?))
    }

    fn notes(&self) -> Vec<String> {
        self.notes
            .iter()
            .map(|(at, note)| format!("Column \"{}\": {note}.", self.columns[usize::from(*at)].0.name))
            .collect()
    }
}

/// The library panics if it cannot write that file.
fn with_temporary_file(work: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<()> {
    let failure =
        || format!("cannot keep the sheet in {}; TMPDIR chooses another folder", std::env::temp_dir().display());
    catch_unwind(AssertUnwindSafe(work)).ok().with_context(failure)?
}

fn pattern(column: &Column) -> &'static str {
    match Type::from_oid(column.type_oid) {
        Some(Type::INT2 | Type::INT4 | Type::INT8) => "0",
        Some(Type::TIMESTAMPTZ) => "yyyy-mm-dd hh:mm:ss \"UTC\"",
        Some(Type::TIMESTAMP) => "yyyy-mm-dd hh:mm:ss",
        Some(Type::DATE) => "yyyy-mm-dd",
        Some(Type::TIME) => "hh:mm:ss",
        _ => "General",
    }
}

/// With a note if the cell is not simply the value.
fn cell(column: &Column, value: &str) -> (Cell, Option<&'static str>) {
    let since_zero = match Type::from_oid(column.type_oid) {
        Some(Type::BOOL) => return (Cell::Bool(value == "t"), None),
        Some(Type::TIMESTAMPTZ) => DateTime::parse_from_str(value, "%F %T%.f%#z").map(|at| at.naive_utc() - DAY_ZERO),
        Some(Type::TIMESTAMP) => NaiveDateTime::parse_from_str(value, "%F %T%.f").map(|at| at - DAY_ZERO),
        Some(Type::DATE) => value.parse::<NaiveDate>().map(|day| day - DAY_ZERO.date()),
        Some(Type::TIME) => value.parse::<NaiveTime>().map(|time| time - NaiveTime::MIN),
        _ if column.is_number() => return number(column, value),
        _ => return (Cell::Text, None),
    };
    match since_zero.ok().as_ref().and_then(TimeDelta::num_microseconds).map(|us| (us, us as f64 / DAY_US)) {
        Some((us, days)) if DAYS.contains(&days) || column.is(&[Type::TIME]) => {
            (Cell::Number(days), (us % 1000 != 0).then_some(MICROSECONDS))
        }
        _ => (Cell::Text, Some(NO_SUCH_TIME)),
    }
}

fn number(column: &Column, value: &str) -> (Cell, Option<&'static str>) {
    let significant = if value.contains('.') { value.trim_end_matches('0') } else { value };
    let digits_count = significant.trim_start_matches(['-', '0', '.']).bytes().filter(u8::is_ascii_digit).count();
    match value.parse::<f64>() {
        // A cell holds any float exactly.
        _ if digits_count > DIGITS_MAX && !column.is(&[Type::FLOAT4, Type::FLOAT8]) => (Cell::Text, Some(TOO_PRECISE)),
        Ok(number) if number.is_normal() || (number == 0.0 && digits_count == 0) => (Cell::Number(number), None),
        _ => (Cell::Text, Some(NOT_FINITE)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_row_of_a_sheet_is_used_and_the_next_is_refused() {
        let mut sheet = Sheet::new(vec![Column { name: "n".to_owned(), type_oid: Type::INT4.oid() }]).unwrap();
        sheet.rows_count = (1 << 20) - 2;
        sheet.append(vec![Some("1".to_owned())]).unwrap();
        assert!(sheet.append(vec![None]).unwrap_err().to_string().contains("at most 1048575 rows"));
    }
}
