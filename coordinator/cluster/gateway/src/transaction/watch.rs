//! Tells an open cursor which of the rows and tables that it depends on its own transaction has changed since.
//!
//! Rows are watched by address. But a row may have moved into a new segment, or be read from another replica, before it is removed.
//! So a removal from a part that the cursor has not seen is noted by its replica identity, which the cursor's rows are compared with.
//!
//! A cursor that may run its query again watches its tables too. It may meet any other row of those later, and by then that
//! row may have moved. So its removal is noted in the same way.

use super::state::Transaction;
use crate::Cluster;
use crate::ingest::Addresses;
use arrow::array::UInt32Array;
use catalog::CatalogState;
use definitions::TableDef;
use parking_lot::Mutex;
use proto::purge::Columns;
use proto::{
    ChunkLayout, ChunkWrite, Error, NodeName, NodeTransactions, Result, SubTxn, TableId, TxnId, WriteKind, boxed,
};
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};

/// The identities that a watch keeps beyond one for each of its rows.
const SPARE_IDENTITIES_MAX: usize = 100_000;
/// The removed rows that a watch keeps apart from its own.
const OTHER_ROWS_MAX: usize = 100_000;

/// The replica, the part and the number of a row.
type Address = (i64, i64, i64);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Watched {
    /// Any row that is written through this table.
    Table(TableId),
    /// The same, or through a partition below it.
    Tree(TableId),
    /// By its address.
    Row(Address),
}

impl Watched {
    /// What a reader of the table watches. A write changes one of these exactly if the two tables share rows.
    pub fn of_read(catalog: &CatalogState, table: TableId) -> impl Iterator<Item = Watched> {
        catalog.ancestors(table).map(|above| Watched::Table(above.id)).chain([Watched::Tree(table)])
    }
}

pub struct Watch {
    cluster: Arc<Cluster>,
    txn: TxnId,
    /// Those of the watched rows, by replica.
    parts: HashMap<i64, HashSet<i64>>,
    state: Mutex<State>,
}

/// The rows that were removed from a watched replica's chunk under addresses that the watch does not know.
struct Moved {
    node: NodeName,
    layout: ChunkLayout,
    has_key: bool,
    identities: HashMap<u128, SubTxn>,
    /// The dropped columns that they leave out. Identities from after the start of a purge cannot be compared with earlier ones.
    ignored: Columns,
    /// Otherwise all were in memory and not watched, so only a later run can meet them, and only in a segment.
    may_be_watched: bool,
    /// There were too many to keep.
    is_incomplete: bool,
}

#[derive(Default)]
struct State {
    changed_in: HashMap<Watched, Option<SubTxn>>,
    moved: HashMap<i64, Moved>,
    /// Removed rows that are not watched. A cursor may meet them when it runs its query again.
    other_rows: HashMap<Watched, SubTxn>,
    /// The first change of each, in their order.
    changes: Vec<(SubTxn, Watched)>,
}

/// Those of one transaction. A watch ends when its cursor drops it.
#[derive(Default)]
pub(crate) struct Watches(Vec<Weak<Watch>>);

impl Watch {
    /// The subtransaction that has updated or deleted the row that had this address.
    ///
    /// # Errors
    /// `0A000` or `40001` if the row may have moved and cannot be recognized.
    #[boxed]
    pub async fn removed_in(&self, address: Address) -> Result<Option<SubTxn>> {
        let (node, writes) = {
            let (state, row) = (self.state.lock(), Watched::Row(address));
            match (state.changed_in.get(&row).copied(), state.other_rows.get(&row).copied()) {
                (Some(Some(sub)), _) | (None, Some(sub)) => return Ok(Some(sub)),
                (None, None) if state.other_rows.len() >= OTHER_ROWS_MAX => return Err(unrecognized()),
                _ => {}
            }
            let is_new_in_segment = address.1 > 0 && !state.changed_in.contains_key(&row);
            let moved = state.moved.get(&address.0).filter(|moved| moved.may_be_watched || is_new_in_segment);
            let Some(moved) = moved else { return Ok(None) };
            (moved.node.clone(), Addresses::one(address).writes(&moved.layout, WriteKind::Lock)?)
        };
        let (own, ignored) = self.identities(&node, writes).await?;
        let state = self.state.lock();
        let moved = &state.moved[&address.0];
        match own.iter().find_map(|identity| moved.identities.get(identity).copied()) {
            // Without a key, the row that was removed may be a duplicate of this one.
            Some(sub) if moved.has_key => Ok(Some(sub)),
            None if !moved.is_incomplete && moved.ignored == ignored => Ok(None),
            _ => Err(unrecognized()),
        }
    }

