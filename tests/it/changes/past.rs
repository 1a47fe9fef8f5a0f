//! The past shows a role no row that policies kept from it then, whatever they depend on.

use crate::cluster::{Cluster, Session, Shape};

/// `#` is the number of a case. Each policy shows the role `r#` device 1, and hides device 2.
const SETUP: &str = "CREATE ROLE r#; CREATE ROLE team#; CREATE TABLE t# AS SELECT generate_series(1, 2) AS device;
    CREATE TABLE owners# (device int, who text); INSERT INTO owners# VALUES (1, 'r#'), (2, 'team#');
    CREATE VIEW mine# AS SELECT device FROM owners# WHERE who = current_user;
    CREATE TABLE guarded# AS TABLE owners#; ALTER TABLE guarded# ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON guarded# USING (device = 1);
    CREATE FUNCTION highest#() RETURNS int LANGUAGE sql AS 'SELECT 1';
    CREATE FUNCTION owns#(d int, r text) RETURNS bool STABLE SECURITY DEFINER LANGUAGE plpgsql
        AS 'BEGIN RETURN d <= highest#() OR EXISTS (SELECT FROM owners# WHERE device = d AND who = r); END';
    GRANT ALL ON t#, owners#, mine#, guarded# TO r#; ALTER TABLE t# ENABLE ROW LEVEL SECURITY";

/// The sum of the devices or the error's code, for `AS OF` and for `CHANGES SINCE`.
async fn read(session: &Session, table: &str, time: &str, before: &str) -> Vec<String> {
    let mut results = Vec::new();
    for clause in ["AS OF", "CHANGES SINCE"] {
        let query = format!("SELECT sum(device) FROM {table} FOR SYSTEM_TIME {clause} '{time}'");
        session.run(&format!("BEGIN; {before}")).await;
        let code = session.code(&query).await;
        results.push(if code.is_empty() { session.value(&query).await } else { code });
        session.run("ROLLBACK").await;
    }
    results
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn policies_judge_the_past_only_while_their_inputs_are_unchanged() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let hand_over = "UPDATE owners# SET who = 'r#'";
    let raise = "CREATE OR REPLACE FUNCTION highest#() RETURNS int LANGUAGE sql AS 'SELECT 2'";
    let cases = [
        ("device IN (SELECT device FROM owners# WHERE who = current_user)", hand_over),
        ("device NOT IN (SELECT device FROM owners# WHERE who <> current_user)", "TRUNCATE owners#"),
        ("device IN (TABLE mine#)", hand_over),
        ("device IN (TABLE mine#)", "CREATE OR REPLACE VIEW mine# AS SELECT device FROM owners#"),
        ("device IN (SELECT device FROM guarded#)", "ALTER POLICY p ON guarded# USING (true)"),
        ("device <= highest#()", raise),
        ("owns#(device, current_user)", hand_over),
        ("owns#(device, current_user)", raise),
        ("device = 1 OR pg_has_role('team#', 'member')", "GRANT team# TO r#"),
    ];
    for (number, (policy, widening)) in cases.into_iter().enumerate() {
        let own = |sql: &str| sql.replace('#', &number.to_string());
        session.run(&own(&format!("{SETUP}; CREATE POLICY p ON t# USING ({policy})"))).await;
        let (table, time, as_role) = (own("t#"), session.value("SELECT now()").await, own("SET ROLE r#"));
        session
            .run(&own("DELETE FROM t#; CREATE ROLE unrelated# IN ROLE team#; GRANT SELECT ON owners# TO team#"))
            .await;
        assert_eq!(read(&session, &table, &time, &as_role).await, ["1", "1"], "{policy}");
        let uncommitted = own(&format!("{widening}; {as_role}"));
        assert_eq!(read(&session, &table, &time, &uncommitted).await, ["42501", "42501"], "{policy}; {widening}");
        session.run(&own(widening)).await;
        assert_eq!(read(&session, &table, &time, &as_role).await, ["42501", "42501"], "{policy}; {widening}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_row_that_was_deleted_before_its_release_stays_hidden() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let setup = "CREATE ROLE r; CREATE TABLE t AS SELECT generate_series(1, 2) AS device; GRANT SELECT ON t TO r;
        ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON t USING (device = 1 OR now() > current_setting('app.release')::timestamptz)";
    session.run(setup).await;
    let time = session.value("SELECT now()").await;
    session.run("DELETE FROM t").await;
    session.run("SELECT set_config('app.release', now()::text, false)").await;
    assert_eq!(read(&session, "t", &time, "SET ROLE r").await, ["1", "42501"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_new_member_does_not_get_the_past_of_a_role() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    let setup = "CREATE ROLE team; CREATE ROLE early IN ROLE team; CREATE ROLE late;
        CREATE TABLE t AS SELECT 1 AS device; GRANT SELECT ON t TO team";
    session.run(setup).await;
    let time = session.value("SELECT now()").await;
    session.run("DELETE FROM t; GRANT team TO late").await;
    for (user, expected) in [("early", "1"), ("late", "42501")] {
        let as_team = format!("SET SESSION AUTHORIZATION {user}; SET ROLE team");
        assert_eq!(read(&session, "t", &time, &as_team).await, [expected, expected], "{user}");
    }
}
