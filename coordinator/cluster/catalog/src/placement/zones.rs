//! Zones are groups of servers that may fail together. Replicas, hints and votes go where [`crowding`] is least.
//!
//! A zone is only a preference: a second copy in the same zone is better than none. A server without a zone shares none with any
//! other. So it is chosen as if there were no zones, and the first server that names its zone does not attract a copy of everything.

use super::replicas::Placement;
use crate::Servers;
use proto::NodeName;
use proto::failpoint::Bug;

/// How many of the places that are `used` already would fail together with one in this zone.
pub fn crowding<'a>(zone: Option<&str>, used: impl IntoIterator<Item = Option<&'a str>>) -> usize {
    if zone.is_none() || Bug::ZonesIgnored.is_on() {
        return 0;
    }
    used.into_iter().filter(|other| *other == zone).count()
}

impl Servers {
    pub fn zone_of(&self, node: &NodeName) -> Option<&str> {
        self.of_node(node)?.zone.as_deref()
    }

    /// How many of the `used` nodes are in this node's zone.
    pub fn crowding<'a>(&self, node: &NodeName, used: impl IntoIterator<Item = &'a NodeName>) -> usize {
        crowding(self.zone_of(node), used.into_iter().map(|other| self.zone_of(other)))
    }
}

/// Where in the ring of nodes the replicas of a chunk begin.
#[derive(Debug, Clone, Copy)]
pub struct RingPlace {
    /// That of the first replica.
    pub position: i64,
    /// The number of the chunk's time interval.
    pub interval: i64,
}

/// For each so many nodes, further replicas have one more place. A lost node is then repaired from more sources, but two losses
/// at once more often hit the same chunk.
const NODES_PER_PLACE: usize = 8;

impl Placement {
    /// Up to `count` nodes for replicas beside those on the `used` nodes. Each is the next from this place among the least crowded.
    /// In a wide cluster, the replicas after the first begin a few nodes further on, by turns from one interval to the next.
    pub fn pick(
        &self,
        servers: &Servers,
        RingPlace { position, interval }: RingPlace,
        count: usize,
        used: &[&NodeName],
        is_fit: impl Fn(&NodeName) -> bool,
    ) -> Vec<NodeName> {
        // The zones take turns in the ring. Otherwise the first node of a zone would follow all nodes of the zone before it.
        let zones = self.nodes.iter().map(|node| servers.zone_of(node)).collect::<Vec<_>>();
        let mut ring = (0..zones.len()).collect::<Vec<_>>();
        ring.sort_by_cached_key(|at| (crowding(zones[*at], zones[..*at].iter().copied()), zones[*at]));
        let first = position.checked_rem_euclid(ring.len() as i64).unwrap_or(0) as usize;
        let start = ring.iter().position(|at| *at == first).unwrap_or(0);
        ring.rotate_left(start);
        ring.retain(|at| !used.contains(&&self.nodes[*at]) && is_fit(&self.nodes[*at]));

        let mut taken = used.iter().map(|node| servers.zone_of(node)).collect::<Vec<_>>();
        let mut skipped = interval.rem_euclid(self.nodes.len().div_ceil(NODES_PER_PLACE).max(1) as i64) as usize;
        let picked = std::iter::from_fn(|| {
            if !taken.is_empty() && !ring.is_empty() {
                let turn = std::mem::take(&mut skipped) % ring.len();
                ring.rotate_left(turn);
            }
            let best = ring.iter().copied().min_by_key(|at| crowding(zones[*at], taken.iter().copied()))?;
            ring.retain(|at| *at != best);
            taken.push(zones[best]);
            Some(self.nodes[best].clone())
        });
        picked.take(count).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ServerDef, node_of_member};

    /// The servers of a new chunk at each position. `zones` has a letter or `-` for each server from 1.
    fn picks(zones: &str, factor: usize, down: &[u64]) -> String {
        picks_in(0, zones, factor, down)
    }

    fn picks_in(interval: i64, zones: &str, factor: usize, down: &[u64]) -> String {
        let (mut servers, mut placement) = (Servers::default(), Placement { nodes: Vec::new(), factor });
        for (number, letter) in (1..).zip(zones.chars()) {
            let (nodes, zone) = (vec![node_of_member(number)], (letter != '-').then(|| letter.to_string()));
            servers.listed.insert(number, ServerDef { number, nodes, zone, ..ServerDef::default() });
            placement.nodes.push(node_of_member(number));
        }
        let is_up = |node: &NodeName| down.iter().all(|number| node_of_member(*number) != *node);
        let chunks = (0..zones.len() as i64).map(|position| {
            let nodes = placement.pick(&servers, RingPlace { position, interval }, factor, &[], is_up);
            nodes.iter().map(|node| &node.as_str()[2..]).collect::<String>()
        });
        chunks.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn without_different_zones_replicas_go_round_the_nodes() {
        for zones in ["----", "aaaa"] {
            assert_eq!(picks(zones, 3, &[]), "123 234 341 412");
            assert_eq!(picks(zones, 2, &[2]), "13 34 34 41");
        }
    }

    #[test]
    fn replicas_go_to_different_zones_and_all_nodes_get_as_many() {
        assert_eq!(picks("aabbcc", 2, &[]), "13 24 35 46 52 61");
        assert_eq!(picks("abccba", 2, &[]), "12 23 36 41 54 65");
    }

    #[test]
    fn only_in_a_wide_cluster_the_second_replica_changes_with_the_interval() {
        assert_eq!(picks_in(1, "--------", 2, &[]), "12 23 34 45 56 67 78 81");
        assert_eq!(picks_in(1, "---------", 2, &[]), "13 24 35 46 57 68 79 81 92");
        assert_eq!(picks_in(2, "---------", 2, &[]), "12 23 34 45 56 67 78 89 91");
    }

    #[test]
    fn too_few_zones_cost_no_replica() {
        assert_eq!(picks("aaab", 3, &[]), "142 243 341 423");
        assert_eq!(picks("aabb", 2, &[3, 4]), "12 21 21 12");
    }
}
