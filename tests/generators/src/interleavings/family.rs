//! Reads `families.txt`, which has the DDL and the other statements that the model of rows need not understand.

use super::statement::Table;

/// The first word of a line. The file explains them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Setup,
    Change,
    OtherLocks,
    Use,
    Show,
}

/// Statements about the same few objects.
pub struct Family {
    /// The table that it needs, if it does not work with each.
    pub table: Option<Table>,
    pub lines: Vec<(Kind, &'static str)>,
}

impl Family {
    pub fn all() -> Vec<Family> {
        include_str!("families.txt").split("\n== ").skip(1).map(Family::read).collect()
    }

    fn read(text: &'static str) -> Family {
        let (title, body) = text.split_once('\n').expect("a family has a title");
        let tables = [Table::Hyper, Table::Parted, Table::Keyless];
        let table = tables.into_iter().find(|table| title.ends_with(&format!("({table})")));
        let lines = body.lines().filter(|line| !line.is_empty()).map(|line| match line.split_once(": ") {
            Some(("setup", sql)) => (Kind::Setup, sql),
            Some(("change", sql)) => (Kind::Change, sql),
            Some(("change*", sql)) => (Kind::OtherLocks, sql),
            Some(("use", sql)) => (Kind::Use, sql),
            Some(("show", sql)) => (Kind::Show, sql),
            _ => panic!("a line of no known kind: {line}"),
        });
        Family { table, lines: lines.collect() }
    }
}
