//! Calls that only this module knows, in statements that go to the planner: replaced by their value where they read no
//! column (`SELECT current_user, count(*) FROM t`, `WHERE x = current_setting('app.x')`, `'t'::regclass`). Everything around
//! them is the planner's to compute.

use super::bind::{Binder, column_name};
use super::cast::to_text;
use super::functions::{self, Returns};
use super::route::{is_reg_type, is_session_word};
use super::run::{self, Context};
use super::schema::is_reg;
use super::system::{NoFunctions, SystemCatalog};
use super::value::Value;
use engine::PgType;
use proto::{Error, Result};
use sqlparser::ast;
use sqlparser::ast::{
    CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Select, SelectItem, SetExpr,
    Statement, Visitor, VisitorMut,
};
use std::ops::ControlFlow;
use types::Formatter;

const TYPE_OF: &str = "pg_typeof";

/// Output columns keep the names they had. Returns the types of those that were nothing but such a call, by their place:
/// `name`, `regclass` and others that are texts to the planner.
///
/// # Errors
/// What evaluating such a call gives: an unknown setting, an unknown relation in `'t'::regclass`.
pub fn fold_constant_calls(statement: &mut Statement, catalog: &dyn SystemCatalog) -> Result<Vec<(usize, PgType)>> {
    let mut types = Vec::new();
    if let Statement::Query(query) = &mut *statement
        && let SetExpr::Select(select) = &mut *query.body
    {
        name_columns(select);
        for (place, item) in select.projection.iter_mut().enumerate() {
            match item {
                SelectItem::ExprWithAlias { expr, .. } if is_ours(expr) => {
                    let (folded, ty) = evaluate(expr, catalog, true)?;
                    *expr = folded;
                    types.push((place, ty));
                }
                SelectItem::ExprWithAlias { .. } | SelectItem::UnnamedExpr(_) => {}
                // Behind a wildcard places are not known.
                _ => break,
            }
        }
    }
    match syntax::walk::visit_mut(statement, &mut Folder { catalog }) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(types),
    }
}

struct Folder<'a> {
    catalog: &'a dyn SystemCatalog,
}

impl VisitorMut for Folder<'_> {
    type Break = Error;

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        name_columns(select);
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if !is_ours(expr) {
            return ControlFlow::Continue(());
        }
        match evaluate(expr, self.catalog, false) {
            Ok((folded, _)) => {
                *expr = folded;
                ControlFlow::Continue(())
            }
            Err(error) => ControlFlow::Break(error),
        }
    }
}

/// Columns that something is folded in keep the names they have now.
fn name_columns(select: &mut Select) {
    for item in &mut select.projection {
        if let SelectItem::UnnamedExpr(expr) = item
            && syntax::walk::visit_expressions(&*expr, |part| {
                if is_ours(part) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })
            .is_break()
        {
            let alias = ast::Ident::with_quote('"', column_name(expr));
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
        }
    }
}

/// Whether the expression as such is what the planner does not know, and reads no column: a session's word, a call, a
/// cast to or from a name of the catalogs.
fn is_ours(expr: &Expr) -> bool {
    match expr {
        Expr::Identifier(name) => is_session_word(name),
        // To the planner a folded name would be text.
        Expr::Function(call) if name_of(call) == TYPE_OF => argument_of(call).is_some_and(is_ours),
        Expr::Function(call) => functions::is_catalog_only(&name_of(call)) && is_constant(expr),
        Expr::Cast { expr: inner, data_type, .. } => {
            (is_reg_type(&data_type.to_string()) || is_object(inner)) && is_constant(expr)
        }
        _ => false,
    }
}

/// Whether the value is an object of the catalogs: a number inside that is shown as a name.
fn is_object(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_object(inner),
        Expr::Cast { data_type, .. } => is_reg_type(&data_type.to_string()),
        Expr::Function(call) if name_of(call) == TYPE_OF => argument_of(call).is_some_and(is_ours),
        Expr::Function(call) => {
            let function = functions::scalar(&name_of(call), arguments_count(call), |_| true);
            function.is_some_and(|function| matches!(&function.returns, Returns::Type(ty) if is_reg(ty)))
        }
        _ => false,
    }
}

fn name_of(call: &Function) -> String {
    call.name.0.last().map(|part| part.to_string().to_lowercase()).unwrap_or_default()
}

/// Its only argument.
fn argument_of(call: &Function) -> Option<&Expr> {
    match &call.args {
        FunctionArguments::List(list) => match &list.args[..] {
            [FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))] => Some(argument),
            _ => None,
        },
        _ => None,
    }
}

