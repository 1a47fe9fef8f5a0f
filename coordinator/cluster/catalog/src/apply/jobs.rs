//! Changes of jobs, and the record of their runs.

use crate::{CatalogState, Job, JobRun, JobRuns, Tag, errors};
use proto::{Result, SqlState};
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
            if self.jobs_with(Tag::Backup).filter_map(|other| other.backup()).any(|other| other.name == policy.name) {
                return Err(errors::exists(SqlState::DUPLICATE_OBJECT, "backup policy", &policy.name));
            }
        }
        self.check_group(job)?;
        if job
            .table
            .iter()
            .flat_map(|table| self.jobs_with(Tag::Uses(table.0)))
            .any(|other| other.action.conflicts_with(&job.action))
        {
            return Err(errors::changed_meanwhile("the set of policies"));
        }
        self.jobs.insert(job.id, Arc::new(job.clone()));
        self.next_job = self.next_job().max(job.id + 1);
        Ok(())
    }

    pub(crate) fn alter_job(&mut self, job: &Job) -> Result<()> {
        self.check_group(job)?;
        let known = self.jobs.get_mut(&job.id).ok_or_else(|| errors::no_job(job.id))?;
        *known = Arc::new(job.clone());
        Ok(())
    }

    fn check_group(&self, job: &Job) -> Result<()> {
        let Some(group) = job.rules() else { return Ok(()) };
        self.database(&group.database)?;
        self.role(&group.owner)?;
        let mut others = self.rule_groups().filter(|(other, _)| other.id != job.id).map(|(_, other)| other);
        if others
            .any(|other| (&other.name, &other.file, &other.database) == (&group.name, &group.file, &group.database))
        {
            return Err(errors::changed_meanwhile("the rule file"));
        }
        Ok(())
    }

    pub(crate) fn drop_job(&mut self, id: u32) -> Result<()> {
        self.forget_job(id).map(drop).ok_or_else(|| errors::no_job(id))
    }

    pub(crate) fn forget_jobs(&mut self, tag: Tag<'_>) {
        for id in self.jobs.keys_with(tag) {
            self.forget_job(id);
        }
    }

    fn forget_job(&mut self, id: u32) -> Option<Arc<Job>> {
        self.job_runs.remove(&id);
        self.job_logs.remove(&id);
        self.restorable.remove(&id);
        self.jobs.remove(&id)
    }

    pub(crate) fn end_run(&mut self, job: u32, run: &JobRun, runs: &JobRuns) -> Result<()> {
        let Some(known) = self.job_runs.get(&job) else { return Ok(()) };
        if known.running_since_us != Some(run.start_us) {
            return Err(errors::changed_meanwhile("the run of the job"));
        }
        self.record_runs(job, runs);
        let mut log = self.job_logs.remove(&job).map(Arc::unwrap_or_clone).unwrap_or_default();
        log.push(run.clone());
        if let Some(oldest) =
            (0..log.len()).rev().filter(|at| log[*at].error.is_some() == run.error.is_some()).nth(RUNS_KEPT)
        {
            log.remove(oldest);
        }
        self.job_logs.insert(job, Arc::new(log));
        Ok(())
    }

    pub(crate) fn record_runs(&mut self, job: u32, runs: &JobRuns) {
        let known = self.job_runs.get(&job).map_or(0, |known| known.count());
        if self.jobs.contains_key(&job) && runs.count() >= known {
            self.job_runs.insert(job, runs.clone());
        }
    }
}
