//! Looks for work that grows faster than its text: it nests each kind of expression of `kinds.txt` in itself, and in the others.
//!
//! Each statement must end with an answer or at a limit, while another client gets its answers. The caller watches the server's memory.

use crate::connection::{Connection, Server};
use dice::Dice;
use std::time::{Duration, Instant};

const SETUP: &str = "CREATE TABLE t (i integer, b boolean, s text);
    INSERT INTO t VALUES (1, true, 'a b'), (2, false, 'c');
    CREATE EXTENSION postgis; CREATE EXTENSION vector;
    CREATE TYPE pair AS (a integer, b integer);
    CREATE DOMAIN checked AS integer CHECK (VALUE > -1000 AND VALUE <> -999);
    CREATE FUNCTION twice(x integer) RETURNS integer IMMUTABLE LANGUAGE sql AS 'SELECT (x + x) % 7';
    CREATE FUNCTION stepwise(x integer) RETURNS integer LANGUAGE plpgsql AS 'BEGIN x := x + x; RETURN x % 7; END'";
const LIMITS: &str = "SET statement_timeout = '1s'; SET seriatim.query_memory_limit = '64MB'";
/// Memory, the size of a value, complexity, the timeout, and a combination that is not supported.
const REFUSALS: [&str; 5] = ["53200", "54000", "54001", "57014", "0A000"];
/// Only a statement that ignores its timeout takes so long, even on a slow machine.
const PATIENCE: Duration = Duration::from_secs(120);
const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// Whatever doubles with each level is beyond any machine at this depth.
pub const DEPTH_MAX: usize = 40;

struct Family {
    statement: &'static str,
    innermost: &'static str,
    kinds: Vec<&'static str>,
}

/// A client with limits, and another one that must be served meanwhile.
pub struct Clients {
    limited: Connection,
    other: Connection,
}

/// Puts `innermost` into the hole `@` of the first kind, that into the second, and so on.
pub fn nested<'a>(innermost: &str, kinds: impl IntoIterator<Item = &'a str>) -> String {
    kinds.into_iter().fold(innermost.to_owned(), |inner, kind| kind.replace('@', &inner))
}

/// A statement for each kind.
pub fn each_in_itself(depth: usize) -> Vec<String> {
    let families = families();
    families.iter().flat_map(|family| family.kinds.iter().map(move |kind| family.nest(&[*kind], depth))).collect()
}

/// A statement in which three kinds alternate.
pub fn mixed(seed: u64) -> String {
    let (dice, families) = (Dice::for_purpose(seed, "nesting"), families());
    let family = &families[dice.below(families.len())];
    family.nest(&[(); 3].map(|()| dice.pick(&family.kinds)), 1 + dice.below(DEPTH_MAX))
}

fn families() -> Vec<Family> {
    let family = |paragraph: &'static str| {
        let lines = paragraph.lines().collect::<Vec<_>>();
        Family { statement: lines[0], innermost: lines[1], kinds: lines[2..].to_vec() }
    };
    include_str!("kinds.txt").split("\n\n").skip(1).map(family).collect()
}

impl Family {
    fn nest(&self, kinds: &[&'static str], depth: usize) -> String {
        nested(self.innermost, kinds.iter().copied().cycle().take(depth).chain([self.statement]))
    }
}

impl Clients {
    /// Also creates the objects that the statements use.
    pub fn open(server: &Server) -> Clients {
        let connect = || Connection::open(server, "postgres").expect("the server is running");
        let (mut limited, mut other) = (connect(), connect());
        other.run(SETUP);
        limited.run(LIMITS);
        Clients { limited, other }
    }

    /// # Errors
    /// What went wrong. The clients are then of no further use.
    pub fn check(&mut self, sql: &str) -> Result<(), String> {
        let start = Instant::now();
        self.limited.send(sql);
        while start.elapsed() < PATIENCE {
            self.other.send("SELECT count(*) FROM t");
            if let Some(error) = self.other.poll(PATIENCE).ok_or("the other client got no answer")?.error {
                return Err(format!("the other client got {error}"));
            }
            if let Some(reply) = self.limited.poll(PROBE_INTERVAL) {
                let fault = reply.error.filter(|error| !REFUSALS.contains(&error.code.as_str()));
                return fault.map_or(Ok(()), |error| Err(error.to_string()));
            }
        }
        Err("the statement ignores its timeout".to_owned())
    }
}
