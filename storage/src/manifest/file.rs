//! The manifest on the disk: a checkpoint, followed by the edits since. When the edits are larger than the checkpoint, a new file
//! with only a checkpoint replaces the old one. All integers are little-endian, and payloads are JSON.
//!
//! ```text
//! checkpoint  0   "SERIMAN1"
//!             8   format version u32
//!             12  crc32c u32 of bytes 8..12, 16..24 and the payload
//!             16  payload length u64
//!             24  payload: `Manifest`
//! edit        0   crc32c u32 of the version that it leads to as u64, bytes 4..12 and the payload
//!             4   payload length u64
//!             12  payload: `Edit`
//! ```
//! The bytes alone cannot tell a torn last edit from a damaged one. So an empty file, the witness, is renamed to
//! `VERSION-<version>` after each edit is durable, and before anything relies on the edit. A manifest that ends below the
//! witness's version is damaged. Bad bytes after that version are a torn tail.

use super::{Edit, FILE, FORMAT_VERSION, FORMAT_VERSION_MIN, Manifest};
use crc32c::crc32c_append;
use proto::failpoint;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use vfs::{Vfs, VfsFile, read_all};
use wal::error::{Result, SYNC, StorageError};

const MAGIC: &[u8; 8] = b"SERIMAN1";
const HEADER_BYTES: usize = 24;
const EDIT_HEADER_BYTES: usize = 12;
const NEW_FILE: &str = "MANIFEST.new";
const WITNESS_PREFIX: &str = "VERSION-";

/// The manifest of an open store.
pub struct ManifestFile {
    vfs: Arc<dyn Vfs>,
    dir: PathBuf,
    stored: Stored,
    /// Fewer bytes of edits are not worth a checkpoint.
    edits_bytes_min: u64,
}

/// What a directory has of its manifest.
pub struct Stored {
    pub manifest: Manifest,
    file: Arc<dyn VfsFile>,
    checkpoint_bytes: u64,
    edits_bytes: u64,
    witness: Option<u64>,
    /// The file is of this build's format, and all its bytes are known to be intact and durable.
    is_appendable: bool,
}

impl ManifestFile {
    /// All that was read is durable on return.
    pub fn open(vfs: Arc<dyn Vfs>, dir: &Path, stored: Stored, edits_bytes_min: u64) -> Result<ManifestFile> {
        let mut opened = ManifestFile { vfs, dir: dir.to_owned(), stored, edits_bytes_min };
        if !opened.stored.is_appendable {
            opened.replace()?;
        }
        opened.confirm()?;
        Ok(opened)
    }

    /// Durable on return.
    ///
    /// # Errors
    /// The disk's. Whether the edit is there is then unknown, unless the disk was full: then it is not. After an unknown
    /// outcome, further edits are refused, because they would follow bytes that a crash can take.
    pub fn append(&mut self, edit: Edit) -> Result<()> {
        if !self.stored.is_appendable {
            return Err(StorageError::Poisoned("the manifest could not be written".to_owned()));
        }
        self.write(edit).inspect_err(|error| self.stored.is_appendable &= error.is_disk_full())
    }

    fn write(&mut self, edit: Edit) -> Result<()> {
        let (path, stored) = (self.dir.join(FILE), &mut self.stored);
        let payload = serde_json::to_vec(&edit).expect("an edit is plain data");
        let length = (payload.len() as u64).to_le_bytes();
        let crc = checksum([&(stored.manifest.version + 1).to_le_bytes(), &length, &payload]);
        if let Err(source) = stored.file.append(&[&crc.to_le_bytes(), &length, &payload]) {
            let error = StorageError::io("write", &path)(source);
            if error.is_disk_full() {
                proto::mark!("recovery: an edit of the manifest does not fit on the disk");
                // The caller removes the files that the edit lists, so it must not come back after a crash.
                let cut = stored.file.truncate(stored.checkpoint_bytes + stored.edits_bytes);
                cut.and_then(|()| stored.file.sync()).map_err(StorageError::io(SYNC, &path))?;
            }
            return Err(error);
        }
        stored.file.sync().map_err(StorageError::io(SYNC, &path))?;
        stored.edits_bytes += (EDIT_HEADER_BYTES + payload.len()) as u64;
        stored.manifest.apply(edit);
        let is_due = stored.edits_bytes > stored.checkpoint_bytes.max(self.edits_bytes_min);
        failpoint::pass("d6");
        self.confirm()?;
        failpoint::pass("d7");
        if is_due { self.checkpoint() } else { Ok(()) }
    }

    /// Replaces the edits with a checkpoint, unless the disk has no room for one.
    pub fn checkpoint(&mut self) -> Result<()> {
        self.replace().or_else(|error| match error.is_disk_full() {
            true => {
                self.vfs.remove(&self.dir.join(NEW_FILE)).ok();
                Ok(())
            }
            false => {
                self.stored.is_appendable = false;
                Err(error)
            }
        })
    }

    fn replace(&mut self) -> Result<()> {
        let replaced = self.stored.manifest.save(self.vfs.as_ref(), &self.dir)?;
        self.stored = Stored { witness: self.stored.witness, ..replaced };
        Ok(())
    }

    /// Moves the witness to the manifest's version. If the disk has no room even for a name, a later edit does it.
    fn confirm(&mut self) -> Result<()> {
        let version = self.stored.manifest.version;
        let name = |version: u64| self.dir.join(format!("{WITNESS_PREFIX}{version}"));
        let path = name(version);
        let moved = match self.stored.witness {
            Some(former) if former == version => Ok(()),
            Some(former) => self.vfs.rename(&name(former), &path).map_err(StorageError::io("rename", &path)),
            None => self.vfs.create(&path).map(drop).map_err(StorageError::io("create", &path)),
        };
        match moved {
            Ok(()) => self.stored.witness = Some(version),
            Err(error) if error.is_disk_full() => {}
            Err(error) => return Err(error),
        }
        self.vfs.sync_dir(&self.dir).map_err(StorageError::io(SYNC, &self.dir))
    }
}

