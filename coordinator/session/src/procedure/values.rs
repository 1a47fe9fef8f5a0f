//! The values of a body's expressions on a session. Each is bound when it is first reached, and kept for later runs.

use super::run::Run;
use crate::query::{self, QueryPlan};
use crate::relations::{LocalRelations, StatementRelations};
use crate::{Session, host};
use arrow::array::ArrayRef;
use binder::{DeclaredType, Variables};
use catalog::CatalogState;
use datafusion::logical_expr::ColumnarValue;
use datafusion::scalar::ScalarValue;
use definitions::{SettingsKey, Stage};
use functions::error::to_error;
use futures::StreamExt;
use lowering::Surroundings;
use lowering::routine::{Computation, Expression, Frame, held_as, null};
use planner::QueryContext;
use plpgsql::body::Body;
use plpgsql::site::Meaning;
use proto::{Error, Result, Shortcut, SqlState};
use std::sync::{Arc, Weak};
use tree::{Expr, ExprKind};
use types::PgType;

/// What the meaning of an expression or a statement depends on, apart from the types of variables.
pub(super) struct Epoch {
    catalog: Weak<CatalogState>,
    settings: SettingsKey,
    now_us: i64,
}

impl Epoch {
    pub async fn of(session: &mut Session) -> Arc<Epoch> {
        Arc::new(Epoch {
            catalog: Arc::downgrade(&session.catalog().await),
            settings: session.settings().key(Stage::Binding),
            now_us: session.block.now_us,
        })
    }

    /// Whether what was bound in one may be used in the other. The time does not count.
    pub fn is_like(&self, other: &Epoch) -> bool {
        let is_same = self.catalog.ptr_eq(&other.catalog) && self.settings == other.settings;
        other.settings.settings().shortcuts.takes(Shortcut::RoutineCache, is_same)
    }
}

/// The session as expressions see it, until its next statement.
pub struct Scope {
    pub(super) context: QueryContext,
    relations: Arc<StatementRelations>,
    pub around: Surroundings,
}

impl Scope {
    /// # Errors
    /// Of rows that are still on their way to the nodes.
    pub async fn of(session: &mut Session) -> Result<Scope> {
        let catalog = session.catalog().await;
        let (context, relations) = query::context(session, &catalog, &LocalRelations::default()).await?;
        Ok(Scope { around: session.server.engine.surroundings(&context), context, relations })
    }

    /// Tests values that no expression has assigned against the constraints of `declared`, whose base type is `ty`.
    ///
    /// # Errors
    /// `23502` and `23514`.
    pub async fn check(
        &self,
        session: &mut Session,
        values: &ArrayRef,
        ty: &PgType,
        declared: Option<&DeclaredType>,
    ) -> Result<()> {
        let Some(declared) = declared.filter(|_| !values.is_empty()) else { return Ok(()) };
        let checked = session.server.engine.bind(&self.context, |environment| {
            let mut checked = binder::constrain(Expr::new(ty.clone(), ExprKind::Parameter(0)), declared, environment)?;
            binder::inline_expression(&mut checked, environment)?;
            Ok(checked)
        })?;
        if checked.kind == ExprKind::Parameter(0) {
            return Ok(());
        }
        let expression = Arc::new(Expression::new(&checked, &self.around)?);
        let frame = Frame::new(vec![ColumnarValue::Array(Arc::clone(values))], std::slice::from_ref(ty), values.len())?;
        Box::pin(self.served(session, &expression, &frame)).await.map(drop)
    }

    /// The value of an expression that calls the session.
    pub(super) async fn served(
        &self,
        session: &mut Session,
        expression: &Arc<Expression>,
        frame: &Frame,
    ) -> Result<ColumnarValue> {
        let (mut computation, frame, around) =
            (Computation::new(Arc::clone(expression)), frame.clone(), self.around.clone());
        host::served(session, &self.relations, semantics::host::blocking(move || computation.value(&frame, &around)))
            .await
    }
}

pub(super) struct Bound {
    epoch: Arc<Epoch>,
    reads_clock: bool,
    /// The types that it assumes of slots.
    types: Vec<(usize, PgType)>,
    ty: PgType,
    form: Form,
}

enum Form {
    /// With whether it calls the session.
    Expression(Arc<Expression>, bool),
    Query(Box<QueryPlan>, Variables),
}

/// The sites as one run uses them.
pub(super) struct Sites {
    used: Vec<Option<Used>>,
    /// It changes whenever something that is bound may have become stale.
    generation: u64,
    epoch: Option<Arc<Epoch>>,
    scope: Option<Scope>,
}

struct Used {
    bound: Arc<Bound>,
    /// The generation in which it was last found valid.
    generation: u64,
    computation: Option<Computation>,
}

impl Sites {
    pub fn new(body: &Body) -> Sites {
        Sites { used: body.sites.iter().map(|_| None).collect(), generation: 0, epoch: None, scope: None }
    }

    pub fn direct_value(&self, site: usize, frame: &Frame) -> Option<ColumnarValue> {
        let used = self.used[site].as_ref().filter(|used| used.generation == self.generation)?;
        used.computation.as_ref()?.expression().direct_value(frame)
    }

