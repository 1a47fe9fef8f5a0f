//! The tasks of a gateway or a leader: work that outlives its caller, and that closing waits for.
//!
//! A task that panics may leave a sequence open or a duty undone, so it ends the lease or the leadership.

use crate::Mirror;
use crate::runtime::{sleep, task};
use futures::future::{BoxFuture, OptionFuture};
use proto::{Error, failpoint};
use std::future::{Future, poll_fn};
use std::ops::Deref;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::oneshot;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub type PanicHook = dyn Fn(Error) + Send + Sync;

/// Work that comes to its end although this is dropped.
pub struct SeenThrough<T: Send + 'static> {
    /// `None`: it has ended.
    work: Option<BoxFuture<'static, T>>,
    mirror: Arc<Mirror>,
}

impl<T: Send + 'static> Future for SeenThrough<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let mut work = self.work.take().expect("it is not polled after its end");
        let polled = report_panic(&*self.mirror.on_panic, || work.as_mut().poll(context));
        if polled.is_pending() {
            self.work = Some(work);
        }
        polled
    }
}

impl<T: Send + 'static> Drop for SeenThrough<T> {
    fn drop(&mut self) {
        if let Some(work) = self.work.take()
            && tokio::runtime::Handle::try_current().is_ok()
        {
            self.mirror.spawn(async move { drop(work.await) });
        }
    }
}

impl Mirror {
    pub async fn all_tasks(&self) {
        while let Some(ended) = poll_fn(|context| self.tasks.lock().poll_join_next(context)).await {
            if let Err(error) = ended {
                tracing::error!(%error, "work of the cluster ended badly");
            }
        }
    }

    /// Runs `work` to its end even when the caller goes away; `close` waits for it.
    pub fn spawn<F: Future<Output = ()> + Send + 'static>(&self, work: F) {
        let (give, given) = oneshot::channel::<F>();
        let on_panic = Arc::clone(&self.on_panic);
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(task(async move {
            let mut work = pin!(OptionFuture::from(given.await.ok()));
            poll_fn(|context| report_panic(&*on_panic, || work.as_mut().poll(context))).await;
        }));
        drop(tasks);
        // Not under the lock: a runtime that shuts down drops the work at once, and a dropped transaction spawns its abort.
        drop(give.send(work));
    }

    /// As `spawn`, for a caller who waits for the end and so may do the work himself: `spawn` takes over when he goes away.
    pub fn see_through<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl Future<Output = T> + Send + 'static,
    ) -> SeenThrough<T> {
        SeenThrough { work: Some(Box::pin(work)), mirror: Arc::clone(self) }
    }

    /// Polls the condition until it is false, or the lease has ended.
    pub async fn wait_while(&self, condition: impl Fn() -> bool) {
        while self.check().is_ok() && condition() {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Does `work` again and again with a pause before each time, until its owner has ended, or is closed or dropped.
pub fn repeat_for<T: Deref<Target = Mirror> + Send + Sync + 'static, F: Future<Output = ()> + Send>(
    owner: &Arc<T>,
    pause: Duration,
    mut work: impl FnMut(Arc<T>) -> F + Send + 'static,
) {
    let (weak, stop) = (Arc::downgrade(owner), owner.stop.clone());
    let repeating = async move {
        loop {
            sleep(pause).await;
            let Some(owner) = weak.upgrade().filter(|owner| !owner.ended.is_cancelled()) else { return };
            work(owner).await;
        }
    };
    owner.spawn(async move { stop.run_until_cancelled(repeating).await.unwrap_or(()) });
}

fn report_panic<T>(hook: &PanicHook, work: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|cause| {
        hook(Error::internal("a task of the coordinator ended in a panic"));
        resume_unwind(cause)
    })
}

/// A coordinator that dies at a failpoint sends nothing more.
pub async fn the_living() {
    if failpoint::is_dying() {
        std::future::pending().await
    }
}
