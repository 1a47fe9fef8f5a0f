//! The same cases over the PostgreSQL wire, Arrow Flight SQL and HTTP: all of them check input and access alike.

use super::{PASSWORD, Secured};
use crate::cluster::{RawClient, free_addrs};
use crate::flight::client::Client;
use arrow::array::{ArrayRef, AsArray, RecordBatch, StringArray};
use arrow_flight::flight_service_client::FlightServiceClient;
use arrow_flight::sql::{CommandPreparedStatementUpdate, CommandStatementIngest, CommandStatementQuery};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio_postgres::{NoTls, SimpleQueryMessage};
use tonic::Status;
use tonic::transport::Channel;

const TRUSTED: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const NEEDS_PASSWORD: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2));
const REJECTED: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 3));
const RULES: &str =
    "host all all 127.0.0.1/32 trust\nhost all all 127.0.0.2/32 scram-sha-256\nhost all all all reject\n";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FrontEnd {
    Postgres,
    Flight,
    Http,
}

const FRONT_ENDS: [FrontEnd; 3] = [FrontEnd::Postgres, FrontEnd::Flight, FrontEnd::Http];

/// Who calls. Without a password, Flight and HTTP send no credentials and get the role `postgres`.
#[derive(Debug, Clone, Copy)]
struct Caller {
    from: IpAddr,
    user: &'static str,
    password: Option<&'static str>,
}

const ADMIN: Caller = Caller { from: TRUSTED, user: "postgres", password: None };
const APP: Caller = Caller { from: TRUSTED, user: "app", password: Some("secret") };

impl Caller {
    fn authorization(&self) -> Option<String> {
        let pair = format!("{}:{}", self.user, self.password?);
        Some(format!("Basic {}", BASE64_STANDARD.encode(pair)))
    }

    async fn socket(&self, to: SocketAddr) -> TcpStream {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::new(self.from, 0)).unwrap();
        socket.connect(to).await.unwrap()
    }
}

struct Server {
    sql: SocketAddr,
    http: SocketAddr,
    _secured: Secured,
}

impl Server {
    async fn start() -> Server {
        let (mut secured, http) = (Secured::new(), free_addrs(1)[0]);
        let dir = secured.path("c");
        std::fs::create_dir_all(&dir).unwrap();
        std::fs::write(format!("{dir}/pg_hba.conf"), RULES).unwrap();
        let sql = secured.start("embedded", "c", &["--http-addr", &http.to_string()]).unwrap();
        let server = Server { sql, http, _secured: secured };
        server.admin("CREATE ROLE app LOGIN PASSWORD 'secret'").await;
        server
    }

    async fn admin(&self, sql: &str) -> String {
        self.ask(FrontEnd::Postgres, ADMIN, sql).await.unwrap()
    }

    /// The first value of a query over a new connection, which must be a text; or the SQLSTATE of the error.
    async fn ask(&self, front_end: FrontEnd, caller: Caller, sql: &str) -> Result<String, String> {
        match front_end {
            // The driver refuses to send such a query.
            FrontEnd::Postgres if sql.contains('\0') => {
                let (mut raw, _) = RawClient::login(self.sql, caller.user, "postgres");
                raw.query(sql);
                Err(raw.read_until('E').pop().unwrap().field('C').unwrap())
            }
            FrontEnd::Postgres => {
                let client = self.postgres(caller).await?;
                let messages = client.simple_query(sql).await.map_err(|error| postgres_state(&error))?;
                let value = messages.iter().find_map(|message| match message {
                    SimpleQueryMessage::Row(row) => row.get(0),
                    _ => None,
                });
                Ok(value.unwrap_or_default().to_owned())
            }
            FrontEnd::Flight => {
                let batches =
                    self.flight(caller).await.rows(sql, None).await.map_err(|status| flight_state(&status))?;
                Ok(batches[0].column(0).as_string::<i32>().value(0).to_owned())
            }
            FrontEnd::Http => {
                let answer = self.post(caller, "/console/sql?db=postgres", sql).await?;
                Ok(answer["rows"][0][0].as_str().unwrap().to_owned())
            }
        }
    }

    /// Adds a row to `notes`, with a value that is sent apart from any SQL.
    async fn store(&self, front_end: FrontEnd, value: &str) -> Result<(), String> {
        let insert = "INSERT INTO notes (v) VALUES ($1)";
        match front_end {
            FrontEnd::Postgres => {
                let client = self.postgres(ADMIN).await?;
                client.execute(insert, &[&value]).await.map(drop).map_err(|error| postgres_state(&error))
            }
            FrontEnd::Flight => {
                let mut client = self.flight(ADMIN).await;
                let prepared_statement_handle = client.prepare(insert).await.prepared_statement_handle;
                let command = CommandPreparedStatementUpdate { prepared_statement_handle };
                client.put(command, vec![row("v", value)]).await.map(drop).map_err(|status| flight_state(&status))
            }
            FrontEnd::Http => self.post(ADMIN, "/write", &format!("notes v=\"{value}\"")).await.map(drop),
        }
    }

