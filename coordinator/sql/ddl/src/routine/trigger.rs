//! CREATE, ALTER and DROP TRIGGER, and ENABLE and DISABLE TRIGGER of ALTER TABLE.

use super::function::{found, missing};
use super::routines;
use crate::Context;
use crate::definition::{bind, of_table};
use crate::errors::{duplicate_object, invalid_definition, not_allowed, undefined_object};
use crate::lookup::{column_of, owned, skip_or};
use crate::names::checked_name;
use binder::Definition;
use catalog::{CatalogChange, CatalogState, Privilege, Relation, Securable};
use definitions::{Firing, TableDef, TriggerDef, TriggerTiming};
use pgcatalog::dump::is_only_in_dumps;
use proto::{Error, Result, SqlState};
use std::sync::Arc;
use syntax::ast::{
    CreateTrigStmt, Ident, ObjectWithArgs, QualifiedName, TriggerActionTime, TriggerEvent, TriggerFiring,
    TriggerTransition,
};

pub async fn create(session: &mut dyn Context, create: &CreateTrigStmt) -> Result<&'static str> {
    // Dumps of TimescaleDB have it, but hypertables need none.
    if create.name.value == "ts_insert_blocker" && !create.name.is_quoted && !create.or_replace {
        return Ok("CREATE TRIGGER");
    }
    session.check_writable("CREATE TRIGGER")?;
    let (after, instead) = (create.timing == TriggerActionTime::After, create.timing == TriggerActionTime::InsteadOf);
    let each_statement = !create.each_row;
    let name = checked_name(create.name.folded())?;
    let table = owned_relation(session, &create.table, false).await?;
    let table = table.ok_or_else(|| Error::internal("a table that must exist was skipped"))?;
    let replaced = table.triggers.iter().find(|trigger| trigger.name == name);
    if replaced.is_some() && !create.or_replace {
        return Err(duplicate_object(format!("trigger \"{name}\" for relation \"{}\" already exists", table.name)));
    }
    let catalog = session.catalog().await;
    if !catalog.may(session.current_user(), table.id, Privilege::Trigger) {
        return Err(catalog.denied(Securable::Relation(table.id)));
    }
    check_kind(&catalog, &table, create)?;
    let called = ObjectWithArgs { name: create.function.clone(), args: Some(Vec::new()) };
    let function = found(session, &catalog, &called)?.ok_or_else(|| missing(&called))?;
    routines::check_callable(&catalog, session.current_user(), &function)?;
    if !function.is_trigger {
        return Err(invalid_definition(format!("function {} must return type trigger", function.name)));
    }
    let condition = match &create.condition {
        None => None,
        Some(condition) => Some(bind(session, of_table(&table), condition, Definition::TriggerCondition).await?),
    };
    let mut trigger = TriggerDef {
        oid: replaced.map_or_else(|| session.new_oid(), |replaced| replaced.oid),
        name,
        function: function.oid,
        on_insert: false,
        on_update: false,
        on_delete: false,
        on_truncate: false,
        old_table: None,
        new_table: None,
        firing: Firing::Origin,
        constraint: create.constraint.map(|own| match own.may_be_deferred() {
            false => TriggerTiming::NotDeferrable,
            true if own.initially_deferred => TriggerTiming::InitiallyDeferred,
            true => TriggerTiming::InitiallyImmediate,
        }),
        after,
        instead,
        each_statement,
        columns: Vec::new(),
        arguments: create.arguments.clone(),
        condition,
    };
    for event in &create.events {
        match event {
            TriggerEvent::Insert => trigger.on_insert = true,
            TriggerEvent::Delete => trigger.on_delete = true,
            TriggerEvent::Update(columns) => {
                trigger.on_update = true;
                for name in columns.iter().map(Ident::folded) {
                    let id = column_of(&table, &name)?.id;
                    if trigger.columns.contains(&id) {
                        let text = format!("column \"{name}\" specified more than once");
                        return Err(Error::new(SqlState::DUPLICATE_COLUMN, text));
                    }
                    trigger.columns.push(id);
                }
            }
            TriggerEvent::Truncate if each_statement => trigger.on_truncate = true,
            TriggerEvent::Truncate => {
                return Err(
                    not_allowed("TRUNCATE FOR EACH ROW triggers are not supported").hint("Write FOR EACH STATEMENT.")
                );
            }
        }
    }
    for table in &create.transitions {
        name_transition_table(&mut trigger, table, create.events.len())?;
    }
    if each_statement && trigger.condition.is_some() {
        return Err(Error::unsupported("WHEN of a trigger FOR EACH STATEMENT")
            .hint("Test the condition in the trigger's function."));
    }
    for read in trigger.condition.iter().flat_map(|condition| condition.columns()) {
        let text = match read.old {
            true if trigger.on_insert => "INSERT trigger's WHEN condition cannot reference OLD values",
            false if trigger.on_delete => "DELETE trigger's WHEN condition cannot reference NEW values",
            _ => continue,
        };
        return Err(invalid_definition(text));
    }
    session.change(CatalogChange::AddTrigger { table: table.id, trigger }).await?;
    Ok("CREATE TRIGGER")
}

