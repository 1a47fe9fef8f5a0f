//! Random interleavings of two to four sessions on different servers.
//!
//! 1. `case` draws the steps from a seed. They consist of the kinds in `statement`, and of the lines of one `family` of DDL.
//! 2. `runner` sends them, and records a `history`.
//! 3. `guarantees` checks that against the isolation levels, with the help of a naive `model`. Nothing is tolerated there.
//! 4. `differences` compares it with PostgreSQL's history, if the case has no races and PostgreSQL knows its SQL.
//! 5. Unless PostgreSQL has confirmed all of it, the committed DDL runs again serially, and must leave the same.
//! 6. A failing case is shrunk, and printed as a script for `tests/interleavings`.
//!
//! Several lanes do this at once, each in its own database, and at times beside a `crowd`. No server fails meanwhile; that is left to the
//! simulations.

mod case;
mod crowd;
mod differences;
mod family;
mod guarantees;
mod history;
mod model;
mod runner;
mod statement;

pub use history::lines;
pub use runner::Scratch;

use crate::budget::Budget;
use crate::connection::{Error, Server};
use crate::shrink::shortened;
use case::{Case, Protocol, Step};
use crowd::Crowd;
use differences::Comparison;
use history::{History, MESSAGE, Response};
use model::Position;
use runner::Runner;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Mutex;

/// A difference from PostgreSQL is a failure if it shows in so many runs in a row. Otherwise the case is not deterministic.
const COMPARISONS_MAX: usize = 3;

/// The share of the compared interleavings whose difference from PostgreSQL may be excused. About 18 % are.
const EXCUSED_SHARE_MAX: f64 = 0.25;
/// By chance, a run exceeds that share by up to so many standard deviations.
const DEVIATIONS_MAX: f64 = 4.0;

/// The verdicts of a comparison. The second is followed by its excuse.
const AGREES: &str = "PostgreSQL agrees";
const DIFFERS: &str = "PostgreSQL differs: ";

const EXPECTED_LINES_MAX: usize = 5;

pub struct Search {
    /// The sessions `a` to `d` go to these in turn.
    pub servers: Vec<Server>,
    /// With it, the seeds that have twins are left out.
    pub postgres: Option<Server>,
    pub lanes_count: usize,
    pub budget: Budget,
    /// Shrinking a failure takes about thirty runs.
    pub shrinks: bool,
}

#[derive(Default)]
pub struct Report {
    pub counts: BTreeMap<String, usize>,
    pub failed_seeds: Vec<u64>,
}

impl Search {
    /// Prints each failure as soon as it is shrunk.
    pub fn run(&self) -> Report {
        let shared = Mutex::new((self.budget.seeds(), Report::default()));
        let lock = || shared.lock().expect("no lane panics");
        let work = || {
            let mut lane = Lane { search: self, runners: None };
            let goes_on = |_: &u64| lock().1.failed_seeds.len() < self.budget.failures_max;
            for seed in std::iter::from_fn(|| lock().0.next()).take_while(goes_on) {
                let case = Case::new(seed);
                // A comparison ends at its first excused difference, which twins reach after a few of their many steps.
                if case.has_twins && self.postgres.is_some() {
                    continue;
                }
                let crowd = Crowd::of(seed, &self.servers);
                match crowd.as_ref().map_err(|error| Failure::from(error.clone())).and_then(|_| lane.check(&case)) {
                    Ok((history, verdict)) => lock().1.add(&case, &history, verdict),
                    Err(failure) => {
                        lock().1.failed_seeds.push(seed);
                        let failure = if self.shrinks { lane.shrink(case, failure) } else { failure };
                        println!("== SERIATIM_SEED={seed}: {}", failure.text);
                    }
                }
            }
        };
        std::thread::scope(|scope| (0..self.lanes_count).for_each(|_| drop(scope.spawn(work))));
        std::mem::take(&mut lock().1)
    }
}

struct Failure {
    check: Check,
    /// A title and a script.
    text: String,
}

#[derive(PartialEq, Eq)]
enum Check {
    Running,
    Guarantees,
    Postgres,
    SerialDdl,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure { check: Check::Running, text: format!("{error}\n") }
    }
}

struct Lane<'a> {
    search: &'a Search,
    /// Ours and PostgreSQL's.
    runners: Option<(Runner, Option<Runner>)>,
}

