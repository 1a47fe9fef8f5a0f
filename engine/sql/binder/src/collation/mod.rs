//! Collations. While a statement is bound, the binder only notes those of stored columns, and keeps each COLLATE as a call. If it has
//! met any, `keys` then walks the finished tree, and orders by keys wherever `derivation` finds the collation of a language.

mod derivation;
mod keys;

use crate::{Binder, errors};
use derivation::Derivation;
use proto::{Error, Result, SqlState};
use std::collections::HashMap;
use syntax::ast::QualifiedName;
use tree::{Column, ColumnRef, CteRef, Expr};
use types::{Collation, PgType};

/// What is known about the collations of one statement.
#[derive(Default)]
pub(crate) struct Collations {
    /// Whether there may be another one than the default.
    pub are_used: bool,
    columns: HashMap<ColumnRef, Derivation>,
    /// The columns that hold the rows of an earlier part of the statement, each with the column of that part.
    copies: HashMap<ColumnRef, ColumnRef>,
    ctes: HashMap<CteRef, Vec<Derivation>>,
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

impl Collations {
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

    /// As [`crate::BoundQuery::collations`], once the query has its keys.
    pub fn of_columns(&self, columns: &[Column]) -> Vec<Option<Collation>> {
        columns.iter().map(|column| self.of(column.id).stored()).collect()
    }

    fn of(&self, column: ColumnRef) -> Derivation {
        match self.copies.get(&column) {
            Some(original) => self.of(*original).implicit(),
            None => self.columns.get(&column).cloned().unwrap_or_default(),
        }
    }
}

impl Binder<'_> {
    /// `value COLLATE written`. As an extension, a collation that sorts by bytes may follow a value of any type.
    pub(crate) fn collated(&mut self, value: Expr, written: &QualifiedName) -> Result<Expr> {
        let collation = bind_collation(written)?;
        let mut value = if value.ty == PgType::Unknown { self.typed(value)? } else { value };
        if value.ty.is_collatable() {
            self.collations.are_used = true;
            value.apply_collation(tree::COLLATE, collation.name());
        } else if collation.is_linguistic() {
            let ty = errors::type_name(&value.ty);
            return Err(errors::mismatch(format!("collations are not supported by type {ty}")));
        }
        Ok(value)
    }
}
