//! Writes the rows of a part as their verdicts say, in a transaction of the caller's.

use super::connection::{Connection, SqlError};
use super::duplicates::{Comparison, Verdict};
use super::extent::Extent;
use super::input::{Input, Outline, Row, batches, part_of};
use super::options::Action;
use super::table::quoted;
use super::target::Target;
use anyhow::{Context, bail, ensure};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use proto::{SqlState, boxed};
use std::collections::HashSet;
use syntax::literal;

/// Each statement must see what other imports have committed before it.
pub const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED";

const UNRECOGNIZED: &str = "so the import cannot tell whether the table has them already. Give the table a unique key and say \
    --duplicates skip, or say --duplicates add to add all rows";

pub struct Writer {
    target: Target,
    pub outline: Outline,
    action: Option<Action>,
    key: Vec<usize>,
    /// The table's unique keys find the rows that the role could not compare.
    uses_arbiters: bool,
    /// See `Comparison::needs_proof`.
    needs_proof: bool,
}

#[derive(Default)]
pub struct Part {
    pub number: i64,
    /// With those that are skipped.
    pub rows_count: u64,
    new: Vec<Row>,
    changed: Vec<Row>,
    replacing_several: Vec<Row>,
}

/// Counts of the file's rows.
#[derive(Default, Clone, Copy)]
pub struct Written {
    pub added: u64,
    pub replaced: u64,
    /// Those that a unique key or a trigger has kept out.
    refused: u64,
}

impl std::ops::AddAssign for Written {
    fn add_assign(&mut self, more: Written) {
        self.added += more.added;
        self.replaced += more.replaced;
        self.refused += more.refused;
    }
}

impl std::fmt::Display for Written {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} rows loaded", self.added)?;
        let others = [(self.replaced, "replaced"), (self.refused, "skipped because of a unique key or a trigger")];
        others.iter().filter(|(count, _)| *count > 0).try_for_each(|(count, what)| write!(f, ", {count} {what}"))
    }
}

impl Writer {
    /// Also gives the parts that it is to write.
    pub fn new(
        target: Target,
        Input { outline, parts }: Input,
        Comparison { mut verdicts, key, is_partial, needs_proof, .. }: Comparison,
        action: Option<Action>,
    ) -> (Writer, BoxStream<'static, anyhow::Result<Part>>) {
        let mut divide = move |rows: Vec<Row>| {
            let mut part = Part { number: part_of(rows[0].number), rows_count: rows.len() as u64, ..Part::default() };
            for row in rows {
                match verdicts.as_mut().map_or(Ok(None), |verdicts| verdicts.take(row.number))? {
                    None => part.new.push(row),
                    Some(Verdict::Changed) if action == Some(Action::Replace) => part.changed.push(row),
                    Some(Verdict::ReplacesSeveral) => part.replacing_several.push(row),
                    Some(_) => {}
                }
            }
            Ok(part)
        };
        let parts = parts().and_then(move |rows| std::future::ready(divide(rows))).fuse().boxed();
        let uses_arbiters = target.has_arbiters && (is_partial || target.has_trigger && action == Some(Action::Skip));
        (Writer { target, outline, action, key, uses_arbiters, needs_proof }, parts)
    }

    /// # Errors
    /// The server's, with the lines of the file that they concern.
    #[boxed]
    pub async fn write(&self, connection: &mut dyn Connection, mut part: Part) -> anyhow::Result<Written> {
        let table = &self.target.name;
        let others = self.target.columns.iter().enumerate().filter(|(at, _)| !self.key.contains(at));
        let assignments =
            others.map(|(at, own)| format!("{} = f.c{at}", quoted(&own.name))).collect::<Vec<_>>().join(", ");
        self.change(connection, &format!("UPDATE {table} AS t SET {assignments} FROM"), &mut part.changed).await?;
        self.change(connection, &format!("DELETE FROM {table} AS t USING"), &mut part.replacing_several).await?;
        let replaced = part.changed.len() as u64 + self.add(connection, &part.replacing_several).await?;
        let added = self.add(connection, &part.new).await?;
        Ok(Written { added, replaced, refused: part.new.len() as u64 - added })
    }

