//! The queries that a role saves in the console. They are part of the role, so they need no table and no privilege, and every
//! server and every backup has them. The price is that each server holds them in memory, so the limits are small.

use crate::CatalogState;
use proto::{Error, Result, SqlState};

/// These two limits hold for one role in one database.
const QUERIES_MAX: usize = 100;
const KIBIBYTES_MAX: usize = 256;

impl CatalogState {
    pub(super) fn save_query(
        &mut self,
        role: &str,
        database: &str,
        name: &str,
        definition: &Option<String>,
    ) -> Result<()> {
        self.database(database)?;
        let mut queries = self.role(role)?.saved_queries.get(database).cloned().unwrap_or_default();
        match definition {
            Some(definition) => queries.insert(name.to_owned(), definition.clone()),
            None => queries.remove(name),
        };
        let bytes = queries.iter().map(|(name, definition)| name.len() + definition.len()).sum::<usize>();
        if queries.len() > QUERIES_MAX || bytes > KIBIBYTES_MAX << 10 {
            let text =
                format!("a role cannot save more than {QUERIES_MAX} queries or {KIBIBYTES_MAX} KiB in a database");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text)
                .hint("Delete a saved query, or make a view of a long one."));
        }
        self.edit_role(role)?.saved_queries.insert(database.to_owned(), queries);
        Ok(())
    }
}
