//! Flight as a data node speaks it: rows for tickets, and nothing else. Clients log in as they do at the coordinator, for
//! some do so at every server; what they say of themselves is neither looked at nor kept.

use super::{Command, FlightConnection, Replies, Reply, data, serve, statement, to_status};
use crate::tls::Encryption;
use crate::wire::members::accepted;
use arrow_flight::flight_service_server::{FlightService, FlightServiceServer};
use arrow_flight::{
    Action, ActionType, Criteria, Empty, FlightData, FlightDescriptor, FlightInfo, HandshakeRequest, HandshakeResponse,
    PollInfo, PutResult, SchemaResult, Ticket,
};
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use proto::boxed;
use proto::flight::TicketServer;
use std::io;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status, Streaming};

/// Longest message of a client, which has nothing to say but a ticket.
const MESSAGE_BYTES_MAX: usize = 64 << 10;

/// Others wait until one has left: a stranger must not take the files that the node needs.
const CONNECTIONS_MAX: usize = 256;

/// Serves clients on `listener` until `shutdown` completes; calls under way are finished first.
///
/// # Errors
/// None that a client could cause.
#[boxed]
pub async fn serve_tickets(
    server: Arc<dyn TicketServer>,
    listener: TcpListener,
    encryption: Encryption,
    shutdown: BoxFuture<'static, ()>,
) -> io::Result<()> {
    let service = FlightServiceServer::new(Tickets { server }).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let seats = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let free = stream::repeat(seats).then(|seats| seats.acquire_owned());
    let sockets = accepted(listener, move |socket| {
        let encryption = encryption.clone();
        async move { encryption.accept_client(socket).await }
    });
    let connections = sockets.zip(free).map(|(socket, seat)| Ok(FlightConnection::new(socket?, seat)));
    serve(service, connections.boxed(), shutdown).await
}

struct Tickets {
    server: Arc<dyn TicketServer>,
}

fn elsewhere<T>() -> Result<T, Status> {
    Err(Status::unimplemented("a data node gives rows for tickets only: ask the coordinator"))
}

#[tonic::async_trait]
impl FlightService for Tickets {
    type HandshakeStream = Replies<HandshakeResponse>;
    type ListFlightsStream = Replies<FlightInfo>;
    type DoGetStream = Replies<FlightData>;
    type DoPutStream = Replies<PutResult>;
    type DoExchangeStream = Replies<FlightData>;
    type DoActionStream = Replies<arrow_flight::Result>;
    type ListActionsStream = Replies<ActionType>;

    async fn handshake(&self, _: Request<Streaming<HandshakeRequest>>) -> Reply<Self::HandshakeStream> {
        let answer = HandshakeResponse { protocol_version: 0, payload: bytes::Bytes::new() };
        let mut answer = Response::new(stream::iter([Ok(answer)]).boxed());
        answer.metadata_mut().insert("authorization", tonic::metadata::MetadataValue::from_static("Bearer none"));
        Ok(answer)
    }

    async fn do_get(&self, request: Request<Ticket>) -> Reply<Self::DoGetStream> {
        let Command::TicketStatementQuery(ticket) = statement(request.get_ref())? else { return elsewhere() };
        let (schema, batches) = self.server.redeem(&ticket.statement_handle).await.map_err(to_status)?;
        data(&schema, batches)
    }

    async fn list_flights(&self, _: Request<Criteria>) -> Reply<Self::ListFlightsStream> {
        elsewhere()
    }

    async fn get_flight_info(&self, _: Request<FlightDescriptor>) -> Reply<FlightInfo> {
        elsewhere()
    }

    async fn poll_flight_info(&self, _: Request<FlightDescriptor>) -> Reply<PollInfo> {
        elsewhere()
    }

    async fn get_schema(&self, _: Request<FlightDescriptor>) -> Reply<SchemaResult> {
        elsewhere()
    }

    async fn do_put(&self, _: Request<Streaming<FlightData>>) -> Reply<Self::DoPutStream> {
        elsewhere()
    }

    async fn do_exchange(&self, _: Request<Streaming<FlightData>>) -> Reply<Self::DoExchangeStream> {
        elsewhere()
    }

    /// Settings of the session, and its end: there is none here.
    async fn do_action(&self, _: Request<Action>) -> Reply<Self::DoActionStream> {
        Ok(Response::new(stream::empty().boxed()))
    }

    async fn list_actions(&self, _: Request<Empty>) -> Reply<Self::ListActionsStream> {
        Ok(Response::new(stream::empty().boxed()))
    }
}
