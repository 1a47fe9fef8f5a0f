//! The table that the rows go to: its name, and its definition if it is new.

use super::connection::{Connection, texts};
use super::options::LoadOptions;
use anyhow::bail;
use sniffer::{DAY_US, Plan, ReadOptions, wider};
use syntax::literal;

/// Decades of daily values get longer chunks than a week: about this many, unless each has `CHUNK_ROWS` rows.
const SMALL_CHUNKS_MAX: u64 = 50;
const CHUNK_ROWS: u64 = 100_000;

pub struct Table {
    pub schema: String,
    pub name: String,
}

pub fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

impl Table {
    /// # Errors
    /// Unless it is `name` or `schema.name`.
    pub fn named(text: &str) -> anyhow::Result<Table> {
        let (schema, name) = text.split_once('.').unwrap_or(("public", text));
        if schema.is_empty() || name.is_empty() || name.contains('.') {
            bail!("\"{text}\" is no name of a table");
        }
        Ok(Table { schema: schema.to_owned(), name: name.to_owned() })
    }

    pub fn sql(&self) -> String {
        format!("{}.{}", quoted(&self.schema), quoted(&self.name))
    }

    /// The names and types of its columns. There are none if it does not exist, or the role has no privilege on it.
    pub async fn columns(&self, connection: &mut dyn Connection) -> anyhow::Result<Vec<(String, String)>> {
        let query = format!(
            "SELECT column_name::text, data_type::text FROM information_schema.columns \
             WHERE table_schema = {} AND table_name = {} AND is_generated = 'NEVER' ORDER BY ordinal_position",
            literal(&self.schema),
            literal(&self.name)
        );
        Ok(texts::<2>(connection, &query).await?.into_iter().map(Into::into).collect())
    }

    /// The statements that make it for these files. A file whose column gets a wider type is read again as that. Blocks.
    pub fn definition(&self, plans: &mut [Plan], options: &ReadOptions, load: &LoadOptions) -> anyhow::Result<String> {
        let (columns, table) = (widest(plans), self.sql());
        let has_it = |plan: &Plan, time: &str| {
            plan.columns
                .iter()
                .any(|own| own.name == time && own.timeline.as_ref().is_some_and(|times| times.empty_line.is_none()))
        };
        let mut times = plans.iter().filter_map(|plan| plan.time_column.as_deref());
        let time = times.find(|time| plans.iter().all(|plan| plan.rows == 0 || has_it(plan, time)));
        let mut items = columns.iter().map(|(name, ty)| format!("{} {ty}", quoted(name))).collect::<Vec<_>>();
        let names = columns.iter().map(|(name, _)| name.clone()).collect::<Vec<_>>();
        // A hypertable can have no unique key without its time. Such a key holds only for this import.
        if let Some(key) =
            load.key_in(&names)?.filter(|key| time.is_none_or(|time| key.iter().any(|at| names[*at] == time)))
        {
            items.push(format!("UNIQUE ({})", key.iter().map(|at| quoted(&names[*at])).collect::<Vec<_>>().join(", ")));
        }
        let mut sql = format!("CREATE TABLE {table} ({})", items.join(", "));
        if let Some(time) = time {
            let (table, days) = (literal(&table), chunk_days(plans, time));
            sql += &format!(
                "; SELECT pg_catalog.create_hypertable({table}, {}, chunk_time_interval => interval '{days} days', \
                 create_default_indexes => false)::text",
                literal(time)
            );
        }
        let options = ReadOptions { existing: columns, ..options.clone() };
        for plan in plans {
            if plan.columns.iter().any(|own| !options.existing.contains(&(own.name.clone(), own.sql_type.clone()))) {
                *plan = Plan::of(plan.source.clone(), &options)?;
            }
        }
        Ok(sql)
    }
}

/// # Errors
/// For a column that the existing table does not have.
pub fn check_columns(plan: &Plan, existing: &[(String, String)]) -> anyhow::Result<()> {
    match plan.columns.iter().find(|own| existing.iter().all(|(name, _)| *name != own.name)) {
        Some(own) => bail!(
            "{}: the table has no column \"{1}\"; --skip {1} leaves it out, and --rename gives it another name. \
             A role sees only the columns on which it has a privilege",
            plan.source.label,
            own.name
        ),
        None => Ok(()),
    }
}

fn chunk_days(plans: &[Plan], time: &str) -> u64 {
    let columns = plans.iter().flat_map(|plan| &plan.columns).filter(|column| column.name == time);
    let bounds =
        columns.filter_map(|column| column.timeline.as_ref()?.bounds_us).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
    let days = bounds.map_or(0, |(min, max)| ((max - min) / DAY_US).unsigned_abs());
    let count = SMALL_CHUNKS_MAX.max(plans.iter().map(|plan| plan.rows).sum::<u64>() / CHUNK_ROWS);
    (days / count / 7).max(1) * 7
}

/// Columns that take what all of the files have.
fn widest(plans: &[Plan]) -> Vec<(String, String)> {
    let mut columns = Vec::<(&str, &str, bool)>::new();
    for column in plans.iter().flat_map(|plan| &plan.columns) {
        let own = (column.name.as_str(), column.sql_type.as_str(), column.is_empty);
        match columns.iter_mut().find(|known| known.0 == own.0) {
            Some(_) if column.is_empty => {}
            Some((_, ty, false)) => *ty = wider(ty, own.1),
            Some(empty) => *empty = own,
            None => columns.push(own),
        }
    }
    columns.into_iter().map(|(name, ty, _)| (name.to_owned(), ty.to_owned())).collect()
}
