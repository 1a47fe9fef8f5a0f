//! Checks that rules know operators and aggregates by their classes.

use crate::sources::{File, Tree};

fn engine(tree: &Tree) -> impl Iterator<Item = &File> {
    tree.rust().filter(|file| file.is_under("engine/") && !file.is_test())
}

fn operators(file: &File) -> impl Iterator<Item = &str> {
    file.product_lines().filter_map(|(_, line)| line.strip_prefix("impl ExecutionPlan for ")?.strip_suffix(" {"))
}

pub fn operators_are_classified(tree: &Tree) -> Vec<String> {
    let upstream = &tree.file("engine/semantics/src/plans/class/upstream.rs").unwrap().text;
    let mut found = Vec::new();
    for file in engine(tree).filter(|file| !file.text.contains("fn downcast_delegate")) {
        let has_class = |name| {
            ["classify", "local_operator"].iter().any(|it| file.text.contains(&format!("{it}!({name}")))
                || upstream.contains(&format!("::{name}:"))
        };
        found.extend(
            operators(file).filter(|name| !has_class(*name)).map(|name| format!("{}: classify {name}", file.path)),
        );
    }
    found
}

pub fn no_names_compared(tree: &Tree) -> Vec<String> {
    let ours = engine(tree).flat_map(operators).collect::<Vec<_>>();
    let table = &tree.file("engine/functions/aggregates/src/kind.rs").unwrap().text;
    let aggregates = table.split(" = \"").skip(1).filter_map(|rest| rest.split('"').next()).collect::<Vec<_>>();
    let mut found = Vec::new();
    for file in engine(tree) {
        let has_rules =
            ["semantics", "lowering", "plan", "run"].iter().any(|it| file.is_under(&format!("engine/{it}/")));
        let is_name = |text: &&str| (text.ends_with("Exec") && *text != "Exec") || ours.contains(text);
        let only_shows = |line: &str| line.contains("operator_methods!") || line.contains("debug_struct");
        for (number, line) in file.product_lines().filter(|(_, line)| !only_shows(line)) {
            let compares =
                has_rules && ["==", "!=", "\" =>", "\" |", "matches!", "[\""].iter().any(|it| line.contains(it));
            let texts = line.split('"').skip(1).step_by(2);
            let names = texts.filter(|text| is_name(text) || (compares && aggregates.contains(text)));
            found.extend(names.map(|name| format!("{}:{number}: \"{name}\"", file.path)));
        }
    }
    found
}