    /// The same for a watched row, if it still had this address then.
    pub fn removed_in_place(&self, address: Address) -> Option<SubTxn> {
        self.state.lock().changed_in.get(&Watched::Row(address)).copied().flatten()
    }

    /// A new watch takes over the removals of its rows from an `earlier` one, so that a rollback can still undo them. `formerly`
    /// has the earlier addresses of rows that have moved since their removal. The new watch `is_partial` if a limit may have
    /// left rows out. The earlier watch is empty afterwards.
    ///
    /// # Errors
    /// As [`Watch::removed_in`].
    #[boxed]
    pub async fn inherit(&self, earlier: &Watch, formerly: &HashMap<Address, Address>, is_partial: bool) -> Result<()> {
        let all = self.state.lock().changed_in.keys().copied().collect::<Vec<_>>();
        let mut changes = Vec::new();
        for watched in all {
            let Watched::Row(address) = watched else { continue };
            let sub = match formerly.get(&address).and_then(|former| earlier.removed_in_place(*former)) {
                None => earlier.removed_in(address).await?,
                sub => sub,
            };
            changes.extend(sub.map(|sub| (sub, watched)));
        }
        changes.sort_unstable_by_key(|(sub, _)| *sub);
        let State { moved, other_rows, changes: earlier_changes, .. } = std::mem::take(&mut *earlier.state.lock());
        let mut state = self.state.lock();
        assert!(state.changes.is_empty(), "the watch is new");
        // A later run may meet removed rows that this one lacks.
        state.other_rows = other_rows;
        if is_partial {
            state.other_rows.extend(earlier_changes.into_iter().map(|(sub, watched)| (watched, sub)));
            state.moved = moved;
        }
        state.changed_in.extend(changes.iter().map(|(sub, watched)| (*watched, Some(*sub))));
        state.changes = changes;
        Ok(())
    }

    pub fn contains(&self, watched: Watched) -> bool {
        self.state.lock().changed_in.contains_key(&watched)
    }

    pub fn has_changes(&self) -> bool {
        let state = self.state.lock();
        !state.changes.is_empty() || !state.moved.is_empty()
    }

    /// Whether a watched row may have got this address. Within a replica, rows move only into segments, whose parts are positive.
    fn may_be_moved(&self, (replica, part, _): Address) -> bool {
        self.parts.get(&replica).map_or(!self.parts.is_empty(), |parts| part > 0 && !parts.contains(&part))
    }

    async fn identities(&self, node: &NodeName, writes: Vec<ChunkWrite>) -> Result<(Vec<u128>, Columns)> {
        let (mut all, mut ignored) = (Vec::new(), Columns::new());
        for body in self.cluster.nodes.link(node)?.identify(self.txn, writes).await? {
            for group in wal::replication::identity::decode(&body)? {
                all.extend(group.rows);
                ignored.extend(group.bounds.ignored);
            }
        }
        Ok((all, ignored))
    }
}

fn unrecognized() -> Error {
    Error::unsupported("fetching a locked row that its transaction may have changed after it moved")
        .hint("Fetch the rows before you change the table, or declare the cursor without FOR UPDATE.")
}

