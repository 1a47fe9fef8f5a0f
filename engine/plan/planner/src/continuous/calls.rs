//! What partials store for one call of an aggregate function, and how its result is computed from that. The first way that fits is
//! taken:
//!
//! | call | stored |
//! |---|---|
//! | one over the source alone that has mergeable states | its `States` |
//! | a user's aggregate with a combine function | its state, and how many rows have counted |
//! | the first value in some order, which is also `min` and `max` of an enum | that value and its sort keys |
//! | one with joined values that `joined` can take apart | counts, sums and extremes of the source |
//! | any other | all values of the source's columns that it reads (`collected`) |
//!
//! This is a format on disk: a call must keep its way in every later version.

use super::collected::Collected;
use super::grouping::{Grouping, inputs, invalid, is_of_source, replaced};
use super::joined;
use aggregates::Kind;
use datafusion::common::{DFSchema, Result, internal_err};
use datafusion::logical_expr::expr::{AggregateFunction, ScalarFunction};
use datafusion::logical_expr::{Expr, ExprSchemable, lit, when};
use functions::keys::comparison::Key;
use functions::rows::MAKE_ROW;
use functions::types::described;
use functions::{ScalarKind, computes_key};
use hyperfunctions::Accuracy;
use lowering::routine::UserAggregate;
use semantics::continuous::States;
use tree::derived::{Accumulation, Stage};
use types::PgType;

pub(super) enum StoredCall {
    States(Box<States>),
    /// A call over joined partials. The calls within it are over the source's rows, and stand for columns of the partials.
    Nested(Box<AggregateFunction>),
    Collected(Box<Collected>),
}

impl StoredCall {
    /// One for each call of the grouping.
    pub fn all_of(grouping: &Grouping) -> Result<Vec<StoredCall>> {
        let schema = grouping.joined_schema()?;
        let types_of = |way: &StoredCall| -> Result<Vec<PgType>> {
            way.stored().iter().map(|state| stored_type(state, &schema)).collect()
        };
        let is_simple = |way: &StoredCall| types_of(way).is_ok_and(|types| !types.iter().any(is_complex_array));
        let nested = |call| StoredCall::Nested(Box::new(call));
        let of = |expr: &Expr| -> Result<StoredCall> {
            let Expr::AggregateFunction(call) = expr else { return internal_err!("{expr} is not an aggregate") };
            let compact = if is_of_source(expr) {
                let states = States::of(expr, &schema).ok().map(|states| StoredCall::States(Box::new(states)));
                states.or_else(|| combined_states(call).or_else(|| first_of_firsts(call, &schema)).map(nested))
            } else {
                joined::over_partials(call, &schema).map(nested)
            };
            let collected = || StoredCall::Collected(Box::new(Collected::of(call)));
            // Release 0.4 collects the source's columns if that avoids complex arrays, and its partials must stay readable.
            let fits = |way: &StoredCall| is_simple(way) || (types_of(way).is_ok() && !is_simple(&collected()));
            Ok(compact.filter(fits).unwrap_or_else(collected))
        };
        grouping.calls.iter().map(of).collect()
    }

    /// The calls over the source's rows whose results it needs. They may repeat.
    pub fn stored(&self) -> Vec<Expr> {
        match self {
            StoredCall::States(states) => states.calls.clone(),
            StoredCall::Collected(collected) => collected.lists.clone(),
            StoredCall::Nested(call) => {
                let mut found = Vec::new();
                for input in inputs(call).chain(call.params.filter.as_deref()) {
                    replaced(input.clone(), |part| {
                        matches!(part, Expr::AggregateFunction(_)).then(|| {
                            found.push(part.clone());
                            Expr::default()
                        })
                    });
                }
                found
            }
        }
    }

    pub fn as_states(&self) -> Option<&States> {
        if let StoredCall::States(states) = self { Some(states.as_ref()) } else { None }
    }

    pub fn accuracy(&self) -> Accuracy {
        self.as_states().map_or(Accuracy::ViewsOnly, |states| states.accuracy)
    }
}

fn combined_states(call: &AggregateFunction) -> Option<AggregateFunction> {
    let definition = UserAggregate::definition_of(&call.func)?;
    let at = |stage| UserAggregate::function(Accumulation { stage, ..definition.clone() });
    let stored = |func| Expr::AggregateFunction(AggregateFunction { func, params: call.params.clone() });
    let presence = when(stored(Kind::Count.function()).gt(lit(0_i64)), lit(true)).end().ok()?;
    let wrapped = vec![presence, lit(described(&definition.fold.wrapped())), stored(at(Stage::Store))];
    let args = vec![functions::call(MAKE_ROW, wrapped)];
    Some(AggregateFunction::new_udf(at(Stage::Merge), args, false, None, Vec::new(), None))
}

/// The first row of a group is the first among the first rows of its partials.
fn first_of_firsts(call: &AggregateFunction, schema: &DFSchema) -> Option<AggregateFunction> {
    if Kind::of(&call.func) != Kind::FirstValue || call.params.null_treatment.is_some() {
        return None;
    }
    let of_first_row = |value: &Expr| {
        let mut stored = call.clone();
        stored.params.args = vec![value.clone()];
        Expr::AggregateFunction(stored)
    };
    let mut merging = call.clone();
    merging.params.args = call.params.args.iter().map(of_first_row).collect();
    for key in &mut merging.params.order_by {
        match &mut key.expr {
            // The value is stored in the place of its sort key, which changes when an enum gets another label.
            Expr::ScalarFunction(keyed) if is_sort_key(keyed, schema) => keyed.args[0] = of_first_row(&keyed.args[0]),
            value => *value = of_first_row(value),
        }
    }
    merging.params.filter = Some(Box::new(of_first_row(&lit(true))));
    Some(merging)
}

fn is_sort_key(call: &ScalarFunction, schema: &DFSchema) -> bool {
    let key = call.args.first().and_then(|value| Key::of(&PgType::from_field(&value.to_field(schema).ok()?.1)?));
    matches!(ScalarKind::of(&call.func), ScalarKind::CanonicalForm | ScalarKind::NestedKey)
        || key.is_some_and(|key| key.orders_only && computes_key(&call.func, key))
}

/// An array of arrays or of intervals.
fn is_complex_array(ty: &PgType) -> bool {
    matches!(ty, PgType::Array(element) if matches!(element.unlimited(), PgType::Array(_) | PgType::Interval))
}

pub(super) fn stored_type(expr: &Expr, schema: &DFSchema) -> Result<PgType> {
    let (_, field) = expr.to_field(schema)?;
    match PgType::from_field(&field) {
        Some(ty) if ty.has_fields() => Err(invalid("Values of type record cannot be stored.")),
        Some(ty) => Ok(ty),
        None => Err(invalid(format!("Values of type {} cannot be stored.", field.data_type()))),
    }
}
