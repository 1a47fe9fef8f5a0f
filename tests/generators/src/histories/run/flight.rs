//! Arrow Flight: statements as tickets, queries as descriptors, and rows as record batches.

use super::load::Load;
use crate::connection::Error;
use arrow::array::{RecordBatch, StringArray};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use arrow_flight::encode::FlightDataEncoderBuilder;
use arrow_flight::error::FlightError;
use arrow_flight::{FlightClient, FlightDescriptor, Ticket};
use futures::{TryStreamExt, stream};
use std::net::SocketAddr;
use tokio::runtime::{Builder, Runtime};
use tonic::transport::Channel;

pub struct Flight {
    client: FlightClient,
    runtime: Runtime,
}

impl Flight {
    pub fn connect(address: SocketAddr, database: &str) -> Flight {
        // Its thread answers the server's pings between calls.
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a thread can start");
        let endpoint = Channel::from_shared(format!("http://{address}")).expect("an address makes a valid URI");
        let mut client = FlightClient::new(runtime.block_on(async { endpoint.connect_lazy() }));
        client.add_header("database", database).expect("the name is ASCII");
        Flight { client, runtime }
    }

    pub fn execute(&mut self, sql: String) -> Result<(), Error> {
        let call = async { self.client.do_get(Ticket::new(sql)).await?.try_collect::<Vec<_>>().await };
        self.runtime.block_on(call).map(drop).map_err(sql_error)
    }

    pub fn fetch(&mut self, insert: &str) -> Result<(), Error> {
        let (table, query) =
            insert.trim_start_matches("INSERT INTO ").split_once(' ').expect("a query follows the table");
        let call = async {
            let info = self.client.get_flight_info(FlightDescriptor::new_cmd(query.to_owned())).await?;
            let mut batches = Vec::new();
            for ticket in info.endpoint.into_iter().filter_map(|endpoint| endpoint.ticket) {
                batches.extend(self.client.do_get(ticket).await?.try_collect::<Vec<_>>().await?);
            }
            Ok(batches)
        };
        let batches = self.runtime.block_on(call).map_err(sql_error)?;
        if batches.is_empty() { Ok(()) } else { self.put(table, batches) }
    }

    pub fn ingest(&mut self, load: &Load) -> Result<(), Error> {
        let columns = load.columns.iter().enumerate().map(|(index, name)| {
            let texts = load.rows().map(|row| row[index].value).collect::<StringArray>();
            let ty = match load.rows().next().map(|row| row[index].ty) {
                Some("int2" | "int4" | "int8") => DataType::Int64,
                Some("float4" | "float8") => DataType::Float64,
                Some("bool") => DataType::Boolean,
                Some("text") => DataType::Dictionary(Box::new(DataType::Int32), Box::new(DataType::Utf8)),
                _ => DataType::Utf8,
            };
            (name, cast(&texts, &ty).expect("Arrow reads these types from text"))
        });
        self.put(&load.table, vec![RecordBatch::try_from_iter(columns).expect("the columns have one length")])
    }

    fn put(&mut self, table: &str, batches: Vec<RecordBatch>) -> Result<(), Error> {
        let table = FlightDescriptor::new_path(vec![table.to_owned()]);
        let messages = FlightDataEncoderBuilder::new()
            .with_flight_descriptor(Some(table))
            .build(stream::iter(batches.into_iter().map(Ok)));
        let call = async { self.client.do_put(messages).await?.try_collect::<Vec<_>>().await };
        self.runtime.block_on(call).map(drop).map_err(sql_error)
    }
}

/// The server's messages end with the SQLSTATE in brackets.
fn sql_error(error: FlightError) -> Error {
    let FlightError::Tonic(status) = error else { return Error::broken(error) };
    match status.message().strip_suffix(']').and_then(|rest| rest.rsplit_once(" [")) {
        Some((message, code)) => Error { code: code.to_owned(), message: message.to_owned() },
        None => Error::broken(status),
    }
}
