//! Reads a Prometheus: the labels API lists the metrics of each window, and remote read fetches them one by one. Its series have the
//! form of remote write's, so samples, stale markers and histograms are passed on as their bytes.

use super::endpoint::{ANSWER_BYTES_MAX, Endpoint, Patience, TooLarge, accepted, body};
use super::progress::Progress;
use super::report::{Report, Tally, list_left_out, say};
use super::sender::{Route, Sender};
use super::target::{DEFAULT_SCHEMA, Target};
use super::windows::{HOUR_NS, MILLISECOND_NS, Windows, halves, share, shown};
use crate::import::Import;
use crate::import::table::Table;
use anyhow::{Context, bail, ensure};
use lineprotocol::NANOS;
use promql::{Comparison, Matcher, NAME};
use proto::protobuf::{Fields, push_bytes, push_integer};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Range;

/// Of the largest metric in a window. Both sides hold its answer in memory.
const WINDOW_SAMPLES: u64 = 250_000;
/// A window that has grown over a sparse time must not overwhelm the source when that ends.
const WINDOW_NS_MAX: i64 = 24 * HOUR_NS;
/// A longer series is sent in parts.
const ITEM_SAMPLES_MAX: usize = 1000;
/// Earlier releases leave native histograms out of remote read, without an error.
const FIRST_WITH_HISTOGRAMS: [u32; 2] = [2, 44];
/// By their numbers in remote write.
const TYPES: [&str; 8] = ["unknown", "counter", "gauge", "histogram", "gaugehistogram", "summary", "info", "stateset"];

struct Source<'a> {
    endpoint: Endpoint,
    selector: Option<&'a str>,
    matchers: Vec<Matcher>,
    dropped: &'a [String],
    /// How far out of order it takes samples. Until it has compacted those, the labels API lists them only at the time of their arrival.
    lateness_ns: i64,
}

/// The fields of a `TimeSeries`, as they are encoded.
#[derive(Default)]
struct Series<'a> {
    labels: Vec<u8>,
    samples: Vec<&'a [u8]>,
}

pub async fn run(address: &str, args: &Import) -> anyhow::Result<()> {
    let (selector, dropped) = (args.points.selector.as_deref(), &args.points.drop_label[..]);
    ensure!(!dropped.iter().any(|label| label == NAME), "a series needs its {NAME}");
    let matchers = selector.map(promql::parse_selector).transpose().context("--match")?.unwrap_or_default();
    let matchers = matchers.into_iter().map(as_pattern).collect();
    let endpoint = Endpoint::of_source(address, 9090, args.source_ca_file.as_deref()).await?;
    let lateness_ns = lateness_ns(&endpoint.json("/api/v1/status/config", &[]).await?).unwrap_or(0);
    let (source, mut target) =
        (Source { endpoint, selector, matchers, dropped, lateness_ns }, Target::open(args).await?);
    let (wanted, unread) = (args.points.times_ns(), source.describe().await?);
    let names = source.names(&wanted).await?;
    ensure!(!names.is_empty(), "the source has no such series in that time; --match cannot name an external label");
    let span = source.first_time(&wanted).await?..source.last_time(&wanted).await?;
    say(&format!("{} metrics, from about {} to {}", names.len(), shown(span.start), shown(span.end)));

    let table = table_of_samples(&mut target).await?;
    target.check(&table, span.start).await?;
    if args.dry_run {
        names.iter().for_each(|name| say(&format!("  {name}")));
        list_left_out(&unread);
        return Ok(());
    }
    let (mut sender, mut report) = (target.sender(args.connections.map_or(2, usize::from)).await?, Report::new()?);
    report.tally = unread;
    let outcome = async {
        source.copy(span, &mut target, &table, &mut sender, &mut report).await?;
        source.copy_metadata(&names, &mut sender).await
    };
    let outcome = outcome.await;
    report.finish(outcome)
}

/// The server takes the longer name if line protocol has the shorter one, or if only the longer one exists.
async fn table_of_samples(target: &mut Target<'_>) -> anyhow::Result<Table> {
    let [usual, other] = ["prometheus", "prometheus_samples"]
        .map(|name| Table { schema: DEFAULT_SCHEMA.to_owned(), name: name.to_owned() });
    let columns = target.columns(&usual).await?;
    let is_other = match columns.is_empty() {
        true => !target.columns(&other).await?.is_empty(),
        false => columns.iter().any(|[name, _]| name == NANOS),
    };
    Ok(if is_other { other } else { usual })
}

