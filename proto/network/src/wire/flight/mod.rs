//! Arrow Flight SQL over gRPC: unpack a command, call the [`FlightServer`], pack what it answers.
//!
//! Beside the commands of Flight SQL, a descriptor may hold plain SQL, and its path a table, as programs send them that know
//! Flight only. There are two ways to save the second call of a query: a ticket may hold the statement itself, and a client may
//! ask for the rows of a small result in its `FlightInfo`.

mod commands;
mod compression;
mod connection;
mod keys;
mod memory;
mod metadata;
mod options;
mod rows;
mod status;
mod tickets;

pub use connection::FlightConnection;
pub use tickets::serve_tickets;

use super::framed::Framed;
use arrow::datatypes::Schema;
use arrow::ipc::writer::IpcWriteOptions;
use arrow_flight::decode::FlightRecordBatchStream;
use arrow_flight::error::FlightError;
use arrow_flight::flight_service_server::{FlightService, FlightServiceServer};
use arrow_flight::sql::{
    ActionBeginSavepointRequest, ActionBeginSavepointResult, ActionBeginTransactionResult, ActionCancelQueryRequest,
    ActionCancelQueryResult, ActionClosePreparedStatementRequest, ActionCreatePreparedStatementRequest,
    ActionCreatePreparedStatementResult, ActionEndSavepointRequest, ActionEndTransactionRequest, Any, Command,
    DoPutPreparedStatementResult, DoPutUpdateResult, ProstMessageExt, TicketStatementQuery,
};
use arrow_flight::{
    Action, ActionType, CancelFlightInfoRequest, CancelFlightInfoResult, CancelStatus, Criteria, Empty, FlightData,
    FlightDescriptor, FlightEndpoint, FlightInfo, HandshakeRequest, HandshakeResponse, PollInfo, PutResult,
    SchemaAsIpc, SchemaResult, Ticket,
};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use bytes::Bytes;
use commands::{command, command_or_sql, ingest, ingest_by_path, query};
use connection::CallOrigin;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, Peekable};
use futures::{StreamExt, TryStreamExt, stream};
use memory::Charged;
use options::{OptionError, SetSessionOptionsRequest, SetSessionOptionsResult};
use prost::Message;
use proto::boxed;
use proto::flight::{BatchStream, Caller, Credentials, FlightEnd, FlightServer, Part, PreparedQuery, Query};
use proto::{Error, SqlState};
use rows::data;
use status::{invalid, to_status};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// A client's batch. Programs send a whole table as one.
const CLIENT_MESSAGE_BYTES_MAX: usize = 512 << 20;
const HEADER_BYTES_MAX: u32 = 16 << 10;
/// Clients written in Go leave the padding out.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
const STREAMS_MAX: u32 = 128;
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);

type Reply<T> = Result<Response<T>, Status>;
type Replies<T> = BoxStream<'static, Result<T, Status>>;
type Messages = Peekable<Streaming<FlightData>>;

/// Serves the connections that come in, until `shutdown` completes; calls under way are finished first.
///
/// # Errors
/// None that a client could cause.
#[boxed]
pub async fn serve_flight(
    server: Arc<dyn FlightServer>,
    connections: mpsc::Receiver<FlightConnection>,
    shutdown: BoxFuture<'static, ()>,
) -> io::Result<()> {
    let adapter = Adapter { server: Arc::clone(&server) };
    let service = FlightServiceServer::new(adapter).max_decoding_message_size(CLIENT_MESSAGE_BYTES_MAX);
    let connections = ReceiverStream::new(connections).enumerate();
    let connections =
        connections.map(move |(number, connection)| Ok(connection.served_by(Arc::clone(&server), number as u64)));
    serve(service, connections.boxed(), shutdown).await
}

async fn serve<S: FlightService>(
    service: FlightServiceServer<S>,
    connections: BoxStream<'static, io::Result<FlightConnection>>,
    shutdown: impl Future<Output = ()> + Send,
) -> io::Result<()> {
    tonic::transport::Server::builder()
        .max_concurrent_streams(STREAMS_MAX)
        .http2_max_header_list_size(HEADER_BYTES_MAX)
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .add_service(Charged(Framed(service.max_encoding_message_size(usize::MAX))))
        .serve_with_incoming_shutdown(connections, shutdown)
        .await
        .map_err(io::Error::other)
}

