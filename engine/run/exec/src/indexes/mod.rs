//! The engine's half of indexes. The store sorts the rows of each segment by the parts of a key, and knows plain columns itself.
//!
//! A `recipe` computes any other part for the store: one value for each row, or many `terms`. A `search` says what a filter requires
//! of the parts, wherever `matching` finds the recipe's expression in it. `shapes` has both for spatial indexes. `usage` tells which
//! keys serve a scan.
//!
//! Invariants
//! - A search is a hint. It never excludes a row that passes the filter, and the filter stays.
//! - It is made only of the filter right above a scan, so a condition that may not pass a row-level policy uses no index. A join
//!   of shapes makes one only if no policy applies to the statement.
//! - The errors of a recipe reach nobody. The store returns such rows for every search.

mod matching;
mod recipe;
mod search;
mod shapes;
mod terms;
mod usage;

pub(crate) use matching::Inputs;
pub(crate) use recipe::Recipe;
pub use recipe::key_maker;
pub use usage::serving_keys;

use crate::conditions::Expr;
use arrow::array::ArrayRef;
use geometry::cells::Space;
use proto::{ColumnId, ColumnPredicate, IndexKey, KeyPart, PredicateKind};
use recipe::Form;
use std::sync::Arc;
use terms::Terms;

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

    pub fn has_recipes(&self) -> bool {
        !self.recipes.is_empty()
    }

    pub fn has_column(&self, column: ColumnId) -> bool {
        self.keys.iter().any(|key| key.parts.contains(&KeyPart::Column(column)))
    }

    /// What holds for the rows whose `value` is near one of some shapes. `held` gives those and their distances, and is asked only if
    /// the value has a spatial index.
    pub fn near(
        &self,
        value: &Expr,
        space: Space,
        inputs: Inputs<'_>,
        held: impl FnOnce() -> Option<[ArrayRef; 2]>,
    ) -> Option<ColumnPredicate> {
        let (search, recipe) = self.recipes.iter().find_map(|recipe| match recipe.form {
            Form::Terms(Terms::Cells(keyed)) => {
                Some((shapes::search_for(keyed, recipe, value, space, inputs)?, recipe))
            }
            _ => None,
        })?;
        let [held, distances] = held()?;
        let kind = PredicateKind::Indexed(Arc::new(shapes::near(search, recipe, &held, &distances)?));
        Some(ColumnPredicate { column: ColumnId::ROW, kind })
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
