//! From a key to the objects whose rows can have it, through the indexes of the catalog. A lookup may find too much, but never
//! too little.

use crate::oids;
use crate::privileges::{listed_role, listed_schema};
use crate::schema::{self, RelationDef};
use crate::selection::{Found, Selection};
use crate::system::{SystemCatalog, View};
use catalog::{CatalogState, Database, Relation, Tag};
use definitions::ChunkDef;
use planner::{Allowed, Effort, Key};
use proto::{ChunkId, TableId};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, LazyLock};

/// Each line has a schema, relations, and their columns that can be looked up, as `column[:meaning]`.
const DECLARED: &str = include_str!("data/lookups.tsv");

/// By the oid of the relation, and the position of the column.
static MEANINGS: LazyLock<HashMap<u32, HashMap<usize, Meaning>>> = LazyLock::new(|| {
    DECLARED.lines().flat_map(|line| parse(line).expect("embedded lookups are well formed")).collect()
});

/// What a column holds. Objects are given by oid or by name, according to its type.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Meaning {
    /// The relation or chunk that the row is made of, or a part of it such as an index.
    Own,
    /// The same, or the default of a column.
    Default,
    /// The table whose chunk or partition the row is made of.
    Parent,
    /// The row's own table, or one that its foreign keys refer to.
    Referenced,
    /// Anything that the row's relation depends on.
    Used,
    /// It is zero in all rows that are made of relations.
    Other,
    /// The number of the row's hypertable.
    Hypertable,
    /// The same in a row that is made of a chunk.
    Chunks,
    /// The number of the row's chunk.
    Chunk,
    Job,
    Schema,
    Role,
    /// A role that the row's role is a member of.
    Group,
}

pub(crate) fn effort(def: &RelationDef, key: Option<&Key>) -> Effort {
    let Some(meanings) = MEANINGS.get(&def.oid) else { return Effort::Fixed };
    let count = |(column, allowed): &(usize, Allowed)| lookups_count(*meanings.get(column)?, allowed);
    key.and_then(|key| key.iter().map(count).sum::<Option<usize>>()).map_or(Effort::Whole, Effort::Lookups)
}

/// The objects of which the rows with this key are made.
pub(crate) fn by_key(catalog: &dyn SystemCatalog, def: &RelationDef, key: &Key) -> Selection {
    let Effort::Lookups(_) = effort(def, Some(key)) else { return Selection::ALL };
    select(catalog, key.iter().map(|(column, allowed)| (MEANINGS[&def.oid][column], allowed)))
}

/// The relation or chunk that has this oid, or a part with it.
pub(crate) fn by_oid(catalog: &dyn SystemCatalog, oid: impl Into<i64>) -> Selection {
    select(catalog, [(Meaning::Own, &Allowed::Numbers([oid.into()].into()))])
}

/// The same for a name, in all schemas.
pub(crate) fn by_name(catalog: &dyn SystemCatalog, name: &str) -> Selection {
    select(catalog, [(Meaning::Own, &Allowed::Names([name.to_owned()].into()))])
}

/// `None` if no index leads to all such rows.
fn lookups_count(meaning: Meaning, allowed: &Allowed) -> Option<usize> {
    match allowed {
        Allowed::Numbers(numbers) => {
            let common: &[u32] = match meaning {
                Meaning::Referenced | Meaning::Other => &[0],
                Meaning::Used => &[oids::PLPGSQL_EXTENSION, oids::TIMESCALEDB_EXTENSION],
                _ => &[],
            };
            common.iter().all(|oid| !numbers.contains(&i64::from(*oid))).then_some(numbers.len())
        }
        Allowed::Names(names) => Some(names.len()),
        Allowed::Pattern(pattern) if pattern.iter().all(Option::is_some) => Some(1),
        Allowed::Pattern(pattern) => {
            // Names that are made up of numbers are in no index.
            let may_end_in = |end: &str| {
                let mut pairs = end.chars().rev().zip(pattern.iter().rev());
                pattern.len() > end.len() && pairs.all(|(own, wanted)| wanted.is_none_or(|wanted| wanted == own))
            };
            (!matches!(meaning, Meaning::Role | Meaning::Schema) && !may_end_in("_chunk") && !may_end_in("_not_null"))
                .then_some(1)
        }
    }
}

