//! From a key to the objects whose rows can have it, through the indexes of the catalog. A lookup may find too much, but never
//! too little.

use crate::schema::{self, RelationDef};
use crate::selection::{Found, Selection};
use crate::system::{SystemCatalog, View};
use crate::{oids, relations};
use catalog::{CatalogState, Database, FunctionDef, Relation, Tag};
use definitions::ChunkDef;
use planner::{Allowed, Effort, Key};
use proto::{ChunkId, TableId};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, LazyLock};

/// Each line has a schema, relations, and their columns that can be looked up, as `column[?][:meaning]`. Only a column
/// with the question mark may be NULL.
const DECLARED: &str = include_str!("data/lookups.tsv");

/// By the oid of the relation, and the position of the column.
static MEANINGS: LazyLock<HashMap<u32, HashMap<usize, Column>>> = LazyLock::new(|| {
    DECLARED.lines().flat_map(|line| parse(line).expect("embedded lookups are well formed")).collect()
});

struct Column {
    meaning: Meaning,
    is_nullable: bool,
}

/// What a column holds. Objects are given by oid or by name, according to its type.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Meaning {
    /// The object that the row is made of, or a part of it such as an index.
    Own,
    /// The same in `pg_class`.
    Class,
    /// The same, or zero in a row that is made of a domain.
    Constrained,
    /// The type or routine that the row is made of. A row type is made of its relation.
    Object,
    /// The name and the oid of the row's routine.
    Specific,
    /// The schema of the row's object.
    Within,
    /// The same where no row is made of a relation.
    Home,
    /// The role that owns the row's relation.
    Owner,
    /// As `Own`, or the default of a column.
    Default,
    /// The table whose chunk or partition the row is made of.
    Parent,
    /// The row's own table, or one that its foreign keys refer to.
    Referenced,
    /// Anything that the row's relation depends on.
    Used,
    /// As `Object`, but it is zero in many rows.
    Other,
    /// The number of the row's hypertable.
    Hypertable,
    /// The same in a row that is made of a chunk.
    Chunks,
    /// The id of a dimension of the row's hypertable.
    Dimension,
    /// The same in a row that is made of a chunk.
    Slices,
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
    let has_relations =
        meanings.values().any(|it| !matches!(it.meaning, Meaning::Object | Meaning::Specific | Meaning::Home));
    key.and_then(|key| effort_of_key(def, key)).unwrap_or(match has_relations {
        // Chunks have no row types, so all types are fewer than all relations.
        true if def.name == "pg_type" => Effort::Schemas(usize::MAX),
        true => Effort::Whole,
        false => Effort::Fixed,
    })
}

/// `None` if no index leads to all rows with this key.
fn effort_of_key(def: &RelationDef, key: &Key) -> Option<Effort> {
    let meanings = MEANINGS.get(&def.oid)?;
    let of_column = |(column, allowed): &(usize, Allowed)| effort_of(meanings.get(column)?.meaning, allowed);
    key.iter().map(of_column).collect::<Option<Vec<_>>>()?.into_iter().max()
}

pub(crate) fn names_schemas(def: &RelationDef, column: usize) -> bool {
    matches!(
        MEANINGS.get(&def.oid).and_then(|own| own.get(&column)).map(|column| column.meaning),
        Some(Meaning::Schema | Meaning::Within | Meaning::Home)
    )
}

pub(crate) fn is_never_null(def: &RelationDef, column: usize) -> bool {
    MEANINGS.get(&def.oid).and_then(|own| own.get(&column)).is_some_and(|column| !column.is_nullable)
}

/// The objects of which the rows with this key are made.
pub(crate) fn by_key(catalog: &dyn SystemCatalog, def: &RelationDef, key: &Key) -> Selection {
    // The names of dump tables are in no index.
    let has_names = || key.iter().any(|(_, allowed)| !matches!(allowed, Allowed::Numbers(_)));
    if effort_of_key(def, key).is_none() || (def.name == "pg_class" && has_names() && crate::dump::is_dumping(catalog))
    {
        return Selection::ALL;
    }
    select(catalog, key.iter().map(|(column, allowed)| (MEANINGS[&def.oid][column].meaning, allowed)))
}

/// The object that has this oid, or a part with it.
pub(crate) fn by_oid(catalog: &dyn SystemCatalog, oid: impl Into<i64>) -> Selection {
    select(catalog, [(Meaning::Own, &Allowed::Numbers([oid.into()].into()))])
}

/// The same for the name of a relation or chunk, in all schemas.
pub(crate) fn by_name(catalog: &dyn SystemCatalog, name: &str) -> Selection {
    select(catalog, [(Meaning::Own, &Allowed::Names([name.to_owned()].into()))])
}

