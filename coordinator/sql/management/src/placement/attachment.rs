//! Which tables use which data nodes: attaching, detaching, draining and deleting them. None of it loses a row.

use crate::arguments::{Arguments, void};
use crate::host::{Host, wait};
use catalog::{CatalogChange, NodeAlteration, ReplicaChange};
use cluster::admin::ReplicaGoal;
use ddl::errors::no_privilege;
use ddl::skip_or;
use definitions::TableDef;
use pgcatalog::{Row, Value};
use proto::{Error, NodeName, Result, SqlState};
use service::Notice;

/// How a node leaves a table, in the words of messages.
struct Leaving {
    participle: &'static str,
    gerund: &'static str,
}

const DETACHING: Leaving = Leaving { participle: "detached", gerund: "detaching" };
const DELETING: Leaving = Leaving { participle: "deleted", gerund: "deleting" };

pub fn attach(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (table, hypertable) = host.own_distributed(args.oid("hypertable"))?;
    let node = host.node(args.text("node_name"))?;
    let (name, id) = (&node.name, Value::Int(hypertable.id.into()));
    if !host.catalog().may_use_node(host.session.current_user(), &node) {
        return Err(no_privilege(format!("permission denied for foreign server {name}")));
    }
    let attached = vec![vec![id.clone(), id, Value::text(name.as_str())]];
    if hypertable.data_nodes.contains(name) {
        let message = format!("data node \"{name}\" is already attached to hypertable \"{}\"", host.name_of(&table));
        skip_or(
            host.session,
            args.bool("if_not_attached", false),
            Error::new(SqlState::DATA_NODE_ALREADY_ATTACHED, message),
        )?;
        return Ok(attached);
    }
    let nodes = [hypertable.data_nodes, vec![name.clone()]].concat();
    let hash_slices = nodes.len() as u16;
    host.change(CatalogChange::SetDataNodes { table: table.id, nodes })?;
    if let Some((column, _)) = space(&table).filter(|(_, now)| *now < hash_slices && args.bool("repartition", true)) {
        let message = format!("the number of partitions in dimension \"{column}\" was increased to {hash_slices}");
        host.notice(Notice::notice(message).detail(
            "To make use of all attached data nodes, a distributed hypertable needs at least as many partitions in the \
             first closed (space) dimension as there are attached data nodes.",
        ));
        host.change(CatalogChange::SetHashSlices { table: table.id, hash_slices })?;
    }
    Ok(attached)
}

/// The space column and its hash slices.
fn space(table: &TableDef) -> Option<(&str, u16)> {
    let space = table.hypertable.as_ref()?.space.as_ref()?;
    Some((&table.column_by_id(space.column)?.name, space.hash_slices))
}

pub fn detach(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let name = host.node(args.text("node_name"))?.name.clone();
    let is_attached = |table: &TableDef| {
        table.hypertable.iter().any(|hypertable| hypertable.distributed && hypertable.data_nodes.contains(&name))
    };
    let catalog = host.catalog();
    let mut tables = catalog
        .tables()
        .filter(|table| table.database == host.session.database() && is_attached(table))
        .collect::<Vec<_>>();
    if let Some(named) = args.oid("hypertable") {
        let (table, _) = host.own_distributed(Some(named))?;
        tables.retain(|other| other.id == table.id);
        if tables.is_empty() {
            let message = format!("data node \"{name}\" is not attached to hypertable \"{}\"", host.name_of(&table));
            skip_or(
                host.session,
                args.bool("if_attached", false),
                Error::new(SqlState::DATA_NODE_NOT_ATTACHED, message),
            )?;
        }
    }
    for table in &tables {
        host.check_owner(table)?;
        leave(host, args, table, &name, &DETACHING)?;
        let left = table.hypertable.iter().map(|hypertable| hypertable.data_nodes.len() - 1).sum::<usize>();
        if left == 0 {
            return Err(too_few_nodes(table).detail("A distributed hypertable needs a data node."));
        }
    }
    Ok(vec![vec![Value::Int(tables.len() as i64)]])
}

pub fn delete(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    host.check_superuser("add or remove data nodes")?;
    let name = NodeName(args.text("node_name").unwrap_or_default().to_owned());
    let catalog = host.catalog();
    if let Err(missing) = catalog.node(&name) {
        if !args.bool("if_exists", false) {
            return Err(missing);
        }
        host.notice(Notice::notice(format!("data node \"{name}\" does not exist, skipping")));
        return Ok(vec![vec![Value::Bool(false)]]);
    }
    catalog.tables().try_for_each(|table| leave(host, args, table, &name, &DELETING))?;
    let is_up = |node: &NodeName| host.session.cluster().node_up(node);
    let force = args.bool("force", false);
    if is_up(&name) && catalog.hinted_on(&name).any(|chunk| !force || !is_up(&chunk.preferred().node)) {
        let message = format!("data node \"{name}\" still holds hints for replicas that are behind");
        return Err(Error::new(SqlState::DATA_NODE_IN_USE, message)
            .hint("Wait until the column hints_on of seriatim_information.replicas no longer names it."));
    }
    host.change(CatalogChange::DropNode(name))?;
    Ok(vec![vec![Value::Bool(true)]])
}

