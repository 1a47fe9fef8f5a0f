//! `cron.job` and `cron.job_run_details`. A role sees only its own jobs, because a command may hold secrets.

use super::cells::int;
use super::visible::Viewer;
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use catalog::{CronCommand, Job};
use jobs::History;

/// Adds the columns that both views have to the `rows` of each job.
fn of_each(
    fill: &Filler,
    catalog: &dyn SystemCatalog,
    rows: impl Fn(&Job, &CronCommand, History) -> Vec<Vec<(&'static str, Value)>>,
) -> Vec<Row> {
    let (viewer, mut all) = (Viewer::of(catalog), Vec::new());
    for (job, history) in catalog.jobs(None) {
        let Some(command) = job.cron().filter(|command| viewer.acts_as(&command.owner)) else { continue };
        let shared = [
            ("jobid", int(job.id)),
            ("command", Value::text(&command.sql)),
            ("database", Value::text(command.runs_in())),
            ("username", Value::text(&command.owner)),
        ];
        all.extend(
            rows(&job, command, history.unwrap_or_default())
                .into_iter()
                .map(|own| fill.row(own.into_iter().chain(shared.clone()))),
        );
    }
    all
}

pub(super) fn jobs(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    of_each(fill, catalog, |job, command, _| {
        vec![vec![
            ("schedule", Value::text(&command.schedule)),
            ("nodename", Value::text("localhost")),
            ("nodeport", catalog.setting("port").and_then(|port| port.parse().ok()).map_or(Value::Null, Value::Int)),
            ("active", Value::Bool(job.scheduled)),
            ("jobname", Value::opt_text(job.name.as_ref())),
        ]]
    })
}

pub(super) fn runs(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    of_each(fill, catalog, |job, _, history| {
        let row = |start_us: i64, end_us: Option<i64>, status: &str, message: Option<String>| {
            vec![
                // Ids ascend with the time of the start.
                ("runid", Value::Int((start_us / 1000) << 12 | i64::from(job.id & 0xfff))),
                ("status", Value::text(status)),
                ("return_message", Value::opt_text(message)),
                ("start_time", Value::Timestamp(start_us)),
                ("end_time", end_us.map_or(Value::Null, Value::Timestamp)),
            ]
        };
        let ended = history.log.iter().map(|run| match &run.error {
            None => row(run.start_us, Some(run.finish_us), "succeeded", None),
            Some((_, message)) => row(run.start_us, Some(run.finish_us), "failed", Some(format!("ERROR:  {message}"))),
        });
        ended.chain(history.ended.running_since_us.map(|start_us| row(start_us, None, "running", None))).collect()
    })
}
