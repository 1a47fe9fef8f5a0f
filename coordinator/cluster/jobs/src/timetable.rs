//! The jobs in the order of their next starts, so that the scheduler looks only at those that are due or have changed.

use crate::History;
use catalog::CatalogState;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct Timetable {
    /// The catalog and the time of the last call.
    seen: Option<(Arc<CatalogState>, i64)>,
    starts_us: BTreeMap<u32, i64>,
    queue: BTreeSet<(i64, u32)>,
}

impl Timetable {
    /// The longest waiting first.
    pub fn due(&mut self, catalog: &Arc<CatalogState>, now_us: i64) -> Vec<u32> {
        let mut changed = match self.seen.replace((Arc::clone(catalog), now_us)) {
            Some((former, then_us)) if then_us <= now_us => catalog.changed_jobs(&former),
            // When the clock goes back, any job may turn out to have been scheduled by a wrong one.
            _ => catalog.jobs().map(|job| job.id).chain(self.starts_us.keys().copied()).collect(),
        };
        // Such a job may no longer be due once the clock has caught up.
        changed.extend(self.until(now_us));
        for id in changed {
            if let Some(start_us) = self.starts_us.remove(&id) {
                self.queue.remove(&(start_us, id));
            }
            let history = History::of(catalog, id).unwrap_or_default();
            if let Some(start_us) = catalog.job(id).and_then(|job| history.due_us(job, now_us)) {
                self.starts_us.insert(id, start_us);
                self.queue.insert((start_us, id));
            }
        }
        self.until(now_us).collect()
    }

    fn until(&self, now_us: i64) -> impl Iterator<Item = u32> {
        self.queue.range(..=(now_us, u32::MAX)).map(|(_, job)| *job)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{Action, Age, CatalogChange, Job, JobRuns, Span};
    use dice::Dice;

    #[test]
    fn the_due_jobs_are_those_that_a_walk_finds() {
        const MINUTE_US: i64 = 60_000_000;
        let dice = Dice::from_environment();
        let (mut catalog, mut timetable, mut now_us) =
            (Arc::new(CatalogState::new(proto::ClusterId([1; 16]))), Timetable::default(), 0);
        for _ in 0..3000 {
            now_us += dice.between(-1..4) * MINUTE_US;
            let [next_start_us, last_start_us] = [(); 2].map(|()| Some(now_us + dice.between(-9..30) * MINUTE_US));
            let id = dice.below(12);
            let job = Job::new(id, None, Action::Retention(Age::Units(1)), Span::default(), Span::default());
            let change = match dice.below(6) {
                _ if catalog.job(id).is_none() => CatalogChange::AddJob(job),
                0 => CatalogChange::DropJob(id),
                1 => CatalogChange::AlterJob(Job { scheduled: dice.one_in(2), next_start_us, ..job }),
                _ => CatalogChange::RecordRuns {
                    job: id,
                    runs: JobRuns { next_start_us, last_start_us, ..JobRuns::default() },
                },
            };
            Arc::make_mut(&mut catalog).apply(&change).unwrap();
            let start = |job: &Job| History::of(&catalog, job.id).unwrap_or_default().due_us(job, now_us);
            let starts = catalog.jobs().filter_map(|job| Some((start(job)?, job.id))).collect::<BTreeSet<_>>();
            let expected = starts.into_iter().filter(|(start, _)| *start <= now_us).map(|(_, job)| job);
            assert_eq!(timetable.due(&catalog, now_us), Vec::from_iter(expected));
        }
    }
}
