//! What is stored for a call of an aggregate function, and how its result comes of that.
//!
//! | call | stored |
//! |---|---|
//! | `count`, `sum`, `min`, `max`, `bool_*`, `bit_*`, summaries of hyperfunctions | its result |
//! | `avg` of floats, integers and decimals | `count` and `sum` |
//! | `first`, `last` | its result, and the least or greatest key |
//! | any other | the fields of its accumulator's state: moments, or the values themselves |
//!
//! This is a format on disk. `tests/compat` has partials of each kind, which every later version must read.

use super::scalar_functions::PartialsScalar;
use super::state_functions::{Aggregation, StateAggregate};
use crate::registry::FUNCTIONS;
use aggregates::{Kind, Property};
use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{AggregateUDF, Expr, ExprSchemable, ScalarUDF, cast, lit};
use functions::casts::cast::cast_call;
use functions::error::raise;
use functions::types::NUMERIC;
use hyperfunctions::{Accuracy, ROLLUP, ROLLUP_OF_HISTORY, accuracy_of};
use proto::Error;
use std::sync::Arc;
use types::PgType;

pub struct States {
    /// Calls of aggregate functions over the source's rows.
    pub calls: Vec<Expr>,
    pub accuracy: Accuracy,
    merge: Merge,
}

enum Merge {
    /// The first state is the result, and this function merges them.
    Results(Kind),
    /// The state is the summary of a hyperfunction.
    Rollup,
    Accumulator(Aggregation),
}

/// `count(*)`.
pub fn rows_count() -> Expr {
    Kind::Count.call(lit(1_i64))
}

impl States {
    /// Of an analyzed call.
    ///
    /// # Errors
    /// `0A000` for one whose states cannot be stored.
    pub fn of(expr: &Expr, schema: &DFSchema) -> Result<States> {
        let Expr::AggregateFunction(call) = expr else { return Err(unstorable(&expr.to_string())) };
        let (kind, name, params) = (Kind::of(&call.func), call.func.name(), &call.params);
        let Some(first) = params.args.first() else { return Err(unstorable(name)) };
        let (argument, result) = (first.get_type(schema)?, expr.get_type(schema)?);
        let of = |kind: Kind, argument: &Expr| with_filter_of(call, kind.function(), vec![argument.clone()]);
        let sums = if argument.is_floating() { Accuracy::Rounded } else { Accuracy::Exact };
        let by_results = |calls, accuracy| Ok(States { calls, accuracy, merge: Merge::Results(kind) });
        let by_accumulator =
            |calls, accuracy| Ok(States { calls, accuracy, merge: Merge::Accumulator(aggregation(call, schema)?) });
        if params.distinct || !params.order_by.is_empty() {
            return States::of_fields(call, schema, Accuracy::ViewsOnly);
        }
        match (kind, &argument) {
            _ if kind.has(Property::MergesResults) => by_results(vec![expr.clone()], Accuracy::Exact),
            (Kind::First | Kind::Last, _) => {
                let key = of(if kind == Kind::First { Kind::Min } else { Kind::Max }, &params.args[1]);
                by_results(vec![expr.clone(), key], Accuracy::Rounded)
            }
            (Kind::Count, _) => by_accumulator(vec![of(Kind::Count, &counted(first))], Accuracy::Exact),
            (Kind::Sum, DataType::Float32) => {
                by_accumulator(vec![of(Kind::Sum, &cast(first.clone(), DataType::Float64))], sums)
            }
            (Kind::Sum, _) if matches!(result, DataType::Int64 | DataType::Decimal128(..)) => {
                by_accumulator(vec![expr.clone()], sums)
            }
            (Kind::Sum, _) => by_results(vec![expr.clone()], sums),
            (Kind::Avg, DataType::Float64 | DataType::Decimal128(..=28, _)) => {
                let summed = match first {
                    Expr::Cast(widened)
                        if !argument.is_floating()
                            && widened.expr.get_type(schema)? == DataType::Int32
                            && argument == DataType::Decimal128(20, 0) =>
                    {
                        &widened.expr
                    }
                    first => first,
                };
                by_accumulator(vec![of(Kind::Count, &counted(first)), of(Kind::Sum, summed)], sums)
            }
            // Its sum has more digits than a column of decimals.
            (Kind::Avg, DataType::Decimal128(..)) => {
                States::of(&of(kind, &cast_call(first.clone(), &NUMERIC).ok_or_else(|| unstorable(name))?), schema)
            }
            (Kind::Histogram, _) => States::of_fields(call, schema, Accuracy::Exact),
            _ if kind.has(Property::Moments) => States::of_fields(call, schema, sums),
            _ => match accuracy_of(name) {
                Some(accuracy) => Ok(States { calls: vec![expr.clone()], accuracy, merge: Merge::Rollup }),
                None => States::of_fields(call, schema, Accuracy::ViewsOnly),
            },
        }
    }

