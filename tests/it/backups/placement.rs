//! Where a restore puts chunks, and how many replicas it gives them.

use crate::backups::backup::run;
use crate::cluster::{Cluster, Shape, scratch_dir};

async fn with_nodes(count: usize, default_factor: usize) -> Cluster {
    let mut cluster = Cluster::start_with(Shape::Processes, &["--rebalance-mib", "0"]).await;
    for _ in 2..count {
        cluster.add_node().await;
    }
    cluster.connect().await.run(&format!("SELECT seriatim.set_default_replication_factor({default_factor})")).await;
    cluster
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn more_nodes_get_equal_shares_and_as_many_nodes_keep_each_slice_together() {
    let (dir, source) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), source.connect().await);
    session.run("CREATE TABLE t (time integer NOT NULL, device integer)").await;
    session.run("SELECT create_distributed_hypertable('t', 'time', 'device', chunk_time_interval => 1)").await;
    session.run("INSERT INTO t SELECT * FROM generate_series(1, 6) time, generate_series(1, 20) device").await;
    // Only one slice has this time.
    session.run("INSERT INTO t VALUES (0, 1), (-1, 1), (-2, 1), (-3, 1)").await;
    run(&source, &[], &["backup", place]).unwrap();

    for (nodes_count, expected) in [(4, &["4", "4", "4", "4"][..]), (2, &["6", "10"])] {
        let target = with_nodes(nodes_count, 1).await;
        run(&target, &[], &["restore", place]).unwrap();
        let counts = "SELECT count(*) FROM seriatim_information.replicas GROUP BY node_name ORDER BY 1";
        assert_eq!(target.connect().await.lines(counts).await, expected);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_chosen_replication_factor_is_kept_or_its_loss_is_reported() {
    let (dir, source) = (scratch_dir(), with_nodes(3, 2).await);
    let (place, session) = (dir.path().to_str().unwrap(), source.connect().await);
    for factor in 1..=3 {
        session.run(&format!("CREATE TABLE r{factor} (time timestamptz NOT NULL)")).await;
        session.run(&format!("SELECT create_hypertable('r{factor}', 'time', replication_factor => {factor})")).await;
    }
    run(&source, &[], &["backup", place]).unwrap();

    for (nodes_count, expected) in [(3, ["1", "3", "3"]), (2, ["1", "2", "2"])] {
        let target = with_nodes(nodes_count, nodes_count).await;
        let said = run(&target, &[], &["restore", place]).unwrap();
        assert_eq!(said.contains("of table public.r3 is lowered to 2"), nodes_count == 2, "{said}");
        let factors = "SELECT replication_factor FROM timescaledb_information.hypertables ORDER BY hypertable_name";
        assert_eq!(target.connect().await.lines(factors).await, expected);
    }
}
