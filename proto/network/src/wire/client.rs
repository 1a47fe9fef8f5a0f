//! `DataNode` as seen by a coordinator in another process, and `Publisher` as seen by a node. The connection is made on
//! first use and remade after a loss. After its first `hello`, a `GrpcNode` reaches only the process that answered it.

use super::channel::{PUBLISHED_WINDOW_BYTES, STREAM_WINDOW_BYTES, channel, endpoint};
use super::costs::pay;
use super::group_commit::GroupCommit;
use super::multiplex::{Multiplexer, REQUEST_BYTES_MAX};
use super::process::{KnownProcess, NodeClient};
use super::received::{Diversion, DivertingChannel, Messages};
use super::v1::call::Request;
use super::v1::call_reply::Answer;
use super::v1::data_node_client::DataNodeClient;
use super::v1::publisher_client::PublisherClient;
use super::{convert, error, health, v1};
use crate::tls::Encryption;
use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use prost::Message;
use proto::copies::{CopyRequest, Publication, PublishRequest};
use proto::data_node::{
    Changed, CommitMode, Digest, FragmentMessage, FragmentStream, FrameStream, Traffic, WriteStream,
};
use proto::health::DiskHealth;
use proto::ipc::{BatchDecoder, decode_body};
use proto::statistics::{ChangedSeries, ChangesRequest, Sample, SampleRequest};
use proto::tier::{ReplicaMove, SetAccess, TierStats};
use proto::{
    ChunkLayout, ChunkStats, ChunkWrite, ClusterId, CommitSeq, Error, FetchRequest, FragmentRequest, MESSAGE_BYTES_MAX,
    NodeChunks, NodeControl, NodeIdentity, NodeQueries, NodeReplicas, NodeStatus, NodeTransactions, Offer, Publisher,
    Reaction, ReplicaId, Result, Round, SqlState, SubTxn, TxnId, TxnOutcome, TxnStep,
};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// So few addresses are identified by a small call.
const FEW_ADDRESSES_BYTES: usize = 1 << 10;
/// A vote with more rows than this has a call of its own, because those of other transactions would wait for them.
const SHARED_VOTE_BYTES_MAX: usize = 32 << 10;

/// Three connections: rows of queries, which may be read slowly, and copies of replicas never hold up what keeps a cluster alive.
pub struct GrpcNode {
    client: NodeClient,
    queries: NodeClient,
    copies: NodeClient,
    /// On the connection of `client`.
    small_calls: Arc<Multiplexer>,
    commits: GroupCommit,
    process: KnownProcess,
}

impl GrpcNode {
    /// `address` is `host:port`. Does not connect yet; must be called inside a tokio runtime.
    ///
    /// # Errors
    /// `INVALID_PARAMETER_VALUE` when the address is not one.
    pub fn new(address: &str, encryption: &Encryption) -> Result<GrpcNode> {
        let endpoint = endpoint(address, STREAM_WINDOW_BYTES)?;
        let process = KnownProcess::default();
        let client = || {
            DataNodeClient::with_interceptor(channel(&endpoint, encryption), process.clone())
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .max_encoding_message_size(MESSAGE_BYTES_MAX)
        };
        let (client, queries, copies) = (client(), client(), client());
        let small_calls = Arc::new(Multiplexer::new(client.clone()));
        let commits = GroupCommit::new(client.clone(), Arc::clone(&small_calls));
        Ok(GrpcNode { client, queries, copies, small_calls, commits, process })
    }

    /// A channel is a handle; cloning it shares the connection.
    fn client(&self) -> NodeClient {
        self.client.clone()
    }
}

/// A node that publishes, in another process.
pub struct GrpcPublisher {
    client: PublisherClient<DivertingChannel>,
}

impl GrpcPublisher {
    /// As [`GrpcNode::new`].
    ///
    /// # Errors
    /// `INVALID_PARAMETER_VALUE` when the address is not one.
    pub fn new(address: &str, encryption: &Encryption) -> Result<GrpcPublisher> {
        let channel = channel(&endpoint(address, PUBLISHED_WINDOW_BYTES)?, encryption);
        Ok(GrpcPublisher { client: PublisherClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX) })
    }
}

#[async_trait]
impl Publisher for GrpcPublisher {
    async fn fetch(&self, request: FetchRequest) -> Result<FragmentStream> {
        let (mut client, answer) = (self.client.clone(), Diversion::default());
        client.fetch(answer.request(convert::fetch_to(request))).await.map_err(retry)?;
        Ok(decoded(answer.messages(), Traffic::default()).boxed())
    }

