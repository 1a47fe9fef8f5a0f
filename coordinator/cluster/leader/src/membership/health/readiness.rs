//! The two questions of a rolling restart: does this process do its part, and may that one be stopped?
//!
//! The answers are given without a password, so they name members and data nodes, and never a table.

use crate::membership::Coordinator;
use crate::membership::group_health::Handicap;
use crate::sequencer::Sequencer;
use catalog::node_of_member;
use cluster::clocks::Verdict;
use cluster::errors::refused;
use cluster::runtime::sleep;
use proto::health::{Backlog, MemberHealth, StopTarget};
use proto::{NodeName, Result, boxed};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long the leader waits for new reports of the members before it takes them for missing.
const REPORTS_TIMEOUT: Duration = Duration::from_secs(1);
const REPORTS_POLL_INTERVAL: Duration = Duration::from_millis(25);

/// By the numbers of the servers whose data nodes are in use.
pub(super) fn backlogs(sequencer: &Sequencer) -> BTreeMap<u64, Backlog> {
    let catalog = sequencer.catalog();
    let backlog = |node: NodeName| match sequencer.node_up(&node) {
        true => Some(sequencer.backlog(&node)),
        false => catalog.node(&node).is_ok_and(|node| !node.available).then(Backlog::default),
    };
    let with_data = catalog.servers().all().filter(|server| !server.nodes.is_empty());
    with_data.filter_map(|server| Some((server.number, backlog(node_of_member(server.number))?))).collect()
}

impl Coordinator {
    /// Answers from memory.
    ///
    /// # Errors
    /// Why this process cannot do its part.
    pub fn check_ready(&self) -> Result<(), String> {
        let (me, leader, missing) = (self.driver.member(), self.leader(), self.missing_members());
        let clock = self.clocks.verdict();
        let mut state = self.health.state.lock();
        if state.own.is_stopping {
            return Err("it is stopping".to_owned());
        }
        if let Some(failure) = state.own.disk.failure() {
            return Err(failure);
        }
        if clock == Verdict::Wrong {
            return Err("its clock is more than a minute off those of the other members".to_owned());
        }
        // A disk that is no slower than the others does not count, or a load balancer would be left without servers.
        match state.handicap {
            Some(Handicap::Disk) => return Err("the disk is much slower than those of the other members".to_owned()),
            Some(Handicap::CutOff) => return Err("it reaches no majority of the data nodes".to_owned()),
            None => {}
        }
        let Some(leader) = leader else {
            let missing = missing.iter().map(|member| format!("; member {member} does not answer"));
            return Err(format!("no coordinator leads{}", missing.collect::<String>()));
        };
        if !self.has_data() {
            return Ok(());
        }
        let report = if leader == me { Some(&state.own) } else { state.reports.get(&leader).map(|(_, report)| report) };
        let Some(backlog) = report.and_then(|report| report.backlogs.get(&me)) else {
            return Err(format!("the leader, member {leader}, does not use this server's data node"));
        };
        // After the loss of a server, all others may have replicas that wait. Those that were ready stay so.
        let count = backlog.behind + if state.was_ready { 0 } else { backlog.waiting };
        if count > 0 {
            return Err(format!("replicas are catching up ({count} left)"));
        }
        state.was_ready = true;
        Ok(())
    }

    /// Whether the cluster would keep its majority and all its chunks without the target. Only the leader knows. It asks all
    /// members and nodes again, so one that was stopped just before the call does not count. Takes up to two seconds.
    ///
    /// # Errors
    /// 55000 with the reason why not; 42704 for an unknown node.
    #[boxed]
    pub async fn check_stop(&self, target: StopTarget) -> Result<()> {
        let sequencer = self.health.sequencer().ok_or_else(|| refused("no leader is serving at the moment"))?;
        let catalog = sequencer.catalog();
        let (member, nodes) = match target {
            StopTarget::Member(member) => {
                (Some(member), catalog.servers().get(member).map(|server| server.nodes.clone()).unwrap_or_default())
            }
            StopTarget::Node(node) => {
                catalog.node(&node)?;
                (catalog.servers().of_node(&node).map(|server| server.number), vec![node])
            }
        };
        if let Some(member) = member.filter(|member| self.driver.voters().contains(member)) {
            self.check_majority_without(member).await?;
        }
        for node in nodes {
            sequencer.check_disks().await;
            sequencer.check_safe_to_stop(&node)?;
        }
        sequencer.check()
    }

    async fn check_majority_without(&self, leaving: u64) -> Result<()> {
        let (asked, me, voters) = (self.clock.elapsed(), self.driver.member(), self.driver.voters());
        if voters.len() == 1 {
            return Err(refused("it is the only coordinator"));
        }
        loop {
            let mut reports = self.health.reports_since(asked);
            reports.insert(me, self.health.own());
            let mut problems = Vec::new();
            for member in voters.iter().filter(|member| **member != leaving) {
                problems
                    .extend(self.problem_of(reports.get(member)).map(|problem| format!("member {member}: {problem}")));
            }
            if 2 * (problems.len() + 1) < voters.len() {
                return Ok(());
            }
            if self.clock.elapsed() >= asked + REPORTS_TIMEOUT {
                return Err(refused(format!("no majority would be left ({})", problems.join("; "))));
            }
            sleep(REPORTS_POLL_INTERVAL).await;
        }
    }

    /// Why the log cannot count on a member.
    fn problem_of(&self, report: Option<&MemberHealth>) -> Option<String> {
        match report {
            None => Some("it does not answer".to_owned()),
            Some(report) if report.is_stopping => Some("it is stopping".to_owned()),
            Some(report) => self.problem_of_disk(&report.disk).or_else(|| {
                (report.leader != Some(self.driver.member())).then(|| "it does not follow the leader".to_owned())
            }),
        }
    }
}
