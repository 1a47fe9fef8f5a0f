//! What a function is called with: its arguments in their types, and whether they may be written into its query.

use crate::sql::session::Session;
use crate::sql::session::ddl::object_name;
use crate::sql::session::parse::fold;
use crate::sql::session::write::parsed_expr;
use binder::ARGUMENT;
use catalog::{CatalogState, FunctionDef};
use datafusion::logical_expr::Volatility;
use engine::PgType;
use engine::functions::{is_aggregate, volatility};
use proto::{Error, Result, SqlState};
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, ObjectName, Query, Select,
    SelectItem, SetExpr, Value, VisitorMut,
};
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::walk::visit_expressions;

/// Of an argument that is written as often as the function names it.
const REPEATED_BYTES_MAX: usize = 200;

/// The function that a call means, by the number of its arguments.
pub(super) fn find(
    session: &Session,
    catalog: &CatalogState,
    name: &ObjectName,
    count: usize,
) -> Result<Option<Arc<FunctionDef>>> {
    let (schema, name) = object_name(name);
    let path = session.functions_path(schema);
    for schema in path {
        let named = catalog.functions_named(&session.database, &schema, &name);
        let mut fitting = named.filter(|def| def.takes(count));
        if let Some(found) = fitting.next() {
            return match fitting.next() {
                None => session.check_callable(catalog, found).map(|()| Some(Arc::clone(found))),
                Some(_) => Err(Error::unsupported("a choice between functions by the types of arguments")),
            };
        }
    }
    Ok(None)
}

/// One for each argument, checked and in its type.
pub(super) fn typed_arguments(def: &FunctionDef, given: &[FunctionArg]) -> Result<Vec<Expr>> {
    let mut values = vec![None; def.arguments.len()];
    for (at, arg) in given.iter().enumerate() {
        let (place, value) = match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => (Some(at), value),
            FunctionArg::Named { name, arg: FunctionArgExpr::Expr(value), .. }
            | FunctionArg::ExprNamed { name: Expr::Identifier(name), arg: FunctionArgExpr::Expr(value), .. } => {
                let name = fold(name);
                (def.arguments.iter().position(|argument| argument.name == name), value)
            }
            _ => return Err(Error::unsupported("such an argument of a function of one's own")),
        };
        let unknown =
            || Error::new(SqlState::UNDEFINED_FUNCTION, format!("function {} has no such argument", def.name));
        values[place.ok_or_else(unknown)?] = Some(value.clone());
    }
    let typed = def.arguments.iter().zip(values).map(|(argument, value)| {
        let value = match (value, &argument.default) {
            (Some(value), _) => value,
            (None, Some(default)) => parsed_expr(default)?,
            (None, None) => {
                let text = format!("function {} needs an argument \"{}\"", def.name, argument.name);
                return Err(Error::new(SqlState::UNDEFINED_FUNCTION, text));
            }
        };
        let name = Expr::value(Value::SingleQuotedString(def.name.clone()));
        let mut call = parsed_expr(&format!("{ARGUMENT}(NULL, NULL, NULL)"))?;
        if let Expr::Function(Function { args: FunctionArguments::List(list), .. }) = &mut call {
            let args = [value.clone(), cast(value, &argument.ty)?, name];
            list.args = args.map(|arg| FunctionArg::Unnamed(FunctionArgExpr::Expr(arg))).into();
        }
        Ok(call)
    });
    typed.collect()
}

/// Of `$1`, `$2` …: the place, counted from 0.
fn place(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Value(value) => match &value.value {
            Value::Placeholder(name) => name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1),
            _ => None,
        },
        _ => None,
    }
}

pub(super) struct Places<'a>(pub &'a [Expr]);

impl VisitorMut for Places<'_> {
    type Break = ();

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Some(value) = place(expr).and_then(|at| self.0.get(at)) {
            *expr = Expr::Nested(Box::new(value.clone()));
        }
        ControlFlow::Continue(())
    }
}

pub(super) struct Uses<'a>(pub &'a mut [usize]);

impl VisitorMut for Uses<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Some(uses) = place(expr).and_then(|at| self.0.get_mut(at)) {
            *uses += 1;
        }
        ControlFlow::Continue(())
    }
}

/// The expression that a query without relations is.
pub(super) fn expression(query: &Query) -> Option<&Expr> {
    let SetExpr::Select(select) = query.body.as_ref() else { return None };
    let Select { projection, from, selection, group_by, having, distinct, .. } = select.as_ref();
    let groups = !matches!(group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
    let is_plain = from.is_empty() && selection.is_none() && !groups && having.is_none() && distinct.is_none();
    match &projection[..] {
        [SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }]
            if is_plain && query.with.is_none() && query.limit_clause.is_none() && query.order_by.is_none() =>
        {
            Some(expr)
        }
        _ => None,
    }
}

pub(super) fn expression_mut(query: &mut Query) -> Option<&mut Expr> {
    let SetExpr::Select(select) = query.body.as_mut() else { return None };
    match &mut select.projection[..] {
        [SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }] => Some(expr),
        _ => None,
    }
}

pub(super) fn value_of(query: Query) -> Expr {
    match expression(&query) {
        Some(expr) => Expr::Nested(Box::new(expr.clone())),
        None => Expr::Subquery(Box::new(query)),
    }
}

/// The value in a checked argument.
pub(super) fn given(value: &Expr) -> &Expr {
    match value {
        Expr::Function(Function { args: FunctionArguments::List(list), .. }) => match &list.args[..] {
            [FunctionArg::Unnamed(FunctionArgExpr::Expr(value)), ..] => value,
            _ => value,
        },
        _ => value,
    }
}

/// Means the same in any query.
pub(super) fn is_constant(value: &Expr) -> bool {
    let mut value = given(value);
    while let Expr::Nested(inner) | Expr::Cast { expr: inner, .. } | Expr::UnaryOp { expr: inner, .. } = value {
        value = inner;
    }
    matches!(value, Expr::Value(_) | Expr::TypedString(_) | Expr::Interval(_))
}

/// May be computed as often as it is wanted: it is short, and always the same.
pub(super) fn is_simple(value: &Expr) -> bool {
    let lasts = |name: &str| {
        let volatility = volatility(name);
        name == ARGUMENT
            || is_aggregate(name)
            || volatility.is_some_and(|volatility| volatility != Volatility::Volatile)
    };
    let other = visit_expressions(given(value), |expr| match expr {
        Expr::Function(call) if call.over.is_none() && !lasts(&object_name(&call.name).1) => ControlFlow::Break(()),
        Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    other.is_continue() && given(value).to_string().len() <= REPEATED_BYTES_MAX
}

pub(super) fn cast(value: Expr, ty: &PgType) -> Result<Expr> {
    let mut cast = parsed_expr(&format!("CAST(NULL AS {})", ty.in_sql()))?;
    if let Expr::Cast { expr, .. } = &mut cast {
        **expr = value;
    }
    Ok(cast)
}
