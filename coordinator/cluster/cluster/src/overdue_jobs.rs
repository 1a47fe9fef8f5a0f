//! The jobs that should have started a while ago. The scheduler finds them, and the status shows them.

use crate::status::{Health, Problem, age};
use catalog::{CatalogState, Job};
use serde::{Deserialize, Serialize};

/// The longest overdue comes first.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct OverdueJobs(pub Vec<OverdueJob>);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct OverdueJob {
    pub id: u32,
    pub database: String,
    /// Such as `refresh of hourly`.
    pub purpose: String,
    pub late_seconds: f64,
    /// Whether it waits for its own last run. Otherwise it waits for a place.
    pub is_running: bool,
    /// It waits for neither, but for `start_background_workers`.
    #[serde(default)]
    pub is_stopped: bool,
}

impl OverdueJobs {
    pub fn clear(&mut self) {
        self.0.clear();
    }

    pub fn add(&mut self, catalog: &CatalogState, job: &Job, late_us: i64, is_running: bool) {
        self.0.push(OverdueJob {
            id: job.id,
            database: catalog.job_owner(job).map(|(database, _)| database.clone()).unwrap_or_default(),
            purpose: catalog.job_purpose(job),
            late_seconds: late_us as f64 / 1e6,
            is_running,
            is_stopped: catalog.is_stopped(job),
        });
    }
}

impl OverdueJob {
    pub fn problem(&self) -> Problem {
        let OverdueJob { id, database, purpose, .. } = self;
        if self.is_stopped {
            return Problem {
                severity: Health::Warning,
                message: format!(
                    "job {id} ({purpose}) is overdue by {}, because its database's jobs are stopped",
                    age(self.late_seconds)
                ),
                remedy: format!("Run SELECT _timescaledb_functions.start_background_workers() in database {database}."),
            };
        }
        let (cause, runs) = match self.is_running {
            true => ("its last run has not ended", "that run"),
            false => ("other jobs have taken its owner's places", "their runs"),
        };
        Problem {
            severity: Health::Warning,
            message: format!("job {id} ({purpose}) is overdue by {}, because {cause}", age(self.late_seconds)),
            remedy: format!(
                "Find {runs} in pg_stat_activity. Use pg_terminate_backend(), or change the schedule or max_runtime with alter_job() in database {database}."
            ),
        }
    }
}
