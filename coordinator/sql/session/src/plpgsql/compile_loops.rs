//! Compiles loops, the jumps out of loops and blocks, and the calls of bound cursors.

use crate::plpgsql::body::{Opening, Operation, Over};
use crate::plpgsql::compiler::{Around, BoundCursor, Compiler, LATER};
use crate::plpgsql::site::{Operand, Wanted};
use proto::{Error, Result, SqlState};
use syntax::plpgsql::{CursorCall, Expression, LoopControl, Stmt, VariableType};
use tree::program::{Range, Step, Target};
use types::PgType;

impl Compiler {
    pub fn repetition(&mut self, label: Option<&String>, head: &LoopControl, body: &[Stmt]) -> Result<()> {
        let outer = self.visible;
        let this = Around { label: label.cloned(), ..self.head(head)? };
        if let Some(own) = self.visible.filter(|_| self.visible != outer) {
            self.body.slots[own].qualifier = label.cloned();
        }
        let back = this.head.map(Step::Jump);
        self.around.push(this);
        self.statements(body);
        self.body.steps.extend(back);
        self.end_construct();
        self.visible = outer;
        Ok(())
    }

    fn head(&mut self, head: &LoopControl) -> Result<Around> {
        Ok(match head {
            LoopControl::While(condition) => {
                let head = Some(self.body.steps.len());
                Around { head, exits: self.jump_unless(condition.as_ref()).into_iter().collect(), ..Around::default() }
            }
            LoopControl::ForI { variable, reverse, bounds } => {
                let [next, last, by] =
                    [(0, "lower bound"), (1, "upper bound"), (2, "BY value")].map(|(at, what): (usize, &str)| {
                        self.integer(&bounds[at], format!("{what} of FOR loop cannot be null"))
                    });
                let range = Range { next, last, by, has_run: self.flag(), reverse: *reverse };
                let variable = self.variable(variable, PgType::Int4);
                let head = self.push(Step::Count { range, variable, end: LATER });
                Around { head: Some(head), exits: vec![head], has_run: Some(range.has_run), ..Around::default() }
            }
            LoopControl::ForS { into, query } => {
                let (targets, sql) = (self.targets(into)?, self.sql(query));
                self.iterate(Over::Query(sql), targets)
            }
            LoopControl::ForC { record, call } => {
                let (opening, record) = (self.opening(call)?, self.declare(record, &VariableType::Record, None, false));
                self.iterate(Over::Cursor(opening), vec![Target::slot(record)])
            }
            LoopControl::ForEachA { into, slice, array } => {
                let (targets, array) = (self.targets(into)?, self.computed(array));
                self.iterate(Over::Elements { array, slice: *slice, must_be_rows: targets.len() > 1 }, targets)
            }
        })
    }

    fn iterate(&mut self, over: Over, mut targets: Vec<Target>) -> Around {
        let is_whole = matches!(over, Over::Elements { must_be_rows: false, .. });
        let (item, has_run) = (self.slot(PgType::Record), self.flag());
        self.operation(Operation::BeginLoop(over));
        let head = self.body.steps.len();
        self.operation(Operation::Next { item, has_run, end: LATER });
        match is_whole {
            true => self.assign(targets.remove(0), Operand::Slot(item)),
            false => self.store(item, targets),
        }
        let condition = self.site(Operand::Slot(has_run), Wanted::Condition);
        let exits = vec![head, self.push(Step::JumpUnless { condition, to: LATER })];
        Around { label: None, head: Some(head), exits, has_run: Some(has_run), ending: Some(|| Operation::EndLoop) }
    }

    /// Assigns the arguments of a bound cursor.
    pub fn opening(&mut self, call: &CursorCall) -> Result<Opening> {
        let (cursor, name) = (self.variable_named(&call.cursor)?, call.cursor.join("."));
        let wrong = |message: String| Error::new(SqlState::SYNTAX_ERROR, message);
        let bound = self.cursors.get(&cursor).cloned();
        let BoundCursor { arguments, visible, scrollable, query } =
            bound.ok_or_else(|| wrong(format!("\"{name}\" is not a bound cursor variable")))?;
        if call.arguments.len() != arguments.len() {
            let amount = if call.arguments.len() < arguments.len() { "not enough" } else { "too many" };
            return Err(wrong(format!("{amount} arguments for cursor \"{name}\"")));
        }
        for (position, slot) in arguments.into_iter().enumerate() {
            let own = &self.body.slots[slot].name;
            let named = call.arguments.iter().find(|(given, _)| given.as_ref() == Some(own));
            let passed = named.xor(call.arguments.get(position).filter(|(given, _)| given.is_none()));
            let (_, value) = passed
                .ok_or_else(|| wrong(format!("parameter \"{own}\" of cursor \"{name}\" needs exactly one value")))?;
            self.set(slot, Operand::Written(value.clone()));
        }
        Ok(Opening { cursor, scrollable, sql: self.written(query, visible) })
    }

    /// EXIT or CONTINUE.
    pub fn leave(&mut self, exits: bool, label: Option<&String>, when: Option<&Expression>) -> Result<()> {
        let is_meant = |it: &Around| if label.is_some() { it.label.as_ref() == label } else { it.head.is_some() };
        let meant = self.around.iter().rposition(is_meant).ok_or_else(|| Error::internal("EXIT has lost its loop"))?;
        let skip = self.jump_unless(when);
        self.unwind(meant + 1);
        let jump = self.push(Step::Jump(self.around[meant].head.unwrap_or(LATER)));
        self.around[meant].exits.extend(exits.then_some(jump));
        self.land(skip);
        Ok(())
    }

    /// The end of the innermost construct, where its EXITs go on.
    pub fn end_construct(&mut self) {
        let innermost = self.around.len() - 1;
        let exits = std::mem::take(&mut self.around[innermost].exits);
        self.land(exits);
        self.unwind(innermost);
        self.around.pop();
    }

    /// Ends all constructs around the current place but the outermost `kept_count`.
    pub fn unwind(&mut self, kept_count: usize) {
        for at in (kept_count..self.around.len()).rev() {
            if let Some(ending) = self.around[at].ending {
                self.operation(ending());
            }
            if let Some(has_run) = self.around[at].has_run {
                self.set(self.body.found, Operand::Slot(has_run));
            }
        }
    }
}
