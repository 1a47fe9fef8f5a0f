//! The table that a statement writes to: what the binder is told about it, and whether the session's role may write.

use crate::context::{LocalRelations, Session};
use crate::expressions::row_of;
use binder::{BoundWrite, Generation, TableColumn, TableKey, Writable};
use catalog::row_security::Policies;
use catalog::search_path::find;
use catalog::{CatalogState, Privilege, Relation as Found, Securable, ViewDef};
use cluster::locks::Mode;
use ddl::not_changeable;
use definitions::policy::PolicyCommand;
use definitions::{ColumnDef, ColumnSource, KeyDef, KeyKind, TableDef};
use planner::target::{ADDRESS, Narrowing};
use planner::{Dependencies, Relation, Restricted};
use proto::{ColumnId, Error, Result, SqlState, TableId, boxed};
use std::sync::Arc;
use tree::{Action, Builder, Reader, RelationName, Right, Write};
use types::PgType;

/// The binder's answer to [`binder::Catalog::writable`].
///
/// # Errors
/// `42809` for a relation whose rows cannot be written, `42501` for one of the system.
pub fn writable(
    catalog: &CatalogState,
    database: &str,
    path: &[String],
    name: &RelationName,
) -> Result<Option<Writable>> {
    let found = match name {
        RelationName::Written { schema, name } => {
            let found = find(catalog, database, path, schema.as_deref(), name);
            let refusal = || Some(not_changeable(&(schema.clone(), name.clone())));
            let refusal =
                found.is_none().then(refusal).flatten().filter(|error| error.code != SqlState::UNDEFINED_TABLE);
            refusal.map_or(Ok(found), Err)?
        }
        RelationName::Id { id, .. } => catalog.relation_by_id(*id),
        _ => None,
    };
    match found {
        Some(Found::View(view)) => Ok(Some(Writable::View(for_binder(catalog, &view_as_table(catalog, view))))),
        found => found.map(|found| Ok(Writable::Table(for_binder(catalog, table_of(found)?)))).transpose(),
    }
}

/// # Errors
/// `55000` for a view, and `42809` for any other relation whose rows cannot be written.
pub fn table_of<'a>(found: Found<'a>) -> Result<&'a Arc<TableDef>> {
    let (code, message) = match found {
        Found::Table(table) if table.query.is_none() => return Ok(table),
        Found::Table(_) => (SqlState::WRONG_OBJECT_TYPE, "cannot change materialized view"),
        Found::Sequence(_) => (SqlState::WRONG_OBJECT_TYPE, "cannot change sequence"),
        Found::View(_) => (SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "cannot insert into view"),
    };
    Err(Error::new(code, format!("{message} \"{}\"", found.name())))
}

pub fn for_binder(catalog: &CatalogState, table: &TableDef) -> binder::Table {
    let column = |column: &ColumnDef| TableColumn {
        id: column.id,
        name: column.name.clone(),
        ty: column.ty.clone(),
        default: column.default.clone(),
        type_default: ddl::domain_default(catalog, table, column),
        generation: match column.source {
            ColumnSource::Given => Generation::No,
            ColumnSource::Identity { always } => Generation::Identity { always },
            ColumnSource::Computed(_) => Generation::Computed,
        },
    };
    let ids = || table.columns.iter().map(|column| column.id);
    let key = |key: &KeyDef| TableKey {
        oid: key.oid,
        name: key.name.clone(),
        is_constraint: key.kind != KeyKind::Index,
        is_exclusion: false,
        is_deferrable: false,
        columns: ids().filter(|id| key.columns.contains(id)).collect(),
        expressions: key.computed.iter().flat_map(|computed| computed.expressions().cloned()).collect(),
        condition: key.computed.as_ref().and_then(|computed| computed.condition.clone()),
        reads: ids().filter(|id| key.reads(*id)).collect(),
    };
    let exclusions = table.exclusions().map(|index| TableKey {
        oid: index.oid,
        name: index.name.clone(),
        is_constraint: true,
        is_exclusion: true,
        is_deferrable: index.deferral.is_some(),
        columns: definitions::Constraint::Exclusion(index).key_columns().unwrap_or_default(),
        expressions: Vec::new(),
        condition: None,
        reads: ids().filter(|id| index.reads(*id)).collect(),
    });
    let columns = table.columns.iter().map(column).collect();
    let keys = table.valid_keys().map(key).chain(exclusions).collect();
    binder::Table { id: table.id, schema: table.schema.clone(), name: table.name.clone(), columns, keys }
}

