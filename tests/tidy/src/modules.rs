//! Checks how the modules of a folder import each other.

use crate::sources::{File, Tree};
use std::collections::{BTreeMap, BTreeSet};

const CYCLE_MODULES_MAX: usize = 5;

/// A module or an item, from the root of its crate.
type Path<'a> = Vec<&'a str>;
/// The modules of one folder, each with those that it imports.
type Imports<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// Each folder is checked by itself, and a folder inside it counts as one module.
pub fn cycles(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for root in tree.crates().map(|known| format!("{}src/", known.folder)) {
        let files = tree.rust().filter(|file| file.is_under(&root) && !file.is_test());
        let modules = files.map(|file| (module_of(&file.path[root.len()..]), paths_in(file))).collect();
        for (folder, imports) in imports_by_folder(&modules) {
            let large = cycles_of(&imports).into_iter().filter(|cycle| cycle.len() > CYCLE_MODULES_MAX);
            found.extend(large.map(|cycle| format!("{root}{}: {} form a cycle", folder.join("/"), cycle.join(", "))));
        }
    }
    found
}

/// Folders of a crate from the top down. None imports one above it.
const LAYERS: &[(&str, &[&str])] = &[
    ("engine/run/exec/src/", &["operators", "fragment"]),
    ("coordinator/cluster/leader/src/", &["lease", "membership", "sequencer"]),
    ("coordinator/sql/session/src/", &["session", "state", "plpgsql"]),
    ("storage/src/", &["store", "delta", "manifest", "redo"]),
];

pub fn layers(tree: &Tree) -> Vec<String> {
    let mut found = Vec::new();
    for (root, folders) in LAYERS {
        for (level, folder) in folders.iter().enumerate() {
            let inside = format!("{root}{folder}/");
            let files = tree.rust().filter(|file| file.is_under(&inside) && !file.is_test()).collect::<Vec<_>>();
            assert!(!files.is_empty(), "there is no {inside}");
            for (file, (number, line)) in
                files.iter().flat_map(|file| file.product_lines().map(move |line| (file, line)))
            {
                let above = folders[..level].iter().filter(|above| line.contains(&format!("crate::{above}::")));
                found.extend(above.map(|above| format!("{}:{number}: {folder} must not import {above}", file.path)));
            }
        }
    }
    found
}

fn module_of(file: &str) -> Path<'_> {
    file.trim_end_matches(".rs").split('/').filter(|name| !["lib", "main", "mod"].contains(name)).collect()
}

/// All paths as they are written, with `a::{b, c}` as `a::b` and `a::c`.
fn paths_in(file: &File) -> Vec<Path<'_>> {
    let (mut paths, mut path, mut prefixes) = (Vec::new(), Path::new(), Vec::new());
    let ends_name = |c: char| !c.is_alphanumeric() && c != '_' && c != ':';
    for piece in file.product_lines().flat_map(|(_, line)| line.split_inclusive(ends_name)) {
        path.extend(piece.trim_end_matches(ends_name).split(':').filter(|name| !name.is_empty()));
        if piece.ends_with("::{") {
            prefixes.push(path);
        } else if path.len() > 1 {
            paths.push(path);
        }
        if piece.ends_with('}') {
            prefixes.pop();
        }
        path = prefixes.last().cloned().unwrap_or_default();
    }
    paths
}

fn imports_by_folder<'a>(modules: &BTreeMap<Path<'a>, Vec<Path<'a>>>) -> BTreeMap<Path<'a>, Imports<'a>> {
    let mut folders = BTreeMap::<Path, Imports>::new();
    for (module, paths) in modules {
        for target in paths.iter().map(|path| defining_module(modules, module.clone(), path)) {
            if let Some(depth) = module.iter().zip(&target).position(|(ours, theirs)| ours != theirs) {
                let imports = folders.entry(module[..depth].to_vec()).or_default();
                imports.entry(module[depth]).or_default().insert(target[depth]);
            }
        }
    }
    folders
}

/// Follows `path` from `module`, also through the items that a module exports from its children.
fn defining_module<'a>(
    modules: &BTreeMap<Path<'a>, Vec<Path<'a>>>,
    mut module: Path<'a>,
    path: &[&'a str],
) -> Path<'a> {
    for name in path {
        let is_child = |name| modules.contains_key(&[&module[..], &[name]].concat());
        match *name {
            "crate" => module.clear(),
            "super" => module.truncate(module.len().saturating_sub(1)),
            "self" => (),
            _ if is_child(name) => module.push(name),
            _ => {
                let mut paths = modules.get(&module).into_iter().flatten();
                let export = paths.find(|path| path.last() == Some(name) && is_child(path[0]));
                return export.map_or(module.clone(), |path| defining_module(modules, module, path));
            }
        }
    }
    module
}

/// The largest sets of modules in which each imports all the others, directly or not.
fn cycles_of<'a>(imports: &Imports<'a>) -> BTreeSet<Vec<&'a str>> {
    let mut reached = imports.clone();
    for through in imports.keys() {
        let further = reached[through].clone();
        reached.values_mut().filter(|set| set.contains(through)).for_each(|set| set.extend(&further));
    }
    let reaches = |from: &str, to: &str| reached.get(from).is_some_and(|set| set.contains(to));
    reached.iter().map(|(module, set)| set.iter().copied().filter(|other| reaches(other, module)).collect()).collect()
}

#[test]
fn a_cycle_is_found_through_lists_exports_and_folders() {
    let sources = [
        ("lib.rs", "pub use c::C;"),
        ("a.rs", "use crate::{\n    b::{self, B},\n    d::D,\n};"),
        ("b/mod.rs", ""),
        ("b/inner.rs", "fn f(c: crate::C) {}"),
        ("c.rs", "use super::a::A;"),
        ("d.rs", "use other::a::A; // crate::a::A"),
    ];
    let files = sources.map(|(path, text)| File { path: path.to_owned(), text: text.to_owned() });
    let modules = files.iter().map(|file| (module_of(&file.path), paths_in(file))).collect();
    assert_eq!(cycles_of(&imports_by_folder(&modules)[&Path::new()]), BTreeSet::from([vec!["a", "b", "c"]]));
}
