//! Every reader refuses shapes that are huge, deeply nested or damaged.

use super::{load, start};
use crate::cluster::Shape;
use dice::Dice;
use generators::budget::Budget;
use generators::shapes::cases;

/// A point inside so many collections, in each format.
fn nested(depth: u32) -> [String; 3] {
    [
        format!("(repeat('GEOMETRYCOLLECTION(', {depth}) || 'POINT(0 0)' || repeat(')', {depth}))::geometry"),
        format!("(repeat('010700000001000000', {depth}) || '0101000000' || repeat('00', 16))::geometry"),
        format!(
            r#"ST_GeomFromGeoJSON(repeat('{{"type":"GeometryCollection","geometries":[', {depth})
                || '{{"type":"Point","coordinates":[0,0]}}' || repeat(']}}', {depth}))"#
        ),
    ]
}

fn binary_line(points: u32) -> String {
    format!(
        r"ST_GeomFromWKB('\x0000000002{points:08x}'::bytea || convert_to(repeat('0000000000000000', {points}), 'UTF8'))"
    )
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn deeply_nested_shapes_are_refused() {
    let (_cluster, session) = start(Shape::Embedded).await;
    for (shapes, code) in [(nested(31), ""), (nested(33), "54001"), (nested(50_000), "54001")] {
        for shape in shapes {
            assert_eq!(session.code(&format!("SELECT ST_AsText({shape})")).await, code, "{shape}");
        }
    }
    let growing = "DO $$ DECLARE g geometry := 'LINESTRING(0 0,1 1)';
        BEGIN FOR i IN 1..40 LOOP g := ST_Collect(g, ST_Point(0, 0)); END LOOP; END $$";
    assert_eq!(session.code(growing).await, "54001");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn huge_values_are_refused() {
    let (_cluster, session) = start(Shape::Embedded).await;

    assert_eq!(session.value(&format!("SELECT ST_NPoints({})", binary_line(1_000_000))).await, "1000000");
    assert_eq!(session.value("SELECT vector_dims(('[' || repeat('1,', 15999) || '1]')::vector)").await, "16000");
    for value in [
        binary_line(1_000_001).as_str(),
        &format!("ST_Collect({}, ST_Point(0, 0))", binary_line(1_000_000)),
        "('LINESTRING(' || repeat('0 0,', 1000000) || '1 1)')::geography",
        r#"ST_GeomFromGeoJSON('{"type":"LineString","coordinates":[' || repeat('[0,0],', 1000000) || '[1,1]]}')"#,
        "('[' || repeat('1,', 16000) || '1]')::vector",
        "ARRAY(SELECT generate_series(0, 16000))::vector",
    ] {
        assert_eq!(session.code(&format!("SELECT {value}")).await, "54000", "{value}");
    }
}

/// The danger: the library compares all pairs of parts, for hours, and goes on after the statement has ended.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn shapes_with_many_parts_are_answered_or_refused() {
    let (_cluster, session) = start(Shape::Embedded).await;
    let parcels = "CREATE TABLE parcels AS
        SELECT ST_Collect(ST_MakeEnvelope(i % 100 * 2, i / 100 * 2, i % 100 * 2 + 1, i / 100 * 2 + 1)) AS area
        FROM generate_series(0, 9999) i";
    session.run(parcels).await;
    assert_eq!(session.value("SELECT ST_IsValid(area) FROM parcels").await, "t");
    assert_eq!(session.code("SELECT ST_Relate(area, area) FROM parcels").await, "54000");
    let zigzag = "SELECT ST_MakeLine(ST_Point(i % 2, i) ORDER BY i) AS line FROM generate_series(1, 40000) i";
    assert_eq!(session.code(&format!("SELECT ST_Relate(line, ST_Point(0, 2)) FROM ({zigzag}) z")).await, "54000");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn damaged_values_are_read_or_refused_without_a_panic() {
    let (mut cluster, session) = start(Shape::Embedded).await;
    for seed in Budget::from_environment(1).seeds() {
        let dice = Dice::new(seed);
        load(&session, &cases(seed, 60)).await.unwrap();
        for (column, reader) in [
            ("wkt", "ST_IsValid('@'::geometry)"),
            ("a", "ST_Centroid('@'::geometry)"),
            ("g", "ST_Area('@'::geography)"),
            ("ST_AsGeoJSON(a)", "ST_GeomFromGeoJSON('@'::text)"),
            ("u", "'@'::vector"),
        ] {
            let sql = format!("SELECT {column} FROM cases WHERE wkt !~ 'COLLECTION.*COLLECTION' ORDER BY id");
            for mut text in session.lines(&sql).await {
                let damage = dice.pick(&["", "0", "7", "FFFFFFFF", "F07F", "(", "]", ",", "e999", "NaN", "é"]);
                let start = dice.below(text.len());
                let end = if damage.is_empty() { text.len() } else { text.len().min(start + damage.len()) };
                text.replace_range(start..end, damage);
                let code = session.code(&format!("SELECT {}", reader.replace('@', &text))).await;
                // PostGIS gives XX000 for most bad input, so only the log tells a panic apart.
                let log = cluster.members().into_iter().map(|member| cluster.log(member)).collect::<String>();
                assert!(code.len() <= 5 && !log.contains("panicked"), "{reader} of {text}: {code}\n{log}");
            }
        }
    }
}
