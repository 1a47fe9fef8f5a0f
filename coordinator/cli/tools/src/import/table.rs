//! The table that the rows go to: its name, and its definition if it is new.

use super::connection::{Connection, texts};
use super::options::LoadOptions;
use anyhow::bail;
use sniffer::{Column, DAY_US, INTEGER_TYPES, Plan, ReadOptions, wider};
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
            "SELECT column_name::text, coalesce(nullif(data_type::text, 'USER-DEFINED'), udt_name::text) \
             FROM information_schema.columns \
             WHERE table_schema = {} AND table_name = {} AND is_generated = 'NEVER' ORDER BY ordinal_position",
            literal(&self.schema),
            literal(&self.name)
        );
        Ok(texts::<2>(connection, &query).await?.into_iter().map(Into::into).collect())
    }

    pub async fn has_row(&self, connection: &mut dyn Connection, condition: &str) -> anyhow::Result<bool> {
        let query = format!("SELECT 1::text FROM {} WHERE {condition} LIMIT 1", self.sql());
        Ok(!texts::<1>(connection, &query).await?.is_empty())
    }

    /// The statement that sets or removes the comment of a column.
    pub fn comment_on(&self, column: &str, comment: Option<&str>) -> String {
        let comment = comment.map_or_else(|| "NULL".to_owned(), literal);
        format!("COMMENT ON COLUMN {}.{} IS {comment}", self.sql(), quoted(column))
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
        let mut items = columns.iter().map(|own| format!("{} {}", quoted(&own.name), own.sql_type)).collect::<Vec<_>>();
        let names = columns.iter().map(|own| own.name.clone()).collect::<Vec<_>>();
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
        for column in columns.iter().filter(|own| !own.is_type_stated) {
            if let Some(comment) = inferred_comment(&column.sql_type, column.is_empty) {
                sql += &format!("; {}", self.comment_on(&column.name, Some(&comment)));
            }
        }
        let options = ReadOptions { required: Vec::from_iter(time.map(str::to_owned)), ..options.clone() };
        read_again(plans, &options, columns.into_iter().map(|own| (own.name, own.sql_type)).collect())?;
        Ok(sql)
    }
}

/// The comment that lets a later import change a column's type, if the type can change. Tables store it, so its words must stay.
pub fn inferred_comment(ty: &str, is_empty: bool) -> Option<String> {
    let can_widen = INTEGER_TYPES.contains(&ty) || matches!(ty, "real" | "double precision");
    let column = if is_empty { " for a column that began empty" } else { "" };
    (can_widen || is_empty && matches!(ty, "text" | "boolean"))
        .then(|| format!("seriatim import inferred {ty}{column}, and may change it"))
}

/// Makes the plans anew whose types differ from these columns'. Blocks.
pub fn read_again(plans: &mut [Plan], options: &ReadOptions, columns: Vec<(String, String)>) -> anyhow::Result<()> {
    let options = ReadOptions { existing: columns, untyped: Vec::new(), ..options.clone() };
    for plan in plans {
        if plan.columns.iter().any(|own| !options.existing.contains(&(own.name.clone(), own.sql_type.clone()))) {
            *plan = Plan::of(plan.source.clone(), &options)?;
        }
    }
    Ok(())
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
pub fn widest(plans: &[Plan]) -> Vec<Column> {
    let mut columns = Vec::<Column>::new();
    for column in plans.iter().flat_map(|plan| &plan.columns) {
        match columns.iter_mut().find(|known| known.name == column.name) {
            Some(_) if column.is_empty => {}
            Some(known) if known.is_empty => known.clone_from(column),
            Some(known) => {
                known.precision = known.precision.zip(column.precision).map(|(a, b)| a.union(b));
                known.detected_type = wider(known.detected_type, column.detected_type);
                if known.sql_type != column.sql_type {
                    let ty =
                        known.precision.unwrap_or_default().widen(wider(&known.sql_type, &column.sql_type)).to_owned();
                    known.sql_type = ty;
                }
            }
            None => columns.push(column.clone()),
        }
    }
    columns
}
