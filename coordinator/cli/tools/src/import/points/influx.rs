//! Reads a database of InfluxDB 1: one shard group after the other, and in each the measurements.
//!
//! No query crosses a shard group. Over shards in which a field has different types, InfluxDB leaves out values without an error.
//! Where groups overlap, every query reads them all, so the strings and booleans of such a field are asked for by their type.

use super::answer::{self, Series};
use super::endpoint::{ANSWER_BYTES_MAX, Endpoint, Passing, Patience, TooLarge, accepted, decoded, lost};
use super::fields::{Keys, Kind, Placement};
use super::progress::Progress;
use super::report::{Report, Tally, say};
use super::sender::Sender;
use super::target::Target;
use super::windows::{Windows, halves, share, shown};
use crate::import::Import;
use crate::import::table::Table;
use anyhow::{Context, anyhow, ensure};
use chrono::DateTime;
use lineprotocol::{Line, Value};
use reqwest::Method;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// An answer is streamed, so this bounds only the work that a failure costs.
const WINDOW_VALUES: u64 = 5_000_000;
/// So many rows of 64 KiB, which is InfluxDB's longest string, fit into one line of an answer.
const CHUNK_ROWS: &str = "1000";
/// For a field of such a name, InfluxQL answers with facts about the series instead of the values.
const RESERVED: [&str; 5] = ["_name", "_tagKey", "_tagValue", "_seriesKey", "_fieldKey"];
/// From here on, a float may be an integer that InfluxDB has rounded.
const ROUNDED_MIN: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;
/// The types that InfluxQL converts to no other, with their names.
const UNCONVERTED: [(Kind, &str); 2] = [(Kind::Text, "string"), (Kind::Boolean, "boolean")];

struct Source {
    endpoint: Endpoint,
    database: String,
}

struct Policy {
    /// Its shard groups, in order of time and without overlaps.
    spans: Vec<Span>,
    measurements: Vec<Measurement>,
}

struct Span {
    times: Range<i64>,
    /// Several shard groups have these times.
    is_shared: bool,
}

/// What one query asks for.
enum Selection {
    All,
    /// In a shared span: the numbers, and the fields that have only one type.
    Numbers,
    /// In a shared span: the values that a field has of one type, as in `"state"::string`.
    Typed(String),
}

struct Measurement {
    table: Table,
    /// With its policy, in InfluxQL.
    path: String,
    keys: Keys,
    placement: Placement,
    windows: Windows,
    progress: Progress,
}

pub async fn run(address: &str, args: &Import) -> anyhow::Result<()> {
    let mut endpoint = Endpoint::of_source(address, 8086, args.source_ca_file.as_deref()).await?;
    let path = endpoint.url.path().to_owned();
    let (prefix, database) = path
        .rsplit_once('/')
        .filter(|(_, name)| !name.is_empty())
        .context("name the database, as in influxdb://host:8086/telegraf")?;
    endpoint.url.set_path(prefix);
    let (source, mut target) = (Source { endpoint, database: decoded(database) }, Target::open(args).await?);
    let mut policies = source.plan(args, &mut target).await?;
    if args.dry_run {
        return Ok(());
    }
    let (mut sender, mut report) = (target.sender(args.connections.map_or(2, usize::from)).await?, Report::new()?);
    let outcome = source.copy(&mut policies, &mut target, &mut sender, &mut report).await;
    report.finish(outcome)
}

