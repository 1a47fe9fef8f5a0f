//! What work has cost, and who pays for it.
//!
//! A client's connection or request has an [`Account`]. It pays for the processor time of every step that runs within
//! [`Account::charge`], and whoever starts a task or a thread for it passes the account on. A data node in another process opens an
//! account for each call, and sends its balance along with the answer. The caller [`add`]s that to its own.
//!
//! Invariants
//! - Nothing is counted twice. A thread charges one account at a time, and a balance is taken only once.
//! - No clock is read before [`measure_time`] is called. A simulation never calls it, and nothing but monitoring reads a cost.

use crate::{Clock, SystemClock};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::future::poll_fn;
use std::ops::AddAssign;
use std::pin::Pin;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// A shorter step is taken to have had its core all the time. That saves two system calls for each step of a short statement.
const SHORT_STEP: Duration = Duration::from_micros(200);

/// Reads the processor time of the calling thread.
type ThreadTime = fn() -> Duration;

static CLOCKS: OnceLock<(SystemClock, ThreadTime)> = OnceLock::new();

thread_local! {
    static PAYER: RefCell<Payer> = RefCell::default();
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cost {
    /// The processor time of all threads and processes together.
    pub cpu_ns: u64,
    /// The rows that scans have looked at, in segments and in memory.
    pub rows_read: u64,
    /// The bytes that scans have asked of the file system.
    pub bytes_read: u64,
}

impl Cost {
    pub fn cpu_ms(self) -> f64 {
        self.cpu_ns as f64 / 1e6
    }

    /// `share` lies between 0 and 1.
    pub fn part(self, share: f64) -> Cost {
        let part = |all: u64| (all as f64 * share) as u64;
        Cost { cpu_ns: part(self.cpu_ns), rows_read: part(self.rows_read), bytes_read: part(self.bytes_read) }
    }
}

impl AddAssign for Cost {
    fn add_assign(&mut self, more: Cost) {
        self.cpu_ns = self.cpu_ns.saturating_add(more.cpu_ns);
        self.rows_read = self.rows_read.saturating_add(more.rows_read);
        self.bytes_read = self.bytes_read.saturating_add(more.bytes_read);
    }
}

/// The costs that nobody has taken yet. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Account(Arc<Balance>);

#[derive(Debug, Default)]
struct Balance {
    cpu_ns: AtomicU64,
    rows_read: AtomicU64,
    bytes_read: AtomicU64,
}

impl Account {
    /// The account that pays for the calling code.
    pub fn current() -> Option<Account> {
        PAYER.with_borrow(|payer| payer.account.clone())
    }

    /// Does a step of work on this thread. Another account that was paying for the thread pauses meanwhile.
    pub fn charge<T>(&self, step: impl FnOnce() -> T) -> T {
        let is_paying = PAYER.with_borrow(|payer| payer.account.as_ref().is_some_and(|it| Arc::ptr_eq(&it.0, &self.0)));
        let _outer = (!is_paying).then(|| Outer(switch_to(Some(self.clone()))));
        step()
    }

    /// Every poll of `work` goes through [`Account::charge`].
    pub fn charging<F: Future + Unpin>(self, mut work: F) -> impl Future<Output = F::Output> {
        poll_fn(move |context| self.charge(|| Pin::new(&mut work).poll(context)))
    }

    /// Empties the account. The result includes the calling thread's step so far, but no step that another thread is still in.
    pub fn take(&self) -> Cost {
        PAYER.with_borrow_mut(Payer::settle);
        let Balance { cpu_ns, rows_read, bytes_read } = &*self.0;
        let [cpu_ns, rows_read, bytes_read] = [cpu_ns, rows_read, bytes_read].map(|count| count.swap(0, Relaxed));
        Cost { cpu_ns, rows_read, bytes_read }
    }
}

/// From now on, accounts are charged processor time. `thread_time` reads that of the calling thread.
pub fn measure_time(thread_time: ThreadTime) {
    CLOCKS.get_or_init(|| (SystemClock::new(), thread_time));
}

/// Charges the current account, if there is one. It is also charged for the calling thread's step so far.
pub fn add(cost: Cost) {
    PAYER.with_borrow_mut(|payer| {
        payer.settle();
        if let Some(Account(balance)) = &payer.account {
            balance.cpu_ns.fetch_add(cost.cpu_ns, Relaxed);
            balance.rows_read.fetch_add(cost.rows_read, Relaxed);
            balance.bytes_read.fetch_add(cost.bytes_read, Relaxed);
        }
    });
}

/// The same work for another task. The current account pays for it.
pub fn passed_on<F: Future + Unpin>(mut work: F) -> impl Future<Output = F::Output> {
    let account = Account::current();
    poll_fn(move |context| charge_if(account.as_ref(), || Pin::new(&mut work).poll(context)))
}

/// As [`passed_on`], for a thread that may block.
pub fn passed_to_thread<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let account = Account::current();
    move || charge_if(account.as_ref(), work)
}