/// The table or view that a trigger is on.
pub(crate) async fn owned_relation(
    session: &mut dyn Context,
    name: &QualifiedName,
    if_exists: bool,
) -> Result<Option<Arc<TableDef>>> {
    let (catalog, name) = (session.catalog().await, name.schema_and_name());
    match session.find(&catalog, &name) {
        Some(Relation::View(view)) if !catalog.aggregates().contains_key(&view.id) => {
            session.check_owner_of("view", &view.name, &view.owner).await?;
            Ok(Some(view.as_table()))
        }
        _ => owned(session, &name, if_exists).await,
    }
}

/// Tables and views take different kinds of triggers.
fn check_kind(catalog: &CatalogState, on: &TableDef, create: &CreateTrigStmt) -> Result<()> {
    let (is_view, instead) = (catalog.table_by_id(on.id).is_none(), create.timing == TriggerActionTime::InsteadOf);
    let wrong = |detail: &str| {
        let message = format!("\"{}\" is a {}", on.name, if is_view { "view" } else { "table" });
        Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message).detail(detail))
    };
    let refused = |what: &str| {
        Err(not_allowed(format!("INSTEAD OF triggers {what}"))
            .hint("Let it fire for each row, and decide in its function."))
    };
    let has_columns = |event: &TriggerEvent| matches!(event, TriggerEvent::Update(columns) if !columns.is_empty());
    match () {
        () if !is_view && instead => wrong("Tables cannot have INSTEAD OF triggers."),
        () if !is_view => Ok(()),
        () if create.each_row && !instead => wrong("Views cannot have row-level BEFORE or AFTER triggers."),
        () if create.events.contains(&TriggerEvent::Truncate) => wrong("Views cannot have TRUNCATE triggers."),
        () if instead && !create.each_row => refused("must be FOR EACH ROW"),
        () if instead && create.condition.is_some() => refused("cannot have WHEN conditions"),
        () if instead && create.events.iter().any(has_columns) => refused("cannot have column lists"),
        () if !create.transitions.is_empty() => wrong("Triggers on views cannot have transition tables."),
        () => Ok(()),
    }
}

fn name_transition_table(
    trigger: &mut TriggerDef,
    (transition, name): &(TriggerTransition, Ident),
    events_count: usize,
) -> Result<()> {
    let invalid = |message: &str| Err(invalid_definition(message));
    let name = checked_name(name.folded())?;
    let (own, other, has_rows, event) = match transition {
        TriggerTransition::Old => (&mut trigger.old_table, &trigger.new_table, !trigger.on_insert, "a DELETE"),
        TriggerTransition::New => (&mut trigger.new_table, &trigger.old_table, !trigger.on_delete, "an INSERT"),
    };
    match () {
        () if !trigger.after => invalid("transition table name can only be specified for an AFTER trigger"),
        () if trigger.on_truncate => Err(not_allowed("TRUNCATE triggers with transition tables are not supported")
            .hint("Read the table itself in a BEFORE TRUNCATE trigger.")),
        () if events_count > 1 => {
            Err(not_allowed("transition tables cannot be specified for triggers with more than one event")
                .hint("Create a trigger for each event."))
        }
        () if !trigger.columns.is_empty() => {
            Err(not_allowed("transition tables cannot be specified for triggers with column lists")
                .hint("Leave the column list out, and compare the old and new rows in the function."))
        }
        () if !has_rows => invalid(&format!("{transition} can only be specified for {event} or UPDATE trigger")),
        () if own.is_some() => invalid(&format!("{transition} cannot be specified multiple times")),
        () if other.as_ref() == Some(&name) => invalid("OLD TABLE name and NEW TABLE name cannot be the same"),
        () => {
            *own = Some(name);
            Ok(())
        }
    }
}

