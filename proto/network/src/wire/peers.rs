//! `Peer` over gRPC. Each coordinator opens one connection to each other one and speaks on it; what it hears comes on the
//! connections that others opened. Both sides introduce themselves first, and either may refuse the other.

use super::listener::serve;
use super::members::{Connector, members, only};
use super::tasks::Tasks;
use super::v1::coordinator_client::CoordinatorClient;
use super::v1::coordinator_server::{Coordinator as Service, CoordinatorServer};
use super::{convert, error, health, lease, v1};
use crate::tls::{Encryption, Member};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use hyper_util::client::legacy::connect::HttpConnector;
use proto::frames::Applicant;
use proto::health::StopTarget;
use proto::peer::ClockReading;
use proto::{Error, MESSAGE_BYTES_MAX, PEER_MESSAGE_BYTES_MAX, Peer, PeerIdentity, Reaction, Result, SqlState, boxed};
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::InterceptedService;
use tonic::service::Routes;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status, Streaming};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Pings find a peer that is gone without a word.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(500);
/// Till then the clients of a dead machine keep their locks.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// A snapshot of megabytes must not wait for an answer now and then.
const WINDOW_BYTES: u32 = 4 << 20;
/// Longer messages are sent in parts of it.
const PART_BYTES: usize = 2 << 20;
/// Parts between the sender and the connection.
const PARTS_AHEAD: usize = 16;
/// The other coordinator's clock is read at this interval.
const CLOCK_INTERVAL: Duration = Duration::from_millis(500);
/// Its health is read at this interval.
const HEALTH_INTERVAL: Duration = Duration::from_millis(250);

/// Hears what other coordinators say on `listener`, until `shutdown` completes. Gateways go to `applicants`.
#[boxed]
pub async fn serve_peer(
    peer: Arc<dyn Peer>,
    applicants: mpsc::Sender<Applicant>,
    listener: TcpListener,
    encryption: Encryption,
    shutdown: BoxFuture<'static, ()>,
) -> io::Result<()> {
    let service = CoordinatorServer::new(Ear { peer, applicants }).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let routes = Routes::new(InterceptedService::new(service, only(Member::Coordinator)));
    let serving = serve(members(listener, encryption), routes, Tasks::shared, |http| {
        http.keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
    });
    // Streams between coordinators have no end of their own to wait for.
    tokio::select! {
        served = serving => served,
        () = shutdown => Ok(()),
    }
}

struct Ear {
    applicants: mpsc::Sender<Applicant>,
    peer: Arc<dyn Peer>,
}

#[tonic::async_trait]
impl Service for Ear {
    type LeaseStream = BoxStream<'static, Result<v1::LeaseMessage, Status>>;

    async fn lease(
        &self,
        request: Request<Streaming<v1::LeaseMessage>>,
    ) -> Result<Response<Self::LeaseStream>, Status> {
        lease::accept(request.into_inner(), &self.applicants).await.map(Response::new)
    }

    async fn read_clock(&self, _: Request<v1::Empty>) -> Result<Response<v1::WallTime>, Status> {
        Ok(Response::new(v1::WallTime { now_us: self.peer.clock().now_us() }))
    }

    async fn read_health(&self, _: Request<v1::Empty>) -> Result<Response<v1::MemberHealth>, Status> {
        Ok(Response::new(health::member_to(self.peer.health())))
    }

    async fn check_stop(&self, request: Request<v1::StopTarget>) -> Result<Response<v1::Empty>, Status> {
        self.peer.check_stop(health::target_from(request.into_inner())).await.map_err(error::to_status)?;
        Ok(Response::new(v1::Empty {}))
    }

    async fn announce(&self, request: Request<v1::Announcement>) -> Result<Response<v1::AnnouncementReply>, Status> {
        let v1::Announcement { identity, body } = request.into_inner();
        let caller = identity.ok_or_else(|| Status::invalid_argument("a server introduces itself first"))?;
        let caller = convert::peer_from(caller).map_err(error::to_status)?;
        let body = self.peer.hear(caller, body).await.map_err(error::to_status)?;
        Ok(Response::new(v1::AnnouncementReply { body }))
    }

    type ShareStream = BoxStream<'static, Result<v1::PeerIdentity, Status>>;

