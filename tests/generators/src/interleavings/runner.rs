//! Runs cases one after another in a database of its own, and records their histories.
//!
//! A case with DDL gets a new schema `public`. The others share one schema for each choice of tables, which saves their creation,
//! and keeps the plans of their statements.

use super::case::{Case, Protocol, SESSIONS_MAX, Step};
use super::history::{Event, History, Response};
use super::statement::{Filter, Level, Statement};
use crate::connection::{Connection, Error, PATIENCE, Server, Status};
use crate::sessions::Sessions;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicUsize, Ordering};

/// PostgreSQL looks for a deadlock at once, as Seriatim does, and takes a plain table for a hypertable.
const POSTGRES_SESSION: &str = "SET deadlock_timeout = 1; SET synchronous_commit = off";
const POSTGRES_DATABASE: &str =
    "CREATE FUNCTION pg_catalog.create_hypertable(text, text, chunk_time_interval int) RETURNS void LANGUAGE sql AS ''";
const OBJECT_IN_USE: &str = "55006";
const DROP_ATTEMPTS_MAX: usize = 1000;

pub struct Runner {
    sessions: Sessions,
    /// It is dropped after the sessions.
    database: Scratch,
    /// The schema of the current case, and all that cases without DDL have filled.
    schema: String,
    schemas: HashSet<String>,
    /// The names of the prepared statements, by schema, session and SQL.
    prepared: HashMap<(String, usize, String), String>,
    /// Keeps the idempotency keys of different runs apart.
    runs_count: u64,
}

impl Runner {
    pub fn open(servers: &[Server]) -> Result<Runner, Error> {
        let database = Scratch::create(&servers[0])?;
        let sessions = Sessions::open(servers, &database.name, SESSIONS_MAX)?;
        let (schema, schemas, prepared) = Default::default();
        Ok(Runner { sessions, database, schema, schemas, prepared, runs_count: 0 })
    }

    pub fn open_postgres(server: &Server) -> Result<Runner, Error> {
        let mut runner = Runner::open(std::slice::from_ref(server))?;
        runner.sessions.observers[0].query(POSTGRES_DATABASE)?;
        for connection in &mut runner.sessions.connections {
            connection.query(POSTGRES_SESSION)?;
        }
        Ok(runner)
    }

    /// The steps of a waiting session are put off, and those that make no sense in the state of their session are left out. So any part
    /// of a case is a case too.
    ///
    /// # Errors
    /// The setup fails, or a session hangs. The runner is of no further use then.
    pub fn run(&mut self, case: &Case) -> Result<History, Error> {
        self.set_up(case)?;
        for (session, sql) in case.settings() {
            self.sessions.connections[session].query(&format!("SET search_path = {}; {sql}", self.schema))?;
        }
        let reader = case.levels.keys().next().copied().unwrap_or(0);
        let read = |table: &_| Step::new(reader, vec![Statement::Select(*table, Filter::All, None)]);
        let reads = case.tables.iter().map(read).collect::<Vec<_>>();
        if case.protocol == Protocol::Prepared {
            // The last reads must succeed whatever has become of the columns.
            let reads = reads.iter().filter(|_| !case.has_ddl);
            case.steps.iter().chain(reads).try_for_each(|step| self.prepare(step))?;
        }
        let commits = case.levels.keys().map(|session| Step::new(*session, vec![Statement::Commit]));
        let mut steps = case.steps.iter().cloned().chain(commits).collect::<Vec<_>>();
        let (mut events, mut round) = (Vec::new(), 0);
        while !steps.is_empty() {
            while let Some(next) = steps.iter().position(|step| !self.sessions.is_waiting(step.session)) {
                let step = steps.remove(next);
                if self.applies(&step) {
                    self.send(case, &step, round, &mut events)?;
                    if !step.races {
                        break;
                    }
                }
            }
            if events.last().is_none_or(|event| event.sent < round) && !steps.is_empty() {
                let waiting = steps[0].session;
                let end = if self.sessions.poll(waiting, PATIENCE).is_some() { "goes on later" } else { "hangs" };
                let last = events.iter().rev().take(SESSIONS_MAX).collect::<Vec<_>>();
                return Err(Error::broken(format!(
                    "session {waiting} waits for one that has no transaction, and {end}; the last steps were {last:#?}"
                )));
            }
            self.end_round(round, &mut events)?;
            round += 1;
        }
        if case.has_ddl {
            for ((_, session, _), name) in self.prepared.extract_if(|(schema, ..), _| *schema == self.schema) {
                self.sessions.connections[session].query(&format!("DEALLOCATE {name}"))?;
            }
        }
        for (round, step) in (round..).zip(&reads) {
            self.send(case, step, round, &mut events)?;
            self.end_round(round, &mut events)?;
        }
        for session in case.levels.keys().filter(|_| !case.setup.is_empty()) {
            self.sessions.connections[*session].query("DISCARD TEMP")?;
        }
        Ok(History { events, shown: self.show(case)? })
    }

