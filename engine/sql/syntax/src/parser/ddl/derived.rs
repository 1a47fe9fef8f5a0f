//! Aggregates, operators and casts.

use crate::ast::{
    CastContext, CastMethod, CreateAggregateStmt, DdlStmt, DefArg, DefElem, FunctionParameter, Ident, ObjectType,
    ObjectWithArgs, QualifiedName,
};
use crate::lexer::Kind;
use crate::parser::Parser;
use proto::Result;

impl Parser<'_> {
    /// In the old form, the option `basetype` takes the place of the parameters.
    pub(super) fn create_aggregate(&mut self, or_replace: bool) -> Result<DdlStmt> {
        let name = self.object_name()?;
        let (args, direct_count) = (!self.sees_at(2, "=")).then(|| self.aggregate_parameters()).transpose()?.unzip();
        Ok(DdlStmt::CreateAggregate(CreateAggregateStmt {
            aggregate: ObjectWithArgs { name, args },
            direct_count: direct_count.flatten(),
            or_replace,
            options: self.enclosed(Self::definition_option)?,
        }))
    }

    /// With ORDER BY among them, it also tells how many stand before that.
    pub(super) fn aggregate_parameters(&mut self) -> Result<(Vec<FunctionParameter>, Option<usize>)> {
        if self.eat("( * )") {
            return Ok((Vec::new(), None));
        }
        self.parenthesized(|parser| {
            let mut all = if parser.sees("ORDER BY") { Vec::new() } else { parser.list(Self::routine_parameter)? };
            let direct_count = parser.eat("ORDER BY").then_some(all.len());
            if direct_count.is_some() {
                all.extend(parser.list(Self::routine_parameter)?);
            }
            Ok((all, direct_count))
        })
    }

    pub(super) fn create_operator(&mut self) -> Result<DdlStmt> {
        let name = self.operator_name()?;
        Ok(DdlStmt::CreateOperator { name, options: self.enclosed(Self::definition_option)? })
    }

    pub(super) fn alter_operator(&mut self, operator: ObjectWithArgs) -> Result<DdlStmt> {
        self.require("SET")?;
        Ok(DdlStmt::AlterOperator { operator, options: self.enclosed(Self::definition_option)? })
    }

    pub(super) fn operator_signature(&mut self) -> Result<ObjectWithArgs> {
        let name = self.operator_name()?;
        let (left, right) = self.parenthesized(|parser| {
            let left = (!parser.eat("NONE")).then(|| parser.type_name()).transpose()?;
            Ok((left, parser.expect(",", Self::type_name)?))
        })?;
        Ok(ObjectWithArgs {
            name,
            args: Some(left.into_iter().chain([right]).map(FunctionParameter::unnamed).collect()),
        })
    }

    fn operator_name(&mut self) -> Result<QualifiedName> {
        let mut parts = Vec::new();
        while self.sees_at(1, ".") {
            parts.push(self.ident()?);
            self.advance();
        }
        if self.peek().kind != Kind::Operator {
            return self.stop();
        }
        let symbol = self.advance().text;
        parts.push(Ident::new(if symbol == "!=" { "<>" } else { symbol }));
        Ok(QualifiedName(parts))
    }

    pub(super) fn create_cast(&mut self) -> Result<DdlStmt> {
        let cast = self.cast_types()?;
        let method = match self.eat("WITH FUNCTION") {
            true => CastMethod::Function(self.object(ObjectType::Function)?),
            false => self.one_of([("WITHOUT FUNCTION", CastMethod::Binary), ("WITH INOUT", CastMethod::InOut)])?,
        };
        Ok(DdlStmt::CreateCast { cast, method, context: self.choose(CastContext::PHRASES) })
    }

    pub(super) fn cast_types(&mut self) -> Result<ObjectWithArgs> {
        let types = self.parenthesized(|parser| Ok([parser.type_name()?, parser.expect("AS", Self::type_name)?]))?;
        Ok(ObjectWithArgs {
            name: QualifiedName::of(&["cast"]),
            args: Some(types.map(FunctionParameter::unnamed).into()),
        })
    }

    fn definition_option(&mut self) -> Result<DefElem<DefArg>> {
        let (location, name) = (self.location(), self.name()?);
        let value = match () {
            () if !self.eat("=") => DefArg::None,
            () if self.peek().kind == Kind::String => DefArg::Text(self.string()?),
            () if [0, 1].iter().any(|at| self.peek_at(*at).kind == Kind::Number) => DefArg::Text(self.signed_number()?),
            () if self.peek().kind == Kind::Operator => DefArg::Operator(self.operator_name()?),
            () if self.eat("OPERATOR") => DefArg::Operator(self.parenthesized(Self::operator_name)?),
            () if self.sees_any(&["TRUE", "FALSE"]) => DefArg::Text(self.name()?),
            () => DefArg::Name(self.type_name()?),
        };
        Ok(DefElem { name, value, location })
    }
}
