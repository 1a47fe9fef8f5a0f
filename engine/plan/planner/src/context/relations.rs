//! What a statement needs from the outside: relations by name, nodes by name, a snapshot. The coordinator's session
//! implements the traits; nothing here keeps a catalog.

use super::restricted::Restricted;
use crate::target::Narrowing;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use binder::Catalog;
use definitions::continuous::ContinuousDef;
use definitions::measurement::Measurements;
use definitions::{Settings, SharedMap, TableChunks, TableDef};
use functions::sequences::Sequences;
use optimizer::rewrites::narrow_catalog_scans::CatalogTable;
use proto::{
    CommitSeq, NodeAddress, NodeName, NodeQueries, OwnChanges, QueryId, Result, ScanWindow, TableId, TimeRanges,
};
use resources::Spool;
use std::sync::Arc;
use tree::RelationName;
use types::PgType;

/// The coordinator's registry of data nodes.
pub trait Nodes: Send + Sync {
    /// # Errors
    /// When there is no such node, or it is known to be unreachable.
    fn node(&self, name: &NodeName) -> Result<Arc<dyn NodeQueries>>;

    /// That of the leadership. Nodes refuse a fragment whose snapshot is of an earlier one.
    fn epoch(&self) -> u64 {
        0
    }

    /// See `FragmentRequest::node_number`. It is the same for all fragments of a statement.
    fn number(&self, _name: &NodeName) -> u32 {
        0
    }

    /// Whether a node runs another release than this process, which is why push-down is off.
    fn have_other_release(&self) -> bool {
        false
    }

    /// A new id for a query that runs again.
    fn next_query(&self) -> Option<QueryId> {
        None
    }

    /// Tells the session whether its query waits in the queue.
    fn note_queued(&self, _is_waiting: bool) {}

    /// Where these nodes find each other, in this order; `None` when they cannot.
    fn addresses(&self, names: &[NodeName]) -> Option<Vec<NodeAddress>> {
        _ = names;
        None
    }
}

/// Finds a relation as a statement names it; without a schema, along the session's search path.
pub trait Relations: Send + Sync {
    fn relation(&self, name: &RelationName) -> Option<Relation>;

    /// What `RelationName::AsOf` or `Changes` means. `None` where no past is kept, or if there was no such table.
    ///
    /// # Errors
    /// When the time is outside of the history, or the role may not read the table.
    fn past(&self, _name: &RelationName) -> Result<Option<Relation>> {
        Ok(None)
    }

    /// The session's types, routines and other objects. Its `relation` is not asked.
    fn catalog(&self) -> Option<&dyn Catalog> {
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

    fn measurements(&self) -> Option<&dyn Measurements> {
        None
    }

    fn aggregates(&self) -> Option<&dyn Aggregates> {
        None
    }
}

/// The continuous aggregates as one statement sees them.
pub trait Aggregates {
    /// By their views.
    fn all(&self) -> &SharedMap<TableId, Arc<ContinuousDef>>;

    /// Those that have this relation as their hypertable, their source or their partials.
    fn using(&self, relation: TableId) -> Vec<&Arc<ContinuousDef>>;

    /// The name that users know.
    fn name(&self, relation: TableId) -> String;

    /// As `Relations::relation`, for a statement that needs no right to it.
    fn unchecked(&self, name: &RelationName) -> Option<Relation>;

    /// At the statement's snapshot, with its transaction's own changes.
    fn dirty(&self, aggregate: &ContinuousDef) -> TimeRanges;
}

#[derive(Clone)]
pub enum Relation {
    /// `chunks` must hold every chunk with rows visible at the statement's snapshot.
    Table {
        def: Arc<TableDef>,
        chunks: TableChunks,
    },
    /// A table with the definition and the rows that it had at an earlier snapshot.
    Past {
        def: Arc<TableDef>,
        chunks: TableChunks,
        snapshot: CommitSeq,
    },
    /// The changes of a table up to the snapshot `until`, as [`Relation::window`] describes them.
    Window {
        def: Arc<TableDef>,
        chunks: TableChunks,
        until: CommitSeq,
        window: Arc<ScanWindow>,
    },
    View {
        id: TableId,
        query: definitions::view::ViewQuery,
    },
    /// A table or view of which the reader may see a part.
    Restricted(Arc<Restricted>),
    /// Rows that the caller has.
    Rows(RecordBatch),
    /// The same for any number of rows. All batches have the schema.
    Spooled {
        schema: SchemaRef,
        rows: Arc<Spool>,
    },
    Catalog(Arc<dyn CatalogTable>),
    /// A system view that reads a table, as the text of its query. It has the rights of whoever runs the statement.
    Query(&'static str),
    /// A table whose rows are to be changed: like `Table`, with the addresses of its rows (`target::ADDRESS`).
    Target {
        def: Arc<TableDef>,
        chunks: TableChunks,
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
            | Relation::Window { def, .. }
            | Relation::Target { def, .. }
            | Relation::Changed { def, .. } => Some(def),
            Relation::Restricted(part) => part.table.as_ref(),
            Relation::View { .. }
            | Relation::Rows(_)
            | Relation::Spooled { .. }
            | Relation::Catalog(_)
            | Relation::Query(_) => None,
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

pub(crate) fn session_catalog(relations: &dyn Relations) -> &dyn Catalog {
    relations.catalog().unwrap_or(&Empty)
}

/// The catalog where there is no session.
struct Empty;

impl Catalog for Empty {
    fn relation(&self, _: &RelationName) -> Result<Option<binder::Relation>> {
        Ok(None)
    }

    fn user_type(&self, _: Option<&str>, _: &str) -> Result<Option<PgType>> {
        Ok(None)
    }
}
