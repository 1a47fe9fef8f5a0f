//! Objects of the target database that must not take the place of the source's.
//!
//! The source's definitions call functions by plain names, and an object that exists already stays as it is. So a role that may
//! create in the target could otherwise get the rows, or have its code run as the importer.

use super::super::connection::server_error;
use super::super::notes::TRUSTS_OWNER;
use super::steps::Step;
use super::{printable, unqualified};
use anyhow::bail;
use tokio_postgres::Client;

/// The kind, the name as the steps spell it, and the owner.
const OBJECTS: &str = "SELECT 'relation' AS kind, \
        pg_catalog.quote_ident(n.nspname::text) || '.' || pg_catalog.quote_ident(c.relname::text) AS name, c.relowner AS owned_by \
    FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
        WHERE c.relkind <> 'S' OR c.oid NOT IN (SELECT objid FROM pg_catalog.pg_depend WHERE deptype IN ('a', 'i')) \
    UNION ALL SELECT 'function', pg_catalog.quote_ident(p.proname::text), p.proowner \
    FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace WHERE n.nspname = 'public' \
    UNION ALL SELECT 'operator', o.oprname::text, o.oprowner \
    FROM pg_catalog.pg_operator o JOIN pg_catalog.pg_namespace n ON n.oid = o.oprnamespace WHERE n.nspname = 'public' \
    UNION ALL SELECT 'type', pg_catalog.format_type(oid, NULL), typowner FROM pg_catalog.pg_type WHERE typtype IN ('c', 'e', 'd', 'r') \
    UNION ALL SELECT 'schema', pg_catalog.quote_ident(nspname::text), nspowner FROM pg_catalog.pg_namespace WHERE nspname <> 'public'";

/// # Errors
/// If a step names an object of a role that the importer does not trust and that does not own it at the source.
pub async fn check(client: &Client, steps: &[&Step]) -> anyhow::Result<()> {
    let sql = format!(
        "SELECT objects.kind, objects.name, pg_catalog.quote_ident(owner.rolname::text) FROM ({OBJECTS}) AS objects \
         JOIN pg_catalog.pg_roles owner ON owner.oid = objects.owned_by \
         JOIN pg_catalog.pg_roles me ON me.rolname = current_user WHERE NOT {TRUSTS_OWNER}"
    );
    for row in client.query(&sql, &[]).await.map_err(|error| server_error(&error))? {
        let (kind, name, owner): (&str, &str, &str) = (row.get(0), row.get(1), row.get(2));
        if !steps.iter().any(|step| gives(step, kind, name, owner)) && steps.iter().any(|step| names(step, kind, name))
        {
            let (name, owner) = (printable(name), printable(owner));
            bail!(
                "the {kind} {name} of role {owner} has a name that the source uses; drop or rename it, or change its owner"
            );
        }
    }
    Ok(())
}

/// Whether a step gives an object of this name to the role.
fn gives(step: &Step, kind: &str, name: &str, owner: &str) -> bool {
    let Some(object) = step.what.strip_prefix("owner of ") else { return false };
    let is_named = match kind {
        "relation" => unqualified(object) == unqualified(name),
        // A range type comes with a function of its name.
        "function" if object.strip_prefix("type ") == Some(name) => true,
        "function" | "operator" => object.starts_with(kind) && calls(object, name),
        _ => object.split_once(' ') == Some((kind, name)),
    };
    is_named && step.statements.iter().any(|statement| statement.ends_with(&format!(" OWNER TO {owner}")))
}

fn names(step: &Step, kind: &str, name: &str) -> bool {
    match kind {
        "relation" => step.relation.as_deref().is_some_and(|relation| unqualified(relation) == unqualified(name)),
        "function" => step.statements.iter().any(|statement| calls(statement, name)),
        "operator" => step.statements.iter().any(|statement| statement.contains(name)),
        _ => step.what.split_once(' ') == Some((kind, name)),
    }
}

/// The source prints a call without a space before its parenthesis.
fn calls(statement: &str, function: &str) -> bool {
    let call = format!("{function}(");
    statement.match_indices(call.as_str()).any(|(at, _)| {
        let before = &statement[..at];
        !before.ends_with("pg_catalog.") && !before.ends_with(|c: char| c.is_alphanumeric() || c == '_')
    })
}

#[cfg(test)]
mod tests {
    use super::calls;

    #[test]
    fn only_a_call_that_could_mean_the_function_counts() {
        assert!(calls("CHECK (array_length(a, 1) > 0)", "array_length"));
        assert!(calls("SELECT public.time_bucket('1 day', t)", "time_bucket"));
        assert!(!calls("CHECK (array_length(a, 1) > 0)", "length"));
        assert!(!calls("SELECT pg_catalog.setval('s', 1)", "setval"));
    }
}