impl Lane<'_> {
    fn check(&mut self, case: &Case) -> Result<(History, String), Failure> {
        let Search { servers, postgres, .. } = self.search;
        let (mut ours, mut theirs) = match self.runners.take() {
            Some(runners) => runners,
            None => (Runner::open(servers)?, postgres.as_ref().map(Runner::open_postgres).transpose()?),
        };
        let mut outcome = check(case, &mut ours, theirs.as_mut());
        for _ in 1..COMPARISONS_MAX {
            if outcome.as_ref().is_err_and(|failure| failure.check == Check::Postgres) {
                let again = check(case, &mut ours, theirs.as_mut());
                outcome = again.map(|(history, _)| (history, format!("{DIFFERS}only in some runs")));
            }
        }
        if !outcome.as_ref().is_err_and(|failure| failure.check == Check::Running) {
            self.runners = Some((ours, theirs));
        }
        outcome
    }

    /// Leaves out sessions, steps, statements and rows for as long as the same check fails.
    fn shrink(&mut self, mut case: Case, mut failure: Failure) -> Failure {
        if failure.check == Check::Running {
            // Each further run could hang for minutes.
            failure.text.extend(case.steps.iter().map(|step| format!("# {}: {}\n", step.session, step.sql())));
            return failure;
        }
        let mut fails = |case: &Case| {
            let again = self.check(case).err().filter(|again| again.check == failure.check);
            again.map(|again| failure = again).is_some()
        };
        let mut edit = |case: &mut Case, change: &dyn Fn(&mut Case)| {
            let mut smaller = case.clone();
            change(&mut smaller);
            let is_kept = smaller != *case && fails(&smaller);
            if is_kept {
                *case = smaller;
            }
            is_kept
        };
        edit(&mut case, &|it| it.protocol = Protocol::Simple);
        edit(&mut case, &|it| it.steps.iter_mut().for_each(|step| step.races = false));
        edit(&mut case, &|it| it.steps.iter_mut().for_each(|step| step.is_in_do_block = false));
        for session in case.levels.clone().into_keys() {
            edit(&mut case, &|it| {
                it.steps.retain(|step| step.session != session);
                it.levels.remove(&session);
            });
        }
        shortened(case.steps.clone(), |steps| edit(&mut case, &|it| it.steps = steps.to_vec()));
        for (at, Step { statements, idempotency_key, .. }) in case.steps.clone().into_iter().enumerate() {
            // The model expects that a step with an idempotency key writes.
            let may_shrink = |rest: &[_]| idempotency_key.is_none() && !rest.is_empty();
            shortened(statements, |rest| {
                may_shrink(rest) && edit(&mut case, &|it| it.steps[at].statements = rest.to_vec())
            });
        }
        for (_, row) in case.rows.clone() {
            edit(&mut case, &|it| it.rows.retain(|(_, other)| other.k != row.k));
        }
        shortened(case.shows.clone(), |shows| edit(&mut case, &|it| it.shows = shows.to_vec()));
        failure
    }
}

/// Returns our history, and how it compares with PostgreSQL's.
fn check(case: &Case, ours: &mut Runner, theirs: Option<&mut Runner>) -> Result<(History, String), Failure> {
    let history = ours.run(case)?;
    let failure = |check, title: &str| Failure { check, text: format!("{title}\n{}", history.script(case)) };
    let ddl = guarantees::check(case, &history.events).map_err(|why| failure(Check::Guarantees, &why))?;
    let is_comparable =
        !case.needs_timescaledb && case.steps.iter().all(|step| !step.races && step.idempotency_key.is_none());
    let mut verdict = "PostgreSQL was not asked".to_owned();
    if let Some(theirs) = theirs.filter(|_| is_comparable) {
        let expected = theirs.run(case)?;
        match differences::compare(&history, &expected) {
            Comparison::Same => return Ok((history, AGREES.to_owned())),
            Comparison::Tolerated(reason) => verdict = format!("{DIFFERS}{reason}"),
            Comparison::Different => {
                let text = with_difference(&history.script(case), &expected.script(case));
                return Err(Failure { check: Check::Postgres, text: format!("PostgreSQL differs\n{text}") });
            }
        }
    }
    match serial_difference(case, &history, ddl, ours)? {
        Some(why) => Err(failure(Check::SerialDdl, &format!("if the committed DDL runs serially, {why}"))),
        None => Ok((history, verdict)),
    }
}

