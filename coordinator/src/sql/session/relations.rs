//! Names to relations, as one statement sees them: tables and views of the session's database along its search path,
//! then the system's own relations, read as rows.
//!
//! Inside a view, relations are named by oid in a private schema: `"\0<view>"."<oid>"`. A NUL ends a string on the wire,
//! so no client can name one. What a view reads is read with the rights of its owner, and under the names its columns
//! had when it was made.

use super::parse::shown_frames;
use super::policies::{Policies, check_not_circular, selection};
use super::temporary;
use crate::sql::pgcatalog::{self, SystemCatalog};
use catalog::{CatalogState, ColumnNames, Privilege, Relation as Found, Securable};
use cluster::txn::{ChangeView, Reads, ReplicaChoice};
use engine::TableDef;
use engine::continuous::ContinuousDef;
use engine::functions::sequences::Sequences;
use engine::plan::{Aggregates, Relation, Relations};
use engine::security::{PolicyCommand, Restricted};
use parking_lot::Mutex;
use proto::{Error, Result, SqlState, TableId, TimeRanges};
use sqlparser::ast::{Expr, Ident, ObjectName, ObjectNamePart, Value};
use std::collections::BTreeMap;
use std::sync::Arc;
use syntax::print;

/// Relations that only one statement knows, by their names (`engine::plan::target`).
pub(super) type LocalRelations = Vec<((Option<String>, String), Relation)>;

pub(super) struct StatementRelations<S> {
    own: LocalRelations,
    catalog: Arc<CatalogState>,
    database: String,
    search_path: Vec<String>,
    system: S,
    pub replicas: ReplicaChoice,
    changes: ChangeView,
    /// Every table and view the statement named, for the check of its rights; those a view named with its owner.
    named: Mutex<Vec<(TableId, Option<String>)>>,
    /// Why a policy could not be applied; its table then shows no rows.
    failure: Mutex<Option<Error>>,
    /// Of a SERIALIZABLE transaction.
    reads: Option<Arc<Reads>>,
    sequences: Option<Arc<dyn Sequences>>,
}

impl<S: SystemCatalog> StatementRelations<S> {
    pub fn new(
        catalog: Arc<CatalogState>,
        database: &str,
        search_path: Vec<String>,
        system: S,
        (replicas, changes): (ReplicaChoice, ChangeView),
    ) -> Self {
        let (own, named, failure) = (LocalRelations::default(), Mutex::default(), Mutex::default());
        let (database, reads, sequences) = (database.to_owned(), None, None);
        StatementRelations {
            own,
            catalog,
            database,
            search_path,
            system,
            replicas,
            changes,
            named,
            failure,
            reads,
            sequences,
        }
    }

    /// Tables that the statement reads are noted here.
    pub fn noting(self, reads: Option<Arc<Reads>>) -> Self {
        if let Some(reads) = &reads {
            let own = self.own.iter().filter_map(|(_, relation)| relation.table());
            own.for_each(|table| reads.note_table(table.id));
        }
        StatementRelations { reads, ..self }
    }

    pub fn with_sequences(self, sequences: Arc<dyn Sequences>) -> Self {
        StatementRelations { sequences: Some(sequences), ..self }
    }

    pub fn with_own(self, own: LocalRelations) -> Self {
        StatementRelations { own, ..self }
    }

