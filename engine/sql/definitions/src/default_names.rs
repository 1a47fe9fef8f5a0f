//! The names that PostgreSQL gives to the parts of a table.

use crate::table::{ColumnDef, TableDef};
use std::collections::BTreeSet;

const NAME_BYTES_MAX: usize = 63;

/// `t_pkey`, `t_a_b_key`, `t_id_seq`, with a number behind where that is taken.
pub fn free_name(table: &str, columns: &[String], label: &str, taken: impl Fn(&str) -> bool) -> String {
    let middle = columns.join("_");
    let numbers = std::iter::once(String::new()).chain((1..).map(|n: u32| n.to_string()));
    let mut names = numbers.map(|number| shortened(table, &middle, &format!("{label}{number}")));
    names.find(|name| !taken(name)).expect("numbers do not end")
}

/// Cuts the longer of both names until all of it fits, as PostgreSQL does.
fn shortened(first: &str, second: &str, label: &str) -> String {
    let (mut first, mut second) = (first.to_owned(), second.to_owned());
    let glue = if second.is_empty() { 1 } else { 2 };
    while first.len() + second.len() + label.len() + glue > NAME_BYTES_MAX {
        let longer = if first.len() > second.len() { &mut first } else { &mut second };
        longer.pop();
    }
    match second.is_empty() {
        true => format!("{first}_{label}"),
        false => format!("{first}_{second}_{label}"),
    }
}

impl TableDef {
    /// The position of each column that is `NOT NULL`, and the name of that constraint.
    pub fn not_null_constraints(&self) -> Vec<(usize, String)> {
        let mut taken = self.columns.iter().filter_map(|column| column.not_null_name.clone()).collect::<BTreeSet<_>>();
        let named = self.columns.iter().enumerate().filter(|(_, column)| !column.nullable).map(|(at, column)| {
            let name = column
                .not_null_name
                .clone()
                .unwrap_or_else(|| self.free_not_null_name(column, |name| taken.contains(name)));
            taken.insert(name.clone());
            (at, name)
        });
        named.collect()
    }

    pub fn free_not_null_name(&self, column: &ColumnDef, is_taken: impl Fn(&str) -> bool) -> String {
        free_name(&self.name, std::slice::from_ref(&column.name), "not_null", |name| {
            is_taken(name) || self.constraint(name).is_some()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As PostgreSQL 15 names them.
    #[test]
    fn what_has_no_name_gets_postgres_name() {
        let columns = ["time".to_owned(), "device".to_owned()];
        let free = |_: &str| false;
        assert_eq!(free_name("t", &[], "pkey", free), "t_pkey");
        assert_eq!(free_name("t", &columns, "key", free), "t_time_device_key");
        assert_eq!(free_name("t", &columns, "idx", free), "t_time_device_idx");
        assert_eq!(free_name("t", &columns[1..], "seq", free), "t_device_seq");
        let taken = |name: &str| name == "t_pkey" || name == "t_pkey1";
        assert_eq!(free_name("t", &[], "pkey", taken), "t_pkey2");
        let long = "a".repeat(63);
        assert_eq!(free_name(&long, &[], "pkey", free), format!("{}_pkey", "a".repeat(58)));
        let name = free_name(&long, &["b".repeat(63)], "key", free);
        assert_eq!(name, format!("{}_{}_key", "a".repeat(29), "b".repeat(29)));
    }
}