    async fn fetch_copy(&self, ticket: u64) -> Result<FrameStream> {
        let frames = self.client.clone().fetch_copy(v1::Number { value: ticket }).await.map_err(retry)?.into_inner();
        Ok(frames.map(|frame| Ok(frame.map_err(retry)?.frame)).boxed())
    }
}

/// gRPC would reset the stream of a request that is too large, which looks as if the connection was lost.
///
/// # Errors
/// `PROGRAM_LIMIT_EXCEEDED`.
pub(super) fn checked<M: Message>(request: M) -> Result<M> {
    let bytes = request.encoded_len();
    if bytes > MESSAGE_BYTES_MAX {
        let text = format!("request to a data node is too large: {bytes} bytes, maximum {MESSAGE_BYTES_MAX} bytes");
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
    }
    Ok(request)
}

fn retry(status: Status) -> Error {
    error::from_status(status, Reaction::Retry)
}

fn identify_to(txn: TxnId, claims: Vec<ChunkWrite>, only_checks: bool) -> v1::IdentifyRequest {
    let claims = claims.into_iter().map(convert::write_to).collect();
    v1::IdentifyRequest { txn: Some(convert::txn_to(txn)), claims, only_checks, wants_held: false }
}

impl GrpcNode {
    async fn call_identify(&self, request: v1::IdentifyRequest) -> Result<v1::IdentifyReply> {
        let request = checked(request)?;
        if request.encoded_len() <= FEW_ADDRESSES_BYTES {
            let answer = self.small_calls.call(Request::Identify(request)).await;
            return match answer.map_err(|failed| failed.into_error(Reaction::Retry))? {
                Some(Answer::Identified(reply)) => Ok(reply),
                _ => Err(Error::internal("a data node answered without the identities of rows")),
            };
        }
        Ok(self.client().identify(request).await.map_err(retry)?.into_inner())
    }
}

#[async_trait]
impl NodeControl for GrpcNode {
    async fn hello(&self) -> Result<NodeStatus> {
        let request =
            v1::HelloRequest { protocol: proto::version::protocol(), build: proto::version::build().to_owned() };
        let response = self.client().hello(request).await.map_err(retry)?;
        self.process.learn(&response);
        convert::status_from(response.into_inner())
    }

    fn process(&self) -> Option<u64> {
        self.process.get()
    }

    fn bind_to(&self, process: u64) -> Result<()> {
        self.process.assume(process);
        proto::data_node::check_process(self.process.get(), process)
    }

    async fn disk_health(&self) -> Result<Option<DiskHealth>> {
        let reply = self.client().read_disk_health(v1::Empty {}).await.map_err(retry)?;
        Ok(reply.into_inner().disk.map(health::disk_from))
    }

    async fn attach(&self, identity: NodeIdentity) -> Result<()> {
        self.client().attach(convert::attach_to(identity)).await.map_err(retry)?;
        Ok(())
    }

    async fn fence(&self, cluster: ClusterId, epoch: u64) -> Result<()> {
        let request = v1::FenceRequest { cluster: cluster.0.to_vec().into(), epoch };
        self.client().fence(request).await.map_err(retry)?;
        Ok(())
    }

    async fn adopt_time_zones(&self, rules: Bytes) -> Result<()> {
        self.client().adopt_time_zones(v1::TimeZones { rules }).await.map_err(retry)?;
        Ok(())
    }

    async fn grant_reserve(&self, txn: TxnId) -> Result<()> {
        let request = v1::TxnRequest { txn: Some(convert::txn_to(txn)) };
        self.client().grant_reserve(request).await.map_err(retry)?;
        Ok(())
    }

    async fn adopt_version(&self, version: u32) -> Result<()> {
        self.client().adopt_version(v1::ClusterVersion { version }).await.map_err(retry)?;
        Ok(())
    }
}

#[async_trait]
impl NodeTransactions for GrpcNode {
    async fn stage(&self, txn: TxnId, sub: SubTxn, continues: bool, writes: Vec<ChunkWrite>) -> Result<CommitSeq> {
        let request = checked(convert::stage_to(txn, sub, continues, writes))?;
        if request.encoded_len() <= REQUEST_BYTES_MAX {
            let staged = self.small_calls.call(Request::Stage(request)).await;
            return match staged.map_err(|failed| failed.into_error(Reaction::Abort))? {
                Some(Answer::Staged(reply)) => Ok(CommitSeq(reply.predecessor)),
                _ => Ok(CommitSeq::ZERO),
            };
        }
        let reply = self.client().stage(request).await.map_err(|s| error::from_status(s, Reaction::Abort))?;
        pay(reply.get_ref().cost);
        Ok(CommitSeq(reply.get_ref().predecessor))
    }

