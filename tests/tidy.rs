//! Keeps the map in `docs/architecture.md` true: reads the sources as text and compares them with the rules that stand there.
//! Every rule is a function below `RULES`; its failures say where, and why the rule exists.
//!
//! It is not a linter: what clippy or rustfmt can say is left to them.

#![allow(clippy::unwrap_used, reason = "all of this is test code")]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

struct Rule {
    name: &'static str,
    why: &'static str,
    check: fn(&Tree) -> Vec<String>,
}

const RULES: &[Rule] = &[
    Rule {
        name: "edges between crates",
        why: "the map in docs/architecture.md is the architecture: an edge that is not on it makes two crates one",
        check: crate_edges,
    },
    Rule {
        name: "crates without DataFusion",
        why: "they compile and test in seconds, and an edit of the planner does not compile them again",
        check: without_datafusion,
    },
    Rule {
        name: "sizes of crates",
        why: "a crate is what one person keeps in mind, and what each edit in it compiles again",
        check: crate_sizes,
    },
    Rule {
        name: "layers",
        why: "a folder that knows only those below it can be read, tested and replaced without those above",
        check: layers,
    },
    Rule {
        name: "tools at home",
        why: "a protocol or a clock that one place knows can be replaced or simulated; the whole cluster must run in one \
              test process on simulated disk, network and clock",
        check: tools_at_home,
    },
    Rule {
        name: "honest tests",
        why: "a test that is skipped, unfinished or waits for time to pass says nothing",
        check: honest_tests,
    },
    Rule {
        name: "crates introduce themselves",
        why: "a newcomer starts at lib.rs: what it is, what it is not, its invariants",
        check: crates_introduce_themselves,
    },
    Rule {
        name: "modules introduce themselves",
        why: "a file without a first sentence has no clear job",
        check: modules_introduce_themselves,
    },
    Rule { name: "the top level", why: "it is fixed: a newcomer finds everything by a few names", check: top_level },
    Rule {
        name: "no machine in the repository",
        why: "paths of a developer's machine and registry hosts mean nothing to others",
        check: no_machine,
    },
];

#[test]
fn the_house_is_tidy() {
    let tree = Tree::read(Path::new(env!("CARGO_MANIFEST_DIR")));
    long_files(&tree);
    let mut failures = Vec::new();
    for rule in RULES {
        let found = (rule.check)(&tree);
        if !found.is_empty() {
            failures.push(format!("{}: {}\n  {}", rule.name, rule.why, found.join("\n  ")));
        }
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n\n"));
}

// ---------------------------------------------------------------------------------------------------------------------
// What each crate may depend on

struct Crate {
    name: &'static str,
    folder: &'static str,
    /// Our own crates that it may name in its `Cargo.toml`.
    edges: &'static [&'static str],
}

/// From the bottom up. The root package is the only one that sees everything.
const CRATES: &[Crate] = &[
    Crate { name: "proto", folder: "proto", edges: &[] },
    Crate { name: "storage", folder: "storage", edges: &["proto"] },
    Crate { name: "types", folder: "engine/types", edges: &["proto"] },
    Crate { name: "syntax", folder: "engine/syntax", edges: &["proto", "types"] },
    Crate { name: "tree", folder: "engine/tree", edges: &["proto", "types"] },
    Crate { name: "binder", folder: "engine/binder", edges: &["proto", "types", "syntax", "tree"] },
    Crate { name: "patterns", folder: "engine/patterns", edges: &["proto", "types"] },
    Crate { name: "definitions", folder: "engine/definitions", edges: &["proto", "types", "tree"] },
    Crate { name: "resources", folder: "engine/resources", edges: &["proto"] },
    Crate {
        name: "functions",
        folder: "engine/functions",
        edges: &["proto", "types", "tree", "patterns", "definitions", "resources"],
    },
    Crate {
        name: "semantics",
        folder: "engine/semantics",
        edges: &["proto", "types", "tree", "definitions", "functions", "resources"],
    },
    Crate {
        name: "lowering",
        folder: "engine/lowering",
        edges: &["proto", "types", "tree", "definitions", "functions", "resources", "semantics"],
    },
    Crate {
        name: "exec",
        folder: "engine/exec",
        edges: &["proto", "types", "tree", "definitions", "functions", "resources", "semantics", "lowering"],
    },
    Crate {
        name: "planner",
        folder: "engine/planner",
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
        ],
    },
    Crate { name: "node", folder: "node", edges: &["proto", "storage", "types", "resources", "exec"] },
    Crate { name: "consensus", folder: "coordinator/raft", edges: &["proto", "storage"] },
    Crate {
        name: "catalog",
        folder: "coordinator/catalog",
        edges: &["proto", "storage", "types", "tree", "definitions"],
    },
    Crate {
        name: "cluster",
        folder: "coordinator/cluster",
        edges: &["proto", "storage", "types", "syntax", "definitions", "consensus", "catalog"],
    },
    Crate { name: "service", folder: "coordinator/service", edges: &["proto", "types", "resources", "exec"] },
    Crate {
        name: "frontend",
        folder: "coordinator/frontend",
        edges: &["proto", "types", "functions", "exec", "service"],
    },
    Crate { name: "settings", folder: "coordinator/settings", edges: &["proto", "types", "service"] },
    Crate { name: "jobs", folder: "coordinator/jobs", edges: &["proto", "types", "definitions", "catalog", "cluster"] },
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
            "service",
            "jobs",
        ],
    },
    Crate {
        name: "ddl",
        folder: "coordinator/ddl",
        edges: &[
            "proto",
            "storage",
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
            "service",
            "settings",
            "jobs",
            "pgcatalog",
        ],
    },
    Crate {
        name: "session",
        folder: "coordinator/session",
        edges: &[
            "proto",
            "storage",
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
            "service",
            "settings",
            "jobs",
            "pgcatalog",
            "ddl",
        ],
    },
    Crate {
        name: "tools",
        folder: "coordinator/tools",
        edges: &["proto", "storage", "types", "definitions", "catalog", "cluster"],
    },
    Crate { name: "bench", folder: "bench", edges: &[] },
];

