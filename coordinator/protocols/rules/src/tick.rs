//! One attempt at a tick: one transaction, in which the rules run in order and each reads what those before it wrote.
//!
//! The transaction always has a savepoint behind its last write. A step that fails goes back to it. The failure is then the rule's
//! own, and the other rules go on, or it ends the attempt, and the runner decides how to try again.

use crate::context::Context;
use crate::group::{Group, Rule};
use crate::schedule::Next;
use crate::selectors::{self, Check};
use crate::state::{GroupState, RecordedSeries, RuleState};
use crate::{events, sql, table};
use alerting::{ALERTS_MAX, Alerts, Answers, Kind, Outcome, Progress, Sample};
use frontend::http::{OwnSession, TextRow};
use promql::{Comparison, Labels, Matcher, NAME, STALE, Samples, Value};
use proto::{Error, Result, SqlState};
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

/// What an attempt writes. The fewer, the more likely it is to succeed.
#[derive(Clone)]
pub(crate) struct Writes {
    /// The error that keeps samples from being written.
    pub samples: Result<()>,
    pub state: bool,
    pub events: bool,
}

impl Writes {
    pub const ALL: Writes = Writes { samples: Ok(()), state: true, events: true };
}

#[derive(Clone, Copy)]
pub(crate) struct Attempt<'a> {
    pub context: &'a Context,
    pub group: &'a Group,
    pub former: &'a GroupState,
    pub next: Next,
    pub writes: &'a Writes,
    /// Whether a rule that was healthy ends the attempt when it meets an error that may pass.
    pub is_patient: bool,
}

/// The outer error ends the attempt, and the inner one is the rule's.
type Step<T> = Result<Result<T>>;

struct Tick<'a> {
    attempt: &'a Attempt<'a>,
    session: OwnSession,
    /// The time at which expressions are evaluated.
    sampled_ms: i64,
    /// As in [`Attempt`], for the current rule.
    is_patient: bool,
    /// The series of earlier ticks that have no stale marker yet.
    earlier: RecordedSeries,
    /// Those that this tick has recorded.
    recorded: RecordedSeries,
    /// Every series that has a sample or a marker at this tick. Of two rules that yield the same one, the first counts.
    written: HashSet<Labels>,
    /// The names of the recording rules that have failed.
    failed: BTreeSet<&'a str>,
    events: TextRow,
}

/// Whether the same work may succeed in a moment, as after a failover.
pub(crate) fn may_pass(error: &Error) -> bool {
    matches!(error.code, SqlState::OUT_OF_MEMORY | SqlState::TOO_MANY_CONNECTIONS)
        || ["08", "40", "57P", "72"].iter().any(|start| error.code.as_str().starts_with(start))
}

impl Attempt<'_> {
    /// Returns the state after the tick, or `None` if the table has a later tick than the former state.
    pub async fn run(&self) -> Result<Option<GroupState>> {
        let Attempt { context, group, former, next, writes, .. } = *self;
        let mut session = group.open(context)?;
        session.run("BEGIN ISOLATION LEVEL REPEATABLE READ, READ WRITE").await?;
        if writes.state {
            if !context.cluster.catalog().has_rule_states(&group.def.database) {
                return Err(Error::new(SqlState::CANNOT_CONNECT_NOW, "the state table of rules does not exist"));
            }
            if table::last_tick_ms(&mut session, group).await? > former.tick_ms {
                return Ok(None);
            }
        }
        session.run("SAVEPOINT written").await?;
        let mut tick = Tick {
            attempt: self,
            session,
            sampled_ms: next.tick_ms.saturating_sub(group.def.query_offset_ms),
            is_patient: self.is_patient,
            earlier: former.series.clone().unwrap_or_default(),
            recorded: RecordedSeries::new(),
            written: HashSet::new(),
            failed: BTreeSet::new(),
            events: Vec::new(),
        };
        let state = tick.run_rules().await?;
        let Tick { mut session, events, .. } = tick;
        if writes.state {
            table::write(&mut session, &state).await?;
        }
        if writes.events && !events.is_empty() {
            events::send(&mut session, events).await?;
        }
        session.run("COMMIT").await?;
        Ok(Some(state))
    }
}

