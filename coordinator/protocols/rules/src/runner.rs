//! The task of one group: it waits for each tick, tries it until it has a result, and reports the alerts.

use crate::context::Context;
use crate::group::Group;
use crate::notifier::AlertSink;
use crate::schedule::{Next, Standing, wait_after_gap_ms};
use crate::state::GroupState;
use crate::table;
use crate::tick::{Attempt, Writes, may_pass};
use catalog::Job;
use cluster::status::FailingRule;
use proto::metrics::METRICS;
use proto::{Error, Result, SqlState, boxed};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// How soon a waiting runner notices that its group has changed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// For so long a tick is tried again after errors that may pass. It outlasts the failover of a data node.
const PATIENCE: Duration = Duration::from_secs(15);
/// Without the stored state, every `for` starts again. So it is waited for longer.
const STATE_PATIENCE: Duration = Duration::from_secs(60);
/// Ticks are often slow for a while after a failover. For so long that makes a group skip none, and a tick that is so late is still reported.
const GRACE: Duration = Duration::from_secs(60);
/// No new alert is sent while a group catches up. After so long, it skips to its newest tick.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(300);
/// Writes that have failed are left out for so many times as long as they have taken.
const BACK_OFF_FACTOR: u32 = 4;

pub(crate) struct Runner {
    context: Arc<Context>,
    group: Group,
    /// It is ahead of the table while that cannot be written.
    state: GroupState,
    /// Why the stored state has not been read. Until it is, ticks must not overwrite it.
    unread: Option<Error>,
    sink: AlertSink,
    /// Whether nobody has evaluated the group for an unknown time.
    is_after_outage: bool,
    /// The end of the grace after the last outage.
    grace_until: Duration,
    /// Since when each tick has been overtaken by the next.
    behind_since: Option<Duration>,
    /// How long the last two ticks took.
    durations: [Duration; 2],
    /// What the last tick wrote, and when to try everything again.
    writes: (Writes, Duration),
}

impl Runner {
    pub fn new(context: Arc<Context>, job: Arc<Job>, is_takeover: bool) -> Runner {
        Runner {
            sink: context.options.notifier.sink(),
            context,
            group: Group::of(job),
            state: GroupState::default(),
            unread: None,
            is_after_outage: is_takeover,
            grace_until: Duration::ZERO,
            behind_since: None,
            durations: Default::default(),
            writes: (Writes::ALL, Duration::ZERO),
        }
    }

    /// Until the group is paused or removed.
    #[boxed]
    pub async fn run(mut self) {
        self.unread = self.read_state(STATE_PATIENCE).await.err();
        if let Some(error) = &self.unread {
            tracing::warn!(job = self.group.job.id, %error, "the state of a group of rules could not be read");
        }
        self.report();
        let mut wait_until = Duration::ZERO;
        while self.follow_catalog() {
            let (now, now_ms) = (self.context.elapsed(), self.context.now_ms());
            let (last_tick_ms, start_ms) = (self.state.tick_ms, self.group.start_ms());
            let next = self.group.grid.next(Standing { last_tick_ms, start_ms, now_ms, is_slow: self.is_slow(now) });
            if !self.context.is_ready() {
                (self.is_after_outage, wait_until) = (true, now + CHECK_INTERVAL);
            } else if std::mem::take(&mut self.is_after_outage) {
                wait_until = now + millis(wait_after_gap_ms(now_ms - next.tick_ms, self.group.harmless_gap_ms()));
                self.grace_until = wait_until + GRACE;
            }
            let wait = wait_until.saturating_sub(now).max(millis(next.tick_ms - now_ms));
            let is_newest = now_ms - next.tick_ms < self.group.grid.interval_ms;
            if !wait.is_zero() {
                sleep(wait.min(CHECK_INTERVAL)).await;
            } else if is_newest && self.unread.is_some() && self.read_state(Duration::ZERO).await.is_ok() {
                proto::mark!("recovery: the state of a group of rules is read late");
                (self.unread, self.writes.1, self.durations) = Default::default();
            } else {
                self.tick(next, is_newest).await;
            }
        }
        self.end_series().await;
    }

