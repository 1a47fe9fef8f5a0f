//! Walks a bound tree in the order of evaluation, and derives the collation of each expression and column. Wherever order matters, it
//! puts [`COLLATION_KEY`] around the operands. Equality needs no key, because all collations are deterministic.
//!
//! A part that has its keys stays as it is, so a statement may contain stored trees.

use super::derivation::Derivation;
use super::{is_named_row, passed};
use crate::Binder;
use proto::{Error, Result};
use tree::signatures::Kind;
use tree::{
    Action, Aggregate, ArrayTest, Body, COLLATE, COLLATION_KEY, COLLATION_TEXT, Call, Column, Comparison, Computed,
    Cte, CteRef, Expr, ExprKind, FromItem, JoinKind, MergeAction, Query, Rows, Select, SetCall, SortKey, Subquery,
    SubqueryKind, Write,
};
use types::{Collation, PgType};

impl Binder<'_> {
    pub(crate) fn collate_query(&mut self, query: &mut Query) -> Result<()> {
        if self.may_need_keys() { self.derive_query(query, None).map(drop) } else { Ok(()) }
    }

    pub(crate) fn collate_expression(&mut self, expr: &mut Expr) -> Result<()> {
        if self.may_need_keys() { self.derive(expr).map(drop) } else { Ok(()) }
    }

    pub(crate) fn collate_write(&mut self, write: &mut Write) -> Result<()> {
        if !self.may_need_keys() {
            return Ok(());
        }
        self.derive_ctes(&mut write.with)?;
        let mut exprs = Vec::<&mut Expr>::new();
        match &mut write.action {
            Action::Insert(insert) => {
                self.derive_query(&mut insert.rows, None)?;
                if let Some(update) = insert.conflict.as_mut().and_then(|conflict| conflict.update.as_mut()) {
                    exprs.extend(update.condition.as_mut());
                    exprs.extend(update.set.iter_mut().map(|(_, value)| value));
                }
            }
            Action::Change(change) => {
                self.derive_from(&mut change.from)?;
                exprs.extend(change.filter.as_mut());
                exprs.extend(change.set.iter_mut().flatten().map(|(_, value)| value));
            }
            Action::Merge(merge) => {
                self.derive_from(&mut merge.from)?;
                for clause in &mut merge.clauses {
                    exprs.push(&mut clause.condition);
                    match &mut clause.action {
                        MergeAction::Insert(row) => exprs.extend(row.iter_mut()),
                        MergeAction::Update(set) => exprs.extend(set.iter_mut().map(|(_, value)| value)),
                        MergeAction::Nothing | MergeAction::Delete => {}
                    }
                }
            }
        }
        self.derive_all(exprs)?;
        write.returning.iter_mut().try_for_each(|returning| self.collate_query(&mut returning.query))
    }

    fn may_need_keys(&self) -> bool {
        self.collations.are_used || self.default_collation().is_some()
    }

    fn default_collation(&self) -> Option<Collation> {
        self.environment.catalog.default_collation().filter(|_| !self.collations.is_stored)
    }

    /// Marks a stored expression within a statement, so that a later default collation cannot change its value. The mark is a
    /// COLLATE clause without a name. The walk removes it again.
    pub(crate) fn keeping_order(&self, mut stored: Expr) -> Expr {
        if self.default_collation().is_some() && stored.as_column().is_none() {
            stored.apply_collation(COLLATE, "");
        }
        stored
    }

    fn derive_ctes(&mut self, with: &mut [Cte]) -> Result<()> {
        for cte in with {
            let columns = self.derive_query(&mut cte.query, Some(cte.id))?;
            self.collations.ctes.insert(cte.id, columns);
        }
        Ok(())
    }

    /// Returns the derivations of its columns. If it is that of a `cte`, the right side of a UNION may read the left one.
    fn derive_query(&mut self, query: &mut Query, cte: Option<CteRef>) -> Result<Vec<Derivation>> {
        self.derive_ctes(&mut query.with)?;
        match &mut query.body {
            Body::Select(select) => self.derive_select(select)?,
            Body::Values(rows) => {
                for (at, column) in query.columns.iter().enumerate() {
                    let cells = self.derive_all(rows.iter_mut().filter_map(|row| row.get_mut(at)))?;
                    self.derive_column(column, cells)?;
                }
            }
            Body::SetOperation(operation) => {
                let left = self.derive_query(&mut operation.left, None)?;
                self.collations.ctes.extend(cte.map(|id| (id, left.clone())));
                let right = self.derive_query(&mut operation.right, None)?;
                for ((column, left), right) in query.columns.iter().zip(left).zip(right) {
                    self.derive_column(column, vec![left, right])?;
                }
            }
        }
        self.derive_sort(&mut query.order_by)?;
        self.derive_all(query.offset.iter_mut().chain(query.limit.iter_mut()))?;
        Ok(query.columns.iter().map(|column| self.collations.of(column.id)).collect())
    }

    fn derive_select(&mut self, select: &mut Select) -> Result<()> {
        select.from.iter_mut().try_for_each(|from| self.derive_from(from))?;
        self.derive_all(select.filter.as_mut())?;
        if let Some(grouping) = &mut select.grouping {
            self.derive_computed(&mut grouping.keys)?;
            for Computed { column, value } in &mut grouping.aggregates {
                self.derive_aggregate(value, column)?;
            }
        }
        self.derive_all(select.having.as_mut())?;
        for Computed { column, value } in &mut select.windows {
            self.derive_aggregate(&mut value.call, column)?;
            self.derive_all(value.partition_by.iter_mut())?;
            self.derive_sort(&mut value.order_by)?;
        }
        self.derive_all(select.qualify.as_mut())?;
        for set in select.sets.iter_mut().flatten() {
            self.derive_set(set)?;
        }
        self.derive_computed(&mut select.outputs)
    }

    fn derive_from(&mut self, from: &mut FromItem) -> Result<()> {
        match from {
            FromItem::Join(join) => {
                self.derive_from(&mut join.left)?;
                self.derive_from(&mut join.right)?;
                if let JoinKind::AsOf(nearest) = &mut join.kind {
                    self.derive(nearest)?;
                }
                self.derive_all(join.condition.as_mut()).map(drop)
            }
            FromItem::Source(source) => {
                let mut read = Vec::new();
                match &mut source.rows {
                    Rows::Relation(_) | Rows::Stored { .. } => {}
                    Rows::Query(query) => read = self.derive_query(query, None)?,
                    Rows::Cte(id) => read = self.collations.ctes.get(&*id).cloned().unwrap_or_default(),
                    Rows::Functions { calls, .. } => {
                        for set in calls {
                            self.derive_set(set)?;
                            read.extend(set.columns.iter().map(|column| self.collations.of(column.id)));
                        }
                    }
                }
                let mut columns = source.columns.iter().zip(read);
                columns.try_for_each(|(column, own)| self.derive_column(column, vec![own.implicit()]))
            }
        }
    }

    fn derive_set(&mut self, set: &mut SetCall) -> Result<()> {
        let args = self.derive_all(set.call.args.iter_mut())?;
        let routine = set.call.function.routine();
        if routine.is_some() {
            passed::mark(&mut set.call.args, &args)?;
        }
        let declared = routine.and_then(|own| self.collations.results.get(&own.oid)).cloned();
        // The fields of a routine's rows do not follow its arguments.
        let args = if routine.is_some() && set.columns.len() > 1 { Vec::new() } else { args };
        for (at, column) in set.columns.iter().enumerate() {
            let own = declared.as_ref().and_then(|all| all.get(at..)).map(|own| Derivation::declared(own, &column.ty));
            self.derive_column(column, own.map_or_else(|| args.clone(), |own| vec![own]))?;
        }
        Ok(())
    }

    fn derive_computed(&mut self, all: &mut [Computed<Expr>]) -> Result<()> {
        for Computed { column, value } in all {
            let own = self.derive(value)?;
            self.derive_column(column, vec![own])?;
        }
        Ok(())
    }

    fn derive_column(&mut self, column: &Column, operands: Vec<Derivation>) -> Result<()> {
        let derived = Derivation::common(operands, &column.ty)?;
        // A sampled table has become a query, and its columns keep what was noted for them.
        if !matches!(derived, Derivation::None) {
            self.collations.columns.insert(column.id, derived);
        }
        Ok(())
    }

    fn derive_sort(&mut self, keys: &mut [SortKey]) -> Result<()> {
        for key in keys {
            let names = self.derive(&mut key.expr)?.names_for_sort()?;
            add_key(&mut key.expr, names.as_deref());
        }
        Ok(())
    }

    fn derive_aggregate(&mut self, call: &mut Aggregate, column: &Column) -> Result<()> {
        let args = self.derive_all(call.args.iter_mut())?;
        let keys = self.derive_all(call.order_by.iter_mut().map(|key| &mut key.expr))?;
        self.derive_all(call.filter.as_mut())?;
        // The keys of an ordered-set aggregate are its arguments, and a user's functions sort them themselves.
        if !call.distinct && !call.function.is_own_ordered_set() {
            for (key, own) in call.order_by.iter_mut().zip(&keys) {
                add_key(&mut key.expr, own.names_for_sort()?.as_deref());
            }
        }
        if call.function.is_own_ordered_set() {
            let all = call.args.iter_mut().chain(call.order_by.iter_mut().map(|key| &mut key.expr));
            passed::mark(all, &[args.as_slice(), keys.as_slice()].concat())?;
        } else if call.function.routine().is_some() && (!call.distinct || keys.is_empty()) {
            passed::mark(&mut call.args, &args)?;
        }
        let name = call.function.name;
        match name {
            "min" | "max" | "mode" | "percentile_disc" if call.function.kind == Kind::Aggregate => {
                add_keys(call.args.iter_mut().take(1), args.iter().take(1).cloned())?;
            }
            "first" | "last" => add_keys(call.args.iter_mut().skip(1), args.iter().skip(1).cloned())?,
            // Distinct values are sorted as they are, also without ORDER BY.
            "array_agg" | "string_agg" | "json_agg" | "jsonb_agg" | "json_object_agg" | "jsonb_object_agg"
                if call.distinct =>
            {
                let values_count = if name == "string_agg" { 1 } else { args.len() };
                for (arg, own) in call.args.iter_mut().zip(&args).take(values_count) {
                    let sorted = call.order_by.iter().position(|key| key.is_argument(arg));
                    add_key(arg, sorted.map_or(own, |at| &keys[at]).names_for_sort()?.as_deref());
                }
            }
            _ if call.distinct && call.function.routine().is_some() && keys.iter().any(needs_key) => {
                return Err(Error::unsupported("DISTINCT with ORDER BY a collation in a user-defined aggregate")
                    .hint("Remove the duplicates in a subquery."));
            }
            _ => {}
        }
        self.derive_column(column, if call.function.kind == Kind::OrderedSet { keys } else { args })
    }

    fn derive_all<'e>(&mut self, exprs: impl IntoIterator<Item = &'e mut Expr>) -> Result<Vec<Derivation>> {
        exprs.into_iter().map(|expr| self.derive(expr)).collect()
    }

    fn derive(&mut self, expr: &mut Expr) -> Result<Derivation> {
        let derived = match expr.as_collation_call(COLLATE) {
            Some((stored, "")) => {
                *expr = stored.clone();
                let was_stored = std::mem::replace(&mut self.collations.is_stored, true);
                let derived = self.derive(expr);
                self.collations.is_stored = was_stored;
                derived?
            }
            _ => self.derive_from_operands(expr)?,
        };
        let derived = self.derivation_of_type(&expr.ty).unwrap_or(derived);
        Ok(match self.default_collation() {
            Some(default) => derived.or_default(default, &expr.ty),
            None => derived,
        })
    }

    fn derive_from_operands(&mut self, expr: &mut Expr) -> Result<Derivation> {
        let mut operands = self.derive_all(expr.children_mut())?;
        if let Some(collation) = expr.as_collation_call(COLLATE).and_then(|(_, name)| Collation::named(name)) {
            return Ok(Derivation::Explicit(collation));
        }
        match &mut expr.kind {
            ExprKind::Column(id) => return Ok(self.collations.of(*id)),
            ExprKind::Parameter(at) => return Ok(self.derivation_of_parameter(*at, &expr.ty)),
            ExprKind::Subquery(subquery) => operands = self.derive_subquery(subquery, operands)?,
            ExprKind::Row { .. } => return Ok(Derivation::Fields(operands)),
            ExprKind::Field(_, at) => {
                let Some(Derivation::Fields(fields)) = operands.pop() else { return Ok(Derivation::None) };
                operands.extend(fields.into_iter().nth(*at).map(Derivation::implicit));
            }
            ExprKind::Checked(_, domain @ Some(_)) => {
                let own = self.collation_of_domain(*domain);
                operands = own.map_or(operands, |own| vec![Derivation::Implicit(own)]);
            }
            // Only its results count.
            ExprKind::Case(case) => {
                let otherwise = case.otherwise.as_ref().and_then(|_| operands.pop());
                let first = usize::from(case.operand.is_some()) + 1;
                operands = operands.into_iter().skip(first).step_by(2).chain(otherwise).collect();
            }
            ExprKind::Compare { left, op, right }
            | ExprKind::Quantified { value: left, op: ArrayTest::Compare(op), array: right, .. }
                if is_ordering(*op) =>
            {
                add_keys([&mut **left, &mut **right], operands.clone())?;
            }
            ExprKind::Call(call) => {
                if call.function.routine().is_some() {
                    passed::mark(&mut call.args, &operands)?;
                    // The fields of a routine's result do not follow those of a named type.
                    for (own, _) in operands.iter_mut().zip(&call.args).filter(|(_, arg)| is_named_row(&arg.ty)) {
                        *own = Derivation::None;
                    }
                }
                if let Some(declared) = call.function.routine().and_then(|own| self.collations.results.get(&own.oid)) {
                    return Ok(Derivation::declared(declared, &expr.ty));
                }
                if let Some(names) = add_keys_of_call(call, &operands)? {
                    expr.apply_collation(COLLATION_TEXT, &names);
                }
            }
            _ => {}
        }
        Derivation::common(operands, &expr.ty)
    }

    /// Returns what the result is made of. `operands` are the derivations of the values that it compares.
    fn derive_subquery(&mut self, subquery: &mut Subquery, mut operands: Vec<Derivation>) -> Result<Vec<Derivation>> {
        let columns = self.derive_query(&mut subquery.query, None)?;
        operands.extend(columns.into_iter().map(Derivation::implicit));
        let SubqueryKind::Quantified { values, op, .. } = &mut subquery.kind else { return Ok(operands) };
        if let [value] = &mut values[..]
            && is_ordering(*op)
            && !value.is_collation_key()
            && let Some(names) = Derivation::common(operands, &value.ty)?.names()?
        {
            value.apply_collation(COLLATION_KEY, &names);
            subquery.query = self.over(subquery.query.clone(), |_, columns| {
                let mut key = columns[0].read();
                key.apply_collation(COLLATION_KEY, &names);
                Ok(vec![key])
            })?;
        }
        Ok(Vec::new())
    }
}

