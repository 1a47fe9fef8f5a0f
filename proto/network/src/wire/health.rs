//! The messages about health, to and from their gRPC forms.

use super::v1;
use proto::NodeName;
use proto::health::{Backlog, DiskHealth, MemberHealth, StopTarget};
use std::time::Duration;

pub(super) fn disk_to(disk: DiskHealth) -> v1::DiskHealth {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    v1::DiskHealth {
        lag_ms: millis(disk.lag),
        stall_ms: millis(disk.stall),
        since_slow_ms: disk.since_slow.map(millis),
        is_stopping: disk.is_stopping,
        fault: disk.fault,
    }
}

pub(super) fn disk_from(disk: v1::DiskHealth) -> DiskHealth {
    DiskHealth {
        lag: Duration::from_millis(disk.lag_ms),
        stall: Duration::from_millis(disk.stall_ms),
        since_slow: disk.since_slow_ms.map(Duration::from_millis),
        is_stopping: disk.is_stopping,
        fault: disk.fault,
    }
}

pub(super) fn member_to(health: MemberHealth) -> v1::MemberHealth {
    let backlog = |(member, Backlog { behind, waiting }): (u64, Backlog)| v1::Backlog { member, behind, waiting };
    v1::MemberHealth {
        disk: Some(disk_to(health.disk)),
        leader: health.leader,
        is_stopping: health.is_stopping,
        may_lead: health.may_lead,
        lacks_nodes: health.lacks_nodes,
        reaches_nodes: health.reaches_nodes,
        backlogs: health.backlogs.into_iter().map(backlog).collect(),
    }
}

pub(super) fn member_from(health: v1::MemberHealth) -> MemberHealth {
    let backlog = |v1::Backlog { member, behind, waiting }: v1::Backlog| (member, Backlog { behind, waiting });
    MemberHealth {
        disk: health.disk.map(disk_from).unwrap_or_default(),
        leader: health.leader,
        is_stopping: health.is_stopping,
        may_lead: health.may_lead,
        lacks_nodes: health.lacks_nodes,
        reaches_nodes: health.reaches_nodes,
        backlogs: health.backlogs.into_iter().map(backlog).collect(),
    }
}

pub(super) fn target_to(target: StopTarget) -> v1::StopTarget {
    match target {
        StopTarget::Member(member) => v1::StopTarget { member, node: None },
        StopTarget::Node(name) => v1::StopTarget { member: 0, node: Some(name.0) },
    }
}

pub(super) fn target_from(target: v1::StopTarget) -> StopTarget {
    match target.node {
        Some(name) => StopTarget::Node(NodeName(name)),
        None => StopTarget::Member(target.member),
    }
}
