//! Composite types, and the row types of tables and views, which are derived from their columns and have their oids.
//!
//! Stored values and trees know fields by position. While there are any, fields can only be renamed or added at the end.

use super::dependents::{Dependent, Object};
use super::expressions::expressions;
use crate::temporary::is_temporary;
use crate::{CatalogChange, CatalogState, Relation, Tag, TypeDef, row_fields};
use definitions::view::ViewQuery;
use proto::{Error, Result, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tree::{Dependencies, DomainRef, Renumbering, Stored, replace_type};
use types::{PgType, UserType, derived_array_oid};

impl CatalogState {
    /// A type that `CREATE TYPE` has made, or the row type of a relation.
    pub fn any_type(&self, oid: u32) -> Option<Arc<TypeDef>> {
        if let Some(def) = self.type_by_oid(oid) {
            return Some(Arc::clone(def));
        }
        let relation = self.relation_by_id(TableId(oid))?;
        let (columns, fields_min) = match relation {
            Relation::Table(table) => (&table.columns, table.fields_min),
            Relation::View(view) => (&view.columns, None),
            Relation::Sequence(_) => return None,
        };
        let (database, schema, name) = relation.place();
        let ty = UserType {
            oid,
            array_oid: derived_array_oid(oid),
            name: name.to_owned(),
            fields: row_fields(relation),
            domains: columns.iter().map(|column| column.domain.get()).collect(),
            fields_min,
            ..UserType::default()
        };
        Some(Arc::new(TypeDef {
            ty,
            database: database.to_owned(),
            schema: schema.to_owned(),
            owner: relation.owner().to_owned(),
            subtype_diff: None,
            collations: columns.iter().map(|column| column.collation).collect(),
        }))
    }

    pub(super) fn uses_row_type(&self, id: TableId) -> bool {
        self.row_types_with(Tag::Uses(id.0)).contains(&id)
    }

    /// Those that the objects with this tag use.
    fn row_types_with(&self, tag: Tag<'_>) -> BTreeSet<TableId> {
        let mut all = BTreeSet::new();
        let mut note = |used: &Dependencies| all.extend(used.row_types());
        self.visit_stored(tag, &mut note);
        self.types_with(tag).for_each(|def| note(&def.uses()));
        self.domains_with(tag).for_each(|def| note(&def.uses()));
        for def in self.functions_with(tag) {
            let types = def.arguments.iter().map(|own| &own.ty).chain(def.columns.iter().map(|(_, ty)| ty));
            note(&Dependencies::of_types(types.map(|ty| (ty, None))));
        }
        all
    }

    /// Whether a column or a stored tree has values of the type.
    pub fn stores_type(&self, oid: u32) -> bool {
        let mut found = false;
        self.visit_stored(Tag::Uses(oid), &mut |used| found |= used.types.contains(&oid));
        found
    }

    fn visit_stored(&self, tag: Tag<'_>, visit: &mut dyn FnMut(&Dependencies)) {
        for table in self.tables_with(tag) {
            visit(&Dependencies::of_types(table.columns.iter().map(|column| (&column.ty, None))));
            expressions(table).iter().for_each(|(_, stored)| visit(stored.dependencies()));
            table.query.iter().for_each(|own| visit(own.query.dependencies()));
        }
        self.views_with(tag).for_each(|view| visit(view.query.dependencies()));
        self.functions_with(tag).filter_map(|def| def.stored.as_ref()).for_each(|body| visit(body.dependencies()));
        let defaults = self.functions_with(tag).flat_map(|def| def.arguments.iter().flat_map(|own| &own.default));
        self.domains_with(tag)
            .flat_map(|def| def.expressions())
            .chain(defaults)
            .map(Stored::dependencies)
            .for_each(visit);
    }

    /// Applies a change of a relation, and lets the copies of its row type follow.
    pub(crate) fn apply_with_row_type(&mut self, change: &CatalogChange) -> Result<()> {
        use CatalogChange as C;
        let (id, new_type) = match change {
            C::AddColumn { table, column } => (*table, Some(&column.ty)),
            C::AlterColumn { table, alteration, .. } => (*table, alteration.ty.as_ref()),
            C::DropColumn { table, .. } | C::RenameColumn { table, .. } | C::RenameRelation { relation: table, .. } => {
                (*table, None)
            }
            C::ReplaceView(view) => (view.id, None),
            _ => return self.apply_to_relations(change),
        };
        let contains_itself = Dependencies::of_types(new_type.map(|ty| (ty, None))).types.contains(&id.0);
        let table = self.table_by_id(id);
        let fields_min = table.and_then(|table| table.fields_min);
        if !contains_itself && fields_min.is_none() && !self.uses_row_type(id) {
            return self.apply_to_relations(change);
        }
        let mut next = self.clone();
        next.apply_to_relations(change)?;
        if let Some(table) = table {
            next.edit_table(id)?.fields_min = match change {
                _ if !self.stores_type(id.0) => None,
                C::AddColumn { .. } => fields_min.or(Some(table.columns.len())),
                _ => fields_min,
            };
        }
        if let Some((before, now)) = self.any_type(id.0).zip(next.any_type(id.0)).filter(|(before, now)| before != now)
        {
            next.follow_type(&before, &now)?;
        }
        *self = next;
        Ok(())
    }

    /// Checks the change, and updates the views and the stored bodies, which print the names of fields.
    pub(super) fn follow_fields(&mut self, before: &UserType, now: &UserType) -> Result<()> {
        now.check_fields()?;
        let (object, name) = (Object::Type(now.oid), &now.name);
        if !now.extends(before) && self.stores_type(now.oid) {
            let views = self.dependent_views(object).into_iter().map(|view| format!("{} {}", view.kind(), view.name()));
            let parts = self.dependent_parts(object).into_iter().map(|part| part.described);
            let users = views.chain(parts).map(|user| format!("{user} uses type {name}")).collect::<Vec<_>>();
            return Err(Error::unsupported(format!(
                "this change of {name} while a column or a definition has its rows"
            ))
            .detail(users.join("\n"))
            .hint("Create a new type, and convert the columns with ALTER COLUMN … TYPE … USING."));
        }
        // Partials store the keys of their groups.
        if now.attributes().len() != before.attributes().len()
            && let Some(view) =
                self.dependent_views(object).into_iter().find(|view| self.aggregates().contains_key(&view.id()))
        {
            return Err(Error::unsupported(format!("adding a field to {name} while a continuous aggregate uses it"))
                .hint(format!("Drop the aggregate {}, and create it again afterwards.", view.name())));
        }
        let is_of_key = |part: &Dependent| matches!(part.removal, CatalogChange::DropKey { .. });
        if now.fields != before.fields
            && let Some(key) = self.dependent_parts(object).into_iter().find(is_of_key)
        {
            return Err(Error::unsupported(format!("changing {name} while an expression of a unique index uses it"))
                .hint(format!("Drop {}, and create it again afterwards.", key.described)));
        }
        let renewal = Renumbering { former: 0..0, oids: BTreeMap::new(), types: [(now.oid, now.clone())].into() };
        let renew = |query: &mut ViewQuery| {
            if object.is_among(query.dependencies()) {
                *query = ViewQuery::new(renewal.tree(query.bound()?)?);
            }
            Ok(())
        };
        self.functions.try_edit_with(object.tag(), |function| {
            if let Some(body) = function.stored.as_mut().filter(|body| object.is_among(body.dependencies())) {
                *body = body.changed(|statement| renewal.tree(statement))?;
            }
            Ok(())
        })?;
        self.views.try_edit_with(object.tag(), |view| {
            view.columns.iter_mut().for_each(|column| replace_type(&mut column.ty, now));
            renew(&mut view.query)
        })?;
        self.tables
            .try_edit_with(object.tag(), |table| table.query.iter_mut().try_for_each(|own| renew(&mut own.query)))
    }

    /// The columns and fields that are declared with a type or a domain. For a row type, also the functions and domains.
    pub(super) fn typed_parts(&self, object: Object) -> Vec<Dependent> {
        let (oid, mut all) = match object {
            Object::Type(oid) => (oid, Vec::new()),
            // Nothing keeps a temporary relation beyond its session.
            Object::Relation(id)
                if self.uses_row_type(id) && self.relation_by_id(id).is_some_and(|it| !is_temporary(it.place().1)) =>
            {
                (id.0, self.declared_with(id.0))
            }
            _ => return Vec::new(),
        };
        let is_it = |ty: &PgType, domain: Option<DomainRef>| {
            ty.is_defined_by(oid) || domain.is_some_and(|domain| domain.oid == oid)
        };
        for table in self.tables_with(object.tag()) {
            // The columns of these go with their parent's, or with their view.
            if table.partition.of.is_some() || table.query.is_some() || self.aggregate_in(table.id).is_some() {
                continue;
            }
            all.extend(table.columns.iter().filter(|column| is_it(&column.ty, column.domain.get())).map(|column| {
                Dependent {
                    described: format!("column {} of table {}", column.name, table.name),
                    is_automatic: false,
                    removal: CatalogChange::DropColumn { table: table.id, column: column.id },
                }
            }));
        }
        for def in self.types_with(object.tag()) {
            let fields = def.ty.attributes().iter().enumerate();
            all.extend(fields.filter(|(at, (_, ty))| is_it(ty, def.ty.domain_of(*at))).take(1).map(
                |(at, (name, _))| {
                    let mut without = TypeDef::clone(def);
                    without.remove_field(at);
                    without.ty.fields_min = None;
                    Dependent {
                        described: format!("column {name} of composite type {}", def.ty.name),
                        is_automatic: false,
                        removal: CatalogChange::AlterEnum(without),
                    }
                },
            ));
        }
        all
    }
}
