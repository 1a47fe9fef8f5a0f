//! Gives the rows of a measurement to a collector. Each field of a row is a sample of another series, and NULL is no sample.

use super::Measurement;
use crate::collector::{Collector, column};
use crate::task::Listing;
use crate::texts::Texts;
use crate::{KEY, TIME};
use arrow::array::{Array, ArrayRef, AsArray, Float64Array, RecordBatch};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, Int16Type, TimestampMicrosecondType};
use definitions::measurement::NANOS;
use foldhash::HashMap;
use promql::{Labels, NAME};
use proto::{Error, Result};

/// What a key takes beside its texts and its fields.
const KEY_BYTES: usize = 128;

/// Reads one stream of a scan.
pub(crate) struct PointReader<'a> {
    measurement: &'a Measurement,
    positions: HashMap<String, usize>,
    /// For each key its labels, and for each field that has had a value the collector's number of its series.
    keys: Vec<(Labels, Vec<Option<usize>>)>,
    pub bytes: usize,
}

impl<'a> PointReader<'a> {
    pub fn new(measurement: &'a Measurement) -> PointReader<'a> {
        PointReader { measurement, positions: HashMap::default(), keys: Vec::new(), bytes: 0 }
    }

    /// The samples have their times in nanoseconds until [`Collector::thin`] has found the last of each millisecond.
    pub fn add_rows(&mut self, rows: &RecordBatch, collector: &mut Collector) -> Result<()> {
        let (fields, times_ns) = (&self.measurement.fields, times_ns(rows)?);
        let columns = fields.iter().map(|field| floats(column(rows, &field.column)?)).collect::<Result<Vec<_>>>()?;
        for (key, run) in Texts::of(column(rows, KEY)?).runs() {
            let (labels, numbers) = self.entry(key);
            for ((field, values), number) in fields.iter().zip(&columns).zip(numbers) {
                let mut present = run.clone().filter(|row| values.is_valid(*row)).peekable();
                if present.peek().is_some() {
                    let number = *number.get_or_insert_with(|| collector.number(&labels.with(NAME, &field.metric)));
                    collector.extend(number, present.map(|row| (times_ns[row], values.value(row))));
                }
            }
        }
        Ok(())
    }

    /// Notes a gap if other rows of a key could add to the listing.
    pub fn list_rows(&mut self, rows: &RecordBatch, listing: &Listing, collector: &mut Collector) -> Result<()> {
        let fields = &self.measurement.fields;
        let columns = fields.iter().map(|field| column(rows, &field.column)).collect::<Result<Vec<_>>>()?;
        if listing.is_of_metrics() {
            for (field, values) in fields.iter().zip(columns) {
                collector.has_gap |= values.null_count() > 0;
                if values.null_count() < values.len() {
                    collector.list(&field.metric);
                }
            }
            return Ok(());
        }
        // All fields of a key have the same other labels.
        let wanted_count = if matches!(listing, Listing::Series) { fields.len() } else { 1 };
        for (key, run) in Texts::of(column(rows, KEY)?).runs() {
            let ((labels, listed), mut found_count) = (self.entry(key), 0);
            let present = (0..fields.len()).filter(|at| run.clone().any(|row| columns[*at].is_valid(row)));
            for at in present.take(wanted_count) {
                found_count += 1;
                if listed[at].replace(0).is_none() {
                    collector.list_labels(Some(labels.with(NAME, &fields[at].metric)), listing);
                }
            }
            collector.has_gap |= found_count < wanted_count;
        }
        Ok(())
    }

    fn entry(&mut self, key: &str) -> &mut (Labels, Vec<Option<usize>>) {
        let position = self.positions.get(key).copied().unwrap_or_else(|| {
            let numbers = vec![None; self.measurement.fields.len()];
            self.bytes += KEY_BYTES + 2 * key.len() + size_of_val(&numbers[..]);
            self.positions.insert(key.to_owned(), self.keys.len());
            self.keys.push((self.measurement.labels(key), numbers));
            self.keys.len() - 1
        });
        &mut self.keys[position]
    }
}

/// The scan has only rows whose times fit.
fn times_ns(rows: &RecordBatch) -> Result<Vec<i64>> {
    let times_us = column(rows, TIME)?.as_primitive::<TimestampMicrosecondType>().values();
    let mut times_ns = times_us.iter().map(|time_us| time_us * 1000).collect::<Vec<_>>();
    if let Some(nanos) = rows.column_by_name(NANOS) {
        for (time_ns, nanos) in times_ns.iter_mut().zip(nanos.as_primitive::<Int16Type>()) {
            *time_ns += i64::from(nanos.unwrap_or(0).clamp(0, 999));
        }
    }
    Ok(times_ns)
}

fn floats(values: &ArrayRef) -> Result<Float64Array> {
    let floats = cast(values, &DataType::Float64).map_err(|error| Error::internal(error.to_string()))?;
    Ok(floats.as_primitive::<Float64Type>().clone())
}
