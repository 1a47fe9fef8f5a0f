//! Functions that return rows. Each has a form that returns a list; in a select list it is the `unnest` of that, and in FROM a
//! sub-select of it, as any other function is there. `generate_series` of values that no other relation has is a relation
//! of its own (`semantics::relations`).

use super::arguments;
use super::syntax::{cast, function, take, text, unqualify};
use crate::functions::arrays::FLATTEN;
use crate::functions::identity::IDENTITY;
use crate::functions::{json_path, json_rows};
use proto::{Error, SqlState};
use sqlparser::ast::{
    AccessExpr, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName,
    ObjectNamePart, Query, Select, SelectItem, SetExpr, TableAlias, TableAliasColumnDef, TableFactor,
    TableFunctionArgs, Value, ValueWithSpan,
};
use std::ops::ControlFlow;
use syntax::walk::{visit_expressions, visit_expressions_mut};

/// A function over a document, with its columns: their names, and the function that makes each one's list. A column without a
/// name is called as the function or its alias.
const OF_DOCUMENTS: &[(&str, &[(&str, &str)])] = &[
    ("array_elements", &[("value", json_rows::ELEMENTS)]),
    ("array_elements_text", &[("value", json_rows::ELEMENT_TEXTS)]),
    ("each", &[("key", json_rows::NAMES), ("value", json_rows::VALUES)]),
    ("each_text", &[("key", json_rows::NAMES), ("value", json_rows::VALUE_TEXTS)]),
    ("object_keys", &[("", json_rows::NAMES)]),
];

fn plain_name(name: &ObjectName) -> Option<String> {
    Some(name.0.last()?.as_ident()?.value.to_ascii_lowercase())
}

fn positional(args: &[FunctionArg]) -> Vec<Expr> {
    let exprs = args.iter().filter_map(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr.clone()),
        _ => None,
    });
    exprs.collect()
}

/// The function that returns as a list what this one returns as rows.
fn list_form(name: &str) -> Option<&'static str> {
    match name {
        "generate_series" => Some("generate_series_list"),
        "regexp_matches" => Some(MATCHES),
        "regexp_split_to_table" => Some("regexp_split_to_array"),
        "string_to_table" => Some("string_to_array"),
        _ => None,
    }
}

/// `json` or `jsonb`, and the columns.
fn of_documents(name: &str) -> Option<(DataType, &'static [(&'static str, &'static str)])> {
    let (prefix, rest) = name.split_once('_')?;
    let ty = match prefix {
        "json" => DataType::JSON,
        "jsonb" => DataType::JSONB,
        _ => return None,
    };
    OF_DOCUMENTS.iter().find(|row| row.0 == rest).map(|row| (ty, row.1))
}

/// The columns of `name(args)`, each with its name.
fn columns(name: &str, args: &[FunctionArg]) -> Option<Vec<(&'static str, Expr)>> {
    if matches!(name, "jsonb_path_query" | "jsonb_path_query_tz") {
        let mut args = args.to_vec();
        arguments::of_json_path(&mut args);
        let rows = function("unnest", vec![function(json_path::FOUND, positional(&args))]);
        return Some(vec![("", cast(rows, DataType::JSONB))]);
    }
    let args = positional(args);
    if let Some(list) = list_form(name) {
        return Some(vec![("", function("unnest", vec![function(list, args)]))]);
    }
    if let Some(columns) = crate::hyperfunctions::row_columns(name) {
        let rows =
            |(column, list): (&'static str, String)| (column, function("unnest", vec![function(&list, args.clone())]));
        return Some(columns.into_iter().map(rows).collect());
    }
    let (ty, columns) = of_documents(name)?;
    let column = |(column, list): &(&'static str, &str)| {
        let list_args = args.iter().cloned().chain([text(name)]).collect();
        let rows = function("unnest", vec![function(list, list_args)]);
        let is_document = matches!(*list, json_rows::ELEMENTS | json_rows::VALUES);
        (*column, if is_document { cast(rows, ty.clone()) } else { rows })
    };
    Some(columns.iter().map(column).collect())
}

/// In a select list, at the top of an item or among operators.
pub fn select(select: &mut Select) {
    for item in &mut select.projection {
        if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
            in_item(expr);
        }
    }
}

