//! Compiles the statements of a block to steps. It resolves the names of targets, and needs no catalog.

use crate::plpgsql::body::{Body, Opening, Operation, Output, Slot, Sql};
use crate::plpgsql::compiler::{Around, BoundCursor, Compiler, LATER, Returns};
use crate::plpgsql::site::{Operand, Wanted};
use binder::{Conflict, Domains};
use catalog::FunctionDef;
use proto::{Error, Result, SqlState};
use std::collections::HashMap;
use syntax::plpgsql::{
    Block, DeclKind, DeclStmt, Expression, Preferred, Query, Stmt, StmtKind, VariableType, parse_block,
};
use tree::Expr;
use tree::program::{Guard, Raise, Step, Target};
use types::PgType;

pub fn anonymous(block: &Block) -> Body {
    Compiler::new(None, []).finish(block, "function")
}

/// # Errors
/// `42601` for a body that is no block.
pub fn function(def: &FunctionDef) -> Result<Body> {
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
    let body = &mut compiler.body;
    let of_row = |row_of| Domains::of_fields(def.field_domains(row_of).iter().copied());
    body.column_domains = if def.row_of.is_some() { of_row(def.row_of).fields } else { def.column_domains.clone() };
    for (slot, argument) in body.slots.iter_mut().zip(&def.arguments) {
        slot.ty.domains = Domains { whole: argument.domain, ..of_row(argument.row_of) }
            .with_collations(def.field_collations(argument.row_of));
    }
    match &body.output {
        Output::Slots(slots) => {
            for (slot, domain) in slots.iter().zip(&body.column_domains) {
                body.slots[*slot].ty.domains.whole = *domain;
            }
        }
        Output::Row(slot) => body.slots[*slot].ty.domains = of_row(def.row_of),
    }
    body.collation = def.collation;
    for slot in &mut body.slots {
        slot.ty.domains = std::mem::take(&mut slot.ty.domains).called_in(def.collation, &slot.ty.base);
    }
    compiler.body.numbered_count = compiler.visible.map_or(0, |last| last + 1);
    compiler.returns = match () {
        () if def.returns_set => Returns::Set,
        () if has_variables => Returns::Variables,
        () if def.columns.is_empty() => Returns::Void,
        () => Returns::Value,
    };
    Ok(compiler.finish(&parse_block(&def.body)?, "function"))
}

/// `inputs` are its special variables, of which NEW and OLD are the first and TG_ARGV is the last. It returns a `row`.
/// `domains` are those of NEW and OLD.
///
/// # Errors
/// `42601` for a body that is no block.
pub fn trigger(def: &FunctionDef, inputs: Vec<(&str, PgType)>, row: &PgType, domains: &Domains) -> Result<Body> {
    let trigger_arguments = inputs.len().checked_sub(1);
    let mut compiler = Compiler::new(Some(&def.name), inputs);
    compiler
        .body
        .slots
        .iter_mut()
        .take(2)
        .for_each(|slot| slot.ty.domains = Domains { have_fields_passed: true, ..domains.clone() });
    compiler.body.output = Output::Slots(vec![compiler.slot(row.clone())]);
    compiler.returns = Returns::Value;
    let mut body = compiler.finish(&parse_block(&def.body)?, "trigger procedure");
    body.table_collations.clone_from(&domains.collations);
    body.zero_based = trigger_arguments.map(|slot| body.with_copies(slot)).unwrap_or_default();
    Ok(body)
}

