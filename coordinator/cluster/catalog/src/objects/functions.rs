//! The routines that users have made: functions and procedures, and the aggregates, operators and casts that are derived from them.

use super::privileges::Grants;
use proto::TableId;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tree::derived::{AggregateDef, Derived};
use tree::stack::with_large_stack;
use tree::{DomainRef, Stored, StoredBody};
use types::{Collation, PgType};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(remote = "Self")]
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
    /// Release 0.3 and earlier recorded only the domains with constraints, and named a function by its base types.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub names_domains: bool,
    /// Those of the columns of its [`FunctionDef::row_types`]. Only [`crate::CatalogState::current_function`] has them.
    #[serde(skip)]
    pub row_domains: Vec<(TableId, Vec<Option<DomainRef>>)>,
    /// As `row_domains`.
    #[serde(skip)]
    pub row_collations: Vec<(TableId, Vec<Option<Collation>>)>,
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
    /// That of the arguments of one call, which its parameters and variables take.
    #[serde(skip)]
    pub collation: Option<Collation>,
    /// `SECURITY DEFINER`.
    #[serde(default)]
    pub is_definer: bool,
    /// `SET`: names and values.
    #[serde(default)]
    pub settings: Vec<(String, String)>,
    /// A query, or statements.
    pub body: String,
    /// What a `body` with `BEGIN ATOMIC` or `RETURN` meant when it was written. Its text may have names that no longer exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored: Option<StoredBody>,
    /// The `body` is known to have been written in quotes. Release 0.5 and earlier did not record that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_quoted: bool,
    #[serde(default = "Grants::of_new_function")]
    pub grants: Grants,
    /// An operator has its symbol as its name. A cast takes its source and returns its target, and is at [`FunctionDef::CASTS`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub derived: Option<Derived>,
}

impl Serialize for FunctionDef {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        FunctionDef::serialize(self, serializer)
    }
}

/// The definitions in snapshots, logs and backups all pass through here, and so do those from servers of the previous release.
impl<'de> Deserialize<'de> for FunctionDef {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<FunctionDef, D::Error> {
        let mut def = FunctionDef::deserialize(deserializer)?;
        def.respell_former_body();
        Ok(def)
    }
}

impl FunctionDef {
    /// The schema and the name of all casts.
    pub const CASTS: (&'static str, &'static str) = ("pg_catalog", "cast");

    /// The system catalog that lists it. Each has its own names.
    pub fn class(&self) -> &'static str {
        match self.derived {
            None | Some(Derived::Aggregate(_)) => "pg_proc",
            Some(Derived::Operator { .. }) => "pg_operator",
            Some(Derived::Cast { .. }) => "pg_cast",
        }
    }

    /// Whether it is called by its name.
    pub fn is_callable(&self) -> bool {
        self.class() == "pg_proc"
    }

    pub fn aggregate(&self) -> Option<&AggregateDef> {
        if let Some(Derived::Aggregate(def)) = &self.derived { Some(def) } else { None }
    }

    /// Whether it is a `SECURITY DEFINER` routine whose author may rely on names that were never bound. Earlier releases stored a
    /// body with `BEGIN ATOMIC` or `RETURN` as a text in SQL, without blanks around it and without a last semicolon.
    pub fn may_be_unbound_definer(&self) -> bool {
        let is_unknown = self.language == "sql" && self.stored.is_none() && !self.is_quoted;
        self.is_definer && is_unknown && self.body.trim() == self.body && !self.body.ends_with(';')
    }

    /// A body that was written before the upgrade to 0.6 was finalized may have spellings that the parser no longer reads.
    pub fn respell_former_body(&mut self) {
        if !self.is_quoted && self.stored.is_none() {
            let respelled = if self.language == "plpgsql" { syntax::respelled_block } else { syntax::respelled };
            self.body = with_large_stack(|| respelled(&self.body));
        }
    }

    pub fn is_cast(&self) -> bool {
        matches!(self.derived, Some(Derived::Cast { .. }))
    }

    /// The functions that it is derived from, and the types of its states.
    pub fn derived_from(&self) -> tree::Dependencies {
        let mut all = tree::Dependencies::default();
        all.routines.extend(self.derived.iter().flat_map(Derived::routines));
        self.derived.iter().flat_map(Derived::states).for_each(|ty| all.note_type(&ty));
        all
    }

    /// What it is derived from, or what its stored body uses besides the routine itself.
    pub fn uses(&self) -> tree::Dependencies {
        let Some(body) = &self.stored else { return self.derived_from() };
        let mut all = body.dependencies().clone();
        all.routines.remove(&self.oid);
        all
    }

    /// As PostgreSQL's messages about dependencies name it.
    pub fn described(&self) -> String {
        match self.derived {
            Some(Derived::Cast { .. }) => format!("cast from {} to {}", self.arguments[0].ty, self.result()),
            Some(Derived::Operator { .. }) => format!("operator {}", self.signature()),
            _ => format!("function {}", self.signature()),
        }
    }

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

    /// Those of the fields of an argument or a result that is a row of this relation.
    pub fn field_domains(&self, row_of: Option<TableId>) -> &[Option<DomainRef>] {
        self.row_domains.iter().find(|(id, _)| Some(*id) == row_of).map_or(&[][..], |(_, domains)| &domains[..])
    }

    /// As [`FunctionDef::field_domains`].
    pub fn field_collations(&self, row_of: Option<TableId>) -> Vec<Option<Collation>> {
        self.row_collations.iter().find(|(id, _)| Some(*id) == row_of).map(|(_, all)| all.clone()).unwrap_or_default()
    }

    /// The tables and views whose rows it takes or returns.
    pub fn row_types(&self) -> impl Iterator<Item = TableId> {
        self.arguments.iter().filter_map(|argument| argument.row_of).chain(self.row_of)
    }

    /// Whether its arguments have these base types. These and their domains tell it from other functions of its name.
    pub fn has_types<'a>(&self, types: impl ExactSizeIterator<Item = &'a PgType>) -> bool {
        types.len() == self.arguments.len() && types.zip(&self.arguments).all(|(ty, own)| own.ty.same_as(ty))
    }

    /// Whether its arguments have the same domains as these.
    pub fn has_domains_of(&self, arguments: &[ArgumentDef]) -> bool {
        let oid = |argument: &ArgumentDef| argument.domain.map(DomainRef::type_oid);
        self.arguments.iter().map(oid).eq(arguments.iter().map(oid))
    }

    /// Whether it runs as another role than its caller, or with other settings.
    pub fn has_environment(&self) -> bool {
        self.is_definer || !self.settings.is_empty()
    }

    pub fn kind(&self) -> &'static str {
        match self.derived {
            Some(Derived::Aggregate(_)) => "aggregate",
            Some(Derived::Operator { .. }) => "operator",
            Some(Derived::Cast { .. }) => "cast",
            None if self.is_procedure => "procedure",
            None => "function",
        }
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
