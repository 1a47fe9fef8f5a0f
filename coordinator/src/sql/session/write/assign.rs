//! Values on their way to columns, as PostgreSQL assigns them: what a literal or a parameter becomes, which types fit,
//! and the form in which a column keeps them.

use crate::sql::pgcatalog::is_reg;
use crate::sql::session::ddl::{column_type, new_column};
use crate::sql::session::parameters::declare;
use crate::sql::session::parse::fold;
use crate::sql::session::query::QueryPlan;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::scalar::ScalarValue;
use engine::{ColumnDef, PgType, TableDef};
use proto::{ColumnId, Error, Result, SqlState};
use sqlparser::ast::{Expr, Query, Statement, Value as Literal};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::TokenWithSpan;
use std::sync::Arc;
use types::{ColumnBuilder, TimeContext, limited_column, numeric};

/// # Errors
/// `42703` for a column the table does not have, `42701` for one named twice.
pub fn target_columns(table: &TableDef, names: Vec<String>) -> Result<Vec<ColumnDef>> {
    if names.is_empty() {
        return Ok(table.columns.clone());
    }
    let mut targets: Vec<ColumnDef> = Vec::with_capacity(names.len());
    for name in names {
        let column = table.column(&name).ok_or_else(|| {
            let message = format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
            Error::new(SqlState::UNDEFINED_COLUMN, message)
        })?;
        if targets.iter().any(|target| target.id == column.id) {
            return Err(Error::new(SqlState::DUPLICATE_COLUMN, format!("column \"{name}\" specified more than once")));
        }
        targets.push(column.clone());
    }
    Ok(targets)
}

/// A boolean is no number and a number no time; strings and NULL fit everywhere until they are read.
pub fn check_literal(expr: &Expr, target: &ColumnDef) -> Result<()> {
    let Expr::Value(value) = expr else { return Ok(()) };
    let is_text = matches!(target.ty, PgType::Text | PgType::Varchar(_) | PgType::Bpchar(_) | PgType::Name);
    let given = match &value.value {
        Literal::SingleQuotedString(name) if is_reg(&target.ty) && name.trim().parse::<u32>().is_err() => {
            let error = Error::unsupported(format_args!("storing a name in a column of type {}", target.ty));
            return Err(error.hint(format!("Cast the name to {} to store its OID, or use a text column.", target.ty)));
        }
        Literal::Boolean(_) if target.ty != PgType::Bool && !is_text => "boolean",
        Literal::Number(digits, _) if !is_number(&target.ty) && !is_text && target.ty != PgType::Money => {
            match digits.parse::<i32>() {
                Ok(_) => "integer",
                Err(_) => "numeric",
            }
        }
        _ => return Ok(()),
    };
    Err(mismatch(target, given))
}

fn mismatch(target: &ColumnDef, given: &str) -> Error {
    let message = format!("column \"{}\" is of type {} but expression is of type {given}", target.name, target.ty);
    Error::new(SqlState::DATATYPE_MISMATCH, message).hint("You will need to rewrite or cast the expression.")
}

pub fn type_parameter(expr: &Expr, ty: &PgType, declared: &mut Vec<Option<PgType>>) {
    let (expr, ty) = match expr {
        Expr::Cast { expr, data_type, .. } => match column_type(data_type) {
            Ok(cast) => (&**expr, cast),
            Err(_) => return,
        },
        plain => (plain, ty.clone()),
    };
    declare(expr, ty, declared);
}

/// # Errors
/// `42804` for a value that its column does not take.
pub fn check_types(targets: &[ColumnDef], source: &QueryPlan) -> Result<()> {
    for (target, given) in targets.iter().zip(source.columns()) {
        // A literal's type is still text here.
        if given.ty != PgType::Text && !assigns(&target.ty, &given.ty) {
            return Err(mismatch(target, &given.ty.to_string()));
        }
    }
    Ok(())
}

