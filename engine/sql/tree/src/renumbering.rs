//! Gives the objects that a tree names the oids which they have in another catalog.
//!
//! It works on the stored form of the tree, in which a type looks the same wherever it stands.

use crate::Stored;
use crate::json::{Root, STACK_BYTES, members};
use proto::{Error, Result, TableId};
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::Range;
use types::{PgType, UserType, derived_array_oid, element_of_derived};

/// The constants of these types are oids.
const OID_TYPES: [&str; 6] = ["Regclass", "Regtype", "Regproc", "Regprocedure", "Regnamespace", "Regrole"];

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Renumbering {
    /// The oids that the former catalog has given out. All others are the system's, and stay.
    pub former: Range<u32>,
    pub oids: BTreeMap<u32, u32>,
    /// By their former oids.
    pub types: BTreeMap<u32, UserType>,
}

impl Renumbering {
    /// An object without a counterpart gets 0, so that no unrelated object is taken for it.
    pub fn oid(&self, oid: u32) -> u32 {
        if let Some(element) = element_of_derived(oid) {
            return derived_array_oid(self.oid(element));
        }
        self.oids.get(&oid).copied().unwrap_or(if self.former.contains(&oid) { 0 } else { oid })
    }

    pub fn relation(&self, id: TableId) -> TableId {
        TableId(self.oid(id.0))
    }

    pub fn ty(&self, ty: &mut PgType) {
        match ty {
            PgType::Enum(own) | PgType::UserRange(own) | PgType::Row(own) => **own = self.user_type(own),
            PgType::Array(element) => self.ty(element),
            PgType::Composite(fields) => fields.iter_mut().for_each(|(_, ty)| self.ty(ty)),
            PgType::State(state) => state.value.iter_mut().for_each(|ty| self.ty(ty)),
            _ => {}
        }
    }

    pub fn user_type(&self, own: &UserType) -> UserType {
        self.types.get(&own.oid).cloned().unwrap_or_else(|| {
            let mut new = UserType { oid: self.oid(own.oid), array_oid: self.oid(own.array_oid), ..own.clone() };
            new.fields.iter_mut().flatten().for_each(|(_, ty)| self.ty(ty));
            new.domains.iter_mut().flatten().for_each(|domain| domain.oid = self.oid(domain.oid));
            if let Some(other) = &mut new.partner {
                (other.oid, other.array_oid) = (self.oid(other.oid), self.oid(other.array_oid));
            }
            new
        })
    }

    /// A text that could not be bound loses the marks with which it names objects by their oids.
    ///
    /// # Errors
    /// `55000` for a tree that this build cannot read.
    pub fn stored(&self, stored: &mut Stored) -> Result<()> {
        *stored = match stored.unbound() {
            Some(text) => Stored::text(UserType::shown(text).replace('\0', "")),
            None => Stored::new(self.tree(stored.expr()?)?, stored.columns())?,
        };
        Ok(())
    }

    /// A renumbered copy of an expression or a query.
    ///
    /// # Errors
    /// None for the types of this crate.
    pub fn tree<T: Root>(&self, tree: &T) -> Result<T> {
        let copied = stacker::grow(STACK_BYTES, || {
            let mut json = tree.to_value()?;
            self.visit(&mut json)?;
            T::from_value(json)
        });
        copied.map_err(|error| Error::internal(format!("a definition cannot be renumbered: {error}")))
    }

    fn visit(&self, node: &mut Value) -> serde_json::Result<()> {
        if node.get("array_oid").is_some() {
            *node = serde_json::to_value(self.user_type(&serde_json::from_value::<UserType>(node.take())?))?;
            return Ok(());
        }
        // Of a `Routine` or a `DomainRef`, a `StoredRelation` and a `Reader`.
        for pointer in ["/oid", "/Id/id", "/OwnerOf"] {
            if let Some(value) = node.pointer_mut(pointer)
                && let Some(oid) = value.as_u64()
            {
                *value = self.oid(oid as u32).into();
            }
        }
        let ty = node.pointer("/ty/Array").or(node.get("ty")).and_then(Value::as_str);
        if ty.is_some_and(|ty| OID_TYPES.contains(&ty))
            && let Some(Value::String(text)) = node.pointer_mut("/kind/Constant/Text")
        {
            *text = self.constant(text);
        }
        members(node).into_iter().try_for_each(|member| self.visit(member))
    }

    /// The text of an oid, or of an array of oids.
    fn constant(&self, text: &str) -> String {
        const SEPARATORS: [char; 3] = ['{', ',', '}'];
        let items = text.split_inclusive(SEPARATORS).map(|item| {
            let (number, separator) = item.split_at(item.trim_end_matches(SEPARATORS).len());
            number.parse::<u32>().map_or_else(|_| item.to_owned(), |oid| format!("{}{separator}", self.oid(oid)))
        });
        items.collect()
    }
}
