//! The dimensions of a hypertable: adding one, and changing how the next chunks are cut.

use crate::arguments::{Arguments, void};
use crate::host::{Host, wait};
use catalog::CatalogChange;
use ddl::errors::{invalid_value, undefined_column, wrong_object};
use ddl::{skip_or, width};
use definitions::{ColumnDef, Dimension, DimensionKind, Hypertable, SpaceDimension, TableDef};
use pgcatalog::{Row, Value};
use proto::{Error, Result, SqlState, TimeSlicing};
use service::Notice;
use types::PgType;

/// What TimescaleDB takes. More than there are hash slots make no further chunks.
const HASH_SLICES_MAX: u16 = i16::MAX as u16;

const RANGE: &str = "range//";
const HASH: &str = "hash//";
const SEPARATOR: &str = "//";

/// A column's name, or what `by_range` or `by_hash` made of one.
pub(crate) struct Asked<'a> {
    pub column: &'a str,
    interval: Option<i64>,
    pub hash_slices: Option<i64>,
}

impl Asked<'_> {
    pub fn of(text: &str) -> Asked<'_> {
        let sized = |kind| text.strip_prefix(kind)?.rsplit_once(SEPARATOR);
        match (sized(RANGE), sized(HASH)) {
            (Some((column, interval)), _) => Asked { column, interval: interval.parse().ok(), hash_slices: None },
            (_, Some((column, hash_slices))) => Asked { column, interval: None, hash_slices: hash_slices.parse().ok() },
            _ => Asked { column: text, interval: None, hash_slices: None },
        }
    }

    /// Its own, or that of `chunk_time_interval`.
    pub fn width(&self, args: &Arguments, column: &ColumnDef) -> Result<Option<i64>> {
        self.interval.map_or_else(|| width(args.value("chunk_time_interval"), &column.ty), |own| Ok(Some(own)))
    }
}

/// `by_range('time', INTERVAL '1 day')` as the text that `create_hypertable` reads back.
pub fn by_range(args: &Arguments) -> Result<Vec<Row>> {
    refuse_given(args, "partition_func")?;
    let column = args.text("column_name").unwrap_or_default();
    let interval = width(args.value("partition_interval"), &PgType::Timestamptz)?;
    let interval = interval.map(|width| width.to_string()).unwrap_or_default();
    Ok(vec![vec![Value::text(format!("{RANGE}{column}{SEPARATOR}{interval}"))]])
}

pub fn by_hash(args: &Arguments) -> Result<Vec<Row>> {
    refuse_given(args, "partition_func")?;
    let column = args.text("column_name").unwrap_or_default();
    let hash_slices = args.int("number_partitions")?.unwrap_or_default();
    Ok(vec![vec![Value::text(format!("{HASH}{column}{SEPARATOR}{hash_slices}"))]])
}

pub(crate) fn column<'a>(table: &'a TableDef, name: &str) -> Result<&'a ColumnDef> {
    table.column(name).ok_or_else(|| undefined_column(format!("column \"{name}\" does not exist")))
}

pub(crate) fn check_time_type(host: &mut Host<'_>, time: &ColumnDef) -> Result<()> {
    match time.ty.unlimited() {
        PgType::Timestamptz | PgType::Date | PgType::Int2 | PgType::Int4 | PgType::Int8 | PgType::Uuid => Ok(()),
        PgType::Timestamp => {
            let message = format!(
                "column type \"{}\" used for \"{}\" does not follow best practices",
                time.ty.unlimited(),
                time.name
            );
            host.notice(Notice::warning(SqlState::WARNING, message).hint("Use datatype TIMESTAMPTZ instead."));
            Ok(())
        }
        _ => Err(wrong_object(format!("invalid type for dimension \"{}\"", time.name))
            .hint("Use an integer, timestamp, date, or uuid type.")),
    }
}

pub(crate) fn refuse_given(args: &Arguments, name: &str) -> Result<()> {
    if args.value(name).is_null() {
        Ok(())
    } else {
        Err(Error::unsupported(format!("argument {name}"))
            .hint("Leave the argument out. To partition by a computed value, store that value in a column."))
    }
}

