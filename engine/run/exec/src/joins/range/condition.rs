//! Finds the inequalities between the two sides in the condition of a join.

use super::boxes;
use super::operand::of_one_side;
use crate::fragment::shards::column;
use crate::joins::definition::{Expr, JoinDef, LEFT, RIGHT};
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CaseExpr, Literal};
use datafusion::physical_expr::{ScalarFunctionExpr, split_conjunction};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::joins::utils::JoinFilter;
use functions::ScalarKind;
use lowering::in_turn::unguarded;
use semantics::registry::FUNCTIONS;
use std::sync::Arc;

/// It holds for all rows that match.
#[derive(Debug, Clone)]
pub struct Inequality {
    /// Of a left and of a right row. They have the same type.
    pub operands: [Expr; 2],
    /// The position of the operand that is the lesser one.
    pub lesser: usize,
    pub is_strict: bool,
    /// The conjunct of the condition that it is. `None` if it only follows from one: then it also holds where an operand is NULL.
    pub conjunct: Option<usize>,
    /// The operands are the boxes of shapes. It compares the southern edge of the lesser with the northern edge of the other.
    pub is_of_boxes: bool,
}

/// Each row of one side needs only its first matches, in the order of a column of the other side.
pub(super) struct Nearest {
    /// That other side.
    pub side: usize,
    /// The one that bounds the column where its order begins.
    pub inequality: usize,
    pub rows_count: usize,
    pub conjunct: usize,
}

impl JoinDef {
    /// Whether the rows of one side can be looked up by those of the other.
    pub fn is_searchable(&self) -> bool {
        let is_plain = |(left, right): (Expr, Expr)| {
            !is_volatile(&left) && !is_volatile(&right) && self.are_comparable(&[left, right])
        };
        let has_effects = self.filter.as_ref().is_some_and(|filter| is_volatile(filter.expression()));
        !self.is_not_in && !has_effects && self.on().into_iter().all(is_plain)
    }

    /// Whether each row of the result follows from one row of the side that is not `side`, and can be looked up.
    pub fn may_keep(&self, side: usize) -> bool {
        self.is_searchable() && !self.keeps_left_order && !self.tracks(side)
    }

    /// A join that has any runs as a range join.
    pub fn inequalities(&self) -> Vec<Inequality> {
        let Some(filter) = self.filter.as_ref().filter(|_| self.is_searchable() && !self.keeps_left_order) else {
            return Vec::new();
        };
        let parts = split_conjunction(filter.expression()).into_iter().enumerate();
        let all = parts.flat_map(|(at, part)| implied(unguarded(part), Some(at), filter));
        let boxes =
            split_conjunction(filter.expression()).into_iter().find_map(|part| boxes::implied(unguarded(part), filter));
        let of_boxes = boxes.into_iter().flat_map(|operands| {
            [LEFT, RIGHT].map(|lesser| Inequality {
                operands: operands.clone(),
                lesser,
                is_strict: false,
                conjunct: None,
                is_of_boxes: true,
            })
        });
        all.filter(|found| self.are_comparable(&found.operands)).chain(of_boxes).collect()
    }

    fn are_comparable(&self, operands: &[Expr; 2]) -> bool {
        let [left, right] = [LEFT, RIGHT].map(|side| operands[side].data_type(&self.inputs[side]).ok());
        left == right
            && left.is_some_and(|ty| !ty.is_nested() && !matches!(ty, DataType::Null | DataType::Dictionary(..)))
    }

    pub(super) fn nearest(&self, inequalities: &[Inequality]) -> Option<Nearest> {
        let filter = self.filter.as_ref().filter(|_| self.gives_pairs())?;
        split_conjunction(filter.expression()).into_iter().enumerate().find_map(|(conjunct, part)| {
            let call = unguarded(part)
                .downcast_ref::<ScalarFunctionExpr>()
                .filter(|call| ScalarKind::of(call.fun()) == ScalarKind::NearestMatches)?;
            let constant = |at: usize| Some(call.args().get(at)?.downcast_ref::<Literal>()?.value());
            let (ScalarValue::Boolean(Some(is_descending)), ScalarValue::Int64(Some(limit))) =
                (constant(1)?, constant(2)?.cast_to(&DataType::Int64).ok()?)
            else {
                return None;
            };
            let (side, key) = of_one_side(&call.args()[0], filter)?;
            let key = column(&key)?;
            let inequality = inequalities.iter().position(|it| it.begins_order(side, key, *is_descending))?;
            Some(Nearest { side, inequality, rows_count: usize::try_from(limit.max(1)).ok()?, conjunct })
        })
    }
}

impl Inequality {
    /// Whether it bounds the column `key` of `side` at the end where that order begins.
    pub fn begins_order(&self, side: usize, key: usize, is_descending: bool) -> bool {
        self.conjunct.is_some() && column(&self.operands[side]) == Some(key) && (self.lesser == side) == is_descending
    }

    fn new(lesser: &Expr, greater: &Expr, filter: &JoinFilter) -> Option<Inequality> {
        let ((lesser, own), (greater, other)) = (of_one_side(lesser, filter)?, of_one_side(greater, filter)?);
        let operands = if lesser == LEFT { [own, other] } else { [other, own] };
        (lesser != greater).then_some(Inequality {
            operands,
            lesser,
            is_strict: false,
            conjunct: None,
            is_of_boxes: false,
        })
    }
}

