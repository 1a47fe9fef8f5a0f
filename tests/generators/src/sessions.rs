//! Several sessions whose statements may wait for each other.
//!
//! No timeout decides that a statement waits. It waits if `pg_blocking_pids` names sessions in its way, and each of those is idle or
//! waits too. So the members of a deadlock count as running until the server has broken it. The clock decides only when to ask.

use crate::connection::{Connection, Error, PATIENCE, Reply, Server, Status};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const ASK_INTERVAL_MIN: Duration = Duration::from_millis(5);
const ASK_INTERVAL_MAX: Duration = Duration::from_millis(100);

pub struct Sessions {
    pub connections: Vec<Connection>,
    /// One for each server. They hold no locks.
    pub observers: Vec<Connection>,
    /// The sessions that owe a reply.
    busy: BTreeSet<usize>,
    /// The session that was sent a query since the last call of `quiesce`.
    started: Option<usize>,
    /// The servers whose sessions have replied since their observer last asked. A server tells the leader of a rollback without waiting
    /// for an answer, and only a question through that same server is sure to arrive later.
    unasked: BTreeSet<usize>,
    /// A moving average of the time that a reply takes. Asking earlier than that would only load the servers.
    latency: Duration,
}

impl Sessions {
    /// The sessions go to the servers in turn.
    pub fn open(servers: &[Server], database: &str, count: usize) -> Result<Sessions, Error> {
        let open = |count| -> Result<Vec<_>, _> {
            servers.iter().cycle().take(count).map(|server| Connection::open(server, database)).collect()
        };
        let mut observers = open(count.min(servers.len()))?;
        for observer in &mut observers {
            observer.query("PREPARE blockers (int) AS SELECT pg_blocking_pids($1)")?;
        }
        Ok(Sessions {
            connections: open(count)?,
            observers,
            busy: BTreeSet::new(),
            started: None,
            unasked: BTreeSet::new(),
            latency: ASK_INTERVAL_MIN,
        })
    }

    /// Sends a simple query, whose reply comes from `quiesce`.
    pub fn send(&mut self, session: usize, sql: &str) {
        self.start(session).send(sql);
    }

    /// Like `send`, for the messages that the session's connection has queued.
    pub fn sync(&mut self, session: usize) {
        self.start(session).sync();
    }

    fn start(&mut self, session: usize) -> &mut Connection {
        assert!(self.busy.insert(session), "session {session} is still waiting");
        self.started = Some(session);
        &mut self.connections[session]
    }

    pub fn is_waiting(&self, session: usize) -> bool {
        self.busy.contains(&session)
    }

    /// Returns the replies that arrive until every session is idle or waits for a lock.
    ///
    /// # Errors
    /// A session hangs, or an observer fails.
    pub fn quiesce(&mut self) -> Result<Vec<(usize, Reply)>, Error> {
        let is_active =
            |session: &usize| self.is_waiting(*session) || self.connections[*session].status != Status::Idle;
        let is_alone = (0..self.connections.len()).filter(is_active).count() == 1;
        let mut interval = if is_alone { ASK_INTERVAL_MAX } else { self.latency * 4 };
        let (start, mut replies) = (Instant::now(), Vec::new());
        while let Some(session) = self.running()? {
            interval = interval.clamp(ASK_INTERVAL_MIN, ASK_INTERVAL_MAX);
            let polled = Instant::now();
            match self.poll(session, interval) {
                Some(reply) => replies.push((session, reply)),
                None if start.elapsed() < PATIENCE => interval *= 2,
                None => return Err(Error::broken("a session neither replies nor waits for an idle one")),
            }
            self.latency = (self.latency * 15 + polled.elapsed().min(self.latency * 3)) / 16;
        }
        Ok(replies)
    }

    /// The reply of a waiting session, if it comes within this time. A wait can end by itself, as with `lock_timeout`.
    pub fn poll(&mut self, session: usize, timeout: Duration) -> Option<Reply> {
        let reply = self.connections[session].poll(timeout)?;
        self.busy.remove(&session);
        self.unasked.insert(session % self.observers.len());
        Some(reply)
    }

    /// A session that may reply without another query being sent.
    fn running(&mut self) -> Result<Option<usize>, Error> {
        if let Some(session) = self.started.take().filter(|session| self.is_waiting(*session)) {
            return Ok(Some(session));
        }
        while !self.busy.is_empty() {
            let server = self.unasked.pop_first().unwrap_or(0);
            let running = self.ask(server)?;
            if running.is_some() || self.unasked.is_empty() {
                return Ok(running);
            }
        }
        Ok(None)
    }

    fn ask(&mut self, server: usize) -> Result<Option<usize>, Error> {
        let pid = |session: usize| self.connections[session].pid.to_string();
        let observer = &mut self.observers[server];
        self.busy.iter().for_each(|session| observer.execute("blockers", &[Some(pid(*session))]));
        observer.sync();
        let arrays = observer.receive()?.rows.concat();
        let blockers = arrays.iter().flatten().map(|array| array.trim_matches(['{', '}']));
        let mut running = self.busy.iter().copied().zip(blockers).collect::<Vec<_>>();
        if let Some((session, _)) = running.iter().find(|(_, blockers)| blockers.is_empty()) {
            return Ok(Some(*session));
        }
        let idle = (0..self.connections.len()).filter(|session| !self.is_waiting(*session));
        let mut still = idle.map(pid).collect::<BTreeSet<_>>();
        while let Some(at) = running.iter().position(|(_, blockers)| blockers.split(',').all(|pid| still.contains(pid)))
        {
            still.insert(pid(running.remove(at).0));
        }
        Ok(running.first().map(|(session, _)| *session))
    }
}