/// The location of rows that come over the connection which the client has.
const REUSE_CONNECTION: &str = "arrow-flight-reuse-connection://?";

/// With this header set to `true`, the rows of a small result are in the `app_metadata` of its `FlightInfo`.
const INLINE_ROWS: &str = "seriatim-inline-rows";

struct Adapter {
    server: Arc<dyn FlightServer>,
}

/// Who calls, by the headers.
fn caller<T>(request: &Request<T>) -> Result<Caller, Status> {
    let text = |name: &str| request.metadata().get(name).and_then(|value| value.to_str().ok()).map(str::to_owned);
    let credentials = match text("authorization") {
        None => None,
        Some(header) => Some(credentials(&header).ok_or_else(|| Status::unauthenticated("unreadable authorization"))?),
    };
    // Without an origin the access rules would take the call for a local one.
    let source = request.extensions().get::<CallOrigin>().filter(|source| source.origin.peer.is_some()).cloned();
    let CallOrigin { origin, connection } =
        source.ok_or_else(|| Status::internal("the client's address is not known"))?;
    Ok(Caller {
        credentials,
        database: text("database").filter(|name| !name.is_empty()),
        idempotency_key: text("seriatim-idempotency-key").filter(|key| !key.is_empty()),
        application: text("user-agent").unwrap_or_default(),
        origin,
        connection,
    })
}

fn credentials(header: &str) -> Option<Credentials> {
    let (scheme, value) = header.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(Credentials::Token(value.trim().to_owned()));
    }
    let decoded = scheme.eq_ignore_ascii_case("basic").then(|| BASE64.decode(value.trim()).ok())??;
    let (user, password) =
        String::from_utf8(decoded).ok()?.split_once(':').map(|(u, p)| (u.to_owned(), p.to_owned()))?;
    Some(Credentials::Password { user, password })
}

fn ipc_schema(schema: &Schema) -> Result<Bytes, Status> {
    let options = IpcWriteOptions::default();
    let message: Result<arrow_flight::IpcMessage, _> = SchemaAsIpc::new(schema, &options).try_into();
    message.map(|message| message.0).map_err(invalid)
}

fn info(columns: &Schema, ticket: Option<Any>, rows_count: Option<u64>) -> Result<FlightInfo, Status> {
    let ticket = ticket.map(|ticket| Ticket::new(ticket.encode_to_vec()));
    let info = FlightInfo::new().try_with_schema(columns).map_err(invalid)?;
    let info = info.with_total_records(rows_count.map_or(-1, |count| count as i64)).with_ordered(true);
    Ok(match ticket {
        Some(ticket) => info.with_endpoint(FlightEndpoint::new().with_ticket(ticket)),
        None => info,
    })
}

/// Where the rows are to be had: at their data node if it can be reached, as the question came, else where it was asked.
fn endpoint(part: Part, encrypted: bool) -> FlightEndpoint {
    let ticket = TicketStatementQuery { statement_handle: part.ticket }.as_any().encode_to_vec();
    let endpoint = FlightEndpoint::new().with_ticket(Ticket::new(ticket));
    match part.node {
        Some(node) => {
            let scheme = if encrypted { "grpc+tls" } else { "grpc+tcp" };
            endpoint.with_location(format!("{scheme}://{node}")).with_location(REUSE_CONNECTION)
        }
        None => endpoint,
    }
}

/// The batches behind a command; its first message may hold the command only.
fn batches(messages: Messages) -> BatchStream {
    let with_data = messages.try_filter(|message| std::future::ready(!message.data_header.is_empty()));
    let mut charge = compression::charging();
    let charged = with_data.map(move |message| charge(message.map_err(|e| FlightError::Tonic(Box::new(e)))?));
    let decoded = FlightRecordBatchStream::new_from_flight_data(charged);
    decoded.map_err(status::from_client).boxed()
}

fn put_result(app_metadata: impl Message) -> Reply<Replies<PutResult>> {
    let result = PutResult { app_metadata: app_metadata.encode_to_vec().into() };
    Ok(Response::new(stream::iter([Ok(result)]).boxed()))
}

fn count(rows_count: u64) -> DoPutUpdateResult {
    DoPutUpdateResult { record_count: rows_count as i64 }
}

