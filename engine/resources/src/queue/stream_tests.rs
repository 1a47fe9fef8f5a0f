//! Streams go through the queue in a random order of polls, pauses, cancellations and changes of pressure.

use super::core::WHOLE;
use super::*;
use arrow::array::{ArrayRef, AsArray, UInt32Array};
use arrow::datatypes::UInt32Type;
use dice::{Dice, seeds};
use futures::FutureExt;
use std::cell::Cell;
use std::task::Poll;

thread_local! {
    static NOW: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    static PRESSURE: Cell<Pressure> = const { Cell::new(Pressure::Low) };
    static RESTARTS_COUNT: Cell<u32> = const { Cell::new(0) };
}

struct SimulatedClock;

impl Clock for SimulatedClock {
    fn now_us(&self) -> i64 {
        0
    }

    fn elapsed(&self) -> Duration {
        NOW.get()
    }
}

/// Yields batches that hold their own numbers, one for every second poll.
#[derive(Clone)]
struct Counting {
    profile: Profile,
    meter: Arc<Meter>,
    batches_count: u32,
    batch_rows: usize,
    memory: u32,
    /// The numbers of these polls. Only its first run fails.
    grows_at: u32,
    fails_at: Option<u32>,
}

impl Counting {
    fn rows(&self) -> Rows {
        let (query, mut polls_count) = (self.clone(), 0);
        let rows = stream::poll_fn(move |_| {
            polls_count += 1;
            if polls_count == query.grows_at {
                query.meter.note(MemoryShare(query.memory));
            }
            if query.fails_at == Some(polls_count) {
                return Poll::Ready(Some(Err(Error::new(SqlState::OUT_OF_MEMORY, "refused"))));
            }
            if polls_count % 2 == 1 {
                return Poll::Pending;
            }
            let numbers: ArrayRef = Arc::new(UInt32Array::from(vec![polls_count / 2; query.batch_rows]));
            let batch = RecordBatch::try_from_iter([("n", numbers)]).unwrap();
            Poll::Ready((polls_count / 2 <= query.batches_count).then_some(Ok(batch)))
        });
        rows.boxed()
    }
}

impl Query for Counting {
    fn profile(&self) -> Profile {
        self.profile
    }

    async fn restart(&mut self) -> Result<Rows> {
        assert!(self.profile.is_repeatable);
        RESTARTS_COUNT.set(RESTARTS_COUNT.get() + 1);
        self.fails_at = None;
        Ok(self.rows())
    }
}

#[test]
fn a_reader_gets_each_row_once_and_effects_are_not_repeated() {
    // Nothing drives it, so no timer fires.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let _entered = runtime.enter();
    for dice in seeds(30).map(Dice::new) {
        let (core, clock) = (Mutex::new(Core::new(4, || PRESSURE.get())), Arc::new(SimulatedClock));
        let queue = Arc::new(Queue { core, pool_bytes: 1 << 20, clock });
        let readers = (0..30).map(|_| {
            let query = Counting {
                profile: Profile { shape: dice.below(5), values: dice.below(2), is_repeatable: dice.below(4) > 0 },
                meter: queue.meter(),
                batches_count: dice.below(8),
                batch_rows: if dice.below(8) == 0 { 100_000 } else { 1 },
                memory: WHOLE >> dice.below(14),
                grows_at: dice.below(8),
                fails_at: (dice.below(5) == 0).then(|| dice.below(6)),
            };
            (queue.admit(query.clone(), query.rows(), &query.meter, dice.below(5) == 0), query, 0)
        });
        let mut readers = readers.collect::<Vec<_>>();
        for step in 0.. {
            assert!(step < 10_000, "a query never ends");
            if readers.is_empty() {
                break;
            }
            NOW.set(NOW.get() + Duration::from_millis(if dice.below(100) == 0 { 5000 } else { 5 }));
            if step % 50 == 0 {
                PRESSURE.set(dice.pick(&[Pressure::Low, Pressure::High, Pressure::Critical]));
            }
            queue.core.lock().schedule(NOW.get());
            let at = dice.below(readers.len());
            let (rows, query, read_count) = &mut readers[at];
            match rows.next().now_or_never() {
                None if dice.below(200) > 0 => continue,
                None => {}
                Some(Some(Ok(batch))) => {
                    *read_count += 1;
                    assert_eq!(batch.column(0).as_primitive::<UInt32Type>().value(0), *read_count);
                    continue;
                }
                Some(Some(Err(error))) => assert!(query.fails_at.is_some() || query.batch_rows > 1, "{error}"),
                Some(None) => assert_eq!(*read_count, query.batches_count),
            }
            drop(readers.swap_remove(at));
        }
        assert_eq!(queue.core.lock().entries_count(), 0);
    }
    assert!(RESTARTS_COUNT.get() > 0);
}