/// The output of `work`, and what it has cost. No other account pays for it.
pub async fn measured<F: Future + Unpin>(work: F) -> (F::Output, Cost) {
    let account = Account::default();
    let output = account.clone().charging(work).await;
    (output, account.take())
}

fn charge_if<T>(account: Option<&Account>, step: impl FnOnce() -> T) -> T {
    match account {
        Some(account) => account.charge(step),
        None => step(),
    }
}

/// Returns the account that has paid so far.
fn switch_to(account: Option<Account>) -> Option<Account> {
    PAYER.with_borrow_mut(|payer| {
        payer.settle();
        std::mem::replace(&mut payer.account, account)
    })
}

/// The account that pays again when a step ends, also by unwinding.
struct Outer(Option<Account>);

impl Drop for Outer {
    fn drop(&mut self) {
        switch_to(self.0.take());
    }
}

/// Who pays for a thread.
#[derive(Default)]
struct Payer {
    account: Option<Account>,
    stopwatch: Stopwatch,
}

impl Payer {
    fn settle(&mut self) {
        let Some((clock, thread_time)) = CLOCKS.get() else { return };
        match &self.account {
            Some(Account(balance)) => {
                let spent = self.stopwatch.lap(clock.elapsed(), *thread_time);
                balance.cpu_ns.fetch_add(spent.as_nanos() as u64, Relaxed);
            }
            None => self.stopwatch.start(clock.elapsed(), *thread_time),
        }
    }
}

/// Measures the processor time of a thread's steps. It reads the thread's clock at most once in each [`SHORT_STEP`].
#[derive(Default)]
struct Stopwatch {
    lap_started: Duration,
    /// When the thread's clock was last read.
    read_at: Option<Duration>,
    /// That reading, plus the short laps since.
    used: Duration,
}

impl Stopwatch {
    /// A lap begins after a time that nobody pays for.
    fn start(&mut self, now: Duration, thread_time: impl FnOnce() -> Duration) {
        self.lap_started = now;
        if self.read_at.is_none_or(|read_at| now.saturating_sub(read_at) >= SHORT_STEP) {
            (self.used, self.read_at) = (thread_time(), Some(now));
        }
    }

    /// Returns the processor time of the current lap, and begins the next.
    fn lap(&mut self, now: Duration, thread_time: impl FnOnce() -> Duration) -> Duration {
        let lap = now.saturating_sub(std::mem::replace(&mut self.lap_started, now));
        if lap < SHORT_STEP {
            self.used += lap;
            return lap;
        }
        let before = std::mem::replace(&mut self.used, thread_time());
        self.read_at = Some(now);
        self.used.saturating_sub(before).min(lap)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::in_place;
    use std::cell::Cell;

    fn rows(rows_read: u64) -> Cost {
        Cost { rows_read, ..Cost::default() }
    }

    #[test]
    fn short_steps_seldom_read_the_threads_clock_and_a_wait_is_not_charged() {
        let (us, readings_count) = (Duration::from_micros, Cell::new(0));
        let reading = |used_us: u64| {
            readings_count.set(readings_count.get() + 1);
            us(used_us)
        };
        let mut stopwatch = Stopwatch::default();
        // A busy thread alternates between 10 µs of its own and 10 µs for an account.
        for now_us in (0..2000).step_by(20) {
            stopwatch.start(us(now_us), || reading(now_us));
            assert_eq!(stopwatch.lap(us(now_us + 10), || reading(now_us + 10)), us(10));
        }
        assert_eq!(readings_count.get(), 10);
        // This step computes for 3 ms, and waits for 5 ms.
        stopwatch.start(us(2000), || reading(2000));
        assert_eq!(stopwatch.lap(us(10_000), || reading(5000)), us(3000));
    }

    #[test]
    fn one_account_pays_at_a_time_also_on_other_threads_and_after_an_unwinding() {
        let (outer, inner) = (Account::default(), Account::default());
        outer.charge(|| {
            inner.charge(|| add(rows(1)));
            assert_eq!(in_place::attempt(|| inner.charge(|| in_place::blocking(|| 0))), None);
            add(rows(10));
            std::thread::spawn(passed_to_thread(|| add(rows(100)))).join().unwrap();
        });
        add(rows(1000));
        assert_eq!([outer.take(), inner.take(), outer.take()], [rows(110), rows(1), rows(0)]);
    }
}
