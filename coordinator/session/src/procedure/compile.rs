//! Compiles the statements of a block to steps. It resolves the names of targets, and needs no catalog.

use super::body::{Body, Guard, Operation, Output, Slot, Sql};
use super::compiler::{Around, Compiler, LATER, Returns};
use super::site::{Source, Wanted};
use crate::block::Ending;
use catalog::FunctionDef;
use proto::{Error, Result, SqlState};
use std::sync::OnceLock;
use syntax::parse::procedure::{Block, Declaration, Query, Step as Written, parse_block};
use tree::Expr;
use tree::program::{Raise, Range, Step, Target};
use types::PgType;

pub(super) fn anonymous(block: &Block) -> Body {
    Compiler::new(None, []).finish(block, "function")
}

/// # Errors
/// `42601` for a body that is no block.
pub(super) fn function(def: &FunctionDef) -> Result<Body> {
    let arguments = def.arguments.iter().map(|argument| (argument.name.as_str(), argument.ty.clone()));
    let mut compiler = Compiler::new(Some(&def.name), arguments);
    compiler.body.columns = def.columns.iter().map(|(_, ty)| ty.clone()).collect();
    let has_variables = def.has_out || (def.names_columns && def.row_of.is_none());
    compiler.body.output = match &def.columns[..] {
        columns if has_variables => {
            let slots = columns.iter().map(|(name, ty)| {
                let is_same = |argument: &catalog::ArgumentDef| argument.name == *name && argument.ty == *ty;
                let inout = def.arguments.iter().position(is_same).filter(|_| def.has_out);
                inout.unwrap_or_else(|| compiler.variable(name, ty.clone()))
            });
            Output::Slots(slots.collect())
        }
        columns if def.returns_row() => Output::Row(compiler.slot(PgType::Composite(columns.to_vec()))),
        columns => Output::Slots(columns.iter().map(|(_, ty)| compiler.slot(ty.clone())).collect()),
    };
    compiler.body.numbered_count = compiler.visible.map_or(0, |last| last + 1);
    compiler.returns = match () {
        () if def.returns_set => Returns::Set,
        () if has_variables => Returns::Variables,
        () if def.columns.is_empty() => Returns::Void,
        () => Returns::Value,
    };
    Ok(compiler.finish(&parse_block(&def.body)?, "function"))
}

/// `inputs` are its special variables, of which TG_ARGV is the last. It returns a `row`.
///
/// # Errors
/// `42601` for a body that is no block.
pub(super) fn trigger(def: &FunctionDef, inputs: Vec<(&str, PgType)>, row: &PgType) -> Result<Body> {
    let trigger_arguments = inputs.len().checked_sub(1);
    let mut compiler = Compiler::new(Some(&def.name), inputs);
    compiler.body.trigger_arguments = trigger_arguments;
    compiler.body.output = Output::Slots(vec![compiler.slot(row.clone())]);
    compiler.returns = Returns::Value;
    Ok(compiler.finish(&parse_block(&def.body)?, "trigger procedure"))
}

