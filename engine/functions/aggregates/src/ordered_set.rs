//! `mode() WITHIN GROUP (ORDER BY x)` and `percentile_disc(p) WITHIN GROUP (ORDER BY x)`: one of the values itself; and
//! `percentile_cont`, which may lie between two, for an array of fractions (DataFusion has it for one). All keep the values
//! of a group, so their state is a list. If the values are sorted by a key, a last argument describes their type.

use crate::Kind;
use crate::percentile_groups::PercentileGroups;
use crate::signature::SIGNATURE;
use crate::state::{item, list_of};
use arrow::array::{Array, ArrayRef, AsArray, Float64Array, ListArray, new_empty_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{SortOptions, cast, concat, filter, is_not_null, sort, sort_to_indices, take};
use arrow::datatypes::{DataType, Field, FieldRef, Float64Type, IntervalMonthDayNanoType};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature};
use datafusion::physical_expr::expressions::Literal;
use functions::columns::unsigned_nan;
use functions::keys::canonical::{canonical, has_intervals};
use functions::keys::nested_keys::keys;
use functions::raise;
use functions::scalar::no_function;
use functions::time::interval_arithmetic::{added, interval_out_of_range, scaled_interval};
use functions::types::{Class, NUMERIC, class, described_type};
use proto::{Error, SqlState};
use std::cmp::Ordering;
use std::sync::Arc;
use types::PgType;

/// For more fractions one sort is quicker than a selection for each.
const SELECTIONS_MAX: usize = 6;

pub fn function(kind: Kind) -> AggregateUDF {
    let pick = match kind {
        Kind::Mode => Pick::Mode,
        Kind::PercentileDisc => Pick::Percentile,
        _ => Pick::Between,
    };
    OrderedSet { kind, pick }.into()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Pick {
    /// The most frequent value; of several the first in the order.
    Mode,
    /// The first value whose position reaches the fraction.
    Percentile,
    /// Between the two values beside the fraction.
    Between,
}

impl Pick {
    /// Without the type.
    fn arguments_count(self) -> usize {
        if self == Pick::Mode { 1 } else { 2 }
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct OrderedSet {
    kind: Kind,
    pick: Pick,
}

impl AggregateUDFImpl for OrderedSet {
    fn name(&self) -> &str {
        self.kind.name()
    }

    fn signature(&self) -> &Signature {
        &SIGNATURE
    }

    fn supports_within_group_clause(&self) -> bool {
        true
    }

    /// The ordered value comes first, then what stands in the brackets.
    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        let known = |ty: &DataType| if ty.is_null() { DataType::Utf8 } else { ty.clone() };
        let number = |ty: &DataType| matches!(class(ty), Class::Integer | Class::Numeric | Class::Float);
        match (self.pick, types) {
            (_, [_, fractions]) if functions::lists::innermost(fractions).1 > 1 => Err(raise(
                Error::unsupported("an array of fractions with several dimensions")
                    .hint("Pass the fractions as an array of one dimension."),
            )),
            (_, [own @ .., DataType::Utf8]) if own.len() == self.pick.arguments_count() => {
                Ok([self.coerce_types(own)?, vec![DataType::Utf8]].concat())
            }
            (Pick::Mode, [value]) => Ok(vec![known(value)]),
            (Pick::Percentile, [value, fraction]) => Ok(vec![known(value), fractions_type(fraction)]),
            // A computed `numeric` is cast when its type is known.
            (Pick::Between, [value, fraction]) if number(value) => {
                let value = if *value == NUMERIC { NUMERIC } else { DataType::Float64 };
                Ok(vec![value, fractions_type(fraction)])
            }
            (Pick::Between, [value @ DataType::Interval(_), fraction]) => {
                Ok(vec![value.clone(), fractions_type(fraction)])
            }
            (Pick::Between, _) => Err(raise(no_function("percentile_cont", types))),
            _ => Err(raise(no_function(self.name(), types))),
        }
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        let mut types = self.coerce_types(types)?;
        if self.pick == Pick::Between && !has_intervals(&types[0]) {
            types[0] = DataType::Float64;
        }
        Ok(match types.get(1) {
            Some(DataType::List(_)) => DataType::List(item(&types[0])),
            _ => types[0].clone(),
        })
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let values = Field::new_list(format!("{}[values]", args.name), item(args.input_fields[0].data_type()), true);
        let fraction = args.input_fields.get(1).map_or(DataType::Float64, |field| fractions_type(field.data_type()));
        let fraction = Field::new(format!("{}[fraction]", args.name), fraction, true);
        Ok(vec![Arc::new(values), Arc::new(fraction)])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let is_list = self.pick != Pick::Mode && matches!(args.expr_fields[1].data_type(), DataType::List(_));
        let ty = match args.return_field.data_type() {
            DataType::List(item) if is_list => item.data_type().clone(),
            ty => ty.clone(),
        };
        let (parts, bytes, fractions) = (Vec::new(), 0, None);
        let described = args.exprs.get(self.pick.arguments_count());
        let keyed = described.map(|ty| described_type(ty.downcast_ref::<Literal>().map(Literal::value))).transpose()?;
        Ok(Box::new(Values { choice: Choice::new(self.pick, &args), ty, keyed, parts, bytes, is_list, fractions }))
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        self.pick != Pick::Mode && args.expr_fields.iter().all(|field| *field.data_type() == DataType::Float64)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(PercentileGroups::new(Choice::new(self.pick, &args))))
    }
}

/// How a result is chosen from the values of a group.
#[derive(Debug, Clone, Copy)]
pub struct Choice {
    pub pick: Pick,
    pub descending: bool,
}

impl Choice {
    fn new(pick: Pick, args: &AccumulatorArgs) -> Choice {
        Choice { pick, descending: args.order_bys.first().is_some_and(|order| order.options.descending) }
    }

    /// The value at a fraction of floats, of which there are some. Unless they are sorted, it selects the two beside it.
    pub fn among(&self, values: &mut [f64], is_sorted: bool, fraction: f64) -> f64 {
        let place = match self.pick {
            Pick::Between => fraction * (values.len() - 1) as f64,
            Pick::Percentile | Pick::Mode => discrete(fraction, values.len()) as f64,
        };
        let (below, above) = (place.floor() as usize, place.ceil() as usize);
        if !is_sorted {
            let (_, _, later) = values.select_nth_unstable_by(below, |a, b| self.order(a, b));
            if above > below {
                later.select_nth_unstable_by(0, |a, b| self.order(a, b));
            }
        }
        if above > below {
            unsigned_nan(values[below] + place.fract() * (values[above] - values[below]))
        } else {
            values[below]
        }
    }

    #[inline]
    pub fn order(&self, a: &f64, b: &f64) -> Ordering {
        if self.descending { b.total_cmp(a) } else { a.total_cmp(b) }
    }
}

pub(crate) fn check_fraction(fraction: f64) -> Result<()> {
    if (0.0..=1.0).contains(&fraction) {
        return Ok(());
    }
    let message = format!("percentile value {fraction} is not between 0 and 1");
    Err(raise(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)))
}

