//! The members of the group as one coordinator sees them, whether it leads or not.

use crate::clocks::Clocks;
use parking_lot::Mutex;
use proto::{Error, SqlState};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct MemberReport {
    pub member: u64,
    /// Where the other members reach it.
    pub address: Option<String>,
    pub zone: Option<String>,
    pub is_voter: bool,
    pub is_leaving: bool,
    /// That of a server.
    pub data_node: Option<String>,
    pub up: bool,
    /// Why there is no connection to it.
    pub error: Option<String>,
    /// Why the replicated log cannot count on its disk.
    pub disk_problem: Option<String>,
    pub version: Option<String>,
    pub wire_version: Option<u32>,
    /// By how much its clock is certainly ahead of this coordinator's, or behind it if negative.
    pub clock_offset_seconds: Option<f64>,
}

pub struct Roster {
    own: u64,
    clocks: Arc<Clocks>,
    members: Mutex<BTreeMap<u64, MemberReport>>,
    /// Those whose reports are kept up to date. Only the leader watches all.
    watched: Mutex<BTreeSet<u64>>,
}

impl Roster {
    pub fn new(own: u64, clocks: Arc<Clocks>) -> Roster {
        let roster = Roster { own, clocks, members: Mutex::default(), watched: Mutex::default() };
        roster.note_version(own, proto::version::build(), proto::version::protocol());
        roster.note_contact(own, None);
        roster
    }

    pub fn own_number(&self) -> u64 {
        self.own
    }

    pub fn members(&self) -> Vec<MemberReport> {
        let watched = self.watched.lock().clone();
        watched.into_iter().map(|member| self.report(member)).collect()
    }

    pub fn report(&self, member: u64) -> MemberReport {
        let report = self.members.lock().get(&member).cloned().unwrap_or_default();
        let compared = report.is_voter.then(|| self.clocks.certain_offset_us(member) as f64 / 1e6);
        MemberReport {
            member,
            clock_offset_seconds: compared.or(report.clock_offset_seconds).filter(|_| report.up),
            ..report
        }
    }

    pub fn is_up(&self, member: u64) -> bool {
        self.members.lock().get(&member).is_some_and(|report| report.up)
    }

    /// What a client is told while nobody leads. It has not logged in, so it learns no addresses.
    pub fn no_leader(&self) -> Error {
        let mut members = self.members();
        members.retain(|report| report.is_voter);
        let missing = members.iter().filter(|report| !report.up).map(|report| report.member.to_string());
        let (missing, majority) = (missing.collect::<Vec<_>>(), members.len() / 2 + 1);
        let reach = match &missing[..] {
            [] => "reaches all members".to_owned(),
            [only] => format!("cannot reach member {only}"),
            [others @ .., last] => format!("cannot reach members {} and {last}", others.join(", ")),
        };
        let hint = match members.len() - missing.len() < majority {
            true => {
                "Start the missing members, or repair the network between them. If they are gone for good, see `seriatim recover --help`."
            }
            false => {
                "An election takes a few seconds. If this lasts, see the members' logs for a failing disk or a wrong clock."
            }
        };
        let text = format!("this is coordinator {}, which {reach}: no coordinator leads at the moment", self.own);
        Error::new(SqlState::CANNOT_CONNECT_NOW, text)
            .detail(format!("A leader needs {majority} of the {} members.", members.len()))
            .hint(hint)
    }

    pub fn watch(&self, members: &[u64], voters: &[u64]) {
        members.iter().for_each(|member| self.change(*member, |report| report.is_voter = voters.contains(member)));
        *self.watched.lock() = members.iter().copied().collect();
    }

    pub fn note_address(&self, member: u64, address: Option<String>) {
        self.change(member, |report| report.address = address);
    }

    /// Of a server without a vote, which measures it itself.
    pub fn note_clock(&self, member: u64, offset_us: i64) {
        self.change(member, |report| report.clock_offset_seconds = Some(offset_us as f64 / 1e6));
    }

    pub fn note_version(&self, member: u64, version: &str, wire_version: u32) {
        self.change(member, |report| {
            (report.version, report.wire_version) = (Some(version.to_owned()), Some(wire_version))
        });
    }

    pub fn note_disk(&self, member: u64, problem: Option<String>) {
        self.change(member, |report| report.disk_problem = problem);
    }

    /// The member has answered, or the connection to it has ended with this error.
    pub fn note_contact(&self, member: u64, error: Option<&Error>) {
        self.change(member, |report| {
            report.up = error.is_none();
            report.error = error.map(|error| error.message.clone());
        });
    }

    fn change(&self, member: u64, change: impl FnOnce(&mut MemberReport)) {
        change(self.members.lock().entry(member).or_default());
    }
}
