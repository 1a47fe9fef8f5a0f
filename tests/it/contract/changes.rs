//! Removed rows, held rows, keys, and parts of a transaction that are taken back.

use super::*;

contract! {
    removed_rows_are_gone_with_the_commit,
    a_row_is_removed_once,
    a_row_that_is_held_is_refused_with_its_holder,
    the_next_holder_is_told_of_the_previous_holders_commit,
    a_check_of_rows_meets_removers_and_no_locks,
    a_node_tells_which_rows_others_hold,
    addresses_of_nothing_are_refused,
    a_key_is_there_once,
    a_discarded_part_leaves_nothing,
    a_part_that_failed_can_be_discarded,
    a_node_that_does_not_know_a_transaction_cannot_discard_of_it,
}

/// Removes rows of the sealed chunk.
fn removal(part: i64, rows: &[i64]) -> ChunkWrite {
    let field =
        |id: ColumnId, name: &str| Field::new(name, DataType::Int64, false).with_metadata([(FIELD_ID, id.to_string())]);
    let schema = Schema::new(vec![field(ColumnId::PART, "part"), field(ColumnId::ROW, "row")]);
    let parts: ArrayRef = Arc::new(Int64Array::from(vec![part; rows.len()]));
    let batch = RecordBatch::try_new(Arc::new(schema), vec![parts, Arc::new(Int64Array::from(rows.to_vec()))]);
    ChunkWrite { kind: WriteKind::Delete, body: ipc::encode_body(&batch.unwrap()).unwrap(), ..write(1, 0) }
}

async fn removed_rows_are_gone_with_the_commit(over_grpc: bool) {
    let subject = sealed(over_grpc).await;
    subject.node.stage(txn(2), SubTxn::FIRST, false, vec![removal(1, &[0, 3]), write(1, 1)]).await.unwrap();
    assert_eq!(subject.rows(1).await, Some(10), "not before the commit");
    subject.node.commit(txn(2), CommitSeq(2), CommitMode::OnePhase).await.unwrap();
    assert_eq!(subject.rows(1).await, Some(9), "two of ten are gone, and one came");
    subject.node.stage(txn(3), SubTxn::FIRST, false, vec![removal(1, &[4])]).await.unwrap();
    subject.node.prepare(txn(3)).await.unwrap();
    subject.vfs.restart();
    let subject = Subject::open_on(subject.vfs.clone(), subject.over_grpc).await;
    assert_eq!(subject.rows(1).await, Some(9));
    subject.node.commit(txn(3), CommitSeq(3), CommitMode::Prepared).await.unwrap();
    assert_eq!(subject.rows(1).await, Some(8));
}

async fn a_row_is_removed_once(over_grpc: bool) {
    let subject = sealed(over_grpc).await;
    subject.node.stage(txn(2), SubTxn::FIRST, false, vec![removal(1, &[5])]).await.unwrap();
    subject.node.commit(txn(2), CommitSeq(2), CommitMode::OnePhase).await.unwrap();
    let again = subject.node.stage(txn(3), SubTxn::FIRST, false, vec![removal(1, &[4, 5])]).await;
    assert_code(again, SqlState::SERIALIZATION_FAILURE);
    assert!(subject.node.commit(txn(3), CommitSeq(3), CommitMode::OnePhase).await.is_err(), "it lacks a change");
    subject.node.abort(txn(3)).await.unwrap();
    assert_eq!(subject.rows(1).await, Some(9));
}

async fn a_row_that_is_held_is_refused_with_its_holder(over_grpc: bool) {
    let subject = sealed(over_grpc).await;
    let stage = async |number, kind| {
        let claim = ChunkWrite { kind, ..removal(1, &[5]) };
        subject.node.stage(txn(number), SubTxn::FIRST, false, vec![claim]).await
    };
    stage(2, WriteKind::Delete).await.unwrap();
    for kind in [WriteKind::Delete, WriteKind::Lock, WriteKind::Share] {
        let refused = stage(3, kind).await.unwrap_err();
        assert_eq!((refused.code, refused.blocked_by()), (SqlState::LOCK_NOT_AVAILABLE, Some(&txn(2))));
    }
    subject.node.abort(txn(2)).await.unwrap();
    stage(4, WriteKind::Share).await.unwrap();
    stage(5, WriteKind::Share).await.unwrap();
    assert!(stage(3, WriteKind::Delete).await.unwrap_err().blocked_by().is_some());
    for number in [4, 5] {
        subject.node.abort(txn(number)).await.unwrap();
    }
    // Who was refused may come again.
    stage(3, WriteKind::Delete).await.unwrap();
    subject.node.commit(txn(3), CommitSeq(2), CommitMode::OnePhase).await.unwrap();
    assert_eq!(subject.rows(1).await, Some(9));
}

