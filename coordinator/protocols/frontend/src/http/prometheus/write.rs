//! Remote write, 1.0 and 2.0. Samples, native histograms and metadata are stored; exemplars are not. Whatever is wrong within a
//! series leaves out only that series, and an invalid histogram only itself.
//!
//! ```text
//! 1.0  request  1 series, 3 metadata               2.0  request  4 symbol, 5 series
//!      series   1 label, 2 sample, 4 histogram          series   1 symbols of labels, 2 sample, 3 histogram, 4 exemplar, 5 metadata
//!      metadata 1 type, 2 metric, 4 help, 5 unit        metadata 1 type, 3 symbol of help, 4 symbol of unit
//!      label    1 name, 2 value                    both sample   1 value, 2 milliseconds
//! ```

use super::metadata::type_name;
use super::samples::{BAD_LABELS, Sample, Samples};
use super::senders::{self, Deduplicated};
use super::series_texts::{CachedLabels, SeriesCache, SeriesTexts};
use super::version::{Counts, SYMBOL_FIELD, Version};
use super::{NAME, histogram};
use crate::http::answer::{failure, invalid};
use crate::http::client::Client;
use crate::http::memory::Memory;
use crate::http::points::WriteContext;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use parking_lot::RwLock;
use proto::protobuf::{Decoded, Fields, Malformed, NOT_UTF8, Value};
use proto::{Error, Result, Shortcut};
use std::time::Duration;

const NO_SYMBOL: Malformed = Malformed("a label is not among the symbols");
/// For the requests that are reading the cache. What is not added now is added at the next scrape.
const CACHE_WAIT_MAX: Duration = Duration::from_millis(1);

/// Why a series was not added.
enum Failure {
    Series(Malformed),
    /// The request has run out of memory.
    Request(Error),
}

impl From<Malformed> for Failure {
    fn from(why: Malformed) -> Failure {
        Failure::Series(why)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Request(error)
    }
}

impl Failure {
    /// Leaves out the series with the samples that were read of it, or fails the request.
    fn skip_series(self, contents: &Contents<'_>, all: &mut Samples) -> Result<()> {
        let why = match self {
            Failure::Request(error) => return Err(error),
            Failure::Series(NOT_UTF8) => "with a label that is not UTF-8",
            Failure::Series(NO_SYMBOL) => "with a label that is not among the symbols",
            Failure::Series(_) => "in a malformed series",
        };
        all.reject(why, (contents.samples.len() + contents.histograms.len()).max(1));
        Ok(())
    }
}

/// The samples of the series that was read last.
#[derive(Default)]
struct Contents<'a> {
    samples: Vec<Sample>,
    /// They are decoded only once the series is known to be valid.
    histograms: Vec<Value<'a>>,
}

impl Contents<'_> {
    fn clear(&mut self) {
        self.samples.clear();
        self.histograms.clear();
    }

    /// `texts` is `None` if the series has invalid labels.
    #[inline]
    fn add_histograms(&self, texts: Option<SeriesTexts<'_>>, all: &mut Samples) -> Result<()> {
        for message in &self.histograms {
            match texts.map(|texts| (texts, histogram::read(*message))) {
                Some((texts, Ok(sample))) => all.add_histogram(texts, sample)?,
                Some((_, Err(error))) => all.reject(&format!("with an {}", error.message), 1),
                None => all.reject(BAD_LABELS, 1),
            }
        }
        Ok(())
    }
}

