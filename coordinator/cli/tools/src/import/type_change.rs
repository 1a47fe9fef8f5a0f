//! Changes the types that an earlier import has inferred. No stored value is rounded or lost:
//!
//! - Others may have written or altered a column since the files were read, so it is checked again under the table's lock.
//! - A `bigint` beyond the integers of a double makes its column `numeric` instead.
//! - A float is converted through its shortest text, because a cast to `numeric` keeps only 15 digits.
//! - The placeholders of an empty column become NULL, as they do among the values of one file. The report says so.
//! - Nothing that depends on a column is dropped. The server refuses the change then.

use super::connection::{Connection, SqlError, texts};
use super::existing::Existing;
use super::table::{Table, inferred_comment, quoted};
use anyhow::ensure;
use proto::{SqlState, boxed};
use serde::{Deserialize, Serialize};
use syntax::literal;

/// A double holds every integer up to this one.
const EXACT_INTEGER_MAX: i64 = 1 << f64::MANTISSA_DIGITS;

#[derive(Serialize, Deserialize)]
pub struct TypeChange {
    pub column: String,
    pub from: String,
    pub to: String,
    /// The table had no value in the column.
    pub was_empty: bool,
    /// The user or the file has stated the new type, so it is final.
    pub is_stated: bool,
}

impl TypeChange {
    pub fn preview(&self) -> String {
        let TypeChange { column, from, to, .. } = self;
        format!(
            "the column \"{column}\" would be changed from {from} to {to}, if the role owns the table and no view uses the column\n"
        )
    }

    /// How to load the files while the column stays as it is.
    fn way_round(&self, table: &Table) -> String {
        let TypeChange { column, from, to, .. } = self;
        let add = format!("ALTER TABLE {} ADD {} {to}", table.sql(), quoted(&format!("{column}_2")));
        let keep = match from.as_str() {
            "text" => format!(", or say --text {column} to load the values as text"),
            "real" | "double precision" if !self.was_empty => {
                format!(", or say --type '{column}={from}' to round the values")
            }
            _ => String::new(),
        };
        format!(". To leave \"{column}\" as it is, run {add} and say --rename {column}={column}_2{keep}")
    }
}

/// Makes all changes with one rewrite of the table, in a transaction of the caller's. Returns lines for the report.
///
/// # Errors
/// The server's, with a remedy.
#[boxed]
pub async fn apply(connection: &mut dyn Connection, table: &Table, changes: &[TypeChange]) -> anyhow::Result<String> {
    if changes.is_empty() {
        return Ok(String::new());
    }
    alter(connection, table, changes).await.map_err(|error| explained(error, table, changes))
}

async fn alter(connection: &mut dyn Connection, table: &Table, changes: &[TypeChange]) -> anyhow::Result<String> {
    let relation = table.sql();
    connection.run(&format!("LOCK TABLE {relation}; SET LOCAL extra_float_digits = 1")).await?;
    let now = Existing::find(connection, table).await?;
    let (mut clauses, mut comments, mut report) = (Vec::new(), Vec::new(), String::new());
    for TypeChange { column, from, to, was_empty, is_stated } in changes {
        let (name, mut to) = (quoted(column), to.as_str());
        // Another import may have made the same change. The catalog spells one type otherwise than the importer.
        if now.type_of(column).is_some_and(|ty| ty.replace("timestamp with time zone", "timestamptz") == to) {
            continue;
        }
        let changeable = if *was_empty { &now.empty } else { &now.inferred };
        ensure!(
            changeable.contains(column) && now.type_of(column) == Some(from.as_str()),
            "nothing was loaded, because the column \"{column}\" has just changed; import the file again"
        );
        let is_large = format!("{name} NOT BETWEEN -{EXACT_INTEGER_MAX} AND {EXACT_INTEGER_MAX}");
        if from == "bigint" && to == "double precision" && table.has_row(connection, &is_large).await? {
            to = "numeric";
        }
        let (value, reason) = if !*was_empty {
            (format!("{name}::text"), "to hold the new values")
        } else if table.has_row(connection, &format!("{name} IS NOT NULL")).await? {
            ("NULL".to_owned(), "because it had only placeholders such as NA, which are now NULL")
        } else {
            ("NULL".to_owned(), "because it had no values")
        };
        clauses.push(format!("ALTER {name} TYPE {to} USING {value}::{to}"));
        // An empty column stays open to other types in case these files are not loaded after all.
        let comment = inferred_comment(to, *was_empty).filter(|_| !*is_stated);
        comments.push(table.comment_on(column, comment.as_deref()));
        report += &format!("the column \"{column}\" was changed from {from} to {to}, {reason}\n");
    }
    if !clauses.is_empty() {
        let statements = format!("ALTER TABLE {relation} {}; {}", clauses.join(", "), comments.join("; "));
        report += &without_compression(connection, &relation, &statements).await?;
    }
    Ok(report)
}

/// Runs statements that the server refuses while compression is enabled. Returns a line for the report if it was.
async fn without_compression(connection: &mut dyn Connection, relation: &str, sql: &str) -> anyhow::Result<String> {
    let name = literal(relation);
    let query = format!(
        "SELECT segmentby, orderby FROM timescaledb_information.hypertable_compression_settings \
         WHERE hypertable = pg_catalog.to_regclass({name}) AND (segmentby IS NOT NULL OR orderby IS NOT NULL)"
    );
    let Some([segment_by, order_by]) = texts::<2>(connection, &query).await?.pop() else {
        return connection.run(sql).await.map(|_| String::new());
    };
    // The view quotes only the names in `orderby`.
    let segment_by = segment_by.split_terminator(',').map(quoted).collect::<Vec<_>>().join(",");
    let mut settings = "timescaledb.compress".to_owned();
    for (option, list) in [("segmentby", segment_by), ("orderby", order_by)] {
        if !list.is_empty() {
            settings += &format!(", timescaledb.compress_{option} = {}", literal(&list));
        }
    }
    let statements = format!(
        "SELECT pg_catalog.count(pg_catalog.decompress_chunk(c))::text FROM pg_catalog.show_chunks({name}) c; \
         ALTER TABLE {relation} SET (timescaledb.compress = false); {sql}; ALTER TABLE {relation} SET ({settings})"
    );
    connection.run(&statements).await?;
    Ok(format!(
        "the chunks were decompressed for that. Unless a policy compresses them again, run: \
         SELECT pg_catalog.compress_chunk(c) FROM pg_catalog.show_chunks({name}) c\n"
    ))
}

fn explained(mut error: anyhow::Error, table: &Table, changes: &[TypeChange]) -> anyhow::Error {
    if let Some(SqlError(cause)) = error.downcast_mut() {
        let detail = cause.detail.take().map(|detail| format!(" ({detail})")).unwrap_or_default();
        let remedy = match cause.code {
            SqlState::INSUFFICIENT_PRIVILEGE => ". Import this file as the table's owner",
            _ if detail.contains("depends on column") => {
                ". Drop that object, import the file, and create the object again, unless it keeps results of rows that are gone"
            }
            _ => "",
        };
        let needs = changes.iter().map(|own| format!("\"{}\" from {} to {}", own.column, own.from, own.to));
        cause.message = format!(
            "nothing was loaded, because the import could not change {}: {}{detail}{remedy}{}",
            needs.collect::<Vec<_>>().join(" and "),
            cause.message,
            changes.iter().map(|own| own.way_round(table)).collect::<String>()
        );
    }
    error
}
