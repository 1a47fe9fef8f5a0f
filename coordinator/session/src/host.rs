//! The session's side of `semantics::host`: it answers the calls of one statement's plans.
//!
//! A `coordinator` function is answered on the thread that asks. A `session` function or a routine is sent to the session's task,
//! which waits for such calls in [`served`].

use super::relations::StatementRelations;
use super::routines::Reading;
use super::{Session, functions, lock_calls, routines};
use crate::system::System;
use arrow::array::{Array, ArrayRef};
use arrow::compute::concat;
use datafusion::scalar::ScalarValue;
use ddl::timescale::{self, Afterwards, Argument, Arguments};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use pgcatalog::{Catalogs, Row, SystemCatalog, Value};
use proto::{Error, OwnChanges, Result, SqlState};
use semantics::host::{Answer, Callee, Host, HostCall, WAITING_MAX, wait};
use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};
use tree::signatures::{Kind, Place, lock_wait_of};
use tree::stack::with_large_stack_async;
use tree::{Builtin, Volatility};
use types::PgType;

type Request = (HostCall, oneshot::Sender<Result<Answer>>);

/// The memory for the results of stable routines that one statement keeps.
const KNOWN_BYTES_MAX: usize = 4 << 20;

/// A routine's oid, its arguments, and the types of its arguments and results.
type CallKey = (u32, Vec<ScalarValue>, Arc<[PgType]>);

/// What routines that are not volatile have returned. Within a statement they would return
/// the same again, unless a volatile call has changed a setting.
#[derive(Default)]
struct Known {
    results: HashMap<CallKey, Vec<ArrayRef>>,
    bytes: usize,
}

pub(crate) struct StatementHost {
    pub system: Arc<System>,
    pub catalogs: Arc<Catalogs>,
    /// What the statement sees of its transaction.
    own: Option<OwnChanges>,
    /// To the session's task. It is closed unless that listens.
    requests: Mutex<Option<mpsc::Sender<Request>>>,
}

impl StatementHost {
    pub fn new(system: System, own: Option<OwnChanges>) -> Arc<StatementHost> {
        let system = Arc::new(system);
        let catalogs = Arc::new(Catalogs::new(system.clone()));
        Arc::new(StatementHost { system, catalogs, own, requests: Mutex::default() })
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

/// Runs `work`, which is a part of a statement, and answers meanwhile the calls that it makes of the relations' host.
///
/// # Errors
/// Those of `work`, which gets those of the calls.
pub(super) async fn served<T>(
    session: &mut Session,
    relations: &StatementRelations,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let (done, afterwards) = answering(session, relations, work).await?;
    afterwards.finish(session, false).await?;
    Ok(done)
}

/// As [`served`], but the caller finishes what the calls have left for the end of the statement.
pub(super) async fn answering<T>(
    session: &mut Session,
    relations: &StatementRelations,
    work: impl Future<Output = Result<T>>,
) -> Result<(T, Afterwards)> {
    let (sender, mut requests) = mpsc::channel(WAITING_MAX);
    *relations.host.requests.lock() = Some(sender);
    let (mut work, mut afterwards, mut is_checked) = (pin!(work), Afterwards::default(), false);
    let mut known = Known::default();
    loop {
        let (call, reply) = tokio::select! {
            biased;
            done = &mut work => return Ok((done?, afterwards)),
            Some(request) = requests.recv() => request,
        };
        // No function may see a row that the role may not read. The plan has named all its relations by now.
        if !std::mem::replace(&mut is_checked, true) {
            relations.check_readable(session.current_user())?;
        }
        // The statement ends at the first error, so no later call has an effect.
        let answer = match call.callee {
            Callee::Builtin(function) if let Some(wait) = lock_wait_of(function) => {
                Box::pin(lock_calls::answer(session, relations, &call, wait)).await?
            }
            _ => answer(session, &relations.host, call, &mut afterwards, &mut known).await?,
        };
        drop(reply.send(Ok(answer)));
    }
}

/// The future is boxed because a routine may come here again.
fn answer<'a>(
    session: &'a mut Session,
    host: &'a StatementHost,
    call: HostCall,
    afterwards: &'a mut Afterwards,
    known: &'a mut Known,
) -> BoxFuture<'a, Result<Answer>> {
    Box::pin(async move {
        let function = match call.callee {
            Callee::Builtin(function) if function.implementation != "crosstab" => function,
            runs_sql => {
                let outer = std::mem::replace(&mut session.functions.reading, Reading::AsOf(host.own));
                let answer = match runs_sql {
                    Callee::Routine(oid) => with_large_stack_async(Box::pin(routine(session, oid, &call, known))).await,
                    Callee::Builtin(_) => {
                        with_large_stack_async(Box::pin(routines::crosstab(session, &call, &host.catalogs))).await
                    }
                };
                session.functions.reading = outer;
                host.system.reread_settings(session);
                return answer;
            }
        };
        let mut results = Vec::with_capacity(call.rows_count);
        for values in argument_rows(&call)? {
            let given = values.into_iter().zip(&call.arguments);
            let given = given.map(|(value, (_, ty))| Argument { value, ty: ty.clone() }).collect();
            let arguments = Arguments { function, given };
            results.push(match functions::call(session, &arguments).await? {
                Some(rows) => rows,
                None => {
                    // Some of them commit by themselves.
                    session.failover.is_repeatable &=
                        function.volatility != Volatility::Volatile || timescale::is_resumable(&arguments);
                    ddl::locks::take_for_call(session, &arguments).await?;
                    timescale::call(session, &host.system.statistics, afterwards, &arguments)?
                }
            });
        }
        if function.volatility == Volatility::Volatile {
            *known = Known::default();
            host.system.reread_settings(session);
        }
        answer_of(&results, &call.columns)
    })
}

