//! What there is, asked of the catalogs as any client could.

use super::session::Session;
use super::statement::texts;
use arrow::datatypes::{Field, Schema};
use arrow_clients::client_field;
use proto::flight::{ForeignKeyEntry, KeyAction, KeyEntry, TableEntry};
use proto::{Error, Result};
use std::collections::HashMap;
use std::str::FromStr;
use std::sync::Arc;
use syntax::literal;
use tokio_util::sync::CancellationToken;
use types::{PgType, UserType};

/// The tables and views of users, for a query over `pg_class c` and `pg_namespace n`.
const OF_USERS: &str = "c.relkind IN ('r', 'v', 'm') AND n.nspname NOT IN ('pg_catalog', 'information_schema', \
    'timescaledb_information', 'timescaledb_experimental', '_timescaledb_internal', '_timescaledb_catalog', \
    '_timescaledb_config', '_timescaledb_cache', 'timescaledb_osm')";

fn first(rows: Vec<Vec<String>>) -> Vec<String> {
    rows.into_iter().filter_map(|row| row.into_iter().next()).collect()
}

fn cells<const COUNT: usize>(row: Vec<String>) -> Result<[String; COUNT]> {
    row.try_into().map_err(|_| Error::internal(format!("a catalog query does not have {COUNT} columns")))
}

fn number<T: FromStr>(text: &str) -> Result<T> {
    text.parse().map_err(|_| Error::internal(format!("\"{text}\" in a catalog is not a number")))
}

pub(super) async fn databases(session: Arc<Session>, gone: CancellationToken) -> Result<Vec<String>> {
    let sql = "SELECT datname::text FROM pg_catalog.pg_database WHERE datallowconn ORDER BY datname";
    texts(&session, sql, &gone).await.map(first)
}

pub(super) async fn schemas(session: Arc<Session>, gone: CancellationToken) -> Result<Vec<String>> {
    let sql = "SELECT nspname::text FROM pg_catalog.pg_namespace ORDER BY nspname";
    texts(&session, sql, &gone).await.map(first)
}

/// Tables and views of users.
pub(super) async fn tables(
    session: Arc<Session>,
    with_columns: bool,
    gone: CancellationToken,
) -> Result<Vec<TableEntry>> {
    let sql = format!(
        "SELECT c.oid::text, n.nspname::text, c.relname::text, c.relkind::text \
         FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace WHERE {OF_USERS} ORDER BY 2, 3"
    );
    let tables = texts(&session, &sql, &gone).await?;
    let mut fields = if with_columns { columns(&session, &gone).await? } else { HashMap::new() };
    let entry = |row: Vec<String>| {
        let [oid, schema, name, kind] = cells(row)?;
        let kind = match kind.as_str() {
            "v" => "VIEW",
            "m" => "MATERIALIZED VIEW",
            _ => "TABLE",
        };
        Ok(TableEntry { schema, name, kind, columns: Schema::new(fields.remove(&oid).unwrap_or_default()) })
    };
    tables.into_iter().map(entry).collect()
}

/// The base type of each domain, under the domain's oid and under that of its array type.
const BASE_TYPES: &str = "SELECT pg_catalog.unnest(ARRAY[d.oid, d.typarray])::text, b.oid::text, \
    pg_catalog.format_type(b.oid, d.typtypmod), b.typname::text \
    FROM pg_catalog.pg_type d JOIN pg_catalog.pg_type b ON b.oid = d.typbasetype";

/// The columns of those tables, by the table's oid. The catalog shows them to roles that may not read the table.
async fn columns(session: &Session, gone: &CancellationToken) -> Result<HashMap<String, Vec<Field>>> {
    let sql = format!(
        "SELECT c.oid::text, a.attname::text, a.atttypid::text, pg_catalog.format_type(a.atttypid, a.atttypmod), \
         t.typname::text FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
         JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid JOIN pg_catalog.pg_type t ON t.oid = a.atttypid \
         WHERE {OF_USERS} AND a.attnum > 0 AND NOT a.attisdropped ORDER BY c.oid, a.attnum"
    );
    let mut fields = HashMap::<String, Vec<Field>>::new();
    let mut bases = HashMap::new();
    for row in texts(session, BASE_TYPES, gone).await? {
        let [domain, oid, declared, name] = cells(row)?;
        bases.insert(domain, (oid, declared, name));
    }
    for row in texts(session, &sql, gone).await? {
        let [table, name, mut type_oid, mut declared, mut type_name] = cells(row)?;
        while let Some((oid, base, base_name)) = bases.get(&type_oid) {
            let brackets = &declared[declared.trim_end_matches("[]").len()..];
            (type_oid, declared, type_name) = (oid.clone(), format!("{base}{brackets}"), base_name.clone());
        }
        let ty = column_type(number(&type_oid)?, &declared, &type_name)?;
        fields.entry(table).or_default().push(client_field(&name, &ty, session.forms()));
    }
    Ok(fields)
}

