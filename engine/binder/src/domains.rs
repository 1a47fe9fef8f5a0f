//! Conversions to domains. The result has the base type. It is bound as [`ExprKind::Checked`], which inlining replaces by one call
//! for each constraint.
//!
//! `domain_value` has a condition over copies of the value. `domain_check` is for a value that must be computed once, and for the
//! elements of an array: in its condition, `domain_subject` stands for each value that is tested.

use crate::type_names::user_type_name;
use crate::{Binder, Domain, Environment};
use proto::{ColumnId, Error, Result, SqlState};
use syntax::ast::TypeName;
use tree::{
    Body, Case, Comparison, DomainRef, Expr, ExprKind, Grouping, Query, Select, Stored, StoredColumn, Test, Volatility,
};
use types::{DIMENSIONS_MAX, PgType};

/// A larger value is not copied, because nested casts would grow exponentially.
const COPIED_PARTS_MAX: usize = 2000;

/// The type of a variable, an argument or a result, as far as it may have constraints.
#[derive(Debug, Clone)]
pub enum DeclaredType {
    Written(Box<TypeName>),
    Domain(DomainRef),
}

/// A domain within an array of so many dimensions, or of none.
pub(crate) struct DomainType {
    pub domain: Domain,
    dimensions: usize,
}

/// `value` has the base type of `declared`. The result fails where the value violates a constraint.
///
/// # Errors
/// When the domain cannot be looked up.
pub fn constrain(value: Expr, declared: &DeclaredType, environment: &Environment) -> Result<Expr> {
    let mut binder = Binder::new(environment, &[]);
    let domain = match declared {
        DeclaredType::Written(written) => binder.domain(written)?,
        DeclaredType::Domain(stored) => Some(binder.stored_domain(*stored)?),
    };
    binder.constrained(value, domain.as_ref())
}

/// The check of a column's domain, which before an upgrade is finalized must be that of its elements.
/// It is never false: it fails with the domain's own error.
///
/// # Errors
/// As [`constrain`].
pub fn bind_domain_check(domain: DomainRef, column: ColumnId, environment: &Environment) -> Result<Stored> {
    let mut binder = Binder::new(environment, &[]);
    let domain = binder.stored_domain(domain)?;
    let checked = binder.constrained(Expr::new(domain.base_type(), ExprKind::Parameter(0)), Some(&domain))?;
    let left = Box::new(match domain.domain.is_storable {
        true => binder.call_by_name("null_fields_count", vec![crate::expr::constructed(vec![checked])])?,
        false => binder.call_by_name("cardinality", vec![checked])?,
    });
    let right = Box::new(Expr::integer(PgType::Int4, 0));
    Stored::new(Expr::condition(ExprKind::Compare { left, op: Comparison::GtEq, right }), &[StoredColumn::of(column)])
}

/// What takes the place of [`ExprKind::Checked`]. It may have further ones, for the parts of the value.
pub(crate) fn expand(value: Expr, domain: Option<DomainRef>, environment: &Environment) -> Result<Expr> {
    let mut binder = Binder::new(environment, &[]);
    let Some(domain) = domain else { return binder.with_checked_fields(value) };
    let ty = binder.stored_domain(domain)?;
    binder.with_checks(value.checked(ty.domain.elements), &ty)
}

/// The value that was given to [`constrain`].
pub fn unconstrained(mut value: &Expr) -> &Expr {
    while let ExprKind::Call(call) = &value.kind
        && matches!(call.function.implementation, "domain_value" | "domain_check")
    {
        value = &call.args[0];
    }
    value
}

impl DomainType {
    pub fn base_type(&self) -> PgType {
        array_of(&self.domain.ty, self.dimensions)
    }
}

/// A type may be written with any number of bounds, but no value has more dimensions than the limit.
pub(crate) fn array_of(element: &PgType, dimensions: usize) -> PgType {
    (0..dimensions.min(DIMENSIONS_MAX)).fold(element.clone(), |ty, _| PgType::Array(Box::new(ty)))
}

