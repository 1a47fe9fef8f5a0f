//! What `inline` does to trees: it examines them, copies them with new ids, and puts arguments in the places of parameters.

use crate::stored::renumber_ctes;
use std::collections::HashMap;
use std::convert::Infallible;
use tree::signatures::Place;
use tree::{
    Body, Case, Column, ColumnRef, Comparison, Computed, Constant, Expr, ExprKind, FromEntry, FromItem, Function,
    Query, Rows, Select, Subquery, SubqueryKind, Test, Volatility,
};
use types::PgType;

/// What some part of a tree is or does.
#[derive(Default, Clone, Copy)]
pub(super) struct Facts {
    pub parts_count: usize,
    pub has_query: bool,
    pub is_volatile: bool,
    /// Or it has a cast to a domain.
    pub calls_routine: bool,
    /// A node cannot compute it.
    pub calls_host: bool,
    pub calls_session: bool,
    /// It calls the session for something volatile, which may write.
    pub has_effects: bool,
}

impl Facts {
    pub fn of(expr: &Expr) -> Facts {
        let mut facts = Facts::default();
        expr.visit(&mut |part| facts.note(part));
        expr.visit_queries(&mut |query| facts.note_query(query));
        facts
    }

    pub fn of_query(query: &Query) -> Facts {
        let mut facts = Facts::default();
        query.visit(&mut |part| facts.note(part));
        query.visit_queries(&mut |query| facts.note_query(query));
        facts
    }

    fn note(&mut self, part: &Expr) {
        self.parts_count += 1;
        self.calls_routine |= matches!(part.kind, ExprKind::Checked(..));
        if let ExprKind::Call(call) = &part.kind {
            self.note_call(&call.function);
        }
    }

    fn note_query(&mut self, query: &Query) {
        self.has_query = true;
        if !query.locks().is_empty() {
            (self.is_volatile, self.calls_host, self.calls_session, self.has_effects) = (true, true, true, true);
        }
        query.set_calls().into_iter().for_each(|set| self.note_call(&set.call.function));
        query.aggregates().into_iter().for_each(|call| self.note_call(&call.function));
    }

    fn note_call(&mut self, function: &Function) {
        let (is_volatile, place) = (function.volatility == Volatility::Volatile, function.place);
        self.is_volatile |= is_volatile;
        self.calls_routine |= function.routine().is_some();
        self.calls_host |= place != Place::Anywhere;
        self.calls_session |= place == Place::Session;
        self.has_effects |= is_volatile && place == Place::Session;
    }
}

/// The ids that a statement has not used.
#[derive(Default)]
pub(crate) struct Ids {
    columns_count: u32,
    ctes_count: u32,
}

impl Ids {
    pub fn after(query: &Query) -> Ids {
        let mut ids = Ids::default();
        query.visit_queries(&mut |query| {
            let presences = query.sources().into_iter().filter_map(|source| source.presence);
            let columns = query.introduced().into_iter().map(|column| column.id).chain(presences);
            ids.columns_count = columns.map(|id| id.0 + 1).fold(ids.columns_count, u32::max);
            ids.ctes_count = query.with.iter().map(|cte| cte.id.0 + 1).fold(ids.ctes_count, u32::max);
        });
        ids
    }

    fn next(&mut self) -> ColumnRef {
        self.columns_count += 1;
        ColumnRef(self.columns_count - 1)
    }

    pub fn column(&mut self, name: &str, ty: PgType) -> Column {
        Column { id: self.next(), name: name.to_owned(), ty }
    }

    pub fn column_like(&mut self, other: &Column) -> Column {
        self.column(&other.name, other.ty.clone())
    }

    /// A copy of a query that reads nothing around it.
    pub fn renumbered(&mut self, query: &Query) -> Query {
        let (mut copy, mut columns, mut ctes) = (query.clone(), HashMap::new(), HashMap::new());
        copy.visit_queries_mut(&mut |query| {
            query.renumber_introduced(&mut |id| *columns.entry(id).or_insert_with(|| self.next()));
            renumber_ctes(query, &mut ctes, &mut self.ctes_count);
        });
        copy.expressions_mut().into_iter().for_each(|expr| expr.renumber_reads(&columns));
        copy
    }

