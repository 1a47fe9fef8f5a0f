//! What belongs to one client's session: its transactions and its settings.

use super::client::Client;
use super::{address, numbers, start};
use crate::cluster::{Polling, connect};
use arrow::array::AsArray;
use arrow_flight::Action;
use arrow_flight::sql::{CommandStatementIngest, CommandStatementQuery, TableDefinitionOptions};
use bytes::Bytes;

async fn text(client: &mut Client, sql: &str, transaction: Option<&Bytes>) -> String {
    client.rows(sql, transaction).await.unwrap()[0].column(0).as_string::<i32>().value(0).to_owned()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn clients_without_a_token_share_no_session() {
    let (cluster, _) = start().await;
    let (mut first, mut second) = (Client::connect(address(&cluster)).await, Client::connect(address(&cluster)).await);
    first.update("CREATE TABLE t (id bigint PRIMARY KEY)", None).await.unwrap();

    // After a silent reconnect, the later statements would run as the login role, and commit by themselves.
    first.update("CREATE ROLE app", None).await.unwrap();
    for sql in ["SET ROLE app", "BEGIN"] {
        assert!(first.update(sql, None).await.unwrap_err().message().ends_with("[0A000]"), "{sql}");
    }
    let set = first.begin().await;
    assert!(first.update("SET ROLE app", Some(&set)).await.unwrap_err().message().ends_with("[0A000]"));
    first.end(&set, false).await.unwrap();
    assert_eq!(text(&mut first, "SELECT current_user::text", None).await, "postgres");
    first.update("INSERT INTO t VALUES (1)", None).await.unwrap();
    assert_eq!(second.number("SELECT count(*) FROM t").await, 1);

    // The session ends with its connection: the second INSERT waits for the key until the first one is rolled back.
    let open = first.begin().await;
    first.update("INSERT INTO t VALUES (2)", Some(&open)).await.unwrap();
    drop(first);
    assert_eq!(second.update("INSERT INTO t VALUES (2)", None).await.unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_setting_that_changes_while_a_large_result_waits_holds_afterwards() {
    let (_cluster, mut client) = start().await;
    client.update("CREATE ROLE app", None).await.unwrap();
    client.update("SET app.tenant = '7'", None).await.unwrap();
    let tenant = "SELECT current_setting('app.tenant')";
    for (change, question, wanted) in [
        ("SET app.tenant = '8'", tenant, "8"),
        ("SELECT set_config('app.tenant', '9', false)", tenant, "9"),
        ("SET ROLE app", "SELECT current_user::text", "app"),
        ("RESET ROLE", "SELECT current_user::text", "postgres"),
    ] {
        let query = "SELECT g, repeat('x', 100) FROM generate_series(1, 50000) AS s(g)".to_owned();
        let large = client.info(CommandStatementQuery { query, transaction_id: None }).await.unwrap();
        assert_eq!(large.total_records, -1, "its conversation is still busy");
        client.rows(change, None).await.unwrap();
        client.read(&large).await.unwrap();
        // The transaction takes one of the two conversations, and leaves the other to the next call.
        let open = client.begin().await;
        for transaction in [Some(&open), None] {
            assert_eq!(text(&mut client, question, transaction).await, wanted, "{change}");
        }
        client.end(&open, true).await.unwrap();
    }

    let undone = client.begin().await;
    client.update("SET app.tenant = '10'", Some(&undone)).await.unwrap();
    client.end(&undone, false).await.unwrap();
    assert_eq!(text(&mut client, tenant, None).await, "9");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_revoked_right_does_not_reach_a_new_conversation() {
    let (cluster, mut client) = start().await;
    let root = cluster.connect().await;
    root.run("CREATE ROLE app LOGIN; CREATE ROLE admin").await;
    root.run("CREATE DATABASE app").await;
    for (grant, set, revoke) in [
        ("GRANT admin TO app", "SET ROLE admin", "REVOKE admin FROM app"),
        ("ALTER ROLE app SUPERUSER", "SET SESSION AUTHORIZATION admin", "ALTER ROLE app NOSUPERUSER"),
        ("ALTER ROLE app SUPERUSER", "SET session_replication_role = replica", "ALTER ROLE app NOSUPERUSER"),
    ] {
        root.run(grant).await;
        client.log_in("app", "").await.unwrap();
        client.update(set, None).await.unwrap();
        root.run(revoke).await;
        root.run("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'").await;
        for _ in 0..2 {
            let refusal = client.rows("SELECT 1", None).await.unwrap_err();
            assert!(refusal.message().contains("permission denied to set"), "{set}: {refusal}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_client_that_has_gone_does_not_lock_its_role_out() {
    let (cluster, mut client) = start().await;
    client.update("CREATE ROLE one LOGIN CONNECTION LIMIT 1", None).await.unwrap();
    client.update("CREATE DATABASE one", None).await.unwrap();
    client.log_in("one", "").await.unwrap();
    drop(client);
    let mut config = cluster.config("one");
    config.user("one");
    let mut polling = Polling::for_seconds(30);
    while connect(&config).await.is_err() {
        polling.pause(|| "the role is still at its limit".to_owned()).await;
    }
}

/// Sets the session option `catalog`, and says whether that was accepted.
async fn choose(client: &mut Client, database: &str) -> bool {
    let value = [&[10, database.len() as u8][..], database.as_bytes()].concat();
    let entry = [&[10, 7][..], b"catalog", &[18, value.len() as u8], &value].concat();
    let action = Action::new("SetSessionOptions", [&[10, entry.len() as u8][..], &entry].concat());
    let request = client.request(action);
    let mut results = client.service.do_action(request).await.unwrap().into_inner();
    results.message().await.unwrap().unwrap().body.is_empty()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn choosing_a_database_keeps_the_role_and_the_transaction() {
    let (_cluster, mut client) = start().await;
    client.log_in("postgres", "").await.unwrap();
    for sql in ["CREATE DATABASE other", "CREATE ROLE app", "SET ROLE app", "BEGIN", "SET LOCAL app.tenant = '7'"] {
        client.update(sql, None).await.unwrap();
    }
    assert!(choose(&mut client, "postgres").await);
    assert!(!choose(&mut client, "other").await);
    assert_eq!(text(&mut client, "SELECT current_setting('app.tenant')", None).await, "7");
    client.update("COMMIT", None).await.unwrap();
    assert!(choose(&mut client, "other").await);
    let who = "SELECT current_user::text || ' ' || current_database()::text";
    assert_eq!(text(&mut client, who, None).await, "app other");
}

/// ADBC keeps a transaction open, and never names it in an ingest.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_ingest_joins_the_only_open_transaction() {
    let (_cluster, mut client) = start().await;
    let ingest = || CommandStatementIngest {
        table: "t".to_owned(),
        table_definition_options: Some(TableDefinitionOptions { if_not_exist: 1, if_exists: 2 }),
        ..CommandStatementIngest::default()
    };
    client.put(ingest(), vec![numbers(0..2)]).await.unwrap();
    client.update("ALTER TABLE t ADD PRIMARY KEY (id)", None).await.unwrap();
    client.update("SET lock_timeout = '3s'", None).await.unwrap();
    for (commits, rows_count) in [(false, 2), (true, 3)] {
        let transaction = client.begin().await;
        client.update("DELETE FROM t", Some(&transaction)).await.unwrap();
        client.put(ingest(), vec![numbers(0..3)]).await.unwrap();
        client.end(&transaction, commits).await.unwrap();
        assert_eq!(client.number("SELECT count(*) FROM t").await, rows_count);
    }
    client.begin().await;
    client.begin().await;
    assert!(client.put(ingest(), vec![numbers(3..4)]).await.unwrap_err().message().ends_with("[25001]"));
}