/// A message in the body of an action: packed as Flight SQL does, or bare as Flight does.
fn body<M: ProstMessageExt>(action: &Action) -> Result<M, Status> {
    let any = Any::decode(&*action.body).map_err(invalid)?;
    any.unpack().map_err(invalid)?.ok_or_else(|| invalid(format!("the body of {} is another message", action.r#type)))
}

fn end(action: i32) -> Result<FlightEnd, Status> {
    match action {
        1 => Ok(FlightEnd::Keep),
        2 => Ok(FlightEnd::Undo),
        _ => Err(invalid("it is not said how to end it")),
    }
}

const ACTIONS: [(&str, &str); 10] = [
    ("CreatePreparedStatement", "Prepares a statement."),
    ("ClosePreparedStatement", "Forgets a prepared statement."),
    ("BeginTransaction", "Begins a transaction."),
    ("EndTransaction", "Commits a transaction, or rolls it back."),
    ("BeginSavepoint", "Sets a savepoint."),
    ("EndSavepoint", "Releases a savepoint, or rolls back to it."),
    ("CancelQuery", "Cancels a query."),
    ("CancelFlightInfo", "Cancels a query."),
    ("SetSessionOptions", "Changes the database (catalog), the schema or a setting."),
    ("CloseSession", "Ends the session."),
];

impl Adapter {
    async fn run(&self, caller: &Caller, query: Query, inlines: bool) -> Result<FlightInfo, Status> {
        let answer = self.server.run(caller, query).await.map_err(to_status)?;
        let mut info = info(&answer.columns, None, answer.rows_count)?.with_ordered(answer.parts.len() < 2);
        // A result with a count is complete, and can be read again. Its statement may have committed, so nothing fails here.
        if let (true, Some(_), [part]) = (inlines, answer.rows_count, &answer.parts[..]) {
            let (ticket, server) = (&part.ticket, &self.server);
            let rows = async {
                let (schema, batches) = server.read(caller, ticket).await?;
                rows::inline(&schema, batches).await
            };
            info.app_metadata = rows.await.ok().flatten().unwrap_or_default();
        }
        let encrypted = caller.origin.tls.is_some();
        Ok(answer.parts.into_iter().map(|part| endpoint(part, encrypted)).fold(info, FlightInfo::with_endpoint))
    }

    async fn act(&self, caller: &Caller, action: &Action) -> Result<Option<Bytes>, Status> {
        let server = &self.server;
        Ok(match action.r#type.as_str() {
            "CreatePreparedStatement" => {
                let ActionCreatePreparedStatementRequest { query, transaction_id } = body(action)?;
                let prepared = server.prepare(caller, query, transaction_id).await.map_err(to_status)?;
                let PreparedQuery { handle, parameters, columns } = prepared;
                // Clients take an empty schema for a statement that only changes something.
                let dataset_schema = if columns.fields().is_empty() { Bytes::new() } else { ipc_schema(&columns)? };
                let prepared = ActionCreatePreparedStatementResult {
                    prepared_statement_handle: handle,
                    dataset_schema,
                    parameter_schema: ipc_schema(&parameters)?,
                };
                Some(prepared.as_any().encode_to_vec().into())
            }
            "ClosePreparedStatement" => {
                let request: ActionClosePreparedStatementRequest = body(action)?;
                server.close_prepared(caller, &request.prepared_statement_handle).await.map_err(to_status)?;
                None
            }
            "BeginTransaction" => {
                let transaction_id = server.begin(caller).await.map_err(to_status)?;
                Some(ActionBeginTransactionResult { transaction_id }.as_any().encode_to_vec().into())
            }
            "EndTransaction" => {
                let request: ActionEndTransactionRequest = body(action)?;
                server.end(caller, &request.transaction_id, end(request.action)?).await.map_err(to_status)?;
                None
            }
            "BeginSavepoint" => {
                let ActionBeginSavepointRequest { transaction_id, name } = body(action)?;
                let savepoint_id = server.begin_savepoint(caller, &transaction_id, name).await.map_err(to_status)?;
                Some(ActionBeginSavepointResult { savepoint_id }.as_any().encode_to_vec().into())
            }
            "EndSavepoint" => {
                let request: ActionEndSavepointRequest = body(action)?;
                server.end_savepoint(caller, &request.savepoint_id, end(request.action)?).await.map_err(to_status)?;
                None
            }
            "CancelQuery" => {
                let request: ActionCancelQueryRequest = body(action)?;
                let info = FlightInfo::decode(&*request.info).map_err(invalid)?;
                let result = if self.cancel(caller, &info).await? { 1 } else { 3 };
                Some(ActionCancelQueryResult { result }.as_any().encode_to_vec().into())
            }
            "CancelFlightInfo" => {
                let request = CancelFlightInfoRequest::decode(&*action.body).map_err(invalid)?;
                let was_running = self.cancel(caller, &request.info.unwrap_or_default()).await?;
                let status = if was_running { CancelStatus::Cancelled } else { CancelStatus::NotCancellable };
                Some(CancelFlightInfoResult { status: status as i32 }.encode_to_vec().into())
            }
            "SetSessionOptions" => {
                let request = SetSessionOptionsRequest::decode(&*action.body).map_err(invalid)?;
                let mut result = SetSessionOptionsResult::default();
                for (name, value) in request.session_options {
                    let set = match value.text() {
                        Some(text) => server.set_option(caller, &name, text).await,
                        None => Err(Error::unsupported("an option without a single value")
                            .hint("Give the option one string, number or boolean.")),
                    };
                    if let Err(error) = set {
                        let value = if error.code == SqlState::UNDEFINED_OBJECT { 1 } else { 2 };
                        result.errors.insert(name, OptionError { value });
                    }
                }
                Some(result.encode_to_vec().into())
            }
            "CloseSession" => {
                server.log_out(caller).await.map_err(to_status)?;
                // `CloseSessionResult { status: CLOSED }`
                Some(Bytes::from_static(&[0x08, 0x01]))
            }
            other => return Err(Status::unimplemented(format!("the action {other}"))),
        })
    }

    async fn cancel(&self, caller: &Caller, info: &FlightInfo) -> Result<bool, Status> {
        let mut cancelled = false;
        for ticket in info.endpoint.iter().filter_map(|endpoint| endpoint.ticket.as_ref()) {
            if let Command::TicketStatementQuery(ticket) = statement(ticket)? {
                cancelled |= self.server.cancel(caller, &ticket.statement_handle).await.map_err(to_status)?;
            }
        }
        Ok(cancelled)
    }
}

fn statement(ticket: &Ticket) -> Result<Command, Status> {
    Command::try_from(Any::decode(&*ticket.ticket).map_err(invalid)?).map_err(invalid)
}

#[tonic::async_trait]
impl FlightService for Adapter {
    type HandshakeStream = Replies<HandshakeResponse>;
    type ListFlightsStream = Replies<FlightInfo>;
    type DoGetStream = Replies<FlightData>;
    type DoPutStream = Replies<PutResult>;
    type DoExchangeStream = Replies<FlightData>;
    type DoActionStream = Replies<arrow_flight::Result>;
    type ListActionsStream = Replies<ActionType>;

    async fn handshake(&self, request: Request<Streaming<HandshakeRequest>>) -> Reply<Self::HandshakeStream> {
        let token = self.server.log_in(&caller(&request)?).await.map_err(to_status)?;
        let payload = Bytes::from(token.clone().into_bytes());
        let answer = stream::iter([Ok(HandshakeResponse { protocol_version: 0, payload })]).boxed();
        let mut answer = Response::new(answer);
        let header = format!("Bearer {token}").parse().map_err(|_| Status::internal("a token that is no header"))?;
        answer.metadata_mut().insert("authorization", header);
        Ok(answer)
    }

    async fn list_flights(&self, _: Request<Criteria>) -> Reply<Self::ListFlightsStream> {
        Err(Status::unimplemented("ListFlights: tables are listed by Flight SQL's GetTables"))
    }

    async fn get_flight_info(&self, request: Request<FlightDescriptor>) -> Reply<FlightInfo> {
        let caller = caller(&request)?;
        let inlines = request.metadata().get(INLINE_ROWS).is_some_and(|value| value.as_bytes() == b"true");
        let descriptor = request.into_inner();
        let command = command(&descriptor)?;
        let info = match query(&command) {
            Some(query) => self.run(&caller, query, inlines).await,
            None => {
                let columns = metadata::schema(&command)?;
                info(&columns, Some(command.into_any()), None)
            }
        };
        // Some clients refuse an answer without their own question.
        info.map(|info| Response::new(info.with_descriptor(descriptor)))
    }

    async fn poll_flight_info(&self, _: Request<FlightDescriptor>) -> Reply<PollInfo> {
        Err(Status::unimplemented("PollFlightInfo"))
    }

    async fn get_schema(&self, request: Request<FlightDescriptor>) -> Reply<SchemaResult> {
        let caller = caller(&request)?;
        let columns = match command(request.get_ref())? {
            Command::CommandStatementQuery(command) => {
                let prepared = self.server.prepare(&caller, command.query, command.transaction_id).await;
                let prepared = prepared.map_err(to_status)?;
                self.server.close_prepared(&caller, &prepared.handle).await.map_err(to_status)?;
                prepared.columns
            }
            Command::CommandPreparedStatementQuery(command) => {
                self.server.describe(&caller, &command.prepared_statement_handle).await.map_err(to_status)?
            }
            other => metadata::schema(&other)?,
        };
        Ok(Response::new(SchemaResult { schema: ipc_schema(&columns)? }))
    }

    async fn do_get(&self, request: Request<Ticket>) -> Reply<Self::DoGetStream> {
        let caller = caller(&request)?;
        let command = command_or_sql(&request.get_ref().ticket)?;
        if let Some(query) = query(&command) {
            let (schema, batches) = self.server.run_and_read(&caller, query).await.map_err(to_status)?;
            return data(&schema, batches);
        }
        match command {
            Command::TicketStatementQuery(ticket) => {
                let (schema, batches) = self.server.read(&caller, &ticket.statement_handle).await.map_err(to_status)?;
                data(&schema, batches)
            }
            other => {
                let batch = metadata::answer(&*self.server, &caller, other).await?;
                data(&batch.schema(), stream::iter([Ok(batch)]).boxed())
            }
        }
    }

    async fn do_put(&self, request: Request<Streaming<FlightData>>) -> Reply<Self::DoPutStream> {
        let caller = caller(&request)?;
        // Before a message of a stranger is taken in: it may be large.
        self.server.admit(&caller).await.map_err(to_status)?;
        let mut messages = request.into_inner().peekable();
        let first = Pin::new(&mut messages).peek().await;
        let descriptor = match first {
            Some(Ok(first)) => first.flight_descriptor.clone(),
            Some(Err(status)) => return Err(status.clone()),
            None => None,
        };
        let descriptor = descriptor.ok_or_else(|| invalid("the first message must say what to do"))?;
        if !descriptor.path.is_empty() {
            let target = ingest_by_path(&descriptor.path)?;
            let rows = self.server.ingest(&caller, target, batches(messages)).await.map_err(to_status)?;
            return put_result(count(rows));
        }
        match command(&descriptor)? {
            Command::CommandStatementUpdate(command) => {
                let query = Query::Text { sql: command.query, transaction: command.transaction_id };
                put_result(count(self.server.update(&caller, query, None).await.map_err(to_status)?))
            }
            Command::CommandPreparedStatementUpdate(command) => {
                let query = Query::Prepared(command.prepared_statement_handle);
                let rows = self.server.update(&caller, query, Some(batches(messages))).await.map_err(to_status)?;
                put_result(count(rows))
            }
            Command::CommandPreparedStatementQuery(command) => {
                let handle = command.prepared_statement_handle;
                self.server.bind(&caller, &handle, batches(messages)).await.map_err(to_status)?;
                put_result(DoPutPreparedStatementResult { prepared_statement_handle: Some(handle) })
            }
            Command::CommandStatementIngest(command) => {
                let rows = self.server.ingest(&caller, ingest(command)?, batches(messages)).await;
                put_result(count(rows.map_err(to_status)?))
            }
            other => Err(Status::unimplemented(format!("DoPut of {}", other.type_url()))),
        }
    }

    async fn do_exchange(&self, _: Request<Streaming<FlightData>>) -> Reply<Self::DoExchangeStream> {
        Err(Status::unimplemented("DoExchange"))
    }

    async fn do_action(&self, request: Request<Action>) -> Reply<Self::DoActionStream> {
        let result = self.act(&caller(&request)?, request.get_ref()).await?;
        let results = result.map(|body| Ok(arrow_flight::Result { body }));
        Ok(Response::new(stream::iter(results).boxed()))
    }

    async fn list_actions(&self, _: Request<Empty>) -> Reply<Self::ListActionsStream> {
        let action = |(name, what): (&str, &str)| Ok(ActionType { r#type: name.into(), description: what.into() });
        Ok(Response::new(stream::iter(ACTIONS.map(action)).boxed()))
    }
}
