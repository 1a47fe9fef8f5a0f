//! Writes to the target's tables. A write that may call another role's code runs in a sandbox.

use super::super::connection::{Connection, texts};
use super::super::notes::TRUSTS_OWNER;
use super::sandbox::Sandbox;
use super::source::SourceDatabase;
use super::target::Target;
use super::{printable, unqualified};
use anyhow::Context;
use bytes::Bytes;
use syntax::literal;

/// The source's tables with a generated column or a unique index that reaches another role's function. Here that function still belongs
/// to the importer.
const COMPUTING: &str = "SELECT name FROM relations WHERE relkind IN ('r', 'p') AND oid IN ( \
    WITH RECURSIVE users (class, id) AS ( \
        SELECT 'pg_proc'::regclass::oid, oid FROM functions WHERE proowner NOT IN (TABLE trusted) \
        UNION SELECT classid, objid FROM users JOIN pg_depend ON (refclassid, refobjid) = (class, id) \
        WHERE class IN ('pg_proc'::regclass, 'pg_operator'::regclass)) \
    SELECT id FROM users WHERE class = 'pg_class'::regclass \
    UNION SELECT indrelid FROM pg_index WHERE indisunique AND ('pg_class'::regclass, indexrelid) IN (TABLE users) \
    UNION SELECT adrelid FROM pg_attrdef d JOIN pg_attribute ON (attrelid, attnum) = (adrelid, adnum) \
        WHERE attgenerated <> '' AND (d.tableoid, d.oid) IN (TABLE users))";

/// The tables here that belong to other roles, with those, and the tables that may use the checks of such a role's domain.
const FOREIGN: &str = "WITH others AS ( \
        SELECT owner.oid, owner.rolname FROM pg_roles owner, pg_roles me WHERE me.rolname = current_user AND NOT {trusts}) \
    SELECT pg_catalog.format('%I.%I', nspname, relname), pg_catalog.quote_ident(rolname::text) \
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace LEFT JOIN others o ON o.oid = relowner \
    WHERE relkind IN ('r', 'p') AND (rolname IS NOT NULL \
        OR c.oid IN (SELECT attrelid FROM pg_attribute WHERE atttypid >= 16384 OR attgenerated <> '') AND EXISTS ( \
            SELECT 1 FROM pg_constraint JOIN pg_type t ON t.oid = contypid JOIN others d ON d.oid = typowner))";

/// Finds the tables that need a sandbox, once they exist here.
pub async fn prepare(source: &SourceDatabase, target: &mut Target) -> anyhow::Result<()> {
    target.sandboxed = source.ask(COMPUTING).await?.iter().map(|row| (unqualified(row.get(0)), None)).collect();
    let foreign = texts::<2>(&mut &target.client, &FOREIGN.replace("{trusts}", TRUSTS_OWNER)).await?;
    for [table, owner] in foreign {
        target.sandboxed.insert(unqualified(&table), (!owner.is_empty()).then_some(owner));
    }
    Ok(())
}

pub fn needs_sandbox(target: &Target, table: &str) -> bool {
    target.sandboxed.contains_key(&unqualified(table))
}

/// Deletes rows in a transaction of its own.
pub async fn delete(target: &Target, table: &str, condition: &str) -> anyhow::Result<()> {
    let statement = format!("DELETE FROM {table} WHERE {condition}");
    (&target.client).run("BEGIN").await?;
    match open(target, table).await? {
        Some(sandbox) => target.run_each(sandbox.run(&statement)).await?,
        None => target.run_each([statement]).await?,
    }
    (&target.client).run("COMMIT").await.map(drop)
}

/// Adds the rows of a text of `COPY` in the caller's transaction, and returns their number.
pub async fn insert(target: &Target, table: &str, columns: &[String], text: Bytes) -> anyhow::Result<u64> {
    let list = columns.join(", ");
    let Some(sandbox) = open(target, table).await? else {
        return (&target.client).copy(&format!("COPY {table} ({list}) FROM STDIN"), text).await;
    };
    let (types, mut values) = (target.column_types(table).await?, Vec::new());
    for column in columns {
        let ty = types.get(column).with_context(|| format!("the column {} is missing here", printable(column)))?;
        values.push(format!("{column}::{ty}"));
    }
    let (input, creation) = sandbox.input(columns);
    target.run_each(creation).await?;
    let count = (&target.client).copy(&format!("COPY {input} FROM STDIN"), text).await?;
    let insert =
        format!("INSERT INTO {table} ({list}) OVERRIDING SYSTEM VALUE SELECT {} FROM {input}", values.join(", "));
    target.run_each(sandbox.run(&insert)).await?;
    Ok(count)
}

/// A sandbox in which the table can be written to, if it needs one.
async fn open(target: &Target, table: &str) -> anyhow::Result<Option<Sandbox>> {
    let Some(owner) = target.sandboxed.get(&unqualified(table)) else { return Ok(None) };
    let sandbox = Sandbox::new(owner.as_deref());
    target.run_each(sandbox.open()).await?;
    target.run_each(sandbox.grant(&format!("SELECT, INSERT, DELETE ON {table}"))).await?;
    // These are its own schema, and those in which the import has put types and functions that it may use.
    let schemas = format!(
        "SELECT pg_catalog.quote_ident(nspname::text) FROM pg_namespace \
         WHERE oid = (SELECT relnamespace FROM pg_class WHERE oid = {}::regclass::oid) \
             OR 'schema ' || pg_catalog.quote_ident(nspname::text) IN (SELECT target FROM {} WHERE contents = {})",
        literal(table),
        target.notes.name,
        literal(&target.source)
    );
    for [schema] in texts::<1>(&mut &target.client, &schemas).await? {
        target.run_each(sandbox.grant(&format!("USAGE ON SCHEMA {schema}"))).await?;
    }
    Ok(Some(sandbox))
}
