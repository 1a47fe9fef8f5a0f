//! What `LISTEN seriatim_alerts` hears when an alert fires or resolves.

use crate::group::Group;
use alerting::Alert;
use catalog::RuleGroup;
use chrono::{DateTime, SecondsFormat};
use frontend::http::{OwnSession, TextRow};
use proto::Result;
use serde_json::{Map, Value, json};

/// The payload of a `NOTIFY` is shorter.
const PAYLOAD_BYTES_MAX: usize = 8000;

/// If it would be too long, these fields become null, one after the other.
const DISPENSABLE: [&str; 4] = ["annotations", "labels", "group", "name"];

pub(crate) fn payload(group: &Group, rule: &str, alert: &Alert, tick_ms: i64) -> String {
    let labels = alert.labels.iter().map(|(name, value)| (name.to_owned(), Value::from(value))).collect::<Map<_, _>>();
    let mut event = json!({
        "job_id": group.job.id,
        "file": group.def.file,
        "group": group.def.name,
        "name": rule,
        "state": alert.state().name(),
        "time": DateTime::from_timestamp_millis(tick_ms).map(|time| time.to_rfc3339_opts(SecondsFormat::Millis, true)),
        "value": alert.value,
        "labels": labels,
        "annotations": alert.annotations,
    });
    let mut text = event.to_string();
    for field in DISPENSABLE {
        if text.len() >= PAYLOAD_BYTES_MAX {
            event[field] = Value::Null;
            text = event.to_string();
        }
    }
    text
}

/// They are delivered when the transaction commits.
pub(crate) async fn send(session: &mut OwnSession, payloads: TextRow) -> Result<()> {
    let sql =
        format!("SELECT pg_catalog.pg_notify('{}', p) FROM pg_catalog.unnest($1::text[]) AS p", RuleGroup::CHANNEL);
    session.run_with(&sql, vec![payloads]).await.map(drop)
}
