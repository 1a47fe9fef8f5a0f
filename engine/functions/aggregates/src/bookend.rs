//! `first(value, time)` and `last(value, time)`: the value at the least and at the greatest key.
//!
//! TimescaleDB's rules: a NULL key never beats another key; a group whose keys are all NULL gives NULL; a NULL value at
//! the winning key gives NULL; of equal keys the first seen wins. The state is (value, key), so states merge in any
//! order.

use crate::Kind;
use crate::signature::typed_by;
use crate::state::state_field;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, UInt64Array, new_empty_array, new_null_array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::{SortOptions, interleave, take};
use arrow::datatypes::{
    DataType, Date32Type, Field, FieldRef, Int16Type, Int32Type, Int64Type, TimeUnit, TimestampMicrosecondType,
};
use arrow::row::{RowConverter, SortField};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator};
use functions::keys::canonical::canonical;
use functions::scalar::Overload;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::Arc;

pub fn function(kind: Kind) -> AggregateUDF {
    Bookend { name: kind.name(), wins: if kind == Kind::First { Ordering::Less } else { Ordering::Greater } }.into()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Bookend {
    name: &'static str,
    /// How a key that beats the present one compares with it.
    wins: Ordering,
}

impl AggregateUDFImpl for Bookend {
    fn name(&self) -> &str {
        self.name
    }

    typed_by!(overload);

    fn return_field(&self, fields: &[FieldRef]) -> Result<FieldRef> {
        let types: Vec<DataType> = fields.iter().map(|field| field.data_type().clone()).collect();
        let field = Field::new(self.name, self.return_type(&types)?, true);
        Ok(Arc::new(field.with_metadata(fields[0].metadata().clone())))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let field = |part, at: usize| state_field(args.name, part, args.input_fields[at].data_type().clone());
        Ok(vec![field("value", 0), field("key", 1)])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let (value, key) = (args.exprs[0].data_type(args.schema)?, args.exprs[1].data_type(args.schema)?);
        Ok(Box::new(One { wins: self.wins, value: ScalarValue::try_from(&value)?, key: ScalarValue::try_from(&key)? }))
    }

    fn groups_accumulator_supported(&self, _args: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        let (value, key) = (args.exprs[0].data_type(args.schema)?, args.exprs[1].data_type(args.schema)?);
        Ok(Box::new(Groups::new(self.wins, &value, &key)?))
    }
}

fn overload(types: &[DataType]) -> Option<Overload> {
    let known = |ty: &DataType| if ty.is_null() { DataType::Utf8 } else { ty.clone() };
    let [value, key] = types else { return None };
    Some(Overload::new([known(value), known(key)], known(value)))
}

/// The row with the winning key; `None` when all keys are NULL.
fn winner(keys: &ArrayRef, wins: Ordering) -> Result<Option<usize>> {
    let compare = arrow::array::make_comparator(keys, keys, SortOptions { descending: false, nulls_first: false })?;
    let valid = (0..keys.len()).filter(|row| keys.is_valid(*row));
    Ok(valid.reduce(|best, row| if compare(row, best) == wins { row } else { best }))
}

/// The accumulator without groups, and of windows.
#[derive(Debug)]
struct One {
    wins: Ordering,
    value: ScalarValue,
    key: ScalarValue,
}

impl One {
    fn offer(&mut self, values: &ArrayRef, keys: &ArrayRef) -> Result<()> {
        let keys = &canonical(keys);
        let Some(row) = winner(keys, self.wins)? else { return Ok(()) };
        let key = ScalarValue::try_from_array(keys, row)?;
        if self.key.is_null() || key.partial_cmp(&self.key) == Some(self.wins) {
            self.value = ScalarValue::try_from_array(values, row)?.compacted();
            self.key = key.compacted();
        }
        Ok(())
    }
}

impl Accumulator for One {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.offer(&values[0], &values[1])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.offer(&states[0], &states[1])
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.value.clone(), self.key.clone()])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(self.value.clone())
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.value.size() + self.key.size()
    }
}

/// Where a group's winner is among the kept rows: its block, and its row there.
type Place = (usize, usize);

/// Of a group that has seen no key. The first block is one row of NULLs.
const NOWHERE: Place = (0, 0);

/// Garbage among the kept rows that is not worth a copy.
const LOSERS_MAX: usize = 8192;

/// The winning row of each group. Each batch costs as much as it has rows, however many groups there are: its winners are
/// kept as a block, and blocks are made one when half of their rows have been beaten.
struct Groups {
    leaders: Leaders,
    places: Vec<Place>,
    /// Values and keys.
    blocks: Vec<[ArrayRef; 2]>,
    /// In all blocks.
    rows: usize,
}

