//! Small calls share one long-lived stream. A call of its own costs headers, tasks and system calls, together more than staging a
//! row or reading one; here it is a message, and those that are ready together leave in one write.
//!
//! Invariants
//! - A call means what it would by itself. Calls are not ordered; when the stream breaks, each fails as if its connection had.
//! - Calls and replies are small, so that none holds up the others.

use super::costs::{cost_to, pay};
use super::process::NodeClient;
use super::v1::{Call, CallReply, call, call_reply};
use super::{convert, error, server, v1};
use futures::future::{BoxFuture, join_all};
use futures::{FutureExt, Stream, StreamExt, stream};
use parking_lot::Mutex;
use proto::data_node::{Changed, DataNode, FragmentMessage, FragmentRequest};
use proto::{Clock, Error, Reaction, SubTxn, SystemClock, cost, in_place, ipc};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tonic::{Status, Streaming};

/// A larger request is a call of its own.
pub(super) const REQUEST_BYTES_MAX: usize = 64 << 10;
/// Under way on one stream; further ones wait at the caller.
const CALLS_MAX: usize = 1024;
/// A fragment that takes longer, or gives more, is given up, and its caller asks for a stream.
const FRAGMENT_TIME_MAX: Duration = Duration::from_millis(50);
const FRAGMENT_BYTES_MAX: usize = 256 << 10;

/// The caller's end. The stream is opened on first use, and anew after it broke.
pub(super) struct Multiplexer {
    client: NodeClient,
    /// It reads the replies for all callers. The first of them may be a query, whose threads are busy and of a low priority.
    runtime: Handle,
    stream: Mutex<Option<Arc<CallStream>>>,
}

struct CallStream {
    calls: mpsc::Sender<Call>,
    callers: Arc<Mutex<Callers>>,
    reader: JoinHandle<()>,
}

#[derive(Default)]
struct Callers {
    last_id: u64,
    waiting: HashMap<u64, oneshot::Sender<CallReply>>,
    /// Why no reply will come any more.
    broken: Option<Status>,
}

impl Multiplexer {
    pub(super) fn new(client: NodeClient) -> Multiplexer {
        Multiplexer { client, runtime: Handle::current(), stream: Mutex::new(None) }
    }

    /// `None` from a call that has nothing to say. When the future is dropped, the call may or may not happen.
    ///
    /// # Errors
    /// The call's own as they are; a status when the stream broke.
    pub(super) async fn call(&self, request: call::Request) -> Result<Option<call_reply::Answer>, Failed> {
        let stream = self.stream();
        let (reply, replied) = oneshot::channel();
        let waiting = {
            let mut callers = stream.callers.lock();
            if let Some(status) = &callers.broken {
                return Err(Failed::Broken(status.clone()));
            }
            callers.last_id += 1;
            let id = callers.last_id;
            callers.waiting.insert(id, reply);
            Waiting { callers: &stream.callers, id }
        };
        // A stream that takes no more calls is about to break.
        stream.calls.send(Call { id: waiting.id, request: Some(request) }).await.ok();
        let answer = replied.await.map(|reply| {
            pay(reply.cost);
            reply.answer
        });
        match answer {
            Ok(Some(call_reply::Answer::Failure(failure))) => Err(Failed::Refused(error::from_failure(failure))),
            Ok(answer) => Ok(answer),
            Err(_) => Err(Failed::Broken(stream.callers.lock().broken.clone().unwrap_or_else(ended))),
        }
    }

    fn stream(&self) -> Arc<CallStream> {
        let mut current = self.stream.lock();
        match current.as_ref().filter(|stream| stream.callers.lock().broken.is_none()) {
            Some(stream) => Arc::clone(stream),
            None => Arc::clone(current.insert(Arc::new(CallStream::open(self.client.clone(), &self.runtime)))),
        }
    }
}

#[derive(Clone)]
pub(super) enum Failed {
    Refused(Error),
    Broken(Status),
}

impl Failed {
    /// `on_break` says what a call without an answer means.
    pub(super) fn into_error(self, on_break: Reaction) -> Error {
        match self {
            Failed::Refused(error) => error,
            Failed::Broken(status) => error::from_status(status, on_break),
        }
    }
}

