//! The source's definitions as statements. The source writes them itself, by the queries in the files beside this one.
//!
//! A query follows a line `-- step: NAME[, FLAG]…`. Each of its rows is a [`Step`]: what, relation, statements, obstacle, and perhaps
//! columns called `needs`, `actor` and `revision`. The flags are those of a step, and `timescaledb` and `pg_cron`, which a source
//! without that extension skips.

use super::source::SourceDatabase;
use anyhow::Context;
use std::collections::HashSet;
use xxhash_rust::xxh3::xxh3_64;

const TABLES: &str = include_str!("tables.sql");
const ROUTINES: &str = include_str!("routines.sql");
pub const ROLES: &str = include_str!("roles.sql");
pub const DEFINITIONS: &str =
    concat!(include_str!("routines.sql"), include_str!("definitions.sql"), include_str!("losses.sql"));
pub const ACCESS: &str = include_str!("access.sql");
pub const WORK: &str = include_str!("work.sql");
pub const VALIDATIONS: &str = include_str!("validations.sql");

/// A `REVOKE` that ends like this is for the roles to which the target's default privileges have given a new object.
pub const OPEN_END: &str = " FROM ";

/// One transaction.
#[derive(Default)]
pub struct Step {
    /// For people, and the name under which it is noted as done. Of steps with one name the first counts.
    pub what: String,
    /// The table, view or sequence that it belongs to.
    pub relation: Option<String>,
    /// They may hold what is kept of a password, and are never shown.
    pub statements: Vec<String>,
    /// Why it is not even tried.
    pub obstacle: Option<String>,
    /// It is left out if one of these relations, earlier steps or differences is among the omissions.
    pub needs: Vec<String>,
    /// The role that runs the statements, because they call its code.
    pub actor: Option<String>,
    /// Without it the relation must not be used.
    pub vital: bool,
    /// The import succeeds without it.
    pub optional: bool,
    /// It is taken again if the source's statements have changed since it was done.
    pub tracked: bool,
    /// If there is one, only this statement is tracked, and it runs instead of the others when it has changed.
    pub revision: Option<String>,
}

impl Step {
    pub fn tracked_statements(&self) -> &[String] {
        if self.revision.is_some() { self.revision.as_slice() } else { self.statements.as_slice() }
    }

    pub fn digest(&self) -> u64 {
        let complete = self.tracked_statements().iter().filter(|statement| !statement.ends_with(OPEN_END));
        xxh3_64(complete.map(String::as_str).collect::<Vec<_>>().join(";").as_bytes())
    }
}

/// The steps that come before the rows. Those of routines are taken once more with the other definitions.
pub async fn read_tables(source: &SourceDatabase) -> anyhow::Result<Vec<Step>> {
    let mut steps = read(source, TABLES).await?;
    let needed = source.ask(include_str!("early_routines.sql")).await?;
    let routines = if needed.is_empty() { Vec::new() } else { read(source, ROUTINES).await? };
    for step in routines {
        if needed.iter().any(|row| row.get::<_, &str>(0) == step.what) {
            steps.push(Step { what: format!("{} before the rows", step.what), optional: true, ..step });
        }
    }
    Ok(steps)
}

/// # Errors
/// When the source does not answer a query.
pub async fn read(source: &SourceDatabase, file: &str) -> anyhow::Result<Vec<Step>> {
    let (mut steps, mut seen) = (Vec::new(), HashSet::new());
    let sequences = if file.contains("{sequences}") { sequences(source).await? } else { String::new() };
    for (head, query) in file.split("-- step: ").skip(1).filter_map(|part| part.split_once('\n')) {
        let words = head.split(", ").collect::<Vec<_>>();
        if !source.serves(&words) {
            continue;
        }
        let typed = format!(
            "SELECT what, relation::text, statements::text[], obstacle::text, \
                 ARRAY(SELECT pg_catalog.jsonb_array_elements_text(pg_catalog.to_jsonb(steps) -> 'needs')), pg_catalog.to_jsonb(steps) ->> 'actor', pg_catalog.to_jsonb(steps) ->> 'revision' \
             FROM ({}) AS steps (what, relation, statements, obstacle)",
            query.split(";\n").next().unwrap_or_default().replace("{sequences}", &sequences)
        );
        for row in source.ask(&typed).await.with_context(|| format!("cannot read the source's {}", words[0]))? {
            let statements =
                row.get::<_, Option<Vec<Option<String>>>>(2).into_iter().flatten().flatten().collect::<Vec<_>>();
            let obstacle = row.get::<_, Option<String>>(3);
            let step = Step {
                what: row.get(0),
                relation: row.get(1),
                obstacle: obstacle
                    .or_else(|| statements.is_empty().then(|| "there is none of its kind here".to_owned())),
                statements,
                needs: row.get(4),
                actor: row.get(5),
                vital: words.contains(&"vital"),
                optional: words.contains(&"optional"),
                tracked: words.contains(&"tracked"),
                revision: row.get(6),
            };
            if seen.insert(step.what.clone()) {
                steps.push(step);
            }
        }
    }
    Ok(steps)
}

/// SQL for `pg_sequence` with the `last` value of each sequence, and whether it was `called`. Only the sequence itself has both.
async fn sequences(source: &SourceDatabase) -> anyhow::Result<String> {
    let mut values = "(0::oid, 0::bigint, false)".to_owned();
    for sequence in source.ask("SELECT oid, name FROM relations WHERE relkind = 'S'").await? {
        let (id, name): (u32, &str) = (sequence.get(0), sequence.get(1));
        let state = source.row(&format!("SELECT last_value, is_called FROM {name}"), &[]).await?;
        values += &format!(", ('{id}', '{}', {})", state.get::<_, i64>(0), state.get::<_, bool>(1));
    }
    Ok(format!("(pg_sequence JOIN (VALUES {values}) AS states (seqrelid, last, called) USING (seqrelid))"))
}
