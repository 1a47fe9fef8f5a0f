//! Compares the rows of a query on both sides, in any order and in constant memory.
//!
//! Both sides send the text of `COPY`, because a cast or a hash function in SQL could be a user's, or differ between them.

use super::super::connection::{Connection, server_error};
use anyhow::Context;
use futures::TryStreamExt;
use std::pin::pin;
use tokio_postgres::Client;
use xxhash_rust::xxh3::xxh3_64;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Digest {
    pub rows_count: u64,
    /// The sum of the rows' hashes.
    pub sum: u64,
}

impl Digest {
    /// The digests of the source's query and of the target's.
    pub async fn of_both(
        source: &Client,
        theirs: &str,
        mut target: &Client,
        ours: &str,
    ) -> anyhow::Result<[Digest; 2]> {
        // Values such as a regclass are then printed as the source prints them.
        target.run("SET search_path = pg_catalog").await?;
        let (theirs, ours) = tokio::join!(Digest::read(source, theirs), Digest::read(target, ours));
        let restored = target.run("SET search_path = public").await;
        let digests = [theirs.context("the source")?, ours?];
        restored.map(|_| digests)
    }

    pub async fn read(client: &Client, query: &str) -> anyhow::Result<Digest> {
        let messages = client.copy_out(&format!("COPY ({query}) TO STDOUT")).await;
        let mut messages = pin!(messages.map_err(|error| server_error(&error))?);
        let (mut digest, mut line) = (Digest::default(), Vec::new());
        while let Some(message) = messages.try_next().await.map_err(|error| server_error(&error))? {
            digest.add_text(&message, &mut line);
        }
        Ok(digest)
    }

    pub fn add(&mut self, other: Digest) {
        self.rows_count += other.rows_count;
        self.sum = self.sum.wrapping_add(other.sum);
    }

    /// `line` keeps the start of a row until its end arrives.
    fn add_text(&mut self, text: &[u8], line: &mut Vec<u8>) {
        for part in text.split_inclusive(|byte| *byte == b'\n') {
            line.extend_from_slice(part);
            if part.ends_with(b"\n") {
                self.add(Digest { rows_count: 1, sum: xxh3_64(line) });
                line.clear();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Digest;

    fn digest(messages: &[&str]) -> Digest {
        let (mut digest, mut line) = (Digest::default(), Vec::new());
        for message in messages {
            digest.add_text(message.as_bytes(), &mut line);
        }
        digest
    }

    #[test]
    fn values_and_duplicates_count_but_order_and_messages_do_not() {
        assert_eq!(digest(&["1\ta\n", "2\tb\n"]), digest(&["2\tb\n1", "\ta\n"]));
        assert_ne!(digest(&["1\ta\n2\tb\n"]), digest(&["1\tb\n2\ta\n"]));
        assert_ne!(digest(&["1\n1\n"]), digest(&["2\n2\n"]));
    }
}