pub(crate) fn space_dimension(
    host: &mut Host<'_>,
    table: &TableDef,
    name: &str,
    hash_slices: Option<i64>,
    nodes: usize,
) -> Result<SpaceDimension> {
    let ColumnDef { id: column, ty, .. } = column(table, name)?.clone();
    // A type that cannot be hashed is refused now, and not with the first row.
    definitions::placement::slots_of(&arrow::array::new_empty_array(&ty.arrow()))?;
    let hash_slices = checked_hash_slices(hash_slices.unwrap_or(nodes as i64))?;
    if usize::from(hash_slices) < nodes {
        warn_few_hash_slices(host, name);
    }
    Ok(SpaceDimension::new(column, hash_slices))
}

fn checked_hash_slices(hash_slices: i64) -> Result<u16> {
    match u16::try_from(hash_slices) {
        Ok(count) if (1..=HASH_SLICES_MAX).contains(&count) => Ok(count),
        _ => Err(invalid_value(format!("invalid number of partitions: must be between 1 and {HASH_SLICES_MAX}"))),
    }
}

fn warn_few_hash_slices(host: &mut Host<'_>, column: &str) {
    let message = format!("insufficient number of partitions for dimension \"{column}\"");
    host.notice(
        Notice::warning(SqlState::WARNING, message)
            .detail("There are not enough partitions to make use of all data nodes.")
            .hint(format!(
                "Increase the number of partitions in dimension \"{column}\" to match or exceed the number of attached data nodes."
            )),
    );
}

pub(crate) fn not_null_notice(column: &ColumnDef) -> Notice {
    let message = format!("adding not-null constraint to column \"{}\"", column.name);
    Notice::notice(message).detail("Dimensions cannot have NULL values.")
}

/// The first hash dimension places the rows; all others are [`Hypertable::further`].
pub fn add_dimension(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (table, hypertable) = host.own_hypertable(args.oid("hypertable"))?;
    refuse_given(args, "partitioning_func")?;
    let asked = Asked::of(args.text("column_name").unwrap_or_default());
    let invalid = |text| Err(invalid_value(text));
    let hash_slices = asked.hash_slices.or(args.int("number_partitions")?);
    match (hash_slices.is_some(), asked.interval.is_some() || !args.value("chunk_time_interval").is_null()) {
        (true, true) => return invalid("cannot specify both the number of partitions and an interval"),
        (false, false) => return invalid("must specify either the number of partitions or an interval"),
        _ => {}
    }
    let column = column(&table, asked.column)?;
    let is_new = hypertable.dimension_kind_of(column.id).is_none();
    let is_space = is_new && hash_slices.is_some() && hypertable.space.is_none();
    let position = if is_space { 1 } else { hypertable.declared().take_while(|own| own.column != column.id).count() };
    let id = Value::Int(pgcatalog::dimension_id(hypertable.id, position as u32).into());
    let row =
        vec![id, Value::text(&table.schema), Value::text(&table.name), Value::text(&column.name), Value::Bool(is_new)];
    if !is_new {
        let message = format!("column \"{}\" is already a dimension", column.name);
        skip_or(host.session, args.bool("if_not_exists", false), Error::new(SqlState::DUPLICATE_DIMENSION, message))?;
        return Ok(vec![row]);
    }
    let partitioning = match hash_slices {
        Some(_) if hypertable.space.is_none() => {
            let space = space_dimension(host, &table, &column.name, hash_slices, hypertable.data_nodes.len())?;
            return place_by(host, &table, hypertable, space).map(|()| vec![row]);
        }
        Some(count) => DimensionKind::Hash(checked_hash_slices(count)?),
        None => {
            check_time_type(host, column)?;
            let width = asked.width(args, column)?.expect("an interval was given");
            if column.nullable {
                host.notice(not_null_notice(column));
                wait(host.session.set_not_null(&table, column))?;
            }
            DimensionKind::Range(width)
        }
    };
    let dimension = Dimension { column: column.id, partitioning };
    host.change(CatalogChange::SetFurtherDimension { table: table.id, dimension })?;
    let detail = "Chunks are cut by the first time dimension and the first space dimension.";
    host.notice(Notice::notice(format!("dimension \"{}\" makes no further chunks", column.name)).detail(detail));
    Ok(vec![row])
}

