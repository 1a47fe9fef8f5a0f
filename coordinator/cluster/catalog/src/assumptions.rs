//! The conditions under which a transaction's changes may be applied to a newer catalog than the one that it saw.
//!
//! They are checked before a commit is decided, and are not logged. Applying a record therefore never depends on them, and the
//! logs of earlier releases replay as they were written.

use crate::change::{Aspect, Fact};
use crate::schema::expressions_mut;
use crate::{
    Assumption, CatalogChange, CatalogState, Claims, FunctionDef, Grants, Object, Relation, SequenceDef,
    SequencePosition, Subject, errors,
};
use definitions::{ChunkDef, ColumnDef, Replica, TableDef};
use proto::failpoint::Bug;
use proto::{NodeName, ReplicaId, Result, TableId};
use std::sync::Arc;
use tree::{Dependencies, replace_type};
use types::{PgType, UserType};

impl CatalogState {
    /// What the claims assume of this catalog. An object that it lacks is the transaction's own, which nobody else can change.
    pub fn assumptions(&self, claims: Claims) -> Vec<Assumption> {
        let assumption = |(subject, aspect): (Subject, Aspect)| {
            let fact = self.fact(&subject, aspect)?;
            Some(Assumption { subject, aspect, fact })
        };
        claims.assumed.into_iter().filter_map(assumption).collect()
    }

    /// # Errors
    /// `40001` if one of them does not hold here.
    pub fn check_assumptions(&self, assumptions: &[Assumption]) -> Result<()> {
        let holds =
            |assumption: &Assumption| match (&assumption.fact, self.fact(&assumption.subject, assumption.aspect)) {
                (Fact::Keys(before), Some(Fact::Keys(now))) => before.is_subset(&now),
                (Fact::Dependents(before), Some(Fact::Dependents(now))) => now.is_subset(before),
                (before, now) => now.as_ref() == Some(before),
            };
        match assumptions.iter().find(|assumption| !holds(assumption)) {
            Some(broken) => Err(errors::changed_meanwhile(&self.subject_name(&broken.subject))),
            None => Ok(()),
        }
    }

    /// For a column whose type was looked up in an older catalog.
    ///
    /// # Errors
    /// `40001` if the change gives a column a type that does not exist.
    pub fn check_column_types(&self, change: &CatalogChange) -> Result<()> {
        let mut used = Dependencies::default();
        match change {
            CatalogChange::CreateTable(table) => table.columns.iter().for_each(|column| used.note_type(&column.ty)),
            CatalogChange::AddColumn { column, .. } => used.note_type(&column.ty),
            CatalogChange::AlterColumn { alteration, .. } => alteration.ty.iter().for_each(|ty| used.note_type(ty)),
            _ => {}
        }
        match used.types.iter().all(|oid| self.domains.contains_key(oid) || self.any_type(*oid).is_some()) {
            true => Ok(()),
            false => Err(errors::changed_meanwhile("the type of a column")),
        }
    }

    /// What a commit must pass, in addition to `apply_commit`, before it is logged.
    ///
    /// # Errors
    /// `40001` if an assumption does not hold, or if a chunk that is garbage would be listed again. `42501` if a routine
    /// would take a name that another role's job calls.
    pub fn check_new_commit(&self, changes: &[CatalogChange]) -> Result<()> {
        self.check_job_routines(changes)?;
        let adds_chunk = |change: &CatalogChange| matches!(change, CatalogChange::AddChunk(_));
        // Other changes can make garbage. The commits of ingest have none, and need no copy of the catalog.
        let mut trial = (changes.iter().any(adds_chunk) && !changes.iter().all(adds_chunk)).then(|| self.clone());
        for change in changes {
            match change {
                CatalogChange::Assume(assumptions) => {
                    self.check_assumptions(assumptions)?;
                    continue;
                }
                CatalogChange::AddChunk(chunk) => trial.as_ref().unwrap_or(self).check_not_garbage(chunk)?,
                _ => {}
            }
            if let Some(trial) = &mut trial {
                trial.apply(change)?;
            }
        }
        Ok(())
    }

    pub fn is_garbage(&self, replica: &Replica) -> bool {
        self.garbage.get(&replica.node).is_some_and(|of_node| of_node.contains_key(&replica.id))
    }

