//! The samples of one request on their way into the table, whichever protocol brought them.

use super::metadata::{self, Descriptions};
use super::series_texts::SeriesTexts;
use super::{STALE_BITS, TIMES_MS, table};
use crate::http::client::Client;
use crate::http::memory::Memory;
use crate::http::points::{self, SERIES, TIME, WriteContext};
use crate::http::series_limit::{self, Rights};
use arrow::array::{ArrayRef, BooleanArray, Float64Array, StringBuilder, TimestampMicrosecondArray};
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
    values: Vec<f64>,
    metrics: StringBuilder,
    labels: StringBuilder,
    series: StringBuilder,
    /// The hash of each row's series and time, and the row.
    rows: HashTable<(u64, usize)>,
    hasher: RandomState,
    /// The request's.
    pub memory: Memory,
    /// With those that were repeated within the request.
    pub count: usize,
    /// How many were left out, by the reason.
    pub rejected: BTreeMap<&'static str, usize>,
    pub descriptions: Descriptions,
}

/// What the limit of new series has left out.
pub struct Limited {
    /// For each row, whether it was stored.
    pub kept: BooleanArray,
    pub reason: String,
}

impl Samples {
    pub fn new(body_bytes: usize, memory: Memory) -> Samples {
        let rows_count = body_bytes / USUAL_SAMPLE_BYTES;
        let [metrics, labels, series] =
            [4, 1, 1].map(|part| StringBuilder::with_capacity(rows_count, body_bytes / part));
        Samples {
            times_us: Vec::new(),
            values: Vec::new(),
            metrics,
            labels,
            series,
            rows: HashTable::with_capacity(rows_count),
            hasher: RandomState::default(),
            memory,
            count: 0,
            rejected: BTreeMap::new(),
            descriptions: Descriptions::default(),
        }
    }

    pub fn rows_count(&self) -> usize {
        self.values.len()
    }

    pub fn reject(&mut self, why: &'static str, count: usize) {
        if count > 0 {
            *self.rejected.entry(why).or_default() += count;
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
                self.reject("without a name, with a label twice or with a NUL character", samples.len());
            }
        }
        Ok(texts)
    }

    /// Of two samples with the same series and time, the later one counts, unless it only marks the series as stale.
    ///
    /// # Errors
    /// As `add_labelled`.
    pub fn add(&mut self, texts: SeriesTexts<'_>, samples: &[Sample]) -> Result<()> {
        let row_bytes = ROW_BYTES + LABEL_COPIES * (texts.metric.len() + texts.labels.len());
        self.memory.grow(row_bytes.saturating_mul(samples.len().max(1)))?;
        let series_hash = self.hasher.hash_one((texts.metric, texts.key));
        for &(time_ms, value) in samples {
            if !TIMES_MS.contains(&time_ms) {
                self.reject("outside the years 1 to 9999", 1);
                continue;
            }
            self.count += 1;
            let (hash, time_us) = (self.hasher.hash_one((series_hash, time_ms)), time_ms * 1000);
            let is_same = |&(other, row): &(u64, usize)| {
                other == hash
                    && self.times_us[row] == time_us
                    && self.series_of(row).strip_prefix(texts.metric.as_bytes()) == Some(texts.key.as_bytes())
            };
            if let Some(&(_, row)) = self.rows.find(hash, is_same) {
                if value.to_bits() != STALE_BITS {
                    self.values[row] = value;
                }
                continue;
            }
            self.rows.insert_unique(hash, (hash, self.values.len()), |entry| entry.0);
            self.times_us.push(time_us);
            self.values.push(value);
            self.metrics.append_value(texts.metric);
            self.labels.append_value(texts.labels);
            self.series.write_str(texts.metric).expect("a builder takes any text");
            self.series.append_value(texts.key);
        }
        Ok(())
    }

    fn series_of(&self, row: usize) -> &[u8] {
        let offsets = self.series.offsets_slice();
        &self.series.values_slice()[offsets[row] as usize..offsets[row + 1] as usize]
    }

    /// Commits the samples, and keeps their descriptions if it can.
    ///
    /// # Errors
    /// Of defining the table and of writing the samples.
    pub async fn store(mut self, client: &mut Client, context: &WriteContext<'_>) -> Result<Option<Limited>> {
        if self.values.is_empty() {
            metadata::keep(client, context, self.descriptions).await;
            return Ok(None);
        }
        let (name, series) = (table::defined(client).await?, self.series.finish());
        let keys = || series.iter().flatten().zip(self.times_us.iter().copied()).collect::<Vec<_>>();
        let limited =
            series_limit::admit(client, context, name, Rights::Unchecked, keys).await?.map(|refusal| Limited {
                kept: BooleanArray::from_unary(&series, |series| !refusal.series.contains(series)),
                reason: format!("{}; one of those left out is {}", refusal.reason, refusal.example),
            });
        let values =
            Float64Array::from_iter(self.values.iter().map(|value| (value.to_bits() != STALE_BITS).then_some(*value)));
        let mut arrays: [ArrayRef; 5] = [
            Arc::new(TimestampMicrosecondArray::from(self.times_us).with_data_type(PgType::Timestamptz.arrow())),
            Arc::new(self.metrics.finish()),
            Arc::new(self.labels.finish()),
            Arc::new(values),
            Arc::new(series),
        ];
        match &limited {
            Some(Limited { kept, .. }) => {
                METRICS.points_over_limit.add(kept.false_count() as u64);
                for array in &mut arrays {
                    *array = filter(array.as_ref(), kept).map_err(|error| Error::internal(error.to_string()))?;
                }
            }
            // Before the samples, whose idempotency key must name their own transaction.
            None => metadata::keep(client, context, self.descriptions).await,
        }
        let columns = COLUMNS.map(|(name, ty)| OutputColumn::computed(name, ty)).into_iter().zip(arrays).collect();
        let points = Points { normalized: Some(LABELS), ..points::with_key(name, columns) };
        points::store(client, &[points], context.request.header("idempotency-key")).await.map(|()| limited)
    }
}
