//! What depends on an object, so that it either keeps the object from being dropped, or goes with it.

use super::expressions::expressions;
use crate::{
    CatalogChange, CatalogState, ColumnAlteration, DomainDef, FunctionDef, Part, PublicationChange, Relation, Tag,
    errors,
};
use definitions::TableDef;
use proto::{ColumnId, Result, TableId};
use std::collections::BTreeSet;
use std::sync::Arc;
use tree::{Dependencies, Stored};
use types::PgType;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Object {
    /// A table, a view or a sequence.
    Relation(TableId),
    Column(TableId, ColumnId),
    PrimaryKey(TableId),
    /// A type or a domain.
    Type(u32),
    Routine(u32),
}

/// A part of a table or of a domain, or a function.
#[derive(Debug, Clone, PartialEq)]
pub struct Dependent {
    /// As PostgreSQL's messages name it.
    pub described: String,
    /// It goes with the object even without CASCADE, as a check does with its column.
    pub is_automatic: bool,
    pub removal: CatalogChange,
}

impl Object {
    /// Whatever uses it has this tag, except for the table of a column.
    pub(crate) fn tag(self) -> Tag<'static> {
        match self {
            Object::Relation(table) | Object::Column(table, _) | Object::PrimaryKey(table) => Tag::Uses(table.0),
            Object::Type(oid) | Object::Routine(oid) => Tag::Uses(oid),
        }
    }

    pub fn is_among(self, dependencies: &Dependencies) -> bool {
        match self {
            Object::Relation(id) => dependencies.has_relation(id),
            Object::Column(table, column) => dependencies.has_column(table, column),
            Object::PrimaryKey(table) => dependencies.primary_keys.contains(&table),
            Object::Type(oid) => dependencies.types.contains(&oid),
            Object::Routine(oid) => dependencies.routines.contains(&oid),
        }
    }

    /// The parts of one table that use it.
    pub fn dependents_in(self, table: &TableDef) -> Vec<Dependent> {
        let dependent = |part: Part| Dependent {
            described: part.described(table),
            is_automatic: matches!((self, part), (Object::Column(..), Part::Check(_) | Part::Index(_) | Part::Key(_))),
            removal: removal(table, part),
        };
        parts_using(table, self).into_iter().map(dependent).collect()
    }

    /// Whether an expression of this table uses it.
    pub fn is_used_by(self, table: &TableDef, stored: &Stored) -> bool {
        self.is_among(stored.dependencies())
            || matches!(self, Object::Column(of, column) if of == table.id && stored.names(column))
    }
}

impl CatalogState {
    /// The tables that may use the object, by oid.
    pub fn tables_using(&self, object: Object) -> impl Iterator<Item = &Arc<TableDef>> {
        let mut ids = BTreeSet::from_iter(self.tables.keys_with(object.tag()));
        if let Object::Column(table, _) = object {
            ids.insert(table);
        }
        ids.into_iter().filter_map(|id| self.table_by_id(id))
    }

    /// The parts of tables and of domains that use the object. A relation's own parts are not among them.
    pub fn dependent_parts(&self, object: Object) -> Vec<Dependent> {
        let tables = self.tables_using(object).filter(|table| object != Object::Relation(table.id));
        let parts = tables.flat_map(|table| object.dependents_in(table)).map(|mut part| {
            if let CatalogChange::Publication(PublicationChange::DropTable(_, oid)) = &part.removal {
                part.described.extend(self.publications.get(oid).map(|own| format!(" in publication {}", own.name)));
            }
            part
        });
        let domains = self.domains_with(object.tag()).filter_map(|domain| of_domain(domain, object));
        let mut all = parts
            .chain(self.triggers_of_views(object))
            .chain(domains)
            .chain(self.functions_of_rows(object))
            .chain(self.ranges_with_function(object))
            .chain(self.typed_parts(object))
            .collect::<Vec<_>>();
        let mut routines = self.routines_using(object).map(|def| of_function(def)).collect::<Vec<_>>();
        routines.retain(|routine| !all.contains(routine));
        all.append(&mut routines);
        all
    }

    /// The routines that are derived from the object, or whose stored bodies use it.
    pub fn routines_using(&self, object: Object) -> impl Iterator<Item = &Arc<FunctionDef>> {
        self.functions_with(object.tag()).filter(move |def| object.is_among(&def.uses()))
    }

    fn triggers_of_views(&self, object: Object) -> impl Iterator<Item = Dependent> {
        self.views_with(object.tag()).flat_map(move |view| {
            view.triggers.iter().filter(move |trigger| object == Object::Routine(trigger.function)).map(
                move |trigger| Dependent {
                    described: format!("trigger {} on view {}", trigger.name, view.name),
                    is_automatic: false,
                    removal: CatalogChange::DropTrigger { table: view.id, trigger: trigger.name.clone() },
                },
            )
        })
    }

    /// The range types that have a function as their `SUBTYPE_DIFF`.
    fn ranges_with_function(&self, object: Object) -> impl Iterator<Item = Dependent> {
        let ranges = self.types_with(object.tag()).filter(|def| def.subtype_diff.is_some());
        ranges.map(|def| Dependent {
            described: format!("type {}", def.ty.name),
            is_automatic: false,
            removal: CatalogChange::DropEnum(def.ty.oid),
        })
    }

    /// The functions that take or return rows of a relation. None of them keeps a temporary one beyond its session.
    fn functions_of_rows(&self, object: Object) -> Vec<Dependent> {
        let Object::Relation(id) = object else { return Vec::new() };
        if self.relation_by_id(id).is_none_or(|relation| relation.place().1.starts_with("pg_temp_")) {
            return Vec::new();
        }

        self.functions_with(object.tag())
            .filter(|def| def.row_types().any(|own| own == id))
            .map(|def| of_function(def))
            .collect()
    }

