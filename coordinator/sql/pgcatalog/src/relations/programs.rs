//! Functions and triggers in `information_schema`.

use super::cells::{data_type, type_schema, yes_or_no};
use super::{Viewer, parameters};
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use crate::{lookups, quote_ident};
use catalog::FunctionDef;
use definitions::{TableDef, TriggerDef};

/// The type of what a function gives; `None` for a procedure.
fn result(own: &FunctionDef) -> Option<String> {
    match &own.columns[..] {
        _ if own.is_procedure => None,
        _ if own.is_trigger => Some("trigger".to_owned()),
        _ if own.row_of.is_some() => Some("USER-DEFINED".to_owned()),
        [] => Some("void".to_owned()),
        [(_, ty)] => Some(data_type(ty)),
        _ => Some("record".to_owned()),
    }
}

pub(super) fn routines(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let viewer = Viewer::of(catalog);
    let rows = fill
        .selection
        .routines(catalog)
        .into_iter()
        .filter(|own| viewer.has_any("function", own.oid, &["EXECUTE"]))
        .map(|own| {
            let database = || Value::text(catalog.current_database());
            let is_own = viewer.acts_as(&own.owner);
            let source = if own.stored.is_some() { "" } else { own.body.as_str() };
            fill.row([
                ("specific_catalog", database()),
                ("specific_schema", Value::text(&own.schema)),
                ("specific_name", Value::text(format!("{}_{}", own.name, own.oid))),
                ("routine_catalog", database()),
                ("routine_schema", Value::text(&own.schema)),
                ("routine_name", Value::text(&own.name)),
                ("routine_type", Value::opt_text(own.derived.is_none().then(|| own.kind().to_uppercase()))),
                ("data_type", Value::opt_text(result(&own))),
                ("routine_body", Value::text(if own.language == "sql" { "SQL" } else { "EXTERNAL" })),
                ("routine_definition", if is_own { Value::text(source) } else { Value::Null }),
                ("external_language", Value::text(own.language.to_uppercase())),
                ("parameter_style", Value::text("GENERAL")),
                ("is_deterministic", yes_or_no(own.volatility == 'i')),
                ("sql_data_access", Value::text("MODIFIES")),
                ("is_null_call", if own.is_procedure { Value::Null } else { yes_or_no(own.strict) }),
                ("schema_level_routine", yes_or_no(true)),
                ("max_dynamic_result_sets", Value::Int(0)),
                ("security_type", Value::text(if own.is_definer { "DEFINER" } else { "INVOKER" })),
            ])
        });
    rows.collect()
}

pub(super) fn arguments(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let (viewer, mut rows) = (Viewer::of(catalog), Vec::new());
    let database = || Value::text(catalog.current_database());
    for own in
        fill.selection.routines(catalog).into_iter().filter(|own| viewer.has_any("function", own.oid, &["EXECUTE"]))
    {
        for (at, parameter) in parameters(&own).into_iter().enumerate() {
            let mode = match parameter.mode {
                'o' | 't' => "OUT",
                'b' => "INOUT",
                _ => "IN",
            };
            let is_row = parameter.type_oid != parameter.ty.oid();
            let default = parameter.default.filter(|_| viewer.acts_as(&own.owner));
            let default = default.map(|value| catalog.expression_text(value, None, false));
            rows.push(fill.row([
                ("specific_catalog", database()),
                ("specific_schema", Value::text(&own.schema)),
                ("specific_name", Value::text(format!("{}_{}", own.name, own.oid))),
                ("ordinal_position", Value::Int(at as i64 + 1)),
                ("parameter_mode", Value::text(mode)),
                ("is_result", yes_or_no(false)),
                ("as_locator", yes_or_no(false)),
                ("parameter_name", if parameter.name.is_empty() { Value::Null } else { Value::text(parameter.name) }),
                ("data_type", if is_row { Value::text("USER-DEFINED") } else { Value::text(data_type(parameter.ty)) }),
                ("udt_catalog", database()),
                ("udt_schema", if is_row { Value::Null } else { type_schema(catalog, parameter.ty) }),
                ("udt_name", if is_row { Value::Null } else { Value::text(parameter.ty.internal_name()) }),
                ("dtd_identifier", Value::text((at + 1).to_string())),
                ("parameter_default", Value::opt_text(default)),
            ]));
        }
    }
    rows
}

/// The trigger's place among those that fire with it.
fn order(table: &TableDef, trigger: &TriggerDef, event: &str) -> i64 {
    let kind = |trigger: &TriggerDef| (trigger.after, trigger.each_statement);
    let fires_with = |other: &&TriggerDef| kind(other) == kind(trigger) && other.commands().any(|other| other == event);
    let before = table.triggers.iter().filter(fires_with).filter(|other| other.name < trigger.name);
    before.count() as i64 + 1
}

/// One for each event.
pub(super) fn triggers(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    let database = || Value::text(catalog.current_database());
    let viewer = Viewer::of(catalog);
    for table in fill.selection.with_triggers(catalog).into_iter().filter(|table| viewer.may_change(table.id.0)) {
        for trigger in &table.triggers {
            let Some(function) = lookups::routine(catalog, trigger.function) else {
                continue;
            };
            let in_path = catalog.search_path().contains(&function.schema);
            let schema = if in_path { String::new() } else { format!("{}.", quote_ident(&function.schema)) };
            let arguments = trigger.arguments.iter().map(|argument| format!("'{}'", argument.replace('\'', "''")));
            let arguments = arguments.collect::<Vec<_>>().join(", ");
            let call = format!("EXECUTE FUNCTION {schema}{}({arguments})", quote_ident(&function.name));
            let condition =
                trigger.condition.as_ref().map(|condition| catalog.trigger_condition_text(condition, &table, false));
            rows.extend(trigger.commands().map(|event| {
                fill.row([
                    ("trigger_catalog", database()),
                    ("trigger_schema", Value::text(&table.schema)),
                    ("trigger_name", Value::text(&trigger.name)),
                    ("event_manipulation", Value::text(event)),
                    ("event_object_catalog", database()),
                    ("event_object_schema", Value::text(&table.schema)),
                    ("event_object_table", Value::text(&table.name)),
                    ("action_order", Value::Int(order(&table, trigger, event))),
                    ("action_condition", Value::opt_text(condition.clone())),
                    ("action_reference_old_table", Value::opt_text(trigger.old_table.clone())),
                    ("action_reference_new_table", Value::opt_text(trigger.new_table.clone())),
                    ("action_statement", Value::text(&call)),
                    ("action_orientation", Value::text(if trigger.each_statement { "STATEMENT" } else { "ROW" })),
                    ("action_timing", Value::text(trigger.timing())),
                ])
            }));
        }
    }
    rows
}