fn arguments_count(call: &Function) -> usize {
    match &call.args {
        FunctionArguments::List(list) => list.args.len(),
        _ => 0,
    }
}

/// Reads no column, no table and no parameter, and calls only what this module knows.
fn is_constant(expr: &Expr) -> bool {
    syntax::walk::visit(expr, &mut Survey).is_continue()
}

struct Survey;

impl Visitor for Survey {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let constant = match expr {
            Expr::Identifier(name) => is_session_word(name),
            Expr::CompoundIdentifier(_) | Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => false,
            Expr::Value(value) => !matches!(value.value, ast::Value::Placeholder(_)),
            Expr::Function(call) => {
                let is_known = functions::scalar(&name_of(call), arguments_count(call), |_| true).is_some();
                (is_known || name_of(call) == TYPE_OF) && call.over.is_none()
            }
            _ => true,
        };
        if constant { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }
}

/// `SELECT expr`.
pub(super) fn select_of(expr: Expr) -> ast::Query {
    let parsed = syntax::statements("SELECT NULL").ok().and_then(|mut parsed| parsed.pop());
    let Some(Statement::Query(mut query)) = parsed else { unreachable!("SELECT NULL is a query") };
    if let ast::SetExpr::Select(select) = query.body.as_mut() {
        select.projection = vec![SelectItem::UnnamedExpr(expr)];
    }
    *query
}

/// The value as a literal, and its type. As an output column an object is its name.
fn evaluate(expr: &Expr, catalog: &dyn SystemCatalog, is_output: bool) -> Result<(Expr, PgType)> {
    let mut host = NoFunctions;
    let bound = Binder::new(&host, &[]).top(&select_of(expr.clone()))?;
    let mut ctx = Context::new(catalog, &mut host, &[]);
    let value = run::run(&mut ctx, None, &bound)?.pop().and_then(|mut row| row.pop()).unwrap_or(Value::Null);
    let ty = bound.columns[0].ty.clone();
    let literal = match is_output && is_reg(&ty) && !value.is_null() {
        true => Expr::Value(ast::Value::SingleQuotedString(to_text(&mut ctx, &value, &ty)?).into()),
        false => literal(&mut ctx, &value, &ty)?,
    };
    Ok((literal, ty))
}

/// A literal of the value, in a type the planner has.
fn literal(ctx: &mut Context, value: &Value, ty: &PgType) -> Result<Expr> {
    let plain = |value: ast::Value| Expr::Value(value.into());
    let cast = |expr: Expr, data_type: DataType| Expr::Cast {
        kind: CastKind::DoubleColon,
        expr: Box::new(expr),
        data_type,
        format: None,
    };
    Ok(match (value, ty) {
        (Value::Null, PgType::Int4) => cast(plain(ast::Value::Null), DataType::Int(None)),
        (Value::Null, PgType::Int8) => cast(plain(ast::Value::Null), DataType::BigInt(None)),
        (Value::Null, PgType::Bool) => cast(plain(ast::Value::Null), DataType::Boolean),
        (Value::Null, _) => cast(plain(ast::Value::Null), DataType::Text),
        (Value::Bool(b), _) => plain(ast::Value::Boolean(*b)),
        (Value::Int(n), PgType::Int4 | PgType::Int2) => {
            cast(plain(ast::Value::Number(n.to_string(), false)), DataType::Int(None))
        }
        (Value::Int(n), PgType::Int8) => cast(plain(ast::Value::Number(n.to_string(), false)), DataType::BigInt(None)),
        (Value::Int(n), _) => plain(ast::Value::Number(n.to_string(), false)),
        (Value::Array(values), _) => {
            let inner = super::cast::element(ty).unwrap_or(PgType::Text);
            let elem = values.iter().map(|value| literal(ctx, value, &inner)).collect::<Result<_>>()?;
            Expr::Array(ast::Array { elem, named: true })
        }
        (Value::Timestamp(_), PgType::Timestamptz) => {
            let text = super::time::timestamp_text(timestamp(value), true, &Formatter::UTC);
            let zoned = DataType::Timestamp(None, ast::TimezoneInfo::Tz);
            cast(plain(ast::Value::SingleQuotedString(text)), zoned)
        }
        (value, ty) => plain(ast::Value::SingleQuotedString(to_text(ctx, value, ty)?)),
    })
}

fn timestamp(value: &Value) -> i64 {
    match value {
        Value::Timestamp(us) => *us,
        _ => 0,
    }
}