    /// Takes over a new definition. Returns whether the group is still to run.
    fn follow_catalog(&mut self) -> bool {
        let Some(job) = self.current_job().filter(|job| job.scheduled) else { return false };
        if job.rules().is_none_or(|group| group.rules.is_empty()) {
            return false;
        }
        if !Arc::ptr_eq(&job, &self.group.job) {
            self.group = Group::of(job);
            // Its selectors may be new.
            self.state.rules.values_mut().for_each(|rule| rule.check = None);
            // The alerts of a removed rule must not be repeated until the next tick, which may be far away.
            if self.behind_since.is_none() {
                self.report();
            }
        }
        true
    }

    fn current_job(&self) -> Option<Arc<Job>> {
        self.context.cluster.catalog().job(self.group.job.id).cloned()
    }

    fn has_changed(&self) -> bool {
        self.current_job().is_none_or(|job| !Arc::ptr_eq(&job, &self.group.job))
    }

    /// A tick is given up then, so that removing or mending a runaway rule stops its query.
    async fn until_changed(&self) {
        while !self.has_changed() {
            sleep(CHECK_INTERVAL).await;
        }
    }

    fn is_slow(&self, now: Duration) -> bool {
        (now >= self.grace_until && self.durations.iter().all(|took| *took > millis(self.group.grid.interval_ms)))
            || self.behind_since.is_some_and(|since| now > since + CATCH_UP_TIME_MAX)
    }

    async fn read_state(&mut self, patience: Duration) -> Result<()> {
        let deadline = self.context.elapsed() + patience;
        while self.context.cluster.catalog().has_rule_states(&self.group.def.database) {
            match self.stored_state().await {
                Ok(state) => {
                    self.state = state;
                    break;
                }
                Err(error) if !may_pass(&error) || self.context.elapsed() >= deadline => return Err(error),
                Err(_) => proto::mark!("retry: the state of a group of rules could not be read"),
            }
            sleep(RETRY_AFTER).await;
        }
        Ok(())
    }

    async fn stored_state(&self) -> Result<GroupState> {
        let read = async { table::read(&mut self.group.open(&self.context)?, &self.group).await };
        self.context.admitted(Box::pin(read)).await
    }

    /// Tries the tick with fewer and fewer writes, until one attempt succeeds. Old ticks that are made up are not reported.
    async fn tick(&mut self, next: Next, is_newest: bool) {
        let first_started = self.context.elapsed();
        let (was_stored, mut lost) = (self.writes.0.samples.is_ok(), Duration::ZERO);
        let mut writes = match &self.unread {
            Some(error) => Writes { samples: Err(error.clone()), state: false, events: is_newest },
            None if first_started < self.writes.1 => self.writes.0.clone(),
            None => Writes::ALL,
        };
        let (state, started) = loop {
            let started = self.context.elapsed();
            let is_patient = was_stored && started < first_started + PATIENCE;
            let attempted = tokio::select! {
                attempted = self.attempt(&self.group, next, &writes, is_patient) => attempted,
                () = self.until_changed() => return,
            };
            let error = match attempted {
                Ok(Some(state)) => break (state, started),
                Ok(None) => {
                    proto::mark!("recovery: a tick was stored already");
                    let Err(error) = self.read_state(STATE_PATIENCE).await else { return };
                    error
                }
                Err(error) => error,
            };
            if self.has_changed() {
                return;
            }
            if is_patient && may_pass(&error) {
                proto::mark!("retry: a tick has failed");
                tracing::debug!(job = self.group.job.id, %error, "a tick is tried again");
                sleep(RETRY_AFTER).await;
                continue;
            }
            lost += self.context.elapsed() - started;
            if !give_up_some(&mut writes, &error) {
                break (self.failed_state(next, &error), started);
            }
        };
        let now = self.context.elapsed();
        self.note_writes(writes, now, now + lost * BACK_OFF_FACTOR);
        self.count(&state, next, now - started);
        self.behind_since = if is_newest { None } else { self.behind_since.or(Some(first_started)) };
        self.state = state;
        if is_newest || millis(self.context.now_ms() - next.tick_ms) < GRACE {
            self.report();
        }
    }

    async fn attempt(
        &self,
        group: &Group,
        next: Next,
        writes: &Writes,
        is_patient: bool,
    ) -> Result<Option<GroupState>> {
        let attempt = Attempt { context: &self.context, group, former: &self.state, next, writes, is_patient };
        self.context.admitted(Box::pin(attempt.run())).await
    }

