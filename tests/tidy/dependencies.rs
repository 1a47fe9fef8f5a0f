//! Checks what each crate depends on.

use crate::crates::{CRATES, Crate, FEATURES};
use crate::sources::Tree;

/// Edges for tests alone. They bind and plan real SQL, run both sides of a commit, and talk to sessions through a real front end.
const TEST_EDGES: &[(&str, &str)] = &[
    ("lowering", "syntax"),
    ("lowering", "binder"),
    ("node", "syntax"),
    ("node", "tree"),
    ("node", "definitions"),
    ("node", "planner"),
    ("pgcatalog", "syntax"),
    ("pgcatalog", "semantics"),
    ("pgcatalog", "exec"),
    ("sequencer", "gateway"),
    ("lease", "types"),
    ("lease", "consensus"),
    ("registry", "lease"),
    ("jobs", "lease"),
    ("session", "lease"),
    ("session", "frontend"),
];

/// Crates of others that would carry a layer where it does not belong, and those of ours that may name them.
const CONFINED: &[(&str, &[&str])] = &[
    (
        "datafusion",
        &[
            "functions",
            "aggregates",
            "hyperfunctions",
            "extensions",
            "resources",
            "semantics",
            "samples",
            "lowering",
            "grouping",
            "joins",
            "exec",
            "cost",
            "sharing",
            "exclusion",
            "subqueries",
            "parameter",
            "catalog_lookups",
            "planner",
            "node",
            "service",
            "frontend",
            "pgcatalog",
            "ddl",
            "management",
            "write",
            "state",
            "session",
        ],
    ),
    ("datafusion-proto", &["exec"]),
    // DataFusion brings it along, but all SQL is read by `syntax`.
    ("sqlparser", &[]),
    ("promql-parser", &["promql"]),
    ("fearless_simd", &["kernels"]),
    ("raft", &["consensus"]),
    ("tonic", &["proto", "generators"]),
    ("prost", &["proto"]),
    ("pgwire", &["frontend"]),
    ("parquet", &["encodings", "segment", "storage", "copy", "sniffer", "tools"]),
];

/// Widely used crates that some of ours must do without.
const STRANGERS: &[(&str, &str)] = &[("storage", "tokio"), ("catalog", "tokio"), ("bench", "arrow")];

pub fn crate_edges(tree: &Tree) -> Vec<String> {
    let manifests = tree.files.iter().filter_map(|file| file.path.strip_suffix("/Cargo.toml"));
    let unknown = manifests.filter(|folder| CRATES.iter().all(|known| known.folder != *folder));
    let mut found = unknown.map(|folder| format!("{folder} is not among the CRATES")).collect::<Vec<_>>();
    for Crate { name, folder, edges } in tree.crates().filter(|known| known.name != FEATURES) {
        for (dependency, for_tests) in tree.dependencies(folder) {
            let dependency = dependency.as_str();
            let ours = dependency == "seriatim" || CRATES.iter().any(|known| known.name == dependency);
            let is_test_edge = dependency == FEATURES || TEST_EDGES.contains(&(name, dependency));
            let allowed = edges.contains(&dependency) || (for_tests && is_test_edge);
            let confined = CONFINED.iter().any(|(other, users)| *other == dependency && !users.contains(name));
            if (ours && !allowed) || confined || STRANGERS.contains(&(name, dependency)) {
                found.push(format!("{name} must not depend on {dependency}"));
            }
        }
    }
    found
}

/// These depend on DataFusion neither directly nor through a crate of ours, and nor do their tests.
const WITHOUT_DATAFUSION: &[&str] = &[
    "proto",
    "vfs",
    "wal",
    "replication",
    "kernels",
    "encodings",
    "segment",
    "manifest",
    "agenda",
    "redo",
    "delta",
    "verify",
    "tier",
    "storage",
    "types",
    "syntax",
    "tree",
    "binder",
    "patterns",
    "promql",
    "alerting",
    "definitions",
    "consensus",
    "catalog",
    "cluster",
    "gateway",
    "sequencer",
    "membership",
    "lease",
    "plpgsql",
    "copy",
    "lineprotocol",
    "sniffer",
    "tools",
    "simulation",
    "generators",
];

pub fn without_datafusion(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for known in tree.crates().filter(|known| WITHOUT_DATAFUSION.contains(&known.name)) {
        for (dependency, _) in tree.dependencies(known.folder) {
            let ours = dependency != FEATURES && CRATES.iter().any(|other| other.name == dependency);
            if dependency.starts_with("datafusion") || (ours && !WITHOUT_DATAFUSION.contains(&dependency.as_str())) {
                found.push(format!("{} must not depend on {dependency}", known.name));
            }
        }
    }
    found
}
