//! A leader's assurance: the time for which it may take itself for the only leader. Papers call it a leader lease. A
//! watchdog ends the leadership when it has not been renewed for too long.
//!
//! A heartbeat carries the leader's clock, and its answer brings it back. Who answered votes for nobody else until an
//! election timeout later; when a majority did, nobody else leads for so long. Time counts from when the heartbeat was
//! sent, on the leader's clock, however long the answer took. It is what catalogs may be read on (`Leadership::confirm`);
//! rows need none of it, because nodes refuse who was replaced. Election timeouts may differ, so an answer also says for how
//! long its member keeps that promise, and the shorter time counts.
//!
//! The watchdog has a thread of its own: that of the rounds may sit in a write which does not end, on a disk that is full
//! or does not answer, while the others, who hear nothing, elect another.
//!
//! Not covered: who restarts has forgotten whom it heard, and may vote at once; a clock that stands still while a machine
//! is suspended.

use super::{PATIENCE, Shared, Standing, Waiting, leadership};
use crate::core::ELECTION_TICKS;
use bytes::Bytes;
use proto::Clock;
use raft::prelude::{Message, MessageType};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;

/// Less than an election timeout: a member's first tick may come at once, and its clock may be the faster one.
pub(super) const ASSURANCE_TICKS: u32 = ELECTION_TICKS - 2;
/// Behind the end of an assurance, until the leadership ends: by then the others have elected another, if they can.
const SILENCE_TICKS: u32 = 2 * ELECTION_TICKS - ASSURANCE_TICKS;

/// Until when each member votes for nobody else, on the leader's clock.
#[derive(Default)]
pub(super) struct Heard(BTreeMap<u64, Duration>);

impl Heard {
    /// Of an answer in this term.
    pub(super) fn note(&mut self, answer: &Message, tick: Duration) {
        let sent = <[u8; 8]>::try_from(&answer.context[..]).map(u64::from_le_bytes).map(Duration::from_nanos);
        let Ok(sent) = sent else { return };
        let own = tick * ASSURANCE_TICKS;
        // The previous release names no time.
        let promised = if answer.reject_hint == 0 { own } else { own.min(Duration::from_nanos(answer.reject_hint)) };
        let until = self.0.entry(answer.from).or_default();
        *until = (sent + promised).max(*until);
    }

    pub(super) fn keep_only(&mut self, voters: &[u64]) {
        self.0.retain(|member, _| voters.contains(member));
    }

    /// Until when nobody else leads.
    pub(super) fn assurance_end(&self, voters: usize) -> Option<Duration> {
        let mut ends = self.0.values().copied().collect::<Vec<_>>();
        ends.sort_unstable();
        // So many others are a majority with us.
        let others = voters / 2;
        ends.len().checked_sub(others).and_then(|at| ends.get(at)).copied()
    }
}

/// Has a heartbeat say when it was sent, and its answer for how long an assurance may count on it.
pub(super) fn stamp(message: &mut Message, now: Duration, tick: Duration) {
    match message.get_msg_type() {
        MessageType::MsgHeartbeat => {
            let now_ns = u64::try_from(now.as_nanos()).expect("a process does not run for centuries");
            message.context = Bytes::copy_from_slice(&now_ns.to_le_bytes());
        }
        // The algorithm does not use this field in such an answer.
        MessageType::MsgHeartbeatResponse => {
            message.reject_hint = u64::try_from((tick * ASSURANCE_TICKS).as_nanos()).unwrap_or(u64::MAX);
        }
        _ => {}
    }
}

/// Whether it is a leader's word, which ends a member's silence.
pub(super) fn is_leaders(message: &Message) -> bool {
    use MessageType::{MsgAppend, MsgHeartbeat, MsgSnapshot};
    matches!(message.get_msg_type(), MsgHeartbeat | MsgAppend | MsgSnapshot)
}

/// Ends leaderships whose assurance was not renewed for too long, until the member has ended.
pub(super) fn watch<M>(shared: &Shared, standing: &watch::Sender<Standing<M>>, clock: &dyn Clock, tick: Duration) {
    let mut waiting = shared.waiting.lock();
    while !waiting.ended {
        shared.ended.wait_for(&mut waiting, tick);
        if end_lapsed(&mut waiting, standing, clock, tick) {
            shared.arrived.notify_one();
        }
    }
}

/// Returns whether there was a leadership to end.
pub(super) fn end_lapsed<M>(
    waiting: &mut Waiting,
    standing: &watch::Sender<Standing<M>>,
    clock: &dyn Clock,
    tick: Duration,
) -> bool {
    let silence = tick * SILENCE_TICKS * if waiting.is_patient { PATIENCE } else { 1 };
    let lapsed =
        |leadership: &leadership::LeadershipEnd| clock.elapsed() > leadership.progress.borrow().assured_until + silence;
    let has_lapsed = waiting.leadership.as_ref().is_some_and(lapsed);
    if has_lapsed {
        proto::mark!("recovery: a leader that is not heard steps down");
        tracing::warn!("this coordinator led and was not heard for too long: its leadership ends");
        waiting.step_down(&leadership::leadership_lost());
        // Under the lock, so that it cannot hide a later leadership.
        standing.send_replace(Standing::Following { leader: None });
    }
    has_lapsed
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(100);

    #[test]
    fn an_assurance_counts_from_the_oldest_word_that_a_majority_has_answered() {
        let mut heard = Heard::default();
        let assurance = Duration::from_millis(800);
        assert_eq!(heard.assurance_end(3), None, "nobody has answered");
        let mut answer = |member, ms| {
            let mut message = Message { from: member, ..Message::default() };
            message.set_msg_type(MessageType::MsgHeartbeat);
            stamp(&mut message, Duration::from_millis(ms), TICK);
            heard.note(&message, TICK);
            (heard.assurance_end(3), heard.assurance_end(5))
        };
        assert_eq!(answer(2, 500), (Some(Duration::from_millis(500) + assurance), None));
        assert_eq!(answer(2, 300).0, Some(Duration::from_millis(500) + assurance), "an answer that came late");
        let (of_three, of_five) = answer(3, 700);
        assert_eq!(of_three, Some(Duration::from_millis(700) + assurance), "one of the others is enough");
        assert_eq!(of_five, Some(Duration::from_millis(500) + assurance), "two must have answered");
    }

    #[test]
    fn an_assurance_is_no_longer_than_the_election_timeout_of_either_member() {
        let sent = Duration::from_secs(7);
        for (leader_tick, follower_tick) in [(4 * TICK, TICK), (TICK, 4 * TICK)] {
            let (mut heard, mut message) = (Heard::default(), Message { from: 2, ..Message::default() });
            message.set_msg_type(MessageType::MsgHeartbeat);
            stamp(&mut message, sent, leader_tick);
            message.set_msg_type(MessageType::MsgHeartbeatResponse);
            stamp(&mut message, Duration::ZERO, follower_tick);
            heard.note(&message, leader_tick);
            assert_eq!(heard.assurance_end(3), Some(sent + Duration::from_millis(800)));
        }
    }
}
