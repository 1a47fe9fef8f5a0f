//! The session's answers to what DDL asks of it.

use super::block::State;
use super::dispatch::rows_of_any;
use super::procedure::InRoutine;
use super::{Session, SharedTransaction, query, temporary};
use catalog::CatalogChange;
use cluster::txn::locks::{Mode, Object, Wanted};
use ddl::{Caller, Commits, Context, Server, Upkeep};
use definitions::{Constraint, TableDef};
use futures::future::BoxFuture;
use planner::{Bindable, ExplainOptions, QueryContext};
use proto::failpoint::has_bug;
use proto::{ColumnId, Error, Result, SqlState, TableId};
use service::{Notice, OutputColumn, RowStream};
use std::sync::Arc;
use syntax::ast::{OnCommit, Statement};
use types::PgType;

impl Session {
    pub(crate) fn caller(&self) -> Caller<'_> {
        Caller {
            login_user: &self.login_user,
            database: &self.database,
            variables: &self.variables,
            temporary_schema: self.temporary.schema(),
            now_us: self.block.now_us,
            is_in_block: self.block.state == State::Open,
        }
    }
}

// Where `Session` has a method of the same name, `Session::name` calls that one.
impl Context for Session {
    fn caller(&self) -> Caller<'_> {
        Session::caller(self)
    }

    fn server(&self) -> Server<'_> {
        Server { cluster: &self.cluster, engine: &self.server.engine, rng: &*self.server.rng }
    }

    fn sessions_count<'a>(&'a mut self, database: &'a str) -> BoxFuture<'a, Result<usize>> {
        Box::pin(async move {
            let counted = self.server.gateway.sessions_count(&self.cluster, database).await?;
            let Some(server) = counted.silent.first() else { return Ok(counted.value) };
            let text = format!("database \"{database}\" may be in use on server {server}, which does not answer");
            Err(Error::new(SqlState::new("55006"), text).hint("Try again in a few seconds."))
        })
    }

    fn notice(&mut self, notice: Notice) {
        Session::notice(self, notice);
    }

    fn catalog(&mut self) -> BoxFuture<'_, Arc<catalog::CatalogState>> {
        Box::pin(Session::catalog(self))
    }

    fn transaction(&mut self) -> SharedTransaction {
        Session::transaction(self)
    }

    fn check_writable(&self, what: &str) -> Result<()> {
        Session::check_writable(self, what)
    }

    fn lock_tables<'a>(&'a mut self, tables: &'a [&'a TableDef], mode: Mode) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            for table in tables {
                self.lock_table(table, mode, true).await?;
            }
            self.refresh().await
        })
    }

    fn lock<'a>(&'a mut self, locks: &'a [(TableId, Mode)]) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (term, owner, limit) = (self.transaction_term().await, self.lock_owner(), self.lock_timeout());
            let table = Arc::clone(self.cluster.locks());
            for &(key, mode) in locks {
                let mode = self.block.ddl_mode_max.map_or(mode, |max| mode.min(max));
                table.acquire(Wanted { owner, object: Object::Table(key), mode, term }, limit).await?;
            }
            Ok(())
        })
    }

    fn look_anew(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if self.may_look_anew() {
                self.transaction().lock().await.refresh()?;
            }
            Ok(())
        })
    }

    fn exclude_writers<'a>(&'a mut self, table: &'a TableDef, mode: Mode) -> BoxFuture<'a, Result<()>> {
        Box::pin(Session::exclude_writers(self, table, mode))
    }

    fn temporary_schema(&mut self) -> BoxFuture<'_, Result<String>> {
        Box::pin(temporary::schema(self))
    }

    fn on_commit(&mut self, table: TableId, action: OnCommit) {
        self.block.effects.on_commit.push((table, action));
        if has_bug("on-commit-outlives-rollback") {
            self.temporary.emptied.push(table);
        }
    }

    fn query_context(&mut self) -> BoxFuture<'_, Result<QueryContext>> {
        Box::pin(async move {
            let catalog = self.catalog().await;
            Ok(query::context(self, &catalog, &Vec::new()).await?.0)
        })
    }

    fn check_query(&mut self, query: Arc<dyn Bindable>, physical: bool) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let plan = query::prepare_bindable(self, query, &Vec::new()).await?;
            if physical {
                query::explain(self, &plan, &[], &Vec::new(), &ExplainOptions::new(false, false)).await?;
            }
            Ok(())
        })
    }

    fn rows(&mut self, query: Arc<dyn Bindable>) -> BoxFuture<'_, Result<RowStream>> {
        Box::pin(async move {
            let plan = query::prepare_bindable(self, query, &Vec::new()).await?;
            Ok(query::rows(self, &plan, &[]).await?.1)
        })
    }

    fn select<'a>(
        &'a mut self,
        query: &'a Statement,
        with_data: bool,
    ) -> BoxFuture<'a, Result<(Arc<[OutputColumn]>, Option<RowStream>)>> {
        Box::pin(async move {
            let passed = self.functions.passed.take();
            let writes = binder::writes_in_with(query);
            if let (Some((variables, values)), Statement::Select(query), false) = (passed, query, writes) {
                let query = Arc::new(InRoutine { query: (**query).clone(), variables });
                let plan = query::prepare_bindable(self, query, &Vec::new()).await?;
                // Row values are stored as the texts that only a query for a client makes of them.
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
        Box::pin(self.store_rows(table, rows))
    }

    fn validate<'a>(&'a mut self, table: &'a TableDef, constraint: Constraint<'a>) -> BoxFuture<'a, Result<()>> {
        Box::pin(write::validate(self, table, constraint))
    }

    fn fill_column<'a>(&'a mut self, table: &'a TableDef, column: ColumnId) -> BoxFuture<'a, Result<()>> {
        Box::pin(write::fill_column(self, table, column))
    }

    fn fire_truncate<'a>(&'a mut self, tables: &'a [TableId], after: bool) -> BoxFuture<'a, Result<()>> {
        Box::pin(write::fire_truncate(self, tables, after))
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
                Some(owner) => self.enter_owner(owner).await?,
                None => None,
            };
            let filled = Session::refill_table(self, table, query, changes).await;
            self.leave_owner(invoker);
            filled
        })
    }

    fn commits(&mut self) -> BoxFuture<'_, Commits> {
        Box::pin(Session::commits(self))
    }

    fn keep_up(&mut self, work: Upkeep, commits: Commits) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            match work {
                Upkeep::RebuildKeys => crate::upgrade::rebuild_former_keys(self).await,
                Upkeep::Job(job) => self.run_job(&job, commits).await,
                Upkeep::Refresh(refresh) => self.refresh_aggregate(refresh, commits).await,
                Upkeep::DropChunks(table, chunks) => self.drop_chunks(table, &chunks, commits).await,
                Upkeep::CheckConfig { owner, check, config } => {
                    self.check_config(&owner, &check, config.as_deref()).await
                }
            }
        })
    }
}
