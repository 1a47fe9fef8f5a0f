//! The search for the cheapest order: dynamic programming over sets of inputs of growing size, which keeps only the most promising
//! sets of each size. Only sets with the same largest input compete, so that joins of small tables do not crowd out those of a large one.
//!
//! With up to seven inputs, all connected sets are kept. The search works on estimates alone, and makes no plans.

use super::graph::{Graph, Order, Set, is_due};
use crate::cost::joins::{JoinInputs, Key};
use crate::cost::logical::{column_of, share_of, share_under};
use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, JoinType};
use exec::fragment::estimate::{ColumnEstimate, Estimate};
use std::collections::BTreeMap;
use std::rc::Rc;

/// Divided by the square of the number of inputs, this gives how many competing sets are kept.
const BREADTH: usize = 1_500;
/// After so many joins have been tried, the best set is completed by one input at a time.
pub const TRIALS_MAX: usize = 10_000;

/// The join of some inputs.
pub struct Part {
    set: Set,
    pub order: Rc<Order>,
    /// It has the cost of the joins alone, and only the columns in `slots`.
    pub estimate: Estimate,
    /// The operand that each column is. The others stand for what an input adds to the result.
    slots: Vec<Option<usize>>,
    /// The inputs that a condition connects with it.
    neighbours: Set,
    inputs_rows: f64,
}

pub struct Search<'a> {
    graph: &'a Graph<'a>,
    inputs: Vec<Rc<Part>>,
    /// For each operand, the inputs that must be joined before it is of no more use.
    needed_until: Vec<Set>,
}

