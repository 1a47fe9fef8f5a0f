//! Clauses that PostgreSQL has and sqlparser lacks, written as ones that mean the same: a text continued on the next line,
//! `CONNECTION LIMIT -1`, `ALTER ROLE … SET name = a, b`, `VARIADIC`, `CREATE RECURSIVE VIEW`, `f() AS (a int)`, the target of
//! `ON CONFLICT`, `USING (a) AS name`, `(row).*`, SEARCH and CYCLE, `FETCH FIRST (n) ROWS`,
//! `OPERATOR(pg_catalog.=) ANY`, and what changes nothing here: `COST`, `ROWS`, `WITHOUT OIDS`, `COLLATE "C"` behind a type.

use super::grouping;
use super::words::Words;
use crate::Traversal;
use crate::marks::{ALL_FIELDS, CONFLICT_EXPRESSION, CONFLICT_PREDICATE, TRAVERSAL, USING_ALIAS, VARIADIC};
use crate::parse::list_value;
use crate::print_token;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// The most tokens that SEARCH and CYCLE may have together.
const TRAVERSAL_TOKENS_MAX: usize = 256;

/// `None` for a statement that has none of them.
pub(super) fn rewritten(tokens: &[&TokenWithSpan]) -> Option<Vec<TokenWithSpan>> {
    if let Some(moved) = super::check_option::as_option(tokens) {
        return rewritten(&moved.iter().collect::<Vec<_>>()).or(Some(moved));
    }
    let begins = |words: &[&str]| Words { tokens, next: 0 }.take_all(words);
    let defines =
        |kind| [&["CREATE", kind][..], &["CREATE", "OR", "REPLACE", kind], &["ALTER", kind]].into_iter().any(begins);
    let (of_role, of_function) = (defines("ROLE") || defines("USER"), defines("FUNCTION") && begins(&["CREATE"]));
    let is_create = begins(&["CREATE"]);
    let of_view = is_create && (1..6).any(|next| Words { tokens, next }.take("VIEW"));
    let of_table = is_create && (1..4).any(|next| Words { tokens, next }.take("TABLE"));
    // Else VARIADIC is the mode of an argument.
    let has_calls = !["FUNCTION", "PROCEDURE"].into_iter().any(|kind| defines(kind) || begins(&["DROP", kind]));
    let (mut written, mut copied, mut depth) = (None::<Vec<TokenWithSpan>>, 0, 0);
    let mut words = Words { tokens, next: 0 };
    while let Some(token) = tokens.get(words.next) {
        let start = words.next;
        let is_after_parenthesis = start > 0 && tokens[start - 1].token == Token::RParen;
        let replacement = match &token.token {
            Token::Period if is_after_parenthesis => (words.take_token(&Token::Period)
                && words.take_token(&Token::Mul))
            .then(|| vec![Token::Period, Token::make_word(ALL_FIELDS, Some('"'))]),
            Token::SingleQuotedString(_) => continued(&mut words),
            Token::Word(_) if of_role => {
                no_limit(&mut words).or_else(|| setting(Words { next: start, ..words }, &mut words))
            }
            Token::Word(_) if of_function && depth == 0 && (words.take("COST") || words.take("ROWS")) => {
                matches!(words.peek(), Some(Token::Number(..))).then(|| words.next += 1).map(|()| Vec::new())
            }
            Token::Word(_) if is_create && depth == 0 && words.take_all(&["WITHOUT", "OIDS"]) => Some(Vec::new()),
            Token::Word(word) => match word.keyword {
                Keyword::VARIADIC if has_calls => variadic(Words { ..words }, &mut words),
                Keyword::GROUP => grouping::spelled_out(&mut words),
                Keyword::RECURSIVE if of_view => recursive_view(&mut words),
                Keyword::WITH if of_table && depth == 0 => super::options::with_clause(&mut words),
                Keyword::WITH if of_view && depth == 0 => view_options(&mut words),
                Keyword::AS if !is_create && is_after_parenthesis => columns_alone(&mut words),
                Keyword::FETCH => computed_fetch(&mut words),
                Keyword::USING => using_alias(&mut words),
                Keyword::SEARCH | Keyword::CYCLE if is_after_parenthesis => traversal(&mut words),
                Keyword::COLLATE if !of_view => bytewise(&mut words),
                Keyword::OPERATOR => quantified_operator(&mut words),
                Keyword::CONFLICT => conflict_target(&mut words),
                Keyword::LOCAL if start == 1 => words
                    .take_all(&["LOCAL", "SESSION", "AUTHORIZATION"])
                    .then(|| vec![token.token.clone(), Token::make_word("session_authorization", None), Token::Eq]),
                _ => None,
            },
            other => {
                depth += i32::from(*other == Token::LParen) - i32::from(*other == Token::RParen);
                None
            }
        };
        let Some(replacement) = replacement else {
            words.next = start + 1;
            continue;
        };
        let written = written.get_or_insert_default();
        written.extend(tokens[copied..start].iter().copied().cloned());
        written.extend(replacement.into_iter().map(|new| TokenWithSpan::new(new, token.span)));
        copied = words.next;
    }
    written.map(|written| written.into_iter().chain(tokens[copied..].iter().copied().cloned()).collect())
}