async fn the_next_holder_is_told_of_the_previous_holders_commit(over_grpc: bool) {
    let subject = sealed(over_grpc).await;
    // After a restart, the last commit may have held any row.
    let mut previous = CommitSeq(1);
    for (number, kind) in (2..).zip([WriteKind::Lock, WriteKind::Share, WriteKind::Lock, WriteKind::Delete]) {
        let claim = ChunkWrite { kind, ..removal(1, &[0]) };
        assert_eq!(subject.node.stage(txn(number), SubTxn::FIRST, false, vec![claim]).await.unwrap(), previous);
        previous = CommitSeq(number);
        subject.node.commit(txn(number), previous, CommitMode::OnePhase).await.unwrap();
    }
    let mut keyed = write(1, 1);
    keyed.layout.keys = vec![UniqueKey { name: "t_pkey".into(), columns: vec![ColumnId(1)] }];
    assert_eq!(subject.node.stage(txn(6), SubTxn::FIRST, false, vec![keyed]).await.unwrap(), previous);
    assert_eq!(subject.node.stage(txn(7), SubTxn::FIRST, false, vec![write(1, 1)]).await.unwrap(), CommitSeq::ZERO);
}

async fn a_check_of_rows_meets_removers_and_no_locks(over_grpc: bool) {
    let subject = sealed(over_grpc).await;
    let check = async || subject.node.check_unremoved(txn(3), vec![removal(1, &[4, 5])]).await;
    let lock = ChunkWrite { kind: WriteKind::Lock, ..removal(1, &[5]) };
    subject.node.stage(txn(2), SubTxn::FIRST, false, vec![lock]).await.unwrap();
    check().await.unwrap();
    subject.node.stage(txn(2), SubTxn::FIRST, true, vec![removal(1, &[5])]).await.unwrap();
    assert_eq!(check().await.unwrap_err().blocked_by(), Some(&txn(2)));
    subject.node.commit(txn(2), CommitSeq(2), CommitMode::OnePhase).await.unwrap();
    assert_code(check().await, SqlState::SERIALIZATION_FAILURE);
    assert_eq!(subject.node.outcome(txn(3)).await.unwrap(), TxnOutcome::Unknown);
}

async fn a_node_tells_which_rows_others_hold(over_grpc: bool) {
    let subject = sealed(over_grpc).await;
    let claim = |kind: WriteKind, rows: &[i64]| vec![ChunkWrite { kind, ..removal(1, rows) }];
    for (number, kind) in [(2, WriteKind::Delete), (3, WriteKind::Lock), (4, WriteKind::Share)] {
        subject
            .node
            .stage(txn(number), SubTxn::FIRST, false, claim(kind, &[number as i64, number as i64 + 5]))
            .await
            .unwrap();
    }
    let cases =
        [(9, WriteKind::Lock, vec![2, 3, 4]), (9, WriteKind::Share, vec![2, 3]), (3, WriteKind::Lock, vec![2, 4])];
    for (number, kind, expected) in cases {
        let held = subject.node.held(txn(number), claim(kind, &[1, 2, 3, 4, 5])).await.unwrap();
        assert_eq!(held, expected.into_iter().map(|row| (1, 1, row)).collect::<Vec<(i64, i64, i64)>>());
    }
    assert_eq!(subject.node.outcome(txn(9)).await.unwrap(), TxnOutcome::Unknown);
}

async fn addresses_of_nothing_are_refused(over_grpc: bool) {
    let subject = sealed(over_grpc).await;
    assert_code(
        subject.node.stage(txn(2), SubTxn::FIRST, false, vec![removal(77, &[0])]).await,
        SqlState::SERIALIZATION_FAILURE,
    );
    assert!(
        subject.node.stage(txn(3), SubTxn::FIRST, false, vec![removal(1, &[10])]).await.is_err(),
        "it has ten rows"
    );
    let rows = ChunkWrite { kind: WriteKind::Delete, ..write(1, 3) };
    assert!(subject.node.stage(txn(4), SubTxn::FIRST, false, vec![rows]).await.is_err(), "rows are no addresses");
    assert_eq!(subject.rows(1).await, Some(10));
}

