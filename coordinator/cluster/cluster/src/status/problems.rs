//! What in a status needs an operator, and what to do about it. The alert rules in `docs/examples` have the same limits.

use super::{ClusterStatus, FailingAlertmanager, FailingRule, PausedJob, age, bytes};
use crate::OverdueJob;
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;

const DISK_REMEDY: &str = "Check the disk, its free space and the kernel's log.";
const BUCKET_REMEDY: &str = "Check the bucket, the network and the AWS_* variables of that process.";
const DISK_WARNING_PERCENT: u64 = 10;
const DISK_CRITICAL_PERCENT: u64 = 2;
const CLOCK_OFFSET_SECONDS_MAX: f64 = 2.0;
const BEHIND_SECONDS_MAX: f64 = 600.0;
const TRANSACTION_SECONDS_MAX: f64 = 3600.0;
const SLOT_LAG_SECONDS_MAX: f64 = 3600.0;

/// From the worst to the best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// Statements fail, are about to fail, or may give wrong answers.
    Critical,
    /// No server has answered.
    Unknown,
    Warning,
    Healthy,
}

/// Its texts contain names that users chose, which may have control characters.
#[derive(Debug, Serialize)]
pub struct Problem {
    pub severity: Health,
    pub message: String,
    pub remedy: String,
}

/// A status with its problems, as `seriatim status` prints it and `seriatim_status()` returns it.
#[derive(Serialize)]
pub struct Report {
    pub health: Health,
    /// The worst come first.
    pub problems: Vec<Problem>,
    /// `None` if no leader has answered.
    #[serde(flatten)]
    pub status: Option<ClusterStatus>,
}

impl Report {
    pub fn new(mut problems: Vec<Problem>, status: Option<ClusterStatus>) -> Report {
        problems.sort_by_key(|problem| problem.severity);
        Report { health: problems.first().map_or(Health::Healthy, |worst| worst.severity), problems, status }
    }

    pub fn of(status: ClusterStatus, backup_age_max: Option<Duration>) -> Report {
        Report::new(of(&status, backup_age_max), Some(status))
    }
}

impl FailingAlertmanager {
    pub fn problem(&self) -> Problem {
        Problem {
            severity: Health::Warning,
            message: format!("the Alertmanager at {} has not taken alerts: {}", self.address, self.error),
            remedy: "Check it and --alertmanager-url, and see the leader's log.".to_owned(),
        }
    }
}

#[derive(Default)]
struct Problems(Vec<Problem>);

fn of(status: &ClusterStatus, backup_age_max: Option<Duration>) -> Vec<Problem> {
    let mut problems = Problems::default();
    problems.check_members(status);
    problems.check_nodes(status);
    problems.check_replicas(status);
    problems.check_zones(status);
    problems.check_tier(status);
    problems.check_rules(status);
    problems.check_work(status, backup_age_max);
    problems.check_holds(status);
    problems.0
}

impl Problems {
    fn check_members(&mut self, status: &ClusterStatus) {
        for member in &status.members {
            let number = member.member;
            if !member.up {
                let reason = member.error.as_deref().unwrap_or("it has not answered yet");
                self.warn(format!("member {number} is down: {reason}"), "Start it, or check its log and the network.");
            }
            if let Some(name) = &member.data_node
                && member.up
                && status.nodes.iter().all(|node| node.name != *name)
            {
                let remedy = "Check that server's --advertise and its firewall. The leader's log has the reason.";
                self.warn(format!("data node {name} of member {number} has not been added"), remedy);
            }
            if let Some(problem) = &member.disk_problem {
                self.warn(format!("member {number}: {problem}"), DISK_REMEDY);
            }
            if let Some(offset) = member.clock_offset_seconds.filter(|offset| offset.abs() > CLOCK_OFFSET_SECONDS_MAX) {
                let message = format!("the clock of member {number} is {} off the leader's", age(offset.abs()));
                self.warn(message, "Run NTP on all machines.");
            }
        }
        let of_nodes = status.nodes.iter().filter_map(|node| node.version.as_deref());
        let versions = status.members.iter().filter_map(|member| member.version.as_deref()).chain(of_nodes);
        let wires = status.nodes.iter().filter_map(|node| node.wire_version);
        let wires =
            status.members.iter().filter_map(|member| member.wire_version).chain(wires).collect::<BTreeSet<_>>();
        if versions.collect::<BTreeSet<_>>().len() > 1 || wires.len() > 1 {
            self.warn("the processes have different versions".to_owned(), "Run the same version everywhere.");
        } else if wires.iter().any(|wire| *wire > status.cluster_version) {
            let remedy = "When you no longer need a way back, run SELECT seriatim.finalize_upgrade().";
            self.warn("an upgrade is not finalized".to_owned(), remedy);
        }
    }