    /// # Errors
    /// `42501` for the first named relation that the role, or the owner of the view around it, may not read.
    pub fn check_readable(&self, role: &str) -> Result<()> {
        let named = self.named.lock();
        if !named.is_empty() {
            self.catalog.check_not_restoring()?;
        }
        let is_empty = |table: &TableDef| table.query.as_ref().is_some_and(|query| !query.is_populated);
        let mut tables = named.iter().filter_map(|(id, _)| self.catalog.table_by_id(*id));
        if let Some(view) = tables.find(|table| is_empty(table)) {
            let text = format!("materialized view \"{}\" has not been populated", view.name);
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text)
                .hint("Use the REFRESH MATERIALIZED VIEW command."));
        }
        let unreachable = named.iter().find(|(id, owner)| owner.is_none() && !self.catalog.may_reach(role, *id));
        if let Some(found) = unreachable.and_then(|(id, _)| self.catalog.relation_by_id(*id)) {
            let text = format!("permission denied for schema {}", found.place().1);
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text));
        }
        let may = |id: TableId, reader: &str| self.catalog.may_with_columns(reader, id, Privilege::Select, &[]);
        match named.iter().find(|(id, owner)| !may(*id, owner.as_deref().unwrap_or(role))) {
            None => self.failure.lock().clone().map_or(Ok(()), Err),
            Some((id, _)) => Err(self.catalog.denied(Securable::Relation(*id))),
        }
    }

    /// As much of it as the reader may see.
    fn found(&self, found: Found<'_>, reader: Reader) -> Relation {
        let (owner, sees_all_rows) = match reader {
            Reader::Session => (None, false),
            Reader::Role(role) => (Some(role), false),
            Reader::Aggregate(owner) => (Some(owner), true),
            Reader::System => return self.opened(found),
        };
        let role = owner.clone().unwrap_or_else(|| self.system.current_user());
        self.named.lock().push((found.id(), owner));
        let table = if let Found::Table(table) = found { Some(table) } else { None };
        let guarded = table.filter(|table| !sees_all_rows && self.catalog.is_under_policies(&role, table));
        let object = Securable::Relation(found.id());
        let mut hidden =
            if self.catalog.may(&role, found.id(), Privilege::Select) { Vec::new() } else { found.column_names() };
        hidden.retain(|(id, _)| !self.catalog.may_on(&role, object, Privilege::Select, Some(*id)));
        let hides_rows = guarded.is_some() || matches!(found, Found::View(view) if view.is_barrier);
        if !hides_rows && hidden.is_empty() {
            return self.opened(found);
        }
        let source = unchecked_name(found.id());
        let visible = |table: &Arc<TableDef>| {
            check_not_circular(&self.catalog, table.id, &role)?;
            let policies = Policies::of(&self.catalog, table, &role, &self.system)?;
            policies.map(|policies| policies.visible("*", &source, &[PolicyCommand::Select], &self.system)).transpose()
        };
        let where_all =
            |all: bool| selection("*", &source, found.name(), (!all).then(|| Expr::value(Value::Boolean(false))));
        let query = match guarded.map_or(Ok(None), visible) {
            Ok(query) => query.map_or_else(|| where_all(true), Ok),
            Err(error) => {
                self.failure.lock().get_or_insert(error);
                where_all(false)
            }
        };
        Relation::Restricted(Arc::new(Restricted {
            query: query.expect("a SELECT of all columns reads back"),
            table: table.cloned(),
            hides_rows,
            hidden_columns: hidden.into_iter().map(|(_, name)| name).collect(),
            shown_as: self.catalog.described(object),
        }))
    }

    fn opened(&self, found: Found<'_>) -> Relation {
        match found {
            Found::Table(def) => {
                self.reads.iter().for_each(|reads| reads.note_table(def.id));
                let chunks = self.catalog.chunks(def.id).iter().cloned().collect();
                self.at_replicas(Relation::Table { def: def.clone(), chunks: Arc::new(chunks) }, Some(&self.catalog))
            }
            Found::View(view) => {
                let reading = self.catalog.aggregates().get(&view.id).map(|aggregate| aggregate.reading.clone());
                Relation::View {
                    sql: own_text(&view.bound, view.id),
                    reading: reading.or_else(|| view.reading.clone()),
                }
            }
            Found::Sequence(sequence) => pgcatalog::sequence_rows(&self.system, sequence.id),
        }
    }

    /// With the replicas that are to be read.
    fn at_replicas(&self, mut relation: Relation, listed_in: Option<&Arc<CatalogState>>) -> Relation {
        if let Relation::Table { chunks, .. } | Relation::Target { chunks, .. } = &mut relation {
            self.replicas.apply(listed_in, chunks);
            self.reads.iter().for_each(|reads| reads.note_choice(chunks));
        }
        relation
    }

    /// What a view names. While it is made, it is not known and its maker reads.
    fn bound(&self, schema: &str, name: &str, open: impl Fn(Found<'_>, Reader) -> Relation) -> Option<Relation> {
        let view = schema.strip_prefix(PRIVATE)?.parse().ok().and_then(|id| self.catalog.relation_by_id(TableId(id)));
        let now = name.strip_suffix(NOW);
        let found = self.catalog.relation_by_id(TableId(now.unwrap_or(name).parse().ok()?))?;
        let (reads, owner) = match view {
            Some(Found::View(view)) => (&view.reads, &view.owner),
            Some(Found::Table(table)) => (&table.query.as_ref()?.reads, &table.owner),
            _ if schema == UNCHECKED => return Some(open(found, Reader::System)),
            _ => {
                return Some(open(
                    found,
                    schema.strip_prefix(AS_ROLE).map_or(Reader::Session, |role| Reader::Role(role.to_owned())),
                ));
            }
        };
        let (then, current) = (reads.get(&found.id())?, found.column_names());
        if now.is_some() || *then == current {
            let is_aggregate = view.is_some_and(|view| self.catalog.aggregates().contains_key(&view.id()));
            return Some(open(found, if is_aggregate { Reader::Aggregate } else { Reader::Role }(owner.clone())));
        }
        let quoted = |name: &str| print(&Ident::with_quote('"', name));
        let kept = then.iter().filter_map(|(id, name)| {
            let (_, now) = current.iter().find(|(other, _)| other == id)?;
            Some(format!("{} AS {}", quoted(now), quoted(name)))
        });
        let kept = kept.collect::<Vec<_>>().join(", ");
        Some(Relation::View {
            reading: None,
            sql: format!("SELECT {kept} FROM {}.{}", quoted(schema), quoted(&format!("{name}{NOW}"))),
        })
    }
}

