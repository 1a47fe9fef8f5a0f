//! Functions on the wire. Every process of a cluster runs the same build, so a function of the registry travels by its name
//! alone. One that holds more than a name has a definition beside it, as JSON.

use super::codec::damaged;
use aggregates::windows::ranged::{Ranged, RangedOptions};
use aggregates::windows::windowed::{WindowedAggregate, WindowedFunction};
use datafusion::common::Result;
use datafusion::logical_expr::{AggregateUDF, ScalarUDF, WindowFunctionDefinition, WindowUDF};
use functions::error::raise;
use functions::internal::in_set::{self, InSet};
use lowering::routine::{self, FoldResult, RoutineFunction, UserAggregate};
use proto::Error;
use semantics::continuous::{PartialsScalar, StateAggregate};
use semantics::registry::FUNCTIONS;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tree::json;

#[derive(Serialize, Deserialize)]
enum ScalarDefinition<P> {
    /// A `PartialsScalar`, or a reference to one.
    Partials(P),
    /// A `tree::Program`.
    Routine(serde_json::Value),
    /// A `tree::derived::Fold`.
    Fold(serde_json::Value),
    /// One of `samples::conditions`, which its name identifies.
    Samples,
}

#[derive(Serialize, Deserialize)]
enum AggregateDefinition {
    State(Box<StateAggregate>),
    Windowed,
    User { definition: serde_json::Value, is_windowed: bool },
}

#[derive(Serialize, Deserialize)]
enum WindowDefinition {
    Windowed { ignore_nulls: bool },
    Ranged { is_aggregate: bool, user: Option<serde_json::Value>, options: Box<RangedOptions> },
}

/// # Errors
/// 0A000 for a function that a data node would not find.
pub(super) fn encode_scalar(function: &ScalarUDF, buffer: &mut Vec<u8>) -> Result<()> {
    let definition = match PartialsScalar::of(function) {
        Some(partials) => ScalarDefinition::Partials(partials),
        None if let Some(program) = RoutineFunction::program_of(function) => {
            ScalarDefinition::Routine(json::encode(program).map_err(raise)?)
        }
        None if let Some(fold) = FoldResult::fold_of(function) => {
            ScalarDefinition::Fold(json::encode(&**fold).map_err(raise)?)
        }
        None if let Some(set) = InSet::of(function) => {
            return set.encode().map(|values| buffer.extend_from_slice(&values));
        }
        None if FUNCTIONS.scalar(function.name()).is_some() => return Ok(()),
        None if samples::conditions::function(function.name()).is_some() => ScalarDefinition::Samples,
        None => return Err(cannot_travel(function.name())),
    };
    serde_json::to_writer(buffer, &definition).map_err(damaged)
}

pub(super) fn decode_scalar(name: &str, buffer: &[u8]) -> Result<Arc<ScalarUDF>> {
    if buffer.is_empty() {
        return FUNCTIONS.scalar(name).cloned().ok_or_else(|| damaged(format_args!("there is no function {name}")));
    }
    Ok(Arc::new(match serde_json::from_slice::<ScalarDefinition<PartialsScalar>>(buffer) {
        Ok(ScalarDefinition::Partials(partials)) => partials.into(),
        Ok(ScalarDefinition::Routine(program)) => {
            routine::function(&Arc::new(json::decode(&program).map_err(damaged)?))
        }
        Ok(ScalarDefinition::Fold(fold)) => FoldResult::function(&Arc::new(json::decode(&fold).map_err(damaged)?)),
        Ok(ScalarDefinition::Samples) => return samples::conditions::function(name).ok_or_else(|| damaged(name)),
        Err(_) if name.starts_with(in_set::NAME) => InSet::decode(buffer)?.into(),
        Err(error) => return Err(damaged(error)),
    }))
}

