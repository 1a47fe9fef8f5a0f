//! A range join of shapes gives the answers of a join that compares all pairs.

use super::{load, start};
use crate::cluster::Shape;
use generators::budget::Budget;
use generators::shapes::cases;

const TABLES: &str = "CREATE TABLE fences (fence integer, area geometry, region geography, reach float8);
    CREATE TABLE positions (time integer NOT NULL, shape geometry, place geography);
    SELECT create_distributed_hypertable('positions', 'time', chunk_time_interval => 40)";
/// The shapes that relations are not defined for become NULL.
const FILL: &str = "TRUNCATE fences, positions;
    UPDATE cases SET a = NULL WHERE NOT ST_IsValid(a) OR GeometryType(a) = 'GEOMETRYCOLLECTION';
    UPDATE cases SET g = NULL WHERE NOT ST_IsValid(flat) OR GeometryType(flat) = 'GEOMETRYCOLLECTION';
    INSERT INTO fences SELECT id, a, g, nullif(id % 5, 4) FROM cases WHERE id % 2 = 0;
    INSERT INTO positions SELECT id, a, p FROM cases";
const CONDITIONS: [&str; 17] = [
    "ST_Contains(area, shape)",
    "ST_Within(shape, area)",
    "ST_Covers(shape, area)",
    "ST_Intersects(area, shape) AND time <> fence",
    "ST_DWithin(shape, area, 1)",
    "ST_DWithin(area, shape, reach)",
    "area && shape",
    "area ~ shape",
    "ST_Equals(area, shape) AND time BETWEEN fence - 9 AND fence + 9",
    "reach > ST_Distance(shape, area)",
    "ST_Distance(place, region) <= 111000",
    "ST_Covers(region, place)",
    "ST_Intersects(place, region)",
    "ST_DWithin(region, place, 111000)",
    "ST_DWithin(place, region, reach * 1e6)",
    "ST_DWithin(place, region, 500000, false)",
    "region && place",
];
const JOINS: [&str; 3] = [
    "SELECT time, fence FROM positions JOIN fences ON @ ORDER BY 1, 2",
    "SELECT time, fence FROM positions LEFT JOIN fences ON @ ORDER BY 1, 2",
    "SELECT fence FROM fences WHERE EXISTS (SELECT FROM positions WHERE @) ORDER BY 1",
];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn spatial_joins_answer_as_without_the_shortcut() {
    let (cluster, fast) = start(Shape::Processes).await;
    let plain = cluster.connect().await;
    plain.run("SET seriatim.disable_shortcuts = range_joins").await;
    fast.run(TABLES).await;
    for seed in Budget::from_environment(1).seeds() {
        load(&fast, &cases(seed, 120)).await.unwrap();
        fast.run(FILL).await;
        for sql in CONDITIONS.into_iter().flat_map(|condition| JOINS.map(|join| join.replace('@', condition))) {
            let (found, expected) = tokio::join!(fast.lines(&sql), plain.lines(&sql));
            assert!(!expected.is_empty(), "SERIATIM_SEED={seed}: {sql}");
            assert_eq!(found, expected, "SERIATIM_SEED={seed}: {sql}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_spatial_join_is_a_range_join_on_the_nodes() {
    let (_cluster, session) = start(Shape::Embedded).await;
    session.run(TABLES).await;
    // The coordinates differ only beyond the single precision of a box.
    let fill = "INSERT INTO fences VALUES (1, 'POINT(10 60.0000001)', 'POINT(10 60)', 1);
        INSERT INTO positions SELECT n % 80, ST_Point(10, 60.0000002), ST_Point(10, 60)::geography FROM generate_series(1, 1000) n";
    session.run(fill).await;
    let join = "SELECT count(*) FROM positions JOIN fences ON";
    assert_eq!(session.value(&format!("{join} area && shape")).await, "1000");
    for condition in CONDITIONS {
        let plan = session.lines(&format!("EXPLAIN {join} {condition}")).await.join("\n");
        assert!(plan.split_once("DataNodeScan").is_some_and(|(_, below)| below.contains("Range Join")), "{plan}");
    }
    session.run("SET seriatim.disable_shortcuts = range_joins").await;
    assert!(!session.lines(&format!("EXPLAIN {join} area && shape")).await.concat().contains("Range Join"));
}
