//! Which built-in function a call in a plan calls. The kinds and their properties are declared in `scalar::kind`.
//!
//! Invariant: a user's function is [`ScalarKind::Unknown`], even if it has the name of a built-in one.

use crate::keys::comparison::Key;
use crate::registry::SCALARS;
use crate::scalar::Function;
use crate::scalar::kind::ScalarKind;
use datafusion::logical_expr::{Expr, ScalarUDF};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use std::sync::Arc;

impl ScalarKind {
    /// A [`Function`] stores its kind, so only DataFusion's functions and those of users are looked up.
    pub fn of(function: &ScalarUDF) -> ScalarKind {
        if let Some(ours) = function.inner().downcast_ref::<Function>() {
            return ours.kind();
        }
        let is_registered = SCALARS.get(function.name()).is_some_and(|registered| **registered == *function);
        if is_registered { ScalarKind::named(function.name()) } else { ScalarKind::Unknown }
    }

    /// The kind of the function that `expr` itself calls. It is `Unknown` if `expr` is no call.
    pub fn called_by(expr: &Expr) -> ScalarKind {
        logical_call(expr).map_or(ScalarKind::Unknown, |(kind, _)| kind)
    }

    /// As [`ScalarKind::called_by`].
    pub fn called_by_physical(expr: &Arc<dyn PhysicalExpr>) -> ScalarKind {
        physical_call(expr).map_or(ScalarKind::Unknown, |(kind, _)| kind)
    }
}

/// The kind and the arguments of `expr`, if it is a call of any scalar function.
pub fn logical_call(expr: &Expr) -> Option<(ScalarKind, &[Expr])> {
    let Expr::ScalarFunction(call) = expr else { return None };
    Some((ScalarKind::of(&call.func), &call.args[..]))
}

/// As [`logical_call`].
pub fn physical_call(expr: &Arc<dyn PhysicalExpr>) -> Option<(ScalarKind, &[Arc<dyn PhysicalExpr>])> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    Some((ScalarKind::of(call.fun()), call.args()))
}

/// Whether `function` is the one that computes `key`. Types declare their keys, so most of these functions have no kind.
pub fn computes_key(function: &ScalarUDF, key: Key) -> bool {
    function.inner().is::<Function>() && function.name() == key.function
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scalar::kind::ScalarProperty;
    use crate::sequences::{changes_sequence, is_of_sequences};
    use arrow::datatypes::DataType;
    use datafusion::logical_expr::{ColumnarValue, Volatility, create_udf};
    use tree::signatures::{self, Place};

    fn registered() -> Vec<Arc<ScalarUDF>> {
        SCALARS.by_name.values().cloned().chain(crate::extensions::scalars()).collect()
    }

    #[test]
    fn each_declared_function_exists() {
        use ScalarKind::{Held, LabelsMatch, MetricMatches, SeriesMatches, TagsMatch};
        // These take their names from the table, so they cannot disagree with it.
        let mut found = vec![Held, LabelsMatch, MetricMatches, SeriesMatches, TagsMatch];
        found.extend(registered().iter().map(|function| ScalarKind::of(function)));
        let hosted = signatures::all().filter(|signature| signature.place != Place::Anywhere);
        found.extend(hosted.map(|signature| ScalarKind::named(signature.implementation)));

        let missing = Vec::from_iter(ScalarKind::FUNCTIONS.iter().filter(|kind| !found.contains(kind)));
        assert!(missing.is_empty(), "no function has the declared name of {missing:?}");
    }

    #[test]
    fn each_family_has_members() {
        let functions = registered();
        for (prefix, _) in ScalarKind::FAMILIES {
            assert!(functions.iter().any(|function| function.name().starts_with(prefix)), "{prefix}");
        }
    }

    #[test]
    fn an_entry_has_the_properties_of_its_family() {
        for kind in ScalarKind::FUNCTIONS {
            let family = ScalarKind::FAMILIES.iter().find(|(prefix, _)| kind.name().starts_with(prefix));
            let inherits = family.is_none_or(|(_, properties)| properties.iter().all(|property| kind.has(*property)));
            assert!(inherits, "{kind:?}");
        }
    }

    /// Sessions ask `sequences` about the typed tree, and rules ask the table about plans.
    #[test]
    fn the_table_has_all_functions_of_sequences() {
        for function in registered() {
            let (kind, name) = (ScalarKind::of(&function), function.name());
            assert_eq!(kind.has(ScalarProperty::UsesSequence), is_of_sequences(name), "{name}");
            assert_eq!(kind.has(ScalarProperty::ChangesSequence), changes_sequence(name), "{name}");
        }
    }

    #[test]
    fn a_function_of_a_user_is_not_taken_for_a_built_in_one() {
        for name in ["coalesce", "time_bucket", "json_of_mine"] {
            let body =
                Arc::new(|args: &[ColumnarValue]| -> datafusion::common::Result<ColumnarValue> { Ok(args[0].clone()) });
            let function = create_udf(name, vec![DataType::Int64], DataType::Int64, Volatility::Immutable, body);
            assert_eq!(ScalarKind::of(&function), ScalarKind::Unknown, "{name}");
        }
    }
}