/// Whether a column takes values of another type without a cast: text is no time and no number.
pub fn assigns(target: &PgType, given: &PgType) -> bool {
    let is_text = |ty: &PgType| matches!(ty, PgType::Text | PgType::Varchar(_) | PgType::Bpchar(_) | PgType::Name);
    let is_time = |ty: &PgType| matches!(ty, PgType::Timestamp | PgType::Timestamptz | PgType::Date);
    match (target.unlimited(), given.unlimited()) {
        (target, given) if is_text(target) || target == given => !matches!(given, PgType::Void),
        (_, given) if is_text(given) => false,
        (PgType::Money, PgType::Int4 | PgType::Int8 | PgType::Numeric(_)) | (PgType::Numeric(_), PgType::Money) => true,
        (PgType::Timetz, PgType::Time | PgType::Timestamptz) | (PgType::Time, PgType::Timetz) => true,
        (target, given) if is_time(given) => is_time(target) || *target == PgType::Time,
        (PgType::Bool, _) | (_, PgType::Bool) => false,
        (PgType::Json | PgType::Jsonb, PgType::Json | PgType::Jsonb) => true,
        (PgType::Inet | PgType::Cidr, PgType::Inet | PgType::Cidr) => true,
        (PgType::Enum(target), PgType::Enum(given)) => target.oid == given.oid,
        (target, given) if target.has_own_text() || given.has_own_text() => false,
        (target, given) => is_number(target) == is_number(given),
    }
}

/// OIDs and the names behind them count as numbers.
fn is_number(ty: &PgType) -> bool {
    use PgType::{Float4, Float8, Int2, Int4, Int8, Numeric, Oid};
    matches!(ty, Int2 | Int4 | Int8 | Float4 | Float8 | Numeric(_) | Oid) || is_reg(ty)
}

/// The name under which a cast finds the type; array and modified types print as SQL reads them.
pub fn sql_type(ty: &PgType) -> String {
    match ty {
        // The length is checked afterwards: a cast would cut silently.
        PgType::Varchar(_) | PgType::Bpchar(_) => "text".to_owned(),
        other => other.in_sql(),
    }
}

/// As [`sql_type`], for a value on its way to a column. A column of `regclass` or another `reg` type holds OIDs, whereas a cast
/// to that type would give the object's name.
pub fn stored_type(ty: &PgType) -> String {
    match ty.innermost() {
        (element, dimensions) if is_reg(element) => format!("oid{}", "[]".repeat(dimensions)),
        _ => sql_type(ty),
    }
}

pub fn parsed_query(sql: &str) -> Result<Query> {
    let statements = parser_without_spans(sql).and_then(|mut parser| parser.parse_statements());
    match statements.map_err(|error| unreadable(sql, &error))?.pop() {
        Some(Statement::Query(query)) => Ok(*query),
        _ => Err(Error::internal("a SELECT reads back as a query")),
    }
}

pub fn parsed_expr(sql: &str) -> Result<Expr> {
    let parser = parser_without_spans(sql);
    parser.and_then(|mut parser| parser.parse_expr()).map_err(|error| unreadable(sql, &error))
}

/// No error is to point into a text that the client has never seen.
fn parser_without_spans(sql: &str) -> Result<Parser<'static>, ParserError> {
    Ok(syntax::parser_of(syntax::bare_tokens(sql)?.into_iter().map(TokenWithSpan::wrap).collect()))
}

fn unreadable(sql: &str, error: &ParserError) -> Error {
    Error::internal(format!("cannot read back {sql}: {error}"))
}

/// An SQL name that means exactly this.
pub fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// The keyword DEFAULT in the place of a value.
pub fn is_default(expr: &Expr) -> bool {
    matches!(expr, Expr::Identifier(ident) if ident.quote_style.is_none() && fold(ident) == "default")
}

/// A literal of unknown type, and DEFAULT, take the type of the column they go to.
pub fn type_literal(expr: &mut Expr, target: &ColumnDef) -> Result<()> {
    let is_default = is_default(expr);
    let is_unknown = matches!(expr, Expr::Value(value) if matches!(value.value,
        Literal::SingleQuotedString(_) | Literal::EscapedStringLiteral(_) | Literal::DollarQuotedString(_) | Literal::Null));
    if is_default {
        *expr = parsed_expr(&format!("({})", target.default.as_deref().unwrap_or("NULL")))?;
    }
    if is_default || is_unknown { cast_cell(expr, target) } else { Ok(()) }
}

/// A cell among several rows of VALUES is brought to its column by itself: `(5), ('x' || 1)` have no type in common, and
/// need none.
pub fn cast_cell(expr: &mut Expr, target: &ColumnDef) -> Result<()> {
    let mut cast = parsed_expr(&format!("CAST(NULL AS {})", stored_type(&target.ty)))?;
    if let Expr::Cast { expr: inner, .. } = &mut cast {
        std::mem::swap(&mut **inner, expr);
    }
    *expr = cast;
    Ok(())
}

