//! Which statements can run as a batch. If a batch succeeds, its statements must have the same effects as one after the other.
//! A group is a batch whose statements come from several sessions.

use crate::event::{Event, Writing};
use catalog::Part;
use definitions::Constraint::{Check, ForeignKey, Key};
use definitions::{Demand, TableDef};
use exec::change::{conjuncts, key_positions};
use tree::signatures::Place;
use tree::{Action, Body, Call, Change, Comparison, Expr, ExprKind, Query, Rows, Target, Volatility, Write};
use types::PgType;

/// What these return depends on the calls before them.
const ORDERED_FUNCTIONS: [&str; 3] = ["currval", "lastval", "setval"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Batching {
    /// Only the rows that an INSERT proposes depend on its parameters. The rows of a batch are written as those of one statement.
    Rows,
    /// Parameters meet stored rows, so the table is joined with a relation that has them.
    Joined,
}

/// What a session hands over if another one is to run its statement in a group. That one has the same role and settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Handover {
    Parameters,
    /// The rows of an INSERT draw numbers from a sequence, which `currval` must give to the statement's own session. Or they read
    /// the clock and are skipped at a conflict, so one `now()` for all would lose rows that have different keys by themselves.
    Rows,
}

impl Handover {
    /// For a statement that can run as a batch. `None` if it, or a rule of its table, asks about its session or its transaction.
    /// An INSERT of constants has no `write`.
    pub(crate) fn of(table: &TableDef, write: Option<&Write>) -> Option<Handover> {
        let skips_conflicts = write.is_some_and(|write| {
            matches!(&write.action, Action::Insert(insert) if insert.conflict.as_ref().is_some_and(|it| it.update.is_none()))
        });
        let mut handover = Handover::Parameters;
        let mut runs_anywhere = |expr: &Expr| {
            calls_only(expr, &mut |call| {
                if call.function.name == "nextval"
                    || (skips_conflicts && call.function.volatility == Volatility::Stable)
                {
                    handover = Handover::Rows;
                }
                call.function.place == Place::Anywhere
            })
        };
        let own = write.map(Write::expressions).unwrap_or_default();
        let holds = own.into_iter().all(&mut runs_anywhere)
            && catalog::expressions(table)
                .into_iter()
                .all(|(part, stored)| !is_row_rule(part) || stored.expr().is_ok_and(&mut runs_anywhere));
        holds.then_some(handover)
    }
}

/// Whether a load may hand its rows to another transaction once they have passed its `Writer`. Nothing else must happen for them.
pub fn loads_apart(table: &TableDef) -> bool {
    !crate::plan::defines_calls(table)
        && table.demands().all(|demand| match demand {
            Demand::Constraint(Key(_) | Check(_)) | Demand::GeneratedColumn(_) | Demand::Domain(_) => true,
            other => matches!(other, Demand::ReferencedBy(_) | Demand::Partitioning(_) | Demand::Policies(_)),
        })
        && catalog::expressions(table).into_iter().all(|(_, stored)| {
            stored.expr().is_ok_and(|expr| calls_only(expr, &mut |call| call.function.place == Place::Anywhere))
        })
}

impl Batching {
    pub(crate) fn of_constants(table: &TableDef) -> Option<Batching> {
        treats_rows_apart(table, &Event::INSERT).then_some(Batching::Rows)
    }

    pub(crate) fn of(table: &TableDef, write: &Write) -> Option<Batching> {
        let returns_own_rows = write.returning.as_ref().is_none_or(|returning| {
            returning.drawn.is_empty()
                && returning.query.set_calls().is_empty()
                && returning.query.expressions().into_iter().all(|expr| is_pure(expr) && !reads_parameter(expr))
        });
        (returns_own_rows && write.with.is_empty() && write.target.views.is_empty()).then_some(())?;
        let (set, condition) = match &write.action {
            Action::Insert(insert) => {
                (treats_rows_apart(table, &Event::INSERT) && lists_values(&insert.rows)).then_some(())?;
                match insert.conflict.as_ref().and_then(|conflict| conflict.update.as_ref()) {
                    Some(update) => (Some(&update.set), &update.condition),
                    None => return Some(Batching::Rows),
                }
            }
            Action::Change(change) => {
                key_values(table, &write.target, change).map(|_| (change.set.as_ref(), &change.filter))?
            }
            Action::Merge(_) => return None,
        };
        let event = set.map_or(Event::DELETE, |set| Event::update(table, set.iter().map(|(id, _)| *id).collect()));
        let values = || set.into_iter().flatten().map(|(_, value)| value).chain(condition);
        // An update that frees a key would let an earlier statement take it.
        let keeps_keys = set.is_none() || event.keeps_keys(table);
        (keeps_keys && treats_rows_apart(table, &event) && values().all(is_pure)).then_some(())?;
        let only_proposes = matches!(write.action, Action::Insert(_)) && !values().any(reads_parameter);
        Some(if only_proposes { Batching::Rows } else { Batching::Joined })
    }
}