impl Watches {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().all(|watch| watch.strong_count() == 0)
    }

    pub(crate) fn note(&self, sub: SubTxn, changed: impl IntoIterator<Item = Watched> + Clone) {
        for watch in self.0.iter().filter_map(Weak::upgrade) {
            let mut state = watch.state.lock();
            for watched in changed.clone() {
                let has_room = !watch.parts.is_empty() && state.other_rows.len() < OTHER_ROWS_MAX;
                match (state.changed_in.get(&watched).copied(), watched) {
                    (Some(None), _) => {
                        state.changed_in.insert(watched, Some(sub));
                        state.changes.push((sub, watched));
                    }
                    (None, Watched::Row(_)) if has_room => {
                        state.other_rows.entry(watched).or_insert(sub);
                    }
                    _ => {}
                }
            }
        }
    }

    pub(crate) fn note_table(&self, sub: SubTxn, catalog: &CatalogState, table: TableId) {
        if !self.is_empty() {
            self.note(sub, [Watched::Table(table)]);
            catalog.ancestors(table).for_each(|above| self.note(sub, [Watched::Tree(above.id)]));
        }
    }

    pub(crate) fn rollback_to(&self, sub: SubTxn) {
        for watch in self.0.iter().filter_map(Weak::upgrade) {
            let mut state = watch.state.lock();
            state.moved.values_mut().for_each(|moved| moved.identities.retain(|_, own| *own < sub));
            state.other_rows.retain(|_, own| *own < sub);
            while let Some((_, watched)) = state.changes.pop_if(|(own, _)| *own >= sub) {
                state.changed_in.insert(watched, None);
            }
        }
    }
}

impl Transaction {
    /// Records which of these the transaction changes from now on.
    pub fn watch(&mut self, all: Vec<Watched>) -> Arc<Watch> {
        let mut parts = HashMap::<i64, HashSet<i64>>::new();
        for watched in &all {
            if let Watched::Row((replica, part, _)) = *watched {
                parts.entry(replica).or_default().insert(part);
            }
        }
        let changed_in = all.into_iter().map(|watched| (watched, None)).collect();
        let state = Mutex::new(State { changed_in, ..State::default() });
        let watch = Arc::new(Watch { cluster: Arc::clone(&self.cluster), txn: self.id, parts, state });
        self.watches.0.retain(|other| other.strong_count() > 0);
        self.watches.0.push(Arc::downgrade(&watch));
        watch
    }

    /// Notes the `removed` rows, and the identities of those that may be watched under another address.
    pub(crate) async fn tell_watches(&mut self, table: &TableDef, removed: &Addresses) -> Result<()> {
        self.watches.note(self.staging.sub(), (0..removed.len()).map(|row| Watched::Row(removed.get(row))));
        self.watches.note_table(self.staging.sub(), &self.view, table.id);
        let watches = self.watches.0.iter().filter_map(Weak::upgrade).collect::<Vec<_>>();
        for watch in watches {
            let watches_table = !watch.parts.is_empty()
                && (watch.contains(Watched::Table(table.id))
                    || self.view.ancestors(table.id).any(|above| watch.contains(Watched::Tree(above.id))));
            let unknown = (0..removed.len() as u32)
                .filter(|row| {
                    let address = removed.get(*row as usize);
                    watch.may_be_moved(address)
                        || (watches_table && address.1 <= 0 && !watch.contains(Watched::Row(address)))
                })
                .collect::<Vec<_>>();
            let may_be_watched = unknown.iter().any(|row| watch.may_be_moved(removed.get(*row as usize)));
            let writes = removed.chosen(&UInt32Array::from(unknown))?.writes(&table.layout(), WriteKind::Delete)?;
            let read = self.chunks_of(table, &writes);
            for write in writes {
                let Some((chunk, read_at)) = read.get(&write.chunk) else { continue };
                let watched = chunk.replicas.iter().find(|replica| watch.parts.contains_key(&i64::from(replica.id.0)));
                let Some(replica) = watched.or(chunk.replica(write.chunk).filter(|_| watches_table)) else { continue };
                let (identities, ignored) = watch.identities(read_at, vec![write]).await?;
                let mut state = watch.state.lock();
                let kept_count = state.moved.values().map(|moved| moved.identities.len()).sum::<usize>();
                let fits = kept_count + identities.len() <= state.changed_in.len() + SPARE_IDENTITIES_MAX;
                let moved = state.moved.entry(i64::from(replica.id.0)).or_insert_with(|| Moved {
                    node: replica.node.clone(),
                    layout: table.layout(),
                    has_key: table.primary_key().is_some(),
                    identities: HashMap::new(),
                    ignored: ignored.clone(),
                    may_be_watched: false,
                    is_incomplete: false,
                });
                moved.may_be_watched |= may_be_watched;
                moved.is_incomplete |= !fits || moved.ignored != ignored;
                for identity in identities.into_iter().filter(|_| fits) {
                    moved.identities.entry(identity).or_insert(self.staging.sub());
                }
            }
        }
        Ok(())
    }
}