impl Source<'_> {
    /// Prints the source's retention, and returns what it will not send.
    async fn describe(&self) -> anyhow::Result<Tally> {
        let (build, flags) = (self.get("/status/buildinfo", &[]).await?, self.get("/status/flags", &[]).await?);
        let (version, runtime) =
            (build["version"].as_str().unwrap_or_default(), self.get("/status/runtimeinfo", &[]).await?);
        say(&format!(
            "Prometheus {version} keeps its samples for {}, which is not applied here",
            runtime["storageRetention"].as_str().unwrap_or("an unknown time")
        ));
        let is_old = version.split('.').map_while(|number| number.parse::<u32>().ok()).lt(FIRST_WITH_HISTOGRAMS);
        let mut unread = Tally::default();
        if is_old && flags["enable-feature"].as_str().is_some_and(|features| features.contains("native-histograms")) {
            unread.leave_out("any native histograms, because the source sends them only from release 2.44 on", 0, "");
        }
        Ok(unread)
    }

    async fn get(&self, path: &str, parameters: &[(&str, &str)]) -> anyhow::Result<serde_json::Value> {
        let answer = self.endpoint.json(&format!("/api/v1{path}"), parameters).await?;
        ensure!(answer["status"] == "success", "the source's answer is not that of a Prometheus");
        Ok(answer["data"].clone())
    }

    /// It may also list metrics that only share a block with these times.
    async fn names(&self, times: &Range<i64>) -> anyhow::Result<BTreeSet<String>> {
        let [start, end] = [times.start, times.end.saturating_add(self.lateness_ns)].map(shown);
        let mut parameters = vec![("start", start.as_str()), ("end", end.as_str())];
        parameters.extend(self.selector.map(|selector| ("match[]", selector)));
        Ok(Option::deserialize(self.get("/label/__name__/values", &parameters).await?)?.unwrap_or_default())
    }

    /// A time before which `times` has no samples.
    async fn first_time(&self, times: &Range<i64>) -> anyhow::Result<i64> {
        Ok(bisect(times, async |time| Ok(!self.names(&(times.start..time)).await?.is_empty())).await?.start)
    }

    async fn last_time(&self, times: &Range<i64>) -> anyhow::Result<i64> {
        Ok(bisect(times, async |time| Ok(self.names(&(time..times.end)).await?.is_empty())).await?.end)
    }

    async fn copy(
        &self,
        span: Range<i64>,
        target: &mut Target<'_>,
        table: &Table,
        sender: &mut Sender,
        report: &mut Report,
    ) -> anyhow::Result<()> {
        let source = format!("prometheus://{}", self.endpoint.name());
        let mut progress = Progress::read(target, &source, "samples").await?;
        let (mut windows, mut start) = (Windows::new(WINDOW_SAMPLES, WINDOW_NS_MAX), span.start);
        while start < span.end {
            let window = progress.aligned(windows.next(start..span.end), span.end);
            let (names, mut count_max) = (self.names(&window).await?, 0);
            if names.is_empty() {
                start = self.first_time(&(window.end..span.end)).await?;
                continue;
            }
            sender.only_compares = progress.has(&window);
            for name in &names {
                count_max = count_max.max(
                    self.copy_metric(name, &window, sender)
                        .await
                        .with_context(|| format!("{name} from {}", shown(start)))?,
                );
            }
            let tally = sender.finish().await?;
            if progress.settle(target, table, &window, &tally).await? {
                windows.finish(&window, count_max);
                report.advance(tally, share(&span, window.end));
                start = window.end;
            }
        }
        sender.only_compares = false;
        Ok(())
    }

    /// Returns the number of samples.
    async fn copy_metric(&self, name: &str, window: &Range<i64>, sender: &mut Sender) -> anyhow::Result<u64> {
        let (mut parts, mut count, mut patience) = (vec![window.clone()], 0, Patience::default());
        while let Some(part) = parts.pop() {
            match self.read(name, &part).await {
                Ok(answer) => count += self.send(&answer, sender).await?,
                Err(error) if error.is::<TooLarge>() => parts.extend(halves(&part)?),
                Err(error) => parts.push(patience.wait(error).await.map(|()| part)?),
            }
        }
        Ok(count)
    }

    /// Returns a `ReadResponse`.
    async fn read(&self, name: &str, window: &Range<i64>) -> anyhow::Result<Vec<u8>> {
        let (mut query, mut request) = (Vec::new(), Vec::new());
        // Both ends are inclusive.
        let [before_ms, last_ms] = [window.start, window.end].map(|ns| ns.saturating_sub(1).div_euclid(MILLISECOND_NS));
        push_integer(&mut query, 1, before_ms + 1);
        push_integer(&mut query, 2, last_ms);
        let own = Matcher { name: NAME.to_owned(), comparison: Comparison::Equal, value: name.to_owned() };
        for Matcher { name, comparison, value } in self.matchers.iter().chain([&own]) {
            let kind = match comparison {
                Comparison::Equal => 0,
                Comparison::Unequal => 1,
                Comparison::Matching => 2,
                Comparison::NotMatching => 3,
            };
            push_bytes(&mut query, 3, &message(kind, &[(2, name), (3, value)]));
        }
        push_bytes(&mut request, 1, &query);
        let compressed = body(accepted(self.endpoint.protobuf("/api/v1/read", &[], &request)?).await?).await?;
        ensure!(snap::raw::decompress_len(&compressed)? <= ANSWER_BYTES_MAX, TooLarge);
        Ok(snap::raw::Decoder::new().decompress_vec(&compressed)?)
    }

    async fn send(&self, answer: &[u8], sender: &mut Sender) -> anyhow::Result<u64> {
        let (mut seen, mut count) = (HashSet::new(), 0);
        for encoded in first_fields(first_fields(answer)?.first().context("the source has sent no result")?)? {
            let Series { labels, samples } = self.series(encoded)?;
            if !self.dropped.is_empty() && !samples.is_empty() && !seen.insert(labels.clone()) {
                bail!(
                    "without {}, two of its series would be one; choose one of them with --match",
                    self.dropped.join(" and ")
                );
            }
            for part in samples.chunks(ITEM_SAMPLES_MAX) {
                let mut item = Vec::new();
                push_bytes(&mut item, 1, &[&labels[..], &part.concat()].concat());
                sender.push(&Route::Samples, &item, part.len() as u64).await?;
            }
            count += samples.len() as u64;
        }
        Ok(count)
    }

    fn series<'a>(&self, encoded: &'a [u8]) -> proto::Result<Series<'a>> {
        let (mut fields, mut series) = (Fields(encoded), Series::default());
        while let Some((number, value, encoding)) = fields.read_with_encoding()? {
            if number == 1 {
                let name = first_fields(value.bytes()?)?;
                if !self.dropped.iter().any(|dropped| name == [dropped.as_bytes()]) {
                    series.labels.extend_from_slice(encoding);
                }
            } else if number == 2 || number == 4 {
                series.samples.push(encoding);
            }
        }
        Ok(series)
    }

    async fn copy_metadata(&self, names: &BTreeSet<String>, sender: &mut Sender) -> anyhow::Result<()> {
        let all = BTreeMap::<String, serde_json::Value>::deserialize(self.get("/metadata", &[]).await?)?;
        for (family, descriptions) in &all {
            // The metrics of a family have suffixes such as `_bucket`.
            if names.range(family.clone()..).next().is_some_and(|name| name.starts_with(family)) {
                let [kind, help, unit] =
                    ["type", "help", "unit"].map(|key| descriptions[0][key].as_str().unwrap_or_default());
                let (kind, mut item) = (TYPES.iter().position(|known| *known == kind).unwrap_or(0), Vec::new());
                push_bytes(&mut item, 3, &message(kind as i64, &[(2, family), (4, help), (5, unit)]));
                sender.push(&Route::Samples, &item, 0).await?;
            }
        }
        sender.finish().await.map(drop)
    }
}