/// Edges for tests alone. They bind and plan real SQL, and talk to sessions through a real front end.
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
    ("session", "frontend"),
];

/// Crates of others that would carry a layer where it does not belong, and those of ours that may name them.
const CONFINED: &[(&str, &[&str])] = &[
    (
        "datafusion",
        &[
            "functions",
            "resources",
            "semantics",
            "lowering",
            "exec",
            "planner",
            "node",
            "service",
            "frontend",
            "pgcatalog",
            "ddl",
            "session",
        ],
    ),
    ("datafusion-proto", &["exec"]),
    // Others that route statements get the types of the tree from `syntax::ast`, and no parser.
    ("sqlparser", &["syntax", "binder", "planner", "ddl"]),
    ("raft", &["consensus"]),
    ("tonic", &["proto"]),
    ("prost", &["proto"]),
    ("pgwire", &["frontend"]),
    ("parquet", &["storage", "tools"]),
];

/// Widely used crates that some of ours must do without.
const STRANGERS: &[(&str, &str)] = &[("storage", "tokio"), ("catalog", "tokio"), ("bench", "arrow")];

fn crate_edges(tree: &Tree) -> Vec<String> {
    let manifests = tree.files.iter().filter_map(|file| file.path.strip_suffix("/Cargo.toml"));
    let unknown = manifests.filter(|folder| CRATES.iter().all(|known| known.folder != *folder));
    let mut found = unknown.map(|folder| format!("{folder} is not among the CRATES")).collect::<Vec<_>>();
    for Crate { name, folder, edges } in tree.crates() {
        for (dependency, for_tests) in tree.dependencies(folder) {
            let dependency = dependency.as_str();
            let ours = dependency == "seriatim" || CRATES.iter().any(|known| known.name == dependency);
            let allowed = edges.contains(&dependency) || (for_tests && TEST_EDGES.contains(&(name, dependency)));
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
    "storage",
    "types",
    "syntax",
    "tree",
    "binder",
    "patterns",
    "definitions",
    "consensus",
    "catalog",
    "cluster",
    "tools",
];

fn without_datafusion(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for known in tree.crates().filter(|known| WITHOUT_DATAFUSION.contains(&known.name)) {
        for (dependency, _) in tree.dependencies(known.folder) {
            let ours = CRATES.iter().any(|other| other.name == dependency);
            if dependency.starts_with("datafusion") || (ours && !WITHOUT_DATAFUSION.contains(&dependency.as_str())) {
                found.push(format!("{} must not depend on {dependency}", known.name));
            }
        }
    }
    found
}

/// Lines of Rust under `src/`, with the tests among them.
const CRATE_LINES_MAX: usize = 21_000;

fn crate_sizes(tree: &Tree) -> Vec<String> {
    let sizes = tree.crates().map(|known| {
        let sources = format!("{}/src/", known.folder);
        let files = tree.rust().filter(|file| file.is_under(&sources));
        (known.name, files.map(|file| file.text.lines().count()).sum::<usize>())
    });
    let large = sizes.filter(|(_, count)| *count > CRATE_LINES_MAX);
    large.map(|(name, count)| format!("{name} has {count} lines, and may have {CRATE_LINES_MAX}")).collect()
}

/// Folders of a crate from the top down. None imports one above it.
const LAYERS: &[(&str, &[&str])] = &[("engine/exec/src/", &["operators", "fragment"])];

fn layers(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for (root, folders) in LAYERS {
        for (level, folder) in folders.iter().enumerate() {
            let inside = format!("{root}{folder}/");
            let files = tree.rust().filter(|file| file.is_under(&inside) && !file.is_test()).collect::<Vec<_>>();
            assert!(!files.is_empty(), "there is no {inside}");
            for (file, (number, line)) in
                files.iter().flat_map(|file| file.product_lines().map(move |line| (file, line)))
            {
                let above = folders[..level].iter().filter(|above| line.contains(&format!("crate::{above}::")));
                found.extend(above.map(|above| format!("{}:{number}: {folder} must not import {above}", file.path)));
            }
        }
    }
    found
}

// ---------------------------------------------------------------------------------------------------------------------
// What is used where

struct Home {
    words: &'static [&'static str],
    /// Path prefixes in which the words may stand.
    homes: &'static [&'static str],
}

