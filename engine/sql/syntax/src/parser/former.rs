//! Earlier releases stored views and functions as text, in which they wrote four clauses as quoted names with an invisible
//! character. These functions read such names as the clauses that they stand for. Nothing writes them any more.

use crate::ast::{FrameExclusion, FuncArg, Ident, JoinQual, Selector, WindowDef};

const MARK: char = '\u{2063}';
/// Those texts also have this in the place of the word SYMMETRIC.
pub(super) const SYMMETRIC: &str = "!!";

/// `VARIADIC a` was a named argument.
pub(super) fn named_argument(mut argument: FuncArg) -> FuncArg {
    argument.is_variadic = argument.name.take_if(|name| name.value.strip_prefix(MARK) == Some("variadic")).is_some();
    argument
}

/// `(a).*` was a field.
pub(super) fn field(name: Ident) -> Selector {
    if name.value.strip_prefix(MARK) == Some("*") { Selector::Star } else { Selector::Field(name) }
}

/// The alias of `USING (a) AS j` was the last column.
pub(super) fn using(mut columns: Vec<Ident>, alias: Option<Ident>) -> JoinQual {
    let marked =
        columns[1..].last().and_then(|last| last.value.strip_prefix(MARK)?.strip_prefix("alias ")).map(Ident::new);
    columns.truncate(columns.len() - usize::from(marked.is_some()));
    JoinQual::Using { columns, alias: alias.or(marked) }
}

/// EXCLUDE was a number after the name of the base window, which may be empty.
pub(super) fn window(mut window: WindowDef) -> WindowDef {
    let (name, exclusion) = match window.base.as_ref().and_then(|base| base.value.rsplit_once(MARK)) {
        Some((name, "1")) => (name, FrameExclusion::CurrentRow),
        Some((name, "2")) => (name, FrameExclusion::Group),
        Some((name, "3")) => (name, FrameExclusion::Ties),
        _ => return window,
    };
    window.base = (!name.is_empty()).then(|| Ident::new(name));
    window.frame.iter_mut().for_each(|frame| frame.exclusion = Some(exclusion));
    window
}