async fn routine(session: &mut Session, oid: u32, call: &HostCall, known: &mut Known) -> Result<Answer> {
    // The statement is no longer the only one of its transaction.
    session.forget_alone();
    let is_stable = session.catalog().await.function(oid).is_some_and(|def| def.volatility != 'v');
    let types = call.arguments.iter().map(|(_, ty)| ty).chain(&call.columns).cloned().collect::<Arc<[PgType]>>();
    let mut results: Vec<Vec<ArrayRef>> = Vec::with_capacity(call.rows_count);
    for row in 0..call.rows_count {
        let arguments = call.arguments.iter().map(|(values, _)| ScalarValue::try_from_array(values, row));
        let arguments = arguments.collect::<datafusion::common::Result<_>>().map_err(::functions::error::to_error)?;
        let key = (oid, arguments, Arc::clone(&types));
        if let Some(result) = known.results.get(&key) {
            results.push(result.clone());
            continue;
        }
        let (notices_count, writes_count) = (session.notices.len(), session.functions.writes_count);
        let result = routines::run(session, oid, key.1.clone(), &types[..call.arguments.len()], &call.columns).await?;
        if !is_stable || session.functions.writes_count != writes_count {
            *known = Known::default();
        } else if session.notices.len() == notices_count && known.bytes < KNOWN_BYTES_MAX {
            known.bytes += ScalarValue::size_of_vec(&key.1)
                + result.iter().map(|values| values.get_array_memory_size()).sum::<usize>();
            known.results.insert(key, result.clone());
        }
        results.push(result);
    }
    let column = |position: usize| {
        let parts = results.iter().map(|columns| columns[position].as_ref()).collect::<Vec<&dyn Array>>();
        concat(&parts).map_err(|error| ::functions::error::to_error(error.into()))
    };
    let columns = (0..call.columns.len()).map(column).collect::<Result<_>>()?;
    Ok(Answer { columns, counts: results.iter().map(|columns| columns.first().map_or(0, |it| it.len())).collect() })
}

fn argument_rows(call: &HostCall) -> Result<Vec<Row>> {
    let columns = call.arguments.iter().map(|(values, _)| pgcatalog::values(values)).collect::<Result<Vec<_>>>()?;
    Ok((0..call.rows_count).map(|row| columns.iter().map(|column| column[row].clone()).collect()).collect())
}

/// `results` has the rows of each call.
fn answer_of(results: &[Vec<Row>], types: &[PgType]) -> Result<Answer> {
    let column = |(position, ty)| pgcatalog::column(results.iter().flatten().map(|row: &Row| &row[position]), ty);
    let columns = types.iter().enumerate().map(column).collect::<Result<_>>()?;
    Ok(Answer { columns, counts: results.iter().map(Vec::len).collect() })
}
