//! Compares the expressions of generated columns. They are created with their tables, so no later step notices a change.
//!
//! Each side prints an expression in its own way. So the source's is given to a column of an empty temporary table, and the target
//! prints both.

use super::super::connection::{Connection, SqlError, texts};
use super::omissions::{Omissions, Verdict};
use super::source::SourceDatabase;
use super::target::Target;
use proto::SqlState;
use syntax::literal;

const COLUMNS: &str = "SELECT c.name, attname::text, pg_catalog.format('column %s.%I', c.name, attname), \
        pg_catalog.pg_get_expr(adbin, adrelid) \
    FROM pg_attrdef JOIN relations c ON c.oid = adrelid JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum \
    WHERE attgenerated <> '' ORDER BY c.oid, attnum";

/// Names the columns that are generated on both sides, but not in the same way.
pub async fn compare(source: &SourceDatabase, target: &Target, omissions: &mut Omissions) -> anyhow::Result<()> {
    for row in source.ask(COLUMNS).await? {
        let (table, column, what, theirs): (&str, &str, &str, &str) = (row.get(0), row.get(1), row.get(2), row.get(3));
        if omissions.has(table) || omissions.has(what) {
            continue;
        }
        let Some([ty, ours]) = definition(target, table, column).await? else { continue };
        let printed = printed_here(target, table, &ty, theirs).await;
        target.recover().await?;
        // The user may have created the table here, with other expressions.
        let verdict = if target.is_done(&format!("table {table}")) { Verdict::Different } else { Verdict::Harmless };
        let difference = format!("it is generated as ({theirs}) at the source, and as ({ours}) here");
        match printed {
            Ok(printed) if printed.as_ref() == Some(&ours) => {}
            Ok(_) => omissions.add(verdict, what, &format!("{difference}; drop it and add it again here")),
            Err(error) if SqlError::code_of(&error) == Some(SqlState::INSUFFICIENT_PRIVILEGE) => {
                omissions.add(Verdict::Harmless, what, &format!("its expression is not compared: {error}"))
            }
            Err(error) => omissions.add(verdict, what, &format!("{difference}, where the first fails: {error}")),
        }
    }
    Ok(())
}

/// The type and the expression of one of the target's columns, if it is generated.
async fn definition(target: &Target, table: &str, column: &str) -> anyhow::Result<Option<[String; 2]>> {
    let query = format!(
        "SELECT pg_catalog.format_type(atttypid, atttypmod), pg_catalog.pg_get_expr(adbin, adrelid) \
         FROM pg_catalog.pg_attrdef JOIN pg_catalog.pg_attribute ON attrelid = adrelid AND attnum = adnum \
         WHERE adrelid = pg_catalog.to_regclass({}) AND attname = {} AND attgenerated <> ''",
        literal(table),
        literal(column)
    );
    Ok(texts::<2>(&mut &target.client, &query).await?.pop())
}

/// The source's expression as the target prints it. The caller rolls back the transaction that this begins.
async fn printed_here(target: &Target, table: &str, ty: &str, expression: &str) -> anyhow::Result<Option<String>> {
    // The expression must find its users' functions. None of them runs, because there are no rows.
    (&target.client).run("BEGIN; SET LOCAL seriatim.builtins_only = off").await?;
    let create = format!(
        "CREATE TEMP TABLE seriatim_probe (LIKE {table}, seriatim_probe {ty} GENERATED ALWAYS AS ({expression}) STORED)"
    );
    target.run_each([create]).await?;
    (&target.client).run("SET LOCAL seriatim.builtins_only = on").await?;
    Ok(definition(target, "pg_temp.seriatim_probe", "seriatim_probe").await?.map(|[_, printed]| printed))
}
