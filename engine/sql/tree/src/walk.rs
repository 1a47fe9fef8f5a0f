//! The parts of expressions and queries, for reading and for changing.

use crate::{
    Aggregate, Body, ColumnRef, Expr, ExprKind, FrameBound, FromItem, JoinKind, Query, Rows, Select, SubqueryKind,
    Volatility, WindowCall,
};
use std::collections::HashMap;
use std::convert::Infallible;

/// Writes each walk once, for shared and for mutable references.
macro_rules! walks {
    ($children:ident, $expressions:ident, $collect:ident, $iter:ident $(, $mut:tt)?) => {
        impl Expr {
            /// Its operands. The expressions of a sub-query's own query are not among them.
            pub fn $children(&$($mut)? self) -> Vec<&$($mut)? Expr> {
                match &$($mut)? self.kind {
                    ExprKind::Column(_) | ExprKind::Parameter(_) | ExprKind::Constant(_) => Vec::new(),
                    ExprKind::Call(call) => call.args.$iter().collect(),
                    ExprKind::Cast(value, _) | ExprKind::Checked(value, _) | ExprKind::Not(value) | ExprKind::Field(value, _) => vec![value],
                    ExprKind::Is { value, .. } => vec![value],
                    ExprKind::And(all) | ExprKind::Or(all) | ExprKind::Array(all) => all.$iter().collect(),
                    ExprKind::Compare { left, right, .. } => vec![left, right],
                    ExprKind::Quantified { value, array, .. } => vec![value, array],
                    ExprKind::InList { value, items: rest, .. } | ExprKind::Element { array: value, subscripts: rest } => {
                        std::iter::once(&$($mut)? **value).chain(rest).collect()
                    }
                    ExprKind::Case(case) => {
                        let branches = case.branches.$iter().flat_map(|(when, then)| [when, then]);
                        case.operand.$iter().chain(branches).chain(case.otherwise.$iter()).collect()
                    }
                    ExprKind::Slice { array, bounds } => {
                        let bounds = bounds.$iter().flat_map(|(lower, upper)| lower.$iter().chain(upper));
                        std::iter::once(&$($mut)? **array).chain(bounds).collect()
                    }
                    ExprKind::Row { fields, presence } => {
                        fields.$iter().chain(presence.$iter().map(|presence| &$($mut)? **presence)).collect()
                    }
                    ExprKind::Subquery(subquery) => match &$($mut)? subquery.kind {
                        SubqueryKind::Quantified { values, .. } => values.$iter().collect(),
                        SubqueryKind::Scalar | SubqueryKind::Exists | SubqueryKind::Array => Vec::new(),
                    },
                }
            }
        }

        impl Aggregate {
            pub fn $expressions(&$($mut)? self) -> Vec<&$($mut)? Expr> {
                let keys = self.order_by.$iter().map(|key| &$($mut)? key.expr);
                self.args.$iter().chain(keys).chain(self.filter.$iter()).collect()
            }
        }

        impl WindowCall {
            pub fn $expressions(&$($mut)? self) -> Vec<&$($mut)? Expr> {
                let mut all = self.call.$expressions();
                all.extend(self.partition_by.$iter());
                all.extend(self.order_by.$iter().map(|key| &$($mut)? key.expr));
                for bound in self.frame.$iter().flat_map(|frame| [&$($mut)? frame.start, &$($mut)? frame.end]) {
                    if let FrameBound::Preceding(offset) | FrameBound::Following(offset) = bound {
                        all.push(offset);
                    }
                }
                all
            }
        }

        impl Query {
            /// The outermost expressions of all its clauses, and of the queries in its WITH, FROM and set operations.
            pub fn $expressions(&$($mut)? self) -> Vec<&$($mut)? Expr> {
                let mut all = Vec::new();
                self.$collect(&mut all);
                all
            }

            fn $collect<'a>(&'a $($mut)? self, all: &mut Vec<&'a $($mut)? Expr>) {
                self.with.$iter().for_each(|cte| cte.query.$collect(all));
                match &$($mut)? self.body {
                    Body::Select(select) => select.$collect(all),
                    Body::Values(rows) => all.extend(rows.$iter().flatten()),
                    Body::SetOperation(operation) => {
                        operation.left.$collect(all);
                        operation.right.$collect(all);
                    }
                }
                all.extend(self.order_by.$iter().map(|key| &$($mut)? key.expr));
                all.extend(self.offset.$iter().chain(self.limit.$iter()));
            }
        }

        impl Select {
            fn $collect<'a>(&'a $($mut)? self, all: &mut Vec<&'a $($mut)? Expr>) {
                self.from.$iter().for_each(|from| from.$collect(all));
                all.extend(self.filter.$iter());
                if let Some(grouping) = &$($mut)? self.grouping {
                    all.extend(grouping.keys.$iter().map(|key| &$($mut)? key.value));
                    all.extend(grouping.aggregates.$iter().flat_map(|aggregate| aggregate.value.$expressions()));
                }
                all.extend(self.having.$iter());
                all.extend(self.windows.$iter().flat_map(|window| window.value.$expressions()));
                all.extend(self.qualify.$iter());
                all.extend(self.sets.$iter().flatten().flat_map(|set| set.call.args.$iter()));
                all.extend(self.outputs.$iter().map(|output| &$($mut)? output.value));
            }
        }

        impl FromItem {
            pub fn $expressions(&$($mut)? self) -> Vec<&$($mut)? Expr> {
                let mut all = Vec::new();
                self.$collect(&mut all);
                all
            }

            fn $collect<'a>(&'a $($mut)? self, all: &mut Vec<&'a $($mut)? Expr>) {
                match self {
                    FromItem::Source(source) => match &$($mut)? source.rows {
                        Rows::Relation(_) | Rows::Stored { .. } | Rows::Cte(_) => {}
                        Rows::Query(query) => query.$collect(all),
                        Rows::Functions { calls, .. } => all.extend(calls.$iter().flat_map(|set| set.call.args.$iter())),
                    },
                    FromItem::Join(join) => {
                        join.left.$collect(all);
                        join.right.$collect(all);
                        if let JoinKind::AsOf(nearest) = &$($mut)? join.kind {
                            all.push(nearest);
                        }
                        all.extend(join.condition.$iter());
                    }
                }
            }
        }
    };
}

