//! The options of a COPY statement, checked together as PostgreSQL checks them.

use proto::{Error, Result, SqlState};
use syntax::ast::{CopyValue, DefElem};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyFormat {
    Text,
    Csv,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyDirection {
    From,
    To,
}

/// How the data is spelled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CopyForm {
    Binary,
    Parquet,
    Delimited(CopyOptions),
}

/// What the first line is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeaderLine {
    Absent,
    /// Column names; not looked at on the way in.
    Present,
    /// Column names that must be those of the columns copied.
    Match,
}

/// Columns that FORCE_QUOTE names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Forced {
    All,
    Named(Vec<String>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyOptions {
    pub format: CopyFormat,
    pub delimiter: u8,
    pub null: String,
    pub header: HeaderLine,
    /// CSV only.
    pub quote: u8,
    /// CSV only.
    pub escape: u8,
    /// Columns quoted on the way out although they need not be.
    pub force_quote: Forced,
    /// Columns whose unquoted null string is that string.
    pub force_not_null: Vec<String>,
    /// Columns whose quoted null string is NULL.
    pub force_null: Vec<String>,
}

/// As written, before the defaults are known.
#[derive(Default)]
struct Written {
    binary: bool,
    format: Option<CopyFormat>,
    delimiter: Option<char>,
    null: Option<String>,
    header: Option<HeaderLine>,
    quote: Option<char>,
    escape: Option<char>,
    force_quote: Option<Forced>,
    force_not_null: Option<Vec<String>>,
    force_null: Option<Vec<String>>,
    encoding: Option<String>,
    freeze: Option<bool>,
}

impl CopyOptions {
    /// What COPY does without options.
    pub fn text() -> CopyOptions {
        CopyOptions {
            format: CopyFormat::Text,
            delimiter: b'\t',
            null: "\\N".to_owned(),
            header: HeaderLine::Absent,
            quote: b'"',
            escape: b'"',
            force_quote: Forced::Named(Vec::new()),
            force_not_null: Vec::new(),
            force_null: Vec::new(),
        }
    }

    pub fn csv() -> CopyOptions {
        CopyOptions { format: CopyFormat::Csv, delimiter: b',', null: String::new(), ..CopyOptions::text() }
    }
}

impl CopyForm {
    /// # Errors
    /// What PostgreSQL gives.
    pub fn parse(direction: CopyDirection, settings: &[DefElem<CopyValue>]) -> Result<CopyForm> {
        let is_parquet = |DefElem { name, value, .. }: &DefElem<CopyValue>| {
            name == "format" && matches!(value, CopyValue::Text(word) if word.eq_ignore_ascii_case("parquet"))
        };
        match settings.iter().any(is_parquet) {
            true if settings.len() == 1 => return Ok(CopyForm::Parquet),
            true => return Err(Error::new(SqlState::SYNTAX_ERROR, "cannot specify other options with FORMAT parquet")),
            false => {}
        }
        let mut written = Written::default();
        for setting in settings {
            written.take(setting)?;
        }
        match written.binary {
            true => written.check_binary().map(|()| CopyForm::Binary),
            false => written.check(direction).map(CopyForm::Delimited),
        }
    }
}

fn set<T>(field: &mut Option<T>, value: T) -> Result<()> {
    match field.replace(value) {
        None => Ok(()),
        Some(_) => Err(Error::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options")),
    }
}

fn header(present: bool) -> HeaderLine {
    if present { HeaderLine::Present } else { HeaderLine::Absent }
}

impl Written {
    fn take(&mut self, DefElem { name, value, .. }: &DefElem<CopyValue>) -> Result<()> {
        match name.as_str() {
            "format" => {
                let format = text(name, value)?;
                match format.to_ascii_lowercase().as_str() {
                    "text" => set(&mut self.format, CopyFormat::Text),
                    "csv" => set(&mut self.format, CopyFormat::Csv),
                    "binary" => self.set_binary(),
                    _ => Err(invalid(format!("COPY format \"{format}\" not recognized"))),
                }
            }
            "freeze" => set(&mut self.freeze, boolean(value).ok_or_else(|| not_boolean(name, ""))?),
            "delimiter" => set(&mut self.delimiter, character(name, value)?),
            "null" => set(&mut self.null, text(name, value)?.to_owned()),
            "header" => {
                let line = match value {
                    CopyValue::Text(word) if word.eq_ignore_ascii_case("match") => HeaderLine::Match,
                    value => header(boolean(value).ok_or_else(|| not_boolean(name, " or \"match\""))?),
                };
                set(&mut self.header, line)
            }
            "quote" => set(&mut self.quote, character(name, value)?),
            "escape" => set(&mut self.escape, character(name, value)?),
            "force_quote" if *value == CopyValue::All => set(&mut self.force_quote, Forced::All),
            "force_quote" => set(&mut self.force_quote, Forced::Named(columns(name, value)?)),
            "force_not_null" => set(&mut self.force_not_null, columns(name, value)?),
            "force_null" => set(&mut self.force_null, columns(name, value)?),
            "encoding" => set(&mut self.encoding, text(name, value)?.to_owned()),
            "on_error" | "reject_limit" | "log_verbosity" => {
                Err(Error::unsupported(format!("COPY with {}", name.to_ascii_uppercase()))
                    .hint("Copy into columns of text, and filter them with pg_input_is_valid."))
            }
            _ => Err(Error::new(SqlState::SYNTAX_ERROR, format!("option \"{name}\" not recognized"))),
        }
    }

    fn set_binary(&mut self) -> Result<()> {
        if self.binary || self.format.is_some() {
            return Err(Error::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options"));
        }
        self.binary = true;
        Ok(())
    }

    fn check_binary(&self) -> Result<()> {
        let refused = |what| Err(Error::new(SqlState::SYNTAX_ERROR, format!("cannot specify {what} in BINARY mode")));
        match self {
            _ if self.delimiter.is_some() => refused("DELIMITER"),
            _ if self.null.is_some() => refused("NULL"),
            _ if self.header.is_some() => {
                Err(unavailable("cannot specify HEADER in BINARY mode", "Leave HEADER out, or use FORMAT csv."))
            }
            _ if self.quote.is_some() => {
                Err(unavailable("COPY quote available only in CSV mode", "Add FORMAT csv, or leave the option out."))
            }
            _ if self.escape.is_some() => {
                Err(unavailable("COPY escape available only in CSV mode", "Add FORMAT csv, or leave the option out."))
            }
            _ => Ok(()),
        }
    }

    fn check(self, direction: CopyDirection) -> Result<CopyOptions> {
        let format = self.format.unwrap_or(CopyFormat::Text);
        let is_csv = format == CopyFormat::Csv;
        let defaults = if is_csv { CopyOptions::csv() } else { CopyOptions::text() };
        let delimiter = one_byte(self.delimiter, "delimiter")?.unwrap_or(defaults.delimiter);
        let null = self.null.unwrap_or(defaults.null);
        if matches!(delimiter, b'\n' | b'\r') {
            return Err(invalid("COPY delimiter cannot be newline or carriage return"));
        }
        if null.contains(['\n', '\r']) {
            return Err(invalid("COPY null representation cannot use newline or carriage return"));
        }
        // Bytes that text escapes give a meaning to.
        if !is_csv && b"\\.abcdefghijklmnopqrstuvwxyz0123456789".contains(&delimiter) {
            return Err(invalid(format!("COPY delimiter cannot be \"{}\"", char::from(delimiter))));
        }
        if !is_csv && self.quote.is_some() {
            return Err(unavailable(
                "COPY quote available only in CSV mode",
                "Add FORMAT csv, or leave the option out.",
            ));
        }
        let quote = one_byte(self.quote, "quote")?.unwrap_or(defaults.quote);
        if is_csv && delimiter == quote {
            return Err(invalid("COPY delimiter and quote must be different"));
        }
        if !is_csv && self.escape.is_some() {
            return Err(unavailable(
                "COPY escape available only in CSV mode",
                "Add FORMAT csv, or leave the option out.",
            ));
        }
        let escape = one_byte(self.escape, "escape")?.unwrap_or(quote);
        let forced = [
            (self.force_quote.is_some(), "quote", CopyDirection::To),
            (self.force_not_null.is_some(), "not null", CopyDirection::From),
            (self.force_null.is_some(), "null", CopyDirection::From),
        ];
        for (given, name, only) in forced {
            if given && !is_csv {
                return Err(unavailable(
                    format!("COPY force {name} available only in CSV mode"),
                    "Add FORMAT csv, or leave the option out.",
                ));
            }
            if given && only != direction {
                let word = if only == CopyDirection::To { "TO" } else { "FROM" };
                return Err(unavailable(
                    format!("COPY force {name} only available using COPY {word}"),
                    "Leave the option out. It means nothing in this direction.",
                ));
            }
        }
        if null.as_bytes().contains(&delimiter) {
            return Err(unavailable(
                "COPY delimiter must not appear in the NULL specification",
                "Choose a NULL string without that character.",
            ));
        }
        if is_csv && null.as_bytes().contains(&quote) {
            return Err(unavailable(
                "CSV quote character must not appear in the NULL specification",
                "Choose a NULL string without that character.",
            ));
        }
        if let Some(encoding) = self.encoding {
            let plain = encoding.to_ascii_lowercase().replace(['-', '_'], "");
            if !matches!(plain.as_str(), "utf8" | "unicode" | "sqlascii") {
                return Err(Error::unsupported(format_args!("COPY in encoding \"{encoding}\""))
                    .hint("Convert the file to or from UTF-8 in the client, for example with iconv."));
            }
        }
        Ok(CopyOptions {
            format,
            delimiter,
            null,
            header: self.header.unwrap_or(HeaderLine::Absent),
            quote,
            escape,
            force_quote: self.force_quote.unwrap_or(defaults.force_quote),
            force_not_null: self.force_not_null.unwrap_or_default(),
            force_null: self.force_null.unwrap_or_default(),
        })
    }
}

fn text<'a>(name: &str, value: &'a CopyValue) -> Result<&'a str> {
    match value {
        CopyValue::Text(text) => Ok(text),
        _ => Err(Error::new(SqlState::SYNTAX_ERROR, format!("{name} requires a parameter"))),
    }
}

fn boolean(value: &CopyValue) -> Option<bool> {
    match value {
        CopyValue::None => Some(true),
        CopyValue::Text(text) => match text.to_ascii_lowercase().as_str() {
            "true" | "on" | "1" => Some(true),
            "false" | "off" | "0" => Some(false),
            _ => None,
        },
        CopyValue::All | CopyValue::Columns(_) => None,
    }
}

fn not_boolean(name: &str, or: &str) -> Error {
    Error::new(SqlState::SYNTAX_ERROR, format!("{name} requires a Boolean value{or}"))
}

fn character(name: &str, value: &CopyValue) -> Result<char> {
    let mut characters = text(name, value)?.chars();
    match (characters.next(), characters.next()) {
        (Some(character), None) => Ok(character),
        _ => {
            Err(unavailable(format!("COPY {name} must be a single one-byte character"), "Choose one ASCII character."))
        }
    }
}

fn columns(name: &str, value: &CopyValue) -> Result<Vec<String>> {
    match value {
        CopyValue::Columns(columns) => Ok(columns.iter().map(|column| column.value.clone()).collect()),
        _ => Err(invalid(format!("argument to option \"{name}\" must be a list of column names"))),
    }
}

fn one_byte(character: Option<char>, what: &str) -> Result<Option<u8>> {
    match character {
        Some(character) if !character.is_ascii() => {
            Err(unavailable(format!("COPY {what} must be a single one-byte character"), "Choose one ASCII character."))
        }
        other => Ok(other.map(|character| character as u8)),
    }
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn unavailable(message: impl Into<String>, hint: &str) -> Error {
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).hint(hint)
}
