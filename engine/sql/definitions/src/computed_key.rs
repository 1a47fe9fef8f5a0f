//! Unique indexes that are partial or over expressions. The value of each expression, and whether the condition holds, is
//! stored with the row in a column that no statement names; the nodes check them like any other key. A row outside the
//! condition has NULL there, which equals nothing.

use crate::{ColumnDef, DateParsingContext, IndexItem};
use proto::{ColumnId, Result};
use serde::{Deserialize, Serialize};
use tree::signatures::{Argument, CallForm, resolve_function};
use tree::{Case, Coercion, Expr, ExprKind, Function, Stored};
use types::PgType;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ComputedKey {
    pub items: Vec<IndexItem>,
    pub condition: Option<Stored>,
    /// If they call users' functions: the expressions and then the condition, with the bodies that the functions had when the
    /// key was made in the place of the calls. So replacing a function does not invalidate the stored values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inlined: Vec<Stored>,
    /// Only a key from before format 17 has it: the zone and the styles in which its stored values were computed.
    #[serde(rename = "reading", default, skip_serializing_if = "Option::is_none")]
    pub former_reading: Option<DateParsingContext>,
    /// It changes the case of letters, and does so one by one as queries do. A key from before format 21 does not: its stored
    /// values have `SS` for `ß`, and so must those of new rows, until it is rebuilt.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_simple_case: bool,
    /// Each value is stored as a text, and NULL has one too. The column of the condition stays as it is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_equal_nulls: bool,
    /// The table's columns that the stored ones are computed from.
    pub reads: Vec<ColumnId>,
    /// The key's columns whose folded forms are stored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub folded: Vec<ColumnId>,
    /// One for each expression, then one for the condition, and then one for each of `folded`.
    pub stored: Vec<(ColumnId, PgType)>,
}

impl ComputedKey {
    pub fn expressions(&self) -> impl Iterator<Item = &Stored> {
        self.items.iter().filter_map(IndexItem::expression)
    }

    /// Whether it changes the case of letters otherwise than queries do.
    pub fn has_former_case(&self) -> bool {
        let mut found = false;
        for expr in
            self.expressions().chain(&self.condition).chain(&self.inlined).filter_map(|stored| stored.expr().ok())
        {
            expr.visit(&mut |part| {
                found |= matches!(&part.kind, ExprKind::Call(call) if former(&call.function).is_some())
            });
        }
        found && !self.has_simple_case
    }

    /// For queries of our own that read them.
    pub fn columns(&self) -> impl Iterator<Item = ColumnDef> {
        self.stored.iter().map(|(id, ty)| ColumnDef::new(*id, format!("\0key{id}"), ty.clone()))
    }

    /// The value of each of its stored columns, given the values of the table's columns. It is not yet folded.
    ///
    /// # Errors
    /// For a key that is not bound.
    pub fn values(&self, column: &dyn Fn(tree::StoredColumn) -> Expr) -> Result<Vec<Expr>> {
        let written = self.expressions().chain(&self.condition).filter(|_| self.inlined.is_empty());
        let mut values = written.chain(&self.inlined).map(|stored| stored.over(column)).collect::<Result<Vec<_>>>()?;
        if !self.has_simple_case {
            values.iter_mut().for_each(use_former_case);
        }
        let condition = values.pop_if(|_| self.condition.is_some());
        values.extend(condition.as_ref().map(|_| Expr::boolean(true)));
        values.extend(self.folded.iter().map(|id| column(tree::StoredColumn::of(*id))));
        let finished = values.into_iter().zip(&self.stored).map(|(mut value, (_, ty))| {
            // An earlier release may have given the expression another type.
            if value.ty != *ty && !((self.has_equal_nulls || value.ty.has_key_text()) && *ty == PgType::Text) {
                value = Expr::new(ty.clone(), ExprKind::Cast(Box::new(value), Coercion::Assignment));
            }
            // An expression must not fail for a row that the condition leaves out.
            let Some(condition) = &condition else { return value };
            let ty = value.ty.clone();
            let case = Case { operand: None, branches: vec![(condition.clone(), value)], otherwise: None };
            Expr::new(ty, ExprKind::Case(Box::new(case)))
        });
        Ok(finished.collect())
    }
}

/// Makes the expression change the case of letters as releases before format 21 did.
pub fn use_former_case(value: &mut Expr) {
    value.visit_mut(&mut |part| {
        if let ExprKind::Call(call) = &mut part.kind
            && let Some(function) = former(&call.function)
        {
            call.function = function;
        }
    });
}

/// What earlier releases computed in the place of a function that changes case.
fn former(function: &Function) -> Option<Function> {
    let name @ ("upper" | "lower" | "initcap") = function.implementation else { return None };
    let found =
        resolve_function(&format!("former_{name}"), &[Argument { name: None, ty: &PgType::Text }], CallForm::default());
    Some(Function::Builtin(found.expect("the table of signatures has it").function))
}
