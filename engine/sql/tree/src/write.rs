//! Statements that write. Each has a query, or the parts of one, whose rows tell the session what to store and to remove.

use crate::{
    Body, Change, Column, ColumnRef, Computed, Cte, CteRef, Expr, FromEntry, FromItem, Merge, MergeAction, Query,
    RelationName, Rows, Select,
};
use proto::{ColumnId, TableId};
use types::PgType;

#[derive(Debug, Clone, PartialEq)]
pub struct Write {
    /// Each query of the statement may read these: see [`Query::under`].
    pub with: Vec<Cte>,
    pub target: Target,
    pub action: Action,
    pub returning: Option<Returning>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    Insert(Box<Insert>),
    /// UPDATE or DELETE.
    Change(Box<Change>),
    Merge(Box<Merge>),
}

/// The table that a statement writes to.
#[derive(Debug, Clone, PartialEq)]
pub struct Target {
    pub table: TableId,
    /// The name under which the statement knows it.
    pub alias: String,
    /// The views through which it is written, the outermost first. Each reaches the next with the rights of its owner.
    pub views: Vec<TableId>,
    /// `table` is itself a view, whose INSTEAD OF triggers take the rows. These have no addresses.
    pub is_view: bool,
    /// The table's columns, in its order, as the statement's expressions read them.
    pub columns: Vec<Column>,
    /// Chunk, part and row: where a stored row is.
    pub address: [Column; 3],
    /// The privileges that the statement takes, each on its columns; where there are none, on any.
    pub needs: Vec<(Right, Vec<ColumnId>)>,
    /// What a new row must pass WITH CHECK OPTION, over `columns`: the name and the condition of each view, the innermost first.
    pub checks: Vec<(String, Expr)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Right {
    Select,
    Insert,
    Update,
    Delete,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Insert {
    /// Gives all columns of the table, in their order and types. Generated columns are NULL.
    pub rows: Query,
    pub conflict: Option<Conflict>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Conflict {
    /// The oids of the unique keys that it means.
    pub arbiters: Vec<u32>,
    /// It names no key, so it also means those that only a partition has.
    pub means_all: bool,
    /// `None` is DO NOTHING.
    pub update: Option<ConflictUpdate>,
}

/// Its expressions read the columns of the [`Target`], and `excluded`.
#[derive(Debug, Clone, PartialEq)]
pub struct ConflictUpdate {
    /// The row that was to be inserted.
    pub excluded: Vec<Column>,
    /// The conditions of the views, the innermost first. The row that is met must pass them.
    pub visible: Vec<Expr>,
    pub condition: Option<Expr>,
    /// The columns that are set, and their values.
    pub set: Vec<(ColumnId, Expr)>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Returning {
    /// Reads [`RelationName::CHANGED`]: the columns of the [`Target`], then those of `drawn`, and then `carried`.
    pub query: Query,
    /// What `currval` and `lastval` give for a row. These read no column, and are computed right after the row's new values.
    pub drawn: Vec<Computed<Expr>>,
    /// The columns of FROM or USING that it reads.
    pub carried: Vec<Column>,
    /// The `tableoid` of rows that were written, which only the session knows. `query` reads it at this position among the carried
    /// columns.
    pub table_oid: Option<(usize, Column)>,
}

impl Write {
    /// The outermost expressions of all its clauses. Those of its table and of its views are not among them.
    pub fn expressions(&self) -> Vec<&Expr> {
        let queries = self.with.iter().map(|cte| &cte.query).chain(self.returning.iter().map(|it| &it.query));
        let mut all = queries.flat_map(|query| query.expressions()).collect::<Vec<_>>();
        all.extend(self.drawn().iter().map(|number| &number.value));
        match &self.action {
            Action::Insert(insert) => {
                all.extend(insert.rows.expressions());
                if let Some(update) = insert.conflict.as_ref().and_then(|conflict| conflict.update.as_ref()) {
                    all.extend(update.set.iter().map(|(_, value)| value).chain(&update.condition));
                }
            }
            Action::Change(change) => {
                all.extend(change.from.expressions());
                all.extend(change.set.iter().flatten().map(|(_, value)| value).chain(&change.filter));
            }
            Action::Merge(merge) => {
                all.extend(merge.from.expressions());
                for clause in &merge.clauses {
                    all.push(&clause.condition);
                    match &clause.action {
                        MergeAction::Insert(values) => all.extend(values),
                        MergeAction::Update(set) => all.extend(set.iter().map(|(_, value)| value)),
                        MergeAction::Nothing | MergeAction::Delete => {}
                    }
                }
            }
        }
        all
    }

    /// As [`Returning::drawn`].
    pub fn drawn(&self) -> &[Computed<Expr>] {
        self.returning.as_ref().map_or(&[][..], |returning| &returning.drawn[..])
    }
}

impl RelationName {
    /// Rows or keys that the session looks for in a table.
    pub const INCOMING: RelationName = RelationName::Rows(u32::MAX);
    /// The rows that a statement has changed.
    pub const CHANGED: RelationName = RelationName::Rows(u32::MAX - 1);
}

impl Target {
    /// The stored rows with their addresses.
    pub fn source(&self) -> FromItem {
        self.source_as(self.scanned())
    }

    /// As `source`, with other columns in the places of `scanned`.
    pub fn source_as(&self, columns: Vec<Column>) -> FromItem {
        let name = if self.is_view { RelationName::unchecked(self.table) } else { RelationName::Target(self.table) };
        FromItem::relation(&self.alias, name, columns)
    }

    pub fn scanned(&self) -> Vec<Column> {
        self.columns.iter().chain(self.address.iter().filter(|_| !self.is_view)).cloned().collect()
    }

    /// Whether the statement names a table, and not a view.
    pub fn names_table(&self) -> bool {
        self.views.is_empty() && !self.is_view
    }
}

impl FromItem {
    pub fn relation(alias: &str, name: RelationName, columns: Vec<Column>) -> FromItem {
        FromItem::Source(Box::new(FromEntry {
            name: alias.to_owned(),
            rows: Rows::Relation(name),
            columns,
            presence: None,
        }))
    }
}

impl Query {
    /// Puts those queries of `with` in front that it reads, directly or not.
    pub fn under(mut self, with: &[Cte]) -> Query {
        let mut read = self.ctes_read();
        for cte in with.iter().rev() {
            if read.contains(&cte.id) {
                read.extend(cte.query.ctes_read());
                self.with.insert(0, cte.clone());
            }
        }
        self
    }

    /// The queries of any WITH that it reads.
    pub fn ctes_read(&self) -> Vec<CteRef> {
        let mut read = Vec::new();
        self.visit_queries(&mut |query| {
            let cte = |source: &FromEntry| if let Rows::Cte(id) = source.rows { Some(id) } else { None };
            read.extend(query.sources().into_iter().filter_map(cte));
        });
        read
    }
}

/// Makes columns and queries after binding. Their ids are above all that the binder gives out.
#[derive(Debug)]
pub struct Builder {
    next: u32,
}

impl Default for Builder {
    fn default() -> Builder {
        Builder { next: 1 << 29 }
    }
}

impl Builder {
    /// For a query over columns that another builder may have made.
    pub fn after(columns: &[Column]) -> Builder {
        Builder { next: columns.iter().map(|column| column.id.0).fold(Builder::default().next, Ord::max) }
    }

    pub fn column(&mut self, name: impl Into<String>, ty: PgType) -> Column {
        self.next += 1;
        Column { id: ColumnRef(self.next), name: name.into(), ty }
    }

    /// `SELECT values FROM from WHERE filter`, with columns `c0 …`.
    pub fn select(&mut self, values: Vec<Expr>, from: Option<FromItem>, filter: Option<Expr>) -> Query {
        let output =
            |(at, value): (usize, Expr)| Computed { column: self.column(format!("c{at}"), value.ty.clone()), value };
        let outputs = values.into_iter().enumerate().map(output).collect::<Vec<_>>();
        let columns = outputs.iter().map(|output| output.column.clone()).collect();
        Query::new(Body::Select(Box::new(Select { from, filter, outputs, ..Select::default() })), columns)
    }
}
