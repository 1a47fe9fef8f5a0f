//! One entry for all proposals of a round. The algorithm copies, sends, counts and stores each entry by itself, which costs far
//! more than the bytes of a small one.

use crate::step::Proposal;

/// A longer proposal is an entry of its own.
const ENTRY_BYTES_MAX: usize = 256 << 10;

/// Concatenates neighbours. Each result has the id of its last part, because proposals are committed in order.
pub(super) fn joined(proposals: Vec<Proposal>) -> Vec<Proposal> {
    let (mut entries, mut rest) = (Vec::new(), &proposals[..]);
    while !rest.is_empty() {
        let mut bytes = 0;
        let fits = |proposal: &&Proposal| {
            bytes += proposal.data.len();
            bytes <= ENTRY_BYTES_MAX
        };
        let (parts, later) = rest.split_at(rest.iter().take_while(fits).count().max(1));
        let mut entry = parts[parts.len() - 1].clone();
        if parts.len() > 1 {
            entry.data = parts.iter().map(|part| &part.data[..]).collect::<Vec<_>>().concat().into();
        }
        entries.push(entry);
        rest = later;
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_proposals_share_an_entry_and_keep_their_order() {
        let lengths = [1, 2, ENTRY_BYTES_MAX + 1, 1, 1];
        let proposals = (1..).zip(lengths).map(|(id, length)| Proposal { id, data: vec![id as u8; length].into() });
        let entries = joined(proposals.collect());
        assert_eq!(entries.iter().map(|entry| entry.id).collect::<Vec<_>>(), [2, 3, 5]);
        assert_eq!((&entries[0].data[..], &entries[2].data[..]), (&[1, 2, 2][..], &[4, 5][..]));
    }
}
