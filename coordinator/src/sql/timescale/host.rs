//! The functions as a catalog query calls them: bind the arguments, run, return rows. Calls are synchronous; what needs
//! a node waits for it here, on a thread that may wait.

use super::policies::{self, Kind};
use super::signature::{self, Bound};
use super::{
    advisory, attachment, chunks, columnstore, compress, dimensions, hypertable, jobs, nodes, replicas, server, sizes,
};
use crate::sql::pgcatalog::{Argument, Functions, Row, Signature, Value};
use crate::sql::session::{Session, System, qualified_name};
use catalog::{CatalogChange, CatalogState, FunctionDef, NodeDef};
use cluster::txn::ReplicaGoal;
use engine::{ChunkDef, Hypertable, PgType, TableDef};
use proto::{ChunkId, Error, NodeName, Result, SqlState, TableId};
use service::Notice;
use std::future::Future;
use std::sync::Arc;

/// Functions that have nothing to say of a relation that is not there.
const OF_SIZES: &[&str] = &[
    "hypertable_size",
    "hypertable_index_size",
    "hypertable_detailed_size",
    "hypertable_approximate_detailed_size",
    "chunks_detailed_size",
    "hypertable_compression_stats",
    "chunk_compression_stats",
    "approximate_row_count",
];

/// Signatures without a session, for describing statements.
pub(crate) struct Known;

impl Functions for Known {
    fn signature(&self, _: Option<&str>, name: &str) -> Option<Signature> {
        signature::signature(name)
    }

    fn call(&mut self, _: Option<&str>, name: &str, _: &[Argument]) -> Result<Vec<Row>> {
        Err(Error::internal(format!("function {name} was called while a statement was described")))
    }
}

pub(crate) struct Host<'a> {
    pub(super) session: &'a mut Session,
    pub(super) system: &'a System,
    /// What the statement waits for when its calls are done.
    pub(super) goals: Vec<ReplicaGoal>,
    /// And what it does then.
    pub(super) upkeep: Vec<crate::sql::session::Upkeep>,
}

/// Runs `work` with the session's functions on a thread that may wait.
pub(crate) async fn with_host<T>(
    session: &mut Session,
    work: impl FnOnce(&System, &mut Host<'_>) -> Result<T>,
) -> Result<T> {
    let catalog = session.catalog().await;
    let system = System::new(session, catalog);
    let mut host = Host { session, system: &system, goals: Vec::new(), upkeep: Vec::new() };
    let done = tokio::task::block_in_place(|| work(&system, &mut host))?;
    let Host { goals, upkeep, .. } = host;
    for work in upkeep {
        session.keep_up(work).await?;
    }
    replicas::wait_for(session, goals).await?;
    Ok(done)
}

impl Functions for Host<'_> {
    fn signature(&self, _: Option<&str>, name: &str) -> Option<Signature> {
        signature::signature(name)
    }

    fn call(&mut self, _: Option<&str>, name: &str, args: &[Argument]) -> Result<Vec<Row>> {
        if signature::is_refused(name) {
            return Err(Error::unsupported(format!("function {name}")));
        }
        let Some((called, function)) = signature::find(name).zip(signature::find(columnstore::served_by(name))) else {
            return Err(Error::internal(format!("function {name} has no signature")));
        };
        let bound = signature::bind(called, args)?.given_to(function);
        let mut nothing = |relation: &Value| match relation {
            Value::Null => true,
            // The OID of no table.
            Value::Int(oid) => u32::try_from(*oid).map_or(true, |oid| {
                self.catalog().table_by_id(TableId(oid)).is_none() && self.catalog().aggregate(TableId(oid)).is_err()
            }),
            _ => false,
        };
        if OF_SIZES.contains(&function.name)
            && function.params.first().is_some_and(|relation| nothing(bound.value(relation.name)))
        {
            return Ok(if function.set { Vec::new() } else { vec![vec![Value::Null]] });
        }
        let rows = self.dispatch(function.name, &bound)?;
        // An alias may be a procedure, which returns nothing of what its function does.
        let is_procedure = called.name != function.name && matches!(called.columns, [(_, PgType::Void)]);
        Ok(if is_procedure { vec![signature::void()] } else { rows })
    }
}

