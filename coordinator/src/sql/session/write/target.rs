//! The table a statement writes to: whether it may, and how the statement's query names it.

use super::assign::{parsed_query, quoted};
use crate::sql::session::ddl::{not_changeable, object_name};
use crate::sql::session::parse::fold;
use crate::sql::session::policies::Policies;
use crate::sql::session::relations::{LocalRelations, bound_relation, find, is_unchecked};
use crate::sql::session::{Session, System};
use catalog::{CatalogState, Privilege, Relation as Found, Securable};
use engine::plan::Relation;
use engine::plan::target::{ADDRESS, Narrowing, TARGET};
use engine::security::{PolicyCommand, Restricted};
use engine::{ColumnDef, TableDef};
use proto::{ColumnId, Error, Result, SqlState, TableId};
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, Query, Select, SelectItem,
    SelectItemQualifiedWildcardKind, SetExpr, TableFactor, TableWithJoins, Visitor,
};
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::walk;
use syntax::walk::{Tree, visit_relations};

/// What is done to a table's rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writing {
    Insert,
    Update,
    Delete,
    /// Each of its clauses is one of the others.
    Merge,
}

impl Writing {
    pub fn command(self) -> &'static str {
        match self {
            Writing::Insert => "INSERT",
            Writing::Update => "UPDATE",
            Writing::Delete => "DELETE",
            Writing::Merge => "MERGE",
        }
    }

    fn privilege(self) -> Privilege {
        match self {
            Writing::Insert => Privilege::Insert,
            Writing::Update => Privilege::Update,
            Writing::Delete => Privilege::Delete,
            Writing::Merge => Privilege::Select,
        }
    }

    fn view(self) -> &'static str {
        match self {
            Writing::Insert => "insert into",
            Writing::Update => "update",
            Writing::Delete => "delete from",
            Writing::Merge => "merge into",
        }
    }
}

/// A table that the session's role may write to.
///
/// # Errors
/// `42P01`, `55000` for a view, `42501`, `25006`.
async fn writable_table(
    session: &mut Session,
    name: &(Option<String>, String),
    writing: Writing,
) -> Result<Arc<TableDef>> {
    session.check_writable(writing.command())?;
    let catalog = session.catalog().await;
    let path = session.search_path();
    // Through a view, whose owner's rights count.
    let bound = bound_relation(name);
    let found = match bound {
        Some((_, relation)) => catalog.relation_by_id(relation),
        None => find(&catalog, &session.database, &path, name.0.as_deref(), &name.1),
    };
    let table = match found {
        Some(Found::Table(table)) if table.query.is_some() => {
            let text = format!("cannot change materialized view \"{}\"", table.name);
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, text));
        }
        Some(Found::Table(table)) => table.clone(),
        Some(Found::Sequence(sequence)) => {
            let text = format!("cannot change sequence \"{}\"", sequence.name);
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, text));
        }
        Some(Found::View(_)) => {
            let text = format!("cannot {} view \"{}\"", writing.view(), name.1);
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text));
        }
        None => return Err(not_changeable(name)),
    };
    check_right(session, &catalog, &table, Actor::of(name), writing.privilege(), &[])?;
    Ok(table)
}

/// Whose rights count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Actor {
    Session,
    /// Its owner's. Those on the view were looked at when the statement was read.
    View(TableId),
    /// Of a foreign key or a definition, which may do everything.
    System,
}

impl Actor {
    fn of(name: &(Option<String>, String)) -> Actor {
        match bound_relation(name) {
            _ if is_unchecked(name) => Actor::System,
            Some((view, _)) => Actor::View(view),
            None => Actor::Session,
        }
    }

    fn role<'a>(self, session: &'a Session, catalog: &'a CatalogState) -> Option<&'a str> {
        match self {
            Actor::System => None,
            Actor::View(view) if let Some(view) = catalog.relation_by_id(view) => Some(view.owner()),
            Actor::Session | Actor::View(_) => Some(session.current_user()),
        }
    }
}

/// On all these columns; where none is given, on any.
fn check_right(
    session: &Session,
    catalog: &CatalogState,
    table: &TableDef,
    actor: Actor,
    privilege: Privilege,
    columns: &[ColumnId],
) -> Result<()> {
    let Some(role) = actor.role(session, catalog) else { return Ok(()) };
    if actor == Actor::Session && !catalog.may_reach(role, table.id) {
        let text = format!("permission denied for schema {}", table.schema);
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text));
    }
    match catalog.may_with_columns(role, table.id, privilege, columns) {
        true => Ok(()),
        false => Err(catalog.denied(Securable::Relation(table.id))),
    }
}

/// Behind the name of a target whose rows go through policies: all of them.
const ALL_ROWS: &str = "\0all";

