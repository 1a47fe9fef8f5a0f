//! Reads the scans of a graph for one run. Each is read once, with the keys that are known by then.

use crate::rewrites::narrow_catalog_scans::graph::{Clause, Graph, Source, SourceId, Test};
use crate::rewrites::narrow_catalog_scans::spelling;
use crate::rewrites::narrow_catalog_scans::table::{Allowed, CatalogTable, Effort, Key};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch};
use arrow::compute::{cast, filter_record_batch};
use arrow::datatypes::{DataType, FieldRef, Int64Type, Schema};
use datafusion::common::config::ConfigOptions;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::physical_expr::create_physical_expr;
use exec::parameter::placeholder::with_values;
use functions::error::raise;
use semantics::host::is_called;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;
use tree::RelationName;
use tree::stack::with_large_stack;

/// An expression is computed in advance for at most so many rows, and arrays give at most so many keys.
const COMPUTED_VALUES_MAX: usize = 10_000;

/// Without duplicates.
type Values = Rc<[ScalarValue]>;

/// The rows of each scan.
///
/// # Errors
/// Those of `table_of`, and of reading a table.
pub fn read(
    graph: &Graph,
    parameters: &[ScalarValue],
    options: &ConfigOptions,
    table_of: impl Fn(&RelationName) -> Result<Arc<dyn CatalogTable>>,
) -> Result<Vec<Vec<RecordBatch>>> {
    let tables = graph.scans.iter().map(|scan| table_of(&scan.relation)).collect::<Result<Vec<_>>>()?;
    let mut run =
        Run { graph, tables: &tables, parameters, options, rows: vec![None; tables.len()], values: HashMap::new() };
    let mut efforts = tables.iter().map(|table| table.effort(None)).collect::<Vec<Effort>>();
    // The best key of each scan comes first.
    let mut keys = vec![Vec::<Key>::new(); tables.len()];
    let mut waiting = graph.clauses.iter().collect::<Vec<_>>();
    let mut lacks_keys = false;
    loop {
        for clause in waiting.extract_if(.., |clause| run.is_ready(clause, lacks_keys)).collect::<Vec<_>>() {
            let (table, known) = (&tables[clause.scan], &mut keys[clause.scan]);
            let Some(key) = run.key(clause, &table.schema()) else { continue };
            let effort = table.effort(Some(&key));
            known.insert(if effort < efforts[clause.scan] { 0 } else { known.len() }, key);
            efforts[clause.scan] = effort.min(efforts[clause.scan]);
        }
        let unread = (0..tables.len()).filter(|scan| run.rows[*scan].is_none());
        let Some(next) = unread.min_by_key(|scan| (efforts[*scan], keys[*scan].is_empty())) else {
            return Ok(run.rows.into_iter().flatten().collect());
        };
        if efforts[next] > Effort::Fixed && !lacks_keys {
            lacks_keys = true;
            continue;
        }
        let (columns, keys) = (&graph.scans[next].columns, std::mem::take(&mut keys[next]));
        let batches = tables[next].rows(columns, keys.first()).map_err(raise)?;
        let wanted = |batch| keys.iter().try_fold(batch, |batch, key| filtered(&batch, columns, key));
        run.rows[next] = Some(batches.into_iter().map(wanted).collect::<Result<_>>()?);
        waiting.retain(|clause| clause.scan != next);
    }
}

struct Run<'a> {
    graph: &'a Graph,
    tables: &'a [Arc<dyn CatalogTable>],
    parameters: &'a [ScalarValue],
    options: &'a ConfigOptions,
    /// Of the scans that have been read.
    rows: Vec<Option<Vec<RecordBatch>>>,
    values: HashMap<SourceId, Option<Values>>,
}

