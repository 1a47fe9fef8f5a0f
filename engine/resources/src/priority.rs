//! Long queries give way. Once a query has used some processor time, all its tasks continue on threads of a lower priority.
//!
//! A short query then waits neither behind their tasks nor for a core, and nor does a write. Nothing is known in advance, and nothing is
//! repeated: a task moves between two polls. Waiting does not count, so a busy machine makes no query long.
//!
//! - There are as many threads of each priority, so a long query is no slower on an idle machine.
//! - The system still gives them a share of a busy core. So a long query ends, and releases any lock that a short one waits for.
//!   That is why they have a moderate nice value, and not the lowest.
//! - A thread cannot get its priority back, and passes it on to the threads that it starts. So work on such a thread must
//!   not start a thread of another pool, nor a task that serves others.

use futures::FutureExt;
use futures::future::BoxFuture;
use nix::time::ClockId;
use proto::test_mode::Threshold;
use std::cell::Cell;
use std::future::{pending, poll_fn};
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// The processor time after which a query is long. Until then it competes with short ones.
const SHORT_TIME: Duration = Duration::from_millis(20);
/// Such a thread keeps a tenth of a busy core. Under test most queries are long, and other tests keep all cores busy.
const NICE: Threshold<u8> = Threshold { usual: 10, in_tests: 1 };

tokio::task_local! {
    static CURRENT: Arc<Usage>;
}

thread_local! {
    static IS_LOW: Cell<bool> = const { Cell::new(false) };
}

/// The threads on which long queries continue.
pub(crate) struct LowThreads {
    pub handle: Handle,
    /// Two runtimes do not end at the same moment, and a task in one must not take the end of the other for that of its input.
    pub is_stopped: AtomicBool,
}

/// Makes the calling thread one of the [`LowThreads`].
pub(crate) fn lower(set_nice: fn(u8)) {
    IS_LOW.set(true);
    set_nice(NICE.get());
}

pub(crate) fn is_low() -> bool {
    IS_LOW.get()
}

/// The processor time that one query has used in this process, or one fragment on its node.
pub(crate) struct Usage {
    used_ns: AtomicU64,
    low: Arc<LowThreads>,
}

impl Usage {
    pub fn new(low: &Arc<LowThreads>) -> Arc<Usage> {
        Arc::new(Usage { used_ns: AtomicU64::new(0), low: Arc::clone(low) })
    }

    /// That of the query which this task belongs to.
    pub fn current() -> Option<Arc<Usage>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    pub fn used(&self) -> Duration {
        Duration::from_nanos(self.used_ns.load(Ordering::Relaxed))
    }

    /// Runs a task of the query. Dropping the future ends it, wherever it is.
    pub async fn run<T: Send + 'static>(self: Arc<Self>, mut work: BoxFuture<'static, T>) -> T {
        let usage = Arc::clone(&self);
        let mut counted = poll_fn(move |context| match usage.low.is_stopped.load(Ordering::SeqCst) {
            true => Poll::Pending,
            false => usage.count(|| work.poll_unpin(context)),
        });
        let early = poll_fn(|context| match self.used() > SHORT_TIME && !is_low() {
            true => Poll::Ready(None),
            false => counted.poll_unpin(context).map(Some),
        });
        if let Some(output) = early.await {
            return output;
        }
        let mut moved = JoinSet::new();
        moved.spawn_on(counted, &self.low.handle);
        match moved.join_next().await {
            Some(Ok(output)) => output,
            Some(Err(error)) if error.is_panic() => resume_unwind(error.into_panic()),
            // The workers have stopped, which cuts this task off too.
            _ => pending().await,
        }
    }

    /// Does a step of the query on this thread.
    pub fn count<T>(self: &Arc<Self>, step: impl FnOnce() -> T) -> T {
        let started = thread_time();
        let output = CURRENT.sync_scope(Arc::clone(self), step);
        self.used_ns.fetch_add(thread_time().saturating_sub(started).as_nanos() as u64, Ordering::Relaxed);
        output
    }
}

