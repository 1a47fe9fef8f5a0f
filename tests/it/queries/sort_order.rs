//! The rows of a series lie together without anybody asking for it.

use super::key_lists::rows_decoded;
use crate::cluster::{Cluster, Session, Shape, until_true};

/// 100 devices, each with a row at 600 times. The value of a row is its number.
async fn create_readings(session: &Session) {
    let sql = "CREATE TABLE readings (time int NOT NULL, load float, site text, device int, value int);
        SELECT create_hypertable('readings', 'time', chunk_time_interval => 600);
        INSERT INTO readings SELECT n / 100, n / 100, 's' || n % 2, n % 100, n FROM generate_series(0, 59999) n";
    session.run(sql).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn one_series_of_an_aggregate_decodes_only_its_own_rows() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    create_readings(&session).await;
    // Sorting by the float, or by a state, would put each row of a device in another place.
    let sql = "CREATE MATERIALIZED VIEW sums WITH (timescaledb.continuous) AS
        SELECT time_bucket(1, time) AS bucket, load, site, device, sum(value) AS total FROM readings GROUP BY 1, 2, 3, 4
        WITH NO DATA";
    session.run(sql).await;
    for window in ["0, 300", "300, 600"] {
        session.run(&format!("CALL refresh_continuous_aggregate('sums', {window})")).await;
        session.run("SELECT reorder_chunk(c) FROM show_chunks('sums') c").await;
    }
    // One bucket of all series costs the window that has it, and not the chunk.
    for (condition, sum, decoded_max) in [
        ("device = 7", (7..60_000).step_by(100).sum::<i64>(), 600),
        ("site = 's1' AND device = 7", (7..60_000).step_by(100).sum(), 600),
        ("bucket = 450", (45_000..45_100).sum(), 30_000),
    ] {
        let query = format!("SELECT sum(total)::bigint FROM sums WHERE {condition}");
        assert_eq!(session.number(&query).await, sum, "{condition}");
        let decoded = rows_decoded(&session, &query).await;
        assert!((1..=decoded_max).contains(&decoded), "{decoded} rows for {condition}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_sparse_series_of_a_finished_chunk_lies_in_one_segment() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let sql = "CREATE TABLE readings (time int NOT NULL, device int, value int, PRIMARY KEY (device, time));
        SELECT create_hypertable('readings', 'time', chunk_time_interval => 1200);
        CREATE MATERIALIZED VIEW sums WITH (timescaledb.continuous) AS
        SELECT time_bucket(1, time) AS time, device, sum(value) AS value FROM readings GROUP BY 1, 2 WITH NO DATA";
    session.run(sql).await;
    // In each of four periods, every tenth device has 300 rows, and the others have two.
    for start in (0..1200).step_by(300) {
        let end = start + 300;
        let rows = format!(
            "INSERT INTO readings SELECT t, d, t FROM generate_series({start}, {end} - 1) t, generate_series(0, 59) d
             WHERE d % 10 = 0 OR t % 150 = 0"
        );
        session.run(&rows).await;
        session.run(&format!("CALL refresh_continuous_aggregate('sums', {start}, {end})")).await;
        for table in ["readings", "sums"] {
            session.run(&format!("SELECT reorder_chunk(c) FROM show_chunks('{table}') c")).await;
        }
    }
    session.run("SET seriatim.use_continuous_aggregates = off").await;
    for table in ["readings", "sums"] {
        let query = format!("SELECT sum(value)::bigint FROM {table} WHERE device = 17 AND time BETWEEN 0 AND 1199");
        assert_eq!(session.number(&query).await, (0..1200).step_by(150).sum::<i64>(), "{table}");
        let plan = session.lines(&format!("EXPLAIN ANALYZE {query}")).await;
        let counts = plan.iter().filter_map(|line| line.split_once(", segments ")?.1.split_once(" of "));
        assert_eq!(counts.map(|(read, _)| read.parse::<u64>().unwrap()).sum::<u64>(), 1, "{plan:#?}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn one_series_of_finished_or_imported_rows_decodes_only_its_own() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    create_readings(&session).await;
    let sql = "CREATE TABLE devices AS SELECT id, 'd' || id AS name FROM generate_series(0, 99) id;
        CREATE FUNCTION same(int) RETURNS int STABLE LANGUAGE sql AS 'SELECT $1';
        CREATE TABLE saved AS SELECT time AS bucket, value::bigint AS total, device FROM readings";
    session.run(sql).await;
    // Finished rows lie beside partials in the first, and alone in the second. Sorting by `total` would scatter each device.
    for (view, options, rest) in [
        (
            "joined",
            ", timescaledb.materialized_only",
            "sum(value) AS total, device, name FROM readings JOIN devices ON id = device GROUP BY 1, 3, 4",
        ),
        ("stateless", "", "sum(same(value)) AS total, device FROM readings GROUP BY 1, 3"),
        ("imported", ", timescaledb.compress", "sum(value) AS total, device FROM readings GROUP BY 1, 3"),
    ] {
        let sql = format!(
            "CREATE MATERIALIZED VIEW {view} WITH (timescaledb.continuous{options}) AS
            SELECT time_bucket(1, time) AS bucket, {rest} WITH NO DATA"
        );
        session.run(&sql).await;
        let filling = match view {
            "imported" => "CALL import_buckets('imported', 'saved', 0, 600)".to_owned(),
            _ => format!("CALL refresh_continuous_aggregate('{view}', 0, 600)"),
        };
        session.run(&filling).await;
        session.run(&format!("SELECT reorder_chunk(c) FROM show_chunks('{view}') c")).await;
        let query = format!("SELECT sum(total)::bigint FROM {view} WHERE device = 7");
        assert_eq!(session.number(&query).await, (7..60_000).step_by(100).sum::<i64>(), "{view}");
        assert_eq!(rows_decoded(&session, &query).await, 600, "{view}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_chunk_that_nobody_writes_to_takes_a_new_order_in_the_background() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    create_readings(&session).await;
    session.run("SELECT reorder_chunk(c) FROM show_chunks('readings') c").await;
    let query = "SELECT sum(value) FROM readings WHERE device = 7";
    assert_eq!(rows_decoded(&session, query).await, 60_000);
    session.run("ALTER TABLE readings SET (timescaledb.compress, timescaledb.compress_segmentby = 'device')").await;
    until_true("the new order", async || rows_decoded(&session, query).await == 600).await;
    assert_eq!(session.number(query).await, (7..60_000).step_by(100).sum::<i64>());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_index_that_ends_in_the_time_names_the_series() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for (table, more) in [
        ("bare", ""),
        ("numbered", ", id bigserial, PRIMARY KEY (id, time)"),
        ("random", ", id uuid DEFAULT gen_random_uuid(), PRIMARY KEY (time, id)"),
    ] {
        let sql = format!(
            "CREATE TABLE {table} (time int NOT NULL, device int, value int{more});
            SELECT create_hypertable('{table}', 'time', chunk_time_interval => 600);
            CREATE INDEX ON {table} (value); CREATE INDEX ON {table} (time, value);
            CREATE INDEX ON {table} (value, time) WHERE value < 0; CREATE INDEX ON {table} (device, time DESC);
            INSERT INTO {table} SELECT n / 10, n % 10, n FROM generate_series(0, 5999) n"
        );
        session.run(&sql).await;
        session.run(&format!("SELECT reorder_chunk(c) FROM show_chunks('{table}') c")).await;
        let query = format!("SELECT sum(value) FROM {table} WHERE device = 7");
        assert_eq!(session.number(&query).await, (7..6000).step_by(10).sum::<i64>(), "{table}");
        assert_eq!(rows_decoded(&session, &query).await, 600, "{table}");
    }
}
