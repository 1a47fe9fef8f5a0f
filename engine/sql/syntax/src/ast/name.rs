//! Locations, names and types.

use proto::Error;
use types::IntervalFields;

/// Where a node stands in the text that was parsed. A node that was built by other means has the default, which is nowhere.
#[derive(Debug, Clone, Copy, Default, Eq)]
pub struct Location(Option<std::num::NonZeroU32>);

impl Location {
    pub fn at(offset: usize) -> Location {
        Location(u32::try_from(offset + 1).ok().and_then(std::num::NonZeroU32::new))
    }

    /// Makes the error point here, unless it points somewhere already.
    pub fn mark(self, error: Error) -> Error {
        Error { location: error.location.or(self.0.map(|position| position.get() - 1)), ..error }
    }

    /// The number of bytes before the node.
    pub fn offset(self) -> Option<usize> {
        self.0.map(|position| position.get() as usize - 1)
    }
}

/// All locations are equal, so that a key of GROUP BY equals the same expression in the select list.
impl PartialEq for Location {
    fn eq(&self, _: &Location) -> bool {
        true
    }
}

#[derive(Debug, Clone, Eq)]
pub struct Ident {
    /// Its ASCII letters are in lower case unless it is quoted.
    pub value: String,
    pub is_quoted: bool,
    pub location: Location,
}

impl Ident {
    pub fn new(value: impl Into<String>) -> Ident {
        Ident { value: value.into(), is_quoted: false, location: Location::default() }
    }

    /// The name as definitions and utility statements read it. Unlike queries and PostgreSQL, they also fold letters beyond ASCII,
    /// and stored catalogs have such names. A query tries this name if the one that it has written means nothing.
    pub fn folded(&self) -> String {
        if self.is_quoted { self.value.clone() } else { self.value.to_lowercase() }
    }
}

impl PartialEq for Ident {
    fn eq(&self, other: &Ident) -> bool {
        self.value == other.value
    }
}

/// One or more names with dots between them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QualifiedName(pub Vec<Ident>);

impl QualifiedName {
    pub fn of(parts: &[&str]) -> QualifiedName {
        QualifiedName(parts.iter().copied().map(Ident::new).collect())
    }

    pub fn location(&self) -> Location {
        self.0[0].location
    }

    pub fn last(&self) -> &Ident {
        self.0.last().expect("a name has a part")
    }

    /// Its only part.
    pub fn unqualified(&self) -> Option<&str> {
        if let [only] = &self.0[..] { Some(&only.value) } else { None }
    }

    pub fn parts(&self) -> Vec<String> {
        self.0.iter().map(|part| part.value.clone()).collect()
    }

    /// Its last two parts, as [`Ident::folded`] gives them.
    pub fn schema_and_name(&self) -> (Option<String>, String) {
        (self.0.iter().nth_back(1).map(Ident::folded), self.last().folded())
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct TypeName {
    /// A name of several words is replaced by its short form: `float8`, `varchar`, `varbit`, `timetz` or `timestamptz`.
    pub name: QualifiedName,
    pub modifiers: Vec<String>,
    pub interval_fields: Option<IntervalFields>,
    /// The number of `[]` after it.
    pub dimensions: usize,
    /// In the signature of a routine, `table.column%TYPE` names a column instead.
    pub is_of_column: bool,
}

impl TypeName {
    pub fn named(name: QualifiedName) -> TypeName {
        TypeName { name, modifiers: Vec::new(), interval_fields: None, dimensions: 0, is_of_column: false }
    }

    /// Its name, if that is one word without quotes. `char` and `"char"` are different types.
    pub fn keyword(&self) -> Option<&str> {
        self.name.unqualified().filter(|_| !self.name.last().is_quoted)
    }
}

/// A phrase comes before those that it begins with.
pub(crate) const INTERVAL_FIELDS: [(&str, IntervalFields); 13] = [
    ("YEAR TO MONTH", IntervalFields::YearToMonth),
    ("DAY TO HOUR", IntervalFields::DayToHour),
    ("DAY TO MINUTE", IntervalFields::DayToMinute),
    ("DAY TO SECOND", IntervalFields::DayToSecond),
    ("HOUR TO MINUTE", IntervalFields::HourToMinute),
    ("HOUR TO SECOND", IntervalFields::HourToSecond),
    ("MINUTE TO SECOND", IntervalFields::MinuteToSecond),
    ("YEAR", IntervalFields::Year),
    ("MONTH", IntervalFields::Month),
    ("DAY", IntervalFields::Day),
    ("HOUR", IntervalFields::Hour),
    ("MINUTE", IntervalFields::Minute),
    ("SECOND", IntervalFields::Second),
];

/// Defines an enum whose variants are each spelled by one phrase, which the parser reads and `Display` writes.
macro_rules! keywords {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $phrase:literal),+ $(,)? }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum $name {
            $($variant),+
        }

        impl $name {
            pub(crate) const PHRASES: [(&str, $name); [$($phrase),+].len()] = [$(($phrase, $name::$variant)),+];
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(Self::PHRASES[*self as usize].0)
            }
        }
    };
}

pub(crate) use keywords;
