//! The status as gauges for Prometheus. A figure that this coordinator does not know has no sample, and is never 0.

use super::roster::MemberReport;
use super::{ClusterStatus, NodeReport, PolicyReport};
use crate::slots::ListedSlot;
use proto::metrics::Sampled;

/// A gauge's name, its help, and its value.
type Definition<T> = (&'static str, &'static str, fn(&T) -> Option<f64>);

const OF_MEMBERS: &[Definition<MemberReport>] = &[
    ("seriatim_member_up", "1 if this coordinator reaches the member.", |member| Some(f64::from(member.up))),
    ("seriatim_member_clock_offset_seconds", "How far the member's clock is ahead of this coordinator's.", |member| {
        member.clock_offset_seconds
    }),
];

const OF_CLUSTER: &[Definition<ClusterStatus>] = &[
    ("seriatim_commit_sequence", "The latest commit that all sessions see.", |all| Some(all.commit_sequence as f64)),
    ("seriatim_chunks_under_replicated", "Chunks with fewer healthy replicas than their replication factor.", |all| {
        Some(all.replicas.chunks_under_replicated as f64)
    }),
    ("seriatim_chunks_unavailable", "Chunks without a healthy replica.", |all| {
        Some(all.replicas.chunks_unavailable as f64)
    }),
    ("seriatim_chunks_diverged", "Chunks whose replicas differed when they were last compared.", |all| {
        Some(all.replicas.chunks_diverged as f64)
    }),
    ("seriatim_chunks_single_copy", "Chunks of replicated tables with one replica in sync and no hints.", |all| {
        Some(all.replicas.chunks_single_copy as f64)
    }),
    ("seriatim_chunks_hinted", "Chunks whose new commits are kept as hints.", |all| {
        Some(all.replicas.chunks_hinted as f64)
    }),
    ("seriatim_chunks_tiered", "Chunks in the tier.", |all| Some(all.tier.work.tiered_count as f64)),
    ("seriatim_tier_chunks_failing", "Chunks whose moves to or from the tier keep failing.", |all| {
        Some(all.tier.work.failing_count as f64)
    }),
    ("seriatim_tier_chunks_damaged", "Chunks with a missing or damaged object in the bucket.", |all| {
        Some(all.tier.damaged_count as f64)
    }),
    ("seriatim_tier_unknown_claims", "Claims on the bucket by a copy of this cluster.", |all| {
        Some(all.tier.work.unknown_claims_count as f64)
    }),
    ("seriatim_hint_bytes", "The size of all hints.", |all| Some(all.replicas.hint_bytes as f64)),
    ("seriatim_replicas_behind", "Replicas that lack commits.", |all| Some(all.replicas.behind as f64)),
    (
        "seriatim_replica_behind_seconds",
        "The longest time for which a replica has been behind under this leader.",
        |all| Some(all.replicas.behind_seconds),
    ),
    ("seriatim_oldest_transaction_seconds", "The age of the oldest open transaction, or 0.", |all| {
        Some(all.oldest_transaction.as_ref().map_or(0.0, |oldest| oldest.age_seconds))
    }),
    ("seriatim_jobs_failing", "Jobs whose last run failed.", |all| Some(all.failing_jobs.len() as f64)),
    ("seriatim_jobs_overdue", "Jobs that should have started over a minute ago, up to 100.", |all| {
        Some(all.overdue_jobs.0.len() as f64)
    }),
    ("seriatim_rules_failing", "Rules whose last evaluation failed.", |all| Some(all.rules.failing_count as f64)),
    ("seriatim_alertmanagers_failing", "Alertmanagers that have not taken some alert.", |all| {
        Some(all.rules.failing_alertmanagers.len() as f64)
    }),
    ("seriatim_backup_age_seconds", "The age of the last complete backup, if there is one.", |all| {
        all.backup_age_seconds
    }),
    ("seriatim_history_seconds", "How far back the past can be read.", |all| all.history_seconds),
    ("seriatim_history_shortened", "1 if less of the past is kept than was asked for.", |all| {
        Some(f64::from(all.history_shortened.is_some()))
    }),
    ("seriatim_nodes", "The data nodes of the cluster.", |all| Some(all.nodes.len() as f64)),
    ("seriatim_nodes_up", "The data nodes that are up.", |all| {
        Some(all.nodes.iter().filter(|node| node.up).count() as f64)
    }),
];

