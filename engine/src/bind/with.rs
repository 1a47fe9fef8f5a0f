//! Queries named by WITH: which columns they have, which of them are computed once for all who read them, and what
//! PostgreSQL refuses of recursive ones.

use super::from::renamed;
use super::scope::{Around, Columns, Named, folded, quoted, relation_name};
use super::{Binder, select};
use crate::functions::FUNCTIONS;
use datafusion::logical_expr::Volatility;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{
    Cte, CteAsMaterialized, Distinct, Expr, JoinOperator, LimitClause, ObjectName, Query, Select, SetExpr, SetOperator,
    SetQuantifier, TableFactor, TableWithJoins, Visitor, With,
};
use std::collections::HashMap;
use std::ops::ControlFlow;
use std::rc::Rc;
use syntax::walk;
use syntax::walk::Tree;

const INVALID_RECURSION: SqlState = SqlState::new("42P19");

impl Binder<'_> {
    /// What the query behind `with` can see.
    pub(super) fn with<'a>(&self, with: &mut With, around: &Around<'a>) -> Result<Around<'a>> {
        let mut named = HashMap::clone(&around.with);
        for cte in &mut with.cte_tables {
            let name = folded(&cte.alias.name);
            // The planner knows one query of a name only.
            let actual = if named.contains_key(&name) { self.unique(&name) } else { name.clone() };
            let within = Around { with: Rc::new(named.clone()), outer: around.outer };
            let repeatable = Changes { named: &named }.repeatable(&cte.query);
            let columns = match with.recursive && references(&*cte.query, &name) > 0 {
                true => self.recursive(cte, &name, &actual, &within)?,
                false => {
                    let columns = self.query(&mut cte.query, &within)?;
                    renamed(&name, &mut cte.alias.columns, columns)?
                }
            };
            if actual != name {
                cte.alias.name = quoted(&actual);
            }
            named.insert(name, Named { actual, columns, uses: Rc::default(), repeatable });
        }
        Ok(Around { with: Rc::new(named), outer: around.outer })
    }

    fn recursive(&self, cte: &mut Cte, name: &str, actual: &str, within: &Around) -> Result<Columns> {
        check_form(&cte.query, name)?;
        if !cte.query.locks.is_empty() {
            let message = "FOR UPDATE/SHARE in a recursive query is not implemented";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let own;
        let within = match &mut cte.query.with {
            Some(with) => {
                own = self.with(with, within)?;
                &own
            }
            None => within,
        };
        let SetExpr::SetOperation { left, right, .. } = cte.query.body.as_mut() else {
            return Err(no_union(name));
        };
        let columns = self.body(left, within)?;
        let columns = renamed(name, &mut cte.alias.columns, columns)?;
        let mut named = HashMap::clone(&within.with);
        let itself =
            Named { actual: actual.to_owned(), columns: columns.clone(), uses: Rc::default(), repeatable: true };
        named.insert(name.to_owned(), itself);
        self.body(right, &Around { with: Rc::new(named), outer: within.outer })?;
        Ok(columns)
    }
}

/// Has the planner keep the rows of a query that is read more than once, if it might give others the second time.
pub(super) fn compute_once(with: &mut With, around: &Around) {
    for cte in &mut with.cte_tables {
        let name = folded(&cte.alias.name);
        let Some(named) = around.with.values().find(|named| named.actual == name) else { continue };
        let wanted = !named.repeatable || cte.materialized == Some(CteAsMaterialized::Materialized);
        cte.materialized = (wanted && named.uses.get() > 1).then_some(CteAsMaterialized::Materialized);
    }
}

/// Looks for what may give other rows a second time: functions that do, and a choice among rows without an order.
struct Changes<'a> {
    named: &'a HashMap<String, Named>,
}

impl Changes<'_> {
    fn repeatable(mut self, query: &Query) -> bool {
        walk::visit(query, &mut self).is_continue()
    }
}

