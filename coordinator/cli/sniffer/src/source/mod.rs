//! The tables in a file. What cannot be read row by row is first written to a temporary file that can: the members of an archive
//! and the sheets of a workbook (`containers`), the rows inside a JSON document (`document`), InfluxDB's CSV (`annotated`)
//! and line protocol (`points`), and the entries of a `log`. So is a pipe, because a file is read several times.

mod annotated;
mod containers;
mod document;
mod log;
mod points;
mod shape;
mod workbook;

use crate::encoding::{self, Contents};
use crate::names::listed;
use crate::objects;
use crate::options::ReadOptions;
use anyhow::{Context, ensure};
use std::collections::BTreeMap;
use std::io::{BufRead, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::{NamedTempFile, TempPath};

/// Of a file that tell how it is laid out.
const SAMPLE_BYTES: u64 = 512 << 10;
/// Of the files of a folder or an archive.
const ENDINGS: &str = "csv tsv tab txt psv dat json jsonl ndjson lp parquet pq gz zst zip xlsx xlsm xlsb xls ods";

#[derive(Debug, Clone)]
pub struct InputFile {
    /// What people call it.
    pub label: String,
    pub path: PathBuf,
    pub contents: Contents,
    /// What it was before it was converted.
    pub kind: Option<&'static str>,
    /// The conversion has put all values in quotes, so they do not say what is a text.
    pub is_all_quoted: bool,
    pub separator: Option<u8>,
    pub stated_zone: Option<String>,
    /// The types that the original gave its columns.
    pub types: BTreeMap<String, &'static str>,
    pub notes: Vec<String>,
    _temporary: Option<Arc<TempPath>>,
}

pub fn has_table_ending(path: &Path) -> bool {
    path.extension().is_some_and(|ending| crate::names::is_among(&ending.to_string_lossy().to_lowercase(), ENDINGS))
}

impl InputFile {
    /// The path `-` is standard input.
    ///
    /// # Errors
    /// If the file cannot be read, or `--rows-in` names nothing in it.
    pub fn all_in(path: &Path, label: &str, options: &ReadOptions) -> anyhow::Result<Vec<InputFile>> {
        let label = if label == "-" { "standard input" } else { label };
        InputFile::opened(path, label.to_owned())
            .and_then(|file| containers::open(file, options))
            .context(label.to_owned())
    }

    fn opened(path: &Path, label: String) -> anyhow::Result<InputFile> {
        let mut pipe: Box<dyn Read> = match path.to_str() {
            Some("-" | "/dev/stdin") => Box::new(std::io::stdin()),
            _ if std::fs::metadata(path)?.is_file() => return InputFile::at(path, label),
            _ => Box::new(std::fs::File::open(path)?),
        };
        InputFile::temporary(label, |out| Ok(std::io::copy(&mut pipe, out).map(drop)?))
    }

    /// Whether `--time-format` was applied when it was converted.
    pub(crate) fn has_converted_times(&self) -> bool {
        self.kind == Some(points::KIND)
    }

    pub(crate) fn is_sheet(&self) -> bool {
        self.kind == Some(containers::SHEET_KIND)
    }

    fn at(path: &Path, label: String) -> anyhow::Result<InputFile> {
        let (contents, path) = (encoding::looked_over(path)?, path.to_owned());
        Ok(InputFile {
            label,
            path,
            contents,
            kind: None,
            is_all_quoted: false,
            separator: None,
            stated_zone: None,
            types: BTreeMap::new(),
            notes: Vec::new(),
            _temporary: None,
        })
    }

    fn temporary(label: String, write: impl FnOnce(&mut dyn Write) -> anyhow::Result<()>) -> anyhow::Result<InputFile> {
        let mut file = BufWriter::new(NamedTempFile::new().context("cannot create a temporary file")?);
        write(&mut file)?;
        let path = Arc::new(file.into_inner().map_err(|error| error.into_error())?.into_temp_path());
        let source = InputFile::at(&path, label)?;
        Ok(InputFile { _temporary: Some(path), ..source })
    }

    /// The same file in a form that can be read row by row.
    fn converted(mut self, options: &ReadOptions) -> anyhow::Result<InputFile> {
        if encoding::is_parquet(&self.path)? {
            return Ok(self);
        }
        self.contents.encoding = options.encoding.unwrap_or(self.contents.encoding);
        let sample = self.sample(1)?;
        let controls = sample.chars().filter(|c| ('\u{1}'..'\u{8}').contains(c)).count();
        let is_markup = ["<?xml", "<!doctype", "<!DOCTYPE", "<html", "%PDF"]
            .iter()
            .any(|mark| sample.trim_start().starts_with(mark));
        ensure!(
            sample.get(257..263).is_none_or(|mark| !mark.starts_with("ustar") || !sample.contains('\0')),
            "it is a tar archive; unpack it first"
        );
        ensure!(
            !is_markup && (controls * 100 <= sample.len() || options.separator.is_some()),
            "it is not delimited text, JSON, line protocol, Parquet, a workbook or a zip archive"
        );
        let is_guess = options.encoding.is_none() && self.contents.encoding.output_encoding() != encoding_rs::UTF_8;
        let guess = is_guess.then(|| format!("{} is a guess; --encoding names another", self.contents.encoding.name()));
        let is_delimited = options.separator.is_some() || options.header_line.is_some();
        // A table whose columns have no names was made from the words of such lines.
        let may_be_log =
            !is_delimited && options.first_row.or(options.last_row).is_none() && options.existing("column_3").is_none();
        let mut file = if annotated::begins(&sample) {
            annotated::rows_of(&self)?
        } else if objects::begins(document::unwrapped(&sample)) {
            document::rows_of(self, options)?
        } else if !is_delimited && points::begins(&sample) {
            points::rows_of(&self, options)?
        } else if may_be_log && log::has_pairs(&sample) {
            log::rows_of_pairs(&self, options)?
        } else if may_be_log && log::begins(&sample) {
            log::rows_of(&self)?
        } else {
            self
        };
        file.notes.extend(guess);
        Ok(file)
    }

    pub fn text(&self) -> anyhow::Result<Box<dyn BufRead + Send>> {
        encoding::text(&self.path, self.contents.encoding)
    }

    /// The text from this line on, in whole lines if it has several.
    pub fn sample(&self, start_line: u64) -> anyhow::Result<String> {
        let (mut input, mut sample) = (self.text()?, Vec::new());
        for _ in 1..start_line {
            if input.skip_until(b'\n')? == 0 {
                break;
            }
        }
        if input.take(SAMPLE_BYTES).read_to_end(&mut sample)? as u64 == SAMPLE_BYTES {
            sample.truncate(sample.iter().rposition(|byte| b"\r\n".contains(byte)).unwrap_or(sample.len()));
        }
        Ok(String::from_utf8_lossy(&sample).into_owned())
    }
}

/// One row as a line of JSON. The values are JSON already.
fn write_object(out: &mut dyn Write, members: &[(String, String)]) -> anyhow::Result<()> {
    let members = members.iter().map(|(name, value)| format!("{}:{value}", json_string(name)));
    Ok(writeln!(out, "{{{}}}", members.collect::<Vec<_>>().join(","))?)
}

fn json_string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
