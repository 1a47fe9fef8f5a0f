//! What hangs on relations: triggers, comments, and the rules that views are.

use super::cells::{char, int, relation_oid, rule_oid};
use super::model::classes;
use super::oids;
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use definitions::Firing;
use std::collections::BTreeSet;

pub(super) fn triggers(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let tables = fill.selection.with_triggers(catalog);
    let own = tables.iter().flat_map(|table| table.triggers.iter().map(move |trigger| (table, trigger)));
    let rows = own.map(|(table, trigger)| {
        let enabled = match trigger.firing {
            Firing::Origin => 'O',
            Firing::Replica => 'R',
            Firing::Always => 'A',
            Firing::Disabled => 'D',
        };
        let bits = [
            !trigger.each_statement,
            !trigger.after && !trigger.instead,
            trigger.on_insert,
            trigger.on_delete,
            trigger.on_update,
            trigger.on_truncate,
            trigger.instead,
        ];
        let kind = bits.iter().enumerate().map(|(bit, is_set)| u32::from(*is_set) << bit).sum::<u32>();
        fill.row([
            ("oid", int(trigger.oid)),
            ("tgrelid", int(table.id.0)),
            ("tgparentid", int(table.partition.inherited.get(&trigger.oid).copied().unwrap_or(0))),
            ("tgname", Value::text(&trigger.name)),
            ("tgfoid", int(trigger.function)),
            ("tgnargs", int(trigger.arguments.len() as u32)),
            ("tgtype", int(kind)),
            ("tgdeferrable", Value::Bool(trigger.is_deferred().is_some())),
            ("tginitdeferred", Value::Bool(trigger.is_deferred() == Some(true))),
            ("tgenabled", char(enabled)),
            ("tgoldtable", Value::opt_text(trigger.old_table.clone())),
            ("tgnewtable", Value::opt_text(trigger.new_table.clone())),
        ])
    });
    rows.collect()
}

/// The oids of all that comments may be about and that is still there.
fn commented(fill: &Filler, catalog: &dyn SystemCatalog) -> BTreeSet<u32> {
    let mut there = classes(&fill.selection, catalog).iter().map(|class| class.oid).collect::<BTreeSet<_>>();
    there.extend(super::publications::all(catalog).iter().map(|own| own.oid));
    there.extend(fill.selection.all_routines(catalog).iter().map(|own| own.oid));
    there.extend(fill.selection.user_types(catalog).iter().map(|own| own.ty.oid));
    there.extend(
        fill.selection
            .domains(catalog)
            .iter()
            .flat_map(|own| own.checks.iter().map(|check| check.oid).chain([own.oid])),
    );
    for table in fill.selection.tables(catalog) {
        there.extend(table.constraints().map(super::constraint_oid));
        there.extend(table.security.policies.iter().map(|policy| policy.oid));
    }
    for table in fill.selection.with_triggers(catalog) {
        there.extend(table.triggers.iter().map(|trigger| trigger.oid));
    }
    there
}

pub(super) fn descriptions(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let row = |oid: u32, class: &str, sub: i64, text: &str| {
        fill.row([
            ("objoid", int(oid)),
            ("classoid", relation_oid(class)),
            ("objsubid", Value::Int(sub)),
            ("description", Value::text(text)),
        ])
    };
    let mut rows = vec![
        row(oids::PG_CATALOG, "pg_namespace", 0, "system catalog schema"),
        row(oids::PLPGSQL_EXTENSION, "pg_extension", 0, "PL/pgSQL procedural language"),
    ];
    if catalog.timescaledb() {
        rows.push(row(oids::TIMESCALEDB_EXTENSION, "pg_extension", 0, super::TIMESCALEDB_COMMENT));
    }
    if let Some(public) = catalog.schema_oid("public") {
        rows.push(row(public, "pg_namespace", 0, "standard public schema"));
    }
    for table in fill.selection.tables(catalog) {
        if let Some(comment) = &table.comment {
            rows.push(row(table.id.0, "pg_class", 0, comment));
        }
        for (at, column) in table.columns.iter().enumerate() {
            if let Some(comment) = &column.comment {
                rows.push(row(table.id.0, "pg_class", at as i64 + 1, comment));
            }
        }
    }
    let comments = catalog.comments(fill.selection.oids());
    if !comments.is_empty() {
        let there = commented(fill, catalog);
        let own = comments.iter().filter(|(_, oid, ..)| there.contains(oid));
        rows.extend(own.map(|(class, oid, part, text)| row(*oid, class, i64::from(*part), text)));
    }
    rows
}

pub(super) fn rewrites(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let views = classes(&fill.selection, catalog).into_iter().filter(|class| matches!(class.kind, 'v' | 'm'));
    let rows = views.map(|class| {
        fill.row([
            ("oid", rule_oid(class.oid)),
            ("rulename", Value::text("_RETURN")),
            ("ev_class", int(class.oid)),
            ("ev_type", char('1')),
            ("ev_enabled", char('O')),
            ("is_instead", Value::Bool(true)),
        ])
    });
    rows.collect()
}
