//! What jobs do in a session: one of their own, or that of whoever calls `run_job`. In both they run as their owner.

use crate::routines::call_by_name;
use crate::session::Session;
use crate::state::ServerState;
use catalog::{Action, Age, CatalogChange, CronCommand, Job};
use cluster::locks::{Mode, Object, Term, Wanted};
use continuous::{Cause, Commits, Host, Refresh};
use datafusion::common::ScalarValue;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use gateway::{Cluster, Locks};
use jobs::{JobRunner, Success, due_chunks, tiering_changes};
use proto::{Error, Result, SqlState};
use service::{Outcome, SqlSession, Startup, TransactionStatus};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use types::PgType;

pub struct JobSessions {
    pub server: Arc<ServerState>,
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
                database: job.cron().map_or(database, CronCommand::runs_in).clone(),
                options: BTreeMap::from([("application_name".to_owned(), job.application_name())]),
                origin: Default::default(),
                pid: registration.pid,
            };
            let mut session = Session::open(&self.server, Arc::default(), &self.cluster, startup)?;
            session.txn.refresh().await?;
            let run = async {
                if let Some(command) = job.cron() {
                    Box::pin(session.run_command(&command.sql)).await?;
                    session.enter();
                } else {
                    session.enter();
                    session.txn.note_activity(&format!("CALL run_job({})", job.id));
                    session.run_job(job, Commits::AsItGoes).await?;
                }
                session.txn.change(success()).await
            };
            let done = terminated.run_until_cancelled(run).await.unwrap_or_else(|| {
                Err(Error::new(SqlState::ADMIN_SHUTDOWN, "terminating connection due to administrator command"))
            });
            Box::pin(session.finish(done)).await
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
    pub async fn run_job(&mut self, job: &Job, commits: Commits) -> Result<()> {
        let catalog = self.txn.catalog().await;
        let Some((_, owner)) = catalog.job_owner(job) else { return Ok(()) };
        let invoker = self.nesting.enter_owner(&mut self.txn, owner).await?;
        let done = self.run_in_turn(job, commits).await;
        self.nesting.leave_owner(&mut self.txn, invoker);
        done
    }

    /// Runs the statements as one query of a client, but leaves their last transaction open.
    async fn run_command(&mut self, sql: &str) -> Result<()> {
        for statement in self.parse(sql)? {
            let prepared = SqlSession::prepare(self, &statement, &[]).await?;
            match SqlSession::execute(self, &prepared, Vec::new()).await? {
                Outcome::Done { .. } => {}
                Outcome::Rows { mut stream, .. } => while stream.try_next().await?.is_some() {},
                Outcome::CopyIn(_) | Outcome::CopyOut { .. } => {
                    return Err(Error::unsupported("COPY with STDIN or STDOUT in a job").hint("Name a file instead."));
                }
            }
        }
        match self.transaction_status() {
            TransactionStatus::Idle => Ok(()),
            _ => Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, "the command has BEGIN without COMMIT")),
        }
    }

    /// Waits for another session that runs the job. The next run waits for the last of this one's transactions.
    async fn run_in_turn(&mut self, job: &Job, commits: Commits) -> Result<()> {
        let locks = Arc::clone(self.txn.cluster.locks());
        let (owner, object) = (self.txn.lock_owner(), Object::Job(job.id));
        let wanted = Wanted { owner, object, mode: Mode::Exclusive, term: Term::Session };
        let term = self.txn.term().await;
        locks.acquire(Wanted { term, ..wanted.clone() }, self.txn.lock_timeout()).await?;
        locks.acquire(wanted.clone(), None).await?;
        let _turn = Turn(&locks, wanted.clone());
        self.run_action(job, commits).await?;
        let term = self.txn.term().await;
        locks.acquire(Wanted { term, ..wanted }, None).await
    }

    async fn run_action(&mut self, job: &Job, commits: Commits) -> Result<()> {
        let catalog = self.txn.catalog().await;
        self.txn.cluster.check_clock(self.txn.block.now_us)?;
        match &job.action {
            Action::Backup(policy) => Arc::clone(&self.txn.cluster).run_backup(job, policy).await,
            Action::Rules(_) => Err(Error::unsupported("run_job for a group of rules").hint("Wait for its next tick.")),
            Action::Cron(_) => Err(Error::unsupported("run_job for a job of pg_cron").hint("Run its command itself.")),
            Action::Call(call) => {
                let arguments =
                    vec![(PgType::Int4, ScalarValue::Int32(Some(job.id as i32))), jsonb(call.config.as_deref())];
                let outer = std::mem::replace(&mut self.nesting.may_commit, commits == Commits::AsItGoes);
                let called = Box::pin(call_by_name(self, &(call.schema.clone(), call.name.clone()), arguments)).await;
                self.nesting.may_commit = outer;
                called.map(drop)
            }
            Action::Refresh { start, end, .. } => {
                let Some(aggregate) = job.table.and_then(|partials| catalog.aggregate_in(partials)) else {
                    return Ok(());
                };
                let window = continuous::window_of(self, aggregate, (*start, *end)).await?;
                self.refresh_aggregate(Refresh::new(aggregate.view, window, Cause::Policy), commits).await
            }
            Action::Retention(age) => {
                let (table, chunks) = due_chunks(&catalog, job, self.now_for(job, *age).await?)?;
                self.drop_chunks(table.id, &chunks, commits, true).await?;
                // The drop may have waited for a restore, which has put rows into these chunks and paused the job.
                let is_paused = self.txn.catalog().await.job(job.id).is_some_and(|now| now.paused_by.is_some());
                if job.scheduled && is_paused { Err(catalog::errors::changed_meanwhile("the job")) } else { Ok(()) }
            }
            Action::Tiering(age) => {
                let (_, chunks) = due_chunks(&catalog, job, self.now_for(job, *age).await?)?;
                for change in tiering_changes(&self.txn.cluster, &chunks, self.txn.block.now_us).await? {
                    self.txn.change(change).await?;
                }
                Ok(())
            }
            Action::Compression(age) => {
                let (table, chunks) = due_chunks(&catalog, job, self.now_for(job, *age).await?)?;
                for chunk in chunks {
                    self.txn.cluster.nodes().seal(&chunk, &table.layout()).await?;
                    self.txn
                        .change(CatalogChange::MarkChunk { table: table.id, chunk: chunk.id, compressed: true })
                        .await?;
                }
                Ok(())
            }
        }
    }

    /// What a policy counts such an age from.
    async fn now_for(&mut self, job: &Job, age: Age) -> Result<i64> {
        let catalog = self.txn.catalog().await;
        match job.table.and_then(|table| catalog.table_by_id(table)) {
            Some(table) if matches!(age, Age::Units(_)) => self.now_of(table).await,
            _ => Ok(self.txn.block.now_us),
        }
    }

    /// Has a job's check function look at its configuration, as the job's owner.
    ///
    /// # Errors
    /// What that raises.
    pub async fn check_config(&mut self, owner: &str, check: &(String, String), config: Option<&str>) -> Result<()> {
        let invoker = self.nesting.enter_owner(&mut self.txn, owner).await?;
        let checked = Box::pin(call_by_name(self, check, vec![jsonb(config)])).await;
        self.nesting.leave_owner(&mut self.txn, invoker);
        checked.map(drop)
    }
}

fn jsonb(config: Option<&str>) -> (PgType, ScalarValue) {
    (PgType::Jsonb, ScalarValue::Utf8(config.map(str::to_owned)))
}
