//! The body of a routine that was written with `BEGIN ATOMIC` or `RETURN`, as the catalog keeps it. Like the query of a view, it is
//! bound once, when it is created, and names every object by its id.

use crate::stack::with_large_stack;
use crate::{Dependencies, Query, StoredQuery, StoredRelation, StoredWrite, WriteParts, json};
use proto::{ColumnId, Error, Result, SqlState};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::sync::Arc;

/// Cloning and comparing are cheap.
#[derive(Clone)]
pub struct StoredBody(Arc<Shared>);

struct Shared {
    json: serde_json::Value,
    /// The error says why this build cannot read the body. The rest of the catalog is still of use.
    form: Result<Form, String>,
    dependencies: Dependencies,
}

#[derive(Serialize, Deserialize)]
struct Form {
    is_return: bool,
    statements: Vec<StoredStatement>,
}

json::roots!(Form);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StoredStatement {
    /// The statement itself, or the query that holds the parts of `write`.
    pub query: StoredQuery,
    pub write: Option<StoredWrite>,
    /// One entry for each query of the outermost WITH, up to the last one that writes.
    pub writes_in_with: Vec<Option<StoredWrite>>,
    /// What each parameter of `query` stands for.
    pub inputs: Vec<Input>,
}

/// A value that a stored statement gets when it runs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Input {
    Argument(usize),
    /// A field of an argument that is a row of a relation. The relation lists only that column, whose position may change.
    Field(usize, StoredRelation),
    /// The default that a column of the written table has at that time.
    Default(ColumnId),
}

impl StoredBody {
    /// `is_return` tells that it was written as `RETURN value`, which is stored as the query that selects the value.
    ///
    /// # Errors
    /// When the trees cannot be encoded.
    pub fn new(statements: Vec<StoredStatement>, is_return: bool) -> Result<StoredBody> {
        let form = Form { is_return, statements };
        Ok(StoredBody::with(json::encode(&form)?, Ok(form)))
    }

    fn with(json: serde_json::Value, form: Result<Form, String>) -> StoredBody {
        let mut dependencies = Dependencies::default();
        for statement in form.iter().flat_map(|form| &form.statements) {
            with_large_stack(|| statement.note_dependencies(&mut dependencies));
        }
        StoredBody(Arc::new(Shared { json, form, dependencies }))
    }

    /// # Errors
    /// `55000` if this build cannot read them.
    pub fn statements(&self) -> Result<&[StoredStatement]> {
        match &self.0.form {
            Ok(form) => Ok(&form.statements),
            Err(why) => {
                let message = format!("the stored body of a routine cannot be read: {why}");
                Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint("Create the routine again."))
            }
        }
    }

    pub fn is_return(&self) -> bool {
        self.0.form.as_ref().is_ok_and(|form| form.is_return)
    }

    /// The objects that cannot be dropped before the routine.
    pub fn dependencies(&self) -> &Dependencies {
        &self.0.dependencies
    }

    /// A copy in which each statement is replaced by what `change` makes of it.
    ///
    /// # Errors
    /// Those of `change` and of [`StoredBody::statements`].
    pub fn changed(&self, change: impl FnMut(&StoredStatement) -> Result<StoredStatement>) -> Result<StoredBody> {
        let statements = with_large_stack(|| self.statements()?.iter().map(change).collect::<Result<Vec<_>>>())?;
        StoredBody::new(statements, self.is_return())
    }
}

impl StoredStatement {
    fn note_dependencies(&self, all: &mut Dependencies) {
        let query = &self.query.query;
        all.note_whole_query(query);
        let in_with = query.with.iter().map(|cte| &cte.query).zip(&self.writes_in_with);
        let writes: Vec<(&Query, &Option<StoredWrite>)> = in_with.chain([(query, &self.write)]).collect();
        for (query, write) in writes {
            if let (Some(write), Some(parts)) = (write, WriteParts::of(query)) {
                all.relations.entry(parts.table).or_default().extend(write.action.written_columns());
            }
        }
        for input in &self.inputs {
            if let Input::Field(_, StoredRelation::Id { id, columns }) = input {
                all.relations.entry(*id).or_default().extend(columns);
            }
        }
    }
}

impl PartialEq for StoredBody {
    fn eq(&self, other: &StoredBody) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0.json == other.0.json
    }
}

impl fmt::Debug for StoredBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.json)
    }
}

impl Serialize for StoredBody {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.json.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for StoredBody {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<StoredBody, D::Error> {
        let json = serde_json::Value::deserialize(deserializer)?;
        let form = json::decode(&json);
        Ok(StoredBody::with(json, form))
    }
}
