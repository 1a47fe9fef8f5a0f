//! The extensions that bring types or operators, and the folded form of their types' values.
//!
//! Their types are built in and have fixed oids, but a name means one only in a database that has created the extension.

use super::PgType;
use super::cube::Cube;
use arrow::array::{ArrayRef, AsArray, StringArray};
use std::sync::Arc;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Extension {
    Citext,
    Cube,
    EarthDistance,
    Trigrams,
    Unaccent,
}

impl Extension {
    /// Each comes after the one that it requires.
    pub const ALL: [Extension; 5] =
        [Extension::Citext, Extension::Cube, Extension::EarthDistance, Extension::Trigrams, Extension::Unaccent];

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
        }
    }

    pub fn required(self) -> Option<Extension> {
        (self == Extension::EarthDistance).then_some(Extension::Cube)
    }

    pub fn ty(self) -> Option<PgType> {
        PgType::all().find(|ty| ty.extension() == Some(self))
    }
}

impl PgType {
    /// The extension that brings the type, or its elements.
    pub fn extension(&self) -> Option<Extension> {
        match self.innermost().0 {
            PgType::Citext => Some(Extension::Citext),
            PgType::Cube => Some(Extension::Cube),
            PgType::Earth => Some(Extension::EarthDistance),
            _ => None,
        }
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
        matches!(self.unlimited(), PgType::Jsonb | PgType::Array(_) | PgType::Interval | PgType::Row(_))
            || self.ranges() == Some(super::RangeType::Numeric)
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
