//! The collations that columns and domains store. The default one is stored as none.

use crate::Context;
use crate::definition::binding;
use crate::type_names::declared_domain;
use catalog::CatalogState;
use proto::{Result, SqlState};
use service::Notice;
use syntax::ast::{Statement, TypeName};
use types::{Collation, PgType};

/// That of the COLLATE clause, or else that of the domain. `ty` is the base type.
///
/// # Errors
/// `42704` for a collation that does not exist.
pub fn declared(
    session: &dyn Context,
    catalog: &CatalogState,
    written: &TypeName,
    ty: &PgType,
) -> Result<Option<Collation>> {
    let collation = match &written.collation {
        Some(name) => Some(binder::bind_collation(name)?),
        None => declared_domain(session, catalog, written).and_then(|own| catalog.domain(own.oid)?.collation),
    };
    Ok(collation.filter(|own| !own.is_default() && ty.is_collatable()))
}

/// As an extension, a new column or domain may name a collation that does not exist, or that its type cannot have.
pub fn warn_if_ignored(session: &mut dyn Context, written: &TypeName, ty: &PgType) {
    let Some(name) = &written.collation else { return };
    if !binder::bind_collation(name).is_ok_and(|own| ty.is_collatable() || !own.is_linguistic()) {
        let hint = Some("Only the collations in pg_collation have an effect, and only on texts.".to_owned());
        session.notice(Notice { hint, ..Notice::warning(SqlState::WARNING, "COLLATE is ignored") });
    }
}

/// Those of the columns of CREATE TABLE AS. `None` for a query that only the session can bind.
pub async fn of_query(session: &mut dyn Context, query: &Statement) -> Option<Vec<Option<Collation>>> {
    let Statement::Select(query) = query else { return None };
    let bound = binding(session, |environment| binder::bind_query(query, &[], environment)).await;
    bound.ok().map(|bound| bound.collations)
}
