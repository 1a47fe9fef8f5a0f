//! Functions and procedures that users have made.

use super::privileges::Grants;
use proto::TableId;
use serde::{Deserialize, Serialize};
use tree::{DomainRef, Stored};
use types::PgType;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FunctionDef {
    pub oid: u32,
    pub database: String,
    pub schema: String,
    pub name: String,
    pub owner: String,
    pub arguments: Vec<ArgumentDef>,
    /// What it returns: nothing, one value, or with `returns_set` rows of these columns. An `INOUT` argument is among both,
    /// under the same name.
    pub columns: Vec<(String, PgType)>,
    /// For each of the `columns`, the domain whose base type it has. Missing entries mean none.
    #[serde(default)]
    pub column_domains: Vec<Option<DomainRef>>,
    pub returns_set: bool,
    /// `RETURNS TABLE`.
    pub names_columns: bool,
    /// The columns are `OUT` arguments.
    #[serde(default)]
    pub has_out: bool,
    /// `i`, `s` or `v`.
    pub volatility: char,
    pub strict: bool,
    /// `sql` or `plpgsql`.
    pub language: String,
    pub is_procedure: bool,
    /// It is called by triggers only.
    #[serde(default)]
    pub is_trigger: bool,
    /// The last argument is `VARIADIC`.
    #[serde(default)]
    pub is_variadic: bool,
    /// It returns rows of this table or view. [`crate::CatalogState::current_function`] has the columns that these have now.
    #[serde(default)]
    pub row_of: Option<TableId>,
    /// It is declared to return `record`, and one call has given it its `columns`.
    #[serde(skip)]
    pub has_columns_of_call: bool,
    /// `SECURITY DEFINER`.
    #[serde(default)]
    pub is_definer: bool,
    /// `SET`: names and values.
    #[serde(default)]
    pub settings: Vec<(String, String)>,
    /// A query, or statements.
    pub body: String,
    #[serde(default = "Grants::of_new_function")]
    pub grants: Grants,
}

impl FunctionDef {
    /// Whether a value that it returns is a row of its columns.
    pub fn returns_row(&self) -> bool {
        self.row_of.is_some() || self.columns.len() > 1 || self.has_columns_of_call
    }

    /// Whether each call lists the columns that it returns.
    pub fn returns_record(&self) -> bool {
        matches!(self.columns[..], [(_, PgType::Record)])
    }

    pub fn is_polymorphic(&self) -> bool {
        self.arguments.iter().any(|argument| argument.ty.is_polymorphic())
    }

    /// The type of a value that it returns.
    pub fn result(&self) -> PgType {
        match &self.columns[..] {
            columns if self.returns_row() => PgType::Composite(columns.to_vec()),
            [(_, only)] => only.clone(),
            _ => PgType::Void,
        }
    }

    pub fn column_domain(&self, position: usize) -> Option<DomainRef> {
        self.column_domains.get(position).copied().flatten()
    }

    /// One entry for each argument, and then for each column.
    pub fn domains(&self) -> impl Iterator<Item = Option<DomainRef>> {
        self.arguments
            .iter()
            .map(|argument| argument.domain)
            .chain((0..self.columns.len()).map(|at| self.column_domain(at)))
    }

    /// The tables and views whose rows it takes or returns.
    pub fn row_types(&self) -> impl Iterator<Item = TableId> {
        self.arguments.iter().filter_map(|argument| argument.row_of).chain(self.row_of)
    }

    /// Whether its arguments have these types. They tell it from other functions of its name.
    pub fn has_types<'a>(&self, types: impl ExactSizeIterator<Item = &'a PgType>) -> bool {
        types.len() == self.arguments.len() && types.zip(&self.arguments).all(|(ty, own)| own.ty.same_as(ty))
    }

    /// Whether it runs as another role than its caller, or with other settings.
    pub fn has_environment(&self) -> bool {
        self.is_definer || !self.settings.is_empty()
    }

    pub fn kind(&self) -> &'static str {
        if self.is_procedure { "procedure" } else { "function" }
    }

    /// How many arguments a call may have.
    pub fn takes(&self, count: usize) -> bool {
        let needed = self.arguments.iter().filter(|argument| argument.default.is_none()).count();
        (needed..=self.arguments.len()).contains(&count)
    }

    /// `name(integer, text)`.
    pub fn signature(&self) -> String {
        let types = self.arguments.iter().map(|argument| argument.ty.to_string()).collect::<Vec<_>>();
        format!("{}({})", self.name, types.join(", "))
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ArgumentDef {
    /// Empty when it has none.
    pub name: String,
    pub ty: PgType,
    /// The domain whose base type `ty` is.
    #[serde(default)]
    pub domain: Option<DomainRef>,
    pub default: Option<Stored>,
    /// It is an `OUT` argument of a procedure: CALL passes a value, which is ignored.
    #[serde(default)]
    pub is_out: bool,
    /// It is a row of this table or view.
    #[serde(default)]
    pub row_of: Option<TableId>,
}