impl Run<'_> {
    fn is_ready(&self, clause: &Clause, lacks_keys: bool) -> bool {
        clause.tests.iter().all(|(_, test)| match test {
            Test::Among(source)
            | Test::Quoted(source)
            | Test::Printed(_, source)
            | Test::Like(source)
            | Test::Regex(source) => self.graph.scans_of(*source).all(|scan| self.rows[scan].is_some()),
            Test::AmongPossible(_) => lacks_keys,
            Test::Visible => true,
        })
    }

    fn key(&mut self, clause: &Clause, schema: &Schema) -> Option<Key> {
        let alternatives = clause.tests.iter().map(|(position, test)| {
            let column = self.graph.scans[clause.scan].columns[*position];
            let allowed = match (test, schema.field(column).data_type()) {
                (Test::Visible, _) if !self.graph.calls_session => Allowed::Visible,
                (Test::Like(source), DataType::Utf8) => spelling::like(&self.only_text(*source)?)?,
                (Test::Regex(source), DataType::Utf8) => spelling::regex(&self.only_text(*source)?)?,
                (Test::Quoted(source), DataType::Utf8) => {
                    Allowed::Names(self.converted(*source, |value| value.try_as_str()?.map(spelling::unquoted))?)
                }
                (Test::Among(source) | Test::AmongPossible(source), DataType::Utf8) => {
                    Allowed::Names(self.converted(*source, text)?)
                }
                (Test::Printed(ty, source), DataType::UInt32) if !self.graph.calls_session => {
                    let texts: Vec<String> = self.converted(*source, text)?;
                    let oids = texts.iter().map(|text| self.tables[clause.scan].oids_printed_as(*ty, text));
                    Allowed::Numbers(oids.collect::<Option<Vec<_>>>()?.into_iter().flatten().collect())
                }
                (Test::Among(source), ty) if ty.is_integer() => Allowed::Numbers(self.converted(*source, number)?),
                _ => return None,
            };
            Some((column, allowed))
        });
        alternatives.collect()
    }

    fn only_text(&mut self, id: SourceId) -> Option<String> {
        self.values(id).filter(|values| values.len() == 1)?[0].try_as_str()?.map(str::to_owned)
    }

    fn converted<T, C: FromIterator<T>>(&mut self, id: SourceId, convert: fn(&ScalarValue) -> Option<T>) -> Option<C> {
        self.values(id)?.iter().filter(|value| !value.is_null()).map(convert).collect()
    }

    /// `None` if they are too many, or cannot be computed. Should a row need such a value, the plan itself raises the error.
    fn values(&mut self, id: SourceId) -> Option<Values> {
        if let Some(known) = self.values.get(&id) {
            return known.clone();
        }
        let all = with_large_stack(|| self.all_values(self.graph.source(id)));
        let values = all.map(|all| all.into_iter().collect::<HashSet<_>>().into_iter().collect::<Values>());
        self.values.insert(id, values.clone());
        values
    }

    fn all_values(&mut self, source: &Source) -> Option<Vec<ScalarValue>> {
        match source {
            Source::Constant(value) => Some(vec![value.clone()]),
            Source::Column(place) => {
                scalars(self.rows[place.scan].as_ref()?.iter().map(|batch| batch.column(place.position)))
            }
            Source::Possible(place) => {
                let names =
                    self.tables[place.scan].possible_names(self.graph.scans[place.scan].columns[place.position])?;
                Some(names.into_iter().map(ScalarValue::from).collect())
            }
            Source::Union(parts) => {
                Some(parts.iter().map(|part| self.values(*part)).collect::<Option<Vec<_>>>()?.concat())
            }
            Source::WithoutNulls(values, place) => {
                let values = self.values(*values).filter(|values| !values.iter().any(ScalarValue::is_null))?;
                let column = self.graph.scans[place.scan].columns[place.position];
                self.tables[place.scan].is_never_null(column).then(|| values.to_vec())
            }
            Source::Elements(arrays) => {
                let elements = self.converted::<_, Vec<ArrayRef>>(*arrays, |array| match array {
                    ScalarValue::List(list) => Some(list.value(0)),
                    _ => None,
                })?;
                let count = elements.iter().map(|own| own.len()).sum::<usize>();
                (count <= COMPUTED_VALUES_MAX).then(|| scalars(&elements))?
            }
            Source::Computed(expr, _) if self.graph.calls_session && is_called(expr) => None,
            Source::Computed(expr, inputs) => self.computed(expr, inputs),
        }
    }

    fn computed(&mut self, expr: &Expr, inputs: &[(FieldRef, SourceId)]) -> Option<Vec<ScalarValue>> {
        let expr = with_values(std::slice::from_ref(expr), self.parameters).ok()?.pop()?;
        if let Expr::Literal(value, _) = expr {
            return Some(vec![value]);
        }
        let values = inputs.iter().map(|(_, source)| self.values(*source)).collect::<Option<Vec<_>>>()?;
        let count = values.iter().fold(1_usize, |count, own| count.saturating_mul(own.len()));
        if !(1..=COMPUTED_VALUES_MAX).contains(&count) {
            return (count == 0).then(Vec::new);
        }
        let schema = Schema::new(inputs.iter().map(|(field, _)| Arc::clone(field)).collect::<Vec<_>>());
        let results = combinations(schema, &values, count).and_then(|rows| {
            let mut props = ExecutionProps::new();
            props.config_options = Some(Arc::new(self.options.clone()));
            let (schema, context) = (DFSchema::try_from(rows.schema())?, PhysicalPlanningContext::default());
            create_physical_expr(&expr, &schema, &props, &context)?.evaluate(&rows)?.into_array(count)
        });
        scalars([&results.ok()?])
    }
}

