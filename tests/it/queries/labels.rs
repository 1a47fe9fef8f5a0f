//! The index of labels. Each sample is computed from the numbers of its host and its metric, so the test knows every answer.

use super::indexes::plan_has;
use crate::cluster::{Cluster, Session, Shape, until_true};
use dice::{Dice, seeds};

const SEGMENTS_COUNT: u32 = 3;
const SEGMENT_HOSTS: u32 = 10;
const METRICS_COUNT: u32 = 4;

/// The instances have quotation marks, which a key escapes. Only even hosts have a rack.
async fn fill(session: &Session) {
    let table = "CREATE TABLE prometheus (time timestamptz, metric text, labels jsonb, value float8, _series text,
            PRIMARY KEY (_series, time), CONSTRAINT series_key CHECK (is_prometheus_series(_series, metric, labels)));
        SELECT create_distributed_hypertable('prometheus', 'time', '_series', 1)";
    session.run(table).await;
    for first in (0..SEGMENTS_COUNT).map(|segment| segment * SEGMENT_HOSTS) {
        let rows = format!(
            r#"INSERT INTO prometheus (time, metric, labels, value)
               SELECT timestamptz '2024-01-01' + host * interval '1 s', 'm' || metric, jsonb_strip_nulls(jsonb_build_object(
                   'instance', 'h"' || host, 'job', 'node', 'rack', CASE WHEN host % 2 = 0 THEN (host / 4)::text END)), host * 10 + metric
               FROM generate_series({first}, {first} + {SEGMENT_HOSTS} - 1) host, generate_series(0, {METRICS_COUNT} - 1) metric"#
        );
        session.run(&rows).await;
        session.run("SELECT reorder_chunk(c) FROM show_chunks('prometheus') c").await;
    }
}

fn query(selector: &str) -> String {
    format!("SELECT value FROM promql('{selector}', timestamptz '2024-01-01 00:01') ORDER BY 1")
}

/// A matcher, and whether a host meets it.
fn random_matcher(dice: &Dice) -> (String, Box<dyn Fn(u32) -> bool>) {
    let [one, other] = [(); 2].map(|()| dice.below(SEGMENTS_COUNT * SEGMENT_HOSTS + 2));
    let has_rack = move |host: u32| host.is_multiple_of(2) && host / 4 == one / 4;
    match dice.below(6) {
        0 => (format!(r#"instance="h\"{one}""#), Box::new(move |host| host == one)),
        1 => (format!(r#"instance=~"h\"{one}|h\"{other}""#), Box::new(move |host| host == one || host == other)),
        2 => (format!(r#"instance!="h\"{one}""#), Box::new(move |host| host != one)),
        3 => (format!(r#"rack="{}""#, one / 4), Box::new(has_rack)),
        4 => (format!(r#"rack=~"{}|""#, one / 4), Box::new(move |host| has_rack(host) || host % 2 == 1)),
        _ => (r#"rack="""#.to_owned(), Box::new(|host| host % 2 == 1)),
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_selector_skips_the_segments_of_other_hosts_and_finds_all_its_series() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    fill(&session).await;
    if proto::test_mode::thresholds() == "lowered" {
        let skipped = format!("by indexes {}", (SEGMENTS_COUNT * SEGMENT_HOSTS - 1) * METRICS_COUNT);
        let one_metric = query(r#"m1{instance="h\"12"}"#);
        until_true("the index of labels", async || plan_has(&session, &one_metric, &skipped).await).await;
        assert!(plan_has(&session, &query(r#"{instance="h\"12"}"#), "by indexes").await);
    }
    for seed in seeds(40) {
        let dice = Dice::new(seed);
        let ((first, meets_first), (second, meets_second)) = (random_matcher(&dice), random_matcher(&dice));
        let metric = Some(dice.below(METRICS_COUNT)).filter(|_| dice.percent(70));
        let name = metric.map(|number| format!("m{number}")).unwrap_or_default();
        let selector = format!(r#"{name}{{job="node",{first},{second}}}"#);
        let hosts = (0..SEGMENTS_COUNT * SEGMENT_HOSTS).filter(|host| meets_first(*host) && meets_second(*host));
        let numbers = metric.map_or(0..METRICS_COUNT, |number| number..number + 1);
        let values = hosts.flat_map(|host| numbers.clone().map(move |number| (host * 10 + number).to_string()));
        assert_eq!(session.lines(&query(&selector)).await, values.collect::<Vec<_>>(), "seed {seed}: {selector}");
    }
}
