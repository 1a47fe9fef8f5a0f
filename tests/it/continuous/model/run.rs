//! Runs one history, and compares the server with the model after each step.

use super::buckets::{Hour, text};
use super::rule::Model;
use super::servers::Target;
use super::sql;
use super::steps::{Action, Definition, History, Row, Step, Total};
use super::timescale::Invalidations;
use std::ops::Range;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Symptom {
    Error,
    WrongAggregate,
    WrongQuery,
    NoNotice,
}

pub struct Failure {
    pub symptom: Symptom,
    /// The steps after so many were not needed.
    pub steps_count: usize,
    /// The statements for `psql`, and then what was wrong.
    pub script: String,
}

/// What a search has done, so that a test can tell that it has checked something.
#[derive(Debug, Default)]
pub struct Tally {
    pub histories: usize,
    pub steps: usize,
    /// Whether an aggregate has answered a query of the hypertable.
    pub saw_automatic_use: bool,
}

pub async fn run(target: &mut Target, history: &History, tally: &mut Tally) -> Result<(), Failure> {
    let mut run = Run { target, tally, script: "SET TIME ZONE 'UTC';\n".to_owned(), steps_count: 0 };
    let outcome = run.steps(history).await;
    target.session.run("ROLLBACK").await;
    for statement in sql::CLEANUP {
        target.session.run(statement).await;
    }
    outcome
}

struct Run<'a> {
    target: &'a mut Target,
    tally: &'a mut Tally,
    script: String,
    steps_count: usize,
}

