//! How a function that computes for a long time learns that its query has been dropped.
//!
//! Dropping a query aborts its tasks, but a task ends only where it waits. So whoever holds a query also holds a `Wanted`, and
//! the function asks [`check`]. The tasks that DataFusion starts inherit the flag of the task that starts them, its `Usage`, and the
//! account that pays for it.

use crate::priority::Usage;
use datafusion::common::runtime::{JoinSetTracer, set_join_set_tracer};
use futures::future::BoxFuture;
use proto::{Error, Result, SqlState, cost};
use std::any::Any;
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once};

tokio::task_local! {
    static IS_ABANDONED: Arc<AtomicBool>;
}

/// The work that runs in its scope is abandoned when it is dropped.
pub(crate) struct Wanted(Arc<AtomicBool>);

impl Wanted {
    pub fn new() -> Wanted {
        static INHERITANCE: Once = Once::new();
        INHERITANCE.call_once(|| set_join_set_tracer(&Inheritance).expect("nothing else sets a tracer"));
        Wanted(Arc::default())
    }

    pub fn scope<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        IS_ABANDONED.scope(Arc::clone(&self.0), work)
    }

    pub fn sync_scope<T>(&self, work: impl FnOnce() -> T) -> T {
        IS_ABANDONED.sync_scope(Arc::clone(&self.0), work)
    }
}

impl Drop for Wanted {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// # Errors
/// `57014` when nobody waits for the result of this task any more.
pub fn check() -> Result<()> {
    match IS_ABANDONED.try_with(|flag| flag.load(Ordering::Relaxed)) {
        Ok(true) => Err(Error::new(SqlState::QUERY_CANCELED, "the statement has ended")),
        _ => Ok(()),
    }
}

struct Inheritance;

type Output = Box<dyn Any + Send>;

impl JoinSetTracer for Inheritance {
    fn trace_future(&self, work: BoxFuture<'static, Output>) -> BoxFuture<'static, Output> {
        let work = cost::passed_on(work);
        let work: BoxFuture<'static, Output> = match IS_ABANDONED.try_with(Arc::clone) {
            Ok(flag) => Box::pin(IS_ABANDONED.scope(flag, work)),
            Err(_) => Box::pin(work),
        };
        let Some(usage) = Usage::current() else { return work };
        Box::pin(usage.run(work))
    }

    fn trace_block(&self, work: Box<dyn FnOnce() -> Output + Send>) -> Box<dyn FnOnce() -> Output + Send> {
        let work = cost::passed_to_thread(work);
        let Some(usage) = Usage::current() else { return Box::new(work) };
        Box::new(move || usage.count(work))
    }
}
