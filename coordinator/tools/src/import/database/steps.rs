//! The source's definitions as statements. The source writes them itself, by the queries in the files beside this one.
//!
//! A query follows a line `-- step: NAME[, vital][, timescaledb]`. Each of its rows is a [`Step`]: what, relation, statements,
//! obstacle. `timescaledb` leaves it out where the source is a plain PostgreSQL.

use super::source::SourceDatabase;
use anyhow::Context;
use std::collections::HashSet;

pub const TABLES: &str = include_str!("tables.sql");
pub const DEFINITIONS: &str = include_str!("definitions.sql");
pub const ACCESS: &str = include_str!("access.sql");

/// One transaction.
pub struct Step {
    /// For people, and the name under which it is noted as done. Of steps with one name the first counts.
    pub what: String,
    /// The table, view or sequence that it belongs to.
    pub relation: Option<String>,
    /// They may hold what is kept of a password, and are never shown.
    pub statements: Vec<String>,
    /// Why it is not even tried.
    pub obstacle: Option<String>,
    /// Without it the relation must not be used.
    pub vital: bool,
}

/// # Errors
/// When the source does not answer a query.
pub async fn read(source: &SourceDatabase, file: &str) -> anyhow::Result<Vec<Step>> {
    let (mut steps, mut seen) = (Vec::new(), HashSet::new());
    for (head, query) in file.split("-- step: ").skip(1).filter_map(|part| part.split_once('\n')) {
        let words = head.split(", ").collect::<Vec<_>>();
        if words.contains(&"timescaledb") && !source.has_timescaledb {
            continue;
        }
        let typed = format!(
            "SELECT what, relation::text, statements::text[], obstacle::text FROM ({}) AS steps (what, relation, statements, obstacle)",
            query.trim().trim_end_matches(';')
        );
        for row in source.ask(&typed).await.with_context(|| format!("cannot read the source's {}", words[0]))? {
            let statements =
                row.get::<_, Option<Vec<Option<String>>>>(2).into_iter().flatten().flatten().collect::<Vec<_>>();
            let obstacle = row.get::<_, Option<String>>(3);
            let obstacle =
                obstacle.or_else(|| statements.is_empty().then(|| "there is none of its kind here".to_owned()));
            let step =
                Step { what: row.get(0), relation: row.get(1), statements, obstacle, vital: words.contains(&"vital") };
            if seen.insert(step.what.clone()) {
                steps.push(step);
            }
        }
    }
    Ok(steps)
}
