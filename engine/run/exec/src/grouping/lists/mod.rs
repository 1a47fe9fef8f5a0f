//! Aggregates whose state is a list of values: ordered `array_agg` and `string_agg` (and so the JSON aggregates), `mode`, percentiles,
//! and aggregates of DISTINCT values.
//!
//! The values of all groups go into the same columns, and are arranged by group once, at the end (`rows`). `results` then sorts each
//! group. The states are those of the functions' own accumulators, which accept lists in any order.

mod call;
mod results;
mod rows;

pub use call::with_lists;

use aggregates::passes;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Int64Array, ListArray, StructArray, UInt32Array, new_empty_array,
};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{concat, take};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use results::Finish;
use rows::{Block, Collected};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};

pub struct Lists {
    function: Arc<AggregateFunctionExpr>,
    finish: Finish,
    /// The elements of the state's lists: the value, and then a struct of the sort keys if there are any.
    items: Vec<FieldRef>,
    rows: Collected,
    groups_count: usize,
}

impl Lists {
    /// `None` for any other function, and for one that has its own accumulator for all groups.
    pub fn of(function: &Arc<AggregateFunctionExpr>) -> Option<Lists> {
        if function.groups_accumulator_supported() || function.is_reversed() {
            return None;
        }
        let states = function.state_fields().ok()?;
        let item = |at: usize| match states.get(at)?.data_type() {
            DataType::List(item) => Some(Arc::clone(item)),
            _ => None,
        };
        let mut items = vec![item(0)?];
        items.extend(item(1).filter(|keys| matches!(keys.data_type(), DataType::Struct(_))));
        let finish = Finish::of(function, items[0].data_type())?;
        let rows = Collected::new(&items, function.is_distinct()).ok()?;
        Some(Lists { function: Arc::clone(function), finish, items, rows, groups_count: 0 })
    }

    /// For an aggregate without GROUP BY. Only a call with ORDER BY is quicker here.
    pub fn of_one_group(function: &Arc<AggregateFunctionExpr>) -> Option<Box<dyn Accumulator>> {
        let lists = Lists::of(function).filter(|lists| lists.items.len() > 1)?;
        Some(Box::new(OneGroup(Mutex::new(Lists { groups_count: 1, ..lists }))))
    }

    fn keeps_nulls(&self) -> bool {
        matches!(self.finish, Finish::Array) && !self.function.ignore_nulls()
    }

