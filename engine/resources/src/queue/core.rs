//! The rules of the queue, as a state machine without a clock. Amounts of memory are the numbers of a `MemoryShare`.

use super::Profile;
use proto::MemoryShare;
use proto::budget::Pressure;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

pub(super) const WHOLE: u32 = MemoryShare::WHOLE.0;
/// What a large query is assumed to need until one of its shape has finished.
const GUESS: u32 = WHOLE / 2;
/// So many trials of repeatable queries run at a time, and as many of others.
pub(super) const TRIALS_MAX: usize = 2;
/// After this time, a trial ends if another query wants one. It lasts longer if the other came earlier, or is less likely to be short.
pub(super) const TRIAL_TIME: Duration = Duration::from_millis(200);
const LONG_TRIAL_TIME: Duration = Duration::from_secs(2);
/// The rows that a query holds back.
pub(super) const HELD_BYTES_MAX: usize = 1 << 20;
/// A query is idle if its reader has not asked for so long. The reader of a large query or result may take longer.
pub(super) const IDLE_AFTER: Duration = Duration::from_millis(250);
pub(super) const LARGE_IDLE_AFTER: Duration = Duration::from_secs(1);
/// See [`Load::admits`].
pub(super) const PATIENCE: Duration = Duration::from_secs(5);
/// A query that has run for longer spills rather than losing its work.
const REQUEUED_AGE_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Stage {
    #[default]
    Waiting,
    /// It runs ahead of its turn in case it is short, and keeps its position.
    Trial,
    Running,
}

/// Whether a trial would finish a query.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Outlook {
    Hopeless,
    /// Another of its shape was not short.
    Doubtful,
    #[default]
    Open,
}

/// What a query tells whenever its reader asks for rows.
#[derive(Clone, Copy, Default)]
pub(super) struct Progress {
    /// Known at the latest when the query waits or is large.
    pub profile: Option<Profile>,
    pub peak: u32,
    pub result_bytes: usize,
    /// The reader has got rows, or their end.
    pub has_answered: bool,
    pub is_out_of_memory: bool,
}

#[derive(Default)]
struct Entry {
    stage: Stage,
    progress: Progress,
    /// The memory that it waits for, or was admitted with. Zero unless it is expected to be large.
    need: u32,
    outlook: Outlook,
    /// It began without asking, because it was expected to be small.
    has_bypassed: bool,
    /// Its reader may turn to something else before the first row.
    may_pause: bool,
    began: Duration,
    idle_from: Duration,
    wake: Arc<Notify>,
}

pub(super) struct Core {
    places: u32,
    pressure: fn() -> Pressure,
    /// In the order of arrival.
    entries: BTreeMap<u64, Entry>,
    last_id: u64,
}

impl Core {
    pub fn new(places: u32, pressure: fn() -> Pressure) -> Core {
        Core { places, pressure, entries: BTreeMap::new(), last_id: 0 }
    }

    /// If so, a new query begins whatever its profile is.
    pub fn is_calm(&self) -> bool {
        self.entries.len() < self.places as usize
            && self.entries.values().all(|entry| entry.stage == Stage::Running && entry.memory() == 0)
            && (self.pressure)() == Pressure::Low
    }

    /// Whether memory is short, and many queries keep theirs because nobody reads their rows. Waiting for them is of no use.
    pub fn has_too_many_unread(&self, now: Duration) -> bool {
        let patience = match (self.pressure)() {
            Pressure::Low => return false,
            Pressure::High => PATIENCE / 2,
            Pressure::Critical => Duration::ZERO,
        };
        let is_unread = |entry: &&Entry| entry.progress.has_answered && now >= entry.idle_from + patience;
        self.entries.values().filter(is_unread).count() >= self.places as usize
    }

    pub fn entries_count(&self) -> usize {
        self.entries.len()
    }

    /// Adds a query that runs.
    pub fn begin(&mut self, has_bypassed: bool, wake: Arc<Notify>, now: Duration) -> u64 {
        let (stage, idle_from) = (Stage::Running, now + PATIENCE);
        self.add(Entry { stage, has_bypassed, began: now, idle_from, wake, ..Entry::default() })
    }

    /// Adds a query that waits. `wake` is notified when its stage changes.
    pub fn enqueue(&mut self, profile: Profile, wake: Arc<Notify>) -> u64 {
        let progress = Progress { profile: Some(profile), ..Progress::default() };
        let mut entry = Entry { progress, wake, ..Entry::default() };
        for other in self.entries.values() {
            let is_twin = other.progress.profile == Some(profile) && other.progress.peak > 0;
            if is_twin || (other.stage == Stage::Waiting && other.outlook == Outlook::Hopeless) {
                entry.expect_like(other.progress.profile, other.need.max(other.progress.peak));
            }
        }
        self.add(entry)
    }

