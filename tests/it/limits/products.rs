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
        (format!("SELECT max(x) FROM (SELECT string_agg(repeat('a', 60), '') OVER (ORDER BY i) x {ROWS}) s"), "53200"),
    ] {
        assert_eq!(session.code(&sql).await, code, "{sql}");
        assert!(cluster.peak_memory_mib() < 768, "{} MiB for {sql}", cluster.peak_memory_mib());
    }
}

/// One row with a text of 200 kB that is not known while the statement is planned.
const LONG: &str = "(SELECT string_agg(repeat('a', 1000), '') x, min(n) k FROM generate_series(1, 200) n) s";

/// Each statement would take 1.6 GB for one batch.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn operators_that_repeat_a_long_value_answer_or_refuse() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--memory", "512MiB"]).await;
    let session = cluster.connect().await;
    let longest = "SELECT max(octet_length(x || i))";
    let rank = "rank() OVER (PARTITION BY repeat('a', 200000) ORDER BY i)";
    let first = "CASE WHEN i = 1 THEN repeat('a', 200000 * i) END";
    for rest in [
        format!("{ROWS}, {LONG}"),
        format!("FROM {LONG}, generate_series(1, 8000) i"),
        format!("{ROWS} JOIN {LONG} ON k = least(i, 1)"),
        format!("{ROWS} JOIN {LONG} ON k = least(i, 1) AND k + i > random()"),
        format!("{ROWS} JOIN {LONG} ON ARRAY[k] = ARRAY[least(i, 1)]"),
        format!("{ROWS} JOIN {LONG} ON k = least(i + random()::int, 1)"),
        // The side with more rows is the probe side.
        format!(
            "FROM generate_series(1, 8000) n JOIN (SELECT i, {first} x FROM generate_series(1, 90000) i LIMIT 89999) t ON ARRAY[least(n, 1)] = ARRAY[i]"
        ),
        format!("FROM (SELECT i, lead(i::text, 9000, repeat('a', 200000)) OVER (ORDER BY i) x {ROWS}) t"),
        format!("{ROWS} JOIN {LONG} ON k <= i"),
        format!("{ROWS} JOIN {LONG} ON (k + i) % 9000 > 0"),
        format!("{ROWS} ASOF JOIN {LONG} MATCH_CONDITION (i >= k)"),
        format!("FROM {LONG}, LATERAL (SELECT i {ROWS} WHERE i >= k LIMIT 8000) l"),
        format!("FROM (SELECT x, generate_series(k, 8000) i FROM {LONG}) t"),
        format!("FROM {LONG}, unnest(array_fill(k * 1000, ARRAY[8000])) i"),
        format!("FROM (SELECT time_bucket_gapfill(1, k, 1, 8000) i, locf(max(x)) x FROM {LONG} GROUP BY 1) t"),
        format!("FROM (SELECT i, (SELECT x FROM {LONG}) x {ROWS} LIMIT 7999) t"),
        format!("FROM (SELECT i, string_agg(repeat('a', 25), '') OVER () x {ROWS}) t"),
        format!("FROM (SELECT i, lag(i::text, 9000, repeat('a', 200000)) OVER (ORDER BY i) x {ROWS}) t"),
        format!("FROM (SELECT max(r) i, repeat('a', 200000) x FROM (SELECT {rank} r {ROWS}) w) t"),
        format!("FROM (SELECT i, first_value({first}) OVER (ORDER BY i) x {ROWS}) t"),
    ] {
        let sql =
            format!("DO $$ BEGIN ASSERT ({longest} {rest}) = 200004; EXCEPTION WHEN out_of_memory THEN NULL; END $$");
        session.run(&sql).await;
        assert!(cluster.peak_memory_mib() < 768, "{} MiB for {sql}", cluster.peak_memory_mib());
    }
    for sql in [
        format!("SELECT length(string_agg(i::text, repeat('a', 200000))) {ROWS}"),
        format!("SELECT length(string_agg(i::text, repeat('a', 200000) ORDER BY -i)) {ROWS}"),
        format!("SELECT cardinality(array_agg({ARRAY})) {ROWS}"),
    ] {
        assert_eq!(session.code(&sql).await, "53200", "{sql}");
        assert!(cluster.peak_memory_mib() < 768, "{} MiB for {sql}", cluster.peak_memory_mib());
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn repeated_values_that_fit_are_not_refused() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--memory", "1GiB"]).await;
    let session = cluster.connect().await;
    let rows = "generate_series(101, 200) i";
    for (from, bytes) in [
        (format!("{LONG}, {rows}"), 20_000_300),
        (format!("{LONG} JOIN {rows} ON k = least(i, 1)"), 20_000_300),
        (format!("{LONG} JOIN {rows} ON k = least(i, 1) AND k + i > random()"), 20_000_300),
        (format!("{LONG} JOIN generate_series(1, 8000) i ON (k + i) % 8000 = 0"), 200_004),
        (format!("(SELECT i, string_agg(repeat('a', 2000), '') OVER () x FROM {rows}) t"), 20_000_300),
        (format!("(SELECT i, string_agg(repeat('a', 4000), '') OVER (ORDER BY i) x FROM {rows}) t"), 20_200_300),
    ] {
        assert_eq!(session.number(&format!("SELECT sum(octet_length(x || i)) FROM {from}")).await, bytes, "{from}");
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