const HOMES: &[Home] = &[
    Home { words: &["SystemTime::now", "Instant::now", "Utc::now", "Local::now"], homes: &["proto/src/env.rs"] },
    Home { words: &["rand::", "thread_rng", "Uuid::new_v4"], homes: &["proto/src/env.rs"] },
    Home {
        words: &["std::fs", "File::open", "File::create", "OpenOptions", "tokio::fs"],
        homes: &["storage/src/vfs", "coordinator/bin/", "coordinator/tools/", "engine/resources/src/spill.rs"],
    },
    Home { words: &["tonic::", "prost::", "arrow_flight::"], homes: &["proto/src/wire/"] },
    Home { words: &["PostgreSqlDialect", "Tokenizer::new", "Parser::parse_sql"], homes: &["engine/syntax/src/"] },
    // The binder alone gives SQL its meaning, and what it has bound is never text again.
    Home {
        words: &["SqlToRel", "statement_to_plan", "create_logical_plan", "create_logical_expr"],
        homes: &["nowhere"],
    },
    Home { words: &["VisitorMut", "visit_mut"], homes: &["engine/syntax/src/"] },
    // Only `syntax` drives a parser.
    Home { words: &["sqlparser::parser", "syntax::parser", "tokenizer::Token"], homes: &["engine/syntax/src/"] },
    // Only these ask it for statements without `syntax::parse`: recorded answers, and views that earlier releases stored as text.
    Home {
        words: &["syntax::statements"],
        homes: &["engine/planner/src/tests/answers.rs", "coordinator/ddl/src/former_views.rs"],
    },
    // A syntax tree becomes text again only to be shown, or as the body of a function that is written as `RETURN expression`.
    Home {
        words: &["syntax::print"],
        homes: &[
            "coordinator/ddl/src/index.rs",
            "coordinator/ddl/src/function.rs",
            "coordinator/session/src/dispatch.rs",
        ],
    },
    Home { words: &["pgwire::"], homes: &["coordinator/frontend/src/pg/"] },
    // Who has one can ask a node for everything, which nodes must not.
    Home { words: &["GrpcNode"], homes: &["proto/src/wire/", "coordinator/bin/"] },
];

/// Tests and `bench` are outside: they look at the system from the world's side.
fn tools_at_home(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for file in tree.rust().filter(|file| !file.is_test() && !file.is_under("bench/")) {
        for (number, line) in file.product_lines() {
            for home in HOMES.iter().filter(|home| !home.homes.iter().any(|prefix| file.is_under(prefix))) {
                for word in home.words.iter().filter(|word| stands_in(line, word)) {
                    found.push(format!("{}:{number}: `{word}` belongs into {}", file.path, home.homes.join(" or ")));
                }
            }
        }
    }
    found
}

// ---------------------------------------------------------------------------------------------------------------------
// What never stands anywhere

/// Written in two halves, so that this file does not find itself.
const UNDONE: &[(&str, &str)] = &[("todo", "!("), ("unimplemented", "!("), ("#[ign", "ore"), ("dbg", "!(")];
const WAITING: (&str, &str) = ("sle", "ep(");
/// There time passes as a fault of the simulated network.
const DELAYS: &str = "tests/it/simulation/dice.rs";
/// A test of a server that hangs must not take all others with it.
const UNWATCHED: &str = "#[tokio::test";

