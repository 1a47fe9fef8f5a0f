//! Each coordinator's watch over itself and its group. Members read each other's [`MemberHealth`] four times a second, outside
//! the replicated log, whose thread may be waiting for a disk.

use super::fitness::{Fitness, Observation};
use super::readiness::backlogs;
use crate::membership::Coordinator;
use crate::membership::group_health::Handicap;
use crate::sequencer::{ANSWER_TIMEOUT, RECOVERED_AFTER};
use catalog::NodeDef;
use cluster::Link;
use cluster::clocks::Verdict;
use cluster::runtime::{sleep, timeout};
use consensus::ELECTION_TICKS;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use proto::health::{DiskHealth, MemberHealth};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const ASSESS_INTERVAL: Duration = Duration::from_millis(100);
const REACH_INTERVAL: Duration = Duration::from_millis(250);
/// An older report says nothing about its member any more.
const REPORT_AGE_MAX: Duration = Duration::from_secs(1);

impl Coordinator {
    /// Keeps this member's health up to date until `stop`, and gives up the lead when another member would do better. `disk`
    /// tells the worst disk of the process, and must not block.
    pub async fn watch_health(self: Arc<Self>, disk: impl Fn() -> DiskHealth + Send + Sync, stop: CancellationToken) {
        // An operator who allows a silent leader more time allows it a slow disk too.
        let disk_timeout = self.options.timeouts.disk.max(self.options.raft_tick * ELECTION_TICKS);
        let mut fitness = Fitness::new(self.driver.voters().len(), disk_timeout);
        let assessing = async {
            while !stop.is_cancelled() {
                self.assess(&mut fitness, disk());
                sleep(ASSESS_INTERVAL).await;
            }
        };
        let reaching = async {
            while !stop.is_cancelled() {
                let reaches = if self.should_try_nodes() { Some(self.reaches_most_nodes().await) } else { None };
                self.health.state.lock().reaches_nodes = reaches;
                sleep(REACH_INTERVAL).await;
            }
        };
        stop.run_until_cancelled(futures::future::join(assessing, reaching)).await;
        let mut state = self.health.state.lock();
        state.own.is_stopping = true;
        state.own.may_lead = false;
    }

    /// Where to send clients and questions. A log that waits for its disk misses elections, so a member with a slow disk
    /// believes another that says it leads, if a majority agrees.
    pub fn reported_leader(&self) -> Option<u64> {
        if !self.health.own().disk.was_slow_within(RECOVERED_AFTER) {
            return self.leader();
        }
        let (reports, voters) = (self.recent_reports(), self.driver.voters());
        let followers_count = |member: u64| reports.values().filter(|report| report.leader == Some(member)).count();
        let claims = |member: u64| reports.get(&member).is_some_and(|report| report.leader == Some(member));
        voters
            .iter()
            .copied()
            .find(|member| claims(*member) && 2 * followers_count(*member) > voters.len())
            .or(self.leader())
    }

    /// Whether it has lost most data nodes while it led, and still cannot reach them.
    pub fn is_cut_off(&self) -> bool {
        self.health.state.lock().handicap == Some(Handicap::CutOff)
    }

    /// The other members that have not answered within the last second.
    pub(super) fn missing_members(&self) -> Vec<u64> {
        let (heard, me, votes) = (self.recent_reports(), self.driver.member(), self.votes());
        let answers = |member: u64| if votes { heard.contains_key(&member) } else { self.roster().is_up(member) };
        self.voters().into_iter().filter(|member| *member != me && !answers(*member)).collect()
    }

    pub(super) fn recent_reports(&self) -> BTreeMap<u64, MemberHealth> {
        let mut reports = self.health.reports_since(self.clock.elapsed().saturating_sub(REPORT_AGE_MAX));
        let voters = self.driver.voters();
        reports.retain(|member, _| voters.contains(member));
        reports
    }

