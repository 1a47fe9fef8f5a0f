//! ALTER VIEW, ALTER INDEX and what ALTER TABLE shares with them: another name, schema or owner.

use super::columns::{checked_name, unserved};
use super::{domain, index, no_relation, skip_or, user_type};
use crate::Context;
use catalog::{CatalogChange, Relation};
use definitions::{CheckDef, ForeignKeyDef, IndexDef, KeyDef, TableDef};
use proto::{Error, Result, SqlState};
use syntax::parse::{RelationChange, RelationKind};

pub async fn alter(
    session: &mut dyn Context,
    kind: RelationKind,
    name: &(Option<String>, String),
    if_exists: bool,
    wanted: &RelationChange,
) -> Result<&'static str> {
    let tag = match kind {
        RelationKind::Index => "ALTER INDEX",
        RelationKind::Table => "ALTER TABLE",
        RelationKind::View => "ALTER VIEW",
        RelationKind::Type => "ALTER TYPE",
        RelationKind::Domain => "ALTER DOMAIN",
        RelationKind::MaterializedView => "ALTER MATERIALIZED VIEW",
    };
    session.check_writable(tag)?;
    if kind == RelationKind::Type {
        return user_type::move_to(session, name, wanted).await;
    }
    if kind == RelationKind::Domain {
        domain::alter(session, name, wanted).await?;
        return Ok(tag);
    }
    if kind == RelationKind::Index {
        let RelationChange::Rename(new) = wanted else {
            return Err(unserved("changing the owner or schema of an index")
                .hint("An index has the owner and the schema of its table, so use ALTER TABLE."));
        };
        index::rename(session, name, if_exists, new).await?;
        return Ok(tag);
    }
    let catalog = session.catalog().await;
    let Some(found) = session.find(&catalog, name) else {
        skip_or(session, if_exists, no_relation(name))?;
        return Ok(tag);
    };
    if kind == RelationKind::View && !matches!(found, Relation::View(_)) {
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a view", name.1)));
    }
    if kind == RelationKind::MaterializedView
        && found.kind() != "materialized view"
        && !catalog.aggregates().contains_key(&found.id())
    {
        let text = format!("\"{}\" is not a materialized view", name.1);
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, text));
    }
    session.check_owner_of(found.kind(), found.name(), found.owner()).await?;
    if !matches!(wanted, RelationChange::SetSchema(schema) if schema == found.place().1) {
        session.change_relation(change(&found, wanted)?).await?;
    }
    Ok(tag)
}

/// # Errors
/// `42622` for a name that is too long.
pub fn change(found: &Relation<'_>, wanted: &RelationChange) -> Result<CatalogChange> {
    let relation = found.id();
    Ok(match wanted {
        RelationChange::Rename(name) => CatalogChange::RenameRelation { relation, name: checked_name(name.clone())? },
        RelationChange::SetSchema(schema) => CatalogChange::SetSchema { relation, schema: schema.clone() },
        RelationChange::SetOwner(owner) => CatalogChange::SetOwner { relation, owner: owner.clone() },
    })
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
