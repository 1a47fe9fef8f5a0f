//! Frames of windows as sqlparser reads them: with parentheses around a text that is cast (`RANGE '2 days'::interval PRECEDING`),
//! and without EXCLUDE. `EXCLUDE NO OTHERS` says nothing; the others go behind the window's name, where the binder finds them.

use super::fold;
use crate::marks::exclusion_name;
use sqlparser::ast::Ident;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Word};

/// The exclusions, by the numbers that `syntax::marks` gives them.
const CURRENT_ROW: u8 = 1;
const GROUP: u8 = 2;
const TIES: u8 = 3;

pub(super) fn read_frames(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let concerned = [Keyword::EXCLUDE, Keyword::PRECEDING, Keyword::FOLLOWING];
    if !tokens.iter().any(|token| matches!(&token.token, Token::Word(word) if concerned.contains(&word.keyword))) {
        return tokens;
    }
    let places = (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_)));
    let places = places.collect::<Vec<_>>();
    let mut edits: Vec<(usize, Vec<Token>)> = Vec::new();
    for index in 0..places.len() {
        let token = |offset: isize| {
            let place = places.get(index.checked_add_signed(offset)?)?;
            Some(&tokens[*place].token)
        };
        let is = |offset: isize, word: &str| matches!(token(offset), Some(Token::Word(found)) if is_word(found, word));
        let in_frame = |offset: isize| is(offset, "PRECEDING") || is(offset, "FOLLOWING");
        let any = |offset: isize, words: &[&str]| words.iter().any(|word| is(offset, word));
        if is(0, "EXCLUDE") && (in_frame(-1) || is(-1, "ROW")) {
            let (exclusion, words) = match () {
                () if is(1, "NO") && is(2, "OTHERS") => (None, 3),
                () if is(1, "CURRENT") && is(2, "ROW") => (Some(CURRENT_ROW), 3),
                () if is(1, "GROUP") => (Some(GROUP), 2),
                () if is(1, "TIES") => (Some(TIES), 2),
                () => continue,
            };
            if let Some(exclusion) = exclusion {
                let Some(open) = opening(&tokens, &places[..index]) else { continue };
                edits.extend(named(exclusion, &tokens, &places[open..]));
            }
            edits.extend(places[index..index + words].iter().map(|place| (*place, Vec::new())));
        } else if let Some(text @ Token::SingleQuotedString(_)) = token(0)
            && token(1) == Some(&Token::DoubleColon)
            && any(-1, &["RANGE", "ROWS", "GROUPS", "BETWEEN", "AND"])
            && in_frame(3)
        {
            edits.push((places[index], vec![Token::LParen, text.clone(), Token::RParen]));
        }
    }
    if edits.is_empty() {
        return tokens;
    }
    let mut read = Vec::with_capacity(tokens.len() + 2);
    for (at, token) in tokens.into_iter().enumerate() {
        match edits.iter().find(|(place, _)| *place == at) {
            Some((_, others)) => {
                let span = token.span;
                read.extend(others.iter().map(|token| TokenWithSpan { token: token.clone(), span }));
            }
            None => read.push(token),
        }
    }
    read
}

/// Which of the places has the parenthesis that is still open behind them.
fn opening(tokens: &[TokenWithSpan], places: &[usize]) -> Option<usize> {
    let mut depth = 0;
    places.iter().rposition(|place| {
        match tokens[*place].token {
            Token::RParen => depth += 1,
            Token::LParen => depth -= 1,
            _ => {}
        }
        depth < 0
    })
}

/// The window that begins with the first of the places, under a name with the exclusion.
fn named(exclusion: u8, tokens: &[TokenWithSpan], places: &[usize]) -> Option<(usize, Vec<Token>)> {
    let named = |name: &str| Token::make_word(&exclusion_name(name, exclusion), Some('"'));
    let clauses = ["PARTITION", "ORDER", "ROWS", "RANGE", "GROUPS"];
    let [open, first, ..] = places else { return None };
    Some(match &tokens[*first].token {
        Token::Word(word) if !clauses.iter().any(|clause| is_word(word, clause)) => {
            let name = Ident { quote_style: word.quote_style, ..Ident::new(&word.value) };
            (*first, vec![named(&fold(&name))])
        }
        _ => (*open, vec![Token::LParen, named("")]),
    })
}

pub(super) fn is_word(word: &Word, wanted: &str) -> bool {
    word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted)
}

#[cfg(test)]
mod tests {
    use super::super::{Command, parse};

    fn read(sql: &str) -> String {
        match parse(sql).unwrap().remove(0).command {
            Command::Sql(statement) => statement.to_string(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn offsets_and_exclusions_of_frames_are_read() {
        assert_eq!(
            read("SELECT sum(a) OVER (ORDER BY a RANGE BETWEEN '2 days'::interval PRECEDING AND CURRENT ROW) FROM t"),
            "SELECT sum(a) OVER (ORDER BY a RANGE BETWEEN ('2 days')::INTERVAL PRECEDING AND CURRENT ROW) FROM t"
        );
        assert_eq!(
            read("SELECT sum(a) OVER (ORDER BY a RANGE '10'::bigint PRECEDING EXCLUDE NO OTHERS) FROM t"),
            "SELECT sum(a) OVER (ORDER BY a RANGE ('10')::BIGINT PRECEDING) FROM t"
        );
        assert_eq!(
            read(
                "SELECT sum(a) OVER (W ROWS 1 PRECEDING EXCLUDE TIES), sum(a) OVER (ORDER BY (a) ROWS 1 PRECEDING EXCLUDE GROUP)"
            ),
            "SELECT sum(a) OVER (\"w\u{2063}3\" ROWS 1 PRECEDING), sum(a) OVER (\"\u{2063}2\" ORDER BY (a) ROWS 1 PRECEDING)"
        );
    }
}