    /// The rows that count, and their columns as the state has them.
    fn selected(&self, arguments: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<(UInt32Array, Vec<ArrayRef>)> {
        let nulls = arguments[0].logical_nulls().filter(|_| !self.keeps_nulls());
        let counts = |row: &usize| passes(filter, *row) && nulls.as_ref().is_none_or(|nulls| nulls.is_valid(*row));
        let rows = UInt32Array::from(match filter.is_none() && nulls.is_none() {
            true => Vec::from_iter(0..arguments[0].len() as u32),
            false => (0..arguments[0].len()).filter(counts).map(|row| row as u32).collect(),
        });
        let mut columns = vec![take(&arguments[0], &rows, None)?];
        if matches!(self.finish, Finish::Measure) {
            columns[0] = rows::as_type(Arc::clone(&columns[0]), self.items[0].data_type())?;
        }
        if let Some(DataType::Struct(fields)) = self.items.get(1).map(|keys| keys.data_type()) {
            let keys = arguments[arguments.len() - fields.len()..].iter().zip(fields);
            let keys = keys.map(|(key, field)| rows::as_type(take(key, &rows, None)?, field.data_type()));
            columns.push(Arc::new(StructArray::try_new(fields.clone(), keys.collect::<Result<_>>()?, None)?));
        }
        Ok((rows, columns))
    }

    fn states(&self, Block { offsets, columns }: Block) -> Result<Vec<ArrayRef>> {
        let mut states: Vec<ArrayRef> = Vec::new();
        for (item, column) in self.items.iter().zip(columns) {
            let column = rows::as_type(column, item.data_type())?;
            states.push(Arc::new(ListArray::try_new(Arc::clone(item), offsets.clone(), column, None)?));
        }
        if let Finish::OrderedSet(set) = &self.finish {
            states.push(set.argument.to_array_of_size(offsets.len() - 1)?);
        }
        Ok(states)
    }

    /// The rows of the groups that leave, and the number of these groups.
    fn take_groups(&mut self, emit_to: EmitTo) -> Result<(Collected, usize)> {
        let empty = || Collected::new(&self.items, self.function.is_distinct());
        let (all, all_count) = (std::mem::replace(&mut self.rows, empty()?), std::mem::take(&mut self.groups_count));
        let EmitTo::First(count) = emit_to else { return Ok((all, all_count)) };
        let (all, mut first) = (all.arranged(&self.items, all_count)?, empty()?);
        first.add_block(all.block(0..count)?)?;
        self.rows.add_block(all.block(count..all_count)?)?;
        self.groups_count = all_count - count;
        Ok((first, count))
    }
}

impl GroupsAccumulator for Lists {
    fn update_batch(
        &mut self,
        arguments: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        groups_count: usize,
    ) -> Result<()> {
        self.groups_count = groups_count;
        let (rows, columns) = self.selected(arguments, filter)?;
        let groups: Vec<u32> = rows.values().iter().map(|row| groups[*row as usize] as u32).collect();
        self.rows.add(columns, &groups, groups_count)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], groups_count: usize) -> Result<()> {
        self.groups_count = groups_count;
        let (mut columns, mut of_elements) = (Vec::new(), Vec::new());
        for lists in states[..self.items.len()].iter().map(|state| state.as_list::<i32>()) {
            // DataFusion's lists of distinct values may have a NULL.
            let (mut elements, nulls) =
                (Vec::new(), lists.values().nulls().filter(|_| self.function.is_distinct() && !self.keeps_nulls()));
            let counts = |at: &u32| nulls.is_none_or(|nulls| nulls.is_valid(*at as usize));
            of_elements.clear();
            for (row, ends) in lists.offsets().windows(2).enumerate().filter(|(row, _)| lists.is_valid(*row)) {
                elements.extend((ends[0] as u32..ends[1] as u32).filter(counts));
                of_elements.resize(elements.len(), groups[row] as u32);
            }
            columns.push(take(lists.values(), &UInt32Array::from(elements), None)?);
        }
        self.rows.add(columns, &of_elements, groups_count)
    }

    fn convert_to_state(&self, arguments: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let ((rows, columns), mut lengths) = (self.selected(arguments, filter)?, vec![0; arguments[0].len()]);
        rows.values().iter().for_each(|row| lengths[*row as usize] = 1);
        self.states(Block { offsets: OffsetBuffer::from_lengths(lengths), columns })
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        let (rows, groups_count) = self.take_groups(emit_to)?;
        self.states(rows.arranged(&self.items, groups_count)?.block(0..groups_count)?)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let (rows, groups_count) = self.take_groups(emit_to)?;
        if matches!(self.finish, Finish::Count) {
            return Ok(Arc::new(Int64Array::from(rows.counts(groups_count))));
        }
        let mut results = vec![new_empty_array(self.function.field().data_type())];
        for block in rows.arranged(&self.items, groups_count)?.blocks() {
            results.push(self.results(block?)?);
        }
        Ok(concat(&results.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?)
    }

    fn size(&self) -> usize {
        self.rows.size_bytes()
    }
}

/// The lock is only there because an `Accumulator` must be `Sync`.
#[derive(Debug)]
struct OneGroup(Mutex<Lists>);

impl OneGroup {
    fn lists(&self) -> MutexGuard<'_, Lists> {
        self.0.lock().expect("a panic ends its only user")
    }
}

impl Accumulator for OneGroup {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.lists().update_batch(arguments, &vec![0; arguments[0].len()], None, 1)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.lists().merge_batch(states, &vec![0; states[0].len()], 1)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.lists().state(EmitTo::All)?.iter().map(|state| ScalarValue::try_from_array(state, 0)).collect()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        ScalarValue::try_from_array(&self.lists().evaluate(EmitTo::All)?, 0)
    }

    fn size(&self) -> usize {
        self.lists().size()
    }
}

impl fmt::Debug for Lists {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lists").field("function", &self.function.name()).finish_non_exhaustive()
    }
}
