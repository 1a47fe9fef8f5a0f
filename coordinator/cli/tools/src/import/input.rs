//! One table of a file, with its values as SQL reads them. It can be read any number of times, a part at a time.

use anyhow::{Context, ensure};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};
use sniffer::{Plan, Record};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use xxhash_rust::xxh3::xxh3_64;

/// Of one transaction. The same each time, so that parts have the same numbers.
pub const PART_ROWS: usize = 20_000;
/// Of the values in one statement, unless a single row has more.
pub const BATCH_BYTES: usize = 1 << 20;

/// The rows in their order. No part is empty.
pub type Parts = BoxStream<'static, anyhow::Result<Vec<Row>>>;

pub struct Input {
    pub outline: Outline,
    pub parts: Box<dyn Fn() -> Parts + Send + Sync>,
}

/// What is known of the rows without reading them.
#[derive(Serialize, Deserialize)]
pub struct Outline {
    pub label: String,
    pub digest: String,
    /// A digest of the columns' names and the first row. It tells whether other flags read the same file otherwise.
    pub reading: u64,
    pub rows_count: u64,
    /// What `Row::line` counts: `line` or `row`.
    pub unit: String,
    pub columns: Vec<String>,
    /// For each column of times, the earliest and the latest as the file's clocks show them.
    pub bounds_us: Vec<Option<(i64, i64)>>,
}

pub struct Row {
    /// Counted from 0.
    pub number: u64,
    pub line: u64,
    pub values: Vec<Option<String>>,
}

impl Input {
    /// Its parts have `PART_ROWS` rows, and `threads` of them are converted at a time.
    pub fn of(plan: Plan, threads: usize) -> Input {
        let (outline, plan) = (Outline::of(&plan), Arc::new(plan));
        let parts = move || {
            let (read, plan) = (Arc::clone(&plan), Arc::clone(&plan));
            let records = read_ahead(move |send| {
                let mut records = read.rows()?.fuse();
                while send(records.by_ref().take(PART_ROWS).collect::<anyhow::Result<_>>()?) {}
                Ok(())
            });
            let convert = move |records: Vec<Record>| {
                let plan = Arc::clone(&plan);
                let rows = spawn_blocking(move || records.iter().map(|record| Row::of(&plan, record)).collect());
                async { rows.await.context("the reader stopped")? }
            };
            records.map_ok(convert).try_buffered(threads).boxed()
        };
        Input { outline, parts: Box::new(parts) }
    }
}

impl Outline {
    pub fn of(plan: &Plan) -> Outline {
        let columns = plan.columns.iter().map(|column| column.name.clone()).collect::<Vec<_>>();
        Outline {
            label: plan.source.label.clone(),
            digest: plan.source.contents.digest.clone(),
            reading: xxh3_64(serde_json::json!([columns, plan.first_rows(1).ok()]).to_string().as_bytes()),
            rows_count: plan.rows,
            unit: plan.line().to_owned(),
            columns,
            bounds_us: plan.columns.iter().map(|column| column.timeline.as_ref()?.bounds_us).collect(),
        }
    }

    /// Where the rows are in the file, for a message.
    pub fn lines(&self, rows: &[Row]) -> String {
        match rows {
            [] => String::new(),
            [only] => format!("{} {}", self.unit, only.line),
            [first, .., last] => format!("{}s {} to {}", self.unit, first.line, last.line),
        }
    }
}

impl Row {
    pub fn of(plan: &Plan, record: &Record) -> anyhow::Result<Row> {
        let values = plan.columns.iter().map(|column| {
            let value = column.value_in(record)?;
            let is_text = value.as_ref().is_none_or(|value| !value.contains('\0'));
            ensure!(is_text, "column \"{}\": SQL has no texts with a zero byte", column.name);
            Ok(value)
        });
        let values =
            values.collect::<anyhow::Result<_>>().with_context(|| format!("{} {}", plan.line(), record.line))?;
        Ok(Row { number: record.number, line: record.line, values })
    }

    pub fn bytes(&self) -> usize {
        self.values.iter().map(|value| value.as_ref().map_or(0, String::len) + size_of_val(value)).sum()
    }
}

/// The number of the part that has this row.
pub fn part_of(row: u64) -> i64 {
    (row / PART_ROWS as u64) as i64
}

/// Splits rows into those of single statements.
pub fn batches(rows: &[Row]) -> Vec<&[Row]> {
    let mut bytes = 0;
    let has_room = |row: &Row, _: &Row| {
        bytes = Some(bytes + row.bytes()).filter(|bytes| *bytes < BATCH_BYTES).unwrap_or(0);
        bytes > 0
    };
    rows.chunk_by(has_room).collect()
}

/// Runs `read` on a thread of its own, which stays one part ahead. The function that `read` gets sends a part, and returns
/// `false` if that is empty or the stream is gone.
pub fn read_ahead<T: Send + 'static>(
    read: impl FnOnce(&dyn Fn(Vec<T>) -> bool) -> anyhow::Result<()> + Send + 'static,
) -> BoxStream<'static, anyhow::Result<Vec<T>>> {
    let (sender, receiver) = mpsc::channel(1);
    let reader = spawn_blocking(move || read(&|part| !part.is_empty() && sender.blocking_send(part).is_ok()));
    let parts = futures::stream::try_unfold((receiver, reader), |(mut receiver, reader)| async {
        match receiver.recv().await {
            Some(part) => Ok(Some((part, (receiver, reader)))),
            None => reader.await.context("the reader stopped")?.map(|()| None),
        }
    });
    parts.boxed()
}
