//! Serves gRPC to members. Tonic's own server does the same, but does not let us choose its `tasks`.

use super::members::MemberConnection;
use super::tasks::Tasks;
use futures::{Stream, StreamExt};
use hyper::Request;
use hyper::body::Incoming;
use hyper::rt::Executor;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::io;
use std::pin::pin;
use tokio::sync::watch;
use tonic::codegen::Service;
use tonic::service::Routes;

/// Serves until no more connections come, and then waits for the calls that are under way.
pub(super) async fn serve(
    connections: impl Stream<Item = io::Result<MemberConnection>>,
    routes: Routes,
    tasks: fn() -> Tasks,
    configure: fn(&mut Builder<Tasks>) -> &mut Builder<Tasks>,
) -> io::Result<()> {
    let (mut connections, routes, stop) = (Box::pin(connections), routes.prepare(), watch::Sender::new(()));
    while let Some(connection) = connections.next().await.transpose()? {
        let (caller, routes, tasks, mut stopping) = (connection.caller, routes.clone(), tasks(), stop.subscribe());
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(caller);
            routes.clone().call(request)
        });
        let mut builder = Builder::new(tasks.clone());
        builder.timer(TokioTimer::new()).max_concurrent_streams(None).max_local_error_reset_streams(None);
        let serving = configure(&mut builder).serve_connection(TokioIo::new(connection), service);
        tasks.execute(async move {
            let mut serving = pin!(serving);
            let served = tokio::select! {
                served = &mut serving => served,
                _ = stopping.changed() => {
                    serving.as_mut().graceful_shutdown();
                    serving.await
                }
            };
            if let Err(error) = served {
                tracing::debug!(%error, "the connection of a member has failed");
            }
        });
    }
    drop(connections);
    stop.send_replace(());
    stop.closed().await;
    Ok(())
}
