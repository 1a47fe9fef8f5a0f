//! Who may do what, as clients ask for it and as the catalogs show it.

use crate::acl;
use catalog::{CatalogState, Database, Grantee, Grants, Privilege, Relation, Right, Rights, Securable};
use definitions::TableDef;
use proto::{ColumnId, Error, NodeName, SqlState, TableId};
use std::collections::{BTreeMap, BTreeSet};

/// Of the catalogs; everybody reads the others.
pub const SUPERUSERS_ONLY: [&str; 13] = [
    "pg_authid",
    "pg_backend_memory_contexts",
    "pg_config",
    "pg_file_settings",
    "pg_hba_file_rules",
    "pg_ident_file_mappings",
    "pg_largeobject",
    "pg_replication_origin_status",
    "pg_shadow",
    "pg_shmem_allocations",
    "pg_statistic",
    "pg_statistic_ext_data",
    "pg_user_mapping",
];

/// Whether an error may show the role values of these columns. It could not select them if a column is not granted or
/// policies hide rows.
pub fn may_see_values(catalog: &CatalogState, role: &str, table: &TableDef, columns: &[ColumnId]) -> bool {
    !catalog.is_under_policies(role, table) && catalog.may_with_columns(role, table.id, Privilege::Select, columns)
}

/// The names of unique keys whose values a violation must not show. Data nodes report violations by the key's name and
/// know nothing of roles, so the keys are noted before rows are written.
#[derive(Debug, Clone, Default)]
pub struct HiddenKeys {
    names: BTreeSet<String>,
    /// The key of a row that no partition takes is hidden too.
    has_partition_keys: bool,
}

impl HiddenKeys {
    /// The role is about to write to the table.
    pub fn note(&mut self, catalog: &CatalogState, role: &str, table: &TableDef) {
        let columns = || table.columns.iter().map(|column| column.id).collect::<Vec<_>>();
        if table.is_partitioned() && !may_see_values(catalog, role, table, &columns()) {
            self.has_partition_keys = true;
            for below in catalog.tree(table.id) {
                self.names.extend(below.keys.iter().map(|key| key.name.clone()));
            }
        }
        let hidden = table.keys.iter().filter(|key| !may_see_values(catalog, role, table, &key.columns));
        self.names.extend(hidden.map(|key| key.name.clone()));
    }

    /// Removes the values from a violation of one of these keys.
    pub fn conceal(&self, mut error: Error) -> Error {
        if self.has_partition_keys && error.code == SqlState::CHECK_VIOLATION && error.violates().is_none() {
            error.detail = None;
        }
        if error.code == SqlState::UNIQUE_VIOLATION && error.violates().is_some_and(|key| self.names.contains(key)) {
            error.detail = None;
        }
        error
    }
}

/// Whether a role holds a privilege, or may give it to others. `object` is a kind and a name, which is an oid for relations,
/// functions and types of users. A `column` is the relation's oid and its place, with a dot between them.
pub fn has(
    catalog: &CatalogState,
    database: &str,
    role: &str,
    (object, name): (&str, &str),
    (privilege, to_grant): (&str, bool),
) -> bool {
    let is_superuser = catalog.is_superuser(role);
    let right = match privilege {
        "CONNECT" => Right::Connect,
        "TEMP" | "TEMPORARY" => Right::Temporary,
        "CREATE" => Right::Create,
        _ => Right::Usage,
    };
    match (object, to_grant) {
        ("rows", _) => {
            let table = name.parse().ok().and_then(|oid| catalog.table_by_id(TableId(oid)));
            table.is_none_or(|table| !catalog.is_under_policies(role, table))
        }
        _ if is_superuser => privilege != "RULE",
        ("role", true) => catalog
            .memberships(role)
            .iter()
            .any(|held| catalog.role(held).is_ok_and(|held| held.admin_of.contains(name))),
        ("role", false) if privilege == "MEMBER" => {
            let owner =
                catalog.database(database).ok().filter(|_| name == catalog::DATABASE_OWNER).map(|own| &own.owner);
            let held = catalog.memberships(role);
            held.contains(name) || owner.is_some_and(|owner| held.contains(owner))
        }
        ("role", false) => catalog.inherited_in(role, database).contains(name),
        ("schema", true) => catalog.owns_schema(role, database, name),
        ("schema", false) => catalog.may_in_schema(role, database, name, right),
        ("database", true) => catalog.database(name).is_ok_and(|database| catalog.acts_as(role, &database.owner)),
        ("database", false) => catalog.may_in_database(role, name, right),
        ("server", _) => catalog.node(&NodeName(name.to_owned())).is_ok_and(|node| match to_grant {
            true => catalog.acts_as(role, &node.owner),
            false => catalog.may_use_node(role, node),
        }),
        ("table" | "sequence" | "column" | "any column" | "function" | "type", _) => {
            let Some(privilege) = Privilege::named(privilege) else { return false };
            let is_read = matches!(privilege, Privilege::Select | Privilege::Execute);
            let of_system = !to_grant && (object == "type" || (is_read && !SUPERUSERS_ONLY.contains(&name)));
            has_granted(catalog, role, (object, name), privilege, to_grant).unwrap_or(of_system)
        }
        ("language", _) => !to_grant,
        _ => false,
    }
}