/// The positions of the columns of a unique key, and the values that the condition equates them with. These read no column.
pub(crate) fn key_values<'a>(table: &TableDef, target: &Target, change: &'a Change) -> Option<Vec<(usize, &'a Expr)>> {
    (change.cursor.is_none() && change.from == target.source()).then_some(())?;
    let mut parts = Vec::new();
    conjuncts(change.filter.as_ref()?, &mut parts);
    let value_of = |at: usize| {
        let sides = parts.iter().filter_map(|part| match &part.kind {
            ExprKind::Compare { left, op: Comparison::Eq, right } => Some([(&**left, &**right), (&**right, &**left)]),
            _ => None,
        });
        let mut own =
            sides.flatten().filter(|(column, _)| unwidened(column).as_column() == Some(target.columns[at].id));
        own.find(|(_, value)| is_known_ahead(value)).map(|(_, value)| (at, value))
    };
    table
        .valid_keys()
        .filter(|key| key.computed.is_none())
        .find_map(|key| key_positions(table, key)?.into_iter().map(value_of).collect())
}

/// Without a cast that keeps the value.
fn unwidened(expr: &Expr) -> &Expr {
    match &expr.kind {
        ExprKind::Cast(inner, _) if expr.ty.is_integer() && inner.ty.is_integer() => inner,
        ExprKind::Cast(inner, _) if expr.ty == PgType::Text && matches!(inner.ty, PgType::Varchar(_)) => inner,
        _ => expr,
    }
}

/// Whether nothing that the table does with a row depends on which other rows have been written.
fn treats_rows_apart(table: &TableDef, event: &Event) -> bool {
    let removes = event.writing == Writing::Delete;
    let is_handled = table.demands().all(|demand| match demand {
        Demand::Constraint(Key(_) | Check(_)) | Demand::GeneratedColumn(_) | Demand::Policies(_) => true,
        Demand::Constraint(ForeignKey(key)) => key.references != table.id && table.partition.of.is_none(),
        Demand::Trigger(trigger) => !event.fires(trigger),
        Demand::ReferencedBy(_) => !removes,
        Demand::Partitioning(partition) => !removes || partition.of.is_none(),
        _ => false,
    });
    is_handled
        && catalog::expressions(table)
            .into_iter()
            .all(|(part, stored)| !is_row_rule(part) || stored.expr().is_ok_and(is_pure))
}

fn is_row_rule(part: Part) -> bool {
    matches!(part, Part::Check(_) | Part::Generated(_) | Part::Policy(_))
}

/// Whether it is VALUES, which may be computed a column at a time, and before the rows of earlier statements are written.
fn lists_values(rows: &Query) -> bool {
    let (mut is_list, mut sequences) = (true, Vec::new());
    rows.visit_queries(&mut |query| {
        is_list &= query.set_calls().is_empty() && query.sources().iter().all(|it| matches!(it.rows, Rows::Query(_)));
        is_list &= !matches!(query.body, Body::SetOperation(_)) && query.sources().len() <= 1;
    });
    let mut is_unordered = |call: &Call| match call.function.name {
        "nextval" if sequences.contains(&call.args) || call.args.iter().any(reads_parameter) => false,
        "nextval" => {
            sequences.push(call.args.clone());
            true
        }
        name => !ORDERED_FUNCTIONS.iter().any(|ordered| name.starts_with(ordered)),
    };
    is_list && rows.expressions().into_iter().all(|expr| calls_only(expr, &mut is_unordered))
}

fn is_pure(expr: &Expr) -> bool {
    calls_only(expr, &mut |call| call.function.volatility != Volatility::Volatile)
}

/// Whether it reads no table, and calls only built-in functions that are `allowed`. A batch has only one statement time.
fn calls_only(expr: &Expr, allowed: &mut dyn FnMut(&Call) -> bool) -> bool {
    let mut holds = !expr.needs_inlining();
    expr.visit(&mut |part| match &part.kind {
        ExprKind::Call(call) => {
            holds &=
                call.function.place != Place::Session && call.function.name != "statement_timestamp" && allowed(call)
        }
        ExprKind::Subquery(_) => holds = false,
        _ => {}
    });
    holds
}

/// Whether the parameters alone decide its value, as they do for `$1::int`, `NEW.id` and `i + 1`.
pub(crate) fn is_input(expr: &Expr) -> bool {
    reads_parameter(expr) && is_known_ahead(expr)
}

/// Whether it can be computed before any row is read.
pub(crate) fn is_known_ahead(expr: &Expr) -> bool {
    let mut reads_column = false;
    expr.visit(&mut |part| reads_column |= part.as_column().is_some());
    !reads_column && is_pure(expr)
}

fn reads_parameter(expr: &Expr) -> bool {
    let mut reads = false;
    expr.visit(&mut |part| reads |= matches!(part.kind, ExprKind::Parameter(_)));
    reads
}