    /// Returns how many rows the table has taken.
    async fn add(&self, connection: &mut dyn Connection, rows: &[Row]) -> anyhow::Result<u64> {
        let (table, names) = (&self.target.name, self.target.list(|_, column| quoted(&column.name)));
        let mut refused = 0;
        // COPY is faster, but it takes neither views, nor policies, nor `ON CONFLICT` and `RETURNING`.
        if self.target.is_view || self.target.has_policies || self.uses_arbiters || self.needs_proof {
            let conflicts = if self.uses_arbiters { " ON CONFLICT DO NOTHING" } else { "" };
            for rows in batches(rows) {
                let values = values(rows);
                let insert =
                    format!("INSERT INTO {table} AS t ({names}) OVERRIDING SYSTEM VALUE VALUES {values}{conflicts}");
                let inserted = match self.needs_proof {
                    true => self.insert_with_proof(connection, &insert, rows).await,
                    false => connection.run(&insert).await,
                };
                let count = inserted.map_err(|error| self.explained(error, rows))?;
                refused += (rows.len() as u64).saturating_sub(count);
            }
        } else if !rows.is_empty() {
            let copied = connection.copy(&format!("COPY {table} ({names}) FROM STDIN"), copy_text(rows).into()).await;
            refused = (rows.len() as u64).saturating_sub(copied.map_err(|error| self.explained(error, rows))?);
        }
        if refused > 0 && self.uses_arbiters && self.action != Some(Action::Skip) {
            let text = format!(
                "{}: {refused} rows have a key that is in the table already, in rows that this role cannot compare. \
                 Say --duplicates skip to leave them out",
                self.outline.lines(rows)
            );
            bail!(SqlError::new(SqlState::UNIQUE_VIOLATION, text));
        }
        Ok(rows.len() as u64 - refused)
    }

    /// Runs the `INSERT` of these rows, and fails unless the role sees them with the keys that it gave them. Earlier copies would have
    /// been hidden or changed in the same way. Returns how many rows the table has taken.
    async fn insert_with_proof(
        &self,
        connection: &mut dyn Connection,
        insert: &str,
        rows: &[Row],
    ) -> anyhow::Result<u64> {
        let mut keys = HashSet::<Vec<Option<String>>>::new();
        let converted = self.target.convert(connection, rows, |_, values| {
            keys.insert(self.key.iter().map(|at| values[*at].map(str::to_owned)).collect());
            Ok(())
        });
        converted.await?;
        let columns = self.key.iter().map(|at| &self.target.columns[*at]);
        let returned = columns.map(|column| column.comparable(&column.stored())).collect::<Vec<_>>().join(", ");
        let (mut count, mut is_changed) = (0_u64, false);
        let mut check = |row: &[Option<&str>]| {
            count += 1;
            is_changed |= !keys.contains(&Vec::from_iter(row.iter().map(|value| value.map(str::to_owned))));
            Ok(())
        };
        let outcome = connection.read(&format!("{insert} RETURNING {returned}"), Vec::new(), &mut check).await;
        outcome.map_err(|error| match SqlError::code_of(&error) {
            Some(SqlState::INSUFFICIENT_PRIVILEGE) if self.target.has_policies => {
                error.context(format!("row-level security refuses these rows, or it hides them, {UNRECOGNIZED}"))
            }
            _ => error,
        })?;
        ensure!(
            !is_changed,
            "the table's trigger changes these rows, {UNRECOGNIZED}. --key can also name columns that the trigger leaves alone"
        );
        Ok(count)
    }

