//! The samples of one request on their way into the table, whichever protocol brought them.

use super::histogram::HistogramSample;
use super::metadata::{self, Descriptions};
use super::series_texts::SeriesTexts;
use super::version::Counts;
use super::{STALE_BITS, TIMES_MS, table};
use crate::http::client::Client;
use crate::http::memory::Memory;
use crate::http::points::{self, SERIES, TIME, WriteContext};
use crate::http::series_limit::{self, Rights};
use arrow::array::{ArrayRef, BinaryArray, BooleanArray, Float64Array, StringBuilder, TimestampMicrosecondArray};
use arrow::compute::filter;
use foldhash::fast::RandomState;
use hashbrown::HashTable;
use proto::metrics::METRICS;
use proto::{Error, Result};
use service::{OutputColumn, Points};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::hash::BuildHasher;
use std::sync::Arc;
use types::PgType;

const LABELS: &str = "labels";
pub const COLUMNS: [(&str, PgType); 5] = [
    (TIME, PgType::Timestamptz),
    ("metric", PgType::Text),
    (LABELS, PgType::Jsonb),
    ("value", PgType::Float8),
    (SERIES, PgType::Text),
];
/// The table gets it with its first native histogram.
pub const HISTOGRAM_COLUMN: (&str, PgType) = (samples::HISTOGRAM, PgType::Bytea);
pub const BAD_LABELS: &str = "without a name, with a label twice or with a NUL character";
/// A histogram is kept by itself, in a column, and on its way to the nodes.
const HISTOGRAM_COPIES: usize = 3;
/// A row has its labels in two columns, and is copied once on its way to the nodes.
const LABEL_COPIES: usize = 4;
/// What a row takes beside its labels.
const ROW_BYTES: usize = 96;
/// Labels are printed twice, and an escape takes up to six bytes.
const PRINTED_BYTES_PER_BYTE: usize = 12;
/// For a first guess at the size of the columns.
const USUAL_SAMPLE_BYTES: usize = 100;

/// Milliseconds since 1970, and the value.
pub type Sample = (i64, f64);

pub struct Samples {
    times_us: Vec<i64>,
    /// A row that has only a histogram has the stale marker, which is stored as NULL.
    values: Vec<f64>,
    /// By row. `None` is a histogram that marks its series as stale.
    histograms: BTreeMap<usize, Option<Vec<u8>>>,
    metrics: StringBuilder,
    labels: StringBuilder,
    series: StringBuilder,
    /// The hash of each row's series and time, and the row.
    rows: HashTable<(u64, usize)>,
    hasher: RandomState,
    /// The request's.
    pub memory: Memory,
    /// With those that were repeated within the request.
    counts: Counts,
    /// How many were left out, by the reason.
    pub rejected: BTreeMap<String, usize>,
    pub descriptions: Descriptions,
}

pub struct Stored {
    pub counts: Counts,
    /// For each row, whether it was stored. `None` if all were.
    pub kept: Option<BooleanArray>,
    /// How many rows were left out for each reason.
    pub left_out: Vec<(usize, String)>,
}

impl Stored {
    fn leave_out(&mut self, rows_count: usize, reason: String, is_left_out: impl Fn(usize) -> bool) {
        let was_kept = |row: usize| self.kept.as_ref().is_none_or(|kept| kept.value(row));
        let kept =
            BooleanArray::from((0..rows_count).map(|row| was_kept(row) && !is_left_out(row)).collect::<Vec<_>>());
        let before_count = self.kept.as_ref().map_or(0, BooleanArray::false_count);
        self.left_out.push((kept.false_count() - before_count, reason));
        self.kept = Some(kept);
    }
}

impl Samples {
    pub fn new(body_bytes: usize, memory: Memory) -> Samples {
        let rows_count = body_bytes / USUAL_SAMPLE_BYTES;
        let [metrics, labels, series] =
            [4, 1, 1].map(|part| StringBuilder::with_capacity(rows_count, body_bytes / part));
        Samples {
            times_us: Vec::new(),
            values: Vec::new(),
            histograms: BTreeMap::new(),
            metrics,
            labels,
            series,
            rows: HashTable::with_capacity(rows_count),
            hasher: RandomState::default(),
            memory,
            counts: Counts::default(),
            rejected: BTreeMap::new(),
            descriptions: Descriptions::default(),
        }
    }