struct Waiting<'a> {
    callers: &'a Mutex<Callers>,
    id: u64,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.callers.lock().waiting.remove(&self.id);
    }
}

impl CallStream {
    fn open(mut client: NodeClient, runtime: &Handle) -> CallStream {
        let (calls, queued) = mpsc::channel(CALLS_MAX);
        let callers = Arc::<Mutex<Callers>>::default();
        let (outgoing, told) = (outgoing(queued, Arc::clone(&callers)), Arc::clone(&callers));
        let reader = runtime.spawn(async move {
            let status = match client.multiplex(outgoing).await {
                Ok(replies) => deliver(replies.into_inner(), &told).await,
                Err(status) => status,
            };
            let mut callers = told.lock();
            callers.broken = Some(status);
            callers.waiting.clear();
        });
        CallStream { calls, callers, reader }
    }
}

impl Drop for CallStream {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

/// The calls that somebody still waits for. On a busy stream, each first lets the ready tasks run, so that their calls leave with it.
fn outgoing(queued: mpsc::Receiver<Call>, callers: Arc<Mutex<Callers>>) -> impl Stream<Item = Call> + Send + 'static {
    let together = stream::unfold((queued, Arc::clone(&callers)), |(mut queued, callers)| async move {
        let mut calls = vec![queued.recv().await?];
        let is_alone = callers.lock().waiting.len() == 1;
        if !is_alone {
            tokio::task::yield_now().await;
        }
        calls.extend(std::iter::from_fn(|| queued.try_recv().ok()).take(CALLS_MAX));
        Some((calls, (queued, callers)))
    });
    together.flat_map(move |mut calls| {
        let callers = callers.lock();
        calls.retain(|call| callers.waiting.contains_key(&call.id));
        stream::iter(calls)
    })
}

/// Hands each reply to its caller until the stream breaks.
async fn deliver(mut replies: Streaming<CallReply>, callers: &Mutex<Callers>) -> Status {
    loop {
        match replies.message().await {
            Ok(Some(reply)) => {
                if let Some(caller) = callers.lock().waiting.remove(&reply.id) {
                    // Who does not wait any more finds out otherwise.
                    drop(caller.send(reply));
                }
            }
            Ok(None) => return ended(),
            Err(status) => return status,
        }
    }
}

fn ended() -> Status {
    Status::unavailable("the data node has ended the stream of calls")
}

/// The node's end: answers calls until there are no more, or the node is `stopping`.
pub(super) fn serve(
    node: Arc<dyn DataNode>,
    calls: Streaming<Call>,
    stopping: BoxFuture<'static, ()>,
) -> stream::BoxStream<'static, Result<CallReply, Status>> {
    // The caller of a stream that broke knows it.
    let calls = calls.scan((), |(), call| std::future::ready(call.ok())).take_until(stopping);
    let replies = calls.ready_chunks(CALLS_MAX).flat_map(move |calls| started(&node, calls));
    replies.buffer_unordered(CALLS_MAX).map(Ok).boxed()
}

/// Calls that may block their task get one apart. Stages that came together share it, because a second task
/// would wake another thread, which takes longer than a stage.
fn started(node: &Arc<dyn DataNode>, calls: Vec<Call>) -> impl Stream<Item = BoxFuture<'static, CallReply>> + use<> {
    let (mut replies, mut stages) = (Vec::with_capacity(calls.len()), Vec::new());
    let arrival = (calls.len() > 1).then(|| Arc::new(SystemClock::new()));
    for Call { id, request } in calls {
        let (stays, is_stage) = (
            matches!(request, Some(call::Request::Execute(_) | call::Request::StepAll(_))),
            matches!(request, Some(call::Request::Stage(_) | call::Request::Change(_))),
        );
        let mut reply = cost::measured(answer(Arc::clone(node), request, arrival.clone()).boxed())
            .map(move |(answer, cost)| CallReply { id, answer: answer.unwrap_or_else(failure), cost: cost_to(cost) })
            .boxed();
        if !stays {
            let (done, outcome) = oneshot::channel();
            let work = reply.map(|reply| drop(done.send(reply)));
            if is_stage {
                stages.push(work);
            } else {
                tokio::spawn(work);
            }
            let lost = move |_| CallReply { id, answer: failure(cut_short()), cost: None };
            reply = outcome.map(move |outcome| outcome.unwrap_or_else(lost)).boxed();
        }
        replies.push(reply);
    }
    if !stages.is_empty() {
        tokio::spawn(join_all(stages));
    }
    stream::iter(replies)
}

