//! All roles of a catalog, and the roles that each of them holds. Those are computed once for each version of the roles.

use super::roles::{DATABASE_OWNER, Role, predefined_role};
use crate::Indexed;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A cache with more names than this starts again empty.
const CACHED_NAMES_MAX: usize = 100_000;

/// A role, and the roles that it reaches through memberships.
#[derive(Debug, Clone, Default)]
pub struct HeldRoles {
    names: Arc<Names>,
    /// Whether [`DATABASE_OWNER`] is among them too.
    pub(crate) owns_database: bool,
}

#[derive(Debug, Default)]
struct Names {
    in_order: Vec<Arc<str>>,
    all: BTreeSet<Arc<str>>,
}

impl Names {
    fn add(&mut self, name: &str) {
        let name = Arc::<str>::from(name);
        if self.all.insert(Arc::clone(&name)) {
            self.in_order.push(name);
        }
    }
}

impl HeldRoles {
    pub fn contains(&self, role: &str) -> bool {
        self.names.all.contains(role) || (self.owns_database && role == DATABASE_OWNER)
    }

    /// The role itself comes first, and nearer roles before others.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.names.in_order.iter().map(|name| &**name).chain(self.owns_database.then_some(DATABASE_OWNER))
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Reach {
    Memberships,
    /// It ends at roles with `NOINHERIT`.
    Inheritance,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Roles {
    all: Indexed<String, Arc<Role>>,
    #[serde(skip)]
    cache: Arc<RwLock<Cache>>,
}

#[derive(Default)]
struct Cache {
    /// By `Reach`.
    held: [BTreeMap<String, HeldRoles>; 2],
    names_count: usize,
}

impl Roles {
    /// The only way to change them. Earlier versions keep the cache.
    pub fn edit(&mut self) -> &mut Indexed<String, Arc<Role>> {
        self.cache = Arc::default();
        &mut self.all
    }

    pub fn settle(&mut self) {
        self.all.settle();
    }

    pub fn held_by(&self, role: &str, reach: Reach) -> HeldRoles {
        if let Some(held) = self.cache.read().held[reach as usize].get(role) {
            return held.clone();
        }
        let held = HeldRoles { names: Arc::new(self.reached_from(role, reach)), owns_database: false };
        let mut cache = self.cache.write();
        if cache.names_count > CACHED_NAMES_MAX {
            *cache = Cache::default();
        }
        cache.names_count += held.names.all.len();
        cache.held[reach as usize].insert(role.to_owned(), held.clone());
        held
    }

    fn reached_from(&self, role: &str, reach: Reach) -> Names {
        let (mut names, mut next) = (Names::default(), 0);
        names.add(role);
        while let Some(name) = names.in_order.get(next) {
            next += 1;
            let role = self.all.get(&**name).or_else(|| predefined_role(name));
            if let Some(role) = role.filter(|role| role.inherit || matches!(reach, Reach::Memberships)) {
                role.member_of.iter().for_each(|above| names.add(above));
            }
        }
        names
    }
}

impl std::ops::Deref for Roles {
    type Target = Indexed<String, Arc<Role>>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl PartialEq for Roles {
    fn eq(&self, other: &Roles) -> bool {
        self.all == other.all
    }
}

impl std::fmt::Debug for Roles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.all.fmt(f)
    }
}
