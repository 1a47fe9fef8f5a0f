//! Words that may stand only in certain places, or nowhere.

use crate::sources::{Tree, stands_in};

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
        homes: &[
            "storage/vfs/",
            "proto/src/failpoint/marks.rs",
            "coordinator/cli/bin/",
            "coordinator/cli/program/",
            "coordinator/cli/sniffer/",
            "coordinator/cli/tools/",
            "engine/resources/src/spill.rs",
            "engine/resources/src/spool/file.rs",
        ],
    },
    Home { words: &["tonic::", "prost::", "arrow_flight::"], homes: &["proto/network/src/wire/"] },
    // DataFusion's walks are compiled again for each closure. The first two crates lie below `semantics`.
    Home {
        words: &["TreeNode,", "TreeNode}", "TreeNode;", "_with_subqueries(", "map_subqueries(", ".map_expressions("],
        homes: &["engine/functions/scalar/", "engine/resources/", "engine/semantics/src/plans/walk.rs"],
    },
    // They detach threads that are ending, which can crash the process. See `proto::shutdown`.
    Home { words: &["shutdown_background", "shutdown_timeout"], homes: &["nowhere"] },
    Home { words: &["sqlparser"], homes: &["nowhere"] },
    // The binder alone gives SQL its meaning, and what it has bound is never text again.
    Home {
        words: &["SqlToRel", "statement_to_plan", "create_logical_plan", "create_logical_expr"],
        homes: &["nowhere"],
    },
    // It skips the limits of `syntax::parse`, so it is only for the views that earlier releases stored as text.
    Home {
        words: &["stored_statement"],
        homes: &["engine/sql/syntax/src/", "coordinator/sql/ddl/src/former/former_views.rs"],
    },
    // A syntax tree becomes text again only to be shown.
    Home {
        words: &["syntax::print"],
        homes: &["engine/sql/syntax/", "coordinator/sql/session/src/routines/statement.rs"],
    },
    // Everybody reads a mirror, but only the leader's commits and updates move it.
    Home {
        words: &["sequence.open(", "sequence.close(", "sequence.raise_to(", "catalog.publish("],
        homes: &["coordinator/cluster/leader/src/sequencer/", "coordinator/cluster/cluster/src/mirror.rs"],
    },
    Home { words: &["pgwire::"], homes: &["coordinator/protocols/frontend/src/pg/"] },
    // Who has one can ask a node for everything, which nodes must not.
    Home { words: &["GrpcNode"], homes: &["proto/network/src/wire/", "coordinator/cli/program/"] },
];

/// Tests and `bench` are outside: they look at the system from the world's side.
pub fn tools_at_home(tree: &Tree) -> Vec<String> {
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

/// The crates whose asynchronous code `tests/simulation` runs.
const SIMULATED: [&str; 3] = ["cluster", "gateway", "leader"];

pub fn repeatable_runs(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    let simulated = tree
        .rust()
        .filter(|file| SIMULATED.iter().any(|name| file.is_under(&format!("coordinator/cluster/{name}/src/"))));
    for file in simulated.filter(|file| !file.is_test() && !file.path.contains("/runtime/")) {
        for ((number, line), (_, next)) in file.product_lines().zip(file.product_lines().skip(1)) {
            if stands_in(line, "tokio::time") || stands_in(line, "tokio::spawn") {
                found.push(format!("{}:{number}: use `cluster::runtime`", file.path));
            }
            if stands_in(line, "select!") && next.trim() != "biased;" {
                found.push(format!("{}:{number}: begin with `biased;`", file.path));
            }
        }
    }
    found
}

/// Written in two halves, so that this file does not find itself. A test may be ignored only with a reason.
const UNDONE: &[(&str, &str)] =
    &[("todo", "!("), ("unimplemented", "!("), ("#[ign", "ore]"), ("println", "!(\"skipped"), ("dbg", "!(")];
const WAITING: (&str, &str) = ("sle", "ep(");
/// There time passes as a fault of the simulated network.
const DELAYS: &str = "tests/it/simulation/network.rs";
/// A test of a server that hangs must not take all others with it.
const UNWATCHED: &str = "#[tokio::test";

pub fn honest_tests(tree: &Tree) -> Vec<String> {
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

pub fn no_machine(tree: &Tree) -> Vec<String> {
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