impl Binder<'_> {
    /// `None` for any other type.
    pub(crate) fn domain(&self, written: &TypeName) -> Result<Option<DomainType>> {
        let (Some(name), dimensions) = (user_type_name(written), written.dimensions) else { return Ok(None) };
        let (schema, name) = self.object_name(name, |schema, name| self.environment.catalog.domain(schema, name))?;
        Ok(self.environment.catalog.domain(schema.as_deref(), &name)?.map(|domain| DomainType { domain, dimensions }))
    }

    pub(crate) fn stored_domain(&self, DomainRef { oid, dimensions }: DomainRef) -> Result<DomainType> {
        let missing = || Error::new(SqlState::UNDEFINED_OBJECT, format!("type with OID {oid} does not exist"));
        Ok(DomainType { domain: self.environment.catalog.domain_by_oid(oid).ok_or_else(missing)?, dimensions })
    }

    /// `value` has the base type, but an array may have other dimensions.
    pub(crate) fn constrained(&mut self, value: Expr, ty: Option<&DomainType>) -> Result<Expr> {
        match ty {
            None => Ok(value),
            Some(DomainType { domain, dimensions }) if domain.is_storable => {
                Ok(value.checked(Some(DomainRef { oid: domain.oid, dimensions: *dimensions })))
            }
            Some(ty) => self.with_checks(value, ty),
        }
    }

    pub(crate) fn domain_of(&mut self, value: &Expr) -> Option<DomainRef> {
        let trace = self.trace.as_mut()?;
        if let Some(level) = self.levels.last() {
            let grouping = Some(Grouping { aggregates: level.aggregates.clone(), ..Grouping::default() });
            let calls =
                Select { grouping, windows: level.windows.clone(), sets: level.sets.clone(), ..Select::default() };
            trace.note_query(&Query::new(Body::Select(Box::new(calls)), Vec::new()));
        }
        trace.domain(value)
    }

    fn with_checks(&mut self, value: Expr, DomainType { domain, dimensions }: &DomainType) -> Result<Expr> {
        let given = value.ty.innermost().1;
        let depth = if *dimensions == 0 { 0 } else { given.saturating_sub(domain.ty.innermost().1).max(1).min(given) };
        self.tested(value, depth, &domain.name, |binder, subject| {
            let mut conditions = Vec::new();
            if !domain.nullable {
                conditions.push((subject.clone().is(Test::Null, true), Expr::null(PgType::Text)));
            }
            for (name, check) in &domain.checks {
                conditions.push((
                    binder.instantiate(check, &|_| subject.clone())?,
                    Expr::constant(PgType::Text, name.as_str()),
                ));
            }
            Ok(conditions)
        })
    }

    /// The conditions are never false: each fails with the error of its field's domain. A row that is NULL has no fields.
    fn with_checked_fields(&mut self, value: Expr) -> Result<Expr> {
        let ty = value.ty.clone();
        let (PgType::Row(own), depth) = ty.innermost() else { return Ok(value) };
        self.tested(value, depth, &own.name, |binder, row| {
            let fields = crate::expr::fields_of(row.clone())
                .into_iter()
                .enumerate()
                .map(|(at, field)| field.checked(own.domain_of(at)));
            let fields = fields.filter(|field| matches!(field.kind, ExprKind::Checked(..))).collect();
            let count = binder.call_by_name("null_fields_count", vec![crate::expr::constructed(fields)])?;
            let is_computed = binder.compare(count, Comparison::GtEq, Expr::integer(PgType::Int4, 0))?;
            let case = Case {
                operand: None,
                branches: vec![(row.clone().is(Test::Null, true), is_computed)],
                otherwise: None,
            };
            Ok(vec![(Expr::condition(ExprKind::Case(Box::new(case))), Expr::null(PgType::Text))])
        })
    }

    /// `conditions` gives those for the value, or for each element at this depth, with the names of their constraints.
    fn tested(
        &mut self,
        value: Expr,
        depth: usize,
        name: &str,
        conditions: impl FnOnce(&mut Self, &Expr) -> Result<Vec<(Expr, Expr)>>,
    ) -> Result<Expr> {
        let ((innermost, given), mut parts_count) = (value.ty.innermost(), 0);
        value.visit(&mut |_| parts_count += 1);
        let is_copied = depth == 0 && parts_count <= COPIED_PARTS_MAX && value.volatility() != Volatility::Volatile;
        let subject = match is_copied {
            true => value.clone(),
            false => self.passed_through("domain_subject", vec![Expr::null(array_of(innermost, given - depth))])?,
        };
        conditions(self, &subject)?.into_iter().try_fold(value, |value, (condition, constraint)| {
            let mut args = vec![value, condition, Expr::constant(PgType::Text, name), constraint];
            args.extend((!is_copied).then(|| Expr::integer(PgType::Int4, depth as i64)));
            self.passed_through(if is_copied { "domain_value" } else { "domain_check" }, args)
        })
    }

    /// A call that has the type of its first argument, with its modifiers.
    fn passed_through(&mut self, function: &str, args: Vec<Expr>) -> Result<Expr> {
        let ty = args[0].ty.clone();
        Ok(Expr::new(ty, self.call_by_name(function, args)?.kind))
    }
}
