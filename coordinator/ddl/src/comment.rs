//! COMMENT.

use super::columns::unserved;
use super::table::{column_of, owned};
use super::{function, index, no_relation, skip_or};
use crate::Context;
use catalog::{CatalogChange, CommentTarget, Relation};
use definitions::Constraint;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{CommentObject, ObjectName};
use syntax::parse::{Commented, object_name};

/// As `pg_description` names it.
fn object(class: &str, oid: u32, part: u32) -> CommentTarget {
    CommentTarget::Object { class: class.to_owned(), oid, part }
}

pub async fn comment(
    session: &mut dyn Context,
    kind: &CommentObject,
    name: &ObjectName,
    text: Option<String>,
    if_exists: bool,
) -> Result<&'static str> {
    session.check_writable("COMMENT")?;
    let parts = name.0.iter().map(ToString::to_string).collect::<Vec<_>>();
    let target = match kind {
        CommentObject::Table => match owned(session, &object_name(name), if_exists).await? {
            Some(table) => CommentTarget::Relation(table.id),
            None => return Ok("COMMENT"),
        },
        CommentObject::Column if parts.len() >= 2 => {
            let table = ObjectName(name.0[..name.0.len() - 1].to_vec());
            let catalog = session.catalog().await;
            if let Some(Relation::View(view)) = session.find(&catalog, &object_name(&table)) {
                session.check_owner_of("view", &view.name, &view.owner).await?;
                let wanted = object_name(name).1;
                let place = view.columns.iter().position(|column| column.name == wanted).ok_or_else(|| {
                    let text = format!("column \"{wanted}\" of relation \"{}\" does not exist", view.name);
                    Error::new(SqlState::UNDEFINED_COLUMN, text)
                })?;
                let target = object("pg_class", view.id.0, place as u32 + 1);
                session.change(CatalogChange::SetComment { target, text }).await?;
                return Ok("COMMENT");
            }
            let Some(table) = owned(session, &object_name(&table), if_exists).await? else { return Ok("COMMENT") };
            let column = column_of(&table, &object_name(name).1)?.id;
            CommentTarget::Column { table: table.id, column }
        }
        CommentObject::Schema => {
            let (catalog, name) = (session.catalog().await, object_name(name).1);
            let database = session.database().to_owned();
            let exists = catalog.database(&database)?.schemas.contains_key(&name);
            if exists && !catalog.owns_schema(session.current_user(), &database, &name) {
                return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("must be owner of schema {name}")));
            }
            CommentTarget::Schema { database, name }
        }
        CommentObject::Database => {
            let (catalog, name) = (session.catalog().await, object_name(name).1);
            session.check_owner_of("database", &name, &catalog.database(&name)?.owner).await?;
            CommentTarget::Database(name)
        }
        CommentObject::Role | CommentObject::User => {
            let name = object_name(name).1;
            super::role::check_comment(session, &name).await?;
            CommentTarget::Role(name)
        }
        // Dumps repeat what an extension says of itself.
        CommentObject::Extension => {
            let catalog = session.catalog().await;
            let name = object_name(name).1;
            if !catalog.has_extension(session.database(), &name) {
                let message = format!("extension \"{name}\" does not exist");
                return skip_or(session, if_exists, Error::new(SqlState::UNDEFINED_OBJECT, message))
                    .map(|()| "COMMENT");
            }
            if text.as_deref() != pgcatalog::extension_comment(&name) {
                return Err(
                    unserved("another comment on an extension").hint("Put the comment on the database or a schema.")
                );
            }
            return Ok("COMMENT");
        }
        CommentObject::View | CommentObject::MaterializedView | CommentObject::Sequence => {
            let (catalog, name) = (session.catalog().await, object_name(name));
            let wanted = kind.to_string().to_lowercase();
            match session.find(&catalog, &name) {
                Some(found) if found.kind() == wanted => {
                    session.check_owner_of(found.kind(), found.name(), found.owner()).await?;
                    object("pg_class", found.id().0, 0)
                }
                Some(_) => {
                    return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a {wanted}", name.1)));
                }
                None => return skip_or(session, if_exists, no_relation(&name)).map(|()| "COMMENT"),
            }
        }
        CommentObject::Index => {
            let name = object_name(name);
            index::store_defaults_beside(session, &name).await?;
            let catalog = session.catalog().await;
            let Some(table) = index::table_with(session, &catalog, &name) else {
                return skip_or(session, if_exists, no_relation(&name)).map(|()| "COMMENT");
            };
            session.check_owner_of("index", &name.1, &table.owner).await?;
            let key = table.key(&name.1).map(|key| key.oid);
            let oid = key.or_else(|| table.indexes.iter().find(|index| index.name == name.1).map(|index| index.oid));
            object("pg_class", oid.ok_or_else(|| no_relation(&name))?, 0)
        }
        CommentObject::Type | CommentObject::Domain => {
            let (catalog, name) = (session.catalog().await, object_name(name));
            let of_type = session.caller().find_user_type(&catalog, &name).map(|own| (own.ty.oid, own.owner.clone()));
            let found = of_type
                .or_else(|| session.caller().find_domain(&catalog, &name).map(|own| (own.oid, own.owner.clone())));
            let Some((oid, owner)) = found else {
                let text = format!("type \"{}\" does not exist", name.1);
                return skip_or(session, if_exists, Error::new(SqlState::UNDEFINED_OBJECT, text)).map(|()| "COMMENT");
            };
            session.check_owner_of("type", &name.1, &owner).await?;
            object("pg_type", oid, 0)
        }
        other => {
            return Err(
                unserved(&format!("COMMENT ON {other}")).hint("Put the comment on a table, a column or a schema.")
            );
        }
    };
    session.change(CatalogChange::SetComment { target, text }).await?;
    Ok("COMMENT")
}

/// # Errors
/// `42883` and `42704` for what is not there, `42501` for somebody else's.
pub async fn comment_on(
    session: &mut dyn Context,
    commented: &Commented,
    text: Option<String>,
) -> Result<&'static str> {
    session.check_writable("COMMENT")?;
    let catalog = session.catalog().await;
    let target = match commented {
        Commented::Function(wanted) => {
            let found = function::found(session, &catalog, wanted)?.ok_or_else(|| function::missing(wanted))?;
            session.check_owner_of("function", &found.name, &found.owner).await?;
            object("pg_proc", found.oid, 0)
        }
        Commented::Part { is_trigger, name, table } => {
            let Some(table) = owned(session, table, false).await? else { return Ok("COMMENT") };
            let (kind, class) = if *is_trigger { ("trigger", "pg_trigger") } else { ("constraint", "pg_constraint") };
            let oid = match is_trigger {
                true => table.triggers.iter().find(|trigger| trigger.name == *name).map(|trigger| trigger.oid),
                false => table.constraint(name).or(table.key(name).map(Constraint::Key)).map(pgcatalog::constraint_oid),
            };
            let missing = || {
                let text = format!("{kind} \"{name}\" for table \"{}\" does not exist", table.name);
                Error::new(SqlState::UNDEFINED_OBJECT, text)
            };
            object(class, oid.ok_or_else(missing)?, 0)
        }
    };
    session.change(CatalogChange::SetComment { target, text }).await?;
    Ok("COMMENT")
}
