//! The leader's answers to the requests of `cluster::admin`.

use crate::sequencer::Sequencer;
use crate::sequencer::state::SlotOwner;
use cluster::admin::{AdminAnswer, AdminRequest};
use cluster::slots::SlotRequest;
use proto::Result;
use serde::Serialize;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use types::{TimeZone, ZoneFiles};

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
            AdminRequest::Replicas { database, tables } => {
                let (catalog, mut listed) = (self.catalog(), Vec::new());
                let all = || catalog.tables_with(catalog::Tag::Database(&database)).map(|table| table.id).collect();
                for table in tables.unwrap_or_else(all) {
                    for chunk in catalog.chunks(table).iter() {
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
            AdminRequest::TakeHold { name, age_max } => answer(self.take_hold(name, age_max).await),
            AdminRequest::MoveHold { name, snapshot, age_max } => {
                answer(self.move_hold(&name, snapshot, age_max).await)
            }
            AdminRequest::HeldPeriod { name, after, until } => {
                let period = self.history.lock().held_period(self, &self.positions, &name, after, until);
                answer(period)
            }
            AdminRequest::Period { after, until } => answer(self.period(after, until)),
            AdminRequest::Positions => answer(self.secure_positions().await.map(|()| &self.positions)),
            AdminRequest::GroupSizes(within) => {
                let sizes = self.tip.lock().groups.sizes(&self.positions, within);
                answer(Ok(sizes))
            }
            AdminRequest::Tier => answer(self.located_tier()),
            AdminRequest::ClaimTier => answer(self.claim_tier().await),
            AdminRequest::Deletions(tables) => answer(Ok(self.deletions(&tables).await)),
            AdminRequest::Purge { tables, until } => answer(self.purge_tables(&tables, until).await),
            AdminRequest::Slot(request) => self.serve_slot(lease, ended, request).await,
        }
    }

    async fn serve_slot(
        self: &Arc<Self>,
        lease: u32,
        ended: CancellationToken,
        request: SlotRequest,
    ) -> Result<AdminAnswer> {
        let owner = |pid, token| SlotOwner { lease, ended, pid, token: Some(token), keeps: false };
        match request {
            SlotRequest::List => answer(Ok(self.listed_slots())),
            SlotRequest::Create { new, pid, token } => answer(self.create_slot(new, owner(pid, token)).await),
            SlotRequest::Own { name, database, pid, token } => {
                answer(self.own_slot(&name, &database, owner(pid, token)))
            }
            SlotRequest::Drop { name, pid } => answer(self.drop_slot(&name, lease, pid).await),
            SlotRequest::Record(token) => answer(self.record_slot(lease, token).await),
            SlotRequest::GiveUp { token, reason } => {
                self.give_up_slot(lease, token, &reason);
                answer(Ok(()))
            }
            SlotRequest::Commits { token, after, until, wants_base } => {
                answer(self.slot_commits(lease, token, after, until, wants_base))
            }
            SlotRequest::Chunks { token, after, until, dropped } => {
                answer(self.slot_chunks(lease, token, after, until, &dropped))
            }
        }
    }
}

fn answer(value: Result<impl Serialize>) -> Result<AdminAnswer> {
    Ok(AdminAnswer(serde_json::to_string(&value?).expect("the maps of answers have simple keys")))
}
