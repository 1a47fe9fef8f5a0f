//! `string_agg`: DataFusion's for text, and the same for `bytea`, whose values are kept as an array until the end.

use crate::Kind;
use crate::array_agg::{with_numbered_fields, with_numbered_keys};
use crate::signature::SIGNATURE;
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::functions_aggregate::array_agg::array_agg_udaf;
use datafusion::functions_aggregate::string_agg::string_agg_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature};
use datafusion::physical_expr::expressions::Literal;
use functions::raise;
use functions::scalar::copies::Copies;
use functions::scalar::no_function;
use functions::scalar::slices::value_bytes;
use functions::types::{Class, class};
use proto::Error;
use std::sync::Arc;

const SHORT_DELIMITER_BYTES_MAX: usize = 16;

pub fn function(_: Kind) -> AggregateUDF {
    StringAgg { texts: string_agg_udaf() }.into()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct StringAgg {
    texts: Arc<AggregateUDF>,
}

fn is_bytes(fields: &[FieldRef]) -> bool {
    fields.first().is_some_and(|field| class(field.data_type()) == Class::Bytes)
}

fn array_of_bytes() -> FieldRef {
    Arc::new(Field::new("values", DataType::new_list(DataType::Binary, true), true))
}

impl AggregateUDFImpl for StringAgg {
    fn name(&self) -> &str {
        "string_agg"
    }

    fn signature(&self) -> &Signature {
        &SIGNATURE
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        let [value, delimiter] = types else { return Err(raise(no_function(self.name(), types))) };
        match (class(value), class(delimiter)) {
            (Class::Bytes, Class::Bytes | Class::Unknown | Class::Text) => Ok(vec![DataType::Binary, DataType::Binary]),
            (Class::Text | Class::Unknown, Class::Unknown) => Ok(vec![DataType::Utf8, DataType::Null]),
            (Class::Text | Class::Unknown, Class::Text) => Ok(vec![DataType::Utf8, DataType::Utf8]),
            _ => Err(raise(no_function(self.name(), types))),
        }
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        match types.first().map(class) {
            Some(Class::Bytes) => Ok(DataType::Binary),
            _ => self.texts.return_type(types),
        }
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        with_numbered_fields(args, |args| match is_bytes(args.input_fields) {
            true => array_agg_udaf().state_fields(StateFieldsArgs { return_field: array_of_bytes(), ..args }),
            false => self.texts.state_fields(args),
        })
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        if !is_bytes(args.expr_fields) {
            let delimiter_bytes = args.exprs[1].downcast_ref::<Literal>().map_or(0, |it| value_bytes(it.value()));
            let joins_late = args.is_distinct || !args.order_bys.is_empty();
            let inner = with_numbered_keys(args, |args| self.texts.accumulator(args))?;
            if joins_late && delimiter_bytes > SHORT_DELIMITER_BYTES_MAX {
                return Ok(Box::new(LongDelimiter { inner, delimiter_bytes, values_count: 0 }));
            }
            return Ok(inner);
        }
        let delimiter = match args.exprs[1].downcast_ref::<Literal>().map(Literal::value) {
            Some(ScalarValue::Binary(bytes)) => bytes.clone().unwrap_or_default(),
            Some(value) if value.is_null() => Vec::new(),
            _ => {
                return Err(raise(
                    Error::unsupported("string_agg with a delimiter that is not a constant")
                        .hint("Append the delimiter to each value, as in string_agg(value || delimiter, '')."),
                ));
            }
        };
        let return_field = array_of_bytes();
        let (exprs, expr_fields) = (&args.exprs[..1], &args.expr_fields[..1]);
        let args = AccumulatorArgs { return_field, exprs, expr_fields, ..args };
        let values = with_numbered_keys(args, |args| array_agg_udaf().accumulator(args))?;
        Ok(Box::new(Bytes { values, delimiter }))
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        !is_bytes(args.expr_fields) && self.texts.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        self.texts.create_groups_accumulator(args)
    }

    /// Accumulators sort what they keep: one query may have several orders, and one without any has that of the rows.
    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Beneficial
    }

    fn with_beneficial_ordering(self: Arc<Self>, _is_sorted: bool) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        Ok(Some(self))
    }
}

/// With DISTINCT or an order, the delimiters are no part of the accumulator's size. They are all written at the end.
#[derive(Debug)]
struct LongDelimiter {
    inner: Box<dyn Accumulator>,
    delimiter_bytes: usize,
    values_count: usize,
}

impl Accumulator for LongDelimiter {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.values_count += values[0].len() - values[0].null_count();
        self.inner.update_batch(values)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.values_count += states[0].as_list_opt::<i32>().map_or(0, |lists| lists.offsets().lengths().sum::<usize>());
        self.inner.merge_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        // DISTINCT keeps fewer values than it was given, and each takes at least an offset.
        let count = self.values_count.min(self.inner.size().saturating_sub(self.delimiter_bytes) / size_of::<i32>());
        Copies::default().add(count, count.saturating_mul(self.delimiter_bytes))?;
        self.inner.evaluate()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.inner.size()
    }
}

#[derive(Debug)]
struct Bytes {
    values: Box<dyn Accumulator>,
    delimiter: Vec<u8>,
}

impl Accumulator for Bytes {
    /// What follows the delimiter is the ordering.
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let kept: Vec<ArrayRef> = values.iter().take(1).chain(values.iter().skip(2)).cloned().collect();
        self.values.update_batch(&kept)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.values.merge_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.values.state()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let ScalarValue::List(list) = self.values.evaluate()? else { return Ok(ScalarValue::Binary(None)) };
        let values = if list.is_null(0) { return Ok(ScalarValue::Binary(None)) } else { list.value(0) };
        let known: Vec<&[u8]> = values.as_binary::<i32>().iter().flatten().collect();
        Copies::default().add(known.len(), known.len().saturating_sub(1).saturating_mul(self.delimiter.len()))?;
        Ok(ScalarValue::Binary((!known.is_empty()).then(|| known.join(self.delimiter.as_slice()))))
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.values.size() + self.delimiter.capacity()
    }
}