fn in_item(expr: &mut Expr) {
    match expr {
        Expr::Function(call) if call.over.is_none() => {
            let FunctionArguments::List(list) = &call.args else { return };
            let Some(mut columns) = plain_name(&call.name).and_then(|name| columns(&name, &list.args)) else { return };
            *expr = match columns.len() {
                1 => columns.remove(0).1,
                _ => {
                    let values = columns.into_iter().map(|(_, value)| value);
                    function("row_text", std::iter::once(Expr::value(Value::Boolean(true))).chain(values).collect())
                }
            };
        }
        // `(json_each(j)).key`
        Expr::CompoundFieldAccess { root, access_chain } => {
            if let (Expr::Nested(row), [AccessExpr::Dot(Expr::Identifier(field))]) = (&**root, &access_chain[..])
                && let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = &**row
                && let Some(columns) = plain_name(name).and_then(|name| columns(&name, &list.args))
                && let Some((_, value)) = columns.into_iter().find(|(name, _)| field.value.eq_ignore_ascii_case(name))
            {
                *expr = value;
            }
        }
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } | Expr::UnaryOp { expr: inner, .. } => in_item(inner),
        Expr::BinaryOp { left, right, .. } => {
            in_item(left);
            in_item(right);
        }
        _ => {}
    }
}

