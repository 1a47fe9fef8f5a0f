//! Turns a seed into tables and cases. It talks to no server.
//!
//! `statement` draws a case, `query` its queries, `source` their `FROM` clauses and `expression` all other clauses. The last three call
//! each other, so that anything can stand inside anything else. `production` expands the expressions that are listed in `productions.txt`.
//!
//! Invariants
//! - Every source has the integers `k` and `n`, the text `s` and a value of the case's type, and nothing else of it is read. Rows that
//!   agree in these four are interchangeable, so sorting by them leaves only one right answer.
//! - `k` is never a constant that PostgreSQL's planner could put in its place. A subquery that reads it therefore stays correlated.
//! - No expression can fail.

mod expression;
mod production;
mod query;
mod schema;
mod source;
mod statement;
mod types;

pub use schema::Definition;
pub use statement::{Case, Step};

use dice::Dice;
use schema::Table;
use std::cell::{Cell, RefCell};
use types::{TYPES, Type};

const CASES_COUNT: usize = 50;

/// The set-up script of a seed, and its cases. No case depends on another.
pub fn script(seed: u64) -> (Vec<Definition>, Vec<Case>) {
    let dice = Dice::for_purpose(seed, "compositions");
    let (tables, definitions) = schema::draw(&dice);
    let case = |number| {
        let (dice, nestings_left) = (dice.split(), Cell::new(dice.between(1..5)));
        let (ty, productions_left) = (dice.pick(&TYPES), Cell::new(dice.below(12)));
        let (names_count, definitions, parts) = Default::default();
        let has_only_loops = dice.one_in(4);
        Draw {
            dice,
            tables: &tables,
            number,
            ty,
            has_only_loops,
            nestings_left,
            productions_left,
            names_count,
            definitions,
            parts,
        }
        .case()
    };
    (definitions, (0..CASES_COUNT).map(case).collect())
}

/// The state of drawing one case.
struct Draw<'a> {
    dice: Dice,
    tables: &'a [Table],
    number: usize,
    /// The type of the fourth value of each source.
    ty: Type,
    /// PostgreSQL may only use nested loops, so a left join keeps the order of its left side.
    has_only_loops: bool,
    /// The limit on subqueries and joins keeps a statement readable.
    nestings_left: Cell<usize>,
    productions_left: Cell<usize>,
    names_count: Cell<usize>,
    /// The settings, views, functions and trigger that the statement needs.
    definitions: RefCell<Vec<Step>>,
    /// Its queries that can run alone.
    parts: RefCell<Vec<Step>>,
}

impl Draw<'_> {
    fn name(&self, prefix: &str) -> String {
        self.names_count.set(self.names_count.get() + 1);
        format!("{prefix}{}", self.names_count.get())
    }

    /// Decides whether to draw a subquery or a join here, and counts it.
    fn nests(&self, scope: &Scope, chance: usize) -> bool {
        let nests = scope.depth > 0 && self.nestings_left.get() > 0 && self.dice.percent(chance);
        self.nestings_left.set(self.nestings_left.get() - usize::from(nests));
        nests
    }

    /// The names of the columns of a source, in parentheses.
    fn column_names(&self) -> String {
        format!("(k, n, s, {})", self.ty.name)
    }

    fn maybe(&self, chance: usize, text: impl FnOnce() -> String) -> String {
        if self.dice.percent(chance) { text() } else { String::new() }
    }
}

/// The expressions that give the four values of a source.
#[derive(Clone)]
struct Row {
    k: String,
    n: String,
    s: String,
    v: String,
}

impl Row {
    fn of(alias: &str, ty: Type) -> Row {
        let [k, n, s, v] = ["k", "n", "s", ty.name].map(|column| format!("{alias}.{column}"));
        Row { k, n, s, v }
    }
}

/// What may be drawn in some place of a statement.
#[derive(Clone, Default)]
struct Scope {
    /// The visible rows, with the innermost last.
    rows: Vec<Row>,
    /// How many levels of subqueries may follow.
    depth: usize,
    /// Whether the large table may be read.
    may_be_large: bool,
    /// Whether the next query must have a condition on `k` of the innermost row.
    is_correlated: bool,
}

impl Scope {
    fn innermost(&self) -> &Row {
        self.rows.last().expect("expressions are drawn over a source")
    }

    fn below(&self) -> Scope {
        Scope { depth: self.depth.saturating_sub(1), is_correlated: false, ..self.clone() }
    }

    fn small(&self) -> Scope {
        Scope { may_be_large: false, ..self.clone() }
    }

    /// The scope of the expressions over a source. Those over many rows get only simple subqueries.
    fn over(&self, row: &Row, is_large: bool) -> Scope {
        let rows = self.rows.iter().chain([row]).cloned().collect();
        Scope { rows, depth: if is_large { self.depth.min(1) } else { self.depth }, ..Scope::default() }
    }
}
