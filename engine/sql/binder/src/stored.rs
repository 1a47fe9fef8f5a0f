//! Definitions on their way into the catalog, and from there into a statement. A stored tree names relations and their columns
//! by id; its copy in a statement has today's columns and enum labels, and ids of that statement.

use crate::scope::{ColumnFacts, Role};
use crate::whole_rows::{self, CurrentColumns};
use crate::{Binder, BoundQuery, Catalog, Environment, Relation, errors};
use proto::{Error, Result};
use std::collections::{HashMap, HashSet};
use tree::row_types::holds_rows;
use tree::{
    Column, ColumnRef, CteRef, Expr, ExprKind, FromEntry, Query, Reader, RelationName, Rows, Stored, StoredColumn,
    StoredQuery, StoredRelation, Subquery, SubqueryKind, Volatility,
};
use types::PgType;

/// The columns that a stored tree introduces are numbered from here, above those that it may still read from outside.
const FIRST_COLUMN: u32 = 1 << 30;

/// A bound query without parameters, as a view keeps it. Equal queries give equal results.
///
/// # Errors
/// When `catalog` is not the one that it was bound with.
pub fn store_query(query: Query, catalog: &dyn Catalog) -> Result<StoredQuery> {
    as_expression(query, |expr| store(expr, catalog)).map(|query| StoredQuery { query })
}

/// The query of a view, as a statement of its own.
///
/// # Errors
/// When one of its relations cannot be read.
pub fn bind_stored(stored: &StoredQuery, reader: Reader, environment: &Environment) -> Result<BoundQuery> {
    let mut binder = Binder::new(environment, &[]);
    binder.collations.is_stored = true;
    let query = binder.instantiate_query(stored, reader)?;
    binder.finish(query, 0)
}

