//! The engine's half of indexes. The store sorts the rows of each segment by the parts of a key, and knows plain columns itself.
//!
//! A `recipe` computes any other part for the store: one value for each row, or many `terms`. A `search` says what a filter requires
//! of the parts, wherever `matching` finds the recipe's expression in it. `usage` tells which keys serve a scan.
//!
//! Invariants
//! - A search is a hint. It never excludes a row that passes the filter, and the filter stays.
//! - It is made only of the filter right above a scan, so a condition that may not pass a row-level policy uses no index.
//! - The errors of a recipe reach nobody. The store returns such rows for every search.

mod matching;
mod recipe;
mod search;
mod terms;
mod usage;

pub(crate) use matching::Inputs;
pub(crate) use recipe::Recipe;
pub use recipe::key_maker;
pub use usage::serving_keys;

use crate::conditions::Expr;
use proto::{ColumnId, IndexKey, KeyPart};
use std::sync::Arc;

/// The indexes that the chunks of one scan have, or are about to get.
#[derive(Default)]
pub(crate) struct Indexes {
    keys: Vec<IndexKey>,
    recipes: Vec<Arc<Recipe>>,
}

impl Indexes {
    pub fn new(keys: Vec<IndexKey>) -> Indexes {
        let mut recipes = Vec::<Arc<Recipe>>::new();
        for part in keys.iter().flat_map(|key| &key.parts) {
            if let KeyPart::Value(text) | KeyPart::Terms(text) = part
                && recipes.iter().all(|known| known.part != *part)
            {
                recipes.extend(Recipe::of(text));
            }
        }
        Indexes { keys, recipes }
    }

    pub fn has_column(&self, column: ColumnId) -> bool {
        self.keys.iter().any(|key| key.parts.contains(&KeyPart::Column(column)))
    }

    /// The recipe whose values are in the order of the sort key `value`. If a scan can order that `by_itself`, as it does a numeric
    /// column, the recipe must begin a key.
    pub fn ordering(&self, value: &Expr, inputs: Inputs<'_>, by_itself: bool) -> Option<&Arc<Recipe>> {
        let ty = value.data_type(inputs.schema).ok()?;
        self.recipes.iter().find(|recipe| {
            recipe.is_key(value, &ty, inputs)
                && (!by_itself || self.keys.iter().any(|key| key.parts.first() == Some(&recipe.part)))
        })
    }
}
