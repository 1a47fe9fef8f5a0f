//! A database that lasts for one history, and the session that sends it steps in their protocols.

use super::flight::Flight;
use super::load::Load;
use super::{Servers, Side, agents};
use crate::connection::{Answer, Connection, Outcome, Server, Status};
use crate::histories::markup::{Dialect, inline, with_casts, with_parameters};
use crate::histories::step::{Format, Protocol, ROLE, SAVEPOINT, Step};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

/// What comes before the rows of a binary `COPY`, and after them.
const COPY_HEADER_BYTES: usize = 19;
const COPY_TRAILER_BYTES: usize = 2;

pub struct Database {
    pub side: Side,
    dialect: Dialect,
    sql: SocketAddr,
    http: SocketAddr,
    session: Connection,
    /// The name of each prepared text.
    prepared: HashMap<String, String>,
    flight: Option<Flight>,
    /// It is the last field, so the sessions end before it drops the database.
    scratch: Scratch,
}

struct Scratch {
    name: String,
    admin: Connection,
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let name = &self.name;
        // The sessions of Flight and HTTP outlive their connections. A server that has died has been reported already.
        let _ = self
            .admin
            .query(&format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{name}'"));
        let _ = self.admin.query(&format!("DROP DATABASE {name}"));
    }
}

impl Database {
    pub fn create(servers: &Servers, side: Side) -> Database {
        static CREATED: AtomicUsize = AtomicUsize::new(0);
        let name = format!("history_{}_{}", std::process::id(), CREATED.fetch_add(1, Ordering::Relaxed));
        let (server, dialect, prelude) = match (side, &servers.postgres) {
            (Side::Postgres, Some(postgres)) => (postgres, Dialect::Postgres, include_str!("postgres.sql")),
            _ => (&servers.product, Dialect::Seriatim, "CREATE EXTENSION IF NOT EXISTS timescaledb"),
        };
        let mut admin = connect(server, "postgres");
        // Roles belong to the whole server, so this fails from the second history on.
        let _ = admin.query(&format!("CREATE ROLE {ROLE}"));
        admin.run(&format!("CREATE DATABASE {name}"));
        if side == Side::Twin {
            admin.run(&format!("ALTER DATABASE {name} SET seriatim.disable_shortcuts = 'all'"));
        }
        let mut session = connect(server, &name);
        session.run(prelude);
        let (sql, http, scratch) = (server.address, servers.http, Scratch { name, admin });
        Database { side, dialect, sql, http, session, prepared: HashMap::new(), flight: None, scratch }
    }

    pub fn run(&mut self, step: &Step) -> Outcome {
        let (dialect, name) = (self.dialect, &self.scratch.name);
        let sql = || inline(&step.sql, dialect).replace('\n', "; ");
        let connect = || Flight::connect(self.sql, name);
        // The other protocols tell only whether the write succeeded.
        let written = match step.protocol {
            Protocol::Simple => return self.query(&sql()),
            Protocol::Unnamed | Protocol::Prepared | Protocol::Pipelined => return self.execute(step),
            Protocol::Binary => return self.execute_binary(&with_casts(&step.sql)),
            Protocol::Copy(format) => return self.copy(&Load::of(&step.sql), format),
            _ if dialect == Dialect::Postgres => self.session.query(&sql()).map(drop),
            Protocol::FlightStatement => self.flight.get_or_insert_with(connect).execute(sql()),
            Protocol::FlightFetch => self.flight.get_or_insert_with(connect).fetch(&sql()),
            Protocol::FlightIngest => self.flight.get_or_insert_with(connect).ingest(&Load::of(&step.sql)),
            Protocol::Lines => agents::lines(&Load::of(&step.sql)).post(self.http, name),
            Protocol::RemoteWrite => agents::remote_write(&Load::of(&step.sql)).post(self.http, name),
            Protocol::Otlp => agents::otlp(&Load::of(&step.sql)).post(self.http, name),
        };
        written.map(|()| Answer::default())
    }

    pub fn has_failed_transaction(&self) -> bool {
        self.session.status == Status::Failed
    }

    pub fn roll_back(&mut self) {
        if self.session.query(&format!("ROLLBACK TO {SAVEPOINT}")).is_err() {
            // If the session is lost, the next step says so.
            let _ = self.session.query("ROLLBACK");
        }
    }

    fn query(&mut self, sql: &str) -> Outcome {
        let [before, inner, after] = sql.split('`').collect::<Vec<_>>()[..] else { return self.session.query(sql) };
        let result = self.session.query(inner)?.rows.into_iter().flatten().flatten().collect::<String>();
        self.session.query(&[before, &result, after].concat())
    }

    fn execute(&mut self, step: &Step) -> Outcome {
        let statements = step.sql.lines().map(|line| with_parameters(line, self.dialect)).collect::<Vec<_>>();
        for (sql, _) in &statements {
            if step.protocol != Protocol::Unnamed && !self.prepared.contains_key(sql) {
                let name = format!("p{}", self.prepared.len());
                self.session.parse(&name, sql);
                self.session.sync();
                self.session.receive()?;
                self.prepared.insert(sql.clone(), name);
            }
        }
        for (sql, parameters) in &statements {
            let name = if step.protocol == Protocol::Unnamed { "" } else { &self.prepared[sql] };
            if name.is_empty() {
                self.session.parse(name, sql);
            }
            let values = parameters.iter().map(|parameter| parameter.value.map(str::to_owned));
            self.session.execute(name, &values.collect::<Vec<_>>());
        }
        self.session.sync();
        self.session.receive()
    }

    /// The server itself encodes the parameters, as a row of `COPY`. Those bytes are compared too.
    fn execute_binary(&mut self, marked: &str) -> Outcome {
        let (sql, parameters) = with_parameters(marked, self.dialect);
        if parameters.is_empty() {
            return self.session.query(&sql);
        }
        let values = parameters.iter().map(|parameter| parameter.literal()).collect::<Vec<_>>().join(", ");
        let copied = self.session.query(&format!("COPY (SELECT {values}) TO STDOUT (FORMAT binary)"))?.copied;
        self.session.parse("", &sql);
        self.session.execute_encoded("", true, &copied[COPY_HEADER_BYTES..copied.len() - COPY_TRAILER_BYTES]);
        self.session.sync();
        // An array has the oid of its elements' type.
        let copied = if values.contains("::level[]") { Vec::new() } else { copied };
        self.session.receive().map(|answer| Answer { copied, ..answer })
    }

    fn copy(&mut self, load: &Load, format: Format) -> Outcome {
        let format =
            if (format, self.dialect) == (Format::Parquet, Dialect::Postgres) { Format::Binary } else { format };
        let input = match format {
            Format::Text => load.delimited("\t", "\\N", |text| text.replace('\\', "\\\\")),
            Format::Csv => load.delimited(",", "", |text| format!("\"{}\"", text.replace('"', "\"\""))),
            Format::Binary | Format::Parquet => {
                self.session.query(&format!("COPY ({}) TO STDOUT (FORMAT {format:?})", load.query()))?.copied
            }
        };
        let sql = format!("COPY {} ({}) FROM STDIN (FORMAT {format:?})", load.table, load.columns.join(", "));
        self.session.send_copy(&sql, input);
        self.session.receive()
    }
}

fn connect(server: &Server, database: &str) -> Connection {
    Connection::open(server, database).unwrap_or_else(|error| panic!("cannot connect to {}: {error}", server.address))
}