    fn add(&mut self, entry: Entry) -> u64 {
        self.last_id += 1;
        self.entries.insert(self.last_id, entry);
        self.last_id
    }

    pub fn expect_pauses(&mut self, id: u64, now: Duration) {
        let entry = self.entry(id);
        entry.may_pause = true;
        entry.note_polled(now);
    }

    pub fn stage(&self, id: u64) -> Stage {
        self.entries[&id].stage
    }

    /// Returns whether the query was put back into the queue. It must then drop its work, and call `schedule`.
    pub fn report(&mut self, id: u64, progress: Progress, now: Duration) -> bool {
        let entry = self.entry(id);
        entry.progress = Progress { peak: entry.progress.peak.max(progress.peak), ..progress };
        entry.note_polled(now);
        if progress.has_answered || !self.should_yield(id, now) {
            return false;
        }
        let peak = if progress.is_out_of_memory { WHOLE } else { progress.peak };
        let need = if peak == 0 { 0 } else { (2 * peak).clamp(GUESS, WHOLE) };
        self.waiting().for_each(|other| other.expect_like(progress.profile, need));
        let entry = self.entry(id);
        if !entry.is_repeatable() {
            return false;
        }
        (entry.stage, entry.outlook, entry.progress.peak) = (Stage::Waiting, Outlook::Hopeless, peak);
        entry.need = if entry.need < peak { need } else { entry.need };
        true
    }

    fn should_yield(&self, id: u64, now: Duration) -> bool {
        let entry = &self.entries[&id];
        let (Progress { peak, result_bytes, .. }, age) = (entry.progress, now.saturating_sub(entry.began));
        if entry.progress.is_out_of_memory {
            let is_rival = |other: &Entry| other.is_active(now) || other.progress.peak > 0;
            return entry.need < WHOLE && self.entries.iter().any(|(at, other)| *at != id && is_rival(other));
        }
        if entry.stage == Stage::Trial {
            let displaces = |(at, other): (&u64, &Entry)| {
                other.wants_trial(entry.is_repeatable())
                    && ((other.outlook, *at) > (entry.outlook, id) || age > LONG_TRIAL_TIME)
            };
            let is_wanted = || self.entries.iter().any(displaces);
            return peak > 0 || result_bytes > HELD_BYTES_MAX || (age > TRIAL_TIME && is_wanted());
        }
        // Its need at least doubles each time, which bounds how often it runs.
        if peak <= 2 * entry.need || age > REQUEUED_AGE_MAX {
            return false;
        }
        let older = || self.entries.range(..id);
        older().any(|(_, other)| other.stage != Stage::Running && other.need > 0)
            || !self.memory_load(older(), id, now).admits(self.weight(peak), now)
    }

    pub fn leave(&mut self, id: u64, now: Duration) {
        let Progress { profile, peak, has_answered, .. } = self.entry(id).progress;
        self.entries.remove(&id);
        if has_answered && peak > 0 {
            for other in self.waiting().filter(|other| other.need > 0 && other.has_shape_of(profile)) {
                other.need = (peak + peak / 4).clamp(other.progress.peak, WHOLE);
            }
        }
        self.schedule(now);
    }

    /// Starts the queries whose turn has come, and then trials.
    pub fn schedule(&mut self, now: Duration) {
        let mut places = Load { amount: 0, capacity: self.places, newest: None };
        let mut queued = Vec::new();
        for (id, entry) in &self.entries {
            match entry.stage {
                Stage::Running if entry.is_active(now) => places.add(1, (!entry.has_bypassed).then_some(entry.began)),
                Stage::Running => {}
                Stage::Waiting | Stage::Trial => queued.push((*id, entry.need)),
            }
        }
        if queued.is_empty() {
            return;
        }
        if (self.pressure)() > Pressure::Low {
            // No place is free, and idle queries count too.
            let running = self.entries.values().filter(|entry| entry.stage == Stage::Running && !entry.has_bypassed);
            (places.amount, places.newest) = (places.amount.max(self.places), running.map(|entry| entry.began).max());
        }
        let mut has_memory = true;
        for (id, need) in queued {
            if !places.admits(1, now) {
                break;
            }
            if need > 0 && has_memory {
                has_memory = self.memory_load(self.entries.iter(), id, now).admits(self.weight(need), now);
            }
            if need == 0 || has_memory {
                self.entry(id).start(Stage::Running, now);
                places.add(1, Some(now));
            }
        }
        // A trial that cannot be repeated lasts as long as its query, and must not hold up the others.
        for is_repeatable in [true, false] {
            let trials = self.entries.values().filter(|entry| entry.stage == Stage::Trial && entry.is_active(now));
            for _ in trials.filter(|entry| entry.is_repeatable() == is_repeatable).count()..TRIALS_MAX {
                // Among equals this is the newest, so that a short query does not wait for the trials of a whole burst.
                let candidates = self.entries.values_mut().filter(|entry| entry.wants_trial(is_repeatable));
                let Some(entry) = candidates.max_by_key(|entry| entry.outlook) else { break };
                entry.start(Stage::Trial, now);
            }
        }
    }