    async fn postgres(&self, caller: Caller) -> Result<tokio_postgres::Client, String> {
        let mut config = tokio_postgres::Config::new();
        config.user(caller.user).dbname("postgres").password(caller.password.unwrap_or_default());
        let connected = config.connect_raw(caller.socket(self.sql).await, NoTls).await;
        let (client, connection) = connected.map_err(|error| postgres_state(&error))?;
        tokio::spawn(connection);
        Ok(client)
    }

    /// A client that sends its credentials with every call.
    async fn flight(&self, caller: Caller) -> Client {
        let endpoint = Channel::from_shared(format!("http://{}", self.sql)).unwrap().local_address(Some(caller.from));
        let mut headers = vec![("database", "postgres".to_owned())];
        headers.extend(caller.authorization().map(|header| ("authorization", header)));
        Client { service: FlightServiceClient::new(endpoint.connect().await.unwrap()), headers }
    }

    /// The body of a success; or the SQLSTATE of a failure, its status where it has none.
    async fn post(&self, caller: Caller, path: &str, body: &str) -> Result<serde_json::Value, String> {
        let authorization = caller.authorization().map_or(String::new(), |text| format!("Authorization: {text}\r\n"));
        self.post_with(caller, &authorization, path, body).await
    }

    /// As `post`, with a header line instead of the caller's credentials.
    async fn post_with(
        &self,
        caller: Caller,
        authorization: &str,
        path: &str,
        body: &str,
    ) -> Result<serde_json::Value, String> {
        let request = format!(
            "POST {path} HTTP/1.1\r\n{authorization}Host: {}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
            self.http,
            body.len()
        );
        let (mut socket, mut answer) = (caller.socket(self.http).await, String::new());
        socket.write_all(request.as_bytes()).await.unwrap();
        socket.read_to_string(&mut answer).await.unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        let (status, body) = (&head[9..12], serde_json::from_str::<serde_json::Value>(body).unwrap_or_default());
        if status.starts_with('2') { Ok(body) } else { Err(body["sqlstate"].as_str().unwrap_or(status).to_owned()) }
    }
}

fn postgres_state(error: &tokio_postgres::Error) -> String {
    error.code().map_or_else(|| error.to_string(), |code| code.code().to_owned())
}

fn flight_state(status: &Status) -> String {
    status.metadata().get("sqlstate").map_or(status.message(), |state| state.to_str().unwrap()).to_owned()
}