pub(crate) fn routine(catalog: &dyn SystemCatalog, oid: u32) -> Option<Arc<FunctionDef>> {
    by_oid(catalog, oid).routines(catalog).into_iter().find(|own| own.oid == oid)
}

/// `None` if no index leads to all such rows.
fn effort_of(meaning: Meaning, allowed: &Allowed) -> Option<Effort> {
    let count = match allowed {
        Allowed::Visible => return (meaning == Meaning::Class).then_some(Effort::Schemas(2)),
        Allowed::Numbers(numbers) => {
            let common: &[u32] = match meaning {
                Meaning::Referenced | Meaning::Other | Meaning::Within | Meaning::Home => &[0],
                Meaning::Dimension if numbers.last() >= Some(&oids::FURTHER_DIMENSIONS.into()) => return None,
                Meaning::Owner => &[0, oids::DATABASE_OWNER],
                Meaning::Used => &[oids::PLPGSQL_EXTENSION, oids::TIMESCALEDB_EXTENSION],
                _ => &[],
            };
            common.iter().all(|oid| !numbers.contains(&i64::from(*oid))).then_some(numbers.len())?
        }
        Allowed::Names(names) => names.len(),
        Allowed::Pattern(pattern) | Allowed::Prefix(pattern) => {
            let is_indexed = match meaning {
                Meaning::Schema | Meaning::Within | Meaning::Home | Meaning::Owner | Meaning::Specific => false,
                Meaning::Role | Meaning::Object => true,
                // The names of NOT NULL constraints begin with an oid, and are in no index.
                _ => !pattern.iter().take(2).all(may_be_digit),
            };
            is_indexed.then_some(if matches!(allowed, Allowed::Prefix(_)) { usize::MAX } else { 1 })?
        }
    };
    Some(match meaning {
        Meaning::Within if count > 0 => Effort::Schemas(count),
        Meaning::Home if count > 0 => Effort::Lookups(usize::MAX),
        Meaning::Owner if count > 0 => Effort::Owners,
        _ => Effort::Lookups(count),
    })
}

fn select<'a>(catalog: &dyn SystemCatalog, wanted: impl IntoIterator<Item = (Meaning, &'a Allowed)>) -> Selection {
    let Some(state) = catalog.indexed() else { return Selection::ALL };
    let Ok(database) = state.database(&catalog.current_database()) else { return Selection::ALL };
    let mut search =
        Search { catalog, state, database, objects: BTreeSet::new(), roles: BTreeMap::new(), found: Found::default() };
    for (meaning, allowed) in wanted {
        match allowed {
            Allowed::Numbers(numbers) => {
                numbers.iter().filter_map(|it| u32::try_from(*it).ok()).for_each(|it| search.number(meaning, it));
            }
            Allowed::Names(names) => names.iter().for_each(|name| search.name(meaning, name)),
            Allowed::Pattern(pattern) => search.pattern(meaning, pattern, spellings),
            Allowed::Prefix(pattern) => search.pattern(meaning, pattern, completions),
            Allowed::Visible => {
                let path = catalog.search_path().into_iter().chain([schema::PG_CATALOG.to_owned()]);
                path.for_each(|name| search.name(Meaning::Within, &name));
            }
        }
    }
    Selection(Some(search.finish()))
}

type Expansion = fn(&CatalogState, &[Option<char>]) -> Vec<String>;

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

/// The names that begin with the pattern.
fn completions(state: &CatalogState, pattern: &[Option<char>]) -> Vec<String> {
    let names = spellings(state, pattern).into_iter().flat_map(|start| {
        let rest = std::iter::successors(state.next_name(&start), |last| state.next_name(&format!("{last}\0")));
        rest.take_while(move |name| name.starts_with(&start))
    });
    names.collect()
}

fn may_be_digit(wanted: &Option<char>) -> bool {
    wanted.is_none_or(|wanted| wanted.is_ascii_digit())
}

struct Search<'a> {
    catalog: &'a dyn SystemCatalog,
    state: &'a CatalogState,
    database: &'a Database,
    /// The oids of relations, types and routines of any database. Some may not exist.
    objects: BTreeSet<u32>,
    roles: BTreeMap<&'a str, &'a Arc<catalog::Role>>,
    found: Found,
}

