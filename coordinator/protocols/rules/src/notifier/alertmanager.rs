//! One Alertmanager, and the requests to its `/api/v2/alerts`. Its URL may hold a password, so no message ever quotes it.

use super::Notification;
use super::queue::{Batch, Queue, REPEAT_INTERVAL};
use chrono::{DateTime, SecondsFormat};
use cluster::status::FailingAlertmanager;
use parking_lot::Mutex;
use promql::Labels;
use proto::Clock;
use proto::metrics::METRICS;
use reqwest::redirect::Policy;
use reqwest::{Client, Url};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Between two looks for repeats, and before a retry.
const PAUSE: Duration = Duration::from_secs(1);
/// A request ends with the alert that takes it beyond this size. Proxies commonly allow 1 MiB.
const BODY_BYTES: usize = 512 << 10;
const LOGGED_ANSWER_CHARS_MAX: usize = 300;
/// A firing alert is valid for so many repeats or ticks, whichever take longer.
const VALID_PERIODS: i64 = 4;
/// The end of the year 9999. A later time would make the whole request unreadable.
const TIME_MS_MAX: i64 = 253_402_300_799_999;

pub struct Alertmanager {
    url: Url,
    client: Client,
    queue: Mutex<Queue>,
    changed: Notify,
}

struct Failure {
    /// It quotes nothing of the alerts, so the status can show it.
    cause: Arc<str>,
    /// What the Alertmanager has said if it objects to the alerts themselves. A retry would then only hold up the others.
    refusal: Option<String>,
}

impl Alertmanager {
    /// A user and a password in the URL are sent by basic authentication.
    ///
    /// # Errors
    /// The URL is not valid, or it has `https` and the system has no certificates.
    pub fn new(url: &str) -> Result<Alertmanager, String> {
        // A password with one of `/?#` in it would be taken for the port and what follows that.
        let is_plain = |url: &Url| !url.path().contains('@') && url.query().or(url.fragment()).is_none();
        let parsed = Url::parse(url).ok().filter(|url| ["http", "https"].contains(&url.scheme()) && is_plain(url));
        let mut url =
            parsed.ok_or("write http[s]://[USER:PASSWORD@]HOST[:PORT][/PATH], and percent-encode the password")?;
        url.set_path(&format!("{}/api/v2/alerts", url.path().trim_end_matches('/')));
        // It fails only when there is one already.
        let _ = tokio_rustls::rustls::crypto::ring::default_provider().install_default();
        let client = Client::builder().no_proxy().redirect(Policy::none()).timeout(REQUEST_TIMEOUT);
        let client = if url.scheme() == "http" { client.tls_certs_only([]) } else { client };
        let client = client.user_agent(concat!("Seriatim/", env!("CARGO_PKG_VERSION"))).build().map_err(root_cause)?;
        Ok(Alertmanager { url, client, queue: Mutex::default(), changed: Notify::new() })
    }

    pub(super) fn replace(&self, sink: u64, notifications: &[Arc<Notification>]) {
        let dropped_count = self.queue.lock().replace(sink, notifications);
        METRICS.notifications_dropped.add(dropped_count as u64);
        if !notifications.is_empty() {
            self.changed.notify_one();
        }
    }

    pub(super) fn failure(&self, now_ms: i64) -> Option<FailingAlertmanager> {
        let error = self.queue.lock().failure(now_ms)?.to_string();
        Some(FailingAlertmanager { address: self.address(), error })
    }

    /// Sends what is due, one request at a time, until it is dropped.
    pub(super) async fn run(&self, external: &Labels, clock: &dyn Clock) {
        let mut last_cause = None;
        loop {
            let now_ms = clock.now_us() / 1000;
            let mut batch = self.queue.lock().due(clock.elapsed(), now_ms);
            if batch.is_empty() {
                timeout(PAUSE, self.changed.notified()).await.ok();
                continue;
            }
            let failure = self.deliver(&mut batch, external, now_ms).await.err();
            let cause = failure.as_ref().map(|failure| Arc::clone(&failure.cause));
            if cause != last_cause {
                self.log(failure.as_ref());
                last_cause.clone_from(&cause);
            }
            METRICS.notifications_sent.add(batch.len() as u64);
            METRICS.notifications_failed.add(if failure.is_some() { batch.len() as u64 } else { 0 });
            let is_answered = failure.is_none_or(|failure| failure.refusal.is_some());
            self.queue.lock().settle(batch, is_answered.then(|| clock.elapsed()), cause);
            if !is_answered {
                proto::mark!("retry: an Alertmanager has not taken its alerts");
                sleep(PAUSE).await;
            }
        }
    }

