//! The table in which imports note what they have loaded.
//!
//! It is `seriatim_imports` in the current schema, if the importing role trusts its owner: the table's triggers run as the
//! importer, and its rows decide what is skipped. Otherwise the role has a table of its own, whose name ends with the role's oid.
//! A role that can have neither imports files without notes, and relies on the comparison of rows.

use super::connection::{Connection, SqlError, texts};
use super::input::Outline;
use super::table::Table;
use proto::{SqlState, boxed};
use std::collections::BTreeSet;
use syntax::literal;

/// The part that says that all others are there.
pub const WHOLE: i64 = -1;

/// Whether the role `me` trusts the role `owner`, both of `pg_roles`. The rule is that of `CatalogState::trusts`.
pub const TRUSTS_OWNER: &str = "(owner.rolsuper OR pg_catalog.pg_has_role(owner.oid, me.oid, 'MEMBER') \
    OR (NOT me.rolsuper AND pg_catalog.pg_has_role(me.oid, owner.oid, 'MEMBER') AND owner.oid NOT IN (\
        SELECT held.oid FROM pg_catalog.pg_roles held, pg_catalog.pg_roles other \
        WHERE NOT other.rolsuper AND pg_catalog.pg_has_role(other.oid, held.oid, 'MEMBER') \
        AND (other.rolcanlogin OR other.oid NOT IN (SELECT roleid FROM pg_catalog.pg_auth_members)) \
        AND NOT pg_catalog.pg_has_role(other.oid, (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user), 'MEMBER') \
        AND NOT pg_catalog.pg_has_role(other.oid, 'MEMBER'))))";

/// What the notes say about a file.
#[derive(Default)]
pub struct Earlier {
    /// The parts that were loaded, as the file is read now.
    pub parts: BTreeSet<i64>,
    /// Some part was loaded, however the file was read.
    pub is_noted: bool,
    /// It was loaded only with other columns or values, as other flags give them.
    pub was_read_otherwise: bool,
    /// The table took some of its rows. A trigger may send them all elsewhere.
    pub has_stored: bool,
}

pub struct Notes {
    /// With its schema, as SQL reads it.
    pub name: String,
    is_missing: bool,
    /// The shared table, if it exists and was passed over.
    passed_over: Option<String>,
}

/// Gives a row for the shared table, and then one for the role's own: `missing`, `trusted` or `foreign`, and its name.
/// The owner of the `target` is trusted too, because the import runs that role's triggers anyway.
fn notes_query(target: Option<&Table>) -> String {
    let target = target.map_or_else(|| "NULL::text".to_owned(), |table| literal(&table.sql()));
    format!(
        "SELECT CASE WHEN c.oid IS NULL THEN 'missing' WHEN ({TRUSTS_OWNER} OR c.relowner = t.relowner) \
                 AND pg_catalog.has_table_privilege(c.oid, 'SELECT') AND pg_catalog.has_table_privilege(c.oid, 'INSERT') \
                 AND pg_catalog.has_table_privilege(c.oid, 'DELETE') THEN 'trusted' \
             ELSE 'foreign' END, pg_catalog.quote_ident(n.nspname::text) || '.' || names.name \
         FROM (SELECT 'seriatim_imports' AS name UNION ALL SELECT 'seriatim_imports_' || oid::text \
             FROM pg_catalog.pg_roles WHERE rolname = current_user) AS names \
         JOIN pg_catalog.pg_roles me ON me.rolname = current_user \
         JOIN pg_catalog.pg_namespace n ON n.nspname = pg_catalog.current_schema() \
         LEFT JOIN pg_catalog.pg_class c ON c.relnamespace = n.oid AND c.relname::text = names.name \
         LEFT JOIN pg_catalog.pg_roles owner ON owner.oid = c.relowner \
         LEFT JOIN pg_catalog.pg_class t ON t.oid = pg_catalog.to_regclass({target}) \
         ORDER BY names.name"
    )
}

