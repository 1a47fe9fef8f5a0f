//! Calls whose time or memory is the product of two sizes: those of two arguments, or those of a constant and a batch.

use crate::cluster::{Cluster, Shape};
use generators::nesting::Clients;

const ROWS: &str = "FROM generate_series(1, 8000) i";
const ARRAY: &str = "array_fill(repeat('a', 10000), ARRAY[20])";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn repeated_values_stay_within_the_budget() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--memory", "512MiB"]).await;
    let session = cluster.connect().await;
    assert_eq!(session.number(&format!("SELECT count(({ARRAY})[i % 100]) {ROWS}")).await, 1600);
    let parts = format!("SELECT sum(length(split_part('x,yz,' || repeat('a', 200000), ',', i % 2 + 1))) {ROWS}");
    assert_eq!(session.number(&parts).await, 12_000);
    for (sql, code) in [
        (format!("SELECT max(cardinality(array_append({ARRAY}, i::text))) {ROWS}"), "53200"),
        (format!("SELECT max(cardinality(array_remove({ARRAY}, i::text))) {ROWS}"), "53200"),
        (format!("SELECT max(cardinality(ARRAY[repeat('a', 200000), i::text])) {ROWS}"), "53200"),
        ("SELECT array_replace(array_fill('a'::text, ARRAY[20000]), 'a', repeat('a', 100000))".to_owned(), "53200"),
        (format!("SELECT max(x) FROM (SELECT string_agg(repeat('a', 60), '') OVER (ORDER BY i) x {ROWS}) s"), "54000"),
    ] {
        assert_eq!(session.code(&sql).await, code, "{sql}");
        assert!(cluster.peak_memory_mib() < 768, "{} MiB for {sql}", cluster.peak_memory_mib());
    }
}

/// Comparing each part of one argument with each part of the other would take many minutes.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn calls_with_two_long_arguments_end_in_time() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let mut clients = Clients::open(&cluster.sql_addr().into());
    let document = |element: &str| format!("('[' || repeat('{element},', 100000) || '2]')::jsonb");
    for value in [
        "levenshtein(repeat('a', 500000), repeat('b', 500000))".to_owned(),
        "btrim(repeat('é', 1000000), repeat('ü', 1000000) || 'é')".to_owned(),
        "strpos(repeat('a', 6000000), repeat('a', 3000000) || 'b')".to_owned(),
        "position((repeat('a', 3000000) || 'b')::bytea IN repeat('a', 6000000)::bytea)".to_owned(),
        format!("{} @> {}", document("1"), document("2")),
        format!("{} ?| array_fill('b'::text, ARRAY[100000])", document("1")),
        format!("{} - array_fill('b'::text, ARRAY[300000])", document("1")),
    ] {
        assert_eq!(tokio::task::block_in_place(|| clients.check(&format!("SELECT {value}"))), Ok(()), "{value}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn long_arguments_mean_the_same_as_short_ones() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for count in [1, 300] {
        let x = format!("repeat('é', {count})");
        let sql = format!(
            "SELECT btrim('éaéé', {x}), ltrim('éaéé', {x}), rtrim('éaéé', {x}), strpos('üb' || {x}, {x}), strpos('a', {x}),
                levenshtein('kitten' || {x}, 'sitting' || {x})"
        );
        assert_eq!(session.value(&sql).await, "a|aéé|éa|3|0|3");
        let sql = format!("SELECT count(*) {ROWS} WHERE split_part({x} || ',0,1,2', ',', i % 3 + 2) = (i % 3)::text");
        assert_eq!(session.number(&sql).await, 8000);
    }
}
