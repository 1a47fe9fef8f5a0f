//! dbt builds the project in `tests/applications/dbt`, whose own tests check rows, grants and comments.

use super::{fixture, run_client, three_servers};
use crate::cluster::required;
use std::process::Command;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs dbt: use tests/applications/run"]
async fn dbt_builds_and_rebuilds_its_models() {
    let program = required("SERIATIM_DBT");
    let (machines, session) = three_servers().await;
    let dbt = |args: &[&str]| {
        let mut command = Command::new(&program);
        command.args(args).current_dir(fixture("dbt")).env("DBT_PROFILES_DIR", ".").env("DO_NOT_TRACK", "1");
        command.envs(["DBT_TARGET_PATH", "DBT_LOG_PATH"].map(|name| (name, machines.dir.path().join("dbt"))));
        run_client(&machines, &mut command);
    };
    session.run(&std::fs::read_to_string(fixture("dbt/source.sql")).unwrap()).await;
    dbt(&["build"]);
    session.run("INSERT INTO readings VALUES ('2024-02-01', 1, 5)").await;
    // This refreshes the materialized view, adds to the incremental model, and moves the grants to another role.
    dbt(&["build", "--vars", "{reader: auditor}"]);
    dbt(&["build", "--full-refresh"]);
    dbt(&["docs", "generate"]);
    let catalog = std::fs::read_to_string(machines.dir.path().join("dbt/catalog.json")).unwrap();
    assert!(catalog.contains("MATERIALIZED VIEW") && catalog.contains("The day's energy"), "{catalog}");
}
