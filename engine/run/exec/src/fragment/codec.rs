//! A fragment's plan as bytes. DataFusion encodes its own operators; this file adds our leaves and `Slot`.
//! `operator_codec` says how our other operators travel, and `function_codec` how functions do.
//!
//! ```text
//! "PLAN"  wire version, u32 little-endian  DataFusion's encoding     only for a node of that version
//! "SCAN"  length, u32 little-endian        a leaf                    a bare scan
//! "SCN1"  length, u32 little-endian        a leaf                    a bare scan whose streams are merged
//! ```
//! A bare scan names no operator and no function, so the previous and the next release read it too. Its header may only gain
//! fields that they can ignore.
//!
//! A leaf on the wire: `u32` length (little-endian) of a JSON header, the header, then an Arrow IPC body with one
//! row, whose fields are the leaf's (made nullable) and whose values are the columns' `missing` values for `ChunkScan`, NULL
//! for `ShuffledRows` and `RowsSlot`.
//! `AsOfMergeExec` on the wire: its `Matching` as JSON, without a tag.

use crate::fragment::resort::resorted;
use crate::fragment::scan::{ChunkScan, FirstBuckets, ScannedColumn};
use crate::fragment::shuffled_rows::ShuffledRows;
use crate::fragment::without_constraints::WithoutConstraints;
use crate::fragment::{function_codec, operator_codec};
use crate::parameter::Slot;
use crate::parameter::rows::RowsSlot;
use arrow::array::{ArrayRef, RecordBatch, new_null_array};
use arrow::datatypes::{Field, Schema, SchemaRef};
use bytes::Bytes;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{AggregateUDF, ScalarUDF, WindowUDF};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::proto_decode::PhysicalExprDecodeCtx;
use datafusion::physical_expr_common::physical_expr::proto_encode::PhysicalExprEncodeCtx;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion_proto::physical_plan::{
    AsExecutionPlan, DefaultPhysicalProtoConverter, PhysicalExtensionCodec, PhysicalPlanDecodeContext,
    PhysicalPlanNodeExt, PhysicalProtoConverterExtension,
};
use datafusion_proto::protobuf::{PhysicalExprNode, PhysicalPlanNode};
use functions::error::{from_datafusion, raise};
use proto::{ColumnId, Error, LastPoint, SqlState, ipc, version};
use semantics::as_of::AsOfMergeExec;
use semantics::plans::{Plan, TreeWalk};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const PLAN: [u8; 4] = *b"PLAN";
const SCAN: [u8; 4] = *b"SCAN";
const MERGED_SCAN: [u8; 4] = *b"SCN1";

/// # Errors
/// When an operator or expression of the plan cannot travel.
pub fn encode(plan: &Plan) -> proto::Result<Bytes> {
    if let Some((kind, scan)) = bare_scan(plan) {
        let mut leaf = Vec::new();
        ScanCodec.try_encode(Arc::clone(scan), &mut leaf, &NamedTypes).map_err(from_datafusion)?;
        return Ok([&kind[..], &(leaf.len() as u32).to_le_bytes(), &leaf].concat().into());
    }
    if plan.exists(|node| Ok(has_only_empty_grouping_sets(node))).map_err(from_datafusion)? {
        return Err(Error::unsupported("sending grouping sets without columns to a data node").hint(
            "Store the input rows in a temporary table with a simpler query, and compute the rest from that table.",
        ));
    }
    let node = PhysicalPlanNode::try_from_physical_plan(Arc::clone(plan), &ScanCodec).map_err(from_datafusion)?;
    let mut bytes = [PLAN, version::protocol().to_le_bytes()].concat();
    let start = bytes.len();
    node.try_encode(&mut bytes).map_err(from_datafusion)?;
    // Protobuf decoders limit nesting; better to learn it here than on every node.
    PhysicalPlanNode::try_decode(&bytes[start..])
        .map_err(|_| Error::new(SqlState::STATEMENT_TOO_COMPLEX, "the plan is nested too deeply for a data node"))?;
    Ok(bytes.into())
}