fn select<'a>(catalog: &dyn SystemCatalog, wanted: impl IntoIterator<Item = (Meaning, &'a Allowed)>) -> Selection {
    let Some(state) = catalog.indexed() else { return Selection::ALL };
    let Ok(database) = state.database(&catalog.current_database()) else { return Selection::ALL };
    let mut search =
        Search { state, database, relations: BTreeSet::new(), roles: BTreeMap::new(), found: Found::default() };
    for (meaning, allowed) in wanted {
        match allowed {
            Allowed::Numbers(numbers) => {
                numbers.iter().filter_map(|it| u32::try_from(*it).ok()).for_each(|it| search.number(meaning, it));
            }
            Allowed::Names(names) => names.iter().for_each(|name| search.name(meaning, name)),
            Allowed::Pattern(pattern) => spellings(state, pattern).iter().for_each(|name| search.name(meaning, name)),
        }
    }
    Selection(Some(search.finish()))
}

/// The names that a pattern may stand for. It is a skip scan: a wildcard takes each character that some name has there.
fn spellings(state: &CatalogState, pattern: &[Option<char>]) -> Vec<String> {
    let mut starts = vec![String::new()];
    for wanted in pattern {
        if let Some(character) = wanted {
            starts.iter_mut().for_each(|start| start.push(*character));
            continue;
        }
        for start in std::mem::take(&mut starts) {
            let first_from =
                |least: char| state.next_name(&format!("{start}{least}"))?.strip_prefix(start.as_str())?.chars().next();
            let characters = std::iter::successors(first_from('\0'), |last| first_from((*last..=char::MAX).nth(1)?));
            starts.extend(characters.map(|character| format!("{start}{character}")));
        }
    }
    starts
}

struct Search<'a> {
    state: &'a CatalogState,
    database: &'a Database,
    /// Of any database. Some may not exist.
    relations: BTreeSet<TableId>,
    roles: BTreeMap<&'a str, &'a Arc<catalog::Role>>,
    found: Found,
}

impl<'a> Search<'a> {
    fn number(&mut self, meaning: Meaning, number: u32) {
        let state = self.state;
        self.found.oids.insert(number);
        match meaning {
            Meaning::Other => {}
            Meaning::Schema => {
                let database = self.database;
                database.schemas.with(Tag::Oid(number)).for_each(|(name, _)| self.name(meaning, name));
            }
            Meaning::Hypertable | Meaning::Chunks => {
                state.tables_with(Tag::Hypertable(number)).for_each(|table| self.relation(meaning, table.id));
            }
            Meaning::Chunk => self.chunks(state.chunk_by_id(ChunkId(number))),
            Meaning::Job => {
                self.found.jobs.insert(number);
                state.job(number).and_then(|job| job.table).into_iter().for_each(|id| self.relation(meaning, id));
            }
            Meaning::Role | Meaning::Group => self.role(meaning, state.role_by_oid(number)),
            Meaning::Default => {
                let end = state.next_oid().max(state.next_chunk());
                for owner in oids::owners_of_default(number).take_while(|owner| *owner <= end) {
                    self.relations.insert(TableId(owner));
                    self.chunks(state.chunk_by_id(ChunkId(owner)));
                }
                self.number(Meaning::Own, number);
            }
            Meaning::Own | Meaning::Parent | Meaning::Referenced | Meaning::Used => {
                self.chunks(state.chunk_by_oid(number));
                for oid in oids::stored(number) {
                    self.relation(meaning, TableId(oid));
                    state.tables_with(Tag::Oid(oid)).for_each(|table| self.relation(meaning, table.id));
                }
            }
        }
    }

    fn name(&mut self, meaning: Meaning, name: &str) {
        let state = self.state;
        if matches!(meaning, Meaning::Role | Meaning::Group) {
            return self.role(meaning, state.role(name).ok());
        }
        if meaning == Meaning::Schema {
            let schema = self.database.schemas.get(name);
            return self.found.schemas.extend(schema.map(|schema| (name.to_owned(), listed_schema(name, schema))));
        }
        let number_before = |end: &str, at: usize| name.strip_suffix(end)?.rsplit('_').nth(at)?.parse::<u32>().ok();
        self.chunks(number_before("_chunk", 0).and_then(|id| state.chunk_by_id(ChunkId(id))));
        let tables = state.tables_with(Tag::Name(name)).chain(state.tables_with(Tag::PartName(name)));
        (tables.map(|table| table.id))
            .chain(state.views_with(Tag::Name(name)).map(|view| view.id))
            .chain(state.sequences_with(Tag::Name(name)).map(|sequence| sequence.id))
            .chain(number_before("_not_null", 1).map(TableId))
            .for_each(|id| self.relation(meaning, id));
    }