/// Brings batches to the form in which a table's rows are stored.
pub struct RowCoercion<'a> {
    table: &'a TableDef,
    context: TimeContext,
}

impl RowCoercion<'_> {
    pub fn new(table: &TableDef, context: TimeContext) -> RowCoercion<'_> {
        RowCoercion { table, context }
    }

    /// The table's columns, all of which may be NULL: that is checked later.
    pub fn schema(&self) -> SchemaRef {
        let fields = self.table.columns.iter().map(|column| column.field().with_nullable(true));
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }

    /// # Errors
    /// `22001`, `22P02`, … where a value does not fit its column.
    pub fn fit(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let columns = batch.columns().iter().take(self.table.columns.len()).enumerate();
        let columns = columns.map(|(place, array)| self.column(place, array)).collect::<Result<Vec<_>>>()?;
        RecordBatch::try_new(self.schema(), columns).map_err(|error| Error::internal(error.to_string()))
    }

    /// As `fit`, of the column at this place.
    pub fn column(&self, place: usize, array: &ArrayRef) -> Result<ArrayRef> {
        fitted_column(&self.table.columns[place], array, self.context)
    }
}

/// As [`RowCoercion::fit`], for some columns of a table.
///
/// # Errors
/// `22001`, `22P02`, … where a value does not fit its column.
pub fn fitted(columns: &[ColumnDef], batch: &RecordBatch, context: TimeContext) -> Result<RecordBatch> {
    let arrays = columns.iter().zip(batch.columns()).map(|(column, array)| fitted_column(column, array, context));
    let fields = columns.iter().map(|column| column.field().with_nullable(true)).collect::<Vec<_>>();
    let fitted = RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays.collect::<Result<Vec<_>>>()?);
    fitted.map_err(|error| Error::internal(error.to_string()))
}

/// As [`RowCoercion::fit`], for a variable: a text gets the length of its type.
///
/// # Errors
/// `22001` for one that is too long.
pub fn fitted_value(ty: &PgType, value: ScalarValue, context: TimeContext) -> Result<ScalarValue> {
    if !matches!(ty, PgType::Varchar(Some(_)) | PgType::Bpchar(Some(_))) {
        return Ok(value);
    }
    let column = new_column(ColumnId(0), "", ty);
    let internal = |error: datafusion::error::DataFusionError| Error::internal(error.to_string());
    ScalarValue::try_from_array(&fitted_column(&column, &value.to_array().map_err(internal)?, context)?, 0)
        .map_err(internal)
}

fn fitted_column(column: &ColumnDef, array: &ArrayRef, context: TimeContext) -> Result<ArrayRef> {
    let (wanted, dimensions) = (column.ty.arrow(), |ty| engine::functions::arrays::innermost(ty).1);
    let array = match array.data_type() == &wanted {
        true => array.clone(),
        // Arrow would make each element a row of its own.
        false
            if let Some(lists) = array.as_list_opt::<i32>()
                && dimensions(lists.data_type()) != dimensions(&wanted)
                && wanted.is_nested() =>
        {
            if lists.iter().flatten().any(|list| !list.is_empty()) {
                return Err(types::other_dimensions(dimensions(lists.data_type()), dimensions(&wanted)));
            }
            let mut builder = ColumnBuilder::new(&column.ty, context, array.len());
            for list in lists.iter() {
                match list {
                    Some(_) => builder.append_str("{}")?,
                    None => builder.append_null(),
                }
            }
            builder.finish()
        }
        false if *array.data_type() == numeric::FREE => numeric::to_decimals(array, &wanted)?,
        false if wanted == numeric::FREE => numeric::to_free(array)?,
        // By default Arrow turns a value that it cannot convert into NULL.
        false => cast_with_options(array, &wanted, &CastOptions { safe: false, ..CastOptions::default() }).map_err(
            |error| {
                Error::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!("column \"{}\" is of type {}: {error}", column.name, column.ty),
                )
            },
        )?,
    };
    match &column.ty {
        ty if matches!(ty, PgType::Varchar(Some(_)) | PgType::Bpchar(_)) || ty.has_own_text() => {
            let mut builder = ColumnBuilder::new(ty, context, array.len());
            for text in array.as_string::<i32>() {
                match text {
                    Some(text) => builder.append_str(text)?,
                    None => builder.append_null(),
                }
            }
            Ok(builder.finish())
        }
        ty if ty.without_limits().is_some() => limited_column(&array, ty),
        _ => Ok(array),
    }
}
