//! `tsvector`: the lexemes of a document, each with the places where it occurs.

use crate::Configuration;
use crate::forms::{BinaryReader, TextReader, VALUE_BYTES_MAX, check_length, malformed, too_large, write_quoted};
use crate::tokens::is_space;
use proto::budget::allowance;
use proto::{Error, Result, SqlState};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;

/// All later words of a document share this position.
pub(crate) const POSITION_MAX: usize = (1 << 14) - 1;
/// Later occurrences of a lexeme are dropped.
const OCCURRENCES_MAX: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    D,
    C,
    B,
    A,
}

impl Weight {
    pub(crate) const ALL: [Weight; 4] = [Weight::D, Weight::C, Weight::B, Weight::A];

    pub(crate) fn of(letter: char) -> Option<Weight> {
        "DCBA".find(letter.to_ascii_uppercase()).map(|at| Weight::ALL[at])
    }

    /// # Errors
    /// `22023`.
    pub fn parse(text: &str) -> Result<Weight> {
        let unknown = || Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("unrecognized weight: \"{text}\""));
        text.chars().next().and_then(Weight::of).ok_or_else(unknown)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Occurrence {
    pub position: u16,
    pub weight: Weight,
}

impl Occurrence {
    pub const fn new(position: usize, weight: Weight) -> Occurrence {
        Occurrence { position: if position < POSITION_MAX { position } else { POSITION_MAX } as u16, weight }
    }
}

#[derive(Debug, Clone, Default)]
pub struct Vector {
    /// The positions of a lexeme ascend. A stripped lexeme has none.
    entries: BTreeMap<String, Vec<Occurrence>>,
    bytes: usize,
}

impl Vector {
    /// No phrase reaches from one of the texts into the next.
    ///
    /// # Errors
    /// `54000` if it would exceed 1 MiB. This holds for every way to make a vector.
    pub fn of_texts(configuration: Configuration, texts: &[impl AsRef<str>]) -> Result<Vector> {
        let (mut vector, mut position) = (Vector::default(), 0);
        for text in texts {
            let mut has_lexemes = false;
            for word in configuration.words(text.as_ref()) {
                position += 1;
                if position % POSITION_MAX == 0 {
                    allowance::checkpoint();
                }
                if let Some(lexeme) = word {
                    vector.add(&lexeme, Some(Occurrence::new(position, Weight::D)))?;
                    has_lexemes = true;
                }
            }
            position += usize::from(has_lexemes);
        }
        // PostgreSQL keeps one less here than the type allows.
        vector.entries.values_mut().for_each(|all| all.truncate(OCCURRENCES_MAX - 1));
        Ok(vector)
    }

    pub fn of_lexemes<'a>(lexemes: impl IntoIterator<Item = &'a str>) -> Result<Vector> {
        let mut vector = Vector::default();
        lexemes.into_iter().try_for_each(|lexeme| vector.add(lexeme, None))?;
        Ok(vector)
    }

    /// # Errors
    /// `42601`.
    pub fn parse(text: &str) -> Result<Vector> {
        let (mut vector, mut reader) = (Vector::default(), TextReader::new("tsvector", text));
        while reader.peek().is_some() {
            let lexeme = reader.lexeme()?;
            vector.add(&lexeme, read_occurrences(&mut reader)?)?;
        }
        Ok(vector)
    }

    /// # Errors
    /// `22P03`.
    pub fn decode(bytes: &[u8]) -> Result<Vector> {
        let (mut vector, mut reader) = (Vector::default(), BinaryReader(bytes));
        for _ in 0..u32::from_be_bytes(reader.bytes()?) {
            let lexeme = reader.lexeme()?;
            let occurrences = (0..u16::from_be_bytes(reader.bytes()?)).map(|_| {
                let bits = usize::from(u16::from_be_bytes(reader.bytes()?));
                let occurrence = Occurrence::new(bits & POSITION_MAX, Weight::ALL[bits >> 14]);
                if occurrence.position == 0 { Err(malformed()) } else { Ok(occurrence) }
            });
            vector.add(lexeme, occurrences.collect::<Result<Vec<_>>>()?)?;
        }
        reader.finish(vector)
    }

