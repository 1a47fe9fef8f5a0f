//! How parts of a query were written. Only the printer reads this: the rest of the tree has the whole meaning.

use serde::{Deserialize, Serialize};
use types::PgType;

/// A join that was written with the word JOIN.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct JoinSpelling {
    /// The columns of USING or NATURAL. The join's condition has one equality for each, in this order.
    pub using: Vec<MergedColumn>,
    /// `USING (…) AS alias`
    pub using_alias: Option<String>,
    /// `(a JOIN b) AS alias`
    pub alias: Option<String>,
    /// The former and the new name of each column that the alias lists.
    pub renamed: Vec<(String, String)>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MergedColumn {
    pub name: String,
    /// Whether its value comes from the left side, and whether from the right one.
    pub sides: [bool; 2],
    /// Its type, unless it is simply a column of a source.
    pub computed: Option<PgType>,
}

/// `name (columns) AS [NOT] MATERIALIZED`
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct CteSpelling {
    pub columns: Vec<String>,
    pub materialized: Option<bool>,
}
