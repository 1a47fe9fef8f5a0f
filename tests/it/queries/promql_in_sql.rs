//! Where PromQL's selectors run, and that the answers stay the same when chunks move, a node fails or memory is short.

use crate::cluster::{Cluster, Member, Session, Shape};

/// The series with the number `n` rises by `n` each second. It has a sample every 10 seconds, and crosses two chunks.
async fn load(session: &Session, series_count: u32, padding_bytes: u32, samples_count: u32) {
    let sql = "CREATE TABLE prometheus (time timestamptz, metric text, labels jsonb, value float8, _series text, PRIMARY KEY (_series, time),
                                  CHECK (is_prometheus_series(_series, metric, labels)));
         SELECT create_distributed_hypertable('prometheus', 'time', '_series')";
    session.run(sql).await;
    let sql = format!(
        "INSERT INTO prometheus SELECT to_timestamp(10 * s), 'hits', l, n * (10 * s + 1000)
         FROM generate_series(-{samples_count} / 2, {samples_count} / 2 - 1) s, generate_series(1, {series_count}) n,
              jsonb_build_object('n', n::text, 'padding', repeat('x', {padding_bytes})) l"
    );
    session.run(&sql).await;
}

/// Beside each sample of `hits`, a native histogram of `waits`. Series `n` gets `n` observations between 1 and 2 with each sample.
async fn load_histograms(session: &Session) {
    let sql = r"INSERT INTO prometheus (time, metric, labels, histogram)
         SELECT time, 'waits', labels, '\x0104000000000000000000000000000000000000' || count || '\x00010201' || count || '\x00'
         FROM prometheus, to_hex((value::int / 10 % 128 + 128) * 256 + value::int / 1280) hex, decode(hex, 'hex') count";
    session.run("ALTER TABLE prometheus ADD COLUMN histogram bytea").await;
    session.run(sql).await;
}

/// The later runs take their plans from the cache.
async fn check_answers(session: &Session) {
    let cases = [
        ("sum(rate(hits[1m]))", "{36,36,36}"),
        ("avg(count_over_time(hits[1m]))", "{6,6,6}"),
        ("count(hits)", "{8,8,8}"),
        ("histogram_count(sum(increase(waits[1m])))", "{216,216,216}"),
        ("1000 * histogram_quantile(0.5, sum(rate(waits[1m])))", "{1414,1414,1414}"),
        (r#"histogram_count(waits{n="3"} </ 2)"#, "{291,300,309}"),
        (r#"increase(hits{n="3"}[1m])"#, "{180,180,180}"),
        (r#"max(hits{n=~"1|2"}) - min(hits offset 30s)"#, "{1000,1030,1060}"),
    ];
    for push_down in ["off", "on"] {
        session.run(&format!("SET enable_partitionwise_aggregate = {push_down}")).await;
        for (query, expected) in cases {
            assert_eq!(session.value(&format!("EXECUTE points('{query}')")).await, expected, "{query}, {push_down}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_series_that_crosses_nodes_is_computed_whole() {
    let mut cluster = Cluster::start(Shape::Processes).await;
    let session = cluster.connect().await;
    load(&session, 8, 0, 40).await;
    let one = r#"EXPLAIN ANALYZE SELECT * FROM promql('{n="3"}', to_timestamp(200))"#;
    let plan = session.lines(one).await.join("\n");
    assert!(plan.contains("the last of each series") && !plan.contains("Removed by Filter"), "{plan}");

    load_histograms(&session).await;
    let rows =
        "SELECT array_agg(round(value) ORDER BY time) FROM promql($1, to_timestamp(-30), to_timestamp(30), '30 s')";
    session.run(&format!("PREPARE points AS {rows}")).await;
    let explain = format!("EXPLAIN {}", rows.replace("$1", "'sum(rate(hits[1m]))'"));
    check_answers(&session).await;
    assert_eq!(session.lines(&explain).await.concat().matches("Computes:").count(), 2);

    let chunks = "SELECT chunk_schema || '.' || chunk_name FROM timescaledb_information.chunks \
                  WHERE 'dn1' = ANY (data_nodes) ORDER BY range_start";
    let chunks = session.lines(chunks).await;
    session.run(&format!("CALL timescaledb_experimental.move_chunk('{}', 'dn1', 'dn2')", chunks[0])).await;
    check_answers(&session).await;
    let plan = session.lines(&explain).await.concat();
    // The window of the first step lies before the border, and those of the other two cross it.
    assert!(plan.contains("samples of one series may lie on several data nodes"), "{plan}");
    assert!(plan.contains("Rate at 1 steps"), "{plan}");

    session.run(&format!("CALL timescaledb_experimental.copy_chunk('{}', 'dn1', 'dn2')", chunks[1])).await;
    cluster.kill(Member::Node(0));
    check_answers(&session).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn series_that_do_not_fit_into_memory_are_read_in_shares() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    load(&session, 2000, 500, 2).await;
    session.run("SET seriatim.query_memory_limit = '1MB'").await;
    let sql = "SELECT value FROM promql('sum(idelta(hits[1m]))', to_timestamp(0))";
    assert_eq!(session.value(sql).await, (10 * 2000 * 2001 / 2).to_string());
    assert!(session.lines(&format!("EXPLAIN ANALYZE {sql}")).await.concat().contains("share"));

    // Series of two rows get no directory, so their pages are searched.
    session.run("ALTER TABLE prometheus SET (timescaledb.compress)").await;
    session.run("SELECT compress_chunk(c) FROM show_chunks('prometheus') c").await;
    assert_eq!(session.value(&sql.replace("hits", r#"hits{n=~"1|77|770|999|5000"}"#)).await, "18470");
    let large = "SELECT count(*) FROM promql('hits', to_timestamp(0), to_timestamp(200), '1 s')";
    assert_eq!(session.code(large).await, "53200");
}
