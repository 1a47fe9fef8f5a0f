//! What every `DataNode` promises, as sentences. Each runs on the node itself and on the gRPC client in front of one;
//! a coordinator must not be able to tell them apart. How fragments are computed is tested beside the code of `node`; what
//! callers may do to a connection that they share, in `link`.

use arrow::array::{ArrayRef, Int64Array, RecordBatch, StringArray, TimestampMicrosecondArray};
use arrow::datatypes::{DataType, Field, Schema, TimeUnit};
use futures::StreamExt;
use network::wire::{GrpcNode, serve_node};
use node::{Node, NodeOptions, OverGrpc};
use proto::data_node::FIELD_ID;
use proto::{
    ChunkLayout, ChunkWrite, ClusterId, ColumnId, CommitMode, CommitSeq, DataNode, Error, FragmentRequest,
    NodeIdentity, PROTOCOL, QueryId, Reaction, ReplicaId, SqlState, SubTxn, SystemClock, SystemRng, TableId, TxnId,
    TxnOutcome, UniqueKey, WriteKind, ipc,
};
use std::path::Path;
use std::sync::Arc;
use storage::{SimVfs, Store, StoreOptions, Vfs};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use types::{TimeZone, ZoneFiles};

const CLUSTER: ClusterId = ClusterId([7; 16]);
pub(crate) const SEED: u64 = 11;

/// One node on a simulated disk, seen as the implementation under test shows it.
struct Subject {
    node: Arc<dyn DataNode>,
    vfs: SimVfs,
    over_grpc: bool,
    /// Dropping it ends the gRPC server.
    _server: Option<oneshot::Sender<()>>,
}

impl Subject {
    async fn open(over_grpc: bool) -> Subject {
        Subject::open_on(SimVfs::new(SEED), over_grpc).await
    }

    async fn open_on(vfs: SimVfs, over_grpc: bool) -> Subject {
        let local = open_node(&vfs);
        if !over_grpc {
            return Subject { node: local, vfs, over_grpc, _server: None };
        }
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (stop, stopped) = oneshot::channel::<()>();
        tokio::spawn(serve_node(local, listener, Default::default(), async move {
            let _ = stopped.await;
        }));
        let node = Arc::new(GrpcNode::new(&address.to_string(), &Default::default()).unwrap());
        Subject { node, vfs, over_grpc, _server: Some(stop) }
    }

    async fn attached(over_grpc: bool) -> Subject {
        let subject = Subject::open(over_grpc).await;
        subject.node.attach(identity("dn1")).await.unwrap();
        subject
    }

    async fn rows(&self, chunk: u32) -> Option<u64> {
        let stats = self.node.chunk_stats(vec![ReplicaId(chunk)]).await.unwrap();
        assert!(stats.iter().all(|stats| stats.chunk == ReplicaId(chunk)));
        stats.first().map(|stats| stats.rows)
    }
}

/// Must be called inside a tokio runtime.
pub(crate) fn open_node(vfs: &SimVfs) -> Arc<Node> {
    let (clock, rng) = (Arc::new(SystemClock::new()), Arc::new(SystemRng));
    let publishers = Arc::new(OverGrpc::on(tokio::runtime::Handle::current(), Default::default()));
    let (dir, options) = (Path::new("/node"), NodeOptions::default());
    Arc::new(Node::open(Arc::new(vfs.clone()), clock, rng, dir, publishers, options).unwrap())
}

pub(crate) fn identity(name: &str) -> NodeIdentity {
    NodeIdentity { cluster: CLUSTER, name: name.into() }
}

fn txn(number: u64) -> TxnId {
    txn_of_epoch(1, number)
}

fn txn_of_epoch(epoch: u64, number: u64) -> TxnId {
    TxnId { cluster: CLUSTER, epoch, number }
}

