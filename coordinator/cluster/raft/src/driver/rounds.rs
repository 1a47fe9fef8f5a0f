//! The thread's work: what has come in, one round of the core after the other, what they say of proposals and leaderships.

use super::assurance::{self, Heard};
use super::joined::joined;
use super::leadership::{Leadership, LeadershipEnd, Progress, leadership_lost};
use super::{Handover, Outbox, PATIENCE, Shared, Standing, StateMachine, shutting_down};
use crate::core::Core;
use crate::disk::{Disk, Durable};
use crate::step::{After, Apply, Decided, Input, Persist, Role};
use bytes::Bytes;
use parking_lot::RwLock;
use proto::{Clock, Error, Result, SqlState};
use protobuf::Message as _;
use raft::prelude::{Message, MessageType};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use wal::Reserve;

/// How often a write that a full disk refused is tried again.
const FULL_DISK_INTERVAL: Duration = Duration::from_millis(100);
/// Ticks that are made up for after a pause: enough that a leader nobody answered in the meantime steps down.
const TICKS_MAX: usize = 25;
/// Nobody can replace a sole voter, so its assurance need not end while its disk is slow.
const SOLE_ASSURANCE_END: Duration = Duration::from_secs(u64::MAX / 2);

pub(super) struct Rounds<M> {
    core: Core,
    disk: Disk,
    machine: Arc<RwLock<M>>,
    /// Index and term of the last entry the machine has.
    applied: (u64, u64),
    pub(super) log_bytes_max: u64,
    shared: Arc<Shared>,
    standing: watch::Sender<Standing<M>>,
    /// Ours, if we lead and may propose.
    leadership: Option<Leadership>,
    /// Its proposals that are not committed yet: number and bytes.
    undecided: VecDeque<(u64, usize)>,
    /// In our leadership.
    heard: Heard,
    pub(super) outbox: Option<Arc<dyn Outbox>>,
    ticks: Ticks,
    /// A member that is alone refuses most proposals until it is whole. In a group, another member takes over when it is used up.
    pub(super) reserve: Option<Reserve>,
}

/// When the next tick is due.
pub(super) struct Ticks {
    clock: Arc<dyn Clock>,
    interval: Duration,
    last: Duration,
    /// Since the last one that `stretch` let through.
    skipped: u32,
}

impl Ticks {
    pub(super) fn new(clock: Arc<dyn Clock>, interval: Duration) -> Ticks {
        let last = clock.elapsed();
        Ticks { clock, interval, last, skipped: 0 }
    }

    fn until_next(&self) -> Duration {
        (self.last + self.interval).saturating_sub(self.clock.elapsed())
    }

    /// How many of the due ticks count for a patient member. The time that it has spent in a write does not.
    fn stretch(&mut self, due: usize) -> usize {
        self.skipped = (self.skipped + u32::from(due > 0)) % PATIENCE;
        usize::from(due > 0 && self.skipped == 0)
    }

    /// How many are due.
    fn take(&mut self) -> usize {
        let now = self.clock.elapsed();
        let due = now.saturating_sub(self.last).as_nanos() / self.interval.as_nanos().max(1);
        match usize::try_from(due) {
            Ok(due) if due <= TICKS_MAX => {
                self.last += self.interval * due as u32;
                due
            }
            _ => {
                self.last = now;
                TICKS_MAX
            }
        }
    }
}

impl<M: StateMachine> Rounds<M> {
    pub(super) fn new(
        core: Core,
        disk: Disk,
        applied: u64,
        ticks: Ticks,
        (machine, shared, standing): (Arc<RwLock<M>>, Arc<Shared>, watch::Sender<Standing<M>>),
    ) -> Rounds<M> {
        Rounds {
            core,
            disk,
            machine,
            applied: (applied, 0),
            log_bytes_max: u64::MAX,
            shared,
            standing,
            leadership: None,
            undecided: VecDeque::new(),
            heard: Heard::default(),
            outbox: None,
            ticks,
            reserve: None,
        }
    }

    /// Whether the group has no other member.
    pub(super) fn is_alone(&self) -> bool {
        self.core.is_sole_voter() && self.core.entries().configuration.learners.is_empty()
    }

    /// Applies what is committed, which may change the voters. A sole voter need not wait for an election timeout.
    pub(super) fn begin(&mut self) -> Result<()> {
        self.run(Vec::new())?;
        if self.core.is_sole_voter() { self.run(vec![Input::Campaign]) } else { Ok(()) }
    }

    /// `None`: a leader that is alone needs no ticks.
    fn until_tick(&self) -> Option<Duration> {
        (!self.is_alone() || self.leadership.is_none()).then(|| self.ticks.until_next())
    }