    async fn change(&self, txn: TxnId, sub: SubTxn, continues: bool, write: ChunkWrite) -> Result<Option<Changed>> {
        let request = checked(convert::stage_to(txn, sub, continues, vec![write]))?;
        let answer = self.small_calls.call(Request::Change(request)).await;
        let Some(Answer::Changed(changed)) = answer.map_err(|failed| failed.into_error(Reaction::Abort))? else {
            return Ok(None);
        };
        let writes = changed.writes.into_iter().map(convert::write_from).collect::<Result<_>>()?;
        let predecessor = CommitSeq(changed.predecessor);
        Ok(Some(Changed { writes, deleted: changed.deleted, is_quick: changed.is_quick, predecessor }))
    }

    async fn identify(&self, txn: TxnId, claims: Vec<ChunkWrite>) -> Result<Vec<Bytes>> {
        Ok(self.call_identify(identify_to(txn, claims, false)).await?.bodies)
    }

    async fn check_unremoved(&self, txn: TxnId, rows: Vec<ChunkWrite>) -> Result<()> {
        self.call_identify(identify_to(txn, rows, true)).await.map(drop)
    }

    async fn held(&self, txn: TxnId, locks: Vec<ChunkWrite>) -> Result<Vec<(i64, i64, i64)>> {
        let reply =
            self.call_identify(v1::IdentifyRequest { wants_held: true, ..identify_to(txn, locks, true) }).await?;
        Ok(reply.held.into_iter().map(|it| (it.replica, it.part, it.row)).collect())
    }

    async fn staged(&self, txn: TxnId, replicas: Vec<ReplicaId>) -> Result<WriteStream> {
        let mut ids = replicas.iter().map(|replica| replica.0);
        let Some(replica) = ids.next() else { return Ok(futures::stream::empty().boxed()) };
        let request = v1::StagedRequest { txn: Some(convert::txn_to(txn)), replica, more_replicas: ids.collect() };
        let writes = self.queries.clone().staged(request).await.map_err(retry)?.into_inner();
        Ok(writes.map(|write| convert::write_from(write.map_err(retry)?)).boxed())
    }

    async fn discard(&self, txn: TxnId, subs: Range<SubTxn>) -> Result<()> {
        let (from, until) = (subs.start.0, subs.end.0);
        let request = v1::DiscardRequest { txn: Some(convert::txn_to(txn)), from, until };
        self.small_calls
            .call(Request::Discard(request))
            .await
            .map(drop)
            .map_err(|failed| failed.into_error(Reaction::Abort))
    }

    async fn prepare(&self, txn: TxnId) -> Result<()> {
        self.commits.step(Round { txn, stage: None, step: TxnStep::Prepare }).await.map(drop)
    }

    async fn stage_and_prepare(&self, txn: TxnId, sub: SubTxn, writes: Vec<ChunkWrite>) -> Result<()> {
        let stage = Some((sub, writes.clone()));
        let is_small = writes.iter().map(|write| write.body.len()).sum::<usize>() <= SHARED_VOTE_BYTES_MAX;
        if is_small && self.commits.step(Round { txn, stage, step: TxnStep::Prepare }).await? {
            return Ok(());
        }
        // It takes long or has to wait, and keeps nobody else.
        let request = checked(convert::stage_to(txn, sub, false, writes))?;
        let reply = self.client().stage_and_prepare(request).await;
        pay(reply.map_err(|s| error::from_status(s, Reaction::Abort))?.get_ref().cost);
        Ok(())
    }

    async fn stage_and_commit(
        &self,
        txn: TxnId,
        sub: SubTxn,
        writes: Vec<ChunkWrite>,
        seq: CommitSeq,
        mode: CommitMode,
    ) -> Result<bool> {
        self.commits.step(Round { txn, stage: Some((sub, writes)), step: TxnStep::Commit(seq, mode) }).await
    }

    async fn commit(&self, txn: TxnId, seq: CommitSeq, mode: CommitMode) -> Result<()> {
        self.commits.step(Round { txn, stage: None, step: TxnStep::Commit(seq, mode) }).await.map(drop)
    }

    async fn abort(&self, txn: TxnId) -> Result<()> {
        let request = v1::TxnRequest { txn: Some(convert::txn_to(txn)) };
        self.client().abort(request).await.map_err(retry)?;
        Ok(())
    }