fn lateness_ns(config: &serde_json::Value) -> Option<i64> {
    let mut lines = config["data"]["yaml"].as_str()?.lines();
    let window_ms = lines.find_map(|line| line.trim().strip_prefix("outofordertimewindow: "))?;
    Some(window_ms.parse::<i64>().ok()?.saturating_mul(MILLISECOND_NS))
}

/// If an equality repeats an external label, remote read selects the series that lack the label. It leaves a pattern as it is.
fn as_pattern(matcher: Matcher) -> Matcher {
    if !matches!(matcher.comparison, Comparison::Equal) {
        return matcher;
    }
    let escaped = |letter: char| letter.is_ascii_punctuation().then_some('\\').into_iter().chain([letter]);
    Matcher { comparison: Comparison::Matching, value: matcher.value.chars().flat_map(escaped).collect(), ..matcher }
}

/// Narrows `times` to an hour in which `is_late` begins to hold.
async fn bisect(times: &Range<i64>, is_late: impl AsyncFn(i64) -> anyhow::Result<bool>) -> anyhow::Result<Range<i64>> {
    let mut rest = times.clone();
    while rest.end.saturating_sub(rest.start) > HOUR_NS {
        let middle = rest.start.midpoint(rest.end);
        let middle = middle - middle % (HOUR_NS / 6);
        rest = if is_late(middle).await? { rest.start..middle } else { middle..rest.end };
    }
    Ok(rest)
}

/// A message whose first field is a number, and whose others are texts.
fn message(kind: i64, texts: &[(u64, &str)]) -> Vec<u8> {
    let mut message = Vec::new();
    push_integer(&mut message, 1, kind);
    texts.iter().for_each(|(number, text)| push_bytes(&mut message, *number, text.as_bytes()));
    message
}

/// The values of the field with the number 1.
fn first_fields(message: &[u8]) -> proto::Result<Vec<&[u8]>> {
    let (mut fields, mut found) = (Fields(message), Vec::new());
    while let Some((number, value)) = fields.read()? {
        if number == 1 {
            found.push(value.bytes()?);
        }
    }
    Ok(found)
}
