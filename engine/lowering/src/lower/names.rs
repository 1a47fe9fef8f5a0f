//! Names in plans. DataFusion finds columns by name, and SQL lets names repeat: where two would clash, one gets a number that
//! clients never see. All others stay as they are, since EXPLAIN shows them.

use super::context::Around;
use datafusion::common::{Column, DFSchema, TableReference};
use datafusion::logical_expr::Expr;
use std::collections::HashSet;

/// Stands between a name and its number.
const COUNTER: char = '\u{2063}';
/// A computed column is named after its expression up to this length. Every operator above it copies and compares the name.
const NAME_BYTES_MAX: usize = 1024;

/// `name` for the planner, where it knows another of that name; a client sees `name`.
pub fn numbered_name(name: &str, number: usize) -> String {
    format!("{name}{COUNTER}{number}")
}

/// A text with names in it, as a client may see it.
pub fn without_numbers(text: &str) -> String {
    let mut parts = text.split(COUNTER);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + part.trim_start_matches(|c: char| c.is_ascii_digit()))
}

/// A qualifier that no query around has, nor a relation to the left.
pub(super) fn qualifier(name: &str, around: Around) -> TableReference {
    let qualifiers = around.schemas().flat_map(|schema| schema.iter().filter_map(|(qualifier, _)| qualifier));
    let taken = qualifiers.map(TableReference::table).chain([""]).collect::<HashSet<_>>();
    TableReference::bare(Names { taken: taken.into_iter().map(str::to_owned).collect() }.unique(name))
}

/// Hands out the names of one operator's columns.
#[derive(Default)]
pub(crate) struct Names {
    taken: HashSet<String>,
}

impl Names {
    /// Avoids the unqualified columns of the queries around: a reference to one of them matches any column of its name.
    pub fn new(around: Around) -> Names {
        let fields = around.schemas().flat_map(DFSchema::iter).filter(|(qualifier, _)| qualifier.is_none());
        Names { taken: fields.map(|(_, field)| field.name().clone()).collect() }
    }

    /// For columns that will stand beside those of `schema`.
    pub fn beside(schema: &DFSchema, around: Around) -> Names {
        let mut names = Names::new(around);
        schema.columns().iter().for_each(|column| names.reserve(column));
        names
    }

    /// Some optimizer rules know a column by its qualifier and its name as one text, so that is taken too.
    pub fn reserve(&mut self, column: &Column) {
        self.taken.extend([column.name.clone(), column.flat_name()]);
    }

    pub fn unique(&mut self, name: &str) -> String {
        let (mut unique, mut number) = (name.to_owned(), self.taken.len());
        while !self.taken.insert(unique.clone()) {
            unique = numbered_name(name, number);
            number += 1;
        }
        unique
    }

    pub fn of_columns(&mut self, columns: &[tree::Column]) -> Vec<String> {
        columns.iter().map(|column| self.unique(&column.name)).collect()
    }

    /// `expr` under an alias, and the column that it makes.
    pub fn aliased(&mut self, expr: Expr, name: &str) -> (Expr, Expr) {
        let name = self.unique(name);
        (expr.alias(&name), Expr::Column(Column::new_unqualified(name)))
    }

    /// A group key, an aggregate or a window function under DataFusion's own name if that will do, and the column that it makes.
    pub fn computed(&mut self, expr: Expr) -> (Expr, Expr) {
        let own = expr.schema_name().to_string();
        let wanted = if own.len() > NAME_BYTES_MAX { "expression" } else { &own };
        let name = self.unique(&wanted.replace("count(Int64(1))", "count(*)"));
        (if name == own { expr } else { expr.alias(&name) }, Expr::Column(Column::new_unqualified(name)))
    }
}

/// `expr` as a column called `name`.
pub(super) fn named(expr: Expr, name: &str) -> Expr {
    match expr {
        Expr::Column(ref column) if column.name == name => expr,
        expr => expr.alias(name),
    }
}
