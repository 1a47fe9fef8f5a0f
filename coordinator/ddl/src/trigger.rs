//! CREATE and DROP TRIGGER, and ENABLE and DISABLE TRIGGER of ALTER TABLE.

use super::columns::checked_name;
use super::definition::{bind, of_table};
use super::function::{found, missing};
use super::skip_or;
use super::table::{column_of, owned};
use crate::Context;
use binder::Definition;
use catalog::CatalogChange;
use definitions::{Firing, TableDef, TriggerDef};
use proto::{Error, Result, SqlState};
use service::Notice;
use sqlparser::ast::{
    AlterTableOperation, CreateTrigger, DataType, DropTrigger, Expr, FunctionDesc, Ident, OperateFunctionArg,
    TriggerEvent, TriggerObject, TriggerObjectKind, TriggerPeriod, TriggerReferencing, TriggerReferencingType,
};
use syntax::parse::{fold, object_name};

pub async fn create(session: &mut dyn Context, create: &CreateTrigger) -> Result<&'static str> {
    session.check_writable("CREATE TRIGGER")?;
    let after = match create.period {
        Some(TriggerPeriod::Before) => false,
        Some(TriggerPeriod::After) => true,
        _ => {
            return Err(Error::unsupported("triggers INSTEAD OF something")
                .hint("Write to the view's tables, or use a view that is simple enough to be updatable."));
        }
    };
    if create.is_constraint {
        return Err(Error::unsupported("constraint triggers").hint("Use an ordinary AFTER trigger."));
    }
    let each_statement = !matches!(
        create.trigger_object,
        Some(TriggerObjectKind::For(TriggerObject::Row) | TriggerObjectKind::ForEach(TriggerObject::Row))
    );
    let name = checked_name(object_name(&create.name).1)?;
    let table = owned(session, &object_name(&create.table_name), false).await?;
    let table = table.ok_or_else(|| Error::internal("a table that must exist was skipped"))?;
    let replaced = table.triggers.iter().find(|trigger| trigger.name == name);
    if replaced.is_some() && !create.or_replace {
        let text = format!("trigger \"{name}\" for relation \"{}\" already exists", table.name);
        return Err(Error::new(SqlState::DUPLICATE_OBJECT, text));
    }
    let body = create.exec_body.as_ref().ok_or_else(|| {
        Error::unsupported("a trigger without a function")
            .hint("Put the statements into a function that returns trigger, and write EXECUTE FUNCTION.")
    })?;
    let catalog = session.catalog().await;
    let constant = |argument: &OperateFunctionArg| match &argument.data_type {
        DataType::Custom(name, _) => Ok(object_name(name).1),
        _ => Err(Error::new(SqlState::SYNTAX_ERROR, "the arguments of a trigger's function are constants")),
    };
    let arguments = body.func_desc.args.iter().flatten().map(constant).collect::<Result<_>>()?;
    let called = FunctionDesc { name: body.func_desc.name.clone(), args: Some(Vec::new()) };
    let function = found(session, &catalog, &called)?.ok_or_else(|| missing(&called))?;
    crate::routines::check_callable(&catalog, session.current_user(), &function)?;
    if !function.is_trigger {
        let text = format!("function {} must return type trigger", function.name);
        return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, text));
    }
    let condition = match &create.condition {
        None => None,
        Some(Expr::Nested(condition)) => {
            Some(bind(session, of_table(&table), condition, Definition::TriggerCondition).await?)
        }
        Some(_) => return Err(Error::new(SqlState::SYNTAX_ERROR, "the condition of a trigger stands in parentheses")),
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
        after,
        each_statement,
        columns: Vec::new(),
        arguments,
        condition,
    };
    for event in &create.events {
        match event {
            TriggerEvent::Insert => trigger.on_insert = true,
            TriggerEvent::Delete => trigger.on_delete = true,
            TriggerEvent::Update(columns) => {
                trigger.on_update = true;
                for name in columns.iter().map(fold) {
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
    for table in &create.referencing {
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
        return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, text));
    }
    session.change(CatalogChange::AddTrigger { table: table.id, trigger }).await?;
    Ok("CREATE TRIGGER")
}

fn not_allowed(message: &str) -> Error {
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

fn name_transition_table(trigger: &mut TriggerDef, table: &TriggerReferencing, events_count: usize) -> Result<()> {
    let invalid = |message: &str| Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    let name = checked_name(object_name(&table.transition_relation_name).1)?;
    let (own, other, has_rows, event) = match table.refer_type {
        TriggerReferencingType::OldTable => {
            (&mut trigger.old_table, &trigger.new_table, !trigger.on_insert, "a DELETE")
        }
        TriggerReferencingType::NewTable => {
            (&mut trigger.new_table, &trigger.old_table, !trigger.on_delete, "an INSERT")
        }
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
        () if !has_rows => {
            invalid(&format!("{} can only be specified for {event} or UPDATE trigger", table.refer_type))
        }
        () if own.is_some() => invalid(&format!("{} cannot be specified multiple times", table.refer_type)),
        () if other.as_ref() == Some(&name) => invalid("OLD TABLE name and NEW TABLE name cannot be the same"),
        () => {
            *own = Some(name);
            Ok(())
        }
    }
}

/// The trigger that the operation enables or disables, if it does that.
pub fn switched(operation: &AlterTableOperation) -> Option<(&Ident, Firing)> {
    match operation {
        AlterTableOperation::EnableTrigger { name } => Some((name, Firing::Origin)),
        AlterTableOperation::EnableReplicaTrigger { name } => Some((name, Firing::Replica)),
        AlterTableOperation::EnableAlwaysTrigger { name } => Some((name, Firing::Always)),
        AlterTableOperation::DisableTrigger { name } => Some((name, Firing::Disabled)),
        _ => None,
    }
}

/// `written` may be ALL or USER.
pub async fn switch(session: &mut dyn Context, table: &TableDef, written: &Ident, firing: Firing) -> Result<()> {
    let name = fold(written);
    let is_all = written.quote_style.is_none() && matches!(name.as_str(), "all" | "user");
    let triggers = table.triggers.iter().filter(|trigger| is_all || trigger.name == name).collect::<Vec<_>>();
    if triggers.is_empty() && !is_all {
        let text = format!("trigger \"{name}\" for table \"{}\" does not exist", table.name);
        return Err(Error::new(SqlState::UNDEFINED_OBJECT, text));
    }
    let has_keys = !table.foreign_keys.is_empty() || !table.referenced_by.is_empty();
    if is_all && name == "all" && firing == Firing::Disabled && has_keys {
        let text = format!("the foreign keys of table \"{}\" stay in force", table.name);
        session.notice(Notice::warning(SqlState::new("01000"), text));
    }
    for trigger in triggers {
        session
            .change(CatalogChange::AddTrigger { table: table.id, trigger: TriggerDef { firing, ..trigger.clone() } })
            .await?;
    }
    Ok(())
}

pub async fn drop(session: &mut dyn Context, drop: &DropTrigger) -> Result<&'static str> {
    session.check_writable("DROP TRIGGER")?;
    let name = object_name(&drop.trigger_name).1;
    let Some(of) = &drop.table_name else {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "DROP TRIGGER names a table"));
    };
    let Some(table) = owned(session, &object_name(of), drop.if_exists).await? else { return Ok("DROP TRIGGER") };
    match table.triggers.iter().any(|trigger| trigger.name == name) {
        true => session.change(CatalogChange::DropTrigger { table: table.id, trigger: name }).await?,
        false => {
            let text = format!("trigger \"{name}\" for table \"{}\" does not exist", table.name);
            skip_or(session, drop.if_exists, Error::new(SqlState::UNDEFINED_OBJECT, text))?;
        }
    }
    Ok("DROP TRIGGER")
}
