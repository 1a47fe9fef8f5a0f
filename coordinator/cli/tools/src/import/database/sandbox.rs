//! Runs a statement that calls other roles' code, without the importer's rights.
//!
//! `SET ROLE` would not do, because that code could reset the role. The server refreshes a materialized view as its owner, and keeps
//! the code from switching roles and from leaving anything in the session. So the statement becomes the query of such a view. All of
//! its objects are created and dropped within the caller's transaction, and no other session sees them.

use proto::{Rng, SystemRng};
use syntax::literal;

pub struct Sandbox {
    /// The name of its schema, and of its role if it has its own.
    name: String,
    role: String,
}

impl Sandbox {
    /// Without a role, it gets one that has no privileges.
    pub fn new(role: Option<&str>) -> Sandbox {
        let name = format!("seriatim_import_{:016x}", SystemRng.next_u64());
        Sandbox { role: role.unwrap_or(&name).to_owned(), name }
    }

    pub fn open(&self) -> Vec<String> {
        let Sandbox { name, role } = self;
        let mut statements = Vec::from_iter((name == role).then(|| format!("CREATE ROLE {role} BYPASSRLS")));
        statements.extend([format!("CREATE SCHEMA {name}"), format!("GRANT USAGE ON SCHEMA {name} TO {role}")]);
        statements
    }

    /// A table of texts for the statement to read, and the statements that create it.
    pub fn input(&self, columns: &[String]) -> (String, [String; 2]) {
        let table = format!("{}.input", self.name);
        let create = format!("CREATE TABLE {table} ({} text)", columns.join(" text, "));
        let grant = format!("GRANT SELECT ON {table} TO {}", self.role);
        (table, [create, grant])
    }

    /// Gives privileges to the sandbox's own role. Another role has those that it has.
    pub fn grant(&self, privileges: &str) -> Option<String> {
        (self.name == self.role).then(|| format!("GRANT {privileges} TO {}", self.role))
    }

    /// A relation with the query's rows, and the statements that create it.
    pub fn result_of(&self, query: &str) -> (String, [String; 3]) {
        let view = format!("{}.result", self.name);
        let statements = [
            format!("CREATE MATERIALIZED VIEW {view} AS {query} WITH NO DATA"),
            format!("ALTER MATERIALIZED VIEW {view} OWNER TO {}", self.role),
            format!("REFRESH MATERIALIZED VIEW {view}"),
        ];
        (view, statements)
    }

    /// The statements that run one, and remove the sandbox.
    pub fn run(self, statement: &str) -> Vec<String> {
        let (_, call) = self.result_of(&format!("SELECT {}.run()", self.name));
        let Sandbox { name, role } = self;
        let body = literal(&format!("BEGIN EXECUTE {}; RETURN true; END", literal(statement)));
        let mut statements = vec![
            format!("CREATE FUNCTION {name}.run() RETURNS boolean LANGUAGE plpgsql AS {body}"),
            format!("GRANT EXECUTE ON FUNCTION {name}.run() TO {role}"),
        ];
        statements.extend(call);
        statements.push(format!("DROP SCHEMA {name} CASCADE"));
        if name == role {
            statements.extend([format!("DROP OWNED BY {role}"), format!("DROP ROLE {role}")]);
        }
        statements
    }
}
