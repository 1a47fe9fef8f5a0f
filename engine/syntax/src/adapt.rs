//! Pieces of PostgreSQL's syntax that sqlparser does not know, written so that it does: `trim(trailing FROM x)`,
//! `substring(x SIMILAR p ESCAPE e)`, `BETWEEN SYMMETRIC` and `interval(3) '…'`.

use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

/// Stands before the lower bound of `BETWEEN SYMMETRIC`; PostgreSQL has no such operator. `rewrite` takes it out.
const SYMMETRIC: Token = Token::DoubleExclamationMark;

/// How many tokens decide about the next.
const SEEN_MAX: usize = 4;

/// The tokens of a statement as sqlparser wants them.
pub fn adapted(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let is_word = |token: &Token, wanted: &str| match token {
        Token::Word(word) => word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted),
        _ => false,
    };
    // Nearly all statements have none of them.
    let known = ["symmetric", "trim", "interval", "similar"];
    if !tokens.iter().any(|token| known.iter().any(|wanted| is_word(&token.token, wanted))) {
        return tokens;
    }
    let mut adapted: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len() + 2);
    // The last ones that are no blanks, and where they are.
    let mut seen: Vec<(usize, Token)> = Vec::new();
    // Where SIMILAR stands in a call of `substring` that has not come to its ESCAPE yet.
    let mut similar = None;
    for mut token in tokens {
        if let Some((at, _)) = seen.last().filter(|(_, last)| is_word(last, "similar"))
            && !matches!(token.token, Token::Whitespace(_))
        {
            similar = (!is_word(&token.token, "to")).then_some(*at);
        }
        if let Some(at) = similar.take_if(|_| is_word(&token.token, "escape")) {
            (adapted[at].token, token.token) = (Token::make_keyword("FROM"), Token::make_keyword("FOR"));
        }
        let last = seen.last().map(|(_, last)| last);
        if is_word(&token.token, "symmetric") && last.is_some_and(|last| is_word(last, "between")) {
            adapted.push(TokenWithSpan { token: SYMMETRIC, span: token.span });
            continue;
        }
        match (seen.as_slice(), &token.token) {
            ([.., (_, name), (_, Token::LParen), (_, side)], from)
                if is_word(name, "trim")
                    && ["leading", "trailing", "both"].iter().any(|name| is_word(side, name))
                    && is_word(from, "from") =>
            {
                adapted.push(TokenWithSpan { token: Token::SingleQuotedString(" ".to_owned()), span: token.span });
                adapted.push(TokenWithSpan { token: Token::Whitespace(Whitespace::Space), span: token.span });
            }
            // As a cast, which keeps the precision.
            (
                [(at, name), (_, Token::LParen), (_, Token::Number(..)), (_, Token::RParen)],
                Token::SingleQuotedString(_),
            ) if is_word(name, "interval") => {
                let ty = adapted.split_off(*at);
                let cast = TokenWithSpan { token: Token::DoubleColon, span: token.span };
                adapted.extend([token, cast].into_iter().chain(ty));
                seen.clear();
                continue;
            }
            _ => {}
        }
        if !matches!(token.token, Token::Whitespace(_)) {
            seen.push((adapted.len(), token.token.clone()));
            if seen.len() > SEEN_MAX {
                seen.remove(0);
            }
        }
        adapted.push(token);
    }
    adapted
}
