//! How far a stream has come, and how far its slot may follow. There is no I/O here.
//!
//! Invariants
//! - The hold passes no commit that was sent until the client has confirmed its end.
//! - The hold never passes the sender.

use cluster::slots::SlotProgress;
use proto::failpoint::Bug;
use proto::{CommitSeq, Lsn, Positions};

pub(super) struct Cursor {
    /// Everything up to here was sent, or need not be.
    pub(super) sent: CommitSeq,
    /// The last commit that the client has to confirm.
    awaited: CommitSeq,
    /// The last commit whose end it has confirmed.
    confirmed: CommitSeq,
    pub(super) progress: SlotProgress,
}

impl Cursor {
    pub(super) fn new(progress: SlotProgress, positions: &Positions) -> Cursor {
        let confirmed = positions.snapshot_at(progress.confirmed);
        Cursor { sent: progress.held.max(confirmed), awaited: CommitSeq::ZERO, confirmed, progress }
    }

    /// The client has this commit and all before it, but may still lose them.
    pub(super) fn note_delivered(&mut self, seq: CommitSeq) {
        if seq > self.sent {
            (self.sent, self.awaited) = (seq, seq);
        }
    }

    /// There is nothing more to send up to this commit.
    pub(super) fn pass(&mut self, seq: CommitSeq) {
        self.sent = self.sent.max(seq);
        self.move_hold();
    }

    pub(super) fn confirm(&mut self, position: Lsn, positions: &Positions) {
        self.progress.confirmed = self.progress.confirmed.max(position);
        self.confirmed = positions.snapshot_at(self.progress.confirmed);
        self.move_hold();
    }

    /// For the time between windows. A slot goes back a little in a failover, so its client may be ahead of the sender.
    pub(super) fn skip_confirmed(&mut self) {
        if Bug::SenderBehindConfirmation.is_on() {
            self.progress.held = self.progress.held.max(self.confirmed);
        } else {
            self.pass(self.confirmed);
        }
    }

    fn move_hold(&mut self) {
        let has_all = self.confirmed >= self.awaited || Bug::IdleHoldPassesUnconfirmed.is_on();
        self.progress.held = self.progress.held.max(if has_all { self.sent } else { self.confirmed });
    }
}
