//! The notes on what earlier runs have copied. A note never stands for the points themselves: they may have changed on either side.
//!
//! A window of a server is noted with a *seal*: a digest of its points, and of the table and the number of rows that it had in
//! that time. A later run reads the window without sending it, and sends it only if it then comes to another seal.
//! An export is noted in steps of lines, each with the number of its values.

use super::report::Tally;
use super::target::Target;
use super::windows::shown;
use crate::import::connection::SqlError;
use crate::import::table::Table;
use lineprotocol::TIME;
use std::collections::BTreeMap;
use std::ops::Range;
use syntax::literal;
use xxhash_rust::xxh3::xxh3_64;

/// The notes about one part of an import.
pub struct Progress {
    /// Their `contents`. The `target` of each is its start, and the `part` its end.
    key: String,
    /// The end and the seal or count of each note, by its start.
    noted: BTreeMap<i64, (i64, i64)>,
}

impl Progress {
    pub async fn read(target: &mut Target<'_>, source: &str, part: &str) -> anyhow::Result<Progress> {
        let key = literal(&format!("{} {part}", target.args.points.noted(source)));
        let mut progress = Progress { key, noted: BTreeMap::new() };
        if target.args.load.again {
            progress.forget(target).await?;
        } else if let Some(notes) = target.notes_name() {
            let query = format!("SELECT target, part::text, rows::text FROM {notes} WHERE contents = {}", progress.key);
            for [start, end, value] in target.rows::<3>(&query).await? {
                progress.noted.insert(start.parse()?, (end.parse()?, value.parse()?));
            }
        }
        Ok(progress)
    }

    pub async fn forget(&mut self, target: &mut Target<'_>) -> anyhow::Result<()> {
        self.noted.clear();
        let Some(notes) = target.notes_name() else { return Ok(()) };
        target.run(&format!("DELETE FROM {notes} WHERE contents = {}", self.key)).await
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

    /// How far the steps of an export reach without a gap, and how many values they have.
    pub fn steps(&self) -> (i64, u64) {
        let (mut position, mut values_count) = (0, 0);
        for (start, (end, count)) in &self.noted {
            if *start == position {
                (position, values_count) = (*end, values_count + count.unsigned_abs());
            }
        }
        (position, values_count)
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
            let stored = stored_rows(target, table, window).await?;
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

/// The table's oid, and how many rows it has in these times. `None` if it is missing, or the role may not read it.
pub async fn stored_rows(
    target: &mut Target<'_>,
    table: &Table,
    times: &Range<i64>,
) -> anyhow::Result<Option<(String, u64)>> {
    // A row has the microsecond in which its point lies.
    let [first, last] = [times.start, times.end - 1].map(|ns| shown(ns.saturating_sub(ns.rem_euclid(1000))));
    let query = format!(
        "SELECT {}::regclass::oid::text, pg_catalog.count(*)::text FROM {} WHERE \"{TIME}\" BETWEEN '{first}' AND '{last}'",
        literal(&table.sql()),
        table.sql()
    );
    match target.rows::<2>(&query).await {
        Ok(mut rows) => Ok(rows.pop().and_then(|[oid, count]| Some((oid, count.parse().ok()?)))),
        Err(error) if SqlError::code_of(&error).is_some_and(|code| code.class() == "42") => Ok(None),
        Err(error) => Err(error),
    }
}
