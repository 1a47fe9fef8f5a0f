//! `ILIKE '%word%'` on ASCII text, as `LIKE` on a copy in lower case. Arrow compiles a regular expression for each batch.

use arrow::array::{Array, AsArray, BinaryArray, RecordBatch, Scalar};
use arrow::buffer::{Buffer, OffsetBuffer};
use arrow::compute::{contains, not};
use arrow::datatypes::{FieldRef, Schema};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Column, LikeExpr, Literal};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

type Expr = Arc<dyn PhysicalExpr>;

/// Replaces each such test of a column in `condition`.
pub(super) fn with_word_searches(condition: Expr) -> Result<Expr> {
    let replaced = condition.transform_up(|part| {
        Ok(WordSearch::of(&part).map_or(Transformed::no(part), |own| Transformed::yes(Arc::new(own) as Expr)))
    });
    replaced.data()
}

#[derive(Debug)]
struct WordSearch {
    /// It takes the batches that have other characters.
    original: Expr,
    /// In lower case.
    word: Scalar<BinaryArray>,
    is_negated: bool,
}

impl WordSearch {
    fn of(expr: &Expr) -> Option<WordSearch> {
        let like =
            expr.downcast_ref::<LikeExpr>().filter(|like| like.case_insensitive() && like.expr().is::<Column>())?;
        let pattern = like.pattern().downcast_ref::<Literal>()?.value().try_as_str()??;
        let word = pattern.strip_prefix('%')?.strip_suffix('%')?;
        (word.is_ascii() && !word.contains(['%', '_', '\\'])).then(|| WordSearch {
            original: Arc::clone(expr),
            word: BinaryArray::new_scalar(word.as_bytes().to_ascii_lowercase()),
            is_negated: like.negated(),
        })
    }
}

/// `None` unless all texts are ASCII.
fn lower_case(column: &dyn Array) -> Option<BinaryArray> {
    let texts = column.as_string_opt::<i32>().filter(|texts| texts.is_ascii())?;
    let offsets = texts.value_offsets();
    let (start, end) = (offsets[0], offsets[texts.len()]);
    let bytes = Buffer::from_vec(texts.value_data()[start as usize..end as usize].to_ascii_lowercase());
    let offsets = OffsetBuffer::new(offsets.iter().map(|at| at - start).collect());
    Some(BinaryArray::new(offsets, bytes, texts.nulls().cloned()))
}

impl PhysicalExpr for WordSearch {
    fn return_field(&self, input: &Schema) -> Result<FieldRef> {
        self.original.return_field(input)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let column = self.children()[0].evaluate(batch)?.into_array(batch.num_rows())?;
        let Some(texts) = lower_case(column.as_ref()) else { return self.original.evaluate(batch) };
        let found = contains(&texts, &self.word)?;
        Ok(ColumnarValue::Array(Arc::new(if self.is_negated { not(&found)? } else { found })))
    }

    fn children(&self) -> Vec<&Expr> {
        self.original.children()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Expr>) -> Result<Expr> {
        with_word_searches(Arc::clone(&self.original).with_new_children(children)?)
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.original.fmt_sql(f)
    }
}

impl fmt::Display for WordSearch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.original, f)
    }
}

impl PartialEq for WordSearch {
    fn eq(&self, other: &WordSearch) -> bool {
        *self.original == *other.original
    }
}

impl Eq for WordSearch {}

impl Hash for WordSearch {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.original.hash(state);
    }
}
