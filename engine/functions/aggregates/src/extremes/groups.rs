//! `min` and `max` of intervals, numerics and texts, for all groups at once. The state is the result so far.

use super::best_texts::BestTexts;
use crate::Kind;
use crate::passes;
use arrow::array::{Array, ArrayRef, AsArray, BinaryViewBuilder, BooleanArray, IntervalMonthDayNanoArray};
use arrow::compute::nullif;
use arrow::datatypes::{DataType, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit};
use datafusion::common::{HashMap, Result};
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use std::cmp::Ordering;
use std::sync::Arc;
use types::calendar::US_PER_DAY;

/// So many bytes lie within a view.
const INLINE_BYTES: usize = 12;

pub struct Extremes {
    /// How a value that loses compares with the best one. Of equal values the later one wins, as in PostgreSQL.
    loses: Ordering,
    best: Best,
}

enum Best {
    Texts(BestTexts),
    Intervals(Vec<Option<IntervalMonthDayNano>>),
    /// A view is zero while its group has no value. `long` has the bytes that do not lie within theirs.
    Numerics {
        views: Vec<u128>,
        long: HashMap<usize, Vec<u8>>,
        long_bytes: usize,
    },
}

impl Extremes {
    pub fn of(function: &AggregateFunctionExpr) -> Option<Extremes> {
        let loses = if Kind::of(function.fun()) == Kind::Min { Ordering::Greater } else { Ordering::Less };
        let best = match function.field().data_type() {
            DataType::Interval(IntervalUnit::MonthDayNano) => Best::Intervals(Vec::new()),
            DataType::Utf8 => Best::Texts(BestTexts::default()),
            DataType::BinaryView => Best::Numerics { views: Vec::new(), long: HashMap::default(), long_bytes: 0 },
            _ => return None,
        };
        Some(Extremes { loses, best })
    }
}

fn length_ns(value: IntervalMonthDayNano) -> i128 {
    i128::from(i64::from(value.months) * 30 + i64::from(value.days)) * i128::from(US_PER_DAY * 1000)
        + i128::from(value.nanoseconds)
}

fn is_inline(view: u128) -> bool {
    view as u32 as usize <= INLINE_BYTES
}

fn with_bytes<T>(view: u128, group: usize, long: &HashMap<usize, Vec<u8>>, look: impl FnOnce(&[u8]) -> T) -> T {
    if is_inline(view) { look(&view.to_le_bytes()[4..][..view as u32 as usize]) } else { look(&long[&group]) }
}

impl GroupsAccumulator for Extremes {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        groups_count: usize,
    ) -> Result<()> {
        let nulls = values[0].nulls();
        let rows = groups.iter().copied().enumerate();
        let rows = rows.filter(|(row, _)| passes(filter, *row) && nulls.is_none_or(|nulls| nulls.is_valid(*row)));
        match &mut self.best {
            Best::Texts(best) => best.update(values[0].as_string(), rows, groups_count, self.loses),
            Best::Intervals(best) => {
                best.resize(groups_count, None);
                let values = values[0].as_primitive::<IntervalMonthDayNanoType>().values();
                for (row, group) in rows {
                    if best[group].is_none_or(|best| length_ns(values[row]).cmp(&length_ns(best)) != self.loses) {
                        best[group] = Some(values[row]);
                    }
                }
            }
            Best::Numerics { views, long, long_bytes } => {
                views.resize(groups_count, 0);
                // With the length after them, the bytes compare as one big-endian integer.
                let (values, key) = (values[0].as_binary_view(), |view: u128| view.rotate_right(32).swap_bytes());
                for (row, group) in rows {
                    let (view, best) = (values.views()[row], views[group]);
                    let order = match is_inline(view) && is_inline(best) {
                        true => key(view).cmp(&key(best)),
                        false => with_bytes(best, group, long, |best| values.value(row).cmp(best)),
                    };
                    if order != self.loses || best == 0 {
                        views[group] = view;
                        if !is_inline(view) {
                            *long_bytes += values.value(row).len();
                            *long_bytes -= long.insert(group, values.value(row).to_vec()).map_or(0, |old| old.len());
                        }
                    }
                }
            }
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], groups_count: usize) -> Result<()> {
        self.update_batch(states, groups, None, groups_count)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        assert!(matches!(emit_to, EmitTo::All), "our aggregation emits all groups together");
        match &mut self.best {
            Best::Texts(best) => std::mem::take(best).finish(),
            Best::Intervals(best) => Ok(Arc::new(IntervalMonthDayNanoArray::from_iter(std::mem::take(best)))),
            Best::Numerics { views, long, long_bytes } => {
                let mut results = BinaryViewBuilder::with_capacity(views.len());
                for (group, view) in std::mem::take(views).into_iter().enumerate() {
                    with_bytes(view, group, long, |bytes| results.append_option((view != 0).then_some(bytes)));
                }
                (*long, *long_bytes) = (HashMap::default(), 0);
                Ok(Arc::new(results.finish()))
            }
        }
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit_to)?])
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let left_out: Vec<bool> = (0..values[0].len()).map(|row| !passes(filter, row)).collect();
        Ok(vec![nullif(&values[0], &left_out.into())?])
    }

    fn size(&self) -> usize {
        match &self.best {
            Best::Texts(best) => best.size(),
            Best::Intervals(best) => best.capacity() * size_of::<Option<IntervalMonthDayNano>>(),
            Best::Numerics { views, long, long_bytes } => {
                views.capacity() * size_of::<u128>() + long.capacity() * size_of::<(usize, Vec<u8>)>() + long_bytes
            }
        }
    }
}
