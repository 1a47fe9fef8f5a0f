//! Whether a document satisfies a query. Within a phrase, each operand stands for the set of positions at which it ends.

use crate::query::{Node, Operator, Query, Term};
use crate::vector::{Occurrence, Vector};
use proto::budget::allowance;
use std::collections::BTreeSet;

/// A vector, or a passage of a text.
pub(crate) trait Document {
    /// `None` stands for an occurrence whose position is not known.
    fn positions(&self, term: &Term) -> impl Iterator<Item = Option<u16>>;
}

impl Document for Vector {
    fn positions(&self, term: &Term) -> impl Iterator<Item = Option<u16>> {
        let mut found = Vec::new();
        for (_, all) in term.entries_in(self) {
            let counted = all.iter().filter(|it| term.takes(it.weight)).map(|it| Some(it.position));
            found.extend(counted.chain(all.is_empty().then_some(None)));
        }
        found.into_iter()
    }
}

impl Document for [(Occurrence, &str)] {
    fn positions(&self, term: &Term) -> impl Iterator<Item = Option<u16>> {
        self.iter().filter(|(it, lexeme)| term.names(lexeme) && term.takes(it.weight)).map(|(it, _)| Some(it.position))
    }
}

impl Query {
    pub(crate) fn holds_for(&self, document: &(impl Document + ?Sized)) -> bool {
        self.root.as_ref().is_some_and(|root| holds(root, document))
    }
}

fn holds(node: &Node, document: &(impl Document + ?Sized)) -> bool {
    allowance::checkpoint();
    match node {
        Node::Term(term) => document.positions(term).next().is_some(),
        Node::Not(inner) => !holds(inner, document),
        Node::Both(Operator::And, both) => holds(&both[0], document) && holds(&both[1], document),
        Node::Both(Operator::Or, both) => holds(&both[0], document) || holds(&both[1], document),
        Node::Both(Operator::FollowedBy(_), _) => ends(node, document).is_some_and(|ends| !ends.is_empty()),
    }
}

#[derive(Default)]
struct Ends {
    listed: BTreeSet<usize>,
    /// The set consists of all positions that are not listed.
    is_complement: bool,
    /// The distance from the start of a match to its end.
    width: usize,
}

/// `None` if the answer depends on positions that are not known.
fn ends(node: &Node, document: &(impl Document + ?Sized)) -> Option<Ends> {
    allowance::checkpoint();
    match node {
        Node::Term(term) => {
            let listed = document.positions(term).map(|position| position.map(usize::from)).collect::<Option<_>>()?;
            Some(Ends { listed, ..Ends::default() })
        }
        Node::Not(inner) => ends(inner, document).map(|ends| Ends { is_complement: !ends.is_complement, ..ends }),
        Node::Both(operator, both) => Ends::combined(*operator, [ends(&both[0], document), ends(&both[1], document)]),
    }
}

impl Ends {
    fn is_empty(&self) -> bool {
        self.listed.is_empty() && !self.is_complement
    }

    fn combined(operator: Operator, sides: [Option<Ends>; 2]) -> Option<Ends> {
        if operator != Operator::Or && sides.iter().flatten().any(Ends::is_empty) {
            return Some(Ends::default());
        }
        let [Some(left), Some(right)] = sides else { return None };
        let [left_width, right_width] = [&left, &right].map(|side| if side.is_empty() { 0 } else { side.width });
        // The operands of AND and OR start together.
        let (width, right_shift) = match operator {
            Operator::FollowedBy(distance) => (left_width + usize::from(distance) + right_width, 0),
            _ => (left_width.max(right_width), left_width.saturating_sub(right_width)),
        };
        let shifted = |side: &Ends, by: usize| side.listed.iter().map(|end| end + by).collect::<BTreeSet<_>>();
        let (lefts, rights) = (shifted(&left, width - left_width), shifted(&right, right_shift));
        let belongs = |is_left: bool, is_right: bool| {
            let (left, right) = (is_left != left.is_complement, is_right != right.is_complement);
            if operator == Operator::Or { left || right } else { left && right }
        };
        let is_complement = belongs(false, false);
        let listed =
            lefts.union(&rights).filter(|end| belongs(lefts.contains(end), rights.contains(end)) != is_complement);
        Some(Ends { listed: listed.copied().collect(), is_complement, width })
    }
}
