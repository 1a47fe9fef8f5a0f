//! Binds the expressions of a definition in the session that makes it, and says which of them may differ for the same row.

use crate::Context;
use binder::{DefinedTable, Definition, Environment, bind_definition};
use catalog::temporary;
use definitions::TableDef;
use proto::{Error, Result};
use syntax::ast;
use tree::signatures::Place;
use tree::{Expr, ExprKind, Stored, StoredColumn, Volatility};
use types::PgType;

pub fn of_table(table: &TableDef) -> DefinedTable<'_> {
    let columns = table.columns.iter().map(|column| (column.id, column.name.as_str(), &column.ty));
    let domains = table.columns.iter().map(|column| column.domain.get()).collect();
    let collations = table.columns.iter().map(|column| column.collation).collect();
    DefinedTable { schema: &table.schema, name: &table.name, columns: columns.collect(), domains, collations }
}

pub fn of_domain(ty: &PgType) -> DefinedTable<'_> {
    DefinedTable { columns: vec![(StoredColumn::VALUE.id, "value", ty)], ..DefinedTable::default() }
}

/// # Errors
/// As [`bind_definition`]; `0A000` for a temporary object, which the definition might outlive.
pub async fn bind(
    session: &mut dyn Context,
    table: DefinedTable<'_>,
    written: &ast::Expr,
    definition: Definition<'_>,
) -> Result<Stored> {
    let stored = binding(session, |environment| bind_definition(written, definition, &table, environment)).await?;
    let catalog = session.catalog().await;
    let (uses, is_permanent) = (stored.dependencies(), !temporary::is_temporary(table.schema));
    let relations = uses.named.iter().chain(uses.relations.keys().filter(|_| is_permanent));
    let relations = relations.filter_map(|id| catalog.relation_by_id(*id)).map(|found| (found.kind(), found.place().1));
    let routines = uses.routines.iter().filter(|_| is_permanent).filter_map(|oid| catalog.function(*oid));
    let mut all = relations.chain(routines.map(|routine| (routine.kind(), routine.schema.as_str())));
    match all.find(|(_, schema)| temporary::is_temporary(schema)) {
        Some((kind, _)) => Err(Error::unsupported(format!("a temporary {kind} in {}", definition.names().1))
            .hint("Create that object in a permanent schema.")),
        None => Ok(stored),
    }
}

/// Runs `bind` with the session's catalog and settings.
pub async fn binding<T>(session: &mut dyn Context, bind: impl FnOnce(&Environment) -> Result<T>) -> Result<T> {
    let context = session.query_context().await?;
    session.server().engine.bind(&context, bind)
}

/// Whether it may have another value for the same row in another statement, even under the same settings.
pub fn is_mutable(stored: &Stored) -> bool {
    any_part(stored, |part| match &part.kind {
        ExprKind::Call(call) => match call.function.volatility {
            Volatility::Immutable => false,
            Volatility::Stable => {
                let reads_clock = call.args.is_empty() || call.function.name == "age";
                reads_clock || call.function.place != Place::Anywhere
            }
            Volatility::Volatile => true,
        },
        _ => false,
    })
}

/// Whether `TimeZone` or `DateStyle` have a say in its value.
pub fn depends_on_settings(stored: &Stored) -> bool {
    let plain = |value: &Expr| value.ty.innermost().0.unlimited().clone();
    let is_moment = |ty: &PgType| {
        matches!(ty, PgType::Date | PgType::Timestamp | PgType::Timestamptz)
            || ty.has_time_ranges()
            || matches!(ty, PgType::Row(_))
    };
    let is_text = |ty: &PgType| matches!(ty, PgType::Text | PgType::Varchar(_) | PgType::Bpchar(_));
    any_part(stored, |part| match &part.kind {
        ExprKind::Cast(value, _) => {
            let (from, to) = (plain(value), plain(part));
            (from == PgType::Timestamptz) != (to == PgType::Timestamptz)
                || (is_moment(&from) && is_text(&to))
                || (is_text(&from) && is_moment(&to))
        }
        ExprKind::Call(call) if call.function.volatility == Volatility::Stable => {
            let names_zone =
                matches!((call.function.name, call.args.len()), ("date_trunc", 3) | ("make_timestamptz", 7));
            !names_zone && (plain(part) == PgType::Timestamptz || call.args.iter().any(|arg| is_moment(&plain(arg))))
        }
        _ => false,
    })
}

fn any_part(stored: &Stored, is_one: impl Fn(&Expr) -> bool) -> bool {
    let mut found = false;
    stored.expr().iter().for_each(|expr| expr.visit(&mut |part| found |= is_one(part)));
    found
}
