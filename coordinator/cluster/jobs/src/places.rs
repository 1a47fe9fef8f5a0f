//! Decides which of the jobs that are due may start, so that neither a kind of job nor a role can keep the others from running.
//!
//! Each kind of job has a pool of places, of which one role may take half. A role that has no run in a pool gets a place even if
//! other roles have filled it.

use catalog::{Action, CatalogState};
use std::collections::{BTreeMap, VecDeque};

/// All runs together must leave the leader time for queries.
const POLICY_PLACES: usize = 8;
/// pg_cron has as many.
const USER_PLACES: usize = 32;
/// It bounds a pool in which very many roles have one run each.
const RUNS_MAX: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Pool {
    Retention,
    Compression,
    Tiering,
    Refresh,
    Backup,
    Users,
}

impl Pool {
    fn of(action: &Action) -> Pool {
        match action {
            Action::Retention(_) => Pool::Retention,
            Action::Compression(_) => Pool::Compression,
            Action::Tiering(_) => Pool::Tiering,
            Action::Refresh { .. } => Pool::Refresh,
            Action::Backup(_) => Pool::Backup,
            Action::Call(_) | Action::Cron(_) | Action::Rules(_) => Pool::Users,
        }
    }

    fn places_count(self) -> usize {
        if self == Pool::Users { USER_PLACES } else { POLICY_PLACES }
    }
}

/// A role's part of a pool.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Share {
    pool: Pool,
    owner: String,
}

#[derive(Default)]
pub(crate) struct Places {
    /// Each job has its position among all that are due. No queue is empty.
    waiting: BTreeMap<Share, VecDeque<(usize, u32)>>,
    running: BTreeMap<u32, Share>,
}

impl Places {
    /// Replaces the jobs that wait. The first of `due` has waited longest.
    pub fn queue(&mut self, catalog: &CatalogState, due: &[u32]) {
        self.waiting.clear();
        for (position, id) in due.iter().enumerate().filter(|(_, id)| !self.running.contains_key(*id)) {
            let Some(job) = catalog.job(*id) else { continue };
            let owner = catalog.job_owner(job).map(|(_, owner)| owner.clone()).unwrap_or_default();
            self.waiting.entry(Share { pool: Pool::of(&job.action), owner }).or_default().push_back((position, *id));
        }
    }

    /// Gives a place to the next job that may start. The role with the fewest runs comes first.
    pub fn admit(&mut self) -> Option<u32> {
        let (mut of_shares, mut of_pools) = (BTreeMap::<&Share, usize>::new(), BTreeMap::<Pool, usize>::new());
        for share in self.running.values() {
            *of_shares.entry(share).or_default() += 1;
            *of_pools.entry(share.pool).or_default() += 1;
        }
        let admissible = self.waiting.iter().filter_map(|(share, queue)| {
            let own_count = of_shares.get(share).copied().unwrap_or(0);
            let all_count = of_pools.get(&share.pool).copied().unwrap_or(0);
            let places_count = if own_count == 0 { RUNS_MAX } else { share.pool.places_count() };
            (all_count < places_count && own_count < places_count / 2).then_some((
                own_count,
                queue.front().copied(),
                share,
            ))
        });
        let share = admissible.min()?.2.clone();
        let queue = self.waiting.get_mut(&share)?;
        let (_, job) = queue.pop_front()?;
        if queue.is_empty() {
            self.waiting.remove(&share);
        }
        self.running.insert(job, share);
        Some(job)
    }

    pub fn release(&mut self, job: u32) {
        self.running.remove(&job);
    }

    pub fn is_running(&self, job: u32) -> bool {
        self.running.contains_key(&job)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{Age, CatalogChange, Job, Span};

    /// Each job is given by its pool and its owner, and is numbered by its position.
    fn waiting(groups: &[(Pool, &str, usize)]) -> Places {
        let mut places = Places::default();
        let shares =
            groups.iter().flat_map(|&(pool, owner, count)| vec![Share { pool, owner: owner.to_owned() }; count]);
        for (position, share) in shares.enumerate() {
            places.waiting.entry(share).or_default().push_back((position, position as u32));
        }
        places
    }

    fn admitted(places: &mut Places) -> Vec<u32> {
        let mut jobs = std::iter::from_fn(|| places.admit()).collect::<Vec<_>>();
        jobs.sort_unstable();
        jobs
    }

    #[test]
    fn a_role_takes_at_most_half_of_a_pool_and_nothing_of_another() {
        let mut places = waiting(&[(Pool::Users, "a", 100), (Pool::Refresh, "a", 100), (Pool::Retention, "a", 1)]);
        assert_eq!(admitted(&mut places), (0..16).chain(100..104).chain([200]).collect::<Vec<_>>());
        places.release(101);
        assert_eq!(admitted(&mut places), [104]);
    }

    #[test]
    fn a_role_without_a_run_starts_one_in_a_full_pool_and_gets_the_next_free_place() {
        let mut places = waiting(&[(Pool::Refresh, "a", 10), (Pool::Refresh, "b", 10)]);
        assert_eq!(admitted(&mut places), [0, 1, 2, 3, 10, 11, 12, 13]);
        let late = Share { pool: Pool::Refresh, owner: "c".to_owned() };
        places.waiting.insert(late, VecDeque::from([(20, 20), (21, 21)]));
        assert_eq!(admitted(&mut places), [20]);
        places.release(0);
        places.release(10);
        assert_eq!(admitted(&mut places), [21]);
    }

    #[test]
    fn a_job_that_runs_does_not_wait_too() {
        let (mut catalog, mut places) = (CatalogState::new(proto::ClusterId([1; 16])), Places::default());
        let job = Job::new(7, None, Action::Retention(Age::Units(1)), Span::default(), Span::default());
        catalog.apply(&CatalogChange::AddJob(job)).unwrap();
        for expected in [&[7_u32][..], &[]] {
            places.queue(&catalog, &[7]);
            assert_eq!(admitted(&mut places), expected);
        }
    }
}
