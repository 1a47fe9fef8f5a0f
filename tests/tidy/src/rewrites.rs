//! Checks the comments of the rewrites that the optimizer's list of stages names.

use crate::sources::{Tree, stands_in};

const FOLDER: &str = "engine/plan/optimizer/src/rewrites/";

/// A rewrite is a module that the list imports through `super`, or that it mentions by a name of several words.
pub fn rewrites_explain_themselves(tree: &Tree) -> Vec<String> {
    let list = &tree.file(&format!("{FOLDER}stages.rs")).unwrap().text;
    let mut found = Vec::new();
    for file in tree.rust().filter(|file| file.is_under(FOLDER)) {
        let module = file.path[FOLDER.len()..].trim_end_matches(".rs").trim_end_matches("/mod");
        let name = module.rsplit('/').next().unwrap();
        let mut imported = list.lines().filter_map(|line| line.strip_prefix("use super::")?.rsplit_once("::"));
        let is_imported = imported.any(|(path, _)| path.replace("::", "/") == module);
        let has_entry = file.text.contains(&format!("fn {name}("));
        if is_imported && !has_entry {
            found.push(format!("{}: name the file after its entry function", file.path));
        }
        let is_mentioned = stands_in(list, &format!("{name}(")) || list.contains(&format!("`{name}`"));
        if is_imported || (name.contains('_') && is_mentioned) {
            let comment = file.introduction();
            let missing = ["```text", " => ", "It is valid when "].into_iter().filter(|part| !comment.contains(part));
            found.extend(missing.map(|part| format!("{}: its comment lacks \"{part}\"", file.path)));
        }
    }
    found
}
