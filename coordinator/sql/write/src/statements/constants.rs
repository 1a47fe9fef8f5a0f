//! INSERT … VALUES of nothing but constants and parameters: its cells go straight into columns, without a query. So do
//! the constants of an UPDATE's SET list.
//!
//! Before ON CONFLICT or RETURNING it reads a list of literals, so that the binder needs only the first rows. The planner makes
//! columns of all other lists of constants, once they are bound (`planner`'s `constant_rows`).
//!
//! What it takes must come out as the query would bring it; whatever is in doubt it leaves to the query, above all every
//! number that does not fit its column, so that errors are worded in one place.
//!
//! Taken: quoted literals, NULL, DEFAULT, numbers for columns of numbers (and whole ones for text), booleans for
//! booleans, `now()` for timestamps, parameters; each of these also behind a cast to the column's own type.

use crate::target::Target;
use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::SchemaRef;
use binder::{builtin_type, column_positions};
use catalog::search_path::may_hide_builtin;
use catalog::{CatalogState, Relation};
use datafusion::scalar::ScalarValue;
use ddl::Caller;
use definitions::{ColumnDef, ColumnSource, TableDef};
use functions::error::to_error;
use functions::scalar_value::{append_scalar, parse_scalar};
use proto::{Error, Result};
use semantics::casts::assigned;
use std::sync::Arc;
use syntax::ast::{
    self, CastForm, Const, Expr, InsertStmt, OverridingKind, QualifiedName, SelectClause, SelectStmt, Statement,
    TypeName,
};
use tree::{Coercion, Constant, ExprKind};
use types::numeric::Numeric;
use types::{ColumnBuilder, DecimalLimits, PgType, TimeContext, parse_decimal, parse_float4, parse_float8};

/// The functions that give the time of the transaction.
const NOW_FUNCTIONS: [&str; 2] = ["now", "transaction_timestamp"];

/// The binder gets so many rows of a statement with clauses. A single row would be bound as a select list.
const BOUND_ROWS: usize = 2;

/// How the rows of one statement become rows of its table.
pub struct Constants {
    /// Of the table, as the statement spells it.
    pub name: (Option<String>, String),
    params: Vec<PgType>,
    columns: Vec<ColumnInput>,
    /// Columns in the order in which their values are read: the statement's, then the table's.
    order: Vec<usize>,
}

/// Where a column of the table gets its values from.
struct ColumnInput {
    /// In the statement's rows; `None` when it does not name the column.
    position: Option<usize>,
    /// What DEFAULT means.
    default: Cell<'static>,
}

/// What one place in VALUES says, as far as it can be said before the parameters are known.
enum Cell<'a> {
    Null,
    Default,
    /// To be read as a value of the column's type.
    Text(&'a str),
    /// Of the column's type.
    Value(ScalarValue),
    Now,
    /// From 0.
    Param(usize),
}

