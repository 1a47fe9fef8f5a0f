//! Functions and procedures that are no query: their statements run before the one that calls them.

use super::arguments::{find, given, typed_arguments};
use super::calls::relation_of;
use super::constant_calls;
use crate::sql::session::Session;
use crate::sql::session::ddl::object_name;
use crate::sql::session::dispatch::done;
use crate::sql::session::parse::{Command, Parsed, parse};
use crate::sql::session::procedure;
use crate::sql::session::write::{parsed_query, quoted};
use catalog::{CatalogState, FunctionDef};
use datafusion::scalar::ScalarValue;
use engine::PgType;
use engine::resources::roomy_future;
use proto::{Error, Result, SqlState};
use service::Outcome;
use sqlparser::ast::{
    BinaryOperator, Expr, Function, FunctionArg, FunctionArguments, Ident, ObjectName, SelectItem, SetExpr, Statement,
    TableAlias, TableFactor, Value, VisitorMut,
};
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::print;
use syntax::walk::{visit_expressions, visit_mut};

/// Values with their types, for `$1 …`.
pub type Parameters = Vec<(PgType, ScalarValue)>;

impl Session {
    /// Runs what a SELECT without relations calls, and what needs no rows in any other statement. The values become further parameters of the statement.
    ///
    /// # Errors
    /// Of the functions.
    pub(super) async fn run_functions(
        &mut self,
        catalog: &Arc<CatalogState>,
        statement: &mut Statement,
        params: &mut Parameters,
    ) -> Result<()> {
        self.run_selected(catalog, statement, params).await?;
        for call in constant_calls::take(self, catalog, statement, params) {
            self.run_into(&call, params).await?;
        }
        Ok(())
    }

    async fn run_into(&mut self, call: &Call, params: &mut Parameters) -> Result<()> {
        let value = self.call(&call.def, &call.args, params).await?;
        let ty = call.def.columns.first().map_or(PgType::Text, |(_, ty)| ty.clone());
        // As in PostgreSQL, `void` is NULL from SQL, and an empty text from PL/pgSQL.
        let void = || ScalarValue::Utf8((call.def.language != "sql").then(String::new));
        params.push((ty, value.unwrap_or_else(void)));
        Ok(())
    }

