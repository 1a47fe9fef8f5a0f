//! Making a table a hypertable.

use super::dimensions::{self, Asked, check_time_type, column, refuse_given, space_dimension};
use crate::arguments::Arguments;
use crate::host::{Host, wait};
use crate::placement::replicas;
use crate::value::default_width;
use catalog::{CatalogChange, ColumnAlteration};
use ddl::errors::{invalid_value, no_privilege, not_allowed, undefined_object};
use ddl::skip_or;
use definitions::{Hypertable, TableDef};
use pgcatalog::{Row, Value};
use proto::{Error, NodeName, Result, SqlState, TimeSlicing};
use service::{NO_USAGE_ON_NODES, Notice};

const INTERNAL_SCHEMA: &str = "_timescaledb_internal";

/// `create_distributed_hypertable`, and `create_hypertable`, which distributes over all nodes as well unless told
/// `distributed => false`, in which case the chunks live on one node.
pub fn create(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let is_named_so = args.function.implementation == "create_distributed_hypertable";
    let distributed = is_named_so || args.bool("distributed", true);
    // By the function's name, or by an argument.
    let asks_for_nodes = is_named_so || args.bool("distributed", false);
    let table = host.table(args.oid("relation"))?;
    host.check_owner(&table)?;
    if let Some(hypertable) = &table.hypertable {
        return already(host, args, &table, hypertable);
    }
    refuse_unserved(args)?;
    args.text("associated_schema_name").map_or(Ok(()), |schema| check_chunk_schema(host, schema))?;
    let has_rows = !host.is_empty(&table);
    if has_rows && !args.bool("migrate_data", false) {
        let text = format!("table \"{}\" is not empty", table.name);
        let hint = "You can migrate data by specifying 'migrate_data => true' when calling this function.";
        return Err(not_allowed(text).hint(hint));
    }
    let no_column = || invalid_value("partition column cannot be NULL");
    let asked = Asked::of(args.text("time_column_name").ok_or_else(no_column)?);
    if asked.hash_slices.is_some() {
        let text = "cannot partition using a closed dimension on primary column";
        return Err(invalid_value(text).hint("Use range partitioning on the primary column."));
    }
    let time = column(&table, asked.column)?.clone();
    check_time_type(host, &time)?;
    let setting = host.session.caller().variables.raw("timescaledb.default_chunk_time_interval");
    let width = asked.width(args, &time)?.map_or_else(|| default_width(&time.ty, setting), Ok)?;
    let slicing = TimeSlicing::new(width).expect("widths are positive");
    let nodes = assigned_nodes(host, args, distributed, asks_for_nodes)?;
    let replication_factor = replicas::factor_of_new(host, args, &table, distributed.then_some(nodes.len()))?;
    let hash_slices = args.int("number_partitions")?;
    let space = match args.text("partitioning_column") {
        Some(name) => Some(space_dimension(host, &table, name, hash_slices, nodes.len())?),
        None => None,
    };
    let mut changes = Vec::new();
    if time.nullable {
        host.notice(dimensions::not_null_notice(&time));
        let alteration = ColumnAlteration { nullable: Some(false), ..ColumnAlteration::default() };
        changes.push(CatalogChange::AlterColumn { table: table.id, column: time.id, alteration });
    }
    let id = host.session.cluster().new_hypertable_id();
    let prefix = if distributed { "_dist_hyper" } else { "_hyper" };
    let hypertable = Hypertable {
        integer_now: None,
        further: Vec::new(),
        id,
        time_column: time.id,
        slicing,
        space,
        distributed,
        // A table that shows its nodes proves that its maker had a right to them, and agents rely on that.
        hides_nodes: host.usable_nodes().is_empty()
            || (!asks_for_nodes && ["data_nodes", "replication_factor"].iter().all(|name| args.value(name).is_null())),
        replication_factor,
        had_all_nodes: Some(host.catalog().are_all_nodes(&nodes)),
        data_nodes: nodes,
        chunk_schema: args.text("associated_schema_name").unwrap_or(INTERNAL_SCHEMA).to_owned(),
        chunk_prefix: args.text("associated_table_prefix").map_or_else(|| format!("{prefix}_{id}"), str::to_owned),
        default_indexes: args.bool("create_default_indexes", true),
        compression: None,
    };
    changes.push(CatalogChange::MakeHypertable { table: table.id, hypertable });
    match has_rows {
        true => {
            let detail = "Migration might take a while depending on the amount of data.";
            host.notice(Notice::notice("migrating data to chunks").detail(detail));
            wait(host.session.rewrite_table(&table, &[], changes))?;
        }
        false => changes.into_iter().try_for_each(|change| host.change(change))?,
    }
    wait(ddl::name_default_indexes(&mut *host.session, table.id))?;
    Ok(vec![created(&table, id, true)])
}