/// The processor time of the calling thread.
pub fn thread_time() -> Duration {
    ClockId::CLOCK_THREAD_CPUTIME_ID.now().map_or(Duration::ZERO, Duration::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Workers;
    use datafusion::common::runtime::SpawnedTask;
    use proto::SqlState;
    use tokio::sync::oneshot;
    use tokio::task::yield_now;

    fn workers() -> Workers {
        Workers::new(1, 1, |_| ()).unwrap()
    }

    /// Uses enough processor time to make its query long.
    fn compute() {
        let started = thread_time();
        while thread_time() - started <= SHORT_TIME {}
    }

    async fn become_long() {
        compute();
        yield_now().await;
        assert!(is_low());
    }

    async fn finish(work: impl Future<Output = ()> + Send + 'static) {
        assert!(workers().start(work).cut_off().await.is_none());
    }

    #[tokio::test]
    async fn a_short_query_passes_while_long_ones_hold_all_their_threads() {
        let workers = workers();
        let ((hold, held), (release, released)) = (oneshot::channel(), std::sync::mpsc::channel());
        let mut long = workers.start(async move {
            become_long().await;
            hold.send(()).unwrap();
            released.recv_timeout(Duration::from_secs(60)).unwrap()
        });
        held.await.unwrap();
        let mut short = workers.start(async move {
            assert!(!is_low());
            release.send(()).unwrap();
        });
        assert!(short.cut_off().await.is_none());
        assert!(long.cut_off().await.is_none());
    }

    #[tokio::test]
    async fn all_tasks_of_a_query_count_and_move_together() {
        finish(async {
            let (wake, woken) = oneshot::channel();
            let earlier = SpawnedTask::spawn(woken.map(|_| is_low()));
            SpawnedTask::spawn(async { compute() }).await.unwrap();
            assert!(is_low());
            wake.send(()).unwrap();
            assert!(earlier.await.unwrap());
            assert!(SpawnedTask::spawn(async { is_low() }).await.unwrap());
            assert!(SpawnedTask::spawn_blocking(is_low).await.unwrap());
        })
        .await;
    }

    #[tokio::test]
    async fn work_on_a_blocking_thread_counts() {
        finish(async {
            SpawnedTask::spawn_blocking(compute).await.unwrap();
            yield_now().await;
            assert!(is_low());
        })
        .await;
    }

    #[tokio::test]
    async fn waiting_makes_no_query_long() {
        finish(async {
            let (_sender, never) = std::sync::mpsc::channel::<()>();
            never.recv_timeout(2 * SHORT_TIME).unwrap_err();
            yield_now().await;
            assert!(!is_low());
        })
        .await;
    }

    #[tokio::test]
    async fn an_attempt_of_a_long_query_starts_no_thread_for_short_ones() {
        let node = Arc::new(workers());
        finish(async move {
            become_long().await;
            assert!(node.attempt(|| tokio::task::spawn_blocking(is_low)).unwrap().await.unwrap());
        })
        .await;
    }

    #[tokio::test]
    async fn a_query_that_has_moved_ends_when_it_is_dropped_or_stopped() {
        for stops in [false, true] {
            let workers = workers();
            let ((begin, begun), (alive, ended)) = (oneshot::channel(), oneshot::channel::<()>());
            let mut task = workers.start(async move {
                let _alive = alive;
                become_long().await;
                begin.send(()).unwrap();
                pending::<()>().await;
            });
            begun.await.unwrap();
            if stops {
                workers.stop();
                assert_eq!(task.cut_off().await.unwrap().code, SqlState::ADMIN_SHUTDOWN);
            }
            drop(task);
            ended.await.unwrap_err();
        }
    }

    #[tokio::test]
    async fn a_panic_after_the_move_is_an_internal_error() {
        let workers = workers();
        let mut task = workers.start(async {
            become_long().await;
            panic!("on purpose");
        });
        assert_eq!(task.cut_off().await.unwrap().code, SqlState::INTERNAL_ERROR);
    }
}
