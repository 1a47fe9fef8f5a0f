//! The values of a body's expressions on a session. Each is bound when it is first reached, and kept for later runs.

use super::run::Run;
use super::sites::{Bound, Form, Used};
use crate::plpgsql::body::{Body, SlotType};
use crate::plpgsql::site::Meaning;
use crate::query;
use crate::routines::scope::{Epoch, Scope};
use crate::session::Session;
use binder::Variables;
use datafusion::logical_expr::ColumnarValue;
use datafusion::scalar::ScalarValue;
use functions::error::to_error;
use futures::StreamExt;
use lowering::routine::{Computation, Expression, held_as, null};
use proto::{Error, Result, SqlState};
use std::sync::Arc;
use tree::program::Step;
use types::PgType;
use write::{LocalRelations, QueryPlan};

impl Run<'_> {
    /// Changes the target of the step in place, if that needs no session. The step then takes no value.
    pub fn edit_directly(&mut self, step: &Step, site: usize) -> bool {
        let used = self.sites.used[site].as_ref().filter(|used| used.generation == self.sites.generation);
        let computation = used.and_then(|used| used.computation.as_ref());
        computation.is_some_and(|computation| computation.expression().edit_directly(step, &mut self.frame))
    }

    /// The value for a step, or `None` if the step's target was changed in place.
    ///
    /// # Errors
    /// As [`Run::value`].
    pub async fn value_for(
        &mut self,
        session: &mut Session,
        step: &Step,
        site: usize,
    ) -> Result<Option<ColumnarValue>> {
        let bound = self.bound(session, site).await?;
        if self.edit_directly(step, site) {
            return Ok(None);
        }
        if let Some(value) = self.sites.direct_value(site, &self.frame) {
            return Ok(Some(value));
        }
        if !matches!(bound.form, Form::Expression(_, false)) {
            return self.value(session, site).await.map(Some);
        }
        if self.sites.scope.is_none() {
            self.sites.scope = Some(Scope::of(session).await?);
        }
        let computation = self.sites.used[site].as_mut().and_then(|used| used.computation.as_mut());
        let (computation, scope) = computation.zip(self.sites.scope.as_ref()).expect("both were just made");
        computation.value_for(step, &mut self.frame, &scope.around)
    }

    /// The value as the session computes it, which may have effects.
    ///
    /// # Errors
    /// Of binding the expression and of computing it.
    pub async fn value(&mut self, session: &mut Session, site: usize) -> Result<ColumnarValue> {
        let bound = self.bound(session, site).await?;
        self.open_savepoints(&mut session.txn).await?;
        let value = match &bound.form {
            Form::Expression(expression, _) => Scope::of(session).await?.served(session, expression, &self.frame).await,
            Form::Query(plan, variables) => {
                let values = self.parameters(variables, self.body.sites[site].visible)?;
                only_value(session, plan, &values, &bound.ty.base).await.map(ColumnarValue::Scalar)
            }
        };
        self.sites.forget_session();
        value
    }

    pub async fn bound(&mut self, session: &mut Session, site: usize) -> Result<Arc<Bound>> {
        let generation = self.sites.generation;
        if let Some(used) = self.sites.used[site].as_ref().filter(|used| used.generation == generation) {
            return Ok(Arc::clone(&used.bound));
        }
        if self.sites.epoch.is_none() {
            self.sites.epoch = Some(Epoch::of(&mut session.txn).await);
        }
        let epoch = self.sites.epoch.clone().expect("it was just made");
        let known = self.body.bound[site].lock().clone().filter(|bound| {
            bound.epoch.is_like(&epoch)
                && (!bound.reads_clock || bound.epoch.now_us == epoch.now_us)
                && bound.types.iter().all(|(slot, ty)| self.types[*slot] == *ty)
        });
        let bound = match known {
            Some(bound) => bound,
            None => {
                // Binding may lock tables.
                self.open_savepoints(&mut session.txn).await?;
                Arc::new(Box::pin(bind(session, self.body, site, &self.types, epoch)).await?)
            }
        };
        *self.body.bound[site].lock() = Some(Arc::clone(&bound));
        let same = self.sites.used[site].take().filter(|used| Arc::ptr_eq(&used.bound, &bound));
        let computation = same.and_then(|used| used.computation).or_else(|| match &bound.form {
            Form::Expression(expression, _) => Some(Computation::new(Arc::clone(expression))),
            Form::Query(..) => None,
        });
        self.sites.used[site] = Some(Used { bound: Arc::clone(&bound), generation, computation });
        Ok(bound)
    }

    /// The values of the variables, as the parameters of a plan.
    ///
    /// # Errors
    /// None for values of their slots' types.
    pub fn parameters(&self, variables: &Variables, visible: Option<usize>) -> Result<Vec<ScalarValue>> {
        self.passed(variables, visible, |_| true)
    }

    /// As [`Run::parameters`], for the statement with this text. It gets NULL for a large value that it does not read.
    ///
    /// # Errors
    /// None for values of their slots' types.
    pub fn parameters_of(&self, text: &str, variables: &Variables, visible: Option<usize>) -> Result<Vec<ScalarValue>> {
        self.passed(variables, visible, |slot| !self.frame.is_bulky(slot) || self.body.may_name(text, visible, slot))
    }

    fn passed(
        &self,
        variables: &Variables,
        visible: Option<usize>,
        is_passed: impl Fn(usize) -> bool,
    ) -> Result<Vec<ScalarValue>> {
        let mut values = vec![ScalarValue::Boolean(None); variables.all.len()];
        for slot in self.body.visible(visible) {
            let ty = &variables.all[slot].ty;
            values[slot] = if is_passed(slot) { self.parameter(slot, ty)? } else { null(ty) };
        }
        Ok(values)
    }

    /// # Errors
    /// None if `ty` is the slot's type, with or without its modifiers.
    pub fn parameter(&self, slot: usize, ty: &PgType) -> Result<ScalarValue> {
        let value = self.frame.value(slot)?;
        if self.types[slot].base == *ty {
            return Ok(value);
        }
        ScalarValue::try_from_array(&held_as(&value.to_array().map_err(to_error)?, ty)?, 0).map_err(to_error)
    }
}

