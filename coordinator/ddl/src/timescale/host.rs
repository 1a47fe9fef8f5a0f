//! What the functions have of their session. They are synchronous: what needs a node waits for it here, on a thread that may wait.

use super::Statistics;
use super::arguments::{Arguments, void};
use super::policies::{self, Kind};
use super::{
    attachment, chunks, compress, dimensions, distributed_exec, hypertable, jobs, nodes, rechunk, reorder, replicas,
    servers, sizes, skipping, tablespaces,
};
use crate::{Commits, Context, Upkeep};
use catalog::{CatalogChange, CatalogState, FunctionDef, NodeDef, Relation};
use cluster::txn::ReplicaGoal;
use definitions::{ChunkDef, Hypertable, TableDef};
use pgcatalog::{Row, Value, chunk_oid};
use proto::{Error, NodeName, Result, SqlState, TableId};
use service::Notice;
use std::sync::Arc;
use tree::signatures::Kind as FunctionKind;
use types::PgType;

/// Functions that have nothing to say of a relation that is not there, or is of another kind.
const OF_SIZES: &[&str] = &[
    "hypertable_size",
    "hypertable_detailed_size",
    "hypertable_approximate_detailed_size",
    "chunks_detailed_size",
    "hypertable_compression_stats",
    "chunk_compression_stats",
    "approximate_row_count",
];

pub(crate) struct Host<'a> {
    pub(super) session: &'a mut dyn Context,
    pub(super) statistics: &'a Statistics,
    pub(super) afterwards: &'a mut Afterwards,
}

/// What calls leave for the end of their statement, where it can take long, be cancelled, and holds no snapshot.
#[derive(Default)]
pub struct Afterwards {
    pub(super) upkeep: Vec<Upkeep>,
    pub(super) rechunkings: Vec<rechunk::Rechunking>,
    /// Those of `distributed_exec`.
    pub(super) queries: Vec<syntax::ast::Statement>,
    pub(super) goals: Vec<ReplicaGoal>,
}

impl Afterwards {
    /// If nothing else is left of the statement, the work `may_commit` as it goes.
    ///
    /// # Errors
    /// Those of the jobs, refreshes and moves.
    pub async fn finish(self, session: &mut dyn Context, may_commit: bool) -> Result<()> {
        for work in self.upkeep {
            let commits = if may_commit { session.commits().await } else { Commits::Never };
            session.keep_up(work, commits).await?;
        }
        for rechunking in self.rechunkings {
            Box::pin(rechunking.run(session)).await?;
        }
        for query in &self.queries {
            distributed_exec::run(session, query).await?;
        }
        replicas::wait_for(session, self.goals).await
    }
}

/// Whether a second call after a change of the leader only goes on waiting for the work of the first.
pub fn is_resumable(args: &Arguments) -> bool {
    matches!(args.function.implementation, "remove_server" | "set_voters" | "drain_data_node")
}

/// The rows of one call.
///
/// # Errors
/// The function's own.
pub fn call(
    session: &mut dyn Context,
    statistics: &Statistics,
    afterwards: &mut Afterwards,
    args: &Arguments,
) -> Result<Vec<Row>> {
    let (function, mut host) = (args.function, Host { session, statistics, afterwards });
    tokio::task::block_in_place(|| {
        if OF_SIZES.contains(&function.implementation) && host.is_missing(args) {
            return Ok(if function.kind == FunctionKind::Rows { Vec::new() } else { vec![vec![Value::Null]] });
        }
        let rows = host.dispatch(args)?;
        // An alias may be a procedure, which returns nothing of what its function does.
        Ok(if matches!(function.result_columns()[..], [(_, PgType::Void)]) { vec![void()] } else { rows })
    })
}

