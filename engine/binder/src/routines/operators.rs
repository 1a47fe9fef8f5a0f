//! Users' operators, and built-in ones that apply only through users' implicit casts.

use super::{Routine, elements};
use crate::Binder;
use crate::domains::array_of;
use crate::errors::{no_operator, type_name, wrong_object};
use crate::expr::comparison_of;
use proto::{Error, Result};
use std::sync::Arc;
use tree::derived::Derived;
use tree::signatures::{Chosen, Passed, Unresolved, is_exact_operator, resolve_operator, resolve_user_operator};
use tree::{Expr, ExprKind, Function, RoutineForm};
use types::{Category, PgType};

/// What a symbol means, if that is not what the built-in operators and casts alone make of it.
pub(crate) struct UserOperator {
    /// `None` for a built-in operator.
    routine: Option<Arc<Routine>>,
    passed: Vec<(Passed, PgType)>,
}

impl UserOperator {
    pub(crate) fn left_type(&self) -> &PgType {
        &self.passed[0].1
    }

    pub(crate) fn right_type(&self) -> &PgType {
        &self.passed[1].1
    }
}

impl Binder<'_> {
    pub(crate) fn user_operator(
        &self,
        schema: Option<&str>,
        symbol: &str,
        types: &[&PgType],
    ) -> Result<Option<UserOperator>> {
        let (catalog, builtin) = (self.environment.catalog, comparison_of(symbol).map_or(symbol, |_| "="));
        // PostgreSQL has operators for each pair of these types, where we convert one operand.
        let is_mixed =
            types.iter().all(|ty| ty.is_integer()) || types.iter().all(|ty| ty.category() == Category::DateTime);
        let is_built_in = || resolve_operator(builtin, types).is_ok();
        // An operator of an extension that has not been created is taken only if no user's fits.
        let yields = builtin != "="
            && types.iter().all(|ty| matches!(ty.category(), Category::String | Category::Pseudo))
            && resolve_operator(builtin, types)
                .ok()
                .and_then(|it| it.function.extension)
                .is_some_and(|own| !catalog.has_extension(None, own));
        if schema.map_or_else(
            || (is_exact_operator(builtin, types) && !yields) || (is_mixed && is_built_in()),
            |it| it == "pg_catalog",
        ) {
            return Ok(None);
        }
        let (mut found, casts) = (self.environment.operators(schema, symbol)?, self.implicit_casts());
        // Another role must not take over the comparisons in a superuser's statements.
        let are_builtin_types = || types.iter().all(|ty| ty.innermost().0.as_user_type().is_none());
        if !found.is_empty() && schema.is_none() && are_builtin_types() && is_built_in() {
            found.retain(|(_, own)| !catalog.would_escalate(own.oid));
        }
        if found.is_empty() && casts.is_empty() {
            return Ok(None);
        }
        let overloads = found.iter().map(|(rank, own)| own.overload(*rank)).collect::<Vec<_>>();
        let is_cast = |((_, to), from): (&(Passed, PgType), &&PgType)| {
            casts.iter().any(|(source, target)| source.same_as(from) && target.same_as(to))
        };
        match resolve_user_operator((schema.is_none() && !yields).then_some(builtin), &overloads, types, casts) {
            Ok(Chosen::Routine(at, passed)) => {
                Ok(Some(UserOperator { routine: Some(Arc::clone(&found[at].1)), passed }))
            }
            Ok(Chosen::Builtin(resolved)) if resolved.arguments.iter().zip(types).any(is_cast) => {
                Ok(Some(UserOperator { routine: None, passed: resolved.arguments }))
            }
            Err(why @ Unresolved::Ambiguous) => Err(no_operator(symbol, types, why)),
            _ => Ok(None),
        }
    }

    pub(crate) fn apply_user_operator(
        &mut self,
        chosen: UserOperator,
        symbol: &str,
        operands: Vec<Expr>,
    ) -> Result<Expr> {
        let operands = operands.into_iter().zip(&chosen.passed).map(|(value, (_, ty))| self.convert(value, ty));
        let operands = operands.collect::<Result<Vec<_>>>()?;
        let Some(Routine { oid, derived: Some(Derived::Operator { function, .. }), .. }) = chosen.routine.as_deref()
        else {
            return self.builtin_operator(symbol, operands);
        };
        let (mut value, _) = self.support_call(function, operands)?;
        if let ExprKind::Call(call) = &mut value.kind
            && let Function::Routine(routine) = &mut call.function
        {
            Arc::make_mut(routine).form = Some(RoutineForm::Operator { oid: *oid, symbol: symbol.to_owned() });
        }
        Ok(value)
    }

    pub(crate) fn has_user_operator(&self, left: &PgType, symbol: &str, right: &PgType) -> Result<bool> {
        Ok(self.user_operator(None, symbol, &[left, right])?.is_some())
    }

    /// `value op ANY (array)` or `value op ALL (array)`, where the operator was chosen for the array's elements.
    pub(crate) fn apply_to_elements(
        &mut self,
        chosen: UserOperator,
        symbol: &str,
        [value, array]: [Expr; 2],
        all: bool,
    ) -> Result<Expr> {
        let (value, wanted) = (self.convert(value, chosen.left_type())?, chosen.right_type());
        if wanted.innermost().1 > 0 {
            let message = format!("could not find array type for data type {}", type_name(wanted));
            return Err(Error::new(proto::SqlState::UNDEFINED_OBJECT, message));
        }
        // The row of a table becomes its fields in each call.
        let array = match wanted.has_fields() && array.ty != PgType::Unknown {
            true => array,
            false => {
                let ty = array_of(wanted, array.ty.innermost().1.max(1));
                self.convert(array, &ty)?
            }
        };
        let Some(routine) = chosen.routine.clone() else {
            return self.against_elements(value, None, symbol, array, all);
        };
        let operands = vec![Expr::null(value.ty.clone()), Expr::null(array.ty.innermost().0.clone())];
        let sample = self.apply_user_operator(chosen, symbol, operands)?;
        if sample.ty != PgType::Bool {
            return Err(wrong_object("op ANY/ALL (array) requires operator to yield boolean"));
        }
        Ok(elements::call(&routine, RoutineForm::Quantified { all }, &sample, vec![value, array], PgType::Bool))
    }
}
