//! CREATE DOMAIN, which sqlparser reads in part: a domain is declared as a column is, and is read as one.

use super::words::Words;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// `CREATE TABLE d ("value" <type> <constraints>)`; `None`: it makes something else.
pub(super) fn as_table(significant: &[&TokenWithSpan]) -> Option<Vec<TokenWithSpan>> {
    let mut words = Words { tokens: significant, next: 0 };
    if !words.take_all(&["CREATE", "DOMAIN"]) {
        return None;
    }
    let name = words.next;
    words.relation()?;
    let name = name..words.next;
    words.take("AS");
    let token = |token: Token| TokenWithSpan::new(token, significant[0].span);
    let own = |range: std::ops::Range<usize>| significant[range].iter().map(|token| (*token).clone());
    let mut table = vec![token(Token::make_keyword("CREATE")), token(Token::make_keyword("TABLE"))];
    table.extend(own(name));
    table.extend([token(Token::LParen), token(Token::make_word("value", Some('"')))]);
    table.extend(own(words.next..significant.len()));
    table.push(token(Token::RParen));
    Some(table)
}
