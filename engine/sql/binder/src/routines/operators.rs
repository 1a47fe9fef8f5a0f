//! Users' operators, and built-in ones that apply only through users' implicit casts.

use super::{Routine, elements};
use crate::Binder;
use crate::errors::{no_operator, type_name, wrong_object};
use crate::expr::comparison_of;
use crate::type_names::array_of;
use proto::{Error, Result};
use std::sync::Arc;
use tree::derived::Derived;
use tree::signatures::{Chosen, Passed, Unresolved, is_exact_operator, resolve_operator, resolve_user_operator};
use tree::{Expr, ExprKind, Function, RoutineForm};
use types::{Category, PgType};

/// Operators of PostgreSQL that have no signature here, by their operands. Either we convert an operand, or we lack them.
const UNLISTED: [(&[&str], &[&str]); 11] = [
    (&["name", "text"], &["=", "~", "!~", "~*", "!~*", "~~", "!~~", "~~*", "!~~*"]),
    (&["text", "name"], &["="]),
    (&["xid", "int4"], &["="]),
    (&["text", "text"], &["@@", "~<~", "~<=~", "~>=~", "~>~"]),
    (&["bpchar", "bpchar"], &["~<~", "~<=~", "~>=~", "~>~"]),
    (&["inet", "inet"], &["&", "|", "-"]),
    (&["inet", "int8"], &["+", "-"]),
    (&["int8", "inet"], &["+"]),
    (&["macaddr", "macaddr"], &["&", "|"]),
    (&["inet"], &["~"]),
    (&["macaddr"], &["~"]),
];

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
        let is_built_in = || resolve_operator(builtin, types).is_ok();
        // An operator of an extension that has not been created is taken only if no user's fits.
        let yields = builtin != "="
            && types.iter().all(|ty| matches!(ty.category(), Category::String | Category::Pseudo))
            && resolve_operator(builtin, types)
                .ok()
                .and_then(|it| it.function.extension)
                .is_some_and(|own| !catalog.has_extension(None, own));
        if schema.map_or_else(
            || {
                (is_exact_operator(builtin, types) && !yields)
                    || (is_exact_in_postgres(builtin, types) && is_built_in())
            },
            |it| it == "pg_catalog",
        ) {
            return Ok(None);
        }
        let (mut found, casts) = (self.environment.operators(schema, symbol)?, self.implicit_casts());
        // As in PostgreSQL, `pg_catalog` hides an operator with the same operands. A trusted role may supply one that we lack.
        found.retain(|(_, own)| {
            let operands = own.parameters.iter().map(|operand| &operand.ty).collect::<Vec<_>>();
            let is_hidden = || match resolve_operator(builtin, &operands) {
                Ok(_) => is_exact_in_postgres(builtin, &operands),
                Err(_) => is_unlisted(builtin, &operands) && !catalog.trusts_owner(own.oid),
            };
            schema.is_some() || !is_hidden()
        });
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

/// Whether PostgreSQL has an operator for exactly these operands, given that we have one to which they can be converted.
fn is_exact_in_postgres(symbol: &str, operands: &[&PgType]) -> bool {
    operands.iter().all(|ty| ty.is_integer())
        || operands.iter().all(|ty| ty.category() == Category::DateTime)
        || is_unlisted(symbol, operands)
}

fn is_unlisted(symbol: &str, operands: &[&PgType]) -> bool {
    let is_named = |(ty, name): (&&PgType, &&str)| ty.as_user_type().is_none() && ty.internal_name() == *name;
    UNLISTED.iter().any(|(names, symbols)| {
        symbols.contains(&symbol) && names.len() == operands.len() && operands.iter().zip(names.iter()).all(is_named)
    })
}
