//! Runs the tasks of all hosts in one thread. The seed picks among the tasks that are ready, and time jumps to the next
//! timer when none is. A task belongs to the host that spawned it, and is paused and killed with it.

use cluster::runtime::{SCHEDULER, Scheduler};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use proto::{Clock, Rng};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

/// More polls than this at one instant are a busy loop.
const POLLS_MAX: u32 = 100_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Host {
    Server(usize),
    Node(usize),
    /// The network and the test itself.
    Outside,
}

/// Sorted, so that the order in which tasks were woken has no effect.
type Ready = Arc<Mutex<BTreeSet<TaskId>>>;
type TaskId = (Host, u64);

struct Executor {
    now: Duration,
    dice: SmallRng,
    last_id: u64,
    current: TaskId,
    tasks: BTreeMap<TaskId, (BoxFuture<'static, ()>, Waker)>,
    ready: Ready,
    timers: BTreeMap<(Duration, u64), Waker>,
    paused: BTreeSet<Host>,
    /// The task of each host that waits in `until`.
    observers: BTreeMap<Host, TaskId>,
}

thread_local! {
    static EXECUTOR: RefCell<Executor> = RefCell::new(Executor::new(0));
}

/// # Errors
/// The text of the first panic in any task.
pub fn run(seed: u64, main: impl Future<Output = ()> + Send + 'static) -> Result<(), String> {
    EXECUTOR.set(Executor::new(seed));
    SCHEDULER.set(Some(Scheduler { sleep: |duration| sleep(duration).boxed(), spawn: |work| spawn(host(), work) }));
    spawn(Host::Outside, main);
    // Tokio only passes on the outputs of tasks. It has no timers here, so code that asks it for one panics.
    let runtime = tokio::runtime::Builder::new_current_thread().event_interval(u32::MAX).build().unwrap();
    let ended = runtime.block_on(tokio::task::unconstrained(async {
        let ended = AssertUnwindSafe(poll_until_end_of((Host::Outside, 1))).catch_unwind().await;
        drop_tasks(|_| true);
        ended
    }));
    ended.map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        format!("at {:.3?}: {}", now(), text.unwrap_or("a panic without a message"))
    })
}

async fn poll_until_end_of(main: TaskId) {
    let mut polls = 0;
    loop {
        let mut next = EXECUTOR.with_borrow_mut(Executor::pick);
        if next.is_none() {
            tokio::task::yield_now().await;
            next = EXECUTOR.with_borrow_mut(Executor::pick);
        }
        let Some(id) = next else {
            EXECUTOR.with_borrow_mut(Executor::advance).wake();
            polls = 0;
            continue;
        };
        polls += 1;
        assert!(polls < POLLS_MAX, "{:?} is in a busy loop", id.0);
        let Some((mut work, waker)) = EXECUTOR.with_borrow_mut(|it| it.tasks.remove(&id)) else { continue };
        if work.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            EXECUTOR.with_borrow_mut(|it| it.tasks.insert(id, (work, waker)));
        } else if id == main {
            return;
        }
    }
}

impl Executor {
    fn new(seed: u64) -> Executor {
        Executor {
            now: Duration::ZERO,
            dice: SmallRng::seed_from_u64(seed),
            last_id: 0,
            current: (Host::Outside, 0),
            tasks: BTreeMap::new(),
            ready: Ready::default(),
            timers: BTreeMap::new(),
            paused: BTreeSet::new(),
            observers: BTreeMap::new(),
        }
    }

    fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    fn pick(&mut self) -> Option<TaskId> {
        let mut ready = self.ready.lock();
        let runnable = ready.iter().copied().filter(|id| !self.paused.contains(&id.0)).collect::<Vec<_>>();
        if runnable.is_empty() {
            return None;
        }
        self.current = runnable[self.dice.random_range(0..runnable.len())];
        ready.extend(self.observers.remove(&self.current.0));
        ready.remove(&self.current);
        Some(self.current)
    }

    fn advance(&mut self) -> Waker {
        let ((deadline, _), waker) = self.timers.pop_first().expect("some task waits for a timer");
        self.now = deadline;
        waker
    }
}

struct TaskWaker(TaskId, Ready);

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.1.lock().insert(self.0);
    }
}

pub fn spawn(host: Host, work: impl Future<Output = ()> + Send + 'static) {
    EXECUTOR.with_borrow_mut(|it| {
        let id = (host, it.new_id());
        it.tasks.insert(id, (work.boxed(), Waker::from(Arc::new(TaskWaker(id, Arc::clone(&it.ready))))));
        it.ready.lock().insert(id);
    });
}

/// The host of the running task.
pub fn host() -> Host {
    EXECUTOR.with_borrow(|it| it.current.0)
}

pub fn set_paused(host: Host, is_paused: bool) {
    EXECUTOR.with_borrow_mut(|it| if is_paused { it.paused.insert(host) } else { it.paused.remove(&host) });
}

pub fn kill(host: Host) {
    drop_tasks(|other| other == host);
    set_paused(host, false);
}

/// A task that is dropped may spawn another, which must not run either.
fn drop_tasks(is_chosen: impl Fn(Host) -> bool) {
    let caller = EXECUTOR.with_borrow(|it| it.current);
    let take = |it: &mut Executor| {
        it.current = *it.tasks.keys().find(|id| is_chosen(id.0))?;
        it.tasks.remove(&it.current)
    };
    while EXECUTOR.with_borrow_mut(take).is_some() {}
    EXECUTOR.with_borrow_mut(|it| it.current = caller);
}

/// Checks the condition whenever another task of this host has run. Only one task of a host may use it.
pub async fn until(condition: impl Fn() -> bool) {
    let check = move |_: &mut Context<'_>| {
        if condition() {
            return Poll::Ready(());
        }
        EXECUTOR.with_borrow_mut(|it| it.observers.insert(it.current.0, it.current));
        Poll::Pending
    };
    std::future::poll_fn(check).await;
}

pub fn now() -> Duration {
    EXECUTOR.with_borrow(|it| it.now)
}

/// Its deadline, and a number of its own.
pub struct Timer((Duration, u64));

pub fn sleep(duration: Duration) -> Timer {
    EXECUTOR.with_borrow_mut(|it| Timer((it.now.saturating_add(duration), it.new_id())))
}

pub fn sleep_ms(range: Range<u64>) -> Timer {
    sleep(Duration::from_micros(between(range.start * 1000..range.end * 1000)))
}

impl Future for Timer {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if now() >= self.0.0 {
            return Poll::Ready(());
        }
        EXECUTOR.with_borrow_mut(|it| it.timers.insert(self.0, context.waker().clone()));
        Poll::Pending
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        EXECUTOR.with_borrow_mut(|it| it.timers.remove(&self.0));
    }
}

pub fn between(range: Range<u64>) -> u64 {
    EXECUTOR.with_borrow_mut(|it| it.dice.random_range(range))
}

pub fn percent(chance: u64) -> bool {
    between(0..100) < chance
}

pub fn one_of<T: Copy>(choices: &[T]) -> T {
    choices[between(0..choices.len() as u64) as usize]
}

/// The time and the random numbers of the run, for the product's code.
pub struct Simulated;

impl Clock for Simulated {
    fn now_us(&self) -> i64 {
        cluster::txn::testing::NEW_YEAR_US + now().as_micros() as i64
    }

    fn elapsed(&self) -> Duration {
        now()
    }
}

impl Rng for Simulated {
    fn next_u64(&self) -> u64 {
        between(1..u64::MAX)
    }
}
