//! What binding makes of a statement, as text. That the answers are PostgreSQL's, `tests/slt` says.

use super::{StoredRelations, bind};

struct Tables;

impl StoredRelations for Tables {
    fn columns(&self, _: Option<&str>, relation: &str) -> Option<Vec<String>> {
        let columns: &[&str] = match relation {
            "a" => &["id", "v"],
            "b" => &["id", "w"],
            _ => return None,
        };
        Some(columns.iter().map(|&column| column.to_owned()).collect())
    }
}

/// Without quotes, and with `#` for the mark that numbers stand behind.
fn bound(sql: &str) -> String {
    let mut statement = syntax::statements(sql).unwrap().remove(0);
    bind(&mut statement, &Tables).unwrap();
    statement.to_string().replace('"', "").replace('\u{2063}', "#")
}

#[test]
fn merged_keys_are_those_of_the_side_that_has_a_row() {
    assert_eq!(
        bound("SELECT id FROM a JOIN b USING (id) WHERE id = 1"),
        "SELECT merged_key(a.id, b.id) AS id FROM a JOIN b ON a.id = b.id WHERE merged_key(a.id, b.id) = 1"
    );
    assert_eq!(
        bound("SELECT id FROM a RIGHT JOIN b USING (id) WHERE id = 1"),
        "SELECT merged_key(b.id, a.id) AS id FROM a RIGHT JOIN b ON a.id = b.id WHERE merged_key(b.id, a.id) = 1"
    );
    assert_eq!(
        bound("SELECT id FROM a FULL JOIN b USING (id)"),
        "SELECT coalesce(a.id, b.id) AS id FROM a FULL JOIN b ON a.id = b.id"
    );
}

#[test]
fn a_star_that_means_what_it_says_stays() {
    assert_eq!(bound("SELECT * FROM a ORDER BY v"), "SELECT * FROM a ORDER BY a.v");
    assert_eq!(bound("SELECT * FROM a, b"), "SELECT a.id, a.v, b.id AS id#2, b.w FROM a, b");
    assert_eq!(
        bound("SELECT * FROM a NATURAL JOIN b"),
        "SELECT merged_key(a.id, b.id) AS id, a.v, b.w FROM a JOIN b ON a.id = b.id"
    );
}

#[test]
fn names_of_other_queries_cannot_be_mistaken() {
    assert_eq!(
        bound("SELECT v FROM a WHERE EXISTS (SELECT 1 FROM b AS v WHERE v.w = a.v)"),
        "SELECT a.v FROM a WHERE EXISTS (SELECT 1 AS ?column? FROM b AS v#1 WHERE v#1.w = a.v)"
    );
}

#[test]
fn what_nobody_knows_is_left_to_the_planner() {
    assert_eq!(bound("SELECT x, missing.y FROM missing"), "SELECT x, missing.y FROM missing");
    assert_eq!(bound("SELECT nope FROM a"), "SELECT nope FROM a");
}
