//! Gathers points into requests, and posts them while the source is being read. In both protocols a body is a row of items, lines or
//! series, so it can be cut between any two.

use super::endpoint::{Endpoint, Patience, TooLarge, body, lost, refusal};
use super::report::Tally;
use anyhow::{anyhow, ensure};
use lineprotocol::Line;
use reqwest::{Method, StatusCode};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::task::JoinSet;
use xxhash_rust::xxh3::xxh3_64;

const REQUEST_BYTES_MAX: usize = 4 << 20;
const REQUEST_VALUES_MAX: u64 = 50_000;
/// After this time, the next server is tried.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(2);
const SERIES_LIMIT: &str = "seriatim.new_series_per_hour";

#[derive(Clone, Default, PartialEq)]
pub enum Route {
    /// Line protocol, into this schema.
    Lines(String),
    #[default]
    Samples,
}

pub struct Sender {
    cluster: Arc<Cluster>,
    batch: Batch,
    posts: JoinSet<anyhow::Result<Tally>>,
    posts_max: usize,
    /// Since the last `finish`.
    pub tally: Tally,
    /// Items are only counted and digested, to compare them with those of an earlier run.
    pub only_compares: bool,
    text: String,
}

struct Cluster {
    servers: Vec<Endpoint>,
    database: String,
    /// Which server is used. It moves on when that fails.
    turn: AtomicUsize,
    /// It falls when a request was too large.
    values_max: AtomicU64,
}

#[derive(Default)]
struct Batch {
    route: Route,
    body: Vec<u8>,
    items: Vec<Item>,
    values_count: u64,
}

struct Item {
    bytes: Range<usize>,
    values_count: u64,
}

impl Sender {
    /// With one post at a time, the last of several values for a series and time wins.
    pub fn new(servers: Vec<Endpoint>, turn: usize, database: String, posts_max: usize) -> Sender {
        let cluster = Arc::new(Cluster { servers, database, turn: turn.into(), values_max: REQUEST_VALUES_MAX.into() });
        Sender {
            cluster,
            batch: Batch::default(),
            posts: JoinSet::new(),
            posts_max,
            tally: Tally::default(),
            only_compares: false,
            text: String::new(),
        }
    }

    pub async fn push_line(&mut self, route: &Route, line: &Line<'_>) -> anyhow::Result<()> {
        let (mut text, count) = (std::mem::take(&mut self.text), line.fields.len() as u64);
        text.clear();
        match line.write(&mut text) {
            Ok(()) => self.push(route, text.as_bytes(), count).await?,
            Err(reason) => self.tally.leave_out(reason, count, &format!("{} {:?}", line.measurement, line.tags)),
        }
        self.text = text;
        Ok(())
    }

    pub async fn push(&mut self, route: &Route, item: &[u8], values_count: u64) -> anyhow::Result<()> {
        self.tally.digest = self.tally.digest.wrapping_add(xxh3_64(item));
        if self.only_compares {
            self.tally.earlier += values_count;
            return Ok(());
        }
        let is_full = self.batch.values_count + values_count > self.cluster.values_max.load(Relaxed)
            || self.batch.body.len() + item.len() > REQUEST_BYTES_MAX;
        if is_full || self.batch.route != *route {
            self.flush(route.clone()).await?;
        }
        let start = self.batch.body.len();
        self.batch.body.extend_from_slice(item);
        self.batch.items.push(Item { bytes: start..start + item.len(), values_count });
        self.batch.values_count += values_count;
        Ok(())
    }

    /// Waits until all that was pushed is stored or left out.
    pub async fn finish(&mut self) -> anyhow::Result<Tally> {
        self.flush(self.batch.route.clone()).await?;
        self.wait_for(0).await?;
        Ok(std::mem::take(&mut self.tally))
    }

    async fn flush(&mut self, next: Route) -> anyhow::Result<()> {
        let batch = std::mem::replace(&mut self.batch, Batch { route: next, ..Batch::default() });
        if !batch.items.is_empty() {
            self.wait_for(self.posts_max - 1).await?;
            self.posts.spawn(Arc::clone(&self.cluster).store(batch));
        }
        Ok(())
    }

