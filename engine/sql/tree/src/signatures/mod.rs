//! The one table of built-in functions, operators and casts, and PostgreSQL's rules for choosing among them.
//!
//! The table is the text files in `data`, one signature on each line; `#` followed by a blank begins a comment line.
//!
//! ```text
//! substr(text, int4, int4) -> text
//! operator +(int4, int4) -> int4 as int_add
//! operator -(interval) -> interval as interval_neg
//! operator +(int4, date) -> date as date_add_days swapped
//! cast int2 -> int4 int8 implicit
//! now() -> timestamptz stable
//! make_interval(years int4 = 0, months int4 = 0) -> interval
//! concat(variadic any) -> text stable called_on_null
//! aggregate sum(int4) -> int8
//! ordered_set percentile_cont(float8 | float8) -> float8
//! window lag(anycompatible, int4, anycompatible) -> anycompatible
//! rows json_each(json) -> (key text, value json)
//! rows unnest(anyarray) -> anyelement
//! ```
//!
//! A type is its name in `pg_type`, with `[]` for an array, or one of PostgreSQL's polymorphic types. A default is the text
//! of a value, or `NULL`. `as` names the implementation where the engine has it under another name. A function is immutable
//! unless it says `stable` or `volatile`, and returns NULL for a NULL argument unless it says `called_on_null`. A
//! `fallback` is a form that PostgreSQL lacks: it is tried only if the other signatures give no match, or several. A parameter
//! may have further names, as in `relation/hypertable regclass`. `coordinator` and `session` give the function's [`Place`].
//! The implementation of a `swapped` operator takes the right operand first. A `new` function is one that the previous release
//! lacks. `of` names the extension that brings it.
//!
//! The number of an array's dimensions is part of its type. An array parameter takes any number of them, and the argument
//! keeps its own. `anyelement` is the innermost type of an `anyarray`. An `anyarray` result has the dimensions of the deepest
//! array argument, and `anyarray[]` has one more.
//!
//! `state` takes the state of any two-step aggregate, or a `bytea`. `state(a/b)` takes that of `a` or `b`, and a `bytea` less
//! readily. A state binds `anyelement` to the type of its values. As a result, `state(a)` carries the type in which it keeps
//! the bound `anyelement`, and `state` is the type of the first state argument.
//!
//! `table` reads the files, `resolve` chooses a signature, `pattern` matches its parameters, and `casts` knows which types
//! convert to which. Users' functions (`routine`) are further candidates under the same rules.

mod casts;
mod formulas;
mod pattern;
mod resolve;
mod routine;
mod table;

pub use casts::{cast_context, cast_function, common_type, is_listed_cast};
pub use formulas::{Formula, formulas};
pub use resolve::{
    is_exact_operator, resolve_call, resolve_call_with_domains, resolve_function, resolve_operator,
    resolve_user_operator,
};
pub use routine::{Function, Overload, Routine, RoutineForm, instantiate};
pub use table::{
    all, functions, is_administrative, is_of_extension, lock_wait_of, row_locking, unyielding_functions, yields_name,
};

use pattern::Pattern;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::ops::Deref;
use types::PgType;

/// A line of the table. It is stored as its kind, name and parameter types, so lines may be added and moved.
#[derive(Clone, Copy)]
pub struct Builtin(&'static Signature);

#[derive(Debug)]
pub struct Signature {
    /// The function's name or the operator's symbol.
    pub name: &'static str,
    pub kind: Kind,
    /// The engine's name for it.
    pub implementation: &'static str,
    pub volatility: Volatility,
    /// Whether a NULL argument makes the result NULL.
    pub strict: bool,
    pub place: Place,
    /// Whether the implementation of an operator takes the right operand first.
    pub is_swapped: bool,
    /// These two say how `pg_proc` shows a management function, or one of an extension.
    pub is_procedure: bool,
    pub is_unlisted: bool,
    pub extension: Option<types::Extension>,
    is_fallback: bool,
    is_new: bool,
    parameters: Vec<Parameter>,
    /// If the last parameter is variadic: what it takes after the keyword `VARIADIC`.
    variadic: Option<Pattern>,
    /// How many of the last parameters belong to `WITHIN GROUP`.
    ordered_count: usize,
    returns: Returns,
}

/// Who computes a function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Place {
    /// The engine, on any node.
    Anywhere,
    /// The coordinator, from the statement's version of the catalog and of the settings.
    Coordinator,
    /// The session's own task, because the function has effects or waits.
    Session,
}

#[derive(Debug)]
pub struct Parameter {
    /// Its names, with `/` between them.
    name: Option<&'static str>,
    /// The type as the table writes it.
    pub written: &'static str,
    pattern: Pattern,
    /// `Some(None)` is a default of NULL.
    pub default: Option<Option<&'static str>>,
}