/// A column's type, from its oid, its declaration in SQL and its name in `pg_type`. Clients see only the name of a
/// user-defined type, so an enum stands for any.
fn column_type(oid: u32, declared: &str, type_name: &str) -> Result<PgType> {
    if PgType::from_oid(oid).is_some() {
        // The type of an extension may have a schema.
        let declared = declared.rsplit('.').next().unwrap_or(declared);
        return PgType::parse(declared).ok_or_else(|| Error::internal(format!("unknown type {declared} in a catalog")));
    }
    let dimensions = (declared.len() - declared.trim_end_matches("[]").len()) / 2;
    let name = type_name.strip_prefix('_').filter(|_| dimensions > 0).unwrap_or(type_name).to_owned();
    let element = PgType::Enum(Box::new(UserType { oid, name, ..UserType::default() }));
    Ok((0..dimensions).fold(element, |element, _| PgType::Array(Box::new(element))))
}

pub(super) async fn primary_key(
    session: Arc<Session>,
    schema: Option<String>,
    table: String,
    gone: CancellationToken,
) -> Result<Vec<KeyEntry>> {
    let schema = schema.map_or(String::new(), |schema| format!(" AND n.nspname = {}", literal(&schema)));
    let sql = format!(
        "SELECT n.nspname::text, t.relname::text, a.attname::text, a.attnum::text, i.relname::text \
         FROM pg_catalog.pg_index x JOIN pg_catalog.pg_class t ON t.oid = x.indrelid \
         JOIN pg_catalog.pg_class i ON i.oid = x.indexrelid JOIN pg_catalog.pg_namespace n ON n.oid = t.relnamespace \
         JOIN pg_catalog.pg_attribute a ON a.attrelid = x.indexrelid \
         WHERE x.indisprimary AND t.relname = {}{schema} ORDER BY a.attnum",
        literal(&table)
    );
    let entry = |row: Vec<String>| {
        let [schema, table, column, place, key] = cells(row)?;
        Ok(KeyEntry { schema, table, column, place: number(&place)?, key })
    };
    texts(&session, &sql, &gone).await?.into_iter().map(entry).collect()
}

pub(super) async fn foreign_keys(session: Arc<Session>, gone: CancellationToken) -> Result<Vec<ForeignKeyEntry>> {
    let sql = "SELECT fn.nspname::text, f.relname::text, fa.attname::text, k.conname::text, \
               pn.nspname::text, p.relname::text, pa.attname::text, i.relname::text, \
               place::text, k.confupdtype::text, k.confdeltype::text \
               FROM pg_catalog.pg_constraint k CROSS JOIN pg_catalog.generate_subscripts(k.conkey, 1) AS s(place) \
               JOIN pg_catalog.pg_class p ON p.oid = k.confrelid JOIN pg_catalog.pg_namespace pn ON pn.oid = p.relnamespace \
               JOIN pg_catalog.pg_attribute pa ON pa.attrelid = p.oid AND pa.attnum = k.confkey[place] \
               JOIN pg_catalog.pg_class f ON f.oid = k.conrelid JOIN pg_catalog.pg_namespace fn ON fn.oid = f.relnamespace \
               JOIN pg_catalog.pg_attribute fa ON fa.attrelid = f.oid AND fa.attnum = k.conkey[place] \
               LEFT JOIN pg_catalog.pg_class i ON i.oid = k.conindid WHERE k.contype = 'f'";
    let action = |code: &str| match code {
        "c" => KeyAction::Cascade,
        "r" => KeyAction::Restrict,
        "n" => KeyAction::SetNull,
        "d" => KeyAction::SetDefault,
        _ => KeyAction::NoAction,
    };
    let entry = |row: Vec<String>| {
        let [schema, table, column, key, to_schema, to_table, to_column, to_key, place, on_update, on_delete] =
            cells(row)?;
        let place: i32 = number(&place)?;
        Ok(ForeignKeyEntry {
            referencing: KeyEntry { schema, table, column, place, key },
            referenced: KeyEntry { schema: to_schema, table: to_table, column: to_column, place, key: to_key },
            on_update: action(&on_update),
            on_delete: action(&on_delete),
        })
    };
    texts(&session, sql, &gone).await?.into_iter().map(entry).collect()
}
