//! Generated SQL is text with marked parts, which may nest. The marks say which constants can become parameters, what only one kind of
//! server gets, and how the statement can be simplified while it stays valid and keeps a single right answer.

/// A part is `OPEN`, its label, `BODY`, its text and `CLOSE`.
const OPEN: char = '\x01';
const BODY: char = '\x02';
const CLOSE: char = '\x03';

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    Seriatim,
    Postgres,
}

fn part(label: &str, text: &str) -> String {
    format!("{OPEN}{label}{BODY}{text}{CLOSE}")
}

/// Text that can be left out.
pub fn optional(text: impl AsRef<str>) -> String {
    part("optional", text.as_ref())
}

/// Text that can be left out together with all other text that belongs to this name.
pub fn belonging(name: &str, text: impl AsRef<str>) -> String {
    part(&format!("of {name}"), text.as_ref())
}

/// An expression, which can give way to NULL or to one of the same type inside it.
pub fn expression(ty: &str, text: &str) -> String {
    part(&format!("value {ty}"), text)
}

/// A query, which can give way to one inside it.
pub fn query(text: &str) -> String {
    part("query", text)
}

pub fn ours(text: impl AsRef<str>) -> String {
    part("ours", &inline(text.as_ref(), Dialect::Seriatim))
}

pub fn theirs(text: impl AsRef<str>) -> String {
    part("theirs", &inline(text.as_ref(), Dialect::Postgres))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Constant<'a> {
    /// Copies of one constant become one parameter.
    pub id: usize,
    pub ty: &'a str,
    /// Otherwise the server infers the type.
    pub is_cast: bool,
    pub value: Option<&'a str>,
}

impl<'a> Constant<'a> {
    pub fn marked(self) -> String {
        part(&format!("constant {} {} {}", self.id, self.is_cast, self.ty), self.value.unwrap_or("NULL"))
    }

    fn read(label: &'a str, text: &'a str) -> Option<Constant<'a>> {
        let mut words = label.strip_prefix("constant ")?.splitn(3, ' ');
        let (id, is_cast, ty) = (words.next()?.parse().ok()?, words.next()? == "true", words.next()?);
        Some(Constant { id, ty, is_cast, value: Some(text).filter(|text| *text != "NULL") })
    }

    pub fn literal(self) -> String {
        let is_number = |text: &str| {
            ["int2", "int4", "int8", "float8", "numeric"].contains(&self.ty)
                && text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')
        };
        match self.value {
            None => self.cast("NULL".to_owned()),
            Some(text) if is_number(text) && (!self.is_cast || self.ty == "int4") => text.to_owned(),
            Some(text) => self.cast(format!("'{}'", text.replace('\'', "''"))),
        }
    }

    fn cast(self, text: String) -> String {
        if self.is_cast { format!("{text}::{}", self.ty) } else { text }
    }
}

/// The SQL with its constants as literals.
pub fn inline(marked: &str, dialect: Dialect) -> String {
    render(marked, dialect, Constant::literal)
}

/// The SQL with `$1`, `$2` and so on, and these parameters.
pub fn with_parameters(marked: &str, dialect: Dialect) -> (String, Vec<Constant<'_>>) {
    let mut parameters = Vec::new();
    let sql = render(marked, dialect, |constant| {
        let index = parameters.iter().position(|known| *known == constant).unwrap_or(parameters.len());
        if index == parameters.len() {
            parameters.push(constant);
        }
        constant.cast(format!("${}", index + 1))
    });
    (sql, parameters)
}

/// The same with a cast on every constant.
pub fn with_casts(marked: &str) -> String {
    let constants = parts(marked).into_iter().filter(|(label, _)| label.starts_with("constant "));
    constants.fold(marked.to_owned(), |text, (label, _)| text.replace(label, &label.replace(" false ", " true ")))
}

fn render<'a>(marked: &'a str, dialect: Dialect, mut spell: impl FnMut(Constant<'a>) -> String) -> String {
    let hidden = if dialect == Dialect::Postgres { "ours" } else { "theirs" };
    let mut sql = String::new();
    for piece in marked.split(OPEN) {
        let (label, rest) = piece.split_once(BODY).unwrap_or(("", piece));
        let mut texts = rest.split(CLOSE);
        let first = texts.next().unwrap_or_default();
        match Constant::read(label, first) {
            Some(constant) => sql += &spell(constant),
            None if label == hidden => (),
            None => sql += first,
        }
        sql.extend(texts);
    }
    // Every row begins with a comma, so that the first one is optional too.
    sql.replace("VALUES , ", "VALUES ")
}

/// The label and the whole marked text of each part, outer ones first.
fn parts(marked: &str) -> Vec<(&str, &str)> {
    let (mut parts, mut open) = (Vec::new(), Vec::new());
    for (at, mark) in marked.match_indices([OPEN, CLOSE]) {
        if mark.starts_with(OPEN) {
            open.push((parts.len(), at));
            parts.push((marked[at + 1..].split(BODY).next().unwrap_or_default(), ""));
        } else if let Some((index, start)) = open.pop() {
            parts[index].1 = &marked[start..=at];
        }
    }
    parts
}

/// Pairs of a part and something simpler. All copies of the part must be replaced together, because a key stands in several clauses.
pub fn simplifications(marked: &str) -> Vec<(&str, String)> {
    let mut found = Vec::new();
    for (label, whole) in parts(marked) {
        let mut simpler = match label.split_once(' ').unwrap_or((label, "")) {
            ("optional", _) => vec![String::new()],
            ("value", "bool") => vec!["true".to_owned(), "false".to_owned()],
            ("value", ty) => vec![format!("NULL::{ty}")],
            ("query", _) => Vec::new(),
            _ => continue,
        };
        let inside = parts(whole).into_iter().skip(1).filter(|(other, _)| *other == label && label != "optional");
        simpler.extend(inside.map(|(_, inner)| inner.to_owned()));
        found.extend(simpler.into_iter().map(|simpler| (whole, simpler)));
    }
    found
}

/// The names that text belongs to.
pub fn owners(marked: &str) -> impl Iterator<Item = &str> {
    parts(marked).into_iter().filter_map(|(label, _)| label.strip_prefix("of "))
}

pub fn without(marked: &str, owner: &str) -> String {
    let owned = parts(marked).into_iter().filter(|(label, _)| label.strip_prefix("of ") == Some(owner));
    owned.fold(marked.to_owned(), |rest, (_, whole)| rest.replace(whole, ""))
}