    async fn run_selected(
        &mut self,
        catalog: &Arc<CatalogState>,
        statement: &mut Statement,
        params: &mut Parameters,
    ) -> Result<()> {
        let Statement::Query(query) = statement else { return Ok(()) };
        let SetExpr::Select(select) = query.body.as_mut() else { return Ok(()) };
        for from in &mut select.from {
            self.run_relation(catalog, &mut from.relation, params).await?;
            for join in &mut from.joins {
                self.run_relation(catalog, &mut join.relation, params).await?;
            }
        }
        if !select.from.is_empty() || select.selection.is_some() || query.with.is_some() {
            return Ok(());
        }
        for at in 0..select.projection.len() {
            let (earlier, rest) = select.projection.split_at_mut(at);
            let item = &mut rest[0];
            let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else { continue };
            let name = called(self, catalog, innermost(expr)).map(|def| def.name.clone());
            // Else one would run that is not asked for its value.
            while let Some(call) = first_call(self, catalog, expr).filter(|_| !is_conditional(expr)) {
                if earlier.iter().any(calls_set_config) {
                    self.run_items(earlier, params).await?;
                }
                self.run_into(&call, params).await?;
                let place = Expr::value(Value::Placeholder(format!("${}", params.len())));
                let _ = visit_mut(expr, &mut Exchange { from: &call.expr, to: &place });
            }
            if let (SelectItem::UnnamedExpr(expr), Some(name)) = (&*item, name) {
                *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: Ident::with_quote('"', name) };
            }
        }
        Ok(())
    }

    /// Evaluates items of a select list now, so that a function to their right sees the settings that they change. Their
    /// values become parameters.
    async fn run_items(&mut self, items: &mut [SelectItem], params: &mut Parameters) -> Result<()> {
        let mut query = parsed_query("SELECT 1")?;
        if let SetExpr::Select(select) = query.body.as_mut() {
            select.projection = items.to_vec();
        }
        let (text, command) = (print(&query), Command::Sql(Statement::Query(Box::new(query))));
        let parsed = Parsed::new(command, text, 0, Vec::new());
        let answer = Box::pin(procedure::execute(self, parsed, params.clone())).await?;
        if answer.rows() != 1 {
            return Err(Error::unsupported("set_config beside a set-returning function and a user-defined one"));
        }
        for ((item, column), value) in items.iter_mut().zip(&answer.columns).zip(answer.row(0)?) {
            params.push((column.ty.clone(), value));
            let expr = Expr::value(Value::Placeholder(format!("${}", params.len())));
            *item = SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', column.name.clone()) };
        }
        Ok(())
    }

    /// Runs a function in FROM: its rows become a relation beside the query.
    async fn run_relation(
        &mut self,
        catalog: &Arc<CatalogState>,
        factor: &mut TableFactor,
        params: &Parameters,
    ) -> Result<()> {
        let Some((name, args, alias)) = called_relation(factor) else { return Ok(()) };
        let found = find(self, catalog, &name, args.len())?.filter(|def| !def.is_query() && !def.is_procedure);
        let Some(def) = found.filter(|def| !def.is_trigger) else { return Ok(()) };
        if def.strict {
            return Err(Error::unsupported("a STRICT function in FROM"));
        }
        let values = match def.arguments.is_empty() {
            true => Vec::new(),
            false => self.values_of(&def, &args, params).await?,
        };
        let caller = self.enter_function(&def)?;
        let rows = roomy_future(Box::pin(procedure::call_rows(self, &def, values))).await;
        self.leave_function(caller)?;
        let relation = self.parts.add_rows(rows?);
        *factor = relation_of(&def, &quoted(&relation), alias)?;
        Ok(())
    }

    async fn call(
        &mut self,
        def: &FunctionDef,
        args: &[FunctionArg],
        params: &Parameters,
    ) -> Result<Option<ScalarValue>> {
        if def.is_trigger {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "trigger functions can only be called as triggers",
            ));
        }
        let values = match def.arguments.is_empty() {
            true => Vec::new(),
            false => self.values_of(def, args, params).await?,
        };
        if def.strict && values.iter().any(ScalarValue::is_null) {
            return def.columns.first().map(|(_, ty)| procedure::null(ty)).transpose();
        }
        if def.returns_set || def.columns.len() > 1 {
            return Err(Error::unsupported("a function that returns rows outside of FROM"));
        }
        let caller = self.enter_function(def)?;
        let returned = match def.has_out {
            true => {
                let rows = roomy_future(Box::pin(procedure::call_rows(self, def, values))).await;
                rows.and_then(|rows| {
                    let value = ScalarValue::try_from_array(rows.column(0), 0);
                    value.map(Some).map_err(|error| Error::internal(error.to_string()))
                })
            }
            false => roomy_future(Box::pin(procedure::call(self, def, values))).await,
        };
        self.leave_function(caller)?;
        returned.map_err(|error| match def.language.as_str() {
            "plpgsql" => error.context(format!("PL/pgSQL function {}", def.signature())),
            _ => error,
        })
    }

    async fn values_of(
        &mut self,
        def: &FunctionDef,
        args: &[FunctionArg],
        params: &Parameters,
    ) -> Result<Vec<ScalarValue>> {
        let items = typed_arguments(def, args)?.into_iter().enumerate().map(|(at, value)| {
            // What another function returns is cast here, or it would not stand alone.
            let value = match (given(&value), &value) {
                (Expr::Function(_), Expr::Function(Function { args: FunctionArguments::List(list), .. })) => {
                    print(&list.args[1])
                }
                _ => print(&value),
            };
            format!("{value} AS {}", quoted(&format!("a{at}")))
        });
        let sql = format!("SELECT {}", items.collect::<Vec<_>>().join(", "));
        let [parsed] =
            <[Parsed; 1]>::try_from(parse(&sql)?).map_err(|_| Error::internal("a SELECT is one statement"))?;
        Box::pin(procedure::execute(self, parsed, params.clone())).await?.row(0)
    }
}