fn honest_tests(tree: &Tree) -> Vec<String> {
    let undone = UNDONE.iter().map(|(a, b)| format!("{a}{b}")).collect::<Vec<_>>();
    let waiting = format!("{}{}", WAITING.0, WAITING.1);
    let mut found = Vec::new();
    for file in tree.rust() {
        for (number, line) in file.code_lines() {
            let words = undone.iter().filter(|word| stands_in(line, word));
            found.extend(words.map(|word| format!("{}:{number}: `{word}`", file.path)));
        }
        let endless = |line: &&str| line.contains(UNWATCHED) && !line.contains("watched");
        let of_servers = file.code_lines().filter(|(_, line)| file.is_under("tests/it/") && endless(line));
        found.extend(of_servers.map(|(number, _)| format!("{}:{number}: name `crate::watched`", file.path)));
        // `AsyncDB` and `pg_` functions have methods of this name; a call has a path or a dot before it.
        for (number, line) in file.test_lines().filter(|_| !file.is_under(DELAYS)) {
            if [".", "::"].iter().any(|before| line.contains(&format!("{before}{waiting}"))) {
                found.push(format!("{}:{number}: a test waits; let it be told instead", file.path));
            }
        }
    }
    found
}

fn no_machine(tree: &Tree) -> Vec<String> {
    // In halves for the same reason.
    let words = [
        ("/wo", "rk/"),
        ("/ro", "ot/"),
        ("crates", ".io"),
        ("pypi", ".org"),
        ("npmjs", ".org"),
        ("deb.debian", ".org"),
    ];
    let words = words.map(|(a, b)| format!("{a}{b}"));
    let mut found = Vec::new();
    for file in tree.files.iter().filter(|file| file.path != "Cargo.lock") {
        for (number, line) in (1..).zip(file.text.lines()) {
            let hits = words.iter().filter(|word| stands_in(line, word));
            found.extend(hits.map(|word| format!("{}:{number}: `{word}`", file.path)));
        }
    }
    found
}

// ---------------------------------------------------------------------------------------------------------------------
// What must be there

fn crates_introduce_themselves(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for known in tree.crates().filter(|known| known.name != "bench") {
        let path = format!("{}/src/lib.rs", known.folder);
        match tree.file(&path) {
            None => found.push(format!("{path} is missing")),
            Some(file) if !file.introduction().contains("Invariants") => {
                found.push(format!("{path} does not open with `//!` and a list of \"Invariants\""));
            }
            Some(_) => (),
        }
    }
    found
}

fn modules_introduce_themselves(tree: &Tree) -> Vec<String> {
    let silent = tree.rust().filter(|file| file.introduction().is_empty());
    silent.map(|file| format!("{} does not open with `//!`", file.path)).collect()
}

const TOP_LEVEL: &[&str] = &[
    "Cargo.toml",
    "Cargo.lock",
    "LICENSE",
    "README.md",
    "docs",
    "proto",
    "engine",
    "node",
    "coordinator",
    "storage",
    "tests",
    "bench",
];
/// Built, never committed.
const BESIDE: &[&str] = &["target"];

fn top_level(tree: &Tree) -> Vec<String> {
    let names = std::fs::read_dir(&tree.root).unwrap().map(|entry| entry.unwrap().file_name());
    let names = names.map(|name| name.to_string_lossy().into_owned());
    let strangers =
        names.filter(|n| !n.starts_with('.') && !TOP_LEVEL.contains(&n.as_str()) && !BESIDE.contains(&n.as_str()));
    strangers.map(|name| format!("{name} has no place at the top level")).collect()
}

/// Where 500 lines are passed a file asks to be split by phase; it is said, not forbidden.
fn long_files(tree: &Tree) {
    for file in tree.rust() {
        let count = file.text.lines().count();
        if count > 500 {
            println!("{} has {count} lines", file.path);
        }
    }
}

// ---------------------------------------------------------------------------------------------------------------------
// The tree as text

struct Tree {
    root: PathBuf,
    files: Vec<File>,
}

struct File {
    /// From the root, with `/`.
    path: String,
    text: String,
}

impl Tree {
    fn read(root: &Path) -> Tree {
        let mut files = Vec::new();
        for name in TOP_LEVEL.iter().chain(&[".ci", ".github"]) {
            read_into(root, &root.join(name), &mut files);
        }
        assert!(files.len() > 30, "only {} files found under {}", files.len(), root.display());
        Tree { root: root.to_owned(), files }
    }