/// One or an array of them.
fn fractions_type(ty: &DataType) -> DataType {
    match ty {
        DataType::List(_) => DataType::List(item(&DataType::Float64)),
        _ => DataType::Float64,
    }
}

#[derive(Debug)]
struct Values {
    choice: Choice,
    ty: DataType,
    /// The SQL type, if it has a key.
    keyed: Option<PgType>,
    /// Without NULLs.
    parts: Vec<ArrayRef>,
    /// Of the parts themselves: many groups have theirs in one buffer.
    bytes: usize,
    /// Whether the result is an array, too.
    is_list: bool,
    fractions: Option<Vec<Option<f64>>>,
}

impl Values {
    fn all(&self) -> Result<ArrayRef> {
        let parts: Vec<&dyn Array> = self.parts.iter().map(AsRef::as_ref).collect();
        if parts.is_empty() { Ok(new_empty_array(&self.ty)) } else { Ok(concat(&parts)?) }
    }

    fn push(&mut self, part: ArrayRef) -> Result<()> {
        if !part.is_empty() {
            self.bytes += part.to_data().get_slice_memory_size()?;
            self.parts.push(part);
        }
        Ok(())
    }

    /// They are the same in all rows.
    fn set_fractions(&mut self, fractions: &ArrayRef) -> Result<()> {
        if self.fractions.is_some() || fractions.is_empty() || fractions.is_null(0) {
            return Ok(());
        }
        let fractions = match fractions.data_type() {
            DataType::List(_) => fractions.as_list::<i32>().value(0),
            _ => fractions.slice(0, 1),
        };
        let fractions: Vec<Option<f64>> =
            cast(&fractions, &DataType::Float64)?.as_primitive::<Float64Type>().iter().collect();
        fractions.iter().flatten().try_for_each(|fraction| check_fraction(*fraction))?;
        self.fractions = Some(fractions);
        Ok(())
    }