    async fn outcome(&self, txn: TxnId) -> Result<TxnOutcome> {
        let request = v1::TxnRequest { txn: Some(convert::txn_to(txn)) };
        convert::outcome_from(self.client().outcome(request).await.map_err(retry)?.into_inner())
    }
}

#[async_trait]
impl NodeQueries for GrpcNode {
    async fn execute(&self, fragment: FragmentRequest) -> Result<FragmentStream> {
        let is_brief = fragment.is_brief;
        let request = checked(convert::fragment_to(fragment))?;
        let traffic = Traffic { request_bytes: request.encoded_len() as u64, ..Traffic::default() };
        if is_brief && traffic.request_bytes <= REQUEST_BYTES_MAX as u64 {
            let answer = self.small_calls.call(Request::Execute(request.clone())).await;
            if let Some(Answer::Rows(whole)) = answer.map_err(|failed| failed.into_error(Reaction::Retry))? {
                let traffic = Traffic { messages: 1, answer_bytes: whole.encoded_len() as u64, ..traffic };
                let batches = whole.bodies.into_iter().map(|body| decode_body(body).map(FragmentMessage::Batch));
                let end = Ok(FragmentMessage::Metrics(whole.metrics, Some(traffic)));
                return Ok(futures::stream::iter(batches.chain([end])).boxed());
            }
        }
        let answer = Diversion::default();
        self.queries.clone().execute(answer.request(request)).await.map_err(retry)?;
        Ok(decoded(answer.messages(), traffic).boxed())
    }

    async fn offer(&self, offer: Offer) -> Result<()> {
        self.client().offer(checked(convert::offer_to(offer))?).await.map_err(retry)?;
        Ok(())
    }

    async fn sample(&self, request: SampleRequest) -> Result<Sample> {
        let reply = self.client().sample(convert::json_to(&request)).await.map_err(retry)?;
        convert::json_from(reply.get_ref())
    }
}

#[async_trait]
impl NodeChunks for GrpcNode {
    async fn advance_horizon(&self, horizon: CommitSeq, oldest_read: CommitSeq) -> Result<()> {
        self.client()
            .advance_horizon(v1::HorizonRequest { seq: horizon.0, oldest_read: oldest_read.0 })
            .await
            .map_err(retry)?;
        Ok(())
    }

    async fn chunk_stats(&self, chunks: Vec<ReplicaId>) -> Result<Vec<ChunkStats>> {
        let request = v1::ChunksRequest { chunks: convert::chunks_to(chunks) };
        let reply = self.client().chunk_stats(request).await.map_err(retry)?.into_inner();
        Ok(reply.chunks.into_iter().map(convert::stats_from).collect())
    }

    async fn set_indexes(&self, list: proto::IndexList) -> Result<()> {
        self.client().set_indexes(convert::indexes_to(&list)).await.map_err(retry)?;
        Ok(())
    }

    async fn index_sizes(&self, chunks: Vec<ReplicaId>) -> Result<Vec<proto::IndexSize>> {
        let request = v1::ChunksRequest { chunks: convert::chunks_to(chunks) };
        convert::indexes_from(self.client().index_sizes(request).await.map_err(retry)?.get_ref())
    }

    async fn changed_series(&self, request: ChangesRequest) -> Result<Vec<ChangedSeries>> {
        let reply = self.client().changed_series(convert::json_to(&request)).await.map_err(retry)?;
        convert::json_from(reply.get_ref())
    }

    async fn last_commits(&self, chunks: Vec<ReplicaId>) -> Result<Vec<CommitSeq>> {
        let request = v1::ChunksRequest { chunks: convert::chunks_to(chunks) };
        let reply = self.client().last_commits(request).await.map_err(retry)?.into_inner();
        Ok(reply.seqs.into_iter().map(CommitSeq).collect())
    }

    async fn purge(&self, step: proto::purge::PurgeStep) -> Result<proto::purge::PurgeAnswer> {
        let reply = self.copies.clone().purge(convert::json_to(&step)).await.map_err(retry)?;
        convert::json_from(reply.get_ref())
    }

    async fn seal_chunks(&self, chunks: Vec<ReplicaId>, layout: ChunkLayout) -> Result<()> {
        let layout = Some(convert::layout_to(layout));
        let request = v1::SealRequest { chunks: convert::chunks_to(chunks), layout };
        self.client().seal_chunks(request).await.map_err(retry)?;
        Ok(())
    }

