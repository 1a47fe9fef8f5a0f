//! Tokens as the grammar sees them. The lists of keywords are those of `pg_get_keywords()` in PostgreSQL 15.

use crate::lexer::{Kind, Token};

const RESERVED: &str = "\
    ALL ANALYSE ANALYZE AND ANY ARRAY AS ASC ASYMMETRIC BOTH CASE CAST CHECK COLLATE COLUMN CONSTRAINT CREATE \
    CURRENT_CATALOG CURRENT_DATE CURRENT_ROLE CURRENT_TIME CURRENT_TIMESTAMP CURRENT_USER DEFAULT DEFERRABLE DESC \
    DISTINCT DO ELSE END EXCEPT FALSE FETCH FOR FOREIGN FROM GRANT GROUP HAVING IN INITIALLY INTERSECT INTO \
    LATERAL LEADING LIMIT LOCALTIME LOCALTIMESTAMP NOT NULL OFFSET ON ONLY OR ORDER PLACING PRIMARY REFERENCES \
    RETURNING SELECT SESSION_USER SOME SYMMETRIC TABLE THEN TO TRAILING TRUE UNION UNIQUE USER USING VARIADIC WHEN \
    WHERE WINDOW WITH";
/// These can name a function or a type, but no column or table.
const FUNCTIONS_ONLY: &str = "\
    AUTHORIZATION BINARY COLLATION CONCURRENTLY CROSS CURRENT_SCHEMA FREEZE FULL ILIKE INNER IS ISNULL JOIN LEFT \
    LIKE NATURAL NOTNULL OUTER OVERLAPS RIGHT SIMILAR TABLESAMPLE VERBOSE";
/// These can name a column or a table, but no function or type.
const NAMES_ONLY: &str = "\
    BETWEEN BIGINT BIT BOOLEAN CHAR CHARACTER COALESCE DEC DECIMAL EXISTS EXTRACT FLOAT GREATEST GROUPING INOUT \
    INT INTEGER INTERVAL LEAST NATIONAL NCHAR NONE NORMALIZE NULLIF NUMERIC OUT OVERLAY POSITION PRECISION REAL \
    ROW SETOF SMALLINT SUBSTRING TIME TIMESTAMP TREAT TRIM VALUES VARCHAR XMLATTRIBUTES XMLCONCAT XMLELEMENT \
    XMLEXISTS XMLFOREST XMLNAMESPACES XMLPARSE XMLPI XMLROOT XMLSERIALIZE XMLTABLE";
/// These can name a result column only after AS.
const NEEDING_AS: &str = "\
    ARRAY AS CHAR CHARACTER CREATE DAY EXCEPT FETCH FILTER FOR FROM GRANT GROUP HAVING HOUR INTERSECT INTO ISNULL \
    LIMIT MINUTE MONTH NOTNULL OFFSET ON ORDER OVER OVERLAPS PRECISION RETURNING SECOND TO UNION VARYING WHERE \
    WINDOW WITH WITHIN WITHOUT YEAR";

/// The grammar spells these operators out.
const PLAIN_OPERATORS: &str = "+ - * / % ^ < > = <= >= <>";
/// Only an operator that has one of these characters may end with a sign.
const RARE_SYMBOLS: &str = "~!@#%^&|`?";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Name,
    Function,
    Label,
    BareLabel,
    Quoted,
    String,
    Bits,
    Number,
    Integer,
    Parameter,
    Operator,
    /// An operator that our lexer cuts into several tokens.
    LongOperator,
}

impl Class {
    pub fn named(name: &str) -> Option<Class> {
        Some(match name {
            "<name>" => Class::Name,
            "<function>" => Class::Function,
            "<label>" => Class::Label,
            "<bare_label>" => Class::BareLabel,
            "<quoted>" => Class::Quoted,
            "<string>" => Class::String,
            "<bits>" => Class::Bits,
            "<number>" => Class::Number,
            "<integer>" => Class::Integer,
            "<parameter>" => Class::Parameter,
            "<operator>" => Class::Operator,
            "<long_operator>" => Class::LongOperator,
            _ => return None,
        })
    }
}

pub(super) struct Lexeme<'a> {
    /// The token that it begins with.
    pub token: Token<'a>,
    /// A symbol, or a word in upper case. It is empty for a constant and a quoted name.
    pub text: String,
    pub classes: Vec<Class>,
}

pub(super) fn lexemes<'a>(tokens: &[Token<'a>]) -> Vec<Lexeme<'a>> {
    let mut all = Vec::<Lexeme<'a>>::with_capacity(tokens.len());
    for (at, &token) in tokens.iter().enumerate() {
        let (text, classes) = classify(&token);
        match all.last_mut() {
            Some(last) if tokens[at - 1].end() == token.start && continues(&last.text, &text) => {
                last.text.push_str(&text);
                last.classes = vec![Class::LongOperator];
            }
            _ => all.push(Lexeme { token, text, classes }),
        }
    }
    all
}

fn classify(token: &Token) -> (String, Vec<Class>) {
    let classes = match token.kind {
        Kind::Word => {
            let text = token.text.to_ascii_uppercase();
            let is_reserved = has(RESERVED, &text);
            let classes = [
                Some(Class::Label),
                (!has(NEEDING_AS, &text)).then_some(Class::BareLabel),
                (!is_reserved && !has(FUNCTIONS_ONLY, &text)).then_some(Class::Name),
                (!is_reserved && !has(NAMES_ONLY, &text)).then_some(Class::Function),
            ];
            return (text, classes.into_iter().flatten().collect());
        }
        Kind::QuotedName if token.is("\"\"") => Vec::new(),
        Kind::QuotedName => vec![Class::Quoted, Class::Label, Class::BareLabel, Class::Name, Class::Function],
        Kind::String | Kind::NationalString => vec![Class::String],
        Kind::BitString => vec![Class::Bits],
        Kind::Number if token.text.parse::<i32>().is_ok() => vec![Class::Number, Class::Integer],
        Kind::Number => vec![Class::Number],
        Kind::Parameter => vec![Class::Parameter],
        kind => {
            let text = if token.is("!=") { "<>" } else { token.text }.to_owned();
            let class = (kind == Kind::Operator && !has(PLAIN_OPERATORS, &text)).then_some(Class::Operator);
            return (text, class.into_iter().collect());
        }
    };
    (String::new(), classes)
}

fn has(list: &str, word: &str) -> bool {
    list.split(' ').any(|own| own == word)
}

fn is_operator(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| RARE_SYMBOLS.contains(c) || "+-*/<>=".contains(c))
}

fn continues(operator: &str, next: &str) -> bool {
    is_operator(next)
        && is_operator(operator)
        && (!matches!(next, "+" | "-") || operator.contains(|c| RARE_SYMBOLS.contains(c)))
}
