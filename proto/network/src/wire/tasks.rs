//! The tasks of a connection between members. Each task that a message passes may wake another thread, which costs more than a
//! small message does.

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use proto::eager::eager;
use std::panic::AssertUnwindSafe;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

#[derive(Clone)]
pub(super) enum Tasks {
    /// Each call has its own, and may compute.
    Separate,
    /// The connection and its calls have one. HTTP/2 bounds their number.
    Shared(mpsc::UnboundedSender<BoxFuture<'static, ()>>),
}

impl Tasks {
    /// The task ends when all its work has, and this is dropped.
    pub(super) fn shared() -> Tasks {
        let (sender, all) = mpsc::unbounded_channel();
        tokio::spawn(eager(UnboundedReceiverStream::new(all).for_each_concurrent(None, std::convert::identity)));
        Tasks::Shared(sender)
    }
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Tasks {
    fn execute(&self, work: F) {
        match self {
            Tasks::Separate => drop(tokio::spawn(eager(work))),
            // A panic ends only its own call. Sending fails only while the runtime shuts down.
            Tasks::Shared(task) => drop(task.send(AssertUnwindSafe(work).catch_unwind().map(drop).boxed())),
        }
    }
}
