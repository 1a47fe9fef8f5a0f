//! Draws cases: a statement, with the steps that prepare it and those that show its effects and its locks.

use super::query::{ALL, Need};
use super::schema::SEARCH_PATHS;
use super::source::{Facts, Source};
use super::{Draw, Row, Scope};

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
    /// They change settings and create objects, and can be repeated.
    pub definitions: Vec<Step>,
    pub steps: Vec<Step>,
    /// The queries inside the statement that can run alone, with the shortest first.
    pub parts: Vec<Step>,
}

impl Draw<'_> {
    pub(super) fn case(self) -> Case {
        let may_be_large = !self.has_only_loops && self.dice.percent(65);
        let scope = Scope { depth: self.dice.between(2..4), may_be_large, ..Scope::default() };
        for method in ["hashjoin", "mergejoin"] {
            self.prepare(&format!("SET enable_{method} = {}", !self.has_only_loops));
        }
        self.prepare(&format!("SET search_path = {}", self.dice.pick(&SEARCH_PATHS)));
        let (kind, steps) = match self.dice.below(16) {
            0..2 => ("locks", self.locks(&scope.small())),
            2 => ("effects", self.effects(&scope)),
            3 => ("triggers", self.triggered(&scope.small())),
            4 | 5 => ("stored bodies", self.bound_early(&scope.small())),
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
        self.prepare(&format!("CREATE OR REPLACE {kind} public.{name}{rest}"));
        name
    }

    fn prepare(&self, sql: &str) {
        self.definitions.borrow_mut().push(Step::new(sql));
    }

    fn effects(&self, scope: &Scope) -> Vec<Step> {
        let statement = self.taking(scope, &self.source(scope), "", true);
        vec![Step::new("DELETE FROM log"), statement, Step::new("SELECT v FROM log")]
    }

    /// A call of a function with `BEGIN ATOMIC`, after its names have come to mean other things. The function may first be created
    /// again from the text that the server prints.
    fn bound_early(&self, scope: &Scope) -> Vec<Step> {
        let query = self.query(scope, ALL, Need::Any).sql;
        let (result, statement) = match self.dice.one_in(3) {
            true => {
                ("SETOF target".to_owned(), format!("INSERT INTO target {} {query} RETURNING *", self.column_names()))
            }
            false => (format!("TABLE (a int, b int, c text, d {})", self.ty.sql), query),
        };
        let name = self.define("FUNCTION", &format!("() RETURNS {result} BEGIN ATOMIC {statement}; END"));
        let mut steps = vec!["BEGIN".to_owned(), format!("SET LOCAL search_path = {}", self.dice.pick(&SEARCH_PATHS))];
        if self.dice.one_in(2) {
            steps.push(format!("DO $$BEGIN EXECUTE pg_get_functiondef('{name}'::regproc); END$$"));
        }
        let hidden = &self.table(scope).name;
        steps.push(format!("CREATE TEMP TABLE {hidden} AS SELECT * FROM {hidden} WHERE k % 2 = 0"));
        steps.extend([format!("SELECT * FROM {name}()"), "ROLLBACK".to_owned()]);
        steps.iter().map(|sql| Step::new(sql)).collect()
    }

    /// The second session may hold some rows first. In the end, it shows which rows it can still lock.
    fn locks(&self, scope: &Scope) -> Vec<Step> {
        let table = &self.table(scope).name;
        let source = self.aliased(table, Facts { is_keyed: true, ..Facts::default() });
        let strength = || self.dice.pick(&["UPDATE", "UPDATE", "SHARE"]);
        let waiting = self.dice.pick(&[" SKIP LOCKED", " SKIP LOCKED", " SKIP LOCKED", "", " NOWAIT"]);
        let lock = format!(" FOR {}{waiting}", strength());
        let second = |sql: &str| Step { session: 1, ..Step::new(sql) };
        let mut steps = vec![Step::new("DELETE FROM log"), Step::new("BEGIN"), second("BEGIN")];
        let skips = waiting == " SKIP LOCKED" && self.dice.one_in(2);
        if skips {
            steps.push(second(&format!("SELECT k FROM {table} WHERE k % 3 <> 1 FOR {}", strength())));
        }
        if self.dice.one_in(3) {
            steps.extend(self.fetching(&source, &lock));
        } else {
            // PostgreSQL computes the select list for the rows that it skips, too.
            steps.push(self.taking(scope, &source, &lock, !skips && self.dice.one_in(2)));
        }
        let free = second(&format!("SELECT k FROM {table} FOR {} SKIP LOCKED", strength()));
        steps.extend([Step::new("SELECT v FROM log"), free, second("ROLLBACK"), Step::new("ROLLBACK")]);
        steps
    }

    /// A cursor, and the steps that advance it. PostgreSQL locks only the rows that it has passed.
    fn fetching(&self, Source { from, row, .. }: &Source, lock: &str) -> Vec<Step> {
        let Row { k, n, s, v } = row;
        let filter = self.maybe(40, || format!(" WHERE {} IS NOT NULL", self.dice.pick(&[n, s, v])));
        let order = format!("{}{}, {k}", self.dice.pick(&[k, n, s, v]), self.dice.pick(&["", " DESC"]));
        let limit =
            self.maybe(40, || format!(" LIMIT {}", self.dice.pick(&["0", "1", "2", "(SELECT 3)", "20", "ALL"])));
        let offset = self.maybe(25, || format!(" OFFSET {}", self.dice.pick(&["0", "1", "3"])));
        let query = format!("SELECT {k}, {v} FROM {from}{filter} ORDER BY {order}{limit}{offset}{lock}");
        let mut steps = vec![Step::new(&format!("DECLARE c CURSOR FOR {query}"))];
        for _ in 0..self.dice.below::<usize>(3) {
            let sql = self.dice.pick(&["FETCH c", "FETCH c", "FETCH 2 FROM c", "MOVE 2 IN c"]);
            steps.push(Step { is_ordered: true, ..Step::new(sql) });
        }
        steps
    }

    /// An `INSERT` whose trigger computes a column. To its expressions, the trigger's arguments are the `n` and the `s` of an outer row.
    fn triggered(&self, scope: &Scope) -> Vec<Step> {
        let (n, s) = (self.produce(scope, "argument int"), self.produce(scope, "argument text"));
        let body = self.produce(&scope.over(&Row { n, s, ..Row::of("NEW", self.ty) }, false), "trigger");
        let rest = format!("() RETURNS trigger LANGUAGE plpgsql AS $$DECLARE x text; BEGIN {body}; RETURN NEW; END$$");
        let call = format!("{}({})", self.define("FUNCTION", &rest), self.dice.pick(&["'a'", "b, 7", "'c', '', 'a'"]));
        self.prepare(&format!(
            "CREATE OR REPLACE TRIGGER g BEFORE INSERT ON target FOR EACH ROW EXECUTE FUNCTION {call}"
        ));
        let query = self.query(scope, ALL, Need::Any).sql;
        vec![Step::new(&format!("INSERT INTO target {} {query} RETURNING *", self.column_names()))]
    }

    /// A statement that takes the first rows of a source. PostgreSQL writes to the log and locks for exactly these rows, which would
    /// not hold with `OFFSET` or `WITH TIES`.
    fn taking(&self, scope: &Scope, source: &Source, lock: &str, writes: bool) -> Step {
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
            _ if !writes => self.int(&inner),
            // Only a `LIMIT` makes PostgreSQL put off a subquery until the rows are sorted.
            0 if !limit.is_empty() => format!("(SELECT {function}({}))", row.k),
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
