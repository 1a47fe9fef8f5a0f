//! A future that several tasks await, and that runs as part of whichever polls it. It ends when the last clone is dropped.
//!
//! The one of the crate `futures` loses a wake-up that comes while a task polls it: the others find it busy and sleep again, so all
//! depends on that task. But a stream of a query may be dropped, or left alone, at any time.

use futures::future::MaybeDone;
use parking_lot::Mutex;
use std::fmt;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};

pub struct Shared<F: Future>(Arc<Work<F>>);

/// It does not keep the work alive.
pub struct WeakShared<F: Future>(Weak<Work<F>>);

struct Work<F: Future> {
    /// `Gone` after a panic.
    future: Mutex<MaybeDone<F>>,
    waiters: Arc<Waiters>,
}

#[derive(Default)]
struct Waiters {
    wakers: Mutex<Vec<Waker>>,
    /// Whether another poll would find something new.
    has_news: AtomicBool,
}

impl<F: Future> Shared<F> {
    pub fn new(future: F) -> Shared<F> {
        Shared(Arc::new(Work { future: Mutex::new(MaybeDone::Future(future)), waiters: Arc::default() }))
    }

    pub fn downgrade(&self) -> WeakShared<F> {
        WeakShared(Arc::downgrade(&self.0))
    }
}

impl<F: Future> WeakShared<F> {
    pub fn upgrade(&self) -> Option<Shared<F>> {
        self.0.upgrade().map(Shared)
    }
}

impl<F: Future<Output: Clone> + Unpin> Future for Shared<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let Work { future, waiters } = &*self.0;
        let mut wakers = waiters.wakers.lock();
        if !wakers.iter().any(|known| known.will_wake(context.waker())) {
            wakers.push(context.waker().clone());
        }
        drop(wakers);
        let Some(state) = future.try_lock() else { return Poll::Pending };
        // In this order, the lock is released before the others are woken.
        let (_hand_over, mut state) = (HandOver(waiters), state);
        waiters.has_news.store(false, Ordering::SeqCst);
        let mut work = std::mem::replace(&mut *state, MaybeDone::Gone);
        let polled = Pin::new(&mut work).poll(&mut Context::from_waker(&Waker::from(Arc::clone(waiters))));
        *state = work;
        waiters.has_news.fetch_or(polled.is_ready(), Ordering::SeqCst);
        match &*state {
            MaybeDone::Done(output) => Poll::Ready(output.clone()),
            _ => Poll::Pending,
        }
    }
}

/// Wakes those who found the future busy.
struct HandOver<'a>(&'a Waiters);

impl Drop for HandOver<'_> {
    fn drop(&mut self) {
        if self.0.has_news.load(Ordering::SeqCst) || std::thread::panicking() {
            self.0.wake_all();
        }
    }
}

impl Waiters {
    fn wake_all(&self) {
        let wakers = std::mem::take(&mut *self.wakers.lock());
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl Wake for Waiters {
    fn wake(self: Arc<Self>) {
        self.has_news.store(true, Ordering::SeqCst);
        self.wake_all();
    }
}

impl<F: Future> Clone for Shared<F> {
    fn clone(&self) -> Self {
        Shared(Arc::clone(&self.0))
    }
}

impl<F: Future> fmt::Debug for Shared<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Shared")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use futures::future::{BoxFuture, poll_fn};
    use std::sync::OnceLock;

    #[test]
    fn a_wake_up_does_not_go_away_with_the_task_that_was_polling() {
        static SECOND: OnceLock<Mutex<Shared<BoxFuture<'static, ()>>>> = OnceLock::new();
        let second_task = Arc::new(Waiters::default());
        let waker = Waker::from(Arc::clone(&second_task));
        let work = poll_fn(move |context| {
            context.waker().wake_by_ref();
            assert!(SECOND.get().unwrap().lock().poll_unpin(&mut Context::from_waker(&waker)).is_pending());
            Poll::Pending
        });
        let first = Shared::new(work.boxed());
        SECOND.set(Mutex::new(first.clone())).unwrap();
        assert_eq!(first.now_or_never(), None);
        assert!(second_task.has_news.load(Ordering::SeqCst));
    }
}
