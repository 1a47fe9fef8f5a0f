//! What a transaction is to do when it commits, besides its rows and definitions. It is part of the transaction's `Block`, so it
//! ends with the transaction, however that ends. A savepoint, or a statement that runs again, goes back to a [`Mark`].

use proto::TableId;
use registry::{ChannelChanges, ChannelMark};
use syntax::ast::OnCommitAction;

#[derive(Default)]
pub struct Effects {
    /// The temporary tables that it has created with `ON COMMIT`.
    pub on_commit: Vec<(TableId, OnCommitAction)>,
    pub channels: ChannelChanges,
    /// The commit does nothing with these, but they are rolled back in the same way.
    pub nested_removals: write::NestedRemovals,
}

#[derive(Debug, Clone, Copy)]
pub struct Mark {
    on_commit_count: usize,
    channels: ChannelMark,
    nested_removals: usize,
}

impl Effects {
    pub fn mark(&self) -> Mark {
        let Effects { on_commit, channels, nested_removals } = self;
        Mark { on_commit_count: on_commit.len(), channels: channels.mark(), nested_removals: nested_removals.mark() }
    }

    pub fn roll_back_to(&mut self, mark: Mark) {
        let Effects { on_commit, channels, nested_removals } = self;
        on_commit.truncate(mark.on_commit_count);
        channels.roll_back_to(mark.channels);
        nested_removals.roll_back_to(mark.nested_removals);
    }
}