fn created(table: &TableDef, id: u32, created: bool) -> Row {
    vec![Value::Int(i64::from(id)), Value::text(&table.schema), Value::text(&table.name), Value::Bool(created)]
}

fn already(host: &mut Host<'_>, args: &Arguments, table: &TableDef, hypertable: &Hypertable) -> Result<Vec<Row>> {
    let message = format!("table \"{}\" is already a hypertable", table.name);
    skip_or(host.session, args.bool("if_not_exists", false), Error::new(SqlState::HYPERTABLE_EXISTS, message))?;
    Ok(vec![created(table, hypertable.id, false)])
}

/// Chunks can be read by their names, so to put them into a schema is to create relations there.
fn check_chunk_schema(host: &mut Host<'_>, schema: &str) -> Result<()> {
    let catalog = host.catalog();
    if catalog.may_in_schema(host.session.current_user(), host.session.database(), schema, catalog::Right::Create) {
        return Ok(());
    }
    Err(no_privilege(format!("permission denied to create chunks in schema {schema}")))
}

fn refuse_unserved(args: &Arguments) -> Result<()> {
    for name in ["partitioning_func", "time_partitioning_func", "chunk_target_size"] {
        refuse_given(args, name)?;
    }
    Ok(())
}

fn assigned_nodes(
    host: &mut Host<'_>,
    args: &Arguments,
    distributed: bool,
    asks_for_nodes: bool,
) -> Result<Vec<NodeName>> {
    let no_nodes = |detail: &str, hint: &str| {
        Error::new(SqlState::INSUFFICIENT_DATA_NODES, "no data nodes can be assigned to the hypertable")
            .detail(detail)
            .hint(hint)
    };
    let all = host.node_names();
    if all.is_empty() {
        return Err(no_nodes(
            "No data nodes where available to assign to the hypertable.",
            "Add data nodes to the database.",
        ));
    }
    let mut usable = host.usable_nodes();
    // `create_hypertable` asks for no right on a data node, as a plain table needs none. Where the role has some, they count.
    if usable.is_empty() && !asks_for_nodes {
        usable.clone_from(&all);
    }
    let chosen = match args.names("data_nodes") {
        Some(names) => {
            let names = names.into_iter().map(NodeName).collect::<Vec<_>>();
            if let Some(unknown) = names.iter().find(|name| !all.contains(name)) {
                return Err(undefined_object(format!("server \"{unknown}\" does not exist")));
            }
            if let Some(denied) = names.iter().find(|name| !usable.contains(name)) {
                return Err(no_privilege(format!("permission denied for foreign server {denied}")));
            }
            names
        }
        None => usable,
    };
    if chosen.is_empty() {
        return Err(no_nodes(NO_USAGE_ON_NODES, "Grant USAGE on data nodes to attach them to the hypertable."));
    }
    if args.names("data_nodes").is_none() && chosen.len() < all.len() {
        let message = format!(
            "{} of {} data nodes not used by this hypertable due to lack of permissions",
            all.len() - chosen.len(),
            all.len()
        );
        host.notice(Notice::notice(message).hint("Grant USAGE on data nodes to attach them to a hypertable."));
    }
    if !distributed {
        return Ok(chosen.into_iter().take(1).collect());
    }
    if chosen.len() == 1 {
        host.notice(
            Notice::warning(SqlState::WARNING, "only one data node was assigned to the hypertable")
                .detail("A distributed hypertable should have at least two data nodes for best performance."),
        );
    }
    Ok(chosen)
}