pub async fn rename(session: &mut dyn Context, of: &QualifiedName, old: &Ident, new: &Ident) -> Result<&'static str> {
    session.check_writable("ALTER TRIGGER")?;
    let table = owned_relation(session, of, false).await?;
    let table = table.ok_or_else(|| Error::internal("a table that must exist was skipped"))?;
    let (old, name) = (old.folded(), checked_name(new.folded())?);
    let trigger = table.triggers.iter().find(|trigger| trigger.name == old).ok_or_else(|| no_trigger(&table, &old))?;
    if table.partition.inherited.contains_key(&trigger.oid) {
        return Err(not_allowed(format!("cannot rename trigger \"{old}\" on table \"{}\"", table.name))
            .hint("Rename the trigger on the partitioned table instead."));
    }
    let catalog = session.catalog().await;
    let mut affected = catalog.tree(table.id).into_iter().filter(|_| !trigger.each_statement).chain([&table]);
    if let Some(table) = affected.find(|own| name != old && own.triggers.iter().any(|other| other.name == name)) {
        return Err(duplicate_object(format!("trigger \"{name}\" for relation \"{}\" already exists", table.name)));
    }
    session.change(CatalogChange::DropTrigger { table: table.id, trigger: old }).await?;
    session
        .change(CatalogChange::AddTrigger { table: table.id, trigger: TriggerDef { name, ..trigger.clone() } })
        .await?;
    Ok("ALTER TRIGGER")
}

fn no_trigger(table: &TableDef, name: &str) -> Error {
    undefined_object(format!("trigger \"{name}\" for table \"{}\" does not exist", table.name))
}

/// `written` may be ALL or USER.
pub async fn switch(session: &mut dyn Context, table: &TableDef, written: &Ident, firing: TriggerFiring) -> Result<()> {
    let firing = match firing {
        TriggerFiring::Origin => Firing::Origin,
        TriggerFiring::Replica => Firing::Replica,
        TriggerFiring::Always => Firing::Always,
        TriggerFiring::Disabled => Firing::Disabled,
    };
    let name = written.folded();
    let is_all = !written.is_quoted && matches!(name.as_str(), "all" | "user");
    let triggers = table.triggers.iter().filter(|trigger| is_all || trigger.name == name).collect::<Vec<_>>();
    if triggers.is_empty() && !is_all {
        return Err(no_trigger(table, &name));
    }
    if is_all && name == "all" {
        switch_foreign_keys(session, table, firing == Firing::Disabled).await?;
    }
    for trigger in triggers {
        session
            .change(CatalogChange::AddTrigger { table: table.id, trigger: TriggerDef { firing, ..trigger.clone() } })
            .await?;
    }
    Ok(())
}

/// In PostgreSQL, a foreign key is a set of triggers: those of the referring table check, and those of the referenced one act.
/// Only a superuser may switch them.
async fn switch_foreign_keys(session: &mut dyn Context, table: &TableDef, disables: bool) -> Result<()> {
    let catalog = session.catalog().await;
    let referring = catalog.keys_referring_to(table.id).map(|(_, key)| key.oid).collect::<Vec<u32>>();
    let has_keys = catalog.tree(table.id).iter().any(|own| !own.foreign_keys.is_empty()) || !referring.is_empty();
    if has_keys && !session.is_superuser().await {
        let text = format!("permission denied: the foreign keys of table \"{}\" are system triggers", table.name);
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text)
            .hint("Write TRIGGER USER to switch only your own triggers, or act as a superuser."));
    }
    // Only the setting of the table that stores a row counts.
    for table in catalog.tree(table.id).into_iter().filter(|table| !table.is_partitioned()) {
        let keys: Vec<u32> = match disables {
            true => table.foreign_keys.iter().map(|key| key.oid).chain(referring.iter().copied()).collect(),
            false => Vec::new(),
        };
        if !keys.is_empty() || !table.disabled_keys.is_empty() {
            session.change(CatalogChange::SetDisabledKeys { table: table.id, keys }).await?;
        }
    }
    Ok(())
}

pub async fn drop(session: &mut dyn Context, name: String, of: &QualifiedName, if_exists: bool) -> Result<()> {
    session.check_writable("DROP TRIGGER")?;
    if is_only_in_dumps(&name) && session.caller().variables.is_loading_dump() {
        return Ok(());
    }
    let Some(table) = owned_relation(session, of, if_exists).await? else { return Ok(()) };
    match table.triggers.iter().any(|trigger| trigger.name == name) {
        true => session.change(CatalogChange::DropTrigger { table: table.id, trigger: name }).await?,
        false => skip_or(session, if_exists, no_trigger(&table, &name))?,
    }
    Ok(())
}
