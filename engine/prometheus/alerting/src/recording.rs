//! The series that a recording rule writes.

use crate::rule::Rule;
use promql::{Labels, NAME};
use proto::{Error, Result, SqlState};
use std::collections::BTreeSet;

/// The labels under which each series of the expression's result is stored, in the same order. `limit` is the group's.
///
/// # Errors
/// There are more than `limit` series, or two of them get the same labels.
pub fn recorded_labels<'a>(
    rule: &Rule,
    limit: usize,
    result: impl IntoIterator<Item = &'a Labels>,
) -> Result<Vec<Labels>> {
    let mut recorded = Vec::new();
    for labels in result {
        let own = rule.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        recorded.push(Labels::new(own.chain([(NAME, rule.name.as_str())]).chain(labels.iter())));
    }
    let mut seen = BTreeSet::new();
    if let Some(twice) = recorded.iter().find(|labels| !seen.insert(labels.encoded())) {
        let message = format!("two series have the labels {twice} once the rule's name and labels are applied");
        return Err(Error::new(SqlState::CARDINALITY_VIOLATION, message)
            .hint("Aggregate the series, or keep a label that tells them apart."));
    }
    if limit > 0 && recorded.len() > limit {
        let message = format!("the rule yields {} series, and the limit is {limit}", recorded.len());
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(recorded)
}