fn bare_scan(plan: &Plan) -> Option<([u8; 4], &Plan)> {
    let (kind, leaf) = match plan.downcast_ref::<CoalescePartitionsExec>() {
        Some(merge) if plan.fetch().is_none() => (MERGED_SCAN, merge.input()),
        _ => (SCAN, plan),
    };
    let scan = leaf.downcast_ref::<ChunkScan>()?;
    (scan.last_point.is_none() && scan.first_buckets.is_none()).then_some((kind, leaf))
}

/// DataFusion encodes a flag for each column of each grouping set. Without columns, the number of sets is lost.
fn has_only_empty_grouping_sets(node: &Plan) -> bool {
    let groups = node.downcast_ref::<AggregateExec>().map(AggregateExec::group_expr);
    groups.is_some_and(|groups| groups.has_grouping_set() && groups.expr().is_empty())
}

/// # Errors
/// 40001 for a plan of another release, which was made before its coordinator knew this node's version.
pub fn decode(bytes: &[u8], context: &TaskContext) -> proto::Result<Plan> {
    let scan = |rest: &[u8]| match rest.split_first_chunk() {
        Some((length, leaf)) if u32::from_le_bytes(*length) as usize == leaf.len() => {
            ScanCodec.try_decode(leaf, &[], context, &NamedTypes).map_err(from_datafusion)
        }
        _ => Err(from_datafusion(damaged("the scan has the wrong length"))),
    };
    match bytes.split_first_chunk::<4>() {
        Some((&SCAN, leaf)) => scan(leaf),
        Some((&MERGED_SCAN, leaf)) => Ok(Arc::new(CoalescePartitionsExec::new(scan(leaf)?))),
        Some((&PLAN, plan)) => decode_plan(plan, context),
        _ => Err(from_datafusion(damaged("it is neither a plan nor a scan"))),
    }
}

fn decode_plan(bytes: &[u8], context: &TaskContext) -> proto::Result<Plan> {
    let Some(bytes) = bytes.strip_prefix(version::protocol().to_le_bytes().as_slice()) else {
        let text = "the statement was planned for another release of the data node";
        return Err(Error::new(SqlState::SERIALIZATION_FAILURE, text).hint("Run the transaction again."));
    };
    let node = PhysicalPlanNode::try_decode(bytes).map_err(from_datafusion)?;
    node.try_into_physical_plan_with_converter(context, &ScanCodec, &NamedTypes).map_err(from_datafusion)
}

/// DataFusion sends the Arrow type of what a call returns, and not the PostgreSQL type that its field names: that a text is JSON,
/// say. The function knows it.
struct NamedTypes;

impl PhysicalProtoConverterExtension for NamedTypes {
    fn proto_to_execution_plan(&self, node: &PhysicalPlanNode, context: &PhysicalPlanDecodeContext) -> Result<Plan> {
        let plan = resorted(self.default_proto_to_execution_plan(node, context)?)?;
        Ok(WithoutConstraints::in_place_of(&plan).unwrap_or(plan))
    }

    fn execution_plan_to_proto(&self, plan: &Plan, codec: &dyn PhysicalExtensionCodec) -> Result<PhysicalPlanNode> {
        DefaultPhysicalProtoConverter {}.execution_plan_to_proto(plan, codec)
    }

    fn proto_to_physical_expr(
        &self,
        node: &PhysicalExprNode,
        schema: &Schema,
        context: &PhysicalPlanDecodeContext,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        let expr = self.default_proto_to_physical_expr(node, schema, context)?;
        let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() else { return Ok(expr) };
        let (function, config) = (Arc::new(call.fun().clone()), context.task_ctx().session_config().options());
        let anew = ScalarFunctionExpr::try_new(function, call.args().to_vec(), schema, Arc::clone(config));
        Ok(match anew.map(|anew| anew.with_nullable(call.nullable())) {
            // An argument that was a constant may be one of the request's values now.
            Ok(anew) if anew.return_type() == call.return_type() => Arc::new(anew),
            _ => expr,
        })
    }

    fn physical_expr_to_proto(
        &self,
        expr: &Arc<dyn PhysicalExpr>,
        codec: &dyn PhysicalExtensionCodec,
    ) -> Result<PhysicalExprNode> {
        DefaultPhysicalProtoConverter {}.physical_expr_to_proto(expr, codec)
    }
}

#[derive(Debug)]
struct ScanCodec;

