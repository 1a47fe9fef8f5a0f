//! Sends steps to a new database of the product and to one of PostgreSQL, and compares the outcomes.

use super::draw::{Definition, Step};
use crate::connection::{CONNECTION_FAILURE, Connection, Error, Outcome, Server};
use crate::rows;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The timeout ends an endless recursion, and leaves time for an unoptimized build on a busy machine.
const SETTINGS: &str = "SET statement_timeout = '20s'";
/// Parallel plans would mix the sides of a `UNION ALL`.
const POSTGRES_SETTINGS: &str = "SET jit = off; SET max_parallel_workers_per_gather = 0; ANALYZE";
/// The outcome in a message has so many characters at most.
const SHOWN_MAX: usize = 600;

pub enum Verdict {
    /// The count is that of the rows of all steps.
    Same(usize),
    SameError(Error),
    Refused(Error),
    Different(Difference),
}

pub struct Difference {
    /// The SQLSTATEs of the product and of PostgreSQL. A shrunk case must have the same.
    pub codes: [Option<String>; 2],
    /// The step and both outcomes, as SQL comments.
    pub report: String,
}

pub struct Databases {
    product: Database,
    postgres: Database,
}

impl Databases {
    /// # Errors
    /// The statement of the script that failed, with its error.
    pub fn create(product: &Server, postgres: &Server, script: &[Definition]) -> Result<Databases, String> {
        let (mut product, mut postgres) = (Database::create(product), Database::create(postgres));
        product.sessions[0].run("CREATE EXTENSION IF NOT EXISTS timescaledb");
        for Definition { sql, is_ours } in script {
            for database in [&mut product, &mut postgres].into_iter().take(if *is_ours { 1 } else { 2 }) {
                database.sessions[0].query(sql).map_err(|error| format!("{sql}: {error}"))?;
            }
        }
        postgres.sessions[0].run(POSTGRES_SETTINGS);
        Ok(Databases { product, postgres })
    }

    /// Stops at the first step that fails or differs. PostgreSQL does not get a step that the product refuses.
    pub fn compare(&mut self, steps: &[Step]) -> Verdict {
        self.product.recover();
        self.postgres.recover();
        let mut rows_count = 0;
        for step in steps {
            let found = match self.product.query(step) {
                Err(error) if error.code == "0A000" => return Verdict::Refused(error),
                found => found,
            };
            let expected = self.postgres.query(step);
            let symptom = match (&found, &expected) {
                (Ok(found), Ok(expected)) if found.types != expected.types => {
                    format!("the types are {:?} instead of {:?}", found.types, expected.types)
                }
                (Ok(found), Ok(expected)) => {
                    rows_count += found.rows.len();
                    let Some(symptom) = rows::difference(&expected.rows, &found.rows) else { continue };
                    symptom
                }
                (Err(error), _) if ["XX000", CONNECTION_FAILURE].contains(&error.code.as_str()) => error.to_string(),
                (Err(found), Err(expected)) if found.code == expected.code => return Verdict::SameError(found.clone()),
                (Err(error), _) | (_, Err(error)) => error.to_string(),
            };
            let (sql, ours, theirs) = (&step.sql, shown(&found), shown(&expected));
            let report = format!("-- {sql}\n-- {symptom}\n-- Seriatim:   {ours}\n-- PostgreSQL: {theirs}");
            let codes = [found, expected].map(|outcome| outcome.err().map(|error| error.code));
            return Verdict::Different(Difference { codes, report });
        }
        Verdict::Same(rows_count)
    }
}

struct Database {
    server: Server,
    name: String,
    sessions: Vec<Connection>,
}

impl Database {
    fn create(server: &Server) -> Database {
        static CREATED: AtomicUsize = AtomicUsize::new(0);
        let name = format!("compose_{}_{}", std::process::id(), CREATED.fetch_add(1, Ordering::Relaxed));
        connect(server, "postgres").run(&format!("CREATE DATABASE {name}"));
        let sessions = vec![connect(server, &name), connect(server, &name)];
        Database { server: server.clone(), name, sessions }
    }

    fn query(&mut self, step: &Step) -> Outcome {
        let mut answer = self.sessions[step.session].query(&step.sql)?;
        if !step.is_ordered {
            answer.rows.sort();
        }
        Ok(answer)
    }

    /// Ends the transaction that an earlier case has left open, and replaces the connections that it has lost.
    fn recover(&mut self) {
        for session in &mut self.sessions {
            if session.query("ROLLBACK").is_err() {
                *session = connect(&self.server, &self.name);
            }
        }
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        self.sessions.clear();
        // A server that has died has been reported already.
        let Ok(mut admin) = Connection::open(&self.server, "postgres") else { return };
        let name = &self.name;
        let _ =
            admin.query(&format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{name}'"));
        let _ = admin.query(&format!("DROP DATABASE {name}"));
    }
}

fn connect(server: &Server, database: &str) -> Connection {
    let mut connection = Connection::open(server, database)
        .unwrap_or_else(|error| panic!("cannot connect to {}: {error}", server.address));
    connection.run(SETTINGS);
    connection
}

fn shown(outcome: &Outcome) -> String {
    let rows = match outcome {
        Ok(answer) => &answer.rows,
        Err(error) => return error.to_string(),
    };
    let values = rows.iter().map(|row| row.iter().map(|value| value.as_deref().unwrap_or("NULL")).collect::<Vec<_>>());
    let text = values.map(|row| row.join("|")).collect::<Vec<_>>().join(", ");
    format!("{} rows: {}", rows.len(), text.chars().take(SHOWN_MAX).collect::<String>())
}
