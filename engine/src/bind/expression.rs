//! Names in an expression: each column gets the relation it belongs to, a relation's name by itself is its row, and
//! sub-queries see what is around them.

use super::Binder;
use super::documents::{ROW_OR_VALUE, document, document_of_query, documents};
use super::from::{binary, row_there};
use super::scope::{Around, Column, Scope, Source, folded, read, relation_name};
use crate::semantics::rewrite;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{
    AccessExpr, BinaryOperator, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
    ObjectName, Query, Value, VisitorMut,
};
use std::ops::ControlFlow;
use syntax::walk;

impl Binder<'_> {
    /// `around.outer` is what the expression itself stands over.
    pub(super) fn expression(&self, expr: &mut Expr, around: &Around) -> Result<()> {
        match walk::visit_mut(expr, &mut Names { binder: self, around, query_depth: 0 }) {
            ControlFlow::Continue(()) => Ok(()),
            ControlFlow::Break(error) => Err(error),
        }
    }
}

/// A row by its parts.
pub(super) struct Row {
    /// NULL where an outer join found none.
    pub there: Expr,
    pub fields: Vec<(String, Expr)>,
}

/// `t`, `(1, 2)` or `ROW(1, 2)`; `None` for anything else.
pub(super) fn row(expr: &Expr, scope: &Scope) -> Result<Option<Row>> {
    let there = || Expr::value(Value::Boolean(true));
    let unnamed = |fields: Vec<Expr>| {
        let names = (1..).map(|number| format!("f{number}"));
        Some(Row { there: there(), fields: names.zip(fields).collect() })
    };
    Ok(match expr {
        Expr::Tuple(fields) => unnamed(fields.clone()),
        Expr::Function(Function { name, args: FunctionArguments::List(list), over: None, .. })
            if relation_name(name).is_some_and(|(_, name)| name == "row") =>
        {
            let fields = list.args.iter().map(|arg| fields_of(arg, scope)).collect::<Option<Vec<_>>>();
            fields.and_then(|fields| unnamed(fields.concat()))
        }
        Expr::Nested(inner) => return row(inner, scope),
        Expr::QualifiedWildcard(name, _) => source_named(name, scope).and_then(|source| row_of_source(source, scope)),
        Expr::Identifier(name) if scope.column(&folded(name))?.is_none() => {
            scope.source(None, &folded(name)).and_then(|source| row_of_source(source, scope))
        }
        _ => None,
    })
}

/// What an argument of `ROW` stands for: `t.*` for all columns.
fn fields_of(arg: &FunctionArg, scope: &Scope) -> Option<Vec<Expr>> {
    match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(vec![value.clone()]),
        FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) => columns_of(source_named(name, scope)?),
        _ => None,
    }
}

pub(super) fn source_named<'s>(name: &ObjectName, scope: &'s Scope) -> Option<&'s Source> {
    relation_name(name).and_then(|(schema, name)| scope.source(schema.as_deref(), &name))
}

pub(super) fn row_of_source(source: &Source, scope: &Scope) -> Option<Row> {
    let columns = source.columns.as_ref().filter(|_| !source.is_value)?;
    let alone = scope.from.sources.len() == 1;
    let there = if alone { Expr::value(Value::Boolean(true)) } else { row_there(source) };
    let name = |at: usize, column: &Column| match &source.row_names {
        Some(names) => names[at].clone(),
        None => column.name.clone(),
    };
    let fields = columns
        .iter()
        .enumerate()
        .filter(|(_, column)| is_of_row(column))
        .map(|(at, column)| (name(at, column), read(source, column)));
    Some(Row { there, fields: fields.collect() })
}

/// A row as a value of its own: `SELECT t FROM t`, `SELECT ROW(1, 2)`. `None` for anything else.
pub(super) fn row_value(expr: &Expr, scope: &Scope) -> Result<Option<Expr>> {
    Ok(row(expr, scope)?.map(row_as_text))
}

fn row_as_text(row: Row) -> Expr {
    let fields = row.fields.into_iter().map(|(_, value)| value);
    rewrite::call("row_text", std::iter::once(row.there).chain(fields).collect())
}

struct Names<'b, 'a> {
    binder: &'b Binder<'b>,
    around: &'b Around<'a>,
    /// Queries in the expression are bound as a whole; what the walk finds in them is done.
    query_depth: usize,
}

impl VisitorMut for Names<'_, '_> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.query_depth += 1;
        match self.query_depth {
            1 => done(self.binder.query(query, self.around).map(|_| ())),
            _ => ControlFlow::Continue(()),
        }
    }

    fn post_visit_query(&mut self, _query: &mut Query) -> ControlFlow<Error> {
        self.query_depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        match (self.query_depth, self.around.outer) {
            (0, Some(scope)) => done(rows(expr, scope)),
            _ => ControlFlow::Continue(()),
        }
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        match (self.query_depth, self.around.outer) {
            (0, Some(scope)) => {
                document_of_query(expr);
                done(column(expr, scope))
            }
            _ => ControlFlow::Continue(()),
        }
    }
}