    pub fn rows_count(&self) -> usize {
        self.values.len()
    }

    pub fn reject(&mut self, why: &str, count: usize) {
        if let Some(total) = self.rejected.get_mut(why) {
            *total += count;
        } else if count > 0 {
            self.rejected.insert(why.to_owned(), count);
        }
    }

    /// Returns the series' texts, which it prints into `out`. `None`: the labels are invalid, and the samples were rejected.
    ///
    /// # Errors
    /// Of [`Memory::grow`].
    pub fn add_labelled<'a>(
        &mut self,
        labels: &mut Vec<(&str, &str)>,
        samples: &[Sample],
        out: &'a mut String,
    ) -> Result<Option<SeriesTexts<'a>>> {
        let bytes = labels.iter().map(|(name, value)| name.len() + value.len() + 6).sum::<usize>();
        if bytes * PRINTED_BYTES_PER_BYTE > out.capacity() {
            let capacity = (bytes * PRINTED_BYTES_PER_BYTE).next_power_of_two();
            self.memory.grow(capacity)?;
            *out = String::with_capacity(capacity);
        }
        let texts = SeriesTexts::print(labels, out);
        match texts {
            Some(texts) => self.add(texts, samples)?,
            None => {
                // It bounds the work that a request can cause with series that are left out.
                self.memory.grow(bytes)?;
                self.reject(BAD_LABELS, samples.len());
            }
        }
        Ok(texts)
    }

    /// Of two samples with the same series and time, the later one counts, unless it only marks the series as stale.
    ///
    /// # Errors
    /// As `add_labelled`.
    pub fn add(&mut self, texts: SeriesTexts<'_>, samples: &[Sample]) -> Result<()> {
        self.memory.grow(row_bytes(texts).saturating_mul(samples.len().max(1)))?;
        let series_hash = self.hasher.hash_one((texts.metric, texts.key));
        for &(time_ms, value) in samples {
            let Some(row) = self.row(texts, series_hash, time_ms) else { continue };
            self.counts.samples += 1;
            if value.to_bits() != STALE_BITS {
                self.values[row] = value;
            }
        }
        Ok(())
    }

    /// As `add`.
    ///
    /// # Errors
    /// As `add_labelled`.
    pub fn add_histogram(&mut self, texts: SeriesTexts<'_>, (time_ms, bytes): HistogramSample) -> Result<()> {
        self.memory.grow(row_bytes(texts) + ROW_BYTES + HISTOGRAM_COPIES * bytes.as_ref().map_or(0, Vec::capacity))?;
        let series_hash = self.hasher.hash_one((texts.metric, texts.key));
        if let Some(row) = self.row(texts, series_hash, time_ms) {
            self.counts.histograms += 1;
            let known = self.histograms.entry(row).or_default();
            *known = bytes.or_else(|| known.take());
        }
        Ok(())
    }

    /// Finds the row of a sample, or adds one without a value. `None`: the sample was rejected.
    #[inline(always)]
    fn row(&mut self, texts: SeriesTexts<'_>, series_hash: u64, time_ms: i64) -> Option<usize> {
        if !TIMES_MS.contains(&time_ms) {
            self.reject("outside the years 1 to 9999", 1);
            return None;
        }
        let (hash, time_us) = (self.hasher.hash_one((series_hash, time_ms)), time_ms * 1000);
        let is_same = |&(other, row): &(u64, usize)| {
            other == hash
                && self.times_us[row] == time_us
                && self.series_of(row).strip_prefix(texts.metric.as_bytes()) == Some(texts.key.as_bytes())
        };
        if let Some(&(_, row)) = self.rows.find(hash, is_same) {
            return Some(row);
        }
        let row = self.values.len();
        self.rows.insert_unique(hash, (hash, row), |entry| entry.0);
        self.times_us.push(time_us);
        self.values.push(f64::from_bits(STALE_BITS));
        self.metrics.append_value(texts.metric);
        self.labels.append_value(texts.labels);
        self.series.write_str(texts.metric).expect("a builder takes any text");
        self.series.append_value(texts.key);
        Some(row)
    }

    fn series_of(&self, row: usize) -> &[u8] {
        let offsets = self.series.offsets_slice();
        &self.series.values_slice()[offsets[row] as usize..offsets[row + 1] as usize]
    }

    /// Commits the samples, and keeps their descriptions if it can. If the table does not take the histograms, the floats are
    /// stored without them.
    ///
    /// # Errors
    /// Of defining the table and of writing the samples.
    pub async fn store(mut self, client: &mut Client, context: &WriteContext<'_>) -> Result<Stored> {
        let (mut stored, rows_count) =
            (Stored { counts: self.counts, kept: None, left_out: Vec::new() }, self.rows_count());
        if rows_count == 0 {
            metadata::keep(client, context, self.descriptions).await;
            return Ok(stored);
        }
        let (name, series) = (table::defined(client).await?, self.series.finish());
        let keys = || series.iter().flatten().zip(self.times_us.iter().copied()).collect::<Vec<_>>();
        match series_limit::admit(client, context, name, Rights::Unchecked, keys).await? {
            Some(refusal) => {
                let reason = format!("{}; one of those left out is {}", refusal.reason, refusal.example);
                stored.leave_out(rows_count, reason, |row| refusal.series.contains(series.value(row)));
                METRICS.points_over_limit.add(stored.left_out[0].0 as u64);
            }
            // Before the samples, whose idempotency key must name their own transaction.
            None => metadata::keep(client, context, self.descriptions).await,
        }
        let values =
            Float64Array::from_iter(self.values.iter().map(|value| (value.to_bits() != STALE_BITS).then_some(*value)));
        let arrays: [ArrayRef; 5] = [
            Arc::new(TimestampMicrosecondArray::from(self.times_us).with_data_type(PgType::Timestamptz.arrow())),
            Arc::new(self.metrics.finish()),
            Arc::new(self.labels.finish()),
            Arc::new(values),
            Arc::new(series),
        ];
        let (columns, histograms) = (COLUMNS.into_iter().zip(arrays).collect::<Vec<_>>(), self.histograms);
        if histograms.values().all(Option::is_none) {
            write(client, context, name, columns, stored.kept.as_ref()).await?;
        } else {
            let column =
                BinaryArray::from_iter((0..rows_count).map(|row| histograms.get(&row).and_then(Option::as_deref)));
            let all = [&columns[..], &[(HISTOGRAM_COLUMN, Arc::new(column) as ArrayRef)]].concat();
            let written = match table::admit_histograms(client, name).await {
                Ok(()) => write(client, context, name, all, stored.kept.as_ref()).await,
                refused => refused,
            };
            if let Err(error) = written {
                stored.leave_out(rows_count, why_not_stored(error)?, |row| histograms.contains_key(&row));
                write(client, context, name, columns, stored.kept.as_ref()).await?;
            }
        }
        if let Some(kept) = &stored.kept {
            stored.counts.histograms = histograms.keys().filter(|row| kept.value(**row)).count();
            stored.counts.samples = kept.true_count() - stored.counts.histograms;
        }
        Ok(stored)
    }
}