fn continued(words: &mut Words<'_>) -> Option<Vec<Token>> {
    let follows = |pair: &[&TokenWithSpan]| {
        matches!(pair[1].token, Token::SingleQuotedString(_)) && pair[1].span.start.line > pair[0].span.end.line
    };
    let more = words.tokens[words.next..].windows(2).take_while(|pair| follows(pair)).count();
    let parts = words.tokens.get(words.next..=words.next + more).filter(|_| more > 0)?;
    words.next += parts.len();
    let text = |part: &&TokenWithSpan| {
        if let Token::SingleQuotedString(text) = &part.token { text.clone() } else { String::new() }
    };
    Some(vec![Token::SingleQuotedString(parts.iter().map(text).collect())])
}

fn no_limit(words: &mut Words<'_>) -> Option<Vec<Token>> {
    let limit = words.take("LIMIT").then(|| words.integer())?.filter(|limit| *limit < 0)?;
    Some(vec![Token::make_keyword("LIMIT"), Token::Number(limit.to_string(), false)])
}

/// The value becomes the one text that SET would make of it.
fn setting(mut rest: Words<'_>, words: &mut Words<'_>) -> Option<Vec<Token>> {
    let name = rest.take("SET").then(|| rest.name())??;
    (rest.take("TO") || rest.take_token(&Token::Eq)).then_some(())?;
    let values = rest.list(|rest| match rest.peek()?.clone() {
        Token::SingleQuotedString(text) => rest.take_token(&Token::SingleQuotedString(text.clone())).then_some(text),
        _ if rest.take("DEFAULT") => None,
        _ => rest.name(),
    })?;
    // A single text was always taken as the whole list.
    let is_text = values.len() == 1 && matches!(rest.tokens[rest.next - 1].token, Token::SingleQuotedString(_));
    (rest.is_done() && !is_text).then_some(())?;
    words.next = rest.next;
    let value = Token::SingleQuotedString(list_value(&name, values.into_iter()));
    Some(vec![Token::make_keyword("SET"), Token::make_word(&name, None), Token::Eq, value])
}

/// Whether BEGIN or SET TRANSACTION says DEFERRABLE or NOT DEFERRABLE, for which sqlparser has no place.
pub fn deferrable(text: &str) -> Option<bool> {
    let mut words = text.rsplit(|c: char| !c.is_ascii_alphabetic()).filter(|word| !word.is_empty());
    words.find(|word| word.eq_ignore_ascii_case("deferrable"))?;
    Some(words.next().is_none_or(|word| !word.eq_ignore_ascii_case("not")))
}

/// The tokens that were passed since `start`.
fn passed(words: &Words<'_>, start: usize) -> Vec<Token> {
    words.tokens[start..words.next].iter().map(|token| token.token.clone()).collect()
}

