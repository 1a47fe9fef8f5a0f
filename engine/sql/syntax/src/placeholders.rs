//! A statement with parameters in the place of some of its constants, for the statement cache.

use crate::ast::Statement;
use crate::lexer::{Kind, Lexer, Token};
use crate::parser::Parser;
use crate::script::truncation;

/// `sql` is one statement. `$1` stands for the first of `constants`, and so on. Each is given by where its token begins, and by
/// whether the minus before it belongs to it. `None` if the statement cannot be read that way.
pub fn with_placeholders(sql: &str, constants: &[(usize, bool)]) -> Option<Statement> {
    let names = (1..=constants.len()).map(|number| format!("${number}")).collect::<Vec<_>>();
    let mut tokens = Lexer::new(sql).filter(|token| !token.is(";")).collect::<Vec<_>>();
    for (&(start, is_negative), text) in constants.iter().zip(&names) {
        let at = tokens.binary_search_by_key(&start, |token| token.start).ok()?;
        tokens[at] = Token { kind: Kind::Parameter, text, start };
        if is_negative {
            let sign = tokens[..at].iter().rposition(|token| !token.is("("))?;
            tokens.remove(sign).is("-").then_some(())?;
        }
    }
    Parser::new(sql, &tokens).all(Parser::statement).ok()
}

#[derive(Debug)]
pub struct Constant {
    pub text: String,
    /// The number of bytes before it.
    pub at: usize,
    pub number: bool,
}

/// Appends `sql` without its constants to `key`. Returns the constants, and whether the statement has parameters of its own.
/// `None` unless it is one statement, and if a long name calls for a notice.
pub fn normalize(sql: &str, key: &mut String) -> Option<(Vec<Constant>, bool)> {
    if sql.contains('\0') {
        return None;
    }
    let (mut constants, mut ended, mut parameterised, mut end) = (Vec::new(), false, false, 0);
    for token in Lexer::new(sql) {
        // Tokens that touch each other may be an error, as in `1a`.
        key.extend((std::mem::replace(&mut end, token.end()) < token.start).then_some(' '));
        parameterised |= token.kind == Kind::Parameter;
        match token.kind {
            _ if token.is(";") => ended = true,
            _ if ended || truncation(&token).is_some() => return None,
            Kind::String | Kind::Number => {
                let number = token.kind == Kind::Number;
                constants.push(Constant { text: token.value().ok()?, at: token.start, number });
                key.push_str(if number { "\0n" } else { "\0s" });
            }
            _ => key.push_str(token.text),
        }
    }
    Some((constants, parameterised))
}
