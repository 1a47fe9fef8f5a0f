//! Checks that rules know operators, aggregates and scalar functions by their classes.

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
    let aggregates = declared_names(tree, "engine/functions/aggregates/src/kind.rs");
    let mut found = scalar_names_compared(tree);
    for file in engine(tree) {
        let has_rules = has_rules(file);
        let is_name = |text: &&str| (text.ends_with("Exec") && *text != "Exec") || ours.contains(text);
        let only_shows = |line: &str| line.contains("operator_methods!") || line.contains("debug_struct");
        for (number, line) in file.product_lines().filter(|(_, line)| !only_shows(line)) {
            let compares = has_rules && compares_text(line);
            let texts = line.split('"').skip(1).step_by(2);
            let names = texts.filter(|text| is_name(text) || (compares && aggregates.contains(text)));
            found.extend(names.map(|name| format!("{}:{number}: \"{name}\"", file.path)));
        }
    }
    found
}

fn scalar_names_compared(tree: &Tree) -> Vec<String> {
    let declared = declared_names(tree, "engine/functions/scalar/src/scalar/kind.rs");
    let mut found = Vec::new();
    for file in engine(tree).filter(|file| has_rules(file) && !file.is_under("engine/lowering/src/lower/calls/")) {
        // Lowering chooses a translation by the name of a signature's implementation, which is no rule.
        let translates = file.is_under("engine/lowering/");
        for (number, line) in file.product_lines() {
            let mut texts = line.split('"').skip(1).step_by(2);
            let has_literal = !translates && compares_text(line) && texts.any(|text| declared.contains(&text));
            if has_literal || compares_name_of_call(line) {
                found.push(format!("{}:{number}: ask for a ScalarKind or a ScalarProperty", file.path));
            }
        }
    }
    found
}

/// The names in a table whose entries read `Kind = "name"`.
fn declared_names<'a>(tree: &'a Tree, path: &str) -> Vec<&'a str> {
    let table = &tree.file(path).unwrap().text;
    table.split(" = \"").skip(1).filter_map(|rest| rest.split('"').next()).collect()
}

fn has_rules(file: &File) -> bool {
    let folders = ["semantics", "lowering", "plan", "run", "prometheus/samples"];
    folders.iter().any(|folder| file.is_under(&format!("engine/{folder}/")))
}

/// Whether a string literal in the line may be an operand of a comparison, a pattern or an item of a list.
fn compares_text(line: &str) -> bool {
    ["==", "!=", "\" =>", "\" |", "matches!", "[\""].iter().any(|it| line.contains(it))
}

/// Whether the line compares the name of a function with anything, be it a literal, a constant or a list.
fn compares_name_of_call(line: &str) -> bool {
    let names = ["call.name()", "func.name()", "fun().name()", "function.name()"];
    names.iter().flat_map(|name| line.match_indices(name)).any(|(at, name)| {
        // This strips the rest of the receiver, such as `call.` before `func.name()`.
        let before = line[..at].trim_end_matches(|c: char| c.is_alphanumeric() || "_.&".contains(c));
        let after = &line[at + name.len()..];
        ["== ", "!= ", "match ", "match (", "matches!(", "contains("].iter().any(|it| before.ends_with(it))
            || [" ==", " !=", ".starts_with(", ".ends_with(", ".contains("].iter().any(|it| after.starts_with(it))
            || (line.contains("let (\"") && before.ends_with("= ("))
    })
}

#[test]
fn a_compared_name_is_told_from_a_shown_one() {
    let compared = [
        "Expr::ScalarFunction(call) if call.name() == BUCKET => {",
        "key.function == call.func.name()",
        "if TIME_CASTS.contains(&call.name()) {",
        "match (call.name(), call.args()) {",
        "matches!(call.func.name(), LOCF | INTERPOLATE)",
        "call.name().starts_with(PREFIX)",
        "let (\"time_bucket\", [width, time]) = (call.fun().name(), call.args()) else { return None };",
    ];
    for line in compared {
        assert!(compares_name_of_call(line), "{line}");
    }
    for line in ["format!(\"{} is not allowed\", call.name())", "FUNCTIONS.scalar(function.name())"] {
        assert!(!compares_name_of_call(line), "{line}");
    }
}