#[derive(Debug)]
enum Returns {
    Value(Pattern),
    Columns(Vec<(&'static str, Pattern)>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Scalar,
    Operator,
    Aggregate,
    OrderedSet,
    Window,
    /// A set-returning function.
    Rows,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Volatility {
    Immutable,
    Stable,
    Volatile,
}

/// The context of a cast. Each allows the casts of those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Coercion {
    Implicit,
    Assignment,
    Explicit,
}

#[derive(Debug, Clone, Copy)]
pub struct Argument<'a> {
    pub name: Option<&'a str>,
    /// [`PgType::Unknown`] for an untyped literal, NULL or parameter.
    pub ty: &'a PgType,
}

#[derive(Debug, Clone, Copy, Default)]
pub struct CallForm<'a> {
    /// The sources and targets of users' implicit casts.
    pub casts: &'a [(PgType, PgType)],
    /// The routines of a lower rank come before `pg_catalog` in the search path, and hide built-in functions.
    pub builtins_rank: usize,
    /// The call has an `OVER` clause.
    pub over: bool,
    /// How many of the last arguments are those of `WITHIN GROUP`.
    pub ordered_count: usize,
    /// `VARIADIC` stands before the last argument.
    pub variadic: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Resolved {
    pub function: Builtin,
    /// In the order of the signature, each with the type to convert it to. A lenient match may need a cast that is not implicit.
    pub arguments: Vec<(Passed, PgType)>,
    /// With `columns`, their [`PgType::Composite`], or the type of the only one.
    pub result: PgType,
    /// The columns of `-> (a t, b t)`. Other signatures have none.
    pub columns: Vec<(String, PgType)>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Chosen {
    Builtin(Resolved),
    /// The position of an [`Overload`], and the arguments as in [`Resolved`]. A default has no text here.
    Routine(usize, Vec<(Passed, PgType)>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Passed {
    /// The argument at this position of the call.
    Given(usize),
    /// The text of the parameter's default, or NULL.
    Default(Option<&'static str>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unresolved {
    NoMatch,
    Ambiguous,
    /// No argument determines a polymorphic type.
    Polymorphic,
}

impl Signature {
    pub fn parameters(&self) -> &[Parameter] {
        &self.parameters
    }

    /// The name and the type of each column of the result; a single value has no name. Polymorphic ones are left out.
    pub fn result_columns(&self) -> Vec<(Option<&'static str>, &PgType)> {
        let columns = match &self.returns {
            Returns::Value(pattern) => vec![(None, pattern)],
            Returns::Columns(columns) => columns.iter().map(|(name, pattern)| (Some(*name), pattern)).collect(),
        };
        let typed = columns.into_iter().filter_map(|(name, pattern)| match pattern {
            Pattern::Type(ty) => Some((name, ty)),
            _ => None,
        });
        typed.collect()
    }
}

impl Parameter {
    /// `None` if it is polymorphic.
    pub fn ty(&self) -> Option<&PgType> {
        if let Pattern::Type(ty) = &self.pattern { Some(ty) } else { None }
    }

    /// The first one is the name that listings show.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.name.into_iter().flat_map(|names| names.split('/'))
    }
}

impl Deref for Builtin {
    type Target = Signature;

    fn deref(&self) -> &Signature {
        self.0
    }
}

impl PartialEq for Builtin {
    fn eq(&self, other: &Builtin) -> bool {
        std::ptr::eq(self.0, other.0)
    }
}

impl Eq for Builtin {}

/// `substr(text, int4, int4)` or `aggregate sum(int4)`.
impl fmt::Display for Builtin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((word, _)) = table::KINDS.iter().find(|(_, kind)| *kind == self.kind) {
            write!(f, "{word} ")?;
        }
        write!(f, "{}(", self.name)?;
        for (position, parameter) in self.parameters.iter().enumerate() {
            let separator = if position == 0 { "" } else { ", " };
            let is_variadic = self.variadic.is_some() && position + 1 == self.parameters.len();
            write!(f, "{separator}{}{}", if is_variadic { "variadic " } else { "" }, parameter.written)?;
        }
        f.write_str(")")
    }
}

impl fmt::Debug for Builtin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for Builtin {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Builtin {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Builtin, D::Error> {
        let mut text = String::deserialize(deserializer)?;
        // Definitions of release 0.4.0 and earlier keep putting NULL first, because stored keys and rows depend on that.
        if text == "array_sort(anyarray)" {
            text = "list_sort(anyarray)".to_owned();
        }
        let name = text.split_once('(').and_then(|(head, _)| head.rsplit(' ').next()).unwrap_or_default();
        let mut named = functions(name).iter().chain(table::operators(name)).map(Builtin);
        named
            .find(|builtin| builtin.to_string() == text)
            .inspect(|builtin| {
                if builtin.is_new {
                    proto::version::note_addition(format_args!("function {name}"));
                }
            })
            .ok_or_else(|| serde::de::Error::custom(format!("function {text} does not exist")))
    }
}

#[cfg(test)]
mod tests;
