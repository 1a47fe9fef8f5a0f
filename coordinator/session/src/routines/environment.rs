//! While a function runs statements: `SECURITY DEFINER` makes its owner the current role, `SET` gives settings other values.
//! Jobs and the queries of materialized views run as their owners in the same way.
//! All are changes of the session's settings, so that a statement that is cancelled takes them back with its transaction.

use super::Reading;
use crate::Session;
use crate::block::Ending;
use crate::cursor::Opener;
use crate::setting_statements::identified;
use catalog::FunctionDef;
use ddl::Commits;
use proto::{Error, Result, SqlState, TableId};
use settings::{Variables, check_settable};

/// What the caller had.
pub struct Caller {
    /// `None`: it had not set it.
    settings: Vec<(String, Option<String>)>,
    written: Option<TableId>,
    reading: Reading,
    was_definer: bool,
    may_commit: bool,
}

/// The state of a session before it began to run another role's code.
pub struct Invoker {
    variables: Variables,
    was_definer: bool,
    was_restricted: bool,
}

impl Session {
    /// Makes `owner` the current role until [`Session::leave_owner`]. Code that runs meanwhile cannot switch roles or
    /// leave anything in the session: it is a security-restricted operation, as PostgreSQL calls it.
    /// Returns `None` when `owner` is the current role already.
    ///
    /// # Errors
    /// `22023` if the owner has been dropped.
    pub(crate) async fn enter_owner(&mut self, owner: &str) -> Result<Option<Invoker>> {
        if owner == self.current_user() {
            return Ok(None);
        }
        let catalog = self.catalog().await;
        let (was_definer, was_restricted) = (self.functions.is_definer, self.functions.is_restricted);
        let invoker = Invoker { variables: self.variables.clone(), was_definer, was_restricted };
        self.variables.set("role", &identified(&catalog, owner)?)?;
        self.note_superuser(&catalog);
        self.functions.is_definer = true;
        self.functions.is_restricted = true;
        Ok(Some(invoker))
    }

    /// Also undoes every setting that the owner's code changed: its `search_path` must not outlive it.
    pub(crate) fn leave_owner(&mut self, invoker: Option<Invoker>) {
        if let Some(Invoker { variables, was_definer, was_restricted }) = invoker {
            self.variables = variables;
            self.functions.is_definer = was_definer;
            self.functions.is_restricted = was_restricted;
        }
    }

    /// `action` completes "cannot …".
    ///
    /// # Errors
    /// `42501` between [`Session::enter_owner`] and [`Session::leave_owner`].
    pub(crate) fn check_unrestricted(&self, action: &str) -> Result<()> {
        if !self.functions.is_restricted {
            return Ok(());
        }
        let text = format!("cannot {action} within security-restricted operation");
        Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text))
    }

    /// # Errors
    /// `54001` for one function too many within each other; of a setting.
    pub(crate) fn enter_function(&mut self, def: &FunctionDef) -> Result<Caller> {
        if !def.settings.is_empty() {
            let runs_as = if def.is_definer { def.owner.as_str() } else { self.current_user() };
            let is_superuser = self.cluster.catalog().is_superuser(runs_as);
            def.settings.iter().try_for_each(|(name, _)| check_settable(name, is_superuser))?;
        }
        self.functions.descend()?;
        let role = def.is_definer.then(|| ("role".to_owned(), def.owner.clone()));
        let mut settings = Vec::new();
        for (name, value) in def.settings.iter().chain(&role) {
            settings.push((name.clone(), self.variables.own(name).cloned()));
            self.variables.set(name, value).inspect_err(|_| self.functions.ascend())?;
        }
        let was_definer = self.functions.is_definer;
        self.functions.is_definer |= def.is_definer;
        let reading = self.functions.reading;
        if def.volatility == 'v' {
            self.functions.reading = Reading::Latest;
        }
        let may_commit = self.functions.may_commit;
        self.functions.may_commit &= def.is_procedure && !def.has_environment() && def.language != "sql";
        Ok(Caller { settings, may_commit, reading, written: self.functions.written.take(), was_definer })
    }

    /// # Errors
    /// None for values that the settings had.
    pub(crate) fn leave_function(&mut self, caller: Caller) -> Result<()> {
        self.functions.ascend();
        (self.functions.is_definer, self.functions.may_commit) = (caller.was_definer, caller.may_commit);
        (self.functions.written, self.functions.reading) = (caller.written, caller.reading);
        caller.settings.into_iter().rev().try_for_each(|(name, value)| match value {
            Some(value) => self.variables.set(&name, &value),
            None => self.variables.reset(&name),
        })
    }

    /// Before CALL and DO. Within a routine, they may end the transaction if that routine may.
    pub(crate) async fn begin_procedure(&mut self) {
        if self.procedures_depth == 0 {
            self.functions.may_commit = self.commits().await == Commits::AsItGoes;
        }
    }

    /// COMMIT or ROLLBACK in PL/pgSQL. The next transaction begins at once.
    ///
    /// # Errors
    /// `2D000` where the transaction is not the procedure's own; those of the commit.
    pub(crate) async fn end_within_procedure(&mut self, ending: Ending, chain: bool) -> Result<()> {
        let refused = |text: &str| Err(Error::new(SqlState::new("2D000"), text));
        // Another role's code would go on with the rights of the invoker, whose settings a rollback restores.
        if !self.functions.may_commit || self.functions.is_definer {
            return refused("invalid transaction termination");
        }
        match (self.block.has_savepoints(), ending) {
            (true, Ending::Commit) => return refused("cannot commit while a subtransaction is active"),
            (true, Ending::Rollback) => return refused("cannot roll back while a subtransaction is active"),
            (false, _) => {}
        }
        if self.functions.writing_loops_count > 0 {
            let text = "cannot perform transaction commands inside a cursor loop that is not read-only";
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text));
        }
        let engine = &self.engine();
        self.cursors.hold(|cursor| cursor.opener == Opener::Loop, || engine.memory("rows of a cursor")).await?;
        let (depth, characteristics) = (self.procedures_depth, self.block.characteristics);
        // Deferred triggers run now.
        self.functions.may_commit = false;
        let ended = self.end(ending).await;
        (self.procedures_depth, self.functions.may_commit) = (depth, true);
        self.block.enter(&self.variables, self.server.clock.now_us());
        if chain {
            self.block.characteristics = characteristics;
        }
        ended
    }

    /// Before each statement of a routine. Only a volatile one sees what others have committed since its caller began.
    ///
    /// # Errors
    /// As [`Session::refresh`].
    pub(crate) async fn refresh_within_routine(&mut self, may_read: bool) -> Result<()> {
        if self.functions.reading != Reading::Latest {
            return Ok(());
        }
        if may_read {
            self.sync_within_statement().await?;
        }
        self.refresh().await
    }

    /// # Errors
    /// `42501` while a function runs as its owner.
    pub(crate) fn check_no_definer(&self, setting: &str) -> Result<()> {
        if !self.functions.is_definer {
            return Ok(());
        }
        let text = format!("cannot set parameter \"{setting}\" within security-definer function");
        Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text))
    }
}