    /// Those of a node's replicas that no table lists. A catalog of an earlier release may list one that is also garbage.
    pub fn unlisted(&self, node: &NodeName, mut replicas: Vec<ReplicaId>) -> Vec<ReplicaId> {
        let listed = |id: ReplicaId| Some(self.chunk_of_replica(id)?.replica_on(node)?.id);
        replicas.retain(|id| listed(*id) != Some(*id));
        replicas
    }

    fn check_not_garbage(&self, chunk: &ChunkDef) -> Result<()> {
        // A chunk that is listed keeps the replicas that it has now.
        match !self.chunks(chunk.table).contains(chunk) && chunk.replicas.iter().any(|own| self.is_garbage(own)) {
            true if !Bug::TruncateSharesChunks.is_on() => {
                Err(errors::changed_meanwhile(&format!("chunk {}", chunk.id)))
            }
            _ => Ok(()),
        }
    }

    /// `None` if the object does not exist, or has no such aspect.
    fn fact(&self, subject: &Subject, aspect: Aspect) -> Option<Fact> {
        let oid = self.oid_of(subject)?;
        Some(match (aspect, subject) {
            (Aspect::Identity, _) => Fact::Oid(oid),
            (Aspect::Definition, _) => self.definition(subject)?,
            (Aspect::Naming, _) => self.naming(subject)?,
            (Aspect::Columns, Subject::Relation(id)) => {
                let relation = self.relation_by_id(*id)?;
                let columns: &[ColumnDef] = match relation {
                    Relation::Table(table) => &table.columns,
                    Relation::View(view) => &view.columns,
                    Relation::Sequence(_) => &[],
                };
                let columns = columns.iter().map(|column| (column.id, column.name.clone(), by_oid(&column.ty)));
                Fact::Columns(relation.name().to_owned(), columns.collect())
            }
            (Aspect::Placement, Subject::Relation(id)) => {
                Fact::Placement(self.table_by_id(*id)?.hypertable.clone().map(Box::new))
            }
            (Aspect::Keys, Subject::Relation(id)) => {
                Fact::Keys(self.table_by_id(*id)?.keys.iter().map(|key| key.oid).collect())
            }
            (Aspect::Dependents, Subject::Relation(id)) => self.all_dependents(Object::Relation(*id)),
            (Aspect::Dependents, Subject::Type(_)) => self.all_dependents(Object::Type(oid)),
            (Aspect::Dependents, Subject::Routine(_)) => self.all_dependents(Object::Routine(oid)),
            (Aspect::Dependents, Subject::Publication(_)) => {
                Fact::Dependents(self.members(oid).map(|(_, own)| own.oid.to_string()).collect())
            }
            (Aspect::Aggregates, Subject::Routine(_)) => {
                let views = self.dependent_views(Object::Routine(oid)).into_iter().map(|view| view.id());
                Fact::Dependents(views.filter(|id| self.aggregates.contains_key(id)).map(|id| id.to_string()).collect())
            }
            _ => return None,
        })
    }

    fn naming(&self, subject: &Subject) -> Option<Fact> {
        let schema = |database: &str, name: &str| self.databases.get(database)?.schemas.get(name);
        let fact = |(database, within, name): (&str, &str, &str), owner: &str| {
            Some(Fact::Naming(schema(database, within)?.oid, name.to_owned(), owner.to_owned()))
        };
        match subject {
            Subject::Relation(id) => self.relation_by_id(*id).and_then(|it| fact(it.place(), it.owner())),
            Subject::Type(oid) => match self.enums.get(oid) {
                Some(it) => fact((&it.database, &it.schema, &it.ty.name), &it.owner),
                None => self.domains.get(oid).and_then(|it| fact((&it.database, &it.schema, &it.name), &it.owner)),
            },
            Subject::Routine(oid) => {
                self.function(*oid).and_then(|it| fact((&it.database, &it.schema, &it.name), &it.owner))
            }
            Subject::Schema { database, name } => fact((database, name, name), &schema(database, name)?.owner),
            Subject::Database(_) | Subject::Role(_) | Subject::Job(_) | Subject::Publication(_) => None,
        }
    }

