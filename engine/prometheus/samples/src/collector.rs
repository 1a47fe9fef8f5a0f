//! Puts rows together as series. Rows may come in any order; runs of one series and dictionary-encoded texts make it faster.

use crate::account::Account;
use crate::floats::{Floats, keep_last_of_each, milliseconds};
use crate::key::{labels_of_columns, labels_of_key};
use crate::parts::{Part, in_pieces};
use crate::task::{Identity, Listing};
use crate::texts::Texts;
use crate::{HISTOGRAM, KEY, LABELS, METRIC, TIME, VALUE};
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::datatypes::{Float64Type, TimestampMicrosecondType};
use foldhash::{HashMap, HashSet};
use promql::{Budget, Histogram, Labels, Leaf, NAME, Partial, STALE, Sample};
use proto::series_key::Members;
use proto::{Error, Result};
use std::borrow::Cow;
use std::sync::Arc;

/// What a series takes beside its texts and samples, with its entries in the hash tables.
const SERIES_BYTES: usize = 232;
/// What a stored histogram takes beside its bytes, and by what factor the two together may grow when it is decoded.
const HISTOGRAM_BYTES: usize = 64;
const DECODING_FACTOR: usize = 16;
const RESERVED_SERIES_MAX: usize = 1 << 16;
/// A part must fit into a message.
const PART_SAMPLES_MAX: usize = 16_384;
/// Other queries get the thread after this many series.
const SERIES_PER_TURN: usize = 512;

#[derive(Default)]
struct Series {
    /// Its key, or else its encoded labels.
    name: Arc<str>,
    /// `None` until its key is read.
    labels: Option<Labels>,
    samples: Floats,
    /// Times in microseconds, and native histograms as they are stored.
    histograms: Vec<(i64, Vec<u8>)>,
    /// The series that was looked up after it the last time. Each scrape and each segment has them in the same order.
    next: usize,
}

#[derive(Default)]
pub struct Collector {
    series: Vec<Series>,
    by_name: HashMap<Arc<str>, usize>,
    /// The series that was looked up last.
    last: usize,
    /// The series by their codes in `dictionaries`, which are those of the last batch.
    by_codes: HashMap<[u32; 2], usize>,
    /// The same for keys, which have one code. A number is stored plus one, so that 0 means unknown.
    by_key_code: Vec<u32>,
    dictionaries: Option<[ArrayRef; 2]>,
    /// A listing keeps these instead of series.
    pub(crate) items: HashSet<String>,
    bytes: usize,
    pub(crate) has_opaque_key: bool,
    /// See [`Part::Gap`].
    pub(crate) has_gap: bool,
}

impl Collector {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn add_rows(&mut self, rows: &RecordBatch, identity: Identity) -> Result<()> {
        let names = Names::of(rows, identity)?;
        let times_us = column(rows, TIME)?.as_primitive::<TimestampMicrosecondType>().values();
        let values = column(rows, VALUE)?.as_primitive::<Float64Type>();
        let values: Cow<[f64]> = match values.null_count() {
            0 => Cow::Borrowed(&values.values()[..]),
            _ => values.iter().map(|value| value.unwrap_or(STALE)).collect(),
        };
        let histograms = rows.column_by_name(HISTOGRAM).filter(|column| column.null_count() < column.len());
        let histograms = histograms.map(|column| column.as_binary::<i32>());
        self.enter(&names);
        if identity == Identity::Key {
            let count = names.first.entries.len();
            self.by_key_code.resize(count, 0);
            // A table that grows hashes all its keys again.
            self.by_name.reserve(count.min(RESERVED_SERIES_MAX).saturating_sub(self.by_name.len()));
        }
        let mut start = 0;
        while start < rows.num_rows() {
            let end = names.run_end(start);
            let number = match self.by_key_code.get(names.first.codes[start] as usize) {
                Some(number) => (*number as usize).checked_sub(1),
                None => self.by_codes.get(&names.codes(start)).copied(),
            };
            let number = number.unwrap_or_else(|| self.look_up(&names, start));
            match histograms.filter(|histograms| (start..end).any(|row| histograms.is_valid(row))) {
                None => self.append(number, &times_us[start..end], &values[start..end]),
                Some(histograms) => {
                    let floats = (start..end).filter(|row| histograms.is_null(*row));
                    self.extend(number, floats.map(|row| (times_us[row], values[row])));
                    let others = (start..end).filter(|row| histograms.is_valid(*row));
                    self.extend_histograms(number, others.map(|row| (times_us[row], histograms.value(row).to_vec())));
                }
            }
            start = end;
        }
        Ok(())
    }

