//! Users' casts. One takes the place of the conversion through text that its types may have otherwise.

use super::{Routine, elements};
use crate::coerce::with_dimensions;
use crate::{Binder, Environment};
use proto::Result;
use std::sync::Arc;
use tree::derived::{Derived, Support};
use tree::program::output_text;
use tree::signatures::cast_context;
use tree::{Call, Case, Coercion, Expr, ExprKind, RoutineForm, Test, Volatility};
use types::{Category, PgType};

/// The built-in functions that write their arguments as JSON.
#[rustfmt::skip]
const JSON_WRITERS: &[&str] = &[
    "array_to_json", "json_agg", "json_build_array", "json_build_object", "json_object_agg", "jsonb_agg", "jsonb_build_array",
    "jsonb_build_object", "jsonb_object_agg", "to_json", "to_jsonb",
];

pub(crate) struct UserCasts {
    all: Vec<Arc<Routine>>,
    implicit: Vec<(PgType, PgType)>,
}

/// The value after the user's cast that applies when it is assigned to a `ty`, if there is one.
///
/// # Errors
/// `42501` without the right to execute its function.
pub fn with_user_cast(value: Expr, ty: &PgType, environment: &Environment) -> Result<Expr> {
    Binder::new(environment, &[]).by_user_cast(value, ty, Coercion::Assignment)
}

impl Binder<'_> {
    fn user_casts(&self) -> &UserCasts {
        self.user_casts.get_or_init(|| {
            let all = self.environment.casts();
            let implicit =
                all.iter().filter(|own| matches!(own.derived, Some(Derived::Cast { context: Coercion::Implicit, .. })));
            UserCasts {
                implicit: implicit.map(|own| (own.parameters[0].ty.clone(), own.result.clone())).collect(),
                all,
            }
        })
    }

    /// As [`tree::signatures::CallForm::casts`].
    pub(crate) fn implicit_casts(&self) -> &[(PgType, PgType)] {
        &self.user_casts().implicit
    }

    /// The cast, and its function unless it goes through text.
    pub(crate) fn user_cast(
        &self,
        from: &PgType,
        to: &PgType,
        allowed: Coercion,
    ) -> Option<(Arc<Routine>, Option<Support>)> {
        let own =
            self.user_casts().all.iter().find(|own| own.parameters[0].ty.same_as(from) && own.result.same_as(to))?;
        match &own.derived {
            Some(Derived::Cast { function, context, .. }) if *context <= allowed => {
                Some((Arc::clone(own), function.clone()))
            }
            _ => None,
        }
    }

    /// If the call writes JSON, applies the functions that cast users' types to `json`, also to the elements of arrays. The fields of
    /// a row stay as they are, because a stored definition could not print such a row with the names of its fields.
    pub(crate) fn add_json_casts(&mut self, call: &mut Call) -> Result<()> {
        if call.function.routine().is_some() || !JSON_WRITERS.contains(&call.function.name) {
            return Ok(());
        }
        for arg in &mut call.args {
            let (element, dimensions) = arg.ty.innermost();
            if !matches!(element, PgType::Enum(_) | PgType::UserRange(_) | PgType::Citext | PgType::Cube)
                || !matches!(
                    self.user_cast(element, &PgType::Json, Coercion::Explicit),
                    Some((_, Some(Support::Routine(_))))
                )
            {
                continue;
            }
            let ty = (0..dimensions).fold(PgType::Json, |ty, _| PgType::Array(Box::new(ty)));
            let json = self.by_user_cast(arg.clone(), &ty, Coercion::Explicit)?;
            // The function is not called for NULL. That test would compute a volatile argument twice.
            *arg = match dimensions > 0 || arg.volatility() == Volatility::Volatile {
                true => json,
                false => {
                    let branches = vec![(arg.clone().is(Test::Null, true), json)];
                    Expr::new(ty, ExprKind::Case(Box::new(Case { operand: None, branches, otherwise: None })))
                }
            };
        }
        Ok(())
    }

    /// The value as a `ty` without its modifiers, if a user's cast does that in this context. Otherwise it stays as it is.
    pub(crate) fn by_user_cast(&mut self, value: Expr, ty: &PgType, context: Coercion) -> Result<Expr> {
        if !value.ty.has_fields() && cast_context(&value.ty, ty) == Some(Coercion::Implicit) {
            return Ok(value);
        }
        let cast = |value, ty: PgType| Expr::new(ty, ExprKind::Cast(Box::new(value), Coercion::Explicit));
        match self.user_cast(&value.ty, ty, context) {
            Some((_, Some(function @ Support::Routine(oid)))) => {
                let count = self.environment.catalog.routine(oid)?.parameters.len();
                let modifier = Expr::integer(PgType::Int4, ty.typmod().into());
                let args = [value, modifier, Expr::boolean(context == Coercion::Explicit)];
                Ok(self.support_call(&function, args.into_iter().take(count).collect())?.0)
            }
            Some(_) if value.ty == PgType::Bool => Ok(cast(output_text(value), ty.without_modifiers())),
            Some(_) if [&value.ty, ty].iter().any(|ty| ty.category() == Category::String) => {
                Ok(cast(value, ty.without_modifiers()))
            }
            Some(_) => Ok(cast(cast(value, PgType::Text), ty.without_modifiers())),
            None => match (value.ty.innermost(), ty.innermost()) {
                ((from, 1..), (to, 1..)) if let Some((own, function)) = self.user_cast(from, to, context) => {
                    if function.is_none() && cast_context(from, to).is_some() {
                        return Ok(cast(value, ty.without_modifiers()));
                    }
                    let sample = self.by_user_cast(Expr::null(from.clone()), to, context)?;
                    let ty = with_dimensions(ty, value.ty.innermost().1);
                    Ok(elements::call(&own, RoutineForm::Elements(context), &sample, vec![value], ty))
                }
                _ => Ok(value),
            },
        }
    }
}
