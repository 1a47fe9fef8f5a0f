//! The counts of a search. They show whether it tested anything: a statement that fails everywhere, or finds no row, proves little.

use super::run::Verdict;
use super::step::Step;
use std::collections::BTreeMap;
use std::fmt;

const ERRORS_PERCENT_MAX: usize = 15;
const REFUSALS_PERCENT_MAX: usize = 2;

#[derive(Debug, Default)]
pub struct Tally {
    pub histories: usize,
    pub with_twin: usize,
    /// A statement counts once, however many databases ran it.
    pub statements: usize,
    /// The seed of each difference.
    pub failed_seeds: Vec<u64>,
    kinds: BTreeMap<String, usize>,
    protocols: BTreeMap<String, usize>,
    empty_queries: usize,
    /// By SQLSTATE, with the first message.
    errors: BTreeMap<String, (usize, String)>,
    other_violations: usize,
    refusals: BTreeMap<String, usize>,
}

impl Tally {
    pub(super) fn count(&mut self, step: &Step, verdict: &Verdict) {
        let count = step.sql.lines().count();
        self.statements += count;
        *self.kinds.entry(format!("{:?}", step.kind)).or_default() += count;
        *self.protocols.entry(format!("{:?}", step.protocol)).or_default() += count;
        match verdict {
            Verdict::Same { rows_count: 0 } if step.kind.is_query() => self.empty_queries += count,
            Verdict::Same { .. } | Verdict::Different(_) => (),
            Verdict::SameError(error) => {
                self.errors.entry(error.code.clone()).or_insert_with(|| (0, error.message.clone())).0 += count;
            }
            Verdict::OtherViolation => self.other_violations += count,
            Verdict::Refused(error) => {
                let without_names = error.message.replace(|c: char| c.is_ascii_digit(), "");
                *self.refusals.entry(without_names).or_default() += count;
            }
        }
    }

    /// Panics after a difference, or if too many statements ended in errors. A single history may have many by chance.
    pub fn assert_passed(&self) {
        if let Some(seed) = self.failed_seeds.last() {
            panic!("{} differences, the last with SERIATIM_SEED={seed}", self.failed_seeds.len());
        }
        let is_within = |count: usize, percent: usize| self.histories == 1 || count * 100 <= self.statements * percent;
        assert!(is_within(self.errors_count(), ERRORS_PERCENT_MAX), "too many statements failed everywhere");
        assert!(is_within(self.refusals.values().sum(), REFUSALS_PERCENT_MAX), "too many statements were refused");
    }

    fn errors_count(&self) -> usize {
        self.errors.values().map(|(count, _)| count).sum()
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tally { statements, histories, with_twin, kinds, protocols, .. } = self;
        writeln!(f, "{statements} statements in {histories} histories, {with_twin} of them with the twin")?;
        writeln!(f, "{} differences", self.failed_seeds.len())?;
        writeln!(f, "{kinds:?}\n{protocols:?}\n{} queries gave no rows", self.empty_queries)?;
        writeln!(f, "{} writes failed everywhere, but on different violations", self.other_violations)?;
        writeln!(f, "{} statements ended in an agreed error", self.errors_count())?;
        for (code, (count, message)) in &self.errors {
            writeln!(f, "{count:>8} {code}, such as: {message}")?;
        }
        writeln!(f, "{} statements were refused", self.refusals.values().sum::<usize>())?;
        self.refusals.iter().try_for_each(|(message, count)| writeln!(f, "{count:>8} {message}"))
    }
}