    /// The functions and domains that are declared with a type. They have a copy of it, and the logs of earlier releases drop
    /// enums that such objects use, so applying a change does not look for them.
    pub fn declared_with(&self, oid: u32) -> Vec<Dependent> {
        let is_it = |ty: &PgType| ty.is_defined_by(oid);
        let functions = self.functions_with(Tag::Uses(oid)).filter(|def| {
            let mut arguments = def.arguments.iter().map(|argument| &argument.ty);
            arguments.any(is_it)
                || def.domains().flatten().any(|domain| domain.oid == oid)
                || (def.row_of.is_none() && def.columns.iter().any(|(_, ty)| is_it(ty)))
        });
        let domains = self
            .domains_with(Tag::Uses(oid))
            .filter(|domain| is_it(&domain.ty) || domain.base.is_some_and(|base| base.oid == oid))
            .map(|domain| Dependent {
                described: format!("type {}", domain.name),
                is_automatic: false,
                removal: CatalogChange::DropDomain(domain.oid),
            });
        functions.map(|def| of_function(def)).chain(domains).collect()
    }

    /// The other views and materialized views that use the object.
    pub fn dependent_views(&self, object: Object) -> Vec<Relation<'_>> {
        let views = self.views_with(object.tag()).map(|view| (Relation::View(view), &view.query));
        let materialized =
            self.tables_using(object).filter_map(|it| Some((Relation::Table(it), &it.query.as_ref()?.query)));
        let using = views.chain(materialized).filter(|(_, query)| object.is_among(query.dependencies()));
        using.map(|(view, _)| view).filter(|view| object != Object::Relation(view.id())).collect()
    }

    /// `what` is the object as messages name it, and `others` are dependents of further kinds.
    ///
    /// # Errors
    /// `2BP01` when something depends on it.
    pub fn check_unused(&self, object: Object, what: &str, others: Vec<String>) -> Result<()> {
        let parts = self.dependent_parts(object).into_iter().filter(|part| !part.is_automatic);
        let views = self.dependent_views(object).into_iter().map(|view| format!("{} {}", view.kind(), view.name()));
        let all = views.chain(others).chain(parts.map(|part| part.described));
        let lines = all.map(|dependent| format!("{dependent} depends on {what}")).collect::<Vec<_>>();
        if lines.is_empty() {
            return Ok(());
        }
        Err(errors::still_needed(what, lines.join("\n"))
            .hint("Use DROP ... CASCADE to drop the dependent objects too."))
    }
}

fn of_function(def: &FunctionDef) -> Dependent {
    let described = if def.is_procedure { format!("procedure {}", def.signature()) } else { def.described() };
    Dependent { described, is_automatic: false, removal: CatalogChange::DropFunction(def.oid) }
}

fn parts_using(table: &TableDef, object: Object) -> Vec<Part> {
    let using = expressions(table).into_iter().filter(|(_, stored)| object.is_used_by(table, stored));
    let mut parts = using.map(|(part, _)| part).collect::<Vec<_>>();
    parts.dedup();
    for trigger in &table.triggers {
        let uses = match object {
            Object::Routine(oid) => trigger.function == oid,
            Object::Column(of, column) => of == table.id && trigger.columns.contains(&column),
            Object::Relation(_) | Object::PrimaryKey(_) | Object::Type(_) => false,
        };
        if uses && !parts.contains(&Part::Trigger(trigger.oid)) {
            parts.push(Part::Trigger(trigger.oid));
        }
    }
    for own in &table.publishing.memberships {
        let is_listed = own.columns.iter().any(|column| object == Object::Column(table.id, *column));
        if is_listed && !parts.contains(&Part::Publication(own.publication)) {
            parts.push(Part::Publication(own.publication));
        }
    }
    parts
}

fn removal(table: &TableDef, part: Part) -> CatalogChange {
    let (name, table) = (part.name(table).to_owned(), table.id);
    match part {
        Part::Default(column) => {
            let alteration = ColumnAlteration { default: Some(None), ..ColumnAlteration::default() };
            CatalogChange::AlterColumn { table, column, alteration }
        }
        Part::Generated(column) => CatalogChange::DropColumn { table, column },
        Part::Check(_) => CatalogChange::DropCheck { table, check: name },
        Part::Index(_) => CatalogChange::DropIndex { table, index: name },
        Part::Key(_) => CatalogChange::DropKey { table, key: name },
        Part::Trigger(_) => CatalogChange::DropTrigger { table, trigger: name },
        Part::Policy(policy) => CatalogChange::DropPolicy { table, policy },
        Part::Publication(oid) => CatalogChange::Publication(PublicationChange::DropTable(table, oid)),
    }
}

/// The first of its checks that uses the object, or else the whole domain if its default does.
fn of_domain(domain: &DomainDef, object: Object) -> Option<Dependent> {
    let uses = |stored: &Stored| object.is_among(stored.dependencies());
    let (described, removal) = match domain.checks.iter().position(|check| uses(&check.condition)) {
        Some(at) => {
            let mut without = domain.clone();
            (format!("constraint {}", without.checks.remove(at).name), CatalogChange::PutDomain(without))
        }
        None if domain.default.iter().any(uses) => {
            (format!("type {}", domain.name), CatalogChange::DropDomain(domain.oid))
        }
        None => return None,
    };
    Some(Dependent { described, is_automatic: false, removal })
}