fn is_ordering(op: Comparison) -> bool {
    matches!(op, Comparison::Lt | Comparison::LtEq | Comparison::Gt | Comparison::GtEq)
}

fn needs_key(derivation: &Derivation) -> bool {
    !matches!(derivation.names(), Ok(None))
}

fn add_key(value: &mut Expr, names: Option<&str>) {
    if let Some(names) = names.filter(|_| !value.is_collation_key()) {
        value.apply_collation(COLLATION_KEY, names);
    }
}

/// For values that are compared with each other.
fn add_keys<'e>(
    values: impl IntoIterator<Item = &'e mut Expr>,
    derivations: impl IntoIterator<Item = Derivation>,
) -> Result<()> {
    let values = values.into_iter().collect::<Vec<_>>();
    let ty = values.first().map_or(&PgType::Void, |first| &first.ty);
    let names = Derivation::common(derivations, ty)?.names()?;
    values.into_iter().for_each(|value| add_key(value, names.as_deref()));
    Ok(())
}

/// Returns the names of the collations if the result has become a key too.
fn add_keys_of_call(call: &mut Call, args: &[Derivation]) -> Result<Option<String>> {
    let (count, returns_argument) = match call.function.implementation {
        _ if call.args.first().is_none_or(Expr::is_collation_key) => return Ok(None),
        "greatest" | "least" => (args.len(), true),
        "array_sort" => (1, true),
        "three_way_compare" | "width_bucket" => (args.len(), false),
        _ => return Ok(None),
    };
    add_keys(call.args.iter_mut().take(count), args.iter().take(count).cloned())?;
    let key = call.args[0].as_collation_call(COLLATION_KEY).filter(|_| returns_argument);
    Ok(key.map(|(_, names)| names.to_owned()))
}