/// The table a statement changes, under the name it has there.
#[derive(Debug, Clone)]
pub struct Target {
    pub table: Arc<TableDef>,
    pub alias: String,
    actor: Actor,
    /// The privileges that the statement takes, each on its columns.
    needs: Vec<(Privilege, Vec<ColumnId>)>,
}

impl Target {
    /// Out of `t`, `s.t`, `t AS x`.
    pub async fn of(session: &mut Session, item: &TableWithJoins, writing: Writing) -> Result<Target> {
        let (TableFactor::Table { name, alias, args: None, .. }, []) = (&item.relation, &item.joins[..]) else {
            let text = format!("{} changes one table", writing.command());
            return Err(Error::new(SqlState::SYNTAX_ERROR, text));
        };
        Target::named(session, &object_name(name), alias.as_ref().map(|alias| &alias.name), writing).await
    }

    /// # Errors
    /// As `writable_table`.
    pub async fn named(
        session: &mut Session,
        name: &(Option<String>, String),
        alias: Option<&Ident>,
        writing: Writing,
    ) -> Result<Target> {
        let table = writable_table(session, name, writing).await?;
        let alias = alias.map_or_else(|| table.name.clone(), fold);
        Ok(Target { table, alias, actor: Actor::of(name), needs: vec![(writing.privilege(), Vec::new())] })
    }

    /// Of the action of a foreign key.
    pub fn of_system(table: Arc<TableDef>, alias: &str) -> Target {
        Target { table, alias: alias.to_owned(), actor: Actor::System, needs: Vec::new() }
    }

    /// The statement gives values to these columns.
    pub fn note_written<'a>(&mut self, writing: Writing, columns: impl IntoIterator<Item = &'a ColumnDef>) {
        self.needs.push((writing.privilege(), columns.into_iter().map(|column| column.id).collect()));
    }

    /// The statement reads these columns; with none, it sees that rows are there.
    pub fn note_read(&mut self, columns: Vec<ColumnId>) {
        self.needs.push((Privilege::Select, columns));
    }

    /// The statement reads the columns that this part of it names. A name that may be another relation's counts.
    pub fn note_read_by(&mut self, part: &(impl Tree + ?Sized)) {
        let mut names = Names { target: self, read: Vec::new() };
        let _ = walk::visit(part, &mut names);
        let Names { read, .. } = names;
        if !read.is_empty() {
            self.note_read(read);
        }
    }

    /// The same of a select list or RETURNING, where `*` is the target too.
    pub fn note_shown(&mut self, items: &[SelectItem]) {
        self.note_read_by(items);
        if items.iter().any(|item| matches!(item, SelectItem::Wildcard(_)) || self.is_expanded_by(item)) {
            self.note_read(self.all_columns());
        }
    }

    fn all_columns(&self) -> Vec<ColumnId> {
        self.table.columns.iter().map(|column| column.id).collect()
    }

    /// Its own, or that of the row which ON CONFLICT has in its place.
    fn has_name(&self, name: &str) -> bool {
        name == self.alias || name == "excluded"
    }

    fn is_expanded_by(&self, item: &SelectItem) -> bool {
        matches!(item, SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) if self.has_name(&object_name(name).1))
    }

    pub fn is_read(&self) -> bool {
        self.needs.iter().any(|(privilege, _)| *privilege == Privilege::Select)
    }

    /// Whose rights and policies count; `None`: nobody's.
    pub fn role(&self, session: &Session, catalog: &CatalogState) -> Option<String> {
        self.actor.role(session, catalog).map(str::to_owned)
    }

    /// Each time the statement runs: rights may have changed, and its plan may have been another role's.
    /// Also notes the keys whose values the current role may not see in an error.
    ///
    /// # Errors
    /// `42501`.
    pub async fn check_rights(&self, session: &mut Session) -> Result<()> {
        let catalog = session.catalog().await;
        if !self.table.keys.is_empty() {
            let role = session.current_user().to_owned();
            session.block.hidden_keys.note(&catalog, &role, &self.table);
        }
        let check = |(privilege, columns): &(_, Vec<_>)| {
            check_right(session, &catalog, &self.table, self.actor, *privilege, columns)
        };
        self.needs.iter().try_for_each(check)
    }

    /// # Errors
    /// `0A000` where policies apply.
    pub async fn refuse_policies(&self, session: &mut Session, what: &str) -> Result<()> {
        let catalog = session.catalog().await;
        match self.actor.role(session, &catalog).is_some_and(|role| catalog.is_under_policies(role, &self.table)) {
            true => Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("{what} not supported with row-level security"),
            )
            .hint("Use INSERT statements instead.")),
            false => Ok(()),
        }
    }

    /// One of its columns in SQL.
    pub fn column(&self, name: &str) -> String {
        format!("{}.{}", quoted(&self.alias), quoted(name))
    }

    /// Itself in FROM.
    pub fn in_from(&self) -> String {
        format!("{}.{} AS {}", quoted(TARGET), quoted(&self.table.name), quoted(&self.alias))
    }

    pub fn in_from_clause(&self) -> Result<Vec<TableWithJoins>> {
        let query = parsed_query(&format!("SELECT 1 FROM {}", self.in_from()))?;
        match *query.body {
            SetExpr::Select(select) => Ok(select.from),
            _ => Err(Error::internal("a SELECT reads back as one")),
        }
    }

    /// What that means, with the chunks of the transaction's view of the catalog.
    pub fn relation(&self, catalog: &CatalogState, only: Vec<Narrowing>) -> ((Option<String>, String), Relation) {
        let chunks = catalog.chunks(self.table.id).iter().cloned().collect();
        let relation = Relation::Target { def: self.table.clone(), chunks: Arc::new(chunks), only: Arc::new(only) };
        ((Some(TARGET.to_owned()), self.table.name.clone()), relation)
    }

    /// What a query over the rows that the statement may change reads beside the catalog's relations.
    ///
    /// # Errors
    /// Of the table's policies.
    pub async fn own(&self, session: &mut Session) -> Result<LocalRelations> {
        let catalog = session.catalog().await;
        let (name, all) = self.relation(&catalog, Vec::new());
        let Some(role) = self.actor.role(session, &catalog).filter(|role| catalog.is_under_policies(role, &self.table))
        else {
            return Ok(vec![(name, all)]);
        };
        let system = System::new(session, catalog.clone());
        let policies =
            Policies::of(&catalog, &self.table, role, &system)?.ok_or_else(|| Error::internal("policies apply"))?;
        let own = if self.needs[0].0 == Privilege::Delete { PolicyCommand::Delete } else { PolicyCommand::Update };
        let commands = [own, PolicyCommand::Select];
        let columns = self.table.columns.iter().map(|column| column.name.as_str()).chain(ADDRESS.map(|(name, _)| name));
        let (items, whole) = (columns.map(quoted).collect::<Vec<_>>().join(", "), format!("{}{ALL_ROWS}", name.1));
        let source = format!("{}.{}", quoted(TARGET), quoted(&whole));
        let part = Restricted {
            query: policies.visible(&items, &source, &commands[..=usize::from(self.is_read())], &system)?,
            table: Some(Arc::clone(&self.table)),
            hides_rows: true,
            hidden_columns: Vec::new(),
            shown_as: String::new(),
        };
        Ok(vec![((name.0.clone(), whole), all), (name, Relation::Restricted(Arc::new(part)))])
    }
}

