//! The session's answers to what DDL asks of it.

use super::table_rewrite::{self, store_rows};
use crate::commands::session_functions::send_signal;
use crate::query;
use crate::routines::statement::rows_of_any;
use crate::session::Session;
use crate::state::{SharedTransaction, temporary, variables_after_login};
use crate::statements::restore_chunks;
use crate::statements::undo;
use crate::statements::upgrade::complete_upgrade;
use binder::{BoundQuery, Environment, Variables};
use catalog::CatalogChange;
use cluster::locks::{Mode, Object, Wanted};
use continuous::Commits;
use ddl::{Caller, Context, NewHypertable, Server, Upkeep};
use definitions::{Constraint, TableDef};
use futures::future::BoxFuture;
use planner::{Bindable, ExplainOptions, QueryContext};
use proto::failpoint::Bug;
use proto::{ColumnId, Error, Result, SqlState, TableId};
use registry::Signal;
use service::{Notice, OutputColumn, RowStream};
use std::sync::Arc;
use syntax::ast::{OnCommitAction, SelectStmt, Statement};
use types::PgType;

/// The query of CREATE TABLE AS.
struct ToStore {
    query: SelectStmt,
    variables: Arc<Variables>,
}

impl Bindable for ToStore {
    fn bind(&self, environment: &Environment) -> Result<BoundQuery> {
        binder::bind_to_store(&self.query, &Environment { variables: &self.variables, ..*environment })
    }
}

