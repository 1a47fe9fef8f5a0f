//! Applies a JSON path to a value. `types::json_path` has its syntax.

mod run;

pub use run::{Run, Stop};

use crate::regexp::{Options, Regex};
use proto::Result;
use types::json_path::Pattern;

/// A path with its regular expressions compiled.
pub struct Path {
    pub tree: types::json_path::Path,
    regexes: Vec<Regex>,
}

/// # Errors
/// Those of its syntax and of its regular expressions.
pub fn parse(text: &str) -> Result<Path> {
    let tree = types::json_path::parse(text)?;
    Ok(Path { regexes: tree.patterns.iter().map(compiled).collect::<Result<_>>()?, tree })
}

/// The flags are XQuery's: `.` takes newlines only with `s`, and `^` and `$` look for them only with `m`.
fn compiled(pattern: &Pattern) -> Result<Regex> {
    let has = |flag: char| pattern.flags.contains(flag);
    let options = Options {
        ignore_case: has('i'),
        literal: has('q'),
        newline_ends_sets: !has('s'),
        newline_anchors: has('m'),
        expanded: false,
    };
    Regex::new(&pattern.text, options)
}