    pub fn add_samples(&mut self, labels: Labels, times_us: &[i64], values: &[f64]) {
        let number = self.number(&labels);
        self.append(number, times_us, values);
    }

    pub(crate) fn add_histograms(&mut self, labels: Labels, histograms: Vec<(i64, Vec<u8>)>) {
        let number = self.number(&labels);
        self.extend_histograms(number, histograms.into_iter());
    }

    /// Forgets the codes of other dictionaries.
    fn enter(&mut self, names: &Names<'_>) {
        let now = [names.first.dictionary, names.second.as_ref().unwrap_or(&names.first).dictionary];
        if !self.dictionaries.as_ref().is_some_and(|known| known.iter().zip(now).all(|(a, b)| Arc::ptr_eq(a, b))) {
            self.dictionaries = Some(now.map(Arc::clone));
            self.by_codes.clear();
            self.by_key_code.clear();
        }
    }

    fn look_up(&mut self, names: &Names<'_>, row: usize) -> usize {
        let number = match names.key(row) {
            Some(key) => self.number_of(key, None),
            None => self.number(&names.labels(row).unwrap_or_default()),
        };
        if let Some(known) = self.by_key_code.get_mut(names.first.codes[row] as usize) {
            *known = number as u32 + 1;
        } else if !names.first.is_plain() {
            self.by_codes.insert(names.codes(row), number);
        }
        number
    }

    /// The number of the series with these labels, which is added if it is new.
    pub(crate) fn number(&mut self, labels: &Labels) -> usize {
        self.number_of(labels.encoded(), Some(labels))
    }

    fn number_of(&mut self, name: &str, labels: Option<&Labels>) -> usize {
        let guess = self.series.get(self.last).map(|last| last.next).filter(|next| *self.series[*next].name == *name);
        let number = guess.or_else(|| self.by_name.get(name).copied());
        let number = number
            .unwrap_or_else(|| self.push(Series { name: name.into(), labels: labels.cloned(), ..Series::default() }));
        self.series[self.last].next = number;
        self.last = number;
        number
    }

    fn push(&mut self, series: Series) -> usize {
        self.bytes += SERIES_BYTES + 2 * series.name.len() + series.samples.bytes();
        self.bytes += stored_bytes(&series.histograms);
        self.by_name.insert(Arc::clone(&series.name), self.series.len());
        self.series.push(Series { next: 0, ..series });
        self.series.len() - 1
    }

    #[inline]
    fn append(&mut self, number: usize, times_us: &[i64], values: &[f64]) {
        self.grow(number, |samples| samples.append(times_us, values));
    }

    #[inline]
    pub(crate) fn extend(&mut self, number: usize, more: impl Iterator<Item = (i64, f64)>) {
        self.grow(number, |samples| samples.extend(more));
    }

    #[inline]
    fn grow(&mut self, number: usize, add: impl FnOnce(&mut Floats)) {
        let samples = &mut self.series[number].samples;
        let before = samples.bytes();
        add(samples);
        self.bytes += samples.bytes() - before;
    }

    fn extend_histograms(&mut self, number: usize, more: impl Iterator<Item = (i64, Vec<u8>)>) {
        let histograms = &mut self.series[number].histograms;
        let known_count = histograms.len();
        histograms.extend(more);
        self.bytes += stored_bytes(&histograms[known_count..]);
    }