/// No statement that a client sends can hold it.
const PRIVATE: char = '\0';
/// Behind an oid: with the columns there are now.
const NOW: &str = " now";
/// The schema of relations that are read whole, whoever asks.
const UNCHECKED: &str = "\0unchecked";
/// Before a role's name: the schema of relations as it sees them.
const AS_ROLE: &str = "\0@";

/// Whose rights count.
enum Reader {
    Session,
    Role(String),
    /// The owner of a continuous aggregate, whose partials are of all rows.
    Aggregate(String),
    System,
}

/// For queries of our own that must see all rows, such as the check of a new constraint.
pub(super) fn unchecked_name(relation: TableId) -> String {
    format!("\"{UNCHECKED}\".\"{}\"", relation.0)
}

pub(super) fn is_unchecked(name: &(Option<String>, String)) -> bool {
    name.0.as_deref() == Some(UNCHECKED)
}

/// Bound SQL that reads with the rights of this role.
pub(super) fn read_as(bound: &str, role: &str) -> String {
    bound.replace(&format!("\"{PRIVATE}\"."), &format!("{}.", super::write::quoted(&format!("{AS_ROLE}{role}"))))
}

/// The relations that bound SQL names.
pub(super) fn bound_in_text(bound: &str) -> Vec<TableId> {
    let names = bound.split(PRIVATE).skip(1).filter_map(|behind| behind.split('"').nth(2)?.parse().ok());
    names.map(TableId).collect()
}

/// Bound SQL with the names that its relations have now.
pub(super) fn with_names(catalog: &CatalogState, bound: &str) -> String {
    let found = bound_in_text(bound).into_iter().filter_map(|id| catalog.relation_by_id(id));
    found.fold(bound.to_owned(), |text, found| {
        let (_, schema, name) = found.place();
        text.replace(&bound_name(found.id()).to_string(), &[schema, name].map(pgcatalog::quote_ident).join("."))
    })
}

fn private_schema(view: Option<TableId>) -> String {
    view.map_or_else(|| PRIVATE.to_string(), |view| format!("{PRIVATE}{}", view.0))
}

/// The bound query of a view, with the names in it as its own: it reads with its owner's rights the columns it knows.
pub(super) fn own_text(bound: &str, view: TableId) -> String {
    bound.replace(&format!("\"{PRIVATE}\"."), &format!("\"{}\".", private_schema(Some(view))))
}

/// The query of a view for whoever asks: as it was written, if the names in it still mean what they meant, else with what they
/// stand for.
pub(super) fn shown_query(
    catalog: &CatalogState,
    path: &[String],
    (sql, bound): (&str, &str),
    reads: &BTreeMap<TableId, ColumnNames>,
) -> String {
    let quoted = |name: &str| print(&Ident::with_quote('"', name));
    let is_same = |(id, then): (&TableId, &ColumnNames)| {
        let Some(found) = catalog.relation_by_id(*id) else { return true };
        let (database, _, name) = found.place();
        let by_name = find(catalog, database, path, None, name).is_some_and(|other| other.id() == *id);
        by_name && found.column_names() == *then && sql.contains(name)
    };
    if reads.iter().all(is_same) {
        return shown_frames(sql);
    }
    let mut text = bound.to_owned();
    for (id, then) in reads {
        let Some(found) = catalog.relation_by_id(*id) else { continue };
        let (_, schema, name) = found.place();
        let relation = format!("{}.{}", quoted(schema), quoted(name));
        let current = found.column_names();
        let shown = if current == *then {
            relation
        } else {
            let kept = then.iter().filter_map(|(id, name)| {
                let (_, now) = current.iter().find(|(other, _)| other == id)?;
                Some(format!("{} AS {}", quoted(now), quoted(name)))
            });
            format!("(SELECT {} FROM {relation})", kept.collect::<Vec<_>>().join(", "))
        };
        text = text.replace(&bound_name(*id).to_string(), &shown);
    }
    shown_frames(&text)
}

