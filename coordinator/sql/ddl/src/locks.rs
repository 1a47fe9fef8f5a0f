//! The locks of DDL: the table of statements with their modes, which are PostgreSQL's.
//!
//! A statement locks the objects that it names before it looks at them, so after a wait it sees what the previous holder has
//! committed. It locks everything else as it makes its changes: what a new definition depends on, what CASCADE reaches, and
//! functions, whose names are not enough to find them. If the holder has changed such an object, the change fails with `40001`,
//! and the session runs the statement again where the isolation level allows that.
//!
//! Queries take no locks, because they read snapshots.

use crate::Context;
use crate::alter::alter_table::changes_nothing;
use crate::caller::Name;
use crate::constraint::foreign_keys;
use crate::lookup::table_with;
use catalog::{CatalogState, Privilege, Subject};
use cluster::locks::Mode;
use proto::failpoint::Bug;
use proto::{Result, boxed};
use syntax::ast::{
    AlterObjectStmt, AlterTableCmd, ColumnChange, ConstrType, Constraint, CreateStmt, CreateTrigStmt, DdlStmt,
    DropStmt, IndexStmt, ObjectType, ObjectWithArgs, PartitionCmd, PublicationAlteration, PublicationObjSpec,
    QualifiedName, ViewStmt,
};

/// An object as a statement names it. Only a role that may run the statement locks it, so nobody else can hold up its users.
enum Target {
    /// A table, a view or a sequence of the role's own.
    Relation(Name),
    /// The same, but the statement will not change it.
    Unchanged(Name),
    /// A table on which the role has this privilege, if only for a column.
    Granted(Name, Privilege),
    /// The table that has this index.
    Index(Name),
    Type(Name),
    Schema(String),
    Publication(String),
}

/// The locks with which a command begins.
pub struct Locks(Vec<(Target, Mode)>);

impl Locks {
    pub fn of(statement: &DdlStmt) -> Locks {
        Locks(of_statement(statement))
    }

    /// Takes them. A name may stand for another object after a wait, and that one is then locked too.
    ///
    /// # Errors
    /// `55P03` after `lock_timeout`, `40P01` for a deadlock, `40001` for a name that the snapshot gets wrong.
    #[boxed]
    pub async fn take(&self, session: &mut dyn Context) -> Result<()> {
        let mut held = Vec::new();
        // The statement itself reports why it may not write.
        while session.check_writable("DDL").is_ok() {
            let (catalog, newest) = (session.catalog().await, session.cluster().catalog());
            let mut wanted = Vec::new();
            for (target, mode) in &self.0 {
                let key = target.find(session, &catalog).and_then(|subject| newest.lock_key(&subject));
                let Some(key) = key else { continue };
                // Whoever changes a tree of partitions keeps its writers out. Two that began with less would deadlock.
                let is_tree = newest.table_by_id(key).is_some_and(|root| root.is_partitioned());
                let changes_tree = is_tree && !matches!(target, Target::Unchanged(_));
                let lock = (key, if changes_tree { Mode::ShareRowExclusive.max(*mode) } else { *mode });
                if !held.contains(&lock) {
                    wanted.push(lock);
                }
            }
            if wanted.is_empty() {
                break;
            }
            session.lock(&wanted).await?;
            session.look_anew().await?;
            held.extend(wanted);
        }
        if held.is_empty() { Ok(()) } else { self.check_names(session).await }
    }

    /// A statement on an old snapshot must not drop or empty an object that has got another name since.
    async fn check_names(&self, session: &mut dyn Context) -> Result<()> {
        let (seen, transaction) = (session.catalog().await, session.transaction());
        let newest = transaction.lock().await.newest_catalog()?;
        for (target, _) in &self.0 {
            if target.find(session, &seen).is_some_and(|meant| target.find(session, &newest) != Some(meant)) {
                return Err(catalog::errors::changed_meanwhile("an object of the statement"));
            }
        }
        Ok(())
    }
}