const OF_NODES: &[Definition<NodeReport>] = &[
    ("seriatim_node_up", "1 if the data node is up.", |node| Some(f64::from(node.up))),
    ("seriatim_node_disk_healthy", "0 if the data node's disk is slow or takes no writes.", |node| {
        node.up.then_some(f64::from(node.disk_problem.is_none()))
    }),
    ("seriatim_node_disk_bytes", "The size of the data node's file system.", |node| Some(node.disk_bytes? as f64)),
    ("seriatim_node_disk_free_bytes", "The free space on the data node's file system.", |node| {
        Some(node.disk_free_bytes? as f64)
    }),
    ("seriatim_node_log_bytes", "The size of the data node's log.", |node| Some(node.log_bytes? as f64)),
    ("seriatim_node_write_memory_bytes", "The write memory in use.", |node| Some(node.write_memory_bytes? as f64)),
    ("seriatim_node_write_memory_limit_bytes", "The write memory that the data node may use.", |node| {
        Some(node.write_memory_limit_bytes? as f64)
    }),
    (
        "seriatim_compaction_backlog_bytes",
        "The size of the data node's segments that are due to be compacted.",
        |node| Some(node.compaction_backlog_bytes? as f64),
    ),
];

const OF_POLICIES: &[Definition<PolicyReport>] = &[
    (
        "seriatim_restorable_from_timestamp_seconds",
        "The start of the period in which a backup policy can restore any moment. The label is its job id.",
        |policy| Some(policy.restorable?.from_us as f64 / 1e6),
    ),
    ("seriatim_restorable_until_timestamp_seconds", "The end of that period.", |policy| {
        Some(policy.restorable?.until_us as f64 / 1e6)
    }),
];

const OF_SLOTS: &[Definition<ListedSlot>] = &[
    ("seriatim_slot_active", "1 if a client is using the replication slot.", |slot| {
        Some(f64::from(slot.active_pid.is_some()))
    }),
    ("seriatim_slot_lag_seconds", "The age of the oldest commit that the slot keeps, or 0.", |slot| {
        slot.lost.is_none().then_some(slot.lag_seconds)
    }),
    ("seriatim_slot_incomplete_tables", "The tables of which the slot has lost changes.", |slot| {
        Some(slot.incomplete_tables.len() as f64)
    }),
    ("seriatim_slot_lost", "1 if the slot can no longer be read.", |slot| Some(f64::from(slot.lost.is_some()))),
];

/// `status` is `None` unless this coordinator leads.
pub fn gauges(members: &[MemberReport], status: Option<&ClusterStatus>) -> Vec<Sampled> {
    let leads = Some(f64::from(status.is_some()));
    let mut gauges = vec![Sampled::single("seriatim_leader", "1 if this coordinator leads and serves clients.", leads)];
    for &(name, help, value) in OF_MEMBERS {
        let samples = members.iter().filter_map(|member| Some((member.member.to_string(), value(member)?)));
        gauges.push(Sampled::labelled(name, help, "member", samples));
    }
    for &(name, help, value) in OF_CLUSTER {
        gauges.push(Sampled::single(name, help, status.and_then(value)));
    }
    for &(name, help, value) in OF_POLICIES {
        let policies = status.into_iter().flat_map(|status| &status.backup_policies);
        let samples = policies.filter_map(|policy| Some((policy.job.to_string(), value(policy)?)));
        gauges.push(Sampled::labelled(name, help, "policy", samples));
    }
    for &(name, help, value) in OF_SLOTS {
        let slots = status.into_iter().flat_map(|status| &status.slots);
        let samples = slots.filter_map(|slot| Some((slot.name.clone(), value(slot)?)));
        gauges.push(Sampled::labelled(name, help, "slot", samples));
    }
    for &(name, help, value) in OF_NODES {
        let nodes = status.into_iter().flat_map(|status| &status.nodes);
        gauges.push(Sampled::labelled(
            name,
            help,
            "node",
            nodes.filter_map(|node| Some((node.name.clone(), value(node)?))),
        ));
    }
    gauges
}
