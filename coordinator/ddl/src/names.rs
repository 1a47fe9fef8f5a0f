//! Names that PostgreSQL gives to keys, constraints and sequences where a statement gives none.

/// PostgreSQL's longest name.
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
