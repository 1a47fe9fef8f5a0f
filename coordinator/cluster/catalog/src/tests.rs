//! What a catalog accepts, refuses and remembers.

use super::*;
use crate::testing::{WEEK_US, conditions};
use definitions::{ChunkDef, ColumnDef, Compression, KeyDef, KeyKind, Ordering, SpaceDimension, TableDef};
use proto::{ChunkId, ClusterId, ColumnId, CommitSeq, NodeName, SlotSet, SqlState, TableId, TimeRange};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) fn node(name: &str) -> NodeDef {
    NodeDef {
        oid: 16_384,
        name: name.into(),
        owner: "postgres".to_owned(),
        host: "localhost".to_owned(),
        port: 5435,
        database: "postgres".to_owned(),
        incarnation: 1,
        available: true,
        draining: false,
        renewed: None,
        usage: BTreeSet::new(),
    }
}

pub(crate) fn chunk(id: u32, start: i64, hash_slice: usize) -> Arc<ChunkDef> {
    Arc::new(ChunkDef {
        id: ChunkId(id),
        table: TableId(20_000),
        time: TimeRange::new(start, start + WEEK_US).unwrap(),
        slots: SlotSet::hash_slice(hash_slice, 2),
        replicas: vec![definitions::Replica::new("dn1".into(), proto::ReplicaId(id))],
        created_us: 0,
        compressed: false,
        tier: None,
    })
}

