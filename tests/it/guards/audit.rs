//! The audit log has every statement about roles and rights, wherever it stands.

use crate::cluster::until_true;
use crate::security::Secured;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn statements_in_a_block_are_audited_without_their_passwords() {
    let mut secured = Secured::new();
    let (own, audit) = (secured.path("certs/c.pem"), secured.path("audit"));
    let sql = secured.start("embedded", "c", &["--tls", &own, "--audit-log", &audit]).unwrap();
    secured.sql(
        sql,
        "DO $$ BEGIN CREATE ROLE unseen PASSWORD 'hush'; EXECUTE 'ALTER ROLE unseen ' || 'SUPERUSER'; END $$",
    );
    let lines = || std::fs::read_to_string(&audit).unwrap();
    until_true("the audit record", async || lines().contains("ALTER ROLE unseen SUPERUSER")).await;
    assert!(lines().contains("CREATE ROLE unseen") && !lines().contains("hush"), "{}", lines());

    secured.sql(sql, "CREATE TABLE t (n int); CREATE VIEW v AS SELECT 1 AS n");
    secured.sql(sql, "CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT 1'");
    for statement in [
        "ALTER TABLE t OWNER TO unseen",
        "ALTER VIEW v OWNER TO unseen",
        "ALTER FUNCTION f() OWNER TO unseen",
        "ALTER FUNCTION f() SECURITY DEFINER",
        "CREATE SCHEMA s AUTHORIZATION unseen",
        "ALTER SCHEMA s OWNER TO postgres",
        "ALTER DATABASE postgres OWNER TO unseen",
    ] {
        secured.sql(sql, statement);
        until_true("the audit record", async || lines().contains(statement)).await;
    }
}
