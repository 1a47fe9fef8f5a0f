//! ORDER BY and DISTINCT. A key by itself may be the name or the position of an output; within an expression, a name is
//! first of all an input column's.

use super::select::Outputs;
use super::selection;
use crate::expr::{sort_key, whole_number};
use crate::scope::Clause;
use crate::{Binder, errors};
use proto::Result;
use syntax::ast;
use tree::{Column, Computed, Distinct, Expr, FromItem, Query, Select, SortKey};

impl Binder<'_> {
    pub(super) fn order_by(&mut self, outputs: &mut Outputs, written: &[ast::SortBy]) -> Result<Vec<SortKey>> {
        let mut keys: Vec<SortKey> = Vec::new();
        for key in written {
            let column = self.key_for("ORDER BY", outputs, &key.expr)?;
            if keys.iter().all(|before| before.expr.uncollated() != column.uncollated()) {
                keys.push(sort_key(column, key)?);
            }
        }
        Ok(keys)
    }

    /// Reads the output that a key means. As an extension, a COLLATE may follow a position, or an output of SELECT DISTINCT.
    fn key_for(&mut self, clause: &str, outputs: &mut Outputs, written: &ast::Expr) -> Result<Expr> {
        if let ast::ExprKind::CollateClause { arg, collation } = &written.kind
            && !outputs.written.contains(&Some(written))
        {
            let at = match &arg.kind {
                _ if whole_number(arg).is_some() => output_named(clause, outputs.shown(), arg)?,
                ast::ExprKind::ColumnRef(_) => {
                    let value = self.value(arg)?;
                    outputs.all.iter().position(|output| output.value == value)
                }
                _ => outputs.written.iter().position(|own| *own == Some(&**arg)),
            };
            if let Some(at) = at {
                self.type_output(&mut outputs.all[at])?;
                return self.collated(outputs.all[at].column.read(), collation);
            }
        }
        let count = outputs.all.len();
        let mut key = self.output_for(clause, outputs, written)?.read();
        // An output that is added for the key leaves its COLLATE to the key too.
        if let Some(added) = outputs.all.get_mut(count)
            && let Some((value, name)) = added.value.as_collation_call(tree::COLLATE)
        {
            key.apply_collation(tree::COLLATE, name);
            added.value = value.clone();
        }
        Ok(key)
    }

    /// The output that a key means. It is added if the select list does not have it.
    fn output_for(&mut self, clause: &str, outputs: &mut Outputs, written: &ast::Expr) -> Result<Column> {
        let named = output_named(clause, outputs.shown(), written).map_err(|error| self.located(error, written))?;
        let at = match named
            .or_else(|| outputs.written.iter().position(|own| *own == Some(written)))
            .or_else(|| outputs.added.iter().find(|(own, _)| own == written).map(|(_, at)| *at))
        {
            Some(at) => at,
            None => {
                let value = self.value(written)?;
                outputs.all.iter().position(|output| output.value == value).unwrap_or_else(|| {
                    outputs.added.push((written.clone(), outputs.all.len()));
                    outputs.all.push(self.computed(self.column_name(written), value));
                    outputs.all.len() - 1
                })
            }
        };
        self.type_output(&mut outputs.all[at])?;
        Ok(outputs.all[at].column.clone())
    }

    /// Appends to `order_by` the keys of DISTINCT ON that it lacks, unless they would break the ties of the limit.
    pub(super) fn distinct(
        &mut self,
        outputs: &mut Outputs,
        written: Option<&ast::DistinctClause>,
        order_by: &mut Vec<SortKey>,
        with_ties: bool,
    ) -> Result<Distinct> {
        let written = match written {
            None => return Ok(Distinct::No),
            Some(ast::DistinctClause::On(keys)) => keys,
            Some(ast::DistinctClause::Rows) if outputs.all.len() > outputs.shown().len() => {
                let message = "for SELECT DISTINCT, ORDER BY expressions must appear in select list";
                return Err(errors::bad_reference(message));
            }
            Some(ast::DistinctClause::Rows) if outputs.all.is_empty() => {
                return Err(errors::syntax("SELECT DISTINCT must have at least one column"));
            }
            Some(ast::DistinctClause::Rows) => {
                outputs.all.iter_mut().try_for_each(|output| self.type_output(output))?;
                return Ok(Distinct::All);
            }
        };
        self.unrepeatable_count += 1;
        let mut keys: Vec<Expr> = Vec::new();
        for key in written {
            let key = self.key_for("DISTINCT ON", outputs, key)?.uncollated().clone();
            if !keys.contains(&key) {
                keys.push(key);
            }
        }
        if order_by.is_empty() {
            return Ok(Distinct::On(keys.iter().filter_map(Expr::as_column).collect()));
        }
        let unsorted = keys.iter().filter(|key| order_by.iter().all(|sorted| sorted.expr.uncollated() != *key));
        let unsorted = unsorted.map(|key| SortKey { expr: key.clone(), descending: false, nulls_first: false });
        let all = order_by.iter().cloned().chain(unsorted).collect::<Vec<_>>();
        if !all[..keys.len()].iter().all(|sorted| keys.contains(sorted.expr.uncollated())) {
            return Err(errors::bad_reference(
                "SELECT DISTINCT ON expressions must match initial ORDER BY expressions",
            ));
        }
        let on = all[..keys.len()].iter().filter_map(|key| key.expr.uncollated().as_column()).collect();
        if !with_ties {
            *order_by = all;
        }
        Ok(Distinct::On(on))
    }

    /// ORDER BY after VALUES or a set operation, which sees the columns of the result.
    pub(super) fn sort_result(&mut self, query: &mut Query, written: &[ast::SortBy]) -> Result<()> {
        self.show_columns(&query.columns);
        self.level().clause = Clause::Values;
        let shown = query.columns.iter().map(|column| Computed { column: column.clone(), value: column.read() });
        let shown = shown.collect::<Vec<_>>();
        for key in written {
            let (bare, collation) = key.expr.split_collation();
            let value = match output_named("ORDER BY", &shown, bare).map_err(|error| self.located(error, bare))? {
                Some(at) => shown[at].value.clone(),
                None => self.value(bare)?,
            };
            let value = collation.into_iter().try_fold(value, |value, name| self.collated(value, name))?;
            query.order_by.push(sort_key(value, key)?);
        }
        Ok(())
    }

    /// `(SELECT …) ORDER BY …`, as a SELECT from it.
    pub(super) fn sorted_anew(&mut self, query: Query, written: &[ast::SortBy]) -> Result<Query> {
        let source = self.derived(query);
        self.level().clause = Clause::Values;
        let all = source.columns.iter().map(|column| self.computed(&column.name, column.read())).collect::<Vec<_>>();
        let mut outputs = Outputs { written: vec![None; all.len()], all, added: Vec::new() };
        let order_by = self.order_by(&mut outputs, written)?;
        let shown_count = outputs.shown().len();
        let from = Some(FromItem::Source(Box::new(source)));
        let mut query = Query { order_by, ..selection(Select { from, outputs: outputs.all, ..Select::default() }) };
        query.columns.truncate(shown_count);
        Ok(query)
    }
}

/// The position of the output that a key names or counts to.
///
/// # Errors
/// `42702` when different outputs have the name, `42P10` for a number that is no position.
pub(super) fn output_named(clause: &str, outputs: &[Computed<Expr>], written: &ast::Expr) -> Result<Option<usize>> {
    if let Some(number) = whole_number(written) {
        let at = usize::try_from(number.saturating_sub(1)).ok().filter(|at| *at < outputs.len());
        return at
            .map(Some)
            .ok_or_else(|| errors::bad_reference(format!("{clause} position {number} is not in select list")));
    }
    let Some(name) = written.as_name() else { return Ok(None) };
    let mut found = outputs.iter().enumerate().filter(|(_, output)| output.column.name == name);
    let Some((at, first)) = found.next() else { return Ok(None) };
    match found.all(|(_, other)| other.value == first.value) {
        true => Ok(Some(at)),
        false => Err(errors::ambiguous_column(format!("{clause} \"{name}\" is ambiguous"))),
    }
}