pub async fn write(client: &mut Client, context: &WriteContext<'_>, body: &[u8]) -> Result<Response> {
    let version = Version::of(context.request)?;
    let deduplicated = senders::deduplicate(client, context, version, body).await?;
    let body = deduplicated.as_ref().map_or(body, |deduplicated| deduplicated.body.as_slice());
    let (shortcuts, empty) = (client.worker.sql_session().shortcuts(), RwLock::default());
    let cache = if shortcuts.takes_always(Shortcut::LabelCache) { &context.state.series } else { &empty };
    let memory = client.memory.take();
    let (mut samples, exemplars) = tokio::task::block_in_place(|| match version {
        Version::One => read_v1(body, cache, memory).map(|all| (all, 0)),
        Version::Two => read_v2(body, memory),
    })?;
    let Deduplicated { discarded, rejected, .. } = deduplicated.unwrap_or_default();
    for (why, count) in rejected {
        samples.reject(why, count);
    }
    let mut reasons = samples.rejected.iter().map(|(why, count)| format!("{count} {why}")).collect::<Vec<_>>();
    let stored = samples.store(client, context).await?;
    reasons.extend(stored.left_out.iter().map(|(count, reason)| format!("{count} because {reason}")));
    let count = stored.counts.samples + stored.counts.histograms;
    let status = match reasons.join(", ").as_str() {
        "" if discarded.is_some() => StatusCode::ACCEPTED.into_response(),
        "" => StatusCode::NO_CONTENT.into_response(),
        reasons => failure(&invalid(format!("partial write: {count} samples were stored; left out: {reasons}"))),
    };
    // A sender takes counts that are all 0 for a failure. So exemplars count as accepted, as in a Prometheus that stores none, and
    // so does what a standby has sent.
    let mut accepted = Counts { exemplars, ..stored.counts };
    accepted += discarded.unwrap_or_default();
    let written =
        [("samples", accepted.samples), ("histograms", accepted.histograms), ("exemplars", accepted.exemplars)];
    Ok((written.map(|(kind, count)| (format!("x-prometheus-remote-write-{kind}-written"), count)), status)
        .into_response())
}

fn read_v1(body: &[u8], shared: &RwLock<SeriesCache>, memory: Memory) -> Result<Samples> {
    let (mut all, mut request, cache) = (Samples::new(body.len(), memory), Fields(body), shared.read());
    let (mut labels, mut contents, mut buffer, mut joined) =
        (Vec::new(), Contents::default(), String::new(), Vec::new());
    let (mut new, mut misses_count, mut next, has_room) = (Vec::new(), 0, 0, cache.has_room());
    while let Some((number, value)) = request.read()? {
        if number == 3 {
            // Samples are not refused for their metadata.
            describe_v1(value, &mut all).ok();
        }
        if number != 1 {
            continue;
        }
        let series = value.bytes()?;
        let sent = match split_v1(series, &mut contents, &mut all.memory) {
            Ok(sent) => sent,
            Err(failure) => {
                failure.skip_series(&contents, &mut all)?;
                continue;
            }
        };
        let named = split_name(sent, &mut joined);
        if let Some(texts) = named.and_then(|(metric, others)| cache.get(metric, others, &mut next)) {
            all.add(texts, &contents.samples)?;
            contents.add_histograms(Some(texts), &mut all)?;
            continue;
        }
        if let Err(failure) = labels_v1(Fields(sent), &mut labels, &mut all.memory) {
            failure.skip_series(&contents, &mut all)?;
            continue;
        }
        let texts = all.add_labelled(&mut labels, &contents.samples, &mut buffer)?;
        contents.add_histograms(texts, &mut all)?;
        new.extend(texts.zip(named).filter(|_| has_room).map(|(texts, (_, others))| CachedLabels::new(others, texts)));
        misses_count += 1;
    }
    drop(cache);
    let wait = if has_room { CACHE_WAIT_MAX } else { Duration::ZERO };
    if misses_count > 0
        && let Some(mut cache) = shared.try_write_for(wait)
    {
        cache.add(misses_count, new);
    }
    Ok(all)
}

/// Reads the samples of a series, and returns its bytes from the first label to the last.
fn split_v1<'a>(series: &'a [u8], contents: &mut Contents<'a>, memory: &mut Memory) -> Result<&'a [u8], Failure> {
    let (mut fields, mut start, mut end) = (Fields(series), 0, 0);
    contents.clear();
    while let Some((number, value)) = fields.read()? {
        let position = series.len() - fields.0.len();
        match number {
            1 => end = position,
            2 => memory.push(&mut contents.samples, sample(value.fields()?)?)?,
            4 => memory.push(&mut contents.histograms, value)?,
            _ => {}
        }
        if end == 0 {
            start = position;
        }
    }
    Ok(&series[start.min(end)..end])
}