/// # Errors
/// 0A000 for a function that a data node would not find.
pub(super) fn encode_aggregate(function: &AggregateUDF, buffer: &mut Vec<u8>) -> Result<()> {
    let windowed = function.inner().downcast_ref::<WindowedAggregate>().map(|windowed| &*windowed.0);
    let definition = match StateAggregate::of(function) {
        Some(state) => AggregateDefinition::State(Box::new(state.clone())),
        None if let Some(definition) = user_definition(windowed.unwrap_or(function))? => {
            AggregateDefinition::User { definition, is_windowed: windowed.is_some() }
        }
        None if FUNCTIONS.aggregate(function.name()).is_none() => return Err(cannot_travel(function.name())),
        None if windowed.is_some() => AggregateDefinition::Windowed,
        None => return Ok(()),
    };
    serde_json::to_writer(buffer, &definition).map_err(damaged)
}

pub(super) fn decode_aggregate(name: &str, buffer: &[u8]) -> Result<Arc<AggregateUDF>> {
    if buffer.is_empty() {
        return aggregate(name);
    }
    Ok(Arc::new(match serde_json::from_slice::<AggregateDefinition>(buffer).map_err(damaged)? {
        AggregateDefinition::State(state) => AggregateUDF::new_from_impl(*state),
        AggregateDefinition::User { definition, is_windowed: false } => return user_aggregate(&definition),
        AggregateDefinition::User { definition, .. } => WindowedAggregate(user_aggregate(&definition)?).into(),
        AggregateDefinition::Windowed => AggregateUDF::new_from_impl(WindowedAggregate(aggregate(name)?)),
    }))
}

/// # Errors
/// 0A000 for a function that is not wrapped: it may have been reversed, which DataFusion does not encode.
pub(super) fn encode_window(function: &WindowUDF, buffer: &mut Vec<u8>) -> Result<()> {
    let definition = if let Some(windowed) = function.inner().downcast_ref::<WindowedFunction>() {
        WindowDefinition::Windowed { ignore_nulls: windowed.ignore_nulls }
    } else if let Some(ranged) = function.inner().downcast_ref::<Ranged>() {
        let (is_aggregate, user) = match &ranged.function {
            WindowFunctionDefinition::AggregateUDF(function) => (true, user_definition(function)?),
            WindowFunctionDefinition::WindowUDF(_) => (false, None),
        };
        WindowDefinition::Ranged { is_aggregate, user, options: Box::new(ranged.options.clone()) }
    } else {
        return Err(cannot_travel(function.name()));
    };
    serde_json::to_writer(buffer, &definition).map_err(damaged)
}

pub(super) fn decode_window(name: &str, buffer: &[u8]) -> Result<Arc<WindowUDF>> {
    Ok(Arc::new(match serde_json::from_slice::<WindowDefinition>(buffer).map_err(damaged)? {
        WindowDefinition::Windowed { ignore_nulls } => {
            WindowUDF::new_from_impl(WindowedFunction { function: window(name)?, ignore_nulls })
        }
        WindowDefinition::Ranged { is_aggregate, user, options } => {
            let function = match is_aggregate {
                true if let Some(user) = &user => WindowFunctionDefinition::AggregateUDF(user_aggregate(user)?),
                true => WindowFunctionDefinition::AggregateUDF(aggregate(name)?),
                false => WindowFunctionDefinition::WindowUDF(window(name)?),
            };
            WindowUDF::new_from_impl(Ranged { function, options: *options })
        }
    }))
}

fn user_definition(function: &AggregateUDF) -> Result<Option<serde_json::Value>> {
    UserAggregate::definition_of(function).map(json::encode).transpose().map_err(raise)
}

fn user_aggregate(definition: &serde_json::Value) -> Result<Arc<AggregateUDF>> {
    json::decode(definition).map(UserAggregate::function).map_err(damaged)
}

fn aggregate(name: &str) -> Result<Arc<AggregateUDF>> {
    FUNCTIONS.aggregate(name).cloned().ok_or_else(|| damaged(format_args!("there is no aggregate {name}")))
}

fn window(name: &str) -> Result<Arc<WindowUDF>> {
    let function = FUNCTIONS.windows.get(name).cloned();
    function.ok_or_else(|| damaged(format_args!("there is no window function {name}")))
}

fn cannot_travel(name: &str) -> datafusion::error::DataFusionError {
    raise(
        Error::unsupported(format!("sending the function {name} to a data node")).hint(
            "Store the input rows in a temporary table with a simpler query, and compute the rest from that table.",
        ),
    )
}
