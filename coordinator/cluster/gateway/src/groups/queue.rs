//! The members that wait for their group, and how one of them takes it and answers the others.

use super::pace::{Pace, Reach};
use cluster::errors::cut_short;
use cluster::runtime::sleep;
use parking_lot::Mutex;
use proto::failpoint::Bug;
use proto::{Clock, Result, SqlState};
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

/// With more queues than this, those without a ticket are forgotten.
const IDLE_QUEUES_MAX: usize = 256;

/// Writes with the same key may share a group. Each hands over a `W`, and is answered with an `A`.
pub struct Queues<K, W, A>(Mutex<HashMap<K, SharedQueue<W, A>>>);

type SharedQueue<W, A> = Arc<Mutex<Queue<W, A>>>;

struct Queue<W, A> {
    pace: Pace,
    waiting: Vec<Member<W, A>>,
    /// That of the group which those members will be.
    fate: Arc<Fate>,
}

struct Member<W, A> {
    ticket: u64,
    work: W,
    bytes: usize,
    answer: oneshot::Sender<Result<Option<A>>>,
}

/// Settles the race between a member that withdraws and the carrier that commits.
#[derive(Default)]
struct Fate {
    commits: OnceLock<bool>,
    spoiled: CancellationToken,
}

/// A write that is under way, alone or in a group.
pub struct Ticket<W, A> {
    queue: SharedQueue<W, A>,
    clock: Arc<dyn Clock>,
    reach: Reach,
    number: u64,
    has_company: bool,
    /// `None` once it has joined, because its time then says nothing about that of a commit.
    alone_since: Option<Duration>,
    /// The group whose answer it waits for.
    joined: Option<Arc<Fate>>,
}

/// A group that has left. Dropping it before its commit sends all members off alone.
pub struct Group<W, A> {
    /// In the order in which the members have come.
    pub works: Vec<W>,
    answers: Vec<oneshot::Sender<Result<Option<A>>>>,
    fate: Arc<Fate>,
    /// That of the carrier.
    withdrawn: CancellationToken,
    queue: SharedQueue<W, A>,
    clock: Arc<dyn Clock>,
    left_at: Duration,
}

impl<K, W, A> Default for Queues<K, W, A> {
    fn default() -> Self {
        Queues(Mutex::default())
    }
}

impl<K: Hash + Eq, W, A> Queues<K, W, A> {
    pub fn enter(&self, key: K, reach: Reach, clock: &Arc<dyn Clock>) -> Ticket<W, A> {
        let queue = {
            let mut all = self.0.lock();
            if all.len() >= IDLE_QUEUES_MAX && all.len() == all.capacity() {
                all.retain(|_, queue| Arc::strong_count(queue) > 1);
            }
            let empty = || Queue { pace: Pace::default(), waiting: Vec::new(), fate: Arc::default() };
            Arc::clone(all.entry(key).or_insert_with(|| Arc::new(Mutex::new(empty()))))
        };
        let now = clock.elapsed();
        let (number, has_company) = queue.lock().pace.enter(reach, now);
        Ticket { queue, clock: Arc::clone(clock), reach, number, has_company, alone_since: Some(now), joined: None }
    }
}

impl Fate {
    /// Returns whether the group will never commit.
    fn spoil(&self) -> bool {
        let is_spoiled = !*self.commits.get_or_init(|| false);
        if is_spoiled {
            self.spoiled.cancel();
        }
        is_spoiled
    }
}

impl<W, A> Ticket<W, A> {
    /// Whether enough writes were under way at its start. Otherwise it is to go alone, at once.
    pub fn has_company(&self) -> bool {
        self.has_company
    }

    /// Waits until the write is committed with others, and calls `carry` if that falls to this member. `None`: the write has had no
    /// effect, and is to go alone unless it was `withdrawn`.
    ///
    /// # Errors
    /// `08007`: the outcome is unknown.
    pub async fn join<F: Future<Output = ()>>(
        &mut self,
        work: W,
        bytes: usize,
        withdrawn: &CancellationToken,
        carry: impl FnOnce(Group<W, A>) -> F,
    ) -> Result<Option<A>> {
        let (sender, mut answer) = oneshot::channel();
        let (fate, wait) = self.enqueue(Member { ticket: self.number, work, bytes, answer: sender });
        let own_turn = async {
            if let Some(wait) = wait {
                sleep(wait).await;
            }
            match self.take_group(&fate, wait.is_some(), withdrawn) {
                Some(group) => group,
                None => std::future::pending().await,
            }
        };
        let (mut answered, mut own_group) = (None, None);
        tokio::select! {
            biased;
            given = &mut answer => answered = Some(given),
            () = withdrawn.cancelled() => {}
            group = own_turn => own_group = Some(group),
        }
        match own_group {
            Some(group) if group.works.len() >= self.reach.members_min => carry(group).await,
            None if answered.is_none() && self.withdraw() => return Ok(None),
            too_small => drop(too_small),
        }
        let answered = match answered {
            Some(answered) => answered,
            None => answer.await,
        };
        self.joined = None;
        answered.unwrap_or_else(|_| if fate.spoil() { Ok(None) } else { Err(cut_short()) })
    }

