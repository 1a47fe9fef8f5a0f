//! Admission control on a node: which fragment computes next. A fragment reads and joins freely for one slice of processor time,
//! however long that takes on a busy machine. One that wants more asks for one of few slots, in the order of asking. So only these
//! compete with a new fragment that has lost its `priority`, however many read everything.
//!
//! - Whoever holds a slot for longer than a slice while others wait goes to the end of the queue: one that runs for
//!   minutes does not keep out those that need a second. It is asked between visits of scans and between batches of joins;
//!   a sort or an aggregate at the end of its input is not.
//! - A slot is given back while nobody takes the fragment's rows (`park`), and its scans rest. So a slot is only ever held
//!   by work that can go on by itself, and fragments that wait for each other through a join above them cannot
//!   lock each other out.
//! - Waiting is part of the statement's time, ends with it, and has a bound.
//!
//! Those who wait keep their memory, and the `queue` limits how many there are. But a coordinator's queue does not see a node run short,
//! so the node itself limits the fragments whose rows are not taken.

use crate::priority::Usage;
use parking_lot::Mutex;
use proto::budget::Pressure;
use proto::{Clock, Error, Result, SqlState, in_place};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// What a fragment computes before it needs a slot, and how long it keeps one while others wait.
const SLICE: Duration = Duration::from_millis(100);
/// So many fragments may have a slow reader while the process is over its memory limit.
const UNREAD_MAX: usize = 32;

/// The slots of a node.
pub struct AdmissionControl {
    slots: Arc<Semaphore>,
    waiting: AtomicUsize,
    waiting_max: usize,
    /// Each fragment with a slow reader holds a clone.
    unread: Arc<()>,
    clock: Arc<dyn Clock>,
}

impl AdmissionControl {
    /// At most `waiting_max` fragments wait for one of `slots`.
    pub fn new(slots: usize, waiting_max: usize, clock: Arc<dyn Clock>) -> AdmissionControl {
        AdmissionControl {
            slots: Arc::new(Semaphore::new(slots.max(1))),
            waiting: AtomicUsize::new(0),
            waiting_max,
            unread: Arc::default(),
            clock,
        }
    }

    /// What a new fragment asks for its turns.
    pub fn admission(self: &Arc<Self>) -> Admission {
        Admission {
            admission_control: Arc::clone(self),
            state: Mutex::default(),
            queue: tokio::sync::Mutex::default(),
            resumed: Notify::new(),
        }
    }

    /// Whoever was `admitted` before is not refused in its middle.
    async fn slot(&self, admitted: bool) -> Result<OwnedSemaphorePermit> {
        const OPEN: &str = "the slots are never closed";
        if let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() {
            return Ok(slot);
        }
        let _waiting = Waiting::new(self, admitted)?;
        Ok(Arc::clone(&self.slots).acquire_owned().await.expect(OPEN))
    }
}

/// One of those who wait.
struct Waiting<'a>(&'a AtomicUsize);

impl Waiting<'_> {
    fn new(admission_control: &AdmissionControl, admitted: bool) -> Result<Waiting<'_>> {
        // First, so that it is taken back whatever comes.
        let waiting = Waiting(&admission_control.waiting);
        if admission_control.waiting.fetch_add(1, Ordering::Relaxed) < admission_control.waiting_max || admitted {
            return Ok(waiting);
        }
        let message = format!("{} queries wait for this data node already", admission_control.waiting_max);
        Err(Error::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message).hint("Try again when fewer queries run."))
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A fragment's; its scans share it. Dropping it gives its slot back.
pub struct Admission {
    admission_control: Arc<AdmissionControl>,
    state: Mutex<State>,
    /// Held by the one of its scans that waits for a slot.
    queue: tokio::sync::Mutex<()>,
    resumed: Notify,
}

#[derive(Default)]
struct State {
    /// How long its steps took, which limits those in place.
    ran: Duration,
    /// Its processor time.
    used: Duration,
    parked: bool,
    unread: Option<Arc<()>>,
    /// It had a slot.
    admitted: bool,
    /// And since when.
    slot: Option<(OwnedSemaphorePermit, Duration)>,
}

enum Next {
    Go,
    /// Nobody takes its rows.
    Rest,
    Queue,
}