impl Binder<'_> {
    /// Brings the sub-queries of an expression into their stored form. The columns that it reads from outside keep their ids.
    pub(crate) fn store_expression(&self, expr: &mut Expr) -> Result<()> {
        store(expr, self.environment.catalog)
    }

    /// `column` gives what stands for a column of the definition's table.
    pub(crate) fn instantiate(&mut self, stored: &Stored, column: &dyn Fn(StoredColumn) -> Expr) -> Result<Expr> {
        self.instantiate_as(stored, Reader::Session, column)
    }

    /// As [`Binder::instantiate`], with sub-queries that `reader` reads.
    pub(crate) fn instantiate_as(
        &mut self,
        stored: &Stored,
        reader: Reader,
        column: &dyn Fn(StoredColumn) -> Expr,
    ) -> Result<Expr> {
        let mut expr = stored.expr()?.clone();
        self.adopt(&mut expr, reader, &|at| stored.columns().get(at).copied().map(column))?;
        Ok(expr)
    }

    pub(crate) fn instantiate_query(&mut self, stored: &StoredQuery, reader: Reader) -> Result<Query> {
        as_expression(stored.query.clone(), |expr| self.adopt(expr, reader, &|_| None))
    }

    /// Gives the queries within a stored expression their ids in this statement. `parameter` gives what stands for each parameter.
    pub(crate) fn adopt(
        &mut self,
        expr: &mut Expr,
        reader: Reader,
        parameter: &dyn Fn(usize) -> Option<Expr>,
    ) -> Result<()> {
        let catalog = self.environment.catalog;
        let (mut columns, mut ctes, mut result) = (HashMap::new(), HashMap::new(), Ok(()));
        let mut current = CurrentColumns::new();
        self.unrepeatable_count += usize::from(expr.volatility() == Volatility::Volatile);
        expr.visit_queries_mut(&mut |query| {
            query.renumber_introduced(&mut |id| *columns.entry(id).or_insert_with(|| self.inner_column()));
            renumber_ctes(query, &mut ctes, &mut self.ctes_count);
            query.introduced_mut().into_iter().for_each(|column| refresh(&mut column.ty, catalog));
            if result.is_ok() {
                let kept = whole_rows::like_named_joins(query);
                result = query.sources_mut().into_iter().try_for_each(|source| self.open(source, reader, &mut current));
                for columns in &kept {
                    current.remove(columns);
                }
            }
        });
        result?;
        expr.rewrite::<Error>(&mut |part| {
            refresh(&mut part.ty, catalog);
            let unknown = || Error::internal("a definition reads a column that it does not have");
            match &mut part.kind {
                ExprKind::Column(id) => *id = *columns.get(id).ok_or_else(unknown)?,
                ExprKind::Parameter(at) => *part = parameter(*at).ok_or_else(unknown)?,
                _ => return Ok(true),
            }
            Ok(false)
        })?;
        // Its stored states have the fields that its rows had when it was defined.
        if matches!(reader, Reader::OwnerOf(view) if whole_rows::has_row_states(expr) && catalog.is_continuous_aggregate(view))
        {
            return Ok(());
        }
        self.renew_rows(expr, current)
    }

    /// The id for a column of a query within the innermost one, which the checks of that one's clauses pass over.
    pub(crate) fn inner_column(&mut self) -> ColumnRef {
        let facts = ColumnFacts { level: self.depth() + 1, role: Role::Output, label: String::new(), origin: None };
        self.columns.push(facts);
        ColumnRef(self.columns.len() as u32 - 1)
    }

    /// Gives a stored source all the columns that its relation has now.
    fn open(&mut self, source: &mut FromEntry, reader: Reader, current: &mut CurrentColumns) -> Result<()> {
        let Rows::Stored { relation: stored, .. } = &source.rows else { return Ok(()) };
        let name = match stored {
            StoredRelation::Id { id, .. } => RelationName::Id { id: *id, reader },
            StoredRelation::System { schema, name, .. } => {
                RelationName::System { schema: schema.clone(), name: name.clone(), reader }
            }
        };
        let (relation, now) = look_up(&name, self.environment.catalog)?;
        let positions = match (stored, &now) {
            (StoredRelation::Id { columns: read, .. }, StoredRelation::Id { columns, .. }) => positions(read, columns),
            (StoredRelation::System { columns: read, .. }, StoredRelation::System { columns, .. }) => {
                positions(read, columns)
            }
            _ => None,
        };
        let lost = || errors::undefined_column(format!("a column of \"{}\" no longer exists", source.name));
        let read = positions.ok_or_else(lost)?.into_iter().zip(&source.columns).collect::<HashMap<_, _>>();
        let (mut columns, mut shown) = (Vec::with_capacity(relation.columns.len()), Vec::new());
        for (position, mut own) in relation.columns.into_iter().enumerate() {
            let id = match read.get(&position) {
                Some(column) if column.ty.same_as(&own.ty) => column.id,
                // A view's column that holds whole rows follows their table.
                Some(column) if holds_rows(&column.ty) && holds_rows(&own.ty) => column.id,
                // In the system views of earlier releases, a position was a text. Both types are stored alike.
                Some(column) if column.ty == PgType::Text && own.ty == PgType::Lsn => {
                    own.ty = PgType::Text;
                    column.id
                }
                Some(_) => {
                    let message = format!("column \"{}\" of \"{}\" has changed its type", own.name, source.name);
                    return Err(errors::mismatch(message));
                }
                None => self.inner_column(),
            };
            let column = Column { id, name: own.name, ty: own.ty };
            shown.extend((!own.hidden).then(|| column.clone()));
            columns.push(column);
        }
        self.collations.note(&columns, &self.environment.catalog.collations(&name));
        current.insert(source.columns.iter().map(|column| column.id).collect(), shown);
        (source.rows, source.columns) = (Rows::Relation(name), columns);
        Ok(())
    }
}

fn store(expr: &mut Expr, catalog: &dyn Catalog) -> Result<()> {
    let (mut read, mut result) = (HashSet::new(), Ok(()));
    expr.visit(&mut |part| read.extend(part.as_column()));
    let (mut columns, mut ctes, mut ctes_count) = (HashMap::new(), HashMap::new(), 0);
    expr.visit_queries_mut(&mut |query| {
        if result.is_ok() {
            result = query.sources_mut().into_iter().try_for_each(|source| close(source, &read, catalog));
        }
        query.renumber_introduced(&mut |id| {
            let next = ColumnRef(FIRST_COLUMN + columns.len() as u32);
            *columns.entry(id).or_insert(next)
        });
        renumber_ctes(query, &mut ctes, &mut ctes_count);
    });
    expr.renumber_reads(&columns);
    result
}

