//! Which of the users' objects the text of a statement can mean. The binder looks up functions, operators, casts and types by name
//! only through this module.
//!
//! Anybody may put an overload into `public` that fits better than a built-in one, and it runs with the caller's rights. So the
//! product's own SQL is bound with [`Visibility::Builtins`]. Stored trees name their objects by oid, so views, defaults, checks and
//! policies mean the same in both modes. The bodies of routines are texts, and are bound with [`Visibility::All`].

use crate::expr::FUNCTION_SCHEMAS;
use crate::{Domain, Environment, Routine};
use proto::Result;
use std::sync::Arc;
use tree::signatures::functions;
use types::PgType;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Visibility {
    /// Everything along the search path, as in PostgreSQL.
    All,
    /// A user's object is found only under a name that no built-in one answers to. For a function or an operator, that name must
    /// include the schema. Casts have no names.
    Builtins,
}

impl<'a> Environment<'a> {
    pub fn seeing(&self, visibility: Visibility) -> Environment<'a> {
        Environment { visibility, ..*self }
    }

    pub(crate) fn routines(&self, schema: Option<&str>, name: &str) -> Result<Vec<(usize, Arc<Routine>)>> {
        let has_builtin = |schema: &str| FUNCTION_SCHEMAS.contains(&schema) && !functions(name).is_empty();
        match self.visibility {
            Visibility::Builtins if schema.is_none_or(has_builtin) => Ok(Vec::new()),
            _ => self.catalog.routines(schema, name),
        }
    }

    pub(crate) fn operators(&self, schema: Option<&str>, symbol: &str) -> Result<Vec<(usize, Arc<Routine>)>> {
        match self.visibility {
            Visibility::Builtins if schema.is_none() => Ok(Vec::new()),
            _ => self.catalog.operators(schema, symbol),
        }
    }

    pub(crate) fn casts(&self) -> Vec<Arc<Routine>> {
        match self.visibility {
            Visibility::Builtins => Vec::new(),
            Visibility::All => self.catalog.casts(),
        }
    }

    pub(crate) fn user_type(&self, schema: Option<&str>, name: &str) -> Result<Option<PgType>> {
        if self.hides_type(schema, name) { Ok(None) } else { self.catalog.user_type(schema, name) }
    }

    pub(crate) fn domain(&self, schema: Option<&str>, name: &str) -> Result<Option<Domain>> {
        if self.hides_type(schema, name) { Ok(None) } else { self.catalog.domain(schema, name) }
    }

    fn hides_type(&self, schema: Option<&str>, name: &str) -> bool {
        self.visibility == Visibility::Builtins && schema.is_none() && types::pg_type::is_name_in_pg_catalog(name)
    }
}
