//! The interface between a gateway and the leader. Everything that crosses it is plain data.
//!
//! `requests` has what a gateway asks and is answered, `commit_request` the largest of these, and `update` what keeps
//! its mirror current.

mod commit_request;
mod requests;
mod update;

pub use commit_request::{
    CommitById, CommitRequest, DeferredLock, Holders, Protocol, Stage, Touched, Verdict, check_held, outdated_holders,
};
pub use requests::{Answer, Exporter, IdKind, Notice, Request, SharedSnapshot, Sites};
pub use update::{CatalogUpdate, NodeState, Update, Welcome};

use crate::runtime::block_on;
use futures::FutureExt;
use futures::future::BoxFuture;
use proto::Result;

/// The leader, as one gateway reaches it during one lease.
///
/// Requests and notices reach the leader in the order in which these methods were called. When a call returns, the
/// gateway's mirror has everything that was visible when the leader answered it. When the lease ends, the mirror is
/// ended first, and then all calls fail.
pub trait Leader: Send + Sync + 'static {
    /// A dropped future cancels the request, unless it is a commit. If the leader had already granted the request,
    /// [`Request::undo`] is sent.
    fn call(&self, request: Request) -> BoxFuture<'static, Result<Answer>>;

    /// Never waits. A notice is lost only together with the lease.
    fn notify(&self, notice: Notice);

    /// On return the mirror has every commit that was acknowledged anywhere before this call.
    fn sync(&self) -> BoxFuture<'_, Result<()>>;
}

/// Waits for the leader in synchronous code. If the answer is not there at once, another thread takes over this one's
/// tasks, which needs a runtime with several threads.
pub fn wait<T>(work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(tokio::task::unconstrained(work));
    match work.as_mut().now_or_never() {
        Some(done) => done,
        None => block_on(work),
    }
}
