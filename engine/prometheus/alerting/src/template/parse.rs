//! The tree of a template, and its parser. A variable becomes the number of its slot in the frame of its template.

use super::lex::{self, Piece, Token};
use super::value::{ALERT_FIELDS, Result, TEXT_BYTES_MAX, Value};
use std::collections::{BTreeMap, VecDeque};

/// Of blocks and parentheses.
const DEPTH_MAX: usize = 32;
const VARIABLES_MAX: usize = 256;

pub(crate) struct Template<'a> {
    /// Its frame starts with `$` and the variables of [`ALERT_FIELDS`].
    pub(super) body: Vec<Node<'a>>,
    /// Their frames start with `$`.
    pub(super) definitions: BTreeMap<String, Vec<Node<'a>>>,
}

pub(super) enum Node<'a> {
    Text(&'a str),
    /// It prints its value, unless it sets a variable.
    Action(Pipeline<'a>),
    /// `if` with its `else if`s, or `with` with its `else with`s.
    Choice {
        sets_dot: bool,
        branches: Vec<(Pipeline<'a>, Vec<Node<'a>>)>,
        otherwise: Vec<Node<'a>>,
    },
    Range {
        over: Pipeline<'a>,
        body: Vec<Node<'a>>,
        otherwise: Vec<Node<'a>>,
    },
    Call {
        name: String,
        dot: Option<Pipeline<'a>>,
    },
    Break,
    Continue,
}

pub(super) struct Pipeline<'a> {
    /// The variables that get its value. Only `range` may have two.
    pub slots: Vec<usize>,
    /// There is at least one. Each passes its value to the next as its last argument.
    pub commands: Vec<Command<'a>>,
}

pub(super) struct Command<'a> {
    pub head: Operand<'a>,
    pub arguments: Vec<Operand<'a>>,
}

pub(super) struct Operand<'a> {
    pub term: Term<'a>,
    pub fields: Vec<&'a str>,
}

pub(super) enum Term<'a> {
    Dot,
    Variable(usize),
    Constant(Value),
    Function(&'static str),
    Parenthesized(Pipeline<'a>),
}

impl<'a> Template<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Template<'a>> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("it is longer than {TEXT_BYTES_MAX} bytes"));
        }
        let mut parser = Parser {
            pieces: lex::pieces(text)?.into_iter(),
            tokens: VecDeque::new(),
            variables: std::iter::once("$").chain(ALERT_FIELDS.map(|field| field.1)).collect(),
            definitions: BTreeMap::new(),
            depth: 0,
            is_in_range: false,
        };
        match parser.list()? {
            (body, None) => Ok(Template { body, definitions: parser.definitions }),
            (_, Some(keyword)) => Err(format!("{keyword:?} belongs to no block")),
        }
    }
}

struct Parser<'a> {
    pieces: std::vec::IntoIter<Piece<'a>>,
    /// What is left of the current action.
    tokens: VecDeque<Token<'a>>,
    /// Those in scope, by slot.
    variables: Vec<&'a str>,
    definitions: BTreeMap<String, Vec<Node<'a>>>,
    depth: usize,
    is_in_range: bool,
}

impl<'a> Parser<'a> {
    /// The nodes up to `end` or `else`, and which of them it was. The rest of that action is left in `tokens`.
    fn list(&mut self) -> Result<(Vec<Node<'a>>, Option<&'static str>)> {
        self.end_action()?;
        self.descend()?;
        let (scope, mut nodes) = (self.variables.len(), Vec::new());
        let closing = loop {
            match self.pieces.next() {
                None => break None,
                Some(Piece::Text(text)) => nodes.push(Node::Text(text)),
                Some(Piece::Action(tokens)) => {
                    self.tokens = tokens;
                    match self.keyword() {
                        Some(keyword @ ("end" | "else")) => break Some(keyword),
                        Some(keyword) => nodes.extend(self.statement(keyword)?),
                        None => nodes.push(Node::Action(self.pipeline(1)?)),
                    }
                    self.end_action()?;
                }
            }
        };
        self.variables.truncate(scope);
        self.depth -= 1;
        Ok((nodes, closing))
    }

    /// The nodes of a block, and whether `else` follows them.
    fn branch(&mut self, keyword: &str) -> Result<(Vec<Node<'a>>, bool)> {
        let (nodes, closing) = self.list()?;
        Ok((nodes, closing.ok_or_else(|| format!("{keyword:?} lacks its \"end\""))? == "else"))
    }

