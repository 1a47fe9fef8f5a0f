//! The map. Its methods mean what those of `BTreeMap` do.

use super::node::{Difference, Iter, Keys, Node, Values, differences};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

#[derive(Clone)]
pub struct SharedMap<K, V> {
    root: Option<Arc<Node<K, V>>>,
    len: usize,
}

impl<K, V> SharedMap<K, V> {
    pub const fn new() -> Self {
        SharedMap { root: None, len: 0 }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The last entry that is not after `key`.
    pub fn floor<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        self.last_before(|own| own.borrow() <= key)
    }

    /// The last of the entries for which `is_before` holds, which must be the first ones.
    pub fn last_before(&self, is_before: impl Fn(&K) -> bool) -> Option<(&K, &V)> {
        self.root.as_ref()?.last_before(is_before).map(|(key, value)| (key, value))
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (found, value) = self.floor(key)?;
        (found.borrow() == key).then_some(value)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        self.seek(|_| false)
    }

    pub fn iter_from(&self, first: &K) -> Iter<'_, K, V>
    where
        K: Ord,
    {
        self.seek(|key| key < first)
    }

    /// The entries after those for which `is_before` holds, which must be the first ones.
    pub fn seek(&self, is_before: impl Fn(&K) -> bool) -> Iter<'_, K, V> {
        Iter::new(self.root.as_deref(), is_before)
    }

    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys(self.iter())
    }

    pub fn values(&self) -> Values<'_, K, V> {
        Values(self.iter())
    }

    /// The keys whose values differ, in order, each with its value here and in `other`.
    pub fn differences<'a>(&'a self, other: &'a Self) -> Vec<Difference<'a, K, V>>
    where
        K: Ord,
        V: PartialEq,
    {
        match (&self.root, &other.root) {
            (Some(own), Some(other)) if Arc::ptr_eq(own, other) => Vec::new(),
            (own, other) => differences(own.as_deref(), other.as_deref()),
        }
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.get(key)?;
        Arc::make_mut(self.root.as_mut()?).floor_mut(key)
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let root = self.root.get_or_insert_with(|| Arc::new(Node::Leaf(Vec::new())));
        let node = Arc::make_mut(root);
        let former = node.insert(key, value);
        if let Some(half) = node.split() {
            *root = Arc::new(Node::Branch(vec![Arc::clone(root).child(), half]));
        }
        self.len += usize::from(former.is_none());
        former
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.get(key)?;
        let value = Arc::make_mut(self.root.as_mut()?).remove_floor(key);
        self.len -= 1;
        self.root.take_if(|_| self.len == 0);
        while let Some(Node::Branch(children)) = self.root.as_deref()
            && let [(_, only)] = &children[..]
        {
            self.root = Some(Arc::clone(only));
        }
        value
    }

    pub fn retain(&mut self, stays: impl Fn(&K, &V) -> bool) {
        for (key, _) in self.clone().iter().filter(|(key, value)| !stays(key, value)) {
            self.remove(key);
        }
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        SharedMap::new()
    }
}

impl<K: Ord, V: PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.differences(other).is_empty()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: Borrow<Q>, Q: Ord + ?Sized, V> std::ops::Index<&Q> for SharedMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the caller knows that the key is there")
    }
}

impl<'a, K, V> IntoIterator for &'a SharedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K: Ord + Clone, V: Clone> Extend<(K, V)> for SharedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = SharedMap::new();
        map.extend(entries);
        map
    }
}

impl<K: Serialize, V: Serialize> Serialize for SharedMap<K, V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut map = to.serialize_map(Some(self.len))?;
        self.iter().try_for_each(|(key, value)| map.serialize_entry(key, value))?;
        map.end()
    }
}

impl<'de, K: Deserialize<'de> + Ord + Clone, V: Deserialize<'de> + Clone> Deserialize<'de> for SharedMap<K, V> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        BTreeMap::<K, V>::deserialize(from).map(SharedMap::from_iter)
    }
}
