//! Advisory locks: `pg_advisory_lock` and its family. Their names say what each does.

use super::host::Host;
use super::signature::{Bound, Function, Param, may, need, scalar, void};
use crate::sql::pgcatalog::{Row, Value};
use cluster::txn::locks::{AdvisoryKey, Mode, Object, Term, Wanted};
use engine::PgType::{Bool, Void};
use proto::{Error, Result, SqlState};
use service::Notice;

/// One `bigint`, or two `integer`.
const KEYS: &[Param] = &[need("key", "bigint"), may("key2", "integer", "")];

pub(super) const FUNCTIONS: &[Function] = &[
    scalar("pg_advisory_lock", KEYS, &[("pg_advisory_lock", Void)]),
    scalar("pg_advisory_lock_shared", KEYS, &[("pg_advisory_lock_shared", Void)]),
    scalar("pg_advisory_xact_lock", KEYS, &[("pg_advisory_xact_lock", Void)]),
    scalar("pg_advisory_xact_lock_shared", KEYS, &[("pg_advisory_xact_lock_shared", Void)]),
    scalar("pg_try_advisory_lock", KEYS, &[("pg_try_advisory_lock", Bool)]),
    scalar("pg_try_advisory_lock_shared", KEYS, &[("pg_try_advisory_lock_shared", Bool)]),
    scalar("pg_try_advisory_xact_lock", KEYS, &[("pg_try_advisory_xact_lock", Bool)]),
    scalar("pg_try_advisory_xact_lock_shared", KEYS, &[("pg_try_advisory_xact_lock_shared", Bool)]),
    scalar("pg_advisory_unlock", KEYS, &[("pg_advisory_unlock", Bool)]),
    scalar("pg_advisory_unlock_shared", KEYS, &[("pg_advisory_unlock_shared", Bool)]),
    scalar("pg_advisory_unlock_all", &[], &[("pg_advisory_unlock_all", Void)]),
];

pub fn is_one(name: &str) -> bool {
    FUNCTIONS.iter().any(|function| function.name == name)
}

/// # Errors
/// `22003` for a key of a pair that is no `integer`.
pub fn call(host: &mut Host<'_>, name: &str, args: &Bound<'_>) -> Result<Vec<Row>> {
    let (owner, locks) = (host.session.lock_owner(), host.session.cluster().locks().clone());
    if name == "pg_advisory_unlock_all" {
        locks.release_session(owner);
        return Ok(vec![void()]);
    }
    let Some(first) = args.int("key")? else { return Ok(vec![vec![Value::Null]]) };
    let small = |key: i64| {
        i32::try_from(key).map_err(|_| Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "integer out of range"))
    };
    let key = match args.int("key2")? {
        Some(second) => AdvisoryKey::Pair(small(first)?, small(second)?),
        None => AdvisoryKey::Whole(first),
    };
    let object = Object::Advisory { database: host.session.database().to_owned(), key };
    let mode = if name.ends_with("_shared") { Mode::Share } else { Mode::Exclusive };
    let term = match name.contains("_xact_") {
        true => tokio::runtime::Handle::current().block_on(host.session.transaction_term()),
        false => Term::Session,
    };
    if name.starts_with("pg_advisory_unlock") {
        let held = locks.release(owner, &object, mode, term);
        if !held {
            let text = format!("you don't own a lock of type {}", mode.name());
            host.notice(Notice::warning(SqlState::new("01000"), text));
        }
        return Ok(vec![vec![Value::Bool(held)]]);
    }
    let wanted = Wanted { owner, object, mode, term };
    let taken = locks.try_acquire(&wanted)?;
    if name.starts_with("pg_try") {
        return Ok(vec![vec![Value::Bool(taken)]]);
    }
    if !taken {
        host.session.await_lock(wanted);
    }
    Ok(vec![void()])
}
