//! A statement whose parameters are columns of a relation, which has a row for each statement of a batch.
//!
//! ```text
//! UPDATE t SET v = v + $1 WHERE id = $2   →   UPDATE t SET v = v + c0 FROM incoming WHERE id = c1
//! ```
//! In `ON CONFLICT DO UPDATE` they become further columns of `excluded`.

use super::repeated_keys::{Clauses, Incoming, RepeatedKeys, declined};
use crate::basis::bound;
use crate::batching::{is_input, key_values};
use crate::context::Session;
use crate::expressions::{NUMBER, ParameterExpressions};
use crate::plan::WritePlan;
use crate::statements::change::{self, ChangePlan};
use crate::statements::conflict::Conflict;
use crate::target::Target;
use crate::writer::Writer;
use binder::{Environment, bind_write};
use proto::{Error, Result};
use std::sync::Arc;
use syntax::ast::Statement;
use tree::{Action, Builder, Column, Expr, FromItem, JoinKind, RelationName};
use types::PgType;

/// A session keeps so many.
const PLANS_MAX: usize = 8;

pub(crate) struct JoinedPlan {
    /// It is current as long as this one is.
    of: Arc<WritePlan>,
    /// They are computed for each statement, so a value that does not fit its column fails even if no row is found.
    pub inputs: ParameterExpressions,
    pub action: JoinedAction,
    repeated: Option<RepeatedKeys>,
}

pub(crate) enum JoinedAction {
    Upsert(Box<Conflict>),
    /// With the positions of the key's columns in the table and among the inputs.
    Change(Box<ChangePlan>, Vec<(usize, usize)>),
}

/// Those that a session has prepared, with the most recent first.
#[derive(Default)]
pub struct JoinedPlans(Vec<Arc<JoinedPlan>>);

impl JoinedPlans {
    /// `plan` is the statement's current one.
    pub(super) async fn of(
        &mut self,
        session: &mut Session,
        statement: &Statement,
        plan: &Arc<WritePlan>,
    ) -> Result<Arc<JoinedPlan>> {
        if let Some(known) = self.0.iter().find(|known| Arc::ptr_eq(&known.of, plan)) {
            return Ok(Arc::clone(known));
        }
        let joined = Arc::new(Box::pin(JoinedPlan::prepare(session, statement, plan)).await?);
        self.0.insert(0, Arc::clone(&joined));
        self.0.truncate(PLANS_MAX);
        Ok(joined)
    }
}

impl JoinedPlan {
    async fn prepare(session: &mut Session, statement: &Statement, plan: &Arc<WritePlan>) -> Result<JoinedPlan> {
        let declared = plan.params().into_iter().map(Some).collect::<Vec<_>>();
        let variables = &plan.variables;
        let bind = |it: &Environment| bind_write(statement, &declared, &Environment { variables, ..*it });
        let (mut bound, _) = bound(session, bind).await?;
        let parameters = std::mem::take(&mut bound.parameters);
        let target = Target::of(&*session.catalog().await, &bound.write.target)?;
        let builder = Builder::after(&bound.write.target.address);
        let mut inputs = Inputs { builder, values: Vec::new(), columns: Vec::new() };
        let other_kind = || Error::internal("a batch has another kind of statement than its plan");
        let (action, repeated) = match bound.write.action.clone() {
            Action::Insert(insert) => {
                let mut clause = insert.conflict.ok_or_else(other_kind)?;
                let update = clause.update.as_mut().ok_or_else(other_kind)?;
                inputs.replace(update.set.iter_mut().map(|(_, value)| value).chain(&mut update.condition));
                let update = update.clone();
                let conflict = Conflict::prepare(session, &bound, &clause, &target, &inputs.columns).await?;
                let clauses = conflict.updated_key().map(|key| Clauses {
                    incoming: [update.excluded.clone(), inputs.columns.clone()].concat(),
                    key: key.into_iter().map(|at| (at, at)).collect(),
                    condition: update.condition.as_ref(),
                    set: Some(&update.set[..]),
                });
                let repeated = clauses.map(|clauses| RepeatedKeys::of(&bound, &target, clauses)).transpose()?;
                (JoinedAction::Upsert(Box::new(conflict)), repeated.flatten())
            }
            Action::Change(mut own) => {
                let key = key_values(&target.table, &bound.write.target, &own).ok_or_else(other_kind)?;
                let key = key.into_iter().map(|(at, value)| (at, inputs.position(value))).collect::<Vec<_>>();
                inputs.replace(own.set.iter_mut().flatten().map(|(_, value)| value).chain(&mut own.filter));
                let (incoming, condition) = (inputs.columns.clone(), own.filter.as_ref());
                let clauses = Clauses { incoming, key: key.clone(), condition, set: own.set.as_deref() };
                let repeated = RepeatedKeys::of(&bound, &target, clauses)?;
                inputs.columns.push(inputs.builder.column(NUMBER, PgType::Int8));
                let incoming = FromItem::relation("incoming", RelationName::INCOMING, inputs.columns.clone());
                own.from = FromItem::join(JoinKind::Inner, incoming, own.from, own.filter.take());
                let change = change::prepare(session, &bound, &own, target, &inputs.columns).await?;
                (JoinedAction::Change(Box::new(change), key), repeated)
            }
            Action::Merge(_) => return Err(other_kind()),
        };
        let inputs = ParameterExpressions::new(session, inputs.values, &parameters)?;
        Ok(JoinedPlan { of: Arc::clone(plan), inputs, action, repeated })
    }

    /// As [`RepeatedKeys::run`].
    pub(super) async fn run_repeated(
        &self,
        session: &mut Session,
        incoming: Incoming<'_>,
        writer: &mut Writer,
    ) -> Result<Vec<u32>> {
        let repeated = self.repeated.as_ref().ok_or_else(declined)?;
        Box::pin(repeated.run(session, incoming, writer)).await
    }
}

struct Inputs {
    builder: Builder,
    values: Vec<Expr>,
    columns: Vec<Column>,
}

impl Inputs {
    fn position(&mut self, value: &Expr) -> usize {
        self.values.iter().position(|known| known == value).unwrap_or_else(|| {
            self.columns.push(self.builder.column(format!("c{}", self.values.len()), value.ty.clone()));
            self.values.push(value.clone());
            self.values.len() - 1
        })
    }

    fn replace<'a>(&mut self, expressions: impl Iterator<Item = &'a mut Expr>) {
        for expr in expressions {
            expr.visit_mut(&mut |part| {
                if is_input(part) {
                    let at = self.position(part);
                    *part = self.columns[at].read();
                }
            });
        }
    }
}
