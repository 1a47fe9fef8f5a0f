//! How many expressions a statement has once planning has spelled it out. Planning copies some operands and every query of a
//! WITH, so a short statement that nests them can grow exponentially.

use std::collections::HashMap;
use syntax::ast::{Expr, ExprKind, GroupingSet, Node, Statement};

/// DataFusion turns a list of up to this many items into comparisons.
const SPELLED_ITEMS_MAX: usize = 3;

pub(super) fn expressions_count(statement: &Statement) -> usize {
    size(Node::Statement(statement), &mut HashMap::new())
}

/// `named` has the size of each query of a WITH, which counts where it is used and not where it is defined.
fn size<'a>(node: Node<'a>, named: &mut HashMap<&'a str, usize>) -> usize {
    let mut count = match node {
        Node::Expr(expr) => 1 + generated_count(expr),
        Node::RangeVar(relation) => named.get(relation.name.last().value.as_str()).copied().unwrap_or(1),
        Node::GroupingSet(GroupingSet::Cube(keys)) => 2_usize.saturating_pow(keys.len() as u32),
        Node::Statement(_) | Node::SelectStmt(_) => 1,
        _ => 0,
    };
    let (copied_count, copies) = if let Node::Expr(expr) = node { copied_operands(expr) } else { (0, 1) };
    let mut factors = std::iter::repeat_n(copies, copied_count);
    node.for_each_child(&mut |child| {
        count = count.saturating_add(size(child, named).saturating_mul(factors.next().unwrap_or(1)));
    });
    if let Node::CommonTableExpr(cte) = node {
        named.insert(&cte.name.value, std::mem::take(&mut count));
    }
    count
}

/// How many of its first operands planning copies, and how often.
fn copied_operands(expr: &Expr) -> (usize, usize) {
    match &expr.kind {
        ExprKind::Between { .. } => (1, 2),
        ExprKind::In { list, .. } if list.len() <= SPELLED_ITEMS_MAX => (1, list.len()),
        ExprKind::OpQuantified { test, array } if !matches!(test.op.as_str(), "=" | "<>") => {
            let written = if let ExprKind::ArrayExpr(elements) = &array.kind { elements.len() } else { 1 };
            (1, written.max(generated_count(expr)))
        }
        // These become a CASE that tests a value and then gives it.
        ExprKind::FuncCall(call) if matches!(call.name.last().value.as_str(), "coalesce" | "nullif") => {
            (call.args.len().saturating_sub(1), 2)
        }
        _ => (0, 1),
    }
}

/// Expressions that are not in the tree: the elements of the text in `x = ANY ('{1,2}')`, and the further operators of `a OR b OR c`.
fn generated_count(expr: &Expr) -> usize {
    match &expr.kind {
        ExprKind::OpQuantified { array, .. } => {
            let mut array = array;
            while let ExprKind::TypeCast { arg, .. } = &array.kind {
                array = arg;
            }
            array.as_string().map_or(0, |text| text.matches(',').count())
        }
        ExprKind::BoolExpr { args, .. } => args.len() - 2,
        _ => 0,
    }
}
