//! Queries and their clauses. Keys, aggregates, windows and set-returning functions are written where they are read.

use super::calls::direction;
use super::{Precedence, Printer, Text, quote_ident, unique};
use crate::{
    Body, Column, Computed, Distinct, Expr, Grouping, LockStrength, LockWait, Query, RowLock, Select, SetCall,
    SetOperation, SetOperator,
};

impl Printer<'_> {
    pub(super) fn query(&mut self, query: &Query) -> String {
        self.depth += 1;
        let sql = self.named_query(query, &query.columns);
        self.depth -= 1;
        sql
    }

    /// Its columns get the names of `shown`.
    pub(super) fn named_query(&mut self, query: &Query, shown: &[Column]) -> String {
        let aliases = self.aliases.clone();
        let mut sql = self.with(query);
        sql += &match &query.body {
            Body::Select(select) => self.select(select, shown),
            Body::Values(rows) => self.values(rows, shown),
            Body::SetOperation(operation) => self.set_operation(operation, shown),
        };
        if !matches!(query.body, Body::Select(_)) {
            let names = shown.iter().map(|column| Text::name(quote_ident(&column.name)));
            self.columns.extend(query.columns.iter().map(|column| column.id).zip(names));
        }
        if !query.order_by.is_empty() {
            let keys = query.order_by.iter().map(|key| self.sort_key(query, &key.expr) + direction(key));
            let keys = keys.collect::<Vec<_>>().join(", ");
            sql += &format!("{}ORDER BY {keys}", self.line(2));
        }
        if let Some(offset) = &query.offset {
            sql += &format!("{}OFFSET {}", self.line(1), self.count(offset));
        }
        match query.limit.as_ref().map(|limit| self.count(limit)) {
            Some(limit) if query.with_ties => sql += &format!("{}FETCH FIRST {limit} ROWS WITH TIES", self.line(1)),
            Some(limit) => sql += &format!("{}LIMIT {limit}", self.line(1)),
            None => {}
        }
        sql += &self.locks(query);
        self.aliases = aliases;
        sql
    }

    fn locks(&self, query: &Query) -> String {
        let sources = query.sources();
        let clause = |lock: &RowLock| {
            let name = self.source_names.get(&std::ptr::from_ref(sources[lock.source]))?;
            let strength = if lock.strength == LockStrength::Share { "SHARE" } else { "UPDATE" };
            let wait = match lock.wait {
                LockWait::Wait => "",
                LockWait::Skip => " SKIP LOCKED",
                LockWait::Fail => " NOWAIT",
            };
            Some(format!("{}FOR {strength} OF {}{wait}", self.line(1), quote_ident(name)))
        };
        query.locks().iter().filter_map(clause).collect()
    }

    pub(super) fn with(&mut self, query: &Query) -> String {
        if query.with.is_empty() {
            return String::new();
        }
        let mut ctes = Vec::new();
        for cte in &query.with {
            let name = unique(&cte.name, &mut self.relation_names);
            let listed = &cte.spelling.columns;
            let others = cte.query.columns.iter().skip(listed.len()).map(|column| &column.name);
            self.ctes.insert(cte.id, (name.clone(), listed.iter().chain(others).cloned().collect()));
            let mut head = quote_ident(&name);
            if !listed.is_empty() {
                head += &format!("({})", listed.iter().map(|name| quote_ident(name)).collect::<Vec<_>>().join(", "));
            }
            let materialized = match cte.spelling.materialized.or(cte.shared.then_some(true)) {
                Some(true) => "MATERIALIZED ",
                Some(false) => "NOT MATERIALIZED ",
                None => "",
            };
            let write = self.writes.remove(&cte.id);
            let rows = self.statement(&cte.query, write.as_ref());
            ctes.push(format!("{head} AS {materialized}({}{rows}{})", self.line(9), self.line(8)));
        }
        let recursive = if query.with.iter().any(|cte| cte.recursive) { "RECURSIVE " } else { "" };
        format!("WITH {recursive}{}{}", ctes.join(", "), self.line(1))
    }

    fn values(&mut self, rows: &[Vec<Expr>], shown: &[Column]) -> String {
        let cells = |row: &Vec<Expr>| row.iter().map(|cell| self.whole(cell)).collect::<Vec<_>>().join(",");
        let rows = format!("({})", rows.iter().map(cells).collect::<Vec<_>>().join("), ("));
        if shown.iter().zip(1..).all(|(column, number)| column.name == format!("column{number}")) {
            return format!("VALUES {rows}");
        }
        let names = shown.iter().map(|column| quote_ident(&column.name)).collect::<Vec<_>>().join(", ");
        format!("SELECT *{}FROM ( VALUES {rows}) \"values\"({names})", self.line(3))
    }

    fn set_operation(&mut self, operation: &SetOperation, shown: &[Column]) -> String {
        let SetOperation { operator, all, left, right } = operation;
        // Each branch of a view has the names of the view.
        let of_right =
            if self.depth == 1 && !matches!(right.body, Body::Values(_)) { shown } else { &right.columns[..] };
        let mut side = |side: &Query, shown: &[Column], is_first: bool| {
            let has_clauses = side.with.len() + side.order_by.len() + side.locks().len() > 0
                || side.limit.is_some()
                || side.offset.is_some();
            let is_bare = match &side.body {
                Body::SetOperation(inner) => is_first && inner.operator == *operator,
                Body::Select(_) | Body::Values(_) => true,
            };
            let sql = self.named_query(side, shown);
            if is_bare && !has_clauses { sql } else { format!("( {sql})") }
        };
        let (left, right) = (side(left, shown, true), side(right, of_right, false));
        let word = match operator {
            SetOperator::Union => "UNION",
            SetOperator::Intersect => "INTERSECT",
            SetOperator::Except => "EXCEPT",
        };
        format!("{left}{}{word}{}{}{right}", self.line(0), if *all { " ALL" } else { "" }, self.line(1))
    }

    fn select(&mut self, select: &Select, shown: &[Column]) -> String {
        let (mut clauses, mut merged) = (String::new(), Vec::new());
        if let Some(from) = &select.from {
            let (sql, computed) = self.from(from);
            clauses += &format!("{}FROM {sql}", self.line(3));
            // Under DISTINCT, the keys of ORDER BY must be spelled like the items.
            if select.distinct == Distinct::No {
                merged = computed;
            }
        }
        if let Some(filter) = &select.filter {
            clauses += &format!("{}WHERE {}", self.line(2), self.whole(filter));
        }
        self.define_columns(select);
        let outputs = &select.outputs[..shown.len()];
        if let Some(keys) = select.grouping.as_ref().and_then(|grouping| self.group_by(grouping, outputs)) {
            clauses += &format!("{}GROUP BY {keys}", self.line(2));
        }
        for (word, condition) in [("HAVING", &select.having), ("QUALIFY", &select.qualify)] {
            if let Some(condition) = condition {
                clauses += &format!("{}{word} {}", self.line(1), self.whole(condition));
            }
        }
        let distinct = match &select.distinct {
            Distinct::No => String::new(),
            Distinct::All => " DISTINCT".to_owned(),
            Distinct::On(keys) => {
                let keys = keys.iter().filter_map(|key| select.outputs.iter().find(|output| output.column.id == *key));
                let keys = keys.map(|key| self.output_key(key, outputs)).collect::<Vec<_>>();
                format!(" DISTINCT ON ({})", keys.join(", "))
            }
        };
        let items = outputs.iter().zip(shown).map(|(output, column)| {
            match merged.iter().find(|slot| slot.computes(&output.value)) {
                Some(slot) if slot.name() == column.name => quote_ident(&column.name),
                Some(slot) => format!("{} AS {}", quote_ident(slot.name()), quote_ident(&column.name)),
                None => self.item(&output.value, &column.name),
            }
        });
        let items = items.collect::<Vec<_>>().join(&format!(",{}", self.line(4)));
        format!("SELECT{distinct} {items}{clauses}")
    }

    /// Notes what is written for each column that the query computes.
    pub(super) fn define_columns(&mut self, select: &Select) {
        if let Some(Grouping { keys, aggregates, masks, .. }) = &select.grouping {
            for Computed { column, value } in keys {
                let text = self.text(value);
                self.columns.insert(column.id, text);
            }
            for Computed { column, value } in aggregates {
                let text = Text::value(self.aggregate(value, false));
                self.columns.insert(column.id, text);
            }
            for Computed { column, value } in masks {
                let text = Text::value(format!("GROUPING({})", self.list(value.iter().map(|at| &keys[*at].value))));
                self.columns.insert(column.id, text);
            }
        }
        for Computed { column, value } in &select.windows {
            let text = Text::value(self.window(value));
            self.columns.insert(column.id, text);
        }
        for SetCall { call, columns } in select.sets.iter().flatten() {
            let call = self.call(call);
            if let [only] = &columns[..] {
                self.columns.insert(only.id, call);
                continue;
            }
            let fields = columns.iter().map(|column| format!("({}).{}", call.sql, quote_ident(&column.name)));
            let fields = fields.collect::<Vec<_>>();
            self.columns.extend(columns.iter().map(|column| column.id).zip(fields.iter().cloned().map(Text::value)));
            self.rows.insert(fields, call.sql);
        }
    }

    pub(super) fn item(&mut self, value: &Expr, name: &str) -> String {
        let (sql, name) = (self.whole(value), quote_ident(name));
        let is_name = value.as_column().and_then(|id| self.columns.get(&id)).map(|text| text.precedence);
        match sql.strip_suffix(".*") {
            // In a select list, the star would stand for the columns.
            Some(relation) => format!("{relation} AS {name}"),
            None if is_name == Some(Precedence::Name) && sql.ends_with(&format!(".{name}")) => sql,
            None => format!("{sql} AS {name}"),
        }
    }

    /// `None` where the aggregates say that all rows are one group.
    fn group_by(&mut self, grouping: &Grouping, outputs: &[Computed<Expr>]) -> Option<String> {
        let mut keys = Vec::new();
        for key in &grouping.keys {
            let has_twin = grouping.keys.iter().any(|other| other.value == key.value && other.column != key.column);
            let position = outputs.iter().position(|output| output.value.as_column() == Some(key.column.id));
            keys.push(match position.filter(|_| has_twin) {
                Some(position) => (position + 1).to_string(),
                None => self.key(&key.value),
            });
        }
        let Some(sets) = &grouping.sets else {
            return match keys.is_empty() {
                true => grouping.aggregates.is_empty().then(|| "()".to_owned()),
                false => Some(keys.join(", ")),
            };
        };
        let set = |set: &Vec<usize>| format!("({})", set.iter().map(|at| &*keys[*at]).collect::<Vec<_>>().join(", "));
        Some(format!("GROUPING SETS ({})", sets.iter().map(set).collect::<Vec<_>>().join(", ")))
    }

    fn sort_key(&mut self, query: &Query, key: &Expr) -> String {
        let key = key.unkeyed();
        if let Body::Select(select) = &query.body
            && let Some((value, collation)) = key.as_collation_call(crate::COLLATE)
            && let Some(output) = select.outputs.iter().find(|output| value.as_column() == Some(output.column.id))
        {
            return self.collated(&output.value, collation);
        }
        let is_key = |column: &Column| key.as_column() == Some(column.id);
        if let Body::Select(select) = &query.body
            && let Some(output) = select.outputs.iter().find(|output| is_key(&output.column))
        {
            return self.output_key(output, &select.outputs[..query.columns.len()]);
        }
        query.columns.iter().position(is_key).map_or_else(|| self.key(key), |position| (position + 1).to_string())
    }

    /// An output as a key: by its position, if its expression would also mean another one.
    fn output_key(&mut self, output: &Computed<Expr>, shown: &[Computed<Expr>]) -> String {
        let first = shown.iter().position(|other| other.value == output.value);
        match shown.iter().position(|other| other.column == output.column) {
            Some(position) if Some(position) != first => (position + 1).to_string(),
            _ => self.key(&output.value),
        }
    }

    /// A bare integer would be taken for a position.
    fn key(&mut self, key: &Expr) -> String {
        let Text { sql, precedence } = self.text(key);
        match precedence {
            Precedence::Name => sql,
            _ if sql.parse::<u64>().is_ok() => format!("{sql}::integer"),
            _ => format!("({sql})"),
        }
    }
}