    pub(super) fn run_all(mut self) {
        while self.run_next() {}
    }

    /// Waits for work and does it. `false`: the member has ended.
    fn run_next(&mut self) -> bool {
        let end = match self.next().map(|inputs| self.run(inputs)) {
            Some(Ok(())) => return true,
            Some(Err(error)) => {
                tracing::error!(%error, "the coordinator's log has stopped");
                error
            }
            None => shutting_down(),
        };
        self.end(end);
        false
    }

    /// Waits for something to do. `None`: nothing will come any more.
    fn next(&mut self) -> Option<Vec<Input>> {
        let mut waiting = self.shared.waiting.lock();
        while !waiting.has_work() {
            if waiting.disk_full && self.reserve.as_mut().is_some_and(Reserve::restore) {
                proto::mark!("recovery: the log of raft has room again");
                tracing::info!("there is room again on the disk of the coordinator's log");
                waiting.disk_full = false;
            }
            match self.until_tick() {
                None if waiting.disk_full => drop(self.shared.arrived.wait_for(&mut waiting, FULL_DISK_INTERVAL)),
                None => self.shared.arrived.wait(&mut waiting),
                Some(Duration::ZERO) => break,
                Some(left) => drop(self.shared.arrived.wait_for(&mut waiting, left)),
            }
        }
        let alone = self.is_alone();
        if waiting.stopped && (waiting.proposals.is_empty() || !alone) {
            return None;
        }
        waiting.hurried = false;
        waiting.message_bytes = 0;
        let messages = std::mem::take(&mut waiting.messages);
        let proposals = std::mem::take(&mut waiting.proposals);
        let step_down =
            waiting.step_down.take().map(|term| Input::HandOver(term, std::mem::take(&mut waiting.successors)));
        let change = waiting.change.take().map(Input::Configure);
        let stand_back = waiting.stand_back.take().map(Input::StandBack);
        let reports = std::mem::take(&mut waiting.reports).into_iter().map(|(member, log)| Input::Report(member, log));
        let is_patient = waiting.is_patient;
        drop(waiting);
        let proposals = if M::JOINS_ENTRIES { joined(proposals) } else { proposals };
        self.undecided.extend(proposals.iter().map(|proposal| (proposal.id, proposal.data.len())));
        let mut ticks = self.ticks.take();
        // A patient leader keeps its pace, for the heartbeats. The watchdog ends its leadership if nobody answers.
        self.core.check_quorum_as_leader(!is_patient);
        if is_patient && !matches!(self.core.role(), Role::Leader { .. }) {
            ticks = self.ticks.stretch(ticks);
        }
        if messages.iter().any(assurance::is_leaders) && !matches!(self.core.role(), Role::Leader { .. }) {
            // They were due before the leader's word is heard, and must not count as silence behind it: see `assurance`.
            ticks = 0;
        }
        self.renew(&messages);
        // Messages first: an answer that waited while we slept is an answer.
        let messages = messages.into_iter().map(Input::Message);
        let ticks = std::iter::repeat_n(Input::Tick, ticks);
        let proposals = proposals.into_iter().map(Input::Propose);
        Some(
            step_down
                .into_iter()
                .chain(stand_back)
                .chain(reports)
                .chain(messages)
                .chain(ticks)
                .chain(proposals)
                .chain(change)
                .collect(),
        )
    }

    /// The leadership's assurance, by the answers to heartbeats.
    fn renew(&mut self, messages: &[Message]) {
        let Some(leadership) = &self.leadership else { return };
        let voters = self.core.entries().voters();
        let is_answer = |message: &&Message| {
            message.get_msg_type() == MessageType::MsgHeartbeatResponse
                && message.term == leadership.term
                && voters.contains(&message.from)
        };
        messages.iter().filter(is_answer).for_each(|answer| self.heard.note(answer, self.ticks.interval));
        let Some(end) = self.heard.assurance_end(voters.len()) else { return };
        leadership.progress.send_if_modified(|progress| {
            let longer = end > progress.assured_until;
            progress.assured_until = end.max(progress.assured_until);
            longer
        });
    }

