//! Compares the catalogs of both sides, so that what no step has copied is named.
//!
//! `inventory.sql` lists the objects of every catalog of the source, and each must be found by a query of `catalogs.sql`. Those queries
//! run on both sides and select whole rows. Every column is compared unless it is excused, also one that a later PostgreSQL adds.
//! Expressions are spelled differently here, so the steps that hold them are tracked instead.
//!
//! A query follows a line `-- catalog: NAME[, FLAG]…`. It gives the `name` of each object, which is that of its step if it has one. It may
//! give the `relation` and the `parent` that the object belongs to, and the `holder` of a right.
//!
//! | word | meaning |
//! |---|---|
//! | `rights` | One that only the target has is a difference too, if the source has its parent and holder. |
//! | `adaptable` | Differences are harmless if the user has created the object or its parent here. |
//! | `early` | `--follow` creates these objects. `-- later:` lists the columns that wait for `--finish`. |
//! | `numbered` | The `parent` is the step, whose name has an id that differs between the sides. |
//! | `timescaledb`, `pg_cron` | A source without that extension lacks the catalog. |
//! | `-- ignored:` | These columns are ids, or concern storage, or are compared or named in another form. |
//! | `-- implied:` | The source may have these values in columns that one side's catalog lacks. |

use super::super::connection::server_error;
use super::omissions::{Omissions, Verdict};
use super::source::SourceDatabase;
use super::target::Target;
use super::unqualified;
use anyhow::Context;
use std::collections::{BTreeMap, BTreeSet};
use tokio_postgres::SimpleQueryMessage;

const QUERIES: &str = include_str!("catalogs.sql");
const SEPARATOR: &str = "-- catalog: ";

/// The columns of an object that are not NULL.
type Object = BTreeMap<String, String>;

#[derive(Clone, Copy)]
pub enum Scope<'a> {
    Everything,
    Roles,
    /// What `--follow` has created by these steps.
    Steps(&'a BTreeSet<String>),
}

/// The source's catalogs at one snapshot.
pub struct Catalogs(Vec<Catalog>);

struct Catalog {
    /// Its name and its flags.
    words: Vec<&'static str>,
    query: &'static str,
    objects: BTreeMap<String, Object>,
}

impl Catalogs {
    pub async fn read(source: &SourceDatabase) -> anyhow::Result<Catalogs> {
        let mut catalogs = Vec::new();
        for (head, query) in QUERIES.split(SEPARATOR).skip(1).filter_map(|part| part.split_once('\n')) {
            let words = head.split(", ").collect::<Vec<_>>();
            if source.serves(&words) {
                let rows =
                    source.ask_texts(query).await.with_context(|| format!("cannot read the source's {}", words[0]))?;
                catalogs.push(Catalog { words, query, objects: objects(&rows) });
            }
        }
        Ok(Catalogs(catalogs))
    }

    /// Names the source's objects that none of the queries has found.
    pub async fn name_others(&self, source: &SourceDatabase, omissions: &mut Omissions) -> anyhow::Result<()> {
        let mut known = BTreeSet::<(String, String)>::new();
        for catalog in &self.0 {
            let ids = catalog.objects.values().filter_map(|object| object.get("oid"));
            known.extend(ids.map(|id| (catalog.words[0].to_owned(), id.clone())));
        }
        let everything: String = source.row(include_str!("everything.sql"), &[]).await?.get(0);
        let rows = source.ask(&include_str!("inventory.sql").replace("{everything}", &everything)).await;
        for row in rows.context("cannot list the source's objects")? {
            let key: (String, String) = (row.get("catalog"), row.get("id"));
            // An object that has been dropped since the snapshot has no name.
            if let Some(name) = row.get::<_, Option<&str>>("name").filter(|_| !known.contains(&key)) {
                let verdict = if row.get("is_harmless") { Verdict::Harmless } else { Verdict::Impossible };
                omissions.add(verdict, name, "the import has no counterpart for it, or for what it belongs to");
            }
        }
        Ok(())
    }