    async fn share(&self, request: Request<Streaming<v1::PeerMessage>>) -> Result<Response<Self::ShareStream>, Status> {
        let mut messages = request.into_inner();
        let first = messages.message().await?.and_then(|first| first.identity);
        let caller = first.ok_or_else(|| Status::invalid_argument("a coordinator introduces itself first"))?;
        let caller = convert::peer_from(caller).map_err(error::to_status)?;
        let admitted = self.peer.admit(&caller);
        let introduction = convert::peer_to(self.peer.introduce());
        if let Err(refusal) = admitted {
            // A caller with an empty directory must learn that there is a cluster, or it would help to found another.
            return Ok(Response::new(stream::iter([Ok(introduction), Err(error::to_status(refusal))]).boxed()));
        }
        let peer = Arc::clone(&self.peer);
        // The answer's second half never comes: it ends when the caller stops speaking.
        let listening = async move {
            let mut heard = Heard::default();
            while let Ok(Some(part)) = messages.message().await {
                match heard.add(part) {
                    Ok(None) => {}
                    Ok(Some(whole)) => peer.receive(&whole),
                    // The connection ends with it.
                    Err(TooLong) => return,
                }
            }
        };
        let answer = stream::once(async move { Ok(introduction) });
        let silence = stream::once(listening).filter_map(|()| async { None });
        Ok(Response::new(answer.chain(silence).boxed()))
    }
}

/// The parts of one message that have come.
#[derive(Default)]
struct Heard(Vec<u8>);

struct TooLong;

impl Heard {
    /// The message, when this was its last part.
    fn add(&mut self, part: v1::PeerMessage) -> Result<Option<Bytes>, TooLong> {
        if self.0.is_empty() && !part.continues {
            return Ok(Some(part.log));
        }
        if self.0.len() + part.log.len() > PEER_MESSAGE_BYTES_MAX {
            return Err(TooLong);
        }
        self.0.extend_from_slice(&part.log);
        Ok((!part.continues).then(|| std::mem::take(&mut self.0).into()))
    }
}

/// At least one, in order.
fn parts(mut log: Bytes) -> impl Iterator<Item = v1::PeerMessage> {
    let mut is_over = false;
    std::iter::from_fn(move || {
        if is_over {
            return None;
        }
        let part = log.split_to(log.len().min(PART_BYTES));
        is_over = log.is_empty();
        Some(v1::PeerMessage { identity: None, log: part, continues: !is_over })
    })
}

/// Speaks to coordinator `member` at `address` (`host:port`) whatever comes out of `messages`, until the connection is
/// lost. Those that wait when a connection is made go out on it.
///
/// # Errors
/// Always: why it was lost, or why one side refused the other.
#[boxed]
pub async fn share(
    address: &str,
    member: u64,
    encryption: &Encryption,
    peer: &dyn Peer,
    messages: &mut (dyn Stream<Item = Bytes> + Send + Unpin),
) -> Error {
    match try_share(address, member, encryption, peer, messages).await {
        Ok(()) => Error::new(SqlState::CONNECTION_FAILURE, "the connection was closed").reaction(Reaction::Retry),
        Err(error) => error,
    }
}

/// Calls `Peer::check_stop` of the coordinator at `address`.
///
/// # Errors
/// Its answer, or why it gave none.
#[boxed]
pub async fn check_stop_at(address: &str, encryption: &Encryption, target: StopTarget) -> Result<()> {
    let mut client = connect(address, encryption).await?;
    let answer = client.check_stop(health::target_to(target)).await;
    answer.map(drop).map_err(|status| error::from_status(status, Reaction::Retry))
}

/// A connection to another server, for announcements.
pub struct PeerClient(CoordinatorClient<Channel>);

impl PeerClient {
    /// # Errors
    /// 08001 when no member answers at `address`.
    #[boxed]
    pub async fn connect(address: &str, encryption: &Encryption) -> Result<PeerClient> {
        connect(address, encryption).await.map(PeerClient)
    }

    /// Calls `Peer::hear`.
    ///
    /// # Errors
    /// Its answer, or why it gave none.
    #[boxed]
    pub async fn announce(&mut self, me: PeerIdentity, body: Bytes) -> Result<Bytes> {
        let answer = self.0.announce(v1::Announcement { identity: Some(convert::peer_to(me)), body }).await;
        answer.map(|reply| reply.into_inner().body).map_err(|status| error::from_status(status, Reaction::Retry))
    }
}

