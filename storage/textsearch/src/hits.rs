//! What a query needs of a stored vector. A document has many lexemes and a query few, so the others are only counted.

use crate::forms::TextReader;
use crate::query::Query;
use crate::vector::{Vector, read_occurrences};
use proto::Result;

/// With more terms, comparing each lexeme with all of them would take longer than keeping it.
const TERMS_MAX: usize = 32;

/// The lexemes of a document that a query names, and the size of the whole.
pub struct Hits<'a> {
    pub(crate) query: &'a Query,
    pub(crate) vector: Vector,
    pub(crate) lexemes_count: usize,
    /// A stripped lexeme counts once.
    pub(crate) words_count: usize,
}

impl<'a> Hits<'a> {
    /// `text` is as a [`Vector`] prints itself, so it has no lexeme and no position twice.
    ///
    /// # Errors
    /// `42601`.
    pub fn of(text: &str, query: &'a Query) -> Result<Hits<'a>> {
        let terms = query.terms().take(TERMS_MAX + 1).collect::<Vec<_>>();
        let mut hits = Hits { query, vector: Vector::default(), lexemes_count: 0, words_count: 0 };
        let mut reader = TextReader::new("tsvector", text);
        while reader.peek().is_some() {
            let lexeme = reader.lexeme()?;
            let before = reader.rest;
            if terms.len() > TERMS_MAX || terms.iter().any(|term| term.names(&lexeme)) {
                hits.vector.add(&lexeme, read_occurrences(&mut reader)?)?;
            } else {
                reader.rest = &before[before.bytes().position(|byte| byte == b' ').unwrap_or(before.len())..];
            }
            let positions = &before[..before.len() - reader.rest.len()];
            hits.lexemes_count += 1;
            hits.words_count += 1 + positions.bytes().filter(|byte| *byte == b',').count();
        }
        Ok(hits)
    }

    /// Whether the document satisfies the query.
    pub fn is_match(&self) -> bool {
        self.query.holds_for(&self.vector)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_lexemes_are_kept_and_all_are_counted() {
        let text = Vector::parse(r"'a, b':1,2 'it''s':3A 'back\\slash' pump:4,9B pumps:5 valve").unwrap().to_string();
        let many = (0..40).map(|number| format!("w{number}")).collect::<Vec<_>>().join(" | ");
        for (query, kept) in [
            ("pump:* & 'it''s'", "'it''s':3A 'pump':4,9B 'pumps':5"),
            ("!valve", "'valve'"),
            ("a", ""),
            (many.as_str(), text.as_str()),
        ] {
            let query = Query::parse(query).unwrap();
            let hits = Hits::of(&text, &query).unwrap();
            assert_eq!((hits.vector.to_string().as_str(), hits.lexemes_count, hits.words_count), (kept, 6, 8));
        }
    }
}
