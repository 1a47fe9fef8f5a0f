//! Which databases have an open schema `public`, and what a new database gets from its template.

use crate::cluster::{Cluster, Session, Shape, binary, connect};
use crate::compat::{PASSWORD, unpack};

const CLOSING: &str = "REVOKE CREATE ON SCHEMA public FROM PUBLIC;";
const OVERLOAD: &str = "CREATE FUNCTION public.lower(varchar) RETURNS text LANGUAGE sql AS 'SELECT 1::text'";

async fn session_in(cluster: &Cluster, database: &str) -> Session {
    connect(&cluster.config(database)).await.unwrap()
}

/// The SQLSTATE with which the role's statement ends. Nothing of it stays.
async fn code_as(session: &Session, role: &str, sql: &str) -> String {
    let code = session.code(&format!("BEGIN; SET LOCAL ROLE {role}; {sql}")).await;
    session.run("ROLLBACK").await;
    code
}

/// Expected values: PostgreSQL 15, except for the refusal.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_new_database_is_closed_and_gets_what_its_template_has() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let admin = cluster.connect().await;
    admin.run("CREATE ROLE guest; CREATE ROLE keeper").await;
    admin.run("CREATE DATABASE kept OWNER keeper").await;
    for (database, role, code) in [
        ("postgres", "guest", "42501"),
        ("template1", "guest", "42501"),
        ("kept", "guest", "42501"),
        ("kept", "keeper", ""),
    ] {
        assert_eq!(code_as(&session_in(&cluster, database).await, role, OVERLOAD).await, code, "{role} in {database}");
    }

    let template = session_in(&cluster, "template1").await;
    template
        .run(
            "REVOKE USAGE ON SCHEMA public FROM PUBLIC; GRANT CREATE ON SCHEMA public TO PUBLIC; CREATE SCHEMA own AUTHORIZATION guest;
             ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO guest; ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC",
        )
        .await;
    admin.run("CREATE DATABASE copied").await;
    let copied = session_in(&cluster, "copied").await;
    copied.run("CREATE TABLE own.t (); CREATE FUNCTION own.f() RETURNS int LANGUAGE sql AS 'SELECT 1'").await;
    let rights =
        "SELECT has_schema_privilege('guest', 'public', 'USAGE'), has_schema_privilege('guest', 'public', 'CREATE'),
        has_schema_privilege('guest', 'own', 'CREATE'), has_table_privilege('guest', 'own.t', 'SELECT'),
        has_function_privilege('guest', 'own.f()', 'EXECUTE')";
    assert_eq!(copied.value(rights).await, "f|t|t|t|f");

    template.run("CREATE TABLE seeded ()").await;
    assert_eq!(admin.code("CREATE DATABASE incomplete").await, "0A000");
    admin.run("CREATE DATABASE bare TEMPLATE template0").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_old_database_stays_open_and_the_status_says_how_to_close_it() {
    let cluster = Cluster::adopt(Shape::Embedded, unpack("0a517079", "embedded"), &[], &[], PASSWORD).await;
    let admin = cluster.connect_after_recovery().await;
    let status = || {
        let mut command = binary();
        command.env("PGPASSWORD", PASSWORD).args(["status", "--sql-addr", &cluster.sql_addr().to_string()]);
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    };
    admin.run("CREATE ROLE passer_by").await;
    admin.run("CREATE DATABASE fresh").await;
    assert_eq!(code_as(&session_in(&cluster, "fresh").await, "passer_by", OVERLOAD).await, "42501");
    let old = session_in(&cluster, "template1").await;
    assert_eq!(code_as(&old, "passer_by", OVERLOAD).await, "");
    let shown = status();
    assert!(shown.contains("Database template1 is open") && shown.contains(CLOSING), "{shown}");
    assert!(!shown.contains("fresh") && !shown.contains("template0"), "{shown}");

    old.run(CLOSING).await;
    assert_eq!(code_as(&old, "passer_by", OVERLOAD).await, "42501");
    assert!(!status().contains("template1"));
}

/// Until the upgrade is finalized, a body in quotes is stored exactly as release 0.5.0 stored one with `RETURN`.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_temporary_table_does_not_unlock_a_definer_of_an_earlier_release() {
    let cluster = Cluster::adopt(Shape::Embedded, unpack("0a517079", "embedded"), &[], &[], PASSWORD).await;
    let session = cluster.connect_after_recovery().await;
    let status = || {
        let mut command = binary();
        command.env("PGPASSWORD", PASSWORD).args(["status", "--sql-addr", &cluster.sql_addr().to_string()]);
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    };
    let create = "CREATE OR REPLACE FUNCTION public.is_admitted() RETURNS boolean SECURITY DEFINER LANGUAGE sql
        AS 'SELECT EXISTS (SELECT FROM admitted)'";
    session.run(&format!("CREATE TABLE admitted (n int); {create}")).await;
    session.run("SELECT seriatim.finalize_upgrade()").await;
    session.run("CREATE TEMP TABLE admitted AS SELECT 1 AS n").await;
    for path in ["public", "pg_temp, public", "pg_temp"] {
        session.run(&format!("SET search_path = {path}")).await;
        assert_eq!(session.value("SELECT public.is_admitted()").await, "f", "{path}");
        assert_eq!(session.value("SHOW search_path").await, path);
    }
    assert!(status().contains("public.is_admitted() in database"), "{}", status());

    // As in PostgreSQL, a body that is known to be in quotes finds what its caller finds.
    session.run(create).await;
    assert_eq!(session.value("SELECT public.is_admitted()").await, "t");
    assert!(!status().contains("is_admitted"));
}