/// A connection of its own.
pub(super) async fn connect(address: &str, encryption: &Encryption) -> Result<CoordinatorClient<Channel>> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|e| {
        Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid coordinator address \"{address}\": {e}"))
    })?;
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    let channel = endpoint
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .executor(Tasks::shared())
        .connect_with_connector(Connector::new(connector, encryption, Member::Coordinator))
        .await
        .map_err(|e| Error::new(SqlState::CANNOT_CONNECT, error::causes(&e)).reaction(Reaction::Retry))?;
    Ok(CoordinatorClient::new(channel).max_encoding_message_size(MESSAGE_BYTES_MAX))
}

async fn try_share(
    address: &str,
    member: u64,
    encryption: &Encryption,
    peer: &dyn Peer,
    messages: &mut (dyn Stream<Item = Bytes> + Send + Unpin),
) -> Result<()> {
    let lost = |status: Status| match status.details().is_empty() {
        // It broke; a refusal has details.
        true => Error::new(SqlState::CONNECTION_FAILURE, "the connection was lost")
            .detail(status.message().to_owned())
            .reaction(Reaction::Retry),
        false => error::from_status(status, Reaction::Retry),
    };
    let mut client = connect(address, encryption).await?;
    let (outgoing, queue) = mpsc::channel(PARTS_AHEAD);
    let hello =
        v1::PeerMessage { identity: Some(convert::peer_to(peer.introduce())), log: Bytes::new(), continues: false };
    outgoing.try_send(hello).expect("the channel is empty");
    let mut answers = client.share(ReceiverStream::new(queue)).await.map_err(lost)?.into_inner();
    let answer = answers.message().await.map_err(lost)?;
    let answer = answer.ok_or_else(|| Error::new(SqlState::PROTOCOL_VIOLATION, "no introduction"))?;
    let other: PeerIdentity = convert::peer_from(answer)?;
    if other.member != member {
        let text = format!("{address} is coordinator {}, not {member}", other.member);
        return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text));
    }
    peer.found(&other);
    peer.admit(&other)?;
    let speaking = async {
        loop {
            tokio::select! {
                // Nothing comes but the end.
                ended = answers.message() => return ended.map(drop).map_err(lost),
                message = messages.next() => {
                    let Some(log) = message else { return Ok(()) };
                    for part in parts(log) {
                        if outgoing.send(part).await.is_err() {
                            return Ok(());
                        }
                    }
                }
            }
        }
    };
    tokio::select! {
        ended = speaking => ended,
        never = read_health(client.clone(), member, peer) => match never {},
        never = read_clocks(client, member, peer) => match never {},
    }
}

/// Reads the member's clock until it is dropped. A lost connection is noticed by the stream of messages.
async fn read_clocks(mut client: CoordinatorClient<Channel>, member: u64, peer: &dyn Peer) -> Infallible {
    loop {
        let asked = peer.clock().elapsed();
        if let Ok(answer) = client.read_clock(v1::Empty {}).await {
            let (now_us, answered) = (answer.into_inner().now_us, peer.clock().elapsed());
            peer.compare_clock(member, ClockReading { now_us, asked, answered });
        }
        tokio::time::sleep(CLOCK_INTERVAL).await;
    }
}

/// The same for its health.
async fn read_health(mut client: CoordinatorClient<Channel>, member: u64, peer: &dyn Peer) -> Infallible {
    loop {
        let asked = peer.clock().elapsed();
        if let Ok(answer) = client.read_health(v1::Empty {}).await {
            peer.note_health(member, asked, health::member_from(answer.into_inner()));
        }
        tokio::time::sleep(HEALTH_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_of_any_length_comes_back_from_its_parts() {
        let mut heard = Heard::default();
        for length in [0, 1, PART_BYTES - 1, PART_BYTES, PART_BYTES + 1, 3 * PART_BYTES] {
            let log = Bytes::from((0..length).map(|at| (at % 251) as u8).collect::<Vec<_>>());
            let parts = parts(log.clone()).collect::<Vec<_>>();
            assert_eq!(parts.len(), length.div_ceil(PART_BYTES).max(1));
            let mut wholes = parts.into_iter().filter_map(|part| heard.add(part).ok().expect("not too long"));
            assert!(wholes.next() == Some(log) && wholes.next().is_none(), "{length} bytes");
        }
    }

    #[test]
    fn a_message_without_end_does_not_fill_the_memory() {
        let mut heard = Heard::default();
        let part = v1::PeerMessage { identity: None, log: vec![7; 64 << 20].into(), continues: true };
        let taken = (0..1000).take_while(|_| heard.add(part.clone()).is_ok()).count();
        assert_eq!(taken * part.log.len(), PEER_MESSAGE_BYTES_MAX);
    }
}
