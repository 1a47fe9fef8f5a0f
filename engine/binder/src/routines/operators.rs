//! Users' operators, and built-in ones that apply only through users' implicit casts.

use super::Routine;
use crate::Binder;
use crate::errors::no_operator;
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
        let (mut found, casts) = (catalog.operators(schema, symbol)?, self.implicit_casts());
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

    /// For a `construct` that can only compare by built-in operators.
    pub(crate) fn refuse_user_operator(
        &self,
        left: &PgType,
        symbol: &str,
        right: &PgType,
        construct: &str,
    ) -> Result<()> {
        if !self.has_user_operator(left, symbol, right)? {
            return Ok(());
        }
        Err(Error::unsupported(format!("{construct} with a user-defined operator or cast for {left} {symbol} {right}"))
            .hint("Write the operator between two values, within CASE or in the WHERE of an EXISTS subquery."))
    }
}