    async fn wait_for(&mut self, count_max: usize) -> anyhow::Result<()> {
        while self.posts.len() > count_max
            && let Some(posted) = self.posts.join_next().await
        {
            self.tally.add(posted??);
        }
        Ok(())
    }
}

impl Cluster {
    async fn store(self: Arc<Cluster>, batch: Batch) -> anyhow::Result<Tally> {
        let (mut parts, mut tally, mut patience) = (vec![&batch.items[..]], Tally::default(), Patience::default());
        while let Some(items) = parts.pop() {
            let (turn, (first, second)) = (self.turn.load(Relaxed), items.split_at(items.len() / 2));
            match self.post(&self.servers[turn % self.servers.len()], &batch, items).await {
                Ok(Some(own)) => tally.add(own),
                Ok(None) => parts.extend([second, first]),
                Err(error) if error.is::<TooLarge>() => {
                    ensure!(items.len() > 1, "{error:#}");
                    self.values_max.fetch_min(values_in(items) / 2, Relaxed);
                    parts.extend([second, first]);
                }
                Err(error) => {
                    patience.wait(error).await?;
                    self.turn.fetch_max(turn + 1, Relaxed);
                    parts.push(items);
                }
            }
        }
        Ok(tally)
    }

    /// `None` if the answer does not tell which of several items were rejected.
    async fn post(&self, server: &Endpoint, batch: &Batch, items: &[Item]) -> anyhow::Result<Option<Tally>> {
        let (bytes, database) =
            (&batch.body[items[0].bytes.start..items[items.len() - 1].bytes.end], ("db", self.database.as_str()));
        let request = match &batch.route {
            Route::Lines(schema) => {
                server.request(Method::POST, "/write", &[database, ("rp", schema)]).body(bytes.to_vec())
            }
            Route::Samples => server.protobuf("/api/v1/write", &[database], bytes)?,
        };
        let response = request.timeout(REQUEST_TIMEOUT).send().await.map_err(lost)?;
        let mut tally = Tally { stored: values_in(items), ..Tally::default() };
        match response.status() {
            StatusCode::NO_CONTENT => return Ok(Some(tally)),
            StatusCode::BAD_REQUEST => {}
            _ => return Err(refusal(response).await),
        }
        let written = ["samples", "histograms"].into_iter().filter_map(|kind| {
            response
                .headers()
                .get(format!("x-prometheus-remote-write-{kind}-written"))?
                .to_str()
                .ok()?
                .parse::<u64>()
                .ok()
        });
        let written: u64 = written.sum();
        let answer: serde_json::Value = serde_json::from_slice(&body(response).await?).unwrap_or_default();
        let message = answer["error"].as_str().unwrap_or("status 400");
        let lines = answer["lines"].as_array().map_or(&[][..], Vec::as_slice);
        let mut reasons = lines.iter().filter_map(|line| line["error"].as_str()).chain([message]);
        if let Some(reason) = reasons.find(|reason| reason.contains(SERIES_LIMIT)) {
            return Err(anyhow!(
                "{reason}. Raise that setting or use another role; the same command continues the import"
            ));
        }
        ensure!(message.starts_with("partial write"), "the cluster refuses the points: {message}");
        if batch.route == Route::Samples {
            tally.leave_out("the cluster has rejected samples", tally.stored.saturating_sub(written), message);
            return Ok(Some(Tally { stored: written, ..tally }));
        }
        let is_all_rejected = answer["dropped"] == items.len() || items.len() == 1;
        if !is_all_rejected && answer["dropped"] != lines.len() {
            return Ok(None);
        }
        let (mut number, mut listed, mut reason) = (1, lines.iter().peekable(), message);
        for item in items {
            let (text, line) = (
                String::from_utf8_lossy(&batch.body[item.bytes.clone()]),
                listed.next_if(|line| line["line"] == number),
            );
            reason = line.and_then(|line| line["error"].as_str()).unwrap_or(reason);
            if line.is_some() || is_all_rejected {
                let measurement = text.split([',', ' ']).next().unwrap_or_default();
                tally.leave_out(&format!("{measurement}: {reason}"), item.values_count, &text);
                tally.stored -= item.values_count;
            }
            number += text.matches('\n').count();
        }
        Ok(Some(tally))
    }
}

fn values_in(items: &[Item]) -> u64 {
    items.iter().map(|item| item.values_count).sum()
}