/// CALL of a procedure that a user has made; `None`: there is none of that name.
///
/// # Errors
/// Of its statements.
pub async fn call(session: &mut Session, call: &Function) -> Result<Option<Outcome>> {
    let catalog = session.catalog().await;
    let args = match &call.args {
        FunctionArguments::List(list) => &list.args[..],
        _ => &[],
    };
    let Some(def) = find(session, &catalog, &call.name, args.len())? else { return Ok(None) };
    if !def.is_procedure {
        let error = Error::new(SqlState::WRONG_OBJECT_TYPE, format!("{} is not a procedure", def.signature()));
        return Err(error.hint("To call a function, use SELECT."));
    }
    session.call(&def, args, &Vec::new()).await?;
    done("CALL").map(Some)
}

/// The name and arguments of a function in FROM.
fn called_relation(factor: &TableFactor) -> Option<(ObjectName, Vec<FunctionArg>, Option<TableAlias>)> {
    match factor {
        TableFactor::Table { name, args: Some(args), alias, with_ordinality: false, .. } => {
            Some((name.clone(), args.args.clone(), alias.clone()))
        }
        TableFactor::Function { name, args, alias, with_ordinality: false, .. } => {
            Some((name.clone(), args.clone(), alias.clone()))
        }
        _ => None,
    }
}

/// Below casts.
pub(super) fn innermost(mut expr: &Expr) -> &Expr {
    while let Expr::Nested(inner) | Expr::Cast { expr: inner, .. } = expr {
        expr = inner;
    }
    expr
}

/// The function that is to run for this expression.
pub(super) fn called(session: &Session, catalog: &CatalogState, expr: &Expr) -> Option<Arc<FunctionDef>> {
    let Expr::Function(Function { name, args: FunctionArguments::List(list), over: None, .. }) = expr else {
        return None;
    };
    let found = find(session, catalog, name, list.args.len()).ok()??;
    (!found.is_query() && !found.is_procedure).then_some(found)
}

pub(super) struct Call {
    pub def: Arc<FunctionDef>,
    pub args: Vec<FunctionArg>,
    pub expr: Expr,
}

/// The first without others in its arguments.
fn first_call(session: &Session, catalog: &CatalogState, expr: &Expr) -> Option<Call> {
    let mut found = Vec::new();
    let _ = visit_expressions(expr, |part| {
        if let (Some(def), Expr::Function(Function { args: FunctionArguments::List(list), .. })) =
            (called(session, catalog, part), part)
        {
            found.push(Call { def, args: list.args.clone(), expr: part.clone() });
        }
        ControlFlow::<()>::Continue(())
    });
    found.into_iter().find(|call| {
        let mut calls = 0;
        let _ = visit_expressions(&call.expr, |part| {
            calls += usize::from(called(session, catalog, part).is_some());
            ControlFlow::<()>::Continue(())
        });
        calls == 1
    })
}

fn calls_set_config(item: &SelectItem) -> bool {
    let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else { return false };
    let found = visit_expressions(expr, |part| match part {
        Expr::Function(call) if object_name(&call.name).1 == "set_config" => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Whether a part of it may not be evaluated.
fn is_conditional(expr: &Expr) -> bool {
    let found = visit_expressions(expr, |part| {
        let is_one = match part {
            Expr::Case { .. } | Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => true,
            Expr::BinaryOp { op, .. } => matches!(op, BinaryOperator::And | BinaryOperator::Or),
            Expr::Function(call) => call.name.to_string().eq_ignore_ascii_case("coalesce"),
            _ => false,
        };
        if is_one { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    found.is_break()
}

/// Puts a value in the place of the first such call; another one like it runs by itself.
struct Exchange<'a> {
    from: &'a Expr,
    to: &'a Expr,
}

impl VisitorMut for Exchange<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if expr == self.from {
            *expr = self.to.clone();
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }
}
