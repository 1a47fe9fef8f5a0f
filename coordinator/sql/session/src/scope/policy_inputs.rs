//! Everything besides a row that decides whether policies show it to a role: other tables, views, routines and memberships.
//!
//! Policies are always computed in the present. They judge a row of the past as they did then only if these inputs are the same.
//! What is not known to depend on them alone makes the policies unfit for the past. The session's settings are no input, because
//! the role could have chosen any values at that time too.
//!
//! The names in a quoted body get their meaning only when it runs. So each of its words counts as every object of that name in
//! the database, which may find more inputs than there are.

use catalog::row_security::Policies;
use catalog::{CatalogState, FunctionDef, Privilege, Relation, Securable, Tag};
use definitions::policy::PolicyCommand;
use definitions::view::ViewQuery;
use proto::{ChunkId, ColumnId, Error, Result, SqlState, TableId};
use resources::interrupt;
use std::collections::{BTreeMap, BTreeSet};
use syntax::lexer::{Kind, Lexer, NAME_BYTES_MAX};
use tree::signatures::{Place, Signature, functions};
use tree::{Expr, ExprKind, Function, Query, RoutineForm, Rows, Stored, StoredRelation, Volatility};

/// With these words, a body reads the clock, or rows of a table that it does not name or that are not the statement's.
const OPEN_WORDS: [&str; 9] = [
    "execute",
    "fetch",
    "system_time",
    "_timescaledb_internal",
    "current_date",
    "current_time",
    "current_timestamp",
    "localtime",
    "localtimestamp",
];
/// Casts and these operators can be applied without their names being written.
const IMPLIED_NAMES: [&str; 13] =
    [FunctionDef::CASTS.1, "=", "<>", "<", "<=", ">", ">=", "~", "!~", "~~", "!~~", "~~*", "!~~*"];
const CLOCK_STRINGS: [&str; 4] = ["'now'", "'today'", "'tomorrow'", "'yesterday'"];

#[derive(Default, PartialEq)]
pub(super) struct PolicyInputs<'a> {
    /// By id and reader.
    relations: BTreeMap<(TableId, &'a str), Source<'a>>,
    /// By oid and caller, each with whether the caller may execute it.
    routines: BTreeMap<(u32, &'a str), (&'a FunctionDef, bool)>,
    /// For each role that is asked about: whether it is a superuser, its memberships, and those that it inherits.
    roles: BTreeMap<&'a str, (bool, [BTreeSet<String>; 2])>,
}

/// What a role reads of a table or a view, apart from the rows within its chunks.
#[derive(PartialEq)]
struct Source<'a> {
    place: (&'a str, &'a str, &'a str),
    is_reachable: bool,
    readable_columns: Vec<(ColumnId, String)>,
    conditions: Option<Vec<Vec<Stored>>>,
    query: Option<&'a ViewQuery>,
    chunks: BTreeSet<ChunkId>,
}

/// Where an object is used.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Use<'a> {
    current_user: &'a str,
    /// The role whose privileges and policies apply to relations.
    reader: &'a str,
    /// A volatile routine reads newer rows than its statement does.
    is_volatile: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Object {
    Relation(TableId),
    Routine(u32),
}

struct Search<'a> {
    catalog: &'a CatalogState,
    database: &'a str,
    found: PolicyInputs<'a>,
    waiting: Vec<(Object, Use<'a>)>,
    /// The first thing that was met whose past is not known.
    unknown: Option<String>,
}

impl<'a> PolicyInputs<'a> {
    /// # Errors
    /// `42501` if the conditions depend on anything else.
    pub(super) fn of(
        catalog: &'a CatalogState,
        database: &'a str,
        role: &'a str,
        conditions: &[Vec<Stored>],
    ) -> Result<PolicyInputs<'a>> {
        let mut search =
            Search { catalog, database, found: PolicyInputs::default(), waiting: Vec::new(), unknown: None };
        let (by, mut seen) = (Use { current_user: role, reader: role, is_volatile: false }, BTreeSet::new());
        conditions.iter().flatten().try_for_each(|condition| search.stored(condition, by))?;
        while let Some((object, by)) = search.waiting.pop() {
            interrupt::check()?;
            if seen.insert((object, by)) {
                match object {
                    Object::Relation(id) => search.relation(id, by)?,
                    Object::Routine(oid) => search.routine(oid, by)?,
                }
            }
        }
        match search.unknown {
            Some(what) => Err(unfit(&format!("A policy depends on {what}, whose result at that time is not known."))),
            None => Ok(search.found),
        }
    }

    /// The chunks whose rows are inputs too.
    pub(super) fn chunks(&self) -> BTreeSet<ChunkId> {
        self.relations.values().flat_map(|source| &source.chunks).copied().collect()
    }
}

