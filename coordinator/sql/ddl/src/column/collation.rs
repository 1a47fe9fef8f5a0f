//! The collations that columns and domains store. The default one is stored as none.

use crate::Context;
use crate::type_names::declared_domain;
use catalog::CatalogState;
use proto::Result;
use syntax::ast::{QualifiedName, TypeName};
use types::{Collation, PgType};

/// A type as it is written, and the name in its COLLATE clause.
pub type Declared<'a> = (&'a TypeName, Option<&'a QualifiedName>);

/// That of the COLLATE clause, or else that of the domain. `ty` is the base type.
///
/// # Errors
/// `42704` for a collation that does not exist, and `42804` for that of a language on a type other than text.
pub fn declared(
    session: &dyn Context,
    catalog: &CatalogState,
    (written, clause): Declared<'_>,
    ty: &PgType,
) -> Result<Option<Collation>> {
    let collation = match clause {
        Some(name) => binder::bind_collation_of(name, ty)?,
        None => declared_domain(session, catalog, written).and_then(|own| catalog.domain(own.oid)?.collation),
    };
    Ok(collation.filter(|own| !own.is_default() && ty.is_collatable()))
}
