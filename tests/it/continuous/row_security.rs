//! A query under a policy uses an aggregate if the policy reads only its keys, and learns nothing of the hidden rows.

use super::explained;
use crate::cluster::{Cluster, Session, Shape};

const TOTAL: &str = "SELECT sum(kwh) FROM readings";

/// The tenants 0 and 1 have 1,440 rows each, with 1 and 2 kWh. Each has a late row too.
async fn tenants() -> (Cluster, Session) {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    for statement in [
        "CREATE ROLE one",
        "CREATE TABLE readings (time timestamptz NOT NULL, tenant int, owner text, kwh int, secret int) WITH (tsdb.hypertable)",
        "INSERT INTO readings SELECT timestamptz '2026-01-01 00:00Z' + n * interval '1 min', n % 2,
         (ARRAY['zero', 'one'])[n % 2 + 1], n % 2 + 1, n % 2 FROM generate_series(0, 2879) n",
        "CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS
         SELECT time_bucket('1 day', time), tenant, owner, sum(kwh) FROM readings GROUP BY 1, 2, 3",
        "INSERT INTO readings VALUES ('2026-01-02 10:00Z', 0, 'zero', 1000, 0), ('2026-01-02 10:00Z', 1, 'one', 120, 1)",
        "CREATE TABLE members AS SELECT * FROM (VALUES ('zero', 0), ('one', 1), ('one', 1)) m (name, tenant)",
        "CREATE FUNCTION own_tenant() RETURNS int STABLE LANGUAGE plpgsql AS $$ BEGIN RETURN current_setting('app.tenant'); END $$",
        "ALTER TABLE readings ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON readings USING (false)",
        "GRANT SELECT ON readings, members TO one; SET app.tenant = '1'",
    ] {
        session.run(statement).await;
    }
    (cluster, session)
}

async fn under(session: &Session, policy: &str) {
    session.run(&format!("RESET ROLE; ALTER POLICY own ON readings USING ({policy}); SET ROLE one")).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_policy_on_keys_is_applied_before_the_expressions_of_the_query() {
    let (_cluster, session) = tenants().await;
    for policy in [
        "tenant = current_setting('app.tenant')::int",
        "owner = current_user",
        "tenant = own_tenant()",
        "tenant = (SELECT max(tenant) FROM members WHERE name = current_user)",
        "tenant IN (SELECT tenant FROM members WHERE name = current_user)",
        "EXISTS (SELECT FROM members m WHERE m.tenant = readings.tenant AND name = current_user)",
        "owner IN (SELECT name FROM members WHERE tenant = 7) OR tenant IN (SELECT tenant FROM members WHERE name = current_user)",
    ] {
        under(&session, policy).await;
        // A division by zero would tell of the other tenant.
        for query in [TOTAL.to_owned(), format!("{TOTAL} WHERE 1 / tenant = 1"), format!("{TOTAL} GROUP BY 1 / tenant")]
        {
            assert_eq!(session.lines(&query).await, ["3000"], "{query} under {policy}");
            let note = explained(&session, &query).await;
            assert!(note.starts_with("daily (partials"), "{query} under {policy}: {note}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_cached_plan_follows_the_tenant_and_the_privileges() {
    let (_cluster, session) = tenants().await;
    under(&session, "tenant = current_setting('app.tenant')::int").await;
    for (tenant, total) in [(1, "3000"), (0, "2440")].repeat(4) {
        session.run(&format!("SET app.tenant = '{tenant}'")).await;
        assert_eq!(session.value(TOTAL).await, total);
    }
    session
        .run("RESET ROLE; REVOKE SELECT ON readings FROM one; GRANT SELECT (kwh) ON readings TO one; SET ROLE one")
        .await;
    assert_eq!(session.value(TOTAL).await, "2440");
    assert!(explained(&session, TOTAL).await.starts_with("daily (partials"));
    assert_eq!(session.code(&format!("{TOTAL} GROUP BY owner")).await, "42501");
    assert_eq!(session.code("SELECT * FROM daily").await, "42501");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn explain_says_why_another_policy_rules_the_aggregate_out() {
    let (_cluster, session) = tenants().await;
    for (policy, why) in [("secret = 1", "not among its keys"), ("tenant = 1 AND random() < 2", "for each row")] {
        under(&session, policy).await;
        assert_eq!(session.value(TOTAL).await, "3000");
        let note = explained(&session, TOTAL).await;
        assert!(note.starts_with("daily is not used: a row security policy") && note.ends_with(why), "{note}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_aggregate_takes_no_policy_and_names_the_way_round() {
    let (_cluster, session) = tenants().await;
    for statement in [
        "CREATE POLICY own ON daily USING (true)",
        "ALTER TABLE daily ENABLE ROW LEVEL SECURITY",
        "ALTER MATERIALIZED VIEW daily FORCE ROW LEVEL SECURITY",
    ] {
        let error = session.error(statement).await;
        assert_eq!(error.code().code(), "42809", "{statement}");
        assert!(error.hint().is_some_and(|hint| hint.contains("security_barrier")), "{statement}");
    }
    // TimescaleDB refuses this too.
    let create = "CREATE MATERIALIZED VIEW hourly WITH (timescaledb.continuous) AS
                  SELECT time_bucket('1 hour', time), sum(kwh) FROM readings GROUP BY 1";
    assert_eq!(session.code(create).await, "0A000");
}
