//! The gateway's end of a lease: `trait Leader` over a stream of frames.

use crate::lease::messages::{ToGateway, ToLeader, append, take};
use crate::lease::silence::{SILENCE_MAX, receive, with_heartbeats};
use cluster::Mirror;
use cluster::leader::{Answer, Leader, Notice, Request, Update};
use cluster::runtime::spawn;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use proto::failpoint::Bug;
use proto::frames::{FramePipe, FrameReceiver, FrameSender};
use proto::{Error, PEER_MESSAGE_BYTES_MAX, Result, SqlState};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::{Notify, oneshot};

/// Dropping it ends the lease.
pub(crate) struct RemoteLeader(Arc<Shared>);

struct Shared {
    mirror: Arc<Mirror>,
    next_id: AtomicU64,
    /// `None` once the lease has ended.
    state: Mutex<Option<State>>,
    /// A frame should leave.
    is_due: Notify,
}

#[derive(Default)]
struct State {
    next_frame: Vec<u8>,
    calls: BTreeMap<u64, oneshot::Sender<Result<Answer>>>,
    /// Callers whose `Sync` is under way.
    syncing: Vec<oneshot::Sender<()>>,
    /// Callers that came after it had left.
    next_syncing: Vec<oneshot::Sender<()>>,
}

impl RemoteLeader {
    /// Starts the tasks that carry the frames. They end with the mirror, and end it when the stream fails or `deposed` returns.
    pub(crate) fn start(mirror: Arc<Mirror>, pipe: FramePipe, deposed: BoxFuture<'static, Error>) -> RemoteLeader {
        let state = Mutex::new(Some(State::default()));
        let shared = Arc::new(Shared { mirror, next_id: AtomicU64::new(0), state, is_due: Notify::new() });
        shared.run(Arc::clone(&shared).write(pipe.sender));
        shared.run(Arc::clone(&shared).read(pipe.receiver));
        shared.run(async move { Err(deposed.await) });
        RemoteLeader(shared)
    }
}

impl Leader for RemoteLeader {
    fn call(&self, request: Request) -> BoxFuture<'static, Result<Answer>> {
        let (id, (answer, answered)) = (self.0.next_id.fetch_add(1, Ordering::Relaxed), oneshot::channel());
        let call = Call { shared: Arc::clone(&self.0), id, undo: request.undo(), is_settled: false };
        if let Some(state) = self.0.state.lock().as_mut() {
            state.calls.insert(id, answer);
        }
        self.0.enqueue(&ToLeader::Call { id, request });
        self.0.is_due.notify_one();
        Box::pin(call.wait(answered))
    }

    fn notify(&self, notice: Notice) {
        let is_urgent = notice.is_urgent();
        self.0.enqueue(&ToLeader::Notice(notice));
        if is_urgent {
            self.0.is_due.notify_one();
        }
    }

    fn sync(&self) -> BoxFuture<'_, Result<()>> {
        let (answer, answered) = oneshot::channel();
        if let Some(state) = self.0.state.lock().as_mut() {
            let shares = Bug::SharedSync.is_on() && !state.syncing.is_empty();
            let callers = if shares { &mut state.syncing } else { &mut state.next_syncing };
            callers.push(answer);
            if state.syncing.is_empty() {
                self.0.is_due.notify_one();
            }
        }
        Box::pin(async move { answered.await.map_err(|_| self.0.end_reason()) })
    }
}

impl Drop for RemoteLeader {
    fn drop(&mut self) {
        self.0.end("this server has given it up");
    }
}

/// Cancels its request if it is dropped too early.
struct Call {
    shared: Arc<Shared>,
    id: u64,
    undo: Option<Notice>,
    /// The leader keeps nothing of it that the caller does not know about.
    is_settled: bool,
}

impl Call {
    async fn wait(mut self, answered: oneshot::Receiver<Result<Answer>>) -> Result<Answer> {
        let answer = answered.await.map_err(|_| self.shared.end_reason())?;
        self.is_settled = answer.is_ok() || self.undo.is_none();
        drop(self);
        answer
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if self.is_settled {
            return;
        }
        if let Some(state) = self.shared.state.lock().as_mut() {
            state.calls.remove(&self.id);
        }
        self.shared.enqueue(&ToLeader::Cancel { id: self.id, undo: self.undo.take() });
        self.shared.is_due.notify_one();
    }
}

impl Shared {
    fn run(self: &Arc<Self>, work: impl Future<Output = Result<Infallible>> + Send + 'static) {
        // It ends the lease after a panic too.
        let owner = RemoteLeader(Arc::clone(self));
        spawn(async move {
            if let Some(Err(error)) = owner.0.mirror.ended_token().run_until_cancelled(work).await {
                owner.0.end(&error.message);
            }
            drop(owner);
        });
    }

    /// A message that cannot be sent ends the lease, because later ones may depend on it.
    fn enqueue(&self, message: &ToLeader) {
        let encoded = match append(Vec::with_capacity(64), message) {
            Ok(encoded) => encoded,
            Err(error) => return self.end(&error.message),
        };
        let is_full = self.state.lock().as_mut().is_some_and(|state| {
            state.next_frame.extend_from_slice(&encoded);
            state.next_frame.len() > PEER_MESSAGE_BYTES_MAX
        });
        if is_full {
            self.end("the requests that wait to be sent are too large");
        }
    }

    async fn write(self: Arc<Self>, mut sender: FrameSender) -> Result<Infallible> {
        loop {
            with_heartbeats(&mut sender, self.is_due.notified()).await?;
            let frame = self.take_frame()?;
            if !frame.is_empty() {
                sender.send(frame.into()).await?;
            }
        }
    }

    fn take_frame(&self) -> Result<Vec<u8>> {
        let mut state = self.state.lock();
        let state = state.as_mut().ok_or_else(|| self.end_reason())?;
        let frame = std::mem::take(&mut state.next_frame);
        if !state.syncing.is_empty() || state.next_syncing.is_empty() {
            return Ok(frame);
        }
        std::mem::swap(&mut state.syncing, &mut state.next_syncing);
        append(frame, &ToLeader::Sync)
    }

    async fn read(self: Arc<Self>, mut receiver: FrameReceiver) -> Result<Infallible> {
        loop {
            let frame = receive(&mut receiver, SILENCE_MAX).await?;
            let mut rest = &frame[..];
            if !rest.is_empty() {
                self.mirror.install(take::<Update>(&mut rest)?)?;
            }
            while !rest.is_empty() {
                self.deliver(take(&mut rest)?);
            }
        }
    }

    /// A caller that has gone has sent `Cancel`.
    fn deliver(&self, message: ToGateway) {
        let mut state = self.state.lock();
        let Some(state) = state.as_mut() else { return };
        match message {
            ToGateway::Answer { id, answer } => {
                if let Some(caller) = state.calls.remove(&id) {
                    let _ = caller.send(*answer);
                }
            }
            ToGateway::Synced => {
                for caller in state.syncing.drain(..) {
                    let _ = caller.send(());
                }
                if !state.next_syncing.is_empty() {
                    self.is_due.notify_one();
                }
            }
        }
    }

    /// Ends the mirror, and then fails all calls.
    fn end(&self, cause: &str) {
        self.mirror.end(lost(cause));
        *self.state.lock() = None;
    }

    fn end_reason(&self) -> Error {
        self.mirror.check().expect_err("the mirror ends first")
    }
}

pub(crate) fn lost(cause: &str) -> Error {
    Error::new(SqlState::ADMIN_SHUTDOWN, format!("the connection to the leader has ended: {cause}"))
}