impl<'a> Tick<'a> {
    async fn run_rules(&mut self) -> Result<GroupState> {
        let Attempt { context, group, former, next, is_patient, .. } = *self.attempt;
        if former.series.is_none() {
            self.read_earlier_series().await?;
        }
        let mut state =
            GroupState { tick_ms: Some(next.tick_ms), sampled_ms: Some(self.sampled_ms), ..GroupState::default() };
        for (at, rule) in group.rules.iter().enumerate() {
            let (mut own, started) = (former.rules.get(&rule.id).cloned().unwrap_or_default(), context.elapsed());
            self.is_patient = is_patient && own.error.is_none();
            own.warning = None;
            let is_last_of_name = || {
                !group.rules[at + 1..]
                    .iter()
                    .any(|later| later.def.kind == Kind::Recording && later.def.name == rule.def.name)
            };
            let done = match rule.def.kind {
                Kind::Alerting => self.alert(rule, &mut own).await?,
                Kind::Recording => self.record(rule, &mut own, is_last_of_name()).await?,
            };
            if done.is_err() && rule.def.kind == Kind::Recording {
                self.failed.insert(&rule.def.name);
            }
            own.error = done.err().map(|error| error.message);
            own.duration = context.elapsed().saturating_sub(started);
            state.rules.insert(rule.id, own);
        }
        self.is_patient = false;
        self.end_removed_rules(&state).await?;
        for (name, earlier) in std::mem::take(&mut self.earlier) {
            Arc::make_mut(self.recorded.entry(name).or_default()).extend(earlier.iter().cloned());
        }
        state.series = Some(std::mem::take(&mut self.recorded));
        Ok(state)
    }

