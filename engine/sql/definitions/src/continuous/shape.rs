//! The form of a query whose rows can be stored bucket by bucket: one SELECT that groups its source by a bucket, and in which no row
//! depends on another bucket.

use proto::TableId;
use tree::{
    Body, Column, Computed, Distinct, Expr, ExprKind, FromEntry, FromItem, Grouping, JoinKind, Query, Rows, Select,
    StoredQuery, StoredRelation,
};
use types::PgType;

pub struct Shape<'a> {
    pub select: &'a Select,
    pub grouping: &'a Grouping,
    /// Which key of the grouping is the bucket.
    pub bucket_key: usize,
    /// Which column of the view shows it.
    pub bucket_column: Option<usize>,
    source: &'a FromEntry,
}

impl<'a> Shape<'a> {
    /// `None` if the query has another form, or a column that no table can have.
    pub fn of(stored: &'a StoredQuery, source: TableId) -> Option<Shape<'a>> {
        let query = &stored.query;
        let Body::Select(select) = &query.body else { return None };
        let grouping = select.grouping.as_ref().filter(|grouping| grouping.sets.is_none())?;
        let mut reads_count = 0;
        query.visit_queries(&mut |query| {
            for entry in query.sources() {
                reads_count += usize::from(is_relation(entry, source));
            }
        });
        let is_by_bucket = select.windows.is_empty()
            && select.distinct == Distinct::No
            && query.limit.is_none()
            && query.offset.is_none();
        let has_records = query.columns.iter().any(|column| *column.ty.innermost().0 == PgType::Record);
        if reads_count != 1 || !is_by_bucket || has_records || query.columns.is_empty() {
            return None;
        }
        let source = preserved(select.from.as_ref()?, source)?;
        let buckets = (0..grouping.keys.len()).filter(|at| is_bucket(&grouping.keys[*at].value, source));
        let [bucket_key] = buckets.collect::<Vec<_>>()[..] else { return None };
        let bucket = ExprKind::Column(grouping.keys[bucket_key].column.id);
        let bucket_column = select.outputs[..query.columns.len()].iter().position(|output| output.value.kind == bucket);
        Some(Shape { select, grouping, bucket_key, bucket_column, source })
    }

    /// Whether the view's column at this position is a key of the grouping.
    pub fn shows_key(&self, position: usize) -> bool {
        let shown = &self.select.outputs[position].value.kind;
        self.grouping.keys.iter().any(|key| *shown == ExprKind::Column(key.column.id))
    }

    /// `SELECT bucket FROM source GROUP BY 1`.
    pub fn buckets(&self) -> StoredQuery {
        let key = self.grouping.keys[self.bucket_key].clone();
        let column = Column { id: self.select.outputs[0].column.id, ..key.column.clone() };
        let select = Select {
            from: Some(FromItem::Source(Box::new(self.source.clone()))),
            outputs: vec![Computed { column: column.clone(), value: key.column.read() }],
            grouping: Some(Grouping { keys: vec![key], ..Grouping::default() }),
            ..Select::default()
        };
        StoredQuery { query: Query::new(Body::Select(Box::new(select)), vec![column]) }
    }

    /// The outermost expressions that are computed for each row of the source.
    pub fn per_row(&self) -> Vec<&'a Expr> {
        let (select, grouping) = (self.select, self.grouping);
        let mut all = select.from.iter().flat_map(|from| from.expressions()).collect::<Vec<_>>();
        all.extend(&select.filter);
        all.extend(grouping.keys.iter().map(|key| &key.value));
        all.extend(grouping.aggregates.iter().flat_map(|call| call.value.expressions()));
        all
    }
}

fn is_relation(entry: &FromEntry, wanted: TableId) -> bool {
    matches!(&entry.rows, Rows::Stored { relation: StoredRelation::Id { id, .. }, .. } if *id == wanted)
}

/// The source, if leaving some of its rows out only removes the rows that the joins make of them.
fn preserved(from: &FromItem, source: TableId) -> Option<&FromEntry> {
    match from {
        FromItem::Source(entry) => is_relation(entry, source).then_some(&**entry),
        FromItem::Join(join) => match join.kind {
            JoinKind::Inner => preserved(&join.left, source).or_else(|| preserved(&join.right, source)),
            JoinKind::Left | JoinKind::AsOf(_) => preserved(&join.left, source),
            JoinKind::Right => preserved(&join.right, source),
            JoinKind::Full => None,
        },
    }
}

fn is_bucket(key: &Expr, source: &FromEntry) -> bool {
    let mut reads_source = false;
    key.visit(&mut |part| {
        reads_source |= source.columns.iter().any(|column| part.kind == ExprKind::Column(column.id));
    });
    reads_source && matches!(&key.kind, ExprKind::Call(call) if call.function.name == "time_bucket")
}
