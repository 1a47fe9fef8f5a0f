//! While a plan runs, the session's task waits in [`served`] for its calls of routines and of functions with effects, and answers them.

use super::lock_calls;
use crate::commands::session_functions;
use crate::routines;
use crate::scope::host::{StatementHost, answer_of, argument_rows};
use crate::scope::relations::StatementRelations;
use crate::session::Session;
use crate::state::Reading;
use crate::statements::undo;
use arrow::array::{Array, ArrayRef};
use arrow::compute::concat;
use datafusion::scalar::ScalarValue;
use functions::error::to_error;
use futures::future::BoxFuture;
use management::{Afterwards, Argument, Arguments};
use proto::Result;
use semantics::host::{Answer, Callee, HostCall};
use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use tree::Volatility;
use tree::signatures::lock_wait_of;
use tree::stack::with_large_stack_async;
use types::PgType;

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

/// Runs `work`, which is a part of a statement, and answers meanwhile the calls that it makes of the relations' host.
///
/// # Errors
/// Those of `work`, which gets those of the calls.
pub async fn served<T>(
    session: &mut Session,
    relations: &StatementRelations,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let (done, afterwards) = answering(session, relations, work).await?;
    afterwards.finish(session, false).await?;
    Ok(done)
}

/// As [`served`], but the caller finishes what the calls have left for the end of the statement.
pub async fn answering<T>(
    session: &mut Session,
    relations: &StatementRelations,
    work: impl Future<Output = Result<T>>,
) -> Result<(T, Afterwards)> {
    let mut requests = relations.host.listen();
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
            relations.check_readable(session.txn.current_user())?;
        }
        let is_speculative = call.is_speculative;
        let answer = match call.callee {
            Callee::Builtin(function) if let Some(wait) = lock_wait_of(function) => {
                Box::pin(lock_calls::answer(&mut session.txn, relations, &call, wait)).await
            }
            _ => answer(session, &relations.host, call, &mut afterwards, &mut known).await,
        };
        match answer {
            // The statement ends at the first error, so no later call has an effect.
            Err(error) if !is_speculative || matches!(error.code.class(), "08" | "40" | "57") => return Err(error),
            answer => drop(reply.send(answer)),
        }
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
            Callee::Builtin(function) if !matches!(function.implementation, "crosstab" | undo::COMMITS) => function,
            runs_sql => {
                let outer = std::mem::replace(&mut session.nesting.reading, Reading::AsOf(host.own));
                let answer = match runs_sql {
                    Callee::Routine(oid) => with_large_stack_async(Box::pin(routine(session, oid, &call, known))).await,
                    Callee::Commit => host.commits.answer(&call),
                    Callee::Builtin(function) if function.implementation == undo::COMMITS => {
                        with_large_stack_async(Box::pin(undo::commits(session, &call))).await
                    }
                    Callee::Builtin(_) => {
                        with_large_stack_async(Box::pin(routines::crosstab(session, &call, &host.catalogs))).await
                    }
                };
                session.nesting.reading = outer;
                host.system.reread_settings(&session.txn);
                return answer;
            }
        };
        if function.volatility == Volatility::Volatile {
            session.txn.speculation.check()?;
            if function.implementation != "set_config" {
                session.txn.check_effects_allowed(function.name)?;
            }
        }
        let mut results = Vec::with_capacity(call.rows_count);
        for values in argument_rows(&call)? {
            let given = values.into_iter().zip(&call.arguments);
            let given = given.map(|(value, (_, ty))| Argument { value, ty: ty.clone() }).collect();
            let arguments = Arguments { function, given };
            let Session { server, txn, client, nesting, .. } = session;
            results.push(match session_functions::call(server, txn, client, nesting, &arguments).await? {
                Some(rows) => rows,
                None => {
                    // Some of them commit by themselves.
                    session.txn.failover.is_repeatable &=
                        function.volatility != Volatility::Volatile || management::is_resumable(&arguments);
                    management::lock_for(session, &arguments).await?;
                    management::call(session, &host.system.statistics, afterwards, &arguments)?
                }
            });
        }
        if function.volatility == Volatility::Volatile {
            *known = Known::default();
            host.system.reread_settings(&session.txn);
        }
        answer_of(&results, &call.columns)
    })
}

async fn routine(session: &mut Session, oid: u32, call: &HostCall, known: &mut Known) -> Result<Answer> {
    // The statement is no longer the only one of its transaction.
    session.autocommit.forget();
    let is_stable = session.txn.catalog().await.function(oid).is_some_and(|def| def.volatility != 'v');
    let types = call.arguments.iter().map(|(_, ty)| ty).chain(&call.columns).cloned().collect::<Arc<[PgType]>>();
    let mut results: Vec<Vec<ArrayRef>> = Vec::with_capacity(call.rows_count);
    for row in 0..call.rows_count {
        let arguments = call.arguments.iter().map(|(values, _)| ScalarValue::try_from_array(values, row));
        let arguments = arguments.collect::<datafusion::common::Result<_>>().map_err(to_error)?;
        let key = (oid, arguments, Arc::clone(&types));
        if let Some(result) = known.results.get(&key) {
            results.push(result.clone());
            continue;
        }
        let (notices_count, writes_count) = (session.client.notices.len(), session.nesting.writes_count);
        let speculative = call.is_speculative.then(|| session.txn.speculation.begin());
        if !is_stable {
            session.txn.speculation.check()?;
        }
        let result = routines::run(session, oid, key.1.clone(), &types[..call.arguments.len()], &call.columns).await;
        if let Some(speculative) = speculative {
            let has_notices = session.client.notices.len() != notices_count;
            session.client.notices.truncate(notices_count);
            speculative.end(has_notices)?;
        }
        let result = result?;
        if !is_stable || session.nesting.writes_count != writes_count {
            *known = Known::default();
        } else if session.client.notices.len() == notices_count && known.bytes < KNOWN_BYTES_MAX {
            known.bytes += ScalarValue::size_of_vec(&key.1)
                + result.iter().map(|values| values.get_array_memory_size()).sum::<usize>();
            known.results.insert(key, result.clone());
        }
        results.push(result);
    }
    let column = |position: usize| {
        let parts = results.iter().map(|columns| columns[position].as_ref()).collect::<Vec<&dyn Array>>();
        concat(&parts).map_err(|error| to_error(error.into()))
    };
    let columns = (0..call.columns.len()).map(column).collect::<Result<_>>()?;
    Ok(Answer { columns, counts: results.iter().map(|columns| columns.first().map_or(0, |it| it.len())).collect() })
}
