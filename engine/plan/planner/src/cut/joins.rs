//! How a join is cut, together with the exchanges right below it. In this order:
//!
//! 1. Rows that match are on one node: it joins there.
//! 2. One side may go to the nodes of the other: it is sent along, unless statistics say that it is too large. If it turns out
//!    to be, the plan is cut again, and the other side is tried if that seems small.
//! 3. Both sides are large: the nodes send each other their rows (`shuffle`), and join what they got. First the coordinator
//!    looks whether a side has few rows after all.
//! 4. The coordinator joins. If the side it reads first is small, the other is told which rows can match.

use super::cutter::{Cutter, one_stream, ordered_inputs, redistributed};
use super::placement::{Piece, cannot_travel, limits_all};
use super::shuffles::refused;
use crate::exchange::broadcast::SentRows;
use crate::exchange::build_side::{BYTES_MAX, CollectedExec, Seen};
use crate::exchange::runtime_filter::{traced, traced_into_sides};
use crate::exchange::runtime_inputs::{KeyFilter, Matching, Outcome, whole};
use datafusion::common::Result;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{Distribution, ExecutionPlanProperties, Partitioning, replace_children_if_necessary};
use definitions::Shuffling;
use exec::fragment::estimate::{Confidence, Estimate};
use exec::fragment::shards::copied;
use exec::fragment::shuffled_rows::ShuffledRows;
use exec::operators::ColumnBounds;
use optimizer::cost::build_weight;
use optimizer::join::{Join, Side};
use proto::Shortcut;
use semantics::plans::{Plan, TreeWalk, replace_input};
use std::sync::Arc;

/// How many times too high an estimate is expected to be at most.
const OVERESTIMATE_MAX: f64 = 4.0;
/// A side with a higher estimate is still sent if it has one part in so many of the limit. Looking for that costs little.
const UNEXPECTED_PART: usize = 8;
/// After a side was too large to be sent, the other is tried if its estimate is at most this share of the limit.
const SECOND_CHOICE_SHARE: f64 = 0.5;
/// The largest side of a join by keys or ranges that is broadcast. Unit tests cross the limit, with fewer rows.
pub(crate) const SENT_ROWS_MAX: usize = if cfg!(test) { 100_000 } else { 500_000 };

/// One input of a join.
#[derive(Clone)]
pub(crate) struct Input {
    /// Where its streams meet for the join.
    pub exchange: Option<Plan>,
    /// What is below that.
    pub piece: Piece,
    pub wanted: Distribution,
    /// The join needs its order, or passes it on.
    pub ordered: bool,
    /// Of the input as it was planned, as is all below.
    pub partitioning: Partitioning,
    pub is_sorted: bool,
    pub estimate: Estimate,
}

impl Input {
    /// Its estimated size, as a multiple of the most that is sent along.
    pub fn excess(&self, join: &Join) -> f64 {
        let bytes = if self.estimate.is_guessed() { 0.0 } else { self.estimate.rows * self.estimate.row_bytes() };
        (self.estimate.rows / sent_rows_max(join) as f64).max(bytes / BYTES_MAX as f64)
    }

    /// Whether it is of no use to try to send it. A failed try costs less than a needless shuffle, so a doubt means no.
    fn is_too_large(&self, join: &Join) -> bool {
        match self.estimate.confidence {
            Confidence::Counted if self.estimate.rows > sent_rows_max(join) as f64 => true,
            Confidence::Guessed => false,
            // The limits of a join without keys or ranges are too low for an estimate to decide, and a try is cheap.
            _ => sent_rows_max(join) == SENT_ROWS_MAX && self.excess(join) > OVERESTIMATE_MAX,
        }
    }

    fn is_far_smaller(&self, other: &Input) -> bool {
        !other.estimate.is_guessed() && self.estimate.rows * 2.0 < other.estimate.rows
    }

