//! The threads that serve sockets and elections, and the rule that keeps one of them free.
//!
//! Statements run on these threads, because a change of threads costs as much as a short statement, and nobody knows beforehand
//! which statement is short. So all work whose length a client decides goes through [`run`], which counts the threads that it
//! occupies. There is one thread more than cores. Work that would occupy the last one waits for a moment, because all cores are busy
//! anyway. If no thread becomes free, it hands its thread's duties to a new thread.
//!
//! A free thread may be asleep while the busy one was the last to poll the sockets. A watchdog therefore wakes one whenever some
//! work has lasted for a whole tick. Neither rule needs any help from the work.
//!
//! One task can still be delayed: tokio lets no other thread take the task that a busy thread has woken last. The checkpoints of
//! `budget::allowance` release it by `step_aside`.

use crate::in_place;
use parking_lot::{Condvar, Mutex};
use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;
use std::{io, thread};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::block_in_place;

const TICK: Duration = Duration::from_millis(20);
/// How often work lets the other threads go on before it hands its own over, which costs as much as a short statement.
const YIELDS_MAX: usize = 100;
/// How much unfinished work may have handed its thread over within one tick. Without a limit, an overloaded server would start a
/// thread for each connection.
const HANDOVERS_MAX: usize = 8;

static TICKS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// It is `None` on other threads, and within [`run`].
    static THREADS: Cell<Option<&'static Threads>> = const { Cell::new(None) };
}

#[derive(Default)]
struct Threads {
    occupied_max: usize,
    occupied: AtomicUsize,
    /// The same work, by whether it began in an even or an odd tick.
    begun: [AtomicUsize; 2],
    /// How much of it had lasted for a whole tick when the watchdog last looked.
    lasting: AtomicUsize,
    /// A tick, and how much of the work that handed its thread over in it is unfinished.
    handovers: Mutex<(u64, usize)>,
    finished: Condvar,
}

/// Builds the runtime of a process. Its watchdog lives as long as the process.
///
/// # Errors
/// When the system gives no threads.
pub fn runtime(builder: &mut Builder, cores_count: usize) -> io::Result<Runtime> {
    let threads: &'static Threads = Box::leak(Box::new(Threads { occupied_max: cores_count, ..Threads::default() }));
    let runtime =
        builder.worker_threads(cores_count + 1).on_thread_start(move || THREADS.set(Some(threads))).build()?;
    let handle = runtime.handle().clone();
    thread::Builder::new().name("watchdog".to_owned()).spawn(move || threads.watch(&handle))?;
    Ok(runtime)
}

/// Does work that is probably short, but may take any time.
pub fn run<T>(work: impl FnOnce() -> T) -> T {
    let Some(threads) = THREADS.take() else { return work() };
    let _entered = OnDrop(|| THREADS.set(Some(threads)));
    if !threads.occupy() {
        return threads.hand_over(work);
    }
    let begun = threads.begun_in(ticks());
    begun.fetch_add(1, Relaxed);
    let _counted = OnDrop(|| {
        begun.fetch_sub(1, Relaxed);
        threads.occupied.fetch_sub(1, Relaxed);
    });
    work()
}

/// Every poll of `work` goes through [`run`].
pub fn polled<F: Future + Unpin>(mut work: F) -> impl Future<Output = F::Output> {
    poll_fn(move |context| run(|| Pin::new(&mut work).poll(context)))
}

/// A coarse clock that costs nothing to read. It stands still in a process without a [`runtime`].
pub(crate) fn ticks() -> u64 {
    TICKS.load(Relaxed)
}

/// Gives another thread a moment to take over the tasks of this one, in any runtime. It keeps them when this call returns.
pub(crate) fn step_aside() {
    let pause = || thread::sleep(Duration::from_millis(1));
    if in_place::is_active() { in_place::blocking(pause) } else { block_in_place(pause) }
}

impl Threads {
    fn begun_in(&self, tick: u64) -> &AtomicUsize {
        &self.begun[(tick % 2) as usize]
    }

    /// Counts this thread as occupied, unless it stays the last free one.
    fn occupy(&self) -> bool {
        let (mut yields, one_more) = (0..YIELDS_MAX, |count| (count < self.occupied_max).then_some(count + 1));
        while self.occupied.fetch_update(Relaxed, Relaxed, one_more).is_err() {
            if self.lasting.load(Relaxed) >= self.occupied_max || yields.next().is_none() {
                return false;
            }
            thread::yield_now();
        }
        true
    }

    fn hand_over<T>(&self, work: impl FnOnce() -> T) -> T {
        let mut handovers = self.handovers.lock();
        if handovers.0 == ticks() && handovers.1 >= HANDOVERS_MAX {
            self.finished.wait_for(&mut handovers, TICK);
        }
        let tick = ticks();
        *handovers = (tick, if handovers.0 == tick { handovers.1 + 1 } else { 1 });
        drop(handovers);
        let _counted = OnDrop(|| {
            let mut handovers = self.handovers.lock();
            if handovers.0 == tick {
                handovers.1 -= 1;
            }
            self.finished.notify_one();
        });
        block_in_place(work)
    }

    fn watch(&self, runtime: &Handle) {
        let mut earlier_count = 0;
        loop {
            thread::sleep(TICK);
            // Whatever is counted for the next tick began before the current one.
            let count = self.begun_in(ticks() + 1).load(Relaxed);
            self.lasting.store(count + std::mem::replace(&mut earlier_count, count), Relaxed);
            if count > 0 {
                drop(runtime.spawn(async {}));
            }
            TICKS.fetch_add(1, Relaxed);
        }
    }
}

struct OnDrop<F: Fn()>(F);

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use tokio::net::TcpListener;

    #[test]
    fn sockets_are_served_however_much_work_never_yields() {
        let runtime = runtime(Builder::new_multi_thread().enable_all(), 1).unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = listener.local_addr().unwrap();
        runtime.spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let mut socket = socket.into_std().unwrap();
                socket.set_nonblocking(false).unwrap();
                // It greets its client, and then holds its thread until the client leaves.
                tokio::spawn(async move { run(|| socket.write_all(b"!").and_then(|()| socket.read_exact(&mut [0]))) });
            }
        });
        let mut clients = Vec::new();
        for _ in 0..3 * HANDOVERS_MAX {
            let mut client = std::net::TcpStream::connect(address).unwrap();
            client.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
            client.read_exact(&mut [0]).unwrap();
            clients.push(client);
        }
    }
}
