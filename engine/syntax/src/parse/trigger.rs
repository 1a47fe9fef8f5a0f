//! `EXECUTE FUNCTION f('a', 5)` of a trigger. The arguments are constants where sqlparser reads types; each becomes the name
//! of one.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Word};

/// `None` for other statements, and for triggers whose functions have no arguments.
pub(super) fn with_named_arguments(tokens: &[TokenWithSpan]) -> Option<Vec<TokenWithSpan>> {
    let words = tokens.iter().enumerate().filter_map(|(at, token)| match &token.token {
        Token::Word(word) if word.quote_style.is_none() => Some((at, word.keyword)),
        _ => None,
    });
    let words = words.collect::<Vec<_>>();
    // CREATE OR REPLACE CONSTRAINT TRIGGER
    let is_trigger =
        words.first()?.1 == Keyword::CREATE && words.iter().take(5).any(|(_, word)| *word == Keyword::TRIGGER);
    let calls = |pair: &[(usize, Keyword)]| {
        pair[0].1 == Keyword::EXECUTE && [Keyword::FUNCTION, Keyword::PROCEDURE].contains(&pair[1].1)
    };
    let call = words.windows(2).rfind(|pair| is_trigger && calls(pair))?[1].0;
    let open = call + tokens[call..].iter().position(|token| token.token == Token::LParen)?;
    let mut tokens = tokens.to_vec();
    let mut has_arguments = false;
    for token in &mut tokens[open + 1..] {
        let value = match &token.token {
            Token::SingleQuotedString(text) | Token::Number(text, _) => text.clone(),
            Token::Word(word) if word.quote_style.is_none() => word.value.to_lowercase(),
            _ => continue,
        };
        has_arguments = true;
        token.token = Token::Word(Word { value, quote_style: Some('"'), keyword: Keyword::NoKeyword });
    }
    has_arguments.then_some(tokens)
}
