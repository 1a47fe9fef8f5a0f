//! DuckDB runs the statement that the page about tiers builds for it, and must find the rows that SQL finds.

use super::page::Page;
use crate::cluster::{Cluster, Session, Shape, required, scratch_dir, stdout_of};
use crate::replicas::until;
use crate::tiers::bucket::Bucket;
use crate::tiers::proxy::{KEY_ID, SECRET};
use std::process::Command;

/// The chunks are tiered after each of these. So their files differ in the names, the number and the types of their columns.
const STEPS: [&str; 3] = [
    "CREATE TABLE archive (time timestamptz NOT NULL, gone integer, device text, temp float8, small real, price numeric(10,2),
         amount numeric, ok boolean, tags jsonb, day date, n smallint, id uuid);
     SELECT create_hypertable('archive', 'time', 'device', chunk_time_interval => interval '1 day');
     INSERT INTO archive SELECT timestamptz '2024-01-01' + n * interval '1 minute', n, 'd' || n % 7, n / 100.0, n / 10.0, n / 100.0,
         n * 1.000001, n % 2 = 0, jsonb_build_object('n', n), date '2024-01-01' + n, nullif(n % 5, 0), md5(n::text)::uuid
     FROM generate_series(1, 2000) n",
    "ALTER TABLE archive DROP gone; ALTER TABLE archive RENAME temp TO \"it's warm\";
     ALTER TABLE archive ADD temp integer DEFAULT 7, ADD note text, ADD seen timestamptz(3) DEFAULT '2024-01-01 00:00:00.123',
         ADD raw bytea DEFAULT 'abc';
     INSERT INTO archive (time, device, \"it's warm\", small, temp, note)
     SELECT timestamptz '2024-02-01' + n * interval '1 minute', 'd' || n % 7, n::float8 / 3, sqrt(n), nullif(n % 3, 0), 'n' || n
     FROM generate_series(1, 1000) n",
    "INSERT INTO archive (time, device, temp) VALUES ('2024-01-01', 'd1', NULL)",
];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: Python with duckdb"]
async fn duckdb_reads_the_tiered_files_in_a_folder() {
    let cluster = Cluster::start_with_bucket(Shape::Embedded, &[]).await;
    compare(&cluster.connect().await, &required("SERIATIM_PYTHON"), "").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "by hand: set SERIATIM_DUCKDB_PYTHON, and SERIATIM_HTTPFS to the file of that DuckDB's extension"]
async fn duckdb_reads_the_tiered_files_from_s3() {
    let bucket = Bucket::start();
    let mut machines = bucket.machines(&[]);
    let session = crate::tiers::start_embedded(&mut machines).await;
    let (_, url) = bucket.proxy.variables().into_iter().find(|(name, _)| *name == "AWS_ENDPOINT").unwrap();
    let (httpfs, endpoint) = (required("SERIATIM_HTTPFS"), url.trim_start_matches("http://"));
    let setup = format!(
        "LOAD '{httpfs}'; SET http_proxy = '';
         CREATE SECRET (TYPE s3, KEY_ID '{KEY_ID}', SECRET '{SECRET}', ENDPOINT '{endpoint}', URL_STYLE 'path', USE_SSL false);"
    );
    compare(&session, &required("SERIATIM_DUCKDB_PYTHON"), &setup).await;
}

async fn compare(session: &Session, python: &str, setup: &str) {
    for step in STEPS {
        session.run(step).await;
        session.run("SELECT tier_chunk(c, true) FROM show_chunks('archive') c").await;
        until(session, "TABLE timescaledb_osm.chunks_queued_for_tiering", &[]).await;
    }
    let recipe =
        Page::read("docs/tables/tiers.md").blocks().into_iter().find(|block| block.body.contains("read_parquet"));
    let (query, dir) = (session.value(&recipe.unwrap().body).await, scratch_dir());
    let sql = format!("SET autoinstall_known_extensions = false; {setup} COPY ({query}) TO 'rows.csv'");
    let mut command = Command::new(python);
    command.args(["-c", "import duckdb, sys; duckdb.execute(sys.argv[1])", &sql]).current_dir(dir.path());
    tokio::task::block_in_place(|| stdout_of(&mut command));

    session.run("CREATE TABLE found (LIKE archive)").await;
    let rows = std::fs::read(dir.path().join("rows.csv")).unwrap();
    assert_eq!(session.copy_in("COPY found FROM STDIN (FORMAT csv, HEADER)", rows).await.unwrap(), 3001);
    let wrong = session.lines("TABLE found EXCEPT ALL TABLE archive LIMIT 5").await;
    assert!(wrong.is_empty(), "{query}\n{wrong:#?}");
}
