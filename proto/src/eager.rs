//! Tasks that go on at once when they have woken themselves.
//!
//! Tokio takes a task that wakes itself for one that wants to yield, and wakes another thread for it, which wakes a third. But
//! `FuturesUnordered`, every frame sent over HTTP/2, and a channel with both ends in one task do that without having more to do.
//! `yield_now` and tokio's budget wake a task only after its poll, so they still yield.

use futures::task::AtomicWaker;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// After so many polls in a row, other tasks get their turn.
const POLLS_MAX: usize = 8;

const IDLE: u8 = 0;
const POLLING: u8 = 1;
const WOKEN: u8 = 2;

#[derive(Default)]
struct Signal {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.swap(WOKEN, Ordering::AcqRel) == IDLE {
            self.task.wake();
        }
    }
}

/// Wraps the whole work of a task.
pub fn eager<F: Future>(work: F) -> impl Future<Output = F::Output> {
    let (mut work, signal) = (Box::pin(work), Arc::<Signal>::default());
    let waker = Waker::from(Arc::clone(&signal));
    poll_fn(move |context| {
        signal.task.register(context.waker());
        for _ in 0..POLLS_MAX {
            signal.state.swap(POLLING, Ordering::AcqRel);
            let polled = work.as_mut().poll(&mut Context::from_waker(&waker));
            let rest = || signal.state.compare_exchange(POLLING, IDLE, Ordering::AcqRel, Ordering::Acquire);
            if polled.is_ready() || rest().is_ok() {
                return polled;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;

    /// How often a task is polled whose work wakes itself so often.
    async fn polls_for(mut wakes: usize) -> usize {
        let work = poll_fn(move |context| {
            let Some(left) = wakes.checked_sub(1) else { return Poll::Ready(()) };
            wakes = left;
            context.waker().wake_by_ref();
            Poll::Pending
        });
        let (mut task, mut polls) = (pin!(eager(work)), 0);
        poll_fn(|context| {
            polls += 1;
            task.as_mut().poll(context).map(|()| polls)
        })
        .await
    }

    #[tokio::test]
    async fn work_that_wakes_itself_goes_on_but_not_for_ever() {
        assert_eq!((polls_for(POLLS_MAX - 1).await, polls_for(2 * POLLS_MAX).await), (1, 3));
    }

    #[tokio::test]
    async fn no_wake_from_another_thread_is_lost() {
        let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
        std::thread::spawn(move || (0..10_000).try_for_each(|number| sender.blocking_send(number)));
        let receiving = async {
            for number in 0..10_000 {
                assert_eq!(receiver.recv().await, Some(number));
            }
        };
        eager(receiving).await;
    }
}
