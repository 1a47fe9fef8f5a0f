//! What a statement needs from the outside: relations by name, nodes by name, a snapshot. The coordinator's session
//! implements the traits; nothing here keeps a catalog.

use crate::Engine;
use crate::dependencies::Answer;
use crate::statistics::Statistics;
use crate::target::Narrowing;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use definitions::{ChunkDef, Settings, TableDef};
use functions::sequences::Sequences;
use lowering::Surroundings;
use parking_lot::Mutex;
use proto::{CommitSeq, NodeAddress, NodeName, NodeQueries, OwnChanges, QueryId, Result, Shortcut, Shortcuts};
use resources::Spool;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use tree::RelationName;

/// The coordinator's registry of data nodes.
pub trait Nodes: Send + Sync {
    /// # Errors
    /// When there is no such node, or it is known to be unreachable.
    fn node(&self, name: &NodeName) -> Result<Arc<dyn NodeQueries>>;

    /// That of the leadership. Nodes refuse a fragment whose snapshot is of an earlier one.
    fn epoch(&self) -> u64 {
        0
    }

    /// Whether a node runs another release than this process, which is why push-down is off.
    fn have_other_release(&self) -> bool {
        false
    }

    /// Where these nodes find each other, in this order; `None` when they cannot.
    fn addresses(&self, names: &[NodeName]) -> Option<Vec<NodeAddress>> {
        _ = names;
        None
    }
}

/// Finds a relation as a statement names it; without a schema, along the session's search path.
pub trait Relations: Send + Sync {
    fn relation(&self, name: &RelationName) -> Option<Relation>;

    /// What `RelationName::AsOf` means. `None` where no past is kept, or if there was no such table.
    ///
    /// # Errors
    /// When the time is outside of the history, or the role may not read the table.
    fn past(&self, table: &RelationName, time: &str) -> Result<Option<Relation>> {
        _ = (table, time);
        Ok(None)
    }

    /// The session's types, routines and other objects. Its `relation` is not asked.
    fn catalog(&self) -> Option<&dyn binder::Catalog> {
        None
    }

    /// Those of the session that asks; `None` where there are none.
    fn sequences(&self) -> Option<Arc<dyn Sequences>> {
        None
    }

    /// Who answers the calls that the engine cannot compute. The implementation keeps it alive.
    fn host(&self) -> Option<Arc<dyn semantics::host::Host>> {
        None
    }

    fn aggregates(&self) -> Option<&dyn super::Aggregates> {
        None
    }
}

#[derive(Clone)]
pub enum Relation {
    /// `chunks` must hold every chunk with rows visible at the statement's snapshot.
    Table {
        def: Arc<TableDef>,
        chunks: Arc<Vec<Arc<ChunkDef>>>,
    },
    /// A table with the definition and the rows that it had at an earlier snapshot.
    Past {
        def: Arc<TableDef>,
        chunks: Arc<Vec<Arc<ChunkDef>>>,
        snapshot: CommitSeq,
    },
    View {
        id: proto::TableId,
        query: definitions::view::ViewQuery,
    },
    /// A table or view of which the reader may see a part.
    Restricted(Arc<crate::Restricted>),
    /// Rows that the caller has.
    Rows(RecordBatch),
    /// The same for any number of rows. All batches have the schema.
    Spooled {
        schema: SchemaRef,
        rows: Arc<Spool>,
    },
    Catalog(Arc<dyn super::CatalogTable>),
    /// A table whose rows are to be changed: like `Table`, with the addresses of its rows (`target::ADDRESS`).
    Target {
        def: Arc<TableDef>,
        chunks: Arc<Vec<Arc<ChunkDef>>>,
        /// Only these rows are wanted.
        only: Arc<Vec<Narrowing>>,
    },
    /// Rows of `def` that were changed, for RETURNING (`RelationName::CHANGED`). They begin with the table's columns.
    Changed {
        def: Arc<TableDef>,
        schema: SchemaRef,
        rows: Arc<Spool>,
    },
}

impl Relation {
    /// The table it is or stands for.
    pub fn table(&self) -> Option<&Arc<TableDef>> {
        match self {
            Relation::Table { def, .. }
            | Relation::Past { def, .. }
            | Relation::Target { def, .. }
            | Relation::Changed { def, .. } => Some(def),
            Relation::Restricted(part) => part.table.as_ref(),
            Relation::View { .. } | Relation::Rows(_) | Relation::Spooled { .. } | Relation::Catalog(_) => None,
        }
    }
}

/// One statement's view of the world.
#[derive(Clone)]
pub struct QueryContext {
    pub settings: Settings,
    pub relations: Arc<dyn Relations>,
    pub nodes: Arc<dyn Nodes>,
    pub snapshot: CommitSeq,
    /// What the session's transaction had written when the statement began.
    pub txn: Option<OwnChanges>,
    pub query: QueryId,
}

