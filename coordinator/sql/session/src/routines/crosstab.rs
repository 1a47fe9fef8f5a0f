//! `crosstab` of the extension `tablefunc`: runs a query that is given as text, and turns consecutive rows with the same first
//! column into one. As in PostgreSQL, values reach the result's columns through their text.

use super::statement::{self, Answer};
use crate::session::Session;
use arrow::array::{AsArray, RecordBatch};
use ddl::routines::only_reads;
use pgcatalog::Catalogs;
use planner::Memory;
use proto::{Error, Result, SqlState};
use semantics::host::{self, HostCall};
use std::collections::HashMap;
use syntax::{Parsed, parse};
use types::{ColumnBuilder, PgType, TimeContext};

/// What a value of the result is assumed to take beyond its text.
const VALUE_BYTES: usize = 8;

type TextRow = Vec<Option<String>>;
/// The position of each category among the value columns.
type Categories = HashMap<String, usize>;

/// The result of all calls so far.
struct Pivot<'a> {
    types: &'a [PgType],
    catalogs: &'a Catalogs,
    columns: Vec<ColumnBuilder>,
    context: TimeContext,
    memory: Memory,
}

/// # Errors
/// Those of the queries, and PostgreSQL's for queries that do not fit the result's columns.
pub async fn crosstab(session: &mut Session, call: &HostCall, catalogs: &Catalogs) -> Result<host::Answer> {
    let context = session.txn.times()?;
    let columns = call.columns.iter().map(|ty| ColumnBuilder::new(ty, context, 0)).collect();
    let memory = session.txn.engine().memory("rows of crosstab");
    let mut pivot = Pivot { types: &call.columns, catalogs, columns, context, memory };
    let queries = call.arguments.iter().filter_map(|(values, _)| values.as_string_opt::<i32>()).collect::<Vec<_>>();
    let mut counts = Vec::with_capacity(call.rows_count);
    for row in 0..call.rows_count {
        let categories = match queries.get(1) {
            Some(query) => Some(categories(&rows_of(session, query.value(row)).await?, context)?),
            None => None,
        };
        let source = rows_of(session, queries[0].value(row)).await?;
        if source.rows_count > 0 {
            check_shape(&source, categories.as_ref(), &call.columns)?;
        }
        counts.push(pivot.add(&source, categories.as_ref())?);
    }
    Ok(host::Answer { columns: pivot.columns.iter_mut().map(ColumnBuilder::finish).collect(), counts })
}

async fn rows_of(session: &mut Session, text: &str) -> Result<Answer> {
    let refusal = || {
        Error::unsupported("crosstab of anything but a single query that only reads")
            .hint("Store the rows in a temporary table first, and pass a SELECT from that table.")
    };
    let [parsed] = <[Parsed; 1]>::try_from(parse(text).map_err(Error::without_location)?).map_err(|_| refusal())?;
    if !only_reads(&parsed.statement) {
        return Err(refusal());
    }
    session.nesting.descend()?;
    let answer = statement::execute(session, parsed, Vec::new()).await;
    session.nesting.ascend();
    answer
}

fn text_rows(answer: &Answer, context: TimeContext) -> impl Iterator<Item = Result<TextRow>> {
    let rows = answer.batches.iter().flat_map(|batch| (0..batch.num_rows()).map(move |row| (batch, row)));
    rows.map(move |(batch, row)| text_row(answer, batch, row, context))
}

fn text_row(answer: &Answer, batch: &RecordBatch, row: usize, context: TimeContext) -> Result<TextRow> {
    let (formatter, mut texts) = (context.formatter(), Vec::with_capacity(answer.columns.len()));
    for (column, values) in answer.columns.iter().zip(batch.columns()) {
        let (is_valid, mut text) = (values.logical_nulls().is_none_or(|nulls| nulls.is_valid(row)), Vec::new());
        if is_valid {
            formatter.format(values, row, &column.ty, &mut text)?;
        }
        texts.push(is_valid.then(|| String::from_utf8_lossy(&text).into_owned()));
    }
    Ok(texts)
}

fn categories(answer: &Answer, context: TimeContext) -> Result<Categories> {
    let mut categories = Categories::new();
    for (position, row) in text_rows(answer, context).enumerate() {
        let [name] = <[Option<String>; 1]>::try_from(row?).map_err(|_| bad_categories())?;
        let name = name.ok_or_else(|| syntax_error("provided \"categories\" SQL must not return NULL values"))?;
        if categories.insert(name, position).is_some() {
            return Err(Error::new(SqlState::DUPLICATE_OBJECT, "duplicate category name"));
        }
    }
    Ok(categories)
}

fn check_shape(source: &Answer, categories: Option<&Categories>, result: &[PgType]) -> Result<()> {
    let given = &source.columns;
    if categories.is_some_and(HashMap::is_empty) {
        return Err(bad_categories());
    }
    if given.len() < 3 || given.len() > 3 && categories.is_none() {
        let error = Error::new(SqlState::INVALID_PARAMETER_VALUE, "invalid source data SQL statement");
        return Err(error.detail("The query must return a row name, a category and a value."));
    }
    match categories.map(|categories| given.len() - 2 + categories.len()) {
        Some(count) if count != result.len() => Err(syntax_error("invalid return type")
            .detail(format!("The result is declared with {} columns, but crosstab returns {count}.", result.len()))),
        None if result.len() > 1 && !result[0].same_as(&given[0].ty) => {
            let error = Error::new(SqlState::DATATYPE_MISMATCH, "invalid return type");
            Err(error.detail(format!("The row name is of type {}, but is declared as {}.", given[0].ty, result[0])))
        }
        None if result.len() < 2 || !result[1..].iter().all(|ty| ty.same_as(&given[2].ty)) => {
            Err(syntax_error("return and sql tuple descriptions are incompatible"))
        }
        _ => Ok(()),
    }
}

impl Pivot<'_> {
    /// Returns how many rows it has added. Without categories, the values of a row fill its columns from the left.
    fn add(&mut self, source: &Answer, categories: Option<&Categories>) -> Result<usize> {
        let (mut current, mut values_count, mut rows_count) = (TextRow::new(), 0, 0);
        for row in text_rows(source, self.context) {
            let mut row = row?;
            let (value, category) = (row.pop().flatten(), row.pop().flatten());
            let first_value = row.len();
            if current.first() != row.first() {
                self.append(&current)?;
                row.resize(self.columns.len(), None);
                (current, values_count) = (row, 0);
                rows_count += 1;
            }
            let position = match categories {
                Some(categories) => category.and_then(|name| categories.get(&name).copied()),
                None => Some(values_count),
            };
            if let Some(place) = position.and_then(|position| current.get_mut(first_value + position)) {
                *place = value;
            }
            values_count += 1;
        }
        self.append(&current)?;
        Ok(rows_count)
    }

    fn append(&mut self, row: &[Option<String>]) -> Result<()> {
        self.memory.grow(row.iter().map(|text| VALUE_BYTES + text.as_ref().map_or(0, String::len)).sum())?;
        for ((column, ty), text) in self.columns.iter_mut().zip(self.types).zip(row) {
            match text {
                Some(name) if ty.is_object() => column.append_str(&self.catalogs.object_oid(ty, name)?.to_string())?,
                Some(text) => column.append_str(text)?,
                None => column.append_null(),
            }
        }
        Ok(())
    }
}

fn bad_categories() -> Error {
    syntax_error("provided \"categories\" SQL must return 1 column of at least one row")
}

fn syntax_error(message: &str) -> Error {
    Error::new(SqlState::SYNTAX_ERROR, message)
}
