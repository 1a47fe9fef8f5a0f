//! The listener: admits clients within the limits, gives each a task it owns and joins, and ends them all on shutdown.
//! A panic in one connection ends that connection.

use super::connection::Connection;
use super::failure::End;
use super::large::MessageMemory;
use super::negotiation::{self, Met};
use super::report::{Gravity, error_response};
use super::startup::{self, Greeting, Opening};
use super::tcp::Tcp;
use super::wire::{Inlet, Outlet};
use bytes::BytesMut;
use network::tls::{Arrivals, Socket, Tls};
use network::wire::FlightConnection;
use proto::Origin;
use proto::{Error, Rng, SqlState, boxed};
use service::cancel::{Cancels, Registration};
use service::{Connector, SqlSession};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// How long a client has to take in the last message.
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long statements that cannot be interrupted may go on after a shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// The wait after the listener failed, which it does when the process is out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How long a large message may stop arriving before it loses its memory.
const MESSAGE_PAUSE_MAX: Duration = Duration::from_secs(20);

#[derive(Clone)]
pub struct ServeOptions {
    /// Sessions at a time; cancel requests are answered beyond it.
    pub connections_max: usize,
    /// From the connection to the end of authentication.
    pub auth_timeout: Duration,
    /// Of one message of an authenticated client. COPY data is taken in pieces and has no such bound.
    pub message_bytes_max: usize,
    /// Shared with whoever answers `pg_cancel_backend`.
    pub cancels: Arc<Cancels>,
    /// For nonces; must be fit for secrets.
    pub rng: Arc<dyn Rng>,
    /// Takes the connections of clients that speak Arrow Flight. `None`: they are not served.
    pub flight: Option<mpsc::Sender<FlightConnection>>,
    /// `None`: connections are not encrypted.
    pub tls: Option<Arc<Tls>>,
    /// Closes the port, and each connection when its transaction has ended.
    pub draining: CancellationToken,
}

impl ServeOptions {
    /// 100 connections, 10 seconds, 64 MiB.
    pub fn new(rng: Arc<dyn Rng>) -> ServeOptions {
        ServeOptions {
            connections_max: 100,
            auth_timeout: Duration::from_secs(10),
            message_bytes_max: 64 << 20,
            cancels: Cancels::new(Arc::clone(&rng)),
            rng,
            flight: None,
            tls: None,
            draining: CancellationToken::new(),
        }
    }
}