    fn check_nodes(&mut self, status: &ClusterStatus) {
        if !status.nodes.iter().any(|node| node.up) {
            self.add(Health::Critical, "no data node is up".to_owned(), "Start one, or add one with add_data_node().");
        }
        for node in &status.nodes {
            let name = &node.name;
            if let Some(reason) = &node.error {
                self.warn(format!("data node {name} is down: {reason}"), "Start it, or check its log and its disk.");
            }
            if let Some(problem) = &node.disk_problem {
                self.warn(format!("data node {name}: {problem}"), DISK_REMEDY);
            }
            let Some((free, size)) = node.disk_free_bytes.zip(node.disk_bytes) else { continue };
            if free < size / 100 * DISK_WARNING_PERCENT {
                let severity =
                    if free < size / 100 * DISK_CRITICAL_PERCENT { Health::Critical } else { Health::Warning };
                let message = format!("the disk of data node {name} has only {} free", bytes(free));
                self.add(severity, message, "Drop old chunks, enlarge the disk, or add a data node.");
            }
        }
    }

    fn check_replicas(&mut self, status: &ClusterStatus) {
        let replicas = &status.replicas;
        let view = "See seriatim_information.replicas. Replicas catch up by themselves once their nodes are up.";
        let lost = "Bring their data nodes back. If those are lost, use restore_stale_chunk() or a backup.";
        let compare = "Run verify_replicas() on the tables that seriatim_information.replicas shows as diverged.";
        for (count, severity, what, remedy) in [
            (replicas.chunks_unavailable, Health::Critical, "cannot be read", lost),
            (replicas.chunks_diverged, Health::Critical, "have replicas that differ", compare),
            (replicas.chunks_single_copy, Health::Warning, "have their new rows on one disk only", view),
            (replicas.chunks_under_replicated, Health::Warning, "have too few replicas", view),
        ] {
            if count > 0 {
                self.add(severity, format!("{count} of {} chunks {what}", replicas.chunks), remedy);
            }
        }
        if replicas.behind_seconds > BEHIND_SECONDS_MAX {
            self.warn(format!("a replica has been behind for {}", age(replicas.behind_seconds)), view);
        }
    }

    fn check_zones(&mut self, status: &ClusterStatus) {
        let zones = status.members.iter().filter_map(|member| member.zone.as_deref()).collect::<BTreeSet<_>>();
        if zones.is_empty() {
            return;
        }
        for member in &status.members {
            if member.zone.is_none() && (member.is_voter || member.data_node.is_some()) {
                self.warn(format!("member {} has no zone", member.member), "Restart it with --zone.");
            }
        }
        let voters = || status.members.iter().filter(|member| member.is_voter);
        for zone in zones {
            let (count, all) = (voters().filter(|voter| voter.zone.as_deref() == Some(zone)).count(), voters().count());
            if count > 1 && 2 * count > all {
                let remedy = "The cluster stops if that zone fails. Run servers in three zones, and spread any choice of seriatim.set_voters() over them.";
                self.warn(format!("{count} of {all} voters are in zone {zone}"), remedy);
            }
        }
        for (zone, count) in &status.replicas.chunks_in_one_zone {
            let remedy = "They move apart by themselves once their tables have a data node that is up in another zone.";
            self.warn(
                format!("{count} of {} chunks have all their copies in zone {zone}", status.replicas.chunks),
                remedy,
            );
        }
    }

    fn check_tier(&mut self, status: &ClusterStatus) {
        let (tier, work) = (&status.tier, &status.tier.work);
        if tier.damaged_count > 0 {
            let (count, tables) = (tier.damaged_count, tier.damaged_tables.join("; "));
            let remedy = "No replica can repair that. If --tier-to is right, drop those chunks, and put them back with `seriatim restore --table NAME --chunks`.";
            self.add(
                Health::Critical,
                format!("{count} tiered chunks have a missing or damaged object ({tables})"),
                remedy,
            );
        }
        for node in &status.nodes {
            let name = &node.name;
            if let Some(error) = &node.bucket_error {
                self.add(Health::Critical, format!("data node {name} cannot use the bucket: {error}"), BUCKET_REMEDY);
            }
            if let Some((free, size)) = node.tier_disk_free_bytes.zip(node.tier_disk_bytes)
                && free < size / 100 * DISK_WARNING_PERCENT
            {
                let message = format!("the --tier-dir of data node {name} has only {} free", bytes(free));
                self.warn(message, "Drop old chunks, enlarge the disk, or add a data node.");
            }
        }
        if let Some(reason) = tier.unusable.as_ref().filter(|_| work.tiered_count > 0) {
            let remedy = "Start all processes with the same --tier-to, or all data nodes with --tier-dir.";
            self.warn(format!("{} chunks are tiered, but {reason}", work.tiered_count), remedy);
        }
        if let Some(error) = &work.bucket_error {
            self.warn(format!("the leader cannot use the bucket: {error}"), BUCKET_REMEDY);
        }
        if let Some((chunk, error)) = &work.move_error {
            let message = format!(
                "{} chunks cannot move to or from the tier, such as chunk {chunk}: {error}",
                work.failing_count
            );
            self.warn(message, "They move by themselves when the cause is gone.");
        }
        if work.unknown_claims_count > 0 {
            let message = "no objects are deleted from the bucket, because a copy of this cluster has claimed it too";
            self.warn(
                message.to_owned(),
                "Stop one of the two for good, and run SELECT seriatim.claim_tier() in the other.",
            );
        }
    }

