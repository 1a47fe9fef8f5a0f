//! Views and materialized views that an earlier release stored as text, on their way to bound trees.

use crate::Context;
use crate::view::plain_view::columns_of;
use binder::{Catalog, Environment};
use catalog::{CatalogChange, CatalogState, ColumnNames, Relation, ViewDef};
use definitions::view::{UnboundQuery, ViewQuery};
use definitions::{ColumnDef, DateParsingContext};
use proto::{Error, Result, TableId};
use std::collections::BTreeMap;
use syntax::ast::Statement;
use tree::{Reader, RelationName, StoredQuery, StoredRelation};
use types::{PgType, UserType};

/// Such a text names each relation by its oid, in this schema.
const SCHEMA_OF_OIDS: &str = "\0";

/// The change that gives the relation a bound query; `None` if it needs none. The views that it reads are bound first.
///
/// # Errors
/// Of its query, or of that of a view that it reads.
pub async fn upgraded(session: &mut dyn Context, relation: TableId) -> Result<Option<CatalogChange>> {
    let catalog = session.catalog().await;
    let Some((text, columns)) = unbound(&catalog, relation) else { return Ok(None) };
    for read in text.reads.keys().filter(|read| matches!(catalog.relation_by_id(**read), Some(Relation::View(_)))) {
        if let Some(change) = Box::pin(upgraded(session, *read)).await? {
            session.change(change).await?;
        }
    }
    let reading = catalog.aggregates().get(&relation).and_then(|aggregate| aggregate.reading.as_ref());
    let context = session.query_context().await?;
    let mut stored = session
        .server()
        .engine
        .bind(&context, |environment| bind_former(text, reading.or(text.reading.as_ref()), environment))?;
    if stored.query.columns.len() != columns.len() {
        return Err(Error::internal("the query of a view has other columns than the view"));
    }
    columns.iter().enumerate().for_each(|(at, column)| stored.rename_column(at, &column.name));
    let types = columns_of(&stored).into_iter().map(|column| column.ty);
    let columns = columns.iter().zip(types).map(|(column, ty)| ColumnDef { ty, ..column.clone() }).collect();
    let query = ViewQuery::new(stored);
    Ok(Some(match catalog.relation_by_id(relation) {
        Some(Relation::View(view)) => CatalogChange::ReplaceView(ViewDef { query, columns, ..ViewDef::clone(view) }),
        _ => CatalogChange::SetQuery { table: relation, query },
    }))
}

fn unbound(catalog: &CatalogState, relation: TableId) -> Option<(&UnboundQuery, &[ColumnDef])> {
    match catalog.relation_by_id(relation)? {
        Relation::View(view) => Some((view.query.unbound()?, &view.columns)),
        Relation::Table(table) => Some((table.query.as_ref()?.query.unbound()?, &table.columns)),
        Relation::Sequence(_) => None,
    }
}

fn bind_former(
    text: &UnboundQuery,
    reading: Option<&DateParsingContext>,
    environment: &Environment,
) -> Result<StoredQuery> {
    let Statement::Select(query) = &syntax::stored_statement(&syntax::respelled(&text.bound))? else {
        return Err(Error::internal("the text of a view is not one query"));
    };
    let time = reading.map_or(Ok(environment.time), |reading| reading.context(environment.time.now_us))?;
    let catalog = &FormerCatalog { inner: environment.catalog, reads: &text.reads };
    let bound =
        binder::bind_query(query, &[], &Environment { catalog, time, ..environment.seeing(binder::Visibility::All) })?;
    binder::store_query(bound.query, catalog)
}

/// Knows the names that earlier releases wrote into the texts of definitions.
pub struct FormerCatalog<'a> {
    pub inner: &'a dyn Catalog,
    /// The columns that relations had when the text was written. Those that are not listed have today's.
    pub reads: &'a BTreeMap<TableId, ColumnNames>,
}

impl FormerCatalog<'_> {
    fn former(&self, id: TableId) -> Result<Option<(binder::Relation, StoredRelation)>> {
        let name = RelationName::Id { id, reader: Reader::System };
        let (Some(mut relation), Some(StoredRelation::Id { mut columns, .. })) =
            (self.inner.relation(&name)?, self.inner.stored_relation(&name))
        else {
            return Ok(None);
        };
        // None were recorded for a sequence.
        if let Some(then) = self.reads.get(&id).filter(|then| !then.is_empty()) {
            let kept = then.iter().filter_map(|(id, name)| Some((columns.iter().position(|now| now == id)?, name)));
            let kept = kept.collect::<Vec<_>>();
            let key = relation.primary_key.iter().map(|at| kept.iter().position(|(now, _)| now == at));
            relation.primary_key = key.collect::<Option<_>>().unwrap_or_default();
            let column = |(at, name): &(usize, &String)| binder::RelationColumn {
                name: (*name).clone(),
                ..relation.columns[*at].clone()
            };
            relation.columns = kept.iter().map(column).collect();
            columns = kept.iter().map(|(at, _)| columns[*at]).collect();
        }
        Ok(Some((relation, StoredRelation::Id { id, columns })))
    }
}

fn oid_in(name: &RelationName) -> Option<TableId> {
    let RelationName::Written { schema: Some(schema), name } = name else { return None };
    name.parse().ok().filter(|_| schema == SCHEMA_OF_OIDS).map(TableId)
}

impl Catalog for FormerCatalog<'_> {
    fn relation(&self, name: &RelationName) -> Result<Option<binder::Relation>> {
        match oid_in(name) {
            Some(id) => Ok(self.former(id)?.map(|(relation, _)| relation)),
            None => self.inner.relation(name),
        }
    }

    fn stored_relation(&self, name: &RelationName) -> Option<StoredRelation> {
        match oid_in(name) {
            Some(id) => self.former(id).ok()?.map(|(_, stored)| stored),
            None => self.inner.stored_relation(name),
        }
    }

    fn user_type(&self, schema: Option<&str>, name: &str) -> Result<Option<PgType>> {
        self.inner.user_type(schema, name)
    }

    fn type_by_oid(&self, oid: u32) -> Option<UserType> {
        self.inner.type_by_oid(oid)
    }

    fn object(&self, ty: &PgType, name: &str) -> Result<u32> {
        self.inner.object(ty, name)
    }
}
