//! What jobs do in a session: one of their own, or that of whoever calls `run_job`. In both they run as their owner.

use super::routines::call_by_name;
use super::server::{Shared, SqlServer};

use super::Session;
use catalog::{Action, Age, CatalogChange, Job};
use cluster::txn::Cluster;
use cluster::txn::locks::{Locks, Mode, Object, Term, Wanted};
use datafusion::common::ScalarValue;
use ddl::{Commits, Refresh};
use futures::future::BoxFuture;
use jobs::{JobRunner, Success, due_chunks};
use proto::{Error, Result, SqlState, TimeRanges};
use service::{SqlSession, Startup};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use types::PgType;

pub(super) struct JobSessions {
    pub server: Arc<Shared>,
    /// The leader's own. A job never moves to another lease.
    pub cluster: Arc<Cluster>,
}

impl JobRunner for JobSessions {
    fn run<'a>(&'a self, job: &'a Job, success: Success<'a>) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (terminated, catalog) = (CancellationToken::new(), self.cluster.catalog());
            let Some((database, owner)) = catalog.job_owner(job) else { return Ok(()) };
            let registration = self.server.cancels.register(4, terminated.clone());
            let startup = Startup {
                user: owner.clone(),
                database: database.clone(),
                options: BTreeMap::from([("application_name".to_owned(), job.application_name())]),
                origin: Default::default(),
                pid: registration.pid,
            };
            let mut session = SqlServer::sharing(&self.server).open(&self.cluster, startup)?;
            session.refresh().await?;
            session.enter();
            session.note_activity(&format!("CALL run_job({})", job.id));
            let run = async {
                session.run_job(job, Commits::AsItGoes).await?;
                session.change(success()).await
            };
            let done = match terminated.run_until_cancelled(run).await {
                Some(Ok(())) => session.sync().await,
                failed => {
                    session.fail().await;
                    failed.unwrap_or_else(|| {
                        Err(Error::new(SqlState::ADMIN_SHUTDOWN, "terminating connection due to administrator command"))
                    })
                }
            };
            session.close().await;
            done
        })
    }
}

/// A lock that outlasts transactions. It is given back also when the run is cancelled.
struct Turn<'a>(&'a Locks, Wanted);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let Turn(locks, held) = self;
        locks.release(held.owner, &held.object, held.mode, held.term);
    }
}

impl Session {
    /// Runs the job as its owner.
    pub(super) async fn run_job(&mut self, job: &Job, commits: Commits) -> Result<()> {
        let catalog = self.catalog().await;
        let Some((_, owner)) = catalog.job_owner(job) else { return Ok(()) };
        let invoker = self.enter_owner(owner).await?;
        let done = self.run_in_turn(job, commits).await;
        self.leave_owner(invoker);
        done
    }

    /// Waits for another session that runs the job. The next run waits for the last of this one's transactions.
    async fn run_in_turn(&mut self, job: &Job, commits: Commits) -> Result<()> {
        let locks = Arc::clone(self.cluster().locks());
        let (owner, object) = (self.lock_owner(), Object::Job(job.id));
        let wanted = Wanted { owner, object, mode: Mode::Exclusive, term: Term::Session };
        let term = self.transaction_term().await;
        locks.acquire(Wanted { term, ..wanted.clone() }, self.lock_timeout()).await?;
        locks.acquire(wanted.clone(), None).await?;
        let _turn = Turn(&locks, wanted.clone());
        self.run_action(job, commits).await?;
        let term = self.transaction_term().await;
        locks.acquire(Wanted { term, ..wanted }, None).await
    }

    async fn run_action(&mut self, job: &Job, commits: Commits) -> Result<()> {
        let catalog = self.catalog().await;
        self.cluster().check_clock(self.block.now_us)?;
        match &job.action {
            Action::Backup(policy) => Arc::clone(self.cluster()).run_backup(job, policy).await,
            Action::Call(call) => {
                let arguments =
                    vec![(PgType::Int4, ScalarValue::Int32(Some(job.id as i32))), jsonb(call.config.as_deref())];
                let outer = std::mem::replace(&mut self.functions.may_commit, commits == Commits::AsItGoes);
                let called = Box::pin(call_by_name(self, &(call.schema.clone(), call.name.clone()), arguments)).await;
                self.functions.may_commit = outer;
                called.map(drop)
            }
            Action::Refresh { start, end, .. } => {
                let Some(aggregate) = job.table.and_then(|partials| catalog.aggregate_in(partials)) else {
                    return Ok(());
                };
                let now = self.now_of(job, start.or(*end)).await?;
                let window = TimeRanges::between(
                    start.map_or(i64::MIN, |age| age.before(now)),
                    end.map_or(i64::MAX, |age| age.before(now)),
                );
                self.refresh_aggregate(
                    Refresh { view: aggregate.view, window: aggregate.bucket.buckets_within(&window), force: false },
                    commits,
                )
                .await
            }
            Action::Retention(age) => {
                let (table, chunks) = due_chunks(&catalog, job, self.now_of(job, Some(*age)).await?)?;
                self.drop_chunks(table.id, &chunks, commits).await
            }
            Action::Compression(age) => {
                let (table, chunks) = due_chunks(&catalog, job, self.now_of(job, Some(*age)).await?)?;
                for chunk in chunks {
                    Arc::clone(self.cluster()).nodes().seal(&chunk, &table.layout()).await?;
                    self.change(CatalogChange::MarkChunk { table: table.id, chunk: chunk.id, compressed: true })
                        .await?;
                }
                Ok(())
            }
        }
    }

    /// What a policy counts such an age from.
    async fn now_of(&mut self, job: &Job, age: Option<Age>) -> Result<i64> {
        if !matches!(age, Some(Age::Units(_))) {
            return Ok(self.block.now_us);
        }
        let catalog = self.catalog().await;
        let function =
            job.table.and_then(|table| catalog.table_by_id(table)?.hypertable.as_ref()?.integer_now.as_ref());
        let function =
            function.ok_or_else(|| Error::new(SqlState::UNDEFINED_FUNCTION, "integer_now function not set"))?;
        let columns = Box::pin(call_by_name(self, function, Vec::new())).await?;
        let now = columns.first().and_then(|values| definitions::continuous::times_of(values).ok()?.iter().next()?);
        now.ok_or_else(|| Error::new(SqlState::INVALID_PARAMETER_VALUE, "the integer_now function returned no time"))
    }

    /// Has a job's check function look at its configuration, as the job's owner.
    ///
    /// # Errors
    /// What that raises.
    pub(crate) async fn check_config(
        &mut self,
        owner: &str,
        check: &(String, String),
        config: Option<&str>,
    ) -> Result<()> {
        let invoker = self.enter_owner(owner).await?;
        let checked = Box::pin(call_by_name(self, check, vec![jsonb(config)])).await;
        self.leave_owner(invoker);
        checked.map(drop)
    }
}

fn jsonb(config: Option<&str>) -> (PgType, ScalarValue) {
    (PgType::Jsonb, ScalarValue::Utf8(config.map(str::to_owned)))
}
