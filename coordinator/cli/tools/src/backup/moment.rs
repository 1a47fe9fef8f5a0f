//! What a restore restores: a backup, or a moment in the `past` of one.

use super::layer::Damaged;
use super::manifest::{Entry, Manifest, shown};
use super::repository::Repository;
use super::rescue::last_attempt;
use anyhow::{Context, bail};
use catalog::temporary::is_temporary;
use catalog::{CatalogState, Period};
use definitions::ChunkDef;
use definitions::continuous::RANGES_MAX;
use gateway::CatalogBackup;
use proto::{CommitSeq, Lsn, TableId, TimeRanges};
use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;

const POLICY_HINT: &str = "; for those of a backup policy, append the policy's name to the path";

pub struct Moment {
    pub time_us: i64,
    /// The rows are read at this one.
    pub snapshot: CommitSeq,
    pub catalog: Arc<CatalogState>,
    /// An encoded `CatalogBackup` with that catalog, in which nothing is dirty.
    pub encoded: String,
    /// As `CatalogBackup::format`.
    pub format: u32,
    /// As `CatalogBackup::dirty`. `stale` finds those spans among them that have really changed.
    pub dirty: BTreeMap<TableId, TimeRanges>,
    /// The backup that has its rows.
    pub entry: Entry,
    pub manifest: Manifest,
    /// Why it is earlier than what was asked for.
    pub shortfall: Option<String>,
}

impl Moment {
    /// The moment itself if a backup covers it, or else the last backup before it. `None` asks for the newest backup, or the last attempt.
    pub async fn find(
        repository: &Repository,
        entries: &[Entry],
        place: &str,
        at_us: Option<i64>,
    ) -> anyhow::Result<Moment> {
        let attempt = if at_us.is_none() { last_attempt(repository, entries).await? } else { None };
        let (entries, newer) = entries.split_at(attempt.map_or(entries.len(), |(_, position)| position + 1));
        if let Some(newest) = newer.last() {
            writeln!(
                std::io::stderr(),
                "warning: restoring the last backup that was made with --as-of. For the latest moment, pass --at {newest}"
            )?;
        }
        let limit_us = at_us.unwrap_or(i64::MAX);
        // After a clock was wrong, the time that `--list` shows is the only way to name a backup from then.
        let named = entries.iter().rposition(|entry| entry.time_us == limit_us);
        let before = named.or_else(|| entries.iter().rposition(|entry| entry.time_us <= limit_us));
        let mut shortfall = None;
        if let Some(at_us) = at_us.filter(|_| named.is_none()) {
            let reason = match entries.get(before.map_or(0, |before| before + 1)) {
                Some(next) => match Moment::before(repository, next, at_us).await? {
                    Ok(moment) => return Ok(moment),
                    Err(reason) => reason,
                },
                None => "no backup was made after it".to_owned(),
            };
            shortfall = Some(format!("{} cannot be restored: {reason}", shown(at_us)));
        }
        let Some(entry) = before.map(|before| &entries[before]) else {
            let oldest = entries.first().map(|oldest| format!(" that old: the first is {oldest}"));
            bail!("{place} has no backup{}", oldest.as_deref().unwrap_or(POLICY_HINT));
        };
        if let Some(shortfall) = &shortfall {
            writeln!(std::io::stderr(), "warning: {shortfall}. Restoring the last backup before it, {entry}")?;
        }
        if let Some(later) = later_by_time(entries, entry, limit_us) {
            writeln!(
                std::io::stderr(),
                "warning: restoring backup {entry}, although backup {later} has a later time. Either an earlier release \
                 made that one, or a clock was wrong. To restore it instead, pass --at {later}"
            )?;
        }
        let manifest = repository.manifest(entry).await?;
        let mut backup = manifest.decoded()?;
        let dirty = take_dirty(&mut backup);
        let encoded = if dirty.is_empty() { manifest.catalog.clone() } else { String::from_utf8(backup.encode())? };
        let (format, entry) = (backup.format, entry.clone());
        let (catalog, time_us, snapshot) = (backup.catalog, entry.time_us, CommitSeq::MAX);
        Ok(Moment { time_us, snapshot, catalog, encoded, format, dirty, entry, manifest, shortfall })
    }

    /// The moment in the past of this backup, or why that lacks it.
    async fn before(repository: &Repository, entry: &Entry, time_us: i64) -> anyhow::Result<Result<Moment, String>> {
        let manifest = match Damaged::apart(repository.manifest(entry).await)? {
            Ok(manifest) => manifest,
            Err(damage) => return Ok(Err(damage.0)),
        };
        let Some(past) = manifest.past.as_ref().filter(|past| past.from_us <= time_us) else {
            return Ok(Err(match (manifest.no_past_reason, manifest.past) {
                (Some(reason), _) => reason,
                (None, Some(_)) => "the backup that covered it has been removed".to_owned(),
                (None, None) => format!("the next backup, {entry}, has only its own moment"),
            }));
        };
        let period = past.decoded()?;
        Moment::within(entry, manifest, &period, period.snapshot_at(time_us), time_us).map(Ok)
    }

