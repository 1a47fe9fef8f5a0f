//! Binds a body that is written with `BEGIN ATOMIC` or `RETURN`. As in PostgreSQL, its names get their meaning now, so the search path
//! and the temporary tables of its callers do not matter.

use super::function_signature::invalid;
use super::routines;
use crate::{Context, definition};
use catalog::{CatalogState, FunctionDef, Gate, temporary};
use proto::{Error, Result};
use syntax::ast::BodyForm;
use tree::{Dependencies, StoredBody};

/// `None` for a body in quotes, which is bound whenever it runs.
///
/// # Errors
/// Those of its statements; `42P13` for a routine that cannot have such a body.
pub(super) async fn bind(session: &mut dyn Context, def: &FunctionDef, form: BodyForm) -> Result<Option<StoredBody>> {
    if form == BodyForm::Quoted {
        return Ok(None);
    }
    if def.language != "sql" {
        return Err(invalid("inline SQL function body only valid for language SQL".to_owned()));
    }
    if def.is_polymorphic() {
        return Err(invalid("SQL function with unquoted function body cannot have polymorphic arguments".to_owned()));
    }
    let catalog = session.catalog().await;
    catalog.require(Gate::BoundBodies, "a body with BEGIN ATOMIC or RETURN")?;
    let routine = routines::declared(&catalog.current_function(&std::sync::Arc::new(def.clone())));
    let rows_of = def.arguments.iter().map(|argument| argument.row_of).collect::<Vec<_>>();
    let written = syntax::parse(&def.body).map_err(Error::without_location)?;
    let body = definition::binding(session, |environment| {
        let mut statements = Vec::with_capacity(written.len());
        for (at, parsed) in written.iter().enumerate() {
            let is_last = at + 1 == written.len();
            statements.push(binder::store_statement(&parsed.statement, &routine, &rows_of, is_last, environment)?);
        }
        StoredBody::new(statements, form == BodyForm::Return)
    });
    let body = body.await.map_err(Error::without_location)?;
    check_uses(&catalog, session.current_user(), body.dependencies())?;
    Ok(Some(body))
}

/// Nobody looks the relations up again, so their schemas are checked now. A temporary object would end before the routine does.
fn check_uses(catalog: &CatalogState, role: &str, uses: &Dependencies) -> Result<()> {
    let relations = uses.relations.keys().chain(&uses.named).filter_map(|id| catalog.relation_by_id(*id));
    let routines = uses.routines.iter().filter_map(|oid| catalog.function(*oid));
    let mut all = relations
        .map(|found| (found.kind(), found.place().1))
        .chain(routines.map(|routine| (routine.kind(), routine.schema.as_str())));
    if let Some((kind, _)) = all.find(|(_, schema)| temporary::is_temporary(schema)) {
        return Err(Error::unsupported(format!("a temporary {kind} in a body with BEGIN ATOMIC or RETURN"))
            .hint("Write the body as a string: LANGUAGE sql AS $$ … $$."));
    }
    let mut read = uses.relations.keys().filter_map(|id| catalog.relation_by_id(*id));
    read.try_for_each(|found| catalog.check_usage(role, found.place().0, found.place().1))
}
