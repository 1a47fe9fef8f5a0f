//! A data node behind a network that loses every packet, as when a cable is out or a host is gone: nobody refuses a
//! connection there, and nobody answers.

use crate::cluster::{Cluster, Host, Process, Shape, binary, scratch_dir};
use network::wire::GrpcNode;
use proto::NodeControl;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Within which a lost node is noticed, and the little that a busy machine adds.
const NOTICED_WITHIN: Duration = Duration::from_millis(2500);

/// A node on a host of its own.
struct FarNode {
    // First, so that it ends before its network.
    node: Process,
    host: Host,
    _dir: TempDir,
}

impl FarNode {
    fn start() -> FarNode {
        let (host, dir) = (Host::start().expect("a network namespace"), scratch_dir());
        let mut command = host.command(binary().get_program().to_str().unwrap());
        command
            .args(["node", "--insecure", "--node-addr", &format!("{}:5501", host.there), "--data-dir"])
            .arg(dir.path());
        let node = Process::try_start(command, "node listening on ", &dir.path().join("node.log"));
        FarNode { node: node.unwrap_or_else(|why| panic!("{why}")), host, _dir: dir }
    }

    fn address(&self) -> SocketAddr {
        self.node.address()
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it makes network namespaces"]
async fn a_call_to_a_node_that_is_cut_off_ends_within_two_seconds_and_one_to_a_busy_node_does_not() {
    let far = FarNode::start();
    let node = GrpcNode::new(&far.address().to_string(), &Default::default()).unwrap();
    node.hello().await.unwrap();
    // It does nothing more, but its system acknowledges what it is sent.
    far.node.pause();
    let mut waiting = Box::pin(node.hello());
    assert!(tokio::time::timeout(NOTICED_WITHIN, &mut waiting).await.is_err(), "a busy node counts as lost");
    far.host.cut_off();
    let cut = Instant::now();
    assert!(waiting.await.is_err());
    assert!(cut.elapsed() < NOTICED_WITHIN, "the call ended after {:?}", cut.elapsed());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs root: it makes network namespaces"]
async fn statements_that_need_a_node_that_is_cut_off_fail_within_two_seconds() {
    let far = FarNode::start();
    let cluster = Cluster::start_bare(Shape::Embedded).await;
    let session = cluster.connect().await;
    for (name, address) in [("near", cluster.bare_nodes()[0]), ("far", far.address())] {
        let add = format!("SELECT add_data_node('{name}', host => '{}', port => {})", address.ip(), address.port());
        session.run(&add).await;
    }
    session.run("CREATE TABLE t (time timestamptz NOT NULL, device integer)").await;
    session.run("SELECT create_distributed_hypertable('t', 'time', 'device')").await;
    session.run("INSERT INTO t SELECT '2024-01-01', i FROM generate_series(1, 100) AS i").await;
    assert_eq!(session.value("SELECT count(*) FROM t").await, "100");
    let insert = "INSERT INTO t SELECT '2024-01-01', i FROM generate_series(1, 100) AS i";
    let (reader, writer) = (cluster.connect().await, cluster.connect().await);
    far.host.cut_off();
    let cut = Instant::now();
    let (read, written) = tokio::join!(reader.code("SELECT count(*) FROM t"), writer.code(insert));
    assert_eq!((read.as_str(), written.as_str()), ("08006", "08006"));
    assert!(cut.elapsed() < NOTICED_WITHIN, "they ended after {:?}", cut.elapsed());
}
