//! DataFusion's operators repeat a value in each row of a batch, however long it is. Where that can happen, they get their input
//! in slices, and the copies for each slice are announced first. EXPLAIN does not show the operator that does so.

use super::buckets::{taken, with_columns};
use crate::joins::definition::{Expr, JoinDef, LEFT, RIGHT, values};
use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::{DataType, Schema};
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::expressions::{CaseExpr, CastExpr, Literal};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::window::{StandardWindowExpr, WindowExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coop::make_cooperative;
use datafusion::physical_plan::execution_plan::{ReplaceChildrenOptions, replace_children_if_necessary};
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec, WindowUDFExpr};
use functions::scalar::copies::{Copies, NARROW_BYTES_MAX, STEP_BYTES, longest_bytes, may_be_long};
use functions::scalar::slices::value_bytes;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use resources::bytes_of;
use semantics::plans::Plan;
use semantics::{local_operator, operator_methods};
use std::any::Any;
use std::sync::Arc;

/// `None` unless `node` may repeat long values.
pub(super) fn guarded(node: &Plan) -> Result<Option<Plan>> {
    let guard = |input: &Plan, place: Place| -> Plan { Arc::new(RepeatsExec { input: Arc::clone(input), place }) };
    let over = |children: Vec<Plan>| replace_children_if_necessary(Arc::clone(node), children);
    let is_wide = |plan: &Plan| may_have_long_rows(&plan.schema());
    // Our own joins announce their copies themselves.
    let own = node.as_ref() as &dyn Any;
    let (is_cross, children) = (own.is::<CrossJoinExec>(), node.children());
    let is_join = is_cross || own.is::<NestedLoopJoinExec>() || own.is::<HashJoinExec>();
    match children[..] {
        [left, right] if is_join && (is_wide(left) || is_wide(right)) => {
            let size = Arc::new(Mutex::new(Size::default()));
            let left = guard(left, Place::Left(Arc::clone(&size)));
            let join = over(vec![left, guard(right, Place::Right { left: size, is_cross })])?;
            Ok(Some(if is_cross && is_wide(right) { guard(&join, Place::Crossed) } else { join }))
        }
        [input] if let Some(unnest) = node.downcast_ref::<UnnestExec>() => {
            let lists = unnest.list_column_indices().iter().map(|list| list.index_in_input_schema).collect();
            over(vec![guard(input, Place::Unnested(lists))]).map(Some)
        }
        [input] if makes_columns(node) => {
            let (mut constants, mut held_rows) = (Vec::new(), 0);
            node.apply_expressions(&mut |expr: &Expr| {
                constants.extend(long_constants(expr));
                Ok(TreeNodeRecursion::Continue)
            })?;
            if let Some(window) = node.downcast_ref::<BoundedWindowAggExec>() {
                constants.extend(window.window_expr().iter().filter_map(default_of).flat_map(|it| long_constants(&it)));
                held_rows = window.window_expr().iter().filter_map(offset_of).max().unwrap_or(0);
            }
            (!constants.is_empty())
                .then(|| over(vec![guard(input, Place::Constants { constants, held_rows })]))
                .transpose()
        }
        _ => Ok(None),
    }
}

/// Guards the probe side of a hash join in which a row has at most so many partners.
pub(super) fn guarded_probe(
    rows: SendableRecordBatchStream,
    partners_max: usize,
    context: &TaskContext,
) -> SendableRecordBatchStream {
    let left = Arc::new(Mutex::new(Size { rows_count: partners_max, ..Size::default() }));
    sliced(rows, Place::Right { left, is_cross: false }, context)
}

/// An upper bound for the number of build rows that have one key. It is 1 if the join has no long probe rows to repeat.
pub(super) fn partners_max(join: &JoinDef, build: &[RecordBatch]) -> Result<usize> {
    if !may_have_long_rows(&join.inputs[RIGHT]) {
        return Ok(1);
    }
    let mut counts = vec![0_u32; build.iter().map(RecordBatch::num_rows).sum::<usize>().next_power_of_two()];
    let (mask, hasher) = (counts.len() - 1, RandomState::default());
    for batch in build {
        let mut hashes = vec![0; batch.num_rows()];
        create_hashes(&values(&join.keys[LEFT], batch)?, &hasher, &mut hashes)?;
        hashes.into_iter().for_each(|hash| counts[hash as usize & mask] += 1);
    }
    Ok(counts.into_iter().max().unwrap_or(0) as usize)
}

