//! What the functions for nodes and replicas answer and refuse. Texts and codes are those of TimescaleDB 2.13.1.

use super::*;

fn notices(session: &Session) -> Vec<String> {
    session.take_notices().iter().map(|notice| format!("{}: {}", notice.severity(), notice.message())).collect()
}

async fn refusal(session: &Session, call: &str) -> String {
    let error = session.error(&format!("SELECT {call}")).await;
    format!("{}: {}", error.code().code(), error.message())
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn nodes_are_attached_and_detached_without_losing_a_row() {
    let cluster = Cluster::start_with(Shape::Embedded, &BRISK).await;
    let session = cluster.connect().await;
    readings(&session, 100).await;
    for (call, expected) in [
        ("set_replication_factor('t', 3)", "TS170: replication factor too large for hypertable \"t\""),
        ("set_replication_factor('t', 0)", "22023: invalid replication factor"),
        ("attach_data_node('dn1', 't')", "TS172: data node \"dn1\" is already attached to hypertable \"t\""),
        ("attach_data_node('dn9', 't')", "42704: server \"dn9\" does not exist"),
        ("detach_data_node('dn1', force => true)", "TS170: insufficient number of data nodes"),
    ] {
        assert_eq!(refusal(&session, call).await, expected);
    }
    session.take_notices();
    session.run("SELECT set_replication_factor('t', 2)").await;
    assert_eq!(notices(&session), ["WARNING: hypertable \"t\" is under-replicated"]);
    until_whole(&session).await;
    assert_eq!(
        session.lines("SELECT approximate_row_count('t'), count(*) FROM chunks_detailed_size('t')").await,
        ["100|4"]
    );
    let holds = "TS504: data node \"dn1\" still holds data for distributed hypertable \"t\"";
    assert_eq!(refusal(&session, "detach_data_node('dn1')").await, holds);
    assert_eq!(refusal(&session, "delete_data_node('dn1')").await, holds);
    assert_eq!(session.code("SELECT seriatim.drain_data_node('dn1')").await, "TS170");

    assert_eq!(session.value("SELECT available FROM alter_data_node('dn2', available => false)").await, "f");
    until(&session, "SELECT ping_data_node('dn2')", &["f"]).await;
    session.run(&insert(101, 200)).await;
    assert_eq!(session.code("SELECT detach_data_node('dn1', force => true)").await, "TS170");
    session.run("SELECT alter_data_node('dn2', available => true)").await;
    until_whole(&session).await;

    assert_eq!(session.value("SELECT detach_data_node('dn1', force => true)").await, "1");
    let expected = [
        "WARNING: distributed hypertable \"t\" is under-replicated",
        "WARNING: insufficient number of data nodes for distributed hypertable \"t\"",
        "NOTICE: the number of partitions in dimension \"device\" of hypertable \"t\" was decreased to 1",
    ];
    assert_eq!(notices(&session), expected);
    let not_attached = "TS173: data node \"dn1\" is not attached to hypertable \"t\"";
    assert_eq!(refusal(&session, "detach_data_node('dn1', 't')").await, not_attached);
    assert_eq!(session.lines("SELECT * FROM attach_data_node('dn1', 't')").await, ["1|1|dn1"]);
    assert_eq!(notices(&session), ["NOTICE: the number of partitions in dimension \"device\" was increased to 2"]);
    until_whole(&session).await;

    session.run("SELECT set_replication_factor('t', 1)").await;
    let copy = "CALL timescaledb_experimental.copy_chunk('_timescaledb_internal._dist_hyper_1_1_chunk', 'dn2', 'dn1')";
    session.run(copy).await;
    assert_eq!(session.code(copy).await, "22023");
    let nodes = "SELECT data_nodes FROM timescaledb_information.chunks ORDER BY chunk_name";
    assert_eq!(session.lines(nodes).await, ["{dn2,dn1}", "{dn2}"]);
    assert_eq!(session.lines("SELECT count(*), sum(v) FROM t").await, ["200|20100"]);

    session.run("CREATE ROLE visitor; SET ROLE visitor").await;
    assert_eq!(session.code(copy).await, "42501");
    for call in [
        "alter_data_node('dn1', port => 1)",
        "attach_data_node('dn1', 't')",
        "detach_data_node('dn1')",
        "seriatim.drain_data_node('dn1')",
        "seriatim.set_default_replication_factor(2)",
        "seriatim.restore_stale_chunk('t')",
        "seriatim.restore_stale_node('dn1')",
        "seriatim.verify_replicas('t')",
    ] {
        assert_eq!(session.code(&format!("SELECT {call}")).await, "42501", "{call}");
    }
}
