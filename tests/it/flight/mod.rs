//! Arrow Flight SQL on the SQL port: the scripts of `tests/slt` give the same rows as over the PostgreSQL wire, and what only
//! Flight has does what it says.

pub mod client;
mod memory;
mod metadata;
mod nodes;
mod one_call;
mod sessions;
mod sums;

use crate::cluster::{Cluster, Process, Shape, binary, scratch_dir};
use crate::slt;
use arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch, StringArray};
use arrow::datatypes::DataType;
use arrow_clients::incoming;
use arrow_flight::encode::FlightDataEncoderBuilder;
use arrow_flight::sql::{
    ActionCreatePreparedStatementRequest, ActionCreatePreparedStatementResult, CommandGetCatalogs,
    CommandGetPrimaryKeys, CommandGetTables, CommandPreparedStatementQuery, CommandPreparedStatementUpdate,
    CommandStatementIngest, CommandStatementQuery, TableDefinitionOptions,
};
use arrow_flight::{Action, FlightDescriptor};
use async_trait::async_trait;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use client::{Client, unpacked};
use definitions::Settings;
use futures::{TryStreamExt, stream};
use sqllogictest::{AsyncDB, DBOutput, DefaultColumnType, Runner};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use tonic::{Code, Request, Status};
use types::{ColumnText, PgType, TimeContext};

async fn start() -> (Cluster, Client) {
    let cluster = Cluster::start(Shape::Embedded).await;
    let mut client = Client::connect(address(&cluster)).await;
    client.log_in("postgres", "").await.unwrap();
    (cluster, client)
}

fn address(cluster: &Cluster) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], cluster.config("postgres").get_ports()[0]))
}

