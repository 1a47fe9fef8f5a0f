//! The database that takes another, and its notes of what is done: each in the transaction that did it.

use super::super::connection::{Connection, SqlError, server_error, texts};
use super::super::load;
use super::super::notes::Notes;
use super::printable;
use super::sandbox::Sandbox;
use super::steps::{OPEN_END, Step};
use crate::client::Login;
use crate::import::table::quoted;
use anyhow::{Context, ensure};
use proto::SqlState;
use std::collections::{BTreeMap, HashMap};
use syntax::literal;
use tokio_postgres::Client;

/// Of a schema, a role or another object, a relation, a function, a hypertable.
const EXISTS: [SqlState; 5] = [
    SqlState::DUPLICATE_SCHEMA,
    SqlState::DUPLICATE_OBJECT,
    SqlState::DUPLICATE_TABLE,
    SqlState::DUPLICATE_FUNCTION,
    SqlState::HYPERTABLE_EXISTS,
];
const LOST: &str = "the connection to the server is lost; the same command goes on";

/// Values are printed as at the source, whatever the role's own settings are.
const SETTINGS: &str = "SET search_path = public; SET DateStyle = 'ISO'; SET IntervalStyle = 'postgres'; \
    SET extra_float_digits = 3; SET bytea_output = 'hex'; SET statement_timeout = 0";

/// For each kind of object, how its `REVOKE` begins, and who gets privileges on the importer's new ones.
const DEFAULT_GRANTEES: &str = "SELECT 'REVOKE ALL ON ' || CASE defaclobjtype WHEN 'r' THEN 'TABLE' WHEN 'S' THEN 'SEQUENCE' \
            WHEN 'f' THEN 'ROUTINE' WHEN 'T' THEN 'TYPE' ELSE 'SCHEMA' END, \
        pg_catalog.string_agg(CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, ', ') \
    FROM pg_default_acl, pg_catalog.aclexplode(defaclacl) \
    WHERE pg_catalog.pg_get_userbyid(defaclrole) = current_user AND grantee <> defaclrole \
        AND (grantee <> 0 OR defaclobjtype NOT IN ('f', 'T')) GROUP BY 1";

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Attempt {
    /// Each step is a transaction.
    #[default]
    Final,
    /// All steps are in one transaction, which the caller rolls back.
    Trial,
}

pub enum Applied {
    Now,
    /// Somebody else has created an object of that name.
    Before,
}

pub struct Target {
    pub client: Client,
    pub notes: Notes,
    pub source: String,
    /// With the digest of the statements or rows, which earlier releases have not noted.
    done: HashMap<String, Option<u64>>,
    default_grantees: Vec<[String; 2]>,
    /// The tables in which a write may run another role's code, each with its owner if that is such a role.
    pub sandboxed: HashMap<String, Option<String>>,
}

impl Target {
    /// # Errors
    /// When there is no server, or it does not let one in.
    pub async fn open(login: &Login, source: &str) -> anyhow::Result<Target> {
        let client = load::connect(login).await?;
        client.batch_execute(SETTINGS).await.map_err(|error| server_error(&error))?;
        let notes = Notes::open(&mut &client, None).await?;
        let notes = notes
            .context("this role can neither use nor create seriatim_imports, in which the import notes its progress")?;
        let default_grantees = texts::<2>(&mut &client, DEFAULT_GRANTEES).await?;
        let (done, sandboxed) = (HashMap::new(), HashMap::new());
        let mut target = Target { client, notes, source: source.to_owned(), done, default_grantees, sandboxed };
        target.read_notes().await?;
        Ok(target)
    }

    /// What has been noted until now then counts as the work of an earlier run.
    pub async fn read_notes(&mut self) -> anyhow::Result<()> {
        let query = format!("SELECT target, rows FROM {} WHERE contents = $1", self.notes.name);
        let done = self.client.query(&query, &[&self.source]).await.map_err(|error| server_error(&error))?;
        self.done = done.iter().map(|row| (row.get(0), row.get::<_, Option<i64>>(1).map(i64::cast_unsigned))).collect();
        Ok(())
    }

    pub async fn forget(&self, what: &str) -> anyhow::Result<()> {
        let delete = format!("DELETE FROM {} WHERE contents = $1 AND target = $2", self.notes.name);
        self.client.execute(&delete, &[&self.source, &what]).await.map(drop).map_err(|error| server_error(&error))
    }

    /// A view that has changed at the source, and was dropped here, is created again with all that belongs to it.
    pub async fn forget_dropped_views(&mut self, steps: &[Step]) -> anyhow::Result<()> {
        for name in
            steps.iter().filter(|step| self.has_changed(step)).filter_map(|step| step.what.strip_prefix("view "))
        {
            if !self.has_relation(name).await? {
                let ending = format!(" {name}");
                for what in self.done.keys().filter(|what| what.trim_end_matches(')').ends_with(&ending)) {
                    self.forget(what).await?;
                }
            }
        }
        self.read_notes().await
    }

    /// The types of a relation's columns, by their names in SQL.
    ///
    /// # Errors
    /// Unless it stores its rows. Reading a view would run the code of its owner.
    pub async fn column_types(&self, table: &str) -> anyhow::Result<BTreeMap<String, String>> {
        let query = format!(
            "SELECT attname::text, pg_catalog.format_type(atttypid, atttypmod) FROM pg_attribute JOIN pg_class c ON c.oid = attrelid \
             WHERE attrelid = {}::regclass::oid AND relkind IN ('r', 'p', 'm') AND attnum > 0 AND NOT attisdropped",
            literal(table)
        );
        let columns = texts::<2>(&mut &self.client, &query).await?;
        ensure!(!columns.is_empty(), "{} is not a table here", printable(table));
        Ok(columns.into_iter().map(|[name, ty]| (quoted(&name), ty)).collect())
    }

