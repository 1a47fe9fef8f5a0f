//! The B-tree of a `SharedMap`, and the walks over it.
//!
//! No node is empty, and all leaves are equally deep. Nodes are not merged when they shrink, so the depth is logarithmic in the number of
//! insertions.

use proto::metrics::METRICS;
use std::borrow::Borrow;
use std::cmp::Ordering;
use std::slice;
use std::sync::Arc;

/// A change copies up to this many entries on each level.
const WIDTH_MAX: usize = 16;

/// A node with its first key.
type Child<K, V> = (K, Arc<Node<K, V>>);
/// A key with its values in two maps.
pub type Difference<'a, K, V> = (&'a K, Option<&'a V>, Option<&'a V>);

#[derive(Clone)]
pub(super) enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    Branch(Vec<Child<K, V>>),
}

/// The position of the last entry that is not after `key`.
fn floor<K: Borrow<Q>, Q: Ord + ?Sized, T>(entries: &[(K, T)], key: &Q) -> Option<usize> {
    entries.partition_point(|(own, _)| own.borrow() <= key).checked_sub(1)
}

impl<K, V> Node<K, V> {
    fn first_key(&self) -> Option<&K> {
        match self {
            Node::Leaf(entries) => entries.first().map(|(key, _)| key),
            Node::Branch(children) => children.first().map(|(key, _)| key),
        }
    }

    fn height(&self) -> usize {
        match self {
            Node::Leaf(_) => 1,
            Node::Branch(children) => 1 + children[0].1.height(),
        }
    }

    pub fn last_before(&self, is_before: impl Fn(&K) -> bool) -> Option<&(K, V)> {
        match self {
            Node::Leaf(entries) => entries[..entries.partition_point(|(key, _)| is_before(key))].last(),
            Node::Branch(children) => {
                children[..children.partition_point(|(key, _)| is_before(key))].last()?.1.last_before(is_before)
            }
        }
    }
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    pub fn child(self: Arc<Self>) -> Child<K, V> {
        (self.first_key().expect("no node is empty").clone(), self)
    }

    pub fn floor_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        match self {
            Node::Leaf(entries) => floor(entries, key).map(|at| &mut entries[at].1),
            Node::Branch(children) => {
                floor(children, key).and_then(|at| Arc::make_mut(&mut children[at].1).floor_mut(key))
            }
        }
    }

    /// Returns the key's former value. The caller must `split` the node.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self {
            Node::Leaf(entries) => match entries.binary_search_by(|(own, _)| own.cmp(&key)) {
                Ok(at) => Some(std::mem::replace(&mut entries[at].1, value)),
                Err(at) => {
                    entries.reserve_exact(1);
                    entries.insert(at, (key, value));
                    None
                }
            },
            Node::Branch(children) => {
                let at = floor(children, &key).unwrap_or_else(|| {
                    children[0].0 = key.clone();
                    0
                });
                let child = Arc::make_mut(&mut children[at].1);
                let former = child.insert(key, value);
                if let Some(half) = child.split() {
                    children.insert(at + 1, half);
                }
                former
            }
        }
    }

    /// Takes the upper half out of a node that is too wide.
    pub fn split(&mut self) -> Option<Child<K, V>> {
        fn half<T>(all: &mut Vec<T>) -> Option<Vec<T>> {
            let half = (all.len() > WIDTH_MAX).then(|| all.split_off(WIDTH_MAX / 2))?;
            all.shrink_to_fit();
            Some(half)
        }
        let half = match self {
            Node::Leaf(entries) => Node::Leaf(half(entries)?),
            Node::Branch(children) => Node::Branch(half(children)?),
        };
        Some(Arc::new(half).child())
    }

    /// The caller must drop the node if it is empty afterwards.
    pub fn remove_floor<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        match self {
            Node::Leaf(entries) => floor(entries, key).map(|at| entries.remove(at).1),
            Node::Branch(children) => {
                let at = floor(children, key)?;
                let (first, child) = &mut children[at];
                let value = Arc::make_mut(child).remove_floor(key);
                match child.first_key() {
                    Some(key) => first.clone_from(key),
                    None => drop(children.remove(at)),
                }
                value
            }
        }
    }
}

pub struct Iter<'a, K, V> {
    /// The children that are still to come, from the root down.
    branches: Vec<slice::Iter<'a, Child<K, V>>>,
    leaf: slice::Iter<'a, (K, V)>,
}

