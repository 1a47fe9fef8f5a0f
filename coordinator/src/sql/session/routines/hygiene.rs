//! A function's query means the same in the place of a call as it does by itself.

use crate::sql::session::Session;
use crate::sql::session::ddl::object_name;
use crate::sql::session::expression::{any_part, calls_volatile, is_query};
use crate::sql::session::parse::fold;
use crate::sql::session::write::parsed_query;
use catalog::{CatalogState, FunctionDef};
use proto::{Error, Result};
use sqlparser::ast::{Expr, Ident, LimitClause, ObjectName, Query, SetExpr, TableFactor, Value, Visitor, VisitorMut};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use syntax::walk::{Tree, visit, visit_mut};

/// Begins the name of the relation that has a call's computed arguments.
pub(super) const ARGUMENTS: char = '\u{2063}';

/// Those that any WITH in it gives.
pub(super) fn names_of_with(tree: &impl Tree) -> BTreeSet<String> {
    struct Names(BTreeSet<String>);
    impl Visitor for Names {
        type Break = ();

        fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
            self.0.extend(query.with.iter().flat_map(|with| &with.cte_tables).map(|part| fold(&part.alias.name)));
            ControlFlow::Continue(())
        }
    }
    let mut names = Names(BTreeSet::new());
    let _ = visit(tree, &mut names);
    names.0
}

/// Relations with one of the `taken` names, which the caller's WITH would hide, are named with their schemas.
///
/// # Errors
/// `0A000` where that cannot be done.
pub(super) fn qualify(
    session: &Session,
    catalog: &CatalogState,
    query: &mut Query,
    taken: &BTreeSet<String>,
) -> Result<()> {
    struct Relations<F>(F);
    impl<F: FnMut(&mut ObjectName) -> ControlFlow<String>> VisitorMut for Relations<F> {
        type Break = String;

        fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<String> {
            if let TableFactor::Table { name, args: None, .. } = factor {
                self.0(name)
            } else {
                ControlFlow::Continue(())
            }
        }
    }
    if taken.is_empty() {
        return Ok(());
    }
    let own = names_of_with(&*query);
    let qualified = |name: &mut ObjectName| {
        let given = object_name(name);
        if given.0.is_some() || !taken.contains(&given.1) {
            return ControlFlow::Continue(());
        }
        match (session.find(catalog, &given), own.contains(&given.1)) {
            (None, true) => {}
            (Some(found), false) => {
                *name =
                    ObjectName::from([found.place().1, found.name()].map(|part| Ident::with_quote('"', part)).to_vec());
            }
            _ => return ControlFlow::Break(given.1),
        }
        ControlFlow::Continue(())
    };
    visit_mut(query, &mut Relations(qualified)).break_value().map_or(Ok(()), |name| {
        Err(Error::unsupported(format!("a WITH query \"{name}\" beside a function that reads a relation of this name")))
    })
}

/// What a function gives that does not return a set.
///
/// # Errors
/// None that a user causes.
pub(super) fn first_row(query: Query) -> Result<Query> {
    let limit = Some(Expr::value(Value::Number("1".to_owned(), false)));
    let limit_clause = Some(LimitClause::LimitOffset { limit, offset: None, limit_by: Vec::new() });
    if query.fetch.is_none() && (query.limit_clause.is_none() || query.limit_clause == limit_clause) {
        return Ok(Query { limit_clause, ..query });
    }
    let mut around = parsed_query("SELECT * FROM (SELECT 1) AS q LIMIT 1")?;
    if let SetExpr::Select(select) = around.body.as_mut()
        && let TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
    {
        **subquery = query;
    }
    Ok(around)
}

/// A sub-query that uses no column of its caller runs once for all rows; a function runs for each.
///
/// # Errors
/// `0A000` where the difference would show in `value`, which stands for a call.
pub(super) fn check_runs_for_each_row(def: &FunctionDef, value: &Expr, gets_column: bool) -> Result<()> {
    let runs_once =
        |part: &Expr| is_query(part) && calls_volatile(part) && !(gets_column && part.to_string().contains(ARGUMENTS));
    if !any_part(value, runs_once) {
        return Ok(());
    }
    let call = format!("this call of {}, whose value differs each time, for each row", def.signature());
    Err(Error::unsupported(call).hint("Compute the volatile value in a sub-query of FROM, and pass its column."))
}
