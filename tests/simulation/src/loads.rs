//! Several loads of one server at the same time, which commit in groups. Some want the same key, and some are cancelled.

use crate::appends::{Write, note_attempt};
use crate::executor::{between, percent, sleep_ms};
use crate::session::Session;
use crate::tables::{self, REPLICATED, Row};
use cluster::locks::Mode;
use futures::future::join_all;
use gateway::{Cluster, Transaction};
use proto::{CommitSeq, Result, SqlState};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

pub async fn run(session: &Session, cluster: &Arc<Cluster>) {
    let members = (0..between(4..9) as usize).map(|number| session.sibling(number)).collect::<Vec<_>>();
    for (member, outcome) in members.iter().zip(join_all(members.iter().map(|it| load(it, cluster))).await) {
        outcome.unwrap_or_else(|error| member.note_error(&error));
    }
}

async fn load(session: &Session, cluster: &Arc<Cluster>) -> Result<()> {
    let mut txn = session.begin(cluster).await?;
    session.lock(&mut txn, REPLICATED, Mode::RowExclusive).await?;
    txn.refresh()?;
    let (number, keys) = note_attempt(session, &txn, if percent(15) { Write::Contend } else { Write::Insert }, None);
    let table = Arc::clone(txn.catalog().table_by_id(keys[0].table).unwrap());
    txn.begin_load("role", &[&table]);
    let rows = keys.into_iter().enumerate().map(|(at, key)| (key, Row::appended((number, at)))).collect::<Vec<_>>();
    txn.write(&table, tables::batch(&table, &rows)).await?;

    let note = |has_happened| session.world.history.lock().attempts[number].has_happened = has_happened;
    let note_error =
        |error: &proto::Error| note((error.code != SqlState::TRANSACTION_RESOLUTION_UNKNOWN).then_some(false));
    note(None);
    let withdrawn = CancellationToken::new();
    if let Some(seq) = commit_in_group(&mut txn, &withdrawn).await.inspect_err(note_error)? {
        session.world.count("group");
        session.world.history.lock().acknowledge_member(number, seq);
        session.probe_all();
        return Ok(());
    }
    note(Some(false));
    if withdrawn.is_cancelled() {
        session.world.count("group left by a member");
        return Ok(());
    }
    txn.send_load().await?;
    note(None);
    let seq = session.commit(txn).await.inspect_err(note_error)?;
    session.world.history.lock().acknowledge(number, seq);
    Ok(())
}

async fn commit_in_group(txn: &mut Transaction, withdrawn: &CancellationToken) -> Result<Option<CommitSeq>> {
    let cancelling = async {
        if percent(15) {
            sleep_ms(0..20).await;
            withdrawn.cancel();
        }
        std::future::pending().await
    };
    tokio::select! {
        biased;
        committed = txn.commit_load(withdrawn) => committed,
        never = cancelling => never,
    }
}