    fn of_fields(call: &AggregateFunction, schema: &DFSchema, accuracy: Accuracy) -> Result<States> {
        let (aggregation, name) = (aggregation(call, schema)?, call.func.name());
        // The first half is given its rows in any order.
        let sorts_by_itself = call.params.distinct || call.func.supports_within_group_clause();
        if (aggregation.order.is_some() && !sorts_by_itself)
            || aggregation.planned().and_then(|planned| planned.create_accumulator()).is_err()
        {
            return Err(unstorable(name));
        }
        let field = |(at, ty): (usize, DataType)| {
            let field = Some((at, stored(PgType::from_arrow(&ty), name)?));
            let function = StateAggregate { aggregation: aggregation.clone(), field };
            Ok(with_filter_of(call, Arc::new(function.into()), call.params.args.clone()))
        };
        let calls = aggregation.state_types()?.into_iter().enumerate().map(field).collect::<Result<_>>()?;
        Ok(States { calls, accuracy, merge: Merge::Accumulator(aggregation) })
    }

    /// The aggregate over partials with these states. `of_one_series`: they differ in nothing but their time.
    pub fn merged(&self, states: Vec<Expr>, of_one_series: bool) -> Expr {
        match &self.merge {
            Merge::Rollup => {
                let name = if of_one_series { ROLLUP_OF_HISTORY } else { ROLLUP };
                FUNCTIONS.aggregate(name).expect("it is registered").call(states)
            }
            Merge::Results(kind) => kind.function().call(states),
            Merge::Accumulator(aggregation) => {
                AggregateUDF::from(StateAggregate { aggregation: aggregation.clone(), field: None }).call(states)
            }
        }
    }

    /// The result for a group that has one partial.
    pub fn finished(&self, mut states: Vec<Expr>) -> Expr {
        match &self.merge {
            Merge::Results(_) | Merge::Rollup => states.swap_remove(0),
            Merge::Accumulator(aggregation) => {
                ScalarUDF::from(PartialsScalar::Finish(aggregation.clone())).call(states)
            }
        }
    }
}

fn with_filter_of(call: &AggregateFunction, function: Arc<AggregateUDF>, arguments: Vec<Expr>) -> Expr {
    Expr::AggregateFunction(AggregateFunction::new_udf(
        function,
        arguments,
        false,
        call.params.filter.clone(),
        Vec::new(),
        None,
    ))
}

/// One form for all arguments that are NULL in the same rows, so that they share a column.
fn counted(argument: &Expr) -> Expr {
    match argument {
        Expr::Cast(cast) => counted(&cast.expr),
        Expr::Literal(value, _) if !value.is_null() => lit(1_i64),
        other => other.clone(),
    }
}

fn aggregation(call: &AggregateFunction, schema: &DFSchema) -> Result<Aggregation> {
    let (name, params) = (call.func.name(), &call.params);
    let type_of = |expr: &Expr| stored(PgType::from_field(&expr.to_field(schema)?.1), name);
    let order = match &params.order_by[..] {
        [] => None,
        [key] if call.func.supports_within_group_clause() || key.expr == params.args[0] => {
            Some((!key.asc, key.nulls_first))
        }
        _ => return Err(unstorable(name)),
    };
    let (arguments, result) =
        (params.args.iter().map(type_of).collect::<Result<_>>()?, type_of(&Expr::AggregateFunction(call.clone()))?);
    let comparison = match (Kind::of(&call.func), &params.args[..]) {
        (
            Kind::Mode | Kind::PercentileDisc | Kind::DistinctValues,
            [_, .., Expr::Literal(ScalarValue::Utf8(text), _)],
        ) => text.clone(),
        _ => None,
    };
    Ok(Aggregation { name: name.to_owned(), arguments, comparison, distinct: params.distinct, order, result })
}

fn stored(ty: Option<PgType>, name: &str) -> Result<PgType> {
    ty.filter(|ty| !ty.has_fields()).ok_or_else(|| unstorable(name))
}

fn unstorable(name: &str) -> datafusion::error::DataFusionError {
    raise(
        Error::unsupported(format!("storing the states of this call of {name}"))
            .hint("Store simpler aggregates such as sum and count, and compute the rest in a view on top."),
    )
}
