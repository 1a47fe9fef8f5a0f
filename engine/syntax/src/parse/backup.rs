//! Transactions in the past, in CockroachDB's words, and what `seriatim backup` and `seriatim restore` say.

use super::words::Words;
use proto::{ChunkId, CommitSeq, TableId};
use sqlparser::tokenizer::{Token, TokenWithSpan};

#[derive(Debug, Clone)]
pub enum BackupCommand {
    /// `BEGIN AS OF SYSTEM TIME '…'`, or `SET TRANSACTION …` in a block.
    AsOf { begins: bool, time: String },
    /// `BACKUP CATALOG`.
    Catalog,
    /// `BACKUP CHUNK 7 OF 16384 AFTER 0`.
    Chunk { chunk: ChunkId, table: TableId, after: CommitSeq },
    /// `BACKUP END 123`, after the transaction of the backup with this id.
    EndBackup(u64),
    /// `BACKUP UNCHANGED AFTER 123` lists the chunks without a later commit.
    Unchanged(CommitSeq),
    /// `BACKUP COMPLETE`, when a backup with all chunks is in its destination.
    Complete,
    /// `RESTORE PART` makes its transaction the restore of one table or one database.
    Part,
    /// `RESTORE NOTES`, in that transaction.
    Notes,
    /// `RESTORE CATALOG`.
    BeginRestore,
    /// `RESTORE ROWS OF 16384`.
    Rows(TableId),
    /// `RESTORE END`.
    EndRestore,
}

pub(super) fn command(tokens: &[&TokenWithSpan]) -> Option<BackupCommand> {
    let mut words = Words { tokens, next: 0 };
    let command = if words.take("BACKUP") {
        if words.take("CATALOG") {
            BackupCommand::Catalog
        } else if words.take("COMPLETE") {
            BackupCommand::Complete
        } else if words.take("UNCHANGED") {
            BackupCommand::Unchanged(CommitSeq(number(&mut words, "AFTER")?))
        } else if let Some(id) = number::<u64>(&mut words, "END") {
            BackupCommand::EndBackup(id)
        } else {
            BackupCommand::Chunk {
                chunk: ChunkId(number(&mut words, "CHUNK")?),
                table: TableId(number(&mut words, "OF")?),
                after: CommitSeq(number(&mut words, "AFTER")?),
            }
        }
    } else if words.take_all(&["RESTORE", "CATALOG"]) {
        BackupCommand::BeginRestore
    } else if words.take_all(&["RESTORE", "ROWS"]) {
        BackupCommand::Rows(TableId(number(&mut words, "OF")?))
    } else if words.take_all(&["RESTORE", "PART"]) {
        BackupCommand::Part
    } else if words.take_all(&["RESTORE", "NOTES"]) {
        BackupCommand::Notes
    } else if words.take_all(&["RESTORE", "END"]) {
        BackupCommand::EndRestore
    } else {
        let begins = words.take_all(&["BEGIN", "TRANSACTION"]) || words.take("BEGIN");
        let is_one =
            (begins || words.take_all(&["SET", "TRANSACTION"])) && words.take_all(&["AS", "OF", "SYSTEM", "TIME"]);
        let Token::SingleQuotedString(time) = words.peek().filter(|_| is_one)?.clone() else { return None };
        words.next += 1;
        BackupCommand::AsOf { begins, time }
    };
    words.is_done().then_some(command)
}

fn number<T: TryFrom<i64>>(words: &mut Words<'_>, keyword: &str) -> Option<T> {
    words.take(keyword).then(|| words.integer()?.try_into().ok())?
}
