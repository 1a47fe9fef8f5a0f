//! Which columns of a segment are read page by page, and in which form. The first reader of a column finds that out for all.

use crate::OpenSegment;
use crate::columns::{Form, Layout, Stored};
use arrow::datatypes::{DataType, TimeUnit};
use parquet::basic::{Encoding, Type};

/// Byte strings that share long prefixes can make a small page stand for gigabytes. Such a column is left to the parquet crate,
/// which decodes a batch at a time.
pub(super) const PAGE_VALUES_BYTES_MAX: usize = 16 << 20;

/// `None` when the column must be read by other means.
pub(super) fn layout(segment: &OpenSegment, root: usize) -> Option<Layout> {
    *segment.columns[root].layout.get_or_init(|| from_footer(segment, root))
}

fn from_footer(segment: &OpenSegment, root: usize) -> Option<Layout> {
    let schema = segment.metadata.parquet_schema();
    // The leaves are in the order of their roots, and each root has at least one.
    let leaves = (root..schema.num_columns()).skip_while(|leaf| schema.get_column_root_idx(*leaf) < root);
    let mut leaves = leaves.take_while(|leaf| schema.get_column_root_idx(*leaf) == root);
    let (leaf, None) = (leaves.next()?, leaves.next()) else { return None };
    let column = schema.column(leaf);
    if column.max_rep_level() != 0 || column.max_def_level() > 1 {
        return None;
    }
    let form = form(segment, root, column.physical_type())?;
    let readable = |encoding| match form {
        Form::Packed { .. } => encoding == Encoding::DELTA_BINARY_PACKED,
        Form::Floats { .. } => matches!(encoding, Encoding::PLAIN | Encoding::BYTE_STREAM_SPLIT),
        Form::Booleans => encoding == Encoding::RLE,
        Form::Text => matches!(encoding, Encoding::PLAIN | Encoding::RLE_DICTIONARY),
        Form::Bytes => matches!(encoding, Encoding::PLAIN | Encoding::RLE_DICTIONARY | Encoding::DELTA_BYTE_ARRAY),
    };
    let chunks = || segment.parquet().row_groups().iter().map(|group| group.column(leaf));
    if !chunks().flat_map(|chunk| chunk.encodings()).all(|encoding| encoding == Encoding::RLE || readable(encoding))
        || (form == Form::Bytes && !has_small_pages(segment, leaf))
    {
        return None;
    }
    let nullable = column.max_def_level() == 1;
    let may_have_nulls =
        nullable && chunks().any(|chunk| chunk.statistics().and_then(|it| it.null_count_opt()) != Some(0));
    Some(Layout { leaf, form, nullable, may_have_nulls })
}

fn has_small_pages(segment: &OpenSegment, leaf: usize) -> bool {
    (0..segment.group_starts.len()).all(|group| {
        let pages = segment.parquet().page_index().and_then(|index| index.offset_index(group, leaf));
        let sizes = pages.and_then(|pages| pages.unencoded_byte_array_data_bytes());
        sizes.is_some_and(|sizes| sizes.iter().all(|bytes| *bytes <= PAGE_VALUES_BYTES_MAX as i64))
    })
}

fn form(segment: &OpenSegment, root: usize, physical: Type) -> Option<Form> {
    use DataType::*;
    let stored = segment.columns[root].stored;
    match segment.metadata.schema().field(root).data_type() {
        Decimal64(..) if matches!(stored, Stored::Float64 { .. } | Stored::Float32 { .. } | Stored::Numeric { .. }) => {
            Some(Form::Packed { narrow: false })
        }
        Decimal128(..) if stored == Stored::Plain && matches!(physical, Type::INT32 | Type::INT64) => {
            Some(Form::Packed { narrow: physical == Type::INT32 })
        }
        Int64 | Timestamp(..) | Time64(TimeUnit::Microsecond) => Some(Form::Packed { narrow: false }),
        Int8 | Int16 | Int32 | Date32 => Some(Form::Packed { narrow: true }),
        Float64 => Some(Form::Floats { bytes: 8 }),
        Float32 => Some(Form::Floats { bytes: 4 }),
        Boolean => Some(Form::Booleans),
        Utf8 if stored == Stored::Plain => Some(Form::Text),
        Binary if stored == Stored::Plain => Some(Form::Bytes),
        _ => None,
    }
}
