//! What one statement has looked up and learned so far.

use super::relations::{QueryContext, Relation};
use super::restricted::Restricted;
use datafusion::common::ScalarValue;
use definitions::continuous::{Finishing, StoredRows};
use optimizer::cost::{StatisticsCache, TableStatistics};
use parking_lot::Mutex;
use proto::{Shortcuts, TableId};
use resources::queue::Meter;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use tree::RelationName;

/// Whether a catalog still gives the answer that the binder got to one question.
pub(crate) type Answer = Arc<dyn Fn(&dyn binder::Catalog) -> bool + Send + Sync>;

/// Rides in DataFusion's session config, so that a table provider and a `RemoteExec` reach their statement.
pub(crate) struct Scope {
    pub context: QueryContext,
    pub statistics: Statistics,
    relations: Mutex<HashMap<RelationName, Option<Relation>>>,
    /// What the binder has asked the session's catalog, by a key for each question.
    answers: Mutex<HashMap<String, Answer>>,
    /// The relations that inlined volatile functions read.
    pub volatile_reads: Mutex<Vec<TableId>>,
    /// Set if it calls PromQL.
    pub reads_measurements: AtomicBool,
    /// Set if it reads the `ctid` of a table.
    pub reads_ctids: AtomicBool,
    /// Set if a routine that is inlined reads a table with rights that its caller may lack.
    pub reads_as_owner: AtomicBool,
    /// As `Prepared::small_answers`.
    pub small_answers: Option<Arc<AtomicU64>>,
    /// Set if the answers of the only fragment go to a reader that takes dictionaries.
    pub takes_dictionaries: AtomicBool,
    /// Set when its plan is ready to run.
    pub meter: OnceLock<Arc<Meter>>,
    /// Of the parameters of its template, if parts of that are planned while it runs.
    pub values: OnceLock<Vec<ScalarValue>>,
    /// As `Bindable::finishing`.
    pub finishing: Option<Finishing>,
    /// A view that is being defined as a continuous aggregate, and what is going to be its `ContinuousDef::time_zone`.
    pub new_offset_zone: Option<(TableId, String)>,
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
            reads_measurements: AtomicBool::new(false),
            reads_ctids: AtomicBool::new(false),
            reads_as_owner: AtomicBool::new(false),
            small_answers: None,
            takes_dictionaries: AtomicBool::new(false),
            meter: OnceLock::new(),
            values: OnceLock::new(),
            finishing: None,
            new_offset_zone: None,
            next_scan: AtomicU32::new(0),
            notes: Mutex::default(),
        }
    }

    pub fn shortcuts(&self) -> Shortcuts {
        self.context.settings.shortcuts
    }

    /// Whether the plan is made to be shown.
    pub fn is_for_explain(&self) -> bool {
        self.statistics.access.get().is_some_and(|access| access.is_for_explain)
    }

    /// What was looked up already stays so; everything else is the new context's.
    pub fn continued(&self, context: &QueryContext) -> Scope {
        Scope { relations: Mutex::new(self.relations.lock().clone()), ..Scope::new(context) }
    }

    /// Looks a relation up once per statement, so that its parts cannot disagree about what a name means.
    pub fn relation(&self, name: &RelationName) -> Option<Relation> {
        if let RelationName::WithCtid(table) = name {
            self.reads_ctids.store(true, Ordering::Relaxed);
            return Some(match self.relation(table)? {
                Relation::Restricted(part) => {
                    let source = RelationName::WithCtid(Box::new(part.source.clone()));
                    Relation::Restricted(Arc::new(Restricted { source, ..Restricted::clone(&part) }))
                }
                whole => whole,
            });
        }
        let mut relations = self.relations.lock();
        let found = relations.entry(name.clone());
        let look_up = || match name {
            // Without it no plan holds, and binding again reports the error.
            _ if name.is_of_past() => self.context.relations.past(name).ok().flatten(),
            _ => self.context.relations.relation(name),
        };
        found.or_insert_with(look_up).clone()
    }

    /// Of a view that is a continuous aggregate with imported or finished rows.
    pub fn stored_rows(&self, view: TableId) -> Option<StoredRows> {
        self.context.relations.aggregates()?.all().get(&view)?.stored_rows()
    }

    /// `ContinuousDef::time_zone` of a view that is, or is to become, a continuous aggregate.
    pub fn offset_zone(&self, view: TableId) -> Option<String> {
        match &self.new_offset_zone {
            Some((new, zone)) if *new == view => Some(zone.clone()),
            _ => self.context.relations.aggregates()?.all().get(&view)?.time_zone.clone(),
        }
    }

    /// A relation that the planner itself has named.
    pub fn bring(&self, name: RelationName, relation: Relation) {
        self.relations.lock().insert(name, Some(relation));
    }

    /// The tables that the statement has asked for so far.
    pub fn tables_read(&self) -> Vec<TableId> {
        let id = |found: &Relation| if let Relation::Table { def, .. } = found { Some(def.id) } else { None };
        self.relations.lock().values().flatten().filter_map(id).collect()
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

    pub fn values(&self) -> &[ScalarValue] {
        self.values.get().map_or(&[], Vec::as_slice)
    }

    /// A scan of a template has this number already.
    pub fn note_scan(&self, number: u32) {
        self.next_scan.fetch_max(number + 1, Ordering::Relaxed);
    }

    /// Numbers the scans of a plan, and what else its fragments read.
    pub fn next_scan(&self) -> u32 {
        self.next_scan.fetch_add(1, Ordering::Relaxed)
    }
}

/// The way to a server's statistics.
#[derive(Clone)]
pub(crate) struct StatisticsAccess {
    pub cache: Arc<StatisticsCache>,
    pub is_for_explain: bool,
}

/// The statistics of one statement.
#[derive(Default)]
pub(crate) struct Statistics {
    pub access: OnceLock<StatisticsAccess>,
    tables: Mutex<HashMap<TableId, Arc<TableStatistics>>>,
}

impl Statistics {
    pub fn of(&self, table: TableId) -> Option<Arc<TableStatistics>> {
        self.tables.lock().get(&table).cloned()
    }

    pub fn take(&self, access: &StatisticsAccess, table: TableId) {
        self.tables.lock().extend(access.cache.known(table).map(|known| (table, known)));
    }
}
