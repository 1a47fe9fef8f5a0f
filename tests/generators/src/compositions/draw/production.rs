//! Expands the productions of `productions.txt`, which are the expressions that need no knowledge of their query.
//!
//! A line is `NAME: SQL`, and all lines of a name are equally likely. The SQL has these holes, and those that the caller fills:
//!
//! | Hole | Becomes |
//! |---|---|
//! | `{int}`, `{text}`, `{truth}` | any integer, text or condition, which may have subqueries |
//! | `{price}` and the other names in `types.rs` | any value of that type |
//! | `{T}`, `{constant}` | a value or a constant of one of these types, which is the same in the whole line |
//! | Any other name | one of its productions |
//!
//! A hole with words between vertical bars becomes one of them.

use super::types::{TYPES, Type};
use super::{Draw, Scope};

const PRODUCTIONS: &str = include_str!("productions.txt");

impl Draw<'_> {
    /// Decides whether to draw a production here, and counts it.
    pub(super) fn expands(&self, chance: usize) -> bool {
        let expands = self.productions_left.get() > 0 && self.dice.percent(chance);
        self.productions_left.set(self.productions_left.get() - usize::from(expands));
        expands
    }

    pub(super) fn produce(&self, scope: &Scope, name: &str) -> String {
        self.produce_with(scope, name, self.some_type(), &[])
    }

    /// `ty` is the type of `{T}`, and `given` has the names and the texts of further holes.
    pub(super) fn produce_with(&self, scope: &Scope, name: &str, ty: Type, given: &[(&str, &str)]) -> String {
        let lines = PRODUCTIONS.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        let line = self.dice.choose(lines).unwrap_or_else(|| panic!("no production is named {name}"));
        let mut pieces = line.split('{');
        let mut sql = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let (hole, rest) = piece.split_once('}').expect("every hole is closed");
            let text = match given.iter().find(|(known, _)| *known == hole) {
                Some((_, text)) => (*text).to_owned(),
                None => self.hole(scope, hole, ty),
            };
            sql.push_str(&text);
            sql.push_str(rest);
        }
        sql
    }

    fn hole(&self, scope: &Scope, hole: &str, ty: Type) -> String {
        match hole {
            "int" => self.int(scope),
            "text" => self.text(scope),
            "truth" => self.truth(scope),
            "T" => self.value(scope, ty),
            "constant" => ty.constant(&self.dice),
            _ if hole.contains('|') => self.dice.pick(&hole.split('|').collect::<Vec<_>>()).to_owned(),
            _ => match TYPES.into_iter().find(|named| named.name == hole) {
                Some(named) => self.value(scope, named),
                None => self.produce(scope, hole),
            },
        }
    }

    /// The type of the case is preferred, because only its values come from tables and subqueries.
    fn some_type(&self) -> Type {
        if self.dice.one_in(2) { self.ty } else { self.dice.pick(&TYPES) }
    }
}