impl<'a> Search<'a> {
    fn number(&mut self, meaning: Meaning, number: u32) {
        let state = self.state;
        self.found.oids.insert(number);
        match meaning {
            Meaning::Object | Meaning::Specific | Meaning::Other => {
                self.objects.insert(types::element_of_derived(number).unwrap_or(number));
                self.types_and_routines(Tag::Oid(number));
            }
            Meaning::Within | Meaning::Home => {
                let selection = select(self.catalog, [(Meaning::Schema, &Allowed::Numbers([number.into()].into()))]);
                let schemas = relations::schemas(&selection, self.catalog);
                schemas.iter().filter(|own| own.oid == number).for_each(|own| self.name(meaning, &own.name));
            }
            Meaning::Owner => state.role_by_oid(number).into_iter().for_each(|role| self.name(meaning, &role.name)),
            Meaning::Constrained if number == 0 => {
                self.objects.extend(state.domains(&self.database.name).map(|domain| domain.oid));
            }
            Meaning::Schema => {
                let database = self.database;
                database.schemas.with(Tag::Oid(number)).for_each(|(name, _)| self.name(meaning, name));
            }
            Meaning::Hypertable | Meaning::Chunks => {
                state.tables_with(Tag::Hypertable(number)).for_each(|table| self.relation(meaning, table.id));
            }
            Meaning::Dimension => self.number(Meaning::Hypertable, number.div_ceil(2)),
            Meaning::Slices => self.number(Meaning::Chunks, number.div_ceil(2)),
            Meaning::Chunk => self.chunks(state.chunk_by_id(ChunkId(number))),
            Meaning::Job => {
                self.found.jobs.insert(number);
                state.job(number).and_then(|job| job.table).into_iter().for_each(|id| self.relation(meaning, id));
            }
            Meaning::Role | Meaning::Group => self.role(meaning, state.role_by_oid(number)),
            Meaning::Default => {
                let end = state.next_oid().max(state.next_chunk());
                for owner in oids::owners_of_default(number).take_while(|owner| *owner <= end) {
                    self.objects.insert(owner);
                    self.chunks(state.chunk_by_id(ChunkId(owner)));
                }
                self.number(Meaning::Own, number);
            }
            Meaning::Own
            | Meaning::Class
            | Meaning::Constrained
            | Meaning::Parent
            | Meaning::Referenced
            | Meaning::Used => {
                self.chunks(state.chunk_by_oid(number));
                self.objects.extend(state.domains_with(Tag::Oid(number)).map(|domain| domain.oid));
                for oid in oids::stored(number) {
                    self.relation(meaning, TableId(oid));
                    state.tables_with(Tag::Oid(oid)).for_each(|table| self.relation(meaning, table.id));
                    state.views_with(Tag::Oid(oid)).for_each(|view| self.relation(meaning, view.id));
                }
            }
        }
    }

    fn name(&mut self, meaning: Meaning, name: &str) {
        let (state, database) = (self.state, self.database);
        let number_before = |end: &str, at: usize| name.strip_suffix(end)?.rsplit('_').nth(at)?.parse::<u32>().ok();
        match meaning {
            Meaning::Role | Meaning::Group => self.role(meaning, state.role(name).ok()),
            Meaning::Schema => {
                let schema = database.schemas.get(name);
                self.found.schemas.extend(schema.map(|schema| (name.to_owned(), crate::Schema::of(name, schema))));
            }
            Meaning::Object => {
                self.found.names.insert(name.to_owned());
                for own in [name].into_iter().chain(name.strip_prefix('_')) {
                    self.types_and_routines(Tag::Name(own));
                    self.relations(Meaning::Own, Tag::Name(own));
                }
            }
            Meaning::Specific => self.objects.extend(number_before("", 0)),
            Meaning::Within | Meaning::Home => {
                self.found.names.insert(name.to_owned());
                self.types_and_routines(Tag::Schema(&database.name, name));
                if meaning == Meaning::Within {
                    self.relations(meaning, Tag::Schema(&database.name, name));
                    self.relations(Meaning::Chunks, Tag::ChunkSchema(&database.name, name));
                }
            }
            Meaning::Owner => {
                self.relations(Meaning::Chunks, Tag::Role(name));
                self.objects.extend(state.types_with(Tag::Role(name)).map(|own| own.ty.oid));
            }
            _ => {
                self.chunks(number_before("_chunk", 0).and_then(|id| state.chunk_by_id(ChunkId(id))));
                self.objects.extend(number_before("_not_null", 1));
                self.objects.extend(state.domains_with(Tag::PartName(name)).map(|domain| domain.oid));
                self.relations(meaning, Tag::Name(name));
                self.objects.extend(state.types_with(Tag::Name(name)).map(|own| own.ty.oid));
                self.relations(meaning, Tag::PartName(name));
            }
        }
    }

    fn pattern(&mut self, meaning: Meaning, pattern: &[Option<char>], expand: Expansion) {
        let mut names = expand(self.state, pattern);
        // Predefined roles, array types and the functions of extensions are in no index.
        if meaning == Meaning::Role {
            names.extend(catalog::predefined().map(|role| role.name.clone()));
        } else if meaning == Meaning::Object {
            if let [None | Some('_'), element @ ..] = pattern {
                names.extend(expand(self.state, element));
            }
            self.found.has_pattern = true;
        } else {
            // The pattern may end within the stem of a chunk's name, or go on with its number.
            let ends = (1..pattern.len()).filter(|end| may_be_digit(&pattern[*end]));
            let stems = ends.flat_map(|end| spellings(self.state, &pattern[..end])).collect::<Vec<_>>();
            stems.iter().chain(&names).for_each(|stem| self.relations(Meaning::Chunks, Tag::ChunkStem(stem)));
        }
        names.iter().for_each(|name| self.name(meaning, name));
    }

