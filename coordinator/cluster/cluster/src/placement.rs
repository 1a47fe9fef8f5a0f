//! The time range, the slots and the nodes of a new chunk.
//!
//! Hash slice i of a time slice goes to data node i modulo their number; without a space dimension, slices
//! go round the nodes; a plain table's only chunk goes where its oid falls. Further replicas go to the nodes that
//! follow (`Placement::pick`), in other zones if possible, and nodes that are down are passed over. A slice that exists keeps its time range
//! and the slots its chunks took, whatever the table's settings became since.

use catalog::{ChunkIndex, Placement, RingPlace, Servers};
use definitions::{ChunkDef, Replica, TableDef};
use proto::{ChunkId, Error, NodeName, ReplicaId, Result, SLOTS_COUNT, Slot, SlotSet, SqlState, TimeRange};

/// Where a chunk is missing, as one transaction sees it.
pub struct Site<'a> {
    pub table: &'a TableDef,
    pub placement: &'a Placement,
    pub servers: &'a Servers,
    pub time: i64,
    pub slot: Slot,
    pub now_us: i64,
    pub is_up: &'a dyn Fn(&NodeName) -> bool,
}

/// The chunk to make for a site that none of `existing` covers.
pub fn plan_chunk(
    site: &Site<'_>,
    id: ChunkId,
    existing: &[&ChunkIndex],
    replica_id: impl Fn() -> ReplicaId,
) -> Result<ChunkDef> {
    let (table, time) = (site.table, site.time);
    let (wanted, hash_slices) = match &table.hypertable {
        None => (TimeRange::ALL, 1),
        Some(hypertable) => {
            let hash_slices = hypertable.space.as_ref().map_or(1, |space| usize::from(space.hash_slices));
            (hypertable.slicing.slice(time), hash_slices.clamp(1, SLOTS_COUNT))
        }
    };
    let slices = existing.iter().filter_map(|index| index.slice_at(time)).collect::<Vec<_>>();
    let range = match slices.first() {
        Some(slice) => slice.time,
        None => existing.iter().fold(wanted, |range, index| index.free_around(time, range)),
    };
    let group = (0..hash_slices).find(|index| SlotSet::hash_slice(*index, hash_slices).contains(site.slot));
    let group = group.expect("the hash slices cover all slots");
    let taken = |slot: &Slot| slices.iter().any(|slice| slice.find(*slot).is_some());
    let slots = SlotSet::hash_slice(group, hash_slices).iter().filter(|slot| !taken(slot)).collect();
    let interval = table.interval_at(range.start());
    let position = match &table.hypertable {
        None => table.id.0.into(),
        Some(hypertable) if hypertable.space.is_some() => group as i64,
        Some(_) => interval,
    };
    let place = RingPlace { position, interval };
    let ids = std::iter::once(ReplicaId::first_of(id)).chain(std::iter::repeat_with(replica_id));
    let replicas = data_nodes(site, place)?.into_iter().zip(ids).map(|(node, id)| Replica::new(node, id)).collect();
    Ok(ChunkDef {
        id,
        table: table.id,
        time: range,
        slots,
        replicas,
        created_us: site.now_us,
        compressed: false,
        tier: None,
    })
}

/// As many as the factor says, of those that are up. When none is, one that is down: the write then says why. A replicated chunk
/// with only one gets a second that is down: that replica falls behind with the first commit, which therefore gets hints.
fn data_nodes(site: &Site<'_>, place: RingPlace) -> Result<Vec<NodeName>> {
    let (placement, servers) = (site.placement, site.servers);
    let mut nodes = placement.pick(servers, place, placement.factor, &[], site.is_up);
    if nodes.is_empty() {
        nodes = placement.pick(servers, place, 1, &[], |_| true);
    }
    if nodes.len() == 1 && placement.factor > 1 {
        let absent = placement.pick(servers, place, 1, &[&nodes[0]], |_| true);
        nodes.extend(absent);
    }
    match nodes.is_empty() {
        false => Ok(nodes),
        true => Err(Error::new(SqlState::INSUFFICIENT_DATA_NODES, "insufficient number of data nodes")
            .detail(format!("No data node can take rows of \"{}\".", site.table.name))
            .hint("Add data nodes to the database.")),
    }
}