/// The error for policies that may have judged otherwise in the past.
pub(super) fn unfit(detail: &str) -> Error {
    Error::new(SqlState::INSUFFICIENT_PRIVILEGE, "row-level security cannot be applied to the past of this table")
        .detail(detail)
        .hint("Ask the table's owner, or a role with BYPASSRLS, to read it.")
}

impl<'a> Search<'a> {
    fn relation(&mut self, id: TableId, by: Use<'a>) -> Result<()> {
        let catalog = self.catalog;
        let Some(relation) = catalog.relation_by_id(id) else { return Ok(()) };
        let (mut conditions, mut query) = (None, None);
        match relation {
            _ if by.is_volatile => self.give_up("a query in a VOLATILE function"),
            Relation::Sequence(_) => self.give_up("a sequence"),
            Relation::View(_) if catalog.aggregates().contains_key(&id) => self.give_up("a continuous aggregate"),
            Relation::View(view) => {
                let by = Use { reader: relation.definer().unwrap_or(by.current_user), ..by };
                let bound = &view.query.bound()?.query;
                bound.visit(&mut |part| self.expression(part, by));
                bound.visit_queries(&mut |part| self.query(part, by));
                query = Some(&view.query);
            }
            Relation::Table(table) => {
                let groups =
                    Policies::of(catalog, table, by.reader, true)?.map(|it| it.visible(&[PolicyCommand::Select]));
                groups.iter().flatten().flatten().try_for_each(|condition| self.stored(condition, by))?;
                conditions = groups;
            }
        }
        let mut readable_columns = relation.column_names();
        readable_columns.retain(|(column, _)| catalog.may_with_columns(by.reader, id, Privilege::Select, &[*column]));
        let (place, is_reachable) = (relation.place(), catalog.may_reach(by.reader, id));
        let chunks = catalog.chunks_in(id).map(|chunk| chunk.id).collect();
        let source = Source { place, is_reachable, readable_columns, conditions, query, chunks };
        self.found.relations.insert((id, by.reader), source);
        Ok(())
    }

    fn routine(&mut self, oid: u32, by: Use<'a>) -> Result<()> {
        let catalog = self.catalog;
        let Some(def) = catalog.function(oid).map(|def| &**def) else { return Ok(()) };
        let may_execute = catalog.may_on(by.current_user, Securable::Function(oid), Privilege::Execute, None);
        self.found.routines.insert((oid, by.current_user), (def, may_execute));
        self.waiting.extend(def.derived_from().routines.into_iter().map(|oid| (Object::Routine(oid), by)));
        def.arguments.iter().flat_map(|it| &it.default).try_for_each(|default| self.stored(default, by))?;
        let role = if def.is_definer { def.owner.as_str() } else { by.current_user };
        let is_volatile = by.is_volatile || def.volatility == 'v';
        let by = Use { current_user: role, reader: role, is_volatile };
        let Some(stored) = &def.stored else { return self.body(&def.body, by) };
        for statement in stored.statements()? {
            statement.query.query.visit(&mut |part| self.expression(part, by));
            statement.query.query.visit_queries(&mut |part| self.query(part, by));
        }
        Ok(())
    }

    fn body(&mut self, text: &str, by: Use<'a>) -> Result<()> {
        IMPLIED_NAMES.into_iter().for_each(|name| self.named(name, by));
        let mut tokens = Lexer::new(text).peekable();
        while let Some(token) = tokens.next() {
            if token.is_any(&OPEN_WORDS) || token.is_any(&CLOCK_STRINGS) {
                self.give_up(&format!("{} in a function", token.text));
            }
            if !token.is_name() && token.kind != Kind::Operator {
                continue;
            }
            let whole = token.value()?;
            let name = &whole[..whole.floor_char_boundary(NAME_BYTES_MAX)];
            if pgcatalog::relation_exists(None, name) || (name != "pg_catalog" && pgcatalog::is_system_schema(name)) {
                self.give_up("a system view");
            }
            if tokens.peek().is_some_and(|next| next.is("(")) {
                functions(name).iter().for_each(|signature| self.builtin(signature, None));
            }
            self.named(name, by);
        }
        Ok(())
    }

