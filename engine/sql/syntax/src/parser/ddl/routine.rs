//! Functions, procedures and triggers.

use crate::ast::{
    ArgClass, BodyForm, CreateFunctionStmt, CreateTrigStmt, DdlStmt, FuncReturn, FunctionOption, FunctionParameter,
    Ident, Location, ObjectWithArgs, TriggerActionTime, TriggerEvent, TriggerTransition, TypeName,
};
use crate::parser::Parser;
use crate::parser::statement::{content_location, redundant_option, set_once};
use proto::{Error, Result, SqlState};
use std::mem::discriminant;

impl Parser<'_> {
    pub(super) fn create_routine(&mut self, or_replace: bool, is_procedure: bool) -> Result<DdlStmt> {
        let (name, parameters, returns) = (self.object_name()?, self.routine_parameters()?, self.returns()?);
        let (mut language, mut implied_language, mut body, mut options) = (None, None, None, Vec::new());
        let (mut body_location, mut body_form) = (Location::default(), BodyForm::Quoted);
        while !self.is_at_end() {
            let location = self.location();
            if self.eat("AS") {
                let (token, text) = (*self.peek(), self.text()?);
                body_location = content_location(&token, &text);
                set_once(&mut body, text, location)?;
            } else if self.eat("LANGUAGE") {
                set_once(&mut language, self.ident()?, location)?;
            } else if let Some((form, text)) = self.standard_body()? {
                if body.replace(text).is_some() {
                    return Err(Error::new(SqlState::INVALID_FUNCTION_DEFINITION, "duplicate function body specified"));
                }
                (implied_language, body_form) = (Some(Ident::new("sql")), form);
            } else {
                let option = self.routine_option()?;
                let may_repeat = matches!(option, FunctionOption::Set(_) | FunctionOption::ForPlanner);
                if !may_repeat && options.iter().any(|earlier| discriminant(earlier) == discriminant(&option)) {
                    return Err(redundant_option(location));
                }
                options.push(option);
            }
        }
        let language = language.or(implied_language);
        let create = CreateFunctionStmt {
            name,
            is_procedure,
            or_replace,
            parameters,
            returns,
            language,
            body,
            body_location,
            body_form,
            options,
        };
        Ok(DdlStmt::CreateFunction(create))
    }

    /// `RETURN …` or `BEGIN ATOMIC … END`, as the text of a body in quotes. Its statements stay as their author wrote them.
    fn standard_body(&mut self) -> Result<Option<(BodyForm, String)>> {
        if !self.eat("BEGIN ATOMIC") {
            return Ok(self.after("RETURN", Self::returned)?.map(|text| (BodyForm::Return, text)));
        }
        let mut statements = Vec::new();
        while !self.eat("END") {
            let start = self.next;
            if self.eat("RETURN") {
                statements.push(self.returned()?);
            } else if !self.sees(";") {
                self.preparable()?;
                statements.push(self.text_since(start).to_owned());
            }
            self.require(";")?;
        }
        Ok(Some((BodyForm::Atomic, statements.join(";\n"))))
    }

    fn returned(&mut self) -> Result<String> {
        let start = self.next;
        self.expr().map(|_| format!("SELECT {}", self.text_since(start)))
    }

    pub(super) fn alter_routine(&mut self, routine: ObjectWithArgs) -> Result<DdlStmt> {
        let mut options = vec![self.routine_option()?];
        while !self.is_at_end() && !self.eat("RESTRICT") {
            options.push(self.routine_option()?);
        }
        Ok(DdlStmt::AlterFunction { routine, options })
    }

    pub(super) fn routine_parameters(&mut self) -> Result<Vec<FunctionParameter>> {
        self.enclosed_or_empty(Self::routine_parameter)
    }

    /// The name is optional, and the mode may stand before or after it.
    pub(super) fn routine_parameter(&mut self) -> Result<FunctionParameter> {
        let (mode, start) = (self.parameter_mode(), self.next);
        let (name, mode, type_name) = match self.signature_type() {
            Ok(type_name) if self.sees_any(&[",", ")", "=", "DEFAULT", "ORDER"]) => (None, mode, type_name),
            _ => {
                self.next = start;
                (Some(self.ident()?), mode.or_else(|| self.parameter_mode()), self.signature_type()?)
            }
        };
        let default = self.eat_any(&["DEFAULT", "="]).then(|| self.expr()).transpose()?;
        Ok(FunctionParameter { name, mode: mode.unwrap_or(ArgClass::In), type_name, default })
    }

    fn signature_type(&mut self) -> Result<TypeName> {
        self.type_name().map(|name| self.maybe_of_column(name))
    }

    /// Reads `%TYPE` if that follows a qualified name.
    fn maybe_of_column(&mut self, read: TypeName) -> TypeName {
        let is_name = read.name.0.len() > 1 && read.dimensions == 0 && read.modifiers.is_empty();
        TypeName { is_of_column: is_name && self.eat("% TYPE"), ..read }
    }

    fn parameter_mode(&mut self) -> Option<ArgClass> {
        if self.eat("IN OUT") { Some(ArgClass::InOut) } else { self.choose(ArgClass::PHRASES) }
    }

    fn returns(&mut self) -> Result<Option<FuncReturn>> {
        Ok(Some(match () {
            () if self.sees("RETURNS NULL") || !self.eat("RETURNS") => return Ok(None),
            () if self.eat("SETOF") => FuncReturn::SetOf(self.signature_type()?),
            () if self.eat("TABLE") => FuncReturn::Table(self.enclosed(|parser| {
                let column = parser.column_def()?;
                if !column.constraints.is_empty() {
                    return parser.stop();
                }
                Ok((column.name, parser.maybe_of_column(column.type_name)))
            })?),
            () => FuncReturn::Value(self.signature_type()?),
        }))
    }

    fn routine_option(&mut self) -> Result<FunctionOption> {
        use FunctionOption::{ForPlanner, SecurityDefiner, Set, Strict, Volatility};
        Ok(match () {
            () if self.eat_any(&["STRICT", "RETURNS NULL ON NULL INPUT"]) => Strict(true),
            () if self.eat("CALLED ON NULL INPUT") => Strict(false),
            () if self.eat_any(&["SECURITY", "EXTERNAL SECURITY"]) => {
                SecurityDefiner(self.one_of([("DEFINER", true), ("INVOKER", false)])?)
            }
            () if self.eat_any(&[
                "PARALLEL SAFE",
                "PARALLEL RESTRICTED",
                "PARALLEL UNSAFE",
                "NOT LEAKPROOF",
                "LEAKPROOF",
            ]) =>
            {
                ForPlanner
            }
            () if self.eat_any(&["COST", "ROWS"]) => self.signed_number().map(|_| ForPlanner)?,
            () if self.sees_any(&["SET", "RESET"]) => Set(self.set_or_reset()?),
            () => Volatility(self.one_of([("IMMUTABLE", 'i'), ("STABLE", 's'), ("VOLATILE", 'v')])?),
        })
    }

    pub(super) fn create_trigger(&mut self, or_replace: bool, is_constraint: bool) -> Result<CreateTrigStmt> {
        let (name, timing) = (self.unqualified_name()?, self.one_of(TriggerActionTime::PHRASES)?);
        let mut events = vec![self.trigger_event()?];
        while self.eat("OR") {
            events.push(self.trigger_event()?);
        }
        let table = self.expect("ON", Self::object_name)?;
        // In PostgreSQL, only a constraint trigger has these two clauses.
        if is_constraint && self.eat("FROM") {
            self.ignored("FROM");
            self.object_name()?;
        }
        let attributes = self.constraint_attributes()?;
        if attributes.may_be_deferred() && !is_constraint {
            return self.stop();
        }
        let (has_transitions, mut transitions) = (self.eat("REFERENCING"), Vec::new());
        while has_transitions && let Some(transition) = self.choose(TriggerTransition::PHRASES) {
            self.eat("AS");
            transitions.push((transition, self.unqualified_name()?));
        }
        let each_row = self.eat_any(&["FOR EACH", "FOR"]) && self.one_of([("ROW", true), ("STATEMENT", false)])?;
        if is_constraint && (timing != TriggerActionTime::After || !each_row || has_transitions) {
            return self.stop();
        }
        let condition = self.after("WHEN", |parser| parser.parenthesized(Self::expr))?;
        if !self.eat("EXECUTE PROCEDURE") {
            self.require("EXECUTE FUNCTION")?;
        }
        let function = self.object_name()?;
        let arguments = if self.eat("( )") { Vec::new() } else { self.enclosed_if_any(Self::trigger_argument)? };
        Ok(CreateTrigStmt {
            name,
            or_replace,
            timing,
            events,
            table,
            transitions,
            each_row,
            constraint: is_constraint.then_some(attributes),
            condition,
            function,
            arguments,
        })
    }

    fn trigger_event(&mut self) -> Result<TriggerEvent> {
        use TriggerEvent::{Delete, Insert, Truncate, Update};
        match self.eat("UPDATE") {
            true => self.list_after("OF", Self::ident).map(Update),
            false => self.one_of([("INSERT", Insert), ("DELETE", Delete), ("TRUNCATE", Truncate)]),
        }
    }

    fn trigger_argument(&mut self) -> Result<String> {
        if self.sees_number() { self.signed_number() } else { Ok(self.unqualified_name()?.folded()) }
    }
}