fn of_statement(statement: &DdlStmt) -> Vec<(Target, Mode)> {
    use Mode::{AccessExclusive, ShareRowExclusive, ShareUpdateExclusive};
    let relation = |name: &QualifiedName, mode| (Target::Relation(name.schema_and_name()), mode);
    match statement {
        DdlStmt::CreateTable(create) => of_new_table(create),
        DdlStmt::AlterTable(alter) if alter.kind != ObjectType::Table => vec![relation(&alter.name, AccessExclusive)],
        DdlStmt::AlterTable(alter) if changes_nothing(alter) => {
            vec![(Target::Unchanged(alter.name.schema_and_name()), ShareUpdateExclusive)]
        }
        DdlStmt::AlterTable(alter) => {
            let added = alter.commands.iter().flat_map(|command| match command {
                AlterTableCmd::AddColumn { column, .. } => &column.constraints[..],
                AlterTableCmd::AddConstraint(constraint) => std::slice::from_ref(constraint),
                _ => &[],
            });
            let own = alter.commands.iter().map(of_command).max().map(|mode| relation(&alter.name, mode));
            own.into_iter().chain(added.filter_map(of_constraint)).collect()
        }
        DdlStmt::Partition { parent, partition, command, .. } => match command {
            // The rows of the whole tree are checked, so its writers wait.
            PartitionCmd::Attach(_) => vec![relation(parent, ShareRowExclusive), relation(partition, AccessExclusive)],
            PartitionCmd::AttachIndex => vec![(Target::Index(parent.schema_and_name()), ShareRowExclusive)],
            PartitionCmd::Detach(_) => vec![relation(parent, AccessExclusive)],
        },
        DdlStmt::Truncate(_) if Bug::TruncateSharesChunks.is_on() => Vec::new(),
        DdlStmt::Truncate(truncate) => {
            let names = truncate.relations.iter().map(|target| target.name.schema_and_name());
            names.map(|name| (Target::Granted(name, Privilege::Truncate), AccessExclusive)).collect()
        }
        DdlStmt::Index(create) => of_index(create),
        DdlStmt::CreateTrig(CreateTrigStmt { table: name, .. }) | DdlStmt::AlterSeq { name, .. } => {
            vec![relation(name, ShareRowExclusive)]
        }
        DdlStmt::CreatePolicy { policy, .. } | DdlStmt::AlterPolicy { policy, .. } => {
            vec![relation(&policy.table, AccessExclusive)]
        }
        DdlStmt::CreatePublication(create) => create.objects.iter().filter_map(of_published).collect(),
        DdlStmt::AlterPublication { name, change } => {
            let objects = if let PublicationAlteration::Objects(_, objects) = change { &objects[..] } else { &[] };
            let own = (Target::Publication(name.folded()), AccessExclusive);
            [own].into_iter().chain(objects.iter().filter_map(of_published)).collect()
        }
        DdlStmt::View(ViewStmt { name, or_replace: true, .. })
        | DdlStmt::RefreshMatView { name, .. }
        | DdlStmt::RenameTrigger { table: name, .. }
        | DdlStmt::SecLabel { relation: name, .. }
        | DdlStmt::Drop(DropStmt { table: Some(name), .. }) => vec![relation(name, AccessExclusive)],
        DdlStmt::AlterEnum { .. } if Bug::DefinitionsUnchecked.is_on() => Vec::new(),
        DdlStmt::AlterEnum { name, .. }
        | DdlStmt::AlterCompositeType { name, .. }
        | DdlStmt::AlterDomain { name, .. } => vec![(Target::Type(name.schema_and_name()), AccessExclusive)],
        DdlStmt::AlterObject(AlterObjectStmt { kind, object, .. }) if *kind != ObjectType::Schema => {
            let mode = if *kind == ObjectType::Index { ShareUpdateExclusive } else { AccessExclusive };
            Target::of(*kind, object).map(|target| (target, mode)).into_iter().collect()
        }
        DdlStmt::Drop(drop) => {
            let mode = if drop.concurrently { ShareUpdateExclusive } else { AccessExclusive };
            drop.objects.iter().filter_map(|object| Some((Target::of(drop.kind, object)?, mode))).collect()
        }
        _ => Vec::new(),
    }
}

