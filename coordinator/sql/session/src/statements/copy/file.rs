//! COPY to and from a file of the server: the file takes the place of the client.

use crate::state::{ServerState, TransactionState};
use futures::{StreamExt, TryStreamExt};
use proto::{Error, Result, SqlState};
use service::{CopyFiles, Outcome};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use syntax::ast::CopyTarget;

pub struct CopyFile<'a> {
    files: Arc<dyn CopyFiles>,
    name: &'a str,
}

impl<'a> CopyFile<'a> {
    /// `None`: the client has the rows, or gets them.
    ///
    /// # Errors
    /// `42501` for a program, for who is no superuser, and on a server without files for COPY.
    pub async fn of(
        server: &ServerState,
        txn: &mut TransactionState,
        target: &'a CopyTarget,
    ) -> Result<Option<CopyFile<'a>>> {
        let detail = match (target, server.options.copy_files.clone()) {
            (CopyTarget::Client, _) => return Ok(None),
            (CopyTarget::Program(_), _) => "The server runs no programs for its clients.",
            _ if !txn.is_superuser().await => "Only superusers may use files of the server.",
            (_, None) => "The server was started without --copy-dir.",
            (CopyTarget::File(filename), Some(files)) => return Ok(Some(CopyFile { files, name: filename })),
        };
        Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, "permission denied to COPY to or from a file or a program")
            .detail(detail)
            .hint("COPY to stdout or from stdin, or psql's \\copy command, work for anyone."))
    }

    /// Does with a COPY that has begun what a client would.
    pub async fn finish(self, begun: Outcome) -> Result<Outcome> {
        let rows_count = match begun {
            Outcome::CopyIn(mut sink) => {
                let mut content = self.files.read(self.name).await?;
                while let Some(bytes) = content.try_next().await? {
                    sink.write(bytes).await?;
                }
                sink.finish().await?
            }
            Outcome::CopyOut { stream, .. } => {
                let rows_count = Arc::new(AtomicU64::new(0));
                let counted = Arc::clone(&rows_count);
                let content = stream.map_ok(move |block| {
                    counted.fetch_add(block.rows_count, Ordering::Relaxed);
                    block.bytes
                });
                self.files.write(self.name, content.boxed()).await?;
                rows_count.load(Ordering::Relaxed)
            }
            _ => return Err(Error::internal("not a COPY")),
        };
        Ok(Outcome::Done { tag: format!("COPY {rows_count}") })
    }
}
