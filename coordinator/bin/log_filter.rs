//! `--log` names modules by their paths. The coordinator and the binary consist of several crates, and a level that is set for
//! one of them, or for a path below it, also applies to those crates.

/// A crate, and the path that it also answers to.
const PARTS: [(&str, &str); 11] = [
    ("consensus", "coordinator::cluster::raft"),
    ("catalog", "coordinator::cluster::catalog"),
    ("cluster", "coordinator::cluster"),
    ("service", "coordinator::service"),
    ("frontend", "coordinator::frontend"),
    ("jobs", "coordinator::jobs"),
    ("settings", "coordinator::sql::session::settings"),
    ("pgcatalog", "coordinator::sql::pgcatalog"),
    ("ddl", "coordinator::sql::session::ddl"),
    ("session", "coordinator::sql::session"),
    ("tools", "seriatim"),
];

/// Adds the directives for the crates. Of two directives for one crate the later counts, so the more specific come last.
pub fn with_parts(filter: &str) -> String {
    let mut added = Vec::new();
    for directive in filter.split(',') {
        let (target, rest) = directive.split_at(directive.find(['=', '[']).unwrap_or(directive.len()));
        for (name, path) in PARTS {
            let below =
                target.strip_prefix(path).or_else(|| (!target.is_empty() && path.starts_with(target)).then_some(""));
            added.extend(below.map(|below| (target.len(), format!("{name}{below}{rest}"))));
        }
    }
    added.sort_by_key(|(length, _)| *length);
    added.into_iter().map(|(_, directive)| directive + ",").chain([filter.to_owned()]).collect()
}

#[cfg(test)]
mod tests {
    use super::with_parts;

    #[test]
    fn a_level_for_the_coordinator_reaches_its_crates() {
        assert_eq!(with_parts("info,storage=debug"), "info,storage=debug");
        assert_eq!(with_parts("coordinator::frontend::pg=debug"), "frontend::pg=debug,coordinator::frontend::pg=debug");
        assert_eq!(
            with_parts("coordinator::cluster=warn"),
            "consensus=warn,catalog=warn,cluster=warn,coordinator::cluster=warn"
        );
        let both = with_parts("coordinator::service=warn,coordinator=debug");
        assert!(
            both.contains("service=debug,frontend=debug,") && both.contains("session=debug,service=warn,"),
            "{both}"
        );
        assert_eq!(with_parts("coordinator::jobs=debug"), "jobs=debug,coordinator::jobs=debug");
    }
}