    fn last_branch(&mut self, keyword: &str) -> Result<Vec<Node<'a>>> {
        match self.branch(keyword)? {
            (nodes, false) => Ok(nodes),
            (_, true) => Err(format!("unexpected \"else\" in {keyword:?}")),
        }
    }

    fn statement(&mut self, keyword: &'static str) -> Result<Option<Node<'a>>> {
        let scope = self.variables.len();
        let node = match keyword {
            "if" | "with" => self.choice(keyword)?,
            "range" => self.range()?,
            "break" if self.is_in_range => Node::Break,
            "continue" if self.is_in_range => Node::Continue,
            "define" if self.depth == 1 => {
                let name = self.template_name()?;
                return self.define(name, keyword).map(|()| None);
            }
            "template" | "block" => {
                let name = self.template_name()?;
                let dot = if self.tokens.is_empty() { None } else { Some(self.pipeline(0)?) };
                if keyword == "block" {
                    self.define(name.clone(), keyword)?;
                }
                Node::Call { name, dot }
            }
            _ => return Err(format!("{keyword:?} is not allowed in this place")),
        };
        self.variables.truncate(scope);
        Ok(Some(node))
    }

    fn choice(&mut self, keyword: &'static str) -> Result<Node<'a>> {
        let mut branches = Vec::new();
        let otherwise = loop {
            let condition = self.pipeline(1)?;
            let (nodes, has_else) = self.branch(keyword)?;
            branches.push((condition, nodes));
            if !has_else {
                break Vec::new();
            }
            if !self.skip(&Token::Keyword(keyword)) {
                break self.last_branch(keyword)?;
            }
        };
        Ok(Node::Choice { sets_dot: keyword == "with", branches, otherwise })
    }

    fn range(&mut self) -> Result<Node<'a>> {
        let over = self.pipeline(2)?;
        let was_in_range = std::mem::replace(&mut self.is_in_range, true);
        let (body, has_else) = self.branch("range")?;
        self.is_in_range = was_in_range;
        let otherwise = if has_else { self.last_branch("range")? } else { Vec::new() };
        Ok(Node::Range { over, body, otherwise })
    }

    fn template_name(&mut self) -> Result<String> {
        match self.tokens.pop_front() {
            Some(Token::Constant(Value::Text(name))) => Ok(name.to_string()),
            _ => Err("the name of a template must be a quoted text".to_owned()),
        }
    }

    fn define(&mut self, name: String, keyword: &str) -> Result<()> {
        let outer = (std::mem::replace(&mut self.variables, vec!["$"]), std::mem::take(&mut self.is_in_range));
        let body = self.last_branch(keyword)?;
        (self.variables, self.is_in_range) = outer;
        match self.definitions.insert(name.clone(), body) {
            Some(_) => Err(format!("the template {name:?} is defined twice")),
            None => Ok(()),
        }
    }

    fn pipeline(&mut self, variables_max: usize) -> Result<Pipeline<'a>> {
        let (names, sign) = match *self.tokens.make_contiguous() {
            [Token::Variable(name), Token::Sign(sign @ (":=" | "=")), ..] => (vec![name], sign),
            [Token::Variable(key), Token::Sign(","), Token::Variable(name), Token::Sign(sign @ (":=" | "=")), ..] => {
                (vec![key, name], sign)
            }
            _ => (Vec::new(), ""),
        };
        if names.len() > variables_max {
            return Err("an action sets too many variables".to_owned());
        }
        self.tokens.drain(..2 * names.len());
        let mut commands = vec![self.command()?];
        while self.skip(&Token::Sign("|")) && !matches!(self.tokens.front(), None | Some(Token::Sign(")"))) {
            let command = self.command()?;
            if command.head.fields.is_empty() && matches!(command.head.term, Term::Dot | Term::Constant(_)) {
                return Err("a function must follow \"|\"".to_owned());
            }
            commands.push(command);
        }
        let slots = names.into_iter().map(|name| if sign == "=" { self.slot(name) } else { self.declare(name) });
        Ok(Pipeline { slots: slots.collect::<Result<_>>()?, commands })
    }

    fn command(&mut self) -> Result<Command<'a>> {
        let (head, mut arguments) = (self.operand()?, Vec::new());
        while !matches!(self.tokens.front(), None | Some(Token::Sign("|" | ")"))) {
            arguments.push(self.operand()?);
        }
        Ok(Command { head, arguments })
    }

    fn operand(&mut self) -> Result<Operand<'a>> {
        let mut fields = Vec::new();
        let term = match self.tokens.pop_front().ok_or("an action lacks a value")? {
            Token::Dot => Term::Dot,
            Token::Field(name) | Token::Chained(name) => {
                fields.push(name);
                Term::Dot
            }
            Token::Variable(name) => Term::Variable(self.slot(name)?),
            Token::Constant(value) => Term::Constant(value),
            Token::Function(name) => Term::Function(name),
            Token::Sign("(") => {
                self.descend()?;
                let pipeline = self.pipeline(1)?;
                self.depth -= 1;
                if !self.skip(&Token::Sign(")")) {
                    return Err("a parenthesis is not closed".to_owned());
                }
                Term::Parenthesized(pipeline)
            }
            Token::Keyword(word) | Token::Sign(word) => return Err(format!("unexpected {word:?} in an action")),
        };
        while let Some(&Token::Chained(name)) = self.tokens.front() {
            fields.push(name);
            self.tokens.pop_front();
        }
        Ok(Operand { term, fields })
    }

    fn declare(&mut self, name: &'a str) -> Result<usize> {
        if self.variables.len() == VARIABLES_MAX {
            return Err(format!("it has more than {VARIABLES_MAX} variables"));
        }
        self.variables.push(name);
        Ok(self.variables.len() - 1)
    }

    fn slot(&self, name: &str) -> Result<usize> {
        self.variables
            .iter()
            .rposition(|known| *known == name)
            .ok_or_else(|| format!("the variable {name} is not defined"))
    }

    fn keyword(&mut self) -> Option<&'static str> {
        let &Token::Keyword(keyword) = self.tokens.front()? else { return None };
        self.tokens.pop_front();
        Some(keyword)
    }

    fn skip(&mut self, token: &Token<'a>) -> bool {
        self.tokens.front() == Some(token) && self.tokens.pop_front().is_some()
    }

    fn end_action(&self) -> Result<()> {
        match self.tokens.front() {
            None => Ok(()),
            Some(Token::Keyword(word) | Token::Sign(word)) => Err(format!("unexpected {word:?} in an action")),
            Some(_) => Err("an action has a value where it should end".to_owned()),
        }
    }

    fn descend(&mut self) -> Result<()> {
        self.depth += 1;
        if self.depth > DEPTH_MAX { Err(format!("it has more than {DEPTH_MAX} levels")) } else { Ok(()) }
    }
}
