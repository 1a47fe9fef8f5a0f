//! Each error with SQLSTATE `0A000` gets its hint where it is made.

use crate::sources::Tree;

/// The functions that make such an error without a hint. Their callers add it.
const CONSTRUCTORS: [&str; 2] = ["unsupported(", "not_allowed("];

pub fn refusals_have_hints(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for file in tree.rust().filter(|file| !file.is_test() && !file.is_under("bench/")) {
        let lines = file.text.lines().take(file.product_lines().count());
        let code = lines.map(|line| if line.trim_start().starts_with("//") { "" } else { line }).collect::<Vec<_>>();
        let numbers = without_hint(&code.join("\n")).into_iter();
        found.extend(numbers.map(|number| format!("{}:{number}: add `.hint(…)` with a way round", file.path)));
    }
    found
}

/// The numbers of the lines on which such errors begin.
fn without_hint(code: &str) -> Vec<usize> {
    let has_code = |(at, _): &(usize, &str)| {
        let first = code[*at..].split(',').next().unwrap_or_default();
        first.contains("FEATURE_NOT_SUPPORTED") || first.contains("0A000")
    };
    let calls = CONSTRUCTORS.iter().flat_map(|name| code.match_indices(*name));
    let mut numbers = Vec::new();
    for (at, name) in calls.chain(code.match_indices("Error::new(").filter(has_code)) {
        let before = &code[..at];
        let function = before.rfind("fn ").map_or("", |start| &code[start + "fn ".len()..]);
        let is_exempt = before.ends_with('_')
            || before.ends_with("ChannelBinding::")
            || CONSTRUCTORS.iter().any(|own| function.starts_with(own));
        if !is_exempt && !gets_hint(after_call(&code[at + name.len()..])) {
            numbers.push(before.matches('\n').count() + 1);
        }
    }
    numbers
}

/// `rest` follows the call. The hint is in its chain of methods, or the next statement adds it to `error`.
fn gets_hint(rest: &str) -> bool {
    let rest = rest.trim_start();
    match rest.strip_prefix('.').and_then(|chain| chain.split_once('(')) {
        Some((method, arguments)) => method == "hint" || gets_hint(after_call(arguments)),
        None => rest.starts_with(';') && rest.split(';').nth(1).is_some_and(|next| next.contains("error.hint(")),
    }
}

/// `text` begins after an opening parenthesis. Returns what follows the closing one.
fn after_call(text: &str) -> &str {
    let (mut depth, mut is_quoted, mut characters) = (1, false, text.chars());
    while depth > 0
        && let Some(character) = characters.next()
    {
        match character {
            '\\' => _ = characters.next(),
            '"' => is_quoted = !is_quoted,
            '(' if !is_quoted => depth += 1,
            ')' if !is_quoted => depth -= 1,
            _ => {}
        }
    }
    characters.as_str()
}

#[test]
fn the_hint_of_another_error_does_not_count() {
    let code = "Err(Error::unsupported(\"a (\"));\nError::unsupported(f(b)).detail(c).hint(d);\nError::new(SqlState::FEATURE_NOT_SUPPORTED, e)";
    assert_eq!(without_hint(code), [1, 3]);
}