fn may_have_long_rows(schema: &Schema) -> bool {
    schema.fields().iter().any(|field| may_be_long(field.data_type()))
}

/// Whether `node` makes a column of each of its expressions.
fn makes_columns(node: &Plan) -> bool {
    node.is::<ProjectionExec>()
        || node.is::<AggregateExec>()
        || node.is::<BoundedWindowAggExec>()
        || node.is::<WindowAggExec>()
        || node.is::<SortExec>()
        || node.is::<RepartitionExec>()
}

/// The default of `lag` or `lead`, which DataFusion does not list among the expressions of the call.
pub(super) fn default_of(function: &Arc<dyn WindowExpr>) -> Option<Expr> {
    argument_of(function, 2)
}

/// The offset of a `lag` or `lead` that has a default.
fn offset_of(function: &Arc<dyn WindowExpr>) -> Option<usize> {
    let offset = default_of(function).and(argument_of(function, 1))?;
    let rows = offset.downcast_ref::<Literal>()?.value().cast_to(&DataType::Int64).ok()?;
    Some(i64::try_from(rows).ok()?.unsigned_abs() as usize)
}

fn argument_of(function: &Arc<dyn WindowExpr>, position: usize) -> Option<Expr> {
    let call = function.as_any().downcast_ref::<StandardWindowExpr>()?.get_standard_func_expr();
    call.as_any().downcast_ref::<WindowUDFExpr>()?.args().get(position).cloned()
}

/// The constants that may be long and become the value of `expr`. Functions look after their own arguments.
fn long_constants(expr: &Expr) -> Vec<Expr> {
    if expr.is::<CaseExpr>() || expr.is::<CastExpr>() {
        return expr.children().into_iter().flat_map(long_constants).collect();
    }
    let is_long = match expr.downcast_ref::<Literal>() {
        Some(literal) => value_bytes(literal.value()) > NARROW_BYTES_MAX,
        None => expr.is::<ScalarSubqueryExpr>() && expr.data_type(&Schema::empty()).is_ok_and(|ty| may_be_long(&ty)),
    };
    if is_long { vec![Arc::clone(expr)] } else { Vec::new() }
}

/// What the long constants of `exprs` take in one row.
pub(super) fn constants_bytes(exprs: &[Expr], batch: &RecordBatch) -> usize {
    let bytes = exprs.iter().flat_map(long_constants).map(|constant| match constant.evaluate(batch) {
        Ok(ColumnarValue::Scalar(value)) => value_bytes(&value),
        _ => 0,
    });
    bytes.sum()
}

/// An upper bound for the size of any one of these rows.
pub(super) fn row_bytes_max(batches: &[RecordBatch]) -> usize {
    batches.iter().map(|batch| row_bytes(batch, &[])).max().unwrap_or(0)
}

/// The sum of the longest values of all columns but those in `except`.
fn row_bytes(batch: &RecordBatch, except: &[usize]) -> usize {
    (0..batch.num_columns()).filter(|at| !except.contains(at)).map(|at| longest_bytes(batch.column(at).as_ref())).sum()
}

#[derive(Debug, Default, Clone, Copy)]
struct Size {
    rows_count: usize,
    bytes: usize,
    row_bytes_max: usize,
}

#[derive(Debug, Clone)]
enum Place {
    /// Below a join, on the side that it reads first and keeps. The size is that of the largest stream.
    Left(Arc<Mutex<Size>>),
    /// On its other side.
    Right { left: Arc<Mutex<Size>>, is_cross: bool },
    /// Above a cross join. Its batches share the right rows, so an operator that gathers them would copy all at once, unannounced.
    Crossed,
    /// Below the operator that unnests these columns.
    Unnested(Vec<usize>),
    /// Below an operator that makes columns of these. `lead` holds rows back, and gives them all its default at once.
    Constants { constants: Vec<Expr>, held_rows: usize },
}

