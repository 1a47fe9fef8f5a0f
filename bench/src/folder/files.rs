//! Reads a benchmark's folder. `docs/develop/benchmarks.md` describes its layout.

use anyhow::{Context, Result, ensure};
use serde::Serialize;
use std::path::{Path, PathBuf};

/// The contents of the folder for one engine.
pub struct Folder {
    pub schema: String,
    /// The name of a table, and a CSV file with rows of it.
    pub files: Vec<(String, PathBuf)>,
    /// The same names in the same order for every engine.
    pub queries: Vec<Query>,
}

#[derive(Serialize)]
pub struct Query {
    pub name: String,
    pub timed: String,
    /// The statement whose answer is compared. It differs from the timed one if that has several correct answers.
    pub checked: String,
}

impl Folder {
    /// An empty `only` selects all queries.
    pub fn read(dir: &Path, engine: &str, only: &[String]) -> Result<Folder> {
        let query_dir = dir.join("queries");
        let mut names = files_of(&query_dir, "sql")?.into_iter().map(|(name, _)| name).collect::<Vec<_>>();
        names.dedup();
        ensure!(!names.is_empty(), "{} has no .sql file", query_dir.display());
        for name in only {
            ensure!(names.contains(name), "{} has no query {name}", query_dir.display());
        }
        let mut queries = Vec::new();
        for name in names.into_iter().filter(|name| only.is_empty() || only.contains(name)) {
            let timed = sql(&query_dir, &name, engine)?;
            let checked = match query_dir.join(format!("{name}.check.sql")).exists() {
                true => sql(&query_dir, &format!("{name}.check"), engine)?,
                false => timed.clone(),
            };
            queries.push(Query { name, timed, checked });
        }
        Ok(Folder { schema: sql(dir, "schema", engine)?, files: files_of(&dir.join("data"), "csv")?, queries })
    }
}

/// Reads `NAME.ENGINE.sql`, or else `NAME.sql`.
fn sql(dir: &Path, name: &str, engine: &str) -> Result<String> {
    let own = dir.join(format!("{name}.{engine}.sql"));
    let path = if own.exists() { own } else { dir.join(format!("{name}.sql")) };
    std::fs::read_to_string(&path).with_context(|| path.display().to_string())
}

/// The files with this extension in sorted order, each with its name up to the first dot.
fn files_of(dir: &Path, extension: &str) -> Result<Vec<(String, PathBuf)>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir).with_context(|| dir.display().to_string())? {
        let path = std::path::absolute(entry?.path())?;
        if let Some(name) = path.file_prefix().filter(|_| path.extension().is_some_and(|found| found == extension)) {
            files.push((name.to_string_lossy().into_owned(), path.clone()));
        }
    }
    files.sort();
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_engine_prefers_its_own_files() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let dir = dir.path();
        std::fs::create_dir(dir.join("data"))?;
        std::fs::create_dir(dir.join("queries"))?;
        for name in ["schema", "schema.duckdb", "queries/a", "queries/a.duckdb", "queries/b", "queries/b.check"] {
            std::fs::write(dir.join(format!("{name}.sql")), name)?;
        }
        for name in ["t.1.csv", "t.2.csv", "u.csv", "notes.txt"] {
            std::fs::write(dir.join("data").join(name), "")?;
        }
        let texts = |folder: Folder| {
            let queries = folder.queries.into_iter().flat_map(|query| [query.timed, query.checked]);
            std::iter::once(folder.schema).chain(queries).collect::<Vec<_>>()
        };
        let ours = Folder::read(dir, "seriatim", &[])?;
        assert_eq!(ours.files.iter().map(|(table, _)| table.as_str()).collect::<Vec<_>>(), ["t", "t", "u"]);
        assert_eq!(texts(ours), ["schema", "queries/a", "queries/a", "queries/b", "queries/b.check"]);
        let theirs = Folder::read(dir, "duckdb", &["a".to_owned()])?;
        assert_eq!(texts(theirs), ["schema.duckdb", "queries/a.duckdb", "queries/a.duckdb"]);
        assert!(Folder::read(dir, "duckdb", &["c".to_owned()]).is_err());
        Ok(())
    }
}
