//! TimescaleDB's functions for tablespaces. Chunks are placed on data nodes instead, so no hypertable has a tablespace, and only
//! the default one exists.

use crate::arguments::{Arguments, void};
use crate::host::Host;
use ddl::errors::invalid_value;
use ddl::tablespace;
use pgcatalog::{Row, Value};
use proto::Result;
use service::Notice;

pub fn attach(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    check_name(args)?;
    host.own_hypertable(args.oid("hypertable"))?;
    host.notice(Notice::notice("all chunks are in the default tablespace, skipping"));
    Ok(vec![void()])
}

/// Returns how many were detached.
pub fn detach(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    if args.takes("tablespace") {
        check_name(args)?;
    }
    if args.oid("hypertable").is_some() || !args.takes("tablespace") {
        host.own_hypertable(args.oid("hypertable"))?;
    }
    Ok(vec![vec![Value::Int(0)]])
}

pub fn show(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    host.hypertable(args.oid("hypertable")).map(|_| Vec::new())
}

fn check_name(args: &Arguments) -> Result<()> {
    match args.text("tablespace") {
        Some(name) => tablespace::check_exists(name),
        None => Err(invalid_value("invalid tablespace name")),
    }
}