    /// Whether it was tried after the other side, and both have too many rows.
    pub fn is_refused_second(&self) -> bool {
        self.piece.plan.downcast_ref::<CollectedExec>().is_some_and(|rows| rows.is_second_choice && rows.is_refused())
    }

    /// Whether all its rows have been collected, so that its estimate no longer matters.
    fn is_in_hand(&self) -> bool {
        self.piece
            .plan
            .downcast_ref::<CollectedExec>()
            .is_some_and(|rows| matches!(rows.collected.known(), Some(Seen::All(_))))
    }

    pub fn streams(&self) -> usize {
        self.partitioning.partition_count()
    }

    pub fn joined(&self, below: Plan) -> Result<Plan> {
        match &self.exchange {
            Some(exchange) => replace_input(exchange, below),
            None => Ok(below),
        }
    }

    /// `below`, which has one stream, as the join wants it.
    fn spread(&self, below: Plan) -> Result<Plan> {
        match (&self.exchange, &self.wanted) {
            (Some(_), _) => self.joined(below),
            (None, Distribution::SinglePartition | Distribution::UnspecifiedDistribution) => Ok(below),
            (None, keyed) => {
                let partitioning = keyed.clone().create_partitioning(self.streams());
                Ok(Arc::new(RepartitionExec::try_new(below, partitioning)?))
            }
        }
    }
}