/// Leaves a relation's source the columns that are `read`, under their own names.
fn close(source: &mut FromEntry, read: &HashSet<ColumnRef>, catalog: &dyn Catalog) -> Result<()> {
    fn keep<T>(all: &mut Vec<T>, is_read: &[bool]) {
        let mut is_read = is_read.iter();
        all.retain(|_| is_read.next() == Some(&true));
    }
    let Rows::Relation(name) = &source.rows else { return Ok(()) };
    if let RelationName::WithCtid(_) = name {
        return Err(Error::unsupported("tableoid or ctid in a definition")
            .hint("Identify rows by their key, or select the system column in the query itself."));
    }
    if name.is_of_past() {
        return Err(Error::unsupported("FOR SYSTEM_TIME in a definition").hint("Copy the rows with CREATE TABLE AS."));
    }
    if catalog.is_chunk(name) {
        return Err(Error::unsupported("a chunk in a definition").hint("Read its hypertable with a range of time."));
    }
    let has_alias = !matches!(name, RelationName::Written { name, .. } if *name == source.name);
    let (relation, mut stored) = look_up(name, catalog)?;
    let is_read = source.columns.iter().map(|column| read.contains(&column.id)).collect::<Vec<_>>();
    source.columns.iter_mut().zip(relation.columns).for_each(|(column, own)| column.name = own.name);
    keep(&mut source.columns, &is_read);
    match &mut stored {
        StoredRelation::Id { columns, .. } => keep(columns, &is_read),
        StoredRelation::System { columns, .. } => keep(columns, &is_read),
    }
    source.rows = Rows::Stored { relation: stored, has_alias };
    Ok(())
}

/// The relation, and what identifies it and each of its columns.
fn look_up(name: &RelationName, catalog: &dyn Catalog) -> Result<(Relation, StoredRelation)> {
    let gone = || errors::undefined_table("a relation that a definition reads no longer exists".to_owned());
    let relation = catalog.relation(name)?.ok_or_else(gone)?;
    let names = || relation.columns.iter().map(|column| column.name.clone()).collect();
    let stored = match (catalog.stored_relation(name), name) {
        (Some(stored), _) => stored,
        (None, RelationName::Written { schema, name }) => StoredRelation::System {
            schema: schema.as_deref().or(relation.schema.as_deref()).unwrap_or("pg_catalog").to_owned(),
            name: name.clone(),
            columns: names(),
        },
        (None, RelationName::System { schema, name, .. }) => {
            StoredRelation::System { schema: schema.clone(), name: name.clone(), columns: names() }
        }
        (None, _) => return Err(gone()),
    };
    Ok((relation, stored))
}

/// `None` if one of them is missing.
fn positions<T: PartialEq>(wanted: &[T], all: &[T]) -> Option<Vec<usize>> {
    wanted.iter().map(|one| all.iter().position(|other| other == one)).collect()
}

/// Numbers the queries of WITH that this query defines or reads from `count` on.
pub(crate) fn renumber_ctes(query: &mut Query, known: &mut HashMap<CteRef, CteRef>, count: &mut u32) {
    let mut renumber = |id: &mut CteRef| {
        *id = *known.entry(*id).or_insert_with(|| {
            *count += 1;
            CteRef(*count - 1)
        });
    };
    query.with.iter_mut().for_each(|cte| renumber(&mut cte.id));
    for source in query.sources_mut() {
        if let Rows::Cte(id) = &mut source.rows {
            renumber(id);
        }
    }
}

/// Gives each user-defined type in `ty` the name and the labels that it has now.
pub(crate) fn refresh(ty: &mut PgType, catalog: &dyn Catalog) {
    match ty {
        PgType::Enum(own) | PgType::UserRange(own) | PgType::Row(own) => {
            if let Some(now) = catalog.type_by_oid(own.oid) {
                **own = now;
            }
        }
        PgType::Array(element) => refresh(element, catalog),
        PgType::Composite(fields) => fields.iter_mut().for_each(|(_, field)| refresh(field, catalog)),
        PgType::State(state) => state.value.iter_mut().for_each(|value| refresh(value, catalog)),
        _ => {}
    }
}

/// Lets what changes the sub-queries of an expression change a whole query.
pub(crate) fn as_expression(query: Query, change: impl FnOnce(&mut Expr) -> Result<()>) -> Result<Query> {
    let mut expr = Expr::condition(ExprKind::Subquery(Box::new(Subquery { kind: SubqueryKind::Exists, query })));
    change(&mut expr)?;
    match expr.kind {
        ExprKind::Subquery(subquery) => Ok(subquery.query),
        _ => Err(Error::internal("a query has become an expression")),
    }
}
