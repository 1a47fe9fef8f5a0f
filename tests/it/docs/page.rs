//! A page of the manual, and as much Markdown as the tests need: fenced blocks and the prose between them.

use std::path::Path;

const FENCE: &str = "```";

pub struct Page {
    /// From the root of the repository.
    pub path: String,
    pub text: String,
}

/// A fenced block.
pub struct Block {
    /// The number of the line with the opening fence.
    pub line: usize,
    /// What follows the opening fence, such as `sql`.
    pub info: String,
    pub body: String,
    /// Whether only blank lines separate it from the block before.
    pub is_adjacent: bool,
}

pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

impl Page {
    pub fn read(path: &str) -> Page {
        let text = std::fs::read_to_string(root().join(path)).unwrap_or_else(|e| panic!("{path}: {e}"));
        Page { path: path.to_owned(), text }
    }

    /// The README and all pages below `docs`, sorted by path.
    pub fn all() -> Vec<Page> {
        let mut paths = vec!["README.md".to_owned(), "CHANGELOG.md".to_owned()];
        let mut folders = vec!["docs".to_owned()];
        while let Some(folder) = folders.pop() {
            for entry in std::fs::read_dir(root().join(&folder)).unwrap() {
                let path = format!("{folder}/{}", entry.unwrap().file_name().to_string_lossy());
                if root().join(&path).is_dir() {
                    folders.push(path);
                } else if path.ends_with(".md") {
                    paths.push(path);
                }
            }
        }
        paths.sort();
        paths.iter().map(|path| Page::read(path)).collect()
    }

    pub fn blocks(&self) -> Vec<Block> {
        let (mut blocks, mut is_adjacent) = (Vec::new(), false);
        let mut lines = (1_usize..).zip(self.text.lines());
        while let Some((line, text)) = lines.next() {
            let Some(info) = text.trim().strip_prefix(FENCE) else {
                is_adjacent &= text.trim().is_empty();
                continue;
            };
            // A block inside a list is indented as a whole.
            let indent = &text[..text.len() - text.trim_start().len()];
            let inside = lines.by_ref().map(|(_, text)| text).take_while(|text| text.trim() != FENCE);
            let body = inside.map(|text| text.strip_prefix(indent).unwrap_or(text)).collect::<Vec<_>>().join("\n");
            blocks.push(Block { line, info: info.trim().to_owned(), body, is_adjacent });
            is_adjacent = true;
        }
        blocks
    }

    /// The numbered lines outside fenced blocks.
    pub fn prose(&self) -> Vec<(usize, &str)> {
        let (mut prose, mut is_fenced) = (Vec::new(), false);
        for (line, text) in (1_usize..).zip(self.text.lines()) {
            if text.trim().starts_with(FENCE) {
                is_fenced = !is_fenced;
            } else if !is_fenced {
                prose.push((line, text));
            }
        }
        prose
    }
}
