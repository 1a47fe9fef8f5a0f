//! Draws `FROM` clauses, and knows in which of them PostgreSQL keeps an order.

use super::query::{ALL, Column, Need, Query};
use super::schema::{Table, rows};
use super::{Draw, Row, Scope};

pub struct Source {
    /// The `WITH` clause that must precede the query, if any.
    pub with: String,
    pub from: String,
    pub row: Row,
    pub facts: Facts,
}

/// What is known of the rows of a source or a query.
#[derive(Clone, Copy, Default)]
pub struct Facts {
    /// PostgreSQL gives them in the same order with any plan.
    pub is_ordered: bool,
    /// No two of them have the same `k`.
    pub is_keyed: bool,
    pub is_large: bool,
}

impl Draw<'_> {
    pub(super) fn source(&self, scope: &Scope) -> Source {
        if !self.nests(scope, 55) {
            return self.leaf(scope);
        }
        if self.has_only_loops && self.dice.one_in(2) {
            return self.lookups(scope);
        }
        match self.dice.below(12) {
            0..2 => self.join(scope, self.source(&scope.below()), self.item(&scope.small())),
            2..4 => self.lateral(scope),
            4 => self.recursion(scope),
            5 => {
                let (Query { sql, facts }, name) = (self.query(&scope.below(), ALL, Need::Any), self.name("w"));
                let how = self.dice.pick(&["", "MATERIALIZED ", "NOT MATERIALIZED "]);
                let source = Source { with: format!("WITH {name} AS {how}({sql}) "), ..self.aliased(&name, facts) };
                let is_read_twice = (facts.is_keyed || !facts.is_large) && self.dice.one_in(3);
                if is_read_twice { self.join(scope, source, self.aliased(&name, facts)) } else { source }
            }
            6 => {
                let Query { sql, facts } = self.query(&Scope { rows: Vec::new(), ..scope.below() }, ALL, Need::Any);
                self.aliased(&self.define("VIEW", &format!(" AS {sql}")), facts)
            }
            7 if self.dice.one_in(2) => self.regrouped(scope),
            7 => self.counted(scope),
            _ => self.derived(scope),
        }
    }

    pub(super) fn table(&self, scope: &Scope) -> &Table {
        let tables = self.tables.iter().filter(|table| scope.may_be_large || !table.is_large);
        self.dice.choose(tables).expect("some tables are small")
    }

    pub(super) fn aliased(&self, relation: &str, facts: Facts) -> Source {
        let alias = self.name("a");
        Source { with: String::new(), from: format!("{relation} {alias}"), row: Row::of(&alias, self.ty), facts }
    }

    /// A function in `FROM`, or another relation whose only column is an integer.
    pub(super) fn numbers(&self, relation: &str, is_keyed: bool) -> Source {
        let source = self.aliased(relation, Facts { is_ordered: true, is_keyed, is_large: false });
        let k = source.row.k;
        let v = self.ty.chosen_by(&self.dice, &k);
        let row = Row { n: format!("({k} % 3)"), s: format!("({k} % 4)::text"), v, k };
        Source { from: source.from + " (k)", row, ..source }
    }

    fn leaf(&self, scope: &Scope) -> Source {
        let Table { name, is_large, .. } = self.table(scope);
        let facts = Facts { is_ordered: true, is_keyed: true, is_large: *is_large };
        match self.dice.below(12) {
            0 => self.numbers(&format!("unnest({})", self.array(scope)), false),
            1 => self.numbers(&self.series(scope), true),
            2 => {
                let values = format!("(VALUES {})", rows(&self.dice, self.dice.between(2..5), &[self.ty]).join(", "));
                let source = self.aliased(&values, Facts { is_large: false, ..facts });
                Source { from: format!("{} {}", source.from, self.column_names()), ..source }
            }
            3..7 => self.aliased(&format!("{name}_sorted"), facts),
            _ => self.aliased(name, Facts { is_ordered: false, ..facts }),
        }
    }

    fn derived(&self, scope: &Scope) -> Source {
        let Query { sql, facts } = self.query(&scope.below(), ALL, self.dice.pick(&[Need::Any, Need::Order]));
        self.aliased(&format!("({sql})"), facts)
    }

    /// A join with groups, grouped again by columns of both sides. The key of the first groups is only a part of the new one.
    fn regrouped(&self, scope: &Scope) -> Source {
        let Query { sql, facts } = self.grouped(&scope.below(), ALL, Need::Any);
        let joined = self.join(scope, self.aliased(&format!("({sql})"), facts), self.item(&scope.small()));
        let Source { from, row: Row { k, n, s, v }, facts, .. } = joined;
        let source = self.aliased(&format!("(SELECT {k}, {n}, {s}, {v} FROM {from} GROUP BY 1, 2, 3, 4)"), facts);
        Source { from: format!("{} {}", source.from, self.column_names()), ..source }
    }

    /// Groups that are sorted by their first column, which is a count with many ties. The `LIMIT` only keeps the sort in the plan.
    fn counted(&self, scope: &Scope) -> Source {
        let mut source = self.item(&scope.small());
        source.facts.is_ordered = false;
        let (s, v) = (self.aggregate(scope, &source, Column::Text), self.aggregate(scope, &source, Column::Value));
        let Source { from, row: Row { k, .. }, .. } = source;
        let sql = format!("(SELECT count(*)::int, {k}, {s}, {v} FROM {from} GROUP BY 2 ORDER BY 1 LIMIT 1000000)");
        let source = self.aliased(&sql, Facts::default());
        Source { from: format!("{} {}", source.from, self.column_names()), ..source }
    }

    /// A source that is no join and has no `WITH` clause.
    fn item(&self, scope: &Scope) -> Source {
        if self.nests(scope, 40) { self.derived(scope) } else { self.leaf(scope) }
    }

    fn join(&self, scope: &Scope, left: Source, right: Source) -> Source {
        let kind = self.dice.pick(&["JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"]);
        let is_large = left.facts.is_large;
        let mut on = format!("{} = {}", self.dice.pick(&[&left.row.k, &left.row.n]), right.row.k);
        if kind != "FULL JOIN" && self.dice.one_in(3) {
            on = format!("{on} AND {}", self.truth(&scope.over(&left.row, is_large).over(&right.row, is_large)));
        }
        let (from, row) = (format!("{} {kind} {} ON {on}", left.from, right.from), self.mixed(left.row, right.row));
        Source { with: left.with, from, row, facts: Facts { is_large, ..Facts::default() } }
    }

    /// Rows that are joined with one or two lookup tables.
    fn lookups(&self, scope: &Scope) -> Source {
        let rows = if self.nests(scope, 30) {
            let Query { sql, facts } = self.query(&scope.below(), ALL, Need::First(5));
            self.aliased(&format!("({sql})"), facts)
        } else {
            self.leaf(scope)
        };
        (0..self.dice.pick(&[1, 1, 2])).fold(rows, |rows, _| self.looked_up(scope, rows))
    }

    /// A left join with at most one match for each row. It keeps the order if PostgreSQL has only loops. A strict condition on its right
    /// side would make it an inner join, whose sides may be swapped, so that side is only read through `coalesce`.
    pub(super) fn looked_up(&self, scope: &Scope, left: Source) -> Source {
        let Table { name, is_hypertable, .. } = self.table(&scope.small());
        let relation = match self.dice.below(4) {
            0..2 if !is_hypertable => name.clone(),
            0 | 2 => format!("(SELECT * FROM {name} ORDER BY k LIMIT 7)"),
            _ => format!("(SELECT k / 2 AS k, max(n) AS n, min(s) AS s FROM {name} GROUP BY 1)"),
        };
        let right = self.aliased(&relation, Facts::default());
        let key = self.dice.pick(&[&left.row.k, &left.row.n]);
        let from = format!("{} LEFT JOIN {} ON {key} = {}", left.from, right.from, right.row.k);
        let (n, s) = (format!("coalesce({}, {})", right.row.n, left.row.n), format!("coalesce({}, 'z')", right.row.s));
        Source { from, row: Row { n, s, ..left.row }, ..left }
    }

    /// The correlation forces a nested loop, which keeps the order of the left side. The planner may swap two such loops, so only the
    /// lowest may give several rows for one.
    fn lateral(&self, scope: &Scope) -> Source {
        let count = self.dice.pick(&[1, 1, 2]);
        let left = if count == 1 { self.source(&scope.below()) } else { self.leaf(scope) };
        let inner = Scope { is_correlated: true, ..scope.over(&left.row, left.facts.is_large).below() };
        let Query { sql, facts } = self.select(&inner, ALL, Need::First(count));
        let right = self.aliased(&format!("LATERAL ({sql})"), facts);
        let from = format!("{} {} {} ON true", left.from, self.dice.pick(&["JOIN", "LEFT JOIN"]), right.from);
        let facts = Facts { is_keyed: left.facts.is_keyed && count == 1, ..left.facts };
        Source { with: left.with, from, row: self.mixed(left.row, right.row), facts }
    }

    fn mixed(&self, left: Row, right: Row) -> Row {
        match self.dice.below(3) {
            0 => Row { n: right.n, ..left },
            1 => Row { s: right.s, ..left },
            _ => Row { v: right.v, ..left },
        }
    }

    /// A recursion that ends by itself.
    fn recursion(&self, scope: &Scope) -> Source {
        let (below, name, columns) = (scope.below().small(), self.name("r"), self.column_names());
        let first = self.query(&below, ALL, Need::Any);
        let step = |relation: &str, n: Option<String>| {
            let Source { from, row, .. } = self.aliased(relation, first.facts);
            let inner = below.over(&row, false);
            let (k, n, s) = (row.k, n.unwrap_or_else(|| self.int(&inner)), self.output(&inner, Column::Text));
            // Both terms of a recursion must have the same modifier.
            let v = format!("{}::{}", self.value(&inner, self.ty), self.ty.sql);
            format!("SELECT {k} + 3, {n}, {s}, {v} FROM {from} WHERE {k} BETWEEN 0 AND 8")
        };
        let next = match self.dice.below(4) {
            // A subquery reads the work table again.
            0 => format!("(WITH w AS (TABLE {name}) {})", step("w", Some("(SELECT max(k) FROM w)".to_owned()))),
            // An inner `WITH` hides the name, so nothing recurs.
            1 => {
                let v = self.ty.constant(&self.dice);
                format!("(WITH {name} {columns} AS (VALUES (5, 1, 'a', {v})) {})", step(&name, None))
            }
            _ => step(&name, None),
        };
        let union = self.dice.pick(&["UNION ALL", "UNION ALL", "UNION"]);
        let facts = Facts { is_ordered: first.facts.is_ordered && union == "UNION ALL", ..Facts::default() };
        let with = format!("WITH RECURSIVE {name} {columns} AS (({}) {union} {next}) ", first.sql);
        Source { with, ..self.aliased(&name, facts) }
    }
}
