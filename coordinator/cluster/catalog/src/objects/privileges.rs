//! What can be granted, on what, and to whom.

use super::memberships::HeldRoles;
use definitions::SharedSet;
use proto::{ColumnId, Error, Result, SqlState, TableId};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Grantee {
    Public,
    Role(String),
}

impl Grantee {
    /// `None` for everybody. Grantees are ordered as these are.
    pub(crate) fn name(&self) -> Option<&str> {
        if let Grantee::Role(name) = self { Some(name) } else { None }
    }
}

/// The entries for one grantee, in a set that is ordered by grantee.
fn granted_to<'a, T: Ord + Clone>(
    all: &'a SharedSet<T>,
    grantee: fn(&T) -> &Grantee,
    name: Option<&'a str>,
) -> impl Iterator<Item = &'a T> {
    all.seek(|entry| grantee(entry).name() < name).take_while(move |entry| grantee(entry).name() == name)
}

/// Whether such a set has a wanted entry for everybody or for one of the roles. It walks the roles and the entries in step. Either
/// walk alone gives the answer, so this costs only the shorter one.
pub(crate) fn is_granted<T: Ord + Clone>(
    all: &SharedSet<T>,
    grantee: fn(&T) -> &Grantee,
    roles: &HeldRoles,
    is_wanted: impl Fn(&T) -> bool,
) -> bool {
    [None].into_iter().chain(roles.iter().map(Some)).zip(all).any(|(name, entry)| {
        (is_wanted(entry) && grantee(entry).name().is_none_or(|name| roles.contains(name)))
            || granted_to(all, grantee, name).any(&is_wanted)
    })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Privilege {
    Select,
    Insert,
    Update,
    Delete,
    Truncate,
    References,
    Trigger,
    /// Of a sequence or a type.
    Usage,
    /// Of a function.
    Execute,
}

impl Privilege {
    pub const OF_TABLES: [Privilege; 7] = [
        Privilege::Select,
        Privilege::Insert,
        Privilege::Update,
        Privilege::Delete,
        Privilege::Truncate,
        Privilege::References,
        Privilege::Trigger,
    ];
    pub const OF_COLUMNS: [Privilege; 4] =
        [Privilege::Select, Privilege::Insert, Privilege::Update, Privilege::References];
    pub const OF_SEQUENCES: [Privilege; 3] = [Privilege::Select, Privilege::Update, Privilege::Usage];

    /// As GRANT names it.
    pub fn name(self) -> &'static str {
        match self {
            Privilege::Select => "select",
            Privilege::Insert => "insert",
            Privilege::Update => "update",
            Privilege::Delete => "delete",
            Privilege::Truncate => "truncate",
            Privilege::References => "references",
            Privilege::Trigger => "trigger",
            Privilege::Usage => "usage",
            Privilege::Execute => "execute",
        }
    }

    /// In any case.
    pub fn named(name: &str) -> Option<Privilege> {
        let mut all = Privilege::OF_TABLES.into_iter().chain([Privilege::Usage, Privilege::Execute]);
        all.find(|privilege| privilege.name().eq_ignore_ascii_case(name))
    }
}

/// Formats before 13 have an array of the first two.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Grant {
    pub grantee: Grantee,
    pub privilege: Privilege,
    /// `None`: on the whole.
    #[serde(default)]
    pub column: Option<ColumnId>,
    /// `None`: the owner, whoever that is.
    #[serde(default)]
    pub grantor: Option<String>,
    /// `WITH GRANT OPTION`.
    #[serde(default)]
    pub is_grantable: bool,
    /// The entry grants nothing. It says that the privilege was revoked from the owner, whoever that is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_withheld: bool,
}

impl Grant {
    /// By the owner, on the whole.
    pub fn plain(grantee: Grantee, privilege: Privilege) -> Grant {
        Grant { grantee, privilege, column: None, grantor: None, is_grantable: false, is_withheld: false }
    }

    /// The entry that takes a privilege from the owner. It names no role, so it also applies to the next owner.
    pub fn withheld(privilege: Privilege) -> Grant {
        Grant { is_withheld: true, ..Grant::plain(Grantee::Public, privilege) }
    }

