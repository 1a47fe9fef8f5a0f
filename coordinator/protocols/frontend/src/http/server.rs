//! Connections: taken within limits, encrypted when they begin so, and ended on shutdown.

use axum::Router;
use axum::extract::Request;
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use network::tls::{Socket, Tls};
use proto::boxed;
use std::collections::HashMap;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

const CONNECTIONS_MAX: usize = 4096;
const CONNECTIONS_OF_ONE_MAX: usize = 1024;
/// For the head of a request, also of the next one.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
const BUFFER_BYTES: usize = 64 << 10;
/// For requests under way at a shutdown, and for the rest of a body that was refused.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);
/// The wait after the listener failed, which it does when the process is out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const TLS_HANDSHAKE: u8 = 0x16;

/// Until `shutdown` fires and every connection has ended. Requests have their `Origin` among their extensions.
#[boxed]
pub async fn serve(listener: TcpListener, routes: Router, tls: Option<Arc<Tls>>, shutdown: CancellationToken) {
    let (mut connections, mut machines) = (JoinSet::new(), HashMap::<IpAddr, Weak<()>>::new());
    while let Some(accepted) = shutdown.run_until_cancelled(listener.accept()).await {
        let Ok((socket, peer)) = accepted.inspect_err(|error| tracing::error!(%error, "cannot accept a connection"))
        else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        machines.retain(|_, connections| connections.strong_count() > 0);
        let counted = machines.get(&peer.ip()).and_then(Weak::upgrade).unwrap_or_default();
        if connections.len() >= CONNECTIONS_MAX || Arc::strong_count(&counted) > CONNECTIONS_OF_ONE_MAX {
            tracing::warn!(%peer, "too many HTTP connections: one is turned away");
            continue;
        }
        machines.insert(peer.ip(), Arc::downgrade(&counted));
        let (routes, tls, shutdown) = (routes.clone(), tls.clone(), shutdown.clone());
        connections.spawn(async move {
            match shutdown.run_until_cancelled(timeout(HEAD_TIMEOUT, opened(socket, tls))).await {
                Some(Ok(Ok(socket))) => converse(socket, routes, shutdown).await,
                Some(Ok(Err(error))) => tracing::warn!(%peer, %error, "could not accept an HTTP connection"),
                _ => {}
            }
            drop(counted);
        });
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

async fn opened(socket: TcpStream, tls: Option<Arc<Tls>>) -> std::io::Result<Socket> {
    socket.set_nodelay(true)?;
    let mut first = [0];
    match tls {
        Some(tls) if socket.peek(&mut first).await.is_ok() && first == [TLS_HANDSHAKE] => {
            tls.accept_http_client(socket).await
        }
        _ => Ok(Socket::Plain(socket)),
    }
}

/// One connection, to its end. Its errors are its client's.
async fn converse(mut socket: Socket, routes: Router, shutdown: CancellationToken) {
    let (origin, routes) = (socket.origin(), TowerToHyperService::new(routes));
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(origin.clone());
        routes.call(request)
    });
    let mut server = hyper::server::conn::http1::Builder::new();
    server.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_buf_size(BUFFER_BYTES);
    {
        let mut connection = pin!(server.serve_connection(TokioIo::new(&mut socket), service));
        if shutdown.run_until_cancelled(&mut connection).await.is_none() {
            connection.as_mut().graceful_shutdown();
            return drop(timeout(FINISH_TIMEOUT, connection).await);
        }
    }
    // A client that is still sending would get a reset in place of its answer.
    let drained = async { (socket.shutdown().await, tokio::io::copy(&mut socket, &mut tokio::io::sink()).await) };
    shutdown.run_until_cancelled(timeout(FINISH_TIMEOUT, drained)).await;
}
