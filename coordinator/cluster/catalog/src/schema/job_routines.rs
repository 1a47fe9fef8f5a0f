//! The names of the routines that jobs call: procedures, checks of their configurations, and `integer_now` functions.
//!
//! As in TimescaleDB, a job looks its routine up by name at each run, so that the routine can be dropped and created again. It
//! runs what it finds with its owner's rights. Such a name is therefore closed to roles that the job's owner does not trust.

use crate::{CatalogChange, CatalogState, FunctionDef, Tag};
use proto::{Error, Result, SqlState};

impl CatalogState {
    /// # Errors
    /// `42501` if a change gives such a name to a routine of a role that neither had that name nor owns the schema.
    pub(crate) fn check_job_routines(&self, changes: &[CatalogChange]) -> Result<()> {
        let mut accepted = Vec::<&FunctionDef>::new();
        for change in changes {
            let (CatalogChange::CreateFunction(def) | CatalogChange::AlterFunction(def)) = change else { continue };
            let had_name = |other: &FunctionDef| {
                is_named(other, &def.database, &def.schema, &def.name)
                    && (other.oid == def.oid || other.owner == def.owner)
            };
            if !self.owns_schema(&def.owner, &def.database, &def.schema)
                && let Some(caller) = self.callers_of(def).find(|caller| !self.trusts(caller, &def.owner))
                && !self
                    .functions_named(&def.database, &def.schema, &def.name)
                    .map(|other| &**other)
                    .chain(accepted.iter().copied())
                    .any(had_name)
            {
                let text = format!("permission denied for the name {}.{}", def.schema, def.name);
                return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text)
                    .detail(format!("Jobs of role \"{caller}\" would run this {} with that role's rights.", def.kind()))
                    .hint("Choose another name, or have that role or a superuser create it."));
            }
            accepted.push(def);
        }
        Ok(())
    }

    /// The roles whose jobs call a routine of this name.
    fn callers_of<'a>(&'a self, def: &'a FunctionDef) -> impl Iterator<Item = &'a String> {
        let calls = Tag::Calls(&def.database, &def.schema, &def.name);
        let of_jobs = self.jobs_with(calls).filter_map(|job| Some(job.own_place()?.1));
        of_jobs.chain(self.tables_with(calls).map(|table| &table.owner))
    }
}

fn is_named(def: &FunctionDef, database: &str, schema: &str, name: &str) -> bool {
    def.name == name && def.schema == schema && def.database == database
}
