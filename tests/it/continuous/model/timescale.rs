//! Which steps TimescaleDB must answer as the model does. Running those there checks the model itself.
//!
//! TimescaleDB has no history and no live aggregates. Its buckets stay until a refresh covers them, and that computes them from the
//! rows that are left. So a step is left out if it needs one of our additions, and a live aggregate is refreshed where it changes.

use super::buckets::{ALL, Hour, Window};
use super::rule::Model;
use super::steps::{Action, Row, Step};
use std::collections::BTreeSet;
use std::ops::Range;

/// The hours that TimescaleDB may take for changed. It remembers only the first and the last time that a statement has written.
#[derive(Default)]
pub struct Invalidations(BTreeSet<Hour>);

impl Invalidations {
    /// The steps that take TimescaleDB from `before` to `after`, or none if it is known to differ.
    pub fn translate(&mut self, step: &Step, chunks: &[Range<Hour>], before: &Model, after: &Model) -> Vec<Step> {
        let mut steps = match step {
            Step::Begin | Step::On(_, Action::Import(_)) => return Vec::new(),
            // Its MERGE does not mark the buckets of deleted rows as changed.
            Step::MergeDelete(condition) => vec![Step::Delete(*condition)],
            // One of its policies also refreshes the bucket that lies between two windows.
            Step::On(_, Action::Schedule(windows)) if windows.len() > 1 => return Vec::new(),
            // It cannot move a row to another chunk.
            Step::Update(_, hours) if *hours != 0 => return Vec::new(),
            Step::On(_, Action::Create { definition, .. }) if definition.lower.is_some() && definition.is_live() => {
                return Vec::new();
            }
            Step::On(view, Action::Delete { .. }) if after.aggregates[view].definition.is_live() => return Vec::new(),
            Step::On(view, Action::Delete { condition, .. }) => {
                vec![Step::On(*view, Action::Delete { condition: *condition, names_hidden_table: true })]
            }
            _ => vec![step.clone()],
        };
        for (view, aggregate) in after.aggregates.iter().filter(|(_, it)| it.definition.is_live()) {
            let is_new = matches!(step, Step::On(it, Action::Create { .. } | Action::Truncate) if it == view);
            let old = if is_new { Vec::new() } else { before.shown(*view) };
            for hour in differing_hours(&old, &after.shown(*view)) {
                let window = Window::of(&aggregate.definition.bucket.around(hour));
                steps.push(Step::On(*view, Action::Refresh { window, force: true }));
            }
        }
        let is_shared = steps.iter().all(|step| self.refreshes_alike(step, after))
            && after.aggregates.keys().all(|view| stores_alike(*view, step, before, after));
        if !is_shared {
            return Vec::new();
        }
        let changed = differing_hours(&before.rows, &after.rows);
        if let (Some(first), Some(last)) = (changed.first(), changed.last()) {
            self.0.extend(*first..=*last);
        }
        match step {
            Step::Truncate => self.0.extend(ALL),
            Step::DropChunks(Window { end: Some(end), .. }) | Step::Retention(end) => {
                self.0.extend(chunks.iter().filter(|chunk| chunk.end <= *end).cloned().flatten());
            }
            _ => {}
        }
        steps
    }

    /// Whether the step, if it is a refresh, leaves the result of the plain query wherever TimescaleDB may compute.
    fn refreshes_alike(&self, step: &Step, after: &Model) -> bool {
        let Step::On(view, action) = step else { return true };
        let aggregate = &after.aggregates[view];
        let (windows, force) = match action {
            Action::Create { with_data: true, .. } => (vec![Window::default()], true),
            Action::Refresh { window, force } => (vec![*window], *force),
            Action::RunPolicies => (aggregate.policies.clone(), false),
            _ => return true,
        };
        let lower = aggregate.definition.lower;
        let may_compute = |hour: Hour| {
            let bucket = aggregate.definition.bucket.around(hour);
            windows.iter().any(|window| window.covers(&bucket))
                && (force || lower.is_some() || self.0.range(bucket).next().is_some())
        };
        !differing_hours(&after.shown(*view), &after.plain_query(*view)).into_iter().any(may_compute)
    }
}

/// TimescaleDB does not refresh before a drop. It computes all buckets after its watermark from the rows, and does not lower that.
fn stores_alike(view: usize, step: &Step, before: &Model, after: &Model) -> bool {
    if !before.aggregates.contains_key(&view) {
        return true;
    }
    let definition = after.aggregates[&view].definition;
    let [old, new] = [before, after]
        .map(|model| if definition.is_live() { model.shown(view) } else { model.aggregates[&view].stored.clone() });
    let is_drop = match step {
        Step::On(lower, Action::DropChunks(_)) => definition.lower == Some(*lower),
        _ => matches!(step, Step::DropChunks(_) | Step::Retention(_)),
    };
    if is_drop && !differing_hours(&old, &new).is_empty() {
        return false;
    }
    let [old_last, last] = [&old, &new].map(|rows| rows.iter().map(|row| row.hour).max());
    let differing = differing_hours(&after.shown(view), &after.plain_query(view));
    definition.materialized_only || (old_last <= last && differing.last().copied() <= last)
}

fn differing_hours(left: &[Row], right: &[Row]) -> BTreeSet<Hour> {
    let count = |rows: &[Row], row: &Row| rows.iter().filter(|it| *it == row).count();
    left.iter().chain(right).filter(|row| count(left, row) != count(right, row)).map(|row| row.hour).collect()
}