/// `force` accepts fewer replicas than the factor, never the loss of the last one.
fn leave(host: &mut Host<'_>, args: &Arguments, table: &TableDef, node: &NodeName, how: &Leaving) -> Result<()> {
    let (catalog, name, force) = (host.catalog(), host.name_of(table), args.bool("force", false));
    let Leaving { participle, gerund } = how;
    let held =
        catalog.chunks(table.id).iter().filter_map(|chunk| Some((chunk, chunk.replica_on(node)?))).collect::<Vec<_>>();
    if held.iter().any(|(chunk, _)| chunk.nodes().all(|other| other == node)) {
        return Err(Error::new(SqlState::INSUFFICIENT_DATA_NODES, "insufficient number of data nodes")
            .detail(format!(
                "Distributed hypertable \"{name}\" would lose data if data node \"{node}\" is {participle}."
            ))
            .hint(format!("Ensure all chunks on the data node are fully replicated before {gerund} it.")));
    }
    if !held.is_empty() {
        if !force {
            let message = format!("data node \"{node}\" still holds data for distributed hypertable \"{name}\"");
            return Err(Error::new(SqlState::DATA_NODE_IN_USE, message)
                .hint("seriatim.drain_data_node() moves it to the others."));
        }
        let warning = Notice::warning(
            SqlState::INSUFFICIENT_DATA_NODES,
            format!("distributed hypertable \"{name}\" is under-replicated"),
        );
        host.notice(
            warning.detail(format!(
                "Some chunks no longer meet the replication target after {gerund} data node \"{node}\"."
            )),
        );
        held.into_iter().try_for_each(|(chunk, replica)| host.change(ReplicaChange::Remove.of(chunk, replica.id)))?;
    }
    let Some(hypertable) = table.hypertable.as_ref().filter(|hypertable| hypertable.data_nodes.contains(node)) else {
        return Ok(());
    };
    let nodes = hypertable.data_nodes.iter().filter(|other| *other != node).cloned().collect::<Vec<_>>();
    let hash_slices = nodes.len() as u16;
    if hash_slices.max(1) < hypertable.replication_factor {
        let error = too_few_nodes(table);
        if !force {
            return Err(error.hint("Use force => true to force this operation."));
        }
        host.notice(Notice::warning(error.code, error.message));
    }
    host.change(CatalogChange::SetDataNodes { table: table.id, nodes })?;
    if let Some((column, _)) =
        space(table).filter(|(_, now)| (1..*now).contains(&hash_slices) && args.bool("repartition", true))
    {
        let dimension = format!("dimension \"{column}\" of hypertable \"{name}\"");
        host.notice(Notice::notice(format!("the number of partitions in {dimension} was decreased to {hash_slices}")));
        host.change(CatalogChange::SetHashSlices { table: table.id, hash_slices })?;
    }
    Ok(())
}

fn too_few_nodes(table: &TableDef) -> Error {
    let kind = if table.hypertable.is_some() { "distributed hypertable" } else { "table" };
    Error::new(
        SqlState::INSUFFICIENT_DATA_NODES,
        format!("insufficient number of data nodes for {kind} \"{}\"", table.name),
    )
}

/// Returns when the node is empty. A drain whose statement was cancelled goes on; `drain => false` ends it.
pub fn drain(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    host.session.caller().check_no_block("drain_data_node()")?;
    host.session.check_writable("drain_data_node()")?;
    host.check_superuser("drain data nodes")?;
    let (name, draining) = (host.node(args.text("node_name"))?.name.clone(), args.bool("drain", true));
    let alteration = NodeAlteration { draining: Some(draining), ..NodeAlteration::default() };
    let change = CatalogChange::AlterNode { name: name.clone(), alteration };
    if draining {
        let mut after = host.catalog().as_ref().clone();
        after.apply(&change)?;
        if let Some(table) = after.table_that_needs(&name) {
            return Err(too_few_nodes(table).hint("Attach another data node, or lower the replication factor."));
        }
        host.afterwards.goals.push(ReplicaGoal::Drained(name));
    }
    wait(host.session.cluster().change(vec![change]))?;
    Ok(vec![void()])
}