impl Place {
    /// The most rows, and the most bytes of copies, that are made of `batch` at a time.
    fn copies(&self, batch: &RecordBatch, batch_rows: usize) -> (usize, usize) {
        let count = batch.num_rows();
        match self {
            Place::Left(_) => (count, 0),
            Place::Right { left, is_cross: true } => (count, count.saturating_mul(left.lock().row_bytes_max)),
            Place::Right { left, is_cross: false } => {
                let left = *left.lock();
                let pairs = count.saturating_mul(left.rows_count).min(batch_rows.max(count));
                let left_bytes = (pairs * left.row_bytes_max).min(count.saturating_mul(left.bytes));
                let right_bytes = (pairs * row_bytes(batch, &[])).min(left.rows_count.saturating_mul(bytes_of(batch)));
                (pairs, left_bytes + right_bytes)
            }
            Place::Crossed => (count, bytes_of(batch)),
            Place::Unnested(columns) => {
                let lists = columns.iter().filter_map(|at| batch.column(*at).as_list_opt::<i32>());
                let length = lists.filter_map(|lists| lists.offsets().lengths().max()).max().unwrap_or(0);
                let rows_count = count.saturating_mul(length).min(batch_rows.max(length));
                (rows_count, rows_count.saturating_mul(row_bytes(batch, columns)))
            }
            Place::Constants { constants, held_rows } => {
                (count, count.saturating_add(*held_rows).saturating_mul(constants_bytes(constants, batch)))
            }
        }
    }

    /// Halves the batch until the copies for each slice are small, or it has one row. Each slice comes with its `copies`.
    fn slices(&self, batch: RecordBatch, batch_rows: usize) -> Vec<(RecordBatch, (usize, usize))> {
        let (mut slices, mut pending) = (Vec::new(), vec![batch]);
        while let Some(rows) = pending.pop() {
            let (copies, half) = (self.copies(&rows, batch_rows), rows.num_rows() / 2);
            if half == 0 || copies.1 <= STEP_BYTES {
                slices.push((rows, copies));
            } else {
                pending.extend([rows.slice(half, rows.num_rows() - half), rows.slice(0, half)]);
            }
        }
        slices
    }
}

#[derive(Debug)]
struct RepeatsExec {
    input: Plan,
    place: Place,
}

local_operator!(RepeatsExec: [KeepsOrder, Forwards, Reusable, Hidden]);

impl ExecutionPlan for RepeatsExec {
    operator_methods!(name("RepeatsExec"), input(input), no_expressions, properties_of(input), keeps_order);

    fn replace_children(self: Arc<Self>, mut children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(Arc::new(RepeatsExec { input: children.pop().expect("it has one input"), place: self.place.clone() }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        Ok(sliced(self.input.execute(partition, Arc::clone(&context))?, self.place.clone(), &context))
    }
}

fn sliced(input: SendableRecordBatchStream, place: Place, context: &TaskContext) -> SendableRecordBatchStream {
    let batch_rows = context.session_config().batch_size();
    let (schema, is_crossed) = (input.schema(), matches!(place, Place::Crossed));
    let (mut size, mut copies) = (Size::default(), Copies::default());
    let slices = input.map_ok(move |batch| {
        if let Place::Left(shared) = &place {
            size.rows_count += batch.num_rows();
            size.bytes += bytes_of(&batch);
            size.row_bytes_max = size.row_bytes_max.max(row_bytes(&batch, &[]));
            let mut largest = shared.lock();
            *largest = Size {
                rows_count: largest.rows_count.max(size.rows_count),
                bytes: largest.bytes.max(size.bytes),
                row_bytes_max: largest.row_bytes_max.max(size.row_bytes_max),
            };
        }
        stream::iter(place.slices(batch, batch_rows)).map(Ok::<_, DataFusionError>)
    });
    let announced = slices.try_flatten().map(move |slice| -> Result<RecordBatch> {
        let (batch, (rows_count, bytes)) = slice?;
        copies.add(rows_count, bytes)?;
        match is_crossed && bytes > rows_count * NARROW_BYTES_MAX {
            true => taken(&batch, (0..rows_count as u32).collect()),
            false => Ok(batch),
        }
    });
    make_cooperative(with_columns(schema, announced))
}
