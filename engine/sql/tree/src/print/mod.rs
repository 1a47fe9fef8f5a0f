//! Stored trees as SQL text, for people and for `pg_dump`. The server never reads that text back.
//!
//! The text is spelled as PostgreSQL's `pg_get_expr` and `pg_get_viewdef` spell it, or near that. It has the names that objects
//! have now, and each constant has its type, so that it means the same in every session with the same search path.
//!
//! `expr` has expressions, `calls` functions, aggregates and windows, `query` the clauses of a query, `from` its sources,
//! `join_names` the names that their columns need, and `words` identifiers, constants and types. `body` has the body of a routine.

mod body;
mod calls;
mod expr;
mod from;
mod join_names;
mod query;
mod words;

pub use body::body;
pub use types::quote_ident;

use crate::{ColumnRef, CteRef, Stored, StoredColumn, StoredQuery, StoredWrite};
use proto::{ColumnId, TableId};
use std::collections::{HashMap, HashSet};
use types::PgType;

/// Enough for the deepest tree that the parser admits, in a debug build.
const STACK_BYTES: usize = 32 << 20;

/// The names that objects have now, as SQL: quoted, and qualified unless the search path finds them. Where there is none, the
/// printer takes the one that the tree has.
pub trait Names {
    fn relation(&self, _: TableId) -> Option<NamedRelation> {
        None
    }

    /// The object that a constant of `regclass`, or of another object identifier type, stands for. Enums are asked for as
    /// `regtype`, and users' functions as `regproc`.
    fn object(&self, _: &PgType, _oid: u32) -> Option<String> {
        None
    }

    /// The quoted schema of an extension that the search path does not reach.
    fn extension_schema(&self, _: types::Extension) -> Option<String> {
        None
    }

    /// A user's operator that needs a schema.
    fn operator(&self, _oid: u32) -> Option<String> {
        None
    }

    /// A built-in function that needs a schema.
    fn builtin(&self, _name: &str) -> Option<String> {
        None
    }
}

/// Knows no names.
impl Names for () {}

pub struct NamedRelation {
    pub sql: String,
    /// Neither quoted nor qualified, like the names of its columns.
    pub name: String,
    pub columns: Vec<(ColumnId, String)>,
}

/// What a stored expression belongs to.
#[derive(Clone, Copy)]
pub enum Owner<'a> {
    Table {
        name: &'a str,
        columns: &'a [(ColumnId, String)],
    },
    /// It reads the columns of its table from `new` and `old`.
    Trigger {
        columns: &'a [(ColumnId, String)],
    },
    /// Its only column is `VALUE`.
    Domain,
}

/// Without `pretty`, each operator has parentheses. What is not bound is shown as the text that it is.
pub fn expression(stored: &Stored, owner: Owner, names: &dyn Names, pretty: bool) -> String {
    let Ok(expr) = stored.expr() else { return words::unbound(stored.unbound().unwrap_or("NULL")) };
    let mut printer = Printer::new(names, pretty);
    printer.own(stored.columns(), owner);
    expr.visit_queries(&mut |query| printer.reserve_relations(query));
    stacker::grow(STACK_BYTES, || printer.outermost(expr))
}

/// As [`expression`], where only the names of the columns are known.
pub fn over_columns(stored: &Stored, name: &dyn Fn(ColumnId) -> Option<String>) -> String {
    let columns = stored.columns().iter().filter_map(|read| Some((read.id, name(read.id)?))).collect::<Vec<_>>();
    expression(stored, Owner::Table { name: "", columns: &columns }, &(), true)
}

/// `columns` are the names of its first columns. It has no blank before it and no semicolon after it.
pub fn query(stored: &StoredQuery, columns: &[&str], names: &dyn Names, pretty: bool) -> String {
    let mut printer = Printer::new(names, pretty);
    stored.query.visit_queries(&mut |query| printer.reserve_relations(query));
    let mut shown = stored.query.columns.clone();
    shown.iter_mut().zip(columns).for_each(|(column, name)| (*name).clone_into(&mut column.name));
    printer.depth = 1;
    stacker::grow(STACK_BYTES, || printer.named_query(&stored.query, &shown))
}