async fn bind(session: &mut Session, body: &Body, site: usize, types: &[SlotType], epoch: Arc<Epoch>) -> Result<Bound> {
    // It has a scope of its own, because the tables that `%TYPE` names need not be readable.
    let (site, scope) = (&body.sites[site], Scope::of(session).await?);
    let (meaning, domains) = session.server.engine.bind(&scope.context, |environment| {
        let (mut meaning, domains) = site.bind(body, types, environment)?;
        if let Meaning::Expression(expr, _) = &mut meaning {
            binder::inline_expression(expr, environment)?;
        }
        Ok((meaning, domains))
    })?;
    let mut slots = site.shaping_slots().collect::<Vec<_>>();
    let (form, ty, reads_clock) = match meaning {
        Meaning::Expression(expr, reads_clock) => {
            let expression = Arc::new(Expression::new(&expr, &scope.around)?);
            slots.extend(expression.reads());
            // `pg_typeof` does not read its variable.
            slots.extend(body.visible(site.visible).filter(|slot| !types[*slot].domains.is_empty()));
            let calls_session = expression.calls_session();
            (Form::Expression(expression, calls_session), expr.ty, reads_clock)
        }
        Meaning::Query(query, variables) => {
            slots.extend(body.visible(site.visible));
            let (ty, reads_clock) = (query.query.columns[0].ty.clone(), query.reads_clock);
            let plan = query::prepare_bindable(session, Arc::new(*query), &LocalRelations::default()).await?;
            (Form::Query(Box::new(plan), variables), ty, reads_clock)
        }
    };
    Ok(Bound {
        epoch,
        reads_clock,
        types: slots.into_iter().map(|slot| (slot, types[slot].clone())).collect(),
        ty: SlotType { base: ty, domains },
        form,
    })
}

async fn only_value(
    session: &mut Session,
    plan: &QueryPlan,
    params: &[ScalarValue],
    ty: &PgType,
) -> Result<ScalarValue> {
    session.nesting.refresh_within_routine(&mut session.txn, true).await?;
    let ((_, mut stream), mut value) = (Box::pin(query::rows(session, plan, params)).await?, None);
    while let Some(batch) = stream.next().await {
        let values = held_as(batch?.column(0), ty)?;
        if values.len() + usize::from(value.is_some()) > 1 {
            return Err(Error::new(SqlState::CARDINALITY_VIOLATION, "query returned more than one row"));
        }
        if !values.is_empty() {
            value = Some(ScalarValue::try_from_array(&values, 0).map_err(to_error)?);
        }
    }
    Ok(value.unwrap_or_else(|| null(ty)))
}
