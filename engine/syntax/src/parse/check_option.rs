//! `CREATE VIEW … WITH [LOCAL | CASCADED] CHECK OPTION`, which sqlparser does not read, becomes the view's option `check_option`.

use super::words::Words;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// `tokens` have no whitespace. `None` for a statement without the clause.
pub(super) fn as_option(tokens: &[&TokenWithSpan]) -> Option<Vec<TokenWithSpan>> {
    let mut words = Words { tokens, next: 0 };
    words.take("CREATE").then_some(())?;
    words.take_all(&["OR", "REPLACE"]);
    let _ = words.take("TEMP") || words.take("TEMPORARY");
    words.take("VIEW").then_some(())?;
    let clauses = [
        (&["WITH", "CHECK", "OPTION"][..], "cascaded"),
        (&["WITH", "CASCADED", "CHECK", "OPTION"], "cascaded"),
        (&["WITH", "LOCAL", "CHECK", "OPTION"], "local"),
    ];
    let (end, value) = clauses.into_iter().find_map(|(clause, value)| {
        let end = tokens.len().checked_sub(clause.len())?;
        Words { tokens, next: end }.take_all(clause).then_some((end, value))
    })?;
    words.relation()?;
    words.skip_parentheses();
    let option = [Token::make_word("check_option", None), Token::Eq, Token::SingleQuotedString(value.to_owned())];
    let added = match words.take("WITH") && words.take_token(&Token::LParen) {
        true => {
            // The parser needs a value for each option.
            let is_bare = tokens.get(words.next + 1).is_some_and(|token| token.token == Token::RParen);
            words.next += usize::from(is_bare);
            match is_bare {
                true => [&[Token::Eq, Token::make_keyword("TRUE"), Token::Comma][..], &option].concat(),
                false => [&option[..], &[Token::Comma]].concat(),
            }
        }
        false => [&[Token::make_keyword("WITH"), Token::LParen][..], &option, &[Token::RParen]].concat(),
    };
    let (head, query) = tokens[..end].split_at_checked(words.next)?;
    let added = added.into_iter().map(|token| TokenWithSpan::new(token, tokens[end].span));
    Some(head.iter().copied().cloned().chain(added).chain(query.iter().copied().cloned()).collect())
}
