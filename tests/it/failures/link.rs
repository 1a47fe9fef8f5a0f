//! One connection carries everybody's queries to a data node. What one of them does to it, answers nobody waits for, long
//! errors, large values, must not end the work of others.

use crate::cluster::{Cluster, Session, Shape};
use crate::contract::{SEED, fragment, identity, open_node};
use futures::future::join_all;
use network::wire::{GrpcNode, serve_node};
use proto::{CommitSeq, FragmentRequest, MESSAGE_BYTES_MAX, NodeControl, NodeQueries, SqlState};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;
use storage::SimVfs;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

/// A node with one thread for all its connections, which a test can keep busy.
struct Busy {
    runtime: Option<Runtime>,
    node: GrpcNode,
}

impl Busy {
    async fn start() -> Busy {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let served = runtime.spawn(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            tokio::spawn(serve_node(
                open_node(&SimVfs::new(SEED)),
                listener,
                Default::default(),
                std::future::pending(),
            ));
            address
        });
        let address = served.await.unwrap();
        Busy { runtime: Some(runtime), node: GrpcNode::new(&address.to_string(), &Default::default()).unwrap() }
    }

    /// Until the sender is dropped the node looks at nothing.
    fn hold(&self) -> Sender<()> {
        let (release, held) = channel::<()>();
        let (begun, has_begun) = channel();
        self.runtime.as_ref().expect("it runs").spawn(async move {
            begun.send(()).unwrap();
            held.recv()
        });
        has_begun.recv().unwrap();
        release
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        // Its end would wait, which no asynchronous test may.
        proto::shutdown::in_background(self.runtime.take().expect("it runs"));
    }
}

/// LIMIT drops the answers that it does not need, and a node that was busy meanwhile finds hundreds of them at once.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_thousand_answers_that_nobody_waits_for_do_not_end_the_others() {
    const WAVES: usize = 50;
    const IN_A_WAVE: usize = 20;
    /// Enough for a request to leave.
    const PATIENCE: Duration = Duration::from_millis(20);
    let busy = Busy::start().await;
    busy.node.attach(identity("dn1")).await.unwrap();
    let query = || busy.node.execute(fragment(CommitSeq::before(1)));
    // Now both connections are there.
    query().await.map(drop).unwrap();
    let release = busy.hold();
    let others = join_all((0..IN_A_WAVE).map(|_| query()));
    let dropping = async {
        for _ in 0..WAVES {
            let wave = join_all((0..IN_A_WAVE).map(|_| tokio::time::timeout(PATIENCE, query()))).await;
            assert!(wave.iter().all(Result::is_err), "a busy node answers nobody");
        }
        drop(release);
    };
    let (others, ()) = tokio::join!(others, dropping);
    for other in others {
        other.map(drop).unwrap();
    }
    busy.node.hello().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_request_that_is_too_large_is_refused_in_words() {
    let busy = Busy::start().await;
    busy.node.attach(identity("dn1")).await.unwrap();
    let query = fragment(CommitSeq::before(1));
    let refused =
        busy.node.execute(FragmentRequest { plan: vec![0_u8; MESSAGE_BYTES_MAX].into(), ..query.clone() }).await;
    let refused = refused.err().expect("there is no room for the rest of it");
    assert_eq!(refused.code, SqlState::PROGRAM_LIMIT_EXCEEDED, "{refused}");
    busy.node.execute(query).await.map(drop).unwrap();
}

/// Two nodes in processes of their own, and rows on both.
async fn cluster() -> (Cluster, Session) {
    let cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t (time timestamptz NOT NULL, device integer, payload text)").await;
    session.run("SELECT create_distributed_hypertable('t', 'time', 'device')").await;
    let rows = "SELECT '2024-01-01'::timestamptz + i * interval '1 second', i, repeat('x', 1000)";
    session.run(&format!("INSERT INTO t {rows} FROM generate_series(1, 2000) i")).await;
    (cluster, session)
}

/// Rows on their way to somebody who has gone count as a fault of the node's in HTTP/2, and it has a limit for those too.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn a_limit_in_a_loop_disturbs_no_query() {
    const CLIENTS: usize = 8;
    const QUERIES: usize = 200;
    let (cluster, _) = cluster().await;
    let clients = (0..CLIENTS).map(|_| async {
        let session = cluster.connect().await;
        for _ in 0..QUERIES {
            assert_eq!(session.value("SELECT length(payload) FROM t LIMIT 1").await, "1000");
        }
    });
    join_all(clients).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_error_or_a_value_of_any_length_takes_no_node_down() {
    let (cluster, session) = cluster().await;
    let other = cluster.connect().await;
    for length in [7_000, 1_000_000, 10_000_000] {
        let cast = format!("SELECT sum(repeat(payload, {length} / 1000)::integer) FROM t WHERE device = 7");
        let error = session.error(&cast).await;
        assert_eq!(error.code().code(), "22P02", "{length}");
        assert!(error.message().starts_with("invalid input syntax for type integer: \"xxx"), "{length}");
        assert!(error.message().len() > length.min(1_000_000), "{length}");
        assert_eq!(other.value("SELECT count(*) FROM t").await, "2000");
    }
    // Longer than a message between processes may be. The states of aggregates are such values too.
    assert_eq!(session.value("SELECT repeat(payload, 70000) FROM t WHERE device = 7").await.len(), 70_000_000);
    assert_eq!(other.value("SELECT count(*) FROM t").await, "2000");
}

/// A plan whose answers were small is asked for its answer in one piece. The node gives that up when this time it is not.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_statement_that_has_been_small_may_turn_out_large() {
    let cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE notes (id integer PRIMARY KEY, note text)").await;
    session.run("INSERT INTO notes SELECT n, repeat(md5(n::text), 10) FROM generate_series(1, 20000) AS n").await;
    let statement = session.client.prepare("SELECT id, note FROM notes WHERE id <= $1").await.unwrap();
    for rows in [1, 2, 3, 4, 5, 6, 20_000, 1, 2, 3, 700, 800, 900, 0] {
        let found = session.client.query(&statement, &[&rows]).await.unwrap();
        assert!(found.iter().all(|row| row.get::<_, &str>(1).len() == 320));
        let mut ids: Vec<i32> = found.iter().map(|row| row.get(0)).collect();
        ids.sort_unstable();
        assert!(ids.into_iter().eq(1..=rows), "{} rows for {rows}", found.len());
    }
}
