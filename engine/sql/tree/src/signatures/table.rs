//! Reads the text files of signatures, once, and indexes them by name. A test checks that every line can be read.

use super::pattern::Pattern;
use super::{Builtin, Kind, Parameter, Place, Returns, Signature, Volatility};
use crate::LockWait;
use std::collections::HashMap;
use std::sync::LazyLock;

type Index = HashMap<&'static str, Vec<Signature>>;

const EXTENSION_FILE: &str = include_str!("data/extensions.txt");
/// Databases may have had their own functions in the place of these. They come last in the table.
const YIELDING_FILES: [&str; 5] = [
    include_str!("data/contrib.txt"),
    include_str!("data/text_search.txt"),
    include_str!("data/postgres18.txt"),
    include_str!("data/postgis.txt"),
    include_str!("data/vector.txt"),
];
const ADMIN_FILE: &str = include_str!("data/admin.txt");

pub(super) const FILES: &[&str] = &[
    include_str!("data/casts.txt"),
    include_str!("data/operators.txt"),
    include_str!("data/math.txt"),
    include_str!("data/text.txt"),
    include_str!("data/times.txt"),
    include_str!("data/json.txt"),
    include_str!("data/arrays.txt"),
    include_str!("data/ranges.txt"),
    include_str!("data/other.txt"),
    include_str!("data/aggregates.txt"),
    include_str!("data/windows.txt"),
    include_str!("data/rows.txt"),
    include_str!("data/timescale.txt"),
    include_str!("data/hyperfunctions.txt"),
    include_str!("data/prometheus.txt"),
    ADMIN_FILE,
    include_str!("data/session.txt"),
    include_str!("data/catalog.txt"),
    EXTENSION_FILE,
    include_str!("data/types.txt"),
    YIELDING_FILES[0],
    YIELDING_FILES[1],
    YIELDING_FILES[2],
    YIELDING_FILES[3],
    YIELDING_FILES[4],
];

/// The word before the name. A scalar function has none.
pub(super) const KINDS: [(&str, Kind); 5] = [
    ("operator", Kind::Operator),
    ("aggregate", Kind::Aggregate),
    ("ordered_set", Kind::OrderedSet),
    ("window", Kind::Window),
    ("rows", Kind::Rows),
];

static OPERATORS: LazyLock<Index> = LazyLock::new(|| index(lines(FILES).filter(|line| line.starts_with("operator "))));
static FUNCTIONS: LazyLock<Index> = LazyLock::new(|| index(lines(FILES).filter(|line| !line.starts_with("operator "))));

/// The signatures of a function, in the order of the table. An unknown name has none.
pub fn functions(name: &str) -> &'static [Signature] {
    FUNCTIONS.get(name).map_or(&[], Vec::as_slice)
}

/// Whether PostgreSQL has the function only after CREATE EXTENSION, and then in `public`. Users may have their own instead.
pub fn is_of_extension(name: &str) -> bool {
    static EXTENSIONS: LazyLock<Index> = LazyLock::new(|| index(lines(&[EXTENSION_FILE])));
    EXTENSIONS.contains_key(name)
}

/// The signatures of a function without those that are called only if no routine of a user fits.
pub fn unyielding_functions(name: &str) -> &'static [Signature] {
    static YIELDING: LazyLock<Index> = LazyLock::new(|| index(lines(&YIELDING_FILES)));
    let all = functions(name);
    &all[..all.len() - YIELDING.get(name).map_or(0, Vec::len).min(all.len())]
}

/// Whether there are functions of this name, and all give way to those of users.
pub fn yields_name(name: &str) -> bool {
    !functions(name).is_empty() && unyielding_functions(name).is_empty()
}

/// The function by which a plan locks a row, given its address and whether the lock is shared. It returns whether the row is to
/// be shown. No statement can name it.
pub fn row_locking(wait: LockWait) -> Builtin {
    static LOCKING: LazyLock<[Signature; 3]> = LazyLock::new(|| {
        let lines = [
            "lock_row(int8, int8, int8, bool) -> bool session volatile called_on_null",
            "lock_row_or_skip(int8, int8, int8, bool) -> bool session volatile called_on_null",
            "lock_row_or_fail(int8, int8, int8, bool) -> bool session volatile called_on_null",
        ];
        lines.map(|line| signature(line).expect("the line is a signature"))
    });
    Builtin(&LOCKING[wait as usize])
}

/// The inverse of [`row_locking`].
pub fn lock_wait_of(function: Builtin) -> Option<LockWait> {
    [LockWait::Wait, LockWait::Skip, LockWait::Fail]
        .into_iter()
        .find(|wait| std::ptr::eq(row_locking(*wait).0, function.0))
}

pub(super) fn operators(symbol: &str) -> &'static [Signature] {
    OPERATORS.get(symbol).map_or(&[], Vec::as_slice)
}

/// Whether the function manages hypertables, jobs or nodes.
pub fn is_administrative(name: &str) -> bool {
    static ADMINISTRATIVE: LazyLock<Index> = LazyLock::new(|| index(lines(&[ADMIN_FILE])));
    ADMINISTRATIVE.contains_key(name)
}