    /// Names the differences that `omissions` does not explain yet.
    pub async fn compare(
        &self,
        target: &mut Target,
        scope: Scope<'_>,
        omissions: &mut Omissions,
    ) -> anyhow::Result<()> {
        target.read_notes().await?;
        let prelude = QUERIES.split(SEPARATOR).next().unwrap_or_default();
        for catalog in self.0.iter().filter(|catalog| catalog.is_in(scope)) {
            let rows = target.client.simple_query(&format!("{prelude}{}", catalog.query)).await;
            let rows = rows.map_err(|error| server_error(&error));
            let ours = objects(&rows.with_context(|| format!("cannot read {} here", catalog.words[0]))?);
            for (key, theirs) in catalog.objects.iter().filter(|(_, object)| is_in(object, scope)) {
                let is_explained = values(theirs, &["name", "parent", "relation"]).any(|name| omissions.has(name));
                let why = match ours.get(key) {
                    Some(ours) => catalog.difference(theirs, ours, scope),
                    None => Some("it is missing here".to_owned()),
                };
                if let Some(why) = why.filter(|_| !is_explained) {
                    let is_adapted = catalog.words.contains(&"adaptable") && !target.is_done(step_of(theirs));
                    omissions.add(
                        if is_adapted { Verdict::Harmless } else { Verdict::Different },
                        &theirs["name"],
                        &why,
                    );
                }
            }
            for object in ours.values().filter(|object| !self.has(&object["name"]) && is_in(object, scope)) {
                let name = &object["name"];
                if catalog.words.contains(&"rights") && values(object, &["parent", "holder"]).all(|name| self.has(name))
                {
                    omissions.add(Verdict::Different, &format!("extra {name}"), "the source has none; remove it here");
                } else if target.is_done(name)
                    || catalog.words.contains(&"numbered") && target.has_done_like(step_of(object))
                {
                    // A role belongs to the whole cluster. Its privileges in this database are compared by themselves.
                    let verdict = if catalog.is_in(Scope::Roles) { Verdict::Harmless } else { Verdict::Different };
                    omissions.add(verdict, name, "the source no longer has it; drop it here");
                }
            }
        }
        Ok(())
    }

    fn has(&self, name: &str) -> bool {
        let key = unqualified(name);
        self.0.iter().any(|catalog| catalog.objects.contains_key(&key))
    }
}

impl Catalog {
    fn is_in(&self, scope: Scope<'_>) -> bool {
        match scope {
            Scope::Everything => true,
            Scope::Roles => self.words[0] == "pg_authid",
            Scope::Steps(_) => self.words.contains(&"early"),
        }
    }

    fn list(&self, label: &'static str) -> impl Iterator<Item = &'static str> {
        self.query.lines().filter_map(move |line| line.strip_prefix(label)).flat_map(str::split_whitespace)
    }

    fn difference(&self, theirs: &Object, ours: &Object, scope: Scope<'_>) -> Option<String> {
        let mut parts = Vec::<String>::new();
        for column in theirs.keys().chain(ours.keys()).map(String::as_str).collect::<BTreeSet<_>>() {
            let [there, here] = [theirs, ours].map(|object| object.get(column).map_or("NULL", String::as_str));
            let is_excused = unqualified(there) == unqualified(here)
                || column == "oid"
                // Text holds every value, and the user may choose it for any column.
                || (column, here) == ("type", "text")
                || self.list("-- ignored:").any(|other| other == column)
                || self.list("-- implied:").any(|pair| pair.split_once('=') == Some((column, there)))
                || (matches!(scope, Scope::Steps(_)) && self.list("-- later:").any(|other| other == column));
            parts.extend((!is_excused).then(|| format!("{column} is ({there}) at the source, and ({here}) here")));
        }
        (!parts.is_empty()).then(|| parts.join("; "))
    }
}

fn objects(messages: &[SimpleQueryMessage]) -> BTreeMap<String, Object> {
    let mut objects = BTreeMap::new();
    for message in messages {
        let SimpleQueryMessage::Row(row) = message else { continue };
        let columns = row.columns().iter().enumerate();
        let object: Object =
            columns.filter_map(|(at, column)| Some((column.name().to_owned(), row.get(at)?.to_owned()))).collect();
        if let Some(key) = object.get("name").map(|name| unqualified(name)) {
            objects.insert(key, object);
        }
    }
    objects
}

fn values<'a>(object: &'a Object, columns: &'a [&'a str]) -> impl Iterator<Item = &'a str> {
    columns.iter().filter_map(move |column| object.get(*column)).map(String::as_str)
}

/// The step that creates an object.
fn step_of(object: &Object) -> &str {
    values(object, &["parent", "name"]).next().unwrap_or_default()
}

fn is_in(object: &Object, scope: Scope<'_>) -> bool {
    match scope {
        Scope::Everything | Scope::Roles => true,
        Scope::Steps(steps) => steps.contains(step_of(object)),
    }
}

#[cfg(test)]
mod tests {
    use super::{Catalog, Object, Scope};

    #[test]
    fn a_column_that_nobody_has_excused_is_a_difference() {
        let query = "-- ignored: pages\n-- implied: enforced=t\n";
        let catalog = Catalog { words: Vec::new(), query, objects: Default::default() };
        let differs = |column: &str, value: &str| {
            let theirs = Object::from([(column.to_owned(), value.to_owned())]);
            catalog.difference(&theirs, &Object::new(), Scope::Everything).is_some()
        };
        assert!(differs("invented", "t") && differs("enforced", "f"));
        assert!(!differs("pages", "7") && !differs("enforced", "t"));
    }
}
