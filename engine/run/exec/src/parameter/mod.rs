//! Parameters of a physical plan that is used again. A [`Slot`] stands for a value that each run brings, in the coordinator's
//! templates, on the wire and in the plans that a node keeps. The values travel beside the plan, so its bytes are the same for all.
//!
//! In a logical plan, a parameter is a [`placeholder`]. A run may also bring [`rows`], and has its own [`results`] of subqueries.
//!
//! Invariants
//! - Only filters, projections, `GapFillExec` and `SeriesExec` have slots; `planner::plan_cache::template` sees to that.

pub mod placeholder;
pub mod results;
pub mod rows;

use arrow::array::{ArrayRef, RecordBatch, new_null_array};
use arrow::datatypes::{DataType, Field, FieldRef, Schema, TimeUnit};
use bytes::Bytes;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DataFusionError, Result, ScalarValue};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{InListExpr, Literal};
use datafusion::physical_plan::filter::{FilterExec, FilterExecBuilder};
use datafusion::physical_plan::projection::{ProjectionExec, ProjectionExpr};
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use functions::error::raise;
use proto::{Error, Scalar, ipc};
use results::OwnResults;
use samples::SeriesExec;
use semantics::gapfill::GapFillExec;
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, TreeWalk};
use std::fmt;
use std::sync::Arc;

type Expr = Arc<dyn PhysicalExpr>;
/// What replaces a part of an expression; `None`: it stays.
type Replace<'a> = dyn Fn(&Expr) -> Result<Option<Expr>> + 'a;
/// What replaces an operator and all below it; `None`: it stays.
type Leaf<'a> = dyn FnMut(&Plan) -> Result<Option<Plan>> + 'a;

/// Whether it has one value for all rows, which is known before the first is read.
pub fn is_constant(expr: &Expr) -> bool {
    expr.is::<Literal>() || expr.is::<Slot>()
}

/// The value of such an expression in one run.
pub fn constant(expr: &Expr, values: &dyn Values) -> Option<ScalarValue> {
    match expr.downcast_ref::<Slot>() {
        Some(slot) => values.value(slot.number, slot.field.data_type()).ok(),
        None => Some(expr.downcast_ref::<Literal>()?.value().clone()),
    }
}

/// Whether the operator is a projection with slots.
pub fn has_any(plan: &dyn ExecutionPlan) -> bool {
    let mut columns = plan.downcast_ref::<ProjectionExec>().into_iter().flat_map(|projection| projection.expr());
    columns.any(|column| matches!(column.expr.exists(|part| Ok(part.is::<Slot>())), Ok(true)))
}

fn replaced(expr: &Expr, schema: &Schema, with: &Replace<'_>) -> Result<Transformed<Expr>> {
    let mut is_changed = false;
    Arc::clone(expr).transform_up(|part| {
        let other = match part.downcast_ref::<InListExpr>() {
            // A list keeps a set of its values beside them.
            Some(list) if is_changed => {
                let again = InListExpr::try_new(Arc::clone(list.expr()), list.list().to_vec(), list.negated(), schema)?;
                Some(Arc::new(again) as Expr)
            }
            _ => with(&part)?,
        };
        is_changed |= other.is_some();
        Ok(other.map_or(Transformed::no(part), Transformed::yes))
    })
}

/// An operator that may have slots, with parts of its expressions replaced. Other operators stay as they are.
pub fn replaced_in(plan: Plan, with: &Replace<'_>) -> Result<Transformed<Plan>> {
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        let predicate = replaced(filter.predicate(), &filter.input().schema(), with)?;
        if predicate.transformed {
            let filter = FilterExecBuilder::from(filter).with_predicate(predicate.data).build()?;
            return Ok(Transformed::yes(Arc::new(filter)));
        }
    }
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let (input, mut is_changed) = (projection.input(), false);
        let columns = projection.expr().iter().map(|column| {
            let expr = replaced(&column.expr, &input.schema(), with)?;
            is_changed |= expr.transformed;
            Ok(ProjectionExpr { expr: expr.data, alias: column.alias.clone() })
        });
        let columns = columns.collect::<Result<Vec<_>>>()?;
        if is_changed {
            let projection = ProjectionExec::try_new_with_schema_metadata(columns, Arc::clone(input), &plan.schema())?;
            return Ok(Transformed::yes(Arc::new(projection)));
        }
    }
    if let Some(gaps) = plan.downcast_ref::<GapFillExec>()
        && let Some(gaps) = gaps.with_bounds(|bound| Ok(replaced(bound, &Schema::empty(), with)?.data))?
    {
        return Ok(Transformed::yes(Arc::new(gaps)));
    }
    if let Some(series) = plan.downcast_ref::<SeriesExec>()
        && let Some(task) = with(&series.task)?
    {
        return Ok(Transformed::yes(SeriesExec::plan(Arc::clone(&series.input), task, series.mode)));
    }
    Ok(Transformed::no(plan))
}

