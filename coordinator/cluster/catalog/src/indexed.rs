//! A map whose objects are also found by their tags.
//!
//! Tags are a function of the object alone, and only this file can change the map. So no change of the catalog can forget the index.

use definitions::SharedMap;
use proto::metrics::METRICS;
use proto::{ChunkId, ReplicaId};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Something that an object is found by. Three names are those of a database, a schema, and something in it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Tag<'a> {
    /// It is in this database, or is a role with settings or saved queries there.
    Database(&'a str),
    Schema(&'a str, &'a str),
    /// Its name, in any database and schema.
    Name(&'a str),
    Place(&'a str, &'a str, &'a str),
    /// A table or domain has an index, constraint, trigger or policy with this name.
    PartName(&'a str),
    Part(&'a str, &'a str, &'a str),
    /// The oid of a role, a schema, an array type, or a part of a table or domain.
    Oid(u32),
    /// A hypertable's number.
    Hypertable(u32),
    /// It is a hypertable of this database.
    Hypertables(&'a str),
    /// The database and the name of a measurement of line protocol.
    Measurement(&'a str, &'a str),
    /// It is a measurement of this database, and its policies may call the session.
    CallingMeasurements(&'a str),
    /// The database and the schema of a hypertable's chunks.
    ChunkSchema(&'a str, &'a str),
    /// It names this role as its owner, in a grant or in a policy, or is a direct member of it.
    Role(&'a str),
    /// It refers to the relation, type, routine or publication with this oid.
    Uses(u32),
    /// A job or a hypertable calls the routine with this name.
    Calls(&'a str, &'a str, &'a str),
    /// The body of a routine has this word in any case, or another word with its checksum.
    Word(&'a str),
    /// What precedes the number in the names of a hypertable's chunks.
    ChunkStem(&'a str),
    /// The last run of a job has failed.
    Failed,
    /// It is a backup policy.
    Backup,
    /// It is a group of rules.
    Rules,
    Chunk(ChunkId),
    Replica(ReplicaId),
}

/// A tag in its owned form: its kind, its number and its names.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Label(u8, u32, Option<Arc<[u8]>>);

impl Label {
    fn of(tag: Tag<'_>) -> Label {
        // No text contains the byte that separates the names.
        let named = |kind, names: &[&str]| {
            Label(kind, 0, Some(names.iter().map(|name| name.as_bytes()).collect::<Vec<_>>().join(&0xff).into()))
        };
        match tag {
            Tag::Database(database) => named(0, &[database]),
            Tag::Schema(database, schema) => named(1, &[database, schema]),
            Tag::Name(name) => named(2, &[name]),
            Tag::Place(database, schema, name) => named(3, &[database, schema, name]),
            Tag::PartName(name) => named(4, &[name]),
            Tag::Part(database, schema, name) => named(5, &[database, schema, name]),
            Tag::Oid(oid) => Label(6, oid, None),
            Tag::Hypertable(number) => Label(7, number, None),
            Tag::Hypertables(database) => named(8, &[database]),
            Tag::ChunkSchema(database, schema) => named(9, &[database, schema]),
            Tag::Role(name) => named(10, &[name]),
            Tag::Uses(oid) => Label(11, oid, None),
            Tag::Calls(database, schema, name) => named(12, &[database, schema, name]),
            Tag::Backup => Label(13, 0, None),
            Tag::Chunk(id) => Label(14, id.0, None),
            Tag::Replica(id) => Label(15, id.0, None),
            Tag::Word(word) => {
                let add = |sum: u32, byte: u8| sum.wrapping_mul(131).wrapping_add(byte.to_ascii_lowercase().into());
                Label(16, word.bytes().fold(0, add), None)
            }
            Tag::ChunkStem(stem) => named(17, &[stem]),
            Tag::Failed => Label(18, 0, None),
            Tag::Rules => Label(19, 0, None),
            Tag::Measurement(database, name) => named(30, &[database, name]),
            Tag::CallingMeasurements(database) => named(31, &[database]),
        }
    }

    fn starts_with(&self, prefix: &Label) -> bool {
        self.0 == prefix.0
            && self.2.as_ref().zip(prefix.2.as_ref()).is_some_and(|(own, prefix)| own.starts_with(prefix))
    }
}

pub trait Tagged: Clone {
    /// Reports the object's tags, which may repeat. It may leave out those of the elements that an `other` version of it has too,
    /// provided that it always does.
    fn tags(&self, other: Option<&Self>, add: &mut dyn FnMut(Tag<'_>));
}

impl<T: Tagged> Tagged for Arc<T> {
    fn tags(&self, other: Option<&Self>, add: &mut dyn FnMut(Tag<'_>)) {
        T::tags(self, other.map(|other| &**other), add);
    }
}

/// How often each object has each tag.
type Counts<K> = SharedMap<(Label, K), i32>;

#[derive(Clone)]
pub struct Indexed<K, V> {
    objects: SharedMap<K, V>,
    counts: Counts<K>,
    /// The object that `get_mut` has handed out last, in the version that `counts` still describes.
    edited: Option<Arc<(K, V)>>,
}

impl<K: Ord + Clone, V: Tagged> Indexed<K, V> {
    /// The objects with this tag, in the order of their keys.
    pub fn with<'a>(&'a self, tag: Tag<'_>) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V> {
        let (counts, label, mut last) = (self.current_counts(), Label::of(tag), None::<&K>);
        std::iter::from_fn(move || {
            let ((found, key), _) = counts.seek(|(own, key)| (own, Some(key)) <= (&label, last)).next()?;
            let object = (*found == label).then(|| self.objects.floor(key))??;
            if last.replace(object.0).is_some() {
                METRICS.catalog_steps.add(1);
            }
            Some(object)
        })
    }

    pub(crate) fn values_with<'a>(&'a self, tag: Tag<'_>) -> impl Iterator<Item = &'a V> + use<'a, K, V> {
        self.with(tag).map(|(_, object)| object)
    }

    pub(crate) fn keys_with(&self, tag: Tag<'_>) -> Vec<K> {
        self.with(tag).map(|(key, _)| key.clone()).collect()
    }

    /// The keys for all tags whose last name starts with that of `prefix`.
    pub(crate) fn keys_by_prefix(&self, prefix: Tag<'_>) -> Vec<K> {
        let (counts, prefix) = (self.current_counts(), Label::of(prefix));
        let found = counts.seek(|(own, _)| *own < prefix).take_while(|((own, _), _)| own.starts_with(&prefix));
        found.map(|((_, key), _)| key.clone()).collect()
    }

    /// The first object for each of those tags.
    pub(crate) fn firsts_by_prefix(&self, prefix: Tag<'_>) -> Vec<&V> {
        let (counts, prefix) = (self.current_counts(), Label::of(prefix));
        let first = counts.seek(|(own, _)| *own < prefix).next();
        let firsts = std::iter::successors(first, |((last, _), _)| counts.seek(|(own, _)| own <= last).next());
        firsts.take_while(|((own, _), _)| own.starts_with(&prefix)).map(|((_, key), _)| &self.objects[key]).collect()
    }

    /// The lowest name among the tags of this kind that is not before that of `start`.
    pub(crate) fn next_name(&self, start: Tag<'_>) -> Option<String> {
        let (counts, start) = (self.current_counts(), Label::of(start));
        let ((found, _), _) = counts.seek(|(own, _)| *own < start).next()?;
        found.2.as_deref().filter(|_| found.0 == start.0).map(|name| String::from_utf8_lossy(name).into_owned())
    }

    pub(crate) fn insert(&mut self, key: K, object: V) {
        self.settle();
        recount(&mut self.counts, &key, self.objects.get(&key), Some(&object));
        self.objects.insert(key, object);
    }

    pub(crate) fn remove<Q: Ord + ToOwned<Owned = K> + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.settle();
        let object = self.objects.remove(key)?;
        recount(&mut self.counts, &key.to_owned(), Some(&object), None);
        Some(object)
    }

    pub(crate) fn remove_with(&mut self, tag: Tag<'_>) {
        for key in self.keys_with(tag) {
            self.remove(&key);
        }
    }

    pub(crate) fn get_mut<Q: Ord + ToOwned<Owned = K> + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.settle();
        let object = self.objects.get_mut(key)?;
        self.edited = Some(Arc::new((key.to_owned(), object.clone())));
        Some(object)
    }

    pub(crate) fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        if !self.objects.contains_key(&key) {
            self.insert(key.clone(), V::default());
        }
        self.get_mut(&key).expect("it was inserted above")
    }

    /// Indexes the last edit. Lookups are right without this, but each repeats its work.
    pub(crate) fn settle(&mut self) {
        if let Some((key, former)) = self.edited.take().as_deref() {
            recount(&mut self.counts, key, Some(former), self.objects.get(key));
        }
    }

    fn current_counts(&self) -> Counts<K> {
        let mut counts = self.counts.clone();
        if let Some((key, former)) = self.edited.as_deref() {
            recount(&mut counts, key, Some(former), self.objects.get(key));
        }
        counts
    }
}

impl<K: Ord + Clone, V: Tagged> Indexed<K, Arc<V>> {
    pub(crate) fn edit_with(&mut self, tag: Tag<'_>, edit: impl Fn(&mut V)) {
        for key in self.keys_with(tag) {
            self.get_mut(&key).into_iter().map(Arc::make_mut).for_each(&edit);
        }
    }

    pub(crate) fn try_edit_with(
        &mut self,
        tag: Tag<'_>,
        edit: impl Fn(&mut V) -> proto::Result<()>,
    ) -> proto::Result<()> {
        self.keys_with(tag).iter().try_for_each(|key| self.get_mut(key).map(Arc::make_mut).map_or(Ok(()), &edit))
    }
}

fn recount<K: Ord + Clone, V: Tagged>(counts: &mut Counts<K>, key: &K, old: Option<&V>, new: Option<&V>) {
    let mut changes = BTreeMap::<Label, i32>::new();
    for (object, other, step) in [(old, new, -1), (new, old, 1)] {
        if let Some(object) = object {
            object.tags(other, &mut |tag| *changes.entry(Label::of(tag)).or_default() += step);
        }
    }
    for (label, change) in changes.into_iter().filter(|(_, change)| *change != 0) {
        let entry = (label, key.clone());
        match old.and_then(|_| counts.get(&entry)).unwrap_or(&0) + change {
            0 => counts.remove(&entry),
            count => counts.insert(entry, count),
        };
    }
}

impl<K, V> std::ops::Deref for Indexed<K, V> {
    type Target = SharedMap<K, V>;

    fn deref(&self) -> &SharedMap<K, V> {
        &self.objects
    }
}

impl<K, V> Default for Indexed<K, V> {
    fn default() -> Self {
        Indexed { objects: SharedMap::new(), counts: SharedMap::new(), edited: None }
    }
}

/// Equal objects have equal indexes, which the tests of this crate do not take on trust.
impl<K: Ord + Clone, V: Tagged + PartialEq> PartialEq for Indexed<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.objects == other.objects && (!cfg!(test) || self.current_counts() == other.current_counts())
    }
}

impl<K: std::fmt::Debug, V: std::fmt::Debug> std::fmt::Debug for Indexed<K, V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.objects.fmt(f)
    }
}

impl<K: Ord + Clone, V: Tagged> FromIterator<(K, V)> for Indexed<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(objects: I) -> Self {
        let mut all = Indexed::default();
        objects.into_iter().for_each(|(key, object)| all.insert(key, object));
        all
    }
}

impl<K: Serialize, V: Serialize> Serialize for Indexed<K, V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.objects.serialize(to)
    }
}

impl<'de, K: Deserialize<'de> + Ord + Clone, V: Deserialize<'de> + Tagged> Deserialize<'de> for Indexed<K, V> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        BTreeMap::<K, V>::deserialize(from).map(Indexed::from_iter)
    }
}
