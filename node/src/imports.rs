//! Group commit for imports: those that end while the store is listing others are listed together.

use parking_lot::Mutex;
use std::sync::mpsc::{SyncSender, sync_channel};
use storage::{Import, StorageError, Store};

type Outcome = Result<(), StorageError>;

#[derive(Default)]
pub(crate) struct Imports {
    /// Each has a thread that waits for it.
    waiting: Mutex<Vec<(Import, SyncSender<Outcome>)>>,
    listing: Mutex<()>,
}

impl Imports {
    /// As `Import::finish`.
    pub(crate) fn finish(&self, store: &Store, import: Import) -> Outcome {
        let (sender, outcome) = sync_channel(1);
        self.waiting.lock().push((import, sender));
        let _listing = self.listing.lock();
        outcome.try_recv().unwrap_or_else(|_| {
            let (imports, senders): (Vec<_>, Vec<_>) = std::mem::take(&mut *self.waiting.lock()).into_iter().unzip();
            senders.iter().zip(store.finish_imports(imports)).for_each(|(sender, outcome)| drop(sender.send(outcome)));
            outcome.try_recv().expect("whoever takes an import answers it")
        })
    }
}