/// The metric's name, if it is valid, and the bytes of the other labels. Those are copied to `joined` unless the name comes first.
fn split_name<'a>(sent: &'a [u8], joined: &'a mut Vec<u8>) -> Option<(&'a str, &'a [u8])> {
    let mut fields = Fields(sent);
    let (before, metric) = loop {
        let before = &sent[..sent.len() - fields.0.len()];
        if let (1, value) = fields.read().ok()??
            && let (NAME, metric) = label_v1(value).ok()?
        {
            break (before, metric);
        }
    };
    if metric.is_empty() || metric.contains('\0') {
        return None;
    }
    if before.is_empty() {
        return Some((metric, fields.0));
    }
    before.clone_into(joined);
    joined.extend_from_slice(fields.0);
    Some((metric, joined.as_slice()))
}

fn labels_v1<'a>(
    mut series: Fields<'a>,
    labels: &mut Vec<(&'a str, &'a str)>,
    memory: &mut Memory,
) -> Result<(), Failure> {
    labels.clear();
    while let Some((number, value)) = series.read()? {
        if number == 1 {
            memory.push(labels, label_v1(value)?)?;
        }
    }
    Ok(())
}

#[inline(always)]
fn label_v1(label: Value<'_>) -> Decoded<(&str, &str)> {
    let (mut fields, mut label) = (label.fields()?, ("", ""));
    while let Some((number, value)) = fields.read()? {
        match number {
            1 => label.0 = value.text()?,
            2 => label.1 = value.text()?,
            _ => {}
        }
    }
    Ok(label)
}

fn describe_v1(metadata: Value<'_>, all: &mut Samples) -> Decoded<()> {
    let (mut fields, mut kind, [mut metric, mut help, mut unit]) = (metadata.fields()?, 0, [""; 3]);
    while let Some((number, value)) = fields.read()? {
        match number {
            1 => kind = value.varint()?,
            2 => metric = value.text()?,
            4 => help = value.text()?,
            5 => unit = value.text()?,
            _ => {}
        }
    }
    all.descriptions.add(metric, type_name(kind), help, unit);
    Ok(())
}

/// Also returns the number of exemplars.
fn read_v2(body: &[u8], mut memory: Memory) -> Result<(Samples, usize)> {
    let (mut symbols, mut request) = (Vec::<Symbol<'_>>::new(), Fields(body));
    while let Some((number, value)) = request.read()? {
        if number == SYMBOL_FIELD {
            memory.push(&mut symbols, str::from_utf8(value.bytes()?).ok())?;
        }
    }
    let (mut all, mut request, mut buffer) = (Samples::new(body.len(), memory), Fields(body), String::new());
    let (mut series, mut labels, mut exemplars_count) = (SeriesV2::default(), Vec::new(), 0);
    while let Some((number, value)) = request.read()? {
        if number != 5 {
            continue;
        }
        let read = series.read(value.fields()?, &mut all);
        if let Err(failure) = read.and_then(|()| series.labels(&symbols, &mut labels, &mut all.memory)) {
            failure.skip_series(&series.contents, &mut all)?;
            continue;
        }
        let texts = all.add_labelled(&mut labels, &series.contents.samples, &mut buffer)?;
        series.contents.add_histograms(texts, &mut all)?;
        let Some(texts) = texts else { continue };
        exemplars_count += series.exemplars_count;
        if let Some(metadata) = series.metadata {
            describe_v2(texts.metric, metadata, &symbols, &mut all).ok();
        }
    }
    Ok((all, exemplars_count))
}

/// `None` if it is not UTF-8.
type Symbol<'a> = Option<&'a str>;

/// The series that was read last.
#[derive(Default)]
struct SeriesV2<'a> {
    /// The symbols of its labels.
    references: Vec<u64>,
    contents: Contents<'a>,
    exemplars_count: usize,
    metadata: Option<Value<'a>>,
}

