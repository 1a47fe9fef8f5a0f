//! One attempt to prepare or execute a client's statement, with the statement cache, monitoring and the positions of errors.

use super::measure::Measure;
use crate::audited::audit_statement;
use crate::kinds;
use crate::query::portal_locks;
use crate::renewal::Renewal;
use crate::session::Session;
use crate::state::{BlockState, Ending, TransactionState};
use crate::statements::cache::{CacheKey, Cacheable, SharedPlan, lacks_constants};
use crate::statements::plan::{Plan, Typed};
use crate::statements::{dispatch, prepared};
use catalog::Tag;
use datafusion::scalar::ScalarValue;
use futures::{StreamExt, TryStreamExt};
use proto::{Error, Result};
use service::{Outcome, OutputColumn, Prepared, Statement};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use syntax::Parsed;
use types::PgType;

impl Session {
    /// The session has caught up.
    pub async fn prepare_once(
        &mut self,
        statement: &Statement,
        parsed: &Arc<Parsed>,
        param_types: &[u32],
    ) -> Result<Prepared> {
        let started_here = self.txn.block.state == BlockState::Idle;
        self.enter();
        let declared = prepared::declared_types(&mut self.txn, param_types).await;
        // What may write has not written yet.
        let wrote = self.txn.wrote.load(Ordering::Relaxed);
        let prepared = match self.shared(statement, parsed, &declared).await {
            Some(shared) => Ok(shared),
            None => {
                let parsed = parsed_anew(statement, parsed)?;
                let prepared = Box::pin(dispatch::prepare(self, &parsed, &Arc::default(), &declared)).await;
                prepared.map_err(|error| parsed.locate_bound(error))
            }
        };
        self.txn.wrote.store(wrote, Ordering::Relaxed);
        if started_here && prepared.is_ok() {
            // Preparing reads the catalog and changes nothing: the transaction it needed ends with it.
            self.end_uncounted(Ending::Commit).await?;
        }
        Ok(prepared?.into_prepared(statement.clone(), self.server.clock.now_us()))
    }

    /// The session has caught up, and has entered the transaction.
    pub async fn execute_once(
        &mut self,
        prepared: &Prepared,
        parsed: Arc<Parsed>,
        params: Vec<ScalarValue>,
    ) -> Result<Outcome> {
        self.begin_statement(prepared, &parsed).await?;
        audit_statement(&self.txn, &parsed.statement, prepared.statement.shown());
        assert!(self.protocol.batch.is_empty(), "what was gathered runs before anything else");
        let mut plan = Plan::of(prepared);
        let (mut own, mut own_plan) = (parsed, None);
        if let Some(Plan::Shared { shape, unshared, .. }) = plan
            && !shape.still_holds(self).await
        {
            let (parsed, unshared) = own_plan.insert(Box::pin(self.unshared(prepared, &own, unshared.take())).await?);
            (own, plan) = (Arc::clone(parsed), Some(&*unshared));
        } else if let Some(Plan::Write(..)) = plan
            && lacks_constants(&prepared.statement)
        {
            // It was planned by itself, for its shape was not valid any more: then its values are its own, too.
            own = parsed_anew(&prepared.statement, &own)?;
        }
        if lacks_constants(&prepared.statement) && portal_locks::rows_max(self, prepared).is_some() {
            own = parsed_anew(&prepared.statement, &own)?;
        }
        let execution = self.client.start_command(&self.txn, &own.statement, prepared);
        let measure = Measure::start(&self.server);
        let texts = self.protocol.texts;
        let outcome = dispatch::execute(self, &own, binder::Variables::NONE, plan, prepared, params, texts).await;
        if let Some(Plan::Shared { unshared, .. }) = Plan::of(prepared) {
            unshared.keep(own_plan);
        }
        let outcome = outcome.map_err(|error| located(&prepared.statement, &own, placed(&self.txn, error)));
        let outcome = match outcome {
            Ok(Outcome::Rows { columns, stream, tag }) => {
                let statement = prepared.statement.clone();
                let stream = stream.map_err(move |error| located(&statement, &own, error)).boxed();
                Ok(Outcome::Rows { columns, stream, tag })
            }
            other => other,
        };
        measure.of(outcome).map(|outcome| self.autocommit.count(execution, outcome))
    }

