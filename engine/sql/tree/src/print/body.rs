//! The body of a routine that was written with `BEGIN ATOMIC` or `RETURN`, and the statements in it that write.

use super::{Names, Printer, STACK_BYTES, quote_ident, unique};
use crate::{
    Arbiters, Body, ClauseAction, Computed, Expr, ExprKind, FromItem, Input, InsertedColumns, Overriding, Query, Rows,
    StoredAction, StoredBody, StoredClause, StoredConflict, StoredRelation, StoredSet, StoredStatement, StoredWrite,
    WriteParts,
};
use proto::{ColumnId, Result, TableId};

/// As `pg_get_function_sqlbody`. `arguments` are the names of the routine's arguments, or empty where one has none.
///
/// # Errors
/// As [`StoredBody::statements`].
pub fn body(stored: &StoredBody, routine: &str, arguments: &[&str], names: &dyn Names) -> Result<String> {
    let mut lines = String::new();
    for statement in stored.statements()? {
        let (mut printer, query) = (Printer::new(names, false), &statement.query.query);
        printer.prepare(statement, routine, arguments);
        if let (true, Body::Select(select)) = (stored.is_return(), &query.body) {
            return Ok(stacker::grow(STACK_BYTES, || {
                printer.define_columns(select);
                format!("RETURN {}", printer.outermost(&select.outputs[0].value))
            }));
        }
        let sql = stacker::grow(STACK_BYTES, || printer.statement(query, statement.write.as_ref()));
        lines += &format!(" {sql};\n");
    }
    Ok(format!("BEGIN ATOMIC\n{lines}END"))
}

