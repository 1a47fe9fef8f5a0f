//! What a name means where it stands. Each query that is being bound has a [`Level`], with the names of its FROM and the
//! calls that it must compute. A name belongs to the innermost level that has it.

use crate::{Binder, Origin, errors};
use proto::Result;
use std::cell::Cell;
use std::rc::Rc;
use syntax::ast;
use tree::{Aggregate, Column, ColumnRef, Computed, Expr, ExprKind, SetCall, WindowCall};
use types::PgType;

#[derive(Default)]
pub(crate) struct Level {
    pub namespace: Namespace,
    pub clause: Clause,
    pub aggregates: Vec<Computed<Aggregate>>,
    /// Calls of GROUPING, with their arguments.
    pub masks: Vec<Computed<Vec<Expr>>>,
    pub windows: Vec<Computed<WindowCall>>,
    pub named_windows: Vec<(String, ast::WindowDef)>,
    pub sets: Vec<Vec<SetCall>>,
    /// The select list, once it is bound. As an extension, its names mean something where no column has them.
    pub aliases: Vec<Computed<Expr>>,
}

/// The part of a query that is being bound.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) enum Clause {
    #[default]
    From,
    Function,
    Join,
    Where,
    /// Also ORDER BY and DISTINCT ON.
    Select,
    GroupBy,
    Having,
    Qualify,
    Values,
    Limit,
    Offset,
    Returning,
    /// A SET list.
    Update,
    MergeWhen,
    CopyWhere,
    IndexExpression,
    /// An expression of a definition, with the name that messages give such expressions.
    Definition(&'static str),
}

impl Clause {
    pub fn name(self) -> &'static str {
        match self {
            Clause::From => "FROM clause of their own query level",
            Clause::Function => "functions in FROM",
            Clause::Join => "JOIN conditions",
            Clause::Where => "WHERE",
            Clause::Select => "SELECT",
            Clause::GroupBy => "GROUP BY",
            Clause::Having => "HAVING",
            Clause::Qualify => "QUALIFY",
            Clause::Values => "VALUES",
            Clause::Limit => "LIMIT",
            Clause::Offset => "OFFSET",
            Clause::Returning => "RETURNING",
            Clause::MergeWhen => "MERGE WHEN conditions",
            Clause::Update => "UPDATE",
            Clause::CopyWhere => "COPY FROM WHERE conditions",
            Clause::IndexExpression => "index expressions",
            Clause::Definition(name) => name,
        }
    }
}

/// The names that a part of a FROM makes visible.
#[derive(Clone, Default)]
pub(crate) struct Namespace {
    pub relations: Vec<NamedRelation>,
    /// What unqualified names can mean, in the order of `*`.
    pub columns: Vec<Rc<NamedColumn>>,
}

#[derive(Clone, Default)]
pub(crate) struct NamedRelation {
    /// `None` under an alias.
    pub schema: Option<String>,
    pub name: String,
    /// It is a stored relation without an alias, so its schema tells it from another of its name.
    pub takes_schema: bool,
    pub columns: Vec<Rc<NamedColumn>>,
    /// It is a function's values, so its name means its one column and not a row.
    pub is_scalar: bool,
    pub presence: Option<ColumnRef>,
    /// An outer join may find no row of it.
    pub is_optional: bool,
    pub primary_key: Vec<ColumnRef>,
}

pub(crate) struct NamedColumn {
    pub name: String,
    /// Its name within the whole row, which an alias of a table's column does not change.
    pub field_name: String,
    pub value: Expr,
    pub hidden: bool,
    /// Some name has been resolved to it.
    pub is_named: Cell<bool>,
}

/// What the binder knows of a column besides its name and type.
pub(crate) struct ColumnFacts {
    /// The position of its query in [`Binder::levels`].
    pub level: usize,
    pub role: Role,
    /// `relation.column`, for messages.
    pub label: String,
    pub origin: Option<Origin>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Role {
    /// A column of the FROM.
    Input,
    Aggregate,
    Window,
    /// A result of a set-returning function in the select list, with its position in [`Level::sets`].
    Set(usize),
    /// A key of a group, or a column of the result.
    Output,
}

impl Namespace {
    pub fn of(relation: NamedRelation) -> Namespace {
        Namespace { columns: relation.columns.clone(), relations: vec![relation] }
    }

