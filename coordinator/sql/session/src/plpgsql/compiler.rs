//! The state of compiling one body, and the pieces that `compile` builds statements from: slots, targets, sites and jumps.

use crate::plpgsql::body::{Body, Operation, Slot, Sql, Visible};
use crate::plpgsql::site::{Operand, Site, Wanted};
use proto::{Error, Result, SqlState};
use std::collections::HashMap;
use syntax::ast;
use syntax::plpgsql::{Expression, Name};
use tree::Expr;
use tree::program::{Step, Target};
use types::PgType;

/// The target of a jump that is filled in later.
pub const LATER: usize = usize::MAX;

pub struct Compiler {
    pub body: Body,
    pub visible: Visible,
    /// The label of the block, or the name of the function, that new variables belong to.
    pub qualifier: Option<String>,
    pub returns: Returns,
    /// The constructs around the current place that a jump must leave properly, the innermost last.
    pub around: Vec<Around>,
    /// The guard of the handler that the current place is in.
    pub handled: Option<usize>,
    /// By the slots of their variables.
    pub cursors: HashMap<usize, BoundCursor>,
}

/// A cursor that is declared with its query.
#[derive(Clone)]
pub struct BoundCursor {
    /// Slots that only the query sees.
    pub arguments: Vec<usize>,
    pub visible: Visible,
    pub scrollable: Option<bool>,
    pub query: syntax::plpgsql::Sql,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Returns {
    Void,
    Value,
    /// The values of the OUT arguments.
    Variables,
    Set,
}

/// A loop, a block, or the part of a block that EXCEPTION guards.
#[derive(Default)]
pub struct Around {
    pub label: Option<String>,
    /// Where CONTINUE goes on. Only a loop has it.
    pub head: Option<usize>,
    /// The jumps of its EXITs.
    pub exits: Vec<usize>,
    /// The slot whose value FOUND gets at its end.
    pub has_run: Option<usize>,
    /// The operation that ends it, however it is left.
    pub ending: Option<fn() -> Operation>,
}

/// A label, a variable, and a field for each level of a composite type.
const NAME_PARTS_MAX: usize = 13;

impl Compiler {
    pub fn targets(&self, names: &[Name]) -> Result<Vec<Target>> {
        names.iter().map(|name| self.target(name)).collect()
    }

    pub fn target(&self, name: &Name) -> Result<Target> {
        let find = |qualifier, name: &String| self.body.find(self.visible, qualifier, name);
        let field = |slot, field: &String| Target { slot, field: Some(field.clone()), if_null: None };
        let target = match &name[..] {
            [name] => find(None, name).map(|slot| self.whole(slot)),
            [first, second] => match find(None, first) {
                Some(slot) => Some(field(slot, second)),
                None => find(Some(first), second).map(|slot| self.whole(slot)),
            },
            [label, record, name] => find(Some(label), record).map(|slot| field(slot, name)),
            _ => None,
        };
        target.ok_or_else(|| {
            Error::new(SqlState::SYNTAX_ERROR, format!("\"{}\" is not a known variable", name.join(".")))
        })
    }

    /// The slot of a name that must not be a field.
    pub fn variable_named(&self, name: &Name) -> Result<usize> {
        let Target { slot, field: None, .. } = self.target(name)? else {
            return Err(Error::new(
                SqlState::DATATYPE_MISMATCH,
                format!("\"{}\" must be a simple variable", name.join(".")),
            ));
        };
        Ok(slot)
    }

    pub fn whole(&self, slot: usize) -> Target {
        let Slot { name, not_null, .. } = &self.body.slots[slot];
        let if_null =
            not_null.then(|| format!("null value cannot be assigned to variable \"{name}\" declared NOT NULL"));
        Target { slot, field: None, if_null }
    }

    pub fn named(&self, name: &str, ty: PgType) -> Slot {
        let (name, qualifier) = (name.to_owned(), self.qualifier.clone());
        Slot { name, qualifier, ty: ty.into(), is_record: false, not_null: false, alias_of: None, outer: self.visible }
    }

    /// A slot for an intermediate value.
    pub fn slot(&mut self, ty: PgType) -> usize {
        self.body.slots.push(self.named("", ty));
        self.body.slots.len() - 1
    }

    pub fn variable(&mut self, name: &str, ty: PgType) -> usize {
        self.body.slots.push(self.named(name, ty));
        *self.visible.insert(self.body.slots.len() - 1)
    }