impl Context for Session {
    fn caller(&self) -> Caller<'_> {
        self.txn.caller()
    }

    fn server(&self) -> Server<'_> {
        Server { cluster: &self.txn.cluster, engine: &self.server.engine, rng: &*self.server.rng }
    }

    fn host(&mut self) -> &mut dyn continuous::Host {
        self
    }

    fn end_sessions<'a>(&'a mut self, database: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            for other in self.server.registry.activity(&self.txn.cluster).await?.value {
                if other.database == database {
                    send_signal(&self.server, &mut self.txn, &mut self.client, other.pid, Signal::Terminate).await?;
                }
            }
            Ok(())
        })
    }

    fn sessions_count<'a>(&'a mut self, database: &'a str) -> BoxFuture<'a, Result<usize>> {
        Box::pin(async move {
            let counted = self.server.registry.sessions_count(&self.txn.cluster, database).await?;
            let Some(server) = counted.silent.first() else { return Ok(counted.value) };
            let text = format!("database \"{database}\" may be in use on server {server}, which does not answer");
            Err(Error::new(SqlState::OBJECT_IN_USE, text).hint("Try again in a few seconds."))
        })
    }

    fn notice(&mut self, notice: Notice) {
        self.client.notice(&self.txn, notice);
    }

    fn catalog(&mut self) -> BoxFuture<'_, Arc<catalog::CatalogState>> {
        Box::pin(self.txn.catalog())
    }

    fn transaction(&mut self) -> SharedTransaction {
        self.txn.handle()
    }

    fn check_writable(&self, what: &str) -> Result<()> {
        self.txn.check_writable(what)
    }

    fn lock_tables<'a>(&'a mut self, tables: &'a [&'a TableDef], mode: Mode) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            for table in tables {
                self.txn.lock_table(table, mode, true).await?;
            }
            self.txn.refresh().await
        })
    }

    fn lock<'a>(&'a mut self, locks: &'a [(TableId, Mode)]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (term, owner, limit) = (self.txn.term().await, self.txn.lock_owner(), self.txn.lock_timeout());
            let table = Arc::clone(self.txn.cluster.locks());
            for &(key, mode) in locks {
                let mode = self.txn.block.ddl_mode_max.map_or(mode, |max| mode.min(max));
                table.acquire(Wanted { owner, object: Object::Table(key), mode, term }, limit).await?;
            }
            Ok(())
        })
    }

    fn look_anew(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if self.txn.block.may_look_anew() {
                self.txn.handle().lock().await.refresh()?;
            }
            Ok(())
        })
    }

    fn exclude_writers<'a>(&'a mut self, table: &'a TableDef, mode: Mode) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.txn.exclude_writers(table, mode))
    }

    fn temporary_schema(&mut self) -> BoxFuture<'_, Result<String>> {
        Box::pin(async move {
            self.nesting.check_unrestricted("create temporary objects")?;
            temporary::schema(&mut self.txn).await
        })
    }

    fn on_commit(&mut self, table: TableId, action: OnCommitAction) {
        self.txn.block.effects.on_commit.push((table, action));
        if Bug::OnCommitOutlivesRollback.is_on() {
            self.txn.temporary.emptied.push(table);
        }
    }

    fn query_context(&mut self) -> BoxFuture<'_, Result<QueryContext>> {
        Box::pin(async move { Ok(query::context(self, &Vec::new()).await?.0) })
    }

    fn check_query(&mut self, query: Arc<dyn Bindable>, physical: bool) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if !physical {
                // A restore has no search path, and may create a view before the tables that its functions read.
                let checks_bodies = self.caller().variables.is_on("check_function_bodies");
                return query::check_definition(self, query, checks_bodies).await;
            }
            let plan = query::prepare_bindable(self, query, &Vec::new()).await?;
            query::explain(self, &plan, &[], &Vec::new(), &ExplainOptions::new(false, false)).await.map(drop)
        })
    }

    fn bind_as_after_login<'a>(
        &'a mut self,
        select: &'a SelectStmt,
        parameters: &'a [Option<PgType>],
    ) -> BoxFuture<'a, Result<BoundQuery>> {
        Box::pin(async move {
            let catalog = self.txn.catalog().await;
            let fresh = variables_after_login(&self.txn, &catalog)?;
            let own = std::mem::replace(&mut self.txn.variables, fresh);
            let made = query::context(self, &Vec::new()).await;
            let fresh = std::mem::replace(&mut self.txn.variables, own);
            let (context, relations) = made?;
            let bound = self.server.engine.bind(&context, |environment| {
                binder::bind_query(select, parameters, &environment.seeing(binder::Visibility::All))
            })?;
            relations.check_accessible(fresh.current_user())?;
            Ok(bound)
        })
    }

    fn define<'a>(&'a mut self, statement: &'a syntax::ast::DdlStmt) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            ddl::locks::Locks::of(statement).take(self).await?;
            ddl::run(self, statement).await.map(drop)
        })
    }

    fn run_own_script<'a>(&'a mut self, script: &'a [Statement]) -> BoxFuture<'a, Result<()>> {
        Box::pin(super::own_script::run(self, script))
    }

    fn rows(&mut self, query: Arc<dyn Bindable>) -> BoxFuture<'_, Result<RowStream>> {
        Box::pin(query::rows_of_bindable(self, query, &[]))
    }

    fn rows_as<'a>(&'a mut self, query: Arc<dyn Bindable>, owner: &'a str) -> BoxFuture<'a, Result<RowStream>> {
        Box::pin(async move {
            let invoker = self.nesting.enter_owner(&mut self.txn, owner).await?;
            let is_foreign = invoker.is_some();
            let rows = async {
                // Another role's path or temporary tables must not choose what the owner's functions call.
                if is_foreign {
                    self.txn.variables.set("search_path", "\"$user\", public, pg_temp")?;
                }
                // A plan has made all its calls of the session when its stream is returned.
                query::rows_of_bindable(self, query, &[]).await
            };
            let rows = rows.await;
            self.nesting.leave_owner(&mut self.txn, invoker);
            rows
        })
    }

    fn select<'a>(
        &'a mut self,
        query: &'a Statement,
        with_data: bool,
    ) -> BoxFuture<'a, Result<(Arc<[OutputColumn]>, Option<RowStream>)>> {
        Box::pin(async move {
            let (mut passed, writes) = (self.nesting.passed.take(), binder::writes_in_with(query));
            // A query for a client gives the names of objects and the texts of rows. A table stores oids, and rows of named types.
            let is_text = |ty: &PgType| ty.is_object() || matches!(ty, PgType::Record);
            if passed.is_none()
                && !writes
                && let Ok(plan) = query::prepare(self, query, &[]).await
                && plan.columns().iter().any(|column| is_text(column.ty.innermost().0))
            {
                passed = Some(Default::default());
            }
            if let (Some((variables, values)), Statement::Select(query), false) = (passed, query, writes) {
                let query = Arc::new(ToStore { query: (**query).clone(), variables });
                let plan = query::prepare_bindable(self, query, &Vec::new()).await?;
                // Rows without a named type are stored as the texts that only a query for a client makes of them.
                if !plan.columns().iter().any(|column| column.ty.has_fields()) {
                    let rows = if with_data { Some(query::rows(self, &plan, &values).await?.1) } else { None };
                    let pairs = plan.columns().into_iter().zip(plan.prepared.columns());
                    return Ok((
                        pairs.map(|(column, bound)| OutputColumn { ty: bound.declared.external(), ..column }).collect(),
                        rows,
                    ));
                }
            }
            let (mut columns, rows): (Arc<[OutputColumn]>, _) = match with_data {
                true => rows_of_any(self, query).await.map(|(columns, rows)| (columns, Some(rows)))?,
                false => (query::prepare(self, query, &[]).await?.columns().into(), None),
            };
            // A computed `numeric` has no limits, even if its rows come as decimals.
            let has_decimals = columns.iter().any(|column| matches!(column.ty.innermost().0, PgType::Numeric(Some(_))));
            if has_decimals && !writes {
                let plan = query::prepare(self, query, &[]).await?;
                let pairs = columns.iter().zip(plan.prepared.columns());
                columns = pairs
                    .map(|(column, bound)| OutputColumn { ty: bound.declared.clone(), ..column.clone() })
                    .collect();
            }
            Ok((columns, rows))
        })
    }

    fn insert<'a>(&'a mut self, table: &'a TableDef, rows: RowStream) -> BoxFuture<'a, Result<u64>> {
        Box::pin(store_rows(&mut self.txn, table, rows))
    }

    fn validate<'a>(&'a mut self, table: &'a TableDef, constraint: Constraint<'a>) -> BoxFuture<'a, Result<()>> {
        Box::pin(write::validate(self, table, constraint))
    }

    fn fill_column<'a>(&'a mut self, table: &'a TableDef, column: ColumnId) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            self.txn.handle().lock().await.set_filling(Some(table.id));
            let filled = write::fill_column(self, table, column).await;
            self.txn.handle().lock().await.set_filling(None);
            filled
        })
    }

    fn fire_truncate<'a>(&'a mut self, tables: &'a [TableId], after: bool) -> BoxFuture<'a, Result<()>> {
        Box::pin(write::fire_truncate(self, tables, after))
    }

    fn has_deferred_triggers(&mut self, table: TableId) -> BoxFuture<'_, bool> {
        Box::pin(write::has_deferred_triggers(self, table))
    }

    fn refill_table<'a>(
        &'a mut self,
        table: &'a TableDef,
        query: Arc<dyn Bindable>,
        changes: Vec<CatalogChange>,
        owner: Option<&'a str>,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let invoker = match owner {
                Some(owner) => self.nesting.enter_owner(&mut self.txn, owner).await?,
                None => None,
            };
            let filled = table_rewrite::refill(self, table, query, changes).await;
            self.nesting.leave_owner(&mut self.txn, invoker);
            filled
        })
    }

    fn make_hypertable<'a>(&'a mut self, table: &'a TableDef, wanted: &'a NewHypertable) -> BoxFuture<'a, Result<()>> {
        Box::pin(management::make_hypertable(self, table, wanted))
    }

    fn commits(&mut self) -> BoxFuture<'_, Commits> {
        Box::pin(self.nesting.commits(&mut self.txn))
    }

    fn keep_up(&mut self, work: Upkeep, commits: Commits) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            match work {
                Upkeep::CompleteUpgrade => complete_upgrade(&self.server, &self.txn, &mut self.client).await,
                Upkeep::Job(job) => self.run_job(&job, commits).await,
                Upkeep::Refresh(refresh) => self.refresh_aggregate(refresh, commits).await,
                Upkeep::ImportBuckets(import) => Box::pin(continuous::import_buckets(self, import)).await,
                Upkeep::DropChunks(table, chunks) => self.drop_chunks(table, &chunks, commits, false).await,
                Upkeep::UndoDrops(undo) => Box::pin(restore_chunks::undo_drops(self, undo)).await,
                Upkeep::Revert(table, position) => Box::pin(undo::revert(self, table, position)).await,
                Upkeep::CheckConfig { owner, check, config } => {
                    self.check_config(&owner, &check, config.as_deref()).await
                }
            }
        })
    }
}
