//! The tools' own SQL calls functions as `pg_catalog.name`, so that no overload of a user's is a candidate.
//!
//! They need that with PostgreSQL and with earlier releases, which lack `seriatim.builtins_only`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const FOLDERS: [&str; 2] = ["coordinator/cli/program/src", "coordinator/cli/tools/src"];
/// Their SQL is shown to users as an example.
const EXAMPLES: [&str; 2] = ["demo/tutorial.rs", "demo/wind_farm.rs"];
/// Forms of the grammar, which only look like calls.
const FORMS: [&str; 5] = ["coalesce", "extract", "greatest", "least", "nullif"];

fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let own = paths.filter(|path| !["tests", "tests.rs"].iter().any(|name| path.ends_with(name)));
    own.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// The names before opening parentheses, with their schemas.
fn calls(sql: &str) -> impl Iterator<Item = &str> {
    let is_of_name = |c: char| c.is_ascii_alphanumeric() || "_.{".contains(c);
    sql.match_indices('(').map(move |(at, _)| &sql[sql[..at].trim_end_matches(is_of_name).len()..at])
}

/// The string literals of a file, without its comments and its tests.
fn literals(source: &str) -> Vec<String> {
    let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines =
        product.lines().filter(|line| !["//", "/*", "* "].iter().any(|mark| line.trim_start().starts_with(mark)));
    let code = lines.collect::<Vec<_>>().join("\n").replace("'\"'", "");
    let (mut all, mut is_open, mut chars) = (Vec::<String>::new(), false, code.chars());
    while let Some(c) = chars.next() {
        match is_open {
            _ if c == '\\' => _ = chars.next(),
            true if c == '"' => is_open = false,
            true => all.last_mut().unwrap().push(c),
            false if c == '"' => {
                is_open = true;
                all.push(String::new());
            }
            false => {}
        }
    }
    all
}

#[test]
fn every_call_names_its_schema() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let read = |path: &PathBuf| std::fs::read_to_string(path).unwrap();
    let tables = files(&root.join("engine/sql/tree/src/signatures"));
    let tables =
        tables.iter().filter(|path| path.extension().is_some_and(|it| it == "txt")).map(read).collect::<String>();
    let signatures = tables.lines().filter(|line| !line.starts_with('#')).filter_map(|line| calls(line).next());
    let builtins = signatures
        .filter(|name| !name.is_empty() && !name.contains('.') && !FORMS.contains(name))
        .collect::<BTreeSet<_>>();
    assert!(builtins.contains("quote_ident") && builtins.contains("count"));

    let mut plain = Vec::new();
    for path in FOLDERS.iter().flat_map(|folder| files(&root.join(folder))) {
        let texts = match path.extension().and_then(|it| it.to_str()) {
            _ if EXAMPLES.iter().any(|example| path.ends_with(example)) => continue,
            Some("rs") => literals(&read(&path)),
            // These run at the source of an import, under the search path `pg_catalog`, and print statements for the target.
            Some("sql") => {
                read(&path).split('\'').filter(|text| text.starts_with("SELECT ")).map(str::to_owned).collect()
            }
            _ => continue,
        };
        for text in texts {
            let has_keyword = ["SELECT ", "CALL ", "CREATE ", " FROM ", " AS "].iter().any(|word| text.contains(word));
            let found = calls(&text).filter(|name| builtins.contains(name) && (has_keyword || text.starts_with(name)));
            plain.extend(found.map(|name| format!("{}: {name}", path.display())));
        }
    }
    assert!(plain.is_empty(), "write pg_catalog. before these calls: {plain:#?}");
}