impl Source {
    async fn plan(&self, args: &Import, target: &mut Target<'_>) -> anyhow::Result<Vec<Policy>> {
        let listed = self.show("SHOW RETENTION POLICIES", ["name", "duration", "default"]).await?;
        let chosen = args.points.default_policy.as_ref();
        ensure!(
            chosen.is_none_or(|chosen| listed.iter().any(|(_, [name, ..])| name == chosen)),
            "--default-policy names no policy of the source"
        );
        let (name, mut policies) = (format!("influxdb://{}{}", self.endpoint.name(), self.database), Vec::new());
        for (_, [policy, duration, is_default]) in listed {
            let (spans, mut measurements) = (self.spans(&policy, args.points.times_ns()).await?, Vec::new());
            let schema =
                target.schema_of(&policy, chosen.map_or(is_default == "true", |chosen| *chosen == policy)).await?;
            let kept = if duration == "0s" {
                "forever".to_owned()
            } else {
                format!("for {duration}, which is not applied here")
            };
            say(&format!("retention policy {policy} goes to the schema {schema}. The source keeps it {kept}"));
            let Some((Span { times: first, .. }, Span { times: last, .. })) = spans.first().zip(spans.last()) else {
                continue;
            };
            say(&format!("  {} shard groups, from {} to {}", spans.len(), shown(first.start), shown(last.end)));
            for (measurement, keys) in self.keys(&policy, &(first.start..last.end)).await? {
                say(&format!("  {measurement}: {} tags, {} fields", keys.tags.len(), keys.fields.len()));
                let table = Table { schema: schema.clone(), name: measurement };
                let (columns, path) =
                    (target.check(&table, first.start).await?, format!("{}.{}", quoted(&policy), quoted(&table.name)));
                let (placement, progress) =
                    (Placement::new(&table, &keys, &columns)?, Progress::read(target, &name, &path).await?);
                measurements.push(Measurement {
                    table,
                    path,
                    keys,
                    placement,
                    windows: Windows::new(WINDOW_VALUES, i64::MAX),
                    progress,
                });
            }
            policies.push(Policy { spans, measurements });
        }
        for (database, [query]) in self.show("SHOW CONTINUOUS QUERIES", ["query"]).await? {
            if database == self.database {
                say(&format!("not applied here: {query}"));
            }
        }
        ensure!(!policies.is_empty(), "the database has no points in that time");
        Ok(policies)
    }

    async fn spans(&self, policy: &str, wanted: Range<i64>) -> anyhow::Result<Vec<Span>> {
        let time_ns = |text: &str| {
            let seconds = DateTime::parse_from_rfc3339(text)?.timestamp();
            // The last group ends within a second, and InfluxQL takes no time below this one.
            let time_ns = if seconds >= i64::MAX / 1_000_000_000 {
                i64::MAX
            } else {
                seconds.saturating_mul(1_000_000_000).max(i64::MIN + 2)
            };
            anyhow::Ok(time_ns.clamp(wanted.start, wanted.end))
        };
        // How many groups begin at each time, less those that end there. They overlap after a change of their duration.
        let mut edges = BTreeMap::<i64, i32>::new();
        for (_, [database, own, start, end]) in
            self.show("SHOW SHARD GROUPS", ["database", "retention_policy", "start_time", "end_time"]).await?
        {
            if database == self.database && own == policy {
                let (start, end) = (time_ns(&start)?, time_ns(&end)?);
                // After a restart, the earliest possible group begins in 2262, and no query of its times finds it.
                ensure!(
                    start <= end || end == wanted.start,
                    "the source cannot send its points of 1677; leave them out with --since 1678-01-01"
                );
                *edges.entry(start.min(end)).or_default() += 1;
                *edges.entry(end).or_default() -= 1;
            }
        }
        let mut open_count = 0;
        let spans = edges.iter().zip(edges.keys().skip(1)).filter_map(|((start, change), end)| {
            open_count += change;
            (open_count > 0).then_some(Span { times: *start..*end, is_shared: open_count > 1 })
        });
        Ok(spans.collect())
    }

    async fn keys(&self, policy: &str, times: &Range<i64>) -> anyhow::Result<BTreeMap<String, Keys>> {
        let mut all = BTreeMap::<String, Keys>::new();
        for (measurement, [field, ty]) in
            self.show(&format!("SHOW FIELD KEYS FROM {}./.*/", quoted(policy)), ["fieldKey", "fieldType"]).await?
        {
            all.entry(measurement).or_default().fields.entry(field).or_default().insert(Kind::named(&ty));
        }
        for (measurement, [tag]) in self.show("SHOW TAG KEYS", ["tagKey"]).await? {
            let Some(keys) = all.get_mut(&measurement) else { continue };
            // The tags are those of all policies and times. One that this import never meets must not take a field's name.
            if !keys.fields.contains_key(&tag) || self.has_tag(policy, &measurement, &tag, times).await? {
                keys.tags.insert(tag);
            }
        }
        Ok(all)
    }

