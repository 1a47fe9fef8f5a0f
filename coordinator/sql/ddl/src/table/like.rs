//! `LIKE other` among the columns of a new table.

use crate::Context;
use crate::column::{column_domain, query_domains};
use crate::constraint::{checks, computed_key, keys};
use crate::errors::{constraint_exists, no_privilege, wrong_object};
use crate::names::name_with;
use crate::new_relation::{id_at, new_table};
use crate::sequence::{self, Numbered};
use catalog::{CatalogState, Privilege, Relation};
use definitions::{CheckDef, ColumnDef, ColumnSource, Constraint, IndexDef, TableDef};
use proto::{ColumnId, Result};
use syntax::ast::{TableLikeClause, TableLikeOption};
use tree::DomainRef;

pub struct Like {
    source: TableDef,
    copied: Vec<TableLikeOption>,
    /// The position of the first copied column in the new table.
    first: usize,
}

impl Like {
    /// # Errors
    /// Unless the source is a composite type, or a table or a view that the role may read.
    pub fn new(session: &dyn Context, catalog: &CatalogState, written: &TableLikeClause, first: usize) -> Result<Like> {
        let name = written.source.schema_and_name();
        if session.find(catalog, &name).is_none()
            && let Some(def) = session.caller().find_user_type(catalog, &name)
            && let Some(fields) = &def.ty.fields
        {
            catalog.check_usage(session.current_user(), &def.database, &def.schema)?;
            let columns = fields.iter().enumerate().map(|(at, (name, ty))| {
                let domain = column_domain::recorded(catalog, def.ty.domain_of(at), true);
                let default = column_domain::rules(catalog, domain.get())
                    .and_then(|def| column_domain::copied_default(def, domain));
                ColumnDef { domain, default, ..ColumnDef::new(id_at(at), name, ty.clone()) }
            });
            let source = TableDef { columns: columns.collect(), ..new_table(session, String::new(), String::new()) };
            return Ok(Like { source, copied: written.including.clone(), first });
        }
        let found = session
            .find(catalog, &name)
            .ok_or_else(|| written.source.location().mark(session.caller().no_relation(catalog, &name)))?;
        if !catalog.may(session.current_user(), found.id(), Privilege::Select) {
            return Err(no_privilege(format!("permission denied for {} {}", found.kind(), found.name())));
        }
        let source = match found {
            Relation::Table(source) => TableDef::clone(source),
            Relation::View(view) => TableDef {
                id: view.id,
                columns: view.columns.clone(),
                ..new_table(session, String::new(), String::new())
            },
            Relation::Sequence(_) => {
                let text = format!("relation \"{}\" is invalid in LIKE clause", found.name());
                return Err(written.source.location().mark(wrong_object(text)));
            }
        };
        Ok(Like { source, copied: written.including.clone(), first })
    }

    /// The copies of the columns. The sequences that they need are added to `numbers`.
    pub fn columns(&self, catalog: &CatalogState, numbers: &mut Vec<Numbered>) -> Result<Vec<ColumnDef>> {
        let mut columns = Vec::new();
        for (position, column) in (self.first..).zip(&self.source.columns) {
            let mut copy = ColumnDef { id: id_at(position), missing: None, ..column.clone() };
            copy.source = match &column.source {
                ColumnSource::Computed(value) if self.copies(TableLikeOption::Generated) => {
                    ColumnSource::Computed(value.moved(|id| self.copy_of(id))?)
                }
                _ => ColumnSource::Given,
            };
            let is_identity = matches!(column.source, ColumnSource::Identity { .. });
            if is_identity && self.copies(TableLikeOption::Identity) {
                numbers.extend(sequence::copied(catalog, &self.source, column, copy.id));
            }
            copy.default = copy.default.filter(|_| !is_identity && self.copies(TableLikeOption::Defaults));
            let is_given = copy.source == ColumnSource::Given && !is_identity;
            if is_given && (!self.copies(TableLikeOption::Defaults) || column.source != ColumnSource::Given) {
                copy.default = column_domain::default(catalog, &self.source, column);
            }
            copy.comment = copy.comment.filter(|_| self.copies(TableLikeOption::Comments));
            columns.push(copy);
        }
        Ok(columns)
    }

    /// The new columns that still need the constraints of their domains, because a view has none to copy.
    pub fn domains_of_view(&self, catalog: &CatalogState) -> Vec<(ColumnId, DomainRef)> {
        let view = catalog
            .relation_by_id(self.source.id)
            .filter(|it| !matches!(it, Relation::Table(table) if table.query.is_none()));
        let all = view.into_iter().flat_map(|view| query_domains::of_relation(catalog, view));
        all.filter_map(|(id, domain)| Some((self.copy_of(id), domain?))).collect()
    }

    /// The keys over plain columns.
    pub fn keys(&self) -> Vec<keys::Wanted> {
        if self.copies(TableLikeOption::Indexes) { keys::of_other(&self.source) } else { Vec::new() }
    }

    /// Adds the checks, the other keys and the indexes, once the table has all its columns.
    pub async fn complete(
        &self,
        session: &mut dyn Context,
        catalog: &CatalogState,
        table: &mut TableDef,
    ) -> Result<()> {
        let copy_of = |id: ColumnId| self.copy_of(id);
        if self.copies(TableLikeOption::Constraints) {
            for CheckDef { name, condition, .. } in &self.source.checks {
                if table.checks.iter().any(|other| other.name == *name) {
                    return Err(constraint_exists(name, &table.name));
                }
                let condition = condition.moved(copy_of)?;
                table.checks.push(CheckDef {
                    oid: session.new_oid(),
                    name: name.clone(),
                    condition,
                    is_unvalidated: false,
                });
            }
        } else if !self.source.checks.is_empty() {
            for column in &self.source.columns {
                for wanted in checks::of_domain(
                    catalog,
                    column_domain::copied(catalog, &self.source, column),
                    copy_of(column.id),
                )? {
                    checks::add(session, table, wanted).await?;
                }
            }
        }
        if self.copies(TableLikeOption::Indexes) {
            computed_key::copy(session, catalog, &self.source, table, &copy_of).await?;
            // An index over functions that do not exist here is only text, and cannot be moved.
            for moved in self.source.indexes.iter().filter_map(|index| index.moved(&copy_of).ok()) {
                if moved.constraint().is_some_and(|own| own.suffix() == "pkey") && table.primary_columns().is_some() {
                    return Err(catalog::errors::several_primary_keys(&table.name));
                }
                let suffix = moved.constraint().map_or("idx", Constraint::suffix);
                let name = name_with(catalog, table, if suffix == "pkey" { &[] } else { &moved.items }, suffix);
                table.indexes.push(IndexDef { oid: session.new_oid(), name, ..moved });
            }
        }
        Ok(())
    }

    fn copies(&self, option: TableLikeOption) -> bool {
        self.copied.contains(&option)
    }

    fn copy_of(&self, id: ColumnId) -> ColumnId {
        let position = self.source.columns.iter().position(|column| column.id == id);
        id_at(self.first + position.expect("a definition reads the columns of its own table"))
    }
}
