//! What became of a job's runs, and when the next one is due. No clock: whoever asks says what time it is.

use catalog::{CatalogChange, CatalogState, Job, JobRun, JobRuns, Span};
use proto::Error;
use std::sync::Arc;
use types::TimeZone;

/// A failing job waits at most so many schedule intervals.
const BACKOFF_INTERVALS_MAX: i64 = 5;
const BACKOFF_DOUBLINGS_MAX: u32 = 20;
/// A run that is recorded as having ended further in the future than this was timed by a wrong clock.
const CLOCK_TOLERANCE_US: i64 = 10_000_000;
/// Of an error's message, so much is kept.
const MESSAGE_BYTES_MAX: usize = 1024;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct History {
    pub ended: JobRuns,
    pub log: Arc<Vec<JobRun>>,
}

impl History {
    /// `None`: it never started.
    pub fn of(catalog: &CatalogState, job: u32) -> Option<History> {
        catalog.job_runs().get(&job).map(|runs| History { ended: runs.clone(), log: catalog.job_log(job) })
    }

    pub fn running(&self) -> bool {
        self.ended.running_since_us.is_some()
    }

    pub fn last_start_us(&self) -> Option<i64> {
        self.ended.running_since_us.or(self.ended.last_start_us)
    }

    pub fn runs_count(&self) -> u64 {
        self.ended.count() + u64::from(self.running())
    }

    /// `None`: at once.
    pub fn next_start_us(&self, job: &Job) -> Option<i64> {
        if self.ended.follows_us == job.next_start_us { self.ended.next_start_us } else { job.next_start_us }
    }

    /// When the scheduler is to look after it; `None` while it is paused, and for a group of rules.
    pub(super) fn due_us(&self, job: &Job, now_us: i64) -> Option<i64> {
        if self.running() {
            return Some(i64::MIN);
        }
        let next_start_us = self.next_start_us(job).filter(|_| !self.was_scheduled_by_wrong_clock(job, now_us));
        (job.scheduled && job.rules().is_none()).then_some(next_start_us.unwrap_or(i64::MIN))
    }

    /// Whether the next start follows from a run that ended in the future. A start that a user has set does not.
    fn was_scheduled_by_wrong_clock(&self, job: &Job, now_us: i64) -> bool {
        let Some(start_us) = self.ended.last_start_us else { return false };
        let end_us = start_us.saturating_add(self.ended.last_duration_us.unwrap_or(0));
        self.ended.follows_us == job.next_start_us && end_us > now_us.saturating_add(CLOCK_TOLERANCE_US)
    }

    /// The record of the run's end, and whether the job has failed too often to be tried again.
    pub(super) fn end(mut self, job: &Job, now_us: i64, error: Option<&Error>) -> (CatalogChange, bool) {
        let given_up = self.finish(job, now_us, error.is_none());
        let error = error.map(|error| {
            (error.code.to_string(), error.message[..error.message.floor_char_boundary(MESSAGE_BYTES_MAX)].to_owned())
        });
        let run = JobRun {
            number: self.ended.count(),
            start_us: self.last_start_us().unwrap_or(now_us),
            finish_us: now_us,
            error,
        };
        (CatalogChange::EndRun { job: job.id, run, runs: self.ended }, given_up)
    }

    pub(super) fn start(&mut self, now_us: i64) {
        self.ended.running_since_us = Some(now_us);
    }

    /// Whether it has failed too often to be tried again.
    fn finish(&mut self, job: &Job, now_us: i64, succeeded: bool) -> bool {
        let started_us = self.ended.running_since_us.take();
        let ended = &mut self.ended;
        ended.follows_us = job.next_start_us;
        ended.last_start_us = started_us;
        ended.last_succeeded = Some(succeeded);
        ended.last_duration_us = started_us.map(|start| now_us.saturating_sub(start).max(0));
        if succeeded {
            ended.successes_count += 1;
            ended.failures_in_a_row = 0;
            ended.last_success_us = Some(now_us);
            ended.next_start_us = Some(start_after_run(job, started_us, now_us));
        } else {
            ended.failures_count += 1;
            ended.failures_in_a_row += 1;
            let retry_us = now_us.saturating_add(backoff_us(job, ended.failures_in_a_row));
            ended.next_start_us =
                Some(if job.cron().is_some() { start_after_run(job, started_us, now_us) } else { retry_us });
        }
        let given_up = u32::try_from(job.max_retries).is_ok_and(|retries| ended.failures_in_a_row > retries);
        if given_up {
            ended.failures_in_a_row = 0;
        }
        given_up
    }
}