    fn types_and_routines(&mut self, tag: Tag<'_>) {
        self.objects.extend(self.state.types_with(tag).map(|own| own.ty.oid));
        self.objects.extend(self.state.domains_with(tag).map(|own| own.oid));
        self.objects.extend(self.state.functions_with(tag).map(|own| own.oid));
    }

    fn relations(&mut self, meaning: Meaning, tag: Tag<'_>) {
        let state = self.state;
        (state.tables_with(tag).map(|table| table.id))
            .chain(state.views_with(tag).map(|view| view.id))
            .chain(state.sequences_with(tag).map(|sequence| sequence.id))
            .for_each(|id| self.relation(meaning, id));
    }

    /// A continuous aggregate and the table of its partials stand for each other.
    fn relation(&mut self, meaning: Meaning, id: TableId) {
        let state = self.state;
        let aggregate = state.aggregates().get(&id).or_else(|| state.aggregate_in(id));
        for id in aggregate.map_or_else(|| vec![id], |own| vec![own.view, own.partials]) {
            self.objects.insert(id.0);
            let table = state.table_by_id(id).into_iter();
            match meaning {
                Meaning::Parent | Meaning::Chunks => {
                    self.objects.extend(table.flat_map(|table| table.partition.children()).map(|child| child.0));
                    self.found.with_chunks.insert(id);
                }
                Meaning::Referenced => {
                    self.objects.extend(table.flat_map(|table| table.referenced_by.iter()).map(|other| other.0));
                }
                Meaning::Used => {
                    self.objects
                        .extend(table.clone().flat_map(|table| table.referenced_by.iter()).map(|other| other.0));
                    self.objects.extend(table.flat_map(|table| table.partition.children()).map(|child| child.0));
                    self.relations(Meaning::Own, Tag::Uses(id.0));
                    self.types_and_routines(Tag::Uses(id.0));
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
        let Search { state, database, mut objects, roles, mut found, .. } = self;
        let domains = objects.iter().filter_map(|oid| state.domain(*oid));
        found.domains = domains.filter(|own| own.database == database.name).cloned().collect();
        // The row of a domain is made from that of its base type.
        objects.extend(found.domains.iter().filter_map(|own| Some(own.ty.innermost().0.as_user_type()?.oid)));
        for oid in objects {
            let Some(relation) = state.relation_by_id(TableId(oid)) else {
                found.user_types.extend(state.type_by_oid(oid).filter(|own| own.database == database.name).cloned());
                found.routines.extend(state.function(oid).filter(|own| own.database == database.name).cloned());
                continue;
            };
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
        found.roles = roles.into_values().map(|role| crate::Role::of(state, role)).collect();
        found.roles.sort_by_key(|role| catalog::predefined().any(|other| other.oid == role.oid));
        found
    }
}

fn parse(line: &str) -> Option<Vec<(u32, HashMap<usize, Column>)>> {
    let [home, relations, columns] = line.split('\t').collect::<Vec<_>>()[..] else { return None };
    let column = |def: &RelationDef, text: &str| {
        let (name, meaning) = text.split_once(':').unwrap_or((text, "own"));
        let meaning = match meaning {
            "own" => Meaning::Own,
            "class" => Meaning::Class,
            "constrained" => Meaning::Constrained,
            "object" => Meaning::Object,
            "specific" => Meaning::Specific,
            "within" => Meaning::Within,
            "home" => Meaning::Home,
            "owner" => Meaning::Owner,
            "default" => Meaning::Default,
            "parent" => Meaning::Parent,
            "referenced" => Meaning::Referenced,
            "used" => Meaning::Used,
            "other" => Meaning::Other,
            "hypertable" => Meaning::Hypertable,
            "chunks" => Meaning::Chunks,
            "dimension" => Meaning::Dimension,
            "slices" => Meaning::Slices,
            "chunk" => Meaning::Chunk,
            "schema" => Meaning::Schema,
            "job" => Meaning::Job,
            "role" => Meaning::Role,
            "group" => Meaning::Group,
            _ => return None,
        };
        Some((def.index_of(name.trim_end_matches('?'))?, Column { meaning, is_nullable: name.ends_with('?') }))
    };
    let relation = |name: &str| {
        let def = schema::find(Some(home), name)?;
        Some((def.oid, columns.split(' ').map(|text| column(def, text)).collect::<Option<_>>()?))
    };
    relations.split(' ').map(relation).collect()
}
