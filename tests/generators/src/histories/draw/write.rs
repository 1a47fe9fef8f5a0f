//! Random statements that write. What they leave does not depend on the order in which a server finds rows.

use super::expression::{Allowed, Draw, Scope, listed};
use super::schema::{Column, FIXED_VALUES, Feature, Layout, Origin, Table, fixed_value};
use super::types::named;
use crate::histories::markup::{belonging, optional};

/// A table keeps about so many rows besides its base rows.
pub const RECENT_ROWS: usize = 5;

/// What the values of new rows can be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Values {
    Constants,
    /// Constants with casts.
    Typed,
    /// Constants that agents can send: neither NULL nor infinite.
    Finite,
    /// Also expressions and `DEFAULT`.
    Computed(Allowed),
}

/// A list with an item for each column, from which shrinking can drop a column.
pub fn for_columns(columns: &[&Column], mut item: impl FnMut(&Column) -> String) -> String {
    let items = columns.iter().enumerate().map(|(index, column)| match (index, column.origin) {
        (0, _) => item(column),
        (_, Origin::Fixed) => format!(", {}", item(column)),
        _ => belonging(&column.name, format!(", {}", item(column))),
    });
    items.collect()
}

pub fn names(columns: &[&Column]) -> String {
    for_columns(columns, |column| column.name.clone())
}

