//! Compiled defaults, checks and generated columns, for all sessions. Each request of an agent has a new session, and may write
//! to hundreds of tables.
//!
//! An entry is found by the expressions themselves, so no change of the catalog can outdate it.

use definitions::cache::Cache;
use definitions::{Settings, Stage};
use lowering::Evaluator;
use proto::{Result, Shortcut};
use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::sync::Arc;
use tree::stack::with_large_stack;
use tree::{Column, Expr};

/// One for each table of the largest request.
const ENTRIES_MAX: NonZeroUsize = NonZeroUsize::new(1024).expect("it is not zero");
/// Larger expressions are not kept.
const SOURCE_BYTES_MAX: usize = 8 << 10;

pub struct Evaluators(Cache<String, Arc<Evaluator>>);

impl Evaluators {
    pub(super) fn new() -> Evaluators {
        Evaluators(Cache::with_capacity(Shortcut::WriteCaches, Stage::Binding, ENTRIES_MAX))
    }

    /// # Errors
    /// As [`Evaluator::new`].
    pub fn compiled(&self, exprs: &[Expr], inputs: &[Column], settings: &Settings) -> Result<Arc<Evaluator>> {
        let key = source(exprs, inputs).map(|source| self.0.key(source, settings));
        if let Some(known) = key.as_ref().and_then(|key| self.0.get(key)) {
            return Ok(known);
        }
        let evaluator = Arc::new(Evaluator::new(exprs, inputs, settings)?);
        if let Some(key) = key {
            self.0.put(key, Arc::clone(&evaluator));
        }
        Ok(evaluator)
    }
}

/// The expressions and the inputs that they read, with their positions.
fn source(exprs: &[Expr], inputs: &[Column]) -> Option<String> {
    let mut read = BTreeSet::new();
    exprs.iter().for_each(|expr| expr.visit(&mut |part| read.extend(part.as_column())));
    let inputs = inputs.iter().enumerate().filter(|(_, column)| read.contains(&column.id)).collect::<Vec<_>>();
    with_large_stack(|| serde_json::to_string(&(exprs, inputs))).ok().filter(|text| text.len() <= SOURCE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::PgType;

    #[test]
    fn an_expression_is_compiled_again_only_if_its_input_has_moved() {
        let (evaluators, settings, mut builder) = (Evaluators::new(), Settings::default(), tree::Builder::default());
        let mut inputs = (0..300).map(|n| builder.column(format!("c{n}"), PgType::Int8)).collect::<Vec<_>>();
        let exprs = inputs.iter().map(Column::read).collect::<Vec<_>>();
        let all = |inputs: &[Column]| {
            exprs.chunks(1).map(|one| evaluators.compiled(one, inputs, &settings).unwrap()).collect::<Vec<_>>()
        };
        let first = all(&inputs);
        inputs.swap(3, 7);
        let second = all(&inputs);
        assert_eq!((0..300).filter(|at| !Arc::ptr_eq(&first[*at], &second[*at])).collect::<Vec<_>>(), [3, 7]);
    }
}
