//! The backups that a cluster remembers, and the catalog of a backup in another cluster: its databases, roles, definitions and
//! chunks on this cluster's nodes.

use crate::{BackupId, CatalogState, Job, Restorer, RingPlace, Tag, errors};
use definitions::{ChunkDef, Hypertable, Replica};
use proto::slots::SLOTS_COUNT;
use proto::{Error, NodeName, ReplicaId, Result, SlotSet, SqlState};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A backup cannot build on one that the cluster has forgotten: it writes everything again.
const BACKUPS_MAX: usize = 1024;
/// A backup policy with a longer interval has no hold.
const HELD_INTERVAL_MAX_US: i64 = 600_000_000;

/// The backups of a policy can restore every moment from one time to the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restorable {
    pub from_us: i64,
    pub until_us: i64,
}

impl CatalogState {
    /// The latest backups of this cluster's own history.
    pub fn backups(&self) -> &[BackupId] {
        &self.backups
    }

    /// When the last backup was completed, manual or scheduled. One that left chunks out does not count.
    pub fn last_backup_us(&self) -> Option<i64> {
        self.last_backup_us
    }

    /// The name of the hold with which a backup policy keeps the past from one run to the next, if it may have one.
    pub fn hold_of(&self, job: &Job) -> Option<String> {
        let is_frequent = job.schedule_interval.length_us() <= HELD_INTERVAL_MAX_US;
        let policy = job.backup().filter(|_| is_frequent)?;
        Some(format!("backup policy {}", policy.name))
    }

    /// The names of all holds that may exist. The leader drops any other, so that no hold outlives its owner.
    pub fn hold_names(&self) -> BTreeSet<String> {
        self.jobs_with(Tag::Backup).filter_map(|job| self.hold_of(job)).collect()
    }

    /// Of the backup policy with this job, as of its last run.
    pub fn restorable(&self, job: u32) -> Option<Restorable> {
        self.restorable.get(&job).copied()
    }

    pub(crate) fn set_restorable(&mut self, job: u32, period: Option<Restorable>) -> Result<()> {
        self.restorable.remove(&job);
        if let Some(period) = period.filter(|_| self.job(job).is_some()) {
            self.restorable.insert(job, period);
        }
        Ok(())
    }

    pub(crate) fn note_backup(&mut self, id: BackupId) {
        let backups = Arc::make_mut(&mut self.backups);
        if backups.len() == BACKUPS_MAX {
            backups.remove(0);
        }
        backups.push(id);
    }

    /// Whether the cluster began as the restore of another.
    pub fn was_restored(&self) -> bool {
        self.restorer.is_some()
    }

    /// Tables cannot be read or written meanwhile, and no job runs.
    pub fn is_restoring(&self) -> bool {
        self.restoring
    }

