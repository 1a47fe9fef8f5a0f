//! Text columns stay dictionary-encoded from the scan to the groups. An expression over one text column is computed once for each
//! dictionary entry, groups are found by numbers (`groups`), and a text is decoded only where it is needed.

use super::comparisons::vectorized;
use super::filter::sieve::SieveExec;
use super::join::SpillingJoinExec;
use super::substitute::SubstituteExec;
use crate::bind::BoundScan;
pub(super) use crate::columns::dictionary::{is_coded, is_each_once, is_same, texts};
use aggregates::Kind;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, DictionaryArray, RecordBatch, UInt32Array, new_null_array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::{concat, take};
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef, UInt32Type};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::projection::ProjectionExpr;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::projection::ProjectionExec;
use functions::scalar::copies::Copies;
use kernels::Kernels;
use lowering::routine::RoutineFunction;
use parking_lot::Mutex;
use proto::scan::verdicts::Verdicts;
use semantics::plans::{Plan, TreeWalk, over_single_column};
use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::Arc;

/// Dictionaries whose answers are remembered: each stream is in another row group.
const DICTIONARIES_MAX: usize = 16;

/// All entries of a dictionary are answered once rows for one in so many have asked: a scan of most rows has more to come.
const ENTRIES_PER_ROW_MAX: usize = 8;

/// For so few entries, it does not pay to find out which are in use.
const SMALL_ENTRIES_MAX: usize = 256;

/// Texts as codes.
pub(crate) fn coded_type() -> DataType {
    DataType::Dictionary(Box::new(DataType::UInt32), Box::new(DataType::Utf8))
}

/// `plan`, whose scan or join gives codes for its texts, and so does the plan itself. `None`: it has none, or they are used in a way
/// that needs them as they are.
pub(super) fn coded(plan: &Plan) -> Result<Option<Plan>> {
    if let Some(scan) = plan.downcast_ref::<BoundScan>() {
        return Ok(scan.coded().map(|scan| Arc::new(scan) as Plan));
    }
    if let Some(sieve) = plan.downcast_ref::<SieveExec>() {
        let input = coded(plan.children()[0])?;
        return Ok(match input {
            Some(input) => Some(Arc::new(sieve.over_codes(input)?)),
            None => None,
        });
    }
    if let Some(join) = SpillingJoinExec::for_codes(plan) {
        return Ok(join.giving_codes());
    }
    let Some(projection) = plan.downcast_ref::<ProjectionExec>().filter(|_| !SubstituteExec::is(plan)) else {
        return Ok(None);
    };
    let Some(input) = coded(projection.input())? else { return Ok(None) };
    let schema = input.schema();
    let exprs = projection.expr().iter().map(|ProjectionExpr { expr, alias }| {
        Ok(ProjectionExpr { expr: over_codes(expr, &schema, true)?, alias: alias.clone() })
    });
    let exprs = exprs.collect::<Result<Vec<_>>>()?;
    Ok(Some(Arc::new(ProjectionExec::try_new(exprs, input)?)))
}

/// Whether one of the expressions computes something from a text column.
pub(super) fn computes_on_texts<'a>(
    exprs: impl IntoIterator<Item = &'a Arc<dyn PhysicalExpr>>,
    input: &Schema,
) -> bool {
    let mut columns = exprs.into_iter().filter(|expr| !expr.is::<Column>()).flat_map(collect_columns);
    columns.any(|column| *input.field(column.index()).data_type() == DataType::Utf8)
}

/// Whether the function only asks if its argument is NULL, which a code tells as well as a text.
pub(super) fn takes_codes(function: &AggregateFunctionExpr) -> bool {
    Kind::of(function.fun()) == Kind::Count && !function.is_distinct()
}

/// `expr` for an input that has codes in place of some texts. `as_codes`: a text it makes may be one of them.
pub(super) fn over_codes(
    expr: &Arc<dyn PhysicalExpr>,
    input: &Schema,
    as_codes: bool,
) -> Result<Arc<dyn PhysicalExpr>> {
    let is_coded = |column: &Column| is_coded(input.field(column.index()).data_type());
    if as_codes && expr.downcast_ref::<Column>().is_some_and(is_coded) {
        return Ok(Arc::clone(expr));
    }
    let whole = Arc::clone(expr).transform_down(|part| {
        let mut columns = collect_columns(&part).into_iter();
        let (first, second) = (columns.next(), columns.next());
        let coded = first.iter().chain(&second).any(is_coded) || columns.any(|column| is_coded(&column));
        let (Some(column), true) = (first, coded) else {
            return Ok(Transformed::new(part, false, TreeNodeRecursion::Jump));
        };
        if second.is_some() || (is_volatile(&part) && !part.is::<Column>()) {
            return Ok(Transformed::no(part));
        }
        let field = input.field(column.index()).clone().with_data_type(DataType::Utf8);
        let of_entries = OfEntries::new(&part, Arc::new(column), field, as_codes && Arc::ptr_eq(&part, expr))?;
        Ok(Transformed::new(Arc::new(of_entries) as Arc<dyn PhysicalExpr>, true, TreeNodeRecursion::Jump))
    });
    whole.data()
}

