//! The notes on what earlier runs have copied. A note never stands for the points themselves: they may have changed on either side.
//!
//! A window of a server is noted with a *seal*: a digest of its points, and of the table and the number of values that it had in
//! that time. A later run reads the window without sending it, and sends it only if it then comes to another seal.
//! An export is noted in steps of lines, each with the seal of its `footprint`.

use super::report::Tally;
use super::target::Target;
use super::windows::shown;
use crate::import::connection::SqlError;
use crate::import::table::{Table, quoted};
use lineprotocol::TIME;
use std::collections::BTreeMap;
use std::ops::Range;
use syntax::literal;
use xxhash_rust::xxh3::xxh3_64;

/// The notes about one part of an import.
pub struct Progress {
    /// Their `contents`. The `target` of each is its start, and the `part` its end.
    key: String,
    /// The end and the seal of each note, by its start.
    noted: BTreeMap<i64, (i64, i64)>,
}

impl Progress {
    pub async fn read(target: &mut Target<'_>, source: &str, part: &str) -> anyhow::Result<Progress> {
        let key = literal(&format!("{} {part}", target.args.points.noted(source)));
        let mut progress = Progress { key, noted: BTreeMap::new() };
        if target.args.load.again {
            progress.forget_after(target, i64::MIN).await?;
        } else if let Some(notes) = target.notes_name() {
            let query = format!("SELECT target, part::text, rows::text FROM {notes} WHERE contents = {}", progress.key);
            for [start, end, value] in target.rows::<3>(&query).await? {
                progress.noted.insert(start.parse()?, (end.parse()?, value.parse()?));
            }
        }
        Ok(progress)
    }

    /// Removes the notes that end after this position.
    pub async fn forget_after(&mut self, target: &mut Target<'_>, position: i64) -> anyhow::Result<()> {
        self.noted.retain(|_, (end, _)| *end <= position);
        let Some(notes) = target.notes_name() else { return Ok(()) };
        target.run(&format!("DELETE FROM {notes} WHERE contents = {} AND part > '{position}'", self.key)).await
    }

    pub async fn note(&self, target: &mut Target<'_>, range: &Range<i64>, value: i64) -> anyhow::Result<()> {
        let Some(notes) = target.notes_name() else { return Ok(()) };
        let (key, Range { start, end }) = (&self.key, range);
        let statements = format!(
            "DELETE FROM {notes} WHERE contents = {key} AND target = '{start}'; \
             INSERT INTO {notes} (contents, target, part, rows) VALUES ({key}, '{start}', '{end}', '{value}') ON CONFLICT DO NOTHING"
        );
        target.run(&statements).await
    }

    /// The end and the seal of the step of an export that begins here.
    pub fn step_at(&self, start: i64) -> Option<(i64, i64)> {
        self.noted.get(&start).copied()
    }

    /// The window to read instead of the `wanted` one, so that it matches those of earlier runs. It ends by `end_max`.
    pub fn aligned(&self, wanted: Range<i64>, end_max: i64) -> Range<i64> {
        match self.noted.range(wanted.clone()).next() {
            Some((start, (end, _))) if *start == wanted.start => *start..end_max.min(*end),
            Some((start, _)) => wanted.start..*start,
            None => wanted,
        }
    }

    /// Whether an earlier run has copied the window, so that it need only be compared.
    pub fn has(&self, window: &Range<i64>) -> bool {
        self.noted.get(&window.start).is_some_and(|(end, _)| *end == window.end)
    }

    /// Takes the tally of a window that was compared or sent. Returns whether the window is done, or else must be read again and sent.
    pub async fn settle(
        &mut self,
        target: &mut Target<'_>,
        table: &Table,
        window: &Range<i64>,
        tally: &Tally,
    ) -> anyhow::Result<bool> {
        let was_compared = self.has(window);
        let noted = self.noted.remove(&window.start).map(|(_, seal)| seal);
        let mut seal = None;
        if tally.left_out.is_empty() && tally.earlier + tally.stored > 0 {
            let stored = stored_values(target, table, window).await?;
            seal =
                stored.map(|(oid, count)| xxh3_64(format!("{} {oid} {count}", tally.digest).as_bytes()).cast_signed());
        }
        if was_compared {
            return Ok(seal == noted);
        }
        if let Some(seal) = seal {
            self.note(target, window, seal).await?;
        }
        Ok(true)
    }
}

/// The table's oid, and how many values it has in these times. `None` if it is missing, or the role may not read it.
async fn stored_values(
    target: &mut Target<'_>,
    table: &Table,
    times: &Range<i64>,
) -> anyhow::Result<Option<(String, u64)>> {
    // A row has the microsecond in which its point lies.
    let [first, last] = [times.start, times.end - 1].map(|ns| shown(ns.saturating_sub(ns.rem_euclid(1000))));
    let columns = target.columns(table).await?;
    let counts = Vec::from_iter(columns.iter().map(|[name, _]| format!("pg_catalog.count({})", quoted(name))));
    let query = format!(
        "SELECT {}::regclass::oid::text, ARRAY[{}]::bigint[]::text FROM {} WHERE \"{TIME}\" BETWEEN '{first}' AND '{last}'",
        literal(&table.sql()),
        counts.join(", "),
        table.sql()
    );
    match target.rows::<2>(&query).await {
        // A sum stays the same when later points add columns.
        Ok(mut rows) => Ok(rows.pop().map(|[oid, counts]| {
            (oid, counts.split(['{', ',', '}']).filter_map(|count| count.parse::<u64>().ok()).sum::<u64>())
        })),
        Err(error) if SqlError::code_of(&error).is_some_and(|code| code.class() == "42") => Ok(None),
        Err(error) => Err(error),
    }
}