/// Whether one of its functions returns rows.
pub fn returns_rows(expr: &Expr) -> bool {
    let found = visit_expressions(expr, |expr| match expr {
        Expr::Function(call) if call.over.is_none() => match plain_name(&call.name) {
            Some(name)
                if name == "unnest"
                    || list_form(&name).is_some()
                    || of_documents(&name).is_some()
                    || crate::hyperfunctions::row_columns(&name).is_some()
                    || name.starts_with("jsonb_path_query") && !name.contains("_array") && !name.contains("_first") =>
            {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        },
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Whether a relation is a function's values, each a row of one column.
pub fn returns_values(factor: &TableFactor) -> bool {
    match factor {
        TableFactor::Table { name, args: Some(_), with_ordinality: false, .. }
        | TableFactor::Function { name, with_ordinality: false, .. } => plain_name(name).is_some_and(|name| {
            !name.contains("_to_record")
                && crate::hyperfunctions::row_columns(&name).is_none_or(|columns| columns.len() == 1)
                && of_documents(&name).is_none_or(|(_, columns)| columns.len() == 1)
        }),
        TableFactor::UNNEST { array_exprs, with_ordinality: false, .. } => array_exprs.len() == 1,
        _ => false,
    }
}

/// In FROM.
///
/// # Errors
/// 42601 for a record without a list of its columns, 0A000 for a column with a length.
pub fn table_factor(factor: &mut TableFactor) -> Result<(), Error> {
    if let TableFactor::UNNEST { array_exprs, .. } = factor {
        array_exprs.iter_mut().for_each(flattened);
    }
    tell_apart(factor);
    numbered(factor)?;
    as_subquery(factor)?;
    name_column(factor);
    Ok(())
}

/// The list of what `regexp_matches` finds, whose rows are arrays themselves.
const MATCHES: &str = "regexp_matches_list";

/// `unnest` takes an array apart down to its elements, however many dimensions it has; the planner's takes one off.
pub fn flattened(array: &mut Expr) {
    if matches!(array, Expr::Function(call) if plain_name(&call.name).as_deref() == Some(MATCHES)) {
        return;
    }
    *array = function(FLATTEN, vec![take(array)]);
}

/// Columns of `unnest(a, b)` are found by their expressions, which may be equal.
fn tell_apart(factor: &mut TableFactor) {
    let TableFactor::UNNEST { array_exprs, .. } = factor else { return };
    for (place, array) in array_exprs.iter_mut().enumerate().skip(1) {
        *array = function(IDENTITY, vec![take(array), Expr::value(Value::Number(place.to_string(), false))]);
    }
}

/// Whether the arguments read columns, which are those of relations to the left.
fn reads_columns(args: &[Expr]) -> bool {
    let found = visit_expressions(args, |expr| match expr {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

pub(super) fn parsed(sql: &str) -> Result<Box<Query>, Error> {
    let parser = syntax::parser(sql);
    parser.and_then(|mut parser| parser.parse_query()).map_err(|error| Error::internal(error.to_string()))
}

/// An expression of our own, with parts of the statement in the places of `$1 …`.
pub(crate) fn template(sql: &str, parts: &[&Expr]) -> Result<Expr, Error> {
    let parser = syntax::parser(sql);
    let whole = parser.and_then(|mut parser| parser.parse_expr());
    let mut whole = whole.map_err(|error| Error::internal(error.to_string()))?;
    let _ = visit_expressions_mut(&mut whole, |expr| {
        if let Expr::Value(ValueWithSpan { value: Value::Placeholder(id), .. }) = expr
            && let Some(part) = id[1..].parse::<usize>().ok().and_then(|number| parts.get(number - 1))
        {
            *expr = match part {
                Expr::Value(_) => (*part).clone(),
                part => Expr::Nested(Box::new((*part).clone())),
            };
        }
        ControlFlow::<()>::Continue(())
    });
    Ok(whole)
}

/// `f(…) WITH ORDINALITY` is a sub-select that counts the rows as they come.
fn numbered(factor: &mut TableFactor) -> Result<(), Error> {
    let (name, args) = match &*factor {
        TableFactor::Table { name, args: Some(args), .. } => (plain_name(name), positional(&args.args)),
        TableFactor::Function { name, args, .. } => (plain_name(name), positional(args)),
        TableFactor::UNNEST { array_exprs, .. } => (None, array_exprs.clone()),
        _ => return Ok(()),
    };
    let (TableFactor::Table { with_ordinality, alias, .. }
    | TableFactor::Function { with_ordinality, alias, .. }
    | TableFactor::UNNEST { with_ordinality, alias, .. }) = factor
    else {
        return Ok(());
    };
    if !std::mem::take(with_ordinality) {
        return Ok(());
    }
    let mut alias = alias.take();
    let mut subquery = parsed("SELECT *, row_number() OVER () AS ordinality FROM numbered")?;
    if let SetExpr::Select(select) = subquery.body.as_mut() {
        // Without column names of its own, the alias names the first column too, unless the function names it.
        let named = name.as_deref().and_then(of_documents).is_some_and(|(_, columns)| !columns[0].0.is_empty());
        if let Some(alias) = &mut alias
            && alias.columns.is_empty()
            && !named
        {
            let names = [alias.name.clone(), Ident::new("ordinality")];
            alias.columns = names.map(|name| TableAliasColumnDef { name, data_type: None }).into();
        }
        select.from[0].relation = factor.clone();
    }
    *factor = TableFactor::Derived { lateral: reads_columns(&args), subquery, alias, sample: None };
    Ok(())
}

fn as_subquery(factor: &mut TableFactor) -> Result<(), Error> {
    let (function_name, args, alias) = match factor {
        TableFactor::Table { name, args: Some(args), alias, .. } => (&*name, &args.args, alias),
        TableFactor::Function { name, args, alias, .. } => (&*name, &*args, alias),
        _ => return Ok(()),
    };
    let lateral = reads_columns(&positional(args));
    let Some(name) = plain_name(function_name).filter(|name| name != "generate_series" || lateral) else {
        return Ok(());
    };
    let shown = match columns(&name, args) {
        Some(columns) => {
            // Without a name of its own, a column is called as the relation is.
            let relation = alias.as_ref().map_or_else(|| Ident::new(&name), |alias| alias.name.clone());
            let named = |(column, expr): (&str, Expr)| match column {
                "" => (relation.clone(), expr),
                column => (Ident::new(column), expr),
            };
            columns.into_iter().map(named).collect()
        }
        None => match record(&name, positional(args), alias)? {
            Some(columns) => columns,
            None => {
                let mut value = function(&name, Vec::new());
                if let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = &mut value {
                    name.clone_from(function_name);
                    list.args.clone_from(args);
                }
                let relation = alias.as_ref().map_or_else(|| Ident::new(&name), |alias| alias.name.clone());
                vec![(relation, value)]
            }
        },
    };
    let mut subquery = parsed("SELECT 1")?;
    if let SetExpr::Select(select) = subquery.body.as_mut() {
        let item = |(alias, expr)| SelectItem::ExprWithAlias { expr, alias };
        select.projection = shown.into_iter().map(item).collect();
        if name.ends_with("_to_recordset") {
            let elements = name.replace("_to_recordset", "_array_elements");
            select.from = match parsed("SELECT 1 FROM elements AS element (document)")?.body.as_mut() {
                SetExpr::Select(inner) => std::mem::take(&mut inner.from),
                _ => Vec::new(),
            };
            if let TableFactor::Table { name, args: own, .. } = &mut select.from[0].relation {
                *name = ObjectName(vec![ObjectNamePart::Identifier(Ident::new(elements))]);
                *own = Some(TableFunctionArgs { args: args.clone(), settings: None });
            }
        }
    }
    let own = || TableAlias { explicit: true, name: Ident::new(&name), columns: Vec::new(), at: None };
    let alias = Some(alias.take().unwrap_or_else(own));
    *factor = TableFactor::Derived { lateral, subquery, alias, sample: None };
    Ok(())
}

/// The columns that the alias of `json_to_record(…) AS x(a integer, b text)` lists, each a member of the document.
fn record(
    name: &str,
    mut args: Vec<Expr>,
    alias: &mut Option<TableAlias>,
) -> Result<Option<Vec<(Ident, Expr)>>, Error> {
    let set = match name {
        "json_to_record" | "jsonb_to_record" => false,
        "json_to_recordset" | "jsonb_to_recordset" => true,
        _ => return Ok(None),
    };
    let listed = alias.as_mut().map(|alias| std::mem::take(&mut alias.columns)).unwrap_or_default();
    if listed.is_empty() || args.len() != 1 {
        let message = "a column definition list is required for functions returning \"record\"";
        return Err(Error::new(SqlState::SYNTAX_ERROR, message));
    }
    let document = if set { Expr::Identifier(Ident::new("document")) } else { take(&mut args[0]) };
    let column = |column: TableAliasColumnDef| {
        let Some(ty) = column.data_type else {
            let message = "a column definition list is required for functions returning \"record\"";
            return Err(Error::new(SqlState::SYNTAX_ERROR, message));
        };
        let kind = match &ty {
            DataType::JSON | DataType::JSONB => "json",
            DataType::Array(_) => "array",
            DataType::Custom(name, _) if name.to_string().starts_with('_') => "array",
            // A cast would cut what is too long, where PostgreSQL refuses it.
            ty if ty.to_string().to_ascii_lowercase().contains("char") && ty.to_string().contains('(') => {
                return Err(Error::unsupported(format_args!("{name} with a column of type {ty}")));
            }
            _ => "text",
        };
        let member = match column.name.quote_style {
            Some(_) => column.name.value.clone(),
            None => column.name.value.to_ascii_lowercase(),
        };
        let field = function(json_rows::FIELD, vec![document.clone(), text(member), text(kind), text(name)]);
        Ok((column.name, cast(field, ty)))
    };
    listed.into_iter().map(column).collect::<Result<Vec<_>, Error>>().map(Some)
}

/// `generate_series(…) AS time`: the alias names the table and its one column.
fn name_column(factor: &mut TableFactor) {
    let (name, alias) = match factor {
        TableFactor::Table { name, alias, args: Some(_), .. } | TableFactor::Function { name, alias, .. } => {
            unqualify(name);
            let Some(ident) = name.0.last().and_then(ObjectNamePart::as_ident) else { return };
            (ident.value.to_ascii_lowercase(), alias)
        }
        TableFactor::UNNEST { alias, array_exprs, .. } if array_exprs.len() == 1 => ("unnest".to_owned(), alias),
        _ => return,
    };
    if !matches!(name.as_str(), "generate_series" | "unnest" | "generate_subscripts") {
        return;
    }
    let column = |ident: &Ident| TableAliasColumnDef { name: ident.clone(), data_type: None };
    match alias {
        Some(alias) if alias.columns.is_empty() => alias.columns = vec![column(&alias.name)],
        Some(_) => {}
        None => {
            let name = Ident::new(name);
            *alias = Some(TableAlias { explicit: true, columns: vec![column(&name)], name, at: None });
        }
    }
}
