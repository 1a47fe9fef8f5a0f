//! Open transactions that have no part in any case. With the usual thresholds, a data node indexes its open transactions only if it
//! has more than 16, and the lanes alone never have so many.

use super::runner::Scratch;
use crate::connection::{Connection, Error, Server};
use dice::Dice;

/// One of so many seeds has a crowd. It is a prime, so that all kinds of case get one.
const CROWD_EVERY: u64 = 97;
const SESSIONS_COUNT: usize = 17;

/// Each data node gets some of these rows.
const INSERT: &str = "INSERT INTO crowd SELECT 0, k FROM generate_series(1, 32) k";

/// Its transactions end when it is dropped.
pub struct Crowd {
    _sessions: Vec<Connection>,
    /// It is dropped after the sessions.
    _database: Scratch,
}

impl Crowd {
    /// A node indexes the transactions with the lowest ids, and each server has its own range of ids. So the crowd's server decides
    /// which sessions of a case are indexed.
    pub fn of(seed: u64, servers: &[Server]) -> Result<Option<Crowd>, Error> {
        if !seed.is_multiple_of(CROWD_EVERY) {
            return Ok(None);
        }
        let server = Dice::for_purpose(seed, "crowd").pick(servers);
        let database = Scratch::create(&server)?;
        let open = |_| Connection::open(&server, &database.name);
        let mut sessions = (0..SESSIONS_COUNT).map(open).collect::<Result<Vec<_>, _>>()?;
        sessions[0].query("CREATE TABLE crowd (time int NOT NULL, k int)")?;
        sessions[0].query("SELECT create_distributed_hypertable('crowd', 'time', 'k', chunk_time_interval => 1)")?;
        sessions[0].query(INSERT)?;
        for session in &mut sessions {
            // The read sends the buffered rows to the nodes.
            session.query(&format!("BEGIN; {INSERT}; SELECT count(*) FROM crowd"))?;
        }
        Ok(Some(Crowd { _sessions: sessions, _database: database }))
    }
}
