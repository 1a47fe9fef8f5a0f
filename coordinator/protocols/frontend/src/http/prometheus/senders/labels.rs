//! Copies a request of remote write without the label `__replica__`, and notes which series each sender has in the copy.
//!
//! A series is copied unchanged if it lacks one of the two labels, or if it is invalid. It is then stored or rejected like any other.

use super::choice::Sender;
use crate::http::memory::Memory;
use crate::http::prometheus::version::{Counts, SYMBOL_FIELD, Version};
use proto::Result;
use proto::protobuf::{Decoded, Fields, Malformed, Value, push_bytes, push_varint};
use std::ops::Range;

const CLUSTER: &[u8] = b"cluster";
const REPLICA: &[u8] = b"__replica__";
/// A body is copied twice, and its longest series passes through buffers.
const COPIES: usize = 4;

/// Consecutive series of one sender.
pub struct Run<'a> {
    pub sender: Sender<'a>,
    pub bytes: Range<usize>,
    pub counts: Counts,
}

/// # Errors
/// `22P02` for a request that is malformed outside of its series; of [`Memory::grow`].
pub fn strip<'a>(version: Version, body: &'a [u8], memory: &mut Memory) -> Result<(Vec<u8>, Vec<Run<'a>>)> {
    memory.grow(COPIES * body.len())?;
    let (mut stripper, mut request) = (Stripper::default(), Fields(body));
    while version == Version::Two
        && let Some((number, value)) = request.read()?
    {
        if number == SYMBOL_FIELD {
            memory.push(&mut stripper.symbols, value.bytes()?)?;
        }
    }
    let (mut copy, mut runs, mut request) = (Vec::with_capacity(body.len()), Vec::<Run<'a>>::new(), Fields(body));
    while let Some((number, value, encoded)) = request.read_with_encoding()? {
        let found = if number == version.series_field() { stripper.strip(version, value).ok().flatten() } else { None };
        let Some((sender, counts)) = found else {
            copy.extend_from_slice(encoded);
            continue;
        };
        let start = copy.len();
        push_bytes(&mut copy, number, &stripper.series);
        match runs.last_mut() {
            Some(run) if run.sender == sender && run.bytes.end == start => {
                run.bytes.end = copy.len();
                run.counts += counts;
            }
            _ => memory.push(&mut runs, Run { sender, bytes: start..copy.len(), counts })?,
        }
    }
    Ok((copy, runs))
}

#[derive(Default)]
struct Stripper<'a> {
    symbols: Vec<&'a [u8]>,
    /// The last series, without the label.
    series: Vec<u8>,
    /// In version 2, the packed symbols of its labels: as they were sent, and without the label.
    sent_references: Vec<u8>,
    kept_references: Vec<u8>,
}

impl<'a> Stripper<'a> {
    fn strip(&mut self, version: Version, series: Value<'a>) -> Decoded<Option<(Sender<'a>, Counts)>> {
        let (mut fields, mut labels, mut counts) = (series.fields()?, SenderLabels::default(), Counts::default());
        self.series.clear();
        self.sent_references.clear();
        while let Some((number, value, encoded)) = fields.read_with_encoding()? {
            match (number, version, value) {
                (1, Version::One, _) => {
                    if labels.keeps(name_and_value(value)?)? {
                        self.series.extend_from_slice(encoded);
                    }
                }
                (1, Version::Two, Value::Bytes(packed)) => self.sent_references.extend_from_slice(packed),
                (1, Version::Two, _) => push_varint(&mut self.sent_references, value.varint()?),
                _ => {
                    counts += version.counts_of(number);
                    self.series.extend_from_slice(encoded);
                }
            }
        }
        if version == Version::Two {
            self.strip_references(&mut labels)?;
        }
        Ok(labels.cluster.zip(labels.replica).map(|(cluster, replica)| (Sender { cluster, replica }, counts)))
    }

    fn strip_references(&mut self, labels: &mut SenderLabels<'a>) -> Decoded<()> {
        let symbol = |at: u64| self.symbols.get(at as usize).copied().ok_or(Malformed("a symbol is missing"));
        let mut sent = Fields(&self.sent_references);
        self.kept_references.clear();
        while !sent.0.is_empty() {
            let (name, value) = (sent.varint()?, sent.varint()?);
            if labels.keeps((symbol(name)?, symbol(value)?))? {
                push_varint(&mut self.kept_references, name);
                push_varint(&mut self.kept_references, value);
            }
        }
        push_bytes(&mut self.series, 1, &self.kept_references);
        Ok(())
    }
}

#[derive(Default)]
struct SenderLabels<'a> {
    cluster: Option<&'a str>,
    replica: Option<&'a str>,
}

impl<'a> SenderLabels<'a> {
    /// Notes a label, and says whether it is stored. An empty one counts as missing.
    fn keeps(&mut self, (name, value): (&[u8], &'a [u8])) -> Decoded<bool> {
        let known = match name {
            _ if value.is_empty() => return Ok(true),
            CLUSTER => &mut self.cluster,
            REPLICA => &mut self.replica,
            _ => return Ok(true),
        };
        if value.contains(&0) || known.replace(Value::Bytes(value).text()?).is_some() {
            return Err(Malformed("a label is invalid"));
        }
        Ok(name == CLUSTER)
    }
}

fn name_and_value(label: Value<'_>) -> Decoded<(&[u8], &[u8])> {
    let (mut fields, mut label) = (label.fields()?, (&[][..], &[][..]));
    while let Some((number, value)) = fields.read()? {
        match number {
            1 => label.0 = value.bytes()?,
            2 => label.1 = value.bytes()?,
            _ => {}
        }
    }
    Ok(label)
}
