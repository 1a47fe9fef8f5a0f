//! Timers and tasks that a simulation can take over. On any other thread they are tokio's.

use futures::future::{BoxFuture, Either, FutureExt};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::task::JoinHandle;

/// The time limit has passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Elapsed;

/// The time counts from the call, not from the first poll.
pub fn sleep(duration: Duration) -> impl Future<Output = ()> + Send + 'static {
    match SCHEDULER.get() {
        Some(scheduler) => Either::Left((scheduler.sleep)(duration)),
        None => Either::Right(tokio::time::sleep(duration)),
    }
}

/// Work that is ready succeeds even if the limit has passed.
pub fn timeout<F: Future>(limit: Duration, work: F) -> Timeout<F> {
    Timeout { work: Box::pin(work), timer: sleep(limit).boxed() }
}

pub struct Timeout<F> {
    work: Pin<Box<F>>,
    timer: BoxFuture<'static, ()>,
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.work.as_mut().poll(context) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => self.timer.as_mut().poll(context).map(|()| Err(Elapsed)),
        }
    }
}

pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    if SCHEDULER.get().is_some() { super::spawn(async move { work() }) } else { tokio::task::spawn_blocking(work) }
}

/// Waits in synchronous code, while all other tasks go on.
pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    let Some(scheduler) = SCHEDULER.get() else { return super::block_thread(work) };
    let mut output = None;
    (scheduler.block_on)(pin!(async { output = Some(work.await) }));
    output.expect("the work has ended")
}

/// Wraps work that is about to be spawned in another way, such as in a `JoinSet`.
pub fn task<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> impl Future<Output = T> + Send + 'static {
    match SCHEDULER.get() {
        Some(scheduler) => Either::Left(scheduler.run(work.boxed())),
        None => Either::Right(proto::eager::eager(work)),
    }
}

/// The timers and tasks of a simulation.
#[derive(Clone, Copy)]
pub struct Scheduler {
    pub sleep: fn(Duration) -> BoxFuture<'static, ()>,
    pub spawn: fn(BoxFuture<'static, ()>),
    pub block_on: fn(Pin<&mut dyn Future<Output = ()>>),
}

thread_local! {
    pub static SCHEDULER: std::cell::Cell<Option<Scheduler>> = const { std::cell::Cell::new(None) };
}

impl Scheduler {
    /// The simulation polls the work. The returned future only waits for its output, and cancels it when dropped.
    fn run<T: Send + 'static>(self, work: BoxFuture<'static, T>) -> BoxFuture<'static, T> {
        let (mut sender, receiver) = tokio::sync::oneshot::channel();
        (self.spawn)(Box::pin(async move {
            let output = tokio::select! {
                biased;
                () = sender.closed() => return,
                output = work => output,
            };
            let _ = sender.send(output);
        }));
        Box::pin(async move {
            match receiver.await {
                Ok(output) => output,
                // The simulation has killed the process.
                Err(_) => std::future::pending().await,
            }
        })
    }
}
