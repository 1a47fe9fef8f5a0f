//! The expressions of a body as they are bound, and which of them a run has found valid.

use crate::plpgsql::body::{Body, SlotType};
use crate::routines::scope::{Epoch, Scope};
use binder::Variables;
use datafusion::logical_expr::ColumnarValue;
use lowering::routine::{Computation, Expression, Frame};
use std::sync::Arc;
use write::QueryPlan;

pub struct Bound {
    pub epoch: Arc<Epoch>,
    pub reads_clock: bool,
    /// The types that it assumes of slots.
    pub types: Vec<(usize, SlotType)>,
    pub ty: SlotType,
    pub form: Form,
}

pub enum Form {
    /// With whether it calls the session.
    Expression(Arc<Expression>, bool),
    Query(Box<QueryPlan>, Variables),
}

/// The sites as one run uses them.
pub struct Sites {
    pub used: Vec<Option<Used>>,
    /// It changes whenever something that is bound may have become stale.
    pub generation: u64,
    pub epoch: Option<Arc<Epoch>>,
    pub scope: Option<Scope>,
}

pub struct Used {
    pub bound: Arc<Bound>,
    /// The generation in which it was last found valid.
    pub generation: u64,
    pub computation: Option<Computation>,
}

impl Sites {
    pub fn new(body: &Body) -> Sites {
        Sites { used: body.sites.iter().map(|_| None).collect(), generation: 0, epoch: None, scope: None }
    }

    /// Goes on with what another run has found valid. The session has done nothing since that ended.
    pub fn take_over(&mut self, earlier: Sites, is_same_body: bool, has_same_types: bool) {
        if is_same_body {
            *self = earlier;
        } else {
            (self.epoch, self.scope) = (earlier.epoch, earlier.scope);
        }
        if !has_same_types {
            self.recheck();
        }
    }

    pub fn direct_value(&self, site: usize, frame: &Frame) -> Option<ColumnarValue> {
        let used = self.used[site].as_ref().filter(|used| used.generation == self.generation)?;
        used.computation.as_ref()?.expression().direct_value(frame)
    }

    /// The type of the site's latest value.
    pub fn ty(&self, site: usize) -> Option<&SlotType> {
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
