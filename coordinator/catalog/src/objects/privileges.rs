//! What can be granted, on what, and to whom.

use proto::{ColumnId, Error, Result, SqlState, TableId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Grantee {
    Public,
    Role(String),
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
    /// Of a sequence.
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
}

impl Grant {
    /// By the owner, on the whole.
    pub fn plain(grantee: Grantee, privilege: Privilege) -> Grant {
        Grant { grantee, privilege, column: None, grantor: None, is_grantable: false }
    }

    fn covers(&self, privilege: Privilege, column: Option<ColumnId>) -> bool {
        self.privilege == privilege && (self.column.is_none() || self.column == column)
    }

    fn is_for(&self, roles: &[String]) -> bool {
        match &self.grantee {
            Grantee::Public => true,
            Grantee::Role(name) => roles.contains(name),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Securable {
    Relation(TableId),
    Function(u32),
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Grants(pub BTreeSet<Grant>);

impl Grants {
    /// Of a function on which nothing was granted or revoked.
    pub fn of_new_function() -> Grants {
        Grants([Grant::plain(Grantee::Public, Privilege::Execute)].into())
    }

    /// Whether one of the roles has it, on the whole or on this column.
    pub fn allow(&self, roles: &[String], privilege: Privilege, column: Option<ColumnId>) -> bool {
        self.0.iter().any(|grant| grant.covers(privilege, column) && grant.is_for(roles))
    }

    /// The first of the roles that may pass it on.
    pub fn grantor<'a>(
        &self,
        roles: &'a [String],
        privilege: Privilege,
        column: Option<ColumnId>,
    ) -> Option<&'a String> {
        let passes = |role: &&String| {
            let is_option = |grant: &&Grant| grant.is_grantable && grant.covers(privilege, column);
            self.0.iter().filter(is_option).any(|grant| grant.is_for(std::slice::from_ref(role)))
        };
        roles.iter().find(passes)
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
        let is_meant = |grant: &Grant| {
            (&grant.grantee, &grant.grantor) == (&revoked.grantee, &revoked.grantor)
                && revoked.covers(grant.privilege, grant.column)
        };
        let left = self.0.iter().filter_map(|grant| match is_meant(grant) {
            true => revoked.is_grantable.then(|| Grant { is_grantable: false, ..grant.clone() }),
            false => Some(grant.clone()),
        });
        let (proven, unproven) = Grants::proven(left.collect());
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
        grant.grantor.is_none() || self.grantor(grant.grantor.as_slice(), grant.privilege, grant.column).is_some()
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
}

/// Beside those of the owner.
pub type Rights = BTreeSet<(Grantee, Right)>;

/// A privilege on relations that a role will make.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DefaultGrant {
    pub maker: String,
    /// `None`: wherever they are made.
    pub schema: Option<String>,
    /// Else tables and views, or with `Privilege::Execute` functions.
    pub of_sequences: bool,
    pub grantee: Grantee,
    pub privilege: Privilege,
}

pub fn everybody<const N: usize>(rights: [Right; N]) -> Rights {
    rights.into_iter().map(|right| (Grantee::Public, right)).collect()
}
