//! Finding and damaging the files that servers have written.

use std::path::{Path, PathBuf};

pub fn files_below(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

pub fn files_with_extension(dir: &Path, extension: &str) -> Vec<PathBuf> {
    files_below(dir).into_iter().filter(|path| path.extension().is_some_and(|it| it == extension)).collect()
}

/// All files below a directory that have this text in them.
pub fn files_with(dir: &Path, text: &str) -> Vec<PathBuf> {
    let has_text = |bytes: Vec<u8>| bytes.windows(text.len()).any(|window| window == text.as_bytes());
    files_below(dir).into_iter().filter(|path| std::fs::read(path).is_ok_and(has_text)).collect()
}

pub fn flip_a_bit(file: &Path) {
    let mut bytes = std::fs::read(file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(file, bytes).unwrap();
}