struct Printer<'a> {
    names: &'a dyn Names,
    pretty: bool,
    /// How many queries are being printed.
    depth: usize,
    /// What is written for each column: its name, or what computes it.
    columns: HashMap<ColumnRef, Text>,
    /// The columns of the definition's own table, by parameter: outside of sub-queries, and within them.
    parameters: Vec<[String; 2]>,
    /// What is written for a whole row, by what is written for its fields.
    rows: HashMap<Vec<String>, String>,
    /// The fields of the rows that functions in FROM return, which SQL shows as columns.
    fields: HashMap<ColumnRef, Vec<String>>,
    /// The name of each query of a WITH, and those of its columns.
    ctes: HashMap<CteRef, (String, Vec<String>)>,
    /// The names that no further query of a WITH may have.
    relation_names: HashSet<String>,
    /// The names of the sources of the queries that are being printed.
    aliases: HashSet<String>,
    /// The name under which each source was printed.
    source_names: HashMap<*const crate::FromEntry, String>,
    /// The queries of a WITH that stand for writes.
    writes: HashMap<CteRef, StoredWrite>,
}

/// An expression, without parentheses around it.
#[derive(Clone)]
struct Text {
    sql: String,
    precedence: Precedence,
}

#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Precedence {
    /// It has parentheses wherever it stands.
    Lowest,
    Or,
    And,
    Not,
    Test,
    Sum,
    Product,
    /// It takes parentheses only before a subscript or a field.
    Value,
    Name,
}

impl Text {
    fn new(precedence: Precedence, sql: String) -> Text {
        Text { sql, precedence }
    }

    fn value(sql: String) -> Text {
        Text::new(Precedence::Value, sql)
    }

    fn name(sql: String) -> Text {
        Text::new(Precedence::Name, sql)
    }
}

impl<'a> Printer<'a> {
    fn new(names: &'a dyn Names, pretty: bool) -> Printer<'a> {
        let (columns, parameters, rows, fields, ctes, relation_names, aliases) = Default::default();
        Printer {
            names,
            pretty,
            depth: 0,
            columns,
            parameters,
            rows,
            fields,
            ctes,
            relation_names,
            aliases,
            source_names: HashMap::new(),
            writes: HashMap::new(),
        }
    }

    fn own(&mut self, read: &[StoredColumn], owner: Owner) {
        let (columns, qualifiers) = match owner {
            Owner::Table { name, columns } => (columns, vec![name]),
            Owner::Trigger { columns } => (columns, vec!["new", "old"]),
            Owner::Domain => return self.parameters.push(["VALUE", "VALUE"].map(str::to_owned)),
        };
        let written = |qualifier: &str, name: &str| {
            let qualified = format!("{}.{}", quote_ident(qualifier), quote_ident(name));
            [if qualifiers.len() == 1 { quote_ident(name) } else { qualified.clone() }, qualified]
        };
        for column in read {
            let name = columns.iter().find(|(id, _)| *id == column.id).map_or("?column?", |(_, name)| name);
            self.parameters.push(written(if column.old { "old" } else { qualifiers[0] }, name));
        }
        for qualifier in &qualifiers {
            for place in 0..2 {
                let fields = columns.iter().map(|(_, name)| written(qualifier, name)[place].clone());
                self.rows.insert(fields.collect(), format!("{}.*", quote_ident(qualifier)));
            }
            self.aliases.insert((*qualifier).to_owned());
        }
    }

    /// A line break, and so many blanks beyond those of the query.
    fn line(&self, blanks: usize) -> String {
        format!("\n{}", " ".repeat(self.depth.saturating_sub(1).min(5) * 8 + blanks))
    }
}

/// `name`, or `name_1` and so on if that is taken.
fn unique(name: &str, taken: &mut HashSet<String>) -> String {
    // PostgreSQL cuts names at 63 bytes.
    let stem = &name[..name.floor_char_boundary(56)];
    let mut candidates = std::iter::once(name.to_owned()).chain((1..).map(|number| format!("{stem}_{number}")));
    candidates.find(|candidate| taken.insert(candidate.clone())).expect("the numbers do not end")
}
