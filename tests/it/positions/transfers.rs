//! Shapes and vectors keep their values and types on each way into and out of a cluster.

use super::{EXTENSIONS, start};
use crate::backups::backup::run;
use crate::backups::dump::{dumped, restored};
use crate::changes::client::{Consumer, LINES, PUBLISHED, newest};
use crate::cluster::{Cluster, Session, Shape, connect, scratch_dir};
use crate::flight::client::Client;
use crate::loading::import_database::Sides;
use arrow::array::AsArray;
use arrow::datatypes::Float32Type;
use arrow_flight::sql::{CommandStatementIngest, TableDefinitionOptions};
use proto::Lsn;

const TABLE: &str = "CREATE TABLE t (id integer PRIMARY KEY, place geometry(Point, 4326) DEFAULT 'SRID=4326;POINT(0 0)',
        embedding vector(2), region geography, parts geometry[]);
    CREATE INDEX ON t USING gist (place); CREATE INDEX ON t USING hnsw (embedding vector_cosine_ops) WITH (m = 8);
    CREATE VIEW near AS SELECT id, embedding <-> '[1.5,0]' AS gap FROM t WHERE ST_DWithin(place::geography, region, 10)";
const FILL: &str = "INSERT INTO t VALUES (1, 'POINT(1 2)', '[1.5,-2]', 'POLYGON((0 0,5 0,0 5,0 0))', '{POINT(1 2 3):NULL}'),
    (2, 'POINT EMPTY', '[0,1e-30]', 'GEOMETRYCOLLECTION(LINESTRING(179 0 1,-179 1 2))', '{}'), (3, NULL, NULL, NULL, NULL)";
const ROWS: &str = "SELECT * FROM t ORDER BY id";
const QUESTIONS: [&str; 4] = [
    ROWS,
    "TABLE near",
    "SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0 ORDER BY attnum",
    "SELECT f_geometry_column, srid, type FROM geometry_columns",
];
/// The binary forms of the first row's values, from PostGIS and pgvector.
const PLACE: &str = "0101000020E6100000000000000000F03F0000000000000040";
const EMBEDDING: &str = "000200003FC00000C0000000";

async fn filled() -> (Cluster, Session) {
    let (cluster, session) = start(Shape::Embedded).await;
    session.run(&format!("{TABLE}; {FILL}")).await;
    (cluster, session)
}

async fn answers(session: &Session) -> Vec<String> {
    session.lines(&QUESTIONS.join(";")).await
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02X}")).collect()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn copy_reads_what_it_writes_in_each_format() {
    let (_cluster, session) = filled().await;
    let expected = session.rows(ROWS).await;
    assert!(
        hex(&session.copy_out("COPY t TO STDOUT (FORMAT binary)").await)
            .contains(&format!("{PLACE}0000000C{EMBEDDING}"))
    );
    session.run("CREATE TABLE other (place geometry(Point, 3857), embedding vector(3))").await;
    for format in ["text", "csv", "binary", "parquet"] {
        let file = session.copy_out(&format!("COPY t TO STDOUT (FORMAT {format})")).await;
        session.run("TRUNCATE t").await;
        session.copy_in(&format!("COPY t FROM STDIN (FORMAT {format})"), file).await.unwrap();
        assert_eq!(session.rows(ROWS).await, expected, "{format}");
        for (column, code) in [("place", "22023"), ("embedding", "22000")] {
            let file = session.copy_out(&format!("COPY t ({column}) TO STDOUT (FORMAT {format})")).await;
            let error = session
                .copy_in(&format!("COPY other ({column}) FROM STDIN (FORMAT {format})"), file)
                .await
                .unwrap_err();
            assert_eq!(error.code().unwrap().code(), code, "{format}: {error:?}");
        }
    }
    session.copy_in("COPY t (id, place) FROM STDIN", "4\tPOINT(1 2)\n").await.unwrap();
    assert_eq!(session.value("SELECT place FROM t WHERE id = 4").await, PLACE);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn flight_sends_and_takes_ewkb_and_lists_of_floats() {
    let (cluster, session) = filled().await;
    let (expected, mut client) = (session.rows(ROWS).await, Client::connect(cluster.sql_addr()).await);
    let batches = client.rows(ROWS, None).await.unwrap();
    assert_eq!(hex(batches[0].column(1).as_binary::<i32>().value(0)), PLACE);
    let embedding = batches[0].column(2).as_list::<i32>().value(0);
    assert_eq!(embedding.as_primitive::<Float32Type>().values().to_vec(), [1.5, -2.0]);

    let append = || CommandStatementIngest {
        table: "t".to_owned(),
        table_definition_options: Some(TableDefinitionOptions { if_not_exist: 2, if_exists: 2 }),
        ..CommandStatementIngest::default()
    };
    session.run("TRUNCATE t").await;
    client.put(append(), batches).await.unwrap();
    for wrong in [
        r"'\x0101'::bytea AS region",
        "ST_Point(1, 2, 3857) AS place",
        "'{1}'::real[] AS embedding",
        "'{1,NaN}'::real[] AS embedding",
    ] {
        let batches = client.rows(&format!("SELECT 4 AS id, {wrong}"), None).await.unwrap();
        assert!(client.put(append(), batches).await.is_err(), "{wrong}");
    }
    assert_eq!(session.rows(ROWS).await, expected);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn logical_replication_sends_the_text_forms() {
    let (cluster, session) = filled().await;
    session.run("CREATE PUBLICATION p FOR TABLE t").await;
    for (plugin, options) in [("test_decoding", LINES), ("pgoutput", PUBLISHED)] {
        session.run("TRUNCATE t").await;
        let mut consumer = Consumer::superuser(cluster.sql_addr());
        consumer.run(&format!("CREATE_REPLICATION_SLOT {plugin} LOGICAL {plugin} (SNAPSHOT 'nothing')"));
        session.run(FILL).await;
        consumer.start(plugin, Lsn(0), options);
        let lines = consumer.lines_until(newest(&session).await).join("\n");
        for part in [PLACE, "[1.5,-2]", "geometry", "geography", "vector"] {
            assert!(lines.contains(part), "{part} is missing:\n{lines}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_backup_brings_them_back() {
    let ((source, session), target, dir) = (filled().await, Cluster::start(Shape::Embedded).await, scratch_dir());
    run(&source, &[], &["backup", dir.path().to_str().unwrap()]).unwrap();
    run(&target, &[], &["restore", dir.path().to_str().unwrap()]).unwrap();
    assert_eq!(answers(&target.connect().await).await, answers(&session).await);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: psql and pg_dump"]
async fn a_dump_brings_them_back() {
    let (cluster, session) = filled().await;
    let dump = dumped("127.0.0.1", cluster.sql_addr().port(), "postgres").await;
    restored(&cluster, "after", &dump).await;
    assert_eq!(answers(&connect(&cluster.config("after")).await.unwrap()).await, answers(&session).await);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostGIS: set SERIATIM_REFERENCE to a server that also has pgvector"]
async fn an_import_brings_them_over() {
    let sides = Sides::start().await;
    sides.source.run(&format!("{EXTENSIONS}; {TABLE}; {FILL}")).await;
    let (done, said) = sides.import(&[]);
    assert!(done, "{said}");
    sides.agree(&QUESTIONS).await;
}
