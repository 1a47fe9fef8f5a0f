//! PostgreSQL's rules for the collation of an expression whose operands have several.
//!
//! As an extension, two collations that both sort by bytes do not conflict, and implicit ones conflict only where order matters.

use proto::{Error, Result, SqlState};
use types::{Collation, PgType};

#[derive(Debug, Clone, Default)]
pub(super) enum Derivation {
    /// None at all, or a default collation that sorts by bytes.
    #[default]
    None,
    /// The default collation, if it is that of a language. It gives way to any other, and is not stored.
    Fallback(Collation),
    /// That of a column or a domain.
    Implicit(Collation),
    /// Two implicit ones.
    Conflict(Collation, Collation),
    /// That of a COLLATE clause.
    Explicit(Collation),
    /// Those of the fields of a row, or of an array's rows.
    Fields(Vec<Derivation>),
}

impl Derivation {
    /// That of a value of the type `ty`. A row has one of `collations` for each field, and any other value has the first.
    pub fn declared(collations: &[Option<Collation>], ty: &PgType) -> Derivation {
        let implicit = |own: &Option<Collation>| own.filter(|own| !own.is_default()).map(Derivation::Implicit);
        let mut all = collations.iter().map(|own| implicit(own).unwrap_or_default());
        match ty.has_fields() && collations.iter().any(Option::is_some) {
            true => Derivation::Fields(all.collect()),
            false => all.next().unwrap_or_default(),
        }
    }

    /// That of a value of the type `ty` which is made of these operands.
    ///
    /// # Errors
    /// `42P21` for different explicit collations.
    pub fn common(operands: impl IntoIterator<Item = Derivation>, ty: &PgType) -> Result<Derivation> {
        let is_row = ty.innermost().0.row_fields().is_some();
        let mut alike = operands.into_iter().filter(|own| matches!(own, Derivation::Fields(_)) == is_row);
        let common = alike.try_fold(Derivation::None, Derivation::with)?;
        Ok(if ty.is_collatable() || is_row { common } else { Derivation::None })
    }

    fn with(self, other: Derivation) -> Result<Derivation> {
        use Derivation::{Conflict, Explicit, Fields, Implicit};
        let differ = |a: Collation, b: Collation| a != b && (a.is_linguistic() || b.is_linguistic());
        Ok(match (self, other) {
            (Derivation::None, only) | (only, Derivation::None) => only,
            (Derivation::Fallback(_), stronger) | (stronger, Derivation::Fallback(_)) => stronger,
            (Fields(own), Fields(others)) => {
                Fields(own.into_iter().zip(others).map(|(a, b)| a.with(b)).collect::<Result<Vec<_>>>()?)
            }
            (Explicit(a), Explicit(b)) if differ(a, b) => return Err(mismatch("explicit", a, b)),
            (Explicit(stronger), _) | (_, Explicit(stronger)) => Explicit(stronger),
            (Conflict(a, b), _) | (_, Conflict(a, b)) => Conflict(a, b),
            (Implicit(a), Implicit(b)) if differ(a, b) => Conflict(a, b),
            (first, _) => first,
        })
    }

    /// Gives `default` to the texts of a value of the type `ty` that have no collation. As in PostgreSQL, a `name` sorts by its bytes.
    pub fn or_default(self, default: Collation, ty: &PgType) -> Derivation {
        let element = ty.innermost().0;
        match (self, element.row_fields()) {
            (Derivation::Explicit(own), _) if own.is_default() => Derivation::Explicit(default),
            (Derivation::None, _) if ty.is_collatable() && *element != PgType::Name => Derivation::Fallback(default),
            (Derivation::None, Some(types)) => {
                Derivation::Fields(vec![Derivation::None; types.len()]).or_default(default, ty)
            }
            (Derivation::Fields(mut fields), Some(types)) => {
                for (field, (_, ty)) in fields.iter_mut().zip(types) {
                    *field = std::mem::take(field).or_default(default, ty);
                }
                Derivation::Fields(fields)
            }
            (other, _) => other,
        }
    }

    /// As a query around the expression's own sees it.
    pub fn implicit(self) -> Derivation {
        match self {
            Derivation::Explicit(collation) if collation.is_default() => Derivation::None,
            Derivation::Explicit(collation) => Derivation::Implicit(collation),
            other => other,
        }
    }

    /// What a column of a table or a view stores.
    pub fn stored(self) -> Option<Collation> {
        if let Derivation::Implicit(collation) = self.implicit() { Some(collation) } else { None }
    }

    /// As [`Derivation::names`], for a key of ORDER BY.
    pub fn names_for_sort(&self) -> Result<Option<String>> {
        match self {
            Derivation::Conflict(a, b) => Err(mismatch("implicit", *a, *b)),
            other => other.names(),
        }
    }

    /// The argument of [`tree::COLLATION_KEY`]. `None` if the bytes have the right order.
    ///
    /// # Errors
    /// `42P22` for a conflict.
    pub fn names(&self) -> Result<Option<String>> {
        match self {
            Derivation::None => Ok(None),
            Derivation::Fallback(own) | Derivation::Implicit(own) | Derivation::Explicit(own) => {
                Ok(own.is_linguistic().then(|| own.name().to_owned()))
            }
            Derivation::Conflict(..) => {
                let message = "could not determine which collation to use for string comparison";
                Err(Error::new(SqlState::INDETERMINATE_COLLATION, message)
                    .hint("Use the COLLATE clause to set the collation explicitly."))
            }
            Derivation::Fields(fields) => {
                let mut all = Vec::new();
                for field in fields {
                    let names = field.names()?;
                    if names.is_some() && matches!(field, Derivation::Fields(_)) {
                        return Err(Error::unsupported("ordering by a collation within nested rows")
                            .hint("Put all fields into one row."));
                    }
                    all.push(names.unwrap_or_default());
                }
                Ok(all.iter().any(|name| !name.is_empty()).then(|| all.join(",")))
            }
        }
    }
}

fn mismatch(kind: &str, a: Collation, b: Collation) -> Error {
    let message = format!("collation mismatch between {kind} collations \"{}\" and \"{}\"", a.name(), b.name());
    Error::new(SqlState::COLLATION_MISMATCH, message)
}
