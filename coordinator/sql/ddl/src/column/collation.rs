//! The collations that columns and domains store. The default one is stored as none.

use crate::Context;
use crate::type_names::declared_domain;
use catalog::CatalogState;
use proto::{Result, SqlState};
use service::Notice;
use syntax::ast::{QualifiedName, TypeName};
use types::{Collation, PgType};

/// A type as it is written, and the name in its COLLATE clause.
pub type Declared<'a> = (&'a TypeName, Option<&'a QualifiedName>);

/// That of the COLLATE clause, or else that of the domain. `ty` is the base type.
///
/// # Errors
/// `42704` for a collation that does not exist.
pub fn declared(
    session: &dyn Context,
    catalog: &CatalogState,
    (written, clause): Declared<'_>,
    ty: &PgType,
) -> Result<Option<Collation>> {
    let collation = match clause {
        Some(name) => Some(binder::bind_collation(name)?),
        None => declared_domain(session, catalog, written).and_then(|own| catalog.domain(own.oid)?.collation),
    };
    let is_kept = |own: &Collation| own.is_linguistic() || (!own.is_default() && catalog.stores_collations());
    Ok(collation.filter(|own| is_kept(own) && ty.is_collatable()))
}

/// As [`declared`], for a new column or domain. See [`warn_if_ignored`].
pub fn of_new(session: &dyn Context, catalog: &CatalogState, written: Declared<'_>, ty: &PgType) -> Option<Collation> {
    declared(session, catalog, written, ty).unwrap_or_default().filter(|_| catalog.stores_collations())
}

/// As an extension, a new column or domain may name a collation that does not exist, that its type cannot have, or that cannot be
/// stored yet.
pub async fn warn_if_ignored(session: &mut dyn Context, clause: Option<&QualifiedName>, ty: &PgType) {
    let Some(name) = clause else { return };
    let is_stored = session.catalog().await.stores_collations();
    let (text, hint) = match binder::bind_collation(name) {
        Ok(own) if !own.is_linguistic() || (ty.is_collatable() && is_stored) => return,
        Ok(_) if ty.is_collatable() => (
            "COLLATE is ignored, because the upgrade is not finalized",
            "Call seriatim.finalize_upgrade(), and then set the collation with ALTER COLUMN … TYPE.",
        ),
        _ => ("COLLATE is ignored", "Only the collations in pg_collation have an effect, and only on texts."),
    };
    session.notice(Notice::warning(SqlState::WARNING, text).hint(hint));
}
