//! Gives an object of any kind another name, schema or owner.

use super::alter_table::change_object;
use crate::constraint::index;
use crate::errors::{no_relation, wrong_object};

use crate::routine::function;
use crate::user_types::{domain, user_type};
use crate::{Context, database, publication, sequence};
use catalog::Relation;
use proto::{Error, Result};
use syntax::ast::{AlterObjectStmt, ObjectChange, ObjectType, TuningStmt};

pub async fn alter(session: &mut dyn Context, alter: &AlterObjectStmt) -> Result<String> {
    let (name, if_exists, wanted) = (&alter.object.name.schema_and_name(), alter.if_exists, &alter.change);
    let kind = if matches!(alter.kind, ObjectType::Procedure | ObjectType::Routine) {
        ObjectType::Function
    } else {
        alter.kind
    };
    let tag = format!("ALTER {kind}");
    session.check_writable(&tag)?;
    match (kind, wanted) {
        _ if kind.is_routine() => function::alter(session, kind, &alter.object, Some(wanted), &[]).await?,
        (ObjectType::Database, ObjectChange::SetOwner(owner)) => database::set_owner(session, &name.1, owner).await?,
        (ObjectType::Extension, ObjectChange::SetSchema(schema)) => {
            crate::user_types::extension::set_schema(session, &name.1, schema.folded()).await?
        }
        (ObjectType::Schema, _) => database::alter_schema(session, alter).await?,
        (ObjectType::Publication, _) => publication::change_object(session, &name.1, wanted).await?,
        (ObjectType::Type, _) => user_type::move_to(session, name, wanted).await?,
        (ObjectType::Domain, _) => domain::alter(session, name, wanted).await?,
        (ObjectType::Index, ObjectChange::Rename(new)) => {
            index::rename(session, name, if_exists, &new.last().folded()).await?
        }
        (ObjectType::Index, ObjectChange::SetOwner(_)) => {
            let (reason, object) = ("An index has the owner of its table.", Some((kind, alter.object.name.clone())));
            crate::tuning::skip(session, &TuningStmt { tag: "ALTER INDEX", reason, object, if_exists }).await?;
        }
        (ObjectType::Index, _) => {
            return Err(Error::unsupported("changing the schema of an index")
                .hint("An index has the schema of its table, so use ALTER TABLE."));
        }
        (ObjectType::Sequence, _) => {
            if let Some(sequence) = sequence::owned_sequence(session, name, if_exists).await? {
                change_object(session, sequence.id, wanted).await?;
            }
        }
        _ => alter_relation(session, alter).await?,
    }
    Ok(tag)
}

async fn alter_relation(session: &mut dyn Context, alter: &AlterObjectStmt) -> Result<()> {
    let (kind, name, wanted) = (alter.kind, &alter.object.name.schema_and_name(), &alter.change);
    let catalog = session.catalog().await;
    let Some(found) = session.find(&catalog, name) else {
        return session.skip_missing(&catalog, name, alter.if_exists, no_relation(name));
    };
    if kind == ObjectType::View && !matches!(found, Relation::View(_)) {
        return Err(wrong_object(format!("\"{}\" is not a view", name.1)));
    }
    if kind == ObjectType::MaterializedView
        && found.kind() != "materialized view"
        && !catalog.aggregates().contains_key(&found.id())
    {
        return Err(wrong_object(format!("\"{}\" is not a materialized view", name.1)));
    }
    session.check_owner_of(found.kind(), found.name(), found.owner()).await?;
    if !matches!(wanted, ObjectChange::SetSchema(schema) if schema.folded() == found.place().1) {
        change_object(session, found.id(), wanted).await?;
    }
    Ok(())
}