    /// The memory of these queries, as it stands in the way of query `id`.
    fn memory_load<'a>(&self, entries: impl Iterator<Item = (&'a u64, &'a Entry)>, id: u64, now: Duration) -> Load {
        let mut load = Load { amount: 0, capacity: WHOLE, newest: None };
        for (at, entry) in entries.filter(|(at, entry)| **at != id && entry.is_active(now) && entry.memory() > 0) {
            let is_in_turn = *at < id || (entry.stage == Stage::Running && entry.need > 0);
            load.add(self.weight(entry.memory()), is_in_turn.then_some(entry.began));
        }
        load
    }

    /// Large queries leave half of the places to others.
    fn weight(&self, memory: u32) -> u32 {
        memory.max(2 * WHOLE / self.places)
    }

    fn entry(&mut self, id: u64) -> &mut Entry {
        self.entries.get_mut(&id).expect("a query has its entry until it leaves")
    }

    fn waiting(&mut self) -> impl Iterator<Item = &mut Entry> {
        self.entries.values_mut().filter(|entry| entry.stage == Stage::Waiting)
    }
}

impl Entry {
    fn start(&mut self, stage: Stage, now: Duration) {
        (self.stage, self.began, self.has_bypassed) = (stage, now, false);
        self.note_polled(now);
        self.wake.notify_one();
    }

    fn note_polled(&mut self, now: Duration) {
        let silence = if !self.progress.has_answered && !self.may_pause {
            // Its reader is waiting. On an overloaded machine the next poll is late, which must not free its place.
            PATIENCE
        } else if self.memory() > 0 || self.progress.result_bytes > HELD_BYTES_MAX {
            LARGE_IDLE_AFTER
        } else {
            IDLE_AFTER
        };
        self.idle_from = now + silence;
    }

    fn is_active(&self, now: Duration) -> bool {
        self.stage != Stage::Waiting && now < self.idle_from
    }

    fn is_repeatable(&self) -> bool {
        self.progress.profile.is_some_and(|profile| profile.is_repeatable)
    }

    fn wants_trial(&self, is_repeatable: bool) -> bool {
        self.stage == Stage::Waiting && self.outlook != Outlook::Hopeless && self.is_repeatable() == is_repeatable
    }

    fn memory(&self) -> u32 {
        self.progress.peak.max(if self.stage == Stage::Running { self.need } else { 0 })
    }

    fn has_shape_of(&self, profile: Option<Profile>) -> bool {
        self.progress.profile.zip(profile).is_some_and(|(own, other)| own.shape == other.shape)
    }

    /// A query with this profile was not short, and needs so much memory.
    fn expect_like(&mut self, profile: Option<Profile>, need: u32) {
        if self.has_shape_of(profile) {
            let is_twin = need > 0 && self.progress.profile == profile;
            self.outlook = self.outlook.min(if is_twin { Outlook::Hopeless } else { Outlook::Doubtful });
            self.need = if self.need == 0 { need } else { self.need };
        }
    }
}

/// The places or the memory that active queries hold.
struct Load {
    amount: u32,
    capacity: u32,
    /// When the last of them began. Those that have jumped the queue are left out, because there may be no end of them.
    newest: Option<Duration>,
}

impl Load {
    fn add(&mut self, amount: u32, began: Option<Duration>) {
        self.amount += amount;
        self.newest = self.newest.max(began);
    }

    /// Queries that run for hours must not keep all others out. So one more begins once all of them are old. The required age grows
    /// with the square of the overload, which keeps a burst of long queries from beginning one after the other.
    fn admits(&self, amount: u32, now: Duration) -> bool {
        let overload = (f64::from(self.amount) / f64::from(self.capacity)).max(1.0);
        self.amount + amount <= self.capacity
            || self.newest.is_none_or(|began| now.saturating_sub(began) >= PATIENCE.mul_f64(overload * overload))
    }
}
