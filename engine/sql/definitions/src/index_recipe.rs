//! How a node computes one part of an index's key from the columns of a row. The store sees only the JSON text, and builds the index
//! again whenever that changes. So a recipe has no names of tables, columns or indexes.

use crate::TableDef;
use proto::KeyPart;
use serde::{Deserialize, Serialize};
use tree::signatures::Place;
use tree::{Expr, ExprKind, Stored};
use types::{Collation, PgType, TimeZone};

#[derive(Debug, Serialize, Deserialize)]
pub struct IndexRecipe {
    pub value: Stored,
    /// Those of the columns that `value` reads.
    pub types: Vec<PgType>,
    pub form: RecipeForm,
    /// The [`TimeZone::digest`] of the rules that it is to be computed by, if it may need any.
    pub zone_rules: Option<u64>,
}

/// What the index keeps of the value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum RecipeForm {
    /// The key by which `<` compares it, in the collation of a language or without one.
    Sorted(Option<Collation>),
    /// The lexemes that the text has in the configuration of this name. Without one, the value is a `tsvector`.
    Lexemes(Option<String>),
    /// The elements of an array.
    Elements,
    /// The scalars of a `jsonb`, each with the names that lead to it, and its outermost names.
    Members,
    /// Each three bytes in a row of a text, in whatever case.
    Trigrams,
    /// The cells in which a `geometry` or a `geography` lies.
    Cells { is_on_earth: bool },
}

impl IndexRecipe {
    /// `None` unless a node can compute the value, and gets the same as any session.
    pub(crate) fn part(table: &TableDef, value: Stored, form: RecipeForm) -> Option<KeyPart> {
        let expr = value.expr().ok()?;
        let (mut is_portable, mut needs_zones) = (true, false);
        expr.visit(&mut |part| {
            if let ExprKind::Call(call) = &part.kind {
                is_portable &= call.function.place == Place::Anywhere;
                needs_zones |= part.ty == PgType::Timestamptz
                    || call.args.iter().any(|argument| *argument.ty.unlimited() == PgType::Timestamptz);
            }
            is_portable &= !follows_styles(part);
        });
        let is_fixed = value.is_immutable() && !expr.needs_inlining() && !value.reads_whole_row();
        (is_portable && is_fixed && !value.columns().is_empty()).then_some(())?;
        let types = value.columns().iter().map(|column| Some(table.column_by_id(column.id)?.ty.clone()));
        let types = types.collect::<Option<Vec<_>>>()?;
        let part = if matches!(form, RecipeForm::Sorted(_)) { KeyPart::Value } else { KeyPart::Terms };
        let recipe = IndexRecipe { value, types, form, zone_rules: needs_zones.then(TimeZone::digest) };
        Some(part(serde_json::to_string(&recipe).ok()?.into()))
    }

    /// `None` for a recipe of a later release.
    pub fn parse(text: &str) -> Option<IndexRecipe> {
        serde_json::from_slice(text.as_bytes()).ok()
    }
}

/// Whether it prints a float or bytes. That counts as immutable, but depends on `extra_float_digits` or `bytea_output`.
fn follows_styles(expr: &Expr) -> bool {
    let prints_bytes = match &expr.kind {
        ExprKind::Cast(..) => true,
        ExprKind::Call(call) => call.function.name == "||",
        _ => false,
    };
    let is_printed = |operand: &Expr| match operand.ty.innermost().0 {
        PgType::Float4 | PgType::Float8 => true,
        PgType::Bytea => prints_bytes,
        _ => false,
    };
    expr.ty.innermost().0.arrow().is_string() && expr.children().into_iter().any(is_printed)
}
