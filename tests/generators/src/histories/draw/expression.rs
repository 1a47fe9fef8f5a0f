//! The state in which one statement is drawn, and its expressions.

use super::schema::{Column, FIXED_COLUMNS, Relation, Schema, Table};
use super::types::{TYPES, Type, named};
use crate::histories::markup::{Constant, expression, optional};
use dice::Dice;
use std::cell::Cell;

/// The cost of a statement grows quickly with its nested queries, so each draws one of these limits.
const SUBQUERIES_MAX: [usize; 6] = [1, 1, 1, 2, 2, 4];

/// A statement has two sources of chance. Drawing it again with the same `shape` changes only its constants, which is what caches of
/// plans look for.
pub struct Draw<'a> {
    pub schema: &'a Schema,
    pub shape: Dice,
    pub values: &'a Dice,
    numbers: Cell<usize>,
    subqueries_max: usize,
    subqueries_count: Cell<usize>,
}

/// Something that an expression can read: a column, a key of a group, or the result of an aggregate or window function.
#[derive(Debug, Clone)]
pub struct Field {
    pub sql: String,
    pub ty: Type,
    /// It is a table's column, so no planner can fold it into a constant.
    pub is_stored: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Allowed {
    Immutable,
    Stable,
    #[default]
    Subqueries,
}

#[derive(Debug, Clone, Default)]
pub struct Scope {
    pub own: Vec<Field>,
    /// The fields of the queries around this one.
    pub outer: Vec<Field>,
    pub common_tables: Vec<Relation>,
    pub allowed: Allowed,
}

impl Scope {
    /// The table's columns, each after `prefix`.
    pub fn of(table: &Table, prefix: &str, allowed: Allowed) -> Scope {
        let fields = table.columns.iter().map(|Column { name, ty, has_domain, .. }| {
            // In Seriatim, the values of a domain have its base type anyway.
            let sql = if *has_domain { format!("{prefix}{name}::{}", ty.sql) } else { format!("{prefix}{name}") };
            Field { sql, ty, is_stored: !has_domain }
        });
        Scope { own: fields.collect(), allowed, ..Scope::default() }
    }

    /// The scope of a subquery, before it has a `FROM`.
    pub fn nested(&self) -> Scope {
        Scope { own: Vec::new(), outer: [&self.outer[..], &self.own].concat(), ..self.clone() }
    }

    pub fn with(&self, fields: &[Field]) -> Scope {
        Scope { own: [&self.own, fields].concat(), ..self.clone() }
    }

    pub fn without_subqueries(&self) -> Scope {
        Scope { allowed: self.allowed.min(Allowed::Stable), ..self.clone() }
    }
}

pub fn listed(items: impl IntoIterator<Item = impl Into<String>>) -> String {
    items.into_iter().map(Into::into).collect::<Vec<String>>().join(", ")
}

impl<'a> Draw<'a> {
    pub fn new(schema: &'a Schema, shape: u64, values: &'a Dice) -> Draw<'a> {
        let shape = Dice::for_purpose(shape, "shape");
        let subqueries_max = shape.pick(&SUBQUERIES_MAX);
        Draw { schema, shape, values, numbers: Cell::new(0), subqueries_max, subqueries_count: Cell::new(0) }
    }

    /// A number that the statement has not used yet.
    pub fn number(&self) -> usize {
        self.numbers.replace(self.numbers.get() + 1)
    }

    /// Decides whether to begin a subquery.
    pub fn nests(&self, percent: usize) -> bool {
        let nests = self.subqueries_count.get() < self.subqueries_max && self.shape.percent(percent);
        self.subqueries_count.update(|count| count + usize::from(nests));
        nests
    }

    pub fn has_nested(&self) -> bool {
        self.subqueries_count.get() > 0
    }

    pub fn maybe(&self, percent: usize, clause: impl FnOnce() -> String) -> String {
        if self.shape.percent(percent) { optional(clause()) } else { String::new() }
    }

    pub fn direction(&self) -> &'static str {
        self.shape.pick(&["", "", " DESC", " DESC", " NULLS FIRST", " DESC NULLS LAST"])
    }

    /// A type of the class, preferably one that there are columns of.
    pub fn type_of(&self, class: &str, scope: &Scope) -> Type {
        let own = || self.shape.choose(scope.own.iter().map(|field| field.ty).filter(|ty| ty.is(class)));
        // All tables have the types of the fixed columns, so the others get a second chance.
        let visible = own().filter(|ty| FIXED_COLUMNS.iter().all(|(_, fixed)| ty.name != *fixed)).or_else(own);
        let stored = self.schema.tables.iter().flat_map(|table| &table.columns).map(|column| column.ty);
        let found = visible.filter(|_| self.shape.percent(90));
        let found = found.or_else(|| self.shape.choose(stored.filter(|ty| ty.is(class))));
        found.or_else(|| self.shape.choose(TYPES.iter().filter(|ty| ty.is(class)))).expect("every class has a type")
    }

    pub fn given(&self, ty: Type, value: Option<&str>, is_cast: bool) -> String {
        Constant { id: self.number(), ty: ty.sql, is_cast, value }.marked()
    }

    pub fn constant(&self, ty: Type, is_cast: bool) -> String {
        self.given(ty, Some(self.values.pick(&ty.values)).filter(|_| self.values.percent(97)), is_cast)
    }

    pub fn field(&self, ty: Type, fields: &[Field]) -> Option<String> {
        self.shape.choose(fields.iter().filter(|field| field.ty == ty)).map(|field| field.sql.clone())
    }

    pub fn value(&self, ty: Type, scope: &Scope, depth: usize) -> String {
        let is_computed = depth > 0 && (ty.name == "bool" || self.shape.percent(45));
        let computed = is_computed.then(|| {
            let sections: &[&str] = match scope.allowed {
                Allowed::Immutable => &["immutable"],
                Allowed::Subqueries if self.nests(25) => &["subquery"],
                _ => &["immutable", "stable"],
            };
            self.computed(sections, ty, scope, depth - 1)
        });
        expression(ty.sql, &computed.flatten().unwrap_or_else(|| self.leaf(ty, scope)))
    }

    /// It usually reads a field, because constants leave little to compute.
    pub fn computed(&self, sections: &[&'static str], ty: Type, scope: &Scope, depth: usize) -> Option<String> {
        let draw = || self.template(sections, ty, scope, depth, &|_| None);
        let is_useful = |sql: &String| sql.contains("SELECT") || scope.own.iter().any(|field| sql.contains(&field.sql));
        std::iter::repeat_with(draw).take(2).flatten().find(is_useful).or_else(draw)
    }

    pub fn condition(&self, scope: &Scope) -> String {
        self.value(named("bool"), scope, 1 + self.shape.below(2))
    }

    fn leaf(&self, ty: Type, scope: &Scope) -> String {
        let (own, outer) = (self.field(ty, &scope.own), self.field(ty, &scope.outer));
        let field = if self.shape.percent(25) { outer.or(own) } else { own.or(outer) };
        match (field.filter(|_| self.shape.percent(85)), ty.name) {
            (Some(field), _) => field,
            (None, "shown") => self.leaf(self.type_of("stored", scope), scope),
            (None, "bool") if self.shape.percent(90) => {
                let ty = self.type_of("compared", scope);
                let comparison = self.shape.pick(&["=", "<>", "<=", ">"]);
                format!("({} {comparison} {})", self.leaf(ty, scope), self.constant(ty, true))
            }
            (None, _) => self.constant(ty, true),
        }
    }
}