impl<'a, K, V> Iter<'a, K, V> {
    pub(super) fn new(mut next: Option<&'a Node<K, V>>, is_before: impl Fn(&K) -> bool) -> Self {
        let mut iter = Iter { branches: Vec::new(), leaf: [].iter() };
        while let Some(Node::Branch(children)) = next {
            let at = children.partition_point(|(key, _)| is_before(key)).saturating_sub(1);
            iter.branches.push(children[at + 1..].iter());
            next = Some(&children[at].1);
        }
        if let Some(Node::Leaf(entries)) = next {
            iter.leaf = entries[entries.partition_point(|(key, _)| is_before(key))..].iter();
        }
        iter
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.leaf.next() {
                return Some((key, value));
            }
            match self.branches.last_mut()?.next().map(|(_, child)| &**child) {
                Some(Node::Leaf(entries)) => {
                    METRICS.catalog_steps.add(1);
                    self.leaf = entries.iter();
                }
                Some(Node::Branch(children)) => self.branches.push(children.iter()),
                None => _ = self.branches.pop(),
            }
        }
    }
}

pub struct Keys<'a, K, V>(pub(super) Iter<'a, K, V>);

impl<'a, K, V> Iterator for Keys<'a, K, V> {
    type Item = &'a K;

    fn next(&mut self) -> Option<&'a K> {
        Some(self.0.next()?.0)
    }
}

pub struct Values<'a, K, V>(pub(super) Iter<'a, K, V>);

impl<'a, K, V> Iterator for Values<'a, K, V> {
    type Item = &'a V;

    fn next(&mut self) -> Option<&'a V> {
        Some(self.0.next()?.1)
    }
}

enum Piece<'a, K, V> {
    Value(&'a V),
    Node(&'a Node<K, V>),
}

/// What is left of one tree in a comparison. The piece with the lowest key is last.
struct Remainder<'a, K, V>(Vec<(&'a K, Piece<'a, K, V>)>);

impl<'a, K, V> Remainder<'a, K, V> {
    fn new(root: Option<&'a Node<K, V>>) -> Self {
        Remainder(Vec::from_iter(root.and_then(|root| Some((root.first_key()?, Piece::Node(root))))))
    }

    /// Returns the next piece if it is a value, and otherwise replaces it with its parts.
    fn advance(&mut self) -> Option<(&'a K, &'a V)> {
        match self.0.pop()? {
            (key, Piece::Value(value)) => return Some((key, value)),
            (_, Piece::Node(Node::Leaf(entries))) => {
                self.0.extend(entries.iter().rev().map(|(key, value)| (key, Piece::Value(value))));
            }
            (_, Piece::Node(Node::Branch(children))) => {
                self.0.extend(children.iter().rev().map(|(key, child)| (key, Piece::Node(child))));
            }
        }
        None
    }
}

/// Always opens the piece that starts first, or else the taller one. A node that both trees have is so never opened.
pub(super) fn differences<'a, K: Ord, V: PartialEq>(
    left: Option<&'a Node<K, V>>,
    right: Option<&'a Node<K, V>>,
) -> Vec<Difference<'a, K, V>> {
    let (mut left, mut right, mut found) = (Remainder::new(left), Remainder::new(right), Vec::new());
    loop {
        let order = match (left.0.last(), right.0.last()) {
            (None, None) => return found,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some((key, own)), Some((other_key, other))) => key.cmp(other_key).then_with(|| match (own, other) {
                (Piece::Node(own), Piece::Node(other)) if std::ptr::eq(*own, *other) => Ordering::Equal,
                (Piece::Node(own), Piece::Node(other)) => other.height().cmp(&own.height()).then(Ordering::Less),
                (Piece::Node(_), Piece::Value(_)) => Ordering::Less,
                (Piece::Value(_), Piece::Node(_)) => Ordering::Greater,
                (Piece::Value(_), Piece::Value(_)) => Ordering::Equal,
            }),
        };
        match order {
            Ordering::Less => found.extend(left.advance().map(|(key, value)| (key, Some(value), None))),
            Ordering::Greater => found.extend(right.advance().map(|(key, value)| (key, None, Some(value)))),
            Ordering::Equal => {
                if let (Some((key, Piece::Value(own))), Some((_, Piece::Value(other)))) = (left.0.pop(), right.0.pop())
                    && own != other
                {
                    found.push((key, Some(own), Some(other)));
                }
            }
        }
    }
}
