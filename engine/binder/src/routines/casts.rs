//! Users' casts. One takes the place of the conversion through text that its types may have otherwise.

use super::Routine;
use crate::{Binder, Environment};
use proto::{Error, Result};
use std::sync::Arc;
use tree::derived::{Derived, Support};
use tree::program::output_text;
use tree::signatures::cast_context;
use tree::{Coercion, Expr, ExprKind};
use types::{Category, PgType};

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
            let all = self.environment.catalog.casts();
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

    /// The function of the cast, or `Some(None)` for one through text.
    pub(crate) fn user_cast(&self, from: &PgType, to: &PgType, allowed: Coercion) -> Option<&Option<Support>> {
        let own =
            self.user_casts().all.iter().find(|own| own.parameters[0].ty.same_as(from) && own.result.same_as(to))?;
        match &own.derived {
            Some(Derived::Cast { function, context, .. }) if *context <= allowed => Some(function),
            _ => None,
        }
    }

    /// The value as a `ty` without its modifiers, if a user's cast does that in this context. Otherwise it stays as it is.
    pub(crate) fn by_user_cast(&mut self, value: Expr, ty: &PgType, context: Coercion) -> Result<Expr> {
        if !value.ty.has_fields() && cast_context(&value.ty, ty) == Some(Coercion::Implicit) {
            return Ok(value);
        }
        let cast = |value, ty: PgType| Expr::new(ty, ExprKind::Cast(Box::new(value), Coercion::Explicit));
        match self.user_cast(&value.ty, ty, context).cloned() {
            Some(Some(function @ Support::Routine(oid))) => {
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
                ((from, 1..), (to, 1..)) if let Some(function) = self.user_cast(from, to, context) => {
                    if function.is_some() || cast_context(from, to).is_none() {
                        return Err(Error::unsupported("a user-defined cast of the elements of an array")
                            .hint("Write ARRAY(SELECT element::type FROM unnest(array) AS element)."));
                    }
                    Ok(cast(value, ty.without_modifiers()))
                }
                _ => Ok(value),
            },
        }
    }
}
