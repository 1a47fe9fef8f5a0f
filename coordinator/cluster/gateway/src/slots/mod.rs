//! Replication slots as a sender uses them. It reads no rows and knows no protocol, so the simulation runs it too.
//!
//! 1. This file creates, lists and drops slots, and makes one an [`OwnedSlot`] (`owned`).
//! 2. That gives one [`Window`] after the other (`window`): the commits to send, their catalog, and the chunks that have their rows.
//! 3. Its `cursor` follows what was sent and confirmed, and says how far the slot's hold may move.
//!
//! Besides the errors that it names, each call fails when the lease ends.

mod cursor;
mod owned;
mod window;

pub use owned::OwnedSlot;
pub use window::Window;

use crate::Cluster;
use cluster::admin::AdminRequest;
use cluster::leader::Notice;
use cluster::runtime::sleep;
use cluster::slots::{ListedSlot, NewSlot, SlotNotice, SlotRequest};
use owned::Claim;
use proto::{Error, Lsn, Positions, Result, SqlState, boxed};
use std::sync::Arc;
use std::time::Duration;

/// The formats in which changes can be sent.
const PLUGINS: [&str; 2] = ["pgoutput", "test_decoding"];
/// Between attempts to drop a slot that is in use.
const DROP_INTERVAL: Duration = Duration::from_millis(50);

impl Cluster {
    /// # Errors
    /// 55000 before the upgrade is finalized.
    #[boxed]
    pub async fn positions(&self) -> Result<Arc<Positions>> {
        if let Some(known) = self.positions.get() {
            return Ok(Arc::clone(known));
        }
        let positions = self.admin::<Arc<Positions>>(AdminRequest::Positions).await?;
        Ok(Arc::clone(self.positions.get_or_init(|| positions)))
    }

    /// The end of the latest commit.
    #[boxed]
    pub async fn current_lsn(&self) -> Result<Lsn> {
        Ok(self.positions().await?.end(self.snapshot()))
    }

    /// Those of all databases, by name.
    #[boxed]
    pub async fn slots(&self) -> Result<Vec<ListedSlot>> {
        self.admin(AdminRequest::Slot(SlotRequest::List)).await
    }

    /// The slot has every commit that [`OwnedSlot::snapshot`] does not show. Durable on return.
    ///
    /// # Errors
    /// 42602, 42622 or 42710 for its name, 58P01 for its plugin, and 53400 for too many.
    pub async fn create_slot(self: &Arc<Self>, new: NewSlot, pid: i32) -> Result<OwnedSlot> {
        if !PLUGINS.contains(&new.plugin.as_str()) {
            let error =
                Error::new(SqlState::UNDEFINED_FILE, format!("output plugin \"{}\" does not exist", new.plugin));
            return Err(error.hint("Use pgoutput or test_decoding."));
        }
        let claim = Claim::new(self, &new.name, self.positions().await?);
        if new.is_temporary {
            self.temporary_slot_pids.lock().insert(pid);
        }
        let request = AdminRequest::Slot(SlotRequest::Create { new, pid, token: claim.token });
        let granted = self.admin_with_effect(request).await?;
        Ok(OwnedSlot::new(claim, granted))
    }

    /// # Errors
    /// 42704 if there is no such slot, 55006 if it is in use, and 55000 if it is lost or belongs to another database.
    pub async fn own_slot(self: &Arc<Self>, name: &str, database: &str, pid: i32) -> Result<OwnedSlot> {
        let claim = Claim::new(self, name, self.positions().await?);
        let request =
            SlotRequest::Own { name: name.to_owned(), database: database.to_owned(), pid, token: claim.token };
        let granted = claim.ask(request).await?;
        // A deposed leader would take the client's position for one in the future.
        self.sync().await?;
        Ok(OwnedSlot::new(claim, granted))
    }

    /// Durable on return.
    ///
    /// # Errors
    /// 42704 if there is no such slot. 55006 if it is in use, unless the caller `waits`.
    #[boxed]
    pub async fn drop_slot(&self, name: &str, pid: i32, waits: bool) -> Result<()> {
        loop {
            let request = AdminRequest::Slot(SlotRequest::Drop { name: name.to_owned(), pid });
            match self.admin_with_effect::<()>(request).await {
                Err(error) if waits && error.code == SqlState::OBJECT_IN_USE => sleep(DROP_INTERVAL).await,
                outcome => return outcome,
            }
        }
    }

    /// To be called at the end of a session.
    pub fn drop_temporary_slots(&self, pid: i32) {
        if self.temporary_slot_pids.lock().remove(&pid) {
            self.leader.notify(Notice::Slot(SlotNotice::DropTemporary(pid)));
        }
    }
}
