//! What several publications send together. The rules are those of PostgreSQL's manual.

use super::{PublishedRows, PublishedTable};
use crate::PublishedAction::{Delete, Insert, Update};
use crate::testing::conditions;
use crate::{CatalogChange, CatalogState, PartitionChange, Publication, PublicationChange, PublishedAction};
use definitions::partition::{Bound, KeyItem, Scheme, Strategy};
use definitions::{KeyDef, KeyKind, Membership, ReplicaIdentity, TableDef};
use proto::{ColumnId, Result, SqlState, TableId};
use std::sync::Arc;
use tree::Stored;

const ROOT: TableId = TableId(20_000);
const LEAF: TableId = TableId(20_001);

/// Only the partition has a primary key, which is column 1.
fn tree() -> CatalogState {
    let table = |id: TableId| TableDef { name: format!("t{id}"), hypertable: None, ..conditions(id.0, &["dn1"]) };
    let (mut catalog, mut root, mut leaf) = (crate::tests::empty(), table(ROOT), table(LEAF));
    root.partition.scheme = Some(Arc::new(Scheme::new(Strategy::Range, vec![KeyItem::Column(ColumnId(2))], true)));
    let (name, columns) = ("key".to_owned(), vec![ColumnId(1)]);
    leaf.add_key(KeyDef {
        oid: 20_002,
        name,
        kind: KeyKind::Primary,
        columns,
        computed: None,
        has_equal_nulls: false,
        orders: Vec::new(),
        sorting: Vec::new(),
    });
    for change in [
        CatalogChange::CreateTable(root),
        CatalogChange::CreateTable(leaf),
        CatalogChange::Partition(LEAF, PartitionChange::Attach { parent: ROOT, bound: Bound::Default }),
    ] {
        catalog.apply(&change).unwrap();
    }
    catalog
}

/// A publication via the root, with its one table, its actions, its column list and its filter.
type Declared<'a> = (TableId, &'a [PublishedAction], &'a [u32], Option<&'a str>);

fn published(all: &[Declared<'_>]) -> Result<PublishedTable> {
    let (mut catalog, mut names) = (tree(), Vec::new());
    for (oid, (table, actions, columns, filter)) in (30_000_u32..).zip(all) {
        let mut new = Publication::new(oid, "postgres", &oid.to_string(), "postgres");
        (new.via_root, new.actions) = (true, actions.iter().copied().collect());
        let (columns, filter) = (columns.iter().copied().map(ColumnId).collect(), filter.map(stored));
        let membership = Membership { oid: oid + 100, publication: oid, columns, filter };
        catalog.change_publication(&PublicationChange::Put(new))?;
        catalog.change_publication(&PublicationChange::AddTable(*table, membership))?;
        names.push(oid.to_string());
    }
    let [only] = <[_; 1]>::try_from(catalog.published("postgres", &names)?).unwrap();
    Ok(only)
}

fn stored(text: &str) -> Stored {
    Stored::text(text.to_owned())
}

#[test]
fn filters_are_joined_for_each_action() {
    let found = published(&[
        (LEAF, &[Insert, Update], &[], Some("a")),
        (LEAF, &[Insert], &[], Some("b")),
        (LEAF, &[Update], &[], None),
    ])
    .unwrap();
    assert_eq!(found.insert, PublishedRows::Matching(vec![stored("a"), stored("b")]));
    assert_eq!((found.update, found.delete, found.truncate), (PublishedRows::All, PublishedRows::None, false));
}

#[test]
fn the_highest_table_decides_the_name_the_columns_and_the_filter() {
    let found = published(&[(LEAF, &[Insert, Delete], &[1], None), (ROOT, &[Insert], &[2], Some("a"))]).unwrap();
    assert_eq!((found.table.id, found.published_as.id, found.columns), (LEAF, ROOT, vec![ColumnId(2)]));
    assert_eq!((found.insert, found.delete), (PublishedRows::Matching(vec![stored("a")]), PublishedRows::All));
}

#[test]
fn column_lists_must_agree() {
    let beside_all = |columns: &[u32]| published(&[(LEAF, &[Insert], columns, None), (LEAF, &[Insert], &[], None)]);
    assert!(beside_all(&[1, 2, 3]).is_ok());
    assert_eq!(beside_all(&[1, 2]).unwrap_err().code, SqlState::FEATURE_NOT_SUPPORTED);
}

#[test]
fn a_key_that_is_not_sent_identifies_nothing() {
    let identity =
        |column: u32| published(&[(LEAF, &[Update], &[column], None)]).map(|it| (it.identity, it.key)).unwrap();
    assert_eq!(identity(1), (ReplicaIdentity::Default, vec![ColumnId(1)]));
    assert_eq!(identity(2), (ReplicaIdentity::Full, Vec::new()));
}
