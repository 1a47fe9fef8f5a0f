//! Collations. While a statement is bound, the binder only notes those of stored columns, and keeps each COLLATE as a call. If it has
//! met any, `keys` then walks the finished tree, and orders by keys wherever `derivation` finds the collation of a language.
//! A call of a user's routine has its collation `passed` to the body.

mod derivation;
mod keys;
pub(crate) mod passed;

use crate::{Binder, Variables, errors};
use derivation::Derivation;
use proto::{Error, Result, SqlState, TableId};
use std::collections::HashMap;
use syntax::ast::QualifiedName;
use tree::{Column, ColumnRef, CteRef, DomainRef, Expr, ExprKind};
use types::{Collation, PgType};

/// What is known about the collations of one statement.
#[derive(Default)]
pub(crate) struct Collations {
    /// Whether there may be another one than the default.
    pub are_used: bool,
    /// Whether the tree that is being walked is a definition. It keeps the order that it was given, whatever today's default collation is.
    pub is_stored: bool,
    columns: HashMap<ColumnRef, Derivation>,
    /// The columns that hold the rows of an earlier part of the statement, each with the column of that part.
    copies: HashMap<ColumnRef, ColumnRef>,
    ctes: HashMap<CteRef, Vec<Derivation>>,
    /// By the oid of a routine: those that it declares for the columns of its result.
    results: HashMap<u32, Vec<Option<Collation>>>,
    /// That of all parameters, if they are the inputs of a program and not variables.
    of_inputs: Option<Collation>,
}

/// # Errors
/// `42704` if there is none of this name.
pub fn bind_collation(written: &QualifiedName) -> Result<Collation> {
    let name = &written.last().value;
    let is_built_in = written.0.iter().nth_back(1).is_none_or(|schema| schema.value == "pg_catalog");
    Collation::named(name).filter(|own| is_built_in || !own.is_linguistic()).ok_or_else(|| {
        Error::new(SqlState::UNDEFINED_OBJECT, format!("collation \"{name}\" for encoding \"UTF8\" does not exist"))
            .hint("The table pg_collation lists all collations, such as \"en-x-icu\".")
    })
}

/// The collation of a value of this type. As an extension, one that sorts by bytes may follow any type, and is `None` unless that
/// is collatable.
///
/// # Errors
/// As [`bind_collation`]; `42804` for the collation of a language with a type that is no text.
pub fn bind_collation_of(written: &QualifiedName, ty: &PgType) -> Result<Option<Collation>> {
    let collation = bind_collation(written)?;
    if collation.is_linguistic() && !ty.is_collatable() {
        let ty = errors::type_name(ty);
        return Err(errors::mismatch(format!("collations are not supported by type {ty}")));
    }
    Ok(ty.is_collatable().then_some(collation))
}

/// Also for an array of such rows.
fn is_named_row(ty: &PgType) -> bool {
    matches!(ty.innermost().0, PgType::Row(_))
}

impl Collations {
    pub fn new(variables: &Variables) -> Collations {
        let are_used = variables.domains.iter().any(|own| own.whole.is_some() || !own.collations.is_empty());
        Collations { are_used, ..Collations::default() }
    }

    /// The fields of a named row type have collations of their own.
    pub fn note_type(&mut self, ty: &PgType) {
        self.are_used |= is_named_row(ty);
    }

    /// `stored` are those of the first columns.
    pub fn note(&mut self, columns: &[Column], stored: &[Option<Collation>]) {
        for (column, collation) in columns.iter().zip(stored) {
            if let Some(collation) = collation {
                self.are_used = true;
                self.columns.insert(column.id, Derivation::Implicit(*collation));
            }
        }
    }

    pub fn note_copies(&mut self, copies: &[Column], originals: &[Column]) {
        self.copies.extend(copies.iter().zip(originals).map(|(copy, original)| (copy.id, original.id)));
    }

    fn of(&self, column: ColumnRef) -> Derivation {
        match self.copies.get(&column) {
            Some(original) => self.of(*original).implicit(),
            None => self.columns.get(&column).cloned().unwrap_or_default(),
        }
    }
}

impl Binder<'_> {
    /// As [`crate::BoundQuery::collations`], once the query has its keys.
    pub(crate) fn collations_of_columns(&self, columns: &[Column]) -> Vec<Option<Collation>> {
        columns.iter().map(|column| self.collations.of(column.id).stored()).collect()
    }

    /// A routine's result has the collations of the table whose rows it returns, or those of its domains. For a single value, the
    /// collation of the arguments comes first, if it `takes_texts`.
    pub(crate) fn note_result_collations(
        &mut self,
        oid: u32,
        columns_count: usize,
        domains: &[Option<DomainRef>],
        takes_texts: bool,
    ) {
        let catalog = self.environment.catalog;
        let relation = if columns_count == 0 { None } else { catalog.returned_relation(oid) };
        let declared = match relation {
            Some(relation) => catalog.field_collations(relation),
            None if columns_count < 2 && takes_texts => return,
            None => domains.iter().map(|domain| self.collation_of_domain(*domain)).collect(),
        };
        if declared.iter().any(Option::is_some) {
            self.collations.are_used = true;
            self.collations.results.insert(oid, declared);
        }
    }

    fn collation_of_domain(&self, domain: Option<DomainRef>) -> Option<Collation> {
        self.environment.catalog.domain_by_oid(domain?.oid)?.collation
    }

    /// `None` unless it is a named row type, or an array of one.
    fn derivation_of_type(&self, ty: &PgType) -> Option<Derivation> {
        let PgType::Row(own) = ty.innermost().0 else { return None };
        let declared = self.environment.catalog.field_collations(TableId(own.oid));
        let fields = own.attributes().iter().enumerate().map(|(at, (_, ty))| {
            self.derivation_of_type(ty)
                .unwrap_or_else(|| Derivation::declared(declared.get(at..=at).unwrap_or_default(), ty))
        });
        Some(Derivation::Fields(fields.collect()))
    }

    fn derivation_of_parameter(&self, at: usize, ty: &PgType) -> Derivation {
        if let Some(collation) = self.collations.of_inputs {
            return if ty.is_collatable() { Derivation::Implicit(collation) } else { Derivation::None };
        }
        match self.environment.variables.domains.get(at) {
            Some(own) if own.collations.is_empty() => Derivation::declared(&[self.collation_of_domain(own.whole)], ty),
            Some(own) => Derivation::declared(&own.collations, ty),
            None => Derivation::None,
        }
    }

    /// `value COLLATE written`. An untyped literal or parameter still waits for its type.
    pub(crate) fn collated(&mut self, value: Expr, written: &QualifiedName) -> Result<Expr> {
        let may_wait = matches!(value.uncollated().kind, ExprKind::Constant(_) | ExprKind::Parameter(_));
        let mut value = if may_wait { value } else { self.typed(value)? };
        let ty = if value.ty == PgType::Unknown { PgType::Text } else { value.ty.clone() };
        if let Some(collation) = bind_collation_of(written, &ty)? {
            self.collations.are_used = true;
            value.apply_collation(tree::COLLATE, collation.name());
        }
        Ok(value)
    }
}
