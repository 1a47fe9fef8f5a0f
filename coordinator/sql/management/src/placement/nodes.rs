//! Data nodes: adding, changing, asking.

use crate::arguments::Arguments;
use crate::host::{Host, wait};
use catalog::{CatalogChange, NodeAlteration};
use cluster::admin::NewNode;
use ddl::errors::invalid_value;
use pgcatalog::{Row, Value};
use proto::{NodeName, Result};
use service::Notice;

pub fn add(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    host.session.caller().check_no_block("add_data_node()")?;
    host.check_superuser("add or remove data nodes")?;
    let name = args.text("node_name");
    let name = name.ok_or_else(|| invalid_value("data node name cannot be NULL"))?;
    let address = args.text("host").ok_or_else(|| {
        invalid_value("a host needs to be specified").hint("Provide a host name or IP address of a data node to add.")
    })?;
    let port = args.int("port")?.map(checked_port).transpose()?;
    let name = NodeName(name.to_owned());
    if args.bool("if_not_exists", false) {
        let catalog = host.catalog();
        if let Ok(node) = catalog.node(&name) {
            let row = row(&node.name, &node.host, node.port, &node.database, false);
            host.notice(Notice::notice(format!("data node \"{name}\" already exists, skipping")));
            return Ok(vec![row]);
        }
    }
    let database = args.text("database").unwrap_or(host.session.database()).to_owned();
    let owner = host.session.current_user().to_owned();
    let new = NewNode { name, host: address.to_owned(), port, database, owner };
    let cluster = host.session.cluster().clone();
    let node = wait(cluster.add_node(new))?;
    Ok(vec![row(&node.name, &node.host, node.port, &node.database, true)])
}

fn checked_port(port: i64) -> Result<i32> {
    match u16::try_from(port) {
        Ok(port) if port > 0 => Ok(i32::from(port)),
        _ => {
            Err(invalid_value(format!("invalid port number {port}"))
                .hint("The port number must be between 1 and 65535."))
        }
    }
}

fn row(name: &NodeName, host: &str, port: u16, database: &str, created: bool) -> Row {
    let created = Value::Bool(created);
    vec![
        Value::text(name.as_str()),
        Value::text(host),
        Value::Int(i64::from(port)),
        Value::text(database),
        created.clone(),
        created.clone(),
        created,
    ]
}

/// Without anything to change it shows the node as it is. The next check of the nodes acts on it.
pub fn alter(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let name = host.node(args.text("node_name"))?.name.clone();
    let alteration = NodeAlteration {
        host: args.text("host").map(str::to_owned),
        port: args.int("port")?.map(checked_port).transpose()?.map(|port| port as u16),
        database: args.text("database").map(str::to_owned),
        available: (!args.value("available").is_null()).then(|| args.bool("available", true)),
        draining: None,
    };
    if alteration != NodeAlteration::default() {
        host.check_superuser("alter data nodes")?;
        host.change(CatalogChange::AlterNode { name, alteration })?;
    }
    let node = host.node(args.text("node_name"))?;
    let (port, available) = (Value::Int(node.port.into()), Value::Bool(node.available));
    Ok(vec![vec![
        Value::text(node.name.as_str()),
        Value::text(&node.host),
        port,
        Value::text(&node.database),
        available,
    ]])
}

pub fn ping(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let name = NodeName(args.text("node_name").unwrap_or_default().to_owned());
    host.catalog().node(&name)?;
    let node = host.session.cluster().nodes().get(&name);
    let answered = match node {
        Ok(node) => wait(node.hello()).is_ok(),
        Err(_) => false,
    };
    Ok(vec![vec![Value::Bool(answered)]])
}
