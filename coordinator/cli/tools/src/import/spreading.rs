//! The advice to give a new hypertable a space column, without which one chunk takes all its writes.

use super::connection::{Connection, texts};
use super::table::Table;
use super::{printable, say};
use syntax::literal;

const SUGGESTIONS: &str = "SELECT seriatim.suggest_dimension(\
        pg_catalog.format('%I.%I', hypertable_schema, hypertable_name)::pg_catalog.regclass) \
    FROM timescaledb_information.hypertables WHERE num_dimensions = 1";

/// Prints the statement for this table, or for all tables of the database, where it would add nodes.
pub async fn suggest(connection: &mut dyn Connection, table: Option<&Table>) {
    let condition = table.map_or_else(String::new, |Table { schema, name }| {
        format!("AND hypertable_schema = {} AND hypertable_name = {}", literal(schema), literal(name))
    });
    let query = format!("{SUGGESTIONS} {condition} ORDER BY hypertable_schema, hypertable_name");
    // The rows are loaded, so a failure of this advice is no failure of the import.
    for [statement] in texts::<1>(connection, &query).await.unwrap_or_default() {
        if !statement.is_empty() {
            say(&format!("to spread new rows over all data nodes: {}\n", printable(&statement)));
        }
    }
}
