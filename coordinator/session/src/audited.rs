//! Which statements `log_statement` is about, and those that change what others may do: the audit's file has these always.

use super::Session;
use service::audit;
use syntax::ast::{
    AlterFunctionAction, AlterFunctionOperation, AlterSchemaOperation, AlterTableOperation, FunctionSecurity,
    ObjectType, SchemaName, Statement,
};
use syntax::parse::{BackupCommand, Command, Parsed, RelationChange, without_passwords};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Of roles and their rights, or of everything at once.
    Rights,
    Definition,
    Change,
    Other,
}

fn kind(command: &Command) -> Kind {
    let statement = match command {
        Command::Sql(statement) => statement,
        Command::Grant(_)
        | Command::Members(_)
        | Command::DefaultPrivileges(_)
        | Command::Backup(
            BackupCommand::AsOf { .. } | BackupCommand::Catalog | BackupCommand::BeginRestore | BackupCommand::Part,
        )
        | Command::DatabaseOwner { .. }
        | Command::DatabaseSetting { .. }
        | Command::AlterRelation { change: RelationChange::SetOwner(_), .. }
        | Command::Owned { .. } => return Kind::Rights,
        Command::CreateDatabase { options, .. } if options.iter().any(|option| option.name == "owner") => {
            return Kind::Rights;
        }
        Command::Compound(parts) if parts.iter().any(|part| matches!(kind(&part.command), Kind::Rights)) => {
            return Kind::Rights;
        }
        Command::Procedure(create) if create.security == Some(FunctionSecurity::Definer) => return Kind::Rights,
        Command::Copy { statement: Statement::Copy { to: false, .. }, .. } => return Kind::Change,
        Command::Copy { .. } | Command::Fetch { .. } | Command::Channel(_) | Command::Do { .. } => return Kind::Other,
        _ => return Kind::Definition,
    };
    match statement {
        Statement::Query(_)
        | Statement::Explain { .. }
        | Statement::ShowVariable { .. }
        | Statement::Set(_)
        | Statement::Reset(_)
        | Statement::Discard { .. }
        | Statement::StartTransaction { .. }
        | Statement::Commit { .. }
        | Statement::Rollback { .. }
        | Statement::Savepoint { .. }
        | Statement::ReleaseSavepoint { .. }
        | Statement::Prepare { .. }
        | Statement::Execute { .. }
        | Statement::Deallocate { .. }
        | Statement::Declare { .. }
        | Statement::Close { .. }
        | Statement::Lock(_)
        | Statement::Call(_) => Kind::Other,
        Statement::Insert(_)
        | Statement::Update(_)
        | Statement::Delete(_)
        | Statement::Merge(_)
        | Statement::Truncate(_) => Kind::Change,
        Statement::CreatePolicy(_)
        | Statement::AlterPolicy(_)
        | Statement::DropPolicy(_)
        | Statement::CreateRole(_)
        | Statement::AlterRole { .. } => Kind::Rights,
        Statement::Drop { object_type: ObjectType::Role | ObjectType::User, .. } => Kind::Rights,
        definition if changes_rights(definition) => Kind::Rights,
        _ => Kind::Definition,
    }
}

/// Whether a definition names an owner, makes a function run as its owner or not, or switches row security.
fn changes_rights(statement: &Statement) -> bool {
    match statement {
        Statement::AlterTable(alter) => alter.operations.iter().any(|one| {
            matches!(one, AlterTableOperation::OwnerTo { .. }) || one.to_string().ends_with("ROW LEVEL SECURITY")
        }),
        Statement::AlterSchema(alter) => {
            alter.operations.iter().any(|one| matches!(one, AlterSchemaOperation::OwnerTo { .. }))
        }
        Statement::AlterFunction(alter) => match &alter.operation {
            AlterFunctionOperation::OwnerTo(_) => true,
            AlterFunctionOperation::Actions { actions, .. } => {
                actions.iter().any(|action| matches!(action, AlterFunctionAction::Security { .. }))
            }
            _ => false,
        },
        Statement::CreateFunction(create) => create.security == Some(FunctionSecurity::Definer),
        Statement::CreateSchema { schema_name, .. } => !matches!(schema_name, SchemaName::Simple(_)),
        _ => false,
    }
}

impl Session {
    /// Tells the audit of a statement in a DO block, function, trigger or job, if it is about roles or rights. As in
    /// PostgreSQL, `log_statement` covers no other nested statement.
    pub(super) fn audit_nested(&self, parsed: &Parsed) {
        if kind(&parsed.command) == Kind::Rights {
            self.audit(&parsed.command, &without_passwords(&parsed.text));
        }
    }

    /// Tells the audit of a statement that is about to run. `text` has no passwords.
    pub(super) fn audit(&self, command: &Command, text: &str) {
        let wanted = self.variables.raw("log_statement");
        if wanted == "none" && matches!(command, Command::Sql(Statement::Query(_) | Statement::Insert(_))) {
            return;
        }
        let kind = kind(command);
        let loud = match wanted {
            "none" => false,
            "ddl" => matches!(kind, Kind::Rights | Kind::Definition),
            "mod" => kind != Kind::Other,
            _ => true,
        };
        if loud || kind == Kind::Rights {
            audit::statement(&self.login_user, &self.database, text, loud);
        }
    }
}
