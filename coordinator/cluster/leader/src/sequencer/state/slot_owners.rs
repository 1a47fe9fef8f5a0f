//! Who is using each replication slot. Like a lock, that ends with the owner's lease, and no later leader knows of it.

use cluster::slots::SlotToken;
use proto::{Error, Result, SqlState};
use std::collections::BTreeMap;
use tokio_util::sync::CancellationToken;

#[derive(Default)]
pub(crate) struct SlotOwners(BTreeMap<String, SlotOwner>);

pub(crate) struct SlotOwner {
    pub(crate) lease: u32,
    /// It fires at the end of the lease.
    pub(crate) ended: CancellationToken,
    pub(crate) pid: i32,
    /// `None` between the uses of a temporary slot.
    pub(crate) token: Option<SlotToken>,
    /// The slot is temporary, and stays with this session.
    pub(crate) keeps: bool,
}

impl SlotOwners {
    pub(crate) fn pid_of(&self, name: &str) -> Option<i32> {
        self.0.get(name).map(|owner| owner.pid)
    }

    pub(crate) fn name_of(&self, lease: u32, token: SlotToken) -> Option<&str> {
        let found = self.0.iter().find(|(_, owner)| owner.lease == lease && owner.token == Some(token));
        found.map(|(name, _)| name.as_str())
    }

    /// # Errors
    /// 55006 if the slot is in use, or is another session's temporary one.
    pub(crate) fn check_free(&self, name: &str, lease: u32, pid: i32) -> Result<()> {
        match self.0.get(name).filter(|owner| (owner.lease, owner.pid, owner.token) != (lease, pid, None)) {
            Some(owner) => Err(Error::new(
                SqlState::OBJECT_IN_USE,
                format!("replication slot \"{name}\" is active for PID {}", owner.pid),
            )),
            None => Ok(()),
        }
    }

    pub(crate) fn grant(&mut self, name: &str, owner: SlotOwner) {
        self.0.insert(name.to_owned(), owner);
    }

    pub(crate) fn release(&mut self, lease: u32, token: SlotToken) {
        self.0.retain(|_, owner| {
            owner.lease != lease || owner.token.take_if(|own| *own == token).is_none() || owner.keeps
        });
    }

    pub(crate) fn remove(&mut self, is_removed: impl Fn(&str, &SlotOwner) -> bool) {
        self.0.retain(|name, owner| !is_removed(name, owner));
    }
}
