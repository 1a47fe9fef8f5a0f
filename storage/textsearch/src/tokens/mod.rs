//! Cuts a text into tokens, as PostgreSQL's default parser does. A URL or a hyphenated word is followed by its parts. The other tokens
//! cover the text without gaps. `addresses` recognizes hosts and paths, and `markup` the tags and entities of HTML.
//!
//! Offsets count bytes. The time is linear, because a search that has failed far ahead is not repeated.

mod addresses;
mod markup;

use unicode_width::UnicodeWidthChar;

/// The numbers are PostgreSQL's ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    AsciiWord = 1,
    Word,
    WordWithDigits,
    Email,
    Url,
    Host,
    Scientific,
    Version,
    PartWithDigits,
    Part,
    AsciiPart,
    Blank,
    Tag,
    Protocol,
    CompoundWithDigits,
    AsciiCompound,
    Compound,
    UrlPath,
    Path,
    Decimal,
    Signed,
    Unsigned,
    Entity,
}

impl Kind {
    /// Whether it has a position in a document.
    pub(crate) fn is_searched(self) -> bool {
        !matches!(self, Kind::Blank | Kind::Tag | Kind::Protocol | Kind::Entity)
    }

    pub(crate) fn has_parts(self) -> bool {
        self == Kind::Url || COMPOUNDS.contains(&self)
    }

    pub(crate) fn is_number(self) -> bool {
        matches!(self, Kind::Scientific | Kind::Version | Kind::Decimal | Kind::Signed | Kind::Unsigned)
    }

    /// Whether it consists of letters, and perhaps hyphens.
    pub(crate) fn is_of_language(self) -> bool {
        [WORDS, PARTS, COMPOUNDS].iter().any(|kinds| kinds[..2].contains(&self))
    }
}

/// Each has the kinds for letters of ASCII, for any letters, and for letters and digits.
const WORDS: [Kind; 3] = [Kind::AsciiWord, Kind::Word, Kind::WordWithDigits];
const PARTS: [Kind; 3] = [Kind::AsciiPart, Kind::Part, Kind::PartWithDigits];
const COMPOUNDS: [Kind; 3] = [Kind::AsciiCompound, Kind::Compound, Kind::CompoundWithDigits];

#[derive(Debug, Clone, Copy)]
pub struct Token<'a> {
    pub kind: Kind,
    pub text: &'a str,
}

pub fn tokens(text: &str) -> impl Iterator<Item = Token<'_>> {
    Scanner { text, ..Scanner::default() }
}

/// The kind of a token, and where it ends.
type Found = (Kind, usize);

#[derive(Default)]
struct Scanner<'a> {
    text: &'a str,
    start: usize,
    /// The parts of a URL that are still to come, last first.
    url_parts: Vec<Found>,
    is_in_compound: bool,
    /// The contents of `<script>` and `<style>` are blank.
    is_in_script: bool,
    no_host_before: usize,
    no_path_before: usize,
    lacks_end_of_comment: bool,
}

impl<'a> Iterator for Scanner<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        let first = self.char_at(self.start)?;
        let part = if self.is_in_compound { self.part() } else { None };
        let (kind, end) = part.or_else(|| self.url_parts.pop()).unwrap_or_else(|| self.token(first));
        self.is_in_compound = part.is_some() || COMPOUNDS.contains(&kind);
        let token = Token { kind, text: &self.text[self.start..end] };
        if !kind.has_parts() {
            self.start = end;
        }
        Some(token)
    }
}