    /// Older Alertmanagers refuse an alert with a label such as `sensor-id`. Another name is better than paging nobody.
    async fn deliver(&self, batch: &mut Batch, external: &Labels, now_ms: i64) -> Result<(), Failure> {
        match self.post(body(batch, |one| in_json(one, external, now_ms))).await {
            Err(Failure { refusal: Some(answer), .. }) if answer.contains("invalid name") => {
                proto::mark!("retry: an Alertmanager has refused a name");
                self.post(body(batch, |one| with_plain_names(in_json(one, external, now_ms)))).await
            }
            posted => posted,
        }
    }

    async fn post(&self, body: String) -> Result<(), Failure> {
        let request = self.client.post(self.url.clone()).header("content-type", "application/json").body(body);
        let mut response =
            request.send().await.map_err(|error| Failure { cause: root_cause(error).into(), refusal: None })?;
        let (status, mut refusal) = (response.status(), None);
        if status.is_success() {
            return Ok(());
        }
        if matches!(status.as_u16(), 400 | 413 | 422) {
            let answer = response.chunk().await.ok().flatten().unwrap_or_default();
            refusal = Some(String::from_utf8_lossy(&answer).chars().take(LOGGED_ANSWER_CHARS_MAX).collect());
        }
        Err(Failure { cause: format!("status {status}").into(), refusal })
    }

    fn log(&self, failure: Option<&Failure>) {
        let address = self.address();
        match failure {
            Some(Failure { cause, refusal }) => {
                tracing::warn!(%address, %cause, answer = refusal.as_deref(), "an Alertmanager has not taken alerts");
            }
            None => tracing::info!(%address, "an Alertmanager takes alerts again"),
        }
    }

    /// Only the scheme, the host and the port.
    fn address(&self) -> String {
        self.url.origin().ascii_serialization()
    }
}

/// Shortens the batch to the alerts that fit.
fn body(batch: &mut Batch, render: impl Fn(&Notification) -> Value) -> String {
    let (mut alerts, mut bytes) = (Vec::new(), 0);
    for (_, notification) in batch.iter() {
        let alert = render(notification).to_string();
        bytes += alert.len();
        alerts.push(alert);
        if bytes > BODY_BYTES {
            break;
        }
    }
    batch.truncate(alerts.len());
    format!("[{}]", alerts.join(","))
}

fn in_json(Notification { alert, interval, link }: &Notification, external: &Labels, now_ms: i64) -> Value {
    let time = |ms: i64| {
        let time = DateTime::from_timestamp_millis(ms.clamp(0, TIME_MS_MAX)).unwrap_or_default();
        time.to_rfc3339_opts(SecondsFormat::Millis, true)
    };
    let valid_until_ms = now_ms + VALID_PERIODS * REPEAT_INTERVAL.max(*interval).as_millis() as i64;
    let labels = external.iter().chain(alert.labels.iter()).collect::<BTreeMap<_, _>>();
    json!({
        "labels": labels,
        "annotations": alert.annotations,
        "startsAt": alert.fired_at_ms.map(time),
        "endsAt": time(alert.resolved_at_ms.unwrap_or(valid_until_ms)),
        "generatorURL": link.as_deref().unwrap_or_default(),
    })
}

/// Other characters than ASCII letters and digits become `_`. No two names become the same.
fn with_plain_names(mut alert: Value) -> Value {
    for part in ["labels", "annotations"] {
        let Some(pairs) = alert[part].as_object_mut() else { continue };
        for (name, value) in pairs.clone() {
            pairs.remove(&name);
            let mut plain = name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
            while plain.starts_with(|first: char| first.is_ascii_digit()) || pairs.contains_key(&plain) {
                plain.insert(0, '_');
            }
            pairs.insert(plain, value);
        }
    }
    alert
}

fn root_cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let mut cause: &dyn std::error::Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}
