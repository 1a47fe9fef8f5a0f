//! The filter of a selector's scan without expressions. For the samples of a few series, preparing and evaluating those takes longer
//! than reading the rows. For long series, it tests a key once for a run of rows.

use crate::conditions::matching_keys;
use crate::selection::{Compiled, Verdict};
use crate::texts::Texts;
use crate::{KEY, TIME};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch};
use arrow::buffer::BooleanBuffer;
use arrow::compute::filter_record_batch;
use arrow::datatypes::{DataType, TimestampMicrosecondType, UInt32Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExec;
use functions::ScalarKind;
use proto::{LabelCondition, SeriesSelector, ValueTest, in_place};
use std::ops::RangeInclusive;
use std::sync::Arc;

type Expr = Arc<dyn PhysicalExpr>;

/// More keys take a good part of a millisecond to test.
const IN_PLACE_BYTES_MAX: usize = 256 << 10;

/// A selector, and bounds of the key and the time. As a [`ValueTest`] it is the selector alone.
#[derive(Debug)]
pub struct SampleFilter {
    /// The position of the key in the filter's input.
    pub key_at: usize,
    time_at: usize,
    times_us: RangeInclusive<i64>,
    keys_min: Vec<String>,
    keys_max: Vec<String>,
    selection: String,
    compiled: Arc<Compiled>,
}

/// The dictionary of the last batch, and which of its entries are known to pass or to fail.
#[derive(Default)]
pub(crate) struct TestedKeys(Option<(ArrayRef, Vec<Option<bool>>)>);

impl SampleFilter {
    /// `constant` gives the value of a literal or a parameter. `None` if the filter does anything else, as most row-level policies do.
    pub fn of(filter: &FilterExec, constant: &dyn Fn(&Expr) -> Option<ScalarValue>) -> Option<SampleFilter> {
        let schema = filter.input().schema();
        let position = |name: &str| schema.fields().iter().position(|it| it.name() == name && !it.is_nullable());
        let (key_at, time_at) = (position(KEY)?, position(TIME)?);
        if filter.projection().is_some()
            || filter.fetch().is_some()
            || *schema.field(key_at).data_type() != DataType::Utf8
        {
            return None;
        }
        let (mut start_us, mut end_us) = (i64::MIN, i64::MAX);
        let (mut keys_min, mut keys_max, mut selections) = (Vec::new(), Vec::new(), Vec::new());
        for part in split_conjunction(filter.predicate()) {
            let [column, value] = part.children()[..] else { return None };
            let at = column.downcast_ref::<Column>()?.index();
            match (part.downcast_ref::<BinaryExpr>().map(BinaryExpr::op), constant(value)?) {
                (Some(Operator::GtEq), ScalarValue::TimestampMicrosecond(Some(us), _)) if at == time_at => {
                    start_us = start_us.max(us)
                }
                (Some(Operator::LtEq), ScalarValue::TimestampMicrosecond(Some(us), _)) if at == time_at => {
                    end_us = end_us.min(us)
                }
                (Some(Operator::GtEq), ScalarValue::Utf8(Some(key))) if at == key_at => keys_min.push(key),
                (Some(Operator::LtEq), ScalarValue::Utf8(Some(key))) if at == key_at => keys_max.push(key),
                (None, ScalarValue::Utf8(Some(text))) if at == key_at && is_selector(part) => selections.push(text),
                _ => return None,
            }
        }
        let [selection] = <[String; 1]>::try_from(selections).ok()?;
        let compiled = Compiled::of(&selection).ok()?;
        Some(SampleFilter { key_at, time_at, times_us: start_us..=end_us, keys_min, keys_max, selection, compiled })
    }

    /// The rows that pass. Their keys are dictionary-encoded.
    pub(crate) fn apply(&self, rows: RecordBatch, tested: &mut TestedKeys) -> Result<RecordBatch> {
        let keys = rows.column(self.key_at).as_dictionary::<UInt32Type>();
        let times_us = rows.column(self.time_at).as_primitive::<TimestampMicrosecondType>().values();
        let (codes, entries) = (keys.keys().values(), keys.values().as_string::<i32>());
        tested.0.take_if(|(known, _)| !Arc::ptr_eq(known, keys.values()));
        let (_, verdicts) = tested.0.get_or_insert_with(|| (Arc::clone(keys.values()), vec![None; entries.len()]));
        let key_bytes = entries.value_data().len() / entries.len().max(1);
        in_place::blocking_if(key_bytes * entries.len().min(codes.len()) > IN_PLACE_BYTES_MAX, || ());
        let mut accepted = None;
        let mut keeps = |row: usize| {
            let code = codes[row] as usize;
            *verdicts[code].get_or_insert_with(|| self.keeps(entries.value(code), &mut accepted))
        };
        // The store has usually left the other rows out.
        if times_us.iter().all(|time| self.times_us.contains(time))
            && Texts::of(rows.column(self.key_at)).runs().all(|(_, run)| keeps(run.start))
        {
            return Ok(rows);
        }
        let kept =
            BooleanBuffer::collect_bool(rows.num_rows(), |row| self.times_us.contains(&times_us[row]) && keeps(row));
        Ok(filter_record_batch(&rows, &BooleanArray::new(kept, None))?)
    }

    fn keeps<'a>(&self, key: &'a str, accepted: &mut Option<&'a str>) -> bool {
        self.keys_min.iter().all(|min| min.as_str() <= key)
            && self.keys_max.iter().all(|max| key <= max.as_str())
            && matches!(self.compiled.judge_key(key, accepted), Verdict::Kept | Verdict::KeptBy(_))
    }
}

fn is_selector(part: &Expr) -> bool {
    ScalarKind::called_by_physical(part) == ScalarKind::SeriesMatches
}

impl ValueTest for SampleFilter {
    fn matches(&self, keys: &ArrayRef) -> Option<BooleanBuffer> {
        let keys = keys.as_string_opt::<i32>()?;
        let bytes = keys.value_offsets()[keys.len()] - keys.value_offsets()[0];
        let found = in_place::blocking_if(bytes as usize > IN_PLACE_BYTES_MAX, || matching_keys(keys, &self.compiled));
        Some(found.as_boolean().values().clone())
    }

    fn skip_to(&self, key: &str) -> Option<String> {
        self.compiled.skip_to(key)
    }

    fn labels(&self) -> &[LabelCondition] {
        self.compiled.listed_labels()
    }

    fn selector(&self) -> Option<SeriesSelector<'_>> {
        Some(SeriesSelector {
            text: &self.selection,
            has_one_metric: self.compiled.metrics().is_some_and(|names| names.len() == 1),
            is_listing: self.compiled.is_listing(),
        })
    }

    fn class_of(&self, key: &str) -> Option<u128> {
        self.compiled.class_of(key)
    }
}