impl Visitor for Changes<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        match query.limit_clause.is_some() || query.fetch.is_some() {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        match select.distinct {
            Some(Distinct::On(_)) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_relation(&mut self, relation: &ObjectName) -> ControlFlow<()> {
        let named = relation_name(relation).and_then(|(_, name)| self.named.get(&name));
        match named {
            Some(Named { repeatable: false, .. }) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        match factor {
            TableFactor::Table { sample: Some(_), .. } => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let Expr::Function(call) = expr else { return ControlFlow::Continue(()) };
        let function = relation_name(&call.name).and_then(|(_, name)| FUNCTIONS.scalar(&name));
        let volatile = function.is_some_and(|function| function.signature().volatility == Volatility::Volatile);
        if volatile || call.over.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

fn references(part: &impl Tree, name: &str) -> usize {
    let mut references = References { name, count: 0 };
    let _ = walk::visit(part, &mut references);
    references.count
}

struct References<'a> {
    name: &'a str,
    count: usize,
}

impl Visitor for References<'_> {
    type Break = ();

    fn pre_visit_relation(&mut self, relation: &ObjectName) -> ControlFlow<()> {
        self.count +=
            usize::from(relation_name(relation).is_some_and(|(schema, name)| schema.is_none() && name == self.name));
        ControlFlow::Continue(())
    }
}

fn no_union(name: &str) -> Error {
    let message =
        format!("recursive query \"{name}\" does not have the form non-recursive-term UNION [ALL] recursive-term");
    Error::new(INVALID_RECURSION, message)
}

fn misplaced(name: &str, place: &str) -> Error {
    Error::new(INVALID_RECURSION, format!("recursive reference to query \"{name}\" must not appear {place}"))
}

/// # Errors
/// `42P19` where PostgreSQL refuses a reference of the query to itself.
fn check_form(query: &Query, name: &str) -> Result<()> {
    let SetExpr::SetOperation { op: SetOperator::Union, left, right, .. } = query.body.as_ref() else {
        return Err(no_union(name));
    };
    if references(&**left, name) > 0 {
        return Err(misplaced(name, "within its non-recursive term"));
    }
    let clause = match &query.limit_clause {
        _ if query.order_by.is_some() => Some("ORDER BY"),
        Some(LimitClause::LimitOffset { offset: Some(_), .. } | LimitClause::OffsetCommaLimit { .. }) => Some("OFFSET"),
        Some(_) => Some("LIMIT"),
        None if query.fetch.is_some() => Some("LIMIT"),
        None => None,
    };
    if let Some(clause) = clause {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("{clause} in a recursive query is not implemented"),
        ));
    }
    check_term(right, name)?;
    match references(&**right, name) {
        0 | 1 => Ok(()),
        _ => Err(misplaced(name, "more than once")),
    }
}

fn check_term(term: &SetExpr, name: &str) -> Result<()> {
    match term {
        SetExpr::Select(select) => check_select(select, name),
        SetExpr::Query(query) => check_term(&query.body, name),
        SetExpr::SetOperation { op, set_quantifier, left, right } => {
            let all = *set_quantifier == SetQuantifier::All;
            let (in_left, in_right) = (references(&**left, name) > 0, references(&**right, name) > 0);
            match op {
                SetOperator::Except if in_right || (in_left && all) => Err(misplaced(name, "within EXCEPT")),
                SetOperator::Intersect if all && (in_left || in_right) => Err(misplaced(name, "within INTERSECT")),
                _ => check_term(left, name).and_then(|()| check_term(right, name)),
            }
        }
        _ => Ok(()),
    }
}

fn check_select(select: &Select, name: &str) -> Result<()> {
    let in_from = select.from.iter().map(|item| references(item, name)).sum::<usize>();
    if references(select, name) > in_from {
        return Err(misplaced(name, "within a subquery"));
    }
    select.from.iter().try_for_each(|item| check_from(item, name))?;
    let itself = |factor: &TableFactor| matches!(factor, TableFactor::Table { .. }) && references(factor, name) > 0;
    let reads_itself =
        select.from.iter().any(|item| itself(&item.relation) || item.joins.iter().any(|join| itself(&join.relation)));
    let aggregates = select.having.is_some() || select.projection.iter().any(select::has_aggregates);
    if reads_itself && aggregates {
        let message = "aggregate functions are not allowed in a recursive query's recursive term";
        return Err(Error::new(INVALID_RECURSION, message));
    }
    Ok(())
}

fn check_from(item: &TableWithJoins, name: &str) -> Result<()> {
    check_factor(&item.relation, name)?;
    let mut left = references(&item.relation, name);
    for join in &item.joins {
        check_factor(&join.relation, name)?;
        let right = references(&join.relation, name);
        let lacking = match &join.join_operator {
            JoinOperator::Left(_) | JoinOperator::LeftOuter(_) | JoinOperator::AsOf { .. } => right,
            JoinOperator::Right(_) | JoinOperator::RightOuter(_) => left,
            JoinOperator::FullOuter(_) => left + right,
            _ => 0,
        };
        if lacking > 0 {
            return Err(misplaced(name, "within an outer join"));
        }
        left += right;
    }
    Ok(())
}

fn check_factor(factor: &TableFactor, name: &str) -> Result<()> {
    match factor {
        TableFactor::Derived { subquery, .. } => check_term(&subquery.body, name),
        TableFactor::NestedJoin { table_with_joins, .. } => check_from(table_with_joins, name),
        _ => Ok(()),
    }
}
