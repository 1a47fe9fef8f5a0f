//! A client of `pgoutput` that counts inserts, and confirms each keepalive. It blocks.

use crate::wire::Wire;
use anyhow::Result;
use std::net::SocketAddr;

/// Where the plugin's message begins in a CopyData.
const HEADER_BYTES: usize = 25;

pub struct Consumer(Wire);

impl Consumer {
    /// With a temporary slot, which begins now.
    pub fn connect(addr: SocketAddr, slot: &str) -> Result<Consumer> {
        let mut wire = Wire::connect(addr, "replication\0database\0")?;
        wire.query(&format!("CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL pgoutput NOEXPORT_SNAPSHOT"))?;
        Ok(Consumer(wire))
    }

    pub fn start(&mut self, slot: &str) -> Result<()> {
        let start = format!("START_REPLICATION SLOT {slot} LOGICAL 0/0 (proto_version '1', publication_names 'p')\0");
        self.0.send(b"Q", start.as_bytes())
    }

    /// Reads the next commit, and returns how many rows it has inserted.
    pub fn commit(&mut self) -> Result<u64> {
        let mut inserts_count = 0;
        loop {
            match (self.0.read()?, self.0.body.get(HEADER_BYTES).copied()) {
                (b'd', Some(b'I')) => inserts_count += 1,
                (b'd', Some(b'C')) => return Ok(inserts_count),
                (b'd', None) => {
                    let status = [vec![b'r'], self.0.body[1..9].repeat(3), vec![0; 9]].concat();
                    self.0.send(b"d", &status)?;
                }
                _ => {}
            }
        }
    }
}
