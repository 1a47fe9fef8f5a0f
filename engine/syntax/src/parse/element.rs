//! `SET a[1] = x`, which sqlparser does not read, becomes a call of [`SET_ELEMENT`] with the arguments `x` and `1`.
//! What that means depends on the column's type, which the binder knows.

use super::spelling::keyword_of;
use crate::marks::{SET_ELEMENT, SLICE};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};
use std::ops::Range;

/// `None`: nothing is to be changed.
pub(super) fn rewritten(tokens: &[TokenWithSpan]) -> Option<Vec<TokenWithSpan>> {
    if !tokens.iter().any(|token| token.token == Token::LBracket) {
        return None;
    }
    let (mut written, mut changed, mut at) = (Vec::with_capacity(tokens.len() + 8), false, 0);
    let (mut depth, mut list_depth, mut begins) = (0_i32, None, false);
    while let Some(token) = tokens.get(at) {
        let in_list = list_depth == Some(depth);
        match &token.token {
            Token::Whitespace(_) => {}
            Token::Word(_) if keyword_of(&token.token) == Keyword::SET => (list_depth, begins) = (Some(depth), true),
            Token::Comma if in_list => begins = true,
            Token::Word(_) if in_list && begins => {
                if let Some((mut item, end)) = item(tokens, at) {
                    written.append(&mut item);
                    (at, changed, begins) = (end, true, false);
                    continue;
                }
                begins = false;
            }
            other => {
                depth += i32::from(*other == Token::LParen) - i32::from(*other == Token::RParen);
                begins = false;
                if in_list && ends_list(other) {
                    list_depth = None;
                }
            }
        }
        written.push(token.clone());
        at += 1;
    }
    changed.then_some(written)
}

fn ends_list(token: &Token) -> bool {
    matches!(keyword_of(token), Keyword::WHERE | Keyword::FROM | Keyword::RETURNING | Keyword::WHEN)
}

/// `a[1] = x` as it is to be, and where it ends.
fn item(tokens: &[TokenWithSpan], at: usize) -> Option<(Vec<TokenWithSpan>, usize)> {
    let next = |from: usize| {
        (from..tokens.len()).find(|place| !matches!(tokens[*place].token, Token::Whitespace(_))).unwrap_or(tokens.len())
    };
    let is = |place: usize, wanted: &Token| tokens.get(place).is_some_and(|token| token.token == *wanted);
    let (mut place, mut subscripts) = (next(at + 1), Vec::<(Range<usize>, Option<usize>)>::new());
    while is(place, &Token::LBracket) {
        let start = place + 1;
        let (mut depth, mut colon) = (1, None);
        while depth > 0 {
            place += 1;
            match tokens.get(place)?.token {
                Token::LBracket => depth += 1,
                Token::RBracket => depth -= 1,
                Token::Colon if depth == 1 => colon = Some(place),
                _ => {}
            }
        }
        subscripts.push((start..place, colon));
        place = next(place + 1);
    }
    if subscripts.is_empty() || !is(place, &Token::Eq) {
        return None;
    }
    let value = place + 1..end_of_value(tokens, place + 1);
    let token = |token: Token| TokenWithSpan::new(token, tokens[at].span);
    let mut written =
        vec![tokens[at].clone(), token(Token::Eq), token(Token::make_word(SET_ELEMENT, None)), token(Token::LParen)];
    written.extend_from_slice(&tokens[value.clone()]);
    for (subscript, colon) in subscripts {
        written.push(token(Token::Comma));
        let Some(colon) = colon else {
            written.extend_from_slice(&tokens[subscript]);
            continue;
        };
        written.extend([token(Token::make_word(SLICE, None)), token(Token::LParen)]);
        for (bound, after) in [(subscript.start..colon, Token::Comma), (colon + 1..subscript.end, Token::RParen)] {
            if next(bound.start) == bound.end {
                written.push(token(Token::make_keyword("DEFAULT")));
            }
            written.extend_from_slice(&tokens[bound]);
            written.push(token(after));
        }
    }
    written.push(token(Token::RParen));
    // Words behind it stay apart by being tokens.
    Some((written, value.end))
}

fn end_of_value(tokens: &[TokenWithSpan], start: usize) -> usize {
    let (mut depth, mut cases) = (0, 0);
    for (place, token) in tokens.iter().enumerate().skip(start) {
        match &token.token {
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket if depth == 0 => return place,
            Token::RParen | Token::RBracket => depth -= 1,
            Token::Comma | Token::EOF if depth == 0 => return place,
            word => match keyword_of(word) {
                Keyword::CASE => cases += 1,
                Keyword::END => cases -= 1,
                _ if depth == 0 && cases == 0 && ends_list(word) => return place,
                _ => {}
            },
        }
    }
    tokens.len()
}
