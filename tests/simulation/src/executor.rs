//! Runs the tasks of all hosts in one thread. The seed picks among the tasks that are ready, and time jumps to the next
//! timer when none is. A task belongs to the host that spawned it, and is paused and killed with it.
//!
//! A task that blocks its thread runs the others from within its own poll. If one of those blocks too, the first goes on only
//! after it, as if its thread had been descheduled.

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
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::{Arc, Once};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// More polls than this at one instant are a busy loop.
const POLLS_MAX: u32 = 100_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Host {
    Server(usize),
    Node(usize),
    /// The network and the test itself.
    Outside,
}

impl Host {
    pub fn of_machine(index: usize) -> [Host; 2] {
        [Host::Node(index), Host::Server(index)]
    }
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
    /// The tasks of each host that wait in `until`.
    observers: BTreeMap<Host, BTreeSet<TaskId>>,
    /// All that have ever done so.
    observing: BTreeSet<TaskId>,
    /// The tasks that are within `block_on`, outermost first, and whether each has been killed.
    blocked: Vec<(TaskId, bool)>,
    /// Since time last advanced.
    polls_count: u32,
    clock_errors_us: BTreeMap<Host, i64>,
}

/// Unwinds a task that was killed while it blocked. It has the last id that was given before.
struct Killed(u64);

thread_local! {
    static EXECUTOR: RefCell<Executor> = RefCell::new(Executor::new(0));
    /// Tokio only passes on the outputs of tasks. It has no timers here, so code that asks it for one panics.
    static TOKIO: RefCell<Option<Runtime>> = const { RefCell::new(None) };
    static FIRST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// # Errors
/// The text of the first panic in any task, even if the product has caught it.
pub fn run<T: Send + 'static>(seed: u64, main: impl Future<Output = T> + Send + 'static) -> Result<T, String> {
    record_panics();
    EXECUTOR.set(Executor::new(seed));
    SCHEDULER.set(Some(Scheduler {
        sleep: |duration| sleep(duration).boxed(),
        spawn: |work| spawn(host(), work),
        block_on,
    }));
    let runtime = Builder::new_current_thread().event_interval(u32::MAX).build().unwrap();
    let handle = runtime.handle().clone();
    let entered = handle.enter();
    TOKIO.set(Some(runtime));
    let (main, output) = main.remote_handle();
    spawn(Host::Outside, main);
    let ended = catch_unwind(AssertUnwindSafe(|| cluster::runtime::block_on(output)));
    let ended = FIRST_PANIC.take().map_or(ended.map_err(|_| "a panic without a message".to_owned()), Err);
    drop_tasks(|_| true);
    drop((entered, TOKIO.take()));
    ended.map_err(|text| format!("at {:.3?}: {text}", now()))
}

/// Keeps the text of this thread's next panic in `FIRST_PANIC`.
fn record_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            FIRST_PANIC.set(FIRST_PANIC.take().or_else(|| panic.payload_as_str().map(str::to_owned)));
            print(panic);
        }));
    });
    FIRST_PANIC.set(None);
}

fn block_on(mut work: Pin<&mut dyn Future<Output = ()>>) {
    let (own, waker) = EXECUTOR.with_borrow_mut(|it| {
        it.blocked.push((it.current, false));
        (it.current, it.waker(it.current))
    });
    while work.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
        std::iter::repeat_with(next_task).take_while(|id| *id != own).for_each(poll);
        if let Some(last_id) =
            EXECUTOR.with_borrow_mut(|it| it.blocked.pop_if(|(_, is_killed)| *is_killed).map(|_| it.last_id))
        {
            resume_unwind(Box::new(Killed(last_id)));
        }
    }
    EXECUTOR.with_borrow_mut(|it| it.blocked.pop());
    // It may have been woken for something else meanwhile.
    waker.wake();
}

fn next_task() -> TaskId {
    let pick = || EXECUTOR.with_borrow_mut(Executor::pick);
    let pick_after_tokio = || {
        TOKIO.with_borrow(|runtime| runtime.as_ref().unwrap().block_on(tokio::task::yield_now()));
        pick()
    };
    loop {
        match pick().or_else(pick_after_tokio) {
            Some(id) => return id,
            None => EXECUTOR.with_borrow_mut(Executor::advance).wake(),
        }
    }
}

