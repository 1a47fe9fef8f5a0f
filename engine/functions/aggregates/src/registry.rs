//! Makes the functions and accumulators that the table in `kind` names. They know their kinds, so `kind` cannot import them.

use crate::kind::{Kind, table};
use datafusion::logical_expr::{AggregateUDF, Expr, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use std::sync::{Arc, LazyLock};

macro_rules! functions {
    (aggregates { $($kind:ident = $name:literal, $($make:ident)::+, $properties:tt $(, $($groups:ident)::+)*;)* } others $others:tt) => {
        /// The kinds are the indexes.
        static AGGREGATES: LazyLock<Vec<Arc<AggregateUDF>>> = LazyLock::new(|| vec![$(Arc::new(crate::$($make)::+(Kind::$kind))),*]);

        /// A quicker accumulator than the function's own, with the same states. Its groups must leave it all together.
        pub fn groups_accumulator(call: &AggregateFunctionExpr) -> Option<Box<dyn GroupsAccumulator>> {
            let kind = Kind::of(call.fun());
            $($(if kind == Kind::$kind && let Some(accumulator) = crate::$($groups::)+of(call) {
                return Some(Box::new(accumulator));
            })*)*
            None
        }
    };
}

table!(functions);

impl Kind {
    /// # Panics
    /// If the kind is not among the table's aggregates.
    pub fn function(self) -> Arc<AggregateUDF> {
        Arc::clone(&AGGREGATES[self as usize])
    }

    /// A plain call of [`Kind::function`].
    pub fn call(self, argument: Expr) -> Expr {
        self.function().call(vec![argument])
    }
}

pub fn all() -> impl Iterator<Item = Arc<AggregateUDF>> {
    AGGREGATES.iter().cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_aggregate_has_the_kind_of_its_entry() {
        for (at, function) in all().enumerate() {
            assert_eq!(Kind::of(&function) as usize, at, "{}", function.name());
        }
    }
}
