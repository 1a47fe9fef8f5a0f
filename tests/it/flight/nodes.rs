//! Large results that clients read from the data nodes themselves.

use super::address;
use super::client::Client;
use crate::cluster::{Cluster, Member, Shape};
use arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch};
use arrow::datatypes::Int64Type;
use arrow_flight::FlightInfo;
use arrow_flight::sql::{CommandPreparedStatementQuery, CommandStatementQuery};
use std::net::SocketAddr;
use std::sync::Arc;

/// Where a part of a result is to be had.
fn node_of(info: &FlightInfo, part: usize) -> SocketAddr {
    let uris = info.endpoint[part].location.iter().map(|location| location.uri.as_str()).collect::<Vec<_>>();
    let [node, "arrow-flight-reuse-connection://?"] = uris[..] else {
        panic!("no data node, or no way back: {uris:?}")
    };
    node.strip_prefix("grpc+tcp://").unwrap().parse().unwrap()
}

fn ids(batches: &[RecordBatch]) -> Vec<i64> {
    let values = batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec());
    let mut values = values.collect::<Vec<_>>();
    values.sort_unstable();
    values
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn large_results_are_read_from_the_data_nodes_at_one_snapshot() {
    let mut cluster = Cluster::start(Shape::Processes).await;
    let mut client = Client::connect(address(&cluster)).await;
    client.log_in("postgres", "").await.unwrap();
    client.update("CREATE TABLE t (time timestamptz NOT NULL, id bigint, price numeric)", None).await.unwrap();
    client.rows("SELECT create_distributed_hypertable('t', 'time', 'id')", None).await.unwrap();
    let rows = "INSERT INTO t SELECT '2024-01-01', i, i / 4.0 FROM generate_series(1, 100000) AS i";
    client.update(rows, None).await.unwrap();
    let query = |sql: &str| CommandStatementQuery { query: sql.to_owned(), transaction_id: None };
    let all = "SELECT id, price, time FROM t";
    assert_eq!(client.info(query(all)).await.unwrap().endpoint.len(), 1, "who is not known reads one part");
    client.update("SET seriatim.flight_endpoints = 'nodes'", None).await.unwrap();
    let info = client.info(query(all)).await.unwrap();
    assert_eq!(info.endpoint.len(), 2);
    // What others do from now on is not in it.
    client.update("DELETE FROM t WHERE id % 2 = 0", None).await.unwrap();
    client.update("INSERT INTO t SELECT '2024-01-01', -i FROM generate_series(1, 10) AS i", None).await.unwrap();
    let (mut here, mut there) = (Vec::new(), Vec::new());
    for part in 0..2 {
        let only = FlightInfo { endpoint: vec![info.endpoint[part].clone()], ..info.clone() };
        // Nobody asks who holds the ticket, and it can be read twice.
        let mut node = Client::connect(node_of(&info, part)).await;
        for _ in 0..2 {
            there.push(node.read(&only).await.unwrap());
        }
        here.push(client.read(&only).await.unwrap());
        assert_eq!(ids(&there[2 * part]), ids(&there[2 * part + 1]));
        assert_eq!(ids(&there[2 * part]), ids(&here[part]));
        let schema = info.clone().try_decode_schema().unwrap();
        assert_eq!(there[2 * part][0].schema().fields(), schema.fields());
    }
    assert_eq!(ids(&here.concat()), (1..=100_000).collect::<Vec<_>>());
    for one in
        ["SELECT id, price, time FROM t ORDER BY id", "SELECT id FROM t LIMIT 90000", "SELECT DISTINCT id FROM t"]
    {
        let info = client.info(query(one)).await.unwrap();
        assert_eq!(info.endpoint.len(), 1, "{one}");
        assert!(info.endpoint[0].location.is_empty());
    }
    // Two rows of parameters are two results, which no list of nodes can tell apart.
    let prepared = client.prepare("SELECT id, price, time FROM t WHERE id > $1").await;
    let command = CommandPreparedStatementQuery { prepared_statement_handle: prepared.prepared_statement_handle };
    for (bound, parts) in [(vec![0], 2), (vec![0, 20_000], 1)] {
        let count = bound.iter().map(|from| (100_000 - from) as usize / 2).sum::<usize>();
        let bound = RecordBatch::try_from_iter([("p", Arc::new(Int64Array::from(bound)) as ArrayRef)]).unwrap();
        let _: i64 = client.put(command.clone(), vec![bound]).await.unwrap();
        let info = client.info(command.clone()).await.unwrap();
        assert_eq!((info.endpoint.len(), ids(&client.read(&info).await.unwrap()).len()), (parts, count));
    }
    // A transaction sees its own rows, which nodes show to nobody else.
    let open = client.begin().await;
    client
        .update("INSERT INTO t SELECT '2024-01-01', i FROM generate_series(200001, 250000) AS i", Some(&open))
        .await
        .unwrap();
    let own = CommandStatementQuery { query: all.to_owned(), transaction_id: Some(open.clone()) };
    let own = client.info(own).await.unwrap();
    assert_eq!((own.endpoint.len(), ids(&client.read(&own).await.unwrap()).len()), (1, 100_010));
    client.end(&open, false).await.unwrap();
    // A ticket that a node does not know; and a node that is gone.
    let mut node = Client::connect(node_of(&info, 0)).await;
    let mut wrong = info.clone();
    wrong.endpoint.remove(0);
    let refused = node.read(&wrong).await.unwrap_err();
    assert!(refused.message().contains("these rows are not kept here"), "{refused:?}");
    let refused = node.rows(all, None).await.unwrap_err();
    assert!(refused.message().contains("ask the coordinator"), "{refused:?}");
    cluster.kill(Member::Node(0));
    assert!(client.read(&info).await.unwrap_err().message().contains("[08006]"));
}