    /// # Errors
    /// `42712` when both have a relation of the same name.
    pub fn extend(&mut self, other: Namespace) -> Result<()> {
        for added in other.relations.iter().filter(|added| !added.name.is_empty()) {
            let differs = |own: &NamedRelation| own.takes_schema && added.takes_schema && own.schema != added.schema;
            if self.relations.iter().any(|own| own.name == added.name && !differs(own)) {
                return Err(errors::duplicate_alias(format!("table name \"{}\" specified more than once", added.name)));
            }
        }
        self.relations.extend(other.relations);
        self.columns.extend(other.columns);
        Ok(())
    }
}

impl NamedColumn {
    pub fn new(name: String, value: Expr) -> NamedColumn {
        NamedColumn { field_name: name.clone(), name, value, hidden: false, is_named: Cell::new(false) }
    }
}

/// # Errors
/// `42702` when several have the name.
pub(crate) fn find_column(columns: &[Rc<NamedColumn>], name: &str) -> Result<Option<Expr>> {
    // A table may have a column of its own with the name of a system column.
    let is_shown = columns.iter().any(|column| column.name == name && !column.hidden);
    let mut found = columns.iter().filter(|column| column.name == name && !(is_shown && column.hidden));
    match (found.next(), found.next()) {
        (Some(_), Some(_)) => Err(errors::ambiguous_column(format!("column reference \"{name}\" is ambiguous"))),
        (found, _) => Ok(found.inspect(|column| column.is_named.set(true)).map(|column| column.value.clone())),
    }
}

impl Binder<'_> {
    pub(crate) fn level(&mut self) -> &mut Level {
        self.levels.last_mut().expect("expressions are bound within a query")
    }

    /// The position of the innermost level.
    pub(crate) fn depth(&self) -> usize {
        self.levels.len().saturating_sub(1)
    }

    /// Runs `bind` with a new innermost level.
    pub(crate) fn in_level<T>(&mut self, level: Level, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.levels.push(level);
        let bound = bind(self);
        self.levels.pop();
        bound
    }

    pub(crate) fn in_clause<T>(&mut self, clause: Clause, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let before = std::mem::replace(&mut self.level().clause, clause);
        let bound = bind(self);
        self.level().clause = before;
        bound
    }

    /// Runs `bind` with these names in the place of the innermost level's.
    pub(crate) fn in_namespace<T>(
        &mut self,
        namespace: &mut Namespace,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        std::mem::swap(&mut self.level().namespace, namespace);
        let bound = bind(self);
        std::mem::swap(&mut self.level().namespace, namespace);
        bound
    }

    /// A new column of the innermost level.
    pub(crate) fn new_column(&mut self, name: impl Into<String>, ty: PgType, role: Role) -> Column {
        self.collations.note_type(&ty);
        let (id, name) = (ColumnRef(self.columns.len() as u32), name.into());
        self.columns.push(ColumnFacts { level: self.depth(), role, label: name.clone(), origin: None });
        Column { id, name, ty }
    }

    /// A new column for `value`. If that is a column, it keeps its origin.
    pub(crate) fn computed(&mut self, name: impl Into<String>, value: Expr) -> Computed<Expr> {
        let column = self.new_column(name, value.ty.clone(), Role::Output);
        self.facts_mut(column.id).origin = value.as_column().and_then(|read| self.facts(read).origin.clone());
        Computed { column, value }
    }

    pub(crate) fn facts(&self, column: ColumnRef) -> &ColumnFacts {
        &self.columns[column.0 as usize]
    }

    pub(crate) fn facts_mut(&mut self, column: ColumnRef) -> &mut ColumnFacts {
        &mut self.columns[column.0 as usize]
    }