/// The cross product of `values`, which has `count` rows.
fn combinations(schema: Schema, values: &[Values], count: usize) -> Result<RecordBatch> {
    let (mut columns, mut period) = (Vec::new(), 1);
    for (field, values) in schema.fields().iter().zip(values) {
        let typed = values.iter().map(|value| value.cast_to(field.data_type())).collect::<Result<Vec<_>>>()?;
        columns.push(ScalarValue::iter_to_array((0..count).map(|row| typed[row / period % typed.len()].clone()))?);
        period *= typed.len();
    }
    Ok(proto::batch_of(Arc::new(schema), columns, count)?)
}

fn scalars<'a>(arrays: impl IntoIterator<Item = &'a ArrayRef>) -> Option<Vec<ScalarValue>> {
    let of_array = |array: &'a ArrayRef| (0..array.len()).map(move |row| ScalarValue::try_from_array(array, row).ok());
    arrays.into_iter().flat_map(of_array).collect()
}

fn text(value: &ScalarValue) -> Option<String> {
    value.try_as_str()?.map(str::to_owned)
}

fn number(value: &ScalarValue) -> Option<i64> {
    match value {
        ScalarValue::Int16(number) => number.map(i64::from),
        ScalarValue::Int32(number) => number.map(i64::from),
        ScalarValue::UInt32(number) => number.map(i64::from),
        ScalarValue::Int64(number) => *number,
        _ => None,
    }
}

/// Drops the rows that `key` rules out, so that they give no keys to further scans. `batch` has these `columns`.
fn filtered(batch: &RecordBatch, columns: &[usize], key: &Key) -> Result<RecordBatch> {
    let mut wanted = vec![false; batch.num_rows()];
    for (column, allowed) in key {
        let values = batch.column(columns.iter().position(|own| own == column).expect("a key's column is read"));
        if *allowed == Allowed::Visible {
            wanted.fill(true);
        } else if let Allowed::Numbers(numbers) = allowed {
            let values = cast(values, &DataType::Int64)?;
            for (is_wanted, number) in wanted.iter_mut().zip(values.as_primitive::<Int64Type>()) {
                *is_wanted |= number.is_some_and(|number| numbers.contains(&number));
            }
        } else {
            for (is_wanted, name) in wanted.iter_mut().zip(values.as_string::<i32>()) {
                *is_wanted |= name.is_some_and(|name| allowed.has_name(name));
            }
        }
    }
    Ok(filter_record_batch(batch, &BooleanArray::from(wanted))?)
}
