//! The prepared queries that statements with other rows share (`writes`). Each is found by its tree, and its user checks that it is
//! current.

use super::prepared::Prepared;
use crate::bindable::Bindable;
use binder::BoundQuery;
use definitions::cache::Cache;
use definitions::{Settings, Stage};
use parking_lot::Mutex;
use proto::{Shortcut, TableId};
use std::num::NonZeroUsize;
use std::sync::Arc;

/// A table counts once for each role and set of settings.
const TABLES_MAX: NonZeroUsize = NonZeroUsize::new(128).expect("it is not zero");
/// Of one table. An upsert has about four.
const QUERIES_MAX: usize = 16;
/// Larger plans are not kept. These are about 2,500 expressions.
const PLAN_BYTES_MAX: usize = 4 << 20;

/// By the table that is written, with the most recently used first.
pub(super) struct WriteQueries(Cache<TableId, Arc<Mutex<Vec<Prepared>>>>);

impl WriteQueries {
    pub fn new() -> WriteQueries {
        WriteQueries(Cache::with_capacity(Shortcut::ConstantInserts, Stage::Binding, TABLES_MAX))
    }

    pub fn find(&self, table: TableId, query: &dyn Bindable, settings: &Settings) -> Option<Prepared> {
        let queries = self.0.get(&self.0.key(table, settings))?;
        let mut queries = queries.lock();
        let at = queries.iter().position(|known| is_same(&*known.query, query))?;
        queries[..=at].rotate_right(1);
        Some(queries[0].clone())
    }

    /// It takes the place of an earlier one of the same query.
    pub fn keep(&self, table: TableId, prepared: &mut Prepared, settings: &Settings) {
        if prepared.plan_bytes > PLAN_BYTES_MAX {
            return;
        }
        prepared.is_kept = true;
        let key = self.0.key(table, settings);
        let queries = self.0.get(&key).unwrap_or_default();
        self.0.put(key, Arc::clone(&queries));
        let mut queries = queries.lock();
        queries.retain(|known| !is_same(&*known.query, &*prepared.query));
        queries.insert(0, Prepared { fresh: None, ..prepared.clone() });
        queries.truncate(QUERIES_MAX);
    }
}

fn is_same(a: &dyn Bindable, b: &dyn Bindable) -> bool {
    a.is_for_client() == b.is_for_client() && a.as_bound().map(compared) == b.as_bound().map(compared)
}

fn compared(bound: &BoundQuery) -> impl PartialEq + '_ {
    (&bound.parameters, &bound.query, &bound.origins, &bound.domains, &bound.collations, bound.reads_clock)
}