    /// Gives each series the labels of its key. It must follow the last rows.
    pub(crate) async fn read_keys(&mut self) {
        for (number, series) in self.series.iter_mut().enumerate() {
            series.labels = series.labels.take().or_else(|| labels_of_key(&series.name));
            self.has_opaque_key |= series.labels.is_none();
            if (number + 1).is_multiple_of(SERIES_PER_TURN) {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Keeps the last float of each millisecond. Their times have `units_per_us` before, and are in microseconds afterwards.
    pub(crate) async fn thin(&mut self, units_per_us: i64) {
        for (number, Series { samples, .. }) in self.series.iter_mut().enumerate() {
            let samples = samples.sorted();
            samples.iter_mut().for_each(|sample| sample.0 = sample.0.div_euclid(units_per_us * 1000) * 1000);
            keep_last_of_each(samples, |time| time);
            if (number + 1).is_multiple_of(SERIES_PER_TURN) {
                tokio::task::yield_now().await;
            }
        }
    }

    pub(crate) fn list_rows(&mut self, rows: &RecordBatch, identity: Identity, listing: &Listing) -> Result<()> {
        let names = Names::of(rows, identity)?;
        self.enter(&names);
        let (mut next, mut known) = (0, None::<&str>);
        while next < rows.num_rows() && !self.has_opaque_key {
            let row = next;
            next = names.run_end(row);
            let key = names.key(row);
            if key.zip(known).is_some_and(|(key, known)| key.starts_with(known))
                || (!names.first.is_plain() && self.by_codes.insert(names.codes(row), 0).is_some())
            {
                continue;
            }
            match key.and_then(|key| self.list_key(key, listing)) {
                Some(read) => known = Some(read),
                None => self.list_labels(names.labels(row), listing),
            }
        }
        Ok(())
    }

    /// Lists names or a value without making a label set. Returns the start of the key that decides them, if it could.
    fn list_key<'a>(&mut self, key: &'a str, listing: &Listing) -> Option<&'a str> {
        let (metric, mut members) = Members::of_key(key)?;
        match listing {
            Listing::Series => return None,
            Listing::Values(wanted) if wanted == NAME => {
                self.list(metric);
                return Some(&key[..metric.len() + 2]);
            }
            Listing::Values(wanted) => {
                if let Some((_, value)) = members.find(|(name, _)| name == wanted) {
                    self.list(&value);
                    return Some(&key[..key.len() - members.rest.len()]);
                }
            }
            Listing::Names => {
                self.list(NAME);
                members.by_ref().for_each(|(name, _)| self.list(&name));
            }
        }
        members.is_complete().then_some(key)
    }

    pub(crate) fn list_labels(&mut self, labels: Option<Labels>, listing: &Listing) {
        match (labels, listing) {
            (None, _) => self.has_opaque_key = true,
            (Some(labels), Listing::Series) => self.list(labels.encoded()),
            (Some(labels), Listing::Names) => labels.iter().for_each(|(name, _)| self.list(name)),
            (Some(labels), Listing::Values(name)) => self.list(labels.get(name)),
        }
    }

    /// Adds an item of a listing.
    pub fn list(&mut self, item: &str) {
        if !item.is_empty() && !self.items.contains(item) {
            self.bytes += item.len() + 2 * size_of::<String>();
            self.items.insert(item.to_owned());
        }
    }

    /// Takes over what another has collected.
    pub fn merge(&mut self, mut other: Collector) {
        if other.series.len() + other.items.len() > self.series.len() + self.items.len() {
            std::mem::swap(self, &mut other);
        }
        self.has_opaque_key |= other.has_opaque_key;
        self.has_gap |= other.has_gap;
        other.items.into_iter().for_each(|item| self.list(&item));
        for series in other.series {
            match self.by_name.get(&series.name).copied() {
                Some(number) => {
                    self.grow(number, |samples| samples.merge(series.samples));
                    self.extend_histograms(number, series.histograms.into_iter());
                }
                None => _ = self.push(series),
            }
        }
    }

    /// An upper bound on the samples and steps that the computation of a leaf visits.
    pub(crate) fn work_for(&self, leaf: &Leaf) -> usize {
        let windows_count = ((leaf.range_ms / leaf.grid.step_ms.max(1)) as usize + 1).min(leaf.grid.count);
        let size = |series: &Series| series.samples.len() + stored_bytes(&series.histograms);
        self.series.iter().map(|series| size(series) * windows_count + leaf.grid.count).sum()
    }

    /// Divides the series among at most `count` collectors, which take no more rows.
    pub(crate) fn split(mut self, count: usize) -> Vec<Collector> {
        let size = self.series.len().div_ceil(count).max(SERIES_PER_TURN);
        let mut shares = Vec::new();
        while !self.series.is_empty() {
            let series = self.series.split_off(self.series.len().saturating_sub(size));
            shares.push(Collector { series, ..Collector::default() });
        }
        shares
    }

    /// Adds all series to a leaf's result, for which `account` reserves the memory.
    ///
    /// # Errors
    /// The result is too large, or the query was cancelled.
    pub async fn compute(self, partial: &mut Partial, account: &Account) -> Result<()> {
        let (mut times_ms, mut values) = (Vec::new(), Vec::new());
        for (number, Series { labels, samples, histograms, .. }) in self.series.into_iter().enumerate() {
            let labels = labels.expect("the keys have been read");
            if histograms.is_empty() {
                samples.put_in_order(&mut times_ms, &mut values);
                partial.add(&labels, &times_ms, &values, account)?;
            } else {
                let decoded = account.another();
                decoded
                    .resize(stored_bytes(&histograms) * DECODING_FACTOR + samples.len() * size_of::<(i64, Sample)>())?;
                partial.add_mixed(&labels, mixed_in_order(&labels, samples, histograms)?, account)?;
                tokio::task::yield_now().await;
            }
            account.resize(partial.bytes())?;
            if (number + 1).is_multiple_of(SERIES_PER_TURN) {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// The items and the samples as they are.
    pub fn into_parts(self) -> impl Iterator<Item = Part> + Send {
        let samples = self.series.into_iter().flat_map(|Series { labels, mut samples, histograms, .. }| {
            let labels = labels.expect("the keys have been read");
            let parts = samples.sorted().chunks(PART_SAMPLES_MAX).map(|piece| {
                let (times_us, values) = piece.iter().copied().unzip();
                Part::Samples { labels: labels.encoded().to_owned(), times_us, values }
            });
            let histograms = in_pieces(histograms, |sample| sample.1.len() + HISTOGRAM_BYTES);
            let histograms =
                histograms.map(|samples| Part::Histograms { labels: labels.encoded().to_owned(), samples });
            parts.chain(histograms).collect::<Vec<_>>()
        });
        self.items.into_iter().map(Part::Item).chain(samples).chain(self.has_gap.then_some(Part::Gap))
    }
}

/// As [`Floats::put_in_order`], for a series with native histograms, which are decoded.
fn mixed_in_order(labels: &Labels, mut floats: Floats, histograms: Vec<(i64, Vec<u8>)>) -> Result<Vec<(i64, Sample)>> {
    let mut samples = Vec::with_capacity(floats.len() + histograms.len());
    samples.extend(floats.sorted().drain(..).map(|(time_us, value)| (time_us, Sample::Float(value))));
    for (time_us, bytes) in histograms {
        let place = || format!("It is the sample of {labels} at {} ms.", time_us.div_euclid(1000));
        samples
            .push((time_us, Sample::Histogram(Histogram::from_bytes(&bytes).map_err(|error| error.detail(place()))?)));
    }
    samples.sort_by_key(|sample| sample.0);
    samples.iter_mut().for_each(|sample| sample.0 = milliseconds(sample.0));
    keep_last_of_each(&mut samples, |time| time);
    Ok(samples)
}

fn stored_bytes(histograms: &[(i64, Vec<u8>)]) -> usize {
    histograms.iter().map(|sample| sample.1.len() + HISTOGRAM_BYTES).sum()
}

pub(crate) fn column<'a>(rows: &'a RecordBatch, name: &str) -> Result<&'a ArrayRef> {
    rows.column_by_name(name).ok_or_else(|| Error::internal(format!("samples lack the column \"{name}\"")))
}

/// The columns of a batch that name its series: the key alone, or the labels and the metric.
struct Names<'a> {
    first: Texts<'a>,
    second: Option<Texts<'a>>,
}

impl<'a> Names<'a> {
    fn of(rows: &'a RecordBatch, identity: Identity) -> Result<Names<'a>> {
        let texts = |name| column(rows, name).map(Texts::of);
        Ok(match identity {
            Identity::Key => Names { first: texts(KEY)?, second: None },
            Identity::MetricAndLabels => Names { first: texts(LABELS)?, second: Some(texts(METRIC)?) },
        })
    }

    #[inline]
    fn codes(&self, row: usize) -> [u32; 2] {
        [self.first.codes[row], self.second.as_ref().map_or(0, |second| second.codes[row])]
    }

    /// The first row after `start` that has other codes.
    #[inline]
    fn run_end(&self, start: usize) -> usize {
        match &self.second {
            None => self.first.run_end(start),
            Some(_) => {
                start + (start..self.first.codes.len()).take_while(|row| self.codes(*row) == self.codes(start)).count()
            }
        }
    }

    fn key(&self, row: usize) -> Option<&'a str> {
        self.second.is_none().then(|| self.first.text(row))
    }

    /// `None` for an opaque key.
    fn labels(&self, row: usize) -> Option<Labels> {
        match &self.second {
            None => labels_of_key(self.first.text(row)),
            Some(metrics) => Some(labels_of_columns(metrics.text(row), self.first.text(row))),
        }
    }
}