impl<'a> Search<'a> {
    /// There is an estimate for each input. `result` has the columns of the whole join.
    pub fn new(graph: &'a Graph<'a>, estimates: &[Estimate], result: &DFSchema) -> Search<'a> {
        let mut edges = graph.conditions.iter().map(|condition| condition.reads).collect::<Vec<_>>();
        let mut needed_until = vec![0; graph.operands.len()];
        let attached = graph.inputs.iter().flat_map(|input| &input.attached).flat_map(|own| &own.keys);
        for equal in graph.classes.iter().map(Vec::as_slice).chain(attached.map(|key| &key[..])) {
            edges.push(graph.reads(equal));
            equal.iter().for_each(|operand| needed_until[*operand] |= graph.reads(equal));
        }
        let inputs = estimates.iter().enumerate().map(|(at, all)| {
            let (set, schema): (Set, _) = (1 << at, graph.inputs[at].plan.schema());
            let shown = schema.columns().into_iter().zip(&all.columns).filter(|(name, _)| result.has_column(name));
            let bytes = shown.map(|(_, column)| column.bytes).sum();
            let payload = (None, ColumnEstimate { bytes, ..ColumnEstimate::of_type(&DataType::Null, 1.0) });
            // An operand that reads several inputs is judged by the first one.
            let own = graph.operands.iter().enumerate().filter(|(_, term)| term.reads.trailing_zeros() as usize == at);
            let own = own.map(|(operand, term)| (Some(operand), column_of(&term.expr, schema, all)));
            let (slots, columns) = own.chain([payload]).unzip();
            let neighbours = edges.iter().filter(|edge| *edge & set != 0).fold(0, |all, edge| all | edge);
            let (order, estimate) = (Rc::new(Order::Input(at)), Estimate { cost: 0.0, columns, ..*all });
            Rc::new(Part { set, order, estimate, slots, neighbours, inputs_rows: all.rows })
        });
        Search { graph, inputs: inputs.collect(), needed_until }
    }

    /// `None` if the graph does not allow this order.
    pub fn in_order(&self, order: &Order) -> Option<Rc<Part>> {
        match order {
            Order::Input(at) => Some(Rc::clone(&self.inputs[*at])),
            Order::Join(left, right) => self.part([&*self.in_order(left)?, &*self.in_order(right)?]),
        }
    }

    /// The join of all inputs, and how many joins were tried.
    pub fn cheapest(&self) -> Option<(Rc<Part>, usize)> {
        let count = self.inputs.len();
        let mut largest_first = self.inputs.iter().collect::<Vec<_>>();
        largest_first.sort_by(|a, b| b.inputs_rows.total_cmp(&a.inputs_rows));
        let (mut by_size, mut trials_count) = (vec![Vec::new(), self.inputs.clone()], 0);
        for size in 2..=count {
            let is_greedy = trials_count > TRIALS_MAX;
            let mut best = BTreeMap::<Set, (f64, [&Part; 2])>::new();
            for right_size in 1..=if is_greedy { 1 } else { size / 2 } {
                for left in by_size[size - right_size].iter().take(if is_greedy { 1 } else { usize::MAX }) {
                    for right in by_size[right_size].iter().filter(|right| self.is_worth_trying(left, right)) {
                        // Of two small sides, the left one is built.
                        let stays =
                            left.estimate.rows <= right.estimate.rows || self.graph.attached(right.set).is_some();
                        let sides = if stays { [&**left, &**right] } else { [&**right, &**left] };
                        let Some(joined) = self.join(sides, |join| join.without_columns()) else { continue };
                        trials_count += 1;
                        // Its rows must pass the joins to come, and those of its inputs no longer have to be looked at.
                        let ahead = joined.rows * (count - size) as f64 - left.inputs_rows - right.inputs_rows;
                        let known = best.entry(left.set | right.set).or_insert((f64::INFINITY, sides));
                        if joined.cost + ahead < known.0 {
                            *known = (joined.cost + ahead, sides);
                        }
                    }
                }
            }
            let mut best = best.into_iter().collect::<Vec<_>>();
            best.sort_by(|(_, a), (_, b)| a.0.total_cmp(&b.0));
            let mut room = vec![BREADTH.div_ceil(count * count); count];
            let kept = best.into_iter().filter_map(|(set, (_, sides))| {
                let room = &mut room[largest_first.iter().position(|input| input.set & set != 0)?];
                *room = room.checked_sub(1)?;
                self.part(sides)
            });
            let kept = kept.collect();
            by_size.push(kept);
        }
        Some((by_size.pop()?.pop()?, trials_count))
    }

    /// A cross join is tried only for a set that has all the inner inputs with which it is connected.
    fn is_worth_trying(&self, left: &Part, right: &Part) -> bool {
        let is_attached = |part: &Part| self.graph.attached(part.set).is_some();
        let missing = left.neighbours & !left.set;
        let is_closed = || self.inputs.iter().all(|input| input.set & missing == 0 || is_attached(input));
        left.set & right.set == 0
            && !is_attached(left)
            && (missing & right.set != 0 || is_attached(right) || is_closed())
    }

    fn part(&self, sides: [&Part; 2]) -> Option<Rc<Part>> {
        let ([left, right], joined) = (sides, self.join(sides, |join| join.joined())?);
        let set = left.set | right.set;
        let all = left.slots.iter().chain(&right.slots).copied().zip(joined.columns);
        let (slots, columns) = all.filter(|(slot, _)| slot.is_none_or(|at| self.needed_until[at] & !set != 0)).unzip();
        Some(Rc::new(Part {
            set,
            order: Rc::new(Order::Join(Rc::clone(&left.order), Rc::clone(&right.order))),
            estimate: Estimate { columns, ..joined },
            slots,
            neighbours: left.neighbours | right.neighbours,
            inputs_rows: left.inputs_rows + right.inputs_rows,
        }))
    }

    /// `None` if the right side is attached, and the left one lacks an input for that.
    fn join(&self, sides: [&Part; 2], estimate: fn(&JoinInputs<'_>) -> Estimate) -> Option<Estimate> {
        let (graph, sets) = (self.graph, sides.map(|side| side.set));
        let key = |side: &Part, operand: usize| {
            let at = side.slots.iter().position(|slot| *slot == Some(operand))?;
            Some(Key { at: Some(at), values: side.estimate.columns[at] })
        };
        let pair = |[left, right]: [usize; 2]| Some([key(sides[0], left)?, key(sides[1], right)?]);
        let (kind, keys, share): (_, Vec<_>, _) = match graph.attached(sets[1]) {
            Some(own) if own.needs & !sets[0] != 0 => return None,
            Some(own) => (own.join.join_type, own.keys.iter().copied().filter_map(pair).collect(), share_of(&own.join)),
            None => {
                let keys = graph.classes.iter().filter_map(|class| pair(graph.key(class, sets)?)).collect();
                let due = graph.conditions.iter().filter(|condition| is_due(condition.reads, sets));
                (JoinType::Inner, keys, share_under(due.map(|condition| &condition.expr)))
            }
        };
        Some(estimate(&JoinInputs { kind, sides: sides.map(|side| &side.estimate), keys: &keys, share }))
    }
}