    /// Rules may share a name, so the series that are gone get their stale markers from the last of them, if none has failed.
    async fn record(&mut self, rule: &'a Rule, own: &mut RuleState, is_last_of_name: bool) -> Step<()> {
        let Attempt { group, writes, .. } = *self.attempt;
        if let Err(error) = &writes.samples {
            return Ok(Err(not_stored(error)));
        }
        let named = self.result(rule, own).await?.and_then(|result| {
            let labels =
                alerting::recorded_labels(&rule.def, group.def.limit, result.iter().map(|sample| &sample.labels))?;
            Ok(labels.into_iter().zip(result).map(|(labels, sample)| Sample { labels, ..sample }).collect::<Vec<_>>())
        });
        let mut samples = match named {
            Ok(samples) => samples,
            Err(error) => return Ok(Err(error)),
        };
        if samples.iter().any(|sample| self.written.contains(&sample.labels)) {
            own.warning = Some("an earlier rule of the group has recorded some of the same series".to_owned());
        }
        let name = &rule.def.name;
        let mut current = self.recorded.get(name).map(|series| HashSet::clone(series)).unwrap_or_default();
        current.extend(samples.iter().map(|sample| sample.labels.clone()));
        let ends_earlier = is_last_of_name && !self.failed.contains(name.as_str());
        if let Some(earlier) = self.earlier.get(name).filter(|_| ends_earlier) {
            samples.extend(earlier.difference(&current).cloned().map(stale));
        }
        let refusal = match self.write(samples).await? {
            Ok(refusal) => refusal,
            Err(error) => return Ok(Err(error)),
        };
        self.recorded.insert(name.clone(), Arc::new(current));
        if ends_earlier {
            self.earlier.remove(name);
        }
        Ok(refusal.map_or(Ok(()), |reason| Err(Error::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, reason))))
    }

    /// The alerts change even if `ALERTS` cannot be written.
    async fn alert(&mut self, rule: &'a Rule, own: &mut RuleState) -> Step<()> {
        let Attempt { group, next, .. } = *self.attempt;
        if next.is_after_break {
            Arc::make_mut(&mut own.alerts).restart_pending(next.tick_ms);
        }
        let advanced = match self.result(rule, own).await? {
            Ok(result) => self.advance(rule, Arc::make_mut(&mut own.alerts), &result).await?,
            Err(error) => Err(error),
        };
        let Outcome { samples, changed } = match advanced {
            Ok(outcome) => outcome,
            Err(error) => return Ok(Err(error)),
        };
        self.events
            .extend(changed.iter().map(|alert| Some(events::payload(group, &rule.def.name, alert, next.tick_ms))));
        // Everybody who may read samples would see the rows of a SQL rule.
        if !group.def.is_sql
            && let Some(reason) = self.write(samples).await?.unwrap_or_else(|error| Some(error.message))
        {
            own.warning = Some(format!("ALERTS was not stored: {reason}"));
        }
        Ok(Ok(()))
    }

    /// Runs the queries that the rule's templates ask for.
    async fn advance(&mut self, rule: &Rule, alerts: &mut Alerts, result: &[Sample]) -> Step<Outcome> {
        let (Attempt { context, group, next, .. }, mut answers) = (*self.attempt, Answers::new());
        loop {
            let (external, limit) = (&context.options.notifier.external, group.def.limit);
            let tick = alerting::Tick { time_ms: next.tick_ms, limit, external, answers: &answers };
            let mut advance = || alerts.advance(&rule.def, result, tick);
            let queries = match if result.is_empty() { advance() } else { tokio::task::block_in_place(advance) } {
                Ok(Progress::Needs(queries)) => queries,
                Ok(Progress::Done(outcome)) => return Ok(Ok(outcome)),
                Err(error) => return Ok(Err(error)),
            };
            for query in queries {
                let answer = self.promql(&query).await?;
                answers.insert(query, answer.map(|(samples, _)| samples).map_err(|error| error.message));
            }
        }
    }

    /// Runs the rule's expression, and sets its warning.
    async fn result(&mut self, rule: &Rule, own: &mut RuleState) -> Step<Vec<Sample>> {
        let group = self.attempt.group;
        if group.def.is_sql {
            return self.sql(&rule.def.expr).await;
        }
        let (samples, warning) = match self.promql(&rule.def.expr).await? {
            Ok(answer) => answer,
            Err(error) => return Ok(Err(error)),
        };
        let check = Check { time_ms: self.sampled_ms, is_empty: samples.is_empty() };
        if check.is_due(own.check, group.grid.interval_ms) {
            let tried =
                selectors::try_unmatched(&mut self.session, &rule.selectors, &mut own.matched, (own.check, check));
            let tried = tried.await;
            // A failed check is not repeated at once, because it may have taken long.
            self.settled(tried).await?.ok();
            own.check = Some(check);
        }
        own.warning = selectors::warning(&rule.selectors, &own.matched).or(warning);
        Ok(Ok(samples))
    }

    /// Also returns the first warning.
    async fn promql(&mut self, text: &str) -> Step<(Vec<Sample>, Option<String>)> {
        let answer = self.session.evaluate(text, self.sampled_ms).await;
        Ok(self
            .settled(answer)
            .await?
            .and_then(|answer| Ok((samples_of(answer.value)?, answer.warnings.into_iter().next()))))
    }

    /// Going back to the savepoint also undoes the query's settings and notifications.
    async fn sql(&mut self, text: &str) -> Step<Vec<Sample>> {
        self.session.run("SET TRANSACTION READ ONLY").await?;
        let rows = self.session.query(text, self.sampled_ms, ALERTS_MAX + 1).await;
        if rows.is_ok() {
            self.session.run("ROLLBACK TO written").await?;
        }
        Ok(self.settled(rows).await?.and_then(|(columns, rows)| match rows.len() > ALERTS_MAX {
            true => Err(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("the query returns more than {ALERTS_MAX} rows"),
            )),
            false => sql::samples(&columns, &rows),
        }))
    }

    /// Returns why some series were left out. An error of the cluster ends the attempt, because each later rule would meet it too.
    async fn write(&mut self, mut samples: Vec<Sample>) -> Step<Option<String>> {
        let Attempt { context, group, writes, .. } = *self.attempt;
        samples.retain(|sample| !self.written.contains(&sample.labels));
        if samples.is_empty() {
            return Ok(Ok(None));
        }
        if let Err(error) = &writes.samples {
            return Ok(Err(error.clone()));
        }
        let written: Result<Option<String>> = async {
            let admitted = group.open(context)?.admit(&samples, self.sampled_ms).await?;
            self.session.write(&admitted).await.map_err(unless_defined_later)?;
            self.session.run("RELEASE written; SAVEPOINT written").await?;
            Ok(admitted.refusal)
        }
        .await;
        match written {
            Ok(refusal) => {
                self.written.extend(samples.into_iter().map(|sample| sample.labels));
                Ok(Ok(refusal))
            }
            Err(error) if may_pass(&error) || ["53", "57", "58", "XX"].contains(&&error.code.as_str()[..2]) => {
                Err(error)
            }
            Err(error) => self.settled(Err(error)).await,
        }
    }

    /// After a failure, it makes the transaction usable again.
    async fn settled<T>(&mut self, done: Result<T>) -> Step<T> {
        match done {
            Err(error) if self.is_patient && may_pass(&error) => Err(error),
            Err(error) => match self.session.run("ROLLBACK TO written").await {
                Ok(()) => Ok(Err(error)),
                Err(_) => Err(error),
            },
            done => Ok(done),
        }
    }

    /// Those that have a sample at exactly the time of the last tick.
    async fn read_earlier_series(&mut self) -> Result<()> {
        let Attempt { group, former, .. } = *self.attempt;
        let Some(sampled_ms) = former.sampled_ms else { return Ok(()) };
        let recording = group.rules.iter().filter(|rule| rule.def.kind == Kind::Recording);
        let names = recording.map(|rule| rule.def.name.clone()).collect::<BTreeSet<_>>();
        for name in names {
            let matcher = Matcher { name: NAME.to_owned(), comparison: Comparison::Equal, value: name };
            let answer = self.session.evaluate(&format!("{{{matcher}}}[1ms]"), sampled_ms).await;
            if let Ok(Value::Matrix(series)) = self.settled(answer).await?.map(|answer| answer.value) {
                self.earlier.insert(matcher.value, Arc::new(series.into_iter().map(|series| series.labels).collect()));
            }
        }
        Ok(())
    }

    /// Writes stale markers for the series of rules that a reload has removed. It does not try again if that fails.
    async fn end_removed_rules(&mut self, state: &GroupState) -> Result<()> {
        let Attempt { group, former, .. } = *self.attempt;
        let removed = former.rules.iter().filter(|(id, _)| !group.def.is_sql && !state.rules.contains_key(*id));
        let mut series = removed.flat_map(|(_, rule)| rule.alerts.series()).collect::<HashSet<_>>();
        let ended = self.earlier.extract_if(.., |name, _| !self.failed.contains(name.as_str())).collect::<Vec<_>>();
        series.extend(ended.iter().flat_map(|(_, earlier)| earlier.iter().cloned()));
        self.write(series.into_iter().map(stale).collect()).await.map(drop)
    }
}

