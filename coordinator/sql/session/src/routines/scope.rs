//! What the expressions and statements of a routine are bound in, and how long that stays the same.

use crate::query;
use crate::query::calls::served;
use crate::scope::relations::StatementRelations;
use crate::session::Session;
use crate::state::TransactionState;
use arrow::array::ArrayRef;
use catalog::CatalogState;
use datafusion::logical_expr::ColumnarValue;
use definitions::{SettingsKey, Stage};
use functions::error::to_error;
use lowering::Surroundings;
use lowering::routine::{Computation, Expression, Frame, held_as};
use planner::QueryContext;
use proto::{Result, Shortcut};
use std::sync::{Arc, Weak};
use tree::{DomainRef, Expr, ExprKind};
use types::PgType;
use write::LocalRelations;

/// What the meaning of an expression or a statement depends on, apart from the types of variables.
pub struct Epoch {
    catalog: Weak<CatalogState>,
    settings: SettingsKey,
    pub now_us: i64,
}

impl Epoch {
    pub async fn of(txn: &mut TransactionState) -> Arc<Epoch> {
        Arc::new(Epoch {
            catalog: Arc::downgrade(&txn.catalog().await),
            settings: txn.settings().key(Stage::Binding),
            now_us: txn.block.now_us,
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
    pub context: QueryContext,
    relations: Arc<StatementRelations>,
    pub around: Surroundings,
}

impl Scope {
    /// # Errors
    /// Of rows that are still on their way to the nodes.
    pub async fn of(session: &mut Session) -> Result<Scope> {
        let (context, relations) = query::context(session, &LocalRelations::default()).await?;
        Ok(Scope { around: session.server.engine.surroundings(&context), context, relations })
    }

    /// Converts values that no expression has assigned to `domain`, whose base type is `ty`. Without one, they are tested against the
    /// constraints of their fields.
    ///
    /// # Errors
    /// `23502` and `23514`, and those of a value that is too long or too large.
    pub async fn constrained(
        &self,
        session: &mut Session,
        values: &ArrayRef,
        ty: &PgType,
        domain: Option<DomainRef>,
    ) -> Result<ArrayRef> {
        if values.is_empty() || (domain.is_none() && !ty.has_domains()) {
            return Ok(Arc::clone(values));
        }
        let checked = session.server.engine.bind(&self.context, |environment| {
            let mut checked = Expr::new(ty.clone(), ExprKind::Parameter(0)).checked(domain);
            binder::inline_expression(&mut checked, environment)?;
            Ok(checked)
        })?;
        if checked.kind == ExprKind::Parameter(0) {
            return Ok(Arc::clone(values));
        }
        let expression = Arc::new(Expression::new(&checked, &self.around)?);
        let frame = Frame::new(vec![ColumnarValue::Array(Arc::clone(values))], std::slice::from_ref(ty), values.len())?;
        let converted = Box::pin(self.served(session, &expression, &frame)).await?;
        held_as(&converted.into_array(values.len()).map_err(to_error)?, ty)
    }

    /// The value of an expression that calls the session.
    pub async fn served(
        &self,
        session: &mut Session,
        expression: &Arc<Expression>,
        frame: &Frame,
    ) -> Result<ColumnarValue> {
        let (mut computation, frame, around) =
            (Computation::new(Arc::clone(expression)), frame.clone(), self.around.clone());
        served(session, &self.relations, semantics::host::blocking(move || computation.value(&frame, &around))).await
    }
}
