//! What drivers ask about tables, their columns and their keys.

use super::client::Client;
use super::start;
use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::Schema;
use arrow::util::display::array_value_to_string;
use arrow_flight::sql::{
    CommandGetCrossReference, CommandGetExportedKeys, CommandGetImportedKeys, CommandGetPrimaryKeys, CommandGetTables,
    CommandPreparedStatementQuery, CommandStatementQuery, ProstMessageExt,
};
use arrow_flight::{FlightDescriptor, IpcMessage};
use bytes::Bytes;
use prost::Message;

async fn answer(client: &mut Client, command: impl ProstMessageExt) -> Vec<RecordBatch> {
    let info = client.info(command).await.unwrap();
    client.read(&info).await.unwrap()
}

/// The rows of an answer, with `|` between their values.
async fn lines(client: &mut Client, command: impl ProstMessageExt) -> Vec<String> {
    let line = |batch: &RecordBatch, row: usize| {
        batch.columns().iter().map(|array| array_value_to_string(array, row).unwrap()).collect::<Vec<_>>().join("|")
    };
    let batches = answer(client, command).await;
    batches.iter().flat_map(|batch| (0..batch.num_rows()).map(move |row| line(batch, row))).collect()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn columns_are_described_as_a_query_returns_them_whoever_asks() {
    let (_cluster, mut client) = start().await;
    for sql in [
        "CREATE TYPE mood AS ENUM ('good', 'bad')",
        "CREATE DOMAIN price AS numeric(8,2)",
        "CREATE DOMAIN fee AS price",
        "CREATE TYPE pair AS (a int, b fee)",
        "CREATE TABLE t (a int, b numeric, c numeric(10,2), d timestamptz(3), e varchar(5), f char(2), g int[][], h jsonb, \
         i mood, j mood[], k price, l interval, m bytea, n fee[], o pair, p pair[])",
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

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn foreign_keys_materialized_views_and_prepared_statements_are_described() {
    let (_cluster, mut client) = start().await;
    for sql in [
        "CREATE TABLE p (x int, y int, PRIMARY KEY (x, y))",
        "CREATE TABLE c (b int, a int, CONSTRAINT c_p FOREIGN KEY (a, b) REFERENCES p (x, y) ON DELETE CASCADE)",
        "CREATE MATERIALIZED VIEW m AS SELECT 1 AS a",
    ] {
        client.update(sql, None).await.unwrap();
    }
    assert_eq!(
        lines(&mut client, CommandGetTables::default()).await,
        ["postgres|public|c|TABLE", "postgres|public|m|MATERIALIZED VIEW", "postgres|public|p|TABLE"]
    );

    // The rules are NO ACTION, 3, and CASCADE, 0.
    let key = [
        "postgres|public|p|x|postgres|public|c|a|1|c_p|p_pkey|3|0",
        "postgres|public|p|y|postgres|public|c|b|2|c_p|p_pkey|3|0",
    ];
    let imported = |table: &str| CommandGetImportedKeys { table: table.to_owned(), ..Default::default() };
    assert_eq!(lines(&mut client, imported("c")).await, key);
    assert!(lines(&mut client, imported("p")).await.is_empty());
    assert_eq!(lines(&mut client, CommandGetExportedKeys { table: "p".to_owned(), ..Default::default() }).await, key);
    let between = CommandGetCrossReference { pk_table: "p".to_owned(), fk_table: "c".to_owned(), ..Default::default() };
    assert_eq!(lines(&mut client, between).await, key);
    let elsewhere = CommandGetPrimaryKeys { catalog: Some("other".to_owned()), db_schema: None, table: "p".to_owned() };
    assert!(lines(&mut client, elsewhere).await.is_empty());

    let prepared_statement_handle = client.prepare("SELECT y FROM p WHERE x = ?").await.prepared_statement_handle;
    let command = CommandPreparedStatementQuery { prepared_statement_handle }.as_any().encode_to_vec();
    let described = client.service.get_schema(client.request(FlightDescriptor::new_cmd(command))).await.unwrap();
    assert_eq!(Schema::try_from(described.into_inner()).unwrap().field(0).name(), "y");
}