impl Notes {
    /// Finds or creates the table, outside of a transaction. Returns `None` if the role can do neither.
    ///
    /// # Errors
    /// The server's.
    #[boxed]
    pub async fn open(connection: &mut dyn Connection, target: Option<&Table>) -> anyhow::Result<Option<Notes>> {
        let chosen = Notes::choose(connection, target).await?;
        let Some(Notes { name, is_missing: true, .. }) = &chosen else { return Ok(chosen) };
        let definition = format!(
            "CREATE TABLE {name} (contents text, target text, part bigint, rows bigint, \
             loaded_at timestamptz DEFAULT pg_catalog.now(), PRIMARY KEY (contents, target, part))"
        );
        let Err(error) = connection.run(&definition).await else { return Ok(chosen) };
        match SqlError::code_of(&error) {
            Some(SqlState::INSUFFICIENT_PRIVILEGE) => Ok(None),
            // Another import was faster.
            Some(SqlState::DUPLICATE_TABLE | SqlState::UNIQUE_VIOLATION) => Notes::find(connection, target).await,
            _ => Err(error),
        }
    }

    /// As `open`, but creates nothing.
    #[boxed]
    pub async fn find(connection: &mut dyn Connection, target: Option<&Table>) -> anyhow::Result<Option<Notes>> {
        Ok(Notes::choose(connection, target).await?.filter(|notes| !notes.is_missing))
    }

    async fn choose(connection: &mut dyn Connection, target: Option<&Table>) -> anyhow::Result<Option<Notes>> {
        let listed = texts::<2>(connection, &notes_query(target)).await?;
        let [[shared_state, shared], [own_state, own]] = &listed[..] else { return Ok(None) };
        let (state, name) = match (shared_state.as_str(), own_state.as_str()) {
            ("trusted", _) | ("missing", "missing" | "foreign") => (shared_state, shared),
            (_, "foreign") => return Ok(None),
            _ => (own_state, own),
        };
        let passed_over = (shared_state == "foreign").then(|| shared.clone());
        Ok(Some(Notes { name: name.clone(), is_missing: state == "missing", passed_over }))
    }

    /// A line for the report if the shared table was passed over, and otherwise nothing.
    pub fn remark(&self) -> String {
        let remark = |shared: &String| {
            format!("{shared} belongs to another role, so this import is recorded in {}\n", self.name)
        };
        self.passed_over.as_ref().map(remark).unwrap_or_default()
    }

    pub async fn earlier(
        &self,
        connection: &mut dyn Connection,
        table: &Table,
        file: &Outline,
    ) -> anyhow::Result<Earlier> {
        let query = format!("SELECT contents, part::text, (rows > 0)::text FROM {}", self.about(table, Some(file)));
        let (notes, own) = (texts::<3>(connection, &query).await?, contents_of(file));
        // Release 0.5 noted only the digest.
        let same = notes.iter().filter(|[contents, ..]| *contents == own || *contents == file.digest);
        let parts = same.filter_map(|[_, part, _]| part.parse().ok()).collect::<BTreeSet<i64>>();
        Ok(Earlier {
            is_noted: !notes.is_empty(),
            was_read_otherwise: !notes.is_empty() && parts.is_empty(),
            has_stored: notes.iter().any(|[.., has_rows]| has_rows == "true"),
            parts,
        })
    }

    /// # Errors
    /// 23505 if the note `is_exclusive`, and another import has loaded this part meanwhile.
    pub async fn add(
        &self,
        connection: &mut dyn Connection,
        table: &Table,
        file: &Outline,
        part: i64,
        rows_count: u64,
        is_exclusive: bool,
    ) -> anyhow::Result<()> {
        let (name, contents, target) = (&self.name, literal(&contents_of(file)), literal(&table.sql()));
        let conflicts = if is_exclusive { "" } else { " ON CONFLICT DO NOTHING" };
        let insert = format!(
            "INSERT INTO {name} (contents, target, part, rows) VALUES ({contents}, {target}, {part}, {rows_count}){conflicts}"
        );
        connection.run(&insert).await.map(drop)
    }

    /// Removes the notes about one file, or about all.
    pub async fn forget(
        &self,
        connection: &mut dyn Connection,
        table: &Table,
        file: Option<&Outline>,
    ) -> anyhow::Result<()> {
        connection.run(&format!("DELETE FROM {}", self.about(table, file))).await.map(drop)
    }

    fn about(&self, table: &Table, file: Option<&Outline>) -> String {
        let pattern = file.map(|file| literal(&format!("{}%", file.digest)));
        let contents = pattern.map(|pattern| format!(" AND contents LIKE {pattern}")).unwrap_or_default();
        format!("{} WHERE target = {}{contents}", self.name, literal(&table.sql()))
    }
}

fn contents_of(file: &Outline) -> String {
    format!("{} {:016x}", file.digest, file.reading)
}
