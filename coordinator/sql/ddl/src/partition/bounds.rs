//! `PARTITION BY` and `FOR VALUES`: what a statement says of keys and bounds.

use crate::constraint::keys::{self, COLUMNS_MAX};
use crate::definition::{bind, depends_on_settings, is_mutable, of_table};
use crate::errors::{invalid_definition, invalid_table, invalid_value, undefined_column};
use crate::{Context, validation};
use binder::Definition;
use catalog::Gate;
use definitions::partition::{Bound, KeyItem, Literal, Scheme, Strategy, Value};
use definitions::{ColumnSource, TableDef};
use proto::{Error, Result, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::{self, Expr, ForValues, PartitionBoundSpec, PartitionRangeDatum, PartitionSpec};
use tree::ExprKind;
use types::{Collation, PgType};

/// Makes a new table a partitioned one.
pub async fn divide(session: &mut dyn Context, table: &mut TableDef, written: &PartitionSpec) -> Result<()> {
    let name = written.strategy.folded();
    let Some(strategy) = [Strategy::Range, Strategy::List, Strategy::Hash].into_iter().find(|it| it.name() == name)
    else {
        return Err(invalid_value(format!("unrecognized partitioning strategy \"{name}\"")));
    };
    match written.keys.len() {
        count if count > COLUMNS_MAX => {
            let text = format!("cannot partition using more than {COLUMNS_MAX} columns");
            return Err(Error::new(SqlState::TOO_MANY_COLUMNS, text));
        }
        2.. if strategy == Strategy::List => {
            return Err(invalid_definition("cannot use \"list\" partition strategy with more than one column"));
        }
        _ => {}
    }
    let mut key = Vec::new();
    for written in &written.keys {
        let (bare, collation) = written.split_collation();
        let collation = collation.map(binder::bind_collation).transpose()?;
        let mut item = key_item(session, table, bare).await.map_err(|error| written.location.mark(error))?;
        let ty = item.ty(table);
        if strategy == Strategy::Range && ty.is_collatable() {
            let has_default = session.caller().variables.settings().default_collation.is_some();
            let has_own = matches!(&item, KeyItem::Column(id) if table.column_by_id(*id).is_some_and(|own| own.collation.is_some()));
            let needs_clause = has_linguistic_part(table, &item)? || (has_default && !has_own);
            let is_linguistic = match collation {
                Some(named) if named.is_default() => has_default,
                Some(named) => named.is_linguistic(),
                None => needs_clause,
            };
            if is_linguistic {
                return Err(Error::unsupported("range partitioning by a text in the collation of a language")
                    .hint("Write COLLATE \"C\" after the key, so that the bounds are compared by their bytes."));
            }
            // A dump must repeat the clause.
            if needs_clause {
                item = key_item(session, table, written).await?;
            }
        }
        if ty == PgType::Json {
            keys::check_type(&ty)?;
        }
        if !strategy.takes(&ty) {
            return Err(Error::unsupported(format!("{name} partitioning by a key of type {ty}"))
                .hint("Partition by a column or an expression of an integer, text or timestamp type."));
        }
        key.push(item);
    }
    let scheme = Scheme::new(strategy, key, session.catalog().await.allows(Gate::SimpleCase));
    if table.columns.iter().any(|column| matches!(column.source, ColumnSource::Computed(_)) && scheme.reads(column.id))
    {
        return Err(invalid_definition("cannot use generated column in partition key"));
    }
    table.partition.scheme = Some(Arc::new(scheme));
    Ok(())
}

/// Whether the key reads a column with the collation of a language, or names such a collation.
fn has_linguistic_part(table: &TableDef, item: &KeyItem) -> Result<bool> {
    let mut columns = table.columns.iter().filter(|column| column.collation.is_some_and(Collation::is_linguistic));
    let KeyItem::Expression(stored) = item else {
        return Ok(columns.any(|column| *item == KeyItem::Column(column.id)));
    };
    let mut found = columns.any(|column| stored.reads(column.id));
    stored.expr()?.visit(&mut |part| {
        let named = part.as_collation_call(tree::COLLATE).and_then(|(_, name)| Collation::named(name));
        found |= named.is_some_and(Collation::is_linguistic);
    });
    Ok(found)
}

async fn key_item(session: &mut dyn Context, table: &TableDef, written: &Expr) -> Result<KeyItem> {
    if let ast::ExprKind::ColumnRef(name) = &written.kind
        && let [name] = &name.0[..]
        && !written.is_parenthesized
    {
        let name = name.folded();
        return match table.column(&name) {
            Some(column) => Ok(KeyItem::Column(column.id)),
            None if ["tableoid", "ctid", "xmin", "xmax", "cmin", "cmax"].contains(&name.as_str()) => {
                Err(invalid_definition(format!("cannot use system column \"{name}\" in partition key")))
            }
            None => Err(undefined_column(format!("column \"{name}\" named in partition key does not exist"))),
        };
    }
    let stored = bind(session, of_table(table), written, Definition::PartitionKey).await?;
    if let ExprKind::Parameter(at) = stored.expr()?.kind {
        return Ok(KeyItem::Column(stored.columns()[at].id));
    }
    if is_mutable(&stored) || depends_on_settings(&stored) {
        return Err(invalid_definition("functions in partition key expression must be marked IMMUTABLE"));
    }
    if stored.columns().is_empty() {
        return Err(invalid_definition("cannot use constant expression as partition key"));
    }
    let uses = stored.dependencies();
    if !uses.routines.is_empty() || !uses.types.is_empty() || stored.reads_whole_row() {
        return Err(Error::unsupported(
            "a user-defined function, an enum or a whole row in a partition key expression",
        )
        .hint("Store the value in a column, and partition by that column."));
    }
    Ok(KeyItem::Expression(stored))
}

/// # Errors
/// `42P17` for a table that is not partitioned.
pub(super) fn scheme_of(table: &TableDef) -> Result<&Scheme> {
    table
        .partition
        .scheme
        .as_deref()
        .ok_or_else(|| invalid_definition(format!("table \"{}\" is not partitioned", table.name)))
}

/// The bound of the partition `name`. The catalog compares it with those of the other partitions.
pub(super) async fn bound(
    session: &mut dyn Context,
    parent: &TableDef,
    name: &str,
    written: &PartitionBoundSpec,
) -> Result<Bound> {
    let scheme = scheme_of(parent)?;
    let text = match (&written.values, scheme.strategy) {
        (ForValues::Default, Strategy::Hash) => "a hash-partitioned table may not have a default partition".to_owned(),
        (ForValues::Default, _) => return Ok(Bound::Default),
        (ForValues::List(values), Strategy::List) => {
            let (mut list, mut seen) = (Vec::new(), BTreeSet::new());
            for value in values {
                let literal = literal(session, parent, &scheme.key[0], value).await?;
                if seen.insert(literal.value.clone()) {
                    list.push(literal);
                }
            }
            return Ok(Bound::List(list));
        }
        (ForValues::Range { from: lower, to }, Strategy::Range) => {
            let (from, to) =
                (range_end(session, parent, "FROM", lower).await?, range_end(session, parent, "TO", to).await?);
            if from < to {
                return Ok(Bound::Range { from, to });
            }
            let differing = from.iter().zip(&to).position(|(from, to)| from != to).unwrap_or(from.len() - 1);
            let error = invalid_definition(format!("empty range bound specified for partition \"{name}\""));
            return Err(lower[differing].location().mark(error));
        }
        (&ForValues::Hash { modulus, remainder }, Strategy::Hash) => match i32::try_from(modulus) {
            Ok(0) | Err(_) => "modulus for hash partition must be an integer value greater than zero".to_owned(),
            Ok(_) if remainder >= modulus => "remainder for hash partition must be less than modulus".to_owned(),
            Ok(_) => return Ok(Bound::Hash { modulus: modulus as u32, remainder: remainder as u32 }),
        },
        (_, strategy) => {
            let text = format!("invalid bound specification for a {} partition", strategy.name());
            return Err(written.location.mark(invalid_table(text)));
        }
    };
    Err(invalid_table(text))
}

async fn range_end(
    session: &mut dyn Context,
    parent: &TableDef,
    word: &str,
    written: &[PartitionRangeDatum],
) -> Result<Vec<Literal>> {
    let key = &scheme_of(parent)?.key;
    if written.len() != key.len() {
        return Err(invalid_table(format!("{word} must specify exactly one value per partitioning column")));
    }
    let mut end = Vec::<Literal>::new();
    for (item, written) in key.iter().zip(written) {
        let next = match written {
            PartitionRangeDatum::MinValue(_) => Literal { value: Value::Min, text: String::new() },
            PartitionRangeDatum::MaxValue(_) => Literal { value: Value::Max, text: String::new() },
            PartitionRangeDatum::Value(written) => literal(session, parent, item, written).await?,
        };
        if next.value == Value::Null {
            return Err(invalid_definition("cannot specify NULL in range bound"));
        }
        if let Some(last) = end.last().filter(|last| matches!(last.value, Value::Min | Value::Max) && **last != next) {
            let word = if last.value == Value::Min { "MINVALUE" } else { "MAXVALUE" };
            let text = format!("every bound following {word} must also be {word}");
            return Err(written.location().mark(Error::new(SqlState::DATATYPE_MISMATCH, text)));
        }
        end.push(next);
    }
    Ok(end)
}

/// Evaluates the expression once, in the type of the key's item.
async fn literal(session: &mut dyn Context, parent: &TableDef, item: &KeyItem, written: &Expr) -> Result<Literal> {
    let (column, ty) = (item.label(parent), item.ty(parent));
    let stored =
        bind(session, of_table(parent), written, Definition::PartitionBound { column: &column, ty: &ty }).await?;
    let Some(text) = validation::value_of(session, stored.expr()?).await? else {
        return Ok(Literal { value: Value::Null, text: String::new() });
    };
    Literal::new(text, &ty)
}
