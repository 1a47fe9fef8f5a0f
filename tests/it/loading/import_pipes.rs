//! `seriatim import` of pipes and of line protocol.

use crate::cluster::{Cluster, binary, result_of, run_with_input};
use flate2::{Compression, write::GzEncoder};
use std::io::Write;

fn import(cluster: &Cluster, arguments: &[&str], input: &[u8]) {
    let address = format!("127.0.0.1:{}", cluster.config("postgres").get_ports()[0]);
    result_of(run_with_input(binary().args(["import", "--sql-addr", &address]).args(arguments), input)).unwrap();
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn points_from_a_pipe_become_the_rows_that_the_http_port_stores() {
    let (cluster, session, port) = crate::http::started().await;
    let points = "air,b=x\\,y,Room=01 t=3,time=7i 1773482400000000999\nair,Room=01,b=x\\,y t=4.5,s=\"\" 1773482400000000999\n\
        air t=-1e-7,s=\"n/a\",ok=T,u=18446744073709551615u 1773482460000000000\n";
    port.post("/write", &[], points).is(204, "");
    let rows = "SELECT air::text FROM air ORDER BY time";
    let posted = session.lines(rows).await;
    session.run("DELETE FROM air").await;
    let mut compressed = GzEncoder::new(Vec::new(), Compression::fast());
    compressed.write_all(points.as_bytes()).unwrap();
    import(&cluster, &["-", "--table", "air"], &compressed.finish().unwrap());
    assert_eq!(session.lines(rows).await, posted);

    import(&cluster, &["/dev/fd/0", "--table", "fresh", "--create"], points.as_bytes());
    assert_eq!(session.lines("SELECT time, room, t FROM fresh WHERE t > 0").await, ["2026-03-14 10:00:00+00|01|4.5"]);
}
