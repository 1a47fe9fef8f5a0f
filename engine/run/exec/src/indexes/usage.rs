//! Which keys serve a scan, for EXPLAIN and for the counts of `pg_stat_user_indexes`. The store still decides for each segment
//! whether reading all its rows is quicker.

use proto::{ColumnId, ColumnPredicate, IndexCondition, IndexKey, KeyPart, PredicateKind};
use std::cmp::Reverse;

/// The keys, by their parts, that narrow a scan down or put its rows in the `order` of a part. A key that serves more parts displaces
/// the others of these. The `sort` order of the rows and their `time` each count as a key of their first column.
pub fn serving_keys(
    keys: Vec<IndexKey>,
    (sort, time): (&[ColumnId], Option<ColumnId>),
    predicates: &[ColumnPredicate],
    order: Option<&KeyPart>,
) -> Vec<Vec<KeyPart>> {
    let mut wanted = Vec::from_iter(order.cloned());
    predicates.iter().for_each(|predicate| add_parts(predicate, &mut wanted));
    let columns = |ids: &[ColumnId]| (ids.iter().copied().map(KeyPart::Column).collect::<Vec<_>>(), true);
    let all = keys.into_iter().map(|key| (key.parts, false));
    let all = all
        .chain([columns(sort), columns(time.as_slice())])
        .map(|(parts, is_layout)| (parts.iter().take_while(|part| wanted.contains(part)).count(), parts, is_layout));
    let mut all = all.filter(|(served_count, ..)| *served_count > 0).collect::<Vec<_>>();
    all.sort_by_key(|(served_count, parts, is_layout)| (Reverse(*served_count), !is_layout, parts.len()));

    let mut chosen = Vec::new();
    for (served_count, mut parts, is_layout) in all {
        if wanted.contains(&parts[0]) {
            wanted.retain(|part| !parts[..served_count].contains(part));
            parts.truncate(if is_layout { 1 } else { usize::MAX });
            chosen.push(parts);
        }
    }
    chosen
}

fn add_parts(predicate: &ColumnPredicate, parts: &mut Vec<KeyPart>) {
    match &predicate.kind {
        PredicateKind::Range { .. } | PredicateKind::OneOf(_) | PredicateKind::Within(_) => {
            parts.push(KeyPart::Column(predicate.column));
        }
        PredicateKind::AnyOf(any) => any.iter().for_each(|predicate| add_parts(predicate, parts)),
        PredicateKind::Indexed(condition) => add_searched(condition, parts),
        PredicateKind::Test(_) => {}
    }
}

fn add_searched(condition: &IndexCondition, parts: &mut Vec<KeyPart>) {
    match condition {
        IndexCondition::Is(part, _) | IndexCondition::IsNull(part) => parts.push(part.clone()),
        IndexCondition::All(each) | IndexCondition::Any(each) => each.iter().for_each(|it| add_searched(it, parts)),
    }
}