    /// Finishes what earlier statements have left, and notes that this one runs.
    pub(super) async fn begin_statement(&mut self, prepared: &Prepared, parsed: &Parsed) -> Result<()> {
        if !kinds::leaves_failed_block(&parsed.statement) {
            self.txn.check_held_roles().await;
            self.txn.follow_default_collation();
            // The rows of a load that was no COPY are still unchecked.
            self.check_staged().await?;
        }
        if !kinds::leaves_failed_block(&parsed.statement) && !self.writes.fired.lock().is_empty() {
            // Of such a load, which the session had no part in.
            write::run_deferred_checks(self, false).await?;
        }
        self.protocol.direct_rows = None;
        self.txn.block.queried |= kinds::reads(&parsed.statement);
        if !self.txn.block.reads_committed() && kinds::fixes_snapshot(&parsed.statement) {
            // The snapshot is taken when the transaction is first asked for.
            self.txn.handle();
            self.txn.block.has_fixed_snapshot = true;
        }
        self.txn.note_activity(prepared.statement.shown());
        Ok(())
    }

    /// The plan that statements of this shape share, with the values of this one.
    async fn shared(
        &mut self,
        statement: &Statement,
        parsed: &Arc<Parsed>,
        declared: &[Option<PgType>],
    ) -> Option<Typed> {
        let body = statement.body.as_ref()?;
        // The key does not fit a statement that was rewritten after parsing.
        let cacheable = body.downcast_ref::<Cacheable>().filter(|cacheable| Arc::ptr_eq(&cacheable.parsed, parsed));
        let cache_key = body.downcast_ref::<CacheKey>().or(cacheable.map(|cacheable| &cacheable.cache_key))?;
        // Types for parameters that it does not have.
        if !cache_key.is_parameterised() && !declared.is_empty() {
            return None;
        }
        let shape = match cache_key.shape(declared) {
            Some(shape) => shape.clone(),
            None => Box::pin(cache_key.learn(self, &*parsed_anew(statement, parsed).ok()?, declared)).await?,
        };
        if !cache_key.is_valid(self, &shape).await {
            return None;
        }
        let columns = shape.columns.as_deref().map(<[OutputColumn]>::to_vec);
        if cache_key.is_parameterised() {
            let plan = match &shape.plan {
                SharedPlan::Query(plan) => Plan::Query(plan.clone()),
                SharedPlan::Write(plan) => Plan::Write(plan.clone(), Renewal::default()),
            };
            return Some(Typed { params: shape.plan.params(), columns, plan });
        }
        let values = cache_key.values(&shape, &self.txn.times().ok()?)?;
        let plan = Plan::Shared { shape, values, renewal: Renewal::default(), unshared: Renewal::default() };
        Some(Typed { params: Vec::new(), columns, plan })
    }

    /// Plans a statement whose shape no longer holds, because its constants may have other types now. `kept` is the result for
    /// its last run.
    async fn unshared(
        &mut self,
        prepared: &Prepared,
        parsed: &Arc<Parsed>,
        kept: Option<(Arc<Parsed>, Plan)>,
    ) -> Result<(Arc<Parsed>, Plan)> {
        if let Some((own, Plan::Write(plan, renewal))) = kept
            && write::is_current(self, &plan).await
        {
            return Ok((own, Plan::Write(plan, renewal)));
        }
        let own = parsed_anew(&prepared.statement, parsed)?;
        let typed =
            dispatch::prepare(self, &own, &Arc::default(), &[]).await.map_err(|error| own.locate_bound(error))?;
        let told = prepared.columns.as_deref().unwrap_or_default();
        if !OutputColumn::are_alike(told, typed.columns.as_deref().unwrap_or_default()) {
            return Err(Error::result_changed());
        }
        Ok((own, typed.plan))
    }
}

fn cache_key_of(statement: &Statement) -> Option<&CacheKey> {
    statement.body.as_ref()?.downcast_ref()
}

fn located(statement: &Statement, parsed: &Parsed, error: Error) -> Error {
    match cache_key_of(statement) {
        Some(cache_key) => cache_key.locate(&statement.text, error),
        None => parsed.locate(error),
    }
}

/// The statement itself, not the one its plan was made of.
fn parsed_anew(statement: &Statement, parsed: &Arc<Parsed>) -> Result<Arc<Parsed>> {
    match cache_key_of(statement) {
        None => Ok(parsed.clone()),
        Some(_) => {
            let parsed = syntax::parse(&statement.text)?.pop();
            parsed.map(Arc::new).ok_or_else(|| Error::internal("a statement that was read once is none any more"))
        }
    }
}

/// Nodes name a unique key and its values. They know neither its table nor who may see the values.
pub fn placed(txn: &TransactionState, error: Error) -> Error {
    let error = txn.block.hidden_keys.conceal(error);
    let Some(name) = error.violates().filter(|_| error.place.is_none()).map(str::to_owned) else { return error };
    let catalog = txn.cluster.catalog();
    let mut having = catalog
        .tables_with(Tag::PartName(&name))
        .filter(|table| table.database == txn.database && table.key(&name).is_some());
    match (having.next(), having.next()) {
        (Some(table), None) => error.of_table(&table.schema, &table.name, None),
        _ => error,
    }
}
