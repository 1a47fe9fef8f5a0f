//! The table in which imports note what they have loaded.
//!
//! It is `seriatim_imports` in the current schema, if the importing role trusts its owner: the table's triggers run as the
//! importer, and its rows decide what is skipped. Otherwise the role has a table of its own, whose name ends with the role's oid.
//! Other roles may read that one, so that they do not load the same file again.

use super::load::server_error;
use super::table::Table;
use anyhow::{Context, bail};
use syntax::literal;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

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

/// The tables of notes, whoever owns them, that the role can read without running anybody's code.
const READABLE: &str = "SELECT pg_catalog.quote_ident(n.nspname::text) || '.' || c.relname::text \
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
    WHERE n.nspname = pg_catalog.current_schema() AND c.relname::text ~ '^seriatim_imports(_[0-9]+)?$' AND c.relkind = 'r' \
    AND NOT c.relrowsecurity AND pg_catalog.has_table_privilege(c.oid, 'SELECT') \
    AND c.oid IN (SELECT attrelid FROM pg_catalog.pg_attribute WHERE attname IN ('contents', 'target') AND atttypid = 25 \
        GROUP BY attrelid HAVING pg_catalog.count(*) = 2)";

pub struct Notes {
    /// With its schema, as SQL reads it.
    pub name: String,
    is_missing: bool,
    /// The shared table, if it exists and was passed over.
    passed_over: Option<String>,
}

/// Gives a text for the shared table, and then one for the role's own: `missing`, `trusted` or `foreign`, a colon and its name.
/// The owner of the `target` is trusted too, because the import runs that role's triggers anyway.
pub fn notes_query(target: Option<&Table>) -> String {
    let target = target.map_or_else(|| "NULL::text".to_owned(), |table| literal(&table.sql()));
    format!(
        "SELECT CASE WHEN c.oid IS NULL THEN 'missing' WHEN {TRUSTS_OWNER} OR c.relowner = t.relowner THEN 'trusted' \
             ELSE 'foreign' END || ':' || pg_catalog.quote_ident(n.nspname::text) || '.' || names.name \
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
    /// Finds or creates the table.
    ///
    /// # Errors
    /// Those of `chosen`, and the server's.
    pub async fn open(client: &Client, target: Option<&Table>) -> anyhow::Result<Notes> {
        let mut notes = Notes::find(client, target).await?;
        if let Some(definition) = notes.definition()
            && let Err(error) = client.batch_execute(&definition).await
        {
            // Another import may have been faster.
            if error.code() == Some(&SqlState::DUPLICATE_TABLE) {
                notes = Notes::find(client, target).await?;
            }
            if notes.is_missing {
                return Err(server_error(&error));
            }
        }
        Ok(notes)
    }

    async fn find(client: &Client, target: Option<&Table>) -> anyhow::Result<Notes> {
        let listed = client.query(&notes_query(target), &[]).await.map_err(|error| server_error(&error))?;
        Notes::chosen(&listed.iter().map(|row| row.get(0)).collect::<Vec<String>>())
    }

    /// From the result of [`notes_query`].
    ///
    /// # Errors
    /// When both tables belong to roles that are not trusted, or the search path has no schema.
    pub fn chosen(listed: &[String]) -> anyhow::Result<Notes> {
        let candidate = |at: usize| {
            let found = listed.get(at).and_then(|text| text.split_once(':'));
            found.context("the search path has no schema in which the import could note what it has loaded")
        };
        let ((shared_state, shared), (own_state, own)) = (candidate(0)?, candidate(1)?);
        let (state, name) = match (shared_state, own_state) {
            ("trusted", _) | ("missing", "missing" | "foreign") => (shared_state, shared),
            (_, "foreign") => bail!("{shared} and {own} belong to other roles; drop one of them, or change its owner"),
            _ => (own_state, own),
        };
        let passed_over = (shared_state == "foreign").then(|| shared.to_owned());
        Ok(Notes { name: name.to_owned(), is_missing: state == "missing", passed_over })
    }

    /// The statement that creates it, if it is missing. That fails if somebody has taken the name since.
    pub fn definition(&self) -> Option<String> {
        let name = &self.name;
        let grant =
            self.passed_over.as_ref().map(|_| format!("; GRANT SELECT ON {name} TO PUBLIC")).unwrap_or_default();
        self.is_missing.then(|| {
            format!(
                "CREATE TABLE {name} (contents text, target text, part bigint, rows bigint, \
                 loaded_at timestamptz DEFAULT pg_catalog.now(), PRIMARY KEY (contents, target, part)){grant}"
            )
        })
    }

    /// A statement that fails if only another table of notes records the file. That table is not trusted to say which rows may be
    /// skipped. It is looked at again once it is locked, because its owner could have replaced it with a view.
    pub fn guard(&self, contents: &str, target: &Table) -> String {
        let noted = format!(" WHERE contents = {} AND target = {}", literal(contents), literal(&target.sql()));
        let body = format!(
            "DECLARE notes_name pg_catalog.text; notes_count bigint; BEGIN \
             IF EXISTS (SELECT 1 FROM {own}{noted}) THEN RETURN; END IF; \
             FOR notes_name IN {READABLE} LOOP \
                 EXECUTE 'LOCK TABLE ' || notes_name || ' IN ACCESS SHARE MODE'; \
                 CONTINUE WHEN notes_name NOT IN ({READABLE}); \
                 EXECUTE 'SELECT pg_catalog.count(*) FROM ' || notes_name || {condition} INTO notes_count; \
                 IF notes_count > 0 THEN \
                     RAISE 'another role has loaded this file, at least in part, as % records; --again loads it once more', \
                         notes_name USING ERRCODE = '23505'; \
                 END IF; \
             END LOOP; END",
            own = self.name,
            condition = literal(&noted)
        );
        format!("DO {}", literal(&body))
    }

    /// A line for the report if the shared table was passed over, and otherwise nothing.
    pub fn remark(&self) -> String {
        let remark = |shared: &String| {
            format!("{shared} belongs to another role, so this import is recorded in {}\n", self.name)
        };
        self.passed_over.as_ref().map(remark).unwrap_or_default()
    }

    /// The statement that notes a part. Its parameters are the contents, the target, the part and the number of rows.
    pub fn insert(&self) -> String {
        format!("INSERT INTO {} (contents, target, part, rows) VALUES ($1, $2, $3, $4)", self.name)
    }
}
