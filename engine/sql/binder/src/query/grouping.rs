//! GROUP BY: its keys and grouping sets, and what the later clauses may read once the rows are grouped.

use super::ordering::output_named;
use super::select::Outputs;
use crate::scope::{Clause, Role, find_column};
use crate::{Binder, errors};
use proto::{Error, Result, SqlState};
use std::collections::HashSet;
use syntax::ast::{Expr as Written, ExprKind as Form, GroupClause, GroupingSet};
use tree::{ColumnRef, Computed, Expr, ExprKind, FromEntry, FromItem, Grouping, JoinKind, Rows, Select};

/// PostgreSQL's limits.
const SETS_MAX: usize = 4096;
const CUBE_ELEMENTS_MAX: usize = 12;

/// Grouping sets, as positions of keys.
type Sets = Vec<Vec<usize>>;

/// The GROUP BY clause.
#[derive(Default)]
pub(super) struct Groups {
    keys: Vec<Key>,
    /// None without the clause.
    sets: Sets,
}

struct Key {
    value: Expr,
    /// The output that it is. Two outputs with equal expressions are different keys of grouping sets.
    output: Option<usize>,
}

impl Binder<'_> {
    pub(super) fn group_by(&mut self, outputs: &mut Outputs, written: Option<&GroupClause>) -> Result<Groups> {
        let mut groups = Groups::default();
        let (items, distinct) = match written {
            None => return Ok(groups),
            Some(GroupClause::Items { items, distinct }) => (items, *distinct),
            // As an extension, GROUP BY ALL groups by the outputs that have no aggregate.
            Some(GroupClause::All) => {
                let plain = (0..outputs.shown().len()).filter(|at| self.check_key(&outputs.all[*at].value).is_ok());
                let keys = plain.collect::<Vec<_>>().into_iter().map(|at| self.key_of_output(&mut groups, outputs, at));
                let keys = keys.collect::<Result<_>>()?;
                return Ok(Groups { sets: vec![keys], ..groups });
            }
        };
        let mut sets: Sets = vec![Vec::new()];
        for item in items {
            let own = self.in_clause(Clause::GroupBy, |binder| binder.sets_of(&mut groups, outputs, item))?;
            check_sets_count(sets.len() * own.len())?;
            sets = sets.iter().flat_map(|before| own.iter().map(move |set| [&before[..], set].concat())).collect();
        }
        for set in &mut sets {
            set.sort_unstable();
            set.dedup();
        }
        if distinct {
            let mut seen = HashSet::new();
            sets.retain(|set| seen.insert(set.clone()));
        }
        Ok(Groups { sets, ..groups })
    }

    fn sets_of(&mut self, groups: &mut Groups, outputs: &mut Outputs, item: &GroupingSet) -> Result<Sets> {
        let elements = match item {
            GroupingSet::Empty => return Ok(vec![Vec::new()]),
            GroupingSet::Simple(key) => return Ok(vec![self.keys_of(groups, outputs, std::slice::from_ref(key))?]),
            GroupingSet::Rollup(elements) | GroupingSet::Cube(elements) => elements,
            GroupingSet::Sets(elements) => {
                let mut sets = Sets::new();
                for element in elements {
                    sets.extend(self.sets_of(groups, outputs, element)?);
                    check_sets_count(sets.len())?;
                }
                return Ok(sets);
            }
        };
        check_sets_count(elements.len())?;
        let elements = elements.chunks(1).map(|keys| self.keys_of(groups, outputs, keys)).collect::<Result<Sets>>()?;
        match item {
            GroupingSet::Rollup(_) => Ok((0..=elements.len()).rev().map(|count| elements[..count].concat()).collect()),
            _ if elements.len() > CUBE_ELEMENTS_MAX => {
                Err(Error::new(SqlState::TOO_MANY_COLUMNS, format!("CUBE is limited to {CUBE_ELEMENTS_MAX} elements")))
            }
            _ => {
                let chosen = |mask: usize| {
                    let kept = elements.iter().rev().enumerate().filter(|(at, _)| mask & (1 << at) != 0);
                    kept.flat_map(|(_, keys)| keys.iter().copied()).collect()
                };
                Ok((0..1 << elements.len()).rev().map(chosen).collect())
            }
        }
    }

    /// `(a, b)` is two keys.
    fn keys_of(&mut self, groups: &mut Groups, outputs: &mut Outputs, written: &[Written]) -> Result<Vec<usize>> {
        let mut keys = Vec::new();
        for key in written {
            match &key.kind {
                Form::RowExpr { fields: inner, has_keyword: false } => {
                    keys.extend(self.keys_of(groups, outputs, inner)?)
                }
                _ => keys.push(self.key(groups, outputs, key).map_err(|error| self.located(error, key))?),
            }
        }
        Ok(keys)
    }

    /// A name is an input column's before it is an output's.
    fn key(&mut self, groups: &mut Groups, outputs: &mut Outputs, written: &Written) -> Result<usize> {
        let is_input = match written.as_name() {
            Some(name) => find_column(&self.level().namespace.columns, name)?.is_some(),
            None => false,
        };
        let named = if is_input { None } else { output_named("GROUP BY", outputs.shown(), written)? };
        let same = || outputs.written.iter().position(|own| *own == Some(written));
        if let Some(at) = named.or_else(same) {
            return self.key_of_output(groups, outputs, at);
        }
        let value = self.value(written)?;
        if let Some(at) = outputs.all.iter().position(|output| output.value == value) {
            return self.key_of_output(groups, outputs, at);
        }
        // Equality is the same in all collations.
        if let Form::CollateClause { arg, .. } = &written.kind {
            return self.key(groups, outputs, arg);
        }
        self.check_key(&value)?;
        Ok(groups.position(Key { value, output: None }))
    }

    fn key_of_output(&mut self, groups: &mut Groups, outputs: &mut Outputs, at: usize) -> Result<usize> {
        self.type_output(&mut outputs.all[at])?;
        self.check_key(&outputs.all[at].value)?;
        Ok(groups.position(Key { value: outputs.all[at].value.clone(), output: Some(at) }))
    }

    fn check_key(&self, value: &Expr) -> Result<()> {
        self.roles_read([value], self.depth()).into_iter().try_for_each(|role| match role {
            Role::Aggregate => Err(errors::grouping("aggregate functions are not allowed in GROUP BY")),
            Role::Window => Err(errors::windowing("window functions are not allowed in GROUP BY")),
            Role::Input | Role::Set(_) | Role::Output => Ok(()),
        })
    }

    /// Gives `select` its grouping, if it has one, and makes its later clauses read that.
    pub(super) fn group(&mut self, select: &mut Select, groups: Groups) -> Result<()> {
        let level = self.level();
        let (aggregates, masks) = (std::mem::take(&mut level.aggregates), std::mem::take(&mut level.masks));
        if groups.sets.is_empty() && aggregates.is_empty() && masks.is_empty() && select.having.is_none() {
            return Ok(());
        }
        self.move_grouped_sets(select, &groups);
        let mut grouping =
            Grouping { sets: Some(groups.sets).filter(|sets| sets.len() > 1), aggregates, ..Grouping::default() };
        let mut of_outputs = Vec::new();
        for Key { value, output } in groups.keys {
            let known = grouping.keys.iter().position(|key| grouping.sets.is_none() && key.value == value);
            let at = known.unwrap_or_else(|| {
                let name = output.map_or("key", |at| &select.outputs[at].column.name);
                grouping.keys.push(self.computed(name, value));
                grouping.keys.len() - 1
            });
            of_outputs.extend(output.map(|output| (output, at)));
        }
        for (output, at) in of_outputs {
            select.outputs[output].value = grouping.keys[at].column.read();
        }
        for Computed { column, value } in masks {
            let message = "arguments to GROUPING must be grouping expressions of the associated query level";
            let keys = value.iter().map(|argument| grouping.keys.iter().position(|key| key.value == *argument));
            let value = keys.collect::<Option<_>>().ok_or_else(|| errors::grouping(message))?;
            grouping.masks.push(Computed { column, value });
        }
        let mut later = select.outputs.iter_mut().map(|output| &mut output.value).collect::<Vec<_>>();
        later.extend(select.windows.iter_mut().flat_map(|window| window.value.expressions_mut()));
        later.extend(select.sets.iter_mut().flatten().flat_map(|set| &mut set.call.args));
        later.extend(select.having.iter_mut().chain(&mut select.qualify));
        for expr in later {
            self.read_groups(expr, &mut grouping)?;
        }
        self.read_groups_directly(&mut grouping, 0)?;
        select.grouping = Some(grouping);
        Ok(())
    }

    /// Makes the direct arguments of users' ordered-set aggregates read the keys, from the aggregate at `start` on.
    pub(super) fn read_groups_directly(&mut self, grouping: &mut Grouping, start: usize) -> Result<()> {
        let mut aggregates = std::mem::take(&mut grouping.aggregates);
        for call in aggregates[start..].iter_mut().filter(|call| call.value.function.is_own_ordered_set()) {
            call.value.args.iter_mut().try_for_each(|arg| self.read_groups(arg, grouping))?;
        }
        grouping.aggregates = aggregates;
        Ok(())
    }

    /// Replaces each part of `expr` that is a key by the key's column.
    pub(super) fn read_groups(&mut self, expr: &mut Expr, grouping: &mut Grouping) -> Result<()> {
        let mut in_subqueries = Vec::new();
        expr.rewrite(&mut |part| {
            if let Some(key) = grouping.keys.iter().find(|key| key.value == *part && part.as_constant().is_none()) {
                *part = key.column.read();
                return Ok(false);
            }
            if let ExprKind::Subquery(subquery) = &part.kind {
                subquery.query.visit(&mut |inner| in_subqueries.extend(inner.as_column()));
            }
            let Some(column) = part.as_column() else { return Ok(true) };
            let facts = self.facts(column);
            if facts.level != self.depth() || facts.role != Role::Input {
                return Ok(false);
            }
            let label = facts.label.clone();
            if !self.depends_on_keys(column, grouping) {
                return Err(errors::grouping(match in_subqueries.contains(&column) {
                    true => format!("subquery uses ungrouped column \"{label}\" from outer query"),
                    false => format!(
                        "column \"{label}\" must appear in the GROUP BY clause or be used in an aggregate function"
                    ),
                }));
            }
            // As one more key of every set, it changes no group.
            let key = self.computed(label, part.clone());
            *part = key.column.read();
            grouping.sets.iter_mut().flatten().for_each(|set| set.push(grouping.keys.len()));
            grouping.keys.push(key);
            grouping.implied_count += 1;
            Ok(false)
        })
    }

    /// Whether every set groups by the primary key of the column's table.
    fn depends_on_keys(&mut self, column: ColumnRef, grouping: &Grouping) -> bool {
        let is_grouped = |column: &ColumnRef| {
            let at = grouping.keys.iter().position(|key| key.value.as_column() == Some(*column));
            at.is_some_and(|at| grouping.sets.iter().flatten().all(|set| set.contains(&at)))
        };
        self.level().namespace.relations.iter().any(|relation| {
            let mut own = relation.columns.iter().filter_map(|own| own.value.as_column()).chain(relation.presence);
            own.any(|own| own == column)
                && !relation.primary_key.is_empty()
                && relation.primary_key.iter().all(is_grouped)
        })
    }

    /// The set-returning functions that keys read must run before the rows are grouped, so they join the FROM.
    fn move_grouped_sets(&mut self, select: &mut Select, groups: &Groups) {
        let mut read = self.columns_read(groups.keys.iter().map(|key| &key.value));
        let mut moved = Vec::new();
        for level in select.sets.iter_mut().rev() {
            let calls = level.extract_if(.., |set| set.columns.iter().any(|column| read.contains(&column.id)));
            let calls = calls.collect::<Vec<_>>();
            read.extend(self.columns_read(calls.iter().flat_map(|set| &set.call.args)));
            moved.push(calls);
        }
        select.sets.retain(|level| !level.is_empty());
        for calls in moved.into_iter().rev().filter(|calls| !calls.is_empty()) {
            let columns = calls.iter().flat_map(|set| set.columns.clone()).collect::<Vec<_>>();
            columns.iter().for_each(|column| self.facts_mut(column.id).role = Role::Input);
            let (name, rows) =
                (calls[0].call.function.label().to_owned(), Rows::Functions { calls, ordinality: false });
            let right = FromItem::Source(Box::new(FromEntry { name, rows, columns, presence: None }));
            select.from = Some(match select.from.take() {
                Some(left) => FromItem::join(JoinKind::Inner, left, right, None),
                None => right,
            });
        }
    }
}

impl Groups {
    /// Adds the key if it is new.
    fn position(&mut self, key: Key) -> usize {
        let is_same = |known: &Key| known.output == key.output && (key.output.is_some() || known.value == key.value);
        self.keys.iter().position(is_same).unwrap_or_else(|| {
            self.keys.push(key);
            self.keys.len() - 1
        })
    }
}

fn check_sets_count(count: usize) -> Result<()> {
    let message = || format!("too many grouping sets present (maximum {SETS_MAX})");
    if count > SETS_MAX { Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, message())) } else { Ok(()) }
}
