//! Compares the rows of a query on both sides, in any order and in constant memory.
//!
//! Both sides send the text of `COPY`, because a cast or a hash function in SQL could be a user's, or differ between them.

use super::super::connection::{Connection, server_error};
use super::range_column::RangeColumn;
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

/// Divides rows by ranges of one column. By default they are all in one part.
#[derive(Default)]
pub struct Parts<'a> {
    /// The column, and where the query has it.
    pub place: Option<(&'a RangeColumn, usize)>,
    /// Where each part but the first begins.
    pub bounds: &'a [i64],
}

impl Parts<'_> {
    /// Adds each row to the digest of its part. `line` keeps the start of a row until its end arrives.
    fn add_text(&self, digests: &mut [Digest], text: &[u8], line: &mut Vec<u8>) {
        for piece in text.split_inclusive(|byte| *byte == b'\n') {
            line.extend_from_slice(piece);
            if piece.ends_with(b"\n") {
                digests[self.part_of(line)].add(Digest { rows_count: 1, sum: xxh3_64(line) });
                line.clear();
            }
        }
    }

    fn part_of(&self, line: &[u8]) -> usize {
        let Some((column, at)) = self.place.filter(|_| !self.bounds.is_empty()) else { return 0 };
        let field =
            line.split(|byte| matches!(byte, b'\t' | b'\n')).nth(at).and_then(|field| str::from_utf8(field).ok());
        let number = column.number(field.filter(|field| *field != "\\N"));
        self.bounds.partition_point(|bound| *bound <= number)
    }

    async fn read(&self, client: &Client, query: &str) -> anyhow::Result<Vec<Digest>> {
        let messages = client.copy_out(&format!("COPY ({query}) TO STDOUT")).await;
        let mut messages = pin!(messages.map_err(|error| server_error(&error))?);
        let (mut digests, mut line) = (vec![Digest::default(); self.bounds.len() + 1], Vec::new());
        while let Some(message) = messages.try_next().await.map_err(|error| server_error(&error))? {
            self.add_text(&mut digests, &message, &mut line);
        }
        Ok(digests)
    }

    /// The digests of each part, of the source's query and of the target's.
    pub async fn of_both(
        &self,
        source: &Client,
        theirs: &str,
        mut target: &Client,
        ours: &str,
    ) -> anyhow::Result<[Vec<Digest>; 2]> {
        // Values such as a regclass are then printed as the source prints them.
        target.run("SET search_path = pg_catalog").await?;
        let (theirs, ours) = tokio::join!(self.read(source, theirs), self.read(target, ours));
        let restored = target.run("SET search_path = public").await;
        let digests = [theirs.context("the source")?, ours?];
        restored.map(|_| digests)
    }
}

impl Digest {
    /// The digests of the source's query and of the target's.
    pub async fn of_both(source: &Client, theirs: &str, target: &Client, ours: &str) -> anyhow::Result<[Digest; 2]> {
        Ok(Parts::default().of_both(source, theirs, target, ours).await?.map(|digests| digests[0]))
    }

    pub async fn read(client: &Client, query: &str) -> anyhow::Result<Digest> {
        Ok(Parts::default().read(client, query).await?[0])
    }

    pub fn add(&mut self, other: Digest) {
        self.rows_count += other.rows_count;
        self.sum = self.sum.wrapping_add(other.sum);
    }
}

#[cfg(test)]
mod tests {
    use super::{Digest, Parts, RangeColumn};

    fn digest(messages: &[&str]) -> Digest {
        let (mut digests, mut line) = ([Digest::default()], Vec::new());
        for message in messages {
            Parts::default().add_text(&mut digests, message.as_bytes(), &mut line);
        }
        digests[0]
    }

    #[test]
    fn a_bound_begins_a_part_and_null_is_in_the_first() {
        let column = RangeColumn::new("n", "integer", true).unwrap();
        let parts = Parts { place: Some((&column, 1)), bounds: &[-5, 7] };
        let lines = ["9\t\\N\n", "9\t-6\n", "a\\tb\t-5\n", "9\t7\tc\n"];
        assert_eq!(lines.map(|line| parts.part_of(line.as_bytes())), [0, 0, 1, 2]);
    }

    #[test]
    fn values_and_duplicates_count_but_order_and_messages_do_not() {
        assert_eq!(digest(&["1\ta\n", "2\tb\n"]), digest(&["2\tb\n1", "\ta\n"]));
        assert_ne!(digest(&["1\ta\n2\tb\n"]), digest(&["1\tb\n2\ta\n"]));
        assert_ne!(digest(&["1\n1\n"]), digest(&["2\n2\n"]));
    }
}