impl Deref for ManifestFile {
    type Target = Manifest;

    fn deref(&self) -> &Manifest {
        &self.stored.manifest
    }
}

impl Stored {
    /// Changes nothing. `None` when there is no manifest in `dir`.
    pub fn read(vfs: &dyn Vfs, dir: &Path) -> Result<Option<Stored>> {
        let path = dir.join(FILE);
        if !vfs.exists(&path).map_err(StorageError::io("look for", &path))? {
            return Ok(None);
        }
        let names = vfs.list(dir).map_err(StorageError::io("list", dir))?;
        let witness = names.iter().filter_map(|name| name.strip_prefix(WITNESS_PREFIX)?.parse::<u64>().ok()).max();
        let file = vfs.open(&path).map_err(StorageError::io("open", &path))?;
        let bytes = read_all(file.as_ref()).map_err(StorageError::io("read", &path))?;
        let (format, payload) = checkpoint_payload(&path, &bytes)?;
        let unreadable =
            |at: usize, error: serde_json::Error| StorageError::damaged(&path, at as u64, error.to_string());
        let mut manifest =
            serde_json::from_slice::<Manifest>(payload).map_err(|error| unreadable(HEADER_BYTES, error))?;
        let start = HEADER_BYTES + payload.len();
        let mut end = start;
        while let Some(payload) = edit_payload(&bytes[end..], manifest.version + 1) {
            manifest.apply(serde_json::from_slice(payload).map_err(|error| unreadable(end, error))?);
            end += EDIT_HEADER_BYTES + payload.len();
        }
        let intact = manifest.version;
        if let Some(durable) = witness.filter(|durable| *durable > intact) {
            let reason =
                format!("the manifest is intact up to version {intact}, but version {durable} was durable once");
            return Err(StorageError::damaged(&path, end as u64, reason));
        }
        let is_appendable = format == FORMAT_VERSION && end == bytes.len() && witness == Some(intact);
        let (checkpoint_bytes, edits_bytes) = (start as u64, (end - start) as u64);
        Ok(Some(Stored { manifest, file, checkpoint_bytes, edits_bytes, witness, is_appendable }))
    }
}

impl Manifest {
    /// Replaces the file with one that has only a checkpoint; durable on return.
    ///
    /// # Errors
    /// The disk's. Which of the two files is there is then unknown, unless the disk was full: then it is the old one.
    pub fn save(&self, vfs: &dyn Vfs, dir: &Path) -> Result<Stored> {
        let payload = serde_json::to_vec(self).expect("a manifest is plain data with integer and text keys");
        let (format, length) = (FORMAT_VERSION.to_le_bytes(), (payload.len() as u64).to_le_bytes());
        let crc = checksum([&format, &length, &payload]).to_le_bytes();

        let (path, new) = (dir.join(FILE), dir.join(NEW_FILE));
        if vfs.exists(&new).map_err(StorageError::io("look for", &new))? {
            vfs.remove(&new).map_err(StorageError::io("remove", &new))?;
        }
        let file = vfs.create(&new).map_err(StorageError::io("create", &new))?;
        file.append(&[MAGIC, &format, &crc, &length, &payload]).map_err(StorageError::io("write", &new))?;
        file.sync().map_err(StorageError::io(SYNC, &new))?;
        vfs.rename(&new, &path).map_err(StorageError::io("rename", &new))?;
        vfs.sync_dir(dir).map_err(StorageError::io(SYNC, dir))?;
        let checkpoint_bytes = (HEADER_BYTES + payload.len()) as u64;
        Ok(Stored {
            manifest: self.clone(),
            file,
            checkpoint_bytes,
            edits_bytes: 0,
            witness: None,
            is_appendable: true,
        })
    }
}

/// With the format version.
fn checkpoint_payload<'a>(path: &Path, bytes: &'a [u8]) -> Result<(u32, &'a [u8])> {
    let header = bytes.get(..HEADER_BYTES).filter(|header| header.starts_with(MAGIC));
    let header = header.ok_or_else(|| StorageError::damaged(path, 0, "this is not a manifest"))?;
    let payload = checked(&bytes[12..], &header[8..12]);
    let payload = payload.ok_or_else(|| StorageError::damaged(path, 12, "the manifest's checksum is wrong"))?;
    let format = u32::from_le_bytes(header[8..12].try_into().expect("four bytes"));
    match (FORMAT_VERSION_MIN..=FORMAT_VERSION).contains(&format) {
        true => Ok((format, payload)),
        false => {
            Err(StorageError::Format { path: path.to_owned(), found: format.to_string(), expected: FORMAT_VERSION })
        }
    }
}

/// `None` unless the bytes begin with the intact edit that leads to `version`.
fn edit_payload(bytes: &[u8], version: u64) -> Option<&[u8]> {
    checked(bytes, &version.to_le_bytes())
}

/// The payload after a checksum and a length, if the checksum holds. It also covers `context`.
fn checked<'a>(bytes: &'a [u8], context: &[u8]) -> Option<&'a [u8]> {
    let (crc, rest) = bytes.split_first_chunk::<4>()?;
    let (length, rest) = rest.split_first_chunk::<8>()?;
    let payload = rest.get(..usize::try_from(u64::from_le_bytes(*length)).ok()?)?;
    (u32::from_le_bytes(*crc) == checksum([context, length, payload])).then_some(payload)
}

fn checksum(parts: [&[u8]; 3]) -> u32 {
    parts.into_iter().fold(0, crc32c_append)
}
