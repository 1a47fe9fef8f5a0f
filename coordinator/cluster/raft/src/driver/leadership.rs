//! A member's right to propose, while it leads in one term.

use super::Shared;
use crate::configuration::MemberChange;
use crate::core::PROPOSAL_BYTES_MAX;
use crate::step::Proposal;
use bytes::Bytes;
use proto::{Clock, Error, Reaction, Result, SqlState};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Proposals that wait or are being written; more are refused.
const UNDECIDED_BYTES_MAX: usize = 32 << 20;
/// Proposals nobody waits for before they are written all the same.
const UNHURRIED_MAX: usize = 1000;

/// A member that keeps up lacks at most a few of the committed entries.
const LAG_ENTRIES_MAX: u64 = 32;

/// A handle; clones are the same leadership.
#[derive(Clone)]
pub struct Leadership {
    pub(super) term: u64,
    pub(super) shared: Arc<Shared>,
    pub(super) progress: Arc<watch::Sender<Progress>>,
    /// The index of the last entry that each member has on its disk.
    pub(super) stored: watch::Sender<BTreeMap<u64, u64>>,
    pub(super) clock: Arc<dyn Clock>,
}

/// A leadership as those see it who may end it.
pub(super) struct LeadershipEnd {
    pub(super) term: u64,
    pub(super) progress: Arc<watch::Sender<Progress>>,
}

#[derive(Default, Clone)]
pub(super) struct Progress {
    /// All proposals up to this one are committed and applied.
    pub(super) committed: u64,
    /// None of them is in a later entry.
    pub(super) committed_index: u64,
    /// On the leader's clock: until then nobody else leads. See `assurance`.
    pub(super) assured_until: Duration,
    /// The leadership is over: nothing more will be known here.
    pub(super) end: Option<Error>,
}

impl fmt::Debug for Leadership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Leadership({})", self.term)
    }
}

impl Leadership {
    /// No other leadership of the group has it, and later ones have higher ones.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// Gives an entry its place in the order, and a number to wait for. Not yet durable. Without `hurried` it is
    /// written together with the next one that is.
    ///
    /// # Errors
    /// Nothing was proposed: 53100 while the disk is full, 53000 when too much waits for it, or what ended the leadership.
    pub fn propose(&self, entry: Vec<u8>, hurried: bool) -> Result<u64> {
        self.enqueue(entry, hurried, false)
    }

    /// As a hurried `propose`, for an entry that frees space. A full disk does not refuse it: it uses the reserve, or waits.
    ///
    /// # Errors
    /// The others of `propose`.
    pub fn propose_from_reserve(&self, entry: Vec<u8>) -> Result<u64> {
        self.enqueue(entry, true, true)
    }

    fn enqueue(&self, entry: Vec<u8>, hurried: bool, may_use_reserve: bool) -> Result<u64> {
        if let Some(end) = &self.progress.borrow().end {
            return Err(end.clone());
        }
        let mut waiting = self.shared.waiting.lock();
        let refuse = |code, text: &str| Err(Error::new(code, text).reaction(Reaction::Abort));
        if waiting.leadership.as_ref().is_none_or(|leadership| leadership.term != self.term) {
            return Err(leadership_lost());
        }
        if waiting.disk_full && !may_use_reserve {
            return refuse(SqlState::DISK_FULL, "the disk of the coordinator's log is full");
        }
        if waiting.undecided_bytes > 0 && waiting.undecided_bytes + entry.len() > UNDECIDED_BYTES_MAX {
            return refuse(SqlState::INSUFFICIENT_RESOURCES, "too many commits wait for the coordinator's log");
        }
        if entry.len() > PROPOSAL_BYTES_MAX {
            let text = format!("a log record of {} bytes is longer than allowed", entry.len());
            return refuse(SqlState::PROGRAM_LIMIT_EXCEEDED, &text);
        }
        waiting.last_id += 1;
        let id = waiting.last_id;
        waiting.undecided_bytes += entry.len();
        waiting.proposals.push(Proposal { id, data: Bytes::from(entry) });
        if hurried || waiting.proposals.len() >= UNHURRIED_MAX {
            waiting.hurried = true;
            self.shared.arrived.notify_one();
        }
        Ok(id)
    }