    /// Runs the statements one after another on empty tables. Returns what the case then shows, or the first statement's failure.
    pub fn run_serially(
        &mut self,
        case: &Case,
        statements: &[&Statement],
    ) -> Result<Result<Vec<Response>, String>, Error> {
        self.set_up(&Case { rows: Vec::new(), ..case.clone() })?;
        for statement in statements {
            if let Some(error) = self.query(&statement.to_string())?.error {
                return Ok(Err(format!("{statement} gives {error}")));
            }
        }
        self.show(case).map(Ok)
    }

    fn set_up(&mut self, case: &Case) -> Result<(), Error> {
        self.runs_count += 1;

        let tables = case.tables.iter().map(ToString::to_string).collect::<Vec<_>>();
        self.schema = if case.has_ddl { "public".to_owned() } else { tables.join("_") };
        let schema = &self.schema;
        let mut statements = vec![format!("BEGIN ISOLATION LEVEL READ COMMITTED; SET search_path = {schema}")];
        if case.has_ddl || self.schemas.insert(schema.clone()) {
            statements.push(format!("DROP SCHEMA IF EXISTS {schema} CASCADE; CREATE SCHEMA {schema}"));
            statements.extend(case.definitions());
        } else {
            statements.extend(tables.iter().rev().map(|table| format!("DELETE FROM {table}")));
        }
        statements.extend(case.inserts());
        // A query of several statements would not use the statement cache.
        for sql in statements.iter().map(String::as_str).chain(["COMMIT"]) {
            let sql = self.with_role(sql);
            let outcome = self.sessions.connections[0].query(&sql);
            outcome.map_err(|error| Error { message: format!("{}, in {sql}", error.message), ..error })?;
        }
        Ok(())
    }

    fn prepare(&mut self, step: &Step) -> Result<(), Error> {
        let connection = &mut self.sessions.connections[step.session];
        for (sql, _) in step.statements.iter().filter_map(Statement::parameterized) {
            let name = format!("statement_{}", self.prepared.len());
            if let Entry::Vacant(entry) = self.prepared.entry((self.schema.clone(), step.session, sql.clone())) {
                connection.parse(entry.insert(name), &sql);
                connection.sync();
                connection.receive()?;
            }
        }
        Ok(())
    }

    fn applies(&self, step: &Step) -> bool {
        let status = self.sessions.connections[step.session].status;
        match step.statements[0] {
            _ if step.idempotency_key.is_some() => status == Status::Idle,
            Statement::Begin(_) => status == Status::Idle,
            Statement::Commit | Statement::Rollback | Statement::RollbackTo => status != Status::Idle,
            Statement::Savepoint | Statement::Release | Statement::Lock(..) => status == Status::InTransaction,
            _ => status != Status::Failed,
        }
    }

