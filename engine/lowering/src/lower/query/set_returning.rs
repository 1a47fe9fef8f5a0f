//! Functions that return rows. Each column is a call that returns its values as a list, which the query unnests.
//! `generate_series` of constants in FROM is a stream instead, so that it needs the memory of one batch only. Such a stream
//! runs where the plan was made: it cannot be sent to a node.

use super::aggregates::{Finish, result_of};
use crate::lower::calls::registered::registered;
use crate::lower::casts::cast::{cast, convert, range_arguments};
use crate::lower::context::Context;
use crate::lower::expression::scalar::expressions;
use crate::lower::expression::vectors;
use crate::lower::value::Value;
use arrow::array::RecordBatch;
use arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::streaming::StreamingTable;
use datafusion::common::{DFSchema, Result};
use datafusion::datasource::provider_as_source;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use functions::arrays::access::FLATTEN;
use functions::arrays::subscripts::SUBSCRIPTS;
use functions::json::rows::{ELEMENT_TEXTS, ELEMENTS, FIELD, NAMES, VALUE_TEXTS, VALUES};
use functions::raise;
use functions::scalar::session_zone;
use functions::text::catalog_forms::OPTION_COLUMNS;
use functions::time::series::{Series, series_types};
use proto::Error;
use std::sync::Arc;
use tree::{Coercion, Column, ExprKind, SetCall};
use types::PgType;

const SERIES: &str = "generate_series";

/// One column of a function.
pub(super) struct List {
    /// It is to be unnested once.
    pub list: Value,
    pub finish: Finish,
}

/// One list for each column of the call.
pub(super) fn lists(set: &SetCall, context: &Context) -> Result<Vec<List>> {
    let args = expressions(&set.call.args, context)?;
    let name = set.call.function.implementation;
    if matches!(name, "json_populate_recordset" | "jsonb_populate_recordset") {
        let ty = set.columns[0].ty.clone();
        let list = crate::lower::casts::rows::populated(name, args, &PgType::Array(Box::new(ty.clone())), context)?;
        return Ok(vec![List { list, finish: Box::new(move |row, _| Ok(row.typed(&ty))) }]);
    }
    if let Some(functions) = hyperfunctions::list_functions(name) {
        return of_state(set, &functions, args, context);
    }
    match name.split_once('_') {
        Some(("json" | "jsonb", "to_record" | "to_recordset")) => records(set, args, context),
        Some(("json" | "jsonb", "array_elements")) => of_document(set, &[ELEMENTS], args, context),
        Some(("json" | "jsonb", "array_elements_text")) => of_document(set, &[ELEMENT_TEXTS], args, context),
        Some(("json" | "jsonb", "each")) => of_document(set, &[NAMES, VALUES], args, context),
        Some(("json" | "jsonb", "each_text")) => of_document(set, &[NAMES, VALUE_TEXTS], args, context),
        Some(("json" | "jsonb", "object_keys")) => of_document(set, &[NAMES], args, context),
        _ if name == "unnest" => columns(set, &[FLATTEN], &args, context),
        _ if let ("multirange_list", Some(range)) = (name, set.columns[0].ty.as_range()) => {
            columns(set, &[name], &[args, range_arguments(range)?].concat(), context)
        }
        _ if name == "_pg_expandarray" => columns(set, &[FLATTEN, SUBSCRIPTS], &args, context),
        _ if name == "pg_options_to_table" => columns(set, &OPTION_COLUMNS, &args, context),
        _ if name == "generate_subscripts" => {
            let first = Value::literal(i32::from(!vectors::is_vector(&set.call.args[0])));
            columns(set, &[SUBSCRIPTS], &[args, vec![first]].concat(), context)
        }
        _ if name == SERIES => columns(set, &["generate_series_list"], &args, context),
        _ => columns(set, &[name], &args, context),
    }
}

