//! The bytes of an entry of the two-phase log: any number of records, one after the other. Integers are little-endian.
//!
//! ```text
//! 1  txn  seq u64  count u32  text*  has key u8  [text]     a commit without catalog changes; its participants and its key
//! 2  count u32  txn*                                        `Finished`
//! 3  text                                                   any record, as JSON
//! 4  members u32  txn  seq u64 …                            the commit of a group, which goes on as 1
//!
//! txn   cluster 16 bytes  epoch u64  number u64
//! text  length u32  UTF-8
//! ```
//! Before format 20, an entry was a single record as JSON. It begins with `{`.

use super::Record;
use bytes::{Buf, BufMut};
use proto::{ClusterId, CommitSeq, Error, NodeName, Result, TxnId};

const COMMIT: u8 = 1;
const FINISHED: u8 = 2;
const JSON: u8 = 3;
const GROUP: u8 = 4;

type Decoded<T> = Result<T, Box<dyn std::error::Error>>;

impl Record {
    /// An entry of its own, or a part of one.
    pub fn encode(&self) -> Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(80);
        match self {
            Record::Commit { txn, seq, participants, changes, key, members_count } if changes.is_empty() => {
                if *members_count == 0 {
                    bytes.put_u8(COMMIT);
                } else {
                    bytes.put_u8(GROUP);
                    bytes.put_u32_le(*members_count);
                }
                put_txn(&mut bytes, txn);
                bytes.put_u64_le(seq.0);
                bytes.put_u32_le(participants.len() as u32);
                participants.iter().for_each(|node| put_text(&mut bytes, node.as_str()));
                bytes.put_u8(key.is_some().into());
                key.iter().for_each(|key| put_text(&mut bytes, key));
            }
            Record::Finished { txns } => {
                bytes.put_u8(FINISHED);
                bytes.put_u32_le(txns.len() as u32);
                txns.iter().for_each(|txn| put_txn(&mut bytes, txn));
            }
            _ => {
                let json = serde_json::to_string(self);
                bytes.put_u8(JSON);
                put_text(
                    &mut bytes,
                    &json.map_err(|e| Error::internal(format!("a log record cannot be written: {e}")))?,
                );
            }
        }
        Ok(bytes)
    }

    /// Takes the first record off an entry.
    pub fn decode(entry: &mut &[u8]) -> Result<Record, String> {
        take_record(entry).map_err(|e| format!("not a record of the two-phase log: {e}"))
    }
}

fn put_txn(bytes: &mut Vec<u8>, txn: &TxnId) {
    bytes.put_slice(&txn.cluster.0);
    bytes.put_u64_le(txn.epoch);
    bytes.put_u64_le(txn.number);
}

/// The log refuses a record long before its length would overflow.
fn put_text(bytes: &mut Vec<u8>, text: &str) {
    bytes.put_u32_le(text.len() as u32);
    bytes.put_slice(text.as_bytes());
}

fn take_record(entry: &mut &[u8]) -> Decoded<Record> {
    if entry.starts_with(b"{") {
        return Ok(serde_json::from_slice(std::mem::take(entry))?);
    }
    match entry.try_get_u8()? {
        kind @ (COMMIT | GROUP) => {
            let members_count = if kind == GROUP { entry.try_get_u32_le()? } else { 0 };
            let (txn, seq, count) = (take_txn(entry)?, CommitSeq(entry.try_get_u64_le()?), entry.try_get_u32_le()?);
            let participants = (0..count).map(|_| take_text(entry).map(NodeName::from)).collect::<Decoded<_>>()?;
            let key = if entry.try_get_u8()? == 0 { None } else { Some(take_text(entry)?.to_owned()) };
            Ok(Record::Commit { txn, seq, participants, changes: Vec::new(), key, members_count })
        }
        FINISHED => {
            let count = entry.try_get_u32_le()?;
            Ok(Record::Finished { txns: (0..count).map(|_| take_txn(entry)).collect::<Decoded<_>>()? })
        }
        JSON => Ok(serde_json::from_slice(take_text(entry)?.as_bytes())?),
        kind => Err(format!("unknown kind {kind}").into()),
    }
}

fn take_txn(entry: &mut &[u8]) -> Decoded<TxnId> {
    let cluster = ClusterId(entry.try_get_u128_le()?.to_le_bytes());
    Ok(TxnId { cluster, epoch: entry.try_get_u64_le()?, number: entry.try_get_u64_le()? })
}

fn take_text<'a>(entry: &mut &'a [u8]) -> Decoded<&'a str> {
    let length = entry.try_get_u32_le()? as usize;
    Ok(std::str::from_utf8(entry.split_off(..length).ok_or("it is cut off")?)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::CatalogChange;

    #[test]
    fn records_are_read_from_joined_entries_and_from_old_ones_but_not_from_a_part() {
        let txn = TxnId { cluster: ClusterId(*b"0123456789abcdef"), epoch: 3, number: 5 << 40 };
        let commit = |changes, key, members_count| Record::Commit {
            txn,
            seq: CommitSeq(9),
            participants: vec!["dn1".into(), "ü".into()],
            changes,
            key,
            members_count,
        };
        let records = [
            commit(Vec::new(), None, 0),
            commit(Vec::new(), None, 7),
            commit(vec![CatalogChange::DropNode("dn2".into())], None, 2),
            commit(Vec::new(), Some("{key".to_owned()), 0),
            Record::Finished { txns: vec![txn, TxnId { number: 1, ..txn }] },
            Record::Done { txn },
        ];
        let joined = records.iter().flat_map(|record| record.encode().unwrap()).collect::<Vec<_>>();
        let mut rest = &joined[..];
        for record in &records {
            assert_eq!(&Record::decode(&mut rest).unwrap(), record);
            assert_eq!(&Record::decode(&mut &serde_json::to_vec(record).unwrap()[..]).unwrap(), record);
            let bytes = record.encode().unwrap();
            assert!((0..bytes.len()).all(|length| Record::decode(&mut &bytes[..length]).is_err()));
        }
        assert!(rest.is_empty());
    }
}
