//! `add_backup_policy`, and the configuration of its job.

use super::policies::{add_job, new_job, time_zone};
use crate::arguments::Arguments;
use crate::host::Host;
use crate::value::{instant, span};
use catalog::{Action, BackupPolicy, Job, Span};
use ddl::check_interval;
use ddl::errors::invalid_value;
use pgcatalog::Row;
use proto::Result;
use serde_json::{Map, Value as Json};

const RETRY_US: i64 = 10_000_000;
/// Removing old backups reads the manifests of all that are kept.
const KEEP_MAX: u32 = 100_000;
const NAME_BYTES_MAX: usize = 63;

pub fn add(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    host.check_superuser("schedule backups")?;
    host.session.check_writable("this function")?;
    let name = args.text("name").unwrap_or_default();
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    if !is_plain || !(1..=NAME_BYTES_MAX).contains(&name.len()) {
        let text = format!("the name of a backup policy must be 1 to {NAME_BYTES_MAX} letters, digits, _ or -");
        return Err(invalid_value(text).hint("It names a folder below the servers' --backup-to."));
    }
    let interval = span(args.argument("schedule_interval"))?;
    let interval = interval.ok_or_else(|| invalid_value("schedule interval cannot be NULL"))?;
    check_interval(interval)?;
    let encrypted = args.bool("encrypted", host.session.cluster().backup_destination(false)?.has_key());
    host.session.cluster().backup_destination(encrypted)?;
    let policy = BackupPolicy {
        database: host.session.database().to_owned(),
        owner: host.session.current_user().to_owned(),
        name: name.to_owned(),
        keep: keep(args.int("keep")?)?,
        encrypted,
        skip_unavailable: args.bool("skip_unavailable", false),
    };
    let start_us = instant(args.argument("initial_start"), &host.session.times()?)?;
    let start_us = start_us.or(Some(host.session.caller().now_us));
    let job = Job {
        retry_period: Span::of_micros(RETRY_US.min(interval.length_us())),
        fixed_schedule: true,
        initial_start_us: start_us,
        time_zone: time_zone(args)?,
        next_start_us: start_us,
        ..new_job(host, None, Action::Backup(policy), interval)
    };
    add_job(host, job)
}

/// The policy with what `alter_job` was given. What that leaves out stays.
pub(crate) fn configured(policy: &BackupPolicy, config: &Map<String, Json>) -> Result<BackupPolicy> {
    let mut policy = policy.clone();
    for (key, value) in config {
        match (key.as_str(), value) {
            ("keep", _) => policy.keep = keep(value.as_i64())?,
            ("skip_unavailable", Json::Bool(skips)) => policy.skip_unavailable = *skips,
            ("name", Json::String(name)) if *name == policy.name => {}
            ("encrypted", Json::Bool(encrypted)) if *encrypted == policy.encrypted => {}
            _ => {
                return Err(invalid_value(format!("invalid value for \"{key}\" in config for job"))
                    .hint("Only \"keep\" and \"skip_unavailable\" of a backup policy can be changed."));
            }
        }
    }
    Ok(policy)
}

fn keep(count: Option<i64>) -> Result<u32> {
    let count = count.and_then(|count| u32::try_from(count).ok()).filter(|count| (1..=KEEP_MAX).contains(count));
    count.ok_or_else(|| invalid_value(format!("keep must be between 1 and {KEEP_MAX}")))
}
