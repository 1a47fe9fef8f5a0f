//! Binding and preparing: all that the engine does with a statement before it has values and a snapshot.

use super::planning::state;
use super::{Engine, Prepared};
use crate::bindable::{Bindable, Written};
use crate::context::{Dependencies, QueryContext, Relation, Scope};
use crate::prepare::Planner;
use crate::prometheus::Scan;
use binder::Environment;
use definitions::Stage;
use functions::error::from_datafusion;
use proto::Result;
use proto::metrics::METRICS;
use semantics::plans::size::plan_bytes;
use std::sync::Arc;
use syntax::ast::Statement;
use tree::RelationName;
use tree::stack::with_large_stack;
use types::PgType;

impl Engine {
    /// Plans a `SELECT`, `VALUES` or `WITH`. `param_types` are the types the client declared.
    ///
    /// # Errors
    /// What PostgreSQL reports when it analyses a statement: unknown relations, columns, functions, wrong types.
    pub fn prepare(
        &self,
        statement: &Statement,
        param_types: &[Option<PgType>],
        context: &QueryContext,
    ) -> Result<Prepared> {
        let statement = Arc::new(with_large_stack(|| statement.clone()));
        let written = |parameters| Arc::new(Written { statement: Arc::clone(&statement), parameters });
        let prepared = self.prepare_bindable(written(param_types.to_vec()), context)?;
        // The client has been told the types of the parameters, so they stay.
        Ok(Prepared { query: written(prepared.params.iter().cloned().map(Some).collect()), ..prepared })
    }

    /// # Errors
    /// As [`Engine::prepare`].
    pub fn prepare_bindable(&self, query: Arc<dyn Bindable>, context: &QueryContext) -> Result<Prepared> {
        match self.prepare_of_write(&query, context)? {
            Some(prepared) => Ok(prepared),
            None => self.prepare_anew(query, Vec::new(), context),
        }
    }

    /// The query may read these `relations` beside those of the context.
    pub(super) fn prepare_anew(
        &self,
        query: Arc<dyn Bindable>,
        relations: Vec<(RelationName, Relation)>,
        context: &QueryContext,
    ) -> Result<Prepared> {
        let scope = Arc::new(Scope::new(context));
        relations.iter().cloned().for_each(|(name, relation)| scope.bring(name, relation));
        let state = state(&scope, &self.limited(scope.context.settings.quota.as_ref()).runtime);
        METRICS.bindings.add(1);
        self.bounded(context, || {
            let planned = Planner::new(&state, &scope)?.plan(&*query)?;
            Ok(Prepared {
                query,
                plan_bytes: plan_bytes(&planned.plan).map_err(from_datafusion)?,
                plan: Arc::new(planned.plan),
                params: planned.params.into(),
                columns: planned.columns.into(),
                dependencies: Arc::new(Dependencies::of(&scope)),
                fresh: Some(Arc::clone(&scope)),
                cache: Arc::default(),
                small_answers: Arc::default(),
                settings: Arc::new(context.settings.key(Stage::Binding)),
                now_us: planned.reads_clock.then_some(context.settings.now_us),
                reads_parameters: planned.reads_parameters,
                constants: None,
                relations,
                is_kept: false,
            })
        })
    }

    pub(super) fn prepare_scan(&self, scan: Scan, context: &QueryContext) -> Result<Arc<Prepared>> {
        let scans = &self.scans[usize::from(scan.is_of_measurement())];
        let key = scans.key(scan.clone(), &context.settings);
        if let Some(known) = scans.get(&key).filter(|known| known.is_current(context)) {
            return Ok(known);
        }
        let prepared = Arc::new(self.prepare_bindable(Arc::new(scan), context)?.shared());
        scans.put(key, Arc::clone(&prepared));
        Ok(prepared)
    }

    /// Calls the binder with the context's catalog.
    ///
    /// # Errors
    /// Those of `bind`.
    pub fn bind<T>(&self, context: &QueryContext, bind: impl FnOnce(&Environment) -> Result<T>) -> Result<T> {
        Ok(self.bind_noting(context, bind)?.0)
    }

    /// As [`Engine::bind`], for a result that is to be kept while its dependencies hold.
    ///
    /// # Errors
    /// Those of `bind`.
    pub fn bind_noting<T>(
        &self,
        context: &QueryContext,
        bind: impl FnOnce(&Environment) -> Result<T>,
    ) -> Result<(T, Dependencies)> {
        let scope = Arc::new(Scope::new(context));
        let state = state(&scope, &self.limited(scope.context.settings.quota.as_ref()).runtime);
        METRICS.bindings.add(1);
        let bound = self.bounded(context, || bind(&Planner::new(&state, &scope)?.environment()))?;
        Ok((bound, Dependencies::of(&scope)))
    }
}
