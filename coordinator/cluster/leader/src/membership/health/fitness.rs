//! Whether a coordinator should leave the lead to another. There is no I/O and no clock here.
//!
//! Leadership does not flap, for three reasons. A leader resigns only for a member that does not share its trouble. A member
//! that has resigned neither does so again nor offers itself for a while. And nobody takes the lead back when it has recovered.

use crate::membership::group_health::Handicap;
use crate::sequencer::RECOVERED_AFTER;
use proto::health::{DiskHealth, MemberHealth};
use std::time::Duration;

/// Between two resignations of one member.
const RESIGNATION_INTERVAL: Duration = Duration::from_secs(30);
/// For so long another member must reach the nodes that the leader does not. That outlasts a report from before they failed.
const CUT_OFF_AFTER: Duration = Duration::from_secs(1);

/// What a member knows at one moment.
pub(super) struct Observation {
    pub(super) now: Duration,
    pub(super) leads: bool,
    pub(super) disk: DiskHealth,
    /// Its latest attempt to reach a majority of the data nodes has failed.
    pub(super) is_cut_off: bool,
    /// It leads, and no majority of the data nodes is up.
    pub(super) has_lost_nodes: bool,
    /// The recent reports of the other members.
    pub(super) others: Vec<MemberHealth>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Assessment {
    /// Why others would lead better.
    pub(super) handicap: Option<Handicap>,
    pub(super) resigns: bool,
    pub(super) may_lead: bool,
    /// The disks of a majority are slow, so an election would not help.
    pub(super) is_group_slow: bool,
}

pub(super) struct Fitness {
    majority: usize,
    disk_timeout: Duration,
    handicap: Option<Handicap>,
    outdone_since: Option<Duration>,
    resigned: Option<Duration>,
}

impl Fitness {
    pub(super) fn new(voters_count: usize, disk_timeout: Duration) -> Fitness {
        Fitness { majority: voters_count / 2 + 1, disk_timeout, handicap: None, outdone_since: None, resigned: None }
    }

    pub(super) fn follow_voters(&mut self, voters_count: usize) {
        self.majority = voters_count / 2 + 1;
    }

    pub(super) fn assess(&mut self, seen: &Observation) -> Assessment {
        let (now, timeout) = (seen.now, self.disk_timeout);
        let is_outdone = seen.is_cut_off && seen.others.iter().any(|other| other.may_lead && other.reaches_nodes);
        self.outdone_since = is_outdone.then_some(self.outdone_since.unwrap_or(now));
        let is_cut_off = match self.handicap {
            Some(Handicap::CutOff) if !seen.leads => seen.is_cut_off,
            _ => seen.has_lost_nodes && self.outdone_since.is_some_and(|since| now >= since + CUT_OFF_AFTER),
        };
        // A member whose disk hangs cannot vote, so the others must be a majority by themselves.
        let prompt = seen.others.iter().filter(|other| !other.is_stopping && other.disk.is_prompt_for(timeout));
        let is_recovering =
            !seen.leads && self.handicap == Some(Handicap::Disk) && seen.disk.was_slow_within(RECOVERED_AFTER);
        let is_sick = (seen.disk.lag >= timeout || is_recovering) && prompt.count() >= self.majority;
        self.handicap = if is_sick { Some(Handicap::Disk) } else { is_cut_off.then_some(Handicap::CutOff) };

        let has_rested = self.resigned.is_none_or(|then| now >= then + RESIGNATION_INTERVAL);
        let resigns =
            seen.leads && self.handicap.is_some() && has_rested && seen.others.iter().any(|other| other.may_lead);
        if resigns {
            self.resigned = Some(now);
        }
        let disks = seen.others.iter().map(|other| &other.disk).chain([&seen.disk]);
        Assessment {
            handicap: self.handicap,
            resigns,
            may_lead: self.handicap.is_none() && has_rested && seen.disk.failure().is_none(),
            is_group_slow: disks.filter(|disk| disk.was_slow_within(timeout)).count() >= self.majority,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(1500);

    fn lagging() -> DiskHealth {
        DiskHealth { lag: TIMEOUT, since_slow: Some(Duration::ZERO), ..DiskHealth::default() }
    }

    fn well() -> MemberHealth {
        MemberHealth { may_lead: true, ..MemberHealth::default() }
    }

    /// The seconds of a minute in which a member of three resigns, if it is elected again each time.
    fn resignations(disk: DiskHealth, is_cut_off: bool, others: impl Fn(u64) -> Vec<MemberHealth>) -> Vec<u64> {
        let mut fitness = Fitness::new(3, TIMEOUT);
        let resigns = |second: &u64| {
            let (now, disk, others) = (Duration::from_secs(*second), disk.clone(), others(*second));
            fitness
                .assess(&Observation { now, leads: true, disk, is_cut_off, has_lost_nodes: is_cut_off, others })
                .resigns
        };
        (0..60).filter(resigns).collect()
    }

    #[test]
    fn a_leader_with_a_sick_disk_resigns_only_for_a_majority_that_is_well() {
        assert_eq!(resignations(lagging(), false, |_| vec![well(), well()]), [0, 30]);
        let slow = MemberHealth { disk: lagging(), ..well() };
        let unwilling = MemberHealth::default();
        for others in [vec![], vec![well()], vec![well(), slow.clone()], vec![slow; 2], vec![unwilling; 2]] {
            assert!(resignations(lagging(), false, |_| others.clone()).is_empty(), "{others:?}");
        }
        let busy = DiskHealth { lag: Duration::ZERO, ..lagging() };
        assert!(resignations(busy, false, |_| vec![well(), well()]).is_empty());
    }

    #[test]
    fn a_leader_without_its_nodes_resigns_only_for_a_member_that_keeps_reaching_them() {
        let other = |reaches_nodes: bool| vec![MemberHealth { reaches_nodes, ..well() }];
        assert_eq!(resignations(DiskHealth::default(), true, |_| other(true)), [1, 31]);
        assert!(resignations(DiskHealth::default(), true, |second| other(second == 0)).is_empty());
        assert!(resignations(DiskHealth::default(), false, |_| other(true)).is_empty());
    }
}
