//! COMMENT.

use crate::Context;
use crate::access::role;
use crate::constraint::index;
use crate::errors::{no_privilege, no_relation, undefined_column, undefined_object, wrong_object};
use crate::lookup::{column_of, owned, skip_or, table_with};
use crate::routine::function;
use catalog::{CatalogChange, CommentTarget, Relation};
use definitions::{Constraint, TableDef};
use proto::{Error, Result};
use service::Notice;
use syntax::ast::{CommentStmt, ObjectType};

/// As `pg_description` names it.
fn object(class: &str, oid: u32, part: u32) -> CommentTarget {
    CommentTarget::Object { class: class.to_owned(), oid, part }
}

pub async fn comment(session: &mut dyn Context, statement: &CommentStmt) -> Result<&'static str> {
    session.check_writable("COMMENT")?;
    let (kind, name, if_exists, text) =
        (statement.kind, &statement.object.name, statement.if_exists, statement.text.clone());
    let target = match kind {
        _ if kind.is_routine() => {
            let (catalog, wanted) = (session.catalog().await, &statement.object);
            let found = function::found_as(session, &catalog, kind, wanted)?
                .ok_or_else(|| function::missing_as(kind, wanted))?;
            function::check_owner(session, &found).await?;
            object(found.class(), found.oid, 0)
        }
        _ if statement.is_of_domain
            && let Some(domain) = &statement.table =>
        {
            let def = crate::user_types::domain::found(session, &domain.schema_and_name()).await?;
            object("pg_constraint", def.checks[crate::user_types::alter_domain::position(&def, name.last())?].oid, 0)
        }
        ObjectType::Trigger | ObjectType::Constraint | ObjectType::Policy if let Some(table) = &statement.table => {
            let Some(table) = crate::routine::trigger::owned_relation(session, table, if_exists).await? else {
                return Ok("COMMENT");
            };
            part(&table, kind, &name.last().folded())?
        }
        ObjectType::Table => match owned(session, &name.schema_and_name(), if_exists).await? {
            Some(table) => CommentTarget::Relation(table.id),
            None => return Ok("COMMENT"),
        },
        ObjectType::Column if let Some(table) = &statement.table => {
            let catalog = session.catalog().await;
            if session.find(&catalog, &table.schema_and_name()).is_none()
                && let Some(def) = session.caller().find_user_type(&catalog, &table.schema_and_name())
            {
                session.check_owner_of("type", &def.ty.name, &def.owner).await?;
                let place = crate::user_types::composite::position(&def.ty, name.last())?;
                let target = object("pg_class", def.ty.oid, place as u32 + 1);
                return session.change(CatalogChange::SetComment { target, text }).await.map(|()| "COMMENT");
            }
            if let Some(Relation::View(view)) = session.find(&catalog, &table.schema_and_name()) {
                session.check_owner_of("view", &view.name, &view.owner).await?;
                let wanted = name.last().folded();
                let place = view.columns.iter().position(|column| column.name == wanted).ok_or_else(|| {
                    undefined_column(format!("column \"{wanted}\" of relation \"{}\" does not exist", view.name))
                })?;
                let target = object("pg_class", view.id.0, place as u32 + 1);
                session.change(CatalogChange::SetComment { target, text }).await?;
                return Ok("COMMENT");
            }
            let Some(table) = owned(session, &table.schema_and_name(), if_exists).await? else { return Ok("COMMENT") };
            let column = column_of(&table, &name.last().folded())?.id;
            CommentTarget::Column { table: table.id, column }
        }
        ObjectType::Schema => {
            let (catalog, name) = (session.catalog().await, name.last().folded());
            let database = session.database().to_owned();
            let exists = catalog.database(&database)?.schemas.contains_key(&name);
            if exists && !catalog.owns_schema(session.current_user(), &database, &name) {
                return Err(no_privilege(format!("must be owner of schema {name}")));
            }
            CommentTarget::Schema { database, name }
        }
        ObjectType::Database => {
            let (catalog, name) = (session.catalog().await, name.last().folded());
            session.check_owner_of("database", &name, &catalog.database(&name)?.owner).await?;
            CommentTarget::Database(name)
        }
        ObjectType::Role => {
            let name = name.last().folded();
            role::check_comment(session, &name).await?;
            CommentTarget::Role(name)
        }
        ObjectType::Publication => {
            object("pg_publication", crate::publication::owned(session, &name.last().folded()).await?.oid, 0)
        }
        // Dumps repeat what an extension says of itself.
        ObjectType::Extension => {
            let catalog = session.catalog().await;
            let name = name.last().folded();
            if name != "plpgsql" && !catalog.has_extension(session.database(), &name) {
                let message = format!("extension \"{name}\" does not exist");
                return skip_or(session, if_exists, undefined_object(message)).map(|()| "COMMENT");
            }
            if text.as_deref() != pgcatalog::extension_comment(&name) {
                session.notice(Notice::notice(format!("extension \"{name}\" keeps its own comment, skipping")));
            }
            return Ok("COMMENT");
        }
        ObjectType::View | ObjectType::MaterializedView | ObjectType::Sequence => {
            let (catalog, name) = (session.catalog().await, name.schema_and_name());
            let wanted = kind.to_string().to_lowercase();
            match session.find(&catalog, &name) {
                Some(found) if found.kind() == wanted => {
                    session.check_owner_of(found.kind(), found.name(), found.owner()).await?;
                    object("pg_class", found.id().0, 0)
                }
                Some(_) => {
                    return Err(wrong_object(format!("\"{}\" is not a {wanted}", name.1)));
                }
                None => {
                    return session.skip_missing(&catalog, &name, if_exists, no_relation(&name)).map(|()| "COMMENT");
                }
            }
        }
        ObjectType::Index => {
            let name = name.schema_and_name();
            index::store_defaults_beside(session, &name).await?;
            let catalog = session.catalog().await;
            let Some(table) = table_with(session, &catalog, &name) else {
                return session.skip_missing(&catalog, &name, if_exists, no_relation(&name)).map(|()| "COMMENT");
            };
            session.check_owner_of("index", &name.1, &table.owner).await?;
            let key = table.key(&name.1).map(|key| key.oid);
            let oid = key.or_else(|| table.indexes.iter().find(|index| index.name == name.1).map(|index| index.oid));
            object("pg_class", oid.ok_or_else(|| no_relation(&name))?, 0)
        }
        ObjectType::Type | ObjectType::Domain => {
            let (catalog, name) = (session.catalog().await, name.schema_and_name());
            let of_type = session.caller().find_user_type(&catalog, &name).map(|own| (own.ty.oid, own.owner.clone()));
            let found = of_type
                .or_else(|| session.caller().find_domain(&catalog, &name).map(|own| (own.oid, own.owner.clone())));
            let Some((oid, owner)) = found else {
                let text = format!("type \"{}\" does not exist", name.1);
                return skip_or(session, if_exists, undefined_object(text)).map(|()| "COMMENT");
            };
            session.check_owner_of("type", &name.1, &owner).await?;
            object("pg_type", oid, 0)
        }
        other => {
            return Err(Error::unsupported(format!("COMMENT ON {other}"))
                .hint("Put the comment on a table, a column or a schema."));
        }
    };
    session.change(CatalogChange::SetComment { target, text }).await?;
    Ok("COMMENT")
}

/// A trigger, a policy or a constraint of the table.
fn part(table: &TableDef, kind: ObjectType, name: &str) -> Result<CommentTarget> {
    let oid = match kind {
        ObjectType::Trigger => table.triggers.iter().find(|trigger| trigger.name == name).map(|trigger| trigger.oid),
        ObjectType::Policy => {
            table.security.policies.iter().find(|policy| policy.name == name).map(|policy| policy.oid)
        }
        _ => table.constraint(name).or(table.key(name).map(Constraint::Key)).map(pgcatalog::constraint_oid),
    };
    let kind = kind.to_string().to_lowercase();
    let text = format!("{kind} \"{name}\" for table \"{}\" does not exist", table.name);
    oid.map(|oid| object(&format!("pg_{kind}"), oid, 0)).ok_or_else(|| undefined_object(text))
}
