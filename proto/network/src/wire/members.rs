//! How members connect: the calling side for a gRPC channel, and the listener's connections for a gRPC server, as they come
//! through the handshake.

use super::connection::Connection;
use crate::tls::{Arrivals, Caller, Encryption, Member, Socket, reason};
use futures::Stream;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::{Service, http::Uri};
use tonic::{Request, Status};

/// How long a connection attempt may take before a member counts as unreachable; its handshake may take as long again.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Connections that wait for the server.
const READY_MAX: usize = 64;
/// The wait after the listener failed, which it does when the process is out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Connects to members of one kind.
#[derive(Clone)]
pub(super) struct Connector {
    http: HttpConnector,
    encryption: Encryption,
    member: Member,
}

impl Connector {
    pub(super) fn new(http: HttpConnector, encryption: &Encryption, member: Member) -> Connector {
        Connector { http, encryption: encryption.clone(), member }
    }

    async fn connect(mut self, uri: Uri) -> Result<Socket, BoxError> {
        let socket = self.tcp(uri.clone()).await?;
        let called = tokio::time::timeout(CONNECT_TIMEOUT, self.encryption.call(socket, self.member)).await;
        match called.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(Some(socket)) => Ok(socket),
            Ok(None) => Ok(Socket::Plain(self.tcp(uri).await?)),
            Err(error) => Err(format!("no encrypted connection: {}", reason(&error)).into()),
        }
    }

    async fn tcp(&mut self, uri: Uri) -> Result<TcpStream, BoxError> {
        std::future::poll_fn(|context| self.http.poll_ready(context)).await?;
        Ok(self.http.call(uri).await?.into_inner())
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Socket>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move { connector.connect(uri).await.map(TokioIo::new) })
    }
}

pub(super) type MemberConnection = Connection<Caller>;

/// The listener's connections, of members only.
pub(super) fn members(
    listener: TcpListener,
    encryption: Encryption,
) -> impl Stream<Item = io::Result<MemberConnection>> {
    accepted(listener, move |socket| {
        let encryption = encryption.clone();
        async move {
            let (socket, caller) = encryption.accept(socket).await?;
            Ok(MemberConnection { socket, caller, _held: () })
        }
    })
}

/// The listener's connections, each as `meet` has made of it. It is closed when nobody takes them any more.
pub(super) fn accepted<C, F>(
    listener: TcpListener,
    meet: impl Fn(TcpStream) -> F + Send + 'static,
) -> impl Stream<Item = io::Result<C>>
where
    C: Send + 'static,
    F: Future<Output = io::Result<C>> + Send + 'static,
{
    let (ready, connections) = mpsc::channel(READY_MAX);
    tokio::spawn(async move {
        let arrivals = Arrivals::default();
        loop {
            let (socket, peer) = tokio::select! {
                () = ready.closed() => return,
                accepted = listener.accept() => match accepted {
                    Ok(accepted) => accepted,
                    Err(error) => {
                        tracing::error!(%error, "cannot accept a connection");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                        continue;
                    }
                }
            };
            let Some(arrival) = arrivals.enter(peer.ip()) else {
                tracing::warn!(%peer, "too many are connecting: one is turned away");
                continue;
            };
            // Without this every answer waits 40 ms for an acknowledgement.
            if let Err(error) = socket.set_nodelay(true) {
                tracing::debug!(%peer, %error, "cannot set TCP_NODELAY");
            }
            let (meeting, ready) = (meet(socket), ready.clone());
            tokio::spawn(async move {
                let met = tokio::time::timeout(HANDSHAKE_TIMEOUT, meeting).await;
                drop(arrival);
                match met {
                    Ok(Ok(connection)) => drop(ready.send(Ok(connection)).await),
                    Ok(Err(error)) => tracing::warn!(%peer, reason = reason(&error), "a connection was refused"),
                    Err(_) => tracing::debug!(%peer, "a connection without a word is closed"),
                }
            });
        }
    });
    ReceiverStream::new(connections)
}

/// Lets calls through that come from members of one kind.
pub(super) fn only(member: Member) -> impl Fn(Request<()>) -> Result<Request<()>, Status> + Clone {
    move |request| match request.extensions().get::<Caller>() {
        Some(caller) if caller.is(member) => Ok(request),
        _ => Err(Status::permission_denied(format!(
            "not allowed by the node's pg_hba.conf, or not a certificate for {}",
            member.name()
        ))),
    }
}
