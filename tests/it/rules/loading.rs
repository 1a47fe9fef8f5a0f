//! Loading and removing files, by SQL and by the command; pauses and restores.

use super::{group, load};
use crate::backups::backup::run;
use crate::cluster::{Cluster, Shape, binary, connect, scratch_dir};
use crate::replicas::until;

const DEFINED: &str = "SELECT file, group_name, group_type, evaluation_interval, query_offset, group_limit, position, kind, name, expr,
                       for_duration, keep_firing_for, labels, annotations FROM seriatim_information.rules ORDER BY 1, 2, position";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_bad_file_is_refused_with_its_line_and_changes_nothing() {
    let (dir, cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let session = cluster.connect().await;
    let file = |name: &str, yaml: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, yaml).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let alert =
        "{ alert: Odd, expr: 'up == 0', for: 90s, keep_firing_for: 1500ms, labels: { a: \"it's \\\\ \\\"b\\\"\\n\" } }";
    let good = file("good.yml", &group("interval: 1d, limit: 7", &["{ record: r, expr: up }", alert]));
    run(&cluster, &[], &["rules", "load", &good]).unwrap();
    let defined = session.lines(DEFINED).await;
    assert_eq!(defined.len(), 2);

    let other = file("other.yml", &group("interval: 1d", &["{ record: s, expr: up }"]));
    for (keys, rule) in [
        ("interval: 1d", "{ alert: A, expr: 'up ==' }"),
        ("interval: 1d", "{ alert: A, expr: up, annotations: { a: '{{ end }}' } }"),
        ("type: sql", "{ alert: A, expr: 'SELECT FROM FROM' }"),
        ("type: sql", "{ alert: A, expr: 'SELECT 1; SELECT 2' }"),
        ("type: sql", "{ alert: A, expr: 'DELETE FROM t RETURNING 1' }"),
        ("type: sql", "{ alert: A, expr: 'WITH d AS (DELETE FROM t) SELECT 1' }"),
        ("type: sql", "{ alert: A, expr: 'SELECT relnmae FROM pg_class' }"),
        ("type: sql", "{ alert: A, expr: 'SELECT mxa(1) AS value' }"),
        ("type: sql", "{ alert: A, expr: 'SELECT 1 + 1' }"),
        ("type: sql", "{ alert: A, expr: 'SELECT now() - $1 AS value' }"),
        ("type: sql", "{ alert: A, expr: 'SELECT $2::int AS value' }"),
        ("type: sql", "{ record: r, expr: 'SELECT 1' }"),
    ] {
        let said =
            run(&cluster, &[], &["rules", "load", &other, &file("good.yml", &group(keys, &[rule]))]).unwrap_err();
        assert!(said.contains("good.yml") && said.contains("line 3: "), "{rule}: {said}");
    }
    assert_eq!(session.code("SELECT seriatim.load_rules('', 'groups: []')").await, "22023");
    assert_eq!(session.code("SELECT seriatim.remove_rules('none.yml')").await, "42704");
    assert_eq!(session.value("SELECT seriatim.remove_rules('none.yml', if_exists => true)").await, "0");
    session.run("BEGIN; SELECT seriatim.remove_rules('good.yml'); ROLLBACK").await;
    assert_eq!(session.lines(DEFINED).await, defined);

    assert!(run(&cluster, &[], &["rules", "list"]).unwrap().contains("Odd"));
    let shown = run(&cluster, &[], &["rules", "show", "good.yml"]).unwrap();
    run(&cluster, &[], &["rules", "remove", "good.yml"]).unwrap();
    assert!(session.lines(DEFINED).await.is_empty());
    run(&cluster, &[], &["rules", "load", &file("good.yml", &shown)]).unwrap();
    assert_eq!(session.lines(DEFINED).await, defined);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_misspelled_name_does_not_replace_a_rule_that_works() {
    let (dir, cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (path, session) = (dir.path().join("a.yml"), cluster.connect().await);
    let load_query = |query: &str| {
        std::fs::write(&path, group("type: sql", &[&format!("{{ alert: A, expr: '{query}' }}")])).unwrap();
        let address = cluster.sql_addr().to_string();
        let output = binary().args(["rules", "load", "--sql-addr", &address]).arg(&path).output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        if output.status.success() { Ok(said) } else { Err(said) }
    };
    let good = "SELECT twice(temp) AS value FROM readings WHERE time <= $1";
    assert!(load_query(good).unwrap().contains("rule A of a.yml cannot run yet: line 3: "));

    // The rule has the search path of its role, and not that of the session that loads it.
    let setup = "CREATE SCHEMA plant; CREATE TABLE plant.readings (time timestamptz, temp float);
        CREATE FUNCTION plant.twice(float) RETURNS float LANGUAGE sql AS 'SELECT 2 * $1';
        ALTER ROLE postgres SET search_path = plant";
    session.run(setup).await;
    assert!(!load_query(good).unwrap().contains("cannot run"));
    for (right, wrong) in [("temp", "tmep"), ("readings", "raedings"), ("twice", "twcie")] {
        let said = load_query(&good.replace(right, wrong)).unwrap_err();
        assert!(said.contains("line 3: ") && said.contains(wrong), "{said}");
    }
    assert_eq!(session.value("SELECT expr FROM seriatim_information.rules").await, good);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it backs up and restores twice"]
async fn a_restored_group_is_paused_and_a_paused_one_has_no_ticks() {
    let (dir, cluster) = (scratch_dir(), Cluster::start(Shape::Embedded).await);
    let (place, session) = (dir.path().to_str().unwrap(), cluster.connect().await);
    session
        .run(&load(
            "a.yml",
            &group("type: sql, interval: 300ms", &["{ alert: A, expr: 'SELECT 1 AS value', for: 1h }"]),
        ))
        .await;
    until(&session, "SELECT state FROM seriatim_information.alerts", &["pending"]).await;
    let job = session.value("SELECT job_id FROM seriatim_information.rules").await;
    for refused in
        ["CALL run_job({})", "SELECT alter_job({}, config => '{}')", "SELECT alter_job({}, max_retries => 1)"]
    {
        assert_eq!(session.code(&refused.replacen("{}", &job, 1)).await, "0A000", "{refused}");
    }

    run(&cluster, &[], &["backup", place]).unwrap();
    run(&cluster, &[], &["restore", place, "--only-database", "postgres", "--as", "copy"]).unwrap();
    let trial = Cluster::start(Shape::Embedded).await;
    run(&trial, &[], &["restore", place]).unwrap();
    let (copy, restored) = (connect(&cluster.config("copy")).await.unwrap(), trial.connect().await);
    for session in [&copy, &restored] {
        assert_eq!(session.value("SELECT scheduled, state FROM seriatim_information.rules").await, "f|pending");
    }

    // Nobody knows whether the alert was active during the pause, so it waits anew.
    let resumed = copy.value("SELECT now()").await;
    copy.run("SELECT alter_job(job_id, scheduled => true) FROM seriatim_information.rules").await;
    let is_new =
        format!("SELECT active_at > timestamptz '{resumed}' - interval '1 ms' FROM seriatim_information.alerts");
    until(&copy, &is_new, &["t"]).await;
    let has_run = format!("SELECT last_evaluation > '{resumed}' FROM seriatim_information.rules");
    assert_eq!(restored.value(&has_run).await, "f");
}
