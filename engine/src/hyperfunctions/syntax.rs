//! What PostgreSQL decides by the types of summaries is decided here by how they are written, before a statement is planned.
//!
//! - `summary -> f(x)` is `f(summary, x)`.
//! - `sum`, `stddev`, `variance`, `corr`, `interpolate`, `unnest` and `into_values` of a summary become the accessor `<name> of …`.
//! - `tstzrange(a, b)` as the bounds of a counter is two arguments.
//! - Accessors that return the values of a summary get one more argument, which tells their type.
//!
//! What is taken for a summary by mistake, or for one of another kind, is refused by the accessor.

use super::accessors::{self, Reader};
use super::aggregates;
use super::arguments::Type;
use super::scalars::NULL_ITEM;
use crate::semantics::rewrite::call;
use crate::{PgType, TableDef};
use sqlparser::ast::{
    BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, Select,
    SelectItem, SetExpr, Statement, TableAlias, TableFactor, TableFunctionArgs, Value, Visitor, VisitorMut,
};
use std::collections::HashMap;
use std::ops::ControlFlow;
use syntax::walk;

/// They give a summary of the kind of their first argument.
const PASSING: [&str; 11] = [
    "rollup",
    "rolling",
    "lag",
    "lead",
    "first",
    "last",
    "coalesce",
    "with_bounds",
    "trim_to",
    "interpolate",
    "interpolate of summary",
];
/// A name may stand for another that does, so deep.
const NAMES_DEPTH_MAX: usize = 16;

/// What the columns are made of that a statement may read.
#[derive(Default)]
pub(crate) struct SummaryNames(HashMap<String, Vec<Origin>>);

enum Origin {
    /// The aggregate; empty where it is not known.
    Summary(&'static str),
    Column(String),
}

/// Of an accessor, as users write it.
pub fn shown_name(name: &str) -> &str {
    name.split(' ').next().unwrap_or(name)
}

fn last_name(name: &ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map(|name| name.value.to_ascii_lowercase()).unwrap_or_default()
}

fn arguments(function: &Function) -> &[FunctionArg] {
    if let FunctionArguments::List(list) = &function.args { &list.args } else { &[] }
}

fn value_of(argument: Option<&FunctionArg>) -> Option<&Expr> {
    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = argument? { Some(value) } else { None }
}

fn argument(value: Expr) -> FunctionArg {
    FunctionArg::Unnamed(FunctionArgExpr::Expr(value))
}

/// The most telling first.
fn origins(expr: &Expr) -> Vec<Origin> {
    match expr {
        Expr::Identifier(name) => vec![Origin::Column(name.value.to_ascii_lowercase())],
        Expr::CompoundIdentifier(names) => {
            names.last().map(|name| Origin::Column(name.value.to_ascii_lowercase())).into_iter().collect()
        }
        Expr::Nested(inner) => origins(inner),
        Expr::Subquery(query) => match query.body.as_ref() {
            SetExpr::Select(select) => {
                select.projection.iter().filter_map(named).flat_map(|(_, expr)| origins(expr)).collect()
            }
            _ => Vec::new(),
        },
        Expr::Function(function) => {
            let name = last_name(&function.name);
            let passed = value_of(arguments(function).first()).filter(|_| PASSING.contains(&name.as_str()));
            let own = aggregates::find(&name)
                .map(|aggregate| Origin::Summary(if passed.is_some() { "" } else { aggregate.name }));
            passed.into_iter().flat_map(origins).chain(own).collect()
        }
        _ => Vec::new(),
    }
}

fn named(item: &SelectItem) -> Option<(String, &Expr)> {
    match item {
        SelectItem::ExprWithAlias { expr, alias } => Some((alias.value.to_ascii_lowercase(), expr)),
        SelectItem::UnnamedExpr(expr @ Expr::Function(function)) => Some((last_name(&function.name), expr)),
        SelectItem::UnnamedExpr(expr) => Some((String::new(), expr)),
        _ => None,
    }
}

impl Visitor for SummaryNames {
    type Break = ();

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        select
            .projection
            .iter()
            .filter_map(named)
            .for_each(|(name, expr)| self.0.entry(name).or_default().extend(origins(expr)));
        ControlFlow::Continue(())
    }
}

impl SummaryNames {
    pub fn add_statement(&mut self, statement: &Statement) {
        let _ = walk::visit(statement, self);
    }

    pub fn add_table(&mut self, table: &TableDef) {
        for column in table.columns.iter().filter(|column| column.ty == PgType::Bytea) {
            self.0.entry(column.name.to_ascii_lowercase()).or_default().push(Origin::Summary(""));
        }
    }

    /// Whether the statement means something else with them than without.
    pub fn matter_in(&self, statement: &Statement) -> bool {
        let [with, without] = [self, &SummaryNames::default()].map(|names| {
            let mut statement = statement.clone();
            names.resolve(&mut statement);
            statement
        });
        with != without
    }

    pub fn resolve(&self, statement: &mut Statement) {
        let _ = walk::visit_mut(statement, &mut Resolver(self));
    }

