//! Calls of functions that users have made. The function's query takes the place of each call, so that whoever plans the
//! statement needs to know nothing of them, and sends to the nodes what it can.
//!
//! `calls` their places in a statement · `arguments` what they are given · `bound` the query of a function, `inlining` of one in PL/pgSQL, `hygiene` keeps its meaning · `fields` of rows
//! among what it gives · `run` functions and procedures that are no query: those run first, `constant_calls` also within
//! statements about rows · `environment` their role and settings.

mod arguments;
mod bound;
mod calls;
mod constant_calls;
mod environment;
mod fields;
mod hygiene;
mod inlining;
mod run;

pub use bound::bound;
pub use run::{Parameters, call};

use crate::sql::session::Session;
use crate::sql::session::ddl::object_name;
use crate::sql::session::dispatch::{self, Plan};
use crate::sql::session::parse::{Command, Parsed};
use crate::sql::session::write::Write;
use calls::Calls;
use catalog::{CatalogState, FunctionDef, Privilege, Right, Securable};
use datafusion::scalar::ScalarValue;
use fields::spell_fields;
use proto::{Error, Result, SqlState, TableId};
use service::{OutputColumn, Prepared};
use sqlparser::ast::{Query, Statement};
use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::walk::visit_relations;

/// Functions and triggers that run statements, within each other.
const RUNNING_MAX: usize = 30;

/// Functions whose queries a session keeps. With more it begins anew.
const KEPT_MAX: usize = 1000;

/// The queries of functions that the session has called, by the functions' oids.
#[derive(Default)]
pub(super) struct Queries {
    known: HashMap<u32, (Arc<FunctionDef>, Result<Arc<Query>>)>,
    /// Those that are being looked for: whoever calls one is a part of it.
    wanted: BTreeSet<u32>,
    /// Those under way that are no query.
    depth: usize,
    /// One of them runs as its owner.
    is_definer: bool,
    /// A job or a refresh of another role is running.
    is_restricted: bool,
    /// Tables for which a trigger runs behind rows of its statement that are not stored yet. In PostgreSQL it would see them.
    pub unstored: Vec<TableId>,
}

impl Queries {
    /// The last statement may have been cancelled between two of its parts.
    pub fn begin(&mut self) {
        self.wanted.clear();
        self.unstored.clear();
        (self.depth, self.is_definer, self.is_restricted) = (0, false, false);
    }
}