    fn definition(&self, subject: &Subject) -> Option<Fact> {
        Some(match subject {
            Subject::Relation(id) => match self.relation_by_id(*id)? {
                Relation::Table(table) => Fact::Table(Box::new(own_parts(self, table))),
                Relation::View(view) => Fact::View(Arc::clone(view)),
                Relation::Sequence(sequence) => {
                    let position = SequencePosition { last: 0, is_called: false };
                    Fact::Sequence(Box::new(SequenceDef { position, ..SequenceDef::clone(sequence) }))
                }
            },
            Subject::Type(oid) => match self.enums.get(oid) {
                Some(def) => Fact::Type(Arc::clone(def)),
                None => Fact::Domain(Arc::clone(self.domains.get(oid)?)),
            },
            Subject::Routine(oid) => {
                let def = FunctionDef::clone(self.function(*oid)?);
                Fact::Function(Box::new(FunctionDef { grants: Grants::of_new_function(), ..def }))
            }
            Subject::Job(id) => Fact::Job(Arc::clone(self.job(*id)?)),
            Subject::Publication(oid) => Fact::Publication(Arc::clone(self.publications.get(oid)?)),
            Subject::Database(_) | Subject::Schema { .. } | Subject::Role(_) => return None,
        })
    }

    /// Relations are named by their oids, and parts by their descriptions.
    fn all_dependents(&self, object: Object) -> Fact {
        let mut relations = self.dependent_views(object).iter().map(Relation::id).collect::<Vec<TableId>>();
        let mut parts = self.dependent_parts(object);
        match object {
            Object::Relation(id) => {
                relations.extend(self.table_by_id(id).into_iter().flat_map(|table| &table.referenced_by));
            }
            Object::Type(oid) => {
                let has_it = |column: &ColumnDef| column.ty.is_defined_by(oid);
                relations.extend(
                    self.tables_using(object).filter(|table| table.columns.iter().any(has_it)).map(|table| table.id),
                );
                parts.extend(self.declared_with(oid));
            }
            Object::Column(..) | Object::PrimaryKey(_) | Object::Routine(_) => {}
        }
        let relations = relations.iter().map(ToString::to_string);
        Fact::Dependents(relations.chain(parts.into_iter().map(|part| part.described)).collect())
    }

    fn subject_name(&self, subject: &Subject) -> String {
        let named = match subject {
            Subject::Database(name) => Some(format!("database \"{name}\"")),
            Subject::Schema { name, .. } => Some(format!("schema \"{name}\"")),
            Subject::Role(name) => Some(format!("role \"{name}\"")),
            Subject::Relation(id) => self.relation_by_id(*id).map(|it| format!("{} \"{}\"", it.kind(), it.name())),
            Subject::Type(oid) => self.type_by_oid(*oid).map(|def| format!("type \"{}\"", def.ty.name)),
            Subject::Routine(oid) => self.function(*oid).map(|def| format!("{} {}", def.kind(), def.signature())),
            Subject::Job(id) => Some(format!("job {id}")),
            Subject::Publication(oid) => self.publications.get(oid).map(|own| format!("publication \"{}\"", own.name)),
        };
        named.unwrap_or_else(|| "an object that the transaction uses".to_owned())
    }
}

/// The table without what follows from changes of other objects: its schema, its tree, its types, other tables and nodes.
fn own_parts(catalog: &CatalogState, table: &TableDef) -> TableDef {
    let mut own = table.clone();
    own.schema.clear();
    own.referenced_by.clear();
    (own.comment, own.partition) = (None, Default::default());
    for column in &mut own.columns {
        (column.comment, column.ty) = (None, by_oid(&column.ty));
    }
    for (_, stored) in expressions_mut(&mut own) {
        for def in stored.dependencies().types.clone().iter().filter_map(|oid| catalog.enums.get(oid)) {
            // One that cannot be rewritten is compared as it is.
            if let Ok(bare) = stored.with_type(&unnamed(&def.ty), None) {
                *stored = bare;
            }
        }
    }
    if let Some(hypertable) = &mut own.hypertable {
        hypertable.data_nodes.clear();
        hypertable.replication_factor = 0;
        hypertable.space.iter_mut().for_each(|space| space.hash_slices = 0);
    }
    own
}

/// The type without the name and the labels of an enum.
fn by_oid(ty: &PgType) -> PgType {
    let mut bare = ty.clone();
    if let Some(own) = ty.innermost().0.as_user_type() {
        replace_type(&mut bare, &unnamed(own));
    }
    bare
}

fn unnamed(ty: &UserType) -> UserType {
    let mut bare = UserType { name: String::new(), labels: Vec::new(), ..ty.clone() };
    bare.partner.iter_mut().for_each(|other| other.name.clear());
    bare
}
