//! The estimate of a join. Where the ranges of two keys overlap, the key with fewer values there is taken to have only values of
//! the other. The cost follows what the cut and the scans will do: rows travel unless they are on the same nodes, and a few keys
//! spare the other side most of its work.

use crate::cost::formulas::{RANGE, ROWS_MAX, combinations, narrow_along};
use datafusion::common::JoinType;
use datafusion::logical_expr::Operator;
use exec::fragment::estimate::{ColumnEstimate, Confidence, Estimate, FEW_KEYS, KEY_ROWS};
use std::collections::HashSet;
use std::hash::Hash;

/// The least share of rows without a match. Whoever asks for them expects some.
const UNMATCHED_MIN: f64 = 0.05;
/// Ranges may be outdated, and whoever joins two columns expects matches.
const OVERLAP_MIN: f64 = 0.05;
/// The share of pairs that pass `<>`.
const UNEQUAL: f64 = 0.9;
/// The share of pairs in which one column is near another, as in `a.time >= b.time AND a.time < b.time + b.length`.
const BAND: f64 = 0.02;
/// The costs of a row, where looking it up in a hash table costs 1.
const BUILD_COST: f64 = 3.0;
const SKIP_COST: f64 = 0.25;
const COPY_COST_PER_BYTE: f64 = 1.0 / 32.0;
const SEND_COST_PER_BYTE: f64 = 1.0;
/// About the most that is broadcast. Beyond that, both sides travel.
const BROADCAST_BYTES: f64 = 8e6;

/// Inputs of fewer rows are all alike, so that the plans of small tables do not change with every row.
const FEW_ROWS: f64 = 1_000.0;

/// The input with the lower weight is built. Rows on several nodes count twice: where they stay, all these nodes share the work.
pub fn build_weight(input: &Estimate) -> f64 {
    match input.rows {
        // A join without keys sends only a single row.
        rows if rows <= 1.0 && !input.is_spread => rows,
        rows => rows.max(FEW_ROWS) * if input.is_spread { 2.0 } else { 1.0 },
    }
}

/// One side of an equation.
#[derive(Clone, Copy)]
pub(crate) struct Key {
    /// Its position in the input, if it is a plain column.
    pub at: Option<usize>,
    pub values: ColumnEstimate,
}

/// Everything is in pairs of left and right.
pub(crate) struct JoinInputs<'a> {
    pub kind: JoinType,
    pub sides: [&'a Estimate; 2],
    pub keys: &'a [[Key; 2]],
    /// Of the pairs with equal keys, the share that passes the further conditions.
    pub share: f64,
}

/// [`JoinInputs::share`], given the further conditions with their operators.
pub(crate) fn passing_share<E: Copy, C: Eq + Hash>(
    conditions: impl Iterator<Item = (E, Option<Operator>)>,
    columns_of: impl Fn(E) -> HashSet<C>,
) -> f64 {
    let (mut share, mut last_bound) = (1.0_f64, None);
    for (condition, operator) in conditions {
        let has_same_columns = |other| columns_of(condition).intersection(&columns_of(other)).count() >= 2;
        let is_bound = matches!(operator, Some(Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq));
        share = share.min(match operator {
            Some(Operator::NotEq) => UNEQUAL,
            _ if is_bound && last_bound.replace(condition).is_some_and(has_same_columns) => BAND,
            _ => RANGE,
        });
    }
    share
}

