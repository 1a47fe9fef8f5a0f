//! A rule has the rights of its owner, and its alerts are not for everybody.

use super::{SAMPLES, group, heard, load, sample};
use crate::cluster::{Cluster, Session, Shape, connect};
use crate::replicas::until;

const FILES: &str = "SELECT DISTINCT file FROM seriatim_information.rules ORDER BY 1";

async fn session_of(cluster: &Cluster, role: &str) -> Session {
    connect(cluster.config("postgres").user(role)).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_rule_runs_as_its_owner_and_strangers_learn_nothing_of_it() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let admin = cluster.connect().await;
    let setup = "CREATE ROLE ann LOGIN; CREATE ROLE bob LOGIN; CREATE ROLE viewer LOGIN; CREATE ROLE team;
        CREATE TABLE secret (n int); CREATE TABLE shared (who text); INSERT INTO shared VALUES ('ann'), ('bob');
        ALTER TABLE shared ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON shared USING (who = current_user);
        GRANT SELECT ON shared TO PUBLIC; GRANT SELECT ON prometheus TO ann, viewer; GRANT CREATE ON SCHEMA public TO bob";
    admin.run(SAMPLES).await;
    admin.run(setup).await;
    admin.run(&sample("temp", "lab", "35")).await;
    let (ann, bob) = (session_of(&cluster, "ann").await, session_of(&cluster, "bob").await);
    let viewer = session_of(&cluster, "viewer").await;

    let in_sql = ["{ alert: Rows, expr: 'SELECT who FROM shared' }", "{ alert: Secret, expr: 'SELECT n FROM secret' }"];
    let in_sql = load("sql.yml", &group("type: sql, interval: 300ms", &in_sql));
    let in_promql = ["{ alert: Hot, expr: 'temp > 30' }", "{ record: copy, expr: temp }"];
    let in_promql = load("promql.yml", &group("interval: 300ms, query_offset: 0s", &in_promql));
    assert_eq!(ann.code(&in_sql).await, "42501");
    assert_eq!(ann.code("GRANT EXECUTE ON FUNCTION seriatim.load_rules TO ann").await, "42501");
    admin.run("GRANT EXECUTE ON FUNCTION seriatim.load_rules(text, text) TO ann, bob, team").await;
    assert_eq!(admin.code(&format!("SET ROLE team; {in_sql}")).await, "28000");
    bob.run("CREATE TABLE _prometheus_rules ()").await;
    assert_eq!(admin.code(&in_sql).await, "42501");
    bob.run("DROP TABLE _prometheus_rules").await;

    for session in [&ann, &bob, &viewer] {
        session.run("LISTEN seriatim_alerts").await;
    }
    ann.run(&in_sql).await;
    assert_eq!(heard(&ann).await["labels"]["who"], "ann");
    ann.run(&in_promql).await;
    assert_eq!(heard(&ann).await["name"], "Hot");
    assert_eq!(heard(&viewer).await["name"], "Hot");
    let problems = "SELECT name, state, last_error, warning FROM seriatim_information.rules ORDER BY file, position";
    let expected = [
        "Hot|firing||ALERTS was not stored: permission denied for table prometheus",
        "copy||permission denied for table prometheus|",
        "Rows|firing||",
        "Secret|inactive|permission denied for table secret|",
    ];
    assert_eq!(ann.lines(problems).await, expected);
    assert_eq!(admin.lines(problems).await, expected);
    assert_eq!(viewer.lines(FILES).await, ["promql.yml"]);
    assert_eq!(viewer.lines("SELECT name FROM seriatim_information.alerts").await, ["Hot"]);
    assert_eq!(viewer.run("UPDATE _prometheus_rules SET error = 'forged'").await, 0);

    // A table of its own with the name of the samples gives a stranger nothing.
    bob.run("CREATE TABLE prometheus_samples (_series text)").await;
    for relation in ["seriatim_information.rules", "seriatim_information.alerts", "_prometheus_rules"] {
        assert_eq!(bob.value(&format!("SELECT count(*) FROM {relation}")).await, "0");
    }
    assert!(!bob.was_notified().await);
    let job = ann.value("SELECT min(job_id) FROM seriatim_information.rules").await;
    let rule = admin.value("SELECT min(rule_id) FROM _prometheus_rules").await;
    for refused in [
        in_sql.clone(),
        "SELECT seriatim.remove_rules('sql.yml')".to_owned(),
        format!("SELECT alter_job({job}, scheduled => false)"),
        format!("NOTIFY seriatim_alerts, '{{\"job_id\": {job}}}'"),
        format!("INSERT INTO _prometheus_rules VALUES ({rule} - 1, 0, 0, 0, NULL, NULL, NULL, '{{}}', '[]')"),
        "BEGIN; LOCK TABLE _prometheus_rules".to_owned(),
    ] {
        assert_eq!(bob.code(&refused).await, "42501", "{refused}");
    }
    bob.run("ROLLBACK").await;

    // Recorded series count against the owner's limit.
    admin.run("ALTER ROLE ann SET seriatim.new_series_per_hour = 1; GRANT INSERT ON prometheus TO ann").await;
    // The grant may arrive between the two rules, so either may get the one series. Two more exceed the limit in any case.
    for room in ["hall", "cellar"] {
        admin.run(&sample("temp", room, "20")).await;
    }
    let limited =
        "SELECT last_error LIKE '%limit of 1 new series%' FROM seriatim_information.rules WHERE name = 'copy'";
    until(&ann, limited, &["t"]).await;

    admin.run("REVOKE EXECUTE ON FUNCTION seriatim.load_rules FROM ann; DROP OWNED BY ann").await;
    assert_eq!(ann.code(&in_sql).await, "42501");
    assert_eq!(admin.code("DROP ROLE ann").await, "2BP01");
    ann.run("SELECT seriatim.remove_rules('sql.yml'), seriatim.remove_rules('promql.yml')").await;
    admin.run("DROP ROLE ann").await;
}
