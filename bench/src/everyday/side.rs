//! One server's part: its databases, and the time of a case in one of them.

use super::cases::{Case, of_run, statements};
use crate::answers::Row;
use crate::cluster::{local_backend, used_ms};
use crate::side_by_side::PAUSE;
use crate::wire::Wire;
use anyhow::{Context, Result};
use std::net::SocketAddr;

/// The name of a role, and the beginning of the name of each size's database.
const NAME: &str = "bench_everyday";
const EXTENSIONS: [&str; 4] = ["timescaledb", "pg_trgm", "btree_gist", "postgis"];
const SETTINGS: &str = "SET TIME ZONE 'UTC'; SET default_text_search_config = 'english';
    SET search_path = own, public; SET statement_timeout = '200s'";
/// Only the backend's time is counted, so it gets no workers. All pages are cached, so a random one costs little more.
const PEER_SETTINGS: &str = "SET max_parallel_workers_per_gather = 0; SET max_parallel_maintenance_workers = 0;
    SET jit = off; SET random_page_cost = 1.1; SET work_mem = '64MB'";
const ANALYZE_OWN: &str = r"SELECT 'ANALYZE ' || oid::regclass FROM pg_class WHERE relnamespace = 'own'::regnamespace AND relkind = 'r' \gexec";
/// The first round fills the caches. If it takes longer than this, they hardly matter, and it is the only one.
const SLOW_MS: f64 = 400.0;
const WARM_ROUNDS: u32 = 2;

pub struct Side {
    pub addr: SocketAddr,
    /// The processes of our servers. The peer has none here, because each connection's backend is counted.
    pub ids: Vec<u32>,
}

pub struct Round {
    pub ms: f64,
    /// The rows and the command tags of all statements.
    pub answer: Vec<Row>,
}

impl Side {
    /// Creates a database for each size. Returns the extensions that the peer lacks.
    pub fn load(&self, sizes: &[u32]) -> Result<Vec<&'static str>> {
        self.clean(sizes)?;
        let (mut admin, mut lacking) = (Wire::connect(self.addr, "")?, Vec::new());
        admin.query(&format!("CREATE ROLE {NAME}"))?;
        for size in sizes {
            admin.query(&format!("CREATE DATABASE {NAME}_{size}"))?;
            for name in EXTENSIONS.into_iter().chain([if self.is_peer() { "cube" } else { "vector" }]) {
                match self.connect(*size)?.query(&format!("CREATE EXTENSION IF NOT EXISTS {name} SCHEMA public")) {
                    Err(_) if self.is_peer() => lacking.push(name),
                    outcome => _ = outcome?,
                }
            }
            let mut wire = self.session(*size)?;
            for sql in statements(include_str!("tables.sql"), *size) {
                if !lacking.iter().any(|name| sql.contains(&format!("/* needs {name} */"))) {
                    wire.query(&sql).context(sql)?;
                }
            }
        }
        Ok(lacking)
    }

    pub fn clean(&self, sizes: &[u32]) -> Result<()> {
        let mut admin = Wire::connect(self.addr, "")?;
        for size in sizes {
            admin.query(&format!("DROP DATABASE IF EXISTS {NAME}_{size} WITH (FORCE)"))?;
        }
        admin.query(&format!("DROP ROLE IF EXISTS {NAME}")).map(drop)
    }

    /// The time of the best round, and the answer of the first.
    pub fn measure(&self, case: &Case, size: u32) -> Result<Round> {
        let mut wire = self.session(size)?;
        wire.query("DROP SCHEMA IF EXISTS own CASCADE")?;
        wire.query("CREATE SCHEMA own")?;
        if self.is_peer() {
            // The rows that earlier cases have rolled back would slow this one.
            wire.query("VACUUM")?;
        }
        let [setup, run] = [(&case.peer_setup, &case.setup), (&case.peer_run, &case.run)]
            .map(|(theirs, ours)| theirs.as_ref().filter(|_| self.is_peer()).unwrap_or(ours).as_str());
        for text in [setup, if self.is_peer() { ANALYZE_OWN } else { "" }] {
            for sql in expanded(&mut wire, text, size)? {
                wire.query(&sql).context(sql)?;
            }
        }
        let texts = expanded(&mut wire, run, size)?;
        if case.parameters.is_some() {
            texts.iter().enumerate().for_each(|(at, text)| wire.parse(&format!("s{at}"), text));
            wire.sync()?;
        }
        let mut best = self.round(&mut wire, case, &texts, size, 0)?;
        if best.ms < SLOW_MS {
            for round in 1..=WARM_ROUNDS {
                best.ms = best.ms.min(self.round(&mut wire, case, &texts, size, round)?.ms);
            }
        }
        Ok(best)
    }

    fn round(&self, wire: &mut Wire, case: &Case, texts: &[String], size: u32, round: u32) -> Result<Round> {
        if case.write {
            wire.query("BEGIN")?;
        }
        let ids = if self.is_peer() { vec![local_backend(wire.backend_id)?] } else { self.ids.clone() };
        let (count, mut answer, mut opened) = (case.runs_count(size), Vec::new(), Vec::new());
        std::thread::sleep(PAUSE);
        let before_ms = used_ms(&ids)?;
        for number in round * count..(round + 1) * count {
            if case.connects {
                opened.push(self.connect(size)?);
            }
            let wire = opened.last_mut().unwrap_or(&mut *wire);
            for (at, text) in texts.iter().enumerate() {
                match &case.parameters {
                    Some(parameters) => {
                        let values = parameters.split(", ").filter(|_| text.contains("$1"));
                        let values = values.map(|value| of_run(value, size, number)).collect::<Vec<_>>();
                        wire.execute(&format!("s{at}"), &values);
                        wire.send(b"S", &[])?;
                    }
                    None => wire.send_query(&of_run(text, size, number))?,
                }
                let (rows, tags) = wire.answer().with_context(|| text.clone())?;
                answer.extend(rows.into_iter().filter(|_| !case.only_counts).chain([tags]));
            }
        }
        std::thread::sleep(PAUSE);
        let backends = opened.iter().filter(|_| self.is_peer()).map(|wire| wire.backend_id).collect::<Vec<_>>();
        let ms = used_ms(&ids)? - before_ms + used_ms(&backends)?;
        if let Some(check) = case.check.as_ref().filter(|_| round == 0) {
            wire.send_query(check)?;
            answer.extend(wire.answer().with_context(|| check.clone())?.0);
        }
        if case.write {
            wire.query("ROLLBACK")?;
        }
        Ok(Round { ms, answer })
    }

    fn session(&self, size: u32) -> Result<Wire> {
        let mut wire = self.connect(size)?;
        wire.query(SETTINGS)?;
        if self.is_peer() {
            wire.query(PEER_SETTINGS)?;
        }
        Ok(wire)
    }

    fn connect(&self, size: u32) -> Result<Wire> {
        Wire::connect(self.addr, &format!("database\0{NAME}_{size}\0"))
    }

    fn is_peer(&self) -> bool {
        self.ids.is_empty()
    }
}

/// The statements of a text. A query that ends with `\gexec` is replaced by the values that it returns, as in psql.
fn expanded(wire: &mut Wire, text: &str, size: u32) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for sql in statements(text, size) {
        match sql.strip_suffix(r"\gexec") {
            Some(query) => {
                wire.send_query(query)?;
                all.extend(wire.answer().with_context(|| sql.clone())?.0.into_iter().flatten().flatten());
            }
            None => all.push(sql),
        }
    }
    Ok(all)
}