    /// The type of the site's latest value.
    pub fn ty(&self, site: usize) -> Option<&PgType> {
        self.used[site].as_ref().map(|used| &used.bound.ty)
    }

    /// The type of a slot has changed.
    pub fn recheck(&mut self) {
        self.generation += 1;
    }

    /// The session has run something that may have changed its catalog or its settings.
    pub fn forget_session(&mut self) {
        (self.epoch, self.scope) = (None, None);
        self.recheck();
    }
}

impl Run<'_> {
    /// # Errors
    /// Of binding the expression and of computing it.
    pub async fn value(&mut self, session: &mut Session, site: usize) -> Result<ColumnarValue> {
        let bound = self.bound(session, site).await?;
        if let Some(value) = self.sites.direct_value(site, &self.frame) {
            return Ok(value);
        }
        let value = match &bound.form {
            Form::Expression(_, false) => {
                if self.sites.scope.is_none() {
                    self.sites.scope = Some(Scope::of(session).await?);
                }
                let computation = self.sites.used[site].as_mut().and_then(|used| used.computation.as_mut());
                let (computation, scope) = computation.zip(self.sites.scope.as_ref()).expect("both were just made");
                return computation.value(&self.frame, &scope.around);
            }
            Form::Expression(expression, true) => {
                Scope::of(session).await?.served(session, expression, &self.frame).await
            }
            Form::Query(plan, variables) => {
                let values = self.parameters(variables, self.body.sites[site].visible)?;
                only_value(session, plan, &values, &bound.ty).await.map(ColumnarValue::Scalar)
            }
        };
        self.sites.forget_session();
        value
    }

    async fn bound(&mut self, session: &mut Session, site: usize) -> Result<Arc<Bound>> {
        let generation = self.sites.generation;
        if let Some(used) = self.sites.used[site].as_ref().filter(|used| used.generation == generation) {
            return Ok(Arc::clone(&used.bound));
        }
        if self.sites.epoch.is_none() {
            self.sites.epoch = Some(Epoch::of(session).await);
        }
        let epoch = self.sites.epoch.clone().expect("it was just made");
        let known = self.body.bound[site].lock().clone().filter(|bound| {
            bound.epoch.is_like(&epoch)
                && (!bound.reads_clock || bound.epoch.now_us == epoch.now_us)
                && bound.types.iter().all(|(slot, ty)| self.types[*slot] == *ty)
        });
        let bound = match known {
            Some(bound) => bound,
            None => Arc::new(Box::pin(bind(session, self.body, site, &self.types, epoch)).await?),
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
        let mut values = vec![ScalarValue::Boolean(None); variables.all.len()];
        for slot in self.body.visible(visible) {
            values[slot] = self.parameter(slot, &variables.all[slot].ty)?;
        }
        Ok(values)
    }

    /// # Errors
    /// None if `ty` is the slot's type, with or without its modifiers.
    pub fn parameter(&self, slot: usize, ty: &PgType) -> Result<ScalarValue> {
        let value = self.frame.value(slot)?;
        if self.types[slot] == *ty {
            return Ok(value);
        }
        ScalarValue::try_from_array(&held_as(&value.to_array().map_err(to_error)?, ty)?, 0).map_err(to_error)
    }
}

async fn bind(session: &mut Session, body: &Body, site: usize, types: &[PgType], epoch: Arc<Epoch>) -> Result<Bound> {
    // It has a scope of its own, because the tables that `%TYPE` names need not be readable.
    let (site, scope) = (&body.sites[site], Scope::of(session).await?);
    let meaning = session.server.engine.bind(&scope.context, |environment| {
        let mut meaning = site.bind(body, types, environment)?;
        if let Meaning::Expression(expr, _) = &mut meaning {
            binder::inline_expression(expr, environment)?;
        }
        Ok(meaning)
    })?;
    let mut slots = site.shaping_slots().collect::<Vec<_>>();
    let (form, ty, reads_clock) = match meaning {
        Meaning::Expression(expr, reads_clock) => {
            let expression = Arc::new(Expression::new(&expr, &scope.around)?);
            slots.extend(expression.reads());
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
        ty,
        form,
    })
}

async fn only_value(
    session: &mut Session,
    plan: &QueryPlan,
    params: &[ScalarValue],
    ty: &PgType,
) -> Result<ScalarValue> {
    session.refresh_within_routine(true).await?;
    let ((_, mut stream), mut value) = (Box::pin(query::rows(session, plan, params)).await?, None);
    while let Some(batch) = stream.next().await {
        let values = held_as(batch?.column(0), ty)?;
        if values.len() + usize::from(value.is_some()) > 1 {
            return Err(Error::new(SqlState::new("21000"), "query returned more than one row"));
        }
        if !values.is_empty() {
            value = Some(ScalarValue::try_from_array(&values, 0).map_err(to_error)?);
        }
    }
    Ok(value.unwrap_or_else(|| null(ty)))
}
