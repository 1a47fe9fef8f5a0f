//! The threads of plans that wait for their session.
//!
//! A function of DataFusion's can only wait by blocking its thread. On the query workers, nested statements would soon wait for
//! the threads that their callers hold. This pool starts another thread for each call that waits, and refuses a call before it
//! would run out of them.

use datafusion::execution::memory_pool::MemoryPool;
use futures::{StreamExt, stream};
use proto::{Error, Result, SqlState};
use resources::workers::{Rows, Workers};
use std::sync::{Arc, LazyLock};
use tokio::sync::{Semaphore, oneshot};

const THREAD_NAME: &str = "session calls";
/// These plans spend most of their time waiting, and nodes do their scans.
const COMPUTING_THREADS: usize = 4;
/// Calls that may wait at the same time in one process. Each level of a nested statement has its own.
pub const WAITING_MAX: usize = 4096;
/// For reading and writing spilled rows while all those wait.
const SPARE_THREADS: usize = 64;

/// It is started when it is first needed.
static WORKERS: LazyLock<std::io::Result<Workers>> =
    LazyLock::new(|| Workers::named(THREAD_NAME, COMPUTING_THREADS, WAITING_MAX + SPARE_THREADS));
static WAITING: Semaphore = Semaphore::const_new(WAITING_MAX);

pub struct Pool(&'static Workers);

impl Pool {
    /// Computes the rows here. It begins when the first is asked for, because the session listens only then.
    pub fn carry(self, rows: Rows, memory: &Arc<dyn MemoryPool>) -> Rows {
        let memory = Arc::clone(memory);
        stream::once(async move { self.0.carry(rows, &memory) }).flatten().boxed()
    }
}

/// # Errors
/// `53400` when the system gives no threads.
pub fn workers() -> Result<Pool> {
    let failed =
        |error| Error::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, format!("could not start threads: {error}"));
    WORKERS.as_ref().map(Pool).map_err(failed)
}

/// Runs `work`, which may [`wait`], on a thread that is meant for that.
///
/// # Errors
/// Those of `work`, and as [`wait`].
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let (sender, result) = oneshot::channel();
    let _running = workers()?.0.start(async move { drop(sender.send(work())) });
    result.await.unwrap_or_else(|_| Err(Error::internal("an expression stopped on an internal error")))
}

/// Has `ask` pass a sender to the session, and blocks until that has sent its answer.
///
/// # Errors
/// The answer's and those of `ask`; `57014` when the sender is dropped; `53400` when too many calls wait; `0A000` on a thread that
/// must not block.
pub fn wait<T>(ask: impl FnOnce(oneshot::Sender<Result<T>>) -> Result<()>) -> Result<T> {
    if std::thread::current().name() != Some(THREAD_NAME) {
        return Err(Error::unsupported("a function that has effects or runs SQL in this place").hint("Call the function in the select list of a statement of its own, and pass the result on. Use INSERT instead of COPY."));
    }
    let _waiting = WAITING.try_acquire().map_err(|_| {
        let message = format!("{WAITING_MAX} function calls wait for their sessions already");
        Error::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message)
    })?;
    let (sender, answer) = oneshot::channel();
    ask(sender)?;
    let answer = tokio::task::block_in_place(|| answer.blocking_recv());
    answer.unwrap_or_else(|_| Err(Error::new(SqlState::QUERY_CANCELED, "the statement has ended")))
}