/// Every function and operator, in no particular order.
pub fn all() -> impl Iterator<Item = Builtin> {
    FUNCTIONS.values().chain(OPERATORS.values()).flatten().map(Builtin)
}

fn index(lines: impl Iterator<Item = &'static str>) -> Index {
    let mut index = Index::new();
    for signature in lines.filter_map(signature) {
        index.entry(signature.name).or_default().push(signature);
    }
    index
}

/// The lines that are neither empty nor comments.
pub(super) fn lines(files: &[&'static str]) -> impl Iterator<Item = &'static str> {
    files.iter().flat_map(|file| file.lines()).map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'))
}

pub(super) fn signature(line: &'static str) -> Option<Signature> {
    let (head, rest) = line.split_once('(')?;
    let (kind, name) = match head.split_once(' ') {
        None => (Kind::Scalar, head),
        Some((word, name)) => (KINDS.iter().find(|(own, _)| *own == word)?.1, name),
    };
    let (list, rest) = split_at(rest, ')')?;
    let (direct, ordered) = split_at(list, '|').unwrap_or((list, ""));
    let (returns, options) = returns(rest.trim_start().strip_prefix("->")?.trim_start())?;
    let mut signature = Signature {
        name,
        kind,
        implementation: name,
        volatility: Volatility::Immutable,
        strict: true,
        place: Place::Anywhere,
        is_swapped: false,
        is_procedure: false,
        is_unlisted: false,
        extension: None,
        is_fallback: false,
        is_new: false,
        parameters: Vec::new(),
        variadic: None,
        ordered_count: items(ordered).len(),
        returns,
    };
    for item in items(direct).into_iter().chain(items(ordered)) {
        if signature.variadic.is_some() {
            return None;
        }
        let variadic = item.strip_prefix("variadic ");
        let mut parameter = parameter(variadic.unwrap_or(item))?;
        if variadic.is_some() {
            let (each, array) = parameter.pattern.variadic()?;
            (parameter.pattern, signature.variadic) = (each, Some(array));
        }
        signature.parameters.push(parameter);
    }
    let mut options = options.split_whitespace();
    while let Some(option) = options.next() {
        match option {
            "as" => signature.implementation = options.next()?,
            "stable" => signature.volatility = Volatility::Stable,
            "volatile" => signature.volatility = Volatility::Volatile,
            "coordinator" => signature.place = Place::Coordinator,
            "session" => signature.place = Place::Session,
            "of" => signature.extension = Some(types::Extension::named(options.next()?)?),
            "swapped" => signature.is_swapped = true,
            "procedure" => signature.is_procedure = true,
            "unlisted" => signature.is_unlisted = true,
            "new" => signature.is_new = true,
            "fallback" => signature.is_fallback = true,
            "called_on_null" => signature.strict = false,
            _ => return None,
        }
    }
    Some(signature)
}

/// `[name] type [= default]`. A default may stand in single quotes.
fn parameter(item: &'static str) -> Option<Parameter> {
    let (declared, default) = match item.split_once('=') {
        Some((declared, default)) => (declared.trim(), Some(default.trim())),
        None => (item, None),
    };
    let unquoted =
        |text: &'static str| text.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')).unwrap_or(text);
    let default = default.map(|text| (text != "NULL").then(|| unquoted(text)));
    let (name, written) = declared.split_once(' ').map_or((None, declared), |(name, ty)| (Some(name), ty));
    Some(Parameter { name, written, pattern: Pattern::parse(written)?, default })
}

/// The result at the start of `text`, and what follows it.
fn returns(text: &'static str) -> Option<(Returns, &'static str)> {
    let Some(columns) = text.strip_prefix('(') else {
        let (ty, rest) = text.split_once(' ').unwrap_or((text, ""));
        return Some((Returns::Value(Pattern::parse(ty)?), rest));
    };
    let (columns, rest) = split_at(columns, ')')?;
    let column = |item: &'static str| {
        let (name, ty) = item.split_once(' ')?;
        Some((name, Pattern::parse(ty)?))
    };
    Some((Returns::Columns(items(columns).into_iter().map(column).collect::<Option<_>>()?), rest))
}

fn items(mut list: &str) -> Vec<&str> {
    let mut items = Vec::new();
    while !list.trim().is_empty() {
        let (item, rest) = split_at(list, ',').unwrap_or((list, ""));
        items.push(item.trim());
        list = rest;
    }
    items
}

/// Splits at the first `separator` outside quotes, parentheses and braces.
fn split_at(text: &str, separator: char) -> Option<(&str, &str)> {
    let (mut depth, mut quoted) = (0, false);
    for (offset, character) in text.char_indices() {
        match character {
            '\'' => quoted = !quoted,
            _ if quoted => {}
            _ if character == separator && depth == 0 => return Some((&text[..offset], &text[offset + 1..])),
            '(' | '{' => depth += 1,
            ')' | '}' => depth -= 1,
            _ => {}
        }
    }
    None
}
