//! Every link inside the repository leads to a file, and to a heading if it names one. Links to other sites are not followed.

use super::page::{Page, root};
use std::collections::BTreeSet;

const CONTENTS: &str = "docs/README.md";

struct Link {
    line: usize,
    /// From the root of the repository.
    path: String,
    anchor: Option<String>,
}

#[test]
fn every_link_leads_somewhere() {
    let (pages, mut broken) = (Page::all(), Vec::new());
    for page in &pages {
        for Link { line, path, anchor } in links(page) {
            let target = pages.iter().find(|target| target.path == path);
            if !root().join(&path).exists() {
                broken.push(format!("{}:{line}: there is no {path}", page.path));
            } else if let Some(anchor) = anchor
                && !target.is_some_and(|target| anchors(target).contains(&anchor))
            {
                broken.push(format!("{}:{line}: {path} has no heading #{anchor}", page.path));
            }
        }
    }
    assert!(broken.is_empty(), "\n{}", broken.join("\n"));
}

/// The site has only the pages that the contents list.
#[test]
fn the_contents_list_every_page_once() {
    let mut listed = contents();
    listed.extend(["README.md".to_owned(), CONTENTS.to_owned()]);
    listed.sort();
    assert_eq!(listed, Page::all().into_iter().map(|page| page.path).collect::<Vec<_>>());
    assert!(links(&Page::read("README.md")).iter().any(|link| link.path == CONTENTS));
}

/// The paths of the pages, in the order of the contents. Each item there begins with the link to its page.
pub fn contents() -> Vec<String> {
    let page = Page::read(CONTENTS);
    let items = page.text.lines().filter(|line| line.starts_with("- ["));
    let targets = items.filter_map(|item| item.split_once("](")?.1.split_once(')'));
    targets.map(|(file, _)| resolved(CONTENTS, file)).collect()
}

fn links(page: &Page) -> Vec<Link> {
    let mut links = Vec::new();
    for (line, text) in page.prose() {
        let without_code = text.split('`').step_by(2).collect::<String>();
        for (target, _) in without_code.split("](").skip(1).filter_map(|rest| rest.split_once(')')) {
            if target.contains("://") {
                continue;
            }
            let (file, anchor) = match target.split_once('#') {
                Some((file, anchor)) => (file, Some(anchor.to_owned())),
                None => (target, None),
            };
            links.push(Link { line, path: resolved(&page.path, file), anchor });
        }
    }
    links
}

/// The path of `file`, which is relative to the page at `from`.
fn resolved(from: &str, file: &str) -> String {
    let mut parts = from.split('/').collect::<Vec<_>>();
    if !file.is_empty() {
        parts.pop();
    }
    for part in file.split('/') {
        match part {
            "" | "." => {}
            ".." if !parts.is_empty() => parts.truncate(parts.len() - 1),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

/// As GitHub derives them from the headings.
fn anchors(page: &Page) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (_, heading) in page.prose().into_iter().filter(|(_, text)| text.starts_with('#')) {
        let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        anchors.insert(title.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect::<String>());
    }
    anchors
}
