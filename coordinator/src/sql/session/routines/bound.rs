//! The query of a function that a user has made, as it is put in the place of calls.

use crate::sql::session::Session;
use crate::sql::session::expression::keep_argument_names;
use crate::sql::session::parse::{Command, Parsed, fold, parse};
use crate::sql::session::query;
use crate::sql::session::write::assigns;
use catalog::{ArgumentDef, FunctionDef};
use engine::PgType;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{Expr, Ident, Query, SetExpr, Statement, Value, VisitorMut};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::walk::visit_mut;

/// The query with `$1 …` where it names arguments. A column of that name comes first, as in PostgreSQL.
///
/// # Errors
/// Of the query; `42P13` when it does not return what the function does.
pub async fn bound(session: &mut Session, def: &FunctionDef) -> Result<Query> {
    let FunctionDef { name: function, arguments, columns, .. } = def;
    let Ok([parsed]) = <[Parsed; 1]>::try_from(parse(&def.body)?) else {
        return Err(Error::unsupported("a function of several statements"));
    };
    let parsed = session.with_user_types(&parsed).await?.unwrap_or_else(|| Arc::new(parsed));
    let Command::Sql(Statement::Query(query)) = &parsed.command else {
        return Err(Error::unsupported("a function that does not return the rows of a query"));
    };
    if matches!(query.body.as_ref(), SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_)) {
        return Err(Error::unsupported("a function that writes"));
    }
    let declared = arguments.iter().map(|argument| Some(argument.ty.clone())).collect::<Vec<_>>();
    let mut columns_of_its_own = BTreeSet::new();
    let mut at = 0;
    let (bound, plan) = loop {
        let mut kept = columns_of_its_own.clone();
        kept.insert(at);
        let (bound, count) = with_places(query, function, arguments, &kept);
        // Each name is first read as a column.
        let planned = planned(session, &parsed, &bound, &declared).await;
        match planned {
            planned if at >= count => break (bound, planned?),
            Err(error) if [SqlState::UNDEFINED_COLUMN, SqlState::UNDEFINED_TABLE].contains(&error.code) => {}
            // Whatever else is wrong, there is such a column.
            _ => {
                columns_of_its_own.insert(at);
            }
        }
        at += 1;
    };
    let found = plan.columns();
    let mismatch = |detail: &str| {
        let returns = if let [(_, ty)] = &columns[..] { ty.to_string() } else { "record".to_owned() };
        let text = format!("return type mismatch in function declared to return {returns}");
        Error::new(SqlState::new("42P13"), text).detail(detail.to_owned())
    };
    if found.len() != columns.len() {
        return Err(mismatch("Final statement returns too few or too many columns."));
    }
    for ((_, ty), found) in columns.iter().zip(&found) {
        if found.ty != PgType::Unknown && !assigns(ty, &found.ty) {
            return Err(mismatch(&format!("Actual return type is {}.", found.ty)));
        }
    }
    Ok(bound)
}

async fn planned(
    session: &mut Session,
    parsed: &Parsed,
    query: &Query,
    declared: &[Option<PgType>],
) -> Result<query::QueryPlan> {
    let statement = Statement::Query(Box::new(query.clone()));
    // Its text decides whether there may be calls in it.
    let parsed = Parsed { command: Command::Sql(statement.clone()), ..parsed.clone() };
    let expanded = session.with_routines(&parsed).await?;
    match expanded.as_deref() {
        Some(Parsed { command: Command::Sql(statement), .. }) => query::prepare(session, statement, declared).await,
        _ => query::prepare(session, &statement, declared).await,
    }
}

/// And how many names there are that may be arguments; those numbered `kept` stay.
fn with_places(query: &Query, function: &str, arguments: &[ArgumentDef], kept: &BTreeSet<usize>) -> (Query, usize) {
    let mut query = query.clone();
    let mut names = Names { function, arguments, kept, count: 0 };
    let _ = visit_mut(&mut query, &mut names);
    (query, names.count)
}

struct Names<'a> {
    function: &'a str,
    arguments: &'a [ArgumentDef],
    kept: &'a BTreeSet<usize>,
    count: usize,
}

impl VisitorMut for Names<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        keep_argument_names(expr);
        let find = |name: &Ident| {
            let name = fold(name);
            self.arguments.iter().position(|argument| !name.is_empty() && argument.name == name)
        };
        let found = match &*expr {
            Expr::Identifier(name) => find(name),
            Expr::CompoundIdentifier(parts) => match &parts[..] {
                [function, name] if fold(function) == self.function => find(name),
                _ => None,
            },
            _ => None,
        };
        if let Some(place) = found {
            if !self.kept.contains(&self.count) {
                *expr = Expr::value(Value::Placeholder(format!("${}", place + 1)));
            }
            self.count += 1;
        }
        ControlFlow::Continue(())
    }
}