impl Compiler {
    fn new<'a>(name: Option<&str>, inputs: impl IntoIterator<Item = (&'a str, PgType)>) -> Compiler {
        let (body, qualifier) = (Body::default(), name.map(str::to_owned));
        let mut compiler = Compiler {
            body,
            visible: None,
            qualifier,
            returns: Returns::Void,
            around: Vec::new(),
            handled: None,
            cursors: HashMap::new(),
        };
        for (name, ty) in inputs {
            compiler.variable(name, ty);
        }
        compiler
    }

    /// `kind` names the routine in the error for a missing RETURN.
    fn finish(mut self, block: &Block, kind: &str) -> Body {
        self.body.conflict = match block.preferred {
            None => Conflict::Error,
            Some(Preferred::Variable) => Conflict::UseVariable,
            Some(Preferred::Column) => Conflict::UseColumn,
        };
        let is_hidden = self.body.find(self.visible, None, "found").is_some();
        self.body.found = if is_hidden { self.slot(PgType::Bool) } else { self.variable("found", PgType::Bool) };
        self.body.row_count = self.slot(PgType::Int8);
        self.set(self.body.found, Operand::Constant(Expr::boolean(false)));
        self.set(self.body.row_count, Operand::Constant(Expr::integer(PgType::Int8, 0)));
        self.block(block);
        match self.returns {
            Returns::Value => self.fail(Error::new(
                SqlState::FUNCTION_EXECUTED_NO_RETURN_STATEMENT,
                format!("control reached end of {kind} without RETURN"),
            )),
            _ => self.body.steps.push(Step::End),
        }
        self.body
    }

    fn block(&mut self, block: &Block) {
        let outer = (self.visible, std::mem::replace(&mut self.qualifier, block.label.clone()));
        for declared in &block.declared {
            self.declaration(declared).unwrap_or_else(|error| self.fail(error));
        }
        self.around.push(Around { label: block.label.clone(), ..Around::default() });
        match block.handlers.is_empty() {
            true => self.statements(&block.body),
            false => self.guarded(block),
        }
        self.end_construct();
        (self.visible, self.qualifier) = outer;
    }

    fn declaration(&mut self, DeclStmt { name, kind, .. }: &DeclStmt) -> Result<()> {
        match kind {
            DeclKind::Variable { ty, value, not_null } => {
                self.declare(name, ty, value.as_ref(), *not_null);
            }
            DeclKind::Alias { of } if of[0] == "$0" => {
                return Err(Error::unsupported("the variable $0")
                    .hint("Declare the variable with the type of an argument, as in result value%TYPE."));
            }
            DeclKind::Alias { of } => {
                let (of, slot) = (self.variable_named(of)?, self.variable(name, PgType::Bool));
                self.body.slots[slot].alias_of = Some(of);
            }
            DeclKind::Cursor { scrollable, arguments, query } => {
                let outer = (self.visible, self.qualifier.replace(name.clone()));
                let arguments = arguments.iter().map(|(name, ty)| self.cursor_argument(name, ty)).collect();
                let cursor =
                    BoundCursor { arguments, visible: self.visible, scrollable: *scrollable, query: query.clone() };
                (self.visible, self.qualifier) = outer;
                let slot = self.variable(name, PgType::Refcursor);
                self.set(slot, Operand::Constant(Expr::constant(PgType::Refcursor, name.as_str())));
                self.cursors.insert(slot, cursor);
            }
        }
        Ok(())
    }

    /// Its initial NULL is not checked, because OPEN gives it its value.
    fn cursor_argument(&mut self, name: &str, ty: &VariableType) -> usize {
        let slot = self.declare(name, ty, None, false);
        self.body.sites.last_mut().expect("a declaration assigns a value").is_checked = false;
        slot
    }

    pub fn declare(&mut self, name: &str, ty: &VariableType, value: Option<&Expression>, not_null: bool) -> usize {
        let is_record = matches!(ty, VariableType::Record);
        let slot = self.slot(PgType::Record);
        self.body.slots[slot] = Slot { is_record, not_null, ..self.named(name, PgType::Record) };
        let (source, wanted) = match value {
            Some(value) if is_record || matches!(ty, VariableType::Inferred) => {
                (Operand::Written(value.clone()), Wanted::Own)
            }
            None if is_record => (Operand::Constant(Expr::null(PgType::Record)), Wanted::Own),
            value => (value.cloned().map_or(Operand::Null, Operand::Written), Wanted::Declared(ty.clone())),
        };
        // In its own initial value the name still means what it meant before.
        self.assign_as(if value.is_some() { self.whole(slot) } else { Target::slot(slot) }, source, wanted);
        self.visible = Some(slot);
        slot
    }

    fn guarded(&mut self, block: &Block) {
        let guard = self.operation(Operation::Guard(Guard::default()));
        self.around.push(Around { ending: Some(|| Operation::Release), ..Around::default() });
        self.statements(&block.body);
        self.end_construct();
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
    pub fn statements(&mut self, statements: &[Stmt]) {
        for statement in statements {
            self.statement(statement).unwrap_or_else(|error| self.fail(error));
        }
    }

    fn statement(&mut self, statement: &Stmt) -> Result<()> {
        match &statement.kind {
            StmtKind::Block(block) => self.block(block),
            StmtKind::Assign { variable, value } => self.assign_named(variable, Operand::Written(value.clone()))?,
            StmtKind::AssignPart { variable, target, value } => {
                self.assign_named(variable, Operand::Part { target: target.clone(), value: value.clone() })?;
            }
            StmtKind::If(branches) => {
                let mut ends = Vec::new();
                for (condition, statements) in branches {
                    let skip = self.jump_unless(condition.as_ref());
                    self.statements(statements);
                    ends.push(self.push(Step::Jump(LATER)));
                    self.land(skip);
                }
                self.land(ends);
            }
            StmtKind::Loop { label, head, body } => self.repetition(label.as_ref(), head, body)?,
            StmtKind::Exit { exits, label, when } => self.leave(*exits, label.as_ref(), when.as_ref())?,
            StmtKind::Open(call) => {
                let opening = self.opening(call)?;
                self.operation(Operation::Open(opening));
            }
            StmtKind::OpenFor { cursor, scrollable, query } => {
                let opening =
                    Opening { cursor: self.variable_named(cursor)?, scrollable: *scrollable, sql: self.sql(query) };
                self.operation(Operation::Open(opening));
            }
            StmtKind::Fetch { cursor, direction, count, into } => {
                let (cursor, targets) = (self.variable_named(cursor)?, self.targets(into)?);
                let if_null = "relative or absolute cursor position is null";
                let count = count.as_ref().map(|count| self.integer(count, if_null.to_owned()));
                let row = (!targets.is_empty()).then(|| self.slot(PgType::Record));
                self.operation(Operation::Fetch { cursor, direction: *direction, count, row });
                if let Some(row) = row {
                    self.store(row, targets);
                }
            }
            StmtKind::Close(cursor) => {
                self.operation(Operation::Close { cursor: self.variable_named(cursor)? });
            }
            StmtKind::Return(value) => self.return_with(value.as_ref())?,
            StmtKind::ReturnNext(value) => self.return_next(value.as_ref())?,
            StmtKind::ReturnQuery(query) => {
                self.check_set("RETURN QUERY")?;
                let sql = self.sql(query);
                self.operation(Operation::ReturnQuery(sql));
            }
            StmtKind::GetStackedDiag(items) => {
                let guard = self.handled("GET STACKED DIAGNOSTICS")?;
                for (variable, item) in items {
                    let (target, slot) = (self.target(variable)?, self.slot(PgType::Text));
                    self.operation(Operation::Diagnose { guard, item: item.clone(), slot });
                    self.assign(target, Operand::Slot(slot));
                }
            }
            StmtKind::Raise { level, format, args, code, options } => {
                let raise = self.raise(format, args, code.as_deref(), options)?;
                match level.as_str() {
                    "EXCEPTION" => self.push(Step::Raise(Box::new(raise))),
                    _ => self.operation(Operation::Notice { level: level.clone(), raise }),
                };
            }
            StmtKind::RaiseAgain => {
                self.operation(Operation::RaiseAgain { guard: self.handled("RAISE without parameters")? });
            }
            StmtKind::ExecSql { query, into, strict } => {
                let (targets, mut sql) = (self.targets(into)?, self.sql(query));
                let row = (!targets.is_empty()).then(|| self.slot(PgType::Record));
                // STRICT must see whether there is a second row.
                if let Sql::Written { rows_max, .. } = &mut sql {
                    *rows_max = row.is_some().then_some(1 + u32::from(*strict));
                }
                self.operation(Operation::Run { sql, row, strict: *strict });
                if let Some(row) = row {
                    self.store(row, targets);
                }
            }
            StmtKind::EndTransaction { commits, chain } => {
                self.operation(Operation::EndTransaction { commits: *commits, chain: *chain });
            }
            StmtKind::GetDiag(variable) => self.assign(self.target(variable)?, Operand::Slot(self.body.row_count)),
        }
        Ok(())
    }

    fn return_with(&mut self, value: Option<&Expression>) -> Result<()> {
        let refused = |kind| {
            Error::new(SqlState::DATATYPE_MISMATCH, format!("RETURN cannot have a parameter in function {kind}"))
        };
        match (self.returns, value) {
            (Returns::Value, Some(value)) => {
                let slots = match &self.body.output {
                    Output::Slots(slots) => slots.clone(),
                    Output::Row(slot) => vec![*slot],
                };
                slots.into_iter().for_each(|slot| self.set(slot, Operand::Written(value.clone())));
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

    fn return_next(&mut self, value: Option<&Expression>) -> Result<()> {
        self.check_set("RETURN NEXT")?;
        let mut output = self.body.output.clone();
        if let Some(value) = value {
            let slot = match (&output, &self.body.columns[..]) {
                (Output::Row(slot), _) => *slot,
                (Output::Slots(_), [ty]) => {
                    let slot = self.slot(ty.clone());
                    self.body.slots[slot].ty.domains.whole = self.body.column_domains.first().copied().flatten();
                    slot
                }
                (Output::Slots(_), _) => {
                    let message = "RETURN NEXT cannot have a parameter in function with OUT parameters";
                    return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
                }
            };
            self.set(slot, Operand::Written(value.clone()));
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
        self.handled.ok_or_else(|| Error::new(SqlState::STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER, message()))
    }

    fn raise(
        &mut self,
        format: &str,
        args: &[Expression],
        code: Option<&str>,
        options: &[(String, Expression)],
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
        raise.code = code.map(|code| self.text(Operand::Constant(Expr::constant(PgType::Text, code)), None));
        raise.arguments = args.iter().map(|text| self.text(Operand::Written(text.clone()), None)).collect();
        for (option, text) in options {
            let slot = Some(self.text(Operand::Written(text.clone()), Some("RAISE statement option cannot be null")));
            match option.as_str() {
                "detail" => raise.detail = slot,
                "hint" => raise.hint = slot,
                "schema" => raise.schema = slot,
                "table" => raise.table = slot,
                "column" => raise.column = slot,
                "constraint" => raise.constraint = slot,
                _ => raise.code = slot,
            }
        }
        Ok(raise)
    }

    pub fn sql(&mut self, query: &Query) -> Sql {
        match query {
            Query::Sql(sql) => self.written(sql.clone(), self.visible),
            Query::Text(text, using) => {
                let text = self.text(Operand::Written(text.clone()), Some("query string argument of EXECUTE is null"));
                Sql::Computed { text, using: using.iter().map(|value| self.computed(value)).collect() }
            }
        }
    }

    /// Assigns the record in the slot `row` to the targets of INTO or FOR.
    pub fn store(&mut self, row: usize, targets: Vec<Target>) {
        let is_alone = targets.len() == 1;
        for (position, target) in targets.into_iter().enumerate() {
            self.assign(target, if is_alone { Operand::Row(row) } else { Operand::Column { row, position } });
        }
    }
}