    /// Completes an `UPDATE` or a `DELETE` of the stored rows that have the keys of these, and runs it. The rows of one statement
    /// have their NULLs in the same columns, so that it joins by plain equality.
    async fn change(&self, connection: &mut dyn Connection, start: &str, rows: &mut [Row]) -> anyhow::Result<()> {
        let nulls = |row: &Row| self.key.iter().map(|at| row.values[*at].is_none()).collect::<Vec<_>>();
        rows.sort_by_cached_key(nulls);
        let groups = rows.chunk_by(|a, b| nulls(a) == nulls(b)).flat_map(batches).collect::<Vec<_>>();
        for rows in groups {
            self.change_batch(connection, start, rows).await.with_context(|| self.outline.lines(rows))?;
        }
        Ok(())
    }

    async fn change_batch(&self, connection: &mut dyn Connection, start: &str, rows: &[Row]) -> anyhow::Result<()> {
        let mut extent = Extent::new(&self.target, &self.key);
        let converted = self.target.convert(connection, rows, |_, values| {
            extent.add(values);
            Ok(())
        });
        converted.await?;
        let equal = |at: &usize| match rows[0].values[*at] {
            Some(_) => format!("{} = f.c{at}", self.target.columns[*at].stored()),
            None => format!("{} IS NULL", self.target.columns[*at].stored()),
        };
        let equal = self.key.iter().map(equal).collect::<Vec<_>>().join(" AND ");
        let ((relation, parameters), mut is_done) = (self.target.relation_of(rows), vec![false; rows.len()]);
        let mut note = |row: &[Option<&str>]| {
            is_done[row[0].unwrap_or_default().parse::<usize>()? - 1] = true;
            Ok(())
        };
        for condition in extent.conditions() {
            let statement = format!("{start} {relation} WHERE {equal} AND {condition} RETURNING f.n::text");
            connection.read(&statement, parameters.clone(), &mut note).await?;
        }
        let missed = is_done.iter().filter(|is_done| !**is_done).count();
        ensure!(
            missed == 0,
            "{missed} rows cannot be replaced: a policy or a trigger protects them, or they were just deleted"
        );
        Ok(())
    }

    /// Adds the lines of the file to an error of storing these rows, and a remedy if there is one.
    fn explained(&self, mut error: anyhow::Error, mut rows: &[Row]) -> anyhow::Error {
        if let Some(SqlError(error)) = error.downcast_mut() {
            if error.code == SqlState::UNIQUE_VIOLATION {
                error.message += "; --key with that key's columns and --duplicates skip or replace load such a file";
            }
            // `COPY t, line 3, column v`, counted from the first of the rows.
            let line = error.context.as_deref().and_then(|place| {
                let (_, rest) = place.split_once(", line ")?;
                rest.split(|c: char| !c.is_ascii_digit()).next()?.parse::<usize>().ok()
            });
            rows = line.and_then(|line| rows.get(line.checked_sub(1)?..line)).unwrap_or(rows);
        }
        error.context(self.outline.lines(rows))
    }
}

fn values(rows: &[Row]) -> String {
    let value = |value: &Option<String>| value.as_deref().map_or_else(|| "NULL".to_owned(), literal);
    let rows = rows.iter().map(|row| format!("({})", row.values.iter().map(value).collect::<Vec<_>>().join(", ")));
    rows.collect::<Vec<_>>().join(", ")
}

fn copy_text(rows: &[Row]) -> Vec<u8> {
    let mut text = Vec::new();
    for row in rows {
        add_copy_line(&mut text, row.values.iter().map(Option::as_deref));
    }
    text
}

/// Adds a row in the text format of `COPY`.
pub fn add_copy_line<'a>(text: &mut Vec<u8>, values: impl Iterator<Item = Option<&'a str>>) {
    for (at, value) in values.enumerate() {
        text.extend((at > 0).then_some(b'\t'));
        let Some(value) = value else {
            text.extend(b"\\N");
            continue;
        };
        for byte in value.bytes() {
            match byte {
                b'\\' => text.extend(b"\\\\"),
                b'\t' => text.extend(b"\\t"),
                b'\n' => text.extend(b"\\n"),
                b'\r' => text.extend(b"\\r"),
                byte => text.push(byte),
            }
        }
    }
    text.push(b'\n');
}
