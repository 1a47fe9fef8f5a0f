//! Requests to the leader that are not part of a transaction: administration, monitoring, and the mail between servers.
//!
//! This file has the requests and the leader's side, `calls` the gateway's side, and `mailboxes` the mail. Requests and answers
//! travel as JSON, so a field can be added without a new version of the wire.

mod calls;
mod mailboxes;

pub(crate) use mailboxes::Mailboxes;
pub use mailboxes::{Backlog, Mail, Notifications};

use crate::txn::{NewNode, ReplicaGoal, Sequencer};
use catalog::ChunkKey;
use proto::{NodeName, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use types::{TimeZone, ZoneFiles};

/// The message of the `40001` that a client gets when its transaction has lost its lease.
pub const LEASE_LOST: &str = "the transaction was rolled back because the leader has changed or cannot be reached";

/// Each is made by one method of `Cluster`, which describes it and knows the type of its answer.
#[derive(Debug, Serialize, Deserialize)]
pub enum AdminRequest {
    AddNode(NewNode),
    RestoreStaleNode { node: NodeName, accept_data_loss: bool },
    Verify(ChunkKey),
    Replicas { database: String },
    HasReached(ReplicaGoal),
    Status { asking_pid: Option<i32> },
    Waits,
    TimeZones { digest: u64 },
    OpenMailbox { server: u64 },
    ReceiveMail(Vec<Backlog>),
    Subscribe { database: String },
    UnreadBytes { database: String, channels: BTreeSet<String> },
    Notify(Notifications),
    Ask { server: Option<u64>, body: String },
    Reply { id: u64, body: String },
}

/// JSON text.
#[derive(Debug, Serialize, Deserialize)]
pub struct AdminAnswer(String);

fn answer(value: Result<impl Serialize>) -> Result<AdminAnswer> {
    Ok(AdminAnswer(serde_json::to_string(&value?).expect("the maps of answers have simple keys")))
}

impl Sequencer {
    /// `ended` fires at the end of the caller's lease.
    pub(crate) async fn admin(
        self: &Arc<Self>,
        lease: u32,
        ended: CancellationToken,
        request: AdminRequest,
    ) -> Result<AdminAnswer> {
        let mailboxes = &self.mailboxes;
        match request {
            AdminRequest::AddNode(new) => answer(self.add_node(new).await),
            AdminRequest::RestoreStaleNode { node, accept_data_loss } => {
                let catalog = self.catalog();
                answer(self.restore_stale_node(catalog.node(&node)?, accept_data_loss).await)
            }
            AdminRequest::Verify(chunk) => {
                let verified = self.verify(chunk).await;
                answer(Ok((verified.digests, verified.differ)))
            }
            AdminRequest::Replicas { database } => {
                let (catalog, mut listed) = (self.catalog(), Vec::new());
                for table in catalog.tables().filter(|table| table.database == database) {
                    for chunk in catalog.chunks(table.id).iter() {
                        listed.extend(chunk.replicas.iter().map(|one| (one.id, self.replica_status(chunk, one))));
                    }
                }
                answer(Ok(listed))
            }
            AdminRequest::HasReached(goal) => answer(self.has_reached(&goal)),
            AdminRequest::Status { asking_pid } => answer(Ok(self.status(asking_pid))),
            AdminRequest::Waits => answer(Ok(self.waits())),
            AdminRequest::TimeZones { digest } => answer(Ok((digest != TimeZone::digest()).then(ZoneFiles::encode))),
            AdminRequest::OpenMailbox { server } => {
                mailboxes.open(lease, server, ended);
                answer(Ok(()))
            }
            AdminRequest::ReceiveMail(backlog) => answer(mailboxes.receive(lease, backlog).await),
            AdminRequest::Subscribe { database } => answer(mailboxes.subscribe(lease, database)),
            AdminRequest::UnreadBytes { database, channels } => {
                answer(Ok(mailboxes.unread_bytes(lease, &database, &channels)))
            }
            AdminRequest::Notify(notifications) => {
                mailboxes.publish(notifications);
                answer(Ok(()))
            }
            AdminRequest::Ask { server, body } => answer(Ok(mailboxes.ask(lease, server, &body).await)),
            AdminRequest::Reply { id, body } => {
                mailboxes.reply(id, body);
                answer(Ok(()))
            }
        }
    }
}