walks!(children, expressions, collect, iter);
walks!(children_mut, expressions_mut, collect_mut, iter_mut, mut);

impl Expr {
    /// Calls `step` for this expression and each of its parts, also within sub-queries.
    pub fn visit(&self, step: &mut dyn FnMut(&Expr)) {
        step(self);
        self.children().into_iter().for_each(|child| child.visit(step));
        if let ExprKind::Subquery(subquery) = &self.kind {
            subquery.query.visit(step);
        }
    }

    /// As [`Expr::visit`], but `step` may change what it is given, and says whether to go on into its parts.
    ///
    /// # Errors
    /// The first of `step`.
    pub fn rewrite<E>(&mut self, step: &mut dyn FnMut(&mut Expr) -> Result<bool, E>) -> Result<(), E> {
        if !step(self)? {
            return Ok(());
        }
        self.children_mut().into_iter().try_for_each(|child| child.rewrite(step))?;
        match &mut self.kind {
            ExprKind::Subquery(subquery) => {
                subquery.query.expressions_mut().into_iter().try_for_each(|expr| expr.rewrite(step))
            }
            _ => Ok(()),
        }
    }

    /// As [`Expr::rewrite`], for a `step` that cannot fail and always goes on into the parts.
    pub fn visit_mut(&mut self, step: &mut dyn FnMut(&mut Expr)) {
        let Ok(()) = self.rewrite::<Infallible>(&mut |part| {
            step(part);
            Ok(true)
        });
    }

    /// Changes the id of each column that it reads and that has a new one in `ids`.
    pub fn renumber_reads(&mut self, ids: &HashMap<ColumnRef, ColumnRef>) {
        self.visit_mut(&mut |part| {
            if let ExprKind::Column(id) = &mut part.kind {
                *id = ids.get(id).copied().unwrap_or(*id);
            }
        });
    }

    /// That of the most volatile function that it calls.
    pub fn volatility(&self) -> Volatility {
        let mut most = Volatility::Immutable;
        self.visit(&mut |part| {
            if let ExprKind::Call(call) = &part.kind {
                most = most.max(call.function.volatility);
            }
        });
        most
    }
}

impl Query {
    /// Calls `step` for every expression, also within sub-queries.
    pub fn visit(&self, step: &mut dyn FnMut(&Expr)) {
        self.expressions().into_iter().for_each(|expr| expr.visit(step));
    }
}