impl Cutter<'_> {
    pub fn place_join(&mut self, plan: &Plan, join: &Join) -> Result<Piece> {
        let ordered = ordered_inputs(plan);
        let wanted = plan.input_distribution_requirements().into_per_child();
        let mut inputs = Vec::with_capacity(2);
        for ((child, wanted), ordered) in plan.children().into_iter().zip(wanted).zip(ordered) {
            let exchange = meets(child).then(|| Arc::clone(child));
            let below = exchange.as_ref().map_or(child, |exchange| exchange.children()[0]);
            let piece = self.place(Arc::clone(below))?;
            let (partitioning, is_sorted) = (child.output_partitioning().clone(), child.output_ordering().is_some());
            let estimate = crate::exchange::estimate::estimate(child.as_ref());
            inputs.push(Input { exchange, piece, wanted, ordered, partitioning, is_sorted, estimate });
        }
        let inputs: [Input; 2] = inputs.try_into().unwrap_or_else(|_| unreachable!("a join has two inputs"));
        let as_they_are = |[left, right]: [Input; 2]| {
            let inputs = vec![left.joined(left.piece.plan.clone())?, right.joined(right.piece.plan.clone())?];
            replace_children_if_necessary(Arc::clone(plan), inputs)
        };
        let why = match [&inputs[0].piece.shards, &inputs[1].piece.shards] {
            // Few keys are worth waiting for, even if the scans that they narrow are below groups of the coordinator.
            [None, None] if inputs[0].is_far_smaller(&inputs[1]) => String::new(),
            [None, None] => return Ok(Piece::local(as_they_are(inputs)?)),
            _ if let Some(why) = cannot_travel(plan) => why,
            _ if limits_all(plan) => "one limit over all data nodes is wanted".to_owned(),
            _ if self.scope.context.settings.shuffle == Shuffling::On
                && let Some(shuffled) = self.shuffled(plan, join, &inputs, [None, None])? =>
            {
                return Ok(shuffled);
            }
            [left, right] => {
                let together = match (left, right) {
                    (Some(left), Some(right)) => join.together(left, right),
                    _ => Err("not all of its inputs are on data nodes".to_owned()),
                };
                match together {
                    Ok(shards) => return Ok(Piece { plan: as_they_are(inputs)?, shards: Some(shards) }),
                    Err(why) => match self.side_to_send(join, &inputs) {
                        Some(side) => return self.send(plan, join, side, inputs),
                        None if let Some((side, inputs)) = self.second_choice(join, &inputs)? => {
                            return self.send(plan, join, side, inputs);
                        }
                        None if self.both_large(join, &inputs) => {
                            let few = [
                                self.perhaps_few(join, Side::Left, &inputs, &why)?,
                                self.perhaps_few(join, Side::Right, &inputs, &why)?,
                            ];
                            match self.shuffled(plan, join, &inputs, few)? {
                                Some(shuffled) => return Ok(shuffled),
                                None => why,
                            }
                        }
                        None => why,
                    },
                }
            }
        };
        Ok(Piece::local(self.join_above(plan, join, inputs, &why)?))
    }

    /// Each node merges its own rows, if those of a key are on one. Else the coordinator merges their sorted streams.
    pub fn place_as_of(&mut self, plan: &Plan, join: &Join) -> Result<Piece> {
        let mut sides = Vec::with_capacity(2);
        for child in plan.children() {
            let merge = Some(child).filter(|child| child.is::<SortPreservingMergeExec>() && child.fetch().is_none());
            sides.push((merge, self.place(Arc::clone(merge.map_or(child, |merge| merge.children()[0])))?));
        }
        let together = match (&sides[0].1.shards, &sides[1].1.shards) {
            (Some(left), Some(right)) => join.together(left, right),
            _ => Err("not all of its inputs are on data nodes".to_owned()),
        };
        let mut inputs = Vec::with_capacity(2);
        for (merge, piece) in sides {
            inputs.push(match (&together, &piece.shards, merge) {
                (Err(why), Some(_), Some(merge)) => self.split(Arc::clone(merge), vec![piece], why)?,
                (Err(why), Some(shards), None) => {
                    let remote = self.gather(piece.plan, shards, true, why)?;
                    redistributed(remote, Distribution::SinglePartition, 1)?
                }
                (.., Some(merge)) => replace_input(merge, piece.plan)?,
                (.., None) => piece.plan,
            });
        }
        Ok(Piece { plan: replace_children_if_necessary(Arc::clone(plan), inputs)?, shards: together.ok() })
    }

    fn side_to_send(&self, join: &Join, inputs: &[Input; 2]) -> Option<Side> {
        let side = || [Side::Left, Side::Right].into_iter().find(|side| sendable(join, *side, inputs));
        self.scope.shortcuts().attempt(Shortcut::BroadcastJoins, side)
    }

    /// If one side was too large to be sent: the other, and the inputs with the first one back on its nodes.
    fn second_choice(&mut self, join: &Join, inputs: &[Input; 2]) -> Result<Option<(Side, [Input; 2])>> {
        let first = [Side::Left, Side::Right]
            .into_iter()
            .find_map(|side| Some((side, refused(&inputs[side as usize].piece.plan)?)));
        let Some((first, remote)) = first else { return Ok(None) };
        let (side, mut inputs) = (first.other(), inputs.clone());
        let (kept, sent) = (&inputs[first as usize], &inputs[side as usize]);
        let is_promising = !kept.is_refused_second()
            && remote.fragment.runtime.inputs.is_empty()
            && !matches!(remote.outcome(), Some(Outcome::Instead(_)))
            && may_go(join, side, sent)
            && sent.excess(join) <= SECOND_CHOICE_SHARE;
        let shards =
            sent.piece.shards.as_ref().filter(|_| self.scope.shortcuts().takes(Shortcut::AdaptiveJoins, is_promising));
        let Some(shards) = shards else { return Ok(None) };
        let again = whole(Arc::clone(&remote.fragment.plan), &remote.fragment.runtime)?;
        let is_merged = again.is::<CoalescePartitionsExec>() && again.fetch().is_none();
        let mut again = self.place(Arc::clone(if is_merged { again.children()[0] } else { &again }))?;
        if again.shards.is_none() {
            return Ok(None);
        }
        proto::mark!("query: the other side of a join is broadcast");
        if kept.exchange.is_none() {
            again.plan = one_stream(again.plan, false);
        }
        let mut rows =
            CollectedExec::new(self.gather(Arc::clone(&sent.piece.plan), shards, false, "")?, sent_rows_max(join));
        rows.is_second_choice = true;
        (inputs[first as usize].piece, inputs[side as usize].piece) = (again, Piece::local(Arc::new(rows)));
        Ok(Some((side, inputs)))
    }

    /// The rows of `side` go to the nodes of the other, when they are few.
    fn send(&mut self, plan: &Plan, join: &Join, side: Side, inputs: [Input; 2]) -> Result<Piece> {
        let [left, right] = inputs;
        let (sent, mut kept) = match side {
            Side::Left => (left, right),
            Side::Right => (right, left),
        };
        let rows = match &sent.piece.shards {
            Some(shards) => self.gather(sent.piece.plan.clone(), shards, false, "")?,
            None => sent.piece.plan.clone(),
        };
        let collected = match rows.is::<CollectedExec>() {
            true => rows,
            false => Arc::new(CollectedExec::new(rows, sent_rows_max(join))) as Plan,
        };
        self.learn(join, side, &collected, &kept.piece.plan);
        let number = u32::try_from(self.sides.len()).expect("a statement of four billion joins is refused before");
        let leaf = sent.spread(Arc::new(SentRows::new(number, Arc::clone(&collected), sent.estimate.clone())))?;
        self.sides.push(collected);
        let shards = kept.piece.shards.take().map(|shards| join.sent(side, &shards));
        let kept = kept.joined(kept.piece.plan.clone())?;
        let inputs = match side {
            Side::Left => vec![leaf, kept],
            Side::Right => vec![kept, leaf],
        };
        Ok(Piece { plan: replace_children_if_necessary(Arc::clone(plan), inputs)?, shards })
    }

    /// The coordinator joins.
    fn join_above(&mut self, plan: &Plan, join: &Join, inputs: [Input; 2], why: &str) -> Result<Plan> {
        let mut gathered = Vec::with_capacity(2);
        for input in &inputs {
            gathered.push(match &input.piece.shards {
                Some(shards) => self.gather(input.piece.plan.clone(), shards, input.ordered, why)?,
                None => input.piece.plan.clone(),
            });
        }
        let [left, right] = &inputs;
        let single = left.exchange.is_some() || gathered[0].output_partitioning().partition_count() == 1;
        // It is read to its end before the first row of the other side is asked for.
        if self.bare.is_none() && single && cannot_travel(plan).is_none() && !too_many(&gathered[0]) {
            let collected = match gathered[0].is::<CollectedExec>() {
                true => gathered[0].clone(),
                false => Arc::new(CollectedExec::new(gathered[0].clone(), sent_rows_max(join))),
            };
            if self.learn(join, Side::Left, &collected, &gathered[1]) {
                gathered[0] = collected;
            }
        }
        let mut joined = Vec::with_capacity(2);
        for (input, below) in [left, right].into_iter().zip(gathered) {
            joined.push(match (&input.piece.shards, &input.exchange) {
                (Some(_), None) => redistributed(below, input.wanted.clone(), input.streams())?,
                _ => input.joined(below)?,
            });
        }
        replace_children_if_necessary(Arc::clone(plan), joined)
    }

    /// The rows of a side as the coordinator would read them: should they be few, that is better than a shuffle. `None` when
    /// they are known to be many.
    fn perhaps_few(&mut self, join: &Join, side: Side, inputs: &[Input; 2], why: &str) -> Result<Option<Plan>> {
        let (input, other) = (&inputs[side as usize], &inputs[side.other() as usize]);
        let Some(shards) = input.piece.shards.as_ref().filter(|_| !other.is_refused_second()) else { return Ok(None) };
        // These operators would do all their work twice.
        let holds_rows =
            |node: &Plan| Ok(node.is::<AggregateExec>() || node.is::<SortExec>() || node.is::<ShuffledRows>());
        let rows_max = if side == Side::Left && !input.is_too_large(join) {
            sent_rows_max(join)
        } else if self.scope.shortcuts().allows(Shortcut::AdaptiveJoins)
            && input.estimate.confidence != Confidence::Counted
            && other.piece.shards.is_some()
            && may_go(join, side, input)
            && !input.piece.plan.exists(holds_rows)?
        {
            sent_rows_max(join) / UNEXPECTED_PART
        } else {
            return Ok(None);
        };
        let rows = self.gather(input.piece.plan.clone(), shards, input.ordered, why)?;
        Ok(Some(Arc::new(CollectedExec::new(rows, rows_max))))
    }

    /// Scans below `other` will be told the keys and ranges of `rows`, which are those of `side`. Whether there are any.
    fn learn(&mut self, join: &Join, side: Side, rows: &Plan, other: &Plan) -> bool {
        let may_filter = self.scope.shortcuts().takes(Shortcut::RuntimeFilters, join.wants_matches_only(side.other()));
        let Some(rows) = rows.downcast_ref::<CollectedExec>().filter(|_| may_filter) else {
            return false;
        };
        let before = self.filters.len();
        let schema = other.schema();
        // A side that waits for keys must not be needed before them, and a join reads its left input first.
        let traced = if side == Side::Left { traced_into_sides } else { traced };
        let mut tell = |column: usize, matching: Matching| {
            let filter = |scanned| KeyFilter { rows: Arc::clone(&rows.collected), matching: matching.clone(), scanned };
            self.filters.extend(traced(other, column).into_iter().map(filter));
        };
        for (left, right) in &join.on {
            let (own, others) = if side == Side::Left { (left, right) } else { (right, left) };
            if let Some(column) = copied(others, &schema).filter(|_| !is_volatile(own)) {
                tell(column, Matching::Keys(Arc::clone(own)));
            }
        }
        if self.scope.shortcuts().allows(Shortcut::RangeJoins) {
            let all = ColumnBounds::all(&join.inequalities, side as usize, &schema);
            all.into_iter().for_each(|bounds| tell(bounds.column, Matching::Ranges(bounds)));
        }
        self.filters.len() > before
    }
}

