//! Where the extensions with types and operators are, and what uses them.

use crate::{CatalogState, Tag};
use types::{Extension, PgType};

/// What uses an extension has this tag, in any database. The numbers are below the oids of all objects.
pub(crate) fn tag_of(extension: Extension) -> Tag<'static> {
    Tag::Uses(1 + extension as u32)
}

impl CatalogState {
    /// The schema of an extension that the database has created.
    pub fn home_of(&self, database: &str, extension: Extension) -> Option<&str> {
        Some(&self.databases.get(database)?.extensions.get(extension.name())?.schema)
    }

    pub fn find_extension_type(&self, database: &str, schema: &str, name: &str) -> Option<PgType> {
        PgType::named(name).filter(|ty| ty.extension().and_then(|own| self.home_of(database, own)) == Some(schema))
    }

    /// The name of one of the extension's types, if a user's type in the schema has it.
    pub fn taken_type_name(&self, database: &str, schema: &str, extension: Extension) -> Option<String> {
        let mut names = extension.types().map(|ty| ty.internal_name());
        names.find(|name| {
            self.find_user_type(database, schema, name).is_some() || self.find_domain(database, schema, name).is_some()
        })
    }

    /// The objects whose definitions use the extension, as messages name them.
    pub fn users_of(&self, database: &str, extension: Extension) -> Vec<String> {
        let tag = tag_of(extension);
        let all = (self.tables_with(tag).map(|it| (&it.database, "table", &it.name)))
            .chain(self.views_with(tag).map(|it| (&it.database, "view", &it.name)))
            .chain(self.functions_with(tag).map(|it| (&it.database, "function", &it.name)))
            .chain(self.domains_with(tag).map(|it| (&it.database, "type", &it.name)))
            .chain(self.types_with(tag).map(|it| (&it.database, "type", &it.ty.name)));
        all.filter(|(own, ..)| *own == database).map(|(_, kind, name)| format!("{kind} {name}")).collect()
    }
}
