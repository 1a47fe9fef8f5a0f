//! One more column in the select list of a stored query that groups: `ADD COLUMN` of a continuous aggregate.

use crate::scope::{Clause, ColumnFacts, Level, NamedColumn, NamedRelation, Namespace, Role};
use crate::{Binder, Environment, errors, store_query};
use proto::{Error, Result};
use std::rc::Rc;
use syntax::ast;
use tree::{Body, FromEntry, Query, Reader, Rows, StoredQuery};
use types::{Collation, PgType};

/// The query with `written` as its last column, and the collation of that. The expression can read the relations of its FROM as the select list can.
///
/// # Errors
/// Those of an expression in a select list; `42804` if it cannot be assigned to the type.
pub fn add_grouped_column(
    stored: &StoredQuery,
    reader: Reader,
    (name, ty): (&str, &ast::TypeName),
    written: &ast::Expr,
    environment: &Environment,
) -> Result<(StoredQuery, Option<Collation>)> {
    let mut binder = Binder::new(environment, &[]);
    let (mut query, ty) = (binder.instantiate_query(stored, reader)?, binder.data_type(ty)?);
    let level = Level { clause: Clause::Select, ..Level::default() };
    binder.in_level(level, |binder| binder.add_grouped_output(&mut query, name, &ty, written))?;
    if !binder.parameters.is_empty() {
        return Err(Error::new(proto::SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
    }
    // The stored query may have COLLATE clauses.
    binder.collations.are_used = true;
    // Its stored states were computed in its own order, so today's default collation is only for the new column.
    let mut with_default = query.clone();
    binder.collations.is_stored = true;
    binder.collate_query(&mut query)?;
    binder.collations.is_stored = false;
    binder.collate_query(&mut with_default)?;
    take_added_parts(&mut query, with_default, &stored.query);
    let collation = binder.collations_of_columns(&query.columns).pop().flatten();
    let mut extended = store_query(query, environment.catalog)?;
    // A relation that is named by its id does not tell whether it was written with an alias.
    for (source, former) in extended.query.sources_mut().into_iter().zip(stored.query.sources()) {
        if let (Rows::Stored { has_alias, .. }, Rows::Stored { has_alias: had_alias, .. }) =
            (&mut source.rows, &former.rows)
        {
            *has_alias = *had_alias;
        }
    }
    Ok((extended, collation))
}

/// Replaces the last column, and the aggregates that `former` lacks, by those of another form of the same query.
fn take_added_parts(query: &mut Query, other: Query, former: &Query) {
    let (Body::Select(select), Body::Select(mut other), Body::Select(old)) =
        (&mut query.body, other.body, &former.body)
    else {
        return;
    };
    let last = former.columns.len();
    select.outputs[last] = other.outputs.swap_remove(last);
    if let (Some(own), Some(other), Some(old)) = (&mut select.grouping, &mut other.grouping, &old.grouping) {
        own.aggregates.truncate(old.aggregates.len());
        own.aggregates.extend(other.aggregates.drain(old.aggregates.len()..));
    }
}

impl Binder<'_> {
    fn add_grouped_output(&mut self, query: &mut Query, name: &str, ty: &PgType, written: &ast::Expr) -> Result<()> {
        let refused = |what: &str| Error::unsupported(what).hint("Use CREATE OR REPLACE MATERIALIZED VIEW.");
        let ungrouped = || refused("adding a column to a view whose outermost query has no GROUP BY");
        query.sources().into_iter().try_for_each(|source| self.make_visible(source))?;
        let Body::Select(select) = &mut query.body else { return Err(ungrouped()) };
        let grouping = select.grouping.as_mut().ok_or_else(ungrouped)?;
        for aggregate in &grouping.aggregates {
            let level = self.depth();
            let facts = self.facts_mut(aggregate.column.id);
            (facts.level, facts.role) = (level, Role::Aggregate);
        }
        let former_count = grouping.aggregates.len();
        self.level().aggregates = std::mem::take(&mut grouping.aggregates);
        let value = self.expression(written)?;
        let mut value = self.assign(value, ty, |given| {
            let (ty, given) = (errors::type_name(ty), errors::type_name(given));
            errors::mismatch(format!("column \"{name}\" is of type {ty} but its expression is of type {given}"))
        })?;
        let level = self.level();
        if !(level.windows.is_empty() && level.sets.is_empty() && level.masks.is_empty()) {
            return Err(refused("a window function, a set-returning function or GROUPING in an added column"));
        }
        grouping.aggregates = std::mem::take(&mut level.aggregates);
        self.read_groups(&mut value, grouping)?;
        self.read_groups_directly(grouping, former_count)?;
        let output = self.computed(name, value);
        let column = output.column.clone();
        select.outputs.insert(query.columns.len(), output);
        query.columns.push(column);
        Ok(())
    }

    /// Puts the names of a source that is bound already into the innermost level.
    fn make_visible(&mut self, source: &FromEntry) -> Result<()> {
        let mut columns = Vec::with_capacity(source.columns.len());
        for column in &source.columns {
            let (level, label) = (self.depth(), format!("{}.{}", source.name, column.name));
            *self.facts_mut(column.id) = ColumnFacts { level, role: Role::Input, label, origin: None };
            columns.push(Rc::new(NamedColumn::new(column.name.clone(), column.read())));
        }
        let relation = NamedRelation { name: source.name.clone(), columns, ..NamedRelation::default() };
        self.level().namespace.extend(Namespace::of(relation))
    }
}
