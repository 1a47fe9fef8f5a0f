//! Gives an object of any kind another name, schema or owner.

use super::alter::change_object;
use super::columns::{checked_name, unserved};
use super::{database, domain, function, index, no_relation, sequence, skip_or, user_type};
use crate::Context;
use catalog::{CatalogChange, Relation};
use definitions::{CheckDef, ForeignKeyDef, IndexDef, KeyDef, TableDef};
use proto::{Error, Result, SqlState};
use syntax::ast::{AlterObjectStmt, ObjectChange, ObjectType};

pub async fn alter(session: &mut dyn Context, alter: &AlterObjectStmt) -> Result<String> {
    let (name, if_exists, wanted) = (&alter.object.name.schema_and_name(), alter.if_exists, &alter.change);
    let kind = if alter.kind.is_routine() { ObjectType::Function } else { alter.kind };
    let tag = format!("ALTER {kind}");
    session.check_writable(&tag)?;
    match (kind, wanted) {
        (ObjectType::Function, _) => function::alter(session, &alter.object, Some(wanted), &[]).await?,
        (ObjectType::Database, ObjectChange::SetOwner(owner)) => database::set_owner(session, &name.1, owner).await?,
        (ObjectType::Schema, _) => database::alter_schema(session, alter).await?,
        (ObjectType::Type, _) => user_type::move_to(session, name, wanted).await?,
        (ObjectType::Domain, _) => domain::alter(session, name, wanted).await?,
        (ObjectType::Index, ObjectChange::Rename(new)) => {
            index::rename(session, name, if_exists, &new.folded()).await?
        }
        (ObjectType::Index, _) => {
            return Err(unserved("changing the owner or schema of an index")
                .hint("An index has the owner and the schema of its table, so use ALTER TABLE."));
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
        return skip_or(session, alter.if_exists, no_relation(name));
    };
    if kind == ObjectType::View && !matches!(found, Relation::View(_)) {
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a view", name.1)));
    }
    if kind == ObjectType::MaterializedView
        && found.kind() != "materialized view"
        && !catalog.aggregates().contains_key(&found.id())
    {
        let text = format!("\"{}\" is not a materialized view", name.1);
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, text));
    }
    session.check_owner_of(found.kind(), found.name(), found.owner()).await?;
    if !matches!(wanted, ObjectChange::SetSchema(schema) if schema.folded() == found.place().1) {
        change_object(session, found.id(), wanted).await?;
    }
    Ok(())
}

/// Gives a constraint or index of the table another name. `None`: there is none with the old one.
///
/// # Errors
/// `42622` for a name that is too long.
pub fn renamed_part(table: &TableDef, old: &str, new: &str) -> Result<Option<[CatalogChange; 2]>> {
    let (id, name) = (table.id, checked_name(new.to_owned())?);
    let gone = old.to_owned();
    if let Some(key) = table.key(old) {
        let key = KeyDef { name, ..key.clone() };
        return Ok(Some([CatalogChange::DropKey { table: id, key: gone }, CatalogChange::AddKey { table: id, key }]));
    }
    if let Some(check) = table.checks.iter().find(|check| check.name == old) {
        let check = CheckDef { name, ..check.clone() };
        let drop = CatalogChange::DropCheck { table: id, check: gone };
        return Ok(Some([drop, CatalogChange::AddCheck { table: id, check }]));
    }
    if let Some(key) = table.foreign_keys.iter().find(|key| key.name == old) {
        let key = ForeignKeyDef { name, ..key.clone() };
        let drop = CatalogChange::DropForeignKey { table: id, key: gone };
        return Ok(Some([drop, CatalogChange::AddForeignKey { table: id, key }]));
    }
    if let Some(index) = table.indexes.iter().find(|index| index.name == old) {
        let index = IndexDef { name, ..index.clone() };
        let drop = CatalogChange::DropIndex { table: id, index: gone };
        return Ok(Some([drop, CatalogChange::AddIndex { table: id, index }]));
    }
    Ok(None)
}
