//! Sends alerts to Alertmanagers. Each group hands its alerts to an [`AlertSink`], and so does the watch for `no_leader`. Each
//! `alertmanager` has a `queue` and a task of its own, so neither a tick nor another address ever waits for it.

mod alertmanager;
mod no_leader;
mod queue;

pub use alertmanager::Alertmanager;

use alerting::{Alert, External};
use cluster::status::{FailingRule, RulesReport};
use futures::future::{join, join_all};
use parking_lot::Mutex;
use proto::Clock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The status names so many failing rules, and only counts the others.
const NAMED_RULES_MAX: usize = 20;

/// It comes from the server's flags alone, so SQL cannot make the server call a host.
#[derive(Default)]
pub struct NotifierOptions {
    pub alertmanagers: Vec<Alertmanager>,
    /// They are added to each alert that has no label of the same name.
    pub labels: Vec<(String, String)>,
    /// Where people reach the console.
    pub external_url: Option<reqwest::Url>,
}

/// It lives as long as the process.
pub struct Notifier {
    alertmanagers: Vec<Alertmanager>,
    pub(crate) external: External,
    clock: Arc<dyn Clock>,
    sinks_count: AtomicU64,
    /// By the number of their sink.
    failing: Mutex<BTreeMap<u64, Vec<FailingRule>>>,
}

/// Its alerts are repeated until it is dropped. They are not resolved then: they expire, unless the next leader sends them.
pub(crate) struct AlertSink {
    notifier: Arc<Notifier>,
    /// The job's id would not do, because the runner of an ended leadership may outlive the start of the next one.
    number: u64,
}

/// An alert that fires or has resolved.
struct Notification {
    alert: Alert,
    /// The interval of its group.
    interval: Duration,
    /// The console's page that shows it.
    link: Option<Arc<str>>,
}

impl Notifier {
    pub fn new(options: NotifierOptions, clock: Arc<dyn Clock>) -> Notifier {
        let NotifierOptions { alertmanagers, labels, external_url } = options;
        let external = External {
            labels: promql::Labels::new(labels.iter().map(|(name, value)| (name.as_str(), value.as_str()))),
            url: external_url.map(|url| url.as_str().trim_end_matches('/').to_owned()).unwrap_or_default(),
        };
        Notifier { alertmanagers, external, clock, sinks_count: AtomicU64::new(0), failing: Mutex::default() }
    }

    /// Sends until it is dropped. `why_no_leader` returns `None` while this `member` has a leader.
    pub async fn run(self: Arc<Self>, member: u64, why_no_leader: impl Fn() -> Option<String>) {
        if self.alertmanagers.is_empty() {
            return;
        }
        let senders = join_all(self.alertmanagers.iter().map(|one| one.run(&self.external.labels, &*self.clock)));
        join(senders, no_leader::watch(self.sink(), &*self.clock, member, why_no_leader)).await;
    }

    /// What keeps alerts from going out. It comes from memory, so it is known while nothing can be stored.
    pub fn report(&self) -> RulesReport {
        let now_ms = self.clock.now_us() / 1000;
        let failing_alertmanagers = self.alertmanagers.iter().filter_map(|one| one.failure(now_ms)).collect();
        let failing = self.failing.lock();
        RulesReport {
            failing_count: failing.values().map(Vec::len).sum(),
            failing: failing.values().flatten().take(NAMED_RULES_MAX).cloned().collect(),
            failing_alertmanagers,
        }
    }

    pub(crate) fn sink(self: &Arc<Self>) -> AlertSink {
        AlertSink { notifier: Arc::clone(self), number: self.sinks_count.fetch_add(1, Ordering::Relaxed) }
    }

    fn link(&self, database: &str) -> Option<Arc<str>> {
        let (url, database) = (&self.external.url, form_urlencoded::byte_serialize(database.as_bytes()));
        (!url.is_empty()).then(|| format!("{url}/#alerts?db={}", database.collect::<String>()).into())
    }
}

impl AlertSink {
    /// Replaces the sink's alerts. Pending ones are left out.
    pub fn update<'a>(&self, alerts: impl IntoIterator<Item = &'a Alert>, interval: Duration, database: Option<&str>) {
        let notifier = &self.notifier;
        if notifier.alertmanagers.is_empty() {
            return;
        }
        let link = database.and_then(|database| notifier.link(database));
        let fired = alerts.into_iter().filter(|alert| alert.fired_at_ms.is_some());
        let all = fired.map(|alert| Arc::new(Notification { alert: alert.clone(), interval, link: link.clone() }));
        let all = all.collect::<Vec<_>>();
        notifier.alertmanagers.iter().for_each(|one| one.replace(self.number, &all));
    }

    /// Replaces the rules whose last evaluation has failed.
    pub fn note_failing(&self, rules: Vec<FailingRule>) {
        self.notifier.failing.lock().insert(self.number, rules);
    }
}

impl Drop for AlertSink {
    fn drop(&mut self) {
        self.notifier.alertmanagers.iter().for_each(|one| one.replace(self.number, &[]));
        self.notifier.failing.lock().remove(&self.number);
    }
}
