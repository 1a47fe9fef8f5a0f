//! While a function runs statements: `SECURITY DEFINER` makes its owner the current role, `SET` gives settings other values.
//! Jobs and the queries of materialized views run as their owners in the same way.
//! All are changes of the session's settings, so that a statement that is cancelled takes them back with its transaction.

use super::{Nesting, Reading};
use crate::state::roles::identified;
use crate::state::transaction::TransactionState;
use crate::state::transaction::block::{Block, Ending};
use catalog::FunctionDef;
use continuous::Commits;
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
    builtins_depth: Option<usize>,
}

/// The state of a session before it began to run another role's code.
pub struct Invoker {
    variables: Variables,
    was_definer: bool,
    was_restricted: bool,
}

impl Nesting {
    /// Makes `owner` the current role until [`Nesting::leave_owner`]. Code that runs meanwhile cannot switch roles or
    /// leave anything in the session: it is a security-restricted operation, as PostgreSQL calls it.
    /// Returns `None` when `owner` is the current role already.
    ///
    /// # Errors
    /// `22023` if the owner has been dropped.
    pub async fn enter_owner(&mut self, txn: &mut TransactionState, owner: &str) -> Result<Option<Invoker>> {
        if owner == txn.current_user() {
            return Ok(None);
        }
        let catalog = txn.catalog().await;
        let (was_definer, was_restricted) = (self.is_definer, self.is_restricted);
        let invoker = Invoker { variables: txn.variables.clone(), was_definer, was_restricted };
        txn.variables.set("role", &identified(&catalog, owner)?)?;
        txn.note_superuser(&catalog);
        self.is_definer = true;
        self.is_restricted = true;
        Ok(Some(invoker))
    }

    /// Also undoes every setting that the owner's code changed: its `search_path` must not outlive it.
    pub fn leave_owner(&mut self, txn: &mut TransactionState, invoker: Option<Invoker>) {
        if let Some(Invoker { variables, was_definer, was_restricted }) = invoker {
            txn.variables = variables;
            self.is_definer = was_definer;
            self.is_restricted = was_restricted;
        }
    }

    /// Until [`Nesting::end_builtins_only`], which takes the result, statements find no user's function, operator, cast or type unless
    /// they name one. The routines and triggers that they call keep their meaning.
    pub fn begin_builtins_only(&mut self) -> Option<usize> {
        self.builtins_depth.replace(self.depth)
    }

    pub fn end_builtins_only(&mut self, outer: Option<usize>) {
        self.builtins_depth = outer;
    }