    /// The columns that these expressions read of the innermost level and of those around it.
    pub(crate) fn columns_read<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>) -> Vec<ColumnRef> {
        let mut read = Vec::new();
        for expr in exprs {
            expr.visit(&mut |part| read.extend(part.as_column()));
        }
        read.retain(|column| self.facts(*column).level <= self.depth());
        read
    }

    /// The roles of the columns that these expressions read of one level.
    pub(crate) fn roles_read<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>, level: usize) -> Vec<Role> {
        let facts = self.columns_read(exprs).into_iter().map(|column| self.facts(column));
        facts.filter(|facts| facts.level == level).map(|facts| facts.role).collect()
    }

    /// Whether some FROM has a column or a relation of this name.
    pub(crate) fn has_column(&self, parts: &[String]) -> Result<bool> {
        Ok(match parts {
            [name] => self.column_named(name)?.is_some() || self.has_relation(parts),
            [relation @ .., name] if self.has_relation(relation) => {
                find_column(&self.relation_named(relation.to_vec())?.columns, name)?.is_some()
            }
            _ => false,
        })
    }

    pub(crate) fn has_relation(&self, parts: &[String]) -> bool {
        self.relation_named(parts.to_vec()).is_ok()
    }

    /// The column or the whole row that a name of one or more parts means.
    pub(crate) fn column(&mut self, mut parts: Vec<String>) -> Result<Expr> {
        let name = parts.pop().unwrap_or_default();
        if parts.is_empty() {
            return self.unqualified(&name);
        }
        let relation = self.relation_named(parts)?;
        if let Some(column) = find_column(&relation.columns, &name)? {
            return Ok(column);
        }
        let relation = relation.clone();
        let row = self.whole_row(&relation);
        let missing = || errors::undefined_column(format!("column {}.{name} does not exist", relation.name));
        self.function_of_row(&name, row)?.ok_or_else(missing)
    }

    fn unqualified(&mut self, name: &str) -> Result<Expr> {
        if let Some(column) = self.column_named(name)? {
            return Ok(column);
        }
        if let Some(relation) = self.find_relation(None, name)?.cloned() {
            return Ok(self.whole_row(&relation));
        }
        let alias = self.level().aliases.iter().find(|output| output.column.name == name);
        let missing = || errors::undefined_column(format!("column \"{name}\" does not exist"));
        alias.map(|output| output.value.clone()).ok_or_else(missing)
    }

    pub(crate) fn column_named(&self, name: &str) -> Result<Option<Expr>> {
        let found = self.levels.iter().rev().map(|level| find_column(&level.namespace.columns, name));
        found.filter_map(Result::transpose).next().transpose()
    }

    /// # Errors
    /// `42P01` when no FROM has it.
    pub(crate) fn relation_named(&self, parts: Vec<String>) -> Result<&NamedRelation> {
        let (schema, name) = self.qualified(parts)?;
        let missing = || match name.as_str() {
            "old" | "new" if self.levels.iter().any(|level| matches!(level.clause, Clause::Returning)) => {
                proto::Error::unsupported("RETURNING old or new")
                    .hint("Join the table to itself in FROM to read the old row.")
            }
            _ => errors::undefined_table(format!("missing FROM-clause entry for table \"{name}\"")),
        };
        self.find_relation(schema.as_deref(), &name)?.ok_or_else(missing)
    }

    fn find_relation(&self, schema: Option<&str>, name: &str) -> Result<Option<&NamedRelation>> {
        let is_in_schema = |relation: &NamedRelation| {
            let own = relation.schema.as_deref();
            schema.is_none_or(|schema| !relation.takes_schema || own.is_none_or(|own| own == schema))
        };
        for level in self.levels.iter().rev() {
            let mut found = level.namespace.relations.iter().filter(|it| it.name == name && is_in_schema(it));
            match (found.next(), found.next()) {
                (None, _) => {}
                (found, None) => return Ok(found),
                (Some(_), Some(_)) => {
                    let message = format!("table reference \"{name}\" is ambiguous");
                    return Err(proto::Error::new(proto::SqlState::AMBIGUOUS_ALIAS, message));
                }
            }
        }
        Ok(None)
    }

    /// A relation's name as a value. Unlike a row constructor, it always has a `presence`.
    pub(crate) fn whole_row(&mut self, relation: &NamedRelation) -> Expr {
        if let (true, [only]) = (relation.is_scalar, &relation.columns[..]) {
            return only.value.clone();
        }
        let columns = relation.columns.iter().filter(|column| !column.hidden);
        let ty = columns.clone().map(|column| (column.field_name.clone(), column.value.ty.clone())).collect();
        let presence = match relation.presence.filter(|_| relation.is_optional) {
            Some(presence) => {
                self.presences.insert(presence);
                Expr::condition(ExprKind::Column(presence))
            }
            None => Expr::boolean(true),
        };
        let fields = columns.map(|column| column.value.clone()).collect();
        Expr::new(PgType::Composite(ty), ExprKind::Row { fields, presence: Some(Box::new(presence)) })
    }
}
