//! InfluxDB's line protocol, as the HTTP port and `seriatim import` read and `write` it.
//!
//! The syntax: `measurement[,tag=value…] field=value[,…] [time]`. A backslash takes their meaning from commas, blanks and equals
//! signs, in the name of a measurement or field also from quotes, and within a string from quotes and itself; elsewhere it is a
//! character.
//!
//! Invariants
//! - A line that is wrong does not keep the following lines from being read.
//! - Names, values and the number of keys in a line are bounded.

pub mod export;
mod write;

use std::borrow::Cow;
use std::collections::HashSet;

pub const TIME: &str = "time";
/// All tags or labels as one text: the space column.
pub const SERIES: &str = "_series";
/// What `time` is too coarse for.
pub const NANOS: &str = "_nanos";
pub const KEY: [&str; 3] = [SERIES, TIME, NANOS];

/// Of tables and columns.
pub const NAME_BYTES_MAX: usize = 63;
const STRING_BYTES_MAX: usize = 1 << 20;
/// Tags and fields, in a line and in a table.
pub const KEYS_MAX: usize = 1597;

/// What is wrong with a line.
pub type Result<T> = std::result::Result<T, &'static str>;
pub const OPEN_STRING: &str = "unbalanced quotes";

#[derive(Debug, Clone, PartialEq)]
pub enum Value<'a> {
    Float(f64),
    Integer(i64),
    Unsigned(u64),
    Boolean(bool),
    Text(Cow<'a, str>),
}

#[derive(Debug, Default)]
pub struct Line<'a> {
    /// From 1.
    pub number: usize,
    pub measurement: Cow<'a, str>,
    /// By their names.
    pub tags: Vec<(Cow<'a, str>, Cow<'a, str>)>,
    pub fields: Vec<(Cow<'a, str>, Value<'a>)>,
    pub time_ns: i64,
}

impl Line<'_> {
    /// Gives a suffix to each field whose name belongs to a tag of its line or to a column of the key.
    ///
    /// # Errors
    /// For names that cannot be columns.
    pub fn name_columns(&mut self) -> Result<()> {
        let Line { tags, fields, .. } = self;
        if tags.iter().any(|(name, _)| KEY.contains(&&**name)) {
            return Err("time, _series and _nanos cannot be tags");
        }
        let is_tag = |name: &str| tags.binary_search_by(|(tag, _)| str::cmp(tag, name)).is_ok();
        let is_taken = |name: &str| KEY.contains(&name) || is_tag(name);
        if !fields.iter().any(|(name, _)| is_taken(name)) {
            return Ok(());
        }
        let sent = fields.iter().map(|(name, _)| name.to_string()).collect::<HashSet<_>>();
        for (name, _) in fields.iter_mut().filter(|(name, _)| is_taken(name)) {
            let renamed = format!("{name}_field");
            if renamed.len() > NAME_BYTES_MAX || is_tag(&renamed) || sent.contains(&renamed) {
                return Err("a field needs the suffix _field, and that name is taken or too long");
            }
            *name = Cow::Owned(renamed);
        }
        Ok(())
    }

    /// Appends its value of [`SERIES`].
    #[inline]
    pub fn push_series(&self, series: &mut String) {
        for (at, (name, value)) in self.tags.iter().enumerate() {
            series.extend((at > 0).then_some(','));
            push_escaped(series, name);
            series.push('=');
            push_escaped(series, value);
        }
    }
}

pub struct Lines<'a> {
    rest: &'a [u8],
    number: usize,
    /// `None`: each time has the unit that its size suggests.
    unit_ns: Option<i64>,
    /// For lines without a time.
    now_ns: i64,
}

impl<'a> Lines<'a> {
    pub fn new(body: &'a [u8], unit_ns: Option<i64>, now_ns: i64) -> Lines<'a> {
        Lines { rest: body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body), number: 1, unit_ns, now_ns }
    }

    /// The next one; `None` at the end.
    pub fn read(&mut self, line: &mut Line<'a>) -> Option<Result<()>> {
        loop {
            self.skip_blanks();
            let (start, is_point) = (self.rest, !matches!(self.rest.first()?, b'#' | b'\n'));
            line.number = self.number;
            let read = is_point.then(|| self.point(line));
            self.rest = memchr::memchr(b'\n', self.rest).map_or(&[], |end| &self.rest[end + 1..]);
            let text = &start[..start.len() - self.rest.len()];
            self.number += memchr::memchr_iter(b'\n', text).count();
            match read {
                None | Some(Err(_)) if text.trim_ascii().contains(&b'\r') && !text.trim_ascii().contains(&b'\n') => {
                    return Some(Err("lines must end with a line feed, not with a carriage return alone"));
                }
                None => {}
                read => return read,
            }
        }
    }