impl Admission {
    /// Before a scan goes on reading, or a join goes on joining. A dropped future leaves nothing behind.
    ///
    /// # Errors
    /// `CONFIGURATION_LIMIT_EXCEEDED` when too many wait.
    pub async fn step(&self) -> Result<()> {
        // In place, the task is its caller's.
        if let Some(usage) = Usage::current().filter(|_| !in_place::is_active()) {
            self.state.lock().used = usage.used();
        }
        let has_overstayed = in_place::is_active() && self.state.lock().ran > in_place::TIME_MAX.get();
        if has_overstayed {
            // It goes on on the query threads.
            tokio::task::yield_now().await;
        }
        loop {
            let resumed = self.resumed.notified();
            match self.next() {
                Next::Go => return Ok(()),
                Next::Rest => resumed.await,
                Next::Queue => {
                    let _queue = self.queue.lock().await;
                    // Another of its scans may have waited for it.
                    if matches!(self.next(), Next::Queue) {
                        let admitted = self.state.lock().admitted;
                        let slot = self.admission_control.slot(admitted).await?;
                        self.take(slot);
                    }
                }
            }
        }
    }

    fn next(&self) -> Next {
        let mut state = self.state.lock();
        if state.parked {
            return Next::Rest;
        }
        if state.used < SLICE {
            return Next::Go;
        }
        let Some((_, since)) = &state.slot else { return Next::Queue };
        let over = self.admission_control.clock.elapsed().saturating_sub(*since) > SLICE;
        if over && self.admission_control.waiting.load(Ordering::Relaxed) > 0 {
            state.slot = None;
            return Next::Queue;
        }
        Next::Go
    }

    /// So long did a step take.
    pub fn ran(&self, took: Duration) {
        self.state.lock().ran += took;
    }

    fn take(&self, slot: OwnedSemaphorePermit) {
        let mut state = self.state.lock();
        state.admitted = true;
        if !state.parked {
            state.slot = Some((slot, self.admission_control.clock.elapsed()));
        }
    }

    /// Counts the fragment as one with a slow reader, until it ends.
    ///
    /// # Errors
    /// `53200` if there is no memory for another.
    pub fn count_as_unread(&self, pressure: impl FnOnce() -> Pressure) -> Result<()> {
        let (mut state, unread) = (self.state.lock(), &self.admission_control.unread);
        if state.unread.is_none() && Arc::strong_count(unread) > UNREAD_MAX && pressure() == Pressure::Critical {
            return Err(crate::unread::too_many());
        }
        state.unread = Some(Arc::clone(unread));
        Ok(())
    }

    /// Its rows are not taken: it has nothing to do until `resume`.
    pub fn park(&self) {
        let mut state = self.state.lock();
        state.parked = true;
        state.slot = None;
    }

    /// Waits for something that needs no processor, such as the bucket. The next `step` asks for a slot again.
    pub async fn without_slot(&self, mut event: impl Future<Output = ()> + Unpin) {
        loop {
            // Another of its scans may have taken a slot and ended since.
            self.state.lock().slot = None;
            if tokio::time::timeout(SLICE, &mut event).await.is_ok() {
                return;
            }
        }
    }

