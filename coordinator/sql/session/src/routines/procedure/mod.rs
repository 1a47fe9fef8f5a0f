//! PL/pgSQL: DO blocks, functions, procedures and the functions of triggers.
//!
//! The life of a body:
//! 1. `syntax::plpgsql` reads its statements. An SQL statement among them is parsed when it is first reached.
//! 2. The module `plpgsql` compiles them to steps over slots.
//! 3. If it needs no session, `scope::programs` binds all its expressions, and the engine runs it over whole batches, on any node.
//! 4. Otherwise `steps` executes a `run` for one row, in the transaction of its caller. `values` binds each expression when it is
//!    first reached, so a body may use a table that it creates. `operations` runs its `sql`, `exceptions` catches
//!    errors, `loops` and `cursors` read rows one by one, and `rows` collects the result. `gathering` decides which writes wait
//!    for a batch, and until when.
//! 5. `compiled` keeps the bound `sites` for later runs, and `trigger` fits a body to a table.
//!
//! Invariants
//! - The engine's `Frame` gives each step its meaning, however the body is run.
//! - What is bound is kept until the catalog, a setting that binding reads, or the type of a variable changes.

pub mod compiled;
mod cursors;
mod exceptions;
mod gathering;
mod loops;
mod operations;
mod rows;
mod run;
mod sites;
mod sql;
mod steps;
pub mod trigger;
mod values;

use crate::outcomes::done;
use crate::plpgsql::compile;
use crate::session::Session;
use arrow::array::ArrayRef;
use catalog::FunctionDef;
use compiled::Compiled;
use datafusion::scalar::ScalarValue;
use proto::Result;
use run::Run;
use service::Outcome;
use std::sync::Arc;
use syntax::ast::Location;
use syntax::plpgsql::parse_block_at;
use tree::stack::with_large_stack_async;

/// `DO`.
///
/// # Errors
/// Those of the block and of its statements.
pub async fn run(session: &mut Session, block: &str, start: Location) -> Result<Outcome> {
    let body = Compiled::new(compile::anonymous(&parse_block_at(block, start)?));
    session.nesting.begin_procedure(&mut session.txn).await;
    let (run, is_nested) = (Run::new(&body, None, Vec::new())?, session.nesting.procedures_depth > 0);
    if is_nested {
        session.nesting.descend()?;
        let ran = with_large_stack_async(run.finish(session)).await;
        session.nesting.ascend();
        ran?;
    } else {
        run.finish(session).await?;
    }
    done("DO")
}

/// Runs a function or a procedure. It gives one array for each of its columns.
///
/// # Errors
/// Those of its statements; `2F005` when it should have returned something.
pub async fn call(
    session: &mut Session,
    def: &Arc<FunctionDef>,
    arguments: Vec<ScalarValue>,
) -> Result<Option<Vec<ArrayRef>>> {
    let body = session.bodies.plpgsql.of(def, || Ok(Arc::new(Compiled::new(compile::function(def)?))))?;
    let mut run = Run::new(&body, Some(def), arguments)?.finish(session).await?;
    if !def.returns_set {
        // A row that is NULL differs from one whose fields are.
        if let crate::plpgsql::body::Output::Row(slot) = body.output
            && run.frame.value(slot)?.is_null()
        {
            return Ok(None);
        }
        run.return_next(&session.txn, &body.output)?;
    }
    run.rows.finish(&body.columns).map(Some)
}