impl Draw<'_> {
    pub fn write(&self, table: &Table, allowed: Allowed) -> String {
        // Through a view, PostgreSQL prefers the domain's default, and Seriatim the column's.
        let is_through_view = table.has(Feature::View)
            && !table.columns.iter().any(|column| column.has_domain && column.has_new_default)
            && self.shape.percent(50);
        let target = format!("{}{} AS a", table.name, if is_through_view { "_view" } else { "" });
        let visible = if is_through_view { table.lasting() } else { table.clone() };
        let scope = Scope::of(&visible, "a.", if table.is_large() { allowed.min(Allowed::Stable) } else { allowed });
        let (columns, can_nest) = (self.inserted_columns(&visible), scope.allowed == Allowed::Subqueries);
        let values = self.shape.pick(&[Values::Constants, Values::Constants, Values::Computed(allowed)]);
        let sql = match self.shape.below(44) {
            0..9 if !table.key.is_empty() => {
                let rows = self.rows(table, &columns, 60, values);
                format!("INSERT INTO {target} ({}) {rows} ON CONFLICT {}", names(&columns), self.on_conflict(&visible))
            }
            9..17 => {
                let scope = scope.without_subqueries();
                let set = self.assignments(&visible, &scope, 15);
                format!("UPDATE {target} SET {set} WHERE {}{}", self.by_key(table), self.and(&scope))
            }
            17..20 => format!(
                "UPDATE {target} SET {}{}",
                self.assignments(&visible, &scope, 3),
                self.some_rows(table, &scope)
            ),
            20..23 => self.delete(table, &format!("{target} WHERE {}", self.by_key(table))),
            23..25 => self.delete(table, &format!("{target}{}", self.some_rows(table, &scope))),
            25..27 if can_nest => {
                let types = self.output_types(&scope);
                let (source, fields) =
                    self.derived(&format!("({})", self.distinct_on_first(&types, &Scope::default())), &types);
                let join = format!("{source} WHERE a.{} = {}", self.shape.pick(&["id", "k"]), fields[0].sql);
                match self.shape.percent(70) {
                    true => format!(
                        "UPDATE {target} SET {} FROM {join}",
                        self.assignments(&visible, &scope.with(&fields), 0)
                    ),
                    false => self.delete(table, &format!("{target} USING {join}")),
                }
            }
            27..29 if can_nest => {
                format!("INSERT INTO {target} ({}) {}", names(&columns), self.selected_rows(table, &columns))
            }
            29..32 if !is_through_view && !table.has(Feature::Policy) => {
                return self.merge(table, &columns, &scope.without_subqueries());
            }
            32..36 if !is_through_view => self.by_ctid(table, &scope.without_subqueries()),
            _ => {
                let rows = self.rows(table, &columns, 2, values);
                let conflict =
                    self.maybe(if table.may_defer_keys() { 0 } else { 10 }, || " ON CONFLICT DO NOTHING".into());
                // The alias would keep the statement from the quickest path.
                return format!(
                    "INSERT INTO {} ({}) {rows}{conflict}",
                    target.trim_end_matches(" AS a"),
                    names(&columns)
                );
            }
        };
        let returned = self.value(named("shown"), &scope.without_subqueries(), 1);
        match self.shape.below(20) {
            0 => format!(
                "WITH w AS ({sql} RETURNING a.id) SELECT w.id, b.tag FROM w LEFT JOIN {} b USING (id)",
                table.name
            ),
            // PostgreSQL runs the parts in the order in which the query reads them.
            1..3 => format!(
                "WITH w AS ({sql} RETURNING a.id), x AS ({} RETURNING a.id) SELECT 1, id FROM w UNION ALL SELECT 2, id FROM x",
                self.later_part(table, &target, &visible, &scope.without_subqueries())
            ),
            3..8 => sql + &optional(format!(" RETURNING a.id, {returned}")),
            _ => sql,
        }
    }

    /// A write that is likely to meet the rows of an earlier part of its WITH.
    fn later_part(&self, table: &Table, target: &str, visible: &Table, scope: &Scope) -> String {
        let rows = if self.shape.percent(50) {
            format!(" WHERE {}", self.by_key(table))
        } else {
            self.some_rows(table, scope)
        };
        match self.shape.below(3) {
            0 if !table.key.is_empty() => {
                let columns = self.inserted_columns(visible);
                let rows = self.rows(table, &columns, 80, Values::Constants);
                format!("INSERT INTO {target} ({}) {rows} ON CONFLICT {}", names(&columns), self.on_conflict(visible))
            }
            1 => self.delete(table, &format!("{target}{rows}")),
            _ => format!("UPDATE {target} SET {}{rows}", self.assignments(visible, scope, 0)),
        }
    }

    /// A serial column is always among them, because a failed statement uses up more numbers in Seriatim than in PostgreSQL.
    pub fn inserted_columns<'t>(&self, table: &'t Table) -> Vec<&'t Column> {
        let is_needed = |column: &Column| column.is_required || column.origin == Origin::Fixed;
        table.writable().filter(|column| is_needed(column) || self.shape.percent(80)).collect()
    }

    /// `VALUES` with different rows, of which about `old_percent` have been written before.
    pub fn rows(&self, table: &Table, columns: &[&Column], old_percent: usize, values: Values) -> String {
        let mut numbers = Vec::new();
        for _ in 0..self.shape.pick(&[1, 1, 1, 2, 3, 5]) {
            let old =
                Some(self.old_row(table)).filter(|row| self.values.percent(old_percent) && !numbers.contains(row));
            numbers.push(old.filter(|row| *row < table.next_row.get()).unwrap_or_else(|| table.new_rows(1)));
        }
        let row =
            |number| optional(format!(", ({})", for_columns(columns, |column| self.cell(column, number, values))));
        format!("VALUES {}", numbers.into_iter().map(row).collect::<String>())
    }

    /// Inserts the base rows that are missing.
    pub fn refill(&self, table: &Table) -> String {
        let columns = table.writable().collect::<Vec<_>>();
        let values = columns.iter().filter(|column| column.origin != Origin::Fixed).map(|column| {
            // Runs of equal values and of NULLs lead to other encodings.
            let run = if table.is_large() { self.shape.pick(&[1, 1, 7, 400]) } else { 1 };
            let count = 2 + self.shape.below(6);
            let cases = (0..count).map(|case| {
                let is_null = !column.is_required && self.values.percent(15);
                let value = Some(self.values.pick(&column.ty.values)).filter(|_| !is_null);
                format!(" WHEN {case} THEN {}", self.given(column.ty, value, true))
            });
            belonging(&column.name, format!(", CASE n / {run} % {count}{} END", cases.collect::<String>()))
        });
        let (name, values) = (&table.name, values.collect::<String>());
        // Without shortcuts, NOT IN would read the table once for each number.
        let missing = optional(format!(" EXCEPT SELECT id::int FROM {name} ORDER BY 1"));
        let conflict = if table.key.len() > 1 { optional(" ON CONFLICT DO NOTHING") } else { String::new() };
        let numbers = format!("(SELECT n FROM generate_series(0, {} - 1) n{missing}) numbers", table.base_rows);
        format!("INSERT INTO {name} ({}) SELECT {FIXED_VALUES}{values} FROM {numbers}{conflict}", names(&columns))
    }

    pub fn by_key(&self, table: &Table) -> String {
        self.equalities(table, if table.key.is_empty() { &["id"] } else { &table.key })
    }

    /// Compares these fixed columns with their values in one row.
    pub fn equalities(&self, table: &Table, names: &[&str]) -> String {
        let row = self.old_row(table);
        let columns = table.columns.iter().filter(|column| names.contains(&column.name.as_str()));
        let equalities =
            columns.map(|column| format!("a.{} = {}", column.name, self.cell(column, row, Values::Finite)));
        equalities.collect::<Vec<_>>().join(" AND ")
    }

    fn old_row(&self, table: &Table) -> usize {
        match self.values.percent(50) {
            true => self.values.below(table.base_rows.max(1)),
            false => table.next_row.get().saturating_sub(1 + self.values.below(RECENT_ROWS)),
        }
    }

    fn cell(&self, column: &Column, row: usize, values: Values) -> String {
        let fixed = fixed_value(&column.name, row);
        if let Values::Computed(allowed) = values
            && fixed.is_none()
            && !column.is_required
        {
            let scope = Scope { allowed, ..Scope::default() };
            return if self.shape.percent(25) { "DEFAULT".to_owned() } else { self.value(column.ty, &scope, 1) };
        }
        let is_possible = |value: &&&str| values != Values::Finite || value.parse().ok().is_none_or(f64::is_finite);
        let value =
            fixed.as_deref().or_else(|| self.values.choose(column.ty.values.iter().filter(is_possible)).copied());
        let nulls_per_mille = match (values, column.is_required) {
            (Values::Finite, _) => 0,
            (_, true) => 1,
            (_, false) => 120,
        };
        self.given(column.ty, value.filter(|_| self.values.below(1000) >= nulls_per_mille), values == Values::Typed)
    }

    fn selected_rows(&self, table: &Table, columns: &[&Column]) -> String {
        let types = self.output_types(&Scope::of(table, "", Allowed::Subqueries));
        let (source, fields) = self.derived(&format!("({})", self.query(&types, &Scope::default())), &types);
        let (first, order) = (table.new_rows(3), listed(fields.iter().map(|field| &field.sql)));
        let values = columns.iter().filter(|column| column.origin != Origin::Fixed).map(|column| {
            let position = types.iter().rposition(|ty| *ty == column.ty).filter(|_| !column.is_required);
            let value = position.map_or_else(|| self.cell(column, 0, Values::Typed), |index| format!("o{}", index + 1));
            belonging(&column.name, format!(", {value}"))
        });
        let numbered = format!("SELECT *, {first} - 1 + row_number() OVER (ORDER BY {order}) n FROM {source}");
        format!("SELECT {FIXED_VALUES}{} FROM ({numbered}) s WHERE n < {first} + 3", values.collect::<String>())
    }

    fn some_rows(&self, table: &Table, scope: &Scope) -> String {
        let part = if table.is_large() { format!("a.id % 16 = {} AND ", self.values.below(16)) } else { String::new() };
        format!(" WHERE {part}{}", self.condition(scope))
    }

    /// Finds rows by their `ctid`. Servers number rows differently, so a `ctid` only ever chooses among rows that look the same.
    fn by_ctid(&self, table: &Table, scope: &Scope) -> String {
        let target = format!("{} AS a", table.name);
        // In PostgreSQL, each partition has its own.
        let partition = if table.layout == Layout::Partitioned { "a.tableoid, " } else { "" };
        let key = if table.key.is_empty() { "id, a::text".to_owned() } else { table.key.join(", ") };
        let among = |query: String| match partition.is_empty() && self.shape.percent(30) {
            // The twin runs the subqueries of the other forms for each row.
            _ if table.is_large() => format!("a.ctid = ANY ((SELECT ARRAY({query}))::tid[])"),
            true => format!("a.ctid = ANY (ARRAY({query}))"),
            false => format!("({partition}a.ctid) IN ({query})"),
        };
        let first = |count: usize| {
            let (rows, direction) = (self.some_rows(table, scope), self.direction());
            let query = format!("SELECT {partition}a.ctid FROM {target}{rows} ORDER BY {key}{direction} LIMIT {count}");
            // PostgreSQL may repeat a subquery after `IN`, and with a lock it would then find further rows.
            let lock = self.maybe(30, || " FOR UPDATE SKIP LOCKED".into());
            match count {
                1 => format!("WHERE ({partition}a.ctid) = ({query}{lock})"),
                _ => format!("WHERE {}", among(query)),
            }
        };
        match self.shape.below(8) {
            0..2 => self.delete(table, &format!("{target} {}", first(self.shape.pick(&[1, 2, 3])))),
            2..4 if !table.is_large() => {
                let kept = format!("SELECT {partition}min(a.ctid) FROM {target} GROUP BY {partition}{key}");
                format!("DELETE FROM {target} WHERE NOT {}", among(kept))
            }
            // Otherwise there would hardly be a duplicate to remove.
            4..6 if table.key.is_empty() => {
                let columns = names(&table.writable().collect::<Vec<_>>());
                table.changes.update(|changes| changes + 1);
                format!("INSERT INTO {target} ({columns}) SELECT {columns} FROM {target} {}", first(1))
            }
            _ => {
                let set = self.assignments(table, scope, 10);
                format!("UPDATE {target} SET {set} {}", first(self.shape.pick(&[1, 1, 3])))
            }
        }
    }

    fn delete(&self, table: &Table, rest: &str) -> String {
        // The other tables need the rows that their foreign keys refer to.
        let is_referred_to = table.name == self.schema.tables[0].name;
        table.changes.update(|changes| changes + if is_referred_to { 100 } else { 4 });
        format!("DELETE FROM {rest}")
    }

    /// With a chance of `key_percent`, it sets a column that decides where the row is stored, or which row it is.
    fn assignments(&self, table: &Table, scope: &Scope, key_percent: usize) -> String {
        if self.shape.percent(key_percent) {
            let column = self.shape.choose(table.writable().filter(|column| column.is_unique)).expect("`id` is one");
            return format!("{} = {}", column.name, self.cell(column, table.new_rows(1), Values::Constants));
        }
        self.set_list(table, |column| match self.shape.below(10) {
            0 if !column.is_required => "DEFAULT".to_owned(),
            // PostgreSQL checks a parameter against the domain even if no row is changed.
            0..4 if column.has_domain && column.is_required => self.cell(column, 0, Values::Finite),
            0..4 => self.cell(column, 0, Values::Constants),
            _ if column.is_required => format!("coalesce({}, a.{})", self.value(column.ty, scope, 2), column.name),
            // Repeated sums must not grow until a query overflows.
            _ if column.ty.is("int") => format!("{} % 10000", self.value(column.ty, scope, 2)),
            _ => self.value(column.ty, scope, 2),
        })
    }

    fn set_list(&self, table: &Table, value: impl Fn(&Column) -> String) -> String {
        let mut free = table.writable().filter(|column| !column.is_unique).collect::<Vec<_>>();
        let first = free.swap_remove(self.shape.below(free.len()));
        let others = free.iter().map(|column| self.maybe(30, || format!(", {} = {}", column.name, value(column))));
        format!("{} = {}{}", first.name, value(first), others.collect::<String>())
    }

    fn on_conflict(&self, table: &Table) -> String {
        let key = table.key.join(", ");
        let scope =
            Scope::of(table, "a.", Allowed::Immutable).with(&Scope::of(table, "excluded.", Allowed::Immutable).own);
        let set = match self.shape.below(10) {
            0 if !table.may_defer_keys() => return "DO NOTHING".to_owned(),
            0..2 => return format!("({key}) DO NOTHING"),
            2..5 => self.set_list(table, |column| format!("excluded.{}", column.name)),
            5 => self.set_list(table, |column| format!("coalesce(excluded.{0}, a.{0})", column.name)),
            _ => self.assignments(table, &scope, 0),
        };
        // Seriatim checks policies before this condition, and PostgreSQL after it.
        let condition = self
            .maybe(if table.has(Feature::Policy) { 0 } else { 20 }, || format!(" WHERE {}", self.condition(&scope)));
        format!("({key}) DO UPDATE SET {set}{condition}")
    }

    fn merge(&self, table: &Table, columns: &[&Column], target: &Scope) -> String {
        let source = Table { columns: columns.iter().copied().cloned().collect(), ..table.clone() };
        let mut source = Scope::of(&source, "s.", target.allowed);
        source.own.iter_mut().for_each(|field| field.is_stored = false);
        let (both, names) = (target.with(&source.own), names(columns));
        // A key that one row frees and another takes would make the order of the rows matter.
        let has_other_keys = table.columns.iter().any(|column| column.is_unique && column.origin != Origin::Fixed);
        let removal = if has_other_keys { "DO NOTHING" } else { "DELETE" };
        let delete = self.maybe(40, || format!(" WHEN MATCHED AND {} THEN {removal}", self.condition(&both)));
        let update = format!(" WHEN MATCHED{} THEN UPDATE SET {}", self.and(&both), self.assignments(table, &both, 0));
        let insert = self.maybe(80, || {
            let values = for_columns(columns, |column| format!("s.{}", column.name));
            format!(" WHEN NOT MATCHED{} THEN INSERT ({names}) VALUES ({values})", self.and(&source))
        });
        let (rows, update) = (self.rows(table, columns, 60, Values::Typed), optional(update));
        format!("MERGE INTO {} a USING ({rows}) s ({names}) ON a.id = s.id{delete}{update}{insert}", table.name)
    }
}
