//! The columns of a table that exists, and which of their types a file may change.
//!
//! Only a column with the comment of `table::inferred_comment` may change. That comment names the type, so it no longer counts
//! once a user has chosen another. It follows the column through renames, dumps and backups, and every role can read it.

use super::connection::{Connection, texts};
use super::table::{Table, inferred_comment, quoted};
use serde::{Deserialize, Serialize};
use sniffer::ReadOptions;
use syntax::literal;

/// What programs write for NULL, as a list of SQL. A column that has nothing else is loaded as text, and keeps these.
const PLACEHOLDERS: &str =
    r"'', 'NA', 'N/A', 'n/a', '#N/A', '<NA>', 'NaT', 'NULL', 'null', 'None', '\N', '-', '--', '---', 'unavailable'";

#[derive(Default, Serialize, Deserialize)]
pub struct Existing {
    /// The result of `Table::columns`.
    pub(super) columns: Vec<(String, String)>,
    /// The columns whose types an import has inferred, and all of whose values the role can read.
    pub(super) inferred: Vec<String>,
    /// Those of them that were created without values, and have none now.
    pub(super) empty: Vec<String>,
    /// The columns that take no NULL.
    required: Vec<String>,
}

impl Existing {
    pub(super) async fn find(connection: &mut dyn Connection, table: &Table) -> anyhow::Result<Existing> {
        let mut existing = Existing { columns: table.columns(connection).await?, ..Existing::default() };
        if existing.columns.is_empty() {
            return Ok(existing);
        }
        let query = format!(
            "SELECT attname::text, pg_catalog.format_type(atttypid, atttypmod), pg_catalog.col_description(attrelid, attnum), \
                 (pg_catalog.has_column_privilege(attrelid, attnum, 'SELECT') \
                     AND NOT pg_catalog.row_security_active(attrelid))::text, attnotnull::text \
             FROM pg_catalog.pg_attribute WHERE attrelid = pg_catalog.to_regclass({}) AND attnum > 0 AND NOT attisdropped",
            literal(&table.sql())
        );
        for [name, ty, comment, is_readable, is_required] in texts::<5>(connection, &query).await? {
            existing.required.extend((is_required == "true").then(|| name.clone()));
            let comment = Some(comment);
            let was_empty = comment == inferred_comment(&ty, true);
            if is_readable == "true" && (was_empty || comment == inferred_comment(&ty, false)) {
                let is_value = format!("{0} IS NOT NULL AND {0}::text NOT IN ({PLACEHOLDERS})", quoted(&name));
                if was_empty && !table.has_row(connection, &is_value).await? {
                    existing.empty.push(name.clone());
                }
                existing.inferred.push(name);
            }
        }
        Ok(existing)
    }

    pub(super) fn type_of(&self, column: &str) -> Option<&str> {
        self.columns.iter().find(|(name, _)| name == column).map(|(_, ty)| ty.as_str())
    }

    /// How files are read for this table.
    pub(super) fn read_options(&self, flags: &ReadOptions) -> ReadOptions {
        let (existing, untyped, required) = (self.columns.clone(), self.empty.clone(), self.required.clone());
        ReadOptions { existing, untyped, required, ..flags.clone() }
    }
}
