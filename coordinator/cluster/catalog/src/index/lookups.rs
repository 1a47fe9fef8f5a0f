//! Questions that cost their answers, however large the catalog is: which objects have a tag, and which have changed.

use super::tags::words;
use crate::indexed::Tag;
use crate::{CatalogState, DomainDef, FunctionDef, Job, Role, SequenceDef, TypeDef, ViewDef, predefined};
use definitions::continuous::ContinuousDef;
use definitions::{ChunkDef, TableDef};
use proto::{ChunkId, ReplicaId, TableId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A longer name in a statement is cut to this length.
const NAME_BYTES_MAX: usize = 63;

/// The old and the new version of a chunk.
type ChangedChunk = (Option<Arc<ChunkDef>>, Option<Arc<ChunkDef>>);

impl CatalogState {
    pub fn tables_with<'a>(&'a self, tag: Tag<'_>) -> impl Iterator<Item = &'a Arc<TableDef>> + use<'a> {
        self.tables.values_with(tag)
    }

    pub fn views_with<'a>(&'a self, tag: Tag<'_>) -> impl Iterator<Item = &'a Arc<ViewDef>> + use<'a> {
        self.views.values_with(tag)
    }

    pub fn sequences_with<'a>(&'a self, tag: Tag<'_>) -> impl Iterator<Item = &'a Arc<SequenceDef>> + use<'a> {
        self.sequences.values_with(tag)
    }

    pub fn functions_with<'a>(&'a self, tag: Tag<'_>) -> impl Iterator<Item = &'a Arc<FunctionDef>> + use<'a> {
        self.functions.values_with(tag)
    }

    pub fn types_with<'a>(&'a self, tag: Tag<'_>) -> impl Iterator<Item = &'a Arc<TypeDef>> + use<'a> {
        self.enums.values_with(tag)
    }

    pub fn domains_with<'a>(&'a self, tag: Tag<'_>) -> impl Iterator<Item = &'a Arc<DomainDef>> + use<'a> {
        self.domains.values_with(tag)
    }

    pub fn jobs_with<'a>(&'a self, tag: Tag<'_>) -> impl Iterator<Item = &'a Arc<Job>> + use<'a> {
        self.jobs.values_with(tag)
    }

    pub fn roles_with<'a>(&'a self, tag: Tag<'_>) -> impl Iterator<Item = &'a Arc<Role>> + use<'a> {
        self.roles.values_with(tag)
    }

    pub fn aggregates_with<'a>(&'a self, tag: Tag<'_>) -> impl Iterator<Item = &'a Arc<ContinuousDef>> + use<'a> {
        self.aggregates.values_with(tag)
    }

    /// The jobs whose last run has failed.
    pub fn failing_jobs(&self) -> impl Iterator<Item = &Arc<Job>> {
        self.job_runs.with(Tag::Failed).filter_map(|(id, _)| self.jobs.get(id))
    }

    /// A body is text, and may call any function whose name it contains.
    pub fn possible_callers(&self, function: &FunctionDef) -> Vec<&Arc<FunctionDef>> {
        let word = words(&function.name).next().filter(|_| function.name.len() < NAME_BYTES_MAX);
        let found = self.functions_with(word.map_or(Tag::Database(&function.database), Tag::Word));
        let name = function.name.to_lowercase();
        found
            .filter(|other| other.database == function.database && other.body.to_lowercase().contains(&name))
            .chain(self.derived_from(function.oid))
            .collect()
    }

    pub fn role_by_oid(&self, oid: u32) -> Option<&Arc<Role>> {
        self.roles_with(Tag::Oid(oid)).next().or_else(|| predefined().find(|role| role.oid == oid))
    }

    pub fn chunk_by_id(&self, id: ChunkId) -> Option<&Arc<ChunkDef>> {
        self.chunks.values_with(Tag::Chunk(id)).find_map(|chunks| chunks.get(id))
    }

    pub fn chunk_by_oid(&self, oid: u32) -> Option<&Arc<ChunkDef>> {
        self.chunk_by_id(ChunkId(oid.checked_sub(ChunkId(0).oid())?))
    }

    /// The chunk that lists this replica.
    pub fn chunk_of_replica(&self, id: ReplicaId) -> Option<&Arc<ChunkDef>> {
        self.chunks.values_with(Tag::Replica(id)).find_map(|chunks| chunks.by_replica(id))
    }

    /// The lowest name of a relation, type, routine or role, or of a part of one, in any database, that is not before `start`. The stems
    /// of chunks count as names.
    pub fn next_name(&self, start: &str) -> Option<String> {
        let (name, part) = (Tag::Name(start), Tag::PartName(start));
        let names = [
            self.tables.next_name(name),
            self.tables.next_name(part),
            self.tables.next_name(Tag::ChunkStem(start)),
            self.views.next_name(name),
            self.views.next_name(part),
            self.sequences.next_name(name),
            self.enums.next_name(name),
            self.domains.next_name(name),
            self.domains.next_name(part),
            self.functions.next_name(name),
            self.roles.seek(|own| own.as_str() < start).next().map(|(own, _)| own.clone()),
        ];
        names.into_iter().flatten().min()
    }

    /// The schemas of the database's chunks, each with the first hypertable that names it.
    pub fn chunk_schemas<'a>(&'a self, database: &str) -> impl Iterator<Item = (&'a str, TableId)> + use<'a> {
        let firsts = self.tables.firsts_by_prefix(Tag::ChunkSchema(database, "")).into_iter();
        firsts.filter_map(|table| Some((table.hypertable.as_ref()?.chunk_schema.as_str(), table.id)))
    }

    /// Those of `comments` that have this oid.
    pub fn comments_about(&self, oid: u32) -> impl Iterator<Item = (&str, u32, u32, &str)> {
        let class_from = |start: String| self.comments.iter_from(&start).next()?.0.split(' ').next();
        // A space follows the class in a key, and `!` is the next character.
        let classes = std::iter::successors(class_from(String::new()), move |class| class_from(format!("{class}!")));
        classes.flat_map(move |class| {
            let prefix = format!("{class} {oid} ");
            let rest = self.comments.iter_from(&prefix);
            rest.map_while(move |(key, text)| {
                Some((class, oid, key.strip_prefix(&prefix)?.parse().ok()?, text.as_str()))
            })
        })
    }

    /// The tables that were added, altered or dropped since.
    pub fn changed_tables(&self, older: &CatalogState) -> Vec<TableId> {
        self.tables.differences(&older.tables).into_iter().map(|(id, ..)| *id).collect()
    }

    /// The same for chunks, by table and id.
    pub fn changed_chunks(&self, older: &CatalogState) -> Vec<ChangedChunk> {
        let tables = self.chunks.differences(&older.chunks).into_iter();
        let chunks = tables.flat_map(|(id, ..)| older.chunks(*id).by_id().differences(self.chunks(*id).by_id()));
        chunks.map(|(_, old, new)| (old.cloned(), new.cloned())).collect()
    }

    /// The tables for which `chunks_in` may have gained or lost a chunk since.
    pub fn tables_with_other_chunks(&self, older: &CatalogState) -> BTreeSet<TableId> {
        let versions = [older, self];
        let owners = self.changed_chunks(older).into_iter().filter_map(|(old, new)| Some(old.xor(new)?.table));
        let mut lowest = owners.collect::<BTreeSet<_>>();
        for id in self.changed_tables(older) {
            let parents = versions.map(|catalog| catalog.table_by_id(id)?.partition.parent());
            if parents[0] != parents[1] && versions.iter().any(|catalog| catalog.has_chunks(id)) {
                lowest.extend(parents.into_iter().flatten());
            }
        }
        lowest.into_iter().flat_map(|id| older.ancestors(id).chain(self.ancestors(id))).map(|table| table.id).collect()
    }

    /// As `changed_tables`, for jobs. One that has started or ended a run counts too.
    pub fn changed_jobs(&self, older: &CatalogState) -> BTreeSet<u32> {
        let altered = self.jobs.differences(&older.jobs).into_iter().map(|(id, ..)| *id);
        altered.chain(self.job_runs.differences(&older.job_runs).into_iter().map(|(id, ..)| *id)).collect()
    }

    pub(crate) fn settle_indexes(&mut self) {
        self.tables.settle();
        self.views.settle();
        self.sequences.settle();
        self.functions.settle();
        self.enums.settle();
        self.domains.settle();
        self.jobs.settle();
        self.publications.settle();
        self.roles.settle();
        self.aggregates.settle();
        self.grants.settle();
        self.type_grants.settle();
        self.chunks.settle();
    }
}
