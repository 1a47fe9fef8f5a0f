//! When something was in which state (`state_agg`), and when it was alive (`heartbeat_agg`).

use crate::outcome::{Outcome, invalid, known};
use crate::values::Item;
use proto::{TimeRange, TimeRanges};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Timeline {
    /// From when on each state holds. No two neighbours are equal.
    states: Vec<(i64, Item)>,
    end: i64,
}

impl Timeline {
    pub fn of(mut states: Vec<(i64, Item)>) -> Outcome<Timeline> {
        states.sort();
        if states.windows(2).any(|pair| pair[0].0 == pair[1].0 && pair[0].1 != pair[1].1) {
            return Err(invalid("state_agg was given two states for one time"));
        }
        let end = known(states.last())?.0;
        states.dedup_by(|next, last| next.1 == last.1);
        Ok(Timeline { states, end })
    }

    pub fn times(&self) -> (i64, i64) {
        (self.states.first().map_or(self.end, |(start, _)| *start), self.end)
    }

    pub fn append(&mut self, later: Timeline) {
        let goes_on = self.states.last().zip(later.states.first()).is_some_and(|(last, next)| last.1 == next.1);
        self.states.extend(later.states.into_iter().skip(goes_on.into()));
        self.end = later.end;
    }

    /// Each state with its start and end.
    pub fn periods(&self) -> impl Iterator<Item = (&Item, i64, i64)> {
        let ends = self.states.iter().skip(1).map(|(start, _)| *start).chain([self.end]);
        self.states.iter().zip(ends).map(|((start, state), end)| (state, *start, end))
    }

    /// In microseconds, between two times.
    pub fn durations(&self, (from, to): (i64, i64)) -> BTreeMap<&Item, u64> {
        let mut durations = BTreeMap::<_, u64>::new();
        for (state, start, end) in self.periods() {
            let sum = durations.entry(state).or_default();
            *sum = sum.saturating_add(TimeRange::new(start.max(from), end.min(to)).map_or(0, |range| range.length()));
        }
        durations
    }

    pub fn state_at(&self, time: i64) -> Outcome<&Item> {
        Ok(&known(self.states[..self.states.partition_point(|(start, _)| *start <= time)].last())?.1)
    }

    /// Of exactly this period: it begins in the last state of the one before, and its own last state holds to the end.
    pub fn interpolated(self, (start, end): (i64, i64), previous: Option<Timeline>) -> Timeline {
        let first = [Some(&self), previous.as_ref()].into_iter().flatten().find_map(|own| own.state_at(start).ok());
        let mut whole = Timeline { states: first.map(|state| (start, state.clone())).into_iter().collect(), end };
        whole.append(Timeline {
            states: self.states.into_iter().filter(|(time, _)| start < *time && *time < end).collect(),
            end,
        });
        whole
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Heartbeats {
    /// Which it speaks of.
    period: (i64, i64),
    /// They may overlap until they are `joined`, and reach beyond the period.
    alive: Vec<(i64, i64)>,
}

impl Heartbeats {
    pub fn new(period: (i64, i64)) -> Heartbeats {
        Heartbeats { period, alive: Vec::new() }
    }

    pub fn add(&mut self, beat: i64, until: i64) -> Outcome<()> {
        if !(self.period.0..self.period.1).contains(&beat) {
            return Err(invalid("all heartbeats of heartbeat_agg must lie in the agg_duration after agg_start"));
        }
        match self.alive.last_mut().filter(|(start, end)| (*start..=*end).contains(&beat)) {
            Some((_, end)) => *end = until.max(*end),
            None => self.alive.push((beat, until)),
        }
        Ok(())
    }

    pub fn merge(&mut self, other: Heartbeats) {
        self.period = (self.period.0.min(other.period.0), self.period.1.max(other.period.1));
        self.alive.extend(other.alive);
    }

    pub fn bytes(&self) -> usize {
        self.alive.capacity() * size_of::<(i64, i64)>()
    }

    fn all(&self) -> TimeRanges {
        self.alive.iter().filter_map(|(start, end)| TimeRange::new(*start, *end)).collect()
    }

    pub fn joined(self) -> Heartbeats {
        Heartbeats { alive: self.all().iter().map(|range| (range.start(), range.end())).collect(), ..self }
    }

    pub fn live(&self) -> TimeRanges {
        TimeRanges::between(self.period.0, self.period.1).intersection(&self.all())
    }

    pub fn dead(&self) -> TimeRanges {
        TimeRanges::between(self.period.0, self.period.1).without(&self.all())
    }

    /// With what the last heartbeats before it say of its beginning.
    pub fn after(mut self, previous: Option<Heartbeats>) -> Heartbeats {
        let start = self.period.0;
        self.alive.extend(previous.into_iter().flat_map(|own| own.alive).filter(|(_, end)| *end > start));
        self
    }

    /// `None`: where it begins or ends now.
    pub fn trimmed(self, start: Option<i64>, end: impl FnOnce(i64) -> Outcome<Option<i64>>) -> Outcome<Heartbeats> {
        let start = start.unwrap_or(self.period.0);
        let period = (start, end(start)?.unwrap_or(self.period.1));
        match [self.period.0, period.0, period.1, self.period.1].is_sorted() {
            true => Ok(Heartbeats { period, ..self }),
            false => Err(invalid("a summary of heartbeats says nothing of times outside of its interval")),
        }
    }
}
