//! `sum` and `avg` of exact numbers for few groups. A batch is added up in a small array, straight from the digits of a `formula`,
//! and the accumulator only merges one state for each group. Calls with the same term share that work.

use crate::columns::case::Operands;
use crate::columns::formula::Term;
use aggregates::Kind;
use aggregates::windows::frames::constant_count;
use arrow::array::{ArrayRef, Decimal128Array, Decimal256Array, Int64Array, RecordBatch, UInt64Array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::datatypes::{DataType, Schema, i256};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use functions::{ScalarKind, physical_call};
use std::sync::Arc;
use types::numeric::FREE;

/// Consecutive rows use different cells of their group, so that no addition waits for the one before it.
const LANES: usize = 4;
const GROUP_ROWS_MIN: usize = 32;

/// One call.
pub struct BatchSums {
    term: Term,
    /// The constant in `sum(n + 1)` of an `integer`. It is added once for each group.
    addend: Option<i64>,
    /// The state has a sum of this type, and may have a count before it.
    sum_type: DataType,
    has_count: bool,
}

/// A batch whose groups are known, with the terms that were added up over all its rows.
pub struct GroupedRows<'a> {
    batch: &'a RecordBatch,
    /// It may be empty if there is only one group.
    groups: &'a [usize],
    groups_count: usize,
    known: Vec<(Term, Sums)>,
}

#[derive(Clone)]
struct Sums {
    /// The digits and the count of each group.
    cells: Vec<(i128, u64)>,
    scale: u16,
    /// The magnitude of the values.
    bits: u32,
}

impl BatchSums {
    /// As `Formula::of_argument`, with an `argument` in the place of the function's own.
    pub fn of(
        function: &AggregateFunctionExpr,
        argument: &Arc<dyn PhysicalExpr>,
        input: &Schema,
        operands: &Operands<'_>,
    ) -> Option<BatchSums> {
        let is_total = matches!(Kind::of(function.fun()), Kind::Sum | Kind::Avg) && !function.is_distinct();
        let (argument, addend) = match is_total.then(|| argument.data_type(input))?.ok()? {
            DataType::Int32 if let Some((rest, addend)) = without_addend(argument) => (rest, Some(addend)),
            DataType::Int32 | DataType::Decimal128(..) => (argument, None),
            // A column of numerics seldom has one scale.
            FREE if !argument.children().is_empty() => (argument, None),
            _ => return None,
        };
        let (term, states) = (Term::of(argument, input, operands)?, function.state_fields().ok()?);
        let has_count = states.len() > 1;
        Some(BatchSums { term, addend, sum_type: states[usize::from(has_count)].data_type().clone(), has_count })
    }

    /// Whether so many rows make up for merging the states of all groups.
    pub fn pays(rows_count: usize, groups_count: usize) -> bool {
        rows_count >= GROUP_ROWS_MIN * groups_count
    }

    /// The states of all groups, once for each branch of the argument. With `None`, the accumulator must be given the rows.
    pub fn states(&self, rows: &mut GroupedRows<'_>, wanted: Option<&BooleanBuffer>) -> Option<Vec<Vec<ArrayRef>>> {
        let wanted = wanted.cloned().map(NullBuffer::new);
        match &self.term {
            Term::Binary(Operator::Divide, _) => None,
            Term::Choice(branches) => {
                let chosen = branches.chosen(rows.batch, wanted.as_ref())?;
                chosen.iter().map(|(own, term)| self.state(&rows.sums(term, Some(own))?)).collect()
            }
            term => Some(vec![self.state(&rows.sums(term, wanted.as_ref())?)?]),
        }
    }

    fn state(&self, Sums { cells, scale, bits }: &Sums) -> Option<Vec<ArrayRef>> {
        // No row may overflow.
        self.addend.is_none_or(|addend| *bits <= 30 && addend.abs() < 1 << 30).then_some(())?;
        let sums = cells.iter().map(|(sum, count)| sum + i128::from(self.addend.unwrap_or(0)) * i128::from(*count));
        let nulls: Option<NullBuffer> = Some(cells.iter().map(|(_, count)| *count > 0).collect());
        let counts = self
            .has_count
            .then(|| Arc::new(UInt64Array::new(cells.iter().map(|cell| cell.1).collect(), nulls.clone())) as ArrayRef);
        // The accumulators of numerics take decimals too, and need no squares.
        let ty = if self.sum_type == FREE { DataType::Decimal128(38, *scale as i8) } else { self.sum_type.clone() };
        let sums: ArrayRef = match ty {
            DataType::Int64 => Arc::new(Int64Array::new(sums.map(|sum| sum as i64).collect(), nulls)),
            DataType::Decimal128(_, own) if own == *scale as i8 => {
                Arc::new(Decimal128Array::new(sums.collect(), nulls).with_data_type(ty))
            }
            DataType::Decimal256(_, own) if own == *scale as i8 => {
                Arc::new(Decimal256Array::new(sums.map(i256::from_i128).collect(), nulls).with_data_type(ty))
            }
            _ => return None,
        };
        Some(counts.into_iter().chain([sums]).collect())
    }
}

fn without_addend(argument: &Arc<dyn PhysicalExpr>) -> Option<(&Arc<dyn PhysicalExpr>, i64)> {
    match physical_call(argument)? {
        (ScalarKind::IntAdd, [left, right]) => {
            Some(left).zip(constant_count(right)).or_else(|| Some(right).zip(constant_count(left)))
        }
        (ScalarKind::IntSub, [left, right]) => Some((left, -constant_count(right)?)),
        _ => None,
    }
}

impl<'a> GroupedRows<'a> {
    pub fn new(batch: &'a RecordBatch, groups: &'a [usize], groups_count: usize) -> GroupedRows<'a> {
        GroupedRows { batch, groups, groups_count, known: Vec::new() }
    }

    fn sums(&mut self, term: &Term, wanted: Option<&NullBuffer>) -> Option<Sums> {
        if let Some((_, sums)) = self.known.iter().find(|(known, _)| wanted.is_none() && known == term) {
            return Some(sums.clone());
        }
        let digits = term.evaluate(self.batch, wanted)?.narrow()?;
        let count = digits.values.len() as u64;
        let cells = match &digits.nulls {
            None if self.groups_count == 1 && digits.bits < count.leading_zeros() => {
                vec![(digits.values.iter().sum::<i64>().into(), count)]
            }
            Some(counted) => self.added(&digits.values, counted.valid_indices()),
            None => self.added(&digits.values, 0..digits.values.len()),
        };
        let sums = Sums { cells, scale: digits.scale, bits: digits.bits };
        self.known.extend(wanted.is_none().then(|| (term.clone(), sums.clone())));
        Some(sums)
    }

    fn added(&self, values: &[i64], rows: impl Iterator<Item = usize>) -> Vec<(i128, u64)> {
        let joined = |a: (i128, u64), b: (i128, u64)| (a.0 + b.0, a.1 + b.1);
        if self.groups_count == 1 {
            return vec![rows.map(|row| (values[row].into(), 1)).fold((0, 0), joined)];
        }
        let (mut cells, groups) = (vec![[(0, 0); LANES]; self.groups_count], &self.groups[..values.len()]);
        for row in rows {
            let cell = &mut cells[groups[row]][row % LANES];
            *cell = joined(*cell, (values[row].into(), 1));
        }
        cells.into_iter().map(|lanes| lanes.into_iter().fold((0, 0), joined)).collect()
    }
}