impl JoinInputs<'_> {
    /// It lacks the column of a mark join.
    pub fn joined(&self) -> Estimate {
        use JoinType::{LeftAnti, LeftMark, LeftSemi, RightAnti, RightMark, RightSemi};
        let columns = match self.kind {
            LeftSemi | LeftAnti | LeftMark => self.columns(0),
            RightSemi | RightAnti | RightMark => self.columns(1),
            _ => {
                let (mut left, mut right) = (self.columns(0), self.columns(1));
                let origins_count = left.iter().map(|column| column.origin.number + 1).max().unwrap_or(0);
                right.iter_mut().for_each(|column| column.origin.number += origins_count);
                left.extend(right);
                left
            }
        };
        Estimate { columns, ..self.without_columns() }
    }

    pub fn without_columns(&self) -> Estimate {
        let [left, right] = self.sides;
        let confidence = left.confidence.min(right.confidence).min(Confidence::Estimated);
        let domain = match confidence {
            Confidence::Guessed if !self.keys.is_empty() => left.rows.min(right.rows),
            _ => self.domain(),
        };
        let pairs = left.rows * right.rows / domain * self.share;
        let found = [1, 0].map(|other| (self.combinations(other).min(self.sides[other].rows) / domain).min(1.0));
        // A row has many candidates, so it has a match in a band far more often than one pair does.
        let matched = found.map(|found| found * self.share.max(RANGE));
        let rows = match self.kind {
            JoinType::Inner => pairs,
            JoinType::Left => pairs.max(left.rows),
            JoinType::Right => pairs.max(right.rows),
            JoinType::Full => pairs.max(left.rows).max(right.rows),
            JoinType::LeftSemi => left.rows * matched[0],
            JoinType::RightSemi => right.rows * matched[1],
            JoinType::LeftAnti => left.rows * (1.0 - matched[0]).max(UNMATCHED_MIN),
            JoinType::RightAnti => right.rows * (1.0 - matched[1]).max(UNMATCHED_MIN),
            JoinType::LeftMark => left.rows,
            JoinType::RightMark => right.rows,
        };
        let rows = rows.clamp(1.0, ROWS_MAX);
        let (work, is_spread) = self.work(rows, found);
        Estimate { rows, cost: left.cost + right.cost + work, confidence, is_spread, columns: Vec::new() }
    }

    /// Whether the keys of the other side will reach the scans of `side` as a list.
    pub fn is_told_keys(&self, side: usize) -> bool {
        let listed_max = (self.sides[side].rows / KEY_ROWS as f64).max(FEW_KEYS as f64);
        let is_few = |key: &[Key; 2]| key[1 - side].values.distinct.min(self.sides[1 - side].rows) <= listed_max;
        self.built() != side && wants_matches_only(self.kind, side) && self.keys.iter().any(is_few)
    }

    fn built(&self) -> usize {
        usize::from(build_weight(self.sides[0]) > build_weight(self.sides[1]))
    }

    /// The cost, and whether the result is on several nodes. `found` is the share of each side whose keys the other has.
    fn work(&self, rows: f64, found: [f64; 2]) -> (f64, bool) {
        use JoinType::{LeftSemi, RightSemi};
        let (built, probed) = (self.built(), 1 - self.built());
        let (build, probe) = (self.sides[built], self.sides[probed]);
        let probes = probe.rows * if self.is_told_keys(probed) { found[probed] } else { 1.0 };
        let matching = match self.keys {
            [] => build.rows * probe.rows,
            _ => build.rows * BUILD_COST + probes + (probe.rows - probes) * SKIP_COST,
        };
        let (build_width, probe_width) = (build.row_bytes(), probe.row_bytes());
        let build_bytes = build.rows * build_width;
        let is_shown = !wants_matches_only(self.kind, built) || self.kind == [LeftSemi, RightSemi][built];
        let is_by_series = self.keys.iter().any(|pair| pair.iter().all(|key| key.values.is_clustered));
        let (sent_bytes, is_spread) = match (build.is_spread, probe.is_spread) {
            (true, true) if is_by_series => (0.0, true),
            // They may be on one node.
            (false, false) => (build_bytes / 2.0, false),
            _ if build_bytes > BROADCAST_BYTES => (build_bytes + probe.rows * probe_width, true),
            _ if is_shown => (build_bytes + probes * probe_width, false),
            _ => (build_bytes, probe.is_spread),
        };
        let output = rows * (0.5 + (build_width + probe_width) * COPY_COST_PER_BYTE);
        (matching + output + sent_bytes * SEND_COST_PER_BYTE, is_spread)
    }

    /// One in so many pairs of rows has equal keys.
    fn domain(&self) -> f64 {
        let (mut product, mut largest) = (1.0, 1.0);
        for pair in self.keys {
            let own = pair[0].values.distinct * pair[1].values.distinct / common_values(pair);
            (product, largest) = (product * own, own.max(largest));
        }
        let [first, _, ..] = self.keys else { return product };
        // The keys of one table are far from independent. Mostly they name a row of the smaller table, but of two tables of events,
        // the smaller one has some events of the other.
        let is_of_one = |side: usize| {
            self.keys.iter().all(|pair| pair[side].values.origin.number == first[side].values.origin.number)
        };
        let sides = [0, 1].map(|side| is_of_one(side).then_some(first[side].values.origin.has_events));
        let [left, right] = [0, 1].map(|side| self.combinations(side));
        let most = match sides {
            [Some(false), Some(_)] | [Some(_), Some(false)] => left.min(right),
            [Some(true), None] => left,
            [None, Some(true)] => right,
            _ => left.max(right),
        };
        product.min(most).max(largest)
    }

    fn combinations(&self, side: usize) -> f64 {
        combinations(self.keys.iter().map(|pair| &pair[side].values))
    }

    /// If only the matches of the side are left, its keys have only the common values.
    fn columns(&self, side: usize) -> Vec<ColumnEstimate> {
        let mut columns = self.sides[side].columns.clone();
        let keeps_matches =
            self.kind == JoinType::Inner || self.kind == [JoinType::LeftSemi, JoinType::RightSemi][side];
        if !keeps_matches || self.sides.iter().any(|side| side.is_guessed()) {
            return columns;
        }
        for pair in self.keys {
            let (Key { at, values }, common) = (pair[side], common_values(pair));
            // Every seventh day of a year still has all its weeks.
            let share = overlap_shares(pair).map_or(0.0, |shares| shares[side]).max(common / values.distinct);
            narrow_along(&mut columns, &values, share);
            if let Some(key) = at.and_then(|at| columns.get_mut(at)) {
                let (distinct, range) = (common.min(self.sides[1 - side].rows).max(1.0), common_range(pair));
                *key = ColumnEstimate { distinct, is_even: false, range: range.or(values.range), ..values };
            }
        }
        columns
    }
}

