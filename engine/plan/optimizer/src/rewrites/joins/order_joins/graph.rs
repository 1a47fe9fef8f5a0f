//! A tree of joins, taken apart into inputs and conditions, and put together in another order.
//!
//! Inner joins may be made in any order. A left, semi or anti join treats each row of its left input by itself, so its right input
//! may be *attached* to any set of inputs that has the columns which the join reads.

use super::with_inputs;
use crate::rewrites::joins::{has_effects, is_exact, unprojected};
use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, DFSchemaRef, JoinConstraint, JoinType, NullEquality, Result};
use datafusion::logical_expr::utils::{conjunction, merge_schema, split_conjunction};
use datafusion::logical_expr::{Expr, ExprSchemable, Join, LogicalPlan};
use functions::{ScalarKind, ScalarProperty};
use semantics::plans::{TreeWalk, filtered};
use std::rc::Rc;
use std::sync::Arc;

/// One bit for each input.
pub type Set = u64;

/// An attached input is always the right one of its join.
pub enum Order {
    Input(usize),
    Join(Rc<Order>, Rc<Order>),
}

pub struct Input<'a> {
    pub plan: &'a LogicalPlan,
    pub attached: Option<Attached>,
}

pub struct Attached {
    pub join: Join,
    /// The other inputs that the join reads.
    pub needs: Set,
    /// The operands of its keys.
    pub keys: Vec<[usize; 2]>,
}

/// An expression, and the inputs that it reads. A constant counts as one of the first input.
pub struct Term {
    pub expr: Expr,
    pub reads: Set,
}

#[derive(Default)]
pub struct Graph<'a> {
    pub inputs: Vec<Input<'a>>,
    /// The sides of all keys.
    pub operands: Vec<Term>,
    /// Operands of inner joins that are equal. If they are more than two, each is a column of another input, and none of an attached one.
    pub classes: Vec<Vec<usize>>,
    /// The other conditions of inner joins.
    pub conditions: Vec<Term>,
    /// As they were written, the top one first.
    pub joins: Vec<&'a Join>,
    /// Those that attach nothing.
    inner: Vec<&'a Join>,
}

impl<'a> Graph<'a> {
    /// With the written order. `None` if there is nothing to order, or too much.
    pub fn of(plan: &'a LogicalPlan) -> Option<(Graph<'a>, Rc<Order>)> {
        let mut graph = Graph::default();
        let written = graph.add(plan);
        if !(3..=Set::BITS as usize).contains(&graph.inputs.len()) {
            return None;
        }
        // Conditions find their inputs by the names of columns.
        let fields = graph.inputs.iter().flat_map(|input| input.plan.schema().iter());
        let fields = fields.map(|(table, field)| (table.cloned(), Arc::clone(field))).collect();
        let columns = DFSchema::new_with_metadata(fields, plan.schema().metadata().clone()).ok()?;
        columns.check_names().ok()?;
        for join in graph.inner.clone() {
            for (left, right) in &join.on {
                graph.equate([graph.term(left)?, graph.term(right)?], &columns);
            }
            for condition in join.filter.iter().flat_map(split_conjunction) {
                graph.conditions.push(graph.term(condition)?);
            }
        }
        for at in 0..graph.inputs.len() {
            let Some(mut own) = graph.inputs[at].attached.take() else { continue };
            for (left, right) in &own.join.on {
                let (left, right) = (graph.term(left)?, Term { expr: right.clone(), reads: 1 << at });
                own.needs |= left.reads;
                own.keys.push([left, right].map(|term| graph.operand(term)));
            }
            if let Some(filter) = &own.join.filter {
                own.needs |= graph.term(filter)?.reads & !(1 << at);
            }
            graph.inputs[at].attached = Some(own);
        }
        Some((graph, written))
    }

    fn add(&mut self, plan: &'a LogicalPlan) -> Rc<Order> {
        use JoinType::{Inner, Left, LeftAnti, LeftSemi, Right, RightSemi};
        let node = unprojected(plan);
        let LogicalPlan::Join(join) = node else { return self.input(plan, None) };
        let is_inner = join.join_type == Inner || (join.join_type == Left && self.has_key_in(join.right.schema()));
        let (left, right, attaching) = match join.join_type {
            _ if has_effects(node) || parses_texts(node) => return self.input(plan, None),
            _ if is_inner && join.null_equality == NullEquality::NullEqualsNothing => (&join.left, &join.right, None),
            Left | LeftSemi | LeftAnti => (&join.left, &join.right, Some(join.clone())),
            Right | RightSemi => {
                let on = join.on.iter().map(|(left, right)| (right.clone(), left.clone())).collect();
                (&join.right, &join.left, Some(Join { on, join_type: join.join_type.swap(), ..join.clone() }))
            }
            _ => return self.input(plan, None),
        };
        self.joins.push(join);
        self.inner.extend(attaching.is_none().then_some(join));
        let left = self.add(left);
        Rc::new(Order::Join(left, if attaching.is_some() { self.input(right, attaching) } else { self.add(right) }))
    }

    /// Whether an inner join above drops the rows in which these columns are NULL. Columns of other inputs have other names.
    fn has_key_in(&self, columns: &DFSchema) -> bool {
        let mut keys = self.inner.iter().flat_map(|join| &join.on).flat_map(|(left, right)| [left, right]);
        keys.any(|key| key.try_as_col().is_some_and(|column| columns.has_column(column)))
    }

    fn input(&mut self, plan: &'a LogicalPlan, attaching: Option<Join>) -> Rc<Order> {
        self.inputs.push(Input { plan, attached: attaching.map(|join| Attached { join, needs: 0, keys: Vec::new() }) });
        Rc::new(Order::Input(self.inputs.len() - 1))
    }

