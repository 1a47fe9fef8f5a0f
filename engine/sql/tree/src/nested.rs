//! The queries within a tree, and what each of them has by itself: its sources, its calls and the columns that it introduces.

use crate::signatures::Volatility;
use crate::{
    Aggregate, Body, Column, ColumnRef, CteRef, Distinct, Expr, ExprKind, FromEntry, FromItem, Query, Rows, SetCall,
    Subquery,
};
use std::collections::HashMap;

/// Writes each walk once, for shared and for mutable references.
macro_rules! walks {
    (
        $visit:ident, $parts:ident, $sources:ident, $calls:ident, $aggregates:ident, $introduced:ident,
        $children:ident, $expressions:ident, $iter:ident $(, $mut:tt)?
    ) => {
        impl Expr {
            /// Calls `step` for each query within it, outer ones first.
            pub fn $visit(&$($mut)? self, step: &mut dyn FnMut(&$($mut)? Query)) {
                self.$children().into_iter().for_each(|child| child.$visit(step));
                if let ExprKind::Subquery(subquery) = &$($mut)? self.kind {
                    subquery.query.$visit(step);
                }
            }
        }

        impl Query {
            /// Calls `step` for this query and for each one within it, outer ones first.
            pub fn $visit(&$($mut)? self, step: &mut dyn FnMut(&$($mut)? Query)) {
                self.$parts(step);
                self.$expressions().into_iter().for_each(|expr| expr.$visit(step));
            }

            /// Leaves out the queries within expressions.
            pub(crate) fn $parts(&$($mut)? self, step: &mut dyn FnMut(&$($mut)? Query)) {
                step(self);
                self.with.$iter().for_each(|cte| cte.query.$parts(step));
                if let Body::SetOperation(operation) = &$($mut)? self.body {
                    operation.left.$parts(step);
                    operation.right.$parts(step);
                }
                for source in self.$sources() {
                    if let Rows::Query(query) = &$($mut)? source.rows {
                        query.$parts(step);
                    }
                }
            }

            /// Those of its own FROM, from left to right.
            pub fn $sources(&$($mut)? self) -> Vec<&$($mut)? FromEntry> {
                match &$($mut)? self.body {
                    Body::Select(select) => select.from.$iter().flat_map(FromItem::$sources).collect(),
                    Body::Values(_) | Body::SetOperation(_) => Vec::new(),
                }
            }

            /// The calls in its own FROM, and the set-returning ones of its select list.
            pub fn $calls(&$($mut)? self) -> Vec<&$($mut)? SetCall> {
                let Body::Select(select) = &$($mut)? self.body else { return Vec::new() };
                let mut all = Vec::new();
                for source in select.from.$iter().flat_map(FromItem::$sources) {
                    if let Rows::Functions { calls, .. } = &$($mut)? source.rows {
                        all.extend(calls);
                    }
                }
                all.extend(select.sets.$iter().flatten());
                all
            }

            /// Its own calls of aggregates and of window functions.
            pub fn $aggregates(&$($mut)? self) -> Vec<&$($mut)? Aggregate> {
                let Body::Select(select) = &$($mut)? self.body else { return Vec::new() };
                let grouped = select.grouping.$iter().flat_map(|grouping| grouping.aggregates.$iter());
                let windows = select.windows.$iter().map(|window| &$($mut)? window.value.call);
                grouped.map(|aggregate| &$($mut)? aggregate.value).chain(windows).collect()
            }

            /// The columns of its own clauses, without those of presence. A column may come more than once.
            pub fn $introduced(&$($mut)? self) -> Vec<&$($mut)? Column> {
                let mut all = self.columns.$iter().collect::<Vec<_>>();
                let Body::Select(select) = &$($mut)? self.body else { return all };
                for source in select.from.$iter().flat_map(FromItem::$sources) {
                    all.extend(source.columns.$iter());
                    if let Rows::Functions { calls, .. } = &$($mut)? source.rows {
                        all.extend(calls.$iter().flat_map(|set| set.columns.$iter()));
                    }
                }
                if let Some(grouping) = &$($mut)? select.grouping {
                    all.extend(grouping.keys.$iter().map(|key| &$($mut)? key.column));
                    all.extend(grouping.aggregates.$iter().map(|aggregate| &$($mut)? aggregate.column));
                    all.extend(grouping.masks.$iter().map(|mask| &$($mut)? mask.column));
                }
                all.extend(select.windows.$iter().map(|window| &$($mut)? window.column));
                all.extend(select.sets.$iter().flatten().flat_map(|set| set.columns.$iter()));
                all.extend(select.outputs.$iter().map(|output| &$($mut)? output.column));
                all
            }
        }

        impl FromItem {
            /// From left to right.
            pub fn $sources(&$($mut)? self) -> Vec<&$($mut)? FromEntry> {
                let (mut found, mut rest) = (Vec::new(), vec![self]);
                while let Some(item) = rest.pop() {
                    match item {
                        FromItem::Source(source) => found.push(&$($mut)? **source),
                        FromItem::Join(join) => rest.extend([&$($mut)? join.right, &$($mut)? join.left]),
                    }
                }
                found
            }
        }
    };
}

