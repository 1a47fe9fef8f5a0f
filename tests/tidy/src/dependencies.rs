//! The dependencies that are forbidden. All others are allowed. The architecture page gives the reasons.

use crate::sources::{Crate, Tree};
use std::collections::BTreeSet;

/// These may depend on everything. The first has no code and only turns on features, and the second joins all the parts.
const EXEMPT: [&str; 2] = ["unified-features", "program"];

/// The crates on the left never depend on those on the right, directly or through another of ours. Their tests may.
/// A name that ends with `/` stands for all crates in that folder.
const FORBIDDEN: &[(&str, &str)] = &[
    ("proto/", "storage/"),
    ("proto/ storage/", "engine/ datafusion"),
    ("proto/ storage/ engine/ node", "coordinator/"),
    ("storage/ engine/", "network"),
    ("engine/ coordinator/", "node"),
    ("engine/ coordinator/cluster/ coordinator/sql/ coordinator/protocols/", "storage segment tier"),
    ("engine/sql/ patterns promql alerting", "datafusion"),
    ("consensus catalog cluster gateway leader jobs copy lineprotocol coordinator/cli/", "datafusion"),
    ("engine/functions/", "semantics lowering engine/run/ engine/plan/"),
    ("semantics lowering engine/prometheus/", "engine/run/"),
    ("semantics lowering engine/prometheus/ engine/run/ node", "engine/plan/"),
    ("gateway registry jobs coordinator/sql/ coordinator/protocols/ coordinator/cli/", "leader"),
    ("service frontend", "coordinator/sql/ coordinator/cluster/ exec"),
    ("coordinator/cluster/ coordinator/sql/ coordinator/protocols/ coordinator/cli/", "session"),
    ("coordinator/cluster/ coordinator/sql/", "frontend"),
    ("bench generators", "proto"),
];

/// These crates get the library through another of ours, and must not use it themselves.
const UNUSED: &[(&str, &str)] = &[("storage catalog", "tokio"), ("bench", "arrow")];

/// Libraries that would carry a layer where it does not belong, and the only crates that may name them.
const CONFINED: &[(&str, &str)] = &[
    ("datafusion-proto", "exec"),
    // DataFusion brings it along, but all SQL is read by `syntax`.
    ("sqlparser", ""),
    ("promql-parser", "promql"),
    ("fearless_simd", "kernels"),
    ("raft", "consensus"),
    ("tonic", "network generators"),
    ("prost", "network"),
    ("pgwire", "frontend"),
    ("parquet", "segment storage copy sniffer tools"),
];

pub fn forbidden_edges(tree: &Tree) -> Vec<String> {
    let crates = tree.crates().filter(|known| !EXEMPT.contains(&known.name)).collect::<Vec<_>>();
    let mut edges = BTreeSet::new();
    for (users, forbidden) in FORBIDDEN {
        for user in named(users, &crates) {
            let reached = reached_from(user, &crates);
            edges.extend(named(forbidden, &crates).intersection(&reached).map(|dependency| (user, *dependency)));
        }
    }
    for Crate { name, dependencies, .. } in &crates {
        let unused = UNUSED.iter().filter(|rule| named(rule.0, &crates).contains(name)).map(|rule| rule.1);
        let confined = CONFINED.iter().filter(|rule| !named(rule.1, &crates).contains(name)).map(|rule| rule.0);
        edges.extend(unused.chain(confined).filter(|it| dependencies.contains(it)).map(|library| (*name, library)));
    }
    edges.iter().map(|(user, dependency)| format!("{user} must not depend on {dependency}")).collect()
}

/// The crates that a rule names. A name that means nothing fails the test, so that a move cannot turn a rule off.
fn named<'a>(list: &'a str, crates: &[Crate<'a>]) -> BTreeSet<&'a str> {
    let matching = |word: &'a str| {
        let is_meant = |known: &&Crate| known.name == word || (word.ends_with('/') && known.folder.starts_with(word));
        let mut names = crates.iter().filter(is_meant).map(|known| known.name).collect::<Vec<_>>();
        names.extend(crates.iter().any(|known| known.dependencies.contains(word)).then_some(word));
        assert!(!names.is_empty(), "there is no {word}");
        names
    };
    list.split_whitespace().flat_map(matching).collect()
}

fn reached_from<'a>(user: &'a str, crates: &[Crate<'a>]) -> BTreeSet<&'a str> {
    let (mut reached, mut open) = (BTreeSet::new(), vec![user]);
    while let Some(name) = open.pop() {
        let direct = crates.iter().filter(|known| known.name == name).flat_map(|known| &known.dependencies);
        open.extend(direct.copied().filter(|dependency| reached.insert(*dependency)));
    }
    reached
}