fn stale(labels: Labels) -> Sample {
    Sample::float(labels, STALE)
}

fn samples_of(value: Value) -> Result<Vec<Sample>> {
    let instant = |mut one: Samples| Sample {
        value: one.values.first().copied().unwrap_or_default(),
        histogram: one.histograms.pop().map(|(_, histogram)| Arc::new(histogram)),
        labels: one.labels,
    };
    match value {
        Value::Scalar(_, value) => Ok(vec![Sample::float(Labels::default(), value)]),
        Value::Vector(all) => Ok(all.into_iter().map(instant).collect()),
        Value::Text(..) | Value::Matrix(_) => {
            Err(Error::new(SqlState::DATATYPE_MISMATCH, "the result of a rule must be an instant vector or a scalar"))
        }
    }
}

fn not_stored(error: &Error) -> Error {
    Error::new(error.code, format!("the samples of this tick could not be stored: {}", error.message))
}

/// The table or its column was there a moment ago, so it is newer than the snapshot, and the next attempt will find it.
fn unless_defined_later(error: Error) -> Error {
    match [SqlState::UNDEFINED_TABLE, SqlState::UNDEFINED_COLUMN].contains(&error.code) {
        true => Error::new(SqlState::SERIALIZATION_FAILURE, "the table of samples has changed during the tick"),
        false => error,
    }
}
