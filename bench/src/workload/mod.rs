//! What is loaded and asked: tables, their files, and one list of queries for each engine's dialect.
//!
//! `devops` the data and queries of TSBS · `events` visits of a web site, as people ask about them · `live` a fleet of devices ·
//! `ticks` trades and quotes · `schema` a table for each engine · `calendar` times as text.

pub mod calendar;
pub mod devops;
pub mod events;
pub mod live;
mod schema;
pub mod ticks;

pub use calendar::time_text;
pub use schema::{Column, Table, Type};

use anyhow::{Context, Result};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// Seriatim and TimescaleDB.
    Timescale,
    Postgres,
    DuckDb,
    ClickHouse,
}

/// One type of query, with its random instances.
pub struct Kind {
    pub name: &'static str,
    pub statements: Vec<String>,
}

impl Kind {
    fn new(name: &'static str, count: usize, make: impl FnMut() -> String) -> Kind {
        Kind { name, statements: std::iter::repeat_with(make).take(count).collect() }
    }
}

/// Data that were generated, and what is asked of them.
pub struct Workload {
    /// For people.
    pub title: String,
    /// The one that rows are counted of comes first.
    pub tables: Vec<Table>,
    pub kinds: Box<dyn Fn(Dialect) -> Vec<Kind>>,
    /// With it, each file is a commit in every engine, nothing is compressed, and more rows arrive under a dashboard.
    pub live: Option<live::Fleet>,
}

impl Workload {
    pub fn main(&self) -> &Table {
        &self.tables[0]
    }

    pub fn bytes(&self) -> u64 {
        self.tables.iter().map(|table| table.bytes).sum()
    }
}

/// Replaces each `{word}` of a statement.
pub fn fill(text: &str, mut value: impl FnMut(&str) -> String) -> String {
    let mut statement = String::new();
    let mut rest = text;
    while let Some((before, (word, behind))) =
        rest.split_once('{').and_then(|(before, rest)| Some((before, rest.split_once('}')?)))
    {
        statement.push_str(before);
        statement.push_str(&value(word));
        rest = behind;
    }
    statement + rest
}

/// Writes one table's CSV files; each is loaded by one COPY.
struct Files {
    dir: PathBuf,
    name: &'static str,
    parts: Vec<PathBuf>,
    bytes: u64,
}

impl Files {
    fn new(dir: &Path, name: &'static str) -> Result<Files> {
        std::fs::create_dir_all(dir).with_context(|| dir.display().to_string())?;
        Ok(Files { dir: dir.to_owned(), name, parts: Vec::new(), bytes: 0 })
    }

    /// The next file, from blocks of lines.
    fn write(&mut self, blocks: impl Iterator<Item = String>) -> Result<()> {
        let path = self.dir.join(format!("{}_{:04}.csv", self.name, self.parts.len()));
        let file = std::fs::File::create(&path).with_context(|| path.display().to_string())?;
        let mut file = BufWriter::with_capacity(1 << 20, file);
        for text in blocks {
            file.write_all(text.as_bytes())?;
            self.bytes += text.len() as u64;
        }
        file.flush()?;
        self.parts.push(path);
        Ok(())
    }
}
