//! The file `coordinator/SERVER`: which member a data directory is, and where the others were last. A server without a vote has
//! no other record of either. It is JSON, and is replaced atomically.

use crate::membership::messages::{Listing, encode};
use catalog::{Servers, node_of_member};
use cluster::errors::refused;
use consensus::SNAPSHOT_FILE;
use proto::{ClusterId, NodeName, Result};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use vfs::{Vfs, read_all};
use wal::{SYNC, StorageError};

const LOG_DIR: &str = "coordinator";
const FILE: &str = "SERVER";

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Stored {
    /// 0 while it has none.
    pub(crate) member: u64,
    pub(crate) incarnation: u64,
    pub(crate) has_joined: bool,
    /// The cluster whose leader has admitted it, and how often that had been recovered.
    pub(crate) admission: Option<(ClusterId, u64)>,
    pub(crate) listing: Option<Arc<Listing>>,
}

/// What a server's data directory says of its place, before the log is opened.
#[derive(Clone)]
pub struct ServerIdentity {
    vfs: Arc<dyn Vfs>,
    data_dir: PathBuf,
    pub(crate) stored: Stored,
}

impl ServerIdentity {
    /// Blocks.
    ///
    /// # Errors
    /// 55000 if the server was removed; XX001 for damage.
    pub fn read(vfs: Arc<dyn Vfs>, data_dir: &Path) -> Result<ServerIdentity> {
        let path = data_dir.join(LOG_DIR).join(FILE);
        let mut identity = ServerIdentity { vfs, data_dir: data_dir.to_owned(), stored: Stored::default() };
        if identity.exists(&path)? {
            let file = identity.vfs.open(&path).map_err(StorageError::io("open", &path))?;
            let bytes = read_all(file.as_ref()).map_err(StorageError::io("read", &path))?;
            identity.stored =
                serde_json::from_slice(&bytes).map_err(|e| StorageError::damaged(&path, 0, e.to_string()))?;
        }
        let member = identity.stored.member;
        if identity.servers().is_some_and(|servers| servers.was_removed(member)) {
            return Err(refused(format!("server {member} was removed from its cluster"))
                .hint("To add this machine again, start it with --join and an empty data directory."));
        }
        Ok(identity)
    }

    /// Whether it has neither a number nor a log.
    ///
    /// # Errors
    /// The disk's.
    pub fn is_new(&self) -> Result<bool> {
        Ok(self.stored.member == 0 && !self.has_log()?)
    }

    /// The place of a server without `--peers`. One that has not joined or founded a group is the first of its own.
    pub fn group(&self) -> Group {
        let member = self.stored.member.max(1);
        // A log that is made now must not begin with a vote for a server that has joined.
        let founders_count = self.servers().map_or(1, Servers::founders_count);
        Group { member, voters: (1..=founders_count).collect() }
    }

    /// The data nodes that this member's process must open.
    ///
    /// # Errors
    /// 55000 if the directory does not fit `wants_data`.
    pub fn nodes(&self, group: &Group, wants_data: bool) -> Result<Vec<NodeName>> {
        let (own, second, dir) = (node_of_member(group.member), node_of_member(2), self.data_dir.display());
        let listed = self.servers().and_then(|servers| servers.get(group.member)).map(|server| &server.nodes);
        let has_data = self.exists(&self.data_dir.join(own.as_str()))? || listed.is_some_and(|nodes| !nodes.is_empty());
        if has_data && !wants_data {
            return Err(refused(format!("{dir} belongs to a server with a data node")).hint(
                "Start it without --no-data. To have no rows on this machine, remove the server and let it join again.",
            ));
        }
        if !has_data && wants_data && (listed.is_some() || (group.voters.len() == 1 && self.has_log()?)) {
            return Err(
                refused(format!("{dir} belongs to a server without a data node")).hint("Start it with --no-data.")
            );
        }
        let was_embedded = group.member == 1 && self.exists(&self.data_dir.join(second.as_str()))?;
        let has_second = was_embedded && listed.is_none_or(|nodes| nodes.contains(&second));
        Ok(wants_data.then_some(own).into_iter().chain(has_second.then_some(second)).collect())
    }

    /// The cluster that it has joined, if this is its first start.
    ///
    /// # Errors
    /// The disk's.
    pub fn newly_joined(&self) -> Result<Option<ClusterId>> {
        let is_first_start = self.stored.has_joined && !self.has_log()?;
        Ok(self.stored.admission.filter(|_| is_first_start).map(|(cluster, _)| cluster))
    }

    /// A server that joins has drawn it before its log is made.
    pub(crate) fn promised_incarnation(&self) -> Option<u64> {
        self.stored.has_joined.then_some(self.stored.incarnation)
    }

    /// Forgets what was stored for another log.
    pub(crate) fn of_directory(mut self, member: u64, incarnation: u64) -> ServerIdentity {
        if (self.stored.member, self.stored.incarnation) != (member, incarnation) {
            self.stored = Stored { member, incarnation, ..Stored::default() };
        }
        self
    }

    /// Durable on return. Blocks.
    pub(crate) fn write(&self) -> Result<()> {
        let (vfs, dir) = (self.vfs.as_ref(), self.data_dir.join(LOG_DIR));
        let (path, scratch) = (dir.join(FILE), dir.join(FILE).with_extension("new"));
        vfs.create_dir(&dir).map_err(StorageError::io("create", &dir))?;
        if self.exists(&scratch)? {
            vfs.remove(&scratch).map_err(StorageError::io("remove", &scratch))?;
        }
        let file = vfs.create(&scratch).map_err(StorageError::io("create", &scratch))?;
        file.append(&[&encode(&self.stored)]).map_err(StorageError::io("write", &scratch))?;
        file.sync().map_err(StorageError::io(SYNC, &scratch))?;
        vfs.rename(&scratch, &path).map_err(StorageError::io("rename", &path))?;
        Ok(vfs.sync_dir(&dir).map_err(StorageError::io(SYNC, &dir))?)
    }

    fn servers(&self) -> Option<&Servers> {
        self.stored.listing.as_ref().map(|listing| &listing.servers)
    }

    fn has_log(&self) -> Result<bool> {
        self.exists(&self.data_dir.join(LOG_DIR).join(SNAPSHOT_FILE))
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        Ok(self.vfs.exists(path).map_err(StorageError::io("open", path))?)
    }
}

/// What a new directory begins with. Afterwards the log decides who votes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    /// This coordinator's number, from 1.
    pub member: u64,
    /// The founders, ascending.
    pub voters: Vec<u64>,
}
