//! Changes of jobs, and the record of their runs.

use crate::{CatalogState, Job, JobRun, JobRuns, errors};
use proto::{Result, SqlState, TableId};
use std::sync::Arc;

/// Of each job, so many of the runs that succeeded are kept, and so many of those that failed.
const RUNS_KEPT: usize = 20;

impl CatalogState {
    pub(crate) fn add_job(&mut self, job: &Job) -> Result<()> {
        if let Some(table) = job.table {
            self.existing_table(table)?;
        }
        assert!(!self.jobs.contains_key(&job.id), "job number {} was given twice", job.id);
        if let Some(policy) = job.backup() {
            self.database(&policy.database)?;
            self.role(&policy.owner)?;
            if self.jobs().filter_map(|other| other.backup()).any(|other| other.name == policy.name) {
                return Err(errors::exists(SqlState::DUPLICATE_OBJECT, "backup policy", &policy.name));
            }
        }
        let of_table = self.jobs.values().filter(|other| job.table.is_some() && other.table == job.table);
        if of_table.into_iter().any(|other| other.action.conflicts_with(&job.action)) {
            return Err(errors::changed_meanwhile("the set of policies"));
        }
        Arc::make_mut(&mut self.jobs).insert(job.id, Arc::new(job.clone()));
        self.next_job = self.next_job().max(job.id + 1);
        Ok(())
    }

    pub(crate) fn alter_job(&mut self, job: &Job) -> Result<()> {
        let jobs = Arc::make_mut(&mut self.jobs);
        let known = jobs.get_mut(&job.id).ok_or_else(|| errors::no_job(job.id))?;
        *known = Arc::new(job.clone());
        Ok(())
    }

    pub(crate) fn drop_job(&mut self, id: u32) -> Result<()> {
        Arc::make_mut(&mut self.jobs).remove(&id).ok_or_else(|| errors::no_job(id))?;
        self.forget_runs();
        Ok(())
    }

    /// Those of a table that goes.
    pub(crate) fn forget_jobs(&mut self, table: TableId) {
        self.retain_jobs(|job| job.table != Some(table));
    }

    pub(crate) fn retain_jobs(&mut self, stays: impl Fn(&Job) -> bool) {
        if !self.jobs.values().all(|job| stays(job)) {
            Arc::make_mut(&mut self.jobs).retain(|_, job| stays(job));
            self.forget_runs();
        }
    }

    fn forget_runs(&mut self) {
        let jobs = Arc::clone(&self.jobs);
        Arc::make_mut(&mut self.job_runs).retain(|job, _| jobs.contains_key(job));
        Arc::make_mut(&mut self.job_logs).retain(|job, _| jobs.contains_key(job));
    }

    pub(crate) fn end_run(&mut self, job: u32, run: &JobRun, runs: &JobRuns) -> Result<()> {
        let Some(known) = self.job_runs.get(&job) else { return Ok(()) };
        if known.running_since_us != Some(run.start_us) {
            return Err(errors::changed_meanwhile("the run of the job"));
        }
        self.record_runs(job, runs);
        let log = Arc::make_mut(Arc::make_mut(&mut self.job_logs).entry(job).or_default());
        log.push(run.clone());
        if let Some(oldest) =
            (0..log.len()).rev().filter(|at| log[*at].error.is_some() == run.error.is_some()).nth(RUNS_KEPT)
        {
            log.remove(oldest);
        }
        Ok(())
    }

    pub(crate) fn record_runs(&mut self, job: u32, runs: &JobRuns) {
        let known = self.job_runs.get(&job).map_or(0, |known| known.count());
        if self.jobs.contains_key(&job) && runs.count() >= known {
            Arc::make_mut(&mut self.job_runs).insert(job, runs.clone());
        }
    }
}
