//! Whole histories of one session: random tables with rules, writes through every protocol, DDL, sealing, tiering and nested queries.
//!
//! 1. `draw` turns a seed into steps, each of which has only one right answer.
//! 2. `run` gives each step to the product, to its plain twin and to PostgreSQL, and compares the outcomes. The twin is a second database
//!    of the same server, in which `seriatim.disable_shortcuts` is `all`.
//! 3. `shrink` cuts a history that showed a difference down to a short script.

mod draw;
mod markup;
mod run;
mod shrink;
mod step;
mod tally;

pub use run::Servers;
pub use tally::Tally;

use crate::budget::Budget;
use dice::number;
use markup::{Dialect, with_parameters};
use run::{Databases, Side, Verdict};
use std::collections::BTreeSet;

pub struct Search {
    pub servers: Servers,
    pub budget: Budget,
    /// No history is begun after so many statements.
    pub statements_max: usize,
    /// How often a history may be replayed to shrink one failure.
    pub replays_max: usize,
    /// The twin costs most, because it plans every statement. Beside PostgreSQL, it runs only the seeds that are multiples of this.
    pub twin_every: u64,
}

impl Search {
    /// Reads `SERIATIM_STATEMENTS`, `SERIATIM_REPLAYS`, `SERIATIM_TWIN_EVERY` and the variables of a `Budget`.
    pub fn from_environment(servers: Servers) -> Search {
        let statements = number("SERIATIM_STATEMENTS");
        let mut budget = Budget::from_environment(if servers.postgres.is_some() { 2 } else { 1 });
        budget.seeds_max = statements.unwrap_or(budget.seeds_max);
        Search {
            servers,
            budget,
            statements_max: statements.map_or(usize::MAX, |count| count as usize),
            twin_every: number("SERIATIM_TWIN_EVERY").or(number("SERIATIM_SEED").map(|_| 1)).unwrap_or(4),
            replays_max: number("SERIATIM_REPLAYS").map_or(200, |count| count as usize),
        }
    }

    /// Prints each failure as soon as it is shrunk, and the counts at the end.
    pub fn run(&self) -> Tally {
        let mut tally = Tally::default();
        for seed in self.budget.seeds() {
            self.run_history(seed, &mut tally);
            if tally.statements >= self.statements_max || tally.failed_seeds.len() >= self.budget.failures_max {
                break;
            }
        }
        println!("{tally}");
        tally
    }

    fn run_history(&self, seed: u64, tally: &mut Tally) {
        let sides: &[Side] = match self.servers.postgres {
            None => &[Side::Product, Side::Twin],
            Some(_) if seed.is_multiple_of(self.twin_every) => &[Side::Product, Side::Twin, Side::Postgres],
            Some(_) => &[Side::Product, Side::Postgres],
        };
        let mut databases = Databases::create(&self.servers, sides);
        let (mut passed, mut shown) = (Vec::new(), BTreeSet::new());
        tally.histories += 1;
        tally.with_twin += usize::from(sides.contains(&Side::Twin));
        for step in draw::history(seed) {
            let verdict = databases.compare(&step);
            tally.count(&step, &verdict);
            let Verdict::Different(difference) = verdict else {
                passed.push(step);
                continue;
            };
            tally.failed_seeds.push(seed);
            let can_go_on = step.kind.is_query() && !difference.is_fatal;
            // Statements come again, and so do their differences.
            if can_go_on && !shown.insert((difference.symptom.clone(), with_parameters(&step.sql, Dialect::Seriatim).0))
            {
                continue;
            }
            println!("-- SERIATIM_SEED={seed}, step {}: {}", passed.len(), difference.symptom);
            let failure = shrink::Failure { before: passed.clone(), step, difference };
            println!("{}", failure.shrunk(&mut databases, &self.servers, self.replays_max));
            if !can_go_on || tally.failed_seeds.len() >= self.budget.failures_max {
                return;
            }
        }
    }
}