    /// All rounds that the inputs need, then a snapshot if it is time.
    pub(super) fn run(&mut self, inputs: Vec<Input>) -> Result<()> {
        let mut inputs = Some(inputs);
        while inputs.is_some() || self.core.has_work() {
            let step = self.core.step(inputs.take().unwrap_or_default());
            self.send(step.send)?;
            let durable = self.write(&step.persist)?;
            let After { send, apply, decided, role } = self.core.persisted(durable);
            self.follow_configuration();
            self.publish();
            self.send(send)?;
            apply.into_iter().try_for_each(|apply| self.apply(apply))?;
            self.follow_format()?;
            self.answer(&decided);
            if role.is_some() {
                self.follow();
            }
            if let Some((_, refusal)) = step.refused.first().filter(|_| self.leadership.is_some()) {
                return Err(Error::internal(format!("a proposal of the leader was refused: {refusal:?}")));
            }
            self.crown();
        }
        let news = self.applied.0 > self.core.entries().snapshot_index();
        let is_due = self.disk.bytes() > self.log_bytes_max || self.core.entries().needs_snapshot();
        if news && is_due { self.take_snapshot() } else { Ok(()) }
    }

    fn follow_configuration(&mut self) {
        let configuration = &self.core.entries().configuration;
        {
            let mut waiting = self.shared.waiting.lock();
            if waiting.configuration == *configuration {
                return;
            }
            waiting.configuration = configuration.clone();
        }
        self.heard.keep_only(&configuration.voters);
        if let Some(leadership) = &self.leadership {
            tracing::info!(voters = ?configuration.voters, learners = ?configuration.learners, "the group has changed");
            // A former sole voter may keep one ordinary assurance, because the second voter cannot be elected without it.
            let longest = self.ticks.clock.elapsed() + self.ticks.interval * assurance::ASSURANCE_TICKS;
            let is_sole_voter = self.core.is_sole_voter();
            leadership.progress.send_modify(|progress| {
                progress.assured_until =
                    if is_sole_voter { SOLE_ASSURANCE_END } else { progress.assured_until.min(longest) };
            });
        }
    }

    /// Lets other threads see how far the log has come, and which members contradict it.
    fn publish(&self) {
        if let Some(leadership) =
            self.leadership.as_ref().filter(|it| self.core.role() == Role::Leader { term: it.term })
        {
            leadership.stored.send_replace(self.core.stored().collect());
        }
        let mut divergence = self.core.divergence();
        let mut waiting = self.shared.waiting.lock();
        // A verdict does not hold for a report that has arrived since.
        divergence.retain(|member, _| !waiting.reports.contains_key(member));
        waiting.divergence = divergence;
        waiting.log = self.core.entries().log_state();
    }

    fn send(&self, messages: Vec<Message>) -> Result<()> {
        for mut message in messages {
            assurance::stamp(&mut message, self.ticks.clock.elapsed(), self.ticks.interval);
            let bytes = message.write_to_bytes();
            let bytes = bytes.map_err(|e| Error::internal(format!("a message cannot be written: {e}")))?;
            let outbox = self.outbox.as_ref().expect("who is alone has nobody to send to");
            outbox.send(message.to, Bytes::from(bytes));
        }
        Ok(())
    }