    /// The state with exactly the commits that end at or before the position. Positions are those of the newest backup's cluster.
    pub async fn before_position(
        repository: &Repository,
        entries: &[Entry],
        place: &str,
        position: Lsn,
    ) -> anyhow::Result<Moment> {
        let mut found = None;
        let newest = entries.last().and_then(|entry| entry.origin.as_ref());
        let newest = newest.with_context(|| format!("{place} has no backup with positions{POLICY_HINT}"))?;
        let of_history =
            |entry: &Entry| entry.origin.as_ref().filter(|it| it.generation == newest.generation).map(|it| it.snapshot);
        let uncovered =
            || format!("no backup covers the position {position}; --list shows the times that --at can restore");
        for entry in entries.iter().rev().filter(|entry| of_history(entry).is_some()) {
            if let Ok(Manifest { past: Some(past), .. }) = Damaged::apart(repository.manifest(entry).await)? {
                found =
                    Some(past.decoded()?.positions.snapshot_at(position)).filter(|it| Some(*it) <= of_history(entry));
                break;
            }
        }
        let snapshot = found.with_context(uncovered)?;
        // The snapshot of a backup is both the end of its own past and the start of the next one's.
        for entry in entries.iter().filter(|entry| of_history(entry) >= Some(snapshot)).take(2) {
            let manifest = repository.manifest(entry).await?;
            let Some(past) = &manifest.past else { continue };
            let period = past.decoded()?;
            if period.after <= snapshot {
                let time_us = period
                    .moments
                    .iter()
                    .rfind(|(_, seq)| *seq <= snapshot)
                    .map_or(past.from_us, |(time_us, _)| *time_us);
                return Moment::within(entry, manifest, &period, snapshot, time_us);
            }
        }
        bail!(uncovered())
    }

    fn within(
        entry: &Entry,
        manifest: Manifest,
        period: &Period,
        snapshot: CommitSeq,
        time_us: i64,
    ) -> anyhow::Result<Moment> {
        let backup = manifest.decoded()?;
        let then = backup.earlier(period, snapshot, time_us);
        let mut then = then.with_context(|| format!("cannot rebuild the definitions of {}", shown(time_us)))?;
        then.dirty = dirty_spans(&then.catalog, &backup, &manifest);
        let dirty = take_dirty(&mut then);
        let (encoded, snapshot, catalog) = (String::from_utf8(then.encode())?, then.snapshot, then.catalog);
        let (format, entry) = (backup.format, entry.clone());
        Ok(Moment { time_us, snapshot, catalog, encoded, format, dirty, entry, manifest, shortfall: None })
    }

    /// The layers that have the chunk's rows, or why there are none.
    pub fn layers(&self, chunk: &ChunkDef) -> Result<&[String], Damaged> {
        let complete_from = self.manifest.past.as_ref().and_then(|past| past.forgotten.get(&chunk.id));
        if complete_from.is_some_and(|oldest| self.snapshot < *oldest) {
            return Err(Damaged("it had lost its earlier rows when the backup was made".to_owned()));
        }
        match self.manifest.layers.get(&chunk.id) {
            Some(layers) => Ok(layers),
            // The past of these tables is not kept, and a restore ends by dropping them.
            None if self.catalog.table_by_id(chunk.table).is_some_and(|table| is_temporary(&table.schema)) => Ok(&[]),
            None => Err(Damaged("it was unavailable when the backup was made".to_owned())),
        }
    }
}

/// Leaves the views in the backup, each without spans.
fn take_dirty(backup: &mut CatalogBackup) -> BTreeMap<TableId, TimeRanges> {
    backup.dirty.iter_mut().map(|(view, spans)| (*view, std::mem::take(spans))).collect()
}

/// `CatalogBackup::dirty` for a catalog in the past of the backup. If an aggregate was refreshed in between, only the layers tell
/// which chunks may have changed.
fn dirty_spans(then: &CatalogState, backup: &CatalogBackup, manifest: &Manifest) -> BTreeMap<TableId, TimeRanges> {
    let mut dirty = BTreeMap::new();
    for aggregate in then.aggregates().values().filter(|aggregate| aggregate.keeps_refresh_point()) {
        let (view, refreshed) = (aggregate.view, aggregate.coverage.refreshed);
        let is_same = backup.catalog.aggregates().get(&view).is_some_and(|later| later.coverage.refreshed == refreshed);
        let spans = backup.dirty.get(&view).filter(|_| is_same).cloned().unwrap_or_else(|| {
            let chunks = then.chunks(aggregate.hypertable).iter();
            let changed = chunks.filter(|chunk| manifest.unchanged_after(chunk.id).is_none_or(|seq| seq > refreshed));
            aggregate.spans_of(&changed.map(|chunk| chunk.time).collect()).coarsened(RANGES_MAX)
        });
        dirty.insert(view, spans);
    }
    dirty
}

/// The latest backup up to `at_us` by its time, if that is not the chosen one.
fn later_by_time<'a>(entries: &'a [Entry], chosen: &Entry, at_us: i64) -> Option<&'a Entry> {
    let later = entries.iter().filter(|entry| chosen.time_us < entry.time_us && entry.time_us <= at_us);
    later.max_by_key(|entry| entry.time_us)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_backup_of_an_earlier_release_is_pointed_out() {
        let paths = ["backups/30.json.gz", "backups/20-1-7-cluster-1.json.gz"];
        let entries = paths.map(|path| Entry::of_path(path).unwrap());
        assert_eq!(later_by_time(&entries, &entries[1], i64::MAX), Some(&entries[0]));
        assert_eq!(later_by_time(&entries, &entries[1], 25), None);
        assert_eq!(later_by_time(&entries, &entries[0], i64::MAX), None);
    }
}
