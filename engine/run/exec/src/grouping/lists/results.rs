//! The result of each function from the rows of its groups, a block of groups at a time.

use super::Lists;
use super::rows::Block;
use crate::columns::sort::{Entry, in_order};
use crate::fragment::comparisons::constant;
use aggregates::windows::columns::{Frame, Frames, over_frames};
use aggregates::{Choice, Kind, Pick, discrete};
use arrow::array::{Array, ArrayRef, AsArray, Float64Array, LargeStringBuilder, ListArray, UInt32Array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{SortOptions, filter, is_not_null, take};
use arrow::datatypes::{DataType, Float64Type};
use arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::{Result, ScalarValue};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use functions::keys::canonical::canonical;
use functions::keys::nested_keys::keys;
use functions::scalar::copies::Copies;
use functions::types::described_type;
use std::cmp::Reverse;
use std::fmt::Write;
use std::sync::Arc;
use types::PgType;
use types::numeric::FREE;

pub(super) enum Finish {
    Count,
    /// A sum, an average or a variance of the distinct values.
    Measure,
    Array,
    /// With the delimiter.
    Text(String),
    OrderedSet(Box<OrderedSet>),
}

pub(super) struct OrderedSet {
    choice: Choice,
    /// The fraction or the array of them, which is the second part of the state. NULL for `mode`.
    pub argument: ScalarValue,
    fractions: Vec<f64>,
    /// The SQL type, if it has a key.
    keyed: Option<PgType>,
}

impl Finish {
    pub fn of(function: &AggregateFunctionExpr, value: &DataType) -> Option<Finish> {
        let is_flat = value.is_primitive()
            || matches!(
                value,
                DataType::Utf8 | DataType::BinaryView | DataType::Boolean | DataType::FixedSizeBinary(_)
            );
        let pick = match (Kind::of(function.fun()), function.is_distinct()) {
            (Kind::Count, true) if is_flat && function.expressions().len() == 1 => return Some(Finish::Count),
            (kind, true) if is_flat && (matches!(kind, Kind::Sum | Kind::Avg) || kind.spread().is_some()) => {
                return over_frames(kind, function.field().data_type()).map(|_| Finish::Measure);
            }
            _ if function.order_bys().is_empty() || value.is_null() => return None,
            (Kind::ArrayAgg, is_distinct) if !is_distinct || (is_flat && !value.is_floating()) => {
                return Some(Finish::Array);
            }
            (Kind::StringAgg, _) if *value == DataType::Utf8 => {
                let delimiter = constant(function.expressions().get(1)?)?;
                return Some(Finish::Text(delimiter.try_as_str()?.unwrap_or_default().to_owned()));
            }
            (Kind::Mode, false) if is_flat => Pick::Mode,
            (Kind::PercentileDisc, false) if is_flat => Pick::Percentile,
            (Kind::PercentileContList, false) if *value == DataType::Float64 => Pick::Between,
            _ => return None,
        };
        OrderedSet::of(function, pick).map(|set| Finish::OrderedSet(Box::new(set)))
    }
}

impl OrderedSet {
    /// `None` unless the fractions are valid constants.
    fn of(function: &AggregateFunctionExpr, pick: Pick) -> Option<OrderedSet> {
        let mut constants = function.expressions()[1..].iter().map(constant).collect::<Option<Vec<_>>>()?.into_iter();
        let argument = if pick == Pick::Mode { ScalarValue::Float64(None) } else { constants.next()? };
        let fractions: Vec<f64> = match &argument {
            _ if pick == Pick::Mode => Vec::new(),
            ScalarValue::Float64(fraction) => vec![(*fraction)?],
            ScalarValue::List(list) if list.is_valid(0) => {
                list.value(0).as_primitive_opt::<Float64Type>()?.iter().collect::<Option<_>>()?
            }
            _ => return None,
        };
        let argument = argument.cast_to(function.state_fields().ok()?[1].data_type()).ok()?;
        let keyed = constants.next().map(|ty| described_type(Some(&ty))).transpose().ok()?;
        let choice = Choice { pick, descending: function.order_bys()[0].options.descending };
        fractions.iter().all(|fraction| (0.0..=1.0).contains(fraction)).then_some(OrderedSet {
            choice,
            argument,
            fractions,
            keyed,
        })
    }

    /// For each group, its mode or a value for each fraction.
    fn values(&self, block: &Block) -> Result<ArrayRef> {
        let values = &block.columns[0];
        if self.choice.pick == Pick::Between {
            let (mut floats, mut results) = (values.as_primitive::<Float64Type>().values().to_vec(), Vec::new());
            for rows in block.groups() {
                let own = &mut floats[rows];
                own.sort_unstable_by(|a, b| self.choice.order(a, b));
                results.extend(
                    self.fractions.iter().map(|at| (!own.is_empty()).then(|| self.choice.among(own, true, *at))),
                );
            }
            return Ok(Arc::new(Float64Array::from(results)));
        }
        let key = self.keyed.as_ref().map_or_else(|| Ok(canonical(values)), |ty| keys(values, ty))?;
        let (keys, order) =
            sorted(block, &[key], [SortOptions { descending: self.choice.descending, nulls_first: false }])?;
        let mut picked: Vec<Option<u32>> = Vec::new();
        for own in block.groups().map(|rows| &order[rows]) {
            if self.choice.pick == Pick::Mode {
                let runs = own.chunk_by(|a, b| keys.row(a.row as usize) == keys.row(b.row as usize));
                picked.push(runs.min_by_key(|run| Reverse(run.len())).map(|run| run[0].row));
            }
            picked.extend(self.fractions.iter().map(|at| (!own.is_empty()).then(|| own[discrete(*at, own.len())].row)));
        }
        Ok(take(values, &UInt32Array::from(picked), None)?)
    }
}

impl Lists {
    pub(super) fn results(&self, block: Block) -> Result<ArrayRef> {
        let values = &block.columns[0];
        let order = || {
            let keys = block.columns.get(1).map_or(&block.columns[..], |keys| keys.as_struct().columns());
            sorted(&block, keys, self.function.order_bys().iter().map(|key| key.options)).map(|(_, order)| order)
        };
        let arrays = |offsets, elements| -> Result<ArrayRef> {
            let nulls = block.groups().map(|rows| !rows.is_empty()).collect();
            Ok(Arc::new(ListArray::try_new(Arc::clone(&self.items[0]), offsets, elements, Some(nulls))?))
        };
        match &self.finish {
            Finish::Count => unreachable!("counting needs no values"),
            Finish::Measure => measured(&block, &self.function),
            Finish::Array => {
                let rows = UInt32Array::from_iter_values(order()?.iter().map(|entry| entry.row));
                arrays(block.offsets.clone(), take(values, &rows, None)?)
            }
            Finish::Text(delimiter) => {
                let count = (values.len() - values.null_count()).saturating_sub(block.groups().len());
                Copies::default().add(count, count.saturating_mul(delimiter.len()))?;
                Ok(joined(&block, &order()?, delimiter))
            }
            // For a single group, the function's own accumulator is quicker and needs less memory.
            Finish::OrderedSet(_) if block.groups().len() == 1 => {
                let mut accumulator = self.function.create_accumulator()?;
                accumulator.merge_batch(&self.states(block)?)?;
                accumulator.evaluate()?.to_array()
            }
            Finish::OrderedSet(set) if matches!(set.argument, ScalarValue::List(_)) => {
                let (all, lengths) =
                    (set.values(&block)?, block.groups().map(|rows| rows.len().min(1) * set.fractions.len()));
                arrays(OffsetBuffer::from_lengths(lengths), filter(&all, &is_not_null(&all)?)?)
            }
            Finish::OrderedSet(set) => set.values(&block),
        }
    }
}

/// Each group is a frame. Its values differ in their bytes, but `1.0` equals `1.00`. Floats are added in order, as in PostgreSQL.
fn measured(block: &Block, function: &AggregateFunctionExpr) -> Result<ArrayRef> {
    let mut values = Arc::clone(&block.columns[0]);
    let mut list: Vec<Frame> = block.groups().map(|rows| Frame { rows, is_first: true }).collect();
    if !matches!(values.data_type(), DataType::Int64 | DataType::Decimal128(..)) {
        let key = if *values.data_type() == FREE { keys(&values, &PgType::Numeric(None))? } else { canonical(&values) };
        let ((keys, order), mut kept) = (sorted(block, &[key], [SortOptions::default()])?, Vec::new());
        for Frame { rows, .. } in &mut list {
            let runs = order[rows.clone()].chunk_by(|a, b| keys.row(a.row as usize) == keys.row(b.row as usize));
            rows.start = kept.len();
            kept.extend(runs.map(|run| run[0].row));
            rows.end = kept.len();
        }
        values = take(&values, &UInt32Array::from(kept), None)?;
    }
    let mut measure = over_frames(Kind::of(function.fun()), function.field().data_type()).expect("it was asked before");
    measure(&[values], &Frames { list: &list, grown_to: Some(0) })
}

/// The keys as bytes, and the rows of each group in their order.
fn sorted(
    block: &Block,
    keys: &[ArrayRef],
    options: impl IntoIterator<Item = SortOptions>,
) -> Result<(Rows, Vec<Entry>)> {
    let fields =
        keys.iter().zip(options).map(|(key, options)| SortField::new_with_options(key.data_type().clone(), options));
    let keys = RowConverter::new(fields.collect())?.convert_columns(keys)?;
    let order = in_order(std::slice::from_ref(&keys), block.groups());
    Ok((keys, order))
}

fn joined(block: &Block, order: &[Entry], delimiter: &str) -> ArrayRef {
    let texts = block.columns[0].as_string::<i32>();
    let mut results = LargeStringBuilder::with_capacity(block.groups().len(), texts.value_data().len());
    for rows in block.groups() {
        let mut before = None;
        for row in order[rows].iter().map(|entry| entry.row as usize).filter(|row| texts.is_valid(*row)) {
            for part in [before.replace(delimiter).unwrap_or_default(), texts.value(row)] {
                results.write_str(part).expect("it writes to memory");
            }
        }
        results.append_option(before.map(|_| ""));
    }
    Arc::new(results.finish())
}