    fn write(&mut self, persist: &Persist) -> Result<Durable> {
        loop {
            match self.disk.write(persist) {
                Ok(durable) => {
                    let has_reserve = self.reserve.as_mut().is_none_or(Reserve::restore);
                    self.shared.waiting.lock().disk_full = !has_reserve && self.is_alone();
                    return Ok(durable);
                }
                Err(error) if error.is_disk_full() => {
                    self.shared.waiting.lock().disk_full = true;
                    if self.reserve.as_mut().is_some_and(Reserve::give_up) {
                        tracing::error!(%error, "the coordinator's log is using its reserve, and commits may be refused until there is room");
                        continue;
                    }
                    tracing::error!(%error, "a commit waits for room on the disk of the coordinator's log");
                    self.wait_for_room()?;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// # Errors
    /// Everybody leaves: nobody waits for the disk any more.
    fn wait_for_room(&self) -> Result<()> {
        let mut waiting = self.shared.waiting.lock();
        if !waiting.stopped {
            self.shared.arrived.wait_for(&mut waiting, FULL_DISK_INTERVAL);
        }
        match waiting.stopped {
            true => Err(Error::new(SqlState::DISK_FULL, "the disk of the coordinator's log is full")),
            false => Ok(()),
        }
    }

    fn apply(&mut self, apply: Apply) -> Result<()> {
        let corrupted = |what: String| Error::new(SqlState::DATA_CORRUPTED, what);
        match apply {
            Apply::Restore { index, state } => {
                let restored = M::decode(&state);
                let unreadable = |reason| corrupted(format!("the snapshot at entry {index} cannot be read: {reason}"));
                *self.machine.write() = restored.map_err(unreadable)?;
                self.applied = (index, 0);
            }
            Apply::Entry { index, term, data } => {
                self.applied = (index, term);
                // A new leader's entry has no data.
                let outcome = if data.is_empty() { Ok(()) } else { self.machine.write().apply(&data) };
                outcome.map_err(|reason| {
                    corrupted(format!("entry {index} of the coordinator's log cannot be applied: {reason}"))
                })?;
            }
        }
        Ok(())
    }

    /// On a full disk it is tried again after the next round.
    fn follow_format(&mut self) -> Result<()> {
        let format = self.machine.read().format();
        match self.disk.raise_format(format) {
            Err(error) if !error.is_disk_full() => Err(error.into()),
            _ => Ok(()),
        }
    }

    fn answer(&mut self, decided: &[(u64, Decided)]) {
        // What is unknown is answered with the end of the leadership.
        let committed = decided.iter().filter(|(_, decided)| matches!(decided, Decided::Committed { .. }));
        let Some(last) = committed.map(|(id, _)| *id).max() else { return };
        let Some(leadership) = &self.leadership else { return };
        let decided = self.undecided.iter().take_while(|(id, _)| *id <= last).count();
        let bytes = self.undecided.drain(..decided).map(|(_, bytes)| bytes).sum::<usize>();
        let mut waiting = self.shared.waiting.lock();
        // Nothing is counted any more when the leadership was ended by others.
        waiting.undecided_bytes = waiting.undecided_bytes.saturating_sub(bytes);
        drop(waiting);
        leadership
            .progress
            .send_modify(|progress| (progress.committed, progress.committed_index) = (last, self.applied.0));
    }

    /// The core's role has changed: a leadership that was is over.
    fn follow(&mut self) {
        let leader = match self.core.role() {
            Role::Leader { term } if self.leadership.as_ref().is_some_and(|leadership| leadership.term == term) => {
                return;
            }
            Role::Follower { leader, .. } => leader,
            Role::Leader { .. } | Role::Candidate { .. } => None,
        };
        self.end_leadership(&leadership_lost());
        self.standing.send_replace(Standing::Following { leader });
    }

    /// Begins a leadership when the machine has all that is before it.
    fn crown(&mut self) {
        let Role::Leader { term } = self.core.role() else { return };
        if self.leadership.is_some() || self.applied.1 != term {
            return;
        }
        let clock = Arc::clone(&self.ticks.clock);
        // Not assured yet: it begins with the first answer.
        let assured_until = if self.core.is_sole_voter() { SOLE_ASSURANCE_END } else { clock.elapsed() };
        let progress = Arc::new(watch::Sender::new(Progress { assured_until, ..Progress::default() }));
        self.heard = Heard::default();
        let machine = Handover::new(self.machine.read().clone());
        let leadership = Leadership {
            term,
            shared: Arc::clone(&self.shared),
            progress: Arc::clone(&progress),
            stored: Default::default(),
            clock,
        };
        self.leadership = Some(leadership.clone());
        let mut waiting = self.shared.waiting.lock();
        waiting.leadership = Some(LeadershipEnd { term, progress });
        // Under the lock, so that who ends it speaks later.
        self.standing.send_replace(Standing::Leading { leadership, machine });
    }

    /// Commits wait meanwhile: a shortcut that costs some milliseconds per `log_bytes_max`.
    fn take_snapshot(&mut self) -> Result<()> {
        let state = Bytes::from(self.machine.read().encode()?);
        let index = self.applied.0;
        match self.disk.compact(self.core.entries(), index, state.clone()) {
            Ok(()) => {
                self.core.compact(index, state);
                Ok(())
            }
            Err(error) if error.is_disk_full() => {
                tracing::error!(%error, "could not shorten the coordinator's log");
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }
}

impl<M> Rounds<M> {
    fn end_leadership(&mut self, end: &Error) {
        self.leadership = None;
        self.undecided.clear();
        self.shared.waiting.lock().end_leadership(end);
    }

    fn end(&mut self, error: Error) {
        self.end_leadership(&error);
        self.standing.send_replace(Standing::Ended(error));
        self.shared.waiting.lock().ended = true;
        self.shared.ended.notify_all();
    }
}

#[cfg(debug_assertions)]
impl<M: StateMachine> super::stepped::Steps for Rounds<M> {
    fn is_due(&self) -> bool {
        self.shared.waiting.lock().has_work() || self.until_tick() == Some(Duration::ZERO)
    }

    fn round(&mut self) -> bool {
        !self.is_due() || self.run_next()
    }

    fn watch(&self) {
        let Ticks { clock, interval, .. } = &self.ticks;
        assurance::end_lapsed(&mut self.shared.waiting.lock(), &self.standing, clock.as_ref(), *interval);
    }
}

/// Whoever waits when the thread panics must not wait for ever.
impl<M> Drop for Rounds<M> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.end(Error::internal("the thread of the coordinator's log ended"));
        }
    }
}