fn row(column: &str, value: &str) -> RecordBatch {
    RecordBatch::try_from_iter([(column, Arc::new(StringArray::from(vec![value])) as ArrayRef)]).unwrap()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn no_front_end_lets_a_nul_character_in() {
    let server = Server::start().await;
    server.admin("CREATE TABLE notes (time timestamptz, v text); INSERT INTO notes (v) VALUES ('private')").await;
    let oid = server.admin("SELECT 'notes'::regclass::oid").await;
    // The name under which a session reads a table without checking privileges.
    let internal = format!("SELECT v FROM \"\0unchecked\".\"{oid}\"");
    for (front_end, in_sql, in_value) in
        [(FrontEnd::Postgres, "08P01", "22021"), (FrontEnd::Flight, "22021", "22021"), (FrontEnd::Http, "22021", "400")]
    {
        assert_eq!(server.ask(front_end, APP, "SELECT v FROM notes").await.unwrap_err(), "42501", "{front_end:?}");
        for sql in [internal.as_str(), "SELECT 'a\0b'::text"] {
            assert_eq!(server.ask(front_end, APP, sql).await.unwrap_err(), in_sql, "{front_end:?}: {sql:?}");
        }
        server.store(front_end, "sound").await.unwrap();
        assert_eq!(server.store(front_end, "a\0b").await.unwrap_err(), in_value, "{front_end:?}");
    }

    // Only Flight sends names and columns apart from SQL.
    for (caller, schema, table, rows) in [
        (APP, "\0unchecked", oid.as_str(), row("v", "forged")),
        (ADMIN, "public", "notes\0", row("v", "a")),
        (ADMIN, "public", "notes", row("v\0", "a")),
        (ADMIN, "public", "notes", row("v", "a\0b")),
    ] {
        let (schema, table) = (Some(schema.to_owned()), table.to_owned());
        let command = CommandStatementIngest { schema, table, ..CommandStatementIngest::default() };
        let refused = server.flight(caller).await.put(command, vec![rows]).await.unwrap_err();
        assert_eq!(flight_state(&refused), "22021");
    }
    // The PostgreSQL wire ends a start-up value at a NUL; the others can send one in the role's name.
    for front_end in [FrontEnd::Flight, FrontEnd::Http] {
        let caller = Caller { user: "app\0", ..APP };
        assert_eq!(server.ask(front_end, caller, "SELECT 'a'::text").await.unwrap_err(), "22021", "{front_end:?}");
    }
    assert_eq!(server.admin("SELECT count(*) FROM notes").await, (1 + FRONT_ENDS.len()).to_string());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn every_call_is_judged_by_where_it_comes_from() {
    let (server, sql) = (Server::start().await, "SELECT current_user::text");
    for front_end in FRONT_ENDS {
        // Each refusal follows a call with the same credentials that was let in.
        for (caller, is_let_in) in [
            (ADMIN, true),
            (Caller { from: NEEDS_PASSWORD, ..ADMIN }, false),
            (Caller { from: REJECTED, ..ADMIN }, false),
            (Caller { password: Some("wrong"), ..APP }, true),
            (Caller { from: NEEDS_PASSWORD, password: Some("wrong"), ..APP }, false),
            (Caller { from: NEEDS_PASSWORD, ..APP }, true),
            (Caller { from: REJECTED, ..APP }, false),
        ] {
            let answer = server.ask(front_end, caller, sql).await;
            match &answer {
                Ok(user) => assert!(is_let_in && user == caller.user, "{front_end:?}, {caller:?}: {answer:?}"),
                Err(state) => assert!(!is_let_in && state.starts_with("28"), "{front_end:?}, {caller:?}: {answer:?}"),
            }
        }
    }

    // A token of Flight stands for what was proved at its login, and for no more.
    for (login_from, call_from, is_let_in) in
        [(TRUSTED, NEEDS_PASSWORD, false), (NEEDS_PASSWORD, REJECTED, false), (NEEDS_PASSWORD, TRUSTED, true)]
    {
        let mut owner = server.flight(Caller { from: login_from, ..ADMIN }).await;
        owner.log_in("postgres", PASSWORD).await.unwrap();
        let mut other = server.flight(Caller { from: call_from, ..ADMIN }).await;
        other.headers.clone_from(&owner.headers);
        let refusal = other.rows(sql, None).await.err().map(|status| flight_state(&status));
        assert_eq!(refusal.as_deref(), (!is_let_in).then_some("28000"), "{login_from} to {call_from}");
        owner.rows(sql, None).await.unwrap();
    }
}

/// Nobody is asked for a password here, so only the oid tells the two roles apart.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn nothing_of_a_dropped_role_passes_to_the_next_of_its_name() {
    let (server, sql) = (Server::start().await, "SELECT v FROM private");
    server.admin("CREATE TABLE private AS SELECT 'hidden' AS v").await;
    server.admin("CREATE DATABASE app").await;
    let connection = server.postgres(APP).await.unwrap();
    connection.simple_query("SELECT 'of the former role'").await.unwrap();
    let mut flight = server.flight(APP).await;
    flight.log_in("app", "secret").await.unwrap();
    let query = CommandStatementQuery { query: "SELECT 1".to_owned(), transaction_id: None };
    let tickets = flight.info(query).await.unwrap();
    let token = server.post(APP, "/console/login?db=postgres", "").await.unwrap();
    let token = format!("X-Console-Token: {}\r\n", token["token"].as_str().unwrap());
    server.post_with(APP, &token, "/console/sql?db=postgres", "SELECT 1").await.unwrap();

    server.admin("DROP ROLE app; CREATE ROLE app LOGIN CONNECTION LIMIT 1; GRANT SELECT ON private TO app").await;
    let seen = "SELECT count(*)::text FROM pg_stat_activity WHERE query LIKE '%of the former role_'";
    assert_eq!(server.ask(FrontEnd::Postgres, APP, seen).await.unwrap(), "0");
    server.admin("ALTER ROLE app CONNECTION LIMIT -1").await;
    assert_eq!(postgres_state(&connection.simple_query(sql).await.unwrap_err()), "42501");
    assert_eq!(flight_state(&flight.rows(sql, None).await.unwrap_err()), "28000");
    assert_eq!(server.post_with(APP, &token, "/console/sql?db=postgres", sql).await.unwrap_err(), "28000");
    assert_eq!(flight_state(&server.flight(APP).await.read(&tickets).await.unwrap_err()), "34000");
    for front_end in FRONT_ENDS {
        assert_eq!(server.ask(front_end, APP, sql).await.unwrap(), "hidden", "{front_end:?}");
    }
}
