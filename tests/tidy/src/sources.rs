//! The files of the repository, as text.

use crate::TOP_LEVEL;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

pub struct Tree {
    pub root: PathBuf,
    pub files: Vec<File>,
}

pub struct File {
    /// From the root, with `/`.
    pub path: String,
    pub text: String,
}

pub struct Crate<'a> {
    pub name: &'a str,
    /// It ends with `/`.
    pub folder: &'a str,
    /// Those that only its tests have are left out.
    pub dependencies: BTreeSet<&'a str>,
}

impl Tree {
    pub fn read(root: &Path) -> Tree {
        let mut files = Vec::new();
        for name in TOP_LEVEL.iter().chain(&[".ci", ".github"]) {
            read_into(root, &root.join(name), &mut files);
        }
        assert!(files.len() > 30, "only {} files found under {}", files.len(), root.display());
        Tree { root: root.to_owned(), files }
    }

    pub fn rust(&self) -> impl Iterator<Item = &File> {
        self.files.iter().filter(|file| file.path.ends_with(".rs"))
    }

    pub fn file(&self, path: &str) -> Option<&File> {
        self.files.iter().find(|file| file.path == path)
    }

    /// All but the root package, which may depend on everything.
    pub fn crates(&self) -> impl Iterator<Item = Crate<'_>> {
        self.files.iter().filter_map(|file| {
            let folder = file.path.strip_suffix("Cargo.toml").filter(|folder| !folder.is_empty())?;
            let name = file.text.lines().find_map(|line| line.strip_prefix("name = "))?.trim_matches('"');
            let tables = file.text.split("\n[").filter(|table| !table.starts_with("dev-"));
            let lines = tables.filter_map(|table| table.split_once("dependencies]")).flat_map(|(_, rest)| rest.lines());
            Some(Crate { name, folder, dependencies: lines.filter_map(|line| line.split(['.', ' ']).next()).collect() })
        })
    }
}

fn read_into(root: &Path, path: &Path, files: &mut Vec<File>) {
    if path.is_dir() {
        let mut entries = std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()).collect::<Vec<_>>();
        entries.sort();
        entries
            .iter()
            .filter(|path| !path.ends_with("target") && !path.ends_with("node_modules"))
            .for_each(|path| read_into(root, path, files));
    } else if let Ok(text) = std::fs::read_to_string(path) {
        // What is not text has nothing to say here.
        let path = path.strip_prefix(root).expect("found under the root").to_string_lossy().replace('\\', "/");
        files.push(File { path, text });
    }
}

impl File {
    pub fn is_under(&self, prefix: &str) -> bool {
        self.path.starts_with(prefix)
    }

    /// A file that is compiled for tests and benches only.
    pub fn is_test(&self) -> bool {
        let name = self.path.rsplit('/').next().unwrap_or_default();
        self.is_under("tests/")
            || ["/tests/", "/testing/", "/benches/"].iter().any(|folder| self.path.contains(folder))
            || name == "tests.rs"
            || name == "testing.rs"
            || name.ends_with("_test.rs")
    }

    /// The `//!` lines at the top.
    pub fn introduction(&self) -> String {
        self.text.lines().take_while(|line| line.starts_with("//!")).collect::<Vec<_>>().join("\n")
    }

    /// Numbered lines without comments.
    pub fn code_lines(&self) -> impl Iterator<Item = (usize, &str)> {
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

    pub fn product_lines(&self) -> impl Iterator<Item = (usize, &str)> {
        let start = self.tests_start();
        self.code_lines().take_while(move |(number, _)| *number < start)
    }

    pub fn test_lines(&self) -> impl Iterator<Item = (usize, &str)> {
        let start = if self.is_test() { 0 } else { self.tests_start() };
        self.code_lines().skip_while(move |(number, _)| *number < start)
    }
}

/// Whether `word` stands in `line`, and not as the end of a longer name (`serde::` is no `de::`).
pub fn stands_in(line: &str, word: &str) -> bool {
    let joins = |c: char| c.is_alphanumeric() || c == '_';
    line.match_indices(word).any(|(at, _)| !word.starts_with(joins) || !line[..at].ends_with(joins))
}

#[test]
fn words_are_found_only_where_they_stand_alone() {
    assert!(stands_in("use rand::Rng;", "rand::"));
    assert!(!stands_in("use strand::Rng;", "rand::"));
    assert!(stands_in("x(std::fs::read)", "std::fs"));
}
