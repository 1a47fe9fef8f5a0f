//! A table with spatial indexes gives the answers of its twin without them, and reads few of its rows.

use super::{load, start};
use crate::cluster::{Session, Shape, until_true};
use generators::budget::Budget;
use generators::shapes::cases;

const TABLES: &str =
    "CREATE TABLE plain (id integer NOT NULL, shape geometry, spot geometry, place geography, region geography);
    CREATE TABLE indexed (LIKE plain);
    SELECT create_hypertable('indexed', 'id', chunk_time_interval => 1000000);
    ALTER TABLE indexed SET (timescaledb.compress);
    CREATE INDEX by_shape ON indexed USING gist (shape); CREATE INDEX by_spot ON indexed USING gist (spot);
    CREATE INDEX by_place ON indexed USING gist (place); CREATE INDEX by_region ON indexed USING gist (region)";
const SEAL: &str = "SELECT compress_chunk(c) FROM show_chunks('indexed') c";
/// The shapes that relations are not defined for become NULL. The rows that lie far away make every index worth using.
const FILL: &str = "TRUNCATE plain, indexed;
    UPDATE cases SET a = NULL WHERE NOT ST_IsValid(a) OR GeometryType(a) = 'GEOMETRYCOLLECTION';
    UPDATE cases SET b = NULL WHERE NOT ST_IsValid(b) OR GeometryType(b) = 'GEOMETRYCOLLECTION';
    UPDATE cases SET g = NULL WHERE NOT ST_IsValid(flat) OR GeometryType(flat) = 'GEOMETRYCOLLECTION';
    INSERT INTO plain SELECT id, a, p::geometry, p, g FROM cases;
    INSERT INTO plain SELECT n, ST_SetSRID(far, (SELECT max(ST_SRID(a)) FROM cases)), far, far, far
        FROM (SELECT n, ST_Point(-100 + n * 0.001, -50, 4326) AS far FROM generate_series(1000, 1400) n) far_rows;
    INSERT INTO indexed SELECT * FROM plain";
/// `b`, `p` and `g` are the columns of a case.
const CONDITIONS: [&str; 15] = [
    "shape && {b}",
    "{b} ~ shape",
    "shape ~= {b}",
    "ST_Intersects({b}, shape)",
    "ST_Within(shape, {b})",
    "ST_Equals(shape, {b}) OR ST_Touches(shape, {b})",
    "ST_DWithin(shape, {b}, 1) AND NOT ST_Covers(shape, {b})",
    "0.5 >= ST_Distance({b}, shape)",
    "ST_DWithin(place, {p}, 50000)",
    "ST_DWithin({p}, region, 3000, false)",
    "ST_Covers({g}, place)",
    "region && {g}",
    "place <-> {p} < 100000",
    "ST_DWithin(spot::geography, {g}, 20000)",
    "ST_DistanceSphere(spot, {p}::geometry) <= 20000",
];
const CASES_COUNT: usize = 80;
const ROWS_READ: &str = "SELECT coalesce(sum(rows_read), 0)::bigint FROM seriatim_information.consumers";

async fn skips_rows(session: &Session, sql: &str) -> bool {
    session.lines(&format!("EXPLAIN ANALYZE {sql}")).await.concat().contains("by indexes")
}