    /// Also returns how long the member waits for others, unless its group is complete.
    fn enqueue(&mut self, member: Member<W, A>) -> (Arc<Fate>, Option<Duration>) {
        let mut queue = self.queue.lock();
        queue.waiting.push(member);
        let bytes = queue.waiting.iter().map(|member| member.bytes).sum();
        let is_complete = queue.pace.is_complete(self.reach, queue.waiting.len(), bytes);
        (self.alone_since, self.joined) = (None, Some(Arc::clone(&queue.fate)));
        (Arc::clone(&queue.fate), (!is_complete).then(|| queue.pace.patience(self.reach)))
    }

    /// `None` if another member has taken it.
    fn take_group(&self, fate: &Arc<Fate>, is_overdue: bool, withdrawn: &CancellationToken) -> Option<Group<W, A>> {
        let mut queue = self.queue.lock();
        Arc::ptr_eq(&queue.fate, fate).then_some(())?;
        if is_overdue {
            queue.pace.stop_expecting();
        }
        let (works, answers) = queue.waiting.drain(..).map(|member| (member.work, member.answer)).unzip();
        Some(Group {
            works,
            answers,
            fate: std::mem::take(&mut queue.fate),
            withdrawn: withdrawn.clone(),
            queue: Arc::clone(&self.queue),
            clock: Arc::clone(&self.clock),
            left_at: self.clock.elapsed(),
        })
    }

    /// Returns whether the write is certain to have no effect.
    fn withdraw(&mut self) -> bool {
        let Some(fate) = self.joined.take() else { return true };
        let mut queue = self.queue.lock();
        if Arc::ptr_eq(&queue.fate, &fate) {
            queue.waiting.retain(|member| member.ticket != self.number);
            return true;
        }
        Bug::WithdrawnMemberCommits.is_on() || fate.spoil()
    }
}

impl<W, A> Drop for Ticket<W, A> {
    fn drop(&mut self) {
        self.withdraw();
        let (now, mut queue) = (self.clock.elapsed(), self.queue.lock());
        queue.pace.leave(self.number, now);
        if let Some(since) = self.alone_since {
            queue.pace.note_time(now.saturating_sub(since));
        }
    }
}

impl<W, A> Group<W, A> {
    /// Writes the members' rows. `None` if that fails or a member withdraws, and the caller then rolls back. Otherwise nobody can
    /// withdraw any more, and the caller commits and calls [`Group::answer`].
    pub async fn stage<T>(&self, staging: impl Future<Output = Result<T>>) -> Option<T> {
        let staged = tokio::select! {
            biased;
            () = self.fate.spoiled.cancelled() => return None,
            () = self.withdrawn.cancelled() => return None,
            staged = staging => staged,
        };
        let staged = staged.inspect_err(|_| self.note_failure()).ok()?;
        self.fate.commits.get_or_init(|| true).then_some(staged)
    }

    /// Tells all members how the commit has ended. It has an answer for each of them.
    pub fn answer(mut self, committed: Result<Vec<A>>) {
        let members = std::mem::take(&mut self.answers);
        let answers: Vec<_> = match committed {
            Ok(answers) => {
                assert_eq!(answers.len(), members.len(), "each member gets its own answer");
                self.queue.lock().pace.note_success(self.clock.elapsed().saturating_sub(self.left_at));
                answers.into_iter().map(|answer| Ok(Some(answer))).collect()
            }
            Err(error) if error.code == SqlState::TRANSACTION_RESOLUTION_UNKNOWN => {
                members.iter().map(|_| Err(error.clone())).collect()
            }
            Err(_) => {
                self.note_failure();
                members.iter().map(|_| Ok(None)).collect()
            }
        };
        for (member, answer) in members.into_iter().zip(answers) {
            // A member whose connection has ended needs no answer.
            let _ = member.send(answer);
        }
    }

    fn note_failure(&self) {
        proto::mark!("retry: the members of a group run alone");
        self.queue.lock().pace.note_failure(self.clock.elapsed());
    }
}