impl Constants {
    /// `None`: it is left to the binder, which also words all mistakes. `declared` are the client's types of the parameters.
    pub fn of(
        caller: Caller<'_>,
        catalog: &CatalogState,
        insert: &InsertStmt,
        declared: &[Option<PgType>],
    ) -> Option<(Target, Constants)> {
        let is_plain = (!has_clauses(insert) || rows_count(insert) > BOUND_ROWS)
            && insert.columns.iter().all(|column| column.name.0.len() == 1 && column.subscripts.is_empty());
        let name = Some(&insert.relation.name)
            .filter(|name| is_plain && name.0.len() <= 2)
            .map(QualifiedName::schema_and_name)?;
        let Some(Relation::Table(table)) = caller.find(catalog, &name) else { return None };
        let path = caller.search_path();
        if NOW_FUNCTIONS.iter().any(|function| may_hide_builtin(catalog, caller.database, &path, function)) {
            return None;
        }
        let all = table.columns.iter().map(|column| column.name.as_str()).collect::<Vec<_>>();
        let named = insert.columns.iter().map(|column| column.name.last().folded()).collect::<Vec<_>>();
        let mut given = column_positions(&table.name, &all, &named).ok()?;
        let width = rows(insert)?.next()?.len();
        let fits = (named.len()..=given.len()).contains(&width) && rows(insert)?.all(|row| row.len() == width);
        if !fits || table.query.is_some() || insert.overriding == Some(OverridingKind::User) {
            return None;
        }
        given.truncate(width);
        let mut params = declared.to_vec();
        let source = |(place, column)| source(column, given.iter().position(|at| *at == place), insert, &mut params);
        let columns = table.columns.iter().enumerate().map(source).collect::<Option<Vec<_>>>()?;
        let mut order = (0..columns.len()).collect::<Vec<_>>();
        order.sort_by_key(|place| columns[*place].position.unwrap_or(usize::MAX));
        let target = Target::inserting(Arc::clone(table), given.iter().map(|at| &table.columns[*at]));
        let constants = Constants { name, params: params.into_iter().collect::<Option<_>>()?, columns, order };
        if has_clauses(insert) {
            // A statement with parameters is bound only once anyway, and the binder knows where a bad literal stands.
            constants.params.is_empty().then_some(())?;
            let mut read = Rows::new(table, caller.variables.times(caller.now_us).ok()?, rows_count(insert));
            constants.append(insert, table, &[], &mut read).ok()?;
        }
        Some((target, constants))
    }

    pub fn params(&self) -> &[PgType] {
        &self.params
    }

    /// Adds the statement's rows. `params` has a value for each of [`Constants::params`].
    ///
    /// # Errors
    /// Of the first value that does not fit its column.
    pub fn append(&self, insert: &InsertStmt, table: &TableDef, params: &[ScalarValue], into: &mut Rows) -> Result<()> {
        let rows = rows(insert).ok_or_else(|| Error::internal("an INSERT of constants has other rows than before"))?;
        for row in rows {
            for &place in &self.order {
                let (source, column) = (&self.columns[place], &table.columns[place]);
                let expr = source.position.map_or(Some(Cell::Default), |position| cell(&row[position], &column.ty));
                let value = expr.ok_or_else(|| Error::internal("a constant that was none before"))?;
                let value = if matches!(value, Cell::Default) { &source.default } else { &value };
                append(&mut into.columns[place], &column.ty, value, params, &into.context)?;
            }
        }
        Ok(())
    }
}

/// Whether anything follows the rows.
pub fn has_clauses(insert: &InsertStmt) -> bool {
    insert.on_conflict.is_some() || !insert.returning.is_empty()
}

/// What the binder needs of a statement with clauses whose rows are [`Constants`].
pub fn shortened(insert: &InsertStmt) -> Statement {
    let InsertStmt { with, relation, columns, overriding, source, on_conflict, returning, location } = insert;
    let first = rows(insert).into_iter().flatten().take(BOUND_ROWS).map(<[Expr]>::to_vec).collect();
    Statement::Insert(Box::new(InsertStmt {
        with: with.clone(),
        relation: relation.clone(),
        columns: columns.clone(),
        overriding: *overriding,
        source: source.as_ref().map(|all| Box::new(SelectStmt::new(SelectClause::Values(first), all.location))),
        on_conflict: on_conflict.clone(),
        returning: returning.clone(),
        location: *location,
    }))
}

/// How many rows the statement has, before they are looked at.
pub fn rows_count(insert: &InsertStmt) -> usize {
    rows(insert).map_or(0, |rows| rows.len())
}

/// The rows of VALUES; `DEFAULT VALUES` is one without cells. `None` when the source is anything else.
fn rows(insert: &InsertStmt) -> Option<impl ExactSizeIterator<Item = &[Expr]>> {
    const NO_CELLS: &[Expr] = &[];
    let values = match insert.source.as_deref() {
        None => None,
        Some(query) => Some(query.bare_values()?),
    };
    let count = values.map_or(1, <[_]>::len);
    Some((0..count).map(move |n| values.map_or(NO_CELLS, |rows| &rows[n])))
}