impl<'a> SeriesV2<'a> {
    fn read(&mut self, mut fields: Fields<'a>, all: &mut Samples) -> Result<(), Failure> {
        self.references.clear();
        self.contents.clear();
        (self.exemplars_count, self.metadata) = (0, None);
        while let Some(field) = fields.read()? {
            match field {
                (1, Value::Bytes(packed)) => {
                    let mut packed = Fields(packed);
                    while !packed.0.is_empty() {
                        all.memory.push(&mut self.references, packed.varint()?)?;
                    }
                }
                (1, value) => all.memory.push(&mut self.references, value.varint()?)?,
                (2, value) => all.memory.push(&mut self.contents.samples, sample(value.fields()?)?)?,
                (3, value) => all.memory.push(&mut self.contents.histograms, value)?,
                (4, _) => self.exemplars_count += 1,
                (5, value) => self.metadata = Some(value),
                _ => {}
            }
        }
        Ok(())
    }

    fn labels(
        &self,
        symbols: &[Symbol<'a>],
        labels: &mut Vec<(&'a str, &'a str)>,
        memory: &mut Memory,
    ) -> Result<(), Failure> {
        labels.clear();
        for pair in self.references.chunks(2) {
            memory.push(labels, (symbol(symbols, pair[0])?, symbol(symbols, *pair.get(1).ok_or(NO_SYMBOL)?)?))?;
        }
        Ok(())
    }
}

fn describe_v2(metric: &str, metadata: Value<'_>, symbols: &[Symbol<'_>], all: &mut Samples) -> Decoded<()> {
    let (mut fields, mut kind, mut help, mut unit) = (metadata.fields()?, type_name(0), "", "");
    while let Some((number, value)) = fields.read()? {
        match number {
            1 => kind = type_name(value.varint()?),
            3 => help = symbol(symbols, value.varint()?)?,
            4 => unit = symbol(symbols, value.varint()?)?,
            _ => {}
        }
    }
    let family = match (kind, metric.rsplit_once('_')) {
        (
            "histogram" | "gaugehistogram" | "summary",
            Some((family, "bucket" | "sum" | "count" | "gsum" | "gcount")),
        ) => family,
        _ => metric,
    };
    all.descriptions.add(family, kind, help, unit);
    Ok(())
}

fn symbol<'a>(symbols: &[Symbol<'a>], at: u64) -> Decoded<&'a str> {
    symbols.get(at as usize).copied().ok_or(NO_SYMBOL)?.ok_or(NOT_UTF8)
}

fn sample(mut fields: Fields<'_>) -> Decoded<Sample> {
    let mut sample = (0, 0.0);
    while let Some((number, value)) = fields.read()? {
        match number {
            1 => sample.1 = value.double()?,
            2 => sample.0 = value.varint()?.cast_signed(),
            _ => {}
        }
    }
    Ok(sample)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
        [&[(number << 3) | 2, bytes.len() as u8][..], bytes].concat()
    }

    /// A request with one sample.
    fn request(labels: &[(&str, &str)]) -> Vec<u8> {
        let labels = labels
            .iter()
            .flat_map(|(name, value)| field(1, &[field(1, name.as_bytes()), field(2, value.as_bytes())].concat()));
        field(1, &labels.chain(field(2, &[0x10, 1])).collect::<Vec<_>>())
    }

    #[test]
    fn cached_labels_neither_merge_series_nor_admit_invalid_ones() {
        let labels = [(NAME, "a"), (NAME, "b"), (NAME, ""), (NAME, "\0"), ("A", "x"), ("job", "x"), ("job", "")];
        let requests = (0..7 * 7 * 7_usize).map(|n| request(&[labels[n % 7], labels[n / 7 % 7], labels[n / 49]]));
        let (body, cache) = (requests.collect::<Vec<_>>().concat(), RwLock::default());
        let [cold, warm] = [(); 2].map(|()| {
            read_v1(&body, &cache, Memory::new(crate::http::memory::Account::new(&proto::budget::WRITES))).unwrap()
        });
        // Two names, each with any subset of two labels.
        assert_eq!((cold.rows_count(), warm.rows_count()), (8, 8));
        assert_eq!(cold.rejected, warm.rejected);
    }
}