    /// `None` unless exactly one input has each of its columns.
    fn term(&self, expr: &Expr) -> Option<Term> {
        let mut reads: Set = 0;
        for column in expr.column_refs() {
            let mut owners = (0..self.inputs.len()).filter(|at| self.inputs[*at].plan.schema().has_column(column));
            reads |= 1 << owners.next().filter(|_| owners.next().is_none())?;
        }
        Some(Term { expr: expr.clone(), reads: reads.max(1) })
    }

    fn operand(&mut self, term: Term) -> usize {
        let known = self.operands.iter().position(|known| known.reads == term.reads && known.expr == term.expr);
        known.unwrap_or_else(|| {
            self.operands.push(term);
            self.operands.len() - 1
        })
    }

    /// From `a = b` and `b = c` it follows that `a` can be joined with `c`.
    fn equate(&mut self, pair: [Term; 2], columns: &DFSchema) {
        let pair = pair.map(|term| self.operand(term));
        let is_touched = |class: &[usize]| pair.iter().any(|operand| class.contains(operand));
        let touched = self.classes.iter().filter(|class| is_touched(class));
        let mut merged = touched.flatten().copied().chain(pair).collect::<Vec<_>>();
        merged.sort_unstable();
        merged.dedup();
        let type_of = |operand: usize| self.operands[operand].expr.get_type(columns).ok();
        let is_plain = |operand: &usize| {
            let Term { expr, reads } = &self.operands[*operand];
            matches!(expr, Expr::Column(_)) && self.attached(*reads).is_none() && type_of(*operand) == type_of(pair[0])
        };
        let may_merge = type_of(pair[0]).is_some_and(is_exact)
            && merged.iter().all(is_plain)
            && self.reads(&merged).count_ones() as usize == merged.len().max(2);
        self.classes.retain(|class| !(may_merge && is_touched(class)));
        self.classes.push(if may_merge { merged } else { pair.to_vec() });
    }

    pub fn reads(&self, operands: &[usize]) -> Set {
        operands.iter().fold(0, |all, operand| all | self.operands[*operand].reads)
    }

    /// If the set is one attached input.
    pub fn attached(&self, set: Set) -> Option<&Attached> {
        self.inputs[set.trailing_zeros() as usize].attached.as_ref().filter(|_| set.is_power_of_two())
    }

    /// The key that a class gives to the inner join of two sets. Within each set, its operands are equal already.
    pub fn key(&self, class: &[usize], sets: [Set; 2]) -> Option<[usize; 2]> {
        let first_in = |set: Set| class.iter().copied().find(|operand| self.operands[*operand].reads & !set == 0);
        Some([first_in(sets[0])?, first_in(sets[1])?])
    }

    /// The plan, and the inputs that it has. The schema of each new join is added to `made`.
    pub fn joined(&self, order: &Order, made: &mut Vec<DFSchemaRef>) -> Result<(Arc<LogicalPlan>, Set)> {
        let ((left, left_set), (right, right_set)) = match order {
            Order::Input(at) => return Ok((Arc::new(self.inputs[*at].plan.clone()), 1 << at)),
            Order::Join(left, right) => (self.joined(left, made)?, self.joined(right, made)?),
        };
        let (sets, attached) = ([left_set, right_set], self.attached(right_set));
        let expr = |operand: usize| self.operands[operand].expr.clone();
        let (mut on, mut conditions) = (Vec::new(), Vec::new());
        for class in &self.classes {
            match self.key(class, sets).filter(|_| attached.is_none()) {
                Some([left, right]) => on.push((expr(left), expr(right))),
                None if is_due(self.reads(class), sets) => conditions.push(expr(class[0]).eq(expr(class[1]))),
                None => {}
            }
        }
        conditions.extend(self.conditions.iter().filter(|it| is_due(it.reads, sets)).map(|it| it.expr.clone()));
        let plan = match attached {
            Some(attached) => filtered(with_inputs(&attached.join, left, right)?, conditions)?,
            None => {
                let (filter, nulls) = (conjunction(conditions), NullEquality::NullEqualsNothing);
                let join = Join::try_new(left, right, on, filter, JoinType::Inner, JoinConstraint::On, nulls, false);
                LogicalPlan::Join(join?)
            }
        };
        made.push(Arc::clone(plan.schema()));
        Ok((Arc::new(plan), left_set | right_set))
    }
}

/// Whether the join of these sets is the lowest one that has all the inputs which a condition reads.
pub(super) fn is_due(reads: Set, sets: [Set; 2]) -> bool {
    reads & !(sets[0] | sets[1]) == 0 && sets.iter().all(|set| set.is_power_of_two() || reads & !set != 0)
}

/// Whether it is a join that casts a text. The joins below it may be what removes the texts that do not parse, so it keeps its inputs.
fn parses_texts(plan: &LogicalPlan) -> bool {
    let is_text = |expr: &Expr| matches!(expr.get_type(&merge_schema(&plan.inputs())), Ok(DataType::Utf8));
    let parses = |part: &Expr| match part {
        Expr::Cast(cast) => is_text(&cast.expr),
        Expr::ScalarFunction(call) => {
            ScalarKind::of(&call.func).has(ScalarProperty::Casts) && call.args.iter().any(is_text)
        }
        _ => false,
    };
    matches!(plan, LogicalPlan::Join(_))
        && plan.expressions().iter().any(|expr| expr.exists(|part| Ok(parses(part))).unwrap_or(true))
}
