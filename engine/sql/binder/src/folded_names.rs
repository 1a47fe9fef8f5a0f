//! Definitions fold all letters of a name, but queries fold only those of ASCII, as PostgreSQL does. So that `FROM Ärger` finds
//! the table of `CREATE TABLE Ärger`, a name that means nothing as it is written is tried again as a definition reads it.

use crate::Binder;
use proto::{Result, SqlState};
use syntax::ast::{Ident, QualifiedName};
use tree::Expr;

impl Binder<'_> {
    /// The schema and the name by which to look for an object of the catalog.
    pub(crate) fn object_name<T: IntoIterator>(
        &self,
        written: &QualifiedName,
        find: impl Fn(Option<&str>, &str) -> Result<T>,
    ) -> Result<(Option<String>, String)> {
        let exists = |(schema, name): &(Option<String>, String)| match find(schema.as_deref(), name) {
            Ok(found) => found.into_iter().next().is_some(),
            Err(error) => error.code != SqlState::INVALID_SCHEMA_NAME,
        };
        let exact = self.qualified(written.parts())?;
        let is_folded = is_foldable(written) && !exists(&exact) && exists(&written.schema_and_name());
        Ok(if is_folded { written.schema_and_name() } else { exact })
    }

    /// As [`Binder::name`]. A query may have given either the qualifier or the last part, and a definition the other.
    pub(crate) fn column_ref(&mut self, written: &QualifiedName) -> Result<Expr> {
        let error = match self.name(written.parts()) {
            Err(error)
                if is_foldable(written)
                    && matches!(error.code, SqlState::UNDEFINED_COLUMN | SqlState::UNDEFINED_TABLE) =>
            {
                error
            }
            exact => return exact,
        };
        let (exact, folded) = (written.parts(), written.0.iter().map(Ident::folded).collect::<Vec<_>>());
        let last = exact.len() - 1;
        let spellings = [(&exact, &folded), (&folded, &exact), (&folded, &folded)];
        let mut found =
            spellings.iter().map(|(qualifier, name)| self.name([&qualifier[..last], &name[last..]].concat()));
        found.find_map(Result::ok).ok_or(error)
    }
}

fn is_foldable(written: &QualifiedName) -> bool {
    written.0.iter().any(|part| !part.value.is_ascii() && part.folded() != part.value)
}

/// The position of a column or a constraint among those of a table.
pub(crate) fn position_of<'a>(mut all: impl Iterator<Item = &'a str> + Clone, name: &str) -> Option<usize> {
    let may_be_unquoted = || !name.bytes().any(|byte| byte.is_ascii_uppercase());
    let exact = all.clone().position(|own| own == name);
    exact.or_else(|| may_be_unquoted().then(|| name.to_lowercase()).and_then(|name| all.position(|own| own == name)))
}

/// The same as a name. One that is not found stays as it is.
pub(crate) fn spelled_as_in<'a>(mut all: impl Iterator<Item = &'a str> + Clone, name: &str) -> String {
    position_of(all.clone(), name).and_then(|at| all.nth(at)).unwrap_or(name).to_owned()
}