/// As `over_codes`, for an input that may have none.
pub(super) fn over_any_codes(
    expr: Arc<dyn PhysicalExpr>,
    given: &Schema,
    as_codes: bool,
) -> Result<Arc<dyn PhysicalExpr>> {
    if given.fields().iter().any(|field| is_coded(field.data_type())) {
        over_codes(&expr, given, as_codes)
    } else {
        Ok(expr)
    }
}

/// The values of an expression; codes where it only makes texts of them.
pub(super) fn values_or_codes(expr: &Arc<dyn PhysicalExpr>, batch: &RecordBatch) -> Result<ArrayRef> {
    match expr.downcast_ref::<OfEntries>().filter(|of| of.expr.is::<Column>()) {
        Some(of) => of.column.evaluate(batch)?.into_array(batch.num_rows()),
        None => expr.evaluate(batch)?.into_array(batch.num_rows()),
    }
}

/// An expression over one text column.
pub(super) struct OfEntries {
    /// Its only child. `CASE` gives its branches only the columns that it finds among their children.
    column: Arc<dyn PhysicalExpr>,
    /// The expression over a batch of that column alone.
    pub expr: Arc<dyn PhysicalExpr>,
    alone: SchemaRef,
    /// Its answers are texts, and leave as codes.
    as_codes: bool,
    /// PL/pgSQL could loop for ever on the value of a removed or hidden row, so it gets only the entries that rows refer to.
    calls_routine: bool,
    known: Mutex<VecDeque<Known>>,
    /// A condition keeps these for large dictionaries, of which the scan may have left few entries in use.
    verdicts: Option<Mutex<VecDeque<(ArrayRef, Verdicts)>>>,
}

/// What is known of a dictionary.
struct Known {
    entries: ArrayRef,
    answers: Answers,
}

#[derive(Clone)]
enum Answers {
    /// So many rows were answered one by one: when they are many, the entries are worth it.
    Rows(usize),
    /// One for each entry, and one for NULL.
    All(ArrayRef),
    /// An entry that may belong to no wanted row cannot be answered.
    Refused,
}

impl OfEntries {
    /// `field`: the column's own, for some functions read more of it than its type.
    fn new(
        expr: &Arc<dyn PhysicalExpr>,
        column: Arc<dyn PhysicalExpr>,
        field: Field,
        as_codes: bool,
    ) -> Result<OfEntries> {
        let alone = Arc::new(Schema::new(vec![field.with_nullable(true)]));
        let expr = vectorized(&over_single_column(expr)?);
        let as_codes = as_codes && expr.data_type(&alone)? == DataType::Utf8;
        let verdicts = (expr.data_type(&alone)? == DataType::Boolean).then(Mutex::default);
        let calls_routine = expr.exists(|part| {
            let call = part.downcast_ref::<ScalarFunctionExpr>();
            Ok(call.is_some_and(|call| RoutineFunction::program_of(call.fun()).is_some()))
        })?;
        Ok(OfEntries { column, expr, alone, as_codes, calls_routine, verdicts, known: Mutex::default() })
    }

    fn of(&self, texts: ArrayRef) -> Result<ArrayRef> {
        let rows = texts.len();
        let batch = proto::batch_of(Arc::clone(&self.alone), vec![texts], rows)?;
        self.expr.evaluate(&batch)?.into_array(rows)
    }

    fn of_rows(&self, codes: &ArrayRef) -> Result<ArrayRef> {
        let answers = self.of(texts(codes)?)?;
        if !self.as_codes {
            return Ok(answers);
        }
        let places = UInt32Array::from_iter_values(0..answers.len() as u32);
        Ok(Arc::new(DictionaryArray::try_new(places, answers)?))
    }

    /// Computes one answer for each different code of these rows.
    fn of_distinct_rows(&self, codes: &DictionaryArray<UInt32Type>) -> Result<ColumnarValue> {
        let mut known: HashMap<Option<u32>, u32> = HashMap::new();
        let (mut used, mut places) = (Vec::<Option<u32>>::new(), Vec::<u32>::with_capacity(codes.len()));
        for code in codes.keys().iter() {
            places.push(*known.entry(code).or_insert_with(|| {
                used.push(code);
                used.len() as u32 - 1
            }));
        }
        let answers = self.of(take(codes.values(), &UInt32Array::from(used), None)?)?;
        self.spread(answers, UInt32Array::from(places))
    }

    /// Gives each row the answer at its place.
    fn spread(&self, answers: ArrayRef, places: UInt32Array) -> Result<ColumnarValue> {
        Ok(ColumnarValue::Array(match self.as_codes {
            true => Arc::new(DictionaryArray::try_new(places, answers)?),
            false if let Some(few) = answers.as_boolean_opt().filter(|all| all.len() <= u64::BITS as usize) => {
                let of_rows = |bits: &BooleanBuffer| {
                    let members = bits.set_indices().fold(0, |members, entry| members | 1 << entry);
                    BooleanBuffer::new(Kernels::best().among(places.values(), members).into(), 0, places.len())
                };
                let nulls = few.nulls().map(|nulls| NullBuffer::new(of_rows(nulls.inner())));
                Arc::new(BooleanArray::new(of_rows(few.values()), nulls.filter(|nulls| nulls.null_count() > 0)))
            }
            false => Copies::default().take(&answers, &places)?,
        }))
    }

