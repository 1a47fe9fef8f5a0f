//! What each crate may depend on, and how large it may be.

use crate::sources::Tree;

pub struct Crate {
    pub name: &'static str,
    pub folder: &'static str,
    /// Our own crates that it may name in its `Cargo.toml`.
    edges: &'static [&'static str],
}

/// It has no code, and only turns on features. All tests depend on it, and it may name any crate of others.
const FEATURES: &str = "unified-features";

/// From the bottom up. The root package is the only one that sees everything.
pub const CRATES: &[Crate] = &[
    Crate { name: "proto", folder: "proto", edges: &[] },
    Crate { name: "vfs", folder: "storage/vfs", edges: &[] },
    Crate { name: "wal", folder: "storage/wal", edges: &["proto", "vfs"] },
    Crate { name: "replication", folder: "storage/replication", edges: &["proto", "wal"] },
    Crate { name: "kernels", folder: "storage/kernels", edges: &[] },
    Crate { name: "encodings", folder: "storage/encodings", edges: &["kernels"] },
    Crate { name: "segment", folder: "storage/segment", edges: &["kernels", "proto", "vfs", "wal", "encodings"] },
    Crate { name: "agenda", folder: "storage/agenda", edges: &["proto", "wal"] },
    Crate { name: "redo", folder: "storage/redo", edges: &["proto", "wal", "segment"] },
    Crate { name: "manifest", folder: "storage/manifest", edges: &["proto", "vfs", "wal", "segment"] },
    Crate {
        name: "storage",
        folder: "storage",
        edges: &["proto", "vfs", "wal", "replication", "segment", "manifest", "agenda", "redo"],
    },
    Crate { name: "types", folder: "engine/types", edges: &["proto"] },
    Crate { name: "syntax", folder: "engine/syntax", edges: &["proto", "types"] },
    Crate { name: "syntax-fuzz", folder: "engine/syntax/fuzz", edges: &["syntax"] },
    Crate { name: "tree", folder: "engine/tree", edges: &["proto", "types"] },
    Crate { name: "binder", folder: "engine/binder", edges: &["proto", "types", "syntax", "tree"] },
    Crate { name: "patterns", folder: "engine/patterns", edges: &["proto", "types"] },
    Crate { name: "promql", folder: "engine/promql", edges: &["proto", "patterns"] },
    Crate { name: "definitions", folder: "engine/definitions", edges: &["proto", "types", "tree"] },
    Crate { name: "resources", folder: "engine/resources", edges: &["proto"] },
    Crate {
        name: "functions",
        folder: "engine/functions",
        edges: &["kernels", "proto", "types", "tree", "patterns", "definitions", "resources"],
    },
    Crate {
        name: "aggregates",
        folder: "engine/aggregates",
        edges: &["kernels", "proto", "types", "tree", "functions"],
    },
    Crate { name: "hyperfunctions", folder: "engine/hyperfunctions", edges: &["proto", "types", "functions"] },
    Crate {
        name: "semantics",
        folder: "engine/semantics",
        edges: &["proto", "types", "tree", "definitions", "functions", "aggregates", "hyperfunctions", "resources"],
    },
    Crate {
        name: "samples",
        folder: "engine/samples",
        edges: &["proto", "types", "promql", "definitions", "functions", "resources", "semantics"],
    },
    Crate {
        name: "lowering",
        folder: "engine/lowering",
        edges: &[
            "proto",
            "types",
            "tree",
            "definitions",
            "functions",
            "aggregates",
            "hyperfunctions",
            "samples",
            "resources",
            "semantics",
        ],
    },
    Crate { name: "parameter", folder: "engine/parameter", edges: &["proto", "functions", "semantics", "samples"] },
    Crate {
        name: "grouping",
        folder: "engine/grouping",
        edges: &["proto", "kernels", "types", "functions", "aggregates"],
    },
    Crate {
        name: "exec",
        folder: "engine/exec",
        edges: &[
            "grouping",
            "parameter",
            "kernels",
            "proto",
            "types",
            "tree",
            "definitions",
            "functions",
            "aggregates",
            "samples",
            "resources",
            "semantics",
            "lowering",
        ],
    },
    Crate {
        name: "cost",
        folder: "engine/cost",
        edges: &["proto", "types", "definitions", "functions", "semantics", "lowering", "exec"],
    },
    Crate {
        name: "exclusion",
        folder: "engine/exclusion",
        edges: &["proto", "types", "definitions", "functions", "semantics", "exec"],
    },
    Crate { name: "sharing", folder: "engine/sharing", edges: &["functions", "semantics", "lowering", "exec", "cost"] },
    Crate {
        name: "subqueries",
        folder: "engine/subqueries",
        edges: &["proto", "types", "tree", "definitions", "functions", "resources", "semantics"],
    },
    Crate {
        name: "catalog_lookups",
        folder: "engine/catalog_lookups",
        edges: &["proto", "tree", "functions", "semantics", "parameter", "subqueries"],
    },
    Crate {
        name: "planner",
        folder: "engine/planner",
        edges: &[
            "catalog_lookups",
            "parameter",
            "cost",
            "sharing",
            "exclusion",
            "subqueries",
            "proto",
            "types",
            "syntax",
            "tree",
            "binder",
            "definitions",
            "functions",
            "hyperfunctions",
            "promql",
            "samples",
            "resources",
            "semantics",
            "lowering",
            "exec",
        ],
    },
    Crate { name: "node", folder: "node", edges: &["proto", "storage", "types", "resources", "exec"] },
    Crate { name: "consensus", folder: "coordinator/raft", edges: &["proto", "vfs", "wal"] },
    Crate {
        name: "catalog",
        folder: "coordinator/catalog",
        edges: &["proto", "replication", "types", "tree", "definitions"],
    },
    Crate { name: "cluster", folder: "coordinator/cluster", edges: &["proto", "wal", "definitions", "catalog"] },
    Crate {
        name: "gateway",
        folder: "coordinator/gateway",
        edges: &["proto", "replication", "types", "definitions", "consensus", "catalog", "cluster"],
    },
    Crate {
        name: "sequencer",
        folder: "coordinator/sequencer",
        edges: &["proto", "vfs", "wal", "replication", "types", "definitions", "consensus", "catalog", "cluster"],
    },
    Crate {
        name: "membership",
        folder: "coordinator/membership",
        edges: &["proto", "vfs", "wal", "consensus", "catalog", "cluster", "sequencer"],
    },
    Crate {
        name: "lease",
        folder: "coordinator/lease",
        edges: &["proto", "vfs", "definitions", "catalog", "cluster", "gateway", "sequencer", "membership"],
    },
    Crate { name: "service", folder: "coordinator/service", edges: &["proto", "types", "syntax", "resources", "exec"] },
    Crate {
        name: "frontend",
        folder: "coordinator/frontend",
        edges: &["proto", "types", "syntax", "promql", "functions", "samples", "exec", "service", "lineprotocol"],
    },
    Crate { name: "settings", folder: "coordinator/settings", edges: &["proto", "types", "definitions", "service"] },
    Crate {
        name: "registry",
        folder: "coordinator/registry",
        edges: &["proto", "syntax", "cluster", "gateway", "service"],
    },
    Crate {
        name: "jobs",
        folder: "coordinator/jobs",
        edges: &["proto", "types", "definitions", "catalog", "cluster", "gateway"],
    },
    Crate {
        name: "pgcatalog",
        folder: "coordinator/pgcatalog",
        edges: &[
            "proto",
            "types",
            "tree",
            "binder",
            "definitions",
            "functions",
            "planner",
            "catalog",
            "cluster",
            "gateway",
            "service",
            "settings",
            "registry",
            "jobs",
        ],
    },
    Crate {
        name: "ddl",
        folder: "coordinator/ddl",
        edges: &[
            "proto",
            "types",
            "syntax",
            "tree",
            "binder",
            "definitions",
            "functions",
            "lowering",
            "planner",
            "catalog",
            "cluster",
            "gateway",
            "service",
            "settings",
            "pgcatalog",
        ],
    },
    Crate {
        name: "management",
        folder: "coordinator/management",
        edges: &[
            "proto",
            "types",
            "syntax",
            "tree",
            "binder",
            "definitions",
            "functions",
            "catalog",
            "cluster",
            "gateway",
            "service",
            "jobs",
            "pgcatalog",
            "ddl",
        ],
    },
    Crate {
        name: "write",
        folder: "coordinator/write",
        edges: &[
            "proto",
            "types",
            "syntax",
            "tree",
            "binder",
            "definitions",
            "functions",
            "resources",
            "semantics",
            "samples",
            "lowering",
            "exec",
            "planner",
            "catalog",
            "cluster",
            "gateway",
            "service",
            "pgcatalog",
            "ddl",
        ],
    },
    Crate { name: "copy", folder: "coordinator/copy", edges: &["kernels", "proto", "types", "syntax"] },
    Crate {
        name: "plpgsql",
        folder: "coordinator/plpgsql",
        edges: &["proto", "types", "syntax", "tree", "binder", "catalog"],
    },
    Crate {
        name: "state",
        folder: "coordinator/state",
        edges: &[
            "proto",
            "types",
            "syntax",
            "binder",
            "tree",
            "definitions",
            "functions",
            "resources",
            "planner",
            "catalog",
            "cluster",
            "gateway",
            "service",
            "settings",
            "registry",
            "pgcatalog",
            "ddl",
            "write",
        ],
    },
    Crate {
        name: "session",
        folder: "coordinator/session",
        edges: &[
            "proto",
            "types",
            "syntax",
            "tree",
            "binder",
            "definitions",
            "functions",
            "resources",
            "semantics",
            "lowering",
            "exec",
            "planner",
            "catalog",
            "cluster",
            "gateway",
            "service",
            "settings",
            "registry",
            "jobs",
            "pgcatalog",
            "ddl",
            "management",
            "write",
            "state",
            "plpgsql",
            "copy",
        ],
    },
    Crate { name: "lineprotocol", folder: "coordinator/lineprotocol", edges: &[] },
    Crate { name: "sniffer", folder: "coordinator/sniffer", edges: &["types", "lineprotocol"] },
    Crate {
        name: "tools",
        folder: "coordinator/tools",
        edges: &["proto", "storage", "types", "syntax", "definitions", "catalog", "cluster", "gateway", "sniffer"],
    },
    Crate {
        name: "simulation",
        folder: "tests/simulation",
        edges: &[
            "proto",
            "replication",
            "storage",
            "types",
            "definitions",
            "consensus",
            "catalog",
            "cluster",
            "gateway",
            "sequencer",
            "membership",
            "lease",
        ],
    },
    Crate { name: "generators", folder: "tests/generators", edges: &[] },
    Crate { name: FEATURES, folder: "tests/features", edges: &[] },
    Crate { name: "bench", folder: "bench", edges: &["kernels"] },
];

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
            "resources",
            "semantics",
            "samples",
            "lowering",
            "grouping",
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
    "storage",
    "types",
    "syntax",
    "tree",
    "binder",
    "patterns",
    "promql",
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

/// Lines of Rust under `src/`, without the tests among them.
const CRATE_LINES_MAX: usize = 14_000;

pub fn crate_sizes(tree: &Tree) -> Vec<String> {
    let sizes = tree.crates().map(|known| {
        let sources = format!("{}/src/", known.folder);
        let files = tree.rust().filter(|file| file.is_under(&sources) && !file.is_test());
        (known.name, files.map(|file| file.product_lines().count()).sum::<usize>())
    });
    let large = sizes.filter(|(_, count)| *count > CRATE_LINES_MAX);
    large.map(|(name, count)| format!("{name} has {count} lines, and may have {CRATE_LINES_MAX}")).collect()
}
