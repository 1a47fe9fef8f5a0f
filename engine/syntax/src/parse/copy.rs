//! COPY's options and condition, read from the statement's tokens: sqlparser knows neither the general form of an option
//! (`name value`) nor WHERE. The rest of the statement is left to it.

use sqlparser::ast::Ident;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// `name [value]`, in parentheses.
#[derive(Debug, Clone, PartialEq)]
pub struct CopySetting {
    pub name: String,
    pub value: SettingValue,
}

#[derive(Debug, Clone, PartialEq)]
pub enum SettingValue {
    None,
    /// A word, a string or a number.
    Text(String),
    /// `*`
    All,
    Columns(Vec<Ident>),
}

/// A COPY taken apart.
#[derive(Debug, PartialEq)]
pub struct Clauses<'a> {
    /// What sqlparser can read.
    pub rest: Vec<TokenWithSpan>,
    pub settings: Vec<CopySetting>,
    /// Behind WHERE.
    pub condition: Option<&'a [TokenWithSpan]>,
}

impl<'a> Clauses<'a> {
    /// `None` for another statement, and for one that is malformed: sqlparser says where.
    pub fn of(tokens: &'a [TokenWithSpan]) -> Option<Clauses<'a>> {
        let mut significant = tokens.iter().enumerate().filter(|(_, token)| !is_blank(token));
        significant.next().filter(|(_, token)| is_word(token, "copy"))?;
        // Behind the table or the query: parentheses here are options.
        let (mut depth, mut directed) = (0_i32, false);
        let mut rest = Vec::with_capacity(tokens.len());
        let (mut settings, mut at) = (Vec::new(), 0);
        while at < tokens.len() {
            let token = &tokens[at];
            match &token.token {
                Token::LParen if depth == 0 && directed => {
                    let length = settings_length(&tokens[at..])?;
                    settings.extend(read_settings(&tokens[at + 1..at + length - 1])?);
                    at += length;
                    continue;
                }
                Token::LParen => depth += 1,
                Token::RParen => depth -= 1,
                // `FORCE QUOTE *`, as it was written before options had parentheses.
                _ if depth == 0 && directed && is_word(token, "force") => {
                    let mut next = tokens[at + 1..].iter().enumerate().filter(|(_, token)| !is_blank(token));
                    let is_quote = next.next().is_some_and(|(_, next)| is_word(next, "quote"));
                    if let (true, Some((star, TokenWithSpan { token: Token::Mul, .. }))) = (is_quote, next.next()) {
                        settings.push(CopySetting { name: "force_quote".to_owned(), value: SettingValue::All });
                        at += star + 2;
                        continue;
                    }
                }
                // These two, as they were written then.
                _ if depth == 0 && directed && (is_word(token, "freeze") || is_word(token, "encoding")) => {
                    let words = tokens[at..].iter().enumerate().filter(|(_, token)| !is_blank(token));
                    let words = words.take(if is_word(token, "freeze") { 1 } else { 2 }).collect::<Vec<_>>();
                    settings.push(read_setting(&words.iter().map(|(_, word)| &word.token).collect::<Vec<_>>())?);
                    at += words.last()?.0 + 1;
                    continue;
                }
                _ if depth == 0 && directed && is_word(token, "where") => {
                    return Some(Clauses { rest, settings, condition: Some(&tokens[at + 1..]) });
                }
                _ if depth == 0 && (is_word(token, "from") || is_word(token, "to")) => directed = true,
                _ => {}
            }
            rest.push(token.clone());
            at += 1;
        }
        Some(Clauses { rest, settings, condition: None })
    }
}

/// Not in quotes, in any case.
fn is_word(token: &TokenWithSpan, wanted: &str) -> bool {
    match &token.token {
        Token::Word(word) => word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted),
        _ => false,
    }
}

fn is_blank(token: &TokenWithSpan) -> bool {
    matches!(token.token, Token::Whitespace(_) | Token::EOF)
}

/// From an opening parenthesis to its closing one.
fn settings_length(tokens: &[TokenWithSpan]) -> Option<usize> {
    let mut depth = 0;
    let end = tokens.iter().position(|token| {
        depth += i32::from(token.token == Token::LParen) - i32::from(token.token == Token::RParen);
        depth == 0
    });
    end.map(|end| end + 1)
}

fn read_settings(tokens: &[TokenWithSpan]) -> Option<Vec<CopySetting>> {
    let tokens = tokens.iter().filter(|token| !is_blank(token)).map(|token| &token.token).collect::<Vec<_>>();
    let mut depth = 0;
    let parts = tokens.split(|token| {
        depth += i32::from(**token == Token::LParen) - i32::from(**token == Token::RParen);
        depth == 0 && **token == Token::Comma
    });
    parts.map(read_setting).collect()
}

fn read_setting(tokens: &[&Token]) -> Option<CopySetting> {
    let (Token::Word(name), value) = (*tokens.first()?, &tokens[1..]) else { return None };
    let value = match value {
        [] => SettingValue::None,
        [Token::Mul] => SettingValue::All,
        [Token::LParen, columns @ .., Token::RParen] => {
            let column = |tokens: &[&Token]| match tokens {
                [Token::Word(word)] => Some(Ident { quote_style: word.quote_style, ..Ident::new(&word.value) }),
                _ => None,
            };
            SettingValue::Columns(columns.split(|token| **token == Token::Comma).map(column).collect::<Option<_>>()?)
        }
        [Token::Word(word)] => SettingValue::Text(word.value.clone()),
        [Token::Number(digits, _)] => SettingValue::Text(digits.clone()),
        [Token::SingleQuotedString(text)] => SettingValue::Text(text.clone()),
        _ => return None,
    };
    Some(CopySetting { name: name.value.to_ascii_lowercase(), value })
}
