//! Random queries, in which joins, `LATERAL`, `WITH`, groups, windows and set operations nest freely.
//!
//! Whatever keeps only some rows, or numbers them, sorts by all that can be seen of them. Every server then picks equal rows.

use super::expression::{Allowed, Draw, Field, Scope, listed};
use super::schema::{FIXED_COLUMNS, Relation, Table};
use super::types::{Type, named};
use crate::histories::markup::{self, expression, optional};
use crate::histories::step::Kind;

/// An item of `FROM` and its fields.
type FromItem = (String, Vec<Field>);

impl Draw<'_> {
    pub fn nested_query(&self) -> (Kind, String) {
        let scope = Scope::default();
        let mut types = self.output_types(&scope);
        match self.shape.below(4) {
            0 => (Kind::SortedQuery, format!("{} ORDER BY {}", self.select(&types, &scope), self.total_order(&types))),
            1 => (Kind::Query, self.query(&types, &scope)),
            _ => {
                types.push(named("shown"));
                (Kind::Query, self.query(&types, &scope))
            }
        }
    }

    /// A statement of `templates.txt`, as applications and dashboards send them.
    pub fn report(&self) -> (Kind, String) {
        let (kind, section) = match self.shape.below(20) {
            0..11 => (Kind::Query, "query"),
            11 => (Kind::Query, "twice"),
            12..14 => (Kind::Query, "fallible"),
            14..18 => (Kind::SortedQuery, "sorted"),
            _ => (Kind::Law, "law"),
        };
        let table = self.table();
        self.report_on(section, table, &table.name).map_or_else(|| self.report(), |sql| (kind, sql))
    }

    /// `part` has some or all rows of the table `a`.
    pub fn report_on(&self, section: &'static str, a: &Table, part: &str) -> Option<String> {
        let b = self.small_table();
        let scope = Scope::of(a, "a.", Allowed::Stable);
        let both = scope.with(&Scope::of(b, "b.", Allowed::Stable).own);
        let time = || self.constant(named("timestamptz"), false);
        let period = || match self.shape.below(4) {
            0 => format!("a.time {} {}", self.shape.pick(&["<", "<=", ">", ">="]), time()),
            1 => format!("a.time >= '2024-03-29 12:00+00' AND a.time < {}", time()),
            2 => format!("a.time <= {} AND {}", time(), self.equalities(a, &[a.series])),
            _ => self.equalities(a, &[a.series]),
        };
        let holes = |words: &[&str]| match words {
            ["a"] => Some(format!("{} a", a.name)),
            ["part"] => Some(format!("{part} a")),
            ["b"] => Some(format!("{} b", b.name)),
            ["both", ty] => Some(self.value(named(ty), &both, 1)),
            ["each", section] => {
                let section = ["immutable", "aggregate", "subquery"].into_iter().find(|known| known == section)?;
                Some(self.for_each_column(section, &scope))
            }
            ["row"] => Some(self.by_key(a)),
            ["period"] => Some(period()),
            ["where"] if self.shape.percent(50) => Some(self.maybe(70, || format!(" WHERE {}", period()))),
            ["where"] => Some(self.filter(&scope)),
            ["bucket"] => Some(self.bucket()),
            ["series"] => Some(format!("a.{}", a.series)),
            ["keyed_series"] => (a.key == [a.series, "time"]).then(|| format!("a.{}", a.series)),
            ["unique_id"] => (a.key == ["id"]).then(|| "a.id".to_owned()),
            _ => panic!("no hole is called {words:?}"),
        };

        let sql = self.template(&[section], named("shown"), &scope, 1 + self.shape.below(2), &holes);
        sql.map(|sql| sql.replace("; ", "\n"))
    }

    /// Outputs that apply templates to the table's own types, each shown as it is or as JSON, which reveals its type.
    fn for_each_column(&self, section: &'static str, scope: &Scope) -> String {
        let fields = scope.own[FIXED_COLUMNS.len()..].iter().cycle().take(if section == "subquery" { 2 } else { 8 });
        let values = fields.filter_map(|field| {
            let (ty, alone) = (
                self.shape.pick(&[field.ty, field.ty, named("shown")]),
                Scope { own: vec![field.clone()], ..scope.clone() },
            );
            match section {
                "aggregate" => self.aggregate(ty, &alone),
                "subquery" => self.computed(&[section], ty, scope, 0),
                _ => self.computed(&[section, "stable"], ty, &alone, 0),
            }
        });
        values.map(|value| optional(format!(", {}({value})", self.shape.pick(&["", "to_jsonb"])))).collect()
    }

    pub fn bucket(&self) -> String {
        format!("time_bucket('{}', a.time)", self.shape.pick(&["6 hours", "12 hours", "1 day", "1 day", "500 minutes"]))
    }

    pub fn table(&self) -> &Table {
        &self.schema.tables[self.shape.below(self.schema.tables.len())]
    }

    pub fn small_table(&self) -> &Table {
        self.shape
            .choose(self.schema.tables.iter().filter(|table| !table.is_large()))
            .expect("the first table is small")
    }

    /// The first is an integer, by which the query can be joined.
    pub fn output_types(&self, scope: &Scope) -> Vec<Type> {
        [named("int")].into_iter().chain((0..=self.shape.below(2)).map(|_| self.type_of("any", scope))).collect()
    }

    /// A query with the columns `o1`, `o2` and so on.
    pub fn query(&self, types: &[Type], scope: &Scope) -> String {
        let is_sortable = types.iter().all(|ty| ty.is("any"));
        let sql = match self.shape.below(20) {
            0..2 if self.nests(100) => self.with_common_table(types, scope),
            2..4 if is_sortable && self.nests(100) => {
                let operator = self.shape.pick(&["UNION", "UNION", "EXCEPT", "INTERSECT"]);
                let all = self.shape.pick(&["", " ALL"]);
                format!("({}) {operator}{all} ({})", self.query(types, scope), self.query(types, scope))
            }
            4..8 if is_sortable => {
                let limits =
                    [" LIMIT 1", " LIMIT 3", " LIMIT 5 OFFSET 1", " OFFSET 2", " FETCH FIRST 2 ROWS WITH TIES", ""];
                let order = format!(" ORDER BY {}{}", self.total_order(types), self.shape.pick(&limits));
                let select = self.select(types, scope);
                // PostgreSQL 15 applies WITH TIES to the subquery that it makes of a lone `min` or `max`.
                let order = if select.contains("GROUP BY ()") { order.replace("WITH TIES", "ONLY") } else { order };
                select + &optional(order)
            }
            8 if is_sortable => self.select(types, scope).replacen("SELECT", "SELECT DISTINCT", 1),
            9 if is_sortable => self.distinct_on_first(types, scope),
            _ => self.select(types, scope),
        };
        markup::query(&sql)
    }

    pub fn distinct_on_first(&self, types: &[Type], scope: &Scope) -> String {
        let select = self.select(types, scope).replacen("SELECT", "SELECT DISTINCT ON (1)", 1);
        format!("{select} ORDER BY {}", self.total_order(types))
    }

    pub fn one_value(&self, ty: Type, scope: &Scope) -> String {
        if self.shape.percent(50) {
            let offset = self.shape.pick(&["", "", " OFFSET 1"]);
            return format!("{} ORDER BY 1{} LIMIT 1{offset}", self.select(&[ty], scope), self.direction());
        }
        let (from, scope) = self.from(ty, scope);
        format!("SELECT {} FROM {from}", self.aggregate(ty, &scope).expect("every sortable type has `mode`"))
    }

    fn total_order(&self, types: &[Type]) -> String {
        listed((1..=types.len()).map(|position| format!("{position}{}", self.direction())))
    }

    fn with_common_table(&self, types: &[Type], scope: &Scope) -> String {
        let (name, own_types) = (format!("w{}", self.number()), self.output_types(scope));
        let (relation, query) = (outputs(&name, &own_types), self.query(&own_types, scope));
        // It may be joined with itself twice, which would make billions of rows out of a few thousand.
        let query = match query.matches(" JOIN ").count() {
            0..3 => query,
            _ => format!("SELECT * FROM ({query}) s ORDER BY {} LIMIT 100", self.total_order(&own_types)),
        };
        let definition = if self.shape.percent(20) {
            let kept = listed(relation.columns[1..].iter().map(|(name, _)| name));
            // PostgreSQL finds these duplicates only by hashing, and cannot hash money.
            let all = if own_types.iter().any(|ty| ty.is("money")) { " ALL" } else { self.shape.pick(&["", " ALL"]) };
            format!(
                "RECURSIVE {name} AS (({query}) UNION{all} SELECT o1 + 1, {kept} FROM {name} WHERE o1 BETWEEN 1 AND 2)"
            )
        } else {
            format!("{name} AS {}({query})", self.shape.pick(&["", "MATERIALIZED ", "NOT MATERIALIZED "]))
        };
        let mut scope = scope.clone();
        scope.common_tables.push(relation);
        optional(format!("WITH {definition} ")) + &self.select(types, &scope)
    }

    fn select(&self, types: &[Type], scope: &Scope) -> String {
        let (mut from, mut scope) = self.from(self.shape.pick(types), scope);
        let is_grouped = self.shape.percent(30);
        if is_grouped {
            let (clauses, grouped) = self.groups(types, &scope);
            (from, scope) = (from + &clauses, grouped);
        }
        let values = match self.shape.percent(15) {
            true => self.windows(types, &scope, is_grouped),
            false => types.iter().map(|ty| self.value(ty, &scope, self.shape.pick(&[1, 1, 2]))).collect(),
        };
        let outputs = (1..).zip(values).map(|(position, value)| format!("{value} AS o{position}"));
        format!("SELECT {} FROM {from}", listed(outputs))
    }

    /// `GROUP BY` and `HAVING`, and what can be read after them.
    fn groups(&self, types: &[Type], scope: &Scope) -> (String, Scope) {
        let keys = (0..self.shape.pick(&[0, 1, 1, 2, 2])).map(|_| self.key(scope)).collect::<Vec<_>>();
        let list = listed(keys.iter().map(|key| &key.sql));
        // PostgreSQL 15 does not sort by a constant that grouping sets can make NULL.
        let varies = |key: &Field| scope.own.iter().any(|field| key.sql.contains(&field.sql));
        let (sets, has_sets) = match self.shape.below(10) {
            _ if keys.is_empty() => ("()".to_owned(), false),
            _ if !keys.iter().all(varies) => (list, false),
            0 => (format!("{} ({list})", self.shape.pick(&["ROLLUP", "CUBE"])), true),
            1 => (format!("GROUPING SETS (({list}), ({}), ())", keys[0].sql), true),
            _ => (list, false),
        };
        // PostgreSQL 15 confuses a computed key of grouping sets with the expressions around it.
        let mut own =
            keys.into_iter().filter(|key| key.ty.is("any") && (key.is_stored || !has_sets)).collect::<Vec<_>>();
        own.extend(types.iter().filter_map(|ty| Some(Field { sql: self.aggregate(ty, scope)?, ty, is_stored: false })));
        let grouped = Scope { own, ..scope.without_subqueries() };
        let having = self.maybe(30, || match self.nests(20) {
            true => format!(" HAVING count(*) >= ({})", self.one_value(named("int"), &Scope::default())),
            false => format!(" HAVING {}", self.condition(&grouped)),
        });
        (format!(" GROUP BY {sets}{having}"), grouped)
    }

    fn key(&self, scope: &Scope) -> Field {
        let field = self.shape.choose(scope.own.iter().filter(|field| field.ty.is("compared")));
        field.filter(|_| self.shape.percent(75)).cloned().unwrap_or_else(|| {
            let ty = self.type_of("any", scope);
            // Without the cast, a number would be the position of an output.
            Field { sql: format!("({})::{}", self.value(ty, scope, 1), ty.sql), ty, is_stored: false }
        })
    }

    /// Outputs of which most are window functions.
    fn windows(&self, types: &[Type], scope: &Scope, is_grouped: bool) -> Vec<String> {
        let is_total = self.shape.percent(50);
        let mut keys = vec![self.key(scope)];
        let mut visible = scope.without_subqueries();
        if is_total {
            let wanted = types.iter().filter(|ty| ty.is("any"));
            keys.extend(wanted.filter_map(|ty| self.shape.choose(scope.own.iter().filter(|f| f.ty == *ty)).cloned()));
            visible.own = keys.iter().filter(|key| key.ty.is("any")).cloned().collect();
        }
        let partition = self.maybe(60, || format!("PARTITION BY {} ", self.key(scope).sql));
        let order = listed(keys.iter().map(|key| format!("{}{}", key.sql, self.direction())));
        let frame = self.maybe(60, || {
            let by_peers = if keys[0].ty.is("int") { "RANGE" } else { "GROUPS" };
            let unit = if is_total { "ROWS" } else { by_peers };
            let start = self.shape.pick(&["UNBOUNDED PRECEDING", "2 PRECEDING", "CURRENT ROW"]);
            let end = self.shape.pick(&["UNBOUNDED FOLLOWING", "1 FOLLOWING", "CURRENT ROW"]);
            let excluded =
                self.maybe(15, || format!(" EXCLUDE {}", self.shape.pick(&["CURRENT ROW", "GROUP", "TIES"])));
            format!(" {unit} BETWEEN {start} AND {end}{excluded}")
        });
        let over = format!(" OVER ({partition}ORDER BY {order}{frame})");
        let sections = ["window", if is_total { "position" } else { "rank" }];
        let holes = |words: &[&str]| match words {
            ["over"] => Some(over.clone()),
            // PostgreSQL allows no aggregate in a FILTER.
            _ if is_grouped => Some(String::new()),
            _ => Some(self.call_filter(&visible)),
        };
        let output = |ty: &Type| match self.template(&sections, ty, &visible, 0, &holes) {
            Some(call) if self.shape.percent(70) => expression(ty.sql, &call),
            _ => self.value(ty, &visible, 0),
        };
        types.iter().map(output).collect()
    }

    pub fn filter(&self, scope: &Scope) -> String {
        self.maybe(50, || {
            format!(" WHERE {}{}", self.condition(scope), self.maybe(30, || format!(" OR {}", self.condition(scope))))
        })
    }

    /// `FROM` and `WHERE`, if possible with a column of the type `wanted`.
    fn from(&self, wanted: Type, outer: &Scope) -> (String, Scope) {
        let (mut sql, fields) = self.source(wanted, outer);
        let mut scope = outer.with(&fields);
        let joins = if outer.outer.is_empty() { [0, 0, 0, 1, 1, 1, 1, 2] } else { [0, 0, 0, 0, 0, 0, 0, 1] };
        for _ in 0..self.shape.pick(&joins) {
            let (join, fields) = self.join(wanted, &scope, outer);
            sql += &optional(join);
            scope.own.extend(fields);
        }
        match self.equality(&scope.own, &scope.outer).filter(|_| self.shape.percent(60)) {
            Some(correlation) => sql += &optional(format!(" WHERE {correlation}{}", self.and(&scope))),
            None => sql += &self.filter(&scope),
        }
        (sql, scope)
    }

    fn join(&self, wanted: Type, left: &Scope, outer: &Scope) -> FromItem {
        if self.nests(30) {
            let (sql, fields) = self.lateral(&left.nested());
            let on = if self.shape.percent(80) { "true".to_owned() } else { self.condition(&left.with(&fields)) };
            return (format!(" {} JOIN LATERAL {sql} ON {on}", self.shape.pick(&["INNER", "LEFT"])), fields);
        }
        let (sql, fields) = self.source(wanted, outer);
        let (kind, both) = (self.shape.pick(&["INNER", "INNER", "LEFT", "LEFT", "RIGHT", "FULL"]), left.with(&fields));
        let on = match self.equality(&left.own, &fields) {
            Some(equality) if kind == "FULL" => equality,
            None if kind == "FULL" => "true".to_owned(),
            Some(equality) if self.shape.percent(90) => equality + &self.and(&both),
            _ => self.condition(&both),
        };
        (format!(" {kind} JOIN {sql} ON {on}"), fields)
    }

    pub fn and(&self, scope: &Scope) -> String {
        self.maybe(30, || format!(" AND {}", self.condition(scope)))
    }

    fn equality(&self, left: &[Field], right: &[Field]) -> Option<String> {
        let has_partner = |field: &&Field| field.ty.is("compared") && right.iter().any(|other| other.ty == field.ty);
        let field = self.shape.choose(left.iter().filter(has_partner))?;
        Some(format!("{} = {}", field.sql, self.field(field.ty, right)?))
    }

    fn lateral(&self, scope: &Scope) -> FromItem {
        let (types, plain) = (self.output_types(scope), scope.without_subqueries());
        let row = || listed(types.iter().map(|ty| self.value(ty, &plain, 1)));
        match self.shape.below(10) {
            0 => self.derived(&format!("(VALUES ({}), ({}))", row(), row()), &types),
            1 => self.derived(&format!("generate_series(1, {} % 3)", self.value(types[0], &plain, 1)), &types[..1]),
            2 => {
                let element = self.type_of("element", scope);
                let array = self.value(named(&format!("{}[]", element.name)), &plain, 1);
                self.derived(&format!("unnest({array}) WITH ORDINALITY"), &[element, named("bigint")])
            }
            _ => self.derived(&format!("({})", self.query(&types, scope)), &types),
        }
    }

    pub fn derived(&self, sql: &str, types: &[Type]) -> FromItem {
        let relation = outputs(sql, types);
        let (sql, fields) = self.aliased(&relation);
        (format!("{sql} ({})", listed(relation.columns.iter().map(|(name, _)| name))), fields)
    }

    fn aliased(&self, relation: &Relation) -> FromItem {
        let alias = format!("x{}", self.number());
        let fields =
            relation.columns.iter().map(|(name, ty)| Field { sql: format!("{alias}.{name}"), ty, is_stored: false });
        (format!("{} {alias}", relation.name), fields.collect())
    }

    fn source(&self, wanted: Type, scope: &Scope) -> FromItem {
        let common = self.shape.choose(&scope.common_tables).filter(|_| self.shape.percent(70));
        let views = self.schema.views.iter().filter(|view| scope.outer.is_empty() || !view.has_subqueries);
        if let Some(relation) = common.or(self.shape.choose(views).filter(|_| self.shape.percent(12))) {
            return self.aliased(relation);
        }
        if self.nests(15) {
            let types = [named("int"), if wanted.is("any") { wanted } else { self.type_of("any", scope) }];
            return self.derived(&format!("({})", self.query(&types, scope)), &types);
        }
        let is_fitting = |table: &&Table| !table.is_large() && table.columns.iter().any(|column| column.ty == wanted);
        let table = self.shape.choose(self.schema.tables.iter().filter(is_fitting)).unwrap_or(self.small_table());
        let alias = format!("x{}", self.number());
        let (mut sql, mut fields) =
            (format!("{} {alias}", table.name), Scope::of(table, &format!("{alias}."), scope.allowed).own);
        if self.nests(5) {
            let (kind, key) = (self.shape.pick(&["INNER", "LEFT", "RIGHT", "FULL"]), self.shape.pick(&["id", "k"]));
            sql =
                format!("({sql} {kind} JOIN {} {alias}_right USING ({key}) AS {alias}_using)", self.small_table().name);
            fields.push(Field { sql: format!("{alias}_using.{key}"), ty: named("int"), is_stored: false });
        }
        (sql, fields)
    }
}

/// A relation with the columns of a generated query.
pub fn outputs(name: &str, types: &[Type]) -> Relation {
    let columns = (1..).zip(types).map(|(position, ty)| (format!("o{position}"), *ty));
    Relation { name: name.to_owned(), columns: columns.collect(), has_subqueries: false }
}
