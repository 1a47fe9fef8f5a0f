//! Every link inside the repository leads to a file, and to a heading if it names one. Links to other sites are not followed.

use super::page::{Page, root};
use std::collections::BTreeSet;

const CLICKS_MAX: usize = 2;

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

#[test]
fn every_page_is_within_two_clicks_of_the_readme() {
    let pages = Page::all();
    let mut reached = BTreeSet::from(["README.md".to_owned()]);
    for _ in 0..CLICKS_MAX {
        let next = pages.iter().filter(|page| reached.contains(&page.path)).flat_map(links).collect::<Vec<_>>();
        reached.extend(next.into_iter().map(|link| link.path));
    }
    let far = pages.iter().map(|page| page.path.as_str()).filter(|path| !reached.contains(*path)).collect::<Vec<_>>();
    assert!(far.is_empty(), "too far from the README: {far:?}");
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