fn of_command(command: &AlterTableCmd) -> Mode {
    match command {
        AlterTableCmd::RelOptions { .. }
        | AlterTableCmd::Storage { .. }
        | AlterTableCmd::ValidateConstraint(_)
        | AlterTableCmd::AlterColumn { change: ColumnChange::Storage, .. } => Mode::ShareUpdateExclusive,
        AlterTableCmd::AddConstraint(Constraint { kind: ConstrType::Foreign(_), .. })
        | AlterTableCmd::EnableTrig { .. } => Mode::ShareRowExclusive,
        _ => Mode::AccessExclusive,
    }
}

fn of_index(create: &IndexStmt) -> Vec<(Target, Mode)> {
    let mode = match (create.unique, create.concurrently) {
        (_, true) => Mode::ShareUpdateExclusive,
        (true, false) => Mode::ShareRowExclusive,
        (false, false) => Mode::Share,
    };
    vec![(Target::Relation(create.table.schema_and_name()), mode)]
}

fn of_new_table(create: &CreateStmt) -> Vec<(Target, Mode)> {
    let parent =
        create.partition_of.iter().map(|(name, _)| (Target::Relation(name.schema_and_name()), Mode::AccessExclusive));
    let constraints = create.columns().into_iter().flat_map(|(_, own)| own).chain(&create.constraints);
    // IF NOT EXISTS may find that there is nothing to do.
    parent.chain(constraints.filter_map(of_constraint)).filter(|_| !create.if_not_exists).collect()
}

fn of_constraint(constraint: &Constraint) -> Option<(Target, Mode)> {
    let (_, key) = foreign_keys::of_constraint(constraint)?;
    Some((Target::Granted(key.table.schema_and_name(), Privilege::References), Mode::ShareRowExclusive))
}

fn of_published(object: &PublicationObjSpec) -> Option<(Target, Mode)> {
    let PublicationObjSpec::Table(table) = object else { return None };
    Some((Target::Relation(table.name.schema_and_name()), Mode::ShareUpdateExclusive))
}

impl Target {
    fn of(kind: ObjectType, object: &ObjectWithArgs) -> Option<Target> {
        let name = object.name.schema_and_name();
        Some(match kind {
            ObjectType::Table | ObjectType::View | ObjectType::MaterializedView | ObjectType::Sequence => {
                Target::Relation(name)
            }
            ObjectType::Index => Target::Index(name),
            ObjectType::Type | ObjectType::Domain => Target::Type(name),
            ObjectType::Schema => Target::Schema(name.1),
            ObjectType::Publication => Target::Publication(name.1),
            _ => return None,
        })
    }

    /// `None` if there is no such object, or the role may not change it.
    fn find(&self, session: &dyn Context, catalog: &CatalogState) -> Option<Subject> {
        let (caller, role) = (session.caller(), session.current_user());
        let (subject, owner) = match self {
            Target::Relation(name) | Target::Unchanged(name) => {
                let found = caller.find(catalog, name)?;
                (Subject::Relation(found.id()), found.owner())
            }
            Target::Granted(name, privilege) => {
                let id = caller.find(catalog, name)?.id();
                let mut columns = catalog.table_by_id(id)?.columns.iter();
                let may = catalog.may(role, id, *privilege)
                    || columns.any(|column| catalog.may_with_columns(role, id, *privilege, &[column.id]));
                return may.then_some(Subject::Relation(id));
            }
            Target::Index(name) => {
                let table = table_with(session, catalog, name)?;
                (Subject::Relation(table.id), table.owner.as_str())
            }
            Target::Type(name) => match caller.find_user_type(catalog, name) {
                Some(def) => (Subject::Type(def.ty.oid), def.owner.as_str()),
                None => caller.find_domain(catalog, name).map(|def| (Subject::Type(def.oid), def.owner.as_str()))?,
            },
            Target::Publication(name) => {
                let found = catalog.publication(caller.database, name).ok()?;
                (Subject::Publication(found.oid), found.owner.as_str())
            }
            Target::Schema(name) => {
                let schema = Subject::Schema { database: caller.database.to_owned(), name: name.clone() };
                return catalog.owns_schema(role, caller.database, name).then_some(schema);
            }
        };
        catalog.acts_as(role, owner).then_some(subject)
    }
}
