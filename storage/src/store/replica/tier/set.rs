//! The objects of one chunk, which are written once.
//!
//! ```text
//! <set>/0.parquet, 1.parquet, …   its segments
//! <set>/frames                    an export of references to them; each frame follows its length, a little-endian u32
//! ```
//! `frames` comes last, so a set that has it is complete.

use super::{Pace, unusable};
use crate::error::{Result, StorageError};
use crate::store::Core;
use crate::store::replica::export::{PIECE_BYTES, reference};
use crate::store::replica::{Head, Import};
use bytes::{Buf, BufMut, Bytes};
use proto::bucket::{missing, wrong_size};
use proto::{CommitSeq, ReplicaId, SqlState};
use segment::address::Part;
use segment::{OpenSegment, Place, SegmentRecord};
use std::sync::Arc;
use wal::replication::frame::{self, ExportHead};

impl Core {
    pub(super) fn write_set(self: &Arc<Self>, id: ReplicaId, set: &str, version: CommitSeq, pace: Pace) -> Result<()> {
        let (bucket, dir, mut count) = (self.bucket()?, self.segments_dir(), 0);
        // A call that comes twice must not overwrite what others have adopted.
        if bucket.size(&frames_key(set)).map_err(StorageError::Bucket)?.is_some() {
            return Ok(());
        }
        let rewritten = self.rewrite(id, version, version, &dir, &mut |record| {
            let (path, key) = (dir.join(record.file_name(id)), format!("{set}/{count}.parquet"));
            let mut bytes = Vec::with_capacity(record.bytes as usize);
            for piece in Arc::new(OpenSegment::open(self.vfs.as_ref(), &path, record)?).file_bytes(PIECE_BYTES as u64) {
                bytes.extend_from_slice(&piece?);
            }
            self.remove_later(&path);
            pace(record.bytes)?;
            bucket.upload(&key, bytes.into()).map_err(StorageError::Bucket)?;
            count += 1;
            Ok(Place::Object(key))
        })?;
        bucket.upload(&frames_key(set), encode(&rewritten)).map_err(StorageError::Bucket)
    }

    /// The replica is about to give up its own rows, so this also checks that the objects are there.
    pub(super) fn read_set(self: &Arc<Self>, id: ReplicaId, set: &str, version: CommitSeq) -> Result<Import> {
        let bytes = self.bucket()?.download(&frames_key(set)).map_err(StorageError::Bucket)?;
        let import = bytes.and_then(|bytes| decode(self, id, bytes)).filter(|it| it.head.tier_version == Some(version));
        let import =
            import.ok_or_else(|| unusable(&format!("the object \"{}\" is missing or damaged", frames_key(set))))?;
        match import.segments.iter().try_for_each(|record| self.check_object(record)) {
            Err(StorageError::Bucket(error)) if error.code == SqlState::DATA_CORRUPTED => Err(unusable(&error.message)),
            checked => checked.map(|()| import),
        }
    }

    /// Checks the size of the segment's object, if it has one.
    pub(in crate::store::replica) fn check_object(&self, record: &SegmentRecord) -> Result<()> {
        let Some(key) = record.place.key() else { return Ok(()) };
        match self.bucket()?.size(key).map_err(StorageError::Bucket)? {
            Some(bytes) if bytes == record.bytes => Ok(()),
            Some(_) => Err(StorageError::Bucket(wrong_size(key, record.bytes))),
            None => Err(StorageError::Bucket(missing(key))),
        }
    }
}

fn frames_key(set: &str) -> String {
    format!("{set}/frames")
}

fn encode(rewritten: &Import) -> Bytes {
    let mut frames = vec![frame::encode(&Head::Begin(rewritten.head.clone()), &[])];
    for record in &rewritten.segments {
        let deletes = rewritten.deletes.get(&Part::segment(record.number)).cloned().unwrap_or_default();
        frames.extend(reference(record.clone(), &deletes, rewritten.head.until));
    }
    frames.push(frame::encode(&Head::End, &[]));
    let mut bytes = Vec::<u8>::new();
    for frame in frames {
        bytes.put_u32_le(frame.len() as u32);
        bytes.put(frame);
    }
    bytes.into()
}

fn decode(core: &Arc<Core>, id: ReplicaId, mut bytes: Bytes) -> Option<Import> {
    let mut next = || {
        let length = bytes.try_get_u32_le().ok()? as usize;
        (length <= bytes.len()).then(|| bytes.split_to(length))
    };
    let mut import = Import::new(core, id, ExportHead::of(&next()?).ok()?);
    while !import.is_complete {
        import.push(&next()?).ok()?;
    }
    Some(import)
}