impl Groups {
    fn new(wins: Ordering, value: &DataType, key: &DataType) -> Result<Groups> {
        let none = [new_null_array(value, 1), new_null_array(key, 1)];
        Ok(Groups { leaders: Leaders::new(wins, key)?, places: Vec::new(), blocks: vec![none], rows: 1 })
    }

    fn offer(
        &mut self,
        values: &ArrayRef,
        keys: &ArrayRef,
        groups: &[usize],
        filter: Option<&BooleanArray>,
        groups_count: usize,
    ) -> Result<()> {
        let keys = &canonical(keys);
        self.places.resize(groups_count, NOWHERE);
        let offered = match (keys.logical_nulls(), filter.map(passed)) {
            (None, passed) => passed,
            (Some(nulls), None) => Some(nulls.into_inner()),
            (Some(nulls), Some(passed)) => Some(nulls.inner() & &passed),
        };
        let block = self.blocks.len();
        let mut won = Vec::new();
        self.leaders.challenge(keys, groups, offered.as_ref(), &mut self.places, |place, group, row| {
            if place.0 != block {
                won.push(group);
            }
            *place = (block, row);
        })?;
        if won.is_empty() {
            return Ok(());
        }
        let rows = UInt64Array::from_iter_values(won.iter().map(|group| self.places[*group].1 as u64));
        self.blocks.push([take(values, &rows, None)?, take(keys, &rows, None)?]);
        self.rows += won.len();
        for (row, group) in won.into_iter().enumerate() {
            self.places[group].1 = row;
        }
        if self.rows > 2 * self.places.len() + LOSERS_MAX {
            self.compact()?;
        }
        Ok(())
    }

    fn gather(&self, places: &[Place]) -> Result<[ArrayRef; 2]> {
        let column = |at: usize| {
            let blocks = self.blocks.iter().map(|block| block[at].as_ref()).collect::<Vec<_>>();
            interleave(&blocks, places)
        };
        Ok([column(0)?, column(1)?])
    }

    /// Leaves out the rows that were beaten.
    fn compact(&mut self) -> Result<()> {
        let found = self.places.iter().copied().filter(|place| *place != NOWHERE).collect::<Vec<_>>();
        let winners = self.gather(&found)?;
        self.blocks.truncate(1);
        self.blocks.push(winners);
        self.rows = 1 + found.len();
        for (row, place) in self.places.iter_mut().filter(|place| **place != NOWHERE).enumerate() {
            *place = (1, row);
        }
        Ok(())
    }

    fn emit(&mut self, emit_to: EmitTo) -> Result<[ArrayRef; 2]> {
        let places = emit_to.take_needed(&mut self.places);
        self.leaders.forget(places.len());
        let emitted = self.gather(&places)?;
        self.compact()?;
        Ok(emitted)
    }
}

/// The winning key of each group, to compare with: the greatest, as they are turned round where the least wins.
enum Leaders {
    /// Keys that are numbers, or times.
    Numbers {
        turned: i64,
        best: Vec<i64>,
    },
    Others {
        converter: RowConverter,
        best: Vec<Box<[u8]>>,
    },
}

impl Leaders {
    fn new(wins: Ordering, key: &DataType) -> Result<Leaders> {
        let least = wins == Ordering::Less;
        if numbers(&new_empty_array(key)).is_some() {
            // `!n` is `-1 - n`.
            return Ok(Leaders::Numbers { turned: if least { -1 } else { 0 }, best: Vec::new() });
        }
        // A NULL within an array is greater than all other elements.
        let order = SortOptions { descending: least, nulls_first: least };
        let converter = RowConverter::new(vec![SortField::new_with_options(key.clone(), order)])?;
        Ok(Leaders::Others { converter, best: Vec::new() })
    }

    /// Calls `won` with each row of `offered` whose key beats all before it in its group.
    fn challenge(
        &mut self,
        keys: &ArrayRef,
        groups: &[usize],
        offered: Option<&BooleanBuffer>,
        places: &mut [Place],
        mut won: impl FnMut(&mut Place, usize, usize),
    ) -> Result<()> {
        let is_offered = |row: usize| offered.is_none_or(|offered| offered.value(row));
        match self {
            Leaders::Numbers { turned, best } => {
                best.resize(places.len(), i64::MIN);
                let keys = numbers(keys).expect("the type did not change");
                for (row, (group, key)) in groups.iter().zip(keys.iter()).enumerate() {
                    let key = key ^ *turned;
                    if (key > best[*group] || places[*group] == NOWHERE) && is_offered(row) {
                        best[*group] = key;
                        won(&mut places[*group], *group, row);
                    }
                }
            }
            Leaders::Others { converter, best } => {
                best.resize(places.len(), Box::default());
                let keys = converter.convert_columns(&[Arc::clone(keys)])?;
                for (row, (group, key)) in groups.iter().zip(&keys).enumerate() {
                    let beats = places[*group] == NOWHERE || key.as_ref() > best[*group].as_ref();
                    if beats && is_offered(row) {
                        best[*group] = key.as_ref().into();
                        won(&mut places[*group], *group, row);
                    }
                }
            }
        }
        Ok(())
    }

