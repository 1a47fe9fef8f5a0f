//! What a coordinator knows of its own health and of that of the other members.

use crate::sequencer::Sequencer;
use parking_lot::Mutex;
use proto::health::MemberHealth;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

#[derive(Default)]
pub(crate) struct GroupHealth {
    pub(crate) state: Mutex<State>,
}

impl GroupHealth {
    pub(crate) fn own(&self) -> MemberHealth {
        self.state.lock().own.clone()
    }

    pub(crate) fn note(&self, member: u64, asked: Duration, health: MemberHealth) {
        self.state.lock().reports.insert(member, (asked, health));
    }

    pub(crate) fn note_leadership(&self, sequencer: &Arc<Sequencer>) {
        self.state.lock().sequencer = Arc::downgrade(sequencer);
    }

    pub(crate) fn is_handicapped(&self) -> bool {
        let state = self.state.lock();
        state.handicap.is_some() || state.own.is_stopping
    }

    /// `None` unless this coordinator leads.
    pub(crate) fn sequencer(&self) -> Option<Arc<Sequencer>> {
        let sequencer = self.state.lock().sequencer.upgrade();
        sequencer.filter(|sequencer| sequencer.check().is_ok())
    }

    pub(crate) fn reports_since(&self, moment: Duration) -> BTreeMap<u64, MemberHealth> {
        let state = self.state.lock();
        let recent = state.reports.iter().filter(|(_, (asked, _))| *asked >= moment);
        recent.map(|(member, (_, health))| (*member, health.clone())).collect()
    }
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) own: MemberHealth,
    pub(crate) handicap: Option<Handicap>,
    /// The latest of each other member, with the time at which it was asked for.
    pub(crate) reports: BTreeMap<u64, (Duration, MemberHealth)>,
    /// Whether a majority of the data nodes has answered. `None` while there is no reason to try.
    pub(crate) reaches_nodes: Option<bool>,
    /// That of this coordinator's latest leadership.
    pub(crate) sequencer: Weak<Sequencer>,
    /// This process has been ready at some time.
    pub(crate) was_ready: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Handicap {
    Disk,
    CutOff,
}