/// The retry period, doubled with each failure after the first.
fn backoff_us(job: &Job, failures_in_a_row: u32) -> i64 {
    let doublings = failures_in_a_row.saturating_sub(1).min(BACKOFF_DOUBLINGS_MAX);
    let wait = job.retry_period.length_us().saturating_mul(1 << doublings);
    wait.min(job.schedule_interval.length_us().saturating_mul(BACKOFF_INTERVALS_MAX))
}

/// The start after a run that ends well at `end_us`.
pub(super) fn start_after_run(job: &Job, start_us: Option<i64>, end_us: i64) -> i64 {
    match job.cron() {
        Some(command) => {
            crate::cron::next_cron_start(&command.schedule, end_us, start_us, &zone_of(job)).unwrap_or(i64::MAX)
        }
        None => regular_start(job, end_us),
    }
}

fn zone_of(job: &Job) -> TimeZone {
    job.time_zone.as_deref().and_then(TimeZone::find).unwrap_or(TimeZone::UTC)
}

/// The next start by the job's interval.
fn regular_start(job: &Job, now_us: i64) -> i64 {
    let zone = zone_of(job);
    match job.initial_start_us {
        Some(first) if job.fixed_schedule => slot_after(first, job.schedule_interval, now_us, &zone),
        _ => job.schedule_interval.after(now_us, &zone),
    }
}