    /// A slot that is set to false here.
    pub fn flag(&mut self) -> usize {
        let slot = self.slot(PgType::Bool);
        self.set(slot, Operand::Constant(Expr::boolean(false)));
        slot
    }

    /// A slot that is set to the text of a value here.
    pub fn text(&mut self, source: Operand, if_null: Option<&str>) -> usize {
        let slot = self.slot(PgType::Text);
        self.assign_as(Target { slot, field: None, if_null: if_null.map(str::to_owned) }, source, Wanted::Text);
        slot
    }

    /// A slot that is set to an integer here.
    pub fn integer(&mut self, value: &Expression, if_null: String) -> usize {
        let slot = self.slot(PgType::Int4);
        self.assign(Target { slot, field: None, if_null: Some(if_null) }, Operand::Written(value.clone()));
        slot
    }

    /// A slot that is set to a value here, and takes its type.
    pub fn computed(&mut self, value: &Expression) -> usize {
        let slot = self.slot(PgType::Text);
        self.assign_as(Target::slot(slot), Operand::Written(value.clone()), Wanted::Own);
        slot
    }

    pub fn set(&mut self, slot: usize, source: Operand) {
        self.assign(Target::slot(slot), source);
    }

    pub fn assign(&mut self, target: Target, source: Operand) {
        let takes_type = target.field.is_none() && self.body.slots[target.slot].is_record;
        let wanted = if takes_type { Wanted::Own } else { Wanted::Target(target.slot, target.field.clone()) };
        self.assign_as(target, source, wanted);
    }

    /// The field of a field is set in a copy of the inner row, which then takes its place.
    pub fn assign_named(&mut self, name: &Name, mut source: Operand) -> Result<()> {
        let mut name = name.clone();
        while (3..=NAME_PARTS_MAX).contains(&name.len()) && self.target(&name).is_err() {
            let field = name.pop();
            let row = ast::QualifiedName::of(&name.iter().map(String::as_str).collect::<Vec<_>>());
            let location = row.location();
            let slot = self.computed(&Ok(ast::Expr::new(ast::ExprKind::ColumnRef(row), location).into()));
            self.assign(Target { slot, field, if_null: None }, source);
            source = Operand::Slot(slot);
        }
        self.assign(self.target(&name)?, source);
        Ok(())
    }

    pub fn assign_as(&mut self, target: Target, source: Operand, wanted: Wanted) {
        let value = self.site(source, wanted);
        self.push(Step::Assign { target, value });
    }

    /// Without a condition there is no jump.
    pub fn jump_unless(&mut self, condition: Option<&Expression>) -> Option<usize> {
        let condition = self.site(Operand::Written(condition?.clone()), Wanted::Condition);
        Some(self.push(Step::JumpUnless { condition, to: LATER }))
    }

    /// Lets these steps jump to the one that is compiled next.
    pub fn land(&mut self, jumps: impl IntoIterator<Item = usize>) {
        let here = self.body.steps.len();
        for jump in jumps {
            match &mut self.body.steps[jump] {
                Step::Jump(to) | Step::JumpUnless { to, .. } | Step::Count { end: to, .. } => *to = here,
                Step::Session(number) if let Operation::Next { end, .. } = &mut self.body.operations[*number] => {
                    *end = here
                }
                step => unreachable!("{step:?} does not jump"),
            }
        }
    }

    pub fn site(&mut self, source: Operand, wanted: Wanted) -> usize {
        self.body.sites.push(Site { source, wanted, is_checked: true, visible: self.visible });
        self.body.sites.len() - 1
    }

    pub fn written(&mut self, sql: syntax::plpgsql::Sql, visible: Visible) -> Sql {
        self.body.statements_count += 1;
        Sql::Written { sql, visible, number: self.body.statements_count - 1, rows_max: None }
    }

    /// Its number among the operations.
    pub fn operation(&mut self, operation: Operation) -> usize {
        self.push(Step::Session(self.body.operations.len()));
        self.body.operations.push(operation);
        self.body.operations.len() - 1
    }

    pub fn fail(&mut self, error: Error) {
        self.push(failure(error));
    }

    pub fn push(&mut self, step: Step) -> usize {
        self.body.steps.push(step);
        self.body.steps.len() - 1
    }
}

pub fn failure(error: Error) -> Step {
    Step::Fail { code: error.code.as_str().to_owned(), message: error.message, hint: error.hint }
}
