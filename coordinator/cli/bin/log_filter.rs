//! `--log` names modules by their paths. The coordinator, the store and the binary consist of several crates, and a level that is
//! set for one of them, or for a path below it, also applies to those crates.

/// A crate or module, and a path that an earlier release had for it. That path may begin with a name that comes earlier in the list.
const PARTS: &[(&str, &str)] = &[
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
    ("registry", "gateway"),
    ("gateway", "cluster::txn::gateway"),
    ("sequencer", "cluster::txn::sequencer"),
    ("membership", "cluster::txn"),
    ("leader::sequencer", "sequencer"),
    ("leader::membership", "membership"),
    ("leader::lease", "lease"),
    ("session::state", "state"),
    ("optimizer::cost", "cost"),
    ("wal", "storage"),
];

/// Adds the directives for the crates. Of two directives for one crate the later counts, so the more specific come last.
pub fn with_parts(filter: &str) -> String {
    let mut added = Vec::new();
    for directive in filter.split(',') {
        let (target, rest) = directive.split_at(directive.find(['=', '[']).unwrap_or(directive.len()));
        let mut targets = vec![target.to_owned()];
        for (name, path) in PARTS {
            let reached = targets.iter().find_map(|target| below(target, path)).map(|below| format!("{name}{below}"));
            targets.extend(reached);
        }
        added.extend(targets[1..].iter().map(|reached| (target.len(), format!("{reached}{rest}"))));
    }
    added.sort_by_key(|(length, _)| *length);
    added.into_iter().map(|(_, directive)| directive + ",").chain([filter.to_owned()]).collect()
}

/// The part of the target that lies below the path. It is empty if the target covers the whole path.
fn below<'a>(target: &'a str, path: &str) -> Option<&'a str> {
    target.strip_prefix(path).or_else(|| (!target.is_empty() && path.starts_with(target)).then_some(""))
}

#[cfg(test)]
mod tests {
    use super::with_parts;

    #[test]
    fn a_level_for_the_coordinator_reaches_its_crates() {
        assert_eq!(with_parts("info,storage=debug"), "wal=debug,info,storage=debug");
        assert_eq!(
            with_parts("cluster=debug"),
            "gateway=debug,sequencer=debug,membership=debug,leader::sequencer=debug,leader::membership=debug,cluster=debug"
        );
        assert_eq!(with_parts("coordinator::frontend::pg=debug"), "frontend::pg=debug,coordinator::frontend::pg=debug");
        assert_eq!(
            with_parts("coordinator::cluster=warn"),
            "consensus=warn,catalog=warn,cluster=warn,gateway=warn,sequencer=warn,membership=warn,leader::sequencer=warn,leader::membership=warn,coordinator::cluster=warn"
        );
        assert_eq!(with_parts("lease::remote=debug"), "leader::lease::remote=debug,lease::remote=debug");
        let both = with_parts("coordinator::service=warn,coordinator=debug");
        assert!(
            both.contains("service=debug,frontend=debug,") && both.contains("membership=debug,service=warn,"),
            "{both}"
        );
        assert_eq!(with_parts("coordinator::jobs=debug"), "jobs=debug,coordinator::jobs=debug");
    }
}