    /// Adds all users' objects that a word of a body may mean.
    fn named(&mut self, name: &str, by: Use<'a>) {
        let (catalog, database) = (self.catalog, self.database);
        let relations = catalog
            .tables_with(Tag::Name(name))
            .map(Relation::Table)
            .chain(catalog.views_with(Tag::Name(name)).map(Relation::View))
            .chain(catalog.sequences_with(Tag::Name(name)).map(Relation::Sequence));
        self.waiting.extend(relations.filter(|it| it.place().0 == database).map(|it| (Object::Relation(it.id()), by)));
        let routines = catalog.functions_with(Tag::Name(name)).filter(|def| def.database == database);
        self.waiting.extend(routines.map(|def| (Object::Routine(def.oid), by)));
    }

    fn stored(&mut self, stored: &Stored, by: Use<'a>) -> Result<()> {
        let expr = stored.expr()?;
        expr.visit(&mut |part| self.expression(part, by));
        expr.visit_queries(&mut |part| self.query(part, by));
        Ok(())
    }

    fn expression(&mut self, expr: &Expr, by: Use<'a>) {
        if let ExprKind::Call(call) = &expr.kind {
            self.call(&call.function, &call.args, by);
        }
    }

    /// Leaves out its expressions and the queries within it.
    fn query(&mut self, query: &Query, by: Use<'a>) {
        query.set_calls().into_iter().for_each(|set| self.call(&set.call.function, &[], by));
        query.aggregates().into_iter().for_each(|call| self.call(&call.function, &[], by));
        for source in query.sources() {
            match &source.rows {
                Rows::Stored { relation: StoredRelation::Id { id, .. }, .. } => {
                    self.waiting.push((Object::Relation(*id), by));
                }
                Rows::Stored { .. } | Rows::Relation(_) => self.give_up("a system view"),
                Rows::Query(_) | Rows::Cte(_) | Rows::Functions { .. } => {}
            }
        }
    }

    fn call(&mut self, function: &Function, args: &[Expr], by: Use<'a>) {
        let Some(routine) = function.routine() else {
            let is_own = match args {
                [Expr { kind: ExprKind::Call(role), .. }, _, _] => role.function.implementation == "current_user",
                _ => args.len() == 2,
            };
            return self.builtin(function, is_own.then_some(by.current_user));
        };
        self.waiting.push((Object::Routine(routine.oid), by));
        if let Some(RoutineForm::Operator { oid, .. }) = &routine.form {
            self.waiting.push((Object::Routine(*oid), by));
        }
    }

    /// `member` is the role that `pg_has_role` would ask about, if that is certain.
    fn builtin(&mut self, function: &Signature, member: Option<&'a str>) {
        let catalog = self.catalog;
        match function.implementation {
            _ if function.volatility == Volatility::Immutable => {}
            "current_user" | "session_user" | "current_database" | "current_setting" => {}
            "pg_has_role" => match member {
                Some(role) => self.role(role),
                None => catalog.roles().for_each(|role| self.role(&role.name)),
            },
            _ if reads_only_settings(function) => {}
            _ => self.give_up(&format!("the function {}", function.name)),
        }
    }

    fn role(&mut self, role: &'a str) {
        let held = [self.catalog.memberships(role), self.catalog.inherited_in(role, self.database)];
        let names = held.map(|held| held.iter().map(str::to_owned).collect::<BTreeSet<_>>());
        self.found.roles.insert(role, (self.catalog.is_superuser(role), names));
    }

    fn give_up(&mut self, what: &str) {
        self.unknown.get_or_insert_with(|| what.to_owned());
    }
}

/// A stable function that any node can compute has nothing but the statement's settings and its time. PromQL reads tables.
fn reads_only_settings(function: &Signature) -> bool {
    let reads_more = function.implementation == "now" || function.name == "age" || function.name.starts_with("promql");
    function.volatility == Volatility::Stable && function.place == Place::Anywhere && !reads_more
}
