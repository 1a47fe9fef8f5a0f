//! The constructors of user-defined range types, multirange types and domains. They are no objects of the catalog: the name of
//! the type stands for them.

use super::{Called, Given, is_special};
use crate::Binder;
use proto::{Error, Result, SqlState};
use syntax::ast::{QualifiedName, TypeName};
use tree::signatures::{Coercion, cast_context, functions, yields_name};
use tree::{Expr, ExprKind};
use types::range::RangeType;
use types::{Category, PgType};

impl Binder<'_> {
    /// A call that no routine takes. A built-in function comes before a constructor of the same name.
    pub(crate) fn builtin_or_constructor(
        &mut self,
        written: &QualifiedName,
        name: &str,
        given: Vec<Given>,
    ) -> Result<Called> {
        // The name of a domain is a cast to it.
        if let [Given { name: None, value, is_variadic: false }] = &given[..]
            && is_free(name)
            && !is_special(name, &given)
            && let Ok(Some(domain)) = self.domain(&TypeName::named(written.clone()))
        {
            let value = self.cast(value.clone(), &domain.base_type())?;
            return self.constrained(value, Some(&domain)).map(Called::Value);
        }
        let Some(ty) = self.constructed_type(written, name, &given) else { return self.call(name, given) };
        if let [only] = &given[..]
            && only.is_plain()
            && (only.value.ty == PgType::Unknown
                || only.value.ty.category() == Category::String
                || only.value.ty.same_as(&ty))
        {
            return self.cast(only.value.clone(), &ty).map(Called::Value);
        }
        let Some(parameters) = parameters(&ty, &given) else { return self.call(name, given) };
        let converted = given.into_iter().zip(&parameters).map(|(given, ty)| self.convert(given.value, ty));
        let mut args = converted.collect::<Result<Vec<_>>>()?;
        let function = if ty.as_range().is_some() { "range_of" } else { "multirange_of" };
        if let ([range, _, ..], "multirange_of") = (&parameters[..], function) {
            args = vec![Expr::new(PgType::Array(Box::new(range.clone())), ExprKind::Array(args))];
        }
        args.push(Expr::null(ty));
        self.builtin_call(function, args).map(Called::Function)
    }

    /// The range type or the multirange type that has the name of the call.
    fn constructed_type(&self, written: &QualifiedName, name: &str, given: &[Given]) -> Option<PgType> {
        if !is_free(name) || is_special(name, given) {
            return None;
        }
        let (schema, name) = self.qualified(written.parts()).ok()?;
        let found = self.environment.user_type(schema.as_deref(), &name).ok()?;
        // A domain over a range type has no constructor.
        found.filter(|ty| matches!(ty, PgType::UserRange(own) if own.name == name))
    }
}

/// The type of each argument, if a constructor of `ty` takes them.
fn parameters(ty: &PgType, given: &[Given]) -> Option<Vec<PgType>> {
    let (wanted, is_variadic) = match (ty.as_range().map(RangeType::subtype), given) {
        (Some(subtype), [_, _]) => (vec![subtype.clone(); 2], false),
        (Some(subtype), [_, _, _]) => (vec![subtype.clone(), subtype.clone(), PgType::Text], false),
        (Some(_), _) => return None,
        (None, [array]) if array.is_variadic => (vec![PgType::Array(Box::new(ty.counterpart()?))], true),
        (None, _) => (vec![ty.counterpart()?; given.len()], false),
    };
    let fits = |(given, wanted): (&Given, &PgType)| {
        let ty = &given.value.ty;
        given.name.is_none()
            && given.is_variadic == is_variadic
            && ty.innermost().1 <= 1
            && cast_context(ty, wanted) == Some(Coercion::Implicit)
    };
    given.iter().zip(&wanted).all(fits).then_some(wanted)
}

/// The error for a call that needs the multirange type of an argument, if an earlier release has left that without one.
pub(super) fn lacking_multirange(given: &[Given]) -> Option<Error> {
    let mut types = given.iter().map(|given| &given.value.ty);
    let range = types.find(|ty| ty.as_range().is_some() && ty.counterpart().is_none())?;
    let error =
        Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("type {range} has no multirange type yet"));
    Some(error.hint("Call seriatim.finalize_upgrade()."))
}

/// Whether no built-in function hides a type of this name.
fn is_free(name: &str) -> bool {
    functions(name).is_empty() || yields_name(name)
}
