//! Group commit over the wire. A call costs more than the commit of one row, so votes and commits of many sessions travel
//! together, and their node syncs its log once for them. Who finds a call free goes at once and alone; who comes while all
//! are under way goes with the others that do, when one of them has ended.

use super::costs::pay;
use super::multiplex::{Failed, Multiplexer, REQUEST_BYTES_MAX};
use super::process::NodeClient;
use super::v1::call::Request;
use super::v1::call_reply::Answer;
use super::{convert, error, v1};
use parking_lot::Mutex;
use prost::Message;
use proto::{Error, MESSAGE_BYTES_MAX, Reaction, Result, Round, SqlState};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// One is on its way while the node syncs its log for the other.
const CALLS_MAX: usize = 2;
const ROUNDS_MAX: usize = 1024;
/// Rounds are sent together up to this size. A single one may be as large as a message.
const ROUNDS_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 4;

#[derive(Clone)]
pub(super) struct GroupCommit {
    client: NodeClient,
    small_calls: Arc<Multiplexer>,
    queue: Arc<Mutex<Queue>>,
}

#[derive(Default)]
struct Queue {
    /// Under way.
    calls: usize,
    waiting: VecDeque<Waiting>,
}

struct Waiting {
    round: v1::Round,
    answer: oneshot::Sender<Result<bool>>,
}

impl GroupCommit {
    pub(super) fn new(client: NodeClient, small_calls: Arc<Multiplexer>) -> GroupCommit {
        GroupCommit { client, small_calls, queue: Arc::default() }
    }

    /// # Errors
    /// As of `NodeTransactions::step_all`.
    pub(super) async fn step(&self, round: Round) -> Result<bool> {
        let round = super::client::checked(convert::round_to(round))?;
        let entered = self.queue.lock().enter(round);
        match entered {
            Entered::Waits(answered) => answered.await.unwrap_or_else(|_| Err(given_up())),
            Entered::Goes(round) => {
                let _call = Call(self);
                self.send(vec![round]).await.pop().unwrap_or_else(|| Err(given_up()))
            }
        }
    }

    /// An answer for each.
    async fn send(&self, rounds: Vec<v1::Round>) -> Vec<Result<bool>> {
        let reactions = rounds.iter().map(on_break).collect::<Vec<_>>();
        match self.call(v1::StepAllRequest { rounds }).await {
            Err(failed) => reactions.into_iter().map(|reaction| Err(failed.clone().into_error(reaction))).collect(),
            Ok(reply) => {
                let answer = |outcome: v1::RoundOutcome| match outcome.failure {
                    Some(failure) => Err(error::from_failure(failure)),
                    None => Ok(outcome.done),
                };
                let mut answers = reply.outcomes.into_iter().map(answer).collect::<Vec<_>>();
                answers.resize(reactions.len(), Err(given_up()));
                answers
            }
        }
    }

    async fn call(&self, request: v1::StepAllRequest) -> Result<v1::StepAllReply, Failed> {
        if request.encoded_len() > REQUEST_BYTES_MAX {
            let reply = self.client.clone().step_all(request).await.map_err(Failed::Broken)?.into_inner();
            pay(reply.cost);
            return Ok(reply);
        }
        match self.small_calls.call(Request::StepAll(request)).await? {
            Some(Answer::Stepped(reply)) => Ok(reply),
            _ => Err(Failed::Refused(given_up())),
        }
    }

    async fn send_waiting(self, mut batch: Vec<Waiting>) {
        while !batch.is_empty() {
            let (rounds, askers): (Vec<_>, Vec<_>) = batch.into_iter().map(|one| (one.round, one.answer)).unzip();
            let answers = self.send(rounds).await;
            // Who does not wait any more finds out otherwise.
            askers.into_iter().zip(answers).for_each(|(asker, answer)| drop(asker.send(answer)));
            batch = self.queue.lock().next_batch();
        }
    }
}

enum Entered {
    Goes(v1::Round),
    Waits(oneshot::Receiver<Result<bool>>),
}

impl Queue {
    fn enter(&mut self, round: v1::Round) -> Entered {
        if self.calls < CALLS_MAX {
            self.calls += 1;
            return Entered::Goes(round);
        }
        let (answer, answered) = oneshot::channel();
        self.waiting.push_back(Waiting { round, answer });
        Entered::Waits(answered)
    }

    /// Takes the rounds for a call that has just become free. If none is waiting, that call ends.
    fn next_batch(&mut self) -> Vec<Waiting> {
        let mut bytes = 0;
        let mut fits = |one: &Waiting| {
            bytes += one.round.encoded_len();
            bytes <= ROUNDS_BYTES_MAX
        };
        let count = self.waiting.iter().take(ROUNDS_MAX).take_while(|one| fits(one)).count();
        let count = count.max(1).min(self.waiting.len());
        if count == 0 {
            self.calls -= 1;
        }
        self.waiting.drain(..count).collect()
    }
}

/// A call of one; when it ends, however it does, those who wait go on.
struct Call<'a>(&'a GroupCommit);

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let batch = self.0.queue.lock().next_batch();
        if !batch.is_empty()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(self.0.clone().send_waiting(batch));
        }
    }
}

/// What no answer means to the transaction.
fn on_break(round: &v1::Round) -> Reaction {
    if round.commit.is_some() { Reaction::Resolve } else { Reaction::Abort }
}

fn given_up() -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, "connection to data node was lost").reaction(Reaction::Resolve)
}