/// `RECURSIVE VIEW v (a) AS q` is `VIEW v AS WITH RECURSIVE v (a) AS (q) SELECT * FROM v`.
fn recursive_view(words: &mut Words<'_>) -> Option<Vec<Token>> {
    let start = words.take_all(&["RECURSIVE", "VIEW"]).then_some(words.next)?;
    words.relation()?;
    let (view, name) = (passed(words, start), passed(words, words.next - 1));
    let start = words.next;
    words.skip_parentheses();
    let head = words.take("AS").then(|| passed(words, start))?;
    let start = std::mem::replace(&mut words.next, words.tokens.len());
    let keywords = |words: &[&str]| words.iter().copied().map(Token::make_keyword).collect::<Vec<_>>();
    let query = [vec![Token::LParen], passed(words, start), vec![Token::RParen]].concat();
    let all = [keywords(&["SELECT"]), vec![Token::Mul], keywords(&["FROM"]), name.clone()].concat();
    Some([keywords(&["VIEW"]), view, keywords(&["AS", "WITH", "RECURSIVE"]), name, head, query, all].concat())
}

/// An option without a value is on.
fn view_options(words: &mut Words<'_>) -> Option<Vec<Token>> {
    let start = words.next;
    (words.take("WITH") && words.take_token(&Token::LParen)).then_some(())?;
    words.name().filter(|_| words.peek() == Some(&Token::RParen))?;
    Some([passed(words, start), vec![Token::Eq, Token::make_keyword("TRUE")]].concat())
}

/// `json_to_record(…) AS (a int)` gets a name.
fn columns_alone(words: &mut Words<'_>) -> Option<Vec<Token>> {
    let mut ahead = Words { next: words.next + 1, ..*words };
    let queries = ["SELECT", "VALUES", "WITH", "TABLE", "INSERT", "UPDATE", "DELETE", "MERGE"];
    (ahead.take_token(&Token::LParen) && !queries.iter().any(|word| ahead.take(word))).then(|| ahead.name())??;
    ahead.name()?;
    words.take("AS").then(|| vec![Token::make_keyword("AS"), Token::make_word("record", Some('"'))])
}

/// sqlparser takes only a constant after FETCH FIRST, so a count in parentheses becomes a LIMIT.
/// `FETCH ROWS WITH TIES` may follow it.
fn computed_fetch(words: &mut Words<'_>) -> Option<Vec<Token>> {
    (words.take("FETCH") && (words.take("FIRST") || words.take("NEXT"))).then_some(())?;
    let start = words.next;
    words.skip_parentheses();
    let mut limit = [vec![Token::make_keyword("LIMIT")], passed(words, start)].concat();
    (words.next > start && (words.take("ROWS") || words.take("ROW"))).then_some(())?;
    if words.take_all(&["WITH", "TIES"]) {
        limit.extend(["FETCH", "ROWS", "WITH", "TIES"].map(Token::make_keyword));
        return Some(limit);
    }
    words.take("ONLY").then_some(limit)
}

fn using_alias(words: &mut Words<'_>) -> Option<Vec<Token>> {
    let start = words.next;
    (words.take("USING") && words.take_token(&Token::LParen)).then(|| words.names())??;
    let list = passed(words, start);
    let alias = (words.take_token(&Token::RParen) && words.take("AS")).then(|| words.name())??;
    let alias = Token::make_word(&format!("{USING_ALIAS}{alias}"), Some('"'));
    Some([list, vec![Token::Comma, alias, Token::RParen]].concat())
}

fn traversal(words: &mut Words<'_>) -> Option<Vec<Token>> {
    let start = words.next;
    let mut parser =
        crate::parser_of(words.tokens[start..].iter().take(TRAVERSAL_TOKENS_MAX).copied().cloned().collect());
    Traversal::parse(&mut parser).ok()?;
    words.next = (start + parser.index()).min(words.tokens.len());
    Some(vec![Token::make_keyword("FROM"), marked(TRAVERSAL, &passed(words, start))])
}

