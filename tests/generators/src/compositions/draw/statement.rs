//! Draws cases: a statement, with the steps that prepare it and those that show its effects and its locks.

use super::query::{ALL, Need};
use super::source::{Facts, Source};
use super::{Draw, Scope};

#[derive(Clone)]
pub struct Step {
    pub sql: String,
    /// Whether its rows are compared in order.
    pub is_ordered: bool,
    /// The connection that sends it, 0 or 1.
    pub session: usize,
}

impl Step {
    pub(super) fn new(sql: &str) -> Step {
        Step { sql: sql.to_owned(), is_ordered: false, session: 0 }
    }
}

pub struct Case {
    pub kind: &'static str,
    /// They create views and functions, and can be repeated.
    pub definitions: Vec<Step>,
    pub steps: Vec<Step>,
    /// The queries inside the statement that can run alone, with the shortest first.
    pub parts: Vec<Step>,
}

impl Draw<'_> {
    pub(super) fn case(self) -> Case {
        let scope = Scope { depth: self.dice.between(2..4), may_be_large: self.dice.one_in(2), ..Scope::default() };
        let (kind, steps) = match self.dice.below(10) {
            0 => ("locks", self.locks(&scope.small())),
            1 => ("effects", self.effects(&scope)),
            _ => {
                let query = self.query(&scope, ALL, Need::Any);
                let step = Step { is_ordered: query.facts.is_ordered, ..Step::new(&query.sql) };
                (if step.is_ordered { "ordered" } else { "unordered" }, vec![step])
            }
        };
        let mut parts = self.parts.into_inner();
        parts.sort_by_key(|part| part.sql.len());
        Case { kind, definitions: self.definitions.into_inner(), steps, parts }
    }

    /// Creates a view or a function before the statement, and returns its name.
    pub(super) fn define(&self, kind: &str, rest: &str) -> String {
        let name = self.name(&format!("d{}_", self.number));
        self.definitions.borrow_mut().push(Step::new(&format!("CREATE OR REPLACE {kind} {name}{rest}")));
        name
    }

    fn effects(&self, scope: &Scope) -> Vec<Step> {
        let statement = self.taking(scope, &self.source(scope), "");
        vec![Step::new("DELETE FROM log"), statement, Step::new("SELECT v FROM log")]
    }

    fn locks(&self, scope: &Scope) -> Vec<Step> {
        let table = &self.table(scope).name;
        let source = self.aliased(table, Facts { is_keyed: true, ..Facts::default() });
        let lock = self.dice.pick(&[" FOR UPDATE SKIP LOCKED", " FOR UPDATE", " FOR UPDATE NOWAIT", " FOR SHARE"]);
        let statement = self.taking(scope, &source, if self.dice.one_in(3) { " FOR UPDATE SKIP LOCKED" } else { lock });
        let free = Step { session: 1, ..Step::new(&format!("SELECT k FROM {table} FOR UPDATE SKIP LOCKED")) };
        let [clear, begin, log, end] = ["DELETE FROM log", "BEGIN", "SELECT v FROM log", "ROLLBACK"].map(Step::new);
        vec![clear, begin, statement, log, free, end]
    }

    /// A statement that takes the first rows of a source. PostgreSQL writes to the log and locks for exactly these rows, which would
    /// not hold with `OFFSET` or `WITH TIES`.
    fn taking(&self, scope: &Scope, source: &Source, lock: &str) -> Step {
        let Source { with, from, row, facts } = source;
        let inner = scope.over(row, facts.is_large);
        let (filter, keeps_order) = self.filter(scope, &inner);
        let (distinct, order) = match self.dice.below(4) {
            0 if lock.is_empty() => self.distinct_on(&inner, source),
            1..3 if facts.is_ordered && keeps_order => (String::new(), String::new()),
            _ => (String::new(), format!(" ORDER BY {}", self.total_order(&inner, source))),
        };
        let limit = self.maybe(if facts.is_large { 100 } else { 70 }, || format!(" LIMIT {}", self.count(scope)));
        let function = self.dice.pick(&["noted", "noted_pl"]);
        let output = match self.dice.below(4) {
            // Only a `LIMIT` makes PostgreSQL put off a subquery until the rows are sorted.
            0 if !limit.is_empty() => format!("(SELECT {function}({}))", row.k),
            1..3 if !lock.is_empty() => self.int(&inner),
            _ => format!("{function}({})", self.int(&inner)),
        };
        let (head, rest) = (format!("{with}SELECT {distinct}{output}"), format!("FROM {from}{filter}{order}"));
        let sql = match self.dice.below(7) {
            0..2 => format!("DO $$DECLARE x int; BEGIN {head} INTO x {rest}{limit}{lock}; END$$"),
            2 => {
                let body = format!("() RETURNS int LANGUAGE sql AS $${head} {rest}{limit}{lock}$$");
                format!("SELECT {}()", self.define("FUNCTION", &body))
            }
            3 => format!("SELECT ({head} {rest} LIMIT 1{lock})"),
            _ => format!("{head}, {} {rest}{limit}{lock}", row.k),
        };
        Step { is_ordered: true, ..Step::new(&sql) }
    }
}