    /// `action` completes "cannot …".
    ///
    /// # Errors
    /// `42501` between [`Nesting::enter_owner`] and [`Nesting::leave_owner`].
    pub fn check_unrestricted(&self, action: &str) -> Result<()> {
        if !self.is_restricted {
            return Ok(());
        }
        let text = format!("cannot {action} within security-restricted operation");
        Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text))
    }

    /// # Errors
    /// `54001` for one function too many within each other; of a setting.
    pub fn enter_function(&mut self, txn: &mut TransactionState, def: &FunctionDef) -> Result<Caller> {
        if !def.settings.is_empty() {
            let runs_as = if def.is_definer { def.owner.as_str() } else { txn.current_user() };
            let is_superuser = txn.cluster.catalog().is_superuser(runs_as);
            def.settings.iter().try_for_each(|(name, _)| check_settable(name, is_superuser))?;
        }
        self.descend()?;
        let role = def.is_definer.then(|| ("role".to_owned(), def.owner.clone()));
        let mut settings = Vec::new();
        for (name, value) in def.settings.iter().chain(&role) {
            settings.push((name.clone(), txn.variables.own(name).cloned()));
            txn.variables.set(name, value).inspect_err(|_| self.ascend())?;
        }
        if def.may_be_unbound_definer() {
            let path = path_with_temporary_last(txn.variables.search_path(&def.owner), def);
            settings.push(("search_path".to_owned(), txn.variables.own("search_path").cloned()));
            txn.variables.set("search_path", &path).inspect_err(|_| self.ascend())?;
        }
        let was_definer = self.is_definer;
        self.is_definer |= def.is_definer;
        let reading = self.reading;
        if def.volatility == 'v' {
            self.reading = Reading::Latest;
        }
        let may_commit = self.may_commit;
        self.may_commit &= def.is_procedure && !def.has_environment() && def.language != "sql";
        let is_confined = def.settings.iter().any(|(name, _)| name == "seriatim.builtins_only");
        let builtins_depth = match is_confined && txn.variables.settings().builtins_only {
            true => self.begin_builtins_only(),
            false => self.builtins_depth,
        };
        Ok(Caller { settings, may_commit, reading, written: self.written.take(), was_definer, builtins_depth })
    }

    /// # Errors
    /// None for values that the settings had.
    pub fn leave_function(&mut self, txn: &mut TransactionState, caller: Caller) -> Result<()> {
        self.ascend();
        (self.is_definer, self.may_commit) = (caller.was_definer, caller.may_commit);
        (self.written, self.reading) = (caller.written, caller.reading);
        self.end_builtins_only(caller.builtins_depth);
        caller.settings.into_iter().rev().try_for_each(|(name, value)| match value {
            Some(value) => txn.variables.set(&name, &value),
            None => txn.variables.reset(&name),
        })
    }

    /// Before CALL and DO. Within a routine, they may end the transaction if that routine may.
    pub async fn begin_procedure(&mut self, txn: &mut TransactionState) {
        if self.procedures_depth == 0 {
            self.may_commit = self.commits(txn).await == Commits::AsItGoes;
        }
    }

    /// # Errors
    /// `2D000` where the transaction is not the procedure's own, and `55000` within a loop over the rows of a write.
    pub fn check_may_end(&self, block: &Block, ending: Ending) -> Result<()> {
        let refused = |text: &str| Err(Error::new(SqlState::INVALID_TRANSACTION_TERMINATION, text));
        // Another role's code would go on with the rights of the invoker, whose settings a rollback restores.
        if !self.may_commit || self.is_definer {
            return refused("invalid transaction termination");
        }
        match (block.has_savepoints(), ending) {
            (true, Ending::Commit) => return refused("cannot commit while a subtransaction is active"),
            (true, Ending::Rollback) => return refused("cannot roll back while a subtransaction is active"),
            (false, _) => {}
        }
        if self.writing_loops_count > 0 {
            let text = "cannot perform transaction commands inside a cursor loop that is not read-only";
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text));
        }
        Ok(())
    }

    /// Before each statement of a routine. Only a volatile one sees what others have committed since its caller began.
    ///
    /// # Errors
    /// As [`TransactionState::refresh`].
    pub async fn refresh_within_routine(&self, txn: &mut TransactionState, may_read: bool) -> Result<()> {
        if self.reading != Reading::Latest {
            return Ok(());
        }
        if may_read {
            txn.sync_within_statement().await?;
        }
        txn.refresh().await
    }

    /// # Errors
    /// `42501` while a function runs as its owner.
    pub fn check_no_definer(&self, setting: &str) -> Result<()> {
        if !self.is_definer {
            return Ok(());
        }
        let text = format!("cannot set parameter \"{setting}\" within security-definer function");
        Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text))
    }
}

/// The caller may have left out the schemas that the routine's author meant, so the likely ones come before the temporary tables.
fn path_with_temporary_last(path: Vec<String>, def: &FunctionDef) -> String {
    let all = path.iter().map(String::as_str).chain([def.schema.as_str(), "public"]);
    let permanent = all.filter(|schema| !catalog::temporary::is_named(Some(*schema)));
    permanent.chain(["pg_temp"]).map(types::quote_ident).collect::<Vec<_>>().join(", ")
}