async fn a_key_is_there_once(over_grpc: bool) {
    let subject = sealed(over_grpc).await;
    let keyed = |count: i64| {
        let mut write = write(1, count);
        write.layout.keys = vec![UniqueKey { name: "t_pkey".into(), columns: vec![ColumnId(1)] }];
        write
    };
    let refused = subject.node.stage(txn(2), SubTxn::FIRST, false, vec![keyed(1)]).await.unwrap_err();
    assert_eq!((refused.code, refused.reaction), (SqlState::UNIQUE_VIOLATION, Reaction::Report));
    assert_eq!(refused.message, "duplicate key value violates unique constraint \"t_pkey\"");
    assert_eq!(refused.detail.as_deref(), Some("Key (time)=(1970-01-01 00:00:00+00) already exists."));
    subject.node.abort(txn(2)).await.unwrap();
    subject.node.stage(txn(3), SubTxn::FIRST, false, vec![removal(1, &[0]), keyed(1)]).await.unwrap();
    subject.node.commit(txn(3), CommitSeq(3), CommitMode::OnePhase).await.unwrap();
    assert_eq!(subject.rows(1).await, Some(10), "one went, one came");
}

async fn a_discarded_part_leaves_nothing(over_grpc: bool) {
    let subject = sealed(over_grpc).await;
    let later = SubTxn(1)..SubTxn(3);
    subject.node.stage(txn(2), SubTxn::FIRST, false, vec![write(1, 1)]).await.unwrap();
    subject.node.stage(txn(2), SubTxn(1), true, vec![removal(1, &[4]), write(2, 5)]).await.unwrap();
    subject.node.stage(txn(2), SubTxn(2), true, vec![removal(1, &[5]), write(1, 7)]).await.unwrap();
    for _ in 0..2 {
        subject.node.discard(txn(2), later.clone()).await.unwrap();
    }
    assert_eq!(subject.node.outcome(txn(2)).await.unwrap(), TxnOutcome::Staged);
    assert!(subject.node.stage(txn(2), SubTxn(2), true, vec![write(1, 7)]).await.is_err(), "its number is gone");
    subject.node.stage(txn(3), SubTxn::FIRST, false, vec![removal(1, &[4])]).await.unwrap();
    subject.node.abort(txn(3)).await.unwrap();
    subject.node.stage(txn(2), SubTxn(3), true, vec![removal(1, &[6])]).await.unwrap();
    subject.node.prepare(txn(2)).await.unwrap();
    assert!(subject.node.discard(txn(2), SubTxn(3)..SubTxn(4)).await.is_err(), "it has voted");
    subject.vfs.restart();
    let subject = Subject::open_on(subject.vfs.clone(), subject.over_grpc).await;
    subject.node.commit(txn(2), CommitSeq(2), CommitMode::Prepared).await.unwrap();
    assert_eq!((subject.rows(1).await, subject.rows(2).await), (Some(10), None), "one went, one came");
}

async fn a_part_that_failed_can_be_discarded(over_grpc: bool) {
    let subject = sealed(over_grpc).await;
    let gone = || vec![removal(77, &[0])];
    for (number, begun) in [(2, false), (3, true)] {
        if begun {
            subject.node.stage(txn(number), SubTxn::FIRST, false, vec![write(1, 1)]).await.unwrap();
        }
        let failed = subject.node.stage(txn(number), SubTxn(1), begun, gone()).await;
        assert_code(failed, SqlState::SERIALIZATION_FAILURE);
        assert!(
            subject.node.stage(txn(number), SubTxn(1), true, vec![write(1, 1)]).await.is_err(),
            "it lacks a change"
        );
        subject.node.discard(txn(number), SubTxn(1)..SubTxn(2)).await.unwrap();
        subject.node.stage(txn(number), SubTxn(2), begun, vec![write(1, 2)]).await.unwrap();
        subject.node.commit(txn(number), CommitSeq(number), CommitMode::OnePhase).await.unwrap();
    }
    assert_eq!(subject.rows(1).await, Some(15));
}

async fn a_node_that_does_not_know_a_transaction_cannot_discard_of_it(over_grpc: bool) {
    let subject = Subject::attached(over_grpc).await;
    assert_code(subject.node.discard(txn(1), SubTxn(1)..SubTxn(2)).await, SqlState::SERIALIZATION_FAILURE);
    subject.node.stage(txn(2), SubTxn::FIRST, false, vec![write(1, 10)]).await.unwrap();
    subject.vfs.restart();
    let subject = Subject::open_on(subject.vfs.clone(), subject.over_grpc).await;
    let refused = subject.node.discard(txn(2), SubTxn(1)..SubTxn(2)).await.expect_err("its beginning is lost");
    assert_eq!((refused.code, refused.reaction), (SqlState::SERIALIZATION_FAILURE, Reaction::GiveUp));
}