walks!(visit_queries, visit_parts, sources, set_calls, aggregates, introduced, children, expressions, iter);
walks!(
    visit_queries_mut,
    visit_parts_mut,
    sources_mut,
    set_calls_mut,
    aggregates_mut,
    introduced_mut,
    children_mut,
    expressions_mut,
    iter_mut,
    mut
);

impl Query {
    /// Changes the id of each column that its own clauses introduce. The expressions that read them stay as they are.
    pub fn renumber_introduced(&mut self, renumbered: &mut dyn FnMut(ColumnRef) -> ColumnRef) {
        self.introduced_mut().into_iter().for_each(|column| column.id = renumbered(column.id));
        self.sources_mut().into_iter().for_each(|source| source.presence = source.presence.map(&mut *renumbered));
        if let Body::Select(select) = &mut self.body
            && let Distinct::On(outputs) = &mut select.distinct
        {
            outputs.iter_mut().for_each(|output| *output = renumbered(*output));
        }
    }

    /// The ids that it and the queries within it give out, in an order that depends only on its shape.
    fn own_ids(&self) -> (Vec<ColumnRef>, Vec<CteRef>) {
        let (mut columns, mut ctes) = (Vec::new(), Vec::new());
        self.visit_queries(&mut |query| {
            columns.extend(query.introduced().iter().map(|column| column.id));
            columns.extend(query.sources().iter().filter_map(|source| source.presence));
            ctes.extend(query.with.iter().map(|cte| cte.id));
        });
        (columns, ctes)
    }

    fn with_ids(mut self, columns: &HashMap<ColumnRef, ColumnRef>, ctes: &HashMap<CteRef, CteRef>) -> Query {
        let mut column = |id| columns.get(&id).copied().unwrap_or(id);
        let cte = |id| ctes.get(&id).copied().unwrap_or(id);
        self.visit_queries_mut(&mut |query| {
            query.renumber_introduced(&mut column);
            query.with.iter_mut().for_each(|own| own.id = cte(own.id));
            for source in query.sources_mut() {
                if let Rows::Cte(id) = &mut source.rows {
                    *id = cte(*id);
                }
            }
        });
        self.expressions_mut().into_iter().for_each(|expr| expr.renumber_reads(columns));
        self
    }
}

/// A subquery that is written twice gets other ids each time. Unless it is volatile, it is still the same expression, as a key of
/// GROUP BY or DISTINCT must be.
impl PartialEq for Subquery {
    fn eq(&self, other: &Subquery) -> bool {
        if self.kind != other.kind {
            return false;
        }
        let (own, others) = (self.query.own_ids(), other.query.own_ids());
        if own == others {
            return self.query == other.query;
        }
        let is_volatile = |expr: &&Expr| expr.volatility() == Volatility::Volatile;
        if own.0.len() != others.0.len() || self.query.expressions().iter().any(is_volatile) {
            return false;
        }
        let (columns, ctes) = (others.0.into_iter().zip(own.0).collect(), others.1.into_iter().zip(own.1).collect());
        self.query == other.query.clone().with_ids(&columns, &ctes)
    }
}
