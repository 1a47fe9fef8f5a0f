//! Runs jobs when they are due.

use super::overdue::Overdue;
use super::places::Places;
use super::timetable::Timetable;
use super::{History, due_chunks, tiering_changes};
use catalog::{Action, Age, CatalogChange, Job};
use futures::future::BoxFuture;
use gateway::Cluster;
use proto::{Clock, Error, Result, SqlState, boxed};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{AbortHandle, Id, JoinSet};
use tokio_util::sync::CancellationToken;

/// How late a job may start, if it has a place. The run of a deleted or stopped job ends as soon.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The record that a run has ended well just now.
pub type Success<'a> = &'a (dyn Fn() -> CatalogChange + Sync);

pub trait JobRunner: Send + Sync + 'static {
    /// Runs the job in a session of its owner, and commits `success` with its last transaction. A dropped future stops it.
    ///
    /// # Errors
    /// Of the job.
    fn run<'a>(&'a self, job: &'a Job, success: Success<'a>) -> BoxFuture<'a, Result<()>>;
}

#[derive(Clone)]
pub struct Scheduler {
    pub(super) runner: Arc<dyn JobRunner>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) clock: Arc<dyn Clock>,
}

impl Scheduler {
    pub fn new(cluster: Arc<Cluster>, clock: Arc<dyn Clock>, runner: Arc<dyn JobRunner>) -> Scheduler {
        Scheduler { runner, cluster, clock }
    }

    /// Until stopped. Runs under way are given up then; what they committed stays.
    #[boxed]
    pub async fn run(self, stop: CancellationToken) {
        let (mut tasks, mut running) = (JoinSet::new(), HashMap::<Id, (u32, AbortHandle)>::new());
        let (mut timetable, mut places, mut overdue) = (Timetable::default(), Places::default(), Overdue::default());
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        checks.reset();
        loop {
            // Each job that is due starts once between two checks, as soon as it has a place.
            let due = tokio::select! {
                () = stop.cancelled() => return tasks.shutdown().await,
                _ = checks.tick() => Some(self.due(&mut timetable)),
                Some(ended) = tasks.join_next_with_id() => {
                    if let Some((job, _)) = running.remove(&ended.map_or_else(|cut| cut.id(), |(task, ())| task)) {
                        places.release(job);
                    }
                    None
                }
            };
            let catalog = self.cluster.catalog();
            if let Some(due) = &due {
                let may_run = |id: u32| catalog.job(id).is_some_and(|job| !catalog.is_stopped(job));
                places.queue(&catalog, &due.iter().copied().filter(|id| may_run(*id)).collect::<Vec<_>>());
                running.values().filter(|(job, _)| !may_run(*job)).for_each(|(_, task)| task.abort());
            }
            while let Some(job) = places.admit() {
                let scheduler = self.clone();
                let task = tasks.spawn(proto::serving::polled(Box::pin(async move { scheduler.attend(job).await })));
                running.insert(task.id(), (job, task));
            }
            if let Some(due) = &due {
                overdue.report(&self.cluster, &catalog, due, &places, self.clock.now_us());
            }
        }
    }

    /// The longest waiting first. Those that are recorded as running are among them. None is due while this
    /// coordinator's clock may be wrong.
    pub(super) fn due(&self, timetable: &mut Timetable) -> Vec<u32> {
        let catalog = self.cluster.catalog();
        if !self.cluster.is_clock_trusted() || catalog.is_restoring() {
            return Vec::new();
        }
        timetable.due(&catalog, self.clock.now_us())
    }

    /// To a job that is due, and that no task of this scheduler runs.
    pub(super) async fn attend(&self, id: u32) {
        let catalog = self.cluster.catalog();
        let (Some(job), mut history) = (catalog.job(id), History::of(&catalog, id).unwrap_or_default()) else { return };
        let outcome = if history.running() {
            Err(Error::new(SqlState::INTERNAL_ERROR, "job crash detected, see server logs"))
        } else if job.scheduled && !catalog.is_stopped(job) {
            history.start(self.clock.now_us());
            self.run_once(job, &history).await
        } else {
            return;
        };
        let purpose = catalog.job_purpose(job);
        let Err(error) = outcome else { return tracing::debug!(job = id, purpose, "job done") };
        proto::mark!("retry: a job has failed");
        tracing::warn!(job = id, purpose, %error, "job failed");
        let (record, given_up) = history.end(job, self.clock.now_us(), Some(&error));
        let mut changes = vec![record];
        // As it is now: somebody may have altered it while it ran.
        if let Some(current) = self.cluster.catalog().job(id).filter(|_| given_up) {
            tracing::warn!(job = id, purpose, "job failed too often and is paused");
            changes.push(CatalogChange::AlterJob(Job { scheduled: false, ..Job::clone(current) }));
        }
        if let Err(error) = self.cluster.change(changes).await {
            tracing::warn!(job = id, %error, "the end of a job's run could not be recorded");
        }
    }

    async fn run_once(&self, job: &Job, history: &History) -> Result<()> {
        self.cluster.change(vec![CatalogChange::RecordRuns { job: job.id, runs: history.ended.clone() }]).await?;
        let success = || history.clone().end(job, self.clock.now_us(), None).0;
        match u64::try_from(job.max_runtime.length_us()).unwrap_or_default() {
            0 => self.work(job, &success).await,
            limit_us => tokio::time::timeout(Duration::from_micros(limit_us), self.work(job, &success))
                .await
                .map_err(|_| Error::new(SqlState::QUERY_CANCELED, "canceling job due to its max_runtime"))?,
        }
    }

    /// Policies that need no SQL run here, also for an owner who cannot log in.
    async fn work(&self, job: &Job, success: Success<'_>) -> Result<()> {
        let (catalog, drops) = (self.cluster.catalog(), matches!(job.action, Action::Retention(_)));
        if matches!(job.action.age(), None | Some(Age::Units(_)))
            || (drops
                && job.table.is_some_and(|table| {
                    catalog.is_aggregated(table) || catalog.check_chunks_droppable(table).is_err()
                }))
        {
            return self.runner.run(job, success).await;
        }
        let now_us = self.clock.now_us();
        self.cluster.check_clock(now_us)?;
        let (table, chunks) = due_chunks(&catalog, job, now_us)?;
        let mut changes = match job.action {
            Action::Tiering(_) => tiering_changes(&self.cluster, &chunks, now_us).await?,
            Action::Retention(_) => {
                chunks.iter().map(|chunk| CatalogChange::DropChunk { table: table.id, chunk: chunk.id }).collect()
            }
            Action::Compression(_) => {
                // Each on its own: a failure loses no work.
                for chunk in chunks {
                    self.cluster.nodes().seal(&chunk, &table.layout()).await?;
                    let mark = CatalogChange::MarkChunk { table: table.id, chunk: chunk.id, compressed: true };
                    self.cluster.change(vec![mark]).await?;
                }
                Vec::new()
            }
            Action::Call(_) | Action::Backup(_) | Action::Refresh { .. } | Action::Rules(_) | Action::Cron(_) => {
                unreachable!("it has no age")
            }
        };
        changes.push(success());
        self.cluster.change(changes).await
    }
}
