//! All functions that plans call, by name. What a statement may call is in `tree::signatures`.

use datafusion::logical_expr::{AggregateUDF, ScalarUDF, WindowUDF};
use functions::registry::{Index, SCALARS};
use std::sync::{Arc, LazyLock};

pub static FUNCTIONS: LazyLock<Registry> = LazyLock::new(Registry::new);

pub struct Registry {
    pub scalars: Index<ScalarUDF>,
    pub aggregates: Index<AggregateUDF>,
    pub windows: Index<WindowUDF>,
}

impl Registry {
    fn new() -> Registry {
        let scalars =
            SCALARS.in_order.iter().cloned().chain(hyperfunctions::scalars()).chain(functions::extensions::scalars());
        let scalars = Index::new(scalars, |function| (function.name(), function.aliases()));
        let aggregates = aggregates::all().chain(hyperfunctions::aggregates());
        let aggregates = Index::new(aggregates, |function| (function.name(), function.aliases()));
        let windows = Index::new(aggregates::windows::all(&aggregates.in_order), |function| (function.name(), &[]));
        Registry { scalars, aggregates, windows }
    }

    pub fn scalar(&self, name: &str) -> Option<&Arc<ScalarUDF>> {
        self.scalars.get(name)
    }

    pub fn aggregate(&self, name: &str) -> Option<&Arc<AggregateUDF>> {
        self.aggregates.get(name)
    }
}

#[cfg(test)]
mod tests {
    use hyperfunctions::{ROLLUP_OF_HISTORY, aggregates, scalars, shown_name};
    use tree::signatures::{Kind, functions};

    #[test]
    fn sql_can_call_each_two_step_aggregate_and_accessor() {
        let (aggregates, scalars) = (aggregates(), scalars());
        let aggregates = aggregates.iter().map(|aggregate| aggregate.name()).filter(|name| *name != ROLLUP_OF_HISTORY);
        let accessors = scalars.iter().map(|function| match function.name().split_once(" as list ") {
            Some((name, _)) => (name, Kind::Rows),
            None => (function.name(), Kind::Scalar),
        });
        for (name, kind) in aggregates.map(|name| (name, Kind::Aggregate)).chain(accessors) {
            let signatures = functions(shown_name(name));
            assert!(signatures.iter().any(|own| own.implementation == name && own.kind == kind), "{name}");
        }
    }
}
