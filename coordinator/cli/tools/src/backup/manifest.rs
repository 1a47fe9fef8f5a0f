//! What a backup consists of, what it is called, and which of two backups is the newer.

use super::layer::Digest;
use super::past::Past;
use arrow::array::AsArray;
use arrow::datatypes::TimestampMicrosecondType;
use catalog::BackupId;
use chrono::{DateTime, SecondsFormat};
use gateway::CatalogBackup;
use proto::{ChunkId, CommitSeq};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use types::{ColumnBuilder, PgType, TimeContext};

#[derive(Default, Serialize, Deserialize)]
pub struct Manifest {
    /// A `CatalogBackup`, as the server gave it. Its format version is the backup's.
    pub catalog: String,
    /// What each chunk is made of: all its commits up to some backup, then those from backup to backup. The chunks that only
    /// its `past` has are here too.
    pub layers: BTreeMap<ChunkId, Vec<String>>,
    /// Of every layer. Backups of format 15 and before have none.
    #[serde(default)]
    pub digests: BTreeMap<String, Digest>,
    /// The `ExportHead::first_removal` of the layers that have one. `None` up to release 0.5.0, where any layer may.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    first_removals: Option<BTreeMap<String, CommitSeq>>,
    /// The chunks that were unavailable. `layers` has all others.
    #[serde(default)]
    pub left_out: BTreeSet<ChunkId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub past: Option<Past>,
    /// Why it has none, although its policy should.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_past_reason: Option<String>,
    /// Counts the backups with `--as-of`; see `rescue`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<u64>,
}

impl Manifest {
    pub fn new(catalog: String) -> Manifest {
        Manifest { catalog, first_removals: Some(BTreeMap::new()), ..Manifest::default() }
    }

    /// A purge up to an earlier commit finds nothing in the layer.
    pub fn first_removal(&self, layer: &str) -> CommitSeq {
        let Some(known) = &self.first_removals else { return CommitSeq::ZERO };
        known.get(layer).copied().unwrap_or(CommitSeq::MAX)
    }

    pub fn set_first_removal(&mut self, layer: &str, seq: CommitSeq) {
        let layers = self.layers.values().flatten();
        let known = self.first_removals.get_or_insert_with(|| layers.map(|it| (it.clone(), CommitSeq::ZERO)).collect());
        match seq == CommitSeq::MAX {
            true => known.remove(layer),
            false => known.insert(layer.to_owned(), seq),
        };
    }

    pub fn decoded(&self) -> anyhow::Result<CatalogBackup> {
        Ok(CatalogBackup::decode(self.catalog.as_bytes())?)
    }

    /// The snapshot with which the chunk's last layer ends, as its name says. The chunk has no later commit in this backup.
    pub fn unchanged_after(&self, chunk: ChunkId) -> Option<CommitSeq> {
        end_of(self.layers.get(&chunk)?.last()?)
    }

    /// Of the chunk's layers together. An unknown size counts as the largest.
    pub fn bytes_of(&self, chunk: ChunkId) -> u64 {
        let bytes = |layer: &String| self.digests.get(layer).map_or(u64::MAX, |digest| digest.bytes);
        self.layers.get(&chunk).into_iter().flatten().map(bytes).fold(0, u64::saturating_add)
    }
}

/// The snapshot with which a layer ends. Its name ends with `-<after>-<until>-<id>`.
pub fn end_of(layer: &str) -> Option<CommitSeq> {
    layer.rsplit('-').nth(1)?.parse().ok().map(CommitSeq)
}

/// A backup as the name of its manifest describes it, so that backups can be ordered without reading them. The derived order
/// is their age, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// Backups of format 15 and before have none. They come first, ordered by their time.
    pub origin: Option<Origin>,
    /// By the clock of the server that led.
    pub time_us: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    /// Snapshots can be compared only within one history of one cluster. A backup that does not continue the history of the
    /// newest backup in the repository begins the next generation.
    pub generation: u64,
    pub snapshot: CommitSeq,
    pub cluster: String,
    pub id: BackupId,
}

impl Entry {
    /// `None` for a file that is no manifest.
    pub fn of_path(path: &str) -> Option<Entry> {
        let parts = path.strip_prefix("backups/")?.strip_suffix(".json.gz")?.split('-').collect::<Vec<_>>();
        let origin = match parts[1..] {
            [] => None,
            [generation, snapshot, cluster, id] => Some(Origin {
                generation: generation.parse().ok()?,
                snapshot: CommitSeq(snapshot.parse().ok()?),
                cluster: cluster.to_owned(),
                id: BackupId(id.parse().ok()?),
            }),
            _ => return None,
        };
        Some(Entry { origin, time_us: parts[0].parse().ok()? })
    }

    pub fn path(&self) -> String {
        match &self.origin {
            None => format!("backups/{}.json.gz", self.time_us),
            Some(Origin { generation, snapshot, cluster, id }) => {
                format!("backups/{}-{generation}-{snapshot}-{cluster}-{}.json.gz", self.time_us, id.0)
            }
        }
    }

    /// The entry of a new backup, given those that are there, oldest first.
    pub fn after(earlier: &[Entry], backup: &CatalogBackup, id: BackupId) -> Entry {
        let newest = earlier.last().and_then(|entry| entry.origin.as_ref());
        let generation = newest.map_or(1, |newest| newest.generation + u64::from(!backup.known.contains(&newest.id)));
        let cluster = backup.catalog.cluster().to_string();
        Entry { origin: Some(Origin { generation, snapshot: backup.snapshot, cluster, id }), time_us: backup.time_us }
    }
}

/// What people call the backup: its time.
impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&shown(self.time_us))
    }
}

/// A time as `--at` takes it.
pub fn shown(time_us: i64) -> String {
    let time = DateTime::from_timestamp_micros(time_us);
    time.map_or_else(|| "infinity".to_owned(), |time| time.to_rfc3339_opts(SecondsFormat::Micros, true))
}

/// Reads a time, in UTC unless it says otherwise.
pub fn instant(text: &str) -> anyhow::Result<i64> {
    let mut time = ColumnBuilder::new(&PgType::Timestamptz, TimeContext::UTC, 1);
    time.append_text(text.as_bytes())?;
    Ok(time.finish().as_primitive::<TimestampMicrosecondType>().value(0))
}
