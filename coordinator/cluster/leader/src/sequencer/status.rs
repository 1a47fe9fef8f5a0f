//! What the leader tells operators: what sessions wait for, and the state of the cluster. It asks nobody.

use crate::sequencer::Sequencer;
use crate::sequencer::replicas::describe_chunks;
use catalog::{CatalogState, NodeDef};
use cluster::status::{
    BusyChunk, ClusterStatus, FailingJob, MemberReport, NodeReport, OldestTransaction, OpenDatabase, PausedJob,
    RulesReport, TierReport,
};
use proto::tier::Tier;
use std::collections::{BTreeMap, BTreeSet};

impl Sequencer {
    /// The `wait_event_type` and `wait_event` of each session that waits, by its pid. A wait for write memory is known
    /// as of the last check of the nodes.
    pub fn waits(&self) -> BTreeMap<i32, (&'static str, &'static str)> {
        let reports = self.nodes.all().into_iter().filter(|link| link.is_up()).filter_map(|link| link.report());
        let waiting = reports.flat_map(|(_, usage)| usage.waiting_for_memory).filter(|txn| txn.epoch == self.epoch);
        let memory = waiting.filter_map(|txn| Some((self.locks.owner_of(txn.number)?, ("IPC", "WriteMemory"))));
        let census = self.census();
        let open = census.leases.values().flat_map(|report| report.open.values());
        let commits = open.filter(|open| open.phase.is_in_commit()).map(|open| (open.owner, ("IPC", "Commit")));
        let locks = self.locks.awaited().into_iter().map(|wanted| (wanted.owner, ("Lock", wanted.object.kind())));
        // A commit may wait for memory or a lock. These say more, and replace it.
        commits.chain(memory).chain(locks).filter_map(|(owner, event)| Some((owner.pid()?, event))).collect()
    }

    /// The transaction of the session `asking_pid` is left out.
    pub fn status(&self, asking_pid: Option<i32>) -> ClusterStatus {
        let (catalog, now_us) = (self.catalog(), self.clock.now_us());
        let age_seconds = |since_us: i64| now_us.saturating_sub(since_us).max(0) as f64 / 1e6;
        let others = self.transactions().into_iter().filter(|open| open.pid.is_none() || open.pid != asking_pid);
        let oldest = others.filter_map(|open| Some((open.since_us?, open.pid))).min();
        let (history_seconds, history_shortened) = {
            let history = self.history.lock();
            (Some(history.seconds() as f64), history.shortage())
        };
        ClusterStatus {
            cluster: self.id.to_string(),
            cluster_version: catalog.cluster_version(),
            leader: self.roster.get().map_or(1, |roster| roster.own_number()),
            commit_sequence: self.snapshot().0,
            members: self.member_reports(),
            nodes: catalog.nodes().map(|node| self.node_report(node)).collect(),
            replicas: self.replica_report(),
            oldest_transaction: oldest
                .map(|(since_us, pid)| OldestTransaction { pid, age_seconds: age_seconds(since_us) }),
            failing_jobs: failing_jobs(&catalog),
            paused_jobs: paused_jobs(&catalog),
            overdue_jobs: self.overdue_jobs.lock().clone(),
            rules: self.rules_report.get().map(|report| report()).unwrap_or_default(),
            backup_age_seconds: catalog.last_backup_us().map(age_seconds),
            history_seconds,
            history_shortened,
            backup_policies: self.policy_reports(&catalog),
            slots: self.listed_slots(),
            tier: self.tier_report(&catalog),
            busy_chunk: self.busy_chunk(&catalog),
            uncounted_rows: catalog.uncounted_rows(),
            is_restoring: catalog.is_restoring(),
            open_databases: (catalog.databases())
                .filter(|database| database.allow_connections && database.is_open())
                .map(|database| OpenDatabase::named(&database.name))
                .collect(),
            unbound_routines: (catalog.databases().flat_map(|database| catalog.functions(&database.name)))
                .filter(|def| def.may_be_unbound_definer())
                .map(|def| format!("{}.{} in database {}", def.schema, def.signature(), def.database))
                .take(100)
                .collect(),
        }
    }

    fn busy_chunk(&self, catalog: &CatalogState) -> Option<BusyChunk> {
        let (chunk, percent) = self.write_shares.lock().busiest()?;
        let table = catalog.table_by_id(catalog.chunk_by_id(chunk)?.table)?;
        catalog.useful_hash_slices(table).map(|_| BusyChunk {
            database: table.database.clone(),
            table: format!("{}.{}", table.schema, table.name),
            percent,
            statement: catalog.spreading_statement(table),
        })
    }

