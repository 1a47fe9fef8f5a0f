//! Users' functions and procedures, on the session's side. The binder resolves their calls and inlines what it can, from what
//! `ddl::routines` tells it. `run` runs all others, `call` is CALL and the entry of jobs, and `environment` gives a running routine
//! its role and settings. Bodies in PL/pgSQL are the `procedure` module's. `crosstab` is the one built-in function that runs SQL.

mod call;
mod crosstab;
mod environment;
mod run;

use super::procedure::{self, Statement};
use binder::{Environment, RoutineBody, Variables};
use catalog::{CatalogState, FunctionDef};
use datafusion::scalar::ScalarValue;
use ddl::routines;
use planner::Dependencies;
use proto::{Error, OwnChanges, Result, SqlState, TableId};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

pub(super) use call::{call, call_by_name, prepare as prepare_call};
pub(super) use crosstab::crosstab;
pub(super) use ddl::routines::{declared, executable, named, only_reads, plain_query};
pub(super) use run::run;

/// Functions and triggers that run statements, within each other.
const RUNNING_MAX: usize = 30;

/// Which writes of its own transaction a query sees.
#[derive(Default, Clone, Copy, PartialEq)]
pub(super) enum Reading {
    /// All that came before it.
    #[default]
    Latest,
    /// Those that came before the statement around it. The parts of a WITH read so, and functions that are not volatile.
    AsOf(Option<OwnChanges>),
}

/// What a session keeps about the routines that it runs.
#[derive(Default)]
pub(super) struct Running {
    /// The statements of bodies in SQL, with their plans, by the routines' oids.
    bodies: HashMap<u32, (Arc<FunctionDef>, Arc<[Statement]>)>,
    pub reading: Reading,
    /// How many of their statements were more than a query.
    pub writes_count: u64,
    /// Only procedures are running, and no transaction block, so they may end the transaction.
    pub may_commit: bool,
    /// FOR loops over the rows of a statement that writes. The transaction cannot end within one.
    pub writing_loops_count: usize,
    /// The variables of a routine and their values, from the start of its CREATE TABLE AS until the query takes them.
    pub passed: Option<(Arc<Variables>, Vec<ScalarValue>)>,
    /// How many are under way.
    depth: usize,
    /// One of them runs as its owner.
    is_definer: bool,
    /// A job or a refresh of another role is running.
    is_restricted: bool,
    /// The table of which the innermost statement is writing several rows.
    pub written: Option<TableId>,
    /// The same of the statements whose volatile functions are running.
    incomplete: Vec<TableId>,
    /// For each cursor that is being opened: the `depth` there, and the relations that its volatile functions have read.
    openings: Vec<(usize, BTreeSet<TableId>)>,
}

impl Running {
    /// The last statement may have been cancelled between two of its parts.
    pub fn begin(&mut self) {
        (self.depth, self.is_definer, self.is_restricted) = (0, false, false);
        (self.written, self.reading, self.may_commit) = (None, Reading::Latest, false);
        self.incomplete.clear();
        self.openings.clear();
        (self.writing_loops_count, self.passed) = (0, None);
    }

    /// # Errors
    /// `54001` for one routine too many within each other.
    pub fn descend(&mut self) -> Result<()> {
        if self.depth >= RUNNING_MAX {
            return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded"));
        }
        self.depth += 1;
        Ok(())
    }

    pub fn begin_opening(&mut self) {
        self.openings.push((self.depth, BTreeSet::new()));
    }

    /// A query starts.
    pub fn note_reads(&mut self, query: &Dependencies) {
        for (depth, relations) in &mut self.openings {
            relations.extend(&query.volatile_reads);
            if self.depth > *depth && self.reading == Reading::Latest {
                relations.extend(query.tables());
            }
        }
    }

    /// The relations that volatile functions have read since `begin_opening`.
    pub fn end_opening(&mut self) -> BTreeSet<TableId> {
        self.openings.pop().unwrap_or_default().1
    }

    pub fn ascend(&mut self) {
        self.depth = self.depth.saturating_sub(1);
    }

    /// In PostgreSQL a volatile function sees the rows that its caller has written so far. Here they are written afterwards.
    ///
    /// # Errors
    /// `0A000` for a query that would miss them.
    pub fn check_complete(&self, query: &Dependencies) -> Result<()> {
        if !self.incomplete.iter().any(|table| query.has_table(*table)) {
            return Ok(());
        }
        Err(Error::unsupported(
            "a call of a VOLATILE function that reads the table of which its caller writes several rows",
        )
        .hint("Declare it STABLE: it then sees the rows as they were before the statement."))
    }
}

/// As [`binder::Catalog::routine_body`].
pub(super) fn body(catalog: &CatalogState, oid: u32, environment: &Environment) -> Result<RoutineBody> {
    let def = routines::existing(catalog, oid)?;
    let body = match def.language.as_str() {
        _ if def.has_environment() => None,
        "sql" if def.column_domains.iter().any(Option::is_some) => None,
        "sql" => routines::query_of(&def)?.map(RoutineBody::Query),
        _ if def.is_polymorphic() || def.returns_record() => None,
        _ => procedure::program(&def, environment).map(RoutineBody::Program),
    };
    Ok(body.unwrap_or(RoutineBody::Statements))
}
