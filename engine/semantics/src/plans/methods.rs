//! The methods that DataFusion's traits require, and that are the same in most of our operators and logical nodes.

/// Writes methods of an `impl ExecutionPlan`. The deprecated `with_new_children` is always among them, and calls `replace_children`.
///
/// | Argument | Meaning |
/// |---|---|
/// | `name("…")` | The name of the operator |
/// | `properties`, `metrics` | They are in the field of that name. |
/// | `input(field)` | That field is the only input. |
/// | `properties_of(field)` | It has the properties of the plan in that field. |
/// | `keeps_order` | It yields the rows of its only input in their order. |
/// | `no_repartition` | It gains nothing if its only input is split into more streams. |
/// | `single_stream` | Its only input must be one stream. This includes `no_repartition`. |
/// | `leaf` | It has no input. |
/// | `no_expressions` | It computes no expression that a rule would have to see. |
#[macro_export]
macro_rules! operator_methods {
    ($($method:ident $(($argument:tt))?),*) => {
        $($crate::operator_methods!(@$method $($argument)?);)*

        fn with_new_children(
            self: std::sync::Arc<Self>,
            children: Vec<$crate::plans::Plan>,
        ) -> datafusion::common::Result<$crate::plans::Plan> {
            use datafusion::physical_plan::execution_plan::{ChildrenPropertiesMode, ReplaceChildrenOptions};
            self.replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
        }
    };
    (@name $name:tt) => {
        fn name(&self) -> &str {
            $name
        }
    };
    (@properties) => {
        fn properties(&self) -> &std::sync::Arc<datafusion::physical_plan::PlanProperties> {
            &self.properties
        }
    };
    (@properties_of $field:tt) => {
        fn properties(&self) -> &std::sync::Arc<datafusion::physical_plan::PlanProperties> {
            self.$field.properties()
        }
    };
    (@keeps_order) => {
        fn maintains_input_order(&self) -> Vec<bool> {
            vec![true]
        }
    };
    (@no_repartition) => {
        fn benefits_from_input_partitioning(&self) -> Vec<bool> {
            vec![false]
        }
    };
    (@single_stream) => {
        $crate::operator_methods!(@no_repartition);

        fn input_distribution_requirements(&self) -> datafusion::physical_plan::InputDistributionRequirements {
            let single = datafusion::physical_plan::Distribution::SinglePartition;
            datafusion::physical_plan::InputDistributionRequirements::new(vec![single])
        }
    };
    (@metrics) => {
        fn metrics(&self) -> Option<datafusion::physical_plan::metrics::MetricsSet> {
            Some(self.metrics.clone_inner())
        }
    };
    (@input $field:tt) => {
        fn children(&self) -> Vec<&$crate::plans::Plan> {
            vec![&self.$field]
        }
    };
    (@leaf) => {
        fn children(&self) -> Vec<&$crate::plans::Plan> {
            Vec::new()
        }

        fn replace_children(
            self: std::sync::Arc<Self>,
            _: Vec<$crate::plans::Plan>,
            _: datafusion::physical_plan::execution_plan::ReplaceChildrenOptions,
        ) -> datafusion::common::Result<$crate::plans::Plan> {
            Ok(self)
        }
    };
    (@no_expressions) => {
        fn apply_expressions(
            &self,
            _: &mut dyn FnMut(
                &std::sync::Arc<dyn datafusion::physical_expr::PhysicalExpr>,
            ) -> datafusion::common::Result<datafusion::common::tree_node::TreeNodeRecursion>,
        ) -> datafusion::common::Result<datafusion::common::tree_node::TreeNodeRecursion> {
            Ok(datafusion::common::tree_node::TreeNodeRecursion::Continue)
        }
    };
}

/// Gives an operator its class, as [`classify!`](crate::classify) does, and a `DisplayAs` that shows only its name. EXPLAIN does not
/// use that trait. An operator that travels needs a `DisplayAs` of its own, by which tests compare it with its decoded copy.
#[macro_export]
macro_rules! local_operator {
    ($operator:ty $(as $title:literal)?: [$($property:ident),*]) => {
        $crate::classify!($operator $(as $title)?: [$($property),*]);

        impl datafusion::physical_plan::DisplayAs for $operator {
            fn fmt_as(
                &self,
                _: datafusion::physical_plan::DisplayFormatType,
                f: &mut std::fmt::Formatter<'_>,
            ) -> std::fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

/// Writes methods of an `impl UserDefinedLogicalNodeCore`. It takes `name`, `input` and `no_expressions` as `operator_methods!` does,
/// `schema` for a node with that field, and `shows_name` for one that is printed as its name alone.
#[macro_export]
macro_rules! node_methods {
    ($($method:ident $(($argument:tt))?),*) => {
        $($crate::node_methods!(@$method $($argument)?);)*
    };
    (@name $name:tt) => {
        $crate::operator_methods!(@name $name);
    };
    (@shows_name) => {
        fn fmt_for_explain(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str(datafusion::logical_expr::UserDefinedLogicalNodeCore::name(self))
        }
    };
    (@schema) => {
        fn schema(&self) -> &datafusion::common::DFSchemaRef {
            &self.schema
        }
    };
    (@input $field:tt) => {
        fn inputs(&self) -> Vec<&datafusion::logical_expr::LogicalPlan> {
            vec![&self.$field]
        }
    };
    (@no_expressions) => {
        fn expressions(&self) -> Vec<datafusion::logical_expr::Expr> {
            Vec::new()
        }
    };
}

/// Implements the `PartialOrd` that a logical node must have although its schema has none. Different nodes have no order.
#[macro_export]
macro_rules! incomparable {
    ($node:ty) => {
        impl PartialOrd for $node {
            fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
                (self == other).then_some(std::cmp::Ordering::Equal)
            }
        }
    };
}
