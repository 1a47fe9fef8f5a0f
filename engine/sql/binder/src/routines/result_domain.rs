//! The domain that the value of a polymorphic function takes from its arguments. The body is bound for the base types, so the call
//! converts its value to that domain.

use super::calls::Choice;
use super::{Routine, RoutineKind};
use crate::Binder;
use crate::expr::{Called, Given};
use proto::Result;
use std::sync::Arc;
use tree::signatures::Passed;
use types::{DomainRef, PgType, Polymorphic};

impl Binder<'_> {
    /// As [`Binder::routine_call`], but the value has the domain that the arguments give it.
    pub(super) fn call_with_domain(&mut self, choice: Choice, given: Vec<Given>) -> Result<Called> {
        let (declared, oid) = (Arc::clone(&choice.0), self.passed_domain(&choice, &given));
        let bound = self.routine_call(choice, given)?;
        let Some(domain) = oid.and_then(|oid| self.result_domain(&declared, oid, &bound.ty)) else {
            return Ok(Called::Function(bound));
        };
        let value = self.value_of_call(Called::Function(bound))?;
        self.constrained_to(value, Some(domain)).map(Called::Value)
    }

    /// The oid of the domain that all typed arguments of the result's family have. `None` for sets and for named outputs.
    fn passed_domain(&self, (routine, passed): &Choice, given: &[Given]) -> Option<u32> {
        if routine.kind != RoutineKind::Function || routine.returns_set || !routine.columns.is_empty() {
            return None;
        }
        let (family, last) = (is_compatible(&routine.result)?, routine.parameters.len().checked_sub(1)?);
        let mut found = None;
        for (position, (source, _)) in passed.iter().enumerate() {
            let Passed::Given(at) = source else { continue };
            let (declared, argument) = (&routine.parameters[position.min(last)].ty, &given[*at]);
            if is_compatible(declared) != Some(family) || argument.value.ty == PgType::Unknown {
                continue;
            }
            let domain = self.domain_of(&argument.value)?;
            // A domain over an array is passed for an array as its base type.
            let is_spread = routine.is_variadic && position >= last && !argument.is_variadic;
            let is_lost = is_array(declared) && !is_spread && domain.dimensions == 0;
            if is_lost || *found.get_or_insert(domain.oid) != domain.oid {
                return None;
            }
        }
        found
    }

    /// `routine` is as declared, and the call's value has the type `ty`.
    fn result_domain(&self, routine: &Routine, oid: u32, ty: &PgType) -> Option<DomainRef> {
        let base = self.environment.catalog.domain_by_oid(oid)?.ty;
        let domain = DomainRef { oid, dimensions: ty.innermost().1.checked_sub(base.innermost().1)? };
        let fits = domain.over(&base).same_as(ty) && (domain.dimensions > 0 || !is_array(&routine.result));
        fits.then_some(domain)
    }
}

/// Whether it is of the family of `anycompatible`, and not of that of `anyelement`. `None` if it is not polymorphic.
fn is_compatible(ty: &PgType) -> Option<bool> {
    use Polymorphic::{Compatible, CompatibleArray, CompatibleNonArray};
    ty.is_polymorphic().then_some(matches!(ty, PgType::Polymorphic(Compatible | CompatibleArray | CompatibleNonArray)))
}

fn is_array(ty: &PgType) -> bool {
    matches!(ty, PgType::Polymorphic(Polymorphic::Array | Polymorphic::CompatibleArray))
}