    /// The first groups, as they were emitted.
    fn forget(&mut self, groups: usize) {
        match self {
            Leaders::Numbers { best, .. } => drop(best.drain(..groups.min(best.len()))),
            Leaders::Others { best, .. } => drop(best.drain(..groups.min(best.len()))),
        }
    }

    fn size(&self) -> usize {
        match self {
            Leaders::Numbers { best, .. } => size_of::<i64>() * best.capacity(),
            Leaders::Others { converter, best } => {
                let keys = best.first().map_or(0, |key| key.len());
                converter.size() + (size_of::<Box<[u8]>>() + keys) * best.capacity()
            }
        }
    }
}

/// Keys as numbers of the same order; `None` for a type that has none. Where a key is NULL there is any number.
fn numbers(keys: &ArrayRef) -> Option<Cow<'_, [i64]>> {
    Some(match keys.data_type() {
        DataType::Int16 => keys.as_primitive::<Int16Type>().values().iter().map(|key| i64::from(*key)).collect(),
        DataType::Int32 => keys.as_primitive::<Int32Type>().values().iter().map(|key| i64::from(*key)).collect(),
        DataType::Date32 => keys.as_primitive::<Date32Type>().values().iter().map(|key| i64::from(*key)).collect(),
        DataType::Int64 => Cow::Borrowed(keys.as_primitive::<Int64Type>().values()),
        DataType::Timestamp(TimeUnit::Microsecond, _) => {
            Cow::Borrowed(keys.as_primitive::<TimestampMicrosecondType>().values())
        }
        _ => return None,
    })
}

/// The rows for which a filter is true, not NULL.
fn passed(filter: &BooleanArray) -> BooleanBuffer {
    filter.nulls().map_or_else(|| filter.values().clone(), |nulls| filter.values() & nulls.inner())
}

