//! Queries that take one call: with the statement as a ticket, or with the rows in the `FlightInfo`.

use super::client::{Client, Result};
use arrow::array::RecordBatch;
use arrow::ipc::reader::StreamReader;
use arrow_flight::sql::{CommandStatementQuery, ProstMessageExt};
use arrow_flight::{FlightEndpoint, FlightInfo, Ticket};
use bytes::Bytes;
use prost::Message;
use tonic::Code;

const LARGE: &str = "SELECT n, repeat('x', 100) FROM generate_series(1, 30000) n";

fn count(batches: &[RecordBatch]) -> usize {
    batches.iter().map(RecordBatch::num_rows).sum()
}

async fn get(client: &mut Client, ticket: impl Into<Bytes>) -> Result<usize> {
    let info = FlightInfo::new().with_endpoint(FlightEndpoint::new().with_ticket(Ticket::new(ticket)));
    Ok(count(&client.read(&info).await?))
}

fn query(sql: &str) -> CommandStatementQuery {
    CommandStatementQuery { query: sql.to_owned(), transaction_id: None }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn one_call_runs_a_statement_once_and_gives_its_rows() {
    let (_cluster, mut client) = super::start().await;
    assert_eq!(get(&mut client, "CREATE TABLE t (id int)").await.unwrap(), 0);
    assert_eq!(get(&mut client, "INSERT INTO t VALUES (1), (2) RETURNING id").await.unwrap(), 2);
    assert_eq!(get(&mut client, LARGE).await.unwrap(), 30_000);
    let late = "SELECT 1 / (30000 - n), repeat('x', 200) FROM generate_series(1, 30000) n";
    assert!(get(&mut client, late).await.unwrap_err().message().contains("22012"));

    let transaction = client.begin().await;
    let delete =
        CommandStatementQuery { transaction_id: Some(transaction.clone()), ..query("DELETE FROM t RETURNING id") };
    assert_eq!(get(&mut client, delete.as_any().encode_to_vec()).await.unwrap(), 2);
    client.end(&transaction, false).await.unwrap();

    let mut stranger = Client { headers: vec![("authorization", "Bearer unknown".to_owned())], ..client.clone() };
    assert_eq!(get(&mut stranger, "DELETE FROM t").await.unwrap_err().code(), Code::Unauthenticated);

    assert!(client.info(query("SELECT 1")).await.unwrap().app_metadata.is_empty());
    client.headers.push(("seriatim-inline-rows", "true".to_owned()));
    for (sql, rows_count) in [("INSERT INTO t VALUES (3) RETURNING id", 1), ("SELECT id FROM t WHERE id > 3", 0)] {
        let info = client.info(query(sql)).await.unwrap();
        let inline = StreamReader::try_new(&info.app_metadata[..], None).unwrap().map(|batch| batch.unwrap());
        assert_eq!(count(&inline.collect::<Vec<_>>()), rows_count);
        assert_eq!(count(&client.read(&info).await.unwrap()), rows_count);
    }
    let info = client.info(query(LARGE)).await.unwrap();
    assert!(info.app_metadata.is_empty());
    assert_eq!(count(&client.read(&info).await.unwrap()), 30_000);
    assert_eq!(client.number("SELECT sum(id) FROM t").await, 6);
}