    /// Not even a transaction that only reads has worked. Every rule keeps its alerts.
    fn failed_state(&self, next: Next, error: &Error) -> GroupState {
        let mut state = GroupState { tick_ms: Some(next.tick_ms), ..self.state.clone() };
        for rule in &self.group.rules {
            state.rules.entry(rule.id).or_default().error = Some(error.message.clone());
        }
        state
    }

    /// Logs when ticks cease to be stored, and when they are stored again.
    fn note_writes(&mut self, writes: Writes, now: Duration, retry_at: Duration) {
        let job = self.group.job.id;
        match (&self.writes.0.samples, &writes.samples) {
            (Ok(()), Err(error)) => tracing::warn!(job, %error, "the ticks of a group of rules cannot be stored"),
            (Err(_), Ok(())) => tracing::info!(job, "the ticks of a group of rules are stored again"),
            _ => {}
        }
        METRICS.ticks_unstored.add(u64::from(writes.samples.is_err()));
        self.writes = (writes, if now < self.writes.1 { self.writes.1 } else { retry_at });
    }

    fn count(&mut self, state: &GroupState, next: Next, took: Duration) {
        self.durations = [self.durations[1], took];
        METRICS.ticks.add(took);
        METRICS.ticks_due.add(next.skipped_count + 1);
        METRICS.ticks_skipped.add(next.skipped_count);
        for rule in &self.group.rules {
            let Some(own) = state.rules.get(&rule.id) else { continue };
            METRICS.rules.add(own.duration);
            METRICS.rules_evaluated.add(1);
            METRICS.rules_failed.add(u64::from(own.error.is_some()));
            let was_healthy = self.state.rules.get(&rule.id).is_none_or(|former| former.error.is_none());
            if let Some(error) = own.error.as_deref().filter(|_| was_healthy) {
                tracing::warn!(
                    job = self.group.job.id,
                    rule = rule.def.name.as_str(),
                    error,
                    "a rule has begun to fail"
                );
            }
        }
    }

    fn report(&self) {
        let Group { job, def, grid, rules } = &self.group;
        let states = rules.iter().filter_map(|rule| Some((rule, self.state.rules.get(&rule.id)?)));
        let alerts = states.clone().flat_map(|(_, own)| own.alerts.iter());
        self.sink.update(alerts, millis(grid.interval_ms), Some(def.database.as_str()));
        let failing = states.filter(|(_, own)| own.error.is_some()).map(|(rule, _)| FailingRule {
            job: job.id,
            database: def.database.clone(),
            file: def.file.clone(),
            name: rule.def.name.clone(),
        });
        self.sink.note_failing(failing.collect());
    }

    /// A last tick without rules gives the series of a removed group their stale markers. If it fails, PromQL finds them for five
    /// more minutes.
    async fn end_series(&self) {
        let is_paused = self.current_job().is_some_and(|job| !job.scheduled);
        let Some(last_ms) = self.state.tick_ms.filter(|_| !is_paused) else { return };
        let group = Group { rules: Vec::new(), ..Group::of(Arc::clone(&self.group.job)) };
        let next = Next {
            tick_ms: self.context.now_ms().max(last_ms.saturating_add(1)),
            skipped_count: 0,
            is_after_break: false,
        };
        if let Err(error) = self.attempt(&group, next, &Writes { state: false, ..Writes::ALL }, false).await {
            tracing::debug!(job = group.job.id, %error, "the series of a removed group have no stale markers");
        }
    }
}

/// Leaves out the next kind of write after a failed attempt. Returns `false` if none is left.
fn give_up_some(writes: &mut Writes, error: &Error) -> bool {
    proto::mark!("retry: a tick writes less");
    if writes.events && error.code == SqlState::PROGRAM_LIMIT_EXCEEDED {
        // A listener that reads nothing has filled the queue.
        tracing::warn!(%error, "alerts are not sent to those who listen");
        writes.events = false;
    } else if writes.samples.is_ok() {
        writes.samples = Err(error.clone());
    } else {
        return std::mem::take(&mut writes.state) || std::mem::take(&mut writes.events);
    }
    true
}

/// Zero for a negative number.
fn millis(ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}
