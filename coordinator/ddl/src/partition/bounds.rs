//! `PARTITION BY` and `FOR VALUES`: what a statement says of keys and bounds.

use crate::definition::{bind, depends_on_settings, is_mutable, of_table};
use crate::keys::COLUMNS_MAX;
use crate::{Context, validation};
use binder::Definition;
use catalog::SIMPLE_CASE_VERSION;
use definitions::partition::{Bound, KeyItem, Literal, Scheme, Strategy, Value};
use definitions::{ColumnSource, TableDef};
use proto::{Error, Result, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::{self, Expr, PartitionBoundSpec, PartitionRangeDatum, PartitionSpec};
use tree::ExprKind;
use types::PgType;

/// Makes a new table a partitioned one.
pub async fn divide(session: &mut dyn Context, table: &mut TableDef, written: &PartitionSpec) -> Result<()> {
    let name = written.strategy.folded();
    let Some(strategy) = [Strategy::Range, Strategy::List, Strategy::Hash].into_iter().find(|it| it.name() == name)
    else {
        let text = format!("unrecognized partitioning strategy \"{name}\"");
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, text));
    };
    match written.keys.len() {
        count if count > COLUMNS_MAX => {
            let text = format!("cannot partition using more than {COLUMNS_MAX} columns");
            return Err(Error::new(SqlState::new("54011"), text));
        }
        2.. if strategy == Strategy::List => {
            return Err(invalid("cannot use \"list\" partition strategy with more than one column"));
        }
        _ => {}
    }
    let mut key = Vec::new();
    for written in &written.keys {
        let item = key_item(session, table, written).await?;
        let ty = item.ty(table);
        if ty == PgType::Json {
            crate::keys::check_type(&ty)?;
        }
        if !strategy.takes(&ty) {
            return Err(Error::unsupported(format!("{name} partitioning by a key of type {ty}"))
                .hint("Partition by a column or an expression of an integer, text or timestamp type."));
        }
        key.push(item);
    }
    let scheme = Scheme::new(strategy, key, session.catalog().await.cluster_version() >= SIMPLE_CASE_VERSION);
    if table.columns.iter().any(|column| matches!(column.source, ColumnSource::Computed(_)) && scheme.reads(column.id))
    {
        return Err(invalid("cannot use generated column in partition key"));
    }
    table.partition.scheme = Some(Arc::new(scheme));
    Ok(())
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
                Err(invalid(&format!("cannot use system column \"{name}\" in partition key")))
            }
            None => {
                let text = format!("column \"{name}\" named in partition key does not exist");
                Err(Error::new(SqlState::UNDEFINED_COLUMN, text))
            }
        };
    }
    let stored = bind(session, of_table(table), written, Definition::PartitionKey).await?;
    if let ExprKind::Parameter(at) = stored.expr()?.kind {
        return Ok(KeyItem::Column(stored.columns()[at].id));
    }
    if is_mutable(&stored) || depends_on_settings(&stored) {
        return Err(invalid("functions in partition key expression must be marked IMMUTABLE"));
    }
    if stored.columns().is_empty() {
        return Err(invalid("cannot use constant expression as partition key"));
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
    table.partition.scheme.as_deref().ok_or_else(|| invalid(&format!("table \"{}\" is not partitioned", table.name)))
}

/// The bound of the partition `name`. The catalog compares it with those of the other partitions.
pub(super) async fn bound(
    session: &mut dyn Context,
    parent: &TableDef,
    name: &str,
    written: &PartitionBoundSpec,
) -> Result<Bound> {
    let scheme = scheme_of(parent)?;
    let text = match (written, scheme.strategy) {
        (PartitionBoundSpec::Default, Strategy::Hash) => {
            "a hash-partitioned table may not have a default partition".to_owned()
        }
        (PartitionBoundSpec::Default, _) => return Ok(Bound::Default),
        (PartitionBoundSpec::List(values), Strategy::List) => {
            let (mut list, mut seen) = (Vec::new(), BTreeSet::new());
            for value in values {
                let literal = literal(session, parent, &scheme.key[0], value).await?;
                if seen.insert(literal.value.clone()) {
                    list.push(literal);
                }
            }
            return Ok(Bound::List(list));
        }
        (PartitionBoundSpec::Range { from, to }, Strategy::Range) => {
            let (from, to) =
                (range_end(session, parent, "FROM", from).await?, range_end(session, parent, "TO", to).await?);
            return match from < to {
                true => Ok(Bound::Range { from, to }),
                false => Err(invalid(&format!("empty range bound specified for partition \"{name}\""))),
            };
        }
        (&PartitionBoundSpec::Hash { modulus, remainder }, Strategy::Hash) => match i32::try_from(modulus) {
            Ok(0) | Err(_) => "modulus for hash partition must be an integer value greater than zero".to_owned(),
            Ok(_) if remainder >= modulus => "remainder for hash partition must be less than modulus".to_owned(),
            Ok(_) => return Ok(Bound::Hash { modulus: modulus as u32, remainder: remainder as u32 }),
        },
        (_, strategy) => format!("invalid bound specification for a {} partition", strategy.name()),
    };
    Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, text))
}

async fn range_end(
    session: &mut dyn Context,
    parent: &TableDef,
    word: &str,
    written: &[PartitionRangeDatum],
) -> Result<Vec<Literal>> {
    let key = &scheme_of(parent)?.key;
    if written.len() != key.len() {
        let text = format!("{word} must specify exactly one value per partitioning column");
        return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, text));
    }
    let mut end = Vec::<Literal>::new();
    for (item, written) in key.iter().zip(written) {
        let next = match written {
            PartitionRangeDatum::MinValue => Literal { value: Value::Min, text: String::new() },
            PartitionRangeDatum::MaxValue => Literal { value: Value::Max, text: String::new() },
            PartitionRangeDatum::Value(written) => literal(session, parent, item, written).await?,
        };
        if next.value == Value::Null {
            return Err(invalid("cannot specify NULL in range bound"));
        }
        if let Some(last) = end.last().filter(|last| matches!(last.value, Value::Min | Value::Max) && **last != next) {
            let word = if last.value == Value::Min { "MINVALUE" } else { "MAXVALUE" };
            return Err(Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!("every bound following {word} must also be {word}"),
            ));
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

fn invalid(text: &str) -> Error {
    Error::new(SqlState::INVALID_OBJECT_DEFINITION, text)
}
