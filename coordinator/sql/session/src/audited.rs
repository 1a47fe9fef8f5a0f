//! Which statements `log_statement` is about, and those that change what others may do: the audit's file has these always.

use crate::state::TransactionState;
use service::audit;
use syntax::ast::{AlterTableCmd, BackupStmt, DdlStmt, FunctionOption, ObjectChange, ObjectType, Statement};
use syntax::{Parsed, without_passwords};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Of roles and their rights, or of everything at once.
    Rights,
    Definition,
    Change,
    Other,
}

fn kind(statement: &Statement) -> Kind {
    match statement {
        Statement::Ddl(ddl) if changes_rights(ddl) => Kind::Rights,
        Statement::Prepare(prepare) if kind(&prepare.statement) == Kind::Rights => Kind::Rights,
        Statement::Backup(
            BackupStmt::AsOf { .. }
            | BackupStmt::Catalog
            | BackupStmt::BeginRestore
            | BackupStmt::Part
            | BackupStmt::BeginChunks,
        ) => Kind::Rights,
        Statement::Ddl(ddl) if matches!(**ddl, DdlStmt::Truncate(_)) => Kind::Change,
        Statement::Copy(copy) if copy.is_from => Kind::Change,
        Statement::Explain(explain) if explain.options.iter().any(|it| it.name == "analyze") => {
            kind(&explain.statement)
        }
        Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) | Statement::Merge(_) => Kind::Change,
        Statement::Ddl(_) | Statement::Backup(_) | Statement::Maintenance(_) | Statement::ConstraintsSet { .. } => {
            Kind::Definition
        }
        Statement::Select(_)
        | Statement::Copy(_)
        | Statement::Call(_)
        | Statement::Do { .. }
        | Statement::Explain(_)
        | Statement::Transaction(_)
        | Statement::Lock(_)
        | Statement::VariableSet { .. }
        | Statement::VariableReset(_)
        | Statement::VariableShow(_)
        | Statement::Discard(_)
        | Statement::Prepare(_)
        | Statement::Execute(_)
        | Statement::Deallocate(_)
        | Statement::DeclareCursor(_)
        | Statement::Fetch { .. }
        | Statement::ClosePortal(_)
        | Statement::Channel(_) => Kind::Other,
    }
}

/// Whether a definition is about roles, privileges or row security, names an owner, or says as whom a function runs.
fn changes_rights(ddl: &DdlStmt) -> bool {
    use AlterTableCmd::{EnableRowSecurity, ForceRowSecurity, Object};
    match ddl {
        DdlStmt::CreateRole(_)
        | DdlStmt::AlterRole { .. }
        | DdlStmt::AlterRoleSet { .. }
        | DdlStmt::AlterGroup(_)
        | DdlStmt::Grant(_)
        | DdlStmt::AlterDefaultPrivileges(_)
        | DdlStmt::ReassignOwned { .. }
        | DdlStmt::DropOwned { .. }
        | DdlStmt::CreatePolicy { .. }
        | DdlStmt::AlterPolicy { .. }
        | DdlStmt::AlterSystem(_)
        | DdlStmt::AlterDatabaseSet { .. } => true,
        DdlStmt::Drop(drop) => matches!(drop.kind, ObjectType::Role | ObjectType::Policy),
        DdlStmt::AlterObject(alter) => matches!(alter.change, ObjectChange::SetOwner(_)),
        DdlStmt::AlterTable(alter) => alter
            .commands
            .iter()
            .any(|it| matches!(it, Object(ObjectChange::SetOwner(_)) | EnableRowSecurity(_) | ForceRowSecurity(_))),
        DdlStmt::CreateFunction(create) => create.options.contains(&FunctionOption::SecurityDefiner(true)),
        DdlStmt::AlterFunction { options, .. } => {
            options.iter().any(|option| matches!(option, FunctionOption::SecurityDefiner(_)))
        }
        DdlStmt::CreateSchema(create) => create.owner.is_some() || create.elements.iter().any(changes_rights),
        DdlStmt::Createdb { options, .. } => options.iter().any(|option| option.name == "owner"),
        _ => false,
    }
}

/// Tells the audit of a statement in a DO block, function, trigger or job, if it is about roles or rights. As in
/// PostgreSQL, `log_statement` covers no other nested statement.
pub fn audit_nested(txn: &TransactionState, parsed: &Parsed) {
    if kind(&parsed.statement) == Kind::Rights {
        audit_statement(txn, &parsed.statement, &without_passwords(&parsed.text));
    }
}

/// Tells the audit of a statement that is about to run. `text` has no passwords.
pub fn audit_statement(txn: &TransactionState, statement: &Statement, text: &str) {
    let wanted = txn.variables.raw("log_statement");
    if wanted == "none" && matches!(statement, Statement::Select(_) | Statement::Insert(_)) {
        return;
    }
    let kind = kind(statement);
    let loud = match wanted {
        "none" => false,
        "ddl" => matches!(kind, Kind::Rights | Kind::Definition),
        "mod" => kind != Kind::Other,
        _ => true,
    };
    if loud || kind == Kind::Rights {
        audit::statement(&txn.login_user, &txn.database, text, loud);
    }
}