impl Scanner<'_> {
    fn token(&mut self, first: char) -> Found {
        let found = match first {
            '<' => self.tag(),
            _ if self.is_in_script => None,
            '-' | '+' => self.signed_number(),
            '&' => self.entity(),
            '~' | '/' | '.' => self.path(self.start),
            _ => is_alphanumeric(first).then(|| self.word_or_number()),
        };
        found.unwrap_or_else(|| {
            let is_blank = |c| c != '<' && (self.is_in_script || !(is_alphanumeric(c) || "-+&/".contains(c)));
            (Kind::Blank, self.past(self.start + first.len_utf8(), is_blank))
        })
    }

    fn word_or_number(&mut self) -> Found {
        let digits_end = self.digits(self.start);
        if let Some(found) = digits_end.and_then(|end| self.exponent(end)).or_else(|| self.address()) {
            return found;
        }
        let end = self.past(self.start, is_in_word);
        let kind = if digits_end == Some(end) { Kind::Unsigned } else { self.classified(end, WORDS) };
        let longer = match (kind, self.byte(end)) {
            (Kind::Unsigned, b'.') => self.fraction(end),
            (Kind::AsciiWord | Kind::Word | Kind::WordWithDigits, b'-') => self.compound(end),
            (Kind::AsciiWord | Kind::WordWithDigits | Kind::Unsigned, b'.' | b'/') => self.path(end),
            (Kind::AsciiWord, b':') => self.after(end, "://").map(|end| (Kind::Protocol, end)),
            (Kind::WordWithDigits, b'@') => self.email(end),
            _ => None,
        };
        longer.unwrap_or((kind, end))
    }

    /// The sign before a version is blank.
    fn signed_number(&self) -> Option<Found> {
        let end = self.digits(self.start + 1)?;
        let found = self.fraction(end).or_else(|| self.exponent(end)).unwrap_or((Kind::Signed, end));
        (found.0 != Kind::Version).then_some(found)
    }

    fn fraction(&self, at: usize) -> Option<Found> {
        let group = |at: &usize| self.digits(self.after(*at, ".")?);
        let end = group(&at)?;
        let version = std::iter::successors(group(&end), group).last().map(|end| (Kind::Version, end));
        version.or_else(|| self.exponent(end)).or(Some((Kind::Decimal, end)))
    }

    fn exponent(&self, at: usize) -> Option<Found> {
        matches!(self.byte(at), b'e' | b'E').then_some(())?;
        let sign_bytes = usize::from(matches!(self.byte(at + 1), b'+' | b'-'));
        Some((Kind::Scientific, self.digits(at + 1 + sign_bytes)?))
    }

    fn compound(&self, hyphen: usize) -> Option<Found> {
        let next = |at: &usize| self.part_end(self.after(*at, "-")?);
        let end = std::iter::successors(next(&hyphen), next).last()?;
        Some((self.classified(end, COMPOUNDS), end))
    }

    /// Also the hyphen right after a compound is blank, and no sign.
    fn part(&self) -> Option<Found> {
        match self.after(self.start, "-") {
            Some(end) => self.char_at(end).is_some_and(is_in_word).then_some((Kind::Blank, end)),
            None => self.part_end(self.start).map(|end| (self.classified(end, PARTS), end)),
        }
    }

    /// A number is no part of a compound.
    fn part_end(&self, at: usize) -> Option<usize> {
        self.char_at(at).filter(|c| is_alphanumeric(*c))?;
        Some(self.past(at, is_in_word)).filter(|end| self.digits(at) != Some(*end))
    }

    fn classified(&self, end: usize, [ascii, letters, with_digits]: [Kind; 3]) -> Kind {
        match &self.text[self.start..end] {
            text if text.bytes().any(|byte| byte.is_ascii_digit()) => with_digits,
            text if text.is_ascii() => ascii,
            _ => letters,
        }
    }

    fn digits(&self, at: usize) -> Option<usize> {
        self.run(at, |c| c.is_ascii_digit())
    }

    /// As `past`, for at least one character.
    fn run(&self, at: usize, belongs: impl Fn(char) -> bool) -> Option<usize> {
        Some(self.past(at, belongs)).filter(|end| *end > at)
    }

    fn past(&self, at: usize, belongs: impl Fn(char) -> bool) -> usize {
        self.text.len() - self.text[at..].trim_start_matches(belongs).len()
    }

    fn after(&self, at: usize, expected: &str) -> Option<usize> {
        self.text[at..].starts_with(expected).then_some(at + expected.len())
    }

    fn char_at(&self, at: usize) -> Option<char> {
        self.text[at..].chars().next()
    }

    /// It is 0 at the end.
    fn byte(&self, at: usize) -> u8 {
        self.text.as_bytes().get(at).copied().unwrap_or(0)
    }
}

/// The digits of other scripts count as letters, but fractions, superscripts and numbers in circles do not.
fn is_alphanumeric(c: char) -> bool {
    c.is_alphabetic() || (c.is_numeric() && !matches!(c, '\u{80}'..='\u{ff}' | '\u{2000}'..='\u{33ff}'))
}

/// A combining mark continues a word.
fn is_in_word(c: char) -> bool {
    is_alphanumeric(c) || (c >= '\u{300}' && c.width() == Some(0) && !is_format(c))
}

fn is_format(c: char) -> bool {
    matches!(c, '\u{200b}'..='\u{206f}' | '\u{feff}')
}

/// A no-break space is none.
pub(crate) fn is_space(c: char) -> bool {
    c.is_whitespace() && !matches!(c, '\u{85}' | '\u{a0}' | '\u{2007}' | '\u{202f}')
}