/// What the leaf is.
#[derive(Serialize, Deserialize)]
enum Leaf {
    Scan(Header),
    Shuffled { input: u32, streams: usize, nullable: Vec<bool> },
    Slot { number: u32, nullable: Vec<bool> },
}

#[derive(Serialize, Deserialize)]
struct Header {
    scan: u32,
    columns: Vec<Column>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    table_oids: Vec<(proto::ReplicaId, u32)>,
    limit: Option<usize>,
    last_point: Option<LastPoint>,
    first_buckets: Option<FirstBuckets>,
    #[serde(rename = "partitions")]
    streams: usize,
}

#[derive(Serialize, Deserialize)]
struct Column {
    id: ColumnId,
    nullable: bool,
}

pub(super) fn damaged(what: impl std::fmt::Display) -> datafusion::error::DataFusionError {
    raise(Error::internal(format!("damaged operator in a fragment: {what}")))
}

fn write_leaf(leaf: &Leaf, fields: Vec<Field>, values: Vec<ArrayRef>, buffer: &mut Vec<u8>) -> Result<()> {
    let json = serde_json::to_vec(leaf).map_err(damaged)?;
    let row = proto::batch_of(Arc::new(Schema::new(fields)), values, 1)?;
    buffer.extend_from_slice(&u32::try_from(json.len()).map_err(damaged)?.to_le_bytes());
    buffer.extend_from_slice(&json);
    buffer.extend_from_slice(&ipc::encode_body(&row).map_err(raise)?);
    Ok(())
}

/// Writes a leaf that has only a schema. `leaf` is told which columns are nullable.
fn write_schema(schema: &Schema, leaf: impl FnOnce(Vec<bool>) -> Leaf, buffer: &mut Vec<u8>) -> Result<()> {
    let nullable = schema.fields().iter().map(|field| field.is_nullable()).collect();
    let fields = schema.fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
    let nulls = schema.fields().iter().map(|field| new_null_array(field.data_type(), 1)).collect();
    write_leaf(&leaf(nullable), fields.collect(), nulls, buffer)
}

fn read_schema(row: &RecordBatch, nullable: Vec<bool>) -> Result<SchemaRef> {
    if row.num_columns() != nullable.len() {
        return Err(damaged("columns do not match"));
    }
    let fields = row.schema_ref().fields().iter().zip(nullable);
    let fields = fields.map(|(field, nullable)| field.as_ref().clone().with_nullable(nullable));
    Ok(Arc::new(Schema::new(fields.collect::<Vec<_>>())))
}

impl PhysicalExtensionCodec for ScanCodec {
    fn try_encode(&self, plan: Plan, buffer: &mut Vec<u8>, _: &dyn PhysicalProtoConverterExtension) -> Result<()> {
        if let Some(outcome) = operator_codec::encode(&plan, buffer) {
            return outcome;
        }
        if let Some(join) = plan.downcast_ref::<AsOfMergeExec>() {
            return serde_json::to_writer(buffer, &join.matching).map_err(damaged);
        }
        if let Some(rows) = plan.downcast_ref::<ShuffledRows>() {
            let leaf = |nullable| Leaf::Shuffled { input: rows.input, streams: rows.streams(), nullable };
            return write_schema(&rows.schema(), leaf, buffer);
        }
        if let Some(slot) = plan.downcast_ref::<RowsSlot>() {
            return write_schema(&slot.schema(), |nullable| Leaf::Slot { number: slot.number, nullable }, buffer);
        }
        let Some(scan) = plan.downcast_ref::<ChunkScan>() else {
            return Err(raise(Error::unsupported(format!("sending {} to a data node", plan.name())).hint(
                "Store the input rows in a temporary table with a simpler query, and compute the rest from that table.",
            )));
        };
        let schema = scan.schema();
        let columns = scan.columns.iter().zip(schema.fields());
        let header = Header {
            scan: scan.scan,
            columns: columns.map(|(c, field)| Column { id: c.id, nullable: field.is_nullable() }).collect(),
            table_oids: scan.table_oids.to_vec(),
            limit: scan.limit,
            last_point: scan.last_point.clone(),
            first_buckets: scan.first_buckets,
            streams: scan.streams(),
        };
        let fields = scan.fields().map(|field| field.with_nullable(true)).collect();
        let values = scan.columns.iter().map(|c| c.missing.to_array()).collect::<Result<_>>()?;
        write_leaf(&Leaf::Scan(header), fields, values, buffer)
    }

