//! The queries of `\d` and its relatives.

use super::Shell;
use super::output::Format;
use super::statement::Transfer;
use crate::terminal::escaped;
use anyhow::Context;
use syntax::literal;

/// Of the schema `n`.
pub const IS_OF_USER: &str = "n.nspname !~ '^(pg_(catalog|toast)|information_schema|_?timescaledb_.*|toolkit_experimental|seriatim(_information)?)$'";

/// What follows the columns of the relation `$oid`: a heading, and the query of its lines.
const SECTIONS: [(&str, &str); 7] = [
    (
        "Hypertable dimensions",
        "SELECT d.column_name || coalesce(', in chunks of ' || coalesce(d.time_interval::text, d.integer_interval::text),
                                         ', in ' || d.num_partitions || ' partitions')
         FROM timescaledb_information.dimensions d JOIN pg_catalog.pg_namespace n ON n.nspname = d.hypertable_schema
         JOIN pg_catalog.pg_class c ON c.relnamespace = n.oid AND c.relname = d.hypertable_name
         WHERE c.oid = $oid ORDER BY d.dimension_number",
    ),
    ("Partition key", "SELECT pg_catalog.pg_get_partkeydef(oid) FROM pg_catalog.pg_class WHERE oid = $oid AND relkind = 'p'"),
    (
        "Constraints",
        "SELECT conname || ' ' || pg_catalog.pg_get_constraintdef(oid) FROM pg_catalog.pg_constraint WHERE conrelid = $oid AND contype <> 'n' ORDER BY 1",
    ),
    // `btree` is only what PostgreSQL's clients expect an ordinary index to be called.
    (
        "Indexes",
        r#"SELECT c.relname || CASE WHEN i.indisunique THEN ' UNIQUE ' ELSE ' ' END
             || pg_catalog.regexp_replace(pg_catalog.pg_get_indexdef(c.oid), '^CREATE (UNIQUE )?INDEX ("[^"]*"|[^" ])+ ON (ONLY )?("[^"]*"|[^" ])+ (USING btree )?', '')
         FROM pg_catalog.pg_index i JOIN pg_catalog.pg_class c ON c.oid = i.indexrelid
         WHERE i.indrelid = $oid
           AND c.oid NOT IN (SELECT conindid FROM pg_catalog.pg_constraint WHERE conrelid = $oid AND contype IN ('p', 'u', 'x'))
         ORDER BY 1"#,
    ),
    (
        "Jobs",
        "SELECT j.application_name || CASE WHEN j.scheduled THEN ', every ' || j.schedule_interval::text ELSE ', paused' END
         FROM timescaledb_information.jobs j JOIN pg_catalog.pg_namespace n ON n.nspname = j.hypertable_schema
         JOIN pg_catalog.pg_class c ON c.relnamespace = n.oid AND c.relname = j.hypertable_name
         WHERE c.oid = $oid ORDER BY j.job_id",
    ),
    (
        "Triggers",
        "SELECT pg_catalog.pg_get_triggerdef(oid) FROM pg_catalog.pg_trigger WHERE tgrelid = $oid AND NOT tgisinternal ORDER BY 1",
    ),
    ("Definition", "SELECT pg_catalog.pg_get_viewdef(oid) FROM pg_catalog.pg_class WHERE oid = $oid AND relkind IN ('v', 'm')"),
];

const COLUMNS: &str = r#"SELECT a.attname AS "Column", pg_catalog.format_type(a.atttypid, a.atttypmod) AS "Type",
        CASE WHEN a.attnotnull THEN 'not null' END AS "Nullable",
        CASE WHEN a.attidentity IN ('a', 'd') THEN 'generated as identity'
             WHEN a.attgenerated = 's' THEN 'generated as ' || pg_catalog.pg_get_expr(d.adbin, d.adrelid)
             ELSE pg_catalog.pg_get_expr(d.adbin, d.adrelid) END AS "Default"
    FROM pg_catalog.pg_attribute a LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
    WHERE a.attrelid = $oid AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum"#;

/// Commits that only add rows are counted apart, or steady ingest would hide a `DELETE` within seconds.
pub fn commits(table: &str) -> String {
    format!(
        "SELECT lsn, time, added, removed, statements
         FROM (SELECT *, pg_catalog.row_number() OVER (PARTITION BY removed > 0 ORDER BY lsn DESC) AS n FROM seriatim.commits({})) c
         WHERE n <= 20 ORDER BY lsn DESC",
        literal(table)
    )
}