    async fn has_tag(&self, policy: &str, measurement: &str, tag: &str, times: &Range<i64>) -> anyhow::Result<bool> {
        let ([policy, measurement, tag], Range { start, end }) = ([policy, measurement, tag].map(quoted), times);
        let query = format!(
            "SELECT *::field FROM {policy}.{measurement} WHERE {tag}::tag != '' AND time >= {start} AND time <= {} LIMIT 1",
            end - 1
        );
        Ok(!self.show(&query, ["time"]).await?.is_empty())
    }

    /// These columns of each row, with the name of its series.
    async fn show<const N: usize>(
        &self,
        statement: &str,
        wanted: [&str; N],
    ) -> anyhow::Result<Vec<(String, [String; N])>> {
        let mut patience = Patience::default();
        loop {
            let mut rows = Vec::new();
            let keep = async |chunk: &str| {
                for Series { name, columns, values, .. } in answer::series_of(&serde_json::from_str(chunk)?)? {
                    let positions = wanted.map(|wanted| columns.iter().position(|column| column == wanted));
                    for row in values {
                        let text = |at: Option<usize>| {
                            row.get(at?).map(|cell| cell.as_str().map_or_else(|| cell.to_string(), str::to_owned))
                        };
                        rows.push((name.clone(), positions.map(|at| text(at).unwrap_or_default())));
                    }
                }
                Ok(())
            };
            let outcome = self.query(statement, keep).await;
            match outcome {
                Ok(()) => return Ok(rows),
                Err(error) => patience.wait(error).await.context(statement.to_owned())?,
            }
        }
    }

    /// Visits each chunk of the answer. Without chunks, the source's `max-row-limit` would cut it short.
    async fn query(
        &self,
        statement: &str,
        mut visit: impl AsyncFnMut(&str) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let parameters = [
            ("db", self.database.as_str()),
            ("q", statement),
            ("epoch", "ns"),
            ("chunked", "true"),
            ("chunk_size", CHUNK_ROWS),
        ];
        let mut response = accepted(self.endpoint.request(Method::GET, "/query", &parameters)).await?;
        let (mut pending, mut is_partial) = (Vec::new(), true);
        while let Some(piece) = response.chunk().await.map_err(lost)? {
            for part in piece.split_inclusive(|byte| *byte == b'\n') {
                ensure!(pending.len() < ANSWER_BYTES_MAX, TooLarge);
                pending.extend_from_slice(part);
                if part.ends_with(b"\n") {
                    let chunk = str::from_utf8(&pending)?;
                    is_partial = answer::is_partial(chunk);
                    visit(chunk).await?;
                    pending.clear();
                }
            }
        }
        ensure!(!is_partial && pending.is_empty(), anyhow!("the source's answer is incomplete").context(Passing));
        Ok(())
    }

    async fn copy(
        &self,
        policies: &mut [Policy],
        target: &mut Target<'_>,
        sender: &mut Sender,
        report: &mut Report,
    ) -> anyhow::Result<()> {
        let steps_count: usize = policies.iter().map(|policy| policy.spans.len() * policy.measurements.len()).sum();
        let mut done_count = 0.0;
        for Policy { spans, measurements } in policies {
            for Span { times, is_shared } in spans.iter() {
                for own in measurements.iter_mut() {
                    let mut start = times.start;
                    while start < times.end {
                        let window = own.progress.aligned(own.windows.next(start..times.end), times.end);
                        sender.only_compares = own.progress.has(&window);
                        let tally = self
                            .copy_window(own, &window, *is_shared, sender)
                            .await
                            .with_context(|| format!("{} from {}", own.path, shown(start)))?;
                        if own.progress.settle(target, &own.table, &window, &tally).await? {
                            own.windows.finish(&window, tally.earlier + tally.read());
                            report.advance(tally, (done_count + share(times, window.end)) / steps_count as f64);
                            start = window.end;
                        }
                    }
                    done_count += 1.0;
                }
            }
        }
        Ok(())
    }