/// Our script, with a comment before the first line in which PostgreSQL's differs.
fn with_difference(ours: &str, theirs: &str) -> String {
    let (mut script, mut expected) =
        (String::new(), Some(theirs.lines().filter(|line| !line.starts_with(MESSAGE)).peekable()));
    for line in ours.lines() {
        if let Some(rest) = expected.take_if(|rest| !line.starts_with(MESSAGE) && rest.next_if_eq(&line).is_none()) {
            script.extend(rest.take(EXPECTED_LINES_MAX).map(|line| format!("# PostgreSQL: {line}\n")));
        }
        script.extend([line, "\n"]);
    }
    script
}

/// Runs the DDL in the order of its commits and, if that leaves something else, in other orders: that of its answers, and those
/// in which one transaction goes first or last.
fn serial_difference(
    case: &Case,
    history: &History,
    mut ddl: Vec<Position>,
    runner: &mut Runner,
) -> Result<Option<String>, Error> {
    let mut difference = |ddl: &[Position]| -> Result<_, Error> {
        let statements = ddl.iter().map(|(event, index)| &history.events[*event].step.statements[*index]);
        Ok(match runner.run_serially(case, &statements.collect::<Vec<_>>())? {
            Ok(shown) if shown == history.shown => None,
            Ok(shown) => Some(format!("it leaves {:?}", shown.iter().map(Response::script).collect::<Vec<_>>())),
            Err(why) => Some(why),
        })
    };
    if case.setup.is_empty() || difference(&ddl)?.is_none() {
        return Ok(None);
    }
    let transaction = |(event, _): &Position| history.events[*event].transaction;
    for moved in ddl.iter().map(transaction).collect::<BTreeSet<_>>() {
        let (own, rest): (Vec<_>, Vec<_>) = ddl.iter().partition(|it| transaction(it) == moved);
        if difference(&[&own[..], &rest].concat())?.is_none() || difference(&[rest, own].concat())?.is_none() {
            return Ok(None);
        }
    }
    ddl.sort_by_key(|(event, _)| history.events[*event].answered);
    difference(&ddl)
}

impl Report {
    /// Whether so many differences were excused that the comparison with PostgreSQL proves too little.
    pub fn excuses_too_many(&self) -> bool {
        let (excused, compared) = self.excused_and_compared();
        let expected = compared as f64 * EXCUSED_SHARE_MAX;
        excused as f64 > expected + DEVIATIONS_MAX * (expected * (1.0 - EXCUSED_SHARE_MAX)).sqrt()
    }

    fn excused_and_compared(&self) -> (usize, usize) {
        let differing = self.counts.iter().filter(|(name, _)| name.starts_with(DIFFERS));
        let excused = differing.map(|(_, count)| count).sum::<usize>();
        (excused, excused + self.counts.get(AGREES).copied().unwrap_or(0))
    }

    fn add(&mut self, case: &Case, history: &History, verdict: String) {
        let mut count = |name: &str, count: usize| *self.counts.entry(name.to_owned()).or_default() += count;
        count("Interleavings that passed", 1);
        count(&verdict, 1);
        count(&format!("Interleavings with {:?} statements", case.protocol), 1);
        count("Interleavings with DDL", case.has_ddl.into());
        for event in &history.events {
            count("Statements", event.step.statements.len());
            count("Steps that waited", event.has_waited().into());
            if let Some(code) = event.response.code() {
                count(&format!("Steps with an error of class {}", &code[..2]), 1);
            }
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, count) in &self.counts {
            writeln!(f, "{count:>9}  {name}")?;
        }
        let (excused, compared) = self.excused_and_compared();
        if let Some(percent) = (100 * excused).checked_div(compared) {
            let ceiling = 100.0 * EXCUSED_SHARE_MAX;
            writeln!(f, "{excused:>9}  Excused differences: {percent} % of {compared}, with a ceiling of {ceiling} %")?;
        }
        write!(f, "{:>9}  Failures", self.failed_seeds.len())?;
        self.failed_seeds.iter().try_for_each(|seed| write!(f, ", SERIATIM_SEED={seed}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ceiling_of_excuses_allows_for_chance_in_a_short_run() {
        let exceeds = |(excused, agreed): (usize, usize)| {
            let counts = BTreeMap::from([(format!("{DIFFERS}by chance"), excused), (AGREES.to_owned(), agreed)]);
            Report { counts, failed_seeds: Vec::new() }.excuses_too_many()
        };
        assert_eq!([(0, 0), (4, 0), (20, 30), (2500, 7500)].map(exceeds), [false; 4]);
        assert_eq!([(10, 0), (30, 20), (2800, 7200)].map(exceeds), [true; 3]);
    }
}