/// `count` rows for a chunk of a table with time and one number.
fn write(chunk: u32, count: i64) -> ChunkWrite {
    let field =
        |id: u32, name: &str, ty: DataType| Field::new(name, ty, true).with_metadata([(FIELD_ID, id.to_string())]);
    let timestamptz = DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into()));
    let schema = Schema::new(vec![field(1, "time", timestamptz), field(2, "v", DataType::Int64)]);
    let times: ArrayRef = Arc::new(TimestampMicrosecondArray::from_iter_values(0..count).with_timezone("UTC"));
    let values: ArrayRef = Arc::new(Int64Array::from_iter_values(0..count));
    let batch = RecordBatch::try_new(Arc::new(schema), vec![times, values]).unwrap();
    let layout =
        ChunkLayout { table: TableId(16384), sort: vec![ColumnId(1)], time: Some(ColumnId(1)), keys: Vec::new() };
    ChunkWrite::new(ReplicaId(chunk), layout, WriteKind::Insert, ipc::encode_body(&batch).unwrap())
}

/// One that is refused or not, but computes nothing.
pub(crate) fn fragment(snapshot: CommitSeq) -> FragmentRequest {
    FragmentRequest::new(QueryId(1), bytes::Bytes::from_static(b"no plan"), snapshot)
}

fn assert_code<T: std::fmt::Debug>(result: Result<T, Error>, code: SqlState) {
    let error = result.expect_err("refused");
    assert_eq!(error.code, code, "{}", error.message);
}

/// Each sentence becomes two tests: on the node, and through gRPC.
macro_rules! contract {
    ($($sentence:ident),* $(,)?) => {
        mod on_the_node {
            $(#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
            async fn $sentence() {
                super::$sentence(false).await;
            })*
        }
        mod over_grpc {
            $(#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
            async fn $sentence() {
                super::$sentence(true).await;
            })*
        }
    };
}

mod changes;
mod keyed;

contract! {
    a_new_node_belongs_to_nobody,
    an_attached_node_stays_with_its_cluster,
    one_phase_commit_makes_rows_countable,
    a_prepared_transaction_waits_for_its_decision,
    rows_may_come_with_the_end_of_their_transaction,
    commits_at_the_same_time_have_answers_of_their_own,
    an_aborted_transaction_leaves_nothing,
    a_first_block_that_comes_twice_counts_once,
    verbs_may_be_repeated,
    an_unknown_transaction_can_never_commit,
    an_older_epoch_is_refused,
    a_fenced_node_forgets_and_refuses_the_old_coordinator,
    a_transaction_of_another_cluster_is_refused,
    damaged_rows_are_refused,
    dropped_chunks_are_gone,
    chunks_are_sealed_in_the_order_that_is_asked_for,
    an_error_that_quotes_a_megabyte_arrives_whole,
    a_node_computes_with_its_coordinators_time_zones,
    prepared_transactions_survive_a_restart_and_staged_ones_do_not,
}

async fn a_new_node_belongs_to_nobody(over_grpc: bool) {
    let subject = Subject::open(over_grpc).await;
    let status = subject.node.hello().await.unwrap();
    assert_eq!((status.protocol, status.identity, status.in_doubt), (PROTOCOL, None, vec![]));
    assert_eq!(status.commit_seq_max, CommitSeq::ZERO);
    assert!(subject.node.stage(txn(1), SubTxn::FIRST, false, vec![write(1, 1)]).await.is_err(), "rows of no cluster");
}

async fn an_attached_node_stays_with_its_cluster(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    subject.node.attach(identity("dn1")).await.unwrap();
    assert_code(subject.node.attach(identity("dn2")).await, SqlState::DATA_NODE_ASSIGNMENT);
    let stranger = NodeIdentity { cluster: ClusterId([8; 16]), name: "dn1".into() };
    assert_code(subject.node.attach(stranger).await, SqlState::DATA_NODE_ASSIGNMENT);
    let (status, again) = (subject.node.hello().await.unwrap(), subject.node.hello().await.unwrap());
    assert_eq!(status.identity, Some(identity("dn1")));
    assert_eq!(status.incarnation, again.incarnation);
}