    fn try_decode(
        &self,
        buffer: &[u8],
        inputs: &[Plan],
        _: &TaskContext,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Plan> {
        if let Some(operator) = operator_codec::decode(buffer, inputs) {
            return operator;
        }
        if inputs.len() == 2 {
            return AsOfMergeExec::over(inputs, serde_json::from_slice(buffer).map_err(damaged)?);
        }
        let (length, rest) = buffer.split_first_chunk::<4>().ok_or_else(|| damaged("too short"))?;
        let (json, body) = rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or_else(|| damaged("cut"))?;
        let leaf = serde_json::from_slice(json).map_err(damaged)?;
        let row = ipc::decode_body(Bytes::copy_from_slice(body)).map_err(raise)?;
        let header: Header = match leaf {
            Leaf::Scan(header) => header,
            Leaf::Shuffled { streams: 0, .. } => return Err(damaged("it has no streams")),
            Leaf::Shuffled { input, streams, nullable } => {
                return Ok(Arc::new(ShuffledRows::new(input, read_schema(&row, nullable)?, streams, None)));
            }
            Leaf::Slot { number, nullable } => return Ok(RowsSlot::plan(number, read_schema(&row, nullable)?)),
        };
        if row.num_columns() != header.columns.len() || row.num_rows() != 1 || header.streams == 0 {
            return Err(damaged("columns do not match"));
        }
        let (mut fields, mut columns) = (Vec::new(), Vec::new());
        for (index, column) in header.columns.iter().enumerate() {
            fields.push(row.schema().field(index).clone().with_nullable(column.nullable));
            columns.push(ScannedColumn { id: column.id, missing: ScalarValue::try_from_array(row.column(index), 0)? });
        }
        let schema = Arc::new(Schema::new(fields));
        let Header { scan, limit, last_point, first_buckets, streams, table_oids, .. } = header;
        let mut scan = ChunkScan::new(scan, schema, columns, Vec::new(), limit, streams, None);
        scan.table_oids = table_oids.into();
        Ok(Arc::new(scan.with_last_point(last_point).with_first_buckets(first_buckets)))
    }

    fn try_encode_udf(&self, function: &ScalarUDF, buffer: &mut Vec<u8>) -> Result<()> {
        function_codec::encode_scalar(function, buffer)
    }

    fn try_decode_udf(&self, name: &str, buffer: &[u8]) -> Result<Arc<ScalarUDF>> {
        function_codec::decode_scalar(name, buffer)
    }

    fn try_encode_udaf(&self, function: &AggregateUDF, buffer: &mut Vec<u8>) -> Result<()> {
        function_codec::encode_aggregate(function, buffer)
    }

    fn try_decode_udaf(&self, name: &str, buffer: &[u8]) -> Result<Arc<AggregateUDF>> {
        function_codec::decode_aggregate(name, buffer)
    }

    fn try_encode_udwf(&self, function: &WindowUDF, buffer: &mut Vec<u8>) -> Result<()> {
        function_codec::encode_window(function, buffer)
    }

    fn try_decode_udwf(&self, name: &str, buffer: &[u8]) -> Result<Arc<WindowUDF>> {
        function_codec::decode_window(name, buffer)
    }

    fn try_encode_expr(
        &self,
        expr: &Arc<dyn PhysicalExpr>,
        buffer: &mut Vec<u8>,
        _: &PhysicalExprEncodeCtx<'_>,
    ) -> Result<()> {
        let slot = expr.downcast_ref::<Slot>();
        let slot = slot.ok_or_else(|| {
            raise(Error::unsupported(format!("sending {expr} to a data node")).hint(
                "Store the input rows in a temporary table with a simpler query, and compute the rest from that table.",
            ))
        })?;
        buffer.extend_from_slice(&slot.encode()?);
        Ok(())
    }

    fn try_decode_expr(
        &self,
        buffer: &[u8],
        _: &[Arc<dyn PhysicalExpr>],
        _: &PhysicalExprDecodeCtx<'_>,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        Slot::decode(buffer)
    }
}