    /// Waits until the proposal is committed, with all before it.
    ///
    /// # Errors
    /// What ended the leadership: whether the proposal is committed, or will be, is not known here.
    pub async fn committed(&self, proposal: u64) -> Result<()> {
        let mut progress = self.progress.subscribe();
        let reached = |progress: &Progress| progress.committed >= proposal || progress.end.is_some();
        let reached = progress.wait_for(reached).await.expect("the sender lives in self");
        match &reached.end {
            Some(end) if reached.committed < proposal => Err(end.clone()),
            _ => Ok(()),
        }
    }

    /// All proposals up to this one are committed.
    pub fn last_committed(&self) -> u64 {
        self.progress.borrow().committed
    }

    /// Waits until these members have on their disks all that is committed by now. That may never happen. `None`: one of them is so
    /// far behind that it is probably down.
    pub fn stored_by(&self, members: Vec<u64>) -> Option<impl Future<Output = ()> + use<>> {
        let (index, stored) = (self.progress.borrow().committed_index, self.stored.clone());
        let have = move |stored: &BTreeMap<u64, u64>, index: u64| {
            members.iter().all(|member| stored.get(member).is_some_and(|last| *last >= index))
        };
        let are_near = have(&stored.borrow(), index.saturating_sub(LAG_ENTRIES_MAX));
        are_near.then_some(async move {
            let mut changes = stored.subscribe();
            changes.wait_for(|stored| have(stored, index)).await.map(drop).expect("the sender lives in this future");
        })
    }

    /// Waits until it is certain that no other member leads, as it is most of the time: whatever was acknowledged by
    /// anybody until this was called is in this leadership's state.
    ///
    /// # Errors
    /// What ended the leadership. It ends soon if that cannot be had.
    pub async fn confirm(&self) -> Result<()> {
        let is_assured = |progress: &Progress| progress.end.is_some() || self.clock.elapsed() < progress.assured_until;
        let known = |progress: &Progress| progress.end.clone().map_or(Ok(()), Err);
        {
            let progress = self.progress.borrow();
            if is_assured(&progress) {
                return known(&progress);
            }
        }
        let mut progress = self.progress.subscribe();
        let progress = progress.wait_for(is_assured).await.expect("the sender lives in self");
        known(&progress)
    }

    /// Gives the leadership up, so that another begins: one that has lost track of what it did.
    pub fn resign(&self, reason: &Error) {
        self.hand_over(reason, Vec::new());
    }

    /// As `resign`, but one of the `successors` is elected without waiting for an election timeout.
    pub fn hand_over(&self, reason: &Error, successors: Vec<u64>) {
        let mut waiting = self.shared.waiting.lock();
        if waiting.leadership.as_ref().is_some_and(|leadership| leadership.term == self.term) {
            waiting.step_down(reason);
            waiting.successors = successors;
            // There is nobody else: the member ends, to be started again.
            let is_alone = waiting.configuration.members().count() == 1;
            waiting.stopped |= is_alone;
            self.shared.arrived.notify_one();
        }
    }

    /// Asks for the change, which may be ignored. `Driver::configuration` shows when it has been made.
    pub fn configure(&self, change: MemberChange) {
        let mut waiting = self.shared.waiting.lock();
        if waiting.leadership.as_ref().is_some_and(|leadership| leadership.term == self.term) {
            waiting.change = Some(change);
            self.shared.arrived.notify_one();
        }
    }

    /// Waits until the leadership is over, and says why.
    pub async fn ended(&self) -> Error {
        let mut progress = self.progress.subscribe();
        let ended = progress.wait_for(|progress| progress.end.is_some()).await.expect("the sender lives in self");
        ended.end.clone().expect("that is what was waited for")
    }

    pub fn is_over(&self) -> bool {
        self.progress.borrow().end.is_some()
    }

    /// Has proposals without hurry written too.
    pub fn hurry(&self) {
        self.shared.waiting.lock().hurried = true;
        self.shared.arrived.notify_one();
    }
}

pub(super) fn leadership_lost() -> Error {
    Error::new(SqlState::ADMIN_SHUTDOWN, "this coordinator does not lead any more").reaction(Reaction::Abort)
}
