//! The arguments of one call of a built-in function, by the names that its signature gives them.

use pgcatalog::{Row, Value};
use proto::{Error, Result, SqlState};
use tree::Builtin;
use types::PgType;

/// An untyped literal has become a text where the parameter takes any type.
pub struct Argument {
    pub value: Value,
    pub ty: PgType,
}

pub struct Arguments {
    pub function: Builtin,
    /// One for each parameter.
    pub given: Vec<Argument>,
}

/// What a function of type void returns: one empty value.
pub fn void() -> Row {
    vec![Value::text("")]
}

impl Arguments {
    /// For a call that the server itself makes. The parameters that are not named are NULL.
    pub(crate) fn named(function: &str, values: &[(&str, Value)]) -> Arguments {
        let function = tree::signatures::all().find(|own| own.name == function).expect("the function is in the table");
        let given = function.parameters().iter().map(|parameter| {
            let found = values.iter().find(|(name, _)| parameter.names().any(|own| own == *name));
            Argument { value: found.map_or(Value::Null, |(_, value)| value.clone()), ty: PgType::Text }
        });
        Arguments { function, given: given.collect() }
    }

    /// Whether this signature of the function has the parameter.
    pub fn takes(&self, name: &str) -> bool {
        self.function.parameters().iter().any(|own| own.names().any(|own| own == name))
    }

    /// `None` for NULL.
    pub fn argument(&self, name: &str) -> Option<&Argument> {
        let position = self.function.parameters().iter().position(|own| own.names().any(|own| own == name));
        Some(&self.given[position.expect("a parameter of this function")]).filter(|argument| !argument.value.is_null())
    }

    pub fn value(&self, name: &str) -> &Value {
        self.argument(name).map_or(&Value::Null, |argument| &argument.value)
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        self.argument(name).map(|argument| argument.value.as_str())
    }

    /// The object that a `regclass` or a `regproc` names.
    pub fn oid(&self, name: &str) -> Option<u32> {
        self.value(name).as_int().and_then(|oid| u32::try_from(oid).ok())
    }

    /// The same for the first argument.
    pub(crate) fn first_oid(&self) -> Option<u32> {
        self.given.first()?.value.as_int()?.try_into().ok()
    }

    /// # Errors
    /// `22P02` for a text that is no number.
    pub fn int(&self, name: &str) -> Result<Option<i64>> {
        match self.value(name) {
            Value::Text(text) => text.trim().parse().map(Some).map_err(|_| {
                let message = format!("invalid input syntax for type integer: \"{text}\"");
                Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
            }),
            other => Ok(other.as_int()),
        }
    }

    /// `default` for NULL.
    pub fn bool(&self, name: &str, default: bool) -> bool {
        self.argument(name).map_or(default, |argument| argument.value.is_true())
    }

    /// The texts of an array.
    pub fn names(&self, name: &str) -> Option<Vec<String>> {
        let names = self.argument(name)?.value.elements().iter();
        Some(names.map(|name| name.as_str().to_owned()).collect())
    }
}