async fn one_phase_commit_makes_rows_countable(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    subject.node.stage(txn(1), SubTxn::FIRST, false, vec![write(1, 10), write(2, 5)]).await.unwrap();
    subject.node.stage(txn(1), SubTxn::FIRST, true, vec![write(1, 7)]).await.unwrap();
    assert_eq!(subject.node.outcome(txn(1)).await.unwrap(), TxnOutcome::Staged);
    assert_eq!(subject.rows(1).await.unwrap_or(0), 0, "not before the commit");
    subject.node.commit(txn(1), CommitSeq(5), CommitMode::OnePhase).await.unwrap();
    assert_eq!(subject.node.outcome(txn(1)).await.unwrap(), TxnOutcome::Committed(CommitSeq(5)));
    assert_eq!((subject.rows(1).await, subject.rows(2).await, subject.rows(3).await), (Some(17), Some(5), None));
    assert_eq!(subject.node.hello().await.unwrap().commit_seq_max, CommitSeq(5));
}

async fn a_prepared_transaction_waits_for_its_decision(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    subject.node.stage(txn(1), SubTxn::FIRST, false, vec![write(1, 10)]).await.unwrap();
    subject.node.prepare(txn(1)).await.unwrap();
    assert_eq!(subject.node.outcome(txn(1)).await.unwrap(), TxnOutcome::Prepared);
    assert_eq!(subject.node.hello().await.unwrap().in_doubt, vec![txn(1)]);
    subject.node.commit(txn(1), CommitSeq(2), CommitMode::Prepared).await.unwrap();
    assert_eq!(subject.node.hello().await.unwrap().in_doubt, vec![]);
    assert_eq!(subject.rows(1).await, Some(10));
}

async fn rows_may_come_with_the_end_of_their_transaction(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    subject.node.stage_and_prepare(txn(1), SubTxn::FIRST, vec![write(1, 10)]).await.unwrap();
    assert_eq!(subject.node.outcome(txn(1)).await.unwrap(), TxnOutcome::Prepared);
    subject.node.commit(txn(1), CommitSeq(2), CommitMode::Prepared).await.unwrap();
    let commit = |number, seq, rows| {
        let (node, writes) = (Arc::clone(&subject.node), vec![write(1, rows)]);
        async move { node.stage_and_commit(txn(number), SubTxn::FIRST, writes, CommitSeq(seq), CommitMode::OnePhase).await }
    };
    assert!(commit(2, 3, 5).await.unwrap());
    assert_eq!(subject.rows(1).await, Some(15));
    assert!(commit(2, 4, 5).await.is_err(), "it came twice");
    subject.node.abort(txn(3)).await.unwrap();
    assert!(commit(3, 5, 5).await.is_err(), "it came too late");
    assert!(!commit(4, 6, 1_000_000).await.unwrap(), "so many take a while");
    assert_eq!(subject.node.outcome(txn(4)).await.unwrap(), TxnOutcome::Unknown);
    assert_eq!(subject.rows(1).await, Some(15));
}

async fn commits_at_the_same_time_have_answers_of_their_own(over_grpc: bool) {
    const COMMITS: u64 = 300;
    let subject = Subject::attached(over_grpc).await;
    subject.node.stage(txn(COMMITS + 1), SubTxn::FIRST, false, vec![write(1, 1000)]).await.unwrap();
    let commits = (1..=COMMITS).map(|number| {
        let node = Arc::clone(&subject.node);
        async move {
            let (txn, seq, mode) = (txn(number), CommitSeq(number), CommitMode::OnePhase);
            match number % 10 {
                0 => node.stage_and_commit(txn, SubTxn::FIRST, vec![write(1, 1_000_000)], seq, mode).await,
                // There is nothing to commit.
                1 => node.commit(txn, seq, mode).await.map(|()| true),
                _ => node.stage_and_commit(txn, SubTxn::FIRST, vec![write(1, 1)], seq, mode).await,
            }
        }
    });
    let last = subject.node.commit(txn(COMMITS + 1), CommitSeq(COMMITS + 1), CommitMode::OnePhase);
    let (answers, last) = futures::join!(futures::future::join_all(commits), last);
    last.unwrap();
    for (number, answer) in (1..=COMMITS).zip(answers) {
        let (answered, outcome) = (answer.ok(), subject.node.outcome(txn(number)).await.unwrap());
        let expected = match number % 10 {
            0 => (Some(false), TxnOutcome::Unknown),
            1 => (None, TxnOutcome::Unknown),
            _ => (Some(true), TxnOutcome::Committed(CommitSeq(number))),
        };
        assert_eq!((answered, outcome), expected, "transaction {number}");
    }
    assert_eq!(subject.rows(1).await, Some(1000 + COMMITS * 8 / 10));
}

