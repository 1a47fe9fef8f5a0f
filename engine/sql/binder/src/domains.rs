//! Conversions to domains. The result has the base type. It is bound as [`ExprKind::Checked`], which inlining replaces by one call
//! for each constraint, after a cast if the value lacks the domain's length, precision or scale.
//!
//! `domain_value` has a condition over copies of the value. `domain_check` is for a value that must be computed once, and for the
//! elements of an array: in its condition, `domain_subject` stands for each value that is tested.

use crate::type_names::{array_of, user_type_name};
use crate::{Binder, Domain, Domains, Environment};
use proto::{ColumnId, Error, Result, SqlState};
use syntax::ast::TypeName;
use tree::program::assigned;
use tree::{
    Body, Case, Coercion, Comparison, DomainRef, Expr, ExprKind, Grouping, Query, RelationName, Select, Stored,
    StoredColumn, Test, Volatility,
};
use types::PgType;

/// A larger value is not copied, because nested casts would grow exponentially.
const COPIED_PARTS_MAX: usize = 2000;

/// A domain within an array of so many dimensions, or of none.
pub(crate) struct DomainType {
    pub domain: Domain,
    dimensions: usize,
}

/// Those of the columns of a table or a view, as the fields of its row.
pub fn relation_domains(name: &RelationName, environment: &Environment) -> Domains {
    let all = environment.catalog.domain_trace().map(|trace| trace.of_relation(name));
    Domains::of_fields(all.unwrap_or_default().into_iter())
}

/// `value` has the base types of `domains`. The result fails where the value violates a constraint. With `may_be_blank`, a row
/// whose fields are all NULL stands for a row that was not found, and passes.
///
/// # Errors
/// When a domain cannot be looked up.
pub fn constrain(mut value: Expr, domains: &Domains, may_be_blank: bool, environment: &Environment) -> Result<Expr> {
    if domains.is_empty() {
        return Ok(value);
    }
    let mut binder = Binder::new(environment, &[]);
    if !domains.fields.is_empty() && value.as_constant().is_none() {
        value = binder.with_checked_fields(value, &domains.fields, may_be_blank)?;
    }
    binder.constrained_to(value, domains.whole)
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
    let left = Box::new(binder.call_by_name("null_fields_count", vec![crate::expr::constructed(vec![checked])])?);
    let right = Box::new(Expr::integer(PgType::Int4, 0));
    Stored::new(Expr::condition(ExprKind::Compare { left, op: Comparison::GtEq, right }), &[StoredColumn::of(column)])
}

/// What takes the place of [`ExprKind::Checked`]. It may have further ones, for the parts of the value.
pub(crate) fn expand(value: Expr, domain: Option<DomainRef>, environment: &Environment) -> Result<Expr> {
    let mut binder = Binder::new(environment, &[]);
    let Some(domain) = domain else {
        let PgType::Row(own) = value.ty.innermost().0.clone() else { return Ok(value) };
        return binder.with_checked_fields(value, &own.domains, false);
    };
    let ty = binder.stored_domain(domain)?;
    // The constraints see the value after it has been rounded.
    let Some(limited) = lacking_modifiers(&value.ty, &ty.domain.ty) else {
        return binder.with_checks(value.checked(ty.domain.elements), &ty);
    };
    let checked = binder.with_checks(assigned(value, &limited).checked(ty.domain.elements), &ty)?;
    Ok(assigned(checked, &limited.without_modifiers()))
}

/// `given` with the length, precision or scale of `wanted`. `None` if that has none, or `given` has it already. Routines declare a
/// domain by its base type without these.
pub(crate) fn lacking_modifiers(given: &PgType, wanted: &PgType) -> Option<PgType> {
    let ((own, dimensions), (element, _)) = (given.innermost(), wanted.innermost());
    let lacks = own != element && own.same_as(element) && *element != element.without_modifiers();
    lacks.then(|| array_of(element, dimensions))
}

/// The value that was given to [`constrain`].
pub fn unconstrained(mut value: &Expr) -> &Expr {
    while let Some(inner) = checked_value(value) {
        value = inner;
    }
    value
}

/// The value whose constraint `expr` checks.
fn checked_value(expr: &Expr) -> Option<&Expr> {
    let ExprKind::Call(call) = &expr.kind else { return None };
    matches!(call.function.implementation, "domain_value" | "domain_check").then(|| &call.args[0])
}

impl DomainType {
    pub fn reference(&self) -> DomainRef {
        DomainRef { oid: self.domain.oid, dimensions: self.dimensions }
    }

    pub fn base_type(&self) -> PgType {
        array_of(&self.domain.ty, self.dimensions)
    }
}

