//! Random changes. After each, the indexes must equal rebuilt ones, and lookups must find what a walk over the catalog finds.

use crate::testing::{WEEK_US, conditions};
use crate::tests::{chunk, empty, node, retention, view};
use crate::*;
use definitions::partition::{Bound, KeyItem, Literal, Scheme, Strategy};
use definitions::{ChunkDef, IndexDef, TableDef};
use dice::Dice;
use proto::{ChunkId, ColumnId, ColumnPredicate, CommitSeq, PredicateKind, ReplicaId, Scalar, TableId, TimeRanges};
use std::collections::BTreeSet;
use std::sync::Arc;
use types::PgType;

const DATABASE: &str = "postgres";
/// Of roles, schemas, relations and indexes alike, so that they collide.
const NAMES: [&str; 6] = ["a", "ab", "b", "c", "d", "public"];

#[test]
fn lookups_find_what_a_walk_finds() {
    let dice = Dice::from_environment();
    for _ in 0..dice::rounds() {
        let mut catalog = empty();
        catalog.apply_commit(CommitSeq(1), &["dn1", "dn2"].map(|name| CatalogChange::AddNode(node(name)))).unwrap();
        for oid in 20_000..21_000 {
            let before = catalog.clone();
            let Some(change) = random_change(&catalog, oid, &dice) else { continue };
            if catalog.apply(&change).is_err() {
                assert!(catalog == before, "{change:?} has left a trace");
                continue;
            }
            let rebuilt: CatalogState = serde_json::from_str(&serde_json::to_string(&catalog).unwrap()).unwrap();
            assert!(catalog == rebuilt, "an index is wrong after {change:?}");
            check_relations(&catalog);
            check_roles(&catalog);
            check_partitions(&catalog, &dice);
            check_chunks(&catalog, &before, &dice);
        }
    }
}

fn random_change(catalog: &CatalogState, oid: u32, dice: &Dice) -> Option<CatalogChange> {
    use CatalogChange as C;
    let [name, other, role] = [(); 3].map(|()| dice.pick(&NAMES).to_owned());
    let (database, grantee) = (DATABASE.to_owned(), Grantee::Role(role.clone()));
    let table = dice.choose(catalog.tables.keys().copied());
    let relation = dice.choose(catalog.tables.keys().chain(catalog.views.keys()).copied());
    let (stored, sequence) = (dice.choose(catalog.all_chunks()), dice.choose(catalog.sequences()));
    let grant = Grant {
        is_grantable: dice.one_in(2),
        grantor: dice.percent(30).then(|| other.clone()),
        ..Grant::plain(grantee.clone(), Privilege::Select)
    };
    Some(match dice.below(44) {
        0 => C::CreateRole(Role::new(oid, &role)),
        1 => C::DropRole(role),
        2 | 3 => C::GrantRole { role, member: other },
        4 => C::RevokeRole { role, member: other },
        5 => C::AlterRole {
            name,
            alteration: RoleAlteration {
                inherit: Some(dice.one_in(2)),
                login: Some(dice.one_in(2)),
                ..Default::default()
            },
        },
        6 => C::CreateSchema {
            database,
            name,
            schema: Schema { oid, owner: role, relations: Default::default(), comment: None, rights: None },
        },
        7 => C::RenameSchema { database, name, to: other },
        8 => C::SetRight { database, schema: Some(name), grantee, right: Right::Usage, held: dice.one_in(2) },
        9..=11 => C::CreateTable(TableDef { name, schema: other, ..conditions(oid, &["dn1"]) }),
        12 => C::DropTable(table?),
        13 => C::CreateView(ViewDef { schema: other, ..view(oid, &name, &[relation?.0]) }),
        14 => C::DropView(relation?),
        15 => C::RenameRelation { relation: relation?, name },
        16 => C::SetOwner { relation: relation?, owner: role },
        17 => C::AddIndex { table: table?, index: IndexDef::new(oid, name, Vec::new()) },
        18 => C::DropIndex { table: table?, index: name },
        19 | 20 => C::AddGrant { object: Securable::Relation(relation?), grant },
        21 => C::RemoveGrant { object: Securable::Relation(relation?), grant, cascade: true },
        22 => C::AddJob(Job { table: Some(table?), ..retention(oid) }),
        23 => C::CreateSequence(SequenceDef {
            id: TableId(oid),
            database,
            schema: other,
            name,
            owner: role,
            ty: PgType::Int8,
            start: 1,
            increment: 1,
            min: 1,
            max: 9,
            cycle: false,
            cache: 1,
            owned_by: Some((table?, ColumnId(2))),
            is_identity: false,
            position: SequencePosition { last: 1, is_called: false },
            comment: None,
        }),
        24 => {
            let alteration =
                ColumnAlteration { default: Some(sequence?.default(&PgType::Int4).ok()), ..Default::default() };
            C::AlterColumn { table: table?, column: ColumnId(2), alteration }
        }
        25 => C::DropChunk { table: stored?.table, chunk: stored?.id },
        26 => C::MarkChunk { table: stored?.table, chunk: stored?.id, compressed: dice.one_in(2) },
        27 => ReplicaChange::Add { node: "dn2".into(), instead_of: None }.of(stored?, ReplicaId(oid)),
        28 => ReplicaChange::Remove.of(stored?, stored?.replicas.last()?.id),
        29 => C::Truncate(table?),
        30 => {
            let (schema, privilege) = (dice.percent(70).then_some(name), Privilege::Select);
            let grant = DefaultGrant { maker: other, schema, of_sequences: false, of_types: false, grantee, privilege };
            C::SetDefaultGrant { database, grant, held: dice.one_in(2) }
        }
        31 | 32 => {
            let mut new = TableDef { name, schema: other, hypertable: None, ..conditions(oid, &["dn1"]) };
            let scheme = Scheme::new(Strategy::Range, vec![KeyItem::Column(ColumnId(2))], true);
            new.partition.scheme = dice.percent(30).then(|| Arc::new(scheme));
            C::CreateTable(new)
        }
        33..=37 => {
            let (parent, start) = (dice.choose(catalog.tables().filter(|it| it.is_partitioned()))?.id, dice.below(12));
            let [from, to] =
                [start, start + 2].map(|it: i32| vec![Literal::new(it.to_string(), &PgType::Int4).unwrap()]);
            let bound = if start == 0 { Bound::Default } else { Bound::Range { from, to } };
            C::Partition(table?, PartitionChange::Attach { parent, bound })
        }
        38 => C::Partition(table?, PartitionChange::Detach),
        _ if catalog.tables[&table?].is_partitioned() => return None,
        _ => {
            let new = chunk(oid, dice.below(8) * WEEK_US, dice.below(2));
            C::AddChunk(Arc::new(ChunkDef { table: table?, created_us: dice.below(5), ..ChunkDef::clone(&new) }))
        }
    })
}