    /// The aggregate that has made the value, if it is a summary; empty where that is not known.
    fn maker(&self, value: &Expr) -> Option<&'static str> {
        let own = origins(value);
        let (mut level, mut seen, mut found) = (own.iter().collect::<Vec<_>>(), Vec::new(), None);
        for _ in 0..NAMES_DEPTH_MAX {
            for origin in std::mem::take(&mut level) {
                match origin {
                    Origin::Summary("") => found = Some(""),
                    Origin::Summary(maker) => return Some(maker),
                    Origin::Column(name) if seen.contains(&name) => {}
                    Origin::Column(name) => {
                        seen.push(name);
                        level.extend(self.0.get(name).into_iter().flatten());
                    }
                }
            }
        }
        found
    }

    fn call(&self, name: &mut ObjectName, arguments: &mut Vec<FunctionArg>, is_piped: bool) {
        let Some(first) = value_of(arguments.first()) else { return };
        let mut own = last_name(name);
        let of = match own.as_str() {
            "sum" | "stddev" | "variance" | "corr" | "interpolate" | "unnest" => {
                (is_piped || self.maker(first).is_some()).then_some("summary")
            }
            "into_values" if arguments.len() == 2 => Some("rows"),
            "into_values" => match self.maker(first) {
                Some("state_agg" | "compact_state_agg") => Some("states"),
                Some("freq_agg" | "mcv_agg") => Some("frequencies"),
                Some("max_n" | "min_n") => Some("extremes"),
                _ => None,
            },
            _ => None,
        };
        if let Some(of) = of {
            own = format!("{own} of {of}");
            *name = ObjectName::from(vec![Ident::with_quote('"', &own)]);
        }
        if matches!(
            accessors::find(&own).map(|accessor| &accessor.reader),
            Some(Reader::Array(Type::Any, _) | Reader::Rows([(_, Type::Any), ..], _))
        ) {
            let typed = call(NULL_ITEM, vec![first.clone()]);
            let left_out = (own == "topn" && arguments.len() == 1).then(|| Expr::value(Value::Null));
            arguments.extend(left_out.into_iter().chain([typed]).map(argument));
        }
        if matches!(own.as_str(), "counter_agg" | "gauge_agg" | "with_bounds")
            && let Some(Expr::Function(range)) = value_of(arguments.last())
            && last_name(&range.name) == "tstzrange"
        {
            let bounds = self::arguments(range).to_vec();
            arguments.splice(arguments.len() - 1.., bounds);
        }
    }
}

/// `summary -> accessor(…)` as a call.
fn piped(expr: &Expr) -> Option<Function> {
    let Expr::BinaryOp { left, op: BinaryOperator::Arrow, right } = expr else { return None };
    let Expr::Function(function) = right.as_ref() else { return None };
    let name = last_name(&function.name);
    // `document -> sum(n)` is JSON's.
    let takes_no_values = arguments(function).iter().all(|own| matches!(value_of(Some(own)), Some(Expr::Value(own)) if matches!(own.value, Value::SingleQuotedString(_))));
    let accessor = accessors::find(&name)
        .or_else(|| accessors::ACCESSORS.iter().find(|own| shown_name(own.name) == name && takes_no_values))?;
    let (at, mut function) = (accessor.parameters.0.iter().position(|ty| *ty == Type::Blob)?, function.clone());
    let FunctionArguments::List(list) = &mut function.args else { return None };
    list.args.insert(at.min(list.args.len()), argument(left.as_ref().clone()));
    Some(function)
}

struct Resolver<'a>(&'a SummaryNames);

impl VisitorMut for Resolver<'_> {
    type Break = ();

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let is_piped = piped(expr).map(|function| *expr = Expr::Function(function)).is_some();
        if let Expr::Function(Function { name, args: FunctionArguments::List(list), .. }) = expr {
            self.0.call(name, &mut list.args, is_piped);
        }
        ControlFlow::Continue(())
    }

    /// Columns keep the names that they were written with.
    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(Expr::Function(function)) = item
                && let Some(accessor) = accessors::find(&last_name(&function.name))
            {
                *item = SelectItem::ExprWithAlias {
                    expr: Expr::Function(function.clone()),
                    alias: Ident::new(shown_name(accessor.name)),
                };
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::UNNEST { array_exprs, alias, with_ordinality, .. } = factor
            && matches!(&array_exprs[..], [value] if self.0.maker(value).is_some())
        {
            let (name, args) =
                (ObjectName::from(vec![Ident::new("unnest")]), array_exprs.drain(..).map(argument).collect());
            *factor = TableFactor::Function {
                lateral: true,
                name,
                args,
                alias: alias.take(),
                with_ordinality: *with_ordinality,
            };
        }
        if let TableFactor::Table { name, args: Some(TableFunctionArgs { args, .. }), alias, .. }
        | TableFactor::Function { name, args, alias, .. } = factor
        {
            self.0.call(name, args, false);
            if let Some(accessor) = accessors::find(&last_name(name)) {
                alias.get_or_insert_with(|| TableAlias {
                    explicit: true,
                    name: Ident::new(shown_name(accessor.name)),
                    columns: Vec::new(),
                    at: None,
                });
            }
        }
        ControlFlow::Continue(())
    }
}