    fn covers(&self, privilege: Privilege, column: Option<ColumnId>) -> bool {
        !self.is_withheld && self.privilege == privilege && (self.column.is_none() || self.column == column)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Securable {
    Relation(TableId),
    Function(u32),
    /// A type, a domain, or the row type of a relation.
    Type(u32),
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Grants(pub SharedSet<Grant>);

impl Grants {
    /// Of a function on which nothing was granted or revoked.
    pub fn of_new_function() -> Grants {
        Grants(SharedSet::from_iter([Grant::plain(Grantee::Public, Privilege::Execute)]))
    }

    /// Of a type on which nothing was granted or revoked.
    pub fn of_new_type() -> Grants {
        Grants(SharedSet::from_iter([Grant::plain(Grantee::Public, Privilege::Usage)]))
    }

    /// Whether one of the roles has it, on the whole or on this column.
    pub fn allow(&self, roles: &HeldRoles, privilege: Privilege, column: Option<ColumnId>) -> bool {
        is_granted(&self.0, |grant| &grant.grantee, roles, |grant| grant.covers(privilege, column))
    }

    /// Whether the privilege was revoked from the owner.
    pub fn withhold(&self, privilege: Privilege) -> bool {
        self.0.contains(&Grant::withheld(privilege))
    }

    /// Whether the role itself has the grant option.
    pub fn may_pass_on(&self, role: &str, privilege: Privilege, column: Option<ColumnId>) -> bool {
        self.to(None).chain(self.to(Some(role))).any(|grant| grant.is_grantable && grant.covers(privilege, column))
    }

    /// Those for this role, or for everybody.
    pub fn to<'a>(&'a self, name: Option<&'a str>) -> impl Iterator<Item = &'a Grant> {
        granted_to(&self.0, |grant| &grant.grantee, name)
    }

    pub fn names(&self, role: &str) -> bool {
        let is_named = |grant: &Grant| matches!(&grant.grantee, Grantee::Role(name) if name == role);
        self.0.iter().any(|grant| is_named(grant) || grant.grantor.as_deref() == Some(role))
    }

    pub(crate) fn add(&mut self, grant: &Grant) {
        let [bare, grantable] = [false, true].map(|is_grantable| Grant { is_grantable, ..grant.clone() });
        if grant.is_grantable {
            self.0.remove(&bare);
        }
        if !self.0.contains(&grantable) {
            self.0.insert(grant.clone());
        }
    }

    /// With `is_grantable` only the option goes. What goes on the whole goes on the columns too.
    pub(crate) fn remove(&mut self, revoked: &Grant, cascade: bool) -> Result<()> {
        if revoked.is_withheld {
            self.0.remove(revoked);
            return Ok(());
        }
        let is_meant = |grant: &&Grant| {
            !grant.is_withheld && grant.grantor == revoked.grantor && revoked.covers(grant.privilege, grant.column)
        };
        let (mut left, mut loses_option) = (self.clone(), false);
        for grant in self.to(revoked.grantee.name()).filter(is_meant) {
            left.0.remove(grant);
            left.0.extend(revoked.is_grantable.then(|| Grant { is_grantable: false, ..grant.clone() }));
            loses_option |= grant.is_grantable;
        }
        let (proven, unproven) =
            if loses_option { Grants::proven(left.0.iter().cloned().collect()) } else { (left, Vec::new()) };
        if !unproven.is_empty() && !cascade {
            let error = Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, "dependent privileges exist");
            return Err(error.hint("Use CASCADE to revoke them too."));
        }
        *self = proven;
        Ok(())
    }

    /// The grants whose chain of grantors leads to the owner, and the others.
    pub(crate) fn proven(mut unproven: Vec<Grant>) -> (Grants, Vec<Grant>) {
        let mut proven = Grants::default();
        while let Some(at) = unproven.iter().position(|grant| proven.entitle(grant)) {
            proven.0.insert(unproven.swap_remove(at));
        }
        (proven, unproven)
    }

    pub(crate) fn entitle(&self, grant: &Grant) -> bool {
        grant.grantor.as_ref().is_none_or(|grantor| self.may_pass_on(grantor, grant.privilege, grant.column))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Right {
    /// To a database.
    Connect,
    /// Make temporary tables.
    Temporary,
    /// Schemas in a database, all else in a schema.
    Create,
    /// Of what is in a schema.
    Usage,
    /// `EXECUTE` on `seriatim.load_rules` in a database.
    LoadRules,
    /// This and the following ones grant nothing: see [`Right::withheld`].
    OwnerLacksConnect,
    OwnerLacksTemporary,
    OwnerLacksCreate,
    OwnerLacksUsage,
}

impl Right {
    /// The entry which says that the right was revoked from the owner. It names no role, so it also applies to the next owner.
    pub fn withheld(self) -> Option<(Grantee, Right)> {
        let lack = match self {
            Right::Connect => Right::OwnerLacksConnect,
            Right::Temporary => Right::OwnerLacksTemporary,
            Right::Create => Right::OwnerLacksCreate,
            Right::Usage => Right::OwnerLacksUsage,
            _ => return None,
        };
        Some((Grantee::Public, lack))
    }

    pub fn is_withheld_in(self, rights: &Rights) -> bool {
        self.withheld().is_some_and(|entry| rights.contains(&entry))
    }
}

/// Beside those of the owner.
pub type Rights = SharedSet<(Grantee, Right)>;

/// A privilege on objects that a role will make.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DefaultGrant {
    pub maker: String,
    /// `None`: wherever they are made.
    pub schema: Option<String>,
    /// Without this and `of_types`, it is for tables and views, or with `Privilege::Execute` for functions.
    pub of_sequences: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub of_types: bool,
    pub grantee: Grantee,
    pub privilege: Privilege,
}

impl DefaultGrant {
    /// What everybody gets on the maker's functions or types, unless it is among the [`crate::Database::private_makers_of`] these.
    pub fn for_everybody(maker: &str, of_types: bool) -> DefaultGrant {
        let (maker, privilege) = (maker.to_owned(), if of_types { Privilege::Usage } else { Privilege::Execute });
        DefaultGrant { maker, schema: None, of_sequences: false, of_types, grantee: Grantee::Public, privilege }
    }
}

/// What was granted to the role itself.
pub fn rights_of<'a>(rights: Option<&'a Rights>, role: &'a str) -> impl Iterator<Item = Right> {
    rights.into_iter().flat_map(move |all| granted_to(all, |(grantee, _)| grantee, Some(role))).map(|(_, right)| *right)
}

pub fn everybody<const N: usize>(rights: [Right; N]) -> Rights {
    rights.into_iter().map(|right| (Grantee::Public, right)).collect()
}
