//! The time between a backup and the one that it builds on. A layer has the commits that added and removed each row, so it already
//! holds every state in between. The manifest adds their times and catalogs, and the layers of the chunks that were dropped.
//!
//! It repeats the earlier catalog, which doubles its size. In return each backup is complete by itself, and any other may be removed.

use super::manifest::Entry;
use catalog::{Period, Restorable};
use proto::{ChunkId, CommitSeq};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Serialize, Deserialize)]
pub struct Past {
    /// The time of the backup before.
    pub from_us: i64,
    /// The backups up to this one have left out no moment and no chunk since that of this time. `None` if this one has.
    pub unbroken_since_us: Option<i64>,
    /// A `Period` as JSON. Only a restore needs to read it.
    pub period: String,
    /// The chunks of which a node had forgotten removed rows, each with its oldest snapshot that is complete.
    pub forgotten: BTreeMap<ChunkId, CommitSeq>,
}

impl Past {
    pub fn decoded(&self) -> anyhow::Result<Period> {
        Ok(gateway::decode_period(&self.period)?)
    }

    /// The period that ends with its backup `own`, given the backups that are there.
    pub fn restorable(&self, own: &Entry, entries: &[Entry]) -> Option<Restorable> {
        let (since_us, cluster) = (self.unbroken_since_us?, &own.origin.as_ref()?.cluster);
        let of_cluster = entries.iter().filter(|entry| entry.origin.as_ref().is_some_and(|it| it.cluster == *cluster));
        let oldest_us = of_cluster.map(|entry| entry.time_us).filter(|time_us| *time_us >= since_us).min()?;
        Some(Restorable { from_us: oldest_us.min(self.from_us), until_us: own.time_us })
    }
}
