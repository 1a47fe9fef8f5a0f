//! Writes sorted keys as leaves, and then the levels above them. Memory holds only the last key of each leaf.

use super::frames::{Frames, Place};
use super::node::NodeBuilder;
use crate::error::Result;
use std::ops::Range;

/// Leaves are compressed if an entry takes more on average. Those of numbers would gain little for the time.
const PLAIN_ENTRY_BYTES_MAX: usize = 20;

/// A node that has been written.
pub(super) struct Written {
    last_key: Box<[u8]>,
    pub place: Place,
    ordinals_count: u64,
}

pub(super) struct LeafWriter<'a> {
    frames: &'a mut Frames,
    node: NodeBuilder,
    leaves: Vec<Written>,
    key: Vec<u8>,
    /// The key's last run, which may still grow.
    rows: Range<u32>,
    /// The node has an entry for the key.
    has_entry: bool,
}

impl<'a> LeafWriter<'a> {
    pub(super) fn new(frames: &'a mut Frames) -> LeafWriter<'a> {
        LeafWriter {
            frames,
            node: NodeBuilder::new(),
            leaves: Vec::new(),
            key: Vec::new(),
            rows: 0..0,
            has_entry: false,
        }
    }

    /// The keys ascend, and so do the starts of a key's rows. These may overlap.
    pub(super) fn push(&mut self, key: &[u8], rows: Range<u32>) -> Result<()> {
        let is_same = self.key == key;
        if is_same && !self.rows.is_empty() && rows.start <= self.rows.end {
            self.rows.end = self.rows.end.max(rows.end);
            return Ok(());
        }
        self.end_run()?;
        if !is_same {
            self.key.clear();
            self.key.extend_from_slice(key);
            self.has_entry = false;
        }
        self.rows = rows;
        Ok(())
    }

    fn end_run(&mut self) -> Result<()> {
        if self.rows.is_empty() {
            return Ok(());
        }
        if self.node.is_full() {
            self.leaves.push(write(&mut self.node, self.frames, true)?);
            self.has_entry = false;
        }
        if !std::mem::replace(&mut self.has_entry, true) {
            self.node.begin_entry(&self.key);
        }
        self.node.add_run(&self.rows);
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<Vec<Written>> {
        self.end_run()?;
        if self.node.entries_count() > 0 {
            self.leaves.push(write(&mut self.node, self.frames, true)?);
        }
        Ok(self.leaves)
    }
}

fn write(node: &mut NodeBuilder, frames: &mut Frames, is_leaf: bool) -> Result<Written> {
    let (last_key, ordinals_count) = (Box::<[u8]>::from(node.last_key()), node.ordinals_count);
    let plain_bytes_max = node.entries_count() * PLAIN_ENTRY_BYTES_MAX;
    let bytes = node.take();
    let place = frames.push(&bytes, is_leaf && bytes.len() > plain_bytes_max)?;
    Ok(Written { last_key, place, ordinals_count })
}

/// Returns the root, the number of levels above the leaves, and that of the ordinals. Without leaves there is no root.
pub(super) fn write_tree(leaves: Vec<Written>, frames: &mut Frames) -> Result<(Option<Place>, usize, u64)> {
    let (mut level, mut height, mut node) = (leaves, 0, NodeBuilder::new());
    while level.len() > 1 {
        let mut above = Vec::new();
        for (at, child) in level.iter().enumerate() {
            node.begin_entry(&child.last_key);
            node.add_child(child.place, child.ordinals_count);
            if (node.is_full() && node.entries_count() > 1) || at + 1 == level.len() {
                above.push(write(&mut node, frames, false)?);
            }
        }
        (level, height) = (above, height + 1);
    }
    Ok((level.first().map(|root| root.place), height, level.first().map_or(0, |root| root.ordinals_count)))
}