    async fn drop_chunks(&self, chunks: Vec<ReplicaId>) -> Result<()> {
        let request = v1::ChunksRequest { chunks: convert::chunks_to(chunks) };
        self.client().drop_chunks(request).await.map_err(retry)?;
        Ok(())
    }
}

#[async_trait]
impl NodeReplicas for GrpcNode {
    async fn export(
        &self,
        replica: ReplicaId,
        after: CommitSeq,
        until: CommitSeq,
        epoch: u64,
        sets: SetAccess,
    ) -> Result<FrameStream> {
        let refers_to_sets = sets == SetAccess::Refer;
        let request = v1::ExportRequest { replica: replica.0, after: after.0, until: until.0, epoch, refers_to_sets };
        let frames = self.copies.clone().export(request).await.map_err(retry)?.into_inner();
        Ok(frames.map(|frame| Ok(frame.map_err(retry)?.frame)).boxed())
    }

    async fn import(&self, replica: ReplicaId, mut frames: FrameStream) -> Result<()> {
        let (sender, receiver) = tokio::sync::mpsc::channel(1);
        let feeding = async move {
            while let Some(frame) = frames.next().await {
                if sender.send(v1::Frame { replica: replica.0, frame: frame? }).await.is_err() {
                    // The call has ended, and says why.
                    break;
                }
            }
            Ok(())
        };
        let mut client = self.copies.clone();
        let call = async { client.import(ReceiverStream::new(receiver)).await.map_err(retry) };
        futures::future::try_join(feeding, call).await.map(drop)
    }

    async fn publish(&self, request: PublishRequest) -> Result<Publication> {
        let numbers = self.copies.clone().publish(convert::json_to(&request)).await.map_err(retry)?.into_inner();
        let mut progress = numbers.map(|number| Ok(number.map_err(retry)?.value)).boxed();
        let ticket = progress.next().await.ok_or_else(proto::data_node::cut_short)??;
        Ok(Publication { ticket, progress })
    }

    async fn copy(&self, request: CopyRequest) -> Result<u64> {
        Ok(self.copies.clone().copy(convert::json_to(&request)).await.map_err(retry)?.into_inner().value)
    }

    async fn digest(&self, replica: ReplicaId, snapshot: CommitSeq, sets: SetAccess) -> Result<Digest> {
        let refers_to_sets = sets == SetAccess::Refer;
        let request = v1::DigestRequest { replica: replica.0, snapshot: snapshot.0, refers_to_sets };
        let v1::DigestReply { rows, hash } = self.client().digest(request).await.map_err(retry)?.into_inner();
        Ok(Digest { rows, hash })
    }

    async fn move_replica(&self, request: ReplicaMove) -> Result<()> {
        self.copies.clone().move_replica(convert::json_to(&request)).await.map_err(retry)?;
        Ok(())
    }

    async fn tier_stats(&self, replicas: Vec<ReplicaId>, with_files: bool) -> Result<Vec<TierStats>> {
        let reply = self.copies.clone().tier_stats(convert::json_to(&(replicas, with_files))).await.map_err(retry)?;
        convert::json_from(reply.get_ref())
    }
}

struct Decoding {
    messages: Messages,
    decoder: BatchDecoder,
    ready: VecDeque<FragmentMessage>,
    traffic: Traffic,
}

/// The fragment's batches out of its messages. Ends after the first error.
fn decoded(messages: Messages, traffic: Traffic) -> impl futures::Stream<Item = Result<FragmentMessage>> {
    let start = Decoding { messages, decoder: BatchDecoder::default(), ready: VecDeque::new(), traffic };
    futures::stream::try_unfold(start, |mut state| async move {
        loop {
            if let Some(message) = state.ready.pop_front() {
                return Ok(Some((message, state)));
            }
            match state.messages.receive().await.map_err(retry)? {
                None => return Ok(None),
                Some(message) => {
                    state.traffic.messages += 1;
                    state.traffic.answer_bytes += message.len() as u64;
                    let message = v1::FragmentMessage::decode(message)
                        .map_err(|error| retry(Status::internal(error.to_string())))?;
                    pay(message.cost);
                    let batches = state.decoder.decode(message.ipc)?;
                    state.ready.extend(batches.into_iter().map(FragmentMessage::Batch));
                    if message.memory > 0 {
                        state.ready.push_back(FragmentMessage::Memory(proto::MemoryShare(message.memory)));
                    }
                    if !message.metrics.is_empty() {
                        state.ready.push_back(FragmentMessage::Metrics(message.metrics, Some(state.traffic)));
                    }
                }
            }
        }
    })
}