impl Session {
    /// # Errors
    /// `42501` without the right to use its schema and to execute it.
    pub(super) fn check_callable(&self, catalog: &CatalogState, def: &FunctionDef) -> Result<()> {
        let (role, function) = (self.current_user(), Securable::Function(def.oid));
        if !catalog.may_in_schema(role, &def.database, &def.schema, Right::Usage) {
            return Err(Error::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                format!("permission denied for schema {}", def.schema),
            ));
        }
        if catalog.may_on(role, function, Privilege::Execute, None) { Ok(()) } else { Err(catalog.denied(function)) }
    }

    /// Of a statement within a function.
    ///
    /// # Errors
    /// `0A000` when it names a table that lacks rows which it should see.
    pub(super) async fn check_stored(&mut self, parsed: &Parsed) -> Result<()> {
        let (Command::Sql(statement), false) = (&parsed.command, self.functions.unstored.is_empty()) else {
            return Ok(());
        };
        let catalog = self.catalog().await;
        let named = visit_relations(statement, |name| match self.find(&catalog, &object_name(name)) {
            Some(table) if self.functions.unstored.contains(&table.id()) => ControlFlow::Break(table.name().to_owned()),
            _ => ControlFlow::Continue(()),
        });
        named.break_value().map_or(Ok(()), |table| {
            Err(Error::unsupported(format!(
                "this statement over several rows of \"{table}\", whose trigger reads them,"
            ))
            .hint("Declare its function STABLE if the rows may be seen as they were before the statement."))
        })
    }

    /// The queries of all functions that may be called, where they are not known yet.
    async fn bind_functions(&mut self, catalog: &CatalogState, text: &str) -> Result<()> {
        let all = catalog.functions(&self.database).cloned().collect::<Vec<_>>();
        let (mut called, mut texts): (Vec<Arc<FunctionDef>>, _) = (Vec::new(), vec![text.to_lowercase()]);
        while let Some(text) = texts.pop() {
            for def in &all {
                let is_new = !called.iter().any(|other| other.oid == def.oid);
                if is_new && text.contains(&def.name.to_lowercase()) {
                    texts.push(def.body.to_lowercase());
                    called.push(Arc::clone(def));
                }
            }
        }
        if self.functions.known.len() > KEPT_MAX {
            self.functions.known.clear();
        }
        for def in called {
            // What was missing may be there by now.
            if !def.is_query() && !inlining::is_candidate(&def) {
                continue;
            }
            let known = self.functions.known.get(&def.oid);
            let is_known = known.is_some_and(|(known, query)| Arc::ptr_eq(known, &def) && query.is_ok());
            if is_known || !self.functions.wanted.insert(def.oid) {
                continue;
            }
            let query = match def.is_query() {
                true => Box::pin(bound(self, &def)).await.map(Arc::new),
                false => Box::pin(inlining::query(self, catalog, &def)).await.map(Arc::new),
            };
            self.functions.wanted.remove(&def.oid);
            self.functions.known.insert(def.oid, (Arc::clone(&def), query.map_err(Error::without_location)));
        }
        Ok(())
    }

    /// A prepared statement that calls functions is planned for what they are now. Adds the values of those that ran to its
    /// parameters. `None`: it calls none.
    ///
    /// # Errors
    /// Of functions that ran; `0A000` when its columns would be others.
    pub(super) async fn with_functions_of_now(
        &mut self,
        parsed: &Parsed,
        prepared: &Prepared,
        values: &mut Vec<ScalarValue>,
    ) -> Result<Option<(Arc<Parsed>, Plan)>> {
        let mut params = prepared.params.iter().cloned().zip(values.iter().cloned()).collect::<Parameters>();
        let Some(expanded) = self.with_values_of_functions(parsed, &mut params).await? else { return Ok(None) };
        let declared = params.iter().map(|(ty, _)| Some(ty.clone())).collect::<Vec<_>>();
        *values = params.into_iter().map(|(_, value)| value).collect();
        let typed = Box::pin(dispatch::prepare(self, &expanded, &declared)).await;
        let typed = typed.map_err(|error| expanded.locate_bound(error))?;
        let shape = |column: &OutputColumn| (column.name.clone(), column.ty.clone());
        let now = typed.columns.as_ref().map(|columns| columns.iter().map(shape).collect::<Vec<_>>());
        let then = prepared.columns.as_ref().map(|columns| columns.iter().map(shape).collect::<Vec<_>>());
        match now == then {
            true => Ok(Some((expanded, typed.plan))),
            false => Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "cached plan must not change result type")),
        }
    }

    /// The statement without calls, for a look at its types; `None` when there are none. Nothing runs.
    ///
    /// # Errors
    /// Of a call that does not fit its function; `0A000` where the statement would keep what the function is now.
    pub(super) async fn with_routines(&mut self, parsed: &Parsed) -> Result<Option<Arc<Parsed>>> {
        // What PREPARE has in it is looked at when it runs.
        let statement = match &parsed.command {
            Command::Sql(statement) if !matches!(statement, Statement::Prepare { .. }) => statement,
            _ => return Ok(None),
        };
        let Some(catalog) = self.functions_in(|| parsed.text.clone()).await? else { return Ok(None) };
        let mut statement = statement.clone();
        spell_fields(self, &catalog, &mut statement);
        Ok(self.replaced(&catalog, &statement, true)?.map(|statement| with_statement(parsed, statement)))
    }

    /// The same, to be executed.
    ///
    /// # Errors
    /// Also of functions that ran.
    pub(super) async fn with_values_of_functions(
        &mut self,
        parsed: &Parsed,
        params: &mut Parameters,
    ) -> Result<Option<Arc<Parsed>>> {
        let statement = match &parsed.command {
            Command::Sql(statement) if !matches!(statement, Statement::Prepare { .. }) => statement,
            _ => return Ok(None),
        };
        let Some(catalog) = self.functions_in(|| parsed.text.clone()).await? else { return Ok(None) };
        let (mut statement, given) = (statement.clone(), params.len());
        spell_fields(self, &catalog, &mut statement);
        let before = statement.clone();
        Box::pin(self.run_functions(&catalog, &mut statement, params)).await?;
        let replaced = self.replaced(&catalog, &statement, false)?;
        let found = replaced.or_else(|| (params.len() > given || statement != before).then_some(statement));
        Ok(found.map(|statement| with_statement(parsed, statement)))
    }

    /// A statement that runs without parameters; `None` when it calls nothing.
    ///
    /// # Errors
    /// As `with_routines`.
    pub(super) async fn without_calls(&mut self, statement: &Statement) -> Result<Option<Statement>> {
        match self.functions_in(|| statement.to_string()).await? {
            Some(catalog) => self.replaced(&catalog, statement, false),
            None => Ok(None),
        }
    }

    /// The catalog, when the text may call a function of it.
    async fn functions_in(&mut self, text: impl FnOnce() -> String) -> Result<Option<Arc<CatalogState>>> {
        let catalog = match &self.transaction {
            Some(transaction) => transaction.lock().await.catalog().clone(),
            None => self.server.cluster.catalog(),
        };
        // Nearly always there is none, or none of them is in the text.
        if catalog.functions(&self.database).next().is_none() {
            return Ok(None);
        }
        let text = text().to_lowercase();
        if !catalog.functions(&self.database).any(|own| text.contains(&own.name.to_lowercase())) {
            return Ok(None);
        }
        self.bind_functions(&catalog, &text).await?;
        Ok(Some(catalog))
    }

    fn replaced(&self, catalog: &CatalogState, statement: &Statement, describes: bool) -> Result<Option<Statement>> {
        let mut statement = statement.clone();
        let written = Write::of(&statement).ok().flatten().and_then(|write| write.table_of_several_rows());
        let calls = Calls::new(self, catalog, describes, written.as_deref());
        if !calls.replace_in(&mut statement)? {
            return Ok(None);
        }
        let lasts = match &statement {
            Statement::CreateTable(create) => create.query.is_none(),
            other => !is_about_rows(other),
        };
        match lasts {
            true => Err(Error::unsupported("a function of one's own in a definition")),
            false => Ok(Some(statement)),
        }
    }
}

/// Whether it reads or writes rows, and keeps none of its expressions as a definition does.
fn is_about_rows(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Query(_)
            | Statement::Insert(_)
            | Statement::Update(_)
            | Statement::Delete(_)
            | Statement::Merge(_)
            | Statement::Declare { .. }
            | Statement::Explain { .. }
    )
}

fn with_statement(parsed: &Parsed, statement: Statement) -> Arc<Parsed> {
    Arc::new(Parsed { command: Command::Sql(statement), ..parsed.clone() })
}