    /// The answers of a condition, from only those entries that rows refer to. `None` if one is NULL or an error.
    fn of_used_entries(&self, codes: &DictionaryArray<UInt32Type>) -> Option<ArrayRef> {
        let entries = codes.values();
        let is_suitable = entries.len() > SMALL_ENTRIES_MAX && codes.null_count() == 0 && !is_each_once(codes);
        let all = self.verdicts.as_ref().filter(|_| is_suitable)?;
        let known = {
            let mut all = all.lock();
            all.truncate(DICTIONARIES_MAX);
            let at = all.iter().position(|(known, _)| is_same(known, entries));
            at.and_then(|at| all.remove(at))
        };
        let mut verdicts = known.map_or_else(|| Verdicts::new(entries), |(_, verdicts)| verdicts);
        let found = verdicts.of_rows(codes.keys(), None, |new| {
            let answers = self.of(Arc::clone(new)).ok().filter(|answers| answers.null_count() == 0)?;
            Some(answers.as_boolean_opt()?.values().clone())
        });
        all.lock().push_front((Arc::clone(entries), verdicts));
        Some(Arc::new(BooleanArray::new(found?, None)))
    }

    /// The answers of a dictionary that is worth it.
    fn of_entries(&self, entries: &ArrayRef, rows: usize) -> Option<ArrayRef> {
        let answers = {
            let mut known = self.known.lock();
            match known.iter_mut().find(|known| is_same(&known.entries, entries)) {
                Some(Known { answers, .. }) => {
                    if let Answers::Rows(before) = answers {
                        *before += rows;
                    }
                    answers.clone()
                }
                None => {
                    known.truncate(DICTIONARIES_MAX - 1);
                    known.push_front(Known { entries: Arc::clone(entries), answers: Answers::Rows(rows) });
                    Answers::Rows(rows)
                }
            }
        };
        match answers {
            Answers::All(answers) => return Some(answers),
            Answers::Rows(rows) if rows * ENTRIES_PER_ROW_MAX >= entries.len() => (),
            Answers::Rows(_) | Answers::Refused => return None,
        }
        let answers = self.of(Arc::clone(entries)).ok().zip(self.of(new_null_array(&DataType::Utf8, 1)).ok());
        let answers = answers.and_then(|(entries, null)| concat(&[entries.as_ref(), null.as_ref()]).ok());
        let mut known = self.known.lock();
        if let Some(known) = known.iter_mut().find(|known| is_same(&known.entries, entries)) {
            known.answers = answers.clone().map_or(Answers::Refused, Answers::All);
        }
        answers
    }
}

impl PhysicalExpr for OfEntries {
    /// With its metadata, which tells `jsonb` and other types from text.
    fn return_field(&self, _: &Schema) -> Result<FieldRef> {
        let field = self.expr.return_field(&self.alone)?;
        Ok(if self.as_codes { Arc::new(field.as_ref().clone().with_data_type(coded_type())) } else { field })
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let column = &self.column.evaluate(batch)?.into_array(batch.num_rows())?;
        let codes = column.as_dictionary::<UInt32Type>();
        if self.expr.is::<Column>() {
            return Ok(ColumnarValue::Array(texts(column)?));
        }
        if let Some(answers) = self.of_used_entries(codes) {
            return Ok(ColumnarValue::Array(answers));
        }
        if self.calls_routine {
            return self.of_distinct_rows(codes);
        }
        let answers = if is_each_once(codes) { None } else { self.of_entries(codes.values(), codes.len()) };
        let Some(answers) = answers else { return Ok(ColumnarValue::Array(self.of_rows(column)?)) };
        let (keys, null) = (codes.keys(), codes.values().len() as u32);
        let places = match keys.null_count() {
            0 if self.as_codes => keys.clone(),
            // Without the answer for NULL, there is mostly no bitmap to copy from.
            0 => return self.spread(answers.slice(0, null as usize), keys.clone()),
            _ => {
                let mut places = vec![null; keys.len()];
                let there = keys.nulls().into_iter().flat_map(|nulls| nulls.valid_indices());
                there.for_each(|row| places[row] = keys.value(row));
                places.into()
            }
        };
        self.spread(answers, places)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.column]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(OfEntries::new(&self.expr, children.swap_remove(0), self.alone.field(0).clone(), self.as_codes)?))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.expr.fmt_sql(f)
    }
}

impl fmt::Display for OfEntries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.expr, f)
    }
}

impl fmt::Debug for OfEntries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OfEntries").field("column", &self.column).field("expr", &self.expr).finish_non_exhaustive()
    }
}

functions::identified_by!(OfEntries, |it| (&it.column, it.as_codes, &it.expr));