fn row_bytes(texts: SeriesTexts<'_>) -> usize {
    ROW_BYTES + LABEL_COPIES * (texts.metric.len() + texts.labels.len())
}

/// Writes the rows that are `kept`.
async fn write(
    client: &mut Client,
    context: &WriteContext<'_>,
    table: &str,
    columns: Vec<((&'static str, PgType), ArrayRef)>,
    kept: Option<&BooleanArray>,
) -> Result<()> {
    let mut filtered = Vec::with_capacity(columns.len());
    for ((name, ty), array) in columns {
        let array = match kept {
            Some(kept) => filter(array.as_ref(), kept).map_err(|error| Error::internal(error.to_string()))?,
            None => array,
        };
        filtered.push((OutputColumn::computed(name, ty), array));
    }
    let points = Points { normalized: Some(LABELS), ..points::with_key(table, filtered) };
    points::store(client, &[points], context.request).await
}

/// The reason to give for a write of histograms that has failed on their data, a constraint or a privilege.
///
/// # Errors
/// Any other failure, after which the whole request may be sent again.
fn why_not_stored(error: Error) -> Result<String> {
    if points::is_race(&error) || !matches!(&error.code.as_str()[..2], "22" | "23" | "42") {
        return Err(error);
    }
    let hint = error.hint.as_ref().map(|hint| format!(" ({})", hint.trim_end_matches('.'))).unwrap_or_default();
    Ok(format!("the table does not take native histograms: {}{hint}", error.message))
}
