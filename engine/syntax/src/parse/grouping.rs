//! `GROUP BY` with sets in sets, or with `DISTINCT`, which sqlparser does not read: all its sets are listed one by one.

use super::words::Words;
use sqlparser::tokenizer::Token;

/// PostgreSQL's limit, too.
const SETS_MAX: usize = 4096;
const NESTING_MAX: usize = 64;

/// Keys, each as it was written.
type Set = Vec<Vec<Token>>;

/// At `GROUP BY`. `None` where there is nothing to do, or where it is wrong: sqlparser says how.
pub(super) fn spelled_out(words: &mut Words<'_>) -> Option<Vec<Token>> {
    words.take_all(&["GROUP", "BY"]).then_some(())?;
    let is_distinct = words.take("DISTINCT");
    let mut reader = Reader { is_needed: is_distinct || words.take("ALL"), depth: 0 };
    let mut sets = vec![Set::new()];
    for element in words.list(|words| reader.element(words))? {
        (sets.len() * element.len() <= SETS_MAX).then_some(())?;
        sets = sets.iter().flat_map(|set| element.iter().map(|more| [&set[..], more].concat())).collect();
    }
    reader.is_needed.then_some(())?;
    let mut kept = Vec::<Set>::new();
    for set in sets {
        let set = set.iter().enumerate().filter(|(at, key)| !set[..*at].contains(key)).map(|(_, key)| key.clone());
        let set = set.collect::<Set>();
        let is_same = |other: &Set| other.len() == set.len() && other.iter().all(|key| set.contains(key));
        if !is_distinct || !kept.iter().any(is_same) {
            kept.push(set);
        }
    }
    let listed =
        |items: Vec<Vec<Token>>| [vec![Token::LParen], items.join(&Token::Comma), vec![Token::RParen]].concat();
    let head = ["GROUP", "BY", "GROUPING", "SETS"].map(Token::make_keyword);
    Some([head.to_vec(), listed(kept.into_iter().map(listed).collect())].concat())
}

struct Reader {
    /// Something was read that sqlparser would not.
    is_needed: bool,
    depth: usize,
}

impl Reader {
    fn element(&mut self, words: &mut Words<'_>) -> Option<Vec<Set>> {
        let mut opens = |names: &[&str]| {
            let mut ahead = Words { ..*words };
            let is_there = ahead.take_all(names) && ahead.take_token(&Token::LParen);
            words.next = if is_there { ahead.next } else { words.next };
            is_there
        };
        let Some(kind) = [&["GROUPING", "SETS"][..], &["ROLLUP"], &["CUBE"]].into_iter().find(|names| opens(names))
        else {
            return Some(vec![self.keys(words)?]);
        };
        self.is_needed |= self.depth > 0;
        let sets = match kind {
            ["ROLLUP"] => {
                let parts = self.within(words, Reader::keys)?;
                self.is_needed |= parts.iter().any(|part| part.len() > 1);
                (0..=parts.len()).rev().map(|count| parts[..count].concat()).collect()
            }
            ["CUBE"] => {
                let parts =
                    self.within(words, Reader::keys).filter(|parts| parts.len() <= SETS_MAX.ilog2() as usize)?;
                self.is_needed |= parts.iter().any(|part| part.len() > 1);
                let with = |sets: Vec<Set>, part: &Set| {
                    sets.into_iter().flat_map(|set| [[&set[..], part].concat(), set]).collect::<Vec<_>>()
                };
                parts.iter().fold(vec![Set::new()], with)
            }
            _ => self.within(words, Reader::element)?.concat(),
        };
        (sets.len() <= SETS_MAX).then_some(sets)
    }

    /// A list, and the parenthesis that closes it.
    fn within<T>(
        &mut self,
        words: &mut Words<'_>,
        item: fn(&mut Reader, &mut Words<'_>) -> Option<T>,
    ) -> Option<Vec<T>> {
        (self.depth < NESTING_MAX).then_some(())?;
        self.depth += 1;
        let items = words.list(|words| item(self, words));
        self.depth -= 1;
        items.filter(|_| words.take_token(&Token::RParen))
    }

    /// One key, or any number in parentheses.
    fn keys(&mut self, words: &mut Words<'_>) -> Option<Set> {
        let start = words.next;
        if words.take_token(&Token::LParen) && !["SELECT", "WITH", "VALUES"].iter().any(|word| words.take(word)) {
            let listed = match words.take_token(&Token::RParen) {
                true => Some(Vec::new()),
                false => self.within(words, Reader::keys),
            };
            if let Some(listed) = listed.filter(|_| is_end(words)) {
                self.is_needed |= listed.iter().any(|inner| inner.len() > 1) || listed.is_empty() && self.depth == 0;
                return Some(listed.concat());
            }
        }
        words.next = start;
        while !is_end(words) {
            match words.peek()? {
                Token::LParen => words.skip_parentheses(),
                // Its commas are not those of the list.
                Token::LBracket => return None,
                _ => words.next += 1,
            }
        }
        (words.next > start).then(|| vec![words.tokens[start..words.next].iter().map(|it| it.token.clone()).collect()])
    }
}

fn is_end(words: &Words<'_>) -> bool {
    const CLAUSES: [&str; 13] = [
        "HAVING",
        "WINDOW",
        "ORDER",
        "LIMIT",
        "OFFSET",
        "FETCH",
        "FOR",
        "UNION",
        "INTERSECT",
        "EXCEPT",
        "ON",
        "RETURNING",
        "WITH",
    ];
    matches!(words.peek(), None | Some(Token::Comma | Token::RParen))
        || CLAUSES.iter().any(|it| Words { ..*words }.take(it))
}
