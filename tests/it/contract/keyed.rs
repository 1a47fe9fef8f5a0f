//! Changes of one row by its key.

use super::*;
use arrow::array::AsArray;
use arrow::datatypes::Int64Type;
use definitions::{Settings, TableDef};
use exec::change::{KeyedWrite, RunOptions};
use proto::tier::SetAccess;
use proto::{Changed, OwnChanges};
use serde_json::json;
use tree::{Builder, Change, Comparison, Expr, ExprKind, Target};
use types::PgType;

contract! {
    what_a_change_stages_does_the_same_to_another_replica,
    a_change_that_stages_nothing_starts_no_transaction,
    a_change_meets_others_as_a_removal_does,
    a_change_that_comes_with_its_commit_must_find_its_row,
}

/// `t (id bigint PRIMARY KEY, n bigint NOT NULL)`.
fn table() -> TableDef {
    let column = |id: u32, name: &str| json!({ "id": id, "name": name, "ty": PgType::Int8, "nullable": false });
    let key = json!({ "oid": 1, "name": "t_pkey", "kind": "Primary", "columns": [1] });
    let table = json!({
        "id": 16384, "database": "d", "schema": "public", "name": "t", "owner": "postgres",
        "columns": [column(1, "id"), column(2, "n")], "next_column": 3, "keys": [key],
    });
    serde_json::from_value(table).unwrap()
}

/// The replicas 1 and 2 both have the rows (1, 1) and (2, 2).
async fn filled(over_grpc: bool) -> Subject {
    let (subject, table) = (Subject::attached(over_grpc).await, table());
    let numbers: ArrayRef = Arc::new(Int64Array::from(vec![1, 2]));
    let body = ipc::encode_body(&RecordBatch::try_new(table.schema(), vec![numbers; 2]).unwrap()).unwrap();
    let write = |id| ChunkWrite::new(ReplicaId(id), table.layout(), WriteKind::Insert, body.clone());
    subject.node.stage(txn(1), SubTxn::FIRST, false, vec![write(1), write(2)]).await.unwrap();
    subject.node.commit(txn(1), CommitSeq(1), CommitMode::OnePhase).await.unwrap();
    subject
}

/// Sets `n` in the row of replica 1, or deletes it.
fn by_key(id: i64, value: Option<Expr>, own: Option<OwnChanges>) -> ChunkWrite {
    let (table, mut builder) = (table(), Builder::default());
    let columns = ["id", "n"].map(|name| builder.column(name, PgType::Int8)).to_vec();
    let address = ["chunk", "part", "row"].map(|name| builder.column(name, PgType::Int8));
    let [left, right] = [columns[0].read(), number(id)].map(Box::new);
    let (alias, views, needs, checks) = Default::default();
    let target = Target { is_view: false, table: table.id, alias, views, columns, address, needs, checks };
    let change = Change {
        from: target.source(),
        filter: Some(Expr::condition(ExprKind::Compare { left, op: Comparison::Eq, right })),
        is_joined: false,
        set: value.map(|value| vec![(ColumnId(2), value)]),
        cursor: None,
    };
    let write = KeyedWrite::of_change(&table, &target, &change).unwrap();
    let options = RunOptions { snapshot: CommitSeq(1), own, wants_identity: true, wants_deleted: true };
    let body = write.with_values(&table, &[], None).unwrap().encode(&Settings::default(), options).unwrap();
    ChunkWrite::new(ReplicaId(1), table.layout(), WriteKind::Change, body)
}

fn number(value: i64) -> Expr {
    Expr::integer(PgType::Int8, value)
}

fn row(body: &bytes::Bytes) -> [i64; 2] {
    let row = ipc::decode_body(body.clone()).unwrap();
    [0, 1].map(|at| row.column(at).as_primitive::<Int64Type>().value(0))
}

async fn first(subject: &Subject, number: u64, id: i64, value: Option<Expr>) -> Result<Option<Changed>, Error> {
    subject.node.change(txn(number), SubTxn::FIRST, false, by_key(id, value, None)).await
}

async fn what_a_change_stages_does_the_same_to_another_replica(over_grpc: bool) {
    let subject = filled(over_grpc).await;
    let digest =
        async |replica| subject.node.digest(ReplicaId(replica), CommitSeq::before(1), SetAccess::Read).await.unwrap();
    let before = digest(1).await;
    let writes = first(&subject, 2, 2, Some(number(7))).await.unwrap().unwrap().writes;
    assert_eq!((writes[0].kind, writes[1].kind, row(&writes[1].body)), (WriteKind::Delete, WriteKind::Insert, [2, 7]));
    let writes = writes.into_iter().map(|write| ChunkWrite { chunk: ReplicaId(2), ..write }).collect();
    subject.node.stage(txn(2), SubTxn::FIRST, true, writes).await.unwrap();

    let own = Some(OwnChanges { txn: txn(2), until: SubTxn(1) });
    let deleted = subject.node.change(txn(2), SubTxn(1), true, by_key(2, None, own)).await.unwrap().unwrap().deleted;
    assert_eq!(row(&deleted), [2, 7], "it sees its own successor");
    subject.node.discard(txn(2), SubTxn(1)..SubTxn(2)).await.unwrap();
    subject.node.commit(txn(2), CommitSeq(2), CommitMode::OnePhase).await.unwrap();
    assert_eq!(digest(1).await, digest(2).await);
    assert_ne!(digest(1).await, before);
}

async fn a_change_that_stages_nothing_starts_no_transaction(over_grpc: bool) {
    let subject = filled(over_grpc).await;
    assert!(first(&subject, 2, 3, None).await.unwrap().unwrap().writes.is_empty());
    assert_eq!(first(&subject, 2, 1, Some(Expr::null(PgType::Int8))).await.unwrap(), None);
    let damaged = ChunkWrite { body: bytes::Bytes::from_static(b"no change"), ..by_key(1, None, None) };
    assert_eq!(subject.node.change(txn(2), SubTxn::FIRST, false, damaged).await.unwrap(), None);
    assert_eq!(subject.node.outcome(txn(2)).await.unwrap(), TxnOutcome::Unknown);
    assert!(subject.node.change(txn(2), SubTxn(1), true, by_key(3, None, None)).await.is_err(), "its start is lost");
}

async fn a_change_meets_others_as_a_removal_does(over_grpc: bool) {
    let subject = filled(over_grpc).await;
    first(&subject, 2, 1, Some(number(5))).await.unwrap().unwrap();
    assert_eq!(first(&subject, 3, 1, None).await.unwrap_err().blocked_by(), Some(&txn(2)));
    subject.node.commit(txn(2), CommitSeq(2), CommitMode::OnePhase).await.unwrap();
    assert_code(first(&subject, 3, 1, None).await.map(drop), SqlState::SERIALIZATION_FAILURE);
}

async fn a_change_that_comes_with_its_commit_must_find_its_row(over_grpc: bool) {
    let subject = filled(over_grpc).await;
    let delete = async |number, id| {
        let writes = vec![by_key(id, None, None)];
        subject.node.stage_and_commit(txn(number), SubTxn::FIRST, writes, CommitSeq(number), CommitMode::OnePhase).await
    };
    assert_code(delete(2, 9).await.map(drop), SqlState::SERIALIZATION_FAILURE);
    assert!(delete(3, 1).await.unwrap());
    assert_eq!(subject.rows(1).await, Some(1));
}