    /// The number of lexemes; then each with a zero byte, the number of its occurrences, and these in 2 + 14 bits.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend((self.entries.len() as u32).to_be_bytes());
        for (lexeme, occurrences) in &self.entries {
            out.extend(lexeme.bytes().chain([0]).chain((occurrences.len() as u16).to_be_bytes()));
            out.extend(occurrences.iter().flat_map(|it| ((it.weight as u16) << 14 | it.position).to_be_bytes()));
        }
    }

    pub fn lexemes(&self) -> impl ExactSizeIterator<Item = &str> {
        self.entries.keys().map(String::as_str)
    }

    /// The positions of `other` follow its own.
    pub fn followed_by(&self, other: &Vector) -> Result<Vector> {
        let last = self.entries.values().flatten().map(|it| usize::from(it.position)).max().unwrap_or(0);
        let mut both = self.clone();
        for (lexeme, all) in &other.entries {
            both.add(lexeme, all.iter().map(|it| Occurrence::new(last + usize::from(it.position), it.weight)))?;
        }
        Ok(both)
    }

    pub fn with_weight(&self, weight: Weight, is_chosen: impl Fn(&str) -> bool) -> Vector {
        let mut changed = self.clone();
        let chosen = changed.entries.iter_mut().filter(|(lexeme, _)| is_chosen(lexeme));
        chosen.flat_map(|(_, all)| all).for_each(|occurrence| occurrence.weight = weight);
        changed
    }

    /// `is_kept` is asked about each occurrence, and without a weight about each stripped lexeme.
    pub fn filtered(&self, is_kept: impl Fn(&str, Option<Weight>) -> bool) -> Result<Vector> {
        let mut rest = Vector::default();
        for (lexeme, all) in &self.entries {
            let mut kept = all.iter().copied().filter(|it| is_kept(lexeme, Some(it.weight))).peekable();
            if kept.peek().is_some() || (all.is_empty() && is_kept(lexeme, None)) {
                rest.add(lexeme, kept)?;
            }
        }
        Ok(rest)
    }

    pub(crate) fn entries_from(&self, first: &str) -> impl Iterator<Item = (&str, &[Occurrence])> {
        let entries = self.entries.range::<str, _>((Bound::Included(first), Bound::Unbounded));
        entries.map(|(lexeme, all)| (lexeme.as_str(), all.as_slice()))
    }

    pub(crate) fn add(&mut self, lexeme: &str, occurrences: impl IntoIterator<Item = Occurrence>) -> Result<()> {
        check_length(lexeme)?;
        let all = self.entries.entry(lexeme.to_owned()).or_insert_with(|| {
            self.bytes += lexeme.len();
            Vec::new()
        });
        let count_before = all.len();
        for new in occurrences {
            match all.binary_search_by_key(&new.position, |it| it.position) {
                Ok(at) => all[at] = all[at].max(new),
                Err(at) => all.insert(at, new),
            }
            all.truncate(OCCURRENCES_MAX);
        }
        self.bytes += 2 * (all.len() - count_before);
        if self.bytes > VALUE_BYTES_MAX {
            return Err(too_large(format!("string is too long for tsvector (max {VALUE_BYTES_MAX} bytes)")));
        }
        Ok(())
    }
}

/// Those that follow a lexeme.
pub(crate) fn read_occurrences(reader: &mut TextReader) -> Result<Vec<Occurrence>> {
    let mut occurrences = Vec::new();
    while reader.take(if occurrences.is_empty() { ':' } else { ',' }) {
        occurrences.push(read_occurrence(reader)?);
    }
    Ok(occurrences)
}

fn read_occurrence(reader: &mut TextReader) -> Result<Occurrence> {
    let digits = reader.take_while(|c| c.is_ascii_digit());
    let weight = match reader.take_while(|c| c != ',' && !is_space(c)) {
        "" => Some(Weight::D),
        "*" => Some(Weight::A),
        letter => letter.parse().ok().and_then(Weight::of),
    };
    let weight = weight.filter(|_| !digits.is_empty()).ok_or_else(|| reader.error("syntax error"))?;
    match digits.parse().unwrap_or(POSITION_MAX) {
        0 => Err(reader.error("wrong position info")),
        position => Ok(Occurrence::new(position, weight)),
    }
}

impl fmt::Display for Vector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (lexeme, occurrences)) in self.entries.iter().enumerate() {
            f.write_str(if at == 0 { "" } else { " " })?;
            write_quoted(lexeme, f)?;
            for (at, Occurrence { position, weight }) in occurrences.iter().enumerate() {
                write!(f, "{}{position}{}", if at == 0 { ':' } else { ',' }, ["", "C", "B", "A"][*weight as usize])?;
            }
        }
        Ok(())
    }
}
