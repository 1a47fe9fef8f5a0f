//! Walks over plans and expressions that are compiled only once.
//!
//! DataFusion's walks are generic over their closure, so each call compiles a match over all kinds of nodes again. These pass
//! the closure as a trait object to code in this crate. They cost one indirect call for each node, and mean the same as DataFusion's.

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::ExecutionPlan;
use std::sync::Arc;

type Visited = Result<TreeNodeRecursion>;
type Changed<T> = Result<Transformed<T>>;

/// The nodes that a change reaches, and their order.
pub enum Reach {
    /// All nodes, each before its children.
    Down,
    /// All nodes, each after its children.
    Up,
    /// Only the root's children.
    Children,
}

/// Takes the place of DataFusion's `TreeNode`, whose names it keeps.
pub trait TreeWalk: Sized {
    fn visit_nodes<'n>(&'n self, visit: &mut dyn FnMut(&'n Self) -> Visited) -> Visited;

    fn change_nodes(self, reach: Reach, change: &mut dyn FnMut(Self) -> Changed<Self>) -> Changed<Self>;

    fn apply<'n>(&'n self, mut visit: impl FnMut(&'n Self) -> Visited) -> Visited {
        self.visit_nodes(&mut visit)
    }

    fn exists(&self, mut is: impl FnMut(&Self) -> Result<bool>) -> Result<bool> {
        let walk = self.apply(|node| Ok(if is(node)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue }));
        Ok(walk? == TreeNodeRecursion::Stop)
    }

    fn transform_down(self, mut change: impl FnMut(Self) -> Changed<Self>) -> Changed<Self> {
        self.change_nodes(Reach::Down, &mut change)
    }

    fn transform_up(self, mut change: impl FnMut(Self) -> Changed<Self>) -> Changed<Self> {
        self.change_nodes(Reach::Up, &mut change)
    }

    fn map_children(self, mut change: impl FnMut(Self) -> Changed<Self>) -> Changed<Self> {
        self.change_nodes(Reach::Children, &mut change)
    }
}

macro_rules! tree_walks {
    ($($tree:ty),*) => {$(
        impl TreeWalk for $tree {
            fn visit_nodes<'n>(&'n self, visit: &mut dyn FnMut(&'n Self) -> Visited) -> Visited {
                TreeNode::apply(self, visit)
            }

            fn change_nodes(self, reach: Reach, change: &mut dyn FnMut(Self) -> Changed<Self>) -> Changed<Self> {
                match reach {
                    Reach::Down => TreeNode::transform_down(self, change),
                    Reach::Up => TreeNode::transform_up(self, change),
                    Reach::Children => TreeNode::map_children(self, change),
                }
            }
        }
    )*};
}

tree_walks!(Expr, LogicalPlan, Arc<dyn PhysicalExpr>, Arc<dyn ExecutionPlan>);

/// The walks that only a logical plan has. DataFusion's are inherent methods, so these need other names.
pub trait PlanWalk: Sized {
    /// Visits all nodes, also those of subqueries.
    fn visit_nested(&self, visit: &mut dyn FnMut(&Self) -> Visited) -> Visited;

    /// Changes all nodes, also those of subqueries, each before its children.
    fn change_nested_down(self, change: &mut dyn FnMut(Self) -> Changed<Self>) -> Changed<Self>;

    /// Changes all nodes, also those of subqueries, each after its children.
    fn change_nested_up(self, change: &mut dyn FnMut(Self) -> Changed<Self>) -> Changed<Self>;

    /// Visits the root's own expressions, but not their parts.
    fn visit_expressions(&self, visit: &mut dyn FnMut(&Expr) -> Visited) -> Visited;

    /// Changes the root's own expressions, but not their parts.
    fn change_expressions(self, change: &mut dyn FnMut(Expr) -> Changed<Expr>) -> Changed<Self>;

    /// Visits the subqueries in the root's own expressions.
    fn visit_subqueries(&self, visit: &mut dyn FnMut(&Self) -> Visited) -> Visited;

    /// Changes the subqueries in the root's own expressions.
    fn change_subqueries(self, change: &mut dyn FnMut(Self) -> Changed<Self>) -> Changed<Self>;
}

impl PlanWalk for LogicalPlan {
    fn visit_nested(&self, visit: &mut dyn FnMut(&Self) -> Visited) -> Visited {
        self.apply_with_subqueries(visit)
    }

    fn change_nested_down(self, change: &mut dyn FnMut(Self) -> Changed<Self>) -> Changed<Self> {
        self.transform_down_with_subqueries(change)
    }

    fn change_nested_up(self, change: &mut dyn FnMut(Self) -> Changed<Self>) -> Changed<Self> {
        self.transform_up_with_subqueries(change)
    }

    fn visit_expressions(&self, visit: &mut dyn FnMut(&Expr) -> Visited) -> Visited {
        self.apply_expressions(visit)
    }

    fn change_expressions(self, change: &mut dyn FnMut(Expr) -> Changed<Expr>) -> Changed<Self> {
        self.map_expressions(change)
    }

    fn visit_subqueries(&self, visit: &mut dyn FnMut(&Self) -> Visited) -> Visited {
        self.apply_subqueries(visit)
    }

    fn change_subqueries(self, change: &mut dyn FnMut(Self) -> Changed<Self>) -> Changed<Self> {
        self.map_subqueries(change)
    }
}
