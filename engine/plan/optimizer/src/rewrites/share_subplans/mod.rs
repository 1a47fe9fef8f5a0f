//! Computes a repeated part of a plan once if that is cheaper, whether it comes from a `WITH` query, a view or repeated text.
//! ```text
//! SELECT … FROM totals a JOIN totals b USING (k) WHERE a.year = 2024 AND b.year = 2025
//! totals of 2024 ⋈ totals of 2025   =>   (Filter 2024: s) ⋈ (Filter 2025: s)
//!                                        s = totals of 2024 or 2025
//! ```
//! It is valid when the invariants below hold.
//!
//! 1. `sites` lists the subplans that have the same operators over the same tables. Each has its reader's conditions and columns by now.
//! 2. `merge` makes one plan of them, with all rows and columns that any of them has.
//! 3. `gain` compares its cost with that of the copies. If it is lower, each copy becomes a scan of a `subplan`.
//!
//! A `materialized` query has no copies, and becomes a subplan as it is.
//!
//! The planner plans each subplan by itself, and keeps its rows where they are computed.
//!
//! Invariants
//! - A subplan reads only stored tables and later subplans, and calls nothing volatile. So its readers never wait in a circle.
//! - An expression that can fail is computed only for rows for which one of the copies would have computed it. Row security relies on that.
//! - Nothing in a recursive query is shared.

mod gain;
mod materialized;
mod merge;
mod sites;
mod subplan;

pub use subplan::{Subplan, estimate};

use crate::cost::Estimator;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::logical_expr::{LogicalPlan, TableScan};
use merge::{Merged, Merger};
use semantics::plans::PlanWalk;
use sites::Site;
use std::collections::HashSet;
use std::sync::Arc;

/// Bounds the time of planning: how many copies are merged on trial in one statement.
const TRIALS_MAX: usize = 256;

/// Whether a scan reads a stored table.
pub type IsStored = fn(&TableScan) -> bool;

pub struct Sharing {
    /// The statement's own plan.
    pub main: LogicalPlan,
    /// Each with its plan, which reads only later ones.
    pub subplans: Vec<(Arc<Subplan>, LogicalPlan)>,
}

/// Whether `share_subplans` could find anything. It needs no statistics.
pub fn has_repeats(plan: &LogicalPlan, is_stored: IsStored) -> bool {
    !sites::groups(std::slice::from_ref(plan), is_stored).is_empty() || materialized::has_any(plan, is_stored)
}

/// `None` if nothing is worth sharing. No subplan is expected to have more than `bytes_max`.
pub fn share_subplans(
    plan: LogicalPlan,
    is_stored: IsStored,
    estimator: &Estimator<'_>,
    bytes_max: usize,
) -> Result<Option<Sharing>> {
    let mut search = Search { merger: Merger::default(), estimator, bytes_max, trials_left: TRIALS_MAX };
    let (mut subplans, mut plans) = materialized::taken_out(plan, is_stored, estimator)?;
    let mut declined = HashSet::new();
    'anew: loop {
        for group in sites::groups(&plans, is_stored) {
            let merged = if declined.contains(&group[0].shape) { None } else { search.best(&group) };
            let Some(merged) = merged else {
                declined.insert(group[0].shape);
                continue;
            };
            let (subplan, plan, scans) = Subplan::of(subplans.len() + 1, &merged, estimator)?;
            let copies = merged.readers.iter().map(|reader| reader.copy).zip(scans).collect::<Vec<_>>();
            plans = plans.into_iter().map(|plan| replaced(plan, &copies)).chain([Ok(plan)]).collect::<Result<_>>()?;
            subplans.push(subplan);
            continue 'anew;
        }
        let main = plans.remove(0);
        return Ok((!plans.is_empty()).then(|| Sharing { main, subplans: subplans.into_iter().zip(plans).collect() }));
    }
}

struct Search<'a, 'b> {
    merger: Merger,
    estimator: &'a Estimator<'b>,
    bytes_max: usize,
    trials_left: usize,
}

impl Search<'_, '_> {
    /// Merges all sites if that gains, or else those that gain together with one of them.
    fn best<'a>(&mut self, sites: &'a [Site]) -> Option<Merged<'a>> {
        let costs = sites.iter().take(self.trials_left).map(|site| (site, gain::cost_alone(site, self.estimator)));
        let sites = costs.filter(|(_, cost)| *cost >= gain::GAIN_MIN.get()).collect::<Vec<_>>();
        if sites.len() > 2
            && let Some((merged, _)) = self.tried(&sites)
        {
            return Some(merged);
        }
        (0..sites.len()).find_map(|first| {
            let (mut chosen, mut best, mut most) = (vec![sites[first]], None, 0.0);
            for site in &sites[first + 1..] {
                chosen.push(*site);
                match self.tried(&chosen) {
                    Some((merged, gain)) if gain > most => (best, most) = (Some(merged), gain),
                    _ => chosen.truncate(chosen.len() - 1),
                }
            }
            best
        })
    }

    /// Each site comes with its cost, and the result with its gain.
    fn tried<'a>(&mut self, sites: &[(&'a Site, f64)]) -> Option<(Merged<'a>, f64)> {
        self.trials_left = self.trials_left.checked_sub(sites.len())?;
        let merged = self.merger.merged(&sites.iter().map(|(site, _)| &site.top).collect::<Vec<_>>())?;
        let alone = sites.iter().map(|(_, cost)| cost).sum::<f64>();
        let gain = gain::gain(alone, &merged, self.estimator, self.bytes_max)?;
        Some((merged, gain))
    }
}

/// `copies` has each copy with what takes its place.
fn replaced(plan: LogicalPlan, copies: &[(&LogicalPlan, LogicalPlan)]) -> Result<LogicalPlan> {
    let replaced = plan.change_nested_down(&mut |node| {
        Ok(match copies.iter().find(|(copy, _)| **copy == node) {
            Some((_, scan)) => Transformed::new(scan.clone(), true, TreeNodeRecursion::Jump),
            None if matches!(node, LogicalPlan::RecursiveQuery(_)) => {
                Transformed::new(node, false, TreeNodeRecursion::Jump)
            }
            None => Transformed::no(node),
        })
    });
    replaced.data()
}