/// The definition of a table, or of a view whose triggers take the rows.
pub(crate) fn written(catalog: &CatalogState, id: TableId) -> Option<Arc<TableDef>> {
    match catalog.relation_by_id(id)? {
        Found::Table(table) => Some(Arc::clone(table)),
        Found::View(view) => Some(view_as_table(catalog, view)),
        Found::Sequence(_) => None,
    }
}

/// A view has no copies of its domains' defaults, and no note that they have constraints. The rows for its triggers need both.
fn view_as_table(catalog: &CatalogState, view: &ViewDef) -> Arc<TableDef> {
    let bare = view.as_table();
    let columns = bare.columns.iter().map(|column| ColumnDef {
        default: ddl::domain_default(catalog, &bare, column),
        domain: ddl::recorded_domain(catalog, column.domain.get(), true),
        ..column.clone()
    });
    Arc::new(TableDef { columns: columns.collect(), ..TableDef::clone(&bare) })
}

/// The target of a write that the server makes without a statement.
pub(crate) fn system_target(table: &TableDef) -> tree::Target {
    let mut builder = Builder::default();
    let (columns, address) = (row_of(table, &mut builder), ADDRESS.map(|(name, _)| builder.column(name, PgType::Int8)));
    let (views, needs, checks) = Default::default();
    tree::Target { table: table.id, alias: table.name.clone(), views, is_view: false, columns, address, needs, checks }
}

pub(crate) fn system_write(target: tree::Target, action: Action) -> BoundWrite {
    let write = Write { with: Vec::new(), target, action, returning: None };
    let (parameters, origins) = Default::default();
    let (domains, passed) = (Vec::new(), binder::PassedColumns::default());
    BoundWrite {
        write,
        parameters,
        origins,
        domains,
        collations: Vec::new(),
        passed,
        reads_clock: false,
        reads_zone: false,
    }
}

/// The table a statement changes, under the name it has there.
#[derive(Debug, Clone)]
pub struct Target {
    pub table: Arc<TableDef>,
    pub alias: String,
    /// As [`tree::Target::columns`] and [`tree::Target::checks`], where a statement was bound.
    pub columns: Vec<tree::Column>,
    pub checks: Vec<(String, tree::Expr)>,
    /// Whose rights on the table count.
    reader: Reader,
    /// As [`tree::Target::views`].
    views: Vec<TableId>,
    /// The privileges that the statement takes, each on its columns.
    needs: Vec<(Privilege, Vec<ColumnId>)>,
}

impl Target {
    /// `catalog` is the one that the statement was bound with.
    pub fn of(catalog: &CatalogState, bound: &tree::Target) -> Result<Target> {
        let table = written(catalog, bound.table).ok_or_else(|| gateway::redefined(&bound.alias))?;
        let privilege = |right: &Right| match right {
            Right::Select => Privilege::Select,
            Right::Insert => Privilege::Insert,
            Right::Update => Privilege::Update,
            Right::Delete => Privilege::Delete,
        };
        Ok(Target {
            table,
            alias: bound.alias.clone(),
            columns: bound.columns.clone(),
            checks: bound.checks.clone(),
            reader: bound.views.last().map_or(Reader::Session, |view| Reader::OwnerOf(*view)),
            views: bound.views.clone(),
            needs: bound.needs.iter().map(|(right, columns)| (privilege(right), columns.clone())).collect(),
        })
    }