/// Whether `side` may go to the nodes of the other.
fn sendable(join: &Join, side: Side, inputs: &[Input; 2]) -> bool {
    let (sent, kept) = match side {
        Side::Left => (&inputs[0], &inputs[1]),
        Side::Right => (&inputs[1], &inputs[0]),
    };
    let larger = build_weight(&sent.estimate) > build_weight(&kept.estimate) || sent.is_too_large(join);
    may_go(join, side, sent)
        && kept.piece.shards.is_some()
        && (!larger || sent.is_in_hand())
        && !too_many(&sent.piece.plan)
}

/// Whether the join gives the right rows if `sent`, which is its `side`, goes to all nodes.
fn may_go(join: &Join, side: Side, sent: &Input) -> bool {
    // What is above may rely on its order, or on how its streams are made.
    let relied_on = side == Side::Right
        && join.is_inner()
        && (sent.joined(sent.piece.plan.clone()).is_ok_and(|plan| plan.output_ordering().is_some())
            || (sent.exchange.is_none()
                && !matches!(sent.piece.plan.output_partitioning(), Partitioning::UnknownPartitioning(_))));
    join.may_send(side) && !relied_on
}

/// Whether its rows are known to be too many.
fn too_many(plan: &Plan) -> bool {
    plan.downcast_ref::<CollectedExec>().is_some_and(CollectedExec::is_refused)
}

/// Whether this is where rows of several streams meet for a join.
fn meets(plan: &Plan) -> bool {
    let hashed = plan.downcast_ref::<RepartitionExec>().map(|exchange| exchange.partitioning());
    matches!(hashed, Some(Partitioning::Hash(..))) || (plan.is::<CoalescePartitionsExec>() && plan.fetch().is_none())
}

/// How many rows of one side are worth sending. Without keys or ranges, every one meets every row of the other side.
fn sent_rows_max(join: &Join) -> usize {
    match (&join.on[..], join.filter.is_some()) {
        ([], false) => 1,
        ([], true) if join.inequalities.is_empty() => 1_000,
        _ => SENT_ROWS_MAX,
    }
}