/// How the query of a view names a relation.
pub(super) fn bound_name(relation: TableId) -> ObjectName {
    let part = |text: String| ObjectNamePart::Identifier(Ident::with_quote('"', text));
    ObjectName(vec![part(private_schema(None)), part(relation.0.to_string())])
}

/// The same in the statement that stands for one about a view: with the rights of its owner.
pub(super) fn bound_in(view: TableId, relation: TableId) -> ObjectName {
    let part = |text: String| ObjectNamePart::Identifier(Ident::with_quote('"', text));
    ObjectName(vec![part(private_schema(Some(view))), part(relation.0.to_string())])
}

/// The view and the relation that such a name is about; in the view's own text it does not name itself, and is 0.
pub(super) fn bound_relation((schema, name): &(Option<String>, String)) -> Option<(TableId, TableId)> {
    let view = schema.as_deref()?.strip_prefix(PRIVATE)?;
    Some((TableId(view.parse().unwrap_or(0)), TableId(name.parse().ok()?)))
}

pub(super) fn is_bound(schema: &str) -> bool {
    schema.starts_with(PRIVATE)
}

/// The table or view that a name means.
pub(super) fn find<'a>(
    catalog: &'a CatalogState,
    database: &str,
    search_path: &[String],
    schema: Option<&str>,
    name: &str,
) -> Option<Found<'a>> {
    match schema {
        Some(schema) => catalog.relation(database, temporary::named(schema, search_path), name),
        None => search_path.iter().find_map(|schema| catalog.relation(database, schema, name)),
    }
}

/// `_timescaledb_internal._materialized_hypertable_2` is another name of a continuous aggregate.
pub(super) fn by_partials<'a>(
    catalog: &'a CatalogState,
    database: &str,
    schema: Option<&str>,
    name: &str,
) -> Option<&'a Arc<ContinuousDef>> {
    let place = (database, schema?, name);
    catalog.aggregates().values().find(|aggregate| Found::Table(catalog.partials_of(aggregate)).place() == place)
}

impl<S: SystemCatalog + Send + Sync> Aggregates for StatementRelations<S> {
    fn all(&self) -> &BTreeMap<TableId, Arc<ContinuousDef>> {
        self.catalog.aggregates()
    }

    fn reference(&self, (schema, name): &(Option<String>, String)) -> Option<(TableId, TableId)> {
        bound_relation(&(schema.clone(), name.trim_end_matches(NOW).to_owned()))
    }

    fn names(&self, relation: TableId) -> ((Option<String>, String), String) {
        let shown = self.catalog.relation_by_id(relation).map(|found| found.name().to_owned());
        ((Some(private_schema(None)), relation.0.to_string()), shown.unwrap_or_default())
    }

    fn unchecked(&self, (schema, name): &(Option<String>, String)) -> Option<Relation> {
        match schema.as_deref() {
            Some(schema) if is_bound(schema) => self.bound(schema, name, |found, _| self.opened(found)),
            schema => self.relation(schema, name),
        }
    }

    fn dirty(&self, aggregate: &ContinuousDef) -> TimeRanges {
        if let Some(reads) = &self.reads {
            reads.note_chunks(self.catalog.chunks(aggregate.hypertable).iter().map(|chunk| chunk.id));
        }
        self.changes.dirty(&self.catalog, aggregate)
    }
}

impl<S: SystemCatalog + Send + Sync> Relations for StatementRelations<S> {
    fn aggregates(&self) -> Option<&dyn Aggregates> {
        Some(self)
    }

    fn sequences(&self) -> Option<Arc<dyn Sequences>> {
        self.sequences.clone()
    }

    fn relation(&self, schema: Option<&str>, name: &str) -> Option<Relation> {
        let is_named = |(of, own): &(Option<String>, String)| of.as_deref() == schema && own == name;
        if let Some((_, own)) = self.own.iter().find(|(own, _)| is_named(own)) {
            return Some(self.at_replicas(own.clone(), None));
        }
        if let Some(schema) = schema.filter(|schema| is_bound(schema)) {
            return self.bound(schema, name, |found, reader| self.found(found, reader));
        }
        let of_partials =
            || self.catalog.relation_by_id(by_partials(&self.catalog, &self.database, schema, name)?.view);
        match find(&self.catalog, &self.database, &self.search_path, schema, name).or_else(of_partials) {
            Some(found) => Some(self.found(found, Reader::Session)),
            None => {
                let rows = pgcatalog::relation(schema, name, &self.system).ok()??;
                Some(Relation::Rows(rows.to_batch().ok()?))
            }
        }
    }
}
