//! The catalog everybody reads: the newest durable state.

use crate::CatalogState;
use parking_lot::RwLock;
use std::sync::Arc;

pub struct Catalog(RwLock<Arc<CatalogState>>);

impl Catalog {
    pub fn new(state: Arc<CatalogState>) -> Catalog {
        Catalog(RwLock::new(state))
    }

    pub fn current(&self) -> Arc<CatalogState> {
        Arc::clone(&self.0.read())
    }

    /// Makes `state` the current one, unless a newer one is: states are cumulative, so the newest says it all.
    pub fn publish(&self, state: Arc<CatalogState>) {
        let mut current = self.0.write();
        if state.seq() > current.seq() {
            *current = state;
        }
    }
}