/// In the form of an earlier release, which needs no binder.
pub(crate) fn view(oid: u32, name: &str, depends_on: &[u32]) -> ViewDef {
    let reads = depends_on.iter().map(|oid| format!(r#""{oid}": []"#)).collect::<Vec<_>>().join(", ");
    let place =
        format!(r#""id": {oid}, "database": "postgres", "schema": "public", "name": "{name}", "owner": "postgres""#);
    let query = format!(r#""sql": "SELECT 1", "bound": "SELECT 1", "reads": {{{reads}}}"#);
    serde_json::from_str(&format!(r#"{{{place}, {query}, "columns": []}}"#)).unwrap()
}

/// Whether `own`, made on `base`, may commit after `other` has.
fn may_follow(base: &CatalogState, own: CatalogChange, other: CatalogChange) -> bool {
    let own = vec![own];
    let assume = CatalogChange::Assume(base.assumptions(base.claims(&own)));
    // The leader gets them as JSON.
    let json = serde_json::to_string(&[vec![assume], own].concat()).unwrap();
    let request: Vec<CatalogChange> = serde_json::from_str(&json).unwrap();
    base.check_new_commit(&request).unwrap();
    let mut newest = base.clone();
    newest.apply(&other).unwrap();
    let refusal = newest.check_new_commit(&request).err();
    assert!(refusal.iter().all(|error| error.code == SqlState::SERIALIZATION_FAILURE));
    refusal.is_none()
}

#[test]
fn a_change_is_refused_when_what_it_assumed_no_longer_holds() {
    use CatalogChange as C;
    let (table, mut base) = (TableId(20_000), empty());
    let state = |labels: &[&str]| {
        let labels = labels.iter().map(|label| (*label).to_owned()).collect();
        let ty = types::UserType {
            oid: 30_000,
            array_oid: 30_001,
            name: "state".to_owned(),
            labels,
            ..types::UserType::default()
        };
        let [database, schema, owner] = ["postgres", "public", "postgres"].map(str::to_owned);
        TypeDef { ty, database, schema, owner, subtype_diff: None, collations: Vec::new() }
    };
    let changes = [
        C::AddNode(node("dn1")),
        C::CreateTable(conditions(table.0, &["dn1"])),
        C::CreateEnum(state(&["new"])),
        C::CreateView(view(30_002, "v", &[])),
    ];
    base.apply_commit(CommitSeq(1), &changes).unwrap();
    let mut orders = TableDef { name: "orders".to_owned(), ..conditions(30_003, &["dn1"]) };
    orders.columns[2].ty = types::PgType::Enum(state(&["new"]).ty.into());
    let label = |label| C::AlterEnum(state(&["new", label]));
    let rename = |relation| C::RenameRelation { relation, name: "renamed".to_owned() };
    let reader = || C::CreateView(view(30_004, "reader", &[table.0]));
    let drop_column = || C::DropColumn { table, column: ColumnId(3) };
    let comment = C::SetComment { target: CommentTarget::Relation(table), text: Some("text".to_owned()) };
    let owner = C::SetOwner { relation: TableId(30_002), owner: "pg_read_all_data".to_owned() };
    let pairs = [
        (label("paid"), label("cancelled"), false),
        (C::CreateTable(orders.clone()), C::DropEnum(30_000), false),
        (C::CreateTable(orders), label("paid"), false),
        (C::ReplaceView(view(30_002, "v", &[])), owner, false),
        (reader(), drop_column(), false),
        (drop_column(), reader(), false),
        (drop_column(), rename(table), false),
        (drop_column(), comment, true),
        (drop_column(), C::AddChunk(chunk(1, 0, 0)), true),
        (C::Truncate(table), drop_column(), true),
        (reader(), rename(TableId(30_002)), true),
    ];
    for (own, other, expected) in pairs {
        let pair = format!("{own:?} after {other:?}");
        assert_eq!(may_follow(&base, own, other), expected, "{pair}");
    }
}

#[test]
fn no_new_commit_lists_garbage_but_an_old_record_that_does_is_replayed() {
    let (table, mut state) = (TableId(20_000), empty());
    let add = || CatalogChange::AddChunk(chunk(1, 0, 0));
    state.apply_commit(CommitSeq(1), &[CatalogChange::CreateTable(conditions(table.0, &["dn1"])), add()]).unwrap();
    state.check_new_commit(&[add()]).unwrap();
    let changes = [CatalogChange::Truncate(table), add()];
    assert_eq!(state.check_new_commit(&changes).unwrap_err().code, SqlState::SERIALIZATION_FAILURE);
    state.clone().apply_commit(CommitSeq(2), &changes).unwrap();
    state.apply_commit(CommitSeq(2), &changes[..1]).unwrap();
    assert_eq!(state.check_new_commit(&[add()]).unwrap_err().code, SqlState::SERIALIZATION_FAILURE);
}

pub(crate) fn empty() -> CatalogState {
    CatalogState::new(ClusterId([1; 16]))
}

/// Nodes `dn1`, role `alice`, the tutorial's table with two chunks, a view on it.
fn some_changes() -> Vec<CatalogChange> {
    use CatalogChange as C;
    vec![
        C::AddNode(node("dn1")),
        C::CreateRole(Role { login: true, ..Role::new(16_390, "alice") }),
        C::AlterRole {
            name: "alice".to_owned(),
            alteration: RoleAlteration { verifier: Some(Some("SCRAM".to_owned())), ..RoleAlteration::default() },
        },
        C::GrantNode { name: "dn1".into(), grantee: Grantee::Role("alice".to_owned()) },
        C::CreateDatabase(Database::new(16_400, "metrics", "alice")),
        C::CreateExtension {
            database: "metrics".to_owned(),
            name: "timescaledb".to_owned(),
            extension: Extension {
                oid: 16_401,
                version: "2.13.1".to_owned(),
                schema: "public".to_owned(),
                owner: None,
            },
        },
        C::SetSetting {
            scope: SettingScope::RoleInDatabase { role: "alice".to_owned(), database: "metrics".to_owned() },
            name: "timezone".to_owned(),
            value: Some("UTC".to_owned()),
        },
        C::CreateTable(conditions(20_000, &["dn1"])),
        C::AddChunk(chunk(1, 0, 0)),
        C::AddChunk(chunk(2, 0, 1)),
        C::CreateView(view(20_010, "hot", &[20_000])),
        C::Grant { relation: TableId(20_000), grantee: Grantee::Public, privilege: Privilege::Select },
        C::SetComment { target: CommentTarget::Relation(TableId(20_000)), text: Some("readings".to_owned()) },
        C::SetCompression { table: TableId(20_000), compression: Some(by_temp()) },
        C::MarkChunk { table: TableId(20_000), chunk: ChunkId(2), compressed: true },
        C::AddJob(retention(1003)),
        C::RecordRuns { job: 1003, runs: runs(2) },
        C::DropChunk { table: TableId(20_000), chunk: ChunkId(1) },
    ]
}

fn by_temp() -> Compression {
    let by_time = Ordering { column: ColumnId(1), descending: true, nulls_first: true };
    Compression { segment_by: vec![ColumnId(3)], order_by: vec![by_time] }
}

pub(crate) fn retention(id: u32) -> Job {
    let action = Action::Retention(Age::OfRows(Span { months: 1, ..Span::default() }));
    Job {
        next_start_us: Some(7),
        ..Job::new(id, Some(TableId(20_000)), action, Span { days: 1, ..Span::default() }, Span::of_micros(300_000_000))
    }
}

/// Of which one failed.
fn runs(count: u64) -> JobRuns {
    JobRuns {
        last_start_us: Some(80),
        last_success_us: Some(90),
        last_succeeded: Some(true),
        last_duration_us: Some(10),
        successes_count: count - 1,
        failures_count: 1,
        failures_in_a_row: 0,
        next_start_us: Some(190),
        follows_us: Some(7),
        running_since_us: None,
    }
}

#[test]
fn replay_gives_the_same_state_through_json() {
    let changes = some_changes();
    let mut direct = empty();
    direct.apply_commit(CommitSeq(7), &changes).unwrap();
    let json = serde_json::to_string(&changes).unwrap();
    let mut replayed = empty();
    replayed.apply_commit(CommitSeq(7), &serde_json::from_str::<Vec<CatalogChange>>(&json).unwrap()).unwrap();
    assert_eq!(replayed, direct);
    let snapshot: CatalogState = serde_json::from_str(&serde_json::to_string(&direct).unwrap()).unwrap();
    assert_eq!(snapshot, direct);
    assert_eq!(direct.next_oid(), 20_011);
    assert_eq!((direct.next_chunk(), direct.next_hypertable(), direct.next_job()), (3, 2, 1004));
}

/// Texts as PostgreSQL 15 and TimescaleDB 2.13.1 print them.
#[test]
fn refusals_speak_postgres_and_leave_no_trace() {
    use CatalogChange as C;
    let mut state = empty();
    state.apply_commit(CommitSeq(1), &some_changes()).unwrap();
    let before = state.clone();
    let table = TableId(20_000);
    let twice = ColumnDef { id: ColumnId(9), ..conditions(1, &[]).columns[1].clone() };
    let cases: Vec<(C, &str, &str)> = vec![
        (C::CreateTable(conditions(20_050, &["dn1"])), "42P07", "relation \"conditions\" already exists"),
        (C::CreateView(view(20_051, "hot", &[])), "42P07", "relation \"hot\" already exists"),
        (
            C::CreateDatabase(Database::new(20_052, "metrics", "postgres")),
            "42P04",
            "database \"metrics\" already exists",
        ),
        (C::DropDatabase("nope".to_owned()), "3D000", "database \"nope\" does not exist"),
        (C::CreateRole(Role::new(20_053, "alice")), "42710", "role \"alice\" already exists"),
        (C::DropRole("bob".to_owned()), "42704", "role \"bob\" does not exist"),
        (
            C::DropRole("alice".to_owned()),
            "2BP01",
            "role \"alice\" cannot be dropped because some objects depend on it",
        ),
        (C::AddNode(node("dn1")), "42710", "server \"dn1\" already exists"),
        (C::DropNode("dn9".into()), "42704", "server \"dn9\" does not exist"),
        (
            C::DropNode("dn1".into()),
            "TS504",
            "data node \"dn1\" still holds data for distributed hypertable \"conditions\"",
        ),
        (C::AddColumn { table, column: twice }, "42701", "column \"device\" of relation \"conditions\" already exists"),
        (C::DropColumn { table, column: ColumnId(1) }, "42P16", "cannot drop column named in partition key: \"time\""),
        (
            C::DropColumn { table, column: ColumnId(3) },
            "0A000",
            "cannot drop orderby or segmentby column from a hypertable with compression enabled",
        ),
        (
            C::SetCompression { table, compression: None },
            "0A000",
            "cannot disable compression on hypertable with compressed chunks",
        ),
        (C::DropJob(7), "42704", "job 7 not found"),
        (C::AlterJob(retention(7)), "42704", "job 7 not found"),
        (
            C::AddJob(retention(1004)),
            "40001",
            "could not serialize access: the set of policies was changed by another transaction",
        ),
        (C::SetSchema { relation: table, schema: "nope".to_owned() }, "3F000", "schema \"nope\" does not exist"),
        (C::DropTable(table), "2BP01", "cannot drop table conditions because other objects depend on it"),
        (
            C::MakeHypertable { table, hypertable: conditions(1, &[]).hypertable.unwrap() },
            "TS110",
            "table \"conditions\" is already a hypertable",
        ),
    ];
    for (change, code, text) in cases {
        let error = state.apply(&change).unwrap_err();
        assert_eq!((error.code, error.message.as_str()), (SqlState::parse(code), text));
        assert_eq!(state, before, "{change:?} left a trace");
    }
    // One bad change takes the whole commit with it.
    let mixed = [C::CreateRole(Role::new(20_060, "carol")), C::DropTable(TableId(1))];
    assert_eq!(state.apply_commit(CommitSeq(9), &mixed).unwrap_err().code, SqlState::UNDEFINED_TABLE);
    assert_eq!(state, before);
}

#[test]
fn dropped_chunks_are_garbage_until_the_node_removed_them() {
    let mut state = empty();
    state.apply_commit(CommitSeq(3), &some_changes()).unwrap();
    state.apply_commit(CommitSeq(4), &[CatalogChange::Truncate(TableId(20_000))]).unwrap();
    let of_node = state.garbage().get(&NodeName::from("dn1")).unwrap();
    assert_eq!(of_node.iter().map(|(id, seq)| (id.0, seq.0)).collect::<Vec<_>>(), [(1, 3), (2, 4)]);
    let forget =
        CatalogChange::ForgetGarbage { node: "dn1".into(), chunks: vec![proto::ReplicaId(1), proto::ReplicaId(2)] };
    state.apply_commit(CommitSeq(5), &[forget]).unwrap();
    assert!(state.garbage().is_empty());
}

#[test]
fn rights_come_from_ownership_grants_and_membership() {
    let mut state = empty();
    state.apply_commit(CommitSeq(1), &some_changes()).unwrap();
    let table = TableId(20_000);
    let change = |state: &mut CatalogState, change| state.apply(&change).unwrap();
    change(&mut state, CatalogChange::CreateRole(Role::new(20_100, "readers")));
    change(&mut state, CatalogChange::GrantRole { role: "readers".to_owned(), member: "alice".to_owned() });
    assert!(state.may("alice", table, Privilege::Select) && !state.may("alice", table, Privilege::Insert));
    let grantee = Grantee::Role("readers".to_owned());
    change(&mut state, CatalogChange::Grant { relation: table, grantee, privilege: Privilege::Insert });
    assert!(state.may("alice", table, Privilege::Insert));
    assert!(state.may("postgres", table, Privilege::Delete));
    assert!(state.may_use_node("alice", state.node(&"dn1".into()).unwrap()));
    let circle = CatalogChange::GrantRole { role: "alice".to_owned(), member: "readers".to_owned() };
    assert_eq!(state.apply(&circle).unwrap_err().code, SqlState::INVALID_GRANT_OPERATION);
}

#[test]
fn an_index_finds_what_a_walk_over_all_chunks_finds() {
    let mut index = ChunkIndex::default();
    // A gap between the second and the third slice; hash slice 1 of the third is missing.
    let chunks = [chunk(1, 0, 0), chunk(2, 0, 1), chunk(4, WEEK_US, 1), chunk(3, WEEK_US, 0), chunk(5, 5 * WEEK_US, 0)];
    chunks.iter().for_each(|chunk| index.insert(Arc::clone(chunk)));
    index.insert(Arc::clone(&chunks[0]));
    assert_eq!(index.len(), 5);
    for time in (-2..13).map(|half| half * WEEK_US / 2) {
        for slot in [0, 127, 128, 255] {
            let naive = chunks.iter().find(|chunk| chunk.time.contains(time) && chunk.slots.contains(slot));
            assert_eq!(index.find(time, slot), naive, "time {time} slot {slot}");
        }
    }
    let wide = TimeRange::new(WEEK_US, 9 * WEEK_US).unwrap();
    assert_eq!(index.free_around(3 * WEEK_US, wide), TimeRange::new(2 * WEEK_US, 5 * WEEK_US).unwrap());
    assert!(index.conflict(&chunk(9, 5 * WEEK_US, 0)).is_some(), "slots");
    assert!(index.conflict(&chunk(9, 5 * WEEK_US, 1)).is_none());
    assert!(index.conflict(&chunk(9, WEEK_US / 2, 1)).is_some(), "time");
    assert_eq!(index.remove(ChunkId(3)).map(|chunk| chunk.id), Some(ChunkId(3)));
    assert!(index.find(WEEK_US, 0).is_none() && index.find(WEEK_US, 200).is_some());
}

#[test]
fn keys_share_the_name_space_of_relations_and_need_the_partitioning_columns() {
    let mut state = empty();
    state.apply_commit(CommitSeq(1), &some_changes()).unwrap();
    let table = TableId(20_000);
    let key = |name: &str, kind, columns: &[u32]| CatalogChange::AddKey {
        table,
        key: KeyDef {
            computed: None,
            has_equal_nulls: false,
            orders: Vec::new(),
            sorting: Vec::new(),
            oid: 30_000,
            name: name.to_owned(),
            kind,
            columns: columns.iter().map(|id| ColumnId(*id)).collect(),
        },
    };
    let refused = |state: &mut CatalogState, change| state.apply(&change).unwrap_err();
    state.apply(&CatalogChange::DropChunk { table, chunk: ChunkId(2) }).unwrap();
    let error = refused(&mut state, key("k", KeyKind::Unique, &[2]));
    assert_eq!(error.code, SqlState::BAD_HYPERTABLE_INDEX);
    assert_eq!(error.message, "cannot create a unique index without the column \"time\" (used in partitioning)");
    assert_eq!(refused(&mut state, key("conditions", KeyKind::Unique, &[1, 2])).code, SqlState::DUPLICATE_TABLE);
    state.apply(&key("k", KeyKind::Primary, &[2, 1])).unwrap();
    assert!(!state.table_by_id(table).unwrap().column("device").unwrap().nullable);
    assert_eq!(refused(&mut state, key("k", KeyKind::Unique, &[1, 2])).code, SqlState::DUPLICATE_TABLE);
    assert_eq!(refused(&mut state, key("k2", KeyKind::Primary, &[1, 2])).code, SqlState::INVALID_TABLE_DEFINITION);
    let rename = CatalogChange::RenameRelation { relation: table, name: "k".to_owned() };
    assert_eq!(refused(&mut state, rename).code, SqlState::DUPLICATE_TABLE);
    assert!(state.next_oid() > 30_000);
    state.apply(&CatalogChange::DropKey { table, key: "k".to_owned() }).unwrap();
    assert!(state.table_by_id(table).unwrap().key("k").is_none());
}

#[test]
fn segments_are_ordered_by_compression_and_jobs_go_with_their_table() {
    let mut state = empty();
    state.apply_commit(CommitSeq(1), &some_changes()).unwrap();
    let table = state.table_by_id(TableId(20_000)).unwrap();
    assert_eq!(table.layout().sort, [ColumnId(3), ColumnId(1)]);
    assert_eq!(state.job(1003).unwrap().config(1).unwrap(), "{\"drop_after\": \"1 mon\", \"hypertable_id\": 1}");
    let compressed = state.chunks(table.id).iter().map(|chunk| (chunk.id.0, chunk.compressed)).collect::<Vec<_>>();
    assert_eq!(compressed, [(2, true)]);
    let changes = [CatalogChange::DropView(TableId(20_010)), CatalogChange::DropTable(TableId(20_000))];
    state.apply_commit(CommitSeq(2), &changes).unwrap();
    assert_eq!((state.jobs().count(), state.next_job()), (0, 1004));
    assert!(state.job_runs().is_empty());
}

#[test]
fn without_a_word_on_series_the_definition_tells_them_apart() {
    let mut state = empty();
    state.apply_commit(CommitSeq(1), &some_changes()).unwrap();
    let mut table = TableDef::clone(state.table_by_id(TableId(20_000)).unwrap());
    let by_time = Ordering { column: ColumnId(1), descending: true, nulls_first: true };
    let hypertable = table.hypertable.as_mut().unwrap();
    hypertable.compression = Some(Compression { segment_by: Vec::new(), order_by: vec![by_time] });
    hypertable.space = Some(SpaceDimension::new(ColumnId(2), 2));
    assert_eq!(table.layout().sort, [ColumnId(2), ColumnId(1)]);
    table.hypertable.as_mut().unwrap().space = None;
    let columns = vec![ColumnId(1), ColumnId(3)];
    table.keys = vec![KeyDef {
        oid: 1,
        name: "k".to_owned(),
        kind: KeyKind::Unique,
        columns,
        computed: None,
        has_equal_nulls: false,
        orders: Vec::new(),
        sorting: Vec::new(),
    }];
    assert_eq!(table.layout().sort, [ColumnId(3), ColumnId(1)]);
    let mut plain = TableDef::clone(&table);
    (plain.hypertable, plain.keys[0].kind) = (None, KeyKind::Primary);
    plain.keys[0].columns = vec![ColumnId(2)];
    assert_eq!((plain.layout().sort, plain.index_keys(None, None).len()), (vec![ColumnId(2)], 1));
    table.keys.clear();
    assert_eq!(table.layout().sort, [ColumnId(1)]);
}

#[test]
fn a_record_of_runs_never_takes_one_back_and_none_is_kept_of_a_job_that_is_gone() {
    let mut state = empty();
    state.apply_commit(CommitSeq(1), &some_changes()).unwrap();
    let record = |job, runs| CatalogChange::RecordRuns { job, runs };
    let failed = JobRuns { last_succeeded: Some(false), ..runs(4) };
    for (recorded, expected) in [(runs(3), runs(3)), (runs(2), runs(3)), (failed.clone(), failed)] {
        state.apply(&record(1003, recorded)).unwrap();
        assert_eq!(state.job_runs().get(&1003), Some(&expected));
    }
    state.apply(&CatalogChange::DropJob(1003)).unwrap();
    state.apply(&record(1003, runs(5))).unwrap();
    assert!(state.job_runs().is_empty());
}

#[test]
fn a_table_that_is_created_with_rows_is_never_read_without_them() {
    let mut state = empty();
    state.apply_commit(CommitSeq(5), &some_changes()).unwrap();
    assert_eq!(state.rewritten(), CommitSeq(5));
    state.apply_commit(CommitSeq(6), &[CatalogChange::AddChunk(chunk(90, 90 * WEEK_US, 0))]).unwrap();
    assert_eq!(state.rewritten(), CommitSeq(5), "readers need not wait for one more chunk");
}
