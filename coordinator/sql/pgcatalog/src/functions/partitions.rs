//! Trees of partitions, and their keys and bounds as PostgreSQL prints them.

use super::Eval;
use crate::schema::column_of;
use crate::system::SystemCatalog;
use crate::value::Row;
use crate::{Catalogs, Value, quote_ident};
use definitions::TableDef;
use definitions::partition::{Bound, KeyItem, Literal, Scheme, Value as KeyValue};
use proto::TableId;
use std::sync::Arc;
use tree::ExprKind;
use tree::signatures::Kind;
use types::{Formatter, PgType};

pub(super) const FUNCTIONS: &[(&str, Eval)] = &[
    ("pg_get_partkeydef", |catalogs, args| Ok(Value::opt_text(key_text(catalogs.system(), &args[0])))),
    ("pg_get_partition_constraintdef", |catalogs, args| {
        Ok(Value::opt_text(constraint_text(catalogs.system(), &args[0])))
    }),
    ("pg_partition_root", |catalogs, args| Ok(ancestors(catalogs, &args[0]).pop().unwrap_or(Value::Null))),
];

/// Whether a table or an index is partitioned, and whether it is a partition.
fn role(catalogs: &Catalogs, oid: &Value) -> (bool, bool) {
    let of = |column| catalogs.lookup_value("pg_class", "oid", oid, column).unwrap_or(Value::Null);
    (matches!(of("relkind").as_str(), "p" | "I"), of("relispartition").is_true())
}

/// From the relation itself up to its root. Empty for one outside of any tree.
pub(super) fn ancestors(catalogs: &Catalogs, oid: &Value) -> Vec<Value> {
    let first = (role(catalogs, oid) != (false, false)).then(|| oid.clone());
    std::iter::successors(first, |oid| catalogs.lookup_value("pg_inherits", "inhrelid", oid, "inhparent")).collect()
}

/// The rows of `pg_partition_tree`.
pub(super) fn tree_rows(catalogs: &Catalogs, oid: &Value) -> Vec<Row> {
    let line = ancestors(catalogs, oid);
    let mut found =
        Vec::from_iter(line.first().map(|oid| (oid.clone(), line.get(1).cloned().unwrap_or(Value::Null), 0)));
    let mut rows = Vec::new();
    while let Some((oid, parent, level)) = found.get(rows.len()).cloned() {
        for child in catalogs.lookup("pg_inherits", "inhparent", &oid) {
            found.push((child[column_of("pg_inherits", "inhrelid")].clone(), oid.clone(), level + 1));
        }
        let is_leaf = !role(catalogs, &oid).0;
        rows.push(vec![oid, parent, Value::Bool(is_leaf), Value::Int(level)]);
    }
    rows
}

fn table(catalog: &dyn SystemCatalog, oid: &Value) -> Option<Arc<TableDef>> {
    catalog.table(TableId(u32::try_from(oid.as_int()?).ok()?))
}

fn item_text(catalog: &dyn SystemCatalog, table: &TableDef, item: &KeyItem) -> String {
    match item {
        KeyItem::Column(_) => quote_ident(&item.label(table)),
        KeyItem::Expression(stored) => catalog.expression_text(stored, Some(table), false),
    }
}

/// `RANGE (a, ((b + 1)))`.
fn key_text(catalog: &dyn SystemCatalog, oid: &Value) -> Option<String> {
    let table = table(catalog, oid)?;
    let scheme = table.partition.scheme.as_ref()?;
    let is_call =
        |expr: &tree::Expr| matches!(&expr.kind, ExprKind::Call(call) if call.function.kind != Kind::Operator);
    let items = scheme.key.iter().map(|item| match item {
        KeyItem::Expression(stored) if !stored.expr().is_ok_and(is_call) => {
            format!("({})", item_text(catalog, &table, item))
        }
        _ => item_text(catalog, &table, item),
    });
    Some(format!("{} ({})", scheme.strategy.name().to_uppercase(), items.collect::<Vec<_>>().join(", ")))
}

/// `FOR VALUES …` of a partition.
pub(crate) fn bound_text(catalog: &dyn SystemCatalog, table: &TableDef) -> Option<String> {
    let (parent, bound) = table.partition.of.as_ref()?;
    let scheme = catalog.table(*parent)?.partition.scheme.clone()?;
    let formatter = catalog.formatter();
    let listed = |values: &[Literal]| {
        let texts =
            values.iter().zip(scheme.key.iter().cycle()).map(|(value, item)| value.sql(&item.ty(table), &formatter));
        texts.collect::<Vec<_>>().join(", ")
    };
    Some(match bound {
        Bound::Range { from, to } => format!("FOR VALUES FROM ({}) TO ({})", listed(from), listed(to)),
        Bound::List(values) => format!("FOR VALUES IN ({})", listed(values)),
        Bound::Hash { modulus, remainder } => format!("FOR VALUES WITH (modulus {modulus}, remainder {remainder})"),
        Bound::Default => "DEFAULT".to_owned(),
    })
}

