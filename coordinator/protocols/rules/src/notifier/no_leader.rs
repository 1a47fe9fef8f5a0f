//! The alert `SeriatimNoLeader`. No rule runs without a leader, so each server raises it by itself.

use super::AlertSink;
use alerting::Alert;
use promql::Labels;
use proto::Clock;
use std::time::Duration;

/// They take far longer than an election, and far less than the last leader's alerts are valid. Checks are counted instead of time, so
/// that a machine which was suspended can first find its leader.
const FAILED_CHECKS_MAX: u32 = 30;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until it is dropped.
pub(super) async fn watch(sink: AlertSink, clock: &dyn Clock, member: u64, why_no_leader: impl Fn() -> Option<String>) {
    let (mut failed_count, mut firing) = (0, None::<Alert>);
    loop {
        let now_ms = clock.now_us() / 1000;
        match why_no_leader() {
            Some(reason) if failed_count >= FAILED_CHECKS_MAX => {
                let alert = firing.get_or_insert_with(|| raised(member, now_ms));
                alert.annotations.insert("description".to_owned(), reason);
                sink.update([&*alert], CHECK_INTERVAL, None);
            }
            Some(_) => failed_count += 1,
            None => {
                failed_count = 0;
                if let Some(alert) = firing.take() {
                    sink.update([&Alert { resolved_at_ms: Some(now_ms), ..alert }], CHECK_INTERVAL, None);
                }
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// With the label `member`, a server that finds a leader does not resolve the alert of one that is still cut off.
fn raised(member: u64, now_ms: i64) -> Alert {
    let member = member.to_string();
    let labels =
        Labels::new([("alertname", "SeriatimNoLeader"), ("severity", "critical"), ("member", member.as_str())]);
    let summary = format!("Server {member} has no leader. Unless other servers have one, no rule is evaluated.");
    Alert { annotations: [("summary".to_owned(), summary)].into(), ..Alert::firing(labels, now_ms) }
}
