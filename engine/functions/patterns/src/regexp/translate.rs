//! From the tree of a pattern to the syntax of the `regex` crate.

use super::pattern::{Assertion, Node};

/// The same language for the `regex` crate; which of several matches is taken does not matter to it.
pub fn translate(node: &Node, source: &mut String) {
    match node {
        Node::Set(set) => source.push_str(&set.source),
        Node::Assertion(assertion) => source.push_str(match assertion {
            Assertion::TextStart => "\\A",
            Assertion::TextEnd => "\\z",
            Assertion::LineStart => "(?m:^)",
            Assertion::LineEnd => "(?m:$)",
            Assertion::WordStart => "\\b{start}",
            Assertion::WordEnd => "\\b{end}",
            Assertion::WordEdge => "\\b",
            Assertion::NoWordEdge => "\\B",
        }),
        Node::Group(_, inner) => translate(inner, source),
        Node::Sequence(parts) => parts.iter().for_each(|part| translate(part, source)),
        Node::Choice(branches) => {
            source.push_str("(?:");
            for (index, branch) in branches.iter().enumerate() {
                if index > 0 {
                    source.push('|');
                }
                translate(branch, source);
            }
            source.push(')');
        }
        Node::Repeat { inner, min, max, .. } => {
            source.push_str("(?:");
            translate(inner, source);
            let max = max.map(|max| max.to_string()).unwrap_or_default();
            source.push_str(&format!("){{{min},{max}}}"));
        }
        Node::Look { .. } | Node::Reference(..) => unreachable!("an irregular pattern is not translated"),
    }
}
