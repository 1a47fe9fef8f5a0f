//! Walks over queries, writes and expressions. Other statements have no children here.

use super::{
    CommonTableExpr, DistinctClause, Expr, ExprKind, FrameBound, FuncCall, GroupClause, GroupingSet, Indices,
    InferClause, JoinQual, MergeAction, Over, RangeVar, ResTarget, SelectClause, SelectStmt, Selector, SetClause,
    SetTarget, SimpleSelect, SortBy, Statement, SubLinkKind, TableRef, WindowDef, WithClause,
};

/// The kinds of nodes at which a walk stops.
#[derive(Debug, Clone, Copy)]
pub enum Node<'a> {
    Statement(&'a Statement),
    SelectStmt(&'a SelectStmt),
    SelectClause(&'a SelectClause),
    CommonTableExpr(&'a CommonTableExpr),
    TableRef(&'a TableRef),
    RangeVar(&'a RangeVar),
    GroupingSet(&'a GroupingSet),
    Expr(&'a Expr),
}

impl<'a> Node<'a> {
    /// Passes this node and all below it to `step`, each before its children.
    pub fn visit(self, step: &mut dyn FnMut(Node<'a>)) {
        step(self);
        self.for_each_child(&mut |child| child.visit(step));
    }

    /// The first answer that `test` gives, in the order of [`Node::visit`].
    pub fn find_map<T>(self, mut test: impl FnMut(Node<'a>) -> Option<T>) -> Option<T> {
        let mut found = None;
        self.visit(&mut |node| found = found.take().or_else(|| test(node)));
        found
    }

    pub fn any(self, mut test: impl FnMut(Node<'a>) -> bool) -> bool {
        self.find_map(|node| test(node).then_some(())).is_some()
    }

    /// The queries of a WITH come first. A statement that is a query has the children of that query.
    pub fn for_each_child(self, step: &mut dyn FnMut(Node<'a>)) {
        let children = &mut Children(step);
        match self {
            Node::Statement(Statement::Select(query)) => children.query(query),
            Node::SelectClause(SelectClause::Parenthesized(query)) => children.node(Node::SelectStmt(query)),
            Node::Statement(statement) => children.with(statement.with()).write(statement),
            Node::SelectStmt(query) => children.query(query),
            Node::SelectClause(SelectClause::Select(select)) => children.select(select),
            Node::SelectClause(SelectClause::Values(rows)) => children.exprs(rows.iter().flatten()),
            Node::SelectClause(SelectClause::SetOperation(both)) => {
                children.nodes([&both.left, &both.right], Node::SelectClause)
            }
            Node::CommonTableExpr(cte) => {
                children.node(Node::Statement(&cte.query)).exprs(cte.cycle.iter().flat_map(|it| &it.values).flatten())
            }
            Node::TableRef(table) => children.table(table),
            Node::RangeVar(relation) => children.exprs(&relation.as_of),
            Node::GroupingSet(GroupingSet::Empty) => children,
            Node::GroupingSet(GroupingSet::Simple(key)) => children.expr(key),
            Node::GroupingSet(GroupingSet::Rollup(keys) | GroupingSet::Cube(keys)) => children.exprs(keys),
            Node::GroupingSet(GroupingSet::Sets(sets)) => children.nodes(sets, Node::GroupingSet),
            Node::Expr(expr) => children.operands(expr),
        };
    }
}

/// Each method passes the nodes within its argument to the function.
struct Children<'a, 'f>(&'f mut dyn FnMut(Node<'a>));

impl<'a> Children<'a, '_> {
    fn node(&mut self, node: Node<'a>) -> &mut Self {
        self.0(node);
        self
    }

    fn nodes<T>(&mut self, all: impl IntoIterator<Item = T>, node: impl Fn(T) -> Node<'a>) -> &mut Self {
        all.into_iter().map(node).fold(self, Self::node)
    }

    fn expr(&mut self, expr: &'a Expr) -> &mut Self {
        self.node(Node::Expr(expr))
    }

    fn exprs(&mut self, exprs: impl IntoIterator<Item = &'a Expr>) -> &mut Self {
        self.nodes(exprs, Node::Expr)
    }

    fn keys(&mut self, keys: &'a [SortBy]) -> &mut Self {
        self.exprs(keys.iter().map(|key| &key.expr))
    }

    fn targets(&mut self, targets: &'a [ResTarget]) -> &mut Self {
        self.exprs(targets.iter().map(|target| &target.value))
    }

    fn with(&mut self, with: Option<&'a WithClause>) -> &mut Self {
        self.nodes(with.into_iter().flat_map(|with| &with.ctes), Node::CommonTableExpr)
    }

    fn query(&mut self, query: &'a SelectStmt) -> &mut Self {
        self.with(query.with.as_ref()).node(Node::SelectClause(&query.body));
        self.keys(&query.order_by).exprs(&query.limit).exprs(&query.offset)
    }

    fn select(&mut self, select: &'a SimpleSelect) -> &mut Self {
        if let Some(DistinctClause::On(keys)) = &select.distinct {
            self.exprs(keys);
        }
        self.targets(&select.targets).nodes(&select.from, Node::TableRef).exprs(&select.condition);
        if let Some(GroupClause::Items { items, .. }) = &select.group_by {
            self.nodes(items, Node::GroupingSet);
        }
        self.exprs(&select.having).exprs(&select.qualify);
        select.windows.iter().map(|(_, window)| window).fold(self, Self::window)
    }

    fn table(&mut self, table: &'a TableRef) -> &mut Self {
        match table {
            TableRef::RangeVar(relation) => self.node(Node::RangeVar(relation)),
            TableRef::RangeTableSample { relation, percentage, seed: _ } => {
                self.node(Node::RangeVar(relation)).expr(percentage)
            }
            TableRef::RangeSubselect { query, .. } => self.node(Node::SelectStmt(query)),
            TableRef::RangeFunction(function) => self.call(&function.call),
            TableRef::RowsFrom { functions, .. } => functions.iter().map(|it| &it.call).fold(self, Self::call),
            TableRef::JoinExpr(join) => {
                self.nodes([&join.left, &join.right], Node::TableRef).exprs(&join.match_condition);
                if let JoinQual::On(condition) = &join.qual { self.expr(condition) } else { self }
            }
        }
    }

    fn write(&mut self, statement: &'a Statement) -> &mut Self {
        match statement {
            Statement::Insert(insert) => {
                self.node(Node::RangeVar(&insert.relation)).columns(&insert.columns);
                self.nodes(insert.source.as_deref(), Node::SelectStmt);
                if let Some(conflict) = &insert.on_conflict {
                    if let Some(InferClause::Index { items, condition }) = &conflict.infer {
                        self.exprs(items).exprs(condition);
                    }
                    self.set(&conflict.set).exprs(&conflict.condition);
                }
                self.targets(&insert.returning)
            }
            Statement::Update(update) => {
                self.node(Node::RangeVar(&update.relation)).set(&update.set).nodes(&update.from, Node::TableRef);
                self.exprs(&update.condition).targets(&update.returning)
            }
            Statement::Delete(delete) => {
                self.node(Node::RangeVar(&delete.relation)).nodes(&delete.using, Node::TableRef);
                self.exprs(&delete.condition).targets(&delete.returning)
            }
            Statement::Merge(merge) => {
                self.node(Node::RangeVar(&merge.relation)).node(Node::TableRef(&merge.source)).expr(&merge.condition);
                merge.clauses.iter().fold(self, |this, clause| match (this.exprs(&clause.condition), &clause.action) {
                    (this, MergeAction::Nothing | MergeAction::Delete) => this,
                    (this, MergeAction::Update(set)) => this.set(set),
                    (this, MergeAction::Insert { columns, values, .. }) => this.columns(columns).exprs(values),
                })
            }
            _ => self,
        }
    }

    fn set(&mut self, clauses: &'a [SetClause]) -> &mut Self {
        clauses.iter().fold(self, |this, clause| match clause {
            SetClause::Single(column, value) => this.columns(std::slice::from_ref(column)).expr(value),
            SetClause::Multiple(_, row) => this.expr(row),
        })
    }

    fn columns(&mut self, columns: &'a [SetTarget]) -> &mut Self {
        columns.iter().flat_map(|column| &column.subscripts).fold(self, Self::indices)
    }

    fn indices(&mut self, indices: &'a Indices) -> &mut Self {
        match indices {
            Indices::Index(index) => self.expr(index),
            Indices::Slice(lower, upper) => self.exprs(lower).exprs(upper),
        }
    }

    fn operands(&mut self, expr: &'a Expr) -> &mut Self {
        use ExprKind::*;
        match &expr.kind {
            Const(_) | ParamRef(_) | ColumnRef(_) | Star(_) | SqlValueFunction(_) | SetToDefault | CurrentOfExpr(_) => {
                self
            }
            PrefixOp { arg, .. } | Not(arg) | NullTest { arg, .. } | BooleanTest { arg, .. } => self.expr(arg),
            TypeCast { arg, .. } | CollateClause { arg, .. } => self.expr(arg),
            Op { left, right, .. } | Distinct { left, right, .. } | Overlaps { left, right } => {
                self.expr(left).expr(right)
            }
            BoolExpr { args, .. } | ArrayExpr(args) | RowExpr { fields: args, .. } => self.exprs(args),
            Indirection { arg, path } => path.iter().fold(self.expr(arg), |this, selector| match selector {
                Selector::Indices(indices) => this.indices(indices),
                Selector::Field(_) | Selector::Star => this,
            }),
            OpQuantified { test, array } => self.expr(&test.left).expr(array),
            Between { arg, low, high, .. } => self.expr(arg).expr(low).expr(high),
            In { arg, list, .. } => self.expr(arg).exprs(list),
            Like { arg, pattern, escape, .. } => self.expr(arg).expr(pattern).exprs(escape.as_deref()),
            CaseExpr { arg, whens, otherwise } => {
                let branches = whens.iter().flat_map(|when| [&when.condition, &when.result]);
                self.exprs(arg.as_deref()).exprs(branches).exprs(otherwise.as_deref())
            }
            FuncCall(call) => self.call(call),
            SubLink { kind: SubLinkKind::Quantified(test), query } => {
                self.expr(&test.left).node(Node::SelectStmt(query))
            }
            SubLink { query, .. } => self.node(Node::SelectStmt(query)),
        }
    }

    fn call(&mut self, call: &'a FuncCall) -> &mut Self {
        self.exprs(call.args.iter().map(|arg| &arg.value));
        self.keys(&call.order_by).keys(&call.within_group).exprs(&call.filter);
        if let Some(Over::Window(window)) = &call.over { self.window(window) } else { self }
    }

    fn window(&mut self, window: &'a WindowDef) -> &mut Self {
        let bounds = window.frame.iter().flat_map(|frame| [&frame.start].into_iter().chain(&frame.end));
        self.exprs(&window.partition_by).keys(&window.order_by).exprs(bounds.filter_map(|bound| match bound {
            FrameBound::CurrentRow => None,
            FrameBound::Preceding(offset) | FrameBound::Following(offset) => offset.as_ref(),
        }))
    }
}
