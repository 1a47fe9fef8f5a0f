//! `LIKE other INCLUDING …` among the columns of a new table. In sqlparser's tree it is a column whose name is the reserved
//! word LIKE, and whose type names the other table.

use super::object_name;
use crate::read::{Cursor, Read};
use sqlparser::ast::{ColumnDef, DataType, Ident};
use sqlparser::parser::Parser;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LikeTable {
    pub source: (Option<String>, String),
    /// What it takes over beside names, types and NOT NULL.
    pub copied: Vec<Copied>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Copied {
    Comments,
    Constraints,
    Defaults,
    Generated,
    Identity,
    Indexes,
}

const OPTIONS: [(&str, Copied); 6] = [
    ("COMMENTS", Copied::Comments),
    ("CONSTRAINTS", Copied::Constraints),
    ("DEFAULTS", Copied::Defaults),
    ("GENERATED", Copied::Generated),
    ("IDENTITY", Copied::Identity),
    ("INDEXES", Copied::Indexes),
];

impl LikeTable {
    /// `None` for an ordinary column.
    pub fn of(column: &ColumnDef) -> Option<LikeTable> {
        let DataType::Custom(source, included) = &column.data_type else { return None };
        let copied = OPTIONS.iter().filter(|(name, _)| included.iter().any(|own| own == name)).map(|(_, it)| *it);
        (column.name == Ident::new("LIKE")).then(|| LikeTable { source: object_name(source), copied: copied.collect() })
    }

    pub(crate) fn read(parser: &mut Parser<'_>) -> Read<ColumnDef> {
        parser.require("LIKE")?;
        let (source, mut included) = (parser.parse_object_name(false)?, Vec::<String>::new());
        while let Some(includes) = parser.choose([("INCLUDING", true), ("EXCLUDING", false)]) {
            let names = OPTIONS.iter().map(|(name, _)| *name).filter(|name| parser.sees("ALL") || parser.sees(name));
            let names = names.map(str::to_owned).collect::<Vec<_>>();
            // These are about PostgreSQL's files and estimates.
            if names.is_empty() && !parser.sees_any(&["COMPRESSION", "STATISTICS", "STORAGE"]) {
                return parser.stop();
            }
            parser.advance_token();
            included.retain(|own| !names.contains(own));
            if includes {
                included.extend(names);
            }
        }
        Ok(ColumnDef { name: Ident::new("LIKE"), data_type: DataType::Custom(source, included), options: Vec::new() })
    }
}
