//! The gRPC face of a node: unpack, call the `DataNode` or `Publisher`, pack.

use super::convert::Stage;
use super::costs::cost_to;
use super::framed::{self, Framed, Pieces};
use super::listener::serve;
use super::members::{members, only};
use super::process::ProcessId;
use super::tasks::Tasks;
use super::v1::data_node_server::{DataNode as Service, DataNodeServer};
use super::v1::publisher_server::{Publisher as PublisherService, PublisherServer};
use super::{convert, error, health, multiplex, v1};
use crate::tls::{Encryption, Member};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt};
use hyper::server::conn::http2::Builder;
use prost::Message;
use proto::boxed;
use proto::copies::Publication;
use proto::cost::{self, Account, Cost};
use proto::data_node::{DataNode, FragmentMessage, FragmentStream};
use proto::ipc::BatchEncoder;
use proto::tier::SetAccess;
use proto::{BATCH_BYTES_MAX, CommitSeq, Error, MESSAGE_BYTES_MAX, Publisher, Reaction, ReplicaId, SqlState};
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::codegen::InterceptedService;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

/// More streams than this on one connection wait at the client.
const STREAMS_MAX: u32 = 1024;
const HEADER_BYTES_MAX: u32 = 16 << 10;
/// Streams that were dropped before the node came to look at them: a busy one finds as many as the socket holds, for a query
/// with LIMIT drops those it does not need. At its limit, 20 unless told, h2 closes the connection with everybody's queries on
/// it. That is meant for strangers, and coordinators are none.
const DROPPED_STREAMS_MAX: usize = usize::MAX;
/// Longer batches of a result are sent in parts of it.
const PART_BYTES: usize = 16 << 20;
/// The key of `FragmentMessage::ipc`: field 1, with a length.
const IPC_KEY: u64 = (1 << 3) | 2;
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// A short fragment is done within it.
const FIRST_WAIT: Duration = Duration::from_millis(5);
/// How often a running fragment reports its cost. One that is cancelled sends no last message.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// Serves `node` on `listener` until `shutdown` completes; calls under way are finished first. With TLS, coordinators may call
/// the `DataNode`, and data nodes the `Publisher`.
pub async fn serve_node<N: DataNode + Publisher>(
    node: Arc<N>,
    listener: TcpListener,
    encryption: Encryption,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()> {
    serve_roles(node.clone(), node, listener, encryption, Box::pin(shutdown)).await
}

#[boxed]
async fn serve_roles(
    node: Arc<dyn DataNode>,
    publisher: Arc<dyn Publisher>,
    listener: TcpListener,
    encryption: Encryption,
    shutdown: BoxFuture<'static, ()>,
) -> io::Result<()> {
    let (serving, stopping) = watch::channel(());
    let process = ProcessId::new(node.process());
    let adapter = Adapter { node, stopping: stopping.clone(), process: process.clone() };
    let service = DataNodeServer::new(adapter)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let service = InterceptedService::new(Framed(service), process.clone());
    let publisher = PublisherServer::new(Adapter { node: publisher, stopping, process })
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let routes = Routes::new(InterceptedService::new(service, only(Member::Coordinator)))
        .add_service(InterceptedService::new(Framed(publisher), only(Member::Node)));
    let connections = members(listener, encryption).take_until(shutdown.map(|()| drop(serving)));
    serve(connections, routes, || Tasks::Separate, configure).await
}

fn configure(http: &mut Builder<Tasks>) -> &mut Builder<Tasks> {
    http.max_concurrent_streams(STREAMS_MAX)
        .max_pending_accept_reset_streams(DROPPED_STREAMS_MAX)
        .max_header_list_size(HEADER_BYTES_MAX)
        .max_frame_size(framed::FRAME_BYTES_MAX)
        .keep_alive_interval(KEEPALIVE_INTERVAL)
}

struct Adapter<N: ?Sized> {
    node: Arc<N>,
    /// Closed when no further calls are taken.
    stopping: watch::Receiver<()>,
    process: ProcessId,
}

type Reply<T> = Result<Response<T>, Status>;

pub(super) async fn identify(node: &dyn DataNode, request: v1::IdentifyRequest) -> proto::Result<v1::IdentifyReply> {
    let txn = convert::txn_from(request.txn)?;
    let claims = request.claims.into_iter().map(convert::write_from).collect::<proto::Result<Vec<_>>>()?;
    let mut reply = v1::IdentifyReply::default();
    if request.wants_held {
        let held = node.held(txn, claims).await?;
        reply.held.extend(held.into_iter().map(|(replica, part, row)| v1::RowAddress { replica, part, row }));
    } else if request.only_checks {
        node.check_unremoved(txn, claims).await?;
    } else {
        reply.bodies = node.identify(txn, claims).await?;
    }
    Ok(reply)
}

fn empty(result: Result<(), Error>) -> Reply<v1::Empty> {
    result.map(|()| Response::new(v1::Empty {})).map_err(error::to_status)
}

#[tonic::async_trait]
impl Service for Adapter<dyn DataNode> {
    async fn hello(&self, request: Request<v1::HelloRequest>) -> Reply<v1::NodeStatus> {
        let request = request.into_inner();
        if let Err(mut refusal) = proto::version::check("the coordinator", request.protocol, None) {
            refusal.code = SqlState::DATA_NODE_INVALID_CONFIG;
            return Err(error::to_status(refusal));
        }
        let status = self.node.hello().await.map_err(error::to_status)?;
        Ok(self.process.add_to(Response::new(convert::status_to(status))))
    }

    async fn read_disk_health(&self, _: Request<v1::Empty>) -> Reply<v1::DiskHealthReply> {
        let disk = self.node.disk_health().await.map_err(error::to_status)?;
        Ok(Response::new(v1::DiskHealthReply { disk: disk.map(health::disk_to) }))
    }

    async fn attach(&self, request: Request<v1::AttachRequest>) -> Reply<v1::Empty> {
        let identity = convert::attach_from(request.into_inner()).map_err(error::to_status)?;
        empty(self.node.attach(identity).await)
    }

    async fn fence(&self, request: Request<v1::FenceRequest>) -> Reply<v1::Empty> {
        let request = request.into_inner();
        let cluster = convert::cluster_from(&request.cluster).map_err(error::to_status)?;
        empty(self.node.fence(cluster, request.epoch).await)
    }

    async fn grant_reserve(&self, request: Request<v1::TxnRequest>) -> Reply<v1::Empty> {
        let txn = convert::txn_from(request.into_inner().txn).map_err(error::to_status)?;
        empty(self.node.grant_reserve(txn).await)
    }

    async fn adopt_version(&self, request: Request<v1::ClusterVersion>) -> Reply<v1::Empty> {
        empty(self.node.adopt_version(request.into_inner().version).await)
    }

    async fn adopt_time_zones(&self, request: Request<v1::TimeZones>) -> Reply<v1::Empty> {
        empty(self.node.adopt_time_zones(request.into_inner().rules).await)
    }

    async fn stage(&self, request: Request<v1::StageRequest>) -> Reply<v1::StageReply> {
        let Stage { txn, sub, continues, writes } =
            convert::stage_from(request.into_inner()).map_err(error::to_status)?;
        let (staged, cost) = cost::measured(self.node.stage(txn, sub, continues, writes)).await;
        Ok(Response::new(v1::StageReply { predecessor: staged.map_err(error::to_status)?.0, cost: cost_to(cost) }))
    }

    type MultiplexStream = BoxStream<'static, Result<v1::CallReply, Status>>;

    async fn multiplex(&self, request: Request<Streaming<v1::Call>>) -> Reply<Self::MultiplexStream> {
        let mut stopping = self.stopping.clone();
        let stopping = async move { drop(stopping.changed().await) };
        Ok(Response::new(multiplex::serve(Arc::clone(&self.node), request.into_inner(), stopping.boxed())))
    }

    async fn stage_and_prepare(&self, request: Request<v1::StageRequest>) -> Reply<v1::StageReply> {
        let Stage { txn, sub, writes, .. } = convert::stage_from(request.into_inner()).map_err(error::to_status)?;
        let (prepared, cost) = cost::measured(self.node.stage_and_prepare(txn, sub, writes)).await;
        prepared.map_err(error::to_status)?;
        Ok(Response::new(v1::StageReply { predecessor: 0, cost: cost_to(cost) }))
    }

    async fn step_all(&self, request: Request<v1::StepAllRequest>) -> Reply<v1::StepAllReply> {
        let (reply, cost) = cost::measured(Box::pin(step_all(self.node.as_ref(), request.into_inner()))).await;
        Ok(Response::new(v1::StepAllReply { cost: cost_to(cost), ..reply.map_err(error::to_status)? }))
    }

    async fn abort(&self, request: Request<v1::TxnRequest>) -> Reply<v1::Empty> {
        let txn = convert::txn_from(request.into_inner().txn).map_err(error::to_status)?;
        empty(self.node.abort(txn).await)
    }

    async fn outcome(&self, request: Request<v1::TxnRequest>) -> Reply<v1::OutcomeReply> {
        let txn = convert::txn_from(request.into_inner().txn).map_err(error::to_status)?;
        let outcome = self.node.outcome(txn).await.map_err(error::to_status)?;
        Ok(Response::new(convert::outcome_to(outcome)))
    }

    type ExecuteStream = BoxStream<'static, Result<v1::FragmentMessage, Status>>;

    async fn execute(&self, request: Request<v1::FragmentRequest>) -> Reply<Self::ExecuteStream> {
        let fragment = convert::fragment_from(request.into_inner()).map_err(error::to_status)?;
        let answers = fragment.shuffle.publishes.is_none();
        let account = Account::default();
        let stream = account.clone().charging(self.node.execute(fragment)).await.map_err(error::to_status)?;
        let mut answer = Box::pin(encoded(stream, account).peekable());
        if answers {
            // What is ready by then leaves with the headers, in one piece.
            let _ = tokio::time::timeout(FIRST_WAIT, answer.as_mut().peek()).await;
        }
        Ok(framed::reply(answer))
    }

    async fn offer(&self, request: Request<v1::OfferRequest>) -> Reply<v1::Empty> {
        let offer = convert::offer_from(request.into_inner()).map_err(error::to_status)?;
        empty(self.node.offer(offer).await)
    }

    async fn advance_horizon(&self, request: Request<v1::HorizonRequest>) -> Reply<v1::Empty> {
        let v1::HorizonRequest { seq, oldest_read } = request.into_inner();
        empty(self.node.advance_horizon(CommitSeq(seq), CommitSeq(oldest_read)).await)
    }

    async fn chunk_stats(&self, request: Request<v1::ChunksRequest>) -> Reply<v1::ChunkStatsReply> {
        let chunks = convert::chunks_from(request.into_inner().chunks);
        let stats = self.node.chunk_stats(chunks).await.map_err(error::to_status)?;
        Ok(Response::new(v1::ChunkStatsReply { chunks: stats.into_iter().map(convert::stats_to).collect() }))
    }

    async fn set_indexes(&self, request: Request<v1::Indexes>) -> Reply<v1::Empty> {
        let list = convert::indexes_from(request.get_ref()).map_err(error::to_status)?;
        empty(self.node.set_indexes(list).await)
    }

    async fn index_sizes(&self, request: Request<v1::ChunksRequest>) -> Reply<v1::Indexes> {
        let chunks = convert::chunks_from(request.into_inner().chunks);
        Ok(Response::new(convert::indexes_to(&self.node.index_sizes(chunks).await.map_err(error::to_status)?)))
    }

    async fn sample(&self, request: Request<v1::Json>) -> Reply<v1::Json> {
        let request = convert::json_from(request.get_ref()).map_err(error::to_status)?;
        Ok(Response::new(convert::json_to(&self.node.sample(request).await.map_err(error::to_status)?)))
    }

    async fn changed_series(&self, request: Request<v1::Json>) -> Reply<v1::Json> {
        let request = convert::json_from(request.get_ref()).map_err(error::to_status)?;
        Ok(Response::new(convert::json_to(&self.node.changed_series(request).await.map_err(error::to_status)?)))
    }

    async fn last_commits(&self, request: Request<v1::ChunksRequest>) -> Reply<v1::LastCommitsReply> {
        let chunks = convert::chunks_from(request.into_inner().chunks);
        let seqs = self.node.last_commits(chunks).await.map_err(error::to_status)?;
        Ok(Response::new(v1::LastCommitsReply { seqs: seqs.into_iter().map(|seq| seq.0).collect() }))
    }

    async fn purge(&self, request: Request<v1::Json>) -> Reply<v1::Json> {
        let step = convert::json_from(request.get_ref()).map_err(error::to_status)?;
        let answer = self.node.purge(step).await.map_err(error::to_status)?;
        Ok(Response::new(convert::json_to(&answer)))
    }

    async fn seal_chunks(&self, request: Request<v1::SealRequest>) -> Reply<v1::Empty> {
        let v1::SealRequest { chunks, layout } = request.into_inner();
        let layout = convert::layout_from(layout).map_err(error::to_status)?;
        empty(self.node.seal_chunks(convert::chunks_from(chunks), layout).await)
    }

    async fn drop_chunks(&self, request: Request<v1::ChunksRequest>) -> Reply<v1::Empty> {
        let chunks = convert::chunks_from(request.into_inner().chunks);
        empty(self.node.drop_chunks(chunks).await)
    }

    async fn identify(&self, request: Request<v1::IdentifyRequest>) -> Reply<v1::IdentifyReply> {
        identify(self.node.as_ref(), request.into_inner()).await.map(Response::new).map_err(error::to_status)
    }

    type StagedStream = BoxStream<'static, Result<v1::ChunkWrite, Status>>;

    async fn staged(&self, request: Request<v1::StagedRequest>) -> Reply<Self::StagedStream> {
        let v1::StagedRequest { txn, replica, more_replicas } = request.into_inner();
        let replicas = [replica].into_iter().chain(more_replicas).map(ReplicaId).collect();
        let txn = convert::txn_from(txn).map_err(error::to_status)?;
        let writes = self.node.staged(txn, replicas).await.map_err(error::to_status)?;
        Ok(Response::new(writes.map(|write| write.map(convert::write_to).map_err(error::to_status)).boxed()))
    }

    type ExportStream = BoxStream<'static, Result<v1::Frame, Status>>;

    async fn export(&self, request: Request<v1::ExportRequest>) -> Reply<Self::ExportStream> {
        let v1::ExportRequest { replica, after, until, epoch, refers_to_sets } = request.into_inner();
        let sets = if refers_to_sets { SetAccess::Refer } else { SetAccess::Read };
        let frames = self.node.export(ReplicaId(replica), CommitSeq(after), CommitSeq(until), epoch, sets).await;
        let packed =
            move |frame: proto::Result<Bytes>| Ok(v1::Frame { replica, frame: frame.map_err(error::to_status)? });
        Ok(Response::new(frames.map_err(error::to_status)?.map(packed).boxed()))
    }

    async fn import(&self, request: Request<Streaming<v1::Frame>>) -> Reply<v1::Empty> {
        let mut messages = request.into_inner();
        let first = messages.message().await?.ok_or_else(|| Status::invalid_argument("an import without frames"))?;
        let rest = messages.map(|message| Ok(message.map_err(|s| error::from_status(s, Reaction::Retry))?.frame));
        let frames = futures::stream::iter([Ok(first.frame)]).chain(rest).boxed();
        empty(self.node.import(ReplicaId(first.replica), frames).await)
    }

    type PublishStream = BoxStream<'static, Result<v1::Number, Status>>;

    async fn publish(&self, request: Request<v1::Json>) -> Reply<Self::PublishStream> {
        let request = convert::json_from(request.get_ref()).map_err(error::to_status)?;
        let Publication { ticket, progress } = self.node.publish(request).await.map_err(error::to_status)?;
        let packed = |number: proto::Result<u64>| Ok(v1::Number { value: number.map_err(error::to_status)? });
        Ok(Response::new(futures::stream::iter([Ok(ticket)]).chain(progress).map(packed).boxed()))
    }

    async fn copy(&self, request: Request<v1::Json>) -> Reply<v1::Number> {
        let request = convert::json_from(request.get_ref()).map_err(error::to_status)?;
        Ok(Response::new(v1::Number { value: self.node.copy(request).await.map_err(error::to_status)? }))
    }

    async fn digest(&self, request: Request<v1::DigestRequest>) -> Reply<v1::DigestReply> {
        let v1::DigestRequest { replica, snapshot, refers_to_sets } = request.into_inner();
        let sets = if refers_to_sets { SetAccess::Refer } else { SetAccess::Read };
        let digest = self.node.digest(ReplicaId(replica), CommitSeq(snapshot), sets).await.map_err(error::to_status)?;
        Ok(Response::new(v1::DigestReply { rows: digest.rows, hash: digest.hash }))
    }

    async fn move_replica(&self, request: Request<v1::Json>) -> Reply<v1::Empty> {
        let request = convert::json_from(request.get_ref()).map_err(error::to_status)?;
        empty(self.node.move_replica(request).await)
    }

    async fn tier_stats(&self, request: Request<v1::Json>) -> Reply<v1::Json> {
        let (replicas, with_files) = convert::json_from(request.get_ref()).map_err(error::to_status)?;
        let stats = self.node.tier_stats(replicas, with_files).await.map_err(error::to_status)?;
        Ok(Response::new(convert::json_to(&stats)))
    }
}

#[tonic::async_trait]
impl PublisherService for Adapter<dyn Publisher> {
    type FetchStream = BoxStream<'static, Result<v1::FragmentMessage, Status>>;

    async fn fetch(&self, request: Request<v1::FetchRequest>) -> Reply<Self::FetchStream> {
        let request = convert::fetch_from(request.into_inner()).map_err(error::to_status)?;
        let account = Account::default();
        let stream = account.clone().charging(self.node.fetch(request)).await.map_err(error::to_status)?;
        Ok(framed::reply(encoded(stream, account).boxed()))
    }

    type FetchCopyStream = BoxStream<'static, Result<v1::Frame, Status>>;

    async fn fetch_copy(&self, request: Request<v1::Number>) -> Reply<Self::FetchCopyStream> {
        let frames = self.node.fetch_copy(request.into_inner().value).await.map_err(error::to_status)?;
        let packed =
            |frame: proto::Result<Bytes>| Ok(v1::Frame { replica: 0, frame: frame.map_err(error::to_status)? });
        Ok(Response::new(frames.map(packed).boxed()))
    }
}

pub(super) async fn step_all(node: &dyn DataNode, request: v1::StepAllRequest) -> proto::Result<v1::StepAllReply> {
    let rounds = request.rounds.into_iter().map(convert::round_from).collect::<proto::Result<Vec<_>>>()?;
    let outcome = |outcome: proto::Result<bool>| match outcome {
        Ok(done) => v1::RoundOutcome { done, failure: None },
        Err(error) => v1::RoundOutcome { done: false, failure: Some(error::to_failure(error)) },
    };
    Ok(v1::StepAllReply { outcomes: node.step_all(rounds).await.into_iter().map(outcome).collect(), cost: None })
}

/// Wire messages of each batch; the IPC schema rides with the first, the end of the IPC stream with the metrics.
/// `account` is that of the fragment.
fn encoded(mut stream: FragmentStream, account: Account) -> impl Stream<Item = Result<Pieces, Status>> {
    let mut encoder: Option<BatchEncoder> = None;
    let mut pause = Box::pin(tokio::time::sleep(REPORT_INTERVAL));
    futures::stream::poll_fn(move |context| {
        while pause.poll_unpin(context).is_ready() {
            pause.set(tokio::time::sleep(REPORT_INTERVAL));
            let cost = account.take();
            if cost != Cost::default() {
                return Poll::Ready(Some(Ok(alone(&v1::FragmentMessage { cost: cost_to(cost), ..<_>::default() }))));
            }
        }
        account.charge(|| {
            let message = std::task::ready!(stream.poll_next_unpin(context));
            let pieces = message.map(|message| message.and_then(|message| packed(message, &mut encoder, &account)));
            Poll::Ready(pieces.map(|pieces| pieces.map_err(error::to_status)))
        })
    })
}

fn alone(message: &v1::FragmentMessage) -> Pieces {
    let mut pieces = Pieces::default();
    pieces.push_message(&message.encode_to_vec(), Pieces::default());
    pieces
}

fn packed(message: FragmentMessage, encoder: &mut Option<BatchEncoder>, account: &Account) -> proto::Result<Pieces> {
    match message {
        FragmentMessage::Metrics(metrics, _) => {
            let ipc = encoder.take().map(BatchEncoder::finish).transpose()?.unwrap_or_default();
            Ok(alone(&v1::FragmentMessage { ipc, metrics, memory: 0, cost: cost_to(account.take()) }))
        }
        FragmentMessage::Memory(share) => Ok(alone(&v1::FragmentMessage { memory: share.0, ..<_>::default() })),
        FragmentMessage::Batch(batch) => {
            let encoder = match encoder {
                Some(encoder) => encoder,
                none => none.insert(BatchEncoder::new(&batch.schema())?),
            };
            parts(encoder.encode(&batch)?.into())
        }
    }
}

/// Batches are cut by rows before, so that only a row that is very long has several.
///
/// # Errors
/// `PROGRAM_LIMIT_EXCEEDED` for one beyond all bounds.
fn parts(mut ipc: Pieces) -> proto::Result<Pieces> {
    if ipc.len() > BATCH_BYTES_MAX {
        let text = format!("row of a result is too big: {} bytes, maximum {BATCH_BYTES_MAX} bytes", ipc.len());
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
    }
    let mut parts = Pieces::default();
    while !ipc.is_empty() {
        let part = ipc.split_to(PART_BYTES);
        parts.push_message([padded_varint(IPC_KEY), padded_varint(part.len() as u64)].as_flattened(), part);
    }
    Ok(parts)
}

/// A varint of eight bytes. After two of them, Arrow's buffers are aligned within the message, and the receiver need not move them.
fn padded_varint(value: u64) -> [u8; 8] {
    std::array::from_fn(|at| ((value >> (7 * at)) as u8 & 0x7f) | (u8::from(at < 7) << 7))
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{ArrayRef, RecordBatch, StringArray};
    use proto::ipc::BatchDecoder;

    #[test]
    fn a_row_longer_than_a_message_arrives_whole() {
        let batch = |bytes| {
            let text: ArrayRef = Arc::new(StringArray::from(vec!["x".repeat(bytes)]));
            RecordBatch::try_from_iter([("a", text)]).unwrap()
        };
        let (long, short) = (batch(2 * PART_BYTES), batch(1));
        let mut encoder = None;
        let account = Account::default();
        let mut packed =
            |batch: &RecordBatch| packed(FragmentMessage::Batch(batch.clone()), &mut encoder, &account).unwrap();
        let messages = [packed(&long), packed(&short)].map(Pieces::decoded::<v1::FragmentMessage>);
        assert_eq!(messages.each_ref().map(Vec::len), [3, 1]);
        let mut decoder = BatchDecoder::default();
        let arrived = messages.concat().into_iter().flat_map(|message| decoder.decode(message.ipc).unwrap());
        assert!(arrived.eq([long, short]));
    }

    #[test]
    fn a_row_beyond_all_bounds_is_refused_in_words() {
        let zeros = |count| Pieces::from(vec![Bytes::from(vec![0_u8; count])]);
        assert!(parts(zeros(BATCH_BYTES_MAX)).is_ok());
        let error = parts(zeros(BATCH_BYTES_MAX + 1)).unwrap_err();
        assert_eq!(error.code, SqlState::PROGRAM_LIMIT_EXCEEDED);
    }
}