impl GroupsAccumulator for Groups {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        group_indices: &[usize],
        opt_filter: Option<&BooleanArray>,
        total_num_groups: usize,
    ) -> Result<()> {
        self.offer(&values[0], &values[1], group_indices, opt_filter, total_num_groups)
    }

    fn merge_batch(&mut self, values: &[ArrayRef], group_indices: &[usize], total_num_groups: usize) -> Result<()> {
        self.offer(&values[0], &values[1], group_indices, None, total_num_groups)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let [values, _] = self.emit(emit_to)?;
        Ok(values)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(self.emit(emit_to)?.into())
    }

    fn convert_to_state(&self, values: &[ArrayRef], opt_filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let Some(filter) = opt_filter else {
            return Ok(values.to_vec());
        };
        // A row that is filtered out has no key.
        let out = BooleanArray::from(!&passed(filter));
        values.iter().map(|column| Ok(arrow::compute::nullif(column, &out)?)).collect()
    }

    fn size(&self) -> usize {
        let blocks = self.blocks.iter().flatten().map(|column| column.get_array_memory_size()).sum::<usize>();
        size_of_val(self) + blocks + size_of::<Place>() * self.places.capacity() + self.leaders.size()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{Int32Array, StringArray};

    fn groups(wins: Ordering) -> Groups {
        Groups::new(wins, &DataType::Int32, &DataType::Int32).unwrap()
    }

    fn ints(values: &[Option<i32>]) -> ArrayRef {
        Arc::new(Int32Array::from(values.to_vec()))
    }

    #[test]
    fn null_keys_lose_and_null_values_at_the_winning_key_are_kept() {
        let mut last = groups(Ordering::Greater);
        let values = ints(&[Some(1), None, Some(3), Some(4), Some(5)]);
        let keys = ints(&[Some(10), Some(20), None, None, Some(7)]);
        last.update_batch(&[values, keys], &[0, 0, 0, 1, 2], None, 3).unwrap();
        let result = last.evaluate(EmitTo::All).unwrap();
        assert_eq!(result.as_primitive::<Int32Type>(), &Int32Array::from(vec![None, None, Some(5)]));
    }

    #[test]
    fn merging_states_in_any_order_is_the_same_as_seeing_all_rows() {
        let rows: Vec<(i32, i32, usize)> = (0..200).map(|i| (i, (i * 7919) % 101, (i % 5) as usize)).collect();
        let expected: Vec<Option<i32>> = (0..5)
            .map(|group| {
                let of_group = rows.iter().filter(|row| row.2 == group);
                of_group.max_by_key(|row| (row.1, std::cmp::Reverse(row.0))).map(|row| row.0)
            })
            .collect();
        let mut final_step = groups(Ordering::Greater);
        for part in rows.chunks(60) {
            let mut partial = groups(Ordering::Greater);
            let values = ints(&part.iter().map(|row| Some(row.0)).collect::<Vec<_>>());
            let keys = ints(&part.iter().map(|row| Some(row.1)).collect::<Vec<_>>());
            let indices: Vec<usize> = part.iter().map(|row| row.2).collect();
            partial.update_batch(&[values, keys], &indices, None, 5).unwrap();
            let state = partial.state(EmitTo::All).unwrap();
            final_step.merge_batch(&state, &[0, 1, 2, 3, 4], 5).unwrap();
        }
        let result = final_step.evaluate(EmitTo::All).unwrap();
        assert_eq!(result.as_primitive::<Int32Type>(), &Int32Array::from(expected));
    }

    #[test]
    fn emitting_the_first_groups_keeps_the_others() {
        let mut first = groups(Ordering::Less);
        let column = ints(&[Some(3), Some(1), Some(2)]);
        first.update_batch(&[Arc::clone(&column), column], &[0, 1, 2], None, 3).unwrap();
        let head = first.evaluate(EmitTo::First(2)).unwrap();
        assert_eq!(head.as_primitive::<Int32Type>().values(), &[3, 1]);
        let tail = first.evaluate(EmitTo::All).unwrap();
        assert_eq!(tail.as_primitive::<Int32Type>().values(), &[2]);
    }
    #[test]
    fn of_many_groups_the_winners_are_kept_and_the_others_are_not() {
        const GROUPS: usize = 3000;
        // Keys of text are compared by their bytes, numbers as they are.
        let text = |n: i32| format!("{n:08}");
        let mut by_text = Groups::new(Ordering::Less, &DataType::Int32, &DataType::Utf8).unwrap();
        let mut by_number = groups(Ordering::Less);
        let mut expected = vec![None::<(i32, i32)>; GROUPS];
        for batch in 0..60 {
            let rows = (0..1000).map(|i| batch * 1000 + i).collect::<Vec<i32>>();
            let keys = rows.iter().map(|row| (row * 7919) % 100_003).collect::<Vec<_>>();
            let of = rows.iter().map(|row| (*row as usize * 31) % GROUPS).collect::<Vec<_>>();
            for ((row, key), group) in rows.iter().zip(&keys).zip(&of) {
                if *row % 3 > 0 && expected[*group].is_none_or(|(least, _)| *key < least) {
                    expected[*group] = Some((*key, *row));
                }
            }
            let filter = BooleanArray::from_iter(rows.iter().map(|row| Some(row % 3 > 0)));
            let texts: ArrayRef = Arc::new(StringArray::from_iter_values(keys.iter().map(|key| text(*key))));
            let rows: ArrayRef = Arc::new(Int32Array::from(rows));
            by_text.update_batch(&[Arc::clone(&rows), texts], &of, Some(&filter), GROUPS).unwrap();
            by_number.update_batch(&[rows, Arc::new(Int32Array::from(keys))], &of, Some(&filter), GROUPS).unwrap();
            assert!(by_number.rows <= 2 * GROUPS + LOSERS_MAX + 1000, "{} rows are kept", by_number.rows);
        }
        let expected = Int32Array::from_iter(expected.into_iter().map(|winner| winner.map(|(_, row)| row)));
        for mut groups in [by_text, by_number] {
            assert_eq!(groups.evaluate(EmitTo::All).unwrap().as_primitive::<Int32Type>(), &expected);
        }
    }

    #[test]
    fn rows_that_a_filter_leaves_out_have_no_state() {
        let last = groups(Ordering::Greater);
        let column = ints(&[Some(1), Some(2), Some(3)]);
        for (filter, expected) in [
            (vec![Some(true), Some(false), Some(true)], [Some(1), None, Some(3)]),
            (vec![None, Some(true), Some(false)], [None, Some(2), None]),
        ] {
            let state = last.convert_to_state(&[Arc::clone(&column)], Some(&filter.into())).unwrap();
            assert_eq!(state[0].as_primitive::<Int32Type>(), &Int32Array::from(expected.to_vec()));
        }
    }
}