fn done(result: Result<()>) -> ControlFlow<Error> {
    match result {
        Ok(()) => ControlFlow::Continue(()),
        Err(error) => ControlFlow::Break(error),
    }
}

/// Relations that stand for their rows, before their names are looked at.
fn rows(expr: &mut Expr, scope: &Scope) -> Result<()> {
    match expr {
        // `(t).x`, `t.x[1]` and `s.t.x[1]`: what leads up to the column is its name.
        Expr::CompoundFieldAccess { root, access_chain } => {
            // `(ROW(1, 2)).f2`
            if let (Expr::Nested(inner), [AccessExpr::Dot(Expr::Identifier(field))]) = (&**root, &access_chain[..])
                && matches!(**inner, Expr::Function(_) | Expr::Tuple(_))
                && let Some(row) = row(inner, scope)?
            {
                let (name, mut fields) = (folded(field), row.fields.into_iter());
                let text = format!("could not identify column \"{name}\" in record data type");
                let found = fields.find(|(other, _)| *other == name);
                *expr = Expr::Nested(Box::new(found.ok_or_else(|| Error::new(SqlState::UNDEFINED_COLUMN, text))?.1));
                return Ok(());
            }
            let mut parts = match root.as_ref() {
                Expr::Identifier(relation) => vec![relation.clone()],
                Expr::Nested(row) => match row.as_ref() {
                    Expr::Identifier(relation) => vec![relation.clone()],
                    _ => return Ok(()),
                },
                _ => return Ok(()),
            };
            parts.extend(access_chain.iter().map_while(|access| match access {
                AccessExpr::Dot(Expr::Identifier(part)) => Some(part.clone()),
                _ => None,
            }));
            access_chain.drain(..parts.len() - 1);
            if parts.len() > 1 {
                **root = Expr::CompoundIdentifier(parts);
            }
            if access_chain.is_empty() {
                *expr = std::mem::replace(root.as_mut(), Expr::value(Value::Null));
            }
        }
        Expr::IsNull(value) | Expr::IsNotNull(value) => {
            let Some(columns) = row_of(value, scope)? else { return Ok(()) };
            let null = matches!(expr, Expr::IsNull(_));
            let test = |column: Expr| match null {
                true => Expr::IsNull(Box::new(column)),
                false => Expr::IsNotNull(Box::new(column)),
            };
            let all = columns.into_iter().map(test).reduce(|a, b| binary(a, BinaryOperator::And, b));
            *expr = Expr::Nested(Box::new(all.unwrap_or_else(|| Expr::value(Value::Boolean(true)))));
        }
        // Between rows of relations two NULLs are equal.
        Expr::BinaryOp { left, op: op @ (BinaryOperator::Eq | BinaryOperator::NotEq), right } => {
            if let (Some(left), Some(right)) = (row_of(left, scope)?, row_of(right, scope)?) {
                let compared = if *op == BinaryOperator::Eq { Expr::IsNotDistinctFrom } else { Expr::IsDistinctFrom };
                *expr = compared(Box::new(Expr::Tuple(left)), Box::new(Expr::Tuple(right)));
            }
        }
        // The text of a row is its own; a cast would see one value for each column.
        Expr::Cast { expr: value, data_type: DataType::Text | DataType::Varchar(_), .. } => {
            if let Some(text) = row_value(value, scope)? {
                **value =
                    rewrite::call("typed_text", vec![text, Expr::value(Value::SingleQuotedString("text".to_owned()))]);
            }
        }
        Expr::Function(call) if relation_name(&call.name).is_some_and(|(_, name)| name == ROW_OR_VALUE) => {
            let FunctionArguments::List(list) = &call.args else { return Ok(()) };
            let [
                FunctionArg::Unnamed(FunctionArgExpr::Expr(value)),
                FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(alone))),
            ] = &list.args[..]
            else {
                return Ok(());
            };
            *expr = match row(value, scope)? {
                None => value.clone(),
                Some(row) if alone.value == Value::Boolean(true) => document(row),
                Some(_) => return Err(Error::unsupported("JSON of a row out of CASE or COALESCE")),
            };
        }
        Expr::Function(call) => {
            documents(call, scope)?;
            self::call(call, scope)?;
        }
        _ => {}
    }
    Ok(())
}

