//! The bodies of the routines that a session has called, with the plans of their statements.

use super::procedure::compiled::Compiled;
use super::statement::Statement;
use catalog::FunctionDef;
use proto::Result;
use std::collections::HashMap;
use std::sync::Arc;

/// A session that has called more routines of one language than this compiles them all anew.
const BODIES_MAX: usize = 1000;

#[derive(Default)]
pub struct Bodies {
    pub sql: BodyCache<Arc<[Statement]>>,
    pub plpgsql: BodyCache<Arc<Compiled>>,
}

/// By the oids of the routines.
pub struct BodyCache<T>(HashMap<u32, (Arc<FunctionDef>, T)>);

impl<T> Default for BodyCache<T> {
    fn default() -> Self {
        BodyCache(HashMap::new())
    }
}

impl<T: Clone> BodyCache<T> {
    pub fn of(&mut self, def: &Arc<FunctionDef>, compile: impl FnOnce() -> Result<T>) -> Result<T> {
        if let Some((_, body)) = self.0.get(&def.oid).filter(|(known, _)| Arc::ptr_eq(known, def) || known == def) {
            return Ok(body.clone());
        }
        if self.0.len() >= BODIES_MAX {
            self.0.clear();
        }
        let body = compile()?;
        self.0.insert(def.oid, (Arc::clone(def), body.clone()));
        Ok(body)
    }
}
