//! The constructors of user-defined range types and domains. They are no objects of the catalog: the name of the type stands for them.

use super::{Called, Given, is_special};
use crate::Binder;
use proto::Result;
use syntax::ast::{QualifiedName, TypeName};
use tree::Expr;
use tree::signatures::{Coercion, cast_context, functions, yields_name};
use types::PgType;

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
        let Some((ty, parameters)) = self.constructor(written, name, &given)? else { return self.call(name, given) };
        let converted = given.into_iter().zip(parameters).map(|(given, ty)| self.convert(given.value, ty));
        let mut args = converted.collect::<Result<Vec<_>>>()?;
        args.push(Expr::null(ty));
        self.builtin_call("range_of", args).map(Called::Function)
    }

    /// The range type that the call constructs, and the types of the parameters.
    fn constructor(
        &self,
        written: &QualifiedName,
        name: &str,
        given: &[Given],
    ) -> Result<Option<(PgType, [&'static PgType; 3])>> {
        if !matches!(given.len(), 2 | 3) || !is_free(name) || is_special(name, given) {
            return Ok(None);
        }
        let (schema, name) = self.qualified(written.parts())?;
        let found = self.environment.catalog.user_type(schema.as_deref(), &name)?;
        Ok(found.and_then(|ty| {
            // A domain over a range type has no constructor.
            let subtype = ty.as_user_type().filter(|own| own.name == name)?.range?.subtype();
            let parameters = [subtype, subtype, &PgType::Text];
            given.iter().zip(parameters).all(|(given, wanted)| fits(given, wanted)).then_some((ty, parameters))
        }))
    }
}

/// Whether no built-in function hides a type of this name.
fn is_free(name: &str) -> bool {
    functions(name).is_empty() || yields_name(name)
}

fn fits(given: &Given, wanted: &PgType) -> bool {
    let ty = &given.value.ty;
    given.is_plain() && (*ty == PgType::Unknown || cast_context(ty, wanted) == Some(Coercion::Implicit))
}
