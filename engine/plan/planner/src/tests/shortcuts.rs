//! A rewrite that is disabled leaves the plan as it was written, unless an answer depends on it.

use super::cluster::{Cluster, statement};
use crate::ExplainOptions;

/// Whether EXPLAIN shows the first text above the second.
async fn is_above(sql: &str, disabled: &str, texts: [&str; 2]) -> bool {
    let cluster = Cluster::new(&["dn1"]);
    let (mut context, options) = (cluster.context(true), ExplainOptions::new(false, false));
    context.settings.shortcuts = format!("push_down, optimizer_rules, {disabled}").parse().unwrap();
    let prepared = cluster.engine.prepare(&statement(sql), &[], &context).unwrap();
    let plan = cluster.engine.explain(&prepared, &[], &context, &options).await.unwrap().lines(&options).join("\n");
    let [first, second] = texts.map(|text| plan.find(text).unwrap_or_else(|| panic!("no {text} in {plan}")));
    first < second
}

#[tokio::test]
async fn the_left_side_is_built_however_large_it_is() {
    let sql = "SELECT 1 FROM conditions JOIN (VALUES (1), (2)) v (device) USING (device)";
    assert!(is_above(sql, "", ["Values Scan", "on conditions"]).await);
    assert!(is_above(sql, "build_sides", ["on conditions", "Values Scan"]).await);
}

#[tokio::test]
async fn a_condition_stays_above_a_join_unless_it_guards_something() {
    let join = |key| format!("SELECT 1 FROM conditions c JOIN metrics m ON {key} = m.device WHERE c.device > 0");
    assert!(is_above(&join("c.device"), "", ["Join", "> 0"]).await);
    assert!(is_above(&join("c.device"), "filter_push_down", ["> 0", "Join"]).await);
    assert!(is_above(&join("100 / c.device"), "filter_push_down", ["Join", "> 0"]).await);
}
