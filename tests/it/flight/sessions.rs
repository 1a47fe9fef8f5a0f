//! What belongs to one client's session: its transactions and its settings.

use super::client::Client;
use super::{address, start};
use arrow::array::AsArray;
use bytes::Bytes;

async fn text(client: &mut Client, sql: &str, transaction: Option<&Bytes>) -> String {
    client.rows(sql, transaction).await.unwrap()[0].column(0).as_string::<i32>().value(0).to_owned()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn clients_without_a_token_share_no_session() {
    let (cluster, mut first) = start().await;
    let mut second = Client::connect(address(&cluster)).await;
    first.update("CREATE TABLE t (id bigint PRIMARY KEY)", None).await.unwrap();
    first.update("SET application_name = 'first'", None).await.unwrap();
    assert_ne!(text(&mut second, "SHOW application_name", None).await, "first");

    first.update("BEGIN", None).await.unwrap();
    second.update("INSERT INTO t VALUES (1)", None).await.unwrap();
    first.update("ROLLBACK", None).await.unwrap();
    assert_eq!(second.number("SELECT count(*) FROM t").await, 1);

    // The session ends with its connection: the second INSERT waits for the key until the first one is rolled back.
    first.update("BEGIN", None).await.unwrap();
    first.update("INSERT INTO t VALUES (2)", None).await.unwrap();
    drop(first);
    assert_eq!(second.update("INSERT INTO t VALUES (2)", None).await.unwrap(), 1);
}