/// A plan of its own to be executed once: `leaf` replaces leaves, slots and subqueries get `values`, and operators have fresh state.
pub fn instance(plan: &Plan, values: &dyn Values, leaf: &mut Leaf<'_>) -> Result<Plan> {
    let own = |node: Plan| -> Result<Plan> {
        let node = values.operator(replaced_in(node, &|part| filled(part, values))?.data);
        Ok(if let Some(results) = values.results() { results.writer(node).data } else { node })
    };
    instance_by(plan, &own, leaf)
}

/// The same, where `own` gives each operator its values.
pub fn instance_by(plan: &Plan, own: &dyn Fn(Plan) -> Result<Plan>, leaf: &mut Leaf<'_>) -> Result<Plan> {
    if let Some(other) = leaf(plan)? {
        return Ok(other);
    }
    let children =
        plan.children().into_iter().map(|child| instance_by(child, own, leaf)).collect::<Result<Vec<_>>>()?;
    let copy = replace_children_if_necessary(Arc::clone(plan), children)?;
    // These have no state but their metrics, which a copy does not share.
    let is_fresh = !Arc::ptr_eq(&copy, plan) && copy.has(Property::TakesParameters);
    own(if is_fresh { copy } else { copy.reset_state()? })
}

/// `expr` with values in its slots. It reads the results of their run.
pub fn with_values(expr: &Expr, schema: &Schema, values: &dyn Values) -> Result<Expr> {
    Ok(replaced(expr, schema, &|part| filled(part, values))?.data)
}

fn filled(part: &Expr, values: &dyn Values) -> Result<Option<Expr>> {
    let Some(Slot { number, field }) = part.downcast_ref() else {
        return values.results().map_or(Ok(None), |results| results.reader(part));
    };
    Ok(Some(Arc::new(Literal::new_with_metadata(values.value(*number, field.data_type())?, metadata_of(field)))))
}

/// What a literal carries of its field: that a text is a `jsonb`, for example.
pub fn metadata_of(field: &Field) -> Option<FieldMetadata> {
    (!field.metadata().is_empty()).then(|| FieldMetadata::new_from_field(field))
}

/// The values of one run: as the coordinator has them, or as they came beside a plan.
pub trait Values {
    /// # Errors
    /// When there is none of that number, or it is of another type.
    fn value(&self, number: usize, ty: &DataType) -> Result<ScalarValue>;

    /// Where its subqueries put their results. `None`: where the plan says.
    fn results(&self) -> Option<&OwnResults> {
        None
    }

    /// Gives the copy of an operator whatever else it needs of the run.
    fn operator(&self, copy: Plan) -> Plan {
        copy
    }
}

impl Values for &[ScalarValue] {
    fn value(&self, number: usize, ty: &DataType) -> Result<ScalarValue> {
        let found = self.get(number).filter(|value| value.data_type() == *ty);
        found.cloned().ok_or_else(|| broken(format!("parameter {number}")))
    }
}

impl Values for Vec<Scalar> {
    fn value(&self, number: usize, ty: &DataType) -> Result<ScalarValue> {
        let found = self.get(number).and_then(|scalar| value(scalar, ty));
        found.ok_or_else(|| broken(format!("parameter {number}")))
    }
}

/// Values beside a plan, as JSON; their slots know their types. A value that is no [`Scalar`] goes as the bytes of a row.
///
/// # Errors
/// For a value that Arrow cannot encode.
pub fn encode(values: &[ScalarValue]) -> Result<Bytes> {
    if values.is_empty() {
        return Ok(Bytes::new());
    }
    let scalars = values.iter().map(|value| match scalar(value) {
        Some(scalar) => Ok(scalar),
        None => Ok(Scalar::Bytes(row(Field::new("", value.data_type(), true), value.to_array()?)?.into())),
    });
    let json = serde_json::to_vec(&scalars.collect::<Result<Vec<_>>>()?);
    Ok(json.expect("numbers and strings always encode").into())
}

/// # Errors
/// For bytes that another build wrote.
pub fn decode(bytes: &Bytes) -> Result<Vec<Scalar>> {
    match rows::split(bytes).0 {
        [] => Ok(Vec::new()),
        json => serde_json::from_slice(json).map_err(broken),
    }
}

fn row(field: Field, value: ArrayRef) -> Result<Bytes> {
    let row = proto::batch_of(Arc::new(Schema::new(vec![field])), vec![value], 1)?;
    ipc::encode_body(&row).map_err(raise)
}

fn broken(what: impl fmt::Display) -> DataFusionError {
    raise(Error::internal(format!("damaged values of a fragment: {what}")))
}