fn call(call: &mut Function, scope: &Scope) -> Result<()> {
    let function = relation_name(&call.name).map(|(_, name)| name).unwrap_or_default();
    let counts = function == "count";
    // A row as a text is equal to others where they are the same, and in no order.
    let compares = matches!(function.as_str(), "greatest" | "least" | "max" | "min" | "nullif");
    let FunctionArguments::List(list) = &mut call.args else { return Ok(()) };
    if function == "row"
        && let Some(fields) = list.args.iter().map(|arg| fields_of(arg, scope)).collect::<Option<Vec<_>>>()
    {
        list.args =
            fields.concat().into_iter().map(|field| FunctionArg::Unnamed(FunctionArgExpr::Expr(field))).collect();
    }
    for arg in &mut list.args {
        // The name of an argument is no column.
        if let FunctionArg::ExprNamed { name: Expr::Identifier(name), arg: value, operator } = arg {
            *arg = FunctionArg::Named { name: name.clone(), arg: value.clone(), operator: operator.clone() };
        }
        let FunctionArg::Unnamed(value) = arg else { continue };
        if let FunctionArgExpr::Expr(tuple @ Expr::Tuple(_)) = value
            && !counts
            && !compares
            && let Some(row) = row_value(tuple, scope)?
        {
            *tuple = row;
            continue;
        }
        let relation = match &*value {
            FunctionArgExpr::QualifiedWildcard(name) => relation_name(name),
            FunctionArgExpr::Expr(Expr::Identifier(name)) if scope.column(&folded(name))?.is_none() => {
                Some((None, folded(name)))
            }
            _ => None,
        };
        let Some((schema, name)) = relation else { continue };
        let Some(source) = scope.source(schema.as_deref(), &name) else { continue };
        match row_of_source(source, scope) {
            Some(_) if counts => *value = FunctionArgExpr::Expr(row_there(source)),
            Some(row) if !compares => *value = FunctionArgExpr::Expr(row_as_text(row)),
            _ if matches!(value, FunctionArgExpr::QualifiedWildcard(_)) => {
                return Err(Error::unsupported("a row as an argument"));
            }
            _ => {}
        }
    }
    Ok(())
}

/// The columns of the relation whose name `expr` is, if it is no column's.
fn row_of(expr: &Expr, scope: &Scope) -> Result<Option<Vec<Expr>>> {
    let name = match expr {
        Expr::Identifier(name) => folded(name),
        Expr::Nested(inner) => return row_of(inner, scope),
        Expr::QualifiedWildcard(name, _) => return Ok(source_named(name, scope).and_then(columns_of)),
        _ => return Ok(None),
    };
    if scope.column(&name)?.is_some() {
        return Ok(None);
    }
    Ok(scope.source(None, &name).filter(|source| !source.is_value).and_then(columns_of))
}

/// The column that the name of a function's values means.
fn value_of(name: &str, scope: &Scope) -> Option<Expr> {
    let source = scope.source(None, name).filter(|source| source.is_value)?;
    source.columns.as_ref()?.first().map(|column| read(source, column))
}

fn columns_of(source: &Source) -> Option<Vec<Expr>> {
    Some(
        source.columns.as_ref()?.iter().filter(|column| is_of_row(column)).map(|column| read(source, column)).collect(),
    )
}

/// Not the address that a row has while it is written.
fn is_of_row(column: &Column) -> bool {
    !column.name.starts_with('\0')
}

/// A name becomes the column it means. What nobody here knows is left to the planner, which says so.
fn column(expr: &mut Expr, scope: &Scope) -> Result<()> {
    let found = match &*expr {
        Expr::Identifier(name) if is_name(name) => match scope.column(&folded(name))? {
            Some(found) => Some(found),
            None => match value_of(&folded(name), scope) {
                Some(value) => Some(value),
                None => row_of(expr, scope)?.map(Expr::Tuple),
            },
        },
        Expr::QualifiedWildcard(..) => row_of(expr, scope)?.map(Expr::Tuple),
        Expr::CompoundIdentifier(parts) => {
            let (schema, relation, column) = match parts.as_slice() {
                [relation, column] => (None, relation, column),
                [schema, relation, column] => (Some(folded(schema)), relation, column),
                _ => return Ok(()),
            };
            let (relation, name) = (folded(relation), folded(column));
            let Some(source) = scope.source(schema.as_deref(), &relation) else { return Ok(()) };
            let Some(columns) = &source.columns else { return Ok(()) };
            match columns.iter().find(|column| column.name == name) {
                Some(column) => Some(read(source, column)),
                // The planner does not know the relation by this name.
                None if source.actual != relation => {
                    let message = format!("column {relation}.{name} does not exist");
                    return Err(Error::new(SqlState::UNDEFINED_COLUMN, message));
                }
                None => None,
            }
        }
        _ => None,
    };
    if let Some(found) = found {
        *expr = found;
    }
    Ok(())
}

/// Words that stand for values look like columns to the parser.
fn is_name(ident: &Ident) -> bool {
    ident.quote_style.is_some() || !ident.value.eq_ignore_ascii_case("current_schema")
}
