//! Walks over syntax trees. sqlparser's code for a walk is generic: for every type of visitor the compiler makes it anew, a
//! megabyte each time. Here it is made once, for a visitor that hands every step on to another one.

use sqlparser::ast::{
    Distinct, Expr, FunctionArg, FunctionArguments, GroupByExpr, Ident, NamedWindowDefinition, ObjectName, OrderBy,
    Query, Select, SelectItem, SetExpr, Statement, TableAlias, TableFactor, TableWithJoins, ValueWithSpan, Visit,
    VisitMut, Visitor, VisitorMut,
};
use std::ops::ControlFlow;

/// A part of a statement that can be walked over.
pub trait Tree {
    fn walk(&self, steps: &mut Steps<'_>) -> ControlFlow<()>;
    fn walk_mut(&mut self, steps: &mut StepsMut<'_>) -> ControlFlow<()>;
}

/// The only visitor that sqlparser meets.
pub struct Steps<'a>(&'a mut dyn Visitor<Break = ()>);
pub struct StepsMut<'a>(&'a mut dyn VisitorMut<Break = ()>);

/// A visitor, and what it broke off with.
struct Kept<'a, V, B> {
    visitor: &'a mut V,
    broke: Option<B>,
}

impl<V, B> Kept<'_, V, B> {
    fn keep(&mut self, step: impl FnOnce(&mut V) -> ControlFlow<B>) -> ControlFlow<()> {
        match step(self.visitor) {
            ControlFlow::Continue(()) => ControlFlow::Continue(()),
            ControlFlow::Break(with) => {
                self.broke = Some(with);
                ControlFlow::Break(())
            }
        }
    }
}

macro_rules! steps {
    ($($method:ident $node:ty),*) => {
        impl Visitor for Steps<'_> {
            type Break = ();
            $(fn $method(&mut self, node: &$node) -> ControlFlow<()> { self.0.$method(node) })*
        }
        impl VisitorMut for StepsMut<'_> {
            type Break = ();
            $(fn $method(&mut self, node: &mut $node) -> ControlFlow<()> { self.0.$method(node) })*
        }
        impl<V: Visitor> Visitor for Kept<'_, V, V::Break> {
            type Break = ();
            $(fn $method(&mut self, node: &$node) -> ControlFlow<()> { self.keep(|visitor| visitor.$method(node)) })*
        }
        impl<V: VisitorMut> VisitorMut for Kept<'_, V, V::Break> {
            type Break = ();
            $(fn $method(&mut self, node: &mut $node) -> ControlFlow<()> { self.keep(|visitor| visitor.$method(node)) })*
        }
    };
}

steps!(
    pre_visit_query Query, post_visit_query Query,
    pre_visit_select Select, post_visit_select Select,
    pre_visit_relation ObjectName, post_visit_relation ObjectName,
    pre_visit_table_factor TableFactor, post_visit_table_factor TableFactor,
    pre_visit_expr Expr, post_visit_expr Expr,
    pre_visit_statement Statement, post_visit_statement Statement,
    pre_visit_value ValueWithSpan, post_visit_value ValueWithSpan,
    pre_visit_ident Ident
);

macro_rules! trees {
    ($($node:ty),*) => {
        $(impl Tree for $node {
            fn walk(&self, steps: &mut Steps<'_>) -> ControlFlow<()> {
                Visit::visit(self, steps)
            }

            fn walk_mut(&mut self, steps: &mut StepsMut<'_>) -> ControlFlow<()> {
                VisitMut::visit(self, steps)
            }
        })*
    };
}

trees!(
    TableWithJoins,
    TableFactor,
    Statement,
    Query,
    SetExpr,
    Select,
    SelectItem,
    GroupByExpr,
    Distinct,
    NamedWindowDefinition,
    Expr,
    OrderBy,
    Ident,
    ObjectName,
    TableAlias,
    FunctionArg,
    FunctionArguments
);

impl<T: Tree> Tree for [T] {
    fn walk(&self, steps: &mut Steps<'_>) -> ControlFlow<()> {
        self.iter().try_for_each(|part| part.walk(steps))
    }

    fn walk_mut(&mut self, steps: &mut StepsMut<'_>) -> ControlFlow<()> {
        self.iter_mut().try_for_each(|part| part.walk_mut(steps))
    }
}

impl<T: Tree> Tree for Vec<T> {
    fn walk(&self, steps: &mut Steps<'_>) -> ControlFlow<()> {
        self.as_slice().walk(steps)
    }

    fn walk_mut(&mut self, steps: &mut StepsMut<'_>) -> ControlFlow<()> {
        self.as_mut_slice().walk_mut(steps)
    }
}

impl<T: Tree + ?Sized> Tree for Box<T> {
    fn walk(&self, steps: &mut Steps<'_>) -> ControlFlow<()> {
        self.as_ref().walk(steps)
    }

    fn walk_mut(&mut self, steps: &mut StepsMut<'_>) -> ControlFlow<()> {
        self.as_mut().walk_mut(steps)
    }
}

impl<T: Tree> Tree for Option<T> {
    fn walk(&self, steps: &mut Steps<'_>) -> ControlFlow<()> {
        self.as_slice().walk(steps)
    }

    fn walk_mut(&mut self, steps: &mut StepsMut<'_>) -> ControlFlow<()> {
        self.as_mut_slice().walk_mut(steps)
    }
}

/// Takes a visitor through the tree.
pub fn visit<V: Visitor>(tree: &(impl Tree + ?Sized), visitor: &mut V) -> ControlFlow<V::Break> {
    let mut kept = Kept { visitor, broke: None };
    let _ = tree.walk(&mut Steps(&mut kept));
    kept.broke.map_or(ControlFlow::Continue(()), ControlFlow::Break)
}

/// Takes a visitor through the tree that may change it.
pub fn visit_mut<V: VisitorMut>(tree: &mut (impl Tree + ?Sized), visitor: &mut V) -> ControlFlow<V::Break> {
    let mut kept = Kept { visitor, broke: None };
    let _ = tree.walk_mut(&mut StepsMut(&mut kept));
    kept.broke.map_or(ControlFlow::Continue(()), ControlFlow::Break)
}

struct Expressions<F>(F);

impl<B, F: FnMut(&Expr) -> ControlFlow<B>> Visitor for Expressions<F> {
    type Break = B;

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<B> {
        self.0(expr)
    }
}

/// Every expression, before its parts.
pub fn visit_expressions<B>(tree: &(impl Tree + ?Sized), step: impl FnMut(&Expr) -> ControlFlow<B>) -> ControlFlow<B> {
    visit(tree, &mut Expressions(step))
}

struct Relations<F>(F);

impl<B, F: FnMut(&ObjectName) -> ControlFlow<B>> Visitor for Relations<F> {
    type Break = B;

    fn pre_visit_relation(&mut self, relation: &ObjectName) -> ControlFlow<B> {
        self.0(relation)
    }
}

/// The name of every relation.
pub fn visit_relations<B>(
    tree: &(impl Tree + ?Sized),
    step: impl FnMut(&ObjectName) -> ControlFlow<B>,
) -> ControlFlow<B> {
    visit(tree, &mut Relations(step))
}
