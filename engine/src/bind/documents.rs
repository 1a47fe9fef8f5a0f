//! Rows among the arguments of functions that make JSON: they become documents here, where their columns are known.

use super::expression::{Row, row, row_of_source, source_named};
use super::scope::{Scope, relation_name};
use crate::functions::json_build;
use crate::semantics::rewrite;
use proto::Result;
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, Query, SelectItem, SetExpr,
    Value,
};

/// Functions that make JSON of a row.
const JSON_OF_ROWS: &[&str] = &[
    "row_to_json",
    "array_to_json",
    "to_json",
    "to_jsonb",
    "json_agg",
    "jsonb_agg",
    "json_object_agg",
    "jsonb_object_agg",
    "json_build_array",
    "jsonb_build_array",
    "json_build_object",
    "jsonb_build_object",
    json_build::ROW,
];

/// Rows among the arguments of such a function become documents.
pub(super) fn documents(call: &mut Function, scope: &Scope) -> Result<()> {
    let Some((_, name)) = relation_name(&call.name) else { return Ok(()) };
    let FunctionArguments::List(list) = &mut call.args else { return Ok(()) };
    if !JSON_OF_ROWS.contains(&name.as_str()) {
        return Ok(());
    }
    for (index, arg) in list.args.iter_mut().enumerate() {
        let document = match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => {
                let document = match row(value, scope)? {
                    Some(row) => Some(document(row)),
                    None => array_of_rows(value, scope)?,
                };
                if document.is_none() {
                    mark_rows(value, true);
                }
                document
            }
            FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(relation)) => {
                source_named(relation, scope).and_then(|source| row_of_source(source, scope)).map(document)
            }
            _ => None,
        };
        let Some(document) = document else { continue };
        *arg = FunctionArg::Unnamed(FunctionArgExpr::Expr(document));
        if matches!(name.as_str(), "row_to_json" | "array_to_json") && index == 0 {
            call.name = ObjectName::from(vec![Ident::new(json_build::ROW_LINES)]);
        }
    }
    Ok(())
}

/// Stands around a name until it is known whether it is a row's.
pub(super) const ROW_OR_VALUE: &str = "\u{2063}row_or_value";

/// What a value comes from may be a row: `(SELECT t FROM … AS t)`. `alone`: and nothing else, as in `coalesce(t, …)`.
fn mark_rows(value: &mut Expr, alone: bool) {
    match value {
        Expr::Identifier(_) | Expr::Tuple(_) => {
            let name = std::mem::replace(value, Expr::value(Value::Null));
            *value = rewrite::call(ROW_OR_VALUE, vec![name, Expr::value(Value::Boolean(alone))]);
        }
        Expr::Nested(inner) => mark_rows(inner, alone),
        Expr::Subquery(query) => mark_results(&mut query.body, alone),
        Expr::Case { conditions, else_result, .. } => {
            conditions.iter_mut().for_each(|branch| mark_rows(&mut branch.result, false));
            else_result.iter_mut().for_each(|result| mark_rows(result, false));
        }
        Expr::Function(call) if relation_name(&call.name).is_some_and(|(_, name)| name == "coalesce") => {
            let FunctionArguments::List(list) = &mut call.args else { return };
            for arg in &mut list.args {
                if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = arg {
                    mark_rows(value, false);
                }
            }
        }
        _ => {}
    }
}

fn mark_results(body: &mut SetExpr, alone: bool) {
    match body {
        SetExpr::Select(select) => {
            if let [SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }] = &mut select.projection[..]
            {
                mark_rows(expr, alone);
            }
        }
        SetExpr::Query(query) => mark_results(&mut query.body, alone),
        SetExpr::SetOperation { left, right, .. } => {
            mark_results(left, alone);
            mark_results(right, alone);
        }
        _ => {}
    }
}

fn only_item(query: &mut Query) -> Option<&mut Expr> {
    let SetExpr::Select(select) = query.body.as_mut() else { return None };
    match select.projection.as_mut_slice() {
        [SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }] => Some(expr),
        _ => None,
    }
}

/// `row_to_json` of a query, once that gives a document.
pub(super) fn document_of_query(expr: &mut Expr) {
    if let Expr::Function(call) = expr
        && relation_name(&call.name).is_some_and(|(_, name)| name == "row_to_json")
        && let FunctionArguments::List(list) = &mut call.args
        && let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Subquery(query)))) = list.args.first_mut()
        && let Some(Expr::Function(inner)) = only_item(query)
        && relation_name(&inner.name).is_some_and(|(_, name)| name == json_build::ROW)
    {
        call.name = ObjectName::from(vec![Ident::new(json_build::ROW_LINES)]);
    }
}

pub(super) fn document(Row { there, fields }: Row) -> Expr {
    let named = |(name, value)| [text(name), value];
    rewrite::call(json_build::ROW, std::iter::once(there).chain(fields.into_iter().flat_map(named)).collect())
}

fn text(value: impl Into<String>) -> Expr {
    Expr::value(Value::SingleQuotedString(value.into()))
}

/// `array_agg(t)` as an array of documents.
fn array_of_rows(value: &Expr, scope: &Scope) -> Result<Option<Expr>> {
    let Expr::Function(collected) = value else { return Ok(None) };
    let FunctionArguments::List(list) = &collected.args else { return Ok(None) };
    let [FunctionArg::Unnamed(FunctionArgExpr::Expr(element))] = list.args.as_slice() else { return Ok(None) };
    if relation_name(&collected.name).is_none_or(|(_, name)| name != "array_agg") {
        return Ok(None);
    }
    let Some(row) = row(element, scope)? else { return Ok(None) };
    let mut joined = collected.clone();
    joined.name = ObjectName::from(vec![Ident::new("string_agg")]);
    if let FunctionArguments::List(list) = &mut joined.args {
        let element = rewrite::call("json_element", vec![document(row)]);
        list.args = [element, text(",")].map(|arg| FunctionArg::Unnamed(FunctionArgExpr::Expr(arg))).into();
    }
    Ok(Some(rewrite::call("json_enclosed", vec![Expr::Function(joined), text("["), text("]")])))
}