fn failure(error: Error) -> Option<call_reply::Answer> {
    Some(call_reply::Answer::Failure(error::to_failure(error)))
}

/// Whether the call has had its effect is not known.
fn cut_short() -> Error {
    Error::new(proto::SqlState::CONNECTION_FAILURE, "a call was cut short on its data node").reaction(Reaction::Resolve)
}

/// `arrival` counts from when the call came, if it came with others.
async fn answer(
    node: Arc<dyn DataNode>,
    request: Option<call::Request>,
    arrival: Option<Arc<SystemClock>>,
) -> proto::Result<Option<call_reply::Answer>> {
    match request.ok_or_else(|| Error::internal("a call without a request"))? {
        call::Request::Stage(request) => {
            let convert::Stage { txn, sub, continues, writes } = convert::stage_from(request)?;
            let predecessor = node.stage(txn, sub, continues, writes).await?.0;
            Ok(Some(call_reply::Answer::Staged(v1::StageReply { predecessor, cost: None })))
        }
        call::Request::Change(request) => {
            let convert::Stage { txn, sub, continues, mut writes } = convert::stage_from(request)?;
            let write = writes.pop().ok_or_else(|| Error::internal("a change without a write"))?;
            Ok(node.change(txn, sub, continues, write).await?.map(
                |Changed { writes, deleted, is_quick, predecessor }| {
                    let writes = writes.into_iter().map(convert::write_to).collect();
                    call_reply::Answer::Changed(v1::Changed { writes, deleted, is_quick, predecessor: predecessor.0 })
                },
            ))
        }
        call::Request::Identify(request) => {
            Ok(Some(call_reply::Answer::Identified(server::identify(node.as_ref(), request).await?)))
        }
        call::Request::Discard(request) => {
            let subs = SubTxn(request.from)..SubTxn(request.until);
            node.discard(convert::txn_from(request.txn)?, subs).await.map(|()| None)
        }
        call::Request::StepAll(request) => {
            Ok(Some(call_reply::Answer::Stepped(server::step_all(node.as_ref(), request).await?)))
        }
        call::Request::Execute(request) => {
            // A node may compute a brief fragment in this task. Once those that came with it have taken long, it is better
            // computed beside them.
            let is_brief = arrival.is_none_or(|arrival| arrival.elapsed() < in_place::TIME_MAX.get() / 2);
            let request = FragmentRequest { is_brief, ..convert::fragment_from(request)? };
            let whole = tokio::time::timeout(FRAGMENT_TIME_MAX, whole_answer(node.as_ref(), request)).await;
            Ok(whole.unwrap_or(Ok(None))?.map(call_reply::Answer::Rows))
        }
    }
}

/// `None` when it is too large.
async fn whole_answer(node: &dyn DataNode, request: FragmentRequest) -> proto::Result<Option<v1::WholeAnswer>> {
    let mut messages = node.execute(request).await?;
    let (mut bodies, mut bytes) = (Vec::new(), 0);
    while let Some(message) = messages.next().await {
        match message? {
            FragmentMessage::Metrics(metrics, _) => return Ok(Some(v1::WholeAnswer { bodies, metrics })),
            FragmentMessage::Memory(_) => {}
            // Such a batch is no body by itself.
            FragmentMessage::Batch(batch) if batch.num_columns() == 0 => break,
            FragmentMessage::Batch(batch) => {
                let body = ipc::encode_body(&batch)?;
                bytes += body.len();
                if bytes > FRAGMENT_BYTES_MAX {
                    break;
                }
                bodies.push(body);
            }
        }
    }
    Ok(None)
}
