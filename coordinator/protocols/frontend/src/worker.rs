//! A conversation at work for a call, and what may end that work.

use proto::{Error, Result, SqlState};
use service::cancel::{Cancellation, Registration, canceled};
use service::{Author, Outcome, SqlSession};
use tokio::runtime::Handle;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// When it is dropped, it is closed in the background.
pub(super) struct Worker {
    /// `None` once it is closed.
    sql_session: Option<Box<dyn SqlSession>>,
    registration: Registration,
    terminated: CancellationToken,
    _seats: Vec<OwnedSemaphorePermit>,
}

impl Drop for Worker {
    fn drop(&mut self) {
        drop(self.start_closing());
    }
}

impl Worker {
    /// Its statements count as the product's own until the caller says that a user has written them.
    pub(super) fn new(
        mut sql_session: Box<dyn SqlSession>,
        registration: Registration,
        terminated: CancellationToken,
        seats: Vec<OwnedSemaphorePermit>,
    ) -> Worker {
        sql_session.set_author(Author::Product);
        Worker { sql_session: Some(sql_session), registration, terminated, _seats: seats }
    }

    /// Returns when the conversation no longer counts against any limit.
    pub(super) async fn close(mut self) {
        if let Some(closing) = self.start_closing() {
            // A task that has panicked has dropped the conversation too.
            let _ = closing.await;
        }
    }

    fn start_closing(&mut self) -> Option<JoinHandle<()>> {
        let (mut sql_session, runtime) = (self.sql_session.take()?, Handle::try_current().ok()?);
        Some(runtime.spawn(async move { sql_session.close().await }))
    }

    /// Whether nothing can be run here any more.
    pub(super) fn is_over(&mut self) -> bool {
        self.terminated.is_cancelled() || self.sql_session().ended().is_cancelled()
    }

    pub(super) fn sql_session(&mut self) -> &mut dyn SqlSession {
        &mut **self.sql_session.as_mut().expect("it is closed when it is dropped")
    }

    /// What may end the next statement. Its timeout runs from here.
    pub(super) fn watch(&mut self, gone: &CancellationToken) -> Watch {
        let timeout =
            self.sql_session().statement_timeout().into_iter().chain(self.sql_session().transaction_time_left()).min();
        let ended = self.sql_session().ended();
        Watch {
            cancellation: Cancellation::start(self.registration.running.start(), timeout),
            gone: gone.clone(),
            terminated: self.terminated.clone(),
            ended,
        }
    }

    /// Runs a statement without rows that cannot wait for anything of the client's.
    pub(super) async fn command(&mut self, sql: &str, gone: &CancellationToken) -> Result<String> {
        let mut watch = self.watch(gone);
        let sql_session = self.sql_session();
        let work = async {
            let statement = sql_session.parse(sql)?.pop().ok_or_else(|| Error::internal("an empty command"))?;
            let prepared = sql_session.prepare(&statement, &[]).await?;
            sql_session.announce_pipelined();
            match sql_session.execute(&prepared, Vec::new()).await? {
                Outcome::Done { tag } => Ok(tag),
                _ => Err(Error::internal("a command with rows")),
            }
        };
        // A COMMIT is not interrupted: somebody has to know how it ended.
        let done = if sql.starts_with("COMMIT") { work.await } else { watch.guard(work).await };
        let done = match done {
            Ok(tag) => sql_session.sync().await.map(|()| tag),
            failed => failed,
        };
        if done.is_err() {
            sql_session.fail().await;
        }
        done
    }
}

/// What ends a statement before it is done.
pub(super) struct Watch {
    cancellation: Cancellation,
    gone: CancellationToken,
    terminated: CancellationToken,
    ended: CancellationToken,
}

impl Watch {
    pub(super) async fn guard<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            () = self.ended.cancelled() => {
                Err(Error::new(SqlState::ADMIN_SHUTDOWN, "the session has lost its advisory locks with the leader"))
            }
            () = self.terminated.cancelled() => {
                Err(Error::new(SqlState::ADMIN_SHUTDOWN, "terminating connection due to administrator command"))
            }
            () = self.gone.cancelled() => Err(canceled("user request")),
            done = self.cancellation.guard(work) => done?,
        }
    }

    /// Calls [`SqlSession::commit_load`]. What would end another statement withdraws the load, unless its commit has begun.
    pub(super) async fn guard_load(&mut self, sql_session: &mut dyn SqlSession) -> Result<bool> {
        let withdrawn = CancellationToken::new();
        let mut joined = sql_session.commit_load(&withdrawn);
        match self.guard(async { Ok((&mut joined).await) }).await {
            Ok(joined) => joined,
            Err(interrupt) => {
                withdrawn.cancel();
                joined.await?.then_some(true).ok_or(interrupt)
            }
        }
    }

    /// From now on somebody else is waited for.
    pub(super) fn for_reader(&mut self, gone: CancellationToken) {
        self.gone = gone;
    }
}
