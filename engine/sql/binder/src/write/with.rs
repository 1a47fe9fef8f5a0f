//! A statement whose WITH writes. The queries of the WITH, up to the last one that writes, become statements of their own. Later
//! ones read the rows of the part at position `n` as `RelationName::Rows(n)`.

use super::BoundWrite;
use crate::query::{in_order_of_use, mentions, selection};
use crate::scope::{Level, Role};
use crate::{Binder, BoundQuery, Environment, errors};
use proto::{Error, Result};
use syntax::ast::{self, Node, Statement};
use tree::{Column, Cte, FromEntry, FromItem, Query, RelationName, Rows, Select, Write};
use types::PgType;

/// Each part takes all parameters of the statement.
#[derive(Debug, Clone)]
pub enum Part {
    Write(Box<BoundWrite>),
    Query(Box<BoundQuery>),
}

/// A part while the types of the parameters may still be found.
pub(super) enum Unfinished {
    Write(Box<Write>),
    Query(Box<Query>),
}

/// Whether a query of its outermost WITH writes.
pub fn writes_in_with(statement: &Statement) -> bool {
    statement.with().is_some_and(|with| with.ctes.iter().any(|table| table.query.is_write()))
}

/// The parts in the order in which they run. The last one is the statement itself.
///
/// # Errors
/// What PostgreSQL reports when it analyzes one of them.
pub fn bind_parts(
    statement: &Statement,
    parameters: &[Option<PgType>],
    environment: &Environment,
) -> Result<Vec<Part>> {
    let mut binder = Binder::new(environment, parameters);
    let finished = |binder: &mut Binder, part| match part {
        Unfinished::Write(write) => binder.finish_write(*write, parameters.len()).map(|it| Part::Write(Box::new(it))),
        Unfinished::Query(query) => binder.finish(*query, parameters.len()).map(|it| Part::Query(Box::new(it))),
    };
    let parts = match binder.stored_parts()? {
        Some(parts) => parts,
        None => binder.parts(statement)?,
    };
    parts.into_iter().map(|part| finished(&mut binder, part)).collect()
}

impl Binder<'_> {
    fn parts(&mut self, written: &Statement) -> Result<Vec<Unfinished>> {
        let Some(with) = written.with() else { return Err(Error::internal("the statement has no WITH")) };
        let tables = in_order_of_use(with)?;
        let names = tables.iter().map(|table| table.name.value.clone()).collect::<Vec<_>>();
        if let Some((_, name)) = names.iter().enumerate().find(|(at, name)| names[..*at].contains(name)) {
            return Err(errors::duplicate_alias(format!("WITH query name \"{name}\" specified more than once")));
        }
        let count = tables.iter().rposition(|table| table.query.is_write()).map_or(0, |at| at + 1);
        let rest = ast::WithClause { ctes: tables[count..].iter().copied().cloned().collect(), ..*with };
        // The first children of a statement are the queries of its WITH.
        let mut children = Vec::new();
        Node::Statement(written).for_each_child(&mut |child| children.push(child));
        children.splice(..tables.len(), tables.iter().copied().map(Node::CommonTableExpr));
        // The target of a write is always a table or a view.
        children.retain(|child| !(written.is_write() && matches!(child, Node::RangeVar(_))));

        let (mut parts, mut earlier) = (Vec::new(), Vec::<Cte>::new());
        for (at, (table, name)) in tables[..count].iter().copied().zip(names).enumerate() {
            let is_read = children[at + 1..].iter().any(|later| mentions(*later, &name));
            let (part, id, columns) = match table.query.is_write() {
                true if with.recursive && mentions(Node::Statement(&table.query), &name) => {
                    return Err(errors::recursion(format!(
                        "recursive query \"{name}\" must not contain data-modifying statements"
                    )));
                }
                true => {
                    let write = self.writing_part(table.query.with(), &table.query, &earlier)?;
                    let columns = match &write.returning {
                        Some(returning) => returning.query.columns.clone(),
                        None if is_read => {
                            return Err(errors::not_allowed(format!(
                                "WITH query \"{name}\" does not have a RETURNING clause"
                            ))
                            .hint("Add RETURNING to the statement that writes."));
                        }
                        None => Vec::new(),
                    };
                    (Unfinished::Write(Box::new(write)), self.name_rows(&name, table, &columns)?, columns)
                }
                false => {
                    let cte = self.cte(name.clone(), table, with.recursive)?;
                    if !is_read {
                        continue;
                    }
                    let (id, columns) = (cte.id, cte.query.columns.clone());
                    let query = Query { with: vec![cte], ..self.all_of(&name, Rows::Cte(id), &columns)? };
                    (Unfinished::Query(Box::new(query.under(&earlier))), id, columns)
                }
            };
            let query = self.all_of(&name, Rows::Relation(RelationName::Rows(parts.len() as u32)), &columns)?;
            self.collations.note_copies(&query.columns, &columns);
            earlier.push(Cte { id, name, query, recursive: false, shared: false, spelling: Default::default() });
            parts.push(part);
        }
        parts.push(match written {
            Statement::Select(query) => {
                let query = self.query_under(Some(&rest), query)?;
                Unfinished::Query(Box::new(self.closed(query)?.under(&earlier)))
            }
            write => Unfinished::Write(Box::new(self.writing_part(Some(&rest), write, &earlier)?)),
        });
        Ok(parts)
    }

    fn writing_part(
        &mut self,
        with: Option<&ast::WithClause>,
        statement: &Statement,
        earlier: &[Cte],
    ) -> Result<Write> {
        let mut write = self.write(with, statement)?;
        write.with.splice(..0, earlier.iter().cloned());
        Ok(write)
    }

    /// `SELECT * FROM rows`, which have the names and types of `columns`.
    pub(super) fn all_of(&mut self, name: &str, rows: Rows, columns: &[Column]) -> Result<Query> {
        self.in_level(Level::default(), |binder| {
            let columns = columns.iter().map(|column| binder.new_column(&column.name, column.ty.clone(), Role::Input));
            let columns = columns.collect::<Vec<_>>();
            let outputs = columns.iter().map(|column| binder.computed(&column.name, column.read())).collect();
            let from = FromItem::Source(Box::new(FromEntry { name: name.to_owned(), rows, columns, presence: None }));
            Ok(selection(Select { from: Some(from), outputs, ..Select::default() }))
        })
    }
}
