//! Leaves out rows that cannot be among the first of their group: as many as are wanted came before them in the order. What is left
//! holds the first rows of each group, and others that were met early.

use crate::grouping::groups::Groups;
use crate::operators::dictionary::values_or_codes;
use arrow::array::{ArrayRef, BooleanArray, RecordBatch};
use arrow::buffer::BooleanBuffer;
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Schema};
use arrow::row::{RowConverter, SortField};
use datafusion::common::float_semantics::normalize_floats;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use functions::ScalarKind;
use functions::internal::first_of_group::BEFORE_KEYS;
use parking_lot::Mutex;
use std::collections::BinaryHeap;
use std::fmt;
use std::sync::Arc;

/// Rows that are wanted of a group at most; and keys that are remembered, of all groups.
const LIMIT_MAX: usize = 1000;
const KEYS_MAX: usize = 256 << 10;
/// After so many rows it gives up if it has let more than half of them pass.
const TRIAL_ROWS: usize = 64 << 10;

/// A filter's condition, for one run of one stream. Each batch is held against it once.
pub(crate) struct FirstOfGroup {
    call: Arc<dyn PhysicalExpr>,
    limit: usize,
    group: Vec<Arc<dyn PhysicalExpr>>,
    order: Vec<(Arc<dyn PhysicalExpr>, SortOptions)>,
    met: Mutex<Option<Met>>,
}

impl FirstOfGroup {
    /// In place of a call that says so; `None` when there is nothing to be gained.
    pub(crate) fn of(condition: &Arc<dyn PhysicalExpr>) -> Option<Arc<dyn PhysicalExpr>> {
        let call = condition
            .downcast_ref::<ScalarFunctionExpr>()
            .filter(|call| ScalarKind::of(call.fun()) == ScalarKind::FirstOfGroup)?;
        let value = |at: usize| Some(call.args().get(at)?.downcast_ref::<Literal>()?.value().clone());
        let text = |at| match value(at)? {
            ScalarValue::Utf8(text) => text,
            _ => None,
        };
        let number = |at| match value(at)?.cast_to(&DataType::Int64).ok()? {
            ScalarValue::Int64(number) => usize::try_from(number?).ok(),
            _ => None,
        };
        let limit = if text(0)? == "<" { number(1)?.checked_sub(1)? } else { number(1)? };
        let (group, order) = call.args().get(BEFORE_KEYS..)?.split_at_checked(number(3)?)?;
        let directions = text(2)?;
        let options = directions.chars().map(|direction| SortOptions {
            descending: direction.eq_ignore_ascii_case(&'d'),
            nulls_first: direction.is_uppercase(),
        });
        if !(1..=LIMIT_MAX).contains(&limit) || directions.len() != order.len() {
            return None;
        }
        Some(Arc::new(FirstOfGroup {
            call: Arc::clone(condition),
            limit,
            group: group.to_vec(),
            order: order.iter().cloned().zip(options).collect(),
            met: Mutex::default(),
        }))
    }
}

/// What was met of the groups.
struct Met {
    groups: Groups,
    found: Vec<usize>,
    converter: RowConverter,
    /// The first keys of each group, the last of them on top.
    first: Vec<BinaryHeap<Box<[u8]>>>,
    keys: usize,
    rows: usize,
    passed: usize,
    given_up: bool,
}

impl Met {
    fn new(group: &[ArrayRef], order: &[ArrayRef], options: impl Iterator<Item = SortOptions>) -> Result<Met> {
        let keys = order.iter().zip(options);
        let keys = keys.map(|(key, options)| SortField::new_with_options(key.data_type().clone(), options));
        Ok(Met {
            groups: Groups::new(group.iter().map(|key| key.data_type().clone()).collect())?,
            found: Vec::new(),
            converter: RowConverter::new(keys.collect())?,
            first: Vec::new(),
            keys: 0,
            rows: 0,
            passed: 0,
            given_up: false,
        })
    }

    fn passing(&mut self, group: &[ArrayRef], order: &[ArrayRef], limit: usize) -> Result<BooleanBuffer> {
        self.groups.find(group, &mut self.found)?;
        self.first.resize_with(self.groups.len(), BinaryHeap::new);
        let keys = self.converter.convert_columns(order)?;
        let passing = BooleanBuffer::collect_bool(self.found.len(), |row| {
            let (first, key) = (&mut self.first[self.found[row]], keys.row(row));
            if first.len() < limit {
                first.push(key.as_ref().into());
                self.keys += 1;
                return true;
            }
            let mut last = first.peek_mut().expect("as many as are wanted are there");
            if key.as_ref() < &last[..] {
                *last = key.as_ref().into();
                return true;
            }
            // Equal keys have an equal rank.
            key.as_ref() == &last[..]
        });
        self.rows += passing.len();
        self.passed += passing.count_set_bits();
        if self.keys > KEYS_MAX || (self.rows >= TRIAL_ROWS && self.passed * 2 > self.rows) {
            (self.given_up, self.first) = (true, Vec::new());
            self.groups.take_keys()?;
        }
        Ok(passing)
    }
}

impl PhysicalExpr for FirstOfGroup {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn nullable(&self, _: &Schema) -> Result<bool> {
        Ok(false)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let mut met = self.met.lock();
        if met.as_ref().is_some_and(|met| met.given_up) {
            return Ok(ColumnarValue::Scalar(ScalarValue::Boolean(Some(true))));
        }
        let group = self.group.iter().map(|expr| values_or_codes(expr, batch)).collect::<Result<Vec<_>>>()?;
        let order = self
            .order
            .iter()
            .map(|(expr, _)| Ok(normalize_floats(&expr.evaluate(batch)?.into_array(batch.num_rows())?)));
        let order = order.collect::<Result<Vec<_>>>()?;
        let met = match &mut *met {
            Some(met) => met,
            none => none.insert(Met::new(&group, &order, self.order.iter().map(|(_, options)| *options))?),
        };
        let passing = met.passing(&group, &order, self.limit)?;
        Ok(ColumnarValue::Array(Arc::new(BooleanArray::new(passing, None))))
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        Vec::new()
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(self)
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.call.fmt_sql(f)
    }
}

impl fmt::Display for FirstOfGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.call, f)
    }
}

impl fmt::Debug for FirstOfGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FirstOfGroup").field("limit", &self.limit).field("call", &self.call).finish_non_exhaustive()
    }
}

impl PartialEq for FirstOfGroup {
    fn eq(&self, other: &FirstOfGroup) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for FirstOfGroup {}

functions::hashed_by!(FirstOfGroup, |it| &it.call);
