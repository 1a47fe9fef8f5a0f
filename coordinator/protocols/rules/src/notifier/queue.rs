//! Which alerts are due at one Alertmanager. It reads no clock.
//!
//! It has only the newest state of each alert, so the limits of the rules bound it, however long an Alertmanager is away.

use super::Notification;
use alerting::{Alert, RESOLVED_KEPT_MS};
use promql::Labels;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// An Alertmanager forgets its alerts when it restarts.
pub(super) const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
const BATCH_ALERTS_MAX: usize = 256;

/// By the number of the sink, and then by the alert's labels.
#[derive(Default)]
pub(super) struct Queue(BTreeMap<u64, HashMap<Labels, Entry>>);

struct Entry {
    notification: Arc<Notification>,
    /// When the Alertmanager last took or refused the alert in its present state.
    answered_at: Option<Duration>,
    /// Why the last request with it has failed.
    failure: Option<Arc<str>>,
}

/// Each with the number of its sink.
pub(super) type Batch = Vec<(u64, Arc<Notification>)>;

impl Queue {
    /// Returns how many alerts have left without being sent.
    pub fn replace(&mut self, sink: u64, notifications: &[Arc<Notification>]) -> usize {
        let (mut former, mut entries) = (self.0.remove(&sink).unwrap_or_default(), HashMap::new());
        // Of two rules that yield the same labels, one that fires counts.
        let (firing, resolved): (Vec<_>, Vec<_>) =
            notifications.iter().cloned().partition(|one| one.alert.resolved_at_ms.is_none());
        for notification in firing.into_iter().chain(resolved) {
            entries.entry(notification.alert.labels.clone()).or_insert_with_key(|labels| {
                match former.remove(labels).filter(|entry| entry.has_state_of(&notification.alert)) {
                    Some(entry) => Entry { notification, ..entry },
                    None => Entry { notification, answered_at: None, failure: None },
                }
            });
        }
        if !entries.is_empty() {
            self.0.insert(sink, entries);
        }
        former.values().filter(|entry| entry.answered_at.is_none()).count()
    }

    /// New states come first, and then the repeats that have waited longest.
    pub fn due(&self, now: Duration, now_ms: i64) -> Batch {
        let mut due = self
            .wanted(now_ms)
            .filter(|(_, entry)| entry.answered_at.is_none_or(|at| now >= at + REPEAT_INTERVAL))
            .collect::<Vec<_>>();
        due.sort_by_key(|(_, entry)| entry.answered_at);
        due.into_iter().take(BATCH_ALERTS_MAX).map(|(sink, entry)| (sink, Arc::clone(&entry.notification))).collect()
    }

    /// Notes how a request has ended. Its alerts stay due without `answered_at`, and so do those that have changed meanwhile.
    pub fn settle(&mut self, batch: Batch, answered_at: Option<Duration>, failure: Option<Arc<str>>) {
        for (sink, sent) in batch {
            let entry = self.0.get_mut(&sink).and_then(|entries| entries.get_mut(&sent.alert.labels));
            if let Some(entry) = entry.filter(|entry| entry.has_state_of(&sent.alert)) {
                (entry.answered_at, entry.failure) = (answered_at.or(entry.answered_at), failure.clone());
            }
        }
    }

    /// Why some alert has not arrived.
    pub fn failure(&self, now_ms: i64) -> Option<Arc<str>> {
        self.wanted(now_ms).find_map(|(_, entry)| entry.failure.clone())
    }

    /// Leaves out the alerts whose end has been repeated for long enough.
    fn wanted(&self, now_ms: i64) -> impl Iterator<Item = (u64, &Entry)> {
        let all = self.0.iter().flat_map(|(sink, entries)| entries.values().map(move |entry| (*sink, entry)));
        all.filter(move |(_, entry)| {
            let resolved_at_ms = entry.notification.alert.resolved_at_ms;
            entry.answered_at.is_none() || resolved_at_ms.is_none_or(|ms| ms >= now_ms - RESOLVED_KEPT_MS)
        })
    }
}

impl Entry {
    fn has_state_of(&self, other: &Alert) -> bool {
        let own = &self.notification.alert;
        (own.fired_at_ms, own.resolved_at_ms) == (other.fired_at_ms, other.resolved_at_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alert(name: &str, resolved_at_ms: Option<i64>) -> Arc<Notification> {
        let alert = Alert { resolved_at_ms, ..Alert::firing(Labels::new([("alertname", name)]), 0) };
        Arc::new(Notification { alert, interval: Duration::ZERO, link: None })
    }

    /// Delivers what is due at this second.
    fn sent(queue: &mut Queue, second: u64) -> Vec<String> {
        let now = Duration::from_secs(second);
        let batch = queue.due(now, now.as_millis() as i64);
        let alerts = batch.iter().map(|(_, one)| &one.alert);
        let texts = alerts.map(|alert| format!("{} {}", alert.labels.get("alertname"), alert.state().name())).collect();
        queue.settle(batch, Some(now), None);
        texts
    }

    #[test]
    fn a_change_goes_first_and_an_end_is_repeated_for_fifteen_minutes() {
        let mut queue = Queue::default();
        queue.replace(0, &[alert("a", None)]);
        assert_eq!(sent(&mut queue, 0), ["a firing"]);
        queue.replace(0, &[alert("a", Some(0)), alert("a", None)]);
        assert!(sent(&mut queue, 59).is_empty());
        queue.replace(1, &[alert("b", Some(0))]);
        assert_eq!(sent(&mut queue, 60), ["b resolved", "a firing"]);
        assert_eq!(sent(&mut queue, 900), ["a firing", "b resolved"]);
        assert_eq!(sent(&mut queue, 960), ["a firing"]);
    }

    #[test]
    fn an_alert_that_resolves_during_its_request_is_sent_again() {
        let mut queue = Queue::default();
        queue.replace(0, &[alert("a", None)]);
        let batch = queue.due(Duration::ZERO, 0);
        assert_eq!(queue.replace(0, &[alert("a", Some(1))]), 0);
        queue.settle(batch, Some(Duration::ZERO), None);
        assert_eq!(sent(&mut queue, 0), ["a resolved"]);
        queue.replace(0, &[alert("a", Some(1)), alert("b", None)]);
        assert_eq!(queue.replace(0, &[]), 1);
    }
}