    pub async fn has_relation(&self, name: &str) -> anyhow::Result<bool> {
        let found = self.client.query_one("SELECT pg_catalog.to_regclass($1) IS NOT NULL", &[&name]).await;
        Ok(found.map_err(|error| server_error(&error))?.get(0))
    }

    /// Whether no earlier run has done anything.
    pub fn is_new(&self) -> bool {
        self.done.is_empty()
    }

    pub fn is_done(&self, what: &str) -> bool {
        self.done.contains_key(what)
    }

    /// Whether a step is done whose name differs only in the id after its first word, as in `job 1000 (purge)`.
    pub fn has_done_like(&self, what: &str) -> bool {
        let wanted = what.split(' ').take(1).chain(what.split(' ').skip(2));
        self.done.keys().any(|done| done.split(' ').take(1).chain(done.split(' ').skip(2)).eq(wanted.clone()))
    }

    pub fn digest_of(&self, what: &str) -> Option<u64> {
        *self.done.get(what)?
    }

    pub fn is_due(&self, step: &Step) -> bool {
        !self.is_done(&step.what) || self.has_changed(step)
    }

    /// Whether an earlier release has done the step, so that a change at the source cannot be noticed.
    pub fn lacks_digest(&self, step: &Step) -> bool {
        step.tracked && self.done.get(&step.what) == Some(&None)
    }

    fn has_changed(&self, step: &Step) -> bool {
        step.tracked && self.digest_of(&step.what).is_some_and(|digest| digest != step.digest())
    }

    /// # Errors
    /// The server's.
    pub async fn note(&self, what: &str, digest: Option<u64>) -> anyhow::Result<()> {
        if digest.is_some() && self.is_done(what) {
            self.forget(what).await?;
        }
        let note = format!(
            "INSERT INTO {} (contents, target, part, rows) VALUES ($1, $2, 0, $3) ON CONFLICT DO NOTHING",
            self.notes.name
        );
        let digest = digest.map(u64::cast_signed);
        self.client
            .execute(&note, &[&self.source, &what, &digest])
            .await
            .map(drop)
            .map_err(|error| server_error(&error))
    }

    /// Gives why the step was refused, if it was. What is there already stays as it is.
    ///
    /// # Errors
    /// When the connection is gone.
    pub async fn apply(&self, step: &Step, attempt: Attempt) -> anyhow::Result<Result<Applied, String>> {
        let [begin, commit, rollback] = match attempt {
            Attempt::Final => ["BEGIN", "COMMIT", "ROLLBACK"],
            Attempt::Trial => ["SAVEPOINT step", "RELEASE step", "ROLLBACK TO step; RELEASE step"],
        };
        let Err(error) = self.transaction(step, begin, commit).await else { return Ok(Ok(Applied::Now)) };
        self.client.batch_execute(rollback).await.context(LOST)?;
        if self.has_changed(step) {
            return Ok(Err(format!("it has changed at the source since it was copied, so drop it here: {error}")));
        }
        let code = SqlError::code_of(&error).map(|code| code.to_string()).unwrap_or_default();
        // Each policy is an object of its own, so the others would be missing.
        let has_policies = step.statements.iter().any(|statement| statement.starts_with("CREATE POLICY "));
        let exists = match step.what.split_once(' ') {
            // Somebody may have made by hand what cannot be made as it is at the source.
            Some(("table" | "view", name)) => self.has_relation(name).await.unwrap_or(false),
            _ => EXISTS.contains(&SqlState::parse(&code)) && !has_policies,
        };
        Ok(if exists { Ok(Applied::Before) } else { Err(error.to_string()) })
    }

    async fn transaction(&self, step: &Step, begin: &str, commit: &str) -> anyhow::Result<()> {
        // The source's definitions must find its users' functions, operators and casts.
        (&self.client).run(&format!("{begin}; SET LOCAL seriatim.builtins_only = off")).await?;
        let statements = if self.has_changed(step) { step.tracked_statements() } else { step.statements.as_slice() };
        for statement in statements {
            if statement.ends_with(OPEN_END) {
                let found = self.default_grantees.iter().find(|[start, _]| statement.starts_with(start.as_str()));
                self.run_each(found.map(|[_, grantees]| format!("{statement}{grantees}"))).await?;
            } else if step.actor.is_some() {
                let sandbox = Sandbox::new(step.actor.as_deref());
                self.run_each([sandbox.open(), sandbox.run(statement)].concat()).await?;
            } else {
                self.run_each([statement.clone()]).await?;
            }
        }
        (&self.client).run("SET LOCAL seriatim.builtins_only = on").await?;
        self.note(&step.what, step.tracked.then(|| step.digest())).await?;
        (&self.client).run(commit).await.map(drop)
    }

    /// Runs them as prepared statements, each of which is one at most whatever the source's texts hold.
    pub async fn run_each(&self, statements: impl IntoIterator<Item = String>) -> anyhow::Result<()> {
        for statement in statements {
            self.client.execute(&statement, &[]).await.map_err(|error| server_error(&error))?;
        }
        Ok(())
    }

    /// # Errors
    /// When the connection is gone.
    pub async fn recover(&self) -> anyhow::Result<()> {
        self.client.batch_execute("ROLLBACK").await.context(LOST)
    }
}