/// A parameter without a type gets that of the column.
fn source(
    column: &ColumnDef,
    position: Option<usize>,
    insert: &InsertStmt,
    params: &mut Vec<Option<PgType>>,
) -> Option<ColumnInput> {
    if !is_taken(&column.ty) {
        return None;
    }
    let takes_values = match column.source {
        ColumnSource::Given | ColumnSource::Identity { always: false } => true,
        ColumnSource::Identity { always: true } => insert.overriding.is_some(),
        ColumnSource::Computed(_) => false,
    };
    let mut uses_default = position.is_none();
    if let Some(position) = position {
        for row in rows(insert)? {
            match cell(row.get(position)?, &column.ty)? {
                Cell::Default => uses_default = true,
                _ if !takes_values => return None,
                Cell::Param(number) => {
                    params.resize(params.len().max(number + 1), None);
                    takes_param(&column.ty, params[number].get_or_insert_with(|| column.ty.clone())).then_some(())?;
                }
                _ => {}
            }
        }
    }
    let default = match &column.default {
        Some(default) if uses_default => default_cell(default.expr().ok()?, &column.ty)?,
        _ => Cell::Null,
    };
    Some(ColumnInput { position, default })
}

fn default_cell(default: &tree::Expr, ty: &PgType) -> Option<Cell<'static>> {
    let inner = without_assignment(default);
    let is_now = matches!(&inner.kind, ExprKind::Call(call) if call.function.implementation == "now");
    if is_now && matches!(ty.unlimited(), PgType::Timestamptz | PgType::Timestamp) {
        return Some(Cell::Now);
    }
    // A date becomes a time in the zone of each session.
    if !is_value(default) || (matches!(ty.unlimited(), PgType::Timestamptz) && !inner.ty.same_as(ty)) {
        return None;
    }
    let value = ScalarValue::try_from_array(&value(default, ty, &[], &TimeContext::UTC).ok()?, 0).ok()?;
    Some(if value.is_null() { Cell::Null } else { Cell::Value(value) })
}

/// Types whose text is read the same way wherever it stands.
fn is_taken(ty: &PgType) -> bool {
    match ty.unlimited() {
        PgType::Array(element) => is_taken(element),
        ty if ty.is_wide() || ty.is_object() => false,
        PgType::Bool | PgType::Bytea => true,
        ty if ty.has_own_text() || ty.canonical_bytes().is_some() => true,
        PgType::Date | PgType::Time | PgType::Timestamp | PgType::Timestamptz | PgType::Interval => true,
        ty => is_number(ty) || is_string(ty),
    }
}

fn is_number(ty: &PgType) -> bool {
    ty.is_integer() || matches!(ty, PgType::Float4 | PgType::Float8 | PgType::Numeric(_))
}

fn is_string(ty: &PgType) -> bool {
    matches!(ty, PgType::Text | PgType::Varchar(_) | PgType::Bpchar(_))
}

/// Whether a parameter's value can be brought to the column without a query.
fn takes_param(column: &PgType, param: &PgType) -> bool {
    let column = column.unlimited();
    let is_float = |ty: &PgType| matches!(ty, PgType::Float4 | PgType::Float8);
    match (param, column) {
        (param, column) if param == column => true,
        (PgType::Text | PgType::Varchar(_), column) => is_string(column),
        (param, column) if param.is_integer() => is_number(column),
        (param, column) if is_float(param) => is_number(column),
        (PgType::Timestamp | PgType::Date, PgType::Timestamp | PgType::Timestamptz) => true,
        _ => false,
    }
}

