//! Statements on their way from text to an answer: parsed, prepared, and kept by name.

use crate::statistics::query_id;
use proto::{Error, Result, SqlState};
use std::any::Any;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use types::{Collation, DomainRef, PgType};

/// Named statements one connection may keep.
const STATEMENTS_COUNT_MAX: usize = 10_000;

/// One parsed statement. The wire only passes it back.
#[derive(Clone)]
pub struct Statement {
    /// Its passwords are masked.
    pub text: Arc<str>,
    /// What the client asked for, if that was not SQL and the statement is our own.
    pub request: Option<Arc<str>>,
    /// False for statements whose effect must be known when they return (COMMIT): a cancel request waits for them.
    pub interruptible: bool,
    /// The session's own form. `None`: an empty statement.
    pub body: Option<Arc<dyn Any + Send + Sync>>,
}

impl Statement {
    pub fn empty() -> Statement {
        Statement { text: "".into(), request: None, interruptible: true, body: None }
    }

    /// What monitoring and the logs show of it.
    pub fn shown(&self) -> &Arc<str> {
        self.request.as_ref().unwrap_or(&self.text)
    }

    pub fn is_empty(&self) -> bool {
        self.body.is_none()
    }
}

/// A statement whose types are known. Cheap to clone.
#[derive(Clone)]
pub struct Prepared {
    pub statement: Statement,
    pub params: Arc<[PgType]>,
    /// The domains that `PREPARE` has declared for the `params`. Missing entries mean none.
    pub domains: Vec<Option<DomainRef>>,
    /// `None` when it returns no rows.
    pub columns: Option<Arc<[OutputColumn]>>,
    /// When it was prepared.
    pub made_us: i64,
    /// See [`Prepared::query_id`].
    pub known_id: Arc<OnceLock<i64>>,
    /// The session's own form (a plan).
    pub body: Option<Arc<dyn Any + Send + Sync>>,
}

impl Prepared {
    pub fn empty() -> Prepared {
        Prepared {
            statement: Statement::empty(),
            params: [].into(),
            domains: Vec::new(),
            columns: None,
            made_us: 0,
            known_id: Arc::default(),
            body: None,
        }
    }

    /// The types of its parameters as they were declared.
    pub fn parameter_oids(&self) -> Vec<u32> {
        let domain = |at: usize| self.domains.get(at).copied().flatten();
        self.params.iter().enumerate().map(|(at, ty)| domain(at).map_or(ty.oid(), DomainRef::type_oid)).collect()
    }

    /// Its key in `pg_stat_statements`. Only the first run reads the text for it.
    pub fn query_id(&self) -> i64 {
        *self.known_id.get_or_init(|| query_id(self.statement.shown()))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutputColumn {
    pub name: String,
    pub ty: PgType,
    /// The scale of a sum whose `ty` is `numeric` without limits, if all its values have one.
    pub sum_scale: Option<u8>,
    /// The domain whose base type `ty` is. Clients are told only the latter.
    pub domain: Option<DomainRef>,
    /// `None` is the default one. Clients are not told it.
    pub collation: Option<Collation>,
    /// 0 unless the column is one of a table.
    pub table_oid: u32,
    /// From 1; 0 unless the column is one of a table.
    pub attnum: i16,
}

impl OutputColumn {
    /// A column that belongs to no table.
    pub fn computed(name: impl Into<String>, ty: PgType) -> OutputColumn {
        OutputColumn { name: name.into(), ty, sum_scale: None, domain: None, collation: None, table_oid: 0, attnum: 0 }
    }

    /// The type in which Arrow clients and Parquet files get the column. They have no decimals without a scale.
    pub fn columnar_type(&self) -> PgType {
        self.sum_scale.map_or_else(|| self.ty.clone(), |scale| PgType::Numeric(Some((38, scale.into()))))
    }

    /// Whether a client that was told of one list of columns can read rows of the other. They may come from other tables.
    pub fn are_alike(told: &[OutputColumn], now: &[OutputColumn]) -> bool {
        // An enum stays the same type when its labels change.
        let is_kept = |a: &PgType, b: &PgType| a == b || (a.innermost().0.as_user_type().is_some() && a.same_as(b));
        told.len() == now.len()
            && told.iter().zip(now).all(|(told, now)| {
                is_kept(&told.ty, &now.ty) && (&told.name, told.sum_scale) == (&now.name, now.sum_scale)
            })
    }
}

/// Statements prepared by name on one connection. A clone is what they are now.
#[derive(Clone, Default)]
pub struct Statements {
    named: Arc<HashMap<String, Prepared>>,
}

impl Statements {
    /// # Errors
    /// `42P05` when the name is taken, `53400` when the connection keeps too many.
    pub fn insert(&mut self, name: &str, prepared: Prepared) -> Result<()> {
        self.check_free(name)?;
        if self.named.len() >= STATEMENTS_COUNT_MAX {
            return Err(Error::new(
                SqlState::CONFIGURATION_LIMIT_EXCEEDED,
                format!("a connection cannot keep more than {STATEMENTS_COUNT_MAX} prepared statements"),
            )
            .hint("Close statements that are no longer needed, or use DEALLOCATE ALL."));
        }
        Arc::make_mut(&mut self.named).insert(name.to_owned(), prepared);
        Ok(())
    }

    /// # Errors
    /// `42P05` when the name is taken.
    pub fn check_free(&self, name: &str) -> Result<()> {
        match self.named.contains_key(name) {
            true => Err(Error::new(
                SqlState::DUPLICATE_PREPARED_STATEMENT,
                format!("prepared statement \"{name}\" already exists"),
            )),
            false => Ok(()),
        }
    }

    /// # Errors
    /// `26000` when there is none of that name.
    pub fn get(&self, name: &str) -> Result<&Prepared> {
        self.named.get(name).ok_or_else(|| {
            Error::new(SqlState::INVALID_SQL_STATEMENT_NAME, format!("prepared statement \"{name}\" does not exist"))
        })
    }

    /// Whether there was one.
    pub fn remove(&mut self, name: &str) -> bool {
        Arc::make_mut(&mut self.named).remove(name).is_some()
    }

    pub fn clear(&mut self) {
        self.named = Arc::default();
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &Prepared)> {
        self.named.iter().map(|(name, prepared)| (name.as_str(), prepared))
    }
}