/// The one or two to search by, beginning with `first`. The ends of one interval leave the fewest rows.
pub(super) fn chosen(all: &[Inequality], first: Option<usize>) -> Vec<Inequality> {
    let firsts = first.map_or(0..all.len(), |first| first..first + 1);
    let pairs = firsts.flat_map(|a| (0..all.len()).filter(move |b| a != *b).map(move |b| [&all[a], &all[b]]));
    let best = pairs.min_by_key(|[a, b]| {
        let shares_operand = a.operands.iter().zip(&b.operands).any(|(a, b)| a == b);
        (a.lesser == b.lesser, !shares_operand)
    });
    best.map_or_else(|| all.to_vec(), |pair| pair.into_iter().cloned().collect())
}

fn implied(part: &Expr, conjunct: Option<usize>, filter: &JoinFilter) -> Vec<Inequality> {
    if let Some([[start, end], [other_start, other_end]]) = overlapping(part, filter) {
        let both = [Inequality::new(&start, &other_end, filter), Inequality::new(&other_start, &end, filter)];
        return both.into_iter().flatten().collect();
    }
    let Some(both) = lowering::lazy::original(part).downcast_ref::<BinaryExpr>() else { return Vec::new() };
    let (left, right) = (both.left(), both.right());
    let found = match both.op() {
        Operator::Lt | Operator::LtEq => Inequality::new(left, right, filter),
        Operator::Gt | Operator::GtEq => Inequality::new(right, left, filter),
        Operator::Or => return unless(left, right, filter).or_else(|| unless(right, left, filter)).unwrap_or_default(),
        _ => None,
    };
    let is_strict = conjunct.is_some() && matches!(both.op(), Operator::Lt | Operator::Gt);
    found.map(|found| Inequality { is_strict, conjunct, ..found }).into_iter().collect()
}

/// For `till IS NULL OR time < till`: a row for which `exception` is true has no bound.
fn unless(exception: &Expr, rule: &Expr, filter: &JoinFilter) -> Option<Vec<Inequality>> {
    let (side, exception) = of_one_side(exception, filter)?;
    let compared = rule.downcast_ref::<BinaryExpr>().filter(|rule| *rule.op() != Operator::Or)?;
    let null = ScalarValue::try_new_null(&compared.left().data_type(filter.schema()).ok()?).ok()?;
    let mut found = implied(rule, None, filter).pop()?;
    let branches = vec![(exception, Arc::new(Literal::new(null)) as Expr)];
    found.operands[side] = Arc::new(CaseExpr::try_new(None, branches, Some(Arc::clone(&found.operands[side]))).ok()?);
    Some(vec![found])
}

/// The ends of two closed intervals that overlap if `part` of the condition is true. An end that is open or unknown is NULL.
fn overlapping(part: &Expr, filter: &JoinFilter) -> Option<[[Expr; 2]; 2]> {
    let call = part.downcast_ref::<ScalarFunctionExpr>()?;
    let (schema, args) = (filter.schema(), call.args());
    let of_range = |range: &Expr| {
        let [lower, upper] = [ScalarKind::RangeLower, ScalarKind::RangeUpper].map(|kind| {
            // The further arguments describe the type of the range.
            let args = [range].into_iter().chain(&args[2..]).cloned().collect();
            let config = Arc::new(call.config_options().clone());
            let end =
                ScalarFunctionExpr::try_new(Arc::clone(FUNCTIONS.scalar(kind.name())?), args, schema, config).ok()?;
            is_whole(end.return_type()).then(|| Arc::new(end) as Expr)
        });
        Some([lower?, upper?])
    };
    // The ends of a period may come in either order.
    let of_period = |a: &Expr, b: &Expr| {
        let when = |op| Arc::new(BinaryExpr::new(Arc::clone(a), op, Arc::clone(b))) as Expr;
        let end = |own: &Expr, other: &Expr| {
            let branches = vec![(when(Operator::LtEq), Arc::clone(own)), (when(Operator::Gt), Arc::clone(other))];
            Some(Arc::new(CaseExpr::try_new(None, branches, None).ok()?) as Expr)
        };
        (a.data_type(schema).ok()? == b.data_type(schema).ok()?).then_some([end(a, b)?, end(b, a)?])
    };
    match (ScalarKind::of(call.fun()), args) {
        (ScalarKind::RangeContainsElem, [range, point, ..]) => Some([of_range(range)?, [point, point].map(Arc::clone)]),
        (ScalarKind::RangeOverlaps | ScalarKind::RangeContains, [a, b, ..]) => Some([of_range(a)?, of_range(b)?]),
        (ScalarKind::Overlaps, [a, b, c, d]) => Some([of_period(a, b)?, of_period(c, d)?]),
        _ => None,
    }
}

/// Whether the values are integers that a `bigint` holds in the same order.
pub(super) fn is_whole(ty: &DataType) -> bool {
    ty.is_signed_integer() || matches!(ty, DataType::Date32 | DataType::Timestamp(..) | DataType::Time64(_))
}
