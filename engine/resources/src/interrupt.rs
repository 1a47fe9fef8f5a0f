//! How a cancel request and a statement timeout reach planning.
//!
//! A front end stops a statement by dropping its future, which it can only do while the future waits. Planning never waits,
//! so it asks [`check`] between its steps whether the statement that this task runs is still wanted.

use crate::abandon;
use proto::Result;
use proto::budget::allowance::Allowance;
use std::future::{Future, pending};
use tokio::runtime::{Handle, RuntimeFlavor};

type Reason = Box<dyn Fn() -> Result<()> + Send>;

tokio::task_local! {
    static CURRENT: Reason;
}

/// Runs `work` with `reason` as the answer to every [`check`] in it. The caller must also drop the future once `reason` fails.
pub fn scope<F: Future>(reason: impl Fn() -> Result<()> + Send + 'static, work: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(Box::new(reason), work)
}

/// # Errors
/// `57014` when the statement was cancelled or has timed out.
pub fn check() -> Result<()> {
    CURRENT.try_with(|reason| reason()).unwrap_or(Ok(()))
}

/// An allowance whose work stops when its statement is interrupted, or its query is dropped.
pub fn allowance(bytes_max: usize) -> Allowance {
    Allowance { bytes_max, check: || check().and_then(|()| abandon::check()) }
}

/// Never returns if the statement was interrupted. Callers that try another way after a planning error must not take an
/// interruption for a fact about the statement, so they wait here until the front end drops them.
pub async fn stop_if_interrupted() {
    if check().is_err() {
        pending::<()>().await;
    }
}

/// For work that may take seconds between two checks: the runtime hands this thread's other tasks to another thread meanwhile.
pub fn blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}
