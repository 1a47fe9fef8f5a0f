//! Makes queries from texts: with operators, from plain words, from a phrase, and from what people type into a search box.

use super::{Operator, Query, Term, check_depth};
use crate::forms::{TextReader, check_length};
use crate::tokens::is_space;
use crate::{Configuration, Weight};
use proto::Result;

const OPERATORS: &str = "!&|()<";

impl Query {
    /// The operands are lexemes.
    ///
    /// # Errors
    /// `42601`.
    pub fn parse(text: &str) -> Result<Query> {
        with_operators(text, |term| check_length(&term.lexeme).map(|()| Query::of(term)))
    }

    /// `to_tsquery`. Each operand is a phrase.
    pub fn of_expression(configuration: Configuration, text: &str) -> Result<Query> {
        with_operators(text, |term| phrase(configuration, &term.lexeme, &term))
    }

    /// `plainto_tsquery`.
    pub fn of_words(configuration: Configuration, text: &str) -> Result<Query> {
        configuration.lexemes(text).try_fold(Query::default(), |all, (lexeme, _)| {
            all.joined(Operator::And, Query::of(Term { lexeme: lexeme.into_owned(), ..Term::default() }))
        })
    }

    /// `phraseto_tsquery`.
    pub fn of_phrase(configuration: Configuration, text: &str) -> Result<Query> {
        phrase(configuration, text, &Term::default())
    }

    /// `websearch_to_tsquery`, which has no syntax errors.
    pub fn of_search_box(configuration: Configuration, text: &str) -> Result<Query> {
        let is_ignored = |c| is_space(c) || OPERATORS.contains(c);
        let mut reader = TextReader::new("tsquery", text);
        let (mut alternatives, mut current) = (Query::default(), Query::default());
        while !reader.rest.is_empty() {
            let signs = reader.take_while(|c| c == '-' || is_ignored(c));
            let operand = if reader.take('"') {
                let quoted = reader.take_while(|c| c != '"');
                reader.take('"');
                quoted
            } else {
                let mut is_first = true;
                reader.take_while(|c| std::mem::take(&mut is_first) || !(c == ':' || c == '"' || is_ignored(c)))
            };
            let operand =
                signs.matches('-').try_fold(Query::of_phrase(configuration, operand)?, |it, _| it.negated())?;
            current = current.joined(Operator::And, operand)?;
            reader.take_while(is_ignored);
            if let Some(rest) = after_or(reader.rest) {
                reader.rest = rest;
                alternatives = alternatives.joined(Operator::Or, std::mem::take(&mut current))?;
            }
        }
        alternatives.joined(Operator::Or, current)
    }
}

/// The word `or` is an operator if something follows it.
fn after_or(text: &str) -> Option<&str> {
    let (_, rest) = text.split_at_checked(2).filter(|(word, _)| word.eq_ignore_ascii_case("or"))?;
    let mut chars = rest.chars();
    chars.next().filter(|c| !c.is_alphanumeric() && !"-_".contains(*c))?;
    chars.any(|c| !is_space(c)).then_some(rest)
}

/// Each lexeme gets the modifiers of `model`.
fn phrase(configuration: Configuration, text: &str, model: &Term) -> Result<Query> {
    let (mut all, mut last) = (Query::default(), None);
    for (lexeme, position) in configuration.lexemes(text) {
        let operator = Operator::followed_by(position - last.replace(position).unwrap_or(position))?;
        all = all.joined(operator, Query::of(Term { lexeme: lexeme.into_owned(), ..*model }))?;
    }
    Ok(all)
}

/// What waits for the operand that is being read.
enum Pending {
    Parenthesis,
    Not,
    Left(Operand, Operator),
}

fn with_operators(text: &str, of_term: impl Fn(Term) -> Result<Query>) -> Result<Query> {
    let (mut reader, mut pending) = (TextReader::new("tsquery", text), Vec::new());
    if reader.peek().is_none() {
        return Ok(Query::default());
    }
    loop {
        while let Some(sign @ ('!' | '(')) = reader.peek() {
            reader.take(sign);
            pending.push(if sign == '!' { Pending::Not } else { Pending::Parenthesis });
            // A level of a printed query has an operator and a parenthesis.
            check_depth(pending.len() / 2)?;
        }
        let mut operand = Operand { query: of_term(read_term(&mut reader)?)?, gaps: [0; 2] };
        while reader.peek().is_some() && reader.take(')') {
            operand = operand.reduced(&mut pending, 0)?;
            pending.pop().ok_or_else(|| reader.error("syntax error"))?;
        }
        if reader.rest.is_empty() {
            let whole = operand.reduced(&mut pending, 0)?;
            return if pending.is_empty() { Ok(whole.query) } else { Err(reader.error("syntax error")) };
        }
        let operator = read_operator(&mut reader)?;
        operand = operand.reduced(&mut pending, operator.precedence())?;
        pending.push(Pending::Left(operand, operator));
    }
}

fn read_term(reader: &mut TextReader) -> Result<Term> {
    let lexeme = match reader.peek() {
        None => return Err(reader.error("no operand")),
        Some(':') => return Err(reader.error("syntax error")),
        Some(_) => reader.word(OPERATORS)?,
    };
    let modifiers = if reader.take(':') { reader.take_while(|c| c == '*' || Weight::of(c).is_some()) } else { "" };
    let weights = modifiers.chars().filter_map(Weight::of).fold(0, |bits, weight| bits | 1 << weight as u8);
    Ok(Term { lexeme, is_prefix: modifiers.contains('*'), weights })
}

fn read_operator(reader: &mut TextReader) -> Result<Operator> {
    if reader.take('&') {
        return Ok(Operator::And);
    }
    if reader.take('|') {
        return Ok(Operator::Or);
    }
    if reader.take('<') {
        let digits = if reader.take('-') { "1" } else { reader.take_while(|c| c.is_ascii_digit()) };
        if !digits.is_empty() && reader.take('>') {
            return Operator::followed_by(digits.parse().unwrap_or(u16::MAX));
        }
    }
    Err(reader.error("syntax error"))
}

/// A part of a query from which stop words are gone. They still count in the distances of the phrase around it.
struct Operand {
    query: Query,
    /// The distances that were removed at its start and at its end. Of an empty query, both are its whole length.
    gaps: [usize; 2],
}

impl Operand {
    /// Applies the operators since the last parenthesis that have at least this precedence.
    fn reduced(mut self, pending: &mut Vec<Pending>, precedence: u8) -> Result<Operand> {
        loop {
            self = match pending.pop() {
                Some(Pending::Not) => Operand { query: self.query.negated()?, ..self },
                Some(Pending::Left(left, operator)) if operator.precedence() >= precedence => {
                    left.joined(operator, self)?
                }
                other => {
                    pending.extend(other);
                    return Ok(self);
                }
            };
        }
    }

    fn joined(self, mut operator: Operator, right: Operand) -> Result<Operand> {
        let gaps = match (operator, self.query.root.is_some(), right.query.root.is_some()) {
            (Operator::FollowedBy(distance), has_left, has_right) => {
                let between = self.gaps[1] + usize::from(distance) + right.gaps[0];
                operator = Operator::followed_by(between)?;
                [if has_left { self.gaps[0] } else { between }, if has_right { right.gaps[1] } else { between }]
            }
            (_, true, false) => self.gaps,
            (_, false, has_right) if has_right || self.gaps == right.gaps => right.gaps,
            _ => [0; 2],
        };
        Ok(Operand { query: self.query.joined(operator, right.query)?, gaps })
    }
}
