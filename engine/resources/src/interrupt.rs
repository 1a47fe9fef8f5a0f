//! How a cancel request and a statement timeout reach planning.
//!
//! A front end stops a statement by dropping its future, which it can only do while the future waits. Planning never waits,
//! so it asks [`check`] between its steps whether the statement that this task runs is still wanted.

use proto::Result;
use std::cell::Cell;
use std::future::{Future, pending, poll_fn};
use std::pin::pin;
use tokio::runtime::{Handle, RuntimeFlavor};

/// An ordinary plan takes a few hundred checks.
const CHECKS_PER_WAKE_UP: u32 = 4096;

struct Interrupt {
    reason: Box<dyn Fn() -> Result<()> + Send>,
    checks_count: Cell<u32>,
}

tokio::task_local! {
    static CURRENT: Interrupt;
}

/// Runs `work` with `reason` as the answer to every [`check`] in it. The caller must also drop the future once `reason` fails.
pub fn scope<F: Future>(reason: impl Fn() -> Result<()> + Send + 'static, work: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(Interrupt { reason: Box::new(reason), checks_count: Cell::new(0) }, work)
}

/// # Errors
/// `57014` when the statement was cancelled or has timed out.
pub fn check() -> Result<()> {
    let checked = CURRENT.try_with(|interrupt| {
        interrupt.checks_count.set(interrupt.checks_count.get().wrapping_add(1));
        if interrupt.checks_count.get().is_multiple_of(CHECKS_PER_WAKE_UP) {
            wake_another_thread();
        }
        (interrupt.reason)()
    });
    checked.unwrap_or(Ok(()))
}

/// Never returns if the statement was interrupted. Callers that try another way after a planning error must not take an
/// interruption for a fact about the statement, so they wait here until the front end drops them.
pub async fn stop_if_interrupted() {
    if check().is_err() {
        pending::<()>().await;
    }
}

/// The thread that plans may be the one that polled the sockets last. The runtime wakes another thread, which takes over the
/// sockets and so sees the cancel request, only when more than one task is ready.
fn wake_another_thread() {
    if let Ok(runtime) = Handle::try_current() {
        drop([runtime.spawn(async {}), runtime.spawn(async {})]);
    }
}

/// For work that may take seconds between two checks: the runtime hands this thread's other tasks to another thread meanwhile.
pub fn blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// Every poll of `work` is [`blocking`].
pub async fn blocking_future<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    poll_fn(|context| blocking(|| work.as_mut().poll(context))).await
}