    fn send(&mut self, case: &Case, step: &Step, round: usize, events: &mut Vec<Event>) -> Result<(), Error> {
        let connection = &mut self.sessions.connections[step.session];
        if let Some(key) = step.idempotency_key {
            connection.query(&format!("SET seriatim.idempotency_key = '{key} of {}'", self.runs_count))?;
        }
        let previous = events.iter().rfind(|event| event.step.session == step.session);
        let (transaction, level, is_autocommit) = match (previous, &step.statements[0]) {
            (Some(previous), _) if connection.status != Status::Idle => (previous.transaction, previous.level, false),
            (_, Statement::Begin(level)) => (events.len(), *level, false),
            _ => (events.len(), case.levels.get(&step.session).copied().unwrap_or(Level::ReadCommitted), true),
        };
        if case.protocol == Protocol::Simple || step.is_in_do_block {
            self.sessions.send(step.session, &self.with_role(&step.sql()));
        } else {
            step.statements.iter().for_each(|statement| self.queue(case.protocol, step.session, statement));
            self.sessions.sync(step.session);
        }
        let (step, response) = (step.clone(), Response::default());
        events.push(Event { step, transaction, level, is_autocommit, sent: round, answered: usize::MAX, response });
        Ok(())
    }

    fn queue(&mut self, protocol: Protocol, session: usize, statement: &Statement) {
        let (sql, values) =
            statement.parameterized().unwrap_or_else(|| (self.with_role(&statement.to_string()), Vec::new()));
        let name =
            self.prepared.get(&(self.schema.clone(), session, sql.clone())).filter(|_| protocol == Protocol::Prepared);
        let connection = &mut self.sessions.connections[session];
        if name.is_none() {
            connection.parse("", &sql);
        }
        connection.execute(name.map_or("", String::as_str), &values);
    }

    fn end_round(&mut self, round: usize, events: &mut [Event]) -> Result<(), Error> {
        for (session, reply) in self.sessions.quiesce()? {
            let event = events.iter_mut().rfind(|event| event.step.session == session).expect("it was sent a step");
            (event.answered, event.response) = (round, reply.into());
            // If the commit fails, a simple query does not report its last statement. An Execute before a Sync may or may not.
            if event.response.error.is_some() {
                event.response.outputs.truncate(event.step.statements.len() - 1);
            }
        }
        Ok(())
    }

    fn show(&mut self, case: &Case) -> Result<Vec<Response>, Error> {
        case.shows.iter().map(|sql| self.query(sql)).collect()
    }

    fn query(&mut self, sql: &str) -> Result<Response, Error> {
        self.sessions.send(0, &self.with_role(sql));
        let reply = self.sessions.quiesce()?.pop().ok_or_else(|| Error::broken(format!("{sql} waits")))?;
        Ok(reply.1.into())
    }

    fn with_role(&self, sql: &str) -> String {
        sql.replace("{role}", &self.database.name)
    }
}

/// A new database. It is dropped with this value, and so is a role of the same name.
pub struct Scratch {
    server: Server,
    pub name: String,
}

impl Scratch {
    pub fn create(server: &Server) -> Result<Scratch, Error> {
        static NUMBER: AtomicUsize = AtomicUsize::new(0);
        let name = format!("interleavings_{}_{}", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed));
        Connection::open(server, "postgres")?.query(&format!("CREATE DATABASE {name} TEMPLATE template0"))?;
        Ok(Scratch { server: server.clone(), name })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let Ok(mut connection) = Connection::open(&self.server, "postgres") else { return };
        let name = &self.name;
        // The sessions may still be ending.
        for _ in 0..DROP_ATTEMPTS_MAX {
            let _ = connection
                .query(&format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{name}'"));
            if !connection.query(&format!("DROP DATABASE {name}")).is_err_and(|error| error.code == OBJECT_IN_USE) {
                break;
            }
        }
        let _ = connection.query(&format!("DROP ROLE IF EXISTS {name}"));
    }
}