    fn rust(&self) -> impl Iterator<Item = &File> {
        self.files.iter().filter(|file| file.path.ends_with(".rs"))
    }

    fn file(&self, path: &str) -> Option<&File> {
        self.files.iter().find(|file| file.path == path)
    }

    fn crates(&self) -> impl Iterator<Item = &'static Crate> {
        CRATES.iter().filter(|known| self.file(&format!("{}/Cargo.toml", known.folder)).is_some())
    }

    /// Names in all dependency tables of a crate's manifest, each with whether it is for tests.
    fn dependencies(&self, of: &str) -> BTreeSet<(String, bool)> {
        let manifest = self.file(&format!("{of}/Cargo.toml")).unwrap_or_else(|| panic!("{of}/Cargo.toml is missing"));
        let (mut inside, mut for_tests) = (false, false);
        let mut names = BTreeSet::new();
        for line in manifest.text.lines().map(str::trim) {
            if line.starts_with('[') {
                inside = line.trim_matches(['[', ']']).ends_with("dependencies");
                for_tests = line.contains("dev-dependencies");
            } else if inside && !line.starts_with('#') {
                names.extend(
                    line.split(['.', '=', ' '])
                        .next()
                        .filter(|name| !name.is_empty())
                        .map(|name| (name.to_owned(), for_tests)),
                );
            }
        }
        names
    }
}

fn read_into(root: &Path, path: &Path, files: &mut Vec<File>) {
    if path.is_dir() {
        let mut entries = std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()).collect::<Vec<_>>();
        entries.sort();
        entries.iter().filter(|path| !path.ends_with("target")).for_each(|path| read_into(root, path, files));
    } else if let Ok(text) = std::fs::read_to_string(path) {
        // What is not text has nothing to say here.
        let path = path.strip_prefix(root).expect("found under the root").to_string_lossy().replace('\\', "/");
        files.push(File { path, text });
    }
}

impl File {
    fn is_under(&self, prefix: &str) -> bool {
        self.path.starts_with(prefix)
    }

    /// A file that is compiled for tests and benches only.
    fn is_test(&self) -> bool {
        let name = self.path.rsplit('/').next().unwrap_or_default();
        self.is_under("tests/")
            || ["/tests/", "/testing/", "/benches/"].iter().any(|folder| self.path.contains(folder))
            || name == "tests.rs"
            || name == "testing.rs"
            || name.ends_with("_test.rs")
    }

    /// The `//!` lines at the top.
    fn introduction(&self) -> String {
        self.text.lines().take_while(|line| line.starts_with("//!")).collect::<Vec<_>>().join("\n")
    }

    /// Numbered lines without comments.
    fn code_lines(&self) -> impl Iterator<Item = (usize, &str)> {
        let lines = (1..).zip(self.text.lines());
        lines.map(|(number, line)| (number, line.split_once("//").map_or(line, |(code, _)| code)))
    }

    /// The number of the line where the test module at the end of the file begins, as house style puts it.
    fn tests_start(&self) -> usize {
        let lines = self.text.lines().map(str::trim).collect::<Vec<_>>();
        let start = lines
            .windows(2)
            .position(|pair| pair[0] == "#[cfg(test)]" && pair[1].starts_with("mod ") && pair[1].ends_with('{'));
        start.map_or(usize::MAX, |index| index + 1)
    }

    fn product_lines(&self) -> impl Iterator<Item = (usize, &str)> {
        let start = self.tests_start();
        self.code_lines().take_while(move |(number, _)| *number < start)
    }

    fn test_lines(&self) -> impl Iterator<Item = (usize, &str)> {
        let start = if self.is_test() { 0 } else { self.tests_start() };
        self.code_lines().skip_while(move |(number, _)| *number < start)
    }
}

/// Whether `word` stands in `line`, and not as the end of a longer name (`serde::` is no `de::`).
fn stands_in(line: &str, word: &str) -> bool {
    let joins = |c: char| c.is_alphanumeric() || c == '_';
    line.match_indices(word).any(|(at, _)| !word.starts_with(joins) || !line[..at].ends_with(joins))
}

#[test]
fn words_are_found_only_where_they_stand_alone() {
    assert!(stands_in("use rand::Rng;", "rand::"));
    assert!(!stands_in("use strand::Rng;", "rand::"));
    assert!(stands_in("x(std::fs::read)", "std::fs"));
}
