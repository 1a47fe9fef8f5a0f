//! FROM. Each source gets a name that no other one in its query, or in those around it, has. Its columns are always qualified.

use super::join_names::{Layout, Slot};
use super::{NamedRelation, Printer, Text, quote_ident, unique};
use crate::{ColumnRef, FromEntry, FromItem, Join, JoinKind, Query, RelationName, Rows, SetCall, StoredRelation};
use std::collections::HashSet;
use types::PgType;

/// Words that the parser takes for the start of a clause, although PostgreSQL allows them as an alias without `AS`.
#[rustfmt::skip]
const CLAUSE_WORDS: &[&str] = &[
    "analyze", "anti", "asof", "cluster", "connect", "distribute", "explain", "format", "global", "match_condition",
    "match_recognize", "minus", "open", "partition", "pivot", "prewhere", "qualify", "sample", "semi", "set", "settings",
    "sort", "start", "top", "unpivot", "view",
];

impl Printer<'_> {
    /// Keeps the queries of WITH from hiding the relations that this query reads.
    pub(super) fn reserve_relations(&mut self, query: &Query) {
        for source in query.sources() {
            self.relation_names.extend(self.relation(source).map(|(relation, _)| relation.name));
        }
    }

    /// The items of a list are joins without a condition, from the left. Also returns the columns that need no qualifier.
    pub(super) fn from(&mut self, from: &FromItem) -> (String, Vec<Slot>) {
        let beside = from.sources().into_iter().flat_map(|source| &source.columns).map(|column| column.id).collect();
        let layout = Layout::of(from, &|source| self.layout(source));
        let (mut first, mut others) = ((from, layout.as_ref()), Vec::new());
        while let (FromItem::Join(join), layout) = first
            && (&join.kind, &join.condition, &join.spelling) == (&JoinKind::Inner, &None, &None)
        {
            others.push((&join.right, side(layout, 1)));
            first = (&join.left, side(layout, 0));
        }
        let items = [first].into_iter().chain(others.into_iter().rev());
        let items = items.map(|(item, layout)| self.joins(item, layout, &beside, false)).collect::<Vec<_>>();
        let computed = layout.into_iter().flat_map(|layout| layout.columns).filter(|slot| slot.computed.is_some());
        (items.join(&format!(",{}", self.line(4))), computed.collect())
    }

    /// As [`Printer::from`], where no list may stand.
    pub(super) fn one_item(&mut self, from: &FromItem) -> String {
        let beside = from.sources().into_iter().flat_map(|source| &source.columns).map(|column| column.id).collect();
        let layout = Layout::of(from, &|source| self.layout(source));
        self.joins(from, layout.as_ref(), &beside, false)
    }

    /// `None` unless all columns of the source are known.
    fn layout(&self, source: &FromEntry) -> Option<Layout> {
        match &source.rows {
            Rows::Stored { relation: StoredRelation::Id { id, columns }, .. } => {
                let slots = self.names.relation(*id)?.columns.into_iter().map(|(id, name)| {
                    Slot::new(name, columns.iter().position(|read| *read == id).map(|at| source.columns[at].id))
                });
                let slots = slots.collect::<Vec<_>>();
                let read_count = slots.iter().filter(|slot| !slot.reads.is_empty()).count();
                (read_count == columns.len()).then(|| Layout::of_source(slots, false))
            }
            Rows::Stored { .. } | Rows::Relation(_) => None,
            Rows::Functions { .. } if source.columns.iter().any(|column| column.ty.unpacked().has_fields()) => None,
            Rows::Query(_) | Rows::Cte(_) | Rows::Functions { .. } => {
                let named = unique_names(source, false).into_iter().zip(&source.columns);
                Some(Layout::of_source(named.map(|(name, column)| Slot::new(name, Some(column.id))).collect(), true))
            }
        }
    }

    /// `beside` has the columns of the whole FROM, which only a lateral item may read.
    fn joins(
        &mut self,
        item: &FromItem,
        layout: Option<&Layout>,
        beside: &HashSet<ColumnRef>,
        is_right: bool,
    ) -> String {
        let Join { kind, left, right, condition, spelling } = match item {
            FromItem::Source(source) => {
                let mut is_lateral = false;
                for expr in item.expressions() {
                    expr.visit(&mut |part| is_lateral |= part.as_column().is_some_and(|id| beside.contains(&id)));
                }
                return if is_lateral { "LATERAL " } else { "" }.to_owned() + &self.source(source, layout);
            }
            FromItem::Join(join) => &**join,
        };
        let word = match (kind, condition) {
            (JoinKind::Inner, None) => "CROSS JOIN",
            (JoinKind::Inner, Some(_)) => "JOIN",
            (JoinKind::Left, _) => "LEFT JOIN",
            (JoinKind::Right, _) => "RIGHT JOIN",
            (JoinKind::Full, _) => "FULL JOIN",
            (JoinKind::AsOf(_), _) => "ASOF JOIN",
        };
        let left = self.joins(left, side(layout, 0), beside, false);
        let right = self.joins(right, side(layout, 1), beside, true);
        let mut sql = format!("{left}{}{word} {right}", self.line(5));
        if let JoinKind::AsOf(nearest) = kind {
            sql += &format!(" MATCH_CONDITION ({})", self.text(nearest).sql);
        }
        match (kind, condition) {
            _ if let Some(layout) = layout.filter(|layout| layout.merged_count > 0) => {
                sql += &format!(" USING ({})", listed(&layout.columns[..layout.merged_count]));
                if let Some(alias) = spelling.as_ref().and_then(|spelling| spelling.using_alias.as_ref()) {
                    sql += &format!(" AS {}", quote_ident(&unique(alias, &mut self.aliases)));
                }
            }
            (_, Some(condition)) if self.pretty => sql += &format!(" ON {}", self.whole(condition)),
            (_, Some(condition)) => sql += &format!(" ON ({})", self.whole(condition)),
            (JoinKind::Inner | JoinKind::AsOf(_), None) => {}
            (_, None) => sql += " ON TRUE",
        }
        if let Some(layout) = layout
            && let Some(alias) = &layout.alias
        {
            let alias = unique(alias, &mut self.aliases);
            return format!("({sql}) {}", self.renamed(&alias, layout));
        }
        if is_right || !self.pretty { format!("({sql})") } else { sql }
    }

    /// Gives the columns their names under the alias, and returns the alias as it is written.
    fn renamed(&mut self, alias: &str, layout: &Layout) -> String {
        let mut fields = Vec::new();
        for slot in &layout.columns {
            if let [id] = slot.reads[..] {
                let sql = format!("{}.{}", quote_ident(alias), quote_ident(slot.name()));
                self.columns.insert(id, Text::name(sql.clone()));
                fields.push(sql);
            }
        }
        self.rows.insert(fields, format!("{}.*", quote_ident(alias)));
        if layout.is_renamed() { format!("{}({})", as_alias(alias), listed(&layout.columns)) } else { as_alias(alias) }
    }

    fn source(&mut self, source: &FromEntry, layout: Option<&Layout>) -> String {
        if let Some((relation, columns)) = self.relation(source) {
            let has_alias = !matches!(source.rows, Rows::Stored { has_alias: false, .. });
            let alias = unique(if has_alias { &source.name } else { &relation.name }, &mut self.aliases);
            self.source_names.insert(source, alias.clone());
            if let Some(layout) = layout.filter(|layout| layout.is_renamed()) {
                return format!("{} {}", relation.sql, self.renamed(&alias, layout));
            }
            self.name_columns(source, &alias, &columns, false);
            return if alias == relation.name {
                relation.sql
            } else {
                format!("{} {}", relation.sql, as_alias(&alias))
            };
        }
        let (sql, own_name, own_columns) = match &source.rows {
            Rows::Query(query) => {
                let names = query.columns.iter().map(|column| column.name.clone()).collect();
                (format!("( {})", self.query(query)), None, names)
            }
            Rows::Cte(id) => {
                let (name, columns) = self.ctes.get(id).cloned().unwrap_or_default();
                (quote_ident(&name), Some(name), columns)
            }
            Rows::Functions { calls, ordinality } => return self.functions(source, calls, *ordinality),
            Rows::Relation(_) | Rows::Stored { .. } => (quote_ident(&source.name), None, Vec::new()),
        };
        let (alias, columns) = (unique(&source.name, &mut self.aliases), unique_names(source, false));
        self.source_names.insert(source, alias.clone());
        self.name_columns(source, &alias, &columns, false);
        match columns == own_columns {
            true if own_name.as_ref() == Some(&alias) => sql,
            true => format!("{sql} {}", as_alias(&alias)),
            false => {
                let columns = columns.iter().map(|name| quote_ident(name)).collect::<Vec<_>>();
                format!("{sql} {}({})", as_alias(&alias), columns.join(", "))
            }
        }
    }

    /// The relation of a source, and the names of the source's columns.
    pub(super) fn relation(&self, source: &FromEntry) -> Option<(NamedRelation, Vec<String>)> {
        let own_names = source.columns.iter().map(|column| column.name.clone());
        let (schema, name) = match &source.rows {
            Rows::Stored { relation: StoredRelation::Id { id, columns }, .. } => {
                let relation = self.names.relation(*id)?;
                let names = columns.iter().zip(own_names).map(|(id, former)| {
                    relation.columns.iter().find(|(other, _)| other == id).map_or(former, |(_, name)| name.clone())
                });
                let names = names.collect();
                return Some((relation, names));
            }
            Rows::Stored { relation: StoredRelation::System { schema, name, .. }, .. } => {
                (Some(schema).filter(|schema| *schema != "pg_catalog"), name)
            }
            Rows::Relation(RelationName::Written { schema, name }) => (schema.as_ref(), name),
            _ => return None,
        };
        let sql = schema.into_iter().chain([name]).map(|part| quote_ident(part)).collect::<Vec<_>>().join(".");
        Some((NamedRelation { sql, name: name.clone(), columns: Vec::new() }, own_names.collect()))
    }

    fn functions(&mut self, source: &FromEntry, calls: &[SetCall], ordinality: bool) -> String {
        let mut sql = match calls {
            [only] => self.call(&only.call).sql,
            _ if calls.iter().all(|set| set.call.function.name == "unnest") => {
                format!("UNNEST({})", self.list(calls.iter().flat_map(|set| &set.call.args)))
            }
            _ => {
                let calls = calls.iter().map(|set| self.call(&set.call).sql).collect::<Vec<_>>();
                format!("ROWS FROM({})", calls.join(", "))
            }
        };
        sql.extend(ordinality.then_some(" WITH ORDINALITY"));
        let shows_fields = calls.iter().any(crate::SetCall::shows_fields);
        let (alias, names) = (unique(&source.name, &mut self.aliases), unique_names(source, shows_fields));
        self.name_columns(source, &alias, &names, shows_fields);
        let mut columns = names.iter().map(|name| quote_ident(name)).collect::<Vec<_>>();
        if let [only] = calls
            && only.call.function.result_columns() == [(None, &PgType::Record)]
        {
            columns.iter_mut().zip(&only.columns).for_each(|(sql, own)| *sql += &format!(" {}", self.ty(&own.ty)));
        }
        format!("{sql} {}({})", as_alias(&alias), columns.join(", "))
    }

    /// With `shows_fields`, each field of a column that is a row has one of the names.
    pub(super) fn name_columns(&mut self, source: &FromEntry, alias: &str, names: &[String], shows_fields: bool) {
        let alias = quote_ident(alias);
        let qualified = names.iter().map(|name| format!("{alias}.{}", quote_ident(name))).collect::<Vec<_>>();
        let mut rest = qualified.iter().cloned();
        for column in &source.columns {
            let text = match &column.ty {
                ty if shows_fields && let Some(fields) = ty.row_fields() => {
                    let fields = rest.by_ref().take(fields.len()).collect::<Vec<_>>();
                    let row = Text::value(format!("ROW({})", fields.join(", ")));
                    self.fields.insert(column.id, fields);
                    row
                }
                _ => Text::name(rest.next().unwrap_or_default()),
            };
            self.columns.insert(column.id, text);
        }
        self.rows.insert(qualified, format!("{alias}.*"));
    }
}

fn side(layout: Option<&Layout>, side: usize) -> Option<&Layout> {
    layout.map(|layout| &layout.sides[side])
}

fn listed(columns: &[Slot]) -> String {
    columns.iter().map(|slot| quote_ident(slot.name())).collect::<Vec<_>>().join(", ")
}

fn unique_names(source: &FromEntry, shows_fields: bool) -> Vec<String> {
    let names = source.columns.iter().flat_map(|column| match &column.ty {
        ty if shows_fields && let Some(fields) = ty.row_fields() => fields.iter().map(|(name, _)| name).collect(),
        _ => vec![&column.name],
    });
    let mut taken = HashSet::new();
    names.map(|name| unique(name, &mut taken)).collect()
}

fn as_alias(alias: &str) -> String {
    if CLAUSE_WORDS.contains(&alias) { format!("\"{alias}\"") } else { quote_ident(alias) }
}