/// What stands in a place of a column of this type; `None` when only a query can tell.
fn cell<'a>(expr: &'a Expr, ty: &PgType) -> Option<Cell<'a>> {
    match &expr.kind {
        ast::ExprKind::Const(Const::Null) => Some(Cell::Null),
        ast::ExprKind::Const(Const::Boolean(value)) if *ty == PgType::Bool => Some(Cell::Value((*value).into())),
        ast::ExprKind::Const(Const::Number(digits)) => number(digits, ty),
        ast::ExprKind::Const(Const::String(text)) => Some(Cell::Text(text)),
        ast::ExprKind::ParamRef(number) => usize::from(u16::try_from(*number).ok()?).checked_sub(1).map(Cell::Param),
        ast::ExprKind::TypeCast { arg, type_name, form: CastForm::Cast | CastForm::Literal } => {
            let is_plain = matches!(arg.kind, ast::ExprKind::Const(_) | ast::ExprKind::ParamRef(_));
            if is_plain && is_own_type(type_name, ty) { cell(arg, ty) } else { None }
        }
        ast::ExprKind::SetToDefault => Some(Cell::Default),
        _ => (matches!(ty.unlimited(), PgType::Timestamptz | PgType::Timestamp) && is_now(expr)).then_some(Cell::Now),
    }
}

/// A cast to another type may change the value on its way, and one to `varchar(n)` cuts it.
fn is_own_type(ast: &TypeName, ty: &PgType) -> bool {
    let has_length = !ast.modifiers.is_empty() && !matches!(ty, PgType::Numeric(_));
    !has_length
        && !matches!(ty, PgType::Varchar(_) | PgType::Bpchar(_) | PgType::Bit(_))
        && builtin_type(ast).is_ok_and(|of| of == *ty)
}

fn is_now(expr: &Expr) -> bool {
    match &expr.kind {
        ast::ExprKind::SqlValueFunction(name) => name == "current_timestamp",
        ast::ExprKind::FuncCall(call) if call.args.is_empty() && !call.has_star && !call.has_clauses() => {
            call.name.unqualified().is_some_and(|name| NOW_FUNCTIONS.contains(&name))
        }
        _ => false,
    }
}

/// A number that fits the column as it stands. A fraction for an integer is left to the query, which rounds it.
fn number<'a>(signed: &'a str, ty: &PgType) -> Option<Cell<'a>> {
    let (digits, is_negative) = signed.strip_prefix('-').map_or((signed, false), |digits| (digits, true));
    let is_whole = digits.bytes().all(|byte| byte.is_ascii_digit());
    if !digits.bytes().all(|byte| byte.is_ascii_digit() || b".eE+-".contains(&byte)) {
        return None;
    }
    if matches!(ty, PgType::Text | PgType::Varchar(_) | PgType::Bpchar(_)) {
        let is_shortest = is_whole && digits.parse::<i64>().is_ok() && (digits == "0" || !digits.starts_with('0'));
        return (is_shortest && !is_negative).then_some(Cell::Text(digits));
    }
    let value = match ty {
        PgType::Int2 if is_whole => ScalarValue::from(signed.parse::<i16>().ok()?),
        PgType::Int4 if is_whole => ScalarValue::from(signed.parse::<i32>().ok()?),
        PgType::Int8 if is_whole => ScalarValue::from(signed.parse::<i64>().ok()?),
        // The literal is a numeric, which has no negative zero.
        PgType::Float4 => ScalarValue::from(parse_float4(signed).ok()? + 0.0),
        PgType::Float8 => ScalarValue::from(parse_float8(signed).ok()? + 0.0),
        PgType::Numeric(None) => {
            let mut key = Vec::new();
            Numeric::parse(signed).ok()?.write_key(&mut key);
            ScalarValue::BinaryView(Some(key))
        }
        PgType::Numeric(Some((precision, scale))) if !ty.is_wide() => {
            let (precision, scale) = (*precision as u8, *scale as i8);
            let limits = DecimalLimits { precision, scale };
            ScalarValue::Decimal128(Some(parse_decimal(signed, limits).ok()?), precision, scale)
        }
        _ => return None,
    };
    Some(Cell::Value(value))
}

