//! Rows as a parameter. The rows of a broadcast travel beside the plan, so that its bytes stay the same and its nodes keep it decoded.
//!
//! ```text
//! the other values, as JSON   0   for each slot: its number and a length (u32 little-endian), and an Arrow IPC body
//! ```

use crate::parameter::broken;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use bytes::{Buf, Bytes};
use datafusion::common::stats::Precision;
use datafusion::common::{Result, Statistics};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::memory::MemoryStream;
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream,
};
use functions::error::raise;
use proto::ipc;
use semantics::plans::{Plan, unordered};
use semantics::{classify, operator_methods};
use std::fmt;
use std::sync::Arc;

/// The leaf that stands for rows which each run brings.
#[derive(Debug)]
pub struct RowsSlot {
    pub number: u32,
    rows: Option<RecordBatch>,
    properties: Arc<PlanProperties>,
}

impl RowsSlot {
    pub fn plan(number: u32, schema: SchemaRef) -> Plan {
        Arc::new(RowsSlot { number, rows: None, properties: Arc::new(unordered(schema, 1)) })
    }

    /// The leaf of the run that has these `values`.
    ///
    /// # Errors
    /// When they have no such rows.
    pub fn filled(&self, values: &Bytes) -> Result<Plan> {
        let (rows, properties) = (Some(self.rows(values)?), Arc::clone(&self.properties));
        Ok(Arc::new(RowsSlot { number: self.number, rows, properties }))
    }

    /// The rows of that leaf.
    ///
    /// # Errors
    /// As [`RowsSlot::filled`].
    pub fn rows(&self, values: &Bytes) -> Result<RecordBatch> {
        let mut rest = split(values).1;
        loop {
            let (number, length) = (rest.try_get_u32_le().map_err(broken)?, rest.try_get_u32_le().map_err(broken)?);
            let body = rest.split_off(..length as usize).ok_or_else(|| broken("rows are cut short"))?;
            if number == self.number {
                let (_, columns, _) = ipc::decode_body(values.slice_ref(body)).map_err(raise)?.into_parts();
                return Ok(RecordBatch::try_new(self.schema(), columns)?);
            }
        }
    }
}

/// `values` and the rows of each slot. `None` if these have no columns.
pub fn with_rows<'a>(values: &[u8], slots: impl Iterator<Item = (u32, &'a RecordBatch)>) -> Option<Bytes> {
    let body = |rows: &RecordBatch| (rows.num_columns() > 0).then(|| ipc::encode_body(rows).ok())?;
    let bodies = slots.map(|(number, rows)| Some((number, body(rows)?))).collect::<Option<Vec<_>>>()?;
    let mut all = [values, &[0]].concat();
    all.reserve(bodies.iter().map(|(_, body)| body.len() + 2 * size_of::<u32>()).sum());
    for (number, body) in bodies {
        all.extend(number.to_le_bytes());
        all.extend(u32::try_from(body.len()).ok()?.to_le_bytes());
        all.extend_from_slice(&body);
    }
    Some(all.into())
}

/// The JSON, which has no zero byte, and the rows.
pub(crate) fn split(values: &[u8]) -> (&[u8], &[u8]) {
    let mut parts = values.splitn(2, |byte| *byte == 0);
    (parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
}

impl DisplayAs for RowsSlot {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RowsSlot: {}", self.number)
    }
}

classify!(RowsSlot: [Light]);

impl ExecutionPlan for RowsSlot {
    operator_methods!(name("RowsSlot"), properties, leaf, no_expressions);

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let count = self.rows.as_ref().map_or(Precision::Absent, |rows| Precision::Exact(rows.num_rows()));
        Ok(Arc::new(Statistics::new_unknown(&self.schema()).with_num_rows(count)))
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = self.rows.clone().ok_or_else(|| broken(format!("slot {} has no rows", self.number)))?;
        Ok(Box::pin(MemoryStream::try_new(vec![rows], self.schema(), None)?))
    }
}