    fn assess(&self, fitness: &mut Fitness, disk: DiskHealth) {
        self.update_roster();
        fitness.follow_voters(self.driver.voters().len());
        self.note_disks(&disk);
        let (sequencer, leader) = (self.health.sequencer(), self.leader());
        let reaches_nodes = self.health.state.lock().reaches_nodes;
        let lacks =
            |counts: fn(&Link) -> bool| sequencer.as_ref().is_some_and(|sequencer| sequencer.lacks_majority(counts));
        let seen = Observation {
            now: self.clock.elapsed(),
            leads: sequencer.is_some(),
            disk,
            is_cut_off: reaches_nodes == Some(false),
            has_lost_nodes: lacks(|link| link.is_up() || !link.was_tried()),
            others: self.recent_reports().into_values().collect(),
        };
        let assessment = fitness.assess(&seen);
        let own = MemberHealth {
            disk: seen.disk,
            leader,
            is_stopping: false,
            may_lead: assessment.may_lead && leader.is_some() && self.clocks.verdict() != Verdict::Wrong,
            lacks_nodes: lacks(|link| link.disk_report().is_some()),
            reaches_nodes: reaches_nodes == Some(true),
            backlogs: sequencer.as_deref().map(backlogs).unwrap_or_default(),
        };
        {
            let mut state = self.health.state.lock();
            let is_stopping = state.own.is_stopping;
            state.own = MemberHealth { is_stopping, may_lead: own.may_lead && !is_stopping, ..own };
            state.handicap = assessment.handicap;
        }
        let is_leader_missing = leader.is_some_and(|leader| self.missing_members().contains(&leader));
        self.driver.be_patient(assessment.is_group_slow && !is_leader_missing);
        self.update_candidacy();
        if let Some(handicap) = assessment.handicap.filter(|_| assessment.resigns) {
            let (reason, hint) = match handicap {
                Handicap::Disk => ("its disk is hung or very slow", "Check the disk of this machine."),
                Handicap::CutOff => (
                    "it reaches no majority of the data nodes, and another member does",
                    "Check the network and the firewall between this machine and the --node-addr of the others.",
                ),
            };
            proto::mark!("recovery: an unfit leader steps down");
            tracing::warn!(hint, "this coordinator gives up the lead, because {reason}");
            self.resign(reason);
        }
    }

    fn note_disks(&self, own: &DiskHealth) {
        let (reports, me) = (self.recent_reports(), self.driver.member());
        for member in self.driver.voters() {
            let disk = if member == me { Some(own) } else { reports.get(&member).map(|report| &report.disk) };
            self.roster().note_disk(member, disk.and_then(|disk| self.problem_of_disk(disk)));
        }
    }

    /// Why the log cannot count on a member's disk.
    pub(crate) fn problem_of_disk(&self, disk: &DiskHealth) -> Option<String> {
        if disk.lag >= self.options.timeouts.disk { Some(disk.describe_lag()) } else { disk.failure() }
    }

    fn should_try_nodes(&self) -> bool {
        let others = self.recent_reports();
        let state = self.health.state.lock();
        let is_in_doubt = state.own.lacks_nodes || state.handicap == Some(Handicap::CutOff);
        others.values().any(|other| is_in_doubt || other.lacks_nodes)
    }

    /// Tries new connections, as a new leader would.
    async fn reaches_most_nodes(&self) -> bool {
        let catalog = self.driver.look(|machine| Arc::clone(&machine.catalog));
        let mut calls = FuturesUnordered::new();
        for node in catalog.nodes() {
            if node.available {
                calls.push(self.reaches(node));
            }
        }
        let (count, mut reached) = (calls.len(), 0);
        while let Some(has_answered) = calls.next().await {
            reached += usize::from(has_answered);
            if 2 * reached > count {
                return true;
            }
        }
        false
    }

    async fn reaches(&self, def: &NodeDef) -> bool {
        let Ok(node) = self.connector.connect(&def.name, &def.address()) else { return false };
        matches!(timeout(ANSWER_TIMEOUT, node.disk_health()).await, Ok(Ok(_)))
    }
}
