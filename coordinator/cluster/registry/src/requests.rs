//! What servers ask each other about their sessions. The leader passes questions and replies on without reading them.
//!
//! The server that asks has checked its client's privileges. It answers its own part in the same way as the others do.
//! All calls fail only when the lease ends.

use crate::statistics::own_statements;
use crate::{Activity, OpenSession, SessionRegistry};
use gateway::Cluster;
use proto::sql_port::SqlPort;
use proto::{Error, Result, SqlState, boxed};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use service::Notice;
use service::cancel::server_of;
use service::console::SAMPLES;
use service::statistics::Key;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Signal {
    /// `pg_cancel_backend`.
    Cancel,
    /// `pg_terminate_backend`.
    Terminate,
    /// A CancelRequest of the wire.
    CancelRequest { secret: Vec<u8> },
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Question {
    Activity,
    SessionsIn { database: String },
    ClientsOf { role: String },
    CloseResting { role: String },
    Owner { pid: i32 },
    Signal { pid: i32, signal: Signal },
    Samples { count: usize },
    SqlPort,
    Statements,
    Consumers,
    SlowQueries,
    Evictions,
    ResetStatistics { which: Key },
}

/// What the servers have replied.
#[derive(Default)]
pub struct Collected<T> {
    pub value: T,
    /// The servers that did not reply within a second.
    pub silent: Vec<u64>,
}

impl<T> Collected<T> {
    /// For the client, one for each silent server. `consequence` ends the sentence.
    pub fn warnings(&self, consequence: &str) -> Vec<Notice> {
        let text = |server: &u64| format!("server {server} does not answer, so {consequence}");
        self.silent.iter().map(|server| Notice::warning(SqlState::WARNING, text(server))).collect()
    }

    pub(crate) fn map<U>(self, combine: impl FnOnce(T) -> U) -> Collected<U> {
        Collected { value: combine(self.value), silent: self.silent }
    }
}

impl SessionRegistry {
    /// The sessions of all servers, by pid.
    #[boxed]
    pub async fn activity(&self, cluster: &Cluster) -> Result<Collected<Vec<Activity>>> {
        let replies = self.ask::<Vec<Activity>>(cluster, None, Question::Activity).await?;
        let mut all = replies.map(|replies| replies.concat());
        all.value.sort_by_key(|session| session.pid);
        Ok(all)
    }

    #[boxed]
    pub async fn sessions_count(&self, cluster: &Cluster, database: &str) -> Result<Collected<usize>> {
        let counts = self.ask::<usize>(cluster, None, Question::SessionsIn { database: database.to_owned() }).await?;
        Ok(counts.map(|counts| counts.iter().sum()))
    }

    /// Sessions of jobs, and those of a silent server, do not count.
    #[boxed]
    pub async fn clients_count(&self, cluster: &Cluster, role: &str) -> Result<usize> {
        let counts = self.ask::<usize>(cluster, None, Question::ClientsOf { role: role.to_owned() }).await?;
        Ok(counts.value.iter().sum())
    }

    /// `Cancels::close_resting` on every server.
    #[boxed]
    pub async fn close_resting(&self, cluster: &Cluster, role: &str) -> Result<()> {
        self.ask::<()>(cluster, None, Question::CloseResting { role: role.to_owned() }).await.map(drop)
    }

    /// The role that has logged in to a session.
    #[boxed]
    pub async fn owner_of(&self, cluster: &Cluster, pid: i32) -> Result<Option<String>> {
        let mut owners = self.ask::<Option<String>>(cluster, Some(server_of(pid)), Question::Owner { pid }).await?;
        Ok(owners.value.pop().flatten())
    }

    /// Whether there is such a session. A CancelRequest does not tell.
    #[boxed]
    pub async fn signal(&self, cluster: &Cluster, pid: i32, signal: Signal) -> Result<Collected<bool>> {
        let found = self.ask::<bool>(cluster, Some(server_of(pid)), Question::Signal { pid, signal }).await?;
        Ok(found.map(|found| found.contains(&true)))
    }

    /// The latest samples of each server's metrics. A server of an earlier release stays silent.
    #[boxed]
    pub async fn samples(&self, cluster: &Cluster, count: usize) -> Result<Vec<Value>> {
        Ok(self.ask::<Vec<Value>>(cluster, None, Question::Samples { count }).await?.value.concat())
    }

    /// Those of the other servers that can work on a backup or a restore, by their numbers. A silent server is left out.
    #[boxed]
    pub async fn worker_ports(&self, cluster: &Cluster) -> Result<BTreeMap<u64, SqlPort>> {
        if !cluster.has_backup_workers() {
            return Ok(BTreeMap::new());
        }
        let ports = self.ask::<(u64, SqlPort)>(cluster, None, Question::SqlPort).await?.value;
        Ok(ports.into_iter().filter(|(server, _)| *server != self.server).collect())
    }

    /// Asks one server, or all of them.
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        cluster: &Cluster,
        server: Option<u64>,
        question: Question,
    ) -> Result<Collected<Vec<T>>> {
        let mut replies = Vec::new();
        if server != Some(self.server) {
            replies = cluster.ask_servers(server, json!(question).to_string()).await?;
        }
        if server.is_none_or(|server| server == self.server) {
            replies.push((self.server, Some(self.answer(cluster, question).await?.to_string())));
        }
        let mut collected = Collected { value: Vec::new(), silent: Vec::new() };
        for (server, reply) in replies {
            match reply {
                Some(reply) => collected.value.push(decoded(&reply)?),
                None => collected.silent.push(server),
            }
        }
        Ok(collected)
    }

    pub(crate) async fn reply(self: Arc<Self>, cluster: Arc<Cluster>, id: u64, question: String) {
        let replied = async {
            let answer = match cluster.answer_backup_order(&question).await {
                Some(answer) => answer,
                None => self.answer(&cluster, decoded(&question)?).await?.to_string(),
            };
            cluster.reply(id, answer).await
        };
        if let Err(error) = replied.await {
            tracing::debug!(%error, "another server gets no reply");
        }
    }

    async fn answer(&self, cluster: &Cluster, question: Question) -> Result<Value> {
        Ok(match question {
            Question::Activity => {
                let waits = cluster.waits().await?;
                json!(self.listed(cluster, waits))
            }
            Question::SessionsIn { database } => json!(self.count(|session| session.database == database)),
            Question::ClientsOf { role } => {
                json!(self.count(|session| session.is_client() && session.role_name(cluster) == role))
            }
            Question::CloseResting { role } => {
                self.cancels.close_resting(&role).await;
                Value::Null
            }
            Question::Samples { count } => SAMPLES.latest(count, self.server).into(),
            Question::SqlPort => json!((self.server, self.port)),
            Question::Statements => json!(own_statements(&self.statistics)),
            Question::Consumers => json!(self.statistics.consumers()),
            Question::SlowQueries => json!(self.statistics.slow_queries()),
            Question::Evictions => json!(self.statistics.evictions()),
            Question::ResetStatistics { which } => {
                self.statistics.reset(which);
                Value::Null
            }
            Question::Owner { pid } => json!(self.with_session(pid, |session| session.role_name(cluster))),
            Question::Signal { pid, signal: Signal::Cancel } => json!(self.cancels.cancel_backend(pid)),
            Question::Signal { pid, signal: Signal::Terminate } => json!(self.cancels.terminate_backend(pid)),
            Question::Signal { pid, signal: Signal::CancelRequest { secret } } => {
                self.cancels.request(pid, &secret);
                json!(false)
            }
        })
    }

    /// What a session waits for in the cluster says more than its own wait.
    fn listed(&self, cluster: &Cluster, mut waits: BTreeMap<i32, (String, String)>) -> Vec<Activity> {
        let mut all =
            self.sessions.lock().iter().map(|(pid, session)| session.listed(cluster, *pid)).collect::<Vec<_>>();
        for session in &mut all {
            if let (Some(details), Some(wait)) = (&mut session.details, waits.remove(&session.pid)) {
                details.wait = Some(wait);
            }
        }
        all
    }

    fn count(&self, counts: impl Fn(&OpenSession) -> bool) -> usize {
        self.sessions.lock().values().filter(|session| counts(session)).count()
    }
}

fn decoded<T: DeserializeOwned>(text: &str) -> Result<T> {
    serde_json::from_str(text)
        .map_err(|error| Error::internal(format!("malformed message from another server: {error}")))
}