/// Lets a definition do what functions do.
pub(crate) async fn with_host<T>(
    session: &mut dyn Context,
    work: impl FnOnce(&mut Host<'_>) -> Result<T>,
) -> Result<T> {
    let catalog = session.catalog().await;
    let (statistics, mut afterwards) =
        (Statistics::new(Arc::clone(session.cluster()), catalog, session.database().to_owned()), Afterwards::default());
    let mut host = Host { session, statistics: &statistics, afterwards: &mut afterwards };
    let done = tokio::task::block_in_place(|| work(&mut host))?;
    afterwards.finish(session, false).await?;
    Ok(done)
}

impl Host<'_> {
    pub(super) fn dispatch(&mut self, args: &Arguments) -> Result<Vec<Row>> {
        match args.function.implementation {
            "add_data_node" => nodes::add(self, args),
            "delete_data_node" => attachment::delete(self, args),
            "attach_data_node" => attachment::attach(self, args),
            "detach_data_node" => attachment::detach(self, args),
            "remove_server" => servers::remove(self, args),
            "set_voters" => servers::set_voters(self, args),
            "drain_data_node" => attachment::drain(self, args),
            "alter_data_node" => nodes::alter(self, args),
            "copy_chunk" => replicas::copy(self, args, replicas::Source::Stays),
            "move_chunk" => replicas::copy(self, args, replicas::Source::Leaves),
            // No operation leaves anything behind.
            "cleanup_copy_chunk_operation" => Ok(vec![void()]),
            "set_default_replication_factor" => replicas::set_default_factor(self, args),
            "restore_stale_chunk" => replicas::restore_stale(self, args),
            "finalize_upgrade" => super::upgrade::finalize_upgrade(self),
            "restore_stale_node" => replicas::restore_stale_node(self, args),
            "verify_replicas" => replicas::verify(self, args),
            "ping_data_node" => nodes::ping(self, args),
            "distributed_exec" => distributed_exec::call(self, args),
            "create_distributed_hypertable" => {
                hypertable::create(self, args, hypertable::Function::CreateDistributedHypertable)
            }
            "create_hypertable" => hypertable::create(self, args, hypertable::Function::CreateHypertable),
            "add_dimension" => dimensions::add_dimension(self, args),
            "by_range" => dimensions::by_range(args),
            "by_hash" => dimensions::by_hash(args),
            "set_chunk_time_interval" => dimensions::set_chunk_time_interval(self, args),
            "set_number_partitions" => dimensions::set_number_partitions(self, args),
            "set_replication_factor" => replicas::set_factor(self, args),
            "attach_tablespace" => tablespaces::attach(self, args),
            "detach_tablespace" => tablespaces::detach(self, args),
            "show_tablespaces" => tablespaces::show(self, args),
            "show_chunks" => chunks::show(self, args),
            "drop_chunks" => chunks::drop(self, args),
            "merge_chunks" => rechunk::merge(self, args),
            "split_chunk" => rechunk::split(self, args),
            "reorder_chunk" => reorder::chunk(self, args),
            "add_reorder_policy" => reorder::add_policy(self, args),
            "remove_reorder_policy" => reorder::remove_policy(self, args),
            "compress_chunk" => compress::compress(self, args),
            "decompress_chunk" => compress::decompress(self, args),
            "hypertable_compression_stats" => compress::hypertable_stats(self, args),
            "chunk_compression_stats" => compress::chunk_stats(self, args),
            "enable_chunk_skipping" => skipping::enable(self, args),
            "disable_chunk_skipping" => skipping::disable(self, args),
            "add_retention_policy" => policies::add(self, args, Kind::Retention),
            "remove_retention_policy" => policies::remove_retention(self, args),
            "add_compression_policy" => policies::add(self, args, Kind::Compression),
            "remove_compression_policy" => policies::remove_compression(self, args),
            "add_continuous_aggregate_policy" => policies::add_refresh(self, args),
            "remove_continuous_aggregate_policy" => policies::remove_refresh(self, args),
            "refresh_continuous_aggregate" => super::continuous::refresh(self, args),
            "set_integer_now_func" => super::continuous::set_integer_now(self, args),
            "add_backup_policy" => super::backups::add(self, args),
            "add_job" => jobs::add(self, args),
            "alter_job" => jobs::alter(self, args),
            "delete_job" => jobs::delete(self, args),
            "run_job" => jobs::run(self, args),
            "hypertable_size" => sizes::hypertable(self, args),
            "hypertable_index_size" => sizes::index(self, args),
            "hypertable_detailed_size" => sizes::detailed(self, args),
            "hypertable_approximate_detailed_size" => sizes::approximate_detailed(self, args),
            "hypertable_data_node_relation_size" => sizes::by_node(self, args),
            "chunks_detailed_size" => sizes::chunks(self, args),
            "approximate_row_count" => sizes::rows(self, args),
            _ => Err(Error::unsupported(format!("function {}", args.function.name))
                .hint("Read the views in timescaledb_information, or use a function from the manual's reference.")),
        }
    }

    /// Waits for what needs a node; the thread was given up for it.
    pub(super) fn wait<T>(&self, work: impl Future<Output = T>) -> T {
        tokio::runtime::Handle::current().block_on(work)
    }

    /// As the transaction sees it now, own changes included.
    pub(super) fn catalog(&mut self) -> Arc<CatalogState> {
        let runtime = tokio::runtime::Handle::current();
        runtime.block_on(self.session.catalog())
    }

    pub(super) fn change(&mut self, change: CatalogChange) -> Result<()> {
        let runtime = tokio::runtime::Handle::current();
        runtime.block_on(self.session.change(change))
    }

    pub(super) fn notice(&mut self, notice: Notice) {
        self.session.notice(notice);
    }

    /// The table that a `regclass` argument names. A continuous aggregate stands for the table of its partials.
    ///
    /// # Errors
    /// `42P01` when the database has no such relation, `42809` for a view.
    pub(super) fn table(&mut self, oid: Option<u32>) -> Result<Arc<TableDef>> {
        let catalog = self.catalog();
        let oid = oid.ok_or_else(|| Error::new(SqlState::INVALID_PARAMETER_VALUE, "relation cannot be NULL"))?;
        let found = catalog.relation_by_id(TableId(oid)).filter(|found| found.place().0 == self.session.database());
        match (found, catalog.aggregates().get(&TableId(oid))) {
            (Some(Relation::Table(table)), _) => Ok(Arc::clone(table)),
            (Some(_), Some(aggregate)) => Ok(Arc::clone(catalog.partials_of(aggregate))),
            (Some(other), None) => {
                Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", other.name())))
            }
            (None, _) => Err(Error::new(SqlState::UNDEFINED_TABLE, format!("relation with OID {oid} does not exist"))),
        }
    }

    fn is_missing(&mut self, args: &Arguments) -> bool {
        let oid = args.given[0].value.as_int().and_then(|oid| u32::try_from(oid).ok());
        match args.function.implementation {
            "approximate_row_count" => self.table(oid).is_err() && self.chunk(oid).is_err(),
            "hypertable_size" => self.table(oid).is_err(),
            _ => self.hypertable(oid).is_err(),
        }
    }

    pub(super) fn relation_name(&mut self, oid: u32) -> String {
        let catalog = self.catalog();
        let found = catalog.relation_by_id(TableId(oid)).filter(|found| found.place().0 == self.session.database());
        found.map_or_else(|| oid.to_string(), |found| found.name().to_owned())
    }

    /// How messages call the table: partials by the name of their aggregate.
    pub(super) fn name_of(&mut self, table: &TableDef) -> String {
        let catalog = self.catalog();
        let view = catalog.aggregate_in(table.id).and_then(|aggregate| catalog.relation_by_id(aggregate.view));
        view.map_or_else(|| table.name.clone(), |view| view.name().to_owned())
    }

    /// The user's function or procedure that a `regproc` argument names, if it takes these types.
    pub(super) fn routine(&mut self, oid: u32, types: &[PgType]) -> Option<Arc<FunctionDef>> {
        let found = self.catalog().function(oid).cloned().filter(|def| def.database == self.session.database());
        found.filter(|def| def.takes(types.len()) && def.arguments.iter().zip(types).all(|(own, ty)| own.ty == *ty))
    }

    /// # Errors
    /// As `table`; `TS001` for a table that is no hypertable.
    pub(super) fn hypertable(&mut self, oid: Option<u32>) -> Result<(Arc<TableDef>, Hypertable)> {
        let table = self.table(oid)?;
        match table.hypertable.clone() {
            Some(hypertable) => Ok((table, hypertable)),
            None => {
                Err(Error::new(SqlState::HYPERTABLE_NOT_EXIST, format!("table \"{}\" is not a hypertable", table.name)))
            }
        }
    }

    /// # Errors
    /// As `hypertable`; `TS111` for one that is not distributed, `42501` for anyone but its owner.
    pub(super) fn own_distributed(&mut self, oid: Option<u32>) -> Result<(Arc<TableDef>, Hypertable)> {
        let (table, hypertable) = self.hypertable(oid)?;
        self.check_owner(&table)?;
        if !hypertable.distributed {
            let message = format!("hypertable \"{}\" is not distributed", table.name);
            return Err(Error::new(SqlState::HYPERTABLE_NOT_DISTRIBUTED, message));
        }
        Ok((table, hypertable))
    }

    /// # Errors
    /// `42704 server "x" does not exist`.
    pub(super) fn node(&mut self, name: Option<&str>) -> Result<Arc<NodeDef>> {
        let name =
            name.ok_or_else(|| Error::new(SqlState::INVALID_PARAMETER_VALUE, "data node name cannot be NULL"))?;
        self.catalog().node(&name.into()).cloned()
    }

    /// The chunk that a `regclass` argument names.
    ///
    /// # Errors
    /// `42704` for anything else.
    pub(super) fn chunk(&mut self, oid: Option<u32>) -> Result<(Arc<TableDef>, Hypertable, Arc<ChunkDef>)> {
        let catalog = self.catalog();
        let oid = oid.ok_or_else(|| Error::new(SqlState::INVALID_PARAMETER_VALUE, "chunk cannot be NULL"))?;
        let found = catalog.tables().filter(|table| table.database == self.session.database()).find_map(|table| {
            let chunk = catalog.chunks(table.id).iter().find(|chunk| chunk_oid(chunk.id) == oid)?;
            Some((table.clone(), table.hypertable.clone()?, chunk.clone()))
        });
        found.ok_or_else(|| {
            let detail = format!("\"{}\" is not a chunk.", self.relation_name(oid));
            Error::new(SqlState::UNDEFINED_OBJECT, "chunk not found").detail(detail)
        })
    }

    /// # Errors
    /// `42501` for anyone but a superuser.
    pub(super) fn check_superuser(&mut self, action: &str) -> Result<()> {
        let runtime = tokio::runtime::Handle::current();
        match runtime.block_on(self.session.is_superuser()) {
            true => Ok(()),
            false => Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("must be superuser to {action}"))),
        }
    }

    pub(super) fn check_owner(&mut self, table: &TableDef) -> Result<()> {
        self.session.check_writable("this function")?;
        let runtime = tokio::runtime::Handle::current();
        let (kind, name) = match self.catalog().aggregate_in(table.id) {
            Some(_) => ("continuous aggregate", format!("\"{}\"", self.name_of(table))),
            None => ("table", self.name_of(table)),
        };
        runtime.block_on(self.session.check_owner_of(kind, &name, &table.owner))
    }

    /// No chunk of it holds a row, as far as this transaction knows.
    pub(super) fn is_empty(&mut self, table: &TableDef) -> bool {
        self.catalog().chunks(table.id).is_empty()
    }

    pub(super) fn node_names(&mut self) -> Vec<NodeName> {
        self.catalog().nodes().filter(|node| !node.draining).map(|node| node.name.clone()).collect()
    }

    /// The nodes on which the session's role may place chunks.
    pub(super) fn usable_nodes(&mut self) -> Vec<NodeName> {
        let catalog = self.catalog();
        let user = self.session.current_user();
        let usable =
            catalog.nodes().filter(|node| node.available && !node.draining && catalog.may_use_node(user, node));
        usable.map(|node| node.name.clone()).collect()
    }
}