    /// # Errors
    /// 55000 unless it is.
    pub(crate) fn check_restoring(&self) -> Result<()> {
        let none = || Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "no restore is under way");
        self.restoring.then_some(()).ok_or_else(none)
    }

    /// # Errors
    /// 55000 unless a restore is under way, and this session began it.
    pub fn check_restorer(&self, restorer: Restorer) -> Result<()> {
        self.check_restoring()?;
        let refused = |text: &str| Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text);
        match self.restorer {
            Some(known) if known == restorer => Ok(()),
            Some(known) if known.epoch < restorer.epoch => {
                Err(refused("the leader has changed during the restore").hint("Run the restore again."))
            }
            _ => Err(refused("another restore has taken over")
                .detail("Only the restore that began last may write to the cluster.")),
        }
    }

    /// # Errors
    /// 55000 while a restore is under way.
    pub fn check_not_restoring(&self) -> Result<()> {
        if !self.restoring {
            return Ok(());
        }
        Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "a backup is being restored")
            .hint("Wait until `seriatim restore` has succeeded. If it was interrupted, run it again."))
    }

    /// The backup's catalog with this cluster's nodes, and apart from it the chunks, with empty replicas there. They keep their
    /// numbers, hence their names.
    ///
    /// # Errors
    /// TS170 without data nodes.
    pub fn fitted(
        &self,
        mut backup: CatalogState,
        restorer: Restorer,
        replica_id: impl Fn() -> ReplicaId,
    ) -> Result<(CatalogState, Vec<Arc<ChunkDef>>)> {
        let (nodes, mut all_placed) = (self.nodes_for_restore()?, Vec::new());
        (backup.restorer, backup.backups, backup.last_backup_us) = (Some(restorer), Arc::default(), None);
        let former_default = backup.default_replication_factor();
        backup.replication_factor = Some(self.fitting_factor(former_default, former_default, &nodes));
        for job in backup.jobs().filter(|job| job.is_unsafe_in_copy()).cloned().collect::<Vec<_>>() {
            backup.jobs.insert(job.id, Arc::new(job.paused("a restore")));
        }
        for job in backup.jobs.keys_with(Tag::Backup) {
            backup.job_runs.remove(&job);
            backup.job_logs.remove(&job);
            backup.restorable.remove(&job);
        }
        // Who might use every node there may use every node here.
        let usage = backup.nodes().map(|node| node.usage.clone()).reduce(|all, more| &all & &more).unwrap_or_default();
        backup.nodes = Arc::clone(&self.nodes);
        Arc::make_mut(&mut backup.nodes).values_mut().for_each(|node| Arc::make_mut(node).usage.extend(usage.clone()));
        for id in backup.tables.keys().copied().collect::<Vec<_>>() {
            if let Some(hypertable) = &mut backup.edit_table(id)?.hypertable {
                self.fit_hypertable(hypertable, former_default, &nodes);
            }
            let table = &backup.tables[&id];
            let space = table.hypertable.as_ref().and_then(|hypertable| hypertable.space.as_ref());
            let count = space.map_or(0, |space| usize::from(space.hash_slices).min(SLOTS_COUNT));
            let slices = (0..count).map(|at| SlotSet::hash_slice(at, count)).collect::<Vec<_>>();
            let placement = backup.placement(table);
            for chunk in backup.chunks(id).iter() {
                // A chunk of one of the present hash slices goes where the new ones of that slice go. The others go round the nodes.
                let position = slices.iter().position(|slots| *slots == chunk.slots).unwrap_or(all_placed.len());
                let place = RingPlace { position: position as i64, interval: table.interval_at(chunk.time.start()) };
                let nodes = placement.pick(self.servers(), place, placement.factor, &[], |_| true);
                let replicas = nodes.into_iter().map(|node| Replica::new(node, replica_id()));
                all_placed.push(Arc::new(chunk.with(replicas.collect())));
            }
        }
        (backup.chunks, backup.bucket) = Default::default();
        // Who restores must be able to come in again.
        if let (Ok(here), Ok(there)) = (self.role("postgres"), backup.edit_role("postgres")) {
            there.verifier.clone_from(&here.verifier);
            there.configured_verifiers.clone_from(&here.configured_verifiers);
        }
        Ok((backup, all_placed))
    }

    /// # Errors
    /// TS170 when there is none.
    pub(crate) fn nodes_for_restore(&self) -> Result<Vec<NodeName>> {
        let nodes = self.nodes().filter(|node| !node.draining).map(|node| node.name.clone()).collect::<Vec<_>>();
        if nodes.is_empty() {
            let error = Error::new(SqlState::INSUFFICIENT_DATA_NODES, "insufficient number of data nodes");
            return Err(error.hint("Add data nodes before the restore."));
        }
        Ok(nodes)
    }

    /// A hypertable that had a hash slice for each of its nodes has one for each again, as when servers join or leave.
    pub(crate) fn fit_hypertable(&self, hypertable: &mut Hypertable, former_default: u16, nodes: &[NodeName]) {
        let nodes = if hypertable.distributed { nodes } else { &nodes[..1] };
        if let Some(space) = &mut hypertable.space
            && usize::from(space.hash_slices) == hypertable.data_nodes.len()
        {
            space.hash_slices = nodes.len().min(SLOTS_COUNT) as u16;
        }
        hypertable.data_nodes = nodes.to_vec();
        hypertable.replication_factor = self.fitting_factor(hypertable.replication_factor, former_default, nodes);
    }

    /// It rises to this cluster's default, unless somebody had chosen less than the default of the backup's cluster.
    fn fitting_factor(&self, factor: u16, former_default: u16, nodes: &[NodeName]) -> u16 {
        let wanted = if factor < former_default { factor } else { factor.max(self.default_replication_factor()) };
        wanted.min(nodes.len() as u16)
    }

    pub(crate) fn end_restore(&mut self) -> Result<()> {
        self.check_restoring()?;
        self.restoring = false;
        self.renew_refresh_points(self.aggregates.keys().copied().collect(), &proto::TimeRanges::default());
        Ok(())
    }

    /// A restore that was cut short gives way to the next.
    pub(crate) fn begin_restore(&mut self, backup: &CatalogState) -> Result<()> {
        let new = CatalogState::new(self.cluster);
        let is_new = self.next_chunk == new.next_chunk
            && self.tables.len() + self.views.len() + self.sequences.len() + self.functions.len() == 0
            && self.roles.keys().eq(new.roles.keys())
            && self.databases.keys().eq(new.databases.keys());
        if !is_new && !self.restoring {
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "this cluster is in use").hint(
                "A backup is restored into a new cluster, without tables, databases and roles of its own. \
                     --table and --only-database restore into a running one.",
            ));
        }
        if !backup.nodes().map(|node| node.incarnation).eq(self.nodes().map(|node| node.incarnation)) {
            return Err(errors::changed_meanwhile("the list of data nodes"));
        }
        let former = std::mem::replace(self, backup.clone());
        (self.cluster, self.seq, self.rewound, self.restoring) = (former.cluster, former.seq, former.seq, true);
        (self.garbage, self.next_replica) = (Arc::clone(&former.garbage), former.next_replica);
        self.cluster_version = former.cluster_version;
        self.rewritten = former.seq;
        self.mock_secret = self.mock_secret.or(former.mock_secret);
        self.servers = Arc::clone(&former.servers);
        (self.garbage_databases, self.secured_since) = Default::default();
        self.hints = former.hints.clone();
        self.end_hints(|_, _| true);
        self.record_periods(self.cluster_version);
        self.forget_refresh_points();
        self.next_oid = self.next_oid.max(former.next_oid);
        self.next_chunk = self.next_chunk.max(former.next_chunk);
        former.all_chunks().for_each(|chunk| self.add_garbage(&chunk.replicas));
        self.bucket = former.bucket.clone();
        self.retire(former.all_chunks().flat_map(|chunk| chunk.sets()));
        backup.all_chunks().for_each(|chunk| self.replica_ids_taken(&chunk.replicas));
        Ok(())
    }
}
