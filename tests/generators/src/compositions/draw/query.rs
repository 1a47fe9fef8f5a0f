//! Draws queries with the columns and the order that their place needs.

use super::source::{Facts, Source};
use super::{Draw, Scope, Step};

#[derive(Clone, Copy, PartialEq)]
pub enum Column {
    Key,
    Int,
    Text,
    /// It has the type of the case.
    Value,
}

/// The columns of a query that is a source.
pub const ALL: &[Column] = &[Column::Key, Column::Int, Column::Text, Column::Value];

#[derive(Clone, Copy, PartialEq)]
pub enum Need {
    Any,
    Order,
    /// At most so many rows, in order.
    First(usize),
}

pub struct Query {
    pub sql: String,
    pub facts: Facts,
}

impl Draw<'_> {
    pub(super) fn query(&self, scope: &Scope, columns: &[Column], need: Need) -> Query {
        let query = match self.dice.below(20) {
            0..4 => self.grouped(scope, columns, need),
            4..7 if self.nests(scope, 100) => self.set_operation(scope, columns, need),
            7 if scope.depth > 0 && !scope.is_correlated => self.endless(scope, columns, need),
            _ => self.select(scope, columns, need),
        };
        if scope.rows.is_empty() {
            self.parts.borrow_mut().push(Step { is_ordered: query.facts.is_ordered, ..Step::new(&query.sql) });
        }
        query
    }

    /// A query without aggregates.
    pub(super) fn select(&self, scope: &Scope, columns: &[Column], need: Need) -> Query {
        let source = self.source(scope);
        let (inner, mut facts) = (scope.over(&source.row, source.facts.is_large), source.facts);
        let (filter, keeps_order) = self.filter(scope, &inner);
        facts.is_ordered &= keeps_order;
        let list = self.list(columns, |column| match (column, self.dice.below(8)) {
            (Column::Int, 0) => {
                facts.is_ordered = false;
                self.window(scope, &source, column)
            }
            (Column::Value, 0) if source.facts.is_keyed => {
                facts.is_ordered = false;
                self.window(scope, &source, column)
            }
            (Column::Int, 1) => {
                facts.is_keyed = false;
                if self.dice.one_in(2) { self.series(&inner) } else { format!("unnest({})", self.array(&inner)) }
            }
            _ => self.output(&inner, column),
        });
        let Source { with, from, row, .. } = &source;
        let sql = |distinct: &str, order: &str| format!("{with}SELECT {distinct}{list} FROM {from}{filter}{order}");
        let sql = match self.dice.below(16) {
            0..3 => {
                let (distinct, order) = self.distinct_on(&inner, &source);
                sql(&distinct, &order)
            }
            3 => return self.sorted(scope, Query { sql: sql("DISTINCT ", ""), facts }, columns, need),
            4 if need == Need::Any => {
                let distinct = self.maybe(50, || format!("DISTINCT ON ({}, {}, {}, {}) ", row.n, row.k, row.s, row.v));
                let ties = format!(" ORDER BY {} FETCH FIRST {} ROWS WITH TIES", row.n, self.dice.between(1..4));
                // Without `ORDER BY`, `DISTINCT ON` would choose among the rows of a set-returning function.
                let order = if facts.is_keyed && self.dice.one_in(4) { "" } else { ties.as_str() };
                return Query { sql: sql(&distinct, order), facts: Facts { is_ordered: false, ..facts } };
            }
            _ if facts.is_ordered && self.dice.percent(90) => sql("", ""),
            _ if need == Need::Any && self.dice.one_in(2) => return Query { sql: sql("", ""), facts },
            _ => {
                let window = self.maybe(10, || format!("{}, ", self.window(scope, &source, Column::Int)));
                sql("", &format!(" ORDER BY {window}{}", self.total_order(&inner, &source)))
            }
        };
        self.limited(scope, Query { sql, facts }, need)
    }

    /// The `WHERE` clause, and whether it keeps the order of the rows. `inner` is `scope` with the query's own row.
    pub(super) fn filter(&self, scope: &Scope, inner: &Scope) -> (String, bool) {
        let (mut conditions, row) = (Vec::new(), inner.innermost());
        if scope.is_correlated {
            let (own, operator) = self.dice.pick(&[(&row.k, "="), (&row.k, "<"), (&row.k, ">="), (&row.n, "=")]);
            conditions.push(format!("{own} {operator} {}{}", scope.innermost().k, self.dice.pick(&["", " % 5"])));
        }
        let may_join = self.nests(inner, 8);
        if may_join {
            conditions.push(self.semi_join(inner));
        } else if self.dice.percent(if scope.is_correlated { 15 } else { 35 }) {
            conditions.push(self.condition(inner));
        }
        let clause = if conditions.is_empty() { String::new() } else { format!(" WHERE {}", conditions.join(" AND ")) };
        (clause, !may_join)
    }

    /// The items of an `ORDER BY` that leaves no ties between different rows.
    pub(super) fn total_order(&self, inner: &Scope, Source { row, facts, .. }: &Source) -> String {
        let mut keys = Vec::from_iter(self.dice.one_in(2).then(|| self.key(inner)));
        keys.extend([&row.k, &row.n, &row.s, &row.v].into_iter().take(if facts.is_keyed { 1 } else { 4 }).cloned());
        self.directed(keys)
    }

    /// A `DISTINCT ON` clause and its `ORDER BY` clause.
    pub(super) fn distinct_on(&self, inner: &Scope, source: &Source) -> (String, String) {
        let key = self.key(inner);
        let distinct = format!("DISTINCT ON ({key}) ");
        (distinct, format!(" ORDER BY {}, {}", self.directed(vec![key]), self.total_order(inner, source)))
    }

    /// A small positive number that reads no column of its own query. It may be volatile, but always has the same value.
    pub(super) fn count(&self, scope: &Scope) -> String {
        match self.dice.below(6) {
            0 => format!("(SELECT {})", self.dice.between(1..5)),
            1 => format!("(SELECT count(*) % 4 + 1 FROM {})", self.table(&scope.small()).name),
            2 if self.dice.one_in(2) => format!("({} + floor(random())::int)", self.dice.between(1..5)),
            _ => self.dice.between(1..6).to_string(),
        }
    }

    pub(super) fn grouped(&self, scope: &Scope, columns: &[Column], need: Need) -> Query {
        let mut source = self.source(scope);
        let inner = scope.over(&source.row, source.facts.is_large);
        let (filter, keeps_order) = self.filter(scope, &inner);
        let key = self.dice.one_in(2).then(|| if columns == ALL { self.int(&inner) } else { self.key(&inner) });
        // Grouping may sort the rows, and the sort is not stable.
        source.facts.is_ordered &= keeps_order && key.is_none();
        let list = self.list(columns, |column| match column {
            Column::Key => key.clone().unwrap_or_else(|| "count(*)::int".to_owned()),
            _ => self.aggregate(scope, &source, column),
        });
        let Source { with, from, facts, .. } = &source;
        let sql = format!("{with}SELECT {list} FROM {from}{filter}");
        let Some(key) = key else {
            return Query { sql, facts: Facts { is_ordered: true, is_keyed: true, is_large: false } };
        };
        let key = if columns == ALL { "1" } else { key.as_str() };
        let having = self.maybe(25, || {
            let value =
                if self.dice.one_in(2) { self.aggregate(scope, &source, Column::Int) } else { "count(*)".to_owned() };
            format!(" HAVING {value} <= {}", self.count(scope))
        });
        let query = Query { sql: format!("{sql} GROUP BY {key}{having}"), facts: Facts { is_keyed: true, ..*facts } };
        self.sorted(scope, query, columns, need)
    }

    fn set_operation(&self, scope: &Scope, columns: &[Column], need: Need) -> Query {
        let other = self.dice.pick(&["UNION ALL", "UNION", "INTERSECT", "INTERSECT ALL", "EXCEPT", "EXCEPT ALL"]);
        let (operator, sides) = if self.dice.one_in(2) { ("UNION ALL", Need::Order) } else { (other, Need::Any) };
        let below = Scope { is_correlated: scope.is_correlated, ..scope.below() };
        let [left, right] = [(); 2].map(|()| self.query(&below, columns, sides));
        let facts = Facts { is_large: left.facts.is_large || right.facts.is_large, ..Facts::default() };
        let query = Query { sql: format!("({}) {operator} ({})", left.sql, right.sql), facts };
        if sides == Need::Order { self.limited(scope, query, need) } else { self.sorted(scope, query, columns, need) }
    }

    /// A recursion that only its `LIMIT` ends. Each of the filters lets all large numbers pass.
    fn endless(&self, scope: &Scope, columns: &[Column], need: Need) -> Query {
        let name = self.name("r");
        let numbers = self.numbers(&name, true);
        let Source { from, row, facts, .. } =
            if self.has_only_loops { self.looked_up(scope, numbers) } else { numbers };
        let (inner, k) = (scope.over(&row, false), &row.k);
        let filter = match self.dice.below(4) {
            0 => format!(" WHERE {k} NOT IN (SELECT k FROM {})", self.table(&inner).name),
            // This becomes an anti join. With the primary key of `t0`, it does not pay to sort the recursion for a merge join.
            1 => format!(" WHERE NOT EXISTS (SELECT FROM t0 WHERE t0.k = {k})"),
            2 => format!(" WHERE {k} > 9 OR {}", self.truth(&inner)),
            _ => String::new(),
        };
        let list = self.list(columns, |column| self.output(&inner, column));
        let count = if let Need::First(count) = need { count.to_string() } else { self.count(scope) };
        let with = format!("WITH RECURSIVE {name} (k) AS (SELECT 1 UNION ALL SELECT k + 1 FROM {name})");
        Query { sql: format!("{with} SELECT {list} FROM {from}{filter} LIMIT {count}"), facts }
    }

    /// Sorts a query by all its columns if an order is needed, and sometimes if not.
    fn sorted(&self, scope: &Scope, Query { sql, facts }: Query, columns: &[Column], need: Need) -> Query {
        if need == Need::Any && self.dice.one_in(2) {
            return Query { sql, facts: Facts { is_ordered: false, ..facts } };
        }
        let mut positions = (1..=columns.len()).map(|position| position.to_string()).collect::<Vec<_>>();
        self.dice.shuffle(&mut positions);
        self.limited(scope, Query { sql: format!("{sql} ORDER BY {}", self.directed(positions)), facts }, need)
    }

    /// Completes a query whose rows are ordered.
    fn limited(&self, scope: &Scope, Query { sql, facts }: Query, need: Need) -> Query {
        let limit = match need {
            Need::First(count) => format!(" LIMIT {count}"),
            _ => self.maybe(35, || format!(" LIMIT {}", self.count(scope))),
        };
        let offset = self.maybe(10, || format!(" OFFSET {}", self.count(scope)));
        let facts = Facts { is_ordered: true, is_large: facts.is_large && limit.is_empty(), ..facts };
        Query { sql: format!("{sql}{limit}{offset}"), facts }
    }

    fn directed(&self, keys: Vec<String>) -> String {
        let directions = ["", "", "", " DESC", " DESC", " NULLS FIRST", " DESC NULLS LAST"];
        keys.into_iter().map(|key| key + self.dice.pick(&directions)).collect::<Vec<_>>().join(", ")
    }

    /// A select list. Only that of a source names its columns.
    fn list(&self, columns: &[Column], mut output: impl FnMut(Column) -> String) -> String {
        let outputs = columns.iter().zip(["k", "n", "s", self.ty.name]).map(|(column, name)| {
            let output = output(*column);
            let has_name = output.split_once('.').is_some_and(|(_, rest)| rest == name);
            if has_name || columns != ALL { output } else { format!("{output} AS {name}") }
        });
        outputs.collect::<Vec<_>>().join(", ")
    }
}
