//! The functions that tell TimescaleDB's status bits of a hypertable or a chunk, and name them.

use crate::arguments::Arguments;
use crate::host::Host;
use ddl::errors::invalid_value;
use pgcatalog::{Row, Value};
use proto::Result;

/// What has a status.
#[derive(Clone, Copy)]
pub enum Of {
    Hypertable,
    Chunk,
}

pub fn number(host: &mut Host<'_>, args: &Arguments, of: Of) -> Result<Vec<Row>> {
    Ok(vec![vec![Value::Int(status(host, args, of)?)]])
}

pub fn names(host: &mut Host<'_>, args: &Arguments, of: Of) -> Result<Vec<Row>> {
    let (kind, bits) = match of {
        Of::Hypertable => ("hypertable", ["OSM", "OSM_CHUNK_NONCONTIGUOUS", "COMPRESSION", "DIRECT_COMPRESS"]),
        Of::Chunk => ("chunk", ["COMPRESSED", "UNORDERED", "FROZEN", "PARTIAL"]),
    };
    let status = status(host, args, of)?;
    if status >> bits.len() != 0 {
        return Err(invalid_value(format!("invalid {kind} status {status}")));
    }
    let set = bits.into_iter().enumerate().filter(|(bit, _)| (status >> bit) & 1 == 1);
    Ok(vec![vec![Value::texts(set.map(|(_, name)| name))]])
}

/// The argument is the status itself, or the relation that has it.
fn status(host: &mut Host<'_>, args: &Arguments, of: Of) -> Result<i64> {
    Ok(match of {
        _ if args.takes("status") => args.int("status")?.unwrap_or_default(),
        Of::Hypertable => host.hypertable(args.first_oid())?.1.status(),
        Of::Chunk => i64::from(host.chunk(args.first_oid())?.2.compressed),
    })
}
