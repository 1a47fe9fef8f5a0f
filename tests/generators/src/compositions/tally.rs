//! The counts of a search. They show whether it tested anything: a statement that fails everywhere, or finds no row, proves little.

use super::run::Verdict;
use std::collections::BTreeMap;
use std::fmt;

const ERRORS_PERCENT_MAX: usize = 2;
const REFUSALS_PERCENT_MAX: usize = 2;

#[derive(Debug, Default)]
pub struct Tally {
    pub seeds_count: usize,
    /// The seed of each difference.
    pub failed_seeds: Vec<u64>,
    kinds: BTreeMap<&'static str, usize>,
    empty_count: usize,
    errors: BTreeMap<String, usize>,
    refusals: BTreeMap<String, usize>,
}

impl Tally {
    pub(super) fn count(&mut self, kind: &'static str, verdict: &Verdict) {
        *self.kinds.entry(kind).or_default() += 1;
        match verdict {
            Verdict::Same(0) => self.empty_count += 1,
            Verdict::Same(_) | Verdict::Different(_) => (),
            Verdict::SameError(error) => *self.errors.entry(error.to_string()).or_default() += 1,
            Verdict::Refused(error) => *self.refusals.entry(error.message.clone()).or_default() += 1,
        }
    }

    /// Panics after a difference, or if too many statements ended in errors. A single seed may have many by chance.
    pub fn assert_passed(&self) {
        if let Some(seed) = self.failed_seeds.last() {
            panic!("{} differences, the last with SERIATIM_SEED={seed}", self.failed_seeds.len());
        }
        let is_within = |counts: &BTreeMap<String, usize>, percent: usize| {
            self.seeds_count == 1 || total(counts) * 100 <= total(&self.kinds) * percent
        };
        assert!(is_within(&self.errors, ERRORS_PERCENT_MAX), "too many statements failed everywhere");
        assert!(is_within(&self.refusals, REFUSALS_PERCENT_MAX), "too many statements were refused");
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} statements of {} seeds: {:?}", total(&self.kinds), self.seeds_count, self.kinds)?;
        writeln!(f, "{} differences\n{} statements gave no rows", self.failed_seeds.len(), self.empty_count)?;
        for (counts, what) in [(&self.errors, "ended in an agreed error"), (&self.refusals, "were refused")] {
            writeln!(f, "{} statements {what}", total(counts))?;
            counts.iter().try_for_each(|(message, count)| writeln!(f, "{count:>8} {message}"))?;
        }
        Ok(())
    }
}

fn total<K>(counts: &BTreeMap<K, usize>) -> usize {
    counts.values().sum()
}
