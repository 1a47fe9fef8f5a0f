//! The set. Its methods mean what those of `BTreeSet` do.

use super::map::SharedMap;
use super::node::Keys;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::borrow::Borrow;

#[derive(Debug, Clone, PartialEq)]
pub struct SharedSet<T: Ord>(SharedMap<T, ()>);

impl<T: Ord + Clone> SharedSet<T> {
    pub const fn new() -> Self {
        SharedSet(SharedMap::new())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains<Q: Ord + ?Sized>(&self, item: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.0.contains_key(item)
    }

    pub fn iter(&self) -> Keys<'_, T, ()> {
        self.0.keys()
    }

    /// As [`SharedMap::seek`].
    pub fn seek(&self, is_before: impl Fn(&T) -> bool) -> Keys<'_, T, ()> {
        Keys(self.0.seek(is_before))
    }

    /// The items that `other` lacks.
    pub fn beyond<'a>(&'a self, other: Option<&'a Self>) -> Vec<&'a T> {
        let Some(other) = other else { return self.iter().collect() };
        self.0.differences(&other.0).into_iter().filter_map(|(item, own, _)| own.map(|()| item)).collect()
    }

    pub fn insert(&mut self, item: T) -> bool {
        self.0.insert(item, ()).is_none()
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, item: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.0.remove(item).is_some()
    }

    pub fn retain(&mut self, stays: impl Fn(&T) -> bool) {
        self.0.retain(|item, ()| stays(item));
    }
}

impl<T: Ord + Clone> Default for SharedSet<T> {
    fn default() -> Self {
        SharedSet::new()
    }
}

impl<'a, T: Ord> IntoIterator for &'a SharedSet<T> {
    type Item = &'a T;
    type IntoIter = Keys<'a, T, ()>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.keys()
    }
}

impl<T: Ord + Clone> Extend<T> for SharedSet<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, items: I) {
        self.0.extend(items.into_iter().map(|item| (item, ())));
    }
}

impl<T: Ord + Clone> FromIterator<T> for SharedSet<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        SharedSet(items.into_iter().map(|item| (item, ())).collect())
    }
}

impl<T: Ord + Serialize> Serialize for SharedSet<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Vec::from_iter(self).serialize(to)
    }
}

impl<'de, T: Deserialize<'de> + Ord + Clone> Deserialize<'de> for SharedSet<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Vec::<T>::deserialize(from).map(SharedSet::from_iter)
    }
}