impl Engine {
    /// For expressions that the statement computes without a plan. The host answers for as long as the caller keeps `context`.
    pub fn surroundings(&self, context: &QueryContext) -> Surroundings {
        let QueryContext { settings, relations, .. } = context;
        Surroundings::new(
            settings,
            self.limited(settings.quota.as_ref()).query_memory(),
            relations.sequences(),
            relations.host(),
        )
    }
}

/// Rides in DataFusion's session config, so that a table provider and a `RemoteExec` reach their statement.
pub(crate) struct Scope {
    pub context: QueryContext,
    pub statistics: Statistics,
    relations: Mutex<HashMap<RelationName, Option<Relation>>>,
    /// What the binder has asked the session's catalog, by a key for each question.
    answers: Mutex<HashMap<String, Answer>>,
    /// The relations that inlined volatile functions read.
    pub volatile_reads: Mutex<Vec<proto::TableId>>,
    /// Set if the answers of the only fragment go to a reader that takes dictionaries.
    pub takes_dictionaries: AtomicBool,
    next_scan: AtomicU32,
    /// What EXPLAIN says of continuous aggregates.
    notes: Mutex<Vec<String>>,
}

impl Scope {
    pub fn new(context: &QueryContext) -> Scope {
        Scope {
            context: context.clone(),
            statistics: Statistics::default(),
            relations: Mutex::default(),
            answers: Mutex::default(),
            volatile_reads: Mutex::default(),
            takes_dictionaries: AtomicBool::new(false),
            next_scan: AtomicU32::new(0),
            notes: Mutex::default(),
        }
    }

    pub fn shortcuts(&self) -> Shortcuts {
        self.context.settings.shortcuts
    }

    /// Applies a rewrite if its shortcut is allowed. The rewrite declines by returning the plan that it was given.
    pub fn rewritten<P: ?Sized, E>(
        &self,
        shortcut: Shortcut,
        plan: Arc<P>,
        rewrite: impl FnOnce(Arc<P>) -> Result<Arc<P>, E>,
    ) -> Result<Arc<P>, E> {
        let changed = || rewrite(Arc::clone(&plan)).map(|new| (!Arc::ptr_eq(&new, &plan)).then_some(new));
        Ok(self.shortcuts().try_attempt(shortcut, changed)?.unwrap_or(plan))
    }

    /// What was looked up already stays so; everything else is the new context's.
    pub fn continued(&self, context: &QueryContext) -> Scope {
        Scope { relations: Mutex::new(self.relations.lock().clone()), ..Scope::new(context) }
    }

    /// Looks a relation up once per statement, so that its parts cannot disagree about what a name means.
    pub fn relation(&self, name: &RelationName) -> Option<Relation> {
        if let RelationName::WithCtid(table) = name {
            return Some(match self.relation(table)? {
                Relation::Restricted(part) => {
                    let source = RelationName::WithCtid(Box::new(part.source.clone()));
                    Relation::Restricted(Arc::new(crate::Restricted { source, ..crate::Restricted::clone(&part) }))
                }
                whole => whole,
            });
        }
        let mut relations = self.relations.lock();
        let found = relations.entry(name.clone());
        let look_up = || match name {
            // Without it no plan holds, and binding again reports the error.
            RelationName::AsOf { table, time } => self.context.relations.past(table, time).ok().flatten(),
            _ => self.context.relations.relation(name),
        };
        found.or_insert_with(look_up).clone()
    }

    /// A relation that the planner itself has named.
    pub fn bring(&self, name: RelationName, relation: Relation) {
        self.relations.lock().insert(name, Some(relation));
    }

    /// Whether the statement has asked for the table so far.
    pub fn reads(&self, table: proto::TableId) -> bool {
        self.relations
            .lock()
            .values()
            .any(|found| matches!(found, Some(Relation::Table { def, .. }) if def.id == table))
    }

    /// Whether the statement has asked for a relation of which it may see only some rows.
    pub fn hides_rows(&self) -> bool {
        self.relations.lock().values().any(|found| matches!(found, Some(Relation::Restricted(part)) if part.hides_rows))
    }

    pub fn note(&self, text: String) {
        self.notes.lock().push(text);
    }

    pub fn notes(&self) -> Vec<String> {
        self.notes.lock().clone()
    }

    /// Names and meanings of all relations the statement asked for so far.
    pub fn used(&self) -> Vec<(RelationName, Relation)> {
        let relations = self.relations.lock();
        relations.iter().filter_map(|(name, found)| Some((name.clone(), found.clone()?))).collect()
    }

    pub fn note_answer(&self, key: String, answer: impl FnOnce() -> Answer) {
        self.answers.lock().entry(key).or_insert_with(answer);
    }

    pub fn answers(&self) -> Vec<Answer> {
        self.answers.lock().values().cloned().collect()
    }

    /// Numbers the scans of a plan, and what else its fragments read.
    pub fn next_scan(&self) -> u32 {
        self.next_scan.fetch_add(1, Ordering::Relaxed)
    }
}
