//! The session's side of `semantics::host`: it takes the calls of one statement's plans.
//!
//! A `coordinator` function is answered on the thread that asks. A `session` function or a routine is sent to the session's task.

use super::commits::Commits;
use super::system::System;
use parking_lot::Mutex;
use pgcatalog::{Catalogs, Row, SystemCatalog, Value};
use proto::{Error, OwnChanges, Result, SqlState};
use semantics::host::{Answer, Callee, Host, HostCall, WAITING_MAX, wait};
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};
use tree::Builtin;
use tree::signatures::{Kind, Place};
use types::PgType;

type Request = (HostCall, oneshot::Sender<Result<Answer>>);

pub struct StatementHost {
    pub system: Arc<System>,
    pub catalogs: Arc<Catalogs>,
    /// What the statement sees of its transaction.
    pub own: Option<OwnChanges>,
    pub commits: Commits,
    /// To the session's task. It is closed unless that listens.
    requests: Mutex<Option<mpsc::Sender<Request>>>,
}

impl StatementHost {
    pub fn new(system: System, own: Option<OwnChanges>) -> Arc<StatementHost> {
        let system = Arc::new(system);
        let catalogs = Arc::new(Catalogs::new(system.clone()));
        Arc::new(StatementHost { system, catalogs, own, commits: Commits::default(), requests: Mutex::default() })
    }

    /// The calls for the session go to this receiver, until it is dropped.
    pub fn listen(&self) -> mpsc::Receiver<Request> {
        let (sender, requests) = mpsc::channel(WAITING_MAX);
        *self.requests.lock() = Some(sender);
        requests
    }

    fn answer(&self, function: Builtin, call: &HostCall) -> Result<Answer> {
        if let ([result], Kind::Scalar, true) = (&call.columns[..], function.kind, pgcatalog::answers(function)) {
            let arguments = call.arguments.iter().map(|(values, _)| Arc::clone(values)).collect::<Vec<_>>();
            let values = pgcatalog::call(function, &arguments, call.rows_count, result, &self.catalogs)?;
            return Ok(Answer { columns: vec![values], counts: vec![1; call.rows_count] });
        }
        let results = argument_rows(call)?.into_iter().map(|arguments| {
            let value = match function.implementation {
                "current_user" => Value::text(self.system.current_user()),
                "current_database" => Value::text(self.system.current_database()),
                "statement_timestamp" => Value::Timestamp(self.system.statement_started_us),
                "current_setting" => {
                    self.setting(arguments[0].as_str(), arguments.get(1).is_some_and(Value::is_true))?
                }
                _ => return pgcatalog::call_rows(function, &arguments, &self.catalogs),
            };
            Ok(vec![vec![value]])
        });
        answer_of(&results.collect::<Result<Vec<_>>>()?, &call.columns)
    }

    fn setting(&self, name: &str, may_be_missing: bool) -> Result<Value> {
        let value = self.system.setting(&name.to_ascii_lowercase());
        if value.is_none() && !may_be_missing {
            let message = format!("unrecognized configuration parameter \"{name}\"");
            return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
        }
        Ok(Value::opt_text(value))
    }
}

impl Host for StatementHost {
    fn call(&self, call: HostCall) -> Result<Answer> {
        match call.callee {
            Callee::Builtin(function) if function.place != Place::Session => {
                let answer = self.answer(function, &call);
                self.system.check_complete().and(answer)
            }
            Callee::Commit => self.commits.answer(&call),
            _ => wait(|reply| {
                let sent = self.requests.lock().as_ref().is_some_and(|session| session.try_send((call, reply)).is_ok());
                if sent {
                    Ok(())
                } else {
                    Err(Error::unsupported("a function that has effects or runs SQL in this place").hint("Call the function in the select list of a statement of its own, and pass the result on. Use INSERT instead of COPY."))
                }
            }),
        }
    }
}

pub fn argument_rows(call: &HostCall) -> Result<Vec<Row>> {
    let columns = call.arguments.iter().map(|(values, _)| pgcatalog::values(values)).collect::<Result<Vec<_>>>()?;
    Ok((0..call.rows_count).map(|row| columns.iter().map(|column| column[row].clone()).collect()).collect())
}

/// `results` has the rows of each call.
pub fn answer_of(results: &[Vec<Row>], types: &[PgType]) -> Result<Answer> {
    let column = |(position, ty)| pgcatalog::column(results.iter().flatten().map(|row: &Row| &row[position]), ty);
    let columns = types.iter().enumerate().map(column).collect::<Result<_>>()?;
    Ok(Answer { columns, counts: results.iter().map(Vec::len).collect() })
}
