//! Buffers that scans have finished with. Safe code can read only into initialized memory, so a new buffer has to be cleared first.
//! A used one does not.

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::ops::Range;

/// Sizes are multiples of this, so that there are few of them.
const STEP_BYTES: usize = 64 << 10;
/// For the whole process.
const BYTES_MAX: usize = 4 << 20;

/// The most recently used one comes last.
static BUFFERS: Mutex<VecDeque<BytesMut>> = Mutex::new(VecDeque::new());

/// At least so many bytes, of any content.
pub(super) fn take(length: usize) -> BytesMut {
    let length = length.max(1).next_multiple_of(STEP_BYTES);
    let mut buffers = BUFFERS.lock();
    let found = buffers.iter().rposition(|buffer| buffer.len() == length).and_then(|at| buffers.remove(at));
    drop(buffers);
    found.unwrap_or_else(|| BytesMut::zeroed(length))
}

/// As `take`, but it begins with the `kept` bytes of `old`.
pub(super) fn reuse(old: Bytes, kept: Range<usize>, length: usize) -> BytesMut {
    if old.is_unique() && old.len() >= length {
        let mut buffer = BytesMut::from(old);
        buffer.copy_within(kept, 0);
        return buffer;
    }
    let mut buffer = take(length);
    buffer[..kept.len()].copy_from_slice(&old[kept]);
    put(old);
    buffer
}

/// Keeps the buffer, unless somebody still holds a part of it.
pub(super) fn put(bytes: Bytes) {
    let Ok(buffer) = bytes.try_into_mut() else { return };
    if buffer.len() > BYTES_MAX / 4 {
        return;
    }
    let mut buffers = BUFFERS.lock();
    buffers.push_back(buffer);
    while buffers.iter().map(BytesMut::len).sum::<usize>() > BYTES_MAX {
        buffers.pop_front();
    }
}
