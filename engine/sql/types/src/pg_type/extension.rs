//! The extensions that bring types or operators, their modifiers, and the folded form of their types' values.
//!
//! Their types are built in and have fixed oids, but a name means one only in a database that has created the extension.

use super::PgType;
use super::cube::Cube;
use arrow::array::{ArrayRef, AsArray, StringArray};
use geometry::Modifier;
use proto::Result;
use std::borrow::Cow;
use std::sync::Arc;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Extension {
    Citext,
    Cube,
    EarthDistance,
    Trigrams,
    Unaccent,
    PostGis,
    Vector,
}

impl Extension {
    /// Each comes after the one that it requires.
    pub const ALL: [Extension; 7] = [
        Extension::Citext,
        Extension::Cube,
        Extension::EarthDistance,
        Extension::Trigrams,
        Extension::Unaccent,
        Extension::PostGis,
        Extension::Vector,
    ];

    pub fn named(name: &str) -> Option<Extension> {
        Extension::ALL.into_iter().find(|own| own.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Extension::Citext => "citext",
            Extension::Cube => "cube",
            Extension::EarthDistance => "earthdistance",
            Extension::Trigrams => "pg_trgm",
            Extension::Unaccent => "unaccent",
            Extension::PostGis => "postgis",
            Extension::Vector => "vector",
        }
    }

    pub fn required(self) -> Option<Extension> {
        (self == Extension::EarthDistance).then_some(Extension::Cube)
    }

    pub fn types(self) -> impl Iterator<Item = PgType> {
        PgType::all().filter(move |ty| ty.extension() == Some(self))
    }
}

impl PgType {
    /// The extension that brings the type, or its elements.
    pub fn extension(&self) -> Option<Extension> {
        match self.innermost().0 {
            PgType::Citext => Some(Extension::Citext),
            PgType::Cube => Some(Extension::Cube),
            PgType::Earth => Some(Extension::EarthDistance),
            PgType::Geometry(_) | PgType::Geography(_) | PgType::Box2d => Some(Extension::PostGis),
            PgType::Vector(_) => Some(Extension::Vector),
            _ => None,
        }
    }

    /// The modifier of an extension's type, as `atttypmod` has it.
    pub(super) fn own_modifier(&self) -> Option<u32> {
        if let PgType::Geometry(own) | PgType::Geography(own) | PgType::Vector(own) = self { *own } else { None }
    }

    /// Replaces the modifier of an extension's type. Other types stay as they are.
    pub fn with_own_modifier(&self, modifier: Option<u32>) -> PgType {
        match self {
            PgType::Geometry(_) => PgType::Geometry(modifier),
            PgType::Geography(_) => PgType::Geography(modifier),
            PgType::Vector(_) => PgType::Vector(modifier),
            other => other.clone(),
        }
    }

    /// The same, given the words in the parentheses after its name.
    ///
    /// # Errors
    /// `22023` for words that it does not take, and `0A000` for shapes that are left out.
    pub fn modified_by(&self, words: &[impl AsRef<str>]) -> Result<PgType> {
        let words = words.iter().map(|word| word.as_ref().trim()).collect::<Vec<_>>();
        Ok(self.with_own_modifier(match self {
            _ if words.is_empty() => None,
            PgType::Geometry(_) => Some(Modifier::parse(&words, false)?.0),
            PgType::Geography(_) => Some(Modifier::parse(&words, true)?.0),
            PgType::Vector(_) => Some(super::vector::dimensions(&words)?),
            _ => None,
        }))
    }

    /// Applies that modifier to a stored value.
    pub(crate) fn fitted<'a>(&self, stored: &'a [u8]) -> Result<Cow<'a, [u8]>> {
        let both = self.own_modifier().zip(self.canonical_bytes());
        both.map_or(Ok(Cow::Borrowed(stored)), |(modifier, forms)| (forms.fit)(stored, modifier))
    }

    /// What separates the elements in the text of an array of this type, or in that of this array.
    pub fn delimiter(&self) -> u8 {
        if matches!(self.innermost().0, PgType::Geometry(_) | PgType::Geography(_)) { b':' } else { b',' }
    }

    /// Whether a user's type of the same name comes first. Databases may have had such a type before this one was built in.
    pub fn yields_name(&self) -> bool {
        use PgType::{JsonPath, Point, TsQuery, TsVector};
        self.extension().is_some() || matches!(self.innermost().0, Point | TsVector | TsQuery | JsonPath)
    }

    /// For a type whose equal values have different texts: the function that gives them one text. Unique keys, hash slices and
    /// partitions go by that text, so it is part of the stored format.
    pub fn folding(&self) -> Option<fn(&str) -> String> {
        match self {
            PgType::Citext => Some(proto::letter_case::lower),
            PgType::Cube | PgType::Earth => {
                Some(|text| Cube::parse(text).map_or_else(|_| text.to_owned(), |cube| cube.normalized().text()))
            }
            _ => None,
        }
    }

    /// Whether nodes cannot compare its values at all, so that a unique key stores a text for each (`lowering::KeyPlan`).
    pub fn has_key_text(&self) -> bool {
        matches!(
            self.unlimited(),
            PgType::Jsonb | PgType::Array(_) | PgType::Interval | PgType::Row(_) | PgType::Vector(_)
        ) || self.ranges() == Some(super::RangeType::Numeric)
    }

    /// The type of the column that a unique key stores beside one of this type, if it needs one.
    pub fn key_column(&self) -> Option<PgType> {
        if self.has_key_text() { Some(PgType::Text) } else { self.folding().map(|_| self.clone()) }
    }

    /// Applies [`PgType::folding`] to a stored column. It costs nothing for other types.
    pub fn folded(&self, values: &ArrayRef) -> ArrayRef {
        let Some(fold) = self.folding() else { return Arc::clone(values) };
        Arc::new(values.as_string::<i32>().iter().map(|text| text.map(fold)).collect::<StringArray>())
    }
}