/// Whether the rows of `side` that have no match make no difference.
pub(crate) fn wants_matches_only(kind: JoinType, side: usize) -> bool {
    match kind {
        JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi => true,
        JoinType::Left | JoinType::LeftAnti | JoinType::LeftMark => side == 1,
        JoinType::Right | JoinType::RightAnti | JoinType::RightMark => side == 0,
        JoinType::Full => false,
    }
}

fn common_range([left, right]: &[Key; 2]) -> Option<(f64, f64)> {
    let (left, right) = left.values.range.zip(right.values.range)?;
    Some((left.0.max(right.0), left.1.min(right.1))).filter(|(min, max)| min <= max)
}

/// How many values both keys draw from.
fn common_values(pair: &[Key; 2]) -> f64 {
    let fewer = pair[0].values.distinct.min(pair[1].values.distinct);
    let Some(shares) = overlap_shares(pair) else { return fewer };
    let [left, right] = [0, 1].map(|side| 1.0 + (pair[side].values.distinct - 1.0) * shares[side]);
    left.min(right).max(fewer * OVERLAP_MIN)
}

/// The share of each key's values that lies in the range of the other, if both are spread evenly.
fn overlap_shares(pair: &[Key; 2]) -> Option<[f64; 2]> {
    let overlap = common_range(pair).map_or(0.0, |(min, max)| max - min);
    let share = |Key { values, .. }: &Key| {
        values.range.filter(|(min, max)| values.is_even && min < max).map(|(min, max)| overlap / (max - min))
    };
    Some([share(&pair[0])?, share(&pair[1])?])
}