    /// A line that is wrong is still read to its end if that can be found: what its strings hold must not be taken for lines.
    fn point(&mut self, line: &mut Line<'a>) -> Result<()> {
        line.tags.clear();
        line.fields.clear();
        let mut sound = self.name(b", ", b",= \"").map(|name| line.measurement = name);
        while self.takes(b',') {
            let (key, has_value, value) = (self.name(b",= ", b",= "), self.takes(b'='), self.word(b", ", b",= "));
            let value = value
                .and_then(|value| if has_value && !value.is_empty() { Ok(value) } else { Err("missing tag value") });
            sound = sound.and_then(|()| push(&mut line.tags, (key?, value?)));
        }
        self.skip_blanks();
        loop {
            let key = self.name(b",= ", b",= \"");
            if !self.takes(b'=') {
                return sound.and(Err("missing fields, or a field without a value"));
            }
            let value = self.value();
            sound = sound.and_then(|()| push(&mut line.fields, (key?, value?)));
            if !self.takes(b',') {
                break;
            }
        }
        sound?;
        self.skip_blanks();
        line.time_ns = match &*self.word(b" \t\r", b"")? {
            "" => self.now_ns,
            time => {
                let time = time.parse::<i64>().map_err(|_| "bad timestamp")?;
                let unit_ns = self.unit_ns.unwrap_or_else(|| guessed_unit_ns(time));
                time.checked_mul(unit_ns).ok_or("time outside the years 1677 to 2262: is the precision right?")?
            }
        };
        self.skip_blanks();
        line.tags.sort_unstable();
        match self.rest.first() {
            _ if line.tags.windows(2).any(|pair| pair[0].0 == pair[1].0) => Err("duplicate tags"),
            None | Some(b'\n') => Ok(()),
            _ => Err("text behind the timestamp"),
        }
    }

    fn value(&mut self) -> Result<Value<'a>> {
        if self.takes(b'"') {
            return self.string().map(Value::Text);
        }
        let word = self.word(b", \t\r", b"")?;
        match (&*word, word.strip_suffix('i'), word.strip_suffix('u')) {
            ("t" | "T" | "true" | "True" | "TRUE", ..) => Ok(Value::Boolean(true)),
            ("f" | "F" | "false" | "False" | "FALSE", ..) => Ok(Value::Boolean(false)),
            (_, Some(digits), _) => digits.parse().map(Value::Integer).map_err(|_| "invalid integer"),
            (.., Some(digits)) => digits.parse().map(Value::Unsigned).map_err(|_| "invalid unsigned integer"),
            _ => word
                .parse()
                .ok()
                .filter(|float: &f64| float.is_finite())
                .map(Value::Float)
                .ok_or("invalid number or boolean"),
        }
    }

    /// Behind its first quote. It may have several lines. One that is not closed takes only its first with it.
    fn string(&mut self) -> Result<Cow<'a, str>> {
        let mut end = 0;
        loop {
            end += self.rest.get(end..).and_then(|rest| memchr::memchr2(b'"', b'\\', rest)).ok_or(OPEN_STRING)?;
            match self.rest[end..] {
                [b'\\', ..] => end += 2,
                [_] | [_, b',' | b' ' | b'\t' | b'\r' | b'\n', ..] => break,
                _ => return Err(OPEN_STRING),
            }
        }
        let text = &self.rest[..end];
        self.rest = &self.rest[end + 1..];
        unescaped(text, b"\"\\")
    }

    fn name(&mut self, ends: &[u8], escapable: &[u8]) -> Result<Cow<'a, str>> {
        match self.word(ends, escapable)? {
            name if name.is_empty() => Err("missing name"),
            name if name.len() > NAME_BYTES_MAX => Err("a name has more than 63 bytes"),
            name => Ok(name),
        }
    }

    #[inline(always)]
    fn word(&mut self, ends: &[u8], escapable: &[u8]) -> Result<Cow<'a, str>> {
        let mut end = 0;
        loop {
            match &self.rest[end..] {
                [b'\\', next, ..] if escapable.contains(next) => end += 2,
                [byte, ..] if *byte != b'\n' && ends.iter().all(|end| end != byte) => end += 1,
                _ => break,
            }
        }
        let word;
        (word, self.rest) = self.rest.split_at(end);
        unescaped(word, escapable)
    }

    fn takes(&mut self, byte: u8) -> bool {
        self.rest.strip_prefix(&[byte]).map(|rest| self.rest = rest).is_some()
    }

    fn skip_blanks(&mut self) {
        while self.takes(b' ') || self.takes(b'\t') || self.takes(b'\r') {}
    }
}

/// As InfluxDB 3 guesses it: the coarsest unit in which the time lies within 158 years of 1970.
fn guessed_unit_ns(time: i64) -> i64 {
    match time.unsigned_abs() / 1_000_000_000 {
        0..5 => 1_000_000_000,
        5..5_000 => 1_000_000,
        5_000..5_000_000 => 1_000,
        _ => 1,
    }
}

fn push<T>(list: &mut Vec<T>, item: T) -> Result<()> {
    (list.len() < KEYS_MAX).then(|| list.push(item)).ok_or("too many tags or fields")
}

fn unescaped<'a>(bytes: &'a [u8], escapable: &[u8]) -> Result<Cow<'a, str>> {
    if bytes.len() > STRING_BYTES_MAX {
        return Err("a value has more than 1 MiB");
    }
    let text = str::from_utf8(bytes).map_err(|_| "invalid UTF-8")?;
    if !bytes.iter().any(|byte| matches!(byte, b'\\' | 0)) {
        return Ok(Cow::Borrowed(text));
    }
    let (mut plain, mut chars) = (String::with_capacity(text.len()), text.chars().peekable());
    while let Some(char) = chars.next() {
        plain.push(
            chars.next_if(|next| char == '\\' && next.is_ascii() && escapable.contains(&(*next as u8))).unwrap_or(char),
        );
    }
    if plain.contains('\0') { Err("a NUL character") } else { Ok(Cow::Owned(plain)) }
}

/// So that different tags never give the same series. Stored rows depend on this form.
fn push_escaped(series: &mut String, text: &str) {
    let mut from = 0;
    for at in memchr::memchr3_iter(b',', b'=', b'\\', text.as_bytes()) {
        series.extend([&text[from..at], "\\"]);
        from = at;
    }
    series.push_str(&text[from..]);
}