    pub fn resume(&self) {
        self.state.lock().parked = false;
        self.resumed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use proto::ManualClock;

    fn admission_control(slots: usize, waiting_max: usize) -> (Arc<AdmissionControl>, Arc<ManualClock>) {
        let clock = Arc::new(ManualClock::default());
        (Arc::new(AdmissionControl::new(slots, waiting_max, clock.clone())), clock)
    }

    /// A fragment that has read enough to need a slot.
    async fn long(admission_control: &Arc<AdmissionControl>) -> Admission {
        let admission = admission_control.admission();
        admission.step().await.unwrap();
        admission.state.lock().used = SLICE;
        admission
    }

    #[tokio::test]
    async fn a_fragment_that_was_only_kept_from_the_processor_needs_no_slot() {
        let (admission_control, _) = admission_control(1, 10);
        let (holder, delayed) = (long(&admission_control).await, admission_control.admission());
        holder.step().await.unwrap();
        delayed.ran(10 * SLICE);
        assert!(delayed.step().now_or_never().is_some());
    }

    #[tokio::test]
    async fn a_fragment_that_keeps_computing_comes_to_need_a_slot() {
        let (admission_control, _) = admission_control(1, 0);
        let (holder, busy) = (long(&admission_control).await, admission_control.admission());
        holder.step().await.unwrap();
        let workers = crate::Workers::new(1, 1, |_| ()).unwrap();
        let mut task = workers.start(async move {
            while busy.step().await.is_ok() {
                tokio::task::yield_now().await;
            }
            assert!(Usage::current().unwrap().used() >= SLICE);
        });
        assert!(task.cut_off().await.is_none());
    }

    #[tokio::test]
    async fn short_fragments_pass_and_long_ones_come_in_the_order_of_asking() {
        let (admission_control, _) = admission_control(1, 10);
        let (first, second, third) =
            (long(&admission_control).await, long(&admission_control).await, long(&admission_control).await);
        first.step().await.unwrap();
        let (mut second_goes, mut third_goes) = (second.step().boxed(), third.step().boxed());
        assert!((&mut second_goes).now_or_never().is_none());
        assert!((&mut third_goes).now_or_never().is_none());
        assert!(admission_control.admission().step().now_or_never().is_some(), "a new one reads at once");
        drop(first);
        assert!((&mut third_goes).now_or_never().is_none());
        assert!((&mut second_goes).now_or_never().is_some());
        drop(second_goes);
        drop(second);
        assert!(third_goes.now_or_never().is_some());
    }

    #[tokio::test]
    async fn a_slice_ends_only_for_others_and_the_queue_has_a_bound() {
        let (admission_control, clock) = admission_control(1, 1);
        let (first, second, third) =
            (long(&admission_control).await, long(&admission_control).await, long(&admission_control).await);
        first.step().await.unwrap();
        clock.set_elapsed_secs(1);
        assert!(first.step().now_or_never().is_some(), "nobody waits");
        let mut second_goes = second.step().boxed();
        assert!((&mut second_goes).now_or_never().is_none());
        let refused = third.step().now_or_never().unwrap().unwrap_err();
        assert_eq!(refused.code, SqlState::CONFIGURATION_LIMIT_EXCEEDED);
        let mut first_goes = first.step().boxed();
        assert!((&mut first_goes).now_or_never().is_none());
        assert!((&mut second_goes).now_or_never().is_some());
        drop(second_goes);
        drop(second);
        assert!(first_goes.now_or_never().is_some());
    }

    /// The danger: two halves of a join, of which one waits for a slot and the other holds it until that one was read.
    #[tokio::test]
    async fn who_is_not_read_holds_no_slot() {
        let (admission_control, _) = admission_control(1, 10);
        let (unread, other) = (long(&admission_control).await, long(&admission_control).await);
        unread.step().await.unwrap();
        unread.park();
        assert!(other.step().now_or_never().is_some());
        let mut goes = unread.step().boxed();
        assert!((&mut goes).now_or_never().is_none());
        unread.resume();
        assert!((&mut goes).now_or_never().is_none(), "the other holds it");
        // Parked while it waits: a slot that comes then is for somebody else.
        unread.park();
        drop(other);
        assert!((&mut goes).now_or_never().is_none());
        assert!(long(&admission_control).await.step().now_or_never().is_some());
        unread.resume();
        assert!(goes.now_or_never().is_some());
    }

    #[tokio::test]
    async fn a_fragment_that_waits_for_the_bucket_holds_no_slot() {
        let (admission_control, _) = admission_control(1, 10);
        let (cold, other) = (long(&admission_control).await, long(&admission_control).await);
        cold.step().await.unwrap();
        assert!(other.step().now_or_never().is_none());
        assert!(cold.without_slot(std::future::pending()).now_or_never().is_none());
        assert!(other.step().now_or_never().is_some());
    }

    #[test]
    fn without_memory_only_further_unread_fragments_are_refused() {
        let (admission_control, _) = admission_control(1, 1);
        let mut unread = (0..UNREAD_MAX).map(|_| admission_control.admission()).collect::<Vec<_>>();
        for admission in unread.iter().chain(&unread) {
            admission.count_as_unread(|| Pressure::Critical).unwrap();
        }
        let another = |pressure| admission_control.admission().count_as_unread(|| pressure);
        assert_eq!(another(Pressure::Critical).unwrap_err().code, SqlState::OUT_OF_MEMORY);
        another(Pressure::High).unwrap();
        unread.pop();
        another(Pressure::Critical).unwrap();
    }

    #[tokio::test]
    async fn who_goes_away_leaves_the_queue() {
        let (admission_control, _) = admission_control(1, 1);
        let (first, second, third) =
            (long(&admission_control).await, long(&admission_control).await, long(&admission_control).await);
        first.step().await.unwrap();
        assert!(second.step().now_or_never().is_none());
        let mut third_goes = third.step().boxed();
        assert!((&mut third_goes).now_or_never().is_none());
        drop(first);
        assert!(third_goes.now_or_never().is_some());
    }
}
