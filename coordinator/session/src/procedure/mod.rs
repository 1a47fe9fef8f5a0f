//! PL/pgSQL: DO blocks, functions, procedures and the functions of triggers.
//!
//! The life of a body:
//! 1. `parse::procedure` reads its statements. An SQL statement among them is parsed when it is first reached.
//! 2. The crate `plpgsql` compiles them to steps over slots.
//! 3. If it needs no session, `pure` binds all its expressions, and the engine runs it over whole batches, on any node.
//! 4. Otherwise `run` executes it for one row, within the transaction of its caller. `values` binds each expression when it is
//!    first reached, so a body may use a table that it creates. `operations` runs each SQL `statement`, `exceptions` catches
//!    errors, `loops` and `cursors` read rows one by one, and `rows` collects the result.
//!
//! Invariants
//! - The engine's `Frame` gives each step its meaning, however the body is run.
//! - What is bound is kept until the catalog, a setting that binding reads, or the type of a variable changes.

mod compiled;
mod cursors;
mod exceptions;
mod loops;
mod operations;
mod pure;
mod rows;
mod run;
mod statement;
mod trigger;
mod values;

pub use pure::program;
pub use statement::{Answer, InRoutine, Statement, execute, nameless};
pub use trigger::TriggerBody;
pub use values::Scope;

use super::Session;
use super::dispatch::done;
use arrow::array::ArrayRef;
use catalog::FunctionDef;
use compiled::Compiled;
use datafusion::scalar::ScalarValue;
use plpgsql::compile;
use proto::Result;
use run::Run;
use service::Outcome;
use std::collections::HashMap;
use std::sync::Arc;
use syntax::plpgsql::parse_block;
use tree::stack::with_large_stack_async;

/// A session that has called more functions than this compiles them all anew.
const BODIES_MAX: usize = 1000;

/// By the oids of their functions.
#[derive(Default)]
pub(super) struct Bodies(HashMap<u32, (Arc<FunctionDef>, Arc<Compiled>)>);

impl Bodies {
    fn of(&mut self, def: &Arc<FunctionDef>) -> Result<Arc<Compiled>> {
        if let Some((_, body)) = self.0.get(&def.oid).filter(|(known, _)| Arc::ptr_eq(known, def) || known == def) {
            return Ok(Arc::clone(body));
        }
        if self.0.len() >= BODIES_MAX {
            self.0.clear();
        }
        let body = Arc::new(Compiled::new(compile::function(def)?));
        self.0.insert(def.oid, (Arc::clone(def), Arc::clone(&body)));
        Ok(body)
    }
}

/// `DO`.
///
/// # Errors
/// Those of the block and of its statements.
pub(super) async fn run(session: &mut Session, block: &str) -> Result<Outcome> {
    let body = Compiled::new(compile::anonymous(&parse_block(block)?));
    session.begin_procedure().await;
    let (run, is_nested) = (Run::new(&body, Vec::new())?, session.procedures_depth > 0);
    if is_nested {
        session.functions.descend()?;
        let ran = with_large_stack_async(run.finish(session)).await;
        session.functions.ascend();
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
pub async fn call(session: &mut Session, def: &Arc<FunctionDef>, arguments: Vec<ScalarValue>) -> Result<Vec<ArrayRef>> {
    let body = session.bodies.of(def)?;
    let run = Run::new(&body, arguments)?.finish(session).await;
    let mut run = run.map_err(|error| error.context(format!("PL/pgSQL function {}", def.signature())))?;
    if !def.returns_set {
        run.return_next(session, &body.output)?;
    }
    run.rows.finish(&body.columns)
}
