//! MERGE as sqlparser reads it: the source is one relation, and every INSERT has VALUES.

use super::frames::is_word;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};
use std::collections::BTreeMap;

/// `USING a JOIN b ON … ON …` gets parentheses around its joins; `INSERT DEFAULT VALUES` is a row whose first column says
/// DEFAULT, as the others then do.
pub(super) fn read_merges(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let is = |token: &TokenWithSpan, word: &str| matches!(&token.token, Token::Word(found) if is_word(found, word));
    let places = (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_)));
    let places = places.collect::<Vec<_>>();
    let Some(start) = places.iter().position(|place| is(&tokens[*place], "MERGE")) else { return tokens };
    let mut replaced: BTreeMap<usize, Vec<Token>> = BTreeMap::new();
    let (mut depth, mut source, mut last_on, mut has_joins) = (0, None, None, false);
    for (index, place) in places.iter().enumerate().skip(start) {
        let token = &tokens[*place];
        depth += i32::from(token.token == Token::LParen) - i32::from(token.token == Token::RParen);
        if depth != 0 {
            continue;
        }
        if source.is_none() && is(token, "USING") {
            source = places.get(index + 1).copied();
        } else if is(token, "JOIN") {
            has_joins = true;
        } else if is(token, "ON") {
            last_on = Some(*place);
        } else if is(token, "WHEN") {
            if let (true, Some(from), Some(to)) = (has_joins, source, last_on) {
                replaced.insert(from, vec![Token::LParen, tokens[from].token.clone()]);
                replaced.insert(to, vec![Token::RParen, tokens[to].token.clone()]);
            }
            has_joins = false;
        } else if is(token, "INSERT")
            && let [_, default, values, ..] = places[index..]
            && is(&tokens[default], "DEFAULT")
            && is(&tokens[values], "VALUES")
        {
            let word = |keyword: Keyword| Token::make_keyword(&format!("{keyword:?}"));
            replaced.insert(default, vec![word(Keyword::VALUES), Token::LParen, word(Keyword::DEFAULT), Token::RParen]);
            replaced.insert(values, Vec::new());
        }
    }
    let read = tokens.into_iter().enumerate().flat_map(|(place, token)| match replaced.remove(&place) {
        Some(others) => others.into_iter().map(|other| TokenWithSpan { token: other, span: token.span }).collect(),
        None => vec![token],
    });
    read.collect()
}