/// A scan of the rows of `generate_series`; `None` for another function, or for arguments that are not known yet.
pub(super) fn stream(set: &SetCall, context: &Context) -> Result<Option<LogicalPlan>> {
    let mut reads_input = false;
    for arg in &set.call.args {
        arg.visit(&mut |part| {
            reads_input |= matches!(part.kind, ExprKind::Column(_) | ExprKind::Parameter(_) | ExprKind::Subquery(_));
        });
    }
    if set.call.function.implementation != SERIES || reads_input {
        return Ok(None);
    }
    let args = expressions(&set.call.args, context)?;
    if args.iter().any(|arg| semantics::host::is_called(&arg.expr)) {
        return Ok(None);
    }
    let types = series_types(&args.iter().map(|arg| arg.data_type().clone()).collect::<Vec<_>>());
    let types = types.ok_or_else(|| raise(Error::internal("the arguments of generate_series make no series")))?;
    // This also folds `now()`, so the planner lowers a statement with a stream and a stable call again for each run.
    let simplifier =
        ExprSimplifier::new(SimplifyContext::builder().with_config_options(Arc::clone(context.config)).build());
    let mut values = Vec::with_capacity(args.len());
    for (arg, ty) in args.into_iter().zip(&types) {
        let arg = simplifier.coerce(convert(arg, ty, context)?.expr, &DFSchema::empty())?;
        let Some(value) = simplifier.simplify(arg)?.as_literal().cloned() else { return Ok(None) };
        values.push(value);
    }
    let series = Series::new(&values, &types[0], session_zone(context.config)?).map_err(raise)?;
    let schema = Arc::new(Schema::new(vec![Field::new(SERIES, types[0].clone(), false)]));
    let stream = Arc::new(SeriesStream { series, schema: Arc::clone(&schema) });
    let table = StreamingTable::try_new(schema, vec![stream])?;
    LogicalPlanBuilder::scan(SERIES, provider_as_source(Arc::new(table)), None)?.build().map(Some)
}

/// The columns of a call, each of which is the list that one of `functions` makes of `args`.
fn columns(set: &SetCall, functions: &[impl AsRef<str>], args: &[Value], context: &Context) -> Result<Vec<List>> {
    let column = |(function, column): (&str, &Column)| {
        let list = registered(function, args.to_vec(), &array_of(&column.ty), context)?;
        Ok(List { list, finish: result_of(&column.ty) })
    };
    functions.iter().map(AsRef::as_ref).zip(&set.columns).map(column).collect()
}

fn array_of(element: &PgType) -> PgType {
    PgType::Array(Box::new(element.clone()))
}

/// An accessor that returns the values in a state takes a NULL of their type as its last argument.
fn of_state(set: &SetCall, functions: &[String], mut args: Vec<Value>, context: &Context) -> Result<Vec<List>> {
    if hyperfunctions::returns_items(set.call.function.implementation) {
        args.push(Value::null(&set.columns[0].ty)?);
    }
    columns(set, functions, &args, context)
}

/// The lists of a document's members. They take the name of the called function for their errors.
fn of_document(set: &SetCall, functions: &[&str], mut args: Vec<Value>, context: &Context) -> Result<Vec<List>> {
    args.push(Value::literal(set.call.function.name));
    columns(set, functions, &args, context)
}

/// For `json_to_record` and its kin, each column is a member of the objects in one list.
fn records(set: &SetCall, mut args: Vec<Value>, context: &Context) -> Result<Vec<List>> {
    let name = set.call.function.name;
    let objects = match name.ends_with("set") {
        true => {
            args.push(Value::literal(name));
            registered(ELEMENTS, args, &array_of(&PgType::Text), context)?
        }
        false => Value::call("make_array", args)?,
    };
    Ok(set.columns.iter().map(|column| List { list: objects.clone(), finish: member(name, column.clone()) }).collect())
}

fn member(function: &'static str, column: Column) -> Finish {
    let ty = column.ty.spelled();
    Box::new(move |object, context| {
        let texts = [column.name.as_str(), ty.as_str(), function].map(Value::literal);
        let args = std::iter::once(object).chain(texts).collect();
        let text = registered(FIELD, args, &PgType::Text, context)?;
        // A text that is too long for its column is an error, as in an assignment.
        cast(text, &PgType::Text, &column.ty, Coercion::Assignment, context)
    })
}

#[derive(Debug)]
struct SeriesStream {
    series: Series,
    schema: SchemaRef,
}

impl PartitionStream for SeriesStream {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let rows_max = context.session_config().batch_size();
        let schema = Arc::clone(&self.schema);
        let batches = futures::stream::try_unfold(self.series.clone(), move |mut series| {
            let schema = Arc::clone(&schema);
            async move {
                match series.next_array(rows_max)? {
                    Some(array) => Ok(Some((RecordBatch::try_new(schema, vec![array])?, series))),
                    None => Ok(None),
                }
            }
        });
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches))
    }
}
