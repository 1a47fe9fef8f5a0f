//! Keeps the map in `docs/develop/architecture.md` true: reads the sources as text and compares them with the rules that stand there.
//! Every rule is an entry of `RULES`; its failures say where, and why the rule exists.
//!
//! It is not a linter: what clippy or rustfmt can say is left to them.
//!
//! Invariants
//! - It depends on no other crate, so it runs within seconds of any edit.

#![cfg(test)]
#![allow(clippy::unwrap_used, reason = "all of this is test code")]

mod classes;
mod dependencies;
mod modules;
mod refusals;
mod rewrites;
mod sources;
mod words;

use sources::Tree;
use std::path::Path;
use words::{honest_tests, no_machine, tools_at_home};

struct Rule {
    name: &'static str,
    why: &'static str,
    check: fn(&Tree) -> Vec<String>,
}

const RULES: &[Rule] = &[
    Rule {
        name: "forbidden edges",
        why: "see \"What never happens\" in docs/develop/architecture.md",
        check: dependencies::forbidden_edges,
    },
    Rule {
        name: "classes instead of names",
        why: "a rule that compares names stops working without an error when a name changes",
        check: classes::no_names_compared,
    },
    Rule {
        name: "operators have classes",
        why: "rules know an operator only by its properties",
        check: classes::operators_are_classified,
    },
    Rule {
        name: "rewrites explain themselves",
        why: "nobody can check a rewrite without an example and the conditions under which it is valid",
        check: rewrites::rewrites_explain_themselves,
    },
    Rule {
        name: "cycles of imports",
        why: "modules that import each other can only be read, changed and moved together",
        check: modules::cycles,
    },
    Rule {
        name: "layers",
        why: "a folder that knows only those below it can be read, tested and replaced without those above",
        check: modules::layers,
    },
    Rule {
        name: "tools at home",
        why: "a protocol or a clock that one place knows can be replaced or simulated; the whole cluster must run in one \
              test process on simulated disk, network and clock",
        check: tools_at_home,
    },
    Rule {
        name: "repeatable runs",
        why: "a failure of the simulation can be studied only if its seed repeats it",
        check: words::repeatable_runs,
    },
    Rule {
        name: "refusals have hints",
        why: "whoever meets a missing feature needs to know what to write instead",
        check: refusals::refusals_have_hints,
    },
    Rule {
        name: "honest tests",
        why: "a test that is skipped silently, is unfinished or waits for time to pass says nothing",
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
    let tree = Tree::read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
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

fn crates_introduce_themselves(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for known in tree.crates().filter(|known| !matches!(known.name, "bench" | "syntax-fuzz" | "unified-features")) {
        let path = format!("{}src/lib.rs", known.folder);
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
    "CHANGELOG.md",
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