/// The condition that the rows of a partition satisfy.
fn constraint_text(catalog: &dyn SystemCatalog, oid: &Value) -> Option<String> {
    let (mut table, mut terms) = (table(catalog, oid)?, Vec::new());
    while let Some((parent, bound)) = table.partition.of.clone() {
        table = catalog.table(parent)?;
        let scheme = table.partition.scheme.as_ref()?;
        let items = scheme.key.iter().map(|item| (item_text(catalog, &table, item), item.ty(&table))).collect();
        terms = [Key { items, formatter: catalog.formatter() }.terms(parent, scheme, &bound), terms].concat();
    }
    joined(terms, "AND")
}

struct Key {
    /// The text and the type of each.
    items: Vec<(String, PgType)>,
    formatter: Formatter,
}

impl Key {
    /// Conditions that all hold within the bound.
    fn terms(&self, parent: TableId, scheme: &Scheme, bound: &Bound) -> Vec<String> {
        let not_null = || self.items.iter().map(|(item, _)| format!("({item} IS NOT NULL)"));
        match bound {
            Bound::Range { from, to } => not_null().chain(self.between(from, to)).collect(),
            Bound::List(values) => self.among(values),
            Bound::Hash { modulus, remainder } => {
                let items = self.items.iter().map(|(item, _)| item.as_str()).collect::<Vec<_>>().join(", ");
                vec![format!("satisfies_hash_partition('{}'::oid, {modulus}, {remainder}, {items})", parent.0)]
            }
            Bound::Default => {
                let (mut values, mut ranges) = (Vec::new(), Vec::new());
                for other in scheme.partitions().iter() {
                    match &other.bound {
                        Bound::List(list) => values.extend_from_slice(list),
                        Bound::Range { from, to } => {
                            ranges.push(joined(self.between(from, to), "AND").unwrap_or_else(|| "true".to_owned()));
                        }
                        Bound::Hash { .. } | Bound::Default => {}
                    }
                }
                values.sort();
                let taken =
                    joined(ranges, "OR").map_or_else(|| self.among(&values), |any| not_null().chain([any]).collect());
                Vec::from_iter(joined(taken, "AND").map(|taken| format!("(NOT {taken})")))
            }
        }
    }

    fn among(&self, values: &[Literal]) -> Vec<String> {
        let item = &self.items[0].0;
        let given =
            values.iter().filter(|it| it.value != KeyValue::Null).map(|it| self.typed(0, it)).collect::<Vec<_>>();
        let equal = match &given[..] {
            [] => None,
            [only] => Some(format!("({item} = {only})")),
            _ => Some(format!("({item} = ANY (ARRAY[{}]))", given.join(", "))),
        };
        match given.len() < values.len() {
            true => Vec::from_iter(joined([format!("({item} IS NULL)")].into_iter().chain(equal).collect(), "OR")),
            false => equal.map(|equal| vec![format!("({item} IS NOT NULL)"), equal]).unwrap_or_default(),
        }
    }

    fn between(&self, from: &[Literal], to: &[Literal]) -> Vec<String> {
        let compared =
            |end: &[Literal], at: usize, op: &str| format!("({} {op} {})", self.items[at].0, self.typed(at, &end[at]));
        let common = from.iter().zip(to).take_while(|(from, to)| from == to).count();
        let mut terms = (0..common).map(|at| compared(from, at, "=")).collect::<Vec<_>>();
        for (end, is_lower) in [(from, true), (to, false)] {
            let finite = (common..end.len()).take_while(|at| !matches!(end[*at].value, KeyValue::Min | KeyValue::Max));
            let alternatives = finite.filter_map(|last| {
                let op = match (is_lower, end.get(last + 1).map(|next| &next.value)) {
                    (true, None | Some(KeyValue::Min)) => ">=",
                    (true, _) => ">",
                    (false, Some(KeyValue::Max)) => "<=",
                    (false, _) => "<",
                };
                joined((common..=last).map(|at| compared(end, at, if at == last { op } else { "=" })).collect(), "AND")
            });
            terms.extend(joined(alternatives.collect(), "OR"));
        }
        terms
    }

    fn typed(&self, at: usize, value: &Literal) -> String {
        let ty = &self.items[at].1;
        let text = value.sql(ty, &self.formatter);
        if text.starts_with('\'') { format!("{text}::{ty}") } else { text }
    }
}

fn joined(mut terms: Vec<String>, word: &str) -> Option<String> {
    if terms.len() > 1 { Some(format!("({})", terms.join(&format!(" {word} ")))) } else { terms.pop() }
}
