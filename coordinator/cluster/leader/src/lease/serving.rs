//! The leader's end of a lease. One task starts the gateway's calls in their order, and answers them as they finish.

use crate::lease::messages::{ToGateway, ToLeader, append, take};
use crate::lease::silence::{JOINING_SILENCE_MAX, SILENCE_MAX, receive, with_heartbeats};
use crate::sequencer::Lease;
use cluster::leader::{Answer, Leader, Notice, Request};
use cluster::runtime::task;
use futures::future::{AbortHandle, BoxFuture, abortable};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use proto::failpoint::Bug;
use proto::frames::{FramePipe, FrameReceiver, FrameSender};
use proto::metrics::METRICS;
use proto::{Error, Result, SqlState};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Far more than the sessions of a server, each of which waits for a few calls at most.
const CALLS_MAX: usize = 1 << 20;

/// Serves until the lease or its stream ends, and gives the reason. A dropped future ends the lease too.
pub(crate) async fn serve(lease: Arc<Lease>, pipe: FramePipe) -> Error {
    let (answers, ready) = mpsc::channel(CALLS_MAX);
    let calls = Calls {
        lease: Arc::clone(&lease),
        answers,
        running: FuturesUnordered::new(),
        handles: BTreeMap::new(),
        failed: BTreeSet::new(),
    };
    if Bug::EndedLeaseCommits.is_on() {
        let (Err(error), _) = tokio::join!(calls.read(pipe.receiver), write(&lease, ready, pipe.sender));
        return error;
    }
    let Err(error) = tokio::select! {
        biased;
        () = lease.ended() => Err(Error::new(SqlState::ADMIN_SHUTDOWN, "the leader has ended the lease")),
        ended = calls.read(pipe.receiver) => ended,
        ended = write(&lease, ready, pipe.sender) => ended,
    };
    error
}

struct Calls {
    lease: Arc<Lease>,
    answers: mpsc::Sender<ToGateway>,
    running: FuturesUnordered<BoxFuture<'static, Finished>>,
    handles: BTreeMap<u64, AbortHandle>,
    /// Calls that have an undo, and did not succeed. The gateway cancels each of them.
    failed: BTreeSet<u64>,
}

struct Finished {
    id: u64,
    has_undo: bool,
    /// `None` if it was cancelled.
    answer: Option<Result<Answer>>,
}

impl Calls {
    async fn read(mut self, mut receiver: FrameReceiver) -> Result<Infallible> {
        let mut silence_max = JOINING_SILENCE_MAX;
        loop {
            let mut receiving = pin!(receive(&mut receiver, silence_max));
            let frame = loop {
                tokio::select! {
                    biased;
                    Some(finished) = self.running.next() => self.finish(finished)?,
                    frame = &mut receiving => break frame?,
                }
            };
            self.take_frame(&frame).await?;
            silence_max = SILENCE_MAX;
        }
    }

    async fn take_frame(&mut self, mut frame: &[u8]) -> Result<()> {
        METRICS.lease_bytes.add(frame.len() as u64);
        let (mut is_periodic, mut has_calls) = (frame.is_empty(), false);
        while !frame.is_empty() {
            let message = take::<ToLeader>(&mut frame)?;
            is_periodic |= matches!(message, ToLeader::Notice(Notice::Report(_)));
            has_calls |= matches!(message, ToLeader::Call { .. });
            match message {
                ToLeader::Sync => self.answer(ToGateway::Synced)?,
                ToLeader::Call { id, request } => self.start(id, request)?,
                ToLeader::Notice(notice) => self.lease.notify(notice),
                ToLeader::Cancel { id, undo } => self.cancel(id, undo).await?,
            }
        }
        let counter = if is_periodic && !has_calls { &METRICS.lease_heartbeats } else { &METRICS.lease_frames };
        counter.add(1);
        Ok(())
    }

    fn start(&mut self, id: u64, request: Request) -> Result<()> {
        if self.running.len() + self.failed.len() >= CALLS_MAX {
            return Err(too_many_calls());
        }
        let has_undo = request.undo().is_some();
        let mut call = self.lease.call(request);
        // The first poll gives the request its place, so the scheduler must not put it off.
        if let Some(answer) = tokio::task::unconstrained(&mut call).now_or_never() {
            return self.finish(Finished { id, has_undo, answer: Some(answer) });
        }
        let (call, handle) = abortable(call);
        self.handles.insert(id, handle);
        // A `watch` wakes its waiters in random order, so a simulation schedules each call by itself.
        self.running.push(Box::pin(task(call.map(move |answer| Finished { id, has_undo, answer: answer.ok() }))));
        Ok(())
    }

    /// On return the call holds nothing and waits in no queue.
    async fn cancel(&mut self, id: u64, undo: Option<Notice>) -> Result<()> {
        if let Some(handle) = self.handles.get(&id) {
            handle.abort();
        }
        while self.handles.contains_key(&id) {
            let finished = self.running.next().await.expect("each handle has a running call");
            self.finish(finished)?;
        }
        if !self.failed.remove(&id)
            && let Some(undo) = undo
        {
            self.lease.notify(undo);
        }
        Ok(())
    }

    fn finish(&mut self, Finished { id, has_undo, answer }: Finished) -> Result<()> {
        self.handles.remove(&id);
        if has_undo && !matches!(answer, Some(Ok(_))) {
            self.failed.insert(id);
        }
        answer.map_or(Ok(()), |answer| self.answer(ToGateway::Answer { id, answer: Box::new(answer) }))
    }

    fn answer(&self, message: ToGateway) -> Result<()> {
        self.answers.try_send(message).map_err(|_| too_many_calls())
    }
}

impl Drop for Calls {
    fn drop(&mut self) {
        self.lease.end();
    }
}

async fn write(
    lease: &Arc<Lease>,
    mut ready: mpsc::Receiver<ToGateway>,
    mut sender: FrameSender,
) -> Result<Infallible> {
    let mut answers = Vec::<ToGateway>::new();
    loop {
        let taking = async {
            ready.recv_many(&mut answers, CALLS_MAX).await;
            if Bug::GrantWithoutUpdate.is_on()
                && matches!(&answers[..], [ToGateway::Answer { answer, .. }] if matches!(**answer, Ok(Answer::Done)))
            {
                return Ok(Default::default());
            }
            lease.update().await
        };
        let update = with_heartbeats(&mut sender, taking).await??;
        let mut frame = append(Vec::with_capacity(64), &update)?;
        for answer in answers.drain(..) {
            frame = append(frame, &answer)?;
        }
        METRICS.lease_bytes.add(frame.len() as u64);
        sender.send(frame.into()).await?;
    }
}

fn too_many_calls() -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "a gateway has too many calls under way")
}
