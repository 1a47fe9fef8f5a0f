//! Rows as JSON, and as CSV for a spreadsheet.
//!
//! CSV cannot mark a value as text without changing it. Programs read our CSV too, so it is changed only on request.

use super::{Encoder, Target};
use crate::client::connection::{Column, Row};
use crate::client::values::json_string;
use anyhow::ensure;
use sniffer::{needs_guard, starts_formula};
use std::io::Write;
use tokio_postgres::types::Type;

/// One object on each line.
pub struct Json {
    columns: Vec<Column>,
    keys: Vec<String>,
    is_array: bool,
    has_rows: bool,
}

impl Json {
    pub fn new(columns: Vec<Column>, is_array: bool) -> anyhow::Result<Json> {
        let keys = columns.iter().map(|column| json_string(&column.name)).collect::<Vec<_>>();
        for (at, key) in keys.iter().enumerate() {
            ensure!(
                !keys[..at].contains(key),
                "two columns are called {key}, and readers of JSON would keep only one; rename one with AS"
            );
        }
        Ok(Json { columns, keys, is_array, has_rows: false })
    }
}

impl Encoder for Json {
    fn row(&mut self, row: Row, out: &mut Target) -> anyhow::Result<()> {
        let members = self.columns.iter().zip(&self.keys).zip(row).map(|((column, key), value)| {
            let value =
                if column.is(&[Type::TIMESTAMP, Type::TIMESTAMPTZ]) { value.as_deref().map(iso_8601) } else { value };
            format!("{key}:{}", column.json(value.as_deref()))
        });
        let members = members.collect::<Vec<_>>().join(",");
        match self.is_array {
            true => write!(out, "{}{{{members}}}", if self.has_rows { ",\n " } else { "[" })?,
            false => writeln!(out, "{{{members}}}")?,
        }
        self.has_rows = true;
        Ok(())
    }

    fn finish(&mut self, out: &mut Target) -> anyhow::Result<()> {
        if self.is_array {
            writeln!(out, "{}]", if self.has_rows { "" } else { "[" })?;
        }
        Ok(())
    }
}

/// A timestamp as `to_json` writes it: with a `T`, and with minutes in its offset.
fn iso_8601(timestamp: &str) -> String {
    let Some((date, rest)) = timestamp.split_once(' ') else { return timestamp.to_owned() };
    let (time, era) = rest.split_at(rest.find(' ').unwrap_or(rest.len()));
    let lacks_minutes = time.rsplit_once(['+', '-']).is_some_and(|(_, offset)| !offset.contains(':'));
    format!("{date}T{time}{}{era}", if lacks_minutes { ":00" } else { "" })
}

pub struct SpreadsheetCsv {
    columns: Vec<Column>,
}

impl SpreadsheetCsv {
    pub fn new(columns: Vec<Column>, out: &mut Target) -> anyhow::Result<SpreadsheetCsv> {
        let names = columns.iter().map(|column| guarded(&column.name)).collect::<Vec<_>>();
        // Excel reads UTF-8 only after a byte order mark.
        writeln!(out, "\u{feff}{}", names.join(","))?;
        Ok(SpreadsheetCsv { columns })
    }
}

impl Encoder for SpreadsheetCsv {
    fn row(&mut self, row: Row, out: &mut Target) -> anyhow::Result<()> {
        let fields = self.columns.iter().zip(row).map(|(column, value)| {
            let is_time = column.is(&[Type::TIMESTAMP, Type::TIMESTAMPTZ, Type::DATE, Type::TIME]);
            match value {
                Some(value) if column.is_finite(&value) || (is_time && !starts_formula(&value)) => value,
                value => value.as_deref().map(guarded).unwrap_or_default(),
            }
        });
        Ok(writeln!(out, "{}", fields.collect::<Vec<_>>().join(","))?)
    }
}

/// It is always quoted, because a spreadsheet may also split at semicolons and tabs.
fn guarded(text: &str) -> String {
    format!("\"{}{}\"", if needs_guard(text) { "'" } else { "" }, text.replace('"', "\"\""))
}

/// The fields of a row of CSV as they are written.
fn fields(row: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut is_quoted = false;
    row.strip_suffix(b"\n").unwrap_or(row).split(move |byte| {
        is_quoted ^= *byte == b'"';
        *byte == b',' && !is_quoted
    })
}

/// Whether a spreadsheet would take a field in this row of CSV for a formula.
pub fn has_formula(row: &[u8]) -> bool {
    let mut texts =
        fields(row).filter(|field| !field.first().is_some_and(u8::is_ascii_alphanumeric)).flat_map(str::from_utf8);
    texts.any(|text| starts_formula(text.trim_start_matches('"')) && text.trim_end().parse::<f64>().is_err())
}

/// Writes a row of COPY's CSV. A field that begins or ends with a blank gets quotes, because `import` and other readers trim it otherwise.
pub fn write_csv(row: &[u8], out: &mut Target) -> std::io::Result<()> {
    let is_padded = |field: &[u8]| {
        ![field.first(), field.last()].into_iter().flatten().all(u8::is_ascii_graphic)
            && str::from_utf8(field).is_ok_and(|text| text.trim() != text)
    };
    if !fields(row).any(is_padded) {
        return out.write_all(row);
    }
    let quoted = fields(row).map(|field| match is_padded(field) {
        true => [&b"\""[..], field, &b"\""[..]].concat(),
        false => field.to_vec(),
    });
    out.write_all(&quoted.collect::<Vec<Vec<u8>>>().join(&b','))?;
    out.write_all(b"\n")
}