/// Finds the columns of a target that a part of a statement names.
struct Names<'a> {
    target: &'a Target,
    read: Vec<ColumnId>,
}

impl Names<'_> {
    fn note_all(&mut self, is_meant: bool) {
        if is_meant {
            self.read = self.target.all_columns();
        }
    }
}

impl Visitor for Names<'_> {
    type Break = ();

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        self.note_all(select.projection.iter().any(|item| self.target.is_expanded_by(item)));
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let target = self.target;
        let column = |name: &Ident| target.table.column(&fold(name)).map(|column| column.id);
        match expr {
            Expr::Identifier(name) => {
                self.read.extend(column(name));
                self.note_all(column(name).is_none() && target.has_name(&fold(name)));
            }
            Expr::CompoundIdentifier(path) => {
                let behind = path.windows(2).filter(|pair| target.has_name(&fold(&pair[0])));
                self.read.extend(behind.filter_map(|pair| column(&pair[1])).chain(column(&path[0])));
            }
            Expr::QualifiedWildcard(name, _) => self.note_all(target.has_name(&object_name(name).1)),
            Expr::Function(Function { args: FunctionArguments::List(list), .. }) => {
                let is_whole = |arg: &FunctionArg| matches!(arg, FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) if target.has_name(&object_name(name).1));
                self.note_all(list.args.iter().any(is_whole));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Whether a query may read the table; a view may.
pub async fn reads(session: &mut Session, query: &Query, table: &TableDef) -> bool {
    let catalog = session.catalog().await;
    let path = session.search_path();
    let read = visit_relations(query, |name| {
        let (schema, name) = object_name(name);
        match find(&catalog, &session.database, &path, schema.as_deref(), &name) {
            Some(Found::Table(found)) if found.id != table.id => ControlFlow::Continue(()),
            None => ControlFlow::Continue(()),
            Some(_) => ControlFlow::Break(()),
        }
    });
    read.is_break()
}
