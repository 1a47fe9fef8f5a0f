//! The manifest's file under crashes and damage, and what an edit costs.

use super::*;
use proto::TableId;
use std::collections::BTreeSet;
use std::sync::Arc;
use vfs::{Fault, SimVfs};

const DIR: &str = "/n";

fn made(seed: u64) -> (SimVfs, ManifestFile) {
    let vfs = SimVfs::new(seed);
    vfs.create_dir(Path::new(DIR)).unwrap();
    Manifest::new(seed).save(&vfs, Path::new(DIR)).unwrap();
    let file = open(&vfs).unwrap();
    (vfs, file)
}

fn open(vfs: &SimVfs) -> Result<ManifestFile> {
    let stored = Stored::read(vfs, Path::new(DIR))?.unwrap();
    ManifestFile::open(Arc::new(vfs.clone()), Path::new(DIR), stored, 3 << 10)
}

fn new_chunk(id: u32) -> Edit {
    let layout = ChunkLayout { table: TableId(1), sort: vec![], time: None, keys: vec![] };
    Edit { chunks: vec![ChunkEdit::new(ReplicaId(id), layout)], ..Edit::default() }
}

#[test]
fn a_chunk_set_is_a_set() {
    let (mut set, mut naive) = (ChunkSet::default(), BTreeSet::new());
    for step in 0..300u32 {
        let chunk = step * 7919 % 64;
        set.insert(ReplicaId(chunk));
        naive.insert(chunk);
        assert!((0..70).all(|c| set.contains(ReplicaId(c)) == naive.contains(&c)));
        assert!(set.0.len() <= naive.len());
    }
    assert_eq!(set.0.len(), 1);
}

#[test]
fn a_crash_or_a_full_disk_loses_no_acknowledged_edit() {
    for seed in 0..180 {
        for (fault, unknown) in [(Fault::Crash(seed % 60), 1), (Fault::FullOnce(seed % 15), 0)] {
            let (vfs, mut file) = made(seed);
            vfs.set_fault(fault);
            let acknowledged = (0..12).take_while(|id| file.append(new_chunk(*id)).is_ok()).count();
            vfs.restart();
            let mut file = open(&vfs).unwrap();
            assert!((acknowledged..=acknowledged + unknown).contains(&file.chunks.len()), "seed {seed}");
            file.append(new_chunk(99)).unwrap();
            vfs.restart();
            assert_eq!(*open(&vfs).unwrap(), *file, "seed {seed}");
        }
    }
}

#[test]
fn no_edit_follows_one_whose_sync_has_failed() {
    for seed in 0..60 {
        for fault in [Fault::SyncFails(seed % 20), Fault::DirSyncFails(seed % 20)] {
            let (vfs, mut file) = made(seed);
            vfs.set_fault(fault);
            let before = (0..24).take_while(|id| file.append(new_chunk(*id)).is_ok()).count();
            let acknowledged = before + usize::from(file.append(new_chunk(99)).is_ok());
            vfs.restart();
            assert!((acknowledged..=acknowledged + 1).contains(&open(&vfs).unwrap().chunks.len()), "seed {seed}");
        }
    }
}

#[test]
fn damage_to_the_last_edit_is_not_taken_for_a_torn_tail() {
    let ((vfs, mut file), path) = (made(1), Path::new(DIR).join(FILE));
    (0..2).for_each(|id| file.append(new_chunk(id)).unwrap());
    let whole = vfs.contents(&path).unwrap();
    for at in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[at] ^= 1;
        for damaged in [&flipped[..], &whole[..at]] {
            vfs.set_contents(&path, damaged);
            assert!(matches!(open(&vfs), Err(StorageError::Damaged { .. })), "byte {at}");
        }
    }
    vfs.set_contents(&path, &[&whole[..], &b"the beginning of an edit"[..]].concat());
    assert_eq!(open(&vfs).unwrap().chunks.len(), 2);
}

#[test]
fn the_bytes_written_for_an_edit_do_not_grow_with_the_chunks() {
    let ((vfs, mut file), path) = (made(1), Path::new(DIR).join(FILE));
    let (mut written, mut before) = (0, Vec::new());
    for id in 0..500 {
        file.append(new_chunk(id)).unwrap();
        let now = vfs.contents(&path).unwrap();
        written += now.strip_prefix(&before[..]).map_or(now.len(), <[u8]>::len);
        before = now;
    }
    assert!(written < 500 * 1024, "{written} bytes");
    assert!(before.len() < 3 * serde_json::to_vec(&*file).unwrap().len(), "checkpoints replace the edits");
}