/// A value as scans and the wire know it; NULL is none.
pub fn scalar(value: &ScalarValue) -> Option<Scalar> {
    Some(match value {
        ScalarValue::Boolean(Some(v)) => Scalar::Int((*v).into()),
        ScalarValue::Int16(Some(v)) => Scalar::Int((*v).into()),
        ScalarValue::Int32(Some(v)) => Scalar::Int((*v).into()),
        ScalarValue::Int64(Some(v)) => Scalar::Int(*v),
        ScalarValue::UInt32(Some(v)) => Scalar::Int((*v).into()),
        ScalarValue::Date32(Some(v)) => Scalar::Int((*v).into()),
        ScalarValue::Time64Microsecond(Some(v)) | ScalarValue::TimestampMicrosecond(Some(v), _) => Scalar::Int(*v),
        ScalarValue::Float32(Some(v)) => Scalar::Float((*v).into()),
        ScalarValue::Float64(Some(v)) => Scalar::Float(*v),
        ScalarValue::Utf8(Some(v)) | ScalarValue::LargeUtf8(Some(v)) | ScalarValue::Utf8View(Some(v)) => {
            Scalar::Text(v.clone())
        }
        ScalarValue::Binary(Some(v)) | ScalarValue::BinaryView(Some(v)) => Scalar::Bytes(v.clone()),
        _ => return None,
    })
}

/// The other way.
pub fn value(scalar: &Scalar, ty: &DataType) -> Option<ScalarValue> {
    Some(match (scalar, ty) {
        (Scalar::Int(v), DataType::Boolean) => ScalarValue::Boolean(Some(*v != 0)),
        (Scalar::Int(v), DataType::Int16) => ScalarValue::Int16(Some((*v).try_into().ok()?)),
        (Scalar::Int(v), DataType::Int32) => ScalarValue::Int32(Some((*v).try_into().ok()?)),
        (Scalar::Int(v), DataType::Int64) => ScalarValue::Int64(Some(*v)),
        (Scalar::Int(v), DataType::UInt32) => ScalarValue::UInt32(Some((*v).try_into().ok()?)),
        (Scalar::Int(v), DataType::Date32) => ScalarValue::Date32(Some((*v).try_into().ok()?)),
        (Scalar::Int(v), DataType::Time64(TimeUnit::Microsecond)) => ScalarValue::Time64Microsecond(Some(*v)),
        (Scalar::Int(v), DataType::Timestamp(TimeUnit::Microsecond, zone)) => {
            ScalarValue::TimestampMicrosecond(Some(*v), zone.clone())
        }
        (Scalar::Float(v), DataType::Float32) => ScalarValue::Float32(Some(*v as f32)),
        (Scalar::Float(v), DataType::Float64) => ScalarValue::Float64(Some(*v)),
        (Scalar::Text(v), DataType::Utf8) => ScalarValue::Utf8(Some(v.clone())),
        (Scalar::Text(v), DataType::LargeUtf8) => ScalarValue::LargeUtf8(Some(v.clone())),
        (Scalar::Text(v), DataType::Utf8View) => ScalarValue::Utf8View(Some(v.clone())),
        (Scalar::Bytes(v), DataType::Binary) => ScalarValue::Binary(Some(v.clone())),
        (Scalar::Bytes(v), DataType::BinaryView) => ScalarValue::BinaryView(Some(v.clone())),
        (Scalar::Bytes(row), _) => {
            let row = ipc::decode_body(Bytes::copy_from_slice(row)).ok()?;
            ScalarValue::try_from_array(row.columns().first().filter(|column| column.data_type() == ty)?, 0).ok()?
        }
        _ => return None,
    })
}

/// The place of a parameter. Its value is never NULL, but a field may be nullable, so that the schema of a projection stays as it was.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Slot {
    pub number: usize,
    pub field: FieldRef,
}

impl Slot {
    /// A row with a column of its type, named by its number. A `?` follows if the field is nullable.
    pub fn encode(&self) -> Result<Bytes> {
        let name = format!("{}{}", self.number, if self.field.is_nullable() { "?" } else { "" });
        let field = Field::clone(&self.field).with_name(name).with_nullable(true);
        row(field, new_null_array(self.field.data_type(), 1))
    }

    /// # Errors
    /// For bytes that another build wrote.
    pub fn decode(bytes: &[u8]) -> Result<Arc<dyn PhysicalExpr>> {
        let row = ipc::decode_body(Bytes::copy_from_slice(bytes)).map_err(raise)?;
        let schema = row.schema();
        let field =
            schema.fields().first().and_then(|field| Some((field.name().trim_end_matches('?').parse().ok()?, field)));
        let (number, field) = field.ok_or_else(|| raise(Error::internal("damaged parameter in a fragment")))?;
        Ok(Arc::new(Slot { number, field: Arc::new(Field::clone(field).with_nullable(field.name().ends_with('?'))) }))
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "?{}", self.number)
    }
}

impl PhysicalExpr for Slot {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(self.field.data_type().clone())
    }

    fn return_field(&self, _: &Schema) -> Result<FieldRef> {
        Ok(Arc::clone(&self.field))
    }

    fn nullable(&self, _: &Schema) -> Result<bool> {
        Ok(self.field.is_nullable())
    }

    fn evaluate(&self, _: &RecordBatch) -> Result<ColumnarValue> {
        Err(raise(Error::internal(format!("parameter {} has no value", self.number))))
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        Vec::new()
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(self)
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
