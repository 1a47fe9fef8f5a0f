//! Calls of aggregates. Each becomes a column of the innermost query whose columns it reads.

use super::calls::{Given, described};
use super::sort_key;
use crate::scope::{Clause, Role};
use crate::{Binder, errors};
use proto::{Error, Result, SqlState};
use syntax::ast::{self, NullTreatment};
use tree::signatures::{CallForm, Kind, Unresolved, functions};
use tree::{Aggregate, Call, Comparison, Computed, Expr, SortKey, Test, Volatility};
use types::PgType;

/// PostgreSQL's limit: the result of GROUPING is an `integer`.
const GROUPING_ARGUMENTS_MAX: usize = 31;

pub(super) fn plain(call: Call) -> Aggregate {
    let Call { function, args, .. } = call;
    Aggregate { function, args, distinct: false, order_by: Vec::new(), filter: None, ignore_nulls: false }
}

fn check_within_group(function: &ast::FuncCall) -> Result<()> {
    match (function.within_group.is_empty(), function.order_by.is_empty(), function.distinct) {
        (false, false, _) => Err(errors::syntax("cannot use multiple ORDER BY clauses with WITHIN GROUP")),
        (false, _, true) => Err(errors::syntax("cannot use DISTINCT with WITHIN GROUP")),
        _ => Ok(()),
    }
}

