//! The options of `ts_headline`, such as `MaxWords=20, StartSel="<em class=hit>"`.

use crate::forms::TextReader;
use crate::tokens::is_space;
use proto::{Error, Result, SqlState};

const MARK_BYTES_MAX: usize = 32_767;

pub struct HeadlineOptions {
    pub(super) words_min: i32,
    pub(super) words_max: i32,
    /// An excerpt should not end with a word of at most this length.
    pub(super) short_bytes: i32,
    pub(super) fragments_max: i32,
    pub(super) shows_all: bool,
    pub(super) before_hit: String,
    pub(super) after_hit: String,
    pub(super) between_fragments: String,
}

impl HeadlineOptions {
    /// # Errors
    /// `42601`, `22P02` and `22023`.
    pub fn parse(text: &str) -> Result<HeadlineOptions> {
        let mut options = HeadlineOptions {
            words_min: 15,
            words_max: 35,
            short_bytes: 3,
            fragments_max: 0,
            shows_all: false,
            before_hit: "<b>".to_owned(),
            after_hit: "</b>".to_owned(),
            between_fragments: " ... ".to_owned(),
        };
        let malformed = || Error::new(SqlState::SYNTAX_ERROR, format!("invalid parameter list format: \"{text}\""));
        let mut reader = TextReader::new("options", text);
        while reader.peek().is_some() {
            if !reader.take(',') {
                let name = read_item(&mut reader, '=').filter(|_| reader.peek().is_some() && reader.take('='));
                let (name, value) = name.zip(read_item(&mut reader, ',')).ok_or_else(malformed)?;
                options.set(&name, value)?;
            }
        }
        match () {
            () if options.shows_all => Ok(options),
            () if options.words_min >= options.words_max => Err(invalid("MinWords should be less than MaxWords")),
            () if options.words_min <= 0 => Err(invalid("MinWords should be positive")),
            () if options.short_bytes < 0 => Err(invalid("ShortWord should be >= 0")),
            () if options.fragments_max < 0 => Err(invalid("MaxFragments should be >= 0")),
            () => Ok(options),
        }
    }

    fn set(&mut self, name: &str, value: String) -> Result<()> {
        let number = || {
            let message = format!("invalid input syntax for type integer: \"{value}\"");
            value.trim().parse().map_err(|_| Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message))
        };
        match name.to_ascii_lowercase().as_str() {
            _ if value.len() > MARK_BYTES_MAX => return Err(invalid(&format!("value for \"{name}\" is too long"))),
            "minwords" => self.words_min = number()?,
            "maxwords" => self.words_max = number()?,
            "shortword" => self.short_bytes = number()?,
            "maxfragments" => self.fragments_max = number()?,
            "highlightall" => self.shows_all = ["1", "on", "true", "t", "y", "yes"].contains(&&*value.to_lowercase()),
            "startsel" => self.before_hit = value,
            "stopsel" => self.after_hit = value,
            "fragmentdelimiter" => self.between_fragments = value,
            _ => return Err(invalid(&format!("unrecognized headline parameter: \"{name}\""))),
        }
        Ok(())
    }
}

fn invalid(message: &str) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// A name or a value. Without quotes, it has at least one character, even if that is `end`.
fn read_item(reader: &mut TextReader, end: char) -> Option<String> {
    let first = reader.peek()?;
    if first != '"' && first != '\'' {
        reader.take(first);
        return Some(format!("{first}{}", reader.take_while(|c| c != end && !is_space(c))));
    }
    let mut pieces = Vec::new();
    while reader.take(first) {
        pieces.push(reader.take_while(|c| c != first));
        reader.take(first).then_some(())?;
    }
    let item = pieces.join(&first.to_string());
    Some(if first == '"' { item } else { item.replace("\\\\", "\\") })
}