    /// A continuous aggregate and the table of its partials stand for each other.
    fn relation(&mut self, meaning: Meaning, id: TableId) {
        let state = self.state;
        let aggregate = state.aggregates().get(&id).or_else(|| state.aggregate_in(id));
        for id in aggregate.map_or_else(|| vec![id], |own| vec![own.view, own.partials]) {
            self.relations.insert(id);
            let table = state.table_by_id(id).into_iter();
            match meaning {
                Meaning::Parent | Meaning::Chunks => {
                    self.relations.extend(table.flat_map(|table| table.partition.children()));
                    self.chunks(state.chunks(id).iter());
                }
                Meaning::Referenced => {
                    self.relations.extend(table.flat_map(|table| table.referenced_by.iter().copied()))
                }
                Meaning::Used => {
                    self.relations.extend(table.flat_map(|table| table.partition.children()));
                    self.relations.extend(state.tables_with(Tag::Uses(id.0)).map(|table| table.id));
                    self.relations.extend(state.views_with(Tag::Uses(id.0)).map(|view| view.id));
                    self.relations.extend(state.sequences_with(Tag::Uses(id.0)).map(|sequence| sequence.id));
                }
                _ => {}
            }
        }
    }

    fn chunks(&mut self, chunks: impl IntoIterator<Item = &'a Arc<ChunkDef>>) {
        for chunk in chunks {
            self.relation(Meaning::Own, chunk.table);
            self.found.chunks.entry(chunk.table).or_default().insert((chunk.time.start(), chunk.id), Arc::clone(chunk));
        }
    }

    fn role(&mut self, meaning: Meaning, role: Option<&'a Arc<catalog::Role>>) {
        let Some(role) = role else { return };
        if meaning == Meaning::Group {
            let members = self.state.roles_with(Tag::Role(&role.name)).chain(catalog::predefined());
            self.roles.extend(members.map(|member| (member.name.as_str(), member)));
        } else {
            self.roles.insert(&role.name, role);
        }
    }

    fn finish(self) -> Found {
        let Search { state, database, relations, roles, mut found } = self;
        for relation in relations.into_iter().filter_map(|id| state.relation_by_id(id)) {
            match relation {
                _ if relation.place().0 != database.name => {}
                Relation::Table(table) => {
                    found.jobs.extend(state.jobs_with(Tag::Uses(table.id.0)).map(|job| job.id));
                    found.tables.extend(state.aggregate_in(table.id).is_none().then(|| Arc::clone(table)));
                }
                Relation::View(view) => found.views.push(View::of(state, view)),
                Relation::Sequence(sequence) => found.sequences.push(Arc::clone(sequence)),
            }
        }
        found.roles = roles.into_values().map(|role| listed_role(state, role)).collect();
        found.roles.sort_by_key(|role| catalog::predefined().any(|other| other.oid == role.oid));
        found
    }
}

fn parse(line: &str) -> Option<Vec<(u32, HashMap<usize, Meaning>)>> {
    let [home, relations, columns] = line.split('\t').collect::<Vec<_>>()[..] else { return None };
    let column = |def: &RelationDef, text: &str| {
        let (name, meaning) = text.split_once(':').unwrap_or((text, "own"));
        let meaning = match meaning {
            "own" => Meaning::Own,
            "default" => Meaning::Default,
            "parent" => Meaning::Parent,
            "referenced" => Meaning::Referenced,
            "used" => Meaning::Used,
            "other" => Meaning::Other,
            "hypertable" => Meaning::Hypertable,
            "chunks" => Meaning::Chunks,
            "chunk" => Meaning::Chunk,
            "schema" => Meaning::Schema,
            "job" => Meaning::Job,
            "role" => Meaning::Role,
            "group" => Meaning::Group,
            _ => return None,
        };
        Some((def.index_of(name)?, meaning))
    };
    let relation = |name: &str| {
        let def = schema::find(Some(home), name)?;
        Some((def.oid, columns.split(' ').map(|text| column(def, text)).collect::<Option<_>>()?))
    };
    relations.split(' ').map(relation).collect()
}