impl Run<'_> {
    async fn steps(&mut self, history: &History) -> Result<(), Failure> {
        for statement in sql::setup(history) {
            self.execute(&statement).await?;
        }
        let (mut model, mut invalidations) = (Model::new(), Invalidations::default());
        let mut at_begin: Option<Model> = None;
        // Wrong rows are the worse fault, so the history goes on after a missing notice.
        let mut outcome = Ok(());
        let check_every = dice::number("SERIATIM_CHECK_EVERY").unwrap_or(1) as usize;
        for step in &history.steps {
            self.steps_count += 1;
            if !has_meaning(step, &model, at_begin.is_some()) {
                continue;
            }
            let (chunks, mut next) = (self.chunks(step).await?, model.clone());
            next.apply(step, &chunks);
            let is_ours = !self.target.is_timescale();
            let steps =
                if is_ours { vec![step.clone()] } else { invalidations.translate(step, &chunks, &model, &next) };
            if steps.is_empty() {
                continue;
            }
            self.target.session.take_notices();
            for statement in steps.iter().flat_map(sql::statements) {
                self.execute(&statement).await?;
            }
            if is_ours && next.needs_notice && outcome.is_ok() && !self.was_told_a_refresh() {
                outcome = Err(self.failure(Symptom::NoNotice, "-- No notice gives a refresh."));
            }
            model = next;
            match step {
                Step::Begin => at_begin = Some(model.clone()),
                Step::Commit => at_begin = None,
                Step::Rollback => model = at_begin.take().expect("a transaction is open"),
                Step::Event(event) => {
                    self.script += &format!("-- {event:?}\n");
                    self.target.undergo(*event).await;
                }
                _ => {}
            }
            self.tally.steps += 1;
            let is_due = self.steps_count.is_multiple_of(check_every) || self.steps_count == history.steps.len();
            if is_due {
                self.check(step, &model, check_every > 1).await?;
            }
        }
        outcome
    }

    async fn check(&mut self, step: &Step, model: &Model, has_skipped: bool) -> Result<(), Failure> {
        let views: Vec<usize> = match step {
            _ if has_skipped => model.aggregates.keys().copied().collect(),
            Step::Begin | Step::On(_, Action::Schedule(_)) => return Ok(()),
            // It cannot change the aggregates that were created before this one.
            Step::On(view, _) => model.aggregates.range(*view..).map(|(view, _)| *view).collect(),
            _ => model.aggregates.keys().copied().collect(),
        };
        for view in views {
            self.compare(&format!("TABLE v{view}"), &model.shown(view), Symptom::WrongAggregate).await?;
        }
        // Whatever an aggregate keeps, a query of the hypertable that it could answer has only the rows that are there.
        let definitions = model.aggregates.values().map(|it| it.definition).filter(|it| it.lower.is_none());
        let definitions = definitions.collect::<Vec<_>>();
        let Some(own) = definitions.get(self.steps_count % definitions.len().max(1)) else { return Ok(()) };
        let query = sql::of_readings(own.bucket, "meter", "sum(kwh)", "");
        let expected = model.evaluate(Definition { total: Total::Sum, ..*own }, &model.rows);
        self.compare(&query, &expected, Symptom::WrongQuery).await?;
        if !self.tally.saw_automatic_use && !self.target.is_timescale() {
            let plan = self.ask(&format!("EXPLAIN {query}")).await?;
            self.tally.saw_automatic_use = plan.concat().iter().any(|line| line.contains("(partials"));
        }
        Ok(())
    }

    async fn compare(&self, query: &str, expected: &[Row], symptom: Symptom) -> Result<(), Failure> {
        let line = |row: &Row| format!("{}|{}|{}|{}", text(row.hour), row.key, row.count, row.total);
        let expected = expected.iter().map(line).collect::<Vec<_>>();
        let mut found = self.ask(query).await?.iter().map(|row| row.join("|")).collect::<Vec<_>>();
        found.sort();
        if found == expected {
            return Ok(());
        }
        Err(self.failure(symptom, &format!("{query};\n-- found:    {found:?}\n-- expected: {expected:?}")))
    }

    async fn chunks(&self, step: &Step) -> Result<Vec<Range<Hour>>, Failure> {
        let Some(query) = sql::chunks(step) else { return Ok(Vec::new()) };
        let hour = |text: &str| text.parse::<Hour>().unwrap();
        Ok(self.ask(&query).await?.iter().map(|row| hour(&row[0])..hour(&row[1])).collect())
    }

    fn was_told_a_refresh(&self) -> bool {
        self.target.session.take_notices().iter().any(|notice| {
            let parts = [Some(notice.message()), notice.detail(), notice.hint()];
            parts.into_iter().flatten().any(|part| part.contains("refresh_continuous_aggregate"))
        })
    }

    async fn execute(&mut self, statement: &str) -> Result<(), Failure> {
        self.ask(statement).await?;
        self.script += &format!("{statement};\n");
        Ok(())
    }

    async fn ask(&self, statement: &str) -> Result<Vec<Vec<String>>, Failure> {
        match self.target.session.try_rows(statement).await {
            Ok(rows) => {
                Ok(rows.into_iter().map(|row| row.into_iter().map(Option::unwrap_or_default).collect()).collect())
            }
            Err(error) => {
                let said = error.as_db_error().map(|it| format!("{}: {}", it.code().code(), it.message()));
                let said = said.unwrap_or_else(|| panic!("{}{statement};\n{error:?}", self.script));
                Err(self.failure(Symptom::Error, &format!("{statement};\n-- {said}")))
            }
        }
    }

    fn failure(&self, symptom: Symptom, ending: &str) -> Failure {
        Failure { symptom, steps_count: self.steps_count, script: format!("{}{ending}", self.script) }
    }
}

fn has_meaning(step: &Step, model: &Model, is_in_transaction: bool) -> bool {
    let exists = |view: &usize| model.aggregates.contains_key(view);
    match step {
        _ if is_in_transaction && !step.can_be_in_transaction() => false,
        Step::Commit | Step::Rollback => is_in_transaction,
        Step::Insert(rows) => !rows.is_empty(),
        Step::On(_, Action::Create { definition, .. }) => definition.lower.as_ref().is_none_or(exists),
        Step::On(view, Action::RunPolicies) => exists(view) && !model.aggregates[view].policies.is_empty(),
        Step::On(view, Action::Import(row)) => exists(view) && model.aggregates[view].takes_import(row.hour),
        Step::On(view, _) => exists(view),
        _ => true,
    }
}