impl Binder<'_> {
    /// `None` for any other type.
    pub(crate) fn domain(&self, written: &TypeName) -> Result<Option<DomainType>> {
        let (Some(name), dimensions) = (user_type_name(written), written.dimensions) else { return Ok(None) };
        let (schema, name) = self.object_name(name, |schema, name| self.environment.domain(schema, name))?;
        Ok(self.environment.domain(schema.as_deref(), &name)?.map(|domain| DomainType { domain, dimensions }))
    }

    pub(crate) fn stored_domain(&self, DomainRef { oid, dimensions }: DomainRef) -> Result<DomainType> {
        let missing = || Error::new(SqlState::UNDEFINED_OBJECT, format!("type with OID {oid} does not exist"));
        Ok(DomainType { domain: self.environment.catalog.domain_by_oid(oid).ok_or_else(missing)?, dimensions })
    }

    /// `value` has the base type, but an array may have other dimensions.
    pub(crate) fn constrained(&mut self, value: Expr, ty: Option<&DomainType>) -> Result<Expr> {
        match ty {
            None => Ok(value),
            Some(ty) => {
                self.collations.are_used |= ty.domain.collation.is_some();
                Ok(value.checked(Some(ty.reference())))
            }
        }
    }

    /// As [`Binder::constrained`].
    pub(crate) fn constrained_to(&mut self, value: Expr, domain: Option<DomainRef>) -> Result<Expr> {
        let ty = domain.map(|domain| self.stored_domain(domain)).transpose()?;
        self.constrained(value, ty.as_ref())
    }

    /// A conversion from a domain to its base type must leave a trace.
    pub(crate) fn without_domain(&self, value: Expr, context: Coercion) -> Expr {
        match self.domain_of(&value) {
            Some(_) => Expr::new(value.ty.clone(), ExprKind::Cast(Box::new(value), context)),
            None => value,
        }
    }

    /// Whether a conversion to the domain has nothing to check.
    pub(crate) fn has_domain(&self, value: &Expr, domain: Option<DomainRef>) -> bool {
        domain.is_some() && self.trace.as_ref().is_some_and(|trace| trace.borrow().has_passed(value, domain))
    }

    pub(crate) fn note_query(&mut self, query: &Query) {
        self.trace.iter_mut().for_each(|trace| trace.get_mut().note_query(query));
    }

    /// Of the columns of a query that was noted.
    pub(crate) fn domains_of_columns(&self, query: &Query) -> Vec<Option<DomainRef>> {
        let Some(trace) = &self.trace else { return Vec::new() };
        query.columns.iter().map(|column| trace.borrow().domain(&column.read())).collect()
    }

    pub(crate) fn domain_of(&self, value: &Expr) -> Option<DomainRef> {
        let mut trace = self.trace.as_ref()?.borrow_mut();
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
                let condition = binder.instantiate(check, &|_| subject.clone())?;
                conditions.push((binder.keeping_order(condition), Expr::constant(PgType::Text, name.as_str())));
            }
            Ok(conditions)
        })
    }

    /// The conditions are never false: each fails with the error of its field's domain. A row that is NULL has no fields.
    fn with_checked_fields(&mut self, value: Expr, domains: &[Option<DomainRef>], may_be_blank: bool) -> Result<Expr> {
        let ty = value.ty.clone();
        let (element, depth) = ty.innermost();
        let name = if let PgType::Row(own) = element { own.name.as_str() } else { "record" };
        self.tested(value, depth, name, |binder, row| {
            let fields = crate::expr::fields_of(row.clone())
                .into_iter()
                .enumerate()
                .map(|(at, field)| field.checked(domains.get(at).copied().flatten()));
            let fields = fields.filter(|field| matches!(field.kind, ExprKind::Checked(..))).collect();
            let count = binder.call_by_name("null_fields_count", vec![crate::expr::constructed(fields)])?;
            let is_computed = binder.compare(count, Comparison::GtEq, Expr::integer(PgType::Int4, 0))?;
            let is_present = match may_be_blank {
                true => Expr::any(
                    crate::expr::fields_of(row.clone()).into_iter().map(|field| field.is(Test::Null, true)).collect(),
                ),
                false => row.clone().is(Test::Null, true),
            };
            let case = Case { operand: None, branches: vec![(is_present, is_computed)], otherwise: None };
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
        let ((innermost, given), mut parts_count, mut will_grow) = (value.ty.innermost(), 0, false);
        value.visit(&mut |part| {
            parts_count += 1;
            // A row's checks copy it for each field, so they would multiply.
            let is_checked = matches!(part.kind, ExprKind::Checked(..)) || checked_value(part).is_some();
            will_grow |= is_checked && matches!(part.ty, PgType::Row(_));
        });
        let is_small = parts_count <= COPIED_PARTS_MAX && !will_grow;
        let is_copied = depth == 0 && is_small && value.volatility() != Volatility::Volatile;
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