    /// The session gives values to these columns of new rows.
    pub fn inserting<'a>(table: Arc<TableDef>, columns: impl IntoIterator<Item = &'a ColumnDef>) -> Target {
        let needs = vec![(Privilege::Insert, columns.into_iter().map(|column| column.id).collect())];
        Target { reader: Reader::Session, needs, ..Target::of_system(Arc::clone(&table), &table.name) }
    }

    /// The table that a COPY names.
    ///
    /// # Errors
    /// `42P01`, `55000` for a view, `42501`, `25006`.
    #[boxed]
    pub async fn of_copy(session: &mut Session, name: &(Option<String>, String)) -> Result<Target> {
        session.check_writable("INSERT")?;
        let catalog = session.catalog().await;
        if let Some((table, _)) = session.caller().find_chunk(&catalog, name) {
            return Err(ddl::unchangeable_chunk(table));
        }
        let table = table_of(session.caller().find(&catalog, name).ok_or_else(|| not_changeable(name))?)?;
        let target = Target::inserting(Arc::clone(table), []);
        target.check_rights(session).await.map(|()| target)
    }

    /// Of the action of a foreign key, which may do everything.
    pub fn of_system(table: Arc<TableDef>, alias: &str) -> Target {
        let (columns, checks, views, needs) = Default::default();
        Target { table, alias: alias.to_owned(), columns, checks, reader: Reader::System, views, needs }
    }

    pub fn reader(&self) -> Reader {
        self.reader
    }

    pub fn needs(&self, wanted: Privilege) -> bool {
        self.needs.iter().any(|(privilege, _)| *privilege == wanted)
    }

    /// The columns that the statement sets in existing rows.
    pub fn updated_columns(&self) -> Vec<ColumnId> {
        let updates = self.needs.iter().filter(|(privilege, _)| *privilege == Privilege::Update);
        updates.flat_map(|(_, columns)| columns).copied().collect()
    }

    pub fn is_read(&self) -> bool {
        self.needs(Privilege::Select)
    }

    /// Whose rights and policies count; `None`: nobody's.
    fn role_name<'a>(&self, user: &'a str, catalog: &'a CatalogState) -> Option<&'a str> {
        match self.reader {
            Reader::System => None,
            Reader::OwnerOf(view) if let Some(view) = catalog.relation_by_id(view) => view.definer().or(Some(user)),
            _ => Some(user),
        }
    }

    /// As `Session::lock_for_rows`. The views that the statement writes through are locked first.
    ///
    /// # Errors
    /// Of the locks.
    #[boxed]
    pub async fn lock(&self, session: &mut Session, mode: Mode) -> Result<()> {
        let is_view = self.table.has_instead_triggers();
        if is_view || !self.views.is_empty() {
            let views = self
                .views
                .iter()
                .chain(is_view.then_some(&self.table.id))
                .map(|view| (*view, mode))
                .collect::<Vec<_>>();
            session.lock(&views).await?;
            session.look_anew().await?;
        }
        if is_view { Ok(()) } else { session.lock_for_rows(&self.table, mode).await }
    }

    /// Each time the statement runs: rights may have changed, and its plan may have been another role's.
    /// Also notes the keys whose values the current role may not see in an error.
    ///
    /// # Errors
    /// `42501`.
    pub async fn check_rights(&self, session: &mut Session) -> Result<()> {
        let catalog = session.catalog().await;
        if self.table.is_partitioned() || !self.table.keys.is_empty() {
            let role = session.current_user().to_owned();
            session.hidden_keys().note(&catalog, &role, &self.table);
        }
        self.check_rights_of(session.current_user(), &catalog)
    }

    /// As `check_rights`, but it notes nothing.
    ///
    /// # Errors
    /// `42501`.
    pub fn check_rights_of(&self, user: &str, catalog: &CatalogState) -> Result<()> {
        if self.reader == Reader::System {
            return Ok(());
        }
        let (mut role, named) = (user, self.views.first().copied().unwrap_or(self.table.id));
        if let Some(found) = catalog.relation_by_id(named).filter(|_| !catalog.may_reach(role, named)) {
            let text = format!("permission denied for schema {}", found.place().1);
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text));
        }
        for view in self.views.iter().filter_map(|id| catalog.relation_by_id(*id)) {
            if !self.needs.iter().all(|(privilege, _)| catalog.may(role, view.id(), *privilege)) {
                return Err(catalog.denied(Securable::Relation(view.id())));
            }
            role = view.definer().unwrap_or(user);
        }
        let id = self.table.id;
        match self.needs.iter().all(|(privilege, columns)| catalog.may_with_columns(role, id, *privilege, columns)) {
            true => Ok(()),
            false => Err(catalog.denied(Securable::Relation(id))),
        }
    }

    /// # Errors
    /// `0A000` where policies apply.
    pub async fn refuse_policies(&self, session: &mut Session, what: &str) -> Result<()> {
        let catalog = session.catalog().await;
        let role = self.role_name(session.current_user(), &catalog);
        if role.is_some_and(|role| catalog.is_under_policies(role, &self.table)) {
            let text = format!("{what} not supported with row-level security");
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, text).hint("Use INSERT statements instead."));
        }
        Ok(())
    }

    /// Its rows with their addresses, in the chunks of the transaction's view of the catalog.
    pub fn relation(&self, catalog: &CatalogState, only: Vec<Narrowing>) -> (RelationName, Relation) {
        let chunks = catalog.table_chunks(&self.table);
        let relation = Relation::Target { def: self.table.clone(), chunks, only: Arc::new(only) };
        (RelationName::Target(self.table.id), relation)
    }

    /// What `RelationName::Target` means to a query over the rows that the statement may change.
    ///
    /// # Errors
    /// As [`Policies::of`].
    pub async fn own(&self, session: &mut Session) -> Result<LocalRelations> {
        self.own_within(session, Vec::new()).await
    }

    /// As `own`, for a query that needs `only` some rows.
    pub(crate) async fn own_within(&self, session: &mut Session, only: Vec<Narrowing>) -> Result<LocalRelations> {
        if self.table.has_instead_triggers() {
            return Ok(Vec::new());
        }
        let catalog = session.catalog().await;
        let (name, all) = self.relation(&catalog, only);
        let Some(policies) = self.policies(session, &catalog)? else { return Ok(vec![(name, all)]) };
        let own = if self.needs(Privilege::Delete) { PolicyCommand::Delete } else { PolicyCommand::Update };
        let source = RelationName::WholeTarget(self.table.id);
        let part = Restricted {
            source: source.clone(),
            table: Some(Arc::clone(&self.table)),
            conditions: policies.visible(&[own, PolicyCommand::Select][..=usize::from(self.is_read())]),
            reader: self.reader(),
            hides_rows: true,
            hidden_columns: Vec::new(),
            shown_as: String::new(),
        };
        Ok(vec![(source, all), (name, Relation::Restricted(Arc::new(part)))])
    }

    /// `None`: whoever writes to it is under no policies.
    ///
    /// # Errors
    /// As [`Policies::of`].
    pub(crate) fn policies(&self, session: &Session, catalog: &CatalogState) -> Result<Option<Policies<'_>>> {
        match self.table.security.is_enabled.then(|| self.role_name(session.current_user(), catalog)).flatten() {
            Some(role) => Policies::of(catalog, &self.table, role, session.caller().variables.is_on("row_security")),
            None => Ok(None),
        }
    }
}

/// Whether a query may read rows of the table that is written.
pub fn may_read(query: &Dependencies, table: TableId, catalog: &CatalogState) -> bool {
    query.tables().any(|read| catalog.share_rows(table, read))
        || (query.reads_measurements && catalog.ancestors(table).any(|it| it.is_measurement()))
}
