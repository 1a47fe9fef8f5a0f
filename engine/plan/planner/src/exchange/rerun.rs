//! One run's copy of a plan that has been cut. The copy shares the plans of the fragments and their bytes. It has its own values,
//! chunks, collected rows and results of subqueries.

use super::bindings::Bindings;
use super::build_side::{Collected, CollectedExec};
use super::remote::RemoteExec;
use super::small_query::Forecast;
use crate::cut::ids_on;
use crate::cut::recursion::KeptSidesExec;
use crate::scans::provider::Located;
use bytes::Bytes;
use datafusion::common::Result;
use proto::ScanChunks;
use semantics::plans::Plan;
use std::sync::Arc;

pub(crate) struct Rerun<'a> {
    pub bindings: &'a Arc<Bindings>,
    /// Its values.
    pub encoded: Bytes,
    /// What replaces a scan of rows in memory.
    pub rows: &'a dyn Fn(&Plan) -> Option<Plan>,
    pub forecast: Forecast,
    /// Those of the original, each with that of the copy.
    pub collected: Vec<(Arc<Collected>, Arc<Collected>)>,
}

impl Rerun<'_> {
    /// Whether the fragment waits for nothing but collected rows and results of subqueries.
    pub fn can_copy(remote: &RemoteExec) -> bool {
        let runtime = &remote.fragment.runtime;
        runtime.inputs.is_empty() && runtime.shared.is_empty()
    }

    pub fn copy(&mut self, plan: &Plan) -> Result<Plan> {
        let bindings: &Bindings = self.bindings;
        exec::parameter::instance(plan, bindings, &mut |node| {
            if let Some(side) = node.downcast_ref::<CollectedExec>() {
                return Ok(Some(side.again(self.copy(node.children()[0])?, self.own(&side.collected))));
            }
            if let Some(kept) = node.downcast_ref::<KeptSidesExec>() {
                return Ok(Some(kept.again(self.copy(node.children()[0])?, Arc::clone(self.bindings))));
            }
            match node.downcast_ref::<RemoteExec>() {
                Some(remote) => self.remote(remote).map(Some),
                None => Ok((self.rows)(node)),
            }
        })
    }

    fn remote(&mut self, remote: &RemoteExec) -> Result<Plan> {
        let mut fragment = remote.fragment.as_ref().clone();
        fragment.values = self.encoded.clone();
        for part in &mut fragment.parts {
            for scan in &mut part.scans {
                let Located { source, predicates, .. } = &self.bindings.tables[&scan.scan];
                let (chunks, predicates) = (ids_on(&source.chunks, &part.node), predicates.clone());
                let window = source.window.as_deref().cloned();
                *scan = ScanChunks { scan: scan.scan, as_of: source.as_of, window, chunks, predicates };
            }
        }
        for (_, side) in &mut fragment.runtime.sides {
            *side = self.copy(side)?;
        }
        for filter in &mut fragment.runtime.filters {
            filter.rows = self.own(&filter.rows);
        }
        if let Some(own) = remote.fragment.runtime.results.as_ref().and_then(|it| self.bindings.results.of(it)) {
            fragment.runtime.results = Some(own.clone());
        }
        fragment.runtime.bindings = Some(Arc::clone(self.bindings));
        // The step of a recursion has been given a forecast of its own.
        let forecast = remote.forecast().unwrap_or(&self.forecast).clone();
        Ok(Arc::new(remote.again(Arc::new(fragment), Some(forecast))))
    }

    fn own(&mut self, original: &Arc<Collected>) -> Arc<Collected> {
        let at = self.collected.iter().position(|(known, _)| Arc::ptr_eq(known, original)).unwrap_or_else(|| {
            self.collected.push((Arc::clone(original), Arc::default()));
            self.collected.len() - 1
        });
        Arc::clone(&self.collected[at].1)
    }
}