    /// The value at a fraction of sorted ones, of which there are some.
    fn at(&self, sorted: &ArrayRef, fraction: Option<f64>) -> Result<ScalarValue> {
        let Some(fraction) = fraction else { return ScalarValue::try_from(&self.ty) };
        if self.choice.pick != Pick::Between {
            return ScalarValue::try_from_array(sorted, discrete(fraction, sorted.len()));
        }
        let (intervals, place) =
            (sorted.as_primitive::<IntervalMonthDayNanoType>(), fraction * (sorted.len() - 1) as f64);
        let (below, above) = (intervals.value(place.floor() as usize), intervals.value(place.ceil() as usize));
        let step = added(above, below, -1).and_then(|gap| scaled_interval(gap, |part| part * place.fract()));
        let value = step.and_then(|step| added(below, step, 1)).ok_or_else(|| raise(interval_out_of_range()))?;
        Ok(ScalarValue::IntervalMonthDayNano(Some(value)))
    }

    fn sorted(&self) -> Result<ArrayRef> {
        let (all, order) = (self.all()?, Some(SortOptions { descending: self.choice.descending, nulls_first: false }));
        let keys = self.keys(&all)?;
        Ok(match Arc::ptr_eq(&keys, &all) {
            true => sort(&all, order)?,
            false => take(&all, &sort_to_indices(&keys, order, None)?, None)?,
        })
    }

    fn keys(&self, values: &ArrayRef) -> Result<ArrayRef> {
        self.keyed.as_ref().map_or_else(|| Ok(canonical(values)), |ty| keys(values, ty))
    }
}

/// The place of the first of so many values that reaches the fraction.
pub fn discrete(fraction: f64, count: usize) -> usize {
    ((fraction * count as f64).ceil() as usize).clamp(1, count) - 1
}

impl Accumulator for Values {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        // What follows the arguments is the value again, as the ordering.
        if self.choice.pick != Pick::Mode
            && let Some(fractions) = values.get(1)
        {
            self.set_fractions(fractions)?;
        }
        match values[0].logical_null_count() {
            0 => self.push(Arc::clone(&values[0])),
            _ => self.push(filter(&values[0], &is_not_null(&values[0])?)?),
        }
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for (row, list) in states[0].as_list::<i32>().iter().enumerate() {
            self.set_fractions(&states[1].slice(row, 1))?;
            list.map_or(Ok(()), |list| self.push(list))?;
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let values = self.all()?;
        let list = ListArray::new(item(&self.ty), OffsetBuffer::from_lengths([values.len()]), values, None);
        let fractions = match (&self.fractions, self.is_list) {
            (None, true) => ScalarValue::try_from(&fractions_type(&DataType::List(item(&DataType::Float64))))?,
            (None, false) => ScalarValue::Float64(None),
            (Some(fractions), true) => list_of(Arc::new(Float64Array::from(fractions.clone()))),
            (Some(fractions), false) => ScalarValue::Float64(fractions[0]),
        };
        Ok(vec![ScalarValue::List(Arc::new(list)), fractions])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let fractions = match (&self.fractions, self.choice.pick) {
            (_, Pick::Mode) if !self.parts.is_empty() => {
                let sorted = self.sorted()?;
                return ScalarValue::try_from_array(&sorted, longest_run(&self.keys(&sorted)?)?);
            }
            (Some(fractions), _) if !self.parts.is_empty() => fractions,
            _ if self.is_list => return ScalarValue::try_from(&DataType::List(item(&self.ty))),
            _ => return ScalarValue::try_from(&self.ty),
        };
        let mut values = if self.ty == DataType::Float64 {
            let parts = self.parts.iter().map(|part| &part.as_primitive::<Float64Type>().values()[..]);
            let mut floats = parts.collect::<Vec<_>>().concat();
            let is_sorted = fractions.len() > SELECTIONS_MAX;
            if is_sorted {
                floats.sort_unstable_by(|a, b| self.choice.order(a, b));
            }
            let at =
                |fraction: &Option<f64>| fraction.map(|fraction| self.choice.among(&mut floats, is_sorted, fraction));
            fractions.iter().map(at).map(ScalarValue::Float64).collect()
        } else {
            let sorted = self.sorted()?;
            fractions.iter().map(|fraction| self.at(&sorted, *fraction)).collect::<Result<Vec<_>>>()?
        };
        Ok(match self.is_list {
            true if values.is_empty() => list_of(new_empty_array(&self.ty)),
            true => list_of(ScalarValue::iter_to_array(values)?),
            false => values.swap_remove(0),
        })
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.parts.capacity() * size_of::<ArrayRef>() + self.bytes
    }
}

/// Where the first of the longest runs of equal values starts.
fn longest_run(sorted: &ArrayRef) -> Result<usize> {
    let compare = arrow::array::make_comparator(sorted, sorted, SortOptions::default())?;
    let (mut best, mut best_length, mut start) = (0, 0, 0);
    for row in 0..sorted.len() {
        if compare(row, start).is_ne() {
            start = row;
        }
        if row + 1 - start > best_length {
            (best, best_length) = (start, row + 1 - start);
        }
    }
    Ok(best)
}