impl Compiler {
    fn new<'a>(name: Option<&str>, inputs: impl IntoIterator<Item = (&'a str, PgType)>) -> Compiler {
        let (body, qualifier) = (Body::default(), name.map(str::to_owned));
        let mut compiler =
            Compiler { body, visible: None, qualifier, returns: Returns::Void, around: Vec::new(), handled: None };
        for (name, ty) in inputs {
            compiler.variable(name, ty);
        }
        compiler
    }

    /// `kind` names the routine in the error for a missing RETURN.
    fn finish(mut self, block: &Block, kind: &str) -> Body {
        let is_hidden = self.body.find(self.visible, None, "found").is_some();
        self.body.found = if is_hidden { self.slot(PgType::Bool) } else { self.variable("found", PgType::Bool) };
        self.body.row_count = self.slot(PgType::Int8);
        self.set(self.body.found, Source::Constant(Expr::boolean(false)));
        self.set(self.body.row_count, Source::Constant(Expr::integer(PgType::Int8, 0)));
        self.block(block);
        match self.returns {
            Returns::Value => {
                self.fail(Error::new(SqlState::new("2F005"), format!("control reached end of {kind} without RETURN")))
            }
            _ => self.body.steps.push(Step::End),
        }
        self.body
    }

    fn block(&mut self, block: &Block) {
        let outer = (self.visible, std::mem::replace(&mut self.qualifier, block.label.clone()));
        block.declared.iter().for_each(|declared| self.declare(declared));
        match block.handlers.is_empty() {
            true => self.statements(&block.body),
            false => self.guarded(block),
        }
        (self.visible, self.qualifier) = outer;
    }

    fn declare(&mut self, Declaration { name, ty, value, not_null }: &Declaration) {
        let is_record = ty.eq_ignore_ascii_case("record");
        let slot = self.slot(PgType::Record);
        self.body.slots[slot] = Slot { is_record, not_null: *not_null, ..self.named(name, PgType::Record) };
        let (source, wanted) = match value {
            Some(text) if is_record || ty.is_empty() => (Source::Text(text.clone()), Wanted::Own),
            None if is_record => (Source::Constant(Expr::null(PgType::Record)), Wanted::Own),
            value => (value.clone().map_or(Source::Null, Source::Text), Wanted::Declared(ty.clone())),
        };
        // In its own initial value the name still means what it meant before.
        self.assign_as(if value.is_some() { self.whole(slot) } else { Target::slot(slot) }, source, wanted);
        self.visible = Some(slot);
    }

    fn guarded(&mut self, block: &Block) {
        let guard = self.operation(Operation::Guard(Guard::default()));
        self.around.push(Around::Guard);
        self.statements(&block.body);
        self.around.pop();
        self.operation(Operation::Release);
        let (mut ends, outer) = (vec![self.push(Step::Jump(LATER))], self.handled.replace(guard));
        let (code, message) = (self.variable("sqlstate", PgType::Text), self.variable("sqlerrm", PgType::Text));
        let mut handlers = Vec::new();
        for (conditions, statements) in &block.handlers {
            handlers.push((conditions.clone(), self.body.steps.len()));
            self.statements(statements);
            ends.push(self.push(Step::Jump(LATER)));
        }
        self.body.operations[guard] = Operation::Guard(Guard { handlers, code, message });
        self.handled = outer;
        self.land(ends);
    }

    /// A statement that is wrong fails only if it is reached.
    fn statements(&mut self, statements: &[Written]) {
        for statement in statements {
            self.statement(statement).unwrap_or_else(|error| self.fail(error));
        }
    }

    fn statement(&mut self, statement: &Written) -> Result<()> {
        match statement {
            Written::Block(block) => self.block(block),
            Written::Assign { variable, value } => self.assign(self.target(variable)?, Source::Text(value.clone())),
            Written::If(branches) => {
                let mut ends = Vec::new();
                for (condition, statements) in branches {
                    let skip = self.jump_unless(condition);
                    self.statements(statements);
                    ends.push(self.push(Step::Jump(LATER)));
                    self.land(skip);
                }
                self.land(ends);
            }
            Written::While { condition, body } => {
                let head = self.body.steps.len();
                let exits = self.jump_unless(condition).into_iter().collect();
                self.repeat(Around::Loop { head, exits, has_run: None }, body);
            }
            Written::ForRange { variable, reverse, bounds, by, body } => {
                self.count(variable, *reverse, bounds, by, body)
            }
            Written::ForRows { into, query, body } => {
                let (targets, sql) = (self.targets(into)?, self.sql(query));
                let (row, has_run, open) =
                    (self.slot(PgType::Record), self.flag(), self.operation(Operation::Open(sql)));
                let head = self.body.steps.len();
                self.operation(Operation::Fetch { open, row, has_run, end: LATER });
                self.store(row, targets);
                self.repeat(Around::Loop { head, exits: vec![head], has_run: Some(has_run) }, body);
            }
            Written::Leave { ends_loop, inner, when } => self.leave(*ends_loop, *inner, when)?,
            Written::Return(value) => self.return_with(value.as_ref())?,
            Written::ReturnNext(value) => self.return_next(value.as_ref())?,
            Written::ReturnQuery(query) => {
                self.check_set("RETURN QUERY")?;
                let sql = self.sql(query);
                self.operation(Operation::ReturnQuery(sql));
            }
            Written::Caught(items) => {
                let guard = self.handled("GET STACKED DIAGNOSTICS")?;
                for (variable, item) in items {
                    let (target, slot) = (self.target(variable)?, self.slot(PgType::Text));
                    self.operation(Operation::Diagnose { guard, item: item.clone(), slot });
                    self.assign(target, Source::Slot(slot));
                }
            }
            Written::Raise { level, format, args, code, options } => {
                let raise = self.raise(format, args, code.as_deref(), options)?;
                match level.as_str() {
                    "EXCEPTION" => self.push(Step::Raise(Box::new(raise))),
                    _ => self.operation(Operation::Notice { level: level.clone(), raise }),
                };
            }
            Written::RaiseAgain => {
                self.operation(Operation::RaiseAgain { guard: self.handled("RAISE without parameters")? });
            }
            Written::Run { query, into, strict } => {
                let (targets, sql) = (self.targets(into)?, self.sql(query));
                let row = (!targets.is_empty()).then(|| self.slot(PgType::Record));
                self.operation(Operation::Run { sql, row, strict: *strict });
                if let Some(row) = row {
                    self.store(row, targets);
                }
            }
            Written::EndTransaction { commits, chain } => {
                let ending = if *commits { Ending::Commit } else { Ending::Rollback };
                self.operation(Operation::EndTransaction { ending, chain: *chain });
            }
            Written::RowCount(variable) => self.assign(self.target(variable)?, Source::Slot(self.body.row_count)),
        }
        Ok(())
    }

    fn count(&mut self, name: &str, reverse: bool, [first, last]: &[String; 2], by: &str, body: &[Written]) {
        let bounds = [(first.as_str(), "lower bound"), (last.as_str(), "upper bound"), (by, "BY value")];
        let [next, last, by] = bounds.map(|(text, what)| {
            let slot = self.slot(PgType::Int4);
            let if_null = Some(format!("{what} of FOR loop cannot be null"));
            self.assign(Target { slot, field: None, if_null }, Source::Text(text.to_owned()));
            slot
        });
        let (range, outer) = (Range { next, last, by, has_run: self.flag(), reverse }, self.visible);
        let variable = self.variable(name, PgType::Int4);
        self.body.slots[variable].qualifier = None;
        let head = self.push(Step::Count { range, variable, end: LATER });
        self.repeat(Around::Loop { head, exits: vec![head], has_run: Some(range.has_run) }, body);
        self.visible = outer;
    }

    /// The body and the end of a loop whose head is compiled.
    fn repeat(&mut self, this: Around, body: &[Written]) {
        self.around.push(this);
        self.statements(body);
        if let Some(Around::Loop { head, exits, has_run }) = self.around.pop() {
            self.push(Step::Jump(head));
            self.land(exits);
            has_run.into_iter().for_each(|has_run| self.set(self.body.found, Source::Slot(has_run)));
        }
    }

    /// EXIT or CONTINUE of the loop that has `inner` others within it.
    fn leave(&mut self, ends_loop: bool, inner: usize, when: &str) -> Result<()> {
        let mut loops = (0..self.around.len()).rev().filter(|at| matches!(self.around[*at], Around::Loop { .. }));
        let meant = loops.nth(inner).ok_or_else(|| Error::internal("EXIT has lost its loop"))?;
        let skip = self.jump_unless(when);
        self.unwind(meant + 1);
        if let Around::Loop { head, exits, .. } = &mut self.around[meant] {
            exits.extend(ends_loop.then_some(self.body.steps.len()));
            self.body.steps.push(Step::Jump(*head));
        }
        self.land(skip);
        Ok(())
    }

    /// Ends all constructs around the current place but the outermost `kept_count`.
    fn unwind(&mut self, kept_count: usize) {
        for at in (kept_count..self.around.len()).rev() {
            match self.around[at] {
                Around::Guard => drop(self.operation(Operation::Release)),
                Around::Loop { has_run: Some(slot), .. } => self.set(self.body.found, Source::Slot(slot)),
                Around::Loop { .. } => {}
            }
        }
    }

    fn return_with(&mut self, value: Option<&String>) -> Result<()> {
        let refused = |kind| {
            Error::new(SqlState::DATATYPE_MISMATCH, format!("RETURN cannot have a parameter in function {kind}"))
        };
        match (self.returns, value) {
            (Returns::Value, Some(value)) => {
                let slots = match &self.body.output {
                    Output::Slots(slots) => slots.clone(),
                    Output::Row(slot) => vec![*slot],
                };
                slots.into_iter().for_each(|slot| self.set(slot, Source::Text(value.clone())));
            }
            (Returns::Value, None) => return Err(Error::new(SqlState::SYNTAX_ERROR, "missing expression at RETURN")),
            (_, None) => {}
            (Returns::Void, Some(_)) => return Err(refused("returning void")),
            (Returns::Variables, Some(_)) => return Err(refused("with OUT parameters")),
            (Returns::Set, Some(_)) => return Err(refused("returning set")),
        }
        self.unwind(0);
        self.push(Step::End);
        Ok(())
    }

    fn return_next(&mut self, value: Option<&String>) -> Result<()> {
        self.check_set("RETURN NEXT")?;
        let mut output = self.body.output.clone();
        if let Some(value) = value {
            let slot = match (&output, &self.body.columns[..]) {
                (Output::Row(slot), _) => *slot,
                (Output::Slots(_), [ty]) => self.slot(ty.clone()),
                (Output::Slots(_), _) => {
                    let message = "RETURN NEXT cannot have a parameter in function with OUT parameters";
                    return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
                }
            };
            self.set(slot, Source::Text(value.clone()));
            if let Output::Slots(slots) = &mut output {
                *slots = vec![slot];
            }
        }
        self.operation(Operation::ReturnNext(output));
        Ok(())
    }

    fn check_set(&self, statement: &str) -> Result<()> {
        let refused =
            || Error::new(SqlState::DATATYPE_MISMATCH, format!("cannot use {statement} in a non-SETOF function"));
        (self.returns == Returns::Set).then_some(()).ok_or_else(refused)
    }

    fn handled(&self, statement: &str) -> Result<usize> {
        let message = || format!("{statement} cannot be used outside an exception handler");
        self.handled.ok_or_else(|| Error::new(SqlState::new("0Z002"), message()))
    }

    fn raise(
        &mut self,
        format: &str,
        args: &[String],
        code: Option<&str>,
        options: &[(String, String)],
    ) -> Result<Raise> {
        let (mut raise, mut part, mut rest) = (Raise::default(), String::new(), format.chars().peekable());
        while let Some(c) = rest.next() {
            match c == '%' && rest.next_if_eq(&'%').is_none() {
                true => raise.parts.push(std::mem::take(&mut part)),
                false => part.push(c),
            }
        }
        if raise.parts.len() != args.len() {
            let count = if raise.parts.len() > args.len() { "few" } else { "many" };
            return Err(Error::new(SqlState::SYNTAX_ERROR, format!("too {count} parameters specified for RAISE")));
        }
        raise.parts.push(part);
        raise.code = code.map(|code| self.text(Source::Constant(Expr::constant(PgType::Text, code)), None));
        raise.arguments = args.iter().map(|text| self.text(Source::Text(text.clone()), None)).collect();
        for (option, text) in options {
            let slot = Some(self.text(Source::Text(text.clone()), Some("RAISE statement option cannot be null")));
            match option.as_str() {
                "detail" => raise.detail = slot,
                "hint" => raise.hint = slot,
                _ => raise.code = slot,
            }
        }
        Ok(raise)
    }

    fn sql(&mut self, query: &Query) -> Sql {
        match query {
            Query::Sql(text) => Sql::Written { text: text.clone(), visible: self.visible, statement: OnceLock::new() },
            Query::Text(text, using) => {
                let text = self.text(Source::Text(text.clone()), Some("query string argument of EXECUTE is null"));
                let using = using.iter().map(|value| {
                    let slot = self.slot(PgType::Text);
                    self.assign_as(Target::slot(slot), Source::Text(value.clone()), Wanted::Own);
                    slot
                });
                Sql::Computed { text, using: using.collect() }
            }
        }
    }

    /// Assigns the record in the slot `row` to the targets of INTO or FOR.
    fn store(&mut self, row: usize, targets: Vec<Target>) {
        let is_alone = targets.len() == 1;
        for (position, target) in targets.into_iter().enumerate() {
            self.assign(target, if is_alone { Source::Row(row) } else { Source::Column { row, position } });
        }
    }
}