impl Binder<'_> {
    pub(super) fn aggregate_or_window(
        &mut self,
        name: &str,
        given: Vec<Given>,
        function: &ast::FuncCall,
    ) -> Result<Expr> {
        let own = match self.chosen_routine(&function.name, &given) {
            _ if !function.within_group.is_empty() => None,
            Ok(Some(own)) if own.0.is_aggregate() => Some(own),
            chosen if function.over.is_none() || functions(name).is_empty() => match chosen? {
                Some(_) => {
                    let message = format!("{name} is neither a window function nor an aggregate function");
                    return Err(errors::wrong_object(message));
                }
                None => None,
            },
            _ => None,
        };
        check_within_group(function)?;
        let filter = function.filter.as_ref().map(|filter| self.condition("FILTER", filter)).transpose()?;
        if self.roles_read(&filter, self.depth()).contains(&Role::Aggregate) && function.over.is_none() {
            return Err(errors::grouping("aggregate functions are not allowed in FILTER"));
        }
        if !function.within_group.is_empty() {
            return self.ordered_set(name, given, function, filter);
        }
        if super::special::is_special(name, &given) {
            return Err(errors::syntax(format!("{name} takes no DISTINCT, ORDER BY, FILTER or OVER")));
        }
        let mut bound = match own {
            Some(own) => self.routine_call(own, given)?,
            None => self.resolve(name, given, CallForm { over: function.over.is_some(), ..CallForm::default() })?,
        };
        // DISTINCT compares the arguments, and `json` has no equality.
        if !function.distinct {
            self.add_json_casts(&mut bound.call)?;
        }
        let kind = bound.call.function.kind;
        let mut order_by = self.sort_keys(&function.order_by)?;
        // As in PostgreSQL, a key that is also an argument has that argument's type, so `string_agg` sorts a `citext` as a text.
        for key in order_by.iter_mut().filter(|key| key.expr.ty == PgType::Citext) {
            let is_key = |arg: &&Expr| matches!(&arg.kind, tree::ExprKind::Cast(value, tree::Coercion::Implicit) if **value == key.expr);
            if let Some(arg) = bound.call.args.iter().find(is_key) {
                key.expr = arg.clone();
            }
        }
        let (distinct, ignore_nulls) = (function.distinct, function.null_treatment == Some(NullTreatment::Ignore));
        let call = Aggregate { distinct, order_by, filter, ignore_nulls, ..plain(bound.call) };
        match (kind, &function.over) {
            (Kind::Aggregate | Kind::Window, Some(over)) => self.window_column(call, bound.ty, over),
            (Kind::Aggregate, None) => self.aggregate_column(call, bound.ty),
            (Kind::Window, None) => {
                Err(errors::wrong_object(format!("window function {name} requires an OVER clause")))
            }
            _ => Err(not_an_aggregate(name, &call, function)),
        }
    }

    fn ordered_set(
        &mut self,
        name: &str,
        mut given: Vec<Given>,
        function: &ast::FuncCall,
        filter: Option<Expr>,
    ) -> Result<Expr> {
        if function.over.is_some() {
            return Err(errors::not_allowed(format!("OVER is not supported for ordered-set aggregate {name}"))
                .hint("Compute the aggregate with GROUP BY in a subquery, and join its result."));
        }
        let keys = self.sort_keys(&function.within_group)?;
        if matches!(name, "rank" | "dense_rank" | "percent_rank" | "cume_dist") {
            return self.hypothetical(name, given.into_iter().map(|given| given.value).collect(), keys, filter);
        }

        let (direct_count, ordered_count) = (given.len(), keys.len());
        given.extend(keys.into_iter().map(|key| Given::unnamed(key.expr)));
        let has_builtin = functions(name).iter().any(|it| it.kind == Kind::OrderedSet);
        let chosen = match self.chosen_within_group(&function.name, &given, ordered_count) {
            Err(_) if has_builtin => None,
            chosen => chosen?,
        };
        let mut bound = match (chosen.as_ref().and_then(|(own, _)| own.direct_count()), chosen) {
            (Some(count), Some(own)) if count == direct_count => self.routine_call(own, given)?,
            (Some(count), _) => {
                let hint =
                    format!("The ordered-set aggregate {name} takes {count} of its arguments before WITHIN GROUP.");
                return Err(errors::no_function(&described(name, &given), Unresolved::NoMatch).hint(hint));
            }
            (None, other) if !has_builtin && (other.is_some() || super::calls::is_callable(name, &given)) => {
                let message = format!("{name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP");
                return Err(errors::wrong_object(message));
            }
            _ => self.resolve(name, given, CallForm { ordered_count, ..CallForm::default() })?,
        };
        let keys = bound.call.args.split_off(direct_count).into_iter().zip(&function.within_group);
        let order_by = keys.map(|(expr, written)| sort_key(expr, written)).collect::<Result<_>>()?;
        self.aggregate_column(Aggregate { order_by, filter, ..plain(bound.call) }, bound.ty)
    }

    /// The column that the call's query computes for it.
    pub(super) fn aggregate_column(&mut self, call: Aggregate, ty: PgType) -> Result<Expr> {
        let direct = if call.function.is_own_ordered_set() { &call.args[..] } else { &[] };
        let level = self.level_of(call.expressions().into_iter().skip(direct.len()), "aggregate functions")?;
        if self.columns_read(direct).into_iter().any(|column| self.facts(column).level > level) {
            let message = "outer-level aggregate cannot contain a lower-level variable in its direct arguments";
            return Err(errors::grouping(message));
        }
        for role in self.roles_read(call.expressions(), level) {
            match role {
                Role::Aggregate => return Err(errors::grouping("aggregate function calls cannot be nested")),
                Role::Window => {
                    return Err(errors::grouping("aggregate function calls cannot contain window function calls"));
                }
                Role::Set(_) => {
                    let message = "aggregate function calls cannot contain set-returning function calls";
                    let hint = "You might be able to move the set-returning function into a LATERAL FROM item.";
                    return Err(errors::not_allowed(message).hint(hint));
                }
                Role::Input | Role::Output => {}
            }
        }
        let is_argument = |key: &SortKey| call.args.iter().any(|arg| key.is_argument(arg));
        if call.distinct && !call.order_by.iter().all(is_argument) {
            let message = "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list";
            return Err(errors::bad_reference(message));
        }
        let is_stable = call.expressions().iter().all(|expr| expr.volatility() != Volatility::Volatile);
        if let Some(known) = self.levels[level].aggregates.iter().find(|known| is_stable && known.value == call) {
            return Ok(known.column.read());
        }
        let column = self.new_column(call.function.label(), ty, Role::Aggregate);
        self.facts_mut(column.id).level = level;
        let value = column.read();
        self.levels[level].aggregates.push(Computed { column, value: call });
        Ok(value)
    }

    /// `GROUPING(a, b)`. Its arguments are matched with the keys once those are known.
    pub(super) fn grouping_mask(&mut self, arguments: Vec<Expr>) -> Result<Expr> {
        if arguments.len() > GROUPING_ARGUMENTS_MAX {
            return Err(Error::new(SqlState::TOO_MANY_ARGUMENTS, "GROUPING must have fewer than 32 arguments"));
        }
        let arguments = arguments.into_iter().map(|value| self.typed(value)).collect::<Result<Vec<_>>>()?;
        let level = self.level_of(&arguments, "grouping operations")?;
        if let Some(known) = self.levels[level].masks.iter().find(|known| known.value == arguments) {
            return Ok(known.column.read());
        }
        let column = self.new_column("grouping", PgType::Int4, Role::Aggregate);
        self.facts_mut(column.id).level = level;
        let value = column.read();
        self.levels[level].masks.push(Computed { column, value: arguments });
        Ok(value)
    }

    /// The query that an aggregate over these expressions belongs to.
    ///
    /// # Errors
    /// `42803` when that query is in a clause that comes before its groups.
    fn level_of<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>, what: &str) -> Result<usize> {
        let levels = self.columns_read(exprs).into_iter().map(|column| self.facts(column).level);
        let level = levels.max().unwrap_or(self.depth());
        match self.levels[level].clause {
            Clause::Select | Clause::Having | Clause::Qualify => Ok(level),
            clause => Err(errors::grouping(format!("{what} are not allowed in {}", clause.name()))),
        }
    }

    /// `rank(3) WITHIN GROUP (ORDER BY x)` and the like count the rows before a further one. Counts are pushed down.
    fn hypothetical(
        &mut self,
        name: &str,
        values: Vec<Expr>,
        keys: Vec<SortKey>,
        filter: Option<Expr>,
    ) -> Result<Expr> {
        if values.len() != keys.len() {
            let error =
                Error::new(SqlState::UNDEFINED_FUNCTION, format!("function {name} does not exist for these arguments"));
            return Err(error.hint("It takes as many values as there are keys in ORDER BY."));
        }
        if !self.columns_read(&values).is_empty() {
            return Err(Error::unsupported(format!("{name} WITHIN GROUP of a column"))
                .hint("Count the rows that sort before the value with count(*) FILTER (WHERE …)."));
        }
        let counted = Expr::all(filter.into_iter().collect());
        let before = self.comes_first(&keys, &values, name == "cume_dist")?;
        let before = Expr::all(vec![counted.clone(), before]);
        let one = || Expr::integer(PgType::Int8, 1);
        let (dividend, divisor) = match (name, &keys[..]) {
            ("rank", _) => return self.count(None, before).and_then(|count| self.operator("+", vec![count, one()])),
            ("dense_rank", [key]) => {
                let nulls =
                    self.count(None, Expr::all(vec![before.clone(), key.expr.clone().is(Test::Null, false)]))?;
                let terms = vec![self.count(Some(&key.expr), before)?, self.call_by_name("least", vec![nulls, one()])?];
                return self.operator("+", terms).and_then(|count| self.operator("+", vec![count, one()]));
            }
            ("dense_rank", _) => {
                return Err(Error::unsupported("dense_rank WITHIN GROUP by several keys")
                    .hint("Count the distinct keys that sort before the value in a subquery, and add 1."));
            }
            ("percent_rank", _) => {
                let all = self.count(None, counted)?;
                (self.count(None, before)?, self.call_by_name("greatest", vec![all, one()])?)
            }
            _ => {
                let (before, all) = (self.count(None, before)?, self.count(None, counted)?);
                (self.operator("+", vec![before, one()])?, self.operator("+", vec![all, one()])?)
            }
        };
        let dividend = self.cast(dividend, &PgType::Float8)?;
        self.operator("/", vec![dividend, divisor])
    }

    /// Counts the rows that fulfil `filter`, or their distinct values.
    fn count(&mut self, distinct: Option<&Expr>, filter: Expr) -> Result<Expr> {
        let bound = self.builtin_call("count", distinct.into_iter().cloned().collect())?;
        let call = Aggregate { distinct: distinct.is_some(), filter: Some(filter), ..plain(bound.call) };
        self.aggregate_column(call, bound.ty)
    }

    /// Whether a row is sorted before one that has these values.
    fn comes_first(&mut self, keys: &[SortKey], values: &[Expr], if_equal: bool) -> Result<Expr> {
        keys.iter().zip(values).rev().try_fold(Expr::boolean(if_equal), |rest, (key, value)| {
            let op = if key.descending { Comparison::Gt } else { Comparison::Lt };
            let by_value = self.builtin_compare(key.expr.clone(), op, value.clone())?;
            let value_is_null = self.typed(value.clone())?.is(Test::Null, key.nulls_first);
            let by_null = Expr::all(vec![key.expr.clone().is(Test::Null, !key.nulls_first), value_is_null]);
            let equal = self.builtin_compare(key.expr.clone(), Comparison::NotDistinct, value.clone())?;
            Ok(Expr::any(vec![by_value, by_null, Expr::all(vec![equal, rest])]))
        })
    }
}

fn not_an_aggregate(name: &str, call: &Aggregate, function: &ast::FuncCall) -> Error {
    let clause = match () {
        () if call.distinct => "DISTINCT",
        () if !call.order_by.is_empty() => "ORDER BY",
        () if call.filter.is_some() => "FILTER",
        () if function.over.is_some() => {
            let message = format!("OVER specified, but {name} is not a window function nor an aggregate function");
            return errors::wrong_object(message);
        }
        () => "IGNORE NULLS",
    };
    errors::wrong_object(format!("{clause} specified, but {name} is not an aggregate function"))
}