/// Chunks that have all slots stay as they are. If there are others, the rows are placed again.
fn place_by(host: &mut Host<'_>, table: &TableDef, hypertable: Hypertable, space: SpaceDimension) -> Result<()> {
    let (compressed, keeps_chunks) = (hypertable.compression.is_some(), host.catalog().chunks_fit_any_space(table.id));
    let space = Some(SpaceDimension { is_late: keeps_chunks && !host.is_empty(table), ..space });
    let change = CatalogChange::MakeHypertable { table: table.id, hypertable: Hypertable { space, ..hypertable } };
    if keeps_chunks {
        return host.change(change);
    }
    let session = &mut *host.session;
    wait(async {
        if compressed || session.catalog().await.aggregates_over(table.id).next().is_some() {
            let what =
                "a first space dimension for a hypertable that has rows, and compression or continuous aggregates";
            return Err(
                Error::unsupported(what).hint("Create a new hypertable with both dimensions, and copy the rows.")
            );
        }
        session.rewrite_table(table, &[], vec![change]).await
    })
}

pub fn suggest_dimension(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (table, _) = host.hypertable(args.oid("hypertable"))?;
    Ok(vec![vec![Value::opt_text(host.catalog().spreading_statement(&table))]])
}

pub fn set_chunk_time_interval(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (table, hypertable) = host.own_hypertable(args.oid("hypertable"))?;
    let column = chosen(&table, &hypertable, args, Kind::Time)?;
    let width = width(args.value("chunk_time_interval"), &column.ty)?
        .ok_or_else(|| invalid_value("invalid interval: an explicit interval must be specified"))?;
    host.change(match column.id == hypertable.time_column {
        true => CatalogChange::SetSlicing {
            table: table.id,
            slicing: TimeSlicing::new(width).expect("widths are positive"),
        },
        false => further(&table, column, DimensionKind::Range(width)),
    })?;
    Ok(vec![void()])
}

pub fn set_number_partitions(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (table, hypertable) = host.own_hypertable(args.oid("hypertable"))?;
    let hash_slices = checked_hash_slices(args.int("number_partitions")?.unwrap_or_default())?;
    let column = chosen(&table, &hypertable, args, Kind::Space)?;
    if hypertable.space.as_ref().is_none_or(|space| space.column != column.id) {
        host.change(further(&table, column, DimensionKind::Hash(hash_slices)))?;
        return Ok(vec![void()]);
    }
    if usize::from(hash_slices) < hypertable.data_nodes.len() {
        warn_few_hash_slices(host, &column.name);
    }
    host.change(CatalogChange::SetHashSlices { table: table.id, hash_slices })?;
    Ok(vec![void()])
}

fn further(table: &TableDef, column: &ColumnDef, partitioning: DimensionKind) -> CatalogChange {
    CatalogChange::SetFurtherDimension { table: table.id, dimension: Dimension { column: column.id, partitioning } }
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Time,
    Space,
}

/// The column of the dimension that `dimension_name` names, or of the only one of its kind.
fn chosen<'t>(table: &'t TableDef, hypertable: &Hypertable, args: &Arguments, kind: Kind) -> Result<&'t ColumnDef> {
    let name = args.text("dimension_name");
    let of_kind =
        |dimension: &Dimension| matches!(dimension.partitioning, DimensionKind::Range(_)) == (kind == Kind::Time);
    let columns = hypertable.declared().filter(of_kind).filter_map(|dimension| table.column_by_id(dimension.column));
    let mut columns = columns.filter(|column| name.is_none_or(|name| name == column.name));
    match (columns.next(), columns.next()) {
        (Some(column), None) => Ok(column),
        (Some(_), Some(_)) => {
            let kind = if kind == Kind::Time { "time" } else { "space" };
            Err(invalid_value(format!("hypertable \"{}\" has multiple {kind} dimensions", table.name))
                .hint("An explicit dimension name must be specified."))
        }
        (None, _) => {
            let text = format!("hypertable \"{}\" does not have a matching dimension", table.name);
            Err(Error::new(SqlState::DIMENSION_NOT_EXIST, text))
        }
    }
}
