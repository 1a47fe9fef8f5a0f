//! The names of temporary schemas. Each session has its own, `pg_temp_<process number>`, which comes first in its search path.

pub const PREFIX: &str = "pg_temp_";

/// What a statement calls the session's own.
const OWN: &str = "pg_temp";

pub fn is_temporary(schema: &str) -> bool {
    schema.starts_with(PREFIX)
}

/// Whether a name is of a temporary relation by its schema.
pub fn is_named(schema: Option<&str>) -> bool {
    schema.is_some_and(|schema| schema == OWN || is_temporary(schema))
}

/// The schema that `name` means in a session with this search path.
pub fn named<'a>(name: &'a str, search_path: &'a [String]) -> &'a str {
    match name {
        OWN => search_path.iter().find(|schema| is_temporary(schema)).map_or(name, String::as_str),
        name => name,
    }
}

/// The session's own schema comes first, unless the path names it.
pub fn with_own(mut path: Vec<String>, own: Option<&str>) -> Vec<String> {
    let Some(own) = own else { return path };
    match path.iter_mut().find(|schema| *schema == OWN) {
        Some(named) => own.clone_into(named),
        None => path.insert(0, own.to_owned()),
    }
    path
}

/// Where a function is looked for: a temporary one only where it is named so.
pub fn functions_path<'a>(search_path: &'a [String], schema: Option<&'a str>) -> Vec<&'a str> {
    match schema {
        Some(schema) => vec![named(schema, search_path)],
        None => search_path.iter().map(String::as_str).filter(|schema| !is_temporary(schema)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_schema_comes_first_unless_it_is_named() {
        let path = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        assert_eq!(with_own(path(&["public"]), None), ["public"]);
        assert_eq!(with_own(path(&["public"]), Some("pg_temp_3")), ["pg_temp_3", "public"]);
        assert_eq!(with_own(path(&["public", "pg_temp"]), Some("pg_temp_3")), ["public", "pg_temp_3"]);
        assert_eq!(named("pg_temp", &path(&["public", "pg_temp_3"])), "pg_temp_3");
        assert_eq!(named("pg_temp", &path(&["public"])), "pg_temp");
    }
}