fn check_relations(catalog: &CatalogState) {
    for (schema, name) in NAMES.into_iter().flat_map(|schema| NAMES.map(|name| (schema, name))) {
        let mut indexes = catalog.tables().filter(|table| table.schema == schema).flat_map(|table| &table.indexes);
        assert_eq!(catalog.has_key(DATABASE, schema, name), indexes.any(|index| index.name == name));
    }
    for &id in catalog.tables.keys().chain(catalog.views.keys()).chain(catalog.sequences.keys()) {
        let object = Object::Relation(id);
        let views = catalog.views().filter(|view| view.query.reads().contains(&id)).map(Relation::View);
        assert_eq!(catalog.dependent_views(object), Vec::from_iter(views));
        assert_eq!(
            catalog.dependent_parts(object),
            Vec::from_iter(catalog.tables().flat_map(|table| object.dependents_in(table)))
        );
        let owned = catalog.sequences().filter(|sequence| sequence.owned_by.is_some_and(|(table, _)| table == id));
        assert!(catalog.owned_sequences(id, None).iter().eq(owned));
        assert!(catalog.jobs_with(Tag::Uses(id.0)).eq(catalog.jobs().filter(|job| job.table == Some(id))));
    }
}

fn reaches(catalog: &CatalogState, member: &str, role: &str, must_inherit: bool) -> bool {
    let passing = catalog.role(member).ok().filter(|member| member.inherit || !must_inherit);
    member == role
        || passing.iter().flat_map(|it| &it.member_of).any(|above| reaches(catalog, above, role, must_inherit))
}

