//! What the functions have of their session. They are synchronous: what needs a node waits for it here, on a thread that may wait.

use crate::statistics::Statistics;
use catalog::{CatalogChange, CatalogState, FunctionDef, NodeDef, Relation};
use cluster::admin::ReplicaGoal;
use ddl::errors::{invalid_value, no_privilege, undefined_object, wrong_object};
use ddl::{Context, Upkeep};
use definitions::{ChunkDef, Hypertable, TableDef};
use proto::{Error, NodeName, Result, SqlState, TableId, TimeRange};
use service::Notice;
use std::sync::Arc;
use types::PgType;

pub(crate) struct Host<'a> {
    pub(crate) session: &'a mut dyn Context,
    pub(crate) statistics: &'a Statistics,
    pub(crate) afterwards: &'a mut Afterwards,
}

/// What calls leave for the end of their statement, where it can take long, be cancelled, and holds no snapshot.
#[derive(Default)]
pub struct Afterwards {
    pub(crate) upkeep: Vec<Upkeep>,
    pub(crate) rechunkings: Vec<Rechunking>,
    /// Those of `distributed_exec`.
    pub(crate) queries: Vec<syntax::ast::Statement>,
    pub(crate) goals: Vec<ReplicaGoal>,
}

impl Host<'_> {
    /// As the transaction sees it now, own changes included.
    pub(crate) fn catalog(&mut self) -> Arc<CatalogState> {
        wait(self.session.catalog())
    }

    pub(crate) fn change(&mut self, change: CatalogChange) -> Result<()> {
        wait(self.session.change(change))
    }

    pub(crate) fn notice(&mut self, notice: Notice) {
        self.session.notice(notice);
    }

    /// The table that a `regclass` argument names. A continuous aggregate stands for the table of its partials.
    ///
    /// # Errors
    /// `42P01` when the database has no such relation, `42809` for a view.
    pub(crate) fn table(&mut self, oid: Option<u32>) -> Result<Arc<TableDef>> {
        let catalog = self.catalog();
        let oid = oid.ok_or_else(|| invalid_value("relation cannot be NULL"))?;
        let found = catalog.relation_by_id(TableId(oid)).filter(|found| found.place().0 == self.session.database());
        match (found, catalog.aggregates().get(&TableId(oid))) {
            (Some(Relation::Table(table)), _) => Ok(Arc::clone(table)),
            (Some(_), Some(aggregate)) => Ok(Arc::clone(catalog.partials_of(aggregate))),
            (Some(other), None) => Err(wrong_object(format!("\"{}\" is not a table", other.name()))),
            (None, _) => Err(Error::new(SqlState::UNDEFINED_TABLE, format!("relation with OID {oid} does not exist"))),
        }
    }

    pub(crate) fn relation_name(&mut self, oid: u32) -> String {
        let catalog = self.catalog();
        let found = catalog.relation_by_id(TableId(oid)).filter(|found| found.place().0 == self.session.database());
        found.map_or_else(|| oid.to_string(), |found| found.name().to_owned())
    }

    /// How messages call the table: partials by the name of their aggregate.
    pub(crate) fn name_of(&mut self, table: &TableDef) -> String {
        self.catalog().shown_name(table).to_owned()
    }

    /// The user's function or procedure that a `regproc` argument names, if it takes these types.
    pub(crate) fn routine(&mut self, oid: u32, types: &[PgType]) -> Option<Arc<FunctionDef>> {
        let found = self.catalog().function(oid).cloned().filter(|def| def.database == self.session.database());
        found.filter(|def| def.takes(types.len()) && def.arguments.iter().zip(types).all(|(own, ty)| own.ty == *ty))
    }

    /// # Errors
    /// As `table`; `TS001` for a table that is no hypertable.
    pub(crate) fn hypertable(&mut self, oid: Option<u32>) -> Result<(Arc<TableDef>, Hypertable)> {
        let table = self.table(oid)?;
        match table.hypertable.clone() {
            Some(hypertable) => Ok((table, hypertable)),
            None => {
                Err(Error::new(SqlState::HYPERTABLE_NOT_EXIST, format!("table \"{}\" is not a hypertable", table.name)))
            }
        }
    }

    /// # Errors
    /// As `hypertable`; `42501` for anyone but its owner.
    pub(crate) fn own_hypertable(&mut self, oid: Option<u32>) -> Result<(Arc<TableDef>, Hypertable)> {
        self.hypertable(oid).and_then(|found| self.check_owner(&found.0).map(|()| found))
    }

    /// # Errors
    /// As `own_hypertable`; `TS111` for one that is not distributed.
    pub(crate) fn own_distributed(&mut self, oid: Option<u32>) -> Result<(Arc<TableDef>, Hypertable)> {
        let (table, hypertable) = self.own_hypertable(oid)?;
        if !hypertable.distributed {
            let message = format!("hypertable \"{}\" is not distributed", self.name_of(&table));
            return Err(Error::new(SqlState::HYPERTABLE_NOT_DISTRIBUTED, message));
        }
        Ok((table, hypertable))
    }

    /// # Errors
    /// `42704 server "x" does not exist`.
    pub(crate) fn node(&mut self, name: Option<&str>) -> Result<Arc<NodeDef>> {
        let name = name.ok_or_else(|| invalid_value("data node name cannot be NULL"))?;
        self.catalog().node(&name.into()).cloned()
    }

    /// The chunk that a `regclass` argument names.
    ///
    /// # Errors
    /// `42704` for anything else.
    pub(crate) fn chunk(&mut self, oid: Option<u32>) -> Result<(Arc<TableDef>, Hypertable, Arc<ChunkDef>)> {
        let catalog = self.catalog();
        let oid = oid.ok_or_else(|| invalid_value("chunk cannot be NULL"))?;
        let found = catalog.chunk_by_oid(oid).and_then(|chunk| {
            let table = catalog.table_by_id(chunk.table).filter(|table| table.database == self.session.database())?;
            Some((table.clone(), table.hypertable.clone()?, chunk.clone()))
        });
        found.ok_or_else(|| {
            let detail = format!("\"{}\" is not a chunk.", self.relation_name(oid));
            undefined_object("chunk not found").detail(detail)
        })
    }

    /// # Errors
    /// `42501` for anyone but a superuser.
    pub(crate) fn check_superuser(&mut self, action: &str) -> Result<()> {
        match wait(self.session.is_superuser()) {
            true => Ok(()),
            false => Err(no_privilege(format!("must be superuser to {action}"))),
        }
    }

    pub(crate) fn check_owner(&mut self, table: &TableDef) -> Result<()> {
        self.session.check_writable("this function")?;
        let (kind, name) = match self.catalog().aggregate_in(table.id) {
            Some(_) => ("continuous aggregate", format!("\"{}\"", self.name_of(table))),
            None => ("table", self.name_of(table)),
        };
        wait(self.session.check_owner_of(kind, &name, &table.owner))
    }

    /// No chunk of it holds a row, as far as this transaction knows.
    pub(crate) fn is_empty(&mut self, table: &TableDef) -> bool {
        self.catalog().chunks(table.id).is_empty()
    }

    pub(crate) fn node_names(&mut self) -> Vec<NodeName> {
        self.catalog().nodes().filter(|node| !node.draining).map(|node| node.name.clone()).collect()
    }

    /// The nodes on which the session's role may place chunks.
    pub(crate) fn usable_nodes(&mut self) -> Vec<NodeName> {
        let catalog = self.catalog();
        let user = self.session.current_user();
        let usable =
            catalog.nodes().filter(|node| node.available && !node.draining && catalog.may_use_node(user, node));
        usable.map(|node| node.name.clone()).collect()
    }
}

/// Chunks that are to be replaced by others over the same times.
pub struct Rechunking {
    pub table: Arc<TableDef>,
    pub old: Vec<Arc<ChunkDef>>,
    pub new: Vec<TimeRange>,
}

/// Waits for what needs the session or a node. The runtime has given the thread up for that.
pub fn wait<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Handle::current().block_on(work)
}