fn filled(condition: &str, values: [&str; 3]) -> String {
    condition.replace("{b}", values[0]).replace("{p}", values[1]).replace("{g}", values[2])
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn spatial_indexes_change_no_answer() {
    let (_cluster, session) = start(Shape::Embedded).await;
    session.run(TABLES).await;
    for seed in Budget::from_environment(1).seeds() {
        load(&session, &cases(seed, CASES_COUNT)).await.unwrap();
        session.run(FILL).await;
        session.run(SEAL).await;
        for column in ["shape", "spot", "place", "region"] {
            let sql = format!("SELECT id FROM indexed WHERE {column} && 'POINT(50 -20)'");
            until_true(&sql, async || skips_rows(&session, &sql).await).await;
        }
        session.run("DELETE FROM plain WHERE id % 9 = 0; DELETE FROM indexed WHERE id % 9 = 0").await;
        let mut rows_count = 0;
        for (at, condition) in CONDITIONS.into_iter().enumerate() {
            let some = format!("(SELECT b, p, g FROM cases WHERE id % 20 = {at}) some_cases");
            let mut queries = vec![format!("SELECT id FROM {some} JOIN @ ON {}", filled(condition, ["b", "p", "g"]))];
            for case in session.rows(&format!("SELECT * FROM {some} LIMIT 2")).await {
                let literal =
                    |at: usize, ty| case[at].as_ref().map_or(format!("NULL::{ty}"), |it| format!("'{it}'::{ty}"));
                let values = [literal(0, "geometry"), literal(1, "geography"), literal(2, "geography")];
                queries.push(format!(
                    "SELECT id FROM @ WHERE {}",
                    filled(condition, values.each_ref().map(String::as_str))
                ));
            }
            for sql in queries {
                let [found, expected] = ["indexed", "plain"].map(|table| sql.replace('@', table) + " ORDER BY 1");
                let expected = session.lines(&expected).await;
                assert_eq!(session.lines(&found).await, expected, "SERIATIM_SEED={seed}: {found}");
                rows_count += expected.len();
            }
        }
        assert!(rows_count > CASES_COUNT, "SERIATIM_SEED={seed}: {rows_count} rows");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn constants_parameters_and_joins_find_positions_by_their_index() {
    let (_cluster, session) = start(Shape::Embedded).await;
    // The positions are a hundredth of a degree apart, on both sides of the 180th meridian.
    let tables = "CREATE TABLE positions (id integer NOT NULL, x float8, y float8, place geometry(Point, 4326));
        SELECT create_hypertable('positions', 'id', chunk_time_interval => 1000000);
        ALTER TABLE positions SET (timescaledb.compress);
        CREATE INDEX ON positions USING gist (place); CREATE INDEX ON positions USING gist ((ST_Point(x, y, 4326)::geography));
        INSERT INTO positions SELECT n, x, y, ST_Point(x, y, 4326) FROM (
            SELECT n, (359.8 + n % 40 * 0.01) % 360 - 180 AS x, n / 40 * 0.01 AS y FROM generate_series(0, 1999) n) grid;
        CREATE TABLE depots (center geography); INSERT INTO depots VALUES ('POINT(180 0.1)'), ('POINT(179.9 0.3)'), (NULL);
        PREPARE near(float8, float8) AS SELECT count(*) FROM positions WHERE ST_DWithin(place::geography, ST_Point($1, $2)::geography, 1200)";
    session.run(tables).await;
    session.run("SELECT compress_chunk(c) FROM show_chunks('positions') c").await;
    for (sql, expected) in [
        ("SELECT count(*) FROM positions WHERE place && ST_MakeEnvelope(179.895, 0.095, 179.925, 0.115, 4326)", 6),
        ("SELECT count(*) FROM positions WHERE ST_DWithin(ST_Point(x, y, 4326)::geography, 'POINT(180 0.1)', 1200)", 5),
        ("SELECT count(*) FROM positions JOIN depots ON ST_DWithin(center, place::geography, 1200)", 10),
        ("EXECUTE near(180, 0.1)", 5),
        ("EXECUTE near(-179.9, 0)", 4),
        ("EXECUTE near(179.8, 0)", 3),
    ] {
        // The later runs have a cached plan.
        for _ in 0..4 {
            until_true(sql, async || {
                let before = session.number(ROWS_READ).await;
                assert_eq!(session.value(sql).await, expected.to_string(), "{sql}");
                session.number(ROWS_READ).await - before < 200
            })
            .await;
        }
    }
    // The counts of a scan would show how many hidden rows lie near a place.
    let policy = "CREATE ROLE tenant; GRANT SELECT ON positions, depots TO tenant; ALTER TABLE positions ENABLE ROW LEVEL SECURITY;
        CREATE POLICY own ON positions USING (id % 2 = 0); SET ROLE tenant";
    session.run(policy).await;
    for rest in [
        "JOIN depots ON ST_DWithin(center, place::geography, 1200)",
        "WHERE ST_DWithin(place, ST_Point(179.9, 0.1, 4326), 0.01)",
    ] {
        for _ in 0..4 {
            assert!(!skips_rows(&session, &format!("SELECT id FROM positions {rest}")).await, "{rest}");
        }
    }
}
