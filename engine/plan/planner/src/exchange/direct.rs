//! Results that come from the data nodes as they are. Whoever takes the rows in any order may fetch each node's part there:
//! nothing is left to do for the coordinator.

use super::remote::{Fragment, RemoteExec, request};
use crate::context::Scope;
use proto::{FragmentRequest, NodeName, Shuffle};
use semantics::plans::Plan;
use semantics::plans::class::{Classified, Property};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// How the reader of a result takes its text columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextForm {
    Plain,
    /// Plain or dictionary-encoded, which may differ from batch to batch.
    Any,
}

/// The only fragment of a plan, whose rows are the result.
pub struct Direct {
    fragment: Arc<Fragment>,
    scope: Arc<Scope>,
}

impl Direct {
    /// `None` when the coordinator has to see the rows, or a transaction reads its own.
    pub(crate) fn of(mut plan: &Plan, scope: &Arc<Scope>) -> Option<Direct> {
        while plan.has(Property::Forwards) && plan.has(Property::KeepsOrder) && plan.fetch().is_none() {
            plan = plan.children().first().copied()?;
        }
        let fragment = Arc::clone(&plan.downcast_ref::<RemoteExec>()?.fragment);
        let scope = Arc::clone(scope);
        (fragment.runtime.is_empty() && scope.context.txn.is_none()).then_some(Direct { fragment, scope })
    }

    /// No operator looks at the rows, so their types need not be those of the plan.
    pub(crate) fn deliver(&self, texts: TextForm) {
        self.scope.takes_dictionaries.store(texts == TextForm::Any, Ordering::Relaxed);
    }

    /// What each node has of the result.
    pub fn parts(&self) -> Vec<(NodeName, FragmentRequest)> {
        let (fragment, scope) = (&self.fragment, &self.scope);
        let parts = fragment.parts.iter().map(|part| {
            let (plan, values, scans) = (fragment.bytes.clone(), fragment.values.clone(), part.scans.clone());
            (part.node.clone(), request(&part.node, plan, values, scans, Shuffle::default(), scope))
        });
        parts.collect()
    }
}
