//! The wire against a fake session: real sockets, a real client (tokio-postgres), and a client that breaks the rules.

mod client;
pub(crate) mod fake;
mod flow;
mod login;

use super::testing::within;
use super::{ServeOptions, serve};
use fake::SqlServer;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

struct TestServer {
    addr: SocketAddr,
    front: Arc<SqlServer>,
    shutdown: CancellationToken,
    task: JoinHandle<()>,
}

async fn start() -> TestServer {
    start_with(|_| {}).await
}

async fn start_with(change: impl FnOnce(&mut ServeOptions)) -> TestServer {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let mut options = ServeOptions::new(Arc::new(proto::SystemRng));
    change(&mut options);
    let (front, shutdown) = (SqlServer::new(), CancellationToken::new());
    let task = tokio::spawn(serve(listener, Arc::clone(&front) as _, options, shutdown.clone()));
    TestServer { addr, front, shutdown, task }
}