fn numbers(values: impl IntoIterator<Item = i64>) -> RecordBatch {
    let values = Int64Array::from_iter_values(values);
    let names = StringArray::from_iter_values(values.values().iter().map(|n| format!("n{n}")));
    RecordBatch::try_from_iter([("id", Arc::new(values) as ArrayRef), ("name", Arc::new(names) as ArrayRef)]).unwrap()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_password_opens_a_session_and_its_change_ends_it() {
    let dir = scratch_dir();
    let mut command = binary();
    command.args(["embedded", "--sql-addr", "127.0.0.1:0", "--data-dir"]).arg(dir.path().join("data"));
    command.env("SERIATIM_SUPERUSER_PASSWORD", "open sesame");
    let process = Process::try_start(command, "sql listening on ", &dir.path().join("log")).unwrap();
    let mut client = Client::connect(process.address()).await;
    assert_eq!(client.rows("SELECT 1", None).await.unwrap_err().code(), Code::Unauthenticated);
    for (user, password) in [("postgres", "wrong"), ("nobody", "open sesame")] {
        let refused = client.log_in(user, password).await.unwrap_err();
        assert_eq!(refused.code(), Code::Unauthenticated);
        assert_eq!(refused.message(), format!("password authentication failed for user \"{user}\" [28P01]"));
    }
    client.log_in("postgres", "open sesame").await.unwrap();
    assert_eq!(client.number("SELECT 1::bigint").await, 1);
    client.update("CREATE ROLE ann LOGIN PASSWORD 'secret'", None).await.unwrap();
    let mut ann = client.clone();
    let refused = ann.log_in("ann", "secret").await.unwrap_err();
    assert!(refused.message().contains("database \"ann\" does not exist"), "{refused:?}");
    ann.headers.push(("database", "postgres".to_owned()));
    // Without a handshake the password comes with every call.
    let password = ("authorization", format!("Basic {}", BASE64_STANDARD.encode("ann:secret")));
    ann.headers = vec![password, ("database", "postgres".to_owned())];
    assert_eq!(ann.rows("SELECT current_user", None).await.unwrap()[0].column(0).as_string::<i32>().value(0), "ann");
    client.update("ALTER ROLE ann PASSWORD 'changed'", None).await.unwrap();
    assert_eq!(ann.rows("SELECT 1", None).await.unwrap_err().code(), Code::Unauthenticated);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn transactions_prepared_statements_and_large_results() {
    let (_cluster, mut client) = start().await;
    client.update("CREATE TABLE t (id bigint, name text)", None).await.unwrap();

    let undone = client.begin().await;
    assert_eq!(client.update("INSERT INTO t VALUES (1, 'a'), (2, 'b')", Some(&undone)).await.unwrap(), 2);
    assert_eq!(client.number("SELECT count(*) FROM t").await, 0, "nobody else sees it");
    assert_eq!(client.rows("SELECT id FROM t", Some(&undone)).await.unwrap()[0].num_rows(), 2);
    client.end(&undone, false).await.unwrap();
    assert_eq!(client.number("SELECT count(*) FROM t").await, 0);
    let failed = client.begin().await;
    assert!(client.update("INSERT INTO missing VALUES (1)", Some(&failed)).await.is_err());
    let refused = client.end(&failed, true).await.unwrap_err();
    assert!(refused.message().ends_with("[25P02]"), "a COMMIT that rolled back is no success: {refused:?}");

    // `?` is a parameter; each row of parameters is a run, and all of them are one transaction.
    let insert = client.prepare("INSERT INTO t VALUES (?, ?)").await;
    assert!(insert.dataset_schema.is_empty(), "it has no rows");
    let command =
        || CommandPreparedStatementUpdate { prepared_statement_handle: insert.prepared_statement_handle.clone() };
    assert_eq!(client.put(command(), vec![numbers(0..5000), numbers(5000..20_000)]).await.unwrap(), 20_000);
    assert_eq!(client.number("SELECT count(*) FROM t").await, 20_000);
    let query = client.prepare("SELECT name FROM t WHERE id = $1").await;
    let command = CommandPreparedStatementQuery { prepared_statement_handle: query.prepared_statement_handle };
    let bound = RecordBatch::try_from_iter([("p", Arc::new(Int64Array::from(vec![7, 19_999])) as ArrayRef)]).unwrap();
    let _: i64 = client.put(command.clone(), vec![bound]).await.unwrap();
    let info = client.info(command).await.unwrap();
    let found = client.read(&info).await.unwrap();
    let found = found.iter().flat_map(|batch| batch.column(0).as_string::<i32>().iter().flatten()).collect::<Vec<_>>();
    assert_eq!(found, ["n7", "n19999"]);

    // Drivers keep a statement that was prepared in a transaction, and mean the next one.
    let first = client.begin().await;
    let request =
        ActionCreatePreparedStatementRequest { query: "DELETE FROM t".to_owned(), transaction_id: Some(first.clone()) };
    let delete = client.act("CreatePreparedStatement", request).await.unwrap().unwrap();
    let prepared_statement_handle = unpacked::<ActionCreatePreparedStatementResult>(&delete).prepared_statement_handle;
    client.end(&first, true).await.unwrap();
    let second = client.begin().await;
    let command = CommandPreparedStatementUpdate { prepared_statement_handle };
    assert_eq!(client.put(command, Vec::new()).await.unwrap(), 20_000);
    client.end(&second, false).await.unwrap();
    assert_eq!(client.number("SELECT count(*) FROM t").await, 20_000, "it was part of the second transaction");

    // A result that is still being computed outlives a transaction that wrote nothing, and no other.
    let large = "SELECT g, repeat('x', 100) FROM generate_series(1, 100000) AS s(g)";
    for writes in [false, true] {
        let transaction = client.begin().await;
        if writes {
            client.update("INSERT INTO t VALUES (-1, 'own')", Some(&transaction)).await.unwrap();
        }
        let command = CommandStatementQuery { query: large.to_owned(), transaction_id: Some(transaction.clone()) };
        let info = client.info(command).await.unwrap();
        assert_eq!(info.total_records, -1, "it is not complete yet");
        client.end(&transaction, true).await.unwrap();
        match client.read(&info).await {
            Ok(batches) if !writes => assert_eq!(batches.iter().map(RecordBatch::num_rows).sum::<usize>(), 100_000),
            Err(error) if writes => assert!(error.message().contains("the transaction ended"), "{error:?}"),
            other => panic!("wrote: {writes}, {:?}", other.map(|batches| batches.len())),
        }
    }
    assert_eq!(client.number("SELECT count(*) FROM t").await, 20_001);
    // Begun by SQL, a transaction is the next statement's too.
    client.log_in("postgres", "").await.unwrap();
    client.update("BEGIN", None).await.unwrap();
    client.update("DELETE FROM t", None).await.unwrap();
    assert_eq!(client.number("SELECT count(*) FROM t").await, 0);
    client.update("ROLLBACK", None).await.unwrap();
    assert_eq!(client.number("SELECT count(*) FROM t").await, 20_001);
}

/// Whoever asks for a function's effect need not read its row.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_statement_has_its_effect_when_its_rows_are_not_read() {
    let (_cluster, mut client) = start().await;
    client.update("CREATE TABLE m (time timestamptz NOT NULL, v float8)", None).await.unwrap();
    let create = "SELECT create_distributed_hypertable('m', 'time')".to_owned();
    client.info(CommandStatementQuery { query: create, transaction_id: None }).await.unwrap();
    let insert = "INSERT INTO m SELECT now(), g FROM generate_series(1, 10) AS s(g) RETURNING v".to_owned();
    let info = client.info(CommandStatementQuery { query: insert, transaction_id: None }).await.unwrap();
    assert_eq!(client.number("SELECT count(*) FROM m").await, 10);
    for _ in 0..2 {
        let returned = client.read(&info).await.unwrap();
        assert_eq!(returned.iter().map(RecordBatch::num_rows).sum::<usize>(), 10, "small results can be read again");
    }
    let hypertables = "SELECT count(*) FROM timescaledb_information.hypertables";
    assert_eq!(client.number(hypertables).await, 1);
    let query = "INSERT INTO m SELECT now(), generate_series(1, 40000) RETURNING repeat('x', 100)".to_owned();
    let info = client.info(CommandStatementQuery { query, transaction_id: None }).await.unwrap();
    let returned = client.read(&info).await.unwrap();
    assert_eq!(returned.iter().map(RecordBatch::num_rows).sum::<usize>(), 40_000, "most of them have waited on disk");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn columns_are_written_once_under_a_key() {
    let (_cluster, mut client) = start().await;
    let ingest = |not_exist, exist| CommandStatementIngest {
        table: "t".to_owned(),
        table_definition_options: Some(TableDefinitionOptions { if_not_exist: not_exist, if_exists: exist }),
        ..CommandStatementIngest::default()
    };
    let (create, append) = (|| ingest(1, 1), || ingest(2, 2));
    assert!(client.put(append(), vec![numbers(0..1)]).await.unwrap_err().message().ends_with("[42P01]"));
    assert_eq!(client.put(create(), vec![numbers(0..100_000)]).await.unwrap(), 100_000);
    assert!(client.put(create(), vec![numbers(0..1)]).await.unwrap_err().message().ends_with("[42P07]"));
    client.headers.push(("seriatim-idempotency-key", "batch 7".to_owned()));
    for _ in 0..2 {
        client.put(append(), vec![numbers(0..500), numbers(500..1000)]).await.unwrap();
    }
    client.headers.clear();
    assert_eq!(client.number("SELECT count(*) FROM t").await, 101_000);
    // By its path, as programs write that know nothing of SQL.
    let messages = FlightDataEncoderBuilder::new()
        .with_flight_descriptor(Some(FlightDescriptor::new_path(vec!["t".to_owned()])))
        .build(stream::iter([Ok(numbers(0..10))]));
    let messages = messages.try_collect::<Vec<_>>().await.unwrap();
    client.service.do_put(Request::new(stream::iter(messages))).await.unwrap();
    assert_eq!(client.number("SELECT count(*) FROM t").await, 101_010);
    // The table of another database is not the session's table of that name.
    client.update("CREATE DATABASE staging", None).await.unwrap();
    let in_database = |name: &str, command| CommandStatementIngest { catalog: Some(name.to_owned()), ..command };
    let refused = client.put(in_database("staging", ingest(1, 3)), vec![numbers(0..1)]).await.unwrap_err();
    assert!(refused.message().ends_with("[0A000]"), "{refused:?}");
    let path = FlightDescriptor::new_path(["staging", "public", "t"].map(str::to_owned).to_vec());
    let messages = FlightDataEncoderBuilder::new().with_flight_descriptor(Some(path));
    let messages = messages.build(stream::iter([Ok(numbers(0..1))])).try_collect::<Vec<_>>().await.unwrap();
    let refused = client.service.do_put(Request::new(stream::iter(messages))).await.err().unwrap();
    assert!(refused.message().ends_with("[0A000]"), "{refused:?}");
    client.put(in_database("postgres", append()), vec![numbers(0..1)]).await.unwrap();
    assert_eq!(client.number("SELECT count(*) FROM t").await, 101_011);
    // A temporary table hides the other one of its name, and leaves its rows alone.
    let temporary = |command| CommandStatementIngest { temporary: true, ..command };
    assert!(client.put(temporary(append()), vec![numbers(0..1)]).await.is_err());
    client.put(temporary(ingest(1, 3)), vec![numbers(0..3)]).await.unwrap();
    assert_eq!(client.number("SELECT count(*) FROM t").await, 3);
    assert_eq!(client.number("SELECT count(*) FROM public.t").await, 101_011);
    // A value that does not fit takes all of them back.
    client.update("CREATE TABLE small (id smallint, name varchar(3))", None).await.unwrap();
    let small = |batch| (CommandStatementIngest { table: "small".to_owned(), ..append() }, vec![numbers(0..10), batch]);
    for (bad, code) in [(numbers([40_000]), "[22003]"), (numbers([1234]), "[22001]")] {
        let (command, rows) = small(bad);
        let error = client.put(command, rows).await.unwrap_err();
        assert!(error.message().ends_with(code), "{error:?}");
    }
    assert_eq!(client.number("SELECT count(*) FROM small").await, 0);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn clients_find_out_what_there_is() {
    let (_cluster, mut client) = start().await;
    client.update("CREATE TABLE t (a int PRIMARY KEY, b numeric, c timestamptz)", None).await.unwrap();
    client.update("CREATE VIEW v AS SELECT a FROM t", None).await.unwrap();
    let info = client.info(CommandGetCatalogs {}).await.unwrap();
    let catalogs = client.read(&info).await.unwrap();
    assert!(catalogs[0].column(0).as_string::<i32>().iter().any(|name| name == Some("postgres")));
    let tables = CommandGetTables { include_schema: true, table_types: vec!["table".to_owned()], ..Default::default() };
    let info = client.info(tables).await.unwrap();
    let tables = client.read(&info).await.unwrap();
    let text = |column: usize| tables[0].column(column).as_string::<i32>().value(0);
    assert_eq!((tables[0].num_rows(), text(0), text(1), text(2)), (1, "postgres", "public", "t"));
    let info = client.info(CommandGetPrimaryKeys { table: "t".to_owned(), ..Default::default() }).await.unwrap();
    let keys = client.read(&info).await.unwrap();
    assert_eq!(keys[0].column(3).as_string::<i32>().value(0), "a");
}

/// The calls of the JDBC driver, in its order: log in, choose the database, prepare, run, read, close.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_driver_chooses_its_database_after_it_has_logged_in() {
    let (_cluster, mut client) = start().await;
    client.update("CREATE DATABASE metrics", None).await.unwrap();
    client.log_in("postgres", "").await.unwrap();
    // `SetSessionOptionsRequest { session_options: { "catalog": { string_value: "metrics" } } }`
    let body = |database: &str| {
        let value = [&[10, database.len() as u8][..], database.as_bytes()].concat();
        let entry = [&[10, 7][..], b"catalog", &[18, value.len() as u8], &value].concat();
        [&[10, entry.len() as u8][..], &entry].concat()
    };
    for (database, refused) in [("metrics", false), ("missing", true)] {
        let action = Action::new("SetSessionOptions", body(database));
        let results = client.service.do_action(client.request(action)).await.unwrap().into_inner();
        let result = results.try_collect::<Vec<_>>().await.unwrap().pop().unwrap();
        assert_eq!(!result.body.is_empty(), refused, "{database}");
    }
    let prepared = client.prepare("SELECT current_database()").await;
    let command = CommandPreparedStatementQuery { prepared_statement_handle: prepared.prepared_statement_handle };
    let info = client.info(command).await.unwrap();
    let batches = client.read(&info).await.unwrap();
    assert_eq!(batches[0].column(0).as_string::<i32>().value(0), "metrics");
    let results = client.service.do_action(client.request(Action::new("CloseSession", Bytes::new()))).await.unwrap();
    assert_eq!(results.into_inner().try_collect::<Vec<_>>().await.unwrap()[0].body, &[8, 1][..]);
    assert_eq!(client.rows("SELECT 1", None).await.unwrap_err().code(), Code::Unauthenticated);
}

/// Few clients say that they leave, and each has a conversation that rests.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn settings_hold_everywhere_and_clients_that_have_gone_take_no_seats() {
    let cluster = Cluster::start_with(Shape::Embedded, &["--connections-max", "5"]).await;
    let mut client = Client::connect(address(&cluster)).await;
    client.log_in("postgres", "").await.unwrap();
    let set = client.begin().await;
    client.update("SET application_name = 'mine'", Some(&set)).await.unwrap();
    client.end(&set, true).await.unwrap();
    let open = client.begin().await;
    for transaction in [Some(&open), None] {
        let shown = client.rows("SHOW application_name", transaction).await.unwrap();
        assert_eq!(shown[0].column(0).as_string::<i32>().value(0), "mine", "{transaction:?}");
    }
    client.end(&open, false).await.unwrap();
    let logins = async {
        for _ in 0..20 {
            // Those before count as gone a second after their last call.
            while client.log_in("postgres", "").await.is_err() {}
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(60), logins).await.expect("seats are given back");
}

/// Scripts about what a connection of the PostgreSQL wire has and a Flight session does not: texts in the styles that
/// settings choose.
const NOT_OVER_FLIGHT: [&str; 3] = ["output_settings", "session", "time_types"];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it runs the SQL scripts once more"]
async fn scripts_answer_as_over_the_other_wire() {
    let mut failures = Vec::new();
    for script in slt::scripts() {
        if NOT_OVER_FLIGHT.contains(&slt::stem(&script).as_str()) {
            continue;
        }
        let cluster = Cluster::start(Shape::Embedded).await;
        failures.extend(run(&script, address(&cluster)).await);
    }
    slt::report_against_known(failures);
}

async fn run(script: &Path, address: SocketAddr) -> Vec<slt::Differing> {
    let mut runner = Runner::new(move || async move {
        let mut client = Client::connect(address).await;
        client.log_in("postgres", "").await.map_err(|status| failure(&status))?;
        client.update("SET TIME ZONE 'UTC'", None).await.map_err(|status| failure(&status))?;
        Ok(Scripted(client))
    });
    runner.with_normalizer(slt::normalize);
    runner.add_label("flight");
    slt::run_with(script, runner).await
}

struct Scripted(Client);

/// `division by zero\nDETAIL: … [22012]`, in the scripts' words.
fn failure(status: &Status) -> slt::Failure {
    let (text, code) = status.message().rsplit_once(" [").unwrap_or((status.message(), "-----]"));
    let code = code.trim_end_matches(']').to_owned();
    let text = text.replace("\nDETAIL:", " DETAIL:").replace("\nHINT:", " HINT:");
    slt::Failure { text: format!("{code}: {text}"), code }
}

#[async_trait]
impl AsyncDB for Scripted {
    type Error = slt::Failure;
    type ColumnType = DefaultColumnType;

    async fn run(&mut self, sql: &str) -> std::result::Result<DBOutput<DefaultColumnType>, slt::Failure> {
        // Flight takes one statement at a time.
        if let Ok([earlier @ .., last]) = syntax::parse(sql).as_deref()
            && !earlier.is_empty()
        {
            for statement in earlier {
                self.run(&statement.text).await?;
            }
            return self.run(&last.text).await;
        }
        let command = CommandStatementQuery { query: sql.to_owned(), transaction_id: None };
        let info = self.0.info(command).await.map_err(|status| failure(&status))?;
        if info.endpoint.is_empty() {
            return Ok(DBOutput::StatementComplete(info.total_records as u64));
        }
        let columns = info.clone().try_decode_schema().unwrap().fields().len();
        let batches = self.0.read(&info).await.map_err(|status| failure(&status))?;
        let zone = self.0.rows("SHOW TimeZone", None).await.map_err(|status| failure(&status))?;
        let time_zone = zone[0].column(0).as_string::<i32>().value(0).to_owned();
        let context = Settings { time_zone, ..Settings::default() }.time_context().unwrap();
        let rows = batches.iter().flat_map(|batch| texts(batch, &context)).collect();
        Ok(DBOutput::Rows { types: vec![DefaultColumnType::Any; columns], rows })
    }

    async fn shutdown(&mut self) {}

    fn engine_name(&self) -> &str {
        "seriatim"
    }

    fn error_sql_state(error: &slt::Failure) -> Option<String> {
        Some(error.code.clone())
    }
}

/// The type in which PostgreSQL would have sent a column. An array's name is the same whatever its dimensions; what is text
/// here is the text already.
fn shown_type(name: &str, ty: &DataType) -> PgType {
    match ty {
        DataType::List(_) if name == "int2vector" => PgType::Int2Vector,
        DataType::List(item) if name.ends_with("vector") && *item.data_type() == DataType::Float32 => {
            PgType::Vector(None)
        }
        DataType::List(item) => PgType::Array(Box::new(shown_type(name, item.data_type()))),
        // A range of times comes in UTC, as a time does.
        DataType::Utf8 => {
            PgType::parse(name.trim_start_matches('_')).filter(PgType::has_time_ranges).unwrap_or(PgType::Text)
        }
        _ => PgType::parse(name.trim_start_matches('_')).unwrap(),
    }
}

fn texts(batch: &RecordBatch, context: &TimeContext) -> Vec<Vec<String>> {
    let schema = batch.schema();
    let columns = schema.fields().iter().zip(batch.columns()).map(|(field, array)| {
        let ty = shown_type(&field.metadata()["ARROW:FLIGHT:SQL:TYPE_NAME"], field.data_type());
        ColumnText::new(&incoming(array, &ty, context).unwrap(), &ty, &context.formatter()).unwrap()
    });
    let columns = columns.collect::<Vec<_>>();
    let cell = |column: &ColumnText, row| {
        let mut bytes = Vec::new();
        column.write(row, &mut bytes);
        if column.is_null(row) { slt::cell(None) } else { slt::cell(Some(&String::from_utf8(bytes).unwrap())) }
    };
    (0..batch.num_rows()).map(|row| columns.iter().map(|column| cell(column, row)).collect()).collect()
}
