//! Runs the parts of a compound definition in one transaction. The elements of a new schema run as its owner, with that schema
//! first in the search path.

use super::{Session, dispatch};
use planner::TextForm;
use proto::{Error, Result, SqlState};
use service::{Outcome, Prepared};
use syntax::ast::{SchemaName, Statement};
use syntax::parse::{Command, Parsed, fold, object_name};

pub(super) async fn run(session: &mut Session, parts: &[Parsed], prepared: &Prepared) -> Result<Outcome> {
    let Some(Command::Sql(Statement::CreateSchema { schema_name, if_not_exists, .. })) =
        parts.first().map(|first| &first.command)
    else {
        return in_order(session, parts.iter().collect(), prepared).await;
    };
    if *if_not_exists {
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "CREATE SCHEMA IF NOT EXISTS cannot include schema elements",
        )
        .hint("Create the objects with statements of their own."));
    }
    let (schema, owner) = match schema_name {
        SchemaName::Simple(name) => (object_name(name).1, session.current_user().to_owned()),
        SchemaName::UnnamedAuthorization(owner) => (fold(owner), fold(owner)),
        SchemaName::NamedAuthorization(name, owner) => (object_name(name).1, fold(owner)),
    };
    let elements = ordered(&schema, &parts[1..])?;
    let created = in_order(session, vec![&parts[0]], prepared).await?;
    let before = session.variables.clone();
    let path = [types::quote_ident(&schema).as_str(), before.raw("search_path")].join(", ");
    session.variables.set("search_path", path.trim_end_matches(", "))?;
    let invoker = session.enter_owner(&owner).await?;
    let outcome = in_order(session, elements, prepared).await;
    session.leave_owner(invoker);
    session.variables = before;
    outcome.and(Ok(created))
}

async fn in_order(session: &mut Session, parts: Vec<&Parsed>, prepared: &Prepared) -> Result<Outcome> {
    let mut last = String::new();
    for part in parts {
        let outcome = Box::pin(dispatch::execute(
            session,
            part,
            binder::Variables::NONE,
            None,
            prepared,
            Vec::new(),
            TextForm::Plain,
        ));
        if let Outcome::Done { tag } = outcome.await? {
            last = tag;
        }
    }
    dispatch::done(last)
}

/// Sorts the elements by their kind, so that a view may be written before its table.
fn ordered<'a>(schema: &str, elements: &'a [Parsed]) -> Result<Vec<&'a Parsed>> {
    let mut ranked = Vec::new();
    for element in elements {
        let (rank, named, is_temporary) = match &element.command {
            Command::Sequence { name, .. } => (0, name.0.clone(), false),
            Command::Sql(Statement::CreateTable(table)) => (1, object_name(&table.name).0, table.temporary),
            Command::Sql(Statement::CreateView(view)) => (2, object_name(&view.name).0, view.temporary),
            Command::Sql(Statement::CreateIndex(index)) => (3, object_name(&index.table_name).0, false),
            Command::Sql(Statement::CreateTrigger(trigger)) => (4, object_name(&trigger.table_name).0, false),
            _ => (5, None, false),
        };
        if is_temporary {
            return Err(Error::new(
                SqlState::INVALID_TABLE_DEFINITION,
                "cannot create temporary relation in non-temporary schema",
            ));
        }
        if let Some(other) = named.filter(|other| other != schema) {
            let message =
                format!("CREATE specifies a schema ({other}) different from the one being created ({schema})");
            return Err(Error::new(SqlState::new("42P15"), message));
        }
        ranked.push((rank, element));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    Ok(ranked.into_iter().map(|(_, element)| element).collect())
}