async fn an_aborted_transaction_leaves_nothing(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    subject.node.stage(txn(1), SubTxn::FIRST, false, vec![write(1, 10)]).await.unwrap();
    subject.node.abort(txn(1)).await.unwrap();
    subject.node.stage(txn(2), SubTxn::FIRST, false, vec![write(1, 10)]).await.unwrap();
    subject.node.prepare(txn(2)).await.unwrap();
    subject.node.abort(txn(2)).await.unwrap();
    assert_eq!(subject.rows(1).await.unwrap_or(0), 0);
    for number in [1, 2] {
        assert_eq!(subject.node.outcome(txn(number)).await.unwrap(), TxnOutcome::Unknown);
    }
    assert_eq!(subject.node.hello().await.unwrap().in_doubt, vec![]);
}

async fn a_first_block_that_comes_twice_counts_once(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    subject.node.stage(txn(1), SubTxn::FIRST, false, vec![write(1, 10)]).await.unwrap();
    assert_code(
        subject.node.stage(txn(1), SubTxn::FIRST, false, vec![write(1, 10)]).await,
        SqlState::SERIALIZATION_FAILURE,
    );
    subject.node.stage(txn(1), SubTxn::FIRST, true, vec![write(1, 5)]).await.unwrap();
    subject.node.commit(txn(1), CommitSeq(2), CommitMode::OnePhase).await.unwrap();
    assert_eq!(subject.rows(1).await, Some(15));
}

async fn verbs_may_be_repeated(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    subject.node.abort(txn(9)).await.unwrap();
    subject.node.stage(txn(1), SubTxn::FIRST, false, vec![write(1, 10)]).await.unwrap();
    subject.node.prepare(txn(1)).await.unwrap();
    subject.node.prepare(txn(1)).await.unwrap();
    for _ in 0..3 {
        subject.node.commit(txn(1), CommitSeq(2), CommitMode::Prepared).await.unwrap();
    }
    assert_eq!(subject.rows(1).await, Some(10), "committed once, however often it was said");
}

async fn an_unknown_transaction_can_never_commit(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    assert_eq!(subject.node.outcome(txn(1)).await.unwrap(), TxnOutcome::Unknown);
    assert!(subject.node.prepare(txn(1)).await.is_err());
    assert!(subject.node.commit(txn(1), CommitSeq(1), CommitMode::OnePhase).await.is_err());
    let refused = subject.node.commit(txn(1), CommitSeq(1), CommitMode::Prepared).await.expect_err("never staged");
    assert_ne!(refused.reaction, Reaction::Resolve, "the node did answer: {}", refused.message);
}

async fn an_older_epoch_is_refused(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    subject.node.stage(txn_of_epoch(3, 1), SubTxn::FIRST, false, vec![write(1, 1)]).await.unwrap();
    assert_eq!(subject.node.hello().await.unwrap().epoch_max, 3);
    assert!(subject.node.stage(txn_of_epoch(2, 9), SubTxn::FIRST, false, vec![write(1, 1)]).await.is_err());
}

