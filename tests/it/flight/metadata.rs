//! What drivers ask about tables, their columns and their keys.

use super::client::Client;
use super::start;
use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::Schema;
use arrow_flight::IpcMessage;
use arrow_flight::sql::{CommandGetTables, CommandStatementQuery, ProstMessageExt};
use bytes::Bytes;

async fn answer(client: &mut Client, command: impl ProstMessageExt) -> Vec<RecordBatch> {
    let info = client.info(command).await.unwrap();
    client.read(&info).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn columns_are_described_as_a_query_returns_them_whoever_asks() {
    let (_cluster, mut client) = start().await;
    for sql in [
        "CREATE TYPE mood AS ENUM ('good', 'bad')",
        "CREATE DOMAIN price AS numeric(8,2)",
        "CREATE TABLE t (a int, b numeric, c numeric(10,2), d timestamptz(3), e varchar(5), f char(2), g int[][], h jsonb, \
         i mood, j mood[], k price, l interval, m bytea)",
        "CREATE TABLE hidden (a int)",
        "CREATE ROLE app",
        "GRANT SELECT ON t TO app",
        "SET ROLE app",
    ] {
        client.update(sql, None).await.unwrap();
    }
    let tables = answer(&mut client, CommandGetTables { include_schema: true, ..Default::default() }).await;
    assert_eq!(tables[0].column(2).as_string::<i32>().iter().flatten().collect::<Vec<_>>(), ["hidden", "t"]);
    let described = IpcMessage(Bytes::copy_from_slice(tables[0].column(4).as_binary::<i32>().value(1)));
    let query = CommandStatementQuery { query: "SELECT * FROM t".to_owned(), transaction_id: None };
    assert_eq!(Schema::try_from(described).unwrap(), client.info(query).await.unwrap().try_decode_schema().unwrap());
}