/// Serves until `draining` or `shutdown` fires and every connection has ended. `shutdown` stops running statements. Clients are
/// told `57P01`.
#[boxed]
pub async fn serve(
    listener: TcpListener,
    front: Arc<dyn Connector>,
    options: ServeOptions,
    shutdown: CancellationToken,
) {
    let server = Arc::new(Server {
        front,
        seats: Arc::new(Semaphore::new(options.connections_max)),
        flight_seats: Arc::new(Semaphore::new(options.connections_max)),
        arrivals: Arrivals::default(),
        // At the least size, a role's share still holds the largest message.
        message_memory: MessageMemory::new(proto::budget::share(4, 128 << 20..=2 << 30), MESSAGE_PAUSE_MAX),
        options,
    });
    let mut clients = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = shutdown.cancelled() => break,
            () = server.options.draining.cancelled() => break,
            Some(ended) = clients.join_next() => report_panic(ended),
            accepted = listener.accept() => match accepted {
                Ok((socket, peer)) => {
                    let client = proto::eager::eager(Arc::clone(&server).client(socket, peer, shutdown.child_token()));
                    clients.spawn(proto::cost::Account::default().charging(Box::pin(client)));
                }
                Err(error) => {
                    tracing::error!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    drop(listener);
    while let Some(Some(ended)) = shutdown.run_until_cancelled(clients.join_next()).await {
        report_panic(ended);
    }
    let all_ended = async {
        while let Some(ended) = clients.join_next().await {
            report_panic(ended);
        }
    };
    if tokio::time::timeout(SHUTDOWN_TIMEOUT, all_ended).await.is_err() {
        tracing::warn!(connections = clients.len(), "connections did not end in time and are cut");
        clients.shutdown().await;
    }
}

fn report_panic(ended: Result<(), tokio::task::JoinError>) {
    if let Err(error) = ended {
        tracing::error!(%error, "a connection ended in a panic");
    }
}

struct Server {
    front: Arc<dyn Connector>,
    options: ServeOptions,
    seats: Arc<Semaphore>,
    flight_seats: Arc<Semaphore>,
    /// Each may make us hold about 48 KiB.
    arrivals: Arrivals,
    message_memory: Arc<MessageMemory>,
}

impl Server {
    async fn client(self: Arc<Self>, socket: TcpStream, peer: SocketAddr, shutdown: CancellationToken) {
        let Some(admission) = self.arrivals.enter(peer.ip()) else {
            tracing::warn!(%peer, "too many clients are connecting: one is turned away");
            return;
        };
        // Whole answers are written at once; waiting for more would only delay them.
        if let Err(error) = socket.set_nodelay(true) {
            tracing::debug!(%peer, %error, "cannot set TCP_NODELAY");
        }
        let tcp = Tcp::of(&socket).inspect_err(|error| tracing::warn!(%peer, %error, "cannot set TCP options")).ok();
        let Some(met) = self.meet(socket, &shutdown).await else { return };
        self.answer(met, tcp, admission, shutdown).await;
    }

    /// Serves a client to its end. Its `admission` is given back when it has logged in.
    async fn answer(&self, met: Met, tcp: Option<Tcp>, admission: impl Send, shutdown: CancellationToken) {
        let (socket, opened) = match met {
            Met::Postgres(socket, opened) => (socket, opened),
            Met::Http2(socket) => return self.give_to_flight(socket).await,
        };
        let origin = socket.origin();
        let (mut inlet, mut outlet, opened) = split(socket, opened);
        inlet.tcp = tcp;
        if let Err(end) = opened {
            return say_goodbye(outlet, end).await;
        }

        let arrival = tokio::select! {
            biased;
            () = shutdown.cancelled() => {
                let message = "the database system is shutting down";
                Err(End::Fatal(Error::new(SqlState::CANNOT_CONNECT_NOW, message)))
            }
            arrival = self.arrive(&mut inlet, &mut outlet, origin, &shutdown) => arrival,
        };
        let (outlet, end) = match arrival {
            Ok(Some(arrived)) => {
                drop(admission);
                let Arrived { sql_session, registration, seat } = arrived;
                let running = Arc::clone(&registration.running);
                let message_bytes_max = self.options.message_bytes_max;
                let over = sql_session.ended();
                let stop = shutdown.clone();
                let mut connection = Connection::new(inlet, outlet, sql_session, shutdown, running, message_bytes_max);
                connection.draining = self.options.draining.child_token();
                let mut serving = pin!(connection.serve());
                let ended = tokio::select! {
                    ended = &mut serving => ended,
                    () = over.cancelled() => {
                        stop.cancel();
                        serving.await
                    }
                };
                drop((registration, seat));
                ended
            }
            Ok(None) => (outlet, End::Gone),
            Err(end) => (outlet, end),
        };
        say_goodbye(outlet, end).await;
    }

    /// Finds out what a client speaks. `None`: it is gone.
    async fn meet(&self, socket: TcpStream, shutdown: &CancellationToken) -> Option<Met> {
        let mut first = [0];
        let peeked = tokio::select! {
            biased;
            // It is told so in its own protocol.
            () = shutdown.cancelled() => return Some(Met::Postgres(Socket::Plain(socket), Ok(BytesMut::new()))),
            peeked = tokio::time::timeout(self.options.auth_timeout, socket.peek(&mut first)) => peeked.ok()?.ok()?,
        };
        let first = (peeked == 1).then_some(first[0]);
        let meeting = negotiation::meet(socket, first, self.options.tls.as_deref());
        tokio::time::timeout(self.options.auth_timeout, meeting).await.ok()?
    }

    async fn give_to_flight(&self, socket: Socket) {
        let Some(flight) = &self.options.flight else { return };
        match Arc::clone(&self.flight_seats).try_acquire_owned() {
            Ok(seat) => drop(flight.send(FlightConnection::new(socket, seat)).await),
            Err(_) => tracing::warn!(peer = ?socket.origin().peer, "too many Flight clients: one is turned away"),
        }
    }

    /// From the first byte to an open session. `None` when the client only wanted the token, or to cancel a statement.
    async fn arrive(
        &self,
        inlet: &mut Inlet,
        outlet: &mut Outlet,
        origin: Origin,
        shutdown: &CancellationToken,
    ) -> Result<Option<Arrived>, End> {
        let identified = self.identify(inlet, outlet, &origin);
        let identified = tokio::time::timeout(self.options.auth_timeout, identified).await;
        let Some((greeting, role_oid, seat)) = identified.map_err(|_| End::Gone)?? else {
            return Ok(None);
        };
        inlet.allowance = Some(self.message_memory.allowance(&greeting.user));
        let registration = self.options.cancels.register(greeting.secret_bytes, shutdown.clone());
        let (pid, secret) = (registration.pid, &registration.secret);
        let sql_session = startup::welcome(outlet, &*self.front, greeting, role_oid, origin, pid, secret).await?;
        Ok(Some(Arrived { sql_session, registration, seat }))
    }

    /// Who it is, proven, with its role's oid; and a seat.
    async fn identify(
        &self,
        inlet: &mut Inlet,
        outlet: &mut Outlet,
        origin: &Origin,
    ) -> Result<Option<(Greeting, Option<u32>, OwnedSemaphorePermit)>, End> {
        let greeting = match startup::open(inlet, outlet).await? {
            Opening::Session(greeting) => greeting,
            Opening::Cancel { pid, secret } => {
                self.options.cancels.request(pid, &secret);
                self.front.forward_cancel(pid, &secret).await;
                return Ok(None);
            }
            Opening::TokenRequest => {
                outlet.output().extend_from_slice(&self.front.token().to_be_bytes());
                return outlet.flush().await.map(|()| None);
            }
        };
        let seat = Arc::clone(&self.seats)
            .try_acquire_owned()
            .map_err(|_| End::Fatal(Error::new(SqlState::TOO_MANY_CONNECTIONS, "sorry, too many clients already")))?;
        let role_oid =
            startup::authenticate(inlet, outlet, &*self.front, &greeting, origin, &*self.options.rng).await?;
        Ok(Some((greeting, role_oid, seat)))
    }
}

/// A client that was let in.
struct Arrived {
    sql_session: Box<dyn SqlSession>,
    registration: Registration,
    seat: OwnedSemaphorePermit,
}

/// Both directions of a connection. Without TLS they share nothing.
fn split(socket: Socket, opened: Result<BytesMut, End>) -> (Inlet, Outlet, Result<(), End>) {
    let (read, opened) = match opened {
        Ok(read) => (read, Ok(())),
        Err(end) => (BytesMut::new(), Err(end)),
    };
    let (inlet, outlet) = match socket {
        Socket::Plain(socket) => {
            let (reading, writing) = socket.into_split();
            (Inlet::new(reading, read), Outlet::new(writing))
        }
        socket => {
            let (reading, writing) = tokio::io::split(socket);
            (Inlet::new(reading, read), Outlet::new(writing))
        }
    };
    (inlet, outlet, opened)
}

async fn say_goodbye(mut outlet: Outlet, end: End) {
    let goodbye = async {
        if let End::Fatal(error) = end
            && outlet.feed(&error_response(&error, Gravity::Fatal)).is_ok()
        {
            // A client that cannot be told has left, which is what comes next anyway.
            let _ = outlet.flush().await;
        }
        outlet.shutdown().await;
    };
    let _ = tokio::time::timeout(GOODBYE_TIMEOUT, goodbye).await;
}