fn check_roles(catalog: &CatalogState) {
    let is_member = |member: &str, role: &str| reaches(catalog, member, role, false);
    for role in NAMES {
        let is_related = |other: &str| is_member(role, other) || is_member(other, role);
        for other in NAMES {
            assert_eq!(catalog.memberships(role).contains(other), is_member(role, other));
            let is_person = |it: &Role| it.login || catalog.roles().all(|any| !any.member_of.contains(&it.name));
            let mut behind = catalog.roles().filter(|it| is_member(&it.name, other) && is_person(it));
            assert_eq!(catalog.trusts(role, other), is_related(other) && behind.all(|it| is_related(&it.name)));
        }
        let defaults = &catalog.databases[DATABASE].default_grants;
        assert!(
            defaults.naming(role).eq(defaults.iter().filter(|it| it.maker == role || it.grantee.name() == Some(role)))
        );
        let objects = catalog.grants.keys().map(|id| Securable::Relation(*id)).collect::<Vec<_>>();
        for &object in &objects {
            let grants = catalog.grants(object);
            let mut holders = grants.0.iter().filter_map(|grant| grant.grantee.name()).chain(catalog.owner_of(object));
            assert_eq!(
                catalog.may_on(role, object, Privilege::Select, None),
                holders.any(|holder| reaches(catalog, role, holder, true))
            );
            assert!(grants.0.iter().all(|grant| grants.entitle(grant)));
        }
        assert!(catalog.granted(DATABASE, role).eq(objects.into_iter().filter(|it| catalog.grants(*it).names(role))));
        assert!(catalog.tables_with(Tag::Role(role)).eq(catalog.tables().filter(|table| table.owner == role)));
    }
}

fn check_chunks(catalog: &CatalogState, before: &CatalogState, dice: &Dice) {
    let find = |catalog: &CatalogState, id: ChunkId| catalog.all_chunks().find(|chunk| chunk.id == id).cloned();
    let all = || catalog.all_chunks().chain(before.all_chunks());
    let ids = all().map(|chunk| (chunk.table, chunk.id)).collect::<BTreeSet<_>>();
    let versions = ids.iter().map(|(_, id)| (find(before, *id), find(catalog, *id)));
    assert_eq!(catalog.changed_chunks(before), Vec::from_iter(versions.filter(|(old, new)| old != new)));
    for chunk in all() {
        let now = find(catalog, chunk.id);
        assert_eq!(catalog.chunk_by_oid(chunk.id.oid()), now.as_ref());
        for replica in &chunk.replicas {
            assert_eq!(
                catalog.chunk_of_replica(replica.id),
                now.as_ref().filter(|now| now.replica(replica.id).is_some())
            );
        }
    }
    let has_others = |id: &TableId| {
        let [old, new] = [before, catalog].map(|it| BTreeSet::from_iter(it.chunks_in(*id).map(|chunk| chunk.id)));
        old != new
    };
    let tables = catalog.tables.keys().chain(before.tables.keys()).copied();
    assert_eq!(catalog.tables_with_other_chunks(before), BTreeSet::from_iter(tables.filter(has_others)));
    for table in catalog.tables() {
        let own = catalog.chunks(table.id);
        assert!(own.uncompressed().eq(own.iter().filter(|chunk| !chunk.compressed)));
        assert!(own.iter().filter(|chunk| (1..=3).contains(&chunk.created_us)).eq(own.created_between(1, 3)));
        assert!(own.newest().eq(Vec::from_iter(own.by_id().values()).into_iter().rev()));
        let (indexed, listed) =
            (catalog.table_chunks(table), definitions::TableChunks::from_iter(catalog.chunks_in(table.id).cloned()));
        let [a, b, c, d] = [(); 4].map(|()| dice.between(-1..10) * WEEK_US + dice.between(-1..2));
        let bounds =
            [TimeRanges::between(a, b).union(&TimeRanges::between(c, c + 1)), TimeRanges::between(i64::MIN, d)];
        assert_eq!(indexed.matching(&bounds, |_| true), listed.matching(&bounds, |_| true));
        assert_eq!(indexed.times(), listed.times());
    }
}

/// A range of keys must reach the chunks that each of its keys reaches.
fn check_partitions(catalog: &CatalogState, dice: &Dice) {
    for table in catalog.tables() {
        let Some(scheme) = &table.partition.scheme else { continue };
        let surviving = |kind| scheme.surviving(table, &[ColumnPredicate { column: ColumnId(2), kind }]);
        let min: i64 = dice.between(-1..14);
        let max = dice.between(min..15);
        let found = surviving(PredicateKind::Range { min: Some(Scalar::Int(min)), max: Some(Scalar::Int(max)) });
        assert_eq!(found, surviving(PredicateKind::OneOf((min..=max).map(Scalar::Int).collect())));
        let expected = catalog.chunks_in(table.id).filter(|chunk| found.contains(&chunk.table));
        assert!(expected.eq(&catalog.table_chunks(table).of_partitions(&found)));
    }
}
