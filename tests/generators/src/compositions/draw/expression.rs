//! Draws expressions by their type. A value can be an operand without further parentheses. It is never a bare constant,
//! which `ORDER BY` and `GROUP BY` would take for a position.

use super::query::{Column, Need};
use super::source::Source;
use super::types::{INTS, Type};
use super::{Draw, Row, Scope};

impl Draw<'_> {
    pub(super) fn output(&self, scope: &Scope, column: Column) -> String {
        match column {
            Column::Key => scope.innermost().k.clone(),
            Column::Int => self.int(scope),
            Column::Text => self.text(scope),
            Column::Value => self.value(scope, self.ty),
        }
    }

    /// An expression to sort by.
    pub(super) fn key(&self, scope: &Scope) -> String {
        self.output(scope, self.dice.pick(&[Column::Int, Column::Int, Column::Text, Column::Value]))
    }

    pub(super) fn int(&self, scope: &Scope) -> String {
        if self.nests(scope, 18) {
            return self.subquery(scope, Column::Int, Need::First(1));
        }
        if self.expands(12) {
            return self.produce(scope, "int");
        }
        let (Row { k, n, .. }, number) = (self.row(scope), self.dice.between(2..5));
        match self.dice.below(26) {
            0..2 => format!("({} {} {number})", self.int(scope), self.dice.pick(&["+", "-", "*", "/", "%"])),
            2 => format!("({k} {} {})", self.dice.pick(&["+", "-"]), self.int(scope)),
            3 => format!("CASE WHEN {} THEN {} ELSE {number} END", self.truth(scope), self.int(scope)),
            4 => format!("{}({}, {number})", self.dice.pick(&["coalesce", "nullif", "least"]), self.int(scope)),
            5..8 => format!("{}({})", self.dice.pick(&["n_of", "n_of_pl", "n_of_owner", "n_of_row"]), self.int(scope)),
            8..15 => k.clone(),
            _ => n.clone(),
        }
    }

    pub(super) fn text(&self, scope: &Scope) -> String {
        if self.nests(scope, 18) {
            let column = self.dice.pick(&[Column::Int, Column::Text]);
            return match self.dice.below(2) {
                0 => self.subquery(scope, Column::Text, Need::First(1)),
                _ => format!("ARRAY{}::text", self.subquery(scope, column, Need::Order)),
            };
        }
        if self.expands(45) {
            return self.produce(scope, "text");
        }
        let s = &self.row(scope).s;
        match self.dice.below(14) {
            0 => format!("({s} || {})", self.int(scope)),
            1 => format!("coalesce({}, 'z')", self.text(scope)),
            2 => format!("CASE WHEN {} THEN {} END", self.truth(scope), self.text(scope)),
            3..5 => format!("s_of({})", self.int(scope)),
            // This function runs a query for each distinct argument, so it gets only a few.
            5 => format!("s_of_pl({} % 14)", self.int(scope)),
            _ => s.clone(),
        }
    }

    pub(super) fn value(&self, scope: &Scope, ty: Type) -> String {
        if ty == self.ty && self.nests(scope, 12) {
            return self.subquery(scope, Column::Value, Need::First(1));
        }
        if self.expands(30) {
            return self.produce_with(scope, if self.dice.one_in(4) { "any" } else { ty.name }, ty, &[]);
        }
        let Row { k, v, .. } = self.row(scope);
        if ty == self.ty { v.clone() } else { ty.chosen_by(&self.dice, k) }
    }

    /// Any condition.
    pub(super) fn truth(&self, scope: &Scope) -> String {
        if self.nests(scope, 30) { self.semi_join(scope) } else { self.condition(scope) }
    }

    /// A condition that PostgreSQL never turns into a join.
    pub(super) fn condition(&self, scope: &Scope) -> String {
        if self.nests(scope, 25) {
            let operator = self.dice.pick(&["NOT IN", "NOT IN", ">= ALL"]);
            return format!("{} {operator} {}", self.int(scope), self.subquery(scope, Column::Int, Need::Any));
        }
        if self.expands(50) {
            return self.produce(scope, "condition");
        }
        let operator = self.dice.pick(&["<", "<=", ">=", "<>", "IS DISTINCT FROM"]);
        match self.dice.below(8) {
            0 => format!("({} OR {})", self.truth(scope), self.truth(scope)),
            1 => format!("{} IS NOT NULL", self.key(scope)),
            2 => format!("{} {operator} 'b'", self.text(scope)),
            3 => format!("{} {operator} {}", self.int(scope), self.int(scope)),
            4 => format!("{} {} (1, 2, 7)", self.int(scope), self.dice.pick(&["IN", "NOT IN"])),
            _ => format!("{} {operator} {}", self.int(scope), self.dice.between(1..6)),
        }
    }

    /// A condition that may become a join in `WHERE`, and then loses the order of the rows.
    pub(super) fn semi_join(&self, scope: &Scope) -> String {
        let subquery = self.subquery(scope, Column::Int, Need::Any);
        match self.dice.below(4) {
            0 => format!("EXISTS {subquery}"),
            1 => format!("NOT EXISTS {subquery}"),
            _ => format!("{} {} {subquery}", self.int(scope), self.dice.pick(&["IN", "IN", "< ANY"])),
        }
    }

    /// An array of integers. The scope may have no row.
    pub(super) fn array(&self, scope: &Scope) -> String {
        if self.nests(scope, 25) {
            return format!("ARRAY{}", self.subquery(scope, Column::Int, Need::First(4)));
        }
        match scope.rows.last() {
            Some(_) if self.dice.percent(30) => self.value(scope, INTS),
            Some(Row { k, n, .. }) if self.dice.percent(70) => format!("ARRAY[{n}, 3, {k}]"),
            _ => format!("'{{{}}}'::int[]", self.dice.pick(&["7,2,99,5", "3,NULL,1,3", "9,8,1,4,2"])),
        }
    }

    /// A call of `generate_series`. The scope may have no row.
    pub(super) fn series(&self, scope: &Scope) -> String {
        match scope.rows.last() {
            Some(Row { k, .. }) if self.dice.percent(70) => format!("generate_series(1, {k} % 4)"),
            _ => format!("generate_series({})", self.dice.pick(&["-1, 3", "1, 4", "9, 1, -2"])),
        }
    }

    /// A window call that gives an integer, or a value if the source is keyed. Only distinct keys decide the position of each row.
    pub(super) fn window(&self, scope: &Scope, source: &Source, column: Column) -> String {
        let inner = scope.over(&source.row, source.facts.is_large);
        let partition = self.maybe(50, || format!("PARTITION BY {} ", self.key(&inner)));
        let (kinds, result) = match column {
            Column::Value => (4..6, self.ty.sql),
            _ => (0..if source.facts.is_keyed { 6 } else { 3 }, "int"),
        };
        let call = match (self.dice.between::<usize>(kinds), scope.rows.last()) {
            (0, _) => format!("{}()", self.dice.pick(&["rank", "dense_rank"])),
            (1..3, _) => format!("{}({})", self.dice.pick(&["count", "max", "min"]), self.int(&inner)),
            (3, _) => "row_number()".to_owned(),
            (4, Some(outer)) => format!("nth_value({}, abs({}) % 2 + 1)", self.output(&inner, column), outer.k),
            _ => format!("{}({})", self.dice.pick(&["lag", "lead", "first_value"]), self.output(&inner, column)),
        };
        format!("({call} OVER ({partition}ORDER BY {}))::{result}", self.total_order(&inner, source))
    }

    pub(super) fn aggregate(&self, scope: &Scope, source: &Source, column: Column) -> String {
        // An aggregate that read only outer columns would belong to the outer query.
        let own = Scope { rows: Vec::new(), ..scope.clone() }.over(&source.row, source.facts.is_large);
        let filter = self.maybe(15, || format!(" FILTER (WHERE {})", self.truth(&own)));
        if column == Column::Int {
            let start = self.dice.pick(&["count(", "count(DISTINCT ", "sum(", "min(", "max("]);
            let value = format!("({start}{}){filter} % 100)::int", self.int(&own));
            return if self.dice.one_in(5) { format!("n_of({value})") } else { value };
        }
        let order = if source.facts.is_ordered {
            String::new()
        } else {
            format!(" ORDER BY {}", self.total_order(&own, source))
        };
        if column == Column::Value || self.expands(40) {
            let name = format!("{} aggregate", if column == Column::Value { self.ty.name } else { "text" });
            return self.produce_with(&own, &name, self.ty, &[("order", order.as_str()), ("where", filter.as_str())]);
        }
        match self.dice.pick(&["string_agg", "array_agg", "json_agg", "jsonb_agg"]) {
            "string_agg" => format!("string_agg({}, ' '{order}){filter}", self.text(&own)),
            name => {
                // `array_agg` fails on arrays of different lengths.
                let value = self.output(&own, self.dice.pick(&[Column::Int, Column::Int, Column::Text]));
                format!("({name}({value}{order}){filter})::text")
            }
        }
    }

    fn subquery(&self, scope: &Scope, column: Column, need: Need) -> String {
        let is_correlated = !scope.rows.is_empty() && self.dice.percent(65);
        format!("({})", self.query(&Scope { is_correlated, ..scope.below().small() }, &[column], need).sql)
    }

    fn row<'a>(&self, scope: &'a Scope) -> &'a Row {
        if self.dice.percent(80) { scope.innermost() } else { &scope.rows[self.dice.below(scope.rows.len())] }
    }
}
