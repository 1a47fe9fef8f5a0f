//! The binary form of `tsquery`: the number of nodes, and the nodes in the order of `Query::nodes`.
//!
//! ```text
//! term:      1, weights, is_prefix, lexeme, 0
//! operator:  2, its code, and for FOLLOWED_BY the distance in two bytes
//! ```

use super::{Node, Operator, Query, Term, check_depth};
use crate::forms::{BinaryReader, malformed};
use proto::Result;

const TERM: u8 = 1;
const NOT: [u8; 2] = [2, 1];
const AND: [u8; 2] = [2, 2];
const OR: [u8; 2] = [2, 3];
const FOLLOWED_BY: [u8; 2] = [2, 4];

impl Query {
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend((self.nodes_count as u32).to_be_bytes());
        for node in self.nodes() {
            match node {
                Node::Term(Term { lexeme, is_prefix, weights }) => {
                    out.extend([TERM, *weights, u8::from(*is_prefix)].into_iter().chain(lexeme.bytes()).chain([0]));
                }
                Node::Not(_) => out.extend(NOT),
                Node::Both(Operator::And, _) => out.extend(AND),
                Node::Both(Operator::Or, _) => out.extend(OR),
                Node::Both(Operator::FollowedBy(distance), _) => {
                    out.extend([FOLLOWED_BY, distance.to_be_bytes()].concat())
                }
            }
        }
    }

    /// # Errors
    /// `22P03`.
    pub fn decode(bytes: &[u8]) -> Result<Query> {
        let mut reader = BinaryReader(bytes);
        let nodes_count = u32::from_be_bytes(reader.bytes()?) as usize;
        let query = if nodes_count == 0 { Query::default() } else { read(&mut reader, 0)? };
        if query.nodes_count == nodes_count { reader.finish(query) } else { Err(malformed()) }
    }
}

fn read(reader: &mut BinaryReader, depth: usize) -> Result<Query> {
    check_depth(depth)?;
    let operator = match reader.bytes()? {
        [TERM, weights @ 0..16] => return read_term(reader, weights),
        NOT => return read(reader, depth + 1).and_then(Query::negated),
        AND => Operator::And,
        OR => Operator::Or,
        FOLLOWED_BY => reader.bytes().map(u16::from_be_bytes).and_then(Operator::followed_by)?,
        _ => return Err(malformed()),
    };
    let right = read(reader, depth + 1)?;
    read(reader, depth + 1).and_then(|left| left.joined(operator, right))
}

fn read_term(reader: &mut BinaryReader, weights: u8) -> Result<Query> {
    Ok(Query::of(Term { is_prefix: reader.bytes()? != [0], lexeme: reader.lexeme()?.to_owned(), weights }))
}
