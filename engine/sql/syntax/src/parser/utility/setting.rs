//! SET, RESET and SHOW. Roles, databases and routines have the same clauses.

use crate::ast::{INTERVAL_FIELDS, Ident, Statement, TransactionStmt, VariableSetStmt};
use crate::lexer::Kind;
use crate::parser::Parser;
use proto::Result;
use types::quote_ident;

/// The settings that the SQL standard names with several words.
const STANDARD_NAMES: [(&str, &str); 3] = [
    ("TIME ZONE", "timezone"),
    ("TRANSACTION ISOLATION LEVEL", "transaction_isolation"),
    ("SESSION AUTHORIZATION", "session_authorization"),
];

impl Parser<'_> {
    pub(super) fn set_statement(&mut self) -> Result<Statement> {
        let has_scope = !self.sees_setting_name() && !self.sees("SESSION AUTHORIZATION");
        let is_local = has_scope && !self.eat_any(&["SESSION", "HIVEVAR :"]) && self.eat("LOCAL");
        Ok(match () {
            () if self.sees_setting_name() => Statement::VariableSet { change: self.setting()?, is_local },
            () if self.eat("CONSTRAINTS") => Statement::ConstraintsSet {
                names: if self.eat("ALL") { None } else { Some(self.list(Self::qualified_name)?) },
                deferred: self.one_of([("DEFERRED", true), ("IMMEDIATE", false)])?,
            },
            () if self.eat("TRANSACTION SNAPSHOT") => {
                Statement::Transaction(TransactionStmt::SetSnapshot(self.text()?))
            }
            () if self.eat("TRANSACTION") => {
                Statement::Transaction(TransactionStmt::SetModes(self.transaction_modes()?))
            }
            () if self.eat("CHARACTERISTICS AS TRANSACTION") => {
                Statement::Transaction(TransactionStmt::SetDefaults(self.transaction_modes()?))
            }
            () => Statement::VariableSet { change: self.setting()?, is_local },
        })
    }

    /// It begins at SET or RESET.
    pub fn set_or_reset(&mut self) -> Result<VariableSetStmt> {
        match () {
            () if self.eat("RESET ALL") => Ok(VariableSetStmt::ResetAll),
            () if self.eat("RESET") => self.setting_name().map(VariableSetStmt::Reset),
            () => self.expect("SET", Self::setting),
        }
    }

    pub(super) fn shown_setting(&mut self) -> Result<Ident> {
        // A scope is an extension, and so is a blank in the place of a dot.
        if self.peek_at(1).is_name() && !self.sees("SESSION AUTHORIZATION") {
            self.eat("SESSION");
        }
        let mut name = self.setting_name()?;
        if !self.is_at_end() {
            name.value = format!("{}.{}", name.value, self.setting_name()?.value);
        }
        Ok(name)
    }

    fn sees_setting_name(&self) -> bool {
        self.peek_at(self.name_length()).is_any(&["=", "TO", "FROM"])
    }

    fn setting_name(&mut self) -> Result<Ident> {
        let location = self.location();
        let value = match self.choose(STANDARD_NAMES) {
            Some(name) => name.to_owned(),
            None => self.qualified_name()?.parts().join(".").to_lowercase(),
        };
        Ok(Ident { location, ..Ident::new(value) })
    }

    fn setting(&mut self) -> Result<VariableSetStmt> {
        let location = self.location();
        let located = |name: &str| Ident { location, ..Ident::new(name) };
        if self.eat("ROLE TO DEFAULT") {
            return Ok(VariableSetStmt::Set { name: located("role"), value: "none".to_owned() });
        }
        let written = self.setting_name()?;
        if self.eat("FROM CURRENT") {
            return Ok(VariableSetStmt::FromCurrent(written));
        }
        let is_generic = self.eat_any(&["=", "TO"]);
        let name = match written.value.as_str() {
            name if is_generic => name,
            name @ ("timezone" | "role") => name,
            "session_authorization" | "authorization" => "session_authorization",
            "schema" if self.peek().kind == Kind::String => "search_path",
            "names" => "client_encoding",
            _ => return self.stop(),
        };
        let is_zone = name == "timezone" && !is_generic;
        if (!self.sees_at(1, ",") && self.eat("DEFAULT")) || (is_zone && self.eat("LOCAL")) {
            return Ok(VariableSetStmt::Reset(located(name)));
        }
        let values = match name {
            _ if is_zone && self.eat("INTERVAL") => vec![self.zone_interval()?],
            "client_encoding" if !is_generic => vec![self.text()?],
            "search_path" | "temp_tablespaces" => self.list(|parser| Ok(quote_ident(&parser.setting_value()?)))?,
            _ => self.list(Self::setting_value)?,
        };
        Ok(VariableSetStmt::Set { name: located(name), value: values.join(", ") })
    }

    /// As an extension, `$user` needs no quotes, and any expression stands for its own text.
    fn setting_value(&mut self) -> Result<String> {
        let start = self.next;
        if self.peek().text.starts_with('$') && self.peek().kind != Kind::String {
            self.next += 1 + usize::from(self.sees("$") && self.peek_at(1).is_name());
            return Ok(self.text_since(start).to_owned());
        }
        if let Ok(expr) = self.expr() {
            match (expr.as_string().filter(|_| !expr.is_parenthesized), &self.tokens[start..self.next]) {
                (Some(text), _) => return Ok(text.to_owned()),
                (_, [only]) if only.is_name() && !only.is("NULL") => {}
                (_, [sign, number]) if number.kind == Kind::Number => return Ok([sign.text, number.text].concat()),
                // Printing would fold these names.
                (_, all @ [_, _, _, ..]) if all.iter().all(|it| it.is_name() || it.is_any(&[".", "-", "/"])) => {
                    return Ok(all.iter().map(|it| it.text).collect::<Vec<_>>().join(" ").replace(" . ", "."));
                }
                _ => return Ok(expr.to_string()),
            }
        }
        self.next = start;
        self.name()
    }

    /// A bare number gets the first unit after it: `'5' HOUR` is five hours.
    fn zone_interval(&mut self) -> Result<String> {
        let (value, unit) = (self.option_value()?, self.peek().text.to_lowercase());
        let has_unit = self.choose(INTERVAL_FIELDS).is_some() || self.eat_any(&["HOURS", "MINUTES", "SECONDS"]);
        let needs_unit = has_unit && value.trim().parse::<f64>().is_ok();
        Ok(if needs_unit { format!("INTERVAL '{value} {unit}'") } else { format!("INTERVAL '{value}'") })
    }
}