    pub fn select(&mut self, values: Vec<Expr>, from: Option<FromItem>, filter: Option<Expr>) -> Query {
        let output = |value: Expr| Computed {
            column: Column { id: self.next(), name: "value".to_owned(), ty: value.ty.clone() },
            value,
        };
        let outputs = values.into_iter().map(output).collect::<Vec<_>>();
        let columns = outputs.iter().map(|output| output.column.clone()).collect();
        Query::new(Body::Select(Box::new(Select { from, filter, outputs, ..Select::default() })), columns)
    }

    pub fn filtered(&mut self, query: Query, filter: Option<Expr>) -> Query {
        let columns = query.columns.iter().map(|own| self.column_like(own)).collect::<Vec<_>>();
        let values = columns.iter().map(Column::read).collect();
        let source = FromEntry { name: "subquery".to_owned(), rows: Rows::Query(query), columns, presence: None };
        self.select(values, Some(FromItem::Source(Box::new(source))), filter)
    }
}

/// The one column of the query's first row, or NULL.
pub(super) fn first_value(mut query: Query, ids: &mut Ids) -> Expr {
    let is_bare = query.with.is_empty() && query.limit.is_none() && query.offset.is_none();
    if let Body::Select(select) = &mut query.body
        && is_bare
        && select.from.is_none()
        && [&select.filter, &select.having, &select.qualify].iter().all(|clause| clause.is_none())
        && select.grouping.is_none()
        && select.windows.is_empty()
        && select.sets.is_empty()
    {
        return select.outputs.swap_remove(0).value;
    }
    let one = Expr::integer(PgType::Int8, 1);
    if query.with_ties || query.limit.as_ref().is_some_and(|limit| *limit != one) {
        query = ids.filtered(query, None);
    }
    query.limit = Some(one);
    Expr::new(query.columns[0].ty.clone(), ExprKind::Subquery(Box::new(Subquery { kind: SubqueryKind::Scalar, query })))
}

/// The body of a strict function. A test that is not needed is left out, because a scan can use no condition under a CASE.
pub(super) fn guarded_value(value: Expr, args: &[Expr]) -> Expr {
    let unsure = args.iter().enumerate().filter(|(position, arg)| may_be_null(arg) && !is_null_with(&value, *position));
    let is_null = |(position, arg): (usize, &Expr)| {
        Expr::new(arg.ty.clone(), ExprKind::Parameter(position)).is(Test::Null, false)
    };
    let tests = unsure.map(is_null).collect::<Vec<_>>();
    if tests.is_empty() {
        return value;
    }
    let (ty, branches) = (value.ty.clone(), vec![(Expr::any(tests), Expr::null(value.ty.clone()))]);
    Expr::new(ty, ExprKind::Case(Box::new(Case { operand: None, branches, otherwise: Some(value) })))
}

/// The rows of a strict function: none if an argument is NULL.
pub(super) fn guarded_rows(rows: Query, args: &[Expr], ids: &mut Ids) -> Query {
    let is_given =
        |(position, arg): (usize, &Expr)| Expr::new(arg.ty.clone(), ExprKind::Parameter(position)).is(Test::Null, true);
    let tests = args.iter().enumerate().filter(|(_, arg)| may_be_null(arg)).map(is_given).collect::<Vec<_>>();
    if tests.is_empty() { rows } else { ids.filtered(rows, Some(Expr::all(tests))) }
}

fn may_be_null(arg: &Expr) -> bool {
    arg.as_constant().is_none_or(|constant| *constant == Constant::Null)
}

/// Whether the value is sure to be NULL, without any effect, if that parameter is.
fn is_null_with(value: &Expr, position: usize) -> bool {
    let passes_null = match &value.kind {
        ExprKind::Parameter(own) => return *own == position,
        ExprKind::Call(call) => call.function.strict,
        ExprKind::Compare { op, .. } => !matches!(op, Comparison::Distinct | Comparison::NotDistinct),
        ExprKind::Cast(..) | ExprKind::Not(_) => true,
        _ => false,
    };
    passes_null
        && value.children().into_iter().any(|child| is_null_with(child, position))
        && !Facts::of(value).is_volatile
}

/// How often the expressions read a parameter.
pub(super) fn uses(exprs: &[&Expr], position: usize) -> usize {
    let mut count = 0;
    for expr in exprs {
        expr.visit(&mut |part| count += usize::from(part.kind == ExprKind::Parameter(position)));
    }
    count
}

pub(super) fn substitute(expr: &mut Expr, args: &[Expr]) {
    let Ok(()) = expr.rewrite::<Infallible>(&mut |part| {
        let ExprKind::Parameter(position) = part.kind else { return Ok(true) };
        *part = args[position].clone();
        Ok(false)
    });
}