/// Rows of one table while they come in.
pub struct Rows {
    context: TimeContext,
    columns: Vec<ColumnBuilder>,
}

impl Rows {
    /// Room is made for `capacity` rows.
    pub fn new(table: &TableDef, context: TimeContext, capacity: usize) -> Rows {
        let builder = |column: &ColumnDef| ColumnBuilder::new(&column.ty, context, capacity);
        Rows { context, columns: table.columns.iter().map(builder).collect() }
    }

    /// The schema is that of `RowCoercion`.
    pub fn finish(mut self, schema: SchemaRef) -> Result<RecordBatch> {
        crate::assign::table_rows(schema, self.columns.iter_mut().map(|column| column.finish()).collect())
    }
}

fn append(
    builder: &mut ColumnBuilder,
    ty: &PgType,
    cell: &Cell<'_>,
    params: &[ScalarValue],
    context: &TimeContext,
) -> Result<()> {
    match cell {
        Cell::Null | Cell::Default => builder.append_null(),
        Cell::Text(text) => builder.append_text(text.as_bytes())?,
        Cell::Value(value) => append_scalar(builder, value)?,
        Cell::Now if *ty.unlimited() == PgType::Timestamp => {
            let local = context.zone.to_local(context.now_us).ok_or_else(|| Error::internal("now is out of range"))?;
            append_scalar(builder, &ScalarValue::TimestampMicrosecond(Some(local), None))?;
        }
        Cell::Now => {
            append_scalar(builder, &ScalarValue::TimestampMicrosecond(Some(context.now_us), Some("UTC".into())))?;
        }
        Cell::Param(number) => {
            let value = params.get(*number).ok_or_else(|| Error::internal("a parameter without a value"))?;
            match value.data_type() == ty.arrow() {
                true => append_scalar(builder, value)?,
                false => append_scalar(builder, &assigned(value, ty, context)?)?,
            }
        }
    }
    Ok(())
}

fn without_assignment(expr: &tree::Expr) -> &tree::Expr {
    match &expr.kind {
        ExprKind::Cast(inner, Coercion::Assignment | Coercion::Implicit) => inner,
        _ => expr,
    }
}

/// Whether it is a constant or a parameter that [`value`] can bring to the expression's type.
pub fn is_value(expr: &tree::Expr) -> bool {
    let inner = without_assignment(expr);
    let is_numeric = matches!(inner.ty, PgType::Numeric(_)) && !inner.ty.is_wide() && is_number(&expr.ty);
    let fits = inner.ty == expr.ty || is_numeric || takes_param(&expr.ty, &inner.ty);
    matches!(inner.kind, ExprKind::Constant(_) | ExprKind::Parameter(_)) && is_taken(&expr.ty) && fits
}

/// What [`is_value`] accepts, as a column of one row.
///
/// # Errors
/// Of a value that does not fit.
pub fn value(expr: &tree::Expr, ty: &PgType, params: &[ScalarValue], context: &TimeContext) -> Result<ArrayRef> {
    let inner = without_assignment(expr);
    let given = match &inner.kind {
        ExprKind::Constant(Constant::Null) => ScalarValue::try_from(ty.arrow()).map_err(to_error)?,
        ExprKind::Constant(Constant::Bool(value)) => ScalarValue::from(*value),
        ExprKind::Constant(Constant::Integer(value)) => ScalarValue::from(*value),
        ExprKind::Constant(Constant::Text(text)) => parse_scalar(&inner.ty, text, &TimeContext::UTC)?,
        ExprKind::Parameter(at) if *at < params.len() => params[*at].clone(),
        _ => return Err(Error::internal("a constant that was none before")),
    };
    let mut builder = ColumnBuilder::new(ty, *context, 1);
    append(&mut builder, ty, &Cell::Param(0), &[given], context)?;
    Ok(builder.finish())
}