/// `None` for what is no user's.
fn has_granted(
    catalog: &CatalogState,
    role: &str,
    (kind, name): (&str, &str),
    privilege: Privilege,
    to_grant: bool,
) -> Option<bool> {
    let (oid, place) = name.split_once('.').map_or((name, None), |(oid, place)| (oid, place.parse::<usize>().ok()));
    let oid = oid.parse().ok()?;
    let object = match kind {
        "type" => catalog.owner_of(Securable::Type(oid)).map(|_| Securable::Type(oid))?,
        _ => securable(catalog, oid)?,
    };
    let has = |column| match to_grant {
        true => {
            catalog.owner_of(object).is_some_and(|owner| catalog.acts_as(role, owner))
                || catalog
                    .inherited(role)
                    .iter()
                    .any(|held| catalog.grants(object).may_pass_on(held, privilege, column))
        }
        false => catalog.may_on(role, object, privilege, column),
    };
    let columns = (0..).map_while(|place| column_at(catalog, object, place));
    Some(
        has(place.and_then(|place| column_at(catalog, object, place)))
            || (kind == "any column" && columns.map(Some).any(has)),
    )
}

fn securable(catalog: &CatalogState, oid: u32) -> Option<Securable> {
    [Securable::Relation(TableId(oid)), Securable::Function(oid)]
        .into_iter()
        .find(|object| catalog.owner_of(*object).is_some())
}

fn column_at(catalog: &CatalogState, object: Securable, place: usize) -> Option<ColumnId> {
    let Securable::Relation(id) = object else { return None };
    catalog.relation_by_id(id)?.column_names().get(place).map(|(id, _)| *id)
}

/// As `relacl` and `proacl` show it, or with a place `attacl`; `None` where nothing was granted or revoked.
pub fn granted_acl(catalog: &CatalogState, oid: u32, place: Option<usize>) -> Option<Vec<String>> {
    acl_of(catalog, securable(catalog, oid)?, place)
}

/// As [`granted_acl`], for `typacl`. A row type has the oid of its relation.
pub fn type_acl(catalog: &CatalogState, oid: u32) -> Option<Vec<String>> {
    acl_of(catalog, Securable::Type(oid), None)
}

fn acl_of(catalog: &CatalogState, object: Securable, place: Option<usize>) -> Option<Vec<String>> {
    let (owner, grants) = (catalog.owner_of(object)?, catalog.grants(object));
    let (all, usual) = match object {
        Securable::Type(_) => (acl::all_letters('T'), Grants::of_new_type()),
        Securable::Function(_) => (acl::all_letters('f'), Grants::of_new_function()),
        Securable::Relation(id) if matches!(catalog.relation_by_id(id), Some(Relation::Sequence(_))) => {
            (acl::all_letters('s'), Grants::default())
        }
        Securable::Relation(_) => (acl::all_letters('r'), Grants::default()),
    };
    if *grants == usual {
        return None;
    }
    let column = match place {
        Some(place) => Some(column_at(catalog, object, place)?),
        None => None,
    };
    let mut held = BTreeMap::<_, String>::new();
    for one in all.chars() {
        for grant in grants
            .0
            .iter()
            .filter(|grant| !grant.is_withheld && grant.column == column && letter(grant.privilege) == one)
        {
            let letters = held.entry((&grant.grantor, name_of(&grant.grantee))).or_default();
            letters.extend([one].into_iter().chain(grant.is_grantable.then_some('*')));
        }
    }
    let withheld = grants.0.iter().filter(|grant| grant.is_withheld && column.is_none());
    let withheld = withheld.map(|grant| letter(grant.privilege)).collect::<Vec<_>>();
    if held.is_empty() && withheld.is_empty() && usual.0.is_empty() {
        return None;
    }
    let kept = all.chars().filter(|one| column.is_none() && !withheld.contains(one)).collect::<String>();
    let others = held
        .iter()
        .map(|((grantor, grantee), letters)| acl::item(grantee, letters, grantor.as_deref().unwrap_or(owner)));
    let mut items =
        (!kept.is_empty()).then(|| acl::item(owner, &kept, owner)).into_iter().chain(others).collect::<Vec<_>>();
    if !usual.0.is_empty() {
        // A function or a type had the item for everybody first.
        items.sort_by_key(|item| !item.starts_with('='));
    }
    Some(items)
}

