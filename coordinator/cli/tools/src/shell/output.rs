//! Rows as a table, as CSV or as JSON. They are printed a page at a time, so a result may be larger than memory.

use crate::client::connection::{Column, Row};
use crate::client::values::json_string;
use crate::terminal::{escaped, shortened};
use anyhow::Context;
use std::io::{self, BufWriter, IsTerminal, Stdout, Write};
use unicode_width::UnicodeWidthStr;

/// The rows of a page are aligned with each other.
const PAGE_BYTES: usize = 4 << 20;
/// What a terminal shows of a value that stands beside others.
const SHOWN_CHARACTERS_MAX: usize = 100;
/// Other values are not padded to the width of a longer one.
const PADDED_WIDTH_MAX: usize = 500;

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub enum Format {
    Table,
    Csv,
    Json,
}

pub struct Output {
    pub format: Format,
    pub is_expanded: bool,
    pub is_terminal: bool,
    out: BufWriter<Stdout>,
    result: Page,
}

/// The rows of a result that are not printed yet.
#[derive(Default)]
struct Page {
    columns: Vec<Column>,
    widths: Vec<usize>,
    rows: Vec<Row>,
    bytes: usize,
    /// Of earlier pages.
    printed_count: usize,
}

impl Output {
    pub fn new(format: Format) -> Output {
        let (is_terminal, out) = (io::stdout().is_terminal(), BufWriter::new(io::stdout()));
        Output { format, is_expanded: false, is_terminal, out, result: Page::default() }
    }

    pub fn begin(&mut self, columns: Vec<Column>) {
        self.result = Page { widths: vec![0; columns.len()], columns, ..Page::default() };
    }

    pub fn row(&mut self, row: Row) -> anyhow::Result<()> {
        self.result.bytes +=
            size_of::<Row>() + size_of_val(&row[..]) + row.iter().flatten().map(String::len).sum::<usize>();
        self.result.rows.push(row);
        if self.result.bytes < PAGE_BYTES { Ok(()) } else { self.print_page() }
    }

    pub fn end(&mut self) -> anyhow::Result<()> {
        self.print_page()?;
        let footer = match (self.format, self.result.printed_count) {
            (Format::Table, 1) => "(1 row)\n".to_owned(),
            (Format::Table, count) => format!("({count} rows)\n"),
            (Format::Csv, _) => String::new(),
            (Format::Json, 0) => "[]\n".to_owned(),
            (Format::Json, _) => "]\n".to_owned(),
        };
        self.write(footer.as_bytes())
    }

    fn print_page(&mut self) -> anyhow::Result<()> {
        let page = &mut self.result;
        let text = match self.format {
            Format::Table if self.is_expanded => page.expanded(),
            Format::Table => page.table(self.is_terminal),
            Format::Csv => page.csv(),
            Format::Json => page.json(),
        };
        (page.printed_count, page.bytes) = (page.printed_count + page.rows.len(), 0);
        page.rows.clear();
        self.write(text.as_bytes())
    }

    pub fn write(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        checked(match self.is_terminal {
            true => self.out.write_all(escaped(&String::from_utf8_lossy(bytes)).as_bytes()),
            false => self.out.write_all(bytes),
        })
    }

    pub fn flush(&mut self) -> anyhow::Result<()> {
        checked(self.out.flush())
    }
}

/// A reader that has gone, as `head` does, is no error: the rest of a script still runs.
fn checked(written: io::Result<()>) -> anyhow::Result<()> {
    match written {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written.context("cannot write the output"),
    }
}

impl Page {
    /// Only the first page has one.
    fn header(&self) -> Option<Row> {
        (self.printed_count == 0).then(|| self.columns.iter().map(|column| Some(column.name.clone())).collect())
    }

    fn table(&mut self, is_terminal: bool) -> String {
        let characters_max = if is_terminal && self.columns.len() > 1 { SHOWN_CHARACTERS_MAX } else { usize::MAX };
        let cell = |value: &Option<String>| lines(&shortened(value.as_deref().unwrap_or_default(), characters_max));
        let header = self.header();
        let rows =
            header.iter().chain(&self.rows).map(|row| row.iter().map(cell).collect::<Vec<_>>()).collect::<Vec<_>>();
        for row in &rows {
            for (width, cell) in self.widths.iter_mut().zip(row) {
                *width = cell.iter().map(|line| line.width().min(PADDED_WIDTH_MAX)).fold(*width, usize::max);
            }
        }
        let mut text = String::new();
        for (number, row) in rows.iter().enumerate() {
            let is_header = number == 0 && header.is_some();
            for at in 0..row.iter().map(Vec::len).max().unwrap_or(0) {
                let cells = row.iter().zip(&self.widths).zip(&self.columns).map(|((cell, width), column)| {
                    let line = cell.get(at).map_or("", String::as_str);
                    let room = width.saturating_sub(line.width());
                    let left = if is_header {
                        room / 2
                    } else if column.is_number() {
                        room
                    } else {
                        0
                    };
                    let continued = if at + 1 < cell.len() { '+' } else { ' ' };
                    format!(" {}{line}{}{continued}", " ".repeat(left), " ".repeat(room - left))
                });
                text += cells.collect::<Vec<_>>().join("|").trim_end();
                text.push('\n');
            }
            if is_header {
                text += &self.widths.iter().map(|width| "-".repeat(width + 2)).collect::<Vec<_>>().join("+");
                text.push('\n');
            }
        }
        text
    }

    fn expanded(&self) -> String {
        let names = self.columns.iter().map(|column| lines(&column.name).join(" ")).collect::<Vec<_>>();
        let (width, mut text) = (names.iter().map(|name| name.width()).max().unwrap_or(0), String::new());
        for (number, row) in (self.printed_count + 1..).zip(&self.rows) {
            text += &format!("-[ RECORD {number} ]\n");
            for (name, value) in names.iter().zip(row) {
                let value = lines(value.as_deref().unwrap_or_default()).join(&format!("\n{} | ", " ".repeat(width)));
                text += &format!("{name}{} | {value}\n", " ".repeat(width - name.width()));
            }
        }
        text
    }

    /// As COPY writes it: NULL is nothing, and an empty text is `""`.
    fn csv(&self) -> String {
        let field = |value: &Option<String>| match value.as_deref() {
            Some(text) if matches!(text, "" | "\\.") || text.contains([',', '"', '\n', '\r']) => {
                format!("\"{}\"", text.replace('"', "\"\""))
            }
            text => text.unwrap_or_default().to_owned(),
        };
        self.header()
            .iter()
            .chain(&self.rows)
            .map(|row| row.iter().map(field).collect::<Vec<_>>().join(",") + "\n")
            .collect()
    }

    /// One array of objects, each on a line.
    fn json(&self) -> String {
        let mut text = String::new();
        for (number, row) in (self.printed_count..).zip(&self.rows) {
            let members = self
                .columns
                .iter()
                .zip(row)
                .map(|(column, value)| format!("{}:{}", json_string(&column.name), column.json(value.as_deref())));
            text += &format!("{}{{{}}}", if number == 0 { "[" } else { ",\n " }, members.collect::<Vec<_>>().join(","));
        }
        text
    }
}

fn lines(value: &str) -> Vec<String> {
    escaped(value).split('\n').map(|line| line.replace('\t', "\\t")).collect()
}
