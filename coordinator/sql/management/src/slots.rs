//! Creates, advances and drops replication slots. As in PostgreSQL, ROLLBACK undoes none of this.

use crate::arguments::{Arguments, void};
use crate::host::{Host, wait};
use cluster::slots::NewSlot;
use gateway::OwnedSlot;
use pgcatalog::{Row, Value};
use proto::{Error, Lsn, Result};

pub fn create(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let Some(name) = slot_name(host, args)? else { return Ok(vec![vec![Value::Null; 2]]) };
    let (caller, plugin) = (host.session.caller(), args.value("plugin").as_str());
    if args.bool("twophase", false) {
        return Err(Error::unsupported("a slot that decodes prepared transactions").hint("Leave out twophase."));
    }
    let new = NewSlot {
        name: name.to_owned(),
        plugin: plugin.to_owned(),
        database: caller.database.to_owned(),
        is_temporary: args.bool("temporary", false),
    };
    let slot = wait(host.session.cluster().create_slot(new, caller.pid))?;
    released(name, slot.confirmed(), slot)
}

pub fn advance(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let Some(name) = slot_name(host, args)? else { return Ok(vec![vec![Value::Null; 2]]) };
    let (caller, target) = (host.session.caller(), args.value("upto_lsn").as_str().parse::<Lsn>()?);
    let slot = wait(host.session.cluster().own_slot(name, caller.database, caller.pid))?;
    let reached = wait(slot.advance(target))?;
    released(name, reached, slot)
}

pub fn drop(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    if let Some(name) = slot_name(host, args)? {
        wait(host.session.cluster().drop_slot(name, host.session.caller().pid, false))?;
    }
    Ok(vec![void()])
}

/// The row of the result. By the time that the client has it, the slot is free on every server.
fn released(name: &str, position: Lsn, slot: OwnedSlot) -> Result<Vec<Row>> {
    wait(slot.release())?;
    Ok(vec![vec![Value::text(name), Value::text(position.to_string())]])
}

/// Checks that the role may use slots. `None` if an argument is NULL, so that the function does nothing.
fn slot_name<'a>(host: &mut Host<'_>, args: &'a Arguments) -> Result<Option<&'a str>> {
    host.catalog().check_replication_role(host.session.current_user(), "use replication slots")?;
    Ok(args.text("slot_name").filter(|_| args.given.iter().all(|argument| !argument.value.is_null())))
}