impl Host<'_> {
    fn dispatch(&mut self, name: &str, args: &Bound<'_>) -> Result<Vec<Row>> {
        match name {
            "add_data_node" => nodes::add(self, args),
            "delete_data_node" => attachment::delete(self, args),
            "attach_data_node" => attachment::attach(self, args),
            "detach_data_node" => attachment::detach(self, args),
            "drain_data_node" => attachment::drain(self, args),
            "alter_data_node" => nodes::alter(self, args),
            "copy_chunk" => replicas::copy(self, args, replicas::Source::Stays),
            "move_chunk" => replicas::copy(self, args, replicas::Source::Leaves),
            // No operation leaves anything behind.
            "cleanup_copy_chunk_operation" => Ok(vec![signature::void()]),
            "set_default_replication_factor" => replicas::set_default_factor(self, args),
            "restore_stale_chunk" => replicas::restore_stale(self, args),
            "restore_stale_node" => replicas::restore_stale_node(self, args),
            "verify_replicas" => replicas::verify(self, args),
            "ping_data_node" => nodes::ping(self, args),
            "distributed_exec" => nodes::distributed_exec(self, args),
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
            "show_chunks" => chunks::show(self, args),
            "drop_chunks" => chunks::drop(self, args),
            "compress_chunk" => compress::compress(self, args),
            "decompress_chunk" => compress::decompress(self, args),
            "hypertable_compression_stats" => compress::hypertable_stats(self, args),
            "chunk_compression_stats" => compress::chunk_stats(self, args),
            "enable_chunk_skipping" => columnstore::enable_skipping(self, args),
            "disable_chunk_skipping" => columnstore::disable_skipping(self, args),
            "add_retention_policy" => policies::add(self, args, Kind::Retention),
            "remove_retention_policy" => policies::remove_retention(self, args),
            "add_compression_policy" => policies::add(self, args, Kind::Compression),
            "remove_compression_policy" => policies::remove_compression(self, args),
            "add_continuous_aggregate_policy" => policies::add_refresh(self, args),
            "remove_continuous_aggregate_policy" => policies::remove_refresh(self, args),
            "refresh_continuous_aggregate" => super::continuous::refresh(self, args),
            "set_integer_now_func" => super::continuous::set_integer_now(self, args),
            "add_job" => jobs::add(self, args),
            "alter_job" => jobs::alter(self, args),
            "delete_job" => jobs::delete(self, args),
            "run_job" => jobs::run(self, args),
            "hypertable_size" => sizes::hypertable(self, args),
            "hypertable_index_size" => sizes::index(),
            "hypertable_detailed_size" => sizes::detailed(self, args),
            "hypertable_approximate_detailed_size" => sizes::approximate_detailed(self, args),
            "hypertable_data_node_relation_size" => sizes::by_node(self, args),
            "chunks_detailed_size" => sizes::chunks(self, args),
            "approximate_row_count" => sizes::rows(self, args),
            "set_config" => server::set_config(self, args),
            "pg_sleep" => server::sleep(self, args.float("seconds")?),
            "pg_sleep_for" => server::sleep_for(self, args),
            "pg_cancel_backend" => server::cancel(self, args),
            "pg_terminate_backend" => server::terminate(self, args),
            "pg_notify" => server::notify(self, args),
            "pg_reload_conf" => server::reload(self),
            "pg_listening_channels" => {
                Ok(self.session.channels().into_iter().map(|name| vec![Value::text(name)]).collect())
            }
            name if advisory::is_one(name) => advisory::call(self, name, args),
            _ => Err(Error::internal(format!("function {name} is listed and not served"))),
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

    /// A table as a `regclass` argument names it. A continuous aggregate stands for the table of its partials.
    ///
    /// # Errors
    /// `42P01 relation "x" does not exist`, `42809` for a view.
    pub(super) fn table(&mut self, name: Option<&str>) -> Result<Arc<TableDef>> {
        let catalog = self.catalog();
        let name = name.ok_or_else(|| Error::new(SqlState::INVALID_PARAMETER_VALUE, "relation cannot be NULL"))?;
        match self.session.aggregate_named(&catalog, name)? {
            Some(aggregate) => Ok(Arc::clone(catalog.partials_of(&aggregate))),
            None => self.session.table_named(&catalog, name),
        }
    }

    /// How messages call the table: partials by the name of their aggregate.
    pub(super) fn name_of(&mut self, table: &TableDef) -> String {
        let catalog = self.catalog();
        let view = catalog.aggregate_in(table.id).and_then(|aggregate| catalog.relation_by_id(aggregate.view));
        view.map_or_else(|| table.name.clone(), |view| view.name().to_owned())
    }

    /// The function or procedure that a `regproc` argument names; `None` when it does not take these types.
    ///
    /// # Errors
    /// `42883` when there is none of that name.
    pub(super) fn routine(&mut self, given: &str, types: &[PgType]) -> Result<Option<Arc<FunctionDef>>> {
        let (catalog, (schema, name)) = (self.catalog(), qualified_name(given)?);
        let path = schema.map_or_else(|| self.session.search_path(), |schema| vec![schema]);
        let mut named =
            path.iter().flat_map(|schema| catalog.functions_named(self.session.database(), schema, &name)).peekable();
        if named.peek().is_none() {
            return Err(Error::new(SqlState::UNDEFINED_FUNCTION, format!("function \"{given}\" does not exist")));
        }
        Ok(named
            .find(|def| def.takes(types.len()) && def.arguments.iter().zip(types).all(|(own, ty)| own.ty == *ty))
            .cloned())
    }

    /// # Errors
    /// As `table`; `TS001` for a table that is no hypertable.
    pub(super) fn hypertable(&mut self, name: Option<&str>) -> Result<(Arc<TableDef>, Hypertable)> {
        let table = self.table(name)?;
        match table.hypertable.clone() {
            Some(hypertable) => Ok((table, hypertable)),
            None => {
                Err(Error::new(SqlState::HYPERTABLE_NOT_EXIST, format!("table \"{}\" is not a hypertable", table.name)))
            }
        }
    }

    /// # Errors
    /// As `hypertable`; `TS111` for one that is not distributed, `42501` for anyone but its owner.
    pub(super) fn own_distributed(&mut self, name: Option<&str>) -> Result<(Arc<TableDef>, Hypertable)> {
        let (table, hypertable) = self.hypertable(name)?;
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

    /// A chunk as a `regclass` argument names it.
    ///
    /// # Errors
    /// `42P01 relation "x" does not exist`, `42704` for a relation that is no chunk.
    pub(super) fn chunk(&mut self, name: Option<&str>) -> Result<(Arc<TableDef>, Hypertable, Arc<ChunkDef>)> {
        let catalog = self.catalog();
        let name = name.ok_or_else(|| Error::new(SqlState::INVALID_PARAMETER_VALUE, "chunk cannot be NULL"))?;
        let (schema, chunk) = qualified_name(name)?;
        let schemas = schema.map_or_else(|| self.session.search_path(), |schema| vec![schema]);
        let database = self.session.database();
        let found = catalog.tables().filter(|table| table.database == database).find_map(|table| {
            let hypertable = table.hypertable.as_ref()?;
            let number = chunk.strip_prefix(&hypertable.chunk_prefix)?.strip_prefix('_')?.strip_suffix("_chunk")?;
            let id = ChunkId(number.parse().ok()?);
            let chunk = catalog.chunks(table.id).get(id)?;
            let named = schemas.contains(&hypertable.chunk_schema);
            named.then(|| (table.clone(), hypertable.clone(), chunk.clone()))
        });
        match found {
            Some(found) => Ok(found),
            None => Err(match self.session.table_named(&catalog, name) {
                Ok(_) => Error::new(SqlState::UNDEFINED_OBJECT, "chunk not found")
                    .detail(format!("\"{name}\" is not a chunk.")),
                Err(error) => error,
            }),
        }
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
