//! What the catalog keeps of the query of a view or a materialized view.

use crate::DateParsingContext;
use proto::{ColumnId, Error, Result, SqlState, TableId};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use tree::json::Root;
use tree::stack::with_large_stack;
use tree::{Dependencies, StoredQuery, json};
use types::UserType;

/// Cloning and comparing are cheap.
#[derive(Clone)]
pub struct ViewQuery(Arc<Shared>);

struct Shared {
    json: serde_json::Value,
    /// The error says why this build cannot read it. The rest of the catalog is still of use.
    form: Result<Form, String>,
    dependencies: Dependencies,
}

enum Form {
    Bound(Box<StoredQuery>),
    /// As an earlier release stored it. It is bound when a leader starts, and stays text only if that fails.
    Unbound(Box<UnboundQuery>),
}

/// The JSON is what serde would derive, but the tree's own crate reads and writes the query.
impl Root for Form {
    fn to_value(&self) -> serde_json::Result<serde_json::Value> {
        let variant = match self {
            Form::Bound(query) => ("Bound", query.to_value()?),
            Form::Unbound(text) => ("Unbound", serde_json::to_value(text)?),
        };
        Ok([variant].into_iter().collect())
    }

    fn from_value(mut value: serde_json::Value) -> serde_json::Result<Form> {
        let mut take = |variant: &str| value.get_mut(variant).map(serde_json::Value::take);
        match take("Bound") {
            Some(query) => StoredQuery::from_value(query).map(|query| Form::Bound(Box::new(query))),
            None => serde_json::from_value(take("Unbound").unwrap_or_default()).map(Form::Unbound),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct UnboundQuery {
    /// As it was written.
    pub sql: String,
    /// The same with each relation named by its oid, in a schema whose name is one NUL character.
    pub bound: String,
    /// The relations that it reads, with the columns that they had.
    pub reads: BTreeMap<TableId, Vec<(ColumnId, String)>>,
    /// How the times among its constants are read.
    pub reading: Option<DateParsingContext>,
}

/// What a materialized view is made of. Its rows are those of its table.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(from = "AnyMaterialized")]
pub struct Materialized {
    pub query: ViewQuery,
    /// `WITH NO DATA` leaves it without rows that could be read.
    pub is_populated: bool,
}

/// A [`Materialized`] of any release: earlier ones have the fields of an [`UnboundQuery`] in the place of `query`.
#[derive(Deserialize)]
struct AnyMaterialized {
    query: Option<ViewQuery>,
    is_populated: bool,
    #[serde(default)]
    sql: String,
    #[serde(default)]
    bound: String,
    #[serde(default)]
    reads: BTreeMap<TableId, Vec<(ColumnId, String)>>,
    reading: Option<DateParsingContext>,
}

impl From<AnyMaterialized> for Materialized {
    fn from(AnyMaterialized { query, is_populated, sql, bound, reads, reading }: AnyMaterialized) -> Materialized {
        let query = query.unwrap_or_else(|| ViewQuery::of_text(UnboundQuery { sql, bound, reads, reading }));
        Materialized { query, is_populated }
    }
}

impl ViewQuery {
    pub fn new(query: StoredQuery) -> ViewQuery {
        ViewQuery::of(Form::Bound(Box::new(query)))
    }

    pub fn of_text(text: UnboundQuery) -> ViewQuery {
        ViewQuery::of(Form::Unbound(Box::new(text)))
    }

    fn of(form: Form) -> ViewQuery {
        ViewQuery::with(json::encode(&form).expect("all keys of its maps are numbers"), Ok(form))
    }

    fn with(json: serde_json::Value, form: Result<Form, String>) -> ViewQuery {
        let dependencies = match &form {
            Ok(Form::Bound(stored)) => with_large_stack(|| Dependencies::of_query(&stored.query)),
            Ok(Form::Unbound(text)) => {
                let relations = text.reads.keys().map(|id| (*id, BTreeSet::new())).collect();
                Dependencies { relations, ..Dependencies::default() }
            }
            Err(_) => Dependencies::default(),
        };
        ViewQuery(Arc::new(Shared { json, form, dependencies }))
    }

    /// # Errors
    /// `55000` for a definition of an earlier release that could not be bound.
    pub fn bound(&self) -> Result<&StoredQuery> {
        let message = match &self.0.form {
            Ok(Form::Bound(query)) => return Ok(query),
            Ok(Form::Unbound(text)) => format!("the query {} could not be upgraded", UserType::shown(&text.sql)),
            Err(why) => format!("the stored query cannot be read: {why}"),
        };
        Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint("Define the view again."))
    }

    /// # Errors
    /// As [`ViewQuery::bound`], naming the view.
    pub fn bound_as(&self, name: &str) -> Result<&StoredQuery> {
        self.bound()
            .map_err(|error| Error { message: format!("view \"{name}\" cannot be used: {}", error.message), ..error })
    }

    /// Its SQL text, while it is not bound.
    pub fn unbound(&self) -> Option<&UnboundQuery> {
        if let Ok(Form::Unbound(text)) = &self.0.form { Some(text) } else { None }
    }

    /// The objects that cannot be dropped before it.
    pub fn dependencies(&self) -> &Dependencies {
        &self.0.dependencies
    }

    /// The relations in its FROM clauses.
    pub fn reads(&self) -> BTreeSet<TableId> {
        self.0.dependencies.relations.keys().copied().collect()
    }
}

impl PartialEq for ViewQuery {
    fn eq(&self, other: &ViewQuery) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0.json == other.0.json
    }
}

impl fmt::Debug for ViewQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.json)
    }
}

impl Serialize for ViewQuery {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.json.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ViewQuery {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ViewQuery, D::Error> {
        let json = serde_json::Value::deserialize(deserializer)?;
        let form = json::decode(&json);
        Ok(ViewQuery::with(json, form))
    }
}
