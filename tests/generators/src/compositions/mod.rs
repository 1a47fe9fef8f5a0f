//! Queries from a typed grammar, in which any expression stands in any clause and any query below any other. Unlike the histories,
//! they have only seven types and fixed tables. In return, inherited orders, the calls of a function that writes, and row locks are compared too.
//!
//! 1. `draw` turns a seed into tables and cases, each of which has only one right answer.
//! 2. `run` gives each case to the product and to PostgreSQL, and compares the outcomes.
//! 3. A case that differs is cut down to its shortest subquery that differs too, and to the definitions that this needs.

mod draw;
mod run;
mod tally;

pub use tally::Tally;

use crate::budget::Budget;
use crate::connection::Server;
use crate::shrink::shortened;
use draw::{Case, Definition, Step};
use run::{Databases, Difference, Verdict};

/// A case that ran into the timeout is not shrunk, because each replay would take as long.
const TIMEOUT: &str = "57014";

pub struct Search {
    pub product: Server,
    pub postgres: Server,
    pub budget: Budget,
    /// Shrinking creates a few dozen databases for each failure.
    pub shrinks: bool,
}

impl Search {
    /// Prints each failure as soon as it is found, and the counts at the end.
    pub fn run(&self) -> Tally {
        let mut tally = Tally::default();
        for seed in self.budget.seeds() {
            self.run_seed(seed, &mut tally);
            if tally.failed_seeds.len() >= self.budget.failures_max {
                break;
            }
        }
        println!("{tally}");
        tally
    }

    fn run_seed(&self, seed: u64, tally: &mut Tally) {
        let (script, cases) = draw::script(seed);
        let mut databases = self.create(&script).unwrap_or_else(|error| panic!("SERIATIM_SEED={seed}: {error}"));
        tally.seeds_count += 1;
        for (number, case) in cases.iter().enumerate() {
            let steps = [case.definitions.as_slice(), &case.steps].concat();
            let verdict = databases.compare(&steps);
            tally.count(case.kind, &verdict);
            let Verdict::Different(difference) = verdict else { continue };
            tally.failed_seeds.push(seed);
            // This comes first, because nothing can be replayed if the server has died.
            println!("-- SERIATIM_SEED={seed}, case {number}");
            print_failure(&script, &steps, &difference);
            if self.shrinks && difference.codes[0].as_deref() != Some(TIMEOUT) {
                self.print_shrunk(&mut databases, &script, case, difference);
            }
            if tally.failed_seeds.len() >= self.budget.failures_max {
                return;
            }
        }
    }

    fn print_shrunk(&self, databases: &mut Databases, script: &[Definition], case: &Case, mut last: Difference) {
        let mut differs = |databases: &mut Databases, steps: &[Step]| match databases.compare(steps) {
            Verdict::Different(difference) if difference.codes == last.codes => {
                last = difference;
                true
            }
            _ => false,
        };
        let with_definitions = |steps: &[Step]| [case.definitions.as_slice(), steps].concat();
        let mut parts = case.parts.chunks(1).map(with_definitions);
        let steps = parts.find(|steps| differs(databases, steps)).unwrap_or_else(|| with_definitions(&case.steps));
        let script =
            shortened(script.to_vec(), |rest| self.create(rest).is_ok_and(|mut fresh| differs(&mut fresh, &steps)));
        println!("-- The same failure, shrunk:");
        print_failure(&script, &steps, &last);
    }

    fn create(&self, script: &[Definition]) -> Result<Databases, String> {
        Databases::create(&self.product, &self.postgres, script)
    }
}

fn print_failure(script: &[Definition], steps: &[Step], difference: &Difference) {
    for Definition { sql, is_ours } in script {
        println!("{sql};{}", if *is_ours { "  -- not in PostgreSQL" } else { "" });
    }
    for Step { sql, session, .. } in steps {
        println!("{}{sql};", if *session == 0 { "" } else { "/* session 2 */ " });
    }
    println!("{}\n", difference.report);
}
