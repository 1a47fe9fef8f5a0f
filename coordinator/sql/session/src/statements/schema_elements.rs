//! CREATE SCHEMA with objects in it. They are created as its owner, with the schema first in the search path.

use super::ddl_statements;
use crate::session::Session;
use proto::{Error, Result, SqlState};
use service::Outcome;
use syntax::ast::{CreateSchemaStmt, DdlStmt};

/// `create` is what `statement` holds.
pub async fn run(session: &mut Session, create: &CreateSchemaStmt, statement: &DdlStmt) -> Result<Outcome> {
    if create.if_not_exists {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "CREATE SCHEMA IF NOT EXISTS cannot include schema elements",
        )
        .hint("Create the objects with statements of their own."));
    }
    let (schema, owner) = ddl::schema_and_owner(session, create);
    let elements = ordered(&schema, &create.elements)?;
    let created = ddl_statements::run(session, statement).await?;
    let before = session.txn.variables.clone();
    let path = [types::quote_ident(&schema).as_str(), before.raw("search_path")].join(", ");
    session.txn.variables.set("search_path", path.trim_end_matches(", "))?;
    let invoker = session.nesting.enter_owner(&mut session.txn, &owner).await?;
    let outcome = in_order(session, elements).await;
    session.nesting.leave_owner(&mut session.txn, invoker);
    session.txn.variables = before;
    outcome.and(Ok(created))
}

async fn in_order(session: &mut Session, elements: Vec<&DdlStmt>) -> Result<()> {
    for element in elements {
        ddl_statements::run(session, element).await?;
    }
    Ok(())
}

/// Sorts the elements by their kind, so that a view may be written before its table.
fn ordered<'a>(schema: &str, elements: &'a [DdlStmt]) -> Result<Vec<&'a DdlStmt>> {
    let mut ranked = Vec::new();
    for element in elements {
        let (rank, named, is_temporary) = match element {
            DdlStmt::CreateSeq { name, temporary, .. } => (0, Some(name), *temporary),
            DdlStmt::CreateTable(table) => (1, Some(&table.name), table.temporary),
            DdlStmt::View(view) => (2, Some(&view.name), view.temporary),
            DdlStmt::Index(index) => (3, Some(&index.table), false),
            DdlStmt::CreateTrig(trigger) => (4, Some(&trigger.table), false),
            _ => (5, None, false),
        };
        if is_temporary {
            return Err(Error::new(
                SqlState::INVALID_TABLE_DEFINITION,
                "cannot create temporary relation in non-temporary schema",
            ));
        }
        if let Some(other) = named.and_then(|name| name.schema_and_name().0).filter(|other| other != schema) {
            let message =
                format!("CREATE specifies a schema ({other}) different from the one being created ({schema})");
            return Err(Error::new(SqlState::INVALID_SCHEMA_DEFINITION, message));
        }
        ranked.push((rank, element));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    Ok(ranked.into_iter().map(|(_, element)| element).collect())
}
