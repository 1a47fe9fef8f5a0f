//! What reading tiered chunks asks of the bucket: how many requests, when, and on which threads.

use super::bucket::Bucket;
use super::proxy::Fault;
use super::*;
use crate::cluster::{connect, files_below, scratch_dir};
use object_store::ObjectStoreExt;
use std::path::Path;

/// Each takes another way through the store.
const QUERIES: [&str; 13] = [
    "SELECT count(*), min(time), max(time) FROM t",
    "SELECT count(*) FROM t WHERE pad LIKE '%abc%'",
    "SELECT time, pad FROM t WHERE device = 3 ORDER BY time",
    "SELECT sum(value) FROM t WHERE device IN (0, 57, 99)",
    "SELECT time FROM t WHERE pad = md5('77') || md5('-77')",
    "SELECT count(pad) FROM t WHERE pad = md5('77') || md5('-77') OR device = 5",
    "SELECT count(pad) FROM (SELECT * FROM t LIMIT 5) some_rows",
    "SELECT * FROM t ORDER BY time DESC LIMIT 3",
    "SELECT * FROM t ORDER BY value, time LIMIT 3",
    "SELECT DISTINCT ON (device) * FROM t ORDER BY device, time DESC",
    "SELECT device, first(pad, time) FROM t GROUP BY 1 ORDER BY 1",
    "SELECT max(pad) FROM t JOIN generate_series(1, 90000, 7000) n ON time = n",
    "SELECT pad FROM t WHERE ctid = (SELECT ctid FROM t WHERE time = 4321)",
];

fn damage(path: &Path) {
    std::fs::write(path, vec![7; path.metadata().unwrap().len() as usize]).unwrap();
}

/// Restarts the server after doing this to each file of its caches.
async fn restart(machines: &mut Machines, change: fn(&Path)) -> Session {
    machines.take(0).kill();
    for node in ["dn1", "dn2"] {
        files_below(&machines.data_dir(0).join(node).join("tier-cache")).iter().for_each(|path| change(path));
    }
    start_embedded(machines).await
}

async fn restart_cold(machines: &mut Machines) -> Session {
    restart(machines, |path| std::fs::remove_file(path).unwrap()).await
}

/// It has 100 series, and a row takes about 40 bytes.
async fn fill_series(session: &Session, chunks_count: u64, chunk_rows: u64) {
    let statements = format!(
        "CREATE TABLE t (time bigint NOT NULL, device integer, value bigint, pad text);
         SELECT create_distributed_hypertable('t', 'time', 'device', 1, chunk_time_interval => {chunk_rows});
         INSERT INTO t SELECT n, n % 100, n * 7919::bigint % 100003, md5(n::text) || md5((-n)::text)
         FROM generate_series(0, {}) n",
        chunks_count * chunk_rows - 1
    );
    session.run(&statements).await;
}

