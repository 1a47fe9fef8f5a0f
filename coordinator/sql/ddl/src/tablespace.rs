//! Statements that name a tablespace. Only the default one exists.

use crate::Context;
use crate::errors::{no_privilege, undefined_object};
use crate::lookup::skip_or;
use proto::Result;

pub fn check_exists(name: &str) -> Result<()> {
    match name {
        "pg_default" => Ok(()),
        _ => Err(undefined_object(format!("tablespace \"{name}\" does not exist"))
            .hint("To use another disk, run a data node on it.")),
    }
}

/// # Errors
/// `42501` for the default tablespace, and `42704` for any other unless it may be missing.
pub fn drop(session: &mut dyn Context, name: &str, if_exists: bool) -> Result<()> {
    let Err(missing) = check_exists(name) else {
        return Err(no_privilege(format!("permission denied for tablespace {name}")));
    };
    skip_or(session, if_exists, missing)
}
