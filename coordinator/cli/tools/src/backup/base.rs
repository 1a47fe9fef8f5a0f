//! The backup that a new one builds on, and which of its layers the new one keeps.

use super::groups;
use super::layer::{Damaged, check_size};
use super::manifest::{Entry, Manifest};
use super::repository::Repository;
use catalog::BackupId;
use definitions::ChunkDef;
use futures::future::try_join_all;
use gateway::CatalogBackup;
use proto::{ChunkId, CommitSeq};
use std::collections::BTreeMap;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// A restore reads all layers of a chunk, and every manifest lists them.
const LAYERS_MAX: usize = 32;
const DAY_US: i64 = 86_400_000_000;
/// Tiered chunks may be years of rows, which are too many to read every day.
const TIERED_READING_DAYS: i64 = 30;

/// Which layers of the base are read and checked. The sizes of all are checked.
#[derive(Clone, Copy)]
pub enum Reading {
    All,
    /// Each chunk's once a day, or once a month if it is tiered, at a time of its own.
    Daily,
    Nothing,
}

pub struct Base {
    pub id: BackupId,
    pub snapshot: CommitSeq,
    pub time_us: i64,
    pub manifest: Manifest,
    /// Of the cluster's layers that are there.
    sizes: BTreeMap<String, u64>,
    reading: Reading,
    /// The time of the new backup.
    now_us: i64,
}

/// Layers of a chunk that have all its commits up to `until`.
#[derive(Default)]
pub struct Chain {
    pub layers: Vec<String>,
    pub until: CommitSeq,
}

impl Base {
    /// The newest backup all of whose commits the new one has too.
    pub async fn find(
        repository: &Repository,
        entries: &[Entry],
        backup: &CatalogBackup,
        reading: Reading,
    ) -> anyhow::Result<Option<Base>> {
        for entry in entries.iter().rev() {
            let Some(origin) = &entry.origin else { continue };
            if !backup.known.contains(&origin.id) || origin.snapshot > backup.snapshot {
                continue;
            }
            match Damaged::apart(repository.manifest(entry).await)? {
                Ok(manifest) => {
                    let sizes = repository.files(&format!("chunks/{}", origin.cluster)).await?;
                    let (id, snapshot, time_us, now_us) = (origin.id, origin.snapshot, entry.time_us, backup.time_us);
                    return Ok(Some(Base { id, snapshot, time_us, manifest, sizes, reading, now_us }));
                }
                Err(damage) => tracing::warn!("{damage}; this backup does not build on it"),
            }
        }
        Ok(None)
    }

    /// The chunk's layers; `None` if the base lacks the chunk or one of them is damaged.
    pub fn chain(&self, chunk: ChunkId) -> Option<Chain> {
        Some(Chain { layers: self.manifest.layers.get(&chunk)?.clone(), until: self.snapshot })
    }

    /// Checks the chunks that the new backup has. To be called before `chain`.
    pub async fn forget_damaged(&mut self, repository: &Repository, chunks: &[Arc<ChunkDef>]) -> anyhow::Result<()> {
        for group in groups::of(chunks, |chunk| self.manifest.bytes_of(chunk.id)) {
            let verdicts = try_join_all(group.iter().map(|chunk| self.is_sound(repository, chunk))).await?;
            for (chunk, _) in group.iter().zip(verdicts).filter(|(_, is_sound)| !is_sound) {
                self.manifest.layers.remove(&chunk.id);
            }
        }
        Ok(())
    }

    async fn is_sound(&self, repository: &Repository, chunk: &ChunkDef) -> anyhow::Result<bool> {
        let Some(layers) = self.manifest.layers.get(&chunk.id) else { return Ok(false) };
        for layer in layers {
            if let Err(damage) = Damaged::apart(self.check(repository, layer, self.reads(chunk)).await)? {
                tracing::warn!(
                    "{damage}; the chunk is written again, but earlier backups that need this file stay damaged"
                );
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Makes room for another layer, which then has the commits of those that are taken off too.
    pub fn shortened(&self, mut chain: Chain) -> Chain {
        let sizes = chain.layers.iter().map(|layer| self.manifest.digests[layer].bytes).collect::<Vec<_>>();
        let merged = chain.layers.split_off(kept_count(&sizes));
        let Some(first) = merged.first() else { return chain };
        // The name of a layer ends with `-<after>-<until>-<id>`.
        let after = first.rsplit('-').nth(2).and_then(|after| after.parse().ok());
        after.map_or_else(Chain::default, |after| Chain { layers: chain.layers, until: CommitSeq(after) })
    }

    fn reads(&self, chunk: &ChunkDef) -> bool {
        match self.reading {
            Reading::All => true,
            Reading::Daily => is_due(chunk.id, chunk.is_tiered(), [self.time_us, self.now_us]),
            Reading::Nothing => false,
        }
    }

    async fn check(&self, repository: &Repository, layer: &str, reads: bool) -> anyhow::Result<()> {
        let digest = self.manifest.digests.get(layer).ok_or_else(|| Damaged::file(layer, "it has no checksum"))?;
        check_size(layer, *self.sizes.get(layer).ok_or_else(|| Damaged::missing(layer))?, Some(*digest))?;
        if reads {
            let mut reader = repository.read_layer(layer, Some(*digest)).await?;
            while reader.next_frame().await?.is_some() {}
        }
        Ok(())
    }
}

/// Whether the chunk's time to be read lies between these two.
fn is_due(chunk: ChunkId, is_tiered: bool, times_us: [i64; 2]) -> bool {
    let period_us = if is_tiered { TIERED_READING_DAYS * DAY_US } else { DAY_US };
    let offset_us = (xxh3_64(&chunk.0.to_le_bytes()) % period_us as u64) as i64;
    let [then, now] = times_us.map(|time_us| time_us.saturating_add(offset_us) / period_us);
    then != now
}

/// How many layers stay below a new one. Of a full chain, those go from the first that is no larger than all after it together.
/// So a row is written again only when its layer at least doubles.
fn kept_count(sizes: &[u64]) -> usize {
    if sizes.len() < LAYERS_MAX {
        return sizes.len();
    }
    (0..LAYERS_MAX - 1).find(|at| sizes[*at] <= sizes[at + 1..].iter().sum::<u64>()).unwrap_or(LAYERS_MAX - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_layers_of_a_tiered_chunk_are_read_once_a_month() {
        let hours = (0..90 * 24).map(|hour| [hour, hour + 1].map(|hour| hour * DAY_US / 24));
        let count = |is_tiered| hours.clone().filter(|times_us| is_due(ChunkId(7), is_tiered, *times_us)).count();
        assert_eq!([false, true].map(count), [90, 3]);
    }

    #[test]
    fn a_week_of_backups_every_minute_writes_each_row_a_few_times() {
        let (minutes, mut sizes, mut written) = (7 * 24 * 60, vec![1_000_000], 0);
        for _ in 0..minutes {
            let layer = sizes.split_off(kept_count(&sizes)).iter().sum::<u64>() + 1;
            written += layer;
            sizes.push(layer);
            assert!(sizes.len() <= LAYERS_MAX);
        }
        assert!(written < 10 * minutes, "{written}");
    }
}