async fn a_fenced_node_forgets_and_refuses_the_old_coordinator(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    let (open, voted) = (txn_of_epoch(2, 1), txn_of_epoch(2, 2));
    subject.node.stage(open, SubTxn::FIRST, false, vec![write(1, 1)]).await.unwrap();
    subject.node.stage(voted, SubTxn::FIRST, false, vec![write(1, 2)]).await.unwrap();
    subject.node.prepare(voted).await.unwrap();
    subject.node.fence(CLUSTER, 3).await.unwrap();
    subject.node.fence(CLUSTER, 3).await.unwrap();
    let status = subject.node.hello().await.unwrap();
    assert_eq!((status.epoch_max, status.in_doubt), (3, vec![voted]), "a vote is kept, whoever leads");
    assert_eq!(subject.node.outcome(open).await.unwrap(), TxnOutcome::Unknown);
    let refused = [
        subject.node.fence(CLUSTER, 2).await.err(),
        subject.node.stage(txn_of_epoch(2, 3), SubTxn::FIRST, false, vec![write(1, 1)]).await.err(),
        subject.node.execute(fragment(CommitSeq::before(2))).await.err(),
    ];
    for error in refused {
        assert_eq!(error.expect("it comes from a coordinator that was replaced").code, SqlState::ADMIN_SHUTDOWN);
    }
    assert!(subject.node.commit(open, CommitSeq(5), CommitMode::OnePhase).await.is_err(), "too late");
    subject.node.execute(fragment(CommitSeq::before(3))).await.map(drop).unwrap();
    subject.node.commit(voted, CommitSeq::before(3), CommitMode::Prepared).await.unwrap();
    assert!(subject.node.fence(ClusterId([9; 16]), 9).await.is_err(), "a coordinator of another cluster");
}

async fn a_transaction_of_another_cluster_is_refused(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    let stranger = TxnId { cluster: ClusterId([9; 16]), epoch: 1, number: 1 };
    assert!(subject.node.stage(stranger, SubTxn::FIRST, false, vec![write(1, 1)]).await.is_err());
}

async fn damaged_rows_are_refused(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    let mut cut = write(1, 100);
    cut.body = cut.body.slice(..cut.body.len() / 2);
    assert!(subject.node.stage(txn(1), SubTxn::FIRST, false, vec![cut]).await.is_err());
    subject.node.abort(txn(1)).await.unwrap();
    subject.node.stage(txn(2), SubTxn::FIRST, false, vec![write(1, 100)]).await.unwrap();
    subject.node.commit(txn(2), CommitSeq(1), CommitMode::OnePhase).await.unwrap();
    assert_eq!(subject.rows(1).await, Some(100));
}

async fn dropped_chunks_are_gone(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    subject.node.stage(txn(1), SubTxn::FIRST, false, vec![write(1, 10), write(2, 10)]).await.unwrap();
    subject.node.commit(txn(1), CommitSeq(1), CommitMode::OnePhase).await.unwrap();
    for _ in 0..2 {
        subject.node.drop_chunks(vec![ReplicaId(1), ReplicaId(77)]).await.unwrap();
    }
    assert_eq!((subject.rows(1).await, subject.rows(2).await), (None, Some(10)));
}

async fn chunks_are_sealed_in_the_order_that_is_asked_for(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    subject.node.stage(txn(1), SubTxn::FIRST, false, vec![write(1, 10)]).await.unwrap();
    subject.node.commit(txn(1), CommitSeq(1), CommitMode::OnePhase).await.unwrap();
    for (sort, order) in [(vec![ColumnId(1)], "time"), (vec![ColumnId(2), ColumnId(1)], "v, time")] {
        let layout = ChunkLayout { sort, ..write(1, 0).layout };
        subject.node.seal_chunks(vec![ReplicaId(1), ReplicaId(77)], layout).await.unwrap();
        let dir = Path::new("/node/segments");
        let files = subject.vfs.list(dir).unwrap();
        assert_eq!(files.len(), 1, "{files:?}");
        let shown = storage::dump_segment(&subject.vfs, &dir.join(&files[0])).unwrap();
        assert!(shown.contains(&format!("sorted by: {order}\n")), "{shown}");
        assert_eq!(subject.rows(1).await, Some(10));
    }
}

