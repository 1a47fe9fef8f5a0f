//! Long queries continue at a lower priority.

use crate::cluster::{Cluster, Shape, until_true};
use std::time::Duration;
use tokio_postgres::NoTls;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_long_query_continues_at_a_lower_priority_and_can_be_cancelled_there() {
    let cluster = Cluster::start(Shape::Processes).await;
    let (long, short) = (cluster.connect().await, cluster.connect().await);
    short.run("CREATE TABLE t (a bigint); INSERT INTO t SELECT generate_series(1, 20000)").await;
    let on_coordinator = "SELECT sum(a % 7) FROM generate_series(1, 1000000000000000) a";
    let on_node = "SELECT count(*) FROM t x, t y, t z WHERE (x.a + y.a + z.a) % 7 = 0";
    for (at, sql) in [on_coordinator, on_node].into_iter().enumerate() {
        let time = || cluster.low_priority_times("long query")[at];
        let wanted = time() + Duration::from_millis(200);
        let beside = async {
            until_true("work at a lower priority", async || time() >= wanted).await;
            short.run("INSERT INTO t VALUES (0)").await;
            assert_eq!(short.number("SELECT count(*) FROM t WHERE a = 0").await, at as i64 + 1);
            long.client.cancel_token().cancel_query(NoTls).await.unwrap();
        };
        assert_eq!(tokio::join!(long.code(sql), beside).0, "57014", "{sql}");
    }
}