impl Shell {
    pub(super) async fn describe(&mut self, name: &str) -> anyhow::Result<()> {
        let found =
            self.connection.rows(&format!("SELECT pg_catalog.to_regclass({})::pg_catalog.oid", literal(name))).await?;
        let oid = found
            .concat()
            .pop()
            .flatten()
            .with_context(|| format!("there is no table or view {name}; \\d lists them"))?;
        self.execute(&COLUMNS.replace("$oid", &oid), Transfer::Standard).await?;
        if self.output.format != Format::Table {
            return Ok(());
        }
        for (heading, sql) in SECTIONS {
            let rows = self.connection.rows(&sql.replace("$oid", &oid)).await?;
            let lines = rows
                .into_iter()
                .flatten()
                .flatten()
                .map(|line| format!("    {}\n", escaped(&line)))
                .collect::<Vec<_>>();
            if !lines.is_empty() {
                self.output.write(format!("{heading}:\n{}", lines.concat()).as_bytes())?;
            }
        }
        Ok(())
    }
}

/// The query of a command that lists objects; `None` for any other.
pub fn list(command: &str, pattern: &str) -> Option<String> {
    let in_schema = |column: &str| match pattern.split_once('.') {
        Some((schema, name)) => format!("{} AND {}", like("n.nspname", schema), like(column, name)),
        None => format!("{IS_OF_USER} AND {}", like(column, pattern)),
    };
    let relations = |kinds: &str| {
        format!(
            r#"SELECT n.nspname AS "Schema", c.relname AS "Name",
                CASE WHEN h.hypertable_name IS NOT NULL THEN 'hypertable'
                     WHEN a.view_name IS NOT NULL THEN 'continuous aggregate' WHEN c.relkind = 'v' THEN 'view'
                     WHEN c.relkind = 'm' THEN 'materialized view' WHEN c.relkind = 'S' THEN 'sequence'
                     WHEN c.relkind IN ('i', 'I') THEN 'index' ELSE 'table' END AS "Type",
                pg_catalog.pg_get_userbyid(c.relowner) AS "Owner"
            FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
            LEFT JOIN timescaledb_information.hypertables h ON h.hypertable_schema = n.nspname AND h.hypertable_name = c.relname
            LEFT JOIN timescaledb_information.continuous_aggregates a ON a.view_schema = n.nspname AND a.view_name = c.relname
            WHERE c.relkind IN ({kinds}) AND {} ORDER BY 1, 2"#,
            in_schema("c.relname")
        )
    };
    Some(match command {
        "d" => relations("'r', 'p', 'v', 'm', 'S'"),
        "dt" => relations("'r', 'p'"),
        "dv" => relations("'v', 'm'"),
        "di" => relations("'i', 'I'"),
        "df" => format!(
            r#"SELECT n.nspname AS "Schema", p.proname AS "Name", pg_catalog.pg_get_function_arguments(p.oid) AS "Arguments",
                pg_catalog.pg_get_function_result(p.oid) AS "Result"
            FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace WHERE {} ORDER BY 1, 2, 3"#,
            in_schema("p.proname")
        ),
        "dn" => format!(
            r#"SELECT n.nspname AS "Name", pg_catalog.pg_get_userbyid(n.nspowner) AS "Owner"
            FROM pg_catalog.pg_namespace n WHERE {} ORDER BY 1"#,
            in_schema("n.nspname")
        ),
        "du" => format!(
            r#"SELECT rolname AS "Name", rolcanlogin AS "Login", rolsuper AS "Superuser"
            FROM pg_catalog.pg_roles WHERE rolname !~ '^pg_' AND {} ORDER BY 1"#,
            like("rolname", pattern)
        ),
        "l" | "list" => format!(
            r#"SELECT datname AS "Name", pg_catalog.pg_get_userbyid(datdba) AS "Owner"
            FROM pg_catalog.pg_database WHERE {} ORDER BY 1"#,
            like("datname", pattern)
        ),
        _ => return None,
    })
}

/// An empty pattern matches everything.
fn like(column: &str, pattern: &str) -> String {
    let plain = pattern.replace('"', "").replace('\\', "\\\\").replace('%', "\\%").replace('_', "\\_");
    let pattern = if plain.is_empty() { "%".to_owned() } else { plain.replace('*', "%").replace('?', "_") };
    format!("{column} ILIKE {}", literal(&pattern))
}
