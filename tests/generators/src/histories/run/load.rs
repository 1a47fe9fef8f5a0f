//! The rows of an `INSERT` of constants, for the protocols that carry rows instead of SQL.

use crate::histories::markup::{Constant, Dialect, with_parameters};

pub struct Load<'a> {
    pub table: String,
    pub columns: Vec<String>,
    values: Vec<Constant<'a>>,
}

impl<'a> Load<'a> {
    pub fn of(insert: &'a str) -> Load<'a> {
        let (sql, values) = with_parameters(insert, Dialect::Seriatim);
        let head = sql.strip_prefix("INSERT INTO ").and_then(|rest| rest.split_once(')')?.0.split_once(" ("));
        let (table, columns) = head.expect("the INSERT names its columns");
        Load { table: table.to_owned(), columns: columns.split(", ").map(str::to_owned).collect(), values }
    }

    pub fn rows(&self) -> impl Iterator<Item = &[Constant<'a>]> {
        self.values.chunks(self.columns.len())
    }

    pub fn delimited(&self, delimiter: &str, null: &str, quoted: fn(&str) -> String) -> Vec<u8> {
        let field = |constant: &Constant| constant.value.map_or(null.to_owned(), quoted);
        let lines = self.rows().map(|row| row.iter().map(field).collect::<Vec<_>>().join(delimiter) + "\n");
        lines.collect::<String>().into_bytes()
    }

    /// A query that gives the rows, with the names and types of their columns.
    pub fn query(&self) -> String {
        let typed = |constant: &Constant| Constant { is_cast: true, ..*constant }.literal();
        let rows = self.rows().map(|row| row.iter().map(typed).collect::<Vec<_>>().join(", "));
        format!("SELECT * FROM (VALUES ({})) v ({})", rows.collect::<Vec<_>>().join("), ("), self.columns.join(", "))
    }
}