/// Each query gives the answer of the local table without blocking on the bucket.
async fn check_cold_queries(machines: &mut Machines, session: Session, table: &str, queries: &[&str]) {
    let mut answers = Vec::new();
    for query in queries {
        answers.push(session.lines(query).await);
    }
    until_tiered(&session, session.run(&format!("SELECT tier_chunk(c) FROM show_chunks('{table}') c")).await).await;
    for (query, expected) in queries.iter().zip(answers) {
        let session = restart_cold(machines).await;
        session.run(&format!("ANALYZE {table}; EXPLAIN {query}")).await;
        assert_eq!(machines.metric(0, "tier_read_bytes_total"), 0, "planning {query}");
        for _ in 0..2 {
            assert_eq!(session.lines(query).await, expected, "{query}");
        }
        assert!(!expected.is_empty() && machines.metric(0, "tier_read_bytes_total") > 0, "{query}");
        assert_eq!(machines.metric(0, "tier_blocking_reads_total"), 0, "{query}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_damaged_cache_is_refilled_and_a_damaged_object_is_named() {
    let folder = scratch_dir();
    let mut machines = machines(&["--tier-to", &format!("file://{}", folder.path().display())]);
    let session = start_embedded(&mut machines).await;
    fill_series(&session, 1, 40_000).await;
    let (query, explain) = (QUERIES[2], format!("EXPLAIN ANALYZE {}", QUERIES[2]));
    let expected = session.lines(query).await;
    tier_all(&session).await;
    for line in ["Bucket: requests 2,", "Bucket: requests 0,"] {
        let plan = session.lines(&explain).await.join("\n");
        assert!(plan.contains(line), "{plan}");
    }
    assert_eq!(machines.metric(0, "tier_blocking_reads_total"), 0);
    assert_eq!(restart(&mut machines, damage).await.lines(query).await, expected);

    let object = files_below(folder.path()).into_iter().find(|path| path.ends_with("0.parquet")).unwrap();
    damage(&object);
    let session = restart_cold(&mut machines).await;
    let (error, key) = (session.error(query).await, object.strip_prefix(folder.path()).unwrap().to_str().unwrap());
    assert!(error.code().code() == "XX001" && error.message().contains(key), "{error:?}");
    assert_eq!(error.detail(), Some("The object has rows from 0 to 39999."));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it restarts the server for each query"]
async fn no_way_of_reading_blocks_on_the_bucket() {
    let folder = scratch_dir();
    // With little memory, a chunk has several objects.
    let mut machines = machines(&["--tier-to", &format!("file://{}", folder.path().display()), "--memory", "1GiB"]);
    let session = start_embedded(&mut machines).await;
    fill_series(&session, 3, 200_000).await;
    check_cold_queries(&mut machines, session, "t", &QUERIES).await;

    let session = restart_cold(&mut machines).await;
    let plan = session.lines(&format!("EXPLAIN ANALYZE {} LIMIT 1", QUERIES[2])).await.join("\n");
    assert!(plan.contains("segments 1 of") && !plan.contains("segments 1 of 1,"), "{plan}");
    let expected = session.lines(QUERIES[1]).await;
    machines.variables.push(("SERIATIM_TIER_CACHE_MIB", "4".to_owned()));
    assert_eq!(restart_cold(&mut machines).await.lines(QUERIES[1]).await, expected);
    assert!(machines.metric(0, "tier_cache_bytes") <= 4 << 20 && machines.metric(0, "tier_blocking_reads_total") > 0);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it restarts the server for each query"]
async fn promql_does_not_block_on_the_bucket() {
    let folder = scratch_dir();
    let mut machines = machines(&["--tier-to", &format!("file://{}", folder.path().display())]);
    let session = start_embedded(&mut machines).await;
    let statements = "
        CREATE TABLE prometheus (time timestamptz, metric text, labels jsonb, value float8, _series text,
          PRIMARY KEY (_series, time), CHECK (is_prometheus_series(_series, metric, labels)));
        SELECT create_distributed_hypertable('prometheus', 'time', '_series', 1);
        CREATE TABLE series AS SELECT n, m, l, prometheus_series(m, l) AS name
        FROM generate_series(1, 50) n, unnest(ARRAY['hits', 'misses']) m, jsonb_build_object('instance', 'h' || n) l;
        INSERT INTO prometheus SELECT to_timestamp(s), m, l, sin((n * 10 + length(m)) * 10000 + s), name
        FROM series, generate_series(1, 3000) s";
    session.run(statements).await;
    let queries = [
        "SELECT value FROM promql('max(max_over_time(hits[10m]))', to_timestamp(900))",
        "SELECT value FROM promql('hits{instance=\"h1\"}', to_timestamp(3001))",
        "SELECT value FROM promql('min({instance=~\"h1.\"})', to_timestamp(900))",
    ];
    check_cold_queries(&mut machines, session, "prometheus", &queries).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it loads thirty chunks"]
async fn one_series_takes_three_requests_for_each_chunk_and_asks_for_all_chunks_at_once() {
    let bucket = Bucket::start();
    let mut machines = bucket.machines(&[]);
    let session = start_embedded(&mut machines).await;
    fill_series(&session, 30, 40_000).await;
    let expected = session.lines(QUERIES[2]).await;
    tier_all(&session).await;
    let other = connect(&machines.config(0)).await.unwrap();
    bucket.proxy.take_requests();
    bucket.proxy.set_rule(|request| request.ends_with(".parquet").then_some(Fault::Held));
    let (rows, ()) = tokio::join!(session.lines(QUERIES[2]), async {
        bucket.until_requests(30, "GET", ".parquet").await;
        other.run("CREATE TABLE recent AS SELECT generate_series(1, 9) n; SELECT sum(n) FROM recent").await;
        bucket.proxy.set_rule(|_| None);
    });
    assert_eq!(rows, expected);
    assert!((1..=2 * 30).contains(&bucket.proxy.take_reads_count()));
    assert_eq!(session.lines(QUERIES[2]).await, expected);
    assert_eq!(bucket.proxy.take_reads_count(), 0);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it loads a large chunk"]
async fn a_scan_takes_two_requests_for_8_mib_and_an_absent_bucket_is_not_asked_again() {
    let bucket = Bucket::start();
    let mut machines = bucket.machines(&["--memory", "8GiB"]);
    let session = start_embedded(&mut machines).await;
    fill_series(&session, 1, 600_000).await;
    let (query, expected) = (QUERIES[1], session.lines(QUERIES[1]).await);
    tier_all(&session).await;
    let objects_count = bucket.segments().await.len();
    bucket.proxy.take_requests();
    bucket.proxy.set_rule(|_| Some(Fault::Absent));
    for tries in [3, 0] {
        assert_eq!(session.code(query).await, "58030");
        assert_eq!(bucket.proxy.take_reads_count(), tries * objects_count);
    }
    bucket.proxy.set_rule(|_| None);
    until_true("the probe", async || machines.log(0).contains("the bucket answers again")).await;
    assert_eq!(session.lines(query).await, expected);
    let (requests, bytes) = (bucket.proxy.take_reads_count() as u64, machines.metric(0, "tier_written_bytes_total"));
    assert!(requests <= 2 * bytes.div_ceil(8 << 20), "{requests} requests for {bytes} bytes");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it waits for retries"]
async fn a_key_check_without_the_bucket_fails_its_statement_and_no_replica() {
    let bucket = Bucket::start();
    let mut machines = bucket.machines(&[]);
    let session = start_embedded(&mut machines).await;
    session.run("SELECT seriatim.set_default_replication_factor(2)").await;
    fill(&session, 1).await;
    session.run("ALTER TABLE t ADD PRIMARY KEY (time)").await;
    tier_all(&session).await;
    bucket.proxy.set_rule(|_| Some(Fault::Absent));
    assert_eq!(session.code(&insert(7, 7)).await, "58030");
    assert_eq!(session.value("SELECT DISTINCT state, node_up FROM seriatim_information.replicas").await, "in sync|t");
    bucket.proxy.set_rule(|_| None);
    until_true("the duplicate", async || session.code(&insert(7, 7)).await == "23505").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it writes a thousand objects"]
async fn a_listing_goes_on_after_its_first_page() {
    let bucket = Bucket::start();
    let mut machines = bucket.machines(&[]);
    let session = start_embedded(&mut machines).await;
    fill(&session, 1).await;
    tier_all(&session).await;
    let segment = bucket.segments().await.pop_first().unwrap();
    let prefix = format!("{}/claims/other", segment.split('/').next().unwrap());
    for number in 0..1010 {
        bucket.objects.put(&format!("{prefix}{number}").into(), "x".into()).await.unwrap();
    }
    session.run("SELECT seriatim.claim_tier()").await;
    assert_eq!(bucket.keys().await.iter().filter(|key| key.starts_with(&prefix)).count(), 0);
}