fn poll(id: TaskId) {
    let Some((mut work, waker)) = EXECUTOR.with_borrow_mut(|it| it.tasks.remove(&id)) else { return };
    match catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(&mut Context::from_waker(&waker)))) {
        Ok(Poll::Pending) => drop(EXECUTOR.with_borrow_mut(|it| it.tasks.insert(id, (work, waker)))),
        Ok(Poll::Ready(())) => {}
        Err(panic) => {
            let Killed(last_id) = *panic.downcast().unwrap_or_else(|other| resume_unwind(other));
            drop(work);
            drop_tasks(|(_, number)| number > last_id);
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
            observing: BTreeSet::new(),
            blocked: Vec::new(),
            polls_count: 0,
            clock_errors_us: BTreeMap::new(),
        }
    }

    fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    fn waker(&self, id: TaskId) -> Waker {
        Waker::from(Arc::new(TaskWaker(id, Arc::clone(&self.ready))))
    }

    fn pick(&mut self) -> Option<TaskId> {
        let mut ready = self.ready.lock();
        let is_buried = |id: &TaskId| self.blocked.iter().rev().skip(1).any(|(outer, _)| outer == id);
        let runnable =
            ready.iter().copied().filter(|id| !self.paused.contains(&id.0) && !is_buried(id)).collect::<Vec<_>>();
        if runnable.is_empty() {
            return None;
        }
        self.current = runnable[self.dice.random_range(0..runnable.len())];
        // Observers do not wake each other, or they would never rest.
        if !self.observing.contains(&self.current) {
            ready.extend(self.observers.remove(&self.current.0).unwrap_or_default());
        }
        ready.remove(&self.current);
        self.polls_count += 1;
        assert!(self.polls_count < POLLS_MAX, "{:?} is in a busy loop", self.current.0);
        Some(self.current)
    }

    fn advance(&mut self) -> Waker {
        let ((deadline, _), waker) = self.timers.pop_first().expect("some task waits for a timer");
        (self.now, self.polls_count) = (deadline, 0);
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
        it.tasks.insert(id, (work.boxed(), it.waker(id)));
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
    drop_tasks(|(other, _)| other == host);
    EXECUTOR.with_borrow_mut(|it| {
        for (id, is_killed) in it.blocked.iter_mut().filter(|(id, _)| id.0 == host) {
            *is_killed = true;
            it.ready.lock().insert(*id);
        }
    });
    set_paused(host, false);
}

/// A task that is dropped may spawn another, which must not run either.
fn drop_tasks(is_chosen: impl Fn(TaskId) -> bool) {
    let caller = EXECUTOR.with_borrow(|it| it.current);
    let take = |it: &mut Executor| {
        it.current = *it.tasks.keys().find(|id| is_chosen(**id))?;
        it.tasks.remove(&it.current)
    };
    while EXECUTOR.with_borrow_mut(take).is_some() {}
    EXECUTOR.with_borrow_mut(|it| it.current = caller);
}

/// Checks the condition whenever another task of this host has run.
pub async fn until(condition: impl Fn() -> bool) {
    let check = move |_: &mut Context<'_>| {
        if condition() {
            return Poll::Ready(());
        }
        EXECUTOR.with_borrow_mut(|it| {
            it.observers.entry(it.current.0).or_default().insert(it.current);
            it.observing.insert(it.current);
        });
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

pub fn one_of<T: Clone>(choices: &[T]) -> T {
    choices[between(0..choices.len() as u64) as usize].clone()
}

/// What a correct wall clock shows at this moment.
pub fn true_time_us(moment: Duration) -> i64 {
    cluster::testing::NEW_YEAR_US + moment.as_micros() as i64
}

pub fn set_clock_error(host: Host, error_us: i64) {
    EXECUTOR.with_borrow_mut(|it| it.clock_errors_us.insert(host, error_us));
}

/// The clocks and the random numbers of a host, for the product's code.
pub struct Simulated(pub Host);

impl Clock for Simulated {
    fn now_us(&self) -> i64 {
        EXECUTOR.with_borrow(|it| true_time_us(it.now) + it.clock_errors_us.get(&self.0).unwrap_or(&0))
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