/// A name that holds the text of these tokens.
fn marked(mark: &str, tokens: &[Token]) -> Token {
    Token::make_word(&format!("{mark}{}", tokens.iter().map(print_token).collect::<Vec<_>>().join(" ")), Some('"'))
}

/// All texts are sorted so.
fn bytewise(words: &mut Words<'_>) -> Option<Vec<Token>> {
    let name = words.take("COLLATE").then(|| words.relation())??.1;
    matches!(name.as_str(), "C" | "POSIX").then(Vec::new)
}

/// sqlparser takes only a plain operator before ANY and ALL. Elsewhere `OPERATOR()` stays, because it has its own precedence.
fn quantified_operator(words: &mut Words<'_>) -> Option<Vec<Token>> {
    (words.take("OPERATOR") && words.take_token(&Token::LParen)).then_some(())?;
    if let Some(schema) = words.name() {
        (schema == "pg_catalog" && words.take_token(&Token::Period)).then_some(())?;
    }
    let operator = words.peek()?.clone();
    words.next += 1;
    words.take_token(&Token::RParen).then_some(())?;
    let mut ahead = Words { ..*words };
    ["ANY", "SOME", "ALL"].iter().any(|quantifier| ahead.take(quantifier)).then(|| vec![operator])
}

/// Expressions and the predicate become further names in the list, marked as what they are.
fn conflict_target(words: &mut Words<'_>) -> Option<Vec<Token>> {
    (words.take("CONFLICT") && words.take_token(&Token::LParen)).then_some(())?;

    let mut items = words.list(|words| {
        let start = words.next;
        while !matches!(words.peek()?, Token::Comma | Token::RParen) {
            if words.peek() == Some(&Token::LParen) { words.skip_parentheses() } else { words.next += 1 }
        }
        match &passed(words, start)[..] {
            [] => None,
            [name] => Some(name.clone()),
            expression => Some(marked(CONFLICT_EXPRESSION, expression)),
        }
    })?;
    words.take_token(&Token::RParen).then_some(())?;
    if words.take("WHERE") {
        let start = words.next;
        words.next = (start..words.tokens.len()).find(|next| Words { next: *next, ..*words }.take("DO"))?;
        items.push(marked(CONFLICT_PREDICATE, &passed(words, start)));
    }
    let is_marked = |item: &Token| matches!(item, Token::Word(word) if word.value.starts_with('\0'));
    let is_target = Words { ..*words }.take("DO") && items.iter().any(is_marked);
    let list = items.into_iter().flat_map(|item| [Token::Comma, item]).skip(1);
    is_target.then(|| {
        [Token::make_keyword("CONFLICT"), Token::LParen].into_iter().chain(list).chain([Token::RParen]).collect()
    })
}

/// Any other than a list of constants gets a name, by which the engine knows it.
fn variadic(mut ahead: Words<'_>, words: &mut Words<'_>) -> Option<Vec<Token>> {
    let listed = elements(&mut ahead).inspect(|_| words.next = ahead.next);
    listed.or_else(|| words.take("VARIADIC").then(|| vec![Token::make_word(VARIADIC, Some('"')), Token::RArrow]))
}

/// Its elements are the arguments, where they are all texts or all whole numbers: an array would bring others to one type.
fn elements(words: &mut Words<'_>) -> Option<Vec<Token>> {
    (words.take_all(&["VARIADIC", "ARRAY"]) && words.take_token(&Token::LBracket)).then_some(())?;
    let (first, are_texts) = (words.next, matches!(words.peek(), Some(Token::SingleQuotedString(_))));
    words.list(|words| match words.peek()? {
        Token::SingleQuotedString(_) => are_texts.then(|| words.next += 1),
        _ => words.integer().filter(|_| !are_texts).map(drop),
    })?;
    let elements = passed(words, first);
    (words.take_token(&Token::RBracket) && words.peek() == Some(&Token::RParen)).then_some(elements)
}