    async fn copy_window(
        &self,
        own: &Measurement,
        window: &Range<i64>,
        is_shared: bool,
        sender: &mut Sender,
    ) -> anyhow::Result<Tally> {
        let (mut tally, mut patience) = (Tally::default(), Patience::default());
        if own.table.name.contains(char::REPLACEMENT_CHARACTER) {
            tally.leave_out(&format!("{}, whose name is not UTF-8", own.table.name), 0, "");
            return Ok(tally);
        }
        for selection in own.selections(is_shared) {
            let fields = if let Selection::Typed(field) = &selection { field.as_str() } else { "*::field" };
            let mut parts = vec![window.clone()];
            while let Some(part) = parts.pop() {
                let query = format!(
                    "SELECT {fields} FROM {} WHERE time >= {} AND time <= {} GROUP BY *",
                    own.path,
                    part.start,
                    part.end - 1
                );
                match self.query(&query, async |chunk| own.send(chunk, &selection, sender).await).await {
                    Ok(()) => tally.add(sender.finish().await?),
                    Err(error) if error.is::<TooLarge>() => parts.extend(halves(&part)?),
                    Err(error) => parts.push(patience.wait(error).await.map(|()| part)?),
                }
                // What a failed query has sent will be sent and counted again.
                sender.finish().await?;
            }
        }
        Ok(tally)
    }
}

impl Measurement {
    fn selections(&self, is_shared: bool) -> Vec<Selection> {
        if !is_shared {
            return vec![Selection::All];
        }
        let mut selections = vec![Selection::Numbers];
        for (name, kinds) in self.keys.fields.iter().filter(|(_, kinds)| kinds.len() > 1) {
            let own = UNCONVERTED.iter().filter(|(kind, _)| kinds.contains(kind));
            selections.extend(own.map(|(_, ty)| Selection::Typed(format!("{}::{ty}", quoted(name)))));
        }
        selections
    }

    async fn send(&self, chunk: &str, selection: &Selection, sender: &mut Sender) -> anyhow::Result<()> {
        let (series, mut rows) = answer::split(chunk)?;
        let kinds = series.columns.iter().skip(1).map(|name| {
            self.keys
                .fields
                .get_key_value(name)
                .with_context(|| format!("the field {name:?} is new; the same command continues the import"))
        });
        let fields = kinds.collect::<anyhow::Result<Vec<(&String, &BTreeSet<Kind>)>>>()?;
        // A tag that the series lacks is sent as an empty text.
        let tags =
            series.tags.iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| (name.into(), value.into()));
        let (mut line, mut cells) = (
            Line { measurement: self.table.name.as_str().into(), tags: tags.collect(), ..Line::default() },
            Vec::new(),
        );
        while rows.read(&mut cells)? {
            line.time_ns = cells[0].parse()?;
            line.fields.clear();
            for (cell, (name, kinds)) in cells[1..].iter().zip(&fields).filter(|(cell, _)| **cell != "null") {
                if RESERVED.contains(&name.as_str()) {
                    sender.tally.leave_out(
                        &format!("{}: the field {name}, which only an export has", self.table.name),
                        0,
                        "",
                    );
                } else if series.has_lost_bytes || answer::has_lost_bytes(cell) {
                    let example = format!("{name} of {:?} at {}", series.tags, shown(line.time_ns));
                    sender.tally.leave_out(
                        &format!("{}: a name, a tag or a string is not UTF-8", self.table.name),
                        1,
                        &example,
                    );
                } else {
                    let value = answer::value(cell, kinds)?;
                    let is_mixed = matches!(selection, Selection::Numbers) && kinds.len() > 1;
                    if is_mixed && may_be_rounded(cell, kinds) {
                        let reason =
                            "floats and large integers of overlapping shard groups, which only an export has exactly";
                        let example = format!("{name} of {:?} at {}", series.tags, shown(line.time_ns));
                        sender.tally.leave_out(&format!("{}: {reason}", self.table.name), 1, &example);
                    } else if !is_mixed || !matches!(value, Value::Text(_) | Value::Boolean(_)) {
                        line.fields.push((name.as_str().into(), value));
                    }
                }
            }
            if !line.fields.is_empty() {
                self.placement.fit(&mut line)?;
                sender.push_line(&self.placement.route, &line).await?;
            }
        }
        Ok(())
    }
}

/// Over shards with floats and with integers, InfluxDB converts the integers.
fn may_be_rounded(cell: &str, kinds: &BTreeSet<Kind>) -> bool {
    kinds.contains(&Kind::Float)
        && (kinds.contains(&Kind::Integer) || kinds.contains(&Kind::Unsigned))
        && cell.parse::<f64>().is_ok_and(|number| (ROUNDED_MIN..=u64::MAX as f64).contains(&number.abs()))
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}