    fn check_rules(&mut self, status: &ClusterStatus) {
        let rules = &status.rules;
        for FailingRule { name, file, database, .. } in &rules.failing {
            let remedy = format!("`seriatim rules list` shows its error in database {database}.");
            self.warn(format!("rule {name} of {file} fails"), &remedy);
        }
        if rules.failing_count > rules.failing.len() {
            let remedy = "Run `seriatim rules list` in each database.";
            self.warn(format!("{} rules fail in all", rules.failing_count), remedy);
        }
        self.0.extend(rules.failing_alertmanagers.iter().map(FailingAlertmanager::problem));
    }

    fn check_work(&mut self, status: &ClusterStatus, backup_age_max: Option<Duration>) {
        if status.is_restoring {
            let remedy = "Wait until `seriatim restore` has succeeded. If it was interrupted, run it again.";
            self.add(Health::Critical, "a restore is unfinished, so no table can be used".to_owned(), remedy);
        }
        if let Some(oldest) = &status.oldest_transaction
            && oldest.age_seconds > TRANSACTION_SECONDS_MAX
        {
            let remedy = match oldest.pid {
                Some(pid) => format!("If it is forgotten, end it with SELECT pg_terminate_backend({pid})."),
                None => "See seriatim_information.transactions.".to_owned(),
            };
            self.warn(format!("a transaction has been open for {}", age(oldest.age_seconds)), &remedy);
        }
        for job in &status.failing_jobs {
            let place = job.database.as_ref().map(|name| format!(" in database {name}")).unwrap_or_default();
            let remedy = format!("See timescaledb_information.job_errors{place}.");
            let purpose = job.purpose.as_ref().map(|purpose| format!(" ({purpose})")).unwrap_or_default();
            self.warn(format!("the last run of job {} failed{purpose}", job.id), &remedy);
        }
        self.0.extend(status.overdue_jobs.0.iter().map(OverdueJob::problem));
        for PausedJob { id, database, purpose, paused_by } in &status.paused_jobs {
            let remedy = format!(
                "In database {database}, alter_job({id}, scheduled => true) resumes it, and scheduled => false ends this reminder."
            );
            self.warn(format!("job {id} ({purpose}) was paused by {paused_by}"), &remedy);
        }
        let remedy = "Run `seriatim backup`, and check what should have run it.";
        match (backup_age_max, status.backup_age_seconds) {
            (Some(_), None) => self.warn("there is no backup".to_owned(), remedy),
            (Some(max), Some(seconds)) if seconds > max.as_secs_f64() => {
                self.warn(format!("the last backup is {} old", age(seconds)), remedy);
            }
            _ => {}
        }
    }

    fn warn_of_lost_changes(&mut self, holder: &str, tables: &[String], remedy: &str) {
        let message = format!("{holder} has lost changes of {}", tables.join(", ").escape_debug());
        self.warn(message, &format!("{remedy} Raise --write-memory-mib to keep more updates."));
    }

    fn check_holds(&mut self, status: &ClusterStatus) {
        for policy in status.backup_policies.iter().filter(|policy| !policy.incomplete_tables.is_empty()) {
            let remedy = "Its restorable period begins anew with its next backup.";
            self.warn_of_lost_changes(&format!("backup policy {}", policy.name), &policy.incomplete_tables, remedy);
        }
        for slot in &status.slots {
            let (name, drop) = (&slot.name, format!("SELECT pg_drop_replication_slot('{}')", slot.name));
            if let Some(reason) = &slot.lost {
                let remedy = format!("Run {drop}. Its client has to copy the tables again.");
                self.warn(format!("replication slot {name} is lost, because {reason}"), &remedy);
            } else if !slot.incomplete_tables.is_empty() {
                let remedy = format!("If its client follows them, run {drop} and copy the tables again.");
                self.warn_of_lost_changes(&format!("replication slot {name}"), &slot.incomplete_tables, &remedy);
            } else if slot.lag_seconds > SLOT_LAG_SECONDS_MAX {
                let remedy = format!("Check its client. If the slot is forgotten, run {drop}.");
                self.warn(format!("replication slot {name} is {} behind", age(slot.lag_seconds)), &remedy);
            }
        }
    }