pub fn name_of(grantee: &Grantee) -> &str {
    match grantee {
        Grantee::Public => "",
        Grantee::Role(name) => name,
    }
}

/// Role, schema, kind of object, and what is granted on those that it makes.
pub fn default_acls(database: &Database) -> Vec<(String, Option<String>, char, Vec<String>)> {
    let mut groups =
        database.private_makers.iter().map(|maker| ((maker, &None, 'f'), Vec::new())).collect::<BTreeMap<_, _>>();
    groups.extend(database.private_type_makers.iter().map(|maker| ((maker, &None, 'T'), Vec::new())));
    for grant in database.default_grants.iter() {
        let kind = match (grant.privilege, grant.of_sequences) {
            _ if grant.of_types => 'T',
            (Privilege::Execute, _) => 'f',
            (_, true) => 'S',
            (_, false) => 'r',
        };
        groups.entry((&grant.maker, &grant.schema, kind)).or_default().push((&grant.grantee, letter(grant.privilege)));
    }
    let row = |((maker, schema, kind), granted): ((&String, &Option<String>, char), Vec<_>)| {
        let all = acl::all_letters(if kind == 'S' { 's' } else { kind });
        let mut items = listed(maker, all, granted.into_iter());
        if schema.is_some() {
            // In a schema these are added to what holds everywhere, where the owner's are.
            items.remove(0);
        } else if matches!(kind, 'f' | 'T') && !database.private_makers_of(kind == 'T').contains(maker) {
            items.insert(0, acl::item("", all, maker));
        }
        (maker.clone(), schema.clone(), kind, items)
    };
    groups.into_iter().map(row).collect()
}

/// Who may do what, as `nspacl` and `datacl` show it.
pub(crate) fn rights_acl(owner: &str, rights: &Rights, letters: &[(Right, char)]) -> Vec<String> {
    let granted = rights.iter().filter_map(|(grantee, right)| {
        let (_, letter) = letters.iter().find(|(known, _)| known == right)?;
        Some((grantee, *letter))
    });
    let order = letters.iter().map(|(_, letter)| *letter).collect::<String>();
    let kept = letters.iter().filter(|(right, _)| !right.is_withheld_in(rights)).map(|(_, letter)| *letter);
    let kept = kept.collect::<String>();
    let own = (!kept.is_empty()).then(|| acl::item(owner, &kept, owner));
    own.into_iter().chain(listed(owner, &order, granted).into_iter().skip(1)).collect()
}

/// The owner has all letters, others those that were granted.
pub fn listed<'a>(owner: &str, all: &str, granted: impl Iterator<Item = (&'a Grantee, char)>) -> Vec<String> {
    let mut held = BTreeMap::<&Grantee, String>::new();
    granted.for_each(|(grantee, letter)| held.entry(grantee).or_default().push(letter));
    let others = held.into_iter().map(|(grantee, letters)| {
        let letters = all.chars().filter(|letter| letters.contains(*letter)).collect::<String>();
        acl::item(name_of(grantee), &letters, owner)
    });
    std::iter::once(acl::item(owner, all, owner)).chain(others).collect()
}

fn letter(privilege: Privilege) -> char {
    match privilege {
        Privilege::Select => 'r',
        Privilege::Insert => 'a',
        Privilege::Update => 'w',
        Privilege::Delete => 'd',
        Privilege::Truncate => 'D',
        Privilege::References => 'x',
        Privilege::Trigger => 't',
        Privilege::Usage => 'U',
        Privilege::Execute => 'X',
    }
}