impl Printer<'_> {
    fn prepare(&mut self, statement: &StoredStatement, routine: &str, arguments: &[&str]) {
        // Within a query, an argument is qualified by the name of the routine, which no relation may take then.
        let argument = |at: usize| match arguments.get(at).filter(|name| !name.is_empty()) {
            Some(name) => [quote_ident(name), format!("{}.{}", quote_ident(routine), quote_ident(name))],
            None => [format!("${}", at + 1), format!("${}", at + 1)],
        };
        for input in &statement.inputs {
            let written = match input {
                Input::Argument(at) => argument(*at),
                Input::Field(at, StoredRelation::Id { id, columns }) => {
                    argument(*at).map(|row| format!("({row}).{}", self.column_name(*id, columns[0])))
                }
                Input::Field(at, StoredRelation::System { .. }) => argument(*at),
                Input::Default(_) => ["DEFAULT", "DEFAULT"].map(str::to_owned),
            };
            self.parameters.push(written);
        }
        self.aliases.extend((!statement.inputs.is_empty()).then(|| routine.to_owned()));
        let query = &statement.query.query;
        query.visit_queries(&mut |part| self.reserve_relations(part));
        for (cte, write) in query.with.iter().zip(&statement.writes_in_with) {
            self.writes.extend(write.clone().map(|write| (cte.id, write)));
        }
    }

    /// The query, or the `write` whose parts it holds.
    pub(super) fn statement(&mut self, query: &Query, write: Option<&StoredWrite>) -> String {
        let Some((write, parts)) = write.zip(WriteParts::of(query)) else { return self.query(query) };
        self.depth += 1;
        let aliases = self.aliases.clone();
        let mut sql = self.with(query);
        sql += &self.write(write, &parts);
        if !parts.returning.is_empty() {
            let items = parts.returning.iter().map(|own| self.item(&own.value, &own.column.name)).collect::<Vec<_>>();
            sql += &format!("{}RETURNING {}", self.line(2), items.join(", "));
        }
        self.aliases = aliases;
        self.depth -= 1;
        sql
    }

    fn write(&mut self, write: &StoredWrite, parts: &WriteParts) -> String {
        let only = if write.is_only { "ONLY " } else { "" };
        let target = format!("{only}{}", self.target(parts));
        match &write.action {
            StoredAction::Insert(columns, conflict) => {
                let (columns, rows) = (self.inserted_columns(columns, parts.table), self.inserted_rows(parts));
                let conflict = conflict.as_ref().map(|own| self.conflict(own, parts)).unwrap_or_default();
                format!("INSERT INTO {target}{columns}{}{rows}{conflict}", self.line(2))
            }
            StoredAction::Update(set) => {
                let rest = self.others_and_filter("FROM", parts);
                format!("UPDATE {target} SET {}{rest}", self.set(set, parts))
            }
            StoredAction::Delete => format!("DELETE FROM {target}{}", self.others_and_filter("USING", parts)),
            StoredAction::Merge(clauses) => {
                let source = parts.others.map(|source| self.one_item(source)).unwrap_or_default();
                let on = parts.filter.map(|on| self.whole(on)).unwrap_or_default();
                let clauses = clauses.iter().map(|clause| self.merge_clause(clause, parts)).collect::<String>();
                format!("MERGE INTO {target}{}USING {source}{}ON {on}{clauses}", self.line(3), self.line(3))
            }
        }
    }

    /// Also names the columns of the target and of `excluded`.
    fn target(&mut self, parts: &WriteParts) -> String {
        self.aliases.insert("excluded".to_owned());
        if let Some((_, columns)) = self.relation(parts.excluded) {
            self.name_columns(parts.excluded, "excluded", &columns, false);
        }
        let Some((relation, columns)) = self.relation(parts.target) else { return quote_ident(&parts.target.name) };
        let has_alias = !matches!(parts.target.rows, Rows::Stored { has_alias: false, .. });
        let alias = unique(if has_alias { &parts.target.name } else { &relation.name }, &mut self.aliases);
        self.name_columns(parts.target, &alias, &columns, false);
        if alias == relation.name { relation.sql } else { format!("{} AS {}", relation.sql, quote_ident(&alias)) }
    }

    fn others_and_filter(&mut self, word: &str, parts: &WriteParts) -> String {
        let mut sql = String::new();
        if let Some(others) = parts.others {
            let (items, _) = self.from(others);
            sql += &format!("{}{word} {items}", self.line(3));
        }
        if let Some(filter) = parts.filter {
            let condition = self.whole(filter);
            sql += &format!("{}WHERE {condition}", self.line(2));
        }
        sql
    }

    fn set(&mut self, set: &StoredSet, parts: &WriteParts) -> String {
        let mut items = Vec::new();
        for (id, at) in set {
            let value = at.map_or_else(|| "DEFAULT".to_owned(), |at| self.outermost(&parts.values[at].value));
            items.push(format!("{} = {value}", self.column_name(parts.table, *id)));
        }
        items.join(", ")
    }

    fn inserted_columns(&self, columns: &InsertedColumns, table: TableId) -> String {
        let names = columns.ids.iter().map(|id| self.column_name(table, *id)).collect::<Vec<_>>();
        let overriding = match columns.overriding {
            Some(Overriding::System) => " OVERRIDING SYSTEM VALUE",
            Some(Overriding::User) => " OVERRIDING USER VALUE",
            None => "",
        };
        if names.is_empty() { String::new() } else { format!(" ({}){overriding}", names.join(", ")) }
    }

    /// The binder puts a SELECT around what was written, which converts the values. It is left out if it does nothing else.
    fn inserted_rows(&mut self, parts: &WriteParts) -> String {
        let Some(rows) = parts.others.and_then(subquery) else { return String::new() };
        let Body::Select(select) = &rows.body else { return self.query(rows) };
        let Some(from) = &select.from else {
            self.define_columns(select);
            return self.one_row(select.outputs.iter().map(|output| &output.value).collect());
        };
        let Some(written) = subquery(from).filter(|_| only_converts(&select.outputs, from)) else {
            return self.query(rows);
        };
        let is_limited = written.limit.is_some() || written.offset.is_some();
        match &written.body {
            Body::Values(all) if written.with.is_empty() && written.order_by.is_empty() && !is_limited => {
                let all = all.iter().map(|row| self.cells(row.iter().collect())).collect::<Vec<_>>();
                format!("VALUES {}", all.join(", "))
            }
            _ => self.query(written),
        }
    }

    fn one_row(&mut self, cells: Vec<&Expr>) -> String {
        if cells.is_empty() { "DEFAULT VALUES".to_owned() } else { format!("VALUES {}", self.cells(cells)) }
    }

    fn cells(&mut self, cells: Vec<&Expr>) -> String {
        format!("({})", cells.into_iter().map(|cell| self.outermost(cell)).collect::<Vec<_>>().join(", "))
    }

    fn conflict(&mut self, conflict: &StoredConflict, parts: &WriteParts) -> String {
        let arbiters = match &conflict.arbiters {
            Arbiters::All => String::new(),
            Arbiters::Constraint(name) => format!(" ON CONSTRAINT {}", quote_ident(name)),
            Arbiters::Index { items, condition } => {
                let items = items.iter().map(|at| self.index_item(&parts.values[*at].value, parts)).collect::<Vec<_>>();
                format!("({}){}", items.join(", "), self.condition(" WHERE ", *condition, parts))
            }
        };
        if conflict.set.is_empty() {
            return format!(" ON CONFLICT{arbiters} DO NOTHING");
        }
        let set = self.set(&conflict.set, parts);
        format!(" ON CONFLICT{arbiters} DO UPDATE SET {set}{}", self.condition(" WHERE ", conflict.condition, parts))
    }

    /// A column must not be qualified here.
    fn index_item(&mut self, item: &Expr, parts: &WriteParts) -> String {
        let position = parts.target.columns.iter().position(|column| item.as_column() == Some(column.id));
        match position.zip(self.relation(parts.target)) {
            Some((position, (_, names))) => quote_ident(&names[position]),
            None => format!("({})", self.whole(item)),
        }
    }

    fn merge_clause(&mut self, clause: &StoredClause, parts: &WriteParts) -> String {
        let action = match &clause.action {
            ClauseAction::Nothing => "DO NOTHING".to_owned(),
            ClauseAction::Delete => "DELETE".to_owned(),
            ClauseAction::Update(set) => format!("UPDATE SET {}", self.set(set, parts)),
            ClauseAction::Insert(columns, cells) => {
                let row = self.one_row(cells.iter().map(|at| &parts.values[*at].value).collect());
                format!("INSERT{} {row}", self.inserted_columns(columns, parts.table))
            }
        };
        let not = if clause.is_matched { "" } else { "NOT " };
        let condition = self.condition(" AND ", clause.condition, parts);
        format!("{}WHEN {not}MATCHED{condition} THEN {action}", self.line(3))
    }

    fn condition(&mut self, word: &str, at: Option<usize>, parts: &WriteParts) -> String {
        at.map(|at| format!("{word}{}", self.whole(&parts.values[at].value))).unwrap_or_default()
    }

    fn column_name(&self, relation: TableId, column: ColumnId) -> String {
        let columns = self.names.relation(relation).map(|found| found.columns).unwrap_or_default();
        columns
            .iter()
            .find(|(id, _)| *id == column)
            .map_or_else(|| "?column?".to_owned(), |(_, name)| quote_ident(name))
    }
}

fn subquery(from: &FromItem) -> Option<&Query> {
    let FromItem::Source(source) = from else { return None };
    if let Rows::Query(query) = &source.rows { Some(query) } else { None }
}

/// Whether the outputs are the columns of the one source, in their order and at most cast.
fn only_converts(outputs: &[Computed<Expr>], from: &FromItem) -> bool {
    let read = outputs.iter().map(|output| {
        let mut value = &output.value;
        while let ExprKind::Cast(inner, _) = &value.kind {
            value = inner;
        }
        value.as_column()
    });
    read.eq(from.sources().into_iter().flat_map(|source| &source.columns).map(|column| Some(column.id)))
}