/// The first of `first`, `first` + interval, `first` + 2 intervals … that is later than `now_us`.
fn slot_after(first: i64, interval: Span, now_us: i64, zone: &TimeZone) -> i64 {
    let slot = |count: i64| {
        let months = i32::try_from(i64::from(interval.months) * count).ok()?;
        let days = i32::try_from(i64::from(interval.days) * count).ok()?;
        zone.shift(first, months, days, interval.micros.checked_mul(count)?)
    };
    let length_us = interval.length_us().max(1);
    // Months have no fixed length and days an hour more or less: begin early and step.
    let estimate = now_us.saturating_sub(first).max(0) / length_us;
    let early = (estimate - estimate / 25 - 2).max(0);
    let from = if interval.months == 0 && interval.days == 0 { estimate } else { early };
    (from..).map(slot).find(|at| at.is_none_or(|at| at > now_us)).flatten().unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{Action, Age};
    use proto::TableId;

    const MINUTE_US: i64 = 60_000_000;
    const HOUR_US: i64 = 60 * MINUTE_US;
    const DAY_US: i64 = 24 * HOUR_US;
    /// 2024-01-31 00:00 UTC.
    const START_US: i64 = 1_706_659_200_000_000;

    fn job(schedule_interval: Span, retry_us: i64) -> Job {
        let action = Action::Retention(Age::OfRows(Span { days: 30, ..Span::default() }));
        Job::new(1000, Some(TableId(20_000)), action, schedule_interval, Span::of_micros(retry_us))
    }

    fn waits(job: &Job, outcomes: &[bool]) -> Vec<i64> {
        let (mut history, mut now_us) = (History::default(), START_US);
        let wait = |succeeded: &bool| {
            history.start(now_us);
            history.finish(job, now_us, *succeeded);
            let next = history.next_start_us(job).unwrap();
            let wait = next - now_us;
            now_us = next;
            wait
        };
        outcomes.iter().map(wait).collect()
    }

    #[test]
    fn a_failing_job_waits_longer_each_time_and_recovers() {
        let job = job(Span::of_micros(HOUR_US), 10 * MINUTE_US);
        let minutes = waits(&job, &[true, false, false, false, false, false, false, false, true, false]);
        let minutes = minutes.into_iter().map(|us| us / MINUTE_US).collect::<Vec<_>>();
        assert_eq!(minutes, [60, 10, 20, 40, 80, 160, 300, 300, 60, 10]);
    }

    #[test]
    fn a_job_without_fixed_schedule_drifts_and_one_with_it_does_not() {
        let mut job = job(Span { days: 1, ..Span::default() }, MINUTE_US);
        assert_eq!(regular_start(&job, START_US + HOUR_US), START_US + DAY_US + HOUR_US);
        (job.fixed_schedule, job.initial_start_us) = (true, Some(START_US));
        assert_eq!(regular_start(&job, START_US + HOUR_US), START_US + DAY_US);
        assert_eq!(regular_start(&job, START_US + DAY_US), START_US + 2 * DAY_US);
        assert_eq!(regular_start(&job, START_US - DAY_US), START_US);
        assert_eq!(regular_start(&job, START_US + 1000 * DAY_US + 1), START_US + 1001 * DAY_US);
    }

    /// 2024-02-29, 2024-03-31 and so on: counted from the first start, not from the slot before.
    #[test]
    fn monthly_slots_follow_the_calendar() {
        let mut job = job(Span { months: 1, ..Span::default() }, MINUTE_US);
        (job.fixed_schedule, job.initial_start_us) = (true, Some(START_US));
        assert_eq!(regular_start(&job, START_US), START_US + 29 * DAY_US);
        assert_eq!(regular_start(&job, START_US + 29 * DAY_US), START_US + 60 * DAY_US);
        assert_eq!(regular_start(&job, START_US + 366 * DAY_US), START_US + (366 + 28) * DAY_US);
    }

    /// Clocks go forward on 2024-03-31 at 01:00 UTC in Berlin.
    #[test]
    fn daily_slots_follow_the_clock_of_their_zone() {
        let mut job = job(Span { days: 1, ..Span::default() }, MINUTE_US);
        (job.fixed_schedule, job.initial_start_us) = (true, Some(START_US));
        job.time_zone = Some("Europe/Berlin".to_owned());
        assert_eq!(regular_start(&job, START_US + 59 * DAY_US), START_US + 60 * DAY_US);
        assert_eq!(regular_start(&job, START_US + 60 * DAY_US), START_US + 61 * DAY_US - HOUR_US);
    }

    #[test]
    fn a_start_set_by_hand_wins_once() {
        let job = job(Span::of_micros(HOUR_US), MINUTE_US);
        let mut history = History::default();
        history.finish(&job, START_US, true);
        let sooner = Job { next_start_us: Some(START_US + 1), ..job };
        assert_eq!(history.next_start_us(&sooner), Some(START_US + 1));
        history.finish(&sooner, START_US + 1, true);
        assert_eq!(history.next_start_us(&sooner), Some(START_US + 1 + HOUR_US));
    }

    #[test]
    fn a_start_that_a_clock_in_the_future_has_scheduled_is_due_at_once() {
        let job = job(Span::of_micros(MINUTE_US), MINUTE_US);
        let (mut history, ahead_us) = (History::default(), START_US + 9 * HOUR_US);
        history.start(ahead_us);
        history.finish(&job, ahead_us, true);
        assert_eq!(history.due_us(&job, ahead_us), Some(ahead_us + MINUTE_US));
        assert_eq!(history.due_us(&job, START_US), Some(i64::MIN));
        let postponed = Job { next_start_us: Some(START_US + DAY_US), ..job.clone() };
        assert_eq!(history.due_us(&postponed, START_US), Some(START_US + DAY_US));
        history.start(START_US);
        history.finish(&job, START_US, true);
        assert_eq!(history.due_us(&job, START_US), Some(START_US + MINUTE_US));
    }

    #[test]
    fn retries_end_when_the_job_says_so() {
        let job = Job { max_retries: 1, ..job(Span::of_micros(HOUR_US), MINUTE_US) };
        let mut history = History::default();
        assert!(!history.finish(&job, START_US, false));
        assert!(history.finish(&job, START_US, false));
    }
}
