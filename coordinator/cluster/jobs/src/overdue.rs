//! Finds the jobs that should have started a while ago, for the status.

use crate::History;
use crate::history::start_after_run;
use crate::places::Places;
use catalog::CatalogState;
use gateway::Cluster;
use std::collections::HashMap;

/// A job may wait so long for a place, or for the end of its own last run.
const LATE_US_MAX: i64 = 60_000_000;
const LISTED_MAX: usize = 100;

#[derive(Default)]
pub(crate) struct Overdue {
    /// When the scheduler first saw each job that waits to start "at once", for which the catalog has no time.
    seen_us: HashMap<u32, i64>,
}

impl Overdue {
    /// Tells the leader of those among `due`, which includes the jobs that are running.
    pub fn report(&mut self, cluster: &Cluster, catalog: &CatalogState, due: &[u32], places: &Places, now_us: i64) {
        let (seen_us, mut late) = (std::mem::take(&mut self.seen_us), Vec::new());
        for job in due.iter().filter_map(|id| catalog.job(*id)).filter(|job| job.scheduled) {
            let (history, is_running) = (History::of(catalog, job.id).unwrap_or_default(), places.is_running(job.id));
            let start_us = match (is_running, history.ended.running_since_us, history.next_start_us(job)) {
                (true, Some(since_us), _) => start_after_run(job, Some(since_us), since_us),
                (true, None, _) => continue,
                (false, _, Some(start_us)) if start_us != i64::MIN => start_us,
                (false, _, _) => *self.seen_us.entry(job.id).or_insert(seen_us.get(&job.id).copied().unwrap_or(now_us)),
            };
            if now_us.saturating_sub(start_us) > LATE_US_MAX {
                late.push((start_us, job, is_running));
            }
        }
        late.sort_by_key(|(start_us, ..)| *start_us);
        let mut listed = cluster.overdue_jobs.lock();
        listed.clear();
        for (start_us, job, is_running) in late.into_iter().take(LISTED_MAX) {
            listed.add(catalog, job, now_us.saturating_sub(start_us), is_running);
        }
    }
}