/// Ten rows in a segment: the first one of a store, so that their addresses are known here.
async fn sealed(over_grpc: bool) -> Subject {
    let subject = Subject::attached(over_grpc).await;
    subject.node.stage(txn(1), SubTxn::FIRST, false, vec![write(1, 10)]).await.unwrap();
    subject.node.commit(txn(1), CommitSeq(1), CommitMode::OnePhase).await.unwrap();
    let vfs = subject.vfs.clone();
    vfs.kill_process();
    let (clock, rng, options) = (Arc::new(SystemClock::new()), Arc::new(SystemRng), StoreOptions::default());
    let store = Store::open(Arc::new(vfs.clone()), clock, rng, Path::new("/node"), options).unwrap();
    assert!(store.seal(ReplicaId(1)).unwrap());
    store.close().unwrap();
    drop(store);
    Subject::open_on(vfs, over_grpc).await
}

async fn an_error_that_quotes_a_megabyte_arrives_whole(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    let long = "\"ü\u{1}".repeat(250_000);
    let field = Field::new("note", DataType::Utf8, true).with_metadata([(FIELD_ID, "3")]);
    let twins: ArrayRef = Arc::new(StringArray::from(vec![long.as_str(); 2]));
    let batch = RecordBatch::try_new(Arc::new(Schema::new(vec![field])), vec![twins]).unwrap();
    let keys = vec![UniqueKey { name: long.clone(), columns: vec![ColumnId(3)] }];
    let layout = ChunkLayout { table: TableId(16384), sort: vec![ColumnId(3)], time: None, keys };
    let write = ChunkWrite::new(ReplicaId(1), layout, WriteKind::Insert, ipc::encode_body(&batch).unwrap());
    let refused = subject.node.stage(txn(1), SubTxn::FIRST, false, vec![write]).await.unwrap_err();
    assert_eq!((refused.code, refused.reaction), (SqlState::UNIQUE_VIOLATION, Reaction::Report));
    assert!(refused.message.contains(&long) && refused.detail.unwrap().contains(&long));
}

async fn a_node_computes_with_its_coordinators_time_zones(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    let known = subject.node.hello().await.unwrap().time_zones;
    assert_eq!(known, TimeZone::digest());
    let other = FragmentRequest { time_zones: known.wrapping_add(1).max(1), ..fragment(CommitSeq(1)) };
    let mut answer = subject.node.execute(other).await.unwrap();
    assert_eq!(answer.next().await.unwrap().unwrap_err().code, SqlState::CONNECTION_FAILURE);
    subject.node.adopt_time_zones(ZoneFiles::encode().into()).await.unwrap();
    assert_eq!(subject.node.hello().await.unwrap().time_zones, known);
    assert!(subject.node.adopt_time_zones(bytes::Bytes::from_static(b"no rules")).await.is_err());
}

async fn prepared_transactions_survive_a_restart_and_staged_ones_do_not(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    let incarnation = subject.node.hello().await.unwrap().incarnation;
    subject.node.stage(txn(1), SubTxn::FIRST, false, vec![write(1, 10)]).await.unwrap();
    subject.node.commit(txn(1), CommitSeq(1), CommitMode::OnePhase).await.unwrap();
    subject.node.stage(txn(2), SubTxn::FIRST, false, vec![write(1, 10)]).await.unwrap();
    subject.node.prepare(txn(2)).await.unwrap();
    subject.node.stage(txn(3), SubTxn::FIRST, false, vec![write(1, 10)]).await.unwrap();

    // What a power cut at this moment leaves on the disk.
    subject.vfs.restart();
    let subject = Subject::open_on(subject.vfs.clone(), subject.over_grpc).await;
    let status = subject.node.hello().await.unwrap();
    assert_eq!((status.identity, status.incarnation), (Some(identity("dn1")), incarnation));
    assert_eq!(status.in_doubt, vec![txn(2)]);
    assert_eq!(subject.node.outcome(txn(1)).await.unwrap(), TxnOutcome::Committed(CommitSeq(1)));
    assert_eq!(subject.node.outcome(txn(3)).await.unwrap(), TxnOutcome::Unknown);
    subject.node.commit(txn(2), CommitSeq(2), CommitMode::Prepared).await.unwrap();
    assert_eq!(subject.rows(1).await, Some(20));
}