    fn warn(&mut self, message: String, remedy: &str) {
        self.add(Health::Warning, message, remedy);
    }

    fn add(&mut self, severity: Health, message: String, remedy: &str) {
        self.0.push(Problem { severity, message, remedy: remedy.to_owned() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::{MemberReport, NodeReport, OldestTransaction};

    fn severities(change: impl FnOnce(&mut ClusterStatus)) -> Vec<Health> {
        let version = Some("1".to_owned());
        let mut status = ClusterStatus {
            members: vec![MemberReport { up: true, version, ..MemberReport::default() }],
            nodes: vec![NodeReport { up: true, disk_bytes: Some(1000), ..NodeReport::default() }],
            backup_age_seconds: Some(59.0),
            ..ClusterStatus::default()
        };
        change(&mut status);
        of(&status, Some(Duration::from_secs(60))).iter().map(|problem| problem.severity).collect()
    }

    #[test]
    fn each_fault_is_one_problem() {
        assert!(severities(|status| status.nodes[0].disk_free_bytes = Some(100)).is_empty());
        let old = Some(OldestTransaction { pid: Some(7), age_seconds: 3601.0 });
        for found in [
            severities(|status| status.nodes[0].disk_free_bytes = Some(99)),
            severities(|status| status.nodes[0].version = Some("2".to_owned())),
            severities(|status| status.members[0].clock_offset_seconds = Some(-3.0)),
            severities(|status| status.nodes[0].disk_problem = Some("slow".to_owned())),
            severities(|status| status.replicas.behind_seconds = 601.0),
            severities(|status| {
                (status.nodes[0].tier_disk_free_bytes, status.nodes[0].tier_disk_bytes) = (Some(9), Some(100))
            }),
            severities(|status| (status.tier.unusable, status.tier.work.tiered_count) = (Some("none".to_owned()), 1)),
            severities(|status| status.tier.work.bucket_error = Some("refused".to_owned())),
            severities(|status| status.oldest_transaction = old),
            severities(|status| status.backup_age_seconds = Some(61.0)),
            severities(|status| status.backup_age_seconds = None),
        ] {
            assert_eq!(found, [Health::Warning]);
        }
        for found in [
            severities(|status| status.nodes[0].disk_free_bytes = Some(19)),
            severities(|status| status.replicas.chunks_unavailable = 1),
            severities(|status| status.replicas.chunks_diverged = 1),
            severities(|status| status.nodes[0].bucket_error = Some("refused".to_owned())),
        ] {
            assert_eq!(found, [Health::Critical]);
        }
    }

    #[test]
    fn a_zone_that_the_cluster_depends_on_is_named() {
        let messages = |zones: &str, chunks_count: usize| {
            let (mut status, mut problems) = (ClusterStatus::default(), Problems::default());
            for (member, letter) in (1..).zip(zones.chars()) {
                let zone = (letter != '-').then(|| letter.to_string());
                status.members.push(MemberReport { member, zone, is_voter: true, ..MemberReport::default() });
            }
            status.replicas.chunks = 9;
            status.replicas.chunks_in_one_zone.extend((chunks_count > 0).then(|| ("b".to_owned(), chunks_count)));
            problems.check_zones(&status);
            problems.0.into_iter().map(|problem| problem.message).collect::<Vec<_>>()
        };
        assert!(["---", "a", "abc", "aabbc"].into_iter().all(|zones| messages(zones, 0).is_empty()));
        assert_eq!(messages("aa-", 0), ["member 3 has no zone", "2 of 3 voters are in zone a"]);
        assert_eq!(messages("abc", 4), ["4 of 9 chunks have all their copies in zone b"]);
    }

    #[test]
    fn a_server_whose_data_node_was_never_reached_is_a_problem() {
        let data_node = Some("dn4".to_owned());
        let member = MemberReport { member: 4, up: true, data_node, ..Default::default() };
        let status = ClusterStatus { members: vec![member], ..ClusterStatus::default() };
        assert_eq!(of(&status, None)[0].message, "data node dn4 of member 4 has not been added");
    }
}