    fn tier_report(&self, catalog: &CatalogState) -> TierReport {
        let reports = self.nodes.all().into_iter().filter_map(|link| link.report());
        let replicas = reports.flat_map(|(_, usage)| usage.tier.damaged_sets).collect::<BTreeSet<_>>();
        let chunks = catalog.all_chunks().take_while(|_| !replicas.is_empty());
        let damaged = chunks.filter(|chunk| chunk.replicas.iter().any(|replica| replicas.contains(&replica.id)));
        let (damaged, tier) = (damaged.cloned().collect::<Vec<_>>(), self.tier());
        TierReport {
            flag: tier.as_ref().ok().map(Tier::to_string),
            unusable: tier.err().map(|error| error.message),
            work: self.tier_status(),
            damaged_count: damaged.len(),
            damaged_tables: describe_chunks(catalog, &damaged),
        }
    }

    /// Says where the status gets its part about rules, which are evaluated above this crate. Only the first call counts.
    pub fn report_rules_with(&self, report: impl Fn() -> RulesReport + Send + Sync + 'static) {
        self.rules_report.set(Box::new(report)).ok();
    }

    pub(crate) fn member_reports(&self) -> Vec<MemberReport> {
        let (Some(roster), catalog) = (self.roster.get(), self.catalog()) else { return Vec::new() };
        let reports = catalog.servers().all().map(|server| MemberReport {
            address: Some(server.address.clone()),
            zone: server.zone.clone(),
            is_voter: server.is_voter,
            is_leaving: server.is_leaving,
            data_node: server.nodes.first().map(ToString::to_string),
            ..roster.report(server.number)
        });
        if catalog.servers().is_empty() { roster.members() } else { reports.collect() }
    }

    fn node_report(&self, node: &NodeDef) -> NodeReport {
        let (error, report, disk_problem) = match self.nodes.link(&node.name) {
            Ok(link) => (link.down_reason(), link.report(), link.disk_problem()),
            Err(error) => (Some(error), None, None),
        };
        let (version, usage) = report.unzip();
        let usage = usage.as_ref().filter(|_| error.is_none());
        let disk = usage.filter(|usage| usage.disk_bytes > 0);
        let tier = usage.map(|usage| &usage.tier);
        let directory = tier.filter(|tier| tier.directory_bytes > 0);
        NodeReport {
            name: node.name.to_string(),
            address: node.address(),
            up: error.is_none(),
            disk_problem: disk_problem.filter(|_| error.is_none()),
            has_only_replicas: self.check_safe_to_stop(&node.name).is_err(),
            error: error.map(|error| error.message),
            wire_version: self.nodes.link(&node.name).ok().filter(|_| version.is_some()).map(|link| link.protocol()),
            version,
            disk_bytes: disk.map(|usage| usage.disk_bytes),
            disk_free_bytes: disk.map(|usage| usage.disk_free_bytes),
            log_bytes: usage.map(|usage| usage.log_bytes),
            write_memory_bytes: usage.map(|usage| usage.write_memory_bytes),
            write_memory_limit_bytes: usage.map(|usage| usage.write_memory_bytes_max),
            compaction_backlog_bytes: usage.map(|usage| usage.compaction_backlog_bytes),
            tier_disk_bytes: directory.map(|tier| tier.directory_bytes),
            tier_disk_free_bytes: directory.map(|tier| tier.directory_free_bytes),
            tier_cache_bytes: tier
                .filter(|tier| matches!(tier.kind, Some(Tier::Bucket(_))))
                .map(|tier| tier.cache_bytes),
            bucket_error: tier.and_then(|tier| tier.bucket_fault.clone()),
        }
    }
}

fn failing_jobs(catalog: &CatalogState) -> Vec<FailingJob> {
    let failing = catalog.failing_jobs().map(|job| {
        let last = catalog.job_log(job.id).iter().max_by_key(|run| run.number).cloned();
        FailingJob {
            id: job.id,
            purpose: Some(catalog.job_purpose(job)),
            database: catalog.job_owner(job).map(|(database, _)| database.clone()),
            sqlstate: last.and_then(|run| run.error).map(|(code, _)| code),
        }
    });
    failing.collect()
}

fn paused_jobs(catalog: &CatalogState) -> Vec<PausedJob> {
    let paused = catalog.jobs().filter_map(|job| {
        let (paused_by, database) = (job.paused_by.clone()?, catalog.job_owner(job)?.0.clone());
        Some(PausedJob { id: job.id, database, purpose: catalog.job_purpose(job), paused_by })
    });
    paused.collect()
}
